//! Tells the senders of mails that a restore has left with files but without a row or a record (`tests::lost_mails`).
//!
//! The cleanup searches for them for a week after a restore, because the old files may be copied back late. A marker
//! among the files records that its sender was told, so not even a second restore repeats that.

use anyhow::Context as _;
use fairpost::{Address, Span, Timestamp};
use fairpost_mime::dsn::Cause;
use sha2::{Digest as _, Sha256};

use crate::common::concurrently;
use crate::common::idn::display_address;
use crate::config::MAX_ATTACHED_BYTES;
use crate::delivery::evidence::SenderCertificate;
use crate::delivery::gateway::Gateway;
use crate::delivery::mailing;
use crate::delivery::message::{Attachment, Message, TextBlock};
use crate::model::custody::{MailFile, Reader};
use crate::model::{MAX_RESTART_DURATION, domain};
use crate::services::smtp;
use crate::storage::store::orphans::Orphan;
use crate::storage::store::rate_limits::RateLimit;

/// How long other gateways leave a notification to the one that has begun it.
const LEASE: Span = Span::from_seconds(600);

pub(super) async fn notify_senders(gateway: &Gateway) -> anyhow::Result<()> {
    let store = &gateway.store;
    let lost_periods = store.database().recently_lost_periods().await?;
    if lost_periods.is_empty() {
        return Ok(());
    }
    // A mail gets its time before its row, so one from just before the backup may be lost too.
    let is_lost = |created: &Timestamp| {
        lost_periods
            .iter()
            .any(|(from, until)| *from <= created.plus(MAX_RESTART_DURATION) && created <= until)
    };
    let orphans = store.orphans().await?;
    let unnotified = concurrently::try_map(&orphans, |orphan| async move {
        let sender = orphan.from.as_deref().and_then(|from| Address::parse(from).ok());
        // Other providers' mails are theirs to report, and a domain's new owner must not learn of the former one's.
        if let Some((sender, created)) = sender.zip(orphan.created.filter(is_lost))
            && gateway.config.is_customer(&sender)
            && !store.is_loss_reported(orphan).await?
            && store.ownership_period(domain(&sender), 0).await?.from <= created
        {
            return Ok(Some((orphan, sender, created)));
        }
        anyhow::Ok(None)
    })
    .await?;
    let unnotified: Vec<_> = unnotified.into_iter().flatten().collect();
    let results = concurrently::try_map(&unnotified, |(orphan, sender, created)| async move {
        match Box::pin(notify_once(gateway, orphan, sender, *created)).await {
            Err(error) if gateway.relay.is_unavailable() => Err(error),
            result => Ok(result),
        }
    })
    .await?;
    results.into_iter().collect()
}

async fn notify_once(
    gateway: &Gateway,
    orphan: &Orphan,
    sender: &Address,
    created: Timestamp,
) -> anyhow::Result<()> {
    let (store, marker) = (&gateway.store, orphan.notified_marker());
    if !store.pass_rate_limit(&marker, RateLimit::OncePer(LEASE), fairpost::now()).await?
        || store.is_loss_reported(orphan).await?
    {
        return Ok(());
    }
    if let Err(error) = notify(gateway, orphan, sender, created).await {
        store.block_rate_limit_until(&marker, Timestamp::EPOCH).await?;
        return Err(error).context("cannot tell a sender of her lost mail yet");
    }
    store.mark_loss_reported(orphan).await
}

/// Sends the notification with the fullest certificate that the relay takes.
async fn notify(
    gateway: &Gateway,
    orphan: &Orphan,
    sender: &Address,
    created: Timestamp,
) -> anyhow::Result<()> {
    let mut certificates = Vec::new();
    let files = gateway.store.orphan_files(orphan, Reader::Sender);
    for kind in [MailFile::Certificate, MailFile::Evidence] {
        if let Some(pdf) = files.read_intact(kind).await?
            && pdf.size()? <= MAX_ATTACHED_BYTES
        {
            certificates.push(Some(SenderCertificate::of_stored(pdf).await?));
        }
    }
    for certificate in certificates.into_iter().chain([None]) {
        let message = compose(gateway, orphan, sender, created, certificate);
        let Err(error) = mailing::send_to_customer(gateway, sender, &gateway.config.language, message).await
        else {
            return Ok(());
        };
        match error.downcast_ref() {
            Some(smtp::Error::Permanent(reason)) if Cause::of(reason) != Cause::Provider => {
                tracing::warn!(
                    exchange = orphan.exchange.as_str(),
                    reason,
                    "the relay refused the notice of a lost mail"
                );
            }
            _ => return Err(error),
        }
    }
    Ok(())
}

fn compose(
    gateway: &Gateway,
    orphan: &Orphan,
    sender: &Address,
    created: Timestamp,
    certificate: Option<SenderCertificate>,
) -> Message {
    let (_, texts) = gateway.brand_and_texts(Some(sender), &gateway.config.language);
    let recipient = display_address(orphan.to.as_deref().unwrap_or_default());
    let advice_id = if certificate.is_some() { "report-lost-certificate" } else { "report-lost-resend" };
    let blocks = vec![
        TextBlock::Paragraph(texts.format("report-lost", &[("recipient", &recipient)])),
        TextBlock::Paragraph(texts.get(advice_id)),
        TextBlock::Facts(vec![
            (texts.get("label-to"), recipient.clone()),
            (texts.get("label-sent"), texts.date(created)),
        ]),
    ];
    let subject =
        texts.format("notify-subject", &[("outcome", &texts.get("outcome-lost")), ("subject", &recipient)]);
    let id = hex::encode(Sha256::digest(orphan.notified_marker()));
    let mut message = Message::to_customer(&gateway.config, &texts, sender, subject, &id, blocks);
    message.attachments.extend(certificate.map(|certificate| Attachment::File {
        name: certificate.file_name("certificate.pdf"),
        media_type: "application/pdf",
        content: certificate.pdf,
    }));
    message.with_mail_number(&texts, &orphan.exchange)
}
