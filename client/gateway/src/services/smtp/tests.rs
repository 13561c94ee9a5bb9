//! Tests of the SMTP client against a scripted server.

use std::net::SocketAddr;
use std::sync::Arc;

use fairpost::Spool;
use tokio::sync::mpsc::UnboundedReceiver;

use super::*;
use crate::delivery::certify_mail::{SubmittedMail, certify};
use crate::delivery::gateway::Gateway;
use crate::delivery::queue;
use crate::model::Stage;
use crate::testing::Provider;
use crate::testing::smtp::{SmtpEvent, accept_all, no_cards, serve};

async fn server(
    script: impl Fn(&str) -> Option<&'static str> + Send + Sync + 'static,
) -> (Relay, UnboundedReceiver<SmtpEvent>) {
    let (address, events) = serve(script).await;
    (hosted_relay(address), events)
}

/// Unlike a connection to Postfix, one to a hosted relay outlasts any test.
pub(super) fn hosted_relay(address: SocketAddr) -> Relay {
    let (host, tls) = (Some(address.to_string()), Some(crate::config::RelayTls::None));
    Relay::open(&Settings { host, tls, ..Settings::default() }).unwrap()
}

fn mail(text: &str) -> Spool {
    Spool::of(text.as_bytes()).unwrap()
}

pub(super) fn ben() -> Address {
    Address::parse("ben@example.net").unwrap()
}

#[tokio::test]
async fn a_probe_ends_with_quit() {
    let (relay, mut events) = server(|command| accept_all(command).filter(|_| command != "QUIT")).await;
    relay.check(Duration::from_secs(600)).await.unwrap();
    assert_eq!(
        std::iter::from_fn(|| events.try_recv().ok()).last(),
        Some(SmtpEvent::Command("QUIT".to_owned()))
    );
}

#[tokio::test]
async fn mails_arrive_line_by_line() {
    let (relay, mut events) = server(accept_all).await;
    let text = "Subject: dots\n\n.\r\n..\nno\rend\n.last \u{fc}";
    relay.send(Some("bounce+1@certified.example.org"), &ben(), mail(text)).await.unwrap();
    // The second mail takes the same connection.
    relay.send(None, &ben(), mail(".\r\n")).await.unwrap();
    let command = |text: &str| SmtpEvent::Command(text.to_owned());
    for expected in [
        SmtpEvent::Connection,
        command("EHLO [127.0.0.1]"),
        command("MAIL FROM:<bounce+1@certified.example.org> SIZE=36 BODY=8BITMIME"),
        command("RCPT TO:<ben@example.net>"),
        SmtpEvent::Mail("Subject: dots\r\n\r\n..\r\n...\r\nno\rend\r\n..last \u{fc}\r\n.\r\n".to_owned()),
        command("MAIL FROM:<> SIZE=3"),
        command("RCPT TO:<ben@example.net>"),
        SmtpEvent::Mail("..\r\n.\r\n".to_owned()),
    ] {
        assert_eq!(events.recv().await.unwrap(), expected);
    }
}

#[tokio::test]
async fn refusals_quote_the_servers_reply() {
    let full = |command: &str| match command {
        command if command.starts_with("RCPT") => {
            Some("550-5.1.1 <ben@example.net>: nobody\r\n550 5.1.1 of this name\r\n")
        }
        "DATA" => Some("554 5.5.1 Error: no valid recipients\r\n"),
        other => accept_all(other),
    };
    let (relay, _events) = server(full).await;
    let error = relay.send(None, &ben(), mail("a\n")).await.unwrap_err();
    assert!(
        matches!(&error, Error::Permanent(words) if words.starts_with("550 5.1.1 <ben@example.net>: nobody")),
        "{error}"
    );
}

