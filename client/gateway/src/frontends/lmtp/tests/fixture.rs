//! Test fixture: a gateway with its queue, API and pickup pages, a scripted relay, a resolver and a webhook endpoint.

use axum::routing::post;
use axum::{Json, Router};
use mail_parser::MessageParser;
use serde_json::{Value, json};
use simple_dns::rdata::{MX, RData};
use simple_dns::{CLASS, Name, Packet, ResourceRecord};
use tokio::net::UdpSocket;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::*;
use crate::delivery::queue;
use crate::frontends::{api, pickup_pages};
use crate::model::{MailAction, MailId, Task, TaskOutcome};
use crate::testing::serve_http;

/// How long to wait for a mail or a webhook call. It only guards against a hang.
const EVENT_TIMEOUT: Duration = Duration::from_secs(90);

pub(super) struct GatewayStack {
    pub(super) gateway: Arc<Gateway>,
    pub(super) postfix: LmtpClient,
    pub(super) provider: Provider,
    events: UnboundedReceiver<SmtpEvent>,
    unread: Vec<SentMail>,
    webhook: UnboundedReceiver<Value>,
    client: reqwest::Client,
    api: String,
    key: String,
}

/// A mail that the gateway has sent.
#[derive(Debug)]
pub(super) struct SentMail {
    pub(super) return_path: String,
    /// Its commands MAIL and RCPT.
    pub(super) envelope: String,
    pub(super) raw: String,
    pub(super) text: String,
    pub(super) files: Vec<String>,
}

pub(super) fn input(name: &str) -> String {
    let path = format!("{}/src/frontends/lmtp/tests/inputs/{name}.eml", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(path).unwrap().lines().flat_map(|line| [line, "\r\n"]).collect()
}

/// Answers that every domain's mail goes to mx.example.net.
async fn resolver() -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let (address, mut query) = (socket.local_addr().unwrap(), [0; 512]);
    tokio::spawn(async move {
        while let Ok((length, client)) = socket.recv_from(&mut query).await {
            let mut reply = Packet::parse(&query[..length]).unwrap().into_reply();
            let record = RData::MX(MX { preference: 10, exchange: Name::new_unchecked("MX.example.net") });
            reply.answers.push(ResourceRecord::new(reply.questions[0].qname.clone(), CLASS::IN, 60, record));
            socket.send_to(&reply.build_bytes_vec_compressed().unwrap(), client).await.unwrap();
        }
    });
    address
}

impl GatewayStack {
    pub(super) async fn new(tables: &str) -> Self {
        Self::with_relay(tables, accept_all).await
    }

    pub(super) async fn with_relay(
        tables: &str,
        script: impl Fn(&str) -> Option<&'static str> + Send + Sync + 'static,
    ) -> Self {
        let script = move |command: &str| {
            if command.starts_with("EHLO") { Some("250-mx\r\n250 DSN\r\n") } else { script(command) }
        };
        let (provider, (relay, events), (calls, webhook)) =
            (Provider::new(), serve_relay(script).await, unbounded_channel());
        let webhook_url = serve_http(
            Router::new().route("/", post(async move |Json(event): Json<Value>| drop(calls.send(event)))),
        )
        .await;
        let (pages, api) = (
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
        );
        let settings = format!(
            "evidence.posting = false\nsubmission.listen = '127.0.0.1:0'\n\
             relay = {{ address = '{relay}', connections = 1, resolver = '{}' }}\n\
             api = {{ listen = '127.0.0.1:0', internal_webhooks = ['{webhook_url}'] }}\n\
             pickup = {{ listen = '127.0.0.1:0', url = 'http://{}', authority = 'ca' }}\n{tables}",
            resolver().await,
            pages.local_addr().unwrap()
        );
        let gateway = provider.gateway_with(&settings).await;
        let url = format!("http://{}/v1", api.local_addr().unwrap());
        tokio::spawn(queue::work(Arc::clone(&gateway), || {}));
        tokio::spawn(pickup_pages::serve(Arc::clone(&gateway), pages));
        tokio::spawn(api::serve(Arc::clone(&gateway), api));
        let key = api::keys::add(gateway.store.database(), &gateway.config, "example.org", "Tests")
            .await
            .unwrap()
            .1;
        let postfix = LmtpClient::connect(&gateway, ListenerKind::Submission).await;
        let client = crate::common::network::http_client().no_proxy().build().unwrap();
        let stack =
            Self { gateway, postfix, provider, events, unread: Vec::new(), webhook, client, api: url, key };
        stack.post("/webhooks", &json!({"url": webhook_url})).await;
        stack
    }

