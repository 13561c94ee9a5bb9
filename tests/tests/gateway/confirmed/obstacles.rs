//! Tests that failures and attacks between the two providers confirm nothing, and lose no mail.

use fairpost::SealedMail;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::providers::{CONTENT, Providers, SENDER, TOKEN};
use crate::gateway::Gateway;

const UNCONFIRMED_NOTICE: &str = "not confirmed yet";

pub(super) async fn restart(gateway: &Gateway) {
    gateway.kill();
    gateway.launch();
    gateway.wait_ready().await;
}

pub(super) async fn wrong_codes_and_scanners_confirm_nothing(providers: &Providers) {
    let recipient = "cleo@example.net";
    let (link, login) = providers
        .log_in(recipient, "Fairpost-Passphrase: harbour\r\nFairpost-Reference: claim-1027\r\n")
        .await;
    let accept = format!("{link}/accept");
    providers.post(&accept, &login, 200, "Passphrase");
    let login = format!("{login}&factor=harbour");
    providers.post(&accept, &login, 200, UNCONFIRMED_NOTICE);
    let (page, code) = providers.confirmation_link_and_code(recipient).await;

    // Neither a link scanner's GET, nor the first provider's code, nor another mail's code confirms anything.
    assert_eq!(providers.curl(&[&format!("{page}?code={code}&choice=accept")]).0, 200);
    let replayed = format!("code={}", providers.confirmation_link_and_code("ben@example.net").await.1);
    for form in ["", "code=test", &login, &replayed] {
        providers.post(&page, &format!("{form}&choice=accept"), 422, "");
    }
    // The first provider has phished the recipient's code, and tries it with the ID of its own link.
    let guessed = format!("{}/{}", page.rsplit_once('/').unwrap().0, link.rsplit_once('/').unwrap().1);
    providers.post(&guessed, &format!("code={code}&choice=accept"), 404, "");
    providers.post(&page, &format!("code={code}&choice=decline"), 200, "decline-sure");
    providers.post(&accept, &login, 200, UNCONFIRMED_NOTICE);

    for choice in ["decline-sure", "accept"] {
        providers.post(&page, &format!("code={code}&choice={choice}"), 200, "that you decline");
    }
    providers.post(&accept, &login, 409, "you declined");
    providers.post(&format!("{link}/refuse"), &format!("{login}&sure=yes"), 200, "You have declined");
    let senders_copy = providers.certificate(recipient).await;
    let recipients_copy = providers.curl(&[&format!("{link}/certificate")]).1;
    for (copy, is_senders) in [(senders_copy, true), (recipients_copy, false)] {
        providers.assert_confirmed(&copy, "refused").await;
        let pdf_text = providers.pdf_text(&copy);
        for part in ["Lease", "claim-1027", "message.opening"] {
            assert_eq!(pdf_text.contains(part), is_senders, "{part}: {pdf_text}");
        }
    }
}

pub(super) async fn crashes_and_lies_lose_no_mail(providers: &Providers) {
    let recipient = "dora@example.net";
    let earlier = providers.wait_for_mail("ben@example.net", &["message.fairpost"]).await;
    let (status, other_confirmation) =
        providers.request_confirmation(TOKEN, SealedMail::read(earlier.as_bytes()).unwrap().nro().bytes());
    assert_eq!(status, 200);
    let (link, login) = providers.log_in(recipient, "").await;
    let accept = |status, expected| providers.post(&format!("{link}/accept"), &login, status, expected);

    providers.second.kill();
    accept(503, "has not been recorded");
    providers.wait_for_mail(SENDER, &["could not obtain", recipient]).await;
    // Impostors replace the second provider: one replays a confirmation, one sends too much, and one never responds.
    for body in [Some(other_confirmation), Some(vec![0; 10_000]), None] {
        let listener = TcpListener::bind(providers.postfix.ports.spare[3]).await.unwrap();
        let impostor = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_u8().await.unwrap();
            if let Some(body) = body {
                let head =
                    format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", body.len());
                stream.write_all(&[head.into_bytes(), body].concat()).await.unwrap();
            }
            drop(stream.read_to_end(&mut Vec::new()).await);
        });
        accept(503, "has not been recorded");
        impostor.await.unwrap();
    }
    providers.second.launch();
    providers.second.wait_ready().await;

    let crash_both = async || tokio::join!(restart(&providers.first), restart(&providers.second));
    accept(200, UNCONFIRMED_NOTICE);
    crash_both().await;
    let (page, code) = providers.confirmation_link_and_code(recipient).await;
    providers.post(&page, &format!("code={code}&choice=accept"), 200, "that you accept");
    crash_both().await;
    accept(200, CONTENT);
    let certificate = providers.certificate(recipient).await;
    providers.assert_confirmed(&certificate, "released").await;
    assert!(providers.pdf_text(&certificate).contains("Confirmation by the second provider failed"));
}

pub(super) async fn unconfirmable_mail_bounces(providers: &Providers) {
    for (recipient, fields, cause) in [
        ("eve@example.net", "Fairpost-Confirmer: third\r\n", "confirming providers: [second]"),
        ("eve@example.com", "", "second cannot confirm this mail"),
        (SENDER, "", "has their own key"),
    ] {
        providers.submit(recipient, fields).await;
        providers.wait_for_mail(SENDER, &[cause]).await;
    }
    let (link, login) = providers.log_in("finn@example.net", "Fairpost-Confirmer: none\r\n").await;
    providers.post(&format!("{link}/accept"), &login, 200, CONTENT);
    assert!(
        providers.pdf_text(&providers.certificate("finn@example.net").await).contains("No second provider")
    );
}

pub(super) async fn too_many_mails_are_no_failure(providers: &Providers) {
    let recipient = "gus@example.net";
    let (link, login) = providers.log_in(recipient, "").await;
    let (accept, resend_form) = (format!("{link}/accept"), format!("{login}&resend=yes"));
    (0..5).for_each(|_| providers.post(&accept, &resend_form, 200, UNCONFIRMED_NOTICE));
    providers.post(&accept, &resend_form, 429, "cannot send another email");
}
