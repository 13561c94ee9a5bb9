//! What the provider's own records say about the answer in a proof. The proof is not such a record: a thief of the CA's
//! key can write any login into it (`queue::tests::unrecorded`).

use fairpost::authentication::{Authentication, Method};
use fairpost::identification::{Parties, TrustedCa};
use fairpost::{Proof, Protocol};
use fairpost_proto::cert_chain::Chain;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{Nro, Nrr, Refusal};
use fairpost_proto::ids::Digest;

use crate::delivery::gateway::Gateway;
use crate::model::{Mail, Stage, TimelineEventKind};
use crate::services::user_certificate_ca;

#[derive(Default)]
pub(super) struct AnswerRecord {
    pub(super) login: Option<Method>,
    /// Whether the signing key was the provider's.
    pub(super) is_key_held: bool,
    /// Whether the answer was signed under one of the provider's CAs, but is not on record.
    pub(super) is_missing: bool,
}

impl AnswerRecord {
    pub(super) async fn of(gateway: &Gateway, proof: &Proof, is_inbound: bool) -> anyhow::Result<Self> {
        let Some(signer) = signer(proof) else { return Ok(Self::default()) };
        let nro = Signed::<Nro>::parse(&proof.nro)?;
        let terms = &nro.payload().terms;
        let exchange = terms.exchange().to_string();
        let key = signer.leaf_key().key_id();
        let delivery = gateway.store.delivery_by_exchange(&exchange).await?;
        // `is_page_signer` is unknown for a customer's key, and after archiving or an erasure.
        let (has_key, is_page_signer) =
            match delivery.as_ref().and_then(|delivery| delivery.identity.as_ref()) {
                Some(encrypted) => {
                    let identity = gateway.vault.decrypt_identity(encrypted)?;
                    let is_same = identity
                        .chain()
                        .is_ok_and(|chain| chain.certificates().first() == signer.certificates().first());
                    (identity.key_id() == key, Some(is_same))
                }
                None => (
                    gateway.customers.stored_with_key(&terms.recipient.address, key).await?.is_some(),
                    (delivery.is_some() && terms.protocol == Protocol::Cmp1).then_some(false),
                ),
            };
        let timeline = gateway.store.steps(&exchange).await?;
        let visit = timeline.iter().find(|entry| entry.step == TimelineEventKind::Authenticated);
        let has_visitor_signed = match (is_page_signer, visit) {
            // After a restore, the page takes answers until it learns of the verdict.
            (None, Some(visit)) => {
                !gateway.store.was_restored_between(Some(proof.certificate.leaf().time), visit.at).await?
            }
            _ => is_page_signer == Some(true),
        };
        let login = visit.filter(|_| has_visitor_signed).map(|entry| super::method(&entry.detail));
        let is_recorded = login.is_some() || is_page_signer == Some(true);
        let customer = (!is_inbound).then(|| nro.signer());
        let is_missing = !is_recorded && (has_key || has_own_ca(gateway, proof, &signer, customer));
        let is_pickup_key = (is_recorded || is_missing) && Authentication::of_proof(proof).is_some();
        Ok(Self { login, is_key_held: has_key || is_pickup_key, is_missing })
    }
}

/// Whether the answer to a customer's mail was signed under one of the provider's CAs, but is not on record.
pub(crate) async fn is_answer_unrecorded(gateway: &Gateway, mail: &Mail) -> anyhow::Result<bool> {
    if matches!(mail.stage, Stage::Accepted | Stage::Refused)
        && let Some(proof) = super::parsed_proof(gateway, mail).await?
    {
        return Ok(Box::pin(AnswerRecord::of(gateway, &proof, false)).await?.is_missing);
    }
    Ok(false)
}

/// The certificates of the key that signed the receipt or the refusal.
fn signer(proof: &Proof) -> Option<Chain> {
    let evidence = proof.evidence.as_deref()?;
    let chain = Signed::<Nrr>::parse(evidence).map(|receipt| receipt.signer().clone());
    chain.or_else(|_| Signed::<Refusal>::parse(evidence).map(|refusal| refusal.signer().clone())).ok()
}

/// Nothing lists the provider's former CAs. Such a CA has the provider's operator ID, or has certified the `customer`
/// who sent the mail, or has left the cluster together with her CA.
fn has_own_ca(gateway: &Gateway, proof: &Proof, signer: &Chain, customer: Option<&Chain>) -> bool {
    let Some(Parties { sender, recipient: Some(recipient), .. }) = Parties::of_proof(proof) else {
        return false;
    };
    let newer = gateway.clusters.trust_files().find(|known| known.continues(&proof.trust));
    let trust = newer.as_deref().unwrap_or(&proof.trust);
    let last_epoch = |ca: &TrustedCa| {
        let has_ca =
            |view: &View| view.anchors().iter().any(|anchor| Digest::of(anchor.der()) == ca.fingerprint);
        (0..=trust.view().epoch()).rfind(|epoch| trust.view_of(*epoch).is_some_and(has_ca))
    };
    let is_related = |customer: &Chain| {
        let epoch = last_epoch(&recipient.ca);
        recipient.ca.is_same(&sender.ca) && customer.certificates().get(1..) == signer.certificates().get(1..)
            || epoch == last_epoch(&sender.ca) && epoch != Some(trust.view().epoch())
    };
    let config = &gateway.config;
    // A CA that is not on this machine must not hold up a certificate.
    user_certificate_ca::all(config)
        .any(|(_, ca)| user_certificate_ca::has_issued(ca, signer).unwrap_or(false))
        || recipient.ca.operator().is_some_and(|id| user_certificate_ca::operator_ids(config).contains(id))
        || customer.is_some_and(is_related)
}
