//! The steps of a submission after its checks. Several mails can wait for the scanner and the file store together, and
//! still get their rows in order.

use std::collections::VecDeque;
use std::sync::Arc;

use anyhow::Context as _;
use fairpost::Protocol;
use futures::future::join_all;
use tokio::sync::OwnedSemaphorePermit;

use super::validation::ValidatedMail;
use super::{DailyLimit, SealingPlan, SubmissionRejection, SubmittedMail, admit, repetition, seal};
use crate::delivery::gateway::Gateway;
use crate::model::{
    ExchangeAction, MAX_CONCURRENT_MAIL_BYTES, Mail, MailAction, MailForPickup, OptionDigests, PickupLink,
    Repetition, random_id,
};
use crate::storage::files::SpooledBuffer;
use crate::storage::store::mail_files::SubmittedFiles;
use crate::storage::store::mails::FailedInsert;

/// The copies of a mail that a request may prepare at once. One is always its own. All requests share the others, so
/// several batches need little more of the scanner and of `TMPDIR` than if each sent one mail at a time.
pub(crate) struct CopySlots(Vec<OwnedSemaphorePermit>);

impl CopySlots {
    /// Takes the slots that are free now, for at most `copies` mails of this size.
    pub(crate) fn take(gateway: &Gateway, copies: usize, bytes: u64) -> Self {
        let wanted = if bytes <= MAX_CONCURRENT_MAIL_BYTES { copies } else { 1 };
        Self(
            (1..wanted)
                .map_while(|_| Arc::clone(&gateway.shared_copy_slots).try_acquire_owned().ok())
                .collect(),
        )
    }

    pub(crate) fn count(&self) -> usize {
        1 + self.0.len()
    }
}

/// Mails whose files are stored, but that are not sent yet.
#[must_use = "their files stay behind unless they are committed or discarded"]
pub(crate) struct PreparedMails<'g> {
    gateway: &'g Gateway,
    mails: VecDeque<Result<Pending<SealedMail>, SubmissionRejection>>,
}

impl<'g> PreparedMails<'g> {
    pub(crate) async fn new(
        gateway: &'g Gateway,
        submissions: Vec<SubmittedMail<impl Into<SpooledBuffer>>>,
    ) -> Self {
        let (mut admissions, mut sealings) = (Vec::new(), Vec::new());
        for submission in submissions {
            admissions.push(Box::pin(admit(gateway, submission)));
        }
        // All scans end first: files that waited long for their row would be reported as orphans.
        for admitted in join_all(admissions).await {
            sealings.push(Box::pin(async move { admitted?.seal(gateway).await }));
        }
        Self { gateway, mails: join_all(sealings).await.into() }
    }

    /// Sends the next mail, and returns what [`submit`](super::submit) would.
    pub(crate) async fn commit_next(&mut self) -> Result<(Mail, Option<Repetition>), SubmissionRejection> {
        let mail = self.mails.pop_front().context("no further mail was prepared")??;
        Box::pin(mail.commit(self.gateway)).await
    }

    /// Removes the files of the mails that were not committed.
    pub(crate) async fn discard_rest(self) {
        for mail in self.mails {
            if let Ok(Pending::New(sealed)) = mail {
                self.gateway.store.discard_submission(sealed.files).await;
            }
        }
    }
}

/// A submission between two of its steps.
pub(super) enum Pending<T> {
    /// It was submitted before.
    Repeated(Box<Mail>, Repetition),
    New(Box<T>),
}

pub(super) struct AdmittedMail {
    pub(super) validated: ValidatedMail,
    pub(super) plan: SealingPlan,
}

/// A mail whose files are stored, and that has no row yet.
pub(super) struct SealedMail {
    mail: Mail,
    files: SubmittedFiles,
    header: Vec<u8>,
    /// The recipient's, if it is for this mail alone.
    identity: Option<Vec<u8>>,
    option_digests: OptionDigests,
}

