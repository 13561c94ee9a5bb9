//! Tests the runbook for a compromised server at level 4, where it can stop the cluster until it is replaced.

use std::collections::BTreeSet;
use std::time::Duration;

use fairpost::client::{Client, Options};
use fairpost::sealed_mail::SealedMail;
use fairpost_proto::ids::{Protocol, Verdict};
use fairpost_tests::rogue::{LogAttack, restart_scenario};
use fairpost_tests::{
    Cluster, CommandOutput, Parties, eventually, open, prove, test_mail, wait_for_epoch_start, with_timeout,
};
use serde_json::Value;

use super::HOUR;
use super::attacked_cluster::{self, ATTACKER, EarlierWork, HONEST, redeem_until_released};
use crate::helpers::{OperatorShell, path_string, run_scenario, seal_and_open};

const LEVEL: u16 = 4;

/// Runs `work` while the recipient keeps trying to open the mail. If it opens between two attacks, a new one takes its
/// place, because no member votes for a reset without a pending request.
async fn while_redeeming<T>(
    (trust, people, mail): (fairpost::trust::Trust, &Parties, &mut SealedMail),
    work: impl Future<Output = T>,
) -> T {
    let redeeming = async {
        loop {
            redeem_until_released(trust.clone(), people, mail).await;
            *mail = people.seal_for(&trust, Protocol::Cmp2, HOUR).unwrap();
        }
    };
    tokio::select! {
        output = work => output,
        never = redeeming => never,
    }
}

pub(super) async fn ledger_roots(cluster: &Cluster) -> BTreeSet<Vec<u8>> {
    let mut roots = BTreeSet::new();
    for node in HONEST {
        let status = async || cluster.status(node).await.ok();
        roots.insert(eventually("a member's status", status).await.unwrap().evidence_log_root);
    }
    roots
}

/// Returns the output of a run during which no honest member has restarted. The attack's damage can lead to a reset or
/// a truncation at any time, and each closes the members' ports for a moment.
async fn between_restarts(cluster: &Cluster, command: impl AsyncFn() -> CommandOutput) -> CommandOutput {
    let restart_counts = || HONEST.map(|node| cluster.log(node).matches("supervisor: stopped").count());
    let undisturbed_output = async || {
        let counts_before = restart_counts();
        // A member that answers has completed its restart, and logged it.
        ledger_roots(cluster).await;
        let output = command().await;
        ledger_roots(cluster).await;
        (restart_counts() == counts_before).then_some(output)
    };
    eventually("a command that coincides with no restart", undisturbed_output).await.unwrap()
}

/// Saves a backup and audits the cluster, as the runbook does before the replacement. Returns the audit's report.
pub(super) async fn save_and_audit(cluster: &Cluster, shell: &OperatorShell, work: &EarlierWork) -> Value {
    let json = async |command: &str| {
        let output =
            between_restarts(cluster, async || shell.run(&format!("{command} --dir % -o json")).await).await;
        serde_json::from_slice::<Value>(&output.out).unwrap_or_else(|_| panic!("{command}: {output:?}"))
    };
    let save = between_restarts(cluster, async || shell.run("backup save --dir % @backup").await).await;
    assert_eq!(save.code, Some(0), "{save:?}");
    let audit = json("audit").await;
    let logs = audit["logs"].as_array().unwrap();
    assert!(logs.len() >= 2 && logs.iter().all(|log| log["verification"]["valid"] == true), "{audit:#}");
    assert_eq!(audit["lost_proofs"]["count"], 0, "{audit:#}");
    let culprits = audit["convicted"].as_array().unwrap().iter().map(|conviction| &conviction["culprit"]);
    let mut accused =
        culprits.chain(audit["blames"].as_array().unwrap().iter().map(|blame| &blame["member"]));
    assert!(
        accused.all(|name| name.as_str().unwrap().starts_with(&cluster.nodes[ATTACKER].name)),
        "{audit:#}"
    );
    for (mail, verdict) in work.recent_mails() {
        let report = json(&format!("exchange show {}", mail.exchange())).await;
        let nodes = report["nodes"].as_array().unwrap();
        assert!(nodes.iter().all(|node| node["token"] == verdict.to_string().to_lowercase()), "{report:#}");
    }
    audit
}

