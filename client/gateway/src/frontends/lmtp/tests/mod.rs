//! Tests of the LMTP server's replies to Postfix, with a real store, a real CA, and a known cluster key.

mod delivery;
mod fixture;
pub(super) mod hosted;
mod login;
mod obstacles;
mod relay_account;
mod reports;

use std::net::SocketAddr;

use fairpost::internal::mail::CoverMail;
use fairpost::seal::Options;
use fairpost::{Address, Card, Protocol, SealedMail, Span, Spool, Verdict};
use fairpost_proto::threshold_signing::Message;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::*;
use crate::delivery::certify_mail;
use crate::model::{AddressOrDomain, Exchange, Mail, MailId, Stage};
use crate::testing::slow_service::SlowService;
use crate::testing::smtp::{SmtpEvent, accept_all, no_cards, serve as serve_relay};

use crate::testing::Provider;

const ANNA: &str = "anna@example.org";
const MAIL: &str = "Received: from laptop by mx.example.org id 4abc; Mon, 21 Dec 2026 10:00:00 +0000\r\n\
    X-Original-To: lawyer@example.com\r\nFrom: Anna <anna@example.org>\r\nTo: ben@example.net\r\nBcc: lawyer@example.com\r\n\
    Subject: =?utf-8?q?K=C3=BCndigung?=\r\nMessage-ID: <one@example.org>\r\nContent-Language: de-AT\r\n\r\nzum 31. M\u{e4}rz\r\n";

/// An LMTP connection to the gateway, in Postfix's role.
struct LmtpClient {
    stream: BufReader<TcpStream>,
}

impl LmtpClient {
    async fn connect(gateway: &Arc<Gateway>, kind: ListenerKind) -> Self {
        let mut postfix = Self::connect_anonymously(gateway, kind).await;
        if kind != ListenerKind::Inbound {
            let secret = LoginSecret::read(&gateway.config.login_secret_file()).unwrap();
            assert_eq!(postfix.log_in(&secret).await, "235 2.7.0 logged in");
        }
        postfix
    }

    async fn request_challenge(&mut self) -> String {
        self.command("AUTH CRAM-MD5\r\n").await.strip_prefix("334 ").unwrap().to_owned()
    }

    async fn log_in(&mut self, secret: &LoginSecret) -> String {
        let response = secret.respond(&self.request_challenge().await).unwrap();
        self.command(&format!("{response}\r\n")).await
    }

    async fn connect_anonymously(gateway: &Arc<Gateway>, kind: ListenerKind) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(accept_connections(Arc::clone(gateway), listener, kind));
        let mut postfix = Self { stream: BufReader::new(TcpStream::connect(address).await.unwrap()) };
        assert_eq!(postfix.read_reply().await, "220 certified.example.org LMTP Fairpost");
        assert!(postfix.command("LHLO mx.example.org\r\n").await.contains("250-PIPELINING\n"));
        postfix
    }

    /// Reads one reply, with all its lines.
    async fn read_reply(&mut self) -> String {
        let mut reply = String::new();
        loop {
            let start = reply.len();
            self.stream.read_line(&mut reply).await.unwrap();
            if reply.as_bytes()[start..].get(3) != Some(&b'-') {
                return reply.replace("\r\n", "\n").trim_end().to_owned();
            }
        }
    }

    async fn command(&mut self, text: &str) -> String {
        self.stream.write_all(text.as_bytes()).await.unwrap();
        self.read_reply().await
    }

    /// Sends a mail with pipelining. Returns the refusals of RCPT, then the reply to DATA for each accepted recipient.
    async fn send(&mut self, from: &str, to: &[&str], mail: &str) -> Vec<String> {
        let recipients: String = to.iter().map(|to| format!("RCPT TO:<{to}>\r\n")).collect();
        let start = self.command(&format!("MAIL FROM:<{from}> BODY=8BITMIME\r\n{recipients}DATA\r\n")).await;
        assert_eq!(start, "250 2.1.0 ok");
        let mut replies = Vec::new();
        for _ in to {
            replies.push(self.read_reply().await);
        }
        let accepted = replies.iter().filter(|reply| reply.starts_with("250")).count();
        if self.read_reply().await.starts_with("354") {
            self.stream
                .write_all(format!("{}.\r\n", mail.replace("\r\n.", "\r\n..")).as_bytes())
                .await
                .unwrap();
            for _ in 0..accepted {
                replies.push(self.read_reply().await);
            }
        }
        replies.retain(|reply| reply != "250 2.1.5 ok");
        replies
    }

    /// Submits a mail from Anna, and returns it as it is stored.
    async fn certify(&mut self, gateway: &Gateway, to: &str, mail: &str) -> Mail {
        let replies = self.send(ANNA, &[to], mail).await;
        let id = replies[0].strip_prefix("250 2.0.0 certified as ").unwrap_or_else(|| panic!("{replies:?}"));
        let id = id.trim_end_matches(" earlier");
        gateway.store.expect_mail(&MailId::new(id)).await
    }
}

