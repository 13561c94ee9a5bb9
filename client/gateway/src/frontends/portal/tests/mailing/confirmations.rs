//! The slips that the start of a mailing, and its continuation, send only after a confirmation.

use super::super::fixture::{ANNA, BEN, PortalGateway};
use super::{id, prepare, press_send, send, start, submit};
use crate::model::Stage;
use crate::model::mailing::RowState;

#[tokio::test]
async fn one_address_with_two_names_needs_a_confirmation() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let files = [("1.pdf", "%PDF-1"), ("2.pdf", "%PDF-2")];
    for (heading, second_name, is_asked) in
        [("Name", "Ida Berg", true), ("Occupier", "Ida Berg", true), ("Name", "BEN  MEIER", false)]
    {
        let table =
            format!("E-mail;{heading};File;Reference\n{BEN};Ben Meier;1.pdf;1\n{BEN};{second_name};2.pdf;2");
        let fields = [("table", &*table), ("subject", &format!("{heading} {second_name}"))];
        let review = submit(&anna, &anna.get("/new").await.path, &fields, &files).await;
        assert_eq!(review.expect(200, "Send 2 letters").text.contains("all their letters: 2, 3."), is_asked);
        let unconfirmed = anna.post(&review.path, &[review.revision()[0], ("send", "1")]).await;
        assert_eq!(unconfirmed.path == review.path, is_asked);
        assert!(press_send(&anna, &review).await.path.starts_with("/mailings/"));
    }
}

#[tokio::test]
async fn a_doubled_row_is_the_same_letter_under_any_file_name() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    for (second_file, is_same) in [("1.pdf", true), ("copy.pdf", true), ("2.pdf", false)] {
        let table = format!("{BEN};Ben;1.pdf\n{BEN};Ben;{second_file}");
        let files = [("1.pdf", "%PDF-1"), ("copy.pdf", "%PDF-1"), ("2.pdf", "%PDF-2")];
        let review = submit(&anna, &anna.get("/new").await.path, &[("table", &table)], &files).await;
        let (status, texts) = if is_same {
            (422, ["1 problem ", "same letter as in row 1"])
        } else {
            (200, ["Send 2 letters"; 2])
        };
        assert!(!review.expect_all(status, &texts).text.contains("add a copy"));
    }
}

#[tokio::test]
async fn a_confirmation_does_not_cover_a_later_mailing() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let recipients = [BEN, "ida@example.net"];
    start(&anna, &recipients[..1], &[]).await;
    let review = prepare(&anna, &recipients, &[]).await;
    review.expect(200, "or was accepted: 1.");
    start(&anna, &recipients, &[]).await;
    press_send(&anna, &review).await.expect(200, "or was accepted: 1, 2.");
}

#[tokio::test]
async fn continuing_asks_about_letters_that_another_mailing_has_sent() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let recipients = [BEN, "ida@example.net", "urs@example.net", "eva@example.net"];
    let old = start(&anna, &recipients, &[]).await;
    // Row 1 is held with its mail, and the others have none.
    send(&portal.gateway, &old, [1]).await;
    let stopped = anna.post(&format!("{old}/stop"), &[]).await;
    let new = start(&anna, &recipients[..3], &[]).await;
    let mails = send(&portal.gateway, &new, 1..=2).await;
    portal.set_stage(&mails[1], Stage::Accepted).await;
    let unsent_rows = async || {
        let rows = portal.gateway.store.mailing_progress(&id(&old)).await.unwrap();
        rows.iter().filter(|row| RowState::is_unsent(row.state)).map(|row| row.number).collect::<Vec<_>>()
    };

    let action = format!("{old}/resume{}", stopped.between("/resume", "\""));
    anna.post(&action, &[]).await.expect_all(200, &["or was accepted: 1–3.", "Send only the others (1)"]);
    assert_eq!(unsent_rows().await, [1, 2, 3, 4]);
    let page = anna.post(&action, &[("others", "1")]).await;
    assert_eq!(unsent_rows().await, [1, 2, 3]);

    let action = format!("{old}/resume{}", page.between("/resume", "\""));
    let question = anna.post(&action, &[]).await;
    assert!(!question.expect(200, "a second time?").text.contains("only the others"));
    anna.post(&action, &[question.confirmation()]).await;
    assert!(unsent_rows().await.is_empty());
    assert_eq!(portal.mails_of(ANNA).await.len(), 3);
}

