//! Reads which rows, columns and cells of an .xlsx file's sheets are hidden, which calamine does not report.

use std::collections::HashMap;
use std::io::{Cursor, Read as _};

use quick_xml::events::{BytesStart, Event};
use zip::ZipArchive;

use super::table::MAX_COLUMNS;
use super::visibility::Visibility;
use super::workbook_limits::{Budget, MAX_CELLS, MAX_UNPACKED_BYTES, Refusal};

pub(super) struct Package<'b> {
    archive: ZipArchive<Cursor<&'b [u8]>>,
    /// Several sheets can name the same part, so reading has a limit of its own.
    unpacked_bytes: Budget,
    paths_by_sheet: HashMap<String, String>,
}

impl<'b> Package<'b> {
    pub(super) fn open(bytes: &'b [u8]) -> Result<Self, Refusal> {
        let archive = ZipArchive::new(Cursor::new(bytes))?;
        let mut package =
            Self { archive, unpacked_bytes: Budget(MAX_UNPACKED_BYTES), paths_by_sheet: HashMap::new() };
        let mut workbook = "xl/workbook.xml".to_owned();
        package.visit("_rels/.rels", |element| {
            if attribute(element, "Type")?.ends_with("/officeDocument") {
                workbook = attribute(element, "Target")?;
            }
            Ok(())
        })?;
        let (directory, name) = workbook.rsplit_once('/').unwrap_or(("", &workbook));
        let mut targets = HashMap::new();
        package.visit(&format!("{directory}/_rels/{name}.rels"), |element| {
            let target = attribute(element, "Target")?;
            let path = if target.starts_with('/') { target } else { format!("{directory}/{target}") };
            targets.insert(attribute(element, "Id")?, path);
            Ok(())
        })?;
        let mut paths_by_sheet = HashMap::new();
        package.visit(&workbook, |element| {
            if element.local_name().as_ref() == "sheet"
                && let Some(path) = targets.remove(&attribute(element, "id")?)
            {
                paths_by_sheet.insert(attribute(element, "name")?, path);
            }
            Ok(())
        })?;
        Ok(Self { paths_by_sheet, ..package })
    }

    pub(super) fn visibility(&mut self, sheet: &str) -> Result<Visibility, Refusal> {
        let path = self.paths_by_sheet.get(sheet).ok_or(Refusal::Unreadable)?.clone();
        let (mut visibility, mut row) = (Visibility::default(), 0_usize);
        let mut merged_columns = Budget(MAX_CELLS);
        self.visit(&path, |element| {
            let is_hidden = |size: &str| -> Result<bool, Refusal> {
                Ok(matches!(attribute(element, "hidden")?.as_str(), "1" | "true")
                    || attribute(element, size)?.parse::<f64>() == Ok(0.0))
            };
            match element.local_name().as_ref() {
                "row" => {
                    // Rows count from 1, and one without a number follows the last.
                    row = attribute(element, "r")?.parse().unwrap_or(row.saturating_add(1));
                    visibility.hidden_rows.extend(is_hidden("ht")?.then(|| row.saturating_sub(1)..row));
                }
                "col" if is_hidden("width")? => {
                    let first: usize = attribute(element, "min")?.parse()?;
                    visibility
                        .hidden_columns
                        .push(first.saturating_sub(1)..attribute(element, "max")?.parse()?);
                }
                "mergeCell" => {
                    if let Some((first, last)) = attribute(element, "ref")?.split_once(':') {
                        let ((top, left), (bottom, right)) = (position(first)?, position(last)?);
                        // A table with a cell further right is refused anyway.
                        let columns = left + 1..right.min(MAX_COLUMNS) + 1;
                        merged_columns.spend(columns.len() + 1)?;
                        visibility.cover(top + 1..bottom + 1, left..left + 1);
                        visibility.cover(top..bottom + 1, columns);
                    }
                }
                "sheetView" => {
                    visibility.hides_zeros |=
                        matches!(attribute(element, "showZeros")?.as_str(), "0" | "false");
                }
                _ => {}
            }
            Ok(())
        })?;
        visibility.hidden_rows.sort_by_key(|rows| rows.start);
        visibility.hidden_columns.sort_by_key(|columns| columns.start);
        Ok(visibility)
    }

    /// Calls `on_element` for each element of the part at `path`.
    fn visit(
        &mut self,
        path: &str,
        mut on_element: impl FnMut(&BytesStart<'_>) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        // Some programs write backslashes or another letter case, which calamine accepts.
        let normalize = |path: &str| path.replace('\\', "/").trim_start_matches('/').to_ascii_lowercase();
        let (path, mut content) = (normalize(path), Vec::new());
        for index in 0..self.archive.len() {
            let mut entry = self.archive.by_index(index)?;
            if normalize(&String::from_utf8_lossy(entry.name_raw())) == path {
                content.clear();
                entry.read_to_end(&mut content)?;
                self.unpacked_bytes.spend(content.len())?;
            }
        }
        let mut reader = quick_xml::Reader::from_reader(content.as_slice());
        loop {
            match reader.read_event()? {
                Event::Start(element) | Event::Empty(element) => on_element(&element)?,
                Event::Eof => return Ok(()),
                _ => {}
            }
        }
    }
}

/// The row and column, from 0, of a cell's name such as "B7".
fn position(name: &str) -> Result<(usize, usize), Refusal> {
    let (letters, digits) = name.split_at(name.find(|symbol: char| symbol.is_ascii_digit()).unwrap_or(0));
    let column = letters.bytes().try_fold(0_u16, |column, letter| {
        column.checked_mul(26)?.checked_add(u16::from(letter.to_ascii_uppercase().checked_sub(b'A')?) + 1)
    });
    let column = column.and_then(|column| column.checked_sub(1)).ok_or(Refusal::Unreadable)?;
    Ok((digits.parse::<u32>()?.saturating_sub(1) as usize, column.into()))
}

/// The value of the attribute with this name in any namespace; empty if there is none.
fn attribute(element: &BytesStart<'_>, name: &str) -> Result<String, Refusal> {
    for attribute in element.attributes().with_checks(false) {
        let attribute = attribute?;
        if attribute.key.local_name().as_ref() == name {
            return Ok(quick_xml::escape::unescape(&attribute.value)?.into_owned());
        }
    }
    Ok(String::new())
}
