//! What a poll reads and writes. Most find nothing new, so those that run together share their two statements.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use fairpost::{Protocol, Timestamp};
use sqlx::Row as _;
use sqlx::any::AnyRow;
use tokio::sync::oneshot;

use super::task_order::DEQUEUE;
use super::{Error, Result, Store, millis, padded, placeholders, time};
use crate::model::{Mail, Task, TimelineEventKind};

/// How long a statement waits for further polls.
const GATHERING: Duration = Duration::from_millis(10);

/// What the database knows of an open mail.
#[derive(Default)]
pub(crate) struct PollState {
    pub(crate) header: Option<Vec<u8>>,
    /// The sender's current identity, encrypted.
    pub(crate) identity: Option<Vec<u8>>,
    /// Whether the recipient has a page here.
    pub(crate) has_page: bool,
    /// Whether that page has got a verdict.
    pub(crate) has_verdict: bool,
    /// Whether the recipient needs that page to answer, and has signed nothing on it.
    pub(crate) is_untouched: bool,
    pub(crate) last_answer: Option<Timestamp>,
}

#[derive(Default)]
pub(super) struct PollBatches {
    reads: Batch<String, Option<AnyRow>>,
    writes: Batch<(String, i64), ()>,
}

impl Store {
    pub(crate) async fn poll_state(&self, mail: &Mail) -> Result<PollState> {
        let row = self.polls.reads.join(mail.id.clone(), |ids| self.read_polls(ids)).await?;
        let Some(row) = row else { return Ok(PollState::default()) };
        let optional = |column| row.try_get::<Option<i64>, _>(column);
        let header: Option<Vec<u8>> = row.try_get("header")?;
        Ok(PollState {
            header: header.map(|header| self.decrypt(&header)).transpose()?,
            identity: row.try_get("identity")?,
            has_page: optional("protocol")?.is_some(),
            has_verdict: optional("verdict")?.is_some(),
            is_untouched: optional("unsigned")? == Some(Protocol::Cmp1.code().into()),
            last_answer: optional("answered")?.map(time),
        })
    }

    async fn read_polls(&self, ids: Vec<String>) -> Result<Vec<Option<AnyRow>>> {
        let of_delivery = "FROM deliveries WHERE exchange = mails.exchange";
        let query = format!(
            "SELECT id, (SELECT header FROM sealed_headers WHERE exchange = mails.exchange) AS header, \
             (SELECT identity FROM customers WHERE address = mails.sender) AS identity, \
             (SELECT protocol {of_delivery}) AS protocol, (SELECT verdict {of_delivery}) AS verdict, \
             (SELECT protocol {of_delivery} AND identity IS NULL) AS unsigned, \
             (SELECT MAX(happened) FROM timeline WHERE exchange = mails.exchange AND step = '{}') AS answered \
             FROM mails WHERE id IN ({})",
            TimelineEventKind::Authenticated.name(),
            placeholders(padded(&ids).count())
        );
        let query = padded(&ids).fold(sqlx::query(&query), |query, id| query.bind(id));
        let rows = self.database.fetch_all(query).await?;
        let find =
            |id: &String| rows.iter().find(|row| row.try_get::<&str, _>("id").is_ok_and(|own| own == id));
        Ok(ids.iter().map(|id| find(id).cloned()).collect())
    }

    /// [`Store::put_back`] for a poll that has succeeded at its first try.
    pub(super) async fn reschedule_poll(&self, task: &Task, at: Timestamp) -> Result<()> {
        self.polls.writes.join((task.name(), millis(at)), |polls| self.write_polls(polls)).await
    }

    async fn write_polls(&self, polls: Vec<(String, i64)>) -> Result<Vec<()>> {
        let count = padded(&polls).count();
        let times: String =
            (1..=count).map(|place| format!(" WHEN ${place} THEN ${}", count + place)).collect();
        let query = format!(
            "UPDATE tasks SET due = CASE name{times} END, tries = 0, failing_since = NULL, awaited = 0, {DEQUEUE} \
             WHERE name IN ({}) AND tries = 1",
            placeholders(count)
        );
        let query = padded(&polls).fold(sqlx::query(&query), |query, (name, _)| query.bind(name));
        let query = padded(&polls).fold(query, |query, (_, at)| query.bind(*at));
        self.database.execute(query).await?;
        Ok(vec![(); polls.len()])
    }
}

/// How many statements have begun, and the requests that wait for the next.
struct Batch<I, O>(Mutex<(u64, Vec<Request<I, O>>)>);
type Request<I, O> = (I, oneshot::Sender<O>);

impl<I, O> Default for Batch<I, O> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<I, O> Batch<I, O> {
    /// The caller that has waited longest calls `run` for all, and gets its error.
    async fn join<F: Future<Output = Result<Vec<O>>>>(
        &self,
        input: I,
        run: impl FnOnce(Vec<I>) -> F,
    ) -> Result<O> {
        let waiting = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let failed = |_| Error::Io(std::io::Error::other("a statement that several polls share has failed"));
        let (sender, mut output) = oneshot::channel();
        let round = {
            let (round, requests) = &mut *waiting();
            requests.push((input, sender));
            *round
        };
        if let Ok(output) = tokio::time::timeout(GATHERING, &mut output).await {
            return output.map_err(failed);
        }
        let (inputs, senders): (Vec<_>, Vec<_>) = match &mut *waiting() {
            (current, requests) if *current == round => {
                *current += 1;
                requests.drain(..).unzip()
            }
            _ => Default::default(),
        };
        if !inputs.is_empty() {
            for (sender, output) in senders.into_iter().zip(run(inputs).await?) {
                drop(sender.send(output));
            }
        }
        output.await.map_err(failed)
    }
}
