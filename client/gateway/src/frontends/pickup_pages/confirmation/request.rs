//! The confirming provider's side of the protocol in [`crate::services::confirmers`].

use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use axum::extract::{Query, Request, State};
use axum::http::StatusCode;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use fairpost::internal::confirmation::{Confirmation, parse_fingerprint};
use fairpost::{Address, Spool};
use fairpost_proto::cose::{Payload as _, Signed, unverified_payload};
use fairpost_proto::evidence::{Nro, check_nro};
use fairpost_proto::ids::Digest;
use serde::Deserialize;

use super::signer::{self, Signer};
use crate::common::metrics;
use crate::delivery::answer::cluster_and_smtp_calls::ReinjectionRoute;
use crate::delivery::gateway::Gateway;
use crate::delivery::message::{Message, TextBlock};
use crate::frontends::pages::one_time_codes::{HOUR, IssueResult, OneTimeCodes};
use crate::frontends::pickup_pages::Pickup;
use crate::model::{Exchange, address_hash, random_id};
use crate::services::clusters::Cluster;
use crate::services::confirmers::ConfirmerRejection;
use crate::services::smtp::ReturnPath;
use crate::storage::store::rate_limits::RateLimit;

/// How many mails one provider can have sent to one recipient in an hour.
const MAX_MAILS_PER_HOUR: u32 = 20;
const TRUST_UPDATE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Default, Deserialize)]
#[serde(default)]
pub(in crate::frontends::pickup_pages) struct Parameters {
    lang: String,
    resend: bool,
    cas: String,
}

impl Parameters {
    fn requested_cas(&self) -> Vec<Digest> {
        self.cas.split(',').filter_map(|text| parse_fingerprint(text).ok()).collect()
    }
}

/// `POST /confirmations`
pub(in crate::frontends::pickup_pages) async fn handle(
    State(pickup): State<Arc<Pickup>>,
    Query(parameters): Query<Parameters>,
    request: Request,
) -> Response {
    let token =
        request.headers().get(AUTHORIZATION).and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
    let Some(provider) = token.and_then(|token| pickup.providers_by_token_digest.get(&Digest::of(token)))
    else {
        return StatusCode::UNAUTHORIZED.into_response();
    };
    let nro = match axum::body::to_bytes(request.into_body(), Nro::MAX_BYTES).await {
        Ok(body) if body.is_empty() => return probe(&pickup.gateway, &parameters).into_response(),
        Ok(body) => Box::pin(verify_nro(&pickup.gateway, &body)).await,
        Err(_) => return StatusCode::PAYLOAD_TOO_LARGE.into_response(),
    };
    let (status, error) = match nro {
        Ok(nro) => match Box::pin(confirmation_or_send_code(&pickup, provider, &nro, &parameters)).await {
            Ok(response) => return response,
            Err(error) => (
                error
                    .downcast_ref::<ConfirmerRejection>()
                    .map_or(StatusCode::INTERNAL_SERVER_ERROR, |refusal| refusal.0),
                error,
            ),
        },
        Err(error) => (StatusCode::UNPROCESSABLE_ENTITY, error),
    };
    tracing::warn!(provider, "cannot serve a request for a confirmation: {error:#}");
    status.into_response()
}

/// Answers another gateway's `fairpost-gateway check`: whether a requested CA can sign confirmations here.
fn probe(gateway: &Gateway, parameters: &Parameters) -> StatusCode {
    let (requested_cas, mut trusts) =
        (parameters.requested_cas(), gateway.clusters.iter().map(Cluster::trust));
    let has_ca =
        trusts.any(|trust| !signer::confirming_cas(&gateway.config, trust.view(), &requested_cas).is_empty());
    if has_ca { StatusCode::NO_CONTENT } else { ConfirmerRejection::NO_SUITABLE_CA.0 }
}

async fn verify_nro(gateway: &Gateway, bytes: &[u8]) -> anyhow::Result<Signed<Nro>> {
    let (nro, now) = (unverified_payload::<Nro>(bytes)?, fairpost::now());
    ensure!(now < nro.terms.expires, "the mail's deadline has passed");
    let cluster = signer::cluster_of(gateway, &nro)?;
    let check = || check_nro(cluster.trust().view(), bytes, now);
    if check().is_err() {
        // The sender's CA may be new.
        drop(tokio::time::timeout(TRUST_UPDATE_TIMEOUT, cluster.client.latest_trust()).await);
    }
    Ok(check()?)
}

