//! Long work that must not slow verdicts down.

use std::cell::Cell;
use std::io;
use std::time::{Duration, Instant};

/// A thread with this niceness gets about 3 % of a contended core, and all of an idle one.
const LONG_JOB_NICENESS: i32 = 15;

/// A job of up to this many exchanges takes a few seconds, but minutes at low priority on an overloaded host.
const MAX_SHORT_JOB_EXCHANGES: u64 = 4096;
/// A short job still yields to requests, but gets a quarter of a contended core.
const SHORT_JOB_NICENESS: i32 = 5;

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
        // Only Linux has a priority per thread. Elsewhere this would slow the whole process.
        if cfg!(target_os = "linux") {
            let niceness =
                if exchanges > MAX_SHORT_JOB_EXCHANGES { LONG_JOB_NICENESS } else { SHORT_JOB_NICENESS };
            let current_niceness = rustix::process::getpriority_process(None).unwrap_or_default();
            let _ = rustix::process::setpriority_process(None, niceness.max(current_niceness));
        }
        work()
    };
    // The runtime's shutdown waits for its pool, and so for this thread. A process that exits while a thread is in
    // RocksDB crashes, because the library's static objects are destroyed.
    let join_task = tokio::task::spawn_blocking(move || {
        let thread = std::thread::Builder::new().name("background".into()).spawn(body)?;
        thread.join().map_err(|_| io::Error::other("a background thread panicked"))
    });
    async move { join_task.await? }
}

/// For each verdict during a step, background work pauses for this multiple of the step's duration, up to a total
/// multiple of [`MAX_PAUSE_FACTOR`].
const PAUSE_FACTOR_PER_VERDICT: u32 = 6;
const MAX_PAUSE_FACTOR: u32 = 24;
/// The maximum pause, even after a step that spent a long time waiting.
const MAX_PAUSE: Duration = Duration::from_secs(10);

#[cfg(test)]
thread_local! {
    /// How often this thread's background work has offered to pause.
    pub(crate) static PAUSE_CALLS: Cell<usize> = const { Cell::new(0) };
}

/// Paces background work that loads other members or the disk too, which a thread's priority can't.
pub(crate) struct BackgroundThrottle {
    verdict_count: Box<dyn Fn() -> u64 + Send + Sync>,
    /// When the current step began, and the verdict count from which its verdicts are counted.
    step_start: (Instant, u64),
    max_pause: Duration,
}

impl BackgroundThrottle {
    /// Begins the first step. `verdict_count` returns this node's verdict count.
    pub(crate) fn new(verdict_count: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self {
            step_start: (Instant::now(), verdict_count()),
            verdict_count: Box::new(verdict_count),
            max_pause: MAX_PAUSE,
        }
    }

    /// Limits each pause, for work that a client is waiting for.
    pub(crate) fn with_max_pause(self, max_pause: Duration) -> Self {
        Self { max_pause, ..self }
    }

    /// Ends a step, and begins the next one after a pause. An idle cluster needs none.
    pub(crate) async fn pause(&mut self) {
        #[cfg(test)]
        PAUSE_CALLS.set(PAUSE_CALLS.get() + 1);
        let verdicts_before = (self.verdict_count)();
        let pause =
            pause_duration(self.step_start.0.elapsed(), verdicts_before.saturating_sub(self.step_start.1))
                .min(self.max_pause);
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        // A step may be too short to see an entry applied, so a fraction of the pause's verdicts counts towards the
        // next step.
        let verdicts_after = (self.verdict_count)();
        self.step_start = (
            Instant::now(),
            verdicts_after
                .saturating_sub(verdicts_after.saturating_sub(verdicts_before) / u64::from(MAX_PAUSE_FACTOR)),
        );
    }
}

fn pause_duration(step_duration: Duration, verdicts: u64) -> Duration {
    step_duration
        * u32::try_from(verdicts)
            .unwrap_or(u32::MAX)
            .saturating_mul(PAUSE_FACTOR_PER_VERDICT)
            .min(MAX_PAUSE_FACTOR)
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
        assert_eq!(spawn_for(MAX_SHORT_JOB_EXCHANGES, niceness).await.unwrap(), own.max(SHORT_JOB_NICENESS));
        assert_eq!(spawn(niceness).await.unwrap(), own.max(LONG_JOB_NICENESS));
    }

    #[test]
    fn a_runtime_outlives_its_background_work() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let ((start, started), (stop, stopped)) = (mpsc::channel(), mpsc::channel::<()>());
        let (finish, finished) = mpsc::channel();
        let work = move || {
            start.send(()).unwrap();
            // This must time out: `stop` is dropped after the runtime, which waits for this job.
            finish.send(stopped.recv_timeout(Duration::from_millis(500))).unwrap();
        };
        runtime.block_on(async { drop(spawn(work)) });
        started.recv().unwrap();
        drop(runtime);
        drop(stop);
        assert_eq!(finished.recv().unwrap(), Err(mpsc::RecvTimeoutError::Timeout));
    }

    #[test]
    fn background_work_pauses_only_while_verdicts_are_produced() {
        let pauses =
            [0, 1, 300].map(|verdicts| pause_duration(Duration::from_millis(10), verdicts).as_millis());
        assert_eq!(pauses, [0, 60, 240]);
    }
}
