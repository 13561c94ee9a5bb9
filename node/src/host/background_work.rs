//! Long work that must not slow verdicts down.

use std::cell::Cell;
use std::io;
use std::time::{Duration, Instant};

/// Such a thread gets about 3 % of a core that an ordinary thread wants too, and all of an idle one.
const NICENESS: i32 = 15;

/// A job of up to this many exchanges takes a few seconds, but minutes at low priority on an overloaded host.
const SHORT_JOB: u64 = 4096;
/// Such a job still yields to requests, but gets a quarter of a contended core.
const SHORT_NICENESS: i32 = 5;

thread_local! {
    static IS_BACKGROUND: Cell<bool> = const { Cell::new(false) };
}

/// Whether the caller runs in work that [`spawn`] or [`spawn_for`] has started.
pub(crate) fn is_current_thread() -> bool {
    IS_BACKGROUND.get()
}

/// Starts `work` at once on a thread of low priority. A pooled thread could not get its priority back.
/// A server that stops waits for `work`, so split a long job into steps.
pub(crate) fn spawn<T, F>(work: F) -> impl Future<Output = io::Result<T>> + Send + use<T, F>
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    spawn_for(u64::MAX, work)
}

/// Like `spawn`, for one step of a job that covers this number of exchanges. A short job gets a higher priority than a
/// long one.
pub(crate) fn spawn_for<T, F>(
    exchanges: u64,
    work: F,
) -> impl Future<Output = io::Result<T>> + Send + use<T, F>
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    let body = move || {
        IS_BACKGROUND.set(true);
        // Only on Linux is the priority that of one thread.
        if cfg!(target_os = "linux") {
            let niceness = if exchanges > SHORT_JOB { NICENESS } else { SHORT_NICENESS };
            let own = rustix::process::getpriority_process(None).unwrap_or_default();
            let _ = rustix::process::setpriority_process(None, niceness.max(own));
        }
        work()
    };
    // The runtime's shutdown waits for its pool, and so for this thread. A process that exits while a thread is in
    // RocksDB crashes, because the library's static objects are destroyed.
    let joined = tokio::task::spawn_blocking(move || {
        let thread = std::thread::Builder::new().name("background".into()).spawn(body)?;
        thread.join().map_err(|_| io::Error::other("a background thread panicked"))
    });
    async move { joined.await? }
}

/// For each verdict during a step, background work rests for this multiple of the step's duration, up to a total
/// multiple of [`MAX_REST`].
const REST: u32 = 6;
const MAX_REST: u32 = 24;
/// The maximum rest, even after a step that spent a long time waiting.
const LONGEST_REST: Duration = Duration::from_secs(10);

#[cfg(test)]
thread_local! {
    /// How often this thread's background work has offered to rest.
    pub(crate) static REST_CALLS: Cell<usize> = const { Cell::new(0) };
}

/// Paces background work that loads other members or the disk too, which a thread's priority can't.
pub(crate) struct BackgroundThrottle {
    verdicts: Box<dyn Fn() -> u64 + Send + Sync>,
    /// When the step began, and how many verdicts there were before the last rest.
    step: (Instant, u64),
    longest: Duration,
}

impl BackgroundThrottle {
    /// Begins the first step. `verdicts` returns this node's verdict count.
    pub(crate) fn new(verdicts: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self { step: (Instant::now(), verdicts()), verdicts: Box::new(verdicts), longest: LONGEST_REST }
    }

    /// Limits each rest to `longest`, for work that somebody is waiting for.
    pub(crate) fn resting_at_most(self, longest: Duration) -> Self {
        Self { longest, ..self }
    }

    /// Ends a step, and begins the next one after a rest. An idle cluster needs none.
    pub(crate) async fn rest(&mut self) {
        #[cfg(test)]
        REST_CALLS.set(REST_CALLS.get() + 1);
        let verdicts = (self.verdicts)();
        let rest = rest(self.step.0.elapsed(), verdicts.saturating_sub(self.step.1)).min(self.longest);
        if !rest.is_zero() {
            tokio::time::sleep(rest).await;
        }
        // A step may be shorter than an entry takes. So the verdicts during the rest count too, in proportion.
        let after = (self.verdicts)();
        self.step =
            (Instant::now(), after.saturating_sub(after.saturating_sub(verdicts) / u64::from(MAX_REST)));
    }
}

fn rest(step: Duration, verdicts: u64) -> Duration {
    step * u32::try_from(verdicts).unwrap_or(u32::MAX).saturating_mul(REST).min(MAX_REST)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn longer_jobs_get_a_lower_priority() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let own = niceness();
        assert_eq!(spawn_for(SHORT_JOB, niceness).await.unwrap(), own.max(SHORT_NICENESS));
        assert_eq!(spawn(niceness).await.unwrap(), own.max(NICENESS));
    }

    #[test]
    fn a_runtime_outlives_its_background_work() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let ((begin, begun), (stop, stopped)) = (mpsc::channel(), mpsc::channel::<()>());
        let (finish, finished) = mpsc::channel();
        let work = move || {
            begin.send(()).unwrap();
            // The timeout is the right outcome: the runtime can't stop before this returns.
            finish.send(stopped.recv_timeout(Duration::from_millis(500))).unwrap();
        };
        runtime.block_on(async { drop(spawn(work)) });
        begun.recv().unwrap();
        drop(runtime);
        drop(stop);
        assert_eq!(finished.recv().unwrap(), Err(mpsc::RecvTimeoutError::Timeout));
    }

    #[test]
    fn background_work_rests_only_beside_verdicts() {
        let rests = [0, 1, 300].map(|verdicts| rest(Duration::from_millis(10), verdicts).as_millis());
        assert_eq!(rests, [0, 60, 240]);
    }
}
