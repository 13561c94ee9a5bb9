//! Finds what `backup save` has put into a subdirectory, and the backup itself still lacks.

use std::path::{Path, PathBuf};

use super::inventory::Inventory;
use super::segments::TRUST;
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
    Ok(other.view().epoch() > own.view().epoch()
        || revocations::has_more(inner, folder)?
        || Inventory::of_backup(&other, inner)?.exceeds(&Inventory::of_backup(&own, folder)?, is_apart))
}

/// A line for each of them.
pub fn unmerged_lines(all: &[PathBuf]) -> String {
    let advice =
        "may have what this backup lacks: KEEP it, and see docs/operating/backup.md#subdirectories\n";
    all.iter().map(|path| path.display().to_string() + " " + advice).collect()
}
