//! Decrypts a letter that its recipient has accepted. With its token, that needs neither the cluster nor a CA.

use std::io::{BufWriter, Seek as _};
use std::sync::Arc;

use anyhow::Context as _;
use fairpost::{Identity, SealedMail, Spool};
use fairpost_proto::mail_sealing;
use fairpost_proto::threshold_signing::Token;
use tokio::task::spawn_blocking;

use crate::delivery::gateway::Gateway;
use crate::model::MailForPickup;
use crate::model::custody::MailFile;
use crate::storage::files::SpooledBuffer;
use crate::storage::store::mail_files::MailFiles;

/// Why a mail that was accepted can't be shown.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DecryptMailError {
    /// The sender has locked something other than what it signed.
    #[error("the decrypted content differs from what the sender signed")]
    Fraud,
    /// The sealed mail is missing or damaged.
    #[error("the encrypted mail is missing or damaged")]
    FileLost,
    #[error(transparent)]
    Other(#[from] anyhow::Error),
}

/// The context of an error that no later attempt can overcome.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct UnusableKey(&'static str);

pub(crate) async fn sealed_file(files: &MailFiles) -> Result<SpooledBuffer, DecryptMailError> {
    files.read_usable(MailFile::Sealed).await?.ok_or(DecryptMailError::FileLost)
}

pub(super) async fn parse_sealed_mail(sealed_file: SpooledBuffer) -> anyhow::Result<SealedMail> {
    spawn_blocking(|| SealedMail::read(sealed_file)).await?.context("cannot parse a stored encrypted mail")
}

/// Decrypts an accepted mail, and returns its exact content, positioned at its start.
pub(crate) async fn open(
    gateway: &Gateway,
    delivery: &MailForPickup,
    sealed: SpooledBuffer,
) -> Result<Spool, DecryptMailError> {
    let token = delivery
        .token
        .as_deref()
        .context(UnusableKey("the cluster has not released the mail's decryption key yet"))?;
    let token = Token::parse(token)
        .context(UnusableKey("cannot parse the mail's decryption token stored in the database"))?;
    let mail = parse_sealed_mail(sealed).await?;
    let identity = match (mail.terms().recipient.key, &delivery.identity) {
        // Under CMP1 the token alone decrypts, so any key will do.
        (None, _) => Arc::new(Identity::generate(delivery.recipient.clone())),
        (Some(_), Some(encrypted)) => Arc::new(
            gateway
                .vault
                .decrypt_identity(encrypted)
                .context(UnusableKey("cannot decrypt a recipient's stored keys"))?,
        ),
        (Some(key), None) => gateway
            .customers
            .stored_identity_with_key(&delivery.recipient, key)
            .await?
            .ok_or(DecryptMailError::FileLost)?,
    };
    let decryption_task = spawn_blocking(move || unlock(mail, &identity, &token));
    decryption_task.await.context("the task that decrypts a mail failed")?
}

/// Decrypts the mail with the cluster's token. `Garbage` means that the content is not what the sender signed.
fn unlock(mut mail: SealedMail, identity: &Identity, token: &Token) -> Result<Spool, DecryptMailError> {
    let lock = mail
        .lock_for(identity.sealing_key())
        .context(UnusableKey("cannot read the encrypted key of a stored mail"))?;
    let mut content = Spool::new().context("no temporary disk space for the mail")?;
    match mail.unlock(&lock, token, BufWriter::new(&mut content)) {
        Ok(_) => {}
        Err(mail_sealing::Error::Garbage(_)) => return Err(DecryptMailError::Fraud),
        Err(error) => return Err(anyhow::Error::new(error).context("cannot decrypt a stored mail").into()),
    }
    content.rewind().context("cannot rewind the decrypted mail")?;
    Ok(content)
}
