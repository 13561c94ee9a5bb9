//! Certified mails as their senders see them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fairpost::{Span, Timestamp};
use sha2::{Digest as _, Sha256};
use sqlx::AssertSqlSafe;
use sqlx::any::AnyRow;
use sqlx::{AnyConnection, Row as _};

use super::columns::MAIL_COLUMNS;
use super::{
    Store, address, decode_error, evidence, mails_for_pickup, millis, pad_to_power_of_two, placeholders,
    protocol, tasks, time, usage,
};
use crate::model::mail_state::LACKS_VERDICT;
use crate::model::{
    Exchange, ExchangeAction, Mail, MailAction, MailForPickup, MailId, MailOptions, SecondFactor, Stage,
    Task, TimelineEventKind, domain,
};

/// The invitation's task writes a mail's first record. If that task has to wait for longer than this, another one does.
const RECORD_DELAY: Span = Span::from_seconds(2);

/// Why a mail's rows could not be added.
#[derive(Debug)]
pub(crate) struct FailedInsert {
    pub(crate) error: sqlx::Error,
    /// Whether the commit has failed or gone unanswered, and so may have taken effect.
    pub(crate) may_be_stored: bool,
}

impl Store {
    #[cfg(test)]
    pub(crate) async fn add_mail(&self, mail: &Mail, tasks: &[Task]) -> sqlx::Result<bool> {
        self.add_mail_for(mail, None, tasks).await
    }

    #[cfg(test)]
    pub(crate) async fn add_mail_for(
        &self,
        mail: &Mail,
        delivery: Option<&MailForPickup>,
        tasks: &[Task],
    ) -> sqlx::Result<bool> {
        self.add_sealed_mail(mail, None, delivery, tasks).await.map_err(|failure| failure.error)
    }

    /// Stores a sealed mail with its tasks, a copy of its header, and the `delivery` if the recipient picks it up here.
    /// Returns `false`, and changes nothing, if a mail with its fingerprint exists.
    pub(crate) async fn add_sealed_mail(
        &self,
        mail: &Mail,
        header: Option<&[u8]>,
        delivery: Option<&MailForPickup>,
        tasks: &[Task],
    ) -> Result<bool, FailedInsert> {
        let is_committing = Arc::new(AtomicBool::new(false));
        let result = self.insert_sealed_mail(mail, header, delivery, tasks, Arc::clone(&is_committing)).await;
        self.wake_task_runner();
        result.map_err(|error| FailedInsert { error, may_be_stored: is_committing.load(Ordering::SeqCst) })
    }

    /// Sets `is_committing` once all statements for a new mail have succeeded, so that only the commit remains.
    async fn insert_sealed_mail(
        &self,
        mail: &Mail,
        header: Option<&[u8]>,
        delivery: Option<&MailForPickup>,
        tasks: &[Task],
        is_committing: Arc<AtomicBool>,
    ) -> sqlx::Result<bool> {
        let header = header.map(|header| self.insert_sealed_header(&mail.exchange, header)).transpose()?;
        let (mail, delivery, tasks) = (mail.clone(), delivery.cloned(), tasks.to_owned());
        let subject = self.encrypt(mail.subject.as_bytes())?;
        let options = serde_json::to_vec(&mail.options).map_err(|error| sqlx::Error::Encode(error.into()))?;
        let options = (mail.options
            != MailOptions { opening_days: mail.options.opening_days, ..MailOptions::default() })
        .then(|| self.encrypt(&options))
        .transpose()?;
        let change = self.database.transact(|connection| {
            Box::pin(async move {
                let is_new = super::mailings::claim_row(connection, &mail).await?
                    && insert(connection, &mail, subject, options).await?;
                if is_new {
                    let now = fairpost::now();
                    let mut scheduled_tasks: Vec<_> = tasks.into_iter().map(|task| (task, now)).collect();
                    if let Some(header) = header {
                        header.execute(&mut *connection).await?;
                        scheduled_tasks
                            .push((ExchangeAction::Record.on(&mail.exchange), now.plus(RECORD_DELAY)));
                    }
                    if let Some(delivery) = delivery {
                        mails_for_pickup::insert(connection, &delivery).await?;
                    }
                    for (number, delay) in mail.options.reminders.iter().enumerate() {
                        let remind = MailAction::Remind { number }.on(&mail.id);
                        scheduled_tasks.push((remind, mail.created.plus(delay.span())));
                    }
                    tasks::schedule(connection, &scheduled_tasks).await?;
                    usage::increment(connection, &mail.sender, mail.created, 1, 0).await?;
                }
                is_committing.store(is_new, Ordering::SeqCst);
                Ok(is_new)
            })
        });
        change.await
    }

