//! Tests of log properties that openraft's suite does not cover.

use bytes::Bytes;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::{CommittedLeaderId, EntryPayload, RaftLogReader as _};

use super::mocks::{self, Disk, Durabilities, fixed_clock, open, record_durabilities};
use crate::consensus::LogRetention;
use crate::consensus::log_store::{Error, LogStore};
use crate::consensus::signed_election_votes::ElectionVotes;
use crate::consensus::types::{Entry, LogId, Proposal, Vote};
use crate::store::{ColumnFamilySpec, Database, DatabaseKind, Durability, WriteOps, Writer, WriterHandle};
use crate::testing::until;

const ENTRIES: ColumnFamilySpec = ColumnFamilySpec::new("entries");

fn entry(term: u64, index: u64, bytes: usize) -> Entry {
    let log_id = LogId::new(CommittedLeaderId::new(term, 1), index);
    Entry { log_id, payload: EntryPayload::Normal(Proposal(Bytes::from(vec![7; bytes]))) }
}

async fn database(folder: &tempfile::TempDir) -> (Database, WriterHandle) {
    let db = open(&folder.path().join("log"), LogStore::COLUMNS).await;
    let (writer, _) = Writer::start(db.clone(), DatabaseKind::Log, |_| {}).unwrap();
    (db, writer)
}

#[tokio::test]
async fn an_entry_keeps_the_time_at_which_it_was_first_seen() {
    let folder = tempfile::tempdir().unwrap();
    let (db, writer) = database(&folder).await;
    let mut log =
        LogStore::open(db.clone(), writer.clone(), fixed_clock(1000), LogRetention::default()).unwrap();
    log.blocking_append([entry(1, 0, 1), entry(1, 1, 1)]).await.unwrap();
    // The clock goes on, this node restarts, another leader rewrites the second entry.
    let mut log = LogStore::open(db, writer, fixed_clock(2000), LogRetention::default()).unwrap();
    let seen = |log: &LogStore, index| log.first_seen(index).unwrap().map(|time| time.millis());
    assert_eq!((seen(&log, 0), seen(&log, 1), seen(&log, 2)), (Some(1000), Some(1000), None));
    log.truncate(LogId::new(CommittedLeaderId::new(1, 1), 1)).await.unwrap();
    assert_eq!(seen(&log, 1), None);
    log.blocking_append([entry(2, 1, 1)]).await.unwrap();
    assert_eq!((seen(&log, 0), seen(&log, 1)), (Some(1000), Some(2000)));
}

#[tokio::test]
async fn large_entries_are_read_one_by_one_and_small_ones_together() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = mocks::log(folder.path(), fixed_clock(1)).await;
    log.blocking_append([entry(1, 0, 2 << 20), entry(1, 1, 2 << 20), entry(1, 2, 10), entry(1, 3, 10)])
        .await
        .unwrap();
    assert_eq!(log.limited_get_log_entries(0, 4).await.unwrap().len(), 1);
    assert_eq!(log.limited_get_log_entries(1, 4).await.unwrap().len(), 1);
    assert_eq!(log.limited_get_log_entries(2, 4).await.unwrap().len(), 2);
    assert_eq!(
        log.try_get_log_entries(0..).await.unwrap().len(),
        4,
        "a read without a limit returns all entries"
    );
}

#[tokio::test]
async fn the_space_of_purged_entries_is_given_back_and_the_next_one_stays() {
    let folder = tempfile::tempdir().unwrap();
    let mut log = mocks::log(folder.path(), fixed_clock(1)).await;
    log.blocking_append((0..10).map(|index| entry(1, index, 1))).await.unwrap();
    // From here on there is one file, which ends with the last entry.
    log.purge(LogId::new(CommittedLeaderId::new(1, 1), 0)).await.unwrap();
    log.reclaim_space(0);
    log.purge(LogId::new(CommittedLeaderId::new(1, 1), 8)).await.unwrap();
    log.reclaim_space(8);
    assert_eq!(log.try_get_log_entries(0..).await.unwrap().len(), 1);
}

