//! Filters out Byzantine Raft messages before openraft sees them.
//!
//! # Specification
//!
//! openraft trusts its peers. So a peer's message is rejected here unless
//!
//! - its authenticated sender is the node named in its vote;
//! - a leader's vote is marked as elected, and a candidate's is not;
//! - its entries are consecutive, follow the stated previous entry, and have no term above the leader's;
//! - a snapshot has no term above the leader's either;
//! - no term or index exceeds [`MAX_NUMBER`], because openraft would overflow when incrementing it;
//! - a leader presents a majority's grants for its term, and no membership but the view's (`signed_election_votes`);
//! - no entry's timestamp is more than the skew ahead of the local clock, and a candidate's clock is within the skew
//!   ([`clock_skew`](super::clock_skew));
//! - each ledger entry is signed by the leader of its term (`signed_election_votes`), so nobody can frame another
//!   leader.
//!
//! These rules need only the message. Others need local state:
//!
//! - the term in a vote request or a response is at most [`AHEAD`] above this server's, so terms cannot be exhausted;
//! - unless `f` is 0, the log grows at most `MAX_BYTES_AFTER_CHECKPOINT` beyond the checkpoint, since nothing after
//!   that can be purged (test `entries_far_beyond_the_checkpoint_are_refused`);
//! - a response acknowledges only entries that were sent, and reports no conflict before the first entry, because
//!   openraft would overflow;
//! - a follower that has lost an acknowledged entry is no longer counted (`follower_acks`);
//! - a higher term in a response is accepted if other members confirm it, and from a single member only with
//!   exponential backoff; elections by one member are rate-limited too (`election_limits`);
//! - a leader that `f + 1` members suspect is not followed in that term, and gets no vote for a while; a member proven
//!   to be Byzantine is never followed (`leader_suspicion`);
//! - a leader that has heard from a majority within its lease rejects vote requests. openraft applies the lease to
//!   followers only, so one request would depose any leader (test `a_vote_request_deposes_no_leader`);
//! - during the leader's lease only the successor that it has named gets a vote (`leader_transfer`);
//! - the message is consistent with the committed log: earlier positions have no later leader, and later positions no
//!   earlier one. openraft treats a commit from a later term as later whatever its index, and panics when applying from
//!   there (test `a_false_leader_does_not_stop_raft`). The commit position is read just before openraft gets the
//!   message, with no other message or snapshot in between (test
//!   `entries_that_race_a_snapshot_are_checked_against_it`). Only this server's own commits as leader can
//!   intervene.
//!
//! A leader that breaks a rule which no honest leader breaks is suspected (`failure_detector`).
//!
//! Whether sequence numbers are consecutive is checked by the ledger, not here. Two honest leaders may use the same
//! number, and an entry's predecessor is known only when all earlier entries are applied. An entry that breaks this
//! rule is stored but has no effect.
//!
//! # Relies on
//!
//! `from` is the sender that the connection authenticated.

use fairpost_proto::ids::{Span, Timestamp};
use fairpost_proto::log_entry;
use openraft::EntryPayload;

use super::message::{
    AppendRequest, AppendResponse, ElectionRequest, ElectionResponse, InstallSnapshotMessage,
};
use super::types::{LogId, Vote};

/// The largest term or index that is accepted. No cluster reaches it in normal operation.
pub const MAX_NUMBER: u64 = 1 << 62;

/// How far a term may exceed this node's own. At one election per second, a cluster without a majority would need
/// twelve days to get that far.
pub const AHEAD: u64 = 1 << 20;

/// How much of the log may follow the checkpoint, since only a reconfiguration ends a log that makes no progress.
pub(crate) const MAX_BYTES_AFTER_CHECKPOINT: u64 = 1 << 30;

