//! The stages that every mail passes, one batch at a time: spreads their cryptography over the cores, and measures the
//! CPU time of the rest. That serial time bounds the throughput, however many cores there are.

use std::cell::Cell;
use std::future::poll_fn;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use rustix::time::{ClockId, clock_gettime};

use super::cores;

#[derive(Clone, Copy)]
pub(crate) enum Stage {
    /// The sequencer, and Raft's tasks.
    Order,
    /// Deciding the commands of an entry.
    Apply,
    /// Everything under the witness's lock.
    Witness,
    /// The databases' writer threads.
    Write,
    /// Combining shares into tokens.
    Combine,
    /// Verifying the other members' tokens.
    Copies,
}

const NAMES: [&str; 6] = ["order", "apply", "witness", "write", "combine", "copies"];
/// By stage: the nanoseconds of its serial part, and of its parallel part.
static SPENT: [[AtomicU64; 2]; NAMES.len()] = [const { [const { AtomicU64::new(0) }; 2] }; NAMES.len()];

thread_local! {
    /// The nanoseconds of this thread that are counted already, so that nested work counts once.
    static COUNTED: Cell<u64> = const { Cell::new(0) };
}

#[cfg(test)]
thread_local! {
    /// The most threads over which this thread has spread work.
    pub(crate) static WIDEST: Cell<usize> = const { Cell::new(0) };
}

impl Stage {
    /// Runs `work`, and counts its CPU time as serial.
    pub(crate) fn serial<T>(self, work: impl FnOnce() -> T) -> T {
        self.count(0, work)
    }

    /// Like `serial`, for each poll of `task`.
    pub(crate) fn task<F: Future>(self, task: F) -> impl Future<Output = F::Output> {
        let mut task = Box::pin(task);
        poll_fn(move |context| self.serial(|| task.as_mut().poll(context)))
    }

    /// Runs `work` on parts of `items`, one for each core, and joins the results in order. A thread is worth starting
    /// for `least` items. It blocks.
    pub(crate) fn parallel<'i, T: Sync, R: Send>(
        self,
        items: &'i [T],
        least: usize,
        work: impl Fn(&'i [T]) -> Vec<R> + Sync,
    ) -> Vec<R> {
        let threads = (items.len() / least).clamp(1, if cfg!(test) { 4 } else { cores::count() });
        #[cfg(test)]
        WIDEST.set(WIDEST.get().max(threads));
        let mut parts = items.chunks(items.len().div_ceil(threads).max(1));
        let work = &|part| self.count(1, || work(part));
        thread::scope(|scope| {
            let own = parts.next();
            let start = |part| thread::Builder::new().spawn_scoped(scope, move || work(part)).or(Err(part));
            let others: Vec<_> = parts.map(start).collect();
            let mut results = own.map(work).unwrap_or_default();
            for other in others {
                results.extend(match other {
                    Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
                    Err(without_thread) => work(without_thread),
                });
            }
            results
        })
    }

    fn count<T>(self, part: usize, work: impl FnOnce() -> T) -> T {
        let uncounted = || {
            let time = clock_gettime(ClockId::ThreadCPUTime);
            (time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64).saturating_sub(COUNTED.get())
        };
        let (before, result) = (uncounted(), work());
        let spent = uncounted().saturating_sub(before);
        COUNTED.set(COUNTED.get() + spent);
        if let Some(total) = SPENT.get(self as usize).and_then(|stage| stage.get(part)) {
            total.fetch_add(spent, Ordering::Relaxed);
        }
        result
    }
}

/// The times in Prometheus' text format. The counters of the `metrics` crate have no fractions.
pub(crate) fn render() -> String {
    const NAME: &str = "fairpost_stage_cpu_seconds_total";
    let mut text = format!(
        "# HELP {NAME} CPU time of the stages that every mail passes. A serial part can't use more cores.\n\
         # TYPE {NAME} counter\n"
    );
    for (stage, spent) in NAMES.iter().zip(&SPENT) {
        for (part, nanos) in ["serial", "parallel"].iter().zip(spent) {
            let seconds = nanos.load(Ordering::Relaxed) as f64 / 1e9;
            text += &format!("{NAME}{{stage=\"{stage}\",part=\"{part}\"}} {seconds}\n");
        }
    }
    text + "\n"
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn parts_get_threads_and_keep_their_order() {
        for (count, threads) in [(0, 0), (19, 1), (20, 2), (1001, 4)] {
            let items: Vec<usize> = (0..count).collect();
            let work = |part: &[usize]| part.iter().map(|item| (*item, thread::current().id())).collect();
            let (results, used): (Vec<_>, HashSet<_>) =
                Stage::Apply.parallel(&items, 10, work).into_iter().unzip();
            assert_eq!((results, used.len()), (items, threads));
        }
    }
}
