//! The fonts of certificates: Noto Sans for Latin, Greek and Cyrillic letters, then the provider's fallback fonts. A
//! character that all of them lack is printed as its code point, such as `[U+5951]`.

use std::cell::{Cell, OnceCell};
use std::fmt;
use std::sync::{Arc, LazyLock, OnceLock};

use fairpost_common::text::printable;
use krilla::text::{Font, GlyphId, KrillaGlyph};
use rustybuzz::{Direction, Face, Script, ShapePlan, UnicodeBuffer};
use unicode_bidi::{Level, ParagraphBidiInfo};

use super::{Error, SettingError};
use crate::evidence::memo::Memo;

static REGULAR: &[u8] = include_bytes!("fonts/NotoSans-Regular.ttf");
static BOLD: &[u8] = include_bytes!("fonts/NotoSans-Bold.ttf");
/// Parsed once, because making a `Font` hashes its whole file, and making a `Face` reads all its substitutions.
static BUILT_IN_TYPEFACES: LazyLock<[Option<Typeface<'static>>; 2]> = LazyLock::new(|| {
    [REGULAR, BOLD].map(|bytes| Typeface::new(Font::new(bytes.into(), 0), bytes, Arc::default()))
});

/// A character without a glyph is printed as its code point, which is wider. A text with such characters may have this
/// many times its usual lines.
const MISSING_GLYPH_LINE_MULTIPLIER: usize = 9;
/// The limit on the sum of those lines' heights, without line spacing, so that they fit on a page.
const MAX_TEXT_HEIGHT: f32 = 500.0;

/// A font for characters that the built-in one lacks. A certificate embeds only the glyphs that it uses. Clones share
/// the file.
#[derive(Clone)]
pub struct FallbackFont {
    bytes: Arc<Vec<u8>>,
    font: Font,
    caches: Arc<Caches>,
}

impl fmt::Debug for FallbackFont {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FallbackFont({} bytes)", self.bytes.len())
    }
}

impl FallbackFont {
    /// The maximum file size, in bytes.
    pub const MAX_BYTES: usize = 64 << 20;

    /// Reads a TrueType or OpenType font, or the first font of a collection.
    ///
    /// # Errors
    ///
    /// If it is unreadable, too large or in another format, or may not be embedded.
    pub fn read(file: impl std::io::Read) -> Result<Self, SettingError> {
        let setting_error = |cause: &str| SettingError(format!("cannot use the font: {cause}"));
        let mut bytes = Vec::new();
        std::io::copy(&mut file.take(Self::MAX_BYTES as u64 + 1), &mut bytes)
            .map_err(|error| setting_error(&error.to_string()))?;
        if bytes.len() > Self::MAX_BYTES {
            return Err(setting_error(&format!("the file is larger than {} MiB", Self::MAX_BYTES >> 20)));
        }
        let bytes = Arc::new(bytes);
        let typeface = Typeface::new(Font::new(Arc::clone(&bytes).into(), 0), &bytes, Arc::default())
            .ok_or_else(|| {
                setting_error("the file is damaged, or not TrueType or OpenType (.ttf, .otf, .ttc)")
            })?;
        let sample: String =
            ('!'..='\u{3FFFF}').filter(|character| typeface.can_print(*character)).take(1).collect();
        if sample.is_empty() || !super::write::can_embed_font(&typeface.font, &sample) {
            return Err(setting_error("it is damaged, or its licence does not allow embedding"));
        }
        Ok(Self { font: typeface.font, caches: typeface.caches, bytes: Arc::clone(&bytes) })
    }
}

/// What all certificates share of one font.
struct Caches {
    /// Which of the first characters of Unicode it has.
    has_glyph: [OnceLock<bool>; 256],
    /// A plan takes longer to make than a line takes to shape.
    shape_plans: Memo<(Direction, Script), Arc<ShapePlan>>,
    /// Only lines of the built-in texts: a mail's subject must not outlive its certificate.
    shaped_runs: Memo<(Direction, String), Arc<[KrillaGlyph]>>,
}

impl Default for Caches {
    fn default() -> Self {
        Self {
            has_glyph: [const { OnceLock::new() }; 256],
            shape_plans: Memo::new(32),
            shaped_runs: Memo::new(512),
        }
    }
}

