//! The table `[portal]`: the senders' web pages, and who may sign in to them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use fairpost::Address;
use fairpost::internal::address;
use serde::{Deserialize, Serialize};
use url::Url;

use super::{AddressSet, Config, Error, MAX_BYTES, Oidc};
use crate::model::{Mail, domain, is_same};

const MAX_SESSION_HOURS: u32 = 720;

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct PortalConfig {
    /// Without it the portal runs on other machines, and this one only links to it.
    pub listen: Option<SocketAddr>,
    /// The public URL, without a path: `https://send.example.org`.
    pub url: String,
    /// The limit on the files of one mail, in bytes.
    #[serde(default = "default_max_bytes")]
    pub max_bytes: u64,
    #[serde(default = "default_session_hours")]
    pub session_hours: u32,
    /// The customer domains whose users may sign in.
    #[serde(default)]
    pub domains: BTreeMap<String, PortalDomain>,
    #[serde(skip)]
    index: OnceLock<Arc<DomainIndex>>,
}

/// An index over the portal's domains, so that requests need not search all of them. It is built on first use.
#[derive(Debug, Default)]
struct DomainIndex {
    /// The domains that share a mailbox with a user, by her address in lower case.
    shared_mailbox_domains: HashMap<String, BTreeSet<String>>,
    has_both_sign_in_methods: bool,
}

impl PortalConfig {
    pub(super) fn replace_domains(&mut self, domains: BTreeMap<String, PortalDomain>) {
        (self.domains, self.index) = (domains, OnceLock::new());
    }

    /// The index, built on first use. `settings.code` allows signing in with a one-time code.
    fn index(&self) -> &DomainIndex {
        self.index.get_or_init(|| {
            let mut index = DomainIndex::default();
            for (name, settings) in &self.domains {
                index.has_both_sign_in_methods |= settings.code && settings.oidc.is_some();
                for member in
                    settings.mailboxes.values().flatten().filter_map(|member| address::read(member).ok())
                {
                    index
                        .shared_mailbox_domains
                        .entry(member.as_str().to_ascii_lowercase())
                        .or_default()
                        .insert(name.clone());
                }
            }
            Arc::new(index)
        })
    }

    /// Whether any domain allows signing in both with a mailed code and with OpenID Connect.
    pub(crate) fn has_both_sign_in_methods(&self) -> bool {
        self.index().has_both_sign_in_methods
    }
}

/// A table `[portal.domains."DOMAIN"]`.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct PortalDomain {
    /// Whether users may sign in with a code that is mailed to them.
    #[serde(default)]
    pub code: bool,
    /// The customer's OpenID provider.
    pub oidc: Option<Oidc>,
    /// The domain's shared mailboxes, each with the addresses of its users.
    #[serde(default)]
    pub mailboxes: BTreeMap<String, Vec<String>>,
    /// The users who see and handle all of the domain's mail.
    #[serde(default)]
    pub managers: AddressSet,
}

/// The total size of files that fit into a mail of the default size, in whole megabytes. Base64 turns 57 bytes into a
/// line of 78.
const fn default_max_bytes() -> u64 {
    MAX_BYTES / 78 * 57 / 1_000_000 * 1_000_000
}

const fn default_session_hours() -> u32 {
    10
}

impl Config {
    /// The public URL of the portal, without a trailing slash.
    pub(crate) fn portal_url(&self) -> Option<&str> {
        Some(self.portal.as_ref()?.url.trim_end_matches('/'))
    }

    /// The portal's URL, if this sender can sign in there.
    pub(crate) fn portal_url_for(&self, sender: &Address) -> Option<&str> {
        self.portal_domain(domain(sender)).and(self.portal_url())
    }

    /// The URL of a mail's page in the portal, if its sender can sign in there. It has the exchange's id, because
    /// people forward links, and the mail's own id is the secret in its return path.
    pub(crate) fn portal_mail_url(&self, mail: &Mail) -> Option<String> {
        Some(format!("{}/mails/{}", self.portal_url_for(&mail.sender)?, mail.exchange))
    }

