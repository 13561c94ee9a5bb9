use fairpost_proto::evidence_log::VoteRecord;
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{Span, Verdict};

use super::*;
use crate::store::damage;
use crate::store::database::is_table;
use crate::testing::{TestSigners, after};

const OWN: AppendPolicy<'_> = AppendPolicy::ExtendFrom("n1");

/// A log with an entry for each of these exchanges, and votes by `voters`.
fn log(world: &TestSigners, numbers: &[u8], voters: &[usize], has_tokens: bool) -> Vec<ArchivedLogEntry> {
    let mut frontier = MerkleFrontier::new();
    let archived_entry = |(number, sequence): (&u8, u64)| {
        let (exchange, time) = (world.exchange(*number), after(sequence));
        let leaf = Leaf { exchange, ..world.leaf(1, Verdict::Released, time) };
        frontier.push(leaf.hash());
        let ballot =
            |member: &usize| VoteRecord { vote: world.vote(*member, sequence, |_| ()), leaves: vec![1] };
        let (log_size, log_root, votes) =
            (frontier.size(), frontier.root(), voters.iter().map(ballot).collect());
        let record = StoredVerdictRecord {
            nro: Some(b"q7zk2vxw9jh4".to_vec()),
            evidence: None,
            dropped: None,
            token: has_tokens.then(|| world.token(&exchange, Verdict::Released).to_bytes()),
            acknowledgements: Vec::new(),
        };
        let mut entry = Entry { sequence, time, log_size, log_root, leaves: vec![leaf], votes };
        entry.votes.sort_by_key(|ballot| *ballot.vote.signer());
        ArchivedLogEntry { entry, kept: vec![record] }
    };
    numbers.iter().zip(1..).map(archived_entry).collect()
}

fn open(directory: &tempfile::TempDir) -> PastEpochStore {
    PastEpochStore::open(directory.path(), &MemoryBudget::new(8 << 20)).unwrap()
}

fn counts(history: &PastEpochStore) -> (u64, u64, u64) {
    let state = history.state(0);
    (state.verdicts, state.proofs, state.records)
}

#[test]
fn merging_adds_tokens_and_votes() {
    let (world, directory) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let history = open(&directory);
    let put = |entries| assert!(history.put_entries(&world.view, OWN, entries).unwrap());
    put(log(&world, &[1, 2], &[0, 1], false));
    assert_eq!(counts(&history), (0, 0, 0));
    put(log(&world, &[1, 2, 3], &[0], true));
    assert_eq!(counts(&history), (3, 0, 0));
    put(log(&world, &[1, 2], &[1, 2], false));
    drop(history);

    let history = open(&directory);
    assert_eq!((counts(&history), history.state(0).proved_until), ((3, 2, 0), 2));
    let find = |number| history.find(&world.trust(), &world.exchange(number)).unwrap();
    assert_eq!(
        [1, 3, 4].map(|number| find(number).map(|it| it.certificate.is_some())),
        [Some(true), Some(false), None]
    );
}

#[test]
fn an_import_continues_after_a_restart() {
    let (world, directory) = (TestSigners::new(), tempfile::tempdir().unwrap());
    for entry in log(&world, &[1, 2, 3], &[0, 1, 2], true) {
        assert!(open(&directory).put_entries(&world.view, OWN, vec![entry]).unwrap());
    }
    assert_eq!(open(&directory).state(0).proved_until, 3);
}

#[test]
fn a_diverging_log_loses_no_verdict() {
    let (world, directory) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let history = open(&directory);
    let put = |numbers: &[u8]| {
        history.put_entries(&world.view, OWN, log(&world, numbers, &[0, 1, 2], true)).unwrap()
    };
    assert!(put(&[1, 2]));
    assert!(!put(&[1, 3, 4]));
    assert_eq!(counts(&history), (4, 4, 2));
    while history.shorten_log(&world.view).unwrap() {}
    assert_eq!(counts(&history), (4, 4, 4));
    assert!(put(&[1, 3, 4]));
    assert_eq!(counts(&history), (4, 4, 1));
    for number in 1..=4 {
        assert!(
            history.find(&world.trust(), &world.exchange(number)).unwrap().unwrap().certificate.is_some()
        );
    }
}

