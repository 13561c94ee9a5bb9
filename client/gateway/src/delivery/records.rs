//! The gateway's part in keeping and applying the mails' [records](crate::storage::store::records).

use std::sync::atomic::Ordering;

use anyhow::Context as _;

use crate::delivery::gateway::Gateway;
use crate::model::Exchange;

/// Writes the record of a mail whose invitation is about to leave. Its task [`update`]s it afterwards.
pub(crate) async fn save(gateway: &Gateway, exchange: &Exchange) -> anyhow::Result<()> {
    expect_own_files(gateway).await?;
    gateway.store.save_record(exchange).await.context("cannot write the mail's record")
}

pub(crate) async fn update(gateway: &Gateway, exchange: &Exchange) -> anyhow::Result<()> {
    expect_own_files(gateway).await?;
    gateway.store.update_record(exchange).await
}

/// A record in an empty mount point would be lost.
async fn expect_own_files(gateway: &Gateway) -> anyhow::Result<()> {
    if gateway.health.has_wrong_file_store.load(Ordering::Relaxed) {
        gateway.store.check_files_match_database().await?;
    }
    Ok(())
}

/// For a week after a restore, rebuilds the mails whose files have been copied back since.
pub(crate) async fn rebuild_late(gateway: &Gateway) -> anyhow::Result<()> {
    let Some(since) = gateway.store.database().recent_loss_start().await? else { return Ok(()) };
    let count = Box::pin(gateway.store.rebuild_mails(since)).await?.rebuilt_mails;
    if count > 0 {
        tracing::info!("rebuilt {count} mails that the restored database lacked");
    }
    Ok(())
}
