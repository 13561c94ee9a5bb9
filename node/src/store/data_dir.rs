//! The data directory: records its owner, and locks it against other processes.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use fairpost_common::directories::sync_directory;
use fairpost_common::text::excerpt;
use fairpost_proto::ids::ClusterId;
use serde::{Deserialize, Serialize};
use tracing::info;

use super::{ColumnFamilySpec, Database, DatabaseKind, Error, MemoryBudget, damage};
use crate::host::json::parse_json;

/// The lock file, held while the directory is in use.
const LOCK_FILE: &str = "lock";
/// The file that names the directory's owner.
const IDENTITY_FILE: &str = "node.json";
/// The file that names the ledger's current generation.
const GENERATION_FILE: &str = "ledger.json";
/// The format of the first release. Those below [`FORMAT_LEVEL_5`] are [migrated](crate::migrate).
const OLDEST_FORMAT: u32 = 4;
/// The member follows level 5.
pub(crate) const FORMAT_LEVEL_5: u32 = 7;
/// The directory was migrated, and no earlier version may open it: that would ignore the converted claims.
pub(crate) const FORMAT_MIGRATED: u32 = 8;

/// The member and cluster that own a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberAndClusterId {
    /// The node's name in the view.
    pub node: String,
    pub cluster: ClusterId,
}

/// A data directory, locked for this process until the value is dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    identity: MemberAndClusterId,
    // Dropping the file unlocks the directory.
    _lock: File,
}

impl DataDir {
    /// Locks the directory for this node, and creates it if needed.
    ///
    /// # Errors
    ///
    /// [`Error::InUse`] if another process has it; [`Error::OtherNode`], [`Error::OtherCluster`], [`Error::Format`] or
    /// [`Error::NoIdentity`] if it is not this node's, in which case nothing in it was changed; otherwise the file
    /// system's error.
    pub fn open(path: &Path, identity: &MemberAndClusterId) -> Result<Self, Error> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(path)
            .map_err(|error| Error::io(path, &error))?;
        let lock = lock(path)?;
        match read_identity(path)? {
            Some(found) => found.check(path, identity)?,
            None if DatabaseKind::ALL.iter().any(|store| path.join(store.name()).exists()) => {
                return Err(Error::NoIdentity { path: path.to_owned(), file: IDENTITY_FILE });
            }
            None => write_identity(path, identity, FORMAT_LEVEL_5)?,
        }
        Ok(Self { path: path.to_owned(), identity: identity.clone(), _lock: lock })
    }

    /// The format of a directory; `None` if no server has used it.
    pub(crate) fn format(path: &Path) -> Result<Option<u32>, Error> {
        Ok(read_identity(path)?.map(|stored| stored.format))
    }

    /// Makes the versions that lack this format refuse the directory permanently.
    pub(crate) fn raise_format(&self, format: u32) -> Result<(), Error> {
        if Self::format(&self.path)? < Some(format) {
            write_identity(&self.path, &self.identity, format)?;
        }
        Ok(())
    }

    /// Whether a node has ever used this directory: its identity file or any of its databases exists.
    pub(crate) fn is_known(path: &Path) -> bool {
        path.join(IDENTITY_FILE).exists()
            || DatabaseKind::ALL.iter().any(|store| path.join(store.name()).exists())
    }

    /// Opens one of its databases with these columns, and creates it if needed.
    ///
    /// # Errors
    ///
    /// As [`Database::open`].
    pub fn database(
        &self,
        store: DatabaseKind,
        columns: &[ColumnFamilySpec],
        memory: &MemoryBudget,
    ) -> Result<Database, Error> {
        Database::open(&self.path.join(store.name()), columns, memory)
    }

    /// The ledger's current generation: 1 until a snapshot is installed.
    pub(super) fn generation(&self) -> Result<u32, Error> {
        let path = self.path.join(GENERATION_FILE);
        let corrupt = |reason: String| Error::Corrupt { path: path.clone(), reason };
        match read_file(&path)? {
            None => Ok(1),
            Some(bytes) => match parse_json(&bytes) {
                Ok(GenerationFile { generation: 0 }) => {
                    Err(corrupt("the ledger database's generation number is 0, expected 1 or more".into()))
                }
                Ok(GenerationFile { generation }) => Ok(generation),
                Err(reason) => Err(corrupt(reason)),
            },
        }
    }

    /// Makes this generation the current one, atomically and durably.
    pub(super) fn set_generation(&self, generation: u32) -> Result<(), Error> {
        write_file(&self.path, GENERATION_FILE, &GenerationFile { generation })
    }

    /// The path of a generation of the ledger.
    pub(super) fn ledger_path(&self, generation: u32) -> PathBuf {
        let name = DatabaseKind::Ledger.name();
        self.path.join(if generation == 1 { name.to_owned() } else { format!("{name}-{generation}") })
    }

    /// Removes all other generations of the ledger: leftovers of an unfinished snapshot, or of a replaced ledger. If
    /// the current one is missing, the file that names it may be wrong, so they are only set aside.
    pub(super) fn remove_other_generations(&self, current: u32) -> Result<(), Error> {
        let (current, generations) = (self.ledger_path(current), self.generations()?);
        for path in generations.iter().filter(|path| **path != current) {
            if generations.contains(&current) {
                info!(path = %path.display(), "removing an unused ledger database");
                fs::remove_dir_all(path).map_err(|error| Error::io(path, &error))?;
            } else {
                damage::set_aside(path, &self.path, DatabaseKind::Ledger.name())?;
            }
        }
        Ok(())
    }

    fn generations(&self) -> Result<Vec<PathBuf>, Error> {
        let mut paths = damage::children(&self.path)?;
        paths.retain(|path| {
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            name == DatabaseKind::Ledger.name()
                || name.strip_prefix("ledger-").is_some_and(|number| number.parse::<u32>().is_ok())
        });
        Ok(paths)
    }

    /// Whether damage is on record for this database.
    pub(crate) fn is_damaged(&self, kind: DatabaseKind) -> Result<bool, Error> {
        damage::recall(&match kind {
            DatabaseKind::Ledger => self.ledger_path(self.generation()?),
            _ => self.path.join(kind.name()),
        })
    }

    /// Sets a closed database aside, so that an empty one takes its place. Returns where its directories are now.
    pub fn set_aside(&self, kind: DatabaseKind) -> Result<Vec<PathBuf>, Error> {
        let set_aside = |path: &PathBuf| damage::set_aside(path, &self.path, kind.name());
        if kind != DatabaseKind::Ledger {
            return Ok(vec![set_aside(&self.path.join(kind.name()))?]);
        }
        let copies = self.generations()?.iter().map(set_aside).collect::<Result<_, _>>()?;
        self.set_generation(1)?;
        Ok(copies)
    }
}

