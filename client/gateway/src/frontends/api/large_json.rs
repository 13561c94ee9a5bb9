//! Takes large attachments out of a mail's JSON as it is read, so that only the rest is parsed in memory.
//!
//! It also bounds what that rest costs to parse (`tests::oversized`): a value takes hundreds of bytes however short it
//! is, and an option's text is copied, normalized and quoted in errors.

use std::collections::BTreeMap;
use std::io::{BufRead, Read as _, Write as _};

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use fairpost_common::text::sanitized_line;

use super::error_response::{Code, Problem};
use crate::storage::files::SpooledBuffer;

pub(super) const MAX_IN_MEMORY_BYTES: usize = 64 << 20;
/// A shorter attachment stays in the JSON.
pub(super) const CHUNK_BYTES: u64 = 64 << 10;
/// The largest valid request has about a thousand.
const MAX_VALUES: usize = 10_000;
/// The limits for one string and for all of them, besides a mail's text, its HTML and its attachments' contents.
const MAX_OPTION_BYTES: usize = 64 << 10;
const MAX_TOTAL_OPTION_BYTES: usize = 2 << 20;

/// Programs write base64 with and without `=` at its end.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// Decoded attachments, by their index.
pub(super) type DecodedAttachments = BTreeMap<usize, SpooledBuffer>;

/// Returns the JSON with each `attachments[N].content` of `chunk_bytes` bytes or more emptied. It is not validated.
pub(super) fn split(
    mut input: impl BufRead,
    chunk_bytes: u64,
) -> Result<(Vec<u8>, DecodedAttachments), Problem> {
    let (mut json, mut contents) = (Vec::new(), DecodedAttachments::new());
    let mut depth = 0_i64;
    let mut attachment_index = 0;
    // The name of the current member of the outermost object.
    let mut field = Vec::new();
    let (mut value_count, mut total_option_bytes) = (0, 0);
    let mut is_after_content_key = false;
    loop {
        let mut between_strings = Vec::new();
        if input
            .by_ref()
            .take(chunk_bytes)
            .read_until(b'"', &mut between_strings)
            .map_err(Problem::internal)?
            == 0
        {
            json.shrink_to_fit();
            return Ok((json, contents));
        }
        let is_in_attachments = field == b"attachments";
        for byte in &between_strings {
            match byte {
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth -= 1,
                b',' if depth == 2 && is_in_attachments => attachment_index += 1,
                _ => {}
            }
        }
        value_count += between_strings.iter().filter(|byte| matches!(byte, b'{' | b'[' | b',')).count();
        if value_count > MAX_VALUES {
            return Err(excess_problem(&field, &format!("The JSON has more than {MAX_VALUES} values")));
        }
        append_within_limit(&mut json, &between_strings)?;
        if !between_strings.ends_with(b"\"") {
            continue;
        }
        let (mut text, mut is_string_end) = read_string_chunk(&mut input, chunk_bytes)?;
        let is_member_value =
            between_strings.strip_suffix(b"\"").is_some_and(|gap| gap.trim_ascii_end().ends_with(b":"));
        let is_content = is_in_attachments && depth == 3 && is_after_content_key && is_member_value;
        let is_body = depth == 1 && is_member_value && matches!(field.as_slice(), b"text" | b"html");
        let mut decoder = (is_content && !is_string_end).then(|| Base64Decoder::new(attachment_index));
        is_after_content_key = text == b"content";
        if depth == 1 && !is_member_value {
            field.clone_from(&text);
        }
        let mut option_bytes = 0;
        loop {
            if !is_content && !is_body {
                option_bytes += text.len();
                total_option_bytes += text.len();
                if option_bytes > MAX_OPTION_BYTES || total_option_bytes > MAX_TOTAL_OPTION_BYTES {
                    let excess = "Check the fields' names: only `text`, `html` and an attachment's `content` may \
                                  have more than 64 KiB, and all other strings 2 MiB together";
                    return Err(excess_problem(&field, excess));
                }
            }
            match &mut decoder {
                Some(decoder) => {
                    let text = serde_json::from_slice::<String>(&[b"\"", text.as_slice(), b"\""].concat());
                    decoder.push(&text.map_err(|_| decoder.invalid_base64())?)?;
                }
                None => append_within_limit(&mut json, &text)?,
            }
            if is_string_end {
                break;
            }
            (text, is_string_end) = read_string_chunk(&mut input, chunk_bytes)?;
        }
        json.push(b'"');
        if let Some(decoder) = decoder {
            super::compose_mime::check_file_count(attachment_index + 1)?;
            contents.insert(attachment_index, decoder.finish()?);
        }
    }
}