    pub(super) async fn post(&self, path: &str, body: &Value) -> Value {
        let request =
            self.client.post(format!("{}{path}", self.api)).header("content-type", "application/json");
        let response = request.bearer_auth(&self.key).body(body.to_string()).send().await.unwrap();
        serde_json::from_slice(&response.error_for_status().unwrap().bytes().await.unwrap()).unwrap()
    }

    pub(super) async fn get(&self, path: &str) -> reqwest::Response {
        self.client.get(format!("{}{path}", self.api)).bearer_auth(&self.key).send().await.unwrap()
    }

    pub(super) async fn json(&self, path: &str) -> Value {
        serde_json::from_slice(&self.get(path).await.bytes().await.unwrap()).unwrap()
    }

    /// Submits a mail with these further fields.
    pub(super) async fn submit(&self, fields: Value) -> Mail {
        let mut mail =
            json!({"from": ANNA, "to": "ben@example.net", "subject": "Notice", "text": "The lease ends."});
        mail.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        self.gateway
            .store
            .expect_mail(&MailId::new(self.post("/mails", &mail).await["id"].as_str().unwrap()))
            .await
    }

    /// Like `submit`, and waits for the invitation.
    pub(super) async fn invite(&mut self, fields: Value) -> (Mail, SentMail) {
        let mail = self.submit(fields).await;
        self.await_event("mail.sent").await;
        (mail, self.await_mail("/m/").await)
    }

    /// Waits for a mail with these words.
    pub(super) async fn await_mail(&mut self, words: &str) -> SentMail {
        let mut envelope = String::new();
        loop {
            if let Some(index) = self.unread.iter().position(|letter| letter.text.contains(words)) {
                return self.unread.remove(index);
            }
            let Ok(event) = tokio::time::timeout(EVENT_TIMEOUT, self.events.recv()).await else {
                let texts: Vec<_> = self.unread.iter().map(|mail| &mail.text).collect();
                panic!("timed out awaiting a mail with {words:?}, got {texts:?}")
            };
            match event.unwrap() {
                SmtpEvent::Command(command) if command.starts_with("MAIL") => envelope = command,
                SmtpEvent::Command(command) => envelope += &format!(" {command}"),
                SmtpEvent::Connection => {}
                SmtpEvent::Mail(raw) => {
                    let parsed = MessageParser::new().parse(&raw).unwrap();
                    self.unread.push(SentMail {
                        return_path: envelope.split(['<', '>']).nth(1).unwrap().to_owned(),
                        envelope: envelope.clone(),
                        text: parsed.body_text(0).unwrap().into_owned(),
                        files: parsed
                            .attachments()
                            .filter_map(|file| Some(file.attachment_name()?.to_owned()))
                            .collect(),
                        raw: raw.clone(),
                    });
                }
            }
        }
    }

    /// Waits for a webhook call with this type of event or of report, and skips others.
    pub(super) async fn await_event(&mut self, kind: &str) -> Value {
        loop {
            let event = tokio::time::timeout(EVENT_TIMEOUT, self.webhook.recv()).await;
            let event = event.unwrap_or_else(|_| panic!("timed out awaiting the event {kind}")).unwrap();
            if event["type"] == kind || event["report"]["type"] == kind {
                return event;
            }
        }
    }

    /// Delivers a report about this mail. Returns whether the gateway acted on it.
    pub(super) async fn send_report(&mut self, letter: &SentMail, report: &str) -> bool {
        let replies = self.postfix.send("", &[&letter.return_path], report).await;
        assert!(replies[0].starts_with("250 "), "{replies:?}");
        replies[0].ends_with("noted")
    }

    pub(super) async fn get_mail(&self, mail: &Mail) -> Value {
        self.json(&format!("/mails/{}", mail.id)).await
    }

    /// Submits a form on the mail's page.
    pub(super) async fn submit_form(&self, mail: &Mail, action: &str, form: &[(&str, &str)]) -> String {
        let link = self.gateway.store.expect_delivery(&mail.exchange).await.link;
        let page = crate::services::smtp::page(&self.gateway.config, &link).unwrap();
        self.client.post(format!("{page}/{action}")).form(form).send().await.unwrap().text().await.unwrap()
    }

    /// Ends the mail as the cluster's verdict would.
    pub(super) async fn set_stage(&self, mail: &Mail, stage: Stage) {
        let outcome = TaskOutcome::Reached { stage, at: Some(fairpost::now()) };
        self.gateway.store.complete(&MailAction::Follow.on(&mail.id), &outcome).await.unwrap();
    }

    /// Waits until the task is done.
    pub(super) async fn await_task(&self, task: Task) {
        let mut changes = self.gateway.store.watch_tasks();
        while self.gateway.store.is_queued(&task).await {
            changes.changed().await.unwrap();
        }
    }
}
