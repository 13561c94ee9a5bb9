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
use super::site::Site;

const RECIPIENTS: [&str; 4] = ["a@example.net", "b@example.net", "c@example.net", "d@example.net"];
const SENDER: &str = "anna@example.org";
/// So many are sent each time, each to all recipients.
const MAILS: usize = 5;

/// What the manual has whoever wants a second gateway write into both configurations, with this database and this
/// endpoint in place of its own.
fn lines_of_the_manual(database: &str, endpoint: &str) -> String {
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
    let theirs =
        "postgres://fairpost@db.example.org/gateway?sslmode=verify-full&sslrootcert=/etc/ssl/db-ca.crt";
    let away = "https://s3.example.org";
    let lines = lines.join("\n");
    assert!(lines.contains(theirs) && lines.contains(away), "{lines}");
    lines.replace(theirs, database).replace(away, endpoint)
}

#[tokio::test(flavor = "multi_thread")]
async fn two_gateways_lose_and_double_nothing() {
    let database = postgres::Server::start();
    let files = seaweed::Server::start("certified", "key", "secret");
    let keys = lines_of_the_manual(&database.address("postgres"), &files.endpoint);
    let login = [("AWS_ACCESS_KEY_ID", "key"), ("AWS_SECRET_ACCESS_KEY", "secret")];
    let login = login.map(|(name, value)| (name.into(), value.into())).to_vec();
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let site = Site::start_with(cluster, &keys, login).await;
    let (here, there) = (Ipv4Addr::LOCALHOST, Ipv4Addr::new(127, 0, 0, 2));
    let second = site.second_gateway(there.into());
    site.gateway.wait_ready().await;
    second.wait_ready().await;
    site.mails.route_to_gateways(&[here, there].map(IpAddr::from)).unwrap();

    // Beside each other.
    let all = MAILS * RECIPIENTS.len();
    send(&site, "both").await;
    second.wait_for_stage("sent", all).await;
    // Nobody was killed: so nothing may come twice.
    let arrived = arrived(&site, all).await;
    assert_eq!((arrived.len(), exchanges(&arrived).len()), (all, all));
    let told = site.mails.wait_for_mails(SENDER, all).await.unwrap();
    let ids: HashSet<_> = told.iter().map(|mail| header(mail, "Message-ID").unwrap()).collect();
    assert_eq!((told.len(), ids.len()), (all, all));

    // The first dies with mails in its hands, and with a reader who has just had a code sent.
    let mut reader = Browser::visit(&site, RECIPIENTS[0]).await;
    let code = reader.request_code(&site, RECIPIENTS[0]).await;
    tokio::join!(send(&site, "one"), async {
        site.mails.wait_for_mails(RECIPIENTS[1], MAILS + 1).await.unwrap();
        site.gateway.kill();
    });
    reader.route_to_gateway(there.into());
    let page = reader.submit_form("/accept", &format!("code={code}")).await;
    assert!(page.contains("Notice."), "{page}");
    second.wait_for_stage("sealed", 0).await;
    second.wait_for_stage("sent", 2 * all - 1).await;
    second.wait_for_stage("accepted", 1).await;
    let arrived = self::arrived(&site, 2 * all).await;
    assert_eq!(exchanges(&arrived).len(), 2 * all);
}

async fn send(site: &Site, subject: &str) {
    for number in 0..MAILS {
        let mail = format!(
            "From: {SENDER}\r\nTo: undisclosed-recipients:;\r\nSubject: {subject} {number}\r\n\r\n{}",
            "Notice.\r\n".repeat(500)
        );
        site.mails.submit(SENDER, &RECIPIENTS, &mail).await.unwrap();
    }
}

/// All sealed mails of the recipients, once there are at least so many and Postfix has no more.
async fn arrived(site: &Site, count: usize) -> Vec<String> {
    for recipient in RECIPIENTS {
        site.mails.wait_for_mails(recipient, count / RECIPIENTS.len()).await.unwrap();
    }
    site.mails.wait_for_empty_queues().await.unwrap();
    let mails = RECIPIENTS.iter().flat_map(|recipient| site.mails.mailbox(recipient));
    mails.filter(|mail| !mail.contains("no-reply@") && !mail.contains("receipts@")).collect()
}

fn exchanges(mails: &[String]) -> HashSet<String> {
    mails.iter().map(|mail| SealedMail::read(mail.as_bytes()).unwrap().exchange().to_string()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_waits_for_its_bucket() {
    use tokio::net::{TcpSocket, TcpStream};
    let files = seaweed::Server::start("certified", "key", "secret");
    // It refuses connections until it listens.
    let port = TcpSocket::new_v4().unwrap();
    port.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let keys = format!("files = 's3://certified?endpoint=http://{}'", port.local_addr().unwrap());
    let login =
        vec![("AWS_ACCESS_KEY_ID".into(), "key".into()), ("AWS_SECRET_ACCESS_KEY".into(), "secret".into())];
    let site = Site::start_with(Cluster::create(Settings::default()).unwrap(), &keys, login).await;
    site.gateway.wait_for_metric("fairpost_gateway_healthy 0").await;
    let (listener, address) = (port.listen(16).unwrap(), files.endpoint.replace("http://", ""));
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = TcpStream::connect(&address).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    site.gateway.wait_for_metric("fairpost_gateway_healthy 1").await;
}
