//! The endpoints that list and withdraw mails, and remind their recipients.

use axum::body::{Body, to_bytes};
use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::{Extension, Json};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::error_response::{Code, Problem};
use super::paging::PageRequest;
use super::{SharedApi, parse_query};
use crate::delivery::queue::requests::{self, MAX_REASON_CHARS, MAX_TOTAL_REMINDERS, Reminder};
use crate::model::{ApiKey, Mail, MailId, MailObject, Stage, parse_time};
use crate::storage::store::millis;
use crate::storage::store::paginated_queries::MailFilter;
use crate::storage::store::staff_actions::StaffAction;

const MAX_WITHDRAWAL_BYTES: usize = 1 << 20;

/// What the recipient is told of a withdrawal.
#[derive(Debug, Deserialize, ToSchema)]
pub(super) struct Withdrawal {
    /// Whether the recipient gets a notice by mail.
    // Null is allowed, but a body that has this name only elsewhere is a mistake.
    #[serde(deserialize_with = "Option::deserialize")]
    #[schema(required, example = true)]
    notify_recipient: Option<bool>,
    /// A reason for that notice, of up to 500 characters. It is not encrypted.
    #[schema(example = "A corrected notice follows.")]
    reason: Option<String>,
}

/// A list of mails.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(super) struct MailList {
    /// The mails, the newest first.
    mails: Vec<MailObject>,
    /// The cursor of the next page: pass it as `cursor`. Null on the last page.
    #[schema(required, example = "1772443800000-5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")]
    next: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ListQuery {
    stage: Option<String>,
    to: Option<String>,
    reference: Option<String>,
    created_from: Option<String>,
    created_before: Option<String>,
    limit: Option<u32>,
    cursor: Option<String>,
}

/// List mails
///
/// All mails that the key may see, including those that were sent with a mail program; the newest first.
#[utoipa::path(get, path = "/v1/mails", operation_id = "list_mails", tag = "Mails",
    params(
        ("stage" = Option<String>, Query, description = "Only mails in this stage.", example = "accepted"),
        ("to" = Option<String>, Query, description = "Only mails to this address, in any letter case.", example = "ben@example.net"),
        ("reference" = Option<String>, Query, description = "Only mails with exactly this reference.", example = "claim-1027"),
        ("created_from" = Option<String>, Query, description = "Only mails submitted from this day (UTC) or time on.", example = "2026-03-01"),
        ("created_before" = Option<String>, Query, description = "Only mails submitted before this day (UTC) or time.", example = "2026-04-01T00:00:00Z"),
        ("limit" = Option<u32>, Query, description = "Page size: 1 to 100; the default is 20.", minimum = 1, maximum = 100, example = 50),
        ("cursor" = Option<String>, Query, description = "The value of `next` in the previous response.", example = "1772443800000-5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f"),
    ),
    responses((status = 200, description = "The mails.", body = MailList)))]
pub(super) async fn list(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    uri: Uri,
) -> Result<Json<MailList>, Problem> {
    let query: ListQuery = parse_query(&uri)?;
    let stage = query.stage.map(|name| {
        let names = Stage::ALL.map(Stage::name).join(", ");
        Stage::from_name(&name)
            .ok_or_else(|| Problem::invalid_field("stage", format!("{name:?} is not one of {names}.")))
    });
    let time = |field, text: Option<String>| {
        text.map(|text| parse_time(&text).map_err(|problem| Problem::invalid_field(field, problem + ".")))
    };
    let recipient = query.to.map(|to| {
        fairpost::internal::address::read(&to)
            .map_err(|error| Problem::invalid_field("to", format!("{error}.")))
    });
    let filter = MailFilter {
        stage: stage.transpose()?,
        recipient: recipient.transpose()?,
        reference: query.reference,
        created_from: time("created_from", query.created_from).transpose()?,
        created_before: time("created_before", query.created_before).transpose()?,
        ..MailFilter::default()
    };
    let page = PageRequest::parse(query.limit, query.cursor)?;
    let mut mails =
        api.gateway.store.mails_of(&key.owner, &filter, page.after.clone(), page.fetch_limit()).await?;
    let next = page.truncate_to_page(&mut mails, |mail| (millis(mail.created), mail.id.to_string()));
    Ok(Json(MailList { mails: mails.iter().map(MailObject::new).collect(), next }))
}

/// Get a mail
#[utoipa::path(get, path = "/v1/mails/{id}", operation_id = "get_mail", tag = "Mails",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    responses((status = 200, description = "The current state of the mail.", body = MailObject)))]
pub(super) async fn show(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<MailId>,
) -> Result<Json<MailObject>, Problem> {
    let mail = find_owned_mail(&api, &key, &id).await?;
    let status = api.gateway.store.mail_status(&mail).await?;
    Ok(Json(MailObject::detailed(&mail, status, &api.gateway.store.timeline(&mail.exchange).await?)))
}

