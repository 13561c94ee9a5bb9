//! The seven kinds of signed message in a key ceremony.

use core::fmt;

use crate::crypto::cose::{self, Payload, Signed};
use crate::crypto::mail_sealing::SealingPublicKey;
use crate::crypto::threshold_signing::{self, BivariateCommitment, PolynomialRow, SignatureShare};
use crate::encoding::cbor::{self, Map, Reader, Writer};
use crate::encoding::ids::{Digest, KeyId};
use crate::encoding::quorum::Quorum;

const MAX_MEMBERS: u64 = Quorum::MAX_SERVERS as u64;
/// What HPKE adds to a row: the encapsulated key and the tag.
pub(super) const HPKE_OVERHEAD: usize = 32 + 16;

/// Which kind of message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// [`BeginAttempt`].
    Begin,
    /// [`JoinAttempt`].
    Join,
    /// [`KeyShareDealing`].
    Dealing,
    /// [`ShareCheckReport`].
    Report,
    /// A dealer's publication of a disputed row: [`DisputedShareReveal`].
    Opening,
    /// A vote for the qualified set of dealings: [`AcceptedDealersVote`].
    Qualified,
    /// [`KeyShareProof`].
    Proof,
    /// [`KeyShareProof`] in a resharing.
    Ready,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Begin => "begin",
            Self::Join => "join",
            Self::Dealing => "dealing",
            Self::Report => "report",
            Self::Opening => "opening",
            Self::Qualified => "signature of the qualified set",
            Self::Proof => "share of the genesis token",
            Self::Ready => "proof that its new share works",
        })
    }
}

/// Identifies the attempt that a member's message belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AttemptContext {
    /// The proposal, or in a resharing the change.
    pub proposal: Digest,
    /// The attempt's number, from 1.
    pub attempt: u32,
    /// SHA-256 of the signed [`BeginAttempt`] of this attempt, as received.
    pub begin: Digest,
}

impl AttemptContext {
    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        map.key(reader, 1)?;
        let proposal = Digest::new(reader.bytes32("the proposal's digest")?);
        map.key(reader, 2)?;
        let attempt = read_attempt(reader)?;
        map.key(reader, 3)?;
        let begin_message_digest = Digest::new(reader.bytes32("the digest of the begin")?);
        Ok(Self { proposal, attempt, begin: begin_message_digest })
    }

    /// Writes the proposal's digest, the attempt's number, and the digest of the message that began the attempt.
    fn write(&self, writer: &mut Writer) {
        writer.uint(1).bytes(self.proposal.as_bytes()).uint(2).uint(u64::from(self.attempt));
        writer.uint(3).bytes(self.begin.as_bytes());
    }
}

pub(super) fn read_attempt(reader: &mut Reader<'_>) -> Result<u32, cbor::Error> {
    match reader.uint()? {
        number @ 1..=0xffff_ffff => Ok(number as u32),
        found => Err(range_error("the attempt", "1 to 4294967295", found)),
    }
}

fn range_error(label: &'static str, expected: &'static str, found: u64) -> cbor::Error {
    cbor::Error::Value { what: label, expected, found: found.to_string() }
}

pub(super) fn read_index(reader: &mut Reader<'_>, label: &'static str) -> Result<u16, cbor::Error> {
    match reader.uint()? {
        index if index < MAX_MEMBERS => Ok(index as u16),
        found => Err(range_error(label, "0 to 63", found)),
    }
}

/// Indices in ascending order, so that each is there once.
fn read_ascending(
    reader: &mut Reader<'_>,
    count: u64,
    label: &'static str,
    item_label: &'static str,
) -> Result<Vec<u16>, cbor::Error> {
    let mut indices: Vec<u16> = Vec::new();
    for _ in 0..count {
        let index = read_index(reader, item_label)?;
        if indices.last().is_some_and(|last| *last >= index) {
            let (expected, found) =
                ("ascending numbers without duplicates", format!("{index} after {indices:?}"));
            return Err(cbor::Error::Value { what: label, expected, found });
        }
        indices.push(index);
    }
    Ok(indices)
}

fn write_indices(writer: &mut Writer, indices: &[u16]) {
    writer.array(indices.len());
    for index in indices {
        writer.uint(u64::from(*index));
    }
}

fn payload_error(error: threshold_signing::Error) -> cose::Error {
    cose::Error::Payload(error.to_string())
}

