//! The scenarios that apply to any release.

use std::sync::Arc;

use fairpost_api::v1::PrepareEpochRequest;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_tests::release::Release;
use fairpost_tests::{Settings, ctl, wait_for_epoch_start};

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

/// Upgrades a cluster that has handed over by claims, while clients of both versions keep sending mails.
pub(crate) async fn level_rises_under_load(old: Release) {
    let settings = Settings { level: Some(3), skew_millis: 5000, ..Settings::default() };
    let mut upgrade = Box::pin(UpgradeCluster::start_released(old.clone(), settings)).await;
    let (new, pending_mail) = (upgrade.new.clone(), upgrade.parties.seal(&old).await);
    let proved_mail = upgrade.parties.exchange(&old).await;
    let change = upgrade.cluster.path().join("cluster.change").display().to_string();
    let old_ctl =
        |words: &[&str]| ctl(words.to_vec()).args(["--dir"]).args([upgrade.cluster.path()]).release(&old);
    std::fs::write(&change, old_ctl(&["key", "refresh"]).stdout().await.unwrap()).unwrap();
    old_ctl(&["change", "approve", &change]).expect(0).await;

    // The change would undo a raise, as soon as one server has it.
    let approved = fairpost_ops::reconfiguration::read(change.as_ref()).unwrap();
    let mut server = EpochsClient::new(upgrade.cluster.operator_channel(0).unwrap());
    server.prepare_epoch(PrepareEpochRequest { change: approved.to_bytes() }).await.unwrap();
    let refusal = ctl(["upgrade", "finish"]).cluster(&upgrade.cluster).expect(2).await;
    assert!(refusal.contains("n1 reported a reconfiguration"), "{refusal}");
    old_ctl(&["change", "apply", &change]).expect(0).await;
    upgrade.cluster.trust = fairpost::trust::load(&upgrade.cluster.path().join("cluster.trust")).unwrap();
    for node in 0..4 {
        upgrade.cluster.wait_for_retirement(node).await.unwrap();
    }
    let load = upgrade.start_load();

    // A server that is upgraded too early can go back.
    upgrade.cluster.stop(0).await.unwrap();
    upgrade.cluster.nodes[0].set_program(new.program("fairpostd"));
    upgrade.cluster.launch(0).unwrap();
    assert!(!upgrade.cluster.wait_for_exit(0).await.unwrap().success());
    assert!(upgrade.cluster.log(0).contains("nothing was changed"), "{}", upgrade.cluster.log(0));
    upgrade.cluster.nodes[0].set_program(old.program("fairpostd"));
    upgrade.cluster.launch(0).unwrap();
    upgrade.cluster.wait_ready(0).await.unwrap();

    ctl(["upgrade", "finish"]).cluster(&upgrade.cluster).release(&old).expect(0).await;
    for node in 0..4 {
        Box::pin(upgrade.change_version(node, &old, &new, Shutdown::Drained)).await;
    }
    upgrade.parties.open(&old, &pending_mail).await;
    upgrade.parties.prove(&new, &pending_mail).await;
    for (name, epoch) in [(proved_mail, 0), (pending_mail, 1)] {
        assert_eq!(upgrade.parties.epoch_of(&new, &name).await, epoch, "no mail is decided again");
    }
    load.await;
    Box::pin(upgrade.assert_invariants(&new)).await;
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
