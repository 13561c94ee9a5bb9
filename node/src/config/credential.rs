//! systemd credentials: secrets that systemd decrypts into a directory that only this server can read.
//!
//! # Specification
//!
//! A path that begins with `credential:` names a file in `$CREDENTIALS_DIRECTORY` (systemd.exec(5)). The file exists
//! when the process starts, and is read-only. Root can find it in the unit's directory while the unit runs.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

/// The prefix of a path that names a credential.
pub(crate) const PREFIX: &str = "credential:";
/// The environment variable in which the service manager names the credentials directory.
const DIR_ENV: &str = "CREDENTIALS_DIRECTORY";
/// The directory in which systemd has a subdirectory with the credentials of each running unit.
const CREDENTIALS_ROOT: &str = "/run/credentials";

/// Resolves `path`, the value of the configuration's `key`, to a credential's file or relative to `config_directory`.
pub(super) fn resolve(key: &str, path: &Path, config_directory: &Path) -> Result<PathBuf, String> {
    let Some(name) = credential_name(key, path)? else { return Ok(config_directory.join(path)) };
    let Some(directory) = credentials_directory() else {
        return Err(format!(
            "{key} is {PREFIX}{name}, and {DIR_ENV} is not set; expected to be started by systemd, from a unit with \
             LoadCredential={name}:… or LoadCredentialEncrypted={name}:…"
        ));
    };
    let file = directory.join(name);
    if !file.is_file() {
        return Err(format!(
            "{key} is {PREFIX}{name}, and there is no such credential in {}; add \
             LoadCredential={name}:… or LoadCredentialEncrypted={name}:… to the unit",
            directory.display()
        ));
    }
    Ok(file)
}

/// Like `resolve`, for a process that the service manager has not started. A credential resolves to its location while
/// the node's unit runs.
pub(super) fn resolve_from_outside(
    key: &str,
    path: &Path,
    config_directory: &Path,
) -> Result<PathBuf, String> {
    let Some(name) = credential_name(key, path)? else { return Ok(config_directory.join(path)) };
    let unit_directory = || {
        // The unit's instance is named after the directory of its configuration.
        let config_directory = std::path::absolute(config_directory.join(".")).unwrap_or_default();
        let instance = config_directory.file_name().unwrap_or_default().to_string_lossy();
        Path::new(CREDENTIALS_ROOT).join(format!("fairpostd@{instance}.service"))
    };
    Ok(credentials_directory().unwrap_or_else(unit_directory).join(name))
}

/// The credential's name, if `path` (the value of the configuration's `key`) names one.
fn credential_name<'p>(key: &str, path: &'p Path) -> Result<Option<&'p str>, String> {
    match path.to_str().and_then(|path| path.strip_prefix(PREFIX)) {
        Some(name) if name.is_empty() || name.contains('/') || name == ".." || name == "." => {
            Err(format!("{key} is {PREFIX}{name}; expected the name of one credential"))
        }
        name => Ok(name),
    }
}

/// Whether this file is a credential.
pub fn is(file: &Path) -> bool {
    file.starts_with(CREDENTIALS_ROOT)
        || credentials_directory().is_some_and(|directory| file.parent() == Some(&directory))
}

/// Whether this file is a credential that only root and this process's user may read. If systemd grants that user
/// access through an ACL, the mode's group bits show the ACL's mask. They are harmless, because only root is in that
/// group.
pub(crate) fn is_private(file: &Path, metadata: &std::fs::Metadata) -> bool {
    is(file) && metadata.permissions().mode() & 0o037 == 0 && (metadata.uid(), metadata.gid()) == (0, 0)
}

fn credentials_directory() -> Option<PathBuf> {
    std::env::var_os(DIR_ENV).map(PathBuf::from).filter(|directory| directory.is_absolute())
}
