//! Tests backups that have lost files: what a save refills, what a restore takes, and what an acknowledgement covers.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use fairpost::SealedMail;
use fairpost::client::{Client, Error, Options};
use fairpost_proto::evidence_log::{Reader, Record, Writer};
use fairpost_proto::ids::Protocol;
use fairpost_tests::{Cluster, Parties, Settings, eventually, prove, wait_for_epoch_start, wait_for_proofs};
use serde_json::{Value, json};

use super::{HOUR, parts};
use crate::helpers::{OperatorShell, copy, path_string, seal_and_open};

pub(super) const VERIFY: &str = "backup verify --cluster %cluster.trust";
pub(super) const SAVE: &str = "backup save --dir %";
const SECOND_PART: &str = "0000-000000000002.evidence";
const LAST_PART: &str = "0000-000000000004.evidence";

/// Starts a cluster and saves it three times into `whole`, after two mails each. `early` is a copy of the first save.
async fn start_with_three_backups() -> (Cluster, Parties, OperatorShell, Vec<SealedMail>) {
    let cluster =
        Cluster::start(Settings { nodes: 1, skew_millis: 2000, ..Settings::default() }).await.unwrap();
    let (people, shell) = (Parties::new(&cluster).unwrap(), OperatorShell::new(&cluster));
    let mut mails = Vec::new();
    for night in 0..3 {
        for _ in 0..2 {
            mails.push(seal_and_open(&cluster, &people, 0).await);
        }
        wait_for_proofs(&cluster, 0, mails.len()).await.unwrap();
        let output = shell.expect(0, &format!("{SAVE} --metrics @metrics @whole")).await;
        assert_eq!(output.contains("this is a NEW one"), night == 0, "{output}");
        assert_contains(
            &fs::read_to_string(shell.path("metrics")).unwrap(),
            "evidence_backup_repaired_files 0\n",
        );
        if night == 0 {
            copy(&shell.path("whole"), &shell.path("early"));
        }
    }
    (cluster, people, shell, mails)
}

/// Makes `copy` a new copy of `whole`.
fn fresh_copy(shell: &OperatorShell) -> PathBuf {
    let _ = fs::remove_dir_all(shell.path("copy"));
    copy(&shell.path("whole"), &shell.path("copy"));
    shell.path("copy")
}

/// In a log, this hits the first mail's evidence.
fn flip_bit(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    let index = bytes.len() / 3;
    bytes[index] ^= 1;
    fs::write(path, bytes).unwrap();
}

fn truncate(path: &Path) {
    fs::write(path, "").unwrap();
}

fn delete(path: &Path) {
    fs::remove_file(path).unwrap();
}

#[track_caller]
pub(super) fn assert_contains(output: &str, words: &str) {
    assert!(output.contains(words), "no {words:?} in: {output}");
}

