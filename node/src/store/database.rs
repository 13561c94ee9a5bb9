//! One RocksDB database: named columns, and reads of the current state or of a snapshot.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    BottommostLevelCompaction, ColumnFamily, ColumnFamilyDescriptor, CompactOptions, DB, DBIterator,
    DBRecoveryMode, IteratorMode, PrefixRange, ReadOptions, SnapshotWithThreadMode, WriteBatch, WriteOptions,
};

use super::block_cache_bypass::{read_options, without_caching};
use super::options::{BloomFilterPolicy, MemoryBudget};
use super::write_batch::WriteOp;
use super::{Durability, Error, WriteBatchSink, WriteOps, torn_writes};
use crate::host::background_work::BackgroundThrottle;

pub type KeyValue = (Box<[u8]>, Box<[u8]>);

/// A RocksDB column family: a named part of a database, with its own key space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ColumnFamilySpec {
    name: &'static str,
    filters: BloomFilterPolicy,
}

impl ColumnFamilySpec {
    pub const fn new(name: &'static str) -> Self {
        Self { name, filters: BloomFilterPolicy::Files }
    }

    /// A column that every request searches, mostly in vain. A memtable's filter counts against the write buffers even
    /// while the memtable is empty, so other columns have none.
    pub const fn searched_often(name: &'static str) -> Self {
        Self { name, filters: BloomFilterPolicy::FilesAndMemtable }
    }

    /// A column without Bloom filters: for keys that either exist or lie beyond all existing ones, or that are only
    /// read in ranges.
    pub const fn unfiltered(name: &'static str) -> Self {
        Self { name, filters: BloomFilterPolicy::None }
    }

    /// Its name on disk.
    pub const fn name(self) -> &'static str {
        self.name
    }
}

/// In which order entries are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanOrder {
    /// From the smallest key on.
    Ascending,
    /// From the largest key on.
    Descending,
}

/// An open database. Clones share it.
///
/// Anybody may read it, but only its [`Writer`](super::Writer) writes it.
#[derive(Clone)]
pub struct Database(Arc<Inner>);

struct Inner {
    path: PathBuf,
    db: DB,
    columns: Vec<ColumnFamilySpec>,
    /// The marker with which each write batch begins.
    stamp: torn_writes::WalRecordMarker,
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Database").field(&self.0.path).finish()
    }
}

impl Database {
    /// Opens the database at `path` with these columns, and creates it and any missing columns.
    ///
    /// A write torn by a power cut is dropped, since it was never acknowledged. Any other inconsistency is corruption,
    /// and the database does not open: an acknowledged write is never dropped.
    ///
    /// # Errors
    ///
    /// [`Error::InUse`], [`Error::NotWritable`], [`Error::DiskFull`], [`Error::Corrupt`] or [`Error::Failed`].
    pub fn open(path: &Path, columns: &[ColumnFamilySpec], memory: &MemoryBudget) -> Result<Self, Error> {
        let stamp = torn_writes::stamp(path)?;
        // RocksDB would pass over it in silence.
        if let Some(reason) = torn_writes::hole(path, stamp).map_err(|error| Error::io(path, &error))? {
            return Err(Error::Corrupt { path: path.to_owned(), reason });
        }
        let open = || Self::open_with(DBRecoveryMode::TolerateCorruptedTailRecords, path, columns, memory);
        let cut = || torn_writes::cut(path, stamp).map_err(|error| Error::io(path, &error));
        match open() {
            Err(Error::Corrupt { .. }) if cut()? => open(),
            opened => opened,
        }
    }

    /// Like `open`, for data that can be recovered from elsewhere: drops all writes from the first corruption in the
    /// write-ahead log on.
    ///
    /// # Errors
    ///
    /// As [`Database::open`].
    pub(super) fn open_up_to_damage(
        path: &Path,
        columns: &[ColumnFamilySpec],
        memory: &MemoryBudget,
    ) -> Result<Self, Error> {
        torn_writes::mark(path).map_err(|error| Error::io(path, &error))?;
        Self::open_with(DBRecoveryMode::PointInTime, path, columns, memory)
    }

