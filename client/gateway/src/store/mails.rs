//! Certified mails as their senders see them.

use fairpost::{Protocol, Timestamp};
use sqlx::any::AnyRow;
use sqlx::{AnyConnection, Row as _};

use super::{Store, address, deliveries, millis, protocol, tasks, time, unreadable};
use crate::model::{Delivery, Mail, Owner, Stage, Task, domain};

impl Store {
    /// Stores a mail that was sealed, and what is to be done with it. Gives `false`, and changes nothing, if a mail with its fingerprint is there
    /// already.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn add_mail(&self, mail: &Mail, tasks: &[Task]) -> sqlx::Result<bool> {
        self.add_mail_for(mail, None, tasks).await
    }

    /// The same for a mail that its recipient picks up here.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn add_mail_for(
        &self,
        mail: &Mail,
        delivery: Option<&Delivery>,
        tasks: &[Task],
    ) -> sqlx::Result<bool> {
        let (mail, delivery, tasks) = (mail.clone(), delivery.cloned(), tasks.to_owned());
        let subject = self.encrypt(mail.subject.as_bytes())?;
        let change = self.database.change(|connection| {
            Box::pin(async move {
                let is_new = insert(connection, &mail, subject).await?;
                if is_new {
                    if let Some(delivery) = delivery {
                        deliveries::insert(connection, &delivery).await?;
                    }
                    tasks::insert(connection, &tasks, fairpost::now()).await?;
                }
                Ok(is_new)
            })
        });
        let is_new = change.await?;
        self.announce_task();
        Ok(is_new)
    }

    /// The mail with this id.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn mail(&self, id: &str) -> sqlx::Result<Option<Mail>> {
        self.mail_where("SELECT * FROM mails WHERE id = $1", id).await
    }

    /// The mails with these ids, in no order.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn mails_by_id(&self, ids: &[&str]) -> sqlx::Result<Vec<Mail>> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let places: Vec<String> = (1..=ids.len()).map(|place| format!("${place}")).collect();
        let query = format!("SELECT * FROM mails WHERE id IN ({})", places.join(", "));
        let query = ids.iter().fold(sqlx::query(&query), |query, id| query.bind(*id));
        self.fetch_mails(query).await
    }

    /// The mail with this fingerprint.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn mail_by_fingerprint(&self, fingerprint: &str) -> sqlx::Result<Option<Mail>> {
        self.mail_where("SELECT * FROM mails WHERE fingerprint = $1", fingerprint).await
    }

    /// The mail of this exchange.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn mail_by_exchange(&self, exchange: &str) -> sqlx::Result<Option<Mail>> {
        self.mail_where("SELECT * FROM mails WHERE exchange = $1", exchange).await
    }

    async fn mail_where(&self, query: &'static str, value: &str) -> sqlx::Result<Option<Mail>> {
        Ok(self.fetch_mails(sqlx::query(query).bind(value)).await?.pop())
    }

    /// An owner's mails, the newest first: `limit` of those whose time and id come before `before`.
    pub(crate) async fn mails_of(
        &self,
        owner: &Owner,
        stage: Option<Stage>,
        before: (i64, String),
        limit: u32,
    ) -> sqlx::Result<Vec<Mail>> {
        let column = match owner {
            Owner::Address(_) => "lower(sender)",
            Owner::Domain(_) => "domain",
        };
        let query = format!(
            "SELECT * FROM mails WHERE {column} = $1 AND (created, id) < ($2, $3) AND (stage = $4 OR $4 = '') \
             ORDER BY created DESC, id DESC LIMIT $5"
        );
        let query =
            sqlx::query(&query).bind(owner.to_string().to_ascii_lowercase()).bind(before.0).bind(before.1);
        self.fetch_mails(query.bind(stage.map_or("", Stage::name)).bind(i64::from(limit))).await
    }

    /// Records why a mail could not be delivered, and has it withdrawn. Returns `false`, and changes nothing, if the
    /// mail has reached its end.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub async fn mark_undeliverable(&self, id: &str, reason: &str) -> sqlx::Result<bool> {
        let update =
            sqlx::query("UPDATE mails SET detail = $2 WHERE id = $1 AND stage IN ('sealed', 'sent')");
        let update = update.bind(id.to_owned()).bind(reason.to_owned());
        let withdraw = [Task::Withdraw { mail: id.to_owned() }];
        let change = self.database.change(|connection| {
            Box::pin(async move {
                let is_open = update.execute(&mut *connection).await?.rows_affected() > 0;
                if is_open {
                    tasks::insert(connection, &withdraw, fairpost::now()).await?;
                }
                Ok(is_open)
            })
        });
        let is_open = change.await?;
        self.announce_task();
        Ok(is_open)
    }

    pub(super) async fn fetch_mails(&self, query: super::database::Query<'_>) -> sqlx::Result<Vec<Mail>> {
        let rows = self.database.fetch_all(query).await?;
        rows.iter().map(|row| Ok(Mail { subject: self.subject(row)?, ..without_subject(row)? })).collect()
    }

    fn subject(&self, row: &AnyRow) -> sqlx::Result<String> {
        let Some(encrypted) = row.try_get::<Option<Vec<u8>>, _>("encrypted_subject")? else {
            return row.try_get("plain_subject");
        };
        // One row that no key opens must not stop the tasks and lists that it is fetched with.
        let subject = self.decrypt(&encrypted).unwrap_or_else(|error| {
            tracing::error!(mail = row.try_get::<&str, _>("id").ok(), %error, "a subject can't be decrypted");
            Vec::new()
        });
        Ok(String::from_utf8_lossy(&subject).into_owned())
    }
}

