//! Runs tasks once they are due.
//!
//! | task | what it does |
//! |---|---|
//! | `deliver` | submits the invitation to Postfix |
//! | `proof_of_posting` | fetches the proof of posting |
//! | `remind` | reminds the recipient, unless the cluster has a verdict |
//! | `poll_mail_outcome` | polls with backoff; stores proof and certificate before the mail becomes final |
//! | `follow_received` | follows a mail to a customer, and stores the recipient's evidence |
//! | `withdraw` | withdraws a mail, for its sender or because it is undeliverable |
//! | `notify` | notifies the sender of a stage or a report, in the thread of the original mail |
//! | `answer_notices` | tells the recipient that his acceptance counts, or that his answer is incomplete |
//! | `delays` | tells senders of invitations that have not left after an hour, whatever holds them up |
//! | `lost_mails` | after a restore, tells senders of the mails that have files but no record |
//! | `cleanup` | each hour: encrypts what an earlier version stored, and archives or removes what is past retention |
//!
//! Events for programs go to [`webhooks`](crate::services::webhooks).
//!
//! # Guarantees
//!
//! - A task stays until it is done. A gateway renews its [lease](LEASE); if it dies, another takes the task over.
//! - A gateway does not take over its own running task when a clock step or a pause has let the lease expire.
//! - No task starts while the clusters contradict this machine's clock.
//! - With a free worker, a task that this process adds starts within 50 ms, and any other within two seconds.
//! - Tasks that a person waits for come first, and have spare workers. Customers take turns (`store::task_order`).
//! - A task that fails is retried with exponential backoff of up to an hour, and delays no other.
//! - A mail's final stage rests on the cluster's proof, never on what one server says ([`fairpost::Client::proof`]).

mod answer_notices;
pub(crate) mod cleanup;
pub(crate) mod delays;
pub(crate) mod deliver;
mod follow_received;
mod inform;
mod lost_mails;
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

use crate::common::concurrently::MAX_JOBS;
use crate::common::metrics;
use crate::delivery::clock::ClockWatch;
use crate::delivery::gateway::Gateway;
use crate::delivery::{erasure, mailing, records};
use crate::model::{
    Attempt, EventTopic, ExchangeAction, Mail, MailAction, MailingAction, Task, TaskKind, TaskOutcome, domain,
};
use crate::storage::store::task_order::Capacity;
use crate::storage::store::tasks::{LEASE, LeasedTask};

const MAX_WORKERS: u32 = 40;
/// Extra workers for tasks that a person waits for, in case the others hang.
const SPARE_WORKERS: u32 = 8;
/// How many tasks are leased at a time, which leaves the rest to other gateways.
const LEASE_BATCH_SIZE: u32 = 16;
/// No tasks are leased until this many workers are free, because each lease costs a commit.
const MIN_FREE_WORKERS: u32 = 8;
/// The delay after a lease has emptied the queue, so that the next lease's commit covers several tasks.
const BATCHING_DELAY: Duration = Duration::from_millis(50);
/// The poll interval, within which a task that another process has added is noticed.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const MIN_BACKOFF: Span = Span::from_seconds(5);
const MAX_BACKOFF: Span = Span::from_seconds(3600);
/// How often a notification checks whether its sender's domain is still inactive.
const INACTIVE_DOMAIN_POLL_INTERVAL: Span = Span::from_seconds(300);
const TASK_TIMEOUT: Duration = Duration::from_secs(600);

/// The longest wait for new tasks. It keeps the loop turning, and so the watchdog fed, while the database is slow.
const LEASE_QUERY_TIMEOUT: Duration = Duration::from_secs(20);

/// The tasks that this process is running, each with the number of its try.
#[derive(Default)]
struct RunningTasks(HashMap<Task, (u32, AbortHandle)>);

impl RunningTasks {
    /// Call it before leasing tasks, not after: one that finishes in between may have been leased again.
    fn forget_finished(&mut self) {
        self.0.retain(|_, (_, attempt)| !attempt.is_finished());
    }

    /// How many tasks can be started now. `allowance` is the number of mails that the relay's rate limit permits.
    fn capacity(&self, busy_workers: usize, busy_spare_workers: usize, allowance: u32) -> Capacity {
        let free_workers = MAX_WORKERS.saturating_sub(busy_workers as u32);
        if free_workers < MIN_FREE_WORKERS {
            return Capacity {
                total: SPARE_WORKERS.saturating_sub(busy_spare_workers as u32),
                bulk_mails: 0,
                background: 0,
            };
        }
        let bulk_mails =
            allowance.saturating_sub(self.0.keys().filter(|task| task.kind().sends_mail()).count() as u32);
        Capacity { bulk_mails, ..free_workers.min(LEASE_BATCH_SIZE).into() }
    }

