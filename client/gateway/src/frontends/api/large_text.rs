//! Bounds the memory for requests whose JSON may have a long text, which is parsed and encoded in memory.
//!
//! One thread does all such work. A lock would not do: glibc keeps freed memory in an arena for each thread, so the
//! peaks of different threads would add up.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{LazyLock, mpsc};

use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use super::error_response::Problem;

const MAX_CONCURRENT_TEXT_BYTES: u64 = 1 << 20;

type Job = Box<dyn FnOnce() + Send>;

static QUEUE: LazyLock<mpsc::Sender<Job>> = LazyLock::new(|| {
    let (queue, jobs) = mpsc::channel::<Job>();
    std::thread::spawn(move || jobs.into_iter().for_each(|job| drop(catch_unwind(AssertUnwindSafe(job)))));
    queue
});

/// Like `spawn_blocking`, for work that has up to `text_bytes` of text in memory, and returns none of it.
pub(super) async fn run_blocking<T: Send + 'static>(
    text_bytes: u64,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    if text_bytes <= MAX_CONCURRENT_TEXT_BYTES {
        return spawn_blocking(work).await.map_err(Problem::internal);
    }
    let (sender, result) = oneshot::channel();
    // A job that is not queued, or panics, drops its sender.
    drop(QUEUE.send(Box::new(move || drop(sender.send(work())))));
    result.await.map_err(Problem::internal)
}
