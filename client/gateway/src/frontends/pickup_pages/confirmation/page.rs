//! The confirming provider's page, on which the recipient enters the code and accepts or declines.

use std::sync::Arc;

use axum::Form;
use axum::extract::rejection::FormRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Redirect, Response};
use fairpost::Verdict;
use fairpost::internal::confirmation::Confirmation;
use fairpost_proto::cose::{Signed, unverified_payload};
use fairpost_proto::evidence::Nro;
use maud::{Html, html};
use serde::Deserialize;

use super::signer::Signer;
use crate::common::metrics;
use crate::frontends::pages::one_time_codes::{CodeCheck, OneTimeCodes};
use crate::frontends::pickup_pages::language_and_branding::LanguageAndBranding;
use crate::frontends::pickup_pages::request_context::no_mail_page;
use crate::frontends::pickup_pages::{Pickup, forms, layout};

#[derive(Default, Deserialize)]
#[serde(default)]
pub(in crate::frontends::pickup_pages) struct Answer {
    code: String,
    /// `accept`, `decline`, or `decline-sure` after the question that follows `decline`.
    choice: String,
}

/// `GET /c/LINK`, which changes nothing, and `POST /c/LINK`.
pub(in crate::frontends::pickup_pages) async fn serve(
    State(pickup): State<Arc<Pickup>>,
    Path(link): Path<String>,
    (method, uri, headers): (Method, Uri, HeaderMap),
    form: Result<Form<Answer>, FormRejection>,
) -> Response {
    let presentation = LanguageAndBranding::of(&pickup, &uri, &headers, None, None);
    let answer = (method == Method::POST).then(|| form.map(|Form(answer)| answer).unwrap_or_default());
    Box::pin(respond(&pickup, &presentation, &link, answer))
        .await
        .unwrap_or_else(|error| layout::internal_error_page(&presentation, &error))
}

async fn respond(
    pickup: &Pickup,
    presentation: &LanguageAndBranding,
    link: &str,
    answer: Option<Answer>,
) -> anyhow::Result<Response> {
    let (gateway, texts, now) = (&pickup.gateway, &presentation.texts, fairpost::now());
    let Some(request) = gateway.store.confirmation_request(link, now).await? else {
        return Ok(no_mail_page(presentation));
    };
    let page = Page {
        presentation,
        nro: Signed::parse(&request.nro)?,
        path: format!("{}/c/{link}", pickup.base_path),
    };
    if let Some(confirmation) = &request.confirmation {
        return Ok(page.confirmed_page(unverified_payload::<Confirmation>(confirmation)?.choice));
    }
    let Some(answer) = answer else { return Ok(page.form(None)) };
    let problem =
        match OneTimeCodes::of(gateway).check(&super::code_key(&page.nro), &answer.code, now).await? {
            CodeCheck::Correct => None,
            CodeCheck::Missing => Some(texts.get("code-missing")),
            CodeCheck::Expired => Some(texts.get("confirm-code-old")),
            CodeCheck::LockedOut(until) => {
                Some(texts.format("factor-closed", &[("time", &texts.time_with_remaining(now, until))]))
            }
            CodeCheck::Wrong(attempts_left) => {
                metrics::code_wrong();
                Some(texts.format("code-wrong", &[("left", &attempts_left.to_string())]))
            }
        };
    let choice = match (problem, answer.choice.as_str()) {
        (None, "accept") => Verdict::Released,
        (None, "decline-sure") => Verdict::Refused,
        (None, "decline") => return Ok(page.confirm_decline(&answer.code)),
        (problem, _) => return Ok(page.form(problem)),
    };
    let signer = Signer::choose(gateway, &page.nro, &[])?;
    let confirmation = Box::pin(signer.sign(Confirmation::new(&page.nro, choice, now))).await?;
    gateway.store.store_confirmation(link, &confirmation).await?;
    tracing::info!(exchange = %page.nro.payload().terms.exchange(), %choice, "confirmed a recipient's answer");
    Ok(Redirect::to(&page.url()).into_response())
}

struct Page<'p> {
    presentation: &'p LanguageAndBranding,
    nro: Signed<Nro>,
    path: String,
}

impl Page<'_> {
    fn url(&self) -> String {
        format!("{}?lang={}", self.path, self.presentation.texts.code())
    }

    fn translate(&self, id: &str) -> String {
        let sender = self.nro.payload().terms.sender.address.as_str();
        self.presentation
            .texts
            .format(id, &[("sender", sender), ("provider", &self.presentation.brand.provider.name)])
    }

    fn render(&self, status: StatusCode, title_id: &str, content: &Html) -> Response {
        let title = self.translate(title_id);
        let content = html! {
            h1 { (title) }
            dl {
                @for (label, value) in super::labelled_terms(&self.nro, &self.presentation.texts) {
                    dt { (label) } dd { (value) }
                }
            }
            (content)
        };
        layout::document(self.presentation, status, &title, &self.path, &content)
    }

    fn form(&self, problem: Option<String>) -> Response {
        let content = html! {
            p { (self.translate("confirm-why")) " " (self.translate("confirm-final")) }
            form method="post" action=(self.url()) {
                label for="code" { (self.translate("confirm-code-label")) }
                @if let Some(problem) = &problem { p.bad #problem role="alert" { (problem) } }
                input #code name="code" inputmode="numeric" autocomplete="one-time-code" maxlength="20" required
                    autofocus aria-describedby=[problem.is_some().then_some("problem")];
                div {
                    button name="choice" value="accept" { (self.translate("confirm-accept")) }
                    button.second name="choice" value="decline" { (self.translate("code-decline")) }
                }
            }
        };
        self.render(
            if problem.is_some() { StatusCode::UNPROCESSABLE_ENTITY } else { StatusCode::OK },
            "confirm-title",
            &content,
        )
    }

    fn confirm_decline(&self, code: &str) -> Response {
        let content = html! {
            p { (self.translate("decline-meaning")) }
            form method="post" action=(self.url()) {
                (forms::hidden_inputs(&[("code", code), ("choice", "decline-sure")]))
                button.final { (self.translate("decline-sure")) }
                a.button.second href=(self.url()) { (self.translate("decline-back")) }
            }
        };
        self.render(StatusCode::OK, "decline-title", &content)
    }

    fn confirmed_page(&self, choice: Verdict) -> Response {
        let text_id =
            if choice == Verdict::Released { "confirm-done-accepted" } else { "confirm-done-declined" };
        let content =
            html! { p { (self.translate(text_id)) } p.note { (self.translate("confirm-done-next")) } };
        self.render(StatusCode::OK, "confirm-done-title", &content)
    }
}
