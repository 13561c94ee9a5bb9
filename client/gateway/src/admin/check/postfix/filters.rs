//! Whether the gateway's ports have switched off one of the provider's own filters, or one of these bypasses the
//! gateway. `add-port.sh` prevents most of that.

#[cfg(test)]
mod tests;

use std::net::SocketAddr;

use super::{Postfix, routes_to, split_list};
use crate::admin::check::{Check, Finding, Severity};
use crate::config::Config;

/// The services on which Postfix takes customers' ordinary mail, in the order of `add-port.sh`.
const SUBMISSION_SERVICES: [&str; 5] =
    ["submission/inet", "587/inet", "submissions/inet", "smtps/inet", "465/inet"];
/// Parts of the names that content filters' manuals give their transports.
const FILTER_TRANSPORT_HINTS: [&str; 6] = ["amavis", "clam", "filter", "scan", "spam", "virus"];
const CONTENT_CHECKS: [&str; 4] =
    ["header_checks", "mime_header_checks", "nested_header_checks", "body_checks"];
/// Parts of the addresses of milters that only sign or verify.
const SIGNING_MILTER_HINTS: [&str; 4] = ["dkim", "dmarc", ":8891", ":8893"];

pub(super) fn check_filters(postfix: &Postfix, config: &Config) -> Vec<Finding> {
    let mut findings = Vec::new();
    let submission = config.submission.as_ref();
    if let Some(inbound) = submission.and_then(|submission| submission.inbound_listen)
        && let Some(reinjection) = postfix.reinjection_service(config.relay.inbound_address)
    {
        findings.extend(
            postfix
                .services_filtered_by(inbound)
                .filter_map(|port| check_inbound_filter(postfix, port, reinjection, inbound)),
        );
    }
    for port in submission.iter().flat_map(|submission| postfix.services_filtered_by(submission.listen)) {
        findings.extend(check_bypassed_restrictions(postfix, port));
        findings.extend(check_login_maps(postfix, port));
    }
    let connector = config.connector.as_ref().map(|connector| connector.listen);
    for gateway in submission.map(|submission| submission.listen).into_iter().chain(connector) {
        for port in postfix.services_filtered_by(gateway) {
            findings.extend(check_bypassed_milters(postfix, port));
            findings.extend(check_bypassed_tables(postfix, port));
            findings.extend(check_filter_actions(postfix, port));
        }
    }
    findings.extend(postfix.smtpd_services().filter_map(|port| check_proxy_filter(postfix, port)));
    findings
}

/// A port with a before-queue filter queues nothing, and so never applies its content filter.
fn check_proxy_filter(postfix: &Postfix, port: &str) -> Option<Finding> {
    let has_both = postfix.value(port, "content_filter").starts_with("fairpost:")
        && !postfix.value(port, "smtpd_proxy_filter").is_empty();
    has_both.then(|| {
        Check { name: "Postfix", subject: "smtpd_proxy_filter" }.failure(
            format!("mail to {port} goes to its smtpd_proxy_filter, and never reaches the gateway"),
            "empty that setting for this port, or see \"Your own filters\" in docs/gateway/setup.md",
        )
    })
}

