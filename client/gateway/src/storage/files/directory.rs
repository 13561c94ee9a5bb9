//! Files in a local directory.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Seek as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fairpost::secret_file::OutputPath;
use rustix::fs::{AtFlags, CWD, Mode, OFlags, linkat, open};

use super::SpooledBuffer;

#[derive(Clone, Debug)]
pub(super) struct LocalDirectory(pub(super) PathBuf);

impl LocalDirectory {
    pub(super) fn open(path: PathBuf) -> anyhow::Result<Self> {
        let folder = Self(path);
        let is_writable = folder.make(&folder.0).and_then(|()| tempfile::tempfile_in(&folder.0));
        is_writable.with_context(|| format!("files: {} can't be written", folder.0.display()))?;
        Ok(folder)
    }

    /// `None` if the file system lacks `O_TMPFILE`.
    pub(super) fn stage(&self) -> Option<SpooledBuffer> {
        nameless(&self.0).map(SpooledBuffer::staged)
    }

    pub(super) fn put(&self, name: &str, mut content: SpooledBuffer) -> anyhow::Result<()> {
        let path = self.0.join(name);
        let parent = path.parent().unwrap_or(&self.0);
        self.make(parent)?;
        content.rewind()?;
        if !add(&path, parent, &mut content)? {
            content.rewind()?;
            OutputPath::find(&path)?.write(|file| io::copy(&mut content, file).map(|_| ()))?;
        }
        // The file is synced by now, but its name is the folder's.
        File::open(parent)?.sync_all()?;
        Ok(())
    }

    pub(super) fn get(&self, name: &str) -> anyhow::Result<Option<SpooledBuffer>> {
        match File::open(self.0.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            file => Ok(Some(SpooledBuffer::stored(file?)?)),
        }
    }

    /// Calls `take` for each name, until that returns `false`.
    pub(super) fn list(&self, directory: &str, take: impl Fn(String) -> bool) -> anyhow::Result<()> {
        let entries = match fs::read_dir(self.0.join(directory)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        for entry in entries {
            if !take(entry?.file_name().to_string_lossy().into_owned()) {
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

    /// Makes a directory at or below this one, for its owner alone, with its name synced.
    fn make(&self, folder: &Path) -> io::Result<()> {
        if folder.is_dir() {
            return Ok(());
        }
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        let own = folder.ancestors().skip(1).take_while(|above| above.starts_with(&self.0));
        own.chain(self.0.parent()).try_for_each(|above| {
            let above = if above.as_os_str().is_empty() { Path::new(".") } else { above };
            File::open(above)?.sync_all()
        })
    }
}

/// Creates a new file, the usual case, with `O_TMPFILE`, so that it has no name until it is complete. Returns `false`
/// if the file exists, or the file system lacks `O_TMPFILE`.
fn add(path: &Path, parent: &Path, content: &mut SpooledBuffer) -> io::Result<bool> {
    if let Some(file) = content.as_staged() {
        return link(file, path);
    }
    let Some(mut file) = nameless(parent) else { return Ok(false) };
    io::copy(content, &mut file)?;
    link(&file, path)
}

fn nameless(directory: &Path) -> Option<File> {
    open(directory, OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR)
        .ok()
        .map(File::from)
}

fn link(file: &File, path: &Path) -> io::Result<bool> {
    file.sync_all()?;
    let own = format!("/proc/self/fd/{}", file.as_raw_fd());
    Ok(linkat(CWD, &own, CWD, path, AtFlags::SYMLINK_FOLLOW).is_ok())
}
