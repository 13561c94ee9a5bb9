//! What the gateway states on a certificate, besides the timeline.

use fairpost::authentication::Authentication;
use fairpost::delivery_certificate::Statement;
use fairpost::identification::Parties;
use fairpost::{Proof, Trust};
use fairpost_mime::mime::FileList;
use fairpost_proto::cose::{Signed, unverified_payload};
use fairpost_proto::evidence::{Nro, Nrr, Refusal};
use fairpost_proto::ids::Digest;

use super::certificate_pdf::DeliveryCertificateInputs;
use crate::delivery::gateway::Gateway;
use crate::model::{Mail, Stage, TimelineEventKind};
use crate::services::user_certificate_ca;

/// Identifies the letter and its files, unless the certificate shows them from the mail itself.
pub(super) fn describe_letter(mail: &Mail, parts: &mut DeliveryCertificateInputs) {
    let is_accepted = parts.proof.is_some() && mail.stage == Stage::Accepted;
    let is_inside = parts.opening.is_some() || is_accepted && parts.sealed.is_some();
    let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    if !is_inside {
        parts.subject = given(&mail.subject);
        parts.stated.extend(given(&mail.message_id).map(Statement::MessageId));
        parts.stated.extend(attachments(&mail.options.attachments));
    }
    // The recipient of an accepted mail gets this file too.
    if parts.proof.is_some() && !is_accepted {
        parts.stated.extend(mail.options.reference.clone().map(Statement::Reference));
        parts.stated.extend((!is_inside).then_some(Statement::ContentInPosting));
    }
}

pub(super) fn attachments(list: &FileList) -> Vec<Statement> {
    let listed = list.files.iter().map(|file| Statement::Attachment {
        name: file.name.clone(),
        bytes: file.bytes,
        sha256: Digest::new(file.sha256),
    });
    listed.chain((list.omitted > 0).then_some(Statement::MoreAttachments(list.omitted))).collect()
}

/// Who runs the cluster, and where its ID is published: at least on the gateway's verification page.
pub(super) fn cluster(gateway: &Gateway, trust: &Trust) -> Vec<Statement> {
    let is_it =
        |name: &str| gateway.clusters.get(name).is_ok_and(|known| known.trust().cluster() == trust.cluster());
    let settings = gateway.config.clusters.iter().find(|settings| is_it(&settings.name));
    let place = settings
        .and_then(|settings| settings.published_at.clone().or_else(|| gateway.config.verification_page()));
    let operators = Statement::Operators(settings.and_then(|settings| settings.operators.clone()));
    std::iter::once(operators).chain(place.map(Statement::ClusterIdPublishedAt)).collect()
}

/// Whether this gateway has had the key that signed the receipt or the refusal.
pub(super) async fn holds_recipient_key(gateway: &Gateway, proof: &Proof) -> anyhow::Result<bool> {
    let evidence = proof.evidence.as_deref().unwrap_or_default();
    let chain = Signed::<Nrr>::parse(evidence).map(|receipt| receipt.signer().clone());
    let Ok(chain) =
        chain.or_else(|_| Signed::<Refusal>::parse(evidence).map(|refusal| refusal.signer().clone()))
    else {
        return Ok(false);
    };
    let (key, terms) = (chain.leaf_key().key_id(), unverified_payload::<Nro>(&proof.nro)?.terms);
    let delivery = gateway.store.delivery_by_exchange(&terms.exchange().to_string()).await?;
    let is_kept = match delivery.and_then(|delivery| delivery.identity) {
        Some(encrypted) => gateway.vault.decrypt_identity(&encrypted)?.key_id() == key,
        None => gateway.customers.with_key(&terms.recipient.address, key).await?.is_some(),
    };
    if is_kept || Authentication::of_proof(proof).is_none() {
        return Ok(is_kept);
    }
    // Archiving or an erasure has deleted the key, or a restore has lost it together with the visit.
    let timeline = gateway.store.steps(&terms.exchange().to_string()).await?;
    Ok(timeline.iter().any(|entry| entry.step == TimelineEventKind::Authenticated)
        || is_certified_here(gateway, proof)?)
}

/// Whether the answer was signed with a key that these pickup pages have certified.
pub(crate) fn is_certified_here(gateway: &Gateway, proof: &Proof) -> anyhow::Result<bool> {
    let recipient = Authentication::of_proof(proof).and_then(|_| Parties::of_proof(proof)?.recipient);
    let (Some(pickup), Some(recipient)) = (&gateway.config.pickup, recipient) else { return Ok(false) };
    Ok(recipient.ca.is_same(&user_certificate_ca::describe(&pickup.authority, proof.trust.view())?))
}
