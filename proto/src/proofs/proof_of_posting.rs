//! Proof of posting: that a sender had signed a mail by some time, whatever its verdict.
//!
//! # Specification
//!
//! Each server that is shown an NRO signs the NRO's digest and its own clock's time: a [`PostingConfirmation`] (a
//! *posting*). That decides nothing, and no server stores it. A [`PostingProof`] has the postings of `q` members of one
//! view. At least one of the `f + 1` earliest is honest, so the mail existed at the latest of these times
//! ([`VerifiedPosting::time`]).
//!
//! # Relies on
//!
//! The [`Trust`] that is passed in belongs to the cluster that the verifier intends to trust.
//!
//! # Guarantees
//!
//! [`VerifiedPosting`] exists only for a valid NRO that a quorum was shown (vectors `posting.json` break each condition
//! in turn).

use std::io::{Read, Seek};

use crate::cluster::cluster_config::View;
use crate::cluster::trust::{self, Trust};
use crate::crypto::cose::{self, Payload, Signed};
use crate::encoding::cbor::{self, Map, Reader, Writer};
use crate::encoding::cbor_fields;
use crate::encoding::ids::{ClusterId, Digest, ExchangeId, KeyId, Timestamp};
use crate::encoding::quorum::Quorum;
use crate::mail::delivery_terms::DeliveryTerms;
use crate::mail::evidence;
use crate::proofs::verify;

/// Key 0 of the file.
const TAG: &str = "fairpost/posted/v1";
/// The largest file that is accepted.
pub(crate) const MAX_BYTES: usize = trust::MAX_BYTES + 1024 * 1024;

/// Why a proof of posting is rejected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// It exceeds the size limit.
    #[error("the proof of posting has {found} bytes, the limit is {MAX_BYTES}")]
    TooLarge {
        /// Its size.
        found: usize,
    },
    /// It is not the canonical CBOR that the format requires.
    #[error("invalid proof of posting: {0}")]
    Cbor(#[from] cbor::Error),
    /// Its genesis and views don't form a valid chain.
    #[error("invalid proof of posting: {0}")]
    Trust(#[from] trust::Error),
    /// A posting is malformed, or its signature does not verify.
    #[error("invalid proof of posting: {0}")]
    Cose(#[from] cose::Error),
    /// It is about another cluster than the trusted one.
    #[error("proof of posting: it is from cluster {found}, but the trust file is for {expected}")]
    Cluster {
        /// The trusted cluster.
        expected: ClusterId,
        /// The cluster in the proof.
        found: ClusterId,
    },
    /// A posting was signed in another view than the others, or in none that the file has.
    #[error(
        "the proof of posting (of when the mail was sent) has a signature from cluster configuration number {found}, \
         expected number {expected}"
    )]
    Epoch {
        /// The first posting's, or the newest in the file.
        expected: u32,
        /// The posting's.
        found: u32,
    },
    /// A posting's signer is not a member of the view.
    #[error("proof of posting: the signer {0} is not a member of the cluster")]
    NoMember(KeyId),
    /// A posting is for another mail.
    #[error(
        "the proof of posting contains a server's confirmation of another mail: the confirmed digest is {found}, but \
         this mail's is {expected}"
    )]
    Other {
        /// The NRO's digest.
        expected: Digest,
        /// The one in the posting.
        found: Digest,
    },
    /// The postings are not in strictly ascending order of their signers, so there may be duplicates.
    #[error(
        "the signatures in the proof of posting must be sorted by key, without duplicates, but key {found} follows \
         key {before}"
    )]
    Order {
        /// The preceding signer.
        before: KeyId,
        /// The signer that is out of order.
        found: KeyId,
    },
    /// There are too few postings.
    #[error("proof of posting: only {found} servers signed, but the quorum is {needed}")]
    TooFew {
        /// The quorum.
        needed: usize,
        /// How many there are.
        found: usize,
    },
    /// The NRO is invalid.
    #[error("invalid proof of posting: {0}")]
    Nro(#[from] evidence::Error),
    /// The supplied mail is a different one, or is not a readable sealed mail.
    #[error("invalid proof of posting: {0}")]
    Mail(verify::Error),
}

