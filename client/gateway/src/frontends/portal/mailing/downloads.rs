//! A mailing's list, its passphrases, and the ZIP file of its evidence. Only the second has the passphrases.

use std::io::{Seek as _, Write as _};

use axum::Extension;
use axum::body::Body;
use axum::extract::Path;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};

use super::access::{RowDetails, VisibleMailing};
use crate::common::idn::display_address;
use crate::frontends::http_transfer::zip::{ZipEntry, ZipStream};
use crate::frontends::portal::archive::Archive;
use crate::frontends::portal::export;
use crate::frontends::portal::visit::{Failure, PageResult, User};
use crate::model::{MailingId, SecondFactor, reference};
use crate::storage::files::SpooledBuffer;

pub(super) const BATCH_SIZE: usize = 50;
const COLUMNS: [&str; 7] = [
    "mailing-column-row",
    "label-to",
    "portal-recipient-name",
    "portal-reference",
    "mailing-files",
    "portal-status",
    "label-number",
];

/// A CSV file of rows, with a last column that depends on its purpose.
pub(super) struct CsvList(SpooledBuffer);

impl CsvList {
    pub(super) fn new(user: &User, last_label: &str) -> anyhow::Result<Self> {
        let labels = COLUMNS.into_iter().chain([last_label]).map(|label| user.translate(label)).collect();
        let mut file = SpooledBuffer::new();
        // Excel needs the byte order mark to read UTF-8.
        file.write_all(&["\u{feff}".as_bytes(), &export::csv_lines(user, vec![labels])?].concat())?;
        Ok(Self(file))
    }

    pub(super) fn add(&mut self, user: &User, entry: &RowDetails, last_cell: &str) -> anyhow::Result<()> {
        let RowDetails { row, content, mail, .. } = entry;
        let cells = vec![
            row.number.to_string(),
            display_address(row.recipient.as_str()),
            content.name.clone(),
            content.reference.clone(),
            content.files.iter().map(|file| file.name.as_str()).collect::<Vec<_>>().join(" | "),
            user.translate(row.text_id()),
            mail.as_ref().map(|mail| reference::mail_number(&mail.exchange).to_owned()).unwrap_or_default(),
            last_cell.to_owned(),
        ];
        Ok(self.0.write_all(&export::csv_lines(user, vec![cells])?)?)
    }

    pub(super) fn finish(mut self) -> anyhow::Result<SpooledBuffer> {
        self.0.rewind()?;
        Ok(self.0)
    }

    /// Lists the rows for which `last_cell` returns a value.
    async fn of_rows(
        user: &User,
        visible_mailing: &VisibleMailing,
        label: &str,
        last_cell: impl Fn(&RowDetails) -> Option<String>,
    ) -> anyhow::Result<SpooledBuffer> {
        let mut list = Self::new(user, label)?;
        for rows in visible_mailing.rows.chunks(BATCH_SIZE) {
            for entry in visible_mailing.row_details(user, rows).await? {
                if let Some(cell) = last_cell(&entry) {
                    list.add(user, &entry, &cell)?;
                }
            }
        }
        list.finish()
    }

    async fn of_all_rows(user: &User, visible_mailing: &VisibleMailing) -> anyhow::Result<SpooledBuffer> {
        Self::of_rows(user, visible_mailing, "portal-zip-remark", |entry| Some(entry.remarks(user))).await
    }
}

pub(super) async fn open_for_export(user: &User, id: &MailingId) -> Result<VisibleMailing, Failure> {
    let visible_mailing = VisibleMailing::open(user, id).await?;
    tracing::info!(user = %user.address, file = user.uri.path(), "exporting from the portal");
    Ok(visible_mailing)
}

pub(super) fn respond(user: &User, visible_mailing: &VisibleMailing, name: &str, body: Body) -> Response {
    let day = user.local_time(visible_mailing.mailing.created).date();
    let disposition = format!("attachment; filename=\"mailing-{day}-{name}\"");
    let media_type = if name.ends_with(".zip") { "application/zip" } else { "text/csv; charset=utf-8" };
    ([(CONTENT_TYPE, media_type), (CONTENT_DISPOSITION, disposition.as_str())], body).into_response()
}

pub(in crate::frontends::portal) async fn list(
    Extension(user): Extension<User>,
    Path(id): Path<MailingId>,
) -> PageResult {
    let visible_mailing = open_for_export(&user, &id).await?;
    let list = std::io::read_to_string(CsvList::of_all_rows(&user, &visible_mailing).await?)?;
    Ok(respond(&user, &visible_mailing, "list.csv", list.into()))
}

pub(in crate::frontends::portal) async fn passphrases(
    Extension(user): Extension<User>,
    Path(id): Path<MailingId>,
) -> PageResult {
    let visible_mailing = open_for_export(&user, &id).await?;
    let list = CsvList::of_rows(&user, &visible_mailing, "factor-passphrase-label", |entry| {
        match &entry.mail.as_ref()?.options.factor {
            Some(SecondFactor::Passphrase { passphrase, is_generated: true }) => Some(passphrase.clone()),
            _ => None,
        }
    });
    let list = std::io::read_to_string(list.await?)?;
    Ok(respond(&user, &visible_mailing, "passphrases.csv", list.into()))
}

pub(in crate::frontends::portal) async fn certificates(
    Extension(user): Extension<User>,
    Path(id): Path<MailingId>,
) -> PageResult {
    let visible_mailing = open_for_export(&user, &id).await?;
    let (zip, body) = ZipStream::new();
    let response = respond(&user, &visible_mailing, "certificates.zip", body);
    tokio::spawn(async move {
        if let Err(error) = Box::pin(write_evidence(&user, &visible_mailing, zip)).await {
            tracing::warn!("a download of certificates was cut short: {error:#}");
        }
    });
    Ok(response)
}

async fn write_evidence(
    user: &User,
    visible_mailing: &VisibleMailing,
    mut zip: ZipStream,
) -> anyhow::Result<()> {
    // `index.csv` has only mails, whereas `mailing.csv` has the unsent rows too.
    let list = ZipEntry::read(CsvList::of_all_rows(user, visible_mailing).await?).await?;
    zip.add("mailing.csv", user.local_time(user.now).datetime(), list).await?;
    let mut archive = Archive::new(user, zip)?;
    for rows in visible_mailing.rows.chunks(BATCH_SIZE) {
        let entries = visible_mailing.row_details(user, rows).await?.into_iter();
        let mails: Vec<_> = entries
            .flat_map(|entry| {
                entry.first_mail.into_iter().chain(entry.replacements.into_iter().map(|(copy, _)| copy))
            })
            .collect();
        archive.add(&mails, &user.store().statuses(&mails).await?).await?;
    }
    archive.finish().await
}
