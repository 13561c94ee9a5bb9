//! Outages. Each is one row, which a mail's timeline joins when it is read, so recording one touches no open mail. A
//! correction marks its row, which stays in the list and on the certificates (`queue::tests::outages`).

use anyhow::{Context as _, ensure};
use fairpost::Timestamp;
use fairpost_common::text::sanitized_line;
use sqlx::AssertSqlSafe;
use sqlx::any::AnyRow;
use sqlx::{AnyConnection, Row as _};

use super::database::{POSTGRES_NOW, Query, database_now};
use super::records::Act;
use super::{Result, Store, millis, read_count, time};
use crate::model::{Exchange, MAX_RESTART_DURATION, Outage, OutageKind, OutageRecord, TaskKind};

const MAX_REASON_CHARS: usize = 150;
/// The mails that were open during a record's period, and have ended since. `+ 0` keeps the planner away from the
/// indexes that contain open mails.
const FROM_AFFECTED_MAILS: &str =
    "FROM mails WHERE decided > $2 AND expires + 0 > $2 AND created + 0 < $3 AND $1 IN ('', cluster)";

impl Store {
    /// Records an outage that no gateway could see. Returns how many mails get a new certificate.
    ///
    /// # Errors
    ///
    /// When the period is empty or not over, the reason is too long, or the database can't be written.
    pub async fn declare_outage(&self, outage: &Outage) -> anyhow::Result<u64> {
        let new_record = self.validate_outage(OutageRecord::new(outage.clone())).await?;
        let mut transaction = self.database.begin().await?;
        let reissued_count = record_outage(&mut transaction, &new_record).await?;
        transaction.commit().await?;
        let Outage { began, ended, reason } = new_record.outage;
        Box::pin(self.record_act(Act::AddOutage { began: millis(began), ended: millis(ended), reason }))
            .await?;
        Ok(reissued_count)
    }

    /// What `declare_outage` would return. It changes nothing.
    ///
    /// # Errors
    ///
    /// Those of [`Store::declare_outage`].
    pub async fn preview_outage(&self, outage: &Outage) -> anyhow::Result<u64> {
        let new_record = self.validate_outage(OutageRecord::new(outage.clone())).await?;
        if self.outage_records().await?.contains(&new_record) {
            return Ok(0);
        }
        Ok(read_count(
            &self
                .database
                .fetch_with_scan_timeout(query_with_period(
                    &new_record,
                    AssertSqlSafe(format!("SELECT COUNT(*) AS number {FROM_AFFECTED_MAILS}")),
                ))
                .await?,
        )?)
    }

    /// Marks the record with this ID as corrected, and records the `period` of the real outage if there was one.
    /// Returns how many mails get a new certificate.
    ///
    /// # Errors
    ///
    /// Those of `declare_outage`, and when there is no such outage, or it has been corrected before.
    pub async fn correct_outage(
        &self,
        id: &str,
        period: Option<(Timestamp, Timestamp)>,
        correction_reason: &str,
        is_dry_run: bool,
    ) -> anyhow::Result<u64> {
        let correction_reason = validate_reason(correction_reason)?;
        ensure!(!correction_reason.trim().is_empty(), "a correction needs a reason");
        let old_record =
            self.outage_records().await?.into_iter().find(|stored| stored.id().as_deref() == Some(id));
        let old_record = old_record
            .with_context(|| format!("no record has the ID {id:?}: see `fairpost-gateway outage list`"))?;
        // Without this record, certificates would pass off an incomplete timeline as whole.
        ensure!(
            old_record.kind != OutageKind::RecordsLost,
            "the records of this period were lost in a restore, which no correction changes. If the service was down \
             during a part of it, declare that with `fairpost-gateway outage add`"
        );
        let mut new_record = None;
        if let Some((began, ended)) = period {
            let outage = Outage { began, ended, ..old_record.outage.clone() };
            ensure!(
                outage != old_record.outage,
                "the record has these times already: give others, or use `outage add`"
            );
            new_record = Some(
                self.validate_outage(OutageRecord {
                    cluster: old_record.cluster.clone(),
                    ..OutageRecord::new(outage)
                })
                .await?,
            );
        }
        let mut transaction = self.database.begin().await?;
        let now = database_now(&mut transaction).await?;
        let mark = "UPDATE outages SET corrected = $5, correction = $6 \
                    WHERE cluster = $1 AND began = $2 AND ended = $3 AND reason = $4 AND corrected IS NULL";
        let mark = query_with_period(&old_record, mark)
            .bind(&old_record.outage.reason)
            .bind(millis(now))
            .bind(&correction_reason);
        ensure!(
            mark.execute(&mut *transaction).await?.rows_affected() > 0,
            "the record has been corrected before: correct its successor, or use `outage add`"
        );
        let mut reissued_count = queue_reissues(&mut transaction, &old_record, now).await?;
        if let Some(new_record) = &new_record
            && insert(&mut transaction, new_record, now).await?
        {
            reissued_count += queue_reissues(&mut transaction, new_record, now).await?;
        }
        if is_dry_run {
            transaction.rollback().await?
        } else {
            transaction.commit().await?;
            let act = Act::CorrectOutage {
                id: id.to_owned(),
                period: period.map(|(began, ended)| (millis(began), millis(ended))),
                outage_reason: old_record.outage.reason,
                reason: correction_reason,
            };
            Box::pin(self.record_act(act)).await?;
        }
        Ok(reissued_count)
    }

