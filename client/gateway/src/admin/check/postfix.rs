//! Whether Postfix routes mail through the gateway, and re-injects it without a loop.
//!
//! | module | task |
//! |---|---|
//! | `postconf` | reads the configuration and lookup tables |
//! | `aliases` | aliases are expanded exactly once around each content filter |
//! | `connector` | the connector port requires TLS, and no mail brings its own DKIM results |
//! | `filters` | the provider's own filters still see the mail |
//! | `inbound` | incoming mail does not look local after the gateway |
//! | `login` | Postfix has the gateway's secret; other pods get no DKIM signature |
//! | `outgoing` | Postfix reports delays and the next server's reply; rules that depend on the envelope sender |
//! | `domain` | which addresses of the gateway's domain are accepted, and where they go |
//! | `clients` | gateways on other machines may relay, and their mail is signed |
//! | `envelope` | the running Postfix accepts a recipient from this machine |

mod aliases;
mod connector;
mod domain;
pub(super) mod envelope;
mod filters;
mod inbound;
mod login;
pub(super) mod mynetworks;
mod networks;
mod outgoing;
mod postconf;

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use super::{Check, Finding, Severity, milters};
use crate::config::Config;
pub(super) use postconf::{Postfix, split_list};

/// Where Debian, and other distributions, keep OpenDKIM's configuration.
const OPENDKIM_CONFIG: &str = "/etc/opendkim.conf";
/// Kubernetes sets this environment variable in every pod.
const POD_VARIABLE: &str = "KUBERNETES_SERVICE_HOST";
/// A sealed mail's size relative to the original: base64 adds a third, and line ends and the invitation add the rest.
const SEALED_SIZE_PERCENT: u64 = 137;

pub(super) async fn check_postfix(
    config: &Config,
    directory: Option<&Path>,
    time_limit: Duration,
) -> Vec<Finding> {
    let mut findings = envelope::check_envelope(config, time_limit).await;
    findings.extend(login::check_relay_login(config, time_limit).await);
    let is_in_pod = std::env::var_os(POD_VARIABLE).is_some();
    findings.extend(login::check_relay_needs_login(config, is_in_pod, time_limit).await);
    let Some(submission) = &config.submission else {
        // Mail from the API and the portal needs signatures too.
        if let Ok(postfix) = Postfix::read(directory).await {
            findings.extend(super::dkim::check_dkim(&postfix, config, time_limit).await);
        }
        return findings;
    };
    findings.push(login::check_secret(config));
    let check = Check { name: "Postfix", subject: "configuration" };
    match Postfix::read(directory).await {
        Ok(postfix) => {
            findings.extend(postfix.check_configuration(config, submission.listen, time_limit).await);
            findings.extend(login::check_transports(&postfix, config));
            findings.extend(milters::check_milters(&postfix, config, time_limit).await);
            findings.extend(super::dkim::check_dkim(&postfix, config, time_limit).await);
            findings.extend(postfix.check_inbound_size_limit(config));
            findings.extend(mynetworks::check_remote_gateways(&postfix, config, Path::new(OPENDKIM_CONFIG)));
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let message = "postconf is not installed on this machine, so Postfix was not checked";
            findings.push(check.finding(Severity::Note, message, "run this command where Postfix runs"));
        }
        Err(error) => findings.push(check.failure(error, "run `postfix check`")),
    }
    findings
}

impl Postfix {
    /// Checks the configuration for a gateway whose submission listener is at this address.
    pub(super) async fn check_configuration(
        &self,
        config: &Config,
        gateway: SocketAddr,
        time_limit: Duration,
    ) -> Vec<Finding> {
        let mut findings = self.check_routing(config, gateway);
        findings.extend(outgoing::check_outgoing_mail(self, config, time_limit).await);
        findings.extend(connector::check_connector(self, config, time_limit).await);
        findings.extend(aliases::check_aliases(self, config));
        findings.extend(filters::check_filters(self, config));
        findings.extend(inbound::check_original_client(self, config));
        findings.extend(domain::check_domain(self, &config.domain, gateway, time_limit).await);
        findings
    }

