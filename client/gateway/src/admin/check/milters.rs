//! The milters on Postfix's re-injection ports: usually OpenDKIM, which signs the gateway's mails.

use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;

use super::postfix::{Postfix, list};
use super::{Check, Finding, Severity};
use crate::config::Config;

pub(super) async fn look(postfix: &Postfix, config: &Config, patience: Duration) -> Vec<Finding> {
    let mut checks = Vec::new();
    if let Some(back) = postfix.way_back(config.relay.address) {
        let milters = postfix.milters(back);
        for milter in &milters {
            checks.extend(reached(milter.address, patience).await);
        }
        checks.extend(default_action(back, &milters));
    }
    if config.has_unsigned_relay() {
        checks.push(incoming(postfix, config));
    }
    checks
}

/// Whether somebody answers there. A socket in the file system may be one that only Postfix reaches.
async fn reached(milter: &str, patience: Duration) -> Option<Finding> {
    let check = Check { name: "Postfix", subject: "smtpd_milters" };
    let address = milter.strip_prefix("inet:")?;
    Some(match timeout(patience, TcpStream::connect(address)).await {
        Ok(Ok(_)) => check.ok(format!("{milter} answers")),
        _ => {
            let found = format!("{milter} does not answer, so the gateway's mail is not signed");
            check.fails(
                found,
                "start OpenDKIM at the milter's address: docs/gateway/setup.md shows its configuration",
            )
        }
    })
}

/// While the signer is down, mail must wait: neither leave unsigned nor be rejected.
fn default_action(service: &str, milters: &[Milter<'_>]) -> Option<Finding> {
    let check = Check { name: "Postfix", subject: "milter_default_action" };
    let defers =
        |action: &str| ["tempfail", "shutdown"].iter().any(|known| action.eq_ignore_ascii_case(known));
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
    let found = format!(
        "milter_default_action is {default_action} for {service}: while {address} is down, certified mail {effect}"
    );
    let advice = format!(
        "give {service} `-o milter_default_action=tempfail`, and its milters no other default_action"
    );
    Some(check.is(Severity::Warning, found, &advice))
}

/// Incoming mail is strangers', and comes back at a port that signs nothing.
fn incoming(postfix: &Postfix, config: &Config) -> Finding {
    let check = Check { name: "Postfix", subject: "relay.inbound_address" };
    let address = config.relay.inbound_address;
    let Some(back) = postfix.way_back(address) else {
        let advice = "add master-inbound.cf with `add-port.sh inbound`: see docs/gateway/setup.md";
        return check.fails(format!("no service in master.cf listens on {address}"), advice);
    };
    if !postfix.milters(back).is_empty() {
        let found =
            format!("{back} has milters: OpenDKIM would sign incoming mail that forges a customer's address");
        return check
            .fails(found, "set `-o receive_override_options=no_milters` for this service in master.cf");
    }
    check.ok(format!("{back} re-injects incoming mail, and does not DKIM-sign it"))
}

/// An item of `smtpd_milters`.
pub(super) struct Milter<'p> {
    pub(super) address: &'p str,
    default_action: &'p str,
}

impl Postfix {
    /// The milters of a service. Each is an address, or `{ address, name=value, … }`.
    pub(super) fn milters(&self, service: &str) -> Vec<Milter<'_>> {
        if self.overrides(service, "no_milters") {
            return Vec::new();
        }
        let milters = list(self.value(service, "smtpd_milters")).into_iter().filter_map(|item| {
            let mut words = item.split([',', ' ', '{', '}', '=']).filter(|word| !word.is_empty());
            let address = words.next()?;
            let own = words.skip_while(|word| *word != "default_action").nth(1);
            Some(Milter {
                address,
                default_action: own.unwrap_or(self.value(service, "milter_default_action")),
            })
        });
        milters.collect()
    }
}
