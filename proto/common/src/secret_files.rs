//! Permission checks and reading of secret files.

use std::fs::{File, Metadata};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::{env, io};

use zeroize::Zeroizing;

/// The size limit of a secret file, in bytes.
pub const MAX_SECRET_BYTES: u64 = 64 * 1024;

/// The variable with the numeric id of a group that may read and write secret files, such as a pod's `fsGroup`.
pub(crate) const SECRETS_GROUP: &str = "FAIRPOST_SECRETS_GROUP";

/// Whether nobody has access to this file but its owner and the group in `FAIRPOST_SECRETS_GROUP`.
pub fn is_private(file: &Metadata) -> bool {
    let has_trusted_group = || env::var(SECRETS_GROUP).is_ok_and(|group| group.parse() == Ok(file.gid()));
    file.mode() & 0o007 == 0 && (file.mode() & 0o070 == 0 || has_trusted_group())
}

/// Reads at most `limit` bytes of a secret file. The buffer is allocated for `expected` bytes at once, because growing
/// it would leave copies of the secret in memory.
///
/// # Errors
///
/// If it can't be read.
pub fn read_zeroizing(file: &File, expected: u64, limit: u64) -> io::Result<Zeroizing<Vec<u8>>> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(expected as usize + 1));
    file.take(limit).read_to_end(&mut bytes)?;
    Ok(bytes)
}
