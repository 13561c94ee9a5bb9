//! Mails for customers: a sealed one gets a link to this provider's pickup page, and everything is forwarded to the
//! mailbox.
//!
//! # Guarantees
//!
//! - The reply to a mail is Postfix's reply to its re-injection: it is in one queue or the other at any time.
//! - What is not a sealed mail for its recipient, of a cluster that is known here, is forwarded unchanged.
//! - The envelope's addresses go back to Postfix byte for byte, and so do the client's name and address.

use std::io::Seek as _;

use fairpost::internal::address;
use fairpost::{Address, SealedMail};
use tokio::task::spawn_blocking;

use super::reply::Reply;
use super::session::Envelope;
use crate::delivery::certify_mail::mail_header::{self, MailHeader};
use crate::delivery::gateway::Gateway;
use crate::delivery::message::{Message, PICKUP_AT_SENDER, RecipientInvitationMail};
use crate::delivery::received;
use crate::model::{Exchange, MailOptions};
use crate::services::smtp::{self, OutgoingMail, SEALED_MARKER_FIELD};
use crate::storage::files::SpooledBuffer;

/// Handles an incoming mail for one recipient, and re-injects it into Postfix.
pub(super) async fn handle_mail(
    gateway: &Gateway,
    envelope: &Envelope,
    raw_to: &[u8],
    mail: SpooledBuffer,
) -> Reply {
    let to = String::from_utf8_lossy(raw_to).into_owned();
    let mail = match address::read(&to) {
        Ok(recipient) if gateway.config.is_customer(&recipient) => {
            with_pickup_link(gateway, &recipient, mail).await
        }
        _ => Ok(mail),
    };
    let mail = match mail {
        Ok(mail) => mail,
        Err(error) => {
            tracing::error!("a sealed mail for a customer can't be stored now: {error:#}");
            return Reply::new(451, "4.3.0", "the gateway can't store this certified mail just now");
        }
    };
    let outgoing = OutgoingMail {
        from: envelope.sender().into_owned(),
        to,
        original_paths: Some([envelope.from.clone(), raw_to.to_vec()]),
        original_client: Some(envelope.client.clone()),
        customer_domain: None,
        envelope_id: None,
        is_utf8: envelope.is_utf8,
        mail,
        is_final_reply_missing: false,
    };
    match gateway.inbound_relay.send_with_envelope(outgoing).await {
        Ok(()) => Reply::new(250, "2.0.0", "forwarded"),
        Err(smtp::Error::Permanent(reply_text)) => relayed_reply(550, "5.0.0", &reply_text),
        Err(smtp::Error::Temporary(reply_text)) => relayed_reply(451, "4.4.0", &reply_text),
    }
}

/// Postfix's reply to the re-injection, verbatim if it is of the same class as `code`; otherwise with `code` and
/// `status`.
fn relayed_reply(code: u16, status: &str, reply_text: &str) -> Reply {
    let parsed = reply_text
        .split_once(' ')
        .and_then(|(reply_code, text)| Some((reply_code.parse::<u16>().ok()?, text.split_once(' ')?)));
    match parsed {
        Some((reply_code, (reply_status, text)))
            if reply_code / 100 == code / 100 && reply_status.split('.').count() == 3 =>
        {
            Reply::new(reply_code, reply_status, text)
        }
        _ => Reply::new(code, status, reply_text),
    }
}

/// The mail to forward. It gets this provider's link if it has a sealed part that the recipient can open here.
async fn with_pickup_link(
    gateway: &Gateway,
    recipient: &Address,
    mail: SpooledBuffer,
) -> anyhow::Result<SpooledBuffer> {
    let domain = gateway.config.domain.clone();
    let (mail, sealed) = spawn_blocking(move || find_sealed_part(&domain, mail)).await??;
    let Some((sealed, outer_header)) = sealed else { return Ok(mail) };
    let terms = sealed.terms().clone();
    // This gateway's own invitation has its link already. Only a restore can have lost another provider's mail since.
    if outer_header.is_own_invitation
        && (gateway.config.is_customer(&terms.sender.address)
            || gateway.store.delivery_by_exchange(&Exchange::from(terms.exchange())).await?.is_some())
    {
        return Ok(mail);
    }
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
    let exchange = Exchange::from(terms.exchange());
    if outer_header.is_answered_at_sender {
        received::note_inbound(gateway, &cluster.name, &sealed).await?;
        return Ok(mail);
    }
    let Some(link) = Box::pin(received::store_inbound(gateway, &cluster.name, sealed)).await? else {
        return Ok(mail);
    };
    let Some(pickup_url) = smtp::page(&gateway.config, &link) else { return Ok(mail) };
    let Some(sealed_part) = received::stored_copy(gateway, &exchange).await? else {
        return Ok(mail);
    };
    let (brand, texts) = gateway.brand_and_texts(None, &gateway.config.language);
    let invitation = RecipientInvitationMail {
        config: &gateway.config,
        texts: &texts,
        sender: &terms.sender.address,
        recipient: &terms.recipient.address,
        // The outer mail is not signed, so its display name and Reply-To must not appear in this provider's layout.
        options: &MailOptions::default(),
        exchange: &exchange,
        created: terms.created,
        expires: terms.expires,
        pickup_url: Some(pickup_url),
        id: outer_header.message_id,
    };
    let message = Message { trace_fields: outer_header.trace, ..invitation.message(sealed_part) };
    Ok(spawn_blocking(move || message.write(&brand, &texts)).await??)
}

/// What is needed of the header of the mail around a sealed part.
struct OuterHeader {
    message_id: String,
    /// The trace fields, such as `Received`: Postfix counts them to detect loops, and filters read them.
    trace: Vec<u8>,
    is_own_invitation: bool,
    /// Whether only the sender's gateway has the key that signs the answer.
    is_answered_at_sender: bool,
}

/// Looks for a sealed part. Also returns the mail, rewound.
fn find_sealed_part(
    domain: &str,
    mut mail: SpooledBuffer,
) -> anyhow::Result<(SpooledBuffer, Option<(SealedMail, OuterHeader)>)> {
    let header = MailHeader::read(&mut mail)?;
    mail.rewind()?;
    let Some(header) = header else { return Ok((mail, None)) };
    // Most mails have no sealed part, and nothing of them is stored.
    let sealed = SealedMail::read(&mut mail).ok();
    mail.rewind()?;
    let Some(sealed) = sealed else { return Ok((mail, None)) };
    let bytes = header.bytes();
    let original_id = mail_header::parse(&bytes).and_then(|parsed| parsed.message_id().map(str::to_owned));
    let message_id = original_id.filter(|id| is_plain_message_id(id)).unwrap_or_else(|| {
        let exchange: String = sealed.exchange().to_string().chars().take(32).collect();
        format!("{exchange}@{domain}")
    });
    let trace = header.trace().collect::<Vec<_>>().concat();
    let is_own_invitation = header.values(SEALED_MARKER_FIELD).any(|mark| mark.eq_ignore_ascii_case(domain));
    let is_answered_at_sender = header.count(PICKUP_AT_SENDER) > 0;
    Ok((mail, Some((sealed, OuterHeader { message_id, trace, is_own_invitation, is_answered_at_sender }))))
}

/// Whether a Message-ID is one that can be written again: without the quotes and brackets that RFC 5322 allows in it,
/// and nobody uses.
fn is_plain_message_id(id: &str) -> bool {
    let side = |side: &str| {
        !side.is_empty()
            && side.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>()[]\\\",;:@".contains(&byte))
    };
    id.len() <= 250 && id.split_once('@').is_some_and(|(left, right)| side(left) && side(right))
}
