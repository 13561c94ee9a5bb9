//! Long work that must not slow verdicts down.

use std::io;

use tokio::sync::oneshot;

/// Such a thread gets about 3 % of a core that an ordinary thread wants too, and all of an idle one.
const NICENESS: i32 = 15;

/// A job of up to so many exchanges takes a few seconds, and at low priority minutes on an overloaded host.
const SHORT_JOB: u64 = 4096;

/// Starts `work` at once on a thread of low priority. A pooled thread could not get its priority back.
pub(crate) fn spawn<T, F>(work: F) -> impl Future<Output = io::Result<T>> + Send + use<T, F>
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    spawn_for(u64::MAX, work)
}

/// The same for a step of a job of so many exchanges. A short job keeps the normal priority.
pub(crate) fn spawn_for<T, F>(
    exchanges: u64,
    work: F,
) -> impl Future<Output = io::Result<T>> + Send + use<T, F>
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    let (done, result) = oneshot::channel();
    let thread = std::thread::Builder::new().name("background".into()).spawn(move || {
        // Only on Linux is the priority that of one thread.
        if cfg!(target_os = "linux") && exchanges > SHORT_JOB {
            let _ = rustix::process::setpriority_process(None, NICENESS);
        }
        let _ = done.send(work());
    });
    async move {
        thread?;
        result.await.map_err(|_| io::Error::other("a background thread panicked"))
    }
}
