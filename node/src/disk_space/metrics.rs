//! Metrics of the disk space and of the disk-full policy.

use metrics::{Unit, describe_gauge, gauge};

use super::{DiskSpace, DiskSpaceHandle, LowDiskWritePolicy};

const FREE_BYTES_METRIC: &str = "fairpost_disk_free_bytes";
const SIZE_METRIC: &str = "fairpost_disk_size_bytes";
const THRESHOLD_METRIC: &str = "fairpost_disk_mark_bytes";
const DISK_FULL_METRIC: &str = "fairpost_disk_full";

pub(crate) fn describe() {
    describe_gauge!(
        FREE_BYTES_METRIC,
        Unit::Bytes,
        "Free bytes available to this server on the file system of its data directory"
    );
    describe_gauge!(SIZE_METRIC, Unit::Bytes, "Size of the file system of the data directory");
    describe_gauge!(
        THRESHOLD_METRIC,
        Unit::Bytes,
        "Free disk space, in bytes, below which this server accepts no new exchanges (compare \
         fairpost_disk_free_bytes)."
    );
    describe_gauge!(
        DISK_FULL_METRIC,
        "1 if this server accepts no new exchanges because its disk is full; 2 if it has also stopped replicating. It \
         still serves proofs."
    );
    gauge!(DISK_FULL_METRIC).set(0.0);
}

pub(super) fn sample(space: &DiskSpaceHandle) {
    let DiskSpace { free, all: total } = *space.0.space.lock();
    gauge!(FREE_BYTES_METRIC).set(free as f64);
    gauge!(SIZE_METRIC).set(total as f64);
    gauge!(THRESHOLD_METRIC).set((space.0.reserve.bytes() / 2) as f64);
    gauge!(DISK_FULL_METRIC).set(match space.write_policy() {
        LowDiskWritePolicy::All => 0.0,
        LowDiskWritePolicy::NothingNew => 1.0,
        LowDiskWritePolicy::Nothing => 2.0,
    });
}
