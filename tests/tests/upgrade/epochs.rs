//! Tests the rolling upgrade from version 0.1.0-2, and the downgrade to it, while two epochs are running.

use std::fs;

use fairpost_proto::feature_level::FeatureLevel;
use fairpost_tests::release::{RELEASED_WITH_EPOCHS, Release};
use fairpost_tests::{Settings, ctl, eventually, wait_for_epoch_start};

use crate::site::{Shutdown, UpgradeCluster};

#[tokio::test(flavor = "multi_thread")]
async fn two_epochs_upgrade_and_downgrade_under_load() {
    let old = Release::from_commit(RELEASED_WITH_EPOCHS).unwrap();
    let mut upgrade = Box::pin(UpgradeCluster::start_released(
        old.clone(),
        Settings { skew_millis: 10_000, ..Settings::default() },
    ))
    .await;
    let (new, pending_mail) = (upgrade.new.clone(), upgrade.parties.seal(&old).await);
    let first_epoch_mail = upgrade.parties.exchange(&old).await;
    let load = upgrade.start_load();

    let dir = upgrade.cluster.path().display().to_string();
    let change = format!("{dir}/cluster.change");
    fs::write(&change, ctl(["key", "refresh", "--dir", &dir]).release(&old).stdout().await.unwrap()).unwrap();
    ctl(["change", "approve", &change, "--dir", &dir]).release(&old).expect(0).await;
    ctl(["change", "apply", &change, "--dir", &dir]).release(&old).expect(0).await;
    upgrade.cluster.trust = fairpost::trust::load(&upgrade.cluster.path().join("cluster.trust")).unwrap();
    let second_epoch_members = upgrade.cluster.trust.view().members().to_vec();

    // The hand-over happens meanwhile, between servers of both versions.
    for node in 0..4 {
        Box::pin(upgrade.change_version(node, &old, &new, Shutdown::Drained)).await;
    }
    upgrade.cluster.wait_for_history().await.unwrap();
    for node in [0, 1] {
        assert!(
            upgrade.cluster.data_directory(node).join("ledger").exists(),
            "nothing is deleted below level 3"
        );
        Box::pin(upgrade.change_version(node, &new, &old, Shutdown::Drained)).await;
    }
    for node in [0, 1] {
        Box::pin(upgrade.change_version(node, &old, &new, Shutdown::Drained)).await;
    }

    let finish = upgrade.cluster.ctl("upgrade finish").await.unwrap();
    assert_eq!(finish.code, Some(0), "{finish:?}");
    for node in 0..4 {
        upgrade.cluster.wait_for_retirement(node).await.unwrap();
        let has_index =
            async || upgrade.cluster.log(node).contains("indexed the pending mails").then_some(());
        eventually("the index of pending mails", has_index).await.unwrap();
    }
    let second_epoch_mail = upgrade.parties.exchange(&old).await;
    // The first hand-over used claims, and the next two use closings.
    upgrade.cluster.reconfigure(&["key", "refresh"]).await.unwrap();
    wait_for_epoch_start(&upgrade.cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
    assert_eq!(upgrade.cluster.trust.view().parameters().feature_level, FeatureLevel::NEWEST.get());
    for node in 0..4 {
        upgrade.cluster.wait_for_retirement(node).await.unwrap();
    }
    load.await;
    upgrade.cluster.stop(0).await.unwrap();
    upgrade.cluster.launch(0).unwrap();
    upgrade.cluster.wait_ready(0).await.unwrap();
    for member in second_epoch_members {
        tokio::net::TcpStream::connect(&member.address).await.expect("addresses of old trust files answer");
    }
    upgrade.parties.open(&old, &pending_mail).await;
    upgrade.parties.prove(&old, &pending_mail).await;
    for (name, epoch) in [(first_epoch_mail, 0), (second_epoch_mail, 1), (pending_mail, 3)] {
        assert_eq!(upgrade.parties.epoch_of(&new, &name).await, epoch, "no mail is decided again");
    }
    Box::pin(upgrade.assert_invariants(&new)).await;
}
