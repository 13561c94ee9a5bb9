//! Which cells of a workbook's sheet its user sees.

use std::ops::Range;

/// What a sheet hides. The ranges count from 0, and are in ascending order.
#[derive(Default)]
pub(super) struct Visibility {
    pub(super) hidden_rows: Vec<Range<usize>>,
    pub(super) hidden_columns: Vec<Range<usize>>,
    pub(super) hides_zeros: bool,
}

impl Visibility {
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
