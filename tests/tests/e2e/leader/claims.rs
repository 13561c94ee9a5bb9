//! Tests that a Byzantine member cannot claim leadership without a majority, or disrupt elections with inflated terms.

use std::collections::BTreeMap;

use bytes::Bytes;
use fairpost_node::consensus::message::{self, AppendRequest, ElectionRequest, LogId, Vote};
use fairpost_node::consensus::message_filter::AHEAD;
use fairpost_node::consensus::transport::Error;
use fairpost_proto::cose::Signed;
use fairpost_proto::election_vote::VoteGrant;
use fairpost_tests::rogue::{append, raft_log_id, request_vote};
use fairpost_tests::{Settings, eventually};

use super::{RogueSetup, run_scenario};

/// A term that no honest election reaches in a test.
const IMPLAUSIBLE_TERM: u64 = 1000;

/// Asserts that a node has rejected a message with a reason that contains `expected`, ignoring case.
pub(super) fn assert_refused<T: std::fmt::Debug>(answer: Result<T, Error>, expected: &str) {
    match answer {
        Err(Error::Refused(reason)) if reason.to_lowercase().contains(&expected.to_lowercase()) => {}
        other => panic!("expected a refusal that says {expected:?}: {other:?}"),
    }
}

impl RogueSetup {
    /// Sends a heartbeat with this vote, and these vote grants as proof of the election.
    async fn send_heartbeat(
        &self,
        node: usize,
        vote: Vote,
        grants: Bytes,
    ) -> Result<message::AppendResponse, Error> {
        let heartbeat = AppendRequest { vote, prev_log_id: None, entries: vec![], leader_commit: None };
        append(&self.rogue.transport, node as u64, &heartbeat, grants).await
    }

    /// Signs a vote grant for the rogue in the name of another member.
    fn forge_grant(&self, name: usize, term: u64) -> Bytes {
        let view = self.cluster.trust.view();
        let [candidate, voter] =
            [self.rogue.id() as usize, name].map(|member| view.members()[member].key_id());
        let grant = VoteGrant { cluster: view.cluster(), epoch: view.epoch(), term, candidate };
        Bytes::copy_from_slice(Signed::sign(grant, voter, &self.rogue.identity).bytes())
    }

