use super::super::fixture::{ANNA, BEN, CLERK, MANAGER, PARTNER, PortalGateway, address};
use super::{id, prepare, resume, run_watcher, send, start};
use crate::frontends::portal::private_routes;
use crate::model::mailing::RowState;
use crate::model::{AddressOrDomain, MailAction, Stage};

fn routes(path: &str) -> Vec<String> {
    let routes =
        private_routes().into_iter().filter_map(|(route, _)| route.strip_prefix("/mailings/{mailing}"));
    routes.map(|rest| format!("{path}{rest}")).collect()
}

#[tokio::test]
async fn others_reach_nothing_of_a_mailing() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let path = start(&anna, &["carla@example.org", BEN], &[]).await;
    let review = prepare(&anna, &[BEN], &[]).await;
    let paths = [routes(&path), vec![review.path.clone(), format!("{}/1", review.path)]].concat();
    for user in ["carla@example.org", "anna@law.example", "manager@bank.example"] {
        let other = portal.log_in(user).await;
        other.get("/mailings").await.expect(200, "No mailings yet");
        for path in &paths {
            assert_eq!(
                [other.get(path).await.status, other.post(path, &[]).await.status],
                [404; 2],
                "{path}"
            );
        }
    }
    portal.log_in(MANAGER).await.get("/mailings").await.expect_all(200, &[&path, "Waiting to be sent · 2"]);
}

#[tokio::test]
async fn a_manager_handles_all_rows_but_hers() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let store = &portal.gateway.store;
    let manager = portal.log_in(MANAGER).await;
    let path = start(&anna, &[MANAGER, MANAGER, MANAGER, BEN, BEN], &[("factor", "passphrase")]).await;
    let mails = send(&portal.gateway, &path, [1, 2, 4]).await;
    portal.set_stage(&mails[1], Stage::Refused).await;
    portal.set_stage(&mails[2], Stage::Sent).await;
    for route in routes(&path) {
        let pages = [manager.get(&route).await, manager.post(&route, &[]).await];
        assert!(pages.iter().any(|page| page.status == 200), "{route}");
        for secret in ["Flat 1", "Flat 2", "Flat 3", "Rent 2", &mails[0].exchange.as_str()[..16]] {
            assert!(pages.iter().all(|page| !page.text.contains(secret)), "{route}: {secret}");
        }
    }
    for (mail, is_handled) in [(&mails[0], false), (&mails[2], true)] {
        let mail = || mail.id.clone();
        for task in [MailAction::Withdraw.on(&mail()), MailAction::Remind { number: 5 }.on(&mail())] {
            assert_eq!(store.is_queued(&task).await, is_handled, "{task:?}");
        }
    }
    let started = store.mailing(&id(&path)).await.unwrap().unwrap().started_at.millis();
    manager.post(&format!("{path}/resume?seen={started}"), &[]).await;
    let rows = store.mailing_progress(&id(&path)).await.unwrap();
    assert!(rows[2].state == RowState::Waiting && rows[4].state.is_unsent());
    prepare(&anna, &[MANAGER, BEN], &[]).await.expect(200, "can open the other letters");
    assert!(!prepare(&manager, &[MANAGER, ANNA], &[]).await.text.contains("can open the other letters"));
    portal.set_stage(&mails[0], Stage::Accepted).await;
    manager.get(&path).await.expect(200, "Flat 1");
    assert_eq!(manager.get(&start(&anna, &[MANAGER], &[]).await).await.status, 404);
    manager.get(&start(&manager, &[MANAGER], &[]).await).await.expect(200, "Flat 1");
}

#[tokio::test]
async fn sending_ends_with_the_senders_rights() {
    let portal = PortalGateway::new().await;
    let clerk = portal.log_in(CLERK).await;
    let path = start(&clerk, &[BEN; 4], &[("from", PARTNER)]).await;
    let gone = portal.open_second(|config| config.customers = Default::default()).await;
    let unshared = portal.open_second(|config| config.portal.as_mut().unwrap().domains.clear()).await;
    send(&gone, &path, [1]).await;
    send(&unshared, &path, [2]).await;
    send(&portal.gateway, &path, [3]).await;
    for (owner, rows) in
        [(AddressOrDomain::Address(address(ANNA)), 0), (AddressOrDomain::Domain("law.example".into()), 1)]
    {
        assert_eq!(portal.gateway.store.stop_mailings(&owner).await.unwrap(), rows);
    }
    let mails = send(&portal.gateway, &path, 1..=4).await;
    assert_eq!((mails.len(), mails[0].options.sent_by.as_deref()), (1, Some(CLERK)));
    let page = clerk.get(&path).await;
    assert_eq!(page.expect(200, "Your provider stopped").text.matches("no longer permitted").count(), 2);
    portal.set_stage(&mails[0], Stage::Sent).await;
    let summary = run_watcher(&portal, &path, PARTNER, 0).await;
    assert!(
        summary.starts_with("Mailing incomplete") && summary.contains("no longer permitted"),
        "{summary}"
    );
    resume(&clerk, &path).await;
    assert_eq!(send(&portal.gateway, &path, 1..=4).await.len(), 4);
}

#[tokio::test]
async fn no_summary_reaches_a_recipients_mailbox() {
    let portal = PortalGateway::new().await;
    let path = start(&portal.log_in(CLERK).await, &[PARTNER], &[("from", PARTNER), ("waive", "card")]).await;
    portal.set_stage(&send(&portal.gateway, &path, [1]).await[0], Stage::Sent).await;
    // The domain requires passphrases.
    assert!(run_watcher(&portal, &path, CLERK, 0).await.contains("personal passphrase"));
    assert!(portal.mailboxes.mails_to(PARTNER).is_empty());
}

#[tokio::test]
async fn a_new_owner_inherits_no_letter_or_mailing() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let store = &portal.gateway.store;
    let (single, (draft, _)) = (anna.send(&[], &[]).await.mail_path(), anna.compose(&[], &[]).await);
    let path = start(&anna, &[BEN; 2], &[]).await;
    send(&portal.gateway, &path, [1]).await;
    let domain = AddressOrDomain::Domain("example.org".into());
    assert_eq!(store.withdraw_all(&domain, fairpost::Timestamp::EPOCH, false).await.unwrap(), 2);
    assert_eq!(send(&portal.gateway, &path, [2]).await.len(), 1);

    store.close_account("example.org").await.unwrap();
    assert_eq!((anna.get("/").await.path.as_str(), portal.stored_draft_files()), ("/sign-in", 0));
    let namesake = portal.log_in(ANNA).await;
    for path in [single, path, format!("{draft}/preview")] {
        assert_eq!(namesake.get(&path).await.status, 404, "{path}");
    }
    for list in ["/", "/export.csv", "/mailings"] {
        assert!(!namesake.get(list).await.text.contains("Termination"), "{list}");
    }
}