async fn confirmation_or_send_code(
    pickup: &Pickup,
    provider: &str,
    nro: &Signed<Nro>,
    parameters: &Parameters,
) -> anyhow::Result<Response> {
    let (gateway, terms, now) = (&pickup.gateway, &nro.payload().terms, fairpost::now());
    let signer = Signer::choose(gateway, nro, &parameters.requested_cas())?;
    let request = gateway.store.request_confirmation(nro.bytes(), terms.expires).await?;
    if let Some(confirmation) = request.confirmation {
        let confirmation = Box::pin(signer.re_sign_if_needed(confirmation)).await?;
        return Ok(([(CONTENT_TYPE, Confirmation::TYP)], confirmation).into_response());
    }
    let (codes, key, recipient) = (OneTimeCodes::of(gateway), super::code_key(nro), &terms.recipient.address);
    if let Some(code) = codes.current(&key, now).await?.filter(|_| !parameters.resend) {
        return Ok(
            if code.is_bounced { StatusCode::BAD_GATEWAY } else { StatusCode::ACCEPTED }.into_response()
        );
    }
    if !pass_mail_rate_limit(gateway, provider, recipient).await? {
        return Ok(StatusCode::TOO_MANY_REQUESTS.into_response());
    }
    let IssueResult::Code { code, return_id } = codes.issue(&key, now).await? else {
        return Ok(StatusCode::TOO_MANY_REQUESTS.into_response());
    };
    let mail = write_mail(pickup, nro, &parameters.lang, &request.link, code)?;
    if let Err(error) =
        pickup.backend.send(ReinjectionRoute::DkimSigned(ReturnPath::Code(return_id)), recipient, mail).await
    {
        tracing::warn!(provider, %error, "cannot mail a recipient for a confirmation");
        codes.cancel_issue(&key).await?;
        return Ok(StatusCode::BAD_GATEWAY.into_response());
    }
    metrics::code_sent();
    Ok(StatusCode::ACCEPTED.into_response())
}

/// Counts a mail to this recipient, and returns whether it is within the hourly limit. Each provider has its own count,
/// so that none can block another's recipients.
async fn pass_mail_rate_limit(
    gateway: &Gateway,
    provider: &str,
    recipient: &Address,
) -> anyhow::Result<bool> {
    let key = format!("confirm-to:{provider}:{}", address_hash(recipient));
    let limit = RateLimit::TimesPer(MAX_MAILS_PER_HOUR, HOUR);
    Ok(gateway.store.pass_rate_limit(&key, limit, fairpost::now()).await?)
}

fn write_mail(
    pickup: &Pickup,
    nro: &Signed<Nro>,
    language: &str,
    link: &str,
    code: String,
) -> anyhow::Result<Spool> {
    let (brand, texts) = pickup.gateway.brand_and_texts(None, language);
    let (terms, domain) = (&nro.payload().terms, &pickup.gateway.config.domain);
    let translate = |id| {
        texts.format(id, &[("sender", terms.sender.address.as_str()), ("provider", &brand.provider.name)])
    };
    let url = format!("{}/c/{link}", pickup.settings.url.trim_end_matches('/'));
    let message = Message {
        trace_fields: Vec::new(),
        from: (brand.provider.name.clone(), format!("no-reply@{domain}")),
        to: terms.recipient.address.clone(),
        subject: translate("confirm-mail-subject"),
        date: fairpost::now(),
        id: format!("{}@{domain}", random_id()),
        extra_fields: vec![("Auto-Submitted", "auto-generated".to_owned())],
        title: translate("confirm-title"),
        blocks: vec![
            TextBlock::Paragraph(translate("confirm-why")),
            TextBlock::Facts(super::labelled_terms(nro, &texts)),
            TextBlock::Code { label: translate("code-mail-code"), code },
            TextBlock::Link {
                label: translate("confirm-title"),
                introduction: translate("confirm-mail-where"),
                url,
            },
            TextBlock::Note(translate("confirm-mail-warning")),
        ],
        attachments: Vec::new(),
    };
    Ok(Spool::of(message.with_mail_number(&texts, &Exchange::from(terms.exchange())).write(&brand, &texts)?)?)
}
