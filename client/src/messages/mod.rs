//! Mails as people write, receive and save them: addresses, drafts, MIME, and the sealed part.
//!
//! May use: `files`.

pub mod address;
pub(crate) mod draft;
pub mod file_import;
pub(crate) mod mail;
pub(crate) mod sealed_mail;
