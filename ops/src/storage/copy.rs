//! Copies the databases that can have proofs out of a data directory, which also has key shares and ceremony secrets.
//!
//! Only files with a database's own names are copied, so a secret stays behind wherever the configuration has put it.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use fairpost_node::store;

use crate::backup::Error;

const DATABASE_DIRECTORY_PREFIXES: [&str; 4] = ["ledger", "witness", "history", "archive"];
const DATABASE_FILE_NAMES: [&str; 6] =
    ["CURRENT", "IDENTITY", "contents.json", "damage.json", "open-files.json", "stamp.json"];

#[derive(Debug, Default)]
pub struct CopiedDatabases {
    pub bytes: u64,
    /// The files that could not be copied, and why.
    pub failures: Vec<String>,
}

fn is_database_file(path: &Path) -> bool {
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let (file, directory) = (name(path), path.parent().map(name).unwrap_or_default());
    let name_without_digits = file.replace(|char: char| char.is_ascii_digit(), "");
    // The history store can't open a past epoch's ledger without its `node.json`.
    directory.starts_with("epoch-") && file == "node.json"
        || DATABASE_DIRECTORY_PREFIXES.iter().any(|kind| directory.starts_with(kind))
            && (DATABASE_FILE_NAMES.contains(&&*file)
                || [".sst", ".log", ".blob", "MANIFEST-", "OPTIONS-"].contains(&&*name_without_digits))
}

fn io_error(path: &Path) -> impl Fn(io::Error) -> Error {
    move |source| Error::Io { path: path.to_owned(), source }
}

/// Collects the files to copy, and takes the locks that a running server would hold.
fn collect_files(directory: &Path, files: &mut Vec<PathBuf>, locks: &mut Vec<File>) -> Result<(), Error> {
    let path = directory.join("lock");
    if path.try_exists().map_err(io_error(directory))? {
        let lock = File::open(&path).map_err(io_error(&path))?;
        match lock.try_lock_shared() {
            Ok(()) => locks.push(lock),
            Err(TryLockError::WouldBlock) => {
                return Err(store::Error::InUse { path: directory.to_owned() }.into());
            }
            Err(TryLockError::Error(error)) => return Err(io_error(&path)(error)),
        }
    }
    for entry in fs::read_dir(directory).map_err(io_error(directory))? {
        let path = entry.map_err(io_error(directory))?.path();
        if path.is_dir() && !path.ends_with("lost+found") {
            collect_files(&path, files, locks)?;
        } else if is_database_file(&path) {
            files.push(path);
        }
    }
    Ok(())
}

/// Copies the databases at any depth of `data` to the same paths in the new directory `out`.
///
/// # Errors
///
/// If a server uses `data`, it has no databases, or `out` exists.
pub fn copy_databases(data: &Path, out: &Path) -> Result<CopiedDatabases, Error> {
    let (mut files, mut locks) = (Vec::new(), Vec::new());
    collect_files(data, &mut files, &mut locks)?;
    if files.is_empty() {
        return Err(Error::Server(format!("found no server's databases in {}", data.display())));
    }
    if out.try_exists().map_err(io_error(out))? {
        return Err(Error::Server(format!("{} already exists: choose a new directory", out.display())));
    }
    let mut copied = CopiedDatabases::default();
    for file in &files {
        let target = out.join(file.strip_prefix(data).map_err(io::Error::other).map_err(io_error(file))?);
        let directory = target.parent().unwrap_or(out);
        DirBuilder::new().recursive(true).mode(0o700).create(directory).map_err(io_error(directory))?;
        // A bad sector must not cost the other files.
        match fs::copy(file, &target) {
            Ok(bytes) => copied.bytes += bytes,
            Err(error) => copied.failures.push(format!("{}: {error}", file.display())),
        }
    }
    // Sync the copies, because the reconfiguration that follows may delete the originals.
    File::open(out).and_then(|out| Ok(rustix::fs::syncfs(out)?)).map_err(io_error(out))?;
    Ok(copied)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_has_databases_and_no_secrets() {
        let root = tempfile::tempdir().unwrap();
        let [data, out] = ["data", "out"].map(|name| root.path().join(name));
        let database_files = [
            "history/000004.log",
            "epochs/1/data/witness.damaged/000012.sst",
            "ledger-2/MANIFEST-000005",
            "history/epoch-2/node.json",
        ];
        let other_files =
            ["lock", "epochs/1/share.toml", "ceremony/state", "archive-server/share.toml", "log/CURRENT"];
        for name in database_files.iter().chain(&other_files) {
            fs::create_dir_all(data.join(name).parent().unwrap()).unwrap();
            fs::write(data.join(name), "x").unwrap();
        }
        let refusal = || copy_databases(&data, &out).unwrap_err().to_string();
        let server = File::open(data.join("lock")).unwrap();
        server.lock().unwrap();
        assert!(refusal().contains("stop it first") && !out.exists());
        server.unlock().unwrap();
        assert_eq!(copy_databases(&data, &out).unwrap().bytes, 4);
        assert!(database_files.iter().all(|name| out.join(name).exists()));
        assert!(refusal().contains("already exists"));
    }
}
