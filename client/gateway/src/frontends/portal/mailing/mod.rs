//! Mailings: a draft with a table, whose rows each become a certified mail with files of their own.
//!
//! | module | its job |
//! |---|---|
//! | `compose`, `table_file`, `personal_files` | the table and the files in a draft's form |
//! | `workbook`, `workbook_limits` | reads a workbook as its user saw it |
//! | `ods_scan`, `xlsx_visibility`, `visibility`, `number_format` | what its sheets hide, and how they show values |
//! | `table`, `columns`, `plan` | reads the table, and gives each row its files |
//! | `check`, `doubts`, `review` | finds all problems and warnings; shows them, previews rows, and starts the mailing |
//! | `confirmation`, `swapped_files` | asks about likely slips, at the start and when sending continues |
//! | `access`, `list`, `page` | the mailings and rows that a user may see |
//! | `actions`, `downloads`, `paper` | acts on all of those rows, and exports them |
//! | `copy` | begins a new mailing with the same text |
//!
//! The queue sends the rows: see `delivery::mailing`.

pub(super) mod access;
pub(super) mod actions;
mod check;
mod columns;
pub(super) mod compose;
mod confirmation;
pub(super) mod copy;
mod doubts;
pub(super) mod downloads;
pub(super) mod list;
mod number_format;
mod ods_scan;
pub(super) mod page;
pub(super) mod paper;
pub(super) mod personal_files;
mod plan;
pub(super) mod review;
mod swapped_files;
mod table;
pub(super) mod table_file;
#[cfg(test)]
mod tests;
mod visibility;
mod workbook;
mod workbook_limits;
mod xlsx_visibility;