/// The rule that a message breaks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RaftProtocolViolation {
    #[error("node {found} sent a message in the name of node {expected}")]
    NotTheSender { expected: u64, found: u64 },
    #[error(
        "node {found} acts as leader of term {term}, but its message marks it as only a candidate in that \
         term"
    )]
    NotElected { term: u64, found: u64 },
    #[error(
        "node {found} requests votes in term {term}, but its message claims that it has already won that election"
    )]
    AlreadyElected { term: u64, found: u64 },
    #[error("{what} in a Raft message is {found}, but the maximum is {MAX_NUMBER}")]
    TooGreat { what: &'static str, found: u64 },
    #[error(
        "the term is {found}, which is implausibly high for a Raft election term: expected at most {latest}"
    )]
    FarAhead { latest: u64, found: u64 },
    #[error("node {found} is not a member of the current cluster configuration")]
    NoMember { found: u64 },
    /// A grant is invalid, or for another election.
    #[error("{0}")]
    Grant(String),
    /// A leadership transfer is invalid, or for another election.
    #[error("{0}")]
    Transfer(String),
    #[error("node {node} presents {found} signed vote grants for term {term}, but a leader needs {expected}")]
    NotGranted { term: u64, node: u64, expected: usize, found: usize },
    #[error("the membership {found} in a Raft message differs from the cluster's signed configuration")]
    Members { found: String },
    #[error("the follower acknowledged entry {found}, which was not among those sent (up to {sent})")]
    NotSent { sent: String, found: String },
    /// A follower has lost an entry that it had acknowledged.
    #[error("node {node} has lost entry {index}, which it had acknowledged")]
    Forgotten { node: u64, index: u64 },
    #[error(
        "the follower reports a log mismatch, which is impossible: the leader sent entries from the very start \
         of the log"
    )]
    BeforeFirst,
    #[error("the Raft log entries are not consecutive: entry {expected} expected, {found} found")]
    NotConsecutive { expected: u64, found: u64 },
    #[error("entry {found} conflicts with the log that this server has committed, up to entry {committed}")]
    Rewrites { committed: String, found: String },
    #[error(
        "entry {index} is out of term order: it was written by leader {found}, follows an entry of {last}, and was \
         sent by {leader}"
    )]
    WrongTerm { index: u64, found: String, last: String, leader: String },
    #[error(
        "node {node} is rejected as leader of term {term}: {found} members have suspected it of being faulty"
    )]
    Suspected { node: u64, term: u64, found: usize },
    /// The candidate was deposed as leader, and is still banned from elections.
    #[error("node {node} made no progress as leader, and gets no vote for {left_millis} ms")]
    Dropped { node: u64, left_millis: u128 },
    #[error("node {node} is proven to be Byzantine, and must not be leader")]
    Convicted { node: u64 },
    #[error("node {node} starts elections too often, and gets no vote for {left_millis} ms")]
    TooSoon { node: u64, left_millis: u128 },
    #[error("node {node} lacks this server's last entries, and gets its vote only after another member's")]
    ShorterLog { node: u64 },
    /// A response reports a higher term that too few members confirm.
    #[error("ignoring term {term} from node {node}: too few members confirm that this Raft term has begun")]
    Claimed { term: u64, node: u64 },
    #[error(
        "the follower claims to have seen a higher Raft term, but {found} is not higher than the request's {sent}"
    )]
    NotLater { sent: String, found: String },
    #[error(
        "entry {index} has the timestamp {found}, but this server's clock plus the allowed skew is only {latest}; \
         check both clocks (NTP)"
    )]
    Ahead { index: u64, latest: Timestamp, found: Timestamp },
    #[error(
        "this server stores no more entries, because {bytes} bytes of its Raft log follow the last entry that a quorum \
         has signed; `fairpostctl key refresh` starts a new log"
    )]
    BeyondCheckpoint { bytes: u64 },
    #[error("entry {index} is not signed by node {leader}, the leader of its term")]
    NotSigned { index: u64, leader: u64 },
    #[error(
        "the candidate's clock shows {theirs} and this server's {ours}, more than {skew} apart; check both clocks \
         (NTP)"
    )]
    Clock { ours: Timestamp, theirs: Timestamp, skew: Span },
}

/// Checks that the term `found` exceeds this node's by at most the limit [`AHEAD`].
pub(super) fn check_term_gap(own_term: u64, found: u64) -> Result<(), RaftProtocolViolation> {
    let max_term = own_term.saturating_add(AHEAD).min(MAX_NUMBER);
    if found > max_term { Err(RaftProtocolViolation::FarAhead { latest: max_term, found }) } else { Ok(()) }
}

