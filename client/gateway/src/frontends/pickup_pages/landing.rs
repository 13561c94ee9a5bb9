//! The landing page behind the link: the sender, the deadline, what accepting means, and the form for the code.

use axum::http::StatusCode;
use axum::response::{Redirect, Response};
use fairpost::{Timestamp, Verdict};
use maud::{Html, html};

use super::forms::{self, buttons};
use super::parts::{self, redirect, summary};
use super::request_context::{MailPageContext, MailState};
use super::{delivery_certificate, layout};
use crate::common::metrics::{self, RecipientPageEvent};
use crate::frontends::pages::one_time_codes::{CODE_LIFETIME, OneTimeCodes};
use crate::model::Stage;

/// `GET /m/LINK`. Changes nothing.
pub(super) async fn show(context: MailPageContext) -> Response {
    match context.may_read().await {
        Ok(true) => redirect(&context, "/mail"),
        Ok(false) => {
            metrics::picked_up(RecipientPageEvent::Seen);
            render(&context, StatusCode::OK, None).await
        }
        Err(error) => layout::internal_error_page(&context.presentation, &error),
    }
}

/// Redirects a `GET` of a URL that only accepts forms, as when a phone's browser restores its last page.
pub(super) async fn redirect_to_landing(context: MailPageContext) -> Redirect {
    Redirect::to(&context.path(""))
}

/// What was wrong with the last form.
pub(super) enum FormError {
    /// The code that was entered was not accepted.
    Code(String),
    /// A code could not be sent.
    Sending(String),
}

/// Renders the landing page, with the last form's error if there was one.
pub(super) async fn render(
    context: &MailPageContext,
    status: StatusCode,
    problem: Option<FormError>,
) -> Response {
    match content(context, problem).await {
        Ok((title, content)) => parts::page(context, status, &title, "", &content),
        Err(error) => layout::internal_error_page(&context.presentation, &error),
    }
}

async fn content(context: &MailPageContext, problem: Option<FormError>) -> anyhow::Result<(String, Html)> {
    let state = context.mail_state();
    let title = context.translate(match state {
        MailState::Ended(verdict) => return Ok(verdict_content(context, verdict)),
        MailState::Undecidable => {
            let title = context.translate("end-undecidable-title");
            let content =
                html! { h1 { (title) } p { (context.translate("end-undecidable")) } (parts::details(context)) };
            return Ok((title, content));
        }
        MailState::Open => "look-title",
        MailState::Accepted => "look-accepted",
        MailState::PastDeadline => "look-late",
    });
    let code = OneTimeCodes::of(&context.pickup.gateway)
        .current(context.delivery.link.expose_secret(), context.now)
        .await?;
    // The bounce's text is not shown: it might quote the code, and anybody who has the link sees this page.
    let bounce_error = code
        .as_ref()
        .filter(|code| code.is_bounced)
        .map(|_| FormError::Sending(context.translate("code-bounced")));
    let code_issued_at = code.map(|code| code.created_at);
    let code_form = render_code_form(context, state, code_issued_at, problem.or(bounce_error));
    let content = html! {
        h1 { (title) }
        // A recipient who has requested a code has seen the summary, so the form comes first.
        @if code_issued_at.is_some() { section.step { (code_form) } .details { (summary(context)) } }
        @else { (summary(context)) section.step { (code_form) } }
        (parts::details(context))
        @if state == MailState::Open { (parts::sealed_mail_link(context)) }
    };
    Ok((title, content))
}

fn verdict_content(context: &MailPageContext, verdict: Verdict) -> (String, Html) {
    let text_id = match verdict {
        Verdict::Withdrawn
            if context.sent_mail.as_ref().is_some_and(|mail| mail.stage == Stage::Undeliverable) =>
        {
            "end-undeliverable"
        }
        Verdict::Withdrawn => "end-withdrawn",
        Verdict::Refused => "end-refused",
        Verdict::Released | Verdict::Expired => "end-expired",
    };
    let title = context.translate(&format!("{text_id}-title"));
    let content = html! {
        h1 { (title) } p { (context.translate(text_id)) }
        (delivery_certificate::link(context)) (parts::details(context))
    };
    (title, content)
}

/// The form that requests a code or, once one was issued, the form in which it is entered.
fn render_code_form(
    context: &MailPageContext,
    state: MailState,
    code_issued_at: Option<Timestamp>,
    problem: Option<FormError>,
) -> Html {
    let (code_problem, sending_problem) = match problem {
        Some(FormError::Code(problem)) => (Some(problem), None),
        Some(FormError::Sending(problem)) => (None, Some(problem)),
        None => (None, None),
    };
    let Some(code_issued_at) = code_issued_at else {
        return html! {
            h2 { (context.translate("code-first")) }
            @if let Some(problem) = code_problem.or(sending_problem) { p.bad role="alert" { (problem) } }
            p { (context.translate("code-why")) }
            form method="post" action=(context.path("/code")) { button { (context.translate("code-send")) } }
            (forms::second_factor_notice(context))
        };
    };
    let (texts, recipient) = (&context.presentation.texts, context.delivery.recipient.as_str());
    let valid_until = texts.time_with_remaining(context.now, code_issued_at.plus(CODE_LIFETIME));
    let described_by = if code_problem.is_some() { "problem hint" } else { "hint" };
    html! {
        h2 { (texts.get("code-second")) }
        @if let Some(problem) = sending_problem { p.bad role="alert" { (problem) } }
        p #hint { (texts.format("code-hint", &[("recipient", recipient), ("time", &valid_until)])) }
        form method="post" action=(context.path("/accept")) {
            label for="code" { (texts.get("code-label")) }
            @if let Some(problem) = &code_problem { p.bad #problem role="alert" { (problem) } }
            input #code name="code" inputmode="numeric" autocomplete="one-time-code" maxlength="20" required autofocus
                aria-describedby=(described_by) aria-invalid=[code_problem.is_some().then_some("true")];
            @if context.second_factor().is_some() { div { button { (texts.get("factor-continue")) } } } @else { (buttons(context, state)) }
        }
        p.soft { (texts.get("code-missed")) }
        form method="post" action=(context.path("/code")) { button.second { (texts.get("code-again")) } }
    }
}
