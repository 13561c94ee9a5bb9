//! Files in a local directory.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Seek as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use anyhow::Context as _;
use fairpost::internal::secret_file::OutputPath;
use fairpost_common::directories::sync_directory;
use rustix::fs::{AtFlags, CWD, Mode, OFlags, linkat, open};

use super::SpooledBuffer;
use crate::common::loopback_and_user::current_uid;

#[derive(Clone, Debug)]
pub(super) struct LocalDirectory(pub(super) PathBuf);

impl LocalDirectory {
    pub(super) fn open(path: PathBuf) -> anyhow::Result<Self> {
        let directory = Self(path);
        let write_probe =
            directory.create_directory(&directory.0).and_then(|()| tempfile::tempfile_in(&directory.0));
        write_probe.with_context(|| format!("files: {} can't be written", directory.0.display()))?;
        Ok(directory)
    }

    /// A temporary file that `put` can link without a copy; `None` if the file system lacks `O_TMPFILE`.
    pub(super) fn staging_buffer(&self) -> Option<SpooledBuffer> {
        open_tmpfile(&self.0).map(SpooledBuffer::staged)
    }

    pub(super) fn put(&self, name: &str, mut content: SpooledBuffer) -> anyhow::Result<()> {
        let path = self.0.join(name);
        let parent = path.parent().unwrap_or(&self.0);
        self.create_directory(parent)?;
        content.rewind()?;
        if !create_atomically(&path, parent, &mut content)? {
            content.rewind()?;
            OutputPath::find(&path)?.write(|file| io::copy(&mut content, file).map(|_| ()))?;
        }
        self.give_to_owner(&path)?;
        // The file's content is synced already. Sync its directory entry too.
        sync_directory(parent)?;
        Ok(())
    }

    pub(super) fn get(&self, name: &str) -> anyhow::Result<Option<SpooledBuffer>> {
        match File::open(self.0.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            file => Ok(Some(SpooledBuffer::from_file(file?)?)),
        }
    }

    /// Calls `visit` for each name, until that returns `false`.
    pub(super) fn list(&self, directory: &str, visit: impl Fn(String) -> bool) -> anyhow::Result<()> {
        let entries = match fs::read_dir(self.0.join(directory)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        for entry in entries {
            if !visit(entry?.file_name().to_string_lossy().into_owned()) {
                break;
            }
        }
        Ok(())
    }

    pub(super) fn remove(&self, name: &str) -> anyhow::Result<()> {
        match fs::remove_file(self.0.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Keeps what a command has written as root readable for the gateway's user, who owns this directory.
    fn give_to_owner(&self, path: &Path) -> io::Result<()> {
        static IS_ROOT: LazyLock<bool> = LazyLock::new(|| current_uid() == Some(0));
        if *IS_ROOT
            && let Some(directory) = Some(fs::metadata(&self.0)?).filter(|directory| directory.uid() != 0)
        {
            lchown(path, Some(directory.uid()), Some(directory.gid()))?;
        }
        Ok(())
    }

    /// Creates a directory at or below this one with mode 0700, and syncs its ancestors.
    pub(super) fn create_directory(&self, directory: &Path) -> io::Result<()> {
        if directory.is_dir() {
            return Ok(());
        }
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        self.give_to_owner(directory)?;
        let ancestors_within_root =
            directory.ancestors().skip(1).take_while(|ancestor| ancestor.starts_with(&self.0));
        ancestors_within_root.chain(self.0.parent()).try_for_each(|ancestor| {
            let ancestor = if ancestor.as_os_str().is_empty() { Path::new(".") } else { ancestor };
            sync_directory(ancestor)
        })
    }
}

/// Creates a new file, the usual case, with `O_TMPFILE`, so that it has no name until it is complete. Returns `false`
/// if the file exists, or the file system lacks `O_TMPFILE`.
fn create_atomically(path: &Path, parent: &Path, content: &mut SpooledBuffer) -> io::Result<bool> {
    if let Some(file) = content.as_staged() {
        return sync_and_link(file, path);
    }
    let Some(mut file) = open_tmpfile(parent) else { return Ok(false) };
    io::copy(content, &mut file)?;
    sync_and_link(&file, path)
}

fn open_tmpfile(directory: &Path) -> Option<File> {
    open(directory, OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)
        .ok()
        .map(File::from)
}

fn sync_and_link(file: &File, path: &Path) -> io::Result<bool> {
    file.sync_all()?;
    let fd_path = format!("/proc/self/fd/{}", file.as_raw_fd());
    Ok(linkat(CWD, &fd_path, CWD, path, AtFlags::SYMLINK_FOLLOW).is_ok())
}
