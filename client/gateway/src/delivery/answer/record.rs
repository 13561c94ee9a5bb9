//! Records an authenticated recipient's answer in the timeline, and says what kept it from counting.

use super::cluster_and_smtp_calls::RecipientRequest;
use super::sign_receipt_or_refusal::AcceptOrDeclineResult;
use crate::delivery::gateway::Gateway;
use crate::model::{Mail, MailForPickup, Obstacle, TimelineEventKind};

/// Call it before anything is signed. `login` is the second factor's name, `PROGRAM_LOGIN`, or empty for a mailed code.
pub(crate) async fn record(
    gateway: &Gateway,
    delivery: &MailForPickup,
    sent_mail: Option<&Mail>,
    request: RecipientRequest,
    login: &str,
) -> anyhow::Result<()> {
    let (store, exchange) = (&gateway.store, &delivery.exchange);
    let confirmer = sent_mail.and_then(|mail| mail.options.confirmer.as_deref());
    // While the recipient waits for a confirmation, every press of the button comes here.
    let timeline = if confirmer.is_some() { store.timeline(exchange).await? } else { Vec::new() };
    let is_new = |event_kind| timeline.iter().all(|entry| entry.step != event_kind);
    if is_new(TimelineEventKind::Authenticated) {
        store.add_timeline_entry(exchange, TimelineEventKind::Authenticated, login).await?;
    }
    let choice = match request {
        RecipientRequest::Decline => TimelineEventKind::ChoseToDecline,
        _ => TimelineEventKind::ChoseToAccept,
    };
    store.begin_answer(delivery, choice, sent_mail.is_none()).await?;
    if let Some(name) = confirmer.filter(|_| is_new(TimelineEventKind::ConfirmationAwaited)) {
        let label = gateway.config.confirmer_label(name);
        store.add_timeline_entry(exchange, TimelineEventKind::ConfirmationAwaited, label).await?;
    }
    Ok(())
}

/// Why an authenticated recipient's answer did not count, unless that has been reported already.
pub(crate) const fn obstacle(
    result: &anyhow::Result<AcceptOrDeclineResult>,
) -> Option<(Obstacle, &'static str)> {
    match result {
        Ok(AcceptOrDeclineResult::Unreachable) => {
            Some((Obstacle::Service, "the cluster could not be reached"))
        }
        Ok(AcceptOrDeclineResult::RecipientKeyNotHeld) => {
            Some((Obstacle::Service, "the mail is sealed for a key that the gateway does not have"))
        }
        Ok(AcceptOrDeclineResult::FileLost) => Some((Obstacle::File, "")),
        Err(_) => Some((Obstacle::Service, "an internal error occurred in the gateway")),
        Ok(_) => None,
    }
}
