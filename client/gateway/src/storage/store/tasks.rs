//! The task queue. A task stays until it is done, and a gateway leases it to run it: if that gateway dies, another
//! takes it over.

use fairpost::{Protocol, Span, Timestamp};
use sqlx::AnyConnection;
use sqlx::AssertSqlSafe;

use super::task_order::CLEAR_QUEUE_POSITION_SQL;
use super::{Store, mails, millis, placeholders};
use crate::model::mail_state::LACKS_VERDICT;
use crate::model::{
    Exchange, ExchangeAction, MAX_REMINDERS, MailAction, MailId, Stage, Task, TaskKind, TaskOutcome,
    TimelineEventKind,
};

/// The lease on a task, unless the worker [renews](Store::renew) it. Afterwards another worker may take the task.
pub(crate) const LEASE: Span = Span::from_seconds(30);

/// How long the first notification waits for the proof of posting.
const POSTING_WAIT: Span = Span::from_seconds(60);

/// The delay before the first poll of a mail that was just sent. Most recipients without a card answer on this
/// gateway's pickup pages, which trigger a poll themselves.
const fn first_poll_delay(protocol: Protocol) -> Span {
    match protocol {
        Protocol::Cmp1 => Span::from_seconds(60),
        Protocol::Cmp2 => Span::from_seconds(10),
    }
}

/// A task that a worker has leased.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LeasedTask {
    pub task: Task,
    /// The number of attempts, including this one.
    pub tries: u32,
}

impl Store {
    /// Records a task's outcome in one transaction: the mail's new stage, the follow-up tasks, and the task's removal.
    ///
    /// # Errors
    ///
    /// When the database can't be written. The task then runs again once its lease expires.
    pub(crate) async fn complete(&self, task: &Task, outcome: &TaskOutcome) -> sqlx::Result<()> {
        let notices = match outcome {
            // A record that was scheduled again while it was being written has no tries, and is written once more.
            TaskOutcome::Done if task.kind() == TaskKind::Record => {
                let delete = sqlx::query("DELETE FROM tasks WHERE name = $1 AND tries > 0").bind(task.name());
                return self.database.commit_statement(delete).await;
            }
            TaskOutcome::Done => {
                return self.database.commit_statement(delete(task)).await.map(|()| self.wake_task_runner());
            }
            TaskOutcome::Reached { stage, .. }
                if stage.is_end()
                    && let Some(id) = task.mail() =>
            {
                self.notice_tasks(id, *stage).await?
            }
            _ => Vec::new(),
        };
        let (task, outcome) = (task.clone(), outcome.clone());
        self.database
            .transact(|connection| {
                Box::pin(async move { complete(connection, &task, &outcome, &notices).await })
            })
            .await?;
        self.wake_task_runner();
        Ok(())
    }

    /// Extends a task's lease by another [`LEASE`].
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub(crate) async fn renew(&self, leased: &LeasedTask, now: Timestamp) -> sqlx::Result<()> {
        self.reschedule(leased, now.plus(LEASE), leased.tries, None).await
    }

    /// Reschedules a task to run again, not before `at`. If it was [made due](Store::make_due_now) since it was leased, it
    /// stays due at once, because what it read may have changed. Only consecutive failures count as tries. Polls for a
    /// verdict (`Follow`) are rescheduled in batches.
    ///
    /// # Errors
    ///
    /// When the database can't be written. The task then runs again once its lease expires.
    pub(crate) async fn put_back(
        &self,
        leased: &LeasedTask,
        at: Timestamp,
        is_failed: bool,
    ) -> sqlx::Result<()> {
        if leased.task.kind() == TaskKind::Follow && leased.tries == 1 && !is_failed {
            return self.reschedule_poll(&leased.task, at).await;
        }
        self.reschedule(leased, at, if is_failed { leased.tries } else { 0 }, is_failed.then(fairpost::now))
            .await
    }

