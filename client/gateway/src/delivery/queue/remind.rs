//! Reminds a recipient who has not answered.
//!
//! Each reminder is sent once, even with several gateways. Only a crash causes a duplicate, with the same Message-ID.

use fairpost::Span;

use super::deliver::{invitation, submit_reminder};
use super::poll_mail_outcome::is_settled;
use crate::delivery::gateway::Gateway;
use crate::model::{Mail, Stage, TaskOutcome, TimelineEventKind};

/// How long a reminder waits for an invitation that Postfix does not have yet.
const INVITATION_WAIT: Span = Span::from_seconds(300);

pub(super) async fn remind(gateway: &Gateway, mail: Mail, number: usize) -> anyhow::Result<TaskOutcome> {
    let (now, store, detail) = (fairpost::now(), &gateway.store, number.to_string());
    // After an outage several may be due. The last one is enough.
    let next = mail.options.reminders.get(number + 1);
    let is_overtaken = next.is_some_and(|next| mail.created.plus(next.span()) <= now);
    let timeline = store.steps(&mail.exchange).await?;
    let is_sent =
        timeline.iter().any(|entry| entry.step == TimelineEventKind::Reminded && entry.detail == detail);
    if !mail.may_invite(now) || is_overtaken || is_sent {
        return Ok(TaskOutcome::Done);
    }
    if mail.stage == Stage::Sealed {
        return Ok(TaskOutcome::Again(now.plus(INVITATION_WAIT)));
    }
    // The recipient may have answered elsewhere since the last poll, and only the cluster knows.
    if Box::pin(is_settled(gateway, &mail)).await? {
        return Ok(TaskOutcome::Done);
    }
    let (_, texts) = gateway.presentation(mail.customer(), &mail.language);
    let reminder = invitation(gateway, &mail, &texts).await?.reminder(number, now);
    if let Some(offered) = submit_reminder(gateway, &mail, reminder).await? {
        store.record_at(&mail.exchange, TimelineEventKind::Reminded, &detail, offered).await?;
    }
    Ok(TaskOutcome::Done)
}
