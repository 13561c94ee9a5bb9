//! Atomic, durable writes of files that are not secret: trust files, transcripts and proposals.

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;

use tempfile::NamedTempFile;

use crate::directories::{directory_of, sync_directory};

/// Writes a file atomically and durably: after a crash or a failure it has either the old or the new content, and on
/// success the new. Several processes on one machine may write the same file.
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_with(path, |file| file.write_all(bytes))
}

/// Like `write`, but streams the content.
pub fn write_with(
    path: &Path,
    write_content: impl FnOnce(&mut BufWriter<&File>) -> io::Result<()>,
) -> io::Result<()> {
    let temporary = create_temporary(path)?;
    let mut writer = BufWriter::new(temporary.as_file());
    write_content(&mut writer)?;
    writer.into_inner()?;
    persist(temporary, path)
}

/// Creates a file to [`persist`] as `path`, with the mode of any new file. It is removed if it is dropped before.
pub fn create_temporary(path: &Path) -> io::Result<NamedTempFile> {
    let mut prefix = path.file_name().unwrap_or_default().to_owned();
    prefix.push(".");
    // `tempfile_in` would use mode 0600, and put the random name into every error.
    tempfile::Builder::new().prefix(&prefix).make_in(directory_of(path), |path| File::create_new(path))
}

/// Syncs `temporary`, and durably renames it to `path`.
pub fn persist(temporary: NamedTempFile, path: &Path) -> io::Result<()> {
    temporary.as_file().sync_all()?;
    temporary.persist(path)?;
    sync_directory(directory_of(path))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_write_is_atomic_and_a_failed_one_leaves_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let names = || {
            let entries = fs::read_dir(folder.path()).unwrap();
            let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
            names.sort();
            names
        };
        let (file, directory) = (folder.path().join("file"), folder.path().join("taken"));
        write(&file, b"a longer text").unwrap();
        // A reader that has the file open keeps the old content.
        let reader = File::open(&file).unwrap();
        write(&file, b"short").unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"short");
        assert_eq!(io::read_to_string(reader).unwrap(), "a longer text");
        fs::create_dir(&directory).unwrap();
        write(&directory, b"text").unwrap_err();
        write(&folder.path().join("nowhere").join("file"), b"text").unwrap_err();
        assert_eq!(names(), ["file", "taken"]);
    }

    #[test]
    fn a_file_gets_the_usual_mode() {
        let folder = tempfile::tempdir().unwrap();
        let (atomic, plain) = (folder.path().join("atomic"), folder.path().join("plain"));
        write(&atomic, b"text").unwrap();
        fs::write(&plain, b"text").unwrap();
        assert_eq!(fs::metadata(atomic).unwrap().permissions(), fs::metadata(plain).unwrap().permissions());
    }
}
