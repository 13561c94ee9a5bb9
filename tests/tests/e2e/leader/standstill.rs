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

use super::{RogueSetup, run_scenario};

impl RogueSetup {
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
#[ignore = "system: slow"]
async fn entries_of_two_terms_at_one_index_are_reconciled() {
    run_scenario(async || {
        let setup = RogueSetup::with_rogue_leader(Settings::log_only()).await;
        let [first, second, third] = setup.honest[..] else { panic!("expected three honest nodes") };
        let commit_blank_entry = async |leadership: &Leadership, node| {
            // Nobody votes for an entry that decides nothing, so nobody learns that the others have a different one.
            let (before, entry) =
                setup.branch.clone().append_unapplied(leadership.leader(), EntryPayload::Blank);
            let log_id = entry.log_id;
            let response =
                leadership.append_entries(node, Some(before), vec![entry], Some(log_id)).await.unwrap();
            assert_eq!(response.unwrap(), AppendResponse::Success);
            log_id
        };
        let leadership = setup.rogue.become_leader(setup.branch.last).await.unwrap();
        commit_blank_entry(&leadership, first).await;
        let log_id = commit_blank_entry(&leadership, second).await;
        drop(leadership);
        let second_reign = setup.rogue.become_leader(log_id).await.unwrap();
        commit_blank_entry(&second_reign, third).await;
        drop(second_reign);
        setup.assert_log_is_reset().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn entries_with_the_same_leaves_are_reconciled() {
    run_scenario(async || {
        let setup = RogueSetup::with_rogue_leader(Settings::log_only()).await;
        let third = setup.honest[2];
        let leadership = setup.rogue.become_leader(setup.branch.last).await.unwrap();
        let (identity, leader, now) = (&setup.rogue.identity, leadership.leader(), fairpost::now());
        let command = setup.withdrawal(&setup.seal());
        let mut branch = setup.branch.clone();
        let original = branch.append(identity, leader, now, std::slice::from_ref(&command)).unwrap();
        let duplicated =
            setup.branch.clone().append(identity, leader, now, &[command.clone(), command]).unwrap();
        assert_eq!(original.block.leaves, duplicated.block.leaves);
        let next = setup.append_withdrawal(&mut branch, &leadership);
        let first = setup.honest.iter().map(|node| {
            leadership.send_committed(*node, if *node == third { &duplicated } else { &original })
        });
        try_join_all(first).await.unwrap();
        try_join_all(setup.honest.iter().map(|node| leadership.send_committed(*node, &next))).await.unwrap();
        drop(leadership);
        setup.assert_log_is_reset().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn two_logs_that_quorums_signed_are_reconciled() {
    run_scenario(async || {
        let mut setup = RogueSetup::with_rogue_leader(Settings::log_only()).await;
        let [first, second, third] = setup.honest[..] else { panic!("expected three honest nodes") };
        let leadership = setup.rogue.become_leader(setup.branch.last).await.unwrap();
        let [one, other] = [(); 2].map(|()| setup.append_withdrawal(&mut setup.branch.clone(), &leadership));
        for (node, entry) in [(first, &one), (second, &one), (third, &other)] {
            leadership.send_committed(node, entry).await.unwrap();
        }
        setup.wait_applied(&setup.honest, one.block.sequence).await;
        setup.cluster.signal(second, "STOP").unwrap();
        // The first node sees that two members have signed another log, and so does the third. Both truncate.
        setup.send_rogue_vote(&other, &[first]).await;
        for node in [first, third] {
            let truncated = eventually("the node to abandon its branch", async || {
                (setup.abandoned_branch_count(node).await? > 0).then_some(())
            });
            truncated.await.unwrap_or_else(|error| panic!("{error:#}\n{}", setup.cluster.log(node)));
        }
        drop(leadership);
        setup.rogue.set_following(true);
        let min_size = one.block.log_size + 1;
        let signed = eventually("a longer log that another quorum has signed", async || {
            let size = setup.rogue.endorse_log(&setup.cluster, first, &[first, third]).await.ok();
            let size = size.filter(|size| *size >= min_size);
            if size.is_none() {
                // The resubmitted requests need not make the log longer, or end it with an entry that has votes.
                let command = [setup.withdrawal(&setup.seal())];
                for node in [first, third] {
                    let _ = setup.rogue.forward(&setup.cluster, node, &command).await;
                }
            }
            size
        });
        signed.await.unwrap_or_else(|error| panic!("{error:#}\n{}", setup.cluster.log(first)));
        setup.rogue.set_following(false);
        setup.cluster.signal(second, "CONT").unwrap();
        // Now a quorum has signed the second node's log too.
        setup.send_rogue_vote(&one, &[second]).await;
        setup.assert_log_is_reset().await;
    })
    .await;
}
