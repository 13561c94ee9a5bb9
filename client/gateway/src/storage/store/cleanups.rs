//! What the steps of the hourly cleanup share, and when it last completed on any gateway.

use fairpost::Span;
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::{Database, Result, Store, millis, placeholders, time};
use crate::model::Exchange;

impl Store {
    /// Deletes the rows that match `condition` with this `$1`, in statements that each end within the time limit.
    pub(super) async fn remove_in_batches(
        &self,
        table: &str,
        key: &str,
        condition: &str,
        value: i64,
    ) -> Result<()> {
        // The condition is repeated outside the subquery, so that a row which was updated concurrently is not deleted.
        let delete = format!(
            "DELETE FROM {table} WHERE {condition} \
             AND {key} IN (SELECT {key} FROM {table} WHERE {condition} LIMIT 10000)"
        );
        while self.database.execute(sqlx::query(AssertSqlSafe(delete.as_str())).bind(value)).await? > 0 {}
        Ok(())
    }

    /// Reads the next batch of rows whose `column` is below `before`, and returns the exchanges that have no mail,
    /// which the caller must remove. The others are marked, so that no cleanup reads them again. `None` at the end.
    pub(super) async fn next_orphaned_exchanges(
        &self,
        table: &str,
        column: &str,
        before: i64,
    ) -> Result<Option<Vec<Exchange>>> {
        let query = format!(
            "SELECT exchange, (SELECT COUNT(*) FROM mails WHERE exchange = {table}.exchange) AS number FROM {table} \
             WHERE has_mail = 0 AND {column} < $1 ORDER BY {column} LIMIT 256"
        );
        let rows = self.database.fetch_all(sqlx::query(AssertSqlSafe(query.as_str())).bind(before)).await?;
        let (mut with_mail, mut without_mail) = (Vec::<Exchange>::new(), Vec::new());
        for row in &rows {
            let list = if row.try_get::<i64, _>("number")? > 0 { &mut with_mail } else { &mut without_mail };
            list.push(row.try_get("exchange")?);
        }
        if !with_mail.is_empty() {
            let mark = format!(
                "UPDATE {table} SET has_mail = 1 WHERE exchange IN ({})",
                placeholders(with_mail.len())
            );
            self.database
                .execute(
                    with_mail.iter().fold(sqlx::query(AssertSqlSafe(mark.as_str())), |mark, exchange| {
                        mark.bind(exchange)
                    }),
                )
                .await?;
        }
        Ok((!rows.is_empty()).then_some(without_mail))
    }
}

impl Database {
    /// Records a completed cleanup. The start of the very first counts too, so that one that never completes is
    /// noticed.
    pub(crate) async fn record_cleanup(&self, is_complete: bool) -> Result<()> {
        let on_conflict = if is_complete { "UPDATE SET completed = $1" } else { "NOTHING" };
        let upsert =
            format!("INSERT INTO cleanups (id, completed) VALUES (1, $1) ON CONFLICT (id) DO {on_conflict}");
        self.execute(sqlx::query(AssertSqlSafe(upsert.as_str())).bind(millis(self.now().await?)))
            .await
            .map(drop)
    }

    pub(crate) async fn cleanup_age(&self) -> Result<Span> {
        let row = self.fetch_optional(sqlx::query("SELECT completed FROM cleanups")).await?;
        let now = self.now().await?;
        Ok(now.distance(row.map_or(Ok(now), |row| row.try_get("completed").map(time))?))
    }
}
