//! Serves a mail's proofs, delivery certificates, sealed part and opening.

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, header};
use axum::response::Response;

use super::SharedApi;
use super::error_response::{Code, Problem};
use super::mails::find_owned_mail;
use crate::delivery::evidence;
use crate::frontends::http_transfer;
use crate::model::custody::{MailFile, Reader};
use crate::model::{ApiKey, Mail, MailAction, MailId};
use crate::storage::files::SpooledBuffer;

const PDF: &str = "application/pdf";
const CBOR: &str = "application/cbor";

/// Fetch the delivery certificate
///
/// A PDF (PDF/A-3) that proves the outcome and the letter, which is embedded. Anybody who has it can read the letter,
/// even one that was not accepted: its file name then begins with `discloses-letter`. Above 64 MiB, it names the second
/// file that you need. For an archived mail it has the hashes of the letter and its attachments. `fairpost verify`
/// verifies it offline.
#[utoipa::path(get, path = "/v1/mails/{id}/certificate", operation_id = "get_certificate", tag = "Evidence",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    responses((status = 200, description = "The certificate.", content_type = "application/pdf")))]
pub(super) async fn certificate(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<MailId>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let mail = find_owned_mail(&api, &key, &id).await?;
    let certificate =
        evidence::certificate(&api.gateway, &mail, Reader::Sender).await.map_err(certificate_delayed)?;
    let certificate = certificate.ok_or_else(|| not_ready(&mail))?;
    let headers = if mail.is_archived { without_unversioned_range(headers) } else { headers };
    let name = certificate.file_name(&format!("{}.pdf", mail.id));
    http_transfer::download(&headers, &name, PDF, certificate.pdf).await.map_err(Problem::internal)
}

/// Fetch the certificate without content
///
/// The delivery certificate for passing on. It proves the outcome, and has no letter, subject, reference or hash.
#[utoipa::path(get, path = "/v1/mails/{id}/certificate-without-content",
    operation_id = "get_certificate_without_content", tag = "Evidence",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    responses((status = 200, description = "The certificate.", content_type = "application/pdf")))]
pub(super) async fn certificate_without_content(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<MailId>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let mail = find_owned_mail(&api, &key, &id).await?;
    let pdf = evidence::certificate_without_content(&api.gateway, &mail, Reader::Sender)
        .await
        .map_err(certificate_delayed)?;
    download(&headers, &mail, pdf.ok_or_else(|| not_ready(&mail))?, PDF, "without-content.pdf").await
}

/// Fetch the proof
///
/// The cluster's proof of the mail's verdict, in machine-readable form: `fairpost verify` verifies it.
#[utoipa::path(get, path = "/v1/mails/{id}/proof", operation_id = "get_proof", tag = "Evidence",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    responses((status = 200, description = "The proof.", content_type = "application/cbor")))]
pub(super) async fn proof(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<MailId>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let mail = find_owned_mail(&api, &key, &id).await?;
    download(
        &headers,
        &mail,
        evidence::proof(&api.gateway, &mail, Reader::Sender)
            .await
            .map_err(Problem::internal)?
            .ok_or_else(|| not_ready(&mail))?,
        CBOR,
        "proof",
    )
    .await
}

/// Fetch the sealed mail
///
/// What the recipient got, still encrypted. A proof is verified together with it.
#[utoipa::path(get, path = "/v1/mails/{id}/sealed", operation_id = "get_sealed_mail", tag = "Evidence",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    responses((status = 200, description = "The sealed mail.", content_type = "application/vnd.fairpost.sealed+cose")))]
pub(super) async fn sealed(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<MailId>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let mail = find_owned_mail(&api, &key, &id).await?;
    if mail.is_archived {
        return Err(Problem::new(
            Code::NotFound,
            "The mail is archived: its content was deleted, and only the evidence of its outcome is kept.",
        ));
    }
    let sealed = read_stored_file(&api, &mail, MailFile::Sealed).await?.ok_or_else(|| not_ready(&mail))?;
    download(&headers, &mail, sealed, fairpost::internal::mail::MEDIA_TYPE, "fairpost").await
}

/// Fetch the proof of posting
///
/// The cluster's proof of when the mail existed, whatever its verdict. It is available once `posted` is set, usually
/// within a second.
#[utoipa::path(get, path = "/v1/mails/{id}/posting", operation_id = "get_posting", tag = "Evidence",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    responses((status = 200, description = "The proof of posting.", content_type = "application/cbor")))]
pub(super) async fn posting(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<MailId>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let mail = find_owned_mail(&api, &key, &id).await?;
    download(&headers, &mail, proof_of_posting(&api, &mail).await?.into(), CBOR, "posting").await
}

