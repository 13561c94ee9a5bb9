//! Tests a real Postfix with its rate limit, and its bounce for a mail that a real clamd reports.

use fairpost_fixtures::clamd::{Clamd, FINDING, MARKER};
use fairpost_tests::postfix::MailServer;
use fairpost_tests::{Cluster, Settings, eventually};

use crate::site::Site;

const ANNA: &str = "anna@example.org";

#[tokio::test(flavor = "multi_thread")]
async fn postfixs_rate_limit_costs_few_connections() {
    let limit = "smtpd_client_message_rate_limit = 4\nanvil_rate_time_unit = 8s\n\
                 smtpd_client_event_limit_exceptions =\n";
    let mails =
        MailServer::start_with("fairpost", |server| server.edit("postfix/main.cf", |text| text + limit));
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let site = Site::stopped(cluster, mails.await.unwrap(), "provider.notify = false", vec![]).await;
    // Only a hosted relay's connections are kept.
    site.edit(
        "[relay]",
        &format!("[relay]\nconnections = 1\nhost = '{}'\ntls = 'none'", site.mails.ports.sealed),
    );
    site.gateway.launch();
    site.gateway.wait_ready().await;
    let all: Vec<_> = (0..12).map(|number| format!("r{number}@example.net")).collect();
    let to: Vec<_> = all.iter().map(String::as_str).collect();
    site.mails
        .submit(ANNA, &to, &format!("From: {ANNA}\r\nSubject: Rent\r\n\r\nIt rises.\r\n"))
        .await
        .unwrap();
    for address in to {
        site.mails.wait_for_mails(address, 1).await.unwrap();
    }
    let log = site.mails.log();
    let [deferrals, connections] = ["Message delivery request rate limit exceeded", ": connect from"]
        .map(|words| log.matches(words).count());
    println!("{deferrals} deferrals, {connections} connections");
    // One is the submission's, and one the first.
    assert!(deferrals >= 3 && connections <= 2 + deferrals / 3 && !log.contains("lost connection"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn malware_bounces_a_mail_and_a_scanner_failure_defers_it() {
    let mut clamd = Clamd::start("AlertExceedsMax yes");
    let keys = format!("scanner.address = '{}'", clamd.socket().display());
    let site = Site::start_with(Cluster::start(Settings::default()).await.unwrap(), &keys, vec![]).await;
    site.gateway.wait_ready().await;
    clamd.kill();
    for (to, text) in [("ben@example.net", MARKER), ("ida@example.net", "It rises.")] {
        site.mails
            .submit(ANNA, &[to], &format!("From: {ANNA}\r\nSubject: Rent\r\n\r\n{text}\r\n"))
            .await
            .unwrap();
    }
    eventually("a deferral", async || site.mails.log().contains("status=deferred").then_some(()))
        .await
        .unwrap();
    site.gateway.wait_for_metric("fairpost_gateway_scanner_failing 1").await;
    clamd.launch();
    site.mails.wait_for_mails("ida@example.net", 1).await.unwrap();
    let bounce = async || site.mails.mailbox(ANNA).into_iter().find(|mail| mail.contains(FINDING));
    eventually("the bounce", bounce).await.unwrap();
    assert!(site.mails.mailbox("ben@example.net").is_empty());
}
