//! The recipient's own copy of the delivery certificate.

use axum::http::StatusCode;
use axum::response::Response;
use maud::{Html, html};

use super::mail_access::{ReadError, or_error_page};
use super::parts::notice_page;
use super::request_context::{MailPageContext, MailState};
use crate::delivery::answer::documents;
use crate::frontends::http_transfer::download;

/// `GET /m/LINK/certificate`. The certificate of an accepted mail embeds the mail, and so requires the one-time code.
/// Any other reveals only what the link does, and the timeline.
pub(super) async fn show(context: MailPageContext) -> Response {
    or_error_page(&context, Box::pin(download_certificate(&context)).await)
}

/// The link to the delivery certificate.
pub(super) fn link(context: &MailPageContext) -> Html {
    html! {
        // Of another provider's mail, the gateway can prove only what the recipient did here.
        @if context.sent_mail.is_some() || context.delivery.verdict.is_some() {
            a.button.second href=(context.path("/certificate")) { (context.translate("copy-link")) }
            p.soft { (context.translate("copy-help")) }
        }
    }
}

async fn download_certificate(context: &MailPageContext) -> Result<Response, ReadError> {
    let files = match context.mail_state() {
        MailState::Ended(_) => context.files.clone(),
        _ => context.recipient_files().await?.ok_or(ReadError::NoSession)?,
    };
    let agent = context.pickup.agent();
    let pdf = documents::certificate(&agent, &files, &context.delivery, context.sent_mail.as_ref())
        .await
        .unwrap_or_else(|error| {
            tracing::warn!(
                exchange = context.delivery.exchange.as_str(),
                "cannot create a recipient's delivery certificate now: {error:#}"
            );
            None
        });
    let Some(pdf) = pdf else {
        let retry =
            html! { a.button href=(context.path("/certificate")) { (context.translate("fault-try-again")) } };
        return Ok(notice_page(context, StatusCode::SERVICE_UNAVAILABLE, "copy-later", &retry));
    };
    Ok(download(&context.headers, "certificate.pdf", "application/pdf", pdf).await?)
}
