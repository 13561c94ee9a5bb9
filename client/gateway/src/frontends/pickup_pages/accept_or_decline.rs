//! The forms with which the recipient requests a one-time code, and accepts or declines.

use axum::Form;
use axum::extract::rejection::FormRejection;
use axum::http::StatusCode;
use axum::http::header::{HeaderValue, RETRY_AFTER, SET_COOKIE};
use axum::response::Response;
use fairpost::Verdict;
use maud::html;

use super::cluster_and_smtp_calls::{RecipientRequest, ReinjectionRoute};
use super::confirmation::obtain::{self, Obtained};
use super::forms::{self, DecisionForm};
use super::landing::{self, FormError};
use super::parts::{self, note, storage_fault};
use super::request_context::{MailPageContext, MailState};
use super::second_factor::{self, SecondFactorResult};
use super::sign_receipt_or_refusal::{self, AcceptOrDeclineResult, Credentials};
use super::{layout, one_time_code_mail, sessions};
use crate::common::metrics;
use crate::delivery::evidence;
use crate::frontends::pages::one_time_codes::{CodeCheck, IssueResult, OneTimeCodes};
use crate::model::{Obstacle, Purpose, SecondFactor, TimelineEventKind};
use crate::services::smtp::{self, ReturnPath};

type Typed = Result<Form<DecisionForm>, FormRejection>;

/// `POST /m/LINK/code`: mails a code, if the mail can still be read or answered.
pub(super) async fn send_code(visit: MailPageContext) -> Response {
    let result = Box::pin(send(&visit)).await;
    result.unwrap_or_else(|error| layout::failure(&visit.reader, &error))
}

async fn send(visit: &MailPageContext) -> anyhow::Result<Response> {
    if let MailState::Ended(_) | MailState::Undecidable = visit.standing() {
        return Ok(parts::go(visit, ""));
    }
    let (gateway, link, texts) = (&visit.pickup.gateway, &visit.delivery.link, &visit.reader.texts);
    let codes = OneTimeCodes::of(gateway);
    let (status, problem) = match codes.issue(link, visit.now).await? {
        IssueResult::Code { code, return_id } => {
            let (mail, route) = (
                one_time_code_mail::write(visit, &code)?,
                ReinjectionRoute::Signed(ReturnPath::Code(return_id.clone())),
            );
            let exchange = &visit.delivery.exchange;
            if visit.standing() == MailState::Open {
                gateway.store.add_return_path(&return_id, exchange, Purpose::Code).await?;
            }
            let offered = fairpost::now();
            match visit.pickup.outside.send(route, &visit.delivery.recipient, mail).await {
                Ok(()) => {
                    metrics::code_sent();
                    // Codes for reading again are no part of the delivery.
                    if visit.standing() == MailState::Open {
                        gateway.store.record_at(exchange, TimelineEventKind::CodeSent, "", offered).await?;
                    }
                    return Ok(parts::go(visit, ""));
                }
                Err(smtp::Error::Permanent(reason)) => {
                    tracing::warn!(reason, "cannot mail a one-time code to a recipient");
                    gateway.store.add_obstacle(exchange, Obstacle::Code, &reason).await?;
                    metrics::code_bounced();
                    gateway.store.mark_code_bounced(&return_id).await?;
                    return Ok(landing::answer(visit, StatusCode::SERVICE_UNAVAILABLE, None).await);
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot mail a one-time code to a recipient");
                    codes.take_back(link).await?;
                    gateway
                        .store
                        .add_obstacle(
                            exchange,
                            Obstacle::Code,
                            "the provider's mail server did not take the mail",
                        )
                        .await?;
                    (StatusCode::SERVICE_UNAVAILABLE, texts.get("code-unsent"))
                }
            }
        }
        IssueResult::TooMany(until) => visit.wait_until("code-too-many", until),
        IssueResult::Closed(until) => visit.wait_until("code-closed", until),
    };
    Ok(landing::answer(visit, status, Some(FormError::Sending(problem))).await)
}

/// `POST /m/LINK/accept`: with the right code the recipient accepts the mail, or reads it again.
pub(super) async fn accept(visit: MailPageContext, typed: Typed) -> Response {
    let typed = typed.map(|Form(answer)| answer).unwrap_or_default();
    let result = Box::pin(decide(&visit, &typed, RecipientRequest::Accept)).await;
    result.unwrap_or_else(|error| layout::failure(&visit.reader, &error))
}

