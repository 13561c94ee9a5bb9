//! The opened mail: read on the page, downloaded, or delivered to the recipient's mailbox.

use std::io::{Read, Seek as _};

use axum::body::{Body, Bytes};
use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue, SET_COOKIE};
use axum::response::Response;
use fairpost::spool::Spool;
use futures::stream;
use maud::{Markup, html};
use tokio::task::spawn_blocking;

use super::opened::render::{Body as Text, Rendered};
use super::opened::{Attachment, Omission, Outline, Role, names};
use super::recipient::{self, Unopened};
use super::texts::fill;
use super::visit::{Standing, Visit, no_mail};
use super::{fraud, page, sessions};
use crate::mime;

/// How much of a file is sent in one go.
const PIECE: usize = 64 << 10;
/// How far into a mail its subject is looked for, to name the download.
const MAX_HEADER: u64 = 256 << 10;

/// `GET /m/LINK/mail`: the mail on a page.
pub(super) async fn show(visit: Visit) -> Response {
    answer(&visit, Box::pin(whole_page(&visit)).await)
}

/// `GET /m/LINK/mail/text`: its text, where that is HTML, for the frame in the page.
pub(super) async fn text(visit: Visit) -> Response {
    answer(&visit, Box::pin(framed(&visit)).await)
}

/// `GET /m/LINK/mail/whole`: the mail as a file.
pub(super) async fn whole(visit: Visit) -> Response {
    answer(&visit, Box::pin(mail_file(&visit)).await)
}

/// `GET /m/LINK/mail/files/NUMBER`: an attachment, counted from 1.
pub(super) async fn file(visit: Visit, Path((_, number)): Path<(String, String)>) -> Response {
    answer(&visit, Box::pin(attachment(&visit, &number)).await)
}

/// `POST /m/LINK/deliver`: sends the mail to the recipient's mailbox.
pub(super) async fn deliver(visit: Visit) -> Response {
    answer(&visit, Box::pin(send(&visit)).await)
}

/// `POST /m/LINK/leave`: this browser may not read the mail any more.
pub(super) async fn leave(visit: Visit) -> Response {
    let ended = sessions::end(&visit.pickup.gateway.store, &visit.cookies).await;
    if let Err(error) = ended {
        return page::failure(&visit.reader, &error.into());
    }
    let mut response = note(&visit, StatusCode::OK, visit.reader.texts.read.left, &html! {});
    let cookie = sessions::cookie(None, &visit.root(), visit.pickup.is_https());
    if let Ok(cookie) = HeaderValue::try_from(cookie) {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    response
}

/// Why there is no mail to show.
pub(super) enum Closed {
    /// The browser has no session.
    Stranger,
    Mail(Unopened),
}

impl<E: Into<anyhow::Error>> From<E> for Closed {
    fn from(error: E) -> Self {
        Self::Mail(Unopened::Other(error.into()))
    }
}

pub(super) fn answer(visit: &Visit, result: Result<Response, Closed>) -> Response {
    let faults = &visit.reader.texts.faults;
    match result {
        Ok(response) => response,
        Err(Closed::Stranger) => {
            let code = &visit.reader.texts.code;
            let form = html! { form method="post" action=(visit.path("/code")) { button { (code.send) } } };
            note(visit, StatusCode::FORBIDDEN, faults.identify, &form)
        }
        Err(Closed::Mail(Unopened::Gone)) => no_mail(&visit.reader),
        Err(Closed::Mail(Unopened::Fraud)) => {
            tracing::warn!(
                exchange = visit.delivery.exchange,
                "a sender locked something else than it signed"
            );
            note(visit, StatusCode::OK, faults.fraud, &fraud::keep(visit))
        }
        Err(Closed::Mail(Unopened::Other(error))) => page::failure(&visit.reader, &error),
    }
}

/// A page that says one thing.
fn note(visit: &Visit, status: StatusCode, [title, text]: [&str; 2], more: &Markup) -> Response {
    let facts =
        [("sender", visit.delivery.sender.as_str()), ("recipient", visit.delivery.recipient.as_str())];
    let content = html! { h1 { (title) } p { (fill(text, &facts)) } (more) };
    page::page(visit, status, title, "", &content)
}

/// The opened mail, for whoever has typed a code.
pub(super) async fn open(visit: &Visit) -> Result<Spool, Closed> {
    if visit.standing().await? != Standing::Accepted || !visit.has_session().await? {
        return Err(Closed::Stranger);
    }
    recipient::open(&visit.pickup, &visit.delivery).await.map_err(Closed::Mail)
}

/// Applies `work` to the structure of the opened mail, on a thread that may block. None if the mail can't be shown.
async fn with_outline<T: Send + 'static>(
    visit: &Visit,
    work: impl FnOnce(Outline) -> T + Send + 'static,
) -> Result<Option<T>, Closed> {
    let (mail, texts) = (open(visit).await?, visit.reader.texts);
    Ok(spawn_blocking(move || Outline::read(mail, texts).map(|outline| outline.map(work))).await??)
}