impl Pending<AdmittedMail> {
    pub(super) async fn seal(self, gateway: &Gateway) -> Result<Pending<SealedMail>, SubmissionRejection> {
        let AdmittedMail { validated, plan } = match self {
            Self::Repeated(mail, repetition) => return Ok(Pending::Repeated(mail, repetition)),
            Self::New(admitted) => *admitted,
        };
        let option_digests = validated.option_digests.clone();
        let (mail, files, header, identity) = Box::pin(seal(gateway, validated, plan)).await?;
        Ok(Pending::New(Box::new(SealedMail { mail, files, header, identity, option_digests })))
    }
}

impl Pending<SealedMail> {
    /// Stores the mail, and queues its delivery.
    pub(super) async fn commit(
        self,
        gateway: &Gateway,
    ) -> Result<(Mail, Option<Repetition>), SubmissionRejection> {
        let SealedMail { mail, files, header, identity, option_digests } = match self {
            Self::Repeated(mail, repetition) => return Ok((*mail, Some(repetition))),
            Self::New(sealed) => *sealed,
        };
        let (store, limit) = (&gateway.store, DailyLimit::of(gateway, &mail.sender, &mail.options));
        if let Err(rejection) = Box::pin(limit.reserve()).await {
            store.discard_submission(files).await;
            return Err(rejection);
        }
        let insertion = Box::pin(insert(gateway, &mail, &header, identity)).await;
        match insertion {
            Ok(true) => return Ok((mail, None)),
            // These files stay, since they may now be a mail's.
            Err(FailedInsert { may_be_stored: true, .. }) => {}
            Ok(false) | Err(_) => store.discard_submission(files).await,
        }
        Box::pin(limit.release()).await?;
        insertion.map_err(|failure| failure.error).context("cannot store the mail")?;
        let earlier_mail = store.mail_by_fingerprint(&mail.fingerprint).await;
        let earlier_mail = earlier_mail
            .context("cannot look up the mail in the database")?
            .context("the mail was removed from the database in the meantime")?;
        let repetition = repetition::compare(&earlier_mail, &option_digests)?;
        Ok((earlier_mail, Some(repetition)))
    }
}

/// Returns `false` if a concurrent submission has stored the same mail, or if its mailing row is no longer pending.
async fn insert(
    gateway: &Gateway,
    mail: &Mail,
    header: &[u8],
    identity: Option<Vec<u8>>,
) -> Result<bool, FailedInsert> {
    let is_for_customer = gateway.config.is_customer(&mail.recipient);
    let mut tasks = vec![MailAction::Deliver.on(&mail.id)];
    tasks.extend(gateway.config.evidence.posting.then(|| MailAction::Post.on(&mail.id)));
    tasks.extend(is_for_customer.then(|| ExchangeAction::Receive.on(&mail.exchange)));
    // Under CMP2 only the recipient or his own provider has the key that decrypts the mail, unless it was made here.
    let has_pickup_here =
        mail.protocol == Protocol::Cmp1 || mail.options.needs_one_time_key() || is_for_customer;
    let delivery = has_pickup_here.then(|| mail_for_pickup(mail, identity));
    gateway.store.add_sealed_mail(mail, Some(header), delivery.as_ref(), &tasks).await
}

/// The mail as its recipient sees it.
fn mail_for_pickup(mail: &Mail, identity: Option<Vec<u8>>) -> MailForPickup {
    MailForPickup {
        link: PickupLink::new(random_id()),
        exchange: mail.exchange.clone(),
        cluster: mail.cluster.clone(),
        sender: mail.sender.clone(),
        recipient: mail.recipient.clone(),
        language: mail.language.clone(),
        protocol: if mail.options.needs_one_time_key() { Protocol::Cmp1 } else { mail.protocol },
        created: mail.created,
        expires: mail.expires,
        identity,
        verdict: None,
        token: None,
    }
}
