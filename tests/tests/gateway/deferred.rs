//! Tests that a sender learns of an invitation that is stuck in the provider's Postfix, with the shipped settings.

use std::fs::Permissions;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fairpost_tests::fault_injection::{Clock, command};
use fairpost_tests::postfix::MailServer;
use fairpost_tests::{Cluster, Settings, eventually};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::letters::header;
use super::site::TestProvider;

const SENDER: &str = "anna@example.org";
/// His mailbox is full, until the test empties it.
const FULL: &str = "ben@example.net";
/// His server has blocked the provider's address.
const BLOCKING: &str = "carl@example.net";
const FULL_REPLY: &str = "452 4.2.2 Mailbox over quota";
const BLOCKING_GREETING: &str = "554 5.7.1 Your address is on a block list";
const HOUR_MILLIS: i64 = 3_600_000;

/// Starts a recipient's SMTP server, which defers each recipient while `is_full` is set.
async fn start_mail_exchanger(greeting: &'static str, is_full: Arc<AtomicBool>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve_smtp(stream, greeting, is_full.load(Ordering::Relaxed)));
        }
    });
    address
}

async fn serve_smtp(stream: TcpStream, greeting: &str, is_full: bool) -> std::io::Result<()> {
    let (reader, mut writer) = stream.into_split();
    let mut lines = BufReader::new(reader).lines();
    writer.write_all(format!("{greeting}\r\n").as_bytes()).await?;
    while let Some(line) = lines.next_line().await? {
        let reply = match line.get(..4) {
            Some("RCPT") if is_full => FULL_REPLY,
            Some("DATA") => {
                writer.write_all(b"354 Go on\r\n").await?;
                while lines.next_line().await?.is_some_and(|line| line != ".") {}
                "250 2.0.0 Stored"
            }
            Some("QUIT") => "221 Bye",
            _ => "250 Ok",
        };
        writer.write_all(format!("{reply}\r\n").as_bytes()).await?;
    }
    Ok(())
}

/// Starts a provider whose cluster, gateway and Postfix follow `clock`, and that sends these addresses' mail there.
async fn start_provider(clock: &Clock, routes: [(&str, SocketAddr); 2]) -> TestProvider {
    let mut cluster = Cluster::create(Settings::default()).unwrap();
    for index in 0..cluster.nodes.len() {
        cluster.nodes[index].set_wrapper::<&str>([], clock.environment());
        cluster.launch(index).unwrap();
    }
    cluster.wait_each_ready(0..cluster.nodes.len()).await.unwrap();
    let routes = routes.map(|(to, server)| format!("{to}=fairpost-out:[127.0.0.1]:{}", server.port()));
    let transports = format!("\ntransport_maps = inline:{{ {} }}, ", routes.join(", "));
    let variables = clock.environment().into_iter();
    let variables: String =
        variables.map(|(name, value)| format!(" {}={}", name.display(), value.display())).collect();
    let environment =
        format!("import_environment = MAIL_CONFIG MAIL_LOGTAG LANG=C NO_FAKE_STAT=1{variables}\n");
    let configure = |server: &MailServer| {
        server.edit("postfix/main.cf", |main| main.replace("\ntransport_maps = ", &transports) + &environment)
    };
    let postfix = MailServer::start_with("fairpost", configure).await.unwrap();
    TestProvider::start_on(cluster, postfix, "", clock.environment()).await
}

/// Waits for an event of the HTTP API about the mail to `to`, whose type, or whose report's type, is `kind`.
async fn wait_for_event(provider: &TestProvider, api_key: &str, to: &str, kind: &str) -> Value {
    let url = format!("http://{}/v1/events?after=0", provider.postfix.ports.spare[3]);
    let authorization = format!("Authorization: Bearer {api_key}");
    let find_event = async || {
        let page: Value =
            serde_json::from_str(&command("curl", ["-sSf", &url, "-H", &authorization]).ok()?).ok()?;
        let is_wanted = |event: &&Value| {
            event["data"]["to"] == to && (event["type"] == kind || event["report"]["type"] == kind)
        };
        page["events"].as_array()?.iter().find(is_wanted).cloned()
    };
    eventually(&format!("the event {kind} for {to}"), find_event).await.unwrap()
}

