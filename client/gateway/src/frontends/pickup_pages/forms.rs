//! The form for accepting or declining, which each step passes on to the next.

use axum::http::StatusCode;
use axum::response::Response;
use maud::{Html, html};
use serde::Deserialize;

use super::parts;
use super::request_context::{MailPageContext, MailState};
use crate::delivery::message::factor_notice;

/// The fields of the forms.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct DecisionForm {
    pub(super) code: String,
    /// The passphrase, the code from the SMS, or the ticket of a login.
    pub(super) factor: String,
    /// `yes` if the recipient wants a new SMS, or a new mail from the confirming provider.
    pub(super) resend: String,
    /// `yes` once the recipient has confirmed declining.
    pub(super) sure: String,
}

/// The buttons that accept or decline the mail, for a form whose action is `/accept`.
pub(super) fn buttons(context: &MailPageContext, state: MailState) -> Html {
    let accept_label = match state {
        MailState::Accepted => "code-read",
        MailState::PastDeadline => "code-ask",
        _ => "code-accept",
    };
    html! {
        @if state == MailState::Open { p.meaning { (context.translate("look-sender-proves")) } }
        div {
            button { (context.translate(accept_label)) }
            @if state == MailState::Open { button.second formaction=(context.path("/refuse")) { (context.translate("code-decline")) } }
        }
    }
}

pub(super) fn hidden_inputs(fields: &[(&str, &str)]) -> Html {
    html! { @for (name, value) in fields { @if !value.is_empty() { input type="hidden" name=(name) value=(value); } } }
}

/// A form that retries the same request with the same input.
pub(super) fn retry_form(context: &MailPageContext, subpath: &str, fields: &[(&str, &str)]) -> Html {
    html! {
        form method="post" action=(context.path(subpath)) {
            (hidden_inputs(fields))
            button { (context.translate("fault-try-again")) }
            a.button.second href=(context.path("")) { (context.translate("fault-back")) }
        }
    }
}

/// The page of the second factor, around `content`.
pub(super) fn second_factor_page(
    context: &MailPageContext,
    problem: Option<(StatusCode, String)>,
    content: &Html,
) -> Response {
    let (title, (status, problem)) = (context.translate("factor-title"), problem.unzip());
    let content = html! {
        h1 { (title) }
        (second_factor_notice(context))
        @if let Some(problem) = problem { p.bad #problem role="alert" { (problem) } }
        (content)
    };
    parts::page(context, status.unwrap_or(StatusCode::OK), &title, "", &content)
}

/// Says which factor the mail needs.
pub(super) fn second_factor_notice(context: &MailPageContext) -> Html {
    let (config, texts) = (&context.pickup.gateway.config, &context.presentation.texts);
    html! { @if let Some(factor) = context.second_factor() { p { (factor_notice(config, texts, &context.delivery.sender, factor)) } } }
}
