//! The safety rules for what an honest server signs. Pure: no clock, disk or network.

use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Span, Timestamp, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::quorum::Quorum;
use fairpost_proto::vote::QuorumCertificate;

use super::persistent_state::SigningState;
use crate::direct::rules::is_direct;
use crate::ledger::AppliedEntryRecord;

/// Why this server does not sign.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RefusalToSign {
    #[error(
        "this server already voted for the mail outcome {previous} in round {round}, so cannot vote for {requested}"
    )]
    AlreadyVoted { round: VotingRound, previous: Digest, requested: Digest },
    #[error(
        "refusing to sign in voting round {requested}: this server has already promised to move on to round {promised}"
    )]
    Promised { promised: VotingRound, requested: VotingRound },
    #[error(
        "the log entry's timestamp is {time}, but the entry arrived at {seen_at}: more than {skew} apart"
    )]
    ArrivalTimeMismatch { time: Timestamp, seen_at: Timestamp, skew: Span },
    #[error(
        "this server cannot check that the log entry's timestamp, {time}, is close to the entry's arrival \
         time, because it has no record of when it received the entry"
    )]
    UnknownArrivalTime { time: Timestamp },
    #[error(
        "this server does not vote to record the mail as expired: the recipient's receipt arrived in time, at {seen_at}"
    )]
    ReceiptSeen { seen_at: Timestamp },
    #[error(
        "refusing to sign the evidence log at size {requested} with root {requested_root}: it could contradict this \
         server's earlier signature, at size {previous} with root {previous_root}"
    )]
    LogNotLonger { previous: u64, previous_root: Digest, requested: u64, requested_root: Digest },
    #[error("this server has no quorum certificate (a quorum's signed votes) for this mail")]
    NotCertified,
    #[error(
        "{found} members have acknowledged the quorum certificate of round {round}, but {needed} are required"
    )]
    NotAcknowledged { round: VotingRound, needed: usize, found: usize },
    #[error(
        "this server cannot acknowledge a quorum's votes for mail outcome {requested}: it may acknowledge only \
         one outcome per round, and already acknowledged {previous} in round {round}"
    )]
    AlreadyAcknowledged { round: VotingRound, previous: Digest, requested: Digest },
    #[error(
        "invalid request: it treats voting round {requested} as a restarted vote, but that is the first round"
    )]
    FirstRound { requested: VotingRound },
    #[error(
        "refusing to move the vote on a mail's outcome to round {requested}: rounds must be consecutive, and the \
         last one in this server's log is round {last}"
    )]
    NotNextRound {
        /// The exchange's last round in the applied log; none if it has none.
        last: u32,
        requested: VotingRound,
    },
    #[error(
        "it is too early to request a new voting round: the current one has been open for {round_age}, and times \
         out after {timeout}"
    )]
    TooSoon { round_age: Span, timeout: Span },
    #[error("the mail's outcome is already decided: this server has the cluster's threshold signature on it")]
    Decided,
    /// The highest quorum certificate cannot be rebuilt, because this server lacks the block that it is for.
    #[error(
        "this server cannot supply the quorum's votes of round {round}: they are for an entry that this \
         server lacks, because the log has forked"
    )]
    CertifiedBlockMissing { round: VotingRound },
    #[error(
        "the mail's outcome cannot be decided yet: the mail has not expired, and there is no timely receipt, \
         withdrawal, refusal or quorum of votes"
    )]
    NoReasonToRetry,
    #[error(
        "this server does not vote on the mail: it belongs to another cluster configuration (epoch), whose members \
         decide its outcome, or its evidence relies on a revoked certificate"
    )]
    OtherEpoch,
    #[error(
        "refusing to vote on the mail's outcome: votes were already cast in this or a later round before the \
         last reconfiguration, so the vote must restart in a new round"
    )]
    InheritedRound,
    #[error(
        "refusing to vote for the outcome {verdict} at {time}: the mail's deadline makes its proof invalid"
    )]
    InvalidForDeadline { verdict: Verdict, time: Timestamp },
    #[error("refusing to vote for an outcome dated {time}: that is more than {skew} after the time, {clock}")]
    Postdated { time: Timestamp, clock: Timestamp, skew: Span },
    #[error(
        "invalid request: it confuses voting round {round} with one of the other kind, direct or in the log"
    )]
    WrongKindOfRound { round: VotingRound },
    #[error(
        "refusing to move the vote to round {requested}: this server has a quorum's votes of round {certified}"
    )]
    Superseded { certified: VotingRound, requested: VotingRound },
}

