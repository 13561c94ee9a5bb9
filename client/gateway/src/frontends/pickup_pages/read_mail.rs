//! The opened mail: read on the page, downloaded, or delivered to the recipient's mailbox.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::{HeaderValue, SET_COOKIE};
use axum::response::Response;
use fairpost::{Spool, Timestamp};
use fairpost_mime::mail_viewer::render::RenderedMail;
use fairpost_mime::mail_viewer::{
    Attachment, AttachmentRole, MailStructure, OmittedContent, attachment_names,
};
use fairpost_mime::mime;
use maud::{Html, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::task::spawn_blocking;

use super::mail_access::{ReadError, close, open, or_error_page, sealed_file};
use super::opened_mails::OpenedMail;
use super::parts::{self, notice_page, sealed_mail_link};
use super::request_context::{MailPageContext, no_mail_page};
use super::{delivery_certificate, layout, sessions};
use crate::delivery::answer::sign_receipt_or_refusal;
use crate::frontends::http_transfer::Download;
use crate::frontends::pages;
use crate::frontends::pages::browser_security::then_clear_cache;
use crate::model::{Task, TimelineEventKind, reference};

/// How far into a mail its subject is looked for, to name the download.
const MAX_HEADER_BYTES: u64 = 256 << 10;
/// How long the page waits for the time of the acceptance.
const ACCEPTANCE_TIME_TIMEOUT: Duration = Duration::from_secs(3);
/// An address may have `?` and `&`, which would add fields to a `mailto` link (RFC 6068 §2).
const MAILTO_ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'@').remove(b'.').remove(b'-').remove(b'_');

/// `GET /m/LINK/mail`: the mail on a page.
pub(super) async fn show(context: MailPageContext) -> Response {
    or_error_page(&context, Box::pin(mail_page(&context)).await)
}

/// `GET /m/LINK/mail/whole`: the mail as a file.
pub(super) async fn download_eml(context: MailPageContext) -> Response {
    or_error_page(&context, Box::pin(mail_file(&context)).await)
}

/// `GET /m/LINK/mail/files/NUMBER`: an attachment, counted from 1.
pub(super) async fn file(context: MailPageContext, Path((_, number)): Path<(String, String)>) -> Response {
    or_error_page(&context, Box::pin(attachment(&context, &number)).await)
}

/// `GET /m/LINK/sealed`: the sealed mail, which an invitation with only a link lacks.
pub(super) async fn download_sealed_mail(context: MailPageContext) -> Response {
    or_error_page(&context, Box::pin(sealed_file(&context)).await)
}

/// `POST /m/LINK/deliver`: sends the mail to the recipient's mailbox.
pub(super) async fn deliver(context: MailPageContext) -> Response {
    or_error_page(&context, Box::pin(send_to_mailbox(&context)).await)
}

/// `POST /m/LINK/leave`: closes the mail.
pub(super) async fn end_session(context: MailPageContext) -> Response {
    if let Err(error) = close(&context).await {
        return layout::internal_error_page(&context.presentation, &error);
    }
    let mut response = notice_page(&context, StatusCode::OK, "read-left", &html! {});
    let cookie = sessions::cookie(None, &context.root_path(), context.pickup.is_https());
    if let Ok(cookie) = HeaderValue::try_from(cookie) {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    then_clear_cache(response, &context.path("/clear-cache"))
}

/// Records that the mail was displayed. After a failed display, the sender's certificate is reissued, so that it does
/// not show only the failure.
async fn record_display(context: &MailPageContext) -> crate::storage::store::Result<()> {
    let (store, exchange) = (&context.pickup.gateway.store, &context.delivery.exchange);
    store.mark_shown(exchange).await?;
    if store.has_display_failed(exchange).await? {
        store.add_timeline_entry(exchange, TimelineEventKind::Displayed, "").await?;
        if let Some(mail) = &context.sent_mail {
            store.make_due_now(&Task::reissue(&mail.id)).await?;
        }
    }
    Ok(())
}

/// Applies `work` to the structure of the opened mail, on a thread that may block. None if the mail can't be shown.
async fn with_structure<T: Send + 'static>(
    mail: Arc<OpenedMail>,
    work: impl FnOnce(&MailStructure) -> T + Send + 'static,
) -> Result<Option<T>, ReadError> {
    Ok(spawn_blocking(move || mail.structure.as_ref().map(work)).await?)
}

