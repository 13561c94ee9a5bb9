//! Combines signature shares into tokens, and verifies the tokens in batches.
//!
//! # Specification
//!
//! While one batch is processed the next accumulates, and waits briefly for collections in progress. Collectors
//! register themselves ([`CombinerHandle::expect`]), so a lone request never waits. A large batch is spread over the
//! cores, and the tokens of each part are verified together. Only the shares of invalid tokens are checked, to identify
//! their senders.
//!
//! # Guarantees
//!
//! - A returned token is the cluster's signature on its verdict, whatever the shares were
//!   (`an_invalid_share_fails_only_its_own_token`).
//! - A member is reported only if its share does not verify under its own key (same test).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::threshold_signing::{self, Message, SignatureShare, Token};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use super::metrics;
use super::own_shares::OwnShares;
use crate::host::stages::Stage;

/// How many sets of shares may be queued before callers have to wait.
const QUEUE_CAPACITY: usize = 1024;
const MAX_BATCH_SIZE: usize = 1024;
/// Each part of a batch costs a pairing equation, which takes as long as five tokens.
const TOKENS_PER_THREAD: usize = 24;
/// How long a batch waits for shares that are on their way.
const BATCH_TIMEOUT: Duration = Duration::from_millis(15);

/// Shares by their members' indices.
pub(crate) type SignatureSharesByMember = BTreeMap<u16, SignatureShare>;
/// The token, or the members whose shares are wrong.
pub(crate) type CombineResult = Result<Token, Vec<u16>>;

struct CombineRequest {
    message: Message,
    shares: SignatureSharesByMember,
    reply_to: oneshot::Sender<CombineResult>,
}

#[derive(Clone)]
pub(crate) struct CombinerHandle {
    view: Arc<View>,
    queue: mpsc::Sender<CombineRequest>,
    active_collections: Arc<AtomicUsize>,
}

/// Marks a collection of shares as in progress until it is dropped.
pub(crate) struct ShareCollectionGuard(Arc<AtomicUsize>);

impl Drop for ShareCollectionGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl CombinerHandle {
    /// Announces that shares will be submitted soon, so that the current batch waits for them.
    pub(crate) fn expect(&self) -> ShareCollectionGuard {
        self.active_collections.fetch_add(1, Ordering::Relaxed);
        ShareCollectionGuard(Arc::clone(&self.active_collections))
    }

    /// Combines `q` or more shares into the token for this verdict. Returns `None` if the node is shutting down.
    pub(crate) async fn combine(
        &self,
        exchange: ExchangeId,
        verdict: Verdict,
        shares: SignatureSharesByMember,
    ) -> Option<CombineResult> {
        let message = Message::Verdict { cluster: self.view.cluster(), verdict, exchange };
        let (reply_to, response) = oneshot::channel();
        self.queue.send(CombineRequest { message, shares, reply_to }).await.ok()?;
        response.await.ok()
    }
}

pub(crate) struct CombinerTask {
    own_shares: Arc<OwnShares>,
    queue: mpsc::Receiver<CombineRequest>,
    active_collections: Arc<AtomicUsize>,
}

impl CombinerTask {
    pub(crate) fn new(own_shares: Arc<OwnShares>) -> (Self, CombinerHandle) {
        let (sender, queue) = mpsc::channel(QUEUE_CAPACITY);
        let active_collections = Arc::<AtomicUsize>::default();
        let handle = CombinerHandle {
            view: Arc::clone(&own_shares.view),
            queue: sender,
            active_collections: Arc::clone(&active_collections),
        };
        (Self { own_shares, queue, active_collections }, handle)
    }

    pub(crate) async fn run(mut self) {
        loop {
            let batch = self.next_batch().await;
            if batch.is_empty() {
                return;
            }
            let own_shares = Arc::clone(&self.own_shares);
            let result = tokio::task::spawn_blocking(move || {
                Stage::Combine.run_serial(|| process_batch(&own_shares, batch))
            })
            .await;
            if result.is_err() {
                tracing::error!("failed to combine a batch of signature shares: their requests fail");
            }
        }
    }

