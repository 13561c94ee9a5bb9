//! `POST /send?to=ADDRESS` on the demo's own port: plays a sender at another provider.
//!
//! The sealed mail takes the path of any that comes from outside, and its invitation ends in the demo's mailbox.

use std::io::Cursor;

use anyhow::{Context as _, ensure};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use fairpost::internal::address;
use fairpost::seal::{Addressee, Options, seal_with_opening};
use fairpost::{Address, Protocol};
use mail_builder::MessageBuilder;
use serde::Deserialize;

use super::BEN;
use super::pages::PageState;
use super::submit::DemoMailSubmitter;
use crate::model::{Exchange, ReceivedObject};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Parameters {
    to: String,
}

/// Sends the body, or else a short letter, and responds with the mail as `GET /v1/received/ID` shows it.
pub(super) async fn handle_send(
    State(state): State<PageState>,
    Query(Parameters { to }): Query<Parameters>,
    letter: Bytes,
) -> Result<Json<ReceivedObject>, (StatusCode, String)> {
    let result = Box::pin(send(&state, &to, letter.to_vec())).await;
    result.map(Json).map_err(|error| (StatusCode::CONFLICT, format!("{error:#}\n")))
}

async fn send(state: &PageState, to: &str, mut letter: Vec<u8>) -> anyhow::Result<ReceivedObject> {
    let (gateway, to) = (&state.gateway, address::read(to)?);
    ensure!(
        gateway.config.is_customer(&to),
        "{to} is not the demo's customer: give an address at example.org"
    );
    if letter.is_empty() {
        let message = MessageBuilder::new().from(BEN).to(to.as_str()).subject("Objection");
        letter = message.text_body("I object to your notice.\n").write_to_vec()?;
    }
    // The demo's only CA certifies everybody.
    let sender = gateway.customers.generate(&Address::parse(BEN)?, fairpost::now()).await?;
    let mut options = Options { protocol: Protocol::Cmp1, ..Options::default() };
    options.lifetime = gateway.config.demo_lifetime(&to).unwrap_or(options.lifetime);
    let (trust, mut part) = (gateway.clusters.choose()?.trust(), Vec::new());
    let sealed = seal_with_opening(
        &sender,
        Addressee::Address(&to),
        &trust,
        options,
        Cursor::new(letter),
        &mut part,
        std::io::sink(),
    )?;
    let invitation = MessageBuilder::new().from(BEN).to(to.as_str()).subject("Certified mail");
    let invitation = invitation
        .attachment(fairpost::internal::mail::MEDIA_TYPE, "message.fairpost", part)
        .write_to_string()?;
    let port = gateway.config.submission.as_ref().and_then(|settings| settings.inbound_listen);
    let submitter = DemoMailSubmitter::Inbound(port.context("the demo has no inbound port")?);
    submitter.submit(&gateway.config, BEN, to.as_str(), &invitation).await?;
    let mail = gateway.store.received(&Exchange::from(sealed.exchange)).await?;
    Ok(ReceivedObject::new(&mail.context("the gateway did not take the mail: see its log")?))
}