/// An operator's message that starts an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BeginAttempt {
    /// The proposal, or in a resharing the change.
    pub proposal: Digest,
    /// The attempt's number, 1 to 100 higher than the previous one.
    pub attempt: u32,
    /// Indices of the members that take part, ascending.
    pub participants: Vec<u16>,
}

/// A member's message that joins an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinAttempt {
    /// The attempt that this message belongs to.
    pub context: AttemptContext,
    /// The member's ephemeral X25519 key, used only in this attempt.
    pub one_time: SealingPublicKey,
}

/// A member's contribution to the key: a commitment to its polynomial, and the encrypted rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyShareDealing {
    /// The attempt that this message belongs to.
    pub context: AttemptContext,
    /// The commitment to the dealer's polynomial.
    pub commitment: BivariateCommitment,
    /// One row for each participant, in their order, encrypted to that participant's one-time key.
    pub rows: Vec<Vec<u8>>,
}

/// A member's report of which dealings contained a valid row for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareCheckReport {
    /// The attempt that this message belongs to.
    pub context: AttemptContext,
    /// `digest_of_dealings` of all of them, in the log's order.
    pub dealings: Digest,
    /// The ascending indices of the dealings without a valid row. The member confirms its row of all others.
    pub complaints: Vec<u16>,
}

/// A dealer publishes the row of a member that complained.
#[derive(Clone)]
pub struct DisputedShareReveal {
    /// The attempt that this message belongs to.
    pub context: AttemptContext,
    /// SHA-256 of the signed dealing, as received.
    pub dealing: Digest,
    /// The index of the member that complained.
    pub reader: u16,
    /// Its row.
    pub row: PolynomialRow,
}

/// A member's vote for the qualified set, cast once it has its row of every dealing in the set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcceptedDealersVote {
    /// The attempt that this message belongs to.
    pub context: AttemptContext,
    /// `digest_of_set` of the qualified dealings, in the log's order.
    pub set: Digest,
}

/// A member's share of the token over the genesis, which shows that its share of the key works.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyShareProof {
    /// The attempt that this message belongs to.
    pub context: AttemptContext,
    /// The digest of the genesis, which is the cluster's id. In a resharing, the digest of the new commitment.
    pub genesis: Digest,
    /// The share of [`threshold_signing::Message::Genesis`], or [`threshold_signing::Message::Ready`].
    pub share: SignatureShare,
}

/// SHA-256("fairpost/dealings/v1" ‖ digests): what a [`ShareCheckReport`] is about.
pub(crate) fn digest_of_dealings(digests: &[Digest]) -> Digest {
    digest_of(b"fairpost/dealings/v1", digests)
}

/// SHA-256("fairpost/qualified-set/v1" ‖ digests): what [`AcceptedDealersVote`] signs.
pub(crate) fn digest_of_set(digests: &[Digest]) -> Digest {
    digest_of(b"fairpost/qualified-set/v1", digests)
}

fn digest_of(domain: &[u8], digests: &[Digest]) -> Digest {
    let digests = digests.iter().map(|digest| &digest.as_bytes()[..]);
    Digest::of_parts(&core::iter::once(domain).chain(digests).collect::<Vec<_>>())
}

impl Payload for BeginAttempt {
    const TYP: &'static str = "application/vnd.fairpost.ceremony-begin+cose";
    const TAG: &'static str = "fairpost/ceremony-begin/v1";
    const KEYS: usize = 4;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        map.key(reader, 1)?;
        let proposal = Digest::new(reader.bytes32("the proposal's digest")?);
        map.key(reader, 2)?;
        let attempt = read_attempt(reader)?;
        map.key(reader, 3)?;
        let count = reader.array_from_one("the participants", MAX_MEMBERS)?;
        let participants = read_ascending(reader, count, "the participants", "a participant")?;
        Ok(Self { proposal, attempt, participants })
    }

    fn write(&self, writer: &mut Writer) {
        writer.uint(1).bytes(self.proposal.as_bytes()).uint(2).uint(u64::from(self.attempt));
        write_indices(writer.uint(3), &self.participants);
    }
}

impl Payload for JoinAttempt {
    const TYP: &'static str = "application/vnd.fairpost.ceremony-join+cose";
    const TAG: &'static str = "fairpost/ceremony-join/v1";
    const KEYS: usize = 5;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        let context = AttemptContext::read(map, reader)?;
        map.key(reader, 4)?;
        let one_time_key = SealingPublicKey::from_bytes(reader.bytes32("the one-time key")?)
            .map_err(|error| cose::Error::Payload(error.to_string()))?;
        Ok(Self { context, one_time: one_time_key })
    }

    /// Writes the attempt's context and the member's one-time encryption key.
    fn write(&self, writer: &mut Writer) {
        self.context.write(writer);
        writer.uint(4).bytes(&self.one_time.to_bytes());
    }
}

