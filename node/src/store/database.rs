//! One RocksDB database: named columns, and reads of the current state or of a snapshot.

mod open_files;
mod scrub;
mod stand_in;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    BottommostLevelCompaction, ColumnFamily, ColumnFamilyDescriptor, CompactOptions, DB, DBIterator,
    DBRecoveryMode, IteratorMode, PrefixRange, ReadOptions, SnapshotWithThreadMode, WriteBatch, WriteOptions,
};

use super::block_cache_bypass::{read_options, without_caching};
use super::options::{BloomFilterPolicy, MemoryBudget};
use super::write_batch::WriteOp;
use super::{Durability, Error, WriteBatchSink, WriteOps, damage, torn_writes};
use crate::host::background_work::BackgroundThrottle;
use open_files::OpenFiles;
pub(crate) use scrub::DatabaseScrub;

pub(crate) type KeyValue = (Box<[u8]>, Box<[u8]>);

/// A RocksDB column family: a named part of a database, with its own key space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ColumnFamilySpec {
    name: &'static str,
    filters: BloomFilterPolicy,
}

impl ColumnFamilySpec {
    pub(crate) const fn new(name: &'static str) -> Self {
        Self { name, filters: BloomFilterPolicy::Files }
    }

    /// A column that every request searches, mostly for absent keys. A memtable's filter counts against the write
    /// buffers even while the memtable is empty, so other columns have none.
    pub(crate) const fn searched_often(name: &'static str) -> Self {
        Self { name, filters: BloomFilterPolicy::FilesAndMemtable }
    }

    /// A column without Bloom filters: for keys that either exist or lie beyond all existing ones, or that are only
    /// read in ranges.
    pub(crate) const fn unfiltered(name: &'static str) -> Self {
        Self { name, filters: BloomFilterPolicy::None }
    }

    /// Its name on disk.
    pub(crate) const fn name(self) -> &'static str {
        self.name
    }
}

