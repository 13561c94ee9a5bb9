//! A mail's page states only what has happened, and the search finds what the pages show.

use fairpost::Span;

use super::fixture::{ANNA, BEN, CLERK, PARTNER, PortalGateway};
use crate::model::{Stage, TimelineEventKind};

#[tokio::test]
async fn a_copy_keeps_the_length_of_the_period() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let mail =
        portal.mail_at(&anna.send(&[("last_day", ""), ("reminders", "")], &[]).await.mail_path()).await;
    anna.get(&anna.copy(&mail).await).await.expect(200, "name=\"last_day\" type=\"date\" value=\"\"");

    let day =
        |days: u64| format!("{:.10}", fairpost::now().plus(Span::from_seconds(days * 86_400)).to_string());
    let sent = anna.send(&[("last_day", &day(20)), ("reminders", "10")], &[]).await;
    let mail = portal.mail_at(&sent.mail_path()).await;
    let week = 7 * 86_400_000;
    let backdate = format!("UPDATE mails SET created = created - {week}, expires = expires - {week}");
    portal.gateway.store.execute_sql(&backdate).await;
    let form = anna.get(&anna.copy(&mail).await).await;
    form.expect_all(200, &[&format!("type=\"date\" value=\"{}\"", day(20)), "value=\"10\""]);
}

#[tokio::test]
async fn only_a_withdrawn_mail_shows_the_reason() {
    let (portal, anna) = PortalGateway::with_anna().await;
    for stage in [Stage::Withdrawn, Stage::Accepted] {
        let path = anna.send(&[], &[]).await.mail_path();
        let (mail, store) = (portal.mail_at(&path).await, &portal.gateway.store);
        store.set_withdrawal_notice(&mail.id, "Wrong date").await.unwrap();
        portal.set_stage(&mail, stage).await;
        assert_eq!(anna.get(&path).await.text.contains("Wrong date"), stage == Stage::Withdrawn);
    }
}

#[tokio::test]
async fn a_failed_notice_of_withdrawal_is_shown() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let path = anna.send(&[], &[]).await.mail_path();
    let (mail, store) = (portal.mail_at(&path).await, &portal.gateway.store);
    portal.set_stage(&mail, Stage::Withdrawn).await;
    assert!(!anna.get(&path).await.text.contains("did not reach"));
    store.add_timeline_entry(&mail.exchange, TimelineEventKind::WithdrawalNoticeFailed, "550").await.unwrap();
    anna.get(&path).await.expect(200, "the notice did not reach the recipient");
}

#[tokio::test]
async fn the_banner_names_the_cause_of_a_bounce() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let store = &portal.gateway.store;
    for (reply, advice) in [
        ("550 5.1.1 unknown user", "Check the address"),
        ("552 5.2.2 over quota", "mailbox is full"),
        ("554 5.7.1 rejected as spam", "refused the invitation"),
    ] {
        let path = anna.send(&[], &[]).await.mail_path();
        portal.set_stage(&portal.mail_at(&path).await, Stage::Undeliverable).await;
        store.execute_sql(&format!("UPDATE mails SET bounce = '{reply}'")).await;
        anna.get(&path).await.expect(200, advice);
    }
}

#[tokio::test]
async fn the_start_page_searches_and_exports_all_mailboxes() {
    let portal = PortalGateway::new().await;
    let clerk = portal.log_in(CLERK).await;
    clerk.send(&[("subject", "Own letter")], &[]).await;
    clerk.send(&[("from", PARTNER), ("subject", "Shared letter")], &[]).await;
    for path in ["/", "/export.csv", "/certificates.zip"] {
        clerk.get(&format!("{path}?to={BEN}")).await.expect_all(200, &["Own letter", "Shared letter"]);
        let own = clerk.get(&format!("{path}?mailbox={CLERK}")).await;
        assert!(!own.expect(200, "Own letter").text.contains("Shared letter"));
    }
}

#[tokio::test]
async fn the_search_ignores_accents_and_reads_international_domains() {
    let (portal, anna) = PortalGateway::with_anna().await;
    anna.send(&[("to", "José García-Müller <j@example.net>"), ("subject", "First")], &[]).await;
    anna.send(&[("to", "Ana Nunez <info@müller.example>"), ("subject", "Second")], &[]).await;
    assert_eq!(portal.mails_of(ANNA).await.len(), 2);
    for (search, expected) in [
        ("Garcia", [true, false]),
        ("jose GARCÍA", [true, false]),
        ("Mueller", [true, false]),
        ("Muller", [true, false]),
        ("Núñez", [false, true]),
        ("MÜLLER.example", [false, true]),
        ("info@müller", [false, true]),
        ("Müller", [true, true]),
        ("Gracia", [false, false]),
    ] {
        let query = url::form_urlencoded::Serializer::new(String::new()).append_pair("to", search).finish();
        let page = anna.get(&format!("/?{query}")).await;
        assert_eq!(["First", "Second"].map(|subject| page.text.contains(subject)), expected, "{search}");
    }
}
