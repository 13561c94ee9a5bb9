//! Whether Postfix reports delays and the next server's reply, and rules that miss certified mail because its envelope
//! sender is the gateway's.

use std::time::Duration;

use super::{Postfix, split_list};
use crate::admin::check::{Check, Finding, Severity};
use crate::config::Config;

const SENDER_TRANSPORT_MAPS: &str = "sender_dependent_default_transport_maps";
/// A later warning leaves a sender too little of the shortest deadline, one day, to reach the recipient otherwise.
const MAX_DELAY_WARNING_HOURS: u64 = 6;

pub(super) async fn check_outgoing_mail(
    postfix: &Postfix,
    config: &Config,
    time_limit: Duration,
) -> Vec<Finding> {
    let Some(reinjection) =
        postfix.reinjection_service(config.relay.address).filter(|_| config.relay.host.is_none())
    else {
        return Vec::new();
    };
    let look_up_sender = async |parameter: &str, domain: &str| {
        let tables = postfix.value("", parameter);
        match postfix.look_up(tables, &format!("@{domain}"), time_limit).await {
            None => postfix.look_up(tables, &format!("bounce@{domain}"), time_limit).await,
            value => value,
        }
    };
    let warn = |subject, message: &str, advice: &str| {
        Check { name: "Postfix", subject }.finding(Severity::Warning, message, advice)
    };
    let discards_dsn = |service: &str, parameter| {
        split_list(postfix.value(service, parameter))
            .iter()
            .any(|keyword| keyword.eq_ignore_ascii_case("dsn"))
    };
    let mut findings = vec![check_delay_warning(postfix, reinjection)];
    if !postfix.value("", "enable_long_queue_ids").eq_ignore_ascii_case("yes") {
        findings.push(warn(
            "enable_long_queue_ids",
            "it is off, so `postfix reload` loses the delivery reports of invitations that are being sent",
            "run `postconf enable_long_queue_ids=yes && postfix reload`",
        ));
    }

    let transport =
        look_up_sender(SENDER_TRANSPORT_MAPS, &config.domain).await.filter(|transport| transport != "DUNNO");
    let transport = transport.as_deref().unwrap_or(postfix.value("", "default_transport"));
    let service = format!("{}/unix", transport.split(':').next().unwrap_or_default());
    let message = "certificates will often not show that the recipient's server accepted the invitation";
    if discards_dsn(reinjection, "smtpd_discard_ehlo_keywords") {
        findings.push(warn(
            "smtpd_discard_ehlo_keywords",
            message,
            &format!("give {reinjection} `-o smtpd_discard_ehlo_keywords=`"),
        ));
    } else if !discards_dsn(&service, "smtp_discard_ehlo_keywords") {
        findings.push(warn(
            SENDER_TRANSPORT_MAPS,
            message,
            "add the transport fairpost-out from main.cf and master.cf in /usr/share/fairpost/postfix",
        ));
    }

    let is_set = |parameter| !postfix.value("", parameter).is_empty();
    if is_set("sender_bcc_maps") {
        let level = if is_set("recipient_bcc_maps") { Severity::Note } else { Severity::Warning };
        findings.push(Check { name: "Postfix", subject: "sender_bcc_maps" }.finding(
            level,
            "it copies no customer's certified mail, whose envelope sender is the gateway's",
            "archive the sender's notifications with recipient_bcc_maps: see docs/gateway/delivery.md",
        ));
    }
    for parameter in ["sender_dependent_relayhost_maps", SENDER_TRANSPORT_MAPS] {
        for domain in config.customers.iter() {
            if let Some(route) = look_up_sender(parameter, domain).await
                && Some(&route) != look_up_sender(parameter, &config.domain).await.as_ref()
            {
                let message = format!("the route for {domain} does not apply to its certified mail");
                findings.push(warn(
                    parameter,
                    &message,
                    &format!("certified mail takes the route for @{}: check that it may", config.domain),
                ));
            }
        }
    }
    for parameter in ["sender_canonical_maps", "smtp_generic_maps"] {
        if look_up_sender(parameter, &config.domain).await.is_some() {
            let message = "it rewrites the gateway's return paths, so delivery reports may be lost";
            findings.push(warn(parameter, message, &format!("exclude {} from it", config.domain)));
        }
    }
    findings
}

/// Checks that Postfix warns of an invitation that is stuck in its queue. The cleanup service sets the time for that.
fn check_delay_warning(postfix: &Postfix, reinjection: &str) -> Finding {
    let check = Check { name: "Postfix", subject: "delay_warning_time" };
    let cleanup = postfix.cleanup_service(reinjection);
    let time = postfix.value(&cleanup, "delay_warning_time");
    if parse_seconds(time).is_some_and(|seconds| (1..=MAX_DELAY_WARNING_HOURS * 3600).contains(&seconds)) {
        return check.ok(format!("{cleanup} warns of a stuck invitation after {time}"));
    }
    check.finding(
        Severity::Warning,
        format!(
            "it is {time} for {cleanup}, so senders do not learn within {MAX_DELAY_WARNING_HOURS} hours that an \
             invitation is stuck in the queue"
        ),
        &format!("run `postconf -P {cleanup}/delay_warning_time=1h && postfix reload`"),
    )
}

/// Parses a Postfix time whose default unit is the hour.
fn parse_seconds(time: &str) -> Option<u64> {
    let units = [('s', 1), ('m', 60), ('h', 3600), ('d', 86_400), ('w', 604_800)];
    let with_unit = units.into_iter().find_map(|(unit, seconds)| Some((time.strip_suffix(unit)?, seconds)));
    let (number, unit_seconds) = with_unit.unwrap_or((time, 3600));
    number.parse::<u64>().ok()?.checked_mul(unit_seconds)
}
