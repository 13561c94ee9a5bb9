//! Extracts base64 `data:` pictures from HTML, so that they are handled like other files and don't count as text.

use std::io::{self, BufRead as _, Read as _};

use mail_parser::decoders::html::html_to_text;
use percent_encoding::percent_decode_str;

use super::spooled_content::TempFileRange;
use crate::mime::find;

/// Longer runs without a comma are read in pieces.
const PIECE: u64 = 4 << 10;
/// How far before its comma a `data:` URL can start.
const MAX_PREFIX: usize = 128;
/// Further pictures stay in the HTML, and are not shown.
const MAX_PICTURES: usize = 200;
/// The largest payload in which character references and percent-encoding are decoded.
const MAX_ESCAPED: u64 = 4 << 20;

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

/// Keeps about `limit` bytes of HTML. The new URLs are numbered from `first`.
pub(super) fn split(content: &TempFileRange, limit: usize, first: usize) -> io::Result<ExtractedPictures> {
    let (mut split, mut input) = (ExtractedPictures::default(), content.reader());
    let (mut offset, mut is_in_tag) = (0, false);
    while split.html.len() < limit {
        let before = split.html.len();
        offset += input.by_ref().take(PIECE).read_until(b',', &mut split.html)? as u64;
        let Some(piece) = split.html.get(before..).filter(|piece| !piece.is_empty()) else { break };
        is_in_tag = piece.iter().rfind(|byte| b"<>".contains(byte)).map_or(is_in_tag, |byte| *byte == b'<');
        let prefix = prefix(&split.html, is_in_tag).filter(|_| split.pictures.len() < MAX_PICTURES);
        let Some((start, media_type, extra)) = prefix else { continue };
        let is_payload =
            |byte: &&u8| byte.is_ascii_alphanumeric() || b"+/=%".contains(byte) || extra.contains(byte);
        let (payload, mut is_escaped) = (offset, false);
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
        let mut base64 = content.slice(payload..offset);
        if is_escaped && base64.len() <= MAX_ESCAPED {
            let text = html_to_text(&String::from_utf8_lossy(&base64.head(MAX_ESCAPED)?));
            base64 = content.store(Vec::from_iter(percent_decode_str(&text)).as_slice())?;
        }
        let url = format!("cid:{}@data.invalid", first + split.pictures.len());
        split.html.truncate(start);
        split.html.extend(url.as_bytes());
        split.pictures.push(Picture { url, media_type, base64 });
    }
    split.is_truncated = offset < content.len();
    Ok(split)
}

/// If `html` ends with `data:TYPE;base64,` in an attribute or in CSS: where that starts, the type, and the
/// characters besides base64 that don't end the URL there.
fn prefix(html: &[u8], is_in_tag: bool) -> Option<(usize, String, &'static [u8])> {
    const END: &[u8] = b";base64,";
    let (html, end) = html.split_at_checked(html.len().checked_sub(END.len())?)?;
    if !end.eq_ignore_ascii_case(END) {
        return None;
    }
    let starts_url =
        |start: &usize| html.get(*start..start + 5).is_some_and(|word| word.eq_ignore_ascii_case(b"data:"));
    let start = (html.len().saturating_sub(MAX_PREFIX)..html.len()).rfind(starts_url)?;
    let (before, url) = html.split_at(start);
    let is_css = find(before.get(start.saturating_sub("url( &quot;".len())..)?, b"url(").is_some();
    let media_type = url.get(5..)?.split(|byte| *byte == b';').next()?;
    let extra: &[u8] = match before.trim_ascii_end().last() {
        _ if is_css => b" \t\r\n",
        Some(b'"' | b'\'') => b" \t\r\n&#;",
        _ => b"&#;",
    };
    (is_in_tag || is_css).then(|| (start, String::from_utf8_lossy(media_type).to_ascii_lowercase(), extra))
}
