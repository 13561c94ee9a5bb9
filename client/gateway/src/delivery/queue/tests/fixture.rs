//! Test fixture: a gateway with an in-process cluster and relay.

use std::io::Cursor;
use std::sync::Arc;

use fairpost::{Span, Spool, seal};
use fairpost_fixtures::mock_cluster::Behaviour::Honest;
use fairpost_fixtures::mock_cluster::{Behaviour, MAIL, MockCluster};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;

use crate::delivery::gateway::Gateway;
use crate::model::{Exchange, Mail, Stage};
use crate::testing::{GatewayBuilder, stored_mail};

/// A mail as the relay received it.
pub(super) struct RelayedMail {
    pub(super) from: String,
    pub(super) to: String,
    pub(super) mail: Vec<u8>,
}

/// A gateway whose tasks the test runs itself, with an in-process cluster, a relay, and one pending mail.
pub(super) struct QueueGateway {
    pub(super) cluster: Arc<MockCluster>,
    pub(super) gateway: Arc<Gateway>,
    /// The end of its `gateway.toml`, whose last table is `[relay]`.
    pub(super) settings: String,
    pub(super) mail: Mail,
    pub(super) sealed: Vec<u8>,
    pub(super) inbox: UnboundedReceiver<RelayedMail>,
    _servers: JoinSet<()>,
}

impl QueueGateway {
    pub(super) async fn new() -> Self {
        Self::with_limits([Honest; 4], 86_400, usize::MAX).await
    }

    /// `lifetime` is the pending mail's, in seconds. `max_bytes` is the relay's size limit.
    pub(super) async fn with_limits(behaviours: [Behaviour; 4], lifetime: u64, max_bytes: usize) -> Self {
        Box::pin(Self::with_cluster(MockCluster::new(), behaviours, lifetime, max_bytes)).await
    }

    pub(super) async fn with_cluster(
        cluster: Arc<MockCluster>,
        behaviours: [Behaviour; 4],
        lifetime: u64,
        max_bytes: usize,
    ) -> Self {
        let mut servers = cluster.serve(behaviours);
        cluster.write_files();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let settings = format!("[relay]\naddress = '{}'\n", listener.local_addr().unwrap());
        let (inbox_sender, inbox) = unbounded_channel();
        servers.spawn(serve_relay(listener, inbox_sender, max_bytes));
        let gateway = open_gateway(&cluster, &settings).await;

        let sender = fairpost::Address::parse("anna@example.org").unwrap();
        let identity = gateway.customers.identity(&sender).await.unwrap();
        let options = seal::Options { lifetime: Span::from_seconds(lifetime), ..seal::Options::default() };
        let mut sealed = Vec::new();
        let content = Cursor::new(MAIL);
        let envelope =
            seal::seal(&identity, &cluster.card(), &cluster.trust, options, content, &mut sealed).unwrap();
        let mail = Mail {
            recipient: envelope.terms.recipient.address.clone(),
            subject: "Kündigung".to_owned(),
            message_id: "<one@example.org>".to_owned(),
            language: "de".to_owned(),
            exchange: Exchange::from(envelope.exchange),
            protocol: envelope.terms.protocol,
            created: envelope.terms.created,
            expires: envelope.terms.expires,
            stage: Stage::Sent,
            ..stored_mail(&"0a".repeat(16))
        };
        let part = Spool::of(sealed.as_slice()).unwrap();
        gateway.store.files().put(&mail.sealed_file(), part).await.unwrap();
        assert!(gateway.store.add_mail(&mail, &[]).await.unwrap());
        Self { cluster, gateway, settings, mail, sealed, inbox, _servers: servers }
    }
}

pub(super) async fn open_gateway(cluster: &MockCluster, settings: &str) -> Arc<Gateway> {
    GatewayBuilder::new(cluster.folder.path()).customers(&["example.org"]).open(settings).await
}

/// A relay that accepts mails of up to `max_bytes`, on any number of connections.
async fn serve_relay(listener: TcpListener, inbox_sender: UnboundedSender<RelayedMail>, max_bytes: usize) {
    let mut connections = JoinSet::new();
    while let Ok((connection, _)) = listener.accept().await {
        connections.spawn(serve_connection(connection, inbox_sender.clone(), max_bytes));
    }
}

async fn serve_connection(
    connection: TcpStream,
    inbox_sender: UnboundedSender<RelayedMail>,
    max_bytes: usize,
) -> Option<()> {
    let mut connection = BufReader::new(connection);
    connection.write_all(b"220 mail.example.org\r\n").await.ok()?;
    let (mut from, mut to) = (String::new(), String::new());
    loop {
        let mut line = String::new();
        connection.read_line(&mut line).await.ok().filter(|length| *length > 0)?;
        let path =
            |line: &str| line.split_whitespace().find_map(|word| Some(word.split_once(':')?.1.to_owned()));
        let reply = match line.get(..4)?.to_ascii_uppercase().as_str() {
            "DATA" => {
                connection.write_all(b"354 go on\r\n").await.ok()?;
                let mut mail = Vec::new();
                while !mail.ends_with(b"\r\n.\r\n") {
                    connection.read_until(b'\n', &mut mail).await.ok().filter(|length| *length > 0)?;
                }
                if mail.len() > max_bytes {
                    "552 5.3.4 too large"
                } else {
                    inbox_sender.send(RelayedMail { from: from.clone(), to: to.clone(), mail }).ok()?;
                    "250 taken"
                }
            }
            "MAIL" => {
                from = path(&line)?;
                "250 fine"
            }
            "RCPT" => {
                to = path(&line)?;
                "250 fine"
            }
            "QUIT" => "221 bye",
            _ => "250 fine",
        };
        connection.write_all(format!("{reply}\r\n").as_bytes()).await.ok()?;
    }
}
