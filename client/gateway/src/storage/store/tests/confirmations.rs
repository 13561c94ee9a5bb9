//! Tests of the SQL statements for confirmations.

use fairpost::Span;

use crate::testing::{Provider, postgres};

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn first_confirmation_stays_on_sqlite_and_postgresql() {
    let (provider, server) = (Provider::new(), postgres::Server::start());
    for database in [String::new(), format!("database = '{}'", server.database("confirmations").await)] {
        let gateway = provider.gateway_with(&database).await;
        let (store, now) = (&gateway.store, fairpost::now());
        let ends = now.plus(Span::from_seconds(60));
        let link = store.request_confirmation(b"nro", ends).await.unwrap().link;
        for confirmation in [b"first", b"later"] {
            store.store_confirmation(&link, confirmation).await.unwrap();
        }
        store.remove_old_confirmations(now).await.unwrap();
        let again = store.request_confirmation(b"nro", ends).await.unwrap();
        assert_eq!((&again.link, again.confirmation.unwrap()), (&link, b"first".to_vec()));
        assert_eq!(store.confirmation_request(&link, now).await.unwrap().unwrap().nro, b"nro");
        assert!(store.confirmation_request(&link, ends).await.unwrap().is_none());
        store.remove_old_confirmations(ends).await.unwrap();
        assert!(store.confirmation_request(&link, now).await.unwrap().is_none());
    }
}
