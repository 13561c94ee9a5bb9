//! Adds what a mail's record knows to the database.
//!
//! A mail is added as an open one, and then reaches its recorded stage like any other. So its sender and her programs
//! are told again, since the record does not say whether they were.

use fairpost::Timestamp;
use sqlx::AnyConnection;

use super::mailings::{MAILING_ROWS, MAILINGS, unwatched};
use super::mails::{
    DELIVERIES, ERASURES, MAIL_SIZES, MAILS, MailRecord, POSTINGS, RECEIVED_MAILS, REPORTS, SEALED_HEADERS,
    TIMELINE,
};
use super::resumption::pending_retry;
use super::rows::RecordedRow;
use crate::common::concurrently;
use crate::model::custody::MailFile;
use crate::model::{
    Exchange, ExchangeAction, Mail, MailAction, MailingId, ReceivedTopic, Stage, TaskOutcome,
    TimelineEventKind,
};
use crate::storage::store::purge::{Occasion, keyed, link_deletions};
use crate::storage::store::{Result, Store, decode_error, mailings, millis, received, tasks, time};

impl Store {
    /// Applies the records that were written at or after `since`, either for the mails that the database lacks, or
    /// for those that it has. Returns these mails, each with whether its record was applied.
    pub(super) async fn apply_records(
        &self,
        since: Timestamp,
        adds_mails: bool,
    ) -> anyhow::Result<Vec<(Exchange, bool)>> {
        let select = async |names: Vec<String>| {
            let exchanges = names.iter().filter_map(|name| MailFile::Record.exchange_of(name)).collect();
            let mut exchanges = self.unsettled_among(exchanges).await?;
            let known_exchanges = self.known_exchanges(&exchanges).await?;
            exchanges.retain(|exchange| known_exchanges.contains(exchange) != adds_mails);
            anyhow::Ok(exchanges)
        };
        let exchanges = Box::pin(self.files.list_where(MailFile::Record.directory(), &select)).await?;
        let applied = concurrently::try_map(&exchanges, |exchange| async move {
            let is_applied = Box::pin(self.apply_record(exchange, since)).await?;
            anyhow::Ok((exchange.clone(), is_applied))
        });
        applied.await
    }

    /// Returns `false` if the record is missing, damaged, or older than `since`.
    pub(super) async fn apply_record(&self, exchange: &Exchange, since: Timestamp) -> anyhow::Result<bool> {
        let record = self.read_json::<MailRecord>(&MailFile::Record.name(exchange)).await?;
        let Some(record) = record.filter(|record| record.time >= millis(since)) else { return Ok(false) };
        let resumption = match &record.mail {
            Some(row) => Some(Box::pin(self.plan_resumption(row, &record)).await?),
            None => None,
        };
        let (rows, owned_exchange) = (record.clone(), exchange.clone());
        let merge = self.database.transact(move |connection| {
            Box::pin(async move {
                merge_recipient_side(connection, &owned_exchange, &rows).await?;
                if merge_sender_side(connection, &owned_exchange, &rows).await?
                    && let Some(resumption) = resumption
                {
                    resumption.apply(connection).await?;
                }
                Ok(())
            })
        });
        merge.await?;
        if let Some((row, mail)) = record.mail.as_ref().zip(self.mail_by_exchange(exchange).await?) {
            self.reach_recorded_stage(&mail, row, &record).await?;
            if let Some(place) = &mail.options.mailing {
                self.remove_files_of_row(&place.mailing, place.number).await?;
            }
            if mail.is_account_closed {
                Box::pin(self.purge(exchange, Occasion::RecordedChange)).await?;
            }
        }
        self.wake_task_runner();
        Ok(true)
    }

    async fn reach_recorded_stage(&self, mail: &Mail, row: &RecordedRow, record: &MailRecord) -> Result<()> {
        let stage = recorded_stage(row)?;
        let is_invitation = |entry: &&RecordedRow| entry.is_step(TimelineEventKind::Invited);
        let at = match stage {
            Stage::Sealed => None,
            Stage::Sent => record
                .timeline
                .iter()
                .filter(is_invitation)
                .filter_map(|entry| entry.number("happened"))
                .min(),
            _ => row.number("decided"),
        };
        if let Some(at) = at.filter(|_| mail.stage < stage && !mail.stage.is_end()) {
            let outcome = TaskOutcome::Reached { stage, at: Some(time(at)) };
            self.complete(&MailAction::Deliver.on(&mail.id), &outcome).await?;
        } else if stage == Stage::Sent {
            // An earlier restore has left its invitation unconfirmed.
            let update = "UPDATE mails SET stage = 'sent' WHERE id = $1 AND stage = 'sealed'";
            self.execute_queries(vec![keyed(update, &mail.id)]).await?;
        }
        self.poll_exchange_now(&mail.exchange).await
    }
}

