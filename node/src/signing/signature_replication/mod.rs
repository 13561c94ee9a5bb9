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
//!   one (`signing::tests`, `an_invalid_token_does_not_displace_a_valid_one`).
//! - A token made by one member soon reaches all (`each_token_is_soon_on_every_member`), including those that were down
//!   (`a_member_that_was_down_fetches_missed_tokens`).
//! - The memory that members can occupy is bounded (`pending`).

mod broadcast;
pub(crate) mod metrics;
mod pending;
mod repair;
mod verification;

use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::threshold_signing::Token;
use fairpost_witness::ledger::MailOutcomeLookup as _;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::sleep_until;
use tracing::{debug, warn};

use super::collect_signature_shares::SignatureShareCollector;
use super::misbehavior;
use super::own_shares::OwnShares;
use crate::host::proof_loss::ProofLoss;
use crate::host::shutdown::wait_for_shutdown;
use crate::host::{background_work, ticker};
use crate::members::PeerRpcClient;
use crate::messages::ReplicatedThresholdSignature;
use crate::signing;
use crate::store::{self, Ledger, StoredVotes, VerifiedThresholdSignature};
use pending::VerificationQueue;
use repair::MissingSignatureScanner;
use verification::{Senders, VerificationResult};

/// Maximum number of tokens queued for broadcast. A member that misses one requests it.
const QUEUE_CAPACITY: usize = 16 * 1024;
const SUMMARY_INTERVAL: Duration = Duration::from_secs(5);

struct Inner {
    view: Arc<View>,
    ledger: Ledger,
    blame: misbehavior::MisbehaviorReporter,
    pending: VerificationQueue,
    own_shares: Arc<OwnShares>,
    broadcast_queue: mpsc::Sender<ReplicatedThresholdSignature>,
    missing_proofs: parking_lot::Mutex<MissingProofs>,
}

/// How many verdicts this server can't prove alone.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MissingProofs {
    pub all: u64,
    /// Those whose quorum certificate the other members have not supplied when asked.
    pub lost: ProofLoss,
}

/// Looks up tokens, and accepts new ones for replication or verification.
#[derive(Clone)]
pub(crate) struct ReplicationHandle(Arc<Inner>);

impl ReplicationHandle {
    pub(crate) fn missing(&self) -> MissingProofs {
        *self.0.missing_proofs.lock()
    }

    /// Whether a token for this verdict is here, verified or not.
    pub(crate) fn has(&self, exchange: &ExchangeId, verdict: Verdict) -> Result<bool, store::Error> {
        Ok(self.0.pending.has(exchange, verdict) || self.0.ledger.token(exchange, verdict)?.is_some())
    }

    /// The token for this verdict, if it is here. A pending token is verified immediately.
    pub(crate) async fn token(
        &self,
        exchange: &ExchangeId,
        verdict: Verdict,
    ) -> Result<Option<VerifiedThresholdSignature>, store::Error> {
        let stored_token = self.0.ledger.token(exchange, verdict)?;
        if stored_token.is_some() || !self.0.pending.has(exchange, verdict) {
            return Ok(stored_token);
        }
        let (inner, pending_tokens) = (Arc::clone(&self.0), self.0.pending.for_exchange(exchange));
        // The blocking task fails only if the process is ending.
        let Ok(result) =
            spawn_blocking(move || verification::verify_batch(&inner.own_shares, pending_tokens)).await
        else {
            return Ok(None);
        };
        let is_requested = |(id, signed_verdict, _): &&(ExchangeId, Verdict, Token)| {
            id == exchange && *signed_verdict == verdict
        };
        let valid_token = result.valid_tokens.iter().find(is_requested).map(|(_, _, token)| *token);
        match (self.0.apply_verification(result).await, valid_token) {
            // The disk is full, but the caller still gets its token.
            (Err(store::Error::NoRoom { .. }), Some(token)) => {
                self.0.ledger.put_token(exchange, verdict, &token).await.map(Some)
            }
            (Err(store::Error::NoRoom { .. }), None) => Ok(None),
            (store_result, _) => store_result.and_then(|()| self.0.ledger.token(exchange, verdict)),
        }
    }

    /// Queues a token that this server has assembled for broadcast to the other members.
    pub(crate) fn queue_broadcast(&self, exchange: &ExchangeId, verdict: Verdict, token: &Token) {
        let encoded_token =
            ReplicatedThresholdSignature { exchange: *exchange, verdict, token: token.to_bytes() };
        if self.0.broadcast_queue.try_send(encoded_token).is_err() {
            debug!(%exchange, "the queue for replicating threshold signatures is full: the other members \
                will fetch the dropped ones later");
        }
    }

    /// Stores a verified token that was assembled elsewhere, and broadcasts it to the other members.
    pub(crate) async fn keep(
        &self,
        exchange: &ExchangeId,
        verdict: Verdict,
        token: &Token,
    ) -> Result<(), store::Error> {
        if self.0.ledger.token(exchange, verdict)?.is_none() {
            self.0.ledger.put_token(exchange, verdict, token).await?;
            self.queue_broadcast(exchange, verdict, token);
        }
        Ok(())
    }

