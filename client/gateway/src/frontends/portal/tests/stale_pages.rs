//! Requests from pages that are out of date.

use super::fixture::{ANNA, MULTIPART, PortalGateway, multipart};
use crate::model::{DeliveryReport, Stage, TimelineEventKind};

#[tokio::test]
async fn an_older_form_overwrites_nothing() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let (draft, preview) = anna.compose(&[("text", "Pay 1,000.")], &[("a.txt", "a")]).await;
    let (tab, question, stay) =
        (anna.get(&draft).await, anna.get(&format!("{draft}/discard")).await, format!("{draft}?stay=1"));
    let [old] = tab.revision();
    anna.post(&stay, &[old, ("text", "Pay 10,000.")]).await.expect(200, "Pay 10,000.");

    let typed = [old, ("text", "Pay 1,000."), ("reference", "typed later")];
    let remove = format!("{draft}?remove={}", preview.between("/files/", "\""));
    let refused =
        anna.request("POST", &remove, &[MULTIPART], multipart(&typed, &[("b.txt", "b")]).into()).await;
    refused.expect_all(409, &["has changed", "typed later", "attach the files"]);
    assert_eq!(refused.revision(), [old], "submitting that page again must not overwrite either");
    anna.post(&draft, &typed[1..]).await.expect(409, "has changed");
    let discard = format!("{draft}/discard{}", question.between("/discard", "\""));
    anna.post(&discard, &[]).await.expect(200, "out of date");
    anna.get(&draft).await.expect_all(200, &["Pay 10,000.", "a.txt"]);

    let replace = ("replace", refused.between("name=\"replace\" value=\"", "\""));
    anna.post(&stay, &[old, replace, typed[2]]).await.expect(200, "typed later");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_simultaneous_edits_is_refused() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let store = &portal.gateway.store;
    let (draft, _) = anna.compose(&[], &[]).await;
    let stale_draft = store.draft(&draft["/drafts/".len()..]).await.unwrap().unwrap();
    let (tab, path) = (anna.get(&draft).await, format!("{draft}?script=1"));
    let [one, other] = ["One", "Other"].map(|text| [tab.revision()[0], ("text", text)]);
    let (one, other) = tokio::join!(anna.post(&path, &one), anna.post(&path, &other));
    assert_eq!((one.status.min(other.status), one.status.max(other.status)), (200, 409));
    assert!(!store.save_draft(&stale_draft, 9).await.unwrap());
}

#[tokio::test]
async fn an_old_mail_page_hides_no_news() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let store = &portal.gateway.store;
    let path = anna.send(&[], &[]).await.mail_path();
    let mail = portal.mails_of(ANNA).await.remove(0);
    store.add_timeline_entry(&mail.exchange, TimelineEventKind::Reminded, "5").await.unwrap();
    anna.post(&format!("{path}/remind"), &[]).await.expect(200, "The last reminder was sent on");

    store.add_report(&mail.id, &DeliveryReport::Delayed("451 busy".to_owned()), None).await.unwrap();
    let mut page = anna.get(&path).await;
    portal.set_stage(&mail, Stage::Expired).await;
    for expected in ["out of date", "Marked as handled by anna@"] {
        page = anna.post(&format!("{path}/dismiss{}", page.between("/dismiss", "\"")), &[]).await;
        page.expect(200, expected);
    }
}

#[tokio::test]
async fn a_draft_is_deleted_after_a_question_and_its_form_says_so() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let (draft, _) = anna.compose(&[], &[("a.txt", "a")]).await;
    let (tab, discard) = (anna.get(&draft).await, format!("{draft}/discard"));
    let list = anna.get("/drafts").await;
    assert!(!list.expect(200, &format!("href=\"{discard}\"")).text.contains("action=\"/drafts"));
    let question = anna.get(&discard).await;
    question.expect_all(200, &["Delete this draft?", "Termination"]);
    assert_eq!(portal.stored_draft_files(), 1);
    anna.post(&format!("{discard}{}", question.between("/discard", "\"")), &[])
        .await
        .expect(200, "no drafts");

    let (script, typed) = (format!("{draft}?script=1"), [tab.revision()[0], ("text", "typed later")]);
    let refused = anna.post(&script, &typed).await;
    assert!(!refused.expect_all(409, &["deleted with its files", "typed later"]).text.contains("a.txt"));
    assert_eq!(refused.revision(), tab.revision(), "the next autosave must repeat the message");
    anna.post(&script, &[typed[0], typed[1], ("replace", "")]).await;
    anna.get(&draft).await.expect(200, "typed later");
}