#[tokio::test]
async fn server_failures_are_temporary() {
    for (command, reply) in [
        ("", "421 4.3.2 busy\r\n"),
        ("MAIL", "530 5.7.0 Must issue a STARTTLS command first\r\n"),
        ("RCPT", "450 4.2.0 greylisted\r\n"),
        (".", "452 4.3.1 Insufficient system storage\r\n"),
    ] {
        let (relay, _events) = server(move |line| {
            let is_match = if command.is_empty() { line.is_empty() } else { line.starts_with(command) };
            if is_match { Some(reply) } else { accept_all(line) }
        })
        .await;
        let error = relay.send(None, &ben(), mail("a\n")).await.unwrap_err();
        assert!(matches!(&error, Error::Temporary(words) if words.contains(reply.trim_end())), "{error}");
    }
    let nobody = Settings { address: "127.0.0.1:1".parse().unwrap(), ..Settings::default() };
    let error = Relay::new(&nobody).send(None, &ben(), mail("a\n")).await.unwrap_err();
    assert!(matches!(error, Error::Temporary(_)), "{error}");
}

#[tokio::test]
async fn a_closed_connection_is_replaced_once() {
    let (relay, mut events) = server(|command| match command {
        command if command.starts_with("MAIL FROM:<again") => None,
        other => accept_all(other),
    })
    .await;
    relay.send(None, &ben(), mail("a\n")).await.unwrap();
    let error = relay.send(Some("again@example.org"), &ben(), mail("a\n")).await.unwrap_err();
    assert!(matches!(error, Error::Temporary(_)), "{error}");
    drop(relay);
    let mut connections = 0;
    while let Ok(event) = events.try_recv() {
        connections += usize::from(event == SmtpEvent::Connection);
    }
    assert_eq!(connections, 2);
}

#[tokio::test]
async fn a_lost_last_answer_sends_nothing_twice() {
    let (relay, mut events) = server(|command| if command == "." { None } else { accept_all(command) }).await;
    let error = relay.send(None, &ben(), mail("a\n")).await.unwrap_err();
    assert!(matches!(error, Error::Temporary(_)), "{error}");
    let mut mails = 0;
    while let Ok(event) = events.try_recv() {
        mails += usize::from(matches!(event, SmtpEvent::Mail(_)));
    }
    assert_eq!(mails, 1);
}

/// Certifies a mail from Anna to Ben, and runs the queue until `is_done` holds for the stored mail.
async fn deliver(address: SocketAddr, is_done: impl Fn(&Mail) -> bool) -> (Provider, Arc<Gateway>, Mail) {
    let provider = Provider::new();
    let settings = format!(
        "{}[relay]\naddress = '{address}'\npickup_url = 'https://pickup.example.org/'\n[submission]\nlisten = '127.0.0.1:0'",
        no_cards().await
    );
    let gateway = provider.gateway_with(&settings).await;
    let worker = tokio::spawn(queue::work(Arc::clone(&gateway), || {}));
    let original = SubmittedMail {
        sender: Address::parse("anna@example.org").unwrap(),
        recipient: ben(),
        mail: mail("From: anna@example.org\r\nSubject: Secret\r\n\r\nHello\r\n"),
        language: Some("de".to_owned()),
        requested: crate::delivery::certify_mail::RequestedOptions::default(),
        key: None,
        max_bytes: None,
    };
    let mut sent = certify(&gateway, original).await.unwrap();
    while !is_done(&sent) {
        tokio::task::yield_now().await;
        sent = gateway.store.expect_mail(&sent.id).await;
    }
    worker.abort();
    (provider, gateway, sent)
}

#[tokio::test]
async fn a_sealed_mail_leads_to_its_page() {
    let (address, mut events) = serve(accept_all).await;
    let (_provider, gateway, sent) = deliver(address, |mail| mail.stage == Stage::Sent).await;
    let link = gateway.store.expect_delivery(&sent.exchange).await.link;
    let (mut from, mut text) = (String::new(), String::new());
    while let Ok(event) = events.try_recv() {
        match event {
            SmtpEvent::Command(command) if command.starts_with("MAIL") => from = command,
            SmtpEvent::Command(command) if command.starts_with("EHLO") => {
                assert_eq!(command, "EHLO certified.example.org")
            }
            SmtpEvent::Mail(mail) if mail.contains("message.fairpost") => text = mail,
            _ => {}
        }
    }
    assert!(
        from.starts_with(&format!("MAIL FROM:<bounce+{}@certified.example.org> SIZE=", sent.id)),
        "{from}"
    );
    let parsed = mail_parser::MessageParser::new().parse(&text).unwrap();
    let subject = format!("Einschreiben von anna@example.org - Sendungsnummer {:.16}", sent.exchange);
    assert_eq!(parsed.subject(), Some(&*subject));
    assert_eq!(parsed.message_id(), Some(message_id(&gateway.config, &sent).as_str()));
    assert_eq!(
        parsed.headers().get(SEALED_MARKER_FIELD).unwrap().raw_value().trim_ascii(),
        b"certified.example.org"
    );
    let page = format!("https://pickup.example.org/m/{}", link.expose_secret());
    assert!(parsed.body_text(0).unwrap().contains(&page));
    assert!(parsed.body_html(0).unwrap().contains(&format!("\">{page}</a>")));
    assert!(!text.contains("Secret") && !text.contains(sent.id.as_str()), "{text}");
}

