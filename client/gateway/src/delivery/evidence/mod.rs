//! Proofs of posting, and delivery certificates.
//!
//! | certificate | contains | retention |
//! |---|---|---|
//! | of posting | the proof of posting, the reference, and the opening or its hashes | not stored |
//! | of posting, without content | the proof of posting | not stored |
//! | full | both proofs, the timeline, and the letter: the sealed mail if accepted, else the opening | `keep_days` |
//! | with hashes | both proofs, the timeline, and the hashes of the letter and its attachments | not stored |
//! | without content | both proofs and the timeline, but not the key of a CMP2 mail | `evidence.keep_days` |
//!
//! # Guarantees
//!
//! - If a seal is configured, no certificate is stored or sent without it. One that can't be sealed now is generated
//!   again when it is next needed.
//! - A recipient gets the full certificate only if the verdict is *Released*, and otherwise the one without content.
//! - A sender's certificate proves the letter, or names the second file that does (`portal::tests::every_outcome`).
//! - A file with an unaccepted letter says so in its name, and a certificate without content has nothing private
//!   (`portal::tests::passing_on`).

mod answer_record;
mod certificate_pdf;
mod cluster_query;
pub(crate) mod inbound;
mod origin;
mod statements;
mod timeline;

use std::io::Read as _;

use anyhow::Context as _;
use fairpost::delivery_certificate::Statement;
use fairpost::{Identity, PostingProof, Proof, SealedMail, Spool, client};
use fairpost_mime::mime::FileList;

use crate::delivery::gateway::Gateway;
use crate::model::custody::{MailFile, MailRows, Reader};
use crate::model::{Mail, Stage};
use crate::services::clusters::Cluster;
use crate::storage::certificates::embeds_opening;
use crate::storage::files::SpooledBuffer;
use crate::storage::store::mail_files::MailFiles;
pub(crate) use answer_record::is_answer_unrecorded;
use certificate_pdf::{CertifiedMailDetails, DeliveryCertificateInputs};
pub(crate) use certificate_pdf::{SealUnavailable, authentication_method, map_with_seal, with_seal_timeout};
use cluster_query::read_or_fetch_proof;
pub(crate) use cluster_query::{MailOutcomeQuery, parsed_proof, proof};
pub(crate) use origin::ProofOrigin;

/// A larger opening is not put into a certificate of posting, which is made again for each request.
const MAX_OPENING_IN_POSTING: u64 = 4 << 20;

/// `name`, after a warning if the file discloses a letter. As a prefix, that leaves `*certificate.pdf` matching.
fn name_with_warning(name: &str, discloses_letter: bool) -> String {
    if discloses_letter { format!("discloses-letter_{name}") } else { name.to_owned() }
}

/// The name of a sender's file that has the mail's letter: `name`, after a warning unless the letter was accepted.
pub(crate) fn letter_file_name(mail: &Mail, name: &str) -> String {
    name_with_warning(name, mail.stage != Stage::Accepted)
}

/// A delivery certificate for the sender.
pub(crate) struct SenderCertificate {
    pub(crate) pdf: SpooledBuffer,
    /// Whether it embeds a letter that was not accepted.
    pub(crate) discloses_letter: bool,
}

impl SenderCertificate {
    pub(crate) fn file_name(&self, name: &str) -> String {
        name_with_warning(name, self.discloses_letter)
    }

    /// A stored certificate whose mail is unknown.
    pub(crate) async fn of_stored(pdf: SpooledBuffer) -> anyhow::Result<Self> {
        let (pdf, discloses_letter) = embeds_opening(pdf).await?;
        Ok(Self { pdf, discloses_letter })
    }

    const fn undisclosed(pdf: SpooledBuffer) -> Self {
        Self { pdf, discloses_letter: false }
    }
}

