//! What senders and recipients sign: terms, receipts, requests and cards.
//!
//! May use: `cluster`, `crypto`, `encoding`.

pub mod delivery_terms;
pub mod evidence;
pub mod public_key_file;
pub mod request;
pub mod sealed_mail_header;