/// In which order entries are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ScanOrder {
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
    wal_marker: torn_writes::WalRecordMarker,
    is_read_only: bool,
    /// The manifest and write-ahead log as last seen; `None` if the database is read-only or no longer written.
    open_files: Mutex<Option<OpenFiles>>,
    /// For a stand-in: the damaged database, if that opens for reading.
    original: OnceLock<Database>,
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
        let wal_marker = torn_writes::read_wal_marker(path)?;
        // RocksDB would silently skip a gap in the write-ahead log, and lose the writes in it.
        if let Some(reason) =
            torn_writes::find_gap(path, wal_marker).map_err(|error| Error::io(path, &error))?
        {
            return Err(Error::Corrupt { path: path.to_owned(), reason });
        }
        let open = || Self::open_with(DBRecoveryMode::TolerateCorruptedTailRecords, path, columns, memory);
        let truncate_torn =
            || torn_writes::truncate_torn_record(path, wal_marker).map_err(|error| Error::io(path, &error));
        match open() {
            Err(Error::Corrupt { .. }) if truncate_torn()? => open(),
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
        torn_writes::mark_gaps_corrupt(path).map_err(|error| Error::io(path, &error))?;
        Self::open_with(DBRecoveryMode::PointInTime, path, columns, memory)
    }

    fn open_with(
        recovery: DBRecoveryMode,
        path: &Path,
        columns: &[ColumnFamilySpec],
        memory: &MemoryBudget,
    ) -> Result<Self, Error> {
        damage::recall(path)?;
        let mut options = memory.database_options();
        options.create_if_missing(!open_files::check_manifest(path)?);
        options.set_wal_recovery_mode(recovery);
        let db = DB::open_cf_descriptors(&options, path, descriptors(columns, memory));
        let db = db.map_err(|error| Error::rocksdb(path, &error))?;
        let wal_marker = match torn_writes::read_wal_marker(path)? {
            Some(wal_marker) => wal_marker,
            None => torn_writes::create_wal_marker(path)?,
        };
        let files = OpenFiles::find(path)?;
        files.store(path, false);
        Ok(Self::new(path, db, columns, wal_marker, Some(files)))
    }

    fn new(
        path: &Path,
        db: DB,
        columns: &[ColumnFamilySpec],
        wal_marker: [u8; 16],
        files: Option<OpenFiles>,
    ) -> Self {
        let (path, columns, original) = (path.to_owned(), columns.to_vec(), OnceLock::new());
        let (is_read_only, files) = (files.is_none(), Mutex::new(files));
        Self(Arc::new(Inner { path, db, columns, wal_marker, is_read_only, open_files: files, original }))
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
        Ok(Self::new(path, db, columns, Default::default(), None))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0.path
    }

    /// The value of `key`, if there is one.
    ///
    /// # Errors
    ///
    /// If the disk fails, or what is read does not match its checksum.
    pub(crate) fn get(
        &self,
        column: ColumnFamilySpec,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<Vec<u8>>, Error> {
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
    pub(crate) fn get_once(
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

    /// The first `max_bytes` bytes of the value of `key`, if there is one. The rest is not copied.
    ///
    /// # Errors
    ///
    /// If the disk fails, or what is read does not match its checksum.
    pub(crate) fn get_front(
        &self,
        column: ColumnFamilySpec,
        key: impl AsRef<[u8]>,
        max_bytes: usize,
    ) -> Result<Option<Vec<u8>>, Error> {
        let value = self.0.db.get_pinned_cf_opt(self.0.column(column)?, key, &read_options());
        let value = value.map_err(|error| self.0.error(&error))?;
        Ok(value.map(|value| value.iter().take(max_bytes).copied().collect()))
    }

    /// The entries with keys from `from`, inclusive, to `to`, exclusive, or to the end.
    ///
    /// # Errors
    ///
    /// If there is no such column. Each step of the iterator can also fail.
    pub(crate) fn range(
        &self,
        column: ColumnFamilySpec,
        from: &[u8],
        to: Option<&[u8]>,
        order: ScanOrder,
    ) -> Result<KeyValueIterator<'_>, Error> {
        let db = &self.0;
        let options = range_options(from, to);
        Ok(KeyValueIterator {
            db,
            inner: db.db.iterator_cf_opt(db.column(column)?, options, iterator_mode(order)),
        })
    }

    /// The entries from `from` on, ascending, without filling the block cache.
    pub(super) fn scan(&self, column: ColumnFamilySpec, from: &[u8]) -> Result<KeyValueIterator<'_>, Error> {
        let (db, mut options) = (&self.0, range_options(from, None));
        options.fill_cache(false);
        Ok(KeyValueIterator {
            db,
            inner: db.db.iterator_cf_opt(db.column(column)?, options, IteratorMode::Start),
        })
    }

    /// The entries whose keys begin with `prefix`.
    ///
    /// # Errors
    ///
    /// If there is no such column. Each step of the iterator can also fail.
    pub(crate) fn prefix(
        &self,
        column: ColumnFamilySpec,
        prefix: &[u8],
        order: ScanOrder,
    ) -> Result<KeyValueIterator<'_>, Error> {
        let db = &self.0;
        Ok(KeyValueIterator {
            db,
            inner: db.db.iterator_cf_opt(db.column(column)?, prefix_options(prefix), iterator_mode(order)),
        })
    }

    /// The entry with the largest key.
    ///
    /// # Errors
    ///
    /// If there is no such column, or the disk fails.
    pub(crate) fn last(&self, column: ColumnFamilySpec) -> Result<Option<KeyValue>, Error> {
        self.range(column, &[], None, ScanOrder::Descending)?.next().transpose()
    }

    /// Returns the space of the keys up to and including `last` to the file system. All of them must already be
    /// deleted. Blocking.
    ///
    /// # Errors
    ///
    /// If there is no such column, or the disk fails.
    pub(crate) fn reclaim(&self, column: ColumnFamilySpec, last: &[u8]) -> Result<(), Error> {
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
    pub(crate) fn erase_old_versions(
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
        throttle: &mut BackgroundThrottle,
    ) -> Result<(), Error> {
        const SLICE_BYTES: u64 = 256 << 20;
        const PREFIX_COUNT: u64 = 1 << 16;
        let bytes = self.0.db.property_int_value_cf(self.0.column(column)?, "rocksdb.total-sst-files-size");
        let slices = (bytes.ok().flatten().unwrap_or_default() / SLICE_BYTES).clamp(1, PREFIX_COUNT);
        let bound = |slice: u64| {
            u16::try_from(slice * PREFIX_COUNT / slices).ok().map(|prefix| prefix.to_be_bytes().to_vec())
        };
        for slice in 0..slices {
            let (from, to) = (bound(slice), bound(slice + 1));
            self.blocking(move |database| {
                database.erase_old_versions(column, from.as_deref(), to.as_deref())
            })
            .await?;
            throttle.pause().await;
        }
        Ok(())
    }

    /// Runs `work` on a thread that may block.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let database = self.clone();
        let result = tokio::task::spawn_blocking(move || work(&database)).await;
        result.unwrap_or_else(|error| Err(Error::io(self.path(), &error.into())))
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
        let result = Checkpoint::new(&self.0.db).and_then(|checkpoint| checkpoint.create_checkpoint(path));
        result.map_err(|error| Error::rocksdb(path, &error))?;
        if let Some(reason) = damage::reason(self.path()) {
            damage::note(&Error::Corrupt { path: path.to_owned(), reason });
        }
        Ok(())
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
    pub(crate) fn failures(&self) -> u64 {
        self.0.db.property_int_value("rocksdb.background-errors").ok().flatten().unwrap_or_default()
    }

    /// RocksDB's estimate of the bytes that overdue compactions have to rewrite.
    pub(super) fn compaction_backlog(&self) -> u64 {
        let (db, property) = (&self.0.db, "rocksdb.estimate-pending-compaction-bytes");
        let columns = self.0.columns.iter().filter_map(|column| db.cf_handle(column.name));
        columns.filter_map(|column| db.property_int_value_cf(&column, property).ok()?).sum()
    }

    /// A snapshot of the current state, unaffected by later writes.
    ///
    /// It keeps old versions on disk, so hold it no longer than needed.
    pub(crate) fn view(&self) -> ReadSnapshot<'_> {
        ReadSnapshot { db: &self.0, snapshot: self.0.db.snapshot() }
    }
}

