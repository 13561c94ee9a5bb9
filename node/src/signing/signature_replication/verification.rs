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
pub(super) const TOGETHER: usize = 128;
/// How long to wait for a batch to accumulate.
const GATHER: Duration = Duration::from_millis(250);
/// The time from one batch to the next that is not full: as a multiple of the former's duration, and at most.
const SPACING: (u32, Duration) = (50, Duration::from_secs(2));
/// Delay before retrying a failed write.
const RETRY: Duration = Duration::from_secs(10);
/// The pause after a batch of blamed members, as a multiple of its duration.
const REST: u32 = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Senders {
    Unsuspected,
    Blamed,
}

#[derive(Default)]
pub(super) struct VerificationResult {
    pub(super) right: Vec<(ExchangeId, Verdict, Token)>,
    pub(super) wrong: Vec<UnverifiedSignature>,
    pub(super) all: Vec<UnverifiedSignature>,
}

/// Verifies the pending tokens of these senders until the future is dropped.
pub(super) async fn run(inner: &Arc<Inner>, senders: Senders) {
    let are_blamed = senders == Senders::Blamed;
    let most = if are_blamed { TOGETHER } else { TOGETHER * cores::count() };
    let senders = || -> Vec<u16> {
        (0..inner.view.quorum().n() as u16)
            .filter(|member| inner.blame.is_blamed(*member) == are_blamed)
            .collect()
    };
    let mut due = Instant::now();
    loop {
        inner.pending.at_least(1).await;
        sleep(GATHER).await;
        fill(&inner.pending, due).await;
        if senders().is_empty() {
            continue;
        }
        let mut all = inner.pending.all().into_iter();
        loop {
            // Since the last batch a member may have been blamed, or a token verified on request.
            let senders = senders();
            let is_due = |(from, copy): &UnverifiedSignature| {
                senders.contains(from) && inner.pending.has(&copy.exchange, copy.verdict)
            };
            let copies: Vec<_> = all.by_ref().filter(is_due).take(most).collect();
            if copies.is_empty() {
                break;
            }
            let (own, began) = (Arc::clone(&inner.own), Instant::now());
            // It is not joined only where the process ends.
            let Ok(checked) = spawn_blocking(move || Stage::Copies.serial(|| check(&own, copies))).await
            else {
                return;
            };
            if let Err(error) = inner.settle(checked).await {
                // What the writer meets stops the node by itself.
                warn!(%error, "failed to store the threshold signatures received from other members");
                sleep(RETRY).await;
            } else if are_blamed {
                sleep(began.elapsed() * REST).await;
            }
            due = next_due(began, Instant::now());
        }
    }
}

/// When a batch that is not full may follow the one that took from `began` to `ended`.
fn next_due(began: Instant, ended: Instant) -> Instant {
    ended + ((ended - began) * SPACING.0).min(SPACING.1)
}

/// Waits for a full batch, at most until `due`.
async fn fill(pending: &VerificationQueue, due: Instant) {
    let _ = timeout(due.saturating_duration_since(Instant::now()), pending.at_least(TOGETHER)).await;
}

/// Separates valid tokens from invalid ones.
pub(super) fn check(own: &OwnShares, copies: Vec<UnverifiedSignature>) -> VerificationResult {
    let parse = |&(_, ReplicatedThresholdSignature { exchange, verdict, token }): &UnverifiedSignature| {
        (Message::Verdict { cluster: own.view.cluster(), verdict, exchange }, Token::parse(&token).ok())
    };
    let tokens =
        Stage::Copies.parallel(&copies, TOGETHER, |part| own.verify(&Vec::from_iter(part.iter().map(parse))));
    let mut checked = VerificationResult::default();
    for (&(from, copy), token) in copies.iter().zip(tokens) {
        match token {
            Some(token) => checked.right.push((copy.exchange, copy.verdict, token)),
            None => checked.wrong.push((from, copy)),
        }
    }
    VerificationResult { all: copies, ..checked }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::stages::WIDEST;
    use crate::testing::World;

    #[test]
    fn slow_batches_are_spaced_further_apart() {
        let (began, millis) = (Instant::now(), Duration::from_millis);
        let spacing = |took| next_due(began, began + millis(took)) - (began + millis(took));
        assert_eq!([3, 20, 500].map(spacing), [150, 1000, 2000].map(millis));
    }

    #[tokio::test]
    async fn only_a_full_batch_goes_early() {
        let pending = VerificationQueue::default();
        let mut filling = Box::pin(fill(&pending, Instant::now() + Duration::from_secs(3600)));
        for number in 0..TOGETHER {
            assert!(futures::poll!(filling.as_mut()).is_pending(), "with {number} copies");
            let exchange = ExchangeId::new([number as u8; 32]);
            let copy = ReplicatedThresholdSignature { exchange, verdict: Verdict::Released, token: [0; 96] };
            assert!(pending.insert(1, copy));
        }
        assert!(futures::poll!(filling).is_ready());
    }

    #[test]
    fn many_copies_are_verified_in_parallel() {
        let (world, verdict) = (World::new(), Verdict::Released);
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
        let checked = check(&OwnShares::new(Arc::new(world.view.clone()), 0), copies.clone());
        assert_eq!(
            (WIDEST.get(), checked.right.len(), checked.wrong),
            (2, 254, vec![copies[3], copies[200]])
        );
    }
}
