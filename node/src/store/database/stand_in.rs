//! Lets a server run while its witness database or Raft log is damaged, without touching that database.
//!
//! A **stand-in** begins as an empty database beside the original. A server signs nothing with a stand-in for its
//! witness database, and votes in no election with one for its log.

use std::fs;
use std::path::{Path, PathBuf};

use super::{ColumnFamilySpec, Database, open_files};
use crate::store::{Error, MemoryBudget, damage};

const STAND_IN: &str = "stand-in";

impl Database {
    /// Opens a database that must not forget any write, or its stand-in. With `must_be_whole`, one that was found
    /// damaged is read in full first.
    pub fn open_or_stand_in(
        path: &Path,
        columns: &[ColumnFamilySpec],
        memory: &MemoryBudget,
        must_be_whole: bool,
    ) -> Result<Self, Error> {
        match Self::open_original(path, columns, memory, must_be_whole).inspect_err(damage::note) {
            // No restart is needed for this finding.
            Err(Error::Corrupt { .. }) => damage::take_is_new(),
            opened => return opened,
        };
        let beside = path.with_extension(STAND_IN);
        let stand_in = match Self::open_original(&beside, columns, memory, true) {
            Err(Error::Corrupt { .. }) => {
                damage::clear(&beside)?;
                fs::remove_dir_all(&beside).map_err(|error| Error::io(&beside, &error))?;
                Self::open(&beside, columns, memory)?
            }
            opened => opened?,
        };
        if let Ok(original) = Self::open_read_only(path, columns, &memory.for_salvage()) {
            stand_in.0.original.get_or_init(|| original);
        }
        Ok(stand_in)
    }

    fn open_original(
        path: &Path,
        columns: &[ColumnFamilySpec],
        memory: &MemoryBudget,
        must_be_whole: bool,
    ) -> Result<Self, Error> {
        let is_damaged = damage::recall(path)?;
        if !is_damaged {
            open_files::note_undamaged(path)?;
        }
        open_files::check_writes(path)?;
        if is_damaged && must_be_whole {
            // A scrub does not keep it open.
            let database = Self::open_read_only(path, columns, memory)?;
            database.scrub().finish()?;
            damage::clear(path)?;
        }
        Self::open(path, columns, memory)
    }

    /// Opens the stand-in that this database had, if it is still there.
    pub(crate) fn former_stand_in(&self, memory: &MemoryBudget) -> Result<Option<Self>, Error> {
        let beside = self.path().with_extension(STAND_IN);
        let exists = !self.is_stand_in() && damage::exists(&beside)?;
        exists.then(|| Self::open_original(&beside, &self.0.columns, memory, true)).transpose()
    }

    /// It is moved first, so that a crash leaves no part of it under its name.
    pub(crate) fn delete_stand_in(&self) -> Result<(), Error> {
        let (beside, inside) = (self.path().with_extension(STAND_IN), self.path().join(STAND_IN));
        let _ = fs::remove_dir_all(&inside);
        let moved = if fs::rename(&beside, &inside).is_ok() { inside } else { beside };
        fs::remove_dir_all(&moved).map_err(|error| Error::io(&moved, &error))
    }

    pub fn is_stand_in(&self) -> bool {
        self.path().extension().is_some_and(|extension| extension == STAND_IN)
    }

    /// Its own path, or that of the database that it stands in for.
    pub fn original_path(&self) -> PathBuf {
        self.path().with_extension("")
    }

    /// Whether it stands in for a database that reads whole again. It blocks.
    pub fn is_original_back(&self, memory: &MemoryBudget) -> bool {
        let open = || Self::open_original(&self.original_path(), &self.0.columns, memory, true);
        self.is_stand_in() && open().inspect(Self::close_cleanly).inspect_err(damage::note).is_ok()
    }

    /// Like `get`, but a stand-in also returns what is readable in the original.
    pub fn get_or_salvage(&self, column: ColumnFamilySpec, key: Vec<u8>) -> Result<Option<Vec<u8>>, Error> {
        Ok(self.get(column, &key)?.or_else(|| self.0.original.get()?.get(column, key).ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Durability, WriteBatchSink as _, WriteOps};

    const COLUMN: ColumnFamilySpec = ColumnFamilySpec::new("a");

    fn open(path: &Path) -> Database {
        Database::open_or_stand_in(path, &[COLUMN], &MemoryBudget::default(), true).unwrap()
    }

    /// A database with a key in a table and one in its log, and its newest file of this kind.
    fn filled(path: &Path, kind: &str) -> (Database, PathBuf) {
        let mut database = open(path);
        for key in ["table", "log"] {
            database.flush_logs().unwrap();
            let mut ops = WriteOps::new();
            ops.put(COLUMN, key, vec![1]);
            database.write(&mut [&ops].into_iter(), Durability::Synced).unwrap();
        }
        let mut files = damage::children(path).unwrap().into_iter();
        (database, files.rfind(|file| file.file_name().unwrap().to_string_lossy().contains(kind)).unwrap())
    }

    #[test]
    fn a_harmed_database_waits_for_its_file() {
        type Harm = fn(&Path, &[u8]);
        let remove: Harm = |file, _| fs::remove_file(file).unwrap();
        let cut: Harm = |file, bytes| fs::write(file, &bytes[..bytes.len() - 9]).unwrap();
        let removals = [".log", ".sst", "MANIFEST", "CURRENT"].map(|kind| (kind, remove));
        for (kind, harm) in removals.into_iter().chain([(".sst", cut), ("MANIFEST", cut)]) {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("witness");
            let file = filled(&path, kind).1;
            let bytes = fs::read(&file).unwrap();
            harm(&file, &bytes);
            assert!((0..2).all(|_| open(&path).is_stand_in()), "{kind}");
            fs::write(file, bytes).unwrap();
            assert!(
                ["table", "log"].iter().all(|key| open(&path).get(COLUMN, key) == Ok(Some(vec![1]))),
                "{kind}"
            );
        }
    }

    #[test]
    fn a_lagging_record_is_no_repair() {
        for kind in [".log", ".sst", "MANIFEST", "CURRENT"] {
            let folder = tempfile::tempdir().unwrap();
            let [path, record, away] =
                ["witness", "witness/open-files.json", "away"].map(|it| folder.path().join(it));
            drop(open(&path));
            let before = fs::read(&record).unwrap();
            let file = filled(&path, kind).1;
            fs::write(record, before).unwrap();
            fs::rename(&file, &away).unwrap();
            assert!(open(&path).is_stand_in(), "{kind}");
            fs::rename(away, file).unwrap();
            assert!(!open(&path).is_stand_in(), "{kind}");
        }
    }

    #[test]
    fn a_repaired_database_is_never_used() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("witness");
        fs::remove_file(filled(&path, ".sst").1).unwrap();
        assert!(open(&path).is_stand_in());
        rocksdb::DB::repair(&rocksdb::Options::default(), &path).unwrap();
        drop(Database::open(&path, &[COLUMN], &MemoryBudget::default()));
        assert!(open(&path).is_stand_in());
    }

    #[test]
    fn tables_have_the_released_format() {
        let folder = tempfile::tempdir().unwrap();
        let table = fs::read(filled(&folder.path().join("witness"), ".sst").1).unwrap();
        // The footer begins with the checksum's type, and has the version before its magic number.
        assert_eq!((table[table.len() - 53], table[table.len() - 12]), (4, 7));
    }
}