#[tokio::test]
async fn a_permanent_refusal_is_recorded_with_the_mail() {
    let (address, _events) = serve(|command| match command {
        "." => Some("550 5.1.3 Bad address syntax\r\n"),
        other => accept_all(other),
    })
    .await;
    let (_, _, sent) = deliver(address, |mail| mail.bounce.is_some()).await;
    assert_eq!(sent.bounce.unwrap(), "550 5.1.3 Bad address syntax");
}

#[tokio::test]
async fn refusals_of_the_gateway_are_temporary() {
    for (command, reply, is_permanent) in [
        ("MAIL", "554 5.7.1 Client host rejected\r\n", false),
        ("MAIL", "553 sender not allowed\r\n", false),
        ("MAIL", "552 5.3.4 Message size exceeds fixed limit\r\n", true),
        ("RCPT", "554 5.7.1 <ben@example.net>: Relay access denied\r\n", false),
        ("RCPT", "550 5.1.8 <bounce@example.org>: Sender address rejected: Domain not found\r\n", false),
        ("RCPT", "550 5.1.0 <bounce@example.org>: Sender address rejected: User unknown\r\n", false),
        ("RCPT", "550 relaying not permitted\r\n", false),
        ("RCPT", "550 Account suspended\r\n", false),
        ("RCPT", "550 Daily recipient limit exceeded\r\n", false),
        ("RCPT", "550 no such user\r\n", true),
        ("RCPT", "556 5.1.10 Recipient address rejected: Domain does not accept mail\r\n", true),
        ("DATA", "554 5.7.1 Data command rejected\r\n", false),
        (".", "550 5.7.1 message content rejected\r\n", true),
    ] {
        let (relay, _events) =
            server(move |line| if line.starts_with(command) { Some(reply) } else { accept_all(line) }).await;
        let error = relay.send(None, &ben(), mail("a\n")).await.unwrap_err();
        assert_eq!(matches!(error, Error::Permanent(_)), is_permanent, "{command}: {error}");
    }
}

#[tokio::test]
async fn a_filters_rejection_of_incoming_mail_is_final() {
    let (inbound_address, _events) =
        serve(|line| if line == "." { Some("550 5.7.1 Command rejected\r\n") } else { accept_all(line) })
            .await;
    let relay = Relay::for_inbound(&Settings { inbound_address, ..Settings::default() });
    assert!(matches!(relay.send(None, &ben(), mail("a\n")).await, Err(Error::Permanent(_))));
}

#[test]
fn bounces_are_recognized_by_their_return_path() {
    let config = Provider::new().config("");
    let id = "0123456789abcdef0123456789abcdef".to_owned();
    for path in [ReturnPath::Invitation(id.clone()), ReturnPath::Code(id.clone()), ReturnPath::Ignored] {
        assert_eq!(ReturnPath::parse(&config, &path.address(&config).to_uppercase()), Some(path));
    }
    let elsewhere = format!("bounce+{id}@example.org");
    for other in [&elsewhere, "bounce+1@certified.example.org", "é@certified.example.org", "", "@"] {
        assert_eq!(ReturnPath::parse(&config, other), None, "{other}");
    }
}

const TIMEOUT: Duration = Duration::from_secs(600);

