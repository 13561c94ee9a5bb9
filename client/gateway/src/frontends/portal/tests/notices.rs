//! Copies of the outcome and notices of withdrawal, by the portal, the API and header fields.

use fairpost::delivery_certificate;
use serde_json::{Value, json};

use super::fixture::{ANNA, BEN, PortalGateway};
use crate::frontends::api::keys;
use crate::model::{MailAction, MailId};
use crate::testing::submit;

const COUNSEL: &str = "counsel@example.com";

pub(super) async fn post_to_api(portal: &PortalGateway, path: &str, body: &Value) -> (u16, Value) {
    let key = keys::add(portal.gateway.store.database(), &portal.gateway.config, "example.org", "test")
        .await
        .unwrap()
        .1;
    let request = crate::common::network::http_client()
        .build()
        .unwrap()
        .post(format!("{}{path}", portal.api))
        .bearer_auth(key);
    let response =
        request.header("content-type", "application/json").body(body.to_string()).send().await.unwrap();
    (response.status().as_u16(), serde_json::from_slice(&response.bytes().await.unwrap()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_has_the_content_after_acceptance() {
    let mut portal = PortalGateway::new().await;
    portal.start_queue();
    let (carla, tenant) = ("carla@example.org", "tenant@example.net");
    let text = format!("Fairpost-Copy: {COUNSEL}\r\n{}", include_str!("inputs/with-cc.eml"));
    submit(&portal.gateway, carla, tenant, &text).await.unwrap();
    portal.await_mail(carla, "Sent:").await;
    assert!(portal.mailboxes.mails_to(COUNSEL).is_empty());
    portal.accept(tenant).await;
    let copy = portal.await_mail(COUNSEL, "Accepted: certified mail to tenant@").await;
    assert!(
        delivery_certificate::read(&*copy.attachments().next().unwrap().decoded())
            .unwrap()
            .unwrap()
            .sealed
            .is_some()
    );
    assert_eq!(portal.mails_of(carla).await.len(), 1);

    // An address in the envelope gets a certified mail of its own, whatever the header calls it.
    assert!(submit(&portal.gateway, carla, COUNSEL, &text).await.unwrap().options.copy_to.is_empty());
    portal.await_mail(COUNSEL, "/m/").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_portal_reminds_and_withdraws_with_a_notice() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    portal.start_queue();
    let path = anna.send(&[("copy_to", COUNSEL), ("reference", "114")], &[]).await.mail_path();
    portal.await_mail(ANNA, &format!("https://send.example.org{path}")).await;
    anna.post(&format!("{path}/remind"), &[]).await.expect(200, "reminder is on its way");
    portal.await_mail(BEN, "Reminder").await;
    anna.post(&format!("{path}/withdraw"), &[("notify", "on"), ("reason", "Wrong <b>date")]).await;
    let (notice, copy) =
        (portal.await_mail(BEN, "Wrong <b>date").await, portal.await_mail(COUNSEL, "Withdrawn:").await);
    assert!(notice.body_html(0).unwrap().contains("Wrong &lt;b&gt;date"));
    let own = portal.await_mail(ANNA, "Withdrawn:").await;
    assert_eq!(
        own.attachments().next().unwrap().attachment_name(),
        Some("discloses-letter_certificate.pdf"),
        "without keep_references"
    );
    for mail in [&notice, &copy] {
        assert!(!format!("{:?} {:?}", mail.subject(), mail.body_text(0)).contains("Termination"));
    }
    let embedded =
        delivery_certificate::read(&*copy.attachments().next().unwrap().decoded()).unwrap().unwrap();
    assert!(embedded.sealed.is_none() && embedded.opening.is_none());
    anna.post(&format!("{path}/remind"), &[]).await.expect_all(200, &["no longer possible", "Withdrawn"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_api_notifies_the_recipient_only_on_request() {
    let mut portal = PortalGateway::new().await;
    portal.start_queue();
    let mut new: Value = serde_json::from_str(include_str!("inputs/mail.json")).unwrap();
    new["cc"] = json!(["nobody"]);
    assert_eq!(post_to_api(&portal, "/mails", &new).await.1["field"], "copy_to");
    for (copy, body) in [
        ("first@example.com", json!({"reason": "Internal remark"})),
        (COUNSEL, json!({"notify_recipient": true, "reason": "A correction follows."})),
    ] {
        new["cc"] = json!(copy);
        let (_, mail) = post_to_api(&portal, "/mails", &new).await;
        let id = mail["id"].as_str().unwrap();
        portal.await_mail(ANNA, mail["exchange"].as_str().unwrap()).await;
        assert_eq!(post_to_api(&portal, &format!("/mails/{id}/withdraw"), &body).await.0, 202);
        portal.await_mail(copy, "Withdrawn:").await;
        let is_queued =
            portal.gateway.store.is_queued(&MailAction::NotifyWithdrawal.on(&MailId::new(id))).await;
        assert!(copy == COUNSEL || (!is_queued && portal.mailboxes.mails_to(BEN).len() == 1));
    }
    portal.await_mail(BEN, "A correction follows.").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn notifications_have_the_portals_language() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    portal.start_queue();
    anna.get("/?lang=de").await;
    let path = anna.send(&[("language", "it"), ("copy_to", COUNSEL)], &[]).await.mail_path();
    assert_eq!(portal.await_mail(ANNA, "Termination").await.subject(), Some("Gesendet: Termination"));
    anna.post(&format!("{path}/withdraw"), &[]).await;
    assert!(portal.await_mail(COUNSEL, BEN).await.subject().unwrap().contains("Einschreiben"));
    assert!(portal.await_mail(BEN, "/m/").await.body_text(0).unwrap().contains("raccomandata"));
}

#[tokio::test(flavor = "multi_thread")]
async fn replies_reach_the_sender_except_to_codes() {
    let mut portal = PortalGateway::new().await;
    portal.start_queue();
    for (recipient, field, expected) in
        [(BEN, "", ANNA), ("carl@example.net", "Reply-To: desk@example.org\r\n", "desk@example.org")]
    {
        submit(&portal.gateway, ANNA, recipient, &format!("From: {ANNA}\r\n{field}\r\nText\r\n"))
            .await
            .unwrap();
        portal.accept(recipient).await;
        let notice = portal.await_mail(recipient, "You have accepted").await;
        assert_eq!(notice.reply_to().unwrap().first().unwrap().address(), Some(expected));
        assert!(portal.await_mail(recipient, "Your code").await.reply_to().is_none());
    }
}