    /// Starts the task unless an earlier try of it is running. A task that was made due again (`Store::make_due_now`) has its
    /// tries reset, and so does start.
    fn start(&mut self, leased: &LeasedTask, spawn: impl FnOnce() -> AbortHandle) {
        if self.0.get(&leased.task).is_none_or(|(running_try, _)| leased.tries <= *running_try) {
            self.0.insert(leased.task.clone(), (leased.tries, spawn()));
        }
    }
}

/// Leases and runs tasks until the gateway shuts down, and then finishes the running ones. `feed_watchdog` is called at
/// least every 45 seconds while the loop is alive.
pub(crate) async fn work(gateway: Arc<Gateway>, mut feed_watchdog: impl FnMut()) {
    let mut stopping = std::pin::pin!(gateway.stopping());
    let mut task_added = gateway.store.watch_tasks();
    let mut workers = JoinSet::new();
    // Spare workers are counted separately, so that their slow tasks can't starve the ordinary ones.
    let mut spare_workers = JoinSet::new();
    let mut running_tasks = RunningTasks::default();
    let mut delay_watcher = JoinSet::new();
    delay_watcher.spawn(delays::watch(Arc::clone(&gateway)));
    let mut clock_watch = ClockWatch::default();
    loop {
        feed_watchdog();
        let has_wrong_clock = Box::pin(clock_watch.is_wrong(&gateway)).await;
        task_added.mark_unchanged();
        running_tasks.forget_finished();
        let capacity = running_tasks.capacity(
            workers.len(),
            spare_workers.len(),
            gateway.relay.rate_limiter().sendable_count(Instant::now()),
        );
        let leaves_tasks_to_others =
            gateway.health.leaves_tasks_to_others.load(std::sync::atomic::Ordering::Relaxed);
        let leased = if capacity.total == 0 || leaves_tasks_to_others || has_wrong_clock {
            Vec::new()
        } else {
            lease_with_mails(&gateway, capacity).await
        };
        let may_have_more_tasks = leased.len() >= capacity.total as usize || capacity.background == 0;
        let pool = if capacity.background == 0 { &mut spare_workers } else { &mut workers };
        for (leased, mail) in leased {
            running_tasks.start(&leased.clone(), || pool.spawn(run_task(gateway.current(), leased, mail)));
        }
        let send_interval = gateway.relay.rate_limiter().interval(Instant::now());
        let throttled_customers = gateway.relay.rate_limiter().throttled_customers().len();
        metrics::record_relay_pace(send_interval, throttled_customers);
        let ready_to_lease = async {
            while workers.len() > (MAX_WORKERS - MIN_FREE_WORKERS) as usize {
                workers.join_next().await;
            }
            if !may_have_more_tasks {
                sleep(BATCHING_DELAY).await;
                let poll_interval = if send_interval.is_zero() && throttled_customers == 0 {
                    POLL_INTERVAL
                } else {
                    send_interval.max(POLL_INTERVAL / 4)
                };
                drop(timeout(poll_interval, task_added.changed()).await);
            }
        };
        tokio::select! {
            biased;
            () = &mut stopping => break,
            _ = timeout(POLL_INTERVAL, ready_to_lease) => {}
        }
        while workers.try_join_next().is_some() || spare_workers.try_join_next().is_some() {}
    }
    while workers.join_next().await.is_some() || spare_workers.join_next().await.is_some() {}
}

/// Runs the tasks that are due within `horizon`, and those that they add, until a round changes nothing.
#[cfg(test)]
pub(crate) async fn run_tasks_within(gateway: &Arc<Gateway>, horizon: Span) {
    let mut last_round = Vec::new();
    loop {
        let mut round = gateway.store.take_tasks(fairpost::now().plus(horizon), 1000).await.unwrap();
        round.sort_by_key(|leased| leased.task.name());
        for leased in &round {
            let mail = gateway.store.mails_by_id(leased.task.mail().as_slice()).await.unwrap().pop();
            Box::pin(run_task(Arc::clone(gateway), leased.clone(), mail)).await;
        }
        let tasks: Vec<_> = round.into_iter().map(|leased| leased.task).collect();
        if std::mem::replace(&mut last_round, tasks) == last_round {
            return;
        }
    }
}

