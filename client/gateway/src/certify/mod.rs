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

pub(crate) mod header;
mod original;
mod refusal;

use anyhow::Context as _;
use fairpost::seal::{self, Options, Sealed};
use fairpost::spool::Spool;
use fairpost::{Address, Card, Identity, Protocol, Span, Trust};
use std::io::{BufWriter, Seek as _, Write as _};
use std::sync::Arc;
use tokio::task::spawn_blocking;

use crate::Gateway;
use crate::config::Config;
use crate::files::Content;
use crate::i18n::Language;
use crate::model::{Delivery, Mail, Stage, Task, random_id, sealed_file};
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
    /// The largest size in bytes; none: `submission.max_bytes`.
    pub max_bytes: Option<u64>,
}

/// Seals an original, and sees to it that it is sent.
///
/// # Errors
///
/// A [`Refusal`], with words for its sender. After one that [is temporary](Refusal::is_temporary) the same may be handed in again.
pub async fn certify(gateway: &Gateway, original: Original<impl Into<Content>>) -> Result<Mail, Refusal> {
    let Original { sender, recipient, mail, language, lifetime, key, max_bytes } = original;
    let original = Original { sender, recipient, mail: mail.into(), language, lifetime, key, max_bytes };
    let lifetime = lifetime.unwrap_or(Options::default().lifetime);
    let config = gateway.config.clone();
    let examined = spawn_blocking(move || original::examine(&config, original)).await;
    let examined = examined.map_err(|error| Refusal::Later(error.into()))??;
    let fingerprint = examined.fingerprint.clone();
    if let Some(known) = gateway.store.mail_by_fingerprint(&fingerprint).await.context("the store")? {
        return Ok(known);
    }
    let (mail, identity) = Box::pin(seal(gateway, examined, lifetime)).await?;
    let (delivery, deliver) = (delivery(&mail, identity), Task::Deliver { mail: mail.id.clone() });
    let delivery = Some(&delivery).filter(|_| opens_here(&gateway.config, &mail));
    if gateway.store.add_mail_for(&mail, delivery, &[deliver]).await.context("the store")? {
        return Ok(mail);
    }
    // The same mail came by another connection meanwhile.
    gateway.store.files().remove(&mail.sealed_file()).await?;
    let known = gateway.store.mail_by_fingerprint(&fingerprint).await.context("the store")?;
    Ok(known.context("a mail that was there is gone")?)
}

/// Whether the recipient has a page here. Under CMP2 his own provider has his keys, or he himself.
fn opens_here(config: &Config, mail: &Mail) -> bool {
    mail.protocol == Protocol::Cmp1 || config.is_customer(&mail.recipient)
}

/// The recipient's card, if a cluster trusts it; none if the recipient has none.
pub(crate) async fn find_card(gateway: &Gateway, recipient: &Address) -> anyhow::Result<Option<Card>> {
    let now = fairpost::now();
    let is_trusted =
        |card: &Card| gateway.clusters.iter().any(|cluster| card.check(&cluster.trust(), now).is_ok());
    if !gateway.config.is_customer(recipient) {
        return gateway.cards.find(recipient, is_trusted).await;
    }
    let Some(identity) = gateway.customers.existing(recipient).await? else { return Ok(None) };
    Ok(Some(Card::parse(&identity.card(now)?)?).filter(is_trusted))
}

/// The card to seal to. An address of the provider's that has no identity yet may be a typo, so it gets one for this
/// mail alone, which is returned encrypted. It becomes the customer's when she answers the mail.
async fn recipient_keys(
    gateway: &Gateway,
    recipient: &Address,
    trust: &Trust,
) -> anyhow::Result<Option<(Card, Option<Vec<u8>>)>> {
    let now = fairpost::now();
    let keys = match find_card(gateway, recipient).await? {
        None if gateway.config.is_customer(recipient) => {
            let identity = gateway.customers.generate(recipient, now).await?;
            let encrypted = gateway.vault.encrypt(identity.to_secret_text()?.as_bytes())?;
            Some((Card::parse(&identity.card(now)?)?, Some(encrypted)))
        }
        card => card.map(|card| (card, None)),
    };
    // Another cluster may trust a card that this one does not.
    Ok(keys.filter(|(card, _)| card.check(trust, fairpost::now()).is_ok()))
}

/// Seals the mail, and stores the sealed part. Also returns the recipient's identity, if it is for this mail alone.
async fn seal(
    gateway: &Gateway,
    examined: Examined,
    lifetime: Span,
) -> Result<(Mail, Option<Vec<u8>>), Refusal> {
    let Examined { sender, recipient, draft, language, subject, message_id, fingerprint } = examined;
    let cluster = gateway.clusters.choose()?;
    let identity = gateway.customers.identity(&sender).await.context("the sender's identity")?;
    // As it stands in the identity, which may have other capital letters.
    let sender = identity.address().clone();
    let trust = cluster.trust().as_ref().clone();
    let (card, own_identity) =
        recipient_keys(gateway, &recipient, &trust).await.context("the recipient's card")?.unzip();
    let lock = Lock { identity, card, recipient, trust, lifetime };
    let sealing = spawn_blocking(move || lock.seal(draft)).await.context("sealing")?;
    let (sealed, part) = sealing.context("sealing")?;

    let exchange = sealed.exchange.to_string();
    gateway.store.files().put(&sealed_file(&exchange), part).await.context("the sealed mail")?;
    let mail = Mail {
        id: random_id(),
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
    };
    Ok((mail, own_identity.flatten()))
}

/// The mail as its recipient sees it.
fn delivery(mail: &Mail, identity: Option<Vec<u8>>) -> Delivery {
    Delivery {
        link: random_id(),
        exchange: mail.exchange.clone(),
        cluster: mail.cluster.clone(),
        sender: mail.sender.clone(),
        recipient: mail.recipient.clone(),
        language: mail.language.clone(),
        protocol: mail.protocol,
        created: mail.created,
        expires: mail.expires,
        identity,
        verdict: None,
        token: None,
    }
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