#[derive(Clone)]
struct Typeface<'f> {
    font: Font,
    face: Arc<Face<'f>>,
    caches: Arc<Caches>,
}

impl<'f> Typeface<'f> {
    fn new(font: Option<Font>, bytes: &'f [u8], caches: Arc<Caches>) -> Option<Self> {
        Some(Self { font: font?, face: Arc::new(Face::from_slice(bytes, 0)?), caches })
    }

    fn can_print(&self, character: char) -> bool {
        let has_glyph = || self.face.glyph_index(character).is_some_and(|glyph| glyph.0 != 0);
        // PDF/A forbids private characters and byte order marks.
        !matches!(character, '\u{E000}'..='\u{F8FF}' | '\u{FEFF}' | '\u{FFFE}' | '\u{F0000}'..)
            && self
                .caches
                .has_glyph
                .get(character as usize)
                .map_or_else(has_glyph, |cached| *cached.get_or_init(has_glyph))
    }

    /// The character's advance width at font size 1.
    fn advance(&self, character: char) -> Option<f32> {
        let units = self.face.glyph_hor_advance(self.face.glyph_index(character)?)?;
        Some(f32::from(units) / self.face.units_per_em() as f32)
    }
}

/// A part of a line in one font and direction.
pub(super) struct Run<'r> {
    typeface: &'r Typeface<'r>,
    pub(super) text: String,
    is_right_to_left: bool,
}

impl Run<'_> {
    pub(super) fn font(&self) -> Font {
        self.typeface.font.clone()
    }

    /// Its glyphs from left to right, at size 1. krilla's `draw_text` would parse the font again for each run.
    pub(super) fn glyphs(&self) -> Arc<[KrillaGlyph]> {
        let direction = if self.is_right_to_left { Direction::RightToLeft } else { Direction::LeftToRight };
        let is_cacheable = || super::texts::is_built_in(&self.text);
        self.typeface.caches.shaped_runs.get_and_cache_if(
            &(direction, self.text.clone()),
            || self.shape(direction),
            is_cacheable,
        )
    }

    fn shape(&self, direction: Direction) -> Arc<[KrillaGlyph]> {
        let (mut buffer, Typeface { face, caches, .. }) = (UnicodeBuffer::new(), self.typeface);
        buffer.push_str(&self.text);
        buffer.set_direction(direction);
        buffer.guess_segment_properties();
        let script = buffer.script();
        let plan = caches.shape_plans.get(&(direction, script), || {
            let script = Some(script).filter(|script| *script != rustybuzz::script::UNKNOWN);
            Arc::new(ShapePlan::new(face, direction, script, None, &[]))
        });
        let shaped = rustybuzz::shape_with_plan(face, &plan, buffer);
        // A glyph stands for the text from its own shaping cluster (a byte offset) up to the next one.
        let mut clusters: Vec<u32> = shaped.glyph_infos().iter().map(|glyph| glyph.cluster).collect();
        clusters.sort_unstable();
        let glyphs = shaped.glyph_infos().iter().zip(shaped.glyph_positions()).map(|(glyph, position)| {
            let next = clusters.get(clusters.partition_point(|cluster| *cluster <= glyph.cluster));
            let text_range = glyph.cluster as usize..next.map_or(self.text.len(), |next| *next as usize);
            let [advance, x, y] = [position.x_advance, position.x_offset, position.y_offset]
                .map(|units| units as f32 / face.units_per_em() as f32);
            KrillaGlyph::new(GlyphId::new(glyph.glyph_id), advance, x, y, 0.0, text_range, None)
        });
        glyphs.collect()
    }
}

/// The fonts of one weight, in the order of preference.
pub(super) struct FontStack<'f> {
    typefaces: Vec<Typeface<'f>>,
    has_missing_glyphs: Cell<bool>,
    /// The widths of the first characters of Unicode, which a layout asks for thousands of times.
    widths: [OnceCell<f32>; 256],
}

pub(super) struct Fonts<'f> {
    pub(super) regular: FontStack<'f>,
    bold: FontStack<'f>,
}

impl<'f> Fonts<'f> {
    pub(super) fn load(fallbacks: &'f [FallbackFont]) -> Result<Self, Error> {
        let [regular, bold] = BUILT_IN_TYPEFACES.clone().map(|typeface| FontStack::load(typeface, fallbacks));
        Ok(Self { regular: regular?, bold: bold? })
    }