async fn mail_page(context: &MailPageContext) -> Result<Response, ReadError> {
    let (texts, owned_texts, no_subject) = (
        &context.presentation.texts,
        context.presentation.texts.clone(),
        context.translate("read-no-subject"),
    );
    let mail = open(context).await?;
    let rendered = with_structure(mail.clone(), move |structure| structure.page(&owned_texts)).await?;
    if let Err(error) = record_display(context).await {
        tracing::warn!(%error, "cannot record that an accepted mail was shown");
    }
    let accepted_at = Box::pin(acceptance_time(context, &mail)).await;
    let footer =
        html! { (acceptance_section(context, accepted_at)) .choices { (mail_actions(context, &mail)) } };
    let (Some(rendered), Some(structure)) = (rendered, &mail.structure) else {
        let content =
            html! { h1 { (&no_subject) } p.note { (context.translate("read-unreadable")) } (footer) };
        return Ok(parts::page(context, StatusCode::OK, &no_subject, "/mail", &content));
    };
    let subject = &structure.heading.subject;
    let subject = if subject.is_empty() { &no_subject } else { subject };
    let content = html! {
        h1 dir=[(!subject.is_ascii()).then_some("auto")] { (subject) }
        (structure.heading.render(texts))
        (omissions(context, &rendered))
        @for event in &structure.events { (event.render(texts)) }
        (body(context, structure, &rendered))
        (files(context, &structure.files, &rendered))
        (footer)
    };
    let page_url = format!("{}/mail", context.root_path());
    Ok(layout::letter_document(&context.presentation, subject, &page_url, &content))
}

fn body(context: &MailPageContext, structure: &MailStructure, rendered: &RenderedMail) -> Html {
    // Content that can't be opened may have text, so such a mail must not be called empty.
    let has_unopened_content = [OmittedContent::Encrypted, OmittedContent::Wrapper]
        .iter()
        .any(|kind| rendered.omissions.contains(kind));
    html! {
        @if let Some(body) = &rendered.body {
            (body)
        } @else if structure.events.is_empty() && !has_unopened_content {
            p.soft { (context.translate("read-empty")) }
        }
        @if !rendered.links.is_empty() {
            p.soft { (context.translate("read-links")) " " (rendered.links.join(", ")) }
        }
    }
}

/// What the page leaves out, with the download that has it all.
fn omissions(context: &MailPageContext, rendered: &RenderedMail) -> Html {
    let text = |omission: &OmittedContent| match omission {
        OmittedContent::Encrypted => context.translate("read-encrypted"),
        OmittedContent::Wrapper => context.translate("read-wrapper"),
        OmittedContent::Truncated => context.translate("read-cut"),
        OmittedContent::Styles => context.translate("read-styles"),
        OmittedContent::RemotePictures => context.translate("read-remote-pictures"),
        OmittedContent::Pictures => context.translate("read-pictures"),
        OmittedContent::Embedded => context.translate("read-embedded"),
    };
    html! {
        @if !rendered.omissions.is_empty() {
            div.note {
                p { b { (context.translate("read-incomplete")) } }
                ul { @for omission in &rendered.omissions { li { (text(omission)) } } }
                p { a href=(context.path("/mail/whole")) { (context.translate("read-whole")) } }
            }
        }
    }
}

fn files(context: &MailPageContext, files: &[Attachment], rendered: &RenderedMail) -> Html {
    let (mut attachments, mut pictures, mut sources) = (Vec::new(), Vec::new(), Vec::new());
    for (index, file) in files.iter().enumerate() {
        let url = context.path(&format!("/mail/files/{}", index + 1));
        // No `download` attribute: with it, a browser drops the page that says that the session has ended.
        let link = html! { a href=(url) dir="auto" { (file.name) } };
        if file.role == AttachmentRole::Source {
            sources.push(link);
        } else if rendered.is_in_text(file) {
            // A picture can be too small to read in the text, so it is offered too.
            pictures.push(link);
        } else {
            attachments.push(
                html! { (link) span.soft { (pages::format_size(file.size(), &context.presentation.texts)) } },
            );
        }
    }
    html! {
        @if !attachments.is_empty() {
            h2 { (context.translate("read-files")) }
            ul.files { @for attachment in attachments { li { (attachment) } } }
        }
        @for (label, links) in
            [(context.translate("read-text-pictures"), pictures), (context.translate("read-sources"), sources)] {
            @if !links.is_empty() {
                p.soft {
                    (label)
                    @for (index, link) in links.iter().enumerate() { (if index > 0 { ", " } else { " " }) (link) }
                }
            }
        }
    }
}

/// The acceptance time as on the delivery certificate. The cluster is asked if it is not stored yet, as right after
/// accepting.
async fn acceptance_time(context: &MailPageContext, opened_mail: &OpenedMail) -> Option<Timestamp> {
    let mail = context.pickup.gateway.store.mail_by_exchange(&context.delivery.exchange).await.ok()?;
    let decided_at = mail.and_then(|mail| mail.decided);
    // Asking the cluster for a proof reads the whole sealed mail, so it is skipped for a large one.
    if decided_at.is_some() || !can_be_mailed(context, opened_mail) {
        return decided_at;
    }
    let agent = context.pickup.agent();
    let proof = Box::pin(sign_receipt_or_refusal::prove(&agent, &context.delivery));
    Some(tokio::time::timeout(ACCEPTANCE_TIME_TIMEOUT, proof).await.ok()?.ok()?.certificate.leaf().time)
}

