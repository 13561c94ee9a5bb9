//! Tests that the gateway certifies mail only for its Postfix, and the scripts that set up the logins between the two.

use std::path::PathBuf;

use fairpost_tests::fault_injection::command;
use fairpost_tests::postfix::{MailServer, PASSWORD};
use fairpost_tests::{Cluster, Settings, eventually};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::site::TestProvider;
use super::two_servers::start_resolver;

const ANNA: &str = "anna@example.org";
const LETTER: &str = "From: anna@example.org\r\nSubject: Lease\r\n\r\nIt ends.\r\n";
const SCRIPTS: &str = "/usr/share/fairpost/postfix";

/// Runs a shell command of the manual for this server. Its scripts are taken from the checkout.
fn run_on(server: &MailServer, script: &str) -> anyhow::Result<String> {
    let script = script.replace(SCRIPTS, concat!(env!("CARGO_MANIFEST_DIR"), "/../ops/postfix"));
    command("env", [&format!("MAIL_CONFIG={}", server.path("postfix").display()), "sh", "-ec", &script])
}

/// Starts a mail server without a login, and creates a provider whose gateway has no secret.
async fn provider_without_login() -> (TestProvider, PathBuf) {
    let remove_login = |server: &MailServer| {
        std::fs::remove_file(server.path("postfix/fairpost-login.regexp"))?;
        server.edit("postfix/master.cf", |master| {
            master.split_inclusive('\n').filter(|line| !line.contains("-o lmtp_sasl_")).collect()
        })
    };
    let postfix = MailServer::start_with("fairpost", remove_login).await.unwrap();
    let cluster = Cluster::start(Settings::default()).await.unwrap();
    let provider = TestProvider::without_gateway(cluster, postfix, "", vec![]).await;
    let secret_file = provider.secret_file();
    std::fs::remove_file(&secret_file).unwrap();
    (provider, secret_file)
}

/// The failures and warnings of `check` about logins.
async fn login_problems(provider: &TestProvider) -> Vec<Value> {
    let postfix = provider.postfix.path("postfix").display().to_string();
    let output = provider.command(&["check", "--postfix", &postfix, "--timeout", "60", "-o", "json"]).await;
    let report: Value = serde_json::from_slice(&output.out).unwrap();
    let is_wanted = |finding: &&Value| {
        finding["check"] == "login" && finding["level"] != "ok" && finding["level"] != "note"
    };
    report["checks"].as_array().unwrap().iter().filter(is_wanted).cloned().collect()
}

async fn wait_for_log(server: &MailServer, to: &str, words: &str) {
    let is_logged =
        async || server.log().lines().any(|line| line.contains(to) && line.contains(words)).then_some(());
    eventually(&format!("Postfix's log of {words:?} for {to}"), is_logged).await.unwrap();
}

