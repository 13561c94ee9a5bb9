//! What a mailing's sender has been told, and the one task that watches for more.

use fairpost::Timestamp;
use sqlx::{AnyConnection, Row as _};

use crate::model::mailing::{Phase, RowProgress};
use crate::model::{MailingPlace, Task};
use crate::storage::store::{Result, Store, millis, tasks, time};

pub(crate) struct Watch {
    id: String,
    watcher: i64,
    revision: i64,
    pub(crate) told: Phase,
    pub(crate) told_at: Timestamp,
}

impl Store {
    /// `None` if this is no longer the mailing's watcher.
    pub(crate) async fn mailing_watch(&self, id: &str, watcher: i64) -> Result<Option<Watch>> {
        let query =
            sqlx::query("SELECT revision, told, told_at FROM mailings WHERE id = $1 AND watcher = $2");
        let Some(row) = self.database.fetch_optional(query.bind(id).bind(watcher)).await? else {
            return Ok(None);
        };
        let told = match row.try_get::<i64, _>("told")? {
            0 => Phase::Sending,
            1 => Phase::Open,
            _ => Phase::Ended,
        };
        let told_at = time(row.try_get("told_at")?);
        Ok(Some(Watch { id: id.to_owned(), watcher, revision: row.try_get("revision")?, told, told_at }))
    }

    /// Records that a summary has reported this phase, and the obstacles of these rows.
    pub(crate) async fn record_summary(
        &self,
        watch: &Watch,
        phase: Phase,
        rows: &[&RowProgress],
        now: Timestamp,
    ) -> Result<()> {
        let update =
            sqlx::query("UPDATE mailings SET told = $3, told_at = $4 WHERE id = $1 AND watcher = $2");
        let update = update.bind(watch.id.clone()).bind(watch.watcher).bind(phase as i64).bind(millis(now));
        let mut by_obstacles = std::collections::BTreeMap::<i64, Vec<u32>>::new();
        for row in rows {
            by_obstacles.entry(row.obstacles()).or_default().push(row.number);
        }
        let id = watch.id.clone();
        let change = self.database.change(move |connection| {
            Box::pin(async move {
                if update.execute(&mut *connection).await?.rows_affected() > 0 {
                    for (told, numbers) in by_obstacles {
                        let numbers = super::rows::list(&numbers);
                        let mark = format!(
                            "UPDATE mailing_rows SET told = $2 WHERE mailing = $1 AND number IN ({numbers})"
                        );
                        sqlx::query(&mark).bind(&id).bind(told).execute(&mut *connection).await?;
                    }
                }
                Ok(())
            })
        });
        change.await
    }

    /// Returns `false` if there has been news since `watch` was read.
    pub(crate) async fn end_watch(&self, watch: &Watch) -> Result<bool> {
        let update = sqlx::query("UPDATE mailings SET watcher = 0 WHERE id = $1 AND revision = $2");
        Ok(self.database.execute(update.bind(&watch.id).bind(watch.revision)).await? > 0)
    }

    /// Counts a report for the next summary. A mailing that has ended is looked at again when that is `due`.
    pub(crate) async fn note_row_report(&self, place: &MailingPlace, due: Timestamp) -> Result<()> {
        let MailingPlace { mailing, number, .. } = place.clone();
        let change = self.database.change(move |connection| {
            Box::pin(async move {
                wake(connection, &mailing, due).await?;
                let count =
                    "UPDATE mailing_rows SET reports = reports + 1 WHERE mailing = $1 AND number = $2";
                sqlx::query(count).bind(&mailing).bind(i64::from(number)).execute(connection).await.map(drop)
            })
        });
        change.await
    }
}

/// Keeps the mailing's watcher from ending, or queues a new one.
pub(super) async fn wake(connection: &mut AnyConnection, id: &str, due: Timestamp) -> Result<()> {
    let update = "UPDATE mailings SET revision = revision + 1, \
                  watcher = CASE WHEN watcher = 0 THEN revision + 1 ELSE watcher END WHERE id = $1 RETURNING watcher";
    let Some(row) = sqlx::query(update).bind(id).fetch_optional(&mut *connection).await? else {
        return Ok(());
    };
    let task = Task::Summarize { mailing: id.to_owned(), watcher: row.try_get("watcher")? };
    tasks::insert(connection, &[task], due).await
}