impl RefusalToSign {
    pub const REASONS: [&str; 17] = [
        "already_voted",
        "promised",
        "not_witnessed",
        "never_seen",
        "receipt_seen",
        "not_longer",
        "not_certified",
        "not_acknowledged",
        "already_acknowledged",
        "first_round",
        "not_next",
        "too_soon",
        "decided",
        "elsewhere",
        "nothing_yet",
        "other_epoch",
        "inherited",
    ];

    /// A word for the metric's label, one of [`REASONS`](Self::REASONS).
    pub const fn reason(&self) -> &'static str {
        match self {
            Self::AlreadyVoted { .. } => "already_voted",
            Self::Promised { .. } => "promised",
            Self::ArrivalTimeMismatch { .. } | Self::Postdated { .. } => "not_witnessed",
            Self::UnknownArrivalTime { .. } => "never_seen",
            Self::ReceiptSeen { .. } => "receipt_seen",
            Self::LogNotLonger { .. } => "not_longer",
            Self::NotCertified => "not_certified",
            Self::NotAcknowledged { .. } => "not_acknowledged",
            Self::AlreadyAcknowledged { .. } => "already_acknowledged",
            Self::FirstRound { .. } => "first_round",
            Self::NotNextRound { .. } | Self::WrongKindOfRound { .. } | Self::Superseded { .. } => "not_next",
            Self::TooSoon { .. } => "too_soon",
            Self::Decided => "decided",
            Self::CertifiedBlockMissing { .. } => "elsewhere",
            Self::NoReasonToRetry => "nothing_yet",
            Self::OtherEpoch => "other_epoch",
            // Only an inherited certificate leads to `InvalidForDeadline`, so that shares this label.
            Self::InheritedRound | Self::InvalidForDeadline { .. } => "inherited",
        }
    }
}

/// The rollback check: whether this server may begin to sign. `reported_counters` has, for each other member that has
/// answered, the highest signature counter that it has seen from this server, or 0.
///
/// `n - f` members must have answered, including this one. Waiting for more is impossible, because `f` may be down or
/// Byzantine.
pub(crate) fn check_rollback(own_counter: u64, reported_counters: &[u64], quorum: Quorum) -> SigningState {
    let highest_counter = reported_counters.iter().copied().max().unwrap_or(0);
    if highest_counter > own_counter {
        return SigningState::RolledBack { own_counter, reported_counter: highest_counter };
    }
    let (replies, needed) = (reported_counters.len() + 1, quorum.n() - quorum.f());
    if replies < needed { SigningState::CheckingRollback { replies, needed } } else { SigningState::Enabled }
}

/// The size and root of an evidence log, as a vote names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MerkleTreeHead {
    pub size: u64,
    pub root: Digest,
}

impl MerkleTreeHead {
    pub const fn after(block: &AppliedEntryRecord) -> Self {
        Self { size: block.log_size, root: block.log_root }
    }
}

/// Whether this server may sign a vote that names `new_log`, given that it has not voted on this entry yet. Two roots
/// for one size would prove it Byzantine, so with a rebuilt ledger it waits until the log is longer than any that it
/// has signed. An entry without leaves does not change the log.
pub fn may_sign_log(
    longest_signed_log: Option<MerkleTreeHead>,
    new_log: MerkleTreeHead,
) -> Result<(), RefusalToSign> {
    match longest_signed_log {
        Some(signed_log) if new_log != signed_log && new_log.size <= signed_log.size => {
            Err(RefusalToSign::LogNotLonger {
                previous: signed_log.size,
                previous_root: signed_log.root,
                requested: new_log.size,
                requested_root: new_log.root,
            })
        }
        _ => Ok(()),
    }
}

/// What this server has signed about one exchange, according to its store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PriorSignatures {
    /// The leaf that it voted for in the round in question, by its hash.
    pub voted: Option<Digest>,
    /// The leaf whose certificate it acknowledged in that round, by its hash.
    pub acknowledged: Option<Digest>,
    /// The highest round that it promised.
    pub promised: Option<VotingRound>,
}

