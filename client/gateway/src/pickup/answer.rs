//! The forms with which the recipient answers: have a code sent, accept, decline.

use axum::Form;
use axum::extract::rejection::FormRejection;
use axum::http::StatusCode;
use axum::http::header::{HeaderValue, RETRY_AFTER, SET_COOKIE};
use axum::response::Response;
use fairpost::Verdict;
use maud::html;
use serde::Deserialize;

use super::codes::{Checked, Codes, Issued};
use super::look::{self, Problem};
use super::outside::{Request, Route};
use super::recipient::{self, Answered};
use super::texts::fill;
use super::visit::{Standing, Visit, no_mail};
use super::{code_mail, page, sessions};
use crate::metrics;
use crate::smtp::{self, ReturnPath};

/// What the forms hold.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Answer {
    code: String,
    /// `yes` once the recipient was asked whether he really declines.
    sure: String,
}

type Typed = Result<Form<Answer>, FormRejection>;

/// `POST /m/LINK/code`: mails a code, if the mail can still be read or answered.
pub(super) async fn send_code(visit: Visit) -> Response {
    let result = Box::pin(send(&visit)).await;
    result.unwrap_or_else(|error| page::failure(&visit.reader, &error))
}

async fn send(visit: &Visit) -> anyhow::Result<Response> {
    if let Standing::Ended(_) = visit.standing().await? {
        return Ok(look::go(visit, ""));
    }
    let (gateway, link, texts) = (&visit.pickup.gateway, &visit.delivery.link, visit.reader.texts);
    let codes = Codes { store: &gateway.store, vault: &gateway.vault };
    let (status, problem) = match codes.issue(link, visit.now).await? {
        Issued::Code { code, return_id } => {
            let (mail, route) =
                (code_mail::write(visit, &code)?, Route::Signed(ReturnPath::Code(return_id.clone())));
            match visit.pickup.outside.send(route, &visit.delivery.recipient, mail).await {
                Ok(()) => {
                    metrics::code_sent();
                    return Ok(look::go(visit, ""));
                }
                Err(error @ smtp::Error::Permanent(_)) => {
                    tracing::warn!(%error, "a code could not be sent");
                    metrics::code_bounced();
                    gateway.store.mark_code_bounced(&return_id).await?;
                    return Ok(look::answer(visit, StatusCode::SERVICE_UNAVAILABLE, None).await);
                }
                Err(error) => {
                    tracing::warn!(%error, "a code could not be sent");
                    codes.take_back(link).await?;
                    (StatusCode::SERVICE_UNAVAILABLE, texts.code.unsent.to_owned())
                }
            }
        }
        Issued::TooMany(until) => (
            StatusCode::TOO_MANY_REQUESTS,
            fill(texts.code.too_many, &[("time", &texts.until(visit.now, until))]),
        ),
        Issued::Closed(until) => (
            StatusCode::TOO_MANY_REQUESTS,
            fill(texts.code.closed, &[("time", &texts.until(visit.now, until))]),
        ),
    };
    Ok(look::answer(visit, status, Some(Problem::Sending(problem))).await)
}

/// `POST /m/LINK/accept`: with the right code the recipient accepts the mail, or reads it again.
pub(super) async fn accept(visit: Visit, typed: Typed) -> Response {
    let typed = typed.map(|Form(answer)| answer).unwrap_or_default();
    let result = Box::pin(decide(&visit, &typed, Request::Accept)).await;
    result.unwrap_or_else(|error| page::failure(&visit.reader, &error))
}

/// `POST /m/LINK/refuse`: with the right code the recipient declines the mail, once he has said so twice.
pub(super) async fn refuse(visit: Visit, typed: Typed) -> Response {
    let typed = typed.map(|Form(answer)| answer).unwrap_or_default();
    let result = Box::pin(decide(&visit, &typed, Request::Decline)).await;
    result.unwrap_or_else(|error| page::failure(&visit.reader, &error))
}

