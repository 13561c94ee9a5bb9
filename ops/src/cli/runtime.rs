//! Runs async work, and work that must not be interrupted.

use std::io;

use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};

pub(crate) fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// Runs what waits for the network. A name may still be looked up at its end: that can't be broken off, and nobody waits for it.
pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> io::Result<T> {
    let runtime = runtime()?;
    let done = runtime.block_on(work);
    runtime.shutdown_background();
    Ok(done)
}

/// Does what takes a moment and must not be left half done: a signal that would end this command comes too late from then on.
pub(crate) fn whole<T>(work: impl FnOnce() -> T) -> io::Result<T> {
    let runtime = runtime()?;
    let _entered = runtime.enter();
    for kind in [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()] {
        // Once somebody has asked for it, it ends nothing by itself.
        drop(signal(kind)?);
    }
    Ok(work())
}