/// Submits a mail from Anna as Postfix does, and returns it as it is stored.
pub(in crate::frontends) async fn submit_by_lmtp(gateway: &Arc<Gateway>, to: &str, mail: &str) -> Mail {
    LmtpClient::connect(gateway, ListenerKind::Submission).await.certify(gateway, to, mail).await
}

/// A gateway that relays nothing.
async fn gateway_without_relay(provider: &Provider) -> Arc<Gateway> {
    // Nothing listens there.
    gateway_with_relay(provider, SocketAddr::from(([127, 0, 0, 1], 1)), "").await
}

/// Opens a gateway that relays nothing, and connects to its submission port.
async fn connect_to_submission() -> (Provider, Arc<Gateway>, LmtpClient) {
    let provider = Provider::new();
    let gateway = gateway_without_relay(&provider).await;
    let postfix = LmtpClient::connect(&gateway, ListenerKind::Submission).await;
    (provider, gateway, postfix)
}

/// A gateway that relays mails to this server, with further settings.
async fn gateway_with_relay(provider: &Provider, address: SocketAddr, settings: &str) -> Arc<Gateway> {
    let config = format!(
        "{}[relay]\naddress = '{address}'\ninbound_address = '{address}'\npickup_url = 'https://pickup.example.org'\n[submission]\nlisten = '127.0.0.1:0'\n\
         max_bytes = 200000\nrecipients = 3\nconnections = 2\n{settings}",
        no_cards().await
    );
    provider.gateway_with(&config).await
}

/// What the recipient of a mail reads once it is released.
async fn released_content(provider: &Provider, gateway: &Gateway, mail: &Mail) -> String {
    let part = gateway.store.files().get(&mail.sealed_file()).await.unwrap().unwrap();
    let mut sealed = SealedMail::read(part).unwrap();
    let reader = match gateway.store.expect_delivery(&mail.exchange).await.identity {
        Some(encrypted) => {
            let text = gateway.vault.decrypt(&encrypted).unwrap();
            fairpost::Identity::from_secret_text(std::str::from_utf8(&text).unwrap()).unwrap()
        }
        None => provider.certified_identity(mail.recipient.as_str()),
    };
    let lock = sealed.lock_for(reader.sealing_key()).unwrap();
    let (cluster, verdict, exchange) = (provider.trust.cluster(), Verdict::Released, sealed.exchange());
    let token = provider.token(&Message::Verdict { cluster, verdict, exchange });
    let mut content = Vec::new();
    sealed.unlock(&lock, &token, &mut content).unwrap();
    String::from_utf8(content).unwrap()
}

#[tokio::test]
async fn each_recipient_gets_a_separate_reply() {
    let (_provider, gateway, mut postfix) = connect_to_submission().await;
    let replies =
        postfix.send(ANNA, &["ben@example.net", "gr\u{fc}n@example.net", "bea@example.com"], MAIL).await;
    assert!(replies[0].starts_with("553 5.1.3 the recipient's address"), "{replies:?}");
    assert!(replies[1..].iter().all(|reply| reply.starts_with("250 2.0.0 certified as ")), "{replies:?}");
    let mails = gateway
        .store
        .mails_of(&AddressOrDomain::Domain("example.org".to_owned()), &Default::default(), None, 9)
        .await
        .unwrap();
    let mut found: Vec<_> = mails.iter().map(|mail| (mail.recipient.as_str(), mail.protocol)).collect();
    found.sort_unstable_by_key(|(recipient, _)| *recipient);
    // Bea is a customer as well, and has a card.
    assert_eq!(found, [("bea@example.com", Protocol::Cmp2), ("ben@example.net", Protocol::Cmp1)]);
    for mail in &mails {
        assert_eq!(
            (mail.stage, mail.language.as_str(), mail.subject.as_str()),
            (Stage::Sealed, "de", "Kündigung")
        );
        assert_eq!(mail.message_id, "<one@example.org>");
        assert!(gateway.store.delivery_by_exchange(&mail.exchange).await.unwrap().is_some());
    }
}

