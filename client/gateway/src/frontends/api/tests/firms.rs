//! Test fixture: a provider with two customers and an in-process cluster. `example.org` sends, `example.com` receives,
//! and so does it from Eve, who is at another provider.

use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::Arc;

use axum::http::Method;
use fairpost::seal::{self, Options};
use fairpost::{Card, Identity, Protocol, SealedMail, Span, Verdict, delivery_certificate};
use fairpost_fixtures::mock_cluster::{Behaviour, MockCluster, certified};
use mail_builder::MessageBuilder;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::{ApiGateway, ApiResponse};
use crate::admin::demo::mailboxes::Mailboxes;
use crate::admin::export;
use crate::delivery::queue::{self, cleanup};
use crate::frontends::api::keys;
use crate::frontends::lmtp;
use crate::model::retention::days;
use crate::model::{Exchange, KeyPurpose, Mail, MailId};
use crate::storage::store::paginated_queries::MailFilter;
use crate::testing::{GatewayBuilder, Provider, address};

pub(super) const ANNA: &str = "anna@example.org";
pub(super) const BEA: &str = "bea@example.com";
pub(super) const SUBJECT: &str = "Termination";
pub(super) const TEXT: &str = "The lease ends.";

pub(super) struct Firms {
    /// Its key sends for `example.org`.
    pub(super) api: ApiGateway,
    /// Receives for `example.com`.
    pub(super) receiving_key: String,
    pub(super) cluster: Arc<MockCluster>,
    pub(super) eve: Identity,
    pub(super) mailboxes: Arc<Mailboxes>,
    inbound_port: std::net::SocketAddr,
    _servers: JoinSet<()>,
}

impl Firms {
    pub(super) async fn new() -> Self {
        Box::pin(Self::with_settings("", "")).await
    }

    /// `settings` begin the configuration, and `api_settings` end its table `[api]`.
    pub(super) async fn with_settings(settings: &str, api_settings: &str) -> Self {
        let (cluster, mailboxes) = (MockCluster::new(), Arc::new(Mailboxes::new()));
        let mut servers = cluster.serve([Behaviour::Honest; 4]);
        let (relay, inbound) =
            (TcpListener::bind("127.0.0.1:0").await, TcpListener::bind("127.0.0.1:0").await);
        let (relay, inbound) = (relay.unwrap(), inbound.unwrap());
        let (relay_port, inbound_port) = (relay.local_addr().unwrap(), inbound.local_addr().unwrap());
        let settings = format!(
            "{settings}\n[relay]\naddress = '{relay_port}'\ninbound_address = '{relay_port}'\n\
             [submission]\nlisten = '127.0.0.1:0'\n\
             [pickup]\nlisten = '127.0.0.1:0'\nurl = 'https://pickup.example.org'\nauthority = 'ca'\n\
             [api]\nlisten = '127.0.0.1:0'\nrequests_per_minute = 100000\n{api_settings}"
        );
        let gateway = GatewayBuilder::new(&cluster.write_files()).open(&settings).await;
        servers.spawn(Arc::clone(&mailboxes).serve(relay));
        let inbound_server = Box::pin(lmtp::serve_inbound(Arc::clone(&gateway), inbound));
        servers.spawn(async { inbound_server.await.unwrap() });
        let mut api = ApiGateway::of_gateway(gateway, Arc::new(Provider::new()), settings);
        api.key = api.create_key("example.org").await;
        let eve = certified(&cluster.folder.path().join("ca"), "eve@example.net", 30, fairpost::now());
        let mut firms = Self {
            api,
            receiving_key: String::new(),
            cluster,
            eve,
            mailboxes,
            inbound_port,
            _servers: servers,
        };
        firms.receiving_key = firms.create_receiving_key("example.com").await;
        firms
    }

    pub(super) async fn create_receiving_key(&self, owner: &str) -> String {
        let (database, config) = (self.api.gateway.store.database(), &self.api.gateway.config);
        keys::add_for(KeyPurpose::Receive, database, config, owner, "Mailroom").await.unwrap().1
    }

