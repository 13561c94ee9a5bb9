//! What the intact files of a backup lack of an epoch.

use std::ops::Range;

use super::contents::{Contents, LostFile};
use super::manifest::{LostEpoch, MANIFEST};
use super::summary::CachedEpochSummary;
use crate::evidence::StoredEpochSize;

/// Leaves that are in no intact part, although later ones are.
pub(super) struct Hole {
    pub(super) leaves: Range<u64>,
    /// The sequence of the last entry before the next part.
    pub(super) until: u64,
}

impl Contents<'_> {
    /// Where the longest part ends; `None` if there are no parts.
    pub(super) fn size(&self, epoch: u32) -> Option<u64> {
        self.parts_of(epoch).map(|part| part.header.size).max()
    }

    pub(super) fn extent(&self, epoch: u32, final_size: Option<u64>) -> StoredEpochSize {
        let replaces_log = self.records_of(epoch).any(|file| file.header.replaces_log);
        StoredEpochSize { size: self.size(epoch), replaces_log, final_size }
    }

    pub(super) fn holes(&self, epoch: u32) -> Vec<Hole> {
        let mut holes = Vec::new();
        let mut end = 0;
        for part in self.parts_of(epoch) {
            if part.from() > end {
                holes.push(Hole { leaves: end..part.from(), until: part.header.sequence });
            }
            end = end.max(part.header.size);
        }
        holes
    }

    /// The size of the log up to its first hole.
    pub(super) fn unbroken_size(&self, epoch: u32) -> u64 {
        self.holes(epoch).first().map(|hole| hole.leaves.start).or(self.size(epoch)).unwrap_or_default()
    }

    /// How many leaves are in an intact part.
    pub(super) fn leaves(&self, epoch: u32) -> u64 {
        let missing: u64 = self.holes(epoch).iter().map(|hole| hole.leaves.end - hole.leaves.start).sum();
        self.size(epoch).unwrap_or_default().saturating_sub(missing)
    }

    /// The size that the log is known to have reached.
    pub(super) fn known_size(&self, epoch: u32) -> u64 {
        let listed = self.manifest.files.values().filter(|file| file.epoch == epoch);
        listed.filter_map(|file| Some(file.leaves.as_ref()?.end)).max().unwrap_or_default()
    }

    /// Names the leaves from `from` on that are known to be missing.
    pub(super) fn missing_leaves(&self, epoch: u32, from: u64) -> Option<String> {
        let tail = self.size(epoch).unwrap_or_default()..self.known_size(epoch);
        let all = self.holes(epoch).into_iter().map(|hole| hole.leaves).chain([tail]);
        let all = all.map(|it| it.start.max(from)..it.end).filter(|it| !it.is_empty());
        let all = Vec::from_iter(all.map(|it| format!("{} to {}", it.start, it.end)));
        (!all.is_empty()).then(|| format!("log records {} are missing", all.join(", ")))
    }

    /// Whether the file is known to have had nothing beyond the intact ones, given an unbroken log of this size.
    pub(super) fn is_replaced(&self, LostFile { had, .. }: &LostFile, size: u64) -> bool {
        let has_leaves = |leaves: &Range<u64>| {
            leaves.end <= size && !self.inventory.lacking(had.epoch).any(|(index, _)| leaves.contains(&index))
        };
        // Equal numbers of records need not mean equal verdicts.
        let is_copy = |path: &std::path::Path| {
            let listed = self.manifest.files.get(&super::segments::file_name(path));
            had.verified.is_some() && listed.is_some_and(|listed| listed.verified == had.verified)
        };
        had.leaves.as_ref().is_some_and(has_leaves) || self.records_of(had.epoch).any(|it| is_copy(&it.path))
    }

    /// A gap that the servers had too at the last save, unless a file has come back since.
    pub(super) fn gap_on_servers(&self, epoch: u32) -> Option<&LostEpoch> {
        let lost = self.manifest.lost_epochs.get(&epoch)?;
        let final_size = CachedEpochSummary::read(&self.folder, epoch).final_size;
        let is_whole =
            final_size.is_some_and(|size| Some(size) <= self.size(epoch)) && self.holes(epoch).is_empty();
        (lost.gap.is_some() && self.leaves(epoch) <= lost.leaves && !is_whole).then_some(lost)
    }

    /// A gap that the lost manifest may have listed: the servers had archived the epoch, and no save has seen all of it
    /// there. `size` is that of the log at hand.
    pub(super) fn unlisted_gap(&self, epoch: u32, size: u64) -> Option<String> {
        let summary = CachedEpochSummary::read(&self.folder, epoch);
        let was_past = !summary.fetched.is_empty()
            || self.manifest_damage.is_some() && self.epochs().last().is_some_and(|last| *last > epoch);
        let is_whole =
            summary.final_size.is_some_and(|all| size >= all) || self.extent(epoch, None).replaces_log;
        (!self.manifest.exists() && was_past && !is_whole && size <= self.unbroken_size(epoch))
            .then(|| format!("without {MANIFEST}, the backup does not show that the servers had all of it"))
    }

    /// Whether the operators have acknowledged the epoch's gap, and it has not grown.
    pub(super) fn is_acknowledged(&self, epoch: u32) -> bool {
        let lost = self.gap_on_servers(epoch).filter(|lost| lost.leaves == self.leaves(epoch));
        lost.is_some_and(|lost| lost.acknowledged_until.is_some()) && self.lost_of(epoch).next().is_none()
    }
}
