//! Reserved disk space: a file that is released while the databases open on a full disk.
//!
//! Whatever fills the disk, such as another program's log, cannot use this space. The server reclaims it as soon as the
//! databases are open. So stored data stays readable on a full disk, across any number of restarts.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use super::Error;

const MIB: u64 = 1 << 20;
/// Bounds of the default size: the minimum that the databases need, and the maximum that is useful.
const DEFAULT_SIZE_BOUNDS: (u64, u64) = (48 * MIB, 256 * MIB);

/// The minimum by which the file grows, except in the last step.
const MIN_GROWTH_BYTES: u64 = 4 * MIB;

/// The file's name in the data directory.
const FILE_NAME: &str = "reserve";

/// Which writes a node accepts, depending on its free disk space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum LowDiskWritePolicy {
    #[default]
    All,
    /// Rejects exchanges that are not yet decided.
    NothingNew,
    /// Also stops replicating what others have decided.
    Nothing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DiskSpace {
    /// Bytes that an unprivileged process may still write.
    pub free: u64,
    /// The file system's total size in bytes.
    pub all: u64,
}

impl DiskSpace {
    /// Measures this directory's file system. Blocks if the disk hangs.
    pub(crate) fn of(directory: &Path) -> Result<Self, Error> {
        let stats = statvfs(directory).map_err(|error| Error::io(directory, &error.into()))?;
        let bytes = |blocks: u64| blocks.saturating_mul(stats.f_frsize);
        Ok(Self { free: bytes(stats.f_bavail), all: bytes(stats.f_blocks) })
    }
}

/// The reserve of one data directory.
#[derive(Clone, Debug)]
pub(crate) struct DiskReserve {
    directory: PathBuf,
    bytes: u64,
}

impl DiskReserve {
    /// A reserve of `bytes`. The default is a sixteenth of the disk within fixed bounds, but at most a quarter of it.
    pub(crate) fn new(directory: &Path, bytes: Option<u64>) -> Result<Self, Error> {
        let bytes = match bytes {
            Some(bytes) => bytes,
            None => default_size(DiskSpace::of(directory)?.all),
        };
        Ok(Self { directory: directory.to_owned(), bytes })
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The disk's space, in which the reserve does not count as free.
    pub(crate) fn space(&self) -> Result<DiskSpace, Error> {
        DiskSpace::of(&self.directory)
    }

    /// How many bytes of the reserve are allocated.
    pub(crate) fn kept(&self) -> u64 {
        // The file may be sparse, so count its allocated blocks.
        let allocated = |file: fs::Metadata| file.blocks().saturating_mul(512).min(file.len());
        fs::metadata(self.path()).map_or(0, allocated).min(self.bytes)
    }

    /// Allocates as much of the reserve as fits, but leaves some space for writes in progress. Frees what a larger
    /// reserve has left.
    pub(crate) fn keep(&self) -> Result<(), Error> {
        if fs::metadata(self.path()).is_ok_and(|file| file.len() > self.bytes) {
            self.modify_file(|file| file.set_len(self.bytes))?;
        }
        let (allocated, free) = (self.kept(), self.space()?.free);
        let target_size = allocated.saturating_add(free.saturating_sub(self.bytes / 8)).min(self.bytes);
        let should_grow =
            target_size == self.bytes || target_size >= allocated.saturating_add(MIN_GROWTH_BYTES);
        if allocated == self.bytes || !should_grow {
            return Ok(());
        }
        self.modify_file(|file| Ok(fallocate(file, FallocateFlags::empty(), 0, target_size)?))
    }

    /// Releases most of the reserve, so that the databases can open. The rest is kept for another attempt.
    pub(crate) fn release_most(&self) -> Result<(), Error> {
        let remaining_bytes = self.kept() / 4;
        self.modify_file(|file| file.set_len(remaining_bytes))
    }

    fn modify_file(&self, change: impl FnOnce(&File) -> io::Result<()>) -> Result<(), Error> {
        let path = self.path();
        let apply = || -> io::Result<()> {
            let file = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(&path)?;
            change(&file)?;
            file.sync_all()
        };
        apply().map_err(|error| Error::io(&path, &error))
    }

    fn path(&self) -> PathBuf {
        self.directory.join(FILE_NAME)
    }
}

fn default_size(disk_bytes: u64) -> u64 {
    let (min, max) = DEFAULT_SIZE_BOUNDS;
    (disk_bytes / 16).clamp(min, max).min(disk_bytes / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_disks_reserve_a_larger_fraction() {
        let defaults = [100, 192, 1000, 2000, 1 << 20].map(|mebibytes| default_size(mebibytes * MIB) / MIB);
        assert_eq!(defaults, [25, 48, 62, 125, 256]);
    }

    #[test]
    fn the_reserve_is_allocated_released_and_reallocated() {
        let folder = tempfile::tempdir().unwrap();
        let reserve = DiskReserve::new(folder.path(), Some(16 * MIB)).unwrap();
        assert_eq!(reserve.kept(), 0);
        for _ in 0..2 {
            reserve.keep().unwrap();
            assert_eq!(reserve.kept(), 16 * MIB);
            reserve.release_most().unwrap();
            assert_eq!(reserve.kept(), 4 * MIB);
        }
        for smaller in [2 * MIB, 0] {
            DiskReserve::new(folder.path(), Some(smaller)).unwrap().keep().unwrap();
            assert_eq!(reserve.kept(), smaller);
        }
    }
}
