//! Tests that the cluster decides mails while one member keeps attacking the log.

use std::cell::Cell;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::time::{Duration, Instant};

use fairpost::SealedMail;
use fairpost_api::v1::State;
use fairpost_proto::evidence::{MailReference, Nrr};
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_proto::request::Method;
use fairpost_tests::rogue::LogAttack;
use fairpost_tests::{Cluster, call, eventually, get_proof, request, sign_request, with_timeout};
use futures::future::join_all;

use super::HOUR;
use super::attacked_cluster::{self, EarlierWork, HONEST};
use super::replace_attacker::{assert_history_is_complete, ledger_roots, replace_attacker, save_and_audit};
use crate::helpers::{OperatorShell, run_scenario, seal_and_open};

/// Runs a `share` command with the passphrase on each honest server.
async fn on_honest_shares(cluster: &Cluster, shell: &OperatorShell, command: &str) {
    fs::write(shell.path("passphrase"), "twelve words that nobody else would think of\n").unwrap();
    fs::set_permissions(shell.path("passphrase"), fs::Permissions::from_mode(0o600)).unwrap();
    for node in HONEST {
        let config = format!("%{}/fairpostd.toml", cluster.nodes[node].name);
        let options = "--passphrase-file @passphrase --timeout 120";
        shell.expect(0, &format!("share {command} --config {config} {options}")).await;
    }
}

/// How often the honest servers have started.
fn start_count(cluster: &Cluster) -> usize {
    HONEST.into_iter().map(|node| cluster.log(node).matches("supervisor: serving").count()).sum()
}

/// Requests each kind of verdict at once, and repeats a call that times out. Returns the longest wait.
async fn decide_new_mails(cluster: &Cluster, work: &mut EarlierWork) -> Duration {
    let people = &work.people;
    let requests = Verdict::ALL.into_iter().zip(HONEST.into_iter().cycle()).map(async |(verdict, node)| {
        let lifetime = if verdict == Verdict::Expired { Span::from_seconds(1) } else { HOUR };
        let (mail, client) =
            (people.seal(cluster, Protocol::Cmp2, lifetime).unwrap(), cluster.client(node).unwrap());
        let started_at = Instant::now();
        let request = async || match verdict {
            Verdict::Released => client.redeem(&people.recipient, &mail).await.ok(),
            Verdict::Refused => client.refuse(&people.recipient, &mail).await.ok(),
            Verdict::Withdrawn => client.withdraw(&people.sender, &mail).await.ok(),
            Verdict::Expired => client.status(&people.sender, &mail).await.ok()?,
        };
        assert_eq!(eventually("a verdict under attack", request).await.unwrap().verdict, verdict);
        ((mail, verdict), started_at.elapsed())
    });
    let (mails, waits): (Vec<_>, Vec<_>) = join_all(requests).await.into_iter().unzip();
    work.decided_mails.extend(mails);
    waits.into_iter().max().unwrap()
}

/// Opens a mail through the only member whose ledger has a withdrawal of it, which no quorum will certify.
async fn open_despite_planted_leaf(cluster: &Cluster, work: &EarlierWork, mail: &SealedMail) {
    let (channel, recipient) = (cluster.channel(HONEST[0]).unwrap(), &work.people.recipient);
    let receipt = recipient.sign(Nrr(MailReference::to(mail.nro()))).unwrap();
    let redeem = async || {
        let request = request(cluster.trust.cluster(), Method::Redeem, mail.nro(), Some(receipt.bytes()));
        let message = sign_request(recipient, request, mail.nro().bytes(), Some(receipt.bytes())).unwrap();
        call(&channel, Method::Redeem, message).await.ok()
    };
    assert_eq!(
        eventually("a verdict despite the planted leaf", redeem).await.unwrap().state(),
        State::Released
    );
    let (cluster_id, sender) = (cluster.trust.cluster(), &work.people.sender);
    let proof = async || get_proof(&channel, cluster_id, sender, mail.nro()).await.ok();
    assert_eq!(eventually("a proof despite the planted leaf", proof).await.unwrap().state(), State::Released);
}

