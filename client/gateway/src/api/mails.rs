//! Mails as programs see them: asking for them, withdrawing them, and fetching what proves them.

use std::io::Read as _;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use bytes::Bytes;
use fairpost::spool::Spool;

use futures::stream;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::problem::{Code, Problem};
use super::{Shared, parameters};
use crate::model::{Key, Mail, MailObject, Stage, Task};

/// The most mails in one answer.
const MOST: u32 = 100;
/// How many there are if nothing is said.
const USUAL: u32 = 20;

/// A list of mails.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(super) struct MailList {
    /// The mails, the newest first.
    mails: Vec<MailObject>,
    /// Where the next ones begin: give it as `cursor`. Null at the end.
    #[schema(required, example = "1772443800000-5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")]
    next: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Choice {
    stage: Option<String>,
    limit: Option<u32>,
    cursor: Option<String>,
}

/// List mails
///
/// All that the key may see, also those that were sent with a mail program; the newest first.
#[utoipa::path(get, path = "/v1/mails", operation_id = "list_mails", tag = "Mails",
    params(
        ("stage" = Option<String>, Query, description = "Only mails that stand there.", example = "accepted"),
        ("limit" = Option<u32>, Query, description = "How many at most: 1 to 100, else 20.", minimum = 1, maximum = 100, example = 50),
        ("cursor" = Option<String>, Query, description = "`next` of the answer before.", example = "1772443800000-5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f"),
    ),
    responses((status = 200, description = "The mails.", body = MailList)))]
pub(super) async fn list(
    State(api): State<Shared>,
    Extension(key): Extension<Key>,
    uri: Uri,
) -> Result<Json<MailList>, Problem> {
    let choice: Choice = parameters(&uri)?;
    let stage = choice.stage.map(|name| {
        let names = Stage::ALL.map(Stage::name).join(", ");
        Stage::from_name(&name)
            .ok_or_else(|| Problem::field("stage", format!("{name:?} is none of {names}.")))
    });
    let limit = choice.limit.unwrap_or(USUAL);
    if !(1..=MOST).contains(&limit) {
        return Err(Problem::field("limit", format!("{limit} is not from 1 to {MOST}.")));
    }
    let cursor = choice.cursor.map(|cursor| {
        let read =
            cursor.split_once('-').and_then(|(time, id)| Some((time.parse::<i64>().ok()?, id.to_owned())));
        read.ok_or_else(|| Problem::field("cursor", "This is no cursor: give `next` of the answer before."))
    });
    let before = cursor.transpose()?.unwrap_or((i64::MAX, String::new()));
    let mut mails = api.gateway.store.mails_of(&key.owner, stage.transpose()?, before, limit + 1).await?;
    let is_more = mails.len() > limit as usize;
    mails.truncate(limit as usize);
    let next = mails.last().filter(|_| is_more).map(|last| format!("{}-{}", last.created.millis(), last.id));
    Ok(Json(MailList { mails: mails.iter().map(MailObject::new).collect(), next }))
}

/// Ask for a mail
#[utoipa::path(get, path = "/v1/mails/{id}", operation_id = "get_mail", tag = "Mails",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    responses((status = 200, description = "The mail as it stands.", body = MailObject)))]
pub(super) async fn show(
    State(api): State<Shared>,
    Extension(key): Extension<Key>,
    Path(id): Path<String>,
) -> Result<Json<MailObject>, Problem> {
    Ok(Json(MailObject::new(&own(&api, &key, &id).await?)))
}

/// The mail of this id, if it is the owner's. Others are not told that there is one.
async fn own(api: &Shared, key: &Key, id: &str) -> Result<Mail, Problem> {
    let mail = api.gateway.store.mail(id).await?.filter(|mail| key.owner.owns(&mail.sender));
    let detail =
        format!("There is no mail with the id {id:?}. `GET /v1/mails` lists those that this key may see.");
    mail.ok_or_else(|| Problem::new(Code::NotFound, detail))
}

/// Withdraw a mail
///
/// The cluster decides whether that comes before the recipient's acceptance: ask again, or wait for the webhook `mail.withdrawn` or `mail.accepted`.
#[utoipa::path(post, path = "/v1/mails/{id}/withdraw", operation_id = "withdraw_mail", tag = "Mails",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    responses(
        (status = 200, description = "It is withdrawn already.", body = MailObject),
        (status = 202, description = "The cluster is asked to withdraw it.", body = MailObject)))]
