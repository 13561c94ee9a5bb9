//! The recipient's copies: the letter, the delivery certificate and the proof.
//!
//! # Guarantees
//!
//! A key or an export gets nothing of a letter that was not accepted, or that needs a second factor or a confirmation
//! (`api::tests::receiving`).

use fairpost::{Proof, Spool, Verdict};

use super::RecipientAgent;
use super::sign_receipt_or_refusal;
use crate::delivery::accepted_letter::{self, DecryptMailError};
use crate::delivery::evidence::{self, inbound};
use crate::delivery::gateway::Gateway;
use crate::model::custody::{MailFile, Reader};
use crate::model::{Mail, MailForPickup, ReceivedMail};
use crate::storage::files::SpooledBuffer;
use crate::storage::store::mail_files::MailFiles;

/// The fullest certificate that the reader of `files` may get. `None` until there is a verdict.
pub(crate) async fn certificate(
    agent: &RecipientAgent,
    files: &MailFiles,
    delivery: &MailForPickup,
    sent_mail: Option<&Mail>,
) -> anyhow::Result<Option<SpooledBuffer>> {
    let (gateway, is_accepted) = (&agent.gateway, delivery.verdict == Some(Verdict::Released.code()));
    // An accepted letter can outlive its sender's copy.
    if let Some(mail) = sent_mail.filter(|mail| !(mail.is_archived && is_accepted)) {
        return evidence::recipient_certificate(gateway, mail, files.reader()).await;
    }
    let kind = if is_accepted { MailFile::Certificate } else { MailFile::Evidence };
    if delivery.verdict.is_none() || !files.may_read(kind) {
        return Ok(None);
    }
    if let Some(stored) = files.read_intact(kind).await? {
        return Ok(Some(stored));
    }
    let proof = match inbound::proof_in(gateway, &files.for_reader(Reader::Gateway)).await? {
        Some(proof) => proof,
        None => sign_receipt_or_refusal::prove(agent, delivery).await?,
    };
    if !is_accepted {
        return inbound::write_without_content(gateway, files, &delivery.language, proof).await;
    }
    let sealed = accepted_letter::sealed_file(files).await?;
    let plaintext = match evidence::can_embed(&sealed) {
        true => None,
        false => Some(accepted_letter::open(gateway, delivery, sealed).await?),
    };
    evidence::inbound_certificate(gateway, files, &delivery.language, proof, plaintext).await
}

/// The certificate for a key or an export. With `includes_content`, it has an accepted letter, or else its hashes.
/// `None` if there is no proof, or the certificate is withheld.
pub(crate) async fn received_certificate(
    agent: &RecipientAgent,
    files: &MailFiles,
    received: &ReceivedMail,
    includes_content: bool,
) -> anyhow::Result<Option<SpooledBuffer>> {
    let (gateway, exchange) = (&agent.gateway, &received.exchange);
    let sent_mail = gateway.store.mail_by_exchange(exchange).await?;
    if !files.may_read(MailFile::Evidence) || sent_mail.as_ref().is_some_and(|mail| !mail.stage.is_end()) {
        return Ok(None);
    }
    if includes_content {
        if let Some(delivery) = readable_delivery(gateway, files).await? {
            return Box::pin(certificate(agent, files, &delivery, sent_mail.as_ref())).await;
        }
        if let Some(hashes) = gateway.store.letter_hashes(exchange).await?
            && let Some(pdf) =
                Box::pin(inbound::certificate_with_hashes(gateway, received, sent_mail.as_ref(), &hashes))
                    .await?
        {
            return Ok(Some(pdf));
        }
    }
    match sent_mail {
        Some(mail) => evidence::certificate_without_content(gateway, &mail, files.reader()).await,
        None => inbound::certificate_without_content(gateway, files, &received.language).await,
    }
}

/// The proof of the certificate without content, for a key or an export.
pub(crate) async fn received_proof(gateway: &Gateway, files: &MailFiles) -> anyhow::Result<Option<Proof>> {
    if !files.may_read(MailFile::Evidence) {
        return Ok(None);
    }
    let proof = inbound::proof_in(gateway, &files.for_reader(Reader::Gateway)).await?;
    Ok(proof.map(|proof| Proof { disclosure: None, ..proof }))
}

/// The letter for a key or an export; `None` unless they may have it, and it is still kept.
pub(crate) async fn received_letter(
    gateway: &Gateway,
    files: &MailFiles,
) -> Result<Option<Spool>, DecryptMailError> {
    let Some(delivery) = readable_delivery(gateway, files).await? else { return Ok(None) };
    let sealed = accepted_letter::sealed_file(files).await?;
    accepted_letter::open(gateway, &delivery, sealed).await.map(Some)
}

/// The recipient's record, if the reader may get the letter, and the record has the token that decrypts it.
async fn readable_delivery(gateway: &Gateway, files: &MailFiles) -> anyhow::Result<Option<MailForPickup>> {
    if !files.may_read(MailFile::Sealed) {
        return Ok(None);
    }
    Ok(gateway
        .store
        .delivery_by_exchange(files.exchange())
        .await?
        .filter(|delivery| delivery.token.is_some()))
}
