//! Takes the files of databases away or garbles them, and undoes that.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use fairpost_node::store::damage::copies_in;
use fairpost_tests::damage::database_files;

pub(super) enum Harmed {
    /// The directory is open, so that the file returns to it even if it was set aside.
    Missing {
        directory: File,
        from: PathBuf,
        to: PathBuf,
    },
    Garbled {
        file: File,
        offset: u64,
    },
}

pub(super) fn harm(data: &Path, kind: &str, database: &str, is_missing: bool) -> io::Result<Vec<Harmed>> {
    let mut harmed = Vec::new();
    for (number, from) in database_files(data, kind).into_iter().enumerate() {
        let parent = from.parent().unwrap().to_owned();
        if !parent.strip_prefix(data).unwrap().to_string_lossy().contains(database) {
            continue;
        }
        let one = || {
            if is_missing {
                let to = data.with_file_name(format!("quarantine-{number}"));
                fs::rename(&from, &to)?;
                return Ok(Harmed::Missing { directory: File::open(parent)?, from, to });
            }
            let file = File::options().read(true).write(true).open(from)?;
            let offset = file.metadata()?.len() / 3;
            flip(&file, offset).map(|()| Harmed::Garbled { file, offset })
        };
        harmed.extend(unless_gone(one())?);
    }
    Ok(harmed)
}

fn flip(file: &File, offset: u64) -> io::Result<()> {
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset)?;
    file.write_all_at(&[!byte[0]], offset)
}

/// A running server deletes files, and a log may be empty.
fn unless_gone<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) => Ok(None),
        result => result.map(Some),
    }
}

impl Harmed {
    pub(super) fn undo(self) -> io::Result<()> {
        let undone = match self {
            Self::Garbled { file, offset } => flip(&file, offset),
            Self::Missing { directory, from, to } => {
                let back = Path::new(&format!("/proc/self/fd/{}", directory.as_raw_fd()))
                    .join(from.file_name().unwrap());
                if back.exists() { Ok(()) } else { fs::rename(to, back) }
            }
        };
        unless_gone(undone).map(drop)
    }
}

pub(super) fn has_history_aside(data: &Path) -> anyhow::Result<bool> {
    Ok(copies_in(data)?.iter().any(|(name, _)| name.starts_with("history")))
}