async fn certify(provider: &TestProvider, to: &str) -> String {
    provider.postfix.submit(ANNA, &[to], LETTER).await.unwrap();
    provider.postfix.wait_for_mails(to, 1).await.unwrap().remove(0)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn a_local_user_cannot_have_mail_certified() {
    let provider = TestProvider::start().await;
    provider.gateway.wait_ready().await;
    let port = provider.postfix.ports.gateway_submission;
    let guess =
        ["--protocol", "LMTP", "--auth", "CRAM-MD5", "--auth-user", "postfix", "--auth-password", "guess"];
    for (arguments, reply) in [(&guess[..2], "451 4.7.0"), (&guess[..], "454 4.7.0")] {
        let refusal = provider.postfix.swaks(port, ANNA, &["eve@example.net"], LETTER, arguments).await;
        assert!(refusal.expect_err("the gateway refuses the mail").to_string().contains(reply));
    }
    assert!(certify(&provider, "ben@example.net").await.contains("/m/"));
    provider.gateway.wait_for_stage("sent", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn mail_waits_for_a_missing_login_and_one_command_repairs_it() {
    let (provider, secret_file) = provider_without_login().await;
    provider.edit("[relay]", &format!("[relay]\nresolver = '{}'", start_resolver().await));
    provider.gateway.launch();
    provider.gateway.wait_ready().await;
    let table = provider.postfix.path("postfix/fairpost-login.regexp");
    let faults = [
        ("neither has a secret", "true".to_owned(), "451 4.7.0"),
        ("the gateway has lost it", format!("rm {secret_file:?}"), "451 4.7.0"),
        ("the secrets differ", format!("printf '%040d\\r\\n' 1 > {secret_file:?}"), "454 4.7.0"),
        ("Postfix has lost it", format!("rm {table:?}; postfix reload"), "status=deferred"),
    ];
    for (index, (fault, script, log_words)) in faults.into_iter().enumerate() {
        let read_secret = || std::fs::read_to_string(&secret_file).ok().map(|text| text.trim().to_owned());
        let old_secret = read_secret();
        run_on(&provider.postfix, &script).unwrap();
        // The script's last connection to the gateway is logged in, and Postfix may still have it.
        provider.gateway.kill();
        provider.gateway.launch();
        provider.gateway.wait_ready().await;
        let (recipient, customer) = (format!("ben{index}@example.net"), format!("bea{index}@example.com"));
        provider.postfix.submit(ANNA, &[&recipient], LETTER).await.unwrap();
        wait_for_log(&provider.postfix, &recipient, log_words).await;
        provider
            .postfix
            .deliver_inbound("eve@example.net", &[&customer], "Subject: Hi\r\n\r\nHi\r\n")
            .await
            .unwrap();
        provider.postfix.wait_for_mails(&customer, 1).await.unwrap();
        assert!(provider.postfix.mailbox(&recipient).is_empty(), "{fault}");

        let problems = login_problems(&provider).await;
        assert!(
            !problems.is_empty() && problems.iter().all(|problem| problem["level"] == "failure"),
            "{fault}"
        );
        let repair = problems[0]["advice"].as_str().unwrap().split('`').nth(1).unwrap();
        assert!(provider.gateway.log().contains(repair), "{fault}");
        if index < 2 {
            provider.gateway.wait_for_count("fairpost_gateway_submissions_total{code=\"451\"}").await;
        }
        run_on(&provider.postfix, repair).unwrap();
        provider.postfix.wait_for_mails(&recipient, 1).await.unwrap();
        assert_eq!(login_problems(&provider).await, [] as [Value; 0], "{fault}");
        // A queued mail that is renamed during its delivery gets stuck.
        let has_renamed = provider.postfix.log().contains("NAMES WERE CHANGED");
        assert!(!has_renamed || script.contains("reload"), "{fault}: the repair renames no queued mail");
        if index == 1 {
            assert_eq!(read_secret(), old_secret, "other gateways' copies stay valid");
        }
        provider.postfix.wait_for_empty_queues().await.unwrap();
    }
    provider.gateway.wait_for_stage("sent", 4).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn postfix_never_sends_the_secret_itself() {
    let postfix = MailServer::start().await.unwrap();
    let impostor = TcpListener::bind(postfix.ports.gateway_submission).await.unwrap();
    postfix.submit(ANNA, &["ben@example.net"], LETTER).await.unwrap();
    let (reader, mut writer) = impostor.accept().await.unwrap().0.into_split();
    let mut lines = BufReader::new(reader).lines();
    writer.write_all(b"220 gateway\r\n").await.unwrap();
    assert!(lines.next_line().await.unwrap().unwrap().starts_with("LHLO "));
    writer.write_all(b"250-gateway\r\n250 AUTH PLAIN LOGIN\r\n").await.unwrap();
    assert_eq!(lines.next_line().await.unwrap().as_deref().unwrap_or("QUIT"), "QUIT");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn in_a_pod_only_the_gateways_login_gets_a_dkim_signature() {
    let (cluster, postfix) =
        (Cluster::start(Settings::default()).await.unwrap(), MailServer::start().await.unwrap());
    let (port, tls_file, certificate) =
        (postfix.ports.outbound_relay, postfix.path("tls.pem"), postfix.path("tls.crt"));
    run_on(&postfix, &format!("sh {SCRIPTS}/add-relay-login.sh {tls_file:?}")).unwrap();
    let environment = vec![("KUBERNETES_SERVICE_HOST".into(), "127.0.0.1".into())];
    let provider = TestProvider::without_gateway(cluster, postfix, "", environment).await;
    let relay_settings = format!(
        "[relay]\nresolver = '{}'\nhost = 'localhost:{}'\nca_file = {certificate:?}\nusername = 'gateway'\n\
         password_file = 'submission.secret'",
        start_resolver().await,
        port.port()
    );
    provider.edit("[relay]", &relay_settings);

    // The loopback network stands for that of the pods, which an upgraded port still trusts.
    let problems = login_problems(&provider).await;
    assert!(
        matches!(problems.as_slice(), [problem] if problem["subject"] == "relay.username"),
        "{problems:?}"
    );
    run_on(&provider.postfix, &format!("postconf -P {port}/inet/mynetworks=192.0.2.1; postfix reload"))
        .unwrap();
    let is_closed = async || login_problems(&provider).await.is_empty().then_some(());
    eventually("a check without findings about the login", is_closed).await.unwrap();

    let customer_login = ["--tls", "--auth", "PLAIN", "--auth-user", ANNA, "--auth-password", PASSWORD];
    for (arguments, reply) in [(&[][..], "554 5.7.1"), (&["--tls"], "554 5.7.1"), (&customer_login, "535 ")] {
        let refusal = provider.postfix.swaks(port, ANNA, &["eve@example.net"], LETTER, arguments).await;
        assert!(refusal.expect_err("Postfix refuses the mail").to_string().contains(reply), "{arguments:?}");
    }
    provider.gateway.launch();
    let invitation = certify(&provider, "ben@example.net").await;
    assert!(invitation.contains("with ESMTPSA") && invitation.contains("d=example.org"), "{invitation}");
}
