//! Tests of mail from hosted mailboxes: the connector, tagged return paths, and content that stays elsewhere.

use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::fixture::{GatewayStack, input};
use super::*;
use crate::testing::serve_http;

const BEN: [&str; 1] = ["ben@example.net"];
const TAGGED: [&str; 3] =
    ["prvs=0412ab34cd=anna@example.org", "btv1==412ab34cd56==anna@example.org", "anna+bounces@example.org"];
const SRS: &str = "SRS0=k3Zp=QX=example.org=anna@mx.example.org";
/// What Postfix, OpenDKIM and the mail service put on top of a mail.
pub(in crate::frontends::lmtp) const ORIGIN: &str = "Authentication-Results: mx.example.org;\r\n\
    \tdkim=pass (2048-bit key; unprotected) header.d=example.org header.s=host;\r\n\tdkim-atps=neutral\r\n\
    Received: from host (host [192.0.2.1])\r\n\tby mx.example.org (Postfix) with ESMTPS id 4abc\r\n\
    DKIM-Signature: v=1; d=example.org; s=host; b=AAAA\r\nX-Fairpost-Connector: first-secret\r\n";

async fn connector(tables: &str) -> (GatewayStack, LmtpClient) {
    let [first, second] = ["first-secret", "second-secret"].map(|secret| hex::encode(Sha256::digest(secret)));
    let stack = GatewayStack::new(&format!(
        "submission.tagged_senders = true\n\
         [connector]\nlisten = '127.0.0.1:0'\nhost = 'connector.example.org'\n\
         secrets = {{ 'example.org' = ['{first}'], 'example.com' = ['{second}'] }}\n\
         [portal]\nurl = 'https://send.example.org'\ndomains.'example.org'.code = true\n{tables}"
    ))
    .await;
    let port = LmtpClient::connect(&stack.gateway, ListenerKind::Connector).await;
    (stack, port)
}

#[tokio::test]
async fn tagged_return_paths_work_but_authenticate_nobody() {
    let ((mut stack, mut port), mail) = (connector("").await, input("rewritten-envelope-mail"));
    for from in TAGGED {
        assert!(stack.postfix.send(from, &BEN, &mail).await[0].starts_with("250 "), "{from}");
        let refusal = stack.postfix.send(&from.replace("anna", "eve"), &BEN, &mail).await.remove(0);
        assert!(refusal.starts_with("550") && refusal.contains("rewrote"), "{refusal}");
    }
    let mut upgraded = GatewayStack::new("").await;
    assert!(upgraded.postfix.send(TAGGED[2], &BEN, &mail).await[0].contains("tagged_senders"));
    let refusal = stack.postfix.send(SRS, &BEN, &mail).await.remove(0);
    assert!(refusal.starts_with("550") && refusal.contains("(SRS)"), "{refusal}");
    for from in TAGGED.into_iter().chain([SRS]) {
        assert!(
            port.send(from, &BEN, &format!("{ORIGIN}{mail}")).await[0].contains("certified as"),
            "{from}"
        );
    }
    assert!(stack.json("/mails").await["mails"].as_array().unwrap().iter().all(|mail| mail["from"] == ANNA));
}

