//! Mails as people write, receive and save them: addresses, drafts, MIME, and the sealed part.
//!
//! May use: `files`.

pub mod address;
pub mod draft;
pub mod file_import;
pub mod mail;
pub mod sealed_mail;
