//! Escrow of a member's secret, which `k` of the operators can decrypt together, and fewer can't.
//!
//! # Specification
//!
//! A fresh key is [dealt](threshold_signing::deal) to the view's operators, with the same threshold as for approving a
//! change. Each [`OperatorKeyShare`] (a *part*) is encrypted to that operator's identity key, converted to an X25519
//! key (RFC 7748 §4.1). The secret is encrypted to the X25519 key `SHA-256(tag ‖ dealt key)`. Both use HPKE as in CMP2,
//! with the `info` `tag ‖ the view's digest ‖ the member's index, 2 bytes ‖ the commitment`.
//!
//! # Guarantees
//!
//! - A part is useful only for its own escrow, and a wrong part is identified (vectors `escrow.json`).
//! - An operator knows whose secret it helps to open: the member is in `info`.

use std::collections::BTreeMap;

use ed25519_dalek::SigningKey;
use rand::CryptoRng;
use zeroize::Zeroizing;

use crate::cluster::cluster_config::View;
use crate::crypto::cert_chain::key_id;
use crate::crypto::mail_sealing::{self, SealingKey, SealingPublicKey};
use crate::crypto::threshold_signing::{self, KeyShare, PolynomialCommitment, PublicKey};
use crate::encoding::cbor::{self, Reader, Writer};
use crate::encoding::ids::{Digest, KeyId};
use crate::encoding::quorum::Quorum;

const TAG: &str = "fairpost/escrow/v1";
const PART_TAG: &str = "fairpost/key-part/v1";
/// The size of an encrypted part: encapsulated key, share, and tag.
const SEALED_PART_BYTES: usize = 32 + 32 + 16;
const MAX_OPERATORS: u64 = Quorum::MAX_SERVERS as u64;

/// Why an escrow can't be created or opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// It is not the canonical CBOR that the format requires.
    #[error("invalid key share escrow: {0}")]
    Cbor(#[from] cbor::Error),
    /// A key or the commitment is malformed.
    #[error("invalid key share escrow: {0}")]
    Key(#[from] threshold_signing::Error),
    /// Encryption to an operator's key failed.
    #[error("invalid key share escrow: {0}")]
    Sealing(#[from] mail_sealing::Error),
    /// The view names no operators.
    #[error("the cluster has no operators")]
    NoOperators,
    /// The key that requests a part is not an operator's.
    #[error("key {0} does not belong to an operator in this epoch")]
    NoOperator(KeyId),
    /// The sealed data does not decrypt.
    #[error(
        "the escrowed key share cannot be decrypted: it is damaged, or from another cluster configuration"
    )]
    Damaged,
    /// A part does not belong to this escrow.
    #[error(
        "cannot decrypt the escrowed key share: part {0} of the backup key is damaged, or belongs to another \
         backup"
    )]
    WrongPart(usize),
    /// There are too few parts.
    #[error(
        "decrypting the escrowed key share requires the key parts of {needed} operators, but only {found} were given"
    )]
    TooFew {
        /// How many operators must agree.
        needed: usize,
        /// How many operators' parts were given.
        found: usize,
    },
}

/// The encrypted secret, and the operators' encrypted parts of its key.
#[derive(Clone, Debug)]
pub struct Escrow {
    member: u16,
    commitment: PolynomialCommitment,
    /// In the order of the view's operators.
    encrypted_parts: Vec<[u8; SEALED_PART_BYTES]>,
    encrypted_secret: Vec<u8>,
}

/// One operator's decrypted part of an escrow's key. It is secret.
pub struct OperatorKeyShare {
    operator: u16,
    share: KeyShare,
}

impl Escrow {
    /// Seals the secret of the member with this index for the view's operators.
    ///
    /// # Errors
    ///
    /// If the view has no operators.
    pub fn seal<R: CryptoRng>(view: &View, member: u16, secret: &[u8], rng: &mut R) -> Result<Self, Error> {
        let config = view.constitution();
        let threshold = usize::try_from(config.agreeing)
            .ok()
            .filter(|threshold| *threshold > 0)
            .ok_or(Error::NoOperators)?;
        let (commitment, shares) = threshold_signing::deal(threshold, config.operators.len(), rng)?;
        let mut escrow =
            Self { member, commitment, encrypted_parts: Vec::new(), encrypted_secret: Vec::new() };
        let info = escrow.hpke_info(view);
        for (operator, share) in config.operators.iter().zip(&shares) {
            let key = SealingPublicKey::from_bytes(operator.to_montgomery().to_bytes())?;
            let sealed = key.hpke_seal(&info, &*share.to_bytes(), rng)?;
            escrow.encrypted_parts.push(sealed.try_into().map_err(|_| Error::Damaged)?);
        }
        escrow.encrypted_secret =
            sealing_key(&(0..).zip(&shares).collect())?.public().hpke_seal(&info, secret, rng)?;
        Ok(escrow)
    }

    /// The index of the member whose secret it is. It is authenticated once an operator has decrypted [its
    /// share](Self::part) of the escrow's key.
    pub const fn member(&self) -> u16 {
        self.member
    }