/// The refusal of a request that has exceeded a limit within its member `field`, which is empty outside an object.
fn excess_problem(field: &[u8], excess: &str) -> Problem {
    let detail = format!("{excess}. /v1/openapi.json lists the fields with their limits.");
    match sanitized_line(&String::from_utf8_lossy(field), 40) {
        field if field.is_empty() => Problem::new(Code::InvalidRequest, detail),
        field => Problem::invalid_field(field, detail),
    }
}

fn append_within_limit(json: &mut Vec<u8>, bytes: &[u8]) -> Result<(), Problem> {
    if json.len() + bytes.len() > MAX_IN_MEMORY_BYTES {
        let detail = format!(
            "The JSON has more than {MAX_IN_MEMORY_BYTES} bytes besides attachments. Attach long texts as files."
        );
        return Err(Problem::new(Code::TooLarge, detail));
    }
    json.extend_from_slice(bytes);
    Ok(())
}

/// The next bytes of a string, which end in no partial escape, and whether its closing quote followed them.
fn read_string_chunk(input: &mut impl BufRead, chunk_bytes: u64) -> Result<(Vec<u8>, bool), Problem> {
    let (mut text, mut scanned_bytes, mut read_limit) = (Vec::new(), 0, chunk_bytes);
    loop {
        if input.take(read_limit).read_until(b'"', &mut text).map_err(Problem::internal)? == 0 {
            return Err(Problem::new(
                Code::InvalidRequest,
                "The JSON can't be parsed: it ends within a string.",
            ));
        }
        if scanned_bytes == 0 && !text.contains(&b'\\') {
            scanned_bytes = text.len() - 1;
        }
        loop {
            scanned_bytes += match text.get(scanned_bytes..) {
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
        read_limit = 1;
    }
}

/// Decodes base64 as programs write it: broken into lines, in the alphabet for URLs, or behind `data:…;base64,`.
pub(super) struct Base64Decoder {
    attachment_index: usize,
    pending_base64: Vec<u8>,
    content: SpooledBuffer,
}

impl Base64Decoder {
    pub(super) const fn new(attachment_index: usize) -> Self {
        Self { attachment_index, pending_base64: Vec::new(), content: SpooledBuffer::new() }
    }

    pub(super) fn push(&mut self, text: &str) -> Result<(), Problem> {
        let data_url = text.strip_prefix("data:").filter(|_| self.pending_base64.is_empty());
        let text = data_url.and_then(|url| url.split_once(";base64,")).map_or(text, |(_, content)| content);
        self.pending_base64.extend(text.bytes().filter(|byte| !byte.is_ascii_whitespace()).map(|byte| {
            match byte {
                b'-' => b'+',
                b'_' => b'/',
                other => other,
            }
        }));
        // The last group of four characters is decoded later, because only the final group may be padded.
        let last_group = self.pending_base64.split_off(self.pending_base64.len().saturating_sub(1) / 4 * 4);
        if self.pending_base64.ends_with(b"=") {
            return Err(self.invalid_base64());
        }
        self.decode()?;
        self.pending_base64 = last_group;
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<SpooledBuffer, Problem> {
        self.decode().map(|()| self.content)
    }

    fn decode(&mut self) -> Result<(), Problem> {
        let bytes = BASE64.decode(&self.pending_base64).map_err(|_| self.invalid_base64())?;
        self.content.write_all(&bytes).map_err(Problem::internal)
    }

    fn invalid_base64(&self) -> Problem {
        let detail = "This is not valid base64. Encode the file's bytes, as `base64 FILE` does.";
        Problem::invalid_field(format!("attachments[{}].content", self.attachment_index), detail)
    }
}
