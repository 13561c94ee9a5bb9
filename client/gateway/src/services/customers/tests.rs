use fairpost::{Card, Span};
use futures::future::try_join_all;

use super::*;
use crate::testing::Provider;

fn anna() -> Address {
    Address::parse("anna@example.org").unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_requests_get_one_identity() {
    let provider = Provider::new();
    let (one, two) = (provider.gateway().await, provider.gateway().await);
    let anna = anna();
    let requests = (0..20).map(|number| {
        let gateway = if number % 2 == 0 { &one } else { &two };
        gateway.customers.identity(&anna)
    });
    let identities = try_join_all(requests).await.unwrap();
    let key = identities[0].key_id();
    assert!(identities.iter().all(|identity| identity.key_id() == key));
    assert_eq!(one.customers.list().await.unwrap().len(), 1);
    // A gateway that starts later loads the same identity.
    assert_eq!(provider.gateway().await.customers.identity(&anna).await.unwrap().key_id(), key);

    let card = Card::parse(&identities[0].card(fairpost::now()).unwrap()).unwrap();
    card.check(&provider.trust, fairpost::now()).unwrap();
    let text = one.customers.stored(&anna).await.unwrap().unwrap().to_secret_text().unwrap();
    assert_eq!(Identity::from_secret_text(&text).unwrap().key_id(), key);
}

#[tokio::test]
async fn a_certificate_is_renewed_ahead_of_its_expiry() {
    let provider = Provider::new();
    let (gateway, anna) = (provider.gateway().await, anna());
    let longest = provider.trust.view().parameters().longest_lifetime;
    let mut now = fairpost::now();
    let (key, sealing_key) = {
        let first = gateway.customers.identity_at(&anna, now).await.unwrap();
        (first.key_id(), first.sealing_key().public())
    };
    let mut expiries = Vec::new();
    for _ in 0..20 {
        let identity = gateway.customers.identity_at(&anna, now).await.unwrap();
        let chain = identity.chain().unwrap();
        chain.verify(provider.trust.view().anchors(), anna.as_str(), now.plus(longest)).unwrap();
        assert!(identity.key_id() == key && identity.sealing_key().public() == sealing_key);
        expiries.push(chain.not_after());
        now = now.plus(Span::from_seconds(100 * 86_400));
    }
    expiries.dedup();
    assert!((3..10).contains(&expiries.len()), "renewed now and then, and not each time: {expiries:?}");
}

#[tokio::test]
async fn non_customers_get_no_identity() {
    let (_provider, gateway) = Provider::with_gateway().await;
    let stranger = Address::parse("ben@example.net").unwrap();
    assert!(gateway.customers.identity(&stranger).await.unwrap_err().to_string().contains("ben@example.net"));
    assert!(gateway.customers.stored(&stranger).await.unwrap().is_none());
}

#[tokio::test]
async fn a_customers_address_is_case_insensitive() {
    let (_provider, gateway) = Provider::with_gateway().await;
    let first = gateway.customers.identity(&anna()).await.unwrap();
    let uppercase = gateway.customers.identity(&Address::parse("ANNA@example.org").unwrap()).await.unwrap();
    assert_eq!((uppercase.address(), uppercase.key_id()), (&anna(), first.key_id()));
    assert_eq!(gateway.customers.list().await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_replaced_identity_serves_its_old_mails() {
    let provider = Provider::new();
    let (running, command) = (provider.gateway().await, provider.gateway().await);
    assert!(command.customers.replace(&anna()).await.unwrap().is_none());
    let old = running.customers.identity(&anna()).await.unwrap().key_id();
    assert_eq!(command.customers.replace(&anna()).await.unwrap().unwrap().key_id(), old);

    // The running gateway has the old one in its cache.
    let new = running.customers.identity(&anna()).await.unwrap().key_id();
    assert_ne!(new, old);
    for key in [old, new] {
        assert_eq!(running.customers.with_key(&anna(), key).await.unwrap().unwrap().key_id(), key);
    }
    let foreign = provider.certified_identity("anna@example.org").key_id();
    assert!(running.customers.with_key(&anna(), foreign).await.unwrap().is_none());
}

#[tokio::test]
async fn new_ca_waits_for_the_clusters() {
    let (old, new, narrow) = (Provider::new(), Provider::new(), Provider::constrained_to(&["example.com"]));
    let before = old.gateway().await.customers.identity(&anna()).await.unwrap();
    for (ca, clusters, is_trusted) in [
        (&new, vec![&old], false),
        (&new, vec![&new, &old], false),
        (&narrow, vec![&narrow], false),
        (&new, vec![&new], true),
    ] {
        let mut config = Config { authority: ca.config("").authority, ..old.config("") };
        config.clusters = clusters.iter().flat_map(|provider| provider.config("").clusters).collect();
        config.clusters[0].name = "first".to_owned();
        let gateway = crate::delivery::gateway::Gateway::open(config).await.unwrap();
        let issuer = &gateway.customers.issuer;
        assert!(issuer.is_from_non_current_ca(&before));
        assert_eq!(issuer.can_switch_ca(&before, &gateway.clusters, fairpost::now()), is_trusted);
        // No server runs that could say whether the certificate was revoked.
        let after = gateway.customers.identity(&anna()).await.unwrap();
        assert_eq!(after.chain().unwrap().certificates(), before.chain().unwrap().certificates());
    }
}

#[tokio::test]
async fn keys_of_a_doubtful_ca_are_not_renewed() {
    let (old, new) = (Provider::new(), Provider::new());
    let before = old.gateway().await.customers.identity(&anna()).await.unwrap();
    // No server runs that could say whether it has removed the old CA.
    let config = Config { authority: new.config("").authority, ..old.config("") };
    let gateway = crate::delivery::gateway::Gateway::open(config).await.unwrap();
    let late = before.chain().unwrap().not_after();
    let after = gateway.customers.identity_at(&anna(), late).await.unwrap();
    assert!(after.key_id() != before.key_id() && after.chain().unwrap().not_after() > late);
    assert!(gateway.customers.with_key(&anna(), before.key_id()).await.unwrap().is_some());
}

#[tokio::test]
async fn replacing_all_keys_can_be_repeated() {
    let provider = Provider::new();
    let (gateway, mut old) = (provider.gateway().await, Vec::new());
    for number in 0..=PAGE_SIZE {
        let address = Address::parse(&format!("user{number}@example.org")).unwrap();
        old.push(gateway.customers.identity(&address).await.unwrap());
    }
    // A CA that covers nobody stands for a run that ends early.
    let narrow = Provider::constrained_to(&["example.com"]);
    let config = Config { authority: narrow.config("").authority, ..provider.config("") };
    let (failing, mut failed) = (crate::delivery::gateway::Gateway::open(config).await.unwrap(), 0);
    assert_eq!(failing.customers.replace_all(|_, _| failed += 1).await.unwrap(), 0);
    assert_eq!(failed, old.len());
    gateway.customers.replace(old[0].address()).await.unwrap();

    let count = gateway.customers.replace_all(|_, error| panic!("{error}")).await.unwrap();
    let mut retired = Vec::new();
    let collect =
        |identity: anyhow::Result<Identity>| identity.map(|identity| retired.push(identity.key_id()));
    gateway.customers.each_retired(collect).await.unwrap();
    assert_eq!((count, retired.len()), (u64::from(PAGE_SIZE) + 1, old.len() + 1));
    for identity in old {
        assert!(retired.contains(&identity.key_id()));
        assert!(!retired.contains(&gateway.customers.identity(identity.address()).await.unwrap().key_id()));
    }
}