    /// The lower `message_size_limit` of a service and its cleanup service; 0 for no limit.
    fn size_limit(&self, service: &str) -> u64 {
        let limits = [service, &self.cleanup_service(service)]
            .map(|service| self.value(service, "message_size_limit").parse().unwrap_or(0));
        limits.into_iter().filter(|limit| *limit > 0).min().unwrap_or(0)
    }

    /// The service that queues this port's mail.
    fn cleanup_service(&self, port: &str) -> String {
        format!("{}/unix", self.value(port, "cleanup_service_name"))
    }

    /// The service that hands this port's mail to its content filter.
    fn filter_transport(&self, port: &str) -> String {
        format!("{}/unix", self.value(port, "content_filter").split(':').next().unwrap_or_default())
    }

    /// The value of `key` in the first of these tables that has it and can be read.
    async fn look_up(&self, tables: &str, key: &str, time_limit: Duration) -> Option<String> {
        for table in split_list(tables).into_iter().filter(|item| item.contains(':')) {
            if let Ok(Some(value)) = self.query_table(table, key, time_limit).await {
                return Some(value);
            }
        }
        None
    }

    fn smtpd_services(&self) -> impl Iterator<Item = &str> {
        self.services.iter().filter(|(_, program)| *program == "smtpd").map(|(name, _)| name.as_str())
    }

    /// The SMTP servers whose content filter is the gateway's listener at this address.
    fn services_filtered_by(&self, gateway: SocketAddr) -> impl Iterator<Item = &str> {
        self.smtpd_services().filter(move |service| routes_to(self.value(service, "content_filter"), gateway))
    }

    /// The name of the `master.cf` service for re-injection, found by the port of `relay`.
    pub(super) fn reinjection_service(&self, relay: SocketAddr) -> Option<&str> {
        let has_relay_port = |name: &str| {
            let address = name.trim_end_matches("/inet");
            let port = address.rsplit(':').next().unwrap_or(address);
            port.parse() == Ok(relay.port())
        };
        self.services.keys().map(String::as_str).find(|name| name.ends_with("/inet") && has_relay_port(name))
    }

    fn check_routing(&self, config: &Config, gateway: SocketAddr) -> Vec<Finding> {
        let mut findings = Vec::new();
        let certified_ports: Vec<&str> = self.services_filtered_by(gateway).collect();
        if certified_ports.is_empty() {
            let check = Check { name: "Postfix", subject: "content_filter" };
            let advice = "give the certified port's smtpd `-o \
                content_filter=fairpost:[ADDRESS]:PORT`: see docs/gateway/setup.md";
            findings.push(check.failure(format!("no service in master.cf routes mail to {gateway}"), advice));
        }
        let reinjection = self.reinjection_service(config.relay.address);
        for port in certified_ports {
            findings.push(self.check_transport(port));
            findings.push(self.check_certified_port(port));
            if let Some(reinjection) = reinjection {
                findings.push(self.check_size_limits(port, reinjection));
            }
        }
        findings
            .extend(config.relay.host.is_none().then(|| self.check_mail_loop(reinjection, gateway, config)));
        findings.extend(self.overridden_settings.iter().map(|(name, value)| {
            let message = format!("{name} is set twice, and \"{value}\" is overridden");
            let advice = format!("keep one line for {name}, with all values if it is a list");
            Check { name: "Postfix", subject: "main.cf" }.finding(Severity::Warning, message, &advice)
        }));
        findings
    }

    /// Checks that the port's content filter uses an LMTP transport, which gets a reply for each recipient.
    fn check_transport(&self, port: &str) -> Finding {
        let check = Check { name: "Postfix", subject: port };
        let transport = self.value(port, "content_filter").split(':').next().unwrap_or_default();
        match self.services.get(&format!("{transport}/unix")).map(String::as_str) {
            Some("lmtp") => {
                check.ok(format!("mail is routed to the gateway through the transport {transport}"))
            }
            program => {
                let message =
                    program.map_or("is not in master.cf".to_owned(), |program| format!("runs {program}"));
                let advice = format!("master.cf needs `{transport} unix - - n - 10 lmtp`");
                check.failure(format!("the transport {transport} {message}"), &advice)
            }
        }
    }

