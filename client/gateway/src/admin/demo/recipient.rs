//! `POST /mails/ID/ACTION` on the demo's own port: plays a mail's recipient, or the recipient's mail server.
//!
//! It has no power that they lack. It reads the code in the demo's mailbox and posts the pickup page's forms, or sends
//! a delivery status notification. So the gateway itself has no way to answer for a recipient.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use axum::Json;
use axum::extract::{Path, State};
use mail_parser::MessageParser;
use reqwest::{Client, Response, StatusCode, redirect};
use serde::Deserialize;
use tokio::time::{sleep, timeout};

use super::pages::PageState;
use super::submit::DemoMailSubmitter;
use crate::model::{Mail, MailId, MailObject, SecondFactor, Stage};
use crate::services::smtp::{ReturnPath, page};

const ACTION_TIMEOUT: Duration = Duration::from_secs(120);
const DATABASE_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Action {
    Accept,
    Decline,
    Bounce,
    Expire,
    Delay,
}

/// Responds with the mail once the API shows the action's result.
pub(super) async fn handle_action(
    State(state): State<PageState>,
    Path((id, action)): Path<(MailId, Action)>,
) -> Result<Json<MailObject>, (StatusCode, String)> {
    if matches!(state.gateway.store.mail(&id).await, Ok(None)) {
        return Err((
            StatusCode::NOT_FOUND,
            "there is no such mail: give the `id` from the API\n".to_owned(),
        ));
    }
    match timeout(ACTION_TIMEOUT, Box::pin(perform_action(&state, &id, action))).await {
        Ok(Ok(mail)) => Ok(Json(MailObject::new(&mail))),
        Ok(Err(error)) => Err((StatusCode::CONFLICT, format!("{error:#}\n"))),
        Err(_) => {
            Err((StatusCode::GATEWAY_TIMEOUT, format!("no result within {ACTION_TIMEOUT:?}: try again\n")))
        }
    }
}

/// Plays the recipient or his mail server, and waits for the resulting stage. `Stage::Sealed` means not sent yet.
async fn perform_action(state: &PageState, id: &MailId, action: Action) -> anyhow::Result<Mail> {
    let target_stage = match action {
        Action::Accept => Stage::Accepted,
        Action::Decline => Stage::Refused,
        Action::Bounce => Stage::Undeliverable,
        Action::Expire => Stage::Expired,
        Action::Delay => Stage::Sent,
    };
    let mail = wait_for_stage(state, id, |stage| stage != Stage::Sealed).await?;
    match action {
        _ if mail.stage.is_end() => {}
        Action::Accept => Box::pin(answer_on_pickup_page(state, &mail, "accept")).await?,
        Action::Decline => Box::pin(answer_on_pickup_page(state, &mail, "refuse")).await?,
        Action::Bounce => send_dsn(state, &mail, "failed", "5.1.1", "550 5.1.1 no such user").await?,
        Action::Delay => send_dsn(state, &mail, "delayed", "4.3.0", "451 4.3.0 try again later").await?,
        Action::Expire if state.gateway.config.demo_lifetime(&mail.recipient).is_some() => {}
        Action::Expire => {
            bail!("a deadline is signed, and can't be moved: send a mail to expire@example.net")
        }
    }
    let mail = wait_for_stage(state, id, |stage| stage == target_stage || stage.is_end()).await?;
    ensure!(mail.stage == target_stage, "the mail is {}, which is final: send a new one", mail.stage.name());
    Ok(mail)
}

async fn wait_for_stage(
    state: &PageState,
    id: &MailId,
    is_reached: impl Fn(Stage) -> bool,
) -> anyhow::Result<Mail> {
    loop {
        let mail = state.gateway.store.mail(id).await?.context("the mail was removed")?;
        if is_reached(mail.stage) {
            return Ok(mail);
        }
        sleep(DATABASE_POLL_INTERVAL).await;
    }
}

async fn answer_on_pickup_page(state: &PageState, mail: &Mail, form_name: &str) -> anyhow::Result<()> {
    let delivery = state.gateway.store.delivery_by_exchange(&mail.exchange).await?;
    let link = delivery.and_then(|delivery| page(&state.gateway.config, &delivery.link));
    let link = link.context("this mail has no pickup page")?;
    let browser = http_client()?;
    let earlier_mail_count = state.mailboxes.mails_to(mail.recipient.as_str()).len();
    expect_redirect(browser.post(format!("{link}/code")).send().await?)?;
    // Check the From address: the invitation has the link too, and six digits in its sender's name would look like a
    // one-time code.
    let read_code = |text: &[u8]| {
        let header = MessageParser::default().parse_headers(text)?;
        header.from()?.first()?.address()?.strip_prefix("no-reply@")?;
        find_word(text, |word| word == link).and_then(|_| find_word(text, is_one_time_code))
    };
    let code = state.mailboxes.wait_for_mail(mail.recipient.as_str(), earlier_mail_count, read_code).await;
    let second_factor = match &mail.options.factor {
        Some(SecondFactor::Passphrase { passphrase, .. }) => passphrase.as_str(),
        _ => "",
    };
    let fields = [("code", code.as_str()), ("factor", second_factor), ("sure", "yes")];
    expect_redirect(browser.post(format!("{link}/{form_name}")).form(&fields).send().await?).map(drop)
}

/// Sends a delivery status notification (RFC 3464) about the invitation.
async fn send_dsn(
    state: &PageState,
    mail: &Mail,
    action: &str,
    status: &str,
    reply: &str,
) -> anyhow::Result<()> {
    let config = &state.gateway.config;
    let to = ReturnPath::Invitation(mail.id.to_string()).address(config);
    let text = format!(
        "From: MAILER-DAEMON@mx.example.net\nTo: {to}\nSubject: Delivery report\nMIME-Version: 1.0\n\
         Content-Type: multipart/report; report-type=delivery-status; boundary=b\n\n--b\n\n{reply}\n--b\n\
         Content-Type: message/delivery-status\n\nReporting-MTA: dns; mx.example.net\n\n\
         Final-Recipient: rfc822; {}\nAction: {action}\nStatus: {status}\nDiagnostic-Code: smtp; {reply}\n\n--b--\n",
        mail.recipient
    );
    let port = config.submission.as_ref().context("the demo has no [submission]")?.listen;
    DemoMailSubmitter::Gateway(port).submit(config, "", &to, &text).await
}

pub(super) fn http_client() -> reqwest::Result<Client> {
    crate::common::network::http_client().redirect(redirect::Policy::none()).no_proxy().build()
}

pub(super) fn expect_redirect(response: Response) -> anyhow::Result<Response> {
    ensure!(
        response.status() == StatusCode::SEE_OTHER,
        "expected an HTTP redirect to the next page, but got status {}",
        response.status()
    );
    Ok(response)
}

/// The first word of a mail's text that satisfies `predicate`.
pub(super) fn find_word(mail: &[u8], predicate: impl Fn(&str) -> bool) -> Option<String> {
    let mail = MessageParser::default().parse(mail)?;
    let text = mail.body_text(0)?;
    let found = text
        .split_whitespace()
        .map(|word| word.trim_matches(['<', '>', '.', ',']))
        .find(|word| predicate(word));
    found.map(str::to_owned)
}

pub(super) fn is_one_time_code(word: &str) -> bool {
    word.len() == 6 && word.chars().all(|char| char.is_ascii_digit())
}