pub(super) async fn withdraw(
    State(api): State<Shared>,
    Extension(key): Extension<Key>,
    Path(id): Path<String>,
) -> Result<(StatusCode, Json<MailObject>), Problem> {
    let mail = own(&api, &key, &id).await?;
    let status = match mail.stage {
        Stage::Withdrawn => StatusCode::OK,
        Stage::Sealed | Stage::Sent => {
            api.gateway.store.hurry(&Task::Withdraw { mail: mail.id.clone() }).await?;
            StatusCode::ACCEPTED
        }
        end => {
            let detail = format!(
                "The mail is {}, which stands. `GET /v1/mails/{id}/proof` has the proof.",
                end.name()
            );
            return Err(Problem::new(Code::AlreadyDecided, detail));
        }
    };
    Ok((status, Json(MailObject::new(&mail))))
}

/// Fetch the certificate
///
/// A PDF (PDF/A-3) that says on one page what was proved, with the proof and the sealed mail inside. `fairpost verify` judges it offline.
#[utoipa::path(get, path = "/v1/mails/{id}/certificate", operation_id = "get_certificate", tag = "Evidence",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    responses((status = 200, description = "The certificate.", body = [u8], content_type = "application/pdf")))]
pub(super) async fn certificate(
    State(api): State<Shared>,
    Extension(key): Extension<Key>,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    let mail = own(&api, &key, &id).await?;
    file(&api, &mail, mail.certificate_file(), "application/pdf", "pdf").await
}

/// Fetch the proof
///
/// The cluster's proof of what became of the mail, for programs: `fairpost verify` judges it.
#[utoipa::path(get, path = "/v1/mails/{id}/proof", operation_id = "get_proof", tag = "Evidence",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    responses((status = 200, description = "The proof.", body = [u8], content_type = "application/cbor")))]
pub(super) async fn proof(
    State(api): State<Shared>,
    Extension(key): Extension<Key>,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    let mail = own(&api, &key, &id).await?;
    file(&api, &mail, mail.proof_file(), "application/cbor", "proof").await
}

/// Fetch the sealed mail
///
/// What the recipient got, still locked. A proof is judged together with it.
#[utoipa::path(get, path = "/v1/mails/{id}/sealed", operation_id = "get_sealed_mail", tag = "Evidence",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    responses((status = 200, description = "The sealed mail.", body = [u8], content_type = "application/vnd.fairpost.sealed+cose")))]
pub(super) async fn sealed(
    State(api): State<Shared>,
    Extension(key): Extension<Key>,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    let mail = own(&api, &key, &id).await?;
    file(&api, &mail, mail.sealed_file(), fairpost::mail::MEDIA_TYPE, "fairpost").await
}

async fn file(
    api: &Shared,
    mail: &Mail,
    name: String,
    media_type: &'static str,
    extension: &str,
) -> Result<Response, Problem> {
    let Some(spool) = api.gateway.store.files().get(&name).await.map_err(Problem::internal)? else {
        return Err(if mail.stage.is_end() {
            let detail = format!(
                "The mail is {}, and this file is not kept any more, or comes within a minute.",
                mail.stage.name()
            );
            Problem::new(Code::NotReady, detail).retry_after(60)
        } else {
            let detail = format!(
                "The mail is {}. The file comes with its end: wait for the webhook.",
                mail.stage.name()
            );
            Problem::new(Code::NotReady, detail).retry_after(60)
        });
    };
    let size = spool.size().map_err(Problem::internal)?;
    let disposition = format!("attachment; filename=\"{}.{extension}\"", mail.id);
    let headers = [
        (CONTENT_TYPE, media_type.to_owned()),
        (CONTENT_LENGTH, size.to_string()),
        (CONTENT_DISPOSITION, disposition),
    ];
    Ok((headers, Body::from_stream(chunks(spool))).into_response())
}

/// The file piece by piece, so that memory does not grow with it.
fn chunks(spool: Spool) -> impl futures::Stream<Item = std::io::Result<Bytes>> {
    const SIZE: u64 = 64 * 1024;
    stream::try_unfold(spool, |mut spool| async move {
        let read = move || {
            let mut chunk = Vec::new();
            (&mut spool).take(SIZE).read_to_end(&mut chunk)?;
            std::io::Result::Ok((chunk, spool))
        };
        let (chunk, spool) = tokio::task::spawn_blocking(read).await.map_err(std::io::Error::other)??;
        Ok((!chunk.is_empty()).then(|| (Bytes::from(chunk), spool)))
    })
}