impl PriorSignatures {
    fn check_no_higher_promise(&self, round: VotingRound) -> Result<(), RefusalToSign> {
        match self.promised.filter(|promised| *promised > round) {
            Some(promised) => Err(RefusalToSign::Promised { promised, requested: round }),
            None => Ok(()),
        }
    }
}

/// When this server first saw an exchange's receipt, and the entry that decides it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MailFirstSeenTimes {
    /// When the entry was first in its log, by its own clock.
    pub entry: Option<Timestamp>,
    /// When it first saw a receipt that was in time, by its own clock.
    pub receipt: Option<Timestamp>,
}

/// Whether this server may vote for `leaf`, which its own ledger decided. In a later round the leaf is derived from
/// statements, so the entry's arrival time does not matter.
pub fn may_vote(
    prior_signatures: &PriorSignatures,
    arrival_times: &MailFirstSeenTimes,
    leaf: &Leaf,
    skew: Span,
) -> Result<(), RefusalToSign> {
    let round = leaf.round;
    prior_signatures.check_no_higher_promise(round)?;
    match prior_signatures.voted {
        Some(voted_hash) if voted_hash == leaf.hash() => return Ok(()),
        Some(voted_hash) => {
            return Err(RefusalToSign::AlreadyVoted { round, previous: voted_hash, requested: leaf.hash() });
        }
        None => {}
    }
    if round > VotingRound::FIRST {
        return Ok(());
    }
    let time = leaf.time;
    let entry_seen_at = arrival_times.entry.ok_or(RefusalToSign::UnknownArrivalTime { time })?;
    if entry_seen_at.distance(time) > skew {
        return Err(RefusalToSign::ArrivalTimeMismatch { time, seen_at: entry_seen_at, skew });
    }
    match arrival_times.receipt {
        Some(receipt_seen_at) if leaf.verdict == Verdict::Expired => {
            Err(RefusalToSign::ReceiptSeen { seen_at: receipt_seen_at })
        }
        _ => Ok(()),
    }
}

/// Whether this server may vote in `round` on an exchange from an earlier epoch. An inherited certificate counts only
/// through statements, so it requires a later round. Also, verifiers before 0.7.0 treat two votes in one round as
/// equivocation even across epochs. An earlier direct round does not count, since the log could never pass it.
pub fn may_vote_on_inherited(
    is_certified: bool,
    highest_voted_round: Option<VotingRound>,
    round: VotingRound,
) -> Result<(), RefusalToSign> {
    let highest_log_round = highest_voted_round.filter(|voted_round| !is_direct(*voted_round));
    if is_certified && round == VotingRound::FIRST || highest_log_round >= Some(round) {
        Err(RefusalToSign::InheritedRound)
    } else {
        Ok(())
    }
}

/// Whether the verifier accepts the time of this leaf, for terms that expire at `expires`. The ledger checks everything
/// else that a proof needs, but repeats an inherited leaf with whatever time it has.
pub(crate) fn check_provable(leaf: &Leaf, expires: Timestamp, grace: Span) -> Result<(), RefusalToSign> {
    let Leaf { verdict, time, .. } = *leaf;
    let is_valid = match verdict {
        Verdict::Released => time < expires,
        Verdict::Expired => time >= expires.plus(grace),
        Verdict::Withdrawn | Verdict::Refused => true,
    };
    if is_valid { Ok(()) } else { Err(RefusalToSign::InvalidForDeadline { verdict, time }) }
}

/// Whether this server may vote for a later round's new leaf when its clock reads `clock`. If just `f + 1` statements
/// report a receipt, the latest of them dates the leaf, and that one may be Byzantine.
pub(crate) fn check_not_postdated(leaf: &Leaf, clock: Timestamp, skew: Span) -> Result<(), RefusalToSign> {
    let time = leaf.time;
    if time > clock.plus(skew) { Err(RefusalToSign::Postdated { time, clock, skew }) } else { Ok(()) }
}

