//! Tests that damaged databases are found, reported and repaired, and that no repair destroys a last copy.

mod system;

use std::fs;
use std::ops::Range;
use std::path::PathBuf;

use fairpost::SealedMail;
use fairpost_proto::ids::{Protocol, Span};
use fairpost_tests::damage::{flip_bit, largest_table};
use fairpost_tests::{
    Cluster, Parties, Settings, ctl, eventually, get_proof, open, wait_for_epoch_start, wait_for_proofs,
};

const ARCHIVED_LEDGER: &str = "history/epoch-0/ledger";
const SET_ASIDE: &str = "history-epoch-0.damaged";
const MAIL_COUNT: usize = 12;

struct DamageCluster {
    cluster: Cluster,
    people: Parties,
    mails: Vec<SealedMail>,
}

impl DamageCluster {
    /// Starts a cluster, decides mails in epoch 0, and moves on to epoch 1.
    async fn new() -> Self {
        let cluster = Cluster::start(Settings { skew_millis: 2000, ..Settings::default() }).await.unwrap();
        let mut fixture = Self { people: Parties::new(&cluster).unwrap(), cluster, mails: Vec::new() };
        fixture.open_mails().await;
        fixture.refresh_key().await;
        fixture
    }

    async fn open_mails(&mut self) {
        let client = self.cluster.client(0).unwrap();
        for _ in 0..MAIL_COUNT {
            let mut sealed =
                self.people.seal(&self.cluster, Protocol::Cmp2, Span::from_seconds(3600)).unwrap();
            open(&client, &self.people, &mut sealed).await.unwrap();
            self.mails.push(sealed);
        }
        for node in 0..4 {
            wait_for_proofs(&self.cluster, node, MAIL_COUNT).await.unwrap();
        }
    }

