//! Extracts base64 `data:` pictures from HTML, so that they are handled like other files and don't count as text.
//! `client/verify-page/src/files/pictures.ts` replaces the same bytes.

use std::io::{self, BufRead as _, Read as _};

use mail_parser::decoders::html::html_to_text;
use percent_encoding::percent_decode_str;

use super::spooled_content::TempFileRange;
use crate::mime::find;

/// Longer runs without a comma are read in chunks.
const CHUNK_BYTES: u64 = 4 << 10;
/// How far before its comma a `data:` URL can start.
const MAX_PREFIX_BYTES: usize = 128;
/// Further pictures stay in the HTML, and are not shown.
const MAX_PICTURES: usize = 200;
/// The largest payload in which character references and percent-encoding are decoded.
const MAX_ESCAPED_BYTES: u64 = 4 << 20;

/// Ends the URL that replaces a `data:` URL.
const URL_SUFFIX: &str = "@data.invalid";

/// HTML in which each picture's URL is replaced.
#[derive(Default)]
pub(super) struct ExtractedPictures {
    pub(super) html: Vec<u8>,
    pub(super) is_truncated: bool,
    pub(super) pictures: Vec<Picture>,
}

pub(super) struct Picture {
    /// What the HTML now has instead of the `data:` URL.
    pub(super) url: String,
    pub(super) media_type: String,
    pub(super) base64: TempFileRange,
}

/// Keeps about `limit` bytes of HTML. The new URLs are numbered from `first_number`.
pub(super) fn extract_pictures(
    content: &TempFileRange,
    limit: usize,
    first_number: usize,
) -> io::Result<ExtractedPictures> {
    let mut extracted = ExtractedPictures::default();
    let mut input = content.reader();
    let mut offset = 0;
    let mut is_in_tag = false;
    while extracted.html.len() < limit {
        let chunk_start = extracted.html.len();
        offset += input.by_ref().take(CHUNK_BYTES).read_until(b',', &mut extracted.html)? as u64;
        let Some(chunk) = extracted.html.get(chunk_start..).filter(|chunk| !chunk.is_empty()) else { break };
        is_in_tag = chunk.iter().rfind(|byte| b"<>".contains(byte)).map_or(is_in_tag, |byte| *byte == b'<');
        let prefix =
            data_url_prefix(&extracted.html, is_in_tag).filter(|_| extracted.pictures.len() < MAX_PICTURES);
        let Some((start, media_type, extra_url_chars)) = prefix else { continue };
        let is_payload = |byte: &&u8| {
            byte.is_ascii_alphanumeric() || b"+/=%".contains(byte) || extra_url_chars.contains(byte)
        };
        let payload_start = offset;
        let mut is_escaped = false;
        loop {
            let buffer = input.fill_buf()?;
            let length = buffer.iter().take_while(is_payload).count();
            if length == 0 {
                break;
            }
            is_escaped |= buffer.iter().take(length).any(|byte| matches!(byte, b'&' | b'%'));
            input.consume(length);
            offset += length as u64;
        }
        let mut base64 = content.slice(payload_start..offset);
        if is_escaped && base64.len() <= MAX_ESCAPED_BYTES {
            let text = html_to_text(&String::from_utf8_lossy(&base64.head(MAX_ESCAPED_BYTES)?));
            base64 = content.append_to_file(Vec::from_iter(percent_decode_str(&text)).as_slice())?;
        }
        let url = format!("cid:{}{URL_SUFFIX}", first_number + extracted.pictures.len());
        extracted.html.truncate(start);
        extracted.html.extend(url.as_bytes());
        extracted.pictures.push(Picture { url, media_type, base64 });
    }
    extracted.is_truncated = offset < content.len();
    Ok(extracted)
}

/// If `html` ends with `data:TYPE;base64,` in an attribute or in CSS: where that starts, the type, and the
/// characters besides base64 that don't end the URL there.
fn data_url_prefix(html: &[u8], is_in_tag: bool) -> Option<(usize, String, &'static [u8])> {
    const BASE64_MARKER: &[u8] = b";base64,";
    let (html, end) = html.split_at_checked(html.len().checked_sub(BASE64_MARKER.len())?)?;
    if !end.eq_ignore_ascii_case(BASE64_MARKER) {
        return None;
    }
    let starts_url =
        |start: &usize| html.get(*start..start + 5).is_some_and(|word| word.eq_ignore_ascii_case(b"data:"));
    let start = (html.len().saturating_sub(MAX_PREFIX_BYTES)..html.len()).rfind(starts_url)?;
    let (before, url) = html.split_at(start);
    let is_css = find(before.get(start.saturating_sub("url( &quot;".len())..)?, b"url(").is_some();
    let media_type = url.get(5..)?.split(|byte| *byte == b';').next()?;
    let extra_url_chars: &[u8] = match before.trim_ascii_end().last() {
        _ if is_css => b" \t\r\n",
        Some(b'"' | b'\'') => b" \t\r\n&#;",
        _ => b"&#;",
    };
    (is_in_tag || is_css)
        .then(|| (start, String::from_utf8_lossy(media_type).to_ascii_lowercase(), extra_url_chars))
}
