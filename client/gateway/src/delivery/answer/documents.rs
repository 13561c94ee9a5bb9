//! The recipient's copies: the letter and the delivery certificate.
//!
//! # Guarantees
//!
//! A key or an export gets nothing of a letter that was not accepted, or that needs a second factor or a confirmation
//! (`api::tests::receiving`).

use fairpost::{Spool, Verdict};

use super::RecipientAgent;
use super::sign_receipt_or_refusal::{self, DecryptMailError};
use crate::delivery::evidence;
use crate::model::{Mail, MailForPickup, ReceivedMail};
use crate::storage::files::SpooledBuffer;

/// The certificate for a recipient who may read the mail if it was accepted. `None` until there is a verdict.
pub(crate) async fn certificate(
    agent: &RecipientAgent,
    delivery: &MailForPickup,
    sent_mail: Option<&Mail>,
) -> anyhow::Result<Option<SpooledBuffer>> {
    let (gateway, is_accepted) = (&agent.gateway, delivery.verdict == Some(Verdict::Released.code()));
    // An accepted letter can outlive its sender's copy.
    if let Some(mail) = sent_mail.filter(|mail| !(mail.is_archived && is_accepted)) {
        return evidence::recipient_certificate(gateway, mail).await;
    }
    if delivery.verdict.is_none() {
        return Ok(None);
    }
    let name = if is_accepted { delivery.certificate_file() } else { delivery.evidence_file() };
    if let Some(stored) = gateway.store.files().read_intact(&name).await? {
        return Ok(Some(stored));
    }
    let proof = match evidence::inbound::stored_proof(gateway, &delivery.exchange).await? {
        Some(proof) => proof,
        None => sign_receipt_or_refusal::prove(agent, delivery).await?,
    };
    if !is_accepted {
        return evidence::inbound::write_without_content(
            gateway,
            &delivery.exchange,
            &delivery.language,
            proof,
        )
        .await;
    }
    let sealed = sign_receipt_or_refusal::sealed_file(agent, delivery).await?;
    let plaintext = match evidence::can_embed(&sealed) {
        true => None,
        false => Some(sign_receipt_or_refusal::open(agent, delivery, sealed).await?),
    };
    evidence::inbound_certificate(gateway, delivery, proof, plaintext).await
}

/// The certificate for a key or an export. It embeds the letter only if `includes_content` is set, and they may have
/// that. `None` if there is no proof, or the certificate is withheld.
pub(crate) async fn received_certificate(
    agent: &RecipientAgent,
    received: &ReceivedMail,
    includes_content: bool,
) -> anyhow::Result<Option<SpooledBuffer>> {
    let (gateway, exchange) = (&agent.gateway, &received.exchange);
    let sent_mail = gateway.store.mail_by_exchange(exchange).await?;
    if received.withholds_certificate() || sent_mail.as_ref().is_some_and(|mail| !mail.stage.is_end()) {
        return Ok(None);
    }
    if includes_content && let Some(delivery) = readable_delivery(agent, received).await? {
        return Box::pin(certificate(agent, &delivery, sent_mail.as_ref())).await;
    }
    match sent_mail {
        Some(mail) => evidence::certificate_without_content(gateway, &mail).await,
        None => evidence::inbound::certificate_without_content(gateway, received).await,
    }
}

/// The letter for a key or an export; `None` unless they may have it, and it is still kept.
pub(crate) async fn received_letter(
    agent: &RecipientAgent,
    received: &ReceivedMail,
) -> Result<Option<Spool>, DecryptMailError> {
    let Some(delivery) = readable_delivery(agent, received).await? else { return Ok(None) };
    let sealed = sign_receipt_or_refusal::sealed_file(agent, &delivery).await?;
    sign_receipt_or_refusal::open(agent, &delivery, sealed).await.map(Some)
}

async fn readable_delivery(
    agent: &RecipientAgent,
    received: &ReceivedMail,
) -> anyhow::Result<Option<MailForPickup>> {
    if !received.has_letter() {
        return Ok(None);
    }
    Ok(agent.gateway.store.delivery_by_exchange(&received.exchange).await?)
}
