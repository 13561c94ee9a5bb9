//! Keeps bulk reads out of the block cache: those of all background threads, and those that ask for it.

use std::cell::Cell;

use rocksdb::ReadOptions;

use crate::host::background_work;

thread_local! {
    static FILLS_CACHE: Cell<bool> = const { Cell::new(true) };
}

/// Runs `read` so that nothing it reads from any database enters the block cache, except users' certificates. A pass
/// over a whole epoch would otherwise evict what requests need, and grow the process to the cache's full size.
pub(crate) fn without_caching<T>(read: impl FnOnce() -> T) -> T {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            FILLS_CACHE.set(self.0);
        }
    }
    let _restore = Restore(FILLS_CACHE.replace(false));
    read()
}

pub(super) fn read_options() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.fill_cache(FILLS_CACHE.get() && !background_work::is_current_thread());
    options
}
