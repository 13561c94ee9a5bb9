//! Outages. Each is one row, which a mail's timeline joins when it is read, so recording one touches no open mail. A
//! correction marks its row, which stays in the list and on the certificates (`queue::tests::outages`).

use anyhow::{Context as _, ensure};
use fairpost::Timestamp;
use sqlx::any::AnyRow;
use sqlx::{AnyConnection, Row as _};

use super::database::{POSTGRES_NOW, Query, clock};
use super::{Result, Store, millis, number, time};
use crate::model::task::family;
use crate::model::{Outage, OutageKind, OutageRecord, RESTART, display_line};

const MAX_REASON_CHARS: usize = 150;
/// The mails that were open during a record's period, and have ended since. `+ 0` keeps the planner away from the
/// indexes that contain open mails.
const ENDED: &str =
    "FROM mails WHERE decided > $2 AND expires + 0 > $2 AND created + 0 < $3 AND $1 IN ('', cluster)";

impl Store {
    /// Records an outage that no gateway could see. Returns how many mails get a new certificate.
    ///
    /// # Errors
    ///
    /// When the period is empty or not over, the reason is too long, or the database can't be written.
    pub async fn declare_outage(&self, outage: &Outage) -> anyhow::Result<u64> {
        let new = self.validated(OutageRecord::new(outage.clone())).await?;
        let mut transaction = self.database.begin().await?;
        let mails = record(&mut transaction, &new).await?;
        transaction.commit().await?;
        Ok(mails)
    }

    /// What `declare_outage` would return. It changes nothing.
    ///
    /// # Errors
    ///
    /// The same.
    pub async fn preview_outage(&self, outage: &Outage) -> anyhow::Result<u64> {
        let new = self.validated(OutageRecord::new(outage.clone())).await?;
        if self.outage_records().await?.contains(&new) {
            return Ok(0);
        }
        Ok(number(&self.database.scan(about(&new, &format!("SELECT COUNT(*) AS number {ENDED}"))).await?)?)
    }

    /// Marks the record with this ID as corrected, and records the `period` of the real outage if there was one.
    /// Returns how many mails get a new certificate.
    ///
    /// # Errors
    ///
    /// Those of `declare_outage`, and when there is no such record, or it has been corrected before.
    pub async fn correct_outage(
        &self,
        id: &str,
        period: Option<(Timestamp, Timestamp)>,
        why: &str,
        is_dry_run: bool,
    ) -> anyhow::Result<u64> {
        let why = reason(why)?;
        ensure!(!why.trim().is_empty(), "a correction needs a reason");
        let old = self.outage_records().await?.into_iter().find(|known| known.id().as_deref() == Some(id));
        let old =
            old.with_context(|| format!("no record has the ID {id:?}: see `fairpost-gateway outage list`"))?;
        let mut new = None;
        if let Some((began, ended)) = period {
            let outage = Outage { began, ended, ..old.outage.clone() };
            ensure!(
                outage != old.outage,
                "the record has these times already: give others, or use `outage add`"
            );
            new = Some(
                self.validated(OutageRecord { cluster: old.cluster.clone(), ..OutageRecord::new(outage) })
                    .await?,
            );
        }
        let mut transaction = self.database.begin().await?;
        let now = clock(&mut transaction).await?;
        let mark = "UPDATE outages SET corrected = $5, correction = $6 \
                    WHERE cluster = $1 AND began = $2 AND ended = $3 AND reason = $4 AND corrected IS NULL";
        let mark = about(&old, mark).bind(&old.outage.reason).bind(millis(now)).bind(why);
        ensure!(
            mark.execute(&mut *transaction).await?.rows_affected() > 0,
            "the record has been corrected before: correct its successor, or use `outage add`"
        );
        let mut mails = reissue(&mut transaction, &old, now).await?;
        if let Some(new) = &new
            && insert(&mut transaction, new, now).await?
        {
            mails += reissue(&mut transaction, new, now).await?;
        }
        if is_dry_run {
            transaction.rollback().await?
        } else {
            transaction.commit().await?
        }
        Ok(mails)
    }

    async fn validated(&self, mut new: OutageRecord) -> anyhow::Result<OutageRecord> {
        ensure!(new.outage.began < new.outage.ended, "an outage must begin before it ends");
        let now = fairpost::now();
        ensure!(
            new.outage.ended <= now,
            "the end is in the future (it is {now}): declare an outage once it is over"
        );
        new.outage.reason = reason(&new.outage.reason)?;
        ensure!(
            self.outage_records().await?.iter().all(|known| known.id() != new.id() || *known == new),
            "another kind of record has the same times and reason: use `outage add` with another reason"
        );
        Ok(new)
    }

