//! Sends the invitation, and decides what follows when it is refused, at any hop.
//!
//! | the refusal is about | what follows |
//! |---|---|
//! | the provider, or a link alone at its relay | an alert, and retries with backoff until the deadline |
//! | size or content | a link alone, if the mail can be opened here |
//! | anything else, or the link alone | the mail is withdrawn as undeliverable |
//!
//! An invitation that [may have left already](Doubt) is never called late or unsent, and its mail is not withdrawn: it
//! gets the cluster's own verdict (`tests::restored`).

use fairpost::client::Reason;
use fairpost::{Span, Timestamp};
use fairpost_mime::dsn::Cause;
use tokio::task::spawn_blocking;

use super::poll_mail_outcome::is_settled;
use super::withdraw::{self, Withdrawal};
use crate::common::i18n::LocalizedTexts;
use crate::common::metrics;
use crate::config::MAX_ATTACHED_BYTES;
use crate::delivery::gateway::Gateway;
use crate::delivery::mailing;
use crate::delivery::message::{Message, RecipientInvitationMail};
use crate::model::{
    Attempt, DeliveryReport, Mail, Obstacle, Purpose, RESTART, Stage, Task, TaskOutcome, TimelineEventKind,
    domain, random_id,
};
use crate::services::smtp::{Error, OutgoingMail, Refusal, ReturnPath, message_id, page};
use crate::storage::store::delivery_reports::NewReport;
use crate::storage::store::doubts::Doubt;

/// The reason for a mail that the relay never took.
pub(super) const NEVER_SENT: &str = "the mail could not be sent before its deadline";
/// The pause before the first retry after a refusal of the provider. Each further one is three times as long.
const FIRST_PAUSE_MILLIS: u64 = 60_000;
/// No pause exceeds this fraction of the mail's lifetime, so the store's limit on reports lasts until the deadline.
const PAUSES_PER_LIFETIME: u64 = 10;

/// The sender is told of an invitation that is still unsent after this long.
pub(super) const DELAYED: Span = Span::from_seconds(3600);
/// The occasion of that report.
pub(super) const UNSENT: &[u8] = b"unsent";
pub(super) const NO_CONNECTION: &str = "no connection to the provider's mail server";
/// An invitation is late if it has cost the recipient more than this fraction of the mail's lifetime.
const LATE_FRACTION: u64 = 10;

/// Submits the invitation to Postfix.
///
/// # Errors
///
/// When it can't be sent now.
pub(crate) async fn deliver(gateway: &Gateway, mail: Mail, attempt: Attempt) -> anyhow::Result<TaskOutcome> {
    let place = mail.options.mailing.clone().filter(|_| mail.stage == Stage::Sealed);
    mailing::in_turn(gateway, place, Box::pin(invite(gateway, mail, attempt))).await
}