#[tokio::test]
async fn probes_share_the_connection_of_the_mails() {
    let (relay, mut events) = server(accept_all).await;
    let mut drain_events = || std::iter::from_fn(|| events.try_recv().ok()).collect::<Vec<_>>();
    relay.send(None, &ben(), mail("a")).await.unwrap();
    drain_events();
    for expected in [vec![], ["MAIL FROM:<>", "RSET"].map(|line| SmtpEvent::Command(line.to_owned())).into()]
    {
        relay.probe(&mut Instant::now(), TIMEOUT).await.unwrap().unwrap();
        assert_eq!(drain_events(), expected);
    }
    assert!(relay.probe(&mut (Instant::now() + TIMEOUT), TIMEOUT).await.is_none());
    let _busy = relay.pool.permits.acquire_many(relay.pool.permits.available_permits() as u32).await;
    relay.probe(&mut Instant::now(), Duration::from_millis(50)).await.unwrap().unwrap_err();
    assert_eq!(drain_events(), []);
}

#[tokio::test]
async fn a_probe_replaces_a_dead_connection() {
    let senders = std::sync::atomic::AtomicU32::new(0);
    let is_second = move || senders.fetch_add(1, Ordering::Relaxed) == 1;
    let (relay, mut events) =
        server(move |command| accept_all(command).filter(|_| !command.starts_with("MAIL") || !is_second()))
            .await;
    for _ in 0..2 {
        relay.probe(&mut Instant::now(), TIMEOUT).await.unwrap().unwrap();
        assert!(std::iter::from_fn(|| events.try_recv().ok()).any(|event| event == SmtpEvent::Connection));
        while events.try_recv().is_ok() {}
    }
}

#[tokio::test]
async fn mails_and_probes_replace_an_old_connection() {
    let (relay, mut events) = server(accept_all).await;
    let began = Instant::now();
    relay.send(None, &ben(), mail("a")).await.unwrap();
    let opened_at = relay.pool.lock_idle_connections()[0].0.reusable_until - Duration::from_secs(300);
    assert!((began..=Instant::now()).contains(&opened_at));
    for is_probe in [false, true] {
        while events.try_recv().is_ok() {}
        relay.pool.lock_idle_connections()[0].0.reusable_until = Instant::now();
        if is_probe {
            relay.has_accepted_mail.store(false, Ordering::Relaxed);
            relay.probe(&mut Instant::now(), TIMEOUT).await.unwrap().unwrap();
        } else {
            relay.send(None, &ben(), mail("b")).await.unwrap();
        }
        for expected in [SmtpEvent::Command("QUIT".to_owned()), SmtpEvent::Connection] {
            assert_eq!(events.try_recv().unwrap(), expected);
        }
    }
}

#[tokio::test]
async fn a_relay_that_refuses_every_sender_is_down() {
    static HAS_MILTER: AtomicBool = AtomicBool::new(true);
    let (relay, _events) = server(|command| match HAS_MILTER.load(Ordering::Relaxed) {
        false if command.starts_with("MAIL") => Some("451 4.7.1 Service unavailable - try again later\r\n"),
        _ => accept_all(command),
    })
    .await;
    for has_milter in [true, false, true] {
        HAS_MILTER.store(has_milter, Ordering::Relaxed);
        assert_eq!(relay.probe(&mut Instant::now(), TIMEOUT).await.unwrap().is_ok(), has_milter);
    }
}

#[tokio::test]
async fn only_old_spare_connections_are_quit() {
    let ((relay, mut events), (other, _)) = (server(accept_all).await, server(accept_all).await);
    let began = Instant::now();
    for each in [&relay, &other] {
        each.send(None, &ben(), mail("a")).await.unwrap();
    }
    relay.pool.lock_idle_connections().append(&mut other.pool.lock_idle_connections());
    for (now, remaining) in [(began, 2), (began + TIMEOUT, 1)] {
        relay.close_spare_connections(now).await;
        assert_eq!(relay.pool.lock_idle_connections().len(), remaining);
    }
    while events.recv().await.unwrap() != SmtpEvent::Command("QUIT".to_owned()) {}
}

