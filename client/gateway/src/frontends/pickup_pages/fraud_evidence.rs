//! The recipient's evidence of a sender's fraud: the proof, and the sealed mail that is needed to verify it.

use axum::response::Response;

use super::mail_access::{self, PROOF, ReadError, answer, open};
use super::request_context::MailPageContext;
use super::sign_receipt_or_refusal::{self, DecryptMailError};
use crate::frontends::http_transfer::download;

/// `GET /m/LINK/mail/proof`
pub(super) async fn proof(visit: MailPageContext) -> Response {
    answer(&visit, Box::pin(proof_file(&visit)).await)
}

/// `GET /m/LINK/mail/sealed`
pub(super) async fn sealed_mail(visit: MailPageContext) -> Response {
    answer(&visit, Box::pin(sealed_file(&visit)).await)
}

async fn proof_file(visit: &MailPageContext) -> Result<Response, ReadError> {
    expect_fraud(visit).await?;
    let proof = sign_receipt_or_refusal::prove_fraud(&visit.pickup, &visit.delivery)
        .await
        .map_err(ReadError::Mail)?;
    Ok(download(&axum::http::HeaderMap::new(), PROOF, "application/cbor", proof.to_bytes().into()).await?)
}

async fn sealed_file(visit: &MailPageContext) -> Result<Response, ReadError> {
    expect_fraud(visit).await?;
    mail_access::sealed_file(visit).await
}

/// There is nothing to keep of a mail that opens.
async fn expect_fraud(visit: &MailPageContext) -> Result<(), ReadError> {
    match open(visit).await {
        Ok(_) => Err(ReadError::Mail(DecryptMailError::Gone)),
        Err(ReadError::Mail(DecryptMailError::Fraud)) => Ok(()),
        Err(closed) => Err(closed),
    }
}