/// Whether this server may acknowledge the certificate of `leaf`, which is in its store: in a later round, if it has
/// promised no higher one.
pub fn may_acknowledge(prior_signatures: &PriorSignatures, leaf: &Leaf) -> Result<(), RefusalToSign> {
    let round = leaf.round;
    if round == VotingRound::FIRST {
        return Err(RefusalToSign::FirstRound { requested: round });
    }
    match prior_signatures.acknowledged {
        Some(acknowledged_hash) if acknowledged_hash == leaf.hash() => return Ok(()),
        Some(acknowledged_hash) => {
            return Err(RefusalToSign::AlreadyAcknowledged {
                round,
                previous: acknowledged_hash,
                requested: leaf.hash(),
            });
        }
        None => {}
    }
    prior_signatures.check_no_higher_promise(round)
}

/// How many acknowledgements of a leaf's certificate this server has stored, and how many it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerAcknowledgementCount {
    pub needed: usize,
    /// Distinct members of the view that acknowledged exactly this leaf, including its round.
    pub found: usize,
}

/// The verdict for which this server may give its share when asked about a round of an exchange: that of the leaf whose
/// certificate it has stored, if the leaf is for exactly that round and exchange. Its own vote does not matter.
///
/// In round 1 it must not have promised a higher round. In a later one a quorum must have acknowledged the certificate;
/// then what it has promised does not matter either.
pub fn may_share(
    prior_signatures: &PriorSignatures,
    request: (ExchangeId, VotingRound),
    certified_leaf: Option<&Leaf>,
    acknowledgements: PeerAcknowledgementCount,
) -> Result<Verdict, RefusalToSign> {
    let leaf = certified_leaf
        .filter(|leaf| (leaf.exchange, leaf.round) == request)
        .ok_or(RefusalToSign::NotCertified)?;
    let (round, PeerAcknowledgementCount { needed, found }) = (leaf.round, acknowledgements);
    if round == VotingRound::FIRST {
        prior_signatures.check_no_higher_promise(round)?;
    } else if found < needed {
        return Err(RefusalToSign::NotAcknowledged { round, needed, found });
    }
    Ok(leaf.verdict)
}

/// An exchange's local state when a statement for its next round is requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VotingRoundStatus {
    /// Its last round in the applied log; none if it is not there.
    pub last_round: Option<VotingRound>,
    /// How long ago that round was applied here.
    pub round_age: Span,
    /// Whether its token is here and that round is certified, in which case others can obtain the token too.
    pub has_token: bool,
    pub retry_reasons: ReasonsToRetryVoting,
}

/// What could decide an exchange in another round. Without any of these, a statement would only waste a round, because
/// its timestamp stays the same however often it is sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReasonsToRetryVoting {
    pub has_certificate: bool,
    /// A receipt was seen here in time, and there is no withdrawal or refusal that has become invalid.
    pub has_timely_receipt: bool,
    /// A withdrawal or refusal is here, and valid now.
    pub has_withdrawal_or_refusal: bool,
    /// The grace period has ended, by this server's clock.
    pub is_past_grace: bool,
}

impl ReasonsToRetryVoting {
    /// Evaluates `evidence` at time `clock`, for an exchange that expires at `expires`.
    pub(crate) fn of(
        view: &View,
        expires: Timestamp,
        evidence: &[ClientCommand],
        (has_quorum_certificate, receipt_seen_at): (bool, Option<Timestamp>),
        clock: Timestamp,
    ) -> Self {
        let withdrawals_and_refusals = evidence
            .iter()
            .filter(|command| [Verdict::Withdrawn, Verdict::Refused].contains(&command.verdict));
        let mut withdrawals_and_refusals = withdrawals_and_refusals.peekable();
        let has_withdrawal_or_refusal = withdrawals_and_refusals.peek().is_some();
        let is_any_valid = withdrawals_and_refusals.any(|command| {
            let (nro, evidence) = (&command.nro, command.evidence.as_deref());
            evidence::check(view, command.verdict, nro, evidence, clock).is_ok()
        });
        // A withdrawal or refusal whose X.509 certificate has expired decides no round, and the mail cannot expire
        // until the grace period ends. So a member that has only a receipt, which others may lack, waits until then.
        let have_all_lapsed = has_withdrawal_or_refusal && !is_any_valid;
        Self {
            has_certificate: has_quorum_certificate,
            has_timely_receipt: !have_all_lapsed && receipt_seen_at.is_some_and(|seen_at| seen_at < expires),
            has_withdrawal_or_refusal: is_any_valid,
            is_past_grace: clock >= expires.plus(view.parameters().grace),
        }
    }

