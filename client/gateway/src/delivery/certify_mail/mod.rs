//! Certifies a customer's mail: seals it, stores it and queues its tasks. LMTP and the HTTP API share this.
//!
//! # Guarantees
//!
//! - Nobody signs in another's name: the header names the login, or a mailbox that is shared with it.
//! - Header fields that servers have added, and those private to the sender (`Bcc`), are not sealed. Each recipient's
//!   mail is sealed separately.
//! - Submission is idempotent. A mail is identified by its sender, recipient and content, including the Message-ID. A
//!   mail without one is identified by Postfix's `Received` field; one from the API, by its idempotency key. So two
//!   identical mails that were sent on purpose remain two. Options are no part of the identity: see `repetition`.
//! - When a mail is returned, its sealed part, its opening, its link and its tasks are stored and synced.
//! - Header fields with options, which may hold a passphrase, are in neither the sealed mail nor the opening.
//! - The terms of a mail with a second factor or a confirmer name a one-time key, so no other certificate for the
//!   address can sign. The mail is encrypted to that key (CMP2), so the cluster's token alone does not decrypt it.

mod confirmation;
mod content_warnings;
mod daily_limit;
mod deadline;
#[cfg(test)]
mod fuzzing;
mod header_tap;
mod letter;
pub(crate) mod mail_header;
mod malware;
mod prepared;
mod preview;
mod quota;
mod rejection;
mod repetition;
mod sender_options;
mod sms_tag;
#[cfg(test)]
mod tests;
mod validation;

use std::sync::Arc;

use anyhow::Context as _;
use digest_io::IoWrapper;
use fairpost::seal::{self, Addressee, Options, Sealed};
use fairpost::{Address, Card, Identity, Protocol, Spool, Trust};
use fairpost_mime::mime::FileList;
use sha2::{Digest as _, Sha256};
use tokio::task::spawn_blocking;

use crate::common::concurrently;
use crate::delivery::gateway::Gateway;
pub use crate::model::WaivedAuthFactor;
use crate::model::{Exchange, Mail, MailId, MailOptions, Repetition, Stage, domain, random_id};
use crate::storage::files::{EncryptingWriter, SpooledBuffer};
use crate::storage::store::mail_files::SubmittedFiles;
pub(crate) use daily_limit::DailyLimit;
use deadline::Deadline;
use header_tap::HeaderTap;
pub(crate) use letter::{Letter, LetterFile, Mailbox, max_attachment_bytes};
use prepared::{AdmittedMail, Pending};
pub(crate) use prepared::{CopySlots, PreparedMails};
pub(crate) use preview::{Preview, preview};
pub(crate) use quota::{check_quota, check_quota_for_all, quota_left};
pub(crate) use rejection::{SmtpStatus, SubmissionRejection};
pub(crate) use sender_options::MISSING_NUMBER_MESSAGE;
pub(crate) use sender_options::{MailOptionName, RequestedOptions};
pub(crate) use sms_tag::SmsTag;
use validation::ValidatedMail;

/// A mail that a customer wants certified, for one recipient.
#[derive(Debug)]
pub(crate) struct SubmittedMail<M = Spool> {
    /// The sender, who is already authenticated: by the login in Postfix, or by an API key.
    pub sender: Address,
    pub recipient: Address,
    /// The message, as a mail client sends it.
    pub mail: M,
    /// The code of the sender's language; by default that of the mail's header, or else of the configuration.
    pub language: Option<String>,
    /// The options that were given outside the mail, through the API.
    pub requested: RequestedOptions,
    /// An idempotency key, unique per customer, with which a program can resubmit the mail without sending it twice.
    pub key: Option<String>,
    /// The size limit in bytes; by default `submission.max_bytes`.
    pub max_bytes: Option<u64>,
}

impl<M> SubmittedMail<M> {
    /// A submission with default options.
    pub(crate) fn new(sender: Address, recipient: Address, mail: M) -> Self {
        Self {
            sender,
            recipient,
            mail,
            language: None,
            requested: RequestedOptions::default(),
            key: None,
            max_bytes: None,
        }
    }
}

#[cfg(test)]
pub(crate) async fn certify(
    gateway: &Gateway,
    submission: SubmittedMail<impl Into<SpooledBuffer>>,
) -> Result<Mail, SubmissionRejection> {
    Ok(Box::pin(submit(gateway, submission)).await?.0)
}

