//! Scans the ledger for exchanges that this server cannot prove alone, and fetches what is missing.
//!
//! # Specification
//!
//! The scan starts at the watermark, and stays a few seconds behind the end of the ledger, where tokens arrive by
//! themselves. An exchange is incomplete if it lacks its token, or lacks its quorum certificate while its evidence is
//! retained. Tokens are requested first, in one batch per member. If no member has one, because its collector crashed,
//! the members take turns at making it. Members whose version lacks the batch call are asked for tokens or shares in
//! the usual way. Certificates are requested as if a client were waiting.
//!
//! The scan works in small steps, and pauses between them while the cluster is deciding new verdicts. Failures are
//! retried with backoff, since other members may be down. Direct rounds take over after a few failures.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_witness::ledger::MailOutcomeLookup as _;
use futures::future::join_all;
use tokio::time::{sleep_until, timeout};
use tracing::{info, warn};

use super::{Inner, MissingProofs, RepairFallback, metrics};
use crate::host::proof_loss::ProofLoss;
use crate::host::{background_work, ticker};
use crate::members::PeerRpcClient;
use crate::messages::TOKENS;
use crate::signing;
use crate::signing::collect_signature_shares::SignatureShareCollector;
use crate::store::{self, without_caching};

const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// How many scans the scanner stays behind the end of the ledger.
const LAG_IN_SCANS: usize = 4;
const ENTRIES_PER_READ: u64 = 256;
/// Maximum number of incomplete exchanges tracked. At this limit the scan pauses.
const MAX_INCOMPLETE_PROOFS: usize = 64 * 1024;
const MAX_REPAIRS_PER_SCAN: usize = 8 * TOKENS;
/// How many exchanges are repaired concurrently.
const REPAIR_CHUNK_SIZE: usize = 32;
/// The timeout for getting one exchange's quorum certificate or token.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(3);
/// After this time, further chunks are left for the next scan.
const REPAIR_TIME_PER_SCAN: Duration = Duration::from_secs(10);
/// How long a member waits for the one before it to assemble a token.
const TURN_DURATION: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// The backoff from which an exchange gets a driver: after four failed attempts.
const DRIVER_BACKOFF: Duration = Duration::from_secs(16);
const SCANS_PER_WATERMARK: u64 = 10;

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Ledger(#[from] store::Error),
    #[error(transparent)]
    Witness(#[from] signing::Error),
}

/// An exchange that can't be proved from here.
struct IncompleteProof {
    /// The entry that decided it.
    sequence: u64,
    decided_at: Timestamp,
    detected_at: Instant,
    retry_at: Instant,
    backoff: Duration,
    missing_part: MissingPart,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum MissingPart {
    Nothing,
    /// A token is here that is yet to be checked.
    Verification,
    Token,
    Certificate,
}

pub(super) struct MissingSignatureScanner {
    inner: Arc<Inner>,
    index: u16,
    members: Arc<dyn PeerRpcClient>,
    collector: SignatureShareCollector,
    witness: signing::SigningHandle,
    repair_fallback: Option<RepairFallback>,
    /// The generation of the ledger being scanned, which changes when a snapshot replaces it.
    ledger_generation: u32,
    next_to_scan: u64,
    /// The ledger's last sequence at each of the recent scans.
    recent_ledger_ends: VecDeque<u64>,
    stored_watermark: u64,
    incomplete_proofs: BTreeMap<ExchangeId, IncompleteProof>,
}

impl MissingSignatureScanner {
    pub(super) const fn new(
        inner: Arc<Inner>,
        index: u16,
        members: Arc<dyn PeerRpcClient>,
        collector: SignatureShareCollector,
        witness: signing::SigningHandle,
        repair_fallback: Option<RepairFallback>,
    ) -> Self {
        Self {
            inner,
            index,
            members,
            collector,
            witness,
            repair_fallback,
            ledger_generation: 0,
            next_to_scan: 1,
            recent_ledger_ends: VecDeque::new(),
            stored_watermark: 1,
            incomplete_proofs: BTreeMap::new(),
        }
    }

    /// Scans periodically until the future is dropped.
    pub(super) async fn run(mut self) {
        for scan_count in 1..=u64::MAX {
            sleep_until(ticker::next(SCAN_INTERVAL)).await;
            let scan_and_repair = async {
                self.scan().await?;
                self.repair().await?;
                if scan_count % SCANS_PER_WATERMARK == 0 { self.store_watermark().await } else { Ok(()) }
            };
            if let Err(error) = scan_and_repair.await {
                warn!(%error, "failed to scan this server's delivery records for missing proofs; will retry");
            }
            let missing = || {
                self.incomplete_proofs
                    .values()
                    .filter(|proof| proof.missing_part != MissingPart::Verification)
            };
            let oldest = missing().map(|proof| proof.detected_at.elapsed()).max();
            metrics::set_oldest_missing(oldest.unwrap_or_default());
            let lost = missing().filter(|proof| proof.missing_part == MissingPart::Certificate);
            let lost = lost
                .map(|proof| ProofLoss::one(proof.decided_at))
                .fold(ProofLoss::default(), ProofLoss::plus);
            *self.inner.missing_proofs.lock() = MissingProofs { all: missing().count() as u64, lost };
        }
    }

    /// Continues the search for incomplete proofs, up to where the ledger ended [`LAG_IN_SCANS`] scans ago.
    async fn scan(&mut self) -> Result<(), Error> {
        let (generation, watermark) = self.inner.ledger.proved_from()?;
        // The watermark relies on the certificates in the witness database, so rescan everything if that is lost.
        let watermark = if self.witness.has_lost_store() { 1 } else { watermark };
        if generation != self.ledger_generation {
            // A snapshot brings neither tokens nor certificates, so start again at the new ledger's watermark.
            (self.ledger_generation, self.next_to_scan, self.stored_watermark) =
                (generation, watermark, watermark);
            self.incomplete_proofs.clear();
        }
        let ledger_end = self.inner.ledger.state().sequence;
        self.recent_ledger_ends.push_back(ledger_end);
        if self.recent_ledger_ends.len() <= LAG_IN_SCANS {
            return Ok(());
        }
        let scan_end = self.recent_ledger_ends.pop_front().unwrap_or_default().min(ledger_end);
        let mut throttle = self.inner.ledger.background_throttle();
        while self.next_to_scan <= scan_end && self.incomplete_proofs.len() < MAX_INCOMPLETE_PROOFS {
            let chunk_end = scan_end.min(self.next_to_scan + ENTRIES_PER_READ - 1);
            let (inner, witness, next) = (Arc::clone(&self.inner), self.witness.clone(), self.next_to_scan);
            let scan = move || find_incomplete(&inner, &witness, next, chunk_end);
            let scan_result = background_work::spawn_for(scan_end - next, scan).await;
            // If the background thread has failed, the next scan starts at the same entry.
            let Ok(scan_result) = scan_result else { return Ok(()) };
            let now = Instant::now();
            let incomplete_proof = |sequence, time| IncompleteProof {
                sequence,
                decided_at: time,
                detected_at: now,
                retry_at: now + SCAN_INTERVAL,
                backoff: SCAN_INTERVAL,
                missing_part: MissingPart::Token,
            };
            self.incomplete_proofs.extend(
                scan_result?
                    .into_iter()
                    .map(|(sequence, time, exchange)| (exchange, incomplete_proof(sequence, time))),
            );
            self.next_to_scan = chunk_end + 1;
            if self.next_to_scan <= scan_end {
                throttle.pause().await;
            }
        }
        Ok(())
    }

    /// Fetches the missing parts of the proofs whose backoff has ended.
    async fn repair(&mut self) -> Result<(), Error> {
        let started_at = Instant::now();
        let candidates = self.incomplete_proofs.iter().filter(|(_, proof)| proof.retry_at <= started_at);
        // Members begin with different exchanges, so that no token is made twice.
        let mut candidates: Vec<_> =
            candidates.map(|(exchange, proof)| (self.rank(proof), proof.retry_at, *exchange)).collect();
        candidates.sort_unstable();
        let candidates: Vec<ExchangeId> =
            candidates.into_iter().map(|(_, _, exchange)| exchange).take(MAX_REPAIRS_PER_SCAN).collect();
        let (mut throttle, mut unresponsive_members) =
            (self.inner.ledger.background_throttle(), BTreeSet::new());
        // Exchanges for which time runs out keep their retry time, so they come first within their rank next time.
        for chunk in
            candidates.chunks(REPAIR_CHUNK_SIZE).take_while(|_| started_at.elapsed() < REPAIR_TIME_PER_SCAN)
        {
            self.repair_chunk(chunk, &mut unresponsive_members).await?;
            throttle.pause().await;
        }
        Ok(())
    }

    async fn repair_chunk(
        &mut self,
        exchanges: &[ExchangeId],
        unresponsive_members: &mut BTreeSet<u16>,
    ) -> Result<(), Error> {
        let without_token =
            self.recheck(exchanges)?.into_iter().filter(|(_, part)| *part == MissingPart::Token);
        let without_token: Vec<ExchangeId> = without_token.map(|(exchange, _)| exchange).collect();
        if !without_token.is_empty() {
            self.request_tokens(&without_token, unresponsive_members).await?;
        }
        let still_incomplete = self.recheck(exchanges)?;
        let (witness, collector) = (&self.witness, &self.collector);
        let attempts = still_incomplete.iter().map(async |(exchange, part)| match part {
            MissingPart::Certificate => drop(timeout(REPAIR_TIMEOUT, witness.certified(exchange)).await),
            MissingPart::Token if self.is_own_turn(exchange) => {
                drop(timeout(REPAIR_TIMEOUT, collector.token(exchange)).await)
            }
            MissingPart::Token | MissingPart::Nothing | MissingPart::Verification => {}
        });
        join_all(attempts.collect::<Vec<_>>()).await;
        // Proofs that are still incomplete, for whatever reason, are retried with backoff.
        self.recheck(exchanges)?;
        for exchange in exchanges {
            if let Some(proof) = self.incomplete_proofs.get_mut(exchange) {
                if let Some(repair_fallback) =
                    self.repair_fallback.as_ref().filter(|_| proof.backoff >= DRIVER_BACKOFF)
                {
                    repair_fallback(*exchange);
                }
                proof.retry_at = Instant::now() + proof.backoff;
                proof.backoff = (proof.backoff * 2).min(MAX_BACKOFF);
            }
        }
        Ok(())
    }

    /// Returns what the proofs of these exchanges still lack, and stops tracking the complete ones.
    fn recheck(&mut self, exchanges: &[ExchangeId]) -> Result<Vec<(ExchangeId, MissingPart)>, Error> {
        let mut still_incomplete = Vec::new();
        for exchange in exchanges {
            let part = without_caching(|| missing_part(&self.inner, &self.witness, exchange))?;
            if part == MissingPart::Nothing {
                self.incomplete_proofs.remove(exchange);
            } else if let Some(proof) = self.incomplete_proofs.get_mut(exchange) {
                proof.missing_part = part;
                still_incomplete.push((*exchange, part));
            }
        }
        Ok(still_incomplete)
    }

    /// Requests these tokens from the other members. Skips `unresponsive_members`, and adds those whose call fails.
    async fn request_tokens(
        &self,
        exchanges: &[ExchangeId],
        unresponsive_members: &mut BTreeSet<u16>,
    ) -> Result<(), Error> {
        let members = 0..self.inner.view.quorum().n() as u16;
        let calls = members
            .filter(|member| *member != self.index && !unresponsive_members.contains(member))
            .map(|member| {
                let response = self.members.tokens(member, exchanges.to_vec());
                async move { (member, response.await) }
            });
        let handle = super::ReplicationHandle(Arc::clone(&self.inner));
        for (member, response) in join_all(calls).await {
            match response {
                Ok(tokens) => handle.ingest(member, tokens)?,
                Err(_) => drop(unresponsive_members.insert(member)),
            }
        }
        Ok(())
    }

    /// Whether this server's turn to make the token has come. The order of the members rotates with the entry.
    fn is_own_turn(&self, exchange: &ExchangeId) -> bool {
        self.incomplete_proofs
            .get(exchange)
            .is_some_and(|proof| proof.detected_at.elapsed() >= TURN_DURATION * self.rank(proof))
    }

    /// How many members have their turn before this one.
    fn rank(&self, proof: &IncompleteProof) -> u32 {
        let n = self.inner.view.quorum().n() as u64;
        ((u64::from(self.index) + n - proof.sequence % n) % n) as u32
    }

    /// Stores the watermark: the first entry that may have an incomplete proof.
    async fn store_watermark(&mut self) -> Result<(), Error> {
        let watermark =
            self.incomplete_proofs.values().map(|proof| proof.sequence).min().unwrap_or(self.next_to_scan);
        if watermark > self.stored_watermark && !self.witness.has_lost_store() {
            self.inner.ledger.put_proved_from(self.ledger_generation, watermark).await?;
            if self.stored_watermark == 1 {
                info!(
                    entries = watermark - 1,
                    "background check found no missing signatures: this server has a complete proof of every \
                     mail outcome in the log entries checked so far"
                );
            }
            self.stored_watermark = watermark;
        }
        Ok(())
    }
}

/// The exchanges in these entries that lack a token or a quorum certificate, each with its verdict's sequence and time.
fn find_incomplete(
    inner: &Inner,
    witness: &signing::SigningHandle,
    from: u64,
    to: u64,
) -> Result<Vec<(u64, Timestamp, ExchangeId)>, Error> {
    let (ledger, mut incomplete) = (&inner.ledger, Vec::new());
    let first_with_evidence = ledger.kept_from()?;
    for sequence in from..=to {
        let Some(block) = ledger.block_once(sequence)? else { continue };
        let uncertified =
            if sequence < first_with_evidence { Vec::new() } else { witness.uncertified_in(&block)? };
        for (leaf_index, leaf) in block.leaves.iter().enumerate() {
            if uncertified.contains(&leaf_index) || ledger.token(&leaf.exchange, leaf.verdict)?.is_none() {
                // Skip a leaf that a later round has superseded: that round's entry is scanned too.
                let latest_outcome = ledger.standing(&leaf.exchange)?;
                if latest_outcome.is_some_and(|latest_outcome| latest_outcome.sequence == sequence) {
                    incomplete.push((sequence, leaf.time, leaf.exchange));
                }
            }
        }
    }
    Ok(incomplete)
}

/// What this server lacks to prove an exchange's verdict without other members.
fn missing_part(
    inner: &Inner,
    witness: &signing::SigningHandle,
    exchange: &ExchangeId,
) -> Result<MissingPart, Error> {
    let Some(latest_outcome) = inner.ledger.standing(exchange)? else { return Ok(MissingPart::Nothing) };
    let has_token = inner.ledger.token(exchange, latest_outcome.verdict)?.is_some();
    Ok(if witness.is_settled_by_bundle(exchange)? {
        MissingPart::Nothing
    } else if !has_token && inner.pending.has(exchange, latest_outcome.verdict) {
        MissingPart::Verification
    } else if !has_token && witness.is_of_earlier_epoch(exchange)? {
        MissingPart::Nothing
    } else if !has_token {
        MissingPart::Token
    } else if witness.can_show(&latest_outcome)? {
        MissingPart::Nothing
    } else {
        MissingPart::Certificate
    })
}
