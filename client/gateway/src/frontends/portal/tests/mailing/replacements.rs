//! Letters that were sent again, and so need no paper.

use super::super::fixture::{ANNA, BEN, Browser, MANAGER, Page, PortalGateway, address};
use super::{Pairs, resume, run_watcher, send, start};
use crate::model::{DeliveryReport, Mail, MailAction, Stage};
use crate::testing::{postgres, unpack_zip};

const OLA: &str = "ola@example.net";

/// Sends a copy to Ola. Returns it, and whether the preview proposed it as a replacement.
async fn send_again(
    portal: &PortalGateway,
    user: &Browser,
    mail: &Mail,
    changes: Pairs<'_>,
    choice: Option<bool>,
) -> (Mail, bool) {
    let draft = user.copy(mail).await;
    let reference = mail.options.reference.as_deref().unwrap_or_default();
    let fields =
        [("to", OLA), ("subject", "New rent"), ("text", "The rent rises."), ("reference", reference)];
    let preview = user.edit(&draft, &[&fields, changes].concat()).await;
    let is_proposed = preview.text.contains("\"yes\" checked");
    let mut form = preview.confirmed().to_vec();
    let [yes, no] = if preview.text.contains("can still be accepted") { ["keep", "no"] } else { ["yes", ""] };
    form.push(("replaces", if choice.unwrap_or(is_proposed) { yes } else { no }));
    let sent = user.post(&format!("{draft}/send"), &form).await;
    let stored = portal.gateway.store.draft(&draft["/drafts/".len()..]).await.unwrap().unwrap();
    assert!(stored.progress.original.is_none());
    (portal.mail_at(&sent.mail_path()).await, is_proposed)
}

async fn is_printed(user: &Browser, path: &str) -> bool {
    unpack_zip(&user.get(&format!("{path}/paper.zip")).await.bytes, 0).contains_key("0001-1_1.pdf")
}

async fn check_replacement(portal: PortalGateway) {
    let anna = portal.log_in(ANNA).await;
    let path = start(&anna, &[BEN], &[]).await;
    let first = send(&portal.gateway, &path, [1]).await.remove(0);
    portal.set_stage(&first, Stage::Undeliverable).await;
    anna.copy(&first).await;
    assert!(is_printed(&anna, &path).await);
    let (second, _) = send_again(&portal, &anna, &first, &[], None).await;
    portal.set_stage(&second, Stage::Withdrawn).await;
    let marked = portal.gateway.store.needing_attention(&[first.clone(), second.clone()]).await.unwrap();
    assert_eq!(marked, std::slice::from_ref(&second.id));
    let (third, _) = send_again(&portal, &anna, &second, &[], None).await;
    portal.set_stage(&third, Stage::Accepted).await;
    assert!(!is_printed(&anna, &path).await);

    let remark = format!("Sent again to {OLA}, mail number {:.16} (Accepted)", third.exchange);
    for page in ["/", &path, &format!("{path}/list.csv"), &format!("/mails/{}", first.exchange)] {
        assert!(!anna.get(page).await.expect(200, &remark).text.contains("You may need"));
    }
    anna.get("/export.csv").await.expect_all(200, &[",Remark\r\n", &format!(",\"{remark}\"\r\n")]);
    for (zip, list, lines) in [("certificates", "mailing.csv", 2), ("certificates", "index.csv", 4)] {
        let files = unpack_zip(&anna.get(&format!("{path}/{zip}.zip")).await.bytes, 0);
        let list = String::from_utf8_lossy(&files[list]);
        assert!(list.contains(&remark) && list.lines().count() == lines, "{list}");
    }
}

