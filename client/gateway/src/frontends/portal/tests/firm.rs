//! Managers, the limit on who may send, and who did what.

use super::fixture::{ANNA, BEN, CLERK, LETTER, MANAGER, PARTNER, PortalGateway, address};
use crate::model::Stage;
use crate::testing::submit;

#[tokio::test]
async fn a_manager_handles_mail_under_her_name() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let manager = portal.log_in(MANAGER).await;
    let path = anna.send(&[("sender_name", "Anna Muster"), ("reference", "KP 114")], &[]).await.mail_path();
    for query in ["", "reference=kp114", "from=Anna@example.org&to=ben"] {
        for list in ["/", "/export.csv", "/certificates.zip"] {
            manager.get(&format!("{list}?{query}")).await.expect(200, "Termination");
        }
    }
    manager.get("/?from=carla@example.org").await.expect(200, "No mail matches");
    manager.preview(&[("from", ANNA)], &[]).await.expect(422, "not permitted");
    assert!(submit(&portal.gateway, MANAGER, BEN, &format!("From: {ANNA}\r\n\r\nText\r\n")).await.is_err());
    let copy = manager.post(&format!("{path}/again"), &[]).await;
    assert!(!copy.expect(200, "The lease ends.").text.to_lowercase().contains("anna"));

    for _ in 0..2 {
        let page = manager.post(&format!("{path}/remind"), &[]).await;
        assert_eq!(page.text.matches(&format!("Reminder requested by {MANAGER}")).count(), 1);
    }
    let mail = portal.mails_of(ANNA).await.remove(0);
    assert!(
        portal.gateway.store.timeline(&mail.exchange).await.unwrap().is_empty(),
        "a request adds no entry to the timeline, which certificates show"
    );
    super::notices::post_to_api(&portal, &format!("/mails/{}/withdraw", mail.id), &serde_json::json!({}))
        .await;
    crate::delivery::support::withdraw(&portal.gateway.store, mail.id.as_str()).await.unwrap();
    portal.set_stage(&mail, Stage::Withdrawn).await;
    anna.get(&path).await.expect_all(200, &["requested by API (key_", "requested by certified.example.org"]);

    let demoted = portal.open_second(|config| {
        config.portal.as_mut().unwrap().domains.get_mut("example.org").unwrap().managers = Default::default();
    });
    assert_eq!(manager.via(&demoted.await).get(&path).await.status, 404);
    // Her session, two drafts, and the reminder.
    assert_eq!(portal.gateway.store.personal_data(&address(MANAGER)).await.unwrap().portal_records, 4);
    portal.gateway.store.erase(&address(MANAGER)).await.unwrap();
    anna.get(&path).await.expect(200, "Reminder requested by a deleted user");
}

#[tokio::test]
async fn only_listed_senders_send_by_any_way() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let manager = portal.log_in(MANAGER).await;
    let (path, (draft, preview)) = (anna.send(&[], &[]).await.mail_path(), manager.compose(&[], &[]).await);
    let limited = portal.open_second(|config| {
        for (domain, sender) in [("example.org", "Carla@example.org"), ("law.example", CLERK)] {
            config.domains.entry(domain.to_owned()).or_default().senders =
                vec![sender.to_owned()].try_into().ok();
        }
    });
    let limited = limited.await;
    let (anna, manager) = (anna.via(&limited), manager.via(&limited));
    assert_eq!(anna.get("/").await.path, "/sign-in");
    anna.post("/sign-in", &[("address", ANNA)]).await.expect(422, "cannot sign in");
    assert!(!manager.get("/").await.expect(200, "Termination").text.contains("/new"));
    manager.get("/new").await.expect(403, "not permitted");
    manager.post(&format!("{path}/again"), &[]).await.expect(403, "not permitted");
    manager.post(&draft, &LETTER).await.expect(422, "not permitted");
    manager.post(&format!("{draft}/send"), &preview.confirmed()).await.expect(200, "not permitted");
    for (user, status) in [(ANNA, Some(550)), (MANAGER, Some(550)), ("carla@example.org", None)] {
        let result = submit(&limited, user, BEN, &format!("From: {user}\r\n\r\nText\r\n")).await;
        assert_eq!(result.err().map(|rejection| rejection.status().code), status, "{user}");
    }
    portal.log_in(CLERK).await.via(&limited).send(&[("from", PARTNER)], &[]).await.expect(200, "on its way");
}

