//! The milters on Postfix's re-injection ports: usually OpenDKIM, which signs the gateway's mails.

use std::time::Duration;

use tokio::time::timeout;

use super::postfix::{Postfix, split_list};
use super::{Check, Finding, Severity};
use crate::common::network;
use crate::config::Config;

pub(super) async fn check_milters(postfix: &Postfix, config: &Config, time_limit: Duration) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Some(reinjection) = postfix.reinjection_service(config.relay.address) {
        let milters = postfix.milters(reinjection);
        for milter in &milters {
            findings.extend(check_reachability(milter.address, time_limit).await);
        }
        findings.extend(check_default_action(reinjection, &milters));
    }
    if config.has_unsigned_relay() {
        findings.push(check_inbound_port(postfix, config));
    }
    findings
}

/// Checks that a milter accepts TCP connections. Unix sockets are skipped, since only Postfix may have access.
async fn check_reachability(milter: &str, time_limit: Duration) -> Option<Finding> {
    let check = Check { name: "Postfix", subject: "smtpd_milters" };
    let address = milter.strip_prefix("inet:")?;
    Some(match timeout(time_limit, network::connect(address)).await {
        Ok(Ok(_)) => check.ok(format!("{milter} answers")),
        _ => {
            let message = format!("{milter} does not answer, so the gateway's mail is not signed");
            check.failure(message, "start OpenDKIM at the milter's address: docs/gateway/setup.md shows how")
        }
    })
}

/// Checks that Postfix defers mail while the DKIM milter is down, instead of sending it unsigned or rejecting it.
fn check_default_action(service: &str, milters: &[Milter<'_>]) -> Option<Finding> {
    let check = Check { name: "Postfix", subject: "milter_default_action" };
    let defers = |action: &str| {
        ["tempfail", "shutdown"].iter().any(|deferring_action| action.eq_ignore_ascii_case(deferring_action))
    };
    let Some(Milter { address, default_action }) =
        milters.iter().find(|milter| !defers(milter.default_action))
    else {
        return (!milters.is_empty())
            .then(|| check.ok(format!("{service} defers mail while a milter is down")));
    };
    let effect = match default_action.to_ascii_lowercase().as_str() {
        "accept" => "leaves unsigned",
        "quarantine" => "is put on hold",
        _ => "is rejected",
    };
    let message = format!(
        "milter_default_action is {default_action} for {service}: while {address} is down, certified mail {effect}"
    );
    let advice = format!(
        "give {service} `-o milter_default_action=tempfail`, and its milters no other default_action"
    );
    Some(check.finding(Severity::Warning, message, &advice))
}

/// Checks that incoming mail, whose sender may be forged, is re-injected at a port that signs nothing.
fn check_inbound_port(postfix: &Postfix, config: &Config) -> Finding {
    let check = Check { name: "Postfix", subject: "relay.inbound_address" };
    let address = config.relay.inbound_address;
    let Some(reinjection) = postfix.reinjection_service(address) else {
        let advice = "add master-inbound.cf with `add-port.sh inbound`: see docs/gateway/setup.md";
        return check.failure(format!("no service in master.cf listens on {address}"), advice);
    };
    if !postfix.milters(reinjection).is_empty() {
        let message = format!(
            "{reinjection} has milters: OpenDKIM would sign incoming mail that forges a customer's address"
        );
        return check
            .failure(message, "set `-o receive_override_options=no_milters` for this service in master.cf");
    }
    check.ok(format!("{reinjection} re-injects incoming mail, and does not DKIM-sign it"))
}

/// An item of `smtpd_milters`.
pub(super) struct Milter<'p> {
    pub(super) address: &'p str,
    default_action: &'p str,
}

impl Postfix {
    /// The milters of a service. Each is an address, or `{ address, name=value, … }`.
    pub(super) fn milters(&self, service: &str) -> Vec<Milter<'_>> {
        if self.has_override_option(service, "no_milters") {
            return Vec::new();
        }
        let milters = split_list(self.value(service, "smtpd_milters")).into_iter().filter_map(|item| {
            let mut words = item.split([',', ' ', '{', '}', '=']).filter(|word| !word.is_empty());
            let address = words.next()?;
            let action_override = words.skip_while(|word| *word != "default_action").nth(1);
            Some(Milter {
                address,
                default_action: action_override.unwrap_or(self.value(service, "milter_default_action")),
            })
        });
        milters.collect()
    }
}
