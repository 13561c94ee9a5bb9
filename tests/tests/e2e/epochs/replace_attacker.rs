//! Tests the runbook for a compromised server that keeps attacking the log.

use std::collections::BTreeSet;

use fairpost::SealedMail;
use fairpost_proto::ids::{Protocol, Verdict};
use fairpost_tests::rogue::LogAttack;
use fairpost_tests::{Cluster, CommandOutput, eventually, open, prove, test_mail, wait_for_epoch_start};
use serde_json::Value;

use super::HOUR;
use super::attacked_cluster::{self, ATTACKER, EarlierWork, HONEST};
use crate::helpers::{OperatorShell, path_string, run_scenario, seal_and_open};

pub(super) async fn ledger_roots(cluster: &Cluster) -> BTreeSet<Vec<u8>> {
    let mut roots = BTreeSet::new();
    for node in HONEST {
        let status = async || cluster.status(node).await.ok();
        roots.insert(eventually("a member's status", status).await.unwrap().evidence_log_root);
    }
    roots
}

/// Returns the output of a run during which no honest member has restarted. The attack's damage can lead to a
/// truncation at any time, which closes the members' ports for a moment.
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

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn replacement_works_during_the_attack() {
        run_scenario(async || {
            let attack = LogAttack::EmptyBallots;
            let (mut cluster, mut work, attacker) = Box::pin(attacked_cluster::start(attack)).await;
            let (shell, mut pending_mail) =
                (OperatorShell::new(&cluster), work.people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap());
            let runbook = async {
                attacker.wait_for_attack().await;
                save_and_audit(&cluster, &shell, &work).await;
                Box::pin(replace_attacker(&mut cluster, &mut work, &mut pending_mail)).await;
            };
            attacker.attack_during(runbook).await;
        })
        .await;
    }
}
