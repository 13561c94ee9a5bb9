//! Tests backups, audits and exchange lookups after reconfigurations.

use std::fs::{self, File};
use std::path::Path;

use fairpost_node::config::Config;
use fairpost_proto::evidence_log::{Reader, Record, VerdictRecord, Writer};
use fairpost_proto::ids::{ExchangeId, Protocol};
use fairpost_tests::damage::verdict_file;
use fairpost_tests::{
    Cluster, Parties, Settings, eventually, open, wait_for_archived_epochs, wait_for_epoch_start,
    wait_for_proofs,
};
use serde_json::{Value, json};

use super::{HOUR, copy};
use crate::helpers::OperatorShell;

/// The option for the trust file of epoch 0.
const FIRST_TRUST: &str = "--cluster @first.trust";
const OPERATOR: &str = "--cluster @first.trust --operator %operator/operator.key";

/// Decides `mails` mails in the newest epoch, waits until all members have their proofs, and returns the last.
async fn decide(cluster: &Cluster, people: &Parties, mails: usize) -> ExchangeId {
    let (client, mut last) = (cluster.client(0).unwrap(), None);
    for _ in 0..mails {
        let mut mail = people.seal(cluster, Protocol::Cmp2, HOUR).unwrap();
        open(&client, people, &mut mail).await.unwrap();
        last = Some(mail.exchange());
    }
    for member in 0..4 {
        wait_for_proofs(cluster, member, mails).await.unwrap();
    }
    last.unwrap()
}

/// Applies a change, and waits until all members have archived all past epochs.
async fn reconfigure(cluster: &mut Cluster, words: &[&str]) {
    wait_for_epoch_start(&cluster.reconfigure(words).await.unwrap()).await;
    for member in 0..4 {
        wait_for_archived_epochs(cluster, member).await.unwrap();
    }
}

/// Starts a cluster, decides three mails in epoch 0, and refreshes the key. Returns the last mail's exchange.
async fn start_refreshed_cluster() -> (Cluster, Parties, OperatorShell, ExchangeId) {
    let mut cluster = Cluster::start(Settings { skew_millis: 1000, ..Settings::default() }).await.unwrap();
    let (people, shell) = (Parties::new(&cluster).unwrap(), OperatorShell::new(&cluster));
    fs::copy(cluster.path().join("cluster.trust"), shell.path("first.trust")).unwrap();
    shell.expect(0, &format!("backup save {OPERATOR} @early")).await;
    let exchange = decide(&cluster, &people, 3).await;
    reconfigure(&mut cluster, &["key", "refresh"]).await;
    (cluster, people, shell, exchange)
}

/// Returns the value of `key` in each object of a list.
pub(super) fn pluck(list: &Value, key: &str) -> Value {
    list.as_array().unwrap().iter().map(|item| item[key].clone()).collect()
}

