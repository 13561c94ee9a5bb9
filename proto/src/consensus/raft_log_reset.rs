//! Eras: how members reset their Raft log when they can't continue with it.
//!
//! # Specification
//!
//! An **era** is the lifetime of one Raft log. A Byzantine leader can leave honest members with logs from which they
//! can't continue together. Each of them then signs a [`ResetVote`] (a *call*) for the next era, with
//! [positions](LedgerEntryId) in its ledger (*landmarks*). One member, which rotates with each era, signs a
//! [`LogResetAnnouncement`] with the calls of a quorum, and selects one that is furthest ahead. All members truncate
//! their ledgers to where they diverge from that one, and continue from there together.
//!
//! The starting point does not affect any verdict: verdicts rest on quorum certificates, which members keep whatever
//! happens to the log.
//!
//! # Guarantees
//!
//! [`check`] returns `Ok` only for an announcement signed by the member whose turn it is, with valid calls from `q`
//! members for this era, and with a starting point that is not earlier than any checkpoint in those calls (vectors
//! `era.json`).

use crate::cluster::cluster_config::View;
use crate::crypto::cose::{self, Payload, Signed};
use crate::encoding::cbor::{self, Map, Reader, Writer};
use crate::encoding::cbor_fields;
use crate::encoding::ids::{ClusterId, Digest, KeyId, Timestamp};
use crate::encoding::quorum::Quorum;

// The released names, which programs may use.
#[doc(hidden)]
pub use self::{
    LogResetAnnouncement as Start, LogResetAnnouncement as EraStart, ResetStartingPoint as EraOrigin,
    ResetVote as Call,
};

// The names of version 0.1.0.
#[doc(hidden)]
#[deprecated(since = "0.3.0", note = "renamed to `ResetStartingPoint`")]
pub type Beginning = ResetStartingPoint;
#[doc(hidden)]
#[deprecated(since = "0.3.0", note = "renamed to `LedgerEntryId`")]
pub type Landmark = LedgerEntryId;

/// The highest possible era number.
pub const LAST: u32 = (1 << 14) - 1;
/// The maximum number of ledger positions in a [`ResetVote`]: enough for any ledger if each is twice as far back as the
/// one before.
pub const LANDMARKS: usize = 65;

/// Why a [`ResetVote`] or a [`LogResetAnnouncement`] is rejected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// It is not well-formed, or its signature does not verify.
    #[error("a member's message about resetting the stalled Raft log is invalid: {0}")]
    Cose(#[from] cose::Error),
    /// It is for another cluster, view or era.
    #[error(
        "the message about a Raft log reset has the wrong cluster, configuration or reset number: found {found:?}, \
         expected {expected:?}"
    )]
    Other {
        /// The expected value.
        expected: EraId,
        /// The value found.
        found: EraId,
    },
    /// The signer is not a member.
    #[error("a message about a Raft log reset is signed by key {found}, which belongs to no member")]
    NoMember {
        /// The key.
        found: KeyId,
    },
    /// It is another member's turn.
    #[error(
        "member {found} may not replace the stalled Raft log with a new one: members take turns, and in log \
         reset {era} only member {expected} may"
    )]
    Turn {
        /// The era.
        era: u32,
        /// Whose turn it is.
        expected: u16,
        /// Who signed.
        found: u16,
    },
    /// Too few members voted for the reset.
    #[error(
        "invalid log reset: only {found} members voted to discard the stalled Raft log, but {expected} are \
         required"
    )]
    TooFew {
        /// The quorum size.
        expected: usize,
        /// The number of calls.
        found: usize,
    },
    /// The calls are not sorted by member, or a member occurs twice.
    #[error(
        "the votes for a Raft log reset must be sorted by member, without duplicates, but member {found} follows \
         member {last}"
    )]
    Order {
        /// The preceding member's index.
        last: u16,
        /// The index that is out of order.
        found: u16,
    },
    /// The chosen call is missing, or another call has a later checkpoint.
    #[error(
        "the Raft log reset would lose entries: it continues from entry {found}, but a member has already reached \
         entry {expected}"
    )]
    Behind {
        /// The highest sequence in any call.
        expected: u64,
        /// The sequence in the chosen call.
        found: u64,
    },
}

/// Identifies an era.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EraId {
    /// The cluster.
    pub cluster: ClusterId,
    /// The view's epoch.
    pub epoch: u32,
    /// The era's number in this epoch. The initial era, which needs no reset, is 0.
    pub number: u32,
}

