//! The task queue. A task stays until it is done, and a gateway leases it to run it: if that gateway dies, another
//! takes it over.

use fairpost::{Protocol, Span, Timestamp};
use sqlx::AnyConnection;

use super::task_order::DEQUEUE;
use super::{Store, mails, millis, placeholders};
use crate::model::mail_state::LACKS_VERDICT;
use crate::model::task::family;
use crate::model::{MAX_REMINDERS, Stage, Task, TaskOutcome, TimelineEventKind};

/// The lease on a task, unless the worker [renews](Store::renew) it. Afterwards another worker may take the task.
pub const LEASE: Span = Span::from_seconds(30);

/// How long the first notification waits for the proof of posting.
const POSTING_WAIT: Span = Span::from_seconds(60);

/// The delay before the first poll of a mail that was just sent. Most recipients without a card answer on this
/// gateway's pickup pages, which trigger a poll themselves.
const fn first(protocol: Protocol) -> Span {
    match protocol {
        Protocol::Cmp1 => Span::from_seconds(60),
        Protocol::Cmp2 => Span::from_seconds(10),
    }
}

/// A task that a worker has leased.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeasedTask {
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
    pub async fn complete(&self, task: &Task, progress: &TaskOutcome) -> sqlx::Result<()> {
        let notices = match progress {
            TaskOutcome::Done => {
                return self.database.change_with(delete(task)).await.map(|()| self.announce_task());
            }
            TaskOutcome::Reached { stage, .. } if stage.is_end() => self.notices(task.mail(), *stage).await?,
            _ => Vec::new(),
        };
        let (task, progress) = (task.clone(), progress.clone());
        self.database
            .change(|connection| {
                Box::pin(async move { complete(connection, &task, &progress, &notices).await })
            })
            .await?;
        self.announce_task();
        Ok(())
    }

    /// Extends a task's lease by another [`LEASE`].
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn renew(&self, taken: &LeasedTask, now: Timestamp) -> sqlx::Result<()> {
        self.put_off(taken, now.plus(LEASE), taken.tries, None).await
    }

    /// Reschedules a task to run again, not before `at`. If it was [hurried](Store::hurry) since it was leased, it
    /// stays due at once, because what it read may have changed. Only consecutive failures count as tries.
    ///
    /// # Errors
    ///
    /// When the database can't be written. The task then runs again once its lease expires.
    pub async fn put_back(&self, taken: &LeasedTask, at: Timestamp, is_failed: bool) -> sqlx::Result<()> {
        if matches!(taken.task, Task::Follow { .. }) && taken.tries == 1 && !is_failed {
            return self.reschedule_poll(&taken.task, at).await;
        }
        self.put_off(taken, at, if is_failed { taken.tries } else { 0 }, is_failed.then(fairpost::now)).await
    }

    /// Sets a task's due time and tries, unless it was leased or hurried since.
    async fn put_off(
        &self,
        taken: &LeasedTask,
        at: Timestamp,
        tries: u32,
        failed: Option<Timestamp>,
    ) -> sqlx::Result<()> {
        let query = format!(
            "UPDATE tasks SET due = $2, tries = $3, failing_since = CASE WHEN $3 > 0 \
             THEN COALESCE(failing_since, $5) END, {DEQUEUE} WHERE name = $1 AND tries = $4"
        );
        let query = sqlx::query(&query).bind(taken.task.name()).bind(millis(at)).bind(i64::from(tries));
        self.database.execute(query.bind(i64::from(taken.tries)).bind(failed.map(millis))).await.map(drop)
    }

    /// Adds a task, unless it is there.
    pub(crate) async fn add_task_at(&self, task: Task, due: Timestamp) -> sqlx::Result<()> {
        self.database
            .change(move |connection| Box::pin(async move { insert(connection, &[task], due).await }))
            .await?;
        self.announce_task();
        Ok(())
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
    pub async fn hurry(&self, task: &Task) -> sqlx::Result<()> {
        let query =
            format!("INSERT INTO tasks (name, due, tries, awaited) VALUES ($1, $2, 0, 1) {}", or_hurry());
        self.database.execute(sqlx::query(&query).bind(task.name()).bind(millis(fairpost::now()))).await?;
        self.announce_task();
        Ok(())
    }
}

/// The end of an `INSERT` of tasks that somebody waits for.
pub(super) fn or_hurry() -> String {
    format!("ON CONFLICT (name) DO UPDATE SET due = excluded.due, tries = 0, awaited = 1, {DEQUEUE}")
}

