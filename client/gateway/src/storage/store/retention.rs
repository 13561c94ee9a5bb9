//! Removes mails some time after their deadline, or archives them, which keeps only their evidence. An open mail is
//! kept regardless of its age, but an undecidable one is not. What the recipient's register still needs stays: see
//! `received_retention.rs`.

use std::sync::LazyLock;

use fairpost::{Span, Timestamp};

use super::columns::MAIL_COLUMNS;
use super::erasures::NOBODY;
use super::holds::is_not_held_sql;
use super::{Store, millis};
use crate::common::concurrently;
use crate::model::mail_state::HAS_VERDICT;
use crate::model::retention::NOTICE_PERIOD;
use crate::model::task::family::{CERTIFICATE, NOTIFY, REPORT};
use crate::model::{EventTopic, Mail, MailForPickup, Stage, TimelineEventKind};

/// How many mails are removed per batch, so that others can write in between.
pub(super) const BATCH_SIZE: i64 = 100;
/// How much longer a mail is kept while its final notification is pending.
const NOTIFICATION_GRACE: Span = Span::from_seconds(365 * 86_400);

/// The SQL condition for mails that are no longer open, with a deadline before `$1`; if their last notification is
/// pending, before `$2`. An undecidable mail must have been marked before `$5`, even if its proof has come since.
/// `held_until` is 0 unless the domain's own retention period still runs.
fn is_past_retention_sql() -> String {
    let undecidable = super::undecidable::UNDECIDABLE_REPORT.id(None);
    let is_not_held = is_not_held_sql("mails");
    format!(
        "held_until = 0 AND expires < $1 AND {is_not_held} AND COALESCE(undecidable < $5, {HAS_VERDICT}) \
         AND (expires < $2 OR NOT EXISTS (SELECT 1 FROM tasks WHERE name IN ({}, {}, {})))",
        NOTIFY.name_sql(&["mails.id", "mails.stage"]),
        NOTIFY.name_sql(&["mails.id", &format!("'{CERTIFICATE}'")]),
        REPORT.name_sql(&["mails.id", &format!("'{undecidable}'")])
    )
}

impl Store {
    /// Clears the end of a domain's own retention period (`held_until`) where it has passed, so that the provider's
    /// period applies.
    pub(crate) async fn end_domain_retention(&self, now: Timestamp) -> sqlx::Result<()> {
        let update = "UPDATE mails SET held_until = 0 WHERE id IN \
                      (SELECT id FROM mails WHERE held_until > 0 AND held_until < $1 LIMIT $2)";
        while self.database.execute(sqlx::query(update).bind(millis(now)).bind(BATCH_SIZE)).await? > 0 {}
        Ok(())
    }

    /// Removes the mails whose deadline was before this time, with their evidence, and returns their number.
    #[cfg(test)]
    pub(crate) async fn remove_old(&self, cutoff: Timestamp) -> anyhow::Result<usize> {
        self.remove_old_at(cutoff, fairpost::now()).await
    }

    pub(crate) async fn remove_old_at(&self, cutoff: Timestamp, now: Timestamp) -> anyhow::Result<usize> {
        let mut removed = 0;
        loop {
            let mails = self.old_mails("", cutoff, now, 0).await?;
            if mails.is_empty() {
                self.remove_old_journal_entries(cutoff).await?;
                return Ok(removed + self.remove_old_received(cutoff, now).await?);
            }
            self.database.expect_known_schema().await?;
            concurrently::try_map(&mails, |mail| self.remove_mail(mail)).await?;
            removed += mails.len();
        }
    }

    /// Extends the period of existing openings to `days`, or without one to that of the other content. This is stored
    /// with each mail, so that a gateway with a shorter period deletes none of them.
    pub(crate) async fn prolong_openings(&self, days: Option<u32>) -> sqlx::Result<()> {
        let update = "UPDATE mails SET opening_days = $1, opening_expires = $2 WHERE id IN (SELECT id FROM mails \
                      WHERE opening_expires = 1 AND archived = 0 AND opening_days < $3 LIMIT 10000)";
        let days = days.map(i64::from);
        let query =
            || sqlx::query(update).bind(days).bind(i64::from(days.is_some())).bind(days.unwrap_or(i64::MAX));
        while self.database.execute(query()).await? > 0 {}
        Ok(())
    }

