//! Writes a table so that each cell stays in its column, no cells overlap, and all fit on paper.
//!
//! Rows and columns without content are left out. A table with one column left is only layout.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use maud::{Markup, PreEscaped, html};

use super::lines::Extent;
use super::styles::integer;
use super::{List, Scope, Writer};
use crate::mail_viewer::html::dom::{Dom, Element, NodeData};
use crate::mail_viewer::html::writer::is_numeric_cell;

/// HTML's limit for `colspan`. A cell further to the right does not span rows.
const MAX_SPAN: usize = 1000;
/// More columns, with those of inner tables, don't fit on paper. The cells are then listed with their column's number.
const MAX_COLUMNS: usize = 20;
/// In digits: the padding of a cell, what fits on a phone, and what fits on the page in the normal and the small font.
const PADDING_WIDTH: usize = 2;
const PHONE_WIDTH: usize = 34;
const NORMAL_FONT_WIDTH: usize = 60;
const SMALL_FONT_WIDTH: usize = 80;

/// A cell with content.
struct Cell {
    rows: Range<usize>,
    columns: Range<usize>,
    markup: String,
    extent: Extent,
    is_numeric: bool,
    is_right_aligned: bool,
}

impl Writer<'_, '_, '_> {
    pub(super) fn write_table(&mut self, dom: &Dom, table: usize, scope: Scope, list: &mut Option<List>) {
        self.lines.block_tag("<div>");
        for (caption, _) in dom.child_elements(table, &["caption"]) {
            self.write_node(dom, caption, scope, list);
        }
        let (mut cells, mut first_row) = (Vec::new(), 0);
        for tag in [&["thead"], &["tbody"], &["tfoot"]] {
            for (group, element) in dom.child_elements(table, tag) {
                let scope =
                    scope.inner(element.tag(), &self.rules.style_of(element, scope.ordered_list_level));
                first_row = self.collect_rows(dom, group, first_row, &mut cells, scope, list);
            }
        }
        let (markup, extent) = lay_out(&cells);
        self.lines.block(&markup.0, extent);
        self.write_comments_between_cells(dom, table, scope, list);
        self.lines.block_tag("</div>");
    }

    /// Returns the number of the row that follows the group.
    fn collect_rows(
        &mut self,
        dom: &Dom,
        group: usize,
        first_row: usize,
        cells: &mut Vec<Cell>,
        scope: Scope,
        list: &mut Option<List>,
    ) -> usize {
        let end_row = first_row + dom.child_elements(group, &["tr"]).count();
        let mut first_free_rows = Vec::new();
        for (row, (row_id, element)) in (first_row..).zip(dom.child_elements(group, &["tr"])) {
            let scope = scope.inner("tr", &self.rules.style_of(element, scope.ordered_list_level));
            let mut next_column = 0;
            for (id, element) in dom.child_elements(row_id, &["td", "th"]) {
                let (rows, columns) = place(element, row..end_row, next_column, &mut first_free_rows);
                next_column = columns.end;
                let outer_text = self.lines.start_cell();
                self.write_node(dom, id, scope, list);
                if let Some((markup, extent)) = self.lines.end_cell(outer_text) {
                    let (is_numeric, is_right_aligned) =
                        (is_numeric_cell(dom, id), is_right_aligned(dom, id));
                    cells.push(Cell { rows, columns, markup, extent, is_numeric, is_right_aligned });
                }
            }
        }
        end_row
    }

    fn write_comments_between_cells(&mut self, dom: &Dom, id: usize, scope: Scope, list: &mut Option<List>) {
        for child in dom.node(id).into_iter().flat_map(|node| &node.children) {
            match dom.node(*child).map(|node| &node.data) {
                Some(NodeData::ConditionalComment(_)) => self.write_node(dom, *child, scope, list),
                Some(NodeData::Element(element))
                    if matches!(element.tag(), "colgroup" | "thead" | "tbody" | "tfoot" | "tr") =>
                {
                    self.write_comments_between_cells(dom, *child, scope, list);
                }
                _ => {}
            }
        }
    }
}

