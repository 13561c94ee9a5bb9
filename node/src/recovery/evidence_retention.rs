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
//! deletes them after the ledger does, and resumes after a crash (`what_the_ledger_drops_the_witness_store_drops_too`).
//! Exchanges without a verdict exist only in the witness store, and are kept until their deadline plus the retention
//! period. It scans for them at start-up and daily (`what_never_got_a_verdict_is_dropped_too`), in small batches
//! (`what_never_got_a_verdict_is_dropped_however_much_there_is`).
//!
//! Deleted data is then erased from both databases' files, along with unused X.509 certificates. That rewrites all
//! records, so it runs at most once per thirtieth of the retention period, even across restarts, and only if something
//! was deleted (`no_file_has_an_address_after_the_retention`).

use std::time::Duration;

use anyhow::Error;
use fairpost_proto::ids::{Span, Timestamp};
use fairpost_witness::records::is_erasable;
use metrics::{counter, describe_counter};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{info, warn};

use crate::host::shutdown::halted;
use crate::host::{clock, ticker};
use crate::ledger::{MailOutcomeLookup as _, RecordedMailOutcome};
use crate::signing;
use crate::store::{LastSecureDeletion, Ledger};

/// Interval between checks for expired evidence.
const EVERY: Duration = Duration::from_secs(1);
/// Interval between scans for exchanges without a verdict.
const UNDECIDED: Duration = Duration::from_secs(86_400);
/// How often per retention period what was dropped is erased, at most.
const ERASURES: u64 = 30;
/// The shortest pause between two erasures.
const SHORTEST_PAUSE: Duration = Duration::from_secs(2);
/// The pause after an erasure that failed.
const RETRY: Duration = Duration::from_secs(60);
/// How many exchanges are looked at in one step.
pub(crate) const STEP: usize = 256;

pub struct RetentionTask {
    ledger: Ledger,
    witness: Option<signing::store::Store>,
    retention: Span,
}

impl RetentionTask {
    /// Creates a task that deletes evidence older than `retention` from this ledger and witness store.
    pub const fn new(ledger: Ledger, witness: signing::store::Store, retention: Span) -> Self {
        Self { ledger, witness: Some(witness), retention }
    }

    /// The same for a ledger in the history store, which keeps no evidence from the witness store.
    pub(crate) const fn without_witness(ledger: Ledger, retention: Span) -> Self {
        Self { ledger, witness: None, retention }
    }

    pub async fn run(self, mut stop: watch::Receiver<bool>) {
        let mut next = Instant::now();
        loop {
            let mut dropped = tokio::select! {
                () = halted(&mut stop) => return,
                dropped = Box::pin(self.drop_due(STEP)) => dropped,
            };
            if dropped.is_ok() && next <= Instant::now() && self.ledger.retention_time() > Timestamp::EPOCH {
                next = Instant::now() + UNDECIDED.min(self.pause());
                dropped = self.drop_undecided(STEP).await;
            }
            if let Err(error) = dropped {
                // What the writer meets stops the node by itself.
                warn!(%error, "failed to delete signed evidence whose retention period has ended");
            }
            let erasing = async {
                if let Err(error) = self.erase_due(clock::now()).await {
                    warn!(%error, "failed to erase deleted evidence from the database files");
                    sleep(RETRY.min(self.pause())).await;
                }
                sleep_until(ticker::next(EVERY)).await;
            };
            tokio::select! {
                () = halted(&mut stop) => return,
                () = Box::pin(erasing) => {}
            }
        }
    }

    /// The time between two erasures.
    fn pause(&self) -> Duration {
        Duration::from_millis(self.retention.millis() / ERASURES).max(SHORTEST_PAUSE)
    }

