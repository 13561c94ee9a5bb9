//! Reads and writes the fuzzing corpus: `tests/corpus/NAME/FILE`, for the target NAME.

use std::fs;
use std::path::{Path, PathBuf};

/// A file of a target's corpus.
pub(crate) struct File {
    pub(crate) path: PathBuf,
    pub(crate) bytes: Vec<u8>,
}

impl File {
    /// Checks that the decoder accepted or rejected the file as its name requires.
    pub(crate) fn check_outcome(&self, is_accepted: bool) -> Result<(), String> {
        let name = self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        match is_accepted {
            true if name.starts_with("refused") => Err("is accepted, but should be refused".to_owned()),
            false if name.starts_with("valid") => Err("is refused, but should be accepted".to_owned()),
            _ => Ok(()),
        }
    }
}

fn directory(target: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../corpus").join(target)
}

/// Reads all of a target's files, sorted by name.
pub(crate) fn read(target: &str) -> Result<Vec<File>, String> {
    let directory = directory(target);
    if !directory.exists() {
        return Ok(Vec::new());
    }
    let describe_error = |error: std::io::Error| format!("{}: {error}", directory.display());
    let mut paths = Vec::new();
    for entry in fs::read_dir(&directory).map_err(describe_error)? {
        paths.push(entry.map_err(describe_error)?.path());
    }
    paths.sort();
    paths.into_iter().map(|path| Ok(File { bytes: fs::read(&path).map_err(describe_error)?, path })).collect()
}

/// Saves a failing input, so that the next run starts with it. Returns its path, if it could be written.
pub(crate) fn save_failure(target: &str, bytes: &[u8]) -> Option<PathBuf> {
    // FNV-1a: a name that is the same for the same bytes.
    let name = bytes.iter().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    });
    write(target, &format!("found-{name:016x}"), bytes)
}

/// Writes a file of a target's corpus.
pub(crate) fn write(target: &str, name: &str, bytes: &[u8]) -> Option<PathBuf> {
    let directory = directory(target);
    fs::create_dir_all(&directory).ok()?;
    let path = directory.join(name);
    fs::write(&path, bytes).ok()?;
    Some(path)
}