async fn invite(gateway: &Gateway, mail: Mail, mut attempt: Attempt) -> anyhow::Result<TaskOutcome> {
    let (store, is_first, is_unsent) = (&gateway.store, attempt.number == 0, mail.stage == Stage::Sealed);
    // A missed deadline has consequences of its own, below.
    if !mail.awaits_recipient() || is_first && !is_unsent {
        return Ok(TaskOutcome::Done);
    }
    let doubt = store.invitation_doubt(&mail).await?;
    if mail.expires <= fairpost::now() {
        return miss_deadline(gateway, &mail, doubt).await.map(|()| TaskOutcome::Done);
    }
    if doubt == Some(Doubt::Restored) && Box::pin(is_settled(gateway, &mail)).await? {
        return Ok(TaskOutcome::Done);
    }
    let mut message = compose(gateway, &mail, attempt.is_link_only).await?;
    attempt.is_link_only = message.attachments.is_empty();
    if !is_first {
        // Servers drop a Message-ID that they have seen.
        (message.id, message.date) = (format!("{attempt}.{}", message.id), fairpost::now());
    }
    let (offered, answer) = match submit(gateway, &mail, message, Purpose::Invitation(attempt)).await? {
        Submission::Offered(at, answer) => (at, answer),
        Submission::Withheld(outcome) => return Ok(outcome),
    };
    match answer {
        Ok(()) => {
            let allowed =
                (mail.expires.distance(mail.created).millis() / LATE_FRACTION).max(RESTART.millis());
            if mail.created.plus(Span::from_millis(allowed)) < offered {
                let report = DeliveryReport::Blocked(Obstacle::LateInvitation, String::new());
                match doubt {
                    Some(doubt) => store.state_doubt(&mail, doubt).await?,
                    None => {
                        _ = store
                            .file_report(&mail.id, NewReport { at: offered, ..NewReport::new(report, &[]) })
                            .await?
                    }
                }
            }
            if doubt.is_some() {
                store.confirm_first_offer(&mail, Some(offered)).await?;
            }
            // The change of stage records the first invitation.
            if attempt.is_link_only || !is_unsent {
                record_invitation(gateway, &mail, attempt.is_link_only, offered).await?;
            }
            Ok(TaskOutcome::Reached { stage: Stage::Sent, at: Some(offered) })
        }
        Err(Refusal { error: Error::Permanent(reason), .. }) => {
            let cause = match Cause::of(&reason) {
                cause @ (Cause::Size | Cause::Filter) if attempt.is_link_only => cause.for_link_at_relay(),
                cause => cause,
            };
            remedy_refusal(gateway, &mail, attempt, cause, reason, doubt).await?;
            Ok(TaskOutcome::Done)
        }
        // Both reports would say that no invitation has arrived.
        Err(refusal) if doubt.is_some() || store.invitation_doubt(&mail).await?.is_some() => {
            Err(refusal.error.into())
        }
        Err(refusal) => {
            if let Some(reply) = refusal.words(5) {
                store.add_report(&mail.id, &DeliveryReport::ProviderRefused(reply), None).await?;
            } else if mail.created.plus(DELAYED) <= fairpost::now() {
                let reason = refusal.words(4).unwrap_or_else(|| NO_CONNECTION.to_owned());
                // `delays` tells of all unsent ones together.
                let report = NewReport::new(DeliveryReport::Delayed(reason), UNSENT);
                store.file_report(&mail.id, NewReport { is_quiet: is_unsent, ..report }).await?;
            }
            Err(refusal.error.into())
        }
    }
}

async fn miss_deadline(gateway: &Gateway, mail: &Mail, doubt: Option<Doubt>) -> anyhow::Result<()> {
    let (store, is_unsent) = (&gateway.store, mail.stage == Stage::Sealed);
    if let Some(doubt) = doubt {
        store.state_doubt(mail, doubt).await?;
    } else if store.reports(&mail.id).await?.contains(&DeliveryReport::Blocked(Obstacle::File, String::new()))
    {
        // A missing file withdraws nothing.
        if is_unsent {
            let report =
                NewReport::new(DeliveryReport::Blocked(Obstacle::UnsentInvitation, String::new()), &[]);
            store.file_report(&mail.id, NewReport { is_quiet: true, ..report }).await?;
        }
    } else {
        if is_unsent {
            store.mark_undeliverable(&mail.id, NEVER_SENT).await?;
        }
        return Ok(());
    }
    Ok(store.hurry_exchange(&mail.exchange).await?)
}

/// Sends the invitation again on request: as a link if possible, since a filter may have dropped the first one.
pub(super) async fn resend(gateway: &Gateway, mail: Mail) -> anyhow::Result<TaskOutcome> {
    let now = fairpost::now();
    if mail.stage == Stage::Sent && mail.may_invite(now) {
        if gateway.store.invitation_doubt(&mail).await?.is_some()
            && Box::pin(is_settled(gateway, &mail)).await?
        {
            return Ok(TaskOutcome::Done);
        }
        let message = compose(gateway, &mail, true).await?;
        let (id, is_link_only) =
            (format!("again{}.{}", now.millis(), message.id), message.attachments.is_empty());
        if let Some(offered) = submit_reminder(gateway, &mail, Message { id, date: now, ..message }).await? {
            record_invitation(gateway, &mail, is_link_only, offered).await?;
        }
    }
    Ok(TaskOutcome::Done)
}

/// Applies the remedy for a bounce of this attempt. Returns `false` if the bounce was known already.
pub(crate) async fn refused(
    gateway: &Gateway,
    mail: &Mail,
    attempt: Attempt,
    cause: Cause,
    reason: String,
) -> anyhow::Result<bool> {
    // A bounce can overtake the record of the relay's answer.
    let doubt = gateway.store.invitation_doubt(mail).await?.filter(|doubt| *doubt == Doubt::Restored);
    remedy_refusal(gateway, mail, attempt, cause, reason, doubt).await
}

