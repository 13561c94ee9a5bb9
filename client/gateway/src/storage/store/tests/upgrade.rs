//! Tests that an upgrade keeps what a release has stored.

use std::process::Command;
use std::time::Duration;

use fairpost::Span;

use crate::config::Config;
use crate::model::Exchange;
use crate::model::custody::Periods;
use crate::storage::encryption_at_rest::StorageCipher;
use crate::storage::store::purge::Occasion;
use crate::storage::store::{Database, Store, schema};

#[tokio::test]
#[ignore = "system, ci: needs xz"]
async fn openings_of_earlier_versions_stay() {
    for version in [6, 10] {
        let directory = tempfile::tempdir().unwrap();
        let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/released/a84b2e0/gateway.tar.xz");
        let unpacked =
            Command::new("tar").args(["--no-same-owner", "-xf", archive]).current_dir(&directory).status();
        assert!(unpacked.unwrap().success());
        let config = Config::read(&directory.path().join("gateway/gateway.toml")).unwrap();
        let database = Database::connect(&config.database(), true, Duration::MAX).await.unwrap();
        schema::migrate(&database, version).await.unwrap();
        database.close().await;

        let vault = StorageCipher::open(&config.keys, &[]).unwrap();
        let store = Store::open(&config.database(), &config.files(), vault).await.unwrap();
        let newest = store.database().newest_mails(None, 1).await.unwrap()[0].created;
        let month_later = newest.plus(Span::from_seconds(30 * 86_400));
        let periods = Periods { opening_days: Some(7), ..Periods::UNLIMITED };
        for exchange in store.files().list("openings").await.unwrap() {
            store
                .purge(
                    &Exchange::new(&exchange),
                    Occasion::Retention { periods, now: month_later, keeps_reference: false },
                )
                .await
                .unwrap();
        }
        assert_eq!(store.files().list("openings").await.unwrap().len(), 5);
        store.probe().await.unwrap();
    }
}

#[tokio::test]
async fn unencrypted_files_do_not_count_as_damaged() {
    let ((_directory, config), mut found) = (crate::testing::released_gateway(), Vec::new());
    let gateway = crate::delivery::gateway::Gateway::open(config).await.unwrap();
    gateway.store.find_unreadable_files(&mut found).await.unwrap();
    assert_eq!(found, [""; 0]);
}
