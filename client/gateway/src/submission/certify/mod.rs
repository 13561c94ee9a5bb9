//! The one way in: an original of a customer becomes a sealed mail, stored, with what is left to do.
//!
//! # Guarantees
//!
//! - Nobody signs in another's name: the header says the same sender as the login, and one of this provider's domains.
//! - What servers have put on the mail, and what it has for its sender alone (`Bcc`), is not in what is sealed. Each recipient's is sealed by
//!   itself.
//! - The same mail handed in again is the same mail. What makes it the same is its sender, recipient and content, with the Message-ID in it.
//!   A mail without one is known by how Postfix received it; one from a program, by the program's own key. So two equal mails that
//!   somebody meant to send are two.
//! - When a mail is given back, its sealed part, its link and its task are stored and synced. The original is gone.

mod original;
mod refusal;

use anyhow::Context as _;
use fairpost::seal::{self, Options, Sealed};
use fairpost::spool::Spool;
use fairpost::{Address, Card, Identity, Protocol, Span, Trust, address};
use rand::RngCore as _;
use std::io::{BufWriter, Seek as _, Write as _};
use std::sync::Arc;
use tokio::task::spawn_blocking;

use super::answer::Answer;
use crate::config::Config;
use crate::files::Content;
use crate::store::deliveries::Delivery;
use crate::store::mails::{Mail, Stage, sealed_file};
use crate::store::tasks::Task;
use crate::texts::Language;
use crate::{Gateway, directory};
use original::Examined;
pub use refusal::{Refusal, Status};

/// A mail that a customer wants certified, for one recipient.
#[derive(Debug)]
pub struct Original<M = Spool> {
    /// Who sends it. That it is this customer is known already: by the login in Postfix, or by a program's key.
    pub sender: Address,
    /// Who is to receive it.
    pub recipient: Address,
    /// The mail, as a mail program sends it.
    pub mail: M,
    /// The sender's language; none: what the mail says, else that of the configuration.
    pub language: Option<Language>,
    /// How long the recipient has to accept; none: as [`Options::default`] has it.
    pub lifetime: Option<Span>,
    /// What a program calls this mail, to hand it in again without sending it twice. Unique to its customer.
    pub key: Option<String>,
}

/// Seals an original, and sees to it that it is sent.
///
/// # Errors
///
/// A [`Refusal`], with words for its sender. After one that [is temporary](Refusal::is_temporary) the same may be handed in again.
pub async fn certify(gateway: &Gateway, original: Original<impl Into<Content>>) -> Result<Mail, Refusal> {
    let Original { sender, recipient, mail, language, lifetime, key } = original;
    let original = Original { sender, recipient, mail: mail.into(), language, lifetime, key };
    let lifetime = lifetime.unwrap_or(Options::default().lifetime);
    let config = gateway.config.clone();
    let examined = spawn_blocking(move || original::examine(&config, original)).await;
    let examined = examined.map_err(|error| Refusal::Later(error.into()))??;
    let fingerprint = examined.fingerprint.clone();
    if let Some(known) = gateway.store.mail_by_fingerprint(&fingerprint).await.context("the store")? {
        return Ok(known);
    }
    let mail = Box::pin(seal(gateway, examined, lifetime)).await?;
    let (delivery, deliver) = (delivery(&mail), Task::Deliver { mail: mail.id.clone() });
    let delivery = Some(&delivery).filter(|_| opens_here(&gateway.config, &mail));
    if gateway.store.add_mail_for(&mail, delivery, &[deliver]).await.context("the store")? {
        return Ok(mail);
    }
    // The same mail came by another connection meanwhile.
    gateway.store.files().remove(&mail.sealed_file()).await?;
    let known = gateway.store.mail_by_fingerprint(&fingerprint).await.context("the store")?;
    Ok(known.context("a mail that was there is gone")?)
}

/// The answer to Postfix for one recipient of a mail.
pub(super) async fn take(gateway: &Gateway, from: &str, to: &str, mail: Content) -> Answer {
    let (sender, recipient) = match people(&gateway.config, from, to) {
        Ok(people) => people,
        Err(refusal) => return refusal.into(),
    };
    let original = Original { sender, recipient, mail, language: None, lifetime: None, key: None };
    match certify(gateway, original).await {
        Ok(mail) => Answer::new(250, "2.0.0", format!("certified as {}", mail.id)),
        Err(refusal) => refusal.into(),
    }
}

