//! Tests that the honest nodes converge on one log after a Byzantine leader has forked it and fallen silent.

use std::collections::BTreeSet;

use fairpost::SealedMail;
use fairpost_api::v1::State;
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::{Settings, eventually, prove, run};
use futures::future::try_join_all;
use serde_json::Value;

use super::{RogueSetup, run_scenario};

/// A cluster with a fork, the mail on which its logs differ, and the mails that only the third node has.
type Forked = (RogueSetup, SealedMail, Vec<SealedMail>);

/// Forks the log: at one index, the three honest nodes get entries with these `verdicts` for the same mail.
///
/// The third node alone then gets an entry for each of `extra_verdicts`: a new mail's withdrawal, or its receipt just
/// before the deadline. If `rogue_votes`, the rogue also sends the first two nodes its vote for their entries.
async fn fork_log(verdicts: [Verdict; 3], extra_verdicts: &[Verdict], rogue_votes: bool) -> Forked {
    let setup = RogueSetup::with_rogue_leader(Settings::default()).await;
    let leadership = setup.rogue.become_leader(setup.branch.last).await.unwrap();
    let (sealed, mut third_only) = (setup.seal(), Vec::new());
    let (identity, leader, now) = (&setup.rogue.identity, leadership.leader(), fairpost::now());
    for (node, verdict) in setup.honest.iter().zip(verdicts) {
        let command = match verdict {
            Verdict::Released => setup.receipt(&sealed),
            Verdict::Refused => setup.refusal(&sealed),
            _ => setup.withdrawal(&sealed),
        };
        let mut branch = setup.branch.clone();
        let entry = branch.append(identity, leader, now, &[command]).unwrap();
        leadership.send_committed(*node, &entry).await.unwrap();
        if rogue_votes && *node != setup.honest[2] {
            setup.wait_applied(&[*node], entry.block.sequence).await;
            let vote = setup.rogue.vote_for_entry(&entry);
            setup.rogue.cast_votes(&setup.cluster, *node, &[vote]).await.unwrap();
        }
        if *node == setup.honest[2] {
            for verdict in extra_verdicts {
                let released = *verdict == Verdict::Released;
                let lifetime = Span::from_seconds(if released { 1 } else { 3600 });
                let sealed = setup.people.seal(&setup.cluster, Protocol::Cmp2, lifetime).unwrap();
                let command = if released { setup.receipt(&sealed) } else { setup.withdrawal(&sealed) };
                // Sending the earlier entries may have been slow, and an entry much older than its mail would decide
                // nothing.
                let time = now.max(sealed.terms().created);
                third_only.push(sealed);
                let entry = branch.append(identity, leader, time, &[command]).unwrap();
                leadership.send_committed(*node, &entry).await.unwrap();
            }
        }
    }
    (setup, sealed, third_only)
}

impl RogueSetup {
    /// Returns how many times a node has abandoned a branch of a forked log, or `None` if the node does not answer.
    pub(super) async fn abandoned_branch_count(&self, node: usize) -> Option<u64> {
        let metrics = self.cluster.metrics(node).await.ok()?;
        let count = metrics.lines().find_map(|line| line.strip_prefix("fairpost_branches_left_total "));
        count?.parse().ok()
    }

    /// Asserts that some node can prove that the rogue signed two entries for one position, and that `fairpost verify`
    /// accepts the proof.
    async fn assert_rogue_convicted(&self) {
        let name = &self.cluster.trust.view().members()[self.rogue.id() as usize].name;
        let proof = eventually("a proof of two entries", async || {
            let exported = self.cluster.ctl(&format!("blame export {name}")).await.ok()?;
            (exported.code == Some(0)).then_some(exported.out)
        });
        let trust = self.cluster.path().join("cluster.trust").display().to_string();
        let verified =
            run("fairpost", ["verify", "--cluster", &trust, "-"], &proof.await.unwrap()).await.unwrap();
        let stdout = String::from_utf8_lossy(&verified.out).into_owned();
        assert!(verified.code == Some(0) && stdout.contains(name.as_str()), "{stdout}");
        let listed = self.cluster.ctl("blame list -o json").await.unwrap();
        let report: Value = serde_json::from_slice(&listed.out).unwrap();
        let blamed = report["blames"].as_array().unwrap().iter().map(|blame| blame["member"].as_str());
        assert!(blamed.clone().all(|member| member == Some(name)), "only the rogue is blamed: {report}");
    }