/// The content of the file that names the ledger's current generation.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct GenerationFile {
    generation: u32,
}

/// The identity file. A field that this build does not know is refused: it may change what the rest means.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct IdentityFile {
    format: u32,
    node: String,
    cluster: String,
}

/// The one field of the identity file that every version has.
#[derive(Deserialize)]
struct Versioned {
    format: u32,
}

impl IdentityFile {
    fn check(self, path: &Path, identity: &MemberAndClusterId) -> Result<(), Error> {
        let mut cluster = [0; 32];
        hex::decode_to_slice(&self.cluster, &mut cluster).map_err(|error| Error::Corrupt {
            path: path.join(IDENTITY_FILE),
            reason: format!("its cluster ID is invalid ({error})"),
        })?;
        let found = ClusterId::new(cluster);
        let path = || path.to_owned();
        // Check the name first: after `OtherCluster` the directory may be removed, which only its own member may do.
        if self.node != identity.node {
            let expected = identity.node.clone();
            return Err(Error::OtherNode { path: path(), expected, found: excerpt(&self.node, 80) });
        }
        if found != identity.cluster {
            return Err(Error::OtherCluster { path: path(), expected: identity.cluster, found });
        }
        Ok(())
    }
}

fn lock(directory: &Path) -> Result<File, Error> {
    let path = directory.join(LOCK_FILE);
    let file = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(&path);
    let file = file.map_err(|error| Error::io(&path, &error))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(Error::InUse { path: directory.to_owned() }),
        Err(TryLockError::Error(error)) => Err(Error::io(&path, &error)),
    }
}

pub(super) fn read_file(path: &Path) -> Result<Option<Vec<u8>>, Error> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io(path, &error)),
    }
}

fn read_identity(directory: &Path) -> Result<Option<IdentityFile>, Error> {
    let path = directory.join(IDENTITY_FILE);
    let Some(bytes) = read_file(&path)? else { return Ok(None) };
    let corrupt = |reason| Error::Corrupt { path: path.clone(), reason };
    // The version comes first: a newer format may have fields that this build would call damage.
    let Versioned { format } = parse_json(&bytes).map_err(corrupt)?;
    if !(OLDEST_FORMAT..=FORMAT_MIGRATED).contains(&format) {
        return Err(Error::Format { path: directory.to_owned(), expected: FORMAT_MIGRATED, found: format });
    }
    parse_json(&bytes).map(Some).map_err(corrupt)
}

fn write_identity(directory: &Path, identity: &MemberAndClusterId, format: u32) -> Result<(), Error> {
    let stored = IdentityFile { format, node: identity.node.clone(), cluster: identity.cluster.to_string() };
    write_file(directory, IDENTITY_FILE, &stored)
}

