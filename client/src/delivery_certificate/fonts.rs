//! The typeface of certificates: Noto Sans for Latin, Greek and Cyrillic letters. What it lacks is shown as `�`.

use krilla::text::Font;
use ttf_parser::Face;

use super::Error;

static REGULAR: &[u8] = include_bytes!("fonts/NotoSans-Regular.ttf");
static BOLD: &[u8] = include_bytes!("fonts/NotoSans-Bold.ttf");

/// The replacement for a character that the typeface lacks.
const MISSING: char = '\u{FFFD}';

/// One weight of the typeface.
pub(super) struct Weight {
    pub(super) font: Font,
    metrics: Face<'static>,
}

/// The typeface.
pub(super) struct Fonts {
    pub(super) regular: Weight,
    pub(super) bold: Weight,
}

impl Fonts {
    pub(super) fn load() -> Result<Self, Error> {
        Ok(Self { regular: Weight::load(REGULAR)?, bold: Weight::load(BOLD)? })
    }

    pub(super) const fn weight(&self, is_bold: bool) -> &Weight {
        if is_bold { &self.bold } else { &self.regular }
    }
}

impl Weight {
    fn load(bytes: &'static [u8]) -> Result<Self, Error> {
        let font = Font::new(bytes.into(), 0);
        let (Some(font), Ok(metrics)) = (font, Face::parse(bytes, 0)) else {
            return Err(Error::Document("a built-in font is damaged".to_owned()));
        };
        Ok(Self { font, metrics })
    }

    /// An upper bound on the width of `text` at this size: kerning is ignored.
    pub(super) fn width(&self, text: &str, size: f32) -> f32 {
        let advance = |character| self.metrics.glyph_hor_advance(self.metrics.glyph_index(character)?);
        let units: f32 = text.chars().map(|character| f32::from(advance(character).unwrap_or(0))).sum();
        units * size / f32::from(self.metrics.units_per_em())
    }

    /// Wraps `text` into at most `most` lines no wider than `width`, and marks truncation with `…`. Overlong words,
    /// such as addresses and IDs, are broken at the end of the line. A line that breaks between words keeps its
    /// trailing space.
    pub(super) fn wrap(&self, text: &str, size: f32, width: f32, most: usize) -> Vec<String> {
        let (mut lines, mut line) = (Vec::new(), String::new());
        for word in self.shown(text).split_whitespace() {
            if !line.is_empty() {
                let fits = self.width(&format!("{line} {word}"), size) <= width;
                line.push(' ');
                if !fits {
                    lines.push(std::mem::take(&mut line));
                }
            }
            let mut room = width - self.width(&line, size);
            for character in word.chars() {
                let needed = self.width(character.encode_utf8(&mut [0; 4]), size);
                if needed > room && !line.is_empty() {
                    lines.push(std::mem::take(&mut line));
                    room = width;
                }
                if lines.len() > most {
                    break;
                }
                line.push(character);
                room -= needed;
            }
            if lines.len() > most {
                break;
            }
        }
        lines.push(line);
        if lines.len() > most {
            lines.truncate(most);
            if let Some(last) = lines.last_mut() {
                last.truncate(last.trim_end().len());
                while self.width(last, size) + self.width("…", size) > width && last.pop().is_some() {}
                last.push('…');
            }
        }
        lines
    }

    /// `text` in characters that can be shown.
    fn shown(&self, text: &str) -> String {
        let shown =
            |character| if self.metrics.glyph_index(character).is_some() { character } else { MISSING };
        // A soft hyphen is nothing to see.
        crate::escape_control_characters::printable(text)
            .chars()
            .filter(|character| *character != '\u{AD}')
            .map(shown)
            .collect()
    }
}