#[tokio::test]
async fn recipients_read_nothing_of_the_others() {
    let (provider, gateway, mut postfix) = connect_to_submission().await;
    for to in ["ben@example.net", "lawyer@example.com"] {
        let mail = postfix.certify(&gateway, to, MAIL).await;
        let expected = "From: Anna <anna@example.org>\r\nTo: ben@example.net\r\nSubject: =?utf-8?q?K=C3=BCndigung?=\r\n\
            Message-ID: <one@example.org>\r\nContent-Language: de-AT\r\n\r\nzum 31. März\r\n";
        assert_eq!(released_content(&provider, &gateway, &mail).await, expected);
    }
}

#[tokio::test]
async fn refusals_say_what_is_wrong() {
    let (_provider, gateway, mut postfix) = connect_to_submission().await;
    let from = |from: &str| MAIL.replace("Anna <anna@example.org>", from);
    let with_field = |line: &str| format!("{line}\r\n{MAIL}");
    let large = format!("{MAIL}{}", "large\r\n".repeat(40_000));
    for (sender, mail, expected) in [
        (
            ANNA,
            from("Boss <boss@example.org>"),
            "550 5.7.1 the From address of this mail is boss@example.org, but it was sent by anna@",
        ),
        (
            ANNA,
            from("anna@example.org, boss@example.org"),
            "550 5.7.1 the From address of this mail is anna@example.org, boss@",
        ),
        (
            ANNA,
            with_field("From: boss@example.org"),
            "550 5.7.1 the From address of this mail is boss@example.org, Anna",
        ),
        (ANNA, from(""), "550 5.7.1 the From address of this mail is nobody"),
        ("", MAIL.to_owned(), "550 5.7.1 this mail has no envelope sender"),
        (
            "eve@example.net",
            from("eve@example.net"),
            "550 5.7.1 eve@example.net can't send certified mail here",
        ),
        ("\"a b\"@example.org", MAIL.to_owned(), "553 5.1.7 the sender's address"),
        (ANNA, "From: anna@example.org\r\nSubject:\r\n\r\n\r\n".to_owned(), "554 5.6.0 this mail is empty"),
        (
            ANNA,
            with_field("Fairpost-Gateway: certified.example.org"),
            "554 5.4.6 mail loop: this mail was already certified here",
        ),
        (ANNA, large, "552 5.3.4 this mail has 0.2 MB, and the limit for certified mail is"),
    ] {
        let replies = postfix.send(sender, &["ben@example.net"], &mail).await;
        assert!(replies.len() == 1 && replies[0].starts_with(expected), "{expected}: {replies:?}");
    }
    // Another gateway's marker is no loop, and the sender's address is case-insensitive.
    postfix
        .certify(&gateway, "ben@example.net", &with_field("Fairpost-Gateway: certified.example.net"))
        .await;
    postfix.certify(&gateway, "ben@example.net", &from("ANNA@EXAMPLE.ORG")).await;
}

#[tokio::test]
async fn a_repeated_mail_is_the_same_one() {
    let (_provider, gateway, mut postfix) = connect_to_submission().await;
    let nameless = MAIL.replace("Message-ID: <one@example.org>\r\n", "");
    let mut ids = Vec::new();
    for (to, mail, number) in [
        ("ben@example.net", MAIL.to_owned(), 1),
        ("ben@example.net", MAIL.to_owned(), 1),
        // Postfix has requeued the mail (`postsuper -r`), and added a `Received` field.
        ("ben@example.net", format!("Received: by mx.example.org id 4abd\r\n{MAIL}"), 1),
        ("bea@example.net", MAIL.to_owned(), 2),
        ("ben@example.net", MAIL.replace("<one@", "<two@"), 3),
        ("ben@example.net", MAIL.replace("31.", "30."), 4),
        // Without a Message-ID, Postfix's queue ID tells mails apart.
        ("ben@example.net", nameless.clone(), 5),
        ("ben@example.net", nameless.clone(), 5),
        ("ben@example.net", nameless.replace("id 4abc", "id 4abe"), 6),
    ] {
        ids.push(postfix.certify(&gateway, to, &mail).await.id);
        ids.dedup();
        assert_eq!(ids.len(), number, "{mail}");
    }
}

