//! Tests that invalid log entries from a Byzantine leader are rejected or have no effect.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use fairpost::seal;
use fairpost_node::consensus::message::{AppendResponse, Entry, EntryPayload, LogId, Membership, TypeConfig};
use fairpost_node::consensus::{Member, Proposal};
use fairpost_proto::ids::{ClusterId, Digest, Protocol, Span, Verdict};
use fairpost_proto::log_entry::{self, EntryHeader};
use fairpost_tests::rogue::{Leadership, LogBranch, raft_log_id};
use fairpost_tests::{Settings, eventually, open, test_mail};

use super::claims::assert_refused;
use super::{RogueSetup, run_scenario};

/// Short, so that an entry is soon too old.
const SKEW: Span = Span::from_seconds(3);

impl RogueSetup {
    /// Sends all honest nodes these entries, which they must refuse.
    async fn assert_all_refuse(
        &self,
        leadership: &Leadership,
        before: Option<LogId>,
        entries: Vec<Entry>,
        expected: &str,
    ) {
        self.assert_nodes_refuse(&self.honest, leadership, before, entries, expected).await;
    }

    /// Sends entries that prove misbehaviour to only one node. It then suspects the leader, and two suspicions would
    /// depose it.
    async fn assert_one_refuses(
        &self,
        leadership: &Leadership,
        before: Option<LogId>,
        entries: Vec<Entry>,
        expected: &str,
    ) {
        self.assert_nodes_refuse(&self.honest[..1], leadership, before, entries, expected).await;
    }

    async fn assert_nodes_refuse(
        &self,
        nodes: &[usize],
        leadership: &Leadership,
        before: Option<LogId>,
        entries: Vec<Entry>,
        expected: &str,
    ) {
        for node in nodes {
            assert_refused(
                leadership.append_entries(*node, before, entries.clone(), None).await.unwrap(),
                expected,
            );
        }
    }

    /// Commits on all honest nodes an entry that their ledgers do not apply.
    async fn commit_void_entry(
        &self,
        leadership: &Leadership,
        branch: &mut LogBranch,
        payload: EntryPayload<TypeConfig>,
    ) {
        let (before, entry) = branch.append_unapplied(leadership.leader(), payload);
        for node in &self.honest {
            let response =
                leadership.append_entries(*node, Some(before), vec![entry.clone()], Some(entry.log_id)).await;
            assert_eq!(response.unwrap(), Ok(AppendResponse::Success), "node {node}");
        }
    }

    /// Returns the last log indexes of the honest nodes.
    async fn last_indexes(&self) -> BTreeSet<u64> {
        let mut ends = BTreeSet::new();
        for node in &self.honest {
            ends.insert(self.cluster.status(*node).await.unwrap().last_log_index);
        }
        ends
    }
}

