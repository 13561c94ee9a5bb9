//! Secret files: read only if private to their owner, replaced atomically, and overwritten before their space is freed.
//!
//! The SDK's `secret_file` writes a user's files: it follows links and accepts pipes. This module never follows a link
//! when it writes, because root may run it in the server's directory. What both need is in [`secret_files`].
//!
//! # Guarantees
//!
//! - Replaced content is overwritten. Copy-on-write file systems and SSDs may still retain copies.
//! - Overwriting never destroys the current secret: the directory is synced first, so a power cut cannot bring back the
//!   overwritten file ([`destroy`]; `a_secret_is_overwritten_only_once_its_name_is_on_disk`).
//! - A concurrent reader gets the old content or the new, never zeros ([`read_secret`];
//!   `a_secret_that_is_replaced_meanwhile_is_read_whole`).

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use fairpost_common::directories::{directory_of, sync_directory};
use fairpost_common::secret_files::{self, MAX_SECRET_BYTES};
use fairpost_proto::armor;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use zeroize::Zeroizing;

use super::{Error, Passphrase};
use crate::config::credential;

/// How often to reread a file that seems to have been replaced during the read. Twice in a row is rare, but some file
/// systems report a new inode number on every query, and there the last read has to suffice.
const MAX_REREADS: usize = 20;

/// Reads a secret text file in any supported encoding. Fails unless it is private to its owner.
pub fn read_private(path: &Path) -> Result<Zeroizing<String>, Error> {
    Ok(armor::secret_text(&read_secret(path, MAX_SECRET_BYTES)?))
}

/// Like `read_private`, but returns only the file's PEM blocks, without the indentation, quoting marks and spaces that
/// editors and mail programs add, and that strict parsers refuse. Text without a block is returned as it is.
pub fn read_private_pem(path: &Path) -> Result<Zeroizing<String>, Error> {
    let text = read_private(path)?;
    // Allocate once, because growing would leave copies of the secret.
    let mut pem = Zeroizing::new(String::with_capacity(text.len() + 1));
    let mut is_in_block = false;
    for line in text.lines().map(|line| armor::unquoted(line).trim_end()).filter(|line| !line.is_empty()) {
        is_in_block |= line.starts_with("-----BEGIN ");
        if is_in_block {
            pem.push_str(line);
            pem.push('\n');
        }
        is_in_block &= !line.starts_with("-----END ");
    }
    if !pem.contains("-----END ") {
        let altered = |error| Error::Io { path: path.to_owned(), source: std::io::Error::other(error) };
        armor::check_markers(&text).map_err(altered)?;
    }
    Ok(if pem.is_empty() { text } else { pem })
}

/// Reads a passphrase file. Fails unless it is private to its owner.
pub fn read_passphrase(path: &Path) -> Result<Passphrase, Error> {
    let bytes = read_secret(path, MAX_SECRET_BYTES)?;
    Passphrase::new(&bytes).map_err(|source| Error::Passphrase { path: path.to_owned(), source })
}

/// Reads a secret file of at most `max_bytes` bytes. Fails unless it is private to its owner.
pub(crate) fn read_secret(path: &Path, max_bytes: u64) -> Result<Zeroizing<Vec<u8>>, Error> {
    let (mut file, mut bytes) = read_once(path, max_bytes)?;
    for _ in 0..MAX_REREADS {
        if is_still_at(&file, path).map_err(|source| Error::Io { path: path.to_owned(), source })? {
            break;
        }
        (file, bytes) = read_once(path, max_bytes)?;
    }
    Ok(bytes)
}

/// One attempt of `read_secret`. The file may be replaced and overwritten during the read.
fn read_once(path: &Path, max_bytes: u64) -> Result<(File, Zeroizing<Vec<u8>>), Error> {
    let io = |source| Error::Io { path: path.to_owned(), source };
    let metadata = fs::metadata(path).map_err(io)?;
    let mode = metadata.permissions().mode() & 0o7777;
    if !secret_files::is_private(&metadata) && !credential::is_private(path, &metadata) {
        return Err(Error::Mode { path: path.to_owned(), mode });
    }
    let file = File::open(path).map_err(io)?;
    let bytes =
        secret_files::read_zeroizing(&file, max_bytes.min(metadata.len()), max_bytes + 1).map_err(io)?;
    if bytes.len() as u64 > max_bytes {
        return Err(Error::TooLarge { path: path.to_owned(), most: max_bytes });
    }
    Ok((file, bytes))
}

/// Whether `path` still names this open file, whose inode number cannot be reused while it is open. Always true for
/// pipes, which are not replaced and can be read only once.
fn is_still_at(file: &File, path: &Path) -> std::io::Result<bool> {
    let file_metadata = file.metadata()?;
    if !file_metadata.is_file() {
        return Ok(true);
    }
    let path_metadata = fs::metadata(path)?;
    Ok((file_metadata.dev(), file_metadata.ino()) == (path_metadata.dev(), path_metadata.ino()))
}