    /// One batch of the mails whose opening's period, which is at least `days`, has ended. A period of 0 days ends with
    /// the first notification, and none ends while a notification that may need the opening is pending.
    pub(crate) async fn mails_with_old_openings(&self, now: Timestamp, days: u32) -> sqlx::Result<Vec<Mail>> {
        // No period begins before this indexed time, so openings that can't be due are not read.
        let indexed_time = "CASE WHEN opening_from_outcome = 1 THEN decided ELSE created END";
        let bound = if days == 0 { "created" } else { indexed_time };
        // An earlier release has promised to keep an opening whose mailed copy has bounced.
        let has_bounced = format!(
            "opening_unmailed = 0 AND EXISTS (SELECT 1 FROM timeline WHERE timeline.exchange = mails.exchange \
             AND step = '{}')",
            TimelineEventKind::NotificationBounced.name()
        );
        let query = format!(
            "SELECT {MAIL_COLUMNS} FROM mails WHERE opening_expires = 1 AND archived = 0 \
             AND {bound} < $1 - $3 * 86400000 AND (opening_days = 0 OR decided + opening_days * 86400000 < $1) \
             AND stage <> 'sealed' AND NOT ({has_bounced}) AND {} \
             AND NOT EXISTS (SELECT 1 FROM tasks WHERE name IN ({}, {}, {})) ORDER BY {indexed_time} LIMIT $2",
            is_not_held_sql("mails"),
            NOTIFY.name_sql(&["mails.id", "'sent'"]),
            NOTIFY.name_sql(&["mails.id", "mails.stage"]),
            NOTIFY.name_sql(&["mails.id", &format!("'{CERTIFICATE}'")])
        );
        self.fetch_mails(
            sqlx::query(sqlx::AssertSqlSafe(query.as_str()))
                .bind(millis(now))
                .bind(BATCH_SIZE)
                .bind(i64::from(days)),
        )
        .await
    }

    pub(crate) async fn mark_openings_removed(&self, mails: Vec<Mail>) -> anyhow::Result<()> {
        let update = "UPDATE mails SET opening_expires = 0 WHERE id = $1";
        self.execute_in_transaction(mails.into_iter().map(|mail| (update, mail.id)).collect()).await
    }

    /// One batch of the mails with a deadline before this time that still have their content, after `skip` of them.
    pub(crate) async fn mails_to_archive(
        &self,
        cutoff: Timestamp,
        now: Timestamp,
        skip: i64,
    ) -> sqlx::Result<Vec<Mail>> {
        self.old_mails("archived = 0 AND", cutoff, now, skip).await
    }

    async fn old_mails(
        &self,
        condition: &str,
        cutoff: Timestamp,
        now: Timestamp,
        skip: i64,
    ) -> sqlx::Result<Vec<Mail>> {
        let query = format!(
            "SELECT {MAIL_COLUMNS} FROM mails WHERE {condition} {} ORDER BY expires, id LIMIT $3 OFFSET $4",
            is_past_retention_sql()
        );
        let notification_cutoff = millis(cutoff) - millis(Timestamp::EPOCH.plus(NOTIFICATION_GRACE));
        let query = sqlx::query(sqlx::AssertSqlSafe(query.as_str()))
            .bind(millis(cutoff))
            .bind(notification_cutoff)
            .bind(BATCH_SIZE)
            .bind(skip);
        self.fetch_mails(query.bind(millis(now) - millis(Timestamp::EPOCH.plus(NOTICE_PERIOD)))).await
    }

    /// Removes everything of a mail except its evidence: addresses, times, proofs, timeline, hashes, and the
    /// delivery certificate without content. A hold stops it.
    pub(crate) async fn archive(&self, mail: &Mail, keeps_reference: bool) -> anyhow::Result<()> {
        if self.held_since(&mail.exchange).await?.is_some() {
            return Ok(());
        }
        self.execute_in_transaction(self.remove_content_files(mail).await?).await?;
        Ok(self.mark_archived(mail, keeps_reference).await?)
    }

    /// Deletes the files before the rows, so that a crash leaves no orphaned file. A hold stops it.
    pub(super) async fn remove_mail(&self, mail: &Mail) -> anyhow::Result<()> {
        if self.held_since(&mail.exchange).await?.is_some() {
            return Ok(());
        }
        let mut deletions = self.remove_content_files(mail).await?;
        deletions.push(("DELETE FROM mails WHERE id = $1", mail.id.clone()));
        deletions.push(("DELETE FROM reports WHERE mail = $1", mail.id.clone()));
        deletions.push((super::references::DELETE_TERMS_SQL, mail.id.clone()));
        // A mail without a verdict has no evidence that its recipient could keep.
        if !mail.stage.is_end() || self.received(&mail.exchange).await?.is_none() {
            self.files.remove(&mail.proof_file()).await?;
            self.files.remove(&mail.evidence_file()).await?;
            deletions.extend(evidence_deletions(&mail.exchange));
            deletions.extend(super::received_retention::entry_deletions(&mail.exchange));
        }
        self.execute_in_transaction(deletions).await
    }

