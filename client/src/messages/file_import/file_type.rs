//! Detects a file's kind from its first bytes, for error messages when a user gives the wrong file.

use std::fmt;

use fairpost_mime::mime::CmsType;
use fairpost_proto::armor;

use crate::messages::mail::MAGIC;

/// How Outlook's `.msg` files begin, and all others in Microsoft's compound file format (MS-CFB §2.2).
const COMPOUND_FILE_MAGIC: &[u8] = b"\xD0\xCF\x11\xE0\xA1\xB1\x1A\xE1";
const ZIP_MAGIC: &[u8] = b"PK\x03\x04";

/// How the tags of proofs begin.
const PROOF_TAG_PREFIXES: [&[u8]; 4] =
    [b"fairpost/proof/", b"fairpost/fraud/", b"fairpost/posted/", b"fairpost/misconduct/"];

/// The type of a file. For formats that can't be searched, its `Display` text tells the user what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileType {
    /// A recipient's card.
    Card,
    /// A cluster's trust file.
    Trust,
    /// A server's card.
    NodeCard,
    /// A proposal for a cluster.
    Proposal,
    /// An identity file.
    Identity,
    /// A certificate in PEM.
    Certificate,
    /// A certificate request in PEM.
    Request,
    /// A proof of a verdict or of misconduct.
    Proof,
    /// The sealed part of a mail.
    Sealed,
    /// A mail that Outlook has saved in its own format.
    OutlookMail,
    /// A zip archive.
    Zip,
    /// A PDF document.
    Pdf,
    /// A mail that is encrypted with S/MIME or PGP.
    Encrypted,
    /// The opening of a mail's commitment.
    Opening,
    /// A text in UTF-16 without a byte order mark.
    UnmarkedUtf16,
    /// A text whose lines end in CR alone.
    CrLineEnds,
}

impl FileType {
    /// Detects the type from a file's first bytes. A few hundred are enough.
    pub fn of(head: &[u8]) -> Option<Self> {
        let is_proof = |tag: &&[u8]| head.get(3..).is_some_and(|head| head.starts_with(tag));
        if head.starts_with(COMPOUND_FILE_MAGIC) {
            return Some(Self::OutlookMail);
        } else if head.starts_with(ZIP_MAGIC) {
            return Some(Self::Zip);
        } else if head.starts_with(b"%PDF-") {
            return Some(Self::Pdf);
        } else if head.starts_with(MAGIC) {
            return Some(Self::Sealed);
        } else if head.starts_with(super::OPENING_MAGIC) {
            return Some(Self::Opening);
        } else if PROOF_TAG_PREFIXES.iter().any(is_proof) {
            return Some(Self::Proof);
        } else if CmsType::of(head) == Some(CmsType::Encrypted) {
            return Some(Self::Encrypted);
        }
        let head = head.get(..1024).unwrap_or(head);
        if matches!(head, [b' '..=b'~', 0, b' '..=b'~', 0, ..] | [0, b' '..=b'~', 0, b' '..=b'~', ..]) {
            return Some(Self::UnmarkedUtf16);
        } else if head.iter().all(|byte| matches!(byte, b'\t' | b'\r' | b' '..))
            && head.split(|byte| *byte == b'\r').count() > 3
        {
            return Some(Self::CrLineEnds);
        }
        let text = armor::text(head);
        let text = text.trim_start();
        if text.starts_with("Fairpost identity of ") {
            return Some(Self::Identity);
        }
        let label = text.strip_prefix("-----BEGIN ")?.split("-----").next()?;
        match label {
            armor::CARD => Some(Self::Card),
            armor::TRUST => Some(Self::Trust),
            armor::NODE_CARD => Some(Self::NodeCard),
            armor::PROPOSAL => Some(Self::Proposal),
            "CERTIFICATE" => Some(Self::Certificate),
            "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => Some(Self::Request),
            "PGP MESSAGE" => Some(Self::Encrypted),
            _ => None,
        }
    }

    /// The same text as `Display`.
    pub const fn described(self) -> &'static str {
        match self {
            Self::Card => "a card",
            Self::Trust => "a cluster's trust file",
            Self::NodeCard => "a server's card",
            Self::Proposal => "a proposal for a cluster",
            Self::Identity => "an identity",
            Self::Certificate => "a certificate",
            Self::Request => "a certificate request",
            Self::Proof => "a proof",
            Self::Sealed => "the sealed part of a mail",
            Self::OutlookMail => {
                "an Outlook .msg file, which only Outlook can read: save the attachment from there, and give that"
            }
            Self::Zip => "a zip archive: unpack it, and give what was in it",
            Self::Opening => "the opening of a mail",
            Self::Pdf => "a PDF document",
            Self::UnmarkedUtf16 => {
                "a text in UTF-16 without a byte order mark: save it as UTF-8, and give that"
            }
            Self::CrLineEnds => "a text whose lines end in CR alone: save it with LF or CRLF, and give that",
            Self::Encrypted => {
                "an encrypted mail: open it in your mail program, save the attachment from there, and give that"
            }
        }
    }

    /// Whether this is an opaque container that must be opened with another program first.
    pub(crate) const fn is_opaque_container(&self) -> bool {
        matches!(self, Self::OutlookMail | Self::Zip | Self::Pdf | Self::Encrypted)
    }

    /// Whether this is a text that must be saved in another form first.
    pub(crate) const fn is_unreadable_text(&self) -> bool {
        matches!(self, Self::UnmarkedUtf16 | Self::CrLineEnds)
    }

    /// The type of an attachment, if it can't be searched but might hold what is searched for.
    pub(crate) fn of_opaque_attachment(
        media_type: Option<&str>,
        name: Option<&str>,
        head: &[u8],
    ) -> Option<Self> {
        let is_labelled_as = |extension: &str, types: &[&str]| {
            name.is_some_and(|name| name.trim_end().to_ascii_lowercase().ends_with(extension))
                || media_type.is_some_and(|found| types.contains(&found))
        };
        // Office documents have the same magic bytes as .msg and .zip files, so the name or media type must match too.
        match Self::of(head)? {
            Self::OutlookMail if is_labelled_as(".msg", &["application/vnd.ms-outlook"]) => {
                Some(Self::OutlookMail)
            }
            Self::Zip if is_labelled_as(".zip", &["application/zip", "application/x-zip-compressed"]) => {
                Some(Self::Zip)
            }
            kind @ (Self::Encrypted | Self::UnmarkedUtf16 | Self::CrLineEnds) => Some(kind),
            _ => None,
        }
    }
}

impl fmt::Display for FileType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.described())
    }
}
