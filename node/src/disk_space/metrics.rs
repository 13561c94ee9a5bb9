//! Metrics of the disk-full policy. The store reports the free space itself.

use metrics::{Unit, describe_gauge, gauge};

use super::{Handle, WriteMode};

const MARK: &str = "fairpost_disk_mark_bytes";
const FULL: &str = "fairpost_disk_full";

pub fn describe() {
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

pub(super) fn sample(space: &Handle) {
    gauge!(MARK).set((space.0.reserve.bytes() / 2) as f64);
    gauge!(FULL).set(match space.takes() {
        WriteMode::All => 0.0,
        WriteMode::NothingNew => 1.0,
        WriteMode::Nothing => 2.0,
    });
}
