//! Fuzzing of everything that Raft parses, and of Raft itself with a Byzantine leader's entries.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::sync::Arc;

use bytes::Bytes;
use fairpost_hostile::{Target, run};
use openraft::{CommittedLeaderId, EntryPayload};
use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::test_runner::TestRunner;

use super::mocks::{Server, fixed_clock, is_running, member, with_attachment, with_header};
use crate::consensus::PeerMessageError;
use crate::consensus::codec::tests::entries;
use crate::consensus::codec::{self, Encode};
use crate::consensus::message::{
    self, AppendRequest, AppendResponse, ElectionRequest, ElectionResponse, InstallResponse,
    InstallSnapshotMessage, MessageHeader,
};
use crate::consensus::message_filter::{self, RaftProtocolViolation};
use crate::consensus::signed_election_votes::ElectionVotes;
use crate::consensus::signed_election_votes::tests::granted;
use crate::consensus::snapshot;
use crate::consensus::types::{
    Entry, LogId, Member, Membership, Proposal, SnapshotMeta, StoredMembership, Vote,
};

fn log_id(index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(3, 2), index)
}

fn membership() -> Membership {
    let members = (1..=4).map(|id| (id, Member { name: format!("n{id}"), address: format!("h{id}:1") }));
    Membership::new(
        vec![BTreeSet::from([1, 2, 3, 4]), BTreeSet::from([1, 2, 3])],
        members.collect::<BTreeMap<_, _>>(),
    )
}

fn append() -> AppendRequest {
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(Proposal(Bytes::from_static(b"an entry"))),
        EntryPayload::Membership(membership()),
    ];
    let entries =
        payloads.into_iter().zip(5..).map(|(payload, index)| Entry { log_id: log_id(index), payload });
    AppendRequest {
        vote: Vote::new_committed(3, 2),
        prev_log_id: Some(log_id(4)),
        entries: entries.collect(),
        leader_commit: Some(log_id(4)),
    }
}

fn install() -> InstallSnapshotMessage {
    let meta = SnapshotMeta {
        last_log_id: Some(log_id(9)),
        last_membership: StoredMembership::new(Some(log_id(4)), membership()),
        snapshot_id: "9-1".to_owned(),
    };
    InstallSnapshotMessage { vote: Vote::new_committed(3, 2), meta, grants: granted([1, 2], 2, 3) }
}

fn stored_target<T: Encode>(name: &'static str, seed: &T) -> Target {
    Target::one_encoding(name, |bytes| T::decode(bytes.to_vec())?.encode().map(|bytes| bytes.to_vec()))
        .seed(seed.encode().unwrap())
}

/// A target that decodes a peer's message.
fn message_target<T: Encode>(name: &'static str, seed: &T) -> Target {
    let read = |bytes: &[u8]| -> Result<Vec<u8>, codec::Error> {
        let read: T = message::decode(bytes.to_vec().into())?;
        Ok(message::encode(&read)?.to_vec())
    };
    Target::one_encoding(name, read).seed(message::encode(seed).unwrap())
}

#[test]
fn raft_decoders_survive_hostile_input() {
    let install = install();
    let stored = install.meta.last_membership.clone();
    let reencode_header = |bytes: &[u8]| -> Result<Vec<u8>, codec::Error> {
        let (header, rest) = MessageHeader::split(bytes.to_vec().into())?;
        Ok(header.before(&rest)?.to_vec())
    };
    let election_request = ElectionRequest { vote: Vote::new(4, 2), last_log_id: Some(log_id(9)) };
    run(vec![
        stored_target("raft-entry", &append().entries[2]).seed(append().entries[1].encode().unwrap()),
        stored_target("raft-vote", &Vote::new(7, 1)),
        stored_target("raft-log-id", &log_id(9)),
        stored_target("raft-membership", &stored),
        // An entry in memory is three times as large as the smallest on the wire.
        message_target("raft-append", &append()).memory(12, 256 << 10),
        message_target("raft-appended", &AppendResponse::PartialSuccess(Some(log_id(5)))),
        message_target("raft-elect", &election_request),
        message_target(
            "raft-elected",
            &ElectionResponse { vote: Vote::new(4, 1), vote_granted: true, last_log_id: None },
        ),
        message_target("raft-install", &install),
        message_target("raft-installed", &InstallResponse::new(Vote::new(4, 1))),
        Target::one_encoding("raft-front", reencode_header)
            .seed(with_attachment(granted([1], 2, 3), &Bytes::from_static(b"message"))),
        stored_target(
            "raft-grants",
            &ElectionVotes { term: 3, grants: [(1, granted([1], 2, 3)), (2, Bytes::new())].into() },
        ),
    ]);
}