#[tokio::test]
async fn a_replaced_letter_names_its_copies() {
    Box::pin(check_replacement(PortalGateway::new().await)).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_letter_is_replaced_on_postgresql() {
    let server = postgres::Server::start();
    Box::pin(check_replacement(PortalGateway::on_postgresql(&server, "copies").await)).await;
}

#[tokio::test]
async fn a_template_still_needs_paper() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let cases: [(Stage, Pairs<'_>, Option<bool>, bool); 8] = [
        (Stage::Undeliverable, &[("text", "Dear Ola")], None, false),
        (Stage::Undeliverable, &[("reference", "Flat 2")], None, false),
        (Stage::Undeliverable, &[("reference", "Flat 2")], Some(true), false),
        (Stage::Refused, &[("to", BEN), ("text", "Once more")], None, true),
        (Stage::Refused, &[], None, false),
        // A page of 0.6.0, which has no checkbox, posts the same form.
        (Stage::Undeliverable, &[], Some(false), true),
        (Stage::Sent, &[], None, false),
        (Stage::Sent, &[], Some(true), false),
    ];
    for case @ (stage, changes, choice, is_proposed) in cases {
        let path = start(&anna, &[BEN], &[]).await;
        let mail = send(&portal.gateway, &path, [1]).await.remove(0);
        portal.set_stage(&mail, stage).await;
        assert_eq!(send_again(&portal, &anna, &mail, changes, choice).await.1, is_proposed, "{case:?}");
        portal.set_stage(&mail, Stage::Refused).await;
        let is_replaced = choice.unwrap_or(is_proposed);
        assert_eq!(is_printed(&anna, &path).await, !is_replaced, "{case:?}");
    }
}

#[tokio::test]
async fn a_partial_copy_counts_for_the_same_recipient() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let fail = "CREATE TRIGGER fail BEFORE INSERT ON mails WHEN NEW.recipient = 'zoe@example.net' \
                BEGIN SELECT RAISE(ABORT, ''); END";
    portal.gateway.store.execute_sql(fail).await;
    for (first, choice, is_replaced) in [(BEN, "yes", true), (BEN, "", false), (OLA, "yes", false)] {
        let path = start(&anna, &[BEN], &[]).await;
        let mail = send(&portal.gateway, &path, [1]).await.remove(0);
        portal.set_stage(&mail, Stage::Refused).await;
        let draft = anna.copy(&mail).await;
        let to = format!("{first}; zoe@example.net");
        let preview = anna.edit(&draft, &[("to", to.as_str()), ("subject", "Rent"), ("text", "Again")]).await;
        let [revision, confirmation] = preview.confirmed();
        anna.post(&format!("{draft}/send"), &[revision, confirmation, ("replaces", choice)]).await;
        assert_eq!(is_printed(&anna, &path).await, !is_replaced, "{first} {choice}");
        let retry = anna.get(&format!("{draft}/preview")).await;
        retry.expect(200, &format!("Already sent to {first}."));
        assert_eq!(retry.text.contains("This replaces"), !is_replaced);
    }
}

#[tokio::test]
async fn hidden_and_erased_copies_are_not_named() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let manager = portal.log_in(MANAGER).await;
    let path = start(&anna, &[BEN], &[]).await;
    let mail = send(&portal.gateway, &path, [1]).await.remove(0);
    portal.set_stage(&mail, Stage::Undeliverable).await;
    send_again(&portal, &manager, &mail, &[], None).await;
    manager.get(&path).await.expect(200, OLA);
    assert!(!anna.get(&path).await.expect(200, "Handled").text.contains(OLA));
    portal.gateway.store.erase(&address(MANAGER)).await.unwrap();
    assert!(!portal.log_in(MANAGER).await.get(&path).await.expect(200, "Handled").text.contains(OLA));
}

#[tokio::test]
async fn a_form_letter_replaces_only_a_bounced_one() {
    let (portal, anna) = PortalGateway::with_anna().await;
    for (stage, is_replaced) in
        [(Stage::Expired, false), (Stage::Refused, false), (Stage::Undeliverable, true)]
    {
        let mail = portal.mail_at(&anna.send(&[("text", "The rent rises.")], &[]).await.mail_path()).await;
        portal.set_stage(&mail, stage).await;
        let (copy, is_proposed) = send_again(&portal, &anna, &mail, &[], None).await;
        assert_eq!(is_proposed, is_replaced);
        // Either way, one of the two still needs attention.
        portal.set_stage(&copy, Stage::Withdrawn).await;
        let marked = portal.gateway.store.needing_attention(&[mail.clone(), copy.clone()]).await.unwrap();
        assert_eq!(marked, [if is_replaced { copy.id } else { mail.id }]);
    }
}