    fn open_with(
        recovery: DBRecoveryMode,
        path: &Path,
        columns: &[ColumnFamilySpec],
        memory: &MemoryBudget,
    ) -> Result<Self, Error> {
        let mut options = memory.database_options();
        options.set_wal_recovery_mode(recovery);
        let db = DB::open_cf_descriptors(&options, path, descriptors(columns, memory));
        let db = db.map_err(|error| Error::rocksdb(path, &error))?;
        let stamp = match torn_writes::stamp(path)? {
            Some(stamp) => stamp,
            None => torn_writes::make_stamp(path)?,
        };
        Ok(Self(Arc::new(Inner { path: path.to_owned(), db, columns: columns.to_vec(), stamp })))
    }

    /// Opens an existing database without writing anything, so also on a full disk. Every write to it fails.
    pub(super) fn open_read_only(
        path: &Path,
        columns: &[ColumnFamilySpec],
        memory: &MemoryBudget,
    ) -> Result<Self, Error> {
        let db = DB::open_cf_descriptors_read_only(
            &memory.database_options(),
            path,
            descriptors(columns, memory),
            false,
        );
        let db = db.map_err(|error| Error::rocksdb(path, &error))?;
        Ok(Self(Arc::new(Inner {
            path: path.to_owned(),
            db,
            columns: columns.to_vec(),
            stamp: Default::default(),
        })))
    }

    pub fn path(&self) -> &Path {
        &self.0.path
    }

    /// The value of `key`, if there is one.
    ///
    /// # Errors
    ///
    /// If the disk fails, or what is read does not match its checksum.
    pub fn get(&self, column: ColumnFamilySpec, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, Error> {
        self.0
            .db
            .get_cf_opt(self.0.column(column)?, key, &read_options())
            .map_err(|error| self.0.error(&error))
    }

    /// Like `get`, but without filling the block cache, so that bulk reads do not evict frequently used data.
    ///
    /// # Errors
    ///
    /// If the disk fails, or what is read does not match its checksum.
    pub fn get_once(
        &self,
        column: ColumnFamilySpec,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<Vec<u8>>, Error> {
        without_caching(|| self.get(column, key))
    }

    /// Like `get`, for a value that many records share: it is cached even during a bulk read.
    pub(super) fn get_shared(&self, column: ColumnFamilySpec, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.0.db.get_cf(self.0.column(column)?, key).map_err(|error| self.0.error(&error))
    }

    /// The first `most` bytes of the value of `key`, if there is one. The rest is not copied.
    ///
    /// # Errors
    ///
    /// If the disk fails, or what is read does not match its checksum.
    pub fn get_front(
        &self,
        column: ColumnFamilySpec,
        key: impl AsRef<[u8]>,
        most: usize,
    ) -> Result<Option<Vec<u8>>, Error> {
        let value = self.0.db.get_pinned_cf_opt(self.0.column(column)?, key, &read_options());
        let value = value.map_err(|error| self.0.error(&error))?;
        Ok(value.map(|value| value.iter().take(most).copied().collect()))
    }

    /// The entries with keys from `from`, inclusive, to `to`, exclusive, or to the end.
    ///
    /// # Errors
    ///
    /// If there is no such column. Each step of the iterator can also fail.
    pub fn range(
        &self,
        column: ColumnFamilySpec,
        from: &[u8],
        to: Option<&[u8]>,
        order: ScanOrder,
    ) -> Result<KeyValueIterator<'_>, Error> {
        let db = &self.0;
        let read = bounded(from, to);
        Ok(KeyValueIterator { db, inner: db.db.iterator_cf_opt(db.column(column)?, read, mode(order)) })
    }

    /// The entries from `from` on, ascending, without filling the block cache.
    pub(super) fn scan(&self, column: ColumnFamilySpec, from: &[u8]) -> Result<KeyValueIterator<'_>, Error> {
        let (db, mut read) = (&self.0, bounded(from, None));
        read.fill_cache(false);
        Ok(KeyValueIterator {
            db,
            inner: db.db.iterator_cf_opt(db.column(column)?, read, IteratorMode::Start),
        })
    }

