//! Keeps merged cells from overlapping.

use std::collections::HashMap;

use super::dom::{Dom, Element};
use super::rules::RULES;

/// How many columns and rows a cell takes.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub(super) columns: usize,
    pub(super) rows: usize,
}

/// For a row group with a `rowspan`: the span of itself, its rows and its cells, by node. A `colspan` stops before the
/// first column that a cell above occupies.
pub(super) fn limit_spans(dom: &Dom, group: usize) -> HashMap<usize, Span> {
    let rows = || dom.child_elements(group, &["tr"]).map(|(row, _)| row);
    let cells = |row| dom.child_elements(row, &["td", "th"]);
    if !rows().flat_map(cells).any(|(_, cell)| span(cell, "rowspan") > 1) {
        return HashMap::new();
    }
    let mut spans: HashMap<_, _> =
        rows().chain([group]).map(|id| (id, Span { columns: 1, rows: 1 })).collect();
    let mut first_free_rows = vec![0; RULES.limits.columns_with_rowspan];
    for (row_index, row) in rows().enumerate() {
        let mut column = 0;
        for (id, cell) in cells(row) {
            column += first_free_rows.iter().skip(column).take_while(|free| **free > row_index).count();
            let max_columns = span(cell, "colspan");
            let occupied =
                first_free_rows.iter().skip(column).take(max_columns).position(|free| *free > row_index);
            let columns = occupied.unwrap_or(max_columns);
            let mut rows = 1;
            if let Some(covered) = first_free_rows.get_mut(column..column + columns) {
                rows = span(cell, "rowspan");
                covered.fill(row_index + rows);
            }
            spans.insert(id, Span { columns, rows });
            column += columns;
        }
    }
    spans
}

fn span(cell: &Element, name: &str) -> usize {
    let value = cell.attribute(name).filter(|value| RULES.allows_attribute(name, value));
    value.and_then(|value| value.parse().ok()).unwrap_or(1)
}
