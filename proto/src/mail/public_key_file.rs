//! Cards: a recipient's address and public sealing key, signed by the recipient's identity key.
//!
//! # Guarantees
//!
//! A card that passed [`check`] is signed by a key that a trust anchor certifies for its address, and its sealing key
//! is canonical and not of low order (vectors `card.json`).

use crate::crypto::cert_chain::{self, Anchor, Chain};
use crate::crypto::cose::{self, Payload, Signed};
use crate::crypto::mail_sealing::SealingPublicKey;
use crate::encoding::cbor::{Map, Reader, Writer};
use crate::encoding::cbor_fields;
use crate::encoding::ids::Timestamp;
use crate::mail::delivery_terms::{self, Address};

/// Why a card is not trusted.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It is not a well-formed card, or its signature does not verify.
    #[error("invalid public key file (card): {0}")]
    Cose(#[from] cose::Error),
    /// Its certificate chain fails validation.
    #[error("the certificate in the public key file (card) of {address} is not valid: {source}")]
    Certificate {
        /// The address on the card.
        address: Address,
        /// What is wrong.
        source: cert_chain::Error,
    },
}

/// The payload of a card, which its owner signs with the identity key.
#[derive(Clone, Debug)]
pub struct PublicKeyCard {
    /// Where its owner receives mail.
    pub address: Address,
    /// The key that CMP2 seals to.
    pub sealing_key: SealingPublicKey,
    /// When it was made.
    pub created: Timestamp,
}

impl Payload for PublicKeyCard {
    const TYP: &'static str = "application/vnd.fairpost.card+cose";
    const TAG: &'static str = "fairpost/card/v1";
    const KEYS: usize = 4;
    type Signer = Chain;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        let invalid = |error: &dyn core::fmt::Display| cose::Error::Payload(error.to_string());
        map.key(reader, 1)?;
        let address = delivery_terms::read_address(reader).map_err(|error| invalid(&error))?;
        map.key(reader, 2)?;
        let sealing_key = SealingPublicKey::from_bytes(reader.bytes32("the sealing key")?)
            .map_err(|error| invalid(&error))?;
        map.key(reader, 3)?;
        Ok(Self { address, sealing_key, created: cbor_fields::read_seconds(reader, "created")? })
    }

    fn write(&self, writer: &mut Writer) {
        writer.uint(1).text(self.address.as_str()).uint(2).bytes(&self.sealing_key.to_bytes());
        writer.uint(3).uint(self.created.seconds());
    }
}

/// Parses a card and checks that it is its owner's: an anchor certifies the certificate at `at`, and the certificate's
/// key signed it.
pub fn check(bytes: &[u8], anchors: &[Anchor], at: Timestamp) -> Result<Signed<PublicKeyCard>, Error> {
    let card = Signed::<PublicKeyCard>::parse(bytes)?;
    let address = &card.payload().address;
    card.signer()
        .verify(anchors, address.as_str(), at)
        .map_err(|source| Error::Certificate { address: address.clone(), source })?;
    card.verify_by_chain()?;
    Ok(card)
}
