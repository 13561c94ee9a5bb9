//! Moves the files of databases away or corrupts them, and undoes that.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use fairpost_node::store::damage::copies_in;
use fairpost_tests::damage::database_files;

pub(super) enum DamagedFile {
    /// The directory is open, so that the file returns to it even if it was set aside.
    Missing {
        directory: File,
        from: PathBuf,
        to: PathBuf,
    },
    Corrupted {
        file: File,
        offset: u64,
    },
}

pub(super) fn damage(
    data: &Path,
    kind: &str,
    database: &str,
    is_missing: bool,
) -> io::Result<Vec<DamagedFile>> {
    let mut damaged_files = Vec::new();
    for (number, from) in database_files(data, kind).into_iter().enumerate() {
        let parent = from.parent().unwrap().to_owned();
        if !parent.strip_prefix(data).unwrap().to_string_lossy().contains(database) {
            continue;
        }
        let damage_file = || {
            if is_missing {
                let to = data.with_file_name(format!("quarantine-{number}"));
                fs::rename(&from, &to)?;
                return Ok(DamagedFile::Missing { directory: File::open(parent)?, from, to });
            }
            let file = File::options().read(true).write(true).open(from)?;
            let offset = file.metadata()?.len() / 3;
            flip_byte(&file, offset).map(|()| DamagedFile::Corrupted { file, offset })
        };
        damaged_files.extend(ignore_missing(damage_file())?);
    }
    Ok(damaged_files)
}

fn flip_byte(file: &File, offset: u64) -> io::Result<()> {
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    file.write_all_at(&[!byte[0]], offset)
}

/// A running server deletes files, and a log may be empty.
fn ignore_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) => Ok(None),
        result => result.map(Some),
    }
}

impl DamagedFile {
    pub(super) fn undo(self) -> io::Result<()> {
        let result = match self {
            Self::Corrupted { file, offset } => flip_byte(&file, offset),
            Self::Missing { directory, from, to } => {
                let original_path = Path::new(&format!("/proc/self/fd/{}", directory.as_raw_fd()))
                    .join(from.file_name().unwrap());
                if original_path.exists() { Ok(()) } else { fs::rename(to, original_path) }
            }
        };
        ignore_missing(result).map(drop)
    }
}

pub(super) fn has_set_aside_history(data: &Path) -> anyhow::Result<bool> {
    Ok(copies_in(data)?.iter().any(|(name, _)| name.starts_with("history")))
}
