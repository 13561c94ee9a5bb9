//! Tracks newly created files, and removes them again unless the whole operation succeeds.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use fairpost_common::container_environment;

use super::Error;

/// The paths created so far, newest last. They are removed on drop.
pub(crate) struct CreatedFiles {
    created: Vec<PathBuf>,
}

impl CreatedFiles {
    /// Starts tracking in the directory `root`, which must be empty or not exist.
    pub(crate) fn in_empty_directory(root: &Path) -> Result<Self, Error> {
        let io_error = |source| Error::Io { path: root.to_owned(), source };
        let mut files = Self { created: vec![] };
        if root.exists() {
            if let Some(found) = container_environment::first_entry(root).map_err(io_error)? {
                return Err(Error::NotEmpty { folder: root.to_owned(), found });
            }
        } else {
            fs::create_dir_all(root).map_err(io_error)?;
            files.created.push(root.to_owned());
        }
        Ok(files)
    }

    /// Keeps everything that was created.
    pub(crate) fn persist(mut self) {
        self.created.clear();
    }

    /// Creates a directory that only its owner can access. Fails if it already exists.
    pub(crate) fn create_directory(&mut self, path: PathBuf) -> Result<PathBuf, Error> {
        DirBuilder::new()
            .mode(0o700)
            .create(&path)
            .map_err(|source| Error::Io { path: path.clone(), source })?;
        self.created.push(path.clone());
        Ok(path)
    }

    /// Registers a file that is about to be created, and returns its path.
    pub(crate) fn register_file(&mut self, folder: &Path, name: &str) -> PathBuf {
        let path = folder.join(name);
        self.created.push(path.clone());
        path
    }

    /// Writes a file that is not secret.
    pub(crate) fn write_public(path: &Path, text: &str) -> Result<(), Error> {
        fs::write(path, text).map_err(|source| Error::Io { path: path.to_owned(), source })
    }
}

impl Drop for CreatedFiles {
    fn drop(&mut self) {
        for path in self.created.iter().rev() {
            // Best effort: the error that brought us here is the one to report.
            let _ = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
        }
    }
}