    /// Runs the queue, including the polls that are due within minutes.
    pub(super) async fn run_tasks(&self) {
        Box::pin(queue::run_tasks_within(&self.api.gateway, Span::from_seconds(120))).await;
    }

    pub(super) async fn clean_up_after(&self, day_count: u32) {
        Box::pin(cleanup::remove_old(&self.api.gateway, fairpost::now().plus(days(day_count))))
            .await
            .unwrap();
    }

    /// Submits a mail from Anna, with further `fields`, and leaves it in the queue.
    pub(super) async fn submit(&self, to: &str, mut fields: Value) -> Mail {
        let letter = json!({"from": ANNA, "to": to, "subject": SUBJECT, "text": TEXT});
        fields.as_object_mut().unwrap().extend(letter.as_object().unwrap().clone());
        let response = self.api.post("/v1/mails", &fields).await;
        self.api.gateway.store.expect_mail(&MailId::new(response.text("id"))).await
    }

    /// Sends a mail from Anna to Bea.
    pub(super) async fn send(&self) -> Mail {
        let mail = self.submit(BEA, json!({})).await;
        self.run_tasks().await;
        mail
    }

    /// Seals a letter from Eve, for the key in `card` if there is one.
    pub(super) fn seal_outside(&self, to: &str, card: Option<&Card>) -> Vec<u8> {
        let (letter, mut part) = (Cursor::new(format!("Subject: {SUBJECT}\r\n\r\n{TEXT}\r\n")), Vec::new());
        let (trust, cmp1) = (&self.cluster.trust, Options { protocol: Protocol::Cmp1, ..Options::default() });
        match card {
            Some(card) => seal::seal(&self.eve, card, trust, Options::default(), letter, &mut part),
            None => seal::seal_with_opening(
                &self.eve,
                seal::Addressee::Address(&address(to)),
                trust,
                cmp1,
                letter,
                &mut part,
                std::io::sink(),
            ),
        }
        .unwrap();
        part
    }

    /// Passes a sealed mail to the inbound port, after these header `fields`. Returns its id.
    pub(super) async fn pass_inbound(&self, part: &[u8], fields: &str) -> Exchange {
        let sealed = SealedMail::read(part).unwrap();
        let message =
            MessageBuilder::new().attachment(fairpost::internal::mail::MEDIA_TYPE, "message.fairpost", part);
        let message = format!("{fields}{}", message.write_to_string().unwrap());
        self.pass_message(sealed.terms().recipient.address.as_str(), &message).await;
        sealed.exchange().into()
    }

    pub(super) async fn pass_message(&self, to: &str, message: &str) {
        let mut stream = BufReader::new(TcpStream::connect(self.inbound_port).await.unwrap());
        let envelope = format!("LHLO mx\r\nMAIL FROM:<eve@example.net>\r\nRCPT TO:<{to}>\r\nDATA\r\n");
        stream
            .write_all(format!("{envelope}{}\r\n.\r\n", message.replace("\n.", "\n..")).as_bytes())
            .await
            .unwrap();
        let mut replies = String::new();
        while !replies.contains("forwarded") {
            assert!(!replies.contains("\n4") && !replies.contains("\n5"), "{replies}");
            assert!(stream.read_line(&mut replies).await.unwrap() > 0, "{replies}");
        }
    }

    /// A mail from Eve to Bea arrives. Returns its id.
    pub(super) async fn arrive(&self) -> Exchange {
        self.pass_inbound(&self.seal_outside(BEA, None), "").await
    }

    /// One mail from Anna and one from Eve, which Bea's program has accepted.
    pub(super) async fn accepted_mails(&self) -> (Mail, Exchange) {
        let (sent, inbound) = (self.send().await, self.arrive().await);
        for id in [&sent.exchange, &inbound] {
            assert_eq!(self.answer(id, "accept").await.status, 200);
        }
        self.run_tasks().await;
        (self.api.gateway.store.expect_mail(&sent.id).await, inbound)
    }