#[tokio::test]
async fn only_another_protection_bounces_a_repetition() {
    let (_provider, gateway, mut postfix) = connect_to_submission().await;
    let id = postfix.certify(&gateway, "ben@example.net", MAIL).await.id;
    for (field, code, words) in [
        ("", "250", "earlier"),
        ("Fairpost-Days: 9\r\n", "250", "ignored options: days"),
        ("Fairpost-Passphrase: blue harbour\r\n", "554", "new Message-ID"),
    ] {
        let mail = MAIL.replace("Message-ID:", &format!("{field}Message-ID:"));
        let reply = postfix.send(ANNA, &["ben@example.net"], &mail).await.concat();
        assert!(reply.starts_with(code) && reply.contains(id.as_str()) && reply.contains(words), "{reply}");
    }
}

#[tokio::test]
async fn programs_repeat_mails_by_their_keys() {
    let provider = Provider::new();
    let gateway = gateway_without_relay(&provider).await;
    let certify = async |key: Option<&str>| {
        let original = certify_mail::SubmittedMail {
            sender: Address::parse(ANNA).unwrap(),
            recipient: Address::parse("ben@example.net").unwrap(),
            mail: Spool::of(MAIL.as_bytes()).unwrap(),
            language: None,
            requested: certify_mail::RequestedOptions { days: Some(1), ..Default::default() },
            key: key.map(str::to_owned),
            max_bytes: None,
        };
        certify_mail::certify(&gateway, original).await.unwrap()
    };
    let first = certify(Some("1")).await;
    assert_eq!(first.expires, first.created.plus(Span::from_seconds(86_400)));
    assert_eq!(certify(Some("1")).await, first);
    assert_ne!(certify(Some("2")).await.id, first.id);
    assert_eq!(certify(None).await.id, certify(None).await.id);
}

#[tokio::test]
async fn past_a_limit_the_next_mail_is_taken() {
    let (_provider, gateway, mut postfix) = connect_to_submission().await;
    assert!(postfix.command(&format!("NOOP {}\r\n", "a".repeat(100_000))).await.starts_with("500 5.5.2"));
    assert!(postfix.command("EHLO mx.example.org\r\n").await.contains("this port speaks LMTP"));
    let large = postfix.command("MAIL FROM:<anna@example.org> SIZE=25000000\r\n").await;
    assert!(large.starts_with("552 5.3.4 this mail has 25.0 MB"), "{large}");
    assert!(postfix.command("DATA\r\n").await.starts_with("503"));
    let all = ["a@example.net", "b@example.net", "c@example.net", "d@example.net"];
    let replies = postfix.send(ANNA, &all, MAIL).await;
    assert!(replies[0].starts_with("452 4.5.3 too many recipients, the limit is 3"), "{replies:?}");
    assert_eq!(replies.len(), 4);

    let address = postfix.stream.get_ref().peer_addr().unwrap();
    let mut second = BufReader::new(TcpStream::connect(address).await.unwrap());
    // A connection counts towards the limit once it has its greeting.
    second.read_line(&mut String::new()).await.unwrap();
    let mut third = String::new();
    TcpStream::connect(address).await.unwrap().read_to_string(&mut third).await.unwrap();
    assert!(third.starts_with("421 4.3.2 too many connections (2 are open)"), "{third}");
    postfix.certify(&gateway, "ben@example.net", MAIL).await;
}

#[tokio::test]
async fn only_a_dot_between_two_crlf_ends_a_mail() {
    let (provider, gateway, mut postfix) = connect_to_submission().await;
    let hidden =
        "\n.\r\nMAIL FROM:<boss@example.org>\r\nRCPT TO:<ben@example.net>\r\nDATA\r\n\r.\r\n.\n..x\r\n";
    let mail = postfix.certify(&gateway, "ben@example.net", &format!("{MAIL}{hidden}")).await;
    assert!(released_content(&provider, &gateway, &mail).await.ends_with(hidden));
    // The dot also ends an empty mail.
    let replies = postfix.send(ANNA, &["ben@example.net"], "").await;
    assert!(replies[0].starts_with("550 5.7.1 the From address of this mail is nobody"), "{replies:?}");
    assert_eq!(postfix.command("QUIT\r\n").await, "221 2.0.0 bye");
}

