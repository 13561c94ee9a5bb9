//! A mail's path from sealing to its delivery certificate, the gateway's own mails, and the context that all share.
//!
//! May use: `services`, `storage`, `config`, `model`, `common`.

pub(crate) mod accepted_letter;
pub(crate) mod answer;
pub mod brand;
pub mod certify_mail;
pub(crate) mod clock;
pub(crate) mod deletion;
pub mod erasure;
pub(crate) mod evidence;
pub mod gateway;
mod header_text;
pub(crate) mod health;
pub(crate) mod mailing;
pub(crate) mod message;
pub(crate) mod orphans;
pub(crate) mod queue;
pub(crate) mod received;
mod records;
pub(crate) mod retention;
pub mod support;