/// Restores into a new server that never starts.
async fn restore(shell: &OperatorShell, code: i32, arguments: &str) -> String {
    let _ = fs::remove_dir_all(shell.path("spare"));
    shell.expect(0, "node init --dir @spare --name n9 --address 127.0.0.1:1 --joins %cluster.trust").await;
    let line = format!("backup restore --config @spare/fairpostd.toml {arguments}");
    if code == 1 { shell.expect_failure(1, &line).await } else { shell.expect(code, &line).await }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_save_refills_any_lost_file() {
    let (mut cluster, _, shell, _) = start_with_three_backups().await;
    fs::write(shell.path("whole").join(format!("._{SECOND_PART}")), "a resource fork").unwrap();
    let (save, verify) = (format!("{SAVE} @copy"), format!("{VERIFY} @copy"));
    for is_past_epoch in [false, true] {
        if is_past_epoch {
            wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
            cluster.wait_for_retirement(0).await.unwrap();
            shell.expect(0, &format!("{SAVE} @whole")).await;
        }
        for (name, damage, code) in [
            ("0000-000000000000.evidence", delete as fn(&Path), 4),
            (SECOND_PART, flip_bit, 4),
            (SECOND_PART, delete, 4),
            (LAST_PART, truncate, 4),
            (LAST_PART, delete, 2),
            ("revocations", flip_bit, 4),
            ("revocations", delete, 2),
            ("cluster.trust", truncate, 4),
            ("cluster.trust", delete, 2),
            ("manifest.json", flip_bit, 4),
        ] {
            let folder = fresh_copy(&shell);
            damage(&folder.join(name));
            let damaged_bytes = fs::read(folder.join(name)).ok();
            assert_contains(&shell.expect(code, &verify).await, name);
            shell.expect(0, &format!("{save} --metrics @metrics")).await;
            assert_contains(
                &fs::read_to_string(shell.path("metrics")).unwrap(),
                "evidence_backup_repaired_files 1\n",
            );
            assert_eq!(fs::read(folder.join("damaged").join(name)).ok(), damaged_bytes, "{name}");
            let sizes = super::epochs::pluck(&shell.json(0, &verify).await["epochs"][0]["parts"], "size");
            assert_eq!(sizes, json!([2, 4, 6]), "{name}");
        }
        // A backup from version 0.4.0 has no manifest.
        let folder = fresh_copy(&shell);
        delete(&folder.join("manifest.json"));
        assert_contains(&shell.expect(0, &verify).await, "no list of its files");
        delete(&folder.join(SECOND_PART));
        truncate(&folder.join(LAST_PART));
        shell.expect(0, &save).await;
        assert_eq!(shell.json(0, &verify).await["epochs"][0]["size"], 6);
    }

    // Without a server, nothing is moved or forgotten.
    cluster.kill(0).unwrap();
    let folder = fresh_copy(&shell);
    flip_bit(&folder.join(SECOND_PART));
    delete(&folder.join(LAST_PART));
    assert_contains(&shell.expect(75, &format!("{save} --metrics @failed")).await, "NOT replaced");
    assert!(!shell.path("failed").exists());
    assert_eq!(shell.json(4, &verify).await["missing_files"], json!([LAST_PART]));
    assert!(folder.join(SECOND_PART).exists());
    truncate(&folder.join("cluster.trust"));
    assert_contains(
        &shell.expect_failure(1, &format!("{save} --cluster @early/cluster.trust")).await,
        "reaches epoch 1",
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn only_a_save_trusts_an_earlier_check() {
    let (_cluster, _, shell, _) = start_with_three_backups().await;
    // Forge a part whose digest is right, but in which both mails have the first one's token.
    let bytes = fs::read(shell.path("whole").join(SECOND_PART)).unwrap();
    let mut reader = Reader::new(bytes.as_slice());
    let mut writer = Writer::new(File::create(shell.path("whole").join(SECOND_PART)).unwrap());
    let mut token = None;
    while let Some(mut record) = reader.next().unwrap().filter(|it| !matches!(it, Record::End(_))) {
        if let Record::Kept(kept) = &mut record {
            kept.token = *token.get_or_insert(kept.token);
        }
        writer.put(&record.to_bytes()).unwrap();
    }
    let digest = writer.position().end().digest.to_string();
    writer.finish().unwrap();
    fresh_copy(&shell);
    assert_contains(&shell.expect(0, &format!("{SAVE} @copy")).await, "was damaged");

    let path = shell.path("whole/manifest.json");
    let mut manifest: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    manifest["files"][SECOND_PART]["verified"] = digest.into();
    manifest.as_object_mut().unwrap().remove("checksum");
    fs::write(path, manifest.to_string()).unwrap();
    assert_contains(&shell.expect(0, &format!("{SAVE} @whole")).await, "nothing is new");
    assert_contains(&shell.expect(4, &format!("{VERIFY} @whole")).await, "does not verify");
    assert_contains(&restore(&shell, 2, "@whole").await, "serves 5 exchanges");
}

async fn restore_handles_each_kind_of_damage(shell: &OperatorShell) {
    for damage in [flip_bit as fn(&Path), delete] {
        damage(&fresh_copy(shell).join("revocations"));
        assert_contains(&restore(shell, 1, "@copy").await, "--accept-lost-revocations");
        assert_contains(&restore(shell, 2, "--accept-lost-revocations @copy").await, "serves 6 exchanges");
    }
    for (part, leaves) in ["0 to 2", "2 to 4", "4 to 6"].into_iter().enumerate() {
        delete(&parts(&fresh_copy(shell))[part]);
        let output = restore(shell, 2, "@copy").await;
        assert_contains(&output, "serves 4 exchanges");
        assert_contains(&output, &format!("INCOMPLETE: log records {leaves} are missing"));
    }
    copy(&shell.path("whole"), &shell.path("copy/diverged"));
    assert_contains(&restore(shell, 2, "@copy").await, "serves 4 exchanges");
    assert_contains(&restore(shell, 1, "@copy/diverged").await, "after a rollback");
    fs::rename(shell.path("copy/diverged"), shell.path("copy/continued")).unwrap();
    let output = restore(shell, 2, "@copy").await;
    assert!(output.contains("serves 6 exchanges") && !output.contains("INCOMPLETE"), "{output}");
    let folder = fresh_copy(shell);
    parts(&folder).iter().chain([&folder.join("manifest.json")]).for_each(|file| delete(file));
    assert_contains(&restore(shell, 2, "@copy").await, "the evidence files of");
    delete(&folder.join("revocations"));
    assert_contains(&restore(shell, 1, "@copy").await, "contains no backup");

    // An additional part has the first two mails as they were saved before their tokens existed.
    let folder = fresh_copy(shell);
    let first = fs::read(&parts(&folder)[0]).unwrap();
    let (mut reader, mut writer) = (Reader::new(first.as_slice()), Writer::new(Vec::new()));
    while let Some(mut record) = reader.next().unwrap().filter(|it| !matches!(it, Record::End(_))) {
        if let Record::Kept(kept) = &mut record {
            kept.token = None;
        }
        writer.put(&record.to_bytes()).unwrap();
    }
    fs::write(folder.join("0000-000000000000-2.evidence"), writer.finish().unwrap()).unwrap();
    assert!(!restore(shell, 0, "@copy").await.contains("undecided"));
    delete(&folder.join("0000-000000000000.evidence"));
    assert_contains(&restore(shell, 2, "@copy").await, "2 mails had no signed outcome");

    let folder = fresh_copy(shell);
    delete(&folder.join("manifest.json"));
    truncate(&folder.join(LAST_PART));
    assert_contains(&restore(shell, 2, "@copy").await, "may have had more verdicts");
}

/// Waits for the alarm, and returns whether it is acknowledged.
async fn is_loss_acknowledged(cluster: &Cluster) -> bool {
    let alarm = async || {
        let report = cluster.status_report().await?;
        let alarm = report["alarm_details"].as_array()?.iter().find(|it| it["alarm"] == "history-lost")?;
        Some(alarm["acknowledged_until"].is_string())
    };
    eventually("the alarm history-lost", alarm).await.unwrap()
}

/// Checks that the cluster answers `RECORDS_LOST` for mails without a record, one of which is in the gap.
async fn acknowledged_loss_is_reported(cluster: &Cluster, people: &Parties, mails: [&SealedMail; 2]) {
    for mail in mails {
        let refused = cluster.client(0).unwrap().status(&people.sender, mail).await.unwrap_err();
        assert!(matches!(&refused, Error::Rejected(it) if it.reason.as_str() == "RECORDS_LOST"), "{refused}");
    }
    wait_for_holders(cluster, 1).await;
}

async fn wait_for_holders(cluster: &Cluster, count: usize) {
    let line = format!("\nfairpost_history_fewest_holders {count}\n");
    eventually(&line, async || cluster.metrics(0).await.ok()?.contains(&line).then_some(())).await.unwrap();
}

/// `new` and `copy` have what the servers have. Only `whole` has the mail in the gap.
async fn verify_warns_of_last_copies(shell: &OperatorShell) {
    shell.expect(0, &format!("{VERIFY} --replaces @copy @new")).await;
    assert_contains(
        &shell.expect(2, &format!("{VERIFY} --replaces @whole @new")).await,
        "1 of them exist only there: KEEP",
    );
    // Version 0.5.0 left such a backup after a recovery without that file.
    copy(&shell.path("new"), &shell.path("released"));
    fs::create_dir(shell.path("released/damaged")).unwrap();
    let bytes = fs::read(shell.path("whole").join(SECOND_PART)).unwrap();
    fs::write(shell.path("released/damaged").join(SECOND_PART), &bytes[..bytes.len() - 1]).unwrap();
    assert_contains(
        &shell.expect(2, &format!("{VERIFY} @released")).await,
        "damaged may have what this backup lacks",
    );
    assert_contains(
        &shell.expect(2, &format!("{VERIFY} --replaces @released @new")).await,
        "1 of them exist only there",
    );
    assert_contains(&restore(shell, 2, "@released").await, "serves 7 exchanges");
    delete(&shell.path("released/manifest.json"));
    assert_contains(&restore(shell, 2, "@released").await, "does not show that the servers had all of it");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_damaged_file_costs_only_its_proofs() {
    let (mut old_cluster, people, mut shell, mut mails) = start_with_three_backups().await;
    let pending = people.seal(&old_cluster, Protocol::Cmp2, HOUR).unwrap();
    old_cluster.stop(0).await.unwrap();
    Box::pin(restore_handles_each_kind_of_damage(&shell)).await;
    flip_bit(&fresh_copy(&shell).join(SECOND_PART));
    let mut cluster = Box::pin(old_cluster.prepare_recovery_from_disks(&["n1"])).await.unwrap();
    let into_n1 = format!("backup restore --config {}", path_string(&cluster.nodes[0].config));
    let restored = shell.expect(2, &format!("{into_n1} @copy")).await;
    assert_contains(&restored, "1 records of the damaged files still verify");
    assert_contains(
        &restored,
        "damaged; the verdicts of 5 mails are restored, and up to 1 of the backup's 6 log records",
    );
    assert_contains(&shell.expect(2, &format!("{into_n1} @early")).await, "another backup has shown 6");
    cluster.launch(0).unwrap();
    // If the command waited for the loss alarm to clear, the test's timeout would end it.
    let new = path_string(&cluster.path());
    let applied = shell
        .run(&format!("change apply --wait 86400 --dir % --out {new}/cluster.trust {new}/cluster.change"))
        .await;
    assert!(applied.code == Some(2) && applied.err.contains("runbooks-lost-records.md"), "{applied:?}");
    wait_for_epoch_start(&applied).await;
    cluster.trust = fairpost::trust::load(&cluster.path().join("cluster.trust")).unwrap();
    shell.cluster_dir = cluster.path();
    let status = shell.expect(2, "status --dir %").await;
    assert_contains(&status, "epoch 0: records are missing, at least 5 verdicts are left");
    assert_contains(&status, "[history-lost]");
    for index in [0, 1, 3, 4, 5] {
        prove(&cluster.client(0).unwrap(), &people, &mut mails[index]).await.unwrap();
    }
    let options = Options { deadline: Duration::from_secs(3), ..Options::default() };
    let impatient_client = Client::new(cluster.trust.clone(), options).unwrap();
    let reports_missing_records = async || {
        let refused = prove(&impatient_client, &people, &mut mails[2]).await.unwrap_err();
        assert!(!matches!(refused.downcast_ref(), Some(Error::Rejected(_))), "{refused}");
        refused.to_string().contains("records from that time are missing").then_some(())
    };
    eventually("the error that records are missing", reports_missing_records).await.unwrap();
    seal_and_open(&cluster, &people, 0).await;

    let nightly_job =
        [format!("{SAVE} @copy"), format!("{SAVE} @new"), format!("{VERIFY} @new"), "audit --dir %".into()];
    let assert_job_result = async |code, words| {
        for line in &nightly_job {
            assert_contains(&shell.expect(code, line).await, words);
        }
    };
    assert!(!is_loss_acknowledged(&cluster).await);
    assert_job_result(2, "epoch 0 is INCOMPLETE").await;
    shell.expect(0, "alarm acknowledge --dir % --alarm history-lost").await;
    assert!(is_loss_acknowledged(&cluster).await);
    assert_job_result(0, "epoch 0 has a gap").await;
    shell.expect(0, &format!("{VERIFY} @copy")).await;
    assert_contains(&restore(&shell, 2, "@new").await, "epoch 0 is INCOMPLETE");
    Box::pin(acknowledged_loss_is_reported(&cluster, &people, [&mails[2], &pending])).await;
    Box::pin(verify_warns_of_last_copies(&shell)).await;

    // The acknowledgement covers no gap that only the backup has, no loss of records that only a backup had, and no
    // further loss on the servers.
    delete(&shell.path("new/0000.verdicts"));
    shell.expect(2, &format!("{VERIFY} @new")).await;
    assert_job_result(0, "epoch 0 has a gap").await;
    copy(&shell.path("whole"), &shell.path("last"));
    shell.expect(0, &format!("{SAVE} @last")).await;
    delete(&shell.path("last").join(SECOND_PART));
    shell.expect(2, &format!("{SAVE} @last")).await;
    cluster.stop(0).await.unwrap();
    fs::remove_dir_all(cluster.data_directory(0).join("history")).unwrap();
    cluster.launch(0).unwrap();
    assert!(!is_loss_acknowledged(&cluster).await);
    wait_for_holders(&cluster, 0).await;
    let refused = impatient_client.status(&people.sender, &pending).await.unwrap_err();
    assert!(refused.is_retryable(), "{refused}");
    assert_job_result(2, "epoch 0 is INCOMPLETE").await;

    cluster.stop(0).await.unwrap();
    shell.expect(2, &format!("{into_n1} @copy")).await;
    shell.expect(0, &format!("{into_n1} @whole")).await;
    cluster.launch(0).unwrap();
    cluster.wait_healthy().await.unwrap();
    prove(&cluster.client(0).unwrap(), &people, &mut mails[2]).await.unwrap();
    assert_job_result(0, "epoch").await;
    assert_eq!(shell.json(0, &format!("{VERIFY} @copy")).await["acknowledged_gaps"], json!([]));
}
