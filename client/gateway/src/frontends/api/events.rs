//! The events that webhooks carry, for programs that poll or have missed some.

use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::{Extension, Json};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::error_response::{Code, Problem};
use super::paging::PageRequest;
use super::{SharedApi, parse_query, webhooks};
use crate::model::{ApiKey, Event, EventTopic, MailAction, MailId};
use crate::storage::store::paginated_queries::EventRecord;

/// A list of events.
#[derive(Serialize, ToSchema)]
pub(super) struct EventList {
    /// The events, the newest first. With `after`, the oldest first.
    events: Vec<Event>,
    /// The cursor of the next page: pass it as `cursor`. Null on the last page. If the request had `after`, it is
    /// never null: store it, and pass it as `after`.
    #[schema(required, example = "1772443800000-5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f_sent")]
    next: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Filter {
    #[serde(rename = "type")]
    kind: Option<String>,
    mail: Option<MailId>,
    limit: Option<u32>,
    cursor: Option<String>,
    after: Option<String>,
}

/// List events
///
/// The stage changes and delivery reports of the mails that this key may see, whether or not a webhook was called. An
/// event is kept as long as its mail's content.
///
/// To poll, use `after`. Don't go by `timestamp`: the gateway may learn of a verdict hours after it was recorded.
#[utoipa::path(get, path = "/v1/events", operation_id = "list_events", tag = "Webhooks",
    params(
        ("type" = Option<String>, Query, description = "Only events of this type.", example = "mail.accepted"),
        ("mail" = Option<String>, Query, description = "Only events of this mail.", example = "5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f"),
        ("limit" = Option<u32>, Query, description = "Page size: 1 to 100; the default is 20.", minimum = 1, maximum = 100, example = 50),
        ("cursor" = Option<String>, Query, description = "The value of `next` in the previous response.", example = "1772443800000-5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f_sent"),
        ("after" = Option<String>, Query, description = "For polling, in place of `cursor`: only the events that \
            follow this position, which is `next` in the previous response, or `0` at first. None is skipped."),
    ),
    responses((status = 200, description = "The events.", body = EventList)))]
pub(super) async fn list(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    uri: Uri,
) -> Result<Json<EventList>, Problem> {
    let filter: Filter = parse_query(&uri)?;
    if let Some(kind) = filter.kind.as_ref().filter(|kind| !Event::kinds().contains(kind)) {
        return Err(Problem::invalid_field(
            "type",
            format!("{kind:?} is not one of {}.", Event::kinds().join(", ")),
        ));
    }
    let topic = filter.kind.as_deref().and_then(|kind| kind.strip_prefix("mail."));
    let (store, page) = (&api.gateway.store, PageRequest::parse(filter.limit, filter.cursor)?);
    let (records, next) = if let Some(after) = filter.after {
        let after =
            after.parse::<i64>().ok().filter(|after| *after >= 0 && page.after.is_none()).ok_or_else(
                || {
                    Problem::invalid_field(
                        "after",
                        "Give 0, or `next` from the last request with `after`, and no `cursor`.",
                    )
                },
            )?;
        let numbered_records =
            store.events_after(&key.owner, topic, filter.mail.as_ref(), after, page.limit).await?;
        let next = numbered_records.last().map_or(after, |(number, _)| *number);
        (numbered_records.into_iter().map(|(_, record)| record).collect::<Vec<_>>(), Some(next.to_string()))
    } else {
        let mut records = store
            .events_of(&key.owner, topic, filter.mail.as_ref(), page.after.clone(), page.fetch_limit())
            .await?;
        let next = page.truncate_to_page(&mut records, EventRecord::cursor);
        (records, next)
    };
    let mails = store.mails_by_id(&records.iter().map(|record| &record.mail).collect::<Vec<_>>()).await?;
    let mut events = Vec::new();
    for record in &records {
        if let Some(mail) = mails.iter().find(|mail| mail.id == record.mail) {
            events.extend(store.event(mail, &record.topic, record.created).await?);
        }
    }
    Ok(Json(EventList { events, next }))
}

/// Send an event again
///
/// The endpoint gets it with the same `webhook-id`, and with the usual retries.
#[utoipa::path(post, path = "/v1/webhooks/{id}/events/{event}/resend", operation_id = "resend_event", tag = "Webhooks",
    params(
        ("id" = String, Path, description = "The endpoint's id.", example = "whk_1f0e2d3c4b5a"),
        ("event" = String, Path, description = "The event's id.", example = "evt_5f0c6f3e9b1d4a7c8e2f5a6b7c8d9e0f_accepted"),
    ),
    responses((status = 202, description = "The event is queued for delivery.", body = Event)))]
pub(super) async fn resend(
    State(api): State<SharedApi>,
    Extension(key): Extension<ApiKey>,
    Path((id, event)): Path<(String, String)>,
) -> Result<(StatusCode, Json<Event>), Problem> {
    let (gateway, endpoint) = (&api.gateway, webhooks::find_owned_endpoint(&api, &key, &id).await?);
    if endpoint.disabled_at.is_some() {
        return Err(Problem::invalid_field(
            "id",
            format!("The endpoint is disabled: call `POST /v1/webhooks/{id}/enable` first."),
        ));
    }
    let not_found = || {
        Problem::new(
            Code::NotFound,
            format!("There is no event with the id {event:?}. `GET /v1/events` lists them."),
        )
    };
    let (mail, topic_name) =
        event.strip_prefix("evt_").and_then(|rest| rest.split_once('_')).ok_or_else(not_found)?;
    let topic = EventTopic::from_name(topic_name).ok_or_else(not_found)?;
    let record = gateway
        .store
        .events_of(&key.owner, Some(topic_name), Some(&MailId::new(mail)), None, 1)
        .await?
        .pop()
        .ok_or_else(not_found)?;
    let mail = gateway.store.mail(&record.mail).await?.ok_or_else(not_found)?;
    let payload = gateway.store.event(&mail, &topic, record.created).await?.ok_or_else(not_found)?;
    let task = match record.topic {
        EventTopic::Stage(stage) => MailAction::Call { stage }.on(&mail.id),
        EventTopic::Report(report) => MailAction::CallReport { report }.on(&mail.id),
    };
    let endpoints = &gateway.webhooks.endpoints;
    // `task` calls the webhooks. If it is still queued, create the deliveries to all endpoints now. Otherwise it would
    // mistake the one delivery scheduled below for the complete list.
    if gateway.store.has_task(&task).await? {
        endpoints.get_or_create_deliveries(&event, &topic.kind(), &mail.sender, record.created).await?;
    }
    endpoints.schedule(&event, &endpoint, record.created).await?;
    // Queues the task if necessary, and makes it due at once.
    gateway.store.make_due_now(&task).await?;
    Ok((StatusCode::ACCEPTED, Json(payload)))
}