/// Writes a JSON file atomically and durably.
pub(super) fn write_file(directory: &Path, name: &str, content: &impl Serialize) -> Result<(), Error> {
    let (path, temp_path) = (directory.join(name), directory.join(format!("{name}.new")));
    let write = || -> io::Result<()> {
        let mut bytes = serde_json::to_vec_pretty(content)?;
        bytes.push(b'\n');
        let mut file =
            OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(&temp_path)?;
        file.write_all(&bytes)?;
        file.sync_all()?;
        fs::rename(&temp_path, &path)?;
        sync_directory(directory)
    };
    write().map_err(|error| Error::io(&path, &error))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(node: &str, cluster: u8) -> MemberAndClusterId {
        MemberAndClusterId { node: node.into(), cluster: ClusterId::new([cluster; 32]) }
    }

    #[test]
    fn a_directory_reopens_only_for_the_same_member() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        drop(DataDir::open(&path, &identity("alpha", 1)).unwrap());
        drop(DataDir::open(&path, &identity("alpha", 1)).unwrap());

        let before = fs::read(path.join(IDENTITY_FILE)).unwrap();
        let expected =
            Error::OtherNode { path: path.clone(), expected: "beta".into(), found: "alpha".into() };
        for cluster in [1, 2] {
            assert_eq!(DataDir::open(&path, &identity("beta", cluster)).unwrap_err(), expected);
        }
        let other = DataDir::open(&path, &identity("alpha", 2)).unwrap_err();
        assert!(matches!(other, Error::OtherCluster { .. }), "{other}");
        assert_eq!(fs::read(path.join(IDENTITY_FILE)).unwrap(), before);
    }

    #[test]
    fn a_locked_directory_is_refused_until_it_is_unlocked() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        let first = DataDir::open(&path, &identity("alpha", 1)).unwrap();
        let second = DataDir::open(&path, &identity("alpha", 1)).unwrap_err();
        assert_eq!(second, Error::InUse { path: path.clone() });
        assert!(second.to_string().contains("another fairpostd uses this directory"));
        drop(first);
        DataDir::open(&path, &identity("alpha", 1)).unwrap();
    }

    #[test]
    fn databases_without_an_identity_are_not_taken_over() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        let folder = DataDir::open(&path, &identity("alpha", 1)).unwrap();
        drop(folder.database(DatabaseKind::Log, &[], &MemoryBudget::new(1 << 20)).unwrap());
        drop(folder);
        fs::remove_file(path.join(IDENTITY_FILE)).unwrap();
        let error = DataDir::open(&path, &identity("alpha", 1)).unwrap_err();
        assert_eq!(error, Error::NoIdentity { path: path.clone(), file: IDENTITY_FILE });
        assert!(!path.join(IDENTITY_FILE).exists());
    }

    #[test]
    fn a_lost_generation_number_deletes_no_ledger() {
        let dir = tempfile::tempdir().unwrap();
        let folder = DataDir::open(dir.path(), &identity("alpha", 1)).unwrap();
        fs::create_dir(folder.ledger_path(2)).unwrap();
        folder.remove_other_generations(folder.generation().unwrap()).unwrap();
        assert!(dir.path().join("ledger.damaged").exists());
    }

    #[test]
    fn a_format_is_never_lowered() {
        let dir = tempfile::tempdir().unwrap();
        let folder = DataDir::open(dir.path(), &identity("alpha", 1)).unwrap();
        assert_eq!(DataDir::format(dir.path()), Ok(Some(7)));
        folder.raise_format(FORMAT_MIGRATED).unwrap();
        folder.raise_format(FORMAT_LEVEL_5).unwrap();
        assert_eq!(DataDir::format(dir.path()), Ok(Some(8)));
    }

    #[test]
    fn an_unknown_format_is_distinguished_from_corruption() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        drop(DataDir::open(&path, &identity("alpha", 1)).unwrap());
        fs::write(path.join(IDENTITY_FILE), br#"{"format": 9, "shape": "unknown"}"#).unwrap();
        let newer = DataDir::open(&path, &identity("alpha", 1)).unwrap_err();
        assert_eq!(newer, Error::Format { path: path.clone(), expected: 8, found: 9 });
        assert!(
            newer.to_string().ends_with("use the version that wrote the data, or a newer one"),
            "{newer}"
        );
        fs::write(path.join(IDENTITY_FILE), br#"{"format": 3}"#).unwrap();
        let older = DataDir::open(&path, &identity("alpha", 1)).unwrap_err().to_string();
        assert!(
            older.contains("has format 3, but this fairpostd supports 8") && older.contains("a new cluster"),
            "{older}"
        );
        for damaged in ["", "{", r#"{"format":4,"node":"alpha","cluster":"00"}"#] {
            fs::write(path.join(IDENTITY_FILE), damaged).unwrap();
            let error = DataDir::open(&path, &identity("alpha", 1)).unwrap_err();
            assert!(matches!(error, Error::Corrupt { .. }), "{damaged}: {error}");
        }
    }
}
