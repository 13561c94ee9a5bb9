//! Tells people other than the sender of a mail's outcome: those who get a copy, and the recipient of a withdrawn mail.
//!
//! Neither mail has the subject or the content, unless the recipient has accepted (`portal::tests::notices`).

use fairpost::Address;
use sha2::{Digest as _, Sha256};
use tokio::task::spawn_blocking;

use crate::common::i18n::LocalizedTexts;
use crate::common::idn::display_address;
use crate::delivery::evidence;
use crate::delivery::gateway::Gateway;
use crate::delivery::message::{Attachment, Message, TextBlock};
use crate::model::custody::Reader;
use crate::model::mail_status::State;
use crate::model::{Mail, Purpose, Stage, TaskOutcome, TimelineEventKind, random_id, sender_label};
use crate::services::smtp::{self, ReturnPath, SEALED_MARKER_FIELD};
use crate::storage::files::SpooledBuffer;

/// Mails the outcome and the delivery certificate to the address at `index` in the mail's `copy_to`.
pub(super) async fn send_outcome_copy(
    gateway: &Gateway,
    mail: Mail,
    index: usize,
) -> anyhow::Result<TaskOutcome> {
    let Some(to) = mail.copy_to().get(index) else { return Ok(TaskOutcome::Done) };
    let to = Address::parse(to)?;
    let (_, texts) = gateway.brand_and_texts(mail.customer(), mail.sender_language());
    let is_answer_unrecorded = Box::pin(evidence::is_answer_unrecorded(gateway, &mail)).await?;
    let compose = |certificate, explanation_id| {
        let mut message = copy_message(gateway, &mail, &texts, &to, certificate, explanation_id);
        message
            .blocks
            .extend(is_answer_unrecorded.then(|| TextBlock::Paragraph(texts.get("notify-unrecorded"))));
        message
    };
    if mail.stage == Stage::Accepted {
        // Base64 adds 37 %.
        let max_pdf_bytes = gateway.config.receipts.max_bytes as u64 / 10 * 7;
        let full_certificate = evidence::recipient_certificate(gateway, &mail, Reader::Sender).await?;
        let full_certificate =
            full_certificate.filter(|pdf| pdf.size().is_ok_and(|size| size <= max_pdf_bytes));
        if full_certificate.is_some()
            && send(
                gateway,
                &mail,
                &texts,
                ReturnPath::Ignored,
                compose(full_certificate, "inform-copy-whole"),
            )
            .await?
            .is_ok()
        {
            return Ok(TaskOutcome::Done);
        }
    }
    let certificate = evidence::certificate_without_content(gateway, &mail, Reader::Sender).await?;
    drop(
        send(
            gateway,
            &mail,
            &texts,
            ReturnPath::Ignored,
            compose(certificate, "inform-copy-without-content"),
        )
        .await?,
    );
    Ok(TaskOutcome::Done)
}

fn copy_message(
    gateway: &Gateway,
    mail: &Mail,
    texts: &LocalizedTexts,
    to: &Address,
    certificate: Option<SpooledBuffer>,
    explanation_id: &str,
) -> Message {
    let (outcome, sender) =
        (texts.get(State::of_stage(mail.stage).text_id()), sender_label(&mail.sender, &mail.options));
    let variables =
        [("outcome", outcome.as_str()), ("sender", &sender), ("recipient", mail.recipient.as_str())];
    let mut message = message_from_sender(gateway, mail, to, texts.format("inform-copy-subject", &variables));
    let mut facts = vec![
        (texts.get("label-to"), display_address(mail.recipient.as_str()).to_string()),
        (texts.get("label-sent"), texts.date(mail.created)),
    ];
    facts.extend(mail.decided.map(|decided| (outcome.clone(), texts.date(decided))));
    facts
        .extend((mail.stage == Stage::Accepted).then(|| (texts.get("portal-subject"), mail.subject.clone())));
    facts.extend(mail.options.reference.clone().map(|reference| (texts.get("portal-reference"), reference)));
    message.blocks =
        vec![TextBlock::Paragraph(texts.format("inform-copy", &variables)), TextBlock::Facts(facts)];
    if let Some(content) = certificate {
        message.blocks.push(TextBlock::Paragraph(texts.get(explanation_id)));
        message.attachments.push(Attachment::File {
            name: "certificate.pdf".to_owned(),
            media_type: "application/pdf",
            content,
        });
    }
    message
}

