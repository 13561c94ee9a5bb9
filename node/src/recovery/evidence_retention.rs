//! Deletes signed evidence at the end of the retention period.
//!
//! # Specification
//!
//! An exchange's NRO and evidence are kept until [`Ledger::retention_time`] reaches the verdict's time plus the view's
//! retention period. They are then deleted in small batches. Leaf, verdict, votes, certificates and tokens remain: the
//! token still proves the verdict, and can be made from the certificate later
//! (`after_the_retention_a_lack_of_shares_takes_no_token_away`).
//!
//! `history_replication/retention_time.rs` sets that time, and guards it against wrong clocks.
//!
//! The witness store has evidence too: receipts submitted to this server, truncated forks, and certificate bundles. It
//! deletes them after the ledger does, and resumes after a crash
//! (`retention_drops_evidence_from_the_witness_store_too`). Exchanges without a verdict exist only in the witness
//! store, and are kept until their deadline plus the retention period. It scans for them at start-up and daily
//! (`retention_drops_the_evidence_of_undecided_mails`), in small batches
//! (`retention_drops_undecided_mails_across_batches`). A bundle may be a mail's only proof, so its period
//! runs from its own certified leaf (`a_direct_verdict_is_erased_by_its_own_time`).
//!
//! Deleted data is then erased from both databases' files, along with unused X.509 certificates. That rewrites all
//! records, so it runs at most once per thirtieth of the retention period, even across restarts, and only if something
//! was deleted (`no_file_has_an_address_after_the_retention`).

use std::time::Duration;

use anyhow::Error;
use fairpost_proto::ids::{ExchangeId, Span, Timestamp};
use fairpost_witness::ledger::{MailOutcomeLookup as _, RecordedMailOutcome};
use fairpost_witness::records::is_erasable;
use metrics::{counter, describe_counter};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{info, warn};

use crate::host::shutdown::wait_for_shutdown;
use crate::host::{clock, ticker};
use crate::signing;
use crate::store::{LastSecureDeletion, Ledger};

/// Interval between checks for expired evidence.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between scans for exchanges without a verdict.
const UNDECIDED_SCAN_INTERVAL: Duration = Duration::from_secs(86_400);
/// How often per retention period deleted evidence is erased from the files, at most.
const MAX_ERASURES_PER_PERIOD: u64 = 30;
const MIN_ERASURE_INTERVAL: Duration = Duration::from_secs(2);
const ERASURE_RETRY_DELAY: Duration = Duration::from_secs(60);
/// How many exchanges are looked at in one step.
pub(crate) const BATCH_SIZE: usize = 256;

pub(crate) struct RetentionTask {
    ledger: Ledger,
    witness: Option<signing::store::Store>,
    retention: Span,
}

impl RetentionTask {
    /// Creates a task that deletes evidence older than `retention` from this ledger and witness store.
    pub(crate) const fn new(ledger: Ledger, witness: signing::store::Store, retention: Span) -> Self {
        Self { ledger, witness: Some(witness), retention }
    }

    /// The same for a ledger in the history store, which keeps no evidence from the witness store.
    pub(crate) const fn without_witness(ledger: Ledger, retention: Span) -> Self {
        Self { ledger, witness: None, retention }
    }

    /// Until `stop`, periodically deletes expired evidence from the databases, and erases it from their files.
    pub(crate) async fn run(self, mut stop: watch::Receiver<bool>) {
        let mut next_scan_at = Instant::now();
        loop {
            let mut result = tokio::select! {
                () = wait_for_shutdown(&mut stop) => return,
                result = Box::pin(self.drop_expired(BATCH_SIZE)) => result,
            };
            if result.is_ok()
                && next_scan_at <= Instant::now()
                && self.ledger.retention_time() > Timestamp::EPOCH
            {
                next_scan_at = Instant::now() + UNDECIDED_SCAN_INTERVAL.min(self.erasure_interval());
                result = self.drop_undecided(BATCH_SIZE).await;
            }
            if let Err(error) = result {
                // A warning is enough: after a failed write, the writer itself stops the server.
                warn!(%error, "failed to delete signed evidence whose retention period has ended");
            }
            let erase_and_wait = async {
                if let Err(error) = self.erase_if_needed(clock::now()).await {
                    warn!(%error, "failed to erase deleted evidence from the database files");
                    sleep(ERASURE_RETRY_DELAY.min(self.erasure_interval())).await;
                }
                sleep_until(ticker::next(CHECK_INTERVAL)).await;
            };
            tokio::select! {
                () = wait_for_shutdown(&mut stop) => return,
                () = Box::pin(erase_and_wait) => {}
            }
        }
    }

    fn erasure_interval(&self) -> Duration {
        Duration::from_millis(self.retention.millis() / MAX_ERASURES_PER_PERIOD).max(MIN_ERASURE_INTERVAL)
    }

    /// Rewrites the databases' files to erase deleted evidence, unless nothing was deleted since the last erasure, or
    /// that is too recent. Returns whether it did. The interval is measured by this server's clock, because an idle
    /// ledger's time does not advance, and erasing early does no harm.
    pub(crate) async fn erase_if_needed(&self, now: Timestamp) -> Result<bool, Error> {
        let last_erasure = self.ledger.erasure()?;
        // `kept_from` is the sequence of the first entry that may still have its evidence.
        let first_retained_by_witness =
            self.witness.as_ref().map_or(Ok(u64::MAX), signing::store::Store::kept_from)?;
        let first_retained = self.ledger.kept_from()?.min(first_retained_by_witness);
        let is_recent =
            Duration::from_millis(now.distance(last_erasure.began).millis()) < self.erasure_interval();
        if last_erasure.kept_from == first_retained || is_recent || !self.ledger.erase_dropped().await? {
            return Ok(false);
        }
        if let Some(witness) = &self.witness {
            witness.erase_dropped(&mut self.ledger.background_throttle()).await?;
        }
        self.ledger.put_erasure(LastSecureDeletion { began: now, kept_from: first_retained }).await?;
        info!("erased deleted evidence from the database files");
        Ok(true)
    }

