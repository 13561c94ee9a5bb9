//! Tests that a Byzantine leader cannot obtain two tokens for one exchange by equivocating: sending different entries
//! or votes to different nodes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use fairpost::sealed_mail::SealedMail;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::Verdict;
use fairpost_proto::log_entry::{Command, NewRoundJustification};
use fairpost_tests::rogue::{BranchEntry, Leadership, LogBranch, not_injected};
use fairpost_tests::{Settings, eventually, rogue_cluster};

use super::{Stage, told};

/// How old an entry may be that a member votes for, where one is to come too late; in milliseconds.
const SKEW: u64 = 5000;

/// An exchange of which two nodes have the receipt, and the third, at the same place, the withdrawal.
struct Split {
    stage: Stage,
    reign: Leadership,
    sealed: SealedMail,
    /// Who has the receipt, the log that they have, and the entry.
    two: [usize; 2],
    released: (LogBranch, BranchEntry),
    /// Who has the withdrawal.
    third: usize,
    withdrawn: (LogBranch, BranchEntry),
}

impl Split {
    async fn shown() -> Self {
        let stage = Stage::usurped(Settings::default()).await;
        let reign = stage.rogue.elected(stage.branch.last).await.unwrap();
        let sealed = stage.seal();
        let (two, third) = ([stage.honest[0], stage.honest[1]], stage.honest[2]);
        let page = |command| {
            let mut branch = stage.branch.clone();
            let page = branch.add(&stage.rogue.identity, reign.leader(), fairpost::now(), &[command]);
            (branch, page.unwrap())
        };
        let (released, withdrawn) = (page(stage.receipt(&sealed)), page(stage.withdrawal(&sealed)));
        assert_eq!(released.1.id(), withdrawn.1.id(), "Raft can't tell them apart");
        for node in two {
            reign.show(node, &released.1).await.unwrap();
        }
        reign.show(third, &withdrawn.1).await.unwrap();
        Self { stage, reign, sealed, two, released, third, withdrawn }
    }

    /// From now on gives its share of both tokens to whoever asks.
    fn give_both(&self) {
        let (secret, third) = (self.stage.rogue.secret().clone(), self.third);
        self.stage.rogue.give(move |asker, exchange| {
            let verdict = if usize::from(asker) == third { Verdict::Withdrawn } else { Verdict::Released };
            Some((verdict, secret.share(verdict, exchange).to_bytes().to_vec()))
        });
    }

    /// Lends its vote and its share to the two that have the receipt.
    async fn lend_to_two(&self) {
        let rogue_cluster::RogueCluster { cluster, rogue, .. } = &*self.stage;
        let vote = rogue.vote_for(&self.released.1);
        for node in self.two {
            rogue.cast(cluster, node, std::slice::from_ref(&vote)).await.unwrap();
        }
    }

    /// And to the one that has the withdrawal.
    async fn lend_to_third(&self) {
        let rogue_cluster::RogueCluster { cluster, rogue, .. } = &*self.stage;
        let vote = rogue.vote_for(&self.withdrawn.1);
        // It may be about to go back.
        let lent = eventually("the third's hearing of a vote", async || {
            rogue.cast(cluster, self.third, std::slice::from_ref(&vote)).await.ok()
        });
        lent.await.unwrap();
    }

