//! Sends new tokens to the other members, batching those made at about the same time.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::timeout;
use tracing::debug;

use crate::ledger::EpochTimeRange;
use crate::members::PeerRpcClient;
use crate::messages::{ReplicatedThresholdSignature, TOKENS};

/// How long tokens are batched, unless they fill a call already.
const BATCH_TIMEOUT: Duration = Duration::from_millis(400);

/// Broadcasts new tokens, at most [`TOKENS`] per call, until the channel is closed.
pub(super) async fn run(
    mut new_tokens: mpsc::Receiver<ReplicatedThresholdSignature>,
    other_members: Vec<u16>,
    members: Arc<dyn PeerRpcClient>,
    tenure: &EpochTimeRange,
) {
    while let Some(first) = new_tokens.recv().await {
        wait_for_batch(BATCH_TIMEOUT, new_tokens.len(), tenure).await;
        let mut batch = vec![first];
        while batch.len() < TOKENS
            && let Ok(token) = new_tokens.try_recv()
        {
            batch.push(token);
        }
        for member in &other_members {
            let (member, call) = (*member, members.send_tokens(*member, batch.clone()));
            // A task per call, so that a slow member delays no other. The call has a timeout, and the member will
            // request the tokens that it has missed.
            tokio::spawn(async move {
                if let Err(problem) = call.await {
                    debug!(
                        member,
                        problem, "failed to replicate the cluster's threshold signatures to a member"
                    );
                }
            });
        }
    }
}

/// Waits for more tokens, unless the queue already fills a call ([`TOKENS`]). Ends early in a handover: the members
/// wait for the last tokens before they freeze, and clients wait for the freeze.
async fn wait_for_batch(max_wait: Duration, queue_length: usize, tenure: &EpochTimeRange) {
    if queue_length >= TOKENS {
        return;
    }
    let _ = timeout(max_wait, tenure.stopped()).await;
}

#[cfg(test)]
mod tests {
    use fairpost_witness::epoch::tenure::HandoverStage;
    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn a_full_call_is_sent_without_delay() {
        let ownership = EpochTimeRange::default();
        assert!(poll!(Box::pin(wait_for_batch(Duration::from_secs(3600), TOKENS, &ownership))).is_ready());
    }

    #[tokio::test]
    async fn a_handover_sends_tokens_without_delay() {
        let ownership = EpochTimeRange::default();
        let mut batch_wait = std::pin::pin!(wait_for_batch(Duration::from_secs(3600), 0, &ownership));
        assert!(poll!(batch_wait.as_mut()).is_pending());
        ownership.advance_to(HandoverStage::Stopped);
        assert!(poll!(batch_wait).is_ready());
    }
}
