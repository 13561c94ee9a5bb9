//! The frame around all pages, and their content security policy.

use axum::http::StatusCode;
use axum::http::header::{CONTENT_LANGUAGE, CONTENT_SECURITY_POLICY};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use maud::{DOCTYPE, Html, html};
use sha2::{Digest as _, Sha256};

use super::visit::{RequestContext, local_path};
use crate::delivery::brand::Brand;
use crate::model::Mail;

const STYLE: &str = concat!(include_str!("style.css"), include_str!("mailing/style.css"));
pub(super) const COMPOSE_SCRIPT: &str = include_str!("compose.js");
pub(super) const PROGRESS_SCRIPT: &str = include_str!("mailing/progress.js");

pub(super) fn page(context: &RequestContext, status: StatusCode, title: &str, content: &Html) -> Response {
    let (brand, language) = (&context.brand, context.texts.code());
    let style =
        format!("{STYLE}:root{{--brand:{};--on-brand:{}}}", brand.css_color(), brand.css_text_color());
    let page = html! {
        (DOCTYPE)
        html lang=(language) {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · " (brand.displayed_organization().name) }
                link rel="icon" href="data:,";
                style { (Html::from_already_escaped(style.clone())) }
            }
            body { (header(context)) main { (content) } (footer(context)) }
        }
    };
    let [style, compose, progress] = [style.as_str(), COMPOSE_SCRIPT, PROGRESS_SCRIPT]
        .map(|source| BASE64_STANDARD.encode(Sha256::digest(source)));
    // Without `form-action`, which would also block the redirect to an OpenID provider.
    let policy = format!(
        "default-src 'none'; base-uri 'none'; frame-ancestors 'none'; img-src data:; connect-src 'self'; \
         style-src 'sha256-{style}'; script-src 'sha256-{compose}' 'sha256-{progress}'"
    );
    let headers = [(CONTENT_SECURITY_POLICY, policy.as_str()), (CONTENT_LANGUAGE, language)];
    (status, headers, axum::response::Html(page.into_string())).into_response()
}

/// A narrow page with one purpose.
pub(super) fn dialog(
    context: &RequestContext,
    status: StatusCode,
    title_id: &str,
    content: &Html,
) -> Response {
    let title = context.translate(title_id);
    page(context, status, &title, &html! { .card.dialog { h1 { (title) } (content) } })
}

pub(super) fn notice(
    context: &RequestContext,
    status: StatusCode,
    title_id: &str,
    text_id: &str,
) -> Response {
    let content = html! {
        p role="alert" { (context.translate(text_id)) }
        .actions { a.button.second href="/" { (context.translate("portal-sent-mail")) } }
    };
    dialog(context, status, title_id, &content)
}

pub(super) fn logo_and_name(brand: &Brand) -> Html {
    html! {
        @if let Some(logo) = &brand.displayed_organization().logo {
            img src={ "data:" (logo.media_type()) ";base64," (BASE64_STANDARD.encode(logo.bytes())) } alt="";
        }
        (brand.displayed_organization().name)
    }
}

fn header(context: &RequestContext) -> Html {
    let pages = [
        ("/", "portal-sent-mail"),
        ("/mailings", "mailing-list"),
        ("/drafts", "portal-drafts"),
        ("/new", "portal-new-short"),
    ];
    let pages = pages.into_iter().filter(|(path, _)| ["/", "/mailings"].contains(path) || context.may_send());
    let current_section = match context.uri.path() {
        path if path.starts_with("/drafts/") => "/new",
        path if path.starts_with("/mails/") => "/",
        path if path.starts_with("/mailings/") => "/mailings",
        path => path,
    };
    html! {
        header { .bar {
            a.brand href="/" { (logo_and_name(&context.brand)) }
            @if let Some(session) = &context.session {
                nav aria-label=(context.translate("service-name")) {
                    @for (path, label) in pages {
                        a href=(path) aria-current=[(path == current_section).then_some("true")] {
                            (context.translate(label))
                        }
                    }
                }
                form.account method="post" action="/sign-out" {
                    span { (session.address.as_str()) } button.link { (context.translate("portal-sign-out")) }
                }
            }
        } }
    }
}

fn footer(context: &RequestContext) -> Html {
    let brand = &context.brand;
    html! {
        footer {
            p {
                (context.translate_with("label-provider", "provider", &brand.provider.name)) " · "
                (context.translate("label-help")) ": "
                @if let Some(url) = brand.help_url() {
                    a href=(url) { (brand.support_contact) }
                } @else {
                    (brand.support_contact)
                }
                @for (label, url) in brand.legal_links(&context.texts) { " · " a href=(url) { (label) } }
            }
            nav aria-label=(context.translate("label-languages")) {
                @for language in context.gateway().texts.iter() {
                    @let code = language.code();
                    a href=(context.link_with_query(local_path(context.uri.path()), &[("lang", code)])) lang=(code)
                        aria-current=[(code == context.texts.code()).then_some("true")] {
                            (language.get("language-name"))
                        }
                }
            }
        }
    }
}

pub(super) fn title(context: &RequestContext, mail: &Mail) -> String {
    if mail.is_archived {
        context.translate("portal-archived-title")
    } else {
        subject(context, &mail.subject)
    }
}

pub(super) fn subject(context: &RequestContext, subject: &str) -> String {
    if subject.is_empty() { context.translate("read-no-subject") } else { subject.to_owned() }
}

/// Renders pairs of a label's text id and a value. Empty values are left out.
pub(super) fn definition_list(context: &RequestContext, facts: &[(&str, String)]) -> Html {
    html! {
        dl {
            @for (label, value) in facts { @if !value.is_empty() { dt { (context.translate(label)) } dd { (value) } } }
        }
    }
}
