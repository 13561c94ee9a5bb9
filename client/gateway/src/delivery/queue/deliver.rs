//! Sends the invitation, and decides what follows when it is refused, at any hop.
//!
//! | the refusal is about | what follows |
//! |---|---|
//! | the provider, or a link alone at its relay | an alert, and retries with backoff until the deadline |
//! | size or content | a link alone, if the mail can be opened here |
//! | anything else, or the link alone | the mail is withdrawn as undeliverable |
//!
//! An invitation that [may have left already](SendUncertainty) is never called late or unsent, and its mail is not
//! withdrawn: it gets the cluster's own verdict (`tests::restored`).

use std::sync::atomic::Ordering::Relaxed;

use fairpost::client::Reason;
use fairpost::{Span, Timestamp};
use fairpost_mime::dsn::Cause;
use tokio::task::spawn_blocking;

use super::poll_mail_outcome::is_decided_or_undecidable;
use super::withdraw::{self, Withdrawal};
use crate::common::i18n::LocalizedTexts;
use crate::common::metrics;
use crate::config::MAX_ATTACHED_BYTES;
use crate::delivery::gateway::Gateway;
use crate::delivery::message::{Message, RecipientInvitationMail};
use crate::delivery::{clock, mailing, records};
use crate::model::custody::{MailFile, Reader};
use crate::model::mail_status::NEVER_SENT_REASON;
use crate::model::{
    Attempt, DeliveryReport, MAX_RESTART_DURATION, Mail, MailAction, Obstacle, Purpose, Stage, TaskOutcome,
    TimelineEventKind, domain, random_id,
};
use crate::services::smtp::{Error, OutgoingMail, RelayFailure, ReturnPath, message_id, page};
use crate::storage::store::delivery_reports::NewReport;
use crate::storage::store::doubts::SendUncertainty;

/// The delay before the first retry after a server has refused the provider. It triples with each further retry.
const INITIAL_BACKOFF_MILLIS: u64 = 60_000;
/// Caps the backoff at this fraction of the mail's lifetime, which still lets the store's limit on reports last until
/// the deadline.
const MAX_BACKOFF_DIVISOR: u64 = 10;

/// The sender is told of an invitation that is still unsent after this long.
pub(super) const DELAY_WARNING_TIME: Span = Span::from_seconds(3600);
/// The deduplication key of the report about an unsent invitation.
pub(super) const UNSENT_REPORT_KEY: &[u8] = b"unsent";
pub(super) const NO_CONNECTION_REASON: &str = "no connection to the provider's mail server";
/// An invitation is late if it has cost the recipient more than this fraction of the mail's lifetime.
const LATE_LIFETIME_DIVISOR: u64 = 10;

/// Submits the invitation to Postfix.
///
/// # Errors
///
/// When it can't be sent now.
pub(crate) async fn deliver(gateway: &Gateway, mail: Mail, attempt: Attempt) -> anyhow::Result<TaskOutcome> {
    let mailing_row = mail.options.mailing.clone().filter(|_| mail.stage == Stage::Sealed);
    mailing::with_mailing_slot(gateway, mailing_row, Box::pin(invite(gateway, mail, attempt))).await
}