fn file_names(directory: &Path) -> Vec<String> {
    let mut names: Vec<_> = fs::read_dir(directory).unwrap().map(|file| file.unwrap().file_name()).collect();
    names.sort();
    names.into_iter().map(|name| name.into_string().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_new_backup_has_all_epochs() {
    let (mut cluster, people, shell, exchange) = start_refreshed_cluster().await;
    decide(&cluster, &people, 1).await;
    let card = cluster.start_new_server("n5").await.unwrap().display().to_string();
    reconfigure(&mut cluster, &["member", "replace", "n4", "--with", &card]).await;
    cluster.kill(3).unwrap();

    // The newcomer was a member of neither past epoch.
    shell.expect(0, &format!("backup save {OPERATOR} --node n5 @new")).await;
    let report = shell.json(0, &format!("backup verify {FIRST_TRUST} @new")).await;
    assert_eq!((pluck(&report["epochs"], "size"), &report["complete"]), (json!([3, 1, 0]), &json!(true)));
    Box::pin(ended_epochs_are_saved_once(&shell)).await;
    Box::pin(late_tokens_are_added(&shell)).await;
    Box::pin(verify_names_what_is_missing(&shell)).await;
    Box::pin(audit_covers_all_epochs(&shell)).await;

    let exchange_report = shell.json(0, &format!("exchange show {OPERATOR} {exchange}")).await;
    assert_eq!((&exchange_report["epoch"], &exchange_report["verdict"]), (&json!(0), &json!("released")));
    assert_eq!(shell.json(0, &format!("exchange list {OPERATOR}")).await["epoch"], 2);
    shell.expect(0, &format!("evidence export {OPERATOR} --epoch 1 --out @one")).await;
    shell.expect_failure(64, &format!("evidence export {OPERATOR} --epoch 3 --out @three")).await;
    assert_eq!(shell.json(0, "evidence verify @one --cluster %cluster.trust").await["log"]["epoch"], 1);
    for line in
        [format!("evidence verify @one {FIRST_TRUST}"), format!("audit {FIRST_TRUST} --evidence @one")]
    {
        let output = shell.expect(2, &line).await;
        assert!(output.contains("fairpostctl change fetch") && !output.contains("NOT"), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn waiting_for_health_follows_a_change() {
    let mut cluster =
        Cluster::start(Settings { nodes: 1, skew_millis: 2000, ..Settings::default() }).await.unwrap();
    let shell = OperatorShell::new(&cluster);
    fs::copy(cluster.path().join("cluster.trust"), shell.path("first.trust")).unwrap();
    cluster.reconfigure(&["key", "refresh"]).await.unwrap();
    cluster.stop(0).await.unwrap();
    // The command's first request for a newer epoch fails.
    let listener = tokio::net::TcpListener::bind(&cluster.trust.view().members()[0].address).await.unwrap();
    let start = async {
        drop((listener.accept().await.unwrap(), listener));
        cluster.launch(0).unwrap();
    };
    let line = format!("health --wait 100 {OPERATOR}");
    tokio::join!(shell.expect(0, &line), start);
}

async fn ended_epochs_are_saved_once(shell: &OperatorShell) {
    copy(&shell.path("new"), &shell.path("nightly"));
    let save = format!("backup save {OPERATOR} @nightly");
    let output = shell.expect(0, &save).await;
    assert_eq!(output.matches("nothing is new").count(), 3, "{output}");
    assert_eq!(file_names(&shell.path("nightly")), file_names(&shell.path("new")));
    let part = shell.path("nightly/0000-000000000000.evidence");
    let mut bytes = fs::read(&part).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&part, bytes).unwrap();
    let output = shell.expect(0, &save).await;
    assert!(output.contains("was damaged") && output.contains("0000-000000000000.evidence"), "{output}");
    shell.expect(0, &format!("backup verify {FIRST_TRUST} @nightly")).await;
}

async fn late_tokens_are_added(shell: &OperatorShell) {
    let name = "0000-000000000000.evidence";
    fs::create_dir(shell.path("late")).unwrap();
    let mut reader = Reader::new(File::open(shell.path("new").join(name)).unwrap());
    let mut writer = Writer::new(File::create(shell.path("late").join(name)).unwrap());
    while let Some(mut record) = reader.next().unwrap().filter(|record| !matches!(record, Record::End(_))) {
        if let Record::Kept(kept) = &mut record {
            kept.token = kept.token.filter(|_| kept.index != 1);
        }
        writer.put(&record.to_bytes()).unwrap();
    }
    writer.finish().unwrap();
    shell.expect(0, &format!("backup save {OPERATOR} @late")).await;
    let report = shell.json(0, &format!("backup verify {FIRST_TRUST} @late")).await;
    assert_eq!(pluck(&report["epochs"][0]["parts"], "from"), json!([0, 1]), "{report:#}");
    let added =
        shell.json(0, &format!("evidence verify {FIRST_TRUST} @late/0000-000000000001.evidence")).await;
    assert_eq!(
        added["checked"][5],
        json!({"check": "token", "count": 2, "findings": 0, "what": added["checked"][5]["what"]})
    );
}

async fn verify_names_what_is_missing(shell: &OperatorShell) {
    let gaps = async |directory: &str| {
        let line = format!("backup verify --cluster %cluster.trust @{directory}");
        let (report, text) = (shell.json(2, &line).await, shell.expect(2, &line).await);
        assert!(text.contains("INCOMPLETE") && !text.contains("the backup is valid"), "{text}");
        assert_eq!((&report["valid"], &report["complete"]), (&json!(true), &json!(false)));
        pluck(&report["incomplete_epochs"], "epoch")
    };
    // `early` was saved before the first mail.
    assert_eq!(gaps("early").await, json!([0, 1, 2]));
    copy(&shell.path("new"), &shell.path("holed"));
    fs::remove_file(shell.path("holed/0001-000000000000.evidence")).unwrap();
    assert_eq!(gaps("holed").await, json!([1]));
    for directory in ["early", "holed"] {
        shell.expect(0, &format!("backup save {OPERATOR} @{directory}")).await;
        let report = shell.json(0, &format!("backup verify {FIRST_TRUST} @{directory}")).await;
        assert_eq!(pluck(&report["epochs"], "size"), json!([3, 1, 0]));
    }
}

async fn audit_covers_all_epochs(shell: &OperatorShell) {
    let report = shell.json(0, &format!("audit {OPERATOR} --keep @logs")).await;
    let earlier = &report["earlier_epochs"];
    assert_eq!((&report["epoch"], pluck(earlier, "epoch")), (&json!(2), json!([1, 0])));
    assert_eq!(pluck(earlier, "compared_size"), json!([1, 3]));
    assert_eq!(pluck(&earlier[1]["logs"], "name"), json!(["n1", "n2", "n3", "n5"]));
    let output = shell.expect(0, &format!("audit {OPERATOR} --epoch 0")).await;
    assert!(
        output.contains("up to size 3") && output.contains("(epoch 0; not audited: epochs 1, 2)"),
        "{output}"
    );

    // Files of several epochs are not compared with each other, and a fault in an old one counts.
    let offline =
        format!("audit {FIRST_TRUST} --evidence @logs/n1.evidence @logs/n1@1.evidence @logs/n1@0.evidence");
    assert_eq!(pluck(&shell.json(0, &offline).await["earlier_epochs"], "epoch"), json!([1, 0]));
    let bytes = fs::read(shell.path("logs/n1@0.evidence")).unwrap();
    fs::write(shell.path("logs/n1@0.evidence"), &bytes[..bytes.len() - 1]).unwrap();
    shell.expect(4, &offline).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn lost_epochs_are_named() {
    let (mut cluster, people, shell, exchange) = start_refreshed_cluster().await;
    decide(&cluster, &people, 1).await;
    shell.expect(0, &format!("backup save {OPERATOR} @before")).await;
    for member in &cluster.nodes[..4] {
        let data = Config::load(&member.config).unwrap().data;
        eventually("the old ledger's removal", async || (!data.join("ledger").exists()).then_some(()))
            .await
            .unwrap();
    }
    for member in 0..4 {
        cluster.stop(member).await.unwrap();
        fs::remove_dir_all(Config::load(&cluster.nodes[member].config).unwrap().data.join("history"))
            .unwrap();
    }
    cluster.launch_each(0..4).unwrap();
    cluster.wait_each_ready(0..4).await.unwrap();

    let output = shell.expect(2, &format!("backup save {OPERATOR} @after")).await;
    assert!(
        output.contains("epoch 0 is INCOMPLETE") && output.contains("1 new log records of epoch 1"),
        "{output}"
    );
    for line in [format!("backup verify {FIRST_TRUST} @after"), format!("audit {OPERATOR}")] {
        assert_eq!(pluck(&shell.json(2, &line).await["incomplete_epochs"], "epoch"), json!([0]), "{line}");
    }
    for (undo, code) in [("", 0), ("--undo", 2)] {
        shell.expect(0, &format!("alarm acknowledge {OPERATOR} --alarm history-lost {undo}")).await;
        let alerts_follow = async || {
            let metrics = cluster.metrics(0).await.ok()?;
            let quiet_values = ["history_fewest_holders 4", "epoch_before_until_timestamp_seconds 0"];
            quiet_values
                .iter()
                .all(|line| metrics.contains(&format!("\nfairpost_{line}\n")) == (code == 0))
                .then_some(())
        };
        eventually("the history's metrics to follow the acknowledgement", alerts_follow).await.unwrap();
        shell.expect(code, &format!("backup save {OPERATOR} @after")).await;
        shell.expect(code, &format!("backup verify {FIRST_TRUST} @after")).await;
        shell.expect(code, &format!("audit {OPERATOR}")).await;
    }
    let output = shell.expect(2, &format!("exchange show {OPERATOR} {exchange}")).await;
    assert!(output.contains("epoch 0 could not be searched"), "{output}");
    let refused = shell.expect_failure(1, &format!("evidence export {OPERATOR} --epoch 0 --out @zero")).await;
    assert!(refused.contains("look for it in a backup"), "{refused}");
    // The directory that has the epoch stays complete.
    shell.expect(0, &format!("backup save {OPERATOR} @before")).await;
    shell.expect(0, &format!("backup verify {FIRST_TRUST} @before")).await;
    Box::pin(records_stand_in_for_a_log(&mut cluster, &shell)).await;
}

/// The verdicts of this log as a file of records, as if version 0.1.0-2 had archived the epoch.
fn log_as_verdict_file(log: &Path) -> Vec<u8> {
    let mut reader = Reader::new(File::open(log).unwrap());
    let (cluster, mut entry, mut records) = (reader.header().unwrap().cluster, None, Vec::new());
    while let Some(record) = reader.next_encoded().unwrap() {
        match (record, &entry) {
            (Record::Entry(next), _) => entry = Some(next),
            (Record::Kept(kept), Some(entry)) => {
                let index = (kept.index - entry.first()) as usize;
                let (leaf, certificate) =
                    (entry.leaves[index], entry.certificate(index, 3).map(|it| it.to_bytes()));
                let (nro, evidence, token) = (kept.nro, kept.evidence, kept.token.unwrap());
                records.push(VerdictRecord {
                    epoch: 0,
                    leaf,
                    nro,
                    evidence,
                    dropped: None,
                    certificate,
                    token,
                });
            }
            _ => {}
        }
    }
    records.sort_by_key(|record| (record.leaf.time, record.leaf.exchange));
    verdict_file(cluster, true, &records)
}

async fn records_stand_in_for_a_log(cluster: &mut Cluster, shell: &OperatorShell) {
    fs::create_dir(shell.path("archive")).unwrap();
    let records = log_as_verdict_file(&shell.path("before/0000-000000000000.evidence"));
    fs::write(shell.path("archive/0000.verdicts"), &records).unwrap();
    cluster.stop(0).await.unwrap();
    shell.expect(0, "backup restore --config %n1/fairpostd.toml @archive").await;
    cluster.launch(0).unwrap();
    for member in 0..4 {
        wait_for_archived_epochs(cluster, member).await.unwrap();
    }
    for expected in
        ["3 verdict records of epoch 0 from", "nothing is new: all 0 log records and 3 verdict records"]
    {
        let output = shell.expect(0, &format!("backup save {OPERATOR} @after")).await;
        assert!(output.contains(expected), "{output}");
    }
    assert_eq!(fs::read(shell.path("after/0000.verdicts")).unwrap(), records);
    assert_eq!(
        pluck(&shell.json(0, &format!("backup verify {FIRST_TRUST} @after")).await["epochs"], "records"),
        json!([3, 0])
    );
    let report = shell.json(0, &format!("audit {OPERATOR}")).await;
    assert_eq!(pluck(&report["earlier_epochs"][0]["records"], "records"), json!([3, 3, 3, 3]));
    fs::write(shell.path("after/0000.verdicts"), &records[..records.len() - 1]).unwrap();
    shell.expect(4, &format!("backup verify {FIRST_TRUST} @after")).await;
}
