//! The mark on mails that need their sender's attention. A failure or a report sets it. A user clears it, also
//! by sending a replacement, unless the mail can still be accepted.

use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::{Result, Store, mailings, millis, pad_to_power_of_two, placeholders};
use crate::model::mail_state::HAS_VERDICT;
use crate::model::{Exchange, Mail, MailId};

/// The step in `timeline` whose detail is the id of the mail's replacement. [`Store::timeline`] skips it.
pub(super) const REPLACED_STEP: &str = "replaced";
/// The step that marks that replacement. Its detail is the id of the first mail in the chain; 0.8.0 left it empty.
const REPLACEMENT_STEP: &str = "replacement";

fn has_step_sql(step: &str) -> String {
    format!("EXISTS (SELECT 1 FROM timeline WHERE exchange = mails.exchange AND step = '{step}')")
}

/// The SQL value of `attention` for a withdrawn mail: 1 if it is the last replacement, whose original is no longer
/// marked.
pub(super) fn after_withdrawal_sql() -> String {
    let [is_replacement, is_replaced] = [REPLACEMENT_STEP, REPLACED_STEP].map(has_step_sql);
    format!("CASE WHEN {is_replacement} AND NOT {is_replaced} THEN 1 ELSE 0 END")
}

/// The SQL value of `attention` for an accepted mail: 1 if it was replaced, since the wrong person may have read it.
pub(super) fn after_acceptance_sql() -> String {
    format!("CASE WHEN {} THEN 1 ELSE 0 END", has_step_sql(REPLACED_STEP))
}

impl Store {
    #[cfg(test)]
    pub(crate) async fn needing_attention(&self, mails: &[Mail]) -> Result<Vec<MailId>> {
        let statuses = self.statuses(mails).await?;
        Ok(mails
            .iter()
            .filter(|mail| statuses.of(mail).needs_attention)
            .map(|mail| mail.id.clone())
            .collect())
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

    /// Records that `replacement` was sent in a mail's place. That mail then needs no paper letter, even if it fails
    /// later. It keeps its attention mark while it is open, and gets one if it was accepted meanwhile.
    pub(crate) async fn record_replacement(&self, original: &Mail, replacement: &Mail) -> Result<()> {
        let insert_entry = "INSERT INTO timeline (exchange, step, happened, detail) SELECT exchange, $2, $3, $4 FROM \
                    mails WHERE id = $1 ON CONFLICT DO NOTHING";
        let first_mail = self.first_replaced_mail(original).await?.unwrap_or_else(|| original.id.clone());
        let query = |text| sqlx::query(text).bind(original.id.clone());
        let statements = [
            query(
                "UPDATE mails SET attention = CASE WHEN stage = 'accepted' THEN 1 \
                 WHEN stage IN ('sealed', 'sent') AND undecidable IS NULL THEN attention \
                 ELSE 0 END WHERE id = $1",
            ),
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

    /// The first mail of the chain in which this one is a replacement.
    pub(crate) async fn first_replaced_mail(&self, mail: &Mail) -> Result<Option<MailId>> {
        let select =
            sqlx::query("SELECT detail FROM timeline WHERE exchange = $1 AND step = $2 AND detail <> ''");
        let row = self.database.fetch_optional(select.bind(&mail.exchange).bind(REPLACEMENT_STEP)).await?;
        row.map(|row| row.try_get("detail")).transpose()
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
