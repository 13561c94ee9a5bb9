//! RocksDB's options, and the memory that a server's databases may use.

use std::fmt;

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ChecksumType, DBCompressionType, Options,
    WriteBufferManager,
};

/// Each database's write buffers get this fraction of the budget. An epoch has three databases, so during a
/// reconfiguration there are seven with the history.
const WRITE_BUFFER_DIVISOR: usize = 12;
/// The budget for two cores. Write buffers do not grow beyond it, because the disk's reserve must hold their flush.
const DEFAULT_BYTES: usize = 128 << 20;

/// Where a column has Bloom filters, which speed up lookups of absent keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum BloomFilterPolicy {
    None,
    Files,
    FilesAndMemtable,
}

/// The memory that all databases of a server share: cached blocks, indexes and filters, and write buffers.
#[derive(Clone)]
pub struct MemoryBudget {
    cache: Cache,
    bytes: usize,
    /// The limit for each database.
    max_open_files: i32,
    /// Concurrent flushes and compactions. Their threads are shared by all databases.
    background_jobs: usize,
    /// Whether a database opens although some of its files do not.
    is_for_salvage: bool,
}

impl MemoryBudget {
    /// About `bytes` in all.
    pub(crate) fn new(bytes: usize) -> Self {
        Self {
            cache: Cache::new_lru_cache(bytes),
            bytes,
            max_open_files: 256,
            background_jobs: 2,
            is_for_salvage: false,
        }
    }

    /// A background job for each core, and 64 MiB for each unless `bytes` are given.
    pub(crate) fn for_cores(cores: usize, bytes: Option<usize>) -> Self {
        Self { background_jobs: cores, ..Self::new(bytes.unwrap_or(cores * DEFAULT_BYTES / 2)) }
    }

    /// The same memory, for one of many databases that are rarely read.
    pub(super) fn with_few_open_files(&self) -> Self {
        Self { max_open_files: 32, ..self.clone() }
    }

    /// The same memory, for reading what is left of a damaged database. Checksums are still verified.
    pub(super) fn for_salvage(&self) -> Self {
        Self { is_for_salvage: true, ..self.with_few_open_files() }
    }

    /// Empties the block cache, so that every block is read from its file again.
    pub(crate) fn evict_blocks(&self) {
        let mut cache = self.cache.clone();
        cache.set_capacity(0);
        cache.set_capacity(self.bytes);
    }

    /// The bytes in use.
    pub(super) fn used(&self) -> usize {
        self.cache.get_usage()
    }

    pub(super) fn database_options(&self) -> Options {
        let mut options = self.column_options(BloomFilterPolicy::Files);
        options.set_paranoid_checks(!self.is_for_salvage);
        options.set_max_background_jobs(self.background_jobs as i32);
        // With random keys all files of level 0 overlap, so their compaction is a single job.
        options.set_max_subcompactions(self.background_jobs.div_ceil(4) as u32);
        // Each database has its own write buffer manager, which only flushes the database that is being written. If
        // others had used up a shared limit, that one would flush after every write. The buffers are charged to the
        // cache, so that one number bounds both.
        let (bytes, cache) = (self.bytes.min(DEFAULT_BYTES) / WRITE_BUFFER_DIVISOR, self.cache.clone());
        options.set_write_buffer_manager(&WriteBufferManager::new_write_buffer_manager_with_cache(
            bytes, false, cache,
        ));
        options
    }

    /// What is not set here keeps RocksDB's default: checksums are written and verified, and paranoid checks are on.
    pub(super) fn column_options(&self, filters: BloomFilterPolicy) -> Options {
        let mut blocks = BlockBasedOptions::default();
        // Pin the format that all released versions read: a later RocksDB may have other defaults.
        blocks.set_format_version(7);
        blocks.set_checksum_type(ChecksumType::XXH3);
        blocks.set_block_cache(&self.cache);
        blocks.set_cache_index_and_filter_blocks(true);
        if filters != BloomFilterPolicy::None {
            blocks.set_bloom_filter(10.0, false);
        }
        // Partitioned, so that only the parts in use are cached. Whole indexes and filters would outgrow the cache.
        blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        blocks.set_partition_filters(true);
        // Sequential keys share prefixes, which an index need not repeat.
        blocks.set_index_block_restart_interval(16);

        let mut options = Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        options.set_block_based_table_factory(&blocks);
        options.set_compression_type(DBCompressionType::Lz4);
        options.set_write_buffer_size(8 << 20);
        // A column with random keys rewrites its whole first level after every four flushes, of about 1 MiB each. With
        // the default of 256 MiB, that work grows for hours.
        options.set_max_bytes_for_level_base(16 << 20);
        // Memtables are charged by whole blocks. At the default of 1 MiB, almost empty columns would use up the limit.
        options.set_arena_block_size(64 << 10);
        if filters == BloomFilterPolicy::FilesAndMemtable {
            options.set_memtable_whole_key_filtering(true);
            options.set_memtable_prefix_bloom_ratio(0.005);
        }
        options.set_max_open_files(self.max_open_files);
        // A rarely written column would otherwise keep every write-ahead log since its last flush.
        options.set_max_total_wal_size(64 << 20);
        options.set_track_and_verify_wals_in_manifest(true);
        // Each start creates a new manifest, which must fit on a disk that is almost full.
        options.set_manifest_preallocation_size(64 << 10);
        options.set_keep_log_file_num(2);
        options.set_max_log_file_size(1 << 20);
        options
    }
}