    /// Sets a task's due time and tries, unless another lease or [`Store::make_due_now`] has changed its tries since.
    async fn reschedule(
        &self,
        leased: &LeasedTask,
        at: Timestamp,
        tries: u32,
        failed_at: Option<Timestamp>,
    ) -> sqlx::Result<()> {
        let query = format!(
            "UPDATE tasks SET due = $2, tries = $3, failing_since = CASE WHEN $3 > 0 \
             THEN COALESCE(failing_since, $5) END, {CLEAR_QUEUE_POSITION_SQL} WHERE name = $1 AND tries = $4"
        );
        let query = sqlx::query(AssertSqlSafe(query.as_str()))
            .bind(leased.task.name())
            .bind(millis(at))
            .bind(i64::from(tries));
        self.database.execute(query.bind(i64::from(leased.tries)).bind(failed_at.map(millis))).await.map(drop)
    }

    /// Adds a task, unless it is there.
    pub(crate) async fn add_task_at(&self, task: Task, due_at: Timestamp) -> sqlx::Result<()> {
        self.database
            .transact(move |connection| Box::pin(async move { insert(connection, &[task], due_at).await }))
            .await?;
        self.wake_task_runner();
        Ok(())
    }

    /// Makes the tasks due that a fast clock has put off: further than a lease or a backoff reaches, or than any poll.
    pub(crate) async fn recall_postdated_tasks(&self, now: Timestamp) -> sqlx::Result<()> {
        let update = format!(
            "UPDATE tasks SET due = $1 WHERE due > $2 AND (tries > 0 OR due > $3 AND NOT ({} OR {} OR {}))",
            TaskKind::Remind.contains_sql(),
            TaskKind::Retry.contains_sql(),
            TaskKind::Reinvite.contains_sql()
        );
        let times = [0, 2, 25].map(|hours| millis(now.plus(Span::from_seconds(hours * 3600))));
        self.database
            .execute(
                times
                    .into_iter()
                    .fold(sqlx::query(AssertSqlSafe(update.as_str())), |query, time| query.bind(time)),
            )
            .await
            .map(drop)
    }

    /// Whether a task is not done yet.
    pub(crate) async fn has_task(&self, task: &Task) -> sqlx::Result<bool> {
        Ok(self.database.fetch_optional(find(task)).await?.is_some())
    }

    /// Makes a task due at once, adding it if needed. A poll or a withdrawal then counts as one that somebody waits
    /// for.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub(crate) async fn make_due_now(&self, task: &Task) -> sqlx::Result<()> {
        let query = format!(
            "INSERT INTO tasks (name, due, tries, awaited) VALUES ($1, $2, 0, 1) {}",
            on_conflict_prioritize()
        );
        self.database
            .execute(
                sqlx::query(AssertSqlSafe(query.as_str())).bind(task.name()).bind(millis(fairpost::now())),
            )
            .await?;
        self.wake_task_runner();
        Ok(())
    }
}

/// The `ON CONFLICT` clause that reschedules an existing task, and marks it as one that a person waits for.
pub(super) fn on_conflict_prioritize() -> String {
    format!(
        "ON CONFLICT (name) DO UPDATE SET due = excluded.due, tries = 0, awaited = 1, {CLEAR_QUEUE_POSITION_SQL}"
    )
}

