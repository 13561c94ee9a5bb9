//! How many calls the work on many letters has in flight at each outside service.

use std::sync::Arc;

use axum::http::StatusCode;
use fairpost::pades::testing::TimestampServer;

use super::super::fixture::{ANNA, PortalGateway, address};
use super::{run_rows, send, start, submit};
use crate::admin::export::export;
use crate::common::concurrently::MAX_JOBS;
use crate::delivery::gateway::MAX_CONCURRENT_COPIES;
use crate::model::AddressOrDomain;
use crate::services::pdf_seal::PdfSealer;
use crate::storage::files::Files;
use crate::storage::store::Store;
use crate::testing::slow_service::SlowService;
use crate::testing::{unpack_zip, write_seal};

fn recipients(name: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{name}{number}@example.net")).collect()
}

#[tokio::test]
async fn a_mailing_and_a_letter_query_the_directory_for_eight_recipients_at_once() {
    let directory = SlowService::default();
    let settings = format!("cards.directories.'example.net' = '{}'", directory.serve_not_found().await);
    let portal = PortalGateway::open(&settings).await;
    let anna = portal.log_in(ANNA).await;
    let tenants = recipients("tenant", 1 + 2 * MAX_JOBS);
    let path = start(&anna, &tenants.iter().map(String::as_str).collect::<Vec<_>>(), &[]).await;
    // The review has looked up the first row.
    send(&portal.gateway, &path, [1]).await;
    for (number, total) in [(2, MAX_JOBS), (6, 0), (10, MAX_JOBS), (14, 0)] {
        directory.hold_until(MAX_JOBS);
        run_rows(&portal.gateway, &path, number, MAX_JOBS).await.unwrap();
        assert_eq!(directory.peak_and_total(), (total, total), "row {number}");
        assert_eq!(send(&portal.gateway, &path, [number]).await.len(), number as usize + 3);
    }
    directory.hold_until(MAX_JOBS);
    anna.preview(&[("to", &recipients("owner", 20).join(", "))], &[])
        .await
        .expect(200, "owner19@example.net");
    assert_eq!(directory.peak_and_total(), (MAX_JOBS, 20));
}

#[tokio::test]
async fn mailings_and_letters_run_four_scans_at_once() {
    let scanner = SlowService::default();
    let portal =
        PortalGateway::open(&format!("scanner.address = '{}'", scanner.serve_scanner("tenant").await)).await;
    let (anna, tenants) = (portal.log_in(ANNA).await, recipients("tenant", 2 * MAX_CONCURRENT_COPIES));
    let path = start(&anna, &tenants.iter().map(String::as_str).collect::<Vec<_>>(), &[]).await;
    scanner.hold_until(MAX_CONCURRENT_COPIES);
    run_rows(&portal.gateway, &path, 1, MAX_JOBS).await.unwrap();
    assert_eq!(scanner.peak_and_total(), (MAX_CONCURRENT_COPIES, MAX_CONCURRENT_COPIES));

    scanner.hold_until(usize::MAX);
    let to = format!("first@example.net, {}", tenants.join(", "));
    let fields = [("to", to.as_str())];
    let releasing = async {
        scanner.await_peak(MAX_CONCURRENT_COPIES).await;
        assert_eq!(scanner.peak_and_total(), (MAX_CONCURRENT_COPIES, MAX_CONCURRENT_COPIES));
        scanner.release();
    };
    tokio::join!(Box::pin(anna.send(&fields, &[])), releasing);
}