/// A `FILTER` action replaces the content filter, and would send a certified mail on as an ordinary one.
fn check_filter_actions(postfix: &Postfix, port: &str) -> Option<Finding> {
    let (check, cleanup) = (Check { name: "Postfix", subject: "FILTER" }, postfix.cleanup_service(port));
    let mut tables = CONTENT_CHECKS.iter().flat_map(|name| postfix.content_tables(&cleanup, name));
    if let Some(table) = tables.find(|table| has_filter_action(table)) {
        return Some(check.failure(
            format!("a FILTER action in {table} sends mail to {port} past the gateway, unencrypted"),
            &format!("give {cleanup} in master.cf a copy of that table without its FILTER lines"),
        ));
    }
    // Access tables can't always be read, so look for a final FILTER action to the gateway, which overrides theirs.
    let rules = |stage| postfix.value(port, &format!("smtpd_{stage}_restrictions"));
    let all_restrictions =
        ["client", "helo", "sender", "recipient", "data", "end_of_data"].map(rules).join(",");
    let (_, last_check) = all_restrictions.rsplit_once("check_")?;
    let ends_with_gateway_filter =
        last_check.contains("static:{FILTER fairpost:") && rules("end_of_data").ends_with(last_check);
    (!ends_with_gateway_filter).then(|| {
        check.finding(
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

/// Whether a table of header or body checks, in a file or inline, has a `FILTER` action.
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

/// Checks that incoming mail still passes the provider's filter. The gateway is the content filter of `port`, so that
/// filter must come before `port` or after `reinjection`.
fn check_inbound_filter(
    postfix: &Postfix,
    port: &str,
    reinjection: &str,
    gateway: SocketAddr,
) -> Option<Finding> {
    let check = Check { name: "Postfix", subject: "content_filter" };
    let provider_filter =
        |service| Some(postfix.value(service, "content_filter")).filter(|filter| is_provider_filter(filter));
    if routes_to(postfix.value(reinjection, "content_filter"), gateway) {
        let advice = format!("give {reinjection} `-o content_filter=`, with your own filter if you have one");
        return Some(
            check.failure(format!("mail loop: {reinjection} routes mail back to the gateway"), &advice),
        );
    }
    if let Some(filter) = provider_filter(reinjection) {
        return Some(check.ok(format!("mail to {port} passes the filter {filter} after the gateway")));
    }
    // A filter re-injects mail at a service that is bound to one address, and not to port 25.
    let is_internal = port.contains(':') && !port.ends_with(":25/inet") && !port.ends_with(":smtp/inet");
    let mut non_submission_services =
        postfix.smtpd_services().filter(|service| !SUBMISSION_SERVICES.contains(service));
    if is_internal && let Some(filter) = non_submission_services.find_map(provider_filter) {
        return Some(check.ok(format!("mail passes the filter {filter} before {port} and the gateway")));
    }
    let (message, filter) = match provider_filter("") {
        Some(filter) => (format!("mail to {port} bypasses the filter {filter} that main.cf names"), filter),
        // The gateway may have replaced the only setting that named the filter, leaving its transport unused.
        None => {
            let transport = postfix.unused_filter_transport()?;
            (format!("mail to {port} passes no filter, and nothing uses the transport {transport}"), "FILTER")
        }
    };
    let advice = format!(
        "run `postconf -P '{reinjection}/content_filter={filter}'`, and reload Postfix: see \"Your own filters\" in \
         docs/gateway/setup.md"
    );
    Some(check.finding(Severity::Warning, message, &advice))
}

/// A port for certified mail needs the milters that customers' ordinary mail passes.
fn check_bypassed_milters(postfix: &Postfix, port: &str) -> Option<Finding> {
    let ordinary_service = postfix.ordinary_submission_service();
    let port_milters: Vec<_> = postfix.milters(port).iter().map(|milter| milter.address).collect();
    let bypassed_milter =
        postfix.milters(ordinary_service).into_iter().map(|milter| milter.address).find(|address| {
            !port_milters.contains(address) && !SIGNING_MILTER_HINTS.iter().any(|part| address.contains(part))
        })?;
    Some(Check { name: "Postfix", subject: "smtpd_milters" }.finding(
        Severity::Warning,
        format!("mail to {port} bypasses the milter {bypassed_milter}, which customers' other mail passes"),
        &format!("add it to `-o smtpd_milters=` of {port} in master.cf"),
    ))
}

/// The submission port needs the access tables and policy services that customers' ordinary mail passes.
fn check_bypassed_restrictions(postfix: &Postfix, port: &str) -> Option<Finding> {
    let rules = |service| {
        ["smtpd_sender_restrictions", "smtpd_recipient_restrictions"]
            .map(|name| split_list(postfix.value(service, name)))
    };
    let port_rules = rules(port).concat();
    let bypassed_rule = rules(postfix.ordinary_submission_service()).into_iter().find_map(|mut rules| {
        rules.truncate(
            rules.iter().position(|rule| *rule == "permit_sasl_authenticated").unwrap_or(rules.len()),
        );
        let mut pairs = rules.iter().zip(rules.iter().skip(1));
        let (rule, table) =
            pairs.find(|(rule, table)| rule.starts_with("check_") && !port_rules.contains(table))?;
        Some(format!("{rule} {table}"))
    })?;
    Some(Check { name: "Postfix", subject: "restrictions" }.finding(
        Severity::Warning,
        format!("mail to {port} bypasses `{bypassed_rule}`, which customers' other mail passes"),
        &format!("append it to `-o smtpd_sender_restrictions=` of {port} in master.cf"),
    ))
}

/// The submission port has a login map of its own, and so refuses logins and aliases that work elsewhere. The
/// provider's map is not copied, since an entry for a whole domain would let one login sign as everybody.
fn check_login_maps(postfix: &Postfix, port: &str) -> Option<Finding> {
    let tables = |service| split_list(postfix.value(service, "smtpd_sender_login_maps"));
    let port_tables = tables(port);
    let mut ordinary_tables = [postfix.ordinary_submission_service(), ""].into_iter().flat_map(tables);
    let unused_table = ordinary_tables.find(|table| !port_tables.contains(table))?;
    let file = port_tables.iter().find_map(|table| table.strip_prefix("regexp:"));
    // The template's rules derive the login from the address. Any other rule shows that the provider knows the file.
    let rules = file.and_then(|file| std::fs::read_to_string(file).ok()).unwrap_or_default();
    if rules.lines().any(|rule| rule.starts_with('/') && !rule.contains("/ $")) {
        return None;
    }
    Some(Check { name: "Postfix", subject: "smtpd_sender_login_maps" }.finding(
        Severity::Warning,
        format!("{port} does not use {unused_table}, so it refuses the logins and aliases that only this table allows"),
        &format!(
            "list each such address at the top of {}, as in `/^office@example\\.org$/ anna, carl`, and reload Postfix",
            file.unwrap_or("that port's smtpd_sender_login_maps")
        ),
    ))
}

/// A port's cleanup service needs the tables that inspect customers' ordinary mail.
fn check_bypassed_tables(postfix: &Postfix, port: &str) -> Option<Finding> {
    let (cleanup, ordinary_cleanup) =
        (postfix.cleanup_service(port), postfix.cleanup_service(postfix.ordinary_submission_service()));
    let is_bypassed = |parameter: &&str| {
        let port_tables = postfix.content_tables(&cleanup, parameter);
        postfix.content_tables(&ordinary_cleanup, parameter).iter().any(|table| !port_tables.contains(table))
    };
    let bypassed_checks: Vec<_> = CONTENT_CHECKS.into_iter().filter(is_bypassed).collect();
    (!bypassed_checks.is_empty()).then(|| {
        Check { name: "Postfix", subject: "header_checks" }.finding(
            Severity::Warning,
            format!(
                "mail to {port} bypasses tables in {} that customers' other mail passes",
                bypassed_checks.join(", ")
            ),
            &format!("append them to the same options of {cleanup} in master.cf"),
        )
    })
}

/// Whether this value of `content_filter` is a filter, and not the transport to the gateway.
pub(super) fn is_provider_filter(filter: &str) -> bool {
    !filter.is_empty() && !filter.starts_with("fairpost:")
}

impl Postfix {
    /// The service for customers' ordinary mail. Empty, which stands for main.cf, if there is none.
    fn ordinary_submission_service(&self) -> &'static str {
        SUBMISSION_SERVICES.into_iter().find(|name| self.services.contains_key(*name)).unwrap_or_default()
    }

    /// The tables of one of [`CONTENT_CHECKS`]. Those for MIME and nested headers default to the service's own
    /// `header_checks`.
    fn content_tables(&self, cleanup: &str, name: &str) -> Vec<&str> {
        let is_default = name.ends_with("_header_checks")
            && !self.has_service_setting(cleanup, name)
            && self.value("", name) == self.value("", "header_checks");
        split_list(self.value(cleanup, if is_default { "header_checks" } else { name }))
    }

    /// A transport that is named like a filter's, and that no setting mentions.
    fn unused_filter_transport(&self) -> Option<&str> {
        let transports =
            self.services.iter().filter(|(_, program)| ["smtp", "lmtp", "pipe"].contains(&program.as_str()));
        transports.filter_map(|(service, _)| service.strip_suffix("/unix")).find(|name| {
            FILTER_TRANSPORT_HINTS.iter().any(|part| name.contains(part)) && !self.is_transport_used(name)
        })
    }
}
