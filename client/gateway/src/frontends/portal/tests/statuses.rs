//! Pages, notifications, files and the API say the same of a mail's state and its cause.

use super::filing::{KEEP_EVIDENCE, clean_up_after};
use super::fixture::{ANNA, BEN, Browser, PortalGateway};
use crate::delivery::queue::requests;
use crate::frontends::api;
use crate::model::mail_status::NEVER_SENT_REASON;
use crate::model::own_reasons::OWN_REASONS;
use crate::model::{Mail, Stage};
use crate::testing::postgres;

async fn sent_mail(portal: &PortalGateway, user: &Browser) -> (Mail, String) {
    let path = user.send(&[], &[]).await.mail_path();
    (portal.mail_at(&path).await, path)
}

/// The mail's `stage`, `state` and `cause` in the API.
pub(super) async fn api_status(portal: &PortalGateway, mail: &Mail) -> [String; 3] {
    let (database, config) = (portal.gateway.store.database(), &portal.gateway.config);
    let (_, key) = api::keys::add(database, config, "example.org", "Letters").await.unwrap();
    let client = crate::common::network::http_client().build().unwrap();
    let response =
        client.get(format!("{}/mails/{}", portal.api, mail.id)).bearer_auth(key).send().await.unwrap();
    let json: serde_json::Value = serde_json::from_slice(&response.bytes().await.unwrap()).unwrap();
    ["stage", "state", "cause"].map(|key| json[key].as_str().unwrap_or_default().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unsent_invitation_is_the_providers_fault_everywhere() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    let (mail, path) = sent_mail(&portal, &anna).await;
    portal.gateway.store.mark_undeliverable(&mail.id, NEVER_SENT_REASON).await.unwrap();
    portal.start_queue();
    let notification = portal.await_mail(ANNA, "Undeliverable:").await.body_text(0).unwrap().into_owned();
    for text in [notification, anna.get(&path).await.text] {
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains("The cause lies with our service"), "{text}");
        assert!(!text.contains("Check the address") && !text.contains("server replied"), "{text}");
    }
    assert_eq!(api_status(&portal, &mail).await, ["undeliverable", "undeliverable", "provider"]);
    let german = anna.get(&format!("{path}?lang=de")).await;
    assert!(!german.expect(200, "nicht vor Ablauf der Frist versandt").text.contains(NEVER_SENT_REASON));
}

#[test]
fn each_translated_reason_is_one_that_the_gateway_gives() {
    let sources = [
        include_str!("../../../model/mail_status.rs"),
        include_str!("../../../model/delivery_report.rs"),
        include_str!("../../../delivery/answer/record.rs"),
        include_str!("../../../delivery/queue/delays.rs"),
        include_str!("../../../delivery/queue/deliver.rs"),
        include_str!("../../../storage/store/doubts.rs"),
        include_str!("../../../storage/store/heartbeats.rs"),
    ];
    let catalog = crate::common::i18n::Catalog::open(None, "en").unwrap();
    for (reason, _) in OWN_REASONS {
        assert!(sources.iter().any(|source| source.contains(&format!("\"{reason}\""))), "{reason}");
        let translation = crate::model::own_reasons::translate(catalog.get("de"), &format!("{reason}: 451"));
        assert!(translation.is_some_and(|text| text.ends_with(": 451") && !text.contains(reason)));
    }
}

async fn check_pending_withdrawal(portal: PortalGateway) {
    let anna = portal.log_in(ANNA).await;
    let (mail, _) = sent_mail(&portal, &anna).await;
    portal.set_stage(&mail, Stage::Sent).await;
    assert_eq!(api_status(&portal, &mail).await, ["sent", "sent", ""]);
    requests::withdraw(&portal.gateway.store, &mail, None).await.unwrap();
    assert!(
        !anna.get("/").await.expect(200, "badge withdrawing\">Being withdrawn").text.contains("Deadline")
    );
    anna.get("/export.csv").await.expect(200, ",Being withdrawn,");
    assert_eq!(api_status(&portal, &mail).await, ["sent", "withdrawing", ""]);
}

#[tokio::test]
async fn a_pending_withdrawal_is_listed_as_such() {
    Box::pin(check_pending_withdrawal(PortalGateway::new().await)).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn statuses_are_read_alike_from_postgresql() {
    let server = postgres::Server::start();
    Box::pin(check_pending_withdrawal(PortalGateway::on_postgresql(&server, "statuses").await)).await;
}

#[tokio::test]
async fn an_archived_mail_is_not_to_be_sent_again() {
    let portal = PortalGateway::open(KEEP_EVIDENCE).await;
    let anna = portal.log_in(ANNA).await;
    let (mail, path) = sent_mail(&portal, &anna).await;
    portal.set_stage(&mail, Stage::Expired).await;
    anna.get(&path).await.expect_all(200, &["need to send it again", "Send again"]);
    clean_up_after(&portal.gateway, &mail, 500).await.unwrap();
    let anna = portal.log_in(ANNA).await;
    assert!(!anna.get(&path).await.expect(200, "write a new mail").text.contains("send it again"));
}

#[tokio::test]
async fn an_archived_mail_keeps_its_cause() {
    let portal = PortalGateway::open(KEEP_EVIDENCE).await;
    let (mail, path) = sent_mail(&portal, &portal.log_in(ANNA).await).await;
    portal.gateway.store.mark_undeliverable(&mail.id, NEVER_SENT_REASON).await.unwrap();
    portal.set_stage(&mail, Stage::Undeliverable).await;
    clean_up_after(&portal.gateway, &mail, 500).await.unwrap();
    let anna = portal.log_in(ANNA).await;
    anna.get(&path).await.expect_all(200, &["The cause lies with our service", "write a new mail"]);
}

#[tokio::test]
async fn files_have_the_mail_number_of_the_pages() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let (mail, _) = sent_mail(&portal, &anna).await;
    anna.get("/export.csv").await.expect(200, &format!(",{:.16},", mail.exchange));
}

#[tokio::test]
async fn a_search_without_a_match_says_what_it_takes() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    anna.send(&[("to", &format!("Ben Meierhofer <{BEN}>"))], &[]).await;
    anna.get("/?to=Meierh")
        .await
        .expect_all(200, &["whole words of the name", "Subjects and messages are not"]);
    anna.get("/?to=Meierhofer").await.expect(200, "Termination");
}

#[tokio::test]
async fn the_code_page_stays_when_its_language_is_changed() {
    let portal = PortalGateway::new().await;
    let browser = portal.browser();
    let page = browser.post("/sign-in", &[("address", ANNA), ("next", "/drafts")]).await;
    let link = page.text.split('"').find(|word| word.ends_with("lang=de")).unwrap().replace("&amp;", "&");
    browser.get(&link).await.expect_all(200, &["name=\"code\"", "Anmelden", ANNA, "value=\"/drafts\""]);
    assert!(!portal.browser().get(&link).await.text.contains("name=\"code\""));
}
