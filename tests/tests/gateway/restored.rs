//! Tests a gateway whose database has gone back in time while its files have not, and the commands for that case.

use std::fs;

use fairpost_tests::{Cluster, Settings};

use super::browser::Browser;
use super::site::TestProvider;

const SENDER: &str = "anna@example.org";
const BEN: &str = "ben@example.net";

/// Runs a subcommand, and asserts its exit code and a part of its output.
async fn assert_output(provider: &TestProvider, line: &str, code: i32, expected: &str) {
    let output = provider.command(&line.split(' ').collect::<Vec<_>>()).await;
    let text = String::from_utf8(output.out).unwrap() + &output.err;
    assert!(output.code == Some(code) && text.contains(expected), "{line}: {:?} {text}", output.code);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_rows_are_reported_and_mails_open() {
    let directory = tempfile::tempdir().unwrap();
    let (data, backup) = (directory.path().join("data"), directory.path().join("backup"));
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let provider = TestProvider::start_with(cluster, &format!("data = '{}'", data.display()), vec![]).await;
    let mail = format!("From: {SENDER}\r\nSubject: Lease\r\n\r\nThe lease ends.\r\n");
    provider.postfix.submit(SENDER, &[BEN], &mail).await.unwrap();
    let browser = Browser::visit(&provider, BEN).await;
    let form = format!("code={}", browser.request_code(&provider, BEN).await);
    assert_output(&provider, &format!("backup --out {}", backup.display()), 0, "").await;
    browser.submit_form("/accept", &form).await;
    provider.postfix.submit(SENDER, &["carl@example.net"], &mail).await.unwrap();
    provider.postfix.wait_for_mails("carl@example.net", 1).await.unwrap();
    assert_output(&provider, "files", 0, "0 mails").await;

    let generations =
        || fs::read_dir(data.join("files/generations")).unwrap().flatten().map(|file| file.path());
    let known_generations: Vec<_> = generations().collect();
    let has_probed = async || generations().any(|path| !known_generations.contains(&path)).then_some(());
    fairpost_tests::eventually("a probe after the backup", has_probed).await.unwrap();
    provider.gateway.kill();
    for name in ["gateway.db-wal", "gateway.db-shm"] {
        fs::remove_file(data.join(name)).unwrap();
    }
    fs::copy(backup.join("gateway.db"), data.join("gateway.db")).unwrap();
    let refused = provider.command(&["run"]).await;
    assert!(
        refused.code == Some(1) && refused.err.contains("`fairpost-gateway after-restore`"),
        "{refused:?}"
    );
    // A mail that an earlier release has stored has no record.
    fs::remove_dir_all(data.join("files/records")).unwrap();
    let orphan = "anna@example.org -> carl@example.net";
    assert_output(&provider, "after-restore", 0, orphan).await;
    provider.gateway.launch();
    provider.gateway.wait_for_stage("accepted", 1).await;
    assert!(browser.submit_form("/accept", &form).await.contains("The lease ends."));
    assert_output(&provider, "files", 2, orphan).await;
    assert!(String::from_utf8(provider.command(&["check"]).await.out).unwrap().contains(orphan));

    assert_output(
        &provider,
        &format!("outage add --from 2020-01-01 --until {} --reason DNS", fairpost::now()),
        0,
        "queued: 1",
    )
    .await;
    assert_output(&provider, "outage add --from 2021-01-01 --until 2021-02-01 --dry-run", 0, "31 days").await;
    let outages: serde_json::Value =
        serde_json::from_slice(&provider.command(&["outage", "list", "-o", "json"]).await.out).unwrap();
    assert!(!outages.to_string().contains("2021-01-01"));
    let id = outages["outages"][0]["id"].as_str().unwrap();
    assert_output(&provider, &format!("outage correct {id} --reason typo"), 0, "queued: 1").await;
    assert_output(&provider, "outage list", 0, &format!("DNS (ID {id}; corrected at")).await;
    fs::rename(data.join("files/sealed"), data.join("away")).unwrap();
    assert!(browser.submit_failing_form("/accept", &form).await.contains("fault in our service"));
    provider.gateway.wait_for_metric("fairpost_gateway_server_errors_total{frontend=\"pickup\"} 1").await;
    assert_output(&provider, "check", 2, "lacks the marker").await;
    assert_output(&provider, &format!("customer remove --yes {SENDER}"), 1, "lacks the marker").await;
    // A running probe may have recreated the directory.
    drop(fs::remove_dir_all(data.join("files/sealed")));
    fs::rename(data.join("away"), data.join("files/sealed")).unwrap();

    provider.gateway.kill();
    assert_output(&provider, &format!("customer remove --yes {SENDER}"), 0, "2  files of mails that are not")
        .await;
    assert_eq!(fs::read_dir(data.join("files/openings")).unwrap().count(), 0);
}