/// The mail with this id, if it is in the key's scope. The error does not reveal whether it exists.
pub(super) async fn find_owned_mail(api: &SharedApi, key: &ApiKey, id: &MailId) -> Result<Mail, Problem> {
    let mail = api
        .gateway
        .store
        .mail(id)
        .await?
        .filter(|mail| mail.customer().is_some_and(|sender| key.owner.owns(sender)));
    let detail =
        format!("There is no mail with the id {id:?}. `GET /v1/mails` lists those that this key may see.");
    mail.ok_or_else(|| Problem::new(Code::NotFound, detail))
}

/// Withdraw a mail
///
/// The cluster decides whether the withdrawal comes before the recipient's acceptance: poll the mail, or wait for the
/// webhook `mail.withdrawn` or `mail.accepted`.
#[utoipa::path(post, path = "/v1/mails/{id}/withdraw", operation_id = "withdraw_mail", tag = "Mails",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    request_body = Option<Withdrawal>,
    responses(
        (status = 200, description = "The mail is already withdrawn.", body = MailObject),
        (status = 202, description = "The withdrawal is queued for the cluster.", body = MailObject)))]
pub(super) async fn withdraw(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<MailId>,
    body: Body,
) -> Result<(StatusCode, Json<MailObject>), Problem> {
    let mail = find_owned_mail(&api, &key, &id).await?;
    let status = match mail.stage {
        Stage::Withdrawn => StatusCode::OK,
        Stage::Sealed | Stage::Sent => {
            let notice = withdrawal_notice(body).await?;
            api.gateway.store.record_action(&mail, StaffAction::Withdraw, &key.id).await?;
            requests::withdraw(&api.gateway.store, &mail, notice.as_deref()).await?;
            StatusCode::ACCEPTED
        }
        final_stage => {
            let detail = format!(
                "The mail is {}, which is a final state. `GET /v1/mails/{id}/proof` has the proof.",
                final_stage.name()
            );
            return Err(Problem::new(Code::AlreadyDecided, detail));
        }
    };
    Ok((status, Json(MailObject::new(&mail))))
}

/// A body that does not name `notify_recipient` is ignored, which released programs rely on.
async fn withdrawal_notice(body: Body) -> Result<Option<String>, Problem> {
    let json = to_bytes(body, MAX_WITHDRAWAL_BYTES).await.unwrap_or_default();
    // Without its NULs, UTF-16 has the name too.
    if !String::from_utf8_lossy(&json).replace('\0', "").contains("notify_recipient") {
        return Ok(None);
    }
    let Withdrawal { notify_recipient, reason } = super::body::parse_bytes(&json)?;
    let reason = reason.unwrap_or_default();
    if reason.chars().count() > MAX_REASON_CHARS {
        return Err(Problem::invalid_field("reason", format!("The limit is {MAX_REASON_CHARS} characters.")));
    }
    Ok(notify_recipient.unwrap_or_default().then_some(reason))
}

/// Remind the recipient
///
/// At most once an hour, and until the mail has had ten reminders. Nothing is sent if the cluster has a verdict by
/// then. After a lost response, 429 with a `Retry-After` of nearly an hour means that the reminder was sent.
#[utoipa::path(post, path = "/v1/mails/{id}/remind", operation_id = "remind_recipient", tag = "Mails",
    params(("id" = String, Path, description = "The mail's id.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f")),
    responses((status = 202, description = "The reminder is queued.", body = MailObject)))]
pub(super) async fn remind(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path(id): Path<MailId>,
) -> Result<(StatusCode, Json<MailObject>), Problem> {
    let (mail, now) = (find_owned_mail(&api, &key, &id).await?, fairpost::now());
    if !api.gateway.config.is_customer(&mail.sender) {
        let detail = "This domain is no longer a customer: its key can only read and withdraw its mails.";
        return Err(Problem::new(Code::SenderNotAllowed, detail));
    }
    Err(match requests::remind(&api.gateway.store, &mail, now).await? {
        Reminder::Queued => {
            api.gateway.store.record_action(&mail, StaffAction::Remind, &key.id).await?;
            return Ok((StatusCode::ACCEPTED, Json(MailObject::new(&mail))));
        }
        Reminder::Ended => {
            Problem::new(Code::AlreadyDecided, "The mail can no longer be accepted, so no reminder is sent.")
        }
        Reminder::TooMany => Problem::new(
            Code::TooManyRequests,
            format!("The mail has reached the limit of {MAX_TOTAL_REMINDERS} reminders."),
        ),
        Reminder::NotBefore(next) => Problem::new(
            Code::TooManyRequests,
            format!("The recipient was just reminded. The next reminder is allowed at {next}."),
        )
        .retry_after(now.distance(next).millis().div_ceil(1000)),
    })
}