#[tokio::test]
async fn counts_buttons_and_summaries_follow_the_replacement() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let store = &portal.gateway.store;
    let path = start(&anna, &[BEN], &[]).await;
    let first = send(&portal.gateway, &path, [1]).await.remove(0);
    portal.set_stage(&first, Stage::Undeliverable).await;
    assert!(run_watcher(&portal, &path, ANNA, 0).await.contains("Mailing finished"));

    let mut replaced = first;
    for _ in 0..2 {
        let (copy, _) = send_again(&portal, &anna, &replaced, &[], Some(true)).await;
        portal.set_stage(&copy, Stage::Sent).await;
        assert_eq!(run_watcher(&portal, &path, ANNA, 60).await, "");
        let page = anna.post(&format!("{path}/remind"), &[]).await;
        page.expect_all(
            200,
            &["1 reminder is", "<b>1</b> Awaiting", &format!("First sent to {BEN} (Undeliverable)")],
        );
        assert!(store.has_task(&MailAction::Remind { number: 5 }.on(&copy.id)).await.unwrap());

        portal.set_stage(&copy, Stage::Expired).await;
        assert!(run_watcher(&portal, &path, ANNA, 120).await.contains("Mailing finished"));
        let dismiss = format!("{path}/dismiss?seen=1&open=1");
        anna.post(&dismiss, &[]).await.expect(200, "Nothing was marked");
        assert!(is_printed(&anna, &path).await);
        replaced = copy;
    }
    anna.post(&format!("{path}/dismiss?seen=1&open=1"), &[]).await.expect(200, "Handled");
    assert!(!is_printed(&anna, &path).await);
}

#[tokio::test]
async fn a_withdrawal_reaches_a_replacement_and_its_open_original() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let store = &portal.gateway.store;
    let path = start(&anna, &[BEN], &[]).await;
    let first = send(&portal.gateway, &path, [1]).await.remove(0);
    portal.set_stage(&first, Stage::Sent).await;
    let (copy, _) = send_again(&portal, &anna, &first, &[], Some(true)).await;
    portal.set_stage(&copy, Stage::Sent).await;
    anna.post(&format!("{path}/remind"), &[]).await.expect(200, "1 reminder is");
    assert!(!store.has_task(&MailAction::Remind { number: 5 }.on(&first.id)).await.unwrap());
    anna.post(&format!("{path}/withdraw"), &[]).await;
    for mail in [&copy, &first] {
        assert!(!run_watcher(&portal, &path, ANNA, 0).await.contains("Mailing finished"));
        assert!(store.has_task(&MailAction::Withdraw.on(&mail.id)).await.unwrap());
        portal.set_stage(mail, Stage::Withdrawn).await;
    }
    assert!(run_watcher(&portal, &path, ANNA, 0).await.contains("Mailing finished"));
}

#[tokio::test]
async fn continuing_does_not_send_a_replaced_letter() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &[BEN, "ida@example.net"], &[]).await;
    let mails = send(&portal.gateway, &path, 1..=2).await;
    anna.post(&format!("{path}/stop"), &[]).await;
    let preview = anna.get(&format!("{}/preview", anna.copy(&mails[0]).await)).await;
    assert!(!preview.expect(200, "This replaces the mail").text.contains("can still be accepted"));
    send_again(&portal, &anna, &mails[0], &[], Some(true)).await;
    resume(&anna, &path).await;
    for (mail, is_held) in mails.iter().zip([true, false]) {
        assert_eq!(portal.gateway.store.is_held(&mail.id).await.unwrap(), is_held);
    }
}

/// Starts a mailing whose invitation to Ben is delayed, and readdresses a copy to Ola. Returns the mailing's path, the
/// original, and the copy's preview.
async fn readdress_open_letter(portal: &PortalGateway, user: &Browser) -> (String, Mail, Page) {
    let path = start(user, &[BEN], &[]).await;
    let mail = send(&portal.gateway, &path, [1]).await.remove(0);
    portal.set_stage(&mail, Stage::Sent).await;
    portal
        .gateway
        .store
        .add_report(&mail.id, &DeliveryReport::Delayed("451 later".to_owned()), None)
        .await
        .unwrap();
    let fields = [("to", OLA), ("subject", "New rent"), ("text", "The rent rises."), ("reference", "Flat 1")];
    let preview = user.edit(&user.copy(&mail).await, &fields).await;
    (path, mail, preview)
}