    /// The entries whose keys begin with `prefix`.
    ///
    /// # Errors
    ///
    /// If there is no such column. Each step of the iterator can also fail.
    pub fn prefix(
        &self,
        column: ColumnFamilySpec,
        prefix: &[u8],
        order: ScanOrder,
    ) -> Result<KeyValueIterator<'_>, Error> {
        let db = &self.0;
        Ok(KeyValueIterator {
            db,
            inner: db.db.iterator_cf_opt(db.column(column)?, begins(prefix), mode(order)),
        })
    }

    /// The entry with the largest key.
    ///
    /// # Errors
    ///
    /// If there is no such column, or the disk fails.
    pub fn last(&self, column: ColumnFamilySpec) -> Result<Option<KeyValue>, Error> {
        self.range(column, &[], None, ScanOrder::Descending)?.next().transpose()
    }

    /// Returns the space of the keys up to and including `last` to the file system. All of them must already be
    /// deleted. Blocking.
    ///
    /// # Errors
    ///
    /// If there is no such column, or the disk fails.
    pub fn reclaim(&self, column: ColumnFamilySpec, last: &[u8]) -> Result<(), Error> {
        self.flush_all()?;
        let (db, column) = (&self.0.db, self.0.column(column)?);
        // Files that hold nothing else go at once, also those that end with `last`; what shares a file with entries
        // that stay is rewritten.
        db.delete_file_in_range_cf(column, &[][..], last).map_err(|error| self.0.error(&error))?;
        db.compact_range_cf(column, None::<&[u8]>, Some(last));
        Ok(())
    }

    /// Rewrites the files that have keys of this column from `from` to `to`, so that what was overwritten or deleted
    /// there is no longer on disk. It blocks.
    ///
    /// # Errors
    ///
    /// If there is no such column, or the disk fails.
    pub fn erase_old_versions(
        &self,
        column: ColumnFamilySpec,
        from: Option<&[u8]>,
        to: Option<&[u8]>,
    ) -> Result<(), Error> {
        self.flush_all()?;
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.0.db.compact_range_cf_opt(self.0.column(column)?, from, to, &options);
        Ok(())
    }

    /// [`Self::erase_old_versions`] for a whole column whose keys begin with a hash. It works in slices, so that
    /// dropping the future leaves only seconds of work behind.
    ///
    /// # Errors
    ///
    /// If there is no such column, or the disk fails.
    pub(crate) async fn erase_column(
        &self,
        column: ColumnFamilySpec,
        pace: &mut BackgroundThrottle,
    ) -> Result<(), Error> {
        const SLICE_BYTES: u64 = 256 << 20;
        const PREFIXES: u64 = 1 << 16;
        let bytes = self.0.db.property_int_value_cf(self.0.column(column)?, "rocksdb.total-sst-files-size");
        let slices = (bytes.ok().flatten().unwrap_or_default() / SLICE_BYTES).clamp(1, PREFIXES);
        let bound = |slice: u64| {
            u16::try_from(slice * PREFIXES / slices).ok().map(|prefix| prefix.to_be_bytes().to_vec())
        };
        for slice in 0..slices {
            let (from, to) = (bound(slice), bound(slice + 1));
            self.blocking(move |database| {
                database.erase_old_versions(column, from.as_deref(), to.as_deref())
            })
            .await?;
            pace.rest().await;
        }
        Ok(())
    }

    /// Runs `work` on a thread that may block.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let database = self.clone();
        let done = tokio::task::spawn_blocking(move || work(&database)).await;
        done.unwrap_or_else(|error| Err(Error::io(self.path(), &error.into())))
    }

    /// Flushes all columns, so that RocksDB deletes the write-ahead log that they share.
    fn flush_all(&self) -> Result<(), Error> {
        let flush = |column: &ColumnFamilySpec| {
            self.0.db.flush_cf(self.0.column(*column)?).map_err(|error| self.0.error(&error))
        };
        self.0.columns.iter().try_for_each(flush)
    }

    /// Creates a RocksDB checkpoint at `path`: a copy of the current state that shares this database's immutable files.
    ///
    /// # Errors
    ///
    /// If there is something at `path`, or the disk fails.
    pub(super) fn copy_to(&self, path: &Path) -> Result<(), Error> {
        let copied = Checkpoint::new(&self.0.db).and_then(|checkpoint| checkpoint.create_checkpoint(path));
        copied.map_err(|error| self.0.error(&error))
    }

    /// Like `copy_to`, but keeps only these columns.
    pub(super) fn copy_columns_to(
        &self,
        path: &Path,
        columns: &[ColumnFamilySpec],
        memory: &MemoryBudget,
    ) -> Result<(), Error> {
        self.copy_to(path)?;
        let mut copy = Self::open(path, &self.0.columns, memory)?;
        let Some(Inner { db, .. }) = Arc::get_mut(&mut copy.0) else { return Ok(()) };
        let mut others = self.0.columns.iter().filter(|column| !columns.contains(column));
        others.try_for_each(|column| db.drop_cf(column.name).map_err(|error| Error::rocksdb(path, &error)))
    }

    /// The number of RocksDB background errors, such as a compaction that ran out of space. After one, background work
    /// stops until the database is reopened.
    pub fn failures(&self) -> u64 {
        self.0.db.property_int_value("rocksdb.background-errors").ok().flatten().unwrap_or_default()
    }

    /// A snapshot of the current state, unaffected by later writes.
    ///
    /// It keeps old versions on disk, so hold it no longer than needed.
    pub fn view(&self) -> ReadSnapshot<'_> {
        ReadSnapshot { db: &self.0, snapshot: self.0.db.snapshot() }
    }
}

