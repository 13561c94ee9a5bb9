//! What the provider's own records say about the answer in a proof. The proof is not such a record: a thief of the CA's
//! key can write any login into it (`queue::tests::unrecorded`).

use fairpost::internal::authentication::{Authentication, Method};
use fairpost::internal::identification::{Parties, TrustedCa};
use fairpost::{Proof, Protocol};
use fairpost_proto::cert_chain::Chain;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{Nro, Nrr, Refusal};
use fairpost_proto::ids::Digest;

use crate::delivery::gateway::Gateway;
use crate::model::{Exchange, Mail, Stage, TimelineEventKind};
use crate::services::user_certificate_ca;

#[derive(Default)]
pub(super) struct AnswerRecord {
    pub(super) login: Option<Method>,
    /// Whether the signing key was the provider's.
    pub(super) is_provider_key: bool,
    /// Whether the answer was signed under one of the provider's CAs, but is not on record.
    pub(super) is_unrecorded: bool,
}

impl AnswerRecord {
    /// Compares the receipt or refusal in `proof` with the provider's stored keys and its record of the recipient's
    /// login.
    pub(super) async fn of(gateway: &Gateway, proof: &Proof, is_inbound: bool) -> anyhow::Result<Self> {
        let Some(signer) = signer_chain(proof) else { return Ok(Self::default()) };
        let nro = Signed::<Nro>::parse(&proof.nro)?;
        let terms = &nro.payload().terms;
        let exchange = Exchange::from(terms.exchange());
        let key = signer.leaf_key().key_id();
        let delivery = gateway.store.delivery_by_exchange(&exchange).await?;
        // Whether the pickup page has signed is unknown for a customer's key, and after archiving or an erasure.
        let (holds_signing_key, is_signed_by_pickup_page) = match delivery
            .as_ref()
            .and_then(|delivery| delivery.identity.as_ref())
        {
            Some(encrypted) => {
                let identity = gateway.vault.decrypt_identity(encrypted)?;
                let is_same_certificate = identity
                    .chain()
                    .is_ok_and(|chain| chain.certificates().first() == signer.certificates().first());
                (identity.key_id() == key, Some(is_same_certificate))
            }
            None => (
                gateway.customers.stored_identity_with_key(&terms.recipient.address, key).await?.is_some(),
                (delivery.is_some() && terms.protocol == Protocol::Cmp1).then_some(false),
            ),
        };
        let timeline = gateway.store.timeline_without_outages(&exchange).await?;
        let login_event = timeline.iter().find(|entry| entry.step == TimelineEventKind::Authenticated);
        let has_visitor_signed = match (is_signed_by_pickup_page, login_event) {
            // After a restore, the page takes answers until it learns of the verdict.
            (None, Some(login_event)) => {
                !gateway
                    .store
                    .was_restored_between(Some(proof.certificate.leaf().time), login_event.at)
                    .await?
            }
            _ => is_signed_by_pickup_page == Some(true),
        };
        // A person may have tried in vain before a program answered, or the other way round.
        let last_login_event = timeline.iter().rfind(|entry| {
            entry.step == TimelineEventKind::Authenticated && entry.at <= proof.certificate.leaf().time
        });
        let login = last_login_event
            .or(login_event)
            .filter(|_| has_visitor_signed)
            .map(|entry| super::authentication_method(&entry.detail));
        let is_recorded = login.is_some() || is_signed_by_pickup_page == Some(true);
        let customer_chain = (!is_inbound).then(|| nro.signer());
        let is_unrecorded = !is_recorded
            && (holds_signing_key || is_issued_by_provider(gateway, proof, &signer, customer_chain));
        let is_pickup_key = (is_recorded || is_unrecorded) && Authentication::of_proof(proof).is_some();
        Ok(Self { login, is_provider_key: holds_signing_key || is_pickup_key, is_unrecorded })
    }
}

/// Whether the answer to a customer's mail was signed under one of the provider's CAs, but is not on record.
pub(crate) async fn is_answer_unrecorded(gateway: &Gateway, mail: &Mail) -> anyhow::Result<bool> {
    if matches!(mail.stage, Stage::Accepted | Stage::Refused)
        && let Some(proof) = super::parsed_proof(gateway, mail).await?
    {
        return Ok(Box::pin(AnswerRecord::of(gateway, &proof, false)).await?.is_unrecorded);
    }
    Ok(false)
}

/// The certificates of the key that signed the receipt or the refusal.
fn signer_chain(proof: &Proof) -> Option<Chain> {
    let evidence = proof.evidence.as_deref()?;
    let chain = Signed::<Nrr>::parse(evidence).map(|receipt| receipt.signer().clone());
    chain.or_else(|_| Signed::<Refusal>::parse(evidence).map(|refusal| refusal.signer().clone())).ok()
}

/// Whether one of the provider's current or former CAs has certified `signer`. Former CAs are not recorded, so a CA
/// counts as one if it has the provider's operator ID, has certified the `customer_chain` who sent the mail, or has
/// left the cluster together with her CA.
fn is_issued_by_provider(
    gateway: &Gateway,
    proof: &Proof,
    signer: &Chain,
    customer_chain: Option<&Chain>,
) -> bool {
    let Some(Parties { sender, recipient: Some(recipient), .. }) = Parties::of_proof(proof) else {
        return false;
    };
    let newer_trust = gateway.clusters.trust_files().find(|trust| trust.continues(&proof.trust));
    let trust = newer_trust.as_deref().unwrap_or(&proof.trust);
    let last_epoch_trusting = |ca: &TrustedCa| {
        let has_ca =
            |view: &View| view.anchors().iter().any(|anchor| Digest::of(anchor.der()) == ca.fingerprint);
        (0..=trust.view().epoch()).rfind(|epoch| trust.view_of(*epoch).is_some_and(has_ca))
    };
    let is_related_to_customer_ca = |customer: &Chain| {
        let epoch = last_epoch_trusting(&recipient.ca);
        recipient.ca.is_same(&sender.ca) && customer.certificates().get(1..) == signer.certificates().get(1..)
            || epoch == last_epoch_trusting(&sender.ca) && epoch != Some(trust.view().epoch())
    };
    let config = &gateway.config;
    // A CA that can't be read on this machine must not block the delivery certificate.
    user_certificate_ca::all(config)
        .any(|(_, ca)| user_certificate_ca::has_issued(ca, signer).unwrap_or(false))
        || recipient.ca.operator().is_some_and(|id| user_certificate_ca::operator_ids(config).contains(id))
        || customer_chain.is_some_and(is_related_to_customer_ca)
}
