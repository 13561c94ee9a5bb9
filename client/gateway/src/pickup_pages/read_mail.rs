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

use super::mail_viewer::render::{Body as Text, RenderedMail};
use super::mail_viewer::{Attachment, AttachmentRole, MailStructure, OmittedContent, attachment_names};
use super::request_context::{MailPageContext, no_mail};
use super::sign_receipt_or_refusal::{self, DecryptMailError};
use super::{delivery_certificate, fraud_evidence, layout, sessions};
use crate::mime;

/// How much of a file is sent in one go.
const PIECE: usize = 64 << 10;
/// How far into a mail its subject is looked for, to name the download.
const MAX_HEADER: u64 = 256 << 10;

/// `GET /m/LINK/mail`: the mail on a page.
pub(super) async fn show(visit: MailPageContext) -> Response {
    answer(&visit, Box::pin(whole_page(&visit)).await)
}

/// `GET /m/LINK/mail/text`: the mail's HTML text, for the page's frame.
pub(super) async fn text(visit: MailPageContext) -> Response {
    answer(&visit, Box::pin(framed(&visit)).await)
}

/// `GET /m/LINK/mail/whole`: the mail as a file.
pub(super) async fn whole(visit: MailPageContext) -> Response {
    answer(&visit, Box::pin(mail_file(&visit)).await)
}

/// `GET /m/LINK/mail/files/NUMBER`: an attachment, counted from 1.
pub(super) async fn file(visit: MailPageContext, Path((_, number)): Path<(String, String)>) -> Response {
    answer(&visit, Box::pin(attachment(&visit, &number)).await)
}

/// `POST /m/LINK/deliver`: sends the mail to the recipient's mailbox.
pub(super) async fn deliver(visit: MailPageContext) -> Response {
    answer(&visit, Box::pin(send(&visit)).await)
}

/// `POST /m/LINK/leave`: ends this browser's session.
pub(super) async fn leave(visit: MailPageContext) -> Response {
    let ended = sessions::end(&visit.pickup.gateway.store, &visit.cookies).await;
    if let Err(error) = ended {
        return layout::failure(&visit.reader, &error.into());
    }
    let mut response = note(&visit, StatusCode::OK, "read-left", &html! {});
    let cookie = sessions::cookie(None, &visit.root(), visit.pickup.is_https());
    if let Ok(cookie) = HeaderValue::try_from(cookie) {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    response
}

/// Why there is no mail to show.
pub(super) enum ReadError {
    /// The browser has no session.
    Stranger,
    Mail(DecryptMailError),
}

impl<E: Into<anyhow::Error>> From<E> for ReadError {
    fn from(error: E) -> Self {
        Self::Mail(DecryptMailError::Other(error.into()))
    }
}

pub(super) fn answer(visit: &MailPageContext, result: Result<Response, ReadError>) -> Response {
    match result {
        Ok(response) => response,
        Err(ReadError::Stranger) => {
            let form = html! { form method="post" action=(visit.path("/code")) { button { (visit.say("code-send")) } } };
            note(visit, StatusCode::FORBIDDEN, "fault-identify", &form)
        }
        Err(ReadError::Mail(DecryptMailError::Gone)) => no_mail(&visit.reader),
        Err(ReadError::Mail(DecryptMailError::Fraud)) => {
            tracing::warn!(
                exchange = visit.delivery.exchange,
                "sender fraud: the decrypted content differs from what the sender signed"
            );
            note(visit, StatusCode::OK, "fault-fraud", &fraud_evidence::keep(visit))
        }
        Err(ReadError::Mail(DecryptMailError::Other(error))) => layout::failure(&visit.reader, &error),
    }
}

/// A page with a single message.
pub(super) fn note(visit: &MailPageContext, status: StatusCode, id: &str, more: &Markup) -> Response {
    let title = visit.say(&format!("{id}-title"));
    layout::page(visit, status, &title, "", &html! { h1 { (title) } p { (visit.say(id)) } (more) })
}

/// The decrypted mail, if the browser has a session.
pub(super) async fn open(visit: &MailPageContext) -> Result<Spool, ReadError> {
    if !visit.may_read().await? {
        return Err(ReadError::Stranger);
    }
    sign_receipt_or_refusal::open(&visit.pickup, &visit.delivery).await.map_err(ReadError::Mail)
}

/// Applies `work` to the structure of the opened mail, on a thread that may block. None if the mail can't be shown.
async fn with_outline<T: Send + 'static>(
    visit: &MailPageContext,
    work: impl FnOnce(MailStructure) -> T + Send + 'static,
) -> Result<Option<T>, ReadError> {
    let (mail, texts) = (open(visit).await?, visit.reader.texts.clone());
    Ok(spawn_blocking(move || MailStructure::read(mail, &texts).map(|outline| outline.map(work))).await??)
}

