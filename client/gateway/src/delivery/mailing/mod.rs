//! The tasks of a mailing: one certifies a row, and one mails the summaries.

mod send;
mod summary;

pub(crate) use send::{hold, in_turn, send_row, submission};
pub(crate) use summary::{
    addressee, defer_obstacle, defer_report, filing_end, send_to_customer, stop_notice, summarize,
};
