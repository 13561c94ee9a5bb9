use fairpost::Span;

use super::fixture::{ANNA, BEN, CLERK, LETTER, PortalGateway};
use crate::model::{SecondFactor, WaivedAuthFactor};
use crate::testing::submit;

#[tokio::test(flavor = "multi_thread")]
async fn double_click_and_reload_send_once() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let elsewhere = anna.via(&portal.open_second(|_| ()).await);
    let (draft, preview) =
        anna.compose(&[("to", "Muster, Ben <ben@example.net>; c@example.net")], &[("a", "b")]).await;
    let (path, form) = (format!("{draft}/send"), preview.revision());
    let (first, second) = tokio::join!(anna.post(&path, &form), elsewhere.post(&path, &form));
    anna.post(&draft, &LETTER).await.expect(422, "already been sent");
    for page in [first, second, anna.post(&path, &form).await] {
        page.expect_all(200, &[BEN, "c@example.net"]);
    }
    assert_eq!(portal.mails_of(ANNA).await.len(), 2);
    anna.send(&[], &[("a", "b")]).await;
    assert_eq!(portal.mails_of(ANNA).await.len(), 3);
}

#[tokio::test]
async fn sending_again_after_a_crash_repeats_nothing() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let store = &portal.gateway.store;
    let (path, _) = anna.compose(&[("to", "a@example.net b@example.net")], &[]).await;
    let (id, preview, send) = (&path["/drafts/".len()..], format!("{path}/preview"), format!("{path}/send"));
    let mut draft = store.draft(id).await.unwrap().unwrap();
    draft.progress.date = fairpost::now().millis() - 60_000;
    store.save_draft_progress(&draft).await.unwrap();
    anna.post(&send, &anna.get(&preview).await.revision()).await;
    assert_eq!(store.draft(id).await.unwrap().unwrap().progress.date, draft.progress.date);

    // As if the gateway had died between storing the second mail and noting that.
    draft.progress.mails = vec![store.draft(id).await.unwrap().unwrap().progress.mails.remove(0)];
    store.execute_sql("UPDATE portal_drafts SET sent = 0, lease = 1").await;
    store.save_draft(&draft, 1).await.unwrap();
    store.save_draft_progress(&draft).await.unwrap();
    let again = anna.get(&preview).await;
    anna.post(&send, &again.expect(200, "Already sent to a@example.net").confirmed())
        .await
        .expect(200, "on its way");
    assert_eq!(portal.mails_of(ANNA).await.len(), 2);
}

#[tokio::test]
async fn only_the_previewed_revision_is_sent() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let (draft, preview) = anna.compose(&[("text", "First version")], &[]).await;
    anna.post(&draft, &[&LETTER[..], &anna.get(&draft).await.revision()].concat()).await;
    anna.post(&format!("{draft}/send"), &preview.revision()).await.expect(200, "has changed");
    assert!(portal.mails_of(ANNA).await.is_empty());
}

#[tokio::test]
async fn errors_name_their_field_and_lose_nothing() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let long = "x".repeat(301);
    for (name, value) in [
        ("to", "ben@example.net; Muster, Carla"),
        ("to", ""),
        ("subject", &long),
        ("last_day", "2020-01-01"),
        ("reminders", "soon"),
        ("reminders", "1, 99"),
        ("passphrase", "abc"),
        ("copy_to", BEN),
    ] {
        let page = anna.preview(&[("factor", "passphrase"), (name, value)], &[("lease.pdf", "%PDF")]).await;
        for expected in [&format!("href=\"#{name}\""), value, "The lease ends.", "lease.pdf"] {
            page.expect(422, expected);
        }
    }
    let draft = anna.get("/new").await.path;
    portal.gateway.store.execute_sql("DROP TABLE portal_drafts").await;
    anna.post(&draft, &LETTER).await.expect(503, "The lease ends.");
}

#[tokio::test]
async fn options_reach_the_preview_and_the_mail() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let day = &fairpost::now().plus(Span::from_seconds(2 * 86_400)).to_string()[..10];
    let options = [("last_day", day), ("reminders", "12h, 1"), ("reference", "2026/17"), ("language", "de")];
    anna.preview(&options, &[]).await.expect_all(200, &["Einschreiben von", "24:00 UTC", "The lease ends."]);
    anna.preview(&[("confirmer", "unknown")], &[]).await.expect(422, "cannot confirm");
    anna.send(&options, &[]).await;
    let mail = portal.mails_of(ANNA).await.remove(0);
    assert_eq!(mail.expires, crate::model::parse_time(day).unwrap().plus(Span::from_seconds(86_400)));
    assert_eq!(mail.options.reminders, ["12h", "1d"].map(|delay| delay.parse().unwrap()));
    assert_eq!((mail.language.as_str(), mail.options.reference.as_deref()), ("de", Some("2026/17")));
    anna.get("/?lang=fr").await;
    anna.get("/drafts").await.expect(200, "Brouillons");
}

#[tokio::test]
async fn a_clerk_needs_no_header_fields() {
    let portal = PortalGateway::new().await;
    portal.log_in(ANNA).await.send(&[], &[]).await;
    let (clerk, desk) = (portal.log_in(CLERK).await, portal.log_in("desk@bank.example").await);
    clerk.preview(&[("to", ANNA)], &[]).await.expect(422, "<select id=\"waive\"");
    let sent = clerk.send(&[("to", ANNA), ("waive", "card")], &[]).await;
    let Some(SecondFactor::Passphrase { passphrase, .. }) =
        portal.mails_of(CLERK).await.remove(0).options.factor
    else {
        panic!("the domain requires a passphrase")
    };
    sent.expect(200, &passphrase);

    assert!(
        submit(&portal.gateway, "desk@bank.example", BEN, include_str!("inputs/no-number.eml"))
            .await
            .is_err()
    );
    desk.preview(&[], &[]).await.expect(422, "href=\"#phone\"");
    desk.send(&[("factor", "sms"), ("phone", "+41 79 123 45 67")], &[]).await.expect(200, "+41791234567");

    let mail = include_str!("inputs/to-customer.eml");
    for (waive, keeps_factor) in [(WaivedAuthFactor::Card, true), (WaivedAuthFactor::Factor, false)] {
        let gateway = portal
            .open_second(|config| config.domains.get_mut("law.example").unwrap().waive = Some(waive))
            .await;
        assert_eq!(submit(&gateway, CLERK, ANNA, mail).await.unwrap().options.factor.is_some(), keeps_factor);
        let own_choice =
            submit(&gateway, CLERK, ANNA, &format!("Fairpost-Passphrase: generate\r\n{mail}")).await;
        assert_eq!(own_choice.is_ok(), keeps_factor);
    }
}

#[tokio::test]
async fn the_keyword_generate_is_no_passphrase() {
    let portal = PortalGateway::new().await;
    portal.log_in(ANNA).await.send(&[("factor", "passphrase"), ("passphrase", "Generate")], &[]).await;
    let factor = portal.mails_of(ANNA).await.remove(0).options.factor;
    assert!(matches!(factor, Some(SecondFactor::Passphrase { is_generated: true, .. })));
}
