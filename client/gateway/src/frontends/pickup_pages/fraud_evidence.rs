//! The recipient's evidence of a sender's fraud: the proof, and the sealed mail that is needed to verify it.

use axum::response::Response;

use super::mail_access::{self, PROOF_FILE_NAME, ReadError, open, or_error_page};
use super::request_context::MailPageContext;
use crate::delivery::accepted_letter::DecryptMailError;
use crate::delivery::answer::sign_receipt_or_refusal;
use crate::frontends::http_transfer::download;

/// `GET /m/LINK/mail/proof`
pub(super) async fn proof(context: MailPageContext) -> Response {
    or_error_page(&context, Box::pin(proof_file(&context)).await)
}

/// `GET /m/LINK/mail/sealed`
pub(super) async fn sealed_mail(context: MailPageContext) -> Response {
    or_error_page(&context, Box::pin(sealed_file(&context)).await)
}

async fn proof_file(context: &MailPageContext) -> Result<Response, ReadError> {
    expect_fraud(context).await?;
    let proof = sign_receipt_or_refusal::prove_fraud(&context.pickup.agent(), &context.delivery)
        .await
        .map_err(ReadError::Mail)?;
    Ok(download(&axum::http::HeaderMap::new(), PROOF_FILE_NAME, "application/cbor", proof.to_bytes().into())
        .await?)
}

async fn sealed_file(context: &MailPageContext) -> Result<Response, ReadError> {
    expect_fraud(context).await?;
    mail_access::sealed_file(context).await
}

/// Fails unless decrypting the mail reveals a fraud: any other mail has no such evidence.
async fn expect_fraud(context: &MailPageContext) -> Result<(), ReadError> {
    match open(context).await {
        Ok(_) => Err(ReadError::Mail(DecryptMailError::FileLost)),
        Err(ReadError::Mail(DecryptMailError::Fraud)) => Ok(()),
        Err(error) => Err(error),
    }
}
