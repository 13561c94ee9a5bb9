//! The ZIP file of the letters that have to go by post: those that expired or were declined, undeliverable or
//! withdrawn, unless they are replaced or marked as handled.
//!
//! Each is read from its opening, and so is what was certified. Its files begin with its row's number, in one folder,
//! so that all print in order. The list names every row that was not accepted, and says which are not included.

use std::io;

use axum::Extension;
use axum::extract::Path;
use tokio::task::spawn_blocking;

use super::access::VisibleMailing;
use super::downloads::{self, CsvList};
use crate::common::concurrently;
use crate::common::idn::display_address;
use crate::frontends::http_transfer::zip::{ZipEntry, ZipStream};
use crate::frontends::portal::stored_letter::StoredLetter;
use crate::frontends::portal::visit::{PageResult, User};
use crate::model::mail_status::State;
use crate::model::mailing::RowState;
use crate::model::{Mail, MailingId, sender_label};
use crate::storage::files::SpooledBuffer;

/// Windows allows 260 characters for a whole path.
const MAX_NAME_BYTES: usize = 150;

pub(in crate::frontends::portal) async fn download(
    Extension(user): Extension<User>,
    Path(id): Path<MailingId>,
) -> PageResult {
    let visible_mailing = downloads::open_for_export(&user, &id).await?;
    let (zip, body) = ZipStream::new();
    let response = downloads::respond(&user, &visible_mailing, "paper.zip", body);
    tokio::spawn(async move {
        if let Err(error) = Box::pin(write(&user, &visible_mailing, zip)).await {
            tracing::warn!("a download of letters was cut short: {error:#}");
        }
    });
    Ok(response)
}

async fn write(user: &User, visible_mailing: &VisibleMailing, mut zip: ZipStream) -> anyhow::Result<()> {
    let now = user.local_time(user.now).datetime();
    let mut list = CsvList::new(user, "portal-zip-remark")?;
    let mut missing_count = 0;
    let mut downloaded_row_numbers = Vec::new();
    for rows in visible_mailing
        .rows_where(|state| state != RowState::Sent(State::Accepted))
        .chunks(concurrently::MAX_JOBS)
    {
        let entries = visible_mailing.row_details(user, rows).await?;
        let letters = concurrently::map(&entries, |entry| async move {
            match entry.mail.as_ref().filter(|_| entry.row.awaits_paper_letter()) {
                Some(mail) => Box::pin(StoredLetter::open(user.gateway(), mail)).await,
                None => Ok(None),
            }
        })
        .await;
        for (entry, letter) in entries.into_iter().zip(letters) {
            let Some(mail) = entry.mail.as_ref().filter(|_| entry.row.awaits_paper_letter()) else {
                let remarks = entry.remarks(user);
                let listed_only_remark = format!("{} {remarks}", user.translate("mailing-paper-listed"));
                list.add(
                    user,
                    &entry,
                    if entry.row.is_handled() { &remarks } else { listed_only_remark.trim_end() },
                )?;
                continue;
            };
            let files = Box::pin(files(user, mail, letter)).await.unwrap_or_else(|error| {
                tracing::warn!(mail = mail.id.as_str(), "a ZIP file lacks a letter: {error:#}");
                Vec::new()
            });
            missing_count += usize::from(files.is_empty());
            let remark = if files.is_empty() { "mailing-paper-missing" } else { "mailing-paper-included" };
            list.add(user, &entry, format!("{} {}", user.translate(remark), entry.remarks(user)).trim_end())?;
            // `is_summarized` is false if the provider keeps no openings. The list is then all that there is to
            // download.
            if !files.is_empty() || !visible_mailing.mailing.metadata.is_summarized {
                downloaded_row_numbers.push(entry.row.number);
            }
            for (index, (name, content)) in files.into_iter().enumerate() {
                let name = format!("{:04}-{index}_{}", entry.row.number, portable_file_name(&name));
                zip.add(&name, now, ZipEntry::read(content).await?).await?;
            }
        }
    }
    if missing_count > 0 {
        let text =
            format!("\u{feff}{}\r\n", user.texts.format_count("mailing-paper-incomplete", missing_count));
        zip.add("INCOMPLETE.txt", now, ZipEntry::read(text.into_bytes().into()).await?).await?;
    }
    zip.add("index.csv", now, ZipEntry::read(list.finish()?).await?).await?;
    // Mark the rows last, so that an interrupted download marks none.
    user.store().mark_downloaded(&visible_mailing.mailing.id, &downloaded_row_numbers).await?;
    zip.finish().await
}

/// The message, and then its attachments; none if the letter is no longer kept.
async fn files(
    user: &User,
    mail: &Mail,
    letter: anyhow::Result<Option<StoredLetter>>,
) -> anyhow::Result<Vec<(String, SpooledBuffer)>> {
    let Some(mut letter) = letter? else { return Ok(Vec::new()) };
    // The recipient gets this page, so it is in his language and has no reference.
    let (_, texts) = user.gateway().brand_and_texts(mail.customer(), &mail.language);
    let head = [
        ("label-from", sender_label(&mail.sender, &mail.options)),
        ("label-to", display_address(mail.recipient.as_str())),
        ("label-sent", texts.date(mail.created)),
        ("portal-subject", mail.subject.clone()),
    ];
    let head = head.map(|(label, value)| format!("{}: {value}\r\n", texts.get(label))).concat();
    let name = format!("{}.txt", user.translate("portal-text"));
    let read = move || {
        let text_and_files = letter.read_text_and_files()?;
        let mut files =
            vec![(name, format!("\u{feff}{head}\r\n{}\r\n", text_and_files.text).into_bytes().into())];
        for part in text_and_files.files {
            files.push((part.name.clone(), SpooledBuffer::of(letter.decode(&part)?)?));
        }
        io::Result::Ok(files)
    };
    Ok(spawn_blocking(read).await??)
}

/// A name that every system can unpack. A long one keeps its end, which has the extension.
fn portable_file_name(name: &str) -> String {
    let end = (name.len().saturating_sub(MAX_NAME_BYTES)..).find_map(|start| name.get(start..));
    end.unwrap_or_default().replace(['/', '\\', ':', '*', '?', '"', '<', '>', '|'], "_")
}
