use std::os::unix::fs::MetadataExt as _;

use bytes::Bytes;
use fairpost_proto::cbor::Writer;
use fairpost_proto::evidence_log::VoteRecord;
use fairpost_proto::ids::{Digest, Span, Verdict};
use fairpost_witness::ledger::{AppliedEntry, DecidedMailRecord, LedgerState};

use super::*;
use crate::store::stored_votes::{ACKNOWLEDGEMENTS, CERTIFICATES, certificate_key, round_key};
use crate::store::{
    AppendPolicy, ColumnFamilySpec, DamagedHistory, Database, Durability, EpochImportStatus, IdPage, Salvage,
    SalvageExtent, WriteBatchSink as _,
};
use crate::testing::{OpenLedger, TestSigners, after};

const RECEIPTS: ColumnFamilySpec = ColumnFamilySpec::new("receipts");
const RECEIPT: &[u8] = b"q7zk2vxw9jh4";
const OWN: AppendPolicy<'_> = AppendPolicy::ExtendFrom("n1");

/// The databases of an epoch, and its log as another member would send it.
struct Epoch {
    world: TestSigners,
    directory: tempfile::TempDir,
    ledger: Ledger,
    witness: Database,
    log: Vec<ArchivedLogEntry>,
}

impl Epoch {
    fn new() -> Self {
        let (world, directory) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let (ledger, columns) = (world.ledger(directory.path()), [CERTIFICATES, ACKNOWLEDGEMENTS, RECEIPTS]);
        let witness =
            Database::open(&directory.path().join("witness"), &columns, &MemoryBudget::default()).unwrap();
        Self { world, directory, ledger, witness, log: Vec::new() }
    }

    /// Regular entries with every kind of irregular one between them. Eight of its nine exchanges have a token.
    async fn mixed() -> Self {
        let mut epoch = Self::new();
        epoch.append(&[(1, 1), (2, 1)], 3, true).await;
        epoch.append(&[(3, 1)], 2, true).await;
        epoch.append(&[(4, 1)], 4, true).await;
        epoch.append(&[(5, 1)], 3, false).await;
        epoch.append(&[(6, 1)], 1, true).await;
        epoch.append(&[(4, 2), (6, 2), (7, 1)], 3, true).await;
        for _ in 0..1100 {
            epoch.append(&[], 0, true).await;
        }
        epoch.append(&[(8, 1), (9, 1)], 3, true).await;
        epoch
    }

    /// Appends an entry with a leaf for each of these exchanges and rounds.
    async fn append(&mut self, leaves: &[(u8, u32)], voters: usize, has_tokens: bool) {
        let (world, before) = (&self.world, self.ledger.state());
        let (sequence, mut ops) = (before.sequence + 1, WriteOps::new());
        let time = after(sequence);
        let mut state = LedgerState {
            sequence,
            time,
            header_digest: Digest::of(format!("{leaves:?}").as_bytes()),
            ..before
        };
        let (mut exchanges, mut nodes, mut records) = (Vec::new(), Vec::new(), Vec::new());
        for (&(number, round), index) in leaves.iter().zip(0..) {
            let (exchange, command) = (world.exchange(number), world.command(number, Verdict::Released));
            let (nro, evidence) = (command.nro, command.evidence);
            let digests = (world.nro(number).digest(), evidence.as_deref().map(Digest::of));
            let leaf = Leaf {
                exchange,
                nro: digests.0,
                evidence: digests.1,
                ..world.leaf(round, Verdict::Released, time)
            };
            nodes.extend(state.log.push(leaf.hash()));
            let token = has_tokens.then(|| world.token(&exchange, Verdict::Released));
            if let Some(token) = &token {
                self.ledger.put_token(&exchange, Verdict::Released, token).await.unwrap();
            }
            let acknowledgements =
                Vec::from_iter((round > 1).then(|| world.acknowledgement(0, &leaf, |_| ())));
            for signed in &acknowledgements {
                let record = Writer::new().array(1).bytes(signed.bytes()).finish();
                ops.put(ACKNOWLEDGEMENTS, round_key(&exchange, leaf.round), record);
            }
            ops.put(RECEIPTS, exchange.as_bytes(), RECEIPT);
            let (token, dropped) = (token.map(|token| token.to_bytes()), None);
            records.push(StoredVerdictRecord {
                nro: Some(nro.clone()),
                evidence: evidence.clone(),
                dropped,
                token,
                acknowledgements,
            });
            exchanges.push(DecidedMailRecord { leaf, sequence, leaf_index: index, nro, evidence, dropped });
        }
        let block = state.finish_block(sequence, exchanges.iter().map(|exchange| exchange.leaf).collect());
        let ballot = |member| VoteRecord {
            vote: world.vote(member, sequence, |_| ()),
            leaves: vec![(1 << leaves.len()) - 1],
        };
        let (mut votes, mut record) = (Vec::from_iter((0..voters).map(ballot)), Writer::new());
        record.array(votes.len());
        votes.iter().for_each(|ballot| _ = record.array(2).bytes(ballot.vote.bytes()).bytes(&ballot.leaves));
        ops.put(CERTIFICATES, certificate_key(&block), record.finish());
        self.witness.write(&mut [&ops].into_iter(), Durability::Buffered).unwrap();
        votes.sort_by_key(|ballot| *ballot.vote.signer());
        let AppliedEntryRecord { log_size, log_root, leaves, .. } = block.clone();
        self.log.push(ArchivedLogEntry {
            entry: Entry { sequence, time, log_size, log_root, leaves, votes },
            kept: records,
        });
        let applied = AppliedEntry { state, outcomes: Vec::new(), block, exchanges, nodes };
        self.ledger.commit(Bytes::from_static(b"position"), None, Some(&applied)).await.unwrap();
    }

