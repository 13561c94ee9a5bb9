//! Replicates every token to every server, so that a sender can get its proof from any surviving one.
//!
//! # Specification
//!
//! The server that makes a token sends it to all other members, in batches (`broadcast`). Received tokens wait in
//! memory (`pending`) and are verified in batches (`verification`). A pending token that somebody requests is verified
//! immediately.
//!
//! A token can be missed because a server was down or its buffer full, or because it predates replication. A scan of
//! the ledger finds those (`repair`): once in full, then incrementally. It also finds missing quorum certificates,
//! which a proof needs too.
//!
//! # Guarantees
//!
//! - Only the cluster's signature is accepted as a token, whoever sent it, and an invalid one cannot displace a valid
//!   one (`signing::tests`, `a_wrong_copy_keeps_no_right_one_out`).
//! - A token made by one member soon reaches all (`each_token_is_soon_on_every_member`), including those that were down
//!   (`who_was_away_gets_what_it_missed`).
//! - The memory that members can occupy is bounded (`pending`).

mod broadcast;
pub mod metrics;
mod pending;
mod repair;
mod verification;

use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::threshold_signing::Token;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::sleep_until;
use tracing::{debug, warn};

use super::collect_signature_shares::SignatureShareCollector;
use super::misbehavior;
use super::own_shares::OwnShares;
use crate::host::proof_loss::ProofLoss;
use crate::host::shutdown::halted;
use crate::host::{background_work, ticker};
use crate::ledger::MailOutcomeLookup as _;
use crate::members::PeerRpcClient;
use crate::messages::ReplicatedThresholdSignature;
use crate::signing;
use crate::store::{self, Ledger, StoredVotes, VerifiedThresholdSignature};
use pending::VerificationQueue;
use repair::MissingSignatureScanner;
use verification::{Senders, VerificationResult};

/// Maximum number of tokens queued for broadcast. A member that misses one requests it.
const QUEUE: usize = 16 * 1024;
const SUMMARIZE_EVERY: Duration = Duration::from_secs(5);

struct Inner {
    view: Arc<View>,
    ledger: Ledger,
    blame: misbehavior::MisbehaviorReporter,
    pending: VerificationQueue,
    own: Arc<OwnShares>,
    made: mpsc::Sender<ReplicatedThresholdSignature>,
    missing: parking_lot::Mutex<MissingProofs>,
}

/// How many verdicts this server can't prove alone.
#[derive(Clone, Copy, Debug, Default)]
pub struct MissingProofs {
    pub all: u64,
    /// Those whose quorum certificate the other members have not supplied when asked.
    pub lost: ProofLoss,
}

/// Looks up tokens, and accepts new ones for replication or verification.
#[derive(Clone)]
pub struct ReplicationHandle(Arc<Inner>);

impl ReplicationHandle {
    pub fn missing(&self) -> MissingProofs {
        *self.0.missing.lock()
    }

    /// Whether a token for this verdict is here, verified or not.
    pub fn has(&self, exchange: &ExchangeId, verdict: Verdict) -> Result<bool, store::Error> {
        Ok(self.0.pending.has(exchange, verdict) || self.0.ledger.token(exchange, verdict)?.is_some())
    }

    /// The token for this verdict, if it is here. A pending token is verified immediately.
    pub async fn token(
        &self,
        exchange: &ExchangeId,
        verdict: Verdict,
    ) -> Result<Option<VerifiedThresholdSignature>, store::Error> {
        let held = self.0.ledger.token(exchange, verdict)?;
        if held.is_some() || !self.0.pending.has(exchange, verdict) {
            return Ok(held);
        }
        let (inner, copies) = (Arc::clone(&self.0), self.0.pending.of(exchange));
        // It is not joined only where the process ends.
        let Ok(checked) = spawn_blocking(move || verification::check(&inner.own, copies)).await else {
            return Ok(None);
        };
        let is_asked = |(id, of, _): &&(ExchangeId, Verdict, Token)| id == exchange && *of == verdict;
        let right = checked.right.iter().find(is_asked).map(|(_, _, token)| *token);
        match (self.0.settle(checked).await, right) {
            // Whoever asks gets it all the same.
            (Err(store::Error::NoRoom { .. }), Some(token)) => {
                self.0.ledger.put_token(exchange, verdict, &token).await.map(Some)
            }
            (Err(store::Error::NoRoom { .. }), None) => Ok(None),
            (settled, _) => settled.and_then(|()| self.0.ledger.token(exchange, verdict)),
        }
    }

    /// Queues a token that this server has assembled for broadcast to the other members.
    pub fn made(&self, exchange: &ExchangeId, verdict: Verdict, token: &Token) {
        let copy = ReplicatedThresholdSignature { exchange: *exchange, verdict, token: token.to_bytes() };
        if self.0.made.try_send(copy).is_err() {
            debug!(%exchange, "the queue for replicating threshold signatures is full: the other members \
                will fetch the dropped ones later");
        }
    }

    /// Stores a verified token that was assembled elsewhere, and broadcasts it to the other members.
    pub async fn keep(
        &self,
        exchange: &ExchangeId,
        verdict: Verdict,
        token: &Token,
    ) -> Result<(), store::Error> {
        if self.0.ledger.token(exchange, verdict)?.is_none() {
            self.0.ledger.put_token(exchange, verdict, token).await?;
            self.made(exchange, verdict, token);
        }
        Ok(())
    }

