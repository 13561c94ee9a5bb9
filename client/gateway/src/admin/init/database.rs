//! Creates a new gateway's SQLite database, for the user that will run the gateway.

use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::Path;
use std::process::Command;

use crate::storage::store::{Database, sqlite_address};

/// Creates the database in the directory `data`, unless it has one.
///
/// # Errors
///
/// When the directory can't be written.
pub async fn create_database(data: &Path) -> anyhow::Result<()> {
    let path = std::path::absolute(data)?.join("gateway.db");
    if path.try_exists()? {
        return Ok(());
    }
    let is_new_directory = !data.try_exists()?;
    Database::open(&sqlite_address(&path)).await?.close_snapshot().await?;
    if is_new_directory {
        // Without root or without the package's user this fails, and the directory stays the caller's.
        drop(Command::new("chown").args(["--", "fairpost-gateway:"]).arg(data).output());
    }
    let directory = data.metadata()?;
    for name in ["gateway.db", "gateway.db-wal", "gateway.db-shm"] {
        let path = data.join(name);
        if path.metadata().is_ok_and(|file| file.uid() != directory.uid()) {
            lchown(path, Some(directory.uid()), Some(directory.gid()))?;
        }
    }
    Ok(())
}
