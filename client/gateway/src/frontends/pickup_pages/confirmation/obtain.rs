//! The sender's provider gets the confirmation, or tells the recipient what is missing.

use anyhow::Context as _;
use axum::http::StatusCode;
use axum::response::Response;
use fairpost::internal::confirmation::{self, Confirmation};
use fairpost::{SealedMail, Verdict};
use fairpost_proto::cose::unverified_payload;
use maud::html;
use tokio::task::spawn_blocking;

use crate::common::metrics;
use crate::delivery::answer::cluster_and_smtp_calls::RecipientRequest;
use crate::frontends::pickup_pages::forms::{self, DecisionForm};
use crate::frontends::pickup_pages::parts;
use crate::frontends::pickup_pages::request_context::MailPageContext;
use crate::model::Obstacle;
use crate::model::custody::MailFile;
use crate::services::confirmers::ConfirmerRejection;
use crate::services::user_certificate_ca;

pub(in crate::frontends::pickup_pages) enum ConfirmationResult {
    /// The answer may be signed, with this confirmation if the mail needs one.
    Ready(Option<Vec<u8>>),
    /// This page says what the recipient has to do.
    Pending(Response),
}

/// Asks the mail's confirming provider, if it has one. The recipient has passed all of this provider's checks.
pub(in crate::frontends::pickup_pages) async fn check(
    context: &MailPageContext,
    form: &DecisionForm,
    request: RecipientRequest,
) -> anyhow::Result<ConfirmationResult> {
    let Some((mail, confirmer_name)) = context.sent_mail.as_ref().zip(context.confirming_provider()) else {
        return Ok(ConfirmationResult::Ready(None));
    };
    let store = &context.pickup.gateway.store;
    // Check for a lost file first, so that it is not reported as the confirming provider's failure.
    if context.files.read_usable(MailFile::Sealed).await?.is_none() {
        store.add_obstacle(&mail.exchange, Obstacle::File, "").await?;
        return Ok(ConfirmationResult::Pending(parts::storage_error_page(context)));
    }
    let mut is_declining = request == RecipientRequest::Decline;
    let fetch_result = fetch(context, confirmer_name, form.resend == "yes").await;
    let refusal =
        fetch_result.as_ref().err().and_then(|error| Some(error.downcast_ref::<ConfirmerRejection>()?.0));
    let is_rate_limited = refusal == Some(StatusCode::TOO_MANY_REQUESTS);
    metrics::factor_service_called("confirmer", fetch_result.is_ok() || is_rate_limited);
    let (status, text_id) = match fetch_result {
        Ok(Some(bytes)) => {
            let has_declined = unverified_payload::<Confirmation>(&bytes)?.choice == Verdict::Refused;
            if has_declined == is_declining {
                return Ok(ConfirmationResult::Ready(Some(bytes)));
            }
            is_declining = has_declined;
            (
                StatusCode::CONFLICT,
                if has_declined { "confirm-differs-declined" } else { "confirm-differs-accepted" },
            )
        }
        Ok(None) => (StatusCode::OK, "confirm-waiting"),
        Err(_) if is_rate_limited && form.resend == "yes" => {
            (StatusCode::TOO_MANY_REQUESTS, "confirm-too-many")
        }
        Err(error) => {
            tracing::warn!(
                mail = mail.id.as_str(),
                confirmer = confirmer_name,
                "cannot get a confirmation: {error:#}"
            );
            let label = context.pickup.gateway.config.confirmer_label(confirmer_name);
            let reason = match refusal {
                Some(status) => format!("{label} {}", ConfirmerRejection(status).reason()),
                None => format!("{label} did not answer, or its confirmation was invalid"),
            };
            context.pickup.gateway.store.add_obstacle(&mail.exchange, Obstacle::Confirmer, &reason).await?;
            (StatusCode::SERVICE_UNAVAILABLE, "confirm-unavailable")
        }
    };
    let (texts, title) = (&context.presentation.texts, context.translate("confirm-title"));
    let arguments = [
        ("provider", context.pickup.gateway.config.confirmer_label(confirmer_name)),
        ("recipient", mail.recipient.as_str()),
        ("sender", mail.sender.as_str()),
    ];
    let (action, button) =
        if is_declining { ("/refuse", "code-decline") } else { ("/accept", "code-accept") };
    let content = html! {
        h1 { (title) }
        p.bad[!status.is_success()] role="status" { (texts.format(text_id, &arguments)) }
        dl { dt { (texts.get("label-number")) } dd { (crate::model::reference::mail_number(&mail.exchange)) } }
        form method="post" action=(context.path(action)) {
            (forms::hidden_inputs(&[("code", &form.code), ("factor", &form.factor), ("sure", &form.sure)]))
            @if !is_declining { p { (context.translate("look-sender-proves")) } }
            button { (texts.get(button)) }
            @if status != StatusCode::CONFLICT {
                button.second name="resend" value="yes" { (texts.get("confirm-again")) }
            }
        }
    };
    Ok(ConfirmationResult::Pending(parts::page(context, status, &title, "", &content)))
}

/// The verified confirmation; `None` while the recipient has not answered the confirming provider.
async fn fetch(
    context: &MailPageContext,
    confirmer_name: &str,
    resend: bool,
) -> anyhow::Result<Option<Vec<u8>>> {
    let (gateway, delivery) = (&context.pickup.gateway, &context.delivery);
    // An earlier attempt may have stored the confirmation in the recipient's X.509 certificate.
    let identity =
        gateway.vault.decrypt_identity(delivery.identity.as_deref().context("the mail has no key")?)?;
    if let Some(stored) = identity.chain().ok().and_then(confirmation::embedded_in) {
        return Ok(Some(stored.to_vec()));
    }
    let confirmer =
        gateway.confirmers.get(confirmer_name).context("its table in [confirmers] was removed")?;
    let sealed_file = context.files.read(MailFile::Sealed).await?.context("the sealed mail is missing")?;
    let mail = spawn_blocking(|| SealedMail::read_header(sealed_file)).await??;
    let trust = gateway.clusters.get(&delivery.cluster)?.trust();
    let recipient_ca =
        user_certificate_ca::trust_anchor_or_self(&context.pickup.settings.authority, trust.view())?;
    confirmer
        .fetch_confirmation(
            mail.nro(),
            &recipient_ca,
            trust.view(),
            context.presentation.texts.code(),
            resend,
        )
        .await
}
