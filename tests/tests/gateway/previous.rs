//! Tests that a gateway of the previous release keeps working while a new one migrates their database and runs beside it.

use std::io::Cursor;
use std::net::Ipv4Addr;

use fairpost::seal::{Addressee, Options, seal_with_opening};
use fairpost::{Address, Protocol};
use fairpost_fixtures::postgres;
use fairpost_tests::fault_injection::command;
use fairpost_tests::postfix::MailServer;
use fairpost_tests::release::{LATEST, Release};
use fairpost_tests::{Cluster, Settings, certified_identity, eventually};

use crate::browser::Browser;
use crate::letters::{pack, pdf_text};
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

async fn wait_for_notification(provider: &TestProvider, to: &str, text: &str) {
    let unfold = |mail: &String| {
        mail.replace("=\r\n", "").replace("=\n", "").split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let find_notification = async || {
        provider
            .postfix
            .mailbox(ANNA)
            .iter()
            .map(unfold)
            .find(|mail| mail.contains(to) && mail.contains(text))
    };
    eventually(&format!("Anna's notification about {to} with {text:?}"), find_notification).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_release_breaks_no_hold_and_undoes_no_erasure() {
    const BEA: &str = "bea@example.com";
    let database = postgres::Server::start();
    let settings = format!("database = '{}'", database.address("postgres"));
    let sql = |query: &str| command("psql", [database.address("postgres").as_str(), "-Atc", query]).unwrap();
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let mut provider =
        TestProvider::without_gateway(cluster, MailServer::start().await.unwrap(), &settings, vec![]).await;
    provider.gateway.release = Release::from_commit(LATEST).unwrap();
    provider.gateway.launch();
    let eve =
        certified_identity(&provider.cluster.ca_directory(), "eve@example.net", 30, fairpost::now()).unwrap();
    let (options, mut part) = (Options { protocol: Protocol::Cmp1, ..Options::default() }, Vec::new());
    let (bea, letter) = (Address::parse(BEA).unwrap(), Cursor::new("Subject: Lease\r\n\r\nIt ends.\r\n"));
    let sealed = seal_with_opening(
        &eve,
        Addressee::Address(&bea),
        &provider.cluster.trust,
        options,
        letter,
        &mut part,
        std::io::sink(),
    )
    .unwrap();
    let deliver = async || {
        provider
            .postfix
            .deliver_inbound("eve@example.net", &[BEA], &pack(&sealed.terms, &part))
            .await
            .unwrap();
        provider.postfix.wait_for_empty_queues().await.unwrap();
    };
    provider.gateway.wait_ready().await;
    deliver().await;
    send(&provider, "held@example.net").await;
    for to in [BEA, "held@example.net"] {
        assert!(Browser::visit(&provider, to).await.accept(&provider, to).await.contains("It ends."));
    }
    provider.gateway.wait_for_stage("accepted", 1).await;
    provider.gateway.wait_idle().await;

    // The new gateway enters the old one's mail in Bea's register.
    let new_gateway = provider.second_gateway(Ipv4Addr::new(127, 0, 0, 2).into());
    new_gateway.wait_ready().await;
    let is_entered = async || (sql("SELECT stage FROM received_mails").trim() == "accepted").then_some(());
    eventually("the accepted mail in the register", is_entered).await.unwrap();
    new_gateway.kill();
    let held = sql("SELECT id FROM mails").trim().to_owned();
    new_gateway.succeed(&format!("mail hold {held}")).await;
    assert_eq!(new_gateway.command(&["mail", "erase", "--yes", &held]).await.code, Some(1));
    let exchange = sealed.exchange.to_string();
    assert_eq!(new_gateway.command(&["mail", "erase", &exchange]).await.code, Some(1));
    assert_eq!(sql(&format!("SELECT COUNT(*) FROM deliveries WHERE recipient = '{BEA}'")).trim(), "1");
    new_gateway.succeed(&format!("mail erase --yes {}", &exchange[..16])).await;

    let key = new_gateway.succeed("api-key new --receive --name mailroom example.org").await;
    let (url, header) = (
        format!("http://{}/v1/mails", provider.postfix.ports.spare[3]),
        format!("Authorization: Bearer {}", key.trim()),
    );
    assert_eq!(
        command("curl", ["-so", "/dev/null", "-w", "%{http_code}", "-H", &header, &url]).unwrap(),
        "401"
    );
    deliver().await;
    assert_eq!(sql(&format!("SELECT COUNT(*) FROM deliveries WHERE recipient = '{BEA}'")).trim(), "0");
    assert!(new_gateway.succeed(&format!("mail hold {exchange}")).await.contains("only its evidence"));

    sql("UPDATE mails SET expires = 1");
    provider.gateway.kill();
    provider.gateway.launch();
    let has_declined = async || provider.gateway.log().contains("left to newer gateways").then_some(());
    eventually("the old gateway's first cleanup", has_declined).await.unwrap();
    assert_eq!(provider.gateway.command(&["customer", "remove", ANNA]).await.code, Some(1));
    assert!(new_gateway.succeed(&format!("mail hold {held}")).await.contains("its content and its evidence"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_release_works_beside_this_one() {
    let database = postgres::Server::start();
    let settings = format!("database = '{}'", database.address("postgres"));
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let mut provider =
        TestProvider::without_gateway(cluster, MailServer::start().await.unwrap(), &settings, vec![]).await;
    provider.gateway.release = Release::from_commit(LATEST).unwrap();
    provider.gateway.launch();
    for to in ["early@example.net", "erased@example.net"] {
        send(&provider, to).await;
    }

    // Postfix and the recipients reach only the old gateway, and both work on the queue.
    let new_gateway = provider.second_gateway(Ipv4Addr::new(127, 0, 0, 2).into());
    tokio::join!(new_gateway.wait_ready(), send(&provider, "during@example.net"));
    assert_ne!(new_gateway.release, provider.gateway.release);
    assert!(new_gateway.succeed("migrate").await.contains("nothing to migrate"));
    send(&provider, "beside@example.net").await;
    for to in ["early@example.net", "during@example.net"] {
        assert!(Browser::visit(&provider, to).await.accept(&provider, to).await.contains("It ends."));
    }
    new_gateway.wait_for_stage("accepted", 2).await;

    // With the new gateway stopped, the old one must report what the new program's commands have done.
    new_gateway.kill();
    new_gateway.succeed("customer remove --yes --force erased@example.net").await;
    wait_for_notification(&provider, "erased@example.net", "We have disabled the link").await;
    send(&provider, "alone@example.net").await;
    provider.gateway.succeed("mail withdraw --sender example.org --since 2020-01-01").await;
    provider.gateway.wait_for_stage("withdrawn", 3).await;
    provider.gateway.wait_idle().await;
    let directory = tempfile::tempdir().unwrap();
    provider.gateway.succeed(&format!("export example.org --out {}", directory.path().display())).await;
    let files =
        std::fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path().join("certificate.pdf"));
    let certificates: Vec<_> = files.filter(|file| file.exists()).map(|file| pdf_text(&file)).collect();
    assert_eq!(certificates.len(), 5);
    for text in certificates {
        let has_obstacle = text.contains("The provider states that it disabled");
        assert_eq!(has_obstacle, text.contains("erased@example.net"), "{text}");
    }
    let history = new_gateway.succeed("mail find erased@example.net").await;
    assert!(history.contains("link_disabled") && !history.contains("outage"), "{history}");
    let undecided_query = "SELECT COUNT(*) FROM mails WHERE decided IS NULL";
    assert_eq!(
        command("psql", [database.address("postgres").as_str(), "-Atc", undecided_query]).unwrap().trim(),
        "0"
    );
}