/// A fixed state of a database.
pub struct ReadSnapshot<'a> {
    db: &'a Inner,
    snapshot: SnapshotWithThreadMode<'a, DB>,
}

impl ReadSnapshot<'_> {
    /// The value of `key` in this view.
    ///
    /// # Errors
    ///
    /// As [`Database::get`].
    pub fn get(&self, column: ColumnFamilySpec, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, Error> {
        self.snapshot.get_cf(self.db.column(column)?, key).map_err(|error| self.db.error(&error))
    }

    /// The entries of this view with keys from `from`, inclusive, to `to`, exclusive, or to the end.
    ///
    /// # Errors
    ///
    /// As [`Database::range`].
    pub fn range(
        &self,
        column: ColumnFamilySpec,
        from: &[u8],
        to: Option<&[u8]>,
        order: ScanOrder,
    ) -> Result<KeyValueIterator<'_>, Error> {
        let column = self.db.column(column)?;
        let inner = self.snapshot.iterator_cf_opt(column, bounded(from, to), mode(order));
        Ok(KeyValueIterator { db: self.db, inner })
    }

    /// The entries of this view whose keys begin with `prefix`.
    ///
    /// # Errors
    ///
    /// As [`Database::prefix`].
    pub fn prefix(
        &self,
        column: ColumnFamilySpec,
        prefix: &[u8],
        order: ScanOrder,
    ) -> Result<KeyValueIterator<'_>, Error> {
        let column = self.db.column(column)?;
        let inner = self.snapshot.iterator_cf_opt(column, begins(prefix), mode(order));
        Ok(KeyValueIterator { db: self.db, inner })
    }
}

impl fmt::Debug for ReadSnapshot<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ReadSnapshot").field(&self.db.path).finish()
    }
}

/// Entries of one column, read one by one.
pub struct KeyValueIterator<'a> {
    db: &'a Inner,
    inner: DBIterator<'a>,
}

impl Iterator for KeyValueIterator<'_> {
    type Item = Result<KeyValue, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.inner.next().map(|entry| entry.map_err(|error| self.db.error(&error)))
    }
}

impl fmt::Debug for KeyValueIterator<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("KeyValueIterator").field(&self.db.path).finish()
    }
}

impl Inner {
    fn column(&self, column: ColumnFamilySpec) -> Result<&ColumnFamily, Error> {
        let missing = || Error::NoColumn { path: self.path.clone(), column: column.name() };
        self.db.cf_handle(column.name()).ok_or_else(missing)
    }

    fn error(&self, error: &rocksdb::Error) -> Error {
        Error::rocksdb(&self.path, error)
    }
}

