use std::sync::Arc;

use axum::Router;
use axum::http::{Request, StatusCode};
use axum::response::Redirect;
use axum::routing::get;
use fairpost::{Card, Identity};
use tokio::net::TcpListener;
use tower::ServiceExt as _;

use super::*;
use crate::config::Config;
use crate::delivery::certify_mail::find_card;
use crate::testing::{Provider, address};

/// A gateway that asks at this address for the cards of `example.net`.
async fn with_directory_at(provider: &Provider, listener: &TcpListener) -> Arc<Gateway> {
    let directory_address = listener.local_addr().unwrap();
    let line = format!("cards.directories = {{ 'Example.net' = 'http://{directory_address}' }}");
    provider.gateway_with(&line).await
}

/// Like [`with_directory_at`], and serves `routes` there.
async fn with_directory(provider: &Provider, routes: Router) -> Arc<Gateway> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let gateway = with_directory_at(provider, &listener).await;
    tokio::spawn(async move { axum::serve(listener, routes).await });
    gateway
}

#[tokio::test]
async fn providers_find_each_others_cards() {
    let provider = Provider::new();
    let config =
        Config { customers: vec!["example.net".to_owned()].into(), ..provider.config("data = 'other'") };
    let other = Gateway::open(config).await.unwrap();
    let ben = other.customers.identity(&address("ben@example.net")).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let gateway = with_directory_at(&provider, &listener).await;
    let server = tokio::spawn(serve(Arc::clone(&other), listener));

    for spelling in ["ben@example.net", "Ben@example.net"] {
        let card = find_card(&gateway, &address(spelling)).await.unwrap().unwrap();
        assert_eq!((card.address(), card.key_id()), (ben.address(), ben.key_id()));
    }
    assert!(find_card(&gateway, &address("carol@example.net")).await.unwrap().is_none());

    // Cached responses outlive the directory, but a new lookup fails.
    other.stop();
    server.await.unwrap().unwrap();
    assert!(find_card(&gateway, &address("ben@example.net")).await.unwrap().is_some());
    assert!(find_card(&gateway, &address("carol@example.net")).await.unwrap().is_none());
    let error = find_card(&gateway, &address("dave@example.net")).await.unwrap_err().to_string();
    assert!(error.contains("the card directory of example.net does not answer"), "{error}");
}

#[tokio::test]
async fn customers_write_to_each_other_with_cards() {
    let (_provider, gateway) = Provider::with_gateway().await;
    let carol = address("carol@example.com");
    assert!(find_card(&gateway, &carol).await.unwrap().is_none());
    gateway.customers.identity(&carol).await.unwrap();
    let card = find_card(&gateway, &carol).await.unwrap().unwrap();
    assert_eq!(card.key_id(), gateway.customers.identity(&carol).await.unwrap().key_id());
}

#[tokio::test]
async fn cards_in_the_folder_count() {
    let provider = Provider::new();
    let folder = provider.folder.path().join("cards");
    std::fs::create_dir(&folder).unwrap();
    let ben = provider.certified_identity("ben@example.net");
    let text = ben.card(fairpost::now()).unwrap().replace('\n', "\r\n");
    std::fs::write(folder.join("Ben's card.txt"), format!("\u{feff}Hello,\r\n{text}")).unwrap();
    std::fs::write(folder.join("notes"), "no card").unwrap();
    let gateway = provider.gateway().await;
    let found = find_card(&gateway, &address("Ben@example.net")).await.unwrap().unwrap();
    assert_eq!(found.key_id(), ben.key_id());
}

#[tokio::test]
async fn providers_need_not_be_asked() {
    let provider = Provider::new();
    let gateway = provider.gateway_with("cards.ask_providers = false").await;
    assert!(find_card(&gateway, &address("ben@example.net")).await.unwrap().is_none());
}

#[tokio::test]
async fn a_card_from_an_untrusted_ca_is_ignored() {
    let (provider, stranger) = (Provider::new(), Provider::new());
    let card = stranger.certified_identity("ben@example.net").card(fairpost::now()).unwrap();
    let routes = Router::new().fallback(get(move || async move { card }));
    let gateway = with_directory(&provider, routes).await;
    assert!(find_card(&gateway, &address("ben@example.net")).await.unwrap().is_none());
}

#[tokio::test]
async fn an_invalid_directory_response_is_rejected() {
    let provider = Provider::new();
    let others: Identity = provider.certified_identity("carol@example.net");
    let card = others.card(fairpost::now()).unwrap();
    let card_elsewhere = card.clone();
    for (routes, words) in [
        (Router::new().fallback(get(|| async { StatusCode::INTERNAL_SERVER_ERROR })), "500"),
        (Router::new().fallback(get(|| async { "Welcome!" })), "the card"),
        (
            Router::new().fallback(get(move || async { card })),
            "the key directory returned the card (public key) of another address, carol@example.net",
        ),
        (Router::new().fallback(get(|| async { "x".repeat(1024 * 1024) })), "more than 65536 bytes"),
        (
            Router::new()
                .route("/card", get(move || async { card_elsewhere }))
                .fallback(get(|| async { Redirect::to("/card") })),
            "303",
        ),
    ] {
        let gateway = with_directory(&provider, routes).await;
        for _ in 0..2 {
            let error = find_card(&gateway, &address("ben@example.net")).await.unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
    }
}

#[tokio::test]
async fn the_directory_has_customers_with_identities() {
    let (_provider, gateway) = Provider::with_gateway().await;
    let anna = gateway.customers.identity(&address("anna@example.org")).await.unwrap();
    let look_up = |address: &str, query: &str| {
        let uri = format!("{PATH}/{}{query}", address_hash(&Address::parse(address).unwrap()));
        let request = Request::builder().uri(uri).body(axum::body::Body::empty()).unwrap();
        router(Arc::clone(&gateway)).oneshot(request)
    };
    for query in ["?l=anna", "?l=Anna", "", "?l=anna&later=1"] {
        let response = look_up("Anna@example.org", query).await.unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        assert_eq!(response.headers()["cache-control"], "public, max-age=3600");
        let text = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        assert_eq!(Card::parse(std::str::from_utf8(&text).unwrap()).unwrap().key_id(), anna.key_id());
    }
    assert_eq!(look_up("ben@example.org", "?l=ben").await.unwrap().status(), StatusCode::NOT_FOUND);
    // A lookup creates no identity.
    assert_eq!(gateway.customers.list().await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_mailbox_has_a_card_when_asked_for() {
    let provider = Provider::new();
    std::fs::write(provider.folder.path().join("mailboxes"), "ben@example.com example.com/ben/\n").unwrap();
    let config = provider.config("[directory]\nlisten = '127.0.0.1:0'\nmailboxes = 'mailboxes'");
    let gateway = Gateway::open(config).await.unwrap();
    for (address, status) in
        [("Ben@example.com", StatusCode::OK), ("carol@example.com", StatusCode::NOT_FOUND)]
    {
        let address = Address::parse(address).unwrap();
        let local = address.as_str().split('@').next().unwrap();
        let uri = format!("{PATH}/{}?l={local}", address_hash(&address));
        let request = Request::builder().uri(uri).body(axum::body::Body::empty()).unwrap();
        let response = router(Arc::clone(&gateway)).oneshot(request).await.unwrap();
        assert_eq!(response.status(), status, "{address}");
    }
    let customers = gateway.customers.list().await.unwrap();
    assert_eq!(
        customers.iter().map(|(customer, _)| customer.address.as_str()).collect::<Vec<_>>(),
        ["ben@example.com"]
    );
}