#[tokio::test]
async fn a_refused_login_pauses_only_the_probe() {
    let logins = std::sync::atomic::AtomicU32::new(0);
    let (mut relay, _events) = server(move |command| match command.get(..4) {
        Some("EHLO") => Some("250-mx\r\n250 AUTH PLAIN\r\n"),
        Some("AUTH") if logins.fetch_add(1, Ordering::Relaxed) < 2 => Some("454 4.7.0 too many logins\r\n"),
        Some("AUTH") => Some("235 welcome\r\n"),
        _ => accept_all(command),
    })
    .await;
    relay.server.login = Some(("gateway".to_owned(), server::Password::Fixed("secret".to_owned().into())));
    let began = Instant::now();
    let mut due = began;
    for seconds in [100, 300] {
        due = began;
        relay.probe(&mut due, TIMEOUT).await.unwrap().unwrap_err();
        assert!((began..=Instant::now()).contains(&(due - Duration::from_secs(seconds))));
    }
    relay.send(None, &ben(), mail("code")).await.unwrap();
    relay.probe(&mut due, TIMEOUT).await.unwrap().unwrap();
}

#[tokio::test]
async fn connections_to_postfix_end_by_themselves() {
    let (address, mut events) = serve(accept_all).await;
    let settings = Settings { address, inbound_address: address, ..Settings::default() };
    for (relay, is_probe) in [(Relay::new(&settings), true), (Relay::for_inbound(&settings), false)] {
        if is_probe {
            relay.probe(&mut Instant::now(), TIMEOUT).await.unwrap().unwrap();
        } else {
            relay.send(None, &ben(), mail("a")).await.unwrap();
        }
        let latest_end = Instant::now() + Duration::from_secs(2);
        assert!(relay.pool.lock_idle_connections().iter().all(|(idle, _)| idle.reusable_until <= latest_end));
        let quit = async { while events.recv().await.unwrap() != SmtpEvent::Command("QUIT".to_owned()) {} };
        tokio::time::timeout(TIMEOUT / 10, quit).await.expect("the idle connection is closed");
    }
}

#[tokio::test]
async fn a_restarted_milter_costs_no_attempt() {
    for is_hosted in [false, true] {
        // As in Postfix, only a new connection reaches the milter again.
        let has_milter = Arc::new(AtomicBool::new(true));
        let is_connected = Arc::clone(&has_milter);
        let (address, _events) = serve(move |command| {
            is_connected.fetch_or(command.is_empty(), Ordering::Relaxed);
            match command.get(..4).filter(|_| !is_connected.load(Ordering::Relaxed)) {
                Some("MAIL") => Some("451 4.7.1 Service unavailable - try again later\r\n"),
                Some("RCPT" | "DATA") => Some("503 5.5.1 Error: need MAIL command\r\n"),
                _ => accept_all(command),
            }
        })
        .await;
        let settings = Settings { address, ..Settings::default() };
        let relay = if is_hosted { hosted_relay(address) } else { Relay::new(&settings) };
        for _ in 0..2 {
            relay.send(None, &ben(), mail("a")).await.unwrap();
            has_milter.store(false, Ordering::Relaxed);
        }
        assert!(relay.rate_limiter().interval(Instant::now()).is_zero());
    }
}

#[tokio::test]
#[ignore = "system, ci: needs root and IPv6"]
async fn a_silent_address_hides_no_working_one() {
    const HAS_OWN_HOSTS: &str = "FAIRPOST_TEST_HAS_OWN_HOSTS";
    if std::env::var_os(HAS_OWN_HOSTS).is_none() {
        let hosts = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&hosts, "::1 relay.test\n127.0.0.1 relay.test\n").unwrap();
        let output = std::process::Command::new("unshare")
            .args(["-mn", "sh", "-ec", r#"ip link set lo up; mount --bind "$0" /etc/hosts; exec "$@""#])
            .args([hosts.path(), &std::env::current_exe().unwrap()])
            .args(["--ignored", "a_silent_address_hides_no_working_one"])
            .env(HAS_OWN_HOSTS, "1")
            .output()
            .unwrap();
        return assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
    }
    let host = format!("relay.test:{}", serve(accept_all).await.0.port());
    let first_address = tokio::net::lookup_host(&host).await.unwrap().next().unwrap();
    // Linux drops the packets for a listener whose backlog is full.
    let silent = tokio::net::TcpSocket::new_v6().unwrap();
    silent.bind(first_address).unwrap();
    let _listener = silent.listen(0).unwrap();
    let _backlog = tokio::net::TcpStream::connect(first_address).await.unwrap();
    let settings =
        Settings { host: Some(host), tls: Some(crate::config::RelayTls::None), ..Settings::default() };
    Relay::open(&settings).unwrap().send(None, &ben(), mail("a")).await.unwrap();
}
