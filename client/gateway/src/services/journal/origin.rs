//! Who runs a command, and where.

use std::{env, fs};

/// The person who logged in, although commands run as the gateway's user. Unlike sudo's variable, the kernel's login
/// ID can't be chosen by that person, so it comes first.
pub(super) fn login_name() -> String {
    let login = fs::read_to_string("/proc/self/loginuid").ok().and_then(|text| text.trim().parse().ok());
    match (login.filter(|id| *id != u32::MAX), env::var("SUDO_USER")) {
        (Some(id), _) => user_name(id),
        (None, Ok(name)) if !name.is_empty() => name,
        (None, _) => user_name(rustix::process::getuid().as_raw()),
    }
}

/// The user's name, or the UID as text if `/etc/passwd` lacks it, as with a directory service or in a container.
fn user_name(id: u32) -> String {
    let id = id.to_string();
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let line = users.lines().find(|line| line.split(':').nth(2) == Some(&id));
    line.and_then(|line| line.split(':').next()).map_or(id, str::to_owned)
}

pub(crate) fn host_name() -> String {
    // The systemd unit's sandbox hides `/proc/sys`.
    let name =
        fs::read_to_string("/proc/sys/kernel/hostname").or_else(|_| fs::read_to_string("/etc/hostname"));
    name.map_or_else(|_| "unknown".to_owned(), |name| name.trim().to_owned())
}