/// Checks a follower's response against the request.
pub(super) fn check_append_response(
    request: &AppendRequest,
    response: &AppendResponse,
) -> Result<(), RaftProtocolViolation> {
    match response {
        AppendResponse::HigherVote(vote) => {
            check_term_gap(request.vote.leader_id.term, vote.leader_id.term)?;
            let (sent, found) = (request.vote.leader_id, vote.leader_id);
            let not_later =
                RaftProtocolViolation::NotLater { sent: sent.to_string(), found: found.to_string() };
            if found > sent { Ok(()) } else { Err(not_later) }
        }
        AppendResponse::PartialSuccess(found) => {
            // Require one of the sent entries, not just a lower log ID: an earlier leader's is lower whatever its
            // index.
            if request.entries.iter().any(|entry| Some(entry.log_id) == *found) {
                return Ok(());
            }
            let sent = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
            let format_id = |id: Option<LogId>| id.map_or("none".to_owned(), |id| id.to_string());
            Err(RaftProtocolViolation::NotSent { sent: format_id(sent), found: format_id(*found) })
        }
        AppendResponse::Conflict if request.prev_log_id.is_none() => Err(RaftProtocolViolation::BeforeFirst),
        AppendResponse::Success | AppendResponse::Conflict => Ok(()),
    }
}

/// Checks a voter's response against the request.
pub(super) fn check_vote_response(
    request: &ElectionRequest,
    response: &ElectionResponse,
) -> Result<(), RaftProtocolViolation> {
    check_log_id_bounds("the voter's last log ID", response.last_log_id.as_ref())?;
    check_term_gap(request.vote.leader_id.term, response.vote.leader_id.term)
}

/// Checks that no entry's timestamp is after `max_time`.
pub(super) fn check_entry_times(
    request: &AppendRequest,
    max_time: Timestamp,
) -> Result<(), RaftProtocolViolation> {
    for entry in &request.entries {
        // A payload without a ledger header has no timestamp, and the ledger ignores it.
        if let EntryPayload::Normal(proposal) = &entry.payload
            && let Some(found) = log_entry::head(&proposal.0).map(|header| header.payload().time)
            && found > max_time
        {
            return Err(RaftProtocolViolation::Ahead { index: entry.log_id.index, latest: max_time, found });
        }
    }
    Ok(())
}

/// Checks entries, or a heartbeat, of a leader.
pub(super) fn check_append(from: u64, request: &AppendRequest) -> Result<(), RaftProtocolViolation> {
    check_sender_is_leader(from, &request.vote)?;
    check_log_id_bounds("the committed log ID", request.leader_commit.as_ref())?;
    let mut previous = request.prev_log_id;
    check_term(&request.vote, None, previous.as_ref())?;
    for entry in &request.entries {
        let found = entry.log_id.index;
        let expected_index = previous.map_or(Some(0), |previous| previous.index.checked_add(1));
        if expected_index != Some(found) {
            return Err(RaftProtocolViolation::NotConsecutive {
                expected: expected_index.unwrap_or(u64::MAX),
                found,
            });
        }
        check_term(&request.vote, previous.as_ref(), Some(&entry.log_id))?;
        previous = Some(entry.log_id);
    }
    Ok(())
}

/// Checks that entries or a heartbeat are consistent with the committed log.
pub(super) fn check_append_against_committed(
    committed: Option<&LogId>,
    request: &AppendRequest,
) -> Result<(), RaftProtocolViolation> {
    let entries = request.entries.iter().map(|entry| &entry.log_id);
    entries
        .chain(&request.prev_log_id)
        .chain(&request.leader_commit)
        .try_for_each(|id| check_against_committed(committed, id))
}

/// Checks that a snapshot is consistent with the committed log.
pub(super) fn check_snapshot_against_committed(
    committed: Option<&LogId>,
    request: &InstallSnapshotMessage,
) -> Result<(), RaftProtocolViolation> {
    request.meta.last_log_id.iter().try_for_each(|id| check_against_committed(committed, id))
}

