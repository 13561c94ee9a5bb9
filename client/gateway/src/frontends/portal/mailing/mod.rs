//! Mailings: a draft with a table, whose rows each become a certified mail with files of their own.
//!
//! | module | its job |
//! |---|---|
//! | `compose`, `table_file`, `workbook`, `personal_files` | the table and the files in a draft's form |
//! | `table`, `columns`, `plan` | reads the table, and gives each row its files |
//! | `check`, `doubts`, `review` | finds all problems and warnings; shows them, previews rows, and starts the mailing |
//! | `confirmation` | asks before letters go that are likely slips, at the start and when sending continues |
//! | `access`, `list`, `page` | the mailings and rows that a user may see |
//! | `actions`, `downloads`, `paper` | acts on all of those rows, and exports them |
//! | `copy` | begins a new mailing with the same text |
//!
//! The queue sends the rows: see `delivery::mailing`.

mod access;
pub(super) mod actions;
mod check;
mod columns;
pub(super) mod compose;
mod confirmation;
pub(super) mod copy;
mod doubts;
pub(super) mod downloads;
pub(super) mod list;
pub(super) mod page;
pub(super) mod paper;
pub(super) mod personal_files;
mod plan;
pub(super) mod review;
mod table;
pub(super) mod table_file;
#[cfg(test)]
mod tests;
mod workbook;
