//! The scenarios that apply to any release.

use std::sync::Arc;

use fairpost_tests::release::Release;
use fairpost_tests::{Cluster, Settings, wait_for_epoch_start};

use crate::desk::Party;
use crate::site::{End, Site, ctl};

/// Upgrades, downgrades and upgrades again. `before` runs under load while all servers still have the old version.
pub(crate) async fn versions_change_under_load(old: Release, before: impl AsyncFnOnce(&Site)) -> Site {
    let mut site = Box::pin(Site::start_released(old.clone(), Settings::default())).await;
    let new = site.new.clone();

    let (desk, load) = (Arc::clone(&site.desk), site.start_load());
    let [refused, withdrawn, open] = [desk.seal(&old).await, desk.seal(&old).await, desk.seal(&old).await];
    desk.end(&old, Party::Recipient, "refuse", &refused).await;

    before(&site).await;
    for (node, end) in [End::Drained, End::Killed, End::Drained, End::WithoutLedger].into_iter().enumerate() {
        Box::pin(site.change_version(node, &old, &new, end)).await;
    }
    desk.end(&old, Party::Sender, "withdraw", &withdrawn).await;
    for (node, end) in [End::WithoutLedger, End::Drained, End::Killed, End::Drained].into_iter().enumerate() {
        Box::pin(site.change_version(node, &new, &old, end)).await;
    }
    for node in 0..4 {
        Box::pin(site.change_version(node, &old, &new, End::Drained)).await;
    }

    load.await;
    Box::pin(site.assert_invariants(&new)).await;
    desk.open(&old, &open).await;
    for (name, verdict) in [(&refused, "refused"), (&withdrawn, "withdrawn"), (&open, "released")] {
        assert_eq!(desk.verdict(&new, name).await, verdict);
        desk.prove(&new, name).await;
    }
    site
}

/// Upgrades each server, and raises the feature level, while clients of both versions keep sending mails.
pub(crate) async fn level_rises_under_load(old: Release) {
    let mut site = Box::pin(Site::start_released(old.clone(), Settings::default())).await;
    let (new, load, pending_mail) = (site.new.clone(), site.start_load(), site.desk.seal(&old).await);
    for node in 0..4 {
        if node == 3 {
            let refusal = ctl(&site.cluster, &new, "upgrade finish").await;
            assert_eq!(refusal.code, Some(2), "one server lacks the level: {refusal:?}");
        }
        Box::pin(site.change_version(node, &old, &new, End::Drained)).await;
    }
    let finish = ctl(&site.cluster, &new, "upgrade finish").await;
    assert!(String::from_utf8_lossy(&finish.out).contains("level 5"), "{finish:?}");
    tokio::join!(site.desk.exchange(&old), site.desk.open(&old, &pending_mail));
    load.await;
    Box::pin(site.assert_invariants(&new)).await;
    assert_eq!(site.cluster.direct_verdict_count(), 0);
}

/// Upgrades the cluster, runs `between`, and reconfigures it. Its users keep the old programs and the old trust file.
pub(crate) async fn clients_outlive_their_servers(old: Release, between: impl AsyncFnOnce(&Cluster)) {
    let Site { mut cluster, desk, new, .. } =
        Box::pin(Site::start_released(old.clone(), Settings { skew_millis: 2000, ..Settings::default() }))
            .await;
    let (proved, waiting) = (desk.exchange(&old).await, desk.seal(&old).await);
    for node in 0..4 {
        cluster.stop(node).await.unwrap();
        cluster.nodes[node].set_program(new.program("fairpostd"));
        cluster.launch(node).unwrap();
        cluster.wait_ready(node).await.unwrap();
    }
    between(&cluster).await;
    wait_for_epoch_start(&cluster.reconfigure(&["key", "refresh"]).await.unwrap()).await;
    cluster.wait_for_hand_over(&[]).await.unwrap();
    desk.open(&old, &waiting).await;
    desk.open(&old, &desk.seal(&old).await).await;

    cluster.wait_for_history().await.unwrap();
    desk.open(&old, &proved).await;
    desk.prove(&old, &proved).await;
    // What the next epoch has decided, they open and judge; to fetch its proof they need the new trust file.
    for name in [waiting, desk.seal(&old).await] {
        desk.open(&old, &name).await;
        desk.prove(&new, &name).await;
        desk.verify_proof(&old, &name).await;
    }
}
