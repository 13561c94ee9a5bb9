//! Proof of misconduct: two contradictory statements that one server signed (equivocation).
//!
//! # Specification
//!
//! Within an epoch, an honest member votes for one leaf of an exchange in a round, signs one root for a size of the
//! evidence log, and signs one entry for a term and sequence. An honest quorum signs one verdict on an exchange. Two
//! conflicting signatures prove the signer's misconduct to anybody who has the cluster's trust file, without relying on
//! any witness.
//!
//! # Relies on
//!
//! The [`Trust`] that is passed in belongs to the cluster that the verifier intends to trust.
//!
//! # Guarantees
//!
//! A [`VerifiedMisconduct`] exists only for two valid signatures of one member (or two valid tokens) over statements
//! that contradict each other ([`verify`]; vectors `misconduct.json` break each condition in turn; test
//! `no_honest_member_can_be_convicted`).

use core::fmt;

use crate::cluster::cluster_config::Member;
use crate::cluster::trust::{self, Trust};
use crate::consensus::evidence_log_leaf::{self, Leaf};
use crate::consensus::log_entry::EntryHeader;
use crate::consensus::vote::{self, Vote};
use crate::crypto::cose::{self, Payload, Signed};
use crate::crypto::merkle::{self, InclusionProof};
use crate::crypto::threshold_signing::{self, Message, Token};
use crate::encoding::cbor::{self, Reader, Writer};
use crate::encoding::ids::{ClusterId, ExchangeId, KeyId, Verdict};

/// Key 0 of the file.
pub(crate) const TAG: &str = "fairpost/misconduct/v1";

/// The largest file that is accepted.
pub const MAX_BYTES: usize = trust::MAX_BYTES + 1024 * 1024;

/// Why a proof of misconduct is malformed, or proves nothing.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It exceeds the size limit.
    #[error("the proof of misconduct has {found} bytes, the limit is {MAX_BYTES}")]
    TooLarge {
        /// Its size.
        found: usize,
    },
    /// It is not the canonical CBOR that the format requires.
    #[error("invalid proof of misconduct: {0}")]
    Cbor(#[from] cbor::Error),
    /// Its genesis and views don't form a valid chain.
    #[error("invalid proof of misconduct: {0}")]
    Trust(#[from] trust::Error),
    /// One of its statements is malformed, or its signature does not verify.
    #[error("invalid proof of misconduct: {0}")]
    Statement(#[from] cose::Error),
    /// A token is malformed, or not the cluster's.
    #[error("invalid proof of misconduct: the cluster's threshold signature is invalid: {0}")]
    Token(#[from] threshold_signing::Error),
    /// A vote's ballot does not include the leaf.
    #[error(
        "invalid proof of misconduct: the member's signed vote is not for the mail outcome that the proof \
         claims: {0}"
    )]
    Ballot(#[from] merkle::Error),
    /// The statements are not in ascending order of their bytes.
    #[error("malformed proof of misconduct: the two signed messages are not sorted in ascending byte order")]
    Order,
    /// It is about another cluster than the trusted one.
    #[error("proof of misconduct: it is about cluster {found}, but the trust file is for {expected}")]
    Cluster {
        /// The trusted cluster.
        expected: ClusterId,
        /// The one that it is about.
        found: ClusterId,
    },
    /// A statement is from a view that the file does not contain.
    #[error(
        "invalid proof of misconduct: a signed message is from cluster configuration number {found}, but the \
         proof contains configurations only up to number {newest}"
    )]
    Epoch {
        /// The newest view's epoch.
        newest: u32,
        /// The statement's.
        found: u32,
    },
    /// A statement's signer is not a member of the view.
    #[error(
        "invalid proof of misconduct: a message is signed by {found}, which is not a member in epoch {epoch}"
    )]
    NoMember {
        /// The view's epoch.
        epoch: u32,
        /// Its signer.
        found: KeyId,
    },
    /// The statements are by two different members, which proves nothing against either.
    #[error(
        "the proof shows no misconduct: the two messages must be from the same member, but have different signers, \
         {first} and {second}"
    )]
    Signers {
        /// Who signed the first.
        first: KeyId,
        /// Who signed the second.
        second: KeyId,
    },
    /// The statements are about different things, so both may be true.
    #[error(
        "the proof shows no misconduct: the two messages do not conflict, because one is about {first}, the other \
         about {second}"
    )]
    Subjects {
        /// What the first is about.
        first: String,
        /// What the second is about.
        second: String,
    },
    /// The statements do not differ.
    #[error(
        "the proof shows no misconduct: the two messages do not conflict, because both state the same value, \
         {0}"
    )]
    Alike(String),
}

