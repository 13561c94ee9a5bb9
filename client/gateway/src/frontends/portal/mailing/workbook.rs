//! Turns a workbook (.xlsx or .ods) into the text that pasting its sheet of recipients would give.
//!
//! # Guarantees
//!
//! Tested in `portal::tests::mailing::workbook`.
//!
//! - Rows and columns keep their places, so the review's numbers are those of the sheet.
//! - Hidden rows and columns are left empty, and counted. Cells under a merged cell are left empty.
//! - A text or a whole number is read as its format shows it. If that is unknown, and for any other value, the cell
//!   becomes [`UNREAD_CELL`].
//! - No guess decides between two sheets with addresses.
//! - calamine gets a file only after its unpacked size has been measured, whatever the archive declares.

use std::collections::BTreeSet;
use std::io::{Cursor, Read as _};
use std::iter::repeat_n;

use calamine::{Data, DataRef, Ods, Reader, SheetType, SheetVisible, Xlsx};
use fairpost_common::text::sanitized_line;
use zip::ZipArchive;

use super::number_format;
use super::ods_scan::{OdsAppearance, OdsAppearances, scan_ods};
use super::table::UNREAD_CELL;
use super::visibility::Visibility;
use super::workbook_limits::{Budget, MAX_CELLS, MAX_SHEETS, MAX_UNPACKED_BYTES, Refusal};
use super::xlsx_visibility::Package;

/// Spreadsheets round numbers to 15 digits.
const MAX_EXACT_NUMBER: f64 = 1e15;

pub(super) fn is_zip(bytes: &[u8]) -> bool {
    bytes.starts_with(b"PK\x03\x04")
}

/// What a sheet shows, and how much of its content it hides.
#[derive(Default)]
pub(super) struct VisibleCells {
    /// With tabs between the cells.
    pub(super) text: String,
    pub(super) hidden_row_count: usize,
    pub(super) hidden_columns: BTreeSet<usize>,
}

/// The visible sheet that has addresses, or else the first that has anything.
pub(super) fn read(bytes: &[u8]) -> Result<VisibleCells, Refusal> {
    let mut sheets = match check_archive(bytes)? {
        Some(appearances) => read_ods(bytes, appearances)?,
        None => read_xlsx(bytes)?,
    };
    let has_addresses = sheets.iter().any(|sheet| sheet.has_addresses);
    sheets.retain(|sheet| sheet.has_addresses == has_addresses && !sheet.cells.text.is_empty());
    if has_addresses && sheets.len() > 1 {
        return Err(Refusal::SeveralSheets(sheets.into_iter().map(|sheet| sheet.name).collect()));
    }
    Ok(sheets.into_iter().next().map(|sheet| sheet.cells).unwrap_or_default())
}

/// Applies the limits. Returns `None` unless the archive is an OpenDocument file.
fn check_archive(bytes: &[u8]) -> Result<Option<OdsAppearances>, Refusal> {
    let mut archive = ZipArchive::new(Cursor::new(bytes))?;
    let (mut unpacked_bytes, mut appearances) = (Budget(MAX_UNPACKED_BYTES), None);
    for index in 0..archive.len() {
        let (entry, mut content) = (archive.by_index(index)?, Vec::new());
        let is_ods_content = entry.name_raw().eq_ignore_ascii_case(b"content.xml");
        entry.take(unpacked_bytes.0 as u64 + 1).read_to_end(&mut content)?;
        unpacked_bytes.spend(content.len())?;
        if is_ods_content {
            appearances = Some(scan_ods(&content)?);
        }
    }
    Ok(appearances)
}

/// The value of a cell that has a whole number.
fn whole_number(value: &Data) -> Option<i64> {
    match *value {
        Data::Int(number) => Some(number),
        Data::Float(number) if number.fract() == 0.0 && number.abs() < MAX_EXACT_NUMBER => {
            Some(number as i64)
        }
        _ => None,
    }
}

fn visible_sheets<'b>(workbook: &impl Reader<Cursor<&'b [u8]>>) -> Result<Vec<Sheet>, Refusal> {
    let sheets = workbook.sheets_metadata();
    Budget(MAX_SHEETS).spend(sheets.len())?;
    let sheets = sheets
        .iter()
        .filter(|sheet| sheet.typ == SheetType::WorkSheet && sheet.visible == SheetVisible::Visible);
    Ok(sheets.map(|sheet| Sheet { name: sheet.name.clone(), ..Sheet::default() }).collect())
}

