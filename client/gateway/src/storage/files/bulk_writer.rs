//! Writes many files with one sync for each file system, for a backup or a restore.
//!
//! A crash before [`BulkWriter::sync`] can leave a new file incomplete, so nothing may refer to one until then. A file
//! that exists is never at risk: it is left alone if it is equal, and otherwise replaced as by [`Files::put`]
//! (`admin::backup::tests`).

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use rustix::fs::{fstatfs, syncfs};
use tokio::task::spawn_blocking;

use super::directory::LocalDirectory;
use super::{Backend, Files, SpooledBuffer, check_name};

/// The `f_type` of FUSE, 9P, CIFS and SMB2, where `syncfs` does not reach the disk behind the server.
const FILE_SYSTEMS_WITHOUT_SYNCFS: [i128; 4] = [0x6573_5546, 0x0102_1997, 0xFF53_4D42, 0xFE53_4D42];
const CHUNK_BYTES: u64 = 64 << 10;

#[derive(Clone)]
pub(crate) struct BulkWriter {
    files: Files,
    /// Each directory that was written to; `None` if its files are synced singly. It is opened first, because `syncfs`
    /// may miss a write error from before that.
    directories: Arc<Mutex<BTreeMap<PathBuf, Option<File>>>>,
}

impl BulkWriter {
    pub(crate) fn new(files: &Files) -> Self {
        Self { files: files.clone(), directories: Arc::default() }
    }

    pub(crate) async fn put(&self, name: &str, content: SpooledBuffer) -> anyhow::Result<()> {
        let Backend::Directory(root) = &*self.files.0 else { return self.files.put(name, content).await };
        check_name(name)?;
        let (writer, root, owned_name) = (self.clone(), root.clone(), name.to_owned());
        let result = spawn_blocking(move || writer.write(&root, &owned_name, content)).await?;
        result.with_context(|| format!("the file {name} can't be written"))
    }

    fn write(&self, root: &LocalDirectory, name: &str, mut content: SpooledBuffer) -> anyhow::Result<()> {
        let path = root.0.join(name);
        if !self.defers_sync(root, path.parent().unwrap_or(&root.0))? {
            return root.put(name, content);
        }
        content.rewind()?;
        match File::options().write(true).create_new(true).mode(0o600).open(&path) {
            Ok(mut file) => Ok(content.write_to(&mut file).inspect_err(|_| drop(fs::remove_file(&path)))?),
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error.into()),
            Err(_) if File::open(&path).and_then(|file| is_equal(file, &mut content)).unwrap_or(false) => {
                Ok(())
            }
            Err(_) => root.put(name, content),
        }
    }

    /// Creates the directory, and returns whether [`Self::sync`] covers it.
    fn defers_sync(&self, root: &LocalDirectory, path: &Path) -> io::Result<bool> {
        let mut directories = self.directories.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(directory) = directories.get(path) {
            return Ok(directory.is_some());
        }
        root.create_directory(path)?;
        let directory = File::open(path)?;
        let has_syncfs = !FILE_SYSTEMS_WITHOUT_SYNCFS.contains(&fstatfs(&directory)?.f_type.into());
        directories.insert(path.to_owned(), has_syncfs.then_some(directory));
        Ok(has_syncfs)
    }

    /// Returns once all files are on disk.
    pub(crate) async fn sync(self) -> anyhow::Result<()> {
        let directories =
            std::mem::take(&mut *self.directories.lock().unwrap_or_else(PoisonError::into_inner));
        // Only the first call on a file system has work to do, but each directory reports the errors since its opening.
        let sync = move || directories.into_values().flatten().try_for_each(syncfs);
        spawn_blocking(sync).await?.context("the files can't be synced")
    }
}

fn is_equal(mut left: impl Read, mut right: impl Read) -> io::Result<bool> {
    let (mut left_chunk, mut right_chunk) = (Vec::new(), Vec::new());
    loop {
        left_chunk.clear();
        right_chunk.clear();
        left.by_ref().take(CHUNK_BYTES).read_to_end(&mut left_chunk)?;
        right.by_ref().take(CHUNK_BYTES).read_to_end(&mut right_chunk)?;
        if left_chunk != right_chunk || left_chunk.is_empty() {
            return Ok(left_chunk == right_chunk);
        }
    }
}
