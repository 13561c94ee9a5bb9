//! Runs a job for each of many letters, a few at once, since each may wait for an outside service.
//!
//! The limit is each caller's own, so one customer's bulk work takes no turns from another's. All jobs have ended
//! before the caller gets a result: one that stood still while its caller wrote to a slow client would keep shared
//! permits and connections. So a caller whose results are large passes [`MAX_JOBS`] items at a time.

use std::convert::Infallible;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

pub(crate) const MAX_JOBS: usize = 8;

/// Returns the results in the order of `items`. After an error no job starts, and the running ones end:
/// a cancelled one might have removed a mail's files but not its rows.
pub(crate) async fn try_map<'i, T, U, E, F: Future<Output = Result<U, E>>>(
    items: &'i [T],
    job: impl Fn(&'i T) -> F,
) -> Result<Vec<U>, E> {
    let (mut waiting, mut running, mut results) =
        (items.iter().enumerate(), FuturesUnordered::new(), Vec::new());
    let mut has_failed = false;
    loop {
        // Unordered, so that a slow job holds up no later one.
        while !has_failed
            && running.len() < MAX_JOBS
            && let Some((index, item)) = waiting.next()
        {
            let work = Box::pin(job(item));
            running.push(async move { (index, work.await) });
        }
        let Some((index, result)) = running.next().await else { break };
        has_failed |= result.is_err();
        results.push((index, result));
    }
    results.sort_unstable_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

/// Like [`try_map`], but every job runs to its end.
pub(crate) async fn map<'i, T, U, F: Future<Output = U>>(items: &'i [T], job: impl Fn(&'i T) -> F) -> Vec<U> {
    let Ok(results) = try_map(items, |item| {
        let work = Box::pin(job(item));
        async move { Ok::<_, Infallible>(work.await) }
    })
    .await;
    results
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt as _;
    use tokio::sync::Notify;

    use super::*;

    #[test]
    fn a_slow_job_holds_up_no_other_and_keeps_its_place() {
        let (numbers, last_started) = (Vec::from_iter(0..100), &Notify::new());
        let work = map(&numbers, |number| async move {
            match number {
                0 => last_started.notified().await,
                99 => last_started.notify_one(),
                _ => {}
            }
            *number
        });
        assert_eq!(work.now_or_never().as_ref(), Some(&numbers));
    }

    #[tokio::test]
    async fn an_error_starts_no_further_job_and_cancels_none() {
        let (numbers, started, ended) = (Vec::from_iter(1..100), &Cell::new(0), &Cell::new(0));
        let work = try_map(&numbers, |number| async move {
            started.set(started.get() + 1);
            if *number == MAX_JOBS {
                return Err("down");
            }
            tokio::task::yield_now().await;
            ended.set(ended.get() + 1);
            Ok(())
        });
        assert_eq!((work.await, started.get(), ended.get()), (Err("down"), MAX_JOBS, MAX_JOBS - 1));
    }
}
