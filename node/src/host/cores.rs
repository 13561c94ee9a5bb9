//! How many cores this process may use.

use std::path::Path;
use std::sync::LazyLock;

use tracing::{info, warn};

/// A core gets caches and threads of its own only if there is this much memory for it.
const BYTES_PER_CORE: u64 = 256 << 20;

/// The number of cores, within the CPU affinity and quota.
pub(crate) fn count() -> usize {
    static COUNT: LazyLock<usize> =
        LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    *COUNT
}

/// The number of cores, from 2 to 16, by which to size caches and thread pools. It is capped by the memory limit,
/// because a container often sees all cores of a large host, but has little of its memory.
pub fn with_memory() -> usize {
    cap_by_memory(count(), usable_memory(read_file))
}

/// Logs the cores and the memory that this process has found, and for how many cores it is sized.
pub fn log_sizing() {
    let (cores, sized_for_cores) = (count(), with_memory());
    match usable_memory(read_file) {
        Some(bytes) => info!(cores, memory_mib = bytes >> 20, sized_for_cores, "sizing caches and threads"),
        None => warn!(
            cores,
            sized_for_cores,
            "cannot read /proc/meminfo, so caches and threads get their minimum size: remove any ProcSubset=pid from \
             the systemd unit"
        ),
    }
}

fn read_file(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

fn cap_by_memory(cores: usize, usable_bytes: Option<u64>) -> usize {
    cores.min((usable_bytes.unwrap_or(0) / BYTES_PER_CORE) as usize).clamp(2, 16)
}

/// The machine's memory in bytes, or the lowest limit of this process's cgroups. `None` if the former is unknown.
fn usable_memory(read_file: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let read_value = |file: &str, prefix: &str| {
        read_file(Path::new(file))?.lines().find_map(|line| Some(line.strip_prefix(prefix)?.to_owned()))
    };
    let installed_bytes =
        read_value("/proc/meminfo", "MemTotal:")?.split_whitespace().next()?.parse::<u64>().ok()? << 10;
    let cgroup =
        Path::new("/sys/fs/cgroup").join(read_value("/proc/self/cgroup", "0::/").unwrap_or_default());
    // The last file holds a container's limit under cgroups v1.
    let files = ["memory.max", "memory.high", "memory/memory.limit_in_bytes"];
    let limits = cgroup
        .ancestors()
        .flat_map(|cgroup| files.map(|file| read_file(&cgroup.join(file))?.trim().parse().ok()));
    Some(limits.flatten().fold(installed_bytes, u64::min))
}

/// Runs `read`, which may wait for the disk, in code that can't await. Other tasks move to another thread meanwhile.
pub(crate) fn blocking<T>(read: impl FnOnce() -> T) -> T {
    match tokio::runtime::Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(tokio::runtime::RuntimeFlavor::MultiThread) => tokio::task::block_in_place(read),
        _ => read(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_limits_bound_the_cores_that_count() {
        for (cores, limit, expected) in
            [(1, "max", 2), (8, "max", 8), (64, "max", 12), (64, "536870912\n", 2), (64, "1073741824\n", 4)]
        {
            let read = |path: &Path| match path.to_str()? {
                "/proc/meminfo" => Some("MemTotal:  3145728 kB\nMemFree: 1 kB\n".into()),
                "/proc/self/cgroup" => Some("0::/system.slice/fairpostd.service\n".into()),
                "/sys/fs/cgroup/system.slice/memory.max" => Some(limit.into()),
                _ => None,
            };
            assert_eq!(cap_by_memory(cores, usable_memory(read)), expected, "{cores} cores, {limit}");
        }
        assert_eq!(cap_by_memory(64, usable_memory(|_| None)), 2, "the memory is unknown");
    }

    #[test]
    fn the_systemd_unit_does_not_hide_the_memory() {
        let unit = include_str!("../../../ops/systemd/fairpostd@.service");
        assert!(!unit.lines().any(|line| line.starts_with("ProcSubset=")));
    }
}
