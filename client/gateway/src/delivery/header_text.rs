//! Writes users' text into header fields so that it is read back as it was.
//!
//! mail-builder encodes what is not ASCII, but leaves ASCII that looks like an encoded word (RFC 2047), which mail
//! clients would decode. All other text keeps the bytes that mail-builder gives it, since a gateway of the previous
//! release recognizes a repeated mail by its bytes.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use mail_builder::headers::HeaderType;
use mail_builder::headers::address::Address;
use mail_builder::headers::content_type::ContentType;
use mail_builder::headers::raw::Raw;
use mail_builder::headers::text::Text;
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};

/// So many bytes fit into a line as an encoded word, and as a section of a parameter.
const WORD_BYTES: usize = 39;
const SECTION_BYTES: usize = 18;

pub(super) fn subject(text: String) -> HeaderType<'static> {
    if resembles_encoded_word(&text) { Raw::new(encoded_words(&text)).into() } else { Text::new(text).into() }
}

/// Like [`subject`], but it only folds long ASCII: spam filters penalize needless encoding.
pub(super) fn folded_subject(text: String) -> HeaderType<'static> {
    let is_plain = text.bytes().all(|byte| matches!(byte, b' '..=b'~')) && !resembles_encoded_word(&text);
    if is_plain { Raw::new(text).into() } else { subject(text) }
}

pub(super) fn mailbox(name: Option<String>, address: String) -> HeaderType<'static> {
    match name {
        Some(name) if resembles_encoded_word(&name) => {
            Raw::new(format!("{} <{address}>", encoded_words(&name))).into()
        }
        name => Address::new_address(name, address).into(),
    }
}

/// The Content-Disposition of an attachment.
pub(super) fn attachment(name: String) -> HeaderType<'static> {
    if !resembles_encoded_word(&name) {
        return ContentType::new("attachment").attribute("filename", name).into();
    }
    // RFC 2231
    let sections = name.as_bytes().chunks(SECTION_BYTES).enumerate().map(|(index, bytes)| {
        let charset = if index == 0 { "UTF-8''" } else { "" };
        format!("; filename*{index}*={charset}{}", percent_encode(bytes, NON_ALPHANUMERIC))
    });
    Raw::new(format!("attachment{}", sections.collect::<String>())).into()
}

fn resembles_encoded_word(text: &str) -> bool {
    text.is_ascii() && text.split_once("=?").is_some_and(|(_, rest)| rest.matches('?').count() >= 2)
}

fn encoded_words(ascii: &str) -> String {
    let words = ascii
        .as_bytes()
        .chunks(WORD_BYTES)
        .map(|bytes| format!("=?utf-8?B?{}?=", BASE64_STANDARD.encode(bytes)));
    words.collect::<Vec<_>>().join(" ")
}