/// The rows and columns of a cell. `first_free_rows` records for each column how far the cells above reach.
fn place(
    cell: &Element,
    remaining_rows: Range<usize>,
    mut column: usize,
    first_free_rows: &mut Vec<usize>,
) -> (Range<usize>, Range<usize>) {
    while first_free_rows.get(column).is_some_and(|free_row| *free_row > remaining_rows.start) {
        column += 1;
    }
    let span = |name| integer(cell, name).and_then(|span| usize::try_from(span).ok()).unwrap_or(1);
    let columns = column..column + span("colspan").clamp(1, MAX_SPAN);
    let height = match span("rowspan") {
        0 => remaining_rows.len(),
        height => height.min(remaining_rows.len()),
    };
    let rows = remaining_rows.start..remaining_rows.start + height;
    if height > 1 {
        first_free_rows.resize(first_free_rows.len().max(columns.end.min(MAX_SPAN)), 0);
        for free_row in first_free_rows.iter_mut().take(columns.end).skip(column) {
            *free_row = rows.end.max(*free_row);
        }
    }
    (rows, columns)
}

/// Outlook aligns the paragraph in a cell, and other programs the cell.
fn is_right_aligned(dom: &Dom, cell: usize) -> bool {
    dom.descendants(cell).take(3).any(|(_, node)| match &node.data {
        NodeData::Element(element) => {
            let style = element.attribute("style").unwrap_or_default().replace(' ', "");
            element.attribute("align") == Some("right") || style.contains("text-align:right")
        }
        _ => false,
    })
}

fn lay_out(cells: &[Cell]) -> (Markup, Extent) {
    let mut column_extents = BTreeMap::<usize, Extent>::new();
    for cell in cells {
        let column = column_extents.entry(cell.columns.start).or_default();
        let min_width = if cell.is_numeric { cell.extent.max_width } else { cell.extent.min_width };
        column.min_width = column.min_width.max(min_width + PADDING_WIDTH);
        column.columns = column.columns.max(cell.extent.columns).max(1);
    }
    let extent = Extent {
        min_width: column_extents.values().map(|column| column.min_width).sum(),
        max_width: cells.iter().map(|cell| cell.extent.max_width).sum(),
        columns: column_extents.values().map(|column| column.columns).sum(),
    };
    let columns: Vec<usize> = column_extents.keys().copied().collect();
    if columns.len() > 1 && extent.columns <= MAX_COLUMNS {
        return (grid(cells, &columns, extent.min_width), extent);
    }
    let markup = html! {
        @for row in cells.chunk_by(|one, next| one.rows.start == next.rows.start) {
            div.paragraph[columns.len() > 1] {
                @for cell in row {
                    div {
                        @if columns.len() > 1 { small { "[" (cell.columns.start + 1) "] " } }
                        (PreEscaped(&cell.markup))
                    }
                }
            }
        }
    };
    let max = |field: fn(&Extent) -> usize| cells.iter().map(|cell| field(&cell.extent)).max().unwrap_or(0);
    (markup, Extent { min_width: max(|cell| cell.min_width), columns: max(|cell| cell.columns), ..extent })
}

/// `columns` are those in which a cell starts.
fn grid(cells: &[Cell], columns: &[usize], min_width: usize) -> Markup {
    let rows = Vec::from_iter(cells.iter().map(|cell| cell.rows.start).collect::<BTreeSet<_>>());
    let mut first_free_rows = vec![0; columns.len()];
    let mut body = String::new();
    for (row, row_cells) in cells.chunk_by(|one, next| one.rows.start == next.rows.start).enumerate() {
        body.push_str("<tr>");
        for (index, column) in columns.iter().enumerate() {
            let free_count =
                first_free_rows.iter().skip(index).take_while(|free_row| **free_row <= row).count();
            let Some(cell) = row_cells.iter().find(|cell| cell.columns.start == *column) else {
                body.push_str(if free_count > 0 { "<td></td>" } else { "" });
                continue;
            };
            // A browser would draw a cell over one that reaches down from above.
            let width = (columns.partition_point(|other| *other < cell.columns.end) - index).min(free_count);
            let height = rows.partition_point(|other| *other < cell.rows.end) - row;
            // `place` records no rows beyond this column.
            let height = if cell.columns.end > MAX_SPAN { 1 } else { height };
            first_free_rows.iter_mut().skip(index).take(width).for_each(|free_row| *free_row = row + height);
            let markup = html! {
                td colspan=[(width > 1).then_some(width)] rowspan=[(height > 1).then_some(height)]
                    align=[cell.is_right_aligned.then_some("right")] data-number[cell.is_numeric] {
                    (PreEscaped(&cell.markup))
                }
            };
            body.push_str(&markup.0);
        }
        body.push_str("</tr>");
    }
    html! {
        div.table {
            table.grid[rows.len() > 1].tight[min_width > PHONE_WIDTH].wide[min_width > NORMAL_FONT_WIDTH]
                .widest[min_width > SMALL_FONT_WIDTH] dir="auto" { (PreEscaped(body)) }
        }
    }
}
