//! Enters the mails to customers in their registers. `queue::follow_received` then follows each to its end.
//!
//! # Guarantees
//!
//! Tested in `api::tests::receiving` and `api::tests::register`.
//!
//! - Another provider's mail is entered before Postfix gets its reply, and a customer's once its invitation has left.
//! - The cleanup enters what an earlier release has stored, and what a restore has left with only its file.
//! - An erased mail is never stored again.

use std::sync::atomic::Ordering;

use fairpost::SealedMail;
use tokio::task::spawn_blocking;

use crate::common::concurrently;
use crate::delivery::gateway::Gateway;
use crate::delivery::records;
use crate::model::custody::{MailFile, Reader};
use crate::model::mail_status::Cause;
use crate::model::{
    Exchange, ExchangeAction, Mail, MailForPickup, PickupLink, ReceivedMail, Stage, TimelineEventKind,
    random_id,
};
use crate::storage::files::SpooledBuffer;

/// Stores a verified mail from outside, and enters it. Returns its link, unless the mail was erased.
pub(crate) async fn store_inbound(
    gateway: &Gateway,
    cluster: &str,
    mut sealed: SealedMail,
) -> anyhow::Result<Option<PickupLink>> {
    let (store, new_delivery) = (&gateway.store, describe_inbound(gateway, cluster, &sealed));
    let exchange = &new_delivery.exchange;
    if store.database().custody(exchange).await?.is_erased {
        return Ok(None);
    }
    let recipient_key = sealed.terms().recipient.key;
    if store.delivery_by_exchange(exchange).await?.is_none() {
        // Fail while the file store is not this database's, as with an empty mount point.
        if gateway.health.has_wrong_file_store.load(Ordering::Relaxed) {
            store.check_files_match_database().await?;
        }
        let sealed_part = spawn_blocking(move || SpooledBuffer::of(sealed.part()?)).await??;
        store.put_inbound(exchange, sealed_part).await?;
        store.add_delivery(&new_delivery).await?;
    }
    let Some(delivery) = store.delivery_by_exchange(exchange).await? else { return Ok(None) };
    // A copy of a customer's mail is entered by its own task, which knows its second factor.
    if store.mail_by_exchange(exchange).await?.is_none() {
        let is_guarded = match recipient_key.filter(|_| delivery.identity.is_none()) {
            Some(key) => {
                gateway.customers.stored_identity_with_key(&delivery.recipient, key).await?.is_none()
            }
            None => false,
        };
        enter(gateway, &ReceivedMail::of_pickup(&delivery, is_guarded)).await?;
        Box::pin(records::update(gateway, exchange)).await?;
    }
    Ok(Some(delivery.link))
}

/// The stored copy of a mail that has just arrived, for its invitation.
pub(crate) async fn stored_copy(
    gateway: &Gateway,
    exchange: &Exchange,
) -> anyhow::Result<Option<SpooledBuffer>> {
    gateway.store.mail_files(exchange, Reader::Gateway).await?.read(MailFile::Sealed).await
}

/// Enters a verified mail that can be answered only on its sender's page, and stores nothing else of it.
pub(crate) async fn note_inbound(
    gateway: &Gateway,
    cluster: &str,
    sealed: &SealedMail,
) -> anyhow::Result<()> {
    let mail = ReceivedMail::of_pickup(&describe_inbound(gateway, cluster, sealed), true);
    if gateway.store.mail_by_exchange(&mail.exchange).await?.is_none() {
        enter(gateway, &mail).await?;
        Box::pin(records::update(gateway, &mail.exchange)).await?;
    }
    Ok(())
}

fn describe_inbound(gateway: &Gateway, cluster: &str, sealed: &SealedMail) -> MailForPickup {
    let terms = sealed.terms();
    MailForPickup {
        link: PickupLink::new(random_id()),
        exchange: Exchange::from(terms.exchange()),
        cluster: cluster.to_owned(),
        sender: terms.sender.address.clone(),
        recipient: terms.recipient.address.clone(),
        language: gateway.config.language.clone(),
        protocol: terms.protocol,
        created: terms.created,
        expires: terms.expires,
        identity: None,
        verdict: None,
        token: None,
    }
}