/// Leases tasks, each with its mail if that still exists.
async fn lease_with_mails(
    gateway: &Gateway,
    capacity: impl Into<Capacity>,
) -> Vec<(LeasedTask, Option<Mail>)> {
    let capacity = capacity.into();
    let leasing = async {
        let leased = Box::pin(lease(gateway, capacity)).await?;
        let ids: Vec<_> = leased.iter().filter_map(|leased| leased.task.mail()).collect();
        let mails = gateway.store.mails_by_id(&ids).await?;
        let with_mail = |leased: LeasedTask| {
            let mail = mails.iter().find(|mail| Some(&mail.id) == leased.task.mail()).cloned();
            (leased, mail)
        };
        anyhow::Ok(leased.iter().cloned().map(with_mail).collect())
    };
    // Tasks that were leased before a timeout become due again when their leases expire.
    timeout(LEASE_QUERY_TIMEOUT, leasing)
        .await
        .context("the database does not answer")
        .flatten()
        .unwrap_or_else(|error| {
            tracing::error!(%error, "cannot fetch tasks from the database");
            Vec::new()
        })
}

/// Leases due tasks. A customer whom the relay throttles gets one mail per turn, if the others leave capacity.
async fn lease(gateway: &Gateway, capacity: Capacity) -> anyhow::Result<Vec<LeasedTask>> {
    let (store, throttled_customers) = (&gateway.store, gateway.relay.rate_limiter().throttled_customers());
    let mut leased = store.lease_except_throttled(fairpost::now(), capacity, &throttled_customers).await?;
    for customer in throttled_customers {
        let mail_count = leased.iter().filter(|leased| leased.task.kind().sends_mail()).count();
        let has_capacity = mail_count < capacity.bulk_mails as usize
            && leased.len() < (capacity.total + MIN_FREE_WORKERS) as usize;
        if has_capacity && gateway.relay.rate_limiter().try_acquire_send_slot(&customer, Instant::now()) {
            leased.extend(store.lease_mail_of(fairpost::now(), &customer).await?);
        }
    }
    Ok(leased)
}

/// Runs a task once, and stores its outcome or schedules its retry.
async fn run_task(gateway: Arc<Gateway>, leased: LeasedTask, mail: Option<Mail>) {
    let (started_at, task) = (Instant::now(), &leased.task);
    // The backoff must not skip the times at which an unsent invitation is reported, or given up.
    let deadlines = mail
        .as_ref()
        .filter(|_| {
            matches!(task.kind(), TaskKind::Deliver | TaskKind::Retry | TaskKind::Reinvite | TaskKind::Resend)
        })
        .map(|mail| [mail.created.plus(deliver::DELAY_WARNING_TIME), mail.expires]);
    let result = tokio::select! {
        result = timeout(TASK_TIMEOUT, Box::pin(perform(&gateway, task, mail))) => {
            result.context("the task timed out").and_then(|result| result)
        }
        never = keep_renewing_lease(&gateway, &leased) => match never {},
    };
    metrics::task_done(task.label(), started_at.elapsed(), result.is_ok());
    let write_result = match &result {
        Ok(TaskOutcome::Again(at)) => gateway.store.put_back(&leased, *at, false).await,
        Ok(outcome) => gateway.store.complete(task, outcome).await,
        Err(error) => {
            let now = fairpost::now();
            let retry_at = deadlines
                .into_iter()
                .flatten()
                .filter(|deadline| now < *deadline)
                .fold(next_retry_at(now, leased.tries), Ord::min);
            tracing::warn!(mail = task.subject(), task = task.label(), tries = leased.tries, again = %retry_at,
                "a queued task failed: {error:#}");
            gateway.store.put_back(&leased, retry_at, true).await
        }
    };
    if let Err(error) = write_result {
        // The task runs again when its lease has expired.
        tracing::error!(mail = task.subject(), task = task.label(), %error, "cannot store the result of a task");
    }
}

/// Renews a running task's lease, so that no other gateway takes the task over.
async fn keep_renewing_lease(gateway: &Gateway, leased: &LeasedTask) -> Infallible {
    loop {
        sleep(Duration::from_millis(LEASE.millis()) / 3).await;
        if let Err(error) = gateway.store.renew(leased, fairpost::now()).await {
            tracing::warn!(mail = leased.task.subject(), %error, "cannot renew a task's lease: another gateway may run it as well");
        }
    }
}

