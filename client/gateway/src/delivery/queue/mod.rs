//! Runs tasks once they are due.
//!
//! | task | what it does |
//! |---|---|
//! | `deliver` | submits the invitation to Postfix |
//! | `proof_of_posting` | fetches the proof of posting |
//! | `remind` | reminds the recipient, unless the cluster has a verdict |
//! | `poll_mail_outcome` | polls with backoff; stores proof and certificate before the mail becomes final |
//! | `withdraw` | withdraws a mail, for its sender or because it is undeliverable |
//! | `notify` | notifies the sender of a stage or a report, in the thread of the original mail |
//! | `answer_notices` | tells the recipient that his acceptance counts, or that his answer is incomplete |
//! | `delays` | tells senders of invitations that have not left after an hour, whatever holds them up |
//! | `cleanup` | each hour: encrypts what an earlier version stored, and archives or removes what is past retention |
//!
//! Events for programs go to [`webhooks`](crate::services::webhooks).
//!
//! # Guarantees
//!
//! - A task stays until it is done. A gateway renews its [lease](LEASE); if it dies, another takes the task over.
//! - A gateway does not take over its own running task when a clock step or a pause has let the lease expire.
//! - With a free worker, a task that this process adds starts within 50 ms, and any other within two seconds.
//! - What a person waits for comes first, and has spare workers. Customers take turns (`store::task_order`).
//! - A task that fails is retried with exponential backoff of up to an hour, and delays no other.
//! - A mail's final stage rests on the cluster's proof, never on what one server says ([`fairpost::Client::proof`]).

mod answer_notices;
pub mod cleanup;
pub(crate) mod delays;
pub(crate) mod deliver;
mod inform;
mod notify;
mod poll_mail_outcome;
mod proof_of_posting;
mod remind;
pub(crate) mod requests;
mod schedule;
#[cfg(test)]
mod tests;
pub(crate) mod withdraw;

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use fairpost::{Span, Timestamp};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::common::metrics;
use crate::delivery::gateway::Gateway;
use crate::delivery::mailing;
use crate::model::{Attempt, EventTopic, Mail, Task, TaskOutcome};
use crate::storage::store::task_order::Capacity;
use crate::storage::store::tasks::{LEASE, LeasedTask};

/// The limit on concurrently running tasks.
const AT_ONCE: u32 = 40;
/// Further workers for what a person waits for, in case the others hang.
const SPARE: u32 = 8;
/// How many tasks are leased at a time, which leaves the rest to other gateways.
const BATCH: u32 = 16;
/// No tasks are leased until this many workers are free, because each lease costs a commit.
const LEAST: u32 = 8;
/// For the same reason, a lease that has emptied the queue is followed by this pause.
const GATHERING: Duration = Duration::from_millis(50);
/// The poll interval, within which a task that another process has added is noticed.
const POLL: Duration = Duration::from_secs(2);
/// The pause after the first failure. Each further one is twice as long.
const SHORTEST: Span = Span::from_seconds(5);
/// The longest pause.
const LONGEST: Span = Span::from_seconds(3600);
/// The longest time for one try.
const LIMIT: Duration = Duration::from_secs(600);

/// The longest wait for new tasks. It keeps the loop turning, and so the watchdog fed, while the database is slow.
const TAKE_TIMEOUT: Duration = Duration::from_secs(20);

/// The tasks that this process is running, each with the number of its try.
#[derive(Default)]
struct Attempts(HashMap<Task, (u32, AbortHandle)>);

impl Attempts {
    /// Call it before leasing tasks, not after: one that finishes in between may have been leased again.
    fn forget_finished(&mut self) {
        self.0.retain(|_, (_, attempt)| !attempt.is_finished());
    }

    /// What can be started while so many ordinary and spare workers are busy, and the relay takes `allowance` mails.
    fn capacity(&self, running: usize, spare: usize, allowance: u32) -> Capacity {
        let free = AT_ONCE.saturating_sub(running as u32);
        if free < LEAST {
            return Capacity { total: SPARE.saturating_sub(spare as u32), bulk_mails: 0, background: 0 };
        }
        let bulk_mails =
            allowance.saturating_sub(self.0.keys().filter(|task| sends_mail(task)).count() as u32);
        Capacity { bulk_mails, ..free.min(BATCH).into() }
    }

    /// Starts the task unless an earlier try of it is running. A hurried task counts its tries from 1 again.
    fn start(&mut self, taken: &LeasedTask, spawn: impl FnOnce() -> AbortHandle) {
        if self.0.get(&taken.task).is_none_or(|(running, _)| taken.tries <= *running) {
            self.0.insert(taken.task.clone(), (taken.tries, spawn()));
        }
    }
}