/// A vote for a leaf.
#[derive(Clone, Debug)]
pub struct VerdictVote {
    /// The leaf.
    pub leaf: Leaf,
    /// The vote.
    pub vote: Signed<Vote>,
    /// The proof that the vote's ballot includes the leaf.
    pub proof: InclusionProof,
}

/// The cluster's signature on an exchange's verdict.
#[derive(Clone, Copy, Debug)]
pub struct VerdictSignature {
    /// The exchange.
    pub exchange: ExchangeId,
    /// The verdict.
    pub verdict: Verdict,
    /// The token over it.
    pub token: Token,
}

/// Two conflicting statements, of which an honest server signs at most one.
#[derive(Clone, Debug)]
pub enum Equivocation {
    /// A member voted for two leaves of one exchange in one round (perhaps in one ballot).
    Leaves(Box<[VerdictVote; 2]>),
    /// A member signed two roots for one size of the evidence log.
    Roots(Box<[Signed<Vote>; 2]>),
    /// A leader signed two entries for one term and sequence.
    Entries(Box<[Signed<EntryHeader>; 2]>),
    /// The cluster's key signed two verdicts on one exchange.
    Tokens(Box<[VerdictSignature; 2]>),
}

/// Who is proven to have misbehaved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Culprit {
    /// One member.
    Member {
        /// Its name.
        name: String,
        /// Its identity key.
        identity: KeyId,
        /// The epoch in which it signed both statements.
        epoch: u32,
    },
    /// A group of unnamed members: as many as are required to create two tokens.
    Members {
        /// Their minimum number.
        at_least: usize,
    },
}

impl fmt::Display for Culprit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member { name, identity, epoch } => {
                write!(f, "{name} (identity {identity}, epoch {epoch})")
            }
            Self::Members { at_least } => write!(f, "at least {at_least} members"),
        }
    }
}

/// What a proof of misconduct proves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedMisconduct {
    /// Who did it.
    pub culprit: Culprit,
    /// What both statements are about.
    pub subject: String,
    /// What the first one says of it.
    pub first: String,
    /// What the second one says of it.
    pub second: String,
}

/// A well-formed proof of misconduct. It is unverified until [`verify`] is called.
#[derive(Clone, Debug)]
pub struct Misconduct {
    /// The cluster's genesis and views.
    pub trust: Trust,
    /// The two conflicting statements.
    pub act: Equivocation,
}

impl VerdictVote {
    fn write(&self) -> Vec<u8> {
        let vote_with_proof = self.vote.with_inclusion_proof(&vote::write_proof(&self.proof));
        Writer::new().array(2).bytes(&self.leaf.to_bytes()).bytes(&vote_with_proof).finish()
    }

    fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        reader.array_of("a mail outcome with its vote", 2, "2")?;
        let leaf = Leaf::parse(reader.bytes()?)?;
        let (vote, proof) = Signed::parse_with_inclusion_proof(reader.bytes()?)?;
        reader.finish()?;
        Ok(Self { leaf, vote, proof: vote::read_proof(&proof)? })
    }
}

impl VerdictSignature {
    fn write(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.array(3).bytes(self.exchange.as_bytes()).uint(u64::from(self.verdict.code()));
        writer.bytes(&self.token.to_bytes()).finish()
    }

    fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        reader.array_of("a mail outcome with its threshold signature", 3, "3")?;
        let exchange = ExchangeId::new(reader.bytes32("the exchange id")?);
        let verdict = evidence_log_leaf::read_verdict(&mut reader)?;
        let token = Token::parse(reader.bytes()?)?;
        reader.finish()?;
        Ok(Self { exchange, verdict, token })
    }
}

impl Misconduct {
    /// Creates a proof of `equivocation` in the cluster of `trust`. The order of its two messages does not matter.
    pub fn new(trust: Trust, equivocation: Equivocation) -> Self {
        let mut equivocation = equivocation;
        let [first, second] = equivocation.encoded_messages();
        if first > second {
            match &mut equivocation {
                Equivocation::Leaves(pair) => pair.reverse(),
                Equivocation::Roots(pair) => pair.reverse(),
                Equivocation::Entries(pair) => pair.reverse(),
                Equivocation::Tokens(pair) => pair.reverse(),
            }
        }
        Self { trust, act: equivocation }
    }

