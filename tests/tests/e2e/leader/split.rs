//! Tests that a Byzantine leader cannot obtain two tokens for one exchange by equivocating: sending different entries
//! or votes to different nodes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use fairpost::SealedMail;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::Verdict;
use fairpost_proto::log_entry::{Command, NewRoundJustification};
use fairpost_tests::rogue::{BranchEntry, Leadership, LogBranch, restart_scenario};
use fairpost_tests::{Settings, eventually, rogue_cluster};

use super::{RogueSetup, run_scenario};

/// The maximum age of an entry that a member votes for, in the test in which one arrives too late.
const SKEW_MILLIS: u64 = 5000;

/// An exchange for which two nodes have the receipt, and the third has the withdrawal at the same index.
struct Split {
    setup: RogueSetup,
    leadership: Leadership,
    sealed: SealedMail,
    /// The nodes that have the receipt.
    majority: [usize; 2],
    released: (LogBranch, BranchEntry),
    /// The node that has the withdrawal.
    minority: usize,
    withdrawn: (LogBranch, BranchEntry),
}

impl Split {
    async fn start() -> Self {
        let setup = RogueSetup::with_rogue_leader(Settings::default()).await;
        let leadership = setup.rogue.become_leader(setup.branch.last).await.unwrap();
        let sealed = setup.seal();
        let (majority, minority) = ([setup.honest[0], setup.honest[1]], setup.honest[2]);
        let entry = |command| {
            let mut branch = setup.branch.clone();
            let entry =
                branch.append(&setup.rogue.identity, leadership.leader(), fairpost::now(), &[command]);
            (branch, entry.unwrap())
        };
        let (released, withdrawn) = (entry(setup.receipt(&sealed)), entry(setup.withdrawal(&sealed)));
        assert_eq!(released.1.id(), withdrawn.1.id(), "Raft can't tell them apart");
        for node in majority {
            leadership.send_committed(node, &released.1).await.unwrap();
        }
        leadership.send_committed(minority, &withdrawn.1).await.unwrap();
        Self { setup, leadership, sealed, majority, released, minority, withdrawn }
    }

    /// Makes the rogue give each node its signature share for the verdict on that node's branch.
    fn give_conflicting_shares(&self) {
        let (key_share, minority) = (self.setup.rogue.key_share().clone(), self.minority);
        self.setup.rogue.set_share_handler(move |caller, exchange| {
            let verdict =
                if usize::from(caller) == minority { Verdict::Withdrawn } else { Verdict::Released };
            Some((verdict, key_share.share(verdict, exchange).to_bytes().to_vec()))
        });
    }

    async fn send_vote_to_majority(&self) {
        let rogue_cluster::RogueCluster { cluster, rogue, .. } = &*self.setup;
        let vote = rogue.vote_for_entry(&self.released.1);
        for node in self.majority {
            rogue.cast_votes(cluster, node, std::slice::from_ref(&vote)).await.unwrap();
        }
    }

    async fn send_vote_to_minority(&self) {
        let rogue_cluster::RogueCluster { cluster, rogue, .. } = &*self.setup;
        let vote = rogue.vote_for_entry(&self.withdrawn.1);
        // The node may be unavailable while it truncates its log.
        let delivered = eventually("the third node to accept the rogue's vote", async || {
            rogue.cast_votes(cluster, self.minority, std::slice::from_ref(&vote)).await.ok()
        });
        delivered.await.unwrap();
    }

