//! Tests a gateway whose machine alone has a fast clock, against a real cluster.

use fairpost_tests::fault_injection::Clock;
use fairpost_tests::{Cluster, Settings, eventually};

use crate::browser::Browser;
use crate::site::TestProvider;

const SENDER: &str = "anna@example.org";
const YEAR_MILLIS: i64 = 365 * 86_400_000;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs libfaketime"]
async fn a_fast_clock_erases_nothing_and_invents_no_outage() {
    let started_at = fairpost::now().to_string();
    let directory = tempfile::tempdir().unwrap();
    let clock = Clock::create(&directory.path().join("clock")).unwrap();
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let provider = TestProvider::start_with(cluster, "", clock.environment()).await;
    let (gateway, [ben, carl]) = (&provider.gateway, ["ben@example.net", "carl@example.net"]);
    let mail = format!("From: {SENDER}\r\nSubject: Lease\r\n\r\nThe lease ends.\r\n");
    provider.postfix.submit(SENDER, &[ben, carl], &mail).await.unwrap();
    let (first, second) = (Browser::visit(&provider, ben).await, Browser::visit(&provider, carl).await);
    let form = format!("code={}", first.request_code(&provider, ben).await);
    first.submit_form("/accept", &form).await;
    gateway.wait_for_stage("accepted", 1).await;

    gateway.kill();
    clock.set_offset(YEAR_MILLIS).unwrap();
    gateway.launch();
    let has_noticed = async || gateway.log().contains("the queue waits").then_some(());
    eventually("the gateway's complaint about its clock", has_noticed).await.unwrap();
    let has_cleaned_up = async || {
        let metrics = gateway.metrics().await?;
        let age =
            metrics.lines().find_map(|line| line.strip_prefix("fairpost_gateway_cleanup_age_seconds "))?;
        (age.parse::<f64>().ok()? < 86_400.0).then_some(())
    };
    eventually("a complete cleanup", has_cleaned_up).await.unwrap();
    clock.set_offset(0).unwrap();

    assert!(second.accept(&provider, carl).await.contains("The lease ends."));
    gateway.wait_for_stage("accepted", 2).await;
    assert!(first.submit_form("/accept", &form).await.contains("The lease ends."));
    // On a busy machine, the time with the wrong clock can be long enough to be a real outage.
    let list: serde_json::Value =
        serde_json::from_str(&gateway.succeed("outage list -o json").await).unwrap();
    for outage in list["outages"].as_array().unwrap() {
        let [from, until] = ["from", "until"].map(|key| outage[key].as_str().unwrap());
        assert!(*started_at <= *from && *until <= *fairpost::now().to_string(), "{outage}");
    }
}