/// Stores a task's outcome, and queues or deletes the tasks that depend on its mail's new stage. `Post` fetches the
/// proof of posting, `Call` calls webhooks, and `Follow` polls for the verdict.
async fn complete(
    connection: &mut AnyConnection,
    task: &Task,
    outcome: &TaskOutcome,
    notices: &[Task],
) -> sqlx::Result<()> {
    if let TaskOutcome::Again(at) = outcome {
        let query = format!("UPDATE tasks SET due = $2, {CLEAR_QUEUE_POSITION_SQL} WHERE name = $1");
        sqlx::query(AssertSqlSafe(query.as_str()))
            .bind(task.name())
            .bind(millis(*at))
            .execute(connection)
            .await?;
        return Ok(());
    }
    remove(connection, task).await?;
    let (TaskOutcome::Reached { stage, at }, Some(id)) = (outcome, task.mail()) else { return Ok(()) };
    let Some(updated_mail) = mails::advance_stage(connection, id, *stage, *at).await? else {
        return if *stage == Stage::Sent {
            record_withdrawn_invitation(connection, id, *at).await
        } else {
            Ok(())
        };
    };
    wake_register(connection, &updated_mail.exchange).await?;
    schedule_record(connection, &updated_mail.exchange).await?;
    let now = fairpost::now();
    let awaits_posting = *stage == Stage::Sent
        && updated_mail.posted.is_none()
        && find(&MailAction::Post.on(id)).fetch_optional(&mut *connection).await?.is_some();
    let notify_at = if awaits_posting { now.plus(POSTING_WAIT) } else { now };
    let mut new_tasks = vec![(MailAction::Notify { stage: *stage }.on(id), notify_at)];
    if has_webhook(connection, id).await? {
        new_tasks.push((MailAction::Call { stage: *stage }.on(id), now));
    }
    if *stage == Stage::Sent {
        new_tasks.push((
            MailAction::Follow.on(id),
            now.plus(first_poll_delay(updated_mail.protocol)).min(updated_mail.expires),
        ));
    }
    new_tasks.extend(notices.iter().map(|notice| (notice.clone(), now)));
    schedule(connection, &new_tasks).await?;
    if stage.is_end() {
        let mut obsolete_tasks = vec![ExchangeAction::NotifyUnfinished.on(&updated_mail.exchange)];
        obsolete_tasks.extend((0..MAX_REMINDERS).map(|number| MailAction::Remind { number }.on(id)));
        obsolete_tasks.extend([MailAction::Follow.on(id), MailAction::Withdraw.on(id)]);
        let query = format!("DELETE FROM tasks WHERE name IN ({})", placeholders(obsolete_tasks.len()));
        let query = obsolete_tasks
            .iter()
            .fold(sqlx::query(AssertSqlSafe(query.as_str())), |query, task| query.bind(task.name()));
        query.execute(&mut *connection).await?;
        if *stage == Stage::Accepted {
            let notice = "INSERT INTO tasks (name, due, tries) SELECT $1, $2, 0 FROM deliveries WHERE exchange = $3 \
                          ON CONFLICT DO NOTHING";
            let name = ExchangeAction::NotifyAcceptance.on(&updated_mail.exchange).name();
            sqlx::query(notice)
                .bind(name)
                .bind(millis(now))
                .bind(updated_mail.exchange)
                .execute(&mut *connection)
                .await?;
        }
    }
    Ok(())
}

/// Records an invitation whose mail was withdrawn before the relay responded, and queues the recipient's notice.
async fn record_withdrawn_invitation(
    connection: &mut AnyConnection,
    mail: &MailId,
    submitted_at: Option<Timestamp>,
) -> sqlx::Result<()> {
    let record = "INSERT INTO timeline (exchange, step, happened, detail) SELECT exchange, $2, $3, '' FROM mails \
                  WHERE id = $1 AND stage = 'withdrawn' \
                  AND NOT EXISTS (SELECT 1 FROM timeline WHERE exchange = mails.exchange AND step = $2)";
    let now = fairpost::now();
    let record = sqlx::query(record)
        .bind(mail)
        .bind(TimelineEventKind::Invited.name())
        .bind(millis(submitted_at.unwrap_or(now)));
    if record.execute(&mut *connection).await?.rows_affected() > 0 {
        insert(connection, &[MailAction::NotifyWithdrawal.on(mail)], now).await?;
    }
    Ok(())
}

/// Whether a mail's sender or domain has a webhook, in any state. Most have none, and their events need no task.
pub(super) async fn has_webhook(connection: &mut AnyConnection, mail: &MailId) -> sqlx::Result<bool> {
    let query = "SELECT 1 FROM mails WHERE id = $1 AND EXISTS \
                 (SELECT 1 FROM api_webhooks WHERE lower(owner) IN (lower(mails.sender), mails.domain))";
    Ok(sqlx::query(query).bind(mail).fetch_optional(connection).await?.is_some())
}

fn delete(task: &Task) -> super::database::Query<'static> {
    sqlx::query("DELETE FROM tasks WHERE name = $1").bind(task.name())
}

fn find(task: &Task) -> super::database::Query<'static> {
    sqlx::query("SELECT 1 FROM tasks WHERE name = $1").bind(task.name())
}