    /// Whether bytes begin like a proof of misconduct, rather than like one of a verdict or of fraud.
    pub fn is(bytes: &[u8]) -> bool {
        let mut reader = Reader::new(bytes);
        let Ok(mut map) = reader.map() else { return false };
        map.key(&mut reader, 0).is_ok() && reader.text("the tag", 64).is_ok_and(|tag| tag == TAG)
    }

    /// The canonical encoding of the trust file and the equivocation (`act`).
    pub fn to_bytes(&self) -> Vec<u8> {
        let [first, second] = self.act.encoded_messages();
        let mut writer = Writer::new();
        writer.map(5).uint(0).text(TAG).uint(1).bytes(&self.trust.to_bytes());
        writer.uint(2).uint(self.act.kind()).uint(3).bytes(&first).uint(4).bytes(&second);
        writer.finish()
    }

    /// Parses the canonical encoding of a proof of misconduct.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        Self::read(bytes, Trust::parse)
    }

    /// Like [`Misconduct::parse`], for a verifier that trusts the cluster `trusted`. It skips the views of any other
    /// cluster, which could take minutes to check: [`verify`] rejects such a proof anyway.
    pub fn parse_for(bytes: &[u8], trusted: ClusterId) -> Result<Self, Error> {
        Self::read(bytes, |trust| Trust::parse_for(trust, trusted))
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
        let kind = reader.uint()?;
        map.key(&mut reader, 3)?;
        let first = reader.bytes()?;
        map.key(&mut reader, 4)?;
        let second = reader.bytes()?;
        map.finish(&reader)?;
        reader.finish()?;
        if first > second {
            return Err(Error::Order);
        }
        let equivocation = match kind {
            1 => Equivocation::Leaves(Box::new([VerdictVote::parse(first)?, VerdictVote::parse(second)?])),
            2 => Equivocation::Roots(Box::new([Signed::parse(first)?, Signed::parse(second)?])),
            3 => Equivocation::Entries(Box::new([Signed::parse(first)?, Signed::parse(second)?])),
            4 => Equivocation::Tokens(Box::new([
                VerdictSignature::parse(first)?,
                VerdictSignature::parse(second)?,
            ])),
            found => {
                let (what, expected) = ("the kind of misconduct", "1 to 4");
                return Err(cbor::Error::Value { what, expected, found: found.to_string() }.into());
            }
        };
        Ok(Self { trust, act: equivocation })
    }
}

impl Equivocation {
    const fn kind(&self) -> u64 {
        match self {
            Self::Leaves(_) => 1,
            Self::Roots(_) => 2,
            Self::Entries(_) => 3,
            Self::Tokens(_) => 4,
        }
    }

    fn encoded_messages(&self) -> [Vec<u8>; 2] {
        match self {
            Self::Leaves(pair) => pair.each_ref().map(VerdictVote::write),
            Self::Roots(pair) => pair.each_ref().map(|vote| vote.bytes().to_vec()),
            Self::Entries(pair) => pair.each_ref().map(|head| head.bytes().to_vec()),
            Self::Tokens(pair) => pair.each_ref().map(VerdictSignature::write),
        }
    }
}