#[tokio::test]
async fn the_connector_needs_secret_signature_and_tls() {
    let ((mut stack, mut port), mail) =
        (connector("").await, format!("{ORIGIN}{}", input("rewritten-envelope-mail")));
    for (genuine, changed, expected) in [
        ("first-secret", "guess", "550 "),
        ("first-secret", "second-secret", "not certified"),
        ("X-Fairpost-Connector", "X-Other", "550 "),
        ("From: anna@example.org", "From: bea@example.com", "not certified"),
        ("Subject:", "From: boss@example.org\r\nSubject:", "From address"),
        ("dkim=pass", "dkim=fail", "DKIM"),
        ("header.d=example.org", "header.d=example.org.example.net", "DKIM"),
        (
            "Authentication-Results:",
            "Authentication-Results: mx; dkim=fail\r\nAuthentication-Results:",
            "DKIM",
        ),
        ("header.s=host", "header.s=fairpost", "DKIM"),
        ("b=AAAA", "l=9; b=AAAA", "DKIM"),
        ("b=AAAA", "i=a=3Bdkim=3Dpass@example.org; b=AAAA", "DKIM"),
        ("ESMTPS", "ESMTP", "TLS"),
        ("Subject:", "Auto-Submitted: auto-replied\r\nSubject:", "dropped"),
    ] {
        let reply = port.send(ANNA, &BEN, &mail.replace(genuine, changed)).await.remove(0);
        assert!(reply.contains(expected), "{changed}: {reply}");
    }
    assert_eq!(stack.json("/mails").await["mails"], json!([]));
    assert!(!stack.await_mail("enable DKIM").await.raw.contains("first-secret"));

    let sent = port.certify(&stack.gateway, BEN[0], &mail).await;
    assert!(!released_content(&stack.provider, &stack.gateway, &sent).await.contains("first-secret"));
    stack.await_mail(&stack.gateway.config.portal_mail_url(&sent).unwrap()).await;
}

#[tokio::test]
async fn a_clerk_can_supply_a_missing_number() {
    let url = serve_http(axum::Router::new()).await;
    let (mut stack, mut port) = connector(&format!("[sms]\nurl = '{url}'\n[provider]\nfactor = 'sms'")).await;
    let mail = format!("{ORIGIN}{}", input("no-number").replace("desk@bank.example", ANNA));
    port.send(ANNA, &BEN, &mail).await;
    for advice in
        [stack.await_mail("was not sent").await.text, stack.postfix.send(ANNA, &BEN, &mail).await.remove(0)]
    {
        assert!(advice.contains("[SMS +44") && advice.contains("https://send.example.org/new"), "{advice}");
    }
    let mail = mail.replace("Notice", "Notice [sms: +44 7700 900123]");
    let factor = port.certify(&stack.gateway, BEN[0], &mail).await.options.factor;
    assert_eq!(factor, Some(crate::model::SecondFactor::Sms { number: "+447700900123".to_owned() }));
    assert!(port.send(ANNA, &["bcc@example.net"], &mail).await[0].contains("not certified"));
    let to_two = mail.replace("Subject:", "Cc: carl@example.net\r\nSubject:");
    assert!(port.send(ANNA, &BEN, &to_two).await[0].contains("not certified"));
}

#[tokio::test]
async fn a_number_in_the_subject_is_never_ignored() {
    let sms = format!("[sms]\nurl = '{}'", serve_http(axum::Router::new()).await);
    let plain = format!("{ORIGIN}{}", input("no-number").replace("desk@bank.example", ANNA));
    let tagged = |tag: &str| plain.replace("Notice", &format!("[certified] Notice {tag}"));
    let ((stack, mut port), mail) = (connector(&sms).await, tagged("[SMS +44 7700 900123]"));
    assert!(port.certify(&stack.gateway, BEN[0], &mail).await.options.factor.is_some());
    assert!(
        port.certify(&stack.gateway, BEN[0], &tagged("[SMS campaign 2027]")).await.options.factor.is_none()
    );
    for refused in [
        tagged("[ SMS 07700 900123"),
        tagged("[SMS +44]"),
        mail.replace("Subject:", "Cc: carl@example.net\r\nSubject:"),
        mail.replace("Subject:", "X-Fairpost-Passphrase: generate\r\nSubject:"),
        mail.replace("Subject:", "X-Fairpost-SMS: +44 7700 900999\r\nSubject:"),
    ] {
        assert!(port.send(ANNA, &BEN, &refused).await[0].contains("sender was notified"), "{refused}");
    }
    for tables in [String::new(), format!("{sms}\n[provider]\nfactor = 'passphrase'")] {
        let (_office, mut port) = connector(&tables).await;
        assert!(port.send(ANNA, &BEN, &mail).await[0].contains("sender was notified"), "{tables}");
    }
}