    pub(super) async fn call_with(&self, key: &str, method: Method, path: &str, body: &str) -> ApiResponse {
        let authorization = format!("Bearer {key}");
        let headers = [("authorization", authorization.as_str()), ("content-type", "application/json")];
        self.api.request(method, path, &headers, body.to_owned()).await
    }

    /// `path` follows `/v1/received`.
    pub(super) async fn get(&self, path: &str) -> ApiResponse {
        self.call_with(&self.receiving_key, Method::GET, &format!("/v1/received{path}"), "").await
    }

    pub(super) async fn answer(&self, id: &Exchange, action: &str) -> ApiResponse {
        self.call_with(&self.receiving_key, Method::POST, &format!("/v1/received/{id}/{action}"), "").await
    }

    pub(super) async fn listed_ids(&self) -> Vec<Exchange> {
        ids(&self.get("?limit=100").await).into_iter().map(Exchange::new).collect()
    }

    pub(super) async fn can_read(&self, id: &Exchange) -> bool {
        let response = self.get(&format!("/{id}/letter")).await;
        assert_eq!(self.get(&format!("/{id}")).await.json()["has_letter"] == true, response.status == 200);
        String::from_utf8_lossy(&response.body).contains(TEXT)
    }

    /// The verified verdict of the recipient's certificate, and whether the letter or its key is inside.
    pub(super) async fn certificate(&self, id: &Exchange) -> (Verdict, bool) {
        let response = self.get(&format!("/{id}/certificate")).await;
        assert_eq!(response.status, 200, "{}", response.json());
        self.verify(&response.body)
    }

    pub(super) fn verify(&self, pdf: &[u8]) -> (Verdict, bool) {
        let files = delivery_certificate::read(pdf).unwrap().unwrap();
        let proof = fairpost::Proof::parse(&files.proof).unwrap();
        let has_content = files.sealed.is_some() || files.opening.is_some() || proof.disclosure.is_some();
        (fairpost::verify::verify(&proof, &self.cluster.trust).unwrap().verdict, has_content)
    }

    /// The directories of the file store that have a file of this exchange.
    pub(super) async fn stored_files(&self, exchange: &Exchange) -> Vec<&'static str> {
        let mut found = Vec::new();
        for directory in ["certificates", "evidence", "openings", "proofs", "sealed"] {
            let names = self.api.gateway.store.files().list(directory).await.unwrap();
            found.extend(names.iter().any(|name| name.contains(exchange.as_str())).then_some(directory));
        }
        found
    }

    /// Exports `example.com`. Returns each received mail's files by its id and their names.
    pub(super) async fn export(&self, includes_content: bool) -> BTreeMap<String, BTreeMap<String, Vec<u8>>> {
        let (directory, owner) = (tempfile::tempdir().unwrap(), keys::read_owner("example.com").unwrap());
        let all = MailFilter::default();
        let summary = export::export(&self.api.gateway, &owner, &all, includes_content, directory.path());
        assert_eq!(Box::pin(summary).await.unwrap().missing_files, [""; 0]);
        let received = directory.path().join("received");
        let rows =
            csv::Reader::from_path(received.join("index.csv")).unwrap().into_records().map(Result::unwrap);
        let read_files = |row: csv::StringRecord| {
            let read =
                |name: &str| (name.to_owned(), std::fs::read(received.join(&row[7]).join(name)).unwrap());
            (row[0].to_owned(), row[8].split(' ').map(read).collect())
        };
        rows.map(read_files).collect()
    }
}

pub(super) fn ids(list: &ApiResponse) -> Vec<String> {
    let list = list.json();
    list["mails"].as_array().unwrap().iter().map(|mail| mail["id"].as_str().unwrap().to_owned()).collect()
}

pub(super) fn pdf_text(pdf: &[u8]) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, pdf).unwrap();
    let output = std::process::Command::new("pdftotext").arg(file.path()).arg("-").output().unwrap();
    String::from_utf8(output.stdout).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
}