/// A log with the entries 1 to 10.
async fn log_with_ten_entries() -> (tempfile::TempDir, LogStore) {
    let folder = tempfile::tempdir().unwrap();
    let mut log = mocks::log(folder.path(), fixed_clock(1)).await;
    log.blocking_append((1..=10).map(|index| entry(1, index, 1))).await.unwrap();
    (folder, log)
}

#[tokio::test]
async fn an_uninstalled_snapshot_marks_no_applied_entry_as_lost() {
    let at = |index| LogId::new(CommittedLeaderId::new(1, 1), index);
    for (applied, lost) in [(Some(at(10)), None), (Some(at(9)), Some(at(50))), (None, Some(at(50)))] {
        let (_folder, mut log) = log_with_ten_entries().await;
        log.purge(at(50)).await.unwrap();
        assert_eq!(log.reconcile_with_applied(applied).await.unwrap(), lost, "applied: {applied:?}");
        assert_eq!(
            log.get_log_state().await.unwrap().last_log_id,
            None,
            "the log is empty, ready for a snapshot"
        );
        assert_eq!(log.reconcile_with_applied(applied).await.unwrap(), lost, "at the next start");
    }

    // The snapshot was installed and the log has grown since, so an old ledger lacks entries that this node has
    // acknowledged.
    let (_folder, mut log) = log_with_ten_entries().await;
    log.purge(at(50)).await.unwrap();
    log.blocking_append((51..=60).map(|index| entry(1, index, 1))).await.unwrap();
    log.purge(at(60)).await.unwrap();
    assert_eq!(log.reconcile_with_applied(Some(at(10))).await.unwrap(), Some(at(60)));

    // The log contradicted the snapshot, so Raft truncated it before the purge.
    let (_folder, mut log) = log_with_ten_entries().await;
    log.truncate(at(4)).await.unwrap();
    let later = LogId::new(CommittedLeaderId::new(2, 2), 20);
    log.purge(later).await.unwrap();
    assert_eq!(log.reconcile_with_applied(Some(at(3))).await.unwrap(), Some(later));
}

#[tokio::test]
async fn a_damaged_or_missing_entry_is_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let (db, writer) = database(&folder).await;
    let mut log =
        LogStore::open(db.clone(), writer.clone(), fixed_clock(1), LogRetention::default()).unwrap();
    log.blocking_append((0..5).map(|index| entry(1, index, 1))).await.unwrap();
    let change = async |fill: &dyn Fn(&mut WriteOps)| {
        let mut ops = WriteOps::new();
        fill(&mut ops);
        writer.write(ops, Durability::Buffered).await.unwrap();
    };

    let intact = db.get(ENTRIES, 2_u64.to_be_bytes()).unwrap().unwrap();
    change(&|ops| _ = ops.put(ENTRIES, 2_u64.to_be_bytes(), intact[..20].to_vec())).await;
    let error = log.try_get_log_entries(1..4).await.unwrap_err().to_string();
    assert!(error.contains("damaged: the data is truncated: 8 more bytes expected"), "{error}");

    change(&|ops| _ = ops.put(ENTRIES, 2_u64.to_be_bytes(), vec![0; 7])).await;
    assert!(matches!(log.first_seen(2), Err(Error::Damaged { .. })));
    change(&|ops| _ = ops.put(ENTRIES, 2_u64.to_be_bytes(), vec![0xff; 8])).await;
    assert!(matches!(log.first_seen(2), Err(Error::NoTime { index: 2, millis: u64::MAX })));

    change(&|ops| _ = ops.delete(ENTRIES, 2_u64.to_be_bytes())).await;
    let error = log.try_get_log_entries(0..5).await.unwrap_err().to_string();
    assert!(error.contains("the Raft log has a gap: entry 2 expected, 3 found"), "{error}");

    change(&|ops| _ = ops.put(ENTRIES, 9_u64.to_be_bytes(), intact.clone())).await;
    let error = log.get_log_state().await.unwrap_err().to_string();
    assert!(error.contains("the Raft log has entry 2 where entry 9 should be"), "{error}");
}

