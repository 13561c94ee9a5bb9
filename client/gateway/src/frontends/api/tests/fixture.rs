//! Test fixture: a gateway with the API enabled, and a client for it.

use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Method, Request};
use fairpost::{Address, Span};
use serde_json::Value;
use tower::ServiceExt as _;

use super::conformance;
use crate::delivery::gateway::Gateway;
use crate::frontends::api;
use crate::frontends::api::error_response::{self, Problem};
use crate::frontends::api::{keys, openapi};
use crate::model::{Mail, Stage};
use crate::testing::{Provider, stored_mail};

/// The description with which all responses are compared.
static DOCUMENT: LazyLock<Value> = LazyLock::new(openapi::document);

/// A gateway that serves `example.org` and `example.com`.
pub(super) struct ApiGateway {
    pub(super) gateway: Arc<Gateway>,
    pub(super) router: Router,
    /// The secret of an API key for `example.org`.
    pub(super) key: String,
    pub(super) provider: Arc<Provider>,
    /// The end of its `gateway.toml`, for a second gateway.
    settings: String,
}

#[derive(Debug)]
pub(super) struct ApiResponse {
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    pub(super) body: Vec<u8>,
}

impl ApiGateway {
    pub(super) async fn new() -> Self {
        Self::open("").await
    }

    /// Opens a gateway with additional lines in the `[api]` table.
    pub(super) async fn open(settings: &str) -> Self {
        Self::with_database("", settings).await
    }

    /// Like [`Self::open`], with the configuration line `database` to select the database.
    pub(super) async fn with_database(database: &str, settings: &str) -> Self {
        let cards = "[cards]\nask_providers = false";
        let more = format!("{database}\n{cards}\n[api]\nlisten = '127.0.0.1:0'\n{settings}");
        let mut api = Self::of_provider(Arc::new(Provider::new()), more).await;
        api.key = api.create_key("example.org").await;
        api
    }

    /// Opens a second gateway that shares this one's database and files.
    pub(super) async fn open_second(&self) -> Self {
        Self {
            key: self.key.clone(),
            ..Self::of_provider(Arc::clone(&self.provider), self.settings.clone()).await
        }
    }

    /// Like [`Self::open_second`], with additional lines in the `[api]` table.
    pub(super) async fn open_second_with(&self, settings: &str) -> Self {
        let settings = format!("{}\n{settings}", self.settings);
        Self { key: self.key.clone(), ..Self::of_provider(Arc::clone(&self.provider), settings).await }
    }

    async fn of_provider(provider: Arc<Provider>, settings: String) -> Self {
        Self::of_gateway(provider.gateway_with(&settings).await, provider, settings)
    }

    pub(super) fn of_gateway(gateway: Arc<Gateway>, provider: Arc<Provider>, settings: String) -> Self {
        let router = api::router(Arc::clone(&gateway)).unwrap();
        Self { gateway, router, key: String::new(), provider, settings }
    }

    /// Creates an API key for `owner` and returns its secret.
    pub(super) async fn create_key(&self, owner: &str) -> String {
        let database = self.gateway.store.database();
        keys::add(database, &self.gateway.config, owner, "Invoices").await.unwrap().1
    }

    /// Serves the API on a port, and returns its address.
    pub(super) async fn listen(&self) -> std::net::SocketAddr {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(axum::serve(listener, self.router.clone()).into_future());
        address
    }

    pub(super) async fn get(&self, path: &str) -> ApiResponse {
        self.request(Method::GET, path, &[], "").await
    }

    pub(super) async fn post(&self, path: &str, body: &Value) -> ApiResponse {
        self.request(Method::POST, path, &[("content-type", "application/json")], body.to_string()).await
    }

    /// Submits a raw message to Ben.
    pub(super) async fn post_raw(&self, message: impl Into<Body>) -> ApiResponse {
        let headers = [("content-type", "message/rfc822")];
        self.request(Method::POST, "/v1/mails?to=ben@example.net", &headers, message).await
    }

    /// Sends a request with the fixture's API key, unless `headers` contains another one.
    pub(super) async fn request(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> ApiResponse {
        let mut request = Request::builder().method(method.clone()).uri(path);
        if !headers.iter().any(|(name, _)| *name == "authorization") {
            request = request.header("authorization", format!("Bearer {}", self.key));
        }
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let response = self.router.clone().oneshot(request.body(body.into()).unwrap()).await.unwrap();
        let (parts, body) = response.into_parts();
        let body = to_bytes(body, usize::MAX).await.unwrap().to_vec();
        let response = ApiResponse { status: parts.status.as_u16(), headers: parts.headers, body };
        conformance::expect_described(&DOCUMENT, &method, path, &response);
        super::retries::expect_right_advice(&response);
        response
    }

    /// Stores a mail at `stage`, sealed `second` seconds after a fixed base time.
    pub(super) async fn add_mail(&self, sender: &str, stage: Stage, second: u64) -> Mail {
        let base = stored_mail(&hex::encode(rand::random::<[u8; 16]>()));
        let [created, expires] =
            [base.created, base.expires].map(|time| time.plus(Span::from_seconds(second)));
        let mail = Mail { sender: Address::parse(sender).unwrap(), created, expires, stage, ..base };
        assert!(self.gateway.store.add_mail(&mail, &[]).await.unwrap());
        mail
    }
}

impl ApiResponse {
    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }

    pub(super) fn text(&self, field: &str) -> String {
        self.json()[field].as_str().unwrap_or_else(|| panic!("{field} in {}", self.json())).to_owned()
    }

    /// Returns the HTTP status and the error code of a problem response.
    pub(super) fn problem(&self) -> (u16, String) {
        assert_eq!(self.headers["content-type"], error_response::MEDIA_TYPE, "{self:?}");
        let problem: Problem = serde_json::from_slice(&self.body).unwrap();
        assert_eq!(problem.status, self.status);
        assert!(problem.detail.len() > 20, "{problem:?}");
        (self.status, problem.code.name().to_owned())
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }
}
