//! The limits on a workbook, and why a file is refused as a table.

pub(super) const MAX_FILE_BYTES: usize = 5_000_000;
pub(super) const MAX_UNPACKED_BYTES: usize = 25_000_000;
/// Of all sheets together, with the empty cells among the filled ones.
pub(super) const MAX_CELLS: usize = 2_000_000;
pub(super) const MAX_SHEETS: usize = 100;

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

/// What is left of a limit.
pub(super) struct Budget(pub(super) usize);

impl Budget {
    pub(super) fn spend(&mut self, amount: usize) -> Result<(), Refusal> {
        self.0 = self.0.checked_sub(amount).ok_or(Refusal::TooLarge)?;
        Ok(())
    }
}
