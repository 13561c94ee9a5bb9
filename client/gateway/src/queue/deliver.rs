//! Sends a sealed mail to its recipient.

use anyhow::Context as _;
use tokio::task::spawn_blocking;

use crate::Gateway;
use crate::i18n::LocalizedTexts;
use crate::message::RecipientInvitationMail;
use crate::model::{Mail, Stage, TaskOutcome};
use crate::smtp::{Error, ReturnPath, message_id, page};

/// Submits the invitation, with the sealed mail attached, to Postfix. If Postfix rejects it permanently, the mail is
/// withdrawn and its sender is told why.
///
/// # Errors
///
/// When it can't be sent now.
pub(super) async fn deliver(gateway: &Gateway, mail: Mail) -> anyhow::Result<TaskOutcome> {
    if mail.stage != Stage::Sealed {
        return Ok(TaskOutcome::Done);
    }
    if mail.expires <= fairpost::now() {
        gateway.store.mark_undeliverable(&mail.id, "the mail could not be sent before its deadline").await?;
        return Ok(TaskOutcome::Done);
    }
    let sealed = gateway
        .store
        .files()
        .read(&mail.sealed_file())
        .await?
        .context("the encrypted mail is missing from the gateway's storage")?;
    let (brand, texts) = gateway.presentation(Some(&mail.sender), &mail.language);
    let message = invitation(gateway, &mail, &texts).await?.message(sealed);
    let written = spawn_blocking(move || message.write(&brand, &texts)).await??;
    let from = ReturnPath::Invitation(mail.id.clone()).address(&gateway.config);
    match gateway.relay.send(Some(&from), &mail.recipient, written).await {
        Ok(()) => Ok(TaskOutcome::Reached { stage: Stage::Sent, at: None }),
        Err(Error::Permanent(words)) => {
            gateway.store.mark_undeliverable(&mail.id, &words).await?;
            Ok(TaskOutcome::Done)
        }
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn invitation<'i>(
    gateway: &'i Gateway,
    mail: &'i Mail,
    texts: &'i LocalizedTexts,
) -> anyhow::Result<RecipientInvitationMail<'i>> {
    let (config, delivery) = (&gateway.config, gateway.store.delivery_by_exchange(&mail.exchange).await?);
    Ok(RecipientInvitationMail {
        config,
        texts,
        sender: &mail.sender,
        recipient: &mail.recipient,
        options: &mail.options,
        created: mail.created,
        expires: mail.expires,
        page: delivery.and_then(|delivery| page(config, &delivery.link)),
        id: message_id(config, mail),
    })
}
