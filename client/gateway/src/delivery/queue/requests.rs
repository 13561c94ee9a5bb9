//! A sender's requests about an open mail, by the API or the portal.

use fairpost::{Span, Timestamp};
use fairpost_common::text::sanitized_line;

use crate::model::{MAX_REMINDERS, Mail, MailAction, TimelineEventKind};
use crate::storage::store::{Result, Store};

/// The minimum time between the last reminder and one on request.
const MIN_REMINDER_INTERVAL: Span = Span::from_seconds(3600);
pub(crate) const MAX_TOTAL_REMINDERS: usize = 10;
pub(crate) const MAX_REASON_CHARS: usize = 500;

pub(crate) enum Reminder {
    Queued,
    /// The mail can no longer be accepted.
    Ended,
    TooMany,
    NotBefore(Timestamp),
}

/// Queues a reminder on request. It is numbered after the scheduled ones, of which there are up to `MAX_REMINDERS`.
pub(crate) async fn remind(store: &Store, mail: &Mail, now: Timestamp) -> Result<Reminder> {
    if !mail.may_invite(now) {
        return Ok(Reminder::Ended);
    }
    let mut sent_reminders = store.timeline_without_outages(&mail.exchange).await?;
    sent_reminders.retain(|entry| entry.step == TimelineEventKind::Reminded);
    if sent_reminders.len() >= MAX_TOTAL_REMINDERS {
        return Ok(Reminder::TooMany);
    }
    if let Some(allowed_at) = sent_reminders
        .last()
        .map(|last| last.at.plus(MIN_REMINDER_INTERVAL))
        .filter(|allowed_at| now < *allowed_at)
    {
        return Ok(Reminder::NotBefore(allowed_at));
    }
    // Until this reminder is sent, further requests get the same number, and so the same task.
    store
        .add_task_at(MailAction::Remind { number: MAX_REMINDERS + sent_reminders.len() }.on(&mail.id), now)
        .await?;
    Ok(Reminder::Queued)
}

/// Queues the withdrawal. With a `notice`, which is the reason and may be empty, the recipient is told once the cluster
/// has recorded it.
pub(crate) async fn withdraw(store: &Store, mail: &Mail, notice: Option<&str>) -> Result<()> {
    if let Some(reason) = notice {
        store.set_withdrawal_notice(&mail.id, &sanitized_line(reason, MAX_REASON_CHARS)).await?;
    }
    store.request_withdrawal(mail, false, notice.is_some()).await
}
