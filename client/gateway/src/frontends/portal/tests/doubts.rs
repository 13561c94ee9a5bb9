//! Errors and warnings before a mail is sent.

use fairpost::Span;

use super::fixture::{ANNA, BEN, CLERK, PortalGateway};
use crate::model::Stage;
use crate::testing::submit;

#[tokio::test]
async fn every_address_field_refuses_a_typo() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let typo = "paul,weber@example.net";
    for field in ["to", "copy_to"] {
        anna.preview(&[(field, typo)], &[]).await.expect(422, &format!("“{typo}”"));
        let list = "Dora <d@example.net>, Carl Roth, Emil <e@example.net>";
        anna.preview(&[(field, list)], &[]).await.expect(200, "separate recipient: Carl Roth");
    }
    for field in ["to", "copy_to", "reply_to"] {
        let mut mail = serde_json::json!({"from": ANNA, "to": BEN, "subject": "a", "text": "b"});
        mail[field] = typo.into();
        assert_eq!(super::notices::post_to_api(&portal, "/mails", &mail).await.1["field"], field);
    }
    let mail = format!("From: {ANNA}\r\nFairpost-Copy: {typo}\r\n\r\nText\r\n");
    assert!(submit(&portal.gateway, ANNA, BEN, &mail).await.unwrap_err().to_string().contains(typo));
    portal
        .browser()
        .post("/sign-in", &[("address", "paul,anna@example.org")])
        .await
        .expect(422, "cannot sign in");
}

#[tokio::test]
async fn the_preview_warns_of_what_is_doubtful() {
    let (portal, anna) = PortalGateway::with_anna().await;
    assert!(
        !anna.preview(&[], &[("a.pdf", "%PDF-")]).await.expect(200, "").text.contains("class=\"warning\"")
    );
    anna.send(&[], &[]).await;
    portal.set_stage(&portal.mails_of(ANNA).await[0], Stage::Undeliverable).await;
    let fields = [("text", "See https://firm.sharepoint.com/:w:/a"), ("sender_name", "boss@example.org")];
    let page = anna.preview(&fields, &[("message.rpmsg", "a"), ("Rent.PDF", "<html>Error")]).await;
    page.expect(200, "unable to open them: Rent.PDF<");
    for warning in ["Only the link is", "rights-protected", "looks like another", "could not be delivered"] {
        page.expect(200, warning);
    }
    anna.preview(&[], &[("Letter.pdf", "first"), ("letter.pdf", "corrected")])
        .await
        .expect(422, "already attached");
    let fields = [("to", "c@example.net; anna@example.org"), ("factor", "passphrase"), ("waive", "factor")];
    portal.log_in(CLERK).await.preview(&fields, &[]).await.expect(200, "anna@example.org can accept without");
}

#[tokio::test]
async fn the_default_deadline_counts_from_the_sending() {
    // A time zone in which it is about noon, so that the day does not end during the test.
    let hour = i64::try_from(fairpost::now().seconds() / 3600 % 24).unwrap();
    let portal = PortalGateway::open(&format!("provider.time_zone = 'Etc/GMT{:+}'", hour - 12)).await;
    let anna = portal.log_in(ANNA).await;
    anna.get("/new").await.expect_all(200, &["name=\"last_day\" type=\"date\" value=\"\"", "day 3 after"]);
    let (draft, preview) = anna.compose(&[], &[]).await;
    let later = portal
        .open_second(|config| config.domains.entry("example.org".to_owned()).or_default().days = Some(14));
    anna.via(&later.await).post(&format!("{draft}/send"), &preview.revision()).await.expect(200, "24:00");
    let mail = portal.mails_of(ANNA).await.remove(0);
    assert_eq!(mail.created.distance(mail.expires).millis() / Span::from_seconds(86_400).millis(), 14);

    let today = anna.get("/export.csv").await.between("\r\n", " ").to_owned();
    let (draft, preview) = anna.compose(&[("last_day", &today)], &[]).await;
    let (send, [revision, confirmation]) =
        (format!("{draft}/send"), preview.expect(200, "name=\"short\"").confirmed());
    // As from a preview of the day before.
    anna.post(&send, &[revision, confirmation]).await.expect(200, "less than a day");
    anna.post(&send, &[revision, confirmation, ("short", "1")]).await.expect(200, "on its way");
    anna.get("/export.csv")
        .await
        .expect_all(200, &[&format!(",{today} 24:00:00"), &format!(",{today},,{today},\r\n")]);
}

#[tokio::test]
async fn valid_but_suspicious_addresses_get_a_warning() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    for (to, warning) in [
        ("Ben\tb@example.net\to@example.com\r\nIda\ti@example.net\to@example.com", "recipients: 3."),
        ("\tb@example.net\tBasel\r\nIda\ti@example.net\tBern", ""),
        ("ben@GMIAL.com, ben@gmail.com", "ben@gmial.com. Did you mean gmail.com?"),
        ("carla@example.org, dora@example.org", "read and withdraw this mail without accepting"),
    ] {
        let page = anna.preview(&[("to", to)], &[]).await;
        let count = page.expect(200, warning).text.matches("class=\"warning\"").count();
        assert_eq!(count, usize::from(!warning.is_empty()), "{page:?}");
    }
}

#[tokio::test]
async fn one_message_names_all_rows_without_address() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    for (to, message) in [
        ("Name\tE-mail\r\nBen\tb@example.net", ": “Name E-mail”. The first row may be a heading.<"),
        ("Ben\tb@example.net\r\nIda\t\r\n\t\r\nUrs\t", ": “Ida”, “Urs”.<"),
        ("b@example\nIda", ": “Ida”. “b@example” is not a valid"),
    ] {
        anna.preview(&[("to", to)], &[]).await.expect(422, message);
    }
}

#[tokio::test]
async fn a_short_deadline_drops_the_default_reminder() {
    let portal = PortalGateway::open("provider.days = 7\nprovider.reminders = ['3d']").await;
    let anna = portal.log_in(ANNA).await;
    let tomorrow = &fairpost::now().plus(Span::from_seconds(86_400)).to_string()[..10];
    for (last_day, reminders, status, is_reminded) in
        [("", "3", 200, true), ("", "", 200, false), (tomorrow, "3", 200, false), (tomorrow, "4", 422, false)]
    {
        let page = anna.preview(&[("last_day", last_day), ("reminders", reminders)], &[]).await;
        assert_eq!(page.expect(status, "").text.contains("<dt>Reminders"), is_reminded);
    }
}
