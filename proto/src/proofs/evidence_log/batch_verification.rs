//! Batch verification of tokens from several logs.

use std::collections::HashMap;

use rand::CryptoRng;

use crate::crypto::threshold_signing::{Message, PublicKey, Token};
use crate::encoding::ids::{ClusterId, ExchangeId, Verdict};

/// The number of a log, and the index of a leaf in it.
type TokenLocation = (usize, u64);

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
    pending_tokens: Vec<(ExchangeId, Verdict, Token, Vec<TokenLocation>)>,
    /// Each token's index in `pending_tokens`. Several logs contain the same tokens, which are then verified only once.
    pending_indices: HashMap<(ExchangeId, Verdict, [u8; Token::SIZE]), usize>,
}

impl PendingSignatures {
    /// Creates an empty batch for this cluster.
    pub fn new(cluster: ClusterId, key: PublicKey) -> Self {
        Self { key, cluster, pending_tokens: Vec::new(), pending_indices: HashMap::new() }
    }

    /// Queues a token for verification. `log` numbers the evidence log that has it, and `index` is its leaf's index.
    pub fn add(&mut self, log: usize, index: u64, exchange: ExchangeId, verdict: Verdict, token: Token) {
        let next_index = self.pending_tokens.len();
        let pending_index =
            *self.pending_indices.entry((exchange, verdict, token.to_bytes())).or_insert(next_index);
        match self.pending_tokens.get_mut(pending_index) {
            Some((.., locations)) => locations.push((log, index)),
            None => self.pending_tokens.push((exchange, verdict, token, vec![(log, index)])),
        }
    }

    /// Verifies all pending tokens, and returns the invalid ones.
    pub fn verify<R: CryptoRng>(&mut self, rng: &mut R) -> Vec<InvalidThresholdSignature> {
        let pending_tokens = std::mem::take(&mut self.pending_tokens);
        let mut invalid_tokens = Vec::new();
        self.pending_indices.clear();
        let batch: Vec<(Message, Token)> = pending_tokens
            .iter()
            .map(|(exchange, verdict, token, _)| {
                (Message::Verdict { cluster: self.cluster, verdict: *verdict, exchange: *exchange }, *token)
            })
            .collect();
        let mut invalid_indices = Vec::new();
        self.find_invalid(&batch, 0, rng, &mut invalid_indices);
        for pending_index in invalid_indices {
            let Some((exchange, verdict, _, locations)) = pending_tokens.get(pending_index) else { continue };
            invalid_tokens.extend(locations.iter().map(|(log, index)| InvalidThresholdSignature {
                log: *log,
                index: *index,
                exchange: *exchange,
                verdict: *verdict,
            }));
        }
        invalid_tokens
    }

    /// Finds the indices of the invalid tokens by bisection, so that a few invalid ones cost little more than none.
    fn find_invalid<R: CryptoRng>(
        &self,
        batch: &[(Message, Token)],
        offset: usize,
        rng: &mut R,
        invalid_indices: &mut Vec<usize>,
    ) {
        if self.key.verify_batch(batch, rng) {
            return;
        }
        if batch.len() == 1 {
            invalid_indices.push(offset);
            return;
        }
        let (left, right) = batch.split_at(batch.len() / 2);
        self.find_invalid(left, offset, rng, invalid_indices);
        self.find_invalid(right, offset.saturating_add(left.len()), rng, invalid_indices);
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;
    use rand_chacha::ChaCha20Rng;

    use super::*;
    use crate::crypto::threshold_signing::{combine, deal};

    #[test]
    fn a_token_of_several_logs_is_queued_once() {
        let (commitment, shares) = deal(1, 1, &mut ChaCha20Rng::seed_from_u64(7)).unwrap();
        let cluster = ClusterId::new([1; 32]);
        let share = shares[0].sign(&Message::released(cluster, ExchangeId::new([0; 32])));
        let token = combine(1, &[(0, share)]).unwrap();
        let mut batch = PendingSignatures::new(cluster, commitment.public_key());
        for index in 0..3_u8 {
            for log in 0..2 {
                batch.add(log, index.into(), ExchangeId::new([index; 32]), Verdict::Released, token);
            }
        }
        assert_eq!(batch.pending_tokens.len(), 3);
    }
}