fn check_against_committed(committed: Option<&LogId>, found: &LogId) -> Result<(), RaftProtocolViolation> {
    let Some(committed) = committed else { return Ok(()) };
    let (leader_order, index_order) =
        (found.leader_id.cmp(&committed.leader_id), found.index.cmp(&committed.index));
    // Within one log, leader IDs never decrease as the index grows.
    if (leader_order.is_gt() && index_order.is_le()) || (leader_order.is_lt() && index_order.is_ge()) {
        return Err(RaftProtocolViolation::Rewrites {
            committed: committed.to_string(),
            found: found.to_string(),
        });
    }
    Ok(())
}

/// Checks a vote or pre-vote request.
pub(super) fn check_vote(from: u64, request: &ElectionRequest) -> Result<(), RaftProtocolViolation> {
    check_sender(from, &request.vote)?;
    if request.vote.committed {
        return Err(RaftProtocolViolation::AlreadyElected { term: request.vote.leader_id.term, found: from });
    }
    check_term(&request.vote, None, request.last_log_id.as_ref())
}

/// Checks a leadership transfer request.
pub(super) fn check_transfer_request(
    from: u64,
    request: &ElectionRequest,
) -> Result<(), RaftProtocolViolation> {
    check_sender_is_leader(from, &request.vote)?;
    check_term(&request.vote, None, request.last_log_id.as_ref())
}

/// Checks a snapshot's metadata.
pub(super) fn check_install(
    from: u64,
    request: &InstallSnapshotMessage,
) -> Result<(), RaftProtocolViolation> {
    check_sender_is_leader(from, &request.vote)?;
    let last = request.meta.last_log_id.as_ref();
    let membership = request.meta.last_membership.log_id();
    check_log_id_bounds("the membership entry's log ID", membership.as_ref())?;
    check_term(&request.vote, membership.as_ref(), last)
}

fn check_bound(field_name: &'static str, found: u64) -> Result<(), RaftProtocolViolation> {
    if found > MAX_NUMBER { Err(RaftProtocolViolation::TooGreat { what: field_name, found }) } else { Ok(()) }
}

fn check_log_id_bounds(field_name: &'static str, entry: Option<&LogId>) -> Result<(), RaftProtocolViolation> {
    let Some(entry) = entry else { return Ok(()) };
    check_bound(field_name, entry.index)?;
    check_bound(field_name, entry.leader_id.term)
}

fn check_sender(from: u64, vote: &Vote) -> Result<(), RaftProtocolViolation> {
    check_bound("the term", vote.leader_id.term)?;
    match vote.leader_id.node_id {
        expected if expected != from => Err(RaftProtocolViolation::NotTheSender { expected, found: from }),
        _ => Ok(()),
    }
}

fn check_sender_is_leader(from: u64, vote: &Vote) -> Result<(), RaftProtocolViolation> {
    check_sender(from, vote)?;
    let not_elected = RaftProtocolViolation::NotElected { term: vote.leader_id.term, found: from };
    if vote.committed { Ok(()) } else { Err(not_elected) }
}

/// Checks that the entry's leader ID is neither lower than that of `previous` nor higher than the sender's.
fn check_term(
    vote: &Vote,
    previous: Option<&LogId>,
    entry: Option<&LogId>,
) -> Result<(), RaftProtocolViolation> {
    let Some(entry) = entry else { return Ok(()) };
    check_log_id_bounds("the entry's log ID", Some(entry))?;
    let previous = previous.map(|log_id| log_id.leader_id).unwrap_or_default();
    if entry.leader_id < previous || entry.leader_id > vote.leader_id {
        return Err(RaftProtocolViolation::WrongTerm {
            index: entry.index,
            found: entry.leader_id.to_string(),
            last: previous.to_string(),
            leader: vote.leader_id.to_string(),
        });
    }
    Ok(())
}

#[cfg(test)]
pub(super) mod tests {
    use bytes::Bytes;
    use openraft::{CommittedLeaderId, EntryPayload};

    use super::super::signed_election_votes::tests::key;
    use super::super::types::{Entry, Proposal, SnapshotMeta, StoredMembership};
    use super::*;

    fn log_id(term: u64, index: u64) -> LogId {
        LogId::new(CommittedLeaderId::new(term, 2), index)
    }

