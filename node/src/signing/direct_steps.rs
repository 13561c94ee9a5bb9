//! The signing task's part of direct rounds: takes the steps for a batch of calls, syncs them, and only then replies.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fairpost_proto::ids::ExchangeId;
use fairpost_witness::direct::rules::is_direct;
use fairpost_witness::direct::{DirectWrite, PermittedReply, VerifiedCall};
use fairpost_witness::messages::advance::MemberStatus;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tracing::info;

use crate::signing::actor::SigningTask;
use crate::signing::inbox::VoteInboxSender;
use crate::signing::wait_for_vote_quorum::QuorumCertificateWaiters;
use crate::signing::{Error, metrics};
use crate::store;

/// About this many calls of each member are in a batch, for which the log's entries wait.
pub(super) const QUEUED_STEPS_PER_MEMBER: usize = 16;

pub(crate) struct StepRequest {
    pub(crate) call: Box<VerifiedCall>,
    pub(crate) is_clock_wrong: bool,
    pub(crate) reply_to: oneshot::Sender<Result<Box<PermittedReply>, Error>>,
    pub(crate) _permit: Arc<OwnedSemaphorePermit>,
}

/// What the signing task shares with the other tasks of direct rounds.
pub(crate) struct StepState {
    pub(crate) inbox: VoteInboxSender<StepRequest>,
    pub(crate) proof_waiters: QuorumCertificateWaiters,
    pub(crate) verdict_count: AtomicU64,
}

impl StepState {
    pub(super) fn new(inbox: VoteInboxSender<StepRequest>) -> Self {
        Self { inbox, proof_waiters: QuorumCertificateWaiters::default(), verdict_count: AtomicU64::new(0) }
    }
}

impl SigningTask {
    /// Answers these calls, each paired with its caller. Fails only if the disk cannot be written.
    pub(super) async fn take_steps(&self, requests: Vec<(u16, StepRequest)>) -> Result<(), Error> {
        let mut requests: Vec<StepRequest> = requests.into_iter().map(|(_, request)| request).collect();
        while !requests.is_empty() {
            // A step must see what the previous one has stored for its mail.
            let (mut exchanges, batch) = (BTreeSet::new(), std::mem::take(&mut requests));
            let first_steps;
            (first_steps, requests) =
                batch.into_iter().partition(|request| exchanges.insert(*request.call.exchange()));
            Box::pin(self.take_distinct_steps(first_steps)).await?;
        }
        Ok(())
    }

    async fn take_distinct_steps(&self, requests: Vec<StepRequest>) -> Result<(), Error> {
        let is_clock_wrong = requests.iter().any(|request| request.is_clock_wrong);
        let (mut calls, callers): (Vec<_>, Vec<_>) = requests
            .into_iter()
            .map(|request| {
                let exchange = *request.call.exchange();
                (*request.call, (exchange, request.reply_to))
            })
            .unzip();
        let voting = self.shared.voting_lock.lock().await;
        let batch = loop {
            self.sync().await?;
            // Another thread may have queued a write since the sync.
            let batch = self.shared.engine(|engine| {
                (!engine.has_writes()).then(|| engine.advance(std::mem::take(&mut calls), is_clock_wrong))
            });
            if let Some(batch) = batch {
                break batch?;
            }
        };
        let writes: Vec<&DirectWrite> = batch.writes().collect();
        self.shared.store().put_direct_steps(&writes, batch.signature_counter()).await?;
        let tokens = writes
            .iter()
            .filter_map(|write| write.token.map(|(verdict, token)| (write.exchange, verdict, token)));
        let tokens: Vec<_> = tokens.collect();
        if !tokens.is_empty() {
            match self.shared.storage().ledger.put_tokens(&tokens).await {
                // The driver offers the token again.
                Ok(()) | Err(store::Error::NoRoom { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let replies = self.shared.engine(|engine| engine.on_direct_batch_synced(batch));
        drop(voting);
        for ((exchange, reply_to), reply) in callers.into_iter().zip(replies) {
            if let Ok(PermittedReply { reply, .. }) = &reply
                && matches!(reply.status, MemberStatus::Settled | MemberStatus::Erased)
            {
                if tokens.iter().any(|(token_exchange, ..)| *token_exchange == exchange) {
                    self.count_if_direct(&exchange);
                }
                self.shared.direct_steps.proof_waiters.wake(&exchange);
            }
            // The caller may have stopped waiting.
            let _ = reply_to.send(reply.map(Box::new));
        }
        Ok(())
    }

    /// Counts a mail that has just been settled. Only a marked one counts, since a fetched proof may be months old.
    fn count_if_direct(&self, exchange: &ExchangeId) {
        let store = self.shared.store();
        if let (Ok(true), Ok(Some(certificate))) =
            (store.is_marked(exchange), store.received_bundle(exchange))
            && is_direct(certificate.leaf().round)
        {
            info!(%exchange, verdict = %certificate.leaf().verdict, "the members have decided a mail in a direct \
                round, because the log did not decide it");
            self.shared.direct_steps.verdict_count.fetch_add(1, Ordering::Relaxed);
            metrics::count_direct_verdict();
        }
    }
}