/// Gets a mail's proof of posting from the cluster, and stores it.
pub(crate) async fn fetch_posting_proof(
    gateway: &Gateway,
    mail: &Mail,
    cluster: &Cluster,
    sender: &Identity,
    header: &SealedMail,
) -> anyhow::Result<()> {
    let response = cluster.call_with_breaker(Box::pin(cluster.client.post(sender, header))).await;
    let posting = match response.context("cannot get the proof of posting from the cluster")? {
        Err(client::Error::Rejected(rejection)) if rejection.reason == client::Reason::Certificate => {
            tracing::warn!(
                mail = mail.id.as_str(),
                "the cluster returned no proof of posting: {}",
                rejection.message
            );
            return Ok(());
        }
        response => response?,
    };
    let posted_at = posting.verify(&cluster.trust())?.time;
    Ok(gateway.store.add_posting_proof(mail, posted_at, &posting.to_bytes()).await?)
}

pub(crate) struct ProofOfPostingPdf {
    pub(crate) pdf: Vec<u8>,
    pub(crate) has_opening: bool,
}

impl ProofOfPostingPdf {
    pub(crate) fn file_name(&self, mail: &Mail, name: &str) -> String {
        if self.has_opening { letter_file_name(mail, name) } else { name.to_owned() }
    }
}

/// Whether an opening is small enough to be put into a certificate of posting.
pub(crate) fn can_embed_in_posting(opening: &SpooledBuffer) -> bool {
    opening.size().is_ok_and(|size| size <= MAX_OPENING_IN_POSTING)
}

/// Generates a mail's certificate of posting; `None` without a proof of posting. With content, it embeds the opening
/// if that is still stored and small enough. Without, it has no subject, reference or hash either.
pub(crate) async fn posting_certificate(
    gateway: &Gateway,
    mail: &Mail,
    reader: Reader,
    includes_content: bool,
) -> anyhow::Result<Option<ProofOfPostingPdf>> {
    let files = gateway.store.mail_files(&mail.exchange, reader).await?;
    if !files.may_read(MailRows::SentRecord) {
        return Ok(None);
    }
    let details = CertifiedMailDetails::of_mail(mail);
    let Some(posting) = load_posting_proof(gateway, &details).await? else { return Ok(None) };
    let opening = if includes_content { files.read_intact(MailFile::Opening).await? } else { None };
    let opening = opening.filter(can_embed_in_posting);
    let has_opening = opening.is_some();
    let mut inputs =
        DeliveryCertificateInputs { posting: Some(posting), opening, ..DeliveryCertificateInputs::default() };
    if includes_content {
        statements::describe_mail(mail, &mut inputs);
        inputs.provider_statements.extend(mail.options.reference.clone().map(Statement::Reference));
    }
    let pdf = certificate_pdf::write(gateway, &details, inputs).await?;
    Ok(pdf.map(|pdf| ProofOfPostingPdf { pdf, has_opening }))
}

/// The fullest delivery certificate that the reader may get, which is generated if it is missing. `None` if the mail
/// has no verdict.
pub(crate) async fn certificate(
    gateway: &Gateway,
    mail: &Mail,
    reader: Reader,
) -> anyhow::Result<Option<SenderCertificate>> {
    let files = gateway.store.mail_files(&mail.exchange, reader).await?;
    if mail.is_archived || !files.may_read(MailFile::Certificate) {
        // Without the proof's own file, the stored certificate is the last copy of the evidence.
        let pdf = match write_with_hashes(gateway, mail, &files).await? {
            Some(pdf) => Some(pdf),
            None => load_without_content(gateway, mail, &files).await?,
        };
        return Ok(pdf.map(SenderCertificate::undisclosed));
    }
    load_full_certificate(gateway, mail, &files).await
}

async fn load_full_certificate(
    gateway: &Gateway,
    mail: &Mail,
    files: &MailFiles,
) -> anyhow::Result<Option<SenderCertificate>> {
    let Some(stored) = files.read_intact(MailFile::Certificate).await? else {
        return write_full_certificate(gateway, mail, files).await;
    };
    if mail.stage == Stage::Accepted {
        return Ok(Some(SenderCertificate::undisclosed(stored)));
    }
    let (pdf, discloses_letter) = embeds_opening(stored).await?;
    // An earlier release has stored it, or the opening has been restored since.
    if !discloses_letter
        && files.read_usable(MailFile::Opening).await?.as_ref().is_some_and(can_embed)
        && let Some(replacement) = write_full_certificate(gateway, mail, files).await?
    {
        return Ok(Some(replacement));
    }
    Ok(Some(SenderCertificate { pdf, discloses_letter }))
}