impl EraId {
    /// An era of this view.
    pub const fn new(view: &View, number: u32) -> Self {
        Self { cluster: view.cluster(), epoch: view.epoch(), number }
    }

    /// Reads the cluster, the epoch and the era's number, whose maximum is [`LAST`].
    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cbor::Error> {
        map.key(reader, 1)?;
        let cluster = ClusterId::new(reader.bytes32("the cluster id")?);
        map.key(reader, 2)?;
        let epoch = cbor_fields::read_epoch(reader)?;
        map.key(reader, 3)?;
        let found = reader.uint()?;
        let number = u32::try_from(found).ok().filter(|number| (1..=LAST).contains(number));
        let out_of_range =
            || cbor::Error::Value { what: "the era", expected: "1 to 16383", found: found.to_string() };
        Ok(Self { cluster, epoch, number: number.ok_or_else(out_of_range)? })
    }

    fn write(&self, writer: &mut Writer) {
        writer.uint(1).bytes(self.cluster.as_bytes()).uint(2).uint(u64::from(self.epoch));
        writer.uint(3).uint(u64::from(self.number));
    }
}

/// Identifies an entry of a member's ledger, together with the history that led to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LedgerEntryId {
    /// The entry's sequence.
    pub sequence: u64,
    /// A digest of all entries up to it.
    pub history: Digest,
}

/// A vote for a log reset (a *call*), signed by a member that can't continue with the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResetVote {
    /// The era that is to begin.
    pub era: EraId,
    /// The member's clock.
    pub clock: Timestamp,
    /// The member's latest checkpoint and some earlier entries, newest first. Empty if it has no checkpoint yet.
    pub landmarks: Vec<LedgerEntryId>,
}

impl ResetVote {
    fn checkpoint_sequence(&self) -> u64 {
        self.landmarks.first().map_or(0, |checkpoint| checkpoint.sequence)
    }
}

/// The start of an era, signed by the member whose turn it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogResetAnnouncement {
    /// The era that begins.
    pub era: EraId,
    /// The index in `calls` of the vote whose checkpoint is the starting point.
    pub chosen: u64,
    /// The signed [`ResetVote`]s for this era, sorted by their members' indices in the view.
    pub calls: Vec<Vec<u8>>,
}

impl Payload for ResetVote {
    const TYP: &'static str = "application/vnd.fairpost.era-call+cose";
    const TAG: &'static str = "fairpost/era-call/v1";
    const KEYS: usize = 6;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        let era = EraId::read(map, reader)?;
        map.key(reader, 4)?;
        let millis = reader.uint()?;
        let clock = Timestamp::from_millis(millis).ok_or_else(|| cbor::Error::Value {
            what: "the member's clock time",
            expected: "before the year 10000",
            found: millis.to_string(),
        })?;
        map.key(reader, 5)?;
        let count = reader.array("the list of log checkpoints (landmarks)", LANDMARKS as u64)?;
        let mut entry_ids: Vec<LedgerEntryId> = Vec::new();
        for _ in 0..count {
            reader.array_of("a landmark", 2, "2")?;
            let sequence = reader.uint()?;
            if sequence == 0 || entry_ids.last().is_some_and(|last| last.sequence <= sequence) {
                let (what, expected) = ("a landmark", "one before the last, and not 0");
                return Err(cbor::Error::Value { what, expected, found: sequence.to_string() }.into());
            }
            entry_ids.push(LedgerEntryId {
                sequence,
                history: Digest::new(reader.bytes32("a log history digest")?),
            });
        }
        Ok(Self { era, clock, landmarks: entry_ids })
    }

    fn write(&self, writer: &mut Writer) {
        self.era.write(writer);
        writer.uint(4).uint(self.clock.millis());
        writer.uint(5).array(self.landmarks.len());
        for LedgerEntryId { sequence, history } in &self.landmarks {
            writer.array(2).uint(*sequence).bytes(history.as_bytes());
        }
    }
}

impl Payload for LogResetAnnouncement {
    const TYP: &'static str = "application/vnd.fairpost.era-start+cose";
    const TAG: &'static str = "fairpost/era-start/v1";
    const KEYS: usize = 6;
    // Every member may call, and a call with all its landmarks has about 3 KiB.
    const MAX_BYTES: usize = Quorum::MAX_SERVERS * 4 * 1024;
    type Signer = KeyId;

