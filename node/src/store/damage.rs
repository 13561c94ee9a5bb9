//! Remembers which databases are damaged, and sets damaged ones aside.
//!
//! Every [`Database`](super::Database) reports corruption here, whoever was reading it. The finding is kept in memory,
//! since the disk may accept no write, and in a file in the database's directory, so that it survives a restart.
//!
//! # Guarantees
//!
//! - Only [`Error::Corrupt`] counts as damage (`errors_of_the_system_are_not_corruption`).
//! - A copy that is set aside never replaces an earlier one (`copies_set_aside_are_never_overwritten`).

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use fairpost_common::directories::sync_directory;
use parking_lot::Mutex;
use tracing::{error, warn};

use super::Error;
use super::data_dir::{read_file, write_file};

const MARKER_FILE: &str = "damage.json";
const SET_ASIDE_EXTENSION: &str = "damaged";

/// The reasons, by path. Like a database's lock, a finding belongs to its directory and outlives any handle.
static DAMAGE_REASONS: Mutex<BTreeMap<PathBuf, String>> = Mutex::new(BTreeMap::new());
/// How often each database has reported corruption.
static FINDING_COUNTS: Mutex<BTreeMap<PathBuf, u64>> = Mutex::new(BTreeMap::new());
static LATEST_FINDING: Mutex<Option<String>> = Mutex::new(None);
static HAS_NEW_MARKER: AtomicBool = AtomicBool::new(false);

/// Records `error` if it shows corruption.
pub(crate) fn note(error: &Error) {
    let Error::Corrupt { path, reason } = error else { return };
    *FINDING_COUNTS.lock().entry(path.clone()).or_default() += 1;
    // Damage in a directory that was set aside is known already. Its databases are at most two levels below it.
    let is_set_aside = path.ancestors().take(3).any(|directory| original_name(directory).is_some());
    if is_set_aside || DAMAGE_REASONS.lock().insert(path.clone(), reason.clone()).is_some() {
        return;
    }
    error!(path = %path.display(), reason, "found damage in a database");
    *LATEST_FINDING.lock() = Some(format!("{}: {reason}", path.display()));
    let is_new = exists(&path.join(MARKER_FILE)) == Ok(false);
    match write_file(path, MARKER_FILE, reason) {
        Ok(()) if is_new => HAS_NEW_MARKER.store(true, Ordering::Relaxed),
        Ok(()) => {}
        Err(error) => warn!(%error, "failed to record the damage on disk"),
    }
}

/// Forgets a database's damage, after it has been read in full without an error.
pub(crate) fn clear(path: &Path) -> Result<(), Error> {
    if exists(&path.join(MARKER_FILE))? {
        let removed = fs::remove_file(path.join(MARKER_FILE)).and_then(|()| sync_directory(path));
        removed.map_err(|error| Error::io(path, &error))?;
    }
    DAMAGE_REASONS.lock().remove(path);
    Ok(())
}

/// How often this database has reported corruption since the process started.
pub(crate) fn findings(path: &Path) -> u64 {
    FINDING_COUNTS.lock().get(path).copied().unwrap_or_default()
}

/// Like [`clear`], unless the number of [`findings`] has grown beyond `count_before`.
pub(crate) fn clear_unless_found_again(path: &Path, count_before: u64) -> Result<(), Error> {
    let findings = FINDING_COUNTS.lock();
    if findings.get(path).is_some_and(|count| *count > count_before) { Ok(()) } else { clear(path) }
}

/// Whether damage was recorded since the last call that no earlier start knew of.
pub(crate) fn take_is_new() -> bool {
    HAS_NEW_MARKER.swap(false, Ordering::Relaxed)
}

/// Ensures that this database's known damage is recorded on disk. Returns whether the next start will see damage.
pub(crate) fn persist(path: &Path) -> bool {
    reason(path).is_some_and(|reason| {
        path.join(MARKER_FILE).exists() || write_file(path, MARKER_FILE, &reason).is_ok()
    })
}

/// Loads what an earlier process has recorded. Returns whether the database is damaged.
pub(crate) fn recall(path: &Path) -> Result<bool, Error> {
    if let Some(bytes) = read_file(&path.join(MARKER_FILE))? {
        DAMAGE_REASONS.lock().insert(path.to_owned(), serde_json::from_slice(&bytes).unwrap_or_default());
    }
    Ok(reason(path).is_some())
}