/// Whether a mail from and to these may be certified at all: what can be said before it is there.
pub(super) fn check_envelope(config: &Config, from: &str, to: &str) -> Result<(), Answer> {
    Ok(people(config, from, to).map(|_| ())?)
}

fn people(config: &Config, from: &str, to: &str) -> Result<(Address, Address), Refusal> {
    if from.is_empty() {
        return Err(Refusal::NoSender);
    }
    let sender = address::read(from).map_err(Refusal::Sender)?;
    if !config.is_customer(&sender) {
        return Err(Refusal::NoCustomer { sender });
    }
    Ok((sender, address::read(to).map_err(Refusal::Recipient)?))
}

/// Whether the recipient has a page here. Under CMP2 his own provider has his keys, or he himself.
fn opens_here(config: &Config, mail: &Mail) -> bool {
    mail.protocol == Protocol::Cmp1 || config.is_customer(&mail.recipient)
}

/// Seals the mail, and stores the sealed part.
async fn seal(gateway: &Gateway, examined: Examined, lifetime: Span) -> Result<Mail, Refusal> {
    let Examined { sender, recipient, draft, language, subject, message_id, fingerprint } = examined;
    let cluster = gateway.clusters.choose()?;
    let identity = gateway.customers.identity(&sender).await.context("the sender's identity")?;
    let card = directory::find_card(gateway, &recipient).await.context("the recipient's card")?;
    // A card that this cluster's authorities don't vouch for is none here.
    let trust = cluster.trust().as_ref().clone();
    let card = card.filter(|card| card.check(&trust, fairpost::now()).is_ok());
    let lock = Lock { identity, card, recipient, trust, lifetime };
    let sealing = spawn_blocking(move || lock.seal(draft)).await.context("sealing")?;
    let (sealed, part) = sealing.context("sealing")?;

    let exchange = sealed.exchange.to_string();
    gateway.store.files().put(&sealed_file(&exchange), part).await.context("the sealed mail")?;
    Ok(Mail {
        id: secret(),
        fingerprint,
        sender,
        // As it stands on the card, which may have other capital letters.
        recipient: sealed.terms.recipient.address.clone(),
        subject,
        message_id,
        language: language.code().to_owned(),
        cluster: cluster.name.clone(),
        exchange,
        protocol: sealed.terms.protocol,
        created: sealed.terms.created,
        expires: sealed.terms.expires,
        stage: Stage::Sealed,
        decided: None,
        detail: String::new(),
    })
}

/// The mail as its recipient sees it.
fn delivery(mail: &Mail) -> Delivery {
    Delivery {
        link: secret(),
        exchange: mail.exchange.clone(),
        cluster: mail.cluster.clone(),
        sender: mail.sender.clone(),
        recipient: mail.recipient.clone(),
        language: mail.language.clone(),
        protocol: mail.protocol,
        created: mail.created,
        expires: mail.expires,
        identity: None,
        verdict: None,
        token: None,
    }
}

/// 32 hexadecimal digits that nobody guesses.
pub(super) fn secret() -> String {
    let mut bytes = [0; 16];
    rand::rngs::OsRng.fill_bytes(&mut bytes);
    hex::encode(bytes)
}

/// What it takes to seal a mail.
struct Lock {
    identity: Arc<Identity>,
    card: Option<Card>,
    recipient: Address,
    trust: Trust,
    lifetime: Span,
}

impl Lock {
    /// The sealed part of a draft, ready to be read.
    fn seal(self, mut draft: original::Draft) -> anyhow::Result<(Sealed, Content)> {
        let Self { identity, card, recipient, trust, lifetime } = self;
        let mut part = Content::new();
        let mut out = BufWriter::new(&mut part);
        let options = |protocol| Options { protocol, lifetime, now: None };
        let sealed = match &card {
            Some(card) => seal::seal(&identity, card, &trust, options(Protocol::Cmp2), &mut draft, &mut out),
            None => {
                let options = options(Protocol::Cmp1);
                seal::seal_to_address(&identity, &recipient, &trust, options, &mut draft, &mut out)
            }
        }?;
        out.flush()?;
        drop(out);
        part.rewind()?;
        Ok((sealed, part))
    }
}