/// Seals and stores a submitted mail, and queues its delivery. Also tells if the mail was submitted before, so that
/// nothing was sent now.
pub(crate) async fn submit(
    gateway: &Gateway,
    submission: SubmittedMail<impl Into<SpooledBuffer>>,
) -> Result<(Mail, Option<Repetition>), SubmissionRejection> {
    let admitted = Box::pin(admit(gateway, submission)).await?;
    Box::pin(Box::pin(admitted.seal(gateway)).await?.commit(gateway)).await
}

/// Runs the checks of [`submit`], including the scan for malware, and stores nothing.
async fn admit(
    gateway: &Gateway,
    submission: SubmittedMail<impl Into<SpooledBuffer>>,
) -> Result<Pending<AdmittedMail>, SubmissionRejection> {
    let mut validated = validate(gateway, submission).await?;
    let store = &gateway.store;
    let earlier_mail = store.mail_by_fingerprint(&validated.fingerprint).await;
    if let Some(earlier_mail) = earlier_mail.context("cannot look up the mail in the database")? {
        let repetition = repetition::compare(&earlier_mail, &validated.option_digests)?;
        return Ok(Pending::Repeated(Box::new(earlier_mail), repetition));
    }
    if gateway.health.has_wrong_file_store.load(std::sync::atomic::Ordering::Relaxed) {
        store.identify_file_store().await?;
    }
    check_quota(gateway, domain(&validated.sender), validated.size, 1).await?;
    let plan = Box::pin(plan_sealing(gateway, &mut validated)).await?;
    let validated = Box::pin(malware::scan(gateway, validated)).await?;
    DailyLimit::of(gateway, &validated.sender, &plan.options).check(1).await?;
    Ok(Pending::New(Box::new(AdmittedMail { validated, plan })))
}

/// Checks whether [`submit`] would reject `copies` copies of this mail, without storing anything.
pub(crate) async fn check(
    gateway: &Gateway,
    submission: SubmittedMail<impl Into<SpooledBuffer>>,
    copies: u64,
) -> Result<(), SubmissionRejection> {
    let mut validated = validate(gateway, submission).await?;
    if gateway
        .store
        .mail_by_fingerprint(&validated.fingerprint)
        .await
        .context("cannot look up the mail")?
        .is_some()
    {
        return Ok(());
    }
    check_quota(gateway, domain(&validated.sender), validated.size, copies).await?;
    let plan = Box::pin(plan_sealing(gateway, &mut validated)).await?;
    DailyLimit::of(gateway, &validated.sender, &plan.options).check(copies).await
}

async fn validate(
    gateway: &Gateway,
    submission: SubmittedMail<impl Into<SpooledBuffer>>,
) -> Result<ValidatedMail, SubmissionRejection> {
    let SubmittedMail { sender, recipient, mail, language, requested, key, max_bytes } = submission;
    let submission =
        SubmittedMail { sender, recipient, mail: mail.into(), language, requested, key, max_bytes };
    let (config, texts) = (gateway.config.clone(), gateway.texts.clone());
    let validated = spawn_blocking(move || validation::validate(&config, &texts, submission)).await;
    validated.map_err(|error| SubmissionRejection::Later(error.into()))?
}

/// How a mail is to be sealed.
struct SealingPlan {
    deadline: Deadline,
    options: MailOptions,
    card: Option<Card>,
    /// `None` if any cluster may be chosen.
    cluster: Option<String>,
}

