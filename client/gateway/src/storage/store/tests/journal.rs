//! Tests of how long the journal's entries stay, and that they move between databases.

use fairpost::Address;

use crate::admin::backup;
use crate::delivery::gateway::Gateway;
use crate::model::retention::days;
use crate::services::journal::Action;
use crate::testing::{Provider, postgres};

#[tokio::test]
async fn entries_outlast_an_erasure_and_the_evidence() {
    let provider = Provider::new();
    let (gateway, anna) = (provider.gateway().await, Address::parse("anna@example.org").unwrap());
    let (store, database) = (&gateway.store, gateway.store.database());
    Action::new("customer remove", &anna).record(database).await.unwrap();
    store.erase(&anna).await.unwrap();
    for (later, count) in [(365, 1), (367, 0)] {
        store.remove_old_journal_entries(0, fairpost::now().plus(days(later))).await.unwrap();
        assert_eq!(database.journal(None, None).await.unwrap().len(), count);
    }
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn entries_move_to_postgresql_as_text() {
    let (provider, server) = (Provider::new(), postgres::Server::start());
    let (gateway, directory) = (provider.gateway().await, provider.folder.path().join("backup"));
    let action = Action::new("export", "a\n\0\u{1b}\u{202e}ü").related("b");
    action.record(gateway.store.database()).await.unwrap();
    Box::pin(backup::save(&gateway.config, &directory)).await.unwrap();
    let saved = gateway.store.database().journal(None, None).await.unwrap();
    assert!(saved.iter().any(|entry| entry.target == r"a\n\u{0}\u{1b}\u{202e}ü"), "{saved:?}");

    let config =
        provider.config(&format!("database = '{}'\ndata = 'moved'", server.database("journal").await));
    // The second time, the database has these entries already.
    for restores in 1..=2 {
        Box::pin(backup::restore(&config, &directory)).await.unwrap();
        let moved =
            Gateway::open(config.clone()).await.unwrap().store.database().journal(None, None).await.unwrap();
        assert!(moved.starts_with(&saved) && moved.len() == saved.len() + restores, "{moved:?}");
    }
}
