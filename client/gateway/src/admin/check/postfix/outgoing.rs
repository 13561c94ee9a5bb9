//! Whether Postfix reports the next server's reply, and rules that miss certified mail because its envelope sender is
//! the gateway's.

use std::time::Duration;

use super::{Postfix, list};
use crate::admin::check::{Check, Finding, Severity};
use crate::config::Config;

const TRANSPORTS: &str = "sender_dependent_default_transport_maps";

pub(super) async fn look(postfix: &Postfix, config: &Config, limit: Duration) -> Vec<Finding> {
    let Some(back) = postfix.way_back(config.relay.address).filter(|_| config.relay.host.is_none()) else {
        return Vec::new();
    };
    let find = async |parameter: &str, domain: &str| {
        let tables = postfix.value("", parameter);
        match postfix.find(tables, &format!("@{domain}"), limit).await {
            None => postfix.find(tables, &format!("bounce@{domain}"), limit).await,
            found => found,
        }
    };
    let warn = |subject, found: &str, advice: &str| {
        Check { name: "Postfix", subject }.is(Severity::Warning, found, advice)
    };
    let discards_dsn = |service: &str, parameter| {
        list(postfix.value(service, parameter)).iter().any(|keyword| keyword.eq_ignore_ascii_case("dsn"))
    };
    let mut checks = Vec::new();

    let transport = find(TRANSPORTS, &config.domain).await.filter(|transport| transport != "DUNNO");
    let transport = transport.as_deref().unwrap_or(postfix.value("", "default_transport"));
    let service = format!("{}/unix", transport.split(':').next().unwrap_or_default());
    let found = "certificates will often not show that the recipient's server accepted the invitation";
    if discards_dsn(back, "smtpd_discard_ehlo_keywords") {
        checks.push(warn(
            "smtpd_discard_ehlo_keywords",
            found,
            &format!("give {back} `-o smtpd_discard_ehlo_keywords=`"),
        ));
    } else if !discards_dsn(&service, "smtp_discard_ehlo_keywords") {
        checks.push(warn(
            TRANSPORTS,
            found,
            "add the transport fairpost-out from main.cf and master.cf in /usr/share/fairpost/postfix",
        ));
    }

    let is_set = |parameter| !postfix.value("", parameter).is_empty();
    if is_set("sender_bcc_maps") {
        let level = if is_set("recipient_bcc_maps") { Severity::Note } else { Severity::Warning };
        checks.push(Check { name: "Postfix", subject: "sender_bcc_maps" }.is(
            level,
            "it copies no customer's certified mail, whose envelope sender is the gateway's",
            "archive the sender's notifications with recipient_bcc_maps: see docs/gateway/delivery.md",
        ));
    }
    for parameter in ["sender_dependent_relayhost_maps", TRANSPORTS] {
        for domain in config.customers.iter() {
            if let Some(route) = find(parameter, domain).await
                && Some(&route) != find(parameter, &config.domain).await.as_ref()
            {
                let found = format!("the route for {domain} does not apply to its certified mail");
                checks.push(warn(
                    parameter,
                    &found,
                    &format!("certified mail takes the route for @{}: check that it may", config.domain),
                ));
            }
        }
    }
    for parameter in ["sender_canonical_maps", "smtp_generic_maps"] {
        if find(parameter, &config.domain).await.is_some() {
            let found = "it rewrites the gateway's return paths, so delivery reports may be lost";
            checks.push(warn(parameter, found, &format!("exclude {} from it", config.domain)));
        }
    }
    checks
}
