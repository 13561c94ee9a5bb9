//! Warnings for a sender before a mail is sealed.

use std::fmt;

use fairpost_common::text::excerpt;
use fairpost_proto::delivery_terms::Address;

use super::private_header_scan::ScanResult;

/// The size above which some mail systems reject a mail: many accept 25 MB, several only 20 MB.
const LARGE_MAIL_BYTES: u64 = 20_000_000;

/// The maximum number of names listed in a warning.
const MAX_LISTED_NAMES: usize = 5;

const PDF_HEADER: &[u8] = b"%PDF-";

/// A warning for the sender of a mail. No warning prevents sealing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Warning {
    /// Private header fields, which only the sender should see, were removed.
    LeftOut {
        /// The names of the fields.
        fields: Vec<String>,
    },
    /// Private header fields in a signed part were kept, because removing them would break its signature.
    Kept {
        /// The names of the fields.
        fields: Vec<String>,
    },
    /// The file is not a mail.
    NoMail(FileKind),
    /// The file contains several mails, like a mail client's exported mailbox.
    Several {
        /// How many.
        mails: u64,
    },
    /// The mail's header addresses other people, but not the recipient.
    ToOthers {
        /// The authors in its header.
        from: Vec<String>,
        /// The recipients in its header.
        to: Vec<String>,
        /// The recipient to whom it is sealed.
        recipient: Address,
    },
    /// The sealed mail exceeds the size limit of some mail systems.
    Long {
        /// Its length in bytes.
        length: u64,
    },
    /// The letter is a sealed mail, or has one attached.
    AlreadySealed,
    /// The letter is a private key or an opening, or has one attached.
    HasSecret,
    /// Attachments have no content.
    EmptyAttachments {
        /// Their names.
        names: Vec<String>,
    },
    /// Attachments are PDF files by their names or types, but lack a PDF's header.
    InvalidPdfs {
        /// Their names.
        names: Vec<String>,
    },
}

impl Warning {
    /// The warning, if any, for a sealed mail of this length, including its cover mail.
    pub const fn of_length(length: u64) -> Option<Self> {
        if length > LARGE_MAIL_BYTES { Some(Self::Long { length }) } else { None }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LeftOut { fields } => {
                write!(f, "removed header fields that are private to the sender: {}", format_list(fields))
            }
            Self::Kept { fields } => write!(
                f,
                "a signed part of the mail has header fields that are private to the sender, and the recipient \
                 will see them: {}. Removing them would break the signature. Forward that part again if they must \
                 stay private",
                format_list(fields)
            ),
            Self::NoMail(kind) => write!(
                f,
                "this is {kind}. The recipient's mail program can't display it. {}, and seal that",
                match kind {
                    FileKind::Outlook => "Save the mail as .eml, or attach this file to a new one",
                    _ => "Attach it to a mail, save the mail as .eml",
                }
            ),
            Self::Several { mails } => write!(
                f,
                "the file contains {mails} mails, like a whole mailbox, and the recipient will read them all. \
                 Save the one that you mean, and seal that"
            ),
            Self::ToOthers { from, to, recipient } => write!(
                f,
                "the mail is from {} to {}, and {recipient} is not among them: is it the right mail, and the right \
                 recipient's card?",
                format_list(from),
                format_list(to)
            ),
            Self::Long { length } => write!(
                f,
                "the sealed mail has {} MB. Many mail systems accept no more than 25 MB, some 20 MB. If it \
                 bounces, send large attachments in several mails, or transfer the sealed part by other means \
                 than mail",
                length.div_ceil(1_000_000)
            ),
            Self::AlreadySealed => f.write_str(
                "this is or contains a mail that is already sealed, and accepting the new mail does not open that \
                 one: did you mean the original letter?",
            ),
            Self::HasSecret => f.write_str(
                "this is or contains a private key or the opening of a mail: send it only if the recipient is meant \
                 to have that secret",
            ),
            Self::EmptyAttachments { names } => {
                write!(f, "the recipient will sign for attachments of 0 bytes: {}", format_list(names))
            }
            Self::InvalidPdfs { names } => write!(
                f,
                "these attachments are labelled as PDF, but have other content, so the recipient may be unable to \
                 open them: {}",
                format_list(names)
            ),
        }
    }
}