    /// The next batch; empty when every handle is gone.
    async fn next_batch(&mut self) -> Vec<CombineRequest> {
        let mut batch = Vec::new();
        if self.queue.recv_many(&mut batch, MAX_BATCH_SIZE).await == 0 {
            return batch;
        }
        let deadline = Instant::now() + BATCH_TIMEOUT;
        while batch.len() < MAX_BATCH_SIZE && self.active_collections.load(Ordering::Relaxed) > 0 {
            let free_capacity = MAX_BATCH_SIZE - batch.len();
            match timeout_at(deadline, self.queue.recv_many(&mut batch, free_capacity)).await {
                Ok(count) if count > 0 => {}
                _ => break,
            }
        }
        batch
    }
}

fn process_batch(own_shares: &OwnShares, batch: Vec<CombineRequest>) {
    let results = Stage::Combine.run_parallel(&batch, TOKENS_PER_THREAD, |chunk| {
        metrics::record_token_batch(chunk.len());
        let combined: Vec<_> =
            chunk.iter().map(|request| (request.message, combine(&own_shares.view, request))).collect();
        let tokens = own_shares.verify(&combined).into_iter().zip(chunk);
        tokens
            .map(|(token, request)| token.ok_or_else(|| faulty_members(&own_shares.view, request)))
            .collect()
    });
    for (request, result) in batch.into_iter().zip(results) {
        // The requester may have stopped waiting.
        let _ = request.reply_to.send(result);
    }
}

fn combine(view: &View, request: &CombineRequest) -> Option<Token> {
    let shares: Vec<(u16, SignatureShare)> =
        request.shares.iter().map(|(member, share)| (*member, *share)).collect();
    threshold_signing::combine(view.quorum().q(), &shares).ok()
}

/// The members whose shares do not verify.
fn faulty_members(view: &View, request: &CombineRequest) -> Vec<u16> {
    let is_valid = |member: u16, share: &SignatureShare| {
        let key = view.share_keys().get(usize::from(member));
        key.is_some_and(|key| key.verify(&request.message, share).is_ok())
    };
    let invalid_shares = request.shares.iter().filter(|(member, share)| !is_valid(**member, share));
    invalid_shares.map(|(member, _)| *member).collect()
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;
    use crate::testing::TestSigners;

    #[test]
    fn a_large_batch_is_combined_in_parallel() {
        let world = TestSigners::new();
        let work = |number| {
            let message = Message::released(world.view.cluster(), ExchangeId::new([number; 32]));
            let shares =
                (0..3).zip(&world.shares).map(|(member, key)| (member, key.sign(&message))).collect();
            let (reply_to, token) = oneshot::channel();
            (CombineRequest { message, shares, reply_to }, (message, token))
        };
        let (work, tokens): (_, Vec<_>) = (0..100).map(work).unzip();
        process_batch(&OwnShares::new(Arc::new(world.view.clone()), 0), work);
        assert_eq!(crate::host::stages::PEAK_THREADS.get(), 4);
        for (message, mut token) in tokens {
            world.view.public_key().verify(&message, &token.try_recv().unwrap().unwrap()).unwrap();
        }
    }

    #[tokio::test]
    async fn an_invalid_share_fails_only_its_own_token() {
        let world = TestSigners::new();
        let view = Arc::new(world.view.clone());
        let (service, handle) = CombinerTask::new(OwnShares::new(Arc::clone(&view), 0));
        let message = |number, verdict| Message::Verdict {
            cluster: view.cluster(),
            verdict,
            exchange: ExchangeId::new([number; 32]),
        };
        let requests = (0..20_u8).map(|number| {
            let mut shares: SignatureSharesByMember = [0_u16, 1, 3]
                .map(|member| {
                    let key = &world.shares[usize::from(member)];
                    (member, key.sign(&message(number, Verdict::Released)))
                })
                .into();
            if number == 7 {
                shares.insert(1, world.shares[1].sign(&message(number, Verdict::Withdrawn)));
            }
            let handle = handle.clone();
            async move { handle.combine(ExchangeId::new([number; 32]), Verdict::Released, shares).await }
        });
        let requests = join_all(requests.collect::<Vec<_>>());
        drop(handle);
        let (combined, ()) = tokio::join!(requests, service.run());
        for (number, combined) in (0..).zip(combined) {
            match combined.unwrap() {
                Ok(token) => {
                    let message = message(number, Verdict::Released);
                    view.public_key().verify(&message, &token).unwrap();
                    assert_ne!(number, 7);
                }
                Err(culprits) => assert_eq!((number, culprits), (7, vec![1])),
            }
        }
    }
}
