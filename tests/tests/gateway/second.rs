//! Tests that two gateways that share PostgreSQL and an S3 server, configured as in the manual, neither lose nor
//! duplicate mails.

use std::collections::HashSet;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use fairpost::SealedMail;
use fairpost_fixtures::{postgres, seaweed};
use fairpost_tests::{Cluster, Settings};

use super::browser::Browser;
use super::letters::header;
use super::site::TestProvider;

const RECIPIENTS: [&str; 4] = ["a@example.net", "b@example.net", "c@example.net", "d@example.net"];
const SENDER: &str = "anna@example.org";
/// How many mails each round sends, each to all recipients.
const MAILS_PER_ROUND: usize = 5;

/// Returns the manual's settings for a second gateway, with this database and endpoint in place of its examples.
fn settings_from_manual(database: &str, endpoint: &str) -> String {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/gateway/high-availability.md");
    let page = std::fs::read_to_string(page).unwrap();
    let (_, section) = page.split_once("\n## A second gateway\n").unwrap();
    let (section, _) = section.split_once("\n## ").unwrap();
    let lines: Vec<&str> = section
        .lines()
        .filter_map(|line| line.strip_prefix("    "))
        .filter(|line| line.starts_with("database = ") || line.starts_with("files = "))
        .collect();
    assert_eq!(lines.len(), 2, "{section}");
    let example_database =
        "postgres://fairpost@db.example.org/gateway?sslmode=verify-full&sslrootcert=/etc/ssl/db-ca.crt";
    let example_endpoint = "https://s3.example.org";
    let lines = lines.join("\n");
    assert!(lines.contains(example_database) && lines.contains(example_endpoint), "{lines}");
    lines.replace(example_database, database).replace(example_endpoint, endpoint)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn two_gateways_lose_and_double_nothing() {
    let database = postgres::Server::start();
    let s3_server = seaweed::Server::start("certified", "key", "secret");
    let settings = settings_from_manual(&database.address("postgres"), &s3_server.endpoint);
    let credentials = [("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", "secret")];
    let credentials = credentials.map(|(name, value)| (name.into(), value.into())).to_vec();
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let provider = TestProvider::start_with(cluster, &settings, credentials).await;
    let (first_ip, second_ip) = (Ipv4Addr::LOCALHOST, Ipv4Addr::new(127, 0, 0, 2));
    let second = provider.second_gateway(second_ip.into());
    provider.gateway.wait_ready().await;
    second.wait_ready().await;
    provider.postfix.route_to_gateways(&[first_ip, second_ip].map(IpAddr::from)).unwrap();

    // Both gateways run.
    let total = MAILS_PER_ROUND * RECIPIENTS.len();
    send(&provider, "both").await;
    second.wait_for_stage("sent", total).await;
    // No gateway was killed, so no mail may arrive twice.
    let invitations = wait_for_invitations(&provider, total).await;
    assert_eq!((invitations.len(), exchanges(&invitations).len()), (total, total));
    let notifications = provider.postfix.wait_for_mails(SENDER, total).await.unwrap();
    let ids: HashSet<_> = notifications.iter().map(|mail| header(mail, "Message-ID").unwrap()).collect();
    assert_eq!((notifications.len(), ids.len()), (total, total));

    // The first gateway dies while it processes mails, and just after a recipient has requested a code.
    let mut browser = Browser::visit(&provider, RECIPIENTS[0]).await;
    let code = browser.request_code(&provider, RECIPIENTS[0]).await;
    tokio::join!(send(&provider, "one"), async {
        provider.postfix.wait_for_mails(RECIPIENTS[1], MAILS_PER_ROUND + 1).await.unwrap();
        provider.gateway.kill();
    });
    browser.route_to_gateway(second_ip.into());
    let page = browser.submit_form("/accept", &format!("code={code}")).await;
    assert!(page.contains("Notice."), "{page}");
    second.wait_for_stage("sealed", 0).await;
    second.wait_for_stage("sent", 2 * total - 1).await;
    second.wait_for_stage("accepted", 1).await;
    let invitations = wait_for_invitations(&provider, 2 * total).await;
    assert_eq!(exchanges(&invitations).len(), 2 * total);
}

async fn send(provider: &TestProvider, subject: &str) {
    for number in 0..MAILS_PER_ROUND {
        let mail = format!(
            "From: {SENDER}\r\nTo: undisclosed-recipients:;\r\nSubject: {subject} {number}\r\n\r\n{}",
            "Notice.\r\n".repeat(500)
        );
        provider.postfix.submit(SENDER, &RECIPIENTS, &mail).await.unwrap();
    }
}

/// Waits until the recipients have `count` mails and Postfix's queues are empty. Returns their invitations.
async fn wait_for_invitations(provider: &TestProvider, count: usize) -> Vec<String> {
    for recipient in RECIPIENTS {
        provider.postfix.wait_for_mails(recipient, count / RECIPIENTS.len()).await.unwrap();
    }
    provider.postfix.wait_for_empty_queues().await.unwrap();
    let mails = RECIPIENTS.iter().flat_map(|recipient| provider.postfix.mailbox(recipient));
    mails.filter(|mail| !mail.contains("no-reply@") && !mail.contains("receipts@")).collect()
}

fn exchanges(mails: &[String]) -> HashSet<String> {
    mails.iter().map(|mail| SealedMail::read(mail.as_bytes()).unwrap().exchange().to_string()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_waits_for_its_bucket() {
    use tokio::net::{TcpSocket, TcpStream};
    let s3_server = seaweed::Server::start("certified", "key", "secret");
    // The socket refuses connections until it listens.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let settings = format!("files = 's3://certified?endpoint=http://{}'", socket.local_addr().unwrap());
    let credentials =
        vec![("AWS_ACCESS_KEY_ID".into(), "key".into()), ("AWS_SECRET_ACCESS_KEY".into(), "secret".into())];
    let provider =
        TestProvider::start_with(Cluster::create(Settings::default()).unwrap(), &settings, credentials).await;
    provider.gateway.wait_for_metric("fairpost_gateway_healthy 0").await;
    let (listener, address) = (socket.listen(16).unwrap(), s3_server.endpoint.replace("http://", ""));
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = TcpStream::connect(&address).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    provider.gateway.wait_for_metric("fairpost_gateway_healthy 1").await;
}
