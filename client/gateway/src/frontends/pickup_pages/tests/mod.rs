//! Tests of the pickup pages from a browser's side, with a real store. The cluster is faked by a key that the test
//! holds, and Postfix by a list of mails.

mod accepting;
mod closing;
mod display;
mod downloads;
mod factors;
mod letters;
mod limits;
mod logins;
mod lost_and_late;
mod obstacles;
mod opened_mail;
mod pages;
mod postgresql;
mod reading;
mod wrappers;

use std::collections::HashMap;
use std::io::{Cursor, Read as _};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::{HeaderMap, Method, Request as HttpRequest, StatusCode};
use fairpost::client::{self, Outcome};
use fairpost::seal::{self, Addressee, seal_with_opening};
use fairpost::{Address, Identity, Proof, Protocol, SealedMail, Span, Spool, Timestamp, Verdict};
use fairpost_proto::cluster_config::Parameters;
use fairpost_proto::ids::{ExchangeId, KeyId};
use fairpost_proto::threshold_signing::Message;
use futures::future::BoxFuture;
use tokio::sync::Notify;
use tower::ServiceExt as _;

use super::{Pickup, router};
use crate::delivery::answer::cluster_and_smtp_calls::{
    ClusterAndSmtpClient, ClusterRequestError, RecipientRequest, ReinjectionRoute,
};
use crate::delivery::gateway::Gateway;
use crate::model::custody::MailFile;
use crate::model::{Exchange, MailForPickup, PickupLink};
use crate::services::smtp;
use crate::testing::{GatewayBuilder, Provider, address, write_secret};

const URL: &str = "https://pickup.example.org";
pub(super) const SENDER: &str = "o'neil&anna@example.org";
pub(super) const RECIPIENT: &str = "ben@example.net";
pub(super) const CUSTOMER: &str = "carla@example.org";
pub(super) const MAIL: &str = "From: \"Anna <b>\" <anna@example.org>\r\nTo: ben@example.net\r\nSubject: Notice <script>alert(1)</script>\r\n\
                               Date: Thu, 24 Dec 2026 14:05:00 +0100\r\n\r\nThe flat <b>ends</b> in June. See https://a.example/?b=1&c=2.\r\n";

/// A gateway with a pickup service, and everything that it depends on.
pub(super) struct PickupGateway {
    pub(super) provider: Arc<Provider>,
    pub(super) gateway: Arc<Gateway>,
    pub(super) backend: Arc<FakeBackend>,
    pub(super) sender: Identity,
}