    /// Decrypts one operator's share (*part*) of the escrow's key, with that operator's identity key.
    ///
    /// # Errors
    ///
    /// If the key is not an operator's in the view, or the escrow is not for this view.
    pub fn part(&self, view: &View, key: &SigningKey) -> Result<OperatorKeyShare, Error> {
        let public_key = key.verifying_key();
        let entry = (0..).zip(&view.constitution().operators).find(|(_, operator)| **operator == public_key);
        let (operator, _): (u16, _) = entry.ok_or_else(|| Error::NoOperator(key_id(&public_key)))?;
        let key = SealingKey::from_bytes(&Zeroizing::new(key.to_scalar_bytes()));
        let plaintext = self
            .encrypted_parts
            .get(usize::from(operator))
            .and_then(|part| key.hpke_open(&self.hpke_info(view), part));
        let plaintext = Zeroizing::new(plaintext.ok_or(Error::Damaged)?);
        let share = KeyShare::from_bytes(plaintext.as_slice().try_into().map_err(|_| Error::Damaged)?)?;
        Ok(OperatorKeyShare { operator, share })
    }

    /// Decrypts the secret with the operators' shares (*parts*) of the escrow's key.
    ///
    /// # Errors
    ///
    /// If there are too few parts, or one is wrong. The error numbers the parts from 1.
    pub fn open(&self, view: &View, parts: &[OperatorKeyShare]) -> Result<Zeroizing<Vec<u8>>, Error> {
        let is_wrong =
            |part: &OperatorKeyShare| part.share.public_share() != self.commitment.share_key(part.operator);
        if let Some(index) = parts.iter().position(is_wrong) {
            return Err(Error::WrongPart(index + 1));
        }
        let shares: BTreeMap<_, _> = parts.iter().map(|part| (part.operator, &part.share)).collect();
        let (needed, found) = (self.commitment.threshold(), shares.len());
        if found < needed {
            return Err(Error::TooFew { needed, found });
        }
        sealing_key(&shares)?
            .hpke_open(&self.hpke_info(view), &self.encrypted_secret)
            .map(Zeroizing::new)
            .ok_or(Error::Damaged)
    }

    fn hpke_info(&self, view: &View) -> Vec<u8> {
        [TAG.as_bytes(), view.digest().as_bytes(), &self.member.to_be_bytes(), &self.commitment.to_bytes()]
            .concat()
    }

    /// Its canonical encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.map(5).uint(0).text(TAG).uint(1).uint(self.member.into());
        writer.uint(2).bytes(&self.commitment.to_bytes()).uint(3).array(self.encrypted_parts.len());
        for part in &self.encrypted_parts {
            writer.bytes(part);
        }
        writer.uint(4).bytes(&self.encrypted_secret).finish()
    }

    /// Parses the canonical encoding.
    ///
    /// # Errors
    ///
    /// If it is malformed.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        let mut map = reader.map()?;
        map.tagged(&mut reader, TAG)?;
        map.key(&mut reader, 1)?;
        let member = read_index(&mut reader, "the member")?;
        map.key(&mut reader, 2)?;
        let commitment = reader.bytes()?;
        map.key(&mut reader, 3)?;
        let count = reader.array_from_one("the parts", MAX_OPERATORS)?;
        let encrypted_parts: Vec<_> =
            (0..count).map(|_| reader.fixed("a part", "80")).collect::<Result<_, _>>()?;
        let commitment = PolynomialCommitment::parse(
            commitment,
            (commitment.len() / PublicKey::SIZE).clamp(1, encrypted_parts.len()),
        )?;
        map.key(&mut reader, 4)?;
        let encrypted_secret = reader.bytes()?.to_vec();
        map.finish(&reader)?;
        reader.finish()?;
        Ok(Self { member, commitment, encrypted_parts, encrypted_secret })
    }
}

impl OperatorKeyShare {
    /// Its canonical encoding.
    pub fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        let mut writer = Writer::new();
        writer.map(3).uint(0).text(PART_TAG).uint(1).uint(self.operator.into());
        Zeroizing::new(writer.uint(2).bytes(&*self.share.to_bytes()).finish())
    }

    /// Parses the canonical encoding.
    ///
    /// # Errors
    ///
    /// If it is malformed.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        let mut map = reader.map()?;
        map.tagged(&mut reader, PART_TAG)?;
        map.key(&mut reader, 1)?;
        let operator = read_index(&mut reader, "the operator")?;
        map.key(&mut reader, 2)?;
        let share = KeyShare::from_bytes(&Zeroizing::new(reader.bytes32("the key part")?))?;
        map.finish(&reader)?;
        reader.finish()?;
        Ok(Self { operator, share })
    }
}

fn read_index(reader: &mut Reader<'_>, label: &'static str) -> Result<u16, cbor::Error> {
    let found = reader.uint()?;
    let index = u16::try_from(found).ok().filter(|_| found < MAX_OPERATORS);
    index.ok_or_else(|| cbor::Error::Value { what: label, expected: "0 to 63", found: found.to_string() })
}

/// Derives the key that encrypts the secret, from a threshold of the operators' shares.
fn sealing_key(shares: &BTreeMap<u16, &KeyShare>) -> Result<SealingKey, Error> {
    let shared_key = threshold_signing::interpolate(shares)?.to_bytes();
    Ok(SealingKey::from_bytes(Digest::of_parts(&[TAG.as_bytes(), &*shared_key]).as_bytes()))
}
