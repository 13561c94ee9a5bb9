//! A gateway with a portal, an in-process cluster and mailboxes, and a client that keeps cookies.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request};
use fairpost_fixtures::mock_cluster::{Behaviour, MockCluster};
use mail_parser::{Message, MessageParser};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tower::ServiceExt as _;

use crate::admin::demo::mailboxes::Mailboxes;
use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue;
use crate::frontends::{api, pickup_pages, portal};
use crate::model::{AddressOrDomain, Exchange, Mail, MailAction, Stage, TaskOutcome};
pub(super) use crate::testing::address;
use crate::testing::{GatewayBuilder, postgres};

pub(super) const ANNA: &str = "anna@example.org";
pub(super) const BEN: &str = "ben@example.net";
pub(super) const CLERK: &str = "clerk@law.example";
pub(super) const MANAGER: &str = "manager@example.org";
pub(super) const PARTNER: &str = "partner@law.example";
pub(super) const LETTER: [(&str, &str); 3] =
    [("to", BEN), ("subject", "Termination"), ("text", "The lease ends.")];
pub(super) const MULTIPART: (&str, &str) = ("content-type", "multipart/form-data; boundary=next");
pub(super) const MAX_BYTES: usize = 300_000;

const CUSTOMERS: [&str; 3] = ["example.org", "law.example", "bank.example"];

pub(super) struct PortalGateway {
    pub(super) gateway: Arc<Gateway>,
    pub(super) mailboxes: Arc<Mailboxes>,
    pub(super) directory: PathBuf,
    pub(super) api: String,
    servers: JoinSet<()>,
    pub(super) cluster: Arc<MockCluster>,
}

impl PortalGateway {
    pub(super) async fn new() -> Self {
        Box::pin(Self::open("")).await
    }

    /// Also returns a browser in which Anna is signed in.
    pub(super) async fn with_anna() -> (Self, Browser) {
        let portal = Self::new().await;
        let anna = portal.log_in(ANNA).await;
        (portal, anna)
    }

    pub(super) async fn on_postgresql(server: &postgres::Server, database: &str) -> Self {
        Box::pin(Self::open(&format!("database = '{}'", server.database(database).await))).await
    }

    /// `settings` are top-level or dotted keys of `gateway.toml`.
    pub(super) async fn open(settings: &str) -> Self {
        let cluster = MockCluster::new();
        let (mut servers, directory) = (cluster.serve([Behaviour::Honest; 4]), cluster.write_files());
        let listen = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
        let listeners = [listen().await, listen().await, listen().await];
        let [smtp, pickup, api] = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
        let settings = format!(
            "{settings}
            relay.address = '{smtp}'
            cards.ask_providers = false
            pickup = {{ listen = '{pickup}', url = 'http://{pickup}', authority = 'ca' }}
            api.listen = '{api}'
            sms.url = 'http://{api}/sms'
            {}
            [portal]
            listen = '127.0.0.1:0'
            url = 'https://send.example.org'
            max_bytes = {MAX_BYTES}
            domains.'example.org'.code = true
            domains.'example.org'.managers = ['{MANAGER}']
            domains.'bank.example'.code = true
            domains.'bank.example'.managers = ['manager@bank.example']
            domains.'law.example' = {{ code = true, mailboxes.'{PARTNER}' = ['{CLERK}'] }}",
            include_str!("inputs/domains.toml")
        );
        let gateway = GatewayBuilder::new(&directory).customers(&CUSTOMERS).open(&settings).await;
        let (mailboxes, [smtp, pickup, api_listener]) = (Arc::new(Mailboxes::new()), listeners);
        servers.spawn(Arc::clone(&mailboxes).serve(smtp));
        let pages = Box::pin(pickup_pages::serve(Arc::clone(&gateway), pickup));
        let api_server = Box::pin(api::serve(Arc::clone(&gateway), api_listener));
        servers.spawn(async { _ = tokio::try_join!(pages, api_server).unwrap() });
        Self { gateway, mailboxes, directory, api: format!("http://{api}/v1"), servers, cluster }
    }

    pub(super) fn start_queue(&mut self) {
        self.servers.spawn(queue::work(Arc::clone(&self.gateway), || ()));
    }

    /// Another gateway on the same database.
    pub(super) async fn open_second(&self, change: impl FnOnce(&mut Config)) -> Arc<Gateway> {
        let mut config = self.gateway.config.as_ref().clone();
        change(&mut config);
        Box::pin(Gateway::open(config)).await.unwrap()
    }

    /// A browser without a session.
    pub(super) fn browser(&self) -> Browser {
        Browser { router: portal::router(Arc::clone(&self.gateway)).unwrap(), cookies: Mutex::default() }
    }

