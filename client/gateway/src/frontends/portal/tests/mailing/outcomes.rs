use fairpost::Span;

use super::super::fixture::{ANNA, BEN, CLERK, PortalGateway};
use super::{id, run_watcher, send, start};
use crate::delivery::mailing::defer_report;
use crate::delivery::queue::cleanup;
use crate::model::mailing::UnsentReason;
use crate::model::{DeliveryReport, Stage};
use crate::testing::unpack_zip;

#[tokio::test(flavor = "multi_thread")]
async fn summaries_replace_the_notifications() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    portal.start_queue();
    let store = &portal.gateway.store;
    let path = start(&anna, &[BEN, "ida@example.net"], &[]).await;
    portal.await_mail(ANNA, "Mailing sent: New rent").await;
    assert_eq!(portal.accept(BEN).await.1.attachments().next().unwrap().decoded()[..], *b"%PDF-Rent 1");
    let mails = send(&portal.gateway, &path, []).await;
    assert_eq!(mails[1].options.recipient_name, "Ida Berg");
    store.add_report(&mails[1].id, &DeliveryReport::Delayed("451 later".to_owned()), None).await.unwrap();
    store.add_report(&mails[1].id, &DeliveryReport::AutoReply, Some(b"Subject: Away\r\n\r\n")).await.unwrap();
    portal.await_mail(ANNA, "Automatic reply").await;
    while store.mailing_progress(&id(&path)).await.unwrap()[1].report_count == 0 {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    anna.post(&format!("{path}/withdraw"), &[("notify", "on"), ("reason", "Wrong sum")]).await;
    portal.await_mail("ida@example.net", "Wrong sum").await;
    let last = portal.await_mail(ANNA, "Mailing finished").await.body_text(0).unwrap().into_owned();
    let end = portal.gateway.config.content_kept_until(&mails[0]);
    let until = portal.gateway.texts.get("en").last_whole_day(fairpost::now(), end);
    for words in ["Accepted: 1", "Withdrawn: 1", "Row 2, ida@example.net", &until, &path] {
        assert!(last.contains(words), "{words}: {last}");
    }
    assert_eq!(portal.mailboxes.mails_to(ANNA).len(), 3);

    // On the last day that the summary has named.
    Box::pin(cleanup::remove_old(&portal.gateway, end)).await.unwrap();
    let files =
        unpack_zip(&portal.log_in(ANNA).await.get(&format!("{path}/certificates.zip")).await.bytes, 0);
    for start in [
        "Flat-1_certificate",
        "certificate-without-content-",
        "confidential-discloses-letters/Flat-2_",
        "mailing.csv",
    ] {
        assert!(files.keys().any(|name| name.starts_with(start)), "{start}: {:?}", files.keys());
    }
    assert_eq!(portal.stored_draft_files(), 0);
}

