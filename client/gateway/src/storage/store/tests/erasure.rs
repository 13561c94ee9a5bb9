//! Tests of which data remains after a customer is erased.

use fairpost::Address;

use crate::frontends::api::keys;
use crate::model::{DeliveryReport, Mail};
use crate::storage::store::personal_data_erasure::PersonalData;
use crate::testing::{Provider, files_containing, postgres, send, stored_file};

const ANNA: &str = "anna@example.org";

#[tokio::test]
async fn no_file_names_an_erased_customer() {
    let (_provider, gateway) = Provider::with_gateway().await;
    let mail = gateway.send_to_ben("One").await;
    gateway.store.add_report(&mail.id, &DeliveryReport::Unknown, Some(b"report")).await.unwrap();
    keys::add(gateway.store.database(), &gateway.config, ANNA, "billing").await.unwrap();
    let now = fairpost::now();
    gateway.store.add_request(&format!("{ANNA} key"), "digest", now, now).await.unwrap();
    assert!(!files_containing(&gateway.config.data, ANNA).is_empty());

    gateway.store.erase(&Address::parse("Anna@example.org").unwrap()).await.unwrap();
    for trace in [ANNA, "ben@example.net", mail.exchange.as_str(), "billing"] {
        assert!(files_containing(&gateway.config.data, trace).is_empty(), "{trace}");
    }
    assert!(stored_file(&gateway, &mail.sealed_file()).await.is_none());
    assert!(gateway.store.reports(&mail.id).await.unwrap().is_empty());
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn other_customers_keep_their_evidence() {
    let (provider, server) = (Provider::new(), postgres::Server::start());
    for database in [String::new(), format!("database = '{}'", server.database("erasure").await)] {
        let gateway = provider.gateway_with(&database).await;
        let anna = Address::parse(ANNA).unwrap();
        send(&gateway, ANNA, "bea@example.org", "From Anna").await;
        gateway.customers.replace(&anna).await.unwrap();
        let to_anna = send(&gateway, "bea@example.org", ANNA, "To Anna").await;
        keys::add(gateway.store.database(), &gateway.config, "example.org", "for all").await.unwrap();
        let remaining = PersonalData { mails_of_others: 1, ..PersonalData::default() };
        let before = PersonalData {
            identities: 2,
            sent_mails: 1,
            open_mails: 1,
            received_mails: 1,
            open_received_mails: 1,
            ..remaining
        };
        assert_eq!(gateway.store.personal_data(&anna).await.unwrap(), before);

        gateway.store.erase(&anna).await.unwrap();
        assert_eq!(gateway.store.personal_data(&anna).await.unwrap(), remaining);
        assert!(stored_file(&gateway, &to_anna.sealed_file()).await.is_some());
        assert_eq!(
            gateway.store.mail(&to_anna.id).await.unwrap(),
            Some(Mail { is_link_disabled: true, ..to_anna })
        );
        assert_eq!(gateway.store.database().api_keys().await.unwrap().len(), 1);
    }
}
