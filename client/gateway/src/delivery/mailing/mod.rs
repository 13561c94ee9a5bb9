//! The tasks of a mailing: one certifies a row, and one mails the summaries.

mod send;
mod summary;

pub(crate) use send::{send_row, submission};
pub(crate) use summary::{defer_obstacle, defer_report, filing_end, summarize};
