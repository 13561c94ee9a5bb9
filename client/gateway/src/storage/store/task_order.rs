//! The order in which due tasks are leased: weighted fair queuing, with its state in the rows, so that all gateways
//! share it (`tests::fairness`).
//!
//! A task that has fallen due joins a *lane* of its customer's domain. Its *turn* is one step after its lane's last, or
//! after the first of its class if the lane is empty. So a long lane delays only itself, and a lease reads only the
//! heads of an index. Tasks of a newer version are not touched.
//!
//! Lanes belong to three classes: tasks that a person waits for; invitations, reminders and other notifications; and
//! the rest, such as polls. Each class gets one worker, and they share the others as 8 to 2 to 1.

use std::sync::LazyLock;

use fairpost::Timestamp;
use sqlx::Row as _;

use super::database::Query;
use super::tasks::{LEASE, LeasedTask};
use super::{Result, Store, millis};
use crate::model::Task;
use crate::model::task::family::{self, Family, IS_ABOUT_ANSWER};

/// How many tasks one statement puts into lanes.
const BATCH: u64 = 1000;
/// The assignments that take a task out of its lane.
pub(super) const DEQUEUE: &str = "class = NULL, lane = NULL, turn = NULL";

/// The class and the step of a task, as two digits, by the first `{word}` of its name. The first case has the tasks
/// that a person waits for only at times.
static KIND: LazyLock<String> = LazyLock::new(|| {
    let cases: Vec<_> = family::ALL
        .iter()
        .map(|family| format!("WHEN '{}' THEN '{}'", family.word(), family.lane()))
        .collect();
    let [withdraw, follow, notify, call] =
        [family::WITHDRAW, family::FOLLOW, family::NOTIFY, family::CALL].map(Family::word);
    format!(
        "CASE WHEN awaited = 1 AND {{word}} IN ('{withdraw}', '{follow}') \
         OR {{word}} IN ('{notify}', '{call}') AND {IS_ABOUT_ANSWER} THEN '01' \
         ELSE CASE {{word}} {} END END",
        cases.join(" ")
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
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn take_tasks(&self, now: Timestamp, limit: u32) -> Result<Vec<LeasedTask>> {
        self.lease_tasks(now, limit.into()).await
    }

    pub(crate) async fn lease_tasks(&self, now: Timestamp, capacity: Capacity) -> Result<Vec<LeasedTask>> {
        self.lease_except(now, capacity, &[]).await
    }

    /// Leaves out the bulk mails of the `slowed` domains.
    pub(crate) async fn lease_except(
        &self,
        now: Timestamp,
        capacity: Capacity,
        slowed: &[String],
    ) -> Result<Vec<LeasedTask>> {
        let dialect = self.dialect();
        // Without the condition, the usual statements keep their plans.
        let slowed = (!slowed.is_empty()).then(|| format!(" {} ", slowed.join(" ")));
        let is_free = |place| match slowed {
            Some(_) => {
                format!("AND (class <> 1 OR {}({place}, ' ' || substr(lane, 3) || ' ') < 1)", dialect.find)
            }
            None => String::new(),
        };
        let enqueue = dialect.enqueue(&is_free("$2"));
        let lease = dialect.lease(capacity.total.next_power_of_two(), &is_free("$6"));
        let (until, now) = (millis(now.plus(LEASE)), millis(now));
        let enqueue = || slowed.iter().fold(sqlx::query(&enqueue).bind(now), Query::bind);
        // All of them: the last may be another customer's.
        while self.database.execute(enqueue()).await? == BATCH {}
        let limits = [capacity.total, capacity.bulk_mails, capacity.background].map(i64::from);
        let lease = [now, until].into_iter().chain(limits).fold(sqlx::query(&lease), Query::bind);
        self.lease(slowed.iter().fold(lease, Query::bind)).await
    }

    /// Leases the next bulk mail of a domain that `lease_except` has left out.
    pub(crate) async fn lease_mail_of(&self, now: Timestamp, domain: &str) -> Result<Vec<LeasedTask>> {
        let lease = self.dialect().lease_one_mail();
        self.lease(sqlx::query(&lease).bind(millis(now)).bind(millis(now.plus(LEASE))).bind(domain)).await
    }

    fn dialect(&self) -> Dialect {
        if self.database.is_sqlite() { SQLITE } else { POSTGRES }
    }

    async fn lease(&self, lease: Query<'_>) -> Result<Vec<LeasedTask>> {
        let mut taken = Vec::new();
        for row in self.database.execute_returning(lease).await? {
            let tries = u32::try_from(row.try_get::<i64, _>("tries")?).unwrap_or(u32::MAX);
            taken.extend(Task::from_name(row.try_get("name")?).map(|task| LeasedTask { task, tries }));
        }
        Ok(taken)
    }
}

struct Dialect {
    /// The first and the second word of a task's name.
    words: [&'static str; 2],
    /// Leaves to another gateway what it takes at this moment.
    lock: &'static str,
    /// With an array, PostgreSQL can't choose a join that reads the whole table.
    is_in: [&'static str; 2],
    /// Gives the place of its second argument in its first.
    find: &'static str,
}

const POSTGRES: Dialect = Dialect {
    words: family::POSTGRES_PARTS,
    lock: "FOR UPDATE SKIP LOCKED",
    is_in: ["= ANY (ARRAY(", "))"],
    find: "strpos",
};
const SQLITE: Dialect =
    Dialect { words: family::SQLITE_PARTS, lock: "", is_in: ["IN (", ")"], find: "instr" };

impl Dialect {
    /// The upsert only updates. Unlike a join, it always finds its rows by their key. A new lane does not begin
    /// beside a slowed one, which lags behind all others.
    fn enqueue(&self, is_free: &str) -> String {
        let Self { words: [word, id], lock, .. } = self;
        let kind = KIND.replace("{word}", word);
        format!(
            "WITH arrived AS MATERIALIZED (\
                 SELECT name, due, {kind} || COALESCE((SELECT domain FROM mails WHERE id = {id}), \
                     (SELECT domain FROM mailings WHERE id = {id}), '') AS lane \
                 FROM tasks WHERE class IS NULL AND due <= $1 AND {kind} IS NOT NULL \
                 ORDER BY due LIMIT {BATCH} {lock}), \
             lanes AS MATERIALIZED (\
                 SELECT lane, class, COALESCE(\
                     (SELECT turn FROM tasks WHERE lane = named.lane ORDER BY turn DESC LIMIT 1), \
                     (SELECT turn FROM tasks WHERE class = named.class {is_free} ORDER BY turn LIMIT 1), 0) \
                     AS last_turn \
                 FROM (SELECT DISTINCT lane, CAST(substr(lane, 1, 1) AS BIGINT) AS class FROM arrived) AS named) \
             INSERT INTO tasks (name, due, tries, class, lane, turn) \
             SELECT name, due, 0, class, lane, \
                 last_turn + CAST(substr(lane, 2, 1) AS BIGINT) * ROW_NUMBER() OVER (PARTITION BY lane ORDER BY due) \
             FROM arrived JOIN lanes USING (lane) WHERE true \
             ON CONFLICT (name) DO UPDATE SET class = excluded.class, lane = excluded.lane, turn = excluded.turn"
        )
    }

    /// Each class gets one place, and they share the others as 8 to 2 to 1. With `most` as a constant, PostgreSQL can
    /// keep its plan.
    fn lease(&self, most: u32, is_free: &str) -> String {
        let Self { words: [word, _], lock, is_in: [is_in, end], .. } = self;
        let kind = KIND.replace("{word}", word);
        let heads = [(0, 3, "$3"), (1, 12, "$4"), (2, 24, "$5")].map(|(class, step, limit)| {
            format!(
                "SELECT name, {class} + {step} * (place - 1) AS place FROM (\
                     SELECT name, ROW_NUMBER() OVER (ORDER BY turn) AS place FROM (\
                         SELECT name, turn FROM tasks WHERE class = {class} AND {limit} > 0 AND due + 0 <= $1 \
                         AND {kind} IS NOT NULL {is_free} ORDER BY turn LIMIT {most} {lock}) AS head\
                 ) AS numbered WHERE place <= {limit}"
            )
        });
        format!(
            "UPDATE tasks SET due = $2, tries = tries + 1, {DEQUEUE} WHERE name \
             {is_in}SELECT name FROM ({}) AS heads ORDER BY place LIMIT $3{end} RETURNING name, tries",
            heads.join(" UNION ALL ")
        )
    }

    fn lease_one_mail(&self) -> String {
        let Self { words: [word, _], lock, is_in: [is_in, end], .. } = self;
        let kind = KIND.replace("{word}", word);
        let heads = [family::DELIVER, family::NOTIFY].map(|family| {
            format!(
                "SELECT name, turn FROM (SELECT name, turn FROM tasks WHERE lane = '{}' || $3 AND due + 0 <= $1 \
                 AND {kind} IS NOT NULL ORDER BY turn LIMIT 1 {lock}) AS head",
                family.lane()
            )
        });
        format!(
            "UPDATE tasks SET due = $2, tries = tries + 1, {DEQUEUE} WHERE name \
             {is_in}SELECT name FROM ({}) AS heads ORDER BY turn LIMIT 1{end} RETURNING name, tries",
            heads.join(" UNION ALL ")
        )
    }
}
