//! Tests of bounces and other mails to the gateway's own domain, and of how the sender is notified of them.

use mail_parser::MessageParser;
use tokio::sync::mpsc::UnboundedReceiver;

use super::*;
use crate::delivery::queue;
use crate::model::{MailAction, TaskOutcome};
use crate::services::smtp::ReturnPath;

/// A mail from Anna to Ben whose invitation the relay has accepted, and a gateway that runs its queue.
struct SentInvitation {
    gateway: Arc<Gateway>,
    postfix: LmtpClient,
    mail: Mail,
    signed: UnboundedReceiver<SmtpEvent>,
    unsigned: UnboundedReceiver<SmtpEvent>,
    _provider: Provider,
}

impl SentInvitation {
    async fn new(has_unsigned_port: bool) -> Self {
        let provider = Provider::new();
        let ((address, mut signed), (other, unsigned)) =
            (serve_relay(accept_all).await, serve_relay(accept_all).await);
        let other = if has_unsigned_port { format!("inbound_address = '{other}'") } else { String::new() };
        let config = format!(
            "cards.ask_providers = false\nevidence.posting = false\n[relay]\naddress = '{address}'\nconnections = \
             1\n{other}\n\
             [submission]\nlisten = '127.0.0.1:0'\nmax_bytes = 200000"
        );
        let gateway = provider.gateway_with(&config).await;
        tokio::spawn(queue::work(Arc::clone(&gateway), || {}));
        let mut postfix = LmtpClient::connect(&gateway, ListenerKind::Submission).await;
        let mail = postfix.certify(&gateway, "ben@example.net", &MAIL.replace("de-AT", "en")).await;
        while !text(&next_mail(&mut signed).await).contains("on its way") {}
        Self { gateway, postfix, mail, signed, unsigned, _provider: provider }
    }

    /// Delivers a mail to the invitation's return path. Returns whether the gateway acted on it.
    async fn receive(&mut self, from: &str, report: &str) -> bool {
        let to = ReturnPath::Invitation(self.mail.id.to_string()).address(&self.gateway.config);
        let replies = self.postfix.send(from, &[&to], report).await;
        assert!(replies[0].starts_with("250 2.0.0"), "{replies:?}");
        replies[0].ends_with("noted")
    }

    async fn stored_mail(&self) -> Mail {
        self.gateway.store.expect_mail(&self.mail.id).await
    }

    /// Ends the mail as the cluster's verdict would, and returns the notification.
    async fn expire(&mut self) -> String {
        let outcome = TaskOutcome::Reached { stage: Stage::Expired, at: Some(fairpost::now()) };
        self.gateway.store.complete(&MailAction::Follow.on(&self.mail.id), &outcome).await.unwrap();
        self.notification().await
    }

    async fn notification(&mut self) -> String {
        text(&next_mail(&mut self.signed).await)
    }
}

async fn next_mail(events: &mut UnboundedReceiver<SmtpEvent>) -> String {
    loop {
        if let SmtpEvent::Mail(mail) = events.recv().await.unwrap() {
            return mail;
        }
    }
}

fn text(mail: &str) -> String {
    MessageParser::new().parse(mail).unwrap().body_text(0).unwrap().into_owned()
}

/// A report as Postfix writes it. With the returned mail it is longer than any mail that may be certified.
fn report(recipient: &str, action: &str, reason: &str) -> String {
    format!(
        "From: MAILER-DAEMON@mx.example.net\r\nSubject: Delivery report\r\nMIME-Version: 1.0\r\n\
         Content-Type: multipart/report; report-type=delivery-status; boundary=B\r\n\r\n--B\r\n\r\nHello\r\n--B\r\n\
         Content-Type: message/delivery-status\r\n\r\nReporting-MTA: dns; mx.example.net\r\n\r\n\
         Original-Recipient: rfc822; ben@example.net\r\nFinal-Recipient: rfc822; {recipient}\r\nAction: {action}\r\n\
         Diagnostic-Code: smtp; {reason}\r\n\r\n--B\r\nContent-Type: message/rfc822\r\n\r\n{}--B--\r\n",
        "returned\r\n".repeat(30_000)
    )
}

#[tokio::test]
async fn a_failure_has_the_mail_withdrawn() {
    let mut sent = SentInvitation::new(false).await;
    assert!(!sent.receive("", &report("ben@example.net", "relayed", "250 2.0.0 ok")).await);
    assert!(sent.receive("", &report("ben@example.net", "failed", "552 5.2.2 Quota exceeded")).await);
    assert_eq!(sent.stored_mail().await.bounce.unwrap(), "552 5.2.2 Quota exceeded");
    // The cluster may find that the deadline came first.
    let notice = sent.expire().await;
    assert!(
        notice.contains("The invitation did not arrive.") && notice.contains("replied: 552 5.2.2"),
        "{notice}"
    );
}