#[tokio::test]
async fn obstacles_are_told_once_within_an_hour() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN; 3], &[("language", "it")]).await;
    let mails = send(&portal.gateway, &path, 1..=3).await;
    let summary = async |minutes| run_watcher(&portal, &path, ANNA, minutes).await;
    let rows = |text: String| [1, 2, 3].map(|row| text.contains(&format!("Row {row}")));
    let report = DeliveryReport::Delayed("451".to_owned());
    for mail in &mails {
        assert_eq!(summary(0).await, "");
        portal.set_stage(mail, Stage::Sent).await;
    }
    assert!(summary(0).await.starts_with("Mailing sent"));
    portal.set_stage(&mails[0], Stage::Undeliverable).await;
    assert_eq!(summary(1).await, "");
    defer_report(&portal.gateway, &mails[1], &report).await.unwrap();
    assert_eq!(rows(summary(45).await), [true, true, false]);
    assert_eq!(summary(5000).await, "");
    portal.set_stage(&mails[1], Stage::Expired).await;
    portal.set_stage(&mails[2], Stage::Expired).await;
    assert!(summary(5001).await.starts_with("Mailing finished"));
    defer_report(&portal.gateway, &mails[2], &report).await.unwrap();
    assert_eq!(summary(5002).await, "");
    assert_eq!(rows(summary(5046).await), [false, false, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_summary_names_the_providers_withdrawal() {
    let mut portal = PortalGateway::new().await;
    let path = start(&portal.log_in(ANNA).await, &[BEN], &[]).await;
    let mail = send(&portal.gateway, &path, [1]).await.remove(0);
    crate::delivery::support::withdraw(&portal.gateway.store, mail.id.as_str()).await.unwrap();
    portal.start_queue();
    while portal.gateway.store.mailing_progress(&super::id(&path)).await.unwrap()[0].obstacle_count() == 0 {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    run_watcher(&portal, &path, ANNA, 45).await;
    portal.await_mail(ANNA, "Withdrawal requested by the provider").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_kept_openings_each_mail_notifies() {
    let mut portal = PortalGateway::open("evidence.opening_days = 0").await;
    let path = start(&portal.log_in(ANNA).await, &[BEN], &[]).await;
    let mail = send(&portal.gateway, &path, [1]).await.remove(0);
    assert_eq!(mail.options.opening_days, Some(0));
    portal.set_stage(&mail, Stage::Sent).await;
    assert_eq!(run_watcher(&portal, &path, ANNA, 0).await, "");
    portal.start_queue();
    assert!(portal.await_mail(ANNA, "Sent: New rent").await.attachments().next().is_some());
}

#[tokio::test]
async fn only_failed_letters_are_printed() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN; 8], &[]).await;
    let mails = send(&portal.gateway, &path, 1..=7).await;
    for (mail, stage) in mails.iter().zip(Stage::ALL).skip(1) {
        portal.set_stage(mail, Stage::Sent).await;
        portal.set_stage(mail, stage).await;
    }
    anna.get(&path).await.expect_all(200, &["Sent: 6 of 8", "Update the list"]);
    let letter = anna.get(&format!("/mails/{}", mails[1].exchange)).await;
    assert!(!letter.expect(200, "Content kept until").text.contains("class=\"warning\""));
    anna.post(&format!("{path}/stop"), &[])
        .await
        .expect_all(200, &["<b>2</b> Not sent", "<b>1</b> Declined"]);
    assert_eq!(
        anna.get(&format!("{path}?status=expired")).await.expect(200, "Flat 5").text.matches("Flat").count(),
        1
    );
    anna.post(&format!("{path}/dismiss?seen=2"), &[]).await.expect(200, "4 letters were not accepted");
    let later = mails[0].expires.plus(Span::from_seconds(40 * 86_400));
    Box::pin(cleanup::remove_old(&portal.gateway, later)).await.unwrap();

    let anna = portal.log_in(ANNA).await;
    let download = async || unpack_zip(&anna.get(&format!("{path}/paper.zip")).await.bytes, 0);
    let files = download().await;
    let text = |name: &str| String::from_utf8_lossy(&files[name]);
    assert_eq!(files.len(), 4 * 3 + 1, "{:?}", files.keys());
    for row in [4, 5, 6, 7] {
        assert_eq!(text(&format!("000{row}-1_{row}.pdf")), format!("%PDF-Rent {row}"));
        assert!(text(&format!("000{row}-0_Message.txt")).contains("The rent rises."));
    }
    let index = text("index.csv");
    assert_eq!(index.lines().skip(1).map(|line| &line[..1]).collect::<String>(), "1245678");
    assert!(index.matches("Not included").count() == 3 && index.contains("Sending was stopped"), "{index}");
    portal.gateway.store.files().remove(&mails[3].opening_file()).await.unwrap();
    assert!(download().await.contains_key("INCOMPLETE.txt"));
    // One more fails after the download, and a late report comes for a letter that has been posted.
    portal.set_stage(&mails[1], Stage::Expired).await;
    let button = anna.get(&path).await.between("/dismiss", "\"").replace("&amp;", "&");
    for expected in ["Others have failed since", "out of date"] {
        anna.post(&format!("{path}/dismiss{button}"), &[]).await.expect(200, expected);
    }
    assert_eq!(portal.gateway.store.needing_attention(&mails).await.unwrap(), [mails[1].id.clone()]);
    portal
        .gateway
        .store
        .add_report(&mails[4].id, &DeliveryReport::FailedLate("550".to_owned()), None)
        .await
        .unwrap();
    anna.get(&path).await.expect(200, "1 letter was not accepted");
    let files = download().await;
    assert!(files.keys().all(|name| name.starts_with("0002-") || name == "index.csv") && files.len() == 4);
    for list in [files["index.csv"].clone(), anna.get(&format!("{path}/list.csv")).await.bytes] {
        assert_eq!(String::from_utf8(list).unwrap().matches(",Handled\r\n").count(), 4);
    }
    for reason in UnsentReason::ALL {
        assert_ne!(
            portal.gateway.texts.get("en").format(&reason.text_id(), &[("reason", "")]),
            reason.text_id()
        );
    }
}

#[tokio::test]
async fn only_downloaded_letters_are_marked_as_handled() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN; 2], &[]).await;
    let mails = send(&portal.gateway, &path, 1..=2).await;
    for mail in &mails {
        portal.set_stage(mail, Stage::Expired).await;
    }
    assert!(anna.get(&path).await.between("by post", "Mark as handled").contains("/paper.zip"));
    let (download, dismiss) = (format!("{path}/paper.zip"), format!("{path}/dismiss?seen=2"));
    // Like a download that breaks off.
    anna.request("HEAD", &download, &[], "".into()).await;
    anna.post(&dismiss, &[]).await.expect_all(200, &["Nothing was marked", "2 letters were not accepted"]);
    portal.gateway.store.files().remove(&mails[1].opening_file()).await.unwrap();
    assert!(unpack_zip(&anna.get(&download).await.bytes, 0).contains_key("0001-1_1.pdf"));
    anna.post(&dismiss, &[]).await.expect(200, "1 letter was not accepted");
    anna.post(&format!("/mails/{}/dismiss", mails[1].exchange), &[]).await;
    assert!(!anna.get(&path).await.text.contains("by post"));
}

#[tokio::test]
async fn an_empty_sender_name_is_the_firms() {
    let portal =
        PortalGateway::open("provider.name = 'Post'\ndomains.'example.org'.name = 'Harbour Estates'").await;
    let anna = portal.log_in(ANNA).await;
    for (typed, name) in [(" ", "Harbour Estates"), ("Anna", "Anna")] {
        let fields = [("sender_name", typed)];
        let single = portal.mail_at(&anna.send(&fields, &[]).await.mail_path()).await;
        let row = send(&portal.gateway, &start(&anna, &[BEN], &fields).await, [1]).await.remove(0);
        assert_eq!([single.options.sender_name, row.options.sender_name], [name; 2]);
    }
    let by_smtp =
        crate::testing::submit(&portal.gateway, ANNA, BEN, &format!("From: {ANNA}\r\n\r\nText\r\n")).await;
    let of_unnamed_firm = portal.mail_at(&portal.log_in(CLERK).await.send(&[], &[]).await.mail_path()).await;
    assert_eq!([by_smtp.unwrap().options.sender_name, of_unnamed_firm.options.sender_name], [""; 2]);
}
