//! The start page, on which a recipient has the links to his mails sent again.
//!
//! The response is the same for every address, and does not wait for the lookup, so neither its text nor its timing
//! tells a stranger who has certified mail.

use std::sync::Arc;

use axum::Form;
use axum::extract::State;
use axum::extract::rejection::FormRejection;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use fairpost::{Address, Spool, Timestamp};
use maud::html;
use serde::Deserialize;

use super::language_and_branding::LanguageAndBranding;
use super::{Pickup, layout};
use crate::delivery::answer::cluster_and_smtp_calls::ReinjectionRoute;
use crate::delivery::message::{Message, TextBlock, number_fact};
use crate::frontends::pages::one_time_codes::HOUR;
use crate::model::{MailForPickup, address_hash, random_id};
use crate::services::smtp::ReturnPath;
use crate::storage::store::rate_limits::RateLimit;

pub(super) const MAX_CONCURRENT_REQUESTS: usize = 64;
const MAX_LINKS: u32 = 50;

#[derive(Default, Deserialize)]
pub(super) struct LinkRequest {
    address: String,
}

/// `GET /`
pub(super) async fn show(State(pickup): State<Arc<Pickup>>, uri: Uri, headers: HeaderMap) -> Response {
    form(&LanguageAndBranding::of(&pickup, &uri, &headers, None, None), None)
}

/// `POST /`
pub(super) async fn request(
    State(pickup): State<Arc<Pickup>>,
    uri: Uri,
    headers: HeaderMap,
    submitted_form: Result<Form<LinkRequest>, FormRejection>,
) -> Response {
    let (presentation, input) = (
        LanguageAndBranding::of(&pickup, &uri, &headers, None, None),
        submitted_form.unwrap_or_default().0.address,
    );
    let Ok(address) = fairpost::internal::address::read(&input) else {
        return form(&presentation, Some(&input));
    };
    let response = layout::message_page(&presentation, StatusCode::OK, "lost-sent");
    let permit = Arc::clone(&pickup.lost_link_permits).acquire_owned().await;
    tokio::spawn(async move {
        if let Err(error) = Box::pin(send_links(&pickup, &presentation, &address)).await {
            tracing::warn!("cannot mail a recipient's links again: {error:#}");
        }
        drop(permit);
    });
    response
}

fn form(presentation: &LanguageAndBranding, invalid_address: Option<&str>) -> Response {
    let (texts, title) = (&presentation.texts, presentation.texts.get("lost-title"));
    let content = html! {
        h1 { (title) }
        p { (texts.get("lost-help")) }
        form method="post" {
            label for="address" { (texts.get("lost-label")) }
            @if invalid_address.is_some() { p.bad #problem role="alert" { (texts.get("lost-invalid")) } }
            input #address .phrase name="address" inputmode="email" autocomplete="email" autocapitalize="none"
                maxlength="300" required value=[invalid_address] aria-describedby=[invalid_address.map(|_| "problem")];
            div { button { (texts.get("lost-send")) } }
        }
    };
    layout::document(
        presentation,
        invalid_address.map_or(StatusCode::OK, |_| StatusCode::UNPROCESSABLE_ENTITY),
        &title,
        "",
        &content,
    )
}

async fn send_links(
    pickup: &Pickup,
    presentation: &LanguageAndBranding,
    address: &Address,
) -> anyhow::Result<()> {
    let (store, now, rate_limit_key) =
        (&pickup.gateway.store, fairpost::now(), format!("links:{}", address_hash(address)));
    if pickup.gateway.config.inactive_customers.has(crate::model::domain(address)) {
        return Ok(());
    }
    let mut mails = store.readable_deliveries(address, now, MAX_LINKS).await?;
    if pickup.gateway.config.is_customer(address) {
        // The mailbox may have had another owner.
        let ownership = store.ownership_period(crate::model::domain(address), 0).await?;
        mails.retain(|mail| mail.created >= ownership.from);
    }
    if mails.is_empty() || !store.pass_rate_limit(&rate_limit_key, RateLimit::OncePer(HOUR), now).await? {
        return Ok(());
    }
    // Each link goes where its invitation went: a mail server may tell `Ben` from `ben`.
    mails.sort_by(|one, other| one.recipient.as_str().cmp(other.recipient.as_str()));
    let groups: Vec<_> = mails.chunk_by(|one, other| one.recipient == other.recipient).collect();
    for group in groups {
        let to = group.first().map_or(address, |mail| &mail.recipient);
        let mail = compose_mail(pickup, presentation, to, group)?;
        if let Err(error) =
            pickup.backend.send(ReinjectionRoute::DkimSigned(ReturnPath::Ignored), to, mail).await
        {
            store.block_rate_limit_until(&rate_limit_key, Timestamp::EPOCH).await?;
            return Err(error.into());
        }
    }
    Ok(())
}

fn compose_mail(
    pickup: &Pickup,
    presentation: &LanguageAndBranding,
    to: &Address,
    mails: &[MailForPickup],
) -> anyhow::Result<Spool> {
    let (texts, domain) = (&presentation.texts, &pickup.gateway.config.domain);
    let entry = |mail: &MailForPickup| {
        let arguments = [("sender", mail.sender.as_str()), ("sent", &texts.date(mail.created))];
        let link = TextBlock::Link {
            label: texts.get("invitation-button"),
            introduction: texts.get("invitation-page"),
            url: format!("{}/m/{}", pickup.settings.url.trim_end_matches('/'), mail.link.expose_secret()),
        };
        let number = TextBlock::Facts(vec![number_fact(texts, &mail.exchange)]);
        [TextBlock::Paragraph(texts.format("lost-mail-entry", &arguments)), number, link]
    };
    let message = Message {
        trace_fields: Vec::new(),
        from: (
            format!("{} - {}", texts.get("service-name"), presentation.brand.provider.name),
            format!("no-reply@{domain}"),
        ),
        to: to.clone(),
        subject: texts.get("lost-mail-subject"),
        date: fairpost::now(),
        id: format!("{}@{domain}", random_id()),
        extra_fields: vec![("Auto-Submitted", "auto-generated".to_owned())],
        title: texts.get("lost-mail-subject"),
        blocks: mails.iter().flat_map(entry).chain([TextBlock::Note(texts.get("lost-mail-note"))]).collect(),
        attachments: Vec::new(),
    };
    Ok(Spool::of(message.write(&presentation.brand, texts)?)?)
}
