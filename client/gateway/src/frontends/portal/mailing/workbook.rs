//! Turns a workbook (.xlsx or .ods) into the text that pasting its sheet of recipients would give.
//!
//! # Guarantees
//!
//! Tested in `portal::tests::mailing::workbook`.
//!
//! - Rows and columns keep their places, so the review's numbers are those of the sheet.
//! - A cell that is neither text nor a whole number becomes [`UNREAD_CELL`], since its look depends on its format.
//! - No guess decides between two sheets with addresses.
//! - calamine gets a file only after its unpacked size has been measured, whatever the archive declares.

use std::collections::{HashMap, HashSet};
use std::io::{Cursor, Read as _};
use std::iter::repeat_n;

use calamine::{Data, DataRef, Ods, Reader, SheetType, SheetVisible, Xlsx};
use fairpost_common::text::sanitized_line;
use quick_xml::events::{BytesStart, Event};
use zip::ZipArchive;

use super::table::UNREAD_CELL;

pub(super) const MAX_FILE_BYTES: usize = 5_000_000;
pub(super) const MAX_UNPACKED_BYTES: usize = 25_000_000;
/// Of all sheets together, with the empty cells among the filled ones.
const MAX_CELLS: usize = 2_000_000;
const MAX_SHEETS: usize = 100;
/// Spreadsheets round numbers to 15 digits.
const MAX_EXACT_NUMBER: f64 = 1e15;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    Unreadable,
    /// Binary, or UTF-16 without a byte order mark.
    NoText,
    TooLarge,
    /// The names of the sheets that have addresses.
    SeveralSheets(Vec<String>),
}

impl<E: std::error::Error> From<E> for Refusal {
    fn from(_: E) -> Self {
        Self::Unreadable
    }
}

pub(super) fn is_zip(bytes: &[u8]) -> bool {
    bytes.starts_with(b"PK\x03\x04")
}

/// The visible sheet that has addresses, or else the first that has anything, with tabs between its cells.
pub(super) fn read(bytes: &[u8]) -> Result<String, Refusal> {
    let mut sheets = match check_archive(bytes)? {
        Some(drawing_cells) => read_ods(bytes, &drawing_cells)?,
        None => read_xlsx(bytes)?,
    };
    let has_addresses = sheets.iter().any(|sheet| sheet.has_addresses);
    sheets.retain(|sheet| sheet.has_addresses == has_addresses && !sheet.text.is_empty());
    if has_addresses && sheets.len() > 1 {
        return Err(Refusal::SeveralSheets(sheets.into_iter().map(|sheet| sheet.name).collect()));
    }
    Ok(sheets.into_iter().next().map(|sheet| sheet.text).unwrap_or_default())
}

/// What is left of a limit.
struct Budget(usize);

impl Budget {
    fn spend(&mut self, amount: usize) -> Result<(), Refusal> {
        self.0 = self.0.checked_sub(amount).ok_or(Refusal::TooLarge)?;
        Ok(())
    }
}

/// By sheet, the positions of the .ods cells that anchor a drawing with text, which calamine adds to the cell's own.
type DrawingCells = HashMap<String, HashSet<(usize, usize)>>;

/// Applies the limits. Returns `None` unless the archive is an OpenDocument file.
fn check_archive(bytes: &[u8]) -> Result<Option<DrawingCells>, Refusal> {
    let mut archive = ZipArchive::new(Cursor::new(bytes))?;
    let (mut unpacked_bytes, mut drawing_cells) = (Budget(MAX_UNPACKED_BYTES), None);
    for index in 0..archive.len() {
        let (entry, mut content) = (archive.by_index(index)?, Vec::new());
        let is_ods_content = entry.name_raw().eq_ignore_ascii_case(b"content.xml");
        entry.take(unpacked_bytes.0 as u64 + 1).read_to_end(&mut content)?;
        unpacked_bytes.spend(content.len())?;
        if is_ods_content {
            drawing_cells = Some(scan_ods(&content)?);
        }
    }
    Ok(drawing_cells)
}