/// Leases and runs tasks until the gateway shuts down, and then finishes the running ones. `on_turn` is called at least
/// every 25 seconds while the loop is alive.
pub async fn work(gateway: Arc<Gateway>, mut on_turn: impl FnMut()) {
    let mut stopping = std::pin::pin!(gateway.stopping());
    let (mut added, mut running) = (gateway.store.watch_tasks(), JoinSet::new());
    // Apart from the others, so that slow tasks of this kind can't keep those from ever being free.
    let mut spare = JoinSet::new();
    let mut attempts = Attempts::default();
    let mut watching = JoinSet::new();
    watching.spawn(delays::watch(Arc::clone(&gateway)));
    loop {
        on_turn();
        added.mark_unchanged();
        attempts.forget_finished();
        let capacity =
            attempts.capacity(running.len(), spare.len(), gateway.relay.pace().allowance(Instant::now()));
        let yields = gateway.condition.yields_tasks.load(std::sync::atomic::Ordering::Relaxed);
        let taken = if capacity.total == 0 || yields { Vec::new() } else { take(&gateway, capacity).await };
        let may_be_more = taken.len() >= capacity.total as usize || capacity.background == 0;
        let workers = if capacity.background == 0 { &mut spare } else { &mut running };
        for (taken, mail) in taken {
            attempts.start(&taken.clone(), || workers.spawn(attempt(gateway.current(), taken, mail)));
        }
        let pace = gateway.relay.pace().interval(Instant::now());
        let slowed = gateway.relay.pace().slowed_customers().len();
        metrics::relay_paced(pace, slowed);
        let is_ready = async {
            while running.len() > (AT_ONCE - LEAST) as usize {
                running.join_next().await;
            }
            if !may_be_more {
                sleep(GATHERING).await;
                let pause = if pace.is_zero() && slowed == 0 { POLL } else { pace.max(POLL / 4) };
                drop(timeout(pause, added.changed()).await);
            }
        };
        tokio::select! {
            biased;
            () = &mut stopping => break,
            _ = timeout(POLL, is_ready) => {}
        }
        while running.try_join_next().is_some() || spare.try_join_next().is_some() {}
    }
    while running.join_next().await.is_some() || spare.join_next().await.is_some() {}
}

/// Leases tasks, each with its mail if that still exists.
async fn take(gateway: &Gateway, capacity: impl Into<Capacity>) -> Vec<(LeasedTask, Option<Mail>)> {
    let capacity = capacity.into();
    let taking = async {
        let taken = Box::pin(lease(gateway, capacity)).await?;
        let ids: Vec<&str> = taken.iter().map(|taken| taken.task.mail()).collect();
        let mails = gateway.store.mails_by_id(&ids).await?;
        let with_mail = |taken: LeasedTask| {
            let mail = mails.iter().find(|mail| mail.id == taken.task.mail()).cloned();
            (taken, mail)
        };
        anyhow::Ok(taken.iter().cloned().map(with_mail).collect())
    };
    // What was taken by then comes again once its lease is over.
    timeout(TAKE_TIMEOUT, taking).await.context("the database does not answer").flatten().unwrap_or_else(
        |error| {
            tracing::error!(%error, "cannot fetch tasks from the database");
            Vec::new()
        },
    )
}

/// Customers whom the relay throttles get one mail in each of their turns, if the others leave room in the rate.
async fn lease(gateway: &Gateway, capacity: Capacity) -> anyhow::Result<Vec<LeasedTask>> {
    let (store, slowed) = (&gateway.store, gateway.relay.pace().slowed_customers());
    let mut taken = store.lease_except(fairpost::now(), capacity, &slowed).await?;
    for customer in slowed {
        let mails = taken.iter().filter(|taken| sends_mail(&taken.task)).count();
        let has_room =
            mails < capacity.bulk_mails as usize && taken.len() < (capacity.total + LEAST) as usize;
        if has_room && gateway.relay.pace().take_turn(&customer, Instant::now()) {
            taken.extend(store.lease_mail_of(fairpost::now(), &customer).await?);
        }
    }
    Ok(taken)
}

fn sends_mail(task: &Task) -> bool {
    matches!(task.kind(), "deliver" | "remind" | "notify") && !matches!(task, Task::Reissue { .. })
}

