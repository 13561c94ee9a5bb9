//! Tests of how a mail's options are derived from its header and from the configuration.

use fairpost::{SealedMail, Span};

use super::*;
use crate::model::SecondFactor;
use crate::testing::{Provider, files_containing, stored_file, submit};

const SETTINGS: &str = "[cards]\nask_providers = false\n[relay]\npickup_url = 'https://pickup.example.org'\n\
                        [sms]\nurl = 'http://127.0.0.1:1'\n[provider]\ndays = 10\nreminders = ['7d', '2d']\n\
                        [domains.'example.com']\ndays = 5\nfactor = 'sms'\n";

async fn open_gateway() -> (Provider, Arc<Gateway>) {
    let provider = Provider::new();
    let gateway = provider.gateway_with(SETTINGS).await;
    (provider, gateway)
}

async fn send(gateway: &Gateway, from: &str, to: &str, fields: &str) -> Result<Mail, String> {
    let mail = format!("From: {from}\r\n{fields}Subject: Notice\r\n\r\nJune.\r\n");
    submit(gateway, from, to, &mail).await.map_err(|refusal| refusal.to_string())
}

#[tokio::test]
async fn header_overrides_domain_overrides_provider() {
    let (_provider, gateway) = open_gateway().await;
    for (from, fields, days, reminders) in [
        ("anna@example.org", "", 10, &["2d", "7d"][..]),
        ("anna@example.com", "Fairpost-SMS: 0041 (0)79 123-45-67\r\n", 5, &["2d"]),
        (
            "anna@example.org",
            "x-FAIRPOST-days: 30\r\nFairpost-Reminders: 20D,\r\n 36h\r\n",
            30,
            &["36h", "20d"],
        ),
        ("anna@example.org", "Fairpost-Reminders: None\r\n", 10, &[]),
    ] {
        let mail = send(&gateway, from, "ben@example.net", fields).await.unwrap();
        assert_eq!(mail.expires, mail.created.plus(Span::from_seconds(days * 86_400)));
        assert_eq!(
            mail.options.reminders.iter().map(|delay| String::from(*delay)).collect::<Vec<_>>(),
            reminders
        );
        let sms = from.ends_with(".com").then(|| SecondFactor::Sms { number: "+41791234567".to_owned() });
        assert_eq!(gateway.store.expect_mail(&mail.id).await.options.factor, sms);
    }
}

#[tokio::test]
async fn bad_options_are_refused_without_quoting_secrets() {
    let (_provider, gateway) = open_gateway().await;
    for (fields, expected) in [
        ("Fairpost-Days: 91", "Fairpost-Days: the deadline for accepting the mail must be 1 to 90 days"),
        ("Fairpost-Days: soon", "a number of days"),
        ("Fairpost-Reminders: 10d", "before its deadline"),
        ("Fairpost-Passphrase: s3cr", "6 to 200 characters"),
        ("Fairpost-Pasphrase: s3cret words", "the known ones are Fairpost-Days"),
        ("Fairpost-Passphrase: s3cret words\r\nFairpost-SMS: +41791234567", "one second factor"),
        ("Fairpost-SMS: 079 123 45 67", "country code"),
        ("Fairpost-OIDC: eid; name=s3cret", "one of the configured OpenID providers"),
        ("Fairpost-Passphrase: generate\r\nFairpost-Notify: no", "notifications are off"),
    ] {
        let error = send(&gateway, "anna@example.org", "ben@example.net", &format!("{fields}\r\n"))
            .await
            .unwrap_err();
        assert!(error.contains(expected) && !error.contains("s3cr"), "{error}");
    }
    assert!(
        send(&gateway, "anna@example.com", "ben@example.net", "")
            .await
            .unwrap_err()
            .contains("mobile number")
    );
    assert!(gateway.store.database().newest_mails(None, 9).await.unwrap().is_empty());
}

#[tokio::test]
async fn passphrases_stay_out_of_mail_and_disk() {
    let (provider, gateway) = open_gateway().await;
    let fields = "X-Fairpost-Passphrase: =?utf-8?q?gr=C3=BCner_s3cret?=\r\n";
    let mail = send(&gateway, "anna@example.org", "ben@example.net", fields).await.unwrap();
    assert_eq!(
        mail.options.factor,
        Some(SecondFactor::Passphrase { passphrase: "grüner s3cret".to_owned(), is_generated: false })
    );
    let sealed =
        SealedMail::read(stored_file(&gateway, &mail.sealed_file()).await.unwrap().as_slice()).unwrap();
    let (opening, mut committed) = (stored_file(&gateway, &mail.opening_file()).await.unwrap(), Vec::new());
    fairpost::content_proof::check(sealed.terms(), opening.as_slice(), &mut committed).unwrap();
    assert_eq!(committed, b"From: anna@example.org\r\nSubject: Notice\r\n\r\nJune.\r\n");
    assert!(sealed.terms().recipient.key.is_some() && !format!("{mail:?}").contains("s3cret"));
    assert!(
        files_containing(provider.folder.path(), "s3cret").is_empty()
            && files_containing(provider.folder.path(), "June.").is_empty()
    );
}

#[tokio::test]
async fn card_and_factor_need_a_waiver() {
    let (_provider, gateway) = open_gateway().await;
    let own_key =
        gateway.customers.identity(&Address::parse("bea@example.org").unwrap()).await.unwrap().key_id();
    let send = async |waiver: &str| {
        let mail = send(
            &gateway,
            "anna@example.org",
            "bea@example.org",
            &format!("Fairpost-Passphrase: generate\r\n{waiver}"),
        )
        .await?;
        let sealed =
            SealedMail::read(stored_file(&gateway, &mail.sealed_file()).await.unwrap().as_slice()).unwrap();
        Ok::<_, String>((mail.options.factor.is_some(), sealed.terms().recipient.key.unwrap() == own_key))
    };
    assert!(send("").await.unwrap_err().contains("Fairpost-Waive: bea@example.org has their own key"));
    assert_eq!(send("Fairpost-Waive: card\r\n").await, Ok((true, false)));
    assert_eq!(send("Fairpost-Waive: Factor\r\n").await, Ok((false, true)));
}

#[test]
fn display_names_cannot_imitate_addresses() {
    let name = |name| sender_options::display_name(name, &Address::parse("anna@example.org").unwrap());
    assert_eq!(name("Anna \u{202e}gro.knab\u{202c}\t<b>").as_deref(), Some("Anna gro.knab <b>"));
    assert_eq!(name("'Anna@example.org'").as_deref(), Some(""));
    assert_eq!(name("Anna @ Claims").as_deref(), Some("Anna @ Claims"));
    for imitation in [
        "boss@bank.example",
        "Bank (boss＠bank．example)",
        "boss\u{200b}@bank.example",
        "Anna anna@example.org.bank.example",
    ] {
        assert_eq!(name(imitation), None, "{imitation}");
    }
}

#[tokio::test]
async fn a_refusal_quotes_the_subjects_tag() {
    let provider = crate::testing::Provider::new();
    let gateway = provider.gateway().await;
    crate::testing::send(&gateway, "anna@example.org", "ben@example.net", "Price change (SMS + MMS)").await;
    let mail = "From: anna@example.org\r\nSubject: Notice (SMS +44 77) of May\r\n\r\nText\r\n";
    let refusal =
        crate::testing::submit(&gateway, "anna@example.org", "ben@example.net", mail).await.unwrap_err();
    assert!(refusal.to_string().contains("the subject has \"(SMS +44 77)\""), "{refusal}");
}