#[tokio::test]
async fn fields_count_as_google_writes_them() {
    let (stack, mut port) = connector("").await;
    let extra_fields = "X-Fairpost-Connector: second-secret\r\nX-X-Fairpost-Passphrase: third-secret\r\n";
    let mail =
        format!("{}{extra_fields}{}", ORIGIN.replace("X-F", "X-X-F"), input("rewritten-envelope-mail"));
    let sent = port.certify(&stack.gateway, BEN[0], &mail).await;
    assert!(sent.options.factor.is_some());
    assert!(!released_content(&stack.provider, &stack.gateway, &sent).await.contains("-secret"));
}

#[tokio::test]
async fn no_bounce_returns_a_known_secret() {
    let ((mut stack, mut port), mail) =
        (connector("").await, format!("{ORIGIN}{}", input("rewritten-envelope-mail")));
    let from = |author: &str| mail.replace("From: anna@example.org", &format!("From: {author}"));
    for (mail, to, notified, words) in [
        (from("anna@tax.example.org"), BEN[0], "anna@tax.example.org", "not set up"),
        (from("stranger@example.net"), BEN[0], ANNA, "not set up"),
        (mail.replace("DKIM-Signature", "X-Other"), "carla@example.org", ANNA, "does not sign"),
        (mail.clone(), "a@b@example.net", ANNA, "Check the address"),
    ] {
        let reply = port.send(ANNA, &[to], &mail).await.remove(0);
        assert!(reply.starts_with("250") && reply.contains("not certified"), "{reply}");
        let letter = stack.await_mail(words).await;
        assert!(letter.envelope.contains(notified) && !letter.raw.contains("first-secret"), "{letter:?}");
    }
}

#[tokio::test]
async fn senders_are_warned_of_content_elsewhere() {
    let mut stack = GatewayStack::new("").await;
    let outlook = "From: anna@example.org\r\nSubject: Report\r\nContent-Type: text/html\r\n\
        Content-Transfer-Encoding: quoted-printable\r\n\r\n<a href=3D\"https://firm.share=\r\npoint.com/:b:/g/1\">\r\n";
    for (mail, warnings, words) in [
        (input("content-elsewhere-link").replace("dora@", "anna@"), json!(["linked_file"]), "Only the link"),
        (
            input("content-elsewhere-protected").replace("frida@", "anna@"),
            json!(["encrypted_content"]),
            "Only the encrypted",
        ),
        (outlook.to_owned(), json!(["linked_file"]), "Only the link"),
        (outlook.replace("point.com", "holder.example"), json!([]), "on its way"),
        (
            outlook.replace("text/html", "application/pdf; name=a.pdf"),
            json!(["invalid_pdf"]),
            "labelled as PDF",
        ),
    ] {
        let mail = stack.postfix.certify(&stack.gateway, BEN[0], &mail).await;
        assert_eq!(stack.get_mail(&mail).await["warnings"], warnings);
        stack.await_mail(words).await;
    }
}

#[tokio::test]
async fn open_connections_and_tasks_follow_a_reload() {
    let mut stack = GatewayStack::new("").await;
    let (path, clerk) = (stack.provider.folder.path().join("gateway.toml"), "clerk@firm.example");
    let (text, mail) =
        (std::fs::read_to_string(&path).unwrap(), input("no-number").replace("desk@bank.example", clerk));
    stack.json("/mails").await;
    let changed = text.replace("'example.com'", "'firm.example'")
        + "[domains.'example.org']\nname = 'Renamed Ltd'\ndays = 9";
    for (text, reply) in [(&text, "550"), (&changed, "250"), (&text, "550"), (&changed, "250")] {
        std::fs::write(&path, text).unwrap();
        if reply == "250" {
            stack.gateway.store.database().admit_domain("firm.example").await.unwrap();
        }
        stack.gateway.reload().await.unwrap();
        assert!(stack.postfix.send(clerk, &BEN, &mail).await[0].starts_with(reply));
    }
    let sent = stack.submit(json!({})).await;
    assert_eq!(sent.expires.distance(sent.created).millis(), 9 * 86_400_000);
    while !stack.await_mail("/m/").await.raw.contains("Renamed Ltd") {}
    assert!(stack.submit_form(&sent, "code", &[]).await.contains("Renamed Ltd"));
}
