//! Erases the content of one mail at the provider's request, and keeps the evidence of its outcome.
//!
//! Only the command `mail erase` leads here. A sender could otherwise take an accepted letter from its recipient, and
//! keep the receipt (`api::tests::single_letters`).

use anyhow::{Context as _, bail, ensure};
use fairpost::Span;

use crate::delivery::gateway::Gateway;
use crate::delivery::{deletion, evidence, orphans};
use crate::model::custody::{MailFile, MailRows, Reader};
use crate::model::retention::Setting;
use crate::model::{Exchange, Mail, ReceivedStage, domain, reference};
use crate::storage::store::purge::Occasion;

/// Longer than a task may run.
const REPETITION_DELAY: Span = Span::from_seconds(900);

/// Fails unless the mail of this exchange may be erased now.
///
/// # Errors
///
/// When it has a hold, is still open, or has no proof that would remain as its evidence.
pub async fn expect_erasable(gateway: &Gateway, exchange: &Exchange) -> anyhow::Result<()> {
    let (store, number) = (&gateway.store, reference::mail_number(exchange));
    store.database().expect_known_schema().await?;
    if let Some(since) = store.held_since(exchange).await? {
        bail!(
            "the mail has been on hold since {since}. If it may be erased, run `fairpost-gateway mail hold --lift \
             {number}` first"
        );
    }
    // With another database's files, the content would stay.
    store.check_files_match_database().await?;
    let files = store.mail_files(exchange, Reader::Gateway).await?;
    let Some(mail) = store.mail_by_exchange(exchange).await? else {
        let has_ended = match store.received(exchange).await? {
            Some(mail) => mail.recorded_stage != ReceivedStage::Open,
            None => files.custody().has_removed_sender(),
        };
        ensure!(
            has_ended,
            "the mail is still open. Ask its sender to withdraw it or its recipient to decline it, or wait for its \
             deadline"
        );
        // This copies the proof out of the certificate that is about to be deleted.
        return evidence::inbound::proof_in(gateway, &files).await.map(drop);
    };
    ensure!(
        !mail.is_open(),
        "the mail is still open. Run `fairpost-gateway mail withdraw {number}`, and erase it once `mail show` has \
         its outcome"
    );
    ensure!(
        evidence::parsed_proof(gateway, &mail).await?.is_some()
            || files.read(MailFile::Certificate).await?.is_none()
            || evidence::inbound::proof_in(gateway, &files).await?.is_some(),
        "erasing would destroy the only evidence of the outcome: restore the file {} from a backup first",
        MailFile::Proof.name(exchange)
    );
    Ok(())
}

/// Erases a mail that has passed [`expect_erasable`]. It can be repeated.
///
/// # Errors
///
/// When the database or the files can't be written, or no certificate can be issued. The queue then completes it.
pub async fn erase(gateway: &Gateway, exchange: &Exchange) -> anyhow::Result<()> {
    Box::pin(deletion::save_letter_hashes(gateway, exchange)).await.context("nothing was erased")?;
    let now = fairpost::now();
    gateway.store.record_erasure(exchange, now, now.plus(REPETITION_DELAY)).await?;
    Box::pin(gateway.store.record_erasure_act(exchange, keeps_reference(gateway))).await?;
    Box::pin(complete(gateway, exchange)).await.context(
        "the recipient's link is closed, but the erasure is incomplete. Repeat this command, or leave it to a running \
         gateway, which tries again in 15 minutes",
    )?;
    ensure!(
        gateway.store.database().checkpoint().await?,
        "the content was deleted, but a backup or another reader keeps copies in gateway.db-wal: repeat this command"
    );
    Ok(())
}

fn keeps_reference(gateway: &Gateway) -> bool {
    gateway.config.retention_in_force(Setting::KeepReferences) > 0
}

/// Deletes what is left of an erased mail's content, and issues the certificate that states the erasure.
pub(crate) async fn complete(gateway: &Gateway, exchange: &Exchange) -> anyhow::Result<()> {
    let store = &gateway.store;
    store.check_files_match_database().await?;
    let sent_mail = store.mail_by_exchange(exchange).await?;
    let occasion = Occasion::Erasure { keeps_reference: keeps_reference(gateway) };
    // A hold can have been placed since the erasure was recorded.
    let deletes_copies = !occasion.spares(&store.database().custody(exchange).await?, MailRows::Copies);
    // Copies are recognized by the mail's own opening, so the opening must stay until they are gone.
    if let Some(mail) = sent_mail.as_ref().filter(|_| deletes_copies) {
        Box::pin(orphans::erase_copies_of(gateway, mail)).await?;
    }
    store.purge(exchange, occasion).await?;
    if let Some(mail) = sent_mail {
        if deletes_copies {
            store.redact_responses(domain(&mail.sender)).await?;
            store.discard_copies_of(exchange).await?;
        }
        return Box::pin(evidence::reissue(gateway, &Mail { is_archived: true, ..mail })).await;
    }
    if let Some(mail) = store.received(exchange).await? {
        let files = store.mail_files(exchange, Reader::Gateway).await?;
        Box::pin(evidence::inbound::reissue(gateway, &files, &mail.language)).await?;
    }
    Ok(())
}
