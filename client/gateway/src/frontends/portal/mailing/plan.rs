//! Gives each row of a table its files, and finds all that is wrong with either.
//!
//! A row gets a file only if a cell is that file's whole name, no other file has that name, and no other row names it
//! (`tests`).

use std::collections::{BTreeMap, HashMap, HashSet};

use fairpost_common::text::sanitized_line;
use unicode_normalization::UnicodeNormalization as _;

use super::columns::{Candidates, Columns, has_file_extension, has_mostly, is_known_heading, may_be_name};
use super::table::{self, Line, Table, TooLarge, UNREAD_CELL};
use crate::frontends::portal::upload::MAX_FILES;
use crate::model::mailing::{Row, RowContent, StoredFile};
use crate::model::{address_list, spelling};
use crate::storage::store::portal_drafts::Fields;

pub(super) const MAX_REFERENCE_CHARS: usize = 200;
const MAX_NAME_CHARS: usize = 79;

/// What keeps a row, and so the mailing, from being sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RowError {
    StrayQuote,
    /// In this column, a workbook had a cell whose appearance is unknown.
    UnreadCell(usize),
    NoAddress,
    BadAddress(String),
    BadPhone,
    LongReference,
    NoFile,
    MissingFile(String),
    AmbiguousFile(String),
    /// With another row that names it.
    SharedFile(String, u32),
    /// It is among the attachments for everybody.
    CommonFile(String),
    EmptyFile(String),
    TooLarge,
    TooManyFiles,
    DuplicateOfRow(u32),
}

