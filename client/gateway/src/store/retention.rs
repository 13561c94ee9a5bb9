//! Removes mails some time after their deadline, with all that belongs to them. An open mail stays, whatever its age.

use fairpost::{Span, Timestamp};

use super::{Store, millis};
use crate::model::{Delivery, Event, Mail, Stage};

/// So many are removed at a time, so that others can write meanwhile.
pub(super) const BATCH: i64 = 100;
/// So much longer a mail stays whose sender has not got its last notification yet.
const NOTIFICATION_GRACE: Span = Span::from_seconds(365 * 86_400);

impl Store {
    /// Removes the mails whose deadline was before this time, and returns their number.
    ///
    /// # Errors
    ///
    /// When database or files can't be written. What is left is removed the next time.
    pub async fn remove_old(&self, before: Timestamp) -> anyhow::Result<usize> {
        let mails = "SELECT * FROM mails WHERE expires < $1 AND stage NOT IN ('sealed', 'sent') AND (expires < $3 \
                     OR NOT EXISTS (SELECT 1 FROM tasks WHERE name = 'notify:' || mails.id || ':' || mails.stage)) \
                     ORDER BY expires LIMIT $2";
        // Mails from other providers have no row in `mails`.
        let deliveries = "SELECT * FROM deliveries WHERE expires < $1 AND NOT EXISTS \
                          (SELECT 1 FROM mails WHERE mails.exchange = deliveries.exchange) ORDER BY expires LIMIT $2";
        let long_before = millis(before) - millis(Timestamp::EPOCH.plus(NOTIFICATION_GRACE));
        let mut removed = 0;
        loop {
            let mails = self
                .fetch_mails(sqlx::query(mails).bind(millis(before)).bind(BATCH).bind(long_before))
                .await?;
            for mail in &mails {
                self.remove_mail(mail).await?;
            }
            let deliveries =
                self.fetch_deliveries(sqlx::query(deliveries).bind(millis(before)).bind(BATCH)).await?;
            for delivery in &deliveries {
                self.remove_delivery(delivery).await?;
            }
            if mails.is_empty() && deliveries.is_empty() {
                return Ok(removed);
            }
            removed += mails.len() + deliveries.len();
        }
    }

    /// The rows go last: as long as they exist, a crash leaves no file behind.
    pub(super) async fn remove_mail(&self, mail: &Mail) -> anyhow::Result<()> {
        for file in mail.files() {
            self.files.remove(&file).await?;
        }
        let mut deletions = delivery_deletions(&mail.exchange);
        deletions.push(("DELETE FROM reports WHERE mail = $1", mail.id.clone()));
        deletions.push(("DELETE FROM mails WHERE id = $1", mail.id.clone()));
        // The queue drops tasks whose mail is gone, but nothing would drop their webhook calls.
        for stage in [Stage::Sent, mail.stage] {
            deletions.push(("DELETE FROM api_calls WHERE event = $1", Event::id(&mail.id, stage)));
        }
        self.delete(deletions).await
    }

    /// Removes the recipient's side of a mail. The sealed file stays if the sender is a customer, whose it is.
    pub(super) async fn remove_delivery(&self, delivery: &Delivery) -> anyhow::Result<()> {
        if self.mail_by_exchange(&delivery.exchange).await?.is_none() {
            self.files.remove(&delivery.sealed_file()).await?;
        }
        self.delete(delivery_deletions(&delivery.exchange)).await
    }

    /// Runs statements with one parameter each, in one transaction.
    pub(super) async fn delete(&self, deletions: Vec<(&'static str, String)>) -> anyhow::Result<()> {
        let change = self.database.change(|connection| {
            Box::pin(async move {
                for (statement, key) in deletions {
                    sqlx::query(statement).bind(key).execute(&mut *connection).await?;
                }
                Ok(())
            })
        });
        Ok(change.await?)
    }
}

fn delivery_deletions(exchange: &str) -> Vec<(&'static str, String)> {
    let statements = [
        "DELETE FROM pickup_codes WHERE link IN (SELECT link FROM deliveries WHERE exchange = $1)",
        "DELETE FROM deliveries WHERE exchange = $1",
    ];
    statements.map(|statement| (statement, exchange.to_owned())).into()
}