    /// Queues tokens from member `from` for later verification.
    pub(crate) fn ingest(
        &self,
        from: u16,
        encoded_tokens: Vec<ReplicatedThresholdSignature>,
    ) -> Result<(), store::Error> {
        for encoded_token in encoded_tokens {
            if self.0.ledger.token(&encoded_token.exchange, encoded_token.verdict)?.is_none()
                && !self.0.pending.insert(from, encoded_token)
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
    pub(crate) async fn check_all(&self) -> Result<(), store::Error> {
        let pending_tokens = self.0.pending.all();
        for chunk in pending_tokens.chunks(verification::BATCH_SIZE) {
            let (own_shares, chunk) = (Arc::clone(&self.0.own_shares), chunk.to_vec());
            let task = background_work::spawn_for(pending_tokens.len() as u64, move || {
                verification::verify_batch(&own_shares, chunk)
            });
            // The background verification takes care of any tokens that remain.
            let Ok(result) = task.await else { return Ok(()) };
            self.0.apply_verification(result).await?;
        }
        Ok(())
    }

    /// The stored tokens for the current verdicts of these exchanges.
    pub(crate) fn held(
        &self,
        exchanges: &[ExchangeId],
    ) -> Result<Vec<ReplicatedThresholdSignature>, store::Error> {
        let ledger = &self.0.ledger;
        let mut tokens = Vec::new();
        for exchange in exchanges {
            if let Some(outcome) = ledger.standing(exchange)?
                && let Some(token) = ledger.token(exchange, outcome.verdict)?
            {
                tokens.push(ReplicatedThresholdSignature {
                    exchange: *exchange,
                    verdict: outcome.verdict,
                    token: token.to_bytes(),
                });
            }
        }
        Ok(tokens)
    }
}

impl Inner {
    /// Stores the valid tokens, and blames the senders of the others.
    async fn apply_verification(&self, result: VerificationResult) -> Result<(), store::Error> {
        let VerificationResult { valid_tokens, invalid_tokens, all_tokens } = result;
        for (from, ReplicatedThresholdSignature { exchange, verdict, token }) in invalid_tokens {
            self.blame.share(from, &exchange, verdict, &token);
        }
        if !valid_tokens.is_empty() {
            self.ledger.put_tokens(&valid_tokens).await?;
            metrics::count_tokens_copied(valid_tokens.len());
        }
        // Dequeue the tokens only after they are stored, so that a lookup always finds them in one of the two places.
        self.pending.remove(&all_tokens);
        Ok(())
    }
}

/// Called for a mail whose proof is still incomplete after several repairs. The server then starts a direct round.
pub(crate) type RepairFallback = Box<dyn Fn(ExchangeId) + Send + Sync>;

/// Runs the broadcast, verification and repair of tokens.
pub(crate) struct ReplicationTask {
    inner: Arc<Inner>,
    broadcast_queue: mpsc::Receiver<ReplicatedThresholdSignature>,
    index: u16,
    members: Arc<dyn PeerRpcClient>,
    repair_fallback: Option<RepairFallback>,
}

impl ReplicationTask {
    pub(crate) fn new(
        witness: &signing::SigningHandle,
        members: Arc<dyn PeerRpcClient>,
    ) -> (Self, ReplicationHandle) {
        let ((sender, broadcast_queue), index) = (mpsc::channel(QUEUE_CAPACITY), witness.member().index);
        let inner = Arc::new(Inner {
            view: Arc::clone(&witness.member().view),
            ledger: witness.ledger().clone(),
            blame: witness.blame().clone(),
            pending: VerificationQueue::default(),
            own_shares: witness.own_shares(),
            broadcast_queue: sender,
            missing_proofs: parking_lot::Mutex::default(),
        });
        (
            Self { inner: Arc::clone(&inner), broadcast_queue, index, members, repair_fallback: None },
            ReplicationHandle(inner),
        )
    }

    pub(crate) fn with_repair_fallback(self, repair_fallback: RepairFallback) -> Self {
        Self { repair_fallback: Some(repair_fallback), ..self }
    }

    pub(crate) async fn run(
        self,
        collector: SignatureShareCollector,
        witness: signing::SigningHandle,
        mut stop: watch::Receiver<bool>,
    ) {
        let Self { inner, broadcast_queue, index, members, repair_fallback } = self;
        let votes = witness.stored_votes();
        let scanner = MissingSignatureScanner::new(
            Arc::clone(&inner),
            index,
            Arc::clone(&members),
            collector,
            witness,
            repair_fallback,
        );
        let others = (0..inner.view.quorum().n() as u16).filter(|member| *member != index).collect();
        tokio::select! {
            () = wait_for_shutdown(&mut stop) => {}
            () = broadcast::run(broadcast_queue, others, members, inner.ledger.tenure()) => {}
            () = verification::run(&inner, Senders::Unsuspected) => {}
            () = verification::run(&inner, Senders::Blamed) => {}
            () = inner.pending.update_gauge() => {}
            () = scanner.run() => {}
            () = Box::pin(summarize_proofs(&inner, &votes)), if !votes.0.is_stand_in() => {}
        }
    }
}

/// Keeps the ledger's proof summary just behind the repair scan, so that little is left to read when the epoch ends.
async fn summarize_proofs(inner: &Inner, votes: &StoredVotes) {
    loop {
        sleep_until(ticker::next(SUMMARY_INTERVAL)).await;
        let summarizing = async {
            let (_, first_unproved) = inner.ledger.proved_from()?;
            inner.ledger.summarize_proofs(votes, inner.view.quorum().q(), first_unproved - 1).await
        };
        match summarizing.await {
            Ok(()) | Err(store::Error::NoRoom { .. }) => {}
            Err(error) => warn!(%error, "failed to count this server's proofs of delivery; will retry"),
        }
    }
}
