//! The landing page behind the link: the sender, the deadline, what accepting means, and the form for the code.

use axum::http::StatusCode;
use axum::response::{Redirect, Response};
use fairpost::{Timestamp, Verdict};
use maud::{Markup, html};

use super::forms::{self, buttons};
use super::parts::{self, go, summary};
use super::request_context::{MailPageContext, MailState};
use super::{delivery_certificate, layout};
use crate::common::metrics::{self, RecipientPageEvent};
use crate::frontends::pages::one_time_codes::{LIFETIME, OneTimeCodes};
use crate::model::Stage;

/// `GET /m/LINK`. Changes nothing.
pub(super) async fn show(visit: MailPageContext) -> Response {
    match visit.may_read().await {
        Ok(true) => go(&visit, "/mail"),
        Ok(false) => {
            metrics::picked_up(RecipientPageEvent::Seen);
            answer(&visit, StatusCode::OK, None).await
        }
        Err(error) => layout::failure(&visit.reader, &error),
    }
}

/// Redirects a `GET` of a URL that only accepts forms, as when a phone's browser restores its last page.
pub(super) async fn back(visit: MailPageContext) -> Redirect {
    Redirect::to(&visit.path(""))
}

/// What was wrong with the last form.
pub(super) enum FormError {
    /// The code that was entered was not accepted.
    Code(String),
    /// A code could not be sent.
    Sending(String),
}

/// Renders the landing page, with the last form's error if there was one.
pub(super) async fn answer(
    visit: &MailPageContext,
    status: StatusCode,
    problem: Option<FormError>,
) -> Response {
    match content(visit, problem).await {
        Ok((title, content)) => parts::page(visit, status, &title, "", &content),
        Err(error) => layout::failure(&visit.reader, &error),
    }
}

async fn content(visit: &MailPageContext, problem: Option<FormError>) -> anyhow::Result<(String, Markup)> {
    let standing = visit.standing();
    let title = visit.say(match standing {
        MailState::Ended(verdict) => return Ok(ended(visit, verdict)),
        MailState::Undecidable => {
            let title = visit.say("end-undecidable-title");
            let content =
                html! { h1 { (title) } p { (visit.say("end-undecidable")) } (parts::details(visit)) };
            return Ok((title, content));
        }
        MailState::Open => "look-title",
        MailState::Accepted => "look-accepted",
        MailState::Late => "look-late",
    });
    let code = OneTimeCodes::of(&visit.pickup.gateway).current(&visit.delivery.link, visit.now).await?;
    // Without the server's words: they might quote the code, and this page is for anybody who has the link.
    let bounced =
        code.as_ref().filter(|code| code.is_bounced).map(|_| FormError::Sending(visit.say("code-bounced")));
    let made = code.map(|code| code.made);
    let steps = steps(visit, standing, made, problem.or(bounced));
    let content = html! {
        h1 { (title) }
        // Whoever has asked for a code has seen the summary.
        @if made.is_some() { section.step { (steps) } .details { (summary(visit)) } }
        @else { (summary(visit)) section.step { (steps) } }
        (parts::details(visit))
        @if standing == MailState::Open { (parts::sealed_link(visit)) }
    };
    Ok((title, content))
}

fn ended(visit: &MailPageContext, verdict: Verdict) -> (String, Markup) {
    let id = match verdict {
        Verdict::Withdrawn if visit.mail.as_ref().is_some_and(|mail| mail.stage == Stage::Undeliverable) => {
            "end-undeliverable"
        }
        Verdict::Withdrawn => "end-withdrawn",
        Verdict::Refused => "end-refused",
        Verdict::Released | Verdict::Expired => "end-expired",
    };
    let title = visit.say(&format!("{id}-title"));
    let content = html! {
        h1 { (title) } p { (visit.say(id)) } (delivery_certificate::link(visit)) (parts::details(visit))
    };
    (title, content)
}

/// The two steps with the code: before one was sent, and after.
fn steps(
    visit: &MailPageContext,
    standing: MailState,
    made: Option<Timestamp>,
    problem: Option<FormError>,
) -> Markup {
    let (code_problem, sending_problem) = match problem {
        Some(FormError::Code(problem)) => (Some(problem), None),
        Some(FormError::Sending(problem)) => (None, Some(problem)),
        None => (None, None),
    };
    let Some(made) = made else {
        return html! {
            h2 { (visit.say("code-first")) }
            @if let Some(problem) = code_problem.or(sending_problem) { p.bad role="alert" { (problem) } }
            p { (visit.say("code-why")) }
            form method="post" action=(visit.path("/code")) { button { (visit.say("code-send")) } }
            (forms::notice(visit))
        };
    };
    let (texts, recipient) = (&visit.reader.texts, visit.delivery.recipient.as_str());
    let time = texts.until(visit.now, made.plus(LIFETIME));
    let described = if code_problem.is_some() { "problem hint" } else { "hint" };
    html! {
        h2 { (texts.get("code-second")) }
        @if let Some(problem) = sending_problem { p.bad role="alert" { (problem) } }
        p #hint { (texts.format("code-hint", &[("recipient", recipient), ("time", &time)])) }
        form method="post" action=(visit.path("/accept")) {
            label for="code" { (texts.get("code-label")) }
            @if let Some(problem) = &code_problem { p.bad #problem role="alert" { (problem) } }
            input #code name="code" inputmode="numeric" autocomplete="one-time-code" maxlength="20" required autofocus
                aria-describedby=(described) aria-invalid=[code_problem.is_some().then_some("true")];
            @if visit.factor().is_some() { div { button { (texts.get("factor-continue")) } } } @else { (buttons(visit, standing)) }
        }
        p.soft { (texts.get("code-missed")) }
        form method="post" action=(visit.path("/code")) { button.second { (texts.get("code-again")) } }
    }
}
