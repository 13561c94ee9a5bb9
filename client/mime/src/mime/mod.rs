//! MIME decoding: structure, header fields, transfer encodings, character sets and signed S/MIME.
//!
//! Malformed input is never an error: it is decoded as far as a mail client would decode it.

pub mod charset;
mod encoded_words;
pub mod flowed;
mod header;
mod parameters;
mod smime;
mod structure;
mod summary;
mod transfer;

pub use header::Header;
pub use parameters::{Parameters, without_comments};
pub use smime::{CmsType, SignedContentReader};
pub use structure::Entity;
pub use summary::{FileList, ListedFile, Summary};
pub use transfer::{DecodingIndex, Encoding, TransferDecoder};

/// The decoded Subject of a raw header block, or an empty string. Anything after the first empty line is ignored.
pub fn subject(header: &[u8]) -> String {
    let header = Header::parse(header);
    header.text("subject", header.content_type().charset().as_deref())
}

/// The position of the first `needle` in `haystack`, ignoring ASCII case.
pub fn find(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    haystack.windows(needle.len()).position(|window| window.eq_ignore_ascii_case(needle))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subjects_are_decoded_in_any_form() {
        let cases: [(&[u8], &str); 7] = [
            (b"To: a@example.org\r\nSUBJECT: two\r\n lines\r\n", "two lines"),
            (b"Subject: =?utf-8?B?S8M=?=\r\n =?UTF-8?Q?=BCndigung?=\r\n\r\n", "Kündigung"),
            (b"Subject: =?gb2312?B?us/NrA==?=", "合同"),
            ("Subject: Grüße\n".as_bytes(), "Grüße"),
            (b"Subject: K\xfcndigung: 900 \x80\n", "Kündigung: 900 €"),
            (b"Subject: \xe4\xc1\nContent-Type: text/plain; charset=koi8-r\n", "Да"),
            (b"To: a@example.org\n\nSubject: in the body\n", ""),
        ];
        for (header, expected) in cases {
            assert_eq!(subject(header), expected);
        }
    }
}