/// Makes one attempt to submit the invitation, and records the result. `uncertainty` is set if an earlier invitation
/// may have been sent without a record.
async fn invite(gateway: &Gateway, mail: Mail, mut attempt: Attempt) -> anyhow::Result<TaskOutcome> {
    let store = &gateway.store;
    let is_first_attempt = attempt.number == 0;
    let is_unsent = mail.stage == Stage::Sealed;
    // This check ignores the deadline, which is handled below.
    if !mail.awaits_recipient() || is_first_attempt && !is_unsent {
        return Ok(TaskOutcome::Done);
    }
    let uncertainty = store.send_uncertainty(&mail).await?;
    if mail.expires <= fairpost::now() {
        Box::pin(clock::confirm_deadline(gateway, mail.expires)).await?;
        return handle_missed_deadline(gateway, &mail, uncertainty).await.map(|()| TaskOutcome::Done);
    }
    if uncertainty == Some(SendUncertainty::RestoredFromBackup)
        && Box::pin(is_decided_or_undecidable(gateway, &mail)).await?
    {
        return Ok(TaskOutcome::Done);
    }
    // Once the invitation has left, the cluster can decide the mail, so a restore must be able to rebuild it.
    let (message, recording) = tokio::join!(
        Box::pin(compose_invitation(gateway, &mail, attempt.is_link_only)),
        Box::pin(records::save(gateway, &mail.exchange))
    );
    let mut message = message?;
    recording?;
    attempt.is_link_only = message.attachments.is_empty();
    if !is_first_attempt {
        // Servers drop a Message-ID that they have seen.
        (message.id, message.date) = (format!("{attempt}.{}", message.id), fairpost::now());
    }
    let (submitted_at, response) = match submit(gateway, &mail, message, Purpose::Invitation(attempt)).await?
    {
        Submission::Submitted(at, response) => (at, response),
        Submission::Withheld(outcome) => return Ok(outcome),
    };
    match response {
        Ok(()) => {
            let max_delay_millis = (mail.expires.distance(mail.created).millis() / LATE_LIFETIME_DIVISOR)
                .max(MAX_RESTART_DURATION.millis());
            if mail.created.plus(Span::from_millis(max_delay_millis)) < submitted_at {
                let report = DeliveryReport::Blocked(Obstacle::LateInvitation, String::new());
                match uncertainty {
                    Some(uncertainty) => store.record_uncertainty(&mail, uncertainty).await?,
                    None => {
                        _ = store
                            .store_report(
                                &mail.id,
                                NewReport { at: submitted_at, ..NewReport::new(report, &[]) },
                            )
                            .await?
                    }
                }
            }
            if uncertainty.is_some() {
                store.confirm_first_submission(&mail, Some(submitted_at)).await?;
            }
            // The transition to `Stage::Sent` adds the first invitation to the timeline.
            if attempt.is_link_only || !is_unsent {
                record_invitation(gateway, &mail, attempt.is_link_only, submitted_at).await?;
            }
            Ok(TaskOutcome::Reached { stage: Stage::Sent, at: Some(submitted_at) })
        }
        Err(RelayFailure { error: Error::Permanent(reason), .. }) => {
            let cause = match Cause::of(&reason) {
                cause @ (Cause::Size | Cause::Filter) if attempt.is_link_only => cause.for_link_at_relay(),
                cause => cause,
            };
            handle_smtp_rejection(gateway, &mail, attempt, cause, reason, uncertainty).await?;
            Ok(TaskOutcome::Done)
        }
        // No report is stored, since it would tell the sender that no invitation has left, and an earlier one may have.
        Err(refusal) if uncertainty.is_some() || store.send_uncertainty(&mail).await?.is_some() => {
            Err(refusal.error.into())
        }
        Err(refusal) => {
            if let Some(reply) = refusal.reply_text(5) {
                store.add_report(&mail.id, &DeliveryReport::ProviderRefused(reply), None).await?;
            } else if mail.created.plus(DELAY_WARNING_TIME) <= fairpost::now() {
                let reason = refusal.reply_text(4).unwrap_or_else(|| NO_CONNECTION_REASON.to_owned());
                // The module `delays` sends one notification for all unsent invitations.
                let report = NewReport::new(DeliveryReport::Delayed(reason), UNSENT_REPORT_KEY);
                store.store_report(&mail.id, NewReport { skips_notification: is_unsent, ..report }).await?;
            }
            Err(refusal.error.into())
        }
    }
}

/// Handles an invitation that is still queued at the deadline. An unsent mail becomes undeliverable, unless it may have
/// been sent without a record (`uncertainty`) or its file is missing: then its verdict is polled at once.
async fn handle_missed_deadline(
    gateway: &Gateway,
    mail: &Mail,
    uncertainty: Option<SendUncertainty>,
) -> anyhow::Result<()> {
    let (store, is_unsent) = (&gateway.store, mail.stage == Stage::Sealed);
    if let Some(uncertainty) = uncertainty {
        store.record_uncertainty(mail, uncertainty).await?;
    } else if store.reports(&mail.id).await?.contains(&DeliveryReport::Blocked(Obstacle::File, String::new()))
    {
        // A mail is not withdrawn because its file is missing.
        if is_unsent {
            let report =
                NewReport::new(DeliveryReport::Blocked(Obstacle::UnsentInvitation, String::new()), &[]);
            store.store_report(&mail.id, NewReport { skips_notification: true, ..report }).await?;
        }
    } else {
        if is_unsent {
            store.mark_undeliverable(&mail.id, NEVER_SENT_REASON).await?;
        }
        return Ok(());
    }
    Ok(store.poll_exchange_now(&mail.exchange).await?)
}

