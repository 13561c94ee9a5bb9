//! The forms with which the recipient requests a one-time code, and accepts or declines.

use axum::Form;
use axum::extract::rejection::FormRejection;
use axum::http::StatusCode;
use axum::http::header::{HeaderValue, RETRY_AFTER, SET_COOKIE};
use axum::response::Response;
use fairpost::Verdict;
use maud::html;

use super::confirmation::obtain::{self, ConfirmationResult};
use super::forms::{self, DecisionForm};
use super::landing::{self, FormError};
use super::parts::{self, notice_page, storage_error_page};
use super::request_context::{MailPageContext, MailState};
use super::second_factor::{self, SecondFactorResult};
use super::{layout, one_time_code_mail, sessions};
use crate::common::metrics;
use crate::delivery::answer::cluster_and_smtp_calls::{RecipientRequest, ReinjectionRoute};
use crate::delivery::answer::sign_receipt_or_refusal::{self, AcceptOrDeclineResult, Credentials};
use crate::delivery::{answer, evidence};
use crate::frontends::pages::one_time_codes::{CodeCheck, IssueResult, OneTimeCodes};
use crate::model::{Obstacle, Purpose, SecondFactor, TimelineEventKind};
use crate::services::smtp::{self, ReturnPath};

type FormResult = Result<Form<DecisionForm>, FormRejection>;

/// `POST /m/LINK/code`: mails a code, if the mail can still be read or answered.
pub(super) async fn send_code(context: MailPageContext) -> Response {
    let result = Box::pin(issue_and_mail_code(&context)).await;
    result.unwrap_or_else(|error| layout::internal_error_page(&context.presentation, &error))
}