    pub(super) const fn weight(&self, is_bold: bool) -> &FontStack<'f> {
        if is_bold { &self.bold } else { &self.regular }
    }

    /// Whether a character that no font has was replaced by its code point since the last call.
    pub(super) fn take_has_missing_glyphs(&self) -> bool {
        self.regular.has_missing_glyphs.take() | self.bold.has_missing_glyphs.take()
    }
}

impl<'f> FontStack<'f> {
    fn load(built_in: Option<Typeface<'f>>, fallbacks: &'f [FallbackFont]) -> Result<Self, Error> {
        let fallbacks = fallbacks.iter().map(|fallback| {
            Typeface::new(Some(fallback.font.clone()), &fallback.bytes, Arc::clone(&fallback.caches))
        });
        let all = std::iter::once(built_in).chain(fallbacks);
        let typefaces =
            all.collect::<Option<_>>().ok_or_else(|| Error::Document("a font is damaged".to_owned()))?;
        Ok(Self { typefaces, has_missing_glyphs: Cell::new(false), widths: [const { OnceCell::new() }; 256] })
    }

    fn typeface(&self, character: char) -> Option<&Typeface<'f>> {
        self.typefaces.iter().find(|typeface| typeface.can_print(character))
    }

    /// The width of `text` as it is printed, without kerning and ligatures.
    fn width(&self, text: &str, size: f32) -> f32 {
        text.chars().map(|character| self.advance(character)).sum::<f32>() * size
    }

    /// The advance width at font size 1 of the character, or of the code point that is printed in its place.
    fn advance(&self, character: char) -> f32 {
        let width = || match self.typeface(character) {
            Some(typeface) => typeface.advance(character).unwrap_or(0.0),
            None => format_code_point(character)
                .chars()
                .filter_map(|symbol| self.typeface(symbol)?.advance(symbol))
                .sum::<f32>(),
        };
        self.widths.get(character as usize).map_or_else(width, |cached| *cached.get_or_init(width))
    }

    /// Wraps `text` into at most `max_lines` lines no wider than `width`, and marks truncation with `…`. Overlong
    /// words, such as addresses and IDs, are broken at the end of the line. A line that breaks between words keeps its
    /// trailing space.
    pub(super) fn wrap(&self, text: &str, size: f32, width: f32, mut max_lines: usize) -> Vec<String> {
        // Soft hyphens are invisible.
        let text = printable(text).replace('\u{AD}', "");
        if text.chars().any(|character| !character.is_ascii() && self.typeface(character).is_none()) {
            max_lines = (max_lines * MISSING_GLYPH_LINE_MULTIPLIER).min((MAX_TEXT_HEIGHT / size) as usize);
        }
        let (mut lines, mut line) = (Vec::new(), String::new());
        // The width of `line` at size 1.
        let mut line_width = 0.0_f32;
        for word in text.split_whitespace() {
            if !line.is_empty() {
                line.push(' ');
                line_width += self.advance(' ');
                if word.chars().fold(line_width, |sum, character| sum + self.advance(character)) * size
                    > width
                {
                    lines.push(std::mem::take(&mut line));
                    line_width = 0.0;
                }
            }
            let mut remaining_width = width - line_width * size;
            for character in word.chars() {
                let advance = self.advance(character);
                if advance * size > remaining_width && !line.is_empty() {
                    lines.push(std::mem::take(&mut line));
                    (remaining_width, line_width) = (width, 0.0);
                }
                if lines.len() > max_lines {
                    break;
                }
                line.push(character);
                remaining_width -= advance * size;
                line_width += advance;
            }
            if lines.len() > max_lines {
                break;
            }
        }
        lines.push(line);
        if lines.len() > max_lines {
            lines.truncate(max_lines);
            if let Some(last) = lines.last_mut() {
                last.truncate(last.trim_end().len());
                while self.width(last, size) + self.width("…", size) > width && last.pop().is_some() {}
                last.push('…');
            }
        }
        lines.iter().map(|line| self.replace_missing_glyphs(line)).collect()
    }

    /// Replaces each character that no font has by its code point, such as `[U+5951]`.
    fn replace_missing_glyphs(&self, line: &str) -> String {
        let mut printed = String::with_capacity(line.len());
        for character in line.chars() {
            if self.typeface(character).is_some() {
                printed.push(character);
            } else {
                printed += &format_code_point(character);
                self.has_missing_glyphs.set(true);
            }
        }
        printed
    }

    /// Splits a line from [`FontStack::wrap`] into runs, from left to right (Unicode Standard Annex #9).
    pub(super) fn runs(&self, line: &str) -> Vec<Run<'_>> {
        let mut line_runs = Vec::new();
        if line.is_empty() {
            return line_runs;
        }
        // No right-to-left script lies below U+0590 (Hebrew), so such a line needs no reordering.
        let (levels, ranges) = if line.chars().all(|character| character < '\u{590}') {
            (Vec::<Level>::new(), std::iter::once(0..line.len()).collect::<Vec<_>>())
        } else {
            ParagraphBidiInfo::new(line, Some(Level::ltr())).visual_runs(0..line.len())
        };
        for range in ranges {
            let is_right_to_left = levels.get(range.start).is_some_and(Level::is_rtl);
            let mut runs: Vec<Run<'_>> = Vec::new();
            for character in line.get(range).unwrap_or_default().chars() {
                let Some(typeface) = self.typeface(character) else { continue };
                // Accents and joiners are shaped with the letter before them.
                let is_combining =
                    matches!(character, '\u{300}'..='\u{36F}' | '\u{200C}' | '\u{200D}' | '\u{FE0F}');
                match runs.last_mut() {
                    Some(run)
                        if run.typeface.font == typeface.font
                            || is_combining && run.typeface.can_print(character) =>
                    {
                        run.text.push(character);
                    }
                    _ => runs.push(Run { typeface, text: character.into(), is_right_to_left }),
                }
            }
            if is_right_to_left {
                runs.reverse();
            }
            line_runs.extend(runs);
        }
        line_runs
    }
}

