//! The opened mail: read on the page, downloaded, or delivered to the recipient's mailbox.

use std::cell::RefCell;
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

use super::opened::html::{harmless, linked};
use super::opened::{Attachment, Outline, Text, names};
use super::recipient::{self, Unopened};
use super::texts::fill;
use super::visit::{Standing, Visit, no_mail};
use super::{fraud, page, sessions};

/// How much of a file is sent in one go.
const PIECE: usize = 64 << 10;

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

/// The opened mail with its structure; none if it has none that can be shown.
async fn outline(visit: &Visit) -> Result<(Spool, Option<Outline>), Closed> {
    let (mut mail, texts) = (open(visit).await?, visit.reader.texts);
    let read = spawn_blocking(move || {
        let outline = Outline::read(&mut mail, texts)?;
        mail.rewind()?;
        Ok::<_, std::io::Error>((mail, outline))
    });
    Ok(read.await??)
}

async fn whole_page(visit: &Visit) -> Result<Response, Closed> {
    let (texts, (_, outline)) = (visit.reader.texts, outline(visit).await?);
    let Some(outline) = outline else {
        let content =
            html! { h1 { (texts.read.no_subject) } p.note { (texts.read.unreadable) } (keep(visit)) };
        return Ok(page::page(visit, StatusCode::OK, texts.read.no_subject, "/mail", &content));
    };
    let subject = if outline.subject.trim().is_empty() { texts.read.no_subject } else { &outline.subject };
    let people = [(texts.from, &outline.from), (texts.to, &outline.to), (texts.copy, &outline.copy)];
    let content = html! {
        h1 { (subject) }
        dl {
            @for (name, people) in people {
                @if !people.is_empty() { dt { (name) } dd { (people) } }
            }
            @if let Some(sent) = outline.sent { dt { (texts.sent) } dd { (texts.date(sent)) } }
        }
        (body(visit, &outline))
        (files(visit, &outline.files))
        (keep(visit))
    };
    Ok(page::page(visit, StatusCode::OK, subject, "/mail", &content))
}

fn body(visit: &Visit, outline: &Outline) -> Markup {
    let (texts, address) = (&visit.reader.texts.read, visit.path("/mail/text"));
    let is_empty =
        outline.text.iter().all(|text| matches!(text, Text::Plain(plain) if plain.trim().is_empty()));
    html! {
        @if is_empty {
            p.soft { (texts.empty) }
        } @else if outline.is_html() {
            iframe src=(address) title=(texts.text) sandbox="allow-popups allow-popups-to-escape-sandbox" {}
            p.soft { (texts.pictures) " " a href=(address) target="_blank" { (texts.alone) } }
        } @else {
            div.plain {
                @for text in &outline.text {
                    @if let Text::Plain(plain) = text { (linked(plain)) }
                }
            }
        }
        @if outline.is_cut { p.note { (texts.cut) } }
    }
}

fn files(visit: &Visit, files: &[Attachment]) -> Markup {
    let listed = || files.iter().enumerate().filter(|(_, file)| !file.is_in_text);
    html! {
        @if listed().next().is_some() {
            h2 { (visit.reader.texts.read.files) }
            ul.files {
                @for (index, file) in listed() {
                    li {
                        a href=(visit.path(&format!("/mail/files/{}", index + 1))) download=(file.name) { (file.name) }
                        span.soft { (page::size(file.size(), visit.reader.language)) }
                    }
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
    let (mail, outline) = outline(visit).await?;
    let Some(outline) = outline else { return Ok(no_mail(&visit.reader)) };
    let title = visit.reader.texts.read.text;
    let cleaned = spawn_blocking(move || {
        let mail = RefCell::new(mail);
        harmless(&outline.text, |id| outline.picture(id, &mut *mail.borrow_mut()))
    });
    Ok(page::text(&visit.reader, title, &cleaned.await?))
}

async fn mail_file(visit: &Visit) -> Result<Response, Closed> {
    let (mail, outline) = outline(visit).await?;
    let subject = outline.and_then(|outline| names::safe(&outline.subject));
    let name = format!("{}.eml", subject.as_deref().unwrap_or("mail"));
    let size = mail.size()?;
    let mut response = download(&name, "message/rfc822", mail)?;
    response.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(size));
    Ok(response)
}

async fn attachment(visit: &Visit, number: &str) -> Result<Response, Closed> {
    let (mail, outline) = outline(visit).await?;
    let index = number.parse::<usize>().ok().and_then(|number| number.checked_sub(1));
    let files = outline.map(|outline| outline.files).unwrap_or_default();
    let Some(file) = index.and_then(|index| files.get(index)) else { return Ok(no_mail(&visit.reader)) };
    Ok(download(&file.name, &file.media_type, file.read(mail)?)?)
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
