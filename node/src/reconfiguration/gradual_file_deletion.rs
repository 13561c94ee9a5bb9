//! Deletes the large files of retired databases gradually.
//!
//! Freeing gigabytes at once stalls every `fsync` on the file system, and would delay a shutdown for as long as it
//! takes. So large files are only moved to the directory `trash`, which is emptied in the background and again after
//! each start.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tracing::warn;

const TRASH: &str = "trash";
/// Smaller files are deleted at once. A database has only a few, whatever its size.
const LARGE: u64 = 16 << 20;
const BYTES_PER_SECOND: u64 = 64 << 20;

/// The regular files in a directory, with their sizes.
fn files(directory: &Path) -> Vec<(PathBuf, u64)> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let sized = |entry: fs::DirEntry| {
        Some((entry.path(), entry.metadata().ok().filter(fs::Metadata::is_file)?.len()))
    };
    entries.filter_map(sized).collect()
}

/// Moves a database's large files to the trash in `data`. What cannot be moved, as on another file system, stays.
pub(super) fn take_large_files(database: &Path, data: &Path) {
    let trash = data.join(TRASH);
    // Deleting one of several hard links frees nothing.
    let is_last_link = |file: &Path| fs::metadata(file).is_ok_and(|metadata| metadata.nlink() == 1);
    for (file, _) in files(database).into_iter().filter(|(file, bytes)| *bytes >= LARGE && is_last_link(file))
    {
        let name = format!("{:016x}", rand::random::<u64>());
        let _ = fs::create_dir_all(&trash).and_then(|()| fs::rename(file, trash.join(name)));
    }
}

/// Deletes the files that are now in the trash in `data`.
pub async fn empty(data: PathBuf) {
    delete_paced(data.join(TRASH), sleep).await;
}

async fn delete_paced<Pause: Future>(trash: PathBuf, mut pause: impl FnMut(Duration) -> Pause) {
    for (file, bytes) in files(&trash) {
        let removed = spawn_blocking(move || super::directory_layout::remove(&file)).await;
        if let Err(error) = removed.map_err(io::Error::from).and_then(|removed| removed) {
            warn!(%error, directory = %trash.display(), "failed to delete a file of an old database");
        }
        pause(Duration::from_millis(bytes.saturating_mul(1000) / BYTES_PER_SECOND)).await;
    }
    // It stays if more has been moved there meanwhile.
    let _ = fs::remove_dir(trash);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reconfiguration::directory_layout::{delete_databases, has_databases};

    #[tokio::test]
    async fn large_files_of_retired_databases_go_gradually() {
        let root = tempfile::tempdir().unwrap();
        let (data, retired) = (root.path(), root.path().join("epochs/1/data"));
        for (name, bytes) in [("ledger/1.sst", 128 << 20), ("ledger/2.sst", 9), ("witness/1.sst", 64 << 20)] {
            fs::create_dir_all(retired.join(name).parent().unwrap()).unwrap();
            fs::File::create(retired.join(name)).unwrap().set_len(bytes).unwrap();
        }
        fs::File::create(data.join("linked.sst")).unwrap().set_len(128 << 20).unwrap();
        fs::hard_link(data.join("linked.sst"), retired.join("ledger/3.sst")).unwrap();
        delete_databases(&retired, data).unwrap();
        assert!(!has_databases(&retired));
        assert_eq!(files(&data.join(TRASH)).len(), 2);
        let (mut paused, mut files_left) = (Duration::ZERO, Vec::new());
        let pause = |duration| {
            paused += duration;
            files_left.push(files(&data.join(TRASH)).len());
            std::future::ready(())
        };
        delete_paced(data.join(TRASH), pause).await;
        assert_eq!((paused, files_left), (Duration::from_secs(3), vec![1, 0]));
        assert!(!data.join(TRASH).exists());
    }
}
