//! Tests a real Postfix with its rate limit, and its bounce for a mail that a real clamd reports.

use fairpost_fixtures::clamd::{Clamd, FINDING, MARKER};
use fairpost_tests::postfix::MailServer;
use fairpost_tests::{Cluster, Settings, eventually};

use crate::site::TestProvider;

const ANNA: &str = "anna@example.org";

#[tokio::test(flavor = "multi_thread")]
async fn postfixs_rate_limit_costs_few_connections() {
    let limit = "smtpd_client_message_rate_limit = 4\nanvil_rate_time_unit = 8s\n\
                 smtpd_client_event_limit_exceptions =\n";
    let postfix =
        MailServer::start_with("fairpost", |server| server.edit("postfix/main.cf", |text| text + limit));
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let provider =
        TestProvider::without_gateway(cluster, postfix.await.unwrap(), "provider.notify = false", vec![])
            .await;
    // The gateway reuses connections only to a hosted relay.
    provider.edit(
        "[relay]",
        &format!(
            "[relay]\nconnections = 1\nhost = '{}'\ntls = 'none'",
            provider.postfix.ports.outbound_relay
        ),
    );
    provider.gateway.launch();
    provider.gateway.wait_ready().await;
    let recipients: Vec<_> = (0..12).map(|number| format!("r{number}@example.net")).collect();
    let to: Vec<_> = recipients.iter().map(String::as_str).collect();
    provider
        .postfix
        .submit(ANNA, &to, &format!("From: {ANNA}\r\nSubject: Rent\r\n\r\nIt rises.\r\n"))
        .await
        .unwrap();
    for address in to {
        provider.postfix.wait_for_mails(address, 1).await.unwrap();
    }
    let log = provider.postfix.log();
    let [deferrals, connections] = ["Message delivery request rate limit exceeded", ": connect from"]
        .map(|pattern| log.matches(pattern).count());
    println!("{deferrals} deferrals, {connections} connections");
    // Two connections are not due to deferrals: the submission's, and the gateway's first.
    assert!(deferrals >= 3 && connections <= 2 + deferrals / 3 && !log.contains("lost connection"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn malware_bounces_a_mail_and_a_scanner_failure_defers_it() {
    let mut clamd = Clamd::start("AlertExceedsMax yes");
    let settings = format!("scanner.address = '{}'", clamd.socket().display());
    let provider =
        TestProvider::start_with(Cluster::start(Settings::default()).await.unwrap(), &settings, vec![]).await;
    provider.gateway.wait_ready().await;
    clamd.kill();
    for (to, text) in [("ben@example.net", MARKER), ("ida@example.net", "It rises.")] {
        provider
            .postfix
            .submit(ANNA, &[to], &format!("From: {ANNA}\r\nSubject: Rent\r\n\r\n{text}\r\n"))
            .await
            .unwrap();
    }
    eventually("a deferral in Postfix's log", async || {
        provider.postfix.log().contains("status=deferred").then_some(())
    })
    .await
    .unwrap();
    provider.gateway.wait_for_metric("fairpost_gateway_scanner_failing 1").await;
    clamd.launch();
    provider.postfix.wait_for_mails("ida@example.net", 1).await.unwrap();
    let bounce = async || provider.postfix.mailbox(ANNA).into_iter().find(|mail| mail.contains(FINDING));
    eventually("the bounce that names the malware", bounce).await.unwrap();
    assert!(provider.postfix.mailbox("ben@example.net").is_empty());
}
