//! Metrics of the disk space and of the disk-full policy.

use metrics::{Unit, describe_gauge, gauge};

use super::{DiskSpace, DiskSpaceHandle, LowDiskWritePolicy};

const FREE: &str = "fairpost_disk_free_bytes";
const SIZE: &str = "fairpost_disk_size_bytes";
const MARK: &str = "fairpost_disk_mark_bytes";
const FULL: &str = "fairpost_disk_full";

pub fn describe() {
    describe_gauge!(
        FREE,
        Unit::Bytes,
        "Free bytes available to this server on the file system of its data directory"
    );
    describe_gauge!(SIZE, Unit::Bytes, "Size of the file system of the data directory");
    describe_gauge!(
        MARK,
        Unit::Bytes,
        "Free disk space, in bytes, below which this server accepts no new exchanges (compare \
         fairpost_disk_free_bytes)."
    );
    describe_gauge!(
        FULL,
        "1 if this server accepts no new exchanges because its disk is full; 2 if it has also stopped replicating. It \
         still serves proofs."
    );
    gauge!(FULL).set(0.0);
}

pub(super) fn sample(space: &DiskSpaceHandle) {
    let DiskSpace { free, all } = *space.0.space.lock();
    gauge!(FREE).set(free as f64);
    gauge!(SIZE).set(all as f64);
    gauge!(MARK).set((space.0.reserve.bytes() / 2) as f64);
    gauge!(FULL).set(match space.takes() {
        LowDiskWritePolicy::All => 0.0,
        LowDiskWritePolicy::NothingNew => 1.0,
        LowDiskWritePolicy::Nothing => 2.0,
    });
}