async fn decide(visit: &Visit, typed: &Answer, request: Request) -> anyhow::Result<Response> {
    let standing = visit.standing().await?;
    if let Standing::Ended(_) = standing {
        return Ok(look::go(visit, ""));
    }
    if let Some(response) = refuse_code(visit, &typed.code).await? {
        return Ok(response);
    }
    if visit.delivery.token.is_some() && standing == Standing::Accepted {
        return begin_reading(visit).await;
    }
    let is_sure = typed.sure == "yes";
    if request == Request::Decline && !is_sure {
        return Ok(ask_again(visit, &typed.code));
    }
    let answered = recipient::answer(visit.pickup.clone(), visit.delivery.clone(), request).await?;
    let faults = &visit.reader.texts.faults;
    let (status, [title, text]) = match answered {
        Answered::Verdict(Verdict::Released) => return begin_reading(visit).await,
        Answered::Verdict(_) => return Ok(look::go(visit, "")),
        Answered::Gone => return Ok(no_mail(&visit.reader)),
        Answered::CertificateRejected => return Ok(dead_end(visit, faults.certificate_rejected)),
        Answered::ForeignKey => return Ok(dead_end(visit, faults.foreign_key)),
        Answered::Undecided => (StatusCode::ACCEPTED, faults.undecided),
        Answered::Unreachable => (StatusCode::SERVICE_UNAVAILABLE, faults.later),
    };
    let below = if request == Request::Decline { "/refuse" } else { "/accept" };
    let content = html! {
        h1 { (title) }
        p { (text) }
        (look::again(visit, below, &typed.code, is_sure, faults.try_again))
    };
    let mut response = page::page(visit, status, title, "", &content);
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("30"));
    Ok(response)
}

/// The page for an answer that no retry can make count.
fn dead_end(visit: &Visit, [title, text]: [&str; 2]) -> Response {
    let content = html! { h1 { (title) } p { (fill(text, &[("sender", visit.delivery.sender.as_str())])) } };
    page::page(visit, StatusCode::CONFLICT, title, "", &content)
}

/// The answer to a code that is not the right one; none if it is.
async fn refuse_code(visit: &Visit, typed: &str) -> anyhow::Result<Option<Response>> {
    let (gateway, texts) = (&visit.pickup.gateway, visit.reader.texts);
    let codes = Codes { store: &gateway.store, vault: &gateway.vault };
    let (status, problem) = match codes.check(&visit.delivery.link, typed, visit.now).await? {
        Checked::Right => return Ok(None),
        Checked::Missing => (StatusCode::UNPROCESSABLE_ENTITY, texts.code.missing.to_owned()),
        Checked::Old => (StatusCode::UNPROCESSABLE_ENTITY, texts.code.old.to_owned()),
        Checked::Wrong(left) => {
            metrics::code_wrong();
            (StatusCode::UNPROCESSABLE_ENTITY, fill(texts.code.wrong, &[("left", &left.to_string())]))
        }
        Checked::Closed(until) => (
            StatusCode::TOO_MANY_REQUESTS,
            fill(texts.code.closed, &[("time", &texts.until(visit.now, until))]),
        ),
    };
    Ok(Some(look::answer(visit, status, Some(Problem::Code(problem))).await))
}

/// Whoever has typed the right code may read the mail for an hour.
async fn begin_reading(visit: &Visit) -> anyhow::Result<Response> {
    let secret = sessions::begin(&visit.pickup.gateway.store, &visit.delivery.link, visit.now).await?;
    let cookie = sessions::cookie(Some(&secret), &visit.root(), visit.pickup.is_https());
    let mut response = look::go(visit, "/mail");
    response.headers_mut().insert(SET_COOKIE, HeaderValue::try_from(cookie)?);
    Ok(response)
}

fn ask_again(visit: &Visit, code: &str) -> Response {
    let texts = &visit.reader.texts.decline;
    let content = html! {
        h1 { (texts.title) }
        p { (fill(texts.meaning, &[("sender", visit.delivery.sender.as_str())])) }
        form method="post" action=(visit.path("/refuse")) {
            input type="hidden" name="code" value=(code);
            input type="hidden" name="sure" value="yes";
            button.final { (texts.sure) }
            a.button.second href=(visit.path("")) { (texts.back) }
        }
    };
    page::page(visit, StatusCode::OK, texts.title, "", &content)
}
