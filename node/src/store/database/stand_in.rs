//! Lets a server run while its witness database or Raft log is damaged, without touching that database.
//!
//! A **stand-in** begins as an empty database beside the original. A server signs nothing with a stand-in for its
//! witness database, and votes in no election with one for its log.

use std::fs;
use std::path::{Path, PathBuf};

use super::{ColumnFamilySpec, Database, open_files};
use crate::store::data_dir::write_file;
use crate::store::{Error, MemoryBudget, damage};

const STAND_IN_EXTENSION: &str = "stand-in";
/// Markers in the original's directory: its stand-in has writes that must not be forgotten, or has lost them.
const USED_MARKER: &str = "stand-in-used";
const LOST_MARKER: &str = "stand-in-lost";

impl Database {
    /// Opens a database that must not forget any write, or its stand-in. With `scrub_if_damaged`, one that was found
    /// damaged is read in full first.
    pub(crate) fn open_or_stand_in(
        path: &Path,
        columns: &[ColumnFamilySpec],
        memory: &MemoryBudget,
        scrub_if_damaged: bool,
    ) -> Result<Self, Error> {
        match Self::open_original(path, columns, memory, scrub_if_damaged).inspect_err(damage::note) {
            // Clear the flag for new damage, which would cause a restart: the stand-in already handles this damage.
            Err(Error::Corrupt { .. }) => damage::take_is_new(),
            opened => return opened,
        };
        let stand_in_path = path.with_extension(STAND_IN_EXTENSION);
        let stand_in = match Self::open_original(&stand_in_path, columns, memory, true) {
            Err(Error::Corrupt { .. }) => {
                if damage::exists(&path.join(USED_MARKER))? {
                    write_file(path, LOST_MARKER, &true)?;
                }
                damage::clear(&stand_in_path)?;
                fs::remove_dir_all(&stand_in_path).map_err(|error| Error::io(&stand_in_path, &error))?;
                Self::open(&stand_in_path, columns, memory)?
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
        scrub_if_damaged: bool,
    ) -> Result<Self, Error> {
        let is_damaged = damage::recall(path)?;
        if !is_damaged {
            // A full disk must not keep an intact database from opening. But if opening fails too, return this error:
            // without the record, damage would later look like a repair.
            let record_result = open_files::record_undamaged_manifest(path);
            let opened = open_files::check_writes(path).and_then(|()| Self::open(path, columns, memory));
            return opened.map_err(|error| record_result.err().unwrap_or(error));
        }
        open_files::check_writes(path)?;
        if scrub_if_damaged {
            // A scrub holds only a weak reference, so this binding keeps the database open.
            let database = Self::open_read_only(path, columns, memory)?;
            database.scrub().finish()?;
            damage::clear(path)?;
        }
        Self::open(path, columns, memory)
    }

    /// Records that what a stand-in stores from now on must not be forgotten. Does nothing for another database.
    pub(crate) fn mark_used(&self) -> Result<(), Error> {
        if !self.is_stand_in() || damage::exists(&self.original_path().join(USED_MARKER))? {
            return Ok(());
        }
        write_file(&self.original_path(), USED_MARKER, &true)
    }

    /// Opens the stand-in that this database had, if it is still there. Its damage counts only if it was used.
    pub(crate) fn former_stand_in(&self, memory: &MemoryBudget) -> Result<Option<Self>, Error> {
        let stand_in_path = self.path().with_extension(STAND_IN_EXTENSION);
        if self.is_stand_in() || !damage::exists(&stand_in_path)? {
            return Ok(None);
        }
        if damage::exists(&self.path().join(LOST_MARKER))? {
            return Err(Error::Corrupt {
                path: stand_in_path,
                reason: "it has replaced a damaged stand-in".into(),
            });
        }
        let is_used = damage::exists(&self.path().join(USED_MARKER))?;
        match Self::open_original(&stand_in_path, &self.0.columns, memory, true) {
            Err(Error::Corrupt { .. }) if !is_used => self.delete_stand_in().map(|()| None),
            opened => opened.map(Some),
        }
    }

    /// Deletes this database's stand-in. It is moved first, so that a crash leaves no part of it under its name.
    pub(crate) fn delete_stand_in(&self) -> Result<(), Error> {
        let (stand_in_path, trash_path) =
            (self.path().with_extension(STAND_IN_EXTENSION), self.path().join(STAND_IN_EXTENSION));
        let _ = fs::remove_file(self.path().join(USED_MARKER));
        let _ = fs::remove_dir_all(&trash_path);
        let path_to_delete =
            if fs::rename(&stand_in_path, &trash_path).is_ok() { trash_path } else { stand_in_path };
        fs::remove_dir_all(&path_to_delete).map_err(|error| Error::io(&path_to_delete, &error))
    }

    pub(crate) fn is_stand_in(&self) -> bool {
        self.path().extension().is_some_and(|extension| extension == STAND_IN_EXTENSION)
    }

    /// Its own path, or that of the database that it stands in for.
    pub(crate) fn original_path(&self) -> PathBuf {
        self.path().with_extension("")
    }

    /// Whether this is a stand-in whose original is fully readable again. Blocks on the disk.
    pub(crate) fn is_original_back(&self, memory: &MemoryBudget) -> bool {
        let open = || Self::open_original(&self.original_path(), &self.0.columns, memory, true);
        self.is_stand_in() && open().inspect(Self::close_cleanly).inspect_err(damage::note).is_ok()
    }

    /// Like `get`, but a stand-in also returns what is readable in the original.
    pub(crate) fn get_or_salvage(
        &self,
        column: ColumnFamilySpec,
        key: Vec<u8>,
    ) -> Result<Option<Vec<u8>>, Error> {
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
    fn filled_database(path: &Path, kind: &str) -> (Database, PathBuf) {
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
    fn a_stand_in_serves_until_the_damaged_file_is_restored() {
        type Damage = fn(&Path, &[u8]);
        let remove: Damage = |file, _| fs::remove_file(file).unwrap();
        let truncate: Damage = |file, bytes| fs::write(file, &bytes[..bytes.len() - 9]).unwrap();
        let removals = [".log", ".sst", "MANIFEST", "CURRENT"].map(|kind| (kind, remove));
        for (kind, damage_file) in removals.into_iter().chain([(".sst", truncate), ("MANIFEST", truncate)]) {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("witness");
            let file = filled_database(&path, kind).1;
            let bytes = fs::read(&file).unwrap();
            damage_file(&file, &bytes);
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
            let [path, record, moved] =
                ["witness", "witness/open-files.json", "away"].map(|it| folder.path().join(it));
            drop(open(&path));
            let before = fs::read(&record).unwrap();
            let file = filled_database(&path, kind).1;
            fs::write(record, before).unwrap();
            fs::rename(&file, &moved).unwrap();
            assert!(open(&path).is_stand_in(), "{kind}");
            fs::rename(moved, file).unwrap();
            assert!(!open(&path).is_stand_in(), "{kind}");
        }
    }

    #[test]
    fn an_unwritable_record_is_a_transient_fault() {
        let folder = tempfile::tempdir().unwrap();
        let [path, moved] = ["witness", "away"].map(|name| folder.path().join(name));
        drop(open(&path));
        fs::create_dir(path.join("open-files.json.new")).unwrap();
        let file = filled_database(&path, ".sst").1;
        fs::rename(&file, &moved).unwrap();
        assert!(Database::open_or_stand_in(&path, &[COLUMN], &MemoryBudget::default(), true).is_err());
        fs::rename(moved, file).unwrap();
        assert!(!open(&path).is_stand_in());
    }

    #[test]
    fn a_damaged_stand_in_counts_if_used() {
        for (is_used, is_replaced) in [(false, false), (false, true), (true, false), (true, true)] {
            let folder = tempfile::tempdir().unwrap();
            let [path, moved] = ["log", "away"].map(|name| folder.path().join(name));
            let file = filled_database(&path, ".log").1;
            fs::rename(&file, &moved).unwrap();
            let stand_in = open(&path);
            if is_used {
                stand_in.mark_used().unwrap();
            }
            drop(stand_in);
            fs::remove_file(folder.path().join("log.stand-in/CURRENT")).unwrap();
            assert!(!is_replaced || open(&path).is_stand_in());
            fs::rename(moved, file).unwrap();
            assert_eq!(open(&path).former_stand_in(&MemoryBudget::default()).is_err(), is_used);
        }
    }

    #[test]
    fn a_repaired_database_is_never_used() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("witness");
        fs::remove_file(filled_database(&path, ".sst").1).unwrap();
        assert!(open(&path).is_stand_in());
        rocksdb::DB::repair(&rocksdb::Options::default(), &path).unwrap();
        drop(Database::open(&path, &[COLUMN], &MemoryBudget::default()));
        assert!(open(&path).is_stand_in());
    }

    #[test]
    fn tables_have_the_released_format() {
        let folder = tempfile::tempdir().unwrap();
        let table = fs::read(filled_database(&folder.path().join("witness"), ".sst").1).unwrap();
        // The footer begins with the checksum's type, and has the version before its magic number.
        assert_eq!((table[table.len() - 53], table[table.len() - 12]), (4, 7));
    }
}