#[tokio::test]
async fn an_upload_stores_eight_files_at_once() {
    let ((portal, anna), bucket) = (PortalGateway::with_anna().await, SlowService::default());
    let mut gateway = portal.gateway.as_ref().clone();
    let files = Files::in_test_bucket(&bucket.serve(StatusCode::OK).await);
    gateway.store = Store::new(gateway.store.database().clone(), files, gateway.vault.clone());
    let (gateway, draft) = (Arc::new(gateway), anna.get("/new").await.path);
    let names: Vec<_> = (0..=2 * MAX_JOBS).map(|number| format!("{number}.txt")).collect();
    let mut files: Vec<_> = names.iter().map(|name| (name.as_str(), name.as_str())).collect();
    // The files before a refused one are kept.
    files.push(("all.txt", ""));
    bucket.hold_until(MAX_JOBS);
    submit(&anna.via(&gateway), &draft, &[], &files).await;
    assert_eq!(bucket.peak_and_total(), (MAX_JOBS, names.len()));
    let stored = gateway.store.per_recipient_files(draft.rsplit('/').next().unwrap()).await.unwrap();
    assert_eq!(stored.len(), names.len());
}

#[tokio::test]
async fn a_failed_row_is_retried_alone() {
    let (portal, anna) = PortalGateway::with_anna().await;
    let (gateway, tenants) = (&portal.gateway, recipients("tenant", 6));
    let path = start(&anna, &tenants.iter().map(String::as_str).collect::<Vec<_>>(), &[]).await;
    let sent_to =
        async || Vec::from_iter(send(gateway, &path, []).await.iter().map(|mail| mail.recipient.to_string()));
    let trigger = "CREATE TRIGGER fault BEFORE INSERT ON mails \
                   WHEN NEW.recipient IN ('tenant1@example.net', 'tenant2@example.net') \
                   BEGIN SELECT RAISE(ABORT, 'fault'); END";
    gateway.store.execute_sql(trigger).await;
    run_rows(gateway, &path, 1, MAX_JOBS).await.unwrap();
    assert_eq!(sent_to().await, [0, 3].map(|index| tenants[index].clone()));
    gateway.store.execute_sql("DROP TRIGGER fault").await;
    for (number, sent_count) in [(3, 3), (2, 4), (5, 6)] {
        run_rows(gateway, &path, number, MAX_JOBS).await.unwrap();
        assert_eq!(send(gateway, &path, [number]).await.len(), sent_count, "row {number}");
    }
    assert_eq!(sent_to().await, tenants);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_zip_file_and_an_export_wait_for_eight_time_stamps_at_once() {
    let (mut portal, service, stamps) =
        (PortalGateway::new().await, TimestampServer::start().await, SlowService::default());
    portal.start_queue();
    let count = MAX_JOBS + 1;
    for number in 0..count {
        let mail = portal.gateway.send_to_ben(&format!("Notice {number}")).await;
        while portal.gateway.store.posting_proof(&mail.exchange).await.unwrap().is_none() {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    }
    // The queue's gateway has no seal, so it adds no calls.
    let table = write_seal(&portal.directory, &stamps.serve_timestamps(service.url()).await);
    let table = table
        .replace("[seal]", "level = 'B-T'")
        .replace("'seal.", &format!("'{}/seal.", portal.directory.display()));
    let mut gateway = portal.gateway.as_ref().clone();
    gateway.seal = Some(PdfSealer::open(&toml::from_str(&table).unwrap()).unwrap().into());
    let (gateway, anna) = (gateway.into(), portal.log_in(ANNA).await);

    stamps.hold_until(MAX_JOBS);
    let files = unpack_zip(&anna.via(&gateway).get("/certificates.zip").await.bytes, 0);
    assert_eq!((files.len(), stamps.peak_and_total()), (count + 1, (MAX_JOBS, count)), "{:?}", files.keys());
    let index = String::from_utf8_lossy(&files["index.csv"]);
    for (row, mail) in index.lines().skip(1).zip(portal.mails_of(ANNA).await) {
        assert!(row.contains(&mail.subject) && row.contains(&format!("{:.16}.pdf", mail.exchange)), "{row}");
    }

    stamps.hold_until(MAX_JOBS);
    let (owner, directory) = (AddressOrDomain::Address(address(ANNA)), portal.directory.join("export"));
    let summary = Box::pin(export(&gateway, &owner, &Default::default(), true, &directory)).await.unwrap();
    // An open mail has a proof of posting with its letter, and one without.
    assert_eq!((summary.missing_files, stamps.peak_and_total()), (vec![], (MAX_JOBS, 2 * count)));
}
