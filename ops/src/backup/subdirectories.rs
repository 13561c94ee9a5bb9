//! Finds what `backup save` has put into a subdirectory, and the backup itself still lacks.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::inventory::Inventory;
use super::salvage::{Selection, salvage};
use super::segments::{TRUST_FILE, evidence_files};
use super::{APART, CONTINUED, DAMAGED, Error, revocations};
use crate::settings::read_trust;

/// The subdirectories that have further proofs, revocations or epochs, or can't be read.
pub(crate) fn unmerged(folder: &Path) -> Vec<PathBuf> {
    let mut damaged = with_nested_backups(folder);
    damaged.retain(|parent| has_unmerged_damaged_files(folder, parent).unwrap_or(true));
    damaged.into_iter().map(|parent| parent.join(DAMAGED)).chain(unmerged_backups(folder)).collect()
}

/// The nested backups that may have data that `folder` lacks: those made while a file was damaged ([`CONTINUED`]), or
/// after a rollback ([`APART`]).
pub(super) fn unmerged_backups(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut to_visit = vec![(folder.to_owned(), false)];
    while let Some((parent, is_after_rollback)) = to_visit.pop() {
        for (subdirectory, is_after_rollback) in
            [(parent.join(CONTINUED), is_after_rollback), (parent.join(APART), true)]
        {
            if subdirectory.is_dir() {
                found.extend(
                    has_unmerged_data(folder, &subdirectory, is_after_rollback)
                        .unwrap_or(true)
                        .then(|| subdirectory.clone()),
                );
                to_visit.push((subdirectory, is_after_rollback));
            }
        }
    }
    found
}

/// Whether the nested backup in `subdirectory` may have epochs, revocations or proofs that `folder` lacks.
fn has_unmerged_data(folder: &Path, subdirectory: &Path, is_after_rollback: bool) -> Result<bool, Error> {
    let trust = read_trust(&folder.join(TRUST_FILE))?;
    let subdirectory_trust = read_trust(&subdirectory.join(TRUST_FILE))?;
    let (inventory, all_readable) =
        Inventory::from_files(&subdirectory_trust, evidence_files(subdirectory)?)?;
    Ok(!all_readable
        || !trust.continues(&subdirectory_trust)
        || revocations::has_entries_missing_from(subdirectory, folder)?
        || inventory.may_prove_more_than(
            &Inventory::from_files(&trust, evidence_files(folder)?)?.0,
            is_after_rollback,
        )?)
}

/// Whether the damaged files that were set aside in `parent` may have proofs that the backup in `folder` lacks.
fn has_unmerged_damaged_files(folder: &Path, parent: &Path) -> Result<bool, Error> {
    let files = moved_damaged_files(parent)?;
    if files.is_empty() {
        return Ok(false);
    }
    let trust = read_trust(&folder.join(TRUST_FILE))?;
    let (inventory, _) = Inventory::from_files(&trust, evidence_files(folder)?)?;
    let is_proof_missing = inventory.missing_proof_predicate()?;
    let mut has_unmerged = false;
    for path in files {
        let failure = salvage(&path, &trust, Selection::default(), |records| {
            let mut unerased = records.iter().filter(|record| record.dropped.is_none());
            has_unmerged |= unerased.any(|record| {
                is_proof_missing(record.epoch, &record.leaf, true, record.certificate.is_some())
            });
            Ok(())
        })?;
        has_unmerged |= failure.is_some();
    }
    Ok(has_unmerged)
}

/// The log segments and verdict files that saves have moved to [`DAMAGED`].
pub(super) fn moved_damaged_files(folder: &Path) -> Result<Vec<PathBuf>, Error> {
    match evidence_files(&folder.join(DAMAGED)) {
        Err(Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        files => files,
    }
}

/// The backup, and those that version 0.4.0 has made inside it while a file was damaged.
pub(super) fn with_nested_backups(folder: &Path) -> Vec<PathBuf> {
    let subdirectory =
        |parent: &PathBuf| Some(parent.join(CONTINUED)).filter(|subdirectory| subdirectory.is_dir());
    std::iter::successors(Some(folder.to_owned()), subdirectory).collect()
}

/// Whether this is a backup's [`APART`] subdirectory, which has the servers' data after a rollback. A directory of that
/// name outside a backup does not count.
pub(super) fn is_post_rollback_directory(folder: &Path) -> bool {
    let path = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
    let diverged =
        path.ancestors().find(|path| !path.ends_with(CONTINUED)).filter(|path| path.ends_with(APART));
    diverged
        .and_then(Path::parent)
        .is_some_and(|parent| evidence_files(parent).is_ok_and(|paths| !paths.is_empty()))
}

/// A warning for each subdirectory that may have data that the backup itself lacks.
pub fn unmerged_lines(paths: &[PathBuf]) -> String {
    let advice = "may have what this backup lacks: KEEP it, and see docs/operating/runbooks-backup.md#subdirectories\n";
    paths.iter().map(|path| path.display().to_string() + " " + advice).collect()
}