/// Makes the notifications due that wait for a mail's proof of posting. One that is running is left alone: a second
/// worker would send it twice.
pub(super) async fn release_notifications(connection: &mut AnyConnection, mail: &MailId) -> sqlx::Result<()> {
    let first_notification = MailAction::Notify { stage: Stage::Sent }.on(mail);
    let query = sqlx::query("UPDATE tasks SET due = $3 WHERE name IN ($1, $2) AND tries = 0");
    let query = query.bind(first_notification.name()).bind(MailAction::NotifyPosted.on(mail).name());
    query.bind(millis(fairpost::now())).execute(connection).await.map(drop)
}

/// Schedules a poll (`Follow`) of this exchange's outcome with priority (`awaited`), unless its mail is at a final
/// stage or was not sent from here.
pub(super) async fn schedule_poll(
    connection: &mut AnyConnection,
    exchange: &Exchange,
    due_at: Timestamp,
) -> sqlx::Result<()> {
    let query = format!(
        "INSERT INTO tasks (name, due, tries, awaited) SELECT {}, $2, 0, 1 FROM mails \
         WHERE exchange = $1 AND {LACKS_VERDICT} {}",
        TaskKind::Follow.name_sql(&["id"]),
        on_conflict_prioritize()
    );
    sqlx::query(AssertSqlSafe(query.as_str()))
        .bind(exchange)
        .bind(millis(due_at))
        .execute(connection)
        .await
        .map(|_| ())
}

/// Makes the task due that follows this mail for its recipient's register, if there is one.
pub(super) async fn wake_register(connection: &mut AnyConnection, exchange: &Exchange) -> sqlx::Result<()> {
    let update = format!("UPDATE tasks SET due = $2, tries = 0, {CLEAR_QUEUE_POSITION_SQL} WHERE name = $1");
    let update =
        sqlx::query(AssertSqlSafe(update.as_str())).bind(ExchangeAction::Receive.on(exchange).name());
    update.bind(millis(fairpost::now())).execute(connection).await.map(drop)
}

/// Has the mail's record written again at once.
pub(super) async fn schedule_record(connection: &mut AnyConnection, exchange: &Exchange) -> sqlx::Result<()> {
    let upsert = format!(
        "INSERT INTO tasks (name, due, tries) VALUES ($1, $2, 0) \
         ON CONFLICT (name) DO UPDATE SET due = excluded.due, tries = 0, {CLEAR_QUEUE_POSITION_SQL}"
    );
    let upsert = sqlx::query(AssertSqlSafe(upsert)).bind(ExchangeAction::Record.on(exchange).name());
    upsert.bind(millis(fairpost::now())).execute(connection).await.map(drop)
}

pub(super) async fn schedule_record_of_mail(
    connection: &mut AnyConnection,
    mail: &MailId,
) -> sqlx::Result<()> {
    let select = sqlx::query_scalar("SELECT exchange FROM mails WHERE id = $1").bind(mail);
    let Some(exchange) = select.fetch_optional(&mut *connection).await? else { return Ok(()) };
    schedule_record(connection, &exchange).await
}

pub(super) async fn remove(connection: &mut AnyConnection, task: &Task) -> sqlx::Result<()> {
    delete(task).execute(connection).await.map(|_| ())
}

/// Adds tasks that are not there yet.
pub(super) async fn insert(
    connection: &mut AnyConnection,
    tasks: &[Task],
    due_at: Timestamp,
) -> sqlx::Result<()> {
    let tasks: Vec<_> = tasks.iter().map(|task| (task.clone(), due_at)).collect();
    schedule(connection, &tasks).await
}

/// Like `insert`, with a due time for each task.
pub(super) async fn schedule(
    connection: &mut AnyConnection,
    tasks: &[(Task, Timestamp)],
) -> sqlx::Result<()> {
    if tasks.is_empty() {
        return Ok(());
    }
    let rows: Vec<String> =
        (0..tasks.len()).map(|index| format!("(${}, ${}, 0)", 2 * index + 1, 2 * index + 2)).collect();
    let query =
        format!("INSERT INTO tasks (name, due, tries) VALUES {} ON CONFLICT DO NOTHING", rows.join(", "));
    let query = tasks.iter().fold(sqlx::query(AssertSqlSafe(query.as_str())), |query, (task, due_at)| {
        query.bind(task.name()).bind(millis(*due_at))
    });
    query.execute(connection).await.map(|_| ())
}