/// Stores a mail, unless one with its fingerprint is there.
async fn insert(connection: &mut AnyConnection, mail: &Mail, subject: Vec<u8>) -> sqlx::Result<bool> {
    let added = sqlx::query(
        "INSERT INTO mails (id, fingerprint, sender, recipient, encrypted_subject, message_id, language, cluster, \
         exchange, protocol, created, expires, stage, detail, domain, plain_subject) \
         VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, '') ON CONFLICT DO NOTHING",
    )
    .bind(&mail.id)
    .bind(&mail.fingerprint)
    .bind(mail.sender.as_str())
    .bind(mail.recipient.as_str())
    .bind(subject)
    .bind(&mail.message_id)
    .bind(&mail.language)
    .bind(&mail.cluster)
    .bind(&mail.exchange)
    .bind(i64::from(mail.protocol.code()))
    .bind(millis(mail.created))
    .bind(millis(mail.expires))
    .bind(mail.stage.name())
    .bind(&mail.detail)
    .bind(domain(&mail.sender));
    Ok(added.execute(connection).await?.rows_affected() > 0)
}

/// Brings a mail to a later stage. Gives how it is locked, and until when it can be accepted; none if it is there already, or at its end.
pub(super) async fn advance(
    connection: &mut AnyConnection,
    id: &str,
    stage: Stage,
    decided: Option<Timestamp>,
) -> sqlx::Result<Option<(Protocol, Timestamp)>> {
    let from = if stage == Stage::Sent { "('sealed')" } else { "('sealed', 'sent')" };
    let query = format!(
        "UPDATE mails SET stage = $2, decided = $3 WHERE id = $1 AND stage IN {from} RETURNING protocol, expires"
    );
    let changed = sqlx::query(&query).bind(id).bind(stage.name()).bind(decided.map(millis));
    let row = changed.fetch_optional(connection).await?;
    row.map(|row| Ok((protocol(&row, "protocol")?, time(row.try_get("expires")?)))).transpose()
}

/// Reads a row of `mails`, of any schema version. The subject is left empty.
pub(super) fn without_subject(row: &AnyRow) -> sqlx::Result<Mail> {
    let decided: Option<i64> = row.try_get("decided")?;
    Ok(Mail {
        id: row.try_get("id")?,
        fingerprint: row.try_get("fingerprint")?,
        sender: address(row, "sender")?,
        recipient: address(row, "recipient")?,
        subject: String::new(),
        message_id: row.try_get("message_id")?,
        language: row.try_get("language")?,
        cluster: row.try_get("cluster")?,
        exchange: row.try_get("exchange")?,
        protocol: protocol(row, "protocol")?,
        created: time(row.try_get("created")?),
        expires: time(row.try_get("expires")?),
        stage: Stage::from_name(row.try_get("stage")?).ok_or_else(|| unreadable("stage"))?,
        decided: decided.map(time),
        detail: row.try_get("detail")?,
    })
}
