//! The second factor: a passphrase, a code by SMS, or a login with OpenID Connect. It is needed to
//! accept or decline a mail, and to read it again in a new session.
//!
//! # Guarantees
//!
//! - A factor is checked only after the code from the mailbox, so the link alone uses up no attempts and sends no SMS.
//! - Ten wrong attempts lock it for an hour, never for longer, and the sender is told.

use axum::http::StatusCode;
use axum::response::Response;
use fairpost::internal::authentication::Authentication;
use maud::html;

use super::forms::{self, DecisionForm, second_factor_page};
use super::login;
use super::request_context::{MailPageContext, MailState};
use crate::common::metrics;
use crate::delivery::evidence;
use crate::frontends::pages::one_time_codes::{CodeCheck, IssueResult, OneTimeCodes};
use crate::model::{Obstacle, PickupLink, SecondFactor, TimelineEventKind, is_same_passphrase};
use crate::services::sms::SmsFailure;

/// Whether the recipient has passed the second factor.
pub(super) enum SecondFactorResult {
    Passed(Authentication),
    /// This page asks for the factor.
    Pending(Response),
}

/// The key under which a link's SMS code and its wrong attempts at the factor are stored.
pub(super) fn code_key(link: &PickupLink) -> String {
    format!("{}:factor", link.expose_secret())
}

/// Checks the mail's second factor, if it has one. The caller has already checked the code from the mailbox.
pub(super) async fn check(
    context: &MailPageContext,
    state: MailState,
    form: &DecisionForm,
) -> anyhow::Result<SecondFactorResult> {
    let authentication = Authentication::new(evidence::authentication_method(
        context.second_factor().map_or("", SecondFactor::name),
    ));
    let (codes, code_key) = (OneTimeCodes::of(&context.pickup.gateway), code_key(&context.delivery.link));
    let (result, wrong_text_id) = match (context.second_factor(), form.factor.trim()) {
        (None, _) => return Ok(SecondFactorResult::Passed(authentication)),
        (Some(SecondFactor::Oidc { .. }), ticket) => {
            return Ok(match login::completed_login(context, ticket).await? {
                Some(name) => SecondFactorResult::Passed(
                    name.as_deref().into_iter().fold(authentication, Authentication::with_name),
                ),
                None => SecondFactorResult::Pending(login::login_page(context, &form.code, None).await?),
            });
        }
        (Some(SecondFactor::Sms { number }), "") => {
            let needs_new_code =
                form.resend == "yes" || codes.current(&code_key, context.now).await?.is_none();
            let problem = if needs_new_code { send_sms(context, &code_key, number).await? } else { None };
            return Ok(SecondFactorResult::Pending(factor_form(context, state, form, problem)));
        }
        (Some(SecondFactor::Passphrase { .. }), "") => {
            return Ok(SecondFactorResult::Pending(factor_form(context, state, form, None)));
        }
        (Some(SecondFactor::Sms { .. }), entered) => {
            (codes.check(&code_key, entered, context.now).await?, "factor-sms-wrong")
        }
        (Some(SecondFactor::Passphrase { passphrase, .. }), entered) => (
            codes.count_attempt(&code_key, is_same_passphrase(passphrase, entered), context.now).await?,
            "factor-passphrase-wrong",
        ),
    };
    let texts = &context.presentation.texts;
    let problem = match result {
        CodeCheck::Correct => return Ok(SecondFactorResult::Passed(authentication)),
        CodeCheck::Missing => (StatusCode::UNPROCESSABLE_ENTITY, texts.get("factor-sms-missing")),
        CodeCheck::Expired => (StatusCode::UNPROCESSABLE_ENTITY, texts.get("code-old")),
        CodeCheck::Wrong(attempts_left) => {
            metrics::code_wrong();
            (
                StatusCode::UNPROCESSABLE_ENTITY,
                texts.format(wrong_text_id, &[("left", &attempts_left.to_string())]),
            )
        }
        CodeCheck::LockedOut(until) => {
            let reason = match context.second_factor() {
                Some(SecondFactor::Sms { .. }) => "locked for an hour after ten wrong SMS codes",
                _ => "locked for an hour after ten wrong passphrases",
            };
            context
                .pickup
                .gateway
                .store
                .add_obstacle(&context.delivery.exchange, Obstacle::Login, reason)
                .await?;
            context.too_many_attempts("factor-closed", until)
        }
    };
    Ok(SecondFactorResult::Pending(factor_form(context, state, form, Some(problem))))
}