impl Payload for KeyShareDealing {
    const TYP: &'static str = "application/vnd.fairpost.ceremony-dealing+cose";
    const TAG: &'static str = "fairpost/ceremony-dealing/v1";
    const KEYS: usize = 6;
    /// 64 members of whom 43 make a quorum: 45 kB of commitment, and 64 rows of 1.4 kB.
    const MAX_BYTES: usize = 144 * 1024;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        let context = AttemptContext::read(map, reader)?;
        map.key(reader, 4)?;
        let commitment = BivariateCommitment::parse(reader.bytes()?).map_err(payload_error)?;
        map.key(reader, 5)?;
        let count = reader.array_from_one("the rows", MAX_MEMBERS)?;
        let expected = PolynomialRow::size(commitment.threshold()) + HPKE_OVERHEAD;
        let mut rows = Vec::new();
        for _ in 0..count {
            match reader.bytes()? {
                row if row.len() == expected => rows.push(row.to_vec()),
                row => {
                    let found = row.len();
                    return Err(payload_error(threshold_signing::Error::Length {
                        what: "sealed row",
                        expected,
                        found,
                    }));
                }
            }
        }
        Ok(Self { context, commitment, rows })
    }

    fn write(&self, writer: &mut Writer) {
        self.context.write(writer);
        writer.uint(4).bytes(&self.commitment.to_bytes()).uint(5).array(self.rows.len());
        for row in &self.rows {
            writer.bytes(row);
        }
    }
}

impl Payload for ShareCheckReport {
    const TYP: &'static str = "application/vnd.fairpost.ceremony-report+cose";
    const TAG: &'static str = "fairpost/ceremony-report/v1";
    const KEYS: usize = 6;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        let context = AttemptContext::read(map, reader)?;
        map.key(reader, 4)?;
        let dealings = Digest::new(reader.bytes32("the digest of the dealings")?);
        map.key(reader, 5)?;
        let count = reader.array("the complaints", MAX_MEMBERS)?;
        let complaints = read_ascending(reader, count, "the complaints", "a complaint")?;
        Ok(Self { context, dealings, complaints })
    }

    fn write(&self, writer: &mut Writer) {
        self.context.write(writer);
        write_indices(writer.uint(4).bytes(self.dealings.as_bytes()).uint(5), &self.complaints);
    }
}

impl Payload for DisputedShareReveal {
    const TYP: &'static str = "application/vnd.fairpost.ceremony-opening+cose";
    const TAG: &'static str = "fairpost/ceremony-opening/v1";
    const KEYS: usize = 7;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        let context = AttemptContext::read(map, reader)?;
        map.key(reader, 4)?;
        let dealing = Digest::new(reader.bytes32("the dealing's digest")?);
        map.key(reader, 5)?;
        let complainant = read_index(reader, "the row's reader")?;
        map.key(reader, 6)?;
        let row = PolynomialRow::parse(reader.bytes()?).map_err(payload_error)?;
        Ok(Self { context, dealing, reader: complainant, row })
    }

    /// `reader` is the index of the member that has complained about its row.
    fn write(&self, writer: &mut Writer) {
        self.context.write(writer);
        writer.uint(4).bytes(self.dealing.as_bytes()).uint(5).uint(u64::from(self.reader));
        writer.uint(6).bytes(&self.row.to_bytes());
    }
}

impl Payload for AcceptedDealersVote {
    const TYP: &'static str = "application/vnd.fairpost.ceremony-set+cose";
    const TAG: &'static str = "fairpost/ceremony-set/v1";
    const KEYS: usize = 5;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        let context = AttemptContext::read(map, reader)?;
        map.key(reader, 4)?;
        let qualified_set_digest = Digest::new(reader.bytes32("the digest of the qualified set")?);
        Ok(Self { context, set: qualified_set_digest })
    }

    /// `set` is the digest of the qualified set of dealings.
    fn write(&self, writer: &mut Writer) {
        self.context.write(writer);
        writer.uint(4).bytes(self.set.as_bytes());
    }
}

