//! Opens a mail for a page or a download, and tells the reader why if it can't.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::http::header::{REFRESH, RETRY_AFTER};
use axum::response::{IntoResponse as _, Response};
use maud::{Markup, html};

use super::layout;
use super::opened_mails::{self, OpenedMail};
use super::parts::{note, storage_fault};
use super::request_context::{MailPageContext, MailState};
use super::sign_receipt_or_refusal::{self, DecryptMailError};
use crate::frontends::http_transfer::download;

pub(super) const PROOF: &str = "proof.cbor";
const SEALED_MAIL: &str = "message.fairpost";
/// How long a request waits for a large mail to be decrypted.
const PATIENCE: Duration = Duration::from_secs(30);

/// Why there is no mail to show.
pub(super) enum ReadError {
    /// The browser has no session.
    Stranger,
    /// It is still being decrypted.
    Preparing,
    Mail(DecryptMailError),
}

impl<E: Into<anyhow::Error>> From<E> for ReadError {
    fn from(error: E) -> Self {
        Self::Mail(DecryptMailError::Other(error.into()))
    }
}

pub(super) fn answer(visit: &MailPageContext, result: Result<Response, ReadError>) -> Response {
    match result {
        Ok(response) => response,
        Err(ReadError::Stranger) => {
            let form = html! { form method="post" action=(visit.path("/code")) { button { (visit.say("code-send")) } } };
            note(visit, StatusCode::FORBIDDEN, "fault-identify", &form)
        }
        Err(ReadError::Preparing) => {
            let page = note(visit, StatusCode::SERVICE_UNAVAILABLE, "read-preparing", &html! {});
            ([(REFRESH, "2"), (RETRY_AFTER, "2")], page).into_response()
        }
        Err(ReadError::Mail(DecryptMailError::Gone)) => storage_fault(visit),
        Err(ReadError::Mail(DecryptMailError::Fraud)) => {
            tracing::warn!(
                // The target of released versions.
                target: "fairpost_gateway::frontends::pickup_pages::read_mail",
                exchange = visit.delivery.exchange,
                "sender fraud: the decrypted content differs from what the sender signed"
            );
            note(visit, StatusCode::OK, "fault-fraud", &keep(visit))
        }
        Err(ReadError::Mail(DecryptMailError::Other(error))) => layout::failure(&visit.reader, &error),
    }
}

/// The decrypted mail, if the browser has a session.
pub(super) async fn open(visit: &MailPageContext) -> Result<Arc<OpenedMail>, ReadError> {
    if !visit.may_read().await? {
        return Err(ReadError::Stranger);
    }
    let opened = tokio::time::timeout(PATIENCE, opened_mails::open(visit)).await;
    opened.map_err(|_| ReadError::Preparing)?.map_err(ReadError::Mail)
}

pub(super) async fn sealed_file(visit: &MailPageContext) -> Result<Response, ReadError> {
    // Once it is accepted, the key exists that opens it.
    if visit.standing() != MailState::Open && !visit.may_read().await? {
        return Err(ReadError::Stranger);
    }
    let file = sign_receipt_or_refusal::sealed_file(&visit.pickup, &visit.delivery)
        .await
        .map_err(ReadError::Mail)?;
    Ok(download(&visit.headers, "message.fairpost", "application/octet-stream", file).await?)
}

/// Download links for the proof of a fraud and the sealed mail, and the command that verifies them.
fn keep(visit: &MailPageContext) -> Markup {
    html! {
        h2 { (visit.say("fault-fraud-proof-title")) }
        p { (visit.say("fault-fraud-proof")) }
        p { code { "fairpost verify --cluster cluster.trust --mail " (SEALED_MAIL) " " (PROOF) } }
        ul.files {
            li { a href=(visit.path("/mail/proof")) download=(PROOF) { (PROOF) } }
            li { a href=(visit.path("/mail/sealed")) download=(SEALED_MAIL) { (SEALED_MAIL) } }
        }
    }
}
