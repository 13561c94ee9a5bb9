//! Which addresses of the gateway's domain Postfix accepts, and where it sends them.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use super::{Postfix, leads_to, list};
use crate::admin::check::{Check, Finding, Severity};

/// A sample of the ids in return paths.
const ID: &str = "0123456789abcdef0123456789abcdef";

pub(super) async fn look(
    postfix: &Postfix,
    domain: &str,
    gateway: SocketAddr,
    limit: Duration,
) -> Vec<Finding> {
    let tables = Tables { postfix, domain, gateway, limit };
    let [routing, recipients, roles] = ["relay_domains", "relay_recipient_maps", "virtual_alias_maps"]
        .map(|subject| Check { name: "Postfix", subject });
    let results = [
        (routing, tables.routing(routing).await),
        (recipients, tables.recipients(recipients).await),
        (roles, tables.roles(roles).await),
    ];
    let advice = "run this command as a user who can read Postfix's lookup tables";
    let unchecked = |check: Check<'_>, error| {
        check.is(Severity::Note, format!("this setting was not checked: {error}"), advice)
    };
    results
        .into_iter()
        .map(|(check, result)| result.unwrap_or_else(|error| unchecked(check, error)))
        .collect()
}

struct Tables<'t> {
    postfix: &'t Postfix,
    domain: &'t str,
    gateway: SocketAddr,
    limit: Duration,
}

impl Tables<'_> {
    /// Bounces are accepted and routed to the gateway.
    async fn routing(&self, check: Check<'_>) -> io::Result<Finding> {
        let domain = self.domain;
        if self.is_relay_domain().await?
            && leads_to(&self.transport(&format!("bounce+{ID}")).await?, self.gateway)
        {
            return Ok(check.ok(format!("mail to {domain} is routed to the gateway")));
        }
        let advice = format!("add {domain} to relay_domains, and route it to the gateway in transport_maps");
        Ok(check.fails(
            format!("bounces to {domain} do not reach the gateway, so no sender learns of them"),
            &advice,
        ))
    }

    /// Exactly the return paths pass RCPT.
    async fn recipients(&self, check: Check<'_>) -> io::Result<Finding> {
        let (domain, maps) = (self.domain, "relay_recipient_maps");
        let advice = "set relay_recipient_maps as in /usr/share/fairpost/postfix/main.cf";
        let tables = list(self.postfix.value("", maps));
        let mut accepts_unknown =
            tables.is_empty() || self.postfix.value("", "smtpd_reject_unlisted_recipient") == "no";
        if !accepts_unknown {
            for local in [format!("bounce+{ID}"), "bounce".to_owned(), format!("code+{ID}")] {
                if self.find(maps, &local, domain).await?.is_none() {
                    let found =
                        format!("{local}@{domain} is refused, so bounces to such return paths are lost");
                    return Ok(check.fails(found, advice));
                }
            }
            accepts_unknown = self.find(maps, "no-such-user", domain).await?.is_some();
        }
        if accepts_unknown {
            let found =
                format!("any address at {domain} is accepted and bounced later, which causes backscatter");
            return Ok(check.is(Severity::Warning, found, advice));
        }
        // The gateway's table has turned on recipient validation for all relay domains.
        let others = list(self.postfix.value("", "relay_domains"));
        let other =
            others.into_iter().find(|other| !self.is_within(other) && !other.contains([':', '/', '!']));
        if let (Some(other), [table]) = (other, tables.as_slice())
            && table.starts_with("regexp:{")
            && !table.replace('\\', "").replace(domain, "").contains(other)
            && self.find(maps, "postmaster", other).await?.is_none()
        {
            let advice =
                format!("add a lookup table of that domain's recipients, or inline:{{ @{other}=OK }}");
            return Ok(check.is(
                Severity::Warning,
                format!("the recipient table lists no recipient of the relay domain {other}"),
                &advice,
            ));
        }
        Ok(check.ok(format!(
            "the recipient table accepts the return paths at {domain}, and rejects an unknown address"
        )))
    }

    /// The role addresses go to somebody other than the gateway, which refuses them.
    async fn roles(&self, check: Check<'_>) -> io::Result<Finding> {
        let domain = self.domain;
        for role in ["postmaster", "abuse"] {
            let alias = self.find("virtual_alias_maps", role, domain).await?;
            let is_elsewhere =
                |target: &str| !target.to_lowercase().ends_with(&format!("@{}", domain.to_lowercase()));
            let is_aliased = alias.is_some_and(|targets| {
                // `abuse@` may be an alias of `postmaster@`, which has passed.
                list(&targets).into_iter().any(|target| {
                    is_elsewhere(target) || role == "abuse" && target.starts_with("postmaster@")
                })
            });
            if !is_aliased {
                let advice = format!("add an alias from {role}@{domain} to a mailbox that somebody reads");
                return Ok(check.is(
                    Severity::Warning,
                    format!("{role}@{domain} has no alias to a mailbox"),
                    &advice,
                ));
            }
        }
        Ok(check.ok(format!("postmaster@ and abuse@{domain} have aliases")))
    }

    /// Whether the gateway's domain is `parent` or a subdomain of it, which `relay_domains` matches too.
    fn is_within(&self, parent: &str) -> bool {
        let parent = parent.trim_start_matches('.').to_lowercase();
        format!(".{}", self.domain.to_lowercase()).ends_with(&format!(".{parent}"))
    }

    async fn is_relay_domain(&self) -> io::Result<bool> {
        let items = list(self.postfix.value("", "relay_domains"));
        if items.iter().any(|item| self.is_within(item)) {
            return Ok(true);
        }
        for item in items {
            let is_listed = if item.starts_with('/') {
                list(&std::fs::read_to_string(item)?).iter().any(|item| self.is_within(item))
            } else {
                item.contains(':') && self.postfix.query(item, self.domain, self.limit).await?.is_some()
            };
            if is_listed {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn transport(&self, local: &str) -> io::Result<String> {
        let keys = [format!("{local}@{}", self.domain), self.domain.to_owned()];
        let transport = self.first("transport_maps", &keys).await?;
        Ok(transport.unwrap_or_else(|| self.postfix.value("", "relay_transport").to_owned()))
    }

    /// Looks up an address as Postfix does: in full, without its extension, then as `@domain`.
    async fn find(&self, parameter: &str, local: &str, domain: &str) -> io::Result<Option<String>> {
        let delimiters = self.postfix.value("", "recipient_delimiter");
        let bare = local.split_once(|c| delimiters.contains(c)).map(|(bare, _)| bare);
        let locals = [Some(local), bare, Some("")].into_iter().flatten();
        self.first(parameter, &locals.map(|local| format!("{local}@{domain}")).collect::<Vec<_>>()).await
    }

    /// The first result for any of the keys. Pattern tables get only the first key, the full address.
    async fn first(&self, parameter: &str, keys: &[String]) -> io::Result<Option<String>> {
        for (index, key) in keys.iter().enumerate() {
            for table in list(self.postfix.value("", parameter)) {
                let is_pattern = table.starts_with("regexp:") || table.starts_with("pcre:");
                if (index == 0 || !is_pattern)
                    && let Some(value) = self.postfix.query(table, key, self.limit).await?
                {
                    return Ok(Some(value));
                }
            }
        }
        Ok(None)
    }
}