/// Keeps requests waiting for the log until `fairpostctl status` names the repair.
async fn wait_for_stall_alarm(cluster: &Cluster, work: &mut EarlierWork) {
    let names_repair = async || {
        let status = cluster.ctl("status").await.unwrap();
        String::from_utf8_lossy(&status.out)
            .contains("`fairpostctl key refresh` starts a new log")
            .then_some(())
    };
    let requests = async {
        loop {
            decide_new_mails(cluster, work).await;
        }
    };
    tokio::select! {
        alarm = Box::pin(eventually("the alarm about the stalled log", names_repair)) => alarm.unwrap(),
        () = Box::pin(requests) => {}
    }
}

/// Decides mails and a revocation under this attack, and then replaces the attacker. Returns a mail's longest wait.
async fn decide_under_attack(attack: LogAttack) -> Duration {
    let longest_wait = Cell::default();
    run_scenario(async || {
        let (mut cluster, mut work, attacker) = Box::pin(attacked_cluster::start(attack)).await;
        let shell = OperatorShell::new(&cluster);
        on_honest_shares(&cluster, &shell, "close --force").await;
        on_honest_shares(&cluster, &shell, "open").await;
        let starts = start_count(&cluster);
        let under_attack = async {
            attacker.wait_for_attack().await;
            if attack == LogAttack::ThreeLedgers {
                let (mail, started_at) = (&attacker.planted_mails[0], Instant::now());
                open_despite_planted_leaf(&cluster, &work, mail).await;
                longest_wait.set(started_at.elapsed());
            }
            longest_wait.set(decide_new_mails(&cluster, &mut work).await.max(longest_wait.get()));
            with_timeout("a revocation under attack", work.add_revocation(&cluster)).await.unwrap();
            work.assert_revocations_hold(&cluster, &HONEST).await;
            work.assert_proofs_are_served(&cluster, &HONEST).await;
            if attack == LogAttack::ConflictingTerms {
                wait_for_stall_alarm(&cluster, &mut work).await;
            }
        };
        attacker.attack_during(under_attack).await;
        println!(
            "{attack:?}: {:.1?}, {} direct verdicts",
            longest_wait.get(),
            cluster.direct_verdict_count()
        );
        assert_eq!(start_count(&cluster), starts, "no server restarts");
        drop(attacker);
        save_and_audit(&cluster, &shell, &work).await;
        assert!(attack != LogAttack::ThreeLedgers || ledger_roots(&cluster).await.len() == 3);
        on_honest_shares(&cluster, &shell, "open --decrypt-file").await;
        if attack == LogAttack::EmptyBallots {
            let has_restarted = async || (start_count(&cluster) > starts).then_some(());
            eventually("the stranded member's postponed truncation", has_restarted).await.unwrap();
            ledger_roots(&cluster).await;
        }
        let mut pending_mail = work.people.seal(&cluster, Protocol::Cmp2, HOUR).unwrap();
        Box::pin(replace_attacker(&mut cluster, &mut work, &mut pending_mail)).await;
        // Until its end, the old epoch may decide the attacker's own mails.
        let direct_verdicts = cluster.direct_verdict_count();
        Box::pin(seal_and_open(&cluster, &work.people, 0)).await;
        assert_eq!(cluster.direct_verdict_count(), direct_verdicts, "the new epoch uses its log");
        Box::pin(assert_history_is_complete(&mut cluster, &shell, &mut work)).await;
    })
    .await;
    longest_wait.get()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: compares times"]
async fn every_attack_delays_mails_by_under_90_seconds() {
    for attack in LogAttack::ALL {
        let wait = Box::pin(decide_under_attack(attack)).await;
        assert!(wait < Duration::from_secs(90), "{attack:?}: {wait:?}");
    }
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn mails_outlast_three_ledgers() {
        decide_under_attack(LogAttack::ThreeLedgers).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn mails_outlast_conflicting_terms() {
        decide_under_attack(LogAttack::ConflictingTerms).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn mails_outlast_a_long_branch() {
        decide_under_attack(LogAttack::LongBranch).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn mails_outlast_a_leader_that_orders_only_probes() {
        decide_under_attack(LogAttack::ProbesOnly).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn mails_outlast_empty_ballots() {
        decide_under_attack(LogAttack::EmptyBallots).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system: slow"]
    async fn mails_outlast_a_term_gap() {
        decide_under_attack(LogAttack::TermGap).await;
    }
}