    /// The format's *calls* are the signed votes for the reset.
    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        let era = EraId::read(map, reader)?;
        map.key(reader, 4)?;
        let chosen_vote_index = reader.uint()?;
        map.key(reader, 5)?;
        let count = reader.array_from_one("the calls", Quorum::MAX_SERVERS as u64)?;
        let votes = (0..count).map(|_| reader.bytes().map(<[u8]>::to_vec)).collect::<Result<_, _>>()?;
        Ok(Self { era, chosen: chosen_vote_index, calls: votes })
    }

    /// `calls` are the signed votes for the reset, and `chosen` indexes the one whose checkpoint starts the era.
    fn write(&self, writer: &mut Writer) {
        self.era.write(writer);
        writer.uint(4).uint(self.chosen);
        writer.uint(5).array(self.calls.len());
        for vote in &self.calls {
            writer.bytes(vote);
        }
    }
}

/// Where an era begins, according to a verified [`LogResetAnnouncement`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResetStartingPoint {
    /// The era.
    pub era: u32,
    /// The entry at which the era begins and some earlier ones, newest first. Empty if it begins before the first
    /// entry.
    pub landmarks: Vec<LedgerEntryId>,
    /// When the reset was requested: the `(f + 1)`th latest clock in the votes. It lies between two honest members'
    /// clocks, so `f` votes can make an announcement look neither stale nor recent.
    pub called: Timestamp,
}

/// The index in the view of the member whose turn it is to begin this era.
pub fn starter(view: &View, era: u32) -> u16 {
    let members = u32::try_from(view.members().len()).unwrap_or(u32::MAX).max(1);
    u16::try_from(era % members).unwrap_or_default()
}

/// Verifies a member's vote to reset the log and start `era`. Returns the member's index in the view.
///
/// # Errors
///
/// If the vote is for another era, or is not signed by a member.
pub fn check_call(view: &View, era: u32, vote: &Signed<ResetVote>) -> Result<u16, Error> {
    verify_signer(view, vote, vote.payload().era, era)
}

fn verify_signer<P: Payload<Signer = KeyId>>(
    view: &View,
    signed: &Signed<P>,
    found: EraId,
    era: u32,
) -> Result<u16, Error> {
    let expected = EraId::new(view, era);
    if found != expected {
        return Err(Error::Other { expected, found });
    }
    let found = *signed.signer();
    let (index, member) = view.member_by_key(found).ok_or(Error::NoMember { found })?;
    signed.verify(&member.identity)?;
    Ok(index)
}

/// Verifies the start of an era of this view.
///
/// # Errors
///
/// If it is invalid, as when it is not the signer's turn, or the chosen vote lacks the latest checkpoint.
pub fn check(view: &View, announcement: &Signed<LogResetAnnouncement>) -> Result<ResetStartingPoint, Error> {
    let LogResetAnnouncement { era: id, chosen: chosen_index, calls: votes } = announcement.payload();
    let era = id.number;
    let (found, expected) = (verify_signer(view, announcement, *id, era)?, starter(view, era));
    if found != expected {
        return Err(Error::Turn { era, expected, found });
    }
    let (expected, found) = (view.quorum().q(), votes.len());
    if found < expected {
        return Err(Error::TooFew { expected, found });
    }
    let mut last_voter = None;
    let mut parsed_votes = Vec::with_capacity(votes.len());
    for bytes in votes {
        let vote = Signed::<ResetVote>::parse(bytes)?;
        let found = check_call(view, era, &vote)?;
        if let Some(last) = last_voter.filter(|last| *last >= found) {
            return Err(Error::Order { last, found });
        }
        last_voter = Some(found);
        parsed_votes.push(vote.payload().clone());
    }
    let expected = parsed_votes.iter().map(ResetVote::checkpoint_sequence).max().unwrap_or_default();
    let mut clocks: Vec<Timestamp> = parsed_votes.iter().map(|vote| vote.clock).collect();
    clocks.sort_unstable();
    let requested_at = clocks.into_iter().nth_back(view.quorum().f()).unwrap_or(Timestamp::EPOCH);
    let chosen_vote =
        usize::try_from(*chosen_index).ok().and_then(|index| parsed_votes.into_iter().nth(index));
    let found = chosen_vote.as_ref().map_or(0, ResetVote::checkpoint_sequence);
    match chosen_vote {
        Some(ResetVote { landmarks, .. }) if found == expected => {
            Ok(ResetStartingPoint { era, landmarks, called: requested_at })
        }
        _ => Err(Error::Behind { expected, found }),
    }
}
