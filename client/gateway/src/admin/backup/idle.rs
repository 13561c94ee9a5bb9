//! Checks that no gateway is running before a restore.

use std::time::{Duration, Instant};

use anyhow::ensure;

use crate::config::Config;
use crate::delivery::health::MAX_HEARTBEAT_AGE;
use crate::storage::files::Files;
use crate::storage::store::Database;

/// A running gateway probes a directory within this time.
const MAX_DIRECTORY_PROBE_AGE: Duration = Duration::from_secs(12);

/// Checks that no gateway is using the files, as production does beside a restored copy. After a recent probe, it
/// watches them for as long as the next one can take.
///
/// # Errors
///
/// When a gateway probes them, or they can't be read.
pub async fn expect_unused_files(config: &Config) -> anyhow::Result<()> {
    let files = Files::open_without_probe(&config.files())?;
    let generation = files.newest_generation().await?;
    if generation.is_none() || !files.has_recent_probe(fairpost::now()).await? {
        return Ok(());
    }
    let max_probe_age = if files.are_far() {
        Duration::from_millis(MAX_HEARTBEAT_AGE.millis())
    } else {
        MAX_DIRECTORY_PROBE_AGE
    };
    let started_at = Instant::now();
    while started_at.elapsed() < max_probe_age {
        tokio::time::sleep(Duration::from_secs(1)).await;
        ensure!(
            files.newest_generation().await? == generation,
            "a gateway is running with these files. Stop all gateways first, or give a copy `files` of its own"
        );
    }
    Ok(())
}

/// Checks that no gateway is running, by watching a recent heartbeat for as long as its renewal can take.
///
/// # Errors
///
/// When a gateway renews it, or the database can't be read.
pub async fn expect_stopped(config: &Config) -> anyhow::Result<()> {
    if Database::inspect(&config.database()).await?.is_none() {
        return Ok(());
    }
    let database = Database::open(&config.database()).await?;
    let Some(last_heartbeat) = database.last_heartbeat().await? else { return Ok(()) };
    let deadline = last_heartbeat.min(database.now().await?).plus(MAX_HEARTBEAT_AGE);
    while database.now().await? < deadline {
        tokio::time::sleep(Duration::from_millis(250)).await;
        ensure!(
            database.last_heartbeat().await? == Some(last_heartbeat),
            "a gateway is running with this database. Stop all gateways, restore the database again, and run this \
             command before any of them starts"
        );
    }
    Ok(())
}