/// Why this database is damaged; `None` if no damage is known.
pub(crate) fn reason(path: &Path) -> Option<String> {
    DAMAGE_REASONS.lock().get(path).cloned()
}

/// The damaged databases in or at this directory, with the reasons.
pub(crate) fn below(directory: &Path) -> Vec<(PathBuf, String)> {
    let reasons = DAMAGE_REASONS.lock();
    let reasons_in_directory = reasons.iter().filter(|(path, _)| path.starts_with(directory));
    reasons_in_directory.map(|(path, reason)| (path.clone(), reason.clone())).collect()
}

/// The latest finding since the last call, even if it is already repaired.
pub(crate) fn take_latest() -> Option<String> {
    LATEST_FINDING.lock().take()
}

/// Moves a directory to an unused name that begins with `name`, in `parent`. Returns its new path.
pub(crate) fn set_aside(path: &Path, parent: &Path, name: &str) -> Result<PathBuf, Error> {
    let (mut new_path, mut number) = (parent.join(format!("{name}.{SET_ASIDE_EXTENSION}")), 1);
    while exists(&new_path)? {
        number += 1;
        new_path = parent.join(format!("{name}.{SET_ASIDE_EXTENSION}-{number}"));
    }
    let rename_result = fs::rename(path, &new_path).and_then(|()| sync_directory(parent));
    rename_result.map_err(|error| Error::io(path, &error))?;
    DAMAGE_REASONS.lock().retain(|damaged, _| !damaged.starts_with(path));
    warn!(from = %path.display(), to = %new_path.display(), "set a database aside until it is replaced");
    Ok(new_path)
}

/// The copies that were set aside in `parent`, each with the name that [`set_aside`] was given.
pub fn copies_in(parent: &Path) -> Result<Vec<(String, PathBuf)>, Error> {
    let with_name = |path: PathBuf| Some((original_name(&path)?.to_owned(), path));
    Ok(children(parent)?.into_iter().filter_map(with_name).collect())
}

fn original_name(path: &Path) -> Option<&str> {
    let number = path.extension()?.to_str()?.strip_prefix(SET_ASIDE_EXTENSION)?;
    let has_valid_suffix = number.is_empty() || number.strip_prefix('-')?.parse::<u32>().is_ok();
    path.file_stem()?.to_str().filter(|_| has_valid_suffix)
}

/// Unlike [`Path::exists`], it does not take an error for "no".
pub(crate) fn exists(path: &Path) -> Result<bool, Error> {
    path.try_exists().map_err(|error| Error::io(path, &error))
}

/// What is in a directory, sorted; nothing if it does not exist.
pub(super) fn children(directory: &Path) -> Result<Vec<PathBuf>, Error> {
    let listing =
        fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths = match listing {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|error| Error::io(directory, &error))?,
    };
    paths.sort();
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_set_aside_are_never_overwritten() {
        let data = tempfile::tempdir().unwrap();
        let path = data.path().join("history");
        for content in ["first", "second"] {
            fs::create_dir(&path).unwrap();
            fs::write(path.join("file"), content).unwrap();
            set_aside(&path, data.path(), "history").unwrap();
        }
        let read = |(_, copy): (String, PathBuf)| fs::read_to_string(copy.join("file")).unwrap();
        assert_eq!(
            Vec::from_iter(copies_in(data.path()).unwrap().into_iter().map(read)),
            ["first", "second"]
        );
    }

    #[test]
    fn a_finding_during_a_scrub_outlasts_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let error = Error::Corrupt { path: path.to_owned(), reason: "checksum".into() };
        note(&error);
        let before = findings(path);
        note(&error);
        assert_eq!((clear_unless_found_again(path, before), recall(path)), (Ok(()), Ok(true)));
        assert_eq!((clear_unless_found_again(path, findings(path)), recall(path)), (Ok(()), Ok(false)));
    }

    #[test]
    fn damage_is_known_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_owned();
        note(&Error::Failed { path: path.clone(), reason: "Input/output error".into() });
        assert_eq!(recall(&path), Ok(false));
        note(&Error::Corrupt { path: path.clone(), reason: "checksum".into() });
        DAMAGE_REASONS.lock().remove(&path);
        assert_eq!((recall(&path), reason(&path)), (Ok(true), Some("checksum".into())));
    }
}
