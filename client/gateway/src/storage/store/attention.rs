//! The mark on mails that need their sender's attention. A failure or a report sets it. A user clears it, also
//! by sending a replacement.

use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::{Result, Store, mailings, millis, pad_to_power_of_two, placeholders};
use crate::model::mail_state::HAS_VERDICT;
use crate::model::{Exchange, Mail, MailId};

/// The step in `timeline` whose detail is the id of the mail's replacement. [`Store::timeline`] skips it.
pub(super) const REPLACED_STEP: &str = "replaced";
/// The step that marks that replacement. Its detail is the id of the first mail in the chain; 0.8.0 left it empty.
const REPLACEMENT_STEP: &str = "replacement";

/// The SQL value of `attention` for a withdrawn mail: 1 if it is a replacement, whose original is no longer marked.
pub(super) fn after_withdrawal_sql() -> String {
    format!(
        "CASE WHEN EXISTS (SELECT 1 FROM timeline WHERE exchange = mails.exchange AND step = '{REPLACEMENT_STEP}') \
         THEN 1 ELSE 0 END"
    )
}

impl Store {
    /// The ids of those mails that are marked as needing their sender's attention.
    pub(crate) async fn needing_attention(&self, mails: &[Mail]) -> Result<Vec<MailId>> {
        let placeholders: String = (1..=mails.len()).map(|index| format!(", ${index}")).collect();
        // Not `= 1`, which would let the planner scan the index of all marked mails.
        let query = format!("SELECT id FROM mails WHERE id IN (''{placeholders}) AND attention > 0");
        let query =
            mails.iter().fold(sqlx::query(AssertSqlSafe(query.as_str())), |query, mail| query.bind(&mail.id));
        self.database.fetch_all(query).await?.iter().map(|row| row.try_get("id")).collect()
    }

    /// Clears a mail's attention mark. If the mail has a verdict, its mailing row is marked as handled, so that a late
    /// report, which sets the mark again, does not have the letter printed twice.
    pub(crate) async fn dismiss(&self, id: &MailId) -> Result<()> {
        let update_row = format!(
            "UPDATE mailing_rows SET handled = 1 WHERE mail = $1 \
             AND EXISTS (SELECT 1 FROM mails WHERE id = $1 AND {HAS_VERDICT})"
        );
        for update in [update_row.as_str(), "UPDATE mails SET attention = 0 WHERE id = $1"] {
            self.database.execute(sqlx::query(AssertSqlSafe(update)).bind(id)).await?;
        }
        Ok(())
    }

    /// Marks a mail as handled because `replacement` was sent. It then needs no paper letter, even if it fails later.
    pub(crate) async fn record_replacement(&self, original: &Mail, replacement: &Mail) -> Result<()> {
        let insert_entry = "INSERT INTO timeline (exchange, step, happened, detail) SELECT exchange, $2, $3, $4 FROM \
                    mails WHERE id = $1 ON CONFLICT DO NOTHING";
        let select =
            sqlx::query("SELECT detail FROM timeline WHERE exchange = $1 AND step = $2 AND detail <> ''");
        let first_mail: MailId =
            match self.database.fetch_optional(select.bind(&original.exchange).bind(REPLACEMENT_STEP)).await?
            {
                Some(row) => row.try_get("detail")?,
                None => original.id.clone(),
            };
        let query = |text| sqlx::query(text).bind(original.id.clone());
        let statements = [
            query("UPDATE mails SET attention = 0 WHERE id = $1"),
            query(insert_entry)
                .bind(REPLACED_STEP)
                .bind(millis(replacement.created))
                .bind(replacement.id.clone()),
            sqlx::query(insert_entry)
                .bind(replacement.id.clone())
                .bind(REPLACEMENT_STEP)
                .bind(millis(replacement.created))
                .bind(first_mail.clone()),
        ];
        let change = self.database.transact(|connection| {
            Box::pin(async move {
                mailings::reopen_row(connection, &first_mail).await?;
                for statement in statements {
                    statement.execute(&mut *connection).await?;
                }
                Ok(())
            })
        });
        change.await
    }

    /// The replacements of these exchanges, the oldest first, each with the exchange of its original.
    pub(crate) async fn replacements(&self, exchanges: &[Exchange]) -> Result<Vec<(Exchange, Mail)>> {
        let query = format!(
            "SELECT exchange, detail FROM timeline WHERE exchange IN ({}) AND step = '{REPLACED_STEP}' \
             ORDER BY happened",
            placeholders(pad_to_power_of_two(exchanges).count())
        );
        let query = pad_to_power_of_two(exchanges)
            .fold(sqlx::query(AssertSqlSafe(query.as_str())), |query, exchange| query.bind(exchange));
        let mut replacements = Vec::new();
        for row in self.database.fetch_all(query).await? {
            if let Some(replacement) = self.mail(&row.try_get("detail")?).await? {
                replacements.push((row.try_get("exchange")?, replacement));
            }
        }
        Ok(replacements)
    }
}
