//! Verifies replicated tokens in batches, as they arrive. Putting that off under load would only build a backlog.
//!
//! A batch has a fixed cost of several tokens. A slow or busy host therefore waits longer for a batch to fill.
//!
//! An invalid token makes its whole batch ten times as expensive. So the tokens of blamed members are verified apart,
//! on a part of one core.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::threshold_signing::{Message, Token};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::pending::{UnverifiedSignature, VerificationQueue};
use super::{Inner, ReplicatedThresholdSignature};
use crate::host::cores;
use crate::host::stages::Stage;
use crate::signing::own_shares::OwnShares;

/// The number of tokens that is worth a thread and a pairing equation of its own.
pub(super) const BATCH_SIZE: usize = 128;
/// How long to wait for a batch to accumulate.
const BATCH_DELAY: Duration = Duration::from_millis(250);
/// The pause before a batch that is not full, as a multiple of the previous batch's duration.
const PARTIAL_BATCH_PAUSE_FACTOR: u32 = 50;
/// The longest pause before a batch that is not full.
const MAX_PARTIAL_BATCH_PAUSE: Duration = Duration::from_secs(2);
/// Delay before retrying a failed write.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// The pause after a batch of blamed members, as a multiple of its duration.
const BLAMED_PAUSE_FACTOR: u32 = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Senders {
    Unsuspected,
    Blamed,
}

#[derive(Default)]
pub(super) struct VerificationResult {
    pub(super) valid_tokens: Vec<(ExchangeId, Verdict, Token)>,
    pub(super) invalid_tokens: Vec<UnverifiedSignature>,
    pub(super) all_tokens: Vec<UnverifiedSignature>,
}

/// Verifies the pending tokens of these senders until the future is dropped.
pub(super) async fn run(inner: &Arc<Inner>, senders: Senders) {
    let are_blamed = senders == Senders::Blamed;
    let max_batch_size = if are_blamed { BATCH_SIZE } else { BATCH_SIZE * cores::count() };
    let senders = || -> Vec<u16> {
        (0..inner.view.quorum().n() as u16)
            .filter(|member| inner.blame.is_blamed(*member) == are_blamed)
            .collect()
    };
    let mut partial_batch_at = Instant::now();
    loop {
        inner.pending.wait_for_count(1).await;
        sleep(BATCH_DELAY).await;
        wait_for_full_batch(&inner.pending, partial_batch_at).await;
        if senders().is_empty() {
            continue;
        }
        let mut pending_tokens = inner.pending.all().into_iter();
        loop {
            // Since the last batch a member may have been blamed, or a token verified on request.
            let senders = senders();
            let needs_verification = |(from, encoded_token): &UnverifiedSignature| {
                senders.contains(from) && inner.pending.has(&encoded_token.exchange, encoded_token.verdict)
            };
            let batch: Vec<_> =
                pending_tokens.by_ref().filter(needs_verification).take(max_batch_size).collect();
            if batch.is_empty() {
                break;
            }
            let (own_shares, started_at) = (Arc::clone(&inner.own_shares), Instant::now());
            // The blocking task fails only if the process is ending.
            let Ok(result) =
                spawn_blocking(move || Stage::VerifyTokens.run_serial(|| verify_batch(&own_shares, batch)))
                    .await
            else {
                return;
            };
            if let Err(error) = inner.apply_verification(result).await {
                // Logging is enough: a failure of the database writer stops the server by itself.
                warn!(%error, "failed to store the threshold signatures received from other members");
                sleep(RETRY_DELAY).await;
            } else if are_blamed {
                sleep(started_at.elapsed() * BLAMED_PAUSE_FACTOR).await;
            }
            partial_batch_at = next_partial_batch_at(started_at, Instant::now());
        }
    }
}

/// When a batch that is not full may follow the one that ran between these instants: after a capped multiple of its
/// duration.
fn next_partial_batch_at(started_at: Instant, ended_at: Instant) -> Instant {
    ended_at + ((ended_at - started_at) * PARTIAL_BATCH_PAUSE_FACTOR).min(MAX_PARTIAL_BATCH_PAUSE)
}

async fn wait_for_full_batch(pending: &VerificationQueue, deadline: Instant) {
    let _ =
        timeout(deadline.saturating_duration_since(Instant::now()), pending.wait_for_count(BATCH_SIZE)).await;
}

/// Separates valid tokens from invalid ones.
pub(super) fn verify_batch(own_shares: &OwnShares, batch: Vec<UnverifiedSignature>) -> VerificationResult {
    let parse = |&(_, ReplicatedThresholdSignature { exchange, verdict, token }): &UnverifiedSignature| {
        (
            Message::Verdict { cluster: own_shares.view.cluster(), verdict, exchange },
            Token::parse(&token).ok(),
        )
    };
    let tokens = Stage::VerifyTokens.run_parallel(&batch, BATCH_SIZE, |chunk| {
        own_shares.verify(&Vec::from_iter(chunk.iter().map(parse)))
    });
    let mut result = VerificationResult::default();
    for (&(from, encoded_token), token) in batch.iter().zip(tokens) {
        match token {
            Some(token) => result.valid_tokens.push((encoded_token.exchange, encoded_token.verdict, token)),
            None => result.invalid_tokens.push((from, encoded_token)),
        }
    }
    VerificationResult { all_tokens: batch, ..result }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::stages::PEAK_THREADS;
    use crate::testing::TestSigners;

    #[test]
    fn slow_batches_are_spaced_further_apart() {
        let (start, millis) = (Instant::now(), Duration::from_millis);
        let spacing = |ms| next_partial_batch_at(start, start + millis(ms)) - (start + millis(ms));
        assert_eq!([3, 20, 500].map(spacing), [150, 1000, 2000].map(millis));
    }

    #[tokio::test]
    async fn only_a_full_batch_goes_early() {
        let pending = VerificationQueue::default();
        let mut wait = Box::pin(wait_for_full_batch(&pending, Instant::now() + Duration::from_secs(3600)));
        for number in 0..BATCH_SIZE {
            assert!(futures::poll!(wait.as_mut()).is_pending(), "with {number} copies");
            let exchange = ExchangeId::new([number as u8; 32]);
            let copy = ReplicatedThresholdSignature { exchange, verdict: Verdict::Released, token: [0; 96] };
            assert!(pending.insert(1, copy));
        }
        assert!(futures::poll!(wait).is_ready());
    }

    #[test]
    fn many_copies_are_verified_in_parallel() {
        let (world, verdict) = (TestSigners::new(), Verdict::Released);
        let copy = |exchange| {
            (
                1,
                ReplicatedThresholdSignature {
                    exchange,
                    verdict,
                    token: world.token(&exchange, verdict).to_bytes(),
                },
            )
        };
        let mut copies: Vec<_> = (0..=255).map(|number| copy(ExchangeId::new([number; 32]))).collect();
        (copies[3].1.token, copies[200].1.token) = ([7; 96], copies[0].1.token);
        let checked = verify_batch(&OwnShares::new(Arc::new(world.view.clone()), 0), copies.clone());
        assert_eq!(
            (PEAK_THREADS.get(), checked.valid_tokens.len(), checked.invalid_tokens),
            (2, 254, vec![copies[3], copies[200]])
        );
    }
}