/// Enters a customer's mail to a customer, if the recipient has a link and may have been told of it.
pub(crate) async fn enter_sent_mail(gateway: &Gateway, mail: &Mail) -> anyhow::Result<()> {
    let store = &gateway.store;
    let Some(delivery) = store.delivery_by_exchange(&mail.exchange).await? else { return Ok(()) };
    let may_be_known = match mail.stage {
        Stage::Sealed => false,
        Stage::Accepted | Stage::Refused => true,
        Stage::Sent => store.mail_status(mail).await?.cause != Some(Cause::InvitationUnconfirmed),
        Stage::Expired | Stage::Withdrawn | Stage::Undeliverable => {
            let timeline = store.timeline_without_outages(&mail.exchange).await?;
            timeline.iter().any(|entry| entry.step == TimelineEventKind::Invited)
        }
    };
    if may_be_known && gateway.config.is_customer(&mail.recipient) {
        // An archived mail no longer says whether it had a second factor.
        let is_guarded = mail.options.needs_one_time_key() || mail.is_archived;
        enter(
            gateway,
            &ReceivedMail { protocol: mail.protocol, ..ReceivedMail::of_pickup(&delivery, is_guarded) },
        )
        .await?;
    }
    Ok(())
}

async fn enter(gateway: &Gateway, mail: &ReceivedMail) -> anyhow::Result<()> {
    let keep_days = gateway.config.setting(&mail.recipient, |profile| profile.keep_days);
    Ok(gateway.store.add_received(mail, keep_days).await?)
}

/// Enters the mails that gateways of earlier releases have stored. Each delivery is read once.
pub(crate) async fn enter_unchecked(gateway: &Gateway) -> anyhow::Result<()> {
    loop {
        let deliveries = gateway.store.unchecked_deliveries().await?;
        if deliveries.is_empty() {
            return Ok(());
        }
        enter_deliveries(gateway, deliveries).await?;
    }
}

/// Like [`enter_unchecked`], for these exchanges only.
pub(crate) async fn enter_unchecked_among(gateway: &Gateway, exchanges: &[Exchange]) -> anyhow::Result<()> {
    let mut deliveries = Vec::new();
    for exchange in exchanges {
        deliveries.extend(gateway.store.unchecked_deliveries_of(exchange).await?);
    }
    enter_deliveries(gateway, deliveries).await
}

async fn enter_deliveries(gateway: &Gateway, deliveries: Vec<MailForPickup>) -> anyhow::Result<()> {
    let store = &gateway.store;
    for delivery in &deliveries {
        match store.mail_by_exchange(&delivery.exchange).await? {
            None => enter(gateway, &ReceivedMail::of_pickup(delivery, false)).await?,
            Some(mail) if !gateway.config.is_customer(&mail.recipient) => {}
            Some(mail) if mail.stage == Stage::Sealed => {
                store.add_task_at(ExchangeAction::Receive.on(&mail.exchange), fairpost::now()).await?;
            }
            Some(mail) => enter_sent_mail(gateway, &mail).await?,
        }
    }
    store.mark_deliveries_checked(deliveries).await
}

/// For a week after a restore, stores other providers' mails again that have a file, but neither a row nor a record.
pub(crate) async fn recover_lost(gateway: &Gateway) -> anyhow::Result<()> {
    let (store, config) = (&gateway.store, &gateway.config);
    if store.database().recently_lost_periods().await?.is_empty() {
        return Ok(());
    }
    let orphans = store.orphans().await?;
    concurrently::try_map(&orphans, |orphan| async move {
        let Some(file) = store.orphan_files(orphan, Reader::Gateway).read_usable(MailFile::Sealed).await?
        else {
            return Ok(());
        };
        let Ok(sealed) = spawn_blocking(|| SealedMail::read(file)).await? else { return Ok(()) };
        let terms = sealed.terms();
        if config.is_customer(&terms.recipient.address)
            && !config.is_customer(&terms.sender.address)
            && let Some(cluster) =
                gateway.clusters.iter().find(|cluster| cluster.trust().cluster() == terms.cluster)
        {
            Box::pin(store_inbound(gateway, &cluster.name, sealed)).await?;
        }
        anyhow::Ok(())
    })
    .await
    .map(drop)
}
