//! To whom a mail is sealed: somebody with a card, or an address alone.

use std::io::{Read, Seek, Write};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fairpost::seal::{self, Addressee, Options, Sealed};
use fairpost::{Address, Card, Identity, Protocol, Timestamp, Trust};

use crate::files::load_card;

pub(super) enum Recipient {
    /// Somebody with a card, which is in this file.
    Card(PathBuf, Box<Card>),
    /// Whoever has a certificate for this address.
    Address(Address),
}

impl Recipient {
    pub(super) fn read_card(path: &Path) -> anyhow::Result<Self> {
        Ok(Self::Card(path.to_owned(), Box::new(load_card(path)?)))
    }

    pub(super) fn address(&self) -> &Address {
        match self {
            Self::Card(_, card) => card.address(),
            Self::Address(address) => address,
        }
    }

    /// The most restrictive protocol that works for this recipient.
    pub(super) const fn most_private(&self) -> Protocol {
        match self {
            Self::Card(..) => Protocol::Cmp2,
            Self::Address(_) => Protocol::Cmp1,
        }
    }

    /// Checks that the cluster trusts the card, if there is one.
    pub(super) fn check(&self, trust: &Trust, now: Timestamp) -> anyhow::Result<()> {
        match self {
            Self::Card(path, card) => card.check(trust, now).with_context(|| path.display().to_string()),
            Self::Address(_) => Ok(()),
        }
    }

    pub(super) fn seal(
        &self,
        identity: &Identity,
        trust: &Trust,
        options: Options,
        mail: impl Read + Seek,
        out: impl Write,
        opening: Option<impl Write>,
    ) -> Result<Sealed, seal::Error> {
        match (self, opening) {
            (Self::Card(_, card), None) => seal::seal(identity, card, trust, options, mail, out),
            (Self::Address(address), None) => {
                seal::seal_to_address(identity, address, trust, options, mail, out)
            }
            (_, Some(opening)) => {
                seal::seal_with_opening(identity, self.to(), trust, options, mail, out, opening)
            }
        }
    }

    fn to(&self) -> Addressee<'_> {
        match self {
            Self::Card(_, card) => Addressee::Card(card),
            Self::Address(address) => Addressee::Address(address),
        }
    }
}