#[test]
fn a_frontier_is_known_after_every_entry() {
    let (world, directory) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let (history, entries) = (open(&directory), log(&world, &[1; 300], &[], false));
    for part in entries.chunks(70) {
        assert!(history.put_entries(&world.view, OWN, part.to_vec()).unwrap());
    }
    for sequence in [1, 255, 256, 257, 300] {
        let root = history.frontier(0, sequence).unwrap().unwrap().root();
        assert_eq!(root, entries[sequence as usize - 1].entry.log_root);
    }
    assert!(history.frontier(0, 301).unwrap().is_none());
}

#[test]
fn retention_removes_statements_from_the_files() {
    let (world, directory) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let history = open(&directory);
    for numbers in [&[1, 2][..], &[1, 3]] {
        history.put_entries(&world.view, OWN, log(&world, numbers, &[0, 1, 2], true)).unwrap();
    }
    let is_in_a_file = || {
        let files = std::fs::read_dir(PastEpochStore::path(directory.path())).unwrap().flatten();
        let mut contents = files.filter_map(|file| std::fs::read(file.path()).ok());
        contents.any(|bytes| String::from_utf8_lossy(&bytes).contains("q7zk2vxw9jh4"))
    };
    let drop_at = |seconds| {
        let dropped =
            std::iter::from_fn(|| history.drop_due(0, Span::from_seconds(100), after(seconds)).unwrap());
        let dropped: u64 = dropped.sum();
        history.erase_dropped(0).unwrap();
        (dropped, is_in_a_file())
    };
    assert_eq!([100, 101, 102].map(drop_at), [(0, true), (1, true), (2, false)]);
    let record = history.find(&world.trust(), &world.exchange(3)).unwrap().unwrap();
    assert_eq!((record.nro, record.dropped, counts(&history)), (None, Some(after(102)), (3, 3, 1)));
}

#[test]
fn proofs_of_one_entry_share_a_cached_tree() {
    let (world, directory) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let history = open(&directory);
    history.put_entries(&world.view, OWN, log(&world, &[1], &[0, 1, 2], true)).unwrap();
    for _ in 0..2 {
        assert!(history.find(&world.trust(), &world.exchange(1)).unwrap().unwrap().certificate.is_some());
        // The cache is private to another crate, so only `Debug` shows it.
        assert_eq!(format!("{:?}", history.0.recent_trees).matches(": Tree {").count(), 1);
    }
}

/// The verdict of the first mail without a certificate, backdated and marked as erased.
fn false_erasure(world: &TestSigners) -> VerdictRecord {
    let ArchivedLogEntry { entry, mut kept } = log(world, &[1], &[], true).remove(0);
    let genuine = kept.remove(0).into_record(0, &entry, 0, &entry.certificates(3)).unwrap();
    let leaf = Leaf { time: Timestamp::EPOCH, ..genuine.leaf };
    VerdictRecord { leaf, nro: None, dropped: Some(after(0)), ..genuine }
}

#[test]
fn an_uncertified_erasure_displaces_no_evidence() {
    let world = TestSigners::new();
    let trust = world.trust_after_a_change();
    for (view, is_first) in
        [(&world.view, true), (&world.view, false), (trust.view(), true), (trust.view(), false)]
    {
        let directory = tempfile::tempdir().unwrap();
        let history = open(&directory);
        for is_forged in [is_first, !is_first] {
            if is_forged {
                history
                    .put_records(view, vec![VerdictRecord { epoch: view.epoch(), ..false_erasure(&world) }])
                    .unwrap();
            } else {
                history
                    .put_entries(&world.view, AppendPolicy::KeepVerdictsOnly, log(&world, &[1], &[], true))
                    .unwrap();
            }
        }
        assert!(history.find(&trust, &world.exchange(1)).unwrap().unwrap().nro.is_some());
    }
}

#[test]
fn an_erasure_by_former_members_is_not_final() {
    let world = TestSigners::new();
    let (exchange, mut forged) = (world.exchange(1), false_erasure(&world));
    forged.certificate = Some(world.certificate(forged.leaf, &[0, 1, 2]).to_bytes());
    let directory = tempfile::tempdir().unwrap();
    let history = open(&directory);
    let ends_import = || [0, 1].map(|previous| history.has_final_record(&exchange, previous, true).unwrap());
    history.put_records(&world.view, vec![forged.clone()]).unwrap();
    assert_eq!(ends_import(), [true, false]);
    history
        .put_entries(&world.view, AppendPolicy::KeepVerdictsOnly, log(&world, &[1], &[0, 1, 2], true))
        .unwrap();
    history.put_records(&world.view, vec![forged]).unwrap();
    assert_eq!((ends_import(), counts(&history)), ([true, true], (1, 1, 1)));
}