    /// Deletes the files with a mail's content, and returns the deletions of the rows that go with them.
    async fn remove_content_files(&self, mail: &Mail) -> anyhow::Result<Vec<(&'static str, String)>> {
        let (mut deletions, mut files) = (content_deletions(mail), mail.content_files().to_vec());
        if self.recipient_keeps_letter(mail).await? {
            files.retain(|file| ![mail.sealed_file(), mail.certificate_file()].contains(file));
        } else {
            deletions.extend(delivery_deletions(&mail.exchange));
        }
        for file in files {
            self.files.remove(&file).await?;
        }
        Ok(deletions)
    }

    pub(super) async fn remove_delivery_of(&self, exchange: &str) -> anyhow::Result<()> {
        let query = sqlx::query(select!(deliveries, "WHERE exchange = $1")).bind(exchange);
        match self.fetch_deliveries(query).await?.pop() {
            Some(delivery) => self.remove_delivery(&delivery).await,
            None => Ok(()),
        }
    }

    /// Removes the recipient's side of a mail. The sealed file stays if the sender is a customer, who owns it.
    pub(super) async fn remove_delivery(&self, delivery: &MailForPickup) -> anyhow::Result<()> {
        let mut deletions = delivery_deletions(&delivery.exchange);
        if self.mail_by_exchange(&delivery.exchange).await?.is_none() {
            self.files.remove(&delivery.sealed_file()).await?;
            self.files.remove(&delivery.certificate_file()).await?;
            deletions.push((DELETE_HEADER, delivery.exchange.clone()));
            deletions.push((DELETE_TIMELINE, delivery.exchange.clone()));
        }
        self.execute_in_transaction(deletions).await
    }

    /// Runs statements with one parameter each, in one transaction.
    pub(super) async fn execute_in_transaction(
        &self,
        statements: Vec<(&'static str, String)>,
    ) -> anyhow::Result<()> {
        let change = self.database.transact(|connection| {
            Box::pin(async move {
                for (statement, key) in statements {
                    sqlx::query(statement).bind(key).execute(&mut *connection).await?;
                }
                Ok(())
            })
        });
        Ok(change.await?)
    }
}

static DELETE_DELIVERY: LazyLock<String> =
    LazyLock::new(|| format!("DELETE FROM deliveries WHERE exchange = $1 AND recipient <> '{NOBODY}'"));
const DELETE_HEADER: &str = "DELETE FROM sealed_headers WHERE exchange = $1";
const DELETE_TIMELINE: &str = "DELETE FROM timeline WHERE exchange = $1";

fn content_deletions(mail: &Mail) -> Vec<(&'static str, String)> {
    let mut deletions = vec![(super::mail_sizes::DELETE_SIZE_SQL, mail.exchange.clone())];
    // The report that a mail is undecidable stays: it has no content, and the next poll would send it again.
    deletions.push(("DELETE FROM reports WHERE mail = $1 AND kind <> 'undecidable'", mail.id.clone()));
    deletions.push(("DELETE FROM return_paths WHERE mail = $1", mail.id.clone()));
    deletions.extend(super::mailings::DELETE_ROW.map(|statement| (statement, mail.id.clone())));
    // The queue drops tasks whose mail is gone, but nothing would drop their webhook calls.
    for stage in [Stage::Sent, mail.stage] {
        deletions
            .push(("DELETE FROM api_calls WHERE event = $1", EventTopic::Stage(stage).event_id(&mail.id)));
    }
    let delete_webhook_calls = "DELETE FROM api_calls WHERE event IN (SELECT 'evt_' || mail || '_' || stage FROM \
                 api_events WHERE mail = $1)";
    deletions.push((delete_webhook_calls, mail.id.clone()));
    deletions.push(("DELETE FROM api_events WHERE mail = $1", mail.id.clone()));
    deletions
}

/// The rows that go with a mail's last evidence. The one in `deliveries` may be the tombstone of an erasure.
pub(super) fn evidence_deletions(exchange: &str) -> Vec<(&'static str, String)> {
    let statements = [
        "DELETE FROM postings WHERE exchange = $1",
        "DELETE FROM deliveries WHERE exchange = $1",
        DELETE_HEADER,
        DELETE_TIMELINE,
    ];
    statements.map(|statement| (statement, exchange.to_owned())).into()
}

pub(super) fn delivery_deletions(exchange: &str) -> Vec<(&'static str, String)> {
    let statements = [
        "DELETE FROM pickup_codes WHERE link IN (SELECT link FROM deliveries WHERE exchange = $1)",
        "DELETE FROM pickup_codes WHERE link IN (SELECT link || ':factor' FROM deliveries WHERE exchange = $1)",
        "DELETE FROM pickup_logins WHERE link IN (SELECT link FROM deliveries WHERE exchange = $1)",
        &DELETE_DELIVERY,
    ];
    statements.map(|statement| (statement, exchange.to_owned())).into()
}
