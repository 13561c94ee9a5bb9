//! Tells a recipient what became of the answer that he gave on his page, whatever the page showed him.
//!
//! A notice has the link, which needs a new code, and no subject, proof or attachment. Nothing here signs a receipt
//! (`tests::answers`).

use std::sync::Arc;

use anyhow::Context as _;
use fairpost::client::ContentDisclosure;
use fairpost::{Timestamp, Verdict};
use sha2::{Digest as _, Sha256};

use super::poll_mail_outcome::last_answer_at;
use super::schedule::{self, PollSchedule};
use crate::delivery::evidence;
use crate::delivery::gateway::Gateway;
use crate::delivery::message::{Message, TextBlock};
use crate::model::custody::{MailFile, Reader};
use crate::model::{
    DeliveryReport, Exchange, Mail, MailForPickup, Obstacle, Purpose, TaskOutcome, random_id, without_secrets,
};
use crate::services::smtp::{self, ReturnPath};

/// Tells the recipient that his acceptance has taken effect, and when.
pub(super) async fn notify_of_acceptance(
    gateway: &Gateway,
    exchange: &Exchange,
) -> anyhow::Result<TaskOutcome> {
    let store = &gateway.store;
    let Some(delivery) = store.delivery_by_exchange(exchange).await? else { return Ok(TaskOutcome::Done) };
    let Some(mail) = store.mail_by_exchange(exchange).await? else {
        return Box::pin(poll_inbound(gateway, &delivery)).await;
    };
    let has_answered_on_page = last_answer_at(gateway, exchange).await?.is_some();
    // An answer recorded on the pickup page suffices for the notice, so an unreadable proof must not delay it.
    let is_answer_unrecorded = match evidence::is_answer_unrecorded(gateway, &mail).await {
        Err(_) if has_answered_on_page => false,
        result => result?,
    };
    if let Some(decided_at) = mail.decided
        && (has_answered_on_page || is_answer_unrecorded || gateway.config.is_customer(&mail.recipient))
        && let Some(reason) =
            send_notice(gateway, &delivery, Some(&mail), Some(decided_at), is_answer_unrecorded).await?
    {
        let reason = without_secrets(&reason);
        store.add_report(&mail.id, &DeliveryReport::Blocked(Obstacle::Notice, reason), None).await?;
    }
    Ok(TaskOutcome::Done)
}

/// Polls the verdict on another provider's mail, which no other task does, and sends the notice if it is released.
async fn poll_inbound(gateway: &Gateway, delivery: &MailForPickup) -> anyhow::Result<TaskOutcome> {
    if delivery.verdict.is_some_and(|verdict| verdict != Verdict::Released.code()) {
        return Ok(TaskOutcome::Done);
    }
    let store = &gateway.store;
    let cluster = gateway.clusters.get(&delivery.cluster)?;
    let files = store.mail_files(&delivery.exchange, Reader::Gateway).await?;
    let header = evidence::inbound::load_header(gateway, &files).await?;
    let header = header
        .with_context(|| format!("the file {} is missing", MailFile::Sealed.name(&delivery.exchange)))?;
    let identity = match (&delivery.identity, header.terms().recipient.key) {
        (Some(encrypted), _) => Some(Arc::new(gateway.vault.decrypt_identity(encrypted)?)),
        (None, Some(key)) => gateway.customers.with_key(&delivery.recipient, key).await?,
        (None, None) => None,
    };
    let (now, grace) = (fairpost::now(), cluster.trust().view().parameters().grace);
    let last_activity_at = last_answer_at(gateway, &delivery.exchange).await?.unwrap_or(delivery.created);
    let poll_again = TaskOutcome::Again(schedule::next_poll_at(
        PollSchedule::FREQUENT,
        now,
        last_activity_at,
        delivery.expires,
        grace,
    ));
    let Some(identity) = identity else {
        return Ok(if now < delivery.expires.plus(grace) { poll_again } else { TaskOutcome::Done });
    };
    let outcome = match Box::pin(cluster.client.status(&identity, &header)).await {
        Err(error) if cluster.is_undecidable(&error, &header).await => {
            store.mark_undecidable(&delivery.exchange).await?;
            return Ok(TaskOutcome::Again(PollSchedule::UNDECIDABLE.next_poll_at(now, last_activity_at)));
        }
        outcome => outcome?,
    };
    let Some(outcome) = outcome else { return Ok(poll_again) };
    store.keep_verdict(&delivery.link, outcome.verdict.code(), &outcome.token.to_bytes()).await?;
    if outcome.verdict == Verdict::Released {
        let (_, report) =
            Box::pin(cluster.client.proof(&identity, &header, ContentDisclosure::Acceptance)).await?;
        send_notice(gateway, delivery, None, Some(report.time), false).await?;
    }
    Ok(TaskOutcome::Done)
}