/// Atomically writes a secret text file with mode 0600: after a crash it has the old content or the new, never a part.
pub fn write_private(path: &Path, content: &str) -> Result<(), Error> {
    if credential::is(path) {
        // systemd recreates a credential at each start, so anything written to it would be lost.
        let source = std::io::ErrorKind::ReadOnlyFilesystem.into();
        return Err(Error::Io { path: path.to_owned(), source });
    }
    // A random name, so that no unrelated file in the directory is destroyed.
    let mut temp_name = temp_prefix(path);
    temp_name.push(format!("{:016x}", rand::random::<u64>()));
    write_secret(path, &path.with_file_name(temp_name), content.as_bytes())
}

/// Like `write_private`, through the temporary file `temp_path`, which must be in the same directory and reserved for
/// the caller. An existing file there is destroyed.
pub(crate) fn write_secret(path: &Path, temp_path: &Path, content: &[u8]) -> Result<(), Error> {
    let io = |source| Error::Io { path: path.to_owned(), source };
    let replacement = write_temp_file(path, temp_path, content).and_then(|new_file| {
        let old_file = open_for_overwrite(path);
        // The lock keeps the cleanup of temporary files from destroying the old file before the new one is durable.
        let _ = old_file.as_ref().map(File::try_lock);
        let swapped = old_file.is_some() && swap(temp_path, path);
        if !swapped {
            fs::rename(temp_path, path)?;
        }
        Ok((new_file, old_file, swapped))
    });
    let (_new_file, old_file, swapped) = replacement.map_err(|source| {
        // The temporary file may contain the secret. The caller gets the first error, even if this fails too.
        let _ = destroy(temp_path);
        io(source)
    })?;
    // Until the directory is synced, a crash could bring the old file back, so it must not be overwritten earlier.
    sync_directory(directory_of(path)).map_err(io)?;
    let overwritten = match old_file {
        Some(_) if swapped => destroy(temp_path),
        Some(old_file) => overwrite(old_file),
        None => Ok(()),
    };
    overwritten.map_err(io)
}

/// Writes the temporary file that will replace `path`. It stays locked while open, since [`destroy_temp_files`]
/// destroys unlocked ones.
fn write_temp_file(path: &Path, temp_path: &Path, content: &[u8]) -> std::io::Result<File> {
    // Remove any file that a crash has left at this path, or that an attacker has planted.
    destroy(temp_path)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(temp_path)?;
    // If the file system has no locks, the cleanup cannot lock the file either, and leaves it alone.
    let _ = file.lock();
    // Keep the owner, or the server could no longer read a file that root has replaced.
    if let Ok(old_metadata) = fs::symlink_metadata(path) {
        let new_metadata = file.metadata()?;
        if (old_metadata.uid(), old_metadata.gid()) != (new_metadata.uid(), new_metadata.gid()) {
            fchown(&file, Some(old_metadata.uid()), Some(old_metadata.gid()))?;
        }
    }
    file.write_all(content)?;
    file.sync_all()?;
    Ok(file)
}

/// Swaps two names if the file system supports it, so that the old file keeps a name until it is overwritten, and can
/// be found after a crash.
fn swap(first: &Path, second: &Path) -> bool {
    renameat_with(CWD, first, CWD, second, RenameFlags::EXCHANGE).is_ok()
}

/// Serializes changes to a file across threads and processes. Hold the lock from reading the file until it is written.
pub(super) fn lock(path: &Path) -> Option<File> {
    // Lock the directory, because a write replaces the file's inode.
    let directory = File::open(directory_of(path)).ok()?;
    // On a file system without locks, continue without one.
    let _ = directory.lock();
    Some(directory)
}

/// Destroys the temporary files that a crash in [`write_private`] has left for this file.
pub(super) fn destroy_temp_files(path: &Path) -> Result<(), Error> {
    let io = |path: &Path, source| Error::Io { path: path.to_owned(), source };
    let entries = match fs::read_dir(directory_of(path)) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(|source| io(path, source))?,
    };
    let prefix = temp_prefix(path);
    for entry in entries {
        let entry = entry.map_err(|source| io(path, source))?;
        if !entry.file_name().as_encoded_bytes().starts_with(prefix.as_encoded_bytes()) {
            continue;
        }
        let (temp_path, file) = (entry.path(), open_for_overwrite(&entry.path()));
        let result = match file.as_ref().map(File::try_lock) {
            // A write is still using this file.
            Some(Err(TryLockError::WouldBlock)) => Ok(()),
            Some(Err(TryLockError::Error(error))) => Err(error),
            Some(Ok(())) | None => destroy(&temp_path),
        };
        result.map_err(|source| io(&temp_path, source))?;
    }
    Ok(())
}

/// The name prefix of the temporary files of [`write_private`], which hold the new content, and then the old until it
/// is overwritten.
fn temp_prefix(path: &Path) -> OsString {
    let mut name = OsString::from(".");
    name.push(path.file_name().unwrap_or_default());
    name.push(".new-");
    name
}