/// Since when the mail counts as accepted, and how to answer it.
fn acceptance_section(context: &MailPageContext, accepted_at: Option<Timestamp>) -> Html {
    let texts = &context.presentation.texts;
    let address = context.delivery.reply_address(context.sent_mail.as_ref());
    html! {
        h2 { (context.translate("look-accepted")) }
        dl {
            dt { (texts.get("outcome-accepted")) }
            dd { (accepted_at.map_or_else(|| texts.get("read-time-later"), |time| texts.date(time))) }
            dt { (texts.get("label-number")) } dd { (reference::mail_number(&context.delivery.exchange)) }
        }
        p {
            a href={ "mailto:" (utf8_percent_encode(address, MAILTO_ENCODED)) } { (texts.get("read-reply")) } br;
            span.soft { (texts.format("answer-reply", &[("address", address)])) }
        }
    }
}

/// The buttons that deliver or download the mail, and end the session.
fn mail_actions(context: &MailPageContext, mail: &OpenedMail) -> Html {
    let (config, texts) = (&context.pickup.gateway.config, &context.presentation.texts);
    let until = texts.last_whole_day(context.now, config.readable_until(context.files.custody()));
    html! {
        h2 { (context.translate("read-keep")) }
        p { (texts.format("inform-readable-until", &[("time", &until)])) }
        @if can_be_mailed(context, mail) {
            form method="post" action=(context.path("/deliver")) {
                button { (context.translate("read-deliver")) }
                p.soft { (context.translate("read-deliver-help")) }
            }
        }
        a.button.second href=(context.path("/mail/whole")) { (context.translate("read-whole")) }
        p.soft { (context.translate("read-whole-help")) }
        (delivery_certificate::link(context))
        @if !can_be_mailed(context, mail) { (sealed_mail_link(context)) }
        form method="post" action=(context.path("/leave")) {
            button.second { (context.translate("read-leave")) }
            p.soft { (context.translate("read-leave-help")) }
        }
    }
}

/// Whether the decrypted mail is small enough for SMTP. Another provider's mail counts as such, since it arrived by
/// SMTP.
fn can_be_mailed(context: &MailPageContext, mail: &OpenedMail) -> bool {
    let has_sender_here = context.sent_mail.is_some() || context.files.custody().has_removed_sender();
    !has_sender_here || mail.content.len() <= context.pickup.gateway.config.max_smtp_bytes()
}

async fn mail_file(context: &MailPageContext) -> Result<Response, ReadError> {
    let mail = open(context).await?.content.clone();
    if let Err(error) = record_display(context).await {
        tracing::warn!(%error, "cannot record that an accepted mail was downloaded");
    }
    let (header, mail) = spawn_blocking(move || (mail.head(MAX_HEADER_BYTES), mail)).await?;
    let name =
        format!("{}.eml", attachment_names::safe(&mime::subject(&header?)).as_deref().unwrap_or("mail"));
    let download = Download {
        name: &name,
        media_type: "message/rfc822",
        size: mail.len(),
        version: context.delivery.exchange.as_str(),
    };
    Ok(download.respond(&context.headers, move |start| Ok(mail.slice(start..u64::MAX))).await?)
}

async fn attachment(context: &MailPageContext, number: &str) -> Result<Response, ReadError> {
    let (mail, index) =
        (open(context).await?, number.parse::<usize>().ok().and_then(|number| number.checked_sub(1)));
    let Some(file) = index.and_then(|index| mail.structure.as_ref()?.files.get(index)) else {
        return Ok(no_mail_page(&context.presentation));
    };
    let content = file.clone();
    let (size, content) =
        spawn_blocking(move || content.index().map(|index| index.size).map(|size| (size, content))).await??;
    let version = format!("{}-{number}-{size}", context.delivery.exchange);
    let download = Download { name: &file.name, media_type: &file.media_type, size, version: &version };
    Ok(download.respond(&context.headers, move |start| content.read_from(start)).await?)
}

async fn send_to_mailbox(context: &MailPageContext) -> Result<Response, ReadError> {
    let mail = open(context).await?;
    if !can_be_mailed(context, &mail) {
        return Ok(parts::redirect(context, "/mail"));
    }
    let mail = spawn_blocking(move || Spool::of(mail.content.clone())).await??;
    let (status, text_id) = match context
        .pickup
        .backend
        .send(context.opened_mail_route(), &context.delivery.recipient, mail)
        .await
    {
        Ok(()) => (StatusCode::OK, "read-delivered"),
        Err(error) => {
            tracing::warn!(%error, "an accepted and decrypted mail could not be sent to its recipient's mailbox");
            (StatusCode::SERVICE_UNAVAILABLE, "read-undelivered")
        }
    };
    let back_link = html! { a.button href=(context.path("/mail")) { (context.translate("read-to-mail")) } };
    Ok(notice_page(context, status, text_id, &back_link))
}