    /// Makes the rogue fall silent. Checks the invariants, that the cluster recovers from the fork, and that only the
    /// `expected` verdicts have a token.
    async fn resign_and_check(self, expected: &[Verdict]) {
        let Self { setup, leadership, mut sealed, .. } = self;
        drop(leadership);
        setup.assert_available().await;
        setup.assert_invariants(&mut sealed).await;
        let tokens = setup.obtainable_tokens(&sealed).await;
        assert!(tokens.iter().all(|verdict| expected.contains(verdict)), "{tokens:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_votes_on_both_branches_gets_one_token() {
    run_scenario(async || {
        let split = Box::pin(Split::start()).await;
        split.give_conflicting_shares();
        split.send_vote_to_majority().await;
        let obtainable = eventually("the receipt's token", async || {
            let tokens = split.setup.obtainable_tokens(&split.sealed).await;
            (!tokens.is_empty()).then_some(tokens)
        });
        assert_eq!(obtainable.await.unwrap(), BTreeSet::from([Verdict::Released]));
        split.send_vote_to_minority().await;
        Box::pin(split.resign_and_check(&[Verdict::Released])).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_votes_on_the_minority_branch_first_gets_no_token_there() {
    run_scenario(async || {
        let split = Box::pin(Split::start()).await;
        split.give_conflicting_shares();
        split.setup.wait_applied(&split.majority, split.released.1.block.sequence).await;
        // Without the rogue's vote there is no token, although two nodes have the receipt and it gives its share.
        assert_eq!(split.setup.obtainable_tokens(&split.sealed).await, BTreeSet::new());
        split.send_vote_to_minority().await;
        let minority_share = split
            .setup
            .rogue
            .fetch_share(&split.setup.cluster, split.minority, split.sealed.exchange())
            .await;
        assert_eq!(minority_share.unwrap().map(|(verdict, _)| verdict), None, "two votes are no certificate");
        split.send_vote_to_majority().await;
        Box::pin(split.resign_and_check(&[Verdict::Released])).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaders_withheld_vote_yields_no_second_token() {
    run_scenario(async || {
        let setup =
            RogueSetup::with_rogue_leader(Settings { skew_millis: SKEW_MILLIS, ..Settings::default() }).await;
        let leadership = setup.rogue.become_leader(setup.branch.last).await.unwrap();
        let (mut sealed, mut branch) = (setup.seal(), setup.branch.clone());
        let mut append = |command| {
            branch.append(&setup.rogue.identity, leadership.leader(), fairpost::now(), &[command]).unwrap()
        };
        let [one, other, third] = setup.honest[..] else { panic!("expected three honest nodes") };

        // Two nodes see the withdrawal in time, and the third too late to vote for it.
        let started_at = Instant::now();
        let withdrawn = append(setup.withdrawal(&sealed));
        let (first, next) = tokio::join!(
            leadership.send_committed(one, &withdrawn),
            leadership.send_committed(other, &withdrawn)
        );
        first.and(next).unwrap();
        setup.wait_applied(&[one, other], withdrawn.block.sequence).await;
        if started_at.elapsed() >= Duration::from_millis(SKEW_MILLIS) {
            restart_scenario("the first two may have seen the withdrawal too late as well").await;
        }
        tokio::time::sleep(Duration::from_millis(SKEW_MILLIS)).await;
        leadership.send_committed(third, &withdrawn).await.unwrap();

        let (exchange, second_round) = (sealed.exchange(), VotingRound::FIRST.next().unwrap());
        let mut statements = Vec::new();
        for node in setup.honest.iter().copied() {
            let statement = eventually("a statement", async || {
                setup.rogue.fetch_statement(&setup.cluster, node, exchange, second_round).await.ok()
            });
            statements.push(statement.await.unwrap());
        }
        // The rogue leaves out one member's statement, although that member has promised the second round too.
        statements.remove(1);
        statements.push(setup.rogue.sign_statement(exchange, second_round, None));
        statements.sort_by_key(|statement| *statement.signer());

        // The withheld vote now certifies the first round, but the members have already promised the second.
        let key_share = setup.rogue.key_share().clone();
        setup.rogue.set_share_handler(move |_, exchange| {
            Some((Verdict::Withdrawn, key_share.share(Verdict::Withdrawn, exchange).to_bytes().to_vec()))
        });
        setup.send_rogue_vote(&withdrawn, &[one, other]).await;
        for node in [one, other] {
            let certified = async || (setup.cluster.status(node).await.ok()?.uncertified == 0).then_some(());
            eventually("the first round's certificate", certified).await.unwrap();
        }
        let mut tokens = setup.obtainable_tokens(&sealed).await;

        // The second round decides differently, based on statements that report no certificate.
        let refused = append(Command::Round(NewRoundJustification {
            nro: sealed.nro().bytes().to_vec(),
            statements: statements.iter().map(|signed| signed.bytes().to_vec()).collect(),
            receipt: None,
            withdrawal: None,
            refusal: evidence(setup.refusal(&sealed)),
        }));
        let [leaf] = refused.block.leaves[..] else { panic!("no second round: {:?}", refused.block) };
        assert_eq!((leaf.round, leaf.verdict), (second_round, Verdict::Refused));
        let (first, next) = tokio::join!(
            leadership.send_committed(other, &refused),
            leadership.send_committed(third, &refused)
        );
        first.and(next).unwrap();
        setup.wait_applied(&[other, third], refused.block.sequence).await;
        setup.send_rogue_vote(&refused, &[other, third]).await;
        eventually("the second round's token", async || {
            for node in [other, third] {
                setup.rogue.acknowledge(&setup.cluster, node, &leaf).await.ok()?;
            }
            tokens.extend(setup.obtainable_tokens(&sealed).await);
            tokens.contains(&Verdict::Refused).then_some(())
        })
        .await
        .unwrap();
        assert_eq!(tokens, BTreeSet::from([Verdict::Refused]), "only one verdict has a token");

        drop(leadership);
        setup.assert_available().await;
        setup.assert_invariants(&mut sealed).await;
        assert_eq!(setup.obtainable_tokens(&sealed).await, BTreeSet::from([Verdict::Refused]));
    })
    .await;
}

fn evidence(command: Command) -> Option<Vec<u8>> {
    match command {
        Command::Party(party_command) => party_command.evidence,
        _ => None,
    }
}
