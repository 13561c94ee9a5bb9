//! Loads a workbook, or a CSV or TSV file, into the table's field, as if its text had been pasted
//! (`tests::mailing::table_file`).

use axum::http::header::ACCEPT_LANGUAGE;
use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::UTF_8;
use fairpost_common::text::sanitized_line;
use maud::{Html, html};
use multer::Field;
use sha2::{Digest as _, Sha256};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use super::table::{MAX_COLUMNS, column_name};
use super::workbook::{self, VisibleCells};
use super::workbook_limits::{MAX_FILE_BYTES, MAX_UNPACKED_BYTES, Refusal};
use crate::frontends::portal::visit::{Failure, User};
use crate::storage::store::portal_drafts::Fields;

/// The hidden fields that say how the table was loaded, each with its text, which may use the field as `value`.
pub(super) const LOAD_NOTE_FIELDS: [(&str, &str); 4] = [
    ("table_loaded", "mailing-table-loaded"),
    ("table_guessed", "mailing-table-guessed"),
    ("table_hidden_rows", "mailing-hidden-rows"),
    ("table_hidden_columns", "mailing-hidden-columns"),
];
/// The hidden field with the loaded text's digest. What was left out applies only to that text.
pub(super) const DIGEST_FIELD: &str = "table_digest";
/// Half of a form's limit, so that the draft can still be saved with its message.
const MAX_TEXT_BYTES: usize = 1_000_000;
const MAX_SHEET_NAMES_CHARS: usize = 200;
const WORKBOOK_EXTENSIONS: [&str; 11] =
    ["xlsx", "xls", "xlsm", "xlsb", "xlt", "xltx", "xltm", "ods", "ots", "fods", "numbers"];
/// Documents that are text, but no table.
const MARKUP_PREFIXES: [&str; 5] = ["%pdf", "<?xml", "<!doctype", "<html", "{\\rtf"];

/// Files are read one at a time, since a workbook within the limits can need over 100 MB.
static READING: Mutex<()> = Mutex::const_new(());

pub(super) fn extension(name: &str) -> String {
    name.rsplit_once('.').unwrap_or_default().1.to_ascii_lowercase()
}

fn is_workbook(name: &str) -> bool {
    WORKBOOK_EXTENSIONS.contains(&extension(name).as_str())
}

pub(super) fn is_spreadsheet(name: &str) -> bool {
    is_workbook(name) || ["csv", "tsv", "tab"].contains(&extension(name).as_str())
}

/// Ignores white space, since a browser changes line ends.
fn table_digest(fields: &Fields) -> String {
    hex::encode(Sha256::digest(fields.get("table").split_whitespace().collect::<String>()))
}

pub(super) fn render_notes(user: &User, fields: &Fields) -> Html {
    let is_as_loaded = fields.get(DIGEST_FIELD) == table_digest(fields);
    let notes = LOAD_NOTE_FIELDS.into_iter().filter(|(name, _)| {
        (is_as_loaded || !name.starts_with("table_hidden")) && fields.non_empty(name).is_some()
    });
    let sentences: Vec<_> =
        notes.map(|(name, id)| user.translate_with(id, "value", fields.get(name))).collect();
    html! { @if !sentences.is_empty() { p.note role="status" { (sentences.join(" ")) } } }
}

