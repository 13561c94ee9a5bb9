//! What a stop or a withdrawal makes of a mailing's letters, on its own page and on all others.

use super::super::fixture::{ANNA, BEN, PortalGateway};
use super::super::statuses::api_status;
use super::{send, start, submit};
use crate::model::Stage;
use crate::testing::unpack_zip;

#[tokio::test]
async fn a_held_letter_is_unsent_everywhere() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN], &[]).await;
    let mail = send(&portal.gateway, &path, [1]).await.remove(0);
    anna.get("/").await.expect(200, "badge sealed\">Sending");
    anna.post(&format!("{path}/stop"), &[]).await;
    let mail_path = format!("/mails/{}", mail.exchange);
    for page in ["/", &path, &mail_path] {
        anna.get(page).await.expect(200, "badge held\">Not sent");
    }
    anna.get(&mail_path).await.expect(200, "Unless you continue, it will be withdrawn on");
    anna.get("/export.csv").await.expect(200, ",Not sent,");
    anna.get(&format!("{path}/list.csv")).await.expect(200, &format!(",Not sent,{:.16},", mail.exchange));
    assert_eq!(api_status(&portal, &mail).await, ["sealed", "held", "mailing_stopped"]);
    let preview = anna.preview(&[("subject", "New rent"), ("reference", "Flat 1")], &[]).await;
    assert!(!preview.text.contains("on its way"));
}

#[tokio::test]
async fn a_stopped_mailing_does_not_say_that_sending_continues() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN, "ida@example.net"], &[]).await;
    let mail = send(&portal.gateway, &path, [1]).await.remove(0);
    assert!(portal.gateway.store.acquire_send_slot(mail.options.mailing.as_ref().unwrap()).await.unwrap());
    anna.get(&path).await.expect(200, "Sending continues");
    let page = anna.post(&format!("{path}/stop"), &[]).await;
    assert!(!page.expect(200, "can no longer be stopped: 1.").text.contains("Sending continues"));
}

#[tokio::test]
async fn withdrawn_letters_go_by_post_until_they_are_handled() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN, "ida@example.net", "urs@example.net"], &[]).await;
    let mails = send(&portal.gateway, &path, 1..=2).await;
    anna.get(&format!("{path}/withdraw")).await.expect(200, "print those from your own copies");
    anna.post(&format!("{path}/withdraw"), &[]).await.expect(200, "<b>2</b> Being withdrawn");
    for mail in &mails {
        portal.set_stage(mail, Stage::Withdrawn).await;
    }
    let printed_rows = async || {
        let files = unpack_zip(&anna.get(&format!("{path}/paper.zip")).await.bytes, 0);
        ["0001-1_1.pdf", "0002-1_2.pdf"].map(|name| files.contains_key(name))
    };
    assert_eq!(printed_rows().await, [true, true]);
    let first = format!("/mails/{}", mails[0].exchange);
    anna.get(&first).await.expect(200, "Mark as handled");
    anna.post(&format!("{first}/dismiss"), &[]).await;
    assert_eq!(printed_rows().await, [false, true]);
    anna.post(&format!("{path}/dismiss?seen=2&open=1"), &[]).await;
    assert_eq!(printed_rows().await, [false, false]);
    assert!(portal.gateway.store.needing_attention(&portal.mails_of(ANNA).await).await.unwrap().is_empty());
}

#[tokio::test]
async fn the_form_keeps_the_problems_of_the_review() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let draft = anna.get("/new").await.path;
    let review = submit(&anna, &draft, &[("table", "ida@example.net;Ida\n\nben.example.net;Ben")], &[]).await;
    let edit = format!("{draft}?problems=1");
    review.expect(422, &edit);
    anna.get(&edit)
        .await
        .expect_all(200, &["data-line=\"ben.example.net;Ben\">Row 3", "not a valid e-mail address"]);
}