#[tokio::test]
async fn a_log_id_is_read_from_the_entrys_prefix() {
    let folder = tempfile::tempdir().unwrap();
    let (db, writer) = database(&folder).await;
    let mut log =
        LogStore::open(db.clone(), writer.clone(), fixed_clock(1), LogRetention::default()).unwrap();
    log.blocking_append([entry(1, 0, 1), entry(2, 1, 4 << 20)]).await.unwrap();
    let id = |term, index| Some(entry(term, index, 0).log_id);
    assert_eq!([0, 1, 2].map(|index| log.log_id_at(index).unwrap()), [id(1, 0), id(2, 1), None]);

    let prefix = db.get_front(ENTRIES, 1_u64.to_be_bytes(), 32).unwrap().unwrap();
    assert_eq!(prefix.len(), 32);
    let mut ops = WriteOps::new();
    ops.put(ENTRIES, 0_u64.to_be_bytes(), prefix.clone());
    ops.put(ENTRIES, 1_u64.to_be_bytes(), prefix[..31].to_vec());
    writer.write(ops, Durability::Buffered).await.unwrap();
    assert!(matches!(log.log_id_at(0), Err(Error::Misplaced { expected: 0, found: 1 })));
    assert!(matches!(log.log_id_at(1), Err(Error::Damaged { .. })));
}

#[tokio::test]
async fn every_log_write_is_synced() {
    let folder = tempfile::tempdir().unwrap();
    let (db, _) = database(&folder).await;
    let durabilities = Durabilities::default();
    let disk = Disk(db.clone(), record_durabilities(&durabilities));
    let (writer, _) = Writer::start_with(disk, DatabaseKind::Log, |_| {}).unwrap();
    let mut log =
        LogStore::open(db.clone(), writer.clone(), fixed_clock(1), LogRetention::default()).unwrap();
    let last = LogId::new(CommittedLeaderId::new(1, 1), 1);
    log.blocking_append([entry(1, 0, 1), entry(1, 1, 1)]).await.unwrap();
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    log.truncate(last).await.unwrap();
    log.put_grants(&ElectionVotes::default()).await.unwrap();
    // Grants are written in the background, so that an election does not wait for the disk.
    until("the write of the grants", || durabilities.lock().len() >= 4).await;
    log.save_committed(Some(last)).await.unwrap();
    assert_eq!(
        *durabilities.lock(),
        [Durability::Synced; 4],
        "the commit index is written only with the next entry"
    );
    log.blocking_append([entry(1, 1, 1)]).await.unwrap();
    assert_eq!(*durabilities.lock(), [Durability::Synced; 5]);
    let mut log = LogStore::open(db, writer, fixed_clock(1), LogRetention::default()).unwrap();
    assert_eq!(log.read_committed().await.unwrap(), Some(last));
}

#[tokio::test]
async fn merging_a_stand_in_keeps_acknowledged_entries() {
    for (term, last) in [(3, entry(3, 1, 1)), (1, entry(2, 2, 1))] {
        let [folder, stand_in_folder] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let mut original = mocks::log(folder.path(), fixed_clock(1)).await;
        original.save_vote(&Vote::new_committed(2, 1)).await.unwrap();
        original.blocking_append([entry(1, 0, 1), entry(2, 1, 1), entry(2, 2, 1)]).await.unwrap();
        let (db, writer) = database(&stand_in_folder).await;
        let mut stand_in =
            LogStore::open(db.clone(), writer, fixed_clock(1), LogRetention::default()).unwrap();
        stand_in.forget().await.unwrap();
        stand_in.save_vote(&Vote::new_committed(term, 1)).await.unwrap();
        stand_in.blocking_append([entry(1, 0, 1), entry(term, 1, 1)]).await.unwrap();

        let mut log = original.merge_stand_in(db).await.unwrap();
        assert_eq!((log.last().unwrap(), log.is_rolled_back()), (Some(last.log_id), false));
        assert_eq!(log.read_vote().await.unwrap(), Some(Vote::new_committed(term.max(2), 1)));
    }
}
