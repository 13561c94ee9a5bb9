//! Tests that a Byzantine follower cannot reverse a release: it withholds its vote, share and acknowledgement until the
//! recipient has decrypted the mail, and then gives them for a withdrawal.

use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, Verdict};
use fairpost_tests::rogue::{raft_log_id, request_vote};
use fairpost_tests::{eventually, open, prove, test_mail};

use crate::cell::{Ally, Role, Trace, run_cells};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci, long: slow"]
async fn a_followers_late_vote_cannot_reverse_a_release() {
    run_cells("late votes", Role::Follower, &[Ally::Nobody, Ally::Sender], async |setup, ally, _| {
        let (mut trace, rogue) = (Trace::default(), &setup.rogue);
        let key_share = rogue.key_share().clone();
        rogue.set_share_handler(|_, _| None);
        let (contact, mut sealed) = (setup.honest[0], setup.seal()?);
        let opened = open(&setup.client(contact)?, &setup.people, &mut sealed).await?;
        anyhow::ensure!(opened == test_mail(), "the opened mail differs from the original");
        trace.party_verdicts.push((sealed.exchange(), Verdict::Released));
        let sequence = setup.cluster.status(contact).await?.sequence;
        // Only now does the rogue vote for a withdrawal. It also acknowledges it, and gives its share for it.
        let time = fairpost::now();
        let nro = sealed.nro().digest();
        for round in [VotingRound::FIRST, VotingRound::FIRST.next().unwrap()] {
            let evidence = Some(Digest::of(b"a withdrawal"));
            let verdict = Verdict::Withdrawn;
            let leaf = Leaf { exchange: sealed.exchange(), round, verdict, time, nro, evidence };
            let vote = rogue.vote_for_leaves(sequence, (sequence, Digest::of(b"another log")), &[leaf]);
            for node in &setup.honest {
                rogue.cast_votes(&setup.cluster, *node, std::slice::from_ref(&vote)).await?;
                if round != VotingRound::FIRST {
                    rogue.acknowledge(&setup.cluster, *node, &leaf).await?;
                }
                // A node issues no statement for a decided exchange.
                let next = round.next().unwrap();
                let statement = rogue.fetch_statement(&setup.cluster, *node, sealed.exchange(), next).await;
                anyhow::ensure!(statement.is_err(), "node {node} issued {statement:?}");
            }
        }
        rogue.set_share_handler(move |_, exchange| {
            let share = key_share.share(Verdict::Withdrawn, exchange).to_bytes().to_vec();
            Some((Verdict::Withdrawn, share))
        });
        if ally == Ally::Sender {
            for node in &setup.honest {
                let outcome = setup.client(*node)?.withdraw(&setup.people.sender, &sealed).await?;
                trace.party_verdicts.push((sealed.exchange(), outcome.verdict));
            }
        }
        let tokens = setup.obtainable_tokens(&sealed).await?;
        anyhow::ensure!(tokens.iter().eq([&Verdict::Released]), "{tokens:?}");
        let report = prove(&setup.client(setup.honest[1])?, &setup.people, &mut sealed).await?;
        anyhow::ensure!(report.verdict == Verdict::Released, "{}", report.verdict);
        // The rogue is not elected with a log that ends before the release.
        let stale_log_id = raft_log_id(setup.branch.last.leader_id.term, rogue.id(), 1);
        let request = fairpost_node::consensus::message::ElectionRequest {
            vote: fairpost_node::consensus::message::Vote::new(stale_log_id.leader_id.term + 1, rogue.id()),
            last_log_id: Some(stale_log_id),
        };
        for node in &setup.honest {
            let ask = async || {
                let response = request_vote(&rogue.transport, *node as u64, &request).await;
                response.inspect_err(|error| println!("node {node}: {error}")).ok()
            };
            let (response, _) = eventually("the node's response to the rogue's vote request", ask).await?;
            anyhow::ensure!(!response.vote_granted, "node {node} elects a log that ends too early");
        }
        trace.mails.push(sealed);
        Ok(trace)
    })
    .await;
}
