//! Tests that only a client with the secret has mail certified.

use std::os::unix::fs::PermissionsExt as _;

use super::*;
use crate::testing::{LOGIN_SECRET, write_secret};

const BEN: [&str; 1] = ["ben@example.net"];

async fn assert_deferred(client: &mut LmtpClient) {
    let replies = client.send(ANNA, &BEN, MAIL).await;
    let is_deferral = |reply: &str| reply.starts_with("451 4.7.0") && reply.contains("add-login.sh '/");
    assert!(matches!(replies.as_slice(), [reply] if is_deferral(reply)), "{replies:?}");
}

#[tokio::test]
async fn submissions_without_a_valid_login_are_deferred() {
    let provider = Provider::new();
    let gateway = gateway_without_relay(&provider).await;
    let secret = LoginSecret::read(&gateway.config.login_secret_file()).unwrap();
    write_secret(&provider.folder.path().join("other"), "x".repeat(32));
    let other_secret = LoginSecret::read(&provider.folder.path().join("other")).unwrap();
    for kind in [ListenerKind::Submission, ListenerKind::Connector] {
        let mut client = LmtpClient::connect_anonymously(&gateway, kind).await;
        assert_deferred(&mut client).await;
        assert!(client.log_in(&other_secret).await.starts_with("454 4.7.0"));
        assert!(client.command("AUTH PLAIN AHBvc3RmaXgA\r\n").await.starts_with("504 "));
        let replayed_response = secret.respond(&client.request_challenge().await).unwrap();
        assert!(client.command("*\r\n").await.starts_with("454 "));
        for response in ["", "=", &replayed_response, &"A".repeat(10_000)] {
            client.request_challenge().await;
            assert!(client.command(&format!("{response}\r\n")).await.starts_with("454 "), "{response}");
        }
        assert_deferred(&mut client).await;
        assert!(client.log_in(&secret).await.starts_with("235 "));
        assert!(!client.send(ANNA, &BEN, MAIL).await[0].starts_with('4'));
    }
}

#[tokio::test]
async fn an_unusable_secret_defers_until_it_is_repaired() {
    let provider = Provider::new();
    let gateway = gateway_with_relay(&provider, ([127, 0, 0, 1], 1).into(), "secret_file = 'login'").await;
    let path = provider.folder.path().join("login");
    for file in [None, Some(("", 0o600)), Some(("short", 0o600)), Some((LOGIN_SECRET, 0o644))] {
        if let Some((content, mode)) = file {
            write_secret(&path, content);
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
        }
        let mut client = LmtpClient::connect_anonymously(&gateway, ListenerKind::Submission).await;
        assert!(!client.command("LHLO mx\r\n").await.contains("AUTH"), "{file:?}");
        assert!(client.command("AUTH CRAM-MD5\r\n").await.starts_with("454 "));
        assert_deferred(&mut client).await;
        // Anybody can send a bounce through port 25, so a login would add nothing.
        assert!(client.send("", &["bounce@certified.example.org"], MAIL).await[0].starts_with("250 "));
    }
    write_secret(&path, format!("\u{feff}{LOGIN_SECRET}\r\n"));
    let mut client = LmtpClient::connect_anonymously(&gateway, ListenerKind::Submission).await;
    let secret = LoginSecret::read(&provider.folder.path().join("submission.secret")).unwrap();
    assert!(client.log_in(&secret).await.starts_with("235 "));
    client.certify(&gateway, BEN[0], MAIL).await;
}

/// Postfix hands over mail for the gateway's domain with its login, but has not authenticated the sender.
#[tokio::test]
async fn no_address_in_the_gateways_domain_gets_certified_mail() {
    let (_provider, _gateway, mut postfix) = connect_to_submission().await;
    for to in [
        "ben@certi\u{fb01}ed.example.org",
        "ben@CERTIFIED.example.org.",
        "ben%example.net@certified.example.org",
        r#""ben@example.net"@certified.example.org"#,
        r#""<ben@example.net> "@certified.example.org"#,
        r#""ben\"@example.net> "@certified.example.org"#,
        r#""ben\\\"@example.net> "@certified.example.org"#,
    ] {
        let replies = postfix.send(ANNA, &[to], MAIL).await;
        assert!(replies[0].starts_with("55"), "{to}: {replies:?}");
    }
}
