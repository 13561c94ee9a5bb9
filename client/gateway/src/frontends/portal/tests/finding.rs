//! Finding a mail by the words of its reference, by its number, and by its recipient's name.

use super::filing::{KEEP_EVIDENCE, clean_up_after};
use super::fixture::{ANNA, PortalGateway};
use crate::frontends::portal::visit::link;
use crate::model::{Mail, MailId, Stage};
use crate::testing::{files_containing, postgres, submit};

async fn finds(portal: &PortalGateway, field: &str, typed: &str, mail: &Mail) -> bool {
    let page = portal.log_in(ANNA).await.get(&link("/", &[(field, typed)])).await;
    page.expect(200, "").text.contains(&format!("/mails/{}", mail.exchange))
}

async fn sql(portal: &PortalGateway, statement: &str) -> usize {
    sqlx::query(sqlx::AssertSqlSafe(statement))
        .fetch_all(&*portal.gateway.store.database().pool())
        .await
        .unwrap()
        .len()
}

async fn check_words(portal: &PortalGateway) {
    let anna = portal.log_in(ANNA).await;
    let page = anna.send(&[("reference", "KP-2026/114 Meier, flat 12/3 a.b_c+Zürich")], &[]).await;
    let mail = portal.mails_of(ANNA).await.remove(0);
    let number = &mail.exchange.as_str()[..16];
    page.expect(200, &format!("<dd>{number}</dd>"));
    let spoken = format!("{} {}", &number[..8], number[8..].to_uppercase());
    for typed in [
        "KP-2026",
        "114",
        "KP-2026-114-Meier",
        "kp2026/114",
        "12.3",
        "zu\u{308}rich",
        &spoken,
        mail.exchange.as_str(),
    ] {
        assert!(finds(portal, "reference", typed, &mail).await, "{typed}");
    }
    for typed in ["1/23", "3/12", "11", "KP-2025/114 Meier", "/", &number[..15]] {
        assert!(!finds(portal, "reference", typed, &mail).await, "{typed}");
    }
    portal
        .log_in("carla@example.org")
        .await
        .get(&format!("/?reference={number}"))
        .await
        .expect(200, "No mail matches");
    assert!(crate::delivery::support::show(&portal.gateway.store, &spoken).await.unwrap().is_some());
}

async fn check_reindexing(portal: &PortalGateway) {
    let store = &portal.gateway.store;
    let mut mail = portal.gateway.send_to_ben("Old").await;
    for number in 0..130 {
        (mail.id, mail.fingerprint) = (MailId::new(number.to_string()), number.to_string());
        mail.options.reference = Some(format!("old/{number}"));
        store.add_mail(&mail, &[]).await.unwrap();
    }
    sql(portal, "INSERT INTO reference_terms SELECT id, 'of 0.4.0', created FROM mails WHERE length(id) < 4")
        .await;
    sql(portal, "UPDATE mails SET has_terms = 1").await;
    sql(portal, include_str!("../../../storage/store/migrations/16_letters.sql").lines().last().unwrap())
        .await;
    assert!(!finds(portal, "reference", "old", &mail).await, "no search waits for the archive");
    store.index_references(None).await.unwrap();
    assert_eq!(
        portal.log_in(ANNA).await.get("/export.csv?reference=old").await.text.matches("old/").count(),
        130
    );
    assert_eq!(sql(portal, "SELECT last_mail FROM reindexing").await, 0);
}

async fn check_names(portal: &PortalGateway, is_kept: bool) {
    let anna = portal.log_in(ANNA).await;
    let path = anna.send(&[("to", "Ida Bergström <ib77@example.net>")], &[]).await.mail_path();
    assert!(!anna.get(&format!("{path}/letter.eml")).await.expect(200, "ib77").text.contains("Ida"));
    anna.post(&format!("{path}/again"), &[]).await.expect(200, "&quot;Ida Bergström&quot; &lt;ib77");
    let text =
        format!("From: {ANNA}\r\nTo: Urs <u@example.net>, Ida Bergström <ib78@example.net>\r\n\r\nText\r\n");
    let mails = [
        portal.mail_at(&path).await,
        submit(&portal.gateway, ANNA, "ib78@example.net", &text).await.unwrap(),
    ];
    for list in ["/?to=ida", "/export.csv"] {
        assert_eq!(anna.get(list).await.text.matches("Ida Bergström").count(), 2);
    }
    assert!(files_containing(&portal.directory.join("data"), "Bergstr").is_empty());
    for mail in &mails {
        for (field, typed, is_found) in [
            ("to", "bergstroem, IDA", true),
            ("to", "ib7", true),
            ("to", "Urs Bergström", false),
            ("reference", "Ida", false),
        ] {
            assert_eq!(finds(portal, field, typed, mail).await, is_found, "{typed}");
        }
        portal.set_stage(mail, Stage::Expired).await;
        assert_eq!(
            clean_up_after(&portal.gateway, mail, 500).await.unwrap().options.recipient_name.is_empty(),
            !is_kept
        );
        assert_eq!(finds(portal, "to", "Ida", mail).await, is_kept);
    }
}

#[tokio::test]
async fn words_and_numbers_find_a_mail() {
    Box::pin(check_words(&PortalGateway::new().await)).await;
}

#[tokio::test]
async fn old_references_are_indexed_in_the_background() {
    Box::pin(check_reindexing(&PortalGateway::new().await)).await;
}

#[tokio::test]
async fn names_are_kept_and_found_like_references() {
    for (settings, is_kept) in [(KEEP_EVIDENCE, true), ("evidence.keep_days = 3653", false)] {
        Box::pin(check_names(&PortalGateway::open(settings).await, is_kept)).await;
    }
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn mails_are_found_alike_in_postgresql() {
    let server = postgres::Server::start();
    let portal =
        PortalGateway::open(&format!("{KEEP_EVIDENCE}\ndatabase = '{}'", server.database("finding").await))
            .await;
    Box::pin(check_words(&portal)).await;
    Box::pin(check_reindexing(&portal)).await;
    Box::pin(check_names(&portal, true)).await;
}
