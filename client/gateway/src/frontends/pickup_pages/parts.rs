//! What several pages of a mail share: the frame, notes, the summary and links.

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::{Html, html};

use super::layout::document;
use super::request_context::{MailPageContext, MailState};
use crate::common::idn::display_address;
use crate::model::reference;

/// Renders a page of one mail. `subpath` is the path under the mail's link to which the language links point.
pub(super) fn page(
    context: &MailPageContext,
    status: StatusCode,
    title: &str,
    subpath: &str,
    content: &Html,
) -> Response {
    document(&context.presentation, status, title, &format!("{}{subpath}", context.root_path()), content)
}

/// Redirects to another page of this mail.
pub(super) fn redirect(context: &MailPageContext, subpath: &str) -> Response {
    Redirect::to(&context.path(subpath)).into_response()
}

/// Sender and deadline. It is short, so that a button below it is on a phone's first screen.
pub(super) fn summary(context: &MailPageContext) -> Html {
    let (texts, delivery, state) = (&context.presentation.texts, &context.delivery, context.mail_state());
    let name = context.sent_mail.as_ref().map_or("", |mail| &mail.options.sender_name);
    let remaining = texts.remaining_time(context.now, delivery.expires);
    html! {
        dl {
            dt { (texts.get("label-from")) }
            dd {
                @if !name.is_empty() { bdi { (name) } br; }
                (display_address(delivery.sender.as_str())) " " small { "(" (texts.get("label-verified")) ")" }
            }
            @if state == MailState::Open {
                dt { (texts.get("label-until")) }
                dd { (texts.date(delivery.expires)) @if !remaining.is_empty() { " (" (remaining) ")" } }
            }
        }
        @match state {
            MailState::Accepted => p { (context.translate("look-read-again")) },
            MailState::PastDeadline => p { (context.translate("look-late-help")) },
            _ => {},
        }
    }
}

/// What follows a page's form: all that accepting means, and the remaining facts.
pub(super) fn details(context: &MailPageContext) -> Html {
    let texts = &context.presentation.texts;
    html! {
        @if context.mail_state() == MailState::Open {
            h2 { (context.translate("look-meaning")) }
            ul {
                @for id in ["look-you-read", "look-sender-proves", "look-otherwise"] { li { (context.translate(id)) } }
            }
            @if let Some(name) = context.confirming_provider()
                .map(|name| context.pickup.gateway.config.confirmer_label(name)) {
                p { (texts.format("confirm-notice", &[("provider", name)])) }
            }
            p { (context.translate("look-nothing-yet")) }
        }
        dl.details {
            dt { (texts.get("label-to")) } dd { (display_address(context.delivery.recipient.as_str())) }
            dt { (texts.get("label-sent")) } dd { (texts.date(context.delivery.created)) }
            dt { (texts.get("label-number")) } dd { (reference::mail_number(&context.delivery.exchange)) }
        }
    }
}

/// A page with a single message.
pub(super) fn notice_page(
    context: &MailPageContext,
    status: StatusCode,
    text_id: &str,
    extra_content: &Html,
) -> Response {
    let title = context.translate(&format!("{text_id}-title"));
    page(
        context,
        status,
        &title,
        "",
        &html! { h1 { (title) } p { (context.translate(text_id)) } (extra_content) },
    )
}

pub(super) fn storage_error_page(context: &MailPageContext) -> Response {
    notice_page(context, StatusCode::INTERNAL_SERVER_ERROR, "fault-storage", &html! {})
}

pub(super) fn sealed_mail_link(context: &MailPageContext) -> Html {
    html! {
        p.soft {
            a href=(context.path("/sealed")) { (context.translate("look-sealed")) }
            br; (context.translate("look-sealed-help"))
        }
    }
}
