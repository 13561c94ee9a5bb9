//! Finds what `backup save` has put into a subdirectory, and the backup itself still lacks.

use std::path::{Path, PathBuf};

use super::inventory::Inventory;
use super::segments::{TRUST, evidence_files};
use super::{APART, CONTINUED, Error, revocations};
use crate::settings::read_trust;

/// The subdirectories that have further proofs, revocations or epochs, or can't be read.
pub fn unmerged(folder: &Path) -> Vec<PathBuf> {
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
        || other.view().epoch() > own.view().epoch()
        || revocations::has_more(inner, folder)?
        || inventory.exceeds(&Inventory::of(&own, evidence_files(folder)?)?.0, is_apart)?)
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