async fn whole_page(visit: &Visit) -> Result<Response, Closed> {
    let texts = visit.reader.texts;
    let Some((rendered, outline)) = with_outline(visit, |outline| (outline.page(texts), outline)).await?
    else {
        let content =
            html! { h1 { (texts.read.no_subject) } p.note { (texts.read.unreadable) } (keep(visit)) };
        return Ok(page::page(visit, StatusCode::OK, texts.read.no_subject, "/mail", &content));
    };
    let subject = &outline.heading.subject;
    let subject = if subject.is_empty() { texts.read.no_subject } else { subject };
    let content = html! {
        h1 dir=[(!subject.is_ascii()).then_some("auto")] { (subject) }
        (outline.heading.render(texts))
        (omissions(visit, &rendered))
        @for event in &outline.events { (event.render(texts)) }
        (body(visit, &outline, &rendered))
        (files(visit, &outline.files, &rendered))
        (keep(visit))
    };
    Ok(page::page(visit, StatusCode::OK, subject, "/mail", &content))
}

fn body(visit: &Visit, outline: &Outline, rendered: &Rendered) -> Markup {
    let (texts, address) = (&visit.reader.texts.read, visit.path("/mail/text"));
    // Then there may be text that the page could not get at.
    let is_closed =
        [Omission::Encrypted, Omission::Wrapper].iter().any(|kind| rendered.omissions.contains(kind));
    match &rendered.body {
        Text::Empty => html! { @if outline.events.is_empty() && !is_closed { p.soft { (texts.empty) } } },
        Text::Framed => html! {
            iframe src=(address) title=(texts.text) sandbox="allow-popups allow-popups-to-escape-sandbox" {}
            p.soft { a href=(address) target="_blank" { (texts.alone) } }
            @if !rendered.links.is_empty() { p.soft { (texts.links) " " (rendered.links.join(", ")) } }
        },
        Text::Inline(text) => html! { div.text { (text) } },
    }
}

/// What the page leaves out, with the download that has it all.
fn omissions(visit: &Visit, rendered: &Rendered) -> Markup {
    let texts = &visit.reader.texts.read;
    let text = |omission: &Omission| match omission {
        Omission::Encrypted => texts.encrypted,
        Omission::Wrapper => texts.wrapper,
        Omission::Truncated => texts.cut,
        Omission::Styles => texts.styles,
        Omission::RemotePictures => texts.remote_pictures,
        Omission::Pictures => texts.pictures,
        Omission::Embedded => texts.embedded,
    };
    html! {
        @if !rendered.omissions.is_empty() {
            div.note {
                p { b { (texts.incomplete) } }
                ul { @for omission in &rendered.omissions { li { (text(omission)) } } }
                p { a href=(visit.path("/mail/whole")) download { (texts.whole) } }
            }
        }
    }
}

fn files(visit: &Visit, files: &[Attachment], rendered: &Rendered) -> Markup {
    let texts = &visit.reader.texts.read;
    let (mut attachments, mut pictures, mut sources) = (Vec::new(), Vec::new(), Vec::new());
    for (index, file) in files.iter().enumerate() {
        let address = visit.path(&format!("/mail/files/{}", index + 1));
        let link = html! { a href=(address) download=(file.name) dir="auto" { (file.name) } };
        if file.role == Role::Source {
            sources.push(link);
        } else if rendered.is_in_text(file) {
            // A style sheet can hide a picture, so those in the text are offered too.
            pictures.push(link);
        } else {
            attachments.push(html! { (link) span.soft { (page::size(file.size(), visit.reader.language)) } });
        }
    }
    html! {
        @if !attachments.is_empty() {
            h2 { (texts.files) }
            ul.files { @for attachment in attachments { li { (attachment) } } }
        }
        @for (label, links) in [(texts.text_pictures, pictures), (texts.sources, sources)] {
            @if !links.is_empty() {
                p.soft {
                    (label)
                    @for (index, link) in links.iter().enumerate() { (if index > 0 { ", " } else { " " }) (link) }
                }
            }
        }
    }
}