/// Replaces the field `table` with an uploaded file's text. Returns the message if the file is refused.
pub(in crate::frontends::portal) async fn receive(
    user: &User,
    fields: &mut Fields,
    mut part: Field<'static>,
    on_chunk: impl Fn(),
) -> Result<Option<String>, Failure> {
    let too_large =
        || user.translate_with("mailing-table-too-large", "size", user.format_size(MAX_TEXT_BYTES as u64));
    let describe = |refusal| match refusal {
        Refusal::Unreadable => user.translate("mailing-table-unreadable"),
        Refusal::NoText => user.translate("mailing-table-no-text"),
        Refusal::TooLarge => {
            let [size, unpacked] =
                [MAX_FILE_BYTES, MAX_UNPACKED_BYTES].map(|bytes| user.format_size(bytes as u64));
            user.texts.format("mailing-workbook-too-large", &[("size", &size), ("unpacked", &unpacked)])
        }
        Refusal::SeveralSheets(names) => user.translate_with(
            "mailing-workbook-sheets",
            "sheets",
            sanitized_line(&names.join(", "), MAX_SHEET_NAMES_CHARS),
        ),
    };
    let mut bytes = Vec::new();
    while let Some(chunk) = part.chunk().await.map_err(|_| Failure::BadForm)? {
        on_chunk();
        bytes.extend_from_slice(&chunk);
        match workbook::is_zip(&bytes) {
            true if bytes.len() > MAX_FILE_BYTES => return Ok(Some(describe(Refusal::TooLarge))),
            // UTF-16 needs twice the bytes.
            false if bytes.len() > 2 * MAX_TEXT_BYTES => return Ok(Some(too_large())),
            _ => {}
        }
    }
    let is_zip = workbook::is_zip(&bytes);
    let has_workbook_name = is_workbook(part.file_name().unwrap_or_default());
    let tld = tld_hint(user);
    let permit = READING.lock().await;
    let read = move || {
        let _permit = permit;
        match is_zip {
            true => workbook::read(&bytes).map(|cells| (cells, false)),
            false if has_workbook_name => Err(Refusal::Unreadable),
            false => decode(&bytes, tld)
                .map(|(text, is_guessed)| (VisibleCells { text, ..VisibleCells::default() }, is_guessed)),
        }
    };
    let (VisibleCells { text, hidden_row_count, hidden_columns }, is_encoding_guessed) =
        match spawn_blocking(read).await? {
            Ok(table) => table,
            Err(refusal) => return Ok(Some(describe(refusal))),
        };
    if text.len() > MAX_TEXT_BYTES {
        return Ok(Some(too_large()));
    }
    if text.trim().is_empty() {
        return Ok(Some(user.translate("mailing-table-empty")));
    }
    fields.0.insert("table".to_owned(), text);
    fields.0.insert(DIGEST_FIELD.to_owned(), table_digest(fields));
    let flag = |is_set: bool| if is_set { "1" } else { "" }.to_owned();
    let hidden_columns: Vec<_> = hidden_columns.into_iter().take(MAX_COLUMNS).map(column_name).collect();
    let hidden_rows = if hidden_row_count > 0 { hidden_row_count.to_string() } else { String::new() };
    let values = [flag(!is_zip), flag(is_encoding_guessed), hidden_rows, hidden_columns.join(", ")];
    fields.0.extend(LOAD_NOTE_FIELDS.into_iter().map(|(name, _)| name.to_owned()).zip(values));
    Ok(None)
}

/// The top-level domain that tells the detector which code page the user's spreadsheet program is likely to write.
/// The browser's first language counts too, because the portal may have no texts in it.
fn tld_hint(user: &User) -> &'static str {
    let browser_languages = user.headers.get(ACCEPT_LANGUAGE).and_then(|value| value.to_str().ok());
    [user.texts.code(), browser_languages.unwrap_or_default()]
        .into_iter()
        .find_map(non_western_tld)
        .unwrap_or("uk")
}

/// A country whose usual code page is the one that Windows has for the first language of `tags`. That need not be the
/// language's own country: for Poland, the detector expects ISO 8859-2.
fn non_western_tld(tags: &str) -> Option<&'static str> {
    Some(match tags.split(['-', ',', ';']).next()?.trim().to_ascii_lowercase().as_str() {
        "cs" | "hr" | "hu" | "pl" | "ro" | "sk" | "sl" | "sq" => "cz",
        "be" | "bg" | "kk" | "mk" | "ru" | "uk" => "ru",
        "bs" | "sr" => "ba",
        "et" | "lt" | "lv" => "lt",
        "az" | "tr" => "tr",
        "ar" | "fa" | "ur" => "sa",
        "el" => "gr",
        "he" => "il",
        "ja" => "jp",
        "ko" => "kr",
        "th" => "th",
        "vi" => "vn",
        "zh" => "sg",
        _ => return None,
    })
}

/// The text with CR LF line ends, and whether its encoding is a guess.
pub(super) fn decode(bytes: &[u8], tld: &str) -> Result<(String, bool), Refusal> {
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(bytes, true);
    // A byte order mark overrides the guess.
    let (text, encoding, _) = detector.guess(Some(tld.as_bytes()), Utf8Detection::Allow).decode(bytes);
    // DOS ends a file with Ctrl-Z, and some exports pad it.
    let text = text.trim_end_matches(['\u{1a}', '\0']);
    let start = format!("{:.10}", text.trim_start()).to_ascii_lowercase();
    if MARKUP_PREFIXES.iter().any(|prefix| start.starts_with(prefix)) {
        return Err(Refusal::Unreadable);
    }
    if text.contains('\0') {
        return Err(Refusal::NoText);
    }
    // The output encoding of UTF-16 is UTF-8.
    Ok((text.replace("\r\n", "\n").replace(['\r', '\n'], "\r\n"), encoding.output_encoding() != UTF_8))
}
