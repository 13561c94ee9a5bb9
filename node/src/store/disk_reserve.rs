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
const DEFAULT: (u64, u64) = (48 * MIB, 256 * MIB);

/// The minimum by which the file grows, except in the last step.
const STEP: u64 = 4 * MIB;

/// The file's name in the data directory.
const NAME: &str = "reserve";

/// Which writes a node accepts, depending on its free disk space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LowDiskWritePolicy {
    #[default]
    All,
    /// Rejects exchanges that are not yet decided.
    NothingNew,
    /// Also stops replicating what others have decided.
    Nothing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// Bytes that an unprivileged process may still write.
    pub free: u64,
    pub all: u64,
}

impl DiskSpace {
    /// Measures this directory's file system. Blocks if the disk hangs.
    pub fn of(folder: &Path) -> Result<Self, Error> {
        let found = statvfs(folder).map_err(|error| Error::io(folder, &error.into()))?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Ok(Self { free: bytes(found.f_bavail), all: bytes(found.f_blocks) })
    }
}

/// The reserve of one data directory.
#[derive(Clone, Debug)]
pub struct DiskReserve {
    folder: PathBuf,
    bytes: u64,
}

impl DiskReserve {
    /// A reserve of `bytes`. The default is a sixteenth of the disk within fixed bounds, but at most a quarter of it.
    pub fn new(folder: &Path, bytes: Option<u64>) -> Result<Self, Error> {
        let bytes = match bytes {
            Some(bytes) => bytes,
            None => usual(DiskSpace::of(folder)?.all),
        };
        Ok(Self { folder: folder.to_owned(), bytes })
    }

    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The disk's space, in which the reserve does not count as free.
    pub fn space(&self) -> Result<DiskSpace, Error> {
        DiskSpace::of(&self.folder)
    }

    /// How many bytes of the reserve are allocated.
    pub fn kept(&self) -> u64 {
        // What a file does not have does not count, whatever its length.
        let kept = |file: fs::Metadata| file.blocks().saturating_mul(512).min(file.len());
        fs::metadata(self.path()).map_or(0, kept).min(self.bytes)
    }

    /// Allocates as much of the reserve as fits, but leaves some space for writes in progress. Frees what a larger
    /// reserve has left.
    pub fn keep(&self) -> Result<(), Error> {
        if fs::metadata(self.path()).is_ok_and(|file| file.len() > self.bytes) {
            self.change(|file| file.set_len(self.bytes))?;
        }
        let (kept, free) = (self.kept(), self.space()?.free);
        let most = kept.saturating_add(free.saturating_sub(self.bytes / 8)).min(self.bytes);
        let is_worth_it = most == self.bytes || most >= kept.saturating_add(STEP);
        if kept == self.bytes || !is_worth_it {
            return Ok(());
        }
        self.change(|file| Ok(fallocate(file, FallocateFlags::empty(), 0, most)?))
    }

    /// Releases most of the reserve, so that the databases can open. The rest is kept for another attempt.
    pub fn release_most(&self) -> Result<(), Error> {
        let left = self.kept() / 4;
        self.change(|file| file.set_len(left))
    }

    fn change(&self, change: impl FnOnce(&File) -> io::Result<()>) -> Result<(), Error> {
        let path = self.path();
        let changed = || -> io::Result<()> {
            let file = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(&path)?;
            change(&file)?;
            file.sync_all()
        };
        changed().map_err(|error| Error::io(&path, &error))
    }

    fn path(&self) -> PathBuf {
        self.folder.join(NAME)
    }
}

fn usual(disk: u64) -> u64 {
    let (least, most) = DEFAULT;
    (disk / 16).clamp(least, most).min(disk / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_disks_keep_more_of_themselves() {
        let usual = [100, 192, 1000, 2000, 1 << 20].map(|mebibytes| usual(mebibytes * MIB) / MIB);
        assert_eq!(usual, [25, 48, 62, 125, 256]);
    }

    #[test]
    fn it_is_taken_lent_and_taken_again() {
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
