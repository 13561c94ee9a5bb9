//! systemd credentials: secrets that systemd decrypts into a directory that only this server can read.
//!
//! # Specification
//!
//! A path that begins with `credential:` names a file in `$CREDENTIALS_DIRECTORY` (systemd.exec(5)). The file exists
//! when the process starts, and is read-only. Root can find it in the unit's directory while the unit runs.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

/// What such a path begins with.
pub const PREFIX: &str = "credential:";
/// The environment variable in which the service manager names the credentials directory.
const FOLDER: &str = "CREDENTIALS_DIRECTORY";
/// The directory in which systemd has a subdirectory with the credentials of each running unit.
const UNITS: &str = "/run/credentials";

/// Resolves `path`, the value of the configuration's `key`, to a credential's file or relative to `folder`.
pub(super) fn resolve(key: &str, path: &Path, folder: &Path) -> Result<PathBuf, String> {
    let Some(name) = name(key, path)? else { return Ok(folder.join(path)) };
    let Some(credentials) = credentials() else {
        return Err(format!(
            "{key} is {PREFIX}{name}, and {FOLDER} is not set; expected to be started by systemd, from a unit with \
             LoadCredential={name}:… or LoadCredentialEncrypted={name}:…"
        ));
    };
    let file = credentials.join(name);
    if !file.is_file() {
        return Err(format!(
            "{key} is {PREFIX}{name}, and there is no such credential in {}; add \
             LoadCredential={name}:… or LoadCredentialEncrypted={name}:… to the unit",
            credentials.display()
        ));
    }
    Ok(file)
}

/// Like `resolve`, for a process that the service manager has not started. A credential resolves to its location while
/// the node's unit runs.
pub(super) fn resolve_from_outside(key: &str, path: &Path, folder: &Path) -> Result<PathBuf, String> {
    let Some(name) = name(key, path)? else { return Ok(folder.join(path)) };
    let of_unit = || {
        // The unit's instance is called as the folder of its configuration.
        let folder = std::path::absolute(folder.join(".")).unwrap_or_default();
        let instance = folder.file_name().unwrap_or_default().to_string_lossy();
        Path::new(UNITS).join(format!("fairpostd@{instance}.service"))
    };
    Ok(credentials().unwrap_or_else(of_unit).join(name))
}

/// The name of the credential that `key` of the configuration names as `path`, if it names one.
fn name<'p>(key: &str, path: &'p Path) -> Result<Option<&'p str>, String> {
    match path.to_str().and_then(|path| path.strip_prefix(PREFIX)) {
        Some(name) if name.is_empty() || name.contains('/') || name == ".." || name == "." => {
            Err(format!("{key} is {PREFIX}{name}; expected the name of one credential"))
        }
        name => Ok(name),
    }
}

/// Whether this file is a credential.
pub fn is(file: &Path) -> bool {
    file.starts_with(UNITS) || credentials().is_some_and(|credentials| file.parent() == Some(&credentials))
}

/// Whether this file is a credential that only root and this process's user may read. If systemd grants that user
/// access through an ACL, the mode's group bits show the ACL's mask. They are harmless, because only root is in that
/// group.
pub(crate) fn is_private(file: &Path, metadata: &std::fs::Metadata) -> bool {
    is(file) && metadata.permissions().mode() & 0o037 == 0 && (metadata.uid(), metadata.gid()) == (0, 0)
}

fn credentials() -> Option<PathBuf> {
    std::env::var_os(FOLDER).map(PathBuf::from).filter(|folder| folder.is_absolute())
}
