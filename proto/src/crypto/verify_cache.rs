//! A cache of verified certificate paths.
//!
//! # Specification
//!
//! A server sees a certificate with each mail of its owner. Which of a view's anchors signed a certificate path depends
//! only on the bytes and never changes. So the result is cached under the SHA-256 of all those bytes. Whatever depends
//! on the time (is a certificate valid *now*?), on an address or on a deadline is checked every time.
//!
//! Only successes are cached: a failed check is repeated, and produces its error again.
//!
//! # Guarantees
//!
//! - Nothing passes with the cache that would not pass without it: the key covers every byte that was checked,
//!   including the signature (`evidence_with_a_flipped_bit_is_refused` in `tests/promises/fuzzing.rs`, whose view has
//!   the original cached).
//! - Its memory is bounded, whatever the input ([`LruCache`]).

use std::sync::{Mutex, MutexGuard, PoisonError};

use hashlink::LruCache;

use crate::encoding::ids::Digest;

/// How many certificate paths are cached: one for each active user.
const MAX_PATHS: usize = 16_384;

/// The successful verifications for one view.
#[derive(Debug)]
pub(crate) struct VerifyCache {
    paths: Mutex<LruCache<Digest, VerifiedCertificatePath>>,
}

/// A certificate path whose signatures are valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VerifiedCertificatePath {
    /// The anchor's index in the view.
    pub(crate) anchor_index: usize,
    /// The number of intermediate CAs between the anchor and the signer.
    pub(crate) intermediate_count: usize,
}

impl Default for VerifyCache {
    fn default() -> Self {
        Self { paths: Mutex::new(LruCache::new(MAX_PATHS)) }
    }
}

impl VerifyCache {
    /// The path that is known for the certificates with this digest.
    pub(crate) fn path(&self, chain_digest: Digest) -> Option<VerifiedCertificatePath> {
        lock_cache(&self.paths).get(&chain_digest).copied()
    }

    /// Records the path for the certificates with this digest.
    pub(crate) fn record_path(&self, chain_digest: Digest, path: VerifiedCertificatePath) {
        lock_cache(&self.paths).insert(chain_digest, path);
    }
}

pub(crate) fn lock_cache<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Ignore poisoning: each entry is a verified result, whatever a panic has interrupted.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
