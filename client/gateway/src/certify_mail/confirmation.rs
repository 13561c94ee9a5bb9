//! Rejects a mail whose confirmation could not count, so that its recipient is not blocked later.

use anyhow::{Context as _, ensure};
use fairpost::confirmation::check_roles;
use fairpost::identification::TrustedCa;
use fairpost::{Address, Identity};

use super::SubmissionRejection;
use super::sender_options::CONFIRMER;
use crate::clusters::Cluster;
use crate::{Gateway, user_certificate_ca};

/// The name of a cluster for new mails in which the provider `confirmer` can confirm this mail.
pub(super) async fn cluster(
    gateway: &Gateway,
    confirmer: &str,
    sender: &Address,
    recipient: &Address,
) -> Result<String, SubmissionRejection> {
    let sender =
        gateway.customers.identity(sender).await.context("cannot get the sender's key and certificate")?;
    let suits = |cluster: &Cluster| {
        check(gateway, cluster, confirmer, &sender, recipient).map(|()| cluster.name.clone())
    };
    suits(gateway.clusters.choose()?).or_else(|problem| {
        let mut active = gateway.config.clusters.iter().filter(|cluster| cluster.weight > 0);
        active.find_map(|cluster| gateway.clusters.get(&cluster.name).and_then(suits).ok()).ok_or_else(|| {
            CONFIRMER.refuse(format!(
                "{confirmer} cannot confirm this mail: {problem}. Name another provider, or none"
            ))
        })
    })
}

fn check(
    gateway: &Gateway,
    cluster: &Cluster,
    confirmer: &str,
    sender: &Identity,
    recipient: &Address,
) -> anyhow::Result<()> {
    let trust = cluster.trust();
    let (view, address) = (trust.view(), sender.address());
    let confirmer_cas =
        gateway.confirmers.get(confirmer).map(|confirmer| confirmer.cas(view)).unwrap_or_default();
    ensure!(!confirmer_cas.is_empty(), "the cluster does not trust its CA");
    let sender_ca = TrustedCa::of_chain(sender.chain()?, view.anchors(), address.as_str(), fairpost::now());
    let sender_ca = sender_ca.context("the cluster does not trust the sender's CA")?;
    let pickup_ca = gateway
        .config
        .pickup
        .as_ref()
        .and_then(|pickup| user_certificate_ca::describe(&pickup.authority, view).ok());
    for ca in &confirmer_cas {
        // The CA for recipients may be on another machine. Then it is assumed not to be the sender's.
        check_roles((address, &sender_ca), (recipient, pickup_ca.as_ref().unwrap_or(ca)), ca)?;
    }
    Ok(())
}