/// Resolves a mail's options, and chooses its card and cluster. A recipient with a card could bypass a second factor,
/// so the option `waive` says which of the two to give up.
async fn plan_sealing(
    gateway: &Gateway,
    validated: &mut ValidatedMail,
) -> Result<SealingPlan, SubmissionRejection> {
    let (requested, recipient) = (std::mem::take(&mut validated.requested), &validated.recipient);
    let resolved = requested
        .resolve(&gateway.config, gateway.clusters.max_days(), &validated.sender, recipient)
        .map_err(|rejection| match &validated.sms_tag {
            Some(tag) => tag.quote_in(rejection),
            None => rejection,
        })?;
    let mut options = MailOptions {
        sender_name: validated.sender_name.clone().unwrap_or_default(),
        warnings: validated.content_findings.warnings.clone(),
        invalid_pdfs: validated.content_findings.invalid_pdfs.clone(),
        has_missing_picture: validated.content_findings.has_missing_picture,
        requested: Some(validated.option_digests.clone()),
        is_name_dropped: validated.sender_name.is_none(),
        reply_to: validated.reply_to.as_ref().map(Address::to_string),
        sent_by: validated.sent_by.clone(),
        idempotency_key: validated.idempotency_key.clone(),
        keep_days: gateway.config.setting(&validated.sender, |profile| profile.keep_days),
        ..resolved.options
    };
    let needs_factor_or_confirmer =
        options.needs_one_time_key() || resolved.missing_factor_rejection.is_some();
    let max_smtp_bytes = gateway.config.max_smtp_bytes();
    let has_pickup_pages = gateway.config.pickup_url().is_some();
    let exceeds_smtp_limit = validated.size > max_smtp_bytes;
    let is_customer = gateway.config.is_customer(recipient);
    let card = match resolved.waive {
        Some(WaivedAuthFactor::Card) if needs_factor_or_confirmer || exceeds_smtp_limit && !is_customer => {
            None
        }
        _ => {
            find_card(gateway, recipient).await.context("cannot look up the recipient's card (public key)")?
        }
    };
    if exceeds_smtp_limit && (!has_pickup_pages || card.is_some() && !is_customer) {
        return Err(SubmissionRejection::TooLargeToMail {
            limit: max_smtp_bytes,
            can_waive: has_pickup_pages,
        });
    }
    match (&card, resolved.waive, resolved.missing_factor_rejection) {
        (Some(_), Some(WaivedAuthFactor::Factor), _) => {
            (options.factor, options.confirmer, options.is_check_waived) =
                (None, None, needs_factor_or_confirmer);
        }
        (Some(_), ..) if needs_factor_or_confirmer => {
            let required_check = if options.confirmer.is_some() {
                "confirmation and any second factor"
            } else {
                "second factor"
            };
            return Err(sender_options::WAIVE.rejection(format!(
                "{recipient} has their own key, and could accept the mail without the {required_check} that you \
                 require. Set this option to `card` to ignore that key and require the {required_check} on \
                 our web page, or to `factor` to drop the {required_check} and encrypt the mail to that key"
            )));
        }
        (None, _, Some(rejection)) => return Err(rejection),
        _ => {}
    }
    let cluster = match &options.confirmer {
        Some(name) => Some(confirmation::choose_cluster(gateway, name, &validated.sender, recipient).await?),
        None => None,
    };
    let lifetime = resolved.deadline.lifetime(fairpost::now());
    if matches!(resolved.deadline, Deadline::At(_))
        && gateway
            .clusters
            .iter()
            .any(|cluster| lifetime < cluster.trust().view().parameters().shortest_lifetime)
    {
        return Err(sender_options::LAST_DAY.rejection("this day ends too soon: choose a later one"));
    }
    let deadline = gateway.config.demo_lifetime(recipient).map_or(resolved.deadline, Deadline::After);
    Ok(SealingPlan { deadline, options, card, cluster })
}

/// The recipient's card, if a cluster trusts it; `None` if the recipient has none.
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

pub(crate) fn needs_directory_query(gateway: &Gateway, recipient: &Address) -> bool {
    !gateway.config.is_customer(recipient) && gateway.cards.needs_query(recipient)
}

/// Fills the cache of cards, so that the mails to these recipients don't wait for their key directories in turn.
pub(crate) async fn prefetch_cards(gateway: &Gateway, recipients: &[Address]) {
    concurrently::map(recipients, |recipient| async move {
        if needs_directory_query(gateway, recipient) {
            // A failure is cached too, and reported with the recipient's mail.
            drop(find_card(gateway, recipient).await);
        }
    })
    .await;
}

/// Who can sign the receipt.
enum ReceiptSigner {
    Card(Box<Card>),
    /// Whoever has a certificate for the address.
    Address,
    /// This gateway, after the second factor.
    OneTimeKey(Box<Identity>),
}

/// Decides who can sign the receipt. Also returns the recipient's encrypted identity, if it is generated here.
///
/// A customer's address without an identity may be a typo, so it gets an identity for this mail alone. The identity
/// becomes permanent when the customer answers the mail.
async fn choose_signer(
    gateway: &Gateway,
    recipient: &Address,
    plan: &SealingPlan,
    trust: &Trust,
) -> anyhow::Result<(ReceiptSigner, Option<Vec<u8>>)> {
    let encrypt = |identity: &Identity| gateway.vault.encrypt(identity.to_secret_text()?.as_bytes());
    if plan.options.needs_one_time_key() {
        let identity = Identity::generate(recipient.clone());
        let encrypted = encrypt(&identity)?;
        return Ok((ReceiptSigner::OneTimeKey(Box::new(identity)), Some(encrypted)));
    }
    let now = fairpost::now();
    let (card, identity) = match &plan.card {
        None if gateway.config.is_customer(recipient) => {
            let identity = gateway.customers.generate(recipient, now).await?;
            (Some(Card::parse(&identity.card(now)?)?), Some(encrypt(&identity)?))
        }
        card => (card.clone(), None),
    };
    // Another cluster may trust a card that this one does not.
    let card = card.filter(|card| card.check(trust, fairpost::now()).is_ok());
    Ok(card.map_or((ReceiptSigner::Address, None), |card| (ReceiptSigner::Card(Box::new(card)), identity)))
}

