//! A customer domain's own rules: who may send, and how long its mails keep their content.

use std::collections::BTreeSet;

use fairpost::Address;
use fairpost::internal::address;
use serde::{Deserialize, Serialize};

use super::{Config, Error};

/// Addresses, whose letter case does not matter.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(try_from = "Vec<String>")]
pub struct AddressSet(BTreeSet<String>);

impl TryFrom<Vec<String>> for AddressSet {
    type Error = address::Error;

    fn try_from(texts: Vec<String>) -> Result<Self, Self::Error> {
        let normalize = |text: &String| Ok(address::read(text)?.as_str().to_ascii_lowercase());
        texts.iter().map(normalize).collect::<Result<_, _>>().map(Self)
    }
}

impl AddressSet {
    pub(crate) fn contains(&self, address: &Address) -> bool {
        self.0.contains(&address.as_str().to_ascii_lowercase())
    }

    /// The first address that is not in this domain.
    pub(super) fn first_outside_domain(&self, domain: &str) -> Option<&String> {
        let suffix = format!("@{}", domain.to_ascii_lowercase());
        self.0.iter().find(|address| !address.ends_with(&suffix))
    }
}

impl Config {
    /// Whether the domain of this customer's address lets it send.
    pub(crate) fn may_send(&self, user: &Address) -> bool {
        self.setting(user, |profile| profile.senders.as_ref()).is_none_or(|senders| senders.contains(user))
    }

    pub(super) fn customer_rules_conflict(&self) -> Option<Error> {
        if self.provider.senders.is_some() || self.provider.keep_days.is_some() {
            return Some(
                self.setting_error(&["provider"], "only a customer domain can have senders or keep_days"),
            );
        }
        self.domains.iter().find_map(|(name, profile)| {
            let problem = if profile.keep_days.is_some_and(|days| days < self.keep_days) {
                format!("a domain's keep_days is less than keep_days ({})", self.keep_days)
            } else {
                format!(
                    "senders has {:?}, which is not an address in that domain",
                    profile.senders.as_ref()?.first_outside_domain(name)?
                )
            };
            Some(self.setting_error(&["domains", name], problem))
        })
    }
}