    fn append(previous: Option<LogId>, entries: &[LogId]) -> AppendRequest {
        let entries = entries.iter().map(|log_id| Entry { log_id: *log_id, payload: EntryPayload::Blank });
        AppendRequest {
            vote: Vote::new_committed(3, 2),
            prev_log_id: previous,
            entries: entries.collect(),
            leader_commit: None,
        }
    }

    fn snapshot(meta: SnapshotMeta) -> InstallSnapshotMessage {
        InstallSnapshotMessage { vote: Vote::new_committed(3, 2), meta, grants: Bytes::new() }
    }

    #[test]
    fn honest_requests_pass_the_filter() {
        let entries = [log_id(1, 8), log_id(3, 9), log_id(3, 10)];
        assert_eq!(check_append(2, &append(Some(log_id(1, 7)), &entries)), Ok(()));
        assert_eq!(check_append(2, &append(None, &[log_id(0, 0), log_id(1, 1)])), Ok(()));
        assert_eq!(check_append(2, &append(Some(log_id(3, 7)), &[])), Ok(()));
        let vote_request = ElectionRequest { vote: Vote::new(4, 2), last_log_id: Some(log_id(3, 9)) };
        assert_eq!(check_vote(2, &vote_request), Ok(()));
    }

    #[test]
    fn a_response_that_does_not_match_its_request_is_rejected() {
        let sent = append(Some(log_id(1, 7)), &[log_id(3, 8)]);
        let check_partial = |id| check_append_response(&sent, &AppendResponse::PartialSuccess(id));
        assert_eq!(check_partial(Some(log_id(3, 8))), Ok(()));
        let earlier = [None, Some(log_id(1, 7)), Some(log_id(1, 8)), Some(log_id(0, u64::MAX))];
        for id in earlier.into_iter().chain([Some(log_id(3, 9))]) {
            assert!(matches!(check_partial(id), Err(RaftProtocolViolation::NotSent { .. })), "{id:?}");
        }
        assert_eq!(check_append_response(&sent, &AppendResponse::Conflict), Ok(()));
        let first = append(None, &[log_id(0, 0)]);
        assert_eq!(
            check_append_response(&first, &AppendResponse::Conflict),
            Err(RaftProtocolViolation::BeforeFirst)
        );
        assert!(matches!(
            check_append_response(&append(None, &[]), &AppendResponse::PartialSuccess(Some(log_id(1, 1)))),
            Err(RaftProtocolViolation::NotSent { .. })
        ));
        let check_higher =
            |term| check_append_response(&sent, &AppendResponse::HigherVote(Vote::new(term, 1)));
        assert_eq!(check_higher(3 + AHEAD), Ok(()));
        let (latest, found) = (3 + AHEAD, u64::MAX);
        assert_eq!(check_higher(found), Err(RaftProtocolViolation::FarAhead { latest, found }));
        let request = ElectionRequest { vote: Vote::new(3, 2), last_log_id: None };
        let response =
            |term| ElectionResponse { vote: Vote::new(term, 1), vote_granted: false, last_log_id: None };
        assert_eq!(check_vote_response(&request, &response(4)), Ok(()));
        assert_eq!(
            check_vote_response(&request, &response(found)),
            Err(RaftProtocolViolation::FarAhead { latest, found })
        );
        assert_eq!(check_term_gap(MAX_NUMBER, MAX_NUMBER), Ok(()));
        check_term_gap(MAX_NUMBER, MAX_NUMBER + 1).unwrap_err();
    }

    /// An entry that the leader of its term stamped with this time.
    pub(in crate::consensus) fn stamped(log_id: LogId, millis: u64) -> Entry {
        let key = key(log_id.leader_id.node_id);
        let batch = log_entry::write_batch(&[]);
        let head = log_entry::EntryHeader {
            cluster: fairpost_proto::ids::ClusterId::new([1; 32]),
            epoch: 0,
            term: 3,
            sequence: 1,
            previous: fairpost_proto::ids::Digest::new([0; 32]),
            time: Timestamp::from_millis(millis).unwrap(),
            batch: fairpost_proto::ids::Digest::of(&batch),
        };
        let signer = fairpost_proto::cert_chain::key_id(&key.verifying_key());
        let head = fairpost_proto::cose::Signed::sign(head, signer, &key);
        let payload = EntryPayload::Normal(Proposal(log_entry::write(&head, &batch).into()));
        Entry { log_id, payload }
    }