/// Decodes a snapshot stream and encodes it again. The input's first byte selects the chunk size.
fn reencode_snapshot(bytes: &[u8]) -> Result<Vec<u8>, snapshot::Error> {
    let (size, stream) = bytes.split_first().map_or((0, bytes), |(size, stream)| (*size, stream));
    let mut records = Vec::new();
    snapshot::tests::unpack(stream, usize::from(size) * 997 + 1, |record| records.push(record))?;
    let records: Vec<&[u8]> = records.iter().map(|record| &record[..]).collect();
    Ok([&[size][..], &snapshot::tests::packed(&records)].concat())
}

#[test]
fn the_snapshot_decoder_survives_hostile_input() {
    let with = |size: u8, stream: &[u8]| [&[size][..], stream].concat();
    let stream = snapshot::tests::packed(&[b"the state", b"", &[7; 3000], b"an exchange"]);
    run(vec![
        // The target keeps the decoded records, and the stream that it encodes from them.
        Target::one_encoding("snapshot-stream", reencode_snapshot)
            .seed(with(0, &stream))
            .seed(with(255, &stream))
            .seed(with(1, &snapshot::tests::packed(&[])))
            .memory(40, 256 << 10),
        // This target drops each record, as the state machine consumes them before the stream's end is checked.
        Target::new("snapshot-pieces", |bytes| snapshot::tests::unpack(bytes, 1000, drop))
            .seed(stream)
            .memory(3, 64 << 10),
    ]);
}

#[test]
fn messages_that_pass_the_filter_cannot_overflow_raft() {
    let places = &[
        "entry",
        "the term",
        "in the name of node",
        "acts as leader",
        "requests votes",
        "the membership",
        "log ID",
    ];
    let append = |bytes: &[u8]| -> Result<(), String> {
        let request: AppendRequest =
            message::decode(bytes.to_vec().into()).map_err(|error| error.to_string())?;
        message_filter::check_append(2, &request).map_err(|error| error.to_string())?;
        // openraft increments these numbers.
        let numbers = [request.prev_log_id, request.leader_commit].into_iter().flatten();
        for id in numbers.chain(request.entries.iter().map(|entry| entry.log_id)) {
            assert!(id.index < u64::MAX && id.leader_id.term < u64::MAX, "{id}");
        }
        assert!(request.vote.leader_id.term < u64::MAX);
        Ok(())
    };
    let elect = |bytes: &[u8]| -> Result<(), String> {
        let request: ElectionRequest =
            message::decode(bytes.to_vec().into()).map_err(|error| error.to_string())?;
        message_filter::check_vote(2, &request).map_err(|error| error.to_string())?;
        assert!(request.vote.leader_id.term < u64::MAX);
        Ok(())
    };
    let install = |bytes: &[u8]| -> Result<(), String> {
        let request: InstallSnapshotMessage =
            message::decode(bytes.to_vec().into()).map_err(|error| error.to_string())?;
        message_filter::check_install(2, &request).map_err(|error| error.to_string())?;
        let members = request.meta.last_membership.log_id();
        for id in request.meta.last_log_id.into_iter().chain(*members) {
            assert!(id.index < u64::MAX && id.leader_id.term < u64::MAX, "{id}");
        }
        Ok(())
    };
    let election_request = ElectionRequest { vote: Vote::new(4, 2), last_log_id: Some(log_id(9)) };
    run(vec![
        Target::new("guarded-append", append)
            .seed(message::encode(&self::append()).unwrap())
            .places(places)
            .memory(12, 256 << 10),
        Target::new("guarded-elect", elect).seed(message::encode(&election_request).unwrap()).places(places),
        Target::new("guarded-install", install)
            .seed(message::encode(&self::install()).unwrap())
            .places(places),
    ]);
}