#[tokio::test]
async fn idle_timeout_and_shutdown_get_a_reply() {
    let provider = Provider::new();
    let default_gateway = gateway_without_relay(&provider).await;
    let mut postfix = LmtpClient::connect(&default_gateway, ListenerKind::Submission).await;
    default_gateway.stop();
    assert_eq!(postfix.read_reply().await, "421 4.3.2 the gateway is shutting down: try again");
    let short_timeout_gateway =
        gateway_with_relay(&provider, SocketAddr::from(([127, 0, 0, 1], 1)), "idle_seconds = 1").await;
    let mut postfix = LmtpClient::connect(&short_timeout_gateway, ListenerKind::Submission).await;
    assert_eq!(postfix.read_reply().await, "421 4.4.2 timeout: no input for 1 seconds");
}

#[tokio::test]
async fn a_subject_alone_is_a_mail() {
    let (_provider, gateway, mut postfix) = connect_to_submission().await;
    let mail = "From: anna@example.org\r\nSubject: I give notice\r\n\r\n";
    assert_eq!(postfix.certify(&gateway, "ben@example.net", mail).await.subject, "I give notice");
}

#[tokio::test]
async fn subjects_for_notifications_are_decoded_whole() {
    let (_provider, gateway, mut postfix) = connect_to_submission().await;
    for (encoded, subject) in
        [("=?utf-8?q?K=C3?= =?utf-8?q?=BCndigung?=", "Kündigung"), ("=?gb2312?B?zajWqg==?=", "通知")]
    {
        let mail = format!("From: {ANNA}\r\nSubject: {encoded}\r\n\r\nText\r\n");
        assert_eq!(postfix.certify(&gateway, "ben@example.net", &mail).await.subject, subject);
    }
}

#[tokio::test]
async fn typos_and_capitals_get_no_identity() {
    let (_provider, gateway, mut postfix) = connect_to_submission().await;
    assert_eq!(postfix.certify(&gateway, "tpyo@example.org", MAIL).await.protocol, Protocol::Cmp2);
    assert_eq!(postfix.certify(&gateway, "ANNA@example.org", MAIL).await.recipient.as_str(), ANNA);
    assert!(postfix.send("Anna@example.org", &["ben@example.net"], MAIL).await[0].starts_with("250"));
    let customers = gateway.customers.list().await.unwrap();
    assert_eq!(customers.iter().map(|(customer, _)| customer.address.as_str()).collect::<Vec<_>>(), [ANNA]);
}

/// A sealed mail from another provider's customer to Bea, who is one of this provider.
async fn foreign_sealed_mail(provider: &Provider, gateway: &Gateway) -> String {
    let (eve, bea) =
        (provider.certified_identity("eve@example.net"), Address::parse("bea@example.com").unwrap());
    let bea = gateway.customers.identity(&bea).await.unwrap();
    let card = Card::parse(&bea.card(fairpost::now()).unwrap()).unwrap();
    let (mut part, mut mail) = (Vec::new(), Vec::new());
    let text = std::io::Cursor::new("Subject: Hello\n\nHello\n");
    let sealed =
        fairpost::seal::seal(&eve, &card, &provider.trust, Options::default(), text, &mut part).unwrap();
    let cover = CoverMail {
        from: eve.address(),
        to: bea.address(),
        expires: sealed.terms.expires,
        exchange: sealed.exchange,
        protocol: Protocol::Cmp2,
        message_id: "elsewhere@certified.example.net",
        date: sealed.terms.created,
    };
    fairpost::internal::mail::pack(&cover, part.as_slice(), &mut mail).unwrap();
    format!(
        "Received: from elsewhere\r\nFairpost-Gateway: certified.example.net\r\n{}",
        String::from_utf8(mail).unwrap()
    )
}

