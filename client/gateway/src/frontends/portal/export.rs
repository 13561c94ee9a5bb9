//! The result of a search as a CSV file.
//!
//! It is streamed. A failure breaks the download off, so that no incomplete list passes for the whole.

use axum::Extension;
use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::IntoResponse as _;
use fairpost::Timestamp;
use futures::{StreamExt as _, stream};

use super::replacement::Replacements;
use super::search::{self, Search};
use super::timeline;
use super::visit::{Failure, PageResult, User};
use crate::common::idn::display_address;
use crate::model::mail_status::MailStatus;
use crate::model::{Mail, reference, spreadsheet_cell};
use crate::storage::store::paginated_queries::Cursor;

pub(super) const BATCH_SIZE: u32 = 100;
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
/// These follow, since programs read the others by their position.
const APPENDED_COLUMNS: [&str; 4] =
    ["portal-recipient-name", "portal-day-sent", "portal-day-decided", "portal-last-day"];

pub(super) fn requested_search(user: &User) -> Result<Search, Failure> {
    let search = Search::read(user, &search::scopes(user)?).map_err(|_| Failure::BadForm)?;
    let owners: Vec<_> = search.owners.iter().map(ToString::to_string).collect();
    tracing::info!(user = %user.address, of = %owners.join(" "), file = user.uri.path(), "exporting from the portal");
    Ok(search)
}

pub(super) async fn list(Extension(user): Extension<User>) -> PageResult {
    let (search, head) = (requested_search(&user)?, header_row(&user, &[], &["portal-zip-remark"])?);
    let batches = stream::try_unfold(Some(None), move |after: Option<Option<Cursor>>| {
        let (user, search) = (user.clone(), search.clone());
        async move {
            let Some(after) = after else { return anyhow::Ok(None) };
            let page = search.page(&user, after, BATCH_SIZE).await?;
            let replacements = Replacements::read(&user, &page.mails).await?;
            let mut rows = Vec::new();
            for mail in &page.mails {
                let mut cells = row(&user, mail, page.statuses.of(mail), &[]);
                cells.push(replacements.remarks(&user, mail).join(" | "));
                rows.push(cells);
            }
            Ok(Some((csv_lines(&user, rows)?, page.next.map(Some))))
        }
    });
    let headers = [
        (CONTENT_TYPE, "text/csv; charset=utf-8"),
        (CONTENT_DISPOSITION, "attachment; filename=\"sent-mail.csv\""),
    ];
    Ok((headers, Body::from_stream(stream::iter([Ok(head)]).chain(batches))).into_response())
}

/// The columns in `extra_columns` precede [`APPENDED_COLUMNS`], and those in `final_columns` follow them.
pub(super) fn header_row(
    user: &User,
    extra_columns: &[&str],
    final_columns: &[&str],
) -> anyhow::Result<Vec<u8>> {
    let labels = COLUMNS
        .iter()
        .chain(extra_columns)
        .chain(&APPENDED_COLUMNS)
        .chain(final_columns)
        .map(|label| user.translate(label))
        .collect();
    // Excel needs the byte order mark to read UTF-8.
    Ok(["\u{feff}".as_bytes(), &csv_lines(user, vec![labels])?].concat())
}

/// A mail's cells. `extra_cells` belong to the `extra_columns` of [`header_row`].
pub(super) fn row(user: &User, mail: &Mail, status: MailStatus, extra_cells: &[String]) -> Vec<String> {
    let leading_cells = [
        format_time(user, mail.created),
        display_address(mail.sender.as_str()),
        display_address(mail.recipient.as_str()),
        mail.subject.clone(),
        mail.options.reference.clone().unwrap_or_default(),
        user.translate(status.text_id()),
        mail.decided.map(|at| format_time(user, at)).unwrap_or_default(),
        format_time(user, mail.expires),
        reference::mail_number(&mail.exchange).to_owned(),
        timeline::sent_by(mail).unwrap_or_default(),
    ];
    // Spreadsheets calculate with a plain date, and take a time with an offset for text.
    let day = |at| format!("{:.10}", format_time(user, at));
    let appended_cells = [
        mail.options.recipient_name.clone(),
        day(mail.created),
        mail.decided.map(day).unwrap_or_default(),
        day(mail.expires),
    ];
    [leading_cells.as_slice(), extra_cells, &appended_cells].concat()
}

/// Midnight is 24:00, as on the pages, so that a deadline names its last day.
fn format_time(user: &User, at: Timestamp) -> String {
    let millisecond_before =
        user.local_time(Timestamp::from_millis(at.millis().saturating_sub(1)).unwrap_or(at));
    match user.local_time(at) {
        at if at.date() == millisecond_before.date() => at.strftime("%Y-%m-%d %H:%M:%S%:z").to_string(),
        _ => millisecond_before.strftime("%Y-%m-%d 24:00:00%:z").to_string(),
    }
}

pub(super) fn csv_lines(user: &User, rows: Vec<Vec<String>>) -> anyhow::Result<Vec<u8>> {
    let separator = if user.translate("portal-csv-separator") == ";" { b';' } else { b',' };
    let mut writer = csv::WriterBuilder::new()
        .delimiter(separator)
        .terminator(csv::Terminator::CRLF)
        .from_writer(Vec::new());
    // A spreadsheet in another locale splits this file at commas, so no text after a comma may look like a formula.
    let escape_formula =
        |part: &str| if spreadsheet_cell(part) == part.trim() { part.to_owned() } else { format!("'{part}") };
    for row in rows {
        writer.write_record(row.iter().map(|cell| match spreadsheet_cell(cell) {
            cell if separator == b',' => cell,
            cell => cell.split(',').map(escape_formula).collect::<Vec<_>>().join(","),
        }))?;
    }
    Ok(writer.into_inner()?)
}