/// The type of a file that is not a mail, detected from its first bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileKind {
    /// Outlook's own format (.msg), or another document of Microsoft Office up to 2003.
    Outlook,
    /// A PDF document.
    Pdf,
    /// A ZIP archive, or a document format that is based on ZIP.
    Zip,
    /// Something else.
    Other,
}

impl FileKind {
    /// How many of a file's bytes `lacks_pdf_header` needs: PDF readers skip up to 1024 before the header.
    #[doc(hidden)]
    pub const PDF_HEAD_BYTES: usize = 1024 + PDF_HEADER.len();

    /// Whether an attachment that is labelled as a PDF starts like something else. An empty one has its own warning.
    /// The gateway uses this too. `media_type` is in lower case.
    #[doc(hidden)]
    pub fn lacks_pdf_header(name: &str, media_type: &str, head: &[u8]) -> bool {
        // These parts only describe or contain the file whose name they have.
        let is_wrapper = ["application/applefile", "application/mac-binhex40", "message/", "multipart/"]
            .iter()
            .any(|wrapper| media_type.starts_with(*wrapper));
        let has_extension = name.rsplit_once('.').is_some_and(|(_, end)| end.eq_ignore_ascii_case("pdf"));
        let is_labelled = media_type == "application/pdf" || (has_extension && !is_wrapper);
        let head = head.get(..Self::PDF_HEAD_BYTES).unwrap_or(head);
        is_labelled && !head.is_empty() && !head.windows(PDF_HEADER.len()).any(|bytes| bytes == PDF_HEADER)
    }

    pub(super) const fn of(head: &[u8]) -> Self {
        match head {
            [0xd0, 0xcf, 0x11, 0xe0, 0xa1, 0xb1, 0x1a, 0xe1, ..] => Self::Outlook,
            [b'%', b'P', b'D', b'F', ..] => Self::Pdf,
            [b'P', b'K', 3, 4, ..] => Self::Zip,
            _ => Self::Other,
        }
    }
}

impl fmt::Display for FileKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Outlook => "a file of Outlook (.msg) or of an old Office program",
            Self::Pdf => "a PDF file",
            Self::Zip => "a ZIP archive or an Office document",
            Self::Other => "not a mail, since it has no header field such as From or Subject",
        })
    }
}

impl ScanResult {
    pub(super) fn warnings(&self, recipient: &Address) -> Vec<Warning> {
        let mut warnings = Vec::new();
        if let Some(kind) = self.non_mail_kind {
            return vec![Warning::NoMail(kind)];
        }
        if !self.removed_fields.is_empty() {
            warnings.push(Warning::LeftOut { fields: self.removed_fields.clone() });
        }
        if !self.signed_private_fields.is_empty() {
            warnings.push(Warning::Kept { fields: self.signed_private_fields.clone() });
        }
        if self.mail_count > 1 {
            warnings.push(Warning::Several { mails: self.mail_count });
        }
        let is_recipient = |address: &String| address.eq_ignore_ascii_case(recipient.as_str());
        match &self.addressees.to {
            // No warning for a non-ASCII address: the card may have the same domain in Punycode.
            Some(to)
                if !to.is_empty()
                    && to.iter().all(|address| address.is_ascii() && !is_recipient(address)) =>
            {
                let (from, to) = (self.addressees.from.clone(), to.clone());
                warnings.push(Warning::ToOthers { from, to, recipient: recipient.clone() });
            }
            _ => {}
        }
        warnings
    }
}

/// Lists texts from the mail for display: truncated, and without control characters.
fn format_list(texts: &[String]) -> String {
    let mut entries: Vec<String> =
        texts.iter().take(MAX_LISTED_NAMES).map(|text| excerpt(text, 80)).collect();
    match texts.len().saturating_sub(MAX_LISTED_NAMES) {
        0 if texts.is_empty() => "nobody".to_owned(),
        0 => entries.join(", "),
        more => {
            entries.push(format!("{more} more"));
            entries.join(", ")
        }
    }
}
