//! Who runs a command, and where.

use std::{env, fs};

/// The person who logged in, although commands run as the gateway's user. Unlike sudo's variable, the kernel's login
/// ID can't be chosen by that person, so it comes first.
pub(super) fn user() -> String {
    let login = fs::read_to_string("/proc/self/loginuid").ok().and_then(|text| text.trim().parse().ok());
    match (login.filter(|id| *id != u32::MAX), env::var("SUDO_USER")) {
        (Some(id), _) => name(id),
        (None, Ok(name)) if !name.is_empty() => name,
        (None, _) => name(rustix::process::getuid().as_raw()),
    }
}

/// The number itself for a user of a directory service or a container.
fn name(id: u32) -> String {
    let id = id.to_string();
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let line = users.lines().find(|line| line.split(':').nth(2) == Some(&id));
    line.and_then(|line| line.split(':').next()).map_or(id, str::to_owned)
}

pub(super) fn machine() -> String {
    // The service's sandbox hides the first.
    let name =
        fs::read_to_string("/proc/sys/kernel/hostname").or_else(|_| fs::read_to_string("/etc/hostname"));
    name.map_or_else(|_| "unknown".to_owned(), |name| name.trim().to_owned())
}
