//! Tests the guard of `after-restore`. `killed::fairness::bad_days` runs the command as the manual says.

use crate::site::TestProvider;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn no_restore_is_recorded_beside_a_running_gateway() {
    let provider = TestProvider::start().await;
    provider.gateway.wait_ready().await;
    let refused = provider.command(&["after-restore"]).await;
    assert!(refused.code == Some(1) && refused.err.contains("Stop all gateways"), "{refused:?}");
    assert!(!provider.gateway.succeed("outage list").await.contains("lost"));
}
