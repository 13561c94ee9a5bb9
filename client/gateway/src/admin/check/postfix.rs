//! Whether Postfix routes mail through the gateway, and re-injects it without a loop.
//!
//! | module | task |
//! |---|---|
//! | `postconf` | reads the configuration and lookup tables |
//! | `aliases` | aliases are expanded exactly once around each content filter |
//! | `connector` | the connector port requires TLS, and no mail brings its own DKIM results |
//! | `filters` | the provider's own filters still see the mail |
//! | `outgoing` | Postfix reports the next server's reply; rules that depend on the envelope sender |
//! | `domain` | which addresses of the gateway's domain are accepted, and where they go |
//! | `clients` | gateways on other machines may relay, and their mail is signed |
//! | `envelope` | the running Postfix accepts a recipient from this machine |

mod aliases;
mod connector;
mod domain;
pub(super) mod envelope;
mod filters;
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
pub(super) use postconf::{Postfix, list};

/// Where Debian, and other distributions, keep OpenDKIM's configuration.
const OPENDKIM: &str = "/etc/opendkim.conf";
/// What is sealed is longer: as base64 by a third, and by its line ends and the text around it.
const GROWTH_PERCENT: u64 = 137;

pub(super) async fn look(config: &Config, folder: Option<&Path>, patience: Duration) -> Vec<Finding> {
    let mut checks = envelope::look(config, patience).await;
    let Some(submission) = &config.submission else {
        // Mail from the API and the portal needs signatures too.
        if let Ok(postfix) = Postfix::read(folder).await {
            checks.extend(super::dkim::look(&postfix, config, patience).await);
        }
        return checks;
    };
    let check = Check { name: "Postfix", subject: "configuration" };
    match Postfix::read(folder).await {
        Ok(postfix) => {
            checks.extend(postfix.look(config, submission.listen, patience).await);
            checks.extend(milters::look(&postfix, config, patience).await);
            checks.extend(super::dkim::look(&postfix, config, patience).await);
            checks.extend(postfix.inbound_size(config));
            checks.extend(mynetworks::look(&postfix, config, Path::new(OPENDKIM)));
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let found = "postconf is not installed on this machine, so Postfix was not checked";
            checks.push(check.is(Severity::Note, found, "run this command where Postfix runs"));
        }
        Err(error) => checks.push(check.fails(error, "run `postfix check`")),
    }
    checks
}

impl Postfix {
    /// Checks the configuration for a gateway whose submission listener is at this address.
    pub(super) async fn look(&self, config: &Config, gateway: SocketAddr, limit: Duration) -> Vec<Finding> {
        let mut checks = self.routing(config, gateway);
        checks.extend(outgoing::look(self, config, limit).await);
        checks.extend(connector::look(self, config, limit).await);
        checks.extend(aliases::look(self, config));
        checks.extend(filters::look(self, config));
        checks.extend(domain::look(self, &config.domain, gateway, limit).await);
        checks
    }

    fn size(&self, service: &str) -> u64 {
        let limits = [service, &self.cleanup(service)]
            .map(|service| self.value(service, "message_size_limit").parse().unwrap_or(0));
        limits.into_iter().filter(|limit| *limit > 0).min().unwrap_or(0)
    }

    /// The service that queues this port's mail.
    fn cleanup(&self, port: &str) -> String {
        format!("{}/unix", self.value(port, "cleanup_service_name"))
    }

    /// The value of `key` in the first of these tables that has it and can be read.
    async fn find(&self, tables: &str, key: &str, limit: Duration) -> Option<String> {
        for table in list(tables).into_iter().filter(|item| item.contains(':')) {
            if let Ok(Some(value)) = self.query(table, key, limit).await {
                return Some(value);
            }
        }
        None
    }

    fn servers(&self) -> impl Iterator<Item = &str> {
        self.services.iter().filter(|(_, program)| *program == "smtpd").map(|(name, _)| name.as_str())
    }

    /// The SMTP servers whose content filter is the gateway's listener at this address.
    fn filtered_by(&self, gateway: SocketAddr) -> impl Iterator<Item = &str> {
        self.servers().filter(move |service| leads_to(self.value(service, "content_filter"), gateway))
    }

    /// The name of the `master.cf` service for re-injection, found by the port of `relay`.
    pub(super) fn way_back(&self, relay: SocketAddr) -> Option<&str> {
        let is_it = |name: &str| {
            let place = name.trim_end_matches("/inet");
            let port = place.rsplit(':').next().unwrap_or(place);
            port.parse() == Ok(relay.port())
        };
        self.services.keys().map(String::as_str).find(|name| name.ends_with("/inet") && is_it(name))
    }

