//! The signature shares that this member has made recently.
//!
//! They save work twice. A hedging client makes several contacts request the same share. And a token is verified
//! against the share, so that no member hashes a message to the curve again (`each_member_hashes_a_message_once`).
//! Caching the hash would save the same work, but signing a cached hash would copy the key share out of the library
//! that wipes it.

use std::sync::Arc;

use fairpost_proto::cluster_config::View;
use fairpost_proto::os_rng;
use fairpost_proto::threshold_signing::{Message, SignatureShare, Token};
use fairpost_witness::keys::{GuardedShare, Permit};
use hashlink::LruCache;
use parking_lot::Mutex;

use crate::host::cores;

/// A core takes several seconds to sign this many shares, whereas a token arrives within a second.
const CACHE_CAPACITY_PER_CORE: usize = 2048;

pub(crate) struct OwnShares {
    pub(super) view: Arc<View>,
    index: u16,
    pub(super) shares: Mutex<LruCache<Message, SignatureShare>>,
    /// How many messages were hashed to the curve.
    #[cfg(test)]
    pub(super) hashes: Mutex<usize>,
}

impl OwnShares {
    pub(super) fn new(view: Arc<View>, index: u16) -> Arc<Self> {
        Arc::new(Self {
            view,
            index,
            shares: Mutex::new(LruCache::new(CACHE_CAPACITY_PER_CORE * cores::with_memory())),
            #[cfg(test)]
            hashes: Mutex::default(),
        })
    }

    pub(super) fn sign(&self, key: &GuardedShare, permit: Permit<Message>) -> SignatureShare {
        let message = *permit.subject();
        self.cached_share(&message).unwrap_or_else(|| {
            let share = key.sign(permit);
            self.shares.lock().insert(message, share);
            share
        })
    }

    /// Verifies tokens, and returns them in order with `None` for each invalid one. They are verified individually only
    /// if the batch fails.
    pub(super) fn verify(&self, tokens: &[(Message, Option<Token>)]) -> Vec<Option<Token>> {
        let (key, own_key) = (self.view.public_key(), self.view.share_keys().get(usize::from(self.index)));
        let batch: Vec<_> = tokens
            .iter()
            .filter_map(|&(message, token)| Some((message, token?, self.cached_share(&message))))
            .collect();
        let are_valid =
            own_key.is_some_and(|own_key| key.verify_batch_with_own_shares(own_key, &batch, &mut os_rng()));
        #[cfg(test)]
        if !are_valid {
            *self.hashes.lock() += batch.len();
        }
        let keep_if_valid = |(message, token): &(Message, Option<Token>)| {
            token.filter(|token| are_valid || key.verify(message, token).is_ok())
        };
        tokens.iter().map(keep_if_valid).collect()
    }

    fn cached_share(&self, message: &Message) -> Option<SignatureShare> {
        let share = self.shares.lock().peek(message).copied();
        #[cfg(test)]
        if share.is_none() {
            *self.hashes.lock() += 1;
        }
        share
    }
}