    pub(super) async fn log_in(&self, user: &str) -> Browser {
        let browser = self.browser();
        self.sign_in(&browser, user).await;
        browser
    }

    pub(super) async fn sign_in(&self, browser: &Browser, user: &str) {
        let settings = self.gateway.config.portal.as_ref().unwrap();
        browser
            .set_cookie(&portal::open_for_demo(&self.gateway.store, settings, address(user)).await.unwrap());
    }

    /// The sender's mails, the newest first.
    pub(super) async fn mails_of(&self, sender: &str) -> Vec<Mail> {
        let owner = AddressOrDomain::Address(address(sender));
        self.gateway.store.mails_of(&owner, &Default::default(), None, 1000).await.unwrap()
    }

    pub(super) async fn mail_at(&self, path: &str) -> Mail {
        self.gateway.store.mail_by_exchange(&Exchange::new(&path["/mails/".len()..])).await.unwrap().unwrap()
    }

    /// Moves a mail to this stage without the cluster, and so without a proof.
    pub(super) async fn set_stage(&self, mail: &Mail, stage: Stage) {
        let task = MailAction::Follow.on(&mail.id);
        self.gateway.store.complete(&task, &TaskOutcome::Reached { stage, at: None }).await.unwrap();
    }

    /// Waits for a mail whose subject or text has these words.
    pub(super) async fn await_mail(&self, recipient: &str, words: &str) -> Message<'static> {
        let find = |bytes: &[u8]| {
            let mail = MessageParser::new().parse(bytes)?.into_owned();
            (mail.subject()?.contains(words) || mail.body_text(0)?.contains(words)).then_some(mail)
        };
        let mail =
            tokio::time::timeout(Duration::from_secs(120), self.mailboxes.wait_for_mail(recipient, 0, find));
        mail.await.unwrap_or_else(|_| panic!("timed out awaiting a mail to {recipient} with {words:?}"))
    }

    /// Accepts the recipient's mail on the pickup pages. Returns the session's cookie, and the mail.
    pub(super) async fn accept(&self, recipient: &str) -> (String, Message<'static>) {
        let client = crate::common::network::http_client()
            .redirect(reqwest::redirect::Policy::none())
            .build()
            .unwrap();
        let invitation = self.await_mail(recipient, "/m/").await.body_text(0).unwrap().into_owned();
        let link = invitation.split_whitespace().find(|word| word.contains("/m/")).unwrap();
        client.post(format!("{link}/code")).send().await.unwrap();
        let code = code_in(&self.await_mail(recipient, "Your code").await);
        let accepted = client.post(format!("{link}/accept")).form(&[("code", code)]).send().await.unwrap();
        let cookie = accepted.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap().to_owned();
        let download =
            client.get(format!("{link}/mail/whole")).header("cookie", &cookie).send().await.unwrap();
        (cookie, MessageParser::new().parse(&download.bytes().await.unwrap()[..]).unwrap().into_owned())
    }

    pub(super) fn stored_draft_files(&self) -> usize {
        std::fs::read_dir(self.directory.join("data/files/drafts")).map_or(0, Iterator::count)
    }
}

pub(super) fn code_in(mail: &Message<'_>) -> String {
    mail.body_text(0).unwrap().lines().next().unwrap().split_once(':').unwrap().1.to_owned()
}

pub(super) struct Browser {
    router: Router,
    cookies: Mutex<BTreeMap<String, String>>,
}

pub(super) struct Page {
    pub(super) status: u16,
    /// After all redirects.
    pub(super) path: String,
    pub(super) headers: HeaderMap,
    /// The body as text, without the HTML `<head>`.
    pub(super) text: String,
    pub(super) bytes: Vec<u8>,
}

impl std::fmt::Debug for Page {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at {}: {}", self.status, self.path, self.text)
    }
}

impl Page {
    /// The path of the mail that was just sent.
    pub(super) fn mail_path(&self) -> String {
        self.path.strip_suffix("?done=sent").unwrap_or_else(|| panic!("{self:?}")).to_owned()
    }

    pub(super) fn between(&self, before: &str, after: &str) -> &str {
        self.text
            .split_once(before)
            .unwrap_or_else(|| panic!("{before}: {self:?}"))
            .1
            .split(after)
            .next()
            .unwrap()
    }

    pub(super) fn revision(&self) -> [(&str, &str); 1] {
        [("revision", self.between("name=\"revision\" value=\"", "\""))]
    }

    /// The box that confirms the page's questions, ticked.
    pub(super) fn confirmation(&self) -> (&str, &str) {
        let value =
            self.text.split_once("name=\"confirmed\" value=\"").and_then(|(_, rest)| rest.split('"').next());
        ("confirmed", value.unwrap_or_default())
    }

    /// A preview's form, with its questions confirmed.
    pub(super) fn confirmed(&self) -> [(&str, &str); 2] {
        [self.revision()[0], self.confirmation()]
    }

