//! PEM (RFC 7468) for files that contain secrets: supports several blocks in one text, and leaves no copies in memory.
//!
//! For data that is not secret, see [`fairpost_proto::armor`].

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fairpost_common::text::printable;
use fairpost_proto::armor;
use zeroize::Zeroizing;

/// The label of a PKCS #8 key.
pub(crate) const PRIVATE_KEY: &str = "PRIVATE KEY";
/// The label of an X.509 certificate.
pub(crate) const CERTIFICATE: &str = "CERTIFICATE";

const LINE_WIDTH: usize = 64;

/// Why a text is not PEM.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A block has no END line, or one with a different label.
    #[error("the {label} block has no -----END {label}----- line: the file is truncated")]
    Unended {
        /// Its label.
        label: String,
    },
    /// A block's content is not valid base64.
    #[error("the {label} block is not valid base64")]
    Base64 {
        /// Its label.
        label: String,
    },
    /// The text has no block, because it was altered.
    #[error(transparent)]
    Altered(armor::Error),
}

/// One block.
pub(crate) struct Block {
    pub(crate) label: String,
    pub(crate) bytes: Zeroizing<Vec<u8>>,
}

/// Appends a block. `text` should have enough capacity, since reallocating would leave a copy in memory.
pub(crate) fn append(text: &mut Zeroizing<String>, label: &str, bytes: &[u8]) {
    let mut body = Zeroizing::new(String::with_capacity(bytes.len().div_ceil(3) * 4));
    STANDARD.encode_string(bytes, &mut body);
    text.push_str(&format!("-----BEGIN {label}-----\n"));
    let mut rest = body.as_str();
    while !rest.is_empty() {
        // Base64 is ASCII, so every offset is a character boundary.
        let (line, more) = rest.split_at(rest.len().min(LINE_WIDTH));
        text.push_str(line);
        text.push('\n');
        rest = more;
    }
    text.push_str(&format!("-----END {label}-----\n"));
}

/// Returns the text before the first block, and the blocks in order. Text between blocks is skipped.
pub(crate) fn parse(text: &str) -> Result<(&str, Vec<Block>), Error> {
    const BEGIN: &str = "-----BEGIN ";
    let mut blocks = Vec::new();
    let (preamble, mut rest) = text.split_at(text.find(BEGIN).unwrap_or(text.len()));
    while let Some((_, after)) = rest.split_once(BEGIN) {
        let (label, body) = after.split_once("-----").unwrap_or((after, ""));
        let label: String = label.chars().take(LINE_WIDTH).collect();
        let end = format!("-----END {label}-----");
        let (body, more) =
            body.split_once(&end).ok_or_else(|| Error::Unended { label: printable(&label) })?;
        let mut compact = Zeroizing::new(String::with_capacity(body.len()));
        compact.extend(armor::digits(body));
        let mut bytes = Zeroizing::new(Vec::with_capacity(body.len()));
        STANDARD
            .decode_vec(compact.as_bytes(), &mut bytes)
            .map_err(|_| Error::Base64 { label: printable(&label) })?;
        blocks.push(Block { label, bytes });
        rest = more;
    }
    if blocks.is_empty() {
        armor::check_markers(text).map_err(Error::Altered)?;
    }
    Ok((preamble, blocks))
}

/// Decodes the only armored block with this label; `ambiguity_error` builds the error from the number of distinct
/// blocks. A saved mail may repeat a block, as HTML or quoted, so an unreadable copy is skipped if another one is
/// readable.
pub(crate) fn decode_single<E: From<armor::Error>>(
    label: &'static str,
    text: &str,
    ambiguity_error: impl FnOnce(usize) -> E,
) -> Result<Vec<u8>, E> {
    let mut distinct_blocks: BTreeSet<Vec<u8>> = armor::blocks(label, text)?.into_iter().flatten().collect();
    match (distinct_blocks.pop_first(), distinct_blocks.len()) {
        (Some(bytes), 0) => Ok(bytes),
        (Some(_), others) => Err(ambiguity_error(others + 1)),
        (None, _) => Ok(armor::decode(label, text)?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_parsed_in_order() {
        let mut text = Zeroizing::new("hello\n".to_owned());
        append(&mut text, PRIVATE_KEY, &[1; 100]);
        append(&mut text, CERTIFICATE, &[]);
        let (preamble, blocks) = parse(&text).unwrap();
        assert_eq!(preamble, "hello\n");
        let found: Vec<_> = blocks.iter().map(|block| (block.label.as_str(), block.bytes.len())).collect();
        assert_eq!(found, [(PRIVATE_KEY, 100), (CERTIFICATE, 0)]);
    }

    #[test]
    fn a_block_is_found_in_a_quoted_printable_mail() {
        for length in 1..=3 {
            let text = armor::encode(armor::CARD, &vec![7; length]).replace('=', "=3D");
            let several = |found| armor::Error::TooLarge { found };
            assert_eq!(decode_single(armor::CARD, &text, several), Ok(vec![7; length]));
        }
    }

    #[test]
    fn the_error_names_a_truncated_or_garbled_block() {
        let mut text = Zeroizing::new(String::new());
        append(&mut text, CERTIFICATE, &[7; 100]);
        let label = CERTIFICATE.to_owned();
        let cut = text.get(..60).unwrap();
        assert_eq!(parse(cut).err(), Some(Error::Unended { label: label.clone() }));
        assert_eq!(parse(&text.replace("Bw", "*w")).err(), Some(Error::Base64 { label }));
        assert_eq!(parse("-----BEGIN ").err(), Some(Error::Unended { label: String::new() }));
    }
}