/// `POST /m/LINK/refuse`: with the right code the recipient declines the mail, after a confirmation.
pub(super) async fn refuse(visit: MailPageContext, typed: Typed) -> Response {
    let typed = typed.map(|Form(answer)| answer).unwrap_or_default();
    let result = Box::pin(decide(&visit, &typed, RecipientRequest::Decline)).await;
    result.unwrap_or_else(|error| layout::failure(&visit.reader, &error))
}

async fn decide(
    visit: &MailPageContext,
    typed: &DecisionForm,
    request: RecipientRequest,
) -> anyhow::Result<Response> {
    let standing = visit.standing();
    if let MailState::Ended(_) | MailState::Undecidable = standing {
        return Ok(parts::go(visit, ""));
    }
    if let Some(response) = refuse_code(visit, &typed.code).await? {
        return Ok(response);
    }
    let authentication = match Box::pin(second_factor::check(visit, standing, typed)).await? {
        SecondFactorResult::Passed(authentication) => authentication,
        SecondFactorResult::Pending(page) => return Ok(page),
    };
    if standing == MailState::Accepted && (visit.delivery.token.is_some() || copy_token(visit).await?) {
        return begin_reading(visit).await;
    }
    if request == RecipientRequest::Decline && typed.sure != "yes" {
        return Ok(ask_again(visit, typed));
    }
    let mut credentials =
        Credentials { authentication, confirmation: None, needs_confirmation: visit.confirmer().is_some() };
    if standing == MailState::Open {
        record_answer(visit, request).await?;
        match Box::pin(obtain::check(visit, typed, request)).await? {
            Obtained::Ready(confirmation) => credentials.confirmation = confirmation,
            Obtained::Pending(page) => return Ok(page),
        }
    }
    // The verdict is known, but its token and its proof are lost.
    let asked = if standing == MailState::Accepted { RecipientRequest::Ask } else { request };
    let answered =
        sign_receipt_or_refusal::answer(visit.pickup.clone(), visit.delivery.clone(), asked, credentials)
            .await;
    let store = &visit.pickup.gateway.store;
    match (obstacle(&answered), standing) {
        (Some((obstacle, reason)), MailState::Open) => {
            store.add_obstacle(&visit.delivery.exchange, obstacle, reason).await?
        }
        (Some(_), MailState::Accepted) => {
            store.add_failed_visit(&visit.delivery.link, visit.now, true).await?
        }
        _ => {}
    }
    let dead_end = |id| Ok(note(visit, StatusCode::CONFLICT, id, &html! {}));
    let (status, id) = match answered? {
        AcceptOrDeclineResult::Verdict(Verdict::Released) => return begin_reading(visit).await,
        AcceptOrDeclineResult::Verdict(_) => return Ok(parts::go(visit, "")),
        AcceptOrDeclineResult::Gone => return Ok(storage_fault(visit)),
        AcceptOrDeclineResult::CertificateRejected => return dead_end("fault-certificate-rejected"),
        AcceptOrDeclineResult::ForeignKey => return dead_end("fault-foreign-key"),
        AcceptOrDeclineResult::Undecidable => return dead_end("end-undecidable"),
        AcceptOrDeclineResult::Undecided => (StatusCode::ACCEPTED, "fault-undecided"),
        AcceptOrDeclineResult::Unreachable => (StatusCode::SERVICE_UNAVAILABLE, "fault-later"),
    };
    let below = if request == RecipientRequest::Decline { "/refuse" } else { "/accept" };
    let retry = forms::again(
        visit,
        below,
        &[("code", &typed.code), ("factor", &typed.factor), ("sure", &typed.sure)],
    );
    let mut response = note(visit, status, id, &retry);
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("30"));
    Ok(response)
}

/// Stores the token from the sender's proof, since the page has none if it did not see the acceptance, as after a
/// restore. Returns `false` without that proof.
async fn copy_token(visit: &MailPageContext) -> anyhow::Result<bool> {
    let gateway = &visit.pickup.gateway;
    let Some(mail) = &visit.mail else { return Ok(false) };
    let Some(proof) = evidence::parsed_proof(gateway, mail).await? else { return Ok(false) };
    let verdict = fairpost::verify::verify(&proof, &proof.trust)?.verdict;
    gateway.store.keep_verdict(&visit.delivery.link, verdict.code(), &proof.token.to_bytes()).await?;
    Ok(verdict == Verdict::Released)
}