/// Dispatches a task to its handler. `mail` is the subject of a task about a mail, unless that has been removed.
async fn perform(gateway: &Gateway, task: &Task, mail: Option<Mail>) -> anyhow::Result<TaskOutcome> {
    let now = fairpost::now();
    match (task, mail) {
        (Task::Mail(..), None) => Ok(TaskOutcome::Done),
        // The mailboxes of an inactive domain may be its next owner's.
        (Task::Mail(..), Some(mail))
            if task.kind().is_for_sender() && gateway.config.inactive_customers.has(domain(&mail.sender)) =>
        {
            Ok(TaskOutcome::Again(now.plus(INACTIVE_DOMAIN_POLL_INTERVAL)))
        }
        (Task::Mail(_, action), Some(mail)) => match action {
            MailAction::Deliver => deliver::deliver(gateway, mail, Attempt::default()).await,
            MailAction::Retry { attempt } | MailAction::Reinvite { attempt } => {
                deliver::deliver(gateway, mail, *attempt).await
            }
            MailAction::Resend => deliver::resend(gateway, mail).await,
            MailAction::Remind { number } => remind::remind(gateway, mail, *number).await,
            MailAction::Post => proof_of_posting::fetch(gateway, mail).await,
            MailAction::Follow => Box::pin(poll_mail_outcome::poll(gateway, mail)).await,
            MailAction::Withdraw => Box::pin(withdraw::withdraw(gateway, mail)).await,
            MailAction::Notify { stage } => Box::pin(notify::send_stage(gateway, mail, *stage)).await,
            MailAction::NotifyPosted => notify::send_late_posting_certificate(gateway, mail).await,
            MailAction::NotifyCertificate => Box::pin(notify::send_late_certificate(gateway, mail)).await,
            MailAction::NotifyWithdrawal => Box::pin(inform::notify_of_withdrawal(gateway, mail)).await,
            MailAction::NotifyCopy { number } => {
                Box::pin(inform::send_outcome_copy(gateway, mail, *number)).await
            }
            MailAction::Report { report } => Box::pin(notify::send_report(gateway, mail, report)).await,
            MailAction::Reissue { .. } => Box::pin(notify::reissue(gateway, mail)).await,
            MailAction::Call { stage } => gateway.webhooks.deliver_event(&mail, *stage, now).await,
            MailAction::CallReport { report } => {
                gateway.webhooks.deliver_event(&mail, EventTopic::Report(report.clone()), now).await
            }
        },
        (Task::Exchange(exchange, action), _) => match action {
            ExchangeAction::NotifyAcceptance => {
                Box::pin(answer_notices::notify_of_acceptance(gateway, exchange)).await
            }
            ExchangeAction::NotifyUnfinished => {
                Box::pin(answer_notices::notify_of_unfinished_answer(gateway, exchange)).await
            }
            ExchangeAction::Receive => Box::pin(follow_received::follow(gateway, exchange)).await,
            ExchangeAction::CallReceived { topic } => {
                Box::pin(gateway.webhooks.deliver_received_event(exchange, *topic, now)).await
            }
            ExchangeAction::Record => {
                Box::pin(records::update(gateway, exchange)).await.map(|()| TaskOutcome::Done)
            }
            ExchangeAction::Erase => {
                Box::pin(erasure::complete(gateway, exchange)).await.map(|()| TaskOutcome::Done)
            }
        },
        (Task::Mailing(id, action), _) => match *action {
            MailingAction::SendRow { start, number } => {
                Box::pin(mailing::send_row(gateway, id, start, number, MAX_JOBS)).await
            }
            MailingAction::Summarize { watcher } => {
                Box::pin(mailing::summarize(gateway, id, watcher, now)).await
            }
        },
    }
}

/// When to retry a task that has failed `tries` times, with exponential backoff.
fn next_retry_at(now: Timestamp, tries: u32) -> Timestamp {
    let factor = 1_u64.checked_shl(tries.saturating_sub(1)).unwrap_or(u64::MAX);
    let backoff_millis = MIN_BACKOFF.millis().saturating_mul(factor).min(MAX_BACKOFF.millis());
    now.plus(Span::from_millis(backoff_millis))
}
