//! Tests that the certificate lists what happened between the provider's Postfix and the recipient's.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fairpost_tests::browser::{Browser, Scripts};
use fairpost_tests::postfix::MailServer;
use fairpost_tests::{Cluster, Settings, eventually, run};
use tokio::process::Command;

use super::{ANNA, BEN, start_resolver, wait_for_mail, without_gateway};
use crate::letters::header;
use crate::site::TestProvider;

/// This recipient's server is not his domain's MX, and refuses the mails with one-time codes.
const BLOCKED_RECIPIENT: &str = "carl@other.example";

#[tokio::test(flavor = "multi_thread")]
async fn the_certificate_lists_the_events_between_both_mail_servers() {
    let remote = MailServer::start_with("remote", |server| {
        server.edit("postfix/master.cf", without_gateway)?;
        server.edit("postfix/main.cf", |main| {
            main.replace("mx.example.org", "mx.example.net")
                .replace("example.org, example.com,", "other.example,")
                + "smtpd_recipient_restrictions = check_recipient_access inline:{ ben@example.net=OK },\n \
                   check_sender_access regexp:{ {/^code/ REJECT sender blocked} }\n"
        })
    })
    .await
    .unwrap();
    let own_server = MailServer::start_with("fairpost", |server| {
        let route = format!("=fairpost-out:[mx.example.net]:{}", remote.ports.public_smtp.port());
        // The transport finds that name in its chroot.
        server.edit("queue/etc/hosts", |_| "127.0.0.1 mx.example.net\n".to_owned())?;
        server.edit("queue/etc/nsswitch.conf", |_| "hosts: files\n".to_owned())?;
        server.edit("postfix/master.cf", |master| master.replace("-out unix - - n", "-out unix - - y"))?;
        server.edit("postfix/main.cf", |main| {
            main.replace("example.com, example.net", "example.com").replace("=DUNNO", &route)
                + "recipient_bcc_maps = inline:{ @example.org=archive@example.com }\n"
                + "smtpd_reject_unlisted_recipient = no\n"
        })
    })
    .await
    .unwrap();
    let environment = vec![
        ("FAIRPOST_GATEWAY_RELAY__RESOLVER".into(), start_resolver().await.to_string().into()),
        ("FAIRPOST_GATEWAY_CARDS__ASK_PROVIDERS".into(), "false".into()),
    ];
    let provider = TestProvider::start_on(
        Cluster::start(Settings::default()).await.unwrap(),
        own_server,
        "",
        environment,
    )
    .await;
    too_large_and_accepted(&provider, &remote).await;
    blocked_and_unanswered(&provider, &remote).await;
}

