use std::fs;
use std::ops::Range;

use super::*;

const A: ColumnFamilySpec = ColumnFamilySpec::new("a");
const B: ColumnFamilySpec = ColumnFamilySpec::new("b");

fn open(path: &Path) -> Result<Database, Error> {
    Database::open(path, &[A, B], &MemoryBudget::new(8 << 20))
}

fn write(db: &Database, fill: impl FnOnce(&mut WriteOps)) -> Result<(), Error> {
    let mut ops = WriteOps::new();
    fill(&mut ops);
    db.clone().write(&mut [&ops].into_iter(), Durability::Synced)
}

fn keys(entries: KeyValueIterator<'_>) -> Vec<Vec<u8>> {
    entries.map(|entry| entry.unwrap().0.into_vec()).collect()
}

#[test]
fn ranges_prefixes_and_ends_are_exact_in_both_orders() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(&dir.path().join("db")).unwrap();
    write(&db, |ops| {
        for key in [b"a1", b"a2", b"b1", b"b2"] {
            ops.put(A, key, vec![1]);
        }
        ops.put(B, b"zz", vec![2]);
    })
    .unwrap();
    let ascending = keys(db.range(A, b"a2", Some(b"b2"), ScanOrder::Ascending).unwrap());
    assert_eq!(ascending, [b"a2", b"b1"]);
    let descending = keys(db.range(A, b"a2", None, ScanOrder::Descending).unwrap());
    assert_eq!(descending, [b"b2", b"b1", b"a2"]);
    assert_eq!(keys(db.prefix(A, b"a", ScanOrder::Descending).unwrap()), [b"a2", b"a1"]);
    assert_eq!(db.last(A).unwrap().unwrap().0.as_ref(), b"b2");
    assert_eq!(db.get(A, b"zz").unwrap(), None);
}

#[test]
fn operations_take_effect_in_their_order() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(&dir.path().join("db")).unwrap();
    write(&db, |ops| {
        ops.put(A, [1], vec![1]).put(A, [2], vec![2]).put(A, [3], vec![3]);
        ops.delete_range(A, [1], [3]).put(A, [2], vec![9]).delete(A, [3]);
    })
    .unwrap();
    let all: Vec<_> = db.range(A, &[], None, ScanOrder::Ascending).unwrap().map(Result::unwrap).collect();
    assert_eq!(all, [(Box::from([2]), Box::from([9]))]);
}

#[test]
fn a_view_does_not_see_what_is_written_after_it() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(&dir.path().join("db")).unwrap();
    write(&db, |ops| _ = ops.put(A, b"k", vec![1])).unwrap();
    let view = db.view();
    write(&db, |ops| _ = ops.put(A, b"k", vec![2]).put(A, b"l", vec![2])).unwrap();
    assert_eq!(view.get(A, b"k").unwrap(), Some(vec![1]));
    assert_eq!(keys(view.range(A, &[], None, ScanOrder::Ascending).unwrap()), [b"k"]);
    assert_eq!(keys(view.prefix(A, b"l", ScanOrder::Ascending).unwrap()), Vec::<Vec<u8>>::new());
    assert_eq!(db.get(A, b"k").unwrap(), Some(vec![2]));
}

#[test]
fn a_batch_for_an_unknown_column_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(&dir.path().join("db")).unwrap();
    let unknown = ColumnFamilySpec::new("c");
    let written = write(&db, |ops| _ = ops.put(A, b"k", vec![1]).put(unknown, b"k", vec![1]));
    assert_eq!(written, Err(Error::NoColumn { path: db.path().to_owned(), column: "c" }));
    assert_eq!(db.get(A, b"k").unwrap(), None);
}

#[test]
fn an_open_database_cannot_be_opened_again() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let _first = open(&path).unwrap();
    assert_eq!(open(&path).unwrap_err(), Error::InUse { path });
}

fn newest_log(path: &Path) -> PathBuf {
    let files = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    files.filter(|file| file.extension().is_some_and(|ext| ext == "log")).max().unwrap()
}

/// Writes five keys that end `bytes_left` before the end of the log's first block, and then `extra_keys` more. Zeroes
/// the range that `zeroed_range` picks from the five end offsets, and returns the last key after reopening.
fn last_key_after_zeroing(
    open: impl Fn(&Path) -> Result<Database, Error>,
    bytes_left: usize,
    extra_keys: u8,
    zeroed_range: impl FnOnce(&[usize]) -> Range<usize>,
) -> Result<u8, Error> {
    const BLOCK: usize = 32 << 10;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let db = open(&path).unwrap();
    let log = newest_log(&path);
    let put = |key: u8, bytes: usize| {
        write(&db, |ops| _ = ops.put(A, [key], vec![0xff; bytes])).unwrap();
        usize::try_from(fs::metadata(&log).unwrap().len()).unwrap()
    };
    let mut ends: Vec<usize> = (0..4).map(|key| put(key, 6000)).collect();
    let overhead = ends[3] - ends[2] - 6000;
    ends.push(put(4, BLOCK - bytes_left - ends[3] - overhead));
    assert_eq!(ends[4], BLOCK - bytes_left);
    (5..5 + extra_keys).for_each(|key| _ = put(key, 2000));
    drop(db);
    let mut bytes = fs::read(&log).unwrap();
    bytes[zeroed_range(&ends)].fill(0);
    fs::write(&log, bytes).unwrap();
    let last = open(&path)?.last(A)?.unwrap();
    Ok(last.0[0])
}

