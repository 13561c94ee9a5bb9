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
use crate::model::{Mail, MailObject, SecondFactor, Stage};
use crate::services::smtp::{ReturnPath, page};

const PATIENCE: Duration = Duration::from_secs(120);
/// The pause between two looks at the gateway's database.
const PAUSE: Duration = Duration::from_millis(100);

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
pub(super) async fn act(
    State(desk): State<PageState>,
    Path((id, action)): Path<(String, Action)>,
) -> Result<Json<MailObject>, (StatusCode, String)> {
    if matches!(desk.gateway.store.mail(&id).await, Ok(None)) {
        return Err((
            StatusCode::NOT_FOUND,
            "there is no such mail: give the `id` from the API\n".to_owned(),
        ));
    }
    match timeout(PATIENCE, Box::pin(bring_about(&desk, &id, action))).await {
        Ok(Ok(mail)) => Ok(Json(MailObject::new(&mail))),
        Ok(Err(error)) => Err((StatusCode::CONFLICT, format!("{error:#}\n"))),
        Err(_) => Err((StatusCode::GATEWAY_TIMEOUT, format!("no result within {PATIENCE:?}: try again\n"))),
    }
}

async fn bring_about(desk: &PageState, id: &str, action: Action) -> anyhow::Result<Mail> {
    let wanted = match action {
        Action::Accept => Stage::Accepted,
        Action::Decline => Stage::Refused,
        Action::Bounce => Stage::Undeliverable,
        Action::Expire => Stage::Expired,
        Action::Delay => Stage::Sent,
    };
    let mail = wait(desk, id, |stage| stage != Stage::Sealed).await?;
    match action {
        _ if mail.stage.is_end() => {}
        Action::Accept => Box::pin(answer(desk, &mail, "accept")).await?,
        Action::Decline => Box::pin(answer(desk, &mail, "refuse")).await?,
        Action::Bounce => report(desk, &mail, "failed", "5.1.1", "550 5.1.1 no such user").await?,
        Action::Delay => report(desk, &mail, "delayed", "4.3.0", "451 4.3.0 try again later").await?,
        Action::Expire if desk.gateway.config.demo_lifetime(&mail.recipient).is_some() => {}
        Action::Expire => {
            bail!("a deadline is signed, and can't be moved: send a mail to expire@example.net")
        }
    }
    let mail = wait(desk, id, |stage| stage == wanted || stage.is_end()).await?;
    ensure!(mail.stage == wanted, "the mail is {}, which is final: send a new one", mail.stage.name());
    Ok(mail)
}

async fn wait(desk: &PageState, id: &str, is_reached: impl Fn(Stage) -> bool) -> anyhow::Result<Mail> {
    loop {
        let mail = desk.gateway.store.mail(id).await?.context("the mail was removed")?;
        if is_reached(mail.stage) {
            return Ok(mail);
        }
        sleep(PAUSE).await;
    }
}

async fn answer(desk: &PageState, mail: &Mail, form: &str) -> anyhow::Result<()> {
    let delivery = desk.gateway.store.delivery_by_exchange(&mail.exchange).await?;
    let link = delivery.and_then(|delivery| page(&desk.gateway.config, &delivery.link));
    let link = link.context("this mail has no pickup page")?;
    let browser = browser()?;
    let old = desk.mailboxes.of(mail.recipient.as_str()).len();
    went(browser.post(format!("{link}/code")).send().await?)?;
    // The invitation has the link too, and may have six digits in the sender's name.
    let read_code = |text: &[u8]| {
        let header = MessageParser::default().parse_headers(text)?;
        header.from()?.first()?.address()?.strip_prefix("no-reply@")?;
        word(text, |word| word == link).and_then(|_| word(text, is_code))
    };
    let code = desk.mailboxes.find(mail.recipient.as_str(), old, read_code).await;
    let factor = match &mail.options.factor {
        Some(SecondFactor::Passphrase { passphrase, .. }) => passphrase.as_str(),
        _ => "",
    };
    let fields = [("code", code.as_str()), ("factor", factor), ("sure", "yes")];
    went(browser.post(format!("{link}/{form}")).form(&fields).send().await?).map(drop)
}

/// Sends a delivery status notification (RFC 3464) about the invitation.
async fn report(
    desk: &PageState,
    mail: &Mail,
    action: &str,
    status: &str,
    reply: &str,
) -> anyhow::Result<()> {
    let config = &desk.gateway.config;
    let to = ReturnPath::Invitation(mail.id.clone()).address(config);
    let text = format!(
        "From: MAILER-DAEMON@mx.example.net\nTo: {to}\nSubject: Delivery report\nMIME-Version: 1.0\n\
         Content-Type: multipart/report; report-type=delivery-status; boundary=b\n\n--b\n\n{reply}\n--b\n\
         Content-Type: message/delivery-status\n\nReporting-MTA: dns; mx.example.net\n\n\
         Final-Recipient: rfc822; {}\nAction: {action}\nStatus: {status}\nDiagnostic-Code: smtp; {reply}\n\n--b--\n",
        mail.recipient
    );
    let port = config.submission.as_ref().context("the demo has no [submission]")?.listen;
    DemoMailSubmitter::Gateway(port).hand_in("", &to, &text).await
}

pub(super) fn browser() -> reqwest::Result<Client> {
    Client::builder().redirect(redirect::Policy::none()).no_proxy().build()
}

/// An answer that leads on to the next page.
pub(super) fn went(answer: Response) -> anyhow::Result<Response> {
    ensure!(
        answer.status() == StatusCode::SEE_OTHER,
        "expected an HTTP redirect to the next page, but got status {}",
        answer.status()
    );
    Ok(answer)
}

/// The first word of a mail's text that is looked for.
pub(super) fn word(mail: &[u8], is_it: impl Fn(&str) -> bool) -> Option<String> {
    let mail = MessageParser::default().parse(mail)?;
    let text = mail.body_text(0)?;
    let found =
        text.split_whitespace().map(|word| word.trim_matches(['<', '>', '.', ','])).find(|word| is_it(word));
    found.map(str::to_owned)
}

pub(super) fn is_code(word: &str) -> bool {
    word.len() == 6 && word.chars().all(|char| char.is_ascii_digit())
}