async fn choose(user: &Browser, preview: &Page, choice: &str) -> Page {
    let [revision, confirmation] = preview.confirmed();
    user.post(&preview.path.replace("/preview", "/send"), &[revision, confirmation, ("replaces", choice)])
        .await
}

#[tokio::test]
async fn an_open_original_needs_a_choice_and_keeps_its_warning() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let (_, original, preview) = readdress_open_letter(&portal, &anna).await;
    assert!(!preview.expect(200, "can still be accepted and read").text.contains(" checked"));
    for no_choice in ["", "yes"] {
        choose(&anna, &preview, no_choice).await.expect(200, "What should happen to it?");
    }
    assert_eq!(portal.mails_of(ANNA).await.len(), 1);
    choose(&anna, &preview, "keep").await.expect(200, &format!("Replaces the mail to {BEN}"));
    assert!(!portal.gateway.store.has_task(&MailAction::Withdraw.on(&original.id)).await.unwrap());
    anna.get("/?status=attention").await.expect(200, original.exchange.as_str());
    anna.get(&format!("/mails/{}", original.exchange)).await.expect(200, "can still accept and read it");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_original_is_withdrawn_on_request() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    let (path, original, preview) = readdress_open_letter(&portal, &anna).await;
    portal.start_queue();
    // The page reloads until the withdrawal is recorded.
    choose(&anna, &preview, "withdraw").await.expect(200, &format!("{:.16} (Withdrawn)", original.exchange));
    assert!(!anna.get("/?status=attention").await.text.contains(original.exchange.as_str()));
    assert!(!anna.get(&format!("/mails/{}", original.exchange)).await.text.contains("Mark as handled"));
    assert!(!is_printed(&anna, &path).await);
}

#[tokio::test]
async fn an_acceptance_before_the_click_stops_the_replacement() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let (_, original, preview) = readdress_open_letter(&portal, &anna).await;
    portal.set_stage(&original, Stage::Accepted).await;
    choose(&anna, &preview, "withdraw")
        .await
        .expect_all(200, &["Nothing has been sent", "mail that you copied, and can read"]);
    assert_eq!(portal.mails_of(ANNA).await.len(), 1);
    choose(&anna, &preview, "").await.mail_path();
}

#[tokio::test]
async fn an_original_that_was_accepted_during_editing_is_reported_and_can_be_replaced() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let (path, original, preview) = readdress_open_letter(&portal, &anna).await;
    portal.set_stage(&original, Stage::Accepted).await;
    let preview = anna.get(&preview.path).await;
    preview.expect_all(
        200,
        &[&format!("{BEN} has accepted the mail that you copied"), "This replaces the mail"],
    );
    assert!(!preview.text.contains(" checked"));
    let copy_path = choose(&anna, &preview, "yes").await.mail_path();
    portal.set_stage(&portal.mail_at(&copy_path).await, Stage::Expired).await;
    assert!(is_printed(&anna, &path).await);
}

#[tokio::test]
async fn an_acceptance_after_the_replacement_is_reported() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let (path, original, preview) = readdress_open_letter(&portal, &anna).await;
    let copy_path = choose(&anna, &preview, "keep").await.mail_path();
    portal.set_stage(&original, Stage::Accepted).await;
    anna.get("/?status=attention").await.expect(200, original.exchange.as_str());
    for page in [format!("/mails/{}", original.exchange), copy_path.clone()] {
        anna.get(&page).await.expect(200, &format!("{BEN} has accepted the mail that you replaced"));
    }
    // The wrong person's acceptance does not settle the row.
    portal.set_stage(&portal.mail_at(&copy_path).await, Stage::Expired).await;
    assert!(is_printed(&anna, &path).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_notification_of_an_acceptance_names_the_replacement() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    let original = portal.mail_at(&anna.send(&[], &[]).await.mail_path()).await;
    send_again(&portal, &anna, &original, &[], Some(true)).await;
    portal.start_queue();
    portal.accept(BEN).await;
    let text = portal.await_mail(ANNA, "Accepted:").await.body_text(0).unwrap().into_owned();
    assert!(
        text.split_whitespace().collect::<Vec<_>>().join(" ").contains("the mail that you replaced"),
        "{text}"
    );
}
