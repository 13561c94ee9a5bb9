//! The rules that direct rounds add to [`crate::signing::safety_rules`]. Pure.

use std::time::Duration;

use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{Digest, ExchangeId};
use fairpost_proto::merkle;
use fairpost_proto::vote::Vote;

use crate::signing::safety_rules::{self, PriorSignatures, ReasonsToRetryVoting, RefusalToSign};

/// All rounds of the log are lower, so a direct promise ends them.
const FIRST_NUMBER: u32 = 1_000_000_000;

/// How long the log gets after a caller has first shown a mail, because a promise spoils the log's round.
pub(crate) const READY_DELAY: Duration = Duration::from_secs(10);

pub fn first_round() -> VotingRound {
    VotingRound::new(FIRST_NUMBER).unwrap_or(VotingRound::FIRST)
}

pub const fn is_direct(round: VotingRound) -> bool {
    round.get() >= FIRST_NUMBER
}

/// The index of the member that picks the opening of this round, among `n`.
pub(crate) fn proposer(exchange: &ExchangeId, round: VotingRound, n: usize) -> u16 {
    let [first_byte, ..] = *exchange.as_bytes();
    ((u64::from(round.get()) + u64::from(first_byte)) % n as u64) as u16
}

/// How long a direct round lasts, once a quorum has reached it: 2, 2, 4, 8, and then 16 s.
pub(crate) fn timeout(round: VotingRound) -> Duration {
    Duration::from_secs(1 << round.get().saturating_sub(FIRST_NUMBER).clamp(1, 4))
}

/// The highest round that `count` members have reached, given the round of each one's latest statement.
pub(crate) fn reached_by(rounds: impl IntoIterator<Item = VotingRound>, count: usize) -> Option<VotingRound> {
    let mut rounds: Vec<VotingRound> = rounds.into_iter().collect();
    rounds.sort_unstable();
    rounds.into_iter().nth_back(count.checked_sub(1)?)
}

/// Whether this server may give its statement for a direct round, and thereby promise it. `certified_round` is that of
/// its highest quorum certificate of this epoch. Unlike in the log, no earlier round needs to have been opened.
pub fn may_state(
    prior_signatures: &PriorSignatures,
    certified_round: Option<VotingRound>,
    reasons: ReasonsToRetryVoting,
    round: VotingRound,
) -> Result<(), RefusalToSign> {
    if !is_direct(round) {
        return Err(RefusalToSign::WrongKindOfRound { round });
    }
    if let Some(promised) = prior_signatures.promised.filter(|promised| *promised >= round) {
        return Err(RefusalToSign::Promised { promised, requested: round });
    }
    safety_rules::may_report(certified_round, round)?;
    if reasons.is_empty() { Err(RefusalToSign::NoReasonToRetry) } else { Ok(()) }
}

/// The vote for the leaf with this hash. It names the empty log, which has only one root, so that no verifier takes it
/// for a fork.
pub(crate) fn vote(view: &View, leaf_hash: Digest, number: u64) -> Vote {
    Vote {
        cluster: view.cluster(),
        epoch: view.epoch(),
        sequence: 0,
        log_size: 0,
        log_root: merkle::empty_root(),
        ballot: merkle::root(&[leaf_hash]),
        number,
    }
}

pub(super) fn is_vote_for(view: &View, found: &Vote, leaf_hash: Digest) -> bool {
    *found == vote(view, leaf_hash, found.number)
}