    fn open_history(&self, name: &str) -> PastEpochStore {
        fs::create_dir_all(self.directory.path().join(name)).unwrap();
        PastEpochStore::open(&self.directory.path().join(name), &MemoryBudget::new(8 << 20)).unwrap()
    }

    fn copied_history(&self) -> PastEpochStore {
        let history = self.open_history("copied");
        assert!(history.put_entries(&self.world.view, OWN, self.log.clone()).unwrap());
        history
    }

    async fn link(&self, history: &PastEpochStore, epoch: u32) {
        let votes = StoredVotes::new(self.witness.clone());
        self.ledger.summarize_proofs(&votes, 3, self.ledger.last()).await.unwrap();
        history.link_ledger(epoch, "n1", &self.ledger, &votes).unwrap();
    }

    /// Links the ledger and merges the irregular entries, as a server does.
    async fn archive(&self, history: &PastEpochStore) {
        self.link(history, 0).await;
        let is_irregular = |logged: &&ArchivedLogEntry| {
            history.skip_regular_entries(0, logged.entry.sequence).unwrap() == logged.entry.sequence
        };
        let irregular = self.log.iter().filter(is_irregular).cloned().collect();
        assert!(history.put_entries(&self.world.view, OWN, irregular).unwrap());
    }

    /// Compares all that a reader can learn about epoch 0.
    #[track_caller]
    fn assert_same(&self, linked: &PastEpochStore, copied: &PastEpochStore) {
        let counts = |history: &PastEpochStore| {
            let state = history.state(0);
            (
                state.log_root(),
                state.sequence,
                state.proved_until,
                state.verdicts,
                state.proofs,
                state.records,
            )
        };
        assert_eq!(counts(linked), counts(copied));
        let last = copied.state(0).sequence;
        for sequence in [0, 1, 2, 3, 4, 5, 6, 255, 256, 257, 1024, last.saturating_sub(1), last, last + 1] {
            let read = |history: &PastEpochStore| {
                let entry = history.entry(0, sequence).unwrap();
                let records = entry.iter().flat_map(|entry| {
                    (0..entry.leaves.len())
                        .map(|index| history.leaf_record(0, entry, index).unwrap().unwrap().to_bytes(0))
                });
                (
                    Vec::from_iter(records),
                    entry.as_ref().map(Entry::to_bytes),
                    history.frontier(0, sequence).unwrap(),
                )
            };
            assert!(read(linked) == read(copied), "entry {sequence}");
        }
        let listed = linked.exchange_ids(&IdPage::FIRST).unwrap().ids;
        for number in 1..=12 {
            let id = self.world.exchange(number);
            let find = |history: &PastEpochStore| {
                let record = history.find(&self.world.trust(), &id).unwrap().map(|record| record.to_bytes());
                (
                    record,
                    history.has(&id).unwrap(),
                    history.entry_with(&id, 0).unwrap().map(|(entry, index)| (entry.sequence, index)),
                )
            };
            assert!(find(linked) == find(copied), "exchange {number}");
            assert!(listed.contains(&id) || !copied.has(&id).unwrap(), "exchange {number}");
        }
    }
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[tokio::test]
async fn a_linked_log_equals_a_copied_one() {
    let mut epoch = Epoch::mixed().await;
    let (linked, copied) = (epoch.open_history("linked"), epoch.copied_history());
    // The handover stores single verdicts before the log.
    for number in [1, 3] {
        let record = copied.find(&epoch.world.trust(), &epoch.world.exchange(number)).unwrap().unwrap();
        linked.put_records(&epoch.world.view, vec![record]).unwrap();
    }
    epoch.archive(&linked).await;
    assert_eq!(
        (linked.state(0).linked_until, linked.state(0).verdicts, linked.state(0).proofs),
        (1107, 8, 7)
    );
    assert_eq!(linked.skip_regular_entries(0, 7).unwrap(), 1108);
    epoch.assert_same(&linked, &copied);
    drop(linked);

    // Another member has more entries, and the missing votes and token.
    let linked = epoch.open_history("linked");
    epoch.append(&[(10, 1)], 3, true).await;
    let mut log = epoch.log.clone();
    log[1].entry.votes.push(VoteRecord { vote: epoch.world.vote(3, 2, |_| ()), leaves: vec![1] });
    log[3].kept[0].token = Some(epoch.world.token(&epoch.world.exchange(5), Verdict::Released).to_bytes());
    for history in [&linked, &copied] {
        assert!(history.put_entries(&epoch.world.view, OWN, log.clone()).unwrap());
    }
    assert_eq!((linked.state(0).proofs, linked.state(0).proved_until), (10, 4));
    epoch.assert_same(&linked, &copied);
}

#[tokio::test]
async fn dissolving_a_linked_log_keeps_its_verdicts() {
    let epoch = Epoch::mixed().await;
    let (linked, copied) = (epoch.open_history("linked"), epoch.copied_history());
    epoch.archive(&linked).await;
    let reader = linked.linked_ledger(0).unwrap().unwrap();
    for history in [&linked, &copied] {
        while history.shorten_log(&epoch.world.view).unwrap() {}
    }
    assert_eq!(linked.state(0).records, 8);
    epoch.assert_same(&linked, &copied);
    assert!(linked.unused_ledgers().is_empty());
    drop(reader);
    assert_eq!(linked.unused_ledgers(), [linked.ledger_path(0)]);
}

#[tokio::test]
async fn surplus_ledgers_are_copied_and_deleted() {
    let mut epoch = Epoch::mixed().await;
    let (linked, copied) = (epoch.open_history("linked"), epoch.copied_history());
    epoch.archive(&linked).await;
    assert_eq!(linked.surplus_linked_epoch(), None);
    let mut later = Epoch::new();
    later.append(&[(100, 1)], 3, true).await;
    later.link(&linked, 1).await;
    assert_eq!(linked.surplus_linked_epoch(), Some(0));
    // Nothing is due, but retention moves past the regular entries.
    while linked.drop_due(0, Span::from_seconds(100), after(0)).unwrap().is_some() {}
    linked.copy_linked_entries(0).unwrap();
    assert!((1..1107).contains(&linked.state(0).copied_until));
    epoch.assert_same(&linked, &copied);
    // The copy may stall, so retention must not wait for its end.
    for history in [&linked, &copied] {
        while history.drop_due(0, Span::from_seconds(100), after(101)).unwrap().is_some() {}
    }
    assert!(linked.find(&epoch.world.trust(), &epoch.world.exchange(1)).unwrap().unwrap().nro.is_none());
    drop(linked);

    let linked = epoch.open_history("linked");
    linked.copy_linked_entries(0).unwrap();
    assert_eq!((linked.surplus_linked_epoch(), linked.unused_ledgers()), (None, vec![linked.ledger_path(0)]));
    fs::remove_dir_all(linked.ledger_path(0)).unwrap();
    epoch.append(&[(10, 1)], 3, true).await;
    for history in [&linked, &copied] {
        assert!(history.put_entries(&epoch.world.view, OWN, epoch.log[1107..].to_vec()).unwrap());
        while history.drop_due(0, Span::from_seconds(100), after(1207)).unwrap().is_some() {}
    }
    assert!(linked.find(&epoch.world.trust(), &epoch.world.exchange(8)).unwrap().unwrap().nro.is_none());
    epoch.assert_same(&linked, &copied);
}

#[test]
fn the_smallest_of_too_many_ledgers_is_surplus() {
    let linked = |log_size| ArchivedEpochMetadata { log_size, linked_until: 1, ..Default::default() };
    let mut epochs: BTreeMap<_, _> =
        (0..16).map(|epoch| (epoch, linked(50_000 - u64::from(epoch % 5)))).collect();
    epochs.insert(16, ArchivedEpochMetadata::default());
    assert_eq!(next_epoch_to_unlink(&epochs), None);
    epochs.insert(17, linked(60_000));
    assert_eq!(next_epoch_to_unlink(&epochs), Some(4));
    epochs.insert(1, ArchivedEpochMetadata { copied_until: 1, ..linked(70_000) });
    assert_eq!(next_epoch_to_unlink(&epochs), Some(1));
}

#[tokio::test]
async fn linking_shares_the_ledger_files() {
    let epoch = Epoch::mixed().await;
    let history = epoch.open_history("linked");
    epoch.archive(&history).await;
    let all = files(history.0.database.path());
    let tables = Vec::from_iter(
        all.iter().filter(|file| file.extension().is_some_and(|extension| extension == "sst")),
    );
    assert!(
        !tables.is_empty() && tables.iter().all(|file| fs::metadata(file).unwrap().nlink() == 2),
        "{tables:?}"
    );
    for column in [ENTRIES, LEAF_RECORDS] {
        assert!(history.0.database.last(column).unwrap().is_none());
    }
    let has_receipt =
        |file: &PathBuf| fs::read(file).unwrap().windows(RECEIPT.len()).any(|bytes| bytes == RECEIPT);
    assert!(files(epoch.witness.path()).iter().any(has_receipt));
    assert!(!all.iter().any(has_receipt));
}

#[tokio::test]
async fn a_token_merged_late_does_not_escape_retention() {
    let mut epoch = Epoch::new();
    epoch.append(&[(1, 1)], 3, false).await;
    let (history, id) = (epoch.open_history("linked"), epoch.world.exchange(1));
    epoch.archive(&history).await;
    let drop_due = || while history.drop_due(0, Span::from_seconds(1), after(9)).unwrap().is_some() {};
    drop_due();
    epoch.log[0].kept[0].token = Some(epoch.world.token(&id, Verdict::Released).to_bytes());
    history.put_entries(&epoch.world.view, OWN, epoch.log.clone()).unwrap();
    drop_due();
    assert_eq!(history.find(&epoch.world.trust(), &id).unwrap().unwrap().nro, None);
}

#[tokio::test]
async fn a_read_only_ledger_answers_until_reopened() {
    let mut epoch = Epoch::new();
    epoch.append(&[(1, 1)], 3, true).await;
    epoch.archive(&epoch.open_history("linked")).await;
    let history = epoch.open_history("linked");
    let (path, before) = (history.ledger_path(0), files(&history.ledger_path(0)));
    let read_only = Arc::new(LinkedLedger::open_as(&path, &MemoryBudget::default(), true).unwrap());
    history.0.open_ledgers.lock().insert(0, read_only);
    let record = history.find(&epoch.world.trust(), &epoch.world.exchange(1)).unwrap().unwrap();
    assert!(record.certificate.is_some() && files(&path) == before);
    let drop_due = async || {
        let linked = history.linked_ledger(0).unwrap().unwrap();
        linked.ledger.set_retention_time(linked.ledger.state().time);
        linked.ledger.drop_due(Span::from_seconds(0), 9).await.map(|step| step.dropped)
    };
    assert!(drop_due().await.is_err());
    history.close_read_only_ledgers();
    assert_eq!(drop_due().await, Ok(1));
}

#[tokio::test]
async fn a_missing_linked_database_is_reported_as_damage() {
    for missing in ["ledger", "witness", "node.json"] {
        let mut epoch = Epoch::new();
        epoch.append(&[(1, 1)], 3, true).await;
        let history = epoch.open_history("linked");
        epoch.archive(&history).await;
        let path = history.ledger_path(0).join(missing);
        drop(history);
        fs::rename(&path, path.with_file_name("elsewhere")).unwrap();
        let found = epoch.open_history("linked").has(&epoch.world.exchange(1));
        assert!(matches!(found, Err(Error::Corrupt { .. })), "{missing}: {found:?}");
    }
}

#[tokio::test]
async fn a_truncated_ledger_is_summarized_again() {
    let mut epoch = Epoch::new();
    let votes = StoredVotes::new(epoch.witness.clone());
    epoch.append(&[(1, 1)], 3, true).await;
    epoch.append(&[(2, 1)], 2, true).await;
    epoch.ledger.summarize_proofs(&votes, 3, 2).await.unwrap();
    epoch.ledger.undo(1, Bytes::from_static(b"position")).await.unwrap();
    epoch.append(&[(3, 1), (4, 1)], 3, true).await;
    let history = epoch.open_history("linked");
    epoch.link(&history, 0).await;
    assert_eq!((history.state(0).proofs, history.state(0).proved_until), (3, 2));
}

fn salvage(copy: &DamagedHistory, history: &PastEpochStore, world: &TestSigners) {
    let mut salvage =
        Salvage::begin(copy, history.clone(), world.view.clone(), SalvageExtent::Everything).unwrap();
    while salvage.step().unwrap() {}
}

#[tokio::test]
async fn a_damaged_ledger_costs_only_its_epoch() {
    let (epoch, mut later) = (Epoch::mixed().await, Epoch::new());
    let history = epoch.open_history("linked");
    epoch.archive(&history).await;
    later.append(&[(100, 1)], 3, true).await;
    later.link(&history, 1).await;
    let current = history.ledger_path(0).join("witness/CURRENT");
    drop(history);
    fs::rename(&current, current.with_extension("lost")).unwrap();

    let (history, id) = (epoch.open_history("linked"), later.world.exchange(100));
    assert_eq!(history.has(&id), Ok(true));
    assert_eq!([0, 1].map(|epoch| history.has_damaged_ledger(epoch)), [true, false]);
    let copy = history.set_ledger_aside(&epoch.world.view).unwrap();
    assert_eq!(
        (history.linked_epochs(), history.has(&id), copy.contents[&0].verdicts),
        (vec![1], Ok(true), 8)
    );

    fs::rename(copy.path.join("witness/CURRENT.lost"), copy.path.join("witness/CURRENT")).unwrap();
    salvage(&copy, &history, &epoch.world);
    epoch.assert_same(&history, &epoch.copied_history());
}

#[tokio::test]
async fn a_replaced_store_keeps_what_is_readable() {
    let epoch = Epoch::mixed().await;
    epoch.archive(&epoch.open_history("linked")).await;
    epoch.open_history("marked").put_entries(&epoch.world.view, OWN, epoch.log.clone()).unwrap();
    let (memory, [linked, marked]) =
        (MemoryBudget::default(), ["linked", "marked"].map(|name| epoch.directory.path().join(name)));
    fs::remove_file(linked.join("history/CURRENT")).unwrap();
    damage::note(&Error::Corrupt { path: marked.join("history"), reason: "checksum".into() });
    for (data, linked_epochs) in [(linked, vec![0]), (marked, vec![])] {
        let history = PastEpochStore::open_or_replace(&data, &memory, "n1").unwrap();
        assert_eq!(history.linked_epochs(), linked_epochs);
        salvage(&DamagedHistory::all(&data, &memory).unwrap()[0], &history, &epoch.world);
        epoch.assert_same(&history, &epoch.copied_history());
    }
}

#[tokio::test]
async fn a_repair_keeps_the_known_log_size() {
    for (status, known_size) in [(EpochImportStatus::Partial, 5), (EpochImportStatus::Complete, 1)] {
        let mut epoch = Epoch::new();
        epoch.append(&[(1, 1)], 3, true).await;
        let [linked, marked] = ["linked", "marked"].map(|name| epoch.open_history(name));
        epoch.link(&linked, 0).await;
        marked.put_entries(&epoch.world.view, OWN, epoch.log.clone()).unwrap();
        for history in [&linked, &marked] {
            history.expect_log_size(0, 5).unwrap();
            history.finish(0, status).unwrap();
        }

        linked.set_ledger_aside(&epoch.world.view).unwrap();
        assert_eq!(linked.state(0).known_size, known_size);

        drop(marked);
        let data = epoch.directory.path().join("marked");
        damage::note(&Error::Corrupt { path: data.join("history"), reason: "checksum".into() });
        let replaced = PastEpochStore::open_or_replace(&data, &MemoryBudget::default(), "n1").unwrap();
        assert_eq!((replaced.state(0).log_size, replaced.state(0).known_size), (0, known_size));
    }
}