    pub(crate) const fn is_empty(self) -> bool {
        !(self.has_certificate
            || self.has_timely_receipt
            || self.has_withdrawal_or_refusal
            || self.is_past_grace)
    }
}

/// The time to report for a receipt first seen at `seen_at`, for terms created at `created`. If the receipt arrived in
/// an entry and the local clock is slow, `seen_at` can precede `created` by more than the skew, and a leaf with such a
/// time would be invalid.
pub(crate) fn reportable_receipt_time(seen_at: Timestamp, created: Timestamp, skew: Span) -> Timestamp {
    let earliest = created.millis().saturating_sub(skew.millis());
    Timestamp::from_millis(earliest).map_or(seen_at, |earliest| seen_at.max(earliest))
}

/// The round of a quorum certificate, unless it is inherited.
pub(crate) fn round_in_epoch(certificate: Option<&QuorumCertificate>, view: &View) -> Option<VotingRound> {
    certificate
        .filter(|certificate| certificate.epoch() == Some(view.epoch()))
        .map(|certificate| certificate.leaf().round)
}

/// Whether a statement for `round` can report this server's highest quorum certificate of this epoch. The others could
/// not parse it otherwise.
pub(crate) fn may_report(
    certified_round: Option<VotingRound>,
    round: VotingRound,
) -> Result<(), RefusalToSign> {
    match certified_round.filter(|certified| *certified >= round) {
        Some(certified) => Err(RefusalToSign::Superseded { certified, requested: round }),
        None => Ok(()),
    }
}

