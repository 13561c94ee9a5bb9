use bytes::Bytes;
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::Verdict;
use fairpost_proto::log_entry::{Command, Entry};
use fairpost_witness::ledger::{self, AppliedEntryRecord};
use fairpost_witness::messages::quorum_certificate::QuorumCertificateBundle;
use fairpost_witness::signing::persistent_state::{PreviousEpochMailState, ReceiptArrivalRecord};
use fairpost_witness::signing::vote_tally::{Tally, VoteBitmap};

use super::super::VOTED_LEAVES;
use super::*;
use crate::testing::{LedgerMessages, OpenLedger, TestSigners, after, open};

struct Server {
    world: TestSigners,
    store: Store,
    ledger: Ledger,
    _directory: tempfile::TempDir,
}

impl Server {
    async fn new() -> Self {
        let (world, directory) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let ledger = world.ledger(&directory.path().join("data"));
        let store = open(directory.path(), &world, 0).await.store;
        let server = Self { world, store, ledger, _directory: directory };
        server.append(server.world.upgrade(5, 4)).await;
        server
    }

    async fn append(&self, command: Command) -> AppliedEntryRecord {
        let state = self.ledger.state();
        let entry = Entry::parse(&self.world.entry(0, &state, after(10), &[command])).unwrap();
        let applied = ledger::apply(&self.world.view, &state, &entry, state.sequence + 1, &self.ledger);
        let applied = applied.unwrap().unwrap();
        self.ledger.commit(Bytes::new(), None, Some(&applied)).await.unwrap();
        applied.block
    }

    async fn log(&self, mail: u8) -> AppliedEntryRecord {
        self.append(self.world.command(mail, Verdict::Released).into()).await
    }

    async fn log_and_vote(&self, mail: u8) {
        self.store.choose(&[(self.log(mail).await, VoteBitmap::of(1, [0]))], &[]).await.unwrap();
    }

    /// Votes like an older version, which has no index.
    async fn vote_without_index(&self, mail: u8) {
        let mut ops = WriteOps::new();
        ops.put(VOTED_LEAVES, self.world.exchange(mail).as_bytes(), vec![0; 32]);
        self.store.writer.write(ops, Durability::Synced).await.unwrap();
    }

    async fn truncate(&self, entries: u64) {
        self.ledger.undo(self.ledger.last() - entries, Bytes::new()).await.unwrap();
    }

    async fn prune(&self) {
        self.store.prune_unlogged_mails(&self.ledger).await.unwrap();
    }

    fn numbers(&self, ids: &[ExchangeId]) -> Vec<u8> {
        (1..10).filter(|mail| ids.contains(&self.world.exchange(*mail))).collect()
    }

    async fn unlogged(&self) -> Vec<u8> {
        self.numbers(&self.store.unlogged_mails(&self.ledger).await.unwrap())
    }

    fn indexed(&self) -> Vec<u8> {
        self.numbers(&self.store.exchange_ids(MailIndex::Unlogged, &IdPage::FIRST).unwrap().ids)
    }
}

#[tokio::test]
async fn every_kind_of_record_is_indexed() {
    let server = Server::new().await;
    let Server { world, store, .. } = &server;
    server.prune().await;
    server.log_and_vote(1).await;
    store.put_certificates(&[(Tally::new(server.log(2).await), VoteBitmap::of(1, [0]))]).await.unwrap();
    server.truncate(2).await;
    let nro = world.nro(3);
    let leaf =
        Leaf { exchange: world.exchange(3), nro: nro.digest(), ..world.leaf(1, Verdict::Expired, after(10)) };
    let certificate = world.certificate(leaf, &[0, 1, 2]);
    let bundle =
        QuorumCertificateBundle::new(&world.view, certificate, nro.bytes().to_vec(), None, Vec::new())
            .unwrap();
    store.take_over(&[bundle]).await.unwrap();
    store
        .put_receipt(&world.exchange(4), &ReceiptArrivalRecord { seen_at: after(1), nro_and_nrr: None })
        .await
        .unwrap();
    store.inherit(&world.exchange(5), &PreviousEpochMailState::blank(after(1)), &[], None).await.unwrap();
    server.log_and_vote(6).await;
    assert_eq!(server.unlogged().await, [1, 2, 3, 4, 5]);
    server.prune().await;
    assert_eq!(server.indexed(), [1, 2, 3, 4, 5]);

    server.truncate(1).await;
    assert_eq!(server.unlogged().await, [1, 2, 3, 4, 5, 6], "a full comparison finds the same kinds");
}

#[tokio::test]
async fn an_indexed_store_is_not_scanned() {
    let server = Server::new().await;
    server.log_and_vote(1).await;
    server.prune().await;
    server.vote_without_index(2).await;
    server.log_and_vote(3).await;
    server.prune().await;
    assert_eq!((server.indexed(), server.unlogged().await), (vec![], vec![]));
}

#[tokio::test]
async fn pruned_mails_are_found_after_a_fork() {
    let server = Server::new().await;
    server.prune().await;
    server.log_and_vote(1).await;
    server.log_and_vote(2).await;
    server.prune().await;
    server.truncate(2).await;
    server.log_and_vote(3).await;
    server.prune().await;
    assert_eq!(server.unlogged().await, [1, 2], "the ledger is shorter than the watermark");
    server.log_and_vote(2).await;
    assert_eq!(server.unlogged().await, [1], "the ledger has another entry at the watermark");
    server.prune().await;
    server.vote_without_index(4).await;
    assert_eq!((server.indexed(), server.unlogged().await), (vec![1], vec![1]), "the index is rebuilt");
}

#[tokio::test]
async fn a_truncation_during_pruning_is_noticed() {
    let server = Server::new().await;
    server.log(1).await;
    let edition = server.ledger.edition();
    assert_eq!(server.ledger.state_in_edition(edition).await.map(|state| state.sequence), Some(2));
    server.truncate(1).await;
    assert!(server.ledger.state_in_edition(edition).await.is_none());
}
