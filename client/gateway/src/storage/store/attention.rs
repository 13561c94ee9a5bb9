//! The mark on mails that need their sender's attention. A failure or a report sets it.

use sqlx::Row as _;

use super::{Result, Store};
use crate::model::Mail;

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
        let row = "UPDATE mailing_rows SET handled = 1 WHERE mail = $1 \
                   AND EXISTS (SELECT 1 FROM mails WHERE id = $1 AND stage NOT IN ('sealed', 'sent'))";
        for update in [row, "UPDATE mails SET attention = 0 WHERE id = $1"] {
            self.database.execute(sqlx::query(update).bind(id)).await?;
        }
        Ok(())
    }
}
