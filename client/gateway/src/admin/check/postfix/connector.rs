//! Whether the connector port does what the gateway trusts it to do.

use std::time::Duration;

use super::Postfix;
use crate::admin::check::{Check, Finding};
use crate::config::Config;

const ADVICE: &str = "configure the port as in /usr/share/fairpost/postfix/master-connector.cf";

pub(super) async fn look(postfix: &Postfix, config: &Config, limit: Duration) -> Vec<Finding> {
    let Some(connector) = &config.connector else { return Vec::new() };
    let (check, mut checks) = (Check { name: "Postfix", subject: "connector.listen" }, Vec::new());
    for port in postfix.filtered_by(connector.listen) {
        let header_checks = postfix.value(&postfix.cleanup(port), "header_checks");
        let action = postfix.find(header_checks, "Authentication-Results: mx; dkim=pass", limit).await;
        let removes_results = matches!(action.as_deref(), Some("IGNORE" | "STRIP"))
            && !postfix.overrides(port, "no_header_body_checks");
        checks.push(if postfix.value(port, "smtpd_tls_security_level") != "encrypt" {
            check.fails(format!("{port} does not require TLS"), ADVICE)
        } else if postfix.milters(port).is_empty() {
            check.fails(format!("no milter verifies DKIM signatures at {port}"), ADVICE)
        } else if !removes_results {
            check
                .fails(format!("{port} keeps Authentication-Results fields, which anybody can forge"), ADVICE)
        } else {
            check.ok(format!("{port} requires TLS, has a milter, and removes foreign DKIM results"))
        });
        for domain in connector.secrets.keys() {
            if postfix.find(postfix.value(port, "smtpd_relay_restrictions"), domain, limit).await.is_none() {
                let advice = format!("add the line `{domain} OK` to /etc/postfix/fairpost-connector-domains");
                checks.push(check.fails(format!("{port} refuses senders in {domain}"), &advice));
            }
        }
    }
    if checks.is_empty() {
        checks.push(
            check.fails(format!("no service in master.cf routes mail to {}", connector.listen), ADVICE),
        );
    }
    checks
}
