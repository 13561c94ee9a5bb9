//! Mails for customers: a sealed one gets a link to this provider's pickup page, and everything is forwarded to the
//! mailbox.
//!
//! # Guarantees
//!
//! - The reply to a mail is Postfix's reply to its re-injection: it is in one queue or the other at any time.
//! - What is not a sealed mail for its recipient, of a cluster that is known here, is forwarded unchanged.

use std::io::Seek as _;

use fairpost::{Address, SealedMail, address};
use tokio::task::spawn_blocking;

use super::reply::Reply;
use super::session::Envelope;
use crate::delivery::certify_mail::mail_header::{self, MailHeader};
use crate::delivery::gateway::Gateway;
use crate::delivery::message::{Message, PICKUP_AT_SENDER, RecipientInvitationMail};
use crate::model::{MailForPickup, MailOptions, random_id, sealed_file};
use crate::services::smtp::{self, MARK, OutgoingMail};
use crate::storage::files::SpooledBuffer;

/// Handles an incoming mail for one recipient, and re-injects it into Postfix.
pub(super) async fn take(gateway: &Gateway, envelope: &Envelope, to: &str, mail: SpooledBuffer) -> Reply {
    let mail = match address::read(to) {
        Ok(recipient) if gateway.config.is_customer(&recipient) => linked(gateway, &recipient, mail).await,
        _ => Ok(mail),
    };
    let mail = match mail {
        Ok(mail) => mail,
        Err(error) => {
            tracing::error!("a sealed mail for a customer can't be stored now: {error:#}");
            return Reply::new(451, "4.3.0", "the gateway can't store this certified mail just now");
        }
    };
    let letter = OutgoingMail {
        from: envelope.from.clone(),
        to: to.to_owned(),
        customer: None,
        envelope_id: None,
        is_utf8: envelope.is_utf8,
        mail,
        is_unanswered: false,
    };
    match gateway.inbound_relay.hand_over(letter).await {
        Ok(()) => Reply::new(250, "2.0.0", "forwarded"),
        Err(smtp::Error::Permanent(words)) => passed_on(550, "5.0.0", &words),
        Err(smtp::Error::Temporary(words)) => passed_on(451, "4.4.0", &words),
    }
}

/// Postfix's reply to the re-injection, verbatim if it is of the same class as `code`; otherwise with `code` and
/// `status`.
fn passed_on(code: u16, status: &str, words: &str) -> Reply {
    let said = words
        .split_once(' ')
        .and_then(|(said, rest)| Some((said.parse::<u16>().ok()?, rest.split_once(' ')?)));
    match said {
        Some((said, (known, rest))) if said / 100 == code / 100 && known.split('.').count() == 3 => {
            Reply::new(said, known, rest)
        }
        _ => Reply::new(code, status, words),
    }
}

