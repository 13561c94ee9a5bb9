//! This process's resource usage, and the free disk space.

use std::path::Path;
use std::time::Duration;

use rustix::fs::statvfs;
use rustix::time::{ClockId, clock_gettime};

/// With less free space than this, a node will soon stop.
const LOW_FREE_BYTES: u64 = 1 << 30;
/// With more free space than this, a node will not stop soon, however small a part of the disk it is.
const AMPLE_FREE_BYTES: u64 = 16 << 30;

/// A disk with at least this percentage free is small rather than full.
pub const ROOMY: u64 = 33;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FreeSpaceLevel {
    Enough,
    /// There may be no space for the second ledger that a snapshot needs.
    Tight,
    /// The disk will soon be full.
    Little,
    /// The disk is practically full.
    Gone,
}

impl FreeSpaceLevel {
    /// Classifies a disk by its free space, in bytes and in percent.
    pub const fn of(free_bytes: u64, free_percent: u64) -> Self {
        if free_bytes < LOW_FREE_BYTES / 4 {
            Self::Gone
        } else if free_bytes < LOW_FREE_BYTES || (free_percent < 10 && free_bytes < AMPLE_FREE_BYTES) {
            Self::Little
        } else if free_percent < ROOMY {
            // Only a warning: a snapshot's second ledger still fits if the disk is much larger than the ledger.
            Self::Tight
        } else {
            Self::Enough
        }
    }
}

/// The processor time of all threads of this process, in user mode and in the kernel.
pub fn cpu() -> Duration {
    let cpu_time = clock_gettime(ClockId::ProcessCPUTime);
    let seconds = u64::try_from(cpu_time.tv_sec).unwrap_or_default();
    Duration::new(seconds, u32::try_from(cpu_time.tv_nsec).unwrap_or_default())
}

/// This process's resident set size. Available on Linux only (proc(5), `VmRSS`).
pub fn resident_bytes() -> Option<u64> {
    parse_resident_bytes(&std::fs::read_to_string("/proc/self/status").ok()?)
}

/// The resident size in a text of the form of `/proc/self/status`, in bytes.
fn parse_resident_bytes(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kibibytes.checked_mul(1024)
}

/// The bytes available to an unprivileged process on this directory's file system, and its total size.
pub fn disk(directory: &Path) -> Option<(u64, u64)> {
    let stat = statvfs(directory).ok()?;
    Some((stat.f_bavail.checked_mul(stat.f_frsize)?, stat.f_blocks.checked_mul(stat.f_frsize)?))
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn work_shows_as_processor_time() {
        let (before, started) = (cpu(), Instant::now());
        while cpu() - before < Duration::from_millis(20) {
            assert!(started.elapsed() < Duration::from_secs(60), "no processor time in a minute of work");
        }
    }

    #[test]
    fn disk_space_is_reported_only_for_an_existing_path() {
        let (free, total) = disk(Path::new("/")).unwrap();
        assert!(free <= total && total > 0);
        assert_eq!(disk(Path::new("/there is no such folder")), None);
    }

    #[test]
    fn free_space_is_classified_by_bytes_and_percent() {
        let levels = [(50, 50), (50, 33), (50, 32), (50, 9), (15, 9), (0, 50)]
            .map(|(gib, percent)| FreeSpaceLevel::of(gib << 30, percent));
        assert_eq!(
            levels,
            [
                FreeSpaceLevel::Enough,
                FreeSpaceLevel::Enough,
                FreeSpaceLevel::Tight,
                FreeSpaceLevel::Tight,
                FreeSpaceLevel::Little,
                FreeSpaceLevel::Gone
            ]
        );
    }

    #[test]
    fn the_resident_size_is_read_from_its_line() {
        assert_eq!(parse_resident_bytes("Name:\tfairpostd\nVmRSS:\t   68 kB\nVmData:\t9 kB\n"), Some(69_632));
        assert_eq!(parse_resident_bytes("Name:\tfairpostd\n"), None);
        if cfg!(target_os = "linux") {
            assert!(resident_bytes().is_some_and(|bytes| bytes > 1 << 20));
        }
    }
}
