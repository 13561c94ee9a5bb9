//! Reads a whole database in small steps, so that RocksDB verifies the checksum of every data and index block.
//!
//! A step holds no iterator or file beyond its end, and fills no cache. Blocks that are already cached are not read
//! again, so the caller [empties the cache](crate::store::MemoryBudget::evict_blocks) first. RocksDB verifies its other
//! metadata and its write-ahead log when it opens them.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::{fs, io};

use super::{Database, Inner};
use crate::store::{Error, Ledger, damage};

const STEP_BYTES: usize = 1 << 20;

/// A pass over one database. It does not keep the database open.
pub(crate) struct DatabaseScrub {
    database: Weak<Inner>,
    path: PathBuf,
    column_index: usize,
    next_key: Vec<u8>,
    /// Whether damage was on record at the beginning. Each key is then also looked up, which reads the filters.
    pub is_recheck: bool,
}

impl Ledger {
    pub(crate) fn database(&self) -> Database {
        self.generation().database.clone()
    }

    pub(crate) fn scrub(&self) -> DatabaseScrub {
        self.generation().database.scrub()
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.generation().database.path().to_owned()
    }
}

impl Database {
    pub(crate) fn scrub(&self) -> DatabaseScrub {
        DatabaseScrub {
            database: Arc::downgrade(&self.0),
            path: self.0.path.clone(),
            column_index: 0,
            next_key: Vec::new(),
            is_recheck: damage::reason(self.path()).is_some(),
        }
    }

    /// Checks that no file is missing or truncated. Reads do not show that: a deleted file stays readable while it is
    /// open.
    fn check_files(&self) -> Result<(), Error> {
        let live_files = || self.0.db.live_files().map_err(|error| self.0.error(&error));
        for file in live_files()? {
            let path = self.path().join(file.name.trim_start_matches('/'));
            let size = match fs::metadata(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
                metadata => metadata.map_err(|error| Error::io(&path, &error))?.len(),
            };
            // List the files again: a compaction may have replaced this one meanwhile.
            if size < file.size as u64 && live_files()?.iter().any(|live_file| live_file.name == file.name) {
                let reason = format!("{} is missing or truncated", path.display());
                return Err(Error::Corrupt { path: self.path().to_owned(), reason });
            }
        }
        self.guard_files()
    }
}

impl DatabaseScrub {
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the next part, and returns its size. `None` at the end, or once the database is closed. It blocks.
    pub(crate) fn step(&mut self) -> Result<Option<usize>, Error> {
        let Some(database) = self.database.upgrade().map(Database) else { return Ok(None) };
        let mut bytes = 0;
        while let Some(column) = database.0.columns.get(self.column_index) {
            for row in database.scan(*column, &self.next_key)? {
                let (key, value) = row?;
                if bytes >= STEP_BYTES {
                    self.next_key = key.into_vec();
                    return Ok(Some(bytes));
                }
                if self.is_recheck {
                    database.get_once(*column, &key)?;
                }
                bytes += key.len() + value.len();
            }
            (self.column_index, self.next_key) = (self.column_index + 1, Vec::new());
        }
        self.database = Weak::new();
        if damage::exists(&self.path)? {
            database.check_files().inspect_err(damage::note)?;
        }
        Ok(Some(bytes))
    }

    /// Reads the rest without a pause, and returns its size.
    pub(in crate::store) fn finish(mut self) -> Result<usize, Error> {
        std::iter::from_fn(|| self.step().transpose()).sum()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;

    use super::super::is_table;
    use super::*;
    use crate::store::{ColumnFamilySpec, Durability, MemoryBudget, WriteBatchSink as _, WriteOps};

    const COLUMNS: [ColumnFamilySpec; 2] = [ColumnFamilySpec::new("a"), ColumnFamilySpec::new("b")];

    /// A database that takes several scrub steps, and its table file.
    fn filled_database(path: &Path, memory: &MemoryBudget) -> (Database, PathBuf) {
        let (mut database, mut ops) = (Database::open(path, &COLUMNS, memory).unwrap(), WriteOps::new());
        for key in 0..3000_u32 {
            ops.put(COLUMNS[1], key.to_be_bytes(), rand::random::<[u8; 32]>().repeat(32));
        }
        database.write(&mut [&ops].into_iter(), Durability::Buffered).unwrap();
        database.flush_all().unwrap();
        (database, damage::children(path).unwrap().into_iter().find(|file| is_table(file)).unwrap())
    }

    #[test]
    fn a_scrub_finds_damage_behind_the_cache() {
        let (directory, memory) = (tempfile::tempdir().unwrap(), MemoryBudget::default());
        let (database, table) = filled_database(directory.path(), &memory);
        let before = memory.used();
        assert_eq!(database.scrub().finish(), Ok(3000 * 1028));
        assert!(memory.used() < before + STEP_BYTES);

        (0..3000_u32).for_each(|key| drop(database.get(COLUMNS[1], key.to_be_bytes()).unwrap()));
        let file = fs::File::options().write(true).open(&table).unwrap();
        file.write_all_at(b"damage", file.metadata().unwrap().len() * 3 / 4).unwrap();
        memory.evict_blocks();
        assert!(matches!(database.scrub().finish(), Err(Error::Corrupt { .. })));
        assert!(damage::reason(directory.path()).unwrap().contains("checksum"));
    }

    #[test]
    fn a_scrub_notices_a_deleted_open_file() {
        let directory = tempfile::tempdir().unwrap();
        let (database, table) = filled_database(directory.path(), &MemoryBudget::default());
        fs::remove_file(table).unwrap();
        assert!(matches!(database.scrub().finish(), Err(Error::Corrupt { .. })));
    }

    #[test]
    fn a_database_without_current_is_not_emptied() {
        let (directory, memory) = (tempfile::tempdir().unwrap(), MemoryBudget::default());
        let table = filled_database(directory.path(), &memory).1;
        fs::remove_file(directory.path().join("CURRENT")).unwrap();
        for _ in 0..2 {
            assert!(matches!(
                Database::open(directory.path(), &COLUMNS, &memory),
                Err(Error::Corrupt { .. })
            ));
        }
        assert!(table.exists());
    }
}