async fn issue_and_mail_code(context: &MailPageContext) -> anyhow::Result<Response> {
    if let MailState::Ended(_) | MailState::Undecidable = context.mail_state() {
        return Ok(parts::redirect(context, ""));
    }
    let (gateway, link, texts) =
        (&context.pickup.gateway, &context.delivery.link, &context.presentation.texts);
    let codes = OneTimeCodes::of(gateway);
    let (status, problem) = match codes.issue(link.expose_secret(), context.now).await? {
        IssueResult::Code { code, return_id } => {
            let (mail, route) = (
                one_time_code_mail::write(context, &code)?,
                ReinjectionRoute::DkimSigned(ReturnPath::Code(return_id.clone())),
            );
            let exchange = &context.delivery.exchange;
            if context.mail_state() == MailState::Open {
                gateway.store.add_return_path(&return_id, exchange, Purpose::OneTimeCode).await?;
            }
            let submitted_at = fairpost::now();
            match context.pickup.backend.send(route, &context.delivery.recipient, mail).await {
                Ok(()) => {
                    metrics::code_sent();
                    // A code for reading an accepted mail again is left out of the timeline.
                    if context.mail_state() == MailState::Open {
                        gateway
                            .store
                            .add_timeline_entry_at(exchange, TimelineEventKind::CodeSent, "", submitted_at)
                            .await?;
                    }
                    return Ok(parts::redirect(context, ""));
                }
                Err(smtp::Error::Permanent(reason)) => {
                    tracing::warn!(reason, "cannot mail a one-time code to a recipient");
                    gateway.store.add_obstacle(exchange, Obstacle::Code, &reason).await?;
                    metrics::code_bounced();
                    gateway.store.mark_code_bounced(&return_id).await?;
                    return Ok(landing::render(context, StatusCode::SERVICE_UNAVAILABLE, None).await);
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot mail a one-time code to a recipient");
                    codes.cancel_issue(link.expose_secret()).await?;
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
        IssueResult::TooMany(until) => context.too_many_attempts("code-too-many", until),
        IssueResult::LockedOut(until) => context.too_many_attempts("code-closed", until),
    };
    Ok(landing::render(context, status, Some(FormError::Sending(problem))).await)
}

/// `POST /m/LINK/accept`: with the right code the recipient accepts the mail, or reads it again.
pub(super) async fn accept(context: MailPageContext, form: FormResult) -> Response {
    let form = form.map(|Form(answer)| answer).unwrap_or_default();
    let result = Box::pin(handle_decision(&context, &form, RecipientRequest::Accept)).await;
    result.unwrap_or_else(|error| layout::internal_error_page(&context.presentation, &error))
}

/// `POST /m/LINK/refuse`: with the right code the recipient declines the mail, after a confirmation.
pub(super) async fn refuse(context: MailPageContext, form: FormResult) -> Response {
    let form = form.map(|Form(answer)| answer).unwrap_or_default();
    let result = Box::pin(handle_decision(&context, &form, RecipientRequest::Decline)).await;
    result.unwrap_or_else(|error| layout::internal_error_page(&context.presentation, &error))
}

/// Authenticates the recipient, and submits the answer. `form.sure` is the confirmation of declining.
async fn handle_decision(
    context: &MailPageContext,
    form: &DecisionForm,
    request: RecipientRequest,
) -> anyhow::Result<Response> {
    let state = context.mail_state();
    if let MailState::Ended(_) | MailState::Undecidable = state {
        return Ok(parts::redirect(context, ""));
    }
    if let Some(response) = reject_invalid_code(context, &form.code).await? {
        return Ok(response);
    }
    let authentication = match Box::pin(second_factor::check(context, state, form)).await? {
        SecondFactorResult::Passed(authentication) => authentication,
        SecondFactorResult::Pending(page) => return Ok(page),
    };
    if state == MailState::Accepted
        && (context.delivery.token.is_some() || restore_token_from_proof(context).await?)
    {
        return begin_reading(context, request).await;
    }
    if request == RecipientRequest::Decline && form.sure != "yes" {
        return Ok(confirm_decline_page(context, form));
    }
    let mut credentials = Credentials {
        authentication,
        confirmation: None,
        needs_confirmation: context.confirming_provider().is_some(),
    };
    if state == MailState::Open {
        let (gateway, factor) =
            (&context.pickup.gateway, context.second_factor().map_or("", SecondFactor::name));
        answer::record(gateway, &context.delivery, context.sent_mail.as_ref(), request, factor).await?;
        match Box::pin(obtain::check(context, form, request)).await? {
            ConfirmationResult::Ready(confirmation) => credentials.confirmation = confirmation,
            ConfirmationResult::Pending(page) => return Ok(page),
        }
    }
    // An accepted mail gets here only if its token and proof are lost, so the cluster is asked for the token again.
    let cluster_request = if state == MailState::Accepted { RecipientRequest::QueryVerdict } else { request };
    let result = sign_receipt_or_refusal::submit_answer(
        context.pickup.agent(),
        context.delivery.clone(),
        cluster_request,
        credentials,
    )
    .await;
    let store = &context.pickup.gateway.store;
    match (answer::obstacle(&result), state) {
        (Some((obstacle, reason)), MailState::Open) => {
            store.add_obstacle(&context.delivery.exchange, obstacle, reason).await?
        }
        (Some(_), MailState::Accepted) => {
            store.add_failed_visit(&context.delivery.link, context.now, true).await?
        }
        _ => {}
    }
    let final_error_page = |text_id| Ok(notice_page(context, StatusCode::CONFLICT, text_id, &html! {}));
    let (status, text_id) = match result? {
        AcceptOrDeclineResult::Verdict(Verdict::Released) => return begin_reading(context, request).await,
        AcceptOrDeclineResult::Verdict(_) => return Ok(parts::redirect(context, "")),
        AcceptOrDeclineResult::FileLost => return Ok(storage_error_page(context)),
        AcceptOrDeclineResult::CertificateRejected => return final_error_page("fault-certificate-rejected"),
        AcceptOrDeclineResult::RecipientKeyNotHeld => return final_error_page("fault-foreign-key"),
        AcceptOrDeclineResult::Undecidable => return final_error_page("end-undecidable"),
        AcceptOrDeclineResult::Undecided => (StatusCode::ACCEPTED, "fault-undecided"),
        AcceptOrDeclineResult::Unreachable => (StatusCode::SERVICE_UNAVAILABLE, "fault-later"),
    };
    let action_path = if request == RecipientRequest::Decline { "/refuse" } else { "/accept" };
    let retry = forms::retry_form(
        context,
        action_path,
        &[("code", &form.code), ("factor", &form.factor), ("sure", &form.sure)],
    );
    let mut response = notice_page(context, status, text_id, &retry);
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("30"));
    Ok(response)
}

/// Copies verdict and token from the sender's proof to the pickup record, which lacks them if the pickup page did not
/// see the acceptance, as after restoring a backup. Returns whether there is a proof of acceptance.
async fn restore_token_from_proof(context: &MailPageContext) -> anyhow::Result<bool> {
    let gateway = &context.pickup.gateway;
    let Some(mail) = &context.sent_mail else { return Ok(false) };
    let Some(proof) = evidence::parsed_proof(gateway, mail).await? else { return Ok(false) };
    let verdict = fairpost::verify::verify(&proof, &proof.trust)?.verdict;
    gateway.store.keep_verdict(&context.delivery.link, verdict.code(), &proof.token.to_bytes()).await?;
    Ok(verdict == Verdict::Released)
}

/// The error page for an invalid code; `None` for the correct one. A wrong code is counted, but not logged.
async fn reject_invalid_code(
    context: &MailPageContext,
    entered_code: &str,
) -> anyhow::Result<Option<Response>> {
    let (gateway, texts) = (&context.pickup.gateway, &context.presentation.texts);
    let codes = OneTimeCodes::of(gateway);
    let (status, problem) =
        match codes.check(context.delivery.link.expose_secret(), entered_code, context.now).await? {
            CodeCheck::Correct => return Ok(None),
            CodeCheck::Missing => (StatusCode::UNPROCESSABLE_ENTITY, texts.get("code-missing")),
            CodeCheck::Expired => (StatusCode::UNPROCESSABLE_ENTITY, texts.get("code-old")),
            CodeCheck::Wrong(attempts_left) => {
                metrics::code_wrong();
                (
                    StatusCode::UNPROCESSABLE_ENTITY,
                    texts.format("code-wrong", &[("left", &attempts_left.to_string())]),
                )
            }
            CodeCheck::LockedOut(until) => context.too_many_attempts("code-closed", until),
        };
    Ok(Some(landing::render(context, status, Some(FormError::Code(problem))).await))
}

/// Starts an hour's reading session for the authenticated recipient, and redirects to the mail. One who asked to
/// decline is told first that the mail was accepted already.
async fn begin_reading(context: &MailPageContext, request: RecipientRequest) -> anyhow::Result<Response> {
    let secret = sessions::begin(&context.pickup.gateway.store, &context.delivery.link, context.now).await?;
    let cookie = sessions::cookie(Some(&secret), &context.root_path(), context.pickup.is_https());
    let mut response = if request == RecipientRequest::Decline {
        let link = html! { a.button href=(context.path("/mail")) { (context.translate("code-read")) } };
        notice_page(context, StatusCode::CONFLICT, "decline-late", &link)
    } else {
        parts::redirect(context, "/mail")
    };
    response.headers_mut().insert(SET_COOKIE, HeaderValue::try_from(cookie)?);
    Ok(response)
}

fn confirm_decline_page(context: &MailPageContext, form: &DecisionForm) -> Response {
    let title = context.translate("decline-title");
    let content = html! {
        h1 { (title) }
        p { (context.translate("decline-meaning")) }
        form method="post" action=(context.path("/refuse")) {
            (forms::hidden_inputs(&[("code", &form.code), ("factor", &form.factor), ("sure", "yes")]))
            button.final { (context.translate("decline-sure")) }
            a.button.second href=(context.path("")) { (context.translate("decline-back")) }
        }
    };
    parts::page(context, StatusCode::OK, &title, "", &content)
}