/// A fixed state of a database.
pub(crate) struct ReadSnapshot<'a> {
    db: &'a Inner,
    snapshot: SnapshotWithThreadMode<'a, DB>,
}

impl ReadSnapshot<'_> {
    /// The value of `key` in this view.
    ///
    /// # Errors
    ///
    /// As [`Database::get`].
    pub(crate) fn get(
        &self,
        column: ColumnFamilySpec,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<Vec<u8>>, Error> {
        self.snapshot.get_cf(self.db.column(column)?, key).map_err(|error| self.db.error(&error))
    }

    /// The entries of this view with keys from `from`, inclusive, to `to`, exclusive, or to the end.
    #[cfg(test)]
    pub(crate) fn range(
        &self,
        column: ColumnFamilySpec,
        from: &[u8],
        to: Option<&[u8]>,
        order: ScanOrder,
    ) -> Result<KeyValueIterator<'_>, Error> {
        let column = self.db.column(column)?;
        let inner = self.snapshot.iterator_cf_opt(column, range_options(from, to), iterator_mode(order));
        Ok(KeyValueIterator { db: self.db, inner })
    }

    /// The entries of this view whose keys begin with `prefix`.
    #[cfg(test)]
    pub(crate) fn prefix(
        &self,
        column: ColumnFamilySpec,
        prefix: &[u8],
        order: ScanOrder,
    ) -> Result<KeyValueIterator<'_>, Error> {
        let column = self.db.column(column)?;
        let inner = self.snapshot.iterator_cf_opt(column, prefix_options(prefix), iterator_mode(order));
        Ok(KeyValueIterator { db: self.db, inner })
    }
}

impl fmt::Debug for ReadSnapshot<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ReadSnapshot").field(&self.db.path).finish()
    }
}

/// Entries of one column, read one by one.
pub(crate) struct KeyValueIterator<'a> {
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
        let missing_column_error = || Error::NoColumn { path: self.path.clone(), column: column.name() };
        self.db.cf_handle(column.name()).ok_or_else(missing_column_error)
    }

    fn error(&self, error: &rocksdb::Error) -> Error {
        let error = Error::rocksdb(&self.path, error);
        damage::note(&error);
        error
    }
}

impl WriteBatchSink for Database {
    fn write(
        &mut self,
        ops: &mut dyn Iterator<Item = &WriteOps>,
        durability: Durability,
    ) -> Result<(), Error> {
        let mut batch = WriteBatch::default();
        // The marker must come first: `torn_writes` recognizes the start of a record by it.
        batch.put_log_data(self.0.wal_marker);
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
        if self.0.is_read_only {
            return Ok(());
        }
        self.0.db.flush_wal(true).map_err(|error| self.0.error(&error))
    }
}

pub(super) fn is_table(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "sst")
}

fn descriptors(
    columns: &[ColumnFamilySpec],
    memory: &MemoryBudget,
) -> impl Iterator<Item = ColumnFamilyDescriptor> {
    // RocksDB requires its own "default" column; it stays empty.
    let columns = columns.iter().copied().chain([ColumnFamilySpec::new(rocksdb::DEFAULT_COLUMN_FAMILY_NAME)]);
    columns.map(|column| ColumnFamilyDescriptor::new(column.name, memory.column_options(column.filters)))
}

fn range_options(from: &[u8], to: Option<&[u8]>) -> ReadOptions {
    let mut options = read_options();
    options.set_iterate_lower_bound(from);
    if let Some(to) = to {
        options.set_iterate_upper_bound(to);
    }
    options
}

fn prefix_options(prefix: &[u8]) -> ReadOptions {
    let mut options = read_options();
    options.set_iterate_range(PrefixRange(prefix));
    options
}

const fn iterator_mode(order: ScanOrder) -> IteratorMode<'static> {
    match order {
        ScanOrder::Ascending => IteratorMode::Start,
        ScanOrder::Descending => IteratorMode::End,
    }
}

#[cfg(test)]
mod tests;
