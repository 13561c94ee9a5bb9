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
mod scenarios;
mod site;

use fairpost_tests::release::{LATEST, Release};

fn latest() -> Release {
    Release::from_commit(LATEST).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn servers_change_their_version_under_load() {
    Box::pin(scenarios::versions_change_under_load(latest())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn released_clients_outlive_their_servers() {
    Box::pin(scenarios::clients_outlive_their_servers(latest())).await;
}

#[test]
fn a_missing_release_is_an_error() {
    let error = Release::from_commit("no-such-commit").unwrap_err().to_string();
    assert!(error.contains("nothing was tested") && error.contains("git fetch --unshallow"), "{error}");
}