#[tokio::test]
async fn the_page_counts_only_what_has_happened() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN, "ida@example.net", "urs@example.net"], &[]).await;
    let mails = send(&portal.gateway, &path, 1..=2).await;
    let page = anna.post(&format!("{path}/remind"), &[]).await;
    assert!(!page.text.contains("reminder") && !page.text.contains("Remind all open"), "{page:?}");

    let (store, row) = (&portal.gateway.store, mails[0].options.mailing.as_ref().unwrap());
    assert!(store.acquire_send_slot(row).await.unwrap());
    anna.post(&format!("{path}/stop"), &[]).await.expect(200, "2 letters were not sent");
    store.release_send_slot(row).await.unwrap();
    anna.get(&path).await.expect(200, "3 letters were not sent");
}

#[tokio::test]
async fn only_two_references_tell_letters_to_one_address_apart() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let files = [("s1.pdf", "%PDF-1"), ("s1 corrected.pdf", "%PDF-2")];
    for (number, (rows, has_files, is_asked)) in [
        (["Flat 1;s1.pdf", "Flat 1;s1 corrected.pdf"], true, true),
        (["Flat 1;s1.pdf", "FLAT  1;s1 corrected.pdf"], true, true),
        (["Flat 1", ""], false, true),
        (["Flat A;s1.pdf", "Flat B;s1 corrected.pdf"], true, false),
    ]
    .into_iter()
    .enumerate()
    {
        let table = format!("E-mail;Name;Reference\n{BEN};Ben;{}\n{BEN};Ben;{}", rows[0], rows[1]);
        let fields = [("table", &*table), ("subject", &format!("Statement {number}"))];
        let review =
            submit(&anna, &anna.get("/new").await.path, &fields, if has_files { &files } else { &[] }).await;
        assert_eq!(review.expect(200, "Send 2 letters").text.contains("tells them apart: 2, 3."), is_asked);
        let unconfirmed = anna.post(&review.path, &[review.revision()[0], ("send", "1")]).await;
        assert_eq!(unconfirmed.path == review.path, is_asked, "{rows:?}");
    }
}

#[tokio::test]
async fn swapped_files_need_a_confirmation() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let table = format!("{BEN};Ben Meier;Statement Berg.pdf\nida@example.net;Ida Berg;Statement Meier.pdf");
    let files = [("Statement Berg.pdf", "%PDF-1"), ("Statement Meier.pdf", "%PDF-2")];
    let review = submit(&anna, &anna.get("/new").await.path, &[("table", &table)], &files).await;
    anna.post(&review.path, &[review.revision()[0], ("send", "1")]).await.expect(200, "not their own: 1, 2.");
    assert!(press_send(&anna, &review).await.path.starts_with("/mailings/"));
}

#[tokio::test]
async fn a_mailing_and_a_single_mail_ask_about_each_other() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN, "ida@example.net"], &[]).await;
    let letter = [("subject", "New rent")];
    anna.preview(&letter, &[]).await.expect(200, "already on its way to ben@");
    let stopped = anna.post(&format!("{path}/stop"), &[]).await;
    assert!(!anna.preview(&letter, &[]).await.text.contains("already on its way"));
    anna.send(&letter, &[]).await.mail_path();
    let action = format!("{path}/resume{}", stopped.between("/resume", "\""));
    anna.post(&action, &[]).await.expect_all(200, &["or was accepted: 1.", "Send only the others (1)"]);
}