    pub(crate) fn portal_domain(&self, domain: &str) -> Option<&PortalDomain> {
        self.portal.as_ref()?.domains.get(&domain.to_ascii_lowercase())
    }

    /// The settings of this user's domain, if she may sign in.
    pub(crate) fn portal_access(&self, user: &Address) -> Option<&PortalDomain> {
        self.portal_domain(domain(user))
            .filter(|settings| self.may_send(user) || settings.managers.contains(user))
    }

    /// The addresses whose mails this user may send and see: her own, and then her shared mailboxes.
    pub(crate) fn mailboxes_of(&self, user: &Address) -> Vec<Address> {
        let is_user = |member: &String| address::read(member).is_ok_and(|member| is_same(&member, user));
        let domains = self.portal.iter().flat_map(|portal| {
            let names = portal.index().shared_mailbox_domains.get(&user.as_str().to_ascii_lowercase());
            names.into_iter().flatten().filter_map(|name| portal.domains.get(name))
        });
        let shared_mailboxes = domains.flat_map(|settings| &settings.mailboxes);
        let shared_mailboxes =
            shared_mailboxes.filter(|(mailbox, members)| !is_user(mailbox) && members.iter().any(is_user));
        std::iter::once(user.clone())
            .chain(shared_mailboxes.filter_map(|(mailbox, _)| address::read(mailbox).ok()))
            .collect()
    }

    pub(crate) fn may_use_mailbox(&self, user: &Address, mailbox: &Address) -> bool {
        self.mailboxes_of(user).iter().any(|allowed_mailbox| is_same(allowed_mailbox, mailbox))
    }

    pub(super) fn portal_conflict(&self) -> Option<Error> {
        let portal = self.portal.as_ref()?;
        let is_origin = |url: Url| {
            matches!(url.scheme(), "https" | "http")
                && url.as_str() == url.origin().ascii_serialization() + "/"
        };
        if !Url::parse(&portal.url).is_ok_and(is_origin) {
            return Some(self.setting_error(
                &["portal", "url"],
                "portal.url must be a URL without a path, such as https://send.example.org",
            ));
        }
        if !(1..=MAX_SESSION_HOURS).contains(&portal.session_hours) {
            return Some(self.setting_error(
                &["portal", "session_hours"],
                format!("portal.session_hours must be 1 to {MAX_SESSION_HOURS}"),
            ));
        }
        portal.domains.iter().find_map(|(name, settings)| {
            let problem = format!("the portal of {name} {}", self.portal_domain_conflict(name, settings)?);
            Some(self.setting_error(&["portal", "domains", name], problem))
        })
    }

    fn portal_domain_conflict(&self, name: &str, settings: &PortalDomain) -> Option<String> {
        if !self.customers.has(name) {
            return Some("is for a domain that is not in `customers`".to_owned());
        }
        if !settings.code && settings.oidc.is_none() {
            return Some("has no way to sign in: set `code = true`, or add `oidc`".to_owned());
        }
        if let Some(outsider) = settings.managers.first_outside_domain(name) {
            return Some(format!("has the manager {outsider:?}, which is not an address in that domain"));
        }
        // Google has one issuer for all tenants, and private accounts can have a verified address in any domain.
        let admits_any_google_account =
            |oidc: &Oidc| oidc.issuer.contains("//accounts.google.com") && !oidc.claims.contains_key("hd");
        if settings.oidc.as_ref().is_some_and(admits_any_google_account) {
            return Some(format!(
                "would admit private Google accounts: set `oidc.claims = {{ hd = {name:?} }}`"
            ));
        }
        settings.mailboxes.iter().find_map(|(mailbox, members)| {
            if !address::read(mailbox).is_ok_and(|mailbox| domain(&mailbox).eq_ignore_ascii_case(name)) {
                return Some(format!("has the mailbox {mailbox:?}, which is not an address in that domain"));
            }
            let is_outsider =
                |member: &&String| !address::read(member).is_ok_and(|member| self.is_customer(&member));
            Some(format!(
                "shares {mailbox} with {:?}, which is not a customer's address",
                members.iter().find(is_outsider)?
            ))
        })
    }
}
