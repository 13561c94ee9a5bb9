//! Atomic, durable writes of files that are not secret: trust files, transcripts and proposals.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::Path;

/// Writes a file atomically and durably: after a crash or a failure it has either the old or the new content, and on
/// success the new. Several processes on one machine may write the same file.
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    write_with(path, |file| file.write_all(bytes))
}

/// Like `write`, but streams the content.
pub fn write_with(
    path: &Path,
    write_content: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
) -> io::Result<()> {
    let directory = fairpost_api::secret_files::directory_of(path);
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{}", std::process::id()));
    let temp_path = directory.join(name);
    let result = File::create(&temp_path).map(BufWriter::new).and_then(|mut file| {
        write_content(&mut file)?;
        file.into_inner()?.sync_all()?;
        fs::rename(&temp_path, path)
    });
    if result.is_err() {
        // Clean up the temporary file. The caller gets the first error, even if this fails too.
        let _ = fs::remove_file(&temp_path);
    }
    result?;
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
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
}