/// Whether this server may give its first statement for `round` of the log, and thereby promise that round.
pub fn may_state(
    prior_signatures: &PriorSignatures,
    round_status: &VotingRoundStatus,
    round: VotingRound,
    round_timeout: Span,
) -> Result<(), RefusalToSign> {
    if round == VotingRound::FIRST {
        return Err(RefusalToSign::FirstRound { requested: round });
    }
    if is_direct(round) {
        return Err(RefusalToSign::WrongKindOfRound { round });
    }
    if let Some(promised) = prior_signatures.promised.filter(|promised| *promised >= round) {
        return Err(RefusalToSign::Promised { promised, requested: round });
    }
    if round_status.last_round.and_then(VotingRound::next) != Some(round) {
        return Err(RefusalToSign::NotNextRound {
            last: round_status.last_round.map_or(0, VotingRound::get),
            requested: round,
        });
    }
    if round_status.has_token {
        return Err(RefusalToSign::Decided);
    }
    let round_age = round_status.round_age;
    if round_age < round_timeout {
        return Err(RefusalToSign::TooSoon { round_age, timeout: round_timeout });
    }
    if round_status.retry_reasons.is_empty() { Err(RefusalToSign::NoReasonToRetry) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::RefusalToSign::{NotCertified, NotNextRound};
    use super::*;

    const SKEW: Span = Span::from_seconds(10);
    const NO_ACKS: PeerAcknowledgementCount = PeerAcknowledgementCount { needed: 3, found: 0 };
    const QUORUM_ACKS: PeerAcknowledgementCount = PeerAcknowledgementCount { needed: 3, found: 3 };

    fn at(seconds: u64) -> Timestamp {
        Timestamp::from_seconds(seconds).unwrap()
    }

    fn leaf(verdict: Verdict) -> Leaf {
        let evidence = (verdict != Verdict::Expired).then(|| Digest::of(b"evidence"));
        let (exchange, nro) = (ExchangeId::new([1; 32]), Digest::of(b"nro"));
        Leaf { exchange, round: VotingRound::FIRST, verdict, time: at(1000), nro, evidence }
    }

    fn entry_seen_at(entry: u64) -> MailFirstSeenTimes {
        MailFirstSeenTimes { entry: Some(at(entry)), receipt: None }
    }

    #[test]
    fn signing_needs_enough_rollback_replies_and_no_higher_counter() {
        let four = Quorum::new(4, 1).unwrap();
        let waits = |replies| SigningState::CheckingRollback { replies, needed: 3 };
        assert_eq!(check_rollback(7, &[], four), waits(1));
        assert_eq!(check_rollback(7, &[7], four), waits(2));
        assert_eq!(check_rollback(7, &[7, 0], four), SigningState::Enabled);
        assert_eq!(check_rollback(0, &[0, 0], four), SigningState::Enabled, "nothing was ever signed");
        assert_eq!(
            check_rollback(7, &[8], four),
            SigningState::RolledBack { own_counter: 7, reported_counter: 8 },
            "one suffices"
        );
        assert_eq!(
            check_rollback(7, &[0, 9, 8], four),
            SigningState::RolledBack { own_counter: 7, reported_counter: 9 }
        );
        assert_eq!(
            check_rollback(0, &[0, 1], four),
            SigningState::RolledBack { own_counter: 0, reported_counter: 1 }
        );
        assert_eq!(check_rollback(0, &[], Quorum::new(1, 0).unwrap()), SigningState::Enabled, "no peers");
        let seven = Quorum::new(7, 2).unwrap();
        assert_eq!(
            check_rollback(0, &[0; 3], seven),
            SigningState::CheckingRollback { replies: 4, needed: 5 }
        );
        assert_eq!(check_rollback(0, &[0; 4], seven), SigningState::Enabled);
    }

    #[test]
    fn a_different_log_is_signed_only_if_it_is_longer() {
        let log = |size, root: &[u8]| MerkleTreeHead { size, root: Digest::of(root) };
        let signed = log(9, b"this");
        assert_eq!(may_sign_log(None, signed), Ok(()));
        assert_eq!(may_sign_log(Some(signed), signed), Ok(()), "an entry without leaves");
        assert_eq!(may_sign_log(Some(signed), log(10, b"other")), Ok(()));
        for requested in [log(9, b"other"), log(8, b"other"), log(8, b"this")] {
            let refusal = RefusalToSign::LogNotLonger {
                previous: 9,
                previous_root: signed.root,
                requested: requested.size,
                requested_root: requested.root,
            };
            assert_eq!(may_sign_log(Some(signed), requested), Err(refusal));
        }
    }

    #[test]
    fn nobody_votes_twice() {
        let (released, withdrawn) = (leaf(Verdict::Released), leaf(Verdict::Withdrawn));
        let signed = PriorSignatures { voted: Some(released.hash()), ..PriorSignatures::default() };
        assert_eq!(may_vote(&signed, &entry_seen_at(1000), &released, SKEW), Ok(()), "the same vote again");
        assert_eq!(
            may_vote(&signed, &entry_seen_at(1000), &withdrawn, SKEW),
            Err(RefusalToSign::AlreadyVoted {
                round: VotingRound::FIRST,
                previous: released.hash(),
                requested: withdrawn.hash()
            })
        );
    }

    #[test]
    fn a_receipt_is_dated_at_most_one_skew_before_its_mail() {
        for (seen, stated) in [(979, 990), (989, 990), (990, 990), (995, 995), (2000, 2000)] {
            assert_eq!(reportable_receipt_time(at(seen), at(1000), SKEW), at(stated));
        }
        assert_eq!(reportable_receipt_time(at(1), at(2), SKEW), at(1));
    }

    #[test]
    fn a_share_needs_a_certificate_whatever_the_member_voted() {
        let (released, withdrawn) = (leaf(Verdict::Released), leaf(Verdict::Withdrawn));
        let signed = PriorSignatures { voted: Some(withdrawn.hash()), ..PriorSignatures::default() };
        let request = (released.exchange, released.round);
        assert_eq!(may_share(&signed, request, None, QUORUM_ACKS), Err(NotCertified));
        assert_eq!(share(&signed, &released, NO_ACKS), Ok(Verdict::Released));
    }

    /// Asks for a share of `leaf`, with that leaf's certificate at hand.
    fn share(
        signed: &PriorSignatures,
        leaf: &Leaf,
        acknowledged: PeerAcknowledgementCount,
    ) -> Result<Verdict, RefusalToSign> {
        may_share(signed, (leaf.exchange, leaf.round), Some(leaf), acknowledged)
    }

    #[test]
    fn a_certificate_is_good_for_no_share_of_another_exchange_or_round() {
        let (signed, other) = (PriorSignatures::default(), ExchangeId::new([2; 32]));
        for leaf in [leaf(Verdict::Released), leaf_in_round(2)] {
            assert_eq!(share(&signed, &leaf, QUORUM_ACKS), Ok(Verdict::Released));
            for request in [(other, leaf.round), (leaf.exchange, round(3))] {
                assert_eq!(may_share(&signed, request, Some(&leaf), QUORUM_ACKS), Err(NotCertified));
            }
        }
    }

    fn round(number: u32) -> VotingRound {
        VotingRound::new(number).unwrap()
    }

    fn leaf_in_round(number: u32) -> Leaf {
        Leaf { round: round(number), ..leaf(Verdict::Released) }
    }

    #[test]
    fn votes_in_later_rounds_ignore_arrival_times() {
        let unseen = MailFirstSeenTimes { entry: None, receipt: Some(at(900)) };
        for verdict in [Verdict::Released, Verdict::Expired] {
            let leaf = Leaf { round: round(2), ..leaf(verdict) };
            assert_eq!(may_vote(&PriorSignatures::default(), &unseen, &leaf, SKEW), Ok(()));
        }
        let promised = PriorSignatures { promised: Some(round(2)), ..PriorSignatures::default() };
        assert_eq!(
            may_vote(&promised, &unseen, &leaf_in_round(2), SKEW),
            Ok(()),
            "the round promised, and those above"
        );
        assert_eq!(may_vote(&promised, &unseen, &leaf_in_round(3), SKEW), Ok(()));
        let refusal = RefusalToSign::Promised { promised: round(4), requested: round(3) };
        let promised = PriorSignatures { promised: Some(round(4)), ..PriorSignatures::default() };
        assert_eq!(may_vote(&promised, &unseen, &leaf_in_round(3), SKEW), Err(refusal));
    }

    #[test]
    fn in_a_later_round_a_share_takes_a_quorum_of_acknowledgements_whatever_was_promised() {
        for promised in [None, Some(round(2)), Some(round(9))] {
            let signed = PriorSignatures { promised, ..PriorSignatures::default() };
            assert_eq!(share(&signed, &leaf_in_round(2), QUORUM_ACKS), Ok(Verdict::Released));
            for found in 0..3 {
                let refusal = RefusalToSign::NotAcknowledged { round: round(2), needed: 3, found };
                let acknowledged = PeerAcknowledgementCount { found, ..QUORUM_ACKS };
                assert_eq!(share(&signed, &leaf_in_round(2), acknowledged), Err(refusal));
            }
            let request = (leaf_in_round(2).exchange, round(2));
            assert_eq!(may_share(&signed, request, None, QUORUM_ACKS), Err(NotCertified));
        }
    }

    const CONTESTED: VotingRoundStatus = VotingRoundStatus {
        last_round: Some(VotingRound::FIRST),
        round_age: Span::from_seconds(1),
        has_token: false,
        retry_reasons: ReasonsToRetryVoting {
            has_certificate: false,
            has_timely_receipt: true,
            has_withdrawal_or_refusal: false,
            is_past_grace: false,
        },
    };

    fn may_state_for(
        signed: &PriorSignatures,
        contested: &VotingRoundStatus,
        number: u32,
    ) -> Result<(), RefusalToSign> {
        may_state(signed, contested, round(number), Span::from_seconds(1))
    }

    #[test]
    fn a_statement_is_for_the_next_round_above_every_promise() {
        let unsigned = PriorSignatures::default();
        assert_eq!(may_state_for(&unsigned, &CONTESTED, 2), Ok(()));
        assert!(matches!(may_state_for(&unsigned, &CONTESTED, 1), Err(RefusalToSign::FirstRound { .. })));
        assert_eq!(
            may_state_for(&unsigned, &CONTESTED, 3),
            Err(NotNextRound { last: 1, requested: round(3) })
        );
        let unknown = VotingRoundStatus { last_round: None, ..CONTESTED };
        assert_eq!(may_state_for(&unsigned, &unknown, 2), Err(NotNextRound { last: 0, requested: round(2) }));
        let third = VotingRoundStatus { last_round: Some(round(2)), ..CONTESTED };
        for promised in [2, 3, 4] {
            let signed = PriorSignatures { promised: Some(round(promised)), ..unsigned };
            let refusal = RefusalToSign::Promised { promised: round(promised), requested: round(3) };
            assert_eq!(may_state_for(&signed, &third, 3), if promised < 3 { Ok(()) } else { Err(refusal) });
        }
    }

    #[test]
    fn a_statement_needs_a_timeout_and_a_reason_to_retry() {
        let unsigned = PriorSignatures::default();
        let token = VotingRoundStatus { has_token: true, ..CONTESTED };
        assert_eq!(may_state_for(&unsigned, &token, 2), Err(RefusalToSign::Decided));
        let waited = Span::from_millis(999);
        let refusal = RefusalToSign::TooSoon { round_age: waited, timeout: Span::from_seconds(1) };
        assert_eq!(
            may_state_for(&unsigned, &VotingRoundStatus { round_age: waited, ..CONTESTED }, 2),
            Err(refusal)
        );
        let outlook = |outlook| VotingRoundStatus { retry_reasons: outlook, ..CONTESTED };
        let none = ReasonsToRetryVoting::default();
        assert_eq!(may_state_for(&unsigned, &outlook(none), 2), Err(RefusalToSign::NoReasonToRetry));
        for some in [
            ReasonsToRetryVoting { has_certificate: true, ..none },
            ReasonsToRetryVoting { has_timely_receipt: true, ..none },
            ReasonsToRetryVoting { has_withdrawal_or_refusal: true, ..none },
            ReasonsToRetryVoting { is_past_grace: true, ..none },
        ] {
            assert_eq!(may_state_for(&unsigned, &outlook(some), 2), Ok(()));
        }
    }

    /// A signature of one member for one exchange, with its round.
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Signature {
        Voted(u32, Digest),
        Stated(u32),
        Acknowledged(u32, Digest),
        Shared(u32),
    }

    proptest! {
        /// After any sequence of requests, no signature of the member breaks one of its earlier promises.
        #[test]
        fn no_sequence_of_requests_breaks_a_promise(
            requests in prop::collection::vec((0_u8..5, 1_u32..5, 0_usize..3), 1..60)
        ) {
            let leaf = |number: u32, verdict: usize| {
                Leaf { round: round(number), ..leaf(Verdict::ALL[verdict]) }
            };
            let (mut voted, mut acknowledged) = (HashMap::new(), HashMap::new());
            let (mut promised, mut signatures) = (None, Vec::new());
            for (request, number, verdict) in requests {
                let leaf = leaf(number, verdict);
                let signed = PriorSignatures {
                    voted: voted.get(&number).copied(),
                    acknowledged: acknowledged.get(&number).copied(),
                    promised,
                };
                match request {
                    0 if may_vote(&signed, &entry_seen_at(1000), &leaf, SKEW).is_ok() => {
                        voted.insert(number, leaf.hash());
                        signatures.push(Signature::Voted(number, leaf.hash()));
                    }
                    1 if may_acknowledge(&signed, &leaf).is_ok() => {
                        acknowledged.insert(number, leaf.hash());
                        signatures.push(Signature::Acknowledged(number, leaf.hash()));
                    }
                    2 if share(&signed, &leaf, NO_ACKS).is_ok() => signatures.push(Signature::Shared(number)),
                    3 => {
                        let last = VotingRound::new(number);
                        let status = VotingRoundStatus { last_round: last, ..CONTESTED };
                        if may_state_for(&signed, &status, number + 1).is_ok() {
                            promised = VotingRound::new(number + 1);
                            signatures.push(Signature::Stated(number + 1));
                        }
                    }
                    _ => {}
                }
            }
            for (index, first) in signatures.iter().enumerate() {
                for later in &signatures[index + 1..] {
                    match (*first, *later) {
                        (Signature::Voted(round, leaf), Signature::Voted(again, other))
                        | (Signature::Acknowledged(round, leaf), Signature::Acknowledged(again, other)) => {
                            prop_assert!(round != again || leaf == other);
                        }
                        (Signature::Stated(round), Signature::Voted(lower, _)) => prop_assert!(lower >= round),
                        // What was acknowledged before the promise may be sent again.
                        (Signature::Stated(round), Signature::Acknowledged(lower, leaf)) => prop_assert!(
                            lower >= round || signatures[..index].contains(&Signature::Acknowledged(lower, leaf))
                        ),
                        (Signature::Stated(_), Signature::Shared(lower)) => prop_assert!(lower > 1),
                        (Signature::Stated(round), Signature::Stated(again)) => prop_assert!(again > round),
                        _ => {}
                    }
                }
            }
            let has_later_share = signatures.iter().any(|it| matches!(it, Signature::Shared(2..)));
            prop_assert!(!has_later_share, "a later round gets no share without acknowledgements");
        }
    }
}
