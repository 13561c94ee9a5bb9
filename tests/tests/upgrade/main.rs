//! Tests a rolling upgrade from a released version to the current one, a downgrade, and a second upgrade, as described
//! in docs/operating/upgrade.md, under load from clients of both versions. No client may get an error, and no verdict
//! may be lost.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that fails panics; clippy excuses only the functions marked as tests themselves"
)]

mod desk;
mod direct_proofs;
mod epochs;
mod oldest;
mod scenarios;
mod site;

use fairpost_proto::feature_level::FeatureLevel;
use fairpost_tests::Cluster;
use fairpost_tests::release::{
    BEFORE_CONFIRMATIONS, BEFORE_DIRECT_ROUNDS, BEFORE_JOURNAL, BEFORE_OPERATOR_IDS,
    BEFORE_OVERDUE_POSITIONS, BEFORE_REINSTATEMENTS, LATEST, Release,
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn servers_change_their_version_under_load() {
    Box::pin(scenarios::versions_change_under_load(Release::from_commit(LATEST).unwrap(), async |_| {}))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_0_7_reaches_level_5_under_load() {
    Box::pin(scenarios::level_rises_under_load(Release::from_commit(BEFORE_DIRECT_ROUNDS).unwrap())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_of_0_7_upgrade_under_load() {
    let old = Release::from_commit(BEFORE_DIRECT_ROUNDS).unwrap();
    Box::pin(scenarios::versions_change_under_load(old, async |_| {})).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_of_0_6_upgrade_under_load() {
    let old = Release::from_commit(BEFORE_OVERDUE_POSITIONS).unwrap();
    Box::pin(scenarios::versions_change_under_load(old, async |_| {})).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_of_0_5_upgrade_under_load() {
    let old = Release::from_commit(BEFORE_JOURNAL).unwrap();
    Box::pin(scenarios::versions_change_under_load(old, async |_| {})).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_of_0_4_upgrade_under_load() {
    let old = Release::from_commit(BEFORE_REINSTATEMENTS).unwrap();
    Box::pin(scenarios::versions_change_under_load(old, async |_| {})).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_of_0_3_upgrade_under_load() {
    let old = Release::from_commit(BEFORE_OPERATOR_IDS).unwrap();
    Box::pin(scenarios::versions_change_under_load(old, async |_| {})).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_of_0_2_upgrade_under_load() {
    let old = Release::from_commit(BEFORE_CONFIRMATIONS).unwrap();
    Box::pin(scenarios::versions_change_under_load(old, async |_| {})).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn released_clients_outlive_their_servers() {
    Box::pin(clients_outlive_their_servers(LATEST)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_0_7_outlive_their_servers() {
    Box::pin(clients_outlive_their_servers(BEFORE_DIRECT_ROUNDS)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_0_6_outlive_their_servers() {
    Box::pin(clients_outlive_their_servers(BEFORE_OVERDUE_POSITIONS)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_0_5_outlive_their_servers() {
    Box::pin(clients_outlive_their_servers(BEFORE_JOURNAL)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_0_4_outlive_their_servers() {
    Box::pin(clients_outlive_their_servers(BEFORE_REINSTATEMENTS)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_0_3_outlive_their_servers() {
    Box::pin(clients_outlive_their_servers(BEFORE_OPERATOR_IDS)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_0_2_outlive_their_servers() {
    Box::pin(clients_outlive_their_servers(BEFORE_CONFIRMATIONS)).await;
}

async fn clients_outlive_their_servers(commit: &str) {
    let finish = async |cluster: &Cluster| {
        let output = cluster.ctl("upgrade finish").await.unwrap();
        // It exits with 2 if this version has no higher level than the release.
        let is_newest = cluster.trust.view().parameters().feature_level == FeatureLevel::NEWEST.get();
        assert_eq!(output.code, Some(if is_newest { 2 } else { 0 }), "{output:?}");
    };
    Box::pin(scenarios::clients_outlive_their_servers(Release::from_commit(commit).unwrap(), finish)).await;
}

#[test]
fn a_missing_release_is_an_error() {
    let error = Release::from_commit("no-such-commit").unwrap_err().to_string();
    assert!(error.contains("nothing was tested") && error.contains("git fetch --unshallow"), "{error}");
}
