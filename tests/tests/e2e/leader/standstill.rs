//! Tests that the honest nodes reset their Raft log after a Byzantine leader has left them with logs that no truncation
//! can reconcile, and has fallen silent.
//!
//! # The attacks
//!
//! - **Entries of two terms at one Raft index** (`entries_of_two_terms_at_one_index_are_reconciled`). The leader sends
//!   an entry to two servers, is re-elected, and sends the third server a different entry at the same index. Only the
//!   third server can now win an election, but the other two reject its log.
//! - **Different entries with the same leaves** (`entries_with_the_same_leaves_are_reconciled`). The leader sends one
//!   server a variant of an entry in which a command is duplicated. Both variants get the same votes, but each entry is
//!   hash-chained to its predecessor, so no later entry is valid after both variants.
//! - **Two conflicting checkpoints** (`two_logs_that_quorums_signed_are_reconciled`). Two quorums have signed different
//!   logs, and no server truncates past a checkpoint by itself.

use std::time::Instant;

use fairpost_node::consensus::message::{AppendResponse, EntryPayload};
use fairpost_tests::rogue::{BranchEntry, Leadership, LogBranch};
use fairpost_tests::{Settings, eventually};
use futures::future::try_join_all;

use super::{Stage, run_scenario};

impl Stage {
    /// Appends the withdrawal of a new mail to this branch.
    fn append_withdrawal(&self, branch: &mut LogBranch, leadership: &Leadership) -> BranchEntry {
        let command = self.withdrawal(&self.seal());
        branch.append(&self.rogue.identity, leadership.leader(), fairpost::now(), &[command]).unwrap()
    }

    /// Asserts that the honest nodes reset their log, and make progress while the rogue is silent.
    async fn assert_log_is_reset(&self) {
        let started_at = Instant::now();
        self.rogue.set_share_handler(|_, _| None);
        self.assert_available().await;
        println!("the others decide again after {:?}", started_at.elapsed());
        self.wait_for_equal_logs().await;
        for node in &self.honest {
            let era = self.cluster.status(*node).await.unwrap().era;
            assert!(era > 0, "node {node} is still in the first era\n{}", self.cluster.log(*node));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_of_two_terms_at_one_index_are_reconciled() {
    run_scenario(async || {
        let stage = Stage::with_rogue_leader(Settings::log_only()).await;
        let [first, second, third] = stage.honest[..] else { panic!("expected three honest nodes") };
        let commit_blank_entry = async |leadership: &Leadership, node| {
            // Nobody votes for an entry that decides nothing, so nobody learns that the others have a different one.
            let (before, entry) =
                stage.branch.clone().append_unapplied(leadership.leader(), EntryPayload::Blank);
            let log_id = entry.log_id;
            let response =
                leadership.append_entries(node, Some(before), vec![entry], Some(log_id)).await.unwrap();
            assert_eq!(response.unwrap(), AppendResponse::Success);
            log_id
        };
        let leadership = stage.rogue.become_leader(stage.branch.last).await.unwrap();
        commit_blank_entry(&leadership, first).await;
        let log_id = commit_blank_entry(&leadership, second).await;
        drop(leadership);
        let second_reign = stage.rogue.become_leader(log_id).await.unwrap();
        commit_blank_entry(&second_reign, third).await;
        drop(second_reign);
        stage.assert_log_is_reset().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_with_the_same_leaves_are_reconciled() {
    run_scenario(async || {
        let stage = Stage::with_rogue_leader(Settings::log_only()).await;
        let third = stage.honest[2];
        let leadership = stage.rogue.become_leader(stage.branch.last).await.unwrap();
        let (identity, leader, now) = (&stage.rogue.identity, leadership.leader(), fairpost::now());
        let command = stage.withdrawal(&stage.seal());
        let mut branch = stage.branch.clone();
        let once = branch.append(identity, leader, now, std::slice::from_ref(&command)).unwrap();
        let twice = stage.branch.clone().append(identity, leader, now, &[command.clone(), command]).unwrap();
        assert_eq!(once.block.leaves, twice.block.leaves);
        let next = stage.append_withdrawal(&mut branch, &leadership);
        let first = stage
            .honest
            .iter()
            .map(|node| leadership.send_committed(*node, if *node == third { &twice } else { &once }));
        try_join_all(first).await.unwrap();
        try_join_all(stage.honest.iter().map(|node| leadership.send_committed(*node, &next))).await.unwrap();
        drop(leadership);
        stage.assert_log_is_reset().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_logs_that_quorums_signed_are_reconciled() {
    run_scenario(async || {
        let mut stage = Stage::with_rogue_leader(Settings::log_only()).await;
        let [first, second, third] = stage.honest[..] else { panic!("expected three honest nodes") };
        let leadership = stage.rogue.become_leader(stage.branch.last).await.unwrap();
        let [one, other] = [(); 2].map(|()| stage.append_withdrawal(&mut stage.branch.clone(), &leadership));
        for (node, entry) in [(first, &one), (second, &one), (third, &other)] {
            leadership.send_committed(node, entry).await.unwrap();
        }
        stage.wait_applied(&stage.honest, one.block.sequence).await;
        stage.cluster.signal(second, "STOP").unwrap();
        // The first node sees that two members have signed another log, and so does the third. Both truncate.
        stage.send_rogue_vote(&other, &[first]).await;
        for node in [first, third] {
            let truncated = eventually("the node to abandon its branch", async || {
                (stage.abandoned_branch_count(node).await? > 0).then_some(())
            });
            truncated.await.unwrap_or_else(|error| panic!("{error:#}\n{}", stage.cluster.log(node)));
        }
        drop(leadership);
        stage.rogue.set_following(true);
        let min_size = one.block.log_size + 1;
        let signed = eventually("a longer log that another quorum has signed", async || {
            let size = stage.rogue.endorse_log(&stage.cluster, first, &[first, third]).await.ok();
            let size = size.filter(|size| *size >= min_size);
            if size.is_none() {
                // The resubmitted requests need not make the log longer, or end it with an entry that has votes.
                let command = [stage.withdrawal(&stage.seal())];
                for node in [first, third] {
                    let _ = stage.rogue.forward(&stage.cluster, node, &command).await;
                }
            }
            size
        });
        signed.await.unwrap_or_else(|error| panic!("{error:#}\n{}", stage.cluster.log(first)));
        stage.rogue.set_following(false);
        stage.cluster.signal(second, "CONT").unwrap();
        // Now a quorum has signed the second node's log too.
        stage.send_rogue_vote(&one, &[second]).await;
        stage.assert_log_is_reset().await;
    })
    .await;
}