/// Like `certificate` for the sender, but generated again and not stored, so that the caller can change
/// `mail.language`.
pub(crate) async fn unstored_certificate(
    gateway: &Gateway,
    mail: &Mail,
) -> anyhow::Result<Option<SenderCertificate>> {
    let files = gateway.store.mail_files(&mail.exchange, Reader::Sender).await?;
    if mail.is_archived || !files.may_read(MailFile::Certificate) {
        return Ok(write_with_hashes(gateway, mail, &files).await?.map(SenderCertificate::undisclosed));
    }
    let Some(mut inputs) = load_proofs(gateway, mail, &files).await? else { return Ok(None) };
    add_content(mail, &files, &mut inputs).await?;
    let discloses_letter = inputs.opening.is_some();
    let pdf = certificate_pdf::write(gateway, &CertifiedMailDetails::of_mail(mail), inputs).await?;
    Ok(pdf.map(|pdf| SenderCertificate { pdf: pdf.into(), discloses_letter }))
}

async fn write_full_certificate(
    gateway: &Gateway,
    mail: &Mail,
    files: &MailFiles,
) -> anyhow::Result<Option<SenderCertificate>> {
    let Some(mut inputs) = load_proofs(gateway, mail, files).await? else { return Ok(None) };
    let details = CertifiedMailDetails::of_mail(mail);
    let is_complete = add_content(mail, files, &mut inputs).await?;
    let discloses_letter = inputs.opening.is_some();
    let pdf = if is_complete {
        write_and_store(gateway, files, MailFile::Certificate, &details, inputs).await?
    } else {
        // This certificate is not stored, since the missing sealed mail may still be restored.
        certificate_pdf::write(gateway, &details, inputs).await?.map(Into::into)
    };
    Ok(pdf.map(|pdf| SenderCertificate { pdf, discloses_letter }))
}

/// Adds the letter to a full certificate's inputs. Returns `false` if an accepted mail's sealed part is missing.
async fn add_content(
    mail: &Mail,
    files: &MailFiles,
    inputs: &mut DeliveryCertificateInputs,
) -> anyhow::Result<bool> {
    let is_accepted = mail.stage == Stage::Accepted;
    let mut letter =
        files.read_intact(if is_accepted { MailFile::Sealed } else { MailFile::Opening }).await?;
    // The stored certificate may have the last copy of the letter.
    if letter.is_none()
        && let Some(stored) = files.read_intact(MailFile::Certificate).await?
        && let Ok(Some(embedded)) =
            tokio::task::spawn_blocking(|| fairpost::delivery_certificate::read(stored)).await?
    {
        letter = if is_accepted { embedded.sealed } else { embedded.opening }.map(Into::into);
    }
    let is_complete = letter.is_some() || !is_accepted;
    let is_too_large = letter.as_ref().is_some_and(|letter| !can_embed(letter));
    *if is_accepted { &mut inputs.sealed_mail } else { &mut inputs.opening } = letter.filter(can_embed);
    statements::describe_mail(mail, inputs);
    if inputs.sealed_mail.is_none() && inputs.opening.is_none() {
        let second_file = if is_accepted && is_too_large {
            Statement::ContentInSealedMail
        } else {
            Statement::ContentInOpening
        };
        inputs.provider_statements.push(second_file);
    }
    Ok(is_complete)
}

/// Whether a sealed mail or an opening is small enough to be put into a certificate.
pub(crate) fn can_embed(letter: &SpooledBuffer) -> bool {
    letter.size().is_ok_and(|size| size <= fairpost::delivery_certificate::MAX_SEALED as u64)
}

/// The sender's certificate in a size that can be mailed: it has the hashes of the letter and its attachments, but
/// does not embed them.
pub(crate) async fn certificate_without_mail(
    gateway: &Gateway,
    mail: &Mail,
) -> anyhow::Result<Option<SpooledBuffer>> {
    write_with_hashes(gateway, mail, &gateway.store.mail_files(&mail.exchange, Reader::Sender).await?).await
}

