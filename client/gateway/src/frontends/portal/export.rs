//! The result of a search as a CSV file, or as a ZIP file of certificates with that file as its index.
//!
//! Both are streamed. A failure breaks the download off, so that no incomplete list passes for the whole. Only a
//! certificate that can't be had does not: the index and a file of its own report it (`tests::filing`).

use std::io::Write as _;

use anyhow::Context as _;
use axum::Extension;
use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::IntoResponse as _;
use fairpost::Timestamp;
use futures::{StreamExt as _, stream};

use super::search::{self, Search};
use super::visit::{Answer, Failure, User};
use super::{documents, layout, timeline};
use crate::common::idn::readable;
use crate::delivery::evidence;
use crate::frontends::http_transfer::zip::{ZipEntry, ZipStream};
use crate::model::{Mail, Stage, spreadsheet_cell};
use crate::storage::files::SpooledBuffer;
use crate::storage::store::paginated_queries::Cursor;

const BATCH: u32 = 100;
const COLUMNS: [&str; 10] = [
    "label-sent",
    "label-from",
    "label-to",
    "portal-subject",
    "portal-reference",
    "portal-status",
    "portal-decided",
    "label-until",
    "label-number",
    "portal-sent-by",
];

fn requested(user: &User) -> Result<Search, Failure> {
    let search = Search::read(user, &search::scope(user)?).map_err(|_| Failure::BadForm)?;
    tracing::info!(user = %user.address, of = %search.owner, file = user.uri.path(), "exporting from the portal");
    Ok(search)
}

pub(super) async fn list(Extension(user): Extension<User>) -> Answer {
    let (search, head) = (requested(&user)?, head(&user, &[])?);
    let batches = stream::try_unfold(Some(None), move |after: Option<Option<Cursor>>| {
        let (user, search) = (user.clone(), search.clone());
        async move {
            let Some(after) = after else { return anyhow::Ok(None) };
            let found = search.page(&user, after, BATCH).await?;
            let rows = found.mails.iter().map(|mail| row(&user, mail, &found.marked)).collect();
            Ok(Some((lines(&user, rows)?, found.next.map(Some))))
        }
    });
    let headers = [
        (CONTENT_TYPE, "text/csv; charset=utf-8"),
        (CONTENT_DISPOSITION, "attachment; filename=\"sent-mail.csv\""),
    ];
    Ok((headers, Body::from_stream(stream::iter([Ok(head)]).chain(batches))).into_response())
}

pub(super) async fn certificates(Extension(user): Extension<User>) -> Answer {
    let (search, (zip, body)) = (requested(&user)?, ZipStream::new());
    let disposition = format!("attachment; filename=\"certificates-{}.zip\"", user.local(user.now).date());
    tokio::spawn(async move {
        if let Err(error) = Box::pin(write_zip(&user, &search, zip)).await {
            tracing::warn!("a download of certificates was cut short: {error:#}");
        }
    });
    Ok(([(CONTENT_TYPE, "application/zip"), (CONTENT_DISPOSITION, disposition.as_str())], body)
        .into_response())
}

async fn write_zip(user: &User, search: &Search, mut zip: ZipStream) -> anyhow::Result<()> {
    let (mut index, mut page, mut missing) = (SpooledBuffer::new(), Some(None), 0_u64);
    index.write_all(&head(user, &["portal-evidence-certificate", "portal-zip-remark"])?)?;
    while let Some(after) = page {
        let (found, mut rows) = (search.page(user, after, BATCH).await?, Vec::new());
        for mail in &found.mails {
            let (mut name, mut remark) = (String::new(), user.say("portal-zip-open"));
            let time = user.local(mail.decided.unwrap_or(mail.created)).datetime();
            match Box::pin(certificate(user, mail)).await {
                Ok(Some((pdf, sealed))) => {
                    (name, remark) = (documents::file_name(user, mail, "certificate", "pdf"), String::new());
                    zip.add(&name, time, pdf).await?;
                    if let Some(sealed) = sealed {
                        let name = documents::file_name(user, mail, "sealed", "fairpost");
                        zip.add(&name, time, sealed).await?;
                        remark = format!("{} {name}", user.say("portal-keep-sealed"));
                    }
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(mail = mail.id, "a ZIP file lacks a delivery certificate: {error:#}");
                    missing += 1;
                    remark = user.say("portal-zip-missing");
                }
            }
            rows.push([row(user, mail, &found.marked), vec![name, remark]].concat());
        }
        index.write_all(&lines(user, rows)?)?;
        page = found.next.map(Some);
    }
    let now = user.local(user.now).datetime();
    if missing > 0 {
        let text = format!("\u{feff}{}\r\n", user.say_with("portal-zip-incomplete", "count", missing));
        zip.add("INCOMPLETE.txt", now, ZipEntry::read(text.into_bytes().into()).await?).await?;
    }
    zip.add("index.csv", now, ZipEntry::read(index).await?).await?;
    zip.finish().await
}

