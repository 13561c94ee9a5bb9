//! Whether the gateway's ports have switched off one of the provider's own filters. `add-port.sh` keeps them.

#[cfg(test)]
mod tests;

use std::net::SocketAddr;

use super::{Postfix, leads_to, list};
use crate::admin::check::{Check, Finding, Severity};
use crate::config::Config;

/// The services on which Postfix takes customers' ordinary mail, in the order of `add-port.sh`.
const SUBMISSION: [&str; 5] = ["submission/inet", "587/inet", "submissions/inet", "smtps/inet", "465/inet"];
/// Parts of the names that content filters' manuals give their transports.
const TRANSPORTS: [&str; 6] = ["amavis", "clam", "filter", "scan", "spam", "virus"];
/// Parts of the addresses of milters that only sign or verify.
const SIGNERS: [&str; 4] = ["dkim", "dmarc", ":8891", ":8893"];

pub(super) fn look(postfix: &Postfix, config: &Config) -> Vec<Finding> {
    let mut checks = Vec::new();
    let submission = config.submission.as_ref();
    if let Some(inbound) = submission.and_then(|submission| submission.inbound_listen)
        && let Some(back) = postfix.way_back(config.relay.inbound_address)
    {
        checks.extend(postfix.filtered_by(inbound).filter_map(|port| incoming(postfix, port, back, inbound)));
    }
    for port in submission.iter().flat_map(|submission| postfix.filtered_by(submission.listen)) {
        checks.extend(access_checks(postfix, port));
    }
    let connector = config.connector.as_ref().map(|connector| connector.listen);
    for gateway in submission.map(|submission| submission.listen).into_iter().chain(connector) {
        for port in postfix.filtered_by(gateway) {
            checks.extend(milters(postfix, port));
            checks.extend(content_checks(postfix, port));
        }
    }
    checks
}

/// The gateway is the content filter of `port`, so the provider's own must come before that or after `back`.
fn incoming(postfix: &Postfix, port: &str, back: &str, gateway: SocketAddr) -> Option<Finding> {
    let check = Check { name: "Postfix", subject: "content_filter" };
    let own_filter =
        |service| Some(postfix.value(service, "content_filter")).filter(|filter| is_foreign(filter));
    if leads_to(postfix.value(back, "content_filter"), gateway) {
        let advice = format!("give {back} `-o content_filter=`, with your own filter if you have one");
        return Some(check.fails(format!("mail loop: {back} routes mail back to the gateway"), &advice));
    }
    if let Some(filter) = own_filter(back) {
        return Some(check.ok(format!("mail to {port} passes the filter {filter} after the gateway")));
    }
    // A filter returns its mail to a port on one address.
    let is_internal = port.contains(':') && !port.ends_with(":25/inet") && !port.ends_with(":smtp/inet");
    let mut others = postfix.servers().filter(|service| !SUBMISSION.contains(service));
    if is_internal && let Some(filter) = others.find_map(own_filter) {
        return Some(check.ok(format!("mail passes the filter {filter} before {port} and the gateway")));
    }
    let (found, filter) = match own_filter("") {
        Some(filter) => (format!("mail to {port} bypasses the filter {filter} that main.cf names"), filter),
        // The gateway has taken the place of the filter's only mention.
        None => {
            let transport = postfix.unused_filter_transport()?;
            (format!("mail to {port} passes no filter, and nothing uses the transport {transport}"), "FILTER")
        }
    };
    let advice = format!(
        "run `postconf -P '{back}/content_filter={filter}'`, and reload Postfix: see \"Your own filters\" in \
         docs/gateway/setup.md"
    );
    Some(check.is(Severity::Warning, found, &advice))
}

/// A port for certified mail needs the milters that customers' ordinary mail passes.
fn milters(postfix: &Postfix, port: &str) -> Option<Finding> {
    let model = postfix.ordinary_submission();
    let present: Vec<_> = postfix.milters(port).iter().map(|milter| milter.address).collect();
    let lost =
        postfix.milters(model).into_iter().map(|milter| milter.address).find(|address| {
            !present.contains(address) && !SIGNERS.iter().any(|part| address.contains(part))
        })?;
    Some(Check { name: "Postfix", subject: "smtpd_milters" }.is(
        Severity::Warning,
        format!("mail to {port} bypasses the milter {lost}, which customers' other mail passes"),
        &format!("add it to `-o smtpd_milters=` of {port} in master.cf"),
    ))
}

/// The submission port needs the access tables and policy services that customers' ordinary mail passes.
fn access_checks(postfix: &Postfix, port: &str) -> Option<Finding> {
    let rules = |service| {
        ["smtpd_sender_restrictions", "smtpd_recipient_restrictions"]
            .map(|name| list(postfix.value(service, name)))
    };
    let present = rules(port).concat();
    let lost = rules(postfix.ordinary_submission()).into_iter().find_map(|mut rules| {
        rules.truncate(
            rules.iter().position(|rule| *rule == "permit_sasl_authenticated").unwrap_or(rules.len()),
        );
        let mut pairs = rules.iter().zip(rules.iter().skip(1));
        let (rule, table) =
            pairs.find(|(rule, table)| rule.starts_with("check_") && !present.contains(table))?;
        Some(format!("{rule} {table}"))
    })?;
    Some(Check { name: "Postfix", subject: "restrictions" }.is(
        Severity::Warning,
        format!("mail to {port} bypasses `{lost}`, which customers' other mail passes"),
        &format!("append it to `-o smtpd_sender_restrictions=` of {port} in master.cf"),
    ))
}

/// A port's cleanup service needs the tables of main.cf that inspect a mail.
fn content_checks(postfix: &Postfix, port: &str) -> Option<Finding> {
    let cleanup = postfix.cleanup(port);
    let is_lost = |parameter: &&str| {
        let present = list(postfix.value(&cleanup, parameter));
        list(postfix.value("", parameter)).iter().any(|table| !present.contains(table))
    };
    let lost: Vec<_> = ["header_checks", "mime_header_checks", "nested_header_checks", "body_checks"]
        .into_iter()
        .filter(is_lost)
        .collect();
    (!lost.is_empty()).then(|| {
        Check { name: "Postfix", subject: "header_checks" }.is(
            Severity::Warning,
            format!("mail to {port} bypasses tables that main.cf has in {}", lost.join(", ")),
            &format!("append them to the same options of {cleanup} in master.cf"),
        )
    })
}

/// Whether this value of `content_filter` is a filter, and not the transport to the gateway.
pub(super) fn is_foreign(filter: &str) -> bool {
    !filter.is_empty() && !filter.starts_with("fairpost:")
}

impl Postfix {
    /// Empty, which stands for main.cf, if there is no such service.
    fn ordinary_submission(&self) -> &'static str {
        SUBMISSION.into_iter().find(|name| self.services.contains_key(*name)).unwrap_or_default()
    }

    /// A transport that is named like a filter's, and that no setting mentions.
    fn unused_filter_transport(&self) -> Option<&str> {
        let transports =
            self.services.iter().filter(|(_, program)| ["smtp", "lmtp", "pipe"].contains(&program.as_str()));
        transports
            .filter_map(|(service, _)| service.strip_suffix("/unix"))
            .find(|name| TRANSPORTS.iter().any(|part| name.contains(part)) && !self.names_transport(name))
    }
}
