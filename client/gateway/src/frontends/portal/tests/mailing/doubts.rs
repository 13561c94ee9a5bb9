//! Each question and warning of the review, with a table that needs none.

use super::super::fixture::{ANNA, BEN, CLERK, PARTNER, PortalGateway};
use super::{prepare, press_send, run_watcher, send, start, submit};
use crate::model::Stage;

#[tokio::test]
async fn the_clerk_chooses_between_addresses_and_numbers() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let table = "Owner;E-mail;Mobile caretaker;Mobile\no@example.net;a@example.net;+41790000000;+41791111111\n\
                 p@example.net;b@example.net;+41790000000;+41792222222";
    let review =
        submit(&anna, &anna.get("/new").await.path, &[("table", table), ("factor", "sms")], &[]).await;
    review.expect_all(422, &["addresses: A, B.", "numbers: C, D."]);
    press_send(&anna, &review).await.expect(422, "2 problems");
    let review = anna.post(&review.path, &[review.revision()[0], ("address", "1"), ("phone", "")]).await;
    review.expect(422, "1 problem ");
    let review = anna.post(&review.path, &[review.revision()[0], ("address", "1"), ("phone", "2")]).await;
    review.expect(200, "all their codes: 2, 3.");
    let review = anna.post(&review.path, &[review.revision()[0], ("address", "1"), ("phone", "3")]).await;
    assert!(!review.expect(200, "Send 2 letters").text.contains("all their codes"));
    prepare(&anna, &["a@example.net\t41795551020"], &[("factor", "sms")])
        .await
        .expect(422, "format the column as text");
}

#[tokio::test]
async fn mixed_up_and_equal_files_get_a_warning() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    for (names, contents, warning) in [
        (["Berg 00400.pdf", "Roth_00401.pdf"], ["A", "B"], None),
        (["Berg 2026.pdf", "Roth 400.pdf"], ["A", "B"], None),
        (["Berg 00401.pdf", "Roth00400.pdf"], ["A", "B"], Some("not their own: 2, 3.")),
        (["Berg 00400.pdf", "Roth 00401.pdf"], ["A", "A"], Some("the same content")),
    ] {
        let table = format!(
            "E-mail;Reference;File\na@example.net;00400;{}\nb@example.net;00401;{}",
            names[0], names[1]
        );
        let contents = contents.map(|text| format!("%PDF-{text}"));
        let files = [(names[0], &*contents[0]), (names[1], &contents[1])];
        let draft = anna.get("/new").await.path;
        let review = submit(&anna, &draft, &[("table", &table)], &files).await;
        let warnings =
            review.expect(200, warning.unwrap_or_default()).text.matches("class=\"warning\"").count();
        assert_eq!(warnings, usize::from(warning.is_some()), "{review:?}");
        let preview = anna.get(&format!("{}/2", review.path)).await;
        let file =
            anna.get(&format!("{draft}/files/{}", preview.between("/files/", "\" target=\"_blank\""))).await;
        assert_eq!(file.headers["content-type"], "application/pdf");
        assert!(file.headers["content-disposition"].to_str().unwrap().starts_with("inline;"));
    }
}

#[tokio::test]
async fn a_colleagues_letters_and_bounces_are_named() {
    let portal = PortalGateway::new().await;
    let (recipients, from) =
        ([BEN, "ida@example.net", "urs@example.net", "eva@example.net"], [("from", PARTNER)]);
    let partner = portal.log_in(PARTNER).await;
    assert!(!prepare(&partner, &recipients, &from).await.text.contains("class=\"warning\""));
    let path = start(&portal.log_in(CLERK).await, &recipients[..3], &from).await;
    portal.set_stage(&send(&portal.gateway, &path, 1..=2).await[1], Stage::Undeliverable).await;
    let review = prepare(&partner, &recipients, &from).await;
    review.expect_all(200, &["or was accepted: 1, 3.", "A colleague already started"]);
    assert_eq!(review.expect(200, "The last mail to ida@").text.matches("The last mail to").count(), 1);
}

#[tokio::test]
async fn placeholders_and_shared_spreadsheets_get_a_warning() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let table = ("table", "E-mail;Name;New rent\nben@example.net;Ben;900");
    for (field, text, file, warning) in [
        ("text", "Name and new rent [1] are «final» {} (Name).", "all.txt", ""),
        ("text", "Dear {{Name}}, pay «New_rent».", "all.txt", "this: {{Name}}, «New_rent»."),
        ("text", "Pay [ NEW RENT ] to {{IBAN}}.", "all.txt", "this: [ NEW RENT ], {{IBAN}}."),
        ("subject", "For <<name>>", "all.txt", "this: &lt;&lt;name&gt;&gt;."),
        ("text", "Hello", "all tenants.XLSX", "the spreadsheet “all tenants.XLSX”"),
        ("text", "Hello", "all.csv", "the spreadsheet “all.csv”"),
        ("text", "Hello", "all.pdf", "unable to open them: all.pdf"),
    ] {
        let review =
            submit(&anna, &anna.get("/new").await.path, &[table, (field, text)], &[(file, "a")]).await;
        let count = review.expect(200, warning).text.matches("class=\"warning\"").count();
        assert_eq!(count, usize::from(!warning.is_empty()), "{review:?}");
        review.expect(200, if field == "text" { text } else { "The rent rises." });
    }
}

#[tokio::test]
async fn unreadable_files_are_named_before_and_after() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let files = [("1.pdf", "%PDF-"), ("2.pdf", "<html>Error"), ("3.rpmsg", "a"), ("4.xlsx", "b")];
    let table = files.map(|(name, _)| format!("{BEN};{name};Flat {name:.1}\n")).concat();
    let review = submit(&anna, &anna.get("/new").await.path, &[("table", &table)], &files).await;
    assert_eq!(review.text.matches("class=\"warning\"").count(), 2, "{review:?}");
    let path = press_send(&anna, &review).await.path;
    for mail in send(&portal.gateway, &path, 1..=4).await {
        portal.set_stage(&mail, Stage::Sent).await;
    }
    let list = anna.get(&format!("{path}/list.csv")).await;
    for text in
        [review.text, anna.get(&path).await.text, list.text, run_watcher(&portal, &path, ANNA, 0).await]
    {
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains("open them: 2.pdf") && text.contains("rights-protected"), "{text}");
    }
}