    /// The mail with this id.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub(crate) async fn mail(&self, id: &MailId) -> sqlx::Result<Option<Mail>> {
        self.mail_where(select!(mails, "WHERE id = $1"), id.as_str()).await
    }

    /// The mails with these ids, in no order.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub(crate) async fn mails_by_id(&self, ids: &[&MailId]) -> sqlx::Result<Vec<Mail>> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let query = format!(
            "SELECT {MAIL_COLUMNS} FROM mails WHERE id IN ({})",
            placeholders(pad_to_power_of_two(ids).count())
        );
        let query = pad_to_power_of_two(ids)
            .fold(sqlx::query(AssertSqlSafe(query.as_str())), |query, id| query.bind(*id));
        self.fetch_mails(query).await
    }

    /// The mail with this fingerprint.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub(crate) async fn mail_by_fingerprint(&self, fingerprint: &str) -> sqlx::Result<Option<Mail>> {
        self.mail_where(select!(mails, "WHERE fingerprint = $1"), fingerprint).await
    }

    /// The mail of this exchange.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub(crate) async fn mail_by_exchange(&self, exchange: &Exchange) -> sqlx::Result<Option<Mail>> {
        self.mail_where(select!(mails, "WHERE exchange = $1"), exchange.as_str()).await
    }

    async fn mail_where(&self, query: &'static str, value: &str) -> sqlx::Result<Option<Mail>> {
        Ok(self.fetch_mails(sqlx::query(query).bind(value)).await?.pop())
    }

    /// Records why a mail could not be delivered, and queues its withdrawal. Returns `false`, and changes nothing, if
    /// the mail has reached a final stage.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub(crate) async fn mark_undeliverable(&self, id: &MailId, reason: &str) -> sqlx::Result<bool> {
        let update =
            format!("UPDATE mails SET bounce = $2 WHERE id = $1 AND {LACKS_VERDICT} RETURNING exchange");
        let (id, reason) = (id.to_owned(), reason.to_owned());
        let change = self.database.transact(|connection| {
            Box::pin(async move {
                let update = sqlx::query(AssertSqlSafe(update.as_str())).bind(&id).bind(&reason);
                let Some(row) = update.fetch_optional(&mut *connection).await? else { return Ok(false) };
                evidence::insert_timeline_entry(
                    connection,
                    &row.try_get("exchange")?,
                    TimelineEventKind::Bounced,
                    &reason,
                    fairpost::now(),
                )
                .await?;
                tasks::insert(connection, &[MailAction::Withdraw.on(&id)], fairpost::now()).await?;
                tasks::schedule_record(connection, &row.try_get("exchange")?).await?;
                Ok(true)
            })
        });
        let is_open = change.await?;
        self.wake_task_runner();
        Ok(is_open)
    }

    pub(super) async fn fetch_mails(&self, query: super::database::Query<'_>) -> sqlx::Result<Vec<Mail>> {
        let rows = self.database.fetch_all(query).await?;
        rows.iter()
            .map(|row| {
                let opening_days = row.try_get::<Option<i64>, _>("opening_days")?;
                let opening_days = opening_days.and_then(|days| days.try_into().ok());
                let options = MailOptions { opening_days, ..self.read_options(row)? };
                Ok(Mail { subject: self.read_subject(row)?, options, ..read_without_subject(row)? })
            })
            .collect()
    }

    pub(super) fn read_options(&self, row: &AnyRow) -> sqlx::Result<MailOptions> {
        let Some(encrypted) = row.try_get::<Option<Vec<u8>>, _>("options")? else {
            return Ok(MailOptions::default());
        };
        let options = self.decrypt(&encrypted).ok().and_then(|json| serde_json::from_slice(&json).ok());
        Ok(options.unwrap_or_else(|| {
            tracing::error!(mail = row.try_get::<&str, _>("id").ok(), "a mail's options can't be decrypted");
            // The lost options may have required a second factor, so fail closed with a random passphrase.
            let factor =
                SecondFactor::Passphrase { passphrase: crate::model::random_id(), is_generated: false };
            MailOptions { factor: Some(factor), ..MailOptions::default() }
        }))
    }

    fn read_subject(&self, row: &AnyRow) -> sqlx::Result<String> {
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

/// Stores a mail, unless one with its fingerprint is there. `kept_until` is the end of its domain's own retention
/// period.
async fn insert(
    connection: &mut AnyConnection,
    mail: &Mail,
    subject: Vec<u8>,
    options: Option<Vec<u8>>,
) -> sqlx::Result<bool> {
    let query = sqlx::query(
        "INSERT INTO mails (id, fingerprint, sender, recipient, encrypted_subject, message_id, language, cluster, \
         exchange, protocol, created, expires, stage, bounce, domain, plain_subject, options, reference_hash, \
         opening_days, opening_expires, opening_unmailed, kept_until) \
         VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, '', $16, $17, $18, $19, 1, \
         $20) ON CONFLICT DO NOTHING",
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
    .bind(mail.bounce.as_deref())
    .bind(domain(&mail.sender))
    .bind(options)
    .bind(
        mail.options
            .reference
            .as_deref()
            .map(reference_hash)
            .or_else(|| super::references::placeholder_hash(&mail.options)),
    )
    .bind(mail.options.opening_days.map(i64::from))
    .bind(i64::from(mail.options.opening_days.is_some()))
    .bind(mail.options.keep_days.map_or(0, |days| millis(mail.expires) + i64::from(days) * 86_400_000));
    Ok(query.execute(connection).await?.rows_affected() > 0)
}

/// References are looked up by this hash, so that the database does not have them in the clear.
pub(super) fn reference_hash(reference: &str) -> String {
    hex::encode(Sha256::digest(reference))
}

/// Advances a mail to a later stage, and records an event. Returns the mail without subject and options; `None` if it
/// is already at that stage or at a final one.
pub(super) async fn advance_stage(
    connection: &mut AnyConnection,
    id: &MailId,
    stage: Stage,
    at: Option<Timestamp>,
) -> sqlx::Result<Option<Mail>> {
    let stage_filter = if stage == Stage::Sent { "stage = 'sealed'" } else { LACKS_VERDICT };
    let attention = match stage {
        Stage::Sealed | Stage::Sent => "attention",
        Stage::Accepted => &super::attention::after_acceptance_sql(),
        Stage::Withdrawn => &super::attention::after_withdrawal_sql(),
        Stage::Refused | Stage::Expired | Stage::Undeliverable => "1",
    };
    let query = format!(
        "UPDATE mails SET stage = $2, decided = $3, attention = {attention} WHERE id = $1 AND {stage_filter} \
         RETURNING {MAIL_COLUMNS}"
    );
    let update = sqlx::query(AssertSqlSafe(query.as_str()))
        .bind(id)
        .bind(stage.name())
        .bind(at.filter(|_| stage.is_end()).map(millis));
    let Some(row) = update.fetch_optional(&mut *connection).await? else { return Ok(None) };
    let mail = read_without_subject(&row)?;
    let event = sqlx::query(
        "INSERT INTO api_events (mail, stage, sender, domain, created) VALUES ($1, $2, $3, $4, $5)",
    );
    let event = event.bind(id).bind(stage.name()).bind(mail.sender.as_str().to_ascii_lowercase());
    event.bind(domain(&mail.sender)).bind(millis(fairpost::now())).execute(&mut *connection).await?;
    if stage == Stage::Sent {
        let invited_at = at.unwrap_or_else(fairpost::now);
        evidence::insert_timeline_entry(
            connection,
            &mail.exchange,
            TimelineEventKind::Invited,
            "",
            invited_at,
        )
        .await?;
    }
    Ok(Some(mail))
}

/// Reads a row of `mails`, of any schema version. Subject and options are left empty.
pub(super) fn read_without_subject(row: &AnyRow) -> sqlx::Result<Mail> {
    let decided: Option<i64> = row.try_get("decided")?;
    let optional_column = |column| match row.try_get::<Option<i64>, _>(column) {
        Err(sqlx::Error::ColumnNotFound(_)) => Ok(None),
        value => value,
    };
    // `status` does not migrate, and before schema 23 the column had another name.
    let bounce: Option<String> = row.try_get("bounce").or_else(|_| row.try_get("detail"))?;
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
        stage: Stage::from_name(row.try_get("stage")?).ok_or_else(|| decode_error("stage"))?,
        decided: decided.map(time),
        bounce: bounce.filter(|reason| !reason.is_empty()),
        posted: optional_column("posted")?.map(time),
        is_archived: optional_column("archived")? == Some(1),
        undecidable: optional_column("undecidable")?.map(time),
        is_link_disabled: optional_column("link_disabled")? == Some(1),
        is_account_closed: optional_column("closings")? > Some(0),
        options: MailOptions::default(),
    })
}
