//! Tests accidents on several or all servers at once, where peers can't help.

mod outside_logs;

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use fairpost::SealedMail;
use fairpost::client::{Client, Options};
use fairpost_api::v1::GetMetricsRequest;
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_node::reconfiguration::epoch_files::EpochFilePaths;
use fairpost_proto::ids::{Protocol, Span, Verdict};
use fairpost_tests::damage::{database_files, largest_table};
use fairpost_tests::{Cluster, Parties, Settings, ctl, eventually, open, prove, wait_for_proofs};

use super::DamageCluster;
use crate::helpers::copy;

const ALL_NAMES: [&str; 4] = ["n1", "n2", "n3", "n4"];

impl DamageCluster {
    /// Starts a cluster, and delivers one mail in epoch 0.
    async fn with_one_mail() -> Self {
        Box::pin(Self::with_settings(Settings::default())).await
    }

    async fn with_settings(settings: Settings) -> Self {
        let cluster = Cluster::start(Settings { skew_millis: 4000, ..settings }).await.unwrap();
        let mut fixture = Self { people: Parties::new(&cluster).unwrap(), cluster, mails: Vec::new() };
        fixture.deliver(fixture.seal()).await;
        fixture
    }

    fn seal(&self) -> SealedMail {
        self.people.seal(&self.cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap()
    }

    async fn deliver(&mut self, mut mail: SealedMail) {
        Box::pin(open(&self.cluster.client(1 % self.cluster.nodes.len()).unwrap(), &self.people, &mut mail))
            .await
            .unwrap();
        self.mails.push(mail);
        for node in (0..self.cluster.nodes.len()).filter(|node| self.cluster.process_id(*node).is_some()) {
            wait_for_proofs(&self.cluster, node, self.mails.len()).await.unwrap();
        }
    }

    fn file(&self, name: &str) -> String {
        self.cluster.path().join(name).display().to_string()
    }

    fn impatient_client(&self) -> Client {
        let options = Options { deadline: Duration::from_secs(8), ..Options::default() };
        Client::new(self.cluster.trust.clone(), options).unwrap()
    }

    fn write_ahead_logs(&self) -> Vec<PathBuf> {
        database_files(&self.cluster.path(), ".log")
    }

    /// Moves these files away. Returns a closure that puts them back.
    fn quarantine(&self, files: Vec<PathBuf>) -> impl FnOnce() + use<> {
        let folder = tempfile::tempdir_in(self.cluster.path()).unwrap();
        let quarantine_path = move |number: usize| folder.path().join(number.to_string());
        files
            .iter()
            .enumerate()
            .for_each(|(number, file)| fs::rename(file, quarantine_path(number)).unwrap());
        move || {
            files
                .iter()
                .enumerate()
                .for_each(|(number, file)| fs::rename(quarantine_path(number), file).unwrap())
        }
    }

    /// Recovers the stopped cluster, and returns the old one.
    async fn recover(&mut self, names: &[&str], backup: &str) -> Cluster {
        let mut next = Box::pin(self.cluster.prepare_recovery_from_disks(names)).await.unwrap();
        for node in 0..names.len() {
            ctl(["backup", "restore", "--config", &next.nodes[node].config.display().to_string(), backup])
                .expect(0)
                .await;
            next.launch(node).unwrap();
        }
        let applied = self.cluster.apply_change(&mut next).await.unwrap();
        assert!(applied.code == Some(0) && format!("{applied:?}").contains("verify --data"), "{applied:?}");
        next.wait_for_history().await.unwrap();
        std::mem::replace(&mut self.cluster, next)
    }

    async fn assert_all_released(&mut self) {
        self.cluster.wait_healthy().await.unwrap();
        let client = self.cluster.client(0).unwrap();
        for mail in &mut self.mails {
            assert_eq!(
                Box::pin(prove(&client, &self.people, mail)).await.unwrap().verdict,
                Verdict::Released
            );
        }
    }

    async fn wait_for_metrics(&self, lines: &[&str]) {
        let mut admin = AdminClient::new(self.cluster.operator_channel(0).unwrap());
        let has_all = async || {
            let text = admin.get_metrics(GetMetricsRequest {}).await.ok()?.into_inner().prometheus;
            lines.iter().all(|line| text.contains(line)).then_some(())
        };
        eventually(&format!("the metrics {lines:?}"), has_all).await.unwrap();
    }

    async fn verify(&self, code: i32, words: &[&str]) -> String {
        ctl(["backup", "verify", "--cluster", &self.file("cluster.trust")]).args(words).expect(code).await
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn deleted_write_ahead_logs_cost_no_verdict() {
    let mut fixture = DamageCluster::with_one_mail().await;
    // The logs are deleted while the servers run, and then after a clean stop.
    fixture.write_ahead_logs().iter().for_each(|log| drop(fs::remove_file(log)));
    fixture.expect(0, "storage scrub").await;
    (0..4).for_each(|node| fixture.cluster.kill(node).unwrap());
    fixture.start(0..4).await;
    fixture.assert_all_released().await;
    fixture.deliver(fixture.seal()).await;
    fixture.stop(0..4).await;
    fixture.write_ahead_logs().iter().for_each(|log| fs::remove_file(log).unwrap());
    fixture.start(0..4).await;
    fixture.assert_all_released().await;

    // The logs go missing after a crash.
    fixture.expect(0, "storage scrub").await;
    fixture.deliver(fixture.seal()).await;
    (0..4).for_each(|node| fixture.cluster.kill(node).unwrap());
    let (put_back, last) = (fixture.quarantine(fixture.write_ahead_logs()), fixture.mails.pop().unwrap());
    fixture.start(0..4).await;
    let output = fixture.expect(3, "status").await;
    assert!(
        output.contains("write-ahead log (*.log) is missing") && output.contains("put it back"),
        "{output}"
    );
    let withdrawn = Box::pin(fixture.impatient_client().withdraw(&fixture.people.sender, &last)).await;
    assert!(!withdrawn.is_ok_and(|outcome| outcome.verdict == Verdict::Withdrawn));
    fixture.assert_serves_all_proofs(0).await;
    put_back();
    fixture.cluster.ctl("storage scrub").await.unwrap();
    fixture.mails.push(last);
    fixture.assert_all_released().await;
    assert!(!fixture.path(0, "log.stand-in").exists());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_returned_file_lets_all_sign_again() {
    let mut fixture = DamageCluster::with_one_mail().await;
    for (victims, restarts) in [(4, false), (2, true), (4, true)] {
        let pending = fixture.seal();
        fixture.expect(0, "storage scrub").await;
        fixture.stop(0..if restarts { victims } else { 0 }).await;
        let tables = (0..victims).map(|node| largest_table(&fixture.path(node, "witness")).unwrap());
        let put_back = fixture.quarantine(tables.collect());
        fixture.start(0..if restarts { victims } else { 0 }).await;
        fixture.expect(2, "storage scrub").await;
        let output = fixture.expect(3, "status").await;
        assert!(output.contains("witness is damaged") && !output.contains("key refresh"), "{output}");
        assert!(!fixture.path(0, "witness.damaged").exists());
        if !restarts {
            fixture.assert_serves_all_proofs(0).await;
        }
        put_back();
        fixture.cluster.ctl("storage scrub").await.unwrap();
        fixture.assert_all_released().await;
        fixture.deliver(pending).await;
    }

    // The ledgers of a frozen epoch wait for their files, too.
    fixture.stop(0..4).await;
    (0..4).for_each(|node| EpochFilePaths::new(&fixture.cluster.data_directory(node)).put_frozen().unwrap());
    (0..4).for_each(|node| fs::remove_file(largest_table(&fixture.path(node, "ledger")).unwrap()).unwrap());
    fixture.assert_all_fail_to_start("put back what is missing").await;
    assert!(!fixture.path(0, "ledger.damaged").exists());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_damaged_single_server_stops_and_recovers() {
    let mut fixture = DamageCluster::with_settings(Settings { nodes: 1, ..Settings::default() }).await;
    let backup = fixture.file("backup");
    for is_permanent in [false, true] {
        fixture.expect(0, "storage scrub").await;
        let put_back = fixture.quarantine(vec![largest_table(&fixture.path(0, "witness")).unwrap()]);
        fixture.expect(2, "storage scrub").await;
        let output = fixture.expect(3, "status").await;
        assert!(output.contains("witness is damaged") && !output.contains("key refresh"), "{output}");
        if !is_permanent {
            put_back();
            fixture.cluster.ctl("storage scrub").await.unwrap();
            fixture.assert_all_released().await;
            fixture.deliver(fixture.seal()).await;
        }
    }
    fixture.expect(0, &format!("backup save {backup}")).await;
    fixture.stop(0..1).await;
    let _old = fixture.recover(&["n1"], &backup).await;
    fixture.assert_all_released().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_backup_asks_every_member() {
    let mut fixture = DamageCluster::with_one_mail().await;
    let backup = fixture.file("backup");
    fixture.expect(0, &format!("backup save {backup}")).await;
    fixture.stop(0..1).await;
    fixture.deliver(fixture.seal()).await;
    (1..4).for_each(|node| fixture.cluster.kill(node).unwrap());
    // One member's answer is not enough, since it may lag.
    fixture.start(0..1).await;
    assert!(
        fixture.expect(2, &format!("backup save {backup}")).await.contains("only 1 of the members answered")
    );
    fixture.expect(0, &format!("backup save --node n1 {backup}")).await;
    fixture.start(1..2).await;
    let output = fixture.expect(3, "status").await;
    assert!(output.contains("key share is intact") && !output.contains("unavailable, so"), "{output}");

    let output = fixture.expect(0, &format!("backup save {backup}")).await;
    assert!(
        ["of epoch 0 from n2", "n3 does not", "n4 does not"].iter().all(|it| output.contains(it)),
        "{output}"
    );
    fixture.stop(0..2).await;
    let _old = fixture.recover(&["n1", "n2", "n3", "n5"], &backup).await;
    fixture.assert_all_released().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_backup_notices_the_rollback_of_all() {
    let mut fixture = DamageCluster::with_one_mail().await;
    // A backup may itself be called `diverged`, like the subdirectory for a rollback.
    let (backup, pending) = (fixture.file("diverged"), fixture.seal());
    let (save, image) = (format!("backup save {backup}"), |data: PathBuf| data.with_file_name("image"));
    fixture.stop(0..4).await;
    (0..4).for_each(|node| {
        copy(&fixture.cluster.data_directory(node), &image(fixture.cluster.data_directory(node)))
    });
    fixture.start(0..4).await;
    fixture.deliver(pending).await;
    fixture.expect(0, &save).await;
    let inventory = ctl(["backup", "inspect", &backup]).expect(0).await;
    fixture.stop(0..4).await;
    for data in (0..4).map(|node| fixture.cluster.data_directory(node)) {
        fs::remove_dir_all(&data).unwrap();
        fs::rename(image(data.clone()), data).unwrap();
    }
    // Two members that lack the records may only be lagging.
    fixture.start(0..2).await;
    fixture.expect(0, &save).await;
    fixture.start(2..4).await;
    let output = fixture.expect(1, &save).await;
    assert!(output.contains("ROLLED BACK") && output.contains("n4 lacks the signed log"), "{output}");

    let client = fixture.cluster.client(0).unwrap();
    let withdrawn = Box::pin(client.withdraw(&fixture.people.sender, &fixture.mails[1])).await;
    assert_eq!(withdrawn.unwrap().verdict, Verdict::Withdrawn);
    wait_for_proofs(&fixture.cluster, 0, 2).await.unwrap();
    fixture.stop(1..4).await;
    let output = fixture.expect(1, &save).await;
    assert!(
        output.contains("n1 has another verdict") && output.contains("diverged/diverged/0000-"),
        "{output}"
    );
    assert_eq!(ctl(["backup", "inspect", &backup]).expect(0).await, inventory);
    fixture.verify(0, &[&format!("{backup}/diverged")]).await;

    fixture.stop(0..1).await;
    let _old = fixture.recover(&ALL_NAMES, &backup).await;
    fixture.assert_all_released().await;
    fixture.expect(0, &save).await;

    // Version 0.4.0 did not notice a rollback while it saved into `continued`.
    fs::rename(format!("{backup}/diverged"), format!("{backup}/continued")).unwrap();
    fixture.stop(0..1).await;
    let output = ctl(["backup", "restore", "--config", &fixture.config(0), &backup]).expect(2).await;
    assert!(output.contains("skipped 1 verdicts that contradict"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn verdicts_without_proofs_are_never_fine() {
    let mut fixture = DamageCluster::with_one_mail().await;
    let (backup, fresh, data) = (fixture.file("backup"), fixture.file("fresh"), fixture.file("n1/data"));
    fixture.stop(0..4).await;
    // Version 0.3.0 set a damaged witness database aside like this.
    (0..4).for_each(|node| {
        fs::rename(fixture.path(node, "witness"), fixture.path(node, "witness.damaged")).unwrap()
    });
    fixture.start(0..4).await;
    let alarm_report =
        async || fixture.cluster.status_report().await.filter(|it| it.to_string().contains("proofs-lost"));
    eventually("the alarm proofs-lost", alarm_report).await.unwrap();
    fixture.cluster.ctl(&format!("backup save {backup}")).await.unwrap();
    fixture.stop(0..4).await;
    let _old = fixture.recover(&ALL_NAMES, &backup).await;
    let alarm_report =
        async || fixture.cluster.status_report().await.filter(|it| it.to_string().contains("on 4 members"));
    eventually("the alarm after the recovery", alarm_report).await.unwrap();

    let save = format!("backup save {fresh}");
    for command in [&save, "audit", "status"] {
        let output = fixture.expect(2, command).await;
        assert!(output.to_lowercase().contains("1 verdicts have no proof"), "{output}");
    }
    assert!(!fixture.verify(2, &[&fresh]).await.contains("the backup is valid"));
    fixture.wait_for_metrics(&["fairpost_proofs_missing 1", "fairpost_conditions{kind=\"proofs\"} 1"]).await;
    let refused = Box::pin(prove(&fixture.impatient_client(), &fixture.people, &mut fixture.mails[0]))
        .await
        .unwrap_err();
    assert!(refused.to_string().starts_with("the mail is decided"), "{refused}");

    for (proofs, code) in [(2, 0), (0, 2)] {
        fixture.expect(0, &format!("alarm acknowledge --alarm proofs-lost --proofs {proofs}")).await;
        let acknowledged = fixture.cluster.status_report().await.unwrap()["acknowledged"].to_string();
        assert!(acknowledged.contains(&format!("{proofs} verdicts have no proof")), "{acknowledged}");
        fixture.expect(code, &save).await;
    }
    fixture.expect(0, "alarm acknowledge --alarm proofs-lost").await;
    fixture.wait_for_metrics(&["fairpost_conditions{kind=\"proofs\"} 0"]).await;
    let refused =
        Box::pin(prove(&fixture.cluster.client(0).unwrap(), &fixture.people, &mut fixture.mails[0])).await;
    assert!(refused.unwrap_err().to_string().contains("has lost records"));
    fixture.expect(0, &save).await;
    fixture.expect(0, "audit").await;
    fixture.verify(0, &[&fresh]).await;

    // The old data has the only certificate.
    assert!(fixture.verify(2, &["--data", &data, &fresh]).await.contains("1 of them exist only there: KEEP"));
    fixture.verify(1, &["--data", &backup, &fresh]).await;
    fixture.stop(0..1).await;
    ctl(["backup", "restore", "--config", &fixture.config(0), "--data", &data, &backup]).expect(0).await;
    fixture.start(0..1).await;
    fixture.assert_all_released().await;
    fixture.expect(0, &save).await;
    fixture.verify(0, &["--data", &data, &fresh]).await;
}
