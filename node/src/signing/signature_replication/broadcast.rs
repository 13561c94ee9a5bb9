//! Sends new tokens to the other members, batching those made at about the same time.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::timeout;
use tracing::debug;

use crate::ledger::{EpochHandoverStage, EpochTimeRange};
use crate::members::PeerRpcClient;
use crate::messages::{ReplicatedThresholdSignature, TOKENS};

/// How long tokens are batched, unless they fill a call already.
const GATHER: Duration = Duration::from_millis(400);

/// Broadcasts new tokens until the channel is closed.
pub(super) async fn run(
    mut made: mpsc::Receiver<ReplicatedThresholdSignature>,
    others: Vec<u16>,
    members: Arc<dyn PeerRpcClient>,
    ownership: &EpochTimeRange,
) {
    while let Some(first) = made.recv().await {
        gather(GATHER, made.len(), ownership).await;
        let mut copies = vec![first];
        while copies.len() < TOKENS
            && let Ok(more) = made.try_recv()
        {
            copies.push(more);
        }
        for member in &others {
            let (member, handed) = (*member, members.send_tokens(*member, copies.clone()));
            // One that is slow or away delays nobody: the call ends in time, and it will ask.
            tokio::spawn(async move {
                if let Err(problem) = handed.await {
                    debug!(
                        member,
                        problem, "failed to replicate the cluster's threshold signatures to a member"
                    );
                }
            });
        }
    }
}

/// Ends early in a handover: the members wait for the last tokens before they freeze, and clients wait for that.
async fn gather(longest: Duration, queued: usize, ownership: &EpochTimeRange) {
    if queued >= TOKENS {
        return;
    }
    let _ = timeout(
        longest,
        ownership.reached(|stage| matches!(stage, EpochHandoverStage::Stopped | EpochHandoverStage::Frozen)),
    )
    .await;
}

#[cfg(test)]
mod tests {
    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn a_full_call_is_sent_without_delay() {
        let ownership = EpochTimeRange::default();
        assert!(poll!(Box::pin(gather(Duration::from_secs(3600), TOKENS, &ownership))).is_ready());
    }

    #[tokio::test]
    async fn a_handover_sends_tokens_without_delay() {
        let ownership = EpochTimeRange::default();
        let mut gathering = std::pin::pin!(gather(Duration::from_secs(3600), 0, &ownership));
        assert!(poll!(gathering.as_mut()).is_pending());
        ownership.reach(EpochHandoverStage::Stopped);
        assert!(poll!(gathering).is_ready());
    }
}
