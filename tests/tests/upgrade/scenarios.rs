//! The scenarios that apply to any release.

use std::sync::Arc;

use fairpost_tests::release::Release;
use fairpost_tests::{Settings, wait_for_epoch_start};

use crate::desk::Party;
use crate::site::{Shutdown, UpgradeCluster};

/// Upgrades, downgrades and upgrades again.
pub(crate) async fn versions_change_under_load(old: Release) {
    let mut upgrade = Box::pin(UpgradeCluster::start_released(old.clone(), Settings::default())).await;
    let new = upgrade.new.clone();

    let (parties, load) = (Arc::clone(&upgrade.parties), upgrade.start_load());
    let [refused, withdrawn, pending] =
        [parties.seal(&old).await, parties.seal(&old).await, parties.seal(&old).await];
    parties.end_exchange(&old, Party::Recipient, "refuse", &refused).await;

    for (node, shutdown) in [Shutdown::Drained, Shutdown::Killed, Shutdown::Drained, Shutdown::WithoutLedger]
        .into_iter()
        .enumerate()
    {
        Box::pin(upgrade.change_version(node, &old, &new, shutdown)).await;
    }
    parties.end_exchange(&old, Party::Sender, "withdraw", &withdrawn).await;
    for (node, shutdown) in [Shutdown::WithoutLedger, Shutdown::Drained, Shutdown::Killed, Shutdown::Drained]
        .into_iter()
        .enumerate()
    {
        Box::pin(upgrade.change_version(node, &new, &old, shutdown)).await;
    }
    for node in 0..4 {
        Box::pin(upgrade.change_version(node, &old, &new, Shutdown::Drained)).await;
    }

    load.await;
    Box::pin(upgrade.assert_invariants(&new)).await;
    parties.open(&old, &pending).await;
    for (name, verdict) in [(&refused, "refused"), (&withdrawn, "withdrawn"), (&pending, "released")] {
        assert_eq!(parties.verdict(&new, name).await, verdict);
        parties.prove(&new, name).await;
    }
}

/// Upgrades the cluster, and reconfigures it. Its users keep the old programs and trust file.
pub(crate) async fn clients_outlive_their_servers(old: Release) {
    let UpgradeCluster { mut cluster, parties, new, .. } = Box::pin(UpgradeCluster::start_released(
        old.clone(),
        Settings { skew_millis: 2000, ..Settings::default() },
    ))
    .await;
    let (proved, pending) = (parties.exchange(&old).await, parties.seal(&old).await);
    for node in 0..4 {
        cluster.stop(node).await.unwrap();
        cluster.nodes[node].set_program(new.program("fairpostd"));
        cluster.launch(node).unwrap();
        cluster.wait_ready(node).await.unwrap();
    }
    wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
    cluster.wait_for_hand_over(&[]).await.unwrap();
    parties.open(&old, &pending).await;
    parties.open(&old, &parties.seal(&old).await).await;

    cluster.wait_for_history().await.unwrap();
    parties.open(&old, &proved).await;
    parties.prove(&old, &proved).await;
    // Old clients can open and verify what the next epoch has decided, but fetching its proof needs the new trust file.
    for name in [pending, parties.seal(&old).await] {
        parties.open(&old, &name).await;
        parties.prove(&new, &name).await;
        parties.verify_proof(&old, &name).await;
    }
}