/// Writes what came of a task.
async fn complete(
    connection: &mut AnyConnection,
    task: &Task,
    progress: &TaskOutcome,
    notices: &[Task],
) -> sqlx::Result<()> {
    if let TaskOutcome::Again(at) = progress {
        let query = format!("UPDATE tasks SET due = $2, {DEQUEUE} WHERE name = $1");
        sqlx::query(&query).bind(task.name()).bind(millis(*at)).execute(connection).await?;
        return Ok(());
    }
    remove(connection, task).await?;
    let TaskOutcome::Reached { stage, at } = progress else { return Ok(()) };
    let Some(advanced) = mails::advance(connection, task.mail(), *stage, *at).await? else {
        return if *stage == Stage::Sent {
            record_overtaken(connection, task.mail(), *at).await
        } else {
            Ok(())
        };
    };
    let (now, mail) = (fairpost::now(), || task.mail().to_owned());
    let awaits_posting = *stage == Stage::Sent
        && advanced.posted.is_none()
        && find(&Task::Post { mail: mail() }).fetch_optional(&mut *connection).await?.is_some();
    let notify_at = if awaits_posting { now.plus(POSTING_WAIT) } else { now };
    let mut next = vec![(Task::Notify { mail: mail(), stage: *stage }, notify_at)];
    if has_webhook(connection, task.mail()).await? {
        next.push((Task::Call { mail: mail(), stage: *stage }, now));
    }
    if *stage == Stage::Sent {
        next.push((Task::Follow { mail: mail() }, now.plus(first(advanced.protocol)).min(advanced.expires)));
    }
    next.extend(notices.iter().map(|notice| (notice.clone(), now)));
    schedule(connection, &next).await?;
    if stage.is_end() {
        let mut moot = vec![Task::NotifyUnfinished { exchange: advanced.exchange.clone() }];
        moot.extend((0..MAX_REMINDERS).map(|number| Task::Remind { mail: mail(), number }));
        moot.extend([Task::Follow { mail: mail() }, Task::Withdraw { mail: mail() }]);
        let query = format!("DELETE FROM tasks WHERE name IN ({})", placeholders(moot.len()));
        let query = moot.iter().fold(sqlx::query(&query), |query, task| query.bind(task.name()));
        query.execute(&mut *connection).await?;
        if *stage == Stage::Accepted {
            let notice = "INSERT INTO tasks (name, due, tries) SELECT $1, $2, 0 FROM deliveries WHERE exchange = $3 \
                          ON CONFLICT DO NOTHING";
            let name = Task::NotifyAcceptance { exchange: advanced.exchange.clone() }.name();
            sqlx::query(notice)
                .bind(name)
                .bind(millis(now))
                .bind(advanced.exchange)
                .execute(&mut *connection)
                .await?;
        }
    }
    Ok(())
}

/// A withdrawal can overtake the relay's answer. Its recipient has an invitation all the same, and gets the notice.
async fn record_overtaken(
    connection: &mut AnyConnection,
    mail: &str,
    offered: Option<Timestamp>,
) -> sqlx::Result<()> {
    let record = "INSERT INTO timeline (exchange, step, happened, detail) SELECT exchange, $2, $3, '' FROM mails \
                  WHERE id = $1 AND stage = 'withdrawn' \
                  AND NOT EXISTS (SELECT 1 FROM timeline WHERE exchange = mails.exchange AND step = $2)";
    let now = fairpost::now();
    let record = sqlx::query(record)
        .bind(mail)
        .bind(TimelineEventKind::Invited.name())
        .bind(millis(offered.unwrap_or(now)));
    if record.execute(&mut *connection).await?.rows_affected() > 0 {
        insert(connection, &[Task::NotifyWithdrawal { mail: mail.to_owned() }], now).await?;
    }
    Ok(())
}

/// Whether a mail's sender or domain has a webhook, in any state. Most have none, and their events need no task.
pub(super) async fn has_webhook(connection: &mut AnyConnection, mail: &str) -> sqlx::Result<bool> {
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
pub(super) async fn release_notifications(connection: &mut AnyConnection, mail: &str) -> sqlx::Result<()> {
    let first = Task::Notify { mail: mail.to_owned(), stage: Stage::Sent };
    let query = sqlx::query("UPDATE tasks SET due = $3 WHERE name IN ($1, $2) AND tries = 0");
    let query = query.bind(first.name()).bind(Task::NotifyPosted { mail: mail.to_owned() }.name());
    query.bind(millis(fairpost::now())).execute(connection).await.map(drop)
}

/// Schedules a poll of this exchange's outcome, unless its mail is at a final stage or was not sent from here.
pub(super) async fn follow(
    connection: &mut AnyConnection,
    exchange: &str,
    due: Timestamp,
) -> sqlx::Result<()> {
    let query = format!(
        "INSERT INTO tasks (name, due, tries, awaited) SELECT {}, $2, 0, 1 FROM mails \
         WHERE exchange = $1 AND {LACKS_VERDICT} {}",
        family::FOLLOW.name_sql(&["id"]),
        or_hurry()
    );
    sqlx::query(&query).bind(exchange).bind(millis(due)).execute(connection).await.map(|_| ())
}

pub(super) async fn remove(connection: &mut AnyConnection, task: &Task) -> sqlx::Result<()> {
    delete(task).execute(connection).await.map(|_| ())
}

/// Adds tasks that are not there yet.
pub(super) async fn insert(
    connection: &mut AnyConnection,
    tasks: &[Task],
    due: Timestamp,
) -> sqlx::Result<()> {
    let tasks: Vec<_> = tasks.iter().map(|task| (task.clone(), due)).collect();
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
    let query = tasks
        .iter()
        .fold(sqlx::query(&query), |query, (task, due)| query.bind(task.name()).bind(millis(*due)));
    query.execute(connection).await.map(|_| ())
}
