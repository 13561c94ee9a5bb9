//! After the downloads of a save: decides which lost files no longer count, and which gaps are acknowledged.
//!
//! No file is deleted. A damaged one is moved to [`DAMAGED`].

use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use super::contents::{Contents, LostFile};
use super::manifest::LostEpoch;
use super::segments::unused;
use super::{DAMAGED, Error};
use crate::evidence::AcknowledgedEpoch;

/// Returns a line for the operator.
pub(super) fn move_aside(folder: &Path, name: &str) -> Result<String, Error> {
    let (from, directory) = (folder.join(name), folder.join(DAMAGED));
    let to = unused(&directory, name, |_| false);
    let is_denied = File::open(&from).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
    let moved = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    moved.and_then(|()| fs::rename(&from, &to)).map_err(|source| Error::Io { path: from, source })?;
    let to = to.display();
    Ok(if is_denied {
        format!(
            "{name} could not be read (Permission denied), and is now {to}: give all files to the job's user, and run \
             the job only as that user"
        )
    } else {
        format!("{name} was damaged, and is now {to}: check the backup's disk")
    })
}

impl Contents<'_> {
    /// Gives up the lost files whose records are back. `has_all` says that the backup has all that any server has.
    pub(super) fn retire_replaced(&mut self, epoch: u32, has_all: bool) -> Result<Vec<String>, Error> {
        let is_whole = has_all && self.missing_leaves(epoch, 0).is_none();
        let size = self.unbroken_size(epoch);
        let replaced = self.lost_of(epoch).filter(|lost| is_whole || self.is_replaced(lost, size));
        self.retire(replaced.cloned().collect())
    }

    fn retire(&mut self, files: Vec<LostFile>) -> Result<Vec<String>, Error> {
        let mut lines = Vec::new();
        for LostFile { name, damage, .. } in files {
            lines.push(match damage {
                Some(_) => move_aside(&self.folder, &name)?,
                None => format!("{name} was missing: find out what has removed it"),
            });
            self.manifest.files.remove(&name);
            self.lost.retain(|lost| lost.name != name);
        }
        Ok(lines)
    }

    /// Records that no server has all of this epoch. The backup must have what they do have. Returns lines for the
    /// operator if the acknowledgement covers the backup's `gap`.
    pub(super) fn note_lost_epoch(
        &mut self,
        epoch: u32,
        gap: Option<String>,
        known: Option<&AcknowledgedEpoch>,
    ) -> Result<Option<Vec<String>>, Error> {
        let lost = LostEpoch {
            leaves: self.leaves(epoch),
            gap,
            acknowledged_until: known.map(|it| it.until.clone()),
        };
        // Since the acknowledgement, the backup has lost leaves that only it had.
        if let Some((before, known)) = self.manifest.lost_epochs.get(&epoch).zip(known)
            && before.acknowledged_until == lost.acknowledged_until
            && before.leaves > lost.leaves.max(known.verdicts)
        {
            return Ok(None);
        }
        self.manifest.lost_epochs.insert(epoch, lost);
        known.map(|_| self.retire(self.lost_of(epoch).cloned().collect())).transpose()
    }
}
