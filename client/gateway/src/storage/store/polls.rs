//! What a poll reads and writes. Most find nothing new, so those that run together share their two statements.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use fairpost::{Protocol, Timestamp};
use sqlx::AssertSqlSafe;
use sqlx::Row as _;
use sqlx::any::AnyRow;
use tokio::sync::oneshot;

use super::task_order::CLEAR_QUEUE_POSITION_SQL;
use super::{Error, Result, Store, millis, pad_to_power_of_two, placeholders, time};
use crate::model::{Mail, MailId, Task, TimelineEventKind};

/// How long a statement waits for further polls.
const BATCHING_DELAY: Duration = Duration::from_millis(10);

/// What the database knows of an open mail.
#[derive(Default)]
pub(crate) struct PollState {
    pub(crate) header: Option<Vec<u8>>,
    /// The sender's current identity, encrypted.
    pub(crate) identity: Option<Vec<u8>>,
    pub(crate) has_pickup_page: bool,
    /// Whether the pickup page has got a verdict.
    pub(crate) has_verdict: bool,
    /// Whether the recipient needs that page to answer, and has signed nothing on it.
    pub(crate) awaits_pickup_answer: bool,
    pub(crate) last_answer_at: Option<Timestamp>,
}

#[derive(Default)]
pub(super) struct PollBatches {
    reads: Batch<MailId, Option<AnyRow>>,
    writes: Batch<(String, i64), ()>,
}

impl Store {
    /// Reads what a poll for the mail's verdict needs. `unsigned` is the mail's protocol, unless a signing identity is
    /// stored for its pickup page.
    pub(crate) async fn poll_state(&self, mail: &Mail) -> Result<PollState> {
        let row = self.polls.reads.submit(mail.id.clone(), |ids| self.read_poll_states(ids)).await?;
        let Some(row) = row else { return Ok(PollState::default()) };
        let optional = |column| row.try_get::<Option<i64>, _>(column);
        let header: Option<Vec<u8>> = row.try_get("header")?;
        Ok(PollState {
            header: header.map(|header| self.decrypt(&header)).transpose()?,
            identity: row.try_get("identity")?,
            has_pickup_page: optional("protocol")?.is_some(),
            has_verdict: optional("verdict")?.is_some(),
            awaits_pickup_answer: optional("unsigned")? == Some(Protocol::Cmp1.code().into()),
            last_answer_at: optional("answered")?.map(time),
        })
    }

    /// Reads the poll states of several mails at once. `unsigned` is a mail's protocol, unless a signing identity is
    /// stored for its pickup page.
    async fn read_poll_states(&self, ids: Vec<MailId>) -> Result<Vec<Option<AnyRow>>> {
        let of_delivery = "FROM deliveries WHERE exchange = mails.exchange";
        let query = format!(
            "SELECT id, (SELECT header FROM sealed_headers WHERE exchange = mails.exchange) AS header, \
             (SELECT identity FROM customers WHERE address = mails.sender) AS identity, \
             (SELECT protocol {of_delivery}) AS protocol, (SELECT verdict {of_delivery}) AS verdict, \
             (SELECT protocol {of_delivery} AND identity IS NULL) AS unsigned, \
             (SELECT MAX(happened) FROM timeline WHERE exchange = mails.exchange AND step = '{}') AS answered \
             FROM mails WHERE id IN ({})",
            TimelineEventKind::Authenticated.name(),
            placeholders(pad_to_power_of_two(&ids).count())
        );
        let query = pad_to_power_of_two(&ids)
            .fold(sqlx::query(AssertSqlSafe(query.as_str())), |query, id| query.bind(id));
        let rows = self.database.fetch_all(query).await?;
        let find = |id: &MailId| {
            rows.iter().find(|row| row.try_get::<&str, _>("id").is_ok_and(|row_id| row_id == id.as_str()))
        };
        Ok(ids.iter().map(|id| find(id).cloned()).collect())
    }

    /// Reschedules a poll that has succeeded at its first try, in one statement with concurrent polls.
    pub(super) async fn reschedule_poll(&self, task: &Task, at: Timestamp) -> Result<()> {
        self.polls.writes.submit((task.name(), millis(at)), |polls| self.reschedule_polls(polls)).await
    }

    /// Sets these tasks' due times, and clears the priority of those that a person waited for (`awaited`).
    async fn reschedule_polls(&self, polls: Vec<(String, i64)>) -> Result<Vec<()>> {
        let count = pad_to_power_of_two(&polls).count();
        let due_cases: String =
            (1..=count).map(|index| format!(" WHEN ${index} THEN ${}", count + index)).collect();
        let query = format!(
            "UPDATE tasks SET due = CASE name{due_cases} END, tries = 0, failing_since = NULL, awaited = 0, \
             {CLEAR_QUEUE_POSITION_SQL} WHERE name IN ({}) AND tries = 1",
            placeholders(count)
        );
        let query = pad_to_power_of_two(&polls)
            .fold(sqlx::query(AssertSqlSafe(query.as_str())), |query, (name, _)| query.bind(name));
        let query = pad_to_power_of_two(&polls).fold(query, |query, (_, at)| query.bind(*at));
        self.database.execute(query).await?;
        Ok(vec![(); polls.len()])
    }
}

/// The number of the batch that is being collected, and its requests.
struct Batch<I, O>(Mutex<(u64, Vec<Request<I, O>>)>);
type Request<I, O> = (I, oneshot::Sender<O>);

impl<I, O> Default for Batch<I, O> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<I, O> Batch<I, O> {
    /// Adds `input` to the current batch. The caller that has waited longest calls `run` for all, and gets its error.
    async fn submit<F: Future<Output = Result<Vec<O>>>>(
        &self,
        input: I,
        run: impl FnOnce(Vec<I>) -> F,
    ) -> Result<O> {
        let lock_state = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let batch_error =
            |_| Error::Io(std::io::Error::other("a statement that several polls share has failed"));
        let (sender, mut output) = oneshot::channel();
        let batch_number = {
            let (batch_number, requests) = &mut *lock_state();
            requests.push((input, sender));
            *batch_number
        };
        if let Ok(output) = tokio::time::timeout(BATCHING_DELAY, &mut output).await {
            return output.map_err(batch_error);
        }
        let (inputs, senders): (Vec<_>, Vec<_>) = match &mut *lock_state() {
            (current_number, requests) if *current_number == batch_number => {
                *current_number += 1;
                requests.drain(..).unzip()
            }
            _ => Default::default(),
        };
        if !inputs.is_empty() {
            for (sender, output) in senders.into_iter().zip(run(inputs).await?) {
                drop(sender.send(output));
            }
        }
        output.await.map_err(batch_error)
    }
}
