//! The directory layout of a member's epochs.
//!
//! # Specification
//!
//! The member's first epoch uses the configured paths. Each later one has a directory `epochs/N` with its key share,
//! its `data`, and a configuration derived from the first. That directory is in the member's data directory, and is
//! removed when the epoch retires. Releases below level 3 put it into the previous epoch's data directory, where it
//! stays until then.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use fairpost_common::atomic_file;
use tracing::error;

use super::gradual_file_deletion;

pub(super) const EPOCHS_DIRECTORY: &str = "epochs";
/// An epoch's directory is in use only while it contains this file.
pub const CONFIG: &str = "fairpostd.toml";
/// The ports of retired epochs, which old trust files name, and on which the server therefore still listens.
const FORMER_PORTS_FILE: &str = "former-ports";

/// The readable directories of the epochs after the member's first, ascending. Logs an error if it may have missed any.
pub fn later_epochs(data: &Path) -> Vec<(u32, PathBuf)> {
    let LaterEpochs { found, error } = LaterEpochs::read(data);
    if let Some(error) = error {
        error!(%error, "cannot list all of this server's epochs");
    }
    found
}

/// The result of a search for the epochs after the member's first.
#[derive(Default)]
pub struct LaterEpochs {
    /// Ascending.
    pub(crate) found: Vec<(u32, PathBuf)>,
    /// A path that could not be read, and why. An epoch that was not found may then still exist.
    pub error: Option<String>,
}

impl LaterEpochs {
    /// Searches the data directory `data`, and those of the epochs in it.
    pub fn read(data: &Path) -> Self {
        let mut epochs = Self::default();
        epochs.search(data);
        epochs.found.sort();
        epochs
    }

    /// Collects the epochs in use under `data`. Recurses, because directories may be nested.
    fn search(&mut self, data: &Path) {
        let Some(directories) = self.record_error(&data.join(EPOCHS_DIRECTORY), epoch_directories(data))
        else {
            return;
        };
        for (epoch, directory) in directories {
            self.search(&directory.join("data"));
            let config = directory.join(CONFIG);
            if self.record_error(&config, config.try_exists()) == Some(true) {
                self.found.push((epoch, directory));
            }
        }
    }

    fn record_error<T>(&mut self, path: &Path, result: io::Result<T>) -> Option<T> {
        result.inspect_err(|error| self.error = Some(format!("{}: {error}", path.display()))).ok()
    }
}

/// The subdirectories of `data/epochs`, each with its epoch's number.
fn epoch_directories(data: &Path) -> io::Result<Vec<(u32, PathBuf)>> {
    let entries = match fs::read_dir(data.join(EPOCHS_DIRECTORY)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut directories = Vec::new();
    for entry in entries {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            directories
                .extend(entry.file_name().to_str().and_then(|name| Some((name.parse().ok()?, entry.path()))));
        }
    }
    Ok(directories)
}

/// The databases in an epoch's data directory, and what the [migration](crate::migrate) has left of older files.
fn databases(data: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(data).into_iter().flatten().flatten();
    let is_database_or_claims = |entry: &fs::DirEntry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        ["ledger", "log", "witness", "archive", "reserve"].contains(&name.trim_end_matches(".stand-in"))
            || name.strip_prefix("ledger-").is_some_and(|number| number.parse::<u32>().is_ok())
            || name.starts_with("claims-before-")
    };
    entries.filter(is_database_or_claims).map(|entry| entry.path())
}

pub fn has_databases(data: &Path) -> bool {
    databases(data).next().is_some()
}

/// Deletes the databases in an epoch's `data` directory. Their large files are moved to the
/// [trash](gradual_file_deletion) in `first_data`, the member's first data directory.
pub(crate) fn delete_databases(data: &Path, first_data: &Path) -> io::Result<()> {
    databases(data).try_for_each(|path| {
        gradual_file_deletion::move_large_files_to_trash(&path, first_data);
        remove(&path)
    })
}