    #[test]
    fn an_entry_from_the_future_is_not_stored() {
        let stamped = |millis| stamped(log_id(3, 9), millis);
        let latest = Timestamp::from_millis(70_000).unwrap();
        let mut request = append(Some(log_id(3, 7)), &[log_id(3, 8)]);
        request.entries.push(stamped(70_000));
        assert_eq!(check_entry_times(&request, latest), Ok(()));
        request.entries.pop();
        request.entries.push(stamped(70_001));
        let found = Timestamp::from_millis(70_001).unwrap();
        let ahead = Err(RaftProtocolViolation::Ahead { index: 9, latest, found });
        assert_eq!(check_entry_times(&request, latest), ahead);
        request.entries.push(Entry { log_id: log_id(3, 10), payload: EntryPayload::Blank });
        assert_eq!(check_entry_times(&request, latest), ahead, "a blank entry after it hides nothing");
        request.entries.pop();
        // A payload without a ledger header has no timestamp.
        request.entries.pop();
        let payload = EntryPayload::Normal(Proposal(bytes::Bytes::from_static(b"no entry")));
        request.entries.push(Entry { log_id: log_id(3, 9), payload });
        assert_eq!(check_entry_times(&request, latest), Ok(()));
    }

    #[test]
    fn a_message_in_another_members_name_is_rejected() {
        let violation = Err(RaftProtocolViolation::NotTheSender { expected: 2, found: 1 });
        assert_eq!(check_append(1, &append(None, &[])), violation);
        assert_eq!(check_vote(1, &ElectionRequest { vote: Vote::new(4, 2), last_log_id: None }), violation);
        assert_eq!(check_install(1, &snapshot(SnapshotMeta::default())), violation);
    }

    #[test]
    fn leaders_are_elected_and_candidates_are_not() {
        let unelected = AppendRequest { vote: Vote::new(3, 2), ..append(None, &[]) };
        assert_eq!(check_append(2, &unelected), Err(RaftProtocolViolation::NotElected { term: 3, found: 2 }));
        let elected = ElectionRequest { vote: Vote::new_committed(3, 2), last_log_id: None };
        assert_eq!(check_vote(2, &elected), Err(RaftProtocolViolation::AlreadyElected { term: 3, found: 2 }));
        let unelected = InstallSnapshotMessage { vote: Vote::new(3, 2), ..snapshot(SnapshotMeta::default()) };
        assert_eq!(
            check_install(2, &unelected),
            Err(RaftProtocolViolation::NotElected { term: 3, found: 2 })
        );
    }

    #[test]
    fn entries_with_a_gap_are_rejected() {
        let gap = append(Some(log_id(1, 7)), &[log_id(1, 8), log_id(1, 10)]);
        assert_eq!(
            check_append(2, &gap),
            Err(RaftProtocolViolation::NotConsecutive { expected: 9, found: 10 })
        );
        let start = append(None, &[log_id(1, 1)]);
        assert_eq!(
            check_append(2, &start),
            Err(RaftProtocolViolation::NotConsecutive { expected: 0, found: 1 })
        );
    }

