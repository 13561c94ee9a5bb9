//! Reads a table as it is pasted from a spreadsheet or a CSV file.
//!
//! No line is dropped unseen: each is empty, a row, or among those that the review shows as skipped.

use std::collections::BTreeSet;

use fairpost::Address;
use fairpost_common::text::sanitized_line;

use crate::model::read_address_list;

pub(super) const MAX_ROWS: usize = 1000;
pub(super) const MAX_COLUMNS: usize = 100;
/// Stands for a workbook's cell whose appearance the file does not determine.
pub(super) const UNREAD_CELL: &str = "#?";
const MAX_HEADING_LINES: usize = 100;
const MAX_LINES: usize = MAX_ROWS + MAX_HEADING_LINES;
/// As in "CHF 0.00".
const MAX_CURRENCY_LETTERS: usize = 3;
/// More than any address, name, reference or file name may have.
const MAX_CELL_CHARS: usize = 400;
/// How many lines decide on the separator.
const SAMPLE_LINES: usize = 200;
/// Headings of an address column, in lower case and with only their letters.
#[rustfmt::skip]
const ADDRESS_HEADINGS: [&str; 16] = [
    "email", "mail", "emailaddress", "address", "emailadresse", "mailadresse", "adresse", "courriel", "adresseemail",
    "adresseélectronique", "indirizzo", "indirizzoemail", "postaelettronica", "correo", "correoelectrónico",
    "dirección",
];

#[derive(Clone, Debug)]
pub(super) struct Line {
    /// As a spreadsheet counts: from 1, with empty rows, and without line breaks inside cells.
    pub(super) number: u32,
    pub(super) cells: Vec<String>,
    /// Its text up to the first line break, by which the form finds it.
    pub(super) source: String,
    /// Whether a quotation mark has drawn other rows into one of its cells.
    pub(super) has_stray_quote: bool,
    /// Whether such a cell is quoted as a spreadsheet would, and so may just have several lines.
    is_well_quoted: bool,
    /// How many cells it has with the trailing empty ones.
    field_count: usize,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    /// Titles and headings.
    pub(super) skipped_lines: Vec<Line>,
    pub(super) headings: Vec<String>,
    pub(super) rows: Vec<Line>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the table has too many rows or columns")]
pub(super) struct TooLarge;

impl Line {
    pub(super) fn cell(&self, column: Option<usize>) -> &str {
        column.and_then(|column| self.cells.get(column)).map_or("", String::as_str)
    }

    fn has_cell(&self, predicate: impl Fn(&str) -> bool) -> bool {
        self.cells.iter().any(|cell| predicate(cell))
    }

    /// The line's cells, shortened for quoting in a message.
    pub(super) fn excerpt(&self) -> String {
        let non_empty_cells: Vec<_> =
            self.cells.iter().map(String::as_str).filter(|cell| !cell.is_empty()).collect();
        sanitized_line(&non_empty_cells.join(" · "), 120)
    }
}

impl Table {
    /// A line in which `is_file` finds a file's name is never taken for a title.
    pub(super) fn read(
        text: &str,
        is_file: impl Fn(&str) -> bool,
        is_known_heading: fn(&str) -> bool,
    ) -> Result<Self, TooLarge> {
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
        let separator = detect_separator(&text);
        let addressed_lines = lines(&text, separator).filter(|line| line.has_cell(|cell| cell.contains('@')));
        let last_address = addressed_lines.take(MAX_LINES + 1).last().map_or(0, |line| line.number);
        // Formulas that are filled down below the list give zeros, which the sheet may not even show.
        let is_filler =
            |line: &Line| line.number > last_address && line.cells.iter().all(|cell| is_zero(cell));
        let mut skipped_lines: Vec<_> =
            lines(&text, separator).filter(|line| !is_filler(line)).take(MAX_LINES + 1).collect();
        if skipped_lines.len() > MAX_LINES || skipped_lines.iter().any(|line| line.cells.len() > MAX_COLUMNS)
        {
            return Err(TooLarge);
        }
        let mut body_lines =
            skipped_lines.split_off(first_row_index(&skipped_lines, is_file, is_known_heading));
        let is_single_column = body_lines.iter().all(|line| line.cells.len() == 1);
        let headings = skipped_lines.last().filter(|line| is_single_column || line.cells.len() > 1);
        let model_line = headings.or_else(|| body_lines.iter().find(|line| !line.has_stray_quote));
        let field_count = model_line.map(|line| line.field_count);
        for line in body_lines.iter_mut().filter(|line| line.is_well_quoted) {
            line.has_stray_quote &= Some(line.field_count) != field_count;
        }
        let headings = headings.map(|line| line.cells.clone()).unwrap_or_default();
        // A printed list repeats its headings on each page.
        let (repeated_headings, rows): (Vec<_>, Vec<_>) =
            body_lines.into_iter().partition(|line| line.cells == headings);
        skipped_lines.extend(repeated_headings);
        if rows.len() > MAX_ROWS { Err(TooLarge) } else { Ok(Self { skipped_lines, headings, rows }) }
    }