    fn routing(&self, config: &Config, gateway: SocketAddr) -> Vec<Finding> {
        let mut checks = Vec::new();
        let certified: Vec<&str> = self.filtered_by(gateway).collect();
        if certified.is_empty() {
            let check = Check { name: "Postfix", subject: "content_filter" };
            let advice = "give the certified port's smtpd `-o \
                content_filter=fairpost:[ADDRESS]:PORT`: see docs/gateway/setup.md";
            checks.push(check.fails(format!("no service in master.cf routes mail to {gateway}"), advice));
        }
        let back = self.way_back(config.relay.address);
        for port in certified {
            checks.push(self.transport(port));
            checks.push(self.port(port));
            if let Some(back) = back {
                checks.push(self.sizes(port, back));
            }
        }
        checks.extend(config.relay.host.is_none().then(|| self.circle(back, gateway, config)));
        checks.extend(self.lost.iter().map(|(name, value)| {
            let found = format!("{name} is set twice, and \"{value}\" is overridden");
            let advice = format!("keep one line for {name}, with all values if it is a list");
            Check { name: "Postfix", subject: "main.cf" }.is(Severity::Warning, found, &advice)
        }));
        checks
    }

    /// The transport that the filter names speaks LMTP, which answers for each recipient.
    fn transport(&self, port: &str) -> Finding {
        let check = Check { name: "Postfix", subject: port };
        let transport = self.value(port, "content_filter").split(':').next().unwrap_or_default();
        match self.services.get(&format!("{transport}/unix")).map(String::as_str) {
            Some("lmtp") => {
                check.ok(format!("mail is routed to the gateway through the transport {transport}"))
            }
            found => {
                let found =
                    found.map_or("is not in master.cf".to_owned(), |program| format!("runs {program}"));
                let advice = format!("master.cf needs `{transport} unix - - n - 10 lmtp`");
                check.fails(format!("the transport {transport} {found}"), &advice)
            }
        }
    }

    /// What a port for certified mail must not promise or let in.
    fn port(&self, port: &str) -> Finding {
        let check = Check { name: "Postfix", subject: port };
        let keywords = self.value(port, "smtpd_discard_ehlo_keywords").to_lowercase();
        if !keywords.split([',', ' ']).any(|keyword| keyword == "dsn") {
            let advice = "set `-o smtpd_discard_ehlo_keywords=dsn,silent-discard` for this port in master.cf";
            let found = "the port offers DSN: senders would get a \"delivered\" notice for a mail that has only \
                reached the gateway";
            return check.is(Severity::Warning, found, advice);
        }
        let rules = ["smtpd_sender_restrictions", "smtpd_recipient_restrictions", "smtpd_relay_restrictions"];
        if !rules.iter().any(|rule| self.value(port, rule).contains("sender_login_mismatch")) {
            let advice = "`-o smtpd_sender_restrictions=reject_sender_login_mismatch`, with smtpd_sender_login_maps: the gateway \
                          signs in the sender's name";
            return check.is(
                Severity::Warning,
                "any user of this port can send in another customer's name",
                advice,
            );
        }
        check.ok("the port checks the sender address against the login")
    }

    /// Checks that the re-injection port accepts a mail that has grown by sealing.
    fn sizes(&self, port: &str, back: &str) -> Finding {
        let check = Check { name: "Postfix", subject: "message_size_limit" };
        let (in_, out) = (self.size(port), self.size(back));
        let needed = in_.saturating_mul(GROWTH_PERCENT) / 100;
        // 0 stands for no limit.
        if out == 0 || (in_ > 0 && needed <= out) {
            return check.ok(format!("{port} accepts {in_} bytes, and {back} {out} (message_size_limit)"));
        }
        let advice = format!(
            "set `-o message_size_limit={}` for {port}, or a larger one for {back}",
            out * 100 / GROWTH_PERCENT
        );
        let found = format!(
            "{port} accepts {in_} bytes, which grow to {needed} when the mail is encrypted and encoded, but {back} \
             accepts only {out}"
        );
        check.fails(found, &advice)
    }

    /// Other providers' certified mail is subject to the limit for ordinary mail.
    pub(super) fn inbound_size(&self, config: &Config) -> Option<Finding> {
        let ports = self.filtered_by(config.submission.as_ref()?.inbound_listen?);
        let needed = crate::config::MAX_BYTES * GROWTH_PERCENT / 100;
        let port = ports
            .chain(self.way_back(config.relay.inbound_address))
            .find(|port| (1..needed).contains(&self.size(port)))?;
        let found = format!("{port} refuses other providers' certified mail above {} bytes", self.size(port));
        Some(Check { name: "Postfix", subject: "message_size_limit" }.is(
            Severity::Warning,
            found,
            "set message_size_limit = 25000000 in main.cf",
        ))
    }

    /// What the gateway sends does not come to it again.
    fn circle(&self, back: Option<&str>, gateway: SocketAddr, config: &Config) -> Finding {
        let check = Check { name: "Postfix", subject: "relay.address" };
        let Some(back) = back else {
            let advice = "master.cf needs a separate re-injection port for mail from the gateway: see \
                    docs/gateway/setup.md";
            return check
                .fails(format!("no service in master.cf listens on {}", config.relay.address), advice);
        };
        if leads_to(self.value(back, "content_filter"), gateway) {
            return check.fails(
                format!("mail loop: {back} routes mail back to the gateway"),
                "set an empty `-o content_filter=` for this service in master.cf",
            );
        }
        check.ok(format!("{back} re-injects the gateway's mail without a loop"))
    }
}

/// Whether this value of `content_filter` names the port where the gateway listens.
fn leads_to(filter: &str, gateway: SocketAddr) -> bool {
    filter.rsplit(':').next().is_some_and(|port| port.parse() == Ok(gateway.port()))
}