pub(super) fn recorded_stage(mail: &RecordedRow) -> Result<Stage> {
    Stage::from_name(mail.text("stage")?).ok_or_else(|| decode_error("stage"))
}

/// Adds the page, the entry in the register, and the rows that both parties share.
async fn merge_recipient_side(
    connection: &mut AnyConnection,
    exchange: &Exchange,
    record: &MailRecord,
) -> Result<()> {
    let now = fairpost::now();
    if let Some(delivery) = &record.delivery {
        let take_answer = "(exchange) DO UPDATE SET identity = excluded.identity, verdict = excluded.verdict, \
                           token = excluded.token, shown = excluded.shown \
                           WHERE deliveries.token IS NULL AND excluded.token IS NOT NULL";
        DELIVERIES.upsert(connection, delivery, take_answer).await?;
    }
    if let Some(entry) = &record.register_entry {
        // Its task ends it, and so tells the recipient's program.
        let open_entry = entry.clone().with("stage", "open").with("feed_number", 0);
        if RECEIVED_MAILS.insert(connection, &open_entry).await? {
            received::queue_call(connection, exchange.clone(), ReceivedTopic::Arrived).await?;
            tasks::insert(connection, &[ExchangeAction::Receive.on(exchange)], now).await?;
        } else if let Some(hashes) = entry.bytes("hashes") {
            let update = keyed("UPDATE received_mails SET hashes = $2 WHERE exchange = $1", exchange);
            update.bind(hashes).execute(&mut *connection).await?;
        }
    }
    for (table, row) in [(SEALED_HEADERS, &record.header), (ERASURES, &record.erasure)] {
        if let Some(row) = row {
            table.insert(connection, row).await?;
        }
    }
    for entry in &record.timeline {
        TIMELINE.insert(connection, entry).await?;
    }
    if record.erasure.is_some() {
        tasks::insert(connection, &[ExchangeAction::Erase.on(exchange)], now).await?;
    }
    Ok(())
}

/// Returns whether the sender's side was missing.
async fn merge_sender_side(
    connection: &mut AnyConnection,
    exchange: &Exchange,
    record: &MailRecord,
) -> Result<bool> {
    let Some(mail) = &record.mail else { return Ok(false) };
    let (id, stage) = (mail.text("id")?, recorded_stage(mail)?);
    let mut open_mail = mail.clone().with("stage", Stage::Sealed.name()).without("decided").without("posted");
    if stage == Stage::Sealed || pending_retry(record).is_some() {
        open_mail = open_mail.with("restored", 1);
    }
    // The same letter may have been submitted again before its files were copied back.
    let is_new = MAILS.insert(connection, &open_mail).await?
        || MAILS.insert(connection, &open_mail.with("fingerprint", id)).await?;
    if stage.is_end() && mail.number("archived") == Some(0) {
        let update = "UPDATE mails SET options = $2 WHERE id = $1 AND archived = 0 AND decided IS NULL";
        keyed(update, id).bind(mail.bytes("options")).execute(&mut *connection).await?;
    }
    if let Ok(bounce) = mail.text("bounce") {
        keyed("UPDATE mails SET bounce = $2 WHERE id = $1", id)
            .bind(bounce)
            .execute(&mut *connection)
            .await?;
    }
    if mail.number("link_disabled") == Some(1) {
        let update = keyed("UPDATE mails SET link_disabled = 1 WHERE id = $1", id);
        for statement in link_deletions(exchange).into_iter().chain([update]) {
            statement.execute(&mut *connection).await?;
        }
    }
    if let Some((posting, posted_at)) = record.posting.as_ref().zip(mail.number("posted"))
        && POSTINGS.insert(connection, posting).await?
    {
        let update = keyed("UPDATE mails SET posted = $2 WHERE id = $1", id);
        update.bind(posted_at).execute(&mut *connection).await?;
    }
    for report in &record.reports {
        REPORTS.insert(connection, report).await?;
    }
    if !is_new {
        return Ok(false);
    }
    if let Some(size) = &record.size {
        MAIL_SIZES.insert(connection, size).await?;
    }
    if let Some((mailing, row)) = record.mailing.as_ref().zip(record.mailing_row.as_ref()) {
        MAILINGS.insert(connection, &unwatched(mailing)).await?;
        let claim = "(mailing, number) DO UPDATE SET state = 'sent', mail = excluded.mail, brake = excluded.brake, \
                     detail = NULL WHERE mailing_rows.state <> 'sent'";
        MAILING_ROWS.upsert(connection, row, claim).await?;
        let mailing_id = MailingId::new(mailing.text("id")?);
        mailings::ensure_summary_task(connection, &mailing_id, fairpost::now()).await?;
    }
    Ok(true)
}