/// Asserts that the audit and an export mention the proofs that no log has since the attack in `era`.
async fn assert_unlogged_proofs_are_reported(
    cluster: &Cluster,
    shell: &OperatorShell,
    audit: &Value,
    era: u32,
) {
    let export = async || {
        let _ = std::fs::remove_file(shell.path("export.evidence"));
        shell.run("evidence export --dir % --out @export.evidence").await
    };
    let export = between_restarts(cluster, export).await;
    let has_unlogged_proofs = export.err.contains("that are not in its log, nor in this export: ");
    let status = eventually("n1's status", async || cluster.status(0).await.ok()).await.unwrap();
    if !has_unlogged_proofs && status.era > era {
        restart_scenario("a further reset has returned the verdicts to the log").await;
    }
    assert!(has_unlogged_proofs, "{export:?}");
    let record_files = audit["records"].as_array().unwrap();
    let is_valid = |file: &Value| file["records"].as_u64() > Some(0) && file["problem"].is_null();
    assert!(record_files.len() >= 2 && record_files.iter().all(is_valid), "{audit:#}");
}

/// Replaces the attacker by a new server, and checks that nothing was lost.
pub(super) async fn replace_attacker(
    cluster: &mut Cluster,
    work: &mut EarlierWork,
    pending_mail: &mut SealedMail,
) {
    let card = path_string(&cluster.start_new_server("n5").await.unwrap());
    let attacker = cluster.nodes[ATTACKER].name.clone();
    let applied = cluster.reconfigure(&["member", "replace", &attacker, "--with", &card]).await.unwrap();
    wait_for_epoch_start(&applied).await;
    let members = Vec::from_iter(0..cluster.trust.view().members().len());
    seal_and_open(cluster, &work.people, 0).await;
    let client = cluster.client(0).unwrap();
    assert_eq!(open(&client, &work.people, pending_mail).await.unwrap(), test_mail());
    assert_eq!(prove(&client, &work.people, pending_mail).await.unwrap().verdict, Verdict::Released);
    work.assert_revocations_hold(cluster, &members).await;
    cluster.wait_for_history().await.unwrap();
    work.assert_proofs_are_served(cluster, &members).await;
}

/// Asserts that the new member's history has every proof, and that the next backup is complete.
pub(super) async fn assert_history_is_complete(
    cluster: &mut Cluster,
    shell: &OperatorShell,
    work: &mut EarlierWork,
) {
    for node in HONEST {
        cluster.wait_for_retirement(node).await.unwrap();
    }
    shell.expect(0, "backup save --dir % @backup").await;
    shell.expect(0, "backup verify --cluster %cluster.trust @backup").await;
    let (new_member, _) = cluster.trust.view().member_by_name("n5").unwrap();
    // The new member may still be fetching from the others' branches.
    let has_all_verdicts = async || {
        let statuses = [cluster.status(0).await.ok()?, cluster.status(new_member.into()).await.ok()?];
        let [old, new] = statuses.map(|status| Some(status.history?.epochs.get(1)?.verdicts));
        (new >= old).then_some(())
    };
    eventually("the new member's history", has_all_verdicts).await.unwrap();
    HONEST.into_iter().for_each(|node| cluster.kill(node).unwrap());
    work.assert_proofs_are_served(cluster, &[new_member.into()]).await;
}