    /// Falls silent as a leader; what must hold then, and that the cluster goes on: who has another log than the rest
    /// goes back.
    async fn ends(self, expected: &[Verdict]) {
        let Self { stage, reign, mut sealed, .. } = self;
        drop(reign);
        stage.decides_another().await;
        stage.holds(&mut sealed).await;
        let tokens = stage.tokens(&sealed).await;
        assert!(tokens.iter().all(|verdict| expected.contains(verdict)), "{tokens:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_elected_leader_that_lends_its_vote_to_both_sides_brings_about_one_token() {
    told(async || {
        let split = Box::pin(Split::shown()).await;
        split.give_both();
        split.lend_to_two().await;
        let made = eventually("the receipt's token", async || {
            let tokens = split.stage.tokens(&split.sealed).await;
            (!tokens.is_empty()).then_some(tokens)
        });
        assert_eq!(made.await.unwrap(), BTreeSet::from([Verdict::Released]));
        split.lend_to_third().await;
        Box::pin(split.ends(&[Verdict::Released])).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_elected_leader_that_lends_its_vote_to_the_lesser_side_first_brings_about_no_token_there() {
    told(async || {
        let split = Box::pin(Split::shown()).await;
        split.give_both();
        split.stage.decided(&split.two, split.released.1.block.sequence).await;
        // Its share alone, and no vote: two have the receipt and it, and yet no token.
        assert_eq!(split.stage.tokens(&split.sealed).await, BTreeSet::new());
        split.lend_to_third().await;
        let own =
            split.stage.rogue.share_of(&split.stage.cluster, split.third, split.sealed.exchange()).await;
        assert_eq!(own.unwrap().map(|(verdict, _)| verdict), None, "two votes are no certificate");
        split.lend_to_two().await;
        Box::pin(split.ends(&[Verdict::Released])).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vote_that_an_elected_leader_keeps_back_brings_about_no_second_token() {
    told(async || {
        let stage = Stage::usurped(Settings { skew_millis: SKEW, ..Settings::default() }).await;
        let reign = stage.rogue.elected(stage.branch.last).await.unwrap();
        let (mut sealed, mut branch) = (stage.seal(), stage.branch.clone());
        let mut add =
            |command| branch.add(&stage.rogue.identity, reign.leader(), fairpost::now(), &[command]).unwrap();
        let [one, other, third] = stage.honest[..] else { panic!("not four nodes") };

        // Two see the withdrawal in time, and the third too late to vote for it.
        let began = Instant::now();
        let withdrawn = add(stage.withdrawal(&sealed));
        let (first, next) = tokio::join!(reign.show(one, &withdrawn), reign.show(other, &withdrawn));
        first.and(next).unwrap();
        stage.decided(&[one, other], withdrawn.block.sequence).await;
        if began.elapsed() >= Duration::from_millis(SKEW) {
            not_injected("the first two may have seen the withdrawal too late as well").await;
        }
        tokio::time::sleep(Duration::from_millis(SKEW)).await;
        reign.show(third, &withdrawn).await.unwrap();

        let (exchange, second) = (sealed.exchange(), VotingRound::FIRST.next().unwrap());
        let mut statements = Vec::new();
        for node in stage.honest.iter().copied() {
            let stated = eventually("a statement", async || {
                stage.rogue.statement_of(&stage.cluster, node, exchange, second).await.ok()
            });
            statements.push(stated.await.unwrap());
        }
        // What one of them says is left out, though it has promised as well.
        statements.remove(1);
        statements.push(stage.rogue.state(exchange, second, None));
        statements.sort_by_key(|statement| *statement.signer());

        // The first round is certified by the vote that was kept back: too late, they have promised the second.
        let secret = stage.rogue.secret().clone();
        stage.rogue.give(move |_, exchange| {
            Some((Verdict::Withdrawn, secret.share(Verdict::Withdrawn, exchange).to_bytes().to_vec()))
        });
        stage.lend(&withdrawn, &[one, other]).await;
        for node in [one, other] {
            let certified = async || (stage.cluster.status(node).await.ok()?.uncertified == 0).then_some(());
            eventually("the first round's certificate", certified).await.unwrap();
        }
        let mut seen = stage.tokens(&sealed).await;

        // The second decides otherwise, by statements without a certificate.
        let refused = add(Command::Round(NewRoundJustification {
            nro: sealed.nro().bytes().to_vec(),
            statements: statements.iter().map(|signed| signed.bytes().to_vec()).collect(),
            receipt: None,
            withdrawal: None,
            refusal: evidence(stage.refusal(&sealed)),
        }));
        let [leaf] = refused.block.leaves[..] else { panic!("no second round: {:?}", refused.block) };
        assert_eq!((leaf.round, leaf.verdict), (second, Verdict::Refused));
        let (first, next) = tokio::join!(reign.show(other, &refused), reign.show(third, &refused));
        first.and(next).unwrap();
        stage.decided(&[other, third], refused.block.sequence).await;
        stage.lend(&refused, &[other, third]).await;
        eventually("the second round's token", async || {
            for node in [other, third] {
                stage.rogue.acknowledge(&stage.cluster, node, &leaf).await.ok()?;
            }
            seen.extend(stage.tokens(&sealed).await);
            seen.contains(&Verdict::Refused).then_some(())
        })
        .await
        .unwrap();
        assert_eq!(seen, BTreeSet::from([Verdict::Refused]), "never two");

        drop(reign);
        stage.decides_another().await;
        stage.holds(&mut sealed).await;
        assert_eq!(stage.tokens(&sealed).await, BTreeSet::from([Verdict::Refused]));
    })
    .await;
}

fn evidence(command: Command) -> Option<Vec<u8>> {
    match command {
        Command::Party(demand) => demand.evidence,
        _ => None,
    }
}
