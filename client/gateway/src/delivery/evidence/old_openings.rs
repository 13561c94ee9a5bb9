//! Obeys `evidence.opening_days`, with which a provider shortens the time for which it can read unaccepted letters.

use fairpost::Timestamp;

use super::certificate_pdf::embeds_opening;
use crate::common::concurrently;
use crate::delivery::gateway::Gateway;
use crate::model::Stage;

/// Deletes the openings whose period has ended, and the stored certificates that embed them. Such a certificate is
/// generated again, without the letter, when it is next needed.
pub(crate) async fn remove_old_openings(gateway: &Gateway, now: Timestamp) -> anyhow::Result<()> {
    let (store, files) = (&gateway.store, gateway.store.files());
    store.prolong_openings(gateway.config.evidence.opening_days).await?;
    let Some(days) = gateway.config.evidence.opening_days else { return Ok(()) };
    loop {
        let mails = store.mails_with_old_openings(now, days).await?;
        if mails.is_empty() {
            return Ok(());
        }
        concurrently::try_map(&mails, |mail| async move {
            files.remove(&mail.opening_file()).await?;
            if mail.stage != Stage::Accepted
                && let Some(pdf) = files.read_intact(&mail.certificate_file()).await?
                && embeds_opening(pdf).await?.1
            {
                files.remove(&mail.certificate_file()).await?;
            }
            anyhow::Ok(())
        })
        .await?;
        store.mark_openings_removed(mails).await?;
    }
}