    #[test]
    fn terms_and_indexes_that_could_overflow_are_rejected() {
        let too_great = |what, found| Err(RaftProtocolViolation::TooGreat { what, found });
        let entry = "the entry's log ID";
        let wrapping = append(Some(log_id(1, u64::MAX)), &[log_id(1, 0)]);
        assert_eq!(check_append(2, &wrapping), too_great(entry, u64::MAX));
        let heartbeat = append(Some(log_id(1, MAX_NUMBER + 1)), &[]);
        assert_eq!(check_append(2, &heartbeat), too_great(entry, MAX_NUMBER + 1));
        let commit = AppendRequest { leader_commit: Some(log_id(1, u64::MAX)), ..append(None, &[]) };
        assert_eq!(check_append(2, &commit), too_great("the committed log ID", u64::MAX));
        let term = AppendRequest { vote: Vote::new_committed(u64::MAX, 2), ..append(None, &[]) };
        assert_eq!(check_append(2, &term), too_great("the term", u64::MAX));
        let vote_request =
            |term, index| ElectionRequest { vote: Vote::new(term, 2), last_log_id: Some(log_id(1, index)) };
        assert_eq!(check_vote(2, &vote_request(u64::MAX, 1)), too_great("the term", u64::MAX));
        assert_eq!(check_vote(2, &vote_request(3, u64::MAX)), too_great(entry, u64::MAX));
        assert_eq!(check_vote(2, &vote_request(MAX_NUMBER, MAX_NUMBER)), Ok(()));
        let meta = SnapshotMeta { last_log_id: Some(log_id(1, u64::MAX)), ..Default::default() };
        assert_eq!(check_install(2, &snapshot(meta)), too_great(entry, u64::MAX));
        let commit = AppendRequest { leader_commit: Some(log_id(u64::MAX, 1)), ..append(None, &[]) };
        assert_eq!(check_append(2, &commit), too_great("the committed log ID", u64::MAX));
        let last_membership = StoredMembership::new(Some(log_id(1, u64::MAX)), Default::default());
        let meta = SnapshotMeta { last_membership, ..Default::default() };
        assert_eq!(check_install(2, &snapshot(meta)), too_great("the membership entry's log ID", u64::MAX));
        let request = vote_request(3, 1);
        for id in [log_id(u64::MAX, 1), log_id(1, u64::MAX)] {
            let reply =
                ElectionResponse { vote: Vote::new(3, 1), vote_granted: false, last_log_id: Some(id) };
            assert_eq!(check_vote_response(&request, &reply), too_great("the voter's last log ID", u64::MAX));
        }
    }

    #[test]
    fn a_conflict_with_the_committed_log_is_rejected() {
        let committed = log_id(2, 7);
        let check = |id: LogId| check_append_against_committed(Some(&committed), &append(Some(id), &[]));
        for id in [log_id(2, 7), log_id(1, 6), log_id(2, 3), log_id(2, 9), log_id(3, 8)] {
            assert_eq!(check(id), Ok(()), "{id}");
            assert_eq!(check_append_against_committed(None, &append(Some(id), &[])), Ok(()));
        }
        for id in [log_id(3, 7), log_id(3, 0), log_id(1, 7), log_id(1, 8)] {
            assert!(matches!(check(id), Err(RaftProtocolViolation::Rewrites { .. })), "{id}");
            let commit = AppendRequest { leader_commit: Some(id), ..append(None, &[]) };
            assert!(check_append_against_committed(Some(&committed), &commit).is_err(), "{id}");
            assert!(check_append_against_committed(Some(&committed), &append(None, &[id])).is_err(), "{id}");
            let meta = SnapshotMeta { last_log_id: Some(id), ..Default::default() };
            assert!(check_snapshot_against_committed(Some(&committed), &snapshot(meta)).is_err(), "{id}");
        }
    }

    #[test]
    fn terms_go_neither_back_nor_beyond_the_leader() {
        let wrong_term_index = |checked: Result<(), RaftProtocolViolation>| match checked {
            Err(RaftProtocolViolation::WrongTerm { index, .. }) => Some(index),
            _ => None,
        };
        assert_eq!(wrong_term_index(check_append(2, &append(Some(log_id(2, 7)), &[log_id(1, 8)]))), Some(8));
        assert_eq!(wrong_term_index(check_append(2, &append(Some(log_id(2, 7)), &[log_id(4, 8)]))), Some(8));
        assert_eq!(wrong_term_index(check_append(2, &append(Some(log_id(4, 7)), &[]))), Some(7));
        let vote_request = ElectionRequest { vote: Vote::new(4, 2), last_log_id: Some(log_id(5, 9)) };
        assert_eq!(wrong_term_index(check_vote(2, &vote_request)), Some(9));
        let last_membership = StoredMembership::new(Some(log_id(2, 3)), Default::default());
        let mut meta = SnapshotMeta { last_membership, ..Default::default() };
        meta.last_log_id = Some(log_id(1, 9));
        assert_eq!(wrong_term_index(check_install(2, &snapshot(meta.clone()))), Some(9));
        meta.last_log_id = Some(log_id(4, 9));
        assert_eq!(wrong_term_index(check_install(2, &snapshot(meta))), Some(9));
    }
}