/// A fake cluster that signs with a local key, and a fake Postfix that records submitted mails.
pub(super) struct FakeBackend {
    provider: Arc<Provider>,
    pub(super) verdicts: Mutex<HashMap<ExchangeId, Verdict>>,
    /// The signed requests, each with the key that signed it.
    pub(super) signed_requests: Mutex<Vec<(RecipientRequest, KeyId)>>,
    pub(super) mails: Mutex<Vec<(Address, Vec<u8>)>>,
    pub(super) routes: Mutex<Vec<ReinjectionRoute>>,
    pub(super) state: Mutex<BackendState>,
    /// In [`BackendState::Blocked`], notified when a request arrives. The response then waits for `unblocked`.
    pub(super) arrived: Notify,
    pub(super) unblocked: Notify,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BackendState {
    Healthy,
    /// Neither the cluster nor Postfix can be reached.
    Unreachable,
    /// The cluster decides, but its responses are lost.
    LosesResponses,
    /// Requests wait for `unblocked`.
    Blocked,
    /// Receipts arrive after the deadline, and the cluster has no verdict yet.
    TooLate,
}

impl FakeBackend {
    fn decide(&self, request: RecipientRequest, identity: &Identity, mail: &SealedMail) -> Option<Outcome> {
        let terms = mail.terms();
        // A real cluster requires a certificate from one of its trust anchors, valid until the verdict.
        for at in [fairpost::now(), terms.expires.plus(Span::from_seconds(86_400))] {
            let chain = identity.chain().unwrap();
            chain.verify(self.provider.trust.view().anchors(), terms.recipient.address.as_str(), at).unwrap();
        }
        if request != RecipientRequest::QueryVerdict {
            self.signed_requests.lock().unwrap().push((request, identity.key_id()));
        }
        let mut verdicts = self.verdicts.lock().unwrap();
        let verdict = match request {
            RecipientRequest::Accept => *verdicts.entry(mail.exchange()).or_insert(Verdict::Released),
            RecipientRequest::Decline => *verdicts.entry(mail.exchange()).or_insert(Verdict::Refused),
            RecipientRequest::QueryVerdict => *verdicts.get(&mail.exchange())?,
        };
        let message =
            Message::Verdict { cluster: self.provider.trust.cluster(), verdict, exchange: mail.exchange() };
        Some(Outcome { verdict, token: self.provider.token(&message), evidence: None })
    }
}

impl ClusterAndSmtpClient for Arc<FakeBackend> {
    fn request_verdict<'a>(
        &'a self,
        cluster: &'a str,
        request: RecipientRequest,
        identity: &'a Identity,
        mail: &'a SealedMail,
    ) -> BoxFuture<'a, Result<Option<Outcome>, ClusterRequestError>> {
        Box::pin(async move {
            assert_eq!(cluster, "one");
            let state = *self.state.lock().unwrap();
            let not_reached = || ClusterRequestError::Client(client::Error::NotReached { failures: vec![] });
            match state {
                BackendState::Unreachable => return Err(not_reached()),
                BackendState::TooLate => return Ok(None),
                BackendState::Blocked => {
                    self.arrived.notify_one();
                    self.unblocked.notified().await;
                }
                BackendState::Healthy | BackendState::LosesResponses => {}
            }
            let outcome = self.decide(request, identity, mail);
            if state == BackendState::LosesResponses { Err(not_reached()) } else { Ok(outcome) }
        })
    }

    fn prove<'a>(
        &'a self,
        _: &'a str,
        _: &'a Identity,
        _: &'a SealedMail,
    ) -> BoxFuture<'a, Result<Proof, ClusterRequestError>> {
        Box::pin(async { Err(ClusterRequestError::Client(client::Error::NotReached { failures: vec![] })) })
    }

    fn prove_fraud<'a>(
        &'a self,
        _cluster: &'a str,
        _identity: &'a Identity,
        _mail: &'a SealedMail,
    ) -> BoxFuture<'a, Result<Proof, ClusterRequestError>> {
        unreachable!("no test here seals a fraudulent mail")
    }

    fn send<'a>(
        &'a self,
        route: ReinjectionRoute,
        to: &'a Address,
        mut mail: Spool,
    ) -> BoxFuture<'a, Result<(), smtp::Error>> {
        Box::pin(async move {
            if *self.state.lock().unwrap() == BackendState::Unreachable {
                return Err(smtp::Error::Temporary("nobody is there".to_owned()));
            }
            let mut bytes = Vec::new();
            mail.read_to_end(&mut bytes).unwrap();
            self.routes.lock().unwrap().push(route);
            self.mails.lock().unwrap().push((to.clone(), bytes));
            Ok(())
        })
    }
}

impl PickupGateway {
    pub(super) async fn new() -> Self {
        Self::with_url(URL).await
    }

    /// Also returns a delivery of [`MAIL`], and a browser without a session.
    pub(super) async fn with_pending_mail() -> (Self, MailForPickup, Browser) {
        let pickup = Self::new().await;
        let (delivery, browser) = (pickup.deliver(MAIL).await, pickup.browser().await);
        (pickup, delivery, browser)
    }

    /// Also returns a delivery of `mail`, and the browser that has accepted it.
    pub(super) async fn with_accepted(mail: &str) -> (Self, MailForPickup, Browser) {
        let pickup = Self::new().await;
        let delivery = pickup.deliver(mail).await;
        let browser = pickup.accept(&delivery).await;
        (pickup, delivery, browser)
    }

