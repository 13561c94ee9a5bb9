//! Deletes the letters among the files without a row, when their retention ends or their letter is erased
//! (`queue::tests::orphans`).

use anyhow::{Context as _, ensure};
use fairpost::{Address, Span, Timestamp};

use crate::common::concurrently;
use crate::delivery::evidence::inbound;
use crate::delivery::gateway::Gateway;
use crate::model::custody::{Custody, MailFile, Periods, Reader, Term};
use crate::model::retention::days;
use crate::model::{Mail, domain};
use crate::storage::store::orphans::Orphan;
use crate::storage::store::purge::Occasion;
use crate::storage::store::rate_limits::RateLimit;

/// The name of the search's rate limit, which a migration also sets.
const SEARCH_LIMIT: &str = "orphan search";
/// The search lists all letters' files, which is too much for each cleanup.
const SEARCH_INTERVAL: Span = days(1);

pub(crate) async fn remove_old(gateway: &Gateway, periods: Periods, now: Timestamp) -> anyhow::Result<()> {
    let store = &gateway.store;
    // After a restore, the provider needs time to save the files of lost mails.
    if !store.database().recently_lost_periods().await?.is_empty()
        || !store.pass_rate_limit(SEARCH_LIMIT, RateLimit::OncePer(SEARCH_INTERVAL), now).await?
    {
        return Ok(());
    }
    let (orphans, occasion) =
        (store.orphaned_content().await?, Occasion::Retention { periods, now, keeps_reference: true });
    concurrently::map(&orphans, |orphan| purge(gateway, orphan, occasion)).await.into_iter().collect()
}

/// Deletes the copies that failed submissions of this mail have left.
pub(crate) async fn erase_copies_of(gateway: &Gateway, mail: &Mail) -> anyhow::Result<()> {
    for orphan in gateway.store.orphaned_copies_of(mail).await? {
        Box::pin(purge(gateway, &orphan, Occasion::Erasure { keeps_reference: true })).await?;
    }
    Ok(())
}

async fn purge(gateway: &Gateway, orphan: &Orphan, occasion: Occasion) -> anyhow::Result<()> {
    let (store, term) = (&gateway.store, longest_term(gateway, orphan).await?);
    if occasion.spares(&Custody { orphan: Some(term), ..Custody::default() }, MailFile::Sealed) {
        return Ok(());
    }
    let files = store.orphan_files(orphan, Reader::Gateway);
    ensure!(
        inbound::proof_in(gateway, &files).await?.is_some() || !files.exists(MailFile::Certificate).await?,
        "{} is the only evidence of a lost mail, and its proof can't be copied: save the file, and delete it",
        MailFile::Certificate.name(&orphan.exchange)
    );
    store.purge_orphan(orphan, Some(term), occasion).await?;
    tracing::info!(exchange = orphan.exchange.as_str(), "deleted a letter that had files but no row");
    Ok(())
}

/// The longest retention that the orphan's mail can have had.
async fn longest_term(gateway: &Gateway, orphan: &Orphan) -> anyhow::Result<Term> {
    let deadline = match orphan.expires {
        Some(deadline) => deadline,
        None => {
            let written_at = gateway.store.orphan_written_at(orphan).await;
            written_at.context("cannot date a file without a row")?.plus(days(gateway.clusters.max_days()))
        }
    };
    let parties = [&orphan.from, &orphan.to].map(|party| Address::parse(party.as_ref()?).ok());
    let mut domain_days = None;
    for party in parties.into_iter().flatten() {
        // The domain may have shortened its period since, or left.
        let earlier_days =
            gateway.store.keep_days_at(domain(&party), orphan.created.unwrap_or(deadline)).await?;
        domain_days =
            domain_days.max(earlier_days).max(gateway.config.setting(&party, |profile| profile.keep_days));
    }
    Ok(Term::new(deadline, domain_days))
}
