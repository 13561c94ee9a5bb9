//! The record of the epochs whose key share was backed up: an empty file `share-backup-EPOCH` in the data directory.
//!
//! Only the file's name matters, so the server can read a record that root has made.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use fairpost_common::directories::sync_directory;

const PREFIX: &str = "share-backup-";

/// Records that the share of this epoch has a backup.
pub fn add(data_dir: &Path, epoch: u32) -> io::Result<()> {
    match File::create_new(data_dir.join(format!("{PREFIX}{epoch}"))) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created.and_then(|_| sync_directory(data_dir)),
    }
}

/// The latest epoch on record.
pub(crate) fn latest(data_dir: &Path) -> Option<u32> {
    let entries = fs::read_dir(data_dir).ok()?.flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.strip_prefix(PREFIX)?.parse().ok()).max()
}
