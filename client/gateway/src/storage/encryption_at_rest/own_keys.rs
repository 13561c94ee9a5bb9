//! The gateway's own age keys, with a cache that saves the key agreement: each task of a mail reads the same values.
//!
//! The cache holds file keys and no content, so what was erased stays erased, and age still authenticates every byte.
//! It has only what these identities can unwrap, and is dropped with them.

use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use age::secrecy::ExposeSecret as _;
use age::x25519::{Identity, Recipient};
use age::{DecryptError, EncryptError};
use age_core::format::{FileKey, Stanza};
use hashlink::LruCache;

/// How many file keys are cached, in about 2 MB. A new mail has seven.
const CACHE_CAPACITY: usize = 16_384;

pub(super) struct OwnKeys {
    identities: Vec<Identity>,
    /// The first identity's public key.
    public_key: Recipient,
    /// Unwrapped file keys, by their wrapped form.
    file_keys: Mutex<LruCache<Vec<u8>, FileKey>>,
}

impl OwnKeys {
    /// `None` without an identity.
    pub(super) fn new(identities: Vec<Identity>) -> Option<Self> {
        let public_key = identities.first()?.to_public();
        Some(Self { identities, public_key, file_keys: Mutex::new(LruCache::new(CACHE_CAPACITY)) })
    }

    fn file_keys(&self) -> MutexGuard<'_, LruCache<Vec<u8>, FileKey>> {
        self.file_keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl age::Recipient for OwnKeys {
    fn wrap_file_key(&self, key: &FileKey) -> Result<(Vec<Stanza>, HashSet<String>), EncryptError> {
        let (stanzas, labels) = self.public_key.wrap_file_key(key)?;
        for stanza in &stanzas {
            self.file_keys().insert(stanza.body.clone(), copy(key));
        }
        Ok((stanzas, labels))
    }
}

impl age::Identity for OwnKeys {
    fn unwrap_stanza(&self, stanza: &Stanza) -> Option<Result<FileKey, DecryptError>> {
        if let Some(key) = self.file_keys().get(&stanza.body) {
            return Some(Ok(copy(key)));
        }
        let unwrapped = self.identities.iter().find_map(|identity| identity.unwrap_stanza(stanza))?;
        if let Ok(key) = &unwrapped {
            self.file_keys().insert(stanza.body.clone(), copy(key));
        }
        Some(unwrapped)
    }
}

fn copy(key: &FileKey) -> FileKey {
    FileKey::init_with_mut(|bytes| bytes.copy_from_slice(key.expose_secret()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_file_key_hides_no_damage() {
        let mut keys = OwnKeys::new(vec![Identity::generate()]).unwrap();
        let encrypted = age::encrypt(&keys, b"secret").unwrap();
        keys.identities.clear();
        assert_eq!(age::decrypt(&keys, &encrypted).unwrap(), b"secret");
        for index in 0..encrypted.len() {
            let mut damaged = encrypted.clone();
            damaged[index] ^= 1;
            assert!(age::decrypt(&keys, &damaged).is_err(), "{index}");
        }
    }
}
