//! The page behind the link: who writes, until when, what accepting means; and where the code is typed.

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use fairpost::{Timestamp, Verdict};
use maud::{Markup, html};

use super::codes::{Codes, LIFETIME};
use super::page;
use super::texts::fill;
use super::visit::{Standing, Visit};
use crate::metrics::{self, PickUp};
use crate::model::Stage;

/// `GET /m/LINK`. Reads only.
pub(super) async fn show(visit: Visit) -> Response {
    match Box::pin(may_read(&visit)).await {
        Ok(true) => go(&visit, "/mail"),
        Ok(false) => {
            metrics::picked_up(PickUp::Seen);
            answer(&visit, StatusCode::OK, None).await
        }
        Err(error) => page::failure(&visit.reader, &error),
    }
}

async fn may_read(visit: &Visit) -> anyhow::Result<bool> {
    Ok(visit.standing().await? == Standing::Accepted && visit.has_session().await?)
}

/// `GET` of an address that only takes forms, as when a telephone opens its last page again.
pub(super) async fn back(visit: Visit) -> Redirect {
    Redirect::to(&visit.path(""))
}

/// What was wrong with the last form.
pub(super) enum Problem {
    /// With the code that was typed.
    Code(String),
    /// With sending one.
    Sending(String),
}

/// The page, with what was wrong.
pub(super) async fn answer(visit: &Visit, status: StatusCode, problem: Option<Problem>) -> Response {
    match content(visit, problem).await {
        Ok((title, content)) => page::page(visit, status, &title, "", &content),
        Err(error) => page::failure(&visit.reader, &error),
    }
}

async fn content(visit: &Visit, problem: Option<Problem>) -> anyhow::Result<(String, Markup)> {
    let (texts, delivery) = (visit.reader.texts, &visit.delivery);
    let until = texts.date(delivery.expires);
    let facts =
        [("sender", delivery.sender.as_str()), ("recipient", delivery.recipient.as_str()), ("until", &until)];
    let say = |text: &str| fill(text, &facts);
    let standing = visit.standing().await?;
    let title = match standing {
        Standing::Ended(verdict) => {
            let is_undeliverable = visit.mail().await?.is_some_and(|mail| mail.stage == Stage::Undeliverable);
            let [title, text] = match verdict {
                Verdict::Withdrawn if is_undeliverable => texts.ends.undeliverable,
                Verdict::Withdrawn => texts.ends.withdrawn,
                Verdict::Refused => texts.ends.refused,
                Verdict::Released | Verdict::Expired => texts.ends.expired,
            };
            return Ok((title.to_owned(), html! { h1 { (title) } p { (say(text)) } }));
        }
        Standing::Open => texts.look.title.to_owned(),
        Standing::Accepted => texts.look.accepted.to_owned(),
        Standing::Late => texts.look.late.to_owned(),
    };
    let gateway = &visit.pickup.gateway;
    let codes = Codes { store: &gateway.store, vault: &gateway.vault };
    let code = codes.current(&delivery.link, visit.now).await?;
    // Without the server's words: they might quote the code, and this page is for anybody who has the link.
    let bounced =
        code.as_ref().filter(|code| code.is_bounced).map(|_| Problem::Sending(say(texts.code.bounced)));
    let (made, problem) = (code.map(|code| code.made), problem.or(bounced));
    let remaining = texts.remaining(visit.now, delivery.expires);
    let content = html! {
        h1 { (title) }
        dl {
            dt { (texts.from) } dd { (delivery.sender.as_str()) }
            dt { (texts.to) } dd { (delivery.recipient.as_str()) }
            dt { (texts.sent) } dd { (texts.date(delivery.created)) }
            @if standing == Standing::Open {
                dt { (texts.until) } dd { (until) @if !remaining.is_empty() { " (" (remaining) ")" } }
            }
        }
        @match standing {
            Standing::Accepted => p { (texts.look.read_again) },
            Standing::Late => p { (say(texts.look.late_help)) },
            _ => {
                h2 { (texts.look.meaning) }
                ul {
                    li { (texts.look.you_read) }
                    li { (say(texts.look.sender_proves)) }
                    li { (say(texts.look.otherwise)) }
                }
                p { (texts.look.nothing_yet) }
            }
        }
        (steps(visit, standing, made, problem))
    };
    Ok((title, content))
}

/// The two steps with the code: before one was sent, and after.
fn steps(visit: &Visit, standing: Standing, made: Option<Timestamp>, problem: Option<Problem>) -> Markup {
    let (texts, recipient) = (&visit.reader.texts.code, visit.delivery.recipient.as_str());
    let (code_problem, sending_problem) = match problem {
        Some(Problem::Code(problem)) => (Some(problem), None),
        Some(Problem::Sending(problem)) => (None, Some(problem)),
        None => (None, None),
    };
    let Some(made) = made else {
        return html! {
            h2 { (texts.first) }
            @if let Some(problem) = code_problem.or(sending_problem) { p.bad role="alert" { (problem) } }
            p { (fill(texts.why, &[("recipient", recipient)])) }
            form method="post" action=(visit.path("/code")) { button { (texts.send) } }
        };
    };
    let time = visit.reader.texts.until(visit.now, made.plus(LIFETIME));
    let described = if code_problem.is_some() { "problem hint" } else { "hint" };
    let accept = match standing {
        Standing::Accepted => texts.read,
        Standing::Late => texts.ask,
        _ => texts.accept,
    };
    html! {
        h2 { (texts.second) }
        @if let Some(problem) = sending_problem { p.bad role="alert" { (problem) } }
        p #hint { (fill(texts.hint, &[("recipient", recipient), ("time", &time)])) }
        form method="post" action=(visit.path("/accept")) {
            label for="code" { (texts.label) }
            @if let Some(problem) = &code_problem { p.bad #problem role="alert" { (problem) } }
            input #code name="code" inputmode="numeric" autocomplete="one-time-code" maxlength="20" required autofocus
                aria-describedby=(described) aria-invalid=[code_problem.is_some().then_some("true")];
            div {
                button { (accept) }
                @if standing == Standing::Open {
                    button.second formaction=(visit.path("/refuse")) { (texts.decline) }
                }
            }
        }
        p.soft { (texts.missed) }
        form method="post" action=(visit.path("/code")) { button.second { (texts.again) } }
    }
}

/// A form that gives the same answer once more, with the code that was typed.
pub(super) fn again(visit: &Visit, below: &str, code: &str, is_sure: bool, button: &str) -> Markup {
    html! {
        form method="post" action=(visit.path(below)) {
            input type="hidden" name="code" value=(code);
            @if is_sure { input type="hidden" name="sure" value="yes"; }
            button { (button) }
            a.button.second href=(visit.path("")) { (visit.reader.texts.faults.back) }
        }
    }
}

/// The browser goes on to another page of this mail.
pub(super) fn go(visit: &Visit, below: &str) -> Response {
    Redirect::to(&visit.path(below)).into_response()
}
