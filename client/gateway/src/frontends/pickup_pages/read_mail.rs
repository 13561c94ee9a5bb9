//! The opened mail: read on the page, downloaded, or delivered to the recipient's mailbox.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::{HeaderValue, SET_COOKIE};
use axum::response::Response;
use fairpost::Timestamp;
use fairpost::spool::Spool;
use fairpost_mime::mail_viewer::render::{Body as Text, RenderedMail};
use fairpost_mime::mail_viewer::{
    Attachment, AttachmentRole, MailStructure, OmittedContent, attachment_names,
};
use fairpost_mime::mime;
use maud::{Markup, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::task::spawn_blocking;

use super::mail_access::{ReadError, answer, open, sealed_file};
use super::opened_mails::OpenedMail;
use super::parts::{self, note, sealed_link};
use super::request_context::{MailPageContext, no_mail};
use super::{delivery_certificate, layout, sessions, sign_receipt_or_refusal};
use crate::frontends::http_transfer::Download;
use crate::frontends::pages;
use crate::model::{Task, TimelineEventKind, reference};

/// How far into a mail its subject is looked for, to name the download.
const MAX_HEADER: u64 = 256 << 10;
/// How long the page waits for the time of the acceptance.
const TIME_PATIENCE: Duration = Duration::from_secs(3);
/// An address may have `?` and `&`, which would add fields to a `mailto` link (RFC 6068 §2).
const MAILTO: &AsciiSet = &NON_ALPHANUMERIC.remove(b'@').remove(b'.').remove(b'-').remove(b'_');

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

/// `GET /m/LINK/sealed`: the sealed mail, which an invitation with only a link lacks.
pub(super) async fn sealed(visit: MailPageContext) -> Response {
    answer(&visit, Box::pin(sealed_file(&visit)).await)
}

/// `POST /m/LINK/deliver`: sends the mail to the recipient's mailbox.
pub(super) async fn deliver(visit: MailPageContext) -> Response {
    answer(&visit, Box::pin(send(&visit)).await)
}

/// `POST /m/LINK/leave`: ends this browser's session.
pub(super) async fn leave(visit: MailPageContext) -> Response {
    if visit.may_read().await.unwrap_or(false) {
        visit.pickup.opened.close(&visit.delivery.exchange);
    }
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

/// A failure must not stand alone on the sender's certificate once the recipient has got the mail.
async fn record_display(visit: &MailPageContext) -> crate::storage::store::Result<()> {
    let (store, exchange) = (&visit.pickup.gateway.store, &visit.delivery.exchange);
    store.mark_shown(exchange).await?;
    if store.has_display_failed(exchange).await? {
        store.record(exchange, TimelineEventKind::Displayed, "").await?;
        if let Some(mail) = &visit.mail {
            store.hurry(&Task::reissue(&mail.id)).await?;
        }
    }
    Ok(())
}

/// Applies `work` to the structure of the opened mail, on a thread that may block. None if the mail can't be shown.
async fn with_outline<T: Send + 'static>(
    mail: Arc<OpenedMail>,
    work: impl FnOnce(&MailStructure) -> T + Send + 'static,
) -> Result<Option<T>, ReadError> {
    Ok(spawn_blocking(move || mail.structure.as_ref().map(work)).await?)
}

async fn whole_page(visit: &MailPageContext) -> Result<Response, ReadError> {
    let (texts, moved, no_subject) =
        (&visit.reader.texts, visit.reader.texts.clone(), visit.say("read-no-subject"));
    let mail = open(visit).await?;
    let rendered = with_outline(mail.clone(), move |outline| outline.page(&moved)).await?;
    if let Err(error) = record_display(visit).await {
        tracing::warn!(%error, "cannot record that an accepted mail was shown");
    }
    let accepted = Box::pin(acceptance_time(visit, &mail)).await;
    let below = html! { (receipt(visit, accepted)) .choices { (keep(visit, &mail)) } };
    let (Some(rendered), Some(outline)) = (rendered, &mail.structure) else {
        let content = html! { h1 { (&no_subject) } p.note { (visit.say("read-unreadable")) } (below) };
        return Ok(parts::page(visit, StatusCode::OK, &no_subject, "/mail", &content));
    };
    let subject = &outline.heading.subject;
    let subject = if subject.is_empty() { &no_subject } else { subject };
    let content = html! {
        h1 dir=[(!subject.is_ascii()).then_some("auto")] { (subject) }
        (outline.heading.render(texts))
        (omissions(visit, &rendered))
        @for event in &outline.events { (event.render(texts)) }
        (body(visit, outline, &rendered))
        (files(visit, &outline.files, &rendered))
        (below)
    };
    Ok(parts::page(visit, StatusCode::OK, subject, "/mail", &content))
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
            attachments.push(html! { (link) span.soft { (pages::size(file.size(), &visit.reader.texts)) } });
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

/// The time that the certificate has. The cluster is asked if the queue has not recorded it, as right after accepting.
async fn acceptance_time(visit: &MailPageContext, opened: &OpenedMail) -> Option<Timestamp> {
    let mail = visit.pickup.gateway.store.mail_by_exchange(&visit.delivery.exchange).await.ok()?;
    let recorded = mail.and_then(|mail| mail.decided);
    // Asking reads the whole sealed mail.
    if recorded.is_some() || !can_be_mailed(visit, opened) {
        return recorded;
    }
    let proof = Box::pin(sign_receipt_or_refusal::prove(&visit.pickup, &visit.delivery));
    Some(tokio::time::timeout(TIME_PATIENCE, proof).await.ok()?.ok()?.certificate.leaf().time)
}

/// Since when the mail counts as accepted, and how to answer it.
fn receipt(visit: &MailPageContext, accepted: Option<Timestamp>) -> Markup {
    let texts = &visit.reader.texts;
    let address = visit.delivery.reply_address(visit.mail.as_ref());
    html! {
        h2 { (visit.say("look-accepted")) }
        dl {
            dt { (texts.get("outcome-accepted")) }
            dd { (accepted.map_or_else(|| texts.get("read-time-later"), |time| texts.date(time))) }
            dt { (texts.get("label-number")) } dd { (reference::number(&visit.delivery.exchange)) }
        }
        p {
            a href={ "mailto:" (utf8_percent_encode(address, MAILTO)) } { (texts.get("read-reply")) } br;
            span.soft { (texts.format("answer-reply", &[("address", address)])) }
        }
    }
}

/// What can be done with the mail.
fn keep(visit: &MailPageContext, mail: &OpenedMail) -> Markup {
    let (config, texts) = (&visit.pickup.gateway.config, &visit.reader.texts);
    let until = texts.last_whole_day(visit.now, config.readable_until(&visit.delivery, visit.mail.as_ref()));
    html! {
        h2 { (visit.say("read-keep")) }
        p { (texts.format("inform-readable-until", &[("time", &until)])) }
        @if can_be_mailed(visit, mail) {
            form method="post" action=(visit.path("/deliver")) {
                button { (visit.say("read-deliver")) }
                p.soft { (visit.say("read-deliver-help")) }
            }
        }
        a.button.second href=(visit.path("/mail/whole")) download { (visit.say("read-whole")) }
        p.soft { (visit.say("read-whole-help")) }
        (delivery_certificate::link(visit))
        @if !can_be_mailed(visit, mail) { (sealed_link(visit)) }
        form method="post" action=(visit.path("/leave")) {
            button.second { (visit.say("read-leave")) }
            p.soft { (visit.say("read-leave-help")) }
        }
    }
}

/// Another provider's mail has come by SMTP, and so can leave by it.
fn can_be_mailed(visit: &MailPageContext, mail: &OpenedMail) -> bool {
    visit.mail.is_none() || mail.content.len() <= visit.pickup.gateway.config.max_bytes_by_mail()
}

async fn framed(visit: &MailPageContext) -> Result<Response, ReadError> {
    let texts = visit.reader.texts.clone();
    Ok(match with_outline(open(visit).await?, move |outline| outline.frame(&texts)).await? {
        Some(document) => layout::text(&visit.reader, &visit.say("read-text"), &document),
        None => no_mail(&visit.reader),
    })
}

async fn mail_file(visit: &MailPageContext) -> Result<Response, ReadError> {
    let mail = open(visit).await?.content.clone();
    if let Err(error) = record_display(visit).await {
        tracing::warn!(%error, "cannot record that an accepted mail was downloaded");
    }
    let (header, mail) = spawn_blocking(move || (mail.head(MAX_HEADER), mail)).await?;
    let name =
        format!("{}.eml", attachment_names::safe(&mime::subject(&header?)).as_deref().unwrap_or("mail"));
    let download = Download {
        name: &name,
        media_type: "message/rfc822",
        size: mail.len(),
        version: &visit.delivery.exchange,
    };
    Ok(download.respond(&visit.headers, move |start| Ok(mail.slice(start..u64::MAX))).await?)
}

async fn attachment(visit: &MailPageContext, number: &str) -> Result<Response, ReadError> {
    let (mail, index) =
        (open(visit).await?, number.parse::<usize>().ok().and_then(|number| number.checked_sub(1)));
    let Some(file) = index.and_then(|index| mail.structure.as_ref()?.files.get(index)) else {
        return Ok(no_mail(&visit.reader));
    };
    let content = file.clone();
    let (size, content) =
        spawn_blocking(move || content.index().map(|index| index.size).map(|size| (size, content))).await??;
    let version = format!("{}-{number}-{size}", visit.delivery.exchange);
    let download = Download { name: &file.name, media_type: &file.media_type, size, version: &version };
    Ok(download.respond(&visit.headers, move |start| content.read_from(start)).await?)
}

async fn send(visit: &MailPageContext) -> Result<Response, ReadError> {
    let mail = open(visit).await?;
    if !can_be_mailed(visit, &mail) {
        return Ok(parts::go(visit, "/mail"));
    }
    let mail = spawn_blocking(move || Spool::of(mail.content.clone())).await??;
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