/// A server's statement that it was shown an NRO, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PostingConfirmation {
    /// The cluster.
    pub cluster: ClusterId,
    /// The view's epoch.
    pub epoch: u32,
    /// SHA-256 of the NRO.
    pub nro: Digest,
    /// The time on the server's clock.
    pub time: Timestamp,
}

impl Payload for PostingConfirmation {
    const TYP: &'static str = "application/vnd.fairpost.posting+cose";
    const TAG: &'static str = "fairpost/posting/v1";
    const KEYS: usize = 5;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        map.key(reader, 1)?;
        let cluster = ClusterId::new(reader.bytes32("the cluster id")?);
        map.key(reader, 2)?;
        let epoch = cbor_fields::read_epoch(reader)?;
        map.key(reader, 3)?;
        let nro = Digest::new(reader.bytes32("the NRO's digest")?);
        map.key(reader, 4)?;
        Ok(Self { cluster, epoch, nro, time: cbor_fields::read_millis(reader, "the time of posting")? })
    }

    fn write(&self, writer: &mut Writer) {
        writer.uint(1).bytes(self.cluster.as_bytes()).uint(2).uint(u64::from(self.epoch));
        writer.uint(3).bytes(self.nro.as_bytes()).uint(4).uint(self.time.millis());
    }
}

/// Verifies a member's confirmation that it has seen exactly this NRO. Returns the member's index in the view.
///
/// # Errors
///
/// If it is for another NRO or view, or is not signed by a member.
pub fn check(view: &View, nro: Digest, signed: &Signed<PostingConfirmation>) -> Result<u16, Error> {
    let confirmation = signed.payload();
    if confirmation.cluster != view.cluster() {
        return Err(Error::Cluster { expected: view.cluster(), found: confirmation.cluster });
    }
    if confirmation.epoch != view.epoch() {
        return Err(Error::Epoch { expected: view.epoch(), found: confirmation.epoch });
    }
    if confirmation.nro != nro {
        return Err(Error::Other { expected: nro, found: confirmation.nro });
    }
    let signer = *signed.signer();
    let (index, member) = view.member_by_key(signer).ok_or(Error::NoMember(signer))?;
    signed.verify(&member.identity)?;
    Ok(index)
}

/// Checks that the signers ascend strictly, so that no member counts twice.
fn check_signer_order(confirmations: &[Signed<PostingConfirmation>]) -> Result<(), Error> {
    let signers = confirmations.iter().map(|confirmation| *confirmation.signer());
    let unordered_pair = signers.clone().zip(signers.skip(1)).find(|(before, found)| before >= found);
    unordered_pair.map_or(Ok(()), |(before, found)| Err(Error::Order { before, found }))
}

/// A proof that a mail was posted. It is unverified until [`verify`](Self::verify) is called.
#[derive(Clone, Debug)]
pub struct PostingProof {
    trust: Trust,
    nro: Vec<u8>,
    /// By ascending signer.
    confirmations: Vec<Signed<PostingConfirmation>>,
}

/// What a verified proof of posting establishes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct VerifiedPosting {
    /// The cluster.
    pub cluster: ClusterId,
    /// The epoch of the view whose members signed.
    pub epoch: u32,
    /// What the sender signed.
    pub terms: DeliveryTerms,
    /// The exchange id derived from the terms.
    pub exchange: ExchangeId,
    /// The mail was posted by then, or before.
    pub time: Timestamp,
    /// The names of the servers that confirmed the posting.
    pub witnesses: Vec<String>,
}

impl PostingProof {
    /// Creates the proof from the members' confirmations of an NRO.
    pub fn new(trust: Trust, nro: Vec<u8>, mut confirmations: Vec<Signed<PostingConfirmation>>) -> Self {
        confirmations.sort_by_key(|confirmation| *confirmation.signer());
        Self { trust, nro, confirmations }
    }

    /// Whether bytes begin like a proof of posting.
    pub fn is(bytes: &[u8]) -> bool {
        let mut reader = Reader::new(bytes);
        let Ok(mut map) = reader.map() else { return false };
        map.key(&mut reader, 0).is_ok() && reader.text("the tag", 64).is_ok_and(|tag| tag == TAG)
    }