    /// Deletes all expired evidence, about `batch_size` exchanges at a time, so that requests can use the ledger in
    /// between.
    pub(crate) async fn drop_expired(&self, batch_size: usize) -> Result<(), Error> {
        let (mut dropped, mut throttle) = (0_usize, self.ledger.background_throttle());
        let result = loop {
            match self.ledger.drop_due(self.retention, batch_size).await {
                Ok(progress) => {
                    dropped = dropped.saturating_add(progress.dropped);
                    counter!("fairpost_evidence_dropped_total").increment(progress.dropped as u64);
                    if !progress.more {
                        break Ok(());
                    }
                    throttle.pause().await;
                }
                Err(error) => break Err(error),
            }
        };
        if dropped > 0 {
            info!(dropped, "deleted signed evidence whose retention period has ended");
        }
        result?;
        // Now delete the witness database's evidence for the entries whose evidence the ledger has deleted.
        let Some(witness) = &self.witness else { return Ok(()) };
        let (mut sequence, first_retained) = (witness.kept_from()?, self.ledger.kept_from()?);
        while sequence < first_retained {
            let mut exchanges = Vec::new();
            while sequence < first_retained && exchanges.len() < batch_size {
                let block = self.ledger.block_once(sequence)?;
                exchanges.extend(block.iter().flat_map(|block| &block.leaves).map(|leaf| leaf.exchange));
                sequence = sequence.saturating_add(1);
            }
            let mut erasable = Vec::new();
            for exchange in exchanges {
                // Keep the evidence of a bundle whose own retention period still runs. `drop_undecided` deletes it
                // later.
                if bundle_retention(&self.ledger, witness, self.retention, &exchange)?
                    != Some(BundleRetention::Running)
                {
                    erasable.push(exchange);
                }
            }
            witness.drop_signed(&erasable, sequence).await?;
            if sequence < first_retained {
                throttle.pause().await;
            }
        }
        Ok(())
    }

    /// Deletes the witness store's evidence for exchanges without a verdict, once the retention period has passed since
    /// their deadline. Reads `batch_size` records at a time.
    pub(crate) async fn drop_undecided(&self, batch_size: usize) -> Result<(), Error> {
        let (now, Some(store)) = (self.ledger.retention_time(), &self.witness) else { return Ok(()) };
        for column in signing::store::Store::SIGNED {
            let mut next_key = Some(Vec::new());
            while let Some(first_key) = next_key {
                let (ledger, witness, retention) = (self.ledger.clone(), store.clone(), self.retention);
                let scan = spawn_blocking(move || {
                    let deadlines = witness.deadlines(column, &first_key, batch_size)?;
                    let (mut erasable, first_retained) = (Vec::new(), ledger.kept_from()?);
                    for (exchange, deadline) in deadlines.found {
                        // Evidence can arrive after its entry was erased, and `drop_expired` visits each entry only
                        // once.
                        let is_entry_erased =
                            |outcome: &RecordedMailOutcome| outcome.sequence < first_retained;
                        let is_due = match bundle_retention(&ledger, &witness, retention, &exchange)? {
                            Some(bundle_retention) => bundle_retention == BundleRetention::Ended,
                            None => {
                                is_erasable(deadline, retention, now)
                                    && ledger.standing(&exchange)?.as_ref().is_none_or(is_entry_erased)
                            }
                        };
                        if is_due {
                            erasable.push(exchange);
                        }
                    }
                    Ok::<_, Error>((erasable, deadlines.next))
                });
                // Barring a panic, joining fails only at shutdown.
                let Ok(scan_result) = scan.await else { return Ok(()) };
                let (erasable, next_batch_key) = scan_result?;
                if !erasable.is_empty() {
                    // `kept_from: 0` makes the next check erase the files, although the ledger has deleted nothing.
                    self.ledger
                        .put_erasure(LastSecureDeletion { kept_from: 0, ..self.ledger.erasure()? })
                        .await?;
                    store.drop_signed(&erasable, store.kept_from()?).await?;
                }
                next_key = next_batch_key;
            }
        }
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum BundleRetention {
    Running,
    Ended,
}

/// Whether the retention period of the exchange's stored bundle has ended, counted from the time of its
/// certified leaf. `None` if the caller must apply the ordinary rules: there is no bundle, or its period has ended but
/// it has no token, so that a later round may have replaced it.
fn bundle_retention(
    ledger: &Ledger,
    witness: &signing::store::Store,
    retention: Span,
    exchange: &ExchangeId,
) -> Result<Option<BundleRetention>, Error> {
    let certificate = witness.received_bundle(exchange)?;
    let Some(leaf) = certificate.map(|certificate| *certificate.leaf()) else { return Ok(None) };
    if !is_erasable(leaf.time, retention, ledger.retention_time()) {
        return Ok(Some(BundleRetention::Running));
    }
    Ok(ledger.token(exchange, leaf.verdict)?.map(|_| BundleRetention::Ended))
}

pub(crate) fn describe() {
    describe_counter!(
        "fairpost_evidence_dropped_total",
        "Exchanges whose signed evidence was deleted at the end of the retention period."
    );
    counter!("fairpost_evidence_dropped_total").absolute(0);
}
