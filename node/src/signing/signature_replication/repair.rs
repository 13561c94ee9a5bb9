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
//! retried with backoff, since other members may be down.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::ids::{ExchangeId, Timestamp};
use futures::future::join_all;
use tokio::time::{sleep_until, timeout};
use tracing::{info, warn};

use super::{Inner, MissingProofs, metrics};
use crate::host::proof_loss::ProofLoss;
use crate::host::{background_work, ticker};
use crate::ledger::MailOutcomeLookup as _;
use crate::members::PeerRpcClient;
use crate::messages::TOKENS;
use crate::signing;
use crate::signing::collect_signature_shares::SignatureShareCollector;
use crate::store::{self, without_caching};

/// Interval between scans.
const EVERY: Duration = Duration::from_secs(1);
/// How many scans the scanner stays behind the end of the ledger.
const BEHIND: usize = 4;
/// How many entries are read at a time.
const ENTRIES: u64 = 256;
/// Maximum number of incomplete exchanges tracked. At this limit the scan pauses.
const KEPT: usize = 64 * 1024;
/// For how many of them something is done at a time.
const AT_ONCE: usize = 8 * TOKENS;
/// How many are asked for, certified, or have their tokens made in one step.
const STEP: usize = 32;
/// How long that may take for one, and for all.
const TRY: Duration = Duration::from_secs(3);
const TRY_ALL: Duration = Duration::from_secs(10);
/// How long a member waits for the one before it to assemble a token.
const TURN: Duration = Duration::from_secs(2);
/// The longest pause.
const LONGEST: Duration = Duration::from_secs(60);
/// Number of scans between writes of the watermark.
const WRITTEN: u32 = 10;

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Ledger(#[from] store::Error),
    #[error(transparent)]
    Witness(#[from] signing::Error),
}

/// An exchange that can't be proved from here.
struct Lacking {
    /// The entry that decided it.
    sequence: u64,
    time: Timestamp,
    since: Instant,
    /// When something is done about it.
    due: Instant,
    pause: Duration,
    lack: Lack,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Lack {
    Nothing,
    /// A token is here that is yet to be checked.
    Check,
    Token,
    Certificate,
}

pub(super) struct MissingSignatureScanner {
    inner: Arc<Inner>,
    index: u16,
    members: Arc<dyn PeerRpcClient>,
    collector: SignatureShareCollector,
    witness: signing::SigningHandle,
    /// Which of the ledger's databases it looks at.
    database: u32,
    /// The next entry to look at.
    next: u64,
    /// The ledger's last entry at each of the last looks.
    last: VecDeque<u64>,
    written: u64,
    lacking: BTreeMap<ExchangeId, Lacking>,
}

impl MissingSignatureScanner {
    pub(super) const fn new(
        inner: Arc<Inner>,
        index: u16,
        members: Arc<dyn PeerRpcClient>,
        collector: SignatureShareCollector,
        witness: signing::SigningHandle,
    ) -> Self {
        Self {
            inner,
            index,
            members,
            collector,
            witness,
            database: 0,
            next: 1,
            last: VecDeque::new(),
            written: 1,
            lacking: BTreeMap::new(),
        }
    }

    /// Scans periodically until the future is dropped.
    pub(super) async fn run(mut self) {
        for look in 1_u32.. {
            sleep_until(ticker::next(EVERY)).await;
            let looked = async {
                self.look().await?;
                self.get().await?;
                if look % WRITTEN == 0 { self.write().await } else { Ok(()) }
            };
            if let Err(error) = looked.await {
                warn!(%error, "failed to scan this server's delivery records for missing proofs; will retry");
            }
            let missing = || self.lacking.values().filter(|lacking| lacking.lack != Lack::Check);
            let oldest = missing().map(|lacking| lacking.since.elapsed()).max();
            metrics::oldest_missing(oldest.unwrap_or_default());
            let lost = missing().filter(|lacking| lacking.lack == Lack::Certificate);
            let lost =
                lost.map(|lacking| ProofLoss::one(lacking.time)).fold(ProofLoss::default(), ProofLoss::plus);
            *self.inner.missing.lock() = MissingProofs { all: missing().count() as u64, lost };
        }
    }

    /// Goes on through the ledger, up to where it ended at the last look.
    async fn look(&mut self) -> Result<(), Error> {
        let (database, from) = self.inner.ledger.proved_from()?;
        // The watermark counts on the certificates in the witness database.
        let from = if self.witness.has_lost_store() { 1 } else { from };
        if database != self.database {
            // What came with a snapshot came without tokens, and without certificates.
            (self.database, self.next, self.written) = (database, from, from);
            self.lacking.clear();
        }
        let end = self.inner.ledger.state().sequence;
        self.last.push_back(end);
        if self.last.len() <= BEHIND {
            return Ok(());
        }
        let settled = self.last.pop_front().unwrap_or_default().min(end);
        let mut pace = self.inner.ledger.pace();
        while self.next <= settled && self.lacking.len() < KEPT {
            let end = settled.min(self.next + ENTRIES - 1);
            let (inner, witness, next) = (Arc::clone(&self.inner), self.witness.clone(), self.next);
            let scan = move || lacking(&inner, &witness, next, end);
            let found = background_work::spawn_for(settled - next, scan).await;
            // Without a thread, the next look starts at the same entry.
            let Ok(found) = found else { return Ok(()) };
            let now = Instant::now();
            let new = |sequence, time| Lacking {
                sequence,
                time,
                since: now,
                due: now + EVERY,
                pause: EVERY,
                lack: Lack::Token,
            };
            self.lacking
                .extend(found?.into_iter().map(|(sequence, time, exchange)| (exchange, new(sequence, time))));
            self.next = end + 1;
            if self.next <= settled {
                pace.rest().await;
            }
        }
        Ok(())
    }

    async fn get(&mut self) -> Result<(), Error> {
        let began = Instant::now();
        let due = self.lacking.iter().filter(|(_, lacking)| lacking.due <= began);
        // Members begin with different ones, so that no token is made twice.
        let mut due: Vec<_> =
            due.map(|(exchange, lacking)| (self.rank(lacking), lacking.due, *exchange)).collect();
        due.sort_unstable();
        let due: Vec<ExchangeId> = due.into_iter().map(|(_, _, exchange)| exchange).take(AT_ONCE).collect();
        let (mut pace, mut absent) = (self.inner.ledger.pace(), BTreeSet::new());
        // What is not reached comes first the next time.
        for step in due.chunks(STEP).take_while(|_| began.elapsed() < TRY_ALL) {
            self.step(step, &mut absent).await?;
            pace.rest().await;
        }
        Ok(())
    }

    async fn step(&mut self, due: &[ExchangeId], absent: &mut BTreeSet<u16>) -> Result<(), Error> {
        let tokens = self.sort(due)?.into_iter().filter(|(_, lack)| *lack == Lack::Token);
        let tokens: Vec<ExchangeId> = tokens.map(|(exchange, _)| exchange).collect();
        if !tokens.is_empty() {
            self.ask(&tokens, absent).await?;
        }
        let left = self.sort(due)?;
        let (witness, collector) = (&self.witness, &self.collector);
        let tries = left.iter().map(async |(exchange, lack)| match lack {
            Lack::Certificate => drop(timeout(TRY, witness.certified(exchange)).await),
            Lack::Token if self.is_its_turn(exchange) => drop(timeout(TRY, collector.token(exchange)).await),
            Lack::Token | Lack::Nothing | Lack::Check => {}
        });
        join_all(tries.collect::<Vec<_>>()).await;
        // What was not done, for whatever reason, is tried again.
        self.sort(due)?;
        for exchange in due {
            if let Some(lacking) = self.lacking.get_mut(exchange) {
                lacking.due = Instant::now() + lacking.pause;
                lacking.pause = (lacking.pause * 2).min(LONGEST);
            }
        }
        Ok(())
    }

    /// What these lack, of those that lack anything; the others are done with.
    fn sort(&mut self, exchanges: &[ExchangeId]) -> Result<Vec<(ExchangeId, Lack)>, Error> {
        let mut all = Vec::new();
        for exchange in exchanges {
            let lack = without_caching(|| lack(&self.inner, &self.witness, exchange))?;
            if lack == Lack::Nothing {
                self.lacking.remove(exchange);
            } else if let Some(lacking) = self.lacking.get_mut(exchange) {
                lacking.lack = lack;
                all.push((*exchange, lack));
            }
        }
        Ok(all)
    }

    /// Asks all others for these tokens. Adds those that don't answer to `absent`, which are not asked.
    async fn ask(&self, exchanges: &[ExchangeId], absent: &mut BTreeSet<u16>) -> Result<(), Error> {
        let members = 0..self.inner.view.quorum().n() as u16;
        let asked =
            members.filter(|member| *member != self.index && !absent.contains(member)).map(|member| {
                let answer = self.members.tokens(member, exchanges.to_vec());
                async move { (member, answer.await) }
            });
        let handle = super::ReplicationHandle(Arc::clone(&self.inner));
        for (member, answer) in join_all(asked).await {
            match answer {
                Ok(copies) => handle.ingest(member, copies)?,
                Err(_) => drop(absent.insert(member)),
            }
        }
        Ok(())
    }

    /// Whether it is this member's turn to make the token: the first one's is at once, another one's for each entry.
    fn is_its_turn(&self, exchange: &ExchangeId) -> bool {
        self.lacking.get(exchange).is_some_and(|lacking| lacking.since.elapsed() >= TURN * self.rank(lacking))
    }

    /// How many members have their turn before this one.
    fn rank(&self, lacking: &Lacking) -> u32 {
        let n = self.inner.view.quorum().n() as u64;
        ((u64::from(self.index) + n - lacking.sequence % n) % n) as u32
    }

    /// Writes down up to where nothing is missing.
    async fn write(&mut self) -> Result<(), Error> {
        let first = self.lacking.values().map(|lacking| lacking.sequence).min().unwrap_or(self.next);
        if first > self.written && !self.witness.has_lost_store() {
            self.inner.ledger.put_proved_from(self.database, first).await?;
            if self.written == 1 {
                info!(
                    entries = first - 1,
                    "background check found no missing signatures: this server has a complete proof of every \
                     mail outcome in the log entries checked so far"
                );
            }
            self.written = first;
        }
        Ok(())
    }
}

/// The exchanges of these entries that lack anything, and where and when each was decided.
fn lacking(
    inner: &Inner,
    witness: &signing::SigningHandle,
    from: u64,
    to: u64,
) -> Result<Vec<(u64, Timestamp, ExchangeId)>, Error> {
    let (ledger, mut found) = (&inner.ledger, Vec::new());
    let kept = ledger.kept_from()?;
    for sequence in from..=to {
        let Some(block) = ledger.block_once(sequence)? else { continue };
        let uncertified = if sequence < kept { Vec::new() } else { witness.uncertified_in(&block)? };
        for (place, leaf) in block.leaves.iter().enumerate() {
            if uncertified.contains(&place) || ledger.token(&leaf.exchange, leaf.verdict)?.is_none() {
                // A later round may have taken its place: that has its own entry.
                let last = ledger.standing(&leaf.exchange)?;
                if last.is_some_and(|last| last.sequence == sequence) {
                    found.push((sequence, leaf.time, leaf.exchange));
                }
            }
        }
    }
    Ok(found)
}

/// What an exchange lacks to be proved from here alone.
fn lack(inner: &Inner, witness: &signing::SigningHandle, exchange: &ExchangeId) -> Result<Lack, Error> {
    let Some(last) = inner.ledger.standing(exchange)? else { return Ok(Lack::Nothing) };
    let has_token = inner.ledger.token(exchange, last.verdict)?.is_some();
    Ok(if !has_token && inner.pending.has(exchange, last.verdict) {
        Lack::Check
    } else if !has_token && witness.is_of_earlier_epoch(exchange)? {
        Lack::Nothing
    } else if !has_token {
        Lack::Token
    } else if witness.can_show(&last)? {
        Lack::Nothing
    } else {
        Lack::Certificate
    })
}
