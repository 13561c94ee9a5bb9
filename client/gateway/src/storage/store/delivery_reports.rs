//! Reports about mails, kept until their mails are removed.

use fairpost::{Span, Timestamp};
use fairpost_common::text::sanitized_line;
use futures::future::BoxFuture;
use sqlx::any::AnyRow;
use sqlx::{AnyConnection, Row as _};

use super::database::Query;
use super::{Result, Store, millis, read_count, tasks, time};
use crate::model::{
    DeliveryReport, Event, EventTopic, Exchange, Mail, MailAction, MailId, Obstacle, Task, TimelineEntry,
    TimelineEventKind, without_secrets,
};

/// An attempt to answer that began before the deadline has failed by this long after it.
const MAX_ANSWER_DURATION: Span = Span::from_seconds(60);
const MAX_REASON_CHARS: usize = 300;
/// The limit on reports of one kind per mail, so that someone who knows its bounce address can't flood its sender.
const MAX_PER_KIND: u64 = 20;

const INSERT_REPORT: &str = "INSERT INTO reports (mail, id, kind, content, original, happened) \
                             VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT DO NOTHING";
const INSERT_ENTRY: &str = "INSERT INTO timeline (exchange, step, happened, detail) \
                            SELECT exchange, $2, $3, $4 FROM mails WHERE id = $1 ON CONFLICT DO NOTHING";
const INSERT_EVENT: &str = "INSERT INTO api_events (mail, stage, sender, domain, created) \
                            SELECT id, $2, lower(sender), domain, $3 FROM mails WHERE id = $1";

/// Stores a report, and returns whether it is new.
pub(super) type ReportInsertion =
    Box<dyn for<'c> FnOnce(&'c mut AnyConnection) -> BoxFuture<'c, Result<bool>> + Send>;

/// A report to be stored.
pub(crate) struct NewReport<'r> {
    pub(crate) report: DeliveryReport,
    /// Reports of one kind with the same key are duplicates.
    pub(crate) dedup_key: &'r [u8],
    /// The mail that carried it, if the sender is to get that.
    pub(crate) original_message: Option<&'r [u8]>,
    pub(crate) at: Timestamp,
    /// A task that follows from it, with its due time.
    pub(crate) follow_up: Option<(Task, Timestamp)>,
    /// Whether the sender is mailed no notification of its own.
    pub(crate) skips_notification: bool,
}

impl<'r> NewReport<'r> {
    pub(crate) fn new(report: DeliveryReport, dedup_key: &'r [u8]) -> Self {
        Self {
            report,
            dedup_key,
            original_message: None,
            at: fairpost::now(),
            follow_up: None,
            skips_notification: false,
        }
    }
}

impl Store {
    /// Stores a report, with the mail that carried it if the sender is to get that. Returns `false`, and changes
    /// nothing, for a duplicate or a report over the limit.
    ///
    /// # Errors
    ///
    /// When the database can't be written.
    pub(crate) async fn add_report(
        &self,
        mail: &MailId,
        report: &DeliveryReport,
        original_message: Option<&[u8]>,
    ) -> Result<bool> {
        self.store_report(
            mail,
            NewReport {
                original_message,
                ..NewReport::new(report.clone(), original_message.unwrap_or_default())
            },
        )
        .await
    }

    /// Reports that an attempt to answer a customer's open mail has failed. The same failure counts once an hour.
    pub(crate) async fn add_obstacle(
        &self,
        exchange: &Exchange,
        obstacle: Obstacle,
        reason: &str,
    ) -> Result<()> {
        let now = fairpost::now();
        let is_open = |mail: &Mail| mail.is_open() && now < mail.expires.plus(MAX_ANSWER_DURATION);
        if let Some(mail) = self.mail_by_exchange(exchange).await?.filter(is_open) {
            let reason = sanitized_line(&without_secrets(reason), MAX_REASON_CHARS);
            let dedup_key = format!("{} {reason}", now.distance(mail.created).millis() / 3_600_000);
            let report = NewReport::new(DeliveryReport::Blocked(obstacle, reason), dedup_key.as_bytes());
            self.store_report(&mail.id, report).await?;
        }
        Ok(())
    }

    /// Like `add_report`. One transaction adds the report to the timeline and the API's events, and queues the
    /// webhooks, the notification and the follow-up task.
    pub(crate) async fn store_report(&self, mail: &MailId, new_report: NewReport<'_>) -> Result<bool> {
        self.store_report_with(mail, new_report, Vec::new()).await
    }

    /// Like `store_report`, and runs `statements` in its transaction if the report is new.
    pub(super) async fn store_report_with(
        &self,
        mail: &MailId,
        new_report: NewReport<'_>,
        statements: Vec<Query<'static>>,
    ) -> Result<bool> {
        let is_new = self.database.transact(self.report_insertion(mail, new_report, statements)?).await?;
        self.wake_task_runner();
        Ok(is_new)
    }

