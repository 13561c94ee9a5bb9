//! Tracks which leaves of an epoch have their token and votes in some part of a backup.

use fairpost_proto::evidence_log::Record;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{Span, Timestamp};

use super::Error;
use super::segments::LogSegment;

const TOKEN: u8 = 1;
const VOTES: u8 = 2;
const FIRST_ROUND: u8 = 4;
/// How long votes and tokens are awaited while an epoch runs. Later ones are saved once the epoch has ended.
const LATE: Span = Span::from_seconds(86_400);

/// One byte of flags for each leaf, starting at index `from`.
#[derive(Clone)]
pub(super) struct ProvedMailFlags {
    from: u64,
    leaves: Vec<u8>,
    /// Index of the first leaf that is not older than [`LATE`].
    recent: Option<u64>,
    quorum: usize,
    now: Timestamp,
}

impl ProvedMailFlags {
    pub(super) const fn new(from: u64, quorum: usize, now: Timestamp) -> Self {
        Self { from, leaves: Vec::new(), recent: None, quorum, now }
    }

    /// Reads a part, unless leaves are missing before it. Returns whether it adds anything.
    pub(super) fn add(&mut self, part: &LogSegment) -> Result<bool, Error> {
        if part.from() > self.size() {
            return Ok(false);
        }
        let (mut reader, mut index, mut adds) = (part.open()?, part.from(), false);
        let mut entry_flags = Vec::new().into_iter();
        while let Some(record) = reader.next_encoded().map_err(|source| part.failed(source))? {
            match record {
                Record::Entry(entry) => {
                    if entry.time.plus(LATE) > self.now {
                        self.recent.get_or_insert(index);
                    }
                    let flags = entry.leaves.iter().enumerate().map(|(place, leaf)| {
                        let votes = entry.votes.iter().filter(|ballot| ballot.has(place)).count();
                        flag(votes >= self.quorum, VOTES)
                            | flag(leaf.round == VotingRound::FIRST, FIRST_ROUND)
                    });
                    entry_flags = flags.collect::<Vec<_>>().into_iter();
                }
                Record::Kept(kept) => {
                    let flags = entry_flags.next().unwrap_or_default() | flag(kept.token.is_some(), TOKEN);
                    adds |= self.set(index, flags);
                    index += 1;
                }
                Record::Header(_) | Record::End(_) => {}
            }
        }
        Ok(adds)
    }

    fn set(&mut self, index: u64, flags: u8) -> bool {
        let Some(place) = index.checked_sub(self.from) else { return false };
        match self.leaves.get_mut(place as usize) {
            Some(known) => std::mem::replace(known, *known | flags) != *known,
            None => {
                self.leaves.push(flags);
                true
            }
        }
    }

    /// The size of the log.
    pub(super) fn size(&self) -> u64 {
        self.from + self.leaves.len() as u64
    }

    /// Index of the first leaf that lacks its token or its votes; the log size if there is none.
    pub(super) fn first_lacking(&self) -> u64 {
        self.lacking_from(self.from)
    }

    /// Like `first_lacking`, but considers only recent leaves.
    pub(super) fn first_recent_lacking(&self) -> u64 {
        self.lacking_from(self.recent.unwrap_or(u64::MAX))
    }

    fn lacking_from(&self, least: u64) -> u64 {
        let lacks = |flags: u8| flags & (TOKEN | VOTES) != TOKEN | VOTES;
        let found = (self.from..).zip(&self.leaves).find(|(index, flags)| *index >= least && lacks(**flags));
        found.map_or_else(|| self.size(), |(index, _)| index)
    }

    /// How many exchanges have a token, and how many of them their votes too. Later rounds are not counted, so that
    /// neither is too high.
    pub(super) fn verdicts_and_proofs(&self) -> (u64, u64) {
        let count = |all: u8| self.leaves.iter().filter(|flags| **flags & all == all).count() as u64;
        (count(FIRST_ROUND | TOKEN), count(FIRST_ROUND | TOKEN | VOTES))
    }
}

const fn flag(is_set: bool, flag: u8) -> u8 {
    if is_set { flag } else { 0 }
}