async fn whole_page(visit: &MailPageContext) -> Result<Response, ReadError> {
    let (texts, moved, no_subject) =
        (&visit.reader.texts, visit.reader.texts.clone(), visit.say("read-no-subject"));
    let Some((rendered, outline)) =
        with_outline(visit, move |outline| (outline.page(&moved), outline)).await?
    else {
        let content = html! { h1 { (&no_subject) } p.note { (visit.say("read-unreadable")) } (keep(visit)) };
        return Ok(layout::page(visit, StatusCode::OK, &no_subject, "/mail", &content));
    };
    let subject = &outline.heading.subject;
    let subject = if subject.is_empty() { &no_subject } else { subject };
    let content = html! {
        h1 dir=[(!subject.is_ascii()).then_some("auto")] { (subject) }
        (outline.heading.render(texts))
        (omissions(visit, &rendered))
        @for event in &outline.events { (event.render(texts)) }
        (body(visit, &outline, &rendered))
        (files(visit, &outline.files, &rendered))
        (keep(visit))
    };
    Ok(layout::page(visit, StatusCode::OK, subject, "/mail", &content))
}

fn body(visit: &MailPageContext, outline: &MailStructure, rendered: &RenderedMail) -> Markup {
    let address = visit.path("/mail/text");
    // Then there may be text that the page could not get at.
    let is_closed = [OmittedContent::Encrypted, OmittedContent::Wrapper]
        .iter()
        .any(|kind| rendered.omissions.contains(kind));
    match &rendered.body {
        Text::Empty => {
            html! { @if outline.events.is_empty() && !is_closed { p.soft { (visit.say("read-empty")) } } }
        }
        Text::Framed => html! {
            iframe src=(address) title=(visit.say("read-text")) sandbox="allow-popups allow-popups-to-escape-sandbox" {}
            p.soft { a href=(address) target="_blank" { (visit.say("read-alone")) } }
            @if !rendered.links.is_empty() { p.soft { (visit.say("read-links")) " " (rendered.links.join(", ")) } }
        },
        Text::Inline(text) => html! { div.text { (text) } },
    }
}

/// What the page leaves out, with the download that has it all.
fn omissions(visit: &MailPageContext, rendered: &RenderedMail) -> Markup {
    let text = |omission: &OmittedContent| match omission {
        OmittedContent::Encrypted => visit.say("read-encrypted"),
        OmittedContent::Wrapper => visit.say("read-wrapper"),
        OmittedContent::Truncated => visit.say("read-cut"),
        OmittedContent::Styles => visit.say("read-styles"),
        OmittedContent::RemotePictures => visit.say("read-remote-pictures"),
        OmittedContent::Pictures => visit.say("read-pictures"),
        OmittedContent::Embedded => visit.say("read-embedded"),
    };
    html! {
        @if !rendered.omissions.is_empty() {
            div.note {
                p { b { (visit.say("read-incomplete")) } }
                ul { @for omission in &rendered.omissions { li { (text(omission)) } } }
                p { a href=(visit.path("/mail/whole")) download { (visit.say("read-whole")) } }
            }
        }
    }
}