    /// Queues tokens from member `from` for later verification.
    pub fn ingest(&self, from: u16, copies: Vec<ReplicatedThresholdSignature>) -> Result<(), store::Error> {
        for copy in copies {
            if self.0.ledger.token(&copy.exchange, copy.verdict)?.is_none()
                && !self.0.pending.insert(from, copy)
            {
                debug!(
                    from,
                    "too many threshold signatures from this member are awaiting verification: dropping \
                     one, to be fetched later"
                );
            }
        }
        Ok(())
    }

    /// Verifies all pending tokens without pausing, and stores the valid ones. For callers about to read every token.
    pub async fn check_all(&self) -> Result<(), store::Error> {
        let all = self.0.pending.all();
        for copies in all.chunks(verification::TOGETHER) {
            let (own, copies) = (Arc::clone(&self.0.own), copies.to_vec());
            let checked =
                background_work::spawn_for(all.len() as u64, move || verification::check(&own, copies));
            // What stays unchecked here is checked by the task.
            let Ok(checked) = checked.await else { return Ok(()) };
            self.0.settle(checked).await?;
        }
        Ok(())
    }

    /// The stored tokens for the current verdicts of these exchanges.
    pub fn held(&self, exchanges: &[ExchangeId]) -> Result<Vec<ReplicatedThresholdSignature>, store::Error> {
        let ledger = &self.0.ledger;
        let mut copies = Vec::new();
        for exchange in exchanges {
            if let Some(last) = ledger.standing(exchange)?
                && let Some(token) = ledger.token(exchange, last.verdict)?
            {
                copies.push(ReplicatedThresholdSignature {
                    exchange: *exchange,
                    verdict: last.verdict,
                    token: token.to_bytes(),
                });
            }
        }
        Ok(copies)
    }
}

impl Inner {
    /// Stores the valid tokens, and blames the senders of the others.
    async fn settle(&self, checked: VerificationResult) -> Result<(), store::Error> {
        let VerificationResult { right, wrong, all } = checked;
        for (from, ReplicatedThresholdSignature { exchange, verdict, token }) in wrong {
            self.blame.share(from, &exchange, verdict, &token);
        }
        if !right.is_empty() {
            self.ledger.put_tokens(&right).await?;
            metrics::copied(right.len());
        }
        // Only now: meanwhile whoever asks finds them here.
        self.pending.remove(&all);
        Ok(())
    }
}

/// Runs the broadcast, verification and repair of tokens.
pub struct ReplicationTask {
    inner: Arc<Inner>,
    made: mpsc::Receiver<ReplicatedThresholdSignature>,
    index: u16,
    members: Arc<dyn PeerRpcClient>,
}

impl ReplicationTask {
    pub fn new(
        witness: &signing::SigningHandle,
        members: Arc<dyn PeerRpcClient>,
    ) -> (Self, ReplicationHandle) {
        let ((sender, made), index) = (mpsc::channel(QUEUE), witness.member().index);
        let inner = Arc::new(Inner {
            view: Arc::clone(&witness.member().view),
            ledger: witness.ledger().clone(),
            blame: witness.blame().clone(),
            pending: VerificationQueue::default(),
            own: witness.own_shares(),
            made: sender,
            missing: parking_lot::Mutex::default(),
        });
        (Self { inner: Arc::clone(&inner), made, index, members }, ReplicationHandle(inner))
    }

    pub async fn run(
        self,
        collector: SignatureShareCollector,
        witness: signing::SigningHandle,
        mut stop: watch::Receiver<bool>,
    ) {
        let Self { inner, made, index, members } = self;
        let votes = witness.stored_votes();
        let survey =
            MissingSignatureScanner::new(Arc::clone(&inner), index, Arc::clone(&members), collector, witness);
        let others = (0..inner.view.quorum().n() as u16).filter(|member| *member != index).collect();
        tokio::select! {
            () = halted(&mut stop) => {}
            () = broadcast::run(made, others, members, inner.ledger.tenure()) => {}
            () = verification::run(&inner, Senders::Unsuspected) => {}
            () = verification::run(&inner, Senders::Blamed) => {}
            () = inner.pending.report() => {}
            () = survey.run() => {}
            () = Box::pin(summarize_proofs(&inner, &votes)), if !votes.0.is_stand_in() => {}
        }
    }
}

/// Keeps the ledger's proof summary just behind the repair scan, so that little is left to read when the epoch ends.
async fn summarize_proofs(inner: &Inner, votes: &StoredVotes) {
    loop {
        sleep_until(ticker::next(SUMMARIZE_EVERY)).await;
        let summarizing = async {
            let (_, unproved) = inner.ledger.proved_from()?;
            inner.ledger.summarize_proofs(votes, inner.view.quorum().q(), unproved - 1).await
        };
        match summarizing.await {
            Ok(()) | Err(store::Error::NoRoom { .. }) => {}
            Err(error) => warn!(%error, "failed to count this server's proofs of delivery; will retry"),
        }
    }
}