impl WriteBatchSink for Database {
    fn write(
        &mut self,
        ops: &mut dyn Iterator<Item = &WriteOps>,
        durability: Durability,
    ) -> Result<(), Error> {
        let mut batch = WriteBatch::default();
        // Before all else, where it is looked for.
        batch.put_log_data(self.0.stamp);
        for op in ops.flat_map(WriteOps::iter) {
            match op {
                WriteOp::Put { column, key, value } => batch.put_cf(self.0.column(*column)?, key, value),
                WriteOp::Delete { column, key } => batch.delete_cf(self.0.column(*column)?, key),
                WriteOp::DeleteRange { column, from, to } => {
                    batch.delete_range_cf(self.0.column(*column)?, from, to);
                }
            }
        }
        let mut options = WriteOptions::default();
        options.set_sync(durability == Durability::Synced);
        self.0.db.write_opt(batch, &options).map_err(|error| self.0.error(&error))
    }

    fn flush(&mut self) -> Result<(), Error> {
        self.0.db.flush_wal(true).map_err(|error| self.0.error(&error))
    }
}

fn descriptors(
    columns: &[ColumnFamilySpec],
    memory: &MemoryBudget,
) -> impl Iterator<Item = ColumnFamilyDescriptor> {
    // RocksDB requires its own "default" column; it stays empty.
    let columns = columns.iter().copied().chain([ColumnFamilySpec::new(rocksdb::DEFAULT_COLUMN_FAMILY_NAME)]);
    columns.map(|column| ColumnFamilyDescriptor::new(column.name, memory.column_options(column.filters)))
}

fn bounded(from: &[u8], to: Option<&[u8]>) -> ReadOptions {
    let mut read = read_options();
    read.set_iterate_lower_bound(from);
    if let Some(to) = to {
        read.set_iterate_upper_bound(to);
    }
    read
}

fn begins(prefix: &[u8]) -> ReadOptions {
    let mut read = read_options();
    read.set_iterate_range(PrefixRange(prefix));
    read
}

const fn mode(order: ScanOrder) -> IteratorMode<'static> {
    match order {
        ScanOrder::Ascending => IteratorMode::Start,
        ScanOrder::Descending => IteratorMode::End,
    }
}