/// Sends the invitation again on request: as a link if possible, since a filter may have dropped the first one.
pub(super) async fn resend(gateway: &Gateway, mail: Mail) -> anyhow::Result<TaskOutcome> {
    let now = fairpost::now();
    if mail.stage == Stage::Sent && mail.may_invite(now) {
        if gateway.store.send_uncertainty(&mail).await?.is_some()
            && Box::pin(is_decided_or_undecidable(gateway, &mail)).await?
        {
            return Ok(TaskOutcome::Done);
        }
        let message = compose_invitation(gateway, &mail, true).await?;
        let (id, is_link_only) =
            (format!("again{}.{}", now.millis(), message.id), message.attachments.is_empty());
        if let Some(submitted_at) =
            submit_reminder(gateway, &mail, Message { id, date: now, ..message }).await?
        {
            record_invitation(gateway, &mail, is_link_only, submitted_at).await?;
        }
    }
    Ok(TaskOutcome::Done)
}

/// Retries or gives up after a bounce of this attempt. Returns `false` if the bounce was recorded already.
pub(crate) async fn handle_bounce(
    gateway: &Gateway,
    mail: &Mail,
    attempt: Attempt,
    cause: Cause,
    reason: String,
) -> anyhow::Result<bool> {
    // The time decides whether a retry is left, so Postfix has to keep the bounce until the clock is right.
    anyhow::ensure!(!gateway.health.has_wrong_clock.load(Relaxed), clock::ADVICE);
    // Find out whether an earlier invitation may have been sent without a record. Only a database restore counts: a
    // submission without a recorded response may be this very one, whose bounce has overtaken the response.
    let uncertainty = gateway
        .store
        .send_uncertainty(mail)
        .await?
        .filter(|uncertainty| *uncertainty == SendUncertainty::RestoredFromBackup);
    handle_smtp_rejection(gateway, mail, attempt, cause, reason, uncertainty).await
}

/// Reports a rejected invitation, and schedules a retry or marks the mail as undeliverable. The latter is skipped if an
/// earlier invitation may have been sent without a record (`uncertainty`).
async fn handle_smtp_rejection(
    gateway: &Gateway,
    mail: &Mail,
    attempt: Attempt,
    cause: Cause,
    reason: String,
    uncertainty: Option<SendUncertainty>,
) -> anyhow::Result<bool> {
    let store = &gateway.store;
    tracing::info!(mail = mail.id.as_str(), ?cause, reason, "an invitation was refused");
    let mut next_attempt = Attempt { number: attempt.number + 1, ..attempt };
    let mut retry_at = fairpost::now();
    let mut is_final = !can_retry(gateway, mail, attempt, cause).await?;
    if cause == Cause::Provider && !is_final {
        metrics::relay_refused();
        let backoff_millis = INITIAL_BACKOFF_MILLIS.saturating_mul(3_u64.saturating_pow(attempt.number));
        retry_at = retry_at.plus(Span::from_millis(
            backoff_millis.min(mail.expires.distance(mail.created).millis() / MAX_BACKOFF_DIVISOR),
        ));
        // A mail whose every invitation bounced must not end as if it had been ignored.
        is_final = retry_at >= mail.expires;
    }
    next_attempt.is_link_only |= cause != Cause::Provider;
    match uncertainty {
        Some(uncertainty) => {
            store.record_uncertainty(mail, uncertainty).await?;
            store.poll_exchange_now(&mail.exchange).await?;
        }
        None if is_final => return give_up(gateway, mail, cause, reason).await,
        None => {}
    }
    let report = match cause {
        Cause::Provider if uncertainty.is_none() => DeliveryReport::ProviderRefused(reason),
        Cause::Size | Cause::Filter if !is_final => DeliveryReport::Filtered(reason),
        // This kind of report does not claim that an earlier invitation has failed.
        _ => DeliveryReport::ReminderFailed(reason),
    };
    let dedup_key = attempt.number.to_be_bytes();
    let task = match uncertainty {
        Some(_) => MailAction::Reinvite { attempt: next_attempt }.on(&mail.id),
        None => MailAction::Retry { attempt: next_attempt }.on(&mail.id),
    };
    let follow_up = (!is_final).then_some((task, retry_at));
    Ok(store.store_report(&mail.id, NewReport { follow_up, ..NewReport::new(report, &dedup_key) }).await?)
}