    /// Erases deleted data from the files, unless the last erasure is too recent. Returns whether it did. This node's
    /// clock decides, since an idle ledger's time does not advance, and erasing early does no harm.
    pub(crate) async fn erase_due(&self, now: Timestamp) -> Result<bool, Error> {
        let last = self.ledger.erasure()?;
        let in_witness = self.witness.as_ref().map_or(Ok(u64::MAX), signing::store::Store::kept_from)?;
        let kept_from = self.ledger.kept_from()?.min(in_witness);
        let is_recent = Duration::from_millis(now.distance(last.began).millis()) < self.pause();
        if last.kept_from == kept_from || is_recent || !self.ledger.erase_dropped().await? {
            return Ok(false);
        }
        if let Some(witness) = &self.witness {
            witness.erase_dropped(&mut self.ledger.pace()).await?;
        }
        self.ledger.put_erasure(LastSecureDeletion { began: now, kept_from }).await?;
        info!("erased deleted evidence from the database files");
        Ok(true)
    }

    /// Deletes all expired evidence, about `most` exchanges at a time, so that requests can use the ledger in between.
    pub(crate) async fn drop_due(&self, most: usize) -> Result<(), Error> {
        let (mut dropped, mut pace) = (0_usize, self.ledger.pace());
        let ended = loop {
            match self.ledger.drop_due(self.retention, most).await {
                Ok(step) => {
                    dropped = dropped.saturating_add(step.dropped);
                    counter!("fairpost_evidence_dropped_total").increment(step.dropped as u64);
                    if !step.more {
                        break Ok(());
                    }
                    pace.rest().await;
                }
                Err(error) => break Err(error),
            }
        };
        if dropped > 0 {
            info!(dropped, "deleted signed evidence whose retention period has ended");
        }
        ended?;
        let Some(witness) = &self.witness else { return Ok(()) };
        let (mut next, end) = (witness.kept_from()?, self.ledger.kept_from()?);
        while next < end {
            let mut exchanges = Vec::new();
            while next < end && exchanges.len() < most {
                let block = self.ledger.block_once(next)?;
                exchanges.extend(block.iter().flat_map(|block| &block.leaves).map(|leaf| leaf.exchange));
                next = next.saturating_add(1);
            }
            witness.drop_signed(&exchanges, next).await?;
            if next < end {
                pace.rest().await;
            }
        }
        Ok(())
    }

    /// Deletes the witness store's evidence for exchanges without a verdict, once the retention period has passed since
    /// their deadline. Reads `most` records at a time.
    pub(crate) async fn drop_undecided(&self, most: usize) -> Result<(), Error> {
        let (now, Some(store)) = (self.ledger.retention_time(), &self.witness) else { return Ok(()) };
        for column in signing::store::Store::SIGNED {
            let mut next = Some(Vec::new());
            while let Some(from) = next {
                let (ledger, witness, retention) = (self.ledger.clone(), store.clone(), self.retention);
                let looked = spawn_blocking(move || {
                    let deadlines = witness.deadlines(column, &from, most)?;
                    let (mut due, kept) = (Vec::new(), ledger.kept_from()?);
                    for (exchange, deadline) in deadlines.found {
                        // Evidence can arrive after its entry was erased, and `drop_due` visits each entry only once.
                        let is_over = |last: &RecordedMailOutcome| last.sequence < kept;
                        if is_erasable(deadline, retention, now)
                            && ledger.standing(&exchange)?.as_ref().is_none_or(is_over)
                        {
                            due.push(exchange);
                        }
                    }
                    Ok::<_, Error>((due, deadlines.next))
                });
                // The process ends if it can't be joined.
                let Ok(looked) = looked.await else { return Ok(()) };
                let (due, after) = looked?;
                if !due.is_empty() {
                    self.ledger
                        .put_erasure(LastSecureDeletion { kept_from: 0, ..self.ledger.erasure()? })
                        .await?;
                    store.drop_signed(&due, store.kept_from()?).await?;
                }
                next = after;
            }
        }
        Ok(())
    }
}

pub fn describe() {
    describe_counter!(
        "fairpost_evidence_dropped_total",
        "Exchanges whose signed evidence was deleted at the end of the retention period."
    );
    counter!("fairpost_evidence_dropped_total").absolute(0);
}
