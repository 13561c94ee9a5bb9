//! What a rebuilt mail needs besides its rows. It is stored in their transaction, so no interruption can leave a mail
//! that nobody is told of.

use fairpost::{Address, Timestamp};
use sqlx::AnyConnection;

use super::mails::{API_REQUESTS, MailRecord};
use super::rebuild::recorded_stage;
use super::rows::RecordedRow;
use crate::model::{
    Attempt, DeliveryReport, Exchange, ExchangeAction, MailAction, MailId, MailOptions, Obstacle, Stage,
    Task, TimelineEventKind as Kind, domain,
};
use crate::storage::store::delivery_reports::{NewReport, ReportInsertion};
use crate::storage::store::purge::keyed;
use crate::storage::store::{Result, Store, decode_error, tasks, time, usage};

pub(super) struct Resumption {
    tasks: Vec<(Task, Timestamp)>,
    /// The sender and the time of submission. This and the next are `None` for a closed account.
    usage: Option<(Address, Timestamp)>,
    request: Option<RecordedRow>,
    unconfirmed_invitation: Option<ReportInsertion>,
}

impl Store {
    pub(super) async fn plan_resumption(
        &self,
        mail: &RecordedRow,
        record: &MailRecord,
    ) -> Result<Resumption> {
        let (id, exchange) = (MailId::new(mail.text("id")?), Exchange::new(mail.text("exchange")?));
        let sender = Address::parse(mail.text("sender")?).map_err(|_| decode_error("sender"))?;
        let (created, now) = (time(mail.number("created").unwrap_or_default()), fairpost::now());
        let is_account_open = self.ownership_period(domain(&sender), 0).await?.from <= created;
        let (stage, has_bounced) = (recorded_stage(mail)?, mail.has("bounce"));
        let awaits_recipient = !stage.is_end() && !has_bounced && mail.number("link_disabled") != Some(1);

        let mut due_tasks = vec![MailAction::Follow.on(&id)];
        due_tasks.extend(record.delivery.is_some().then(|| ExchangeAction::Receive.on(&exchange)));
        due_tasks.extend(record.awaits_posting.then(|| MailAction::Post.on(&id)));
        due_tasks.extend(has_bounced.then(|| MailAction::Withdraw.on(&id)));
        let is_invited = record.timeline.iter().any(|entry| entry.is_step(Kind::Invited));
        let mut reminders = Vec::new();
        if awaits_recipient && is_invited {
            due_tasks.extend(pending_retry(record).map(|attempt| MailAction::Reinvite { attempt }.on(&id)));
            let options =
                mail.bytes("options").and_then(|options| self.decrypt_json::<MailOptions>(&options).ok());
            let times =
                options.unwrap_or_default().reminders.into_iter().map(|delay| created.plus(delay.span()));
            // A reminder that was due earlier may have been sent.
            let future_times = times.enumerate().filter(|(_, at)| now < *at);
            reminders.extend(future_times.map(|(number, at)| (MailAction::Remind { number }.on(&id), at)));
        }

        // The sender may have stopped the mail or sent another, so its recipient hears of it only if she asks for that.
        let unconfirmed_invitation = (awaits_recipient && stage == Stage::Sealed).then(|| {
            let report = DeliveryReport::Blocked(Obstacle::UnconfirmedInvitation, String::new());
            // As a sent mail it takes reminders, and no page says that it is about to leave.
            let update = keyed("UPDATE mails SET stage = 'sent' WHERE id = $1", &id);
            self.report_insertion(&id, NewReport::new(report, &[]), vec![update])
        });
        // A retry would not recognize an erased mail. Without its digest, the key refuses every request.
        let is_erased = mail.number("archived") == Some(1);
        let request = record
            .request
            .clone()
            .map(|request| if is_erased { request.with("request", "") } else { request });
        Ok(Resumption {
            tasks: due_tasks.into_iter().map(|task| (task, now)).chain(reminders).collect(),
            usage: is_account_open.then_some((sender, created)),
            request: request.filter(|_| is_account_open),
            unconfirmed_invitation: unconfirmed_invitation.transpose()?,
        })
    }
}

/// The next attempt, if a server has refused the last invitation on record.
pub(super) fn pending_retry(record: &MailRecord) -> Option<Attempt> {
    let is_refusal =
        |entry: &&RecordedRow| entry.is_step(Kind::ProviderRefused) || entry.is_step(Kind::Filtered);
    let is_invitation = |entry: &&RecordedRow| entry.is_step(Kind::Invited) || entry.is_step(Kind::LinkSent);
    record.timeline.iter().rfind(|entry| is_refusal(entry) || is_invitation(entry)).filter(is_refusal)?;
    Some(Attempt {
        number: record.timeline.iter().filter(is_refusal).count().try_into().ok()?,
        is_link_only: record.timeline.iter().any(|entry| entry.is_step(Kind::Filtered)),
    })
}

impl Resumption {
    pub(super) async fn apply(self, connection: &mut AnyConnection) -> Result<()> {
        tasks::schedule(connection, &self.tasks).await?;
        if let Some((sender, created)) = &self.usage {
            usage::increment(connection, sender, *created, 1, 0).await?;
        }
        if let Some(request) = &self.request {
            let keep_refusing = "(name) DO UPDATE SET request = '' WHERE excluded.request = '' AND api_requests.answer IS NULL";
            API_REQUESTS.upsert(connection, request, keep_refusing).await?;
        }
        if let Some(insertion) = self.unconfirmed_invitation {
            insertion(connection).await?;
        }
        Ok(())
    }
}
