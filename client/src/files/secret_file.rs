//! Files that only their owner may read.
//!
//! # Guarantees
//!
//! - A file is created with mode 0600, and one that others can open is not read (`read`; test
//!   `a_file_that_others_may_read_is_refused`).
//! - A file is created or replaced atomically; a symbolic link, pipe, device or open file descriptor, such as
//!   `/dev/stdout`, is kept and written through ([`OutputPath`]; tests `a_symlink_is_kept_and_its_target_replaced`,
//!   `a_pipe_is_kept_and_written_through`, `an_open_file_descriptor_is_appended_to`).
//! - A write-protected file is not replaced, even if its directory would allow it ([`OutputPath::find`]; test
//!   `a_write_protected_file_is_refused_before_signing`).
//! - A file that can't be replaced because it is a mount point is rejected before anything is done (`is_mounted`; test
//!   `a_file_that_is_a_mount_point_is_refused_before_anything_is_signed`).
//! - No partial file is left behind if the process is killed while writing, if the system supports unnamed files
//!   (`write_temporary`; test `a_killed_command_leaves_no_partial_secret_file`).

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use fairpost_common::directories::directory_of;
use fairpost_common::secret_files::{self, MAX_SECRET_BYTES};
use fairpost_proto::armor;
use rustix::fs::{AtFlags, CWD, linkat};
use tempfile::{NamedTempFile, TempPath};
use zeroize::Zeroizing;

const PROC_SELF_FD: &str = "/proc/self/fd";

/// Why a file can't be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An I/O operation failed.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The file is a mount point, as single files in containers often are, so it can't be replaced.
    #[error("{path} is a mount point, and can't be replaced: mount its directory, or write elsewhere")]
    Mounted {
        /// The file.
        path: PathBuf,
    },
    /// Users other than its owner can read or write it.
    #[error(
        "{path} has mode {mode:04o}, but contains a secret: run chmod 600 {path}, or name its group in \
         FAIRPOST_SECRETS_GROUP"
    )]
    Mode {
        /// The file.
        path: PathBuf,
        /// Its mode.
        mode: u32,
    },
    /// It exceeds the size limit.
    #[error("{path} has {found} bytes, the limit is {MAX_SECRET_BYTES}")]
    TooLarge {
        /// The file.
        path: PathBuf,
        /// Its size.
        found: u64,
    },
}

/// Creates a file atomically. Fails if it already exists.
pub(crate) fn create(path: &Path, text: &str) -> Result<(), Error> {
    let write_result = write_temporary(directory_of(path), |file| file.write_all(text.as_bytes()))
        .and_then(|file| Ok(file.persist_noclobber(path)?));
    write_result.map_err(|source| Error::Io { path: path.to_owned(), source })
}

/// Writes a file, replacing any existing one.
pub(crate) fn replace(path: &Path, text: &str) -> Result<(), Error> {
    OutputPath::find(path)?.write(|file| file.write_all(text.as_bytes()))
}

/// An output path: a new or existing file, or a pipe or device.
#[derive(Debug)]
pub struct OutputPath {
    path: PathBuf,
    /// The open pipe, device or file descriptor, if the path names one: that is written to, and not replaced.
    special_file: Option<File>,
    may_replace: bool,
}

