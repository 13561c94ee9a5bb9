//! Whose mails an API key or a webhook is for.

use std::fmt;

use fairpost::{Address, Timestamp};

use super::{domain, is_same};

/// Whose mails a key is for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]

pub enum AddressOrDomain {
    /// One sender's.
    Address(Address),
    /// Those of all senders in a domain.
    Domain(String),
}

impl AddressOrDomain {
    /// Whether the mails of this sender are its own.
    pub fn owns(&self, sender: &Address) -> bool {
        match self {
            Self::Address(address) => is_same(address, sender),
            Self::Domain(name) => name == domain(sender),
        }
    }

    /// The sender that a mail names, if it is an own one: with the letters in capitals that the owner's address has.
    pub(crate) fn own(&self, named: Address) -> Option<Address> {
        match self {
            Self::Address(address) if is_same(address, &named) => Some(address.clone()),
            _ => self.owns(&named).then_some(named),
        }
    }
}

impl fmt::Display for AddressOrDomain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Domain(name) => f.write_str(name),
        }
    }
}

/// A key, without its secret.
#[derive(Clone, Debug, PartialEq, Eq)]

pub struct ApiKey {
    /// Its id: `key_` and 12 hexadecimal digits.
    pub id: String,
    /// Whose mails it is for.
    pub owner: AddressOrDomain,
    /// What it is for, in the words of whoever made it.
    pub name: String,
    /// When it was made.
    pub created: Timestamp,
    /// When it was used last, to the hour; none: never.
    pub used: Option<Timestamp>,
}