fn files(visit: &MailPageContext, files: &[Attachment], rendered: &RenderedMail) -> Markup {
    let (mut attachments, mut pictures, mut sources) = (Vec::new(), Vec::new(), Vec::new());
    for (index, file) in files.iter().enumerate() {
        let address = visit.path(&format!("/mail/files/{}", index + 1));
        let link = html! { a href=(address) download=(file.name) dir="auto" { (file.name) } };
        if file.role == AttachmentRole::Source {
            sources.push(link);
        } else if rendered.is_in_text(file) {
            // A style sheet can hide a picture, so those in the text are offered too.
            pictures.push(link);
        } else {
            attachments.push(html! { (link) span.soft { (layout::size(file.size(), &visit.reader.texts)) } });
        }
    }
    html! {
        @if !attachments.is_empty() {
            h2 { (visit.say("read-files")) }
            ul.files { @for attachment in attachments { li { (attachment) } } }
        }
        @for (label, links) in [(visit.say("read-text-pictures"), pictures), (visit.say("read-sources"), sources)] {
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
fn keep(visit: &MailPageContext) -> Markup {
    html! {
        h2 { (visit.say("read-keep")) }
        form method="post" action=(visit.path("/deliver")) {
            button { (visit.say("read-deliver")) }
            p.soft { (visit.say("read-deliver-help")) }
        }
        a.button.second href=(visit.path("/mail/whole")) download { (visit.say("read-whole")) }
        p.soft { (visit.say("read-whole-help")) }
        (delivery_certificate::link(visit))
        form method="post" action=(visit.path("/leave")) {
            button.second { (visit.say("read-leave")) }
            p.soft { (visit.say("read-leave-help")) }
        }
    }
}

async fn framed(visit: &MailPageContext) -> Result<Response, ReadError> {
    let texts = visit.reader.texts.clone();
    Ok(match with_outline(visit, move |outline| outline.frame(&texts)).await? {
        Some(document) => layout::text(&visit.reader, &visit.say("read-text"), &document),
        None => no_mail(&visit.reader),
    })
}

async fn mail_file(visit: &MailPageContext) -> Result<Response, ReadError> {
    let mut mail = open(visit).await?;
    let read = spawn_blocking(move || {
        let mut header = Vec::new();
        mail.by_ref().take(MAX_HEADER).read_to_end(&mut header)?;
        mail.rewind()?;
        Ok::<_, std::io::Error>((mail, mime::subject(&header)))
    });
    let (mail, subject) = read.await??;
    let name = format!("{}.eml", attachment_names::safe(&subject).as_deref().unwrap_or("mail"));
    let size = mail.size()?;
    let mut response = download(&name, "message/rfc822", mail)?;
    response.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(size));
    Ok(response)
}

async fn attachment(visit: &MailPageContext, number: &str) -> Result<Response, ReadError> {
    let files = with_outline(visit, |outline| outline.files).await?.unwrap_or_default();
    let index = number.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
    let Some(file) = index.and_then(|index| files.get(index)) else { return Ok(no_mail(&visit.reader)) };
    Ok(download(&file.name, &file.media_type, file.read())?)
}

async fn send(visit: &MailPageContext) -> Result<Response, ReadError> {
    let mail = open(visit).await?;
    let (status, message) = match visit
        .pickup
        .outside
        .send(visit.opened_mail_route(), &visit.delivery.recipient, mail)
        .await
    {
        Ok(()) => (StatusCode::OK, "read-delivered"),
        Err(error) => {
            tracing::warn!(%error, "an accepted and decrypted mail could not be sent to its recipient's mailbox");
            (StatusCode::SERVICE_UNAVAILABLE, "read-undelivered")
        }
    };
    let back = html! { a.button href=(visit.path("/mail")) { (visit.say("read-to-mail")) } };
    Ok(note(visit, status, message, &back))
}

/// A response that streams a file as a download.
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
    headers.insert(CONTENT_DISPOSITION, HeaderValue::try_from(attachment_names::disposition(name))?);
    // Whatever a browser does with it, it does nothing here.
    headers.insert("content-security-policy", HeaderValue::from_static("default-src 'none'; sandbox"));
    Ok(response)
}