/// Why an authenticated recipient's answer did not count, unless that has been reported already.
const fn obstacle(answered: &anyhow::Result<AcceptOrDeclineResult>) -> Option<(Obstacle, &'static str)> {
    match answered {
        Ok(AcceptOrDeclineResult::Unreachable) => {
            Some((Obstacle::Service, "the cluster could not be reached"))
        }
        Ok(AcceptOrDeclineResult::ForeignKey) => {
            Some((Obstacle::Service, "the mail is sealed for a key that the gateway does not have"))
        }
        Ok(AcceptOrDeclineResult::Gone) => Some((Obstacle::File, "")),
        Err(_) => Some((Obstacle::Service, "an internal error occurred in the gateway")),
        Ok(_) => None,
    }
}

async fn record_answer(visit: &MailPageContext, request: RecipientRequest) -> anyhow::Result<()> {
    let (store, exchange, step) =
        (&visit.pickup.gateway.store, &visit.delivery.exchange, TimelineEventKind::Authenticated);
    // While the recipient waits for a confirmation, every press of the button comes here.
    let earlier = if visit.confirmer().is_some() { store.timeline(exchange).await? } else { Vec::new() };
    let is_new = |step| earlier.iter().all(|entry| entry.step != step);
    if is_new(step) {
        store.record(exchange, step, visit.factor().map_or("", SecondFactor::name)).await?;
    }
    let choice = match request {
        RecipientRequest::Decline => TimelineEventKind::ChoseToDecline,
        _ => TimelineEventKind::ChoseToAccept,
    };
    store.begin_answer(&visit.delivery, choice, visit.mail.is_none()).await?;
    if let Some(name) = visit.confirmer().filter(|_| is_new(TimelineEventKind::ConfirmationAwaited)) {
        let label = visit.pickup.gateway.config.confirmer_label(name);
        store.record(exchange, TimelineEventKind::ConfirmationAwaited, label).await?;
    }
    Ok(())
}

/// The answer to a code that is not the right one; none if it is. A wrong code is counted, but not logged.
async fn refuse_code(visit: &MailPageContext, typed: &str) -> anyhow::Result<Option<Response>> {
    let (gateway, texts) = (&visit.pickup.gateway, &visit.reader.texts);
    let codes = OneTimeCodes::of(gateway);
    let (status, problem) = match codes.check(&visit.delivery.link, typed, visit.now).await? {
        CodeCheck::Right => return Ok(None),
        CodeCheck::Missing => (StatusCode::UNPROCESSABLE_ENTITY, texts.get("code-missing")),
        CodeCheck::Old => (StatusCode::UNPROCESSABLE_ENTITY, texts.get("code-old")),
        CodeCheck::Wrong(left) => {
            metrics::code_wrong();
            (StatusCode::UNPROCESSABLE_ENTITY, texts.format("code-wrong", &[("left", &left.to_string())]))
        }
        CodeCheck::Closed(until) => visit.wait_until("code-closed", until),
    };
    Ok(Some(landing::answer(visit, status, Some(FormError::Code(problem))).await))
}

/// Whoever has typed the right code may read the mail for an hour.
async fn begin_reading(visit: &MailPageContext) -> anyhow::Result<Response> {
    let secret = sessions::begin(&visit.pickup.gateway.store, &visit.delivery.link, visit.now).await?;
    let cookie = sessions::cookie(Some(&secret), &visit.root(), visit.pickup.is_https());
    let mut response = parts::go(visit, "/mail");
    response.headers_mut().insert(SET_COOKIE, HeaderValue::try_from(cookie)?);
    Ok(response)
}

fn ask_again(visit: &MailPageContext, typed: &DecisionForm) -> Response {
    let title = visit.say("decline-title");
    let content = html! {
        h1 { (title) }
        p { (visit.say("decline-meaning")) }
        form method="post" action=(visit.path("/refuse")) {
            (forms::hidden(&[("code", &typed.code), ("factor", &typed.factor), ("sure", "yes")]))
            button.final { (visit.say("decline-sure")) }
            a.button.second href=(visit.path("")) { (visit.say("decline-back")) }
        }
    };
    parts::page(visit, StatusCode::OK, &title, "", &content)
}