/// With the sealed mail, if that was accepted and is too large to be inside. `None` for a mail without an outcome.
async fn certificate(user: &User, mail: &Mail) -> anyhow::Result<Option<(ZipEntry, Option<ZipEntry>)>> {
    if !mail.stage.is_end() {
        return Ok(None);
    }
    let pdf = Box::pin(evidence::certificate(user.gateway(), mail)).await?;
    let pdf = ZipEntry::read(pdf.context("its proof is missing or damaged")?).await?;
    if mail.stage != Stage::Accepted || mail.is_archived {
        return Ok(Some((pdf, None)));
    }
    let sealed = user.store().files().read_usable(&mail.sealed_file()).await?;
    match sealed.filter(|sealed| !evidence::can_embed(sealed)) {
        Some(sealed) => Ok(Some((pdf, Some(ZipEntry::read(sealed).await?)))),
        None => Ok(Some((pdf, None))),
    }
}

fn head(user: &User, more: &[&str]) -> anyhow::Result<Vec<u8>> {
    let labels = COLUMNS.iter().chain(more).map(|label| user.say(label)).collect();
    // Excel needs the byte order mark to read UTF-8.
    Ok(["\u{feff}".as_bytes(), &lines(user, vec![labels])?].concat())
}

fn row(user: &User, mail: &Mail, marked: &[String]) -> Vec<String> {
    vec![
        time(user, mail.created),
        readable(mail.sender.as_str()),
        readable(mail.recipient.as_str()),
        mail.subject.clone(),
        mail.options.reference.clone().unwrap_or_default(),
        layout::status(user, mail, marked.contains(&mail.id)).1,
        mail.decided.map(|at| time(user, at)).unwrap_or_default(),
        time(user, mail.expires),
        mail.exchange.clone(),
        timeline::sent_by(mail).unwrap_or_default(),
    ]
}

/// Midnight is 24:00, as on the pages, so that a deadline names its last day.
fn time(user: &User, at: Timestamp) -> String {
    let before = user.local(Timestamp::from_millis(at.millis().saturating_sub(1)).unwrap_or(at));
    match user.local(at) {
        at if at.date() == before.date() => at.strftime("%Y-%m-%d %H:%M:%S%:z").to_string(),
        _ => before.strftime("%Y-%m-%d 24:00:00%:z").to_string(),
    }
}

fn lines(user: &User, rows: Vec<Vec<String>>) -> anyhow::Result<Vec<u8>> {
    let separator = if user.say("portal-csv-separator") == ";" { b';' } else { b',' };
    let mut writer = csv::WriterBuilder::new()
        .delimiter(separator)
        .terminator(csv::Terminator::CRLF)
        .from_writer(Vec::new());
    // A spreadsheet in another language splits such a file at its commas.
    let after_comma =
        |part: &str| if spreadsheet_cell(part) == part.trim() { part.to_owned() } else { format!("'{part}") };
    for row in rows {
        writer.write_record(row.iter().map(|cell| match spreadsheet_cell(cell) {
            cell if separator == b',' => cell,
            cell => cell.split(',').map(after_comma).collect::<Vec<_>>().join(","),
        }))?;
    }
    Ok(writer.into_inner()?)
}
