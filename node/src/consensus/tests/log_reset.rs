//! Tests that a log reset completes across all three databases, at whichever step the node is killed.

use std::collections::BTreeMap;

use fairpost_proto::cose::Signed;
use fairpost_proto::ids::Digest;
use fairpost_proto::raft_log_reset::{self, EraId, LedgerEntryId, LogResetAnnouncement, ResetVote};
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::{CommittedLeaderId, EntryPayload};

use super::truncation::Node;
use crate::consensus::codec::Encode as _;
use crate::consensus::log_id_encoding::{era_start, first_vote, is_era_start};
use crate::consensus::types::{Entry, LogId, Member};
use crate::ledger::MailOutcomeLookup as _;
use crate::recovery::{apply_log_reset, log_fork};
use crate::testing::{TestSigners, after};

const ENTRIES: u64 = 6;

/// The signed announcement of era `number`, with the votes of three members whose ledgers have these landmarks.
fn announcement(world: &TestSigners, number: u32, landmarks: &[LedgerEntryId]) -> Vec<u8> {
    let era = EraId::new(&world.view, number);
    let vote = ResetVote { era, clock: after(0), landmarks: landmarks.to_vec() };
    let signed_vote =
        |member: usize| Signed::sign(vote.clone(), world.key(member), &world.identities[member]);
    let calls = (0..3).map(|member| signed_vote(member).bytes().to_vec()).collect();
    let starter = usize::from(raft_log_reset::starter(&world.view, number));
    let announcement = LogResetAnnouncement { era, chosen: 0, calls };
    Signed::sign(announcement, world.key(starter), &world.identities[starter]).bytes().to_vec()
}

#[tokio::test]
async fn a_log_reset_completes_after_a_kill_at_any_step() {
    for (to, has_start_entry, killed) in (0..=ENTRIES).flat_map(|to| [(to, true, false), (to, false, true)]) {
        let expected = Node::with_commands(to).await;
        let mut node = Node::with_commands(ENTRIES).await;
        let mut landmarks = Vec::new();
        if !has_start_entry {
            landmarks.push(LedgerEntryId { sequence: ENTRIES + 7, history: Digest::new([9; 32]) });
        }
        if let Some(block) = node.ledger.block(to).unwrap() {
            landmarks.push(LedgerEntryId { sequence: to, history: block.history });
        }
        node.log.plan_era(&announcement(&node.world, 3, &landmarks)).await.unwrap();
        let Node { world, ledger, log, witness, .. } = &node;
        let member = |name: &str| Member { name: name.into(), address: "127.0.0.1:1".into() };
        let voters: BTreeMap<_, _> = (0..4).zip(["n1", "n2", "n3", "n4"].map(member)).collect();
        let context = apply_log_reset::LogResetContext { view: &world.view, ledger, log, witness, voters };
        if killed && to < ENTRIES {
            let read_entry = |sequence| {
                log_fork::read_forked_entry(to, sequence, &world.view, ledger, log).map(|(forked, _)| forked)
            };
            let (last, forked) = log_fork::read_last_entries(to, 1, ledger, read_entry).unwrap();
            witness.leave(&forked).await.unwrap();
            let raft_state = crate::consensus::log_id_encoding::RaftStateAfterReset::new(
                3,
                has_start_entry,
                context.voters.clone(),
            )
            .unwrap();
            ledger.undo_into(last, &raft_state).await.unwrap();
        }
        let era_record = apply_log_reset::resume_in_steps(1, &context).await.unwrap().unwrap();
        assert_eq!(
            (era_record.era, apply_log_reset::first(&era_record).sequence),
            (3, if has_start_entry { to } else { ENTRIES + 7 })
        );

        let end = era_start(3, has_start_entry);
        assert_eq!(node.records(), expected.records(), "to {to}");
        assert_eq!(node.ledger.position().unwrap().unwrap(), end.encode().unwrap());
        assert_eq!(node.witness.checkpoint(), to);
        let forked_exchanges = node.witness.all_left().unwrap();
        assert!(
            forked_exchanges.iter().all(|exchange| node.ledger.standing(exchange).unwrap().is_none())
                || to > 0
        );
        assert_eq!(forked_exchanges.len(), [4, 3, 3, 3, 2, 1, 0][to as usize], "exchanges after entry {to}");
        let state = node.log.get_log_state().await.unwrap();
        assert_eq!((state.last_purged_log_id, state.last_log_id), (Some(end), Some(end)));
        assert_eq!(node.log.read_vote().await.unwrap(), Some(first_vote(3)));
        assert_eq!(node.log.read_committed().await.unwrap(), None);
        if let Some(block) = node.ledger.block(to).unwrap() {
            assert!(node.log.first_seen(block.index).unwrap().is_some(), "the entry's arrival time is kept");
        }

        // The log continues from there, and a later start does not reset it again.
        let next = LogId::new(CommittedLeaderId::new(end.leader_id.term + 1, 2), end.index + 1);
        assert!(!is_era_start(&next));
        node.log.blocking_append([Entry { log_id: next, payload: EntryPayload::Blank }]).await.unwrap();
        let Node { world, ledger, log, witness, .. } = &node;
        let context = apply_log_reset::LogResetContext {
            view: &world.view,
            ledger,
            log,
            witness,
            voters: BTreeMap::new(),
        };
        assert_eq!(apply_log_reset::resume(&context).await.unwrap(), Some(era_record));
        assert_eq!(node.log.get_log_state().await.unwrap().last_log_id, Some(next));
    }
}