/// Marks the mail as undeliverable, or reports a late bounce if it has a verdict. Returns whether anything was stored.
async fn give_up(gateway: &Gateway, mail: &Mail, cause: Cause, reason: String) -> anyhow::Result<bool> {
    // The advice to the sender is derived from this text, and the relay's reply alone may read like a full mailbox.
    let detail =
        if cause == Cause::Provider { format!("{NEVER_SENT_REASON}: {reason}") } else { reason.clone() };
    Ok(gateway.store.mark_undeliverable(&mail.id, &detail).await?
        || mail.bounce.is_none()
            && gateway.store.add_report(&mail.id, &DeliveryReport::FailedLate(reason), None).await?)
}

/// Whether another invitation can succeed after this one's SMTP rejection. `Cause::Provider` means that the provider
/// was rejected, not the mail or its recipient.
pub(crate) async fn can_retry(
    gateway: &Gateway,
    mail: &Mail,
    attempt: Attempt,
    cause: Cause,
) -> anyhow::Result<bool> {
    Ok(match cause {
        _ if mail.stage.is_end() => false,
        Cause::MailboxFull | Cause::Address => false,
        _ if mail.expires <= fairpost::now() => {
            Box::pin(clock::confirm_deadline(gateway, mail.expires)).await?;
            false
        }
        Cause::Provider => true,
        Cause::Size | Cause::Filter => {
            !attempt.is_link_only
                && gateway.config.pickup_url().is_some()
                && gateway.store.delivery_by_exchange(&mail.exchange).await?.is_some()
        }
    })
}

async fn record_invitation(
    gateway: &Gateway,
    mail: &Mail,
    is_link_only: bool,
    submitted_at: Timestamp,
) -> anyhow::Result<()> {
    let step = if is_link_only { TimelineEventKind::LinkSent } else { TimelineEventKind::Invited };
    Ok(gateway.store.add_timeline_entry_at(&mail.exchange, step, "", submitted_at).await?)
}

/// Builds the invitation. The sealed mail is always attached if the recipient has no pickup page here.
async fn compose_invitation(gateway: &Gateway, mail: &Mail, prefers_link: bool) -> anyhow::Result<Message> {
    let (_, texts) = gateway.brand_and_texts(mail.customer(), &mail.language);
    let invitation = invitation(gateway, mail, &texts).await?;
    if prefers_link && invitation.pickup_url.is_some() {
        return Ok(invitation.link_only());
    }
    let files = gateway.store.mail_files(&mail.exchange, Reader::Gateway).await?;
    let read_result = files.read_intact(MailFile::Sealed).await;
    // A missing file is reported at once, but a read error only once the invitation counts as delayed.
    let is_overdue = mail.stage == Stage::Sealed && mail.created.plus(DELAY_WARNING_TIME) <= fairpost::now();
    if read_result.as_ref().map_or(is_overdue, Option::is_none) {
        let report = DeliveryReport::Blocked(Obstacle::File, String::new());
        gateway.store.add_report(&mail.id, &report, None).await?;
    }
    let Some(sealed) = read_result? else {
        anyhow::bail!("the file {} is missing or damaged", MailFile::Sealed.name(&mail.exchange));
    };
    let is_link_only = invitation.pickup_url.is_some() && sealed.size()? > MAX_ATTACHED_BYTES;
    Ok(if is_link_only { invitation.link_only() } else { invitation.message(sealed) })
}