    /// Waits until the honest nodes follow one of themselves, and asserts that their terms stay plausible.
    async fn wait_for_honest_leader(&self) {
        let names: Vec<_> = self.honest.iter().map(|node| self.cluster.nodes[*node].name.clone()).collect();
        for node in &self.honest {
            eventually("an honest leader", async || {
                let status = self.cluster.status(*node).await.ok()?;
                assert!(status.term < IMPLAUSIBLE_TERM, "{status:?}");
                names.contains(&status.leader).then_some(())
            })
            .await
            .unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_majority_of_grants_is_not_followed() {
    run_scenario(async || {
        let setup = RogueSetup::without_leader(Settings::default()).await;
        let (rogue, own_id) = (&setup.rogue, setup.rogue.id());
        let (first, second) = (setup.honest[0], setup.honest[1]);
        // The rogue has one real grant and its own, which is no majority.
        let real_grant = setup.grant.clone().unwrap();
        let term = Signed::<VoteGrant>::parse(&real_grant).unwrap().payload().term;
        let encode_grants = |grants: &[(usize, Bytes)]| {
            let grants: BTreeMap<u64, Bytes> =
                grants.iter().map(|(node, grant)| (*node as u64, grant.clone())).collect();
            message::write_grants(&grants).unwrap()
        };
        let own_index = own_id as usize;
        let minority = encode_grants(&[(own_index, rogue.sign_own_grant(term)), (first, real_grant.clone())]);
        for node in [first, second] {
            assert_refused(
                setup.send_heartbeat(node, Vote::new_committed(term, own_id), minority.clone()).await,
                "presents 2 signed vote grants",
            );
            assert_refused(
                setup.send_heartbeat(node, Vote::new_committed(term, own_id), Bytes::new()).await,
                "presents 0 signed vote grants",
            );
        }
        let forged = encode_grants(&[
            (own_index, rogue.sign_own_grant(term)),
            (first, real_grant.clone()),
            (second, setup.forge_grant(second, term)),
        ]);
        assert_refused(setup.send_heartbeat(first, Vote::new_committed(term, own_id), forged).await, "grant");
        // A grant is valid neither in another term nor under another member's name.
        let later = term + 5;
        let stale = encode_grants(&[
            (own_index, rogue.sign_own_grant(later)),
            (first, real_grant.clone()),
            (second, setup.forge_grant(second, later)),
        ]);
        assert_refused(
            setup.send_heartbeat(second, Vote::new_committed(later, own_id), stale).await,
            "grant",
        );
        let renamed = encode_grants(&[
            (own_index, rogue.sign_own_grant(term)),
            (first, real_grant.clone()),
            (second, real_grant),
        ]);
        assert_refused(
            setup.send_heartbeat(second, Vote::new_committed(term, own_id), renamed).await,
            "grant",
        );
        setup.wait_for_honest_leader().await;
        setup.assert_available().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn no_term_claimed_by_a_rogue_blocks_elections() {
    run_scenario(async || {
        let mut setup = RogueSetup::with_rogue_follower(Settings::default()).await;
        let own_id = setup.rogue.id();
        let last = setup.branch.last;
        let far_term = last.leader_id.term + 2 * AHEAD;
        for node in setup.honest.clone() {
            for term in [u64::MAX, far_term] {
                let request = ElectionRequest { vote: Vote::new(term, own_id), last_log_id: Some(last) };
                assert_refused(request_vote(&setup.rogue.transport, node as u64, &request).await, "the term");
            }
            let response =
                setup.send_heartbeat(node, Vote::new_committed(u64::MAX, own_id), Bytes::new()).await;
            assert_refused(response, "the term");
            let request = ElectionRequest {
                vote: Vote::new(2, own_id),
                last_log_id: Some(raft_log_id(u64::MAX, own_id, last.index)),
            };
            assert_refused(
                request_vote(&setup.rogue.transport, node as u64, &request).await,
                "is 18446744073709551615",
            );
            let request = ElectionRequest { last_log_id: Some(LogId { index: u64::MAX, ..last }), ..request };
            assert_refused(
                request_vote(&setup.rogue.transport, node as u64, &request).await,
                "is 18446744073709551615",
            );
        }
        // The rogue answers the leader's appends with inflated terms.
        for vote in
            [Vote::new(u64::MAX, own_id), Vote::new_committed(u64::MAX, own_id), Vote::new(far_term, own_id)]
        {
            let before = setup.rogue.higher_vote_count();
            setup.rogue.set_higher_vote(Some(vote));
            eventually("the leader's appends to the rogue", async || {
                (setup.rogue.higher_vote_count() > before + 3).then_some(())
            })
            .await
            .unwrap();
        }
        setup.assert_available().await;

        // It also answers candidates that way. Two honest votes are no majority, so they keep asking it.
        setup.rogue.set_higher_vote(Some(Vote::new_committed(u64::MAX, own_id)));
        let leader = setup.cluster.leader_among(&setup.honest).await.unwrap();
        setup.cluster.signal(leader, "STOP").unwrap();
        let followers: Vec<_> = setup.honest.iter().copied().filter(|node| *node != leader).collect();
        let candidacy = eventually("a candidate", async || {
            for node in &followers {
                let status = setup.cluster.status(*node).await.ok()?;
                assert!(status.term < IMPLAUSIBLE_TERM, "{status:?}");
                if status.role == "candidate" {
                    return Some(setup.rogue.higher_vote_count());
                }
            }
            None
        });
        let before = candidacy.await.unwrap();
        eventually("the candidates' vote requests to the rogue", async || {
            (setup.rogue.higher_vote_count() > before + 1).then_some(())
        })
        .await
        .unwrap();
        setup.cluster.signal(leader, "CONT").unwrap();
        setup.wait_for_honest_leader().await;
        setup.assert_available().await;
    })
    .await;
}