    async fn validate_outage(&self, mut new_record: OutageRecord) -> anyhow::Result<OutageRecord> {
        ensure!(new_record.outage.began < new_record.outage.ended, "an outage must begin before it ends");
        let now = fairpost::now();
        ensure!(
            new_record.outage.ended <= now,
            "the end is in the future (it is {now}): declare an outage once it is over"
        );
        new_record.outage.reason = validate_reason(&new_record.outage.reason)?;
        ensure!(
            self.outage_records()
                .await?
                .iter()
                .all(|stored| stored.id() != new_record.id() || *stored == new_record),
            "another kind of record has the same times and reason: use `outage add` with another reason"
        );
        Ok(new_record)
    }

    /// The outages that have not been corrected, the oldest first.
    #[cfg(test)]
    pub(crate) async fn outages(&self) -> Result<Vec<Outage>> {
        let records = self.outage_records().await?.into_iter();
        Ok(records.filter(|stored| stored.kind == OutageKind::Outage).map(|stored| stored.outage).collect())
    }

    /// All outage records, including corrections and periods that a restore has lost, the oldest first.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn outage_records(&self) -> Result<Vec<OutageRecord>> {
        let query = format!("SELECT * FROM {} ORDER BY began, ended", self.all_outages_sql());
        self.database
            .fetch_all(query_with_now(AssertSqlSafe(query.as_str())))
            .await?
            .iter()
            .map(from_row)
            .collect()
    }

    /// Whether a certificate of this time may lack one of the mail's outages, its end or its correction.
    pub(crate) async fn has_outage_since(&self, exchange: &Exchange, since: Timestamp) -> Result<bool> {
        let Some(last_outage_end) =
            self.outages_of(exchange).await?.iter().map(|(_, outage)| outage.ended).max()
        else {
            return Ok(false);
        };
        let changed_since =
            sqlx::query("SELECT 1 FROM outages WHERE COALESCE(corrected, recorded) >= $1 LIMIT 1");
        Ok(last_outage_end >= since
            || self.database.fetch_optional(changed_since.bind(millis(since))).await?.is_some())
    }

    /// The outages during which a customer's mail was open, as its certificate states them.
    pub(crate) async fn outages_of(&self, exchange: &Exchange) -> Result<Vec<(OutageKind, Outage)>> {
        let query = format!(
            "SELECT known.* FROM mails, {} WHERE exchange = $2 AND ended > created AND began < expires \
             AND began < COALESCE(decided, expires) AND known.cluster IN ('', mails.cluster)",
            self.all_outages_sql()
        );
        let rows =
            self.database.fetch_all(query_with_now(AssertSqlSafe(query.as_str())).bind(exchange)).await?;
        Ok(OutageRecord::merged_periods(rows.iter().map(from_row).collect::<Result<_>>()?))
    }

    /// The SQL table of recorded outages and of those that still last. `is_gap` marks a period whose records a restore
    /// has lost. `$1` is this machine's time, which only SQLite uses.
    fn all_outages_sql(&self) -> String {
        let database_now = if self.database.is_sqlite() { "NULL" } else { POSTGRES_NOW };
        let now = format!("(COALESCE({database_now}, $1) - ({}))", self.database.clock_error());
        format!(
            "(SELECT cluster, reason, began, ended, recorded, is_gap, corrected, correction FROM outages UNION ALL \
             SELECT cluster, reason, began, {now}, 0, 0, NULL, '' FROM heartbeats WHERE began < {now} - {}) AS known",
            MAX_RESTART_DURATION.millis()
        )
    }
}

