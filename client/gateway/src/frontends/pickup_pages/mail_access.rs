//! Opens a mail for a page or a download, tells the reader why if it can't, and closes it.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::http::header::{REFRESH, RETRY_AFTER};
use axum::response::{IntoResponse as _, Response};
use maud::{Html, html};

use super::opened_mails::{self, OpenedMail};
use super::parts::{notice_page, redirect, storage_error_page};
use super::request_context::{MailPageContext, MailState};
use super::{layout, second_factor};
use crate::delivery::accepted_letter::{self, DecryptMailError};
use crate::frontends::http_transfer::download;

pub(super) const PROOF_FILE_NAME: &str = "proof.cbor";
const SEALED_FILE_NAME: &str = "message.fairpost";
/// How long a request waits for a large mail to be decrypted.
const DECRYPTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Why there is no mail to show.
pub(super) enum ReadError {
    NoSession,
    StillDecrypting,
    Mail(DecryptMailError),
}

impl<E: Into<anyhow::Error>> From<E> for ReadError {
    fn from(error: E) -> Self {
        Self::Mail(DecryptMailError::Other(error.into()))
    }
}

pub(super) fn or_error_page(context: &MailPageContext, result: Result<Response, ReadError>) -> Response {
    match result {
        Ok(response) => response,
        // No code can open such a mail, and the landing page says why.
        Err(ReadError::NoSession)
            if matches!(context.mail_state(), MailState::Ended(_) | MailState::Undecidable) =>
        {
            redirect(context, "")
        }
        Err(ReadError::NoSession) => {
            let form = html! { form method="post" action=(context.path("/code")) { button { (context.translate("code-send")) } } };
            notice_page(context, StatusCode::FORBIDDEN, "fault-identify", &form)
        }
        Err(ReadError::StillDecrypting) => {
            let page = notice_page(context, StatusCode::SERVICE_UNAVAILABLE, "read-preparing", &html! {});
            ([(REFRESH, "2"), (RETRY_AFTER, "2")], page).into_response()
        }
        Err(ReadError::Mail(DecryptMailError::FileLost)) => storage_error_page(context),
        Err(ReadError::Mail(DecryptMailError::Fraud)) => {
            tracing::warn!(
                exchange = context.delivery.exchange.as_str(),
                "sender fraud: the decrypted content differs from what the sender signed"
            );
            notice_page(context, StatusCode::OK, "fault-fraud", &fraud_evidence_links(context))
        }
        Err(ReadError::Mail(DecryptMailError::Other(error))) => {
            layout::internal_error_page(&context.presentation, &error)
        }
    }
}

/// The decrypted mail, if the browser has a session.
pub(super) async fn open(context: &MailPageContext) -> Result<Arc<OpenedMail>, ReadError> {
    let files = context.recipient_files().await?.ok_or(ReadError::NoSession)?;
    let opened = tokio::time::timeout(DECRYPTION_TIMEOUT, opened_mails::open(context, files)).await;
    opened.map_err(|_| ReadError::StillDecrypting)?.map_err(ReadError::Mail)
}

/// Closes the mail in all browsers, so that it needs a new code: a browser's history keeps the old one. Without a
/// session this does nothing, so that the link alone voids no code.
pub(super) async fn close(context: &MailPageContext) -> anyhow::Result<()> {
    if context.may_read().await? {
        let link = &context.delivery.link;
        context.pickup.gateway.store.end_link_access(link, &second_factor::code_key(link)).await?;
        context.pickup.opened_mails.close(&context.delivery.exchange);
    }
    Ok(())
}

pub(super) async fn sealed_file(context: &MailPageContext) -> Result<Response, ReadError> {
    let files = match context.mail_state() {
        MailState::Open => context.files.clone(),
        _ => context.recipient_files().await?.ok_or(ReadError::NoSession)?,
    };
    let file = accepted_letter::sealed_file(&files).await.map_err(ReadError::Mail)?;
    Ok(download(&context.headers, "message.fairpost", "application/octet-stream", file).await?)
}

/// Download links for the proof of a fraud and the sealed mail, and the command that verifies them.
fn fraud_evidence_links(context: &MailPageContext) -> Html {
    html! {
        h2 { (context.translate("fault-fraud-proof-title")) }
        p { (context.translate("fault-fraud-proof")) }
        p { code { "fairpost verify --cluster cluster.trust --mail " (SEALED_FILE_NAME) " " (PROOF_FILE_NAME) } }
        ul.files {
            li { a href=(context.path("/mail/proof")) { (PROOF_FILE_NAME) } }
            li { a href=(context.path("/mail/sealed")) { (SEALED_FILE_NAME) } }
        }
    }
}
