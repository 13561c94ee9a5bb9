//! Tests that a recipient who is no customer keeps an accepted letter when the provider removes its sender.

use super::evidence::days_later;
use super::fixture::QueueGateway;
use crate::delivery::queue::cleanup;
use crate::delivery::{erasure, support};
use crate::model::reference;
use crate::model::retention::days;

const LETTER: &str = "The lease ends.";

#[tokio::test(flavor = "multi_thread")]
async fn an_accepted_letter_stays_until_the_date_on_its_page() {
    let (mut queue, mail) =
        QueueGateway::with_sent_mail("[domains.'example.org']\nkeep_days = 400", "").await;
    let texts = queue.gateway.brand_and_texts(None, "en").1;
    let promised_date = texts.last_whole_day(fairpost::now(), mail.expires.plus(days(400)));
    assert!(queue.accept(&mail).await.contains(&promised_date));
    queue.advance_minutes(1).await;
    let store = queue.gateway.store.clone();
    assert_eq!(store.personal_data(&mail.sender).await.unwrap().letters_with_recipients, 1);
    store.erase(&mail.sender).await.unwrap();
    assert!(store.mail(&mail.id).await.unwrap().is_none());
    assert!(!store.files().exists(&mail.opening_file()).await.unwrap());

    Box::pin(cleanup::remove_old(&queue.gateway, days_later(399))).await.unwrap();
    let page = queue.accept(&mail).await;
    assert!(page.contains(LETTER) && page.contains(&promised_date), "{page}");
    Box::pin(cleanup::remove_old(&queue.gateway, mail.expires.plus(days(401)))).await.unwrap();
    assert!(store.delivery_by_exchange(&mail.exchange).await.unwrap().is_none());
    assert!(store.orphans().await.unwrap().is_empty() && queue.timeline(&mail).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_letter_keeps_its_second_factor() {
    let (mut queue, mail) = QueueGateway::with_sent_mail("", "Fairpost-Passphrase: harbour\r\n").await;
    assert!(queue.accept(&mail).await.contains(LETTER));
    queue.gateway.store.erase(&mail.sender).await.unwrap();
    assert!(!queue.accept_with_passphrase(&mail, "").await.contains(LETTER));
    assert!(queue.accept(&mail).await.contains(LETTER));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_provider_can_still_erase_the_letter_or_its_recipient() {
    for removes_recipient in [false, true] {
        let (mut queue, mail) = QueueGateway::with_sent_mail("", "").await;
        queue.accept(&mail).await;
        queue.advance_minutes(1).await;
        let (gateway, store) = (&queue.gateway, &queue.gateway.store);
        store.erase(&mail.sender).await.unwrap();
        if removes_recipient {
            store.erase(&mail.recipient).await.unwrap();
        } else {
            let exchange =
                support::show(store, reference::mail_number(&mail.exchange)).await.unwrap().unwrap().exchange;
            Box::pin(erasure::expect_erasable(gateway, &exchange)).await.unwrap();
            Box::pin(erasure::erase(gateway, &exchange)).await.unwrap();
        }
        assert!(store.delivery_by_exchange(&mail.exchange).await.unwrap().is_none());
        assert!(store.orphans().await.unwrap().is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_letter_goes_with_its_sender() {
    let (queue, mail) = QueueGateway::with_sent_mail("", "").await;
    let store = &queue.gateway.store;
    assert_eq!(store.personal_data(&mail.sender).await.unwrap().letters_with_recipients, 0);
    store.erase(&mail.sender).await.unwrap();
    assert!(store.delivery_by_exchange(&mail.exchange).await.unwrap().is_none());
    assert!(store.orphans().await.unwrap().is_empty());
}
