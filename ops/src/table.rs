//! Text tables with aligned columns.

/// Formats rows, starting with the header row, in columns as wide as their widest cell.
pub(crate) fn text<const N: usize>(rows: impl IntoIterator<Item = [String; N]>) -> String {
    let rows: Vec<[String; N]> = rows.into_iter().collect();
    let mut widths = [0; N];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let mut text = String::new();
    for row in rows {
        let cells: Vec<String> =
            row.iter().zip(widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
        text.push_str(cells.join("  ").trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn columns_are_as_wide_as_they_must_be() {
        let rows = [["A", "B"], ["long", ""], ["ä", "b"]].map(|row| row.map(str::to_owned));
        assert_eq!(super::text(rows.into_iter()), "A     B\nlong\nä     b\n");
    }
}
