//! The layout of all pages, and their content security policy.

use std::sync::LazyLock;

use axum::http::StatusCode;
use axum::http::header::{CONTENT_LANGUAGE, CONTENT_TYPE, HeaderValue};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fairpost_mime::mail_viewer::render::LETTER_STYLE;
use maud::{DOCTYPE, Html, html};
use sha2::{Digest as _, Sha256};

use super::language_and_branding::LanguageAndBranding;

const STYLE: &str = include_str!("style.css");

/// The content security policy of a page. It allows the page's own styles and forms, and embedded pictures.
pub(super) static PAGE_POLICY: LazyLock<HeaderValue> = LazyLock::new(|| policy(&style_hash(STYLE)));

fn style_hash(style: &str) -> String {
    format!("'sha256-{}'", STANDARD.encode(Sha256::digest(style)))
}

fn policy(style_source: &str) -> HeaderValue {
    let policy = format!(
        "default-src 'none'; base-uri 'none'; style-src {style_source}; img-src data:; form-action 'self'; \
         frame-ancestors 'none'"
    );
    HeaderValue::try_from(policy).unwrap_or(HeaderValue::from_static("default-src 'none'"))
}

#[derive(Clone, Copy)]
enum PageKind {
    Ordinary,
    Letter,
}

/// An error page that says what is wrong and what to do, and is not about a particular mail.
pub(super) fn message_page(
    presentation: &LanguageAndBranding,
    status: StatusCode,
    text_id: &str,
) -> Response {
    let title = presentation.texts.get(&format!("{text_id}-title"));
    document(
        presentation,
        status,
        &title,
        "",
        &html! { h1 { (title) } p { (presentation.texts.get(text_id)) } },
    )
}

/// The error page for an internal error, which is logged for the operators.
pub(super) fn internal_error_page(presentation: &LanguageAndBranding, error: &anyhow::Error) -> Response {
    tracing::error!(error = format!("{error:#}"), "cannot render a pickup page");
    message_page(presentation, StatusCode::INTERNAL_SERVER_ERROR, "fault-ours")
}

/// Renders a page. The language links point to `page_url`.
pub(super) fn document(
    presentation: &LanguageAndBranding,
    status: StatusCode,
    title: &str,
    page_url: &str,
    content: &Html,
) -> Response {
    render(PageKind::Ordinary, presentation, status, title, page_url, content)
}

/// Renders the page of an opened mail, which alone allows inline styles.
pub(super) fn letter_document(
    presentation: &LanguageAndBranding,
    title: &str,
    page_url: &str,
    content: &Html,
) -> Response {
    render(PageKind::Letter, presentation, StatusCode::OK, title, page_url, content)
}

fn render(
    kind: PageKind,
    presentation: &LanguageAndBranding,
    status: StatusCode,
    title: &str,
    page_url: &str,
    content: &Html,
) -> Response {
    let (texts, brand, heading) =
        (&presentation.texts, &presentation.brand, presentation.brand.displayed_organization());
    let (color, text_color) = (brand.css_color(), brand.css_text_color());
    // The brand's colour may have poor contrast, so it is used only as a fill. Links and outlines have the text's
    // colour.
    let style = format!(
        "{STYLE}main{{border-top:.4rem solid {color}}}\
         button:not(.second,.final),.button:not(.second){{background:{color};color:{text_color};border-color:{color}}}\
         @media(prefers-color-scheme:dark){{button:not(.second,.final),.button:not(.second){{border-color:var(--ink)}}}}"
    );
    let (style_source, letter_style) = match kind {
        PageKind::Ordinary => (style_hash(&style), ""),
        PageKind::Letter => ("'unsafe-inline'".to_owned(), LETTER_STYLE),
    };
    let page = html! {
        (DOCTYPE)
        html lang=(texts.code()) {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) }
                style { (Html::from_already_escaped(style.clone())) (Html::from_already_escaped_const(letter_style)) }
            }
            body {
                main {
                    p.brand {
                        @if let Some(logo) = &heading.logo {
                            img src={ "data:" (logo.media_type()) ";base64," (STANDARD.encode(logo.bytes())) } alt="";
                        }
                        (heading.name)
                    }
                    (content)
                }
                footer {
                    nav aria-label=(texts.get("label-languages")) {
                        @for language in presentation.languages.iter() {
                            @let (code, name) = (language.code(), language.get("language-name"));
                            @if code == texts.code() {
                                b lang=(code) aria-current="true" { (name) }
                            } @else {
                                a href={ (page_url) "?lang=" (code) } lang=(code) hreflang=(code) { (name) }
                            }
                        }
                    }
                    p { (texts.format("label-provider", &[("provider", &brand.provider.name)])) }
                    p {
                        (texts.get("label-help")) ": "
                        @if let Some(url) = brand.help_url() {
                            a href=(url) { (brand.support_contact) }
                        } @else {
                            (brand.support_contact)
                        }
                        @for (label, url) in brand.legal_links(texts) { " · " a href=(url) { (label) } }
                    }
                }
            }
        }
    };
    let mut response = respond(presentation, status, page);
    response.headers_mut().insert("content-security-policy", policy(&style_source));
    response
}

fn respond(presentation: &LanguageAndBranding, status: StatusCode, page: Html) -> Response {
    let mut response = (status, page.into_string()).into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    headers
        .extend(HeaderValue::try_from(presentation.texts.code()).ok().map(|code| (CONTENT_LANGUAGE, code)));
    response
}
