//! What the gateway states on a certificate, besides the timeline.

use fairpost::delivery_certificate::Statement;
use fairpost::{Proof, Trust};
use fairpost_proto::cose::{Signed, unverified_payload};
use fairpost_proto::evidence::{Nro, Nrr, Refusal};

use crate::Gateway;
use crate::model::Mail;

/// What identifies a letter that was not accepted, in the copy that only its sender gets.
pub(super) fn letter(mail: &Mail, embeds_opening: bool) -> Vec<Statement> {
    let message_id = (!embeds_opening && !mail.message_id.is_empty())
        .then(|| Statement::MessageId(mail.message_id.clone()));
    let content = (!embeds_opening && !mail.options.is_silent).then_some(Statement::ContentInPosting);
    [message_id, mail.options.reference.clone().map(Statement::Reference), content]
        .into_iter()
        .flatten()
        .collect()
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

/// Whether this gateway has the key that signed the receipt or the refusal.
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
    Ok(match delivery.and_then(|delivery| delivery.identity) {
        Some(encrypted) => gateway.vault.decrypt_identity(&encrypted)?.key_id() == key,
        None => gateway.customers.with_key(&terms.recipient.address, key).await?.is_some(),
    })
}