/// Measures an .ods file's sheets with their repeated rows, cells and spaces, all of which calamine expands in memory.
fn scan_ods(content: &[u8]) -> Result<DrawingCells, Refusal> {
    let (mut cells, mut text_bytes) = (Budget(MAX_CELLS), Budget(MAX_UNPACKED_BYTES));
    let mut reader = quick_xml::Reader::from_reader(content);
    reader.config_mut().expand_empty_elements = true;
    let count = |element: &BytesStart<'_>, name: &str| -> Result<usize, Refusal> {
        let count = element.try_get_attribute(name)?.map(|attribute| attribute.value.parse::<u32>());
        Ok(count.transpose()?.unwrap_or(1).max(1) as usize)
    };
    let level = |name: &str| match name {
        "table:table" => Some(1),
        "table:table-row" => Some(2),
        "table:table-cell" | "table:covered-table-cell" => Some(3),
        _ => None,
    };
    let (mut depth, mut rows, mut columns, mut row_repeats, mut cell_repeats) = (0, 0, 0, 0, 0);
    // The extent of the sheet's filled cells, and how often the current cell is stored.
    let (mut height, mut width, mut copies) = (0_usize, 0, 0_usize);
    let (mut sheet_name, mut has_drawing, mut drawing_cells) = (String::new(), false, DrawingCells::new());
    loop {
        let start = reader.buffer_position();
        match reader.read_event()? {
            Event::Start(element) => {
                let level = level(element.name().0);
                depth += usize::from(level.is_some());
                match level {
                    Some(level) if level != depth => return Err(Refusal::Unreadable),
                    Some(1) => {
                        (rows, height, width) = (0, 0, 0);
                        let name = element.try_get_attribute("table:name")?.map(|name| name.value);
                        sheet_name = quick_xml::escape::unescape(&name.unwrap_or_default())?.into_owned();
                    }
                    Some(2) => {
                        row_repeats = count(&element, "table:number-rows-repeated")?;
                        (rows, columns, cell_repeats) = (rows + row_repeats, 0, 0);
                    }
                    Some(_) => {
                        // calamine drops only a row's last run of empty cells.
                        cells.spend(cell_repeats)?;
                        cell_repeats = count(&element, "table:number-columns-repeated")?;
                        columns += cell_repeats;
                        let is_value = |name: &str| name.contains("value") || name == "table:formula";
                        if element
                            .attributes()
                            .any(|item| item.is_err() || item.is_ok_and(|item| is_value(item.key.0)))
                        {
                            (height, width) = (rows, columns.max(width));
                            copies = row_repeats.saturating_mul(cell_repeats);
                        }
                    }
                    None if element.name().0 == "text:s" => {
                        text_bytes.spend(copies.saturating_mul(count(&element, "text:c")?))?;
                    }
                    None => has_drawing |= depth == 3 && element.name().0.starts_with("draw:"),
                }
            }
            Event::Text(text) if has_drawing && !text.xml10_content().trim().is_empty() => {
                text_bytes.spend(sheet_name.len())?;
                drawing_cells.entry(sheet_name.clone()).or_default().insert((rows - 1, columns - 1));
            }
            Event::End(element) => {
                if let Some(level) = level(element.name().0) {
                    (depth, copies, has_drawing) = (level - 1, 0, false);
                    cells.spend(if level == 1 { height.saturating_mul(width) } else { 0 })?;
                }
            }
            Event::Eof => return if depth == 0 { Ok(drawing_cells) } else { Err(Refusal::Unreadable) },
            _ => {}
        }
        text_bytes.spend(copies.saturating_mul(usize::try_from(reader.buffer_position() - start)?))?;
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

fn read_ods(bytes: &[u8], drawing_cells: &DrawingCells) -> Result<Vec<Sheet>, Refusal> {
    let mut workbook = Ods::new(Cursor::new(bytes))?;
    let (mut sheets, mut text_bytes) = (visible_sheets(&workbook)?, Budget(MAX_UNPACKED_BYTES));
    let unread_cell = Data::String(UNREAD_CELL.to_owned());
    for sheet in &mut sheets {
        let range = workbook.worksheet_range(&sheet.name)?;
        let (top, left) = range.start().unwrap_or_default();
        let drawing_cells = drawing_cells.get(&sheet.name);
        for (row, column, value) in range.used_cells() {
            let position = (top as usize + row, left as usize + column);
            let is_mixed = matches!(value, Data::String(_))
                && drawing_cells.is_some_and(|cells| cells.contains(&position));
            sheet.add_cell(position, if is_mixed { &unread_cell } else { value }, &mut text_bytes)?;
        }
    }
    Ok(sheets)
}

fn read_xlsx(bytes: &[u8]) -> Result<Vec<Sheet>, Refusal> {
    let mut workbook = Xlsx::new(Cursor::new(bytes))?;
    let (mut sheets, mut text_bytes) = (visible_sheets(&workbook)?, Budget(MAX_UNPACKED_BYTES));
    let mut cells = Budget(MAX_CELLS);
    for sheet in &mut sheets {
        let mut reader = workbook.worksheet_cells_reader(&sheet.name)?;
        while let Some(cell) = reader.next_cell()? {
            cells.spend(1)?;
            let (row, column) = cell.get_position();
            let value = Data::from(DataRef::clone(cell.get_value()));
            sheet.add_cell((row as usize, column as usize), &value, &mut text_bytes)?;
        }
    }
    Ok(sheets)
}

#[derive(Default)]
struct Sheet {
    name: String,
    text: String,
    /// The row and column of the last cell in `text`.
    position: (usize, usize),
    has_addresses: bool,
}

impl Sheet {
    fn add_cell(
        &mut self,
        position: (usize, usize),
        value: &Data,
        text_bytes: &mut Budget,
    ) -> Result<(), Refusal> {
        let text = match value {
            Data::Empty => return Ok(()),
            Data::String(text) => {
                text_bytes.spend(text.len())?;
                sanitized_line(text, usize::MAX)
            }
            Data::Int(number) => number.to_string(),
            Data::Float(number) if number.fract() == 0.0 && number.abs() < MAX_EXACT_NUMBER => {
                number.to_string()
            }
            _ => UNREAD_CELL.to_owned(),
        };
        if text.is_empty() {
            return Ok(());
        }
        if position <= self.position && !self.text.is_empty() {
            return Err(Refusal::Unreadable);
        }
        let line_ends = position.0 - self.position.0;
        let tabs = if line_ends > 0 { position.1 } else { position.1 - self.position.1 };
        text_bytes.spend(2 * line_ends + tabs)?;
        self.text.extend(repeat_n("\r\n", line_ends).chain(repeat_n("\t", tabs)));
        self.has_addresses = self.has_addresses || super::table::address(&text).is_some();
        self.text += &if text.contains('"') { format!("\"{}\"", text.replace('"', "\"\"")) } else { text };
        self.position = position;
        Ok(())
    }
}
