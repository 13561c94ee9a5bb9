//! Cards: a recipient's certified public keys, as a text that can be mailed and pasted.

use fairpost_proto::armor;
use fairpost_proto::cose::{self, Signed};
use fairpost_proto::delivery_terms::Address;
use fairpost_proto::ids::{KeyId, Timestamp};
use fairpost_proto::mail_sealing::SealingPublicKey;
use fairpost_proto::public_key_file as proto;
use fairpost_proto::trust::Trust;

use crate::files::pem;

/// Why a card is rejected.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The text contains no card.
    #[error("cannot read the public key file: {0}")]
    Armor(#[from] armor::Error),
    /// The text contains several cards.
    #[error("expected one public key (card) in the file, found {found}: leave only the one that you mean")]
    Several {
        /// How many.
        found: usize,
    },
    /// The card is malformed.
    #[error("cannot parse the recipient's public key (card): {0}")]
    Cose(#[from] cose::Error),
    /// The card does not verify against the cluster's CAs.
    #[error(transparent)]
    Card(#[from] proto::Error),
}

/// A recipient's certified public keys, well-formed but not yet verified: [`Card::check`] verifies them.
#[derive(Clone, Debug)]
pub struct Card(Signed<proto::PublicKeyCard>);

impl Card {
    /// Parses a text that contains exactly one card, at any position.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let bytes = pem::decode_single(armor::CARD, text, |found| Error::Several { found })?;
        Ok(Self(Signed::parse(&bytes)?))
    }

    /// Checks that a CA of the cluster certifies the card's owner now, and that the owner signed the card.
    pub fn check(&self, trust: &Trust, now: Timestamp) -> Result<(), Error> {
        proto::check(self.0.bytes(), trust.view().anchors(), now)?;
        Ok(())
    }

    /// The owner's address.
    pub fn address(&self) -> &Address {
        &self.0.payload().address
    }

    /// The digest of its owner's signing key.
    pub fn key_id(&self) -> KeyId {
        self.0.signer().leaf_key().key_id()
    }

    /// The public key to which CMP2 encrypts the owner's copy of the lock.
    #[doc(hidden)]
    pub fn sealing_key(&self) -> SealingPublicKey {
        self.0.payload().sealing_key
    }
}
