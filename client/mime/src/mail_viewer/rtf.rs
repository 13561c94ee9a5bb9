//! The RTF body of a TNEF message: its compression (MS-OXRTFCP), and the HTML or text in it (MS-OXRTFEX).

use std::collections::HashMap;

use crate::mail_viewer::push_html;
use crate::mime::charset;

/// What the dictionary starts with (MS-OXRTFCP §2.1.2.1).
const DICTIONARY: &[u8; 207] = b"{\\rtf1\\ansi\\mac\\deff0\\deftab720{\\fonttbl;}\
    {\\f0\\fnil \\froman \\fswiss \\fmodern \
    \\fscript \\fdecor MS Sans SerifSymbolArialTimes New RomanCourier{\\colortbl\\red0\\green0\\blue0\r\n\\par \
    \\pard\\plain\\f0\\fs20\\b\\i\\u\\tab\\tx";
const WINDOW_BYTES: usize = 4096;
/// Conversion stops at groups that are nested deeper.
const MAX_DEPTH: usize = 256;
/// Groups that hold no text of the body.
const SKIPPED_GROUPS: [&str; 9] =
    ["colortbl", "fonttbl", "footer", "header", "info", "object", "pict", "pntext", "stylesheet"];

/// Decompresses up to about `limit` bytes. Returns them and whether they are complete; `None` if the format is unknown.
pub(super) fn decompress(compressed: &[u8], limit: usize) -> Option<(Vec<u8>, bool)> {
    let (&[_, _, _, _, a, b, c, d, ref format @ .., _, _, _, _], data) =
        compressed.split_first_chunk::<16>()?;
    let size = u32::from_le_bytes([a, b, c, d]) as usize;
    match format {
        b"MELA" => {
            return Some((
                data.iter().copied().take(size.min(limit)).collect(),
                size <= data.len().min(limit),
            ));
        }
        b"LZFu" => {}
        _ => return None,
    }
    // The dictionary is a ring over the last bytes of `out`.
    let (mut out, mut data) = (DICTIONARY.to_vec(), data.iter().copied());
    'runs: while let Some(control) = data.next().filter(|_| out.len() < limit) {
        for bit in 0..8 {
            let Some(first) = data.next() else { break 'runs };
            if control >> bit & 1 == 0 {
                out.push(first);
                continue;
            }
            let Some(second) = data.next() else { break 'runs };
            let reference = usize::from(u16::from_be_bytes([first, second]));
            let distance = (out.len() + WINDOW_BYTES - (reference >> 4)) % WINDOW_BYTES;
            if distance == 0 {
                break 'runs;
            }
            for _ in 0..(reference & 15) + 2 {
                out.push(
                    out.len().checked_sub(distance).and_then(|at| out.get(at)).copied().unwrap_or_default(),
                );
            }
        }
    }
    let rtf = out.split_off(DICTIONARY.len());
    let is_complete = rtf.len() >= size;
    Some((rtf, is_complete))
}

pub(super) struct ConvertedBody {
    pub(super) html: String,
    /// Whether the RTF merely encapsulates HTML or plain text. Otherwise fonts, colors and layout are lost.
    pub(super) is_lossless: bool,
    pub(super) is_truncated: bool,
}

/// The state that a group inherits.
#[derive(Clone, Copy, Default)]
struct Group {
    is_skipped: bool,
    /// Within `\htmltag`, which holds HTML source.
    is_in_html_tag: bool,
    /// Under `\htmlrtf`, which marks what only RTF readers show.
    is_rtf_only: bool,
    is_hidden: bool,
    /// Bold, italic, underlined and struck out.
    formats: [bool; 4],
    font_number: i32,
    /// How many fallback characters follow `\u`.
    unicode_fallback_length: usize,
}

#[derive(Default)]
struct Converter {
    html: String,
    group: Group,
    encapsulates_html: bool,
    encapsulates_text: bool,
    code_page: Option<u32>,
    font_code_pages: HashMap<i32, u32>,
    /// Text that is not yet decoded: one character can take two escapes.
    pending_bytes: Vec<u8>,
    pending_utf16: Vec<u16>,
    unicode_fallback_to_skip: usize,
}

/// Converts RTF to about `limit` bytes of HTML at most, which still has to be sanitized.
pub(super) fn to_html(mut rtf: &[u8], limit: usize) -> ConvertedBody {
    let mut converter =
        Converter { group: Group { unicode_fallback_length: 1, ..Group::default() }, ..Converter::default() };
    let mut groups = Vec::new();
    while groups.len() < MAX_DEPTH
        && converter.html.len() + converter.pending_bytes.len() + converter.pending_utf16.len() < limit
    {
        rtf = match rtf {
            [] | [0, ..] => break,
            [b'\r' | b'\n', rest @ ..] => rest,
            [b'{', rest @ ..] => {
                groups.push(converter.group);
                rest
            }
            [b'}', rest @ ..] => {
                converter.flush();
                converter.group = groups.pop().unwrap_or_default();
                rest
            }
            [b'\\', b'\'', high, low, rest @ ..] => {
                hex::decode([*high, *low]).into_iter().flatten().for_each(|byte| converter.push_byte(byte));
                rest
            }
            [b'\\', rest @ ..] if rest.first().is_some_and(u8::is_ascii_alphabetic) => {
                converter.apply_control_word(rest)
            }
            [b'\\', symbol, rest @ ..] => {
                converter.apply_control_symbol(*symbol);
                rest
            }
            [byte, rest @ ..] => {
                converter.push_byte(*byte);
                rest
            }
        };
    }
    converter.flush();
    let Converter { html, encapsulates_html, encapsulates_text, .. } = converter;
    ConvertedBody {
        html: if encapsulates_html {
            html
        } else {
            format!("<div dir=auto style=white-space:pre-wrap>{html}</div>")
        },
        is_lossless: encapsulates_html || encapsulates_text,
        is_truncated: !matches!(rtf, [] | [0, ..]),
    }
}

impl Converter {
    /// Applies the control word at the start of `rtf`, and returns what follows it.
    fn apply_control_word<'a>(&mut self, rtf: &'a [u8]) -> &'a [u8] {
        let (word, rest) = rtf.split_at(rtf.iter().take_while(|byte| byte.is_ascii_alphabetic()).count());
        let sign = usize::from(rest.starts_with(b"-"));
        let (digits, rest) =
            rest.split_at(sign + rest.iter().skip(sign).take_while(|byte| byte.is_ascii_digit()).count());
        let number = str::from_utf8(digits).ok().and_then(|digits| digits.parse::<i32>().ok());
        let (word, rest) =
            (str::from_utf8(word).unwrap_or_default(), rest.strip_prefix(b" ").unwrap_or(rest));
        let (is_on, count) =
            (number != Some(0), usize::try_from(number.unwrap_or_default()).unwrap_or_default());
        if word == "u" {
            // Code units above 32767 are written as negative numbers.
            self.push_utf16(number.unwrap_or_default() as u16);
            self.unicode_fallback_to_skip = self.group.unicode_fallback_length;
            return rest;
        }
        self.flush();
        let group = &mut self.group;
        let [bold, italic, underlined, struck] = &mut group.formats;
        match word {
            "bin" => return rest.get(count..).unwrap_or_default(),
            "fromhtml" => self.encapsulates_html = true,
            "fromtext" => self.encapsulates_text = true,
            "ansicpg" => self.code_page = u32::try_from(count).ok(),
            "htmltag" => (group.is_skipped, group.is_in_html_tag, group.is_rtf_only) = (false, true, false),
            "htmlrtf" => group.is_rtf_only = is_on,
            "f" => group.font_number = i32::from(number.unwrap_or_default() as i16),
            "fcharset" => {
                self.font_code_pages.extend(font_code_page(count).map(|page| (group.font_number, page)))
            }
            "uc" => group.unicode_fallback_length = count,
            "b" => *bold = is_on,
            "i" => *italic = is_on,
            "ul" | "ulnone" => *underlined = is_on && word == "ul",
            "strike" | "striked" | "deleted" => *struck = is_on,
            "v" => group.is_hidden = is_on,
            "plain" => (group.formats, group.is_hidden) = ([false; 4], false),
            // The number of a list item, which encapsulated HTML generates itself.
            "pntext" if !self.encapsulates_html => {}
            _ if SKIPPED_GROUPS.contains(&word) => group.is_skipped = true,
            _ => self.write(control_word_text(word)),
        }
        rest
    }

    fn apply_control_symbol(&mut self, symbol: u8) {
        match symbol {
            b'*' => {
                self.flush();
                self.group.is_skipped = true;
            }
            b'~' => self.push_utf16(0xa0),
            b'_' => self.push_utf16(0x2011),
            b'\\' | b'{' | b'}' | b'\n' | b'\r' => self.push_byte(symbol),
            _ => {}
        }
    }

    fn push_byte(&mut self, byte: u8) {
        if self.unicode_fallback_to_skip > 0 {
            self.unicode_fallback_to_skip -= 1;
            return;
        }
        if !self.pending_utf16.is_empty() {
            self.flush();
        }
        self.pending_bytes.push(byte);
    }

    fn push_utf16(&mut self, unit: u16) {
        if !self.pending_bytes.is_empty() {
            self.flush();
        }
        self.pending_utf16.push(unit);
    }

    fn flush(&mut self) {
        self.unicode_fallback_to_skip = 0;
        if self.pending_bytes.is_empty() && self.pending_utf16.is_empty() {
            return;
        }
        let font_code_page_number =
            self.font_code_pages.get(&self.group.font_number).filter(|_| !self.group.is_in_html_tag);
        let charset_label =
            charset::code_page(font_code_page_number.copied().or(self.code_page).unwrap_or(1252));
        let text = charset::decode(&self.pending_bytes, Some(&charset_label))
            + &String::from_utf16_lossy(&self.pending_utf16);
        self.pending_bytes.clear();
        self.pending_utf16.clear();
        self.write(&text);
    }

    fn write(&mut self, text: &str) {
        let group = self.group;
        if text.is_empty() || group.is_skipped || group.is_rtf_only {
            return;
        }
        if group.is_in_html_tag {
            self.html.push_str(text);
        } else if self.encapsulates_html {
            push_html(&mut self.html, text);
        } else if !group.is_hidden {
            let tags = ["b", "i", "u", "s"].into_iter().zip(group.formats).filter(|(_, is_on)| *is_on);
            self.html.extend(tags.clone().flat_map(|(tag, _)| ["<", tag, ">"]));
            push_html(&mut self.html, text);
            self.html.extend(tags.rev().flat_map(|(tag, _)| ["</", tag, ">"]));
        }
    }
}