    /// `url` is the public URL of the pages.
    pub(super) async fn with_url(url: &str) -> Self {
        Self::open(url, "").await
    }

    /// `settings` may name the file `secret`, which contains `s3cret`.
    pub(super) async fn with_settings(settings: &str) -> Self {
        Self::open(URL, settings).await
    }

    async fn open(url: &str, settings: &str) -> Self {
        let parameters = Parameters { shortest_lifetime: Span::from_seconds(1), ..Parameters::default() };
        let provider =
            Arc::new(Provider::with_cas(&[("ca", "ca"), ("pickup-ca", "pickup-ca")], &[], parameters));
        write_secret(&provider.folder.path().join("secret"), "s3cret\n");
        let table = format!("[pickup]\nlisten = '127.0.0.1:0'\nurl = '{url}'\nauthority = 'pickup-ca'");
        let builder = GatewayBuilder::new(provider.folder.path()).customers(&["example.org"]);
        let gateway = builder.open(&format!("{settings}\n{table}")).await;
        let backend = Arc::new(FakeBackend {
            provider: Arc::clone(&provider),
            verdicts: Mutex::default(),
            signed_requests: Mutex::default(),
            mails: Mutex::default(),
            routes: Mutex::default(),
            state: Mutex::new(BackendState::Healthy),
            arrived: Notify::new(),
            unblocked: Notify::new(),
        });
        Self { sender: provider.certified_identity(SENDER), provider, gateway, backend }
    }

    /// Returns a browser connected to a new pickup service. All of these services share one store.
    pub(super) async fn browser(&self) -> Browser {
        let service = Pickup::new(self.gateway.clone(), Box::new(self.backend.clone())).await.unwrap();
        Browser { router: router(service), cookie: None, headers: vec![] }
    }

    /// Seals a mail to the recipient, stores it for pickup, and returns its link.
    pub(super) async fn deliver(&self, mail: impl AsRef<[u8]>) -> MailForPickup {
        self.deliver_with(mail, Span::from_seconds(86_400), fairpost::now()).await
    }

    /// Like [`Self::deliver`], for a mail that is sealed at `now` and can be accepted for `lifetime`.
    pub(super) async fn deliver_with(
        &self,
        mail: impl AsRef<[u8]>,
        lifetime: Span,
        now: Timestamp,
    ) -> MailForPickup {
        let options = seal::Options { protocol: Protocol::Cmp1, lifetime, now: Some(now) };
        let (mut sealed, recipient) = (Vec::new(), address(RECIPIENT));
        let envelope = seal_with_opening(
            &self.sender,
            Addressee::Address(&recipient),
            &self.provider.trust,
            options,
            Cursor::new(mail),
            &mut sealed,
            std::io::sink(),
        );
        self.store_for_pickup(envelope.unwrap(), &sealed).await
    }

    /// Like [`Self::deliver`], for a mail that is sealed to a customer's own keys.
    pub(super) async fn deliver_to_customer(&self, mail: &str) -> MailForPickup {
        let customer = self.gateway.customers.identity(&address(CUSTOMER)).await.unwrap();
        let card = fairpost::Card::parse(&customer.card(fairpost::now()).unwrap()).unwrap();
        let mut sealed = Vec::new();
        let envelope = seal::seal(
            &self.sender,
            &card,
            &self.provider.trust,
            seal::Options::default(),
            Cursor::new(mail),
            &mut sealed,
        );
        self.store_for_pickup(envelope.unwrap(), &sealed).await
    }