impl Default for MemoryBudget {
    /// 128 MiB.
    fn default() -> Self {
        Self::new(DEFAULT_BYTES)
    }
}

impl fmt::Debug for MemoryBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Memory").field("used", &self.used()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::store::{
        ColumnFamilySpec, Database, Durability, ScanOrder, WriteBatchSink as _, WriteOps, without_caching,
    };

    const A: ColumnFamilySpec = ColumnFamilySpec::new("a");

    fn put(db: &Database, column: ColumnFamilySpec, key: u32, value: Vec<u8>) {
        let mut ops = WriteOps::new();
        ops.put(column, key.to_be_bytes(), value);
        db.clone().write(&mut [&ops].into_iter(), Durability::Buffered).unwrap();
    }

    /// Each flush starts a new log, before the write that caused it returns.
    fn newest_write_ahead_log(path: &Path) -> Option<std::ffi::OsString> {
        let names = std::fs::read_dir(path).unwrap().map(|file| file.unwrap().file_name());
        names.filter(|name| Path::new(name).extension().is_some_and(|end| end == "log")).max()
    }

    #[test]
    fn small_writes_beside_idle_databases_flush_nothing() {
        let (dir, memory) = (tempfile::tempdir().unwrap(), MemoryBudget::default());
        let columns = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"].map(ColumnFamilySpec::new);
        let open = |name: &str| Database::open(&dir.path().join(name), &columns, &memory).unwrap();
        let idle = ["1", "2", "3", "4", "5", "6"].map(open);
        for db in &idle {
            (0..600).for_each(|key| put(db, A, key, vec![1; 10_000]));
        }
        let busy = open("busy");
        let before = newest_write_ahead_log(busy.path());
        for key in 0..100 {
            columns.into_iter().for_each(|column| put(&busy, column, key, vec![1; 100]));
        }
        assert_eq!(newest_write_ahead_log(busy.path()), before);
        (0..2000).for_each(|key| put(&busy, columns[key as usize % 12], key, vec![1; 10_000]));
        assert!(newest_write_ahead_log(busy.path()) > before, "its own write buffers are still limited");
    }

    #[test]
    fn cache_and_jobs_grow_with_the_cores() {
        for (cores, bytes, expected) in
            [(2, None, 128 << 20), (16, None, 1 << 30), (4, Some(50 << 20), 50 << 20)]
        {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("db");
            drop(Database::open(&path, &[A], &MemoryBudget::for_cores(cores, bytes)).unwrap());
            let log = std::fs::read_to_string(path.join("LOG")).unwrap();
            for line in [format!("max_background_jobs: {cores}\n"), format!("capacity : {expected}\n")] {
                assert!(log.contains(&line), "{line}");
            }
        }
    }

    #[test]
    fn bulk_reads_bypass_the_block_cache() {
        let (dir, memory) = (tempfile::tempdir().unwrap(), MemoryBudget::new(8 << 20));
        let path = dir.path().join("db");
        let value = |key: u32| key.to_be_bytes().repeat(1000);
        let db = Database::open(&path, &[A], &MemoryBudget::default()).unwrap();
        (0..1000).for_each(|key| put(&db, A, key, value(key)));
        drop(db);
        let db = Database::open(&path, &[A], &memory).unwrap();
        let cache_growth = |get: &dyn Fn(u32) -> Option<Vec<u8>>| {
            let before = memory.used();
            (0..1000).for_each(|key| assert_eq!(get(key), Some(value(key))));
            memory.used() - before
        };
        let read_once = cache_growth(&|key| db.get_once(A, key.to_be_bytes()).unwrap());
        let scanned = cache_growth(&|key| {
            let mut entries =
                without_caching(|| db.prefix(A, &key.to_be_bytes(), ScanOrder::Ascending)).unwrap();
            entries.next().map(|entry| entry.unwrap().1.into_vec())
        });
        assert!(scanned < 1 << 20, "{scanned} bytes");
        let in_background = cache_growth(&|key| {
            let db = db.clone();
            let get = move || db.get(A, key.to_be_bytes()).unwrap();
            let read = async { crate::host::background_work::spawn_for(0, get).await };
            tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(read).unwrap()
        });
        assert!(in_background < 1 << 20, "{in_background} bytes");
        let cached = cache_growth(&|key| db.get(A, key.to_be_bytes()).unwrap());
        assert!(read_once < 1 << 20 && cached > 3 << 20, "{read_once} and {cached} bytes");
    }
}