#[test]
fn an_uncertified_token_completes_a_certified_leaf() {
    let (world, directory) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let history = open(&directory);
    history.put_records(&world.view, vec![false_erasure(&world)]).unwrap();
    history.put_entries(&world.view, OWN, log(&world, &[1], &[0, 1, 2], false)).unwrap();
    let found = history.find(&world.trust(), &world.exchange(1)).unwrap().unwrap();
    assert_eq!((evidence_rank(&found), counts(&history)), ((true, true), (1, 1, 0)));
}

#[test]
fn imports_strip_evidence_after_its_retention() {
    let world = TestSigners::new();
    let retention = world.view.parameters().retention;
    for append in [OWN, AppendPolicy::KeepVerdictsOnly] {
        let directory = tempfile::tempdir().unwrap();
        let history = open(&directory);
        // A clock that was ahead is corrected.
        history.drop_due(0, retention, after(9).plus(retention)).unwrap();
        history.drop_due(0, retention, after(1).plus(retention)).unwrap();
        history.put_entries(&world.view, append, log(&world, &[1, 2], &[0, 1, 2], true)).unwrap();
        let has_evidence =
            |number| history.find(&world.trust(), &world.exchange(number)).unwrap().unwrap().nro.is_some();
        assert_eq!([1, 2].map(has_evidence), [false, true]);
    }
}

#[test]
fn a_slow_lookup_blocks_no_other_task() {
    let directory = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
    let (history, (ran, has_run)) = (open(&directory), std::sync::mpsc::channel());
    let (reader, stall) = (history.clone(), history.0.epochs.write());
    let lookup = runtime.spawn(async move {
        tokio::spawn(async move { ran.send(()) });
        reader.has(&ExchangeId::new([1; 32]))
    });
    has_run.recv_timeout(std::time::Duration::from_secs(60)).unwrap();
    assert!(!lookup.is_finished());
    drop(stall);
    assert!(!runtime.block_on(lookup).unwrap().unwrap());
}

#[test]
fn a_salvage_skips_only_the_records_of_a_corrupt_block() {
    let (world, directory) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let template = false_erasure(&world);
    let records = (0..1500_u32).map(|number| {
        let exchange = ExchangeId::new(*Digest::of(&number.to_be_bytes()).as_bytes());
        VerdictRecord { leaf: Leaf { exchange, ..template.leaf }, ..template.clone() }
    });
    let history = open(&directory);
    history.put_records(&world.view, records.collect()).unwrap();
    history.finish(0, EpochImportStatus::Complete).unwrap();
    let contents = BTreeMap::from([(0, history.state(0))]);
    drop(history);

    // A table's properties name its column.
    let path = PastEpochStore::path(directory.path());
    for table in damage::children(&path).unwrap().into_iter().filter(|file| is_table(file)) {
        let mut bytes = std::fs::read(&table).unwrap();
        if String::from_utf8_lossy(&bytes).contains("namerecords") {
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            std::fs::write(&table, bytes).unwrap();
        }
    }

    let target_directory = tempfile::tempdir().unwrap();
    let target = open(&target_directory);
    let copy = DamagedHistory { path, epoch: None, contents };
    let mut salvage =
        Salvage::begin(&copy, target.clone(), world.view.clone(), SalvageExtent::Everything).unwrap();
    while salvage.step().unwrap() {}
    let state = target.state(0);
    assert!((1450..1500).contains(&state.records), "{state:?}");
    assert_eq!(state.completeness, EpochImportStatus::Partial);
}

#[test]
fn a_complete_epoch_or_an_erased_share_shows_an_end() {
    let directory = tempfile::tempdir().unwrap();
    let has_ended = |epoch| PastEpochStore::knows_that_ended(directory.path(), epoch).unwrap();
    assert!(!has_ended(0));
    let history = open(&directory);
    history.finish(0, EpochImportStatus::Complete).unwrap();
    history.note_erased(1, [2]).unwrap();
    history.finish(2, EpochImportStatus::Partial).unwrap();
    drop(history);
    assert_eq!([0, 1, 2, 3].map(has_ended), [true, true, false, false]);
}
