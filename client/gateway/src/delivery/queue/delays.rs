//! Tells senders of invitations that have not left after an hour.
//!
//! This is no task, since it must not wait behind the tasks that it reports on. Each delay is told once, and an address
//! gets at most one such mail an hour, whichever gateway finds the delay (`tests::delays`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use fairpost::{Address, Span, Timestamp};
use sha2::{Digest as _, Sha256};

use super::deliver::{DELAY_WARNING_TIME, NO_CONNECTION_REASON, UNSENT_REPORT_KEY};
use super::notify;
use crate::common::idn::display_address;
use crate::delivery::gateway::Gateway;
use crate::delivery::mailing;
use crate::delivery::message::{Message, TextBlock};
use crate::model::mailing::{Mailing, RowState, count};
use crate::model::{DeliveryReport, Mail, random_id};
use crate::services::smtp;
use crate::storage::store::delivery_reports::NewReport;
use crate::storage::store::rate_limits::RateLimit;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The delay after a notification that the relay has not accepted.
const RETRY_INTERVAL: Span = Span::from_seconds(120);
const MAX_LISTED: usize = 20;
const WAITING_REASON: &str = "the invitation is waiting for the provider's mail server";

/// Mailings, each with the number of its invitations that are still unsent.
type DelayedMailings = Vec<(Mailing, usize)>;

pub(super) async fn watch(gateway: Arc<Gateway>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if !gateway.health.leaves_tasks_to_others.load(Relaxed)
            && !gateway.health.has_wrong_clock.load(Relaxed)
            && let Err(error) = Box::pin(report_delays(&gateway.current(), fairpost::now())).await
        {
            tracing::warn!("cannot report delayed invitations yet: {error:#}");
        }
    }
}

/// Records the invitations that are still unsent after an hour, and sends each sender one notification of them.
pub(crate) async fn report_delays(gateway: &Gateway, now: Timestamp) -> anyhow::Result<()> {
    let (store, cutoff) = (&gateway.store, an_hour_before(now));
    while let mails @ [_, ..] = store.newly_delayed(now, cutoff).await?.as_slice() {
        for mail in mails {
            let reason = if gateway.relay.is_unavailable() { NO_CONNECTION_REASON } else { WAITING_REASON };
            let report = NewReport::new(DeliveryReport::Delayed(reason.to_owned()), UNSENT_REPORT_KEY);
            store.store_report(&mail.id, NewReport { skips_notification: true, ..report }).await?;
            // A mailing's mail is reported with its mailing, not by itself.
            store.record_delay(mail, !mail.is_silent() && mail.options.mailing.is_none()).await?;
        }
    }
    let mut addressees = BTreeMap::<String, (Address, DelayedMailings)>::new();
    let mut add_addressee = |to: Address, mailing: Option<_>| {
        addressees.entry(to.as_str().to_ascii_lowercase()).or_insert((to, Vec::new())).1.extend(mailing);
    };
    store
        .senders_with_unreported_delays(now)
        .await?
        .into_iter()
        .for_each(|sender| add_addressee(sender, None));
    for id in store.mailings_to_check(cutoff).await? {
        let Some(mailing) = store.mailing(&id).await?.filter(|mailing| mailing.started_at <= cutoff) else {
            continue;
        };
        let rows = store.mailing_progress(&id).await?;
        match (
            mailing::notification_address(gateway, &mailing, &rows).cloned(),
            count(&rows, RowState::awaits_invitation),
        ) {
            (Some(to), unsent_count @ 1..) => add_addressee(to, Some((mailing, unsent_count))),
            _ => store.mark_mailing_checked(&id, mailing.started_at).await?,
        }
    }
    for (lowercase_address, (to, mailings)) in addressees {
        if let Err(error) = Box::pin(notify_sender(gateway, &lowercase_address, &to, &mailings, now)).await {
            if gateway.relay.is_unavailable() {
                return Err(error);
            }
            tracing::warn!("cannot tell a sender of delayed invitations yet: {error:#}");
        }
    }
    Ok(())
}

