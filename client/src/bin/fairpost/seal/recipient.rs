//! To whom a mail is sealed: somebody with a card, or an address alone.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use fairpost::internal::address;
use fairpost::seal::Addressee;
use fairpost::{Address, Card, Timestamp, Trust};

use crate::files::load_card;

pub(super) enum Recipient {
    /// Somebody with a card, which is in this file.
    Card(PathBuf, Box<Card>),
    /// Whoever has a certificate for this address.
    Address(Address),
}

impl Recipient {
    pub(super) fn read_card(path: &Path) -> anyhow::Result<Self> {
        if let (Ok(false), Some(Ok(address))) = (path.try_exists(), path.to_str().map(address::read)) {
            bail!(
                "{}: No such file. --to takes the file with the recipient's card; for somebody without one, give \
                 --to-address {address}",
                path.display()
            );
        }
        Ok(Self::Card(path.to_owned(), Box::new(load_card(path)?)))
    }

    pub(super) fn address(&self) -> &Address {
        match self {
            Self::Card(_, card) => card.address(),
            Self::Address(address) => address,
        }
    }

    /// Checks that the cluster trusts the card, if there is one.
    pub(super) fn check(&self, trust: &Trust, now: Timestamp) -> anyhow::Result<()> {
        match self {
            Self::Card(path, card) => card.check(trust, now).with_context(|| path.display().to_string()),
            Self::Address(_) => Ok(()),
        }
    }

    pub(super) fn addressee(&self) -> Addressee<'_> {
        match self {
            Self::Card(_, card) => Addressee::Card(card),
            Self::Address(address) => Addressee::Address(address),
        }
    }
}