    async fn store_for_pickup(&self, envelope: seal::Sealed, sealed: &[u8]) -> MailForPickup {
        let exchange = Exchange::from(envelope.exchange);
        let delivery = MailForPickup {
            link: PickupLink::new(exchange.as_str().chars().rev().take(32).collect::<String>()),
            exchange,
            cluster: "one".to_owned(),
            sender: envelope.terms.sender.address.clone(),
            recipient: envelope.terms.recipient.address.clone(),
            language: "de".to_owned(),
            protocol: envelope.terms.protocol,
            created: envelope.terms.created,
            expires: envelope.terms.expires,
            identity: None,
            verdict: None,
            token: None,
        };
        let store = &self.gateway.store;
        store
            .files()
            .put(&MailFile::Sealed.name(&delivery.exchange), Spool::of(sealed).unwrap())
            .await
            .unwrap();
        assert!(store.add_delivery(&delivery).await.unwrap());
        delivery
    }

    /// Returns the recipient's one-time code from the most recent mail.
    pub(super) fn last_code(&self) -> String {
        let mails = self.backend.mails.lock().unwrap();
        let (_, mail) = mails.last().unwrap();
        let mail = mail_parser::MessageParser::new().parse(mail).unwrap();
        let text = mail.body_text(0).unwrap();
        text.split_whitespace()
            .find(|word| word.len() == 6 && word.bytes().all(|byte| byte.is_ascii_digit()))
            .unwrap()
            .to_owned()
    }

    /// Accepts a mail with a one-time code. Returns the browser whose session may read it.
    pub(super) async fn accept(&self, delivery: &MailForPickup) -> Browser {
        let mut browser = self.browser().await;
        let link = format!("/m/{}", delivery.link.expose_secret());
        assert_eq!(browser.post(&format!("{link}/code"), "").await.status, StatusCode::SEE_OTHER);
        let accepted = browser.post(&format!("{link}/accept"), &format!("code={}", self.last_code())).await;
        assert_eq!(
            (accepted.status, accepted.header("location")),
            (StatusCode::SEE_OTHER, format!("{link}/mail").as_str())
        );
        browser
    }

    pub(super) fn set_backend(&self, state: BackendState) {
        *self.backend.state.lock().unwrap() = state;
    }

    pub(super) fn signed_requests(&self) -> Vec<(RecipientRequest, KeyId)> {
        self.backend.signed_requests.lock().unwrap().clone()
    }
}

/// A test client that requests English, stores one cookie and does not follow redirects.
pub(super) struct Browser {
    pub(super) router: Router,
    pub(super) cookie: Option<String>,
    pub(super) headers: Vec<(&'static str, &'static str)>,
}

/// A response that a [`Browser`] received.
pub(super) struct Page {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) bytes: Bytes,
}

impl Browser {
    pub(super) async fn get(&mut self, path: &str) -> Page {
        self.request(Method::GET, path, "").await
    }

    pub(super) async fn post(&mut self, path: &str, form: &str) -> Page {
        self.request(Method::POST, path, form).await
    }

    pub(super) async fn request(&mut self, method: Method, path: &str, form: &str) -> Page {
        let mut request = HttpRequest::builder().method(method).uri(path).header("accept-language", "en");
        if !form.is_empty() {
            request = request.header("content-type", "application/x-www-form-urlencoded");
        }
        if let Some(cookie) = &self.cookie {
            request = request.header("cookie", cookie.as_bytes());
        }
        let mut request = request.body(Body::from(form.to_owned())).unwrap();
        for (name, value) in &self.headers {
            request.headers_mut().insert(*name, value.parse().unwrap());
        }
        let response = self.router.clone().oneshot(request).await.unwrap();
        let (parts, body) = response.into_parts();
        if let Some(cookie) = parts.headers.get("set-cookie") {
            self.cookie = cookie.to_str().unwrap().split(';').next().map(str::to_owned);
        }
        Page {
            status: parts.status,
            headers: parts.headers,
            bytes: to_bytes(body, usize::MAX).await.unwrap(),
        }
    }
}

impl Page {
    pub(super) fn text(&self) -> &str {
        std::str::from_utf8(&self.bytes).unwrap()
    }

    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }
}