    /// Checks that a port for certified mail offers no DSN, and ties the sender address to the login.
    fn check_certified_port(&self, port: &str) -> Finding {
        let check = Check { name: "Postfix", subject: port };
        let keywords = self.value(port, "smtpd_discard_ehlo_keywords").to_lowercase();
        if !keywords.split([',', ' ']).any(|keyword| keyword == "dsn") {
            let advice = "set `-o smtpd_discard_ehlo_keywords=dsn,silent-discard` for this port in master.cf";
            let message = "the port offers DSN: senders would get a \"delivered\" notice for a mail that has only \
                reached the gateway";
            return check.finding(Severity::Warning, message, advice);
        }
        let rules = ["smtpd_sender_restrictions", "smtpd_recipient_restrictions", "smtpd_relay_restrictions"];
        if !rules.iter().any(|rule| self.value(port, rule).contains("sender_login_mismatch")) {
            let advice = "`-o smtpd_sender_restrictions=reject_sender_login_mismatch`, with smtpd_sender_login_maps: the gateway \
                          signs in the sender's name";
            return check.finding(
                Severity::Warning,
                "any user of this port can send in another customer's name",
                advice,
            );
        }
        check.ok("the port checks the sender address against the login")
    }

    /// Checks that the re-injection port accepts a mail that has grown by sealing.
    fn check_size_limits(&self, port: &str, reinjection: &str) -> Finding {
        let check = Check { name: "Postfix", subject: "message_size_limit" };
        let (port_limit, reinjection_limit) = (self.size_limit(port), self.size_limit(reinjection));
        let sealed_size = port_limit.saturating_mul(SEALED_SIZE_PERCENT) / 100;
        // 0 stands for no limit.
        if reinjection_limit == 0 || (port_limit > 0 && sealed_size <= reinjection_limit) {
            return check.ok(format!(
                "{port} accepts {port_limit} bytes, and {reinjection} {reinjection_limit} \
                 (message_size_limit)"
            ));
        }
        let advice = format!(
            "set `-o message_size_limit={}` for {port}, or a larger one for {reinjection}",
            reinjection_limit * 100 / SEALED_SIZE_PERCENT
        );
        let message = format!(
            "{port} accepts {port_limit} bytes, which grow to {sealed_size} when the mail is encrypted and encoded, \
             but {reinjection} accepts only {reinjection_limit}"
        );
        check.failure(message, &advice)
    }

    /// Checks that the size limit for ordinary incoming mail also admits other providers' certified mail.
    pub(super) fn check_inbound_size_limit(&self, config: &Config) -> Option<Finding> {
        let ports = self.services_filtered_by(config.submission.as_ref()?.inbound_listen?);
        let sealed_size = crate::config::MAX_BYTES * SEALED_SIZE_PERCENT / 100;
        let port = ports
            .chain(self.reinjection_service(config.relay.inbound_address))
            .find(|port| (1..sealed_size).contains(&self.size_limit(port)))?;
        let message =
            format!("{port} refuses other providers' certified mail above {} bytes", self.size_limit(port));
        Some(Check { name: "Postfix", subject: "message_size_limit" }.finding(
            Severity::Warning,
            message,
            "set message_size_limit = 25000000 in main.cf",
        ))
    }

    /// Checks that the re-injection port exists, and does not route mail back to the gateway.
    fn check_mail_loop(&self, reinjection: Option<&str>, gateway: SocketAddr, config: &Config) -> Finding {
        let check = Check { name: "Postfix", subject: "relay.address" };
        let Some(reinjection) = reinjection else {
            let advice = "master.cf needs a separate re-injection port for mail from the gateway: see \
                    docs/gateway/setup.md";
            return check
                .failure(format!("no service in master.cf listens on {}", config.relay.address), advice);
        };
        if routes_to(self.value(reinjection, "content_filter"), gateway) {
            return check.failure(
                format!("mail loop: {reinjection} routes mail back to the gateway"),
                "set an empty `-o content_filter=` for this service in master.cf",
            );
        }
        check.ok(format!("{reinjection} re-injects the gateway's mail without a loop"))
    }
}

/// Whether this value of `content_filter` names the port where the gateway listens.
fn routes_to(filter: &str, gateway: SocketAddr) -> bool {
    filter.rsplit(':').next().is_some_and(|port| port.parse() == Ok(gateway.port()))
}
