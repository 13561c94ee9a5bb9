use fairpost::Span;

use super::super::fixture::{ANNA, BEN, CLERK, PARTNER, PortalGateway, address};
use super::{attachments, id, resume, run_row, send, start};
use crate::admin::backup;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::cleanup;
use crate::model::{MailingAction, Stage};
use crate::storage::encryption_at_rest::generate_key;
use crate::storage::store::portal_drafts::draft_file_name;
use crate::testing::{files_containing, postgres};

/// The numbers of mailings, of their rows, and of their files, which include their records.
async fn stored_counts(portal: &PortalGateway) -> [usize; 3] {
    let pool = portal.gateway.store.database().pool();
    let count =
        async |query: &str| sqlx::query(sqlx::AssertSqlSafe(query)).fetch_all(&*pool).await.unwrap().len();
    [
        count("SELECT id FROM mailings").await,
        count("SELECT number FROM mailing_rows").await,
        portal.stored_draft_files(),
    ]
}

async fn check_deletion(portal: PortalGateway) {
    let anna = portal.log_in(ANNA).await;
    let path = start(&anna, &[BEN; 2], &[]).await;
    let mail = send(&portal.gateway, &path, [1]).await.remove(0);
    for stage in [Stage::Sent, Stage::Expired] {
        portal.set_stage(&mail, stage).await;
    }
    anna.post(&format!("{path}/stop"), &[]).await;
    assert!(super::run_watcher(&portal, &path, ANNA, 0).await.starts_with("Mailing finished"));
    // The mail's pending notification holds it for a year. The next cleanup then deletes the mailing.
    for (days, remaining) in [(29, [1, 2, 4]), (31, [1, 2, 0]), (600, [1, 1, 0]), (600, [0, 0, 0])] {
        let then = fairpost::now().plus(Span::from_seconds(days * 86_400));
        Box::pin(cleanup::remove_old(&portal.gateway, then)).await.unwrap();
        assert_eq!(stored_counts(&portal).await, remaining, "{days}");
    }

    let store = &portal.gateway.store;
    for erased in [&[CLERK, PARTNER][..], &[PARTNER]] {
        let path = start(&portal.log_in(CLERK).await, &[BEN; 2], &[("from", PARTNER)]).await;
        send(&portal.gateway, &path, [1]).await;
        for user in erased {
            assert!(store.personal_data(&address(user)).await.unwrap().portal_records > 0);
            store.erase(&address(user)).await.unwrap();
            assert_eq!(store.personal_data(&address(user)).await.unwrap(), Default::default());
            assert!(store.waiting_row(&id(&path), 0).await.unwrap().is_none());
            assert_eq!(stored_counts(&portal).await, if *user == CLERK { [1, 2, 0] } else { [0; 3] });
        }
    }
}

#[tokio::test]
async fn retention_and_erasure_leave_nothing() {
    Box::pin(check_deletion(PortalGateway::new().await)).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn mailings_are_deleted_alike_on_postgresql() {
    let server = postgres::Server::start();
    Box::pin(check_deletion(PortalGateway::on_postgresql(&server, "gone").await)).await;
}

#[tokio::test]
async fn a_restored_mailing_waits_for_its_author() {
    let mut portal = PortalGateway::new().await;
    let path = start(&portal.log_in(ANNA).await, &[BEN; 2], &[]).await;
    send(&portal.gateway, &path, [1]).await;
    let directory = portal.directory.join("backup");
    Box::pin(backup::save(&portal.gateway.config, &directory)).await.unwrap();
    for secret in ["New rent", "rent rises", "Ida Berg", "Flat 2", "spare.pdf", "Rent 2"] {
        assert!(files_containing(&directory, secret).is_empty(), "{secret}");
    }
    let key = portal.directory.join("gateway.key");
    std::fs::write(&key, format!("{}\n{}", *generate_key().0, std::fs::read_to_string(&key).unwrap()))
        .unwrap();
    let mut config = portal.gateway.config.as_ref().clone();
    config.data = portal.directory.join("restored");
    Box::pin(backup::restore(&config, &directory)).await.unwrap();
    portal.gateway = Box::pin(Gateway::open(config)).await.unwrap();

    assert_eq!(send(&portal.gateway, &path, 1..=2).await.len(), 1);
    let anna = portal.log_in(ANNA).await;
    anna.get(&path).await.expect(200, "restored from a backup");
    resume(&anna, &path).await;
    let mails = send(&portal.gateway, &path, 1..=2).await;
    assert_eq!(attachments(&portal.gateway, &mails[1]).await, ["Rent 2", "Rules"]);
}

#[tokio::test]
async fn a_failing_row_holds_up_no_other() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let store = &portal.gateway.store;
    let path = start(&anna, &[BEN; 5], &[]).await;
    send(&portal.gateway, &path, [1]).await;
    let lost = draft_file_name(&store.waiting_row(&id(&path), 2).await.unwrap().unwrap().content.files[0].id);
    store.files().remove(&lost).await.unwrap();
    let mut unreadable = Vec::new();
    store.find_unreadable_files(&mut unreadable).await.unwrap();
    assert_eq!(unreadable, [lost]);
    send(&portal.gateway, &path, [2]).await;

    // An unmounted share loses nothing, but a row does not wait for it forever.
    let [files, moved] = ["data/files", "away"].map(|name| portal.directory.join(name));
    std::fs::rename(&files, &moved).unwrap();
    assert!(run_row(&portal.gateway, &path, 3).await.is_err());
    let start = store.mailing(&id(&path)).await.unwrap().unwrap().started_at.millis();
    assert!(store.is_queued(&MailingAction::SendRow { start, number: 4 }.on(&id(&path))).await);
    store.record_row_failure(&id(&path), 4, fairpost::Timestamp::EPOCH).await.unwrap();
    send(&portal.gateway, &path, [4]).await;
    std::fs::rename(&moved, &files).unwrap();
    assert_eq!(send(&portal.gateway, &path, 1..=5).await.len(), 3);
    anna.get(&path).await.expect_all(200, &["file is no longer available", "technical fault"]);
}