/// The text that a control word stands for.
fn control_word_text(word: &str) -> &'static str {
    match word {
        "par" | "line" | "row" | "sect" | "page" => "\n",
        "tab" | "cell" | "nestcell" => "\t",
        "emspace" | "enspace" => " ",
        "emdash" => "—",
        "endash" => "–",
        "bullet" => "•",
        "lquote" => "‘",
        "rquote" => "’",
        "ldblquote" => "“",
        "rdblquote" => "”",
        _ => "",
    }
}

/// The code page of an `\fcharset`.
fn font_code_page(charset: usize) -> Option<u32> {
    Some(match charset {
        0 => 1252,
        128 => 932,
        129 => 949,
        134 => 936,
        136 => 950,
        161 => 1253,
        162 => 1254,
        163 => 1258,
        177 => 1255,
        178 => 1256,
        186 => 1257,
        204 => 1251,
        222 => 874,
        238 => 1250,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_specifications_examples_are_decompressed() {
        for (compressed, expected) in [
            (
                "2d0000002b0000004c5a4675f1c5c7a703000a007263706731323542320af32068656c090020627705b06c647d0a800fa0",
                "{\\rtf1\\ansi\\ansicpg1252\\pard hello world}\r\n",
            ),
            ("1a0000001c0000004c5a4675e2d44b51410004205758595a0d6e7d010eb0", "{\\rtf1 WXYZWXYZWXYZWXYZWXYZ}"),
        ] {
            let compressed = hex::decode(compressed).unwrap();
            assert_eq!(decompress(&compressed, 1000).unwrap(), (expected.into(), true));
            assert!(!decompress(&compressed[..22], 1000).unwrap().1);
        }
    }

    #[test]
    fn encapsulated_html_is_recovered() {
        let rtf = br"{\rtf1\ansi\ansicpg1252\fromhtml1{\fonttbl{\f0 Arial;}}{\*\htmltag64 <p>}
\htmlrtf {\b\htmlrtf0 Geb\'fchr {\*\htmltag84 &lt;}\htmlrtf <\htmlrtf0  9\u8364?
\htmlrtf\par}\htmlrtf0{\*\htmltag72 </p>}}";
        let converted = to_html(rtf, 1000);
        assert_eq!((converted.html.as_str(), converted.is_lossless), ("<p>Gebühr &lt; 9€</p>", true));
    }

    #[test]
    fn native_rtf_keeps_strikes_and_hides_text() {
        let rtf = br"{\rtf1{\fonttbl{\f1\fcharset204 A;}}{\*\generator x;}
{\strike 800} <900{\v secret}\par\f1\'c4\'e0}";
        let converted = to_html(rtf, 1000);
        assert!(converted.html.ends_with("><s>800</s> &lt;900\nДа</div>"), "{}", converted.html);
        assert!(!converted.is_lossless && !converted.is_truncated);
        assert!(to_html(&b"{".repeat(100_000), 1000).is_truncated);
    }
}