fn blank(log_id: LogId) -> Entry {
    Entry { log_id, payload: EntryPayload::Blank }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaders_invalid_entries_are_not_stored() {
    run_scenario(async || {
        let setup = RogueSetup::with_rogue_leader(Settings::default()).await;
        let mut branch = setup.branch.clone();
        let last = branch.last;
        let leadership = setup.rogue.become_leader(last).await.unwrap();
        let (term, own) = (leadership.vote.leader_id.term, setup.rogue.id());
        let at = |index| raft_log_id(term, own, index);

        // Entries that replace committed ones.
        let before = LogId { index: last.index - 1, ..last };
        setup
            .assert_all_refuse(
                &leadership,
                Some(before),
                vec![blank(at(last.index))],
                "conflicts with the log",
            )
            .await;
        setup.assert_all_refuse(&leadership, None, vec![blank(at(0))], "conflicts with the log").await;
        // Entries with a gap between them, and entries after a gap.
        let gap = vec![blank(at(last.index + 1)), blank(at(last.index + 3))];
        setup.assert_one_refuses(&leadership, Some(last), gap, "expected").await;
        for node in &setup.honest {
            let response = leadership.append_entries(
                *node,
                Some(at(last.index + 7)),
                vec![blank(at(last.index + 8))],
                None,
            );
            assert_eq!(response.await.unwrap(), Ok(AppendResponse::Conflict));
        }
        // An entry from a later term than the leader's.
        let later = vec![blank(raft_log_id(term + 1, own, last.index + 1))];
        setup.assert_one_refuses(&leadership, Some(last), later, "is out of term order").await;
        // Entries that change the membership.
        let members = |change: fn(&mut BTreeMap<u64, Member>)| {
            let all = (0..).zip(setup.cluster.trust.view().members());
            let mut nodes: BTreeMap<u64, Member> = all
                .map(|(id, member)| {
                    (id, Member { name: member.name.clone(), address: member.address.clone() })
                })
                .collect();
            change(&mut nodes);
            Membership::new(vec![nodes.keys().copied().collect()], nodes)
        };
        let foreign: [fn(&mut BTreeMap<u64, Member>); 3] = [
            |nodes| nodes.retain(|id, _| *id < 2),
            |nodes| drop(nodes.insert(4, Member::default())),
            |nodes| drop(nodes.insert(0, Member::default())),
        ];
        for change in foreign {
            let payload = EntryPayload::Membership(members(change));
            let entry = Entry { log_id: at(last.index + 1), payload };
            setup
                .assert_one_refuses(&leadership, Some(last), vec![entry], "differs from the cluster's signed")
                .await;
        }
        // An entry with a timestamp in the future.
        let sealed = setup.seal();
        let skew = setup.cluster.trust.view().parameters().skew;
        let future = fairpost::now().plus(skew).plus(Span::from_seconds(30));
        let future_entry = branch.clone().append(
            &setup.rogue.identity,
            leadership.leader(),
            future,
            &[setup.receipt(&sealed)],
        );
        setup
            .assert_all_refuse(
                &leadership,
                Some(last),
                vec![future_entry.unwrap().entry],
                "has the timestamp",
            )
            .await;
        assert_eq!(
            setup.last_indexes().await,
            BTreeSet::from([last.index]),
            "none of these entries is stored"
        );
        // A commit index beyond the end of the log.
        for node in &setup.honest {
            let response =
                leadership.append_entries(*node, Some(last), vec![], Some(at(last.index + 1000))).await;
            assert_eq!(response.unwrap(), Ok(AppendResponse::Success));
        }

        // Malformed entries, and those that do not continue this ledger, are stored but change nothing.
        let batch = log_entry::write_batch(&[setup.receipt(&sealed)]);
        let head = EntryHeader {
            cluster: setup.cluster.trust.cluster(),
            epoch: 0,
            term,
            sequence: branch.state.sequence + 1,
            previous: branch.state.header_digest,
            time: fairpost::now(),
            batch: Digest::of(&batch),
        };
        let (identity, leader) = (&setup.rogue.identity, leadership.leader());
        let heads = [
            EntryHeader { cluster: ClusterId::new([7; 32]), ..head },
            EntryHeader { epoch: 7, ..head },
            EntryHeader { sequence: head.sequence + 1, ..head },
            EntryHeader { sequence: 0, ..head },
            EntryHeader { previous: Digest::of(b"another"), ..head },
        ];
        setup
            .commit_void_entry(
                &leadership,
                &mut branch,
                EntryPayload::Normal(Proposal(Bytes::from_static(b"none"))),
            )
            .await;
        for head in heads {
            let bytes = log_entry::write(&setup.rogue.sign_header(head), &batch);
            setup
                .commit_void_entry(&leadership, &mut branch, EntryPayload::Normal(Proposal(bytes.into())))
                .await;
        }
        assert_eq!(setup.obtainable_tokens(&sealed).await, BTreeSet::new());
        // A valid entry still takes effect afterwards.
        let entry = branch.append(identity, leader, fairpost::now(), &[setup.receipt(&sealed)]).unwrap();
        for node in &setup.honest {
            leadership.send_committed(*node, &entry).await.unwrap();
        }
        let obtainable = eventually("a token", async || {
            let tokens = setup.obtainable_tokens(&sealed).await;
            (!tokens.is_empty()).then_some(tokens)
        });
        assert_eq!(obtainable.await.unwrap(), BTreeSet::from([Verdict::Released]));
        drop(leadership);
        let mut sealed = sealed;
        setup.assert_invariants(&mut sealed).await;
        setup.assert_available().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_backdated_entry_gets_no_vote_and_its_exchange_is_still_decided() {
    run_scenario(async || {
        let setup =
            RogueSetup::with_rogue_leader(Settings { skew_millis: SKEW.millis(), ..Settings::default() })
                .await;
        let mut branch = setup.branch.clone();
        let leadership = setup.rogue.become_leader(branch.last).await.unwrap();
        // An entry cannot be older than its predecessor, so wait until that one is older than the skew.
        let old = branch.state.time.plus(SKEW).plus(Span::from_seconds(1));
        eventually("the last entry to be older than the skew", async || {
            (fairpost::now() > old).then_some(())
        })
        .await
        .unwrap();
        // The mail is backdated too. The ledger rejects a mail that is newer than its entry, which leaves no vote to
        // refuse.
        let time = branch.state.time;
        let options =
            seal::Options { protocol: Protocol::Cmp2, lifetime: Span::from_seconds(3600), now: Some(time) };
        let mut sealed = setup.people.seal_with(&setup.cluster.trust, options).unwrap();
        let commands = [setup.receipt(&sealed)];
        let entry =
            branch.clone().append(&setup.rogue.identity, leadership.leader(), time, &commands).unwrap();
        assert_eq!(entry.block.leaves.len(), 1, "the ledger records the receipt");
        for node in &setup.honest {
            leadership.send_committed(*node, &entry).await.unwrap();
        }
        setup.wait_applied(&setup.honest, entry.block.sequence).await;
        let vote = setup.rogue.vote_for_entry(&entry);
        for node in &setup.honest {
            setup.rogue.cast_votes(&setup.cluster, *node, std::slice::from_ref(&vote)).await.unwrap();
            let expected = "refusing to vote";
            eventually(&format!("node {node} to log {expected:?}"), async || {
                setup.cluster.log(*node).contains(expected).then_some(())
            })
            .await
            .unwrap();
        }
        assert_eq!(setup.obtainable_tokens(&sealed).await, BTreeSet::new());

        // The rogue sends another entry for the same index. Raft keeps the first, and the two convict the leader.
        let witness_node = setup.honest[0];
        let time = fairpost::now();
        let other = branch.append(&setup.rogue.identity, leadership.leader(), time, &commands).unwrap();
        assert_eq!(other.id(), entry.id());
        eventually("the leader's conviction", async || {
            match leadership
                .append_entries(witness_node, Some(other.prev_log_id), vec![other.entry.clone()], None)
                .await
                .unwrap()
            {
                Ok(AppendResponse::Success) => None,
                answer => {
                    assert_refused(answer, "is proven to be Byzantine");
                    Some(())
                }
            }
        })
        .await
        .unwrap();
        drop(leadership);
        // A later round decides, based on when the members first saw the receipt.
        let opened = open(&setup.client(witness_node), &setup.people, &mut sealed).await;
        assert_eq!(
            opened.unwrap_or_else(|error| panic!("{error:#}\n{}", setup.cluster.log(witness_node))),
            test_mail()
        );
        setup.assert_invariants(&mut sealed).await;
        setup.assert_available().await;
    })
    .await;
}
