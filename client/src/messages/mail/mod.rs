//! Writes the cover mail around a sealed part, and finds the sealed part again in a received mail.
//!
//! # Specification
//!
//! ```text
//! multipart/mixed
//! ├─ multipart/alternative: text/plain, text/html           what this is, until when, how to open it
//! └─ application/vnd.fairpost.sealed+cose; name="message.fairpost"                       in base64
//! ```
//!
//! (RFC 5322, RFC 2045 to 2047.) Nothing outside the sealed bytes is relied on: relays rewrite headers, add footers,
//! re-encode and flatten parts, and people forward mails. So the part is recognized by, in this order, its media type,
//! the extension of its file name, or its first bytes; in the mail itself, in a mail forwarded as `message/rfc822` (or
//! as a `.eml` file, or as a text), or as the bare saved attachment. Where a header was lost in transit, its base64 is
//! recognized by its first bytes, whatever surrounds it. Outlook's TNEF containers (`winmail.dat`) and opaque-signed
//! mails from gateways (`smime.p7m`) are searched too.
//!
//! # Guarantees
//!
//! - The sealed bytes come out as they went in ([`pack()`], [`find`]; `a_mangled_mail_gives_back_the_same_bytes`).
//! - Neither the sealed mail's subject nor anything else of its content gets into the cover: [`CoverMail`] has no place
//!   for it. No value can add a header of its own ([`pack()`]; `a_message_id_cannot_add_a_header`).
//! - Memory does not grow with the mail: both functions stream. [`find`] buffers candidate parts in a
//!   [`Spool`](crate::Spool) (`a_long_mail_is_never_held_in_memory`).
//! - No input makes [`find`] panic or exceed its limits: [`MAX_FORWARDED`], [`MAX_NESTED`], [`MAX_HEADER`],
//!   [`MAX_FIELD`] (`any_bytes_are_survived`, and a test for each limit).

mod body;
mod cover_mail;
mod find_encrypted_attachment;
mod line_reader;
mod mime_headers;
pub(crate) mod mime_walk;
#[cfg(test)]
mod simulated_relay_edits;
#[cfg(test)]
mod tests;
mod tnef;

use std::io;

use fairpost_proto::ids::Timestamp;

pub use cover_mail::{CoverMail, pack};
pub use find_encrypted_attachment::{DetectionMethod, SealedPart, find};
pub(crate) use line_reader::is_mbox_separator;

/// The media type of a sealed part.
pub const MEDIA_TYPE: &str = "application/vnd.fairpost.sealed+cose";

/// The extension of a sealed part's file name.
pub const EXTENSION: &str = ".fairpost";

/// The first bytes of a sealed part.
pub const MAGIC: &[u8] = &fairpost_proto::mail_sealing::MAGIC;

/// The maximum nesting depth of forwarded mails that [`find`] follows.
pub const MAX_FORWARDED: usize = 8;

/// The maximum nesting depth of multiparts that [`find`] follows.
pub const MAX_NESTED: usize = 32;

/// The longest header that [`find`] reads, in bytes, for each part.
pub const MAX_HEADER: usize = 4 << 20;

/// The longest header field that [`find`] keeps, in bytes. It keeps only the three that describe a part.
pub const MAX_FIELD: usize = 64 << 10;

/// Why a mail could not be packed, or its sealed part could not be found.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Reading or writing failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The Message-ID is invalid.
    #[error(
        "{found:?} is not a valid Message-ID: expected left@right, at most 250 visible ASCII characters, no \
         brackets"
    )]
    MessageId {
        /// The input, truncated.
        found: String,
    },
    /// The time can't be represented in a mail header.
    #[error("the time {found} can't be written in a mail header")]
    Date {
        /// The time.
        found: Timestamp,
    },
    /// Forwarded mails are nested too deeply.
    #[error(
        "the mail is forwarded more than {limit} levels deep: save the innermost attachment and open that"
    )]
    ForwardedTooDeep {
        /// The limit.
        limit: usize,
    },
    /// Multiparts are nested too deeply.
    #[error("the mail has more than {limit} nested multiparts")]
    NestedTooDeep {
        /// The limit.
        limit: usize,
    },
    /// The header of the mail, or of one of its parts, is too long.
    #[error("a header of the mail is longer than {limit} bytes: is this a mail?")]
    HeaderTooLong {
        /// The limit.
        limit: usize,
    },
    /// One header field that describes a part is too long.
    #[error("the field {field} in a header of the mail is longer than {limit} bytes")]
    FieldTooLong {
        /// Its name.
        field: &'static str,
        /// The limit.
        limit: usize,
    },
    /// Nothing in the mail looks like a sealed part.
    #[error(
        "found no sealed part (an encrypted Fairpost attachment, usually called message{EXTENSION}), only {seen}"
    )]
    NoSealedPart {
        /// The mail's media types in order, and whether there are more; or the type of file that was given instead,
        /// with advice on what to do.
        seen: String,
    },
    /// Several different parts are equally good candidates for the sealed part.
    #[error(
        "the mail has {count} different sealed parts (encrypted attachments): save the one that you mean and open that"
    )]
    MoreThanOne {
        /// How many.
        count: u64,
    },
}