impl OutputPath {
    /// Checks that `path` can be written, and changes nothing. For a pipe, this blocks until it has a reader.
    ///
    /// # Errors
    ///
    /// [`Error::Io`] or [`Error::Mounted`] if it can't.
    pub fn find(path: &Path) -> Result<Self, Error> {
        let io = |source| Error::Io { path: path.to_owned(), source };
        let is_special = match fs::metadata(path) {
            Ok(metadata) => !metadata.is_file(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => false,
            Err(error) => return Err(io(error)),
        };
        let mut path = path.to_owned();
        if is_special {
            let special_file = OpenOptions::new().write(true).open(&path).map_err(io)?;
            return Ok(Self { path, special_file: Some(special_file), may_replace: true });
        }
        // This loop ends, because `fs::metadata` would have failed on a cycle of links.
        while let Ok(target) = fs::read_link(&path) {
            if is_fd_link(&path) {
                let special_file = open_fd_link(&path).map_err(io)?;
                return Ok(Self { path, special_file: Some(special_file), may_replace: true });
            }
            path = directory_of(&path).join(target);
        }
        // A path such as new/ or new/. names a directory.
        let path_bytes = path.as_os_str().as_encoded_bytes();
        let is_file = path.file_name().is_some_and(|name| path_bytes.ends_with(name.as_encoded_bytes()));
        if !is_file {
            return Err(io(io::ErrorKind::IsADirectory.into()));
        }
        // A rename would replace even a write-protected file, so check the permission here.
        if let Err(error) = OpenOptions::new().write(true).open(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(io(error));
        }
        if is_mounted(&path) {
            return Err(Error::Mounted { path });
        }
        tempfile::tempfile_in(directory_of(&path)).map_err(io)?;
        Ok(Self { path, special_file: None, may_replace: true })
    }

    /// Like [`OutputPath::find`], for a file that must not exist, neither now nor when it is written.
    ///
    /// # Errors
    ///
    /// Also [`Error::Io`] of the kind `AlreadyExists`.
    pub fn find_new(path: &Path) -> Result<Self, Error> {
        if path.is_file() {
            let message = "refusing to overwrite this file, which may be needed to prove an earlier mail, and can't be \
                           recreated: choose another name";
            let source = io::Error::new(io::ErrorKind::AlreadyExists, message);
            return Err(Error::Io { path: path.to_owned(), source });
        }
        Ok(Self { may_replace: false, ..Self::find(path)? })
    }

    /// Writes the output that `fill` produces. A file is created or replaced atomically, and only its owner can read
    /// it.
    ///
    /// # Errors
    ///
    /// [`Error::Io`].
    pub fn write(self, fill: impl FnOnce(&mut File) -> io::Result<()>) -> Result<(), Error> {
        let Self { path, special_file, may_replace } = self;
        let write_result = match special_file {
            Some(mut special_file) => fill(&mut special_file),
            None => write_temporary(directory_of(&path), fill).and_then(|file| {
                Ok(if may_replace { file.persist(&path) } else { file.persist_noclobber(&path) }?)
            }),
        };
        write_result.map_err(|source| Error::Io { path, source })
    }
}

/// Writes a temporary file of mode 0600 in `directory` with `fill`. Where the system supports it, the file has no name
/// until it is complete.
fn write_temporary(directory: &Path, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<TempPath> {
    let Some(mut file) = unnamed(directory) else {
        let mut file = NamedTempFile::new_in(directory)?;
        fill(file.as_file_mut())?;
        file.as_file().sync_all()?;
        return Ok(file.into_temp_path());
    };
    fill(&mut file)?;
    file.sync_all()?;
    let fd_path = format!("{PROC_SELF_FD}/{}", file.as_raw_fd());
    let linked_file = tempfile::Builder::new().make_in(directory, |path| {
        linkat(CWD, &fd_path, CWD, path, AtFlags::SYMLINK_FOLLOW).map_err(io::Error::from)
    });
    Ok(linked_file?.into_temp_path())
}

/// Creates an unnamed file (`O_TMPFILE`) in `directory`, if it can be linked later: not every file system supports
/// that, and not every chroot has `/proc`.
#[cfg(target_os = "linux")]
fn unnamed(directory: &Path) -> Option<File> {
    use rustix::fs::{Mode, OFlags, open};

    if !Path::new(PROC_SELF_FD).exists() {
        return None;
    }
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    open(directory, flags, Mode::RUSR | Mode::WUSR).ok().map(File::from)
}

#[cfg(not(target_os = "linux"))]
fn unnamed(_: &Path) -> Option<File> {
    None
}

/// Whether something is mounted at `path` itself, as far as the system tells (since Linux 5.8).
#[cfg(target_os = "linux")]
fn is_mounted(path: &Path) -> bool {
    use rustix::fs::{StatxAttributes, StatxFlags, statx};

    statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty())
        .is_ok_and(|stat| stat.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

#[cfg(not(target_os = "linux"))]
fn is_mounted(_: &Path) -> bool {
    false
}

/// Whether `link` is in `/proc/PID/fd`. Such a link may lead to a file without a name.
fn is_fd_link(link: &Path) -> bool {
    directory_of(link)
        .canonicalize()
        .is_ok_and(|directory| directory.starts_with("/proc") && directory.ends_with("fd"))
}

/// Opens a link in `/proc/PID/fd` for appending. Standard output is duplicated instead, so that its offset is shared
/// with whatever writes there next.
fn open_fd_link(link: &Path) -> io::Result<File> {
    let stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let (stdout_metadata, link_metadata) = (stdout.metadata()?, fs::metadata(link)?);
    if (stdout_metadata.dev(), stdout_metadata.ino()) == (link_metadata.dev(), link_metadata.ino()) {
        return Ok(stdout);
    }
    OpenOptions::new().append(true).open(link)
}

/// Reads a text file, detecting its encoding. Fails if other users have access to it.
///
/// # Errors
///
/// [`Error::Io`], [`Error::Mode`] or [`Error::TooLarge`].
pub fn read(path: &Path) -> Result<Zeroizing<String>, Error> {
    Ok(armor::secret_text(&read_bytes(path)?))
}

/// Like [`read`], for a binary file.
///
/// # Errors
///
/// Those of [`read`].
pub fn read_bytes(path: &Path) -> Result<Zeroizing<Vec<u8>>, Error> {
    let io = |source| Error::Io { path: path.to_owned(), source };
    let file = File::open(path).map_err(io)?;
    let metadata = file.metadata().map_err(io)?;
    if metadata.is_dir() {
        return Err(io(io::ErrorKind::IsADirectory.into()));
    }
    let mode = metadata.mode() & 0o7777;
    if !secret_files::is_private(&metadata) {
        return Err(Error::Mode { path: path.to_owned(), mode });
    }
    if metadata.len() > MAX_SECRET_BYTES {
        return Err(Error::TooLarge { path: path.to_owned(), found: metadata.len() });
    }
    secret_files::read_zeroizing(&file, MAX_SECRET_BYTES, MAX_SECRET_BYTES).map_err(io)
}

#[cfg(test)]
mod tests {
    use std::fs::{Permissions, set_permissions};
    use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _, symlink};
    use std::process::Command;
    use std::sync::mpsc::channel;
    use std::thread;
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_file_that_others_may_read_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        create(&path, "secret").unwrap();
        assert_eq!(read(&path).unwrap().as_str(), "secret");
        for mode in [0o640, 0o604, 0o620, 0o666] {
            set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            assert!(matches!(read(&path), Err(Error::Mode { mode: found, .. }) if found == mode));
        }
        // A directory is an I/O error, not a wrong mode.
        set_permissions(folder.path(), Permissions::from_mode(0o755)).unwrap();
        assert!(matches!(read(folder.path()), Err(Error::Io { .. })));
    }

    #[test]
    fn a_secret_is_read_however_it_was_saved() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        create(&path, "").unwrap();
        let utf16 = |unit: fn(u16) -> [u8; 2]| {
            "\u{FEFF}a\r\nü\r\n".encode_utf16().flat_map(unit).collect::<Vec<u8>>()
        };
        let utf8 = ["a\nü\n", "a\r\nü\r\n", "\u{FEFF}a\rü\r"].map(|text| text.as_bytes().to_vec());
        for saved in utf8.into_iter().chain([utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]) {
            fs::write(&path, &saved).unwrap();
            assert_eq!(read(&path).unwrap().as_str(), "a\nü\n", "{saved:?}");
        }
    }