impl Payload for KeyShareProof {
    const TYP: &'static str = "application/vnd.fairpost.ceremony-proof+cose";
    const TAG: &'static str = "fairpost/ceremony-proof/v1";
    const KEYS: usize = 6;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        let context = AttemptContext::read(map, reader)?;
        map.key(reader, 4)?;
        let genesis = Digest::new(reader.bytes32("the digest of the genesis")?);
        map.key(reader, 5)?;
        let share = SignatureShare::parse(reader.bytes()?).map_err(payload_error)?;
        Ok(Self { context, genesis, share })
    }

    fn write(&self, writer: &mut Writer) {
        self.context.write(writer);
        writer.uint(4).bytes(self.genesis.as_bytes()).uint(5).bytes(&self.share.to_bytes());
    }
}

/// A well-formed message of a key ceremony. [`Ceremony::apply`](super::Ceremony::apply) verifies its signature, and
/// decides whether to accept it.
#[derive(Clone)]
pub enum Message {
    /// An attempt begins.
    Begin(Signed<BeginAttempt>),
    /// A member takes part.
    Join(Signed<JoinAttempt>),
    /// A member deals.
    Dealing(Signed<KeyShareDealing>),
    /// A member confirms and complains.
    Report(Signed<ShareCheckReport>),
    /// A dealer publishes a disputed row.
    Opening(Signed<DisputedShareReveal>),
    /// A member signs the qualified set.
    Qualified(Signed<AcceptedDealersVote>),
    /// A member's share of the token over the genesis.
    Proof(Signed<KeyShareProof>),
}

impl Message {
    /// The largest message that is accepted.
    pub const MAX_BYTES: usize = KeyShareDealing::MAX_BYTES;

    /// The maximum size of a message, for `n` members and the threshold `q`: that of a dealing's commitment and rows,
    /// plus 1 kB for its other fields. Parsing a larger one could take a hundred times as long.
    pub const fn most_bytes(n: usize, q: usize) -> usize {
        BivariateCommitment::size(q) + n * (PolynomialRow::size(q) + HPKE_OVERHEAD + 3) + 1024
    }

    /// Parses the canonical encoding of a message.
    ///
    /// # Errors
    ///
    /// Those of [`Signed::parse`]; [`cose::Error::Typ`] for anything that is not a ceremony message.
    pub fn parse(bytes: &[u8]) -> Result<Self, cose::Error> {
        match cose::typ(bytes)? {
            BeginAttempt::TYP => Signed::parse(bytes).map(Self::Begin),
            JoinAttempt::TYP => Signed::parse(bytes).map(Self::Join),
            KeyShareDealing::TYP => Signed::parse(bytes).map(Self::Dealing),
            ShareCheckReport::TYP => Signed::parse(bytes).map(Self::Report),
            DisputedShareReveal::TYP => Signed::parse(bytes).map(Self::Opening),
            AcceptedDealersVote::TYP => Signed::parse(bytes).map(Self::Qualified),
            KeyShareProof::TYP => Signed::parse(bytes).map(Self::Proof),
            found => Err(cose::Error::Typ {
                expected: "application/vnd.fairpost.ceremony-…",
                found: found.to_owned(),
            }),
        }
    }

    /// The message as received.
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Begin(signed) => signed.bytes(),
            Self::Join(signed) => signed.bytes(),
            Self::Dealing(signed) => signed.bytes(),
            Self::Report(signed) => signed.bytes(),
            Self::Opening(signed) => signed.bytes(),
            Self::Qualified(signed) => signed.bytes(),
            Self::Proof(signed) => signed.bytes(),
        }
    }

    /// The claimed signer, unverified.
    pub const fn author(&self) -> KeyId {
        match self {
            Self::Begin(signed) => *signed.signer(),
            Self::Join(signed) => *signed.signer(),
            Self::Dealing(signed) => *signed.signer(),
            Self::Report(signed) => *signed.signer(),
            Self::Opening(signed) => *signed.signer(),
            Self::Qualified(signed) => *signed.signer(),
            Self::Proof(signed) => *signed.signer(),
        }
    }

    /// Its kind. `Opening` publishes a disputed row, and `Qualified` is a vote for the qualified set of dealings.
    pub const fn kind(&self) -> Kind {
        match self {
            Self::Begin(_) => Kind::Begin,
            Self::Join(_) => Kind::Join,
            Self::Dealing(_) => Kind::Dealing,
            Self::Report(_) => Kind::Report,
            Self::Opening(_) => Kind::Opening,
            Self::Qualified(_) => Kind::Qualified,
            Self::Proof(_) => Kind::Proof,
        }
    }
}

// The largest supported cluster and its quorum.
const _: () = assert!(Message::most_bytes(64, 43) <= Message::MAX_BYTES);

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} by {}, {} bytes", self.kind(), self.author(), self.bytes().len())
    }
}