#[test]
fn a_last_record_torn_within_a_sector_is_dropped() {
    // The record begins in a page's last sector, which was never written, and continues in the next block.
    assert_eq!(last_key_after_zeroing(open, 472, 1, |ends| ends[4]..32 << 10), Ok(4));
}

#[test]
fn a_gap_before_later_records_is_reported() {
    let rest_of_page = |ends: &[usize]| ends[1]..ends[1].next_multiple_of(4096);
    let last = last_key_after_zeroing(open, 0, 3, rest_of_page);
    assert!(matches!(last, Err(Error::Corrupt { .. })), "{last:?}");
    let open = |path: &Path| Database::open_up_to_damage(path, &[A, B], &MemoryBudget::new(8 << 20));
    assert_eq!(last_key_after_zeroing(open, 0, 3, rest_of_page), Ok(1));
}

/// Writes ten keys, the last with a long value, changes the log, and returns the last key after reopening.
fn last_key_after(
    open: impl Fn(&Path) -> Result<Database, Error>,
    change: impl FnOnce(&mut Vec<u8>),
) -> Result<u8, Error> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("db");
    let db = open(&path).unwrap();
    for key in 0..10_u8 {
        let value = vec![key; if key == 9 { 100_000 } else { 2000 }];
        write(&db, |ops| _ = ops.put(A, [key], value)).unwrap();
    }
    drop(db);
    let log = newest_log(&path);
    let mut bytes = fs::read(&log).unwrap();
    assert!(bytes.len() > 118_000, "the log file holds the values");
    change(&mut bytes);
    fs::write(&log, bytes).unwrap();
    let last = open(&path)?.last(A)?.unwrap();
    Ok(last.0[0])
}

#[test]
fn damage_before_the_end_of_the_log_is_reported() {
    let assert_corrupt = |change: fn(&mut Vec<u8>)| {
        let last = last_key_after(open, change);
        assert!(matches!(last, Err(Error::Corrupt { .. })), "{last:?}");
    };
    assert_corrupt(|log| log[5000] ^= 1);
    // The zeros look like an unwritten page, but later records were written.
    assert_corrupt(|log| log[5000..6000].fill(0));
    // A flipped bit in the last record, which was written completely.
    assert_corrupt(|log| log[100_000] ^= 1);
}

#[test]
fn a_torn_end_of_the_log_is_dropped() {
    assert_eq!(last_key_after(open, |log| log.truncate(110_000)), Ok(8));
}

#[test]
fn payload_is_never_mistaken_for_a_record() {
    // A log record of one operation, with this sequence number and a valid checksum.
    let record = |number: u64| {
        let checked = [&[1_u8][..], &number.to_le_bytes(), &1_u32.to_le_bytes()].concat();
        [&torn_writes::checksum(&checked).to_le_bytes()[..], &[12, 0], &checked].concat()
    };
    // An attacker does not know the sequence number, and so tries many.
    let records: Vec<u8> = (0..1000).flat_map(|at| record(at % 10 * 60_000)).collect();
    let payload = [vec![1; 70_000], records].concat();
    let damages: [fn(&mut Vec<u8>); 2] =
        [|log| log.truncate(log.len() - 500), |log| log[40_960..45_056].fill(0)];
    for damage_log in damages {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("db");
        let db = open(&path).unwrap();
        write(&db, |ops| _ = ops.put(A, [1], vec![1; 20_000])).unwrap();
        write(&db, |ops| _ = ops.put(A, [2], payload.clone())).unwrap();
        drop(db);
        let log = newest_log(&path);
        let mut bytes = fs::read(&log).unwrap();
        damage_log(&mut bytes);
        fs::write(&log, bytes).unwrap();
        assert_eq!(keys(open(&path).unwrap().range(A, &[], None, ScanOrder::Ascending).unwrap()), [[1]]);
    }
}

#[test]
fn a_record_with_a_successor_is_kept_at_any_block_boundary() {
    // So much of the next record is in the first block: a fragment header, and perhaps part of its batch header.
    for bytes_left in [7, 15, 25, 40] {
        let last = last_key_after_zeroing(open, bytes_left, 1, |ends| ends[3] + 1000..ends[3] + 3000);
        assert!(matches!(last, Err(Error::Corrupt { .. })), "{bytes_left}: {last:?}");
    }
}

#[test]
fn a_database_without_a_wal_marker_opens_and_drops_no_inner_record() {
    let open = |path: &Path| {
        let _ = fs::remove_file(path.join(torn_writes::WAL_MARKER_FILE));
        open(path)
    };
    assert_eq!(last_key_after(open, |log| log[110_000..].fill(0)), Ok(8));
    let last = last_key_after(open, |log| log[5000..6000].fill(0));
    assert!(matches!(last, Err(Error::Corrupt { .. })), "{last:?}");
}

#[test]
fn a_last_record_of_which_pages_were_never_written_is_dropped() {
    assert_eq!(last_key_after(open, |log| log[110_000..].fill(0)), Ok(8));
    assert_eq!(last_key_after(open, |log| log[50_000..60_000].fill(0)), Ok(8));
}

#[test]
fn a_recoverable_database_opens_up_to_its_damage() {
    let open = |path: &Path| Database::open_up_to_damage(path, &[A, B], &MemoryBudget::new(8 << 20));
    assert_eq!(last_key_after(open, |_| {}), Ok(9));
    assert_eq!(last_key_after(open, |log| log[110_000..].fill(0)), Ok(8));
    assert_eq!(last_key_after(open, |log| log[5000] ^= 1), Ok(1));
}