/// Verifies the proof, and returns who misbehaved and how.
///
/// # Errors
///
/// The first condition that fails. The file is then no evidence against anybody, including the accused.
pub fn verify(misconduct: &Misconduct, trusted: &Trust) -> Result<VerifiedMisconduct, Error> {
    let trust = &misconduct.trust;
    let (expected, found) = (trusted.cluster(), trust.cluster());
    if expected != found {
        return Err(Error::Cluster { expected, found });
    }
    match &misconduct.act {
        Equivocation::Leaves(pair) => {
            let subject_and_value = |leaf_vote: &VerdictVote| {
                leaf_vote.proof.verify(&leaf_vote.leaf.hash(), &leaf_vote.vote.payload().ballot)?;
                let Leaf { exchange, round, verdict, time, .. } = leaf_vote.leaf;
                let subject = format!("exchange {exchange}, round {round}");
                Ok((subject, format!("{verdict} at {time} (leaf {})", leaf_vote.leaf.hash())))
            };
            verify_member_equivocation(
                trust,
                pair.each_ref().map(|leaf_vote| &leaf_vote.vote),
                pair.each_ref().map(subject_and_value),
            )
        }
        Equivocation::Roots(pair) => {
            let subject_and_value = |vote: &Signed<Vote>| {
                let Vote { log_size, log_root, .. } = vote.payload();
                Ok((format!("the evidence log of size {log_size}"), format!("root {log_root}")))
            };
            verify_member_equivocation(trust, pair.each_ref(), pair.each_ref().map(subject_and_value))
        }
        Equivocation::Entries(pair) => {
            let subject_and_value = |head: &Signed<EntryHeader>| {
                let EntryHeader { epoch, term, sequence, .. } = head.payload();
                let subject = format!("entry {sequence} of term {term} in epoch {epoch}");
                Ok((subject, format!("the entry header {}", head.digest())))
            };
            verify_member_equivocation(trust, pair.each_ref(), pair.each_ref().map(subject_and_value))
        }
        Equivocation::Tokens(pair) => {
            let cluster = trust.cluster();
            let subject_and_value = |signature: &VerdictSignature| {
                let VerdictSignature { exchange, verdict, token } = *signature;
                let message = Message::Verdict { cluster, verdict, exchange };
                trust.public_key().verify(&message, &token)?;
                Ok((format!("exchange {exchange}"), verdict.to_string()))
            };
            // Two quorums of one view overlap in at least this many members, which have signed both verdicts.
            let quorum = trust.view().quorum();
            let at_least = (2 * quorum.q()).saturating_sub(quorum.n());
            let culprit = Culprit::Members { at_least };
            check_conflict(culprit, pair.each_ref().map(subject_and_value))
        }
    }
}

/// A signed statement that names its cluster and epoch.
trait EpochScoped: Payload<Signer = KeyId> {
    fn cluster(&self) -> ClusterId;
    fn epoch(&self) -> u32;
}

impl EpochScoped for Vote {
    fn cluster(&self) -> ClusterId {
        self.cluster
    }

    fn epoch(&self) -> u32 {
        self.epoch
    }
}

impl EpochScoped for EntryHeader {
    fn cluster(&self) -> ClusterId {
        self.cluster
    }

    fn epoch(&self) -> u32 {
        self.epoch
    }
}

/// A statement's subject, and the value that it states for that subject.
type SubjectAndValue = Result<(String, String), Error>;

fn verify_member_equivocation<P: EpochScoped>(
    trust: &Trust,
    signed: [&Signed<P>; 2],
    stated_values: [SubjectAndValue; 2],
) -> Result<VerifiedMisconduct, Error> {
    let [first, second] = signed;
    let member = verify_signer(trust, first)?;
    verify_signer(trust, second)?;
    let (first_signer, second_signer) = (*first.signer(), *second.signer());
    if first_signer != second_signer {
        return Err(Error::Signers { first: first_signer, second: second_signer });
    }
    let (epoch, second_epoch) = (first.payload().epoch(), second.payload().epoch());
    let culprit = Culprit::Member { name: member.name.clone(), identity: first_signer, epoch };
    let conviction = check_conflict(culprit, stated_values)?;
    // Each epoch starts its own log and voting rounds, so honest members sign the same sizes and rounds again.
    if epoch != second_epoch {
        let subject_in = |epoch: u32| format!("{} in epoch {epoch}", conviction.subject);
        return Err(Error::Subjects { first: subject_in(epoch), second: subject_in(second_epoch) });
    }
    Ok(conviction)
}

/// Verifies a message's signature, and returns the member that made it.
fn verify_signer<'t, P: EpochScoped>(trust: &'t Trust, signed: &Signed<P>) -> Result<&'t Member, Error> {
    let (expected, found) = (trust.cluster(), signed.payload().cluster());
    if expected != found {
        return Err(Error::Cluster { expected, found });
    }
    let epoch = signed.payload().epoch();
    let view = trust.view_of(epoch);
    let view = view.ok_or_else(|| Error::Epoch { newest: trust.view().epoch(), found: epoch })?;
    let found = *signed.signer();
    let (_, member) = view.member_by_key(found).ok_or(Error::NoMember { epoch, found })?;
    signed.verify(&member.identity)?;
    Ok(member)
}

/// Checks that two signed messages state different values for the same subject.
fn check_conflict(
    culprit: Culprit,
    stated_values: [SubjectAndValue; 2],
) -> Result<VerifiedMisconduct, Error> {
    let [first, second] = stated_values;
    let ((subject, first), (second_subject, second)) = (first?, second?);
    if subject != second_subject {
        return Err(Error::Subjects { first: subject, second: second_subject });
    }
    if first == second {
        return Err(Error::Alike(first));
    }
    Ok(VerifiedMisconduct { culprit, subject, first, second })
}
