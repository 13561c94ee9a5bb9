//! What a provider's support desk sees and does. It learns no subject, content, second factor or link.

use fairpost::{Address, Span, Timestamp, Verdict};
use serde::Serialize;
use utoipa::ToSchema;

use crate::model::custody::{MailFile, Reader};
use crate::model::{
    Exchange, Mail, MailAction, MailId, ReceivedStage, SecondFactor, Stage, TimelineEventKind,
};
use crate::services::journal::Action;
use crate::storage::store::staff_actions::{SUPPORT_ACTOR, StaffAction};
use crate::storage::store::{Result, Store};

const MAX_LISTED: u32 = 100;
const MAX_INVITATIONS_PER_HOUR: usize = 4;
const HOUR: Span = Span::from_seconds(3600);

/// A mail as the support desk sees it.
#[derive(Debug, Serialize, ToSchema)]
pub struct SupportMail {
    /// The id of its exchange, as on its certificates.
    #[schema(value_type = String, example = "9f2b7c0d5e8a41f6b3c2d1e0f9a8b7c6d5e4f3a2b1c0d9e8f7a6b5c4d3e2f1a0")]
    pub exchange: Exchange,
    /// The sender.
    #[schema(example = "anna@example.org")]
    pub from: String,
    /// The recipient.
    #[schema(example = "ben@example.net")]
    pub to: String,
    /// Its stage, or `received` for another provider's mail whose outcome is not known here.
    #[schema(example = "sent")]
    pub stage: &'static str,
    /// When it was sealed.
    #[schema(example = "2026-03-02T09:30:00Z")]
    pub created: String,
    /// Its deadline.
    #[schema(example = "2026-03-05T09:30:00Z")]
    pub expires: String,
    /// The kind of its second factor.
    #[schema(required, example = "sms")]
    pub factor: Option<&'static str>,
    /// Only present while the provider keeps the mail on hold: since when.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "2026-04-01T08:00:00Z")]
    pub held_since: Option<String>,
    /// What happened, the oldest first.
    pub history: Vec<SupportEvent>,
}

/// An entry in a mail's history.
#[derive(Debug, Serialize, ToSchema)]
pub struct SupportEvent {
    /// When it happened.
    #[schema(example = "2026-03-02T09:30:02Z")]
    pub time: String,
    /// What happened.
    #[schema(example = "delayed")]
    pub event: &'static str,
    /// The reply of a mail server or another service.
    #[schema(required, example = "451 4.7.1 greylisted")]
    pub detail: Option<String>,
}

/// Why a request was not carried out.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error(
        "no customer has sent this mail. For another provider's mail, use the start page of the pickup pages"
    )]
    Unknown,
    #[error(
        "the mail is no longer open. For the link to an accepted mail, use the start page of the pickup pages"
    )]
    Ended,
    #[error(
        "the invitation was sent {MAX_INVITATIONS_PER_HOUR} times within an hour: see the mail's history for the cause"
    )]
    TooOften,
    #[error(
        "the recipient's link was disabled, so an invitation would lead nowhere: the sender has to send a new mail"
    )]
    LinkDisabled,
    #[error(transparent)]
    Store(#[from] crate::storage::store::Error),
}

/// The newest mails to this address.
///
/// # Errors
///
/// When the database can't be read.
pub async fn find(store: &Store, recipient: &Address) -> Result<Vec<SupportMail>> {
    let mut mails = Vec::new();
    for exchange in store.exchanges_to(recipient, MAX_LISTED).await? {
        mails.extend(show(store, exchange.as_str()).await?);
    }
    Ok(mails)
}

