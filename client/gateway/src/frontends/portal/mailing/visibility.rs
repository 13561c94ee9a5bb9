//! Which cells of a workbook's sheet its user sees.

use std::collections::BTreeMap;
use std::ops::Range;

/// What a sheet hides. The ranges count from 0, and are in ascending order.
#[derive(Default)]
pub(super) struct Visibility {
    pub(super) hidden_rows: Vec<Range<usize>>,
    pub(super) hidden_columns: Vec<Range<usize>>,
    pub(super) hides_zeros: bool,
    /// The cells that a merged cell covers, which may keep their content: the end of each run of rows, by its column
    /// and its first row.
    covered_runs: BTreeMap<(usize, usize), usize>,
}

impl Visibility {
    pub(super) fn cover(&mut self, rows: Range<usize>, columns: Range<usize>) {
        let columns = columns.filter(|_| !rows.is_empty());
        self.covered_runs.extend(columns.map(|column| ((column, rows.start), rows.end)));
    }

    pub(super) fn is_covered(&self, (row, column): (usize, usize)) -> bool {
        self.covered_runs.range((column, 0)..=(column, row)).next_back().is_some_and(|(_, end)| row < *end)
    }

    pub(super) fn hides_row(&self, row: usize) -> bool {
        contains(&self.hidden_rows, row)
    }

    pub(super) fn hides_column(&self, column: usize) -> bool {
        contains(&self.hidden_columns, column)
    }
}

fn contains(ranges: &[Range<usize>], index: usize) -> bool {
    ranges.get(ranges.partition_point(|range| range.end <= index)).is_some_and(|range| range.contains(&index))
}