#[derive(Default)]
pub(super) struct Plan {
    pub(super) table: Table,
    pub(super) columns: Columns,
    /// The roles that several columns could have, each with its candidates. No row is read until the user has chosen.
    pub(super) ambiguous_roles: Vec<(&'static str, Vec<usize>)>,
    /// The columns of file names that have no role.
    pub(super) unused_file_columns: Vec<usize>,
    /// The rows whose address another row has too, with another name.
    pub(super) rows_sharing_address: Vec<u32>,
    /// The rows without a fault.
    pub(super) rows: Vec<Row>,
    /// By the row's number.
    pub(super) row_errors: BTreeMap<u32, Vec<RowError>>,
    /// The files that no row names.
    pub(super) unused_files: Vec<StoredFile>,
    /// The files that a row names, but that are empty or share their name.
    pub(super) unusable_files: Vec<StoredFile>,
}

/// Equal for names that differ only in letter case or Unicode normalization. `ß` is not `ss`, and `ü` is not `u`.
fn file_key(name: &str) -> String {
    name.nfd()
        .flat_map(char::to_lowercase)
        .map(|letter| if letter == 'ς' { 'σ' } else { letter })
        .nfc()
        .collect()
}

fn by_key(files: &[StoredFile]) -> HashMap<String, Vec<&StoredFile>> {
    let mut groups = HashMap::<_, Vec<_>>::new();
    for file in files {
        groups.entry(file_key(&file.name)).or_default().push(file);
    }
    groups
}

fn file_cells(line: &Line, columns: Columns) -> Vec<&str> {
    let mut cells = vec![line.cell(columns.file), line.cell(columns.second_file)];
    cells.retain(|cell| !cell.is_empty());
    cells.dedup_by_key(|cell| file_key(cell));
    cells
}

impl Plan {
    /// `content_digests` are by a file's id, and `max_bytes` is the limit on the files of one mail.
    pub(super) fn new(
        fields: &Fields,
        per_recipient_files: &[StoredFile],
        content_digests: &HashMap<String, String>,
        common_files: &[StoredFile],
        max_bytes: u64,
    ) -> Result<Self, TooLarge> {
        let (per_recipient_files_by_key, common_files_by_key) =
            (by_key(per_recipient_files), by_key(common_files));
        let is_uploaded = |cell: &str| per_recipient_files_by_key.contains_key(&file_key(cell));
        let is_file = |cell: &str| {
            let key = file_key(cell);
            per_recipient_files_by_key.contains_key(&key)
                || common_files_by_key.contains_key(&key)
                || key.ends_with(".pdf")
        };
        let table = Table::read(fields.untrimmed("table"), is_file, is_known_heading)?;
        let candidates = Candidates::of(&table, is_file);
        let is_like_file = |cell: &str| is_file(cell) || has_file_extension(cell);
        let guess = Columns::guess(&table, &candidates, is_like_file, is_uploaded);
        let mut columns = Columns::decode_saved(fields.get("columns"), &table).unwrap_or(guess);
        let needs_phone = fields.get("factor") == "sms";
        (columns.address, columns.phone) =
            (columns.address.or(guess.address), columns.phone.or(guess.phone).filter(|_| needs_phone));
        let mut ambiguous_roles = Vec::new();
        ambiguous_roles.extend(columns.address.is_none().then_some(("address", candidates.addresses)));
        ambiguous_roles
            .extend((needs_phone && columns.phone.is_none()).then_some(("phone", candidates.phones)));
        ambiguous_roles.retain(|(_, candidates)| candidates.len() > 1);
        let file_content =
            |name: &str| match per_recipient_files_by_key.get(&file_key(name)).map(Vec::as_slice) {
                Some([file]) => content_digests.get(&file.id).cloned(),
                _ => None,
            };
        let duplicates = find_duplicates(&table, columns, file_content);
        let mut rows_by_file_key = HashMap::<_, Vec<_>>::new();
        for line in &table.rows {
            for cell in file_cells(line, columns) {
                // A doubled row must not make its file look shared, since the advice for that would send it twice.
                let rows = rows_by_file_key.entry(file_key(cell)).or_default();
                rows.extend((!duplicates.contains_key(&line.number)).then_some(line.number));
            }
        }
        let unused_file_columns = (0..table.width())
            .filter(|column| !columns.has_role(*column) && has_mostly(&table, *column, is_like_file));
        let mut plan = Self {
            columns,
            ambiguous_roles,
            unused_file_columns: unused_file_columns.collect(),
            rows_sharing_address: rows_sharing_address(&table, columns),
            ..Self::default()
        };
        for file in per_recipient_files {
            let key = file_key(&file.name);
            if !rows_by_file_key.contains_key(&key) {
                plan.unused_files.push(file.clone());
            } else if file.size == 0
                || per_recipient_files_by_key.get(&key).is_some_and(|files| files.len() > 1)
            {
                plan.unusable_files.push(file.clone());
            }
        }
        let matcher = Matcher {
            fields,
            columns,
            common_files,
            max_bytes,
            per_recipient_files_by_key,
            common_files_by_key,
            rows_by_file_key,
        };
        for line in table.rows.iter().filter(|_| plan.ambiguous_roles.is_empty()) {
            let row = match duplicates.get(&line.number) {
                Some(first) => Err(vec![RowError::DuplicateOfRow(*first)]),
                None => matcher.parse_row(line),
            };
            match row {
                Ok(row) => plan.rows.push(row),
                Err(row_errors) => _ = plan.row_errors.insert(line.number, row_errors),
            }
        }
        number_letters(&mut plan.rows);
        Ok(Self { table, ..plan })
    }
}

fn recipient_name(line: &Line, columns: Columns) -> String {
    let name =
        sanitized_line(&[line.cell(columns.name), line.cell(columns.surname)].join(" "), MAX_NAME_CHARS);
    let address_cell = line.cell(columns.address);
    match name.is_empty() && table::address(address_cell).is_some() {
        true => address_list::names(address_cell).into_values().next().unwrap_or_default(),
        false => name,
    }
}

/// The lines that have a valid address, each with that address in lower case.
fn addressed_lines(table: &Table, columns: Columns) -> impl Iterator<Item = (&Line, String)> {
    table.rows.iter().filter(|line| !line.has_stray_quote).filter_map(move |line| {
        Some((line, table::address(line.cell(columns.address))?.as_str().to_ascii_lowercase()))
    })
}

/// Maps each row that repeats an earlier one's letter to that row. Files are compared by their content, if it is known.
fn find_duplicates(
    table: &Table,
    columns: Columns,
    file_content: impl Fn(&str) -> Option<String>,
) -> HashMap<u32, u32> {
    let (mut first_rows, mut duplicates) = (HashMap::new(), HashMap::new());
    for (line, address) in addressed_lines(table, columns) {
        let files = file_cells(line, columns).into_iter();
        let mut files: Vec<_> = files.map(|name| file_content(name).ok_or_else(|| file_key(name))).collect();
        files.sort();
        let name = spelling::normalize_spelling(&recipient_name(line, columns));
        let first =
            *first_rows.entry((address, name, line.cell(columns.reference), files)).or_insert(line.number);
        let is_readable = line.cell(columns.reference) != UNREAD_CELL;
        duplicates.extend((first != line.number && is_readable).then_some((line.number, first)));
    }
    duplicates
}

/// Without a column of names, any column that could have them is compared.
fn rows_sharing_address(table: &Table, columns: Columns) -> Vec<u32> {
    let has_names = columns.name.or(columns.surname).is_some();
    let substitutes: Vec<_> = (0..table.width())
        .filter(|column| !has_names && !columns.has_role(*column) && has_mostly(table, *column, may_be_name))
        .collect();
    let lines: Vec<_> = addressed_lines(table, columns).collect();
    let mut names = HashMap::<_, HashSet<_>>::new();
    for (line, address) in &lines {
        let cells: String = substitutes.iter().map(|column| line.cell(Some(*column))).collect();
        let name = spelling::normalize_spelling(&(recipient_name(line, columns) + &cells));
        names.entry(address).or_default().extend(Some(name).filter(|name| !name.is_empty()));
    }
    let is_shared = |address| names.get(address).is_some_and(|names| names.len() > 1);
    lines.iter().filter(|(_, address)| is_shared(address)).map(|(line, _)| line.number).collect()
}

/// Sets `among` to `[position, total]` in the rows of each recipient who gets several letters.
fn number_letters(rows: &mut [Row]) {
    let mut by_recipient = HashMap::<_, Vec<_>>::new();
    for Row { recipient, content, .. } in rows {
        by_recipient.entry(recipient.as_str().to_ascii_lowercase()).or_default().push(content);
    }
    for letters in by_recipient.into_values().filter(|letters| letters.len() > 1) {
        let total = letters.len() as u32;
        letters.into_iter().zip(1..).for_each(|(letter, position)| letter.among = Some([position, total]));
    }
}

struct Matcher<'m> {
    fields: &'m Fields,
    columns: Columns,
    common_files: &'m [StoredFile],
    max_bytes: u64,
    per_recipient_files_by_key: HashMap<String, Vec<&'m StoredFile>>,
    common_files_by_key: HashMap<String, Vec<&'m StoredFile>>,
    rows_by_file_key: HashMap<String, Vec<u32>>,
}

