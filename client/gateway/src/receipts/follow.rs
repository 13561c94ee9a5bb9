//! Asking a cluster for a mail's verdict, and keeping what proves it.

use std::io::{BufReader, Read as _};
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use fairpost::certificate::{self, Certificate};
use fairpost::client::Disclosure;
use fairpost::{Identity, Proof, Protocol, SealedMail, Trust, Verdict};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::schedule::{self, Pace};
use super::words;
use crate::clusters::Cluster;
use crate::files::Content;
use crate::store::deliveries::Delivery;
use crate::store::mails::{Mail, Stage};
use crate::store::tasks::Progress;
use crate::{Gateway, metrics};

/// Asks the mail's cluster, and brings the mail to its end if there is a verdict.
///
/// # Errors
///
/// When the cluster can't be reached, or the gateway's own files can't: then it is to be tried again.
pub async fn follow(gateway: &Gateway, mail: Mail) -> anyhow::Result<Progress> {
    if mail.stage.is_end() {
        return Ok(Progress::Done);
    }
    let question = Question::open(gateway, &mail).await?;
    let delivery = gateway.store.delivery_by_exchange(&mail.exchange).await?;
    // The recipient has heard it on his page.
    if delivery.as_ref().is_some_and(|delivery| delivery.verdict.is_some()) {
        return question.settle(gateway, &mail).await;
    }
    let Question { cluster, identity, header } = &question;
    let began = Instant::now();
    let outcome = Box::pin(cluster.client.status(identity, header)).await?;
    metrics::cluster_answered(began.elapsed());
    match outcome {
        Some(_) => question.settle(gateway, &mail).await,
        None => {
            let grace = cluster.trust().view().parameters().grace;
            let is_untouched =
                |delivery: Delivery| delivery.protocol == Protocol::Cmp1 && delivery.identity.is_none();
            let pace = if delivery.is_some_and(is_untouched) { Pace::HERE } else { Pace::ELSEWHERE };
            Ok(Progress::Again(schedule::next(pace, fairpost::now(), mail.created, mail.expires, grace)))
        }
    }
}

/// Calls the mail off, if it is still undecided, and brings it to the end that stands then.
///
/// # Errors
///
/// Those of [`follow`].
pub async fn withdraw(gateway: &Gateway, mail: Mail) -> anyhow::Result<Progress> {
    if mail.stage.is_end() {
        return Ok(Progress::Done);
    }
    let question = Question::open(gateway, &mail).await?;
    let Question { cluster, identity, header } = &question;
    // If another verdict stands, that is the mail's end.
    Box::pin(cluster.client.withdraw(identity, header)).await?;
    question.settle(gateway, &mail).await
}

/// Who asks which cluster about which mail.
struct Question<'g> {
    cluster: &'g Cluster,
    identity: Arc<Identity>,
    /// The sealed mail, without its content.
    header: SealedMail,
}

impl<'g> Question<'g> {
    async fn open(gateway: &'g Gateway, mail: &Mail) -> anyhow::Result<Self> {
        let cluster = gateway.clusters.get(&mail.cluster)?;
        let identity = gateway.customers.identity(&mail.sender).await?;
        Ok(Self { cluster, identity, header: header(gateway, mail).await? })
    }

    /// Stores proof and certificate, and gives the end that they prove.
    async fn settle(&self, gateway: &Gateway, mail: &Mail) -> anyhow::Result<Progress> {
        let Self { cluster, identity, header } = self;
        let (proof, report) = Box::pin(cluster.client.proof(identity, header, Disclosure::Content)).await?;
        let files = gateway.store.files();
        files.put(&mail.proof_file(), proof.to_bytes()).await?;
        let sealed = files.read(&mail.sealed_file()).await?;
        let language = words::language(gateway, mail);
        match write(proof, cluster.client.trust().clone(), sealed, language).await? {
            Ok(certificate) => {
                files.put(&mail.certificate_file(), certificate).await?;
            }
            // The proof is what counts, and the sender is waiting.
            Err(error) => tracing::error!(mail = mail.id, %error, "there is no certificate.pdf"),
        }
        if files.are_far() {
            files.remove(&header_file(mail)).await?;
        }
        // A mail server may have refused it since this began.
        let detail = gateway.store.mail(&mail.id).await?.map_or_else(String::new, |mail| mail.detail);
        Ok(Progress::Reached { stage: stage(report.verdict, &detail), at: Some(report.time) })
    }
}

/// The end that a verdict means. `detail` says why the mail could not be delivered, if it could not.
const fn stage(verdict: Verdict, detail: &str) -> Stage {
    match verdict {
        Verdict::Released => Stage::Accepted,
        Verdict::Refused => Stage::Refused,
        Verdict::Expired => Stage::Expired,
        Verdict::Withdrawn if detail.is_empty() => Stage::Withdrawn,
        Verdict::Withdrawn => Stage::Undeliverable,
    }
}

