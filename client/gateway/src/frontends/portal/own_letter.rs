//! The letter of a sent mail: on a page that can be printed, and as files.

use std::io::{self, Seek as _, SeekFrom};

use axum::Extension;
use axum::extract::Path;
use axum::http::StatusCode;
use maud::html;
use tokio::task::spawn_blocking;

use super::stored_letter::{StoredLetter, open, read};
use super::visit::{Failure, PageResult, User};
use super::{documents, layout, search, send_again};
use crate::common::idn::display_address;
use crate::frontends::http_transfer::{self, Download};
use crate::model::{Exchange, reference, sender_label};
use crate::storage::files::SpooledBuffer;

pub(super) async fn show(Extension(user): Extension<User>, Path(id): Path<Exchange>) -> PageResult {
    let (mail, path) = (search::find_visible_mail(&user, &id).await?, format!("/mails/{id}"));
    let ((_, text_and_files), title) = (read(&user, &mail).await?, layout::title(&user, &mail));
    let facts = [
        ("label-from", sender_label(&mail.sender, &mail.options)),
        ("label-to", display_address(mail.recipient.as_str())),
        ("label-sent", user.texts.date(mail.created)),
        ("portal-reference", mail.options.reference.clone().unwrap_or_default()),
        ("label-number", reference::mail_number(&mail.exchange).to_owned()),
    ];
    let content = html! {
        .heading {
            h1 { bdi { (title) } }
            a.button.second href=(path) { (user.translate("portal-back")) }
            a.button.second href={ (path) "/letter.eml" } { (user.translate("portal-letter-download")) }
            (send_again::button(&user, &mail))
        }
        @if text_and_files.is_simplified { p.note { (user.translate("portal-letter-simplified")) } }
        .columns {
            section.card {
                p.plain {
                    @if text_and_files.text.is_empty() {
                        (user.translate("read-empty"))
                    } @else {
                        (text_and_files.text)
                    }
                }
                @if !text_and_files.files.is_empty() { h2 { (user.translate("read-files")) } }
                ul.rows {
                    @for (number, file) in text_and_files.files.iter().enumerate() {
                        li { a href={ (path) "/letter/" (number) } { bdi { (file.name) } } }
                    }
                }
            }
            section.card.side { h2 { (user.translate("portal-details")) } (layout::definition_list(&user, &facts)) }
        }
    };
    Ok(layout::page(&user, StatusCode::OK, &title, &content))
}

pub(super) async fn download_eml(Extension(user): Extension<User>, Path(id): Path<Exchange>) -> PageResult {
    let mail = search::find_visible_mail(&user, &id).await?;
    let StoredLetter { mut content, message_offset } = open(&user, &mail).await?;
    let kind = crate::delivery::evidence::letter_file_name(&mail, "letter");
    let name = documents::file_name(&user, &mail, &kind, "eml");
    let size = content.size()?.saturating_sub(message_offset);
    let read_from =
        move |offset: u64| content.seek(SeekFrom::Start(message_offset + offset)).map(|_| content);
    let download = Download { name: &name, media_type: "message/rfc822", size, version: id.as_str() };
    Ok(download.respond(&user.headers, read_from).await?)
}

pub(super) async fn file(
    Extension(user): Extension<User>,
    Path((id, number)): Path<(Exchange, String)>,
) -> PageResult {
    let (mut letter, text_and_files) = read(&user, &search::find_visible_mail(&user, &id).await?).await?;
    let part = number.parse().ok().and_then(|number| text_and_files.files.into_iter().nth(number));
    let part = part.ok_or(Failure::NotFound)?;
    let decode = move || io::Result::Ok((SpooledBuffer::of(letter.decode(&part)?)?, part.name));
    let (content, name) = spawn_blocking(decode).await??;
    Ok(http_transfer::download(&user.headers, &name, "application/octet-stream", content).await?)
}