    /// Asserts that the fork heals: the honest nodes have one log and one verdict, and stay available while the rogue
    /// is silent. Returns the verdict.
    async fn assert_healed(&self, mut sealed: SealedMail) -> Verdict {
        self.assert_available().await;
        self.wait_for_equal_logs().await;
        self.assert_invariants(&mut sealed).await;
        // Every node has the verdict, or creates its token on request. That takes a later round if shares were refused
        // in this one.
        let mut states = BTreeSet::new();
        for node in &self.honest {
            let state = eventually("a verdict", async || {
                self.exchange_state(*node, &sealed).await.filter(|state| *state != State::Undecided)
            });
            let state = state.await.unwrap_or_else(|error| panic!("{error:#}\n{}", self.cluster.log(*node)));
            states.insert(state.as_str_name());
        }
        assert_eq!(states.len(), 1, "{states:?}");
        self.wait_for_equal_logs().await;
        prove(&self.client(self.honest[0]), &self.people, &mut sealed).await.unwrap().verdict
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forked_follower_truncates_its_log() {
    run_scenario(async || {
        let verdicts = [Verdict::Released, Verdict::Released, Verdict::Withdrawn];
        let (setup, sealed, _) = Box::pin(fork_log(verdicts, &[], false)).await;
        let [first, second, third] = setup.honest[..] else { panic!("expected three honest nodes") };
        // Two nodes saw the receipt in time.
        assert_eq!(setup.assert_healed(sealed).await, Verdict::Released);
        setup.assert_rogue_convicted().await;
        assert_eq!(setup.abandoned_branch_count(third).await, Some(1));
        assert_eq!(
            (setup.abandoned_branch_count(first).await, setup.abandoned_branch_count(second).await),
            (Some(0), Some(0))
        );
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_forked_follower_with_the_longest_log_truncates_it() {
    run_scenario(async || {
        let verdicts = [Verdict::Released, Verdict::Released, Verdict::Withdrawn];
        let (setup, sealed, third_only) = Box::pin(fork_log(verdicts, &[Verdict::Withdrawn; 6], false)).await;
        setup.assert_healed(sealed).await;
        assert!(setup.abandoned_branch_count(setup.honest[2]).await >= Some(1));
        // The third node has resubmitted the commands that only its abandoned branch had.
        for sealed in &third_only {
            for node in &setup.honest {
                let decided = eventually("the verdict on a resubmitted withdrawal", async || {
                    (setup.exchange_state(*node, sealed).await == Some(State::Withdrawn)).then_some(())
                });
                decided.await.unwrap_or_else(|error| panic!("{error:#}\n{}", setup.cluster.log(*node)));
            }
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn receipts_on_a_discarded_branch_delay_a_nodes_votes_until_they_expire() {
    run_scenario(async || {
        let verdicts = [Verdict::Released, Verdict::Released, Verdict::Withdrawn];
        let (setup, sealed, third_only) = Box::pin(fork_log(verdicts, &[Verdict::Released; 12], false)).await;
        // Without further requests, the log must grow as long as the one that the third node has signed.
        let signed_size = setup.branch.state.log.size() + 1 + third_only.len() as u64;
        let caught_up = eventually("the log to reach the size of the abandoned branch", async || {
            let status = setup.cluster.status(setup.honest[0]).await.ok()?;
            (status.evidence_log_size >= signed_size).then_some(())
        });
        caught_up.await.unwrap_or_else(|error| panic!("{error:#}\n{}", setup.cluster.log(setup.honest[2])));
        setup.assert_healed(sealed).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn three_forked_followers_converge() {
    run_scenario(async || {
        let verdicts = [Verdict::Released, Verdict::Withdrawn, Verdict::Refused];
        let (setup, sealed, _) = Box::pin(fork_log(verdicts, &[], false)).await;
        setup.assert_healed(sealed).await;
        for node in &setup.honest {
            assert!(setup.abandoned_branch_count(*node).await >= Some(1), "node {node}");
        }
        // Each node has seen only one of the three entries, so the conviction shows that they compared them.
        setup.assert_rogue_convicted().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn an_opened_mail_is_proved_after_the_fork_heals() {
    run_scenario(async || {
        let verdicts = [Verdict::Released, Verdict::Released, Verdict::Withdrawn];
        // With the rogue's vote, two nodes have a quorum certificate. The rogue gives its share only to the recipient.
        let (setup, mut sealed, _) = Box::pin(fork_log(verdicts, &[], true)).await;
        setup.rogue.set_share_handler(|_, _| None);
        let obtainable = eventually("a token of two shares and the rogue's", async || {
            let tokens = setup.obtainable_tokens(&sealed).await;
            (!tokens.is_empty()).then_some(tokens)
        });
        assert_eq!(obtainable.await.unwrap(), BTreeSet::from([Verdict::Released]));
        let report = prove(&setup.client(setup.honest[0]), &setup.people, &mut sealed).await.unwrap();
        assert_eq!(
            report.verdict,
            Verdict::Released,
            "the sender can prove a mail that the recipient could open"
        );
        assert_eq!(setup.assert_healed(sealed).await, Verdict::Released);
        setup.assert_rogue_convicted().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn an_opened_mail_is_proved_although_one_log_can_never_hold_it() {
    run_scenario(async || {
        let setup = RogueSetup::with_rogue_leader(Settings::default()).await;
        let leadership = setup.rogue.become_leader(setup.branch.last).await.unwrap();
        let (other, mut sealed) = (setup.seal(), setup.seal());
        let (identity, leader, now) = (&setup.rogue.identity, leadership.leader(), fairpost::now());
        let third = setup.honest[2];
        // The third node gets the first entry with its command duplicated: the same leaves, but another head. So the
        // next entry does not follow there, and every truncation returns it to that same entry.
        let command = setup.withdrawal(&other);
        let mut branch = setup.branch.clone();
        let original = branch.append(identity, leader, now, std::slice::from_ref(&command)).unwrap();
        let duplicated =
            setup.branch.clone().append(identity, leader, now, &[command.clone(), command]).unwrap();
        assert_eq!(original.block.leaves, duplicated.block.leaves);
        let entry = branch.append(identity, leader, now, &[setup.receipt(&sealed)]).unwrap();
        // A node that lacks votes for some seconds promises another round, and gives no share for this one. So the
        // other two get the rogue's vote first, and then the entry at the same time.
        let others = &setup.honest[..2];
        setup.send_rogue_vote(&entry, others).await;
        let first = setup.honest.iter().map(|node| {
            leadership.send_committed(*node, if *node == third { &duplicated } else { &original })
        });
        try_join_all(first).await.unwrap();
        try_join_all(setup.honest.iter().map(|node| leadership.send_committed(*node, &entry))).await.unwrap();
        setup.wait_applied(others, entry.block.sequence).await;
        setup.rogue.set_share_handler(|_, _| None);
        let obtainable = eventually("a token of two shares and the rogue's", async || {
            let tokens =
                setup.rogue.obtainable_tokens(&setup.cluster, others, sealed.exchange()).await.unwrap();
            (!tokens.is_empty()).then_some(tokens)
        });
        assert_eq!(obtainable.await.unwrap(), BTreeSet::from([Verdict::Released]));
        let report = prove(&setup.client(others[0]), &setup.people, &mut sealed).await.unwrap();
        assert_eq!(
            report.verdict,
            Verdict::Released,
            "the sender can prove a mail that the recipient could open"
        );
    })
    .await;
}
