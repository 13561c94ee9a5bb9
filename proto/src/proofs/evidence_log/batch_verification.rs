//! Batch verification of tokens from several logs.

use std::collections::HashMap;

use rand::{CryptoRng, RngCore};

use crate::crypto::threshold_signing::{Message, PublicKey, Token};
use crate::encoding::ids::{ClusterId, ExchangeId, Verdict};

/// The batch size.
const TOGETHER: usize = 128;

/// Where a token stands: which log, and the leaf's index in it.
type Place = (usize, u64);

/// A token that is not the cluster's signature on the verdict that it accompanies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidThresholdSignature {
    /// In which log.
    pub log: usize,
    /// The leaf's index.
    pub index: u64,
    /// The exchange.
    pub exchange: ExchangeId,
    /// The leaf's verdict.
    pub verdict: Verdict,
}

/// Tokens that wait to be verified.
pub struct PendingSignatures {
    key: PublicKey,
    cluster: ClusterId,
    waiting: Vec<(ExchangeId, Verdict, Token, Vec<Place>)>,
    /// Indexed by exchange, verdict and token, because several logs contain the same tokens at about the same time.
    known: HashMap<(ExchangeId, Verdict, [u8; Token::SIZE]), usize>,
}

impl PendingSignatures {
    /// Creates an empty batch for this cluster.
    pub fn new(cluster: ClusterId, key: PublicKey) -> Self {
        Self { key, cluster, waiting: Vec::new(), known: HashMap::new() }
    }

    /// Queues a token for verification.
    pub fn add(&mut self, log: usize, index: u64, exchange: ExchangeId, verdict: Verdict, token: Token) {
        let next = self.waiting.len();
        let known = *self.known.entry((exchange, verdict, token.to_bytes())).or_insert(next);
        match self.waiting.get_mut(known) {
            Some((.., places)) => places.push((log, index)),
            None => self.waiting.push((exchange, verdict, token, vec![(log, index)])),
        }
    }

    /// Whether the batch is full.
    pub fn is_due(&self) -> bool {
        self.waiting.len() >= TOGETHER
    }

    /// Verifies all pending tokens, and returns the invalid ones.
    pub fn verify<R: RngCore + CryptoRng>(&mut self, rng: &mut R) -> Vec<InvalidThresholdSignature> {
        let (waiting, mut refused) = (std::mem::take(&mut self.waiting), Vec::new());
        self.known.clear();
        let signed: Vec<(Message, Token)> = waiting
            .iter()
            .map(|(exchange, verdict, token, _)| {
                (Message::Verdict { cluster: self.cluster, verdict: *verdict, exchange: *exchange }, *token)
            })
            .collect();
        let mut wrong = Vec::new();
        self.search(&signed, 0, rng, &mut wrong);
        for place in wrong {
            let Some((exchange, verdict, _, places)) = waiting.get(place) else { continue };
            refused.extend(places.iter().map(|(log, index)| InvalidThresholdSignature {
                log: *log,
                index: *index,
                exchange: *exchange,
                verdict: *verdict,
            }));
        }
        refused
    }

    /// Finds the indices of the invalid tokens by bisection, so that a few invalid ones cost little more than none.
    fn search<R: RngCore + CryptoRng>(
        &self,
        signed: &[(Message, Token)],
        from: usize,
        rng: &mut R,
        wrong: &mut Vec<usize>,
    ) {
        if self.key.verify_batch(signed, rng) {
            return;
        }
        if signed.len() == 1 {
            wrong.push(from);
            return;
        }
        let (left, right) = signed.split_at(signed.len() / 2);
        self.search(left, from, rng, wrong);
        self.search(right, from.saturating_add(left.len()), rng, wrong);
    }
}
