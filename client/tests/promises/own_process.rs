//! Helpers for tests that measure their whole process: its memory or its open files.

use std::any::type_name;
use std::env::{current_exe, var_os};
use std::process::Command;

/// Set in the child process that runs a single test.
const CHILD_VARIABLE: &str = "FAIRPOST_TEST_ALONE";

/// Runs the rest of the calling test in a process where no other test runs.
pub(crate) fn in_own_process<Test: FnOnce()>(rest: Test) {
    if var_os(CHILD_VARIABLE).is_some() {
        return rest();
    }
    // The closure is named after the function that it stands in: promises::long_mail::a_long_mail::{{closure}}.
    let name = type_name::<Test>().split("::").skip(1).take_while(|part| !part.starts_with('{'));
    let name = name.collect::<Vec<_>>().join("::");
    let output = Command::new(current_exe().unwrap())
        .args(["--include-ignored", "--exact", &name])
        .env(CHILD_VARIABLE, "1")
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && text.contains("1 passed"), "{name} in its own process:\n{text}");
}

/// Returns the peak resident memory of this process in bytes, without its code, which is paged in as it runs (proc(5)).
pub(crate) fn peak_memory() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let bytes = |name| {
        let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() * 1024
    };
    bytes("VmHWM:") - bytes("RssFile:")
}