/// The mail with this id, number or exchange.
///
/// # Errors
///
/// When the database can't be read.
pub async fn show(store: &Store, id: &str) -> Result<Option<SupportMail>> {
    let (mut factor, mut decided_at) = (None, None);
    let (exchange, parties, times, stage) = if let Some(mail) = find_customer_mail(store, id).await? {
        (factor, decided_at) = (mail.options.factor.as_ref().map(SecondFactor::name), mail.decided);
        (mail.exchange, [mail.sender, mail.recipient], [mail.created, mail.expires], mail.stage.name())
    } else if let Some(mail) = store.received_by_number(id).await? {
        decided_at = mail.decided;
        let stage =
            if let ReceivedStage::Decided(_) = mail.stage() { mail.stage().name() } else { "received" };
        (mail.exchange, [mail.sender, mail.recipient], [mail.created, mail.expires], stage)
    } else if let Some(mail) = store.delivery_by_number(id).await? {
        let stage = mail.verdict.and_then(Verdict::from_code).map(|verdict| match verdict {
            Verdict::Released => Stage::Accepted,
            Verdict::Refused => Stage::Refused,
            Verdict::Expired => Stage::Expired,
            Verdict::Withdrawn => Stage::Withdrawn,
        });
        (
            mail.exchange,
            [mail.sender, mail.recipient],
            [mail.created, mail.expires],
            stage.map_or("received", Stage::name),
        )
    } else {
        return Ok(None);
    };
    let timeline = store.timeline(&exchange).await?;
    let mut events: Vec<_> =
        timeline.iter().map(|entry| (entry.at, entry.step.name(), entry.public_detail())).collect();
    events.extend(decided_at.map(|at| (at, stage, None)));
    events.sort_by_key(|(at, ..)| at.seconds());
    let history = events.into_iter().map(|(at, event, detail)| SupportEvent {
        time: at.to_string(),
        event,
        detail: detail.map(str::to_owned),
    });
    let ([from, to], [created, expires]) =
        (parties.each_ref().map(Address::to_string), times.each_ref().map(Timestamp::to_string));
    let held_since = store.held_since(&exchange).await?.as_ref().map(Timestamp::to_string);
    Ok(Some(SupportMail {
        exchange,
        from,
        to,
        stage,
        created,
        expires,
        factor,
        held_since,
        history: history.collect(),
    }))
}

/// Whether the gateway still has the letter of this exchange.
///
/// # Errors
///
/// When the database or the files can't be read.
pub async fn has_content(store: &Store, exchange: &Exchange) -> anyhow::Result<bool> {
    store.mail_files(exchange, Reader::Gateway).await?.exists(MailFile::Sealed).await
}

/// The journal's entry for a command on the mail that [`show`] has found for `id`. An unknown `id` may be anything,
/// such as a recipient's link, and is left out.
pub fn action(command: &str, id: &str, mail: Option<&SupportMail>) -> Action {
    let Some(mail) = mail else { return Action::new(command, "") };
    let action = Action::new(command, id).related(&mail.from).related(&mail.to);
    if id == mail.exchange.as_str() { action } else { action.related(&mail.exchange) }
}

/// Queues the invitation again, for the address that the sender gave.
///
/// # Errors
///
/// Any [`Refusal`].
pub async fn resend(store: &Store, id: &str) -> Result<(), Refusal> {
    let (mail, now) = (find_open_mail(store, id).await?, fairpost::now());
    if !mail.may_invite(now) {
        return Err(if mail.is_link_disabled { Refusal::LinkDisabled } else { Refusal::Ended });
    }
    let mut recent_invitations = store.timeline(&mail.exchange).await?;
    recent_invitations.retain(|entry| {
        matches!(entry.step, TimelineEventKind::Invited | TimelineEventKind::LinkSent)
            && now < entry.at.plus(HOUR)
    });
    if recent_invitations.len() >= MAX_INVITATIONS_PER_HOUR {
        return Err(Refusal::TooOften);
    }
    store.record_action(&mail, StaffAction::Resend, SUPPORT_ACTOR).await?;
    let task = if mail.stage == Stage::Sealed {
        MailAction::Deliver.on(&mail.id)
    } else {
        MailAction::Resend.on(&mail.id)
    };
    Ok(store.add_task_at(task, now).await?)
}

/// Queues the withdrawal, which is signed in the sender's name.
///
/// # Errors
///
/// When the mail is unknown or no longer open.
pub async fn withdraw(store: &Store, id: &str) -> Result<(), Refusal> {
    let mail = find_open_mail(store, id).await?;
    store.record_action(&mail, StaffAction::Withdraw, SUPPORT_ACTOR).await?;
    Ok(store.request_withdrawal(&mail, true, false).await?)
}

async fn find_open_mail(store: &Store, id: &str) -> Result<Mail, Refusal> {
    let mail = find_customer_mail(store, id).await?.ok_or(Refusal::Unknown)?;
    // After a bounce, the withdrawal is queued already.
    (mail.is_answerable(fairpost::now()) && mail.bounce.is_none()).then_some(mail).ok_or(Refusal::Ended)
}

async fn find_customer_mail(store: &Store, id: &str) -> Result<Option<Mail>> {
    if let [mail_id] = store.ids_by_number(id).await?.as_slice() {
        return store.mail(mail_id).await;
    }
    Ok(store.mail_by_exchange(&Exchange::new(id)).await?.or(store.mail(&MailId::new(id)).await?))
}
