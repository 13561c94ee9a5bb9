//! One asynchronous lock for each key, which exists only while somebody holds it or waits for it.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

type Lock = Arc<tokio::sync::Mutex<()>>;

/// Each lock is stored with the number of its holders and waiters. Clones share state.
#[derive(Clone)]
pub(crate) struct KeyedLock<K>(Arc<Mutex<HashMap<K, (Lock, usize)>>>);

pub(crate) struct KeyedLockGuard<K: Copy + Eq + Hash> {
    locks: KeyedLock<K>,
    key: K,
    mutex_guard: Option<OwnedMutexGuard<()>>,
}

impl<K> Default for KeyedLock<K> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<K: Copy + Eq + Hash> KeyedLock<K> {
    pub(crate) async fn lock(&self, key: K) -> KeyedLockGuard<K> {
        let lock = {
            let mut locks = self.0.lock();
            let (lock, users) = locks.entry(key).or_default();
            *users += 1;
            Arc::clone(lock)
        };
        // Create the guard before waiting, so that a cancelled wait still decrements the user count.
        let mut guard = KeyedLockGuard { locks: self.clone(), key, mutex_guard: None };
        guard.mutex_guard = Some(lock.lock_owned().await);
        guard
    }
}

impl<K: Copy + Eq + Hash> Drop for KeyedLockGuard<K> {
    fn drop(&mut self) {
        let mut locks = self.locks.0.lock();
        match locks.get_mut(&self.key) {
            Some((_, users)) if *users > 1 => *users -= 1,
            _ => drop(locks.remove(&self.key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn only_equal_keys_wait_and_nothing_remains() {
        let locks = KeyedLock::default();
        let guard = locks.lock(1).now_or_never().unwrap();
        assert!(locks.lock(1).now_or_never().is_none());
        assert!(locks.lock(2).now_or_never().is_some());
        drop(guard);
        assert!(locks.0.lock().is_empty());
    }
}