#[tokio::test]
async fn sealed_mails_for_customers_get_a_link() {
    let provider = Provider::new();
    let (address, mut events) = serve_relay(accept_all).await;
    let gateway = gateway_with_relay(&provider, address, "").await;
    let mut postfix = LmtpClient::connect(&gateway, ListenerKind::Inbound).await;
    let mut next = async || {
        loop {
            if let SmtpEvent::Mail(mail) = events.recv().await.unwrap() {
                return mail.strip_suffix(".\r\n").unwrap().replace("\r\n..", "\r\n.");
            }
        }
    };
    let sealed = foreign_sealed_mail(&provider, &gateway).await;
    let exchange = SealedMail::read(sealed.as_bytes()).unwrap().exchange();
    // Postfix may deliver the mail twice. Its link stays the same.
    let mut forwarded = Vec::new();
    for _ in 0..2 {
        assert_eq!(
            postfix.send("eve@example.net", &["bea@example.com"], &sealed).await,
            ["250 2.0.0 forwarded"]
        );
        forwarded.push(next().await);
    }
    let delivery = gateway.store.expect_delivery(&Exchange::from(exchange)).await;
    assert_eq!((delivery.sender.as_str(), delivery.protocol), ("eve@example.net", Protocol::Cmp2));
    assert!(
        forwarded[0].contains(&format!("https://pickup.example.org/m/{}", delivery.link.expose_secret())),
        "{}",
        forwarded[0]
    );
    assert!(
        forwarded[0].starts_with("Received: from elsewhere\r\n")
            && forwarded[0].contains("<elsewhere@certified.example.net>")
    );
    assert_eq!(SealedMail::read(forwarded[0].as_bytes()).unwrap().exchange(), exchange);
    assert_eq!(forwarded[0], forwarded[1]);

    // Forwarded unchanged: an ordinary mail, one that has its link, and sealed mails for other recipients.
    for (to, mail) in [
        ("bea@example.com", MAIL),
        ("bea@example.com", forwarded[0].as_str()),
        ("eve@example.org", sealed.as_str()),
        ("ben@example.net", sealed.as_str()),
    ] {
        assert_eq!(postfix.send("", &[to], mail).await, ["250 2.0.0 forwarded"]);
        assert_eq!(next().await, mail);
    }
}

#[tokio::test]
async fn customers_mails_wait_while_postfix_refuses() {
    let provider = Provider::new();
    let (address, _events) = serve_relay(|command| match command {
        command if command.starts_with("RCPT TO:<bea@") => Some("550 5.1.1 nobody of this name\r\n"),
        command if command.starts_with("RCPT") => Some("450 4.2.0 later\r\n"),
        other => accept_all(other),
    })
    .await;
    let gateway = gateway_with_relay(&provider, address, "").await;
    let mut postfix = LmtpClient::connect(&gateway, ListenerKind::Inbound).await;
    let replies = postfix.send("eve@example.net", &["bea@example.com", "anna@example.org"], MAIL).await;
    assert_eq!(replies, ["550 5.1.1 nobody of this name", "450 4.2.0 later"]);
}

#[tokio::test]
async fn incoming_envelopes_go_back_as_they_came() {
    let provider = Provider::new();
    let (address, mut events) = serve_relay(accept_all).await;
    let gateway = gateway_with_relay(&provider, address, "").await;
    let mut postfix = LmtpClient::connect(&gateway, ListenerKind::Inbound).await;
    let long = format!("{}@example.net", "a".repeat(1000));
    for path in [
        "scanner@[203.0.113.7]",
        "a@[IPv6:::1]",
        &long,
        "root",
        "\"a> \\\"b\"@example.net",
        "a..b@c_d",
        "ü@ü.example",
    ] {
        assert_eq!(postfix.send(path, &[path], MAIL).await, ["250 2.0.0 forwarded"], "{path}");
        let received: Vec<_> = std::iter::from_fn(|| events.try_recv().ok()).collect();
        for start in [format!("MAIL FROM:<{path}> SIZE="), format!("RCPT TO:<{path}>")] {
            let is_expected =
                |event: &SmtpEvent| matches!(event, SmtpEvent::Command(line) if line.starts_with(&start));
            assert!(received.iter().any(is_expected), "{start}: {received:?}");
        }
    }
    assert!(postfix.command("MAIL FROM:<a> AUTH=<> SIZE=100000001\r\n").await.starts_with("552 "));
}

