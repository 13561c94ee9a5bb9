//! Error responses: `application/problem+json` (RFC 9457).
//!
//! A program branches on `code`, which is stable. A person reads `detail`, which says what is wrong and what to do.

use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::model::MailId;

/// The media type of a [`Problem`].
pub(super) const MEDIA_TYPE: &str = "application/problem+json";

/// The kind of a problem. Released names never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Code {
    /// The request can't be read.
    InvalidRequest,
    /// There is no key, or it is wrong or revoked.
    Unauthorized,
    /// The key is for other senders.
    SenderNotAllowed,
    /// The resource does not exist, or belongs to another owner.
    NotFound,
    /// The file is not there yet.
    NotReady,
    /// This path does not support the method.
    MethodNotAllowed,
    /// The mail has reached a final stage.
    AlreadyDecided,
    /// A program may not do this for the received mail.
    NeedsRecipient,
    /// The received mail can't be answered here, although it has no verdict.
    NotAnswerable,
    /// The received mail was not accepted.
    NotAccepted,
    /// The received mail's content differs from what its sender signed.
    SenderFraud,
    /// The first request with this idempotency key is still in progress.
    RequestUnderWay,
    /// The limit on webhook endpoints is reached.
    TooManyWebhooks,
    /// The mail is too large.
    TooLarge,
    /// The customer's stored mails leave no room for this one.
    QuotaExceeded,
    /// The content type is not supported.
    UnsupportedMediaType,
    /// A field's value can't be used.
    InvalidField,
    /// The mail can't be certified.
    MailRefused,
    /// This idempotency key was used for another request.
    IdempotencyKeyReused,
    /// There were too many requests with this key.
    TooManyRequests,
    InternalError,
    /// A service that the request needs is unreachable.
    Unavailable,
}

impl Code {
    pub(super) const ALL: [Self; 22] = [
        Self::InvalidRequest,
        Self::Unauthorized,
        Self::SenderNotAllowed,
        Self::NotFound,
        Self::NotReady,
        Self::MethodNotAllowed,
        Self::AlreadyDecided,
        Self::NeedsRecipient,
        Self::NotAnswerable,
        Self::NotAccepted,
        Self::SenderFraud,
        Self::RequestUnderWay,
        Self::TooManyWebhooks,
        Self::TooLarge,
        Self::QuotaExceeded,
        Self::UnsupportedMediaType,
        Self::InvalidField,
        Self::MailRefused,
        Self::IdempotencyKeyReused,
        Self::TooManyRequests,
        Self::InternalError,
        Self::Unavailable,
    ];

    /// Its name in JSON.
    pub(super) const fn name(self) -> &'static str {
        self.status_name_title().1
    }

    /// Its HTTP status.
    pub(super) const fn status(self) -> StatusCode {
        self.status_name_title().0
    }

    /// A summary that is the same for all problems of this kind.
    pub(super) const fn title(self) -> &'static str {
        self.status_name_title().2
    }

    const fn status_name_title(self) -> (StatusCode, &'static str, &'static str) {
        match self {
            Self::InvalidRequest => {
                (StatusCode::BAD_REQUEST, "invalid_request", "The request can't be read.")
            }
            Self::Unauthorized => {
                (StatusCode::UNAUTHORIZED, "unauthorized", "The key is missing, wrong or revoked.")
            }
            Self::SenderNotAllowed => {
                (StatusCode::FORBIDDEN, "sender_not_allowed", "The key is for other senders.")
            }
            Self::NotFound => (
                StatusCode::NOT_FOUND,
                "not_found",
                "The resource does not exist, or this key may not see it.",
            ),
            Self::NotReady => (StatusCode::NOT_FOUND, "not_ready", "The file is not available yet."),
            Self::MethodNotAllowed => (
                StatusCode::METHOD_NOT_ALLOWED,
                "method_not_allowed",
                "This path does not support the method.",
            ),
            Self::AlreadyDecided => {
                (StatusCode::CONFLICT, "already_decided", "The mail already has a final verdict.")
            }
            Self::NeedsRecipient => (
                StatusCode::FORBIDDEN,
                "needs_recipient",
                "Only the recipient can do this, with the invitation.",
            ),
            Self::NotAnswerable => (StatusCode::CONFLICT, "not_answerable", "The mail can't be answered."),
            Self::NotAccepted => (StatusCode::CONFLICT, "not_accepted", "The mail was not accepted."),
            Self::SenderFraud => {
                (StatusCode::CONFLICT, "sender_fraud", "The letter differs from what its sender signed.")
            }
            Self::RequestUnderWay => (
                StatusCode::CONFLICT,
                "request_under_way",
                "A request with the same idempotency key is still in progress.",
            ),
            Self::TooManyWebhooks => {
                (StatusCode::CONFLICT, "too_many_webhooks", "The limit of webhook endpoints is reached.")
            }
            Self::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "too_large", "The request is too large."),
            Self::QuotaExceeded => {
                (StatusCode::PAYLOAD_TOO_LARGE, "quota_exceeded", "The storage quota is used up.")
            }
            Self::UnsupportedMediaType => (
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "unsupported_media_type",
                "The content type is not supported.",
            ),
            Self::InvalidField => {
                (StatusCode::UNPROCESSABLE_ENTITY, "invalid_field", "A field has an invalid value.")
            }
            Self::MailRefused => {
                (StatusCode::UNPROCESSABLE_ENTITY, "mail_refused", "The mail can't be certified.")
            }
            Self::IdempotencyKeyReused => (
                StatusCode::UNPROCESSABLE_ENTITY,
                "idempotency_key_reused",
                "The idempotency key belongs to another request.",
            ),
            Self::TooManyRequests => {
                (StatusCode::TOO_MANY_REQUESTS, "too_many_requests", "The rate limit is exceeded.")
            }
            Self::InternalError => (
                StatusCode::INTERNAL_SERVER_ERROR,
                "internal_error",
                "An internal error occurred in the gateway.",
            ),
            Self::Unavailable => {
                (StatusCode::SERVICE_UNAVAILABLE, "unavailable", "The gateway is temporarily unavailable.")
            }
        }
    }
}