/// Removes the directories of the epochs up to and including `last_epoch`, except those that are in use (they have a
/// configuration file) or contain a later epoch's directory that is still needed.
pub(crate) fn prune(data: &Path, last_epoch: u32) -> io::Result<()> {
    for (_, directory) in epoch_directories(data)?.into_iter().filter(|(epoch, _)| *epoch <= last_epoch) {
        let epoch_data = directory.join("data");
        prune(&epoch_data, last_epoch)?;
        let mut is_needed = directory.join(CONFIG).try_exists()?;
        for (_, nested_directory) in epoch_directories(&epoch_data)? {
            is_needed |=
                nested_directory.join("data").try_exists()? || nested_directory.join(CONFIG).try_exists()?;
        }
        if !is_needed {
            remove(&directory)?;
        }
    }
    Ok(())
}

pub(crate) fn former_ports(data: &Path) -> BTreeSet<u16> {
    let text = fs::read_to_string(data.join(FORMER_PORTS_FILE)).unwrap_or_default();
    text.split_whitespace().filter_map(|port| port.parse().ok()).collect()
}

pub(crate) fn add_former_port(data: &Path, port: u16) -> io::Result<()> {
    let ports: BTreeSet<u16> = former_ports(data).into_iter().chain([port]).collect();
    let lines: Vec<String> = ports.iter().map(|port| format!("{port}\n")).collect();
    atomic_file::write(&data.join(FORMER_PORTS_FILE), lines.concat().as_bytes())
}

/// Removes a file or a directory, if it is there.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_epoch_is_reported_beside_the_others() {
        let root = tempfile::tempdir().unwrap();
        let readable = root.path().join("epochs/2");
        fs::create_dir_all(root.path().join("epochs/1/data")).unwrap();
        fs::create_dir_all(&readable).unwrap();
        fs::write(readable.join(CONFIG), "").unwrap();
        for name in ["epochs/1/data/epochs", "epochs/1/fairpostd.toml"] {
            let path = root.path().join(name);
            std::os::unix::fs::symlink(&path, &path).unwrap();
            let LaterEpochs { found, error } = LaterEpochs::read(root.path());
            assert_eq!(found, [(2, readable.clone())]);
            assert!(error.unwrap().contains(name));
            fs::remove_file(path).unwrap();
            assert_eq!(LaterEpochs::read(root.path()).error, None);
        }
    }

    #[test]
    fn pruning_deletes_nothing_that_it_cannot_read() {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("epochs/1/data");
        fs::create_dir_all(&data).unwrap();
        // A link to itself cannot be read, even by root.
        std::os::unix::fs::symlink(EPOCHS_DIRECTORY, data.join(EPOCHS_DIRECTORY)).unwrap();
        prune(root.path(), 1).unwrap_err();
        assert!(data.exists());
    }

    #[test]
    fn pruning_spares_a_directory_that_contains_a_live_epoch() {
        let root = tempfile::tempdir().unwrap();
        let [first, second, third] =
            ["epochs/1", "epochs/1/data/epochs/2", "epochs/3"].map(|name| root.path().join(name));
        for directory in [&first, &second, &third] {
            fs::create_dir_all(directory.join("data")).unwrap();
            fs::write(directory.join(CONFIG), "").unwrap();
        }
        let epochs = || later_epochs(root.path()).into_iter().map(|(epoch, _)| epoch).collect::<Vec<_>>();
        assert_eq!(epochs(), [1, 2, 3]);
        fs::remove_file(first.join(CONFIG)).unwrap();
        prune(root.path(), 1).unwrap();
        assert_eq!(epochs(), [2, 3]);
        fs::remove_file(second.join(CONFIG)).unwrap();
        prune(root.path(), 2).unwrap();
        assert_eq!((epochs(), first.exists()), (vec![3], false));
    }

    #[test]
    fn former_ports_accumulate() {
        let data = tempfile::tempdir().unwrap();
        for port in [7421, 7411, 7421] {
            add_former_port(data.path(), port).unwrap();
        }
        assert_eq!(former_ports(data.path()), BTreeSet::from([7411, 7421]));
    }
}
