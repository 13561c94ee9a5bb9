//! Whether the gateway's ports have switched off one of the provider's own filters, or one of these bypasses the
//! gateway. `add-port.sh` prevents most of that.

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
const CONTENT_CHECKS: [&str; 4] =
    ["header_checks", "mime_header_checks", "nested_header_checks", "body_checks"];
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
            checks.extend(filter_actions(postfix, port));
        }
    }
    checks.extend(postfix.servers().filter_map(|port| proxy_filter(postfix, port)));
    checks
}

/// A port with a before-queue filter queues nothing, and so never applies its content filter.
fn proxy_filter(postfix: &Postfix, port: &str) -> Option<Finding> {
    let has_both = postfix.value(port, "content_filter").starts_with("fairpost:")
        && !postfix.value(port, "smtpd_proxy_filter").is_empty();
    has_both.then(|| {
        Check { name: "Postfix", subject: "smtpd_proxy_filter" }.fails(
            format!("mail to {port} goes to its smtpd_proxy_filter, and never reaches the gateway"),
            "empty that setting for this port, or see \"Your own filters\" in docs/gateway/setup.md",
        )
    })
}

/// A `FILTER` action replaces the content filter, and would send a certified mail on as an ordinary one.
fn filter_actions(postfix: &Postfix, port: &str) -> Option<Finding> {
    let (check, cleanup) = (Check { name: "Postfix", subject: "FILTER" }, postfix.cleanup(port));
    let mut tables = CONTENT_CHECKS.iter().flat_map(|name| postfix.tables(&cleanup, name));
    if let Some(table) = tables.find(|table| has_filter_action(table)) {
        return Some(check.fails(
            format!("a FILTER action in {table} sends mail to {port} past the gateway, unencrypted"),
            &format!("give {cleanup} in master.cf a copy of that table without its FILTER lines"),
        ));
    }
    // Access tables can't always be read, but a later action overrides theirs.
    let rules = |stage| postfix.value(port, &format!("smtpd_{stage}_restrictions"));
    let stages = ["client", "helo", "sender", "recipient", "data", "end_of_data"].map(rules).join(",");
    let (_, last) = stages.rsplit_once("check_")?;
    let is_guarded = last.contains("static:{FILTER fairpost:") && rules("end_of_data").ends_with(last);
    (!is_guarded).then(|| {
        check.is(
            Severity::Warning,
            format!(
                "a FILTER action in your restrictions would send mail to {port} past the gateway, unencrypted"
            ),
            &format!(
                "begin and end smtpd_end_of_data_restrictions of {port} with `check_client_access \
                 static:{{FILTER $content_filter}}`, as the template master.cf does"
            ),
        )
    })
}

/// For header and body checks, which are text: in a file, or between braces.
fn has_filter_action(table: &str) -> bool {
    let source =
        table.split_once("regexp:").or_else(|| table.split_once("pcre:")).map_or("", |parts| parts.1);
    let text = std::fs::read(source).unwrap_or_else(|_| source.into());
    // The action's argument is TRANSPORT:DESTINATION, which tells it from the word in a pattern or a reply.
    let is_action = |line: &str| {
        let mut pairs = line.split_whitespace().zip(line.split_whitespace().skip(1));
        pairs.any(|(word, next)| word.eq_ignore_ascii_case("FILTER") && next.contains(':'))
    };
    String::from_utf8_lossy(&text).lines().any(|line| !line.trim_start().starts_with('#') && is_action(line))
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

/// A port's cleanup service needs the tables that inspect customers' ordinary mail.
fn content_checks(postfix: &Postfix, port: &str) -> Option<Finding> {
    let (cleanup, model) = (postfix.cleanup(port), postfix.cleanup(postfix.ordinary_submission()));
    let is_lost = |parameter: &&str| {
        let present = postfix.tables(&cleanup, parameter);
        postfix.tables(&model, parameter).iter().any(|table| !present.contains(table))
    };
    let lost: Vec<_> = CONTENT_CHECKS.into_iter().filter(is_lost).collect();
    (!lost.is_empty()).then(|| {
        Check { name: "Postfix", subject: "header_checks" }.is(
            Severity::Warning,
            format!(
                "mail to {port} bypasses tables in {} that customers' other mail passes",
                lost.join(", ")
            ),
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

    /// One of [`CONTENT_CHECKS`]. Those for MIME and nested headers default to the service's own `header_checks`.
    fn tables(&self, cleanup: &str, name: &str) -> Vec<&str> {
        let is_default = name.ends_with("_header_checks")
            && !self.sets(cleanup, name)
            && self.value("", name) == self.value("", "header_checks");
        list(self.value(cleanup, if is_default { "header_checks" } else { name }))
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