/// What can be done with the mail.
fn keep(visit: &Visit) -> Markup {
    let texts = &visit.reader.texts.read;
    html! {
        h2 { (texts.keep) }
        form method="post" action=(visit.path("/deliver")) {
            button { (texts.deliver) }
            p.soft { (fill(texts.deliver_help, &[("recipient", visit.delivery.recipient.as_str())])) }
        }
        a.button.second href=(visit.path("/mail/whole")) download { (texts.whole) }
        p.soft { (texts.whole_help) }
        form method="post" action=(visit.path("/leave")) {
            button.second { (texts.leave) }
            p.soft { (texts.leave_help) }
        }
    }
}

async fn framed(visit: &Visit) -> Result<Response, Closed> {
    let texts = visit.reader.texts;
    Ok(match with_outline(visit, |outline| outline.frame(texts)).await? {
        Some(document) => page::text(&visit.reader, texts.read.text, &document),
        None => no_mail(&visit.reader),
    })
}

async fn mail_file(visit: &Visit) -> Result<Response, Closed> {
    let mut mail = open(visit).await?;
    let read = spawn_blocking(move || {
        let mut header = Vec::new();
        mail.by_ref().take(MAX_HEADER).read_to_end(&mut header)?;
        mail.rewind()?;
        Ok::<_, std::io::Error>((mail, mime::subject(&header)))
    });
    let (mail, subject) = read.await??;
    let name = format!("{}.eml", names::safe(&subject).as_deref().unwrap_or("mail"));
    let size = mail.size()?;
    let mut response = download(&name, "message/rfc822", mail)?;
    response.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(size));
    Ok(response)
}

async fn attachment(visit: &Visit, number: &str) -> Result<Response, Closed> {
    let files = with_outline(visit, |outline| outline.files).await?.unwrap_or_default();
    let index = number.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
    let Some(file) = index.and_then(|index| files.get(index)) else { return Ok(no_mail(&visit.reader)) };
    Ok(download(&file.name, &file.media_type, file.read())?)
}

async fn send(visit: &Visit) -> Result<Response, Closed> {
    let (mail, texts) = (open(visit).await?, &visit.reader.texts.read);
    let (status, message) = match visit
        .pickup
        .outside
        .send(visit.opened_mail_route().await?, &visit.delivery.recipient, mail)
        .await
    {
        Ok(()) => (StatusCode::OK, texts.delivered),
        Err(error) => {
            tracing::warn!(%error, "an opened mail could not be sent to its recipient's mailbox");
            (StatusCode::SERVICE_UNAVAILABLE, texts.undelivered)
        }
    };
    let back = html! { a.button href=(visit.path("/mail")) { (texts.to_mail) } };
    Ok(note(visit, status, message, &back))
}

/// A file to be saved, sent as it is read.
pub(super) fn download(
    name: &str,
    media_type: &str,
    file: impl Read + Send + 'static,
) -> anyhow::Result<Response> {
    let pieces = stream::try_unfold(file, |mut file| async move {
        // A thread reads one piece, and waits for no browser.
        let read = spawn_blocking(move || {
            let mut piece = Vec::with_capacity(PIECE);
            file.by_ref().take(PIECE as u64).read_to_end(&mut piece)?;
            Ok::<_, std::io::Error>((!piece.is_empty()).then(|| (Bytes::from(piece), file)))
        });
        read.await.map_err(std::io::Error::other)?
    });
    let mut response = Response::new(Body::from_stream(pieces));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::try_from(media_type)?);
    headers.insert(CONTENT_DISPOSITION, HeaderValue::try_from(names::disposition(name))?);
    // Whatever a browser does with it, it does nothing here.
    headers.insert("content-security-policy", HeaderValue::from_static("default-src 'none'; sandbox"));
    Ok(response)
}