/// Submits a reminder or a repeated invitation, whose SMTP rejection is reported but does not end the mail. Returns the
/// time of submission if Postfix accepted it.
pub(super) async fn submit_reminder(
    gateway: &Gateway,
    mail: &Mail,
    message: Message,
) -> anyhow::Result<Option<Timestamp>> {
    match submit(gateway, mail, message, Purpose::Reminder).await? {
        Submission::Withheld(_) => Ok(None),
        Submission::Submitted(_, Err(RelayFailure { error: Error::Permanent(reason), .. })) => {
            gateway.store.add_report(&mail.id, &DeliveryReport::ReminderFailed(reason), None).await?;
            Ok(None)
        }
        Submission::Submitted(submitted_at, response) => {
            Ok(response.map(|()| Some(submitted_at)).map_err(|refusal| refusal.error)?)
        }
    }
}

enum Submission {
    /// When the message was submitted, and Postfix's response, which may come long after it has sent the mail on.
    Submitted(Timestamp, Result<(), RelayFailure>),
    /// The mail has ended, is being withdrawn, has lost its link, or belongs to a mailing that was stopped.
    Withheld(TaskOutcome),
}

/// Submits a message with the recipient's link to the relay, unless its mail has ended or is on hold. A requested
/// withdrawal goes to the cluster first.
async fn submit(
    gateway: &Gateway,
    mail: &Mail,
    message: Message,
    purpose: Purpose,
) -> anyhow::Result<Submission> {
    let (brand, texts) = gateway.brand_and_texts(mail.customer(), &mail.language);
    let rendered = spawn_blocking(move || message.write(&brand, &texts)).await??;
    // A withdrawal may arrive during the wait for a connection.
    let mut reservation = gateway.relay.reserve_connection().await?;
    if let Some(current_mail) = gateway.store.decided_or_withdrawing_mail(&mail.exchange).await? {
        drop(reservation);
        if !current_mail.is_open() {
            return Ok(Submission::Withheld(TaskOutcome::Done));
        }
        reservation = match Box::pin(withdraw::submit_now(gateway, &current_mail)).await? {
            Withdrawal::Decided(_) => return Ok(Submission::Withheld(TaskOutcome::Done)),
            // Nobody can accept a revoked sender's mail. At the deadline it is reported as unsent.
            Withdrawal::Rejected(Reason::Certificate) => {
                return Ok(Submission::Withheld(TaskOutcome::Again(mail.expires)));
            }
            Withdrawal::Rejected(_) => gateway.relay.reserve_connection().await?,
            Withdrawal::Failed(error) => return Err((*error).into()),
        };
    }
    if mail.stage == Stage::Sealed
        && mail.options.mailing.is_some()
        && gateway.store.is_held(&mail.id).await?
    {
        drop(reservation);
        return Box::pin(mailing::hold_invitation(gateway, mail)).await.map(Submission::Withheld);
    }
    let is_first_attempt = matches!(purpose, Purpose::Invitation(Attempt { number: 0, .. }));
    let return_path_id = if is_first_attempt { mail.id.to_string() } else { random_id() };
    let now = fairpost::now();
    let submitted_at = (purpose != Purpose::Reminder).then_some(now);
    let Some(envelope_id) =
        gateway.store.record_relay_submission(&return_path_id, mail, purpose, submitted_at).await?
    else {
        return Ok(Submission::Withheld(TaskOutcome::Done));
    };
    let mut outgoing = OutgoingMail {
        from: ReturnPath::Invitation(return_path_id.clone()).address(&gateway.config),
        to: mail.recipient.to_string(),
        original_paths: None,
        original_client: None,
        customer_domain: Some(domain(&mail.sender).to_owned()),
        is_utf8: false,
        envelope_id: (purpose != Purpose::Reminder).then_some(envelope_id),
        mail: rendered,
        is_final_reply_missing: false,
    };
    let response = gateway.relay.submit(reservation, &mut outgoing).await;
    if let Some(submitted_at) = submitted_at.filter(|_| response.is_err() && !outgoing.is_final_reply_missing)
    {
        gateway.store.clear_rejected_submission(&return_path_id, submitted_at).await?;
    }
    Ok(Submission::Submitted(now, response))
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
        pickup_url: delivery.and_then(|delivery| page(config, &delivery.link)),
        id: message_id(config, mail),
    })
}
