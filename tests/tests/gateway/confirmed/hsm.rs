//! CAs whose keys are in SoftHSM2: two that it generated, and one that was imported.
//!
//! The sending gateway's CAs have an operator ID, but it knows only the confirmer's old CA. So the confirmer signs
//! with the imported key of its new one, and again with the old one when it is asked.

use std::fs;

use super::migration::sealed_mail;
use super::obstacles::restart;
use super::providers::{CONTENT, Providers, TOKEN};

pub(crate) const SOFTHSM: &str = "/usr/lib/softhsm/libsofthsm2.so";

pub(super) async fn keys_stay_in_the_token(providers: &Providers) {
    let path = |name| providers.path(name);
    providers.succeed(
        "softhsm2-util",
        "--import second/next-ca/ca.key --token post --label moved --id 01 --pin 1234",
    );
    let settings =
        format!("module = '{SOFTHSM}'\r\ntoken = 'post'\r\nkey = 'moved'\r\npin_file = '../../pin'\r\n");
    fs::write(path("second/next-ca/pkcs11.toml"), settings).unwrap();
    fs::remove_file(path("second/next-ca/ca.key")).unwrap();
    assert!(
        !fs::exists(path("hsm/ca/ca.key")).unwrap() && !fs::exists(path("hsm/recipient-ca/ca.key")).unwrap()
    );
    restart(&providers.second).await;
    providers.first.kill();
    providers.with_hsm.launch();

    let recipient = "hugo@example.net";
    let (link, login) = providers.log_in(recipient, "").await;
    let accept = |status, expected| providers.post(&format!("{link}/accept"), &login, status, expected);
    accept(200, "not confirmed yet");
    let (page, code) = providers.confirmation_link_and_code(recipient).await;
    providers.post(&page, &format!("code={code}&choice=accept"), 200, "that you accept");
    let (_, stored) =
        providers.request_confirmation(TOKEN, sealed_mail(providers, recipient).await.nro().bytes());
    assert!(String::from_utf8_lossy(&stored).contains("postmaster@second.example"));

    // Without the HSM's token, the gateway can certify nobody, even with the PIN. It needs no restart when the token
    // returns.
    fs::rename(path("tokens"), path("away")).unwrap();
    restart(&providers.with_hsm).await;
    accept(500, "technical error");
    fs::rename(path("away"), path("tokens")).unwrap();
    accept(200, CONTENT);
    providers.assert_confirmed(&providers.certificate(recipient).await, "released").await;
}
