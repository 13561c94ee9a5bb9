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
    /// What this branch says next, by the leader of a reign: a withdrawal of a new mail.
    fn write(&self, branch: &mut LogBranch, reign: &Leadership) -> BranchEntry {
        let command = self.withdrawal(&self.seal());
        branch.append(&self.rogue.identity, reign.leader(), fairpost::now(), &[command]).unwrap()
    }

    /// The honest reset their log, and go on with the rogue silent.
    async fn begins_anew(&self) {
        let began = Instant::now();
        self.rogue.set_share_handler(|_, _| None);
        self.assert_available().await;
        println!("the others decide again after {:?}", began.elapsed());
        self.wait_for_equal_logs().await;
        for node in &self.honest {
            let era = self.cluster.status(*node).await.unwrap().era;
            assert!(era > 0, "node {node} goes on in the first era\n{}", self.cluster.log(*node));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_of_two_terms_at_one_index_are_reconciled() {
    run_scenario(async || {
        let stage = Stage::with_rogue_leader(Settings::log_only()).await;
        let [first, second, third] = stage.honest[..] else { panic!("three are honest") };
        let shows = async |reign: &Leadership, node| {
            // An entry that decides nothing: nobody signs it, and so nobody hears that others have something else.
            let (before, entry) = stage.branch.clone().append_unapplied(reign.leader(), EntryPayload::Blank);
            let place = entry.log_id;
            let taken = reign.append_entries(node, Some(before), vec![entry], Some(place)).await.unwrap();
            assert_eq!(taken.unwrap(), AppendResponse::Success);
            place
        };
        let reign = stage.rogue.become_leader(stage.branch.last).await.unwrap();
        shows(&reign, first).await;
        let place = shows(&reign, second).await;
        drop(reign);
        let again = stage.rogue.become_leader(place).await.unwrap();
        shows(&again, third).await;
        drop(again);
        stage.begins_anew().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_with_the_same_leaves_are_reconciled() {
    run_scenario(async || {
        let stage = Stage::with_rogue_leader(Settings::log_only()).await;
        let third = stage.honest[2];
        let reign = stage.rogue.become_leader(stage.branch.last).await.unwrap();
        let (identity, leader, now) = (&stage.rogue.identity, reign.leader(), fairpost::now());
        let command = stage.withdrawal(&stage.seal());
        let mut branch = stage.branch.clone();
        let once = branch.append(identity, leader, now, std::slice::from_ref(&command)).unwrap();
        let twice = stage.branch.clone().append(identity, leader, now, &[command.clone(), command]).unwrap();
        assert_eq!(once.block.leaves, twice.block.leaves);
        let next = stage.write(&mut branch, &reign);
        let first = stage
            .honest
            .iter()
            .map(|node| reign.send_committed(*node, if *node == third { &twice } else { &once }));
        try_join_all(first).await.unwrap();
        try_join_all(stage.honest.iter().map(|node| reign.send_committed(*node, &next))).await.unwrap();
        drop(reign);
        stage.begins_anew().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_logs_that_quorums_signed_are_reconciled() {
    run_scenario(async || {
        let mut stage = Stage::with_rogue_leader(Settings::log_only()).await;
        let [first, second, third] = stage.honest[..] else { panic!("three are honest") };
        let reign = stage.rogue.become_leader(stage.branch.last).await.unwrap();
        let [one, other] = [(); 2].map(|()| stage.write(&mut stage.branch.clone(), &reign));
        for (node, page) in [(first, &one), (second, &one), (third, &other)] {
            reign.send_committed(node, page).await.unwrap();
        }
        stage.wait_applied(&stage.honest, one.block.sequence).await;
        stage.cluster.signal(second, "STOP").unwrap();
        // The first hears of two others that have signed another log, as the third does: both go back.
        stage.send_rogue_vote(&other, &[first]).await;
        for node in [first, third] {
            let left =
                eventually("a node's going back", async || (stage.times_left(node).await? > 0).then_some(()));
            left.await.unwrap_or_else(|error| panic!("{error:#}\n{}", stage.cluster.log(node)));
        }
        drop(reign);
        stage.rogue.set_following(true);
        let longer = one.block.log_size + 1;
        let signed = eventually("a longer log that another quorum has signed", async || {
            let size = stage.rogue.endorse_log(&stage.cluster, first, &[first, third]).await.ok();
            let size = size.filter(|size| *size >= longer);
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
        // Now a quorum has signed what the second has, too.
        stage.send_rogue_vote(&one, &[second]).await;
        stage.begins_anew().await;
    })
    .await;
}