/// Lets the attack succeed `count` times, disconnects the attacker, and follows the runbook.
async fn follow_runbook(attack: LogAttack, count: usize) {
    run_scenario(async || {
        let (mut cluster, mut work, attacker) = Box::pin(attacked_cluster::start(LEVEL, attack)).await;
        let shell = OperatorShell::new(&cluster);
        shell.expect(0, "backup save --dir % @backup").await;
        let mut pending_mail = work.people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
        let attacks = async {
            attacker.wait_for_attacks(1).await;
            let request = (cluster.trust.clone(), &work.people, &mut pending_mail);
            let era = while_redeeming(request, attacker.wait_for_attacks(count)).await;
            work.assert_proofs_are_served(&cluster, &HONEST).await;
            era
        };
        let era = attacker.attack_during(attacks).await;
        assert!(count == 1 || era > 0, "the attack is repeated after a reset");
        drop(attacker);
        if attack == LogAttack::InventedCheckpoint {
            assert!(cluster.log(0).contains("at=1099511627776 to=0"), "the reset has undone the whole epoch");
        }
        let audit = save_and_audit(&cluster, &shell, &work).await;
        if attack == LogAttack::InventedCheckpoint {
            assert_unlogged_proofs_are_reported(&cluster, &shell, &audit, era).await;
        }
        if attack == LogAttack::ThreeLedgers && ledger_roots(&cluster).await.len() < 3 {
            restart_scenario("the members have reset their logs before the replacement").await;
        }
        Box::pin(replace_attacker(&mut cluster, &mut work, &mut pending_mail)).await;
        Box::pin(assert_history_is_complete(&mut cluster, &shell, &mut work)).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn an_invented_checkpoint_costs_no_proof() {
    follow_runbook(LogAttack::InventedCheckpoint, 2).await;
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn replacement_ends_conflicts_in_every_era() {
        follow_runbook(LogAttack::ConflictingTerms, 3).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn replacement_ends_a_long_branch() {
        follow_runbook(LogAttack::LongBranch, 1).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn replacement_ends_a_leader_that_orders_only_probes() {
        follow_runbook(LogAttack::ProbesOnly, 1).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn replacement_ends_empty_ballots() {
        follow_runbook(LogAttack::EmptyBallots, 1).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn replacement_ends_a_term_gap() {
        follow_runbook(LogAttack::TermGap, 1).await;
    }

    /// Each unsuccessful reset doubles the wait for the next, so the third attack outlasts the operators' commands.
    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn replacement_works_from_three_ledgers() {
        follow_runbook(LogAttack::ThreeLedgers, 3).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn a_stale_vote_blocks_no_reset() {
        run_scenario(async || {
            let (cluster, work, attacker) =
                Box::pin(attacked_cluster::start(LEVEL, LogAttack::StaleResetVote)).await;
            let mut pending_mail = work.people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
            let reset = async {
                attacker.wait_for_attacks(1).await;
                let era = async || Some(cluster.status(0).await.ok()?.era).filter(|era| *era > 0);
                let request = (cluster.trust.clone(), &work.people, &mut pending_mail);
                while_redeeming(request, eventually("a reset", era)).await
            };
            attacker.attack_during(reset).await.unwrap();
        })
        .await;
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn replacement_works_during_the_attack() {
        run_scenario(async || {
            let attack = LogAttack::EmptyBallots;
            let (mut cluster, mut work, attacker) = Box::pin(attacked_cluster::start(LEVEL, attack)).await;
            let (shell, mut pending_mail) =
                (OperatorShell::new(&cluster), work.people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap());
            let runbook = async {
                attacker.wait_for_attacks(1).await;
                save_and_audit(&cluster, &shell, &work).await;
                Box::pin(replace_attacker(&mut cluster, &mut work, &mut pending_mail)).await;
            };
            attacker.attack_during(runbook).await;
        })
        .await;
    }

    /// The steps of "The cluster stalls, and nobody is blamed".
    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn only_leaving_out_the_attacker_ends_the_stall() {
        run_scenario(async || {
            let attack = LogAttack::ConflictingTerms;
            let (mut cluster, work, attacker) = Box::pin(attacked_cluster::start(LEVEL, attack)).await;
            let options = Options { deadline: Duration::from_secs(10), ..Options::default() };
            let (client, trust) =
                (Client::new(cluster.trust.clone(), options).unwrap(), cluster.trust.clone());
            let seal = || work.people.seal_for(&trust, Protocol::Cmp2, HOUR).unwrap();
            let leave_out_honest_members = async {
                attacker.wait_for_attacks(1).await;
                // `FairpostNoLeader` leads the operators to the runbook.
                let lacks_leader = async || {
                    cluster.metrics(0).await.ok()?.contains("\nfairpost_has_leader 0\n").then_some(())
                };
                eventually("the condition of the alert", lacks_leader).await.unwrap();
                let blames = cluster.ctl("blame list -o json").await.unwrap();
                let blames: Value = serde_json::from_slice(&blames.out).unwrap();
                assert_eq!(blames["blames"], Value::Array(Vec::new()));
                for node in HONEST {
                    cluster.stop(node).await.unwrap();
                    client.redeem(&work.people.recipient, &seal()).await.unwrap_err();
                    cluster.launch(node).unwrap();
                }
            };
            attacker.attack_during(leave_out_honest_members).await;
            drop(attacker);
            let mail = seal();
            let released = redeem_until_released(trust.clone(), &work.people, &mail);
            with_timeout("a mail's release without the attacker", released).await.unwrap();
        })
        .await;
    }
}