    pub(super) fn width(&self) -> usize {
        self.rows.iter().map(|line| line.cells.len()).max().unwrap_or(0).max(self.headings.len())
    }

    /// The cells of a column that are not empty, except in rows that a quotation mark has garbled.
    pub(super) fn column(&self, column: usize) -> impl Iterator<Item = &str> {
        let rows = self.rows.iter().filter(|line| !line.has_stray_quote);
        rows.map(move |line| line.cell(Some(column))).filter(|cell| !cell.is_empty())
    }
}

/// The address in a cell that has exactly one.
pub(super) fn address(cell: &str) -> Option<Address> {
    read_address_list(cell.contains('@').then_some(cell)?, 1).ok()?.pop()
}

/// Whether a cell is empty or a zero in some format, such as "0,00 €", or the dash of an accounting format.
fn is_zero(cell: &str) -> bool {
    let max_letters = if cell.contains('0') { MAX_CURRENCY_LETTERS } else { 0 };
    cell != UNREAD_CELL
        && !cell.contains(|symbol: char| symbol.is_numeric() && symbol != '0')
        && cell.chars().filter(|symbol| symbol.is_alphabetic()).count() <= max_letters
}

/// Whether a cell could be an address that has lost its `@`, as "ben.example.net" or "ben example.net".
fn is_like_mistyped_address(cell: &str) -> bool {
    cell.trim_end_matches('>').rsplit_once('.').filter(|_| !cell.contains('@')).is_some_and(
        |(rest, ending)| {
            rest.ends_with(char::is_alphanumeric)
                && ending.len() > 1
                && ending.chars().all(char::is_alphabetic)
        },
    )
}

/// A column's name in a spreadsheet: A to Z, then AA.
pub(super) fn column_name(column: usize) -> String {
    let letter = |index: usize| ('A'..='Z').nth(index);
    (column / 26).checked_sub(1).and_then(letter).into_iter().chain(letter(column % 26)).collect()
}

pub(super) fn lowercase_letters(heading: &str) -> String {
    heading.chars().filter(|letter| letter.is_alphabetic()).flat_map(char::to_lowercase).collect()
}

/// The separator with which most lines have an address in a cell of its own. Commas are frequent inside cells, so they
/// lose a tie.
fn detect_separator(text: &str) -> u8 {
    let score = |separator: &u8| {
        let split = lines(text, *separator).take(SAMPLE_LINES).filter(|line| line.cells.len() > 1);
        split.filter(|line| line.has_cell(|cell| address(cell).is_some())).count()
    };
    b",;\t".iter().copied().max_by_key(score).unwrap_or(b'\t')
}

/// The non-empty lines, without trailing empty cells. One cell beyond [`MAX_COLUMNS`] is kept, so that the caller can
/// detect a table that is too wide.
fn lines(text: &str, separator: u8) -> impl Iterator<Item = Line> {
    let mut builder = csv::ReaderBuilder::new();
    let mut reader =
        builder.delimiter(separator).has_headers(false).flexible(true).from_reader(text.as_bytes());
    let (mut number, mut record) = (0, csv::StringRecord::new());
    let lines = std::iter::from_fn(move || {
        let start = usize::try_from(reader.position().byte()).ok()?;
        // Text in memory, with any number of cells, gives no errors.
        reader.read_record(&mut record).ok().filter(|has_record| *has_record)?;
        let source = text.get(start..usize::try_from(reader.position().byte()).ok()?).unwrap_or_default();
        number += 1 + source.bytes().take_while(|byte| *byte == b'\n').count();
        let width =
            record.len() - record.iter().rev().take_while(|cell| sanitized_line(cell, 1).is_empty()).count();
        let resembles_rows = |cell: &&str| {
            cell.lines().skip(1).any(|line| line.contains('@') && line.contains(char::from(separator)))
        };
        // Between two ditto marks, the "cell" starts with a separator or a line end.
        let is_well_quoted = |cell: &str| {
            !cell.starts_with(['\n', char::from(separator)])
                && source.contains(&format!("\"{}\"", cell.replace('"', "\"\"")))
        };
        Some(Line {
            number: u32::try_from(number).unwrap_or(u32::MAX),
            cells: record.iter().take(width.min(MAX_COLUMNS + 1)).map(sanitize_cell).collect(),
            source: source.lines().find(|line| !line.is_empty()).unwrap_or_default().to_owned(),
            has_stray_quote: record.iter().any(|cell| resembles_rows(&cell)),
            is_well_quoted: record.iter().take(MAX_COLUMNS).filter(resembles_rows).all(is_well_quoted),
            field_count: record.len(),
        })
    });
    lines.filter(|line| !line.cells.is_empty())
}

/// Also removes the quotation marks that the CSV reader leaves in place if a space precedes them.
fn sanitize_cell(cell: &str) -> String {
    let quoted = cell.strip_prefix(" \"").and_then(|rest| rest.strip_suffix('"'));
    sanitized_line(quoted.unwrap_or(cell), MAX_CELL_CHARS)
}

/// How many lines are titles and headings.
fn first_row_index(
    lines: &[Line],
    is_file: impl Fn(&str) -> bool,
    is_known_heading: fn(&str) -> bool,
) -> usize {
    let is_like_address = |cell: &str| cell.contains('@') && (!cell.contains(' ') || address(cell).is_some());
    let leading_lines: Vec<_> = lines
        .iter()
        .take(MAX_HEADING_LINES)
        .take_while(|line| !line.has_cell(&is_file) && !line.has_stray_quote)
        .collect();
    let indexed_cells = lines.iter().flat_map(|line| line.cells.iter().enumerate());
    let address_columns: BTreeSet<_> =
        indexed_cells.filter(|(_, cell)| is_like_address(cell)).map(|(column, _)| column).collect();
    let has_addresses = |column| address_columns.is_empty() || address_columns.contains(&column);
    // A heading such as "e-mail" counts only in a column of addresses.
    let is_headings = |line: &Line| {
        let mut cells = line.cells.iter().enumerate();
        !line.has_cell(is_like_address)
            && cells.any(|(column, cell)| {
                ADDRESS_HEADINGS.contains(&lowercase_letters(cell).as_str()) && has_addresses(column)
            })
    };
    let width = |line: &Line| line.cells.len();
    // A title may have the firm's own address, but is narrower than the headings.
    let has_only_titles_above = |index: usize, headings: &Line| {
        leading_lines
            .iter()
            .take(index)
            .all(|line| !line.has_cell(is_like_address) || width(line) + 1 < width(headings))
    };
    // Takes the first fitting line that is wide enough, and not the widest: a title has one or two cells, and a row may
    // have more than its headings.
    let index_after_headings = |fits: &dyn Fn(usize, &Line) -> bool| {
        let candidates: Vec<_> =
            leading_lines.iter().enumerate().filter(|(index, line)| fits(*index, line)).collect();
        let min_width = candidates.iter().map(|(_, line)| width(line)).max()?.min(3);
        candidates.iter().find(|(_, line)| width(line) >= min_width).map(|(index, _)| index + 1)
    };
    if let Some(first) =
        index_after_headings(&|index, line| is_headings(line) && has_only_titles_above(index, line))
    {
        return first;
    }
    let Some(column) = lines.iter().find_map(|line| line.cells.iter().position(|cell| is_like_address(cell)))
    else {
        return 0;
    };
    let first_address_index =
        leading_lines.iter().position(|line| line.has_cell(is_like_address)).unwrap_or(leading_lines.len());
    let row_width = lines.iter().find(|line| line.has_cell(is_like_address)).map_or(0, width);
    let has_mistyped_address = |line: &Line| is_like_mistyped_address(line.cell(Some(column)));
    // "Tenant" is no heading if a recipient's row has it in the same column.
    let is_heading = |(column, cell): (usize, &String)| {
        is_known_heading(cell)
            && !lines.iter().any(|row| row.cell(Some(column)) == cell && row.has_cell(is_like_address))
    };
    // Headings have a cell in the address column, whereas a row without an address leaves it empty. Without any known
    // heading, a line is a row: a row that is taken for headings would get no letter, and nobody would notice.
    let has_other_headings = |line: &Line| {
        !line.cell(Some(column)).is_empty()
            && width(line) >= row_width.min(2)
            && line.cells.iter().enumerate().any(is_heading)
            && !has_mistyped_address(line)
    };
    let is_like_row = |line: &&Line| {
        width(line) >= row_width.saturating_sub(1).max(2).min(row_width) || has_mistyped_address(line)
    };
    let first_like_row = leading_lines.iter().take(first_address_index).position(is_like_row);
    index_after_headings(&|index, line| index < first_address_index && has_other_headings(line))
        .or(first_like_row)
        .unwrap_or(first_address_index)
}
