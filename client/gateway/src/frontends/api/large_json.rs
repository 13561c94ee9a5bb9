//! Takes large attachments out of a mail's JSON as it is read, so that only the rest is parsed in memory.

use std::collections::BTreeMap;
use std::io::{BufRead, Read as _, Write as _};

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

use super::error_response::{Code, Problem};
use crate::storage::files::SpooledBuffer;

/// The limit for what is parsed in memory.
pub(super) const MAX_REST: usize = 64 << 20;
/// A shorter attachment stays in the JSON.
pub(super) const PIECE: u64 = 64 << 10;

/// Programs write base64 with and without `=` at its end.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// Decoded attachments, by their index.
pub(super) type Contents = BTreeMap<usize, SpooledBuffer>;

/// Returns the JSON with each `attachments[N].content` of `piece` bytes or more emptied. It is not validated.
pub(super) fn split(mut input: impl BufRead, piece: u64) -> Result<(Vec<u8>, Contents), Problem> {
    let (mut rest, mut contents) = (Vec::new(), Contents::new());
    let (mut depth, mut index, mut is_in_attachments, mut is_after_key) = (0_i64, 0, false, false);
    loop {
        let mut syntax = Vec::new();
        if input.by_ref().take(piece).read_until(b'"', &mut syntax).map_err(Problem::internal)? == 0 {
            return Ok((rest, contents));
        }
        for byte in &syntax {
            match byte {
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth -= 1,
                b',' if depth == 2 && is_in_attachments => index += 1,
                _ => {}
            }
        }
        keep(&mut rest, &syntax)?;
        if !syntax.ends_with(b"\"") {
            continue;
        }
        let (mut text, mut is_end) = string_piece(&mut input, piece)?;
        let is_content = is_in_attachments && depth == 3 && is_after_key && syntax.contains(&b':');
        let mut decoder = (is_content && !is_end).then(|| Base64Decoder::new(index));
        is_after_key = text == b"content";
        if depth == 1 {
            is_in_attachments = text == b"attachments";
        }
        loop {
            match &mut decoder {
                Some(decoder) => {
                    let text = serde_json::from_slice::<String>(&[b"\"", text.as_slice(), b"\""].concat());
                    decoder.push(&text.map_err(|_| decoder.invalid())?)?;
                }
                None => keep(&mut rest, &text)?,
            }
            if is_end {
                break;
            }
            (text, is_end) = string_piece(&mut input, piece)?;
        }
        rest.push(b'"');
        if let Some(decoder) = decoder {
            super::compose_mime::check_file_count(index + 1)?;
            contents.insert(index, decoder.finish()?);
        }
    }
}

fn keep(rest: &mut Vec<u8>, bytes: &[u8]) -> Result<(), Problem> {
    if rest.len() + bytes.len() > MAX_REST {
        let detail = format!(
            "The JSON has more than {MAX_REST} bytes besides attachments. Attach long texts as files."
        );
        return Err(Problem::new(Code::TooLarge, detail));
    }
    rest.extend_from_slice(bytes);
    Ok(())
}

/// The next bytes of a string, which end in no partial escape, and whether its closing quote followed them.
fn string_piece(input: &mut impl BufRead, piece: u64) -> Result<(Vec<u8>, bool), Problem> {
    let (mut text, mut scanned, mut wanted) = (Vec::new(), 0, piece);
    loop {
        if input.take(wanted).read_until(b'"', &mut text).map_err(Problem::internal)? == 0 {
            return Err(Problem::new(
                Code::InvalidRequest,
                "The JSON can't be parsed: it ends within a string.",
            ));
        }
        if scanned == 0 && !text.contains(&b'\\') {
            scanned = text.len() - 1;
        }
        loop {
            scanned += match text.get(scanned..) {
                Some([]) => return Ok((text, false)),
                Some([b'"']) => {
                    text.pop();
                    return Ok((text, true));
                }
                None | Some([b'\\']) => break,
                Some([b'\\', b'u', ..]) => 6,
                Some([b'\\', ..]) => 2,
                Some(_) => 1,
            };
        }
        wanted = 1;
    }
}

/// Decodes base64 as programs write it: broken into lines, in the alphabet for URLs, or behind `data:…;base64,`.
pub(super) struct Base64Decoder {
    index: usize,
    pending: Vec<u8>,
    content: SpooledBuffer,
}

impl Base64Decoder {
    pub(super) const fn new(index: usize) -> Self {
        Self { index, pending: Vec::new(), content: SpooledBuffer::new() }
    }

    pub(super) fn push(&mut self, text: &str) -> Result<(), Problem> {
        let data_url = text.strip_prefix("data:").filter(|_| self.pending.is_empty());
        let text = data_url.and_then(|url| url.split_once(";base64,")).map_or(text, |(_, content)| content);
        self.pending.extend(text.bytes().filter(|byte| !byte.is_ascii_whitespace()).map(|byte| match byte {
            b'-' => b'+',
            b'_' => b'/',
            other => other,
        }));
        // The last group waits, because only it may be padded.
        let last = self.pending.split_off(self.pending.len().saturating_sub(1) / 4 * 4);
        if self.pending.ends_with(b"=") {
            return Err(self.invalid());
        }
        self.decode()?;
        self.pending = last;
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<SpooledBuffer, Problem> {
        self.decode().map(|()| self.content)
    }

    fn decode(&mut self) -> Result<(), Problem> {
        let bytes = BASE64.decode(&self.pending).map_err(|_| self.invalid())?;
        self.content.write_all(&bytes).map_err(Problem::internal)
    }

    fn invalid(&self) -> Problem {
        let detail = "This is not valid base64. Encode the file's bytes, as `base64 FILE` does.";
        Problem::field(format!("attachments[{}].content", self.index), detail)
    }
}