impl Matcher<'_> {
    /// Validates a line, and finds its files. `among`, the position among one recipient's letters, is set later.
    fn parse_row(&self, line: &Line) -> Result<Row, Vec<RowError>> {
        if line.has_stray_quote {
            return Err(vec![RowError::StrayQuote]);
        }
        let columns = self.columns;
        let used_columns = columns.roles().into_iter().filter_map(|(.., column)| column);
        let unread_cells: Vec<_> = used_columns
            .filter(|column| line.cell(Some(*column)) == UNREAD_CELL)
            .map(RowError::UnreadCell)
            .collect();
        if !unread_cells.is_empty() {
            return Err(unread_cells);
        }
        let address_cell = line.cell(columns.address);
        let recipient = table::address(address_cell);
        let mut row_errors = match recipient {
            Some(_) => Vec::new(),
            None if address_cell.is_empty() => vec![RowError::NoAddress],
            None => vec![RowError::BadAddress(address_cell.to_owned())],
        };
        let file_names = file_cells(line, columns);
        let mut files = Vec::new();
        for name in &file_names {
            match self.find_file(line.number, name) {
                Ok(file) => files.push(file),
                Err(row_error) => row_errors.push(row_error),
            }
        }
        let phone = spelling::phone_number(line.cell(columns.phone));
        let reference = Some(line.cell(columns.reference)).filter(|cell| !cell.is_empty());
        let reference =
            sanitized_line(reference.unwrap_or(self.fields.get("reference")), MAX_REFERENCE_CHARS);
        let bytes: u64 = files.iter().chain(self.common_files).map(|file| file.size).sum();
        for (applies, row_error) in [
            (file_names.is_empty() && columns.file.or(columns.second_file).is_some(), RowError::NoFile),
            (phone.is_none() && self.fields.get("factor") == "sms", RowError::BadPhone),
            (reference.chars().count() > MAX_REFERENCE_CHARS, RowError::LongReference),
            (bytes > self.max_bytes, RowError::TooLarge),
            (files.len() + self.common_files.len() > MAX_FILES, RowError::TooManyFiles),
        ] {
            row_errors.extend(applies.then_some(row_error));
        }
        let name = recipient_name(line, columns);
        let content = RowContent { name, reference, phone: phone.unwrap_or_default(), among: None, files };
        let recipient = recipient.filter(|_| row_errors.is_empty()).ok_or(row_errors)?;
        Ok(Row { number: line.number, recipient, content })
    }

    fn find_file(&self, row: u32, name: &str) -> Result<StoredFile, RowError> {
        let key = file_key(name);
        let name = name.to_owned();
        if self.common_files_by_key.contains_key(&key) {
            return Err(RowError::CommonFile(name));
        }
        if let Some(other) =
            self.rows_by_file_key.get(&key).into_iter().flatten().find(|other| **other != row)
        {
            return Err(RowError::SharedFile(name, *other));
        }
        match self.per_recipient_files_by_key.get(&key).map(Vec::as_slice).unwrap_or_default() {
            [] => Err(RowError::MissingFile(name)),
            [file] if file.size == 0 => Err(RowError::EmptyFile(name)),
            [file] => Ok((*file).clone()),
            _ => Err(RowError::AmbiguousFile(name)),
        }
    }
}
