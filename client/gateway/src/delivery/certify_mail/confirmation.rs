//! Rejects a mail whose confirmation would be invalid, so that its recipient is not blocked later.

use anyhow::{Context as _, ensure};
use fairpost::internal::identification::TrustedCa;
use fairpost::{Address, Identity};

use super::SubmissionRejection;
use super::sender_options::CONFIRMER;
use crate::delivery::gateway::Gateway;
use crate::services::clusters::Cluster;
use crate::services::user_certificate_ca;

/// The name of a cluster for new mails in which the provider `confirmer` can confirm this mail.
pub(super) async fn choose_cluster(
    gateway: &Gateway,
    confirmer: &str,
    sender: &Address,
    recipient: &Address,
) -> Result<String, SubmissionRejection> {
    let sender =
        gateway.customers.identity(sender).await.context("cannot get the sender's key and certificate")?;
    let name_if_suitable = |cluster: &Cluster| {
        check_confirmer(gateway, cluster, confirmer, &sender, recipient).map(|()| cluster.name.clone())
    };
    name_if_suitable(gateway.clusters.choose()?).or_else(|problem| {
        let mut active_clusters = gateway.config.clusters.iter().filter(|cluster| cluster.weight > 0);
        active_clusters
            .find_map(|cluster| gateway.clusters.get(&cluster.name).and_then(name_if_suitable).ok())
            .ok_or_else(|| {
                CONFIRMER.rejection(format!(
                    "{confirmer} cannot confirm this mail: {problem}. Name another provider, or none"
                ))
            })
    })
}

fn check_confirmer(
    gateway: &Gateway,
    cluster: &Cluster,
    confirmer: &str,
    sender: &Identity,
    recipient: &Address,
) -> anyhow::Result<()> {
    let trust = cluster.trust();
    let (view, address) = (trust.view(), sender.address());
    let confirmer = gateway.confirmers.get(confirmer).context("it is not configured")?;
    // The confirmer would refuse later, when the mail can no longer bounce.
    let serves_recipient = |ca: &TrustedCa| ca.domains.is_some() && ca.covers(recipient);
    ensure!(
        !confirmer.trusted_cas(view).iter().any(serves_recipient),
        "the recipient is in one of its own domains"
    );
    let sender_ca = TrustedCa::of_chain(sender.chain()?, view.anchors(), address.as_str(), fairpost::now());
    let sender_ca = sender_ca.context("the cluster does not trust the sender's CA")?;
    let pickup_ca = gateway
        .config
        .pickup
        .as_ref()
        .and_then(|pickup| user_certificate_ca::trust_anchor_or_self(&pickup.authority, view).ok());
    confirmer.suitable_cas(view, (address, &sender_ca), (recipient, pickup_ca.as_ref())).map(drop)
}