async fn too_large_and_accepted(provider: &TestProvider, remote: &MailServer) {
    // 6 MB fit the other server's default limit until they are sealed.
    let file = (BASE64_STANDARD.encode([7; 57]) + "\r\n").repeat(6_000_000 / 57);
    let mail = format!(
        "From: {ANNA}\r\nTo: {BEN}\r\nSubject: Notice\r\nContent-Type: multipart/mixed; boundary=B\r\n\r\n--B\r\n\r\n\
         The lease ends.\r\n--B\r\nContent-Type: application/pdf; name=lease.pdf\r\n\
         Content-Transfer-Encoding: base64\r\n\r\n{file}--B--\r\n"
    );
    provider.postfix.submit(ANNA, &[BEN], &mail).await.unwrap();
    let link = link_in(&wait_for_mail(remote, BEN, "has no attachment").await);
    let sealed = fairpost::SealedMail::read(curl(&[&format!("{link}/sealed")]).await.as_slice()).unwrap();
    assert_eq!(sealed.terms().recipient.address.as_str(), BEN);
    provider.postfix.wait_for_empty_queues().await.unwrap();

    let browser = Browser::start(Scripts::On).await;
    browser.navigate(&link).await;
    browser.wait_for_text(&[ANNA]).await;
    browser.run_script("document.querySelector('form[action*=code] button').click()").await;
    let code = wait_for_mail(remote, BEN, "no-reply@").await;
    let code = code.split_whitespace().find(|word| word.len() == 6 && word.parse::<u32>().is_ok()).unwrap();
    let has_field = async || browser.html().await?.contains(r#"id="code""#).then_some(());
    eventually("the field for the code", has_field).await.unwrap();
    browser.run_script(&format!("code.value = '{code}'; code.form.querySelector('button').click()")).await;
    browser.wait_for_text(&["The lease ends.", "lease.pdf"]).await;
    drop(browser);

    let text = certificate_text(
        provider,
        &wait_for_mail(&provider.postfix, "archive@example.com", "Subject: Accepted").await,
    )
    .await;
    assert_contains_all(
        &text,
        &[
            "with attachment refused",
            "size limit",
            "as a link only",
            "recipient's mail server: mx.example.net: 250 2.0.0 Ok: queued as",
        ],
    );
    assert!(!text.contains("obstacle"), "{text}");
}

async fn blocked_and_unanswered(provider: &TestProvider, remote: &MailServer) {
    provider
        .postfix
        .submit(ANNA, &[BLOCKED_RECIPIENT], &format!("From: {ANNA}\r\nSubject: Second\r\n\r\nText\r\n"))
        .await
        .unwrap();
    let invitation = wait_for_mail(remote, BLOCKED_RECIPIENT, "message.fairpost").await;
    curl(&["--data", "", &format!("{}/code", link_in(&invitation))]).await;
    wait_for_mail(&provider.postfix, ANNA, "sender blocked").await;
    provider.postfix.wait_for_empty_queues().await.unwrap();

    let return_path = header(&invitation, "Return-Path").unwrap().trim_matches(['<', '>']);
    let created = provider.command(&["api-key", "new", "--name", "test", ANNA]).await;
    let created = String::from_utf8(created.out).unwrap();
    let key = created.split_whitespace().find(|word| word.starts_with("fp_")).unwrap();
    let url = format!("http://{}/v1/mails/{}/withdraw", provider.postfix.ports.spare[3], &return_path[7..39]);
    curl(&["-X", "POST", "--oauth2-bearer", key, &url]).await;
    let text =
        certificate_text(provider, &wait_for_mail(&provider.postfix, ANNA, "Subject: Withdrawn").await).await;
    assert_contains_all(
        &text,
        &["technical obstacle", "not known to be the recipient's", "could not be delivered", "blocked"],
    );
    assert!(!text.contains("recipient's mail server"), "{text}");

    let late_bounce = format!(
        "From: MAILER-DAEMON@other.example\r\nSubject: failure notice\r\n\r\n{BLOCKED_RECIPIENT}: 550 closed down\r\n"
    );
    provider.postfix.deliver_inbound("<>", &[return_path], &late_bounce).await.unwrap();
    let text =
        certificate_text(provider, &wait_for_mail(&provider.postfix, ANNA, "includes this report").await)
            .await;
    assert_contains_all(&text, &["Invitation bounced", "closed down"]);
}

fn link_in(invitation: &str) -> String {
    invitation.replace("=\n", "").lines().find(|line| line.contains("/m/")).unwrap().to_owned()
}

async fn curl(arguments: &[&str]) -> Vec<u8> {
    let output =
        Command::new("curl").args(["-fsS", "--noproxy", "*"]).args(arguments).output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    output.stdout
}

/// Verifies the certificate in a notification, and returns its text.
async fn certificate_text(provider: &TestProvider, notification: &str) -> String {
    let (_, part) = notification.rsplit_once("certificate.pdf\"").unwrap();
    let pdf = BASE64_STANDARD.decode(part.split("--").next().unwrap().replace(['\r', '\n'], "")).unwrap();
    let trust = provider.cluster.path().join("cluster.trust").display().to_string();
    assert_eq!(run("fairpost", ["verify", "--cluster", &trust], &pdf).await.unwrap().code, Some(0));
    let file = provider.postfix.path("certificate.pdf");
    std::fs::write(&file, pdf).unwrap();
    let text = Command::new("pdftotext").arg("-raw").arg(file).arg("-").output().await.unwrap().stdout;
    String::from_utf8(text).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
}

fn assert_contains_all(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "{part}: {text}"));
}
