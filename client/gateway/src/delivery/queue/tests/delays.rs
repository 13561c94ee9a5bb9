//! What a relay's limits do to other customers, and how a sender is notified of them.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use fairpost::Span;
use tokio::sync::mpsc::UnboundedReceiver;

use crate::delivery::queue::*;
use crate::model::{MailAction, Purpose, TimelineEventKind};
use crate::testing::smtp::{SmtpEvent, accept_all, serve};
use crate::testing::{Provider, send};

const ANNA: &str = "anna@example.org";

/// The subjects and texts of the mails that the relay has got since the last call.
fn drain_mails(events: &mut UnboundedReceiver<SmtpEvent>) -> Vec<String> {
    let read = |event| {
        let SmtpEvent::Mail(text) = event else { return None };
        let mail = mail_parser::MessageParser::new().parse(&text)?;
        Some(format!("{}\n{}", mail.subject()?, mail.body_text(0)?))
    };
    std::iter::from_fn(|| events.try_recv().ok()).filter_map(read).collect()
}

#[tokio::test]
async fn delays_are_reported_once_and_at_most_hourly() {
    let (provider, (relay, mut events)) = (Provider::new(), serve(accept_all).await);
    let gateway = provider.gateway_with(&format!("relay.address = '{relay}'")).await;
    let mut report_after = async |minutes: u64| {
        delays::report_delays(&gateway, fairpost::now().plus(Span::from_seconds(minutes * 60)))
            .await
            .unwrap();
        drain_mails(&mut events)
    };
    let mut mails = Vec::new();
    for number in 0..24 {
        mails.push(gateway.send_to_ben(&format!("Bill {number}")).await);
    }
    // One mail may have reached the relay, and one is being withdrawn.
    let (store, purpose) = (&gateway.store, Purpose::Invitation(Attempt::default()));
    store
        .record_relay_submission(mails[0].id.as_str(), &mails[0], purpose, Some(fairpost::now()))
        .await
        .unwrap();
    store.make_due_now(&MailAction::Withdraw.on(&mails[1].id)).await.unwrap();
    assert!(report_after(58).await.is_empty());
    let notices = report_after(61).await;
    assert!(
        matches!(&notices[..], [one] if one.contains("not yet sent (22)") && one.contains("mails: 2.")),
        "{notices:?}"
    );
    for (mail, is_delayed) in mails.iter().zip([false, false, true]) {
        let timeline = store.timeline(&mail.exchange).await.unwrap();
        assert_eq!(timeline.iter().any(|entry| entry.step == TimelineEventKind::Delayed), is_delayed);
    }

    send(&gateway, ANNA, "ida@example.net", "Later").await;
    send(&gateway, "carl@example.com", "ida@example.net", "Other").await;
    let notices = report_after(120).await;
    assert!(matches!(&notices[..], [one] if one.starts_with("Delayed: Other")), "{notices:?}");
    let notices = report_after(122).await;
    assert!(matches!(&notices[..], [one] if one.starts_with("Delayed: Later")), "{notices:?}");
    assert!(report_after(600).await.is_empty());
}

#[tokio::test]
async fn a_throttled_customer_does_not_block_others() {
    let is_limited = AtomicBool::new(false);
    let script = move |command: &str| {
        if command.starts_with("RCPT") {
            is_limited.store(command.contains("tenant"), Relaxed);
        }
        match command {
            "." if is_limited.load(Relaxed) => Some("451 4.7.1 Ratelimit exceeded\r\n"),
            "QUIT" => None,
            _ => accept_all(command),
        }
    };
    let (provider, (relay, _events)) = (Provider::new(), serve(script).await);
    let gateway = provider.gateway_with(&format!("relay.address = '{relay}'")).await;
    for number in 0..12 {
        let mail = send(&gateway, ANNA, &format!("tenant{number}@example.net"), "Rent").await;
        deliver::deliver(&gateway, mail, Attempt::default()).await.unwrap_err();
    }
    for number in 0..4 {
        send(&gateway, "desk@example.com", "ida@example.net", &number.to_string()).await;
    }
    assert_eq!(gateway.relay.rate_limiter().sendable_count(Instant::now()), u32::MAX);
    let leased = lease_with_mails(&gateway, Capacity { background: 0, ..16.into() }).await;
    let count_of = |domain| {
        leased.iter().filter(|(_, mail)| mail.as_ref().unwrap().sender.as_str().ends_with(domain)).count()
    };
    assert_eq!([count_of("example.org"), count_of("example.com")], [1, 4]);
}
