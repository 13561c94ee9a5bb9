//! Sends a sealed mail to its recipient.

use anyhow::Context as _;
use fairpost::mail::Cover;
use fairpost_proto::ids::ExchangeId;
use tokio::task::spawn_blocking;

use crate::Gateway;
use crate::i18n::Language;
use crate::model::{Mail, Progress, Stage};
use crate::smtp::{self, Error, ReturnPath, message_id, page};

/// Hands a sealed mail to Postfix, with a text around it that says what it is and where it opens. One that Postfix will never take is
/// withdrawn, and its sender told why.
///
/// # Errors
///
/// When it can't be sent now.
pub(super) async fn deliver(gateway: &Gateway, mail: Mail) -> anyhow::Result<Progress> {
    if mail.stage != Stage::Sealed {
        return Ok(Progress::Done);
    }
    if mail.expires <= fairpost::now() {
        gateway.store.mark_undeliverable(&mail.id, "the mail could not be sent before its deadline").await?;
        return Ok(Progress::Done);
    }
    let sealed =
        gateway.store.files().read(&mail.sealed_file()).await?.context("the sealed mail is missing")?;
    let delivery = gateway.store.delivery_by_exchange(&mail.exchange).await?;
    let page = delivery.and_then(|delivery| page(&gateway.config, &delivery.link));
    let wording = smtp::wording(Language::from_code(&mail.language).unwrap_or_default(), page.as_deref());
    let exchange = hex::decode(&mail.exchange).ok().and_then(|bytes| ExchangeId::from_slice(&bytes));
    let exchange = exchange.context("the mail's exchange in the database")?;
    let (id, domain) = (message_id(&gateway.config, &mail), gateway.config.domain.clone());
    let (own, to) = (mail.id.clone(), mail.recipient.clone());
    let from = ReturnPath::Invitation(own.clone()).address(&gateway.config);
    let packing = spawn_blocking(move || {
        let cover = Cover {
            from: &mail.sender,
            to: &mail.recipient,
            expires: mail.expires,
            exchange,
            protocol: mail.protocol,
            message_id: &id,
            date: mail.created,
        };
        smtp::pack(&wording, &domain, &cover, &[], sealed)
    });
    match gateway.relay.send(Some(&from), &to, packing.await??).await {
        Ok(()) => Ok(Progress::Reached { stage: Stage::Sent, at: None }),
        Err(Error::Permanent(words)) => {
            gateway.store.mark_undeliverable(&own, &words).await?;
            Ok(Progress::Done)
        }
        Err(error) => Err(error.into()),
    }
}
