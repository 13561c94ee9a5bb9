//! How many calls the work on many letters has in flight at a key directory and at a time-stamp service.

use fairpost::pades::testing::TimestampServer;

use super::super::fixture::{ANNA, PortalGateway, address};
use super::{send, start};
use crate::admin::export::export;
use crate::common::concurrently::MAX_JOBS;
use crate::model::AddressOrDomain;
use crate::services::pdf_seal::PdfSealer;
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
    for (rows, total) in [(1..=1, 0), (2..=9, MAX_JOBS), (10..=17, MAX_JOBS)] {
        directory.hold_until(MAX_JOBS);
        assert_eq!(send(&portal.gateway, &path, rows.clone()).await.len(), *rows.end() as usize);
        assert_eq!(directory.peak_and_total(), (total, total), "{rows:?}");
    }
    directory.hold_until(MAX_JOBS);
    anna.preview(&[("to", &recipients("owner", 20).join(", "))], &[])
        .await
        .expect(200, "owner19@example.net");
    assert_eq!(directory.peak_and_total(), (MAX_JOBS, 20));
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
    assert_eq!((summary.missing_files, stamps.peak_and_total()), (vec![], (MAX_JOBS, count)));
}