#[tokio::test]
async fn the_start_page_covers_all_her_mailboxes() {
    let portal = PortalGateway::new().await;
    let clerk = portal.log_in(CLERK).await;
    let mail = submit(&portal.gateway, CLERK, BEN, include_str!("inputs/on-behalf.eml")).await.unwrap();
    assert!(!clerk.get("/").await.text.contains("class=\"mark\""));
    portal.set_stage(&mail, Stage::Undeliverable).await;
    clerk
        .get("/")
        .await
        .expect_all(200, &[mail.exchange.as_str(), &format!("{PARTNER}<span class=\"mark\"")]);
    let page = portal.log_in(PARTNER).await.post(&format!("/mails/{}/dismiss", mail.exchange), &[]).await;
    page.expect_all(200, &[&format!("Marked as handled by {PARTNER}"), &format!("<bdi>{CLERK}")]);
}

#[tokio::test]
async fn metadata_cannot_name_who_sent_a_mail() {
    let portal = PortalGateway::new().await;
    let mut mail = serde_json::json!({"from": ANNA, "to": BEN, "subject": "a", "text": "b"});
    mail["metadata"] = serde_json::json!({"sent_by": MANAGER});
    assert_eq!(super::notices::post_to_api(&portal, "/mails", &mail).await.0, 201);
    let (anna, mail) = (portal.log_in(ANNA).await, portal.mails_of(ANNA).await.remove(0));
    for (path, count) in [(format!("/mails/{}", mail.exchange), 2), ("/export.csv".to_owned(), 1)] {
        let page = anna.get(&path).await;
        assert_eq!(
            [MANAGER, "API (key_"].map(|words| page.text.matches(words).count()),
            [0, count],
            "{page:?}"
        );
    }
}

#[tokio::test]
async fn a_reload_changes_access_at_once() {
    let portal = PortalGateway::new().await;
    let reload = async |old: &str, new: &str| {
        let path = portal.directory.join("gateway.toml");
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.contains(old), "{old}");
        std::fs::write(&path, text.replacen(old, new, 1)).unwrap();
        assert!(portal.gateway.reload().await.unwrap().is_empty());
    };
    // All requests go to one router.
    let (browser, carla, newcomer) = (portal.log_in(ANNA).await, "carla@example.org", "nina@new.example");
    let path = browser.send(&[], &[]).await.mail_path();
    reload("[domains.", &format!("[domains.'example.org']\nsenders = ['{carla}']\n[domains.")).await;
    assert!(browser.get(&path).await.path.starts_with("/sign-in"));

    portal.sign_in(&browser, carla).await;
    assert_eq!(browser.get(&path).await.status, 404);
    reload(MANAGER, carla).await;
    browser.get(&path).await.expect(200, "Termination");

    browser.preview(&[("from", PARTNER)], &[]).await.expect(422, "not permitted");
    reload(CLERK, carla).await;
    browser.send(&[("from", PARTNER)], &[]).await.expect(200, "on its way");
    // The mailbox's domain also limits users from other domains.
    reload("factor = ", "senders = []\nfactor = ").await;
    browser.preview(&[("from", PARTNER)], &[]).await.expect(422, "not permitted to send from this address");
    reload("senders = []", &format!("senders = ['{PARTNER}']")).await;
    browser.preview(&[("from", PARTNER)], &[]).await.expect(200, "Send certified mail");

    portal.sign_in(&browser, newcomer).await;
    assert_eq!(browser.get("/").await.path, "/sign-in");
    // With that session, the domain counts as a former customer's.
    portal.gateway.store.database().admit_domain("new.example").await.unwrap();
    std::fs::create_dir(portal.directory.join("customers")).unwrap();
    std::fs::write(portal.directory.join("customers/new.example.toml"), "portal.code = true").unwrap();
    reload("customers = ", "customer_directory = 'customers'\ncustomers = ").await;
    browser.send(&[], &[]).await.expect(200, "on its way");
}