/// Fetch the certificate of posting
///
/// The proof of posting as a PDF. The mail is embedded as long as the opening is kept. Unless it was accepted, the file
/// name then begins with `discloses-letter`.
#[utoipa::path(get, path = "/v1/mails/{id}/posting-certificate", operation_id = "get_posting_certificate", tag = "Evidence",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    responses((status = 200, description = "The certificate of posting.", content_type = "application/pdf")))]
pub(super) async fn posting_certificate(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<MailId>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let mail = find_owned_mail(&api, &key, &id).await?;
    proof_of_posting(&api, &mail).await?;
    let headers = without_unversioned_range(headers);
    let certificate = evidence::posting_certificate(&api.gateway, &mail, Reader::Sender, true)
        .await
        .map_err(certificate_delayed)?;
    let certificate = certificate.ok_or_else(|| not_ready(&mail))?;
    let name = certificate.file_name(&mail, &format!("{}.posting.pdf", mail.id));
    http_transfer::download(&headers, &name, PDF, certificate.pdf.into()).await.map_err(Problem::internal)
}

/// Fetch the opening
///
/// The mail with the salt of its commitment. With any proof of this mail it shows what was written. By default it is
/// kept for 90 days after the deadline. Unless the mail was accepted, the file name begins with `discloses-letter`.
#[utoipa::path(get, path = "/v1/mails/{id}/opening", operation_id = "get_opening", tag = "Evidence",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    responses((status = 200, description = "The opening.", content_type = "application/octet-stream")))]
pub(super) async fn opening(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<MailId>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let mail = find_owned_mail(&api, &key, &id).await?;
    let detail = "The opening (the plaintext with its salt) is no longer stored. Use the certificate that you \
                  have saved.";
    let opening = read_stored_file(&api, &mail, MailFile::Opening)
        .await?
        .ok_or_else(|| Problem::new(Code::NotFound, detail))?;
    let name = evidence::letter_file_name(&mail, &format!("{}.opening", mail.id));
    http_transfer::download(&headers, &name, "application/octet-stream", opening)
        .await
        .map_err(Problem::internal)
}

/// For a PDF that is sealed again for each request: a range is safe only if the client names the version that it has.
fn without_unversioned_range(headers: HeaderMap) -> HeaderMap {
    if headers.contains_key(header::IF_RANGE) { headers } else { HeaderMap::new() }
}

/// The stored proof of posting. `MailAction::Post` is the task that fetches it from the cluster.
async fn proof_of_posting(api: &SharedApi, mail: &Mail) -> Result<Vec<u8>, Problem> {
    let store = &api.gateway.store;
    let is_pending = store.has_task(&MailAction::Post.on(&mail.id)).await?;
    store.posting_proof(&mail.exchange).await?.ok_or_else(|| match is_pending {
        true => Problem::new(Code::NotReady, "The cluster has not confirmed the posting yet.").retry_after(5),
        false => Problem::new(Code::NotFound, "This mail has no proof of posting, and will get none."),
    })
}

async fn read_stored_file(
    api: &SharedApi,
    mail: &Mail,
    file: MailFile,
) -> Result<Option<SpooledBuffer>, Problem> {
    api.gateway
        .store
        .mail_files(&mail.exchange, Reader::Sender)
        .await?
        .read(file)
        .await
        .map_err(Problem::internal)
}

fn not_ready(mail: &Mail) -> Problem {
    let detail = if mail.stage.is_end() {
        format!(
            "The mail is {}. The requested file is no longer stored, or it will be ready within a minute.",
            mail.stage.name()
        )
    } else {
        format!(
            "The mail is {}. The requested file is created when the mail has a verdict: wait for the webhook.",
            mail.stage.name()
        )
    };
    Problem::new(Code::NotReady, detail).retry_after(60)
}

pub(super) fn certificate_delayed(error: anyhow::Error) -> Problem {
    tracing::warn!("cannot create a delivery certificate now: {error:#}");
    Problem::new(
        Code::NotReady,
        "The delivery certificate can't be created or sealed right now. Nothing is lost: try again later.",
    )
    .retry_after(60)
}

async fn download(
    request_headers: &HeaderMap,
    mail: &Mail,
    file: SpooledBuffer,
    media_type: &str,
    extension: &str,
) -> Result<Response, Problem> {
    http_transfer::download(request_headers, &format!("{}.{extension}", mail.id), media_type, file)
        .await
        .map_err(Problem::internal)
}