/// Overwrites and removes a secret file, if it exists. The directory is synced first: if the file was swapped with
/// another just before the process was killed, a power cut could still swap them back.
pub(crate) fn destroy(path: &Path) -> std::io::Result<()> {
    if let Some(file) = open_for_overwrite(path) {
        sync_directory(directory_of(path))?;
        overwrite(file)?;
    }
    match fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Opens this file for overwriting, if it is a regular file with a single link. A file with another name may be in use
/// there, and root must not follow a symbolic link to write elsewhere.
fn open_for_overwrite(path: &Path) -> Option<File> {
    let path_metadata = fs::symlink_metadata(path)
        .ok()
        .filter(|path_metadata| path_metadata.is_file() && path_metadata.nlink() == 1)?;
    let file = OpenOptions::new().write(true).open(path).ok()?;
    let file_metadata = file.metadata().ok()?;
    ((file_metadata.dev(), file_metadata.ino()) == (path_metadata.dev(), path_metadata.ino())).then_some(file)
}

fn overwrite(mut file: File) -> std::io::Result<()> {
    let length = usize::try_from(file.metadata()?.len()).unwrap_or_default();
    file.write_all(&vec![0; length])?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use std::mem::MaybeUninit;
    use std::thread;
    use std::time::{Duration, Instant};

    use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

    use super::*;

    #[test]
    fn a_secret_is_overwritten_only_once_its_name_is_on_disk() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("left");
        fs::write(&path, "secret").unwrap();
        let watcher = inotify::init(CreateFlags::NONBLOCK).unwrap();
        inotify::add_watch(&watcher, folder.path(), WatchFlags::OPEN | WatchFlags::MODIFY).unwrap();
        destroy(&path).unwrap();
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let (mut events, mut flags) = (inotify::Reader::new(&watcher, &mut buffer), Vec::new());
        while let Ok(event) = events.next() {
            flags.push(event.events());
        }
        // The directory is opened only to sync it.
        let first = |flag| flags.iter().position(|event| event.contains(flag));
        let (synced, overwritten) = (first(ReadFlags::OPEN | ReadFlags::ISDIR), first(ReadFlags::MODIFY));
        assert!(synced.is_some() && synced < overwritten, "{flags:?}");
    }

    #[test]
    fn a_secret_that_is_replaced_meanwhile_is_read_whole() {
        let folder = tempfile::tempdir().unwrap();
        let (path, content) = (folder.path().join("secret"), "x".repeat(60_000));
        write_private(&path, &content).unwrap();
        let (writer_path, writer_content) = (path.clone(), content.clone());
        // Stop early on a slow disk, because the busy readers starve other tests.
        let start = Instant::now();
        let writer = thread::spawn(move || {
            let times = (0..300).take_while(|_| start.elapsed() < Duration::from_secs(3));
            times.for_each(|_| write_private(&writer_path, &writer_content).unwrap());
        });
        thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    while !writer.is_finished() {
                        assert!(*read_private(&path).unwrap() == content, "read a half-erased secret");
                    }
                });
            }
        });
        writer.join().unwrap();
    }

    #[test]
    fn a_link_in_the_way_is_replaced_and_not_followed() {
        let folder = tempfile::tempdir().unwrap();
        let (path, elsewhere) = (folder.path().join("secret.toml"), folder.path().join("elsewhere"));
        let temp_path = folder.path().join("secret.new");
        fs::write(&elsewhere, "mine").unwrap();
        std::os::unix::fs::symlink(&elsewhere, &temp_path).unwrap();
        write_secret(&path, &temp_path, b"one").unwrap();
        write_secret(&path, &temp_path, b"two").unwrap();
        assert_eq!(read_private(&path).unwrap().as_str(), "two");
        assert_eq!(fs::read_to_string(&elsewhere).unwrap(), "mine");
        assert!(!fs::symlink_metadata(&path).unwrap().is_symlink());
        // The targets of hard and symbolic links are not overwritten either.
        let hard_link = folder.path().join("kept");
        fs::hard_link(&path, &hard_link).unwrap();
        write_secret(&path, &temp_path, b"three").unwrap();
        assert_eq!(read_private(&hard_link).unwrap().as_str(), "two");
        fs::remove_file(&path).unwrap();
        std::os::unix::fs::symlink(&elsewhere, &path).unwrap();
        write_secret(&path, &temp_path, b"four").unwrap();
        assert_eq!(fs::read_to_string(&elsewhere).unwrap(), "mine");
    }

    #[test]
    fn a_write_spares_other_files_and_a_failed_one_leaves_none() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str| folder.path().join(name);
        write_private(&file("ada.new"), "one").unwrap();
        write_private(&file("ada.key"), "two").unwrap();
        assert_eq!(read_private(&file("ada.new")).unwrap().as_str(), "one");
        fs::create_dir(file("taken")).unwrap();
        write_private(&file("taken"), "three").unwrap_err();
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 3);
    }
}