    #[test]
    fn create_keeps_an_existing_file_and_replace_overwrites_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        create(&path, "one").unwrap();
        assert!(create(&path, "two").is_err());
        assert_eq!(read(&path).unwrap().as_str(), "one");
        replace(&path, "two").unwrap();
        assert_eq!(read(&path).unwrap().as_str(), "two");
        assert_eq!(std::fs::metadata(&path).unwrap().mode() & 0o7777, 0o600);
    }

    #[test]
    fn a_symlink_is_kept_and_its_target_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let (target, link) = (folder.path().join("secret"), folder.path().join("link"));
        symlink("secret", &link).unwrap();
        // The first time there is no target yet.
        for text in ["one", "two"] {
            replace(&link, text).unwrap();
            assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
            assert_eq!(read(&target).unwrap().as_str(), text);
        }
    }

    #[test]
    fn a_pipe_is_kept_and_written_through() {
        let folder = tempfile::tempdir().unwrap();
        let pipe = folder.path().join("pipe");
        assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        let (reader, (sender, receiver)) = (pipe.clone(), channel());
        thread::spawn(move || sender.send(fs::read(reader)));
        // More than a pipe holds.
        let text = "secret".repeat(100_000);
        replace(&pipe, &text).unwrap();
        assert!(fs::metadata(&pipe).unwrap().file_type().is_fifo());
        let received = receiver.recv_timeout(Duration::from_secs(60)).expect("the pipe is read to its end");
        assert!(received.unwrap() == text.as_bytes());
    }

    #[test]
    fn an_open_file_descriptor_is_appended_to() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        fs::write(&path, "one, ").unwrap();
        let log = File::open(&path).unwrap();
        let fd_path = PathBuf::from(format!("/proc/self/fd/{}", log.as_raw_fd()));
        replace(&fd_path, "two, ").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "one, two, ");
        // From now on the link leads to "log (deleted)".
        fs::remove_file(&path).unwrap();
        replace(&fd_path, "three").unwrap();
        assert_eq!(io::read_to_string(log).unwrap(), "one, two, three");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_path_that_means_a_folder_is_refused_before_anything_is_written() {
        let folder = tempfile::tempdir().unwrap();
        symlink("new/", folder.path().join("link")).unwrap();
        for path in ["new/", "new/.", "link"] {
            let refused = OutputPath::find(&folder.path().join(path));
            assert!(
                matches!(&refused, Err(Error::Io { source, .. }) if source.kind() == io::ErrorKind::IsADirectory),
                "{path}: {refused:?}"
            );
        }
    }

    #[test]
    fn an_oversized_secret_file_is_not_read() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        create(&path, &"x".repeat(MAX_SECRET_BYTES as usize + 1)).unwrap();
        assert!(matches!(read(&path), Err(Error::TooLarge { found, .. }) if found == MAX_SECRET_BYTES + 1));
    }
}
