//! The order in which due tasks are leased: weighted fair queuing, with its state in the rows, so that all gateways
//! share it (`tests::fairness`).
//!
//! A task that has fallen due joins a *lane* of its customer's domain. Its *turn* is one step after its lane's last, or
//! after the first of its class if the lane is empty. So a long lane delays only itself, and a lease reads only the
//! heads of an index. Tasks of a newer version are not touched.
//!
//! Lanes belong to three classes: tasks that a person waits for; invitations, reminders and other notifications; and
//! the rest, such as polls. Each class gets one worker, and they share the others as 8 to 2 to 1.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use fairpost::Timestamp;
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::database::Query;
use super::tasks::{LEASE, LeasedTask};
use super::{Result, Store, millis};
use crate::model::task::sql::{IS_ABOUT_ANSWER, POSTGRES_PARTS, SQLITE_PARTS};
use crate::model::{Task, TaskKind};

/// How many tasks one statement puts into lanes.
const BATCH_SIZE: u64 = 1000;
/// The assignments that take a task out of its lane.
pub(super) const CLEAR_QUEUE_POSITION_SQL: &str = "class = NULL, lane = NULL, turn = NULL";

/// The class and the step of a task, as two digits, by the first `{word}` of its name. The first case has the tasks
/// that a person waits for only at times.
static LANE_PREFIX_SQL: LazyLock<String> = LazyLock::new(|| {
    let cases: BTreeSet<_> =
        TaskKind::ALL.iter().map(|kind| format!("WHEN '{}' THEN '{}'", kind.word(), kind.lane())).collect();
    let [withdraw, follow, notify, call] =
        [TaskKind::Withdraw, TaskKind::Follow, TaskKind::Notify, TaskKind::Call].map(TaskKind::word);
    format!(
        "CASE WHEN awaited = 1 AND {{word}} IN ('{withdraw}', '{follow}') \
         OR {{word}} IN ('{notify}', '{call}') AND {IS_ABOUT_ANSWER} THEN '01' \
         ELSE CASE {{word}} {} END END",
        Vec::from_iter(cases).join(" ")
    )
});

/// How many tasks a gateway can start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    pub(crate) total: u32,
    /// Of those, how many may be mails that nobody waits for.
    pub(crate) bulk_mails: u32,
    /// How many may be other tasks that nobody waits for.
    pub(crate) background: u32,
}

impl From<u32> for Capacity {
    fn from(total: u32) -> Self {
        Self { total, bulk_mails: total, background: total }
    }
}

impl Store {
    /// Leases up to `limit` tasks that are due: no other worker gets them within [`LEASE`].
    #[cfg(test)]
    pub(crate) async fn take_tasks(&self, now: Timestamp, limit: u32) -> Result<Vec<LeasedTask>> {
        self.lease_tasks(now, limit.into()).await
    }

    #[cfg(test)]
    pub(crate) async fn lease_tasks(&self, now: Timestamp, capacity: Capacity) -> Result<Vec<LeasedTask>> {
        self.lease_except_throttled(now, capacity, &[]).await
    }

    /// Leases due tasks, except the bulk mails (priority class 1) of throttled domains. A lane is a queue of one
    /// domain, and is named by two digits and that domain.
    pub(crate) async fn lease_except_throttled(
        &self,
        now: Timestamp,
        capacity: Capacity,
        throttled_domains: &[String],
    ) -> Result<Vec<LeasedTask>> {
        let dialect = self.dialect();
        // Omit the condition if no domain is throttled, so that the usual statements keep their query plans.
        let throttled_domains =
            (!throttled_domains.is_empty()).then(|| format!(" {} ", throttled_domains.join(" ")));
        let throttle_filter = |placeholder| match throttled_domains {
            Some(_) => {
                format!(
                    "AND (class <> 1 OR {}({placeholder}, ' ' || substr(lane, 3) || ' ') < 1)",
                    dialect.position_function
                )
            }
            None => String::new(),
        };
        let enqueue = dialect.enqueue_sql(&throttle_filter("$2"));
        let lease = dialect.lease_sql(capacity.total.next_power_of_two(), &throttle_filter("$6"));
        let (lease_end, now) = (millis(now.plus(LEASE)), millis(now));
        let enqueue = || {
            throttled_domains.iter().fold(sqlx::query(AssertSqlSafe(enqueue.as_str())).bind(now), Query::bind)
        };
        // Put all due tasks into lanes first, since the last one may be another customer's.
        while self.database.execute(enqueue()).await? == BATCH_SIZE {}
        let limits = [capacity.total, capacity.bulk_mails, capacity.background].map(i64::from);
        let lease = [now, lease_end]
            .into_iter()
            .chain(limits)
            .fold(sqlx::query(AssertSqlSafe(lease.as_str())), Query::bind);
        self.lease(throttled_domains.iter().fold(lease, Query::bind)).await
    }

    /// Leases the next task that sends a bulk mail of a throttled domain.
    pub(crate) async fn lease_mail_of(&self, now: Timestamp, domain: &str) -> Result<Vec<LeasedTask>> {
        let lease = self.dialect().lease_one_mail_sql();
        self.lease(
            sqlx::query(AssertSqlSafe(lease.as_str()))
                .bind(millis(now))
                .bind(millis(now.plus(LEASE)))
                .bind(domain),
        )
        .await
    }

    fn dialect(&self) -> Dialect {
        if self.database.is_sqlite() { SQLITE } else { POSTGRES }
    }

    async fn lease(&self, lease: Query<'_>) -> Result<Vec<LeasedTask>> {
        let mut leased = Vec::new();
        for row in self.database.execute_returning(lease).await? {
            let tries = u32::try_from(row.try_get::<i64, _>("tries")?).unwrap_or(u32::MAX);
            leased.extend(Task::from_name(row.try_get("name")?).map(|task| LeasedTask { task, tries }));
        }
        Ok(leased)
    }
}