/// `None` unless the reader may get the sender's record, whose reference this certificate can have.
async fn write_with_hashes(
    gateway: &Gateway,
    mail: &Mail,
    files: &MailFiles,
) -> anyhow::Result<Option<SpooledBuffer>> {
    if !files.may_read(MailRows::SentRecord) {
        return Ok(None);
    }
    let Some(mut inputs) = load_proofs(gateway, mail, files).await? else { return Ok(None) };
    statements::describe_mail(mail, &mut inputs);
    inputs.provider_statements.push(Statement::ContentInOpening);
    Ok(certificate_pdf::write(gateway, &CertifiedMailDetails::of_mail(mail), inputs).await?.map(Into::into))
}

/// The certificate that can be passed on: it has no letter, subject, reference or hash.
pub(crate) async fn certificate_without_content(
    gateway: &Gateway,
    mail: &Mail,
    reader: Reader,
) -> anyhow::Result<Option<SpooledBuffer>> {
    load_without_content(gateway, mail, &gateway.store.mail_files(&mail.exchange, reader).await?).await
}

async fn load_without_content(
    gateway: &Gateway,
    mail: &Mail,
    files: &MailFiles,
) -> anyhow::Result<Option<SpooledBuffer>> {
    if let Some(stored) = files.read_intact(MailFile::Evidence).await? {
        return Ok(Some(stored));
    }
    let Some(inputs) = load_proofs_without_key(gateway, mail, files).await? else { return Ok(None) };
    write_and_store(gateway, files, MailFile::Evidence, &CertifiedMailDetails::of_mail(mail), inputs).await
}

/// The proof of the certificate without content.
pub(crate) async fn proof_without_key(
    gateway: &Gateway,
    mail: &Mail,
    reader: Reader,
) -> anyhow::Result<Option<SpooledBuffer>> {
    let files = gateway.store.mail_files(&mail.exchange, reader).await?;
    let inputs = load_proofs_without_key(gateway, mail, &files).await?;
    Ok(inputs.and_then(|inputs| Some(inputs.proof?.to_bytes().into())))
}

/// Generates and stores the delivery certificates of a mail at a final stage, unless they exist.
pub(crate) async fn store_certificates(gateway: &Gateway, mail: &Mail) -> anyhow::Result<()> {
    let files = gateway.store.mail_files(&mail.exchange, Reader::Gateway).await?;
    if !mail.is_archived && files.may_read(MailRows::Details) {
        load_full_certificate(gateway, mail, &files).await?;
    }
    // Generate it now, not when the mail is archived, so that its time stamp is close to the verdict.
    load_without_content(gateway, mail, &files).await.map(drop)
}

/// Replaces a mail's stored certificates by ones with its current timeline. If that fails, the old ones stay.
pub(crate) async fn reissue(gateway: &Gateway, mail: &Mail) -> anyhow::Result<()> {
    let files = gateway.store.mail_files(&mail.exchange, Reader::Gateway).await?;
    let Some(inputs) = load_proofs_without_key(gateway, mail, &files).await? else { return Ok(()) };
    gateway.store.check_files_match_database().await?;
    if !mail.is_archived && files.may_read(MailRows::Details) {
        Box::pin(write_full_certificate(gateway, mail, &files)).await?;
    }
    write_and_store(gateway, &files, MailFile::Evidence, &CertifiedMailDetails::of_mail(mail), inputs)
        .await?;
    Ok(())
}

/// The certificate for somebody other than the sender; `None` until the mail has reached a final stage here.
pub(crate) async fn recipient_certificate(
    gateway: &Gateway,
    mail: &Mail,
    reader: Reader,
) -> anyhow::Result<Option<SpooledBuffer>> {
    let files = gateway.store.mail_files(&mail.exchange, reader).await?;
    match mail.stage {
        Stage::Sealed | Stage::Sent => Ok(None),
        Stage::Accepted if !mail.is_archived && files.may_read(MailFile::Certificate) => {
            Ok(load_full_certificate(gateway, mail, &files).await?.map(|certificate| certificate.pdf))
        }
        _ => load_without_content(gateway, mail, &files).await,
    }
}

