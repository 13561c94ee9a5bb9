//! The evidence of a received mail that does not depend on a sender's side, since that may be another provider's, or
//! have been removed.

use std::io::{BufReader, Read as _};

use fairpost::delivery_certificate::Statement;
use fairpost::{Proof, SealedMail};
use fairpost_proto::ids::Digest;

use super::certificate_pdf::{self, CertifiedMailDetails, DeliveryCertificateInputs};
use super::{ProofOrigin, load_posting_proof, statements, write_and_store};
use crate::delivery::gateway::Gateway;
use crate::model::custody::{MailFile, Reader};
use crate::model::{LetterHashes, Mail, ReceivedMail};
use crate::storage::files::SpooledBuffer;
use crate::storage::store::mail_files::MailFiles;

/// The stored proof. If its file is missing, it is copied from a certificate, which is all that earlier releases
/// stored.
pub(crate) async fn proof_in(gateway: &Gateway, files: &MailFiles) -> anyhow::Result<Option<Proof>> {
    let parse = |bytes: &[u8]| {
        let trust = ProofOrigin::of(bytes, files.exchange())
            .and_then(|origin| origin.trust(&gateway.clusters))
            .ok()?;
        Proof::parse_with(bytes, &trust).ok()
    };
    let mut bytes = Vec::new();
    if let Some(mut file) = files.read_intact(MailFile::Proof).await? {
        file.read_to_end(&mut bytes)?;
    }
    if let Some(proof) = parse(&bytes) {
        return Ok(Some(proof));
    }
    for kind in [MailFile::Certificate, MailFile::Evidence] {
        if let Some(pdf) = files.read_intact(kind).await?
            && let Ok(Some(embedded)) =
                tokio::task::spawn_blocking(|| fairpost::delivery_certificate::read(pdf)).await?
            && let Some(proof) = parse(&embedded.proof)
        {
            files.put(MailFile::Proof, embedded.proof).await?;
            return Ok(Some(proof));
        }
    }
    Ok(None)
}

/// The sealed mail's header. A copy is stored, with which the cluster can be asked once the content is deleted.
pub(crate) async fn load_header(gateway: &Gateway, files: &MailFiles) -> anyhow::Result<Option<SealedMail>> {
    let store = &gateway.store;
    if let Some(header) = store.sealed_header(files.exchange()).await? {
        return Ok(Some(SealedMail::read_header(header.as_slice())?));
    }
    let file = files.read_usable(MailFile::Sealed).await?;
    let header = file.and_then(|file| SealedMail::read_header(BufReader::new(file)).ok());
    if let Some(header) = &header {
        store.store_sealed_header(files.exchange(), &header.header()).await?;
    }
    Ok(header)
}

/// The certificate without content, which is generated if it is missing. `None` without a proof.
pub(crate) async fn certificate_without_content(
    gateway: &Gateway,
    files: &MailFiles,
    language: &str,
) -> anyhow::Result<Option<SpooledBuffer>> {
    match files.read_intact(MailFile::Evidence).await? {
        Some(stored) => Ok(Some(stored)),
        None => reissue(gateway, files, language).await,
    }
}

/// Replaces the certificate without content by one with the current timeline. `None` without a proof.
pub(crate) async fn reissue(
    gateway: &Gateway,
    files: &MailFiles,
    language: &str,
) -> anyhow::Result<Option<SpooledBuffer>> {
    let Some(proof) = proof_in(gateway, &files.for_reader(Reader::Gateway)).await? else { return Ok(None) };
    write_without_content(gateway, files, language, proof).await
}

pub(crate) async fn write_without_content(
    gateway: &Gateway,
    files: &MailFiles,
    language: &str,
    proof: Proof,
) -> anyhow::Result<Option<SpooledBuffer>> {
    let proof = Some(Proof { disclosure: None, ..proof });
    let inputs = DeliveryCertificateInputs { proof, ..DeliveryCertificateInputs::default() };
    let details = CertifiedMailDetails::of_inbound(files.exchange(), language);
    write_and_store(gateway, files, MailFile::Evidence, &details, inputs).await
}

/// The recipient's certificate for an accepted letter that has been deleted. It is generated for each request. `None`
/// without a proof.
pub(crate) async fn certificate_with_hashes(
    gateway: &Gateway,
    received: &ReceivedMail,
    sent_mail: Option<&Mail>,
    hashes: &LetterHashes,
) -> anyhow::Result<Option<SpooledBuffer>> {
    let files = gateway.store.mail_files(&received.exchange, Reader::Gateway).await?;
    let Some(proof) = proof_in(gateway, &files).await? else { return Ok(None) };
    let details = sent_mail.map_or_else(
        || CertifiedMailDetails::of_inbound(&received.exchange, &received.language),
        CertifiedMailDetails::of_mail,
    );
    let mut provider_statements = vec![Statement::LetterDigest(Digest::new(hashes.letter_sha256))];
    provider_statements.extend(statements::numbered_attachments(&hashes.attachments));
    let inputs = DeliveryCertificateInputs {
        proof: Some(Proof { disclosure: None, ..proof }),
        posting: load_posting_proof(gateway, &details).await?,
        provider_statements,
        ..DeliveryCertificateInputs::default()
    };
    Ok(certificate_pdf::write(gateway, &details, inputs).await?.map(Into::into))
}
