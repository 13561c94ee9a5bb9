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

use super::deliver::{DELAYED, NO_CONNECTION, UNSENT};
use super::notify;
use crate::common::idn::readable;
use crate::delivery::gateway::Gateway;
use crate::delivery::mailing;
use crate::delivery::message::{Message, TextBlock};
use crate::model::mailing::{Mailing, RowState, count};
use crate::model::{DeliveryReport, Mail, random_id};
use crate::services::smtp;
use crate::storage::store::delivery_reports::NewReport;
use crate::storage::store::rate_limits::RateLimit;

const PAUSE: Duration = Duration::from_secs(10);
/// The pause after a notice that the relay has not taken.
const RETRY: Span = Span::from_seconds(120);
const MAX_LISTED: usize = 20;
const WAITING: &str = "the invitation is waiting for the provider's mail server";

/// Mailings, each with the number of its letters that have not left.
type Mailings = Vec<(Mailing, usize)>;

pub(super) async fn watch(gateway: Arc<Gateway>) {
    loop {
        tokio::time::sleep(PAUSE).await;
        if !gateway.condition.yields_tasks.load(Relaxed)
            && let Err(error) = Box::pin(report(&gateway.current(), fairpost::now())).await
        {
            tracing::warn!("cannot report delayed invitations yet: {error:#}");
        }
    }
}

pub(crate) async fn report(gateway: &Gateway, now: Timestamp) -> anyhow::Result<()> {
    let (store, before) = (&gateway.store, an_hour_before(now));
    while let mails @ [_, ..] = store.newly_delayed(now, before).await?.as_slice() {
        for mail in mails {
            let reason = if gateway.relay.is_closed() { NO_CONNECTION } else { WAITING };
            let report = NewReport::new(DeliveryReport::Delayed(reason.to_owned()), UNSENT);
            store.file_report(&mail.id, NewReport { is_quiet: true, ..report }).await?;
            // A row is counted with its mailing.
            store.record_delay(mail, !mail.options.is_silent && mail.options.mailing.is_none()).await?;
        }
    }
    let mut addressees = BTreeMap::<String, (Address, Mailings)>::new();
    let mut add = |to: Address, mailing: Option<_>| {
        addressees.entry(to.as_str().to_ascii_lowercase()).or_insert((to, Vec::new())).1.extend(mailing);
    };
    store.untold_senders(now).await?.into_iter().for_each(|sender| add(sender, None));
    for id in store.mailings_to_check(before).await? {
        let Some(mailing) = store.mailing(&id).await?.filter(|found| found.started <= before) else {
            continue;
        };
        let rows = store.mailing_progress(&id).await?;
        match (mailing::addressee(gateway, &mailing, &rows).cloned(), count(&rows, RowState::is_leaving)) {
            (Some(to), waiting @ 1..) => add(to, Some((mailing, waiting))),
            _ => store.mark_mailing_checked(&id, mailing.started).await?,
        }
    }
    for (key, (to, mailings)) in addressees {
        if let Err(error) = Box::pin(tell(gateway, &key, &to, &mailings, now)).await {
            if gateway.relay.is_closed() {
                return Err(error);
            }
            tracing::warn!("cannot tell a sender of delayed invitations yet: {error:#}");
        }
    }
    Ok(())
}

fn an_hour_before(now: Timestamp) -> Timestamp {
    Timestamp::from_millis(now.millis().saturating_sub(DELAYED.millis())).unwrap_or(Timestamp::EPOCH)
}

async fn tell(
    gateway: &Gateway,
    key: &str,
    to: &Address,
    mailings: &Mailings,
    now: Timestamp,
) -> anyhow::Result<()> {
    let (store, key) = (&gateway.store, format!("delays {}", hex::encode(Sha256::digest(key))));
    if !store.pass_rate_limit(&key, RateLimit::OncePer(RETRY), now).await? {
        return Ok(());
    }
    let sent = match (store.untold_delays(to, now, MAX_LISTED).await?, mailings.is_empty()) {
        ((mails, _), true) if mails.is_empty() => return Ok(()),
        ((mut mails, 1), true) => {
            let id = DeliveryReport::Delayed(String::new()).id(Some(UNSENT));
            Box::pin(notify::report(gateway, mails.remove(0), &id)).await.map(drop)
        }
        ((mails, number), _) => send_list(gateway, to, &mails, number, mailings).await,
    };
    sent.or_else(|error| match error.downcast_ref() {
        Some(smtp::Error::Permanent(_)) => Ok(()),
        _ => Err(error),
    })?;
    store.reopen_rate_limit(&key, now.plus(DELAYED)).await?;
    for (mailing, _) in mailings {
        store.mark_mailing_checked(&mailing.id, mailing.started).await?;
    }
    Ok(store.mark_delays_told(to, an_hour_before(now)).await?)
}

/// `mails` are the first of `number`.
async fn send_list(
    gateway: &Gateway,
    to: &Address,
    mails: &[Mail],
    number: usize,
    mailings: &Mailings,
) -> anyhow::Result<()> {
    let languages = mailings.iter().map(|(mailing, _)| mailing.about.language.as_str());
    let language = languages.chain(mails.iter().map(Mail::sender_language)).next().unwrap_or_default();
    let (_, texts) = gateway.presentation(Some(to), language);
    let total = number + mailings.iter().map(|(_, waiting)| waiting).sum::<usize>();
    let mut listed: Vec<_> = mailings
        .iter()
        .map(|(mailing, waiting)| {
            (mailing.about.subject.clone(), texts.counted("mailing-letter-count", *waiting))
        })
        .collect();
    listed.extend(mails.iter().map(|mail| (readable(mail.recipient.as_str()), mail.subject.clone())));
    let mut blocks = vec![TextBlock::Paragraph(texts.get("delays-what")), TextBlock::Facts(listed)];
    if number > mails.len() {
        let more = (number - mails.len()).to_string();
        blocks.push(TextBlock::Paragraph(texts.format("delays-more", &[("count", &more)])));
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