struct Dialect {
    /// The first and the second word of a task's name.
    name_parts: [&'static str; 2],
    /// The clause that skips rows which another gateway is leasing.
    skip_locked: &'static str,
    /// With an array, PostgreSQL can't choose a join that reads the whole table.
    is_in: [&'static str; 2],
    /// The SQL function that finds its second argument in its first.
    position_function: &'static str,
}

const POSTGRES: Dialect = Dialect {
    name_parts: POSTGRES_PARTS,
    skip_locked: "FOR UPDATE SKIP LOCKED",
    is_in: ["= ANY (ARRAY(", "))"],
    position_function: "strpos",
};
const SQLITE: Dialect =
    Dialect { name_parts: SQLITE_PARTS, skip_locked: "", is_in: ["IN (", ")"], position_function: "instr" };

impl Dialect {
    /// The SQL that appends due tasks to their customers' queues (lanes) for weighted fair queuing. A `turn` is a
    /// virtual time, and a lane's name begins with its priority class and its increment per task. A new lane does not
    /// start from a throttled one's turn, which lags. The upsert only updates: unlike a join, it always finds rows by
    /// key.
    fn enqueue_sql(&self, throttle_filter: &str) -> String {
        let Self { name_parts: [task_type_sql, id], skip_locked, .. } = self;
        let lane_prefix = LANE_PREFIX_SQL.replace("{word}", task_type_sql);
        format!(
            "WITH arrived AS MATERIALIZED (\
                 SELECT name, due, {lane_prefix} || COALESCE((SELECT domain FROM mails WHERE id = {id}), \
                     (SELECT domain FROM mailings WHERE id = {id}), \
                     (SELECT domain FROM received_mails WHERE exchange = {id}), '') AS lane \
                 FROM tasks WHERE class IS NULL AND due <= $1 AND {lane_prefix} IS NOT NULL \
                 ORDER BY due LIMIT {BATCH_SIZE} {skip_locked}), \
             lanes AS MATERIALIZED (\
                 SELECT lane, class, COALESCE(\
                     (SELECT turn FROM tasks WHERE lane = named.lane ORDER BY turn DESC LIMIT 1), \
                     (SELECT turn FROM tasks WHERE class = named.class {throttle_filter} ORDER BY turn LIMIT 1), 0) \
                     AS last_turn \
                 FROM (SELECT DISTINCT lane, CAST(substr(lane, 1, 1) AS BIGINT) AS class FROM arrived) AS named) \
             INSERT INTO tasks (name, due, tries, class, lane, turn) \
             SELECT name, due, 0, class, lane, \
                 last_turn + CAST(substr(lane, 2, 1) AS BIGINT) * ROW_NUMBER() OVER (PARTITION BY lane ORDER BY due) \
             FROM arrived JOIN lanes USING (lane) WHERE true \
             ON CONFLICT (name) DO UPDATE SET class = excluded.class, lane = excluded.lane, turn = excluded.turn"
        )
    }

    /// The SQL that leases tasks in their fair-queuing order (`turn`). Each priority class gets one worker, and they
    /// share the others as 8 to 2 to 1. With `max_tasks` as a constant, PostgreSQL can keep its query plan.
    fn lease_sql(&self, max_tasks: u32, throttle_filter: &str) -> String {
        let Self { name_parts: [task_type_sql, _], skip_locked, is_in: [in_start, in_end], .. } = self;
        let lane_prefix = LANE_PREFIX_SQL.replace("{word}", task_type_sql);
        let heads = [(0, 3, "$3"), (1, 12, "$4"), (2, 24, "$5")].map(|(class, step, limit)| {
            format!(
                "SELECT name, {class} + {step} * (place - 1) AS place FROM (\
                     SELECT name, ROW_NUMBER() OVER (ORDER BY turn) AS place FROM (\
                         SELECT name, turn FROM tasks WHERE class = {class} AND {limit} > 0 AND due + 0 <= $1 \
                         AND {lane_prefix} IS NOT NULL {throttle_filter} ORDER BY turn LIMIT {max_tasks} \
                         {skip_locked}) AS head\
                 ) AS numbered WHERE place <= {limit}"
            )
        });
        format!(
            "UPDATE tasks SET due = $2, tries = tries + 1, {CLEAR_QUEUE_POSITION_SQL} WHERE name \
             {in_start}SELECT name FROM ({}) AS heads ORDER BY place LIMIT $3{in_end} RETURNING name, tries",
            heads.join(" UNION ALL ")
        )
    }

    /// The SQL that leases the next bulk mail from the queues (lanes) of the domain `$3`, in fair-queuing order
    /// (`turn`).
    fn lease_one_mail_sql(&self) -> String {
        let Self { name_parts: [task_type_sql, _], skip_locked, is_in: [in_start, in_end], .. } = self;
        let lane_prefix = LANE_PREFIX_SQL.replace("{word}", task_type_sql);
        let heads = [TaskKind::Deliver, TaskKind::Notify].map(|kind| {
            format!(
                "SELECT name, turn FROM (SELECT name, turn FROM tasks WHERE lane = '{}' || $3 AND due + 0 <= $1 \
                 AND {lane_prefix} IS NOT NULL ORDER BY turn LIMIT 1 {skip_locked}) AS head",
                kind.lane()
            )
        });
        format!(
            "UPDATE tasks SET due = $2, tries = tries + 1, {CLEAR_QUEUE_POSITION_SQL} WHERE name \
             {in_start}SELECT name FROM ({}) AS heads ORDER BY turn LIMIT 1{in_end} RETURNING name, tries",
            heads.join(" UNION ALL ")
        )
    }
}