    async fn refresh_key(&mut self) {
        wait_for_epoch_start(&self.cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
        for node in 0..4 {
            self.cluster.wait_for_retirement(node).await.unwrap();
        }
    }

    fn path(&self, node: usize, name: &str) -> PathBuf {
        self.cluster.data_directory(node).join(name)
    }

    fn config(&self, node: usize) -> String {
        self.cluster.nodes[node].config.display().to_string()
    }

    async fn stop(&mut self, nodes: Range<usize>) {
        for node in nodes {
            self.cluster.stop(node).await.unwrap();
        }
    }

    async fn start(&mut self, nodes: Range<usize>) {
        nodes.clone().for_each(|node| self.cluster.launch(node).unwrap());
        for node in nodes {
            let status = eventually("the server's answer to the status call", async || {
                self.cluster.status(node).await.ok()
            })
            .await;
            status.unwrap_or_else(|error| panic!("{error}\n{}", self.cluster.log(node)));
        }
    }

    async fn expect(&self, code: i32, words: &str) -> String {
        let result = self.cluster.ctl(words).await.unwrap();
        let output = String::from_utf8_lossy(&result.out).into_owned() + &result.err;
        assert_eq!(result.code, Some(code), "{words}: {output}");
        output
    }

    async fn has_alarm(&self, node: usize, text: &str) -> Option<()> {
        let (report, name) = (self.cluster.status_report().await?, &self.cluster.nodes[node].name);
        let mut alarms = report["alarms"].as_array()?.iter().filter_map(|alarm| alarm.as_str());
        alarms.any(|alarm| alarm.starts_with(name) && alarm.contains(text)).then_some(())
    }

    async fn wait_for_alarm(&self, node: usize, text: &str) {
        let raised = eventually(&format!("the alarm {text:?} on node {node}"), async || {
            self.has_alarm(node, text).await
        })
        .await;
        raised.unwrap_or_else(|error| panic!("{error}\n{}", self.cluster.log(node)));
    }

    /// Waits until every member has passed a scrub and has nothing set aside. Then each serves every proof.
    async fn wait_for_repair(&self) {
        let is_intact =
            async || self.cluster.ctl("storage status").await.ok().filter(|output| output.code == Some(0));
        if eventually("the repair", is_intact).await.is_err() {
            panic!("{}\n{}", self.expect(2, "storage status").await, self.cluster.log(0));
        }
        self.cluster.wait_for_history().await.unwrap();
        for node in 0..4 {
            self.assert_serves_all_proofs(node).await;
        }
    }

    async fn assert_serves_all_proofs(&self, node: usize) {
        let (channel, id) = (self.cluster.channel(node).unwrap(), self.cluster.trust.cluster());
        for sealed in &self.mails {
            let proof = async || get_proof(&channel, id, &self.people.sender, sealed.nro()).await.ok();
            eventually("a proof from the server", proof)
                .await
                .unwrap_or_else(|error| panic!("{error}\n{}", self.cluster.log(node)));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn one_intact_copy_repairs_the_history() {
    let mut fixture = DamageCluster::new().await;
    fixture.stop(0..4).await;
    (0..3).for_each(|node| flip_bit(&fixture.path(node, ARCHIVED_LEDGER), 100).unwrap());
    fixture.start(0..3).await;
    for node in 0..3 {
        fixture.wait_for_alarm(node, SET_ASIDE).await;
    }
    fixture.stop(0..1).await;
    fixture.start(0..1).await;
    assert!(fixture.has_alarm(0, SET_ASIDE).await.is_some(), "the alarm survives a restart");
    assert!(fixture.expect(2, "doctor").await.contains(SET_ASIDE));
    fixture.start(3..4).await;
    fixture.wait_for_repair().await;
    assert!(!fixture.path(0, SET_ASIDE).exists());

    // A scrub finds damage in a running server, although it has just served these blocks.
    flip_bit(&fixture.path(3, ARCHIVED_LEDGER), 100).unwrap();
    let output = fixture.expect(2, "storage scrub").await;
    assert!(output.contains("n1: no damage") && output.contains("n4: DAMAGED"), "{output}");
    fixture.wait_for_repair().await;

    // The fetched epoch is now in the history's own database. Damage to that does not make the server fetch a later
    // epoch again.
    fixture.open_mails().await;
    fixture.refresh_key().await;
    fixture.stop(3..4).await;
    fixture.start(3..4).await;
    fixture.stop(3..4).await;
    let log_offset = fixture.cluster.log(3).len();
    fs::remove_file(largest_table(&fixture.path(3, "history")).unwrap()).unwrap();
    fixture.start(3..4).await;
    fixture.wait_for_repair().await;
    let log = fixture.cluster.log(3).split_off(log_offset);
    assert!(log.contains("history.damaged") && !log.contains("another member epoch=1"), "{log}");
    assert!(fixture.path(3, "history/epoch-1").exists());
    fixture.expect(0, "audit").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_backup_repairs_the_last_copies() {
    let mut fixture = DamageCluster::new().await;
    let backup = fixture.cluster.path().join("backup").display().to_string();
    fixture.expect(0, &format!("backup save {backup}")).await;
    fixture.stop(0..4).await;
    (0..4).for_each(|node| flip_bit(&fixture.path(node, ARCHIVED_LEDGER), 100).unwrap());
    fixture.start(1..4).await;
    fixture.wait_for_alarm(1, SET_ASIDE).await;
    let salvaged_holding = async || {
        fixture.cluster.status(1).await.ok()?.history?.epochs.pop().filter(|holding| holding.proofs > 0)
    };
    assert!(eventually("the readable records", salvaged_holding).await.unwrap().proofs < MAIL_COUNT as u64);
    assert!(fixture.path(1, SET_ASIDE).exists());

    fixture.stop(1..2).await;
    let output = ctl(["storage", "abandon", "--config", &fixture.config(1)]).expect(0).await;
    let abandoned = PathBuf::from(output.split_whitespace().last().unwrap());
    fixture.start(1..2).await;
    assert!(abandoned.is_dir() && !fixture.path(1, SET_ASIDE).exists(), "{output}");
    assert!(fixture.has_alarm(1, SET_ASIDE).await.is_none());

    // This server has not noticed its damage yet.
    let output = ctl(["backup", "restore", "--config", &fixture.config(0), &backup]).expect(0).await;
    assert!(output.contains(&format!("serves {MAIL_COUNT} exchanges")), "{output}");
    fixture.start(0..1).await;
    fixture.wait_for_repair().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn ledgers_are_rebuilt_and_witness_databases_never() {
    let mut fixture = DamageCluster::new().await;
    fixture.open_mails().await;
    fixture.stop(0..2).await;
    fixture.start(0..2).await;
    let [ledger, log, witness] = ["ledger", "log", "witness"].map(|name| format!("epochs/1/data/{name}"));

    // While two ledgers are damaged, neither server discards its copy.
    fixture.stop(0..2).await;
    (0..2).for_each(|node| flip_bit(&fixture.path(node, &ledger), 100).unwrap());
    fixture.start(0..2).await;
    for node in 0..2 {
        fixture.wait_for_alarm(node, "ledger is damaged").await;
    }
    let output =
        ctl(["doctor", "--scrub", "--timeout", "20", "--config", &fixture.config(0)]).expect(2).await;
    assert!(output.contains("DAMAGED"), "{output}");
    let output = fixture.expect(0, &format!("backup save {}/backup", fixture.cluster.path().display())).await;
    assert!(output.contains("of epoch 1 from n3"), "{output}");

    fixture.stop(0..2).await;
    let rebuild = ["storage", "rebuild", "--config", &fixture.config(0), "ledger"];
    assert!(ctl(rebuild).expect(75).await.contains("nothing was changed"));
    fixture.start(1..2).await;
    assert!(fixture.has_alarm(1, "ledger is damaged").await.is_some(), "the alarm survives a restart");
    ctl(rebuild).expect(0).await;
    // The second server then rebuilds its ledger by itself.
    fixture.start(0..1).await;
    fixture.wait_for_repair().await;

    flip_bit(&fixture.path(0, &witness), 100).unwrap();
    fixture.expect(2, "storage scrub --node n1").await;
    fixture.wait_for_alarm(0, "witness is damaged").await;
    fixture.wait_for_alarm(0, "key refresh").await;
    let metrics = fixture.cluster.metrics(0).await.unwrap();
    assert!(metrics.contains("\nfairpost_share_usable 0"), "{metrics}");
    flip_bit(&fixture.path(0, &log), 100).unwrap();
    assert!(fixture.expect(2, "storage scrub --node n1").await.contains("log is damaged"));
    fixture.refresh_key().await;
    fixture.wait_for_repair().await;
    fixture.cluster.wait_healthy().await.unwrap();
}
