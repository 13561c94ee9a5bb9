//! The deferrals of real relays, at each step.

use std::sync::atomic::AtomicU32;

use tokio::sync::mpsc::UnboundedReceiver;

use super::refusal::ThrottlingScope::{self, Customer, Gateway};
use super::tests::{ben, hosted_relay};
use super::*;
use crate::testing::smtp::{SmtpEvent, accept_all, serve};

/// A relay that gives `reply` to those commands beginning with `step` whose numbers are in `occasions`.
async fn relay(
    step: &'static str,
    reply: &'static str,
    refused_range: std::ops::Range<u32>,
) -> (Relay, UnboundedReceiver<SmtpEvent>) {
    let (count, is_refused) = (AtomicU32::new(0), AtomicBool::new(false));
    let script = move |command: &str| {
        let is_step = command.starts_with(step) && command.is_empty() == step.is_empty();
        if is_step && refused_range.contains(&count.fetch_add(1, Ordering::Relaxed)) {
            is_refused.store(step != ".", Ordering::Relaxed);
            return Some(reply);
        }
        match command.get(..4) {
            Some("QUIT") => None,
            Some("RCPT" | "DATA") if is_refused.load(Ordering::Relaxed) => Some("503 5.5.1 bad sequence\r\n"),
            Some("EHLO") => Some("250-mx\r\n250-PIPELINING\r\n250 AUTH PLAIN\r\n"),
            Some("AUTH") => Some("235 welcome\r\n"),
            _ => {
                is_refused.store(false, Ordering::Relaxed);
                accept_all(command)
            }
        }
    };
    let (address, events) = serve(script).await;
    let mut relay = hosted_relay(address);
    relay.server.login = Some(("gateway".to_owned(), server::Password::Fixed("secret".to_owned().into())));
    (relay, events)
}

fn connections(events: &mut UnboundedReceiver<SmtpEvent>) -> usize {
    std::iter::from_fn(|| events.try_recv().ok()).filter(|event| *event == SmtpEvent::Connection).count()
}

const REPLIES: [(&str, &str, Option<ThrottlingScope>); 13] = [
    ("", "421 4.7.0 too many connections\r\n", Some(Gateway)),
    ("EHLO", "421 4.7.0 Try again later, closing connection. (EHLO)\r\n", Some(Gateway)),
    ("AUTH", "454 4.7.0 Too many login attempts\r\n", Some(Gateway)),
    ("MAIL", "450 4.7.1 Error: too much mail from 127.0.0.1\r\n", Some(Gateway)),
    ("RCPT", "450 4.2.1 Peak SMTP relay limit exceeded for this customer\r\n", Some(Gateway)),
    (
        "RCPT",
        "450 4.7.1 <ben@example.net>: Recipient address rejected: Rate limit reached\r\n",
        Some(Customer),
    ),
    (".", "451 4.7.1 Ratelimit exceeded\r\n", Some(Customer)),
    (".", "454 Throttling failure: Maximum sending rate exceeded.\r\n", Some(Customer)),
    (
        "RCPT",
        "450 4.2.1 The user you are trying to contact is receiving mail at a rate that is too high\r\n",
        None,
    ),
    ("RCPT", "450 4.7.1 <ben@example.net>: rejected\r\n", None),
    ("RCPT", "451 Greylisted\r\n", None),
    (".", "452 4.2.2 over the limit\r\n", None),
    ("AUTH", "535 5.7.8 wrong password\r\n", None),
];

#[tokio::test]
async fn replies_are_judged_by_step_and_words() {
    let trials = REPLIES.map(async |(step, reply, expected)| {
        let (relay, _events) = relay(step, reply, 0..2).await;
        let mut letter = outgoing_mail(None, &ben(), b"a".to_vec().into());
        let refusal = relay.submit(relay.reserve_connection().await.unwrap(), &mut letter).await.unwrap_err();
        assert_eq!(refusal.throttling_scope("ben@example.net"), expected, "{reply}");
        assert_eq!(
            relay.rate_limiter().interval(Instant::now()).is_zero(),
            expected != Some(Gateway),
            "{reply}"
        );
        let code = relay.send_interactive("", &ben(), b"123456".to_vec()).await;
        assert_eq!(code.is_ok(), expected.is_some(), "{reply}");
    });
    futures::future::join_all(trials).await;
}

#[tokio::test]
async fn an_idle_timeout_reply_costs_no_attempt() {
    for reply in ["451 4.4.2 Timeout waiting for data from client.\r\n", "421 4.4.2 timeout exceeded\r\n"] {
        let (relay, mut events) = relay("MAIL", reply, 1..2).await;
        for _ in 0..3 {
            relay.send(None, &ben(), b"a".to_vec()).await.unwrap();
        }
        assert!(connections(&mut events) == 2 && relay.rate_limiter().interval(Instant::now()).is_zero());
    }
}

#[tokio::test]
async fn a_deferral_keeps_the_connection() {
    // Postfix would slow down a connection with more errors.
    for (step, deferrals, expected) in [("MAIL", 6, 1), ("RCPT", 7, 1), (".", 8, 1), ("MAIL", 7, 2)] {
        let (relay, mut events) = relay(step, "450 4.7.1 too much mail\r\n", 0..deferrals).await;
        for number in 0..deferrals + 2 {
            assert_eq!(relay.send(None, &ben(), b"a".to_vec()).await.is_ok(), number >= deferrals, "{step}");
        }
        assert_eq!(connections(&mut events), expected, "{step}");
    }
}