/// Seals the mail, and stores its files. Also returns its header, and the recipient's identity if that is for this
/// mail alone.
async fn seal(
    gateway: &Gateway,
    validated: ValidatedMail,
    plan: SealingPlan,
) -> Result<(Mail, SubmittedFiles, Vec<u8>, Option<Vec<u8>>), SubmissionRejection> {
    let ValidatedMail {
        sender, recipient, mut draft, size, language, subject, message_id, fingerprint, ..
    } = validated;
    let cluster =
        plan.cluster.as_ref().map_or_else(|| gateway.clusters.choose(), |name| gateway.clusters.get(name))?;
    let identity =
        gateway.customers.identity(&sender).await.context("cannot get the sender's key and certificate")?;
    // Use the identity's spelling of the address, whose case may differ.
    let sender = identity.address().clone();
    let trust = cluster.trust();
    let (signer, recipient_identity) =
        choose_signer(gateway, &recipient, &plan, &trust).await.context("cannot get the recipient's keys")?;
    let inputs = SealingInputs { identity, signer, recipient, trust, deadline: plan.deadline };
    let store = &gateway.store;
    let (mut sealed_part, mut opening) = (HeaderTap::new(store.file_writer(size)?), store.file_writer(size)?);
    let sealing = spawn_blocking(move || {
        let sealed = inputs.seal(&mut draft, &mut sealed_part, &mut opening)?;
        let (attachments, mut letter_hash) = (FileList::read(&mut draft)?, IoWrapper(Sha256::new()));
        std::io::copy(&mut draft, &mut letter_hash)?;
        anyhow::Ok((sealed, attachments, letter_hash.0.finalize().into(), sealed_part.finish()?, opening))
    });
    let (sealed, attachments, letter_sha256, (sealed_part, header), opening) =
        sealing.await.context("sealing")?.context("sealing")?;

    let exchange = Exchange::from(sealed.exchange);
    let opening_days = gateway.config.opening_days_for(&sender, &plan.options);
    let needs_opening = opening_days != Some(0) || !plan.options.is_silent;
    if let Err(rejection) = Box::pin(quota::reserve(gateway, domain(&sender), &exchange, size)).await {
        store.free_quota(&exchange).await.context("cannot update the quota")?;
        return Err(rejection);
    }
    let files =
        Box::pin(store.put_submission(&exchange, sealed_part, needs_opening.then_some(opening))).await?;
    let mail = Mail {
        id: MailId::new(random_id()),
        fingerprint,
        sender,
        // Use the card's spelling of the address, whose case may differ.
        recipient: sealed.terms.recipient.address.clone(),
        subject,
        message_id,
        language,
        cluster: cluster.name.clone(),
        exchange,
        protocol: sealed.terms.protocol,
        created: sealed.terms.created,
        expires: sealed.terms.expires,
        stage: Stage::Sealed,
        decided: None,
        bounce: None,
        posted: None,
        is_archived: false,
        undecidable: None,
        is_link_disabled: false,
        is_account_closed: false,
        options: MailOptions {
            attachments,
            letter_sha256: Some(letter_sha256),
            opening_days,
            ..plan.options
        },
    };
    Ok((mail, files, header, recipient_identity))
}

struct SealingInputs {
    identity: Arc<Identity>,
    signer: ReceiptSigner,
    recipient: Address,
    trust: Arc<Trust>,
    deadline: Deadline,
}

impl SealingInputs {
    /// Writes the sealed part of a draft, and its opening.
    fn seal(
        self,
        draft: &mut validation::Draft,
        sealed_part: &mut HeaderTap<EncryptingWriter>,
        opening: &mut EncryptingWriter,
    ) -> anyhow::Result<Sealed> {
        let Self { identity, signer, recipient, trust, deadline } = self;
        let (addressee, protocol) = match &signer {
            ReceiptSigner::Card(card) => (Addressee::Card(card), Protocol::Cmp2),
            ReceiptSigner::Address => (Addressee::Address(&recipient), Protocol::Cmp1),
            ReceiptSigner::OneTimeKey(identity) => (Addressee::Identity(identity), Protocol::Cmp2),
        };
        let now = fairpost::now();
        let options = Options { protocol, lifetime: deadline.lifetime(now), now: Some(now) };
        Ok(seal::seal_with_opening(&identity, addressee, &trust, options, draft, sealed_part, opening)?)
    }
}
