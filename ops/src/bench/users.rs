//! Senders and recipients for a run, certified by the cluster's development CA.

use std::path::Path;

use fairpost::ca;
use fairpost::ca::{Ca, Role};
use fairpost::identity::{self, Identity};
use fairpost_proto::delivery_terms::{Address, AddressError};
use fairpost_proto::ids::Timestamp;

const CERTIFICATE_VALIDITY_DAYS: u32 = 30;

/// Why the test users cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The CA cannot issue a certificate.
    #[error(
        "{0}; the benchmark needs the key of a CA that the cluster trusts: specify its directory with --ca"
    )]
    Ca(#[from] ca::Error),
    /// A certificate cannot be installed in its identity.
    #[error(transparent)]
    Identity(#[from] identity::Error),
    /// A mail address is invalid.
    #[error(transparent)]
    Address(#[from] AddressError),
}

/// Equal numbers of senders and recipients.
pub(super) struct TestUsers {
    senders: Vec<Identity>,
    recipients: Vec<Identity>,
}

impl TestUsers {
    /// Creates `pairs` senders and as many recipients, at least one of each.
    pub(super) fn new(ca: &Path, pairs: usize, now: Timestamp) -> Result<Self, Error> {
        let make = |role: &str| -> Result<Vec<Identity>, Error> {
            (0..pairs.max(1))
                .map(|number| certified_identity(ca, &format!("{role}-{number}@bench.example"), now))
                .collect()
        };
        Ok(Self { senders: make("sender")?, recipients: make("recipient")? })
    }

    /// The sender and recipient of the exchange with this number. Over many exchanges, every sender writes to every
    /// recipient.
    pub(super) fn sender_and_recipient(&self, number: usize) -> Option<(&Identity, &Identity)> {
        let pairs = self.senders.len();
        let sender = self.senders.get(number % pairs)?;
        Some((sender, self.recipients.get((number + number / pairs) % pairs)?))
    }

    /// The total number of user certificates.
    pub(super) const fn certificate_count(&self) -> usize {
        self.senders.len() + self.recipients.len()
    }
}

fn certified_identity(ca: &Path, address: &str, now: Timestamp) -> Result<Identity, Error> {
    let address = Address::parse(address)?;
    let mut identity = Identity::generate(address.clone());
    let certificate =
        Ca::new(ca).issue(&address, &identity.verifying_key(), Role::User, CERTIFICATE_VALIDITY_DAYS, now)?;
    identity.install(&certificate, now)?;
    Ok(identity)
}
