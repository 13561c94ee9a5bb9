//! Who is told of a mail's outcome besides its sender.

use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::{Result, Store};
use crate::model::mail_state::LACKS_VERDICT;
use crate::model::{MailAction, MailId, Stage, Task};

impl Store {
    /// The tasks that report a final stage to those who get a copy, and a withdrawal to the recipient.
    pub(super) async fn notice_tasks(&self, id: &MailId, stage: Stage) -> Result<Vec<Task>> {
        let Some(mail) = self.mail(id).await? else { return Ok(Vec::new()) };
        let copies = (0..mail.copy_to().len()).map(|number| MailAction::NotifyCopy { number }.on(id));
        let has_notice = stage == Stage::Withdrawn && mail.options.withdrawal_notice.is_some();
        Ok(copies.chain(has_notice.then(|| MailAction::NotifyWithdrawal.on(id))).collect())
    }

    /// Notes that the recipient of an open mail is to be told if it is withdrawn.
    pub(crate) async fn set_withdrawal_notice(&self, id: &MailId, reason: &str) -> Result<()> {
        let query = sqlx::query("SELECT options FROM mails WHERE id = $1").bind(id);
        let Some(row) = self.database.fetch_optional(query).await? else { return Ok(()) };
        // Parse the options as plain JSON, so that a newer version's fields are preserved.
        let mut options: serde_json::Map<_, _> = match row.try_get::<Option<Vec<u8>>, _>("options")? {
            Some(encrypted) => self.decrypt_json(&encrypted)?,
            None => serde_json::Map::new(),
        };
        options.insert("withdrawal_notice".to_owned(), reason.into());
        let update = format!("UPDATE mails SET options = $2 WHERE id = $1 AND {LACKS_VERDICT}");
        self.database
            .execute(sqlx::query(AssertSqlSafe(update.as_str())).bind(id).bind(self.encrypt_json(&options)?))
            .await
            .map(drop)
    }
}