/// Sends the link to a recipient whose answer has led to no verdict.
pub(super) async fn notify_of_unfinished_answer(
    gateway: &Gateway,
    exchange: &Exchange,
) -> anyhow::Result<TaskOutcome> {
    let mail = gateway.store.mail_by_exchange(exchange).await?;
    if let Some(delivery) = gateway.store.delivery_by_exchange(exchange).await?
        && delivery.verdict.is_none()
        && fairpost::now() < delivery.expires
        && mail.as_ref().is_none_or(Mail::awaits_recipient)
    {
        send_notice(gateway, &delivery, mail.as_ref(), None, false).await?;
    }
    Ok(TaskOutcome::Done)
}

/// Tells the recipient that his acceptance took effect at `accepted_at`, or else that his answer is unfinished. Returns
/// the relay's reason if it rejects the notice permanently. A retry has the same Message-ID.
async fn send_notice(
    gateway: &Gateway,
    delivery: &MailForPickup,
    mail: Option<&Mail>,
    accepted_at: Option<Timestamp>,
    is_answer_unrecorded: bool,
) -> anyhow::Result<Option<String>> {
    let text_id = if accepted_at.is_some() { "answer-accepted" } else { "answer-unfinished" };
    let (brand, texts) = gateway.brand_and_texts(mail.and_then(Mail::customer), &delivery.language);
    let (domain, variables) = (&gateway.config.domain, [("sender", delivery.sender.as_str())]);
    let subject = texts.format(&format!("{text_id}-subject"), &variables);
    let facts = match accepted_at {
        Some(time) => {
            let custody = gateway.store.database().custody(&delivery.exchange).await?;
            let until = texts.last_whole_day(fairpost::now(), gateway.config.readable_until(&custody));
            vec![
                (texts.get("outcome-accepted"), texts.date(time)),
                (texts.get("answer-readable-until"), until),
            ]
        }
        None => vec![(texts.get("label-until"), texts.date(delivery.expires))],
    };
    let reply_to = delivery.reply_address(mail);
    let mut blocks = vec![TextBlock::Paragraph(texts.format(text_id, &variables)), TextBlock::Facts(facts)];
    blocks.extend(is_answer_unrecorded.then(|| TextBlock::Paragraph(texts.get("answer-unrecorded"))));
    blocks.extend(smtp::page(&gateway.config, &delivery.link).map(|url| TextBlock::Link {
        label: texts.get("invitation-button"),
        introduction: texts.get("invitation-page"),
        url,
    }));
    blocks.push(TextBlock::Note(texts.format("answer-reply", &[("address", reply_to)])));
    let message = Message {
        trace_fields: Vec::new(),
        from: (
            format!("{} - {}", texts.get("service-name"), brand.provider.name),
            format!("receipts@{domain}"),
        ),
        to: delivery.recipient.clone(),
        title: subject.clone(),
        subject,
        date: fairpost::now(),
        id: format!(
            "{:.32}@{domain}",
            hex::encode(Sha256::digest(format!("{text_id} {}", delivery.link.expose_secret())))
        ),
        extra_fields: vec![
            ("Auto-Submitted", "auto-generated".to_owned()),
            ("Reply-To", format!("<{reply_to}>")),
        ],
        blocks,
        attachments: Vec::new(),
    };
    let message = message.with_mail_number(&texts, &delivery.exchange);
    let rendered = tokio::task::spawn_blocking(move || message.write(&brand, &texts)).await??;
    let mut from = ReturnPath::Ignored.address(&gateway.config);
    if mail.is_some_and(|mail| mail.stage.is_end()) {
        let return_path_id = random_id();
        gateway.store.add_return_path(&return_path_id, &delivery.exchange, Purpose::AcceptanceNotice).await?;
        from = ReturnPath::Invitation(return_path_id).address(&gateway.config);
    }
    match gateway.relay.send(Some(&from), &delivery.recipient, rendered).await {
        Err(smtp::Error::Permanent(reason))
            if fairpost_mime::dsn::Cause::of(&reason) != fairpost_mime::dsn::Cause::Provider =>
        {
            tracing::warn!(
                exchange = delivery.exchange.as_str(),
                reason,
                "the relay refused a notice to a recipient"
            );
            Ok(Some(reason))
        }
        result => Ok(result.map(|()| None)?),
    }
}