fn query_with_now(query: impl sqlx::SqlSafeStr) -> Query<'static> {
    sqlx::query(query).bind(millis(fairpost::now()))
}

/// Binds the record's cluster, start and end as `$1` to `$3`.
fn query_with_period(record: &OutageRecord, query: impl sqlx::SqlSafeStr) -> Query<'static> {
    sqlx::query(query)
        .bind(record.cluster.clone())
        .bind(millis(record.outage.began))
        .bind(millis(record.outage.ended))
}

fn validate_reason(text: &str) -> anyhow::Result<String> {
    ensure!(
        text.chars().count() <= MAX_REASON_CHARS,
        "the reason is longer than {MAX_REASON_CHARS} characters"
    );
    Ok(sanitized_line(text, MAX_REASON_CHARS))
}

/// Stores an outage, and queues a new certificate for each decided mail that was open then. Returns their number.
pub(super) async fn record_outage(connection: &mut AnyConnection, new_record: &OutageRecord) -> Result<u64> {
    let now = database_now(connection).await?;
    if insert(connection, new_record, now).await? {
        queue_reissues(connection, new_record, now).await
    } else {
        Ok(0)
    }
}

async fn insert(connection: &mut AnyConnection, new_record: &OutageRecord, now: Timestamp) -> Result<bool> {
    let insert = "INSERT INTO outages (cluster, began, ended, reason, recorded, is_gap) \
                  VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT DO NOTHING";
    let insert = query_with_period(new_record, insert).bind(&new_record.outage.reason).bind(millis(now));
    Ok(insert
        .bind(i64::from(new_record.kind == OutageKind::RecordsLost))
        .execute(connection)
        .await?
        .rows_affected()
        > 0)
}

/// Queues a new delivery certificate for each decided mail that was open during the outage, and returns their number.
async fn queue_reissues(
    connection: &mut AnyConnection,
    record: &OutageRecord,
    now: Timestamp,
) -> Result<u64> {
    let insert = format!(
        "INSERT INTO tasks (name, due, tries) SELECT {}, $5, 0 {FROM_AFFECTED_MAILS} ON CONFLICT DO NOTHING",
        TaskKind::Reissue.name_sql(&["id", "$4"])
    );
    let insert = query_with_period(record, AssertSqlSafe(insert.as_str()))
        .bind(now.millis().to_string())
        .bind(millis(fairpost::now()));
    Ok(insert.execute(connection).await?.rows_affected())
}

fn from_row(row: &AnyRow) -> Result<OutageRecord> {
    let (began, ended) = (time(row.try_get("began")?), time(row.try_get("ended")?));
    let corrected_at = row.try_get::<Option<i64>, _>("corrected")?.map(time);
    Ok(OutageRecord {
        outage: Outage { began, ended, reason: row.try_get("reason")? },
        kind: match (corrected_at, row.try_get::<i64, _>("is_gap")?) {
            (Some(_), _) => OutageKind::Corrected,
            (None, 0) => OutageKind::Outage,
            (None, _) => OutageKind::RecordsLost,
        },
        cluster: row.try_get("cluster")?,
        is_over: row.try_get::<i64, _>("recorded")? > 0,
        correction: corrected_at.zip(Some(row.try_get("correction")?)),
    })
}
