//! Finds what `backup save` has put into a subdirectory, and the backup itself still lacks.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::inventory::Inventory;
use super::salvage::{Selection, salvage};
use super::segments::{TRUST, evidence_files};
use super::{APART, CONTINUED, DAMAGED, Error, revocations};
use crate::settings::read_trust;

/// The subdirectories that have further proofs, revocations or epochs, or can't be read.
pub fn unmerged(folder: &Path) -> Vec<PathBuf> {
    let mut damaged = with_continued(folder);
    damaged.retain(|outer| has_more_in_damaged(folder, outer).unwrap_or(true));
    damaged.into_iter().map(|outer| outer.join(DAMAGED)).chain(unmerged_backups(folder)).collect()
}

/// Those of them that are backups of their own.
pub(super) fn unmerged_backups(folder: &Path) -> Vec<PathBuf> {
    let (mut found, mut open) = (Vec::new(), vec![(folder.to_owned(), false)]);
    while let Some((outer, is_apart)) = open.pop() {
        for (inner, is_apart) in [(outer.join(CONTINUED), is_apart), (outer.join(APART), true)] {
            if inner.is_dir() {
                found.extend(has_more(folder, &inner, is_apart).unwrap_or(true).then(|| inner.clone()));
                open.push((inner, is_apart));
            }
        }
    }
    found
}

fn has_more(folder: &Path, inner: &Path, is_apart: bool) -> Result<bool, Error> {
    let (own, other) = (read_trust(&folder.join(TRUST))?, read_trust(&inner.join(TRUST))?);
    let (inventory, is_whole) = Inventory::of(&other, evidence_files(inner)?)?;
    Ok(!is_whole
        || !own.continues(&other)
        || revocations::has_more(inner, folder)?
        || inventory.exceeds(&Inventory::of(&own, evidence_files(folder)?)?.0, is_apart)?)
}

fn has_more_in_damaged(folder: &Path, outer: &Path) -> Result<bool, Error> {
    let files = set_aside(outer)?;
    if files.is_empty() {
        return Ok(false);
    }
    let trust = read_trust(&folder.join(TRUST))?;
    let (inventory, _) = Inventory::of(&trust, evidence_files(folder)?)?;
    let (misses, mut has_more) = (inventory.misses()?, false);
    for path in files {
        let failure = salvage(&path, &trust, Selection::default(), |records| {
            let mut kept = records.iter().filter(|record| record.dropped.is_none());
            has_more |= kept.any(|it| misses(it.epoch, &it.leaf, true, it.certificate.is_some()));
            Ok(())
        })?;
        has_more |= failure.is_some();
    }
    Ok(has_more)
}

/// The parts and the files of records that saves have moved to [`DAMAGED`].
pub(super) fn set_aside(folder: &Path) -> Result<Vec<PathBuf>, Error> {
    match evidence_files(&folder.join(DAMAGED)) {
        Err(Error::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        files => files,
    }
}

/// The backup, and those that version 0.4.0 has made inside it while a file was damaged.
pub(super) fn with_continued(folder: &Path) -> Vec<PathBuf> {
    let inner = |outer: &PathBuf| Some(outer.join(CONTINUED)).filter(|inner| inner.is_dir());
    std::iter::successors(Some(folder.to_owned()), inner).collect()
}

/// Whether this directory has what servers had after a rollback. Outside a backup, the name means nothing.
pub(super) fn is_diverged(folder: &Path) -> bool {
    let path = folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
    let apart = path.ancestors().find(|path| !path.ends_with(CONTINUED)).filter(|path| path.ends_with(APART));
    apart.and_then(Path::parent).is_some_and(|outer| evidence_files(outer).is_ok_and(|all| !all.is_empty()))
}

/// A line for each subdirectory.
pub fn unmerged_lines(all: &[PathBuf]) -> String {
    let advice =
        "may have what this backup lacks: KEEP it, and see docs/operating/backup.md#subdirectories\n";
    all.iter().map(|path| path.display().to_string() + " " + advice).collect()
}
