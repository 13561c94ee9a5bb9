//! One-time codes by their purpose, such as a link or its second factor, and counters of codes sent and of wrong
//! attempts.

use fairpost::Timestamp;
use sqlx::Row as _;
use sqlx::any::AnyRow;

use super::{Result, Store, millis, time};

/// How long a record stays after its last code or lockout.
const RECORD_RETENTION_MILLIS: i64 = 86_400_000;

/// The state of the one-time codes for one purpose.
#[derive(Clone, Debug)]
pub(crate) struct CodeRecord {
    /// The code, encrypted; empty if there is none.
    pub(crate) code: Vec<u8>,
    pub(crate) created_at: Timestamp,
    /// The id in the return path of the code's mail.
    pub(crate) return_id: String,
    /// Whether that mail has bounced.
    pub(crate) is_bounced: bool,
    /// The start of the one-hour window for `sent_count`.
    pub(crate) window_start: Timestamp,
    pub(crate) sent_count: u32,
    /// How many wrong codes were typed since the last right one or the last lockout.
    pub(crate) failed_attempts: u32,
    pub(crate) locked_until: Timestamp,
}

impl Store {
    pub(crate) async fn code_record(&self, purpose: &str) -> Result<Option<CodeRecord>> {
        let query = sqlx::query(select!(one_time_codes, "WHERE purpose = $1")).bind(purpose);
        self.database.fetch_optional(query).await?.as_ref().map(from_row).transpose()
    }

    /// Updates a record under a lock, creating it if needed. If `change` fails, its changes are not written.
    pub(crate) async fn change_code_record<T: Send + 'static>(
        &self,
        purpose: &str,
        change: impl FnOnce(&mut CodeRecord) -> anyhow::Result<T> + Send + 'static,
    ) -> anyhow::Result<T> {
        let purpose = purpose.to_owned();
        let transaction = self.database.transact(|connection| {
            Box::pin(async move {
                // This upsert takes the row lock in PostgreSQL.
                let lock = concat!(
                    "INSERT INTO one_time_codes (purpose, code, made, counted_from, sent, wrong, closed_until) \
                     VALUES ($1, $2, 0, 0, 0, 0, 0) ON CONFLICT (purpose) DO UPDATE SET purpose = $1 RETURNING ",
                    columns!(one_time_codes)
                );
                let lock = sqlx::query(lock).bind(&purpose).bind(Vec::new());
                let mut record = from_row(&lock.fetch_one(&mut *connection).await?)?;
                let result = change(&mut record);
                if result.is_ok() {
                    let update = "UPDATE one_time_codes SET code = $2, made = $3, counted_from = $4, sent = $5, \
                                  wrong = $6, closed_until = $7, return_id = $8, bounced = $9 WHERE purpose = $1";
                    let update = sqlx::query(update)
                        .bind(&purpose)
                        .bind(record.code)
                        .bind(millis(record.created_at))
                        .bind(millis(record.window_start))
                        .bind(i64::from(record.sent_count))
                        .bind(i64::from(record.failed_attempts))
                        .bind(millis(record.locked_until))
                        .bind(record.return_id)
                        .bind(i64::from(record.is_bounced));
                    update.execute(connection).await?;
                }
                Ok(result)
            })
        });
        transaction.await?
    }

    /// Records that the mail with this return path has bounced. Returns `false` if its code is not the newest.
    pub(crate) async fn mark_code_bounced(&self, return_id: &str) -> Result<bool> {
        let query = sqlx::query("UPDATE one_time_codes SET bounced = 1 WHERE return_id = $1").bind(return_id);
        Ok(self.database.execute(query).await? > 0)
    }

    /// Removes the records whose last code (`made`) and lockout (`closed_until`) are both past retention.
    pub(crate) async fn remove_old_codes(&self, now: Timestamp) -> Result<()> {
        let is_old = "made < $1 AND closed_until < $1";
        self.remove_in_batches("one_time_codes", "purpose", is_old, millis(now) - RECORD_RETENTION_MILLIS)
            .await
    }
}

fn from_row(row: &AnyRow) -> Result<CodeRecord> {
    let number = |column| row.try_get(column).map(|number: i64| u32::try_from(number).unwrap_or(u32::MAX));
    Ok(CodeRecord {
        code: row.try_get("code")?,
        created_at: time(row.try_get("made")?),
        return_id: row.try_get("return_id")?,
        is_bounced: number("bounced")? > 0,
        window_start: time(row.try_get("counted_from")?),
        sent_count: number("sent")?,
        failed_attempts: number("wrong")?,
        locked_until: time(row.try_get("closed_until")?),
    })
}
