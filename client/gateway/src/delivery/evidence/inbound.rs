//! The evidence of a received mail without a sender at this gateway: another provider's, or an erased customer's.

use std::io::Read as _;

use fairpost::Proof;

use super::certificate_pdf::{CertifiedMailDetails, DeliveryCertificateInputs};
use super::{ProofOrigin, write_and_store};
use crate::delivery::gateway::Gateway;
use crate::model::{ReceivedMail, certificate_file, evidence_file, proof_file};
use crate::storage::files::SpooledBuffer;

/// The stored proof. If its file is missing, it is copied from a certificate, which is all that earlier releases
/// stored.
pub(crate) async fn stored_proof(gateway: &Gateway, exchange: &str) -> anyhow::Result<Option<Proof>> {
    let files = gateway.store.files();
    let parse = |bytes: &[u8]| {
        let trust =
            ProofOrigin::of(bytes, exchange).and_then(|origin| origin.trust(&gateway.clusters)).ok()?;
        Proof::parse_with(bytes, &trust).ok()
    };
    let mut bytes = Vec::new();
    if let Some(mut file) = files.read_intact(&proof_file(exchange)).await? {
        file.read_to_end(&mut bytes)?;
    }
    if let Some(proof) = parse(&bytes) {
        return Ok(Some(proof));
    }
    for name in [certificate_file(exchange), evidence_file(exchange)] {
        if let Some(pdf) = files.read_intact(&name).await?
            && let Ok(Some(embedded)) =
                tokio::task::spawn_blocking(|| fairpost::delivery_certificate::read(pdf)).await?
            && let Some(proof) = parse(&embedded.proof)
        {
            files.put(&proof_file(exchange), embedded.proof).await?;
            return Ok(Some(proof));
        }
    }
    Ok(None)
}

/// The certificate without content, which is generated if it is missing. `None` without a proof.
pub(crate) async fn certificate_without_content(
    gateway: &Gateway,
    mail: &ReceivedMail,
) -> anyhow::Result<Option<SpooledBuffer>> {
    match gateway.store.files().read_intact(&evidence_file(&mail.exchange)).await? {
        Some(stored) => Ok(Some(stored)),
        None => reissue(gateway, mail).await,
    }
}

/// Replaces the certificate without content by one with the current timeline. `None` without a proof.
pub(crate) async fn reissue(gateway: &Gateway, mail: &ReceivedMail) -> anyhow::Result<Option<SpooledBuffer>> {
    let Some(proof) = stored_proof(gateway, &mail.exchange).await? else { return Ok(None) };
    write_without_content(gateway, &mail.exchange, &mail.language, proof).await
}

pub(crate) async fn write_without_content(
    gateway: &Gateway,
    exchange: &str,
    language: &str,
    proof: Proof,
) -> anyhow::Result<Option<SpooledBuffer>> {
    let proof = Some(Proof { disclosure: None, ..proof });
    let inputs = DeliveryCertificateInputs { proof, ..DeliveryCertificateInputs::default() };
    let details = CertifiedMailDetails::of_inbound(exchange, language);
    write_and_store(gateway, &details, inputs, &evidence_file(exchange)).await
}