pub(super) async fn notify_of_withdrawal(gateway: &Gateway, mail: Mail) -> anyhow::Result<TaskOutcome> {
    let timeline = gateway.store.timeline(&mail.exchange).await?;
    let may_have_been_invited = timeline
        .iter()
        .any(|entry| matches!(entry.step, TimelineEventKind::Invited | TimelineEventKind::RecordsLost));
    let Some(reason) =
        mail.options.withdrawal_notice.as_deref().filter(|_| may_have_been_invited && !mail.is_link_disabled)
    else {
        return Ok(TaskOutcome::Done);
    };
    let (_, texts) = gateway.brand_and_texts(mail.customer(), &mail.language);
    let (sender, sent_at) = (sender_label(&mail.sender, &mail.options), texts.date(mail.created));
    let text = |id| texts.format(id, &[("sender", &sender), ("sent", &sent_at)]);
    let mut message = message_from_sender(gateway, &mail, &mail.recipient, text("inform-withdrawn-subject"));
    message.in_reply_to(&format!("<{}>", smtp::message_id(&gateway.config, &mail)));
    message.blocks.push(TextBlock::Paragraph(text("inform-withdrawn")));
    if !reason.is_empty() {
        message.blocks.push(TextBlock::Facts(vec![(text("inform-withdrawn-reason"), reason.to_owned())]));
    }
    let (store, return_id) = (&gateway.store, random_id());
    store.add_return_path(&return_id, &mail.exchange, Purpose::WithdrawalNotice).await?;
    let message = message.with_mail_number(&texts, &mail.exchange);
    if let Err(reason) = send(gateway, &mail, &texts, ReturnPath::Invitation(return_id), message).await? {
        store.add_timeline_entry(&mail.exchange, TimelineEventKind::WithdrawalNoticeFailed, &reason).await?;
    }
    Ok(TaskOutcome::Done)
}

/// A mail in the sender's name, as the invitation is. A retry has the same Message-ID.
fn message_from_sender(gateway: &Gateway, mail: &Mail, to: &Address, subject: String) -> Message {
    let (domain, digest) =
        (&gateway.config.domain, Sha256::digest(format!("Outcome of {} for {to}", mail.id)));
    let mut fields =
        vec![(SEALED_MARKER_FIELD, domain.clone()), ("Auto-Submitted", "auto-generated".to_owned())];
    fields.extend(mail.options.reply_to.iter().map(|address| ("Reply-To", format!("<{address}>"))));
    Message {
        trace_fields: Vec::new(),
        from: (mail.options.sender_name.clone(), mail.sender.to_string()),
        to: to.clone(),
        title: subject.clone(),
        subject,
        date: fairpost::now(),
        id: format!("{:.32}@{domain}", hex::encode(digest)),
        extra_fields: fields,
        blocks: Vec::new(),
        attachments: Vec::new(),
    }
}

/// The inner error is the reason for which Postfix rejects the message permanently.
async fn send(
    gateway: &Gateway,
    mail: &Mail,
    texts: &LocalizedTexts,
    return_path: ReturnPath,
    message: Message,
) -> anyhow::Result<Result<(), String>> {
    let ((brand, texts), to) = (gateway.brand_and_texts(mail.customer(), texts.code()), message.to.clone());
    let rendered = spawn_blocking(move || message.write(&brand, &texts)).await??;
    let from = return_path.address(&gateway.config);
    match gateway.relay.send_for_customer(&mail.sender, Some(&from), &to, rendered).await {
        Ok(_) => Ok(Ok(())),
        Err(smtp::Error::Permanent(reason)) => {
            tracing::warn!(
                mail = mail.id.as_str(),
                reason,
                "Postfix refused a copy or a notice of withdrawal"
            );
            Ok(Err(reason))
        }
        Err(error) => Err(error.into()),
    }
}