    /// What `store_report_with` does, for another transaction.
    pub(super) fn report_insertion(
        &self,
        mail: &MailId,
        new_report: NewReport<'_>,
        statements: Vec<Query<'static>>,
    ) -> Result<ReportInsertion> {
        let NewReport { report, dedup_key, original_message, at, follow_up, skips_notification } = new_report;
        // Outages get no timeline entry, since the timeline reads them from their own table. They are exempt from the
        // limit on reports, since no outsider can cause them.
        let is_outage = report.is_about_outage();
        let mail = mail.to_owned();
        let id = report.id(Some(dedup_key));
        let (step, detail) = report.timeline_entry();
        let content = self.encrypt_json(&report)?;
        let original_message =
            original_message.map(|original_message| self.encrypt(original_message)).transpose()?;
        Ok(Box::new(move |connection| {
            Box::pin(async move {
                let query = |text: &'static str| sqlx::query(text).bind(mail.clone());
                let now = fairpost::now();
                let count = query("SELECT COUNT(*) AS number FROM reports WHERE mail = $1 AND kind = $2");
                let earlier_count =
                    read_count(&count.bind(report.kind()).fetch_all(&mut *connection).await?)?;
                let insert = query(INSERT_REPORT)
                    .bind(id.clone())
                    .bind(report.kind())
                    .bind(content)
                    .bind(original_message);
                if earlier_count >= MAX_PER_KIND && !is_outage
                    || insert.bind(millis(at)).execute(&mut *connection).await?.rows_affected() == 0
                {
                    return Ok(false);
                }
                for statement in statements {
                    statement.execute(&mut *connection).await?;
                }
                if !is_outage {
                    query(INSERT_ENTRY)
                        .bind(step.name())
                        .bind(millis(at))
                        .bind(detail)
                        .execute(&mut *connection)
                        .await?;
                }
                let topic = EventTopic::Report(id.clone()).name();
                query(INSERT_EVENT).bind(topic).bind(millis(now)).execute(&mut *connection).await?;
                if step.is_problem() {
                    let flag = "UPDATE mails SET attention = 1 \
                                WHERE id = $1 AND stage NOT IN ('accepted', 'withdrawn')";
                    query(flag).execute(&mut *connection).await?;
                }
                // Every invitation gets a report of its acceptance, which a restore can do without.
                if !is_outage && !matches!(report, DeliveryReport::Accepted { .. }) {
                    tasks::schedule_record_of_mail(connection, &mail).await?;
                }
                let mut new_tasks = Vec::new();
                if tasks::has_webhook(connection, &mail).await? {
                    new_tasks.push(MailAction::CallReport { report: id.clone() }.on(&mail));
                }
                let is_mailed = !skips_notification && (earlier_count == 0 || is_outage || !report.recurs());
                new_tasks.extend(is_mailed.then_some(MailAction::Report { report: id }.on(&mail)));
                tasks::insert(connection, &new_tasks, now).await?;
                if let Some((task, due_at)) = follow_up {
                    tasks::insert(connection, &[task], due_at).await?;
                }
                Ok(true)
            })
        }))
    }

    /// The event as the API and the webhooks show it; `None` if its report has been removed.
    pub(crate) async fn event(
        &self,
        mail: &Mail,
        topic: &EventTopic,
        recorded_at: Timestamp,
    ) -> Result<Option<Event>> {
        let id = match topic {
            EventTopic::Stage(stage) => return Ok(Some(Event::new(mail, *stage, recorded_at))),
            EventTopic::Report(id) => id,
        };
        let query = sqlx::query("SELECT kind, content, happened FROM reports WHERE mail = $1 AND id = $2");
        let Some(row) = self.database.fetch_optional(query.bind(&mail.id).bind(id)).await? else {
            return Ok(None);
        };
        let (step, detail) = self.read_report(&row)?.timeline_entry();
        Ok(Some(Event::of_report(
            mail,
            topic,
            &TimelineEntry { at: time(row.try_get("happened")?), step, detail },
        )))
    }

    /// A report, and the mail that carried it if that was kept.
    pub(crate) async fn report(
        &self,
        mail: &MailId,
        id: &str,
    ) -> Result<Option<(DeliveryReport, Option<Vec<u8>>)>> {
        let query = sqlx::query("SELECT kind, content, original FROM reports WHERE mail = $1 AND id = $2");
        let Some(row) = self.database.fetch_optional(query.bind(mail).bind(id)).await? else {
            return Ok(None);
        };
        let original_message: Option<Vec<u8>> = row.try_get("original")?;
        Ok(Some((
            self.read_report(&row)?,
            original_message.map(|original_message| self.decrypt(&original_message)).transpose()?,
        )))
    }

    /// All reports about a mail.
    pub(crate) async fn reports(&self, mail: &MailId) -> Result<Vec<DeliveryReport>> {
        let query =
            sqlx::query("SELECT kind, content FROM reports WHERE mail = $1 ORDER BY kind, id").bind(mail);
        self.database.fetch_all(query).await?.iter().map(|row| self.read_report(row)).collect()
    }

    fn read_report(&self, row: &AnyRow) -> Result<DeliveryReport> {
        if row.try_get::<&str, _>("kind")? == TimelineEventKind::LinkDisabled.name() {
            // Releases up to 0.8.0 stored an outage as this kind's content.
            return Ok(DeliveryReport::Blocked(Obstacle::LinkDisabled, String::new()));
        }
        self.decrypt_json(&row.try_get::<Vec<u8>, _>("content")?)
    }
}