/// Sends a one-time code by SMS. On failure, returns the status and the message for the recipient.
async fn send_sms(
    context: &MailPageContext,
    code_key: &str,
    number: &str,
) -> anyhow::Result<Option<(StatusCode, String)>> {
    let (gateway, delivery, texts) =
        (&context.pickup.gateway, &context.delivery, &context.presentation.texts);
    let code = match OneTimeCodes::of(gateway).issue(code_key, context.now).await? {
        IssueResult::Code { code, .. } => code,
        IssueResult::TooMany(until) => {
            return Ok(Some(context.too_many_attempts("factor-sms-too-many", until)));
        }
        IssueResult::LockedOut(until) => return Ok(Some(context.too_many_attempts("factor-closed", until))),
    };
    let text = texts.format("factor-sms-text", &[("code", &code), ("sender", delivery.sender.as_str())]);
    let submitted_at = fairpost::now();
    let send_result = match &gateway.sms {
        Some(service) => service.send(number, &text).await,
        None => Err(SmsFailure {
            is_permanent: false,
            may_have_been_sent: false,
            reason: "no SMS service is configured".to_owned(),
        }),
    };
    metrics::factor_service_called("sms", send_result.is_ok());
    if let Err(SmsFailure { is_permanent: is_refusal, may_have_been_sent: may_be_sent, reason }) = send_result
    {
        tracing::warn!(exchange = delivery.exchange.as_str(), reason, "an SMS could not be sent");
        gateway.store.add_obstacle(&delivery.exchange, Obstacle::Sms, &reason).await?;
        if !may_be_sent {
            OneTimeCodes::of(gateway).cancel_issue(code_key).await?;
        }
        let text_id = match (is_refusal, may_be_sent) {
            (true, _) => "factor-sms-refused",
            (false, true) => "factor-sms-unconfirmed",
            (false, false) => "factor-sms-unsent",
        };
        return Ok(Some((StatusCode::SERVICE_UNAVAILABLE, context.translate(text_id))));
    }
    gateway
        .store
        .add_timeline_entry_at(&delivery.exchange, TimelineEventKind::SmsSent, "", submitted_at)
        .await?;
    // Counting would store the address of a sender who has been removed.
    if context.sent_mail.is_some() {
        gateway.store.count_sms(&delivery.sender).await?;
    }
    Ok(None)
}

/// The form for a passphrase or a code by SMS.
fn factor_form(
    context: &MailPageContext,
    state: MailState,
    form: &DecisionForm,
    problem: Option<(StatusCode, String)>,
) -> Response {
    let (texts, is_sms) =
        (&context.presentation.texts, matches!(context.second_factor(), Some(SecondFactor::Sms { .. })));
    let content = html! {
        form method="post" action=(context.path("/accept")) {
            input type="hidden" name="code" value=(form.code);
            label for="factor" { (texts.get(if is_sms { "factor-sms-label" } else { "factor-passphrase-label" })) }
            input #factor .phrase[!is_sms] name="factor" maxlength="300" required autofocus autocapitalize="none" spellcheck="false"
                inputmode=[is_sms.then_some("numeric")] autocomplete=(if is_sms { "one-time-code" } else { "off" })
                aria-describedby=[problem.as_ref().map(|_| "problem")];
            (forms::buttons(context, state))
        }
        @if is_sms {
            form method="post" action=(context.path("/accept")) {
                input type="hidden" name="code" value=(form.code);
                button.second name="resend" value="yes" { (texts.get("factor-sms-again")) }
            }
        }
    };
    second_factor_page(context, problem, &content)
}