fn read_ods(bytes: &[u8], mut appearances: OdsAppearances) -> Result<Vec<Sheet>, Refusal> {
    let mut workbook = Ods::new(Cursor::new(bytes))?;
    let (mut sheets, mut text_bytes) = (visible_sheets(&workbook)?, Budget(MAX_UNPACKED_BYTES));
    for sheet in &mut sheets {
        let range = workbook.worksheet_range(&sheet.name)?;
        let (top, left) = range.start().unwrap_or_default();
        let OdsAppearance { visibility, mut shown_texts } =
            appearances.remove(&sheet.name).ok_or(Refusal::Unreadable)?;
        for (row, column, value) in range.used_cells() {
            let position = (top as usize + row, left as usize + column);
            let text = match value {
                Data::String(text) => Some(text.clone()),
                _ => whole_number(value).map(|number| number.to_string()),
            };
            let text = text.map(|text| shown_texts.remove(&position).unwrap_or(text));
            sheet.add_cell(position, text.as_deref().unwrap_or(UNREAD_CELL), &visibility, &mut text_bytes)?;
        }
    }
    Ok(sheets)
}

fn read_xlsx(bytes: &[u8]) -> Result<Vec<Sheet>, Refusal> {
    let mut workbook = Xlsx::new(Cursor::new(bytes))?;
    let (mut sheets, mut text_bytes) = (visible_sheets(&workbook)?, Budget(MAX_UNPACKED_BYTES));
    let (mut cells, mut package) = (Budget(MAX_CELLS), Package::open(bytes)?);
    for sheet in &mut sheets {
        let visibility = package.visibility(&sheet.name)?;
        let mut reader = workbook.worksheet_cells_reader(&sheet.name)?;
        while let Some((cell, style)) = reader.next_cell_with_style_id()? {
            cells.spend(1)?;
            let (row, column) = cell.get_position();
            let value = Data::from(DataRef::clone(cell.get_value()));
            let format = reader.styles().get(style).and_then(|style| style.number_format.as_ref());
            let code = format.map_or("General", |format| format.format_code.as_str());
            let text = match (&value, whole_number(&value)) {
                (Data::Empty, _) => continue,
                (_, Some(0)) if visibility.hides_zeros => continue,
                (Data::String(text), _) => number_format::show_text(code, text),
                // A zero stays one in any format, so that the formulas below a list are not taken for rows.
                (_, Some(0)) => number_format::show_number(code, 0).or_else(|| Some("0".to_owned())),
                (_, number) => number.and_then(|number| number_format::show_number(code, number)),
            };
            let position = (row as usize, column as usize);
            sheet.add_cell(position, text.as_deref().unwrap_or(UNREAD_CELL), &visibility, &mut text_bytes)?;
        }
    }
    Ok(sheets)
}

#[derive(Default)]
struct Sheet {
    name: String,
    cells: VisibleCells,
    /// The row and column of the last visible cell.
    position: (usize, usize),
    last_hidden_row: Option<usize>,
    has_addresses: bool,
}

impl Sheet {
    fn add_cell(
        &mut self,
        position: (usize, usize),
        text: &str,
        visibility: &Visibility,
        text_bytes: &mut Budget,
    ) -> Result<(), Refusal> {
        text_bytes.spend(text.len())?;
        let text = sanitized_line(text, usize::MAX);
        if text.is_empty() || visibility.is_covered(position) {
            return Ok(());
        }
        // Hidden addresses count too, or a filter without a match would make another sheet the list of recipients.
        self.has_addresses = self.has_addresses || super::table::address(&text).is_some();
        if visibility.hides_row(position.0) {
            self.cells.hidden_row_count +=
                usize::from(self.last_hidden_row.replace(position.0) != Some(position.0));
            return Ok(());
        }
        if visibility.hides_column(position.1) {
            self.cells.hidden_columns.insert(position.1);
            return Ok(());
        }
        if position <= self.position && !self.cells.text.is_empty() {
            return Err(Refusal::Unreadable);
        }
        let line_ends = position.0 - self.position.0;
        let tabs = if line_ends > 0 { position.1 } else { position.1 - self.position.1 };
        text_bytes.spend(2 * line_ends + tabs)?;
        self.cells.text.extend(repeat_n("\r\n", line_ends).chain(repeat_n("\t", tabs)));
        self.cells.text +=
            &if text.contains('"') { format!("\"{}\"", text.replace('"', "\"\"")) } else { text };
        self.position = position;
        Ok(())
    }
}
