//! Tests that the sender learns of a recipient's failed attempts to answer.

use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use serde_json::{Value, json};
use tokio::sync::mpsc::unbounded_channel;

use super::fixture::{GatewayStack, SentMail, input};
use super::*;
use crate::model::MailAction;
use crate::testing::serve_http;

fn code_in(text: &str) -> String {
    let is_code = |word: &&str| word.len() == 6 && word.bytes().all(|byte| byte.is_ascii_digit());
    text.split_whitespace().find(is_code).unwrap().to_owned()
}

impl GatewayStack {
    async fn request_code(&mut self, mail: &Mail) -> SentMail {
        self.submit_form(mail, "code", &[]).await;
        self.await_mail(&self.gateway.texts.get("en").get("code-mail-code")).await
    }
}

#[tokio::test]
async fn a_bounced_code_reaches_the_sender() {
    let mut stack = GatewayStack::new("").await;
    let (mail, _) = stack.invite(json!({"days": 1})).await;
    // The recipient has asked again by the time that the first mail bounces.
    let (first, _) = (stack.request_code(&mail).await, stack.request_code(&mail).await);
    let quoting = format!("sender blocked ({})", code_in(&first.text));
    assert!(
        stack
            .send_report(&first, &input("tried-and-blocked-code-bounce").replace("sender blocked", &quoting))
            .await
    );
    assert_eq!(stack.await_event("code_failed").await["report"]["detail"], "550 5.7.1 sender blocked (…)");
    assert!(stack.await_mail("sender blocked").await.files.is_empty());
    // After a bounce, the next code has a new return path.
    let second = stack.request_code(&mail).await;
    let failure = input("tried-and-blocked-code-bounce");
    for report in [failure.replace("failed", "delayed"), failure] {
        stack.send_report(&second, &report).await;
        stack.await_event("code_failed").await;
    }
    stack.set_stage(&mail, Stage::Expired).await;
    assert!(stack.await_mail("No acceptance").await.text.contains("sender blocked"));
}

#[tokio::test]
async fn sms_failures_reach_the_sender_and_keep_codes() {
    for (response, page, reason, is_valid) in [
        (Some((400, "unknown number +447700900123")), "check your mobile number", "unknown number +…", false),
        (
            Some((200, r#"{"messages": [{"error-text": "barred"}]}"#)),
            "check your mobile number",
            "barred",
            true,
        ),
        (Some((401, "account 17 is closed")), "could not be sent", "401 Unauthorized", false),
        (None, "If it arrives", "did not answer", true),
    ] {
        let (sent, mut texts) = unbounded_channel();
        let service = async move |Json(sms): Json<Value>| {
            sent.send(code_in(sms["text"].as_str().unwrap())).unwrap();
            let Some((status, body)) = response else { return std::future::pending().await };
            (StatusCode::from_u16(status).unwrap(), body)
        };
        let url = serve_http(Router::new().route("/", post(service))).await;
        let mut stack = GatewayStack::new(&format!("[sms]\nurl = '{url}'")).await;
        let (mail, _) = stack.invite(json!({"factor": {"sms": "+44 7700 900123"}})).await;
        let code = code_in(&stack.request_code(&mail).await.text);
        assert!(stack.submit_form(&mail, "accept", &[("code", &code)]).await.contains(page), "{page}");
        stack.await_event("sms_failed").await;
        assert!(!stack.await_mail(reason).await.text.contains("account 17"));
        // With both codes right, the page asks whether he really declines.
        let next = stack
            .submit_form(&mail, "refuse", &[("code", &code), ("factor", &texts.recv().await.unwrap())])
            .await;
        assert_eq!(next.contains("name=\"sure\""), is_valid, "{reason}");
    }
}

#[tokio::test]
async fn the_twilio_adapter_passes_refusals_on() {
    let twilio = async |headers: axum::http::HeaderMap, form: String| {
        assert_eq!(headers["authorization"], "Basic QUMxOnB3");
        if form == "From=Post&To=%2B1&Body=a%26b" {
            (StatusCode::CREATED, "{}")
        } else if form.contains("To=%2B2") {
            (StatusCode::BAD_REQUEST, r#"{"code": 21614, "message": "no mobile"}"#)
        } else {
            (StatusCode::BAD_REQUEST, r#"{"code": 21408, "message": "region not enabled"}"#)
        }
    };
    let url = serve_http(Router::new().route("/2010-04-01/Accounts/AC1/Messages.json", post(twilio))).await;
    let mut adapter = tokio::process::Command::new("python3");
    adapter.args([concat!(env!("CARGO_MANIFEST_DIR"), "/../../ops/examples/twilio_sms.py"), "0"]);
    adapter.envs([("TWILIO_ACCOUNT_SID", "AC1"), ("TWILIO_AUTH_TOKEN", "pw"), ("TWILIO_FROM", "Post")]);
    adapter.envs([("SMS_TOKEN", "token"), ("TWILIO_URL", &url), ("no_proxy", "*")]);
    let mut adapter = adapter.stdout(std::process::Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let url = BufReader::new(adapter.stdout.take().unwrap()).lines().next_line().await.unwrap().unwrap();
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&token, "token").unwrap();
    let service = crate::services::sms::SmsService::open(&crate::config::Sms {
        url,
        token_file: Some(token.path().into()),
    })
    .unwrap();
    service.send("+1", "a&b").await.unwrap();
    let failure = service.send("+2", "a&b").await.unwrap_err();
    assert!(failure.is_permanent && failure.reason.contains("no mobile"), "{failure:?}");
    let failure = service.send("+3", "a&b").await.unwrap_err();
    assert!(!failure.is_permanent && !failure.reason.contains("region"), "{failure:?}");
}

#[tokio::test]
async fn a_notice_of_withdrawal_that_fails_is_in_the_timeline() {
    for is_refused in [true, false] {
        let is_withdrawn = Arc::new(AtomicBool::new(false));
        let is_refusing = Arc::clone(&is_withdrawn);
        let script = move |command: &str| match command.starts_with("RCPT TO:<ben@") {
            true if is_refused && is_refusing.load(Ordering::SeqCst) => Some("550 5.1.1 no such user\r\n"),
            _ => accept_all(command),
        };
        let mut stack = GatewayStack::with_relay("", script).await;
        let (mail, _) = stack.invite(json!({})).await;
        is_withdrawn.store(true, Ordering::SeqCst);
        stack.gateway.store.set_withdrawal_notice(&mail.id, "Wrong date").await.unwrap();
        stack.set_stage(&mail, Stage::Withdrawn).await;
        stack.await_task(MailAction::NotifyWithdrawal.on(&mail.id)).await;
        let has_failed = |mail: Value| mail["timeline"].to_string().contains("withdrawal_notice_failed");
        assert_eq!(has_failed(stack.get_mail(&mail).await), is_refused);
        if !is_refused {
            let notice = stack.await_mail("Wrong date").await;
            assert!(stack.send_report(&notice, &input("tried-and-blocked-code-bounce")).await);
            assert!(has_failed(stack.get_mail(&mail).await));
        }
    }
}
