//! Tests the relay's probe with a real Postfix whose milter is gone. `killed::fairness` stops the other services.

use crate::site::TestProvider;

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_milter_takes_the_relay_down() {
    let mut provider = TestProvider::start().await;
    let relay_up_metric = |value| format!("fairpost_gateway_service_up{{service=\"relay\"}} {value}");
    provider.gateway.wait_for_metric(&relay_up_metric(1)).await;
    provider.postfix.stop_opendkim();
    provider.gateway.wait_for_metric(&relay_up_metric(0)).await;
    provider.postfix.reconfigure_opendkim("", "").await.unwrap();
    provider.gateway.wait_for_metric(&relay_up_metric(1)).await;
    assert!(!provider.postfix.log().contains("message-id="), "a probe has sent a mail");
}
