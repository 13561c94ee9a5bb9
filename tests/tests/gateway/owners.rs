//! Tests the commands for a domain that has got a new owner before its account was closed.

use serde_json::Value;

use crate::customers::{json, revoke};
use crate::site::TestProvider;

const ANNA: &str = "anna@example.org";

async fn send(provider: &TestProvider, to: &str) {
    provider
        .postfix
        .submit(ANNA, &[to], &format!("From: {ANNA}\r\nSubject: Lease\r\n\r\nIt ends.\r\n"))
        .await
        .unwrap();
    provider.postfix.wait_for_mails(to, 1).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn an_account_can_be_closed_retroactively() {
    let provider = TestProvider::start().await;
    let new_key = async |name| provider.command(&["api-key", "new", "--name", name, "example.org"]).await;
    assert_eq!(new_key("former").await.err, "");
    send(&provider, "a@example.net").await;
    let changed_at = fairpost::now();
    // Mails are dated in whole seconds.
    fairpost_tests::eventually("the next second", async || {
        (fairpost::now().seconds() > changed_at.seconds()).then_some(())
    })
    .await
    .unwrap();
    assert_eq!(new_key("next").await.code, Some(0));
    send(&provider, "b@example.net").await;

    let refused = provider.command(&["customer", "close", "example.org"]).await;
    assert!(refused.code == Some(1) && refused.err.contains("--at"), "{refused:?}");
    assert_eq!(
        provider.command(&["customer", "close", "--at", "2999-01-01", "example.org"]).await.code,
        Some(1)
    );
    let preview =
        provider.gateway.succeed(&format!("customer close --dry-run --at {changed_at} example.org")).await;
    assert_eq!(preview.matches("--former 1").count(), 2, "{preview}");
    let report =
        json(&provider, &["customer", "close", "--at", &changed_at.to_string(), "example.org"]).await;
    assert_eq!([&report["api_keys"], &report["mails"], &report["identities"]], [&Value::from(1); 3]);
    let keys = provider.gateway.succeed("api-key list").await;
    assert!(keys.contains("next") && !keys.contains("former"), "{keys}");

    // Each owner's mail is withdrawn only on a request about that owner, and outlives the other's erasure.
    let withdraw = "mail withdraw --sender example.org --since 2020-01-01";
    assert!(provider.gateway.succeed(&format!("{withdraw} --former 1 --dry-run")).await.contains(" 1 open"));
    assert!(provider.gateway.succeed(&format!("{withdraw} --dry-run")).await.contains(" 1 open"));
    provider.gateway.succeed("customer remove --yes --former 1 --force example.org").await;
    assert!(provider.gateway.succeed(withdraw).await.contains(" 1 open"));
    provider.gateway.wait_for_stage("withdrawn", 1).await;
    revoke(&provider, report["certificates"][0]["pem"].as_str().unwrap().as_bytes()).await;
}
