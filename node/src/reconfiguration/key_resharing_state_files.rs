//! The secret state of pending resharings: one file per reconfiguration, until an epoch begins.
//!
//! Several reconfigurations can be approved, and each can get as far as new key shares. Which one wins is known only
//! when the next view is signed. Until then all must be kept, and afterwards all must be destroyed: `q` shares from any
//! of them yield the cluster's key.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use fairpost_proto::ids::Digest;

use crate::key_ceremony::{Error, state_file};

const FILE_PREFIX: &str = "resharing-";

/// The state file of this reconfiguration in the directory `data`.
pub(super) fn for_change(data: &Path, change: Digest) -> state_file::StateFile {
    let name = hex::encode(change.as_bytes().get(..8).unwrap_or_default());
    state_file::StateFile::new(data.join(format!("{FILE_PREFIX}{name}")))
}

/// The files in `data` that hold the resharing secrets of pending reconfigurations, one for each.
pub(super) fn list(data: &Path) -> Result<Vec<state_file::StateFile>, Error> {
    let list_paths = || {
        let mut paths = BTreeSet::new();
        for entry in fs::read_dir(data)? {
            let entry = entry?;
            if entry.file_name().as_encoded_bytes().starts_with(FILE_PREFIX.as_bytes()) {
                // A crash may leave a temporary file: the state file's name plus an extension. List it under the state
                // file's name, whose erasure removes both.
                paths.insert(entry.path().with_extension(""));
            }
        }
        io::Result::Ok(paths)
    };
    let paths = list_paths().map_err(|source| Error::Io { path: data.to_owned(), source })?;
    Ok(paths.into_iter().map(state_file::StateFile::new).collect())
}

/// Destroys the state files of all reconfigurations.
///
/// # Errors
///
/// If the disk fails.
pub(crate) fn erase(data: &Path) -> Result<(), Error> {
    list(data)?.iter().try_for_each(state_file::StateFile::erase)
}
