//! Tests that Postfix and its content filter give a stranger's mail no more trust after it has passed the gateway.

use fairpost_tests::fault_injection::command;
use fairpost_tests::postfix::{MailServer, reserve_ports};
use fairpost_tests::{Cluster, Settings, eventually};
use serde_json::Value;

use super::letters::header;
use super::site::TestProvider;

/// Not one of Postfix's own addresses.
const STRANGER: &str = "127.0.0.9";
const CUSTOMER: &str = "bea@example.com";
const OPTIONS: [&str; 2] =
    ["  -o local_header_rewrite_clients=\n", "  -o smtpd_authorized_xforward_hosts=$mynetworks\n"];

/// Adds a content filter as amavis's manual does. It is an smtpd that logs each mail's client.
fn add_content_filter(server: &MailServer, port: u16) -> anyhow::Result<()> {
    let services = format!(
        "scan unix - - n - 2 smtp -o smtp_send_xforward_command=yes\n\
         127.0.0.1:{port} inet n - n - - smtpd -o syslog_name=postfix/filter -o content_filter= \
         -o smtpd_authorized_xforward_hosts=127.0.0.1 -o local_header_rewrite_clients= \
         -o receive_override_options=no_address_mappings\n"
    );
    server.edit("postfix/master.cf", |master| master + &services)?;
    server.edit("postfix/main.cf", |main| main + &format!("content_filter = scan:[127.0.0.1]:{port}\n"))
}

/// Waits until the filter has seen `count` mails, and returns the address of the client that it saw for the last.
async fn wait_for_filter(provider: &TestProvider, count: usize) -> String {
    let find_line = async || {
        let log = provider.postfix.log();
        let mut lines =
            log.lines().filter(|line| line.contains("postfix/filter") && line.contains(": client="));
        lines.nth(count - 1).map(str::to_owned)
    };
    let line = eventually(&format!("{count} mails at the filter"), find_line).await.unwrap();
    line.rsplit('[').next().unwrap().split(']').next().unwrap().to_owned()
}

async fn send_as_stranger(provider: &TestProvider, from: &str, to: &str, mail: &str, helo: &str) {
    let arguments = ["--local-interface", STRANGER, "--helo", helo];
    provider.postfix.swaks(provider.postfix.ports.public_smtp, from, &[to], mail, &arguments).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn a_strangers_mail_does_not_look_local() {
    let (base, _reserved) = reserve_ports(1).unwrap();
    let postfix =
        MailServer::start_with("fairpost", |server| add_content_filter(server, base + 1)).await.unwrap();
    let provider =
        TestProvider::start_on(Cluster::start(Settings::default()).await.unwrap(), postfix, "", vec![]).await;
    let long_helo = "=+".repeat(100);
    let mails = [
        ("IT Helpdesk <helpdesk>", "mx.example.net"),
        ("Meier, Hans <hans@parcels.example>", "[127.0.0.1]"),
        ("Chief <chief@example.org>", &long_helo),
    ];
    for (index, (author, helo)) in mails.into_iter().enumerate() {
        let (to, mail) =
            (format!("{index}{CUSTOMER}"), format!("From: {author}\r\nSubject: Note\r\n\r\nHello\r\n"));
        send_as_stranger(&provider, "eve@example.net", &to, &mail, helo).await;
        let received = provider.postfix.wait_for_mails(&to, 1).await.unwrap().remove(0);
        let fields = ["From", "Date", "Message-ID", "DKIM-Signature"].map(|name| header(&received, name));
        assert_eq!(fields, [Some(author), None, None, None], "{received}");
        assert_eq!(wait_for_filter(&provider, index + 1).await, STRANGER);
    }

    // The gateway attaches a reply to the invitation to its notification.
    let letter = "From: anna@example.org\r\nSubject: Lease\r\n\r\nIt ends.\r\n";
    provider.postfix.submit("anna@example.org", &["ben@example.net"], letter).await.unwrap();
    let invitation = provider.postfix.wait_for_mails("ben@example.net", 1).await.unwrap().remove(0);
    let return_path = header(&invitation, "Return-Path").unwrap().trim_matches(['<', '>']);
    let reply =
        "From: ben@example.net\r\nAuto-Submitted: auto-replied\r\nSubject: Away\r\n\r\nI am away.\r\n";
    send_as_stranger(&provider, "<>", return_path, reply, "mx.example.net").await;
    assert_eq!(wait_for_filter(&provider, 4).await, STRANGER);
    assert_eq!(wait_for_filter(&provider, 5).await, "192.0.0.8");
}

/// The findings of `check` about XFORWARD that are not ok.
async fn xforward_failures(provider: &TestProvider) -> Vec<Value> {
    let postfix = provider.postfix.path("postfix").display().to_string();
    let output = provider.command(&["check", "--postfix", &postfix, "--timeout", "60", "-o", "json"]).await;
    let report: Value = serde_json::from_slice(&output.out).unwrap();
    let is_wanted =
        |finding: &&Value| finding["level"] == "failure" && finding.to_string().contains("XFORWARD");
    report["checks"].as_array().unwrap().iter().filter(is_wanted).cloned().collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn incoming_mail_flows_without_xforward_and_check_repairs_that() {
    let remove_options = |server: &MailServer| {
        server.edit("postfix/master.cf", |master| master.replace(OPTIONS[0], "").replace(OPTIONS[1], ""))
    };
    let postfix = MailServer::start_with("fairpost", remove_options).await.unwrap();
    let provider =
        TestProvider::start_on(Cluster::start(Settings::default()).await.unwrap(), postfix, "", vec![]).await;
    provider
        .edit("[relay]", &format!("[relay]\nresolver = '{}'", super::two_servers::start_resolver().await));
    send_as_stranger(
        &provider,
        "eve@example.net",
        CUSTOMER,
        "Subject: Note\r\n\r\nHello\r\n",
        "mx.example.net",
    )
    .await;
    provider.postfix.wait_for_mails(CUSTOMER, 1).await.unwrap();

    // One is from the running Postfix, and one from its files.
    let failures = xforward_failures(&provider).await;
    let [_, failure] = failures.as_slice() else { panic!("{failures:?}") };
    let repair = failure["advice"].as_str().unwrap().split('`').nth(1).unwrap();
    let directory = format!("MAIL_CONFIG={}", provider.postfix.path("postfix").display());
    command("env", [directory.as_str(), "sh", "-c", repair]).unwrap();
    let is_repaired = async || xforward_failures(&provider).await.is_empty().then_some(());
    eventually("a check without findings about XFORWARD", is_repaired).await.unwrap();
}