    /// The outages that have not been corrected, the oldest first.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn outages(&self) -> Result<Vec<Outage>> {
        let all = self.outage_records().await?.into_iter();
        Ok(all.filter(|known| known.kind == OutageKind::Outage).map(|known| known.outage).collect())
    }

    /// All records, the oldest first.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn outage_records(&self) -> Result<Vec<OutageRecord>> {
        let query = format!("SELECT * FROM {} ORDER BY began, ended", self.known());
        self.database.fetch_all(as_of_now(&query)).await?.iter().map(from_row).collect()
    }

    /// Whether a certificate of this time may lack one of the mail's outages, its end or its correction.
    pub(crate) async fn has_outage_since(&self, exchange: &str, since: Timestamp) -> Result<bool> {
        let Some(last) = self.outages_of(exchange).await?.iter().map(|(_, outage)| outage.ended).max() else {
            return Ok(false);
        };
        let changed = sqlx::query("SELECT 1 FROM outages WHERE COALESCE(corrected, recorded) >= $1 LIMIT 1");
        Ok(last >= since || self.database.fetch_optional(changed.bind(millis(since))).await?.is_some())
    }

    /// What is stated about the time in which a customer's mail was open.
    pub(crate) async fn outages_of(&self, exchange: &str) -> Result<Vec<(OutageKind, Outage)>> {
        let query = format!(
            "SELECT known.* FROM mails, {} WHERE exchange = $2 AND ended > created AND began < expires \
             AND began < COALESCE(decided, expires) AND known.cluster IN ('', mails.cluster)",
            self.known()
        );
        let rows = self.database.fetch_all(as_of_now(&query).bind(exchange)).await?;
        Ok(OutageRecord::statements(rows.iter().map(from_row).collect::<Result<_>>()?))
    }

    /// The table of recorded outages and of those that still last. `$1` is this machine's time, which only SQLite uses.
    fn known(&self) -> String {
        let now = format!("COALESCE({}, $1)", if self.database.is_sqlite() { "NULL" } else { POSTGRES_NOW });
        format!(
            "(SELECT cluster, reason, began, ended, recorded, is_gap, corrected, correction FROM outages UNION ALL \
             SELECT cluster, reason, began, {now}, 0, 0, NULL, '' FROM heartbeats WHERE began < {now} - {}) AS known",
            RESTART.millis()
        )
    }
}

fn as_of_now(query: &str) -> Query<'_> {
    sqlx::query(query).bind(millis(fairpost::now()))
}

fn about<'q>(record: &OutageRecord, query: &'q str) -> Query<'q> {
    sqlx::query(query)
        .bind(record.cluster.clone())
        .bind(millis(record.outage.began))
        .bind(millis(record.outage.ended))
}

fn reason(typed: &str) -> anyhow::Result<String> {
    ensure!(
        typed.chars().count() <= MAX_REASON_CHARS,
        "the reason is longer than {MAX_REASON_CHARS} characters"
    );
    Ok(display_line(typed, MAX_REASON_CHARS))
}

/// Also queues a new certificate for each mail that was open then and has ended since, and returns their number.
pub(super) async fn record(connection: &mut AnyConnection, new: &OutageRecord) -> Result<u64> {
    let now = clock(connection).await?;
    if insert(connection, new, now).await? { reissue(connection, new, now).await } else { Ok(0) }
}

async fn insert(connection: &mut AnyConnection, new: &OutageRecord, now: Timestamp) -> Result<bool> {
    let insert = "INSERT INTO outages (cluster, began, ended, reason, recorded, is_gap) \
                  VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT DO NOTHING";
    let insert = about(new, insert).bind(&new.outage.reason).bind(millis(now));
    Ok(insert.bind(i64::from(new.kind == OutageKind::RecordsLost)).execute(connection).await?.rows_affected()
        > 0)
}

async fn reissue(connection: &mut AnyConnection, record: &OutageRecord, now: Timestamp) -> Result<u64> {
    let insert = format!(
        "INSERT INTO tasks (name, due, tries) SELECT {}, $5, 0 {ENDED} ON CONFLICT DO NOTHING",
        family::REISSUE.name_sql(&["id", "$4"])
    );
    let insert = about(record, &insert).bind(now.millis().to_string()).bind(millis(fairpost::now()));
    Ok(insert.execute(connection).await?.rows_affected())
}

fn from_row(row: &AnyRow) -> Result<OutageRecord> {
    let (began, ended) = (time(row.try_get("began")?), time(row.try_get("ended")?));
    let corrected = row.try_get::<Option<i64>, _>("corrected")?.map(time);
    Ok(OutageRecord {
        outage: Outage { began, ended, reason: row.try_get("reason")? },
        kind: match (corrected, row.try_get::<i64, _>("is_gap")?) {
            (Some(_), _) => OutageKind::Corrected,
            (None, 0) => OutageKind::Outage,
            (None, _) => OutageKind::RecordsLost,
        },
        cluster: row.try_get("cluster")?,
        is_over: row.try_get::<i64, _>("recorded")? > 0,
        correction: corrected.zip(Some(row.try_get("correction")?)),
    })
}
