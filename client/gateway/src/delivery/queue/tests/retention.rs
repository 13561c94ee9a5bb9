//! Tests that no single configuration erases an archive.

use std::sync::Arc;

use super::evidence::days_later;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::cleanup;
use crate::delivery::retention::difference;
use crate::model::MailId;
use crate::model::retention::Setting;
use crate::testing::{Provider, postgres};

const LONG: &str = "keep_days = 200\nevidence = { keep_days = 4000, keep_references = true }";
const SHORT: &str = "evidence.keep_days = 365";

/// Starts a gateway so many days from now, and runs its cleanup.
async fn start_on_day(provider: &Provider, settings: &str, day: u64) -> Arc<Gateway> {
    let gateway = provider.gateway_with(settings).await;
    Box::pin(cleanup::remove_old(&gateway, days_later(day))).await.unwrap();
    gateway
}

/// Adds an archived mail whose deadline was about 500 days ago, and returns its id.
async fn add_archived_mail(gateway: &Gateway) -> String {
    let mail = gateway.send_to_ben("Lease").await;
    let statement = "UPDATE mails SET stage = 'expired', archived = 1, expires = expires - 43200000000";
    gateway.store.execute_sql(statement).await;
    mail.id.to_string()
}

async fn warning(gateway: &Gateway, day: u64) -> String {
    let found = difference(gateway.store.database(), &gateway.config, Setting::EvidenceDays, days_later(day));
    found.await.unwrap().map(|found| found.to_string()).unwrap_or_default()
}

async fn check_periods(database: &str) {
    let provider = Provider::new();
    let id = add_archived_mail(&*start_on_day(&provider, &format!("{database}\n{LONG}"), 0).await).await;
    for (settings, day, in_force, words) in [
        ("", 0, 4000, "stays at 4000"),
        ("", 8, 4000, "stays at 4000"),
        (SHORT, 10, 4000, "evidence of 1 mails"),
        (LONG, 11, 4000, ""),
        (SHORT, 18, 4000, "evidence of 1 mails"),
        (SHORT, 24, 4000, "evidence of 1 mails"),
        (SHORT, 25, 365, ""),
    ] {
        let gateway = start_on_day(&provider, &format!("{database}\n{settings}"), day).await;
        assert_eq!(
            Setting::ALL.map(|setting| gateway.config.retention_in_force(setting)),
            [200, in_force, 1],
            "{day}"
        );
        assert_eq!(gateway.store.mail(&MailId::new(&id)).await.unwrap().is_some(), in_force == 4000, "{day}");
        let message = warning(&gateway, day).await;
        assert!(message.contains(words) && message.is_empty() == words.is_empty(), "{day}: {message}");
    }
}

#[tokio::test]
async fn only_a_week_of_warnings_shortens_retention() {
    check_periods("").await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn retention_is_remembered_alike_in_postgresql() {
    let server = postgres::Server::start();
    check_periods(&format!("database = '{}'", server.address("postgres"))).await;
}

#[tokio::test]
async fn evidence_is_kept_for_ten_years_unless_the_provider_asks_for_less() {
    for (settings, days) in [("", 3653), ("keep_days = 30", 3653), ("keep_days = 5000", 5000), (SHORT, 365)] {
        assert_eq!(start_on_day(&Provider::new(), settings, 0).await.config.evidence_days(), Some(days));
    }
}

#[tokio::test]
async fn a_default_counts_only_when_written_out() {
    let provider = Provider::new();
    start_on_day(&provider, LONG, 0).await.send_to_ben("Lease").await;
    let explicit = "keep_days = 90\nevidence.keep_references = false";
    for (settings, day, days, references) in [("", 0, 200, 1), (explicit, 8, 200, 1), (explicit, 15, 90, 0)] {
        start_on_day(&provider, settings, day).await;
        let config = &provider.gateway().await.config;
        assert_eq!(
            [Setting::ContentDays, Setting::KeepReferences].map(|setting| config.retention_in_force(setting)),
            [days, references]
        );
    }
}

#[tokio::test]
async fn a_released_archive_waits_for_its_period() {
    let provider = Provider::new();
    let old = provider.gateway().await;
    let id = add_archived_mail(&old).await;
    let migration = include_str!("../../../storage/store/migrations/13_retention.sql");
    let statement = &format!("DROP TABLE retention; {}", migration.split_once("\n\n").unwrap().0);
    old.store.execute_sql(statement).await;
    for (settings, days, words) in [("", None, "no period"), (SHORT, None, "1 mails"), (LONG, Some(4000), "")]
    {
        let gateway = start_on_day(&provider, settings, 0).await;
        assert!(
            gateway.store.mail(&MailId::new(&id)).await.unwrap().is_some()
                && warning(&gateway, 0).await.contains(words)
        );
        assert_eq!(gateway.config.evidence_days(), days);
    }
}

#[tokio::test]
async fn a_prolonged_opening_outlasts_its_setting() {
    let week = "evidence.opening_days = 7";
    for (settings, is_kept) in [(week, false), ("evidence.opening_days = 30", true), ("", true)] {
        let provider = Provider::new();
        let first = provider.gateway_with(week).await;
        let mail = first.send_to_ben("Lease").await;
        let statement = "UPDATE mails SET stage = 'withdrawn', decided = created";
        first.store.execute_sql(statement).await;
        start_on_day(&provider, settings, 0).await;
        start_on_day(&provider, week, 20).await;
        assert_eq!(first.store.files().exists(&mail.opening_file()).await.unwrap(), is_kept, "{settings}");
    }
}

#[tokio::test]
async fn an_announced_period_shortens_new_promises() {
    let provider = Provider::new();
    let mail = start_on_day(&provider, "keep_days = 90", 0).await.send_to_ben("Lease").await;
    let days = |gateway: Arc<Gateway>| gateway.config.content_days(&mail);
    assert_eq!(days(provider.gateway().await), 90);
    assert_eq!(days(provider.gateway_with("keep_days = 30").await), 30, "before it is announced");
    assert_eq!(days(start_on_day(&provider, "keep_days = 30", 0).await), 30);
    assert_eq!(days(provider.gateway().await), 30, "on another gateway");
    let until = start_on_day(&provider, "keep_days = 1", 0).await.config.content_kept_until(&mail);
    assert!((days_later(6)..=days_later(7)).contains(&until), "nothing is erased during the week of notice");
    assert_eq!(days(start_on_day(&provider, "keep_days = 90", 0).await), 90);
}