/// The sealed mail's header. Where files lie far away, it is kept in one of its own while the mail is followed: the mail may be long.
async fn header(gateway: &Gateway, mail: &Mail) -> anyhow::Result<SealedMail> {
    let (files, name) = (gateway.store.files(), header_file(mail));
    if files.are_far()
        && let Some(header) = files.read(&name).await?
    {
        return SealedMail::read_header(header).context(name);
    }
    let sealed = files.read(&mail.sealed_file()).await?;
    let sealed = sealed.with_context(|| format!("the file {} is missing", mail.sealed_file()))?;
    let header = SealedMail::read_header(BufReader::new(sealed)).with_context(|| mail.sealed_file())?;
    if files.are_far() {
        files.put(&name, header.header()).await?;
    }
    Ok(header)
}

fn header_file(mail: &Mail) -> String {
    format!("headers/{}", mail.exchange)
}

/// Writes a certificate, with the mail inside if it is there and not too long. That takes a while for a long one.
async fn write(
    proof: Proof,
    trust: Trust,
    sealed: Option<Content>,
    language: certificate::Language,
) -> anyhow::Result<Result<Vec<u8>, certificate::Error>> {
    // The mail, its encoding, and the file with it.
    let _room = room(3 * sealed.as_ref().map_or(Ok(0), Content::size)?).await?;
    let work = move || {
        let certificate = Certificate::new(&proof, &trust).language(language);
        match sealed.map(|sealed| certificate.write_with_mail(sealed)) {
            None | Some(Err(certificate::Error::TooLong)) => certificate.write(),
            Some(written) => written,
        }
    };
    Ok(tokio::task::spawn_blocking(work).await?)
}

/// The mail's certificate, if a receipt with it has at most `most` bytes; else one without the mail inside. None if the mail is undecided.
pub(super) async fn certificate(
    gateway: &Gateway,
    mail: &Mail,
    most: usize,
) -> anyhow::Result<Option<Attached>> {
    let files = gateway.store.files();
    if let Some(mut file) = files.read(&mail.certificate_file()).await? {
        // Base64 makes four bytes of three, and its lines end with two more.
        let encoded = file.size()? / 57 * 78 + ROOM_FOR_TEXT;
        if encoded <= most as u64 {
            let room = room(3 * encoded).await?;
            let mut pdf = Vec::new();
            file.read_to_end(&mut pdf)?;
            return Ok(Some(Attached { pdf, is_whole: true, room }));
        }
    }
    let Some(mut file) = files.read(&mail.proof_file()).await? else { return Ok(None) };
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let (proof, trust) = (Proof::parse(&bytes)?, gateway.clusters.get(&mail.cluster)?.client.trust().clone());
    let pdf = write(proof, trust, None, words::language(gateway, mail)).await??;
    Ok(Some(Attached { pdf, is_whole: false, room: room(0).await? }))
}

/// How many MiB all certificates that are being made or sent may take together: many large mails can be accepted at once.
const MOST_MIB: u32 = 256;

static ROOM: Semaphore = Semaphore::const_new(MOST_MIB as usize);

/// Waits until there is room for so many bytes. What is larger than all room gets all of it.
async fn room(bytes: u64) -> anyhow::Result<SemaphorePermit<'static>> {
    let wanted = u32::try_from(bytes >> 20).unwrap_or(MOST_MIB).saturating_add(1).min(MOST_MIB);
    Ok(ROOM.acquire_many(wanted).await?)
}

/// What a receipt has beside its certificate, at most.
const ROOM_FOR_TEXT: u64 = 16_384;

/// A certificate for a receipt.
pub(super) struct Attached {
    pub(super) pdf: Vec<u8>,
    /// Whether it is the one that is stored, with the mail inside.
    pub(super) is_whole: bool,
    /// To be kept as long as it is in memory.
    pub(super) room: SemaphorePermit<'static>,
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn large_certificates_wait_for_room() {
        let all = room(u64::MAX).await.unwrap();
        assert!(room(0).now_or_never().is_none());
        drop(all);
        drop(room(0).await.unwrap());
    }

    #[test]
    fn what_never_arrived_is_undeliverable() {
        assert_eq!(stage(Verdict::Withdrawn, ""), Stage::Withdrawn);
        assert_eq!(stage(Verdict::Withdrawn, "550 no such user"), Stage::Undeliverable);
        // Who has accepted has the mail, whatever a mail server says.
        assert_eq!(stage(Verdict::Released, "550 no such user"), Stage::Accepted);
    }
}
