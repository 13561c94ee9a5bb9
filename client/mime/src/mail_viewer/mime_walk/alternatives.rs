//! Chooses the part of a multipart/alternative that is displayed.
//!
//! `client/verify-page/src/files/alternatives.ts` must choose the same. So the choice rests on a part's bytes, and not
//! on its charset or on an HTML parser.

use std::io::{self, Read as _};

use super::has_type;
use crate::mail_viewer::TempFileRange;
use crate::mail_viewer::html::RULES;
use crate::mime::{Encoding, Entity};

/// The best part that has any text: HTML before plain text, and a later one before an earlier one.
pub(super) fn preferred_index(parts: &[Entity], source: &TempFileRange) -> io::Result<usize> {
    let mut ranked: Vec<_> = parts.iter().enumerate().collect();
    ranked.sort_by_cached_key(|(_, part)| has_type(part, "text/html"));
    for (index, part) in ranked.iter().rev() {
        if has_text(part, source)? {
            return Ok(*index);
        }
    }
    Ok(ranked.last().map_or(0, |(index, _)| *index))
}

fn has_text(entity: &Entity, source: &TempFileRange) -> io::Result<bool> {
    for part in &entity.parts {
        if has_text(part, source)? {
            return Ok(true);
        }
    }
    let media_type = entity.header.content_type().value;
    let is_text = matches!(media_type.as_str(), "text/plain" | "text/html") || !media_type.contains('/');
    if !is_text || entity.header.disposition().value == "attachment" {
        return Ok(false);
    }
    let encoding = entity.header.encoding().unwrap_or(Encoding::Plain);
    Ok(!is_blank(&source.slice(entity.body.clone()), encoding, media_type == "text/html")?)
}

/// Whether a text certainly shows nothing, as the HTML part of many calendar invitations does.
pub(super) fn is_blank(content: &TempFileRange, encoding: Encoding, is_html: bool) -> io::Result<bool> {
    if content.len() > RULES.limits.blank_part_bytes {
        return Ok(false);
    }
    let mut bytes = Vec::new();
    content.decoded(encoding).read_to_end(&mut bytes)?;
    Ok(if is_html {
        RULES.patterns.blank_html.covers(&String::from_utf8_lossy(&bytes))
    } else {
        bytes.iter().all(|byte| *byte <= b' ')
    })
}