#[tokio::test]
async fn no_mail_is_reinjected_as_the_gateways_own() {
    let provider = Provider::new();
    let (address, mut events) = serve_relay(|command| match command {
        command if command.starts_with("EHLO") => {
            Some("250-mx\r\n250 XFORWARD NAME ADDR PROTO HELO SOURCE\r\n")
        }
        command if command.contains("HELO=") => Some("501 5.5.4 Bad HELO syntax\r\n"),
        command if command.contains("ADDR=bad") => Some("501 5.5.4 Bad ADDR syntax\r\n"),
        other => accept_all(other),
    })
    .await;
    let gateway = gateway_with_relay(&provider, address, "").await;
    let mut postfix = LmtpClient::connect(&gateway, ListenerKind::Inbound).await;
    let mut xforward_commands = || {
        let commands = std::iter::from_fn(|| events.try_recv().ok()).filter_map(|event| match event {
            SmtpEvent::Command(line) if line.starts_with("XFORWARD") => Some(line),
            _ => None,
        });
        commands.collect::<Vec<_>>()
    };
    let stranger = "XFORWARD NAME=mx.example.net ADDR=IPv6:2001:db8::9 PORT=4711 SOURCE=REMOTE";
    let (greeting, unknown) =
        ("XFORWARD PROTO=ESMTP HELO=a+20b IDENT=4abc", "XFORWARD ADDR=192.0.0.8 SOURCE=REMOTE");
    let long_greeting = format!("XFORWARD HELO={}", "a".repeat(256));
    let cases: [(&[&str], &[&str]); 4] = [
        (&[stranger, greeting], &[stranger, greeting]),
        // Neither the previous mail's client counts, nor that of an aborted one.
        (&[], &[unknown]),
        (&["XFORWARD ADDR=127.0.0.1 SOURCE=LOCAL", "RSET"], &[unknown]),
        (&[stranger, &long_greeting], &[stranger]),
    ];
    for (commands, expected) in cases {
        for command in commands {
            assert_eq!(postfix.command(&format!("{command}\r\n")).await, "250 2.0.0 ok");
        }
        assert_eq!(
            postfix.send("eve@example.net", &["bea@example.com"], MAIL).await,
            ["250 2.0.0 forwarded"]
        );
        assert_eq!(xforward_commands(), expected);
    }

    // Forwarded bounces and other providers' accepted mails take this way.
    gateway.inbound_relay.send(None, &Address::parse(ANNA).unwrap(), MAIL.as_bytes().to_vec()).await.unwrap();
    assert_eq!(xforward_commands(), [unknown]);

    postfix.command("XFORWARD ADDR=bad\r\n").await;
    let replies = postfix.send("eve@example.net", &["bea@example.com"], MAIL).await;
    assert!(replies[0].starts_with("451 "), "{replies:?}");
}

#[tokio::test]
async fn copies_within_a_quota_are_sent() {
    let (provider, directory) = (Provider::new(), SlowService::default());
    let url = directory.serve_not_found().await;
    let settings = format!(
        "cards.directories.'example.net' = '{url}'\nprovider.quota_bytes = 2_500_000\nsubmission.listen = '127.0.0.1:0'"
    );
    let gateway = provider.gateway_with(&settings).await;
    let mut postfix = LmtpClient::connect(&gateway, ListenerKind::Submission).await;
    // All copies pass the early check of the quota before the first is charged.
    directory.hold_until(crate::delivery::gateway::MAX_CONCURRENT_COPIES);
    let to = ["a@example.net", "b@example.net", "c@example.net", "d@example.net"];
    let replies = postfix
        .send(ANNA, &to, &format!("{MAIL}{}", "Dear tenant, the rent rises.\r\n".repeat(35_000)))
        .await;
    assert_eq!(replies.iter().filter(|reply| reply.starts_with("250 ")).count(), 2, "{replies:?}");
}

#[tokio::test]
async fn recipients_wait_for_their_directory_together_and_get_replies_in_order() {
    let (provider, directory) = (Provider::new(), SlowService::default());
    let url = directory.serve_not_found().await;
    let settings = format!("cards.directories.'example.net' = '{url}'\nsubmission.listen = '127.0.0.1:0'");
    let gateway = provider.gateway_with(&settings).await;
    let mut postfix = LmtpClient::connect(&gateway, ListenerKind::Submission).await;
    let to: Vec<_> = (0..10).map(|number| format!("tenant{number}@example.net")).collect();
    directory.hold_until(crate::delivery::gateway::MAX_CONCURRENT_COPIES);
    let replies = postfix.send(ANNA, &to.iter().map(String::as_str).collect::<Vec<_>>(), MAIL).await;
    assert_eq!(
        (replies.len(), directory.peak_and_total()),
        (10, (crate::delivery::gateway::MAX_CONCURRENT_COPIES, 10))
    );
    for (reply, to) in replies.iter().zip(to) {
        let id = reply.strip_prefix("250 2.0.0 certified as ").unwrap();
        assert_eq!(gateway.store.expect_mail(&MailId::new(id)).await.recipient.as_str(), to);
    }
}