/// Does a task once, and writes down what came of it.
async fn attempt(gateway: Arc<Gateway>, taken: LeasedTask, mail: Option<Mail>) {
    let (began, task) = (Instant::now(), &taken.task);
    // No backoff skips the time at which an unsent invitation is reported, or given up.
    let edges = mail
        .as_ref()
        .filter(|_| task.kind() == "deliver")
        .map(|mail| [mail.created.plus(deliver::DELAYED), mail.expires]);
    let done = tokio::select! {
        done = timeout(LIMIT, Box::pin(perform(&gateway, task, mail))) => {
            done.context("the task timed out").and_then(|done| done)
        }
        never = keep(&gateway, &taken) => match never {},
    };
    metrics::task_done(task.kind(), began.elapsed(), done.is_ok());
    let written = match &done {
        Ok(TaskOutcome::Again(at)) => gateway.store.put_back(&taken, *at, false).await,
        Ok(progress) => gateway.store.complete(task, progress).await,
        Err(error) => {
            let now = fairpost::now();
            let again = edges
                .into_iter()
                .flatten()
                .filter(|edge| now < *edge)
                .fold(after(now, taken.tries), Ord::min);
            tracing::warn!(mail = task.mail(), task = task.kind(), tries = taken.tries, %again,
                "a queued task failed: {error:#}");
            gateway.store.put_back(&taken, again, true).await
        }
    };
    if let Err(error) = written {
        // It is done again once its lease is over.
        tracing::error!(mail = task.mail(), task = task.kind(), %error, "cannot store the result of a task");
    }
}

/// Keeps a task from others while it is being done.
async fn keep(gateway: &Gateway, taken: &LeasedTask) -> Infallible {
    loop {
        sleep(Duration::from_millis(LEASE.millis()) / 3).await;
        if let Err(error) = gateway.store.renew(taken, fairpost::now()).await {
            tracing::warn!(mail = taken.task.mail(), %error, "cannot renew a task's lease: another gateway may run it as well");
        }
    }
}

async fn perform(gateway: &Gateway, task: &Task, mail: Option<Mail>) -> anyhow::Result<TaskOutcome> {
    let mail = match (task, mail) {
        (Task::NotifyAcceptance { exchange }, _) => {
            return Box::pin(answer_notices::acceptance(gateway, exchange)).await;
        }
        (Task::NotifyUnfinished { exchange }, _) => {
            return Box::pin(answer_notices::unfinished(gateway, exchange)).await;
        }
        (Task::SendRow { mailing: id, start, number }, _) => {
            return Box::pin(mailing::send_row(gateway, id, *start, *number)).await;
        }
        (Task::Summarize { mailing: id, watcher }, _) => {
            return Box::pin(mailing::summarize(gateway, id, *watcher, fairpost::now())).await;
        }
        (_, None) => return Ok(TaskOutcome::Done),
        (_, Some(mail)) => mail,
    };
    match task {
        Task::NotifyAcceptance { .. }
        | Task::NotifyUnfinished { .. }
        | Task::SendRow { .. }
        | Task::Summarize { .. } => Ok(TaskOutcome::Done),
        Task::Reissue { .. } => Box::pin(notify::reissue(gateway, mail)).await,
        Task::Deliver { .. } => deliver::deliver(gateway, mail, Attempt::default()).await,
        Task::Retry { attempt, .. } | Task::Reinvite { attempt, .. } => {
            deliver::deliver(gateway, mail, *attempt).await
        }
        Task::Resend { .. } => deliver::resend(gateway, mail).await,
        Task::CallReport { report, .. } => {
            gateway.webhooks.tell(&mail, EventTopic::Report(report.clone()), fairpost::now()).await
        }
        Task::Post { .. } => proof_of_posting::post(gateway, mail).await,
        Task::Remind { number, .. } => remind::remind(gateway, mail, *number).await,
        Task::NotifyCertificate { .. } => Box::pin(notify::certificate(gateway, mail)).await,
        Task::NotifyPosted { .. } => notify::posted(gateway, mail).await,
        Task::NotifyCopy { number, .. } => Box::pin(inform::copy(gateway, mail, *number)).await,
        Task::NotifyWithdrawal { .. } => Box::pin(inform::withdrawal(gateway, mail)).await,
        Task::Follow { .. } => Box::pin(poll_mail_outcome::poll(gateway, mail)).await,
        Task::Withdraw { .. } => Box::pin(withdraw::withdraw(gateway, mail)).await,
        Task::Notify { stage, .. } => Box::pin(notify::stage(gateway, mail, *stage)).await,
        Task::Report { report, .. } => Box::pin(notify::report(gateway, mail, report)).await,
        Task::Call { stage, .. } => gateway.webhooks.tell(&mail, *stage, fairpost::now()).await,
    }
}

/// When to retry a task that has failed `tries` times, with exponential backoff.
fn after(now: Timestamp, tries: u32) -> Timestamp {
    let factor = 1_u64.checked_shl(tries.saturating_sub(1)).unwrap_or(u64::MAX);
    let pause = SHORTEST.millis().saturating_mul(factor).min(LONGEST.millis());
    now.plus(Span::from_millis(pause))
}
