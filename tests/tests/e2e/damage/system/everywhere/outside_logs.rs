//! Tests the rescue of proofs that are in no member's log, as after a fork.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use fairpost_node::config::Config;
use fairpost_node::keys::KeyShareFile;
use fairpost_node::signing::store::Store;
use fairpost_node::store::{
    DataDir, Database, DatabaseKind, Ledger, LedgerOpenOptions, MemberAndClusterId, MemoryBudget, Writer,
    read_stored_proofs,
};
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_tests::{Settings, ctl};
use fairpost_witness::messages::quorum_certificate::QuorumCertificateBundle;

use super::{ALL_NAMES, DamageCluster};
use crate::helpers::copy;

impl DamageCluster {
    /// Runs `work` on the witness database and the ledger of a stopped server.
    async fn with_databases<T>(&self, node: usize, work: impl AsyncFnOnce(&Store, &Ledger) -> T) -> T {
        let (config, view) =
            (Config::load(&self.cluster.nodes[node].config).unwrap(), self.cluster.trust.view());
        let owner = MemberAndClusterId { node: config.name.clone(), cluster: view.cluster() };
        let (folder, memory) =
            (Arc::new(DataDir::open(&config.data, &owner).unwrap()), MemoryBudget::default());
        let database = Database::open(&self.path(node, "witness"), Store::COLUMNS, &memory).unwrap();
        let ledger = Ledger::open(LedgerOpenOptions::new(folder, memory, |error| panic!("{error}"))).unwrap();
        let (writer, thread) =
            Writer::start(database.clone(), DatabaseKind::Witness, |error| panic!("{error}")).unwrap();
        let mut share = KeyShareFile::open(&config.share, view, &config.name).unwrap();
        let (store, _) = Store::open(database, writer.clone(), &mut share).await.unwrap();
        let result = work(&store, &ledger).await;
        ledger.close().await.unwrap();
        writer.close().await;
        thread.join().unwrap().unwrap();
        result
    }

    /// Reads the proofs of all mails from n1, which must be stopped.
    async fn read_bundles(&self) -> Vec<(QuorumCertificateBundle, Token)> {
        let (trust, mut records) = (&self.cluster.trust, BTreeMap::new());
        read_stored_proofs(&self.cluster.data_directory(0), trust, &mut |found| {
            let record = found.unwrap();
            if record.certificate.is_some() {
                records.insert(record.leaf.exchange, record);
            }
        });
        let read = async |store: &Store, _: &Ledger| {
            let mut bundles = Vec::new();
            for mail in &self.mails {
                let record = records[&mail.exchange()].clone();
                let certificate = QuorumCertificate::parse(&record.certificate.unwrap()).unwrap();
                let acks = store.acknowledgements(&mail.exchange(), record.leaf.round).unwrap();
                let bundle = QuorumCertificateBundle::new(
                    trust.view(),
                    certificate,
                    record.nro.unwrap(),
                    record.evidence,
                    acks,
                );
                bundles.push((bundle.unwrap(), Token::parse(&record.token).unwrap()));
            }
            bundles
        };
        Box::pin(self.with_databases(0, read)).await
    }

    /// Takes three further mails out of all logs, and stops the cluster. n2 and n3 each keep the proof of one as a
    /// bundle. The last one's token is only in `halves/tokens`, and its bundle in `halves/votes`.
    async fn scatter_proofs(&mut self, halves: &Path) {
        self.stop(0..4).await;
        let data_directories = [0, 1, 2, 3].map(|node| self.cluster.data_directory(node));
        data_directories.iter().for_each(|data| copy(data, &data.with_file_name("image")));
        self.start(0..4).await;
        for _ in 0..3 {
            self.deliver(self.seal()).await;
        }
        self.stop(0..4).await;
        let bundles = Box::pin(self.read_bundles()).await;
        copy(&self.path(0, "ledger"), &halves.join("tokens/ledger"));
        for data in &data_directories {
            fs::remove_dir_all(data).unwrap();
            fs::rename(data.with_file_name("image"), data).unwrap();
        }
        for (node, (bundle, token)) in bundles.iter().enumerate().skip(1) {
            let plant = async |store: &Store, ledger: &Ledger| {
                store.take_over(std::slice::from_ref(bundle)).await.unwrap();
                if node < 3 {
                    ledger.put_token(&bundle.leaf().exchange, bundle.leaf().verdict, token).await.unwrap();
                }
            };
            Box::pin(self.with_databases(node, plant)).await;
        }
        copy(&self.path(0, "witness"), &halves.join("tokens/witness"));
        copy(&data_directories[3], &halves.join("votes"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn proofs_outside_all_logs_survive_a_recovery() {
    // With direct rounds, members fetch such proofs from each other, so none would stay on one disk alone.
    let settings = Settings::log_only();
    let mut fixture = Box::pin(DamageCluster::with_settings(settings)).await;
    let [backup, halves, tokens, votes, saved, unsaved] =
        ["backup", "halves", "halves/tokens", "halves/votes", "n2/data", "n3/data"]
            .map(|name| fixture.file(name));
    let older = fixture.file("older");
    fixture.expect(0, &format!("backup save {older}")).await;
    Box::pin(fixture.scatter_proofs(Path::new(&halves))).await;

    fixture.start(0..2).await;
    let save = format!("backup save {backup}");
    let output = fixture.expect(0, &save).await;
    assert!(output.contains("1 verdict records of epoch 0 from n2"), "{output}");
    assert!(fixture.expect(0, &save).await.contains("and 1 verdict records of epoch 0 are already saved"));
    fixture.stop(0..2).await;
    fixture.verify(0, &["--data", &saved, &backup]).await;
    assert!(fixture.verify(2, &["--data", &unsaved, &backup]).await.contains("1 of them exist only there"));
    let put_back = fixture.quarantine(vec![Path::new(&backup).join("0000.verdicts")]);
    assert!(fixture.verify(2, &[&backup]).await.contains("only 0 of 1 verdict records"));
    put_back();
    let [records, renamed] = ["0000.verdicts", "0000-2.verdicts"].map(|name| Path::new(&backup).join(name));
    fs::rename(&records, &renamed).unwrap();
    assert!(fixture.verify(2, &[&backup]).await.contains("0000.verdicts is missing"));
    fs::rename(renamed, records).unwrap();
    for name in ["continued", "diverged"] {
        copy(Path::new(&backup), &Path::new(&older).join(name));
        assert!(fixture.verify(2, &[&older]).await.contains(&format!("{name} may have")));
    }

    let _old = fixture.recover(&ALL_NAMES, &backup).await;
    fixture.stop(0..1).await;
    for (code, data) in [(0, &unsaved), (2, &tokens), (2, &votes), (0, &halves)] {
        let output = ctl(["backup", "restore", "--config", &fixture.config(0), "--data", data, &backup])
            .expect(code)
            .await;
        assert_eq!(output.contains("1 of them exist only there: KEEP"), code == 2, "{output}");
    }
    assert!(
        ctl(["backup", "restore", "--config", &fixture.config(0), &older])
            .expect(2)
            .await
            .contains("diverged may have")
    );
    copy(Path::new(&backup), Path::new(&older));
    ctl(["backup", "restore", "--config", &fixture.config(0), &older]).expect(0).await;
    fixture.start(0..1).await;
    fixture.assert_all_released().await;
}
