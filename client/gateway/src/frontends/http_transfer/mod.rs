//! Large request and response bodies, for all HTTP front ends.

mod drain;
mod resumable;
pub(crate) mod zip;

pub(crate) use drain::drain_unread_body;
pub(crate) use resumable::{Download, download, show_in_browser};