/// Generates and stores the recipient's delivery certificate for a mail from another provider. `decrypted_mail` is
/// given if the accepted mail is too large to be embedded.
pub(crate) async fn inbound_certificate(
    gateway: &Gateway,
    files: &MailFiles,
    language: &str,
    proof: Proof,
    decrypted_mail: Option<Spool>,
) -> anyhow::Result<Option<SpooledBuffer>> {
    let sealed_mail = files.read(MailFile::Sealed).await?.filter(can_embed);
    let mut inputs =
        DeliveryCertificateInputs { proof: Some(proof), sealed_mail, ..DeliveryCertificateInputs::default() };
    if let Some(mut mail) = decrypted_mail {
        let describe = move || {
            let (files, mut header) = (FileList::read(&mut mail)?, Vec::new());
            mail.take(1 << 20).read_to_end(&mut header)?;
            anyhow::Ok((Some(fairpost_mime::mime::subject(&header)), statements::attachments(&files)))
        };
        (inputs.subject, inputs.provider_statements) = tokio::task::spawn_blocking(describe).await??;
        inputs.provider_statements.push(Statement::ContentInSealedMail);
    }
    let details = CertifiedMailDetails::of_inbound(files.exchange(), language);
    write_and_store(gateway, files, MailFile::Certificate, &details, inputs).await
}

async fn write_and_store(
    gateway: &Gateway,
    files: &MailFiles,
    kind: MailFile,
    details: &CertifiedMailDetails<'_>,
    inputs: DeliveryCertificateInputs,
) -> anyhow::Result<Option<SpooledBuffer>> {
    let Some(pdf) = certificate_pdf::write(gateway, details, inputs).await? else { return Ok(None) };
    files.put(kind, pdf).await?;
    files.read(kind).await
}

/// A certificate's inputs with only the mail's proofs; `None` if the mail has no verdict, or the reader may not get
/// them.
async fn load_proofs(
    gateway: &Gateway,
    mail: &Mail,
    files: &MailFiles,
) -> anyhow::Result<Option<DeliveryCertificateInputs>> {
    // The proof is stored before the stage changes, and only the stage says whether the mail was undeliverable.
    let file = if mail.stage.is_end() { read_or_fetch_proof(gateway, mail, files).await? } else { None };
    let Some(mut file) = file else { return Ok(None) };
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let posting = load_posting_proof(gateway, &CertifiedMailDetails::of_mail(mail)).await?;
    // If the proof's trust file can't be determined, that is logged when the certificate is written.
    let trust = ProofOrigin::of(&bytes, &mail.exchange).and_then(|origin| origin.trust(&gateway.clusters));
    Ok(Some(DeliveryCertificateInputs {
        proof: Some(trust.map_or_else(|_| Proof::parse(&bytes), |trust| Proof::parse_with(&bytes, &trust))?),
        posting,
        ..DeliveryCertificateInputs::default()
    }))
}

/// Like `load_proofs`, without the key with which the proof would decrypt any copy of a CMP2 mail.
async fn load_proofs_without_key(
    gateway: &Gateway,
    mail: &Mail,
    files: &MailFiles,
) -> anyhow::Result<Option<DeliveryCertificateInputs>> {
    if !files.may_read(MailFile::Evidence) {
        return Ok(None);
    }
    Ok(load_proofs(gateway, mail, &files.for_reader(Reader::Gateway)).await?.map(|inputs| {
        DeliveryCertificateInputs {
            proof: inputs.proof.map(|proof| Proof { disclosure: None, ..proof }),
            ..inputs
        }
    }))
}

async fn load_posting_proof(
    gateway: &Gateway,
    details: &CertifiedMailDetails<'_>,
) -> anyhow::Result<Option<PostingProof>> {
    let Some(bytes) = gateway.store.posting_proof(details.exchange).await? else { return Ok(None) };
    let trust = ProofOrigin::of(&bytes, details.exchange)?.trust(&gateway.clusters)?;
    Ok(Some(PostingProof::parse_with(&bytes, &trust)?))
}
