//! Runs async work, and work that must not be interrupted.

use std::io;

use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};

pub(crate) fn runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// Runs a future to completion. Does not wait for DNS lookups that are still pending, which cannot be cancelled.
pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> io::Result<T> {
    let runtime = runtime()?;
    let done = runtime.block_on(work);
    runtime.shutdown_background();
    Ok(done)
}

/// Runs a short task that must not be left half done. From then on, the process ignores SIGINT, SIGTERM and SIGHUP.
pub(crate) fn whole<T>(work: impl FnOnce() -> T) -> io::Result<T> {
    let runtime = runtime()?;
    let _entered = runtime.enter();
    for kind in [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()] {
        // Once somebody has asked for it, it ends nothing by itself.
        drop(signal(kind)?);
    }
    Ok(work())
}
