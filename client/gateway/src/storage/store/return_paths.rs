//! What was sent with each return path. Only the first invitation's id, which is the mail's, is known to both parties.

use std::sync::LazyLock;

use fairpost::Timestamp;
use sqlx::Row as _;

use super::{Result, Store, millis, time};
use crate::model::{Attempt, Exchange, Mail, MailId, Purpose, random_id};

/// The meaning of a return path.
pub(crate) struct SentMail {
    pub(crate) mail: Mail,
    pub(crate) purpose: Purpose,
    /// The secret ENVID (RFC 3461) with which it was submitted.
    pub(crate) envelope_id: Option<String>,
    /// When it was first offered to the relay, if it is an invitation.
    pub(crate) offered_at: Option<Timestamp>,
}

impl Store {
    /// Registers a return path before it is used, and returns its ENVID. `None` for another provider's mail.
    pub(crate) async fn add_return_path(
        &self,
        id: &str,
        exchange: &Exchange,
        purpose: Purpose,
    ) -> Result<Option<String>> {
        let query = "INSERT INTO return_paths (id, mail, purpose, envelope_id) SELECT $1, id, $3, $4 FROM mails \
                     WHERE exchange = $2 ON CONFLICT (id) DO UPDATE SET purpose = $3 RETURNING envelope_id";
        let query = sqlx::query(query).bind(id.to_owned()).bind(exchange.to_owned());
        let query = query.bind(purpose.name()).bind(random_id());
        self.database.commit_returning(query).await?.map(|row| row.try_get("envelope_id")).transpose()
    }

    /// Like `add_return_path`, for a message with the recipient's link. `None` if the mail no longer awaits him. With
    /// `submitted_at`, the invitation counts as [possibly sent](super::doubts) until `clear_rejected_submission` is
    /// called.
    pub(crate) async fn record_relay_submission(
        &self,
        id: &str,
        mail: &Mail,
        purpose: Purpose,
        submitted_at: Option<Timestamp>,
    ) -> Result<Option<String>> {
        static INSERT: LazyLock<String> = LazyLock::new(|| {
            format!(
                "INSERT INTO return_paths (id, mail, purpose, envelope_id, offered) SELECT $1, id, $3, $4, $5 \
                 FROM mails WHERE id = $2 AND {} ON CONFLICT (id) \
                 DO UPDATE SET purpose = $3, offered = COALESCE(return_paths.offered, $5) RETURNING envelope_id",
                Mail::awaits_recipient_sql()
            )
        });
        let query = sqlx::query(INSERT.as_str()).bind(id.to_owned()).bind(mail.id.clone());
        let query = query.bind(purpose.name()).bind(random_id()).bind(submitted_at.map(millis));
        self.database.commit_returning(query).await?.map(|row| row.try_get("envelope_id")).transpose()
    }

    /// Records that the relay has not accepted the submission of this time. An earlier one stays possibly sent.
    pub(crate) async fn clear_rejected_submission(&self, id: &str, submitted_at: Timestamp) -> Result<()> {
        let update = sqlx::query("UPDATE return_paths SET offered = NULL WHERE id = $1 AND offered = $2");
        self.database.commit_statement(update.bind(id.to_owned()).bind(millis(submitted_at))).await
    }

    /// Whether the gateway has sent anything with this return path.
    pub(crate) async fn knows_return_path(&self, id: &str) -> Result<bool> {
        let query = "SELECT 1 FROM return_paths WHERE id = $1 UNION ALL SELECT 1 FROM mails WHERE id = $1 \
                     UNION ALL SELECT 1 FROM one_time_codes WHERE return_id = $1";
        Ok(self.database.fetch_optional(sqlx::query(query).bind(id)).await?.is_some())
    }

    /// What was sent with this return path, unless its mail has been archived or removed.
    pub(crate) async fn mail_by_return_path(&self, id: &str) -> Result<Option<SentMail>> {
        let query = sqlx::query(select!(return_paths, "WHERE id = $1")).bind(id);
        let (mail, purpose, envelope_id, offered_at) = match self.database.fetch_optional(query).await? {
            Some(row) => (
                row.try_get("mail")?,
                Purpose::from_name(row.try_get("purpose")?),
                row.try_get("envelope_id")?,
                row.try_get::<Option<i64>, _>("offered")?.map(time),
            ),
            // Earlier versions registered no return paths, and used the mail's id.
            None => (MailId::new(id), Some(Purpose::Invitation(Attempt::default())), None, None),
        };
        let mail = self.mail(&mail).await?.filter(|mail| !mail.is_archived);
        Ok(mail.zip(purpose).map(|(mail, purpose)| SentMail { mail, purpose, envelope_id, offered_at }))
    }
}