#[tokio::test]
async fn a_failed_alias_branch_ends_nothing() {
    let mut sent = SentInvitation::new(false).await;
    assert!(sent.receive("", &report("gone@example.net", "failed", "550 5.1.1 user unknown")).await);
    let notice = sent.notification().await;
    for words in ["gone@example.net", "550 5.1.1 user unknown", "stays open"] {
        assert!(notice.contains(words), "{notice}");
    }
    assert_eq!(sent.stored_mail().await.bounce, None);
}

#[tokio::test]
async fn delays_and_late_failures_reach_the_sender() {
    let mut sent = SentInvitation::new(false).await;
    let delay = report("ben@example.net", "delayed", "451 4.4.1 connection timed out");
    assert_eq!([sent.receive("", &delay).await, sent.receive("", &delay).await], [true, false]);
    let notice = sent.notification().await;
    assert!(notice.contains("is delayed") && notice.contains("connection timed out"), "{notice}");
    let notice = sent.expire().await;
    assert!(notice.contains("may never have arrived") && notice.contains("connection timed out"), "{notice}");

    assert!(sent.receive("", &report("ben@example.net", "failed", "451 4.4.7 retry time exceeded")).await);
    let notice = sent.notification().await;
    assert!(notice.contains("did not arrive") && notice.contains("retry time exceeded"), "{notice}");
    assert!(!notice.contains("stays open"), "{notice}");
}

#[tokio::test]
async fn outsiders_mails_are_wrapped_and_unsigned() {
    let forged = "From: boss@example.org\r\nSubject: Pay today\r\n\r\nTransfer 9000 EUR.\r\n";
    let unknown = "From: MAILER-DAEMON@mx.example.net\r\nContent-Type: multipart/report; boundary=B\r\n\r\n\
                   --B\r\n\r\nZustand f\u{fc}nf\r\n--B--\r\n";
    for has_unsigned_port in [true, false] {
        let mut sent = SentInvitation::new(has_unsigned_port).await;
        for (from, original, words) in
            [("eve@example.net", forged, "a reply"), ("", unknown, "could not interpret")]
        {
            assert!(sent.receive(from, original).await);
            let raw = next_mail(if has_unsigned_port { &mut sent.unsigned } else { &mut sent.signed }).await;
            let notice = MessageParser::new().parse(&raw).unwrap();
            assert_eq!(
                notice.from().unwrap().first().unwrap().address(),
                Some("receipts@certified.example.org")
            );
            assert!(text(&raw).contains(words) && raw.is_ascii(), "{raw}");
            let attached =
                String::from_utf8_lossy(&notice.attachments().next().unwrap().decoded()).into_owned();
            assert_eq!(attached.trim_end(), original.trim_end());
        }
        assert_eq!(sent.stored_mail().await.bounce, None);
    }
}

#[tokio::test]
async fn only_the_newest_codes_bounce_counts() {
    let mut sent = SentInvitation::new(false).await;
    let (store, newest) = (sent.gateway.store.clone(), "1".repeat(32));
    let id = newest.clone();
    let issue = store.change_code_record("link", |record| {
        record.return_id = id;
        Ok(())
    });
    issue.await.unwrap();
    for (id, action, is_bounced) in
        [(&"2".repeat(32), "failed", false), (&newest, "delayed", false), (&newest, "failed", true)]
    {
        let to = ReturnPath::Code(id.clone()).address(&sent.gateway.config);
        sent.postfix.send("", &[&to], &report("ben@example.net", action, "mailbox full")).await;
        assert_eq!(store.code_record("link").await.unwrap().unwrap().is_bounced, is_bounced, "{action}");
    }
}

#[tokio::test]
async fn other_addresses_of_the_gateway_are_refused() {
    let (mut sent, own) = (SentInvitation::new(false).await, "certified@certified.example.org");
    assert_eq!(sent.postfix.send("", &[own], MAIL).await, ["250 2.0.0 accepted, no action needed"]);
    assert!(
        sent.postfix.send("ben@example.net", &[own], MAIL).await[0].starts_with("550 5.1.1 nobody reads")
    );
}

#[tokio::test]
async fn a_former_domain_still_takes_its_bounces() {
    let mut sent = SentInvitation::new(false).await;
    let reply =
        "From: ben@example.net\r\nAuto-Submitted: auto-replied\r\nSubject: Away\r\n\r\nBack in May.\r\n";
    for (id, expected) in [("0".repeat(32), "5"), (sent.mail.id.to_string(), "250 2.0.0 noted")] {
        let replies = sent.postfix.send("", &[&format!("bounce+{id}@former.example")], reply).await;
        assert!(replies[0].starts_with(expected), "{replies:?}");
    }
}