async fn remedy_refusal(
    gateway: &Gateway,
    mail: &Mail,
    attempt: Attempt,
    cause: Cause,
    reason: String,
    doubt: Option<Doubt>,
) -> anyhow::Result<bool> {
    let store = &gateway.store;
    tracing::info!(mail = mail.id, ?cause, reason, "an invitation was refused");
    let (mut next, mut due) = (Attempt { number: attempt.number + 1, ..attempt }, fairpost::now());
    let mut is_final = !has_remedy(gateway, mail, attempt, cause).await?;
    if cause == Cause::Provider && !is_final {
        metrics::relay_refused();
        let pause = FIRST_PAUSE_MILLIS.saturating_mul(3_u64.saturating_pow(attempt.number));
        due = due.plus(Span::from_millis(
            pause.min(mail.expires.distance(mail.created).millis() / PAUSES_PER_LIFETIME),
        ));
        // A mail whose every invitation bounced must not end as if it had been ignored.
        is_final = due >= mail.expires;
    }
    next.is_link_only |= cause != Cause::Provider;
    match doubt {
        Some(doubt) => {
            store.state_doubt(mail, doubt).await?;
            store.hurry_exchange(&mail.exchange).await?;
        }
        None if is_final => return give_up(gateway, mail, cause, reason).await,
        None => {}
    }
    let report = match cause {
        Cause::Provider if doubt.is_none() => DeliveryReport::ProviderRefused(reason),
        Cause::Size | Cause::Filter if !is_final => DeliveryReport::Filtered(reason),
        // It says nothing about an earlier invitation.
        _ => DeliveryReport::ReminderFailed(reason),
    };
    let (id, occasion) = (mail.id.clone(), attempt.number.to_be_bytes());
    let task = match doubt {
        Some(_) => Task::Reinvite { mail: id, attempt: next },
        None => Task::Retry { mail: id, attempt: next },
    };
    let remedy = (!is_final).then_some((task, due));
    Ok(store.file_report(&mail.id, NewReport { remedy, ..NewReport::new(report, &occasion) }).await?)
}

async fn give_up(gateway: &Gateway, mail: &Mail, cause: Cause, reason: String) -> anyhow::Result<bool> {
    // The advice to the sender is derived from this text, and a relay's words alone may read like a full mailbox.
    let detail = if cause == Cause::Provider { format!("{NEVER_SENT}: {reason}") } else { reason.clone() };
    Ok(gateway.store.mark_undeliverable(&mail.id, &detail).await?
        || !mail.has_bounced()
            && gateway.store.add_report(&mail.id, &DeliveryReport::FailedLate(reason), None).await?)
}

/// Whether another attempt can succeed where this one was refused.
pub(crate) async fn has_remedy(
    gateway: &Gateway,
    mail: &Mail,
    attempt: Attempt,
    cause: Cause,
) -> anyhow::Result<bool> {
    Ok(match cause {
        _ if mail.stage.is_end() || mail.expires <= fairpost::now() => false,
        Cause::Provider => true,
        Cause::Size | Cause::Filter => {
            !attempt.is_link_only
                && gateway.config.pickup_url().is_some()
                && gateway.store.delivery_by_exchange(&mail.exchange).await?.is_some()
        }
        Cause::MailboxFull | Cause::Address => false,
    })
}

async fn record_invitation(
    gateway: &Gateway,
    mail: &Mail,
    is_link_only: bool,
    offered: Timestamp,
) -> anyhow::Result<()> {
    let step = if is_link_only { TimelineEventKind::LinkSent } else { TimelineEventKind::Invited };
    Ok(gateway.store.record_at(&mail.exchange, step, "", offered).await?)
}

/// A mail that can't be opened here is always attached.
async fn compose(gateway: &Gateway, mail: &Mail, prefers_link: bool) -> anyhow::Result<Message> {
    let (_, texts) = gateway.presentation(mail.customer(), &mail.language);
    let invitation = invitation(gateway, mail, &texts).await?;
    if prefers_link && invitation.page.is_some() {
        return Ok(invitation.link_only());
    }
    let read = gateway.store.files().read_intact(&mail.sealed_file()).await;
    // A bucket that does not answer is given as long as a relay.
    let is_overdue = mail.stage == Stage::Sealed && mail.created.plus(DELAYED) <= fairpost::now();
    if read.as_ref().map_or(is_overdue, Option::is_none) {
        let report = DeliveryReport::Blocked(Obstacle::File, String::new());
        gateway.store.add_report(&mail.id, &report, None).await?;
    }
    let Some(sealed) = read? else {
        anyhow::bail!("the file {} is missing or damaged", mail.sealed_file());
    };
    let is_link_only = invitation.page.is_some() && sealed.size()? > MAX_ATTACHED_BYTES;
    Ok(if is_link_only { invitation.link_only() } else { invitation.message(sealed) })
}

