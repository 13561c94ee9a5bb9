//! The mark on mails that need their sender's attention. A failure or a report sets it. A user clears it, also
//! by sending a replacement.

use sqlx::Row as _;

use super::{Result, Store, millis, padded, placeholders};
use crate::model::Mail;
use crate::model::mail_state::HAS_VERDICT;

/// The step in `timeline` whose detail is the id of the mail's replacement. [`Store::timeline`] skips it.
const REPLACED_STEP: &str = "replaced";
/// The step that marks that replacement.
const REPLACEMENT_STEP: &str = "replacement";

/// The mark of a mail that is being withdrawn. A replacement gets it, since its original no longer has one.
pub(super) fn after_withdrawal_sql() -> String {
    format!(
        "CASE WHEN EXISTS (SELECT 1 FROM timeline WHERE exchange = mails.exchange AND step = '{REPLACEMENT_STEP}') \
         THEN 1 ELSE 0 END"
    )
}

impl Store {
    /// The ids of those of these mails that have the mark.
    pub(crate) async fn needing_attention(&self, mails: &[Mail]) -> Result<Vec<String>> {
        let places: String = (1..=mails.len()).map(|place| format!(", ${place}")).collect();
        // Not `= 1`, which would let the planner scan the index of all marked mails.
        let query = format!("SELECT id FROM mails WHERE id IN (''{places}) AND attention > 0");
        let query = mails.iter().fold(sqlx::query(&query), |query, mail| query.bind(&mail.id));
        self.database.fetch_all(query).await?.iter().map(|row| row.try_get("id")).collect()
    }

    /// A late report can mark a mail again, but must not have its letter printed again.
    pub(crate) async fn dismiss(&self, id: &str) -> Result<()> {
        let row = format!(
            "UPDATE mailing_rows SET handled = 1 WHERE mail = $1 \
             AND EXISTS (SELECT 1 FROM mails WHERE id = $1 AND {HAS_VERDICT})"
        );
        for update in [row.as_str(), "UPDATE mails SET attention = 0 WHERE id = $1"] {
            self.database.execute(sqlx::query(update).bind(id)).await?;
        }
        Ok(())
    }

    /// Marks a mail as handled because `copy` was sent. If it is still open, it needs no paper when it fails.
    pub(crate) async fn record_replacement(&self, original: &Mail, copy: &Mail) -> Result<()> {
        let link = "INSERT INTO timeline (exchange, step, happened, detail) SELECT exchange, $2, $3, $4 FROM mails \
                    WHERE id = $1 ON CONFLICT DO NOTHING";
        let query = |text| sqlx::query(text).bind(original.id.clone());
        let statements = [
            query("UPDATE mails SET attention = 0 WHERE id = $1"),
            query("UPDATE mailing_rows SET handled = 1 WHERE mail = $1"),
            query(link).bind(REPLACED_STEP).bind(millis(copy.created)).bind(copy.id.clone()),
            sqlx::query(link)
                .bind(copy.id.clone())
                .bind(REPLACEMENT_STEP)
                .bind(millis(copy.created))
                .bind(""),
        ];
        let change = self.database.change(|connection| {
            Box::pin(async move {
                for statement in statements {
                    statement.execute(&mut *connection).await?;
                }
                Ok(())
            })
        });
        change.await
    }

    /// The replacements of these exchanges, the oldest first, each with the exchange of its original.
    pub(crate) async fn replacements(&self, exchanges: &[String]) -> Result<Vec<(String, Mail)>> {
        let query = format!(
            "SELECT exchange, detail FROM timeline WHERE exchange IN ({}) AND step = '{REPLACED_STEP}' \
             ORDER BY happened",
            placeholders(padded(exchanges).count())
        );
        let query = padded(exchanges).fold(sqlx::query(&query), |query, exchange| query.bind(exchange));
        let mut replacements = Vec::new();
        for row in self.database.fetch_all(query).await? {
            if let Some(copy) = self.mail(row.try_get("detail")?).await? {
                replacements.push((row.try_get("exchange")?, copy));
            }
        }
        Ok(replacements)
    }
}
