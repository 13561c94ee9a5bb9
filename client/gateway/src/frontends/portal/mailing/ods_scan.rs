//! Reads an .ods file's content ahead of calamine, to apply the limits and to find what its sheets show.

use std::collections::HashMap;

use quick_xml::events::{BytesStart, Event};

use super::table::UNREAD_CELL;
use super::visibility::Visibility;
use super::workbook_limits::{Budget, MAX_CELLS, MAX_UNPACKED_BYTES, Refusal};

/// What an .ods file says about a sheet's appearance, and calamine does not report.
#[derive(Default)]
pub(super) struct OdsAppearance {
    pub(super) visibility: Visibility,
    /// By row and column, the text of the cells that store it beside their value. It is [`UNREAD_CELL`] for a cell that
    /// anchors a drawing with text, which calamine adds to the cell's own.
    pub(super) shown_texts: HashMap<(usize, usize), String>,
}

/// By the sheet's name.
pub(super) type OdsAppearances = HashMap<String, OdsAppearance>;

/// Measures an .ods file's sheets with their repeated rows, cells and spaces, all of which calamine expands in memory,
/// and reads their appearance.
pub(super) fn scan_ods(content: &[u8]) -> Result<OdsAppearances, Refusal> {
    let (mut cells, mut text_bytes) = (Budget(MAX_CELLS), Budget(MAX_UNPACKED_BYTES));
    let mut reader = quick_xml::Reader::from_reader(content);
    reader.config_mut().expand_empty_elements = true;
    let count = |element: &BytesStart<'_>, name: &str| -> Result<usize, Refusal> {
        let count = element.try_get_attribute(name)?.map(|attribute| attribute.value.parse::<u32>());
        Ok(count.transpose()?.unwrap_or(1).max(1) as usize)
    };
    let is_hidden = |element: &BytesStart<'_>| -> Result<bool, Refusal> {
        Ok(element
            .try_get_attribute("table:visibility")?
            .is_some_and(|attribute| attribute.value != "visible"))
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
    let (mut sheet_name, mut appearance, mut appearances) =
        (String::new(), OdsAppearance::default(), HashMap::new());
    let (mut declared_columns, mut cell) = (0, OdsCell::default());
    loop {
        let start = reader.buffer_position();
        match reader.read_event()? {
            Event::Start(element) => {
                let level = level(element.name().0);
                depth += usize::from(level.is_some());
                match level {
                    Some(level) if level != depth => return Err(Refusal::Unreadable),
                    Some(1) => {
                        (rows, height, width, declared_columns) = (0, 0, 0, 0);
                        let name = element.try_get_attribute("table:name")?.map(|name| name.value);
                        sheet_name = quick_xml::escape::unescape(&name.unwrap_or_default())?.into_owned();
                    }
                    Some(2) => {
                        row_repeats = count(&element, "table:number-rows-repeated")?;
                        (rows, columns, cell_repeats) = (rows + row_repeats, 0, 0);
                        appearance
                            .visibility
                            .hidden_rows
                            .extend(is_hidden(&element)?.then(|| rows - row_repeats..rows));
                    }
                    Some(_) => {
                        // calamine drops only a row's last run of empty cells.
                        cells.spend(cell_repeats)?;
                        cell_repeats = count(&element, "table:number-columns-repeated")?;
                        columns += cell_repeats;
                        cell = OdsCell::new(&element)?;
                        let is_value = |name: &str| name.contains("value") || name == "table:formula";
                        if element
                            .attributes()
                            .any(|item| item.is_err() || item.is_ok_and(|item| is_value(item.key.0)))
                        {
                            (height, width) = (rows, columns.max(width));
                            copies = row_repeats.saturating_mul(cell_repeats);
                            if element.name().0 == "table:covered-table-cell" {
                                cells.spend(cell_repeats)?;
                                appearance
                                    .visibility
                                    .cover(rows - row_repeats..rows, columns - cell_repeats..columns);
                            }
                        }
                    }
                    None if element.name().0 == "table:table-column" => {
                        let first = declared_columns;
                        declared_columns += count(&element, "table:number-columns-repeated")?;
                        appearance
                            .visibility
                            .hidden_columns
                            .extend(is_hidden(&element)?.then_some(first..declared_columns));
                    }
                    None if depth == 3 => {
                        if element.name().0 == "text:s" {
                            text_bytes.spend(copies.saturating_mul(count(&element, "text:c")?))?;
                        }
                        cell.enter(element.name().0);
                    }
                    None => {}
                }
            }
            Event::Text(text) => cell.add_text(&text.xml10_content()),
            Event::GeneralRef(entity) => {
                cell.add_text(&quick_xml::escape::unescape(&format!("&{};", &*entity))?)
            }
            Event::End(element) => {
                cell.leave(element.name().0);
                if let Some(level) = level(element.name().0) {
                    if let Some(text) = std::mem::take(&mut cell).shown_text().filter(|_| copies > 0) {
                        for row in rows - row_repeats..rows {
                            let positions = (columns - cell_repeats..columns).map(|column| (row, column));
                            appearance.shown_texts.extend(positions.map(|position| (position, text.clone())));
                        }
                    }
                    if level == 1 {
                        appearances.insert(std::mem::take(&mut sheet_name), std::mem::take(&mut appearance));
                    }
                    (depth, copies) = (level - 1, 0);
                    cells.spend(if level == 1 { height.saturating_mul(width) } else { 0 })?;
                }
            }
            Event::Eof => return if depth == 0 { Ok(appearances) } else { Err(Refusal::Unreadable) },
            _ => {}
        }
        text_bytes.spend(copies.saturating_mul(usize::try_from(reader.buffer_position() - start)?))?;
    }
}

/// Collects the text that an .ods cell shows.
#[derive(Default)]
struct OdsCell {
    has_separate_value: bool,
    /// `None` without a paragraph, which some programs do not write.
    text: Option<String>,
    is_in_comment: bool,
    has_drawing: bool,
    has_drawn_text: bool,
}

impl OdsCell {
    fn new(element: &BytesStart<'_>) -> Result<Self, Refusal> {
        let has_separate_value = element.try_get_attribute("office:value")?.is_some()
            || element.try_get_attribute("office:string-value")?.is_some();
        Ok(Self { has_separate_value, ..Self::default() })
    }

    fn enter(&mut self, name: &str) {
        match name {
            "office:annotation" => self.is_in_comment = true,
            "text:p" | "text:s" | "text:tab" | "text:line-break" if !self.is_in_comment => {
                self.text.get_or_insert_default().push(' ');
            }
            _ => self.has_drawing |= name.starts_with("draw:"),
        }
    }

    fn leave(&mut self, name: &str) {
        self.is_in_comment &= name != "office:annotation";
    }

    fn add_text(&mut self, part: &str) {
        self.has_drawn_text |= self.has_drawing && !part.trim().is_empty();
        if let Some(text) = self.text.as_mut().filter(|_| !self.is_in_comment) {
            text.push_str(part);
        }
    }

    fn shown_text(self) -> Option<String> {
        if self.has_drawn_text {
            Some(UNREAD_CELL.to_owned())
        } else {
            self.text.filter(|_| self.has_separate_value)
        }
    }
}