/// Submits a mail whose refusal is reported, but ends nothing. Returns when it was offered, if Postfix took it.
pub(super) async fn submit_reminder(
    gateway: &Gateway,
    mail: &Mail,
    message: Message,
) -> anyhow::Result<Option<Timestamp>> {
    match submit(gateway, mail, message, Purpose::Reminder).await? {
        Submission::Withheld(_) => Ok(None),
        Submission::Offered(_, Err(Refusal { error: Error::Permanent(reason), .. })) => {
            gateway.store.add_report(&mail.id, &DeliveryReport::ReminderFailed(reason), None).await?;
            Ok(None)
        }
        Submission::Offered(at, sent) => Ok(sent.map(|()| Some(at)).map_err(|refusal| refusal.error)?),
    }
}

enum Submission {
    /// The time of the offer, and Postfix's answer, which may come long after the mail has left.
    Offered(Timestamp, Result<(), Refusal>),
    /// The mail has ended, is being withdrawn, has lost its link, or belongs to a mailing that was stopped.
    Withheld(TaskOutcome),
}

async fn submit(
    gateway: &Gateway,
    mail: &Mail,
    message: Message,
    purpose: Purpose,
) -> anyhow::Result<Submission> {
    let (brand, texts) = gateway.presentation(mail.customer(), &mail.language);
    let written = spawn_blocking(move || message.write(&brand, &texts)).await??;
    // A withdrawal may arrive during the wait for a connection.
    let mut reservation = gateway.relay.reserve().await?;
    if let Some(stopped) = gateway.store.stopped_mail(&mail.exchange).await? {
        drop(reservation);
        if !stopped.is_open() {
            return Ok(Submission::Withheld(TaskOutcome::Done));
        }
        reservation = match Box::pin(withdraw::submit_now(gateway, &stopped)).await? {
            Withdrawal::Decided(_) => return Ok(Submission::Withheld(TaskOutcome::Done)),
            // Nobody can accept a revoked sender's mail. At the deadline it is reported as unsent.
            Withdrawal::Rejected(Reason::Certificate) => {
                return Ok(Submission::Withheld(TaskOutcome::Again(mail.expires)));
            }
            Withdrawal::Rejected(_) => gateway.relay.reserve().await?,
            Withdrawal::Failed(error) => return Err((*error).into()),
        };
    }
    if mail.stage == Stage::Sealed
        && mail.options.mailing.is_some()
        && gateway.store.is_held(&mail.id).await?
    {
        drop(reservation);
        return Box::pin(mailing::hold(gateway, mail)).await.map(Submission::Withheld);
    }
    let is_first = matches!(purpose, Purpose::Invitation(Attempt { number: 0, .. }));
    let id = if is_first { mail.id.clone() } else { random_id() };
    let now = fairpost::now();
    let offered = (purpose != Purpose::Reminder).then_some(now);
    let Some(envelope_id) = gateway.store.add_offer(&id, mail, purpose, offered).await? else {
        return Ok(Submission::Withheld(TaskOutcome::Done));
    };
    let mut letter = OutgoingMail {
        from: ReturnPath::Invitation(id.clone()).address(&gateway.config),
        to: mail.recipient.to_string(),
        customer: Some(domain(&mail.sender).to_owned()),
        is_utf8: false,
        envelope_id: Some(envelope_id).filter(|_| purpose != Purpose::Reminder),
        mail: written,
        is_unanswered: false,
    };
    let answer = gateway.relay.submit(reservation, &mut letter).await;
    if let Some(offered) = offered.filter(|_| answer.is_err() && !letter.is_unanswered) {
        gateway.store.take_back_offer(&id, offered).await?;
    }
    Ok(Submission::Offered(now, answer))
}

pub(super) async fn invitation<'i>(
    gateway: &'i Gateway,
    mail: &'i Mail,
    texts: &'i LocalizedTexts,
) -> anyhow::Result<RecipientInvitationMail<'i>> {
    let (config, delivery) = (&gateway.config, gateway.store.delivery_by_exchange(&mail.exchange).await?);
    Ok(RecipientInvitationMail {
        config,
        texts,
        sender: &mail.sender,
        recipient: &mail.recipient,
        options: &mail.options,
        exchange: &mail.exchange,
        created: mail.created,
        expires: mail.expires,
        page: delivery.and_then(|delivery| page(config, &delivery.link)),
        id: message_id(config, mail),
    })
}