/// What went wrong (RFC 9457).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(super) struct Problem {
    /// The problem type, as a URL that explains it.
    #[serde(rename = "type")]
    #[schema(value_type = String, format = "uri-reference", example = "/v1/problems/not_found")]
    pub(super) kind: Box<str>,
    /// A summary of the problem type; always the same for a code.
    #[schema(value_type = String, example = "The resource does not exist, or this key may not see it.")]
    pub(super) title: Box<str>,
    /// The HTTP status code.
    #[schema(example = 404)]
    pub(super) status: u16,
    /// What is wrong this time, and what to do.
    #[schema(
        example = "There is no mail with the id 5f0c. `GET /v1/mails` lists those that this key may see."
    )]
    pub(super) detail: String,
    /// A stable identifier of the problem type, for programs to branch on.
    #[schema(value_type = String, example = "not_found")]
    pub(super) code: Code,
    /// The request field that the problem is about, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "attachments[0].content")]
    pub(super) field: Option<String>,
    /// The ids of mails that were sent nevertheless: by the earlier request that this one conflicts with, or by this
    /// or an earlier attempt with the same `Idempotency-Key`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Vec<String>, required = false, example = json!(["5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f"]))]
    pub(super) mails: Option<Box<[String]>>,
    /// With `mail_refused`, if the cause is a daily limit, which ends at midnight UTC: `mails`, or `sms_mails` for
    /// those with a code by SMS.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = String, required = false, example = "mails")]
    pub(super) daily_limit: Option<Box<str>>,
    /// After how many seconds the request can be retried.
    #[serde(skip)]
    pub(super) retry_after: Option<u64>,
}

impl Problem {
    pub(super) fn new(code: Code, detail: impl Into<String>) -> Self {
        Self {
            kind: format!("/v1/problems/{}", code.name()).into(),
            title: code.title().into(),
            status: code.status().as_u16(),
            detail: detail.into(),
            code,
            field: None,
            mails: None,
            daily_limit: None,
            retry_after: None,
        }
    }

    /// A field's value can't be used.
    pub(super) fn invalid_field(name: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { field: Some(name.into()), ..Self::new(Code::InvalidField, detail) }
    }

    /// Names the mails that were sent, if there are any and it names none yet.
    pub(super) fn with_sent_mails(self, ids: Vec<MailId>) -> Self {
        if ids.is_empty() || self.mails.is_some() {
            return self;
        }
        let ids: Box<[_]> = ids.iter().map(MailId::to_string).collect();
        let detail = format!("{} Already sent: {}.", self.detail, ids.join(", "));
        Self { detail, mails: Some(ids), ..self }
    }

    /// Sets `Retry-After`.
    pub(super) fn retry_after(self, seconds: u64) -> Self {
        Self { retry_after: Some(seconds), ..self }
    }

    /// Logs the error, and returns a generic problem that reveals nothing of it to the customer.
    pub(super) fn internal(error: impl Into<anyhow::Error>) -> Self {
        let error: anyhow::Error = error.into();
        tracing::error!(error = format!("{error:#}"), "a request to the HTTP API failed");
        Self::new(
            Code::InternalError,
            "This is not your program's fault. Try again later, with the same Idempotency-Key; if the error \
             persists, give your provider the Request-Id header.",
        )
    }
}

impl From<crate::storage::store::Error> for Problem {
    fn from(error: crate::storage::store::Error) -> Self {
        Self::internal(error)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = (self.code.status(), [(CONTENT_TYPE, MEDIA_TYPE)]).into_response();
        if self.code == Code::Unauthorized {
            let challenge = axum::http::HeaderValue::from_static("Bearer realm=\"fairpost\"");
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        }
        if let Some(seconds) = self.retry_after {
            response.headers_mut().insert(RETRY_AFTER, seconds.into());
        }
        let body = serde_json::to_vec(&self).unwrap_or_default();
        *response.body_mut() = body.into();
        response
    }
}

/// A problem type.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(super) struct Kind {
    /// Its code.
    #[schema(value_type = String, example = "too_large")]
    code: Code,
    /// The HTTP status that it comes with.
    #[schema(example = 413)]
    status: u16,
    /// What it means.
    #[schema(example = "The request is too large.")]
    title: &'static str,
}

/// Explain a problem type
///
/// The `type` of each problem links here.
#[utoipa::path(get, path = "/v1/problems/{code}", operation_id = "explain_problem", tag = "Description", security(()),
    params(("code" = String, Path, description = "A problem's code.", example = "too_large")),
    responses((status = 200, description = "What the code means.", body = Kind)))]
pub(super) async fn explain(Path(name): Path<String>) -> Result<Json<Kind>, Problem> {
    let code = Code::ALL.into_iter().find(|code| code.name() == name);
    let code =
        code.ok_or_else(|| Problem::new(Code::NotFound, format!("{name:?} is not a known problem code.")))?;
    Ok(Json(Kind { code, status: code.status().as_u16(), title: code.title() }))
}