/// The mail as it goes on: with this provider's link, if there is a sealed one in it that the recipient can open here.
async fn linked(
    gateway: &Gateway,
    recipient: &Address,
    mail: SpooledBuffer,
) -> anyhow::Result<SpooledBuffer> {
    let domain = gateway.config.domain.clone();
    let (mail, sealed) = spawn_blocking(move || find(&domain, mail)).await??;
    let Some((sealed, seen)) = sealed else { return Ok(mail) };
    let terms = sealed.terms().clone();
    let cluster = gateway.clusters.iter().find(|cluster| cluster.trust().cluster() == terms.cluster);
    let Some(cluster) =
        cluster.filter(|_| terms.recipient.address.as_str().eq_ignore_ascii_case(recipient.as_str()))
    else {
        return Ok(mail);
    };
    if let Err(error) = sealed.check(&cluster.trust(), fairpost::now()) {
        tracing::warn!(%error, "an incoming certified mail failed verification: delivering it to the \
            customer as ordinary mail, without a link to the pickup page");
        return Ok(mail);
    }
    let exchange = terms.exchange().to_string();
    let link = match gateway.store.delivery_by_exchange(&exchange).await? {
        Some(known) => known.link,
        None => {
            if gateway.condition.has_wrong_files.load(std::sync::atomic::Ordering::Relaxed) {
                gateway.store.expect_own_files().await?;
            }
            let mut sealed = sealed;
            let part = spawn_blocking(move || SpooledBuffer::of(sealed.part()?)).await??;
            gateway.store.files().put(&sealed_file(&exchange), part).await?;
            let delivery = MailForPickup {
                link: random_id(),
                exchange: exchange.clone(),
                cluster: cluster.name.clone(),
                sender: terms.sender.address.clone(),
                recipient: terms.recipient.address.clone(),
                language: gateway.config.language.clone(),
                protocol: terms.protocol,
                created: terms.created,
                expires: terms.expires,
                identity: None,
                verdict: None,
                token: None,
            };
            gateway.store.add_delivery(&delivery).await?;
            let stored = gateway.store.delivery_by_exchange(&exchange).await?;
            stored.map_or(delivery.link, |stored| stored.link)
        }
    };
    let Some(page) = smtp::page(&gateway.config, &link) else { return Ok(mail) };
    let Some(part) = gateway.store.files().read(&sealed_file(&exchange)).await? else { return Ok(mail) };
    let (brand, texts) = gateway.presentation(None, &gateway.config.language);
    let invitation = RecipientInvitationMail {
        config: &gateway.config,
        texts: &texts,
        sender: &terms.sender.address,
        recipient: &terms.recipient.address,
        // The cover is not signed: its display name and Reply-To don't get this provider's layout around them.
        options: &MailOptions::default(),
        exchange: &exchange,
        created: terms.created,
        expires: terms.expires,
        page: Some(page),
        id: seen.message_id,
    };
    let message = Message { trace: seen.trace, ..invitation.message(part) };
    Ok(spawn_blocking(move || message.write(&brand, &texts)).await??)
}

/// What is kept of the mail around a sealed part.
struct Seen {
    message_id: String,
    /// The lines of the servers on the way: Postfix counts them against loops, and filters read them.
    trace: Vec<u8>,
}

/// Looks for a sealed part that this gateway has not already handled. Also returns the mail, rewound.
fn find(
    domain: &str,
    mut mail: SpooledBuffer,
) -> anyhow::Result<(SpooledBuffer, Option<(SealedMail, Seen)>)> {
    let header = MailHeader::read(&mut mail)?;
    mail.rewind()?;
    let keeps_its_link = |header: &MailHeader| {
        header.count(PICKUP_AT_SENDER) > 0 || header.all(MARK).any(|mark| mark.eq_ignore_ascii_case(domain))
    };
    let Some(header) = header.filter(|header| !keeps_its_link(header)) else {
        return Ok((mail, None));
    };
    // Most mails have none: nothing of them is kept.
    let sealed = SealedMail::read(&mut mail).ok();
    mail.rewind()?;
    let Some(sealed) = sealed else { return Ok((mail, None)) };
    let bytes = header.bytes();
    let own = mail_header::parse(&bytes).and_then(|parsed| parsed.message_id().map(str::to_owned));
    let message_id = own.filter(|id| is_plain(id)).unwrap_or_else(|| {
        let exchange: String = sealed.exchange().to_string().chars().take(32).collect();
        format!("{exchange}@{domain}")
    });
    let trace = header.trace().collect::<Vec<_>>().concat();
    Ok((mail, Some((sealed, Seen { message_id, trace }))))
}

/// Whether a Message-ID is one that can be written again: without the quotes and brackets that RFC 5322 allows in it,
/// and nobody uses.
fn is_plain(id: &str) -> bool {
    let side = |side: &str| {
        !side.is_empty()
            && side.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>()[]\\\",;:@".contains(&byte))
    };
    id.len() <= 250 && id.split_once('@').is_some_and(|(left, right)| side(left) && side(right))
}
