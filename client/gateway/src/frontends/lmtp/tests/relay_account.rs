//! Tests that a problem of the provider's account at its relay is not blamed on an address.

use fairpost_mime::dsn::Cause;
use serde_json::json;

use super::fixture::{GatewayStack, input};
use super::*;
use crate::model::Attempt;

const FULL: &str = "554 5.2.2 mailbox full; STOREDRV.Submission.Exception:QuotaExceededException\r\n";
const REPLIES: [&str; 6] = [
    "554 5.2.0 STOREDRV.Submission.Exception:SubmissionQuotaExceededException\r\n",
    FULL,
    "550 5.7.233 Your tenant has exceeded its daily limit\r\n",
    "554 Access denied: User is not authorized to perform ses:SendRawEmail\r\n",
    "554 Message rejected: Sending paused for this account\r\n",
    "550 5.7.1 Suspended under our policy\r\n",
];

#[tokio::test]
async fn a_relays_unclear_refusals_withdraw_nothing() {
    assert_eq!(REPLIES.map(Cause::at_relay), [Cause::Provider; 6]);
    // The last one is refused again as a link alone.
    for reply in REPLIES.into_iter().chain(["554 5.7.1 Suspicion of spam\r\n"]) {
        let script = move |command: &str| if command == "." { Some(reply) } else { accept_all(command) };
        let mut stack = GatewayStack::with_relay("", script).await;
        let mail = stack.submit(json!({})).await;
        stack.await_event("provider_refused").await;
        assert!(stack.get_mail(&mail).await["detail"].is_null(), "{reply}");
    }
}

#[tokio::test]
async fn only_the_recipients_server_reports_full_mailboxes() {
    let mut stack = GatewayStack::new("").await;
    for (host, command, trace, is_final) in [
        ("smtp.relay.example", "end of DATA", "", false),
        ("mx.example.net", "end of DATA", "", true),
        ("127.0.0.1", "end of DATA", "", true),
        ("own.example.org", "end of DATA", "", true),
        ("smtp.relay.example", "RCPT\r\n    TO", "", true),
        ("store.example.net", "end of DATA", "Received: from mx.example.net\r\n", true),
    ] {
        let reply = if host == "127.0.0.1" { "552 5.2.2 <ben@example.net> Quota exceeded\r\n" } else { FULL };
        let bounce = input("smart-host-refuses-bounce")
            .replace("dns; mx.example.net", "dns; own.example.org")
            .replace("See the report.", &format!("(in reply to {command} command)"))
            .replace("530 5.7.57 Client not authenticated to send mail\r\n", reply)
            .replace("Status: 5.7.57", &format!("Status: 5.2.2\r\nRemote-MTA: dns; {host}"));
        let (mail, invitation) = stack.invite(json!({})).await;
        assert!(stack.send_report(&invitation, &format!("{trace}{bounce}")).await);
        assert_eq!(stack.get_mail(&mail).await["detail"].is_string(), is_final, "{host}, {command}");
    }
}

#[tokio::test]
async fn the_last_refusal_still_names_the_provider() {
    let mut stack = GatewayStack::new("").await;
    let (mail, _) = stack.invite(json!({})).await;
    let (late, reason) = (Mail { expires: fairpost::now(), ..mail.clone() }, FULL.trim().to_owned());
    // This stack has no cluster that could confirm the deadline.
    stack.gateway.health.passed_time_millis.store(i64::MAX, std::sync::atomic::Ordering::Relaxed);
    crate::delivery::queue::deliver::handle_bounce(
        &stack.gateway,
        &late,
        Attempt::default(),
        Cause::Provider,
        reason,
    )
    .await
    .unwrap();
    stack.set_stage(&mail, Stage::Undeliverable).await;
    let advice = stack.gateway.texts.get("en").get("notify-advice-provider");
    assert!(stack.await_mail("mailbox full").await.text.contains(&advice[..30]));
}
