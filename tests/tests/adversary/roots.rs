//! Tests that a Byzantine member is blamed for equivocation if it signs different evidence log roots for different
//! nodes.

use fairpost_proto::ids::{Digest, Verdict};
use fairpost_proto::vote::Vote;
use fairpost_tests::{eventually, open};

use crate::cell::{Ally, Role, Trace, run_cells};

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_signs_conflicting_roots_is_convicted() {
    run_cells("roots", Role::Follower, &[Ally::Nobody], async |setup, _, _| {
        let (rogue, mut sealed) = (&setup.rogue, setup.seal()?);
        open(&setup.client(setup.honest[0])?, &setup.people, &mut sealed).await?;
        let sequence = setup.cluster.status(setup.honest[0]).await?.sequence;
        let (vote, leaves) = rogue.fetch_vote(&setup.cluster, setup.honest[0], sequence).await?;
        let name = setup.rogue_name();
        // Each node gets a vote for a different root, and the last node then gets all of them.
        let mut votes = Vec::new();
        for (index, node) in setup.honest.iter().enumerate() {
            let log_root = Digest::of(&[index as u8]);
            let number = 2_000_000 + index as u64;
            let other = rogue.sign_vote(Vote { log_root, number, ..*vote.payload() });
            votes.push((other, leaves.clone()));
            rogue.cast_votes(&setup.cluster, *node, &votes[index..]).await?;
        }
        rogue.cast_votes(&setup.cluster, setup.honest[2], &votes).await?;
        eventually("a conviction", async || {
            let status = setup.cluster.status(setup.honest[2]).await.ok()?;
            status.blamed.contains(&name).then_some(())
        })
        .await?;
        // The rogue also equivocates about logs that nobody has, which must make no node abandon its branch.
        for size in [1, 1 << 40] {
            let number = 3_000_000 + size;
            let vote = Vote { log_size: size, sequence: size, number, ..*vote.payload() };
            let both = [rogue.sign_vote(vote), rogue.sign_vote(Vote { log_root: Digest::of(b"x"), ..vote })];
            for node in &setup.honest {
                let both: Vec<_> = both.iter().map(|vote| (vote.clone(), leaves.clone())).collect();
                rogue.cast_votes(&setup.cluster, *node, &both).await?;
            }
        }
        let metrics_of = async |node: usize| setup.cluster.metrics(node).await;
        for node in &setup.honest {
            let metrics = metrics_of(*node).await?;
            let abandoned_branches =
                metrics.lines().find(|line| line.starts_with("fairpost_branches_left_total "));
            anyhow::ensure!(
                abandoned_branches.is_none_or(|line| line.ends_with(" 0")),
                "node {node}: {abandoned_branches:?}"
            );
        }
        Ok(Trace { party_verdicts: vec![(sealed.exchange(), Verdict::Released)], mails: vec![sealed] })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn a_leader_that_signs_conflicting_roots_is_convicted_and_gets_one_token() {
    run_cells("roots", Role::Leader, &[Ally::Recipient], async |setup, _, _| {
        let sealed = setup.seal()?;
        let leadership = setup.rogue.become_leader(setup.branch.last).await?;
        let entry = setup.next_entry(&leadership, setup.receipt(&sealed)?)?;
        for node in &setup.honest {
            leadership.send_committed(*node, &entry).await?;
        }
        setup.wait_applied(&setup.honest, entry.block.sequence).await?;
        let block = &entry.block;
        let (one, rest) = setup.honest.split_first().unwrap();
        let other = setup.rogue.vote_for_leaves(
            block.sequence,
            (block.log_size, Digest::of(b"another log")),
            &block.leaves,
        );
        setup.rogue.cast_votes(&setup.cluster, *one, std::slice::from_ref(&other)).await?;
        setup.send_rogue_vote(&entry, rest).await?;
        // Finally, the first node gets the conflicting vote too.
        setup.send_rogue_vote(&entry, &[*one]).await?;
        let name = setup.rogue_name();
        eventually("a conviction", async || {
            let status = setup.cluster.status(*one).await.ok()?;
            status.blamed.contains(&name).then_some(())
        })
        .await?;
        drop(leadership);
        Ok(Trace::from_mails([sealed]))
    })
    .await;
}