    /// Its canonical encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.map(4).uint(0).text(TAG).uint(1).bytes(&self.trust.to_bytes()).uint(2).bytes(&self.nro);
        writer.uint(3).array(self.confirmations.len());
        for confirmation in &self.confirmations {
            writer.bytes(confirmation.bytes());
        }
        writer.finish()
    }

    /// Parses the canonical encoding, for a verifier that trusts the cluster `trusted`.
    ///
    /// # Errors
    ///
    /// If it is malformed.
    pub fn parse_for(bytes: &[u8], trusted: ClusterId) -> Result<Self, Error> {
        Self::read(bytes, |trust| Trust::parse_for(trust, trusted))
    }

    /// Like [`PostingProof::parse_for`], but does not verify again the views that `known` has.
    ///
    /// # Errors
    ///
    /// If it is malformed.
    pub fn parse_with(bytes: &[u8], known: &Trust) -> Result<Self, Error> {
        Self::read(bytes, |trust| Trust::parse_update(trust, known))
    }

    fn read(
        bytes: &[u8],
        parse_trust: impl FnOnce(&[u8]) -> Result<Trust, trust::Error>,
    ) -> Result<Self, Error> {
        if bytes.len() > MAX_BYTES {
            return Err(Error::TooLarge { found: bytes.len() });
        }
        let mut reader = Reader::new(bytes);
        let mut map = reader.map()?;
        map.tagged(&mut reader, TAG)?;
        map.key(&mut reader, 1)?;
        let trust = parse_trust(reader.bytes()?)?;
        map.key(&mut reader, 2)?;
        let nro = reader.bytes()?.to_vec();
        map.key(&mut reader, 3)?;
        let mut confirmations: Vec<Signed<PostingConfirmation>> = Vec::new();
        for _ in 0..reader.array_from_one("the postings", Quorum::MAX_SERVERS as u64)? {
            confirmations.push(Signed::parse(reader.bytes()?)?);
            check_signer_order(&confirmations)?;
        }
        map.finish(&reader)?;
        reader.finish()?;
        Ok(Self { trust, nro, confirmations })
    }

    /// Verifies the proof, and returns what it establishes.
    ///
    /// # Errors
    ///
    /// If it is invalid.
    pub fn verify(&self, trusted: &Trust) -> Result<VerifiedPosting, Error> {
        let (expected, found) = (trusted.cluster(), self.trust.cluster());
        if expected != found {
            return Err(Error::Cluster { expected, found });
        }
        // Parsing checks the order too, but a proof that `Self::new` has built was never parsed.
        check_signer_order(&self.confirmations)?;
        let found = self.confirmations.first().map_or(0, |confirmation| confirmation.payload().epoch);
        let newest = self.trust.view().epoch();
        let view = self.trust.view_of(found).ok_or(Error::Epoch { expected: newest, found })?;
        let nro = Digest::of(&self.nro);
        let signers = self.confirmations.iter().map(|confirmation| {
            let index = check(view, nro, confirmation)?;
            Ok(view.members().get(usize::from(index)).map(|member| member.name.clone()).unwrap_or_default())
        });
        let signers = signers.collect::<Result<Vec<String>, Error>>()?;
        let quorum = view.quorum();
        let (needed, found) = (quorum.q(), signers.len());
        if found < needed {
            return Err(Error::TooFew { needed, found });
        }
        let mut times: Vec<Timestamp> =
            self.confirmations.iter().map(|confirmation| confirmation.payload().time).collect();
        times.sort_unstable();
        // At least one of the `f + 1` earliest times is an honest member's.
        let time = times.get(quorum.f()).copied().unwrap_or(Timestamp::MAX);
        let terms = evidence::check_nro(view, &self.nro, time)?.payload().terms.clone();
        let (cluster, epoch, exchange) = (view.cluster(), view.epoch(), terms.exchange());
        Ok(VerifiedPosting { cluster, epoch, terms, exchange, time, witnesses: signers })
    }

    /// Checks that the sealed mail in `container` is the one that was posted.
    ///
    /// # Errors
    ///
    /// If it is not, or can't be read.
    pub fn check_mail<R: Read + Seek>(&self, mut container: R) -> Result<(), Error> {
        let nro = Signed::<evidence::Nro>::parse(&self.nro)?;
        verify::verified_body_offset(&mut container, nro.payload().sealed).map(drop).map_err(Error::Mail)
    }
}
