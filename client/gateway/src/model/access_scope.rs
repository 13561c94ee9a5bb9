//! The scope of an API key or a webhook: one sender, or a whole domain.

use std::fmt;

use fairpost::{Address, Timestamp};

use super::{domain, is_same};

/// The senders whose mails an API key or a webhook can access.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]

pub enum AddressOrDomain {
    /// A single sender.
    Address(Address),
    /// All senders in a domain.
    Domain(String),
}

impl AddressOrDomain {
    pub fn domain(&self) -> &str {
        match self {
            Self::Address(address) => domain(address),
            Self::Domain(name) => name,
        }
    }

    /// Whether this sender is in scope.
    pub(crate) fn owns(&self, sender: &Address) -> bool {
        match self {
            Self::Address(address) => is_same(address, sender),
            Self::Domain(name) => name == domain(sender),
        }
    }

    /// Returns the sender that a mail names, if it is in scope. For a single address, the scope's letter case is used.
    pub(crate) fn canonical_sender(&self, sender: Address) -> Option<Address> {
        match self {
            Self::Address(address) if is_same(address, &sender) => Some(address.clone()),
            _ => self.owns(&sender).then_some(sender),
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

/// What an API key or a webhook is for. None serves both purposes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyPurpose {
    Send,
    Receive,
}

impl KeyPurpose {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Send => "send",
            Self::Receive => "receive",
        }
    }

    /// The purpose of a webhook with these types of events.
    pub(crate) fn of_events(kinds: &[String]) -> Self {
        if super::ReceivedTopic::kinds().iter().any(|kind| kinds.contains(kind)) {
            Self::Receive
        } else {
            Self::Send
        }
    }
}

/// An API key, without its secret.
#[derive(Clone, Debug, PartialEq, Eq)]

pub struct ApiKey {
    /// Its id: `key_` and 12 hexadecimal digits.
    pub id: String,
    /// The senders or recipients whose mails it can access.
    pub owner: AddressOrDomain,
    pub purpose: KeyPurpose,
    /// A description, chosen by its creator.
    pub name: String,
    pub created: Timestamp,
    /// When it was last used, to the hour; `None` if never.
    pub used: Option<Timestamp>,
}
