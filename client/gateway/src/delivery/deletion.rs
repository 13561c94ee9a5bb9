//! Deletes what no party keeps of a mail, after saving what the remaining evidence needs from it.

use std::io::Seek as _;

use anyhow::{Context as _, ensure};
use digest_io::IoWrapper;
use fairpost_mime::mime::FileList;
use sha2::{Digest as _, Sha256};

use crate::delivery::accepted_letter::{self, DecryptMailError, UnusableKey};
use crate::delivery::evidence::{self, inbound};
use crate::delivery::gateway::Gateway;
use crate::model::custody::{Item, MailFile, MailRows, Reader};
use crate::model::{Exchange, LetterHashes, Mail};
use crate::storage::store::mail_files::MailFiles;
use crate::storage::store::purge::Occasion;

/// Returns how many parties have lost their content or their record.
pub(crate) async fn purge(
    gateway: &Gateway,
    exchange: &Exchange,
    occasion: Occasion,
) -> anyhow::Result<usize> {
    let files = gateway.store.mail_files(exchange, Reader::Gateway).await?;
    Box::pin(preserve_evidence(gateway, &files, occasion)).await.context("that could destroy evidence")?;
    gateway.store.purge(exchange, occasion).await
}

async fn preserve_evidence(gateway: &Gateway, files: &MailFiles, occasion: Occasion) -> anyhow::Result<()> {
    let (store, exchange, custody) = (&gateway.store, files.exchange(), files.custody());
    let spares = |rows: MailRows| occasion.spares(custody, rows);
    let deletes = |item: Item| custody.is_stored(item) && !occasion.spares(custody, item);
    if spares(MailRows::SentRecord)
        && deletes(MailRows::Details.into())
        && let Some(mail) = store.mail_by_exchange(exchange).await?
    {
        Box::pin(issue_lasting_certificate(gateway, &mail, files)).await?;
    }
    if custody.received.is_some() && spares(MailRows::ReceivedEntry) && deletes(MailFile::Sealed.into()) {
        // Both copy what the evidence needs out of the files that are about to be deleted.
        if inbound::proof_in(gateway, files).await?.is_none() {
            inbound::load_header(gateway, files).await?;
        }
        Box::pin(save_letter_hashes(gateway, exchange)).await?;
    }
    Ok(())
}

/// Creates the certificate without content. Fails if archiving would delete a certificate that nothing can replace.
async fn issue_lasting_certificate(gateway: &Gateway, mail: &Mail, files: &MailFiles) -> anyhow::Result<()> {
    match evidence::certificate_without_content(gateway, mail, Reader::Gateway).await {
        Ok(Some(_)) => {}
        Ok(None) => ensure!(
            files.read(MailFile::Certificate).await?.is_none(),
            "no certificate can be made from the file {}: restore it from a backup",
            MailFile::Proof.name(&mail.exchange)
        ),
        // This certificate can be made later without the content, so a failing seal must not postpone the deletion.
        Err(error) if error.is::<evidence::SealUnavailable>() => tracing::warn!(
            mail = mail.id.as_str(),
            "cannot create the delivery certificate (PDF) before archiving the mail, so it will be created on \
             demand: {error:#}"
        ),
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Stores the hashes of a customer's accepted letter in his register, if an export would give him the letter now.
pub(crate) async fn save_letter_hashes(gateway: &Gateway, exchange: &Exchange) -> anyhow::Result<()> {
    let store = &gateway.store;
    let files = store.mail_files(exchange, Reader::RecipientExport).await?;
    if !files.may_read(MailRows::ReceivedEntry) {
        return Ok(());
    }
    let Some(sealed) = files.read_intact(MailFile::Sealed).await? else { return Ok(()) };
    let decrypt = async {
        let delivery = store.delivery_by_exchange(exchange).await.map_err(anyhow::Error::from)?;
        accepted_letter::open(gateway, &delivery.ok_or(DecryptMailError::FileLost)?, sealed).await
    };
    let mut letter = match Box::pin(decrypt).await {
        Ok(letter) => letter,
        Err(DecryptMailError::Other(error)) if !error.is::<UnusableKey>() => return Err(error),
        // Nobody can read such a letter, so waiting for its hashes would keep it for ever.
        Err(error) => {
            tracing::warn!(%exchange, "a letter is deleted without its hashes, because it can't be decrypted: {error:#}");
            return Ok(());
        }
    };
    let hash = move || {
        let (mut attachments, mut hasher) = (FileList::read(&mut letter)?, IoWrapper(Sha256::new()));
        attachments.files.iter_mut().for_each(|file| file.name = None);
        letter.rewind()?;
        std::io::copy(&mut letter, &mut hasher)?;
        anyhow::Ok(LetterHashes { letter_sha256: hasher.0.finalize().into(), attachments })
    };
    Ok(store.set_letter_hashes(exchange, &tokio::task::spawn_blocking(hash).await??).await?)
}
