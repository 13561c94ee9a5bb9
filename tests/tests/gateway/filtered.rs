//! Tests that the manual's step for other providers' mail keeps a content filter, and that `check` notices its loss.

use fairpost_tests::fault_injection::command;
use fairpost_tests::postfix::{ALIAS, ALIAS_TARGET, MailServer, reserve_ports};
use fairpost_tests::{Cluster, Settings};
use serde_json::Value;

use super::site::TestProvider;

const PLAIN_MAIL: &str = "From: eve@example.net\r\nSubject: Note\r\n\r\nHello\r\n";

/// Takes the gateway off port 25, sets up a filter at `port` as amavis's manual does, and runs the script.
fn add_gateway_to_filter(server: &MailServer, port: u16) -> anyhow::Result<()> {
    let template = server.shipped_config("master-inbound.cf")?;
    let filter = format!(
        "scan unix - - n - 2 smtp\n\
         127.0.0.1:{port} inet n - n - - smtpd -o content_filter= -o receive_override_options=no_milters \
         -o cleanup_service_name=marker\n\
         marker unix n - n - 0 cleanup -o {{ header_checks = regexp:{{ {{/^Subject:/ PREPEND X-Scanned: yes}} }} }}\n"
    );
    server.edit("postfix/master.cf", |master| {
        let outside = format!("{} inet n - n - - smtpd\n", server.ports.public_smtp);
        outside + &master.split_once('\n').unwrap().1.replace(&template, "") + &filter
    })?;
    let settings =
        format!("content_filter = scan:[127.0.0.1]:{port}\nreceive_override_options = no_address_mappings\n");
    server.edit("postfix/main.cf", |main| main + &settings)?;
    for name in ["add-port.sh", "master-inbound.cf"] {
        let text = server.shipped_config(name)?;
        server.edit(name, |_| text)?;
    }
    let [directory, script] = ["postfix", "add-port.sh"].map(|name| server.path(name).display().to_string());
    let outside = format!("{}/inet", server.ports.public_smtp);
    command("env", [format!("MAIL_CONFIG={directory}").as_str(), "sh", &script, "inbound", &outside])
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn filter_action_cannot_bypass_the_gateway() {
    let shipped_rule = "-o smtpd_sender_restrictions=reject_sender_login_mismatch";
    let filter_rule = "-o { smtpd_sender_restrictions = check_sender_access static:{FILTER discard:} }";
    let add_filter_rule = |server: &MailServer| {
        server.edit("postfix/master.cf", |text| text.replace(shipped_rule, filter_rule))
    };
    let postfix = MailServer::start_with("fairpost", add_filter_rule).await.unwrap();
    let provider =
        TestProvider::start_on(Cluster::start(Settings::default()).await.unwrap(), postfix, "", vec![]).await;
    let mail = "From: anna@example.org\r\nSubject: Rent\r\n\r\nIt rises.\r\n";
    provider.postfix.submit("anna@example.org", &["ben@example.net"], mail).await.unwrap();
    assert!(!provider.postfix.wait_for_mails("ben@example.net", 1).await.unwrap()[0].contains("It rises."));
    assert!(provider.postfix.log().contains("triggers FILTER discard:"));
}

async fn filter_warnings(provider: &TestProvider) -> Vec<Value> {
    let postfix = provider.postfix.path("postfix").display().to_string();
    let output = provider.command(&["check", "--postfix", &postfix, "--timeout", "2", "-o", "json"]).await;
    let report: Value = serde_json::from_slice(&output.out).unwrap();
    let is_about_filters = |finding: &&Value| {
        finding["level"] != "ok"
            && ["content_filter", "receive_override_options"].iter().any(|name| finding["subject"] == *name)
    };
    report["checks"].as_array().unwrap().iter().filter(is_about_filters).cloned().collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn incoming_mail_passes_the_providers_filter() {
    let (base, _reserved) = reserve_ports(1).unwrap();
    let postfix =
        MailServer::start_with("fairpost", |server| add_gateway_to_filter(server, base + 1)).await.unwrap();
    let provider =
        TestProvider::start_on(Cluster::start(Settings::default()).await.unwrap(), postfix, "", vec![]).await;
    provider.postfix.deliver_inbound("eve@example.net", &[ALIAS], PLAIN_MAIL).await.unwrap();
    let mail = provider.postfix.wait_for_mails(ALIAS, 1).await.unwrap().remove(0);
    assert_eq!(mail.matches("X-Scanned: yes").count(), 1, "{mail}");
    assert!(provider.postfix.log().contains("postfix/incoming"), "the mail passes through the gateway");
    provider.postfix.wait_for_empty_queues().await.unwrap();
    assert_eq!([ALIAS, ALIAS_TARGET].map(|address| provider.postfix.mailbox(address).len()), [1, 1]);
    assert_eq!(filter_warnings(&provider).await, [] as [Value; 0]);

    // The configuration that the manual of 0.5.0 produced.
    let postconf = |setting: &str| {
        command("postconf", ["-c", provider.postfix.path("postfix").to_str().unwrap(), "-P", setting])
            .unwrap()
    };
    postconf(&format!("{}/inet/content_filter=", provider.postfix.ports.reinjection));
    let findings = filter_warnings(&provider).await;
    let lost_filter = findings.iter().find(|finding| finding["subject"] == "content_filter").unwrap();
    postconf(lost_filter["advice"].as_str().unwrap().split('\'').nth(1).unwrap());
    assert_eq!(filter_warnings(&provider).await, [] as [Value; 0]);
}
