//! Checks that no exchange is decided twice.

use super::verifier::Verifier;
use super::{CheckKind, PositionInLog};
use crate::consensus::evidence_log_leaf::VotingRound;
use crate::encoding::ids::{ExchangeId, Verdict};

/// The part of a leaf that is kept for the checks that need the whole log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MailOutcomeSummary {
    pub(super) exchange: ExchangeId,
    pub(super) index: u64,
    pub(super) round: VotingRound,
    pub(super) verdict: Verdict,
    pub(super) token: bool,
    /// Whether its signed statements are missing.
    pub(super) dropped: bool,
    pub(super) certified: bool,
}

impl MailOutcomeSummary {
    /// The length of its encoding.
    pub const SIZE: usize = 46;

    /// The leaf's exchange.
    pub const fn exchange(&self) -> &ExchangeId {
        &self.exchange
    }

    /// An encoding for temporary files. It may change with every version.
    pub fn to_bytes(&self) -> Vec<u8> {
        let flags = u8::from(self.token) | u8::from(self.dropped) << 1 | u8::from(self.certified) << 2;
        let (index, round) = (self.index.to_be_bytes(), self.round.get().to_be_bytes());
        [&self.exchange.as_bytes()[..], &index, &round, &[self.verdict.code(), flags]].concat()
    }

    /// Parses that encoding.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let (exchange, rest) = bytes.split_first_chunk()?;
        let (index, rest) = rest.split_first_chunk()?;
        let (round, &[verdict, flags]) = rest.split_first_chunk()? else { return None };
        Some(Self {
            exchange: ExchangeId::new(*exchange),
            index: u64::from_be_bytes(*index),
            round: VotingRound::new(u32::from_be_bytes(*round))?,
            verdict: Verdict::from_code(verdict)?,
            token: flags & 1 != 0,
            dropped: flags & 2 != 0,
            certified: flags & 4 != 0,
        })
    }
}

impl Verifier<'_> {
    /// Takes the summaries of the leaves so far, whose tokens must have been verified. The caller passes all of them to
    /// [`check_once`](Self::check_once) after the last record, and can keep them on disk until then.
    pub fn take_seen(&mut self) -> Vec<MailOutcomeSummary> {
        std::mem::take(&mut self.seen)
    }

    /// Looks for exchanges that are decided twice. All leaves of one exchange must come in the same call.
    pub fn check_once(&mut self, mut seen: Vec<MailOutcomeSummary>) {
        let vouched = self.verified.vouched.map_or(0, |vouched| vouched.size);
        let is_unproven =
            |seen: &&MailOutcomeSummary| seen.dropped && !seen.certified && seen.index >= vouched;
        self.verified.counts.unproven += seen.iter().filter(is_unproven).count() as u64;
        seen.sort_unstable_by_key(|seen| (seen.exchange, seen.index));
        seen.chunk_by(|one, other| one.exchange == other.exchange).for_each(|leaves| self.exchange(leaves));
    }

    /// Checks the leaves of one exchange.
    fn exchange(&mut self, leaves: &[MailOutcomeSummary]) {
        let Some((first, last)) = leaves.first().zip(leaves.last()) else { return };
        self.verified.counts.exchanges += 1;
        if let Some(count) = self.verified.counts.verdicts.get_mut(usize::from(last.verdict.code()) - 1) {
            *count += 1;
        }
        let closed = leaves.iter().any(|seen| seen.token) || last.certified;
        self.verified.counts.open += u64::from(!closed);
        // A file that begins later may lack the first rounds.
        let mut round =
            if self.verified.header.log.size() > 0 { first.round.get().saturating_sub(1) } else { 0 };
        let mut token: Option<Verdict> = None;
        for seen in leaves {
            let mark =
                PositionInLog { sequence: None, index: Some(seen.index), exchange: Some(seen.exchange) };
            let (expected, found) = (round.saturating_add(1), seen.round.get());
            if expected != found {
                let problem = format!(
                    "expected voting round {expected} of this exchange, found round {found}: the exchange would be \
                     decided twice"
                );
                self.wrong(CheckKind::Once, mark, problem);
            }
            round = found;
            if seen.token {
                match token {
                    Some(other) if other != seen.verdict => {
                        let problem = format!(
                            "the exchange has threshold signatures for two verdicts, {other} and {}",
                            seen.verdict
                        );
                        self.wrong(CheckKind::Once, mark, problem);
                    }
                    _ => token = Some(seen.verdict),
                }
            }
        }
    }
}