#[cfg(test)]
mod tests {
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
    fn a_database_opens_once() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("db");
        let _first = open(&path).unwrap();
        assert_eq!(open(&path).unwrap_err(), Error::InUse { path });
    }

    fn newest_log(path: &Path) -> PathBuf {
        let files = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
        files.filter(|file| file.extension().is_some_and(|ext| ext == "log")).max().unwrap()
    }

    /// The last key that is there after zeros took a place in the log. Five keys end so many bytes before the end of
    /// the log's first block, and more follow; the place is told where each of the five ends.
    fn last_without(
        open: impl Fn(&Path) -> Result<Database, Error>,
        room: usize,
        more: u8,
        place: impl FnOnce(&[usize]) -> Range<usize>,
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
        let beside = ends[3] - ends[2] - 6000;
        ends.push(put(4, BLOCK - room - ends[3] - beside));
        assert_eq!(ends[4], BLOCK - room);
        (5..5 + more).for_each(|key| _ = put(key, 2000));
        drop(db);
        let mut bytes = fs::read(&log).unwrap();
        bytes[place(&ends)].fill(0);
        fs::write(&log, bytes).unwrap();
        let last = open(&path)?.last(A)?.unwrap();
        Ok(last.0[0])
    }

    #[test]
    fn a_last_record_of_which_only_the_rest_of_a_sector_was_never_written_is_dropped() {
        // It begins in the last sector of a page, which stayed as it was, and goes on in the next block.
        assert_eq!(last_without(open, 472, 1, |ends| ends[4]..32 << 10), Ok(4));
    }

    #[test]
    fn records_that_are_missing_before_others_are_told_and_not_skipped() {
        let rest_of_page = |ends: &[usize]| ends[1]..ends[1].next_multiple_of(4096);
        let last = last_without(open, 0, 3, rest_of_page);
        assert!(matches!(last, Err(Error::Corrupt { .. })), "{last:?}");
        let open = |path: &Path| Database::open_up_to_damage(path, &[A, B], &MemoryBudget::new(8 << 20));
        assert_eq!(last_without(open, 0, 3, rest_of_page), Ok(1));
    }

    /// The last of ten keys that is there after their log was changed. The last one's record is long.
    fn last_after(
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
    fn damage_before_the_end_of_the_log_is_told_and_not_skipped() {
        let is_told = |change: fn(&mut Vec<u8>)| {
            let last = last_after(open, change);
            assert!(matches!(last, Err(Error::Corrupt { .. })), "{last:?}");
        };
        is_told(|log| log[5000] ^= 1);
        // As if it had never been written; but what stands behind it was.
        is_told(|log| log[5000..6000].fill(0));
        // In the last record, which is there as a whole.
        is_told(|log| log[100_000] ^= 1);
    }

    #[test]
    fn a_torn_end_of_the_log_is_dropped() {
        assert_eq!(last_after(open, |log| log.truncate(110_000)), Ok(8));
    }

    #[test]
    fn what_looks_like_a_record_in_what_others_sent_is_none() {
        // One change, with its number, and the checksum of that.
        let record = |number: u64| {
            let checked = [&[1_u8][..], &number.to_le_bytes(), &1_u32.to_le_bytes()].concat();
            [&torn_writes::checksum(&checked).to_le_bytes()[..], &[12, 0], &checked].concat()
        };
        // Whoever sends them tries many numbers, since the right one is not known to others.
        let records: Vec<u8> = (0..1000).flat_map(|at| record(at % 10 * 60_000)).collect();
        let sent = [vec![1; 70_000], records].concat();
        let cuts: [fn(&mut Vec<u8>); 2] =
            [|log| log.truncate(log.len() - 500), |log| log[40_960..45_056].fill(0)];
        for cut in cuts {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("db");
            let db = open(&path).unwrap();
            write(&db, |ops| _ = ops.put(A, [1], vec![1; 20_000])).unwrap();
            write(&db, |ops| _ = ops.put(A, [2], sent.clone())).unwrap();
            drop(db);
            let log = newest_log(&path);
            let mut bytes = fs::read(&log).unwrap();
            cut(&mut bytes);
            fs::write(&log, bytes).unwrap();
            assert_eq!(keys(open(&path).unwrap().range(A, &[], None, ScanOrder::Ascending).unwrap()), [[1]]);
        }
    }

    #[test]
    fn a_record_is_not_dropped_if_another_one_has_begun_behind_it_wherever_a_block_ends() {
        // So many bytes of the other one are in the first block: the head of a fragment, and perhaps a part of what the
        // record begins with.
        for room in [7, 15, 25, 40] {
            let last = last_without(open, room, 1, |ends| ends[3] + 1000..ends[3] + 3000);
            assert!(matches!(last, Err(Error::Corrupt { .. })), "{room}: {last:?}");
        }
    }

    #[test]
    fn without_its_stamp_a_database_opens_and_no_record_before_others_is_dropped() {
        let open = |path: &Path| {
            let _ = fs::remove_file(path.join(torn_writes::STAMP));
            open(path)
        };
        assert_eq!(last_after(open, |log| log[110_000..].fill(0)), Ok(8));
        let last = last_after(open, |log| log[5000..6000].fill(0));
        assert!(matches!(last, Err(Error::Corrupt { .. })), "{last:?}");
    }

    #[test]
    fn a_last_record_of_which_pages_were_never_written_is_dropped() {
        assert_eq!(last_after(open, |log| log[110_000..].fill(0)), Ok(8));
        assert_eq!(last_after(open, |log| log[50_000..60_000].fill(0)), Ok(8));
    }

    #[test]
    fn what_comes_again_from_elsewhere_opens_up_to_damage() {
        let open = |path: &Path| Database::open_up_to_damage(path, &[A, B], &MemoryBudget::new(8 << 20));
        assert_eq!(last_after(open, |_| {}), Ok(9));
        assert_eq!(last_after(open, |log| log[110_000..].fill(0)), Ok(8));
        assert_eq!(last_after(open, |log| log[5000] ^= 1), Ok(1));
    }
}
