//! Verifies replicated tokens in batches, in idle time.
//!
//! Verifying a token costs each member about a tenth of an exchange, which would delay releases. So while tokens keep
//! arriving, only a small fraction of the time is spent on it, growing with the backlog. When the server is idle, all
//! are verified at once.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::threshold_signing::{Message, Token};
use rand::rngs::OsRng;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::pending::UnverifiedSignature;
use super::{Inner, ReplicatedThresholdSignature};
use crate::host::staggered_start;

/// Maximum number of tokens verified in one batch.
pub(super) const TOGETHER: usize = 128;
/// How long to wait for a batch to accumulate.
const GATHER: Duration = Duration::from_millis(250);
/// Delay before retrying a failed write.
const RETRY: Duration = Duration::from_secs(10);
/// How long no token must arrive for the server to count as idle.
const QUIET: Duration = Duration::from_secs(1);
/// Pairs of a minimum backlog and the pause at that backlog, as a multiple of the time that the last batch took.
const RESTS: [(usize, u32); 4] = [(16 * 1024, 2), (8 * 1024, 10), (2 * 1024, 30), (0, 100)];

#[derive(Default)]
pub(super) struct VerificationResult {
    pub(super) right: Vec<(ExchangeId, Verdict, Token)>,
    pub(super) wrong: Vec<UnverifiedSignature>,
    pub(super) all: Vec<UnverifiedSignature>,
}

/// Verifies pending tokens until the future is dropped.
pub(super) async fn run(inner: &Arc<Inner>, index: u16) {
    let quiet = QUIET + staggered_start::delay(index);
    loop {
        let copies = inner.pending.next(TOGETHER);
        if copies.is_empty() {
            inner.arrived.notified().await;
            sleep(GATHER).await;
            continue;
        }
        let (view, began) = (Arc::clone(&inner.view), Instant::now());
        // It is not joined only where the process ends.
        let Ok(checked) = spawn_blocking(move || check(&view, copies)).await else { return };
        let rest = rest(began.elapsed(), inner.pending.count());
        if let Err(error) = inner.settle(checked).await {
            // What the writer meets stops the node by itself.
            warn!(%error, "failed to store the threshold signatures received from other members");
            sleep(RETRY).await;
        }
        let end = Instant::now() + rest;
        // Until then, or until it is quiet.
        while Instant::now() < end && timeout(quiet, inner.arrived.notified()).await.is_ok() {}
    }
}

/// The longest pause after a batch, given the time that it `took` and the number of tokens still `waiting`.
fn rest(took: Duration, waiting: usize) -> Duration {
    let times = RESTS.iter().find(|(least, _)| waiting >= *least);
    times.map_or(Duration::ZERO, |(_, times)| took * *times)
}

/// Separates valid tokens from invalid ones.
pub(super) fn check(view: &View, copies: Vec<UnverifiedSignature>) -> VerificationResult {
    let (key, mut checked) = (view.public_key(), VerificationResult::default());
    let mut parsed = Vec::new();
    for (from, copy) in &copies {
        let ReplicatedThresholdSignature { exchange, verdict, token } = *copy;
        let message = Message::Verdict { cluster: view.cluster(), verdict, exchange };
        match Token::parse(&token) {
            Ok(token) => parsed.push((*from, *copy, (message, token))),
            Err(_) => checked.wrong.push((*from, *copy)),
        }
    }
    let signed: Vec<(Message, Token)> = parsed.iter().map(|(_, _, signed)| *signed).collect();
    let all_right = key.verify_batch(&signed, &mut OsRng);
    for (from, copy, (message, token)) in parsed {
        if all_right || key.verify(&message, &token).is_ok() {
            checked.right.push((copy.exchange, copy.verdict, token));
        } else {
            checked.wrong.push((from, copy));
        }
    }
    checked.all = copies;
    checked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_more_wait_the_less_it_rests() {
        let rests = [0, 2047, 2048, 10_000, 100_000].map(|waiting| rest(Duration::from_millis(10), waiting));
        assert_eq!(rests, [1000, 1000, 300, 100, 20].map(Duration::from_millis));
    }
}