/// Returns arbitrary entries that pass the message filter, as a log that starts at index 0 in `term`.
fn arbitrary_append(runner: &mut TestRunner, term: u64) -> AppendRequest {
    let entries = proptest::collection::vec(entries(), 1..6).new_tree(runner).unwrap().current();
    let id = |index| LogId::new(CommittedLeaderId::new(term, 2), index);
    let names_members = |entry: &Entry| matches!(entry.payload, EntryPayload::Membership(_));
    let blank = Entry { log_id: id(0), payload: EntryPayload::Blank };
    let entries = iter::once(blank).chain(entries.into_iter().filter(|entry| !names_members(entry)));
    let entries: Vec<Entry> =
        entries.zip(0..).map(|(entry, index)| Entry { log_id: id(index), ..entry }).collect();
    let last = entries.last().map(|entry| entry.log_id);
    AppendRequest { vote: Vote::new_committed(term, 2), prev_log_id: None, entries, leader_commit: last }
}

#[tokio::test]
async fn a_false_leader_does_not_stop_raft() {
    let mut runner = TestRunner::deterministic();
    for case in 0..12_u64 {
        let folder = tempfile::tempdir().unwrap();
        let hub = Arc::default();
        let server = Server::start(folder.path(), 1, &hub, fixed_clock(1)).await;
        let handle = &server.handle;
        // In every other case the node already has a membership.
        if case % 2 == 0 {
            handle.initialize(BTreeMap::from([(1, member(1)), (2, member(2))])).await.unwrap();
        }
        for term in [9, 10, message_filter::MAX_NUMBER] {
            let request = message::encode(&arbitrary_append(&mut runner, term)).unwrap();
            let ungranted_response = handle.append_entries(2, with_header(&request)).await;
            assert!(
                matches!(
                    ungranted_response,
                    Err(PeerMessageError::Guarded(RaftProtocolViolation::NotGranted { .. }))
                ),
                "{ungranted_response:?}"
            );
            // With grants, as if a majority colluded with the leader.
            let granted_request = with_attachment(granted([1, 2], 2, term), &request);
            let response = handle.append_entries(2, granted_request).await;
            // The first log is valid. The later ones would rewrite committed entries.
            assert_eq!(response.is_ok(), term == 9, "case {case}, term {term}: {response:?}");
            assert!(is_running(handle).await, "case {case}, term {term}");
        }
        for (term, index) in [(u64::MAX, 1), (3, u64::MAX), (u64::MAX, u64::MAX)] {
            let id = LogId::new(CommittedLeaderId::new(3, 2), index);
            let heartbeat = AppendRequest {
                vote: Vote::new_committed(term, 2),
                prev_log_id: Some(id),
                entries: Vec::new(),
                leader_commit: Some(id),
            };

            handle.append_entries(2, with_header(&message::encode(&heartbeat).unwrap())).await.unwrap_err();
            let election_request = ElectionRequest { vote: Vote::new(term, 2), last_log_id: Some(id) };
            handle.vote(2, with_header(&message::encode(&election_request).unwrap())).await.unwrap_err();
            assert!(is_running(handle).await, "case {case}, term {term}, index {index}");
        }
        server.stop(&hub).await;
    }
}