fn format_code_point(character: char) -> String {
    format!("[U+{:04X}]", u32::from(character))
}

#[cfg(test)]
mod tests {
    use krilla::geom::Point;
    use krilla::surface::Surface;
    use krilla::text::TextDirection;

    use super::super::{Language, Texts};
    use super::*;

    #[test]
    fn shared_plans_shape_as_the_library_does() {
        let (fonts, start) = (Fonts::load(&[]).unwrap(), Point::from_xy(50.0, 50.0));
        let pdf = |draw: &dyn Fn(&mut Surface<'_>)| {
            let mut document = krilla::Document::new();
            draw(&mut document.start_page().surface());
            document.finish().unwrap()
        };
        let typeface = &fonts.regular.typefaces[0];
        for text in ["AVATAR office", "Zu\u{308}rich q\u{301}", "Grüße", "Ελλάδα", "Київ", "12:30 (4)"]
        {
            for direction in [TextDirection::LeftToRight, TextDirection::RightToLeft] {
                let run = Run {
                    typeface,
                    text: text.into(),
                    is_right_to_left: direction == TextDirection::RightToLeft,
                };
                let ours = pdf(&|page| page.draw_glyphs(start, &run.glyphs(), run.font(), text, 9.0, false));
                assert!(
                    ours == pdf(&|page| page.draw_text(start, run.font(), 9.0, text, false, direction)),
                    "{text}"
                );
            }
        }
    }

    #[test]
    fn each_font_keeps_only_built_in_lines() {
        let glyphs = |text: &str, is_bold| Fonts::load(&[]).unwrap().weight(is_bold).runs(text)[0].glyphs();
        assert!(glyphs("mail", false)[0].x_advance < glyphs("mail", true)[0].x_advance);
        let typeface = &Typeface::new(Font::new(REGULAR.into(), 0), REGULAR, Arc::default()).unwrap();
        let title = Texts::builtin(Language::German).get("title");
        for (text, is_shared) in
            [(format!("{title} Anna"), false), ("Your dismissal".to_owned(), false), (title, true)]
        {
            let run = Run { typeface, text, is_right_to_left: false };
            assert_eq!(Arc::ptr_eq(&run.glyphs(), &run.glyphs()), is_shared);
        }
    }
}