    #[track_caller]
    pub(super) fn expect_all(&self, status: u16, texts: &[&str]) -> &Self {
        for words in texts {
            self.expect(status, words);
        }
        self
    }

    #[track_caller]
    pub(super) fn expect(&self, status: u16, words: &str) -> &Self {
        assert!(self.status == status && self.text.contains(words), "expected {status}, {words:?}: {self:?}");
        self
    }
}

impl Browser {
    /// A browser with the same cookies, whose requests go to this gateway.
    pub(super) fn via(&self, gateway: &Arc<Gateway>) -> Self {
        let cookies = Mutex::new(self.cookies.lock().unwrap().clone());
        Self { router: portal::router(Arc::clone(gateway)).unwrap(), cookies }
    }

    pub(super) fn set_cookie(&self, cookie: &str) {
        let (name, value) = cookie.split(';').next().unwrap().split_once('=').unwrap();
        self.cookies.lock().unwrap().insert(name.to_owned(), value.to_owned());
    }

    pub(super) async fn request(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Body,
    ) -> Page {
        let (mut path, mut first_request) = (path.to_owned(), Some((method, headers, body)));
        loop {
            let (method, headers, body) = first_request.take().unwrap_or(("GET", &[], Body::empty()));
            let cookies: String = self
                .cookies
                .lock()
                .unwrap()
                .iter()
                .map(|(name, value)| format!("{name}={value}; "))
                .collect();
            let request = Request::builder().method(method).uri(&path).header("cookie", cookies);
            let request =
                headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
            let (parts, body) =
                self.router.clone().oneshot(request.body(body).unwrap()).await.unwrap().into_parts();
            // A refresh with a URL only clears the cache, and leaves the page as it is.
            let reloads = parts.headers.get("refresh").is_some_and(|value| !value.as_bytes().contains(&b';'));
            parts
                .headers
                .get_all("set-cookie")
                .iter()
                .for_each(|cookie| self.set_cookie(cookie.to_str().unwrap()));
            if let Some(location) = parts.headers.get("location") {
                path = location.to_str().unwrap().to_owned();
            } else if reloads {
                tokio::time::sleep(Duration::from_millis(50)).await;
            } else {
                let bytes = to_bytes(body, usize::MAX).await.unwrap().to_vec();
                let text = String::from_utf8_lossy(&bytes).into_owned();
                let text = text.split_once("</head>").map_or(text.as_str(), |(_, body)| body).to_owned();
                return Page { status: parts.status.as_u16(), path, headers: parts.headers, text, bytes };
            }
        }
    }

    pub(super) async fn get(&self, path: &str) -> Page {
        self.request("GET", path, &[], Body::empty()).await
    }

    pub(super) async fn post(&self, path: &str, fields: &[(&str, &str)]) -> Page {
        let body = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        self.request("POST", path, &[], body.into()).await
    }

    /// Submits a new draft of [`LETTER`] with these changes. Returns its path, and the preview or the errors.
    pub(super) async fn compose(&self, changes: &[(&str, &str)], files: &[(&str, &str)]) -> (String, Page) {
        let (draft, body) = (self.get("/new").await.path, multipart(&[&LETTER, changes].concat(), files));
        let page = self.request("POST", &draft, &[MULTIPART], body.into()).await;
        (draft, page)
    }

    pub(super) async fn preview(&self, changes: &[(&str, &str)], files: &[(&str, &str)]) -> Page {
        self.compose(changes, files).await.1
    }

    /// Selects "Send again" on a mail. Returns the draft's path.
    pub(super) async fn copy(&self, mail: &Mail) -> String {
        self.post(&format!("/mails/{}/again", mail.exchange), &[]).await.path
    }

    /// Replaces a draft's fields, and returns its preview.
    pub(super) async fn edit(&self, draft: &str, fields: &[(&str, &str)]) -> Page {
        let form = self.get(draft).await;
        self.post(draft, &[fields, &form.revision()].concat()).await
    }

    pub(super) async fn send(&self, changes: &[(&str, &str)], files: &[(&str, &str)]) -> Page {
        let (draft, preview) = self.compose(changes, files).await;
        self.post(&format!("{draft}/send"), &preview.confirmed()).await
    }
}

pub(super) fn multipart(fields: &[(&str, &str)], files: &[(&str, &str)]) -> String {
    let fields = fields.iter().map(|(name, value)| (format!("\"{name}\""), value));
    let files = files.iter().map(|(name, content)| (format!("\"files\"; filename=\"{name}\""), content));
    let part =
        |(name, value)| format!("--next\r\nContent-Disposition: form-data; name={name}\r\n\r\n{value}\r\n");
    fields.chain(files).map(part).collect::<String>() + "--next--\r\n"
}
