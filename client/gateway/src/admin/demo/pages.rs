//! The demo's web pages: Anna's way into the portal, and everybody's mailbox.

use std::sync::Arc;

use anyhow::Context as _;
use axum::extract::{DefaultBodyLimit, Path, State};
use axum::http::StatusCode;
use axum::http::header::{
    CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderName, SET_COOKIE,
};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Router, middleware};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fairpost::Address;
use mail_parser::{Message, MessageParser};
use maud::{DOCTYPE, Html, html};

use super::mailboxes::Mailboxes;
use super::submit::DemoMailSubmitter;
use super::{ANNA, BEN};
use crate::common::loopback_and_user;
use crate::delivery::gateway::Gateway;
use crate::frontends::portal;

/// The limit for a letter that the demo sends as another provider.
const MAX_LETTER_BYTES: usize = 10 << 20;
/// No script runs, and nothing is loaded.
const CSP_HEADER: (HeaderName, &str) =
    (CONTENT_SECURITY_POLICY, "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'self'");
const STYLE: &str = "body{font:16px/1.5 system-ui,sans-serif;max-width:44rem;margin:2rem auto;padding:0 1rem;color-scheme:light dark}\
                     article{border:1px solid #8888;border-radius:.4rem;padding:.8rem 1rem;margin:1rem 0}\
                     pre{white-space:pre-wrap;overflow-wrap:anywhere;font:inherit}";

/// The state that the pages share.
#[derive(Clone)]
pub(super) struct PageState {
    pub(super) mailboxes: Arc<Mailboxes>,
    pub(super) submitter: DemoMailSubmitter,
    /// A second instance on the running gateway's database, which does no work.
    pub(super) gateway: Arc<Gateway>,
}

pub(super) fn routes(state: PageState) -> Router {
    Router::new()
        .route("/", get(async || Redirect::to("/anna")))
        .route("/anna", get(open_portal))
        .route("/ben", get(async || Redirect::to(&format!("/mailbox/{BEN}"))))
        .route("/mailbox/{address}", get(mailbox))
        .route("/mail/{number}", get(html_body))
        .route("/mail/{number}/{part}", get(attachment))
        .route("/mails/{id}/{action}", post(super::recipient::handle_action))
        .route("/send", post(super::sender::handle_send).layer(DefaultBodyLimit::max(MAX_LETTER_BYTES)))
        .layer(middleware::from_fn(loopback_and_user::require_loopback_host))
        .with_state(state)
}

/// Signs Anna in. Cookies are valid for all ports of a host.
async fn open_portal(State(state): State<PageState>) -> Response {
    let open = async {
        let gateway = &state.gateway;
        let settings = gateway.config.portal.as_ref().context("the demo has no portal")?;
        let cookie = portal::open_for_demo(&gateway.store, settings, Address::parse(ANNA)?).await?;
        anyhow::Ok(([(SET_COOKIE, cookie)], Redirect::to(&settings.url)))
    };
    open.await.map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}\n"))).into_response()
}

async fn mailbox(State(state): State<PageState>, Path(address): Path<String>) -> Response {
    let mails = state.mailboxes.mails_to(&address);
    page(
        &format!("Mailbox of {address}"),
        &html! {
            @if mails.is_empty() { p { "No mail yet. This page reloads automatically." } }
            @for (mail_index, stored_mail) in mails.iter().rev() {
                @if let Some(mail) = MessageParser::default().parse(&*stored_mail.mail) {
                    (render_mail(*mail_index, &mail))
                }
            }
        },
    )
}

fn render_mail(mail_index: usize, mail: &Message<'_>) -> Html {
    let from = mail.from().and_then(|from| from.first());
    let from = from.and_then(|from| from.name().or(from.address())).unwrap_or("nobody");
    let text = mail.body_text(0).unwrap_or_default();
    html! {
        article {
            strong { (mail.subject().unwrap_or("(no subject)")) } " from " (from) " · "
            a href=(format!("/mail/{mail_index}")) target="_blank" { "as a mail program shows it" }
            pre { @for word in text.split_inclusive(char::is_whitespace) { (linkify(word)) } }
            @for (part, attachment) in mail.attachments().enumerate().filter(|(_, file)| file.content_id().is_none()) {
                a href=(format!("/mail/{mail_index}/{part}")) { (attachment.attachment_name().unwrap_or("attachment")) }
                " "
            }
        }
    }
}

/// The mail's HTML part, with its logo.
async fn html_body(State(state): State<PageState>, Path(mail_index): Path<usize>) -> Response {
    let mails = state.mailboxes.all_mails();
    let Some(mail) =
        mails.get(mail_index).and_then(|stored_mail| MessageParser::default().parse(&*stored_mail.mail))
    else {
        return (StatusCode::NOT_FOUND, "there is no such mail\n").into_response();
    };
    let mut page = mail.body_html(0).unwrap_or_default().into_owned();
    for (id, part) in mail.parts().filter_map(|part| Some((part.content_id()?, part))) {
        page = page.replace(
            &format!("cid:{id}"),
            &format!("data:image/png;base64,{}", BASE64_STANDARD.encode(part.decoded())),
        );
    }
    let policy = (
        CONTENT_SECURITY_POLICY,
        "default-src 'none'; style-src 'unsafe-inline'; img-src data:; form-action 'none'",
    );
    ([policy, (CONTENT_TYPE, "text/html; charset=utf-8")], page).into_response()
}

/// Renders a word, as a link if it is a URL.
fn linkify(word: &str) -> Html {
    let address = word.trim().trim_matches(['<', '>']);
    let is_link = address.starts_with("http://") || address.starts_with("https://");
    html! { @if is_link { a href=(address) target="_blank" rel="noreferrer" { (word) } } @else { (word) } }
}

async fn attachment(
    State(state): State<PageState>,
    Path((mail_index, part)): Path<(usize, usize)>,
) -> Response {
    let mails = state.mailboxes.all_mails();
    let mail =
        mails.get(mail_index).and_then(|stored_mail| MessageParser::default().parse(&*stored_mail.mail));
    let attachment = mail.as_ref().and_then(|mail| mail.attachments().nth(part));
    let Some(attachment) = attachment else {
        return (StatusCode::NOT_FOUND, "there is no such attachment\n").into_response();
    };
    let is_safe_in_file_name = |char: &char| char.is_ascii_alphanumeric() || ['.', '-', '_'].contains(char);
    let name: String =
        attachment.attachment_name().unwrap_or("attachment").chars().filter(is_safe_in_file_name).collect();
    let headers = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\"")),
    ];
    (headers, attachment.decoded().into_owned()).into_response()
}

fn page(title: &str, content: &Html) -> Response {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width";
                meta http-equiv="refresh" content="3";
                title { (title) }
                style { (STYLE) }
            }
            body { h1 { (title) } (content) }
        }
    };
    ([CSP_HEADER, (CONTENT_TYPE, "text/html; charset=utf-8")], page.into_string()).into_response()
}