/// Waits for the sender's notification about `to` whose subject begins with `outcome`. Returns it on one line.
async fn wait_for_notification(provider: &TestProvider, to: &str, outcome: &str) -> String {
    let is_wanted = |mail: &String| {
        mail.contains(to) && header(mail, "Subject").is_some_and(|text| text.starts_with(outcome))
    };
    let find_notification = async || provider.postfix.mailbox(SENDER).into_iter().find(is_wanted);
    let mail =
        eventually(&format!("the notification {outcome:?} about {to}"), find_notification).await.unwrap();
    mail.replace("=\n", "").split_whitespace().collect::<Vec<_>>().join(" ")
}

/// What the certificate of a mail, as the HTTP API describes it, says above its proved facts.
fn text_beside_verdict(provider: &TestProvider, api_key: &str, mail: &Value) -> String {
    let (id, pdf) =
        (mail["id"].as_str().unwrap(), provider.postfix.path("certificate.pdf").display().to_string());
    let url = format!("http://{}/v1/mails/{id}/certificate", provider.postfix.ports.spare[3]);
    command("curl", ["-sSf", &url, "-H", &format!("Authorization: Bearer {api_key}"), "-o", &pdf]).unwrap();
    let text = command("pdftotext", ["-raw", &pdf, "-"]).unwrap();
    text.split_once("Proved by").unwrap().0.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci"]
async fn a_stuck_invitation_is_reported_within_hours() {
    let directory = tempfile::tempdir().unwrap();
    // Postfix reads the clock as another user.
    std::fs::set_permissions(&directory, Permissions::from_mode(0o755)).unwrap();
    let clock = Clock::create(&directory.path().join("clock")).unwrap();
    let is_full = Arc::new(AtomicBool::new(true));
    let routes = [
        (FULL, start_mail_exchanger("220 mx.example.net", Arc::clone(&is_full)).await),
        (BLOCKING, start_mail_exchanger(BLOCKING_GREETING, Arc::default()).await),
    ];
    let provider = start_provider(&clock, routes).await;
    let mail = format!("From: {SENDER}\r\nSubject: Lease\r\n\r\nIt ends.\r\n");
    provider.postfix.submit(SENDER, &[FULL, BLOCKING], &mail).await.unwrap();
    let replies = [(FULL, FULL_REPLY), (BLOCKING, BLOCKING_GREETING)];
    for (to, reply) in replies {
        wait_for_notification(&provider, to, "Sent").await;
        let is_deferred = async || provider.postfix.log().contains(reply).then_some(());
        eventually(&format!("Postfix's attempt to reach {to}"), is_deferred).await.unwrap();
    }
    let api_key = provider.gateway.succeed(&format!("api-key new --name test {SENDER}")).await;
    let api_key = api_key.trim();

    clock.set_offset(2 * HOUR_MILLIS).unwrap();
    for (to, reply) in replies {
        let event = wait_for_event(&provider, api_key, to, "delayed").await;
        assert!(event["report"]["detail"].as_str().unwrap().contains(reply), "{event}");
        let notification = wait_for_notification(&provider, to, "Delayed").await;
        assert!(notification.contains(reply), "{notification}");
    }

    // The deadline is after three days, and Postfix gives up after five.
    clock.set_offset(4 * 24 * HOUR_MILLIS).unwrap();
    for (to, reply) in replies {
        let notification = wait_for_notification(&provider, to, "Not accepted in time").await;
        assert!(notification.contains(reply), "{notification}");
        let expiry = wait_for_event(&provider, api_key, to, "mail.expired").await;
        let verdict = text_beside_verdict(&provider, api_key, &expiry["data"]);
        assert!(verdict.contains("may not have known of this mail"), "{verdict}");
    }

    // An invitation that arrives now must not look as if it had arrived in time.
    is_full.store(false, Ordering::Relaxed);
    let arrival = wait_for_event(&provider, api_key, FULL, "relayed").await;
    let [arrived_at, deadline] =
        [&arrival["report"]["timestamp"], &arrival["data"]["expires"]].map(|time| time.as_str().unwrap());
    assert!(arrived_at > deadline, "{arrival}");
}