fn an_hour_before(now: Timestamp) -> Timestamp {
    Timestamp::from_millis(now.millis().saturating_sub(DELAY_WARNING_TIME.millis()))
        .unwrap_or(Timestamp::EPOCH)
}

async fn notify_sender(
    gateway: &Gateway,
    lowercase_address: &str,
    to: &Address,
    mailings: &DelayedMailings,
    now: Timestamp,
) -> anyhow::Result<()> {
    let (store, rate_limit_key) =
        (&gateway.store, format!("delays {}", hex::encode(Sha256::digest(lowercase_address))));
    if !store.pass_rate_limit(&rate_limit_key, RateLimit::OncePer(RETRY_INTERVAL), now).await? {
        return Ok(());
    }
    let send_result = match (store.unreported_delays(to, now, MAX_LISTED).await?, mailings.is_empty()) {
        ((mails, _), true) if mails.is_empty() => return Ok(()),
        ((mut mails, 1), true) => {
            let id = DeliveryReport::Delayed(String::new()).id(Some(UNSENT_REPORT_KEY));
            Box::pin(notify::send_report(gateway, mails.remove(0), &id)).await.map(drop)
        }
        ((mails, mail_count), _) => send_delay_list(gateway, to, &mails, mail_count, mailings).await,
    };
    send_result.or_else(|error| match error.downcast_ref() {
        Some(smtp::Error::Permanent(_)) => Ok(()),
        _ => Err(error),
    })?;
    store.block_rate_limit_until(&rate_limit_key, now.plus(DELAY_WARNING_TIME)).await?;
    for (mailing, _) in mailings {
        store.mark_mailing_checked(&mailing.id, mailing.started_at).await?;
    }
    Ok(store.mark_delays_reported(to, an_hour_before(now)).await?)
}

/// Sends one notification that lists the delays. `mails` are the first of `mail_count` delayed mails.
async fn send_delay_list(
    gateway: &Gateway,
    to: &Address,
    mails: &[Mail],
    mail_count: usize,
    mailings: &DelayedMailings,
) -> anyhow::Result<()> {
    let languages = mailings.iter().map(|(mailing, _)| mailing.metadata.language.as_str());
    let language = languages.chain(mails.iter().map(Mail::sender_language)).next().unwrap_or_default();
    let (_, texts) = gateway.brand_and_texts(Some(to), language);
    let total = mail_count + mailings.iter().map(|(_, unsent_count)| unsent_count).sum::<usize>();
    let mut entries: Vec<_> = mailings
        .iter()
        .map(|(mailing, unsent_count)| {
            (mailing.metadata.subject.clone(), texts.format_count("mailing-letter-count", *unsent_count))
        })
        .collect();
    entries.extend(mails.iter().map(|mail| (display_address(mail.recipient.as_str()), mail.subject.clone())));
    let mut blocks = vec![TextBlock::Paragraph(texts.get("delays-what")), TextBlock::Facts(entries)];
    if mail_count > mails.len() {
        let omitted_count = (mail_count - mails.len()).to_string();
        blocks.push(TextBlock::Paragraph(texts.format("delays-more", &[("count", &omitted_count)])));
    }
    blocks.extend(gateway.config.portal_url_for(to).map(|portal| TextBlock::Link {
        label: texts.get("notify-portal-button"),
        introduction: texts.get("mailing-summary-link"),
        url: format!("{portal}/{}", if mails.is_empty() { "mailings" } else { "" }),
    }));
    let topic = texts.format("delays-subject", &[("count", &total.to_string())]);
    let subject =
        texts.format("notify-subject", &[("outcome", &texts.get("outcome-delayed")), ("subject", &topic)]);
    let message = Message::to_customer(&gateway.config, &texts, to, subject, &random_id(), blocks);
    mailing::send_to_customer(gateway, to, language, message).await
}
