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

const TRASH_DIRECTORY: &str = "trash";
/// How many bytes are freed at once. Smaller files skip the trash: a database of any size has only a few of them.
const STEP_BYTES: u64 = 4 << 20;
const BYTES_PER_SECOND: u64 = 64 << 20;

/// The regular files in a directory, with their sizes.
fn files(directory: &Path) -> Vec<(PathBuf, u64)> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let path_and_size = |entry: fs::DirEntry| {
        Some((entry.path(), entry.metadata().ok().filter(fs::Metadata::is_file)?.len()))
    };
    entries.filter_map(path_and_size).collect()
}

/// Moves a database's large files to the trash in `data`. A file that cannot be moved (for example to another file
/// system) stays where it is.
pub(super) fn move_large_files_to_trash(database: &Path, data: &Path) {
    let trash = data.join(TRASH_DIRECTORY);
    // Deleting one of several hard links frees nothing.
    let is_last_link = |file: &Path| fs::metadata(file).is_ok_and(|metadata| metadata.nlink() == 1);
    for (file, _) in
        files(database).into_iter().filter(|(file, bytes)| *bytes > STEP_BYTES && is_last_link(file))
    {
        let name = format!("{:016x}", rand::random::<u64>());
        let _ = fs::create_dir_all(&trash).and_then(|()| fs::rename(file, trash.join(name)));
    }
}

/// Deletes a database, or a directory of databases, through the trash in `data`.
pub(crate) async fn discard(directory: PathBuf, data: PathBuf) -> io::Result<()> {
    let removal = spawn_blocking(move || {
        move_large_files_to_trash(&directory, &data);
        super::directory_layout::delete_databases(&directory, &data)?;
        super::directory_layout::remove(&directory).map(|()| data)
    });
    tokio::spawn(empty(removal.await??));
    Ok(())
}

/// Deletes the files that are now in the trash in `data`.
pub(crate) async fn empty(data: PathBuf) {
    delete_paced(data.join(TRASH_DIRECTORY), sleep).await;
}

/// Shrinks each file in `trash` until it is gone, and pauses between steps to free at most `BYTES_PER_SECOND`.
async fn delete_paced<Pause: Future>(trash: PathBuf, mut pause: impl FnMut(Duration) -> Pause) {
    for (file, _) in files(&trash) {
        loop {
            pause(Duration::from_micros(STEP_BYTES * 1_000_000 / BYTES_PER_SECOND)).await;
            let file = file.clone();
            match spawn_blocking(move || shrink(&file))
                .await
                .map_err(io::Error::from)
                .and_then(|result| result)
            {
                Ok(1..) => continue,
                Ok(0) => {}
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    warn!(%error, directory = %trash.display(), "failed to delete a file of an old database")
                }
            }
            break;
        }
    }
    // This fails harmlessly if more files have been moved to the trash meanwhile.
    let _ = fs::remove_dir(trash);
}

/// Cuts `STEP_BYTES` off a file, or removes it if nothing would remain. Returns how many bytes are left.
fn shrink(path: &Path) -> io::Result<u64> {
    let metadata = fs::symlink_metadata(path)?;
    // Truncating would damage the file under its other hard links.
    let remaining_bytes = if metadata.nlink() == 1 { metadata.len().saturating_sub(STEP_BYTES) } else { 0 };
    if remaining_bytes == 0 {
        fs::remove_file(path)?;
    } else {
        fs::OpenOptions::new().write(true).open(path)?.set_len(remaining_bytes)?;
    }
    Ok(remaining_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reconfiguration::directory_layout::{delete_databases, has_databases};

    #[tokio::test]
    async fn large_files_of_retired_databases_are_deleted_gradually() {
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
        assert_eq!(files(&data.join(TRASH_DIRECTORY)).len(), 2);
        let (mut total_pause, mut steps_left) = (Duration::ZERO, Vec::new());
        let pause = |duration| {
            total_pause += duration;
            steps_left.push(
                files(&data.join(TRASH_DIRECTORY)).iter().map(|(_, bytes)| bytes / STEP_BYTES).sum::<u64>(),
            );
            std::future::ready(())
        };
        delete_paced(data.join(TRASH_DIRECTORY), pause).await;
        assert_eq!((total_pause, steps_left), (Duration::from_secs(3), (1..=48).rev().collect()));
        assert!(!data.join(TRASH_DIRECTORY).exists());
    }

    #[tokio::test]
    async fn a_hard_linked_file_is_not_truncated() {
        let root = tempfile::tempdir().unwrap();
        let (trash, linked) = (root.path().join(TRASH_DIRECTORY), root.path().join("linked.sst"));
        fs::create_dir(&trash).unwrap();
        fs::File::create(&linked).unwrap().set_len(3 * STEP_BYTES).unwrap();
        fs::hard_link(&linked, trash.join("file")).unwrap();
        delete_paced(trash.clone(), |_| std::future::ready(())).await;
        assert_eq!((trash.exists(), fs::metadata(linked).unwrap().len()), (false, 3 * STEP_BYTES));
    }

    #[tokio::test]
    async fn a_discarded_database_leaves_its_large_files_in_the_trash() {
        let root = tempfile::tempdir().unwrap();
        let database = root.path().join("ledger");
        fs::create_dir(&database).unwrap();
        for (name, bytes) in [("1.sst", 2 * STEP_BYTES), ("2.sst", 9)] {
            fs::File::create(database.join(name)).unwrap().set_len(bytes).unwrap();
        }
        discard(database.clone(), root.path().to_owned()).await.unwrap();
        // This runtime has one thread, so the task that empties the trash has not run yet.
        let sizes: Vec<u64> =
            files(&root.path().join(TRASH_DIRECTORY)).iter().map(|(_, bytes)| *bytes).collect();
        assert_eq!((database.exists(), sizes), (false, vec![2 * STEP_BYTES]));
    }
}
