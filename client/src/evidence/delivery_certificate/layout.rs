//! Page layout. A part that slightly exceeds its page is set smaller; more flows onto further pages.

use std::ops::Range;
use std::sync::LazyLock;

use krilla::image::Image;
use qrcodegen::{QrCode, QrCodeEcc};

use super::fonts::Fonts;
use super::page::{LayoutBlock, Row};
use crate::evidence::memo::Memo;

/// A4, in points.
pub(super) const PAGE: (f32, f32) = (595.28, 841.89);
/// The margin on all sides.
pub(super) const MARGIN: f32 = 54.0;
const RIGHT: f32 = PAGE.0 - MARGIN;
const BOTTOM: f32 = PAGE.1 - MARGIN;
/// Where values begin, beside their names.
const VALUES: f32 = MARGIN + 138.0;
/// From one line to the next, in sizes of its letters.
const LEADING: f32 = 1.36;
/// The most lines of one value, and of one sentence.
const MOST: usize = 6;
/// The letter sizes that are tried to fit one page, in parts of the usual size.
const SCALES: [f32; 4] = [1.0, 0.96, 0.92, 0.88];
/// The largest logo, and the side of the QR code.
const LOGO: (f32, f32) = (110.0, 34.0);
const QR_SIDE: f32 = 78.0;

/// The color of a text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TextStyle {
    Text,
    Faint,
    /// In the verdict's colour.
    Verdict,
}

/// An item to draw, positioned at the baseline of a text or the top of an image.
pub(super) struct DrawItem {
    pub(super) page: usize,
    pub(super) x: f32,
    pub(super) y: f32,
    pub(super) shape: DrawingElement,
}

pub(super) enum DrawingElement {
    Line { text: String, size: f32, is_bold: bool, ink: TextStyle },
    Image { image: Image, width: f32, height: f32 },
    QrCode { code: QrCode, side: f32 },
}

/// Consecutive entries of [`Layout::marks`].
pub(super) type DrawItemRange = Range<usize>;

/// The structural role of drawn items, for screen readers.
pub(super) enum AccessibilityTag {
    Title(DrawItemRange),
    Heading(DrawItemRange),
    Paragraph(DrawItemRange),
    Code(DrawItemRange),
    /// With its alternative text.
    Figure(DrawItemRange, String),
    /// Names and values.
    Table(Vec<(DrawItemRange, DrawItemRange)>),
    /// Bullets and their texts.
    List(Vec<(DrawItemRange, DrawItemRange)>),
}

/// The positioned content of all pages.
#[derive(Default)]
pub(super) struct Layout {
    pub(super) marks: Vec<DrawItem>,
    pub(super) parts: Vec<AccessibilityTag>,
    /// The top and bottom of the verdict on the first page.
    pub(super) verdict: (f32, f32),
    /// Page, top and bottom of each tinted area.
    pub(super) tints: Vec<(usize, f32, f32)>,
    pub(super) last_page: usize,
    /// Whether everything before the page break is on page 1.
    pub(super) fits_first_page: bool,
}

/// `note` follows the first block below the verdict that has code points in place of characters.
pub(super) fn lay_out(mut blocks: Vec<LayoutBlock>, fonts: &Fonts<'_>, note: String) -> Layout {
    let layout = fit(&blocks, fonts);
    if !fonts.take_used_code_points() {
        return layout;
    }
    let first = blocks.iter().position(|block| {
        Pen::new(fonts, 1.0).set(block);
        fonts.take_used_code_points()
    });
    let lead = blocks.iter().position(|block| matches!(block, LayoutBlock::Lead(_)));
    blocks.insert(first.max(lead).map_or(0, |place| place + 1), LayoutBlock::Note(note));
    fit(&blocks, fonts)
}

fn fit(blocks: &[LayoutBlock], fonts: &Fonts<'_>) -> Layout {
    let mut parts = blocks.split(|block| matches!(block, LayoutBlock::PageBreak));
    let mut pen = shrink(parts.next().unwrap_or_default(), fonts);
    pen.layout.fits_first_page = pen.layout.last_page == 0;
    for part in parts {
        pen.set(&LayoutBlock::PageBreak);
        pen.scale = shrink(part, fonts).scale;
        part.iter().for_each(|block| pen.set(block));
    }
    pen.layout
}

/// Sets the blocks in the largest size that fits one page, or else in the usual size.
fn shrink<'f>(blocks: &[LayoutBlock], fonts: &'f Fonts<'f>) -> Pen<'f> {
    let set = |scale| {
        let mut pen = Pen::new(fonts, scale);
        blocks.iter().for_each(|block| pen.set(block));
        pen
    };
    let usual = set(1.0);
    if usual.layout.last_page != 1 || usual.y > PAGE.1 / 3.0 {
        return usual;
    }
    SCALES.into_iter().skip(1).map(set).find(|pen| pen.layout.last_page == 0).unwrap_or(usual)
}

/// Encoding tries eight masks, and all of a provider's certificates have the same URL.
fn qr_code(url: &str) -> Option<QrCode> {
    static CODES: LazyLock<Memo<String, Option<QrCode>>> = LazyLock::new(|| Memo::new(16));
    CODES.get(url, || QrCode::encode_text(url, QrCodeEcc::Medium).ok())
}

/// How a text is set.
#[derive(Clone, Copy)]
struct Style {
    size: f32,
    is_bold: bool,
    ink: TextStyle,
    most: usize,
}

const TITLE: Style = Style { size: 10.5, is_bold: false, ink: TextStyle::Faint, most: 2 };
const VERDICT: Style = Style { size: 25.0, is_bold: true, ink: TextStyle::Verdict, most: 2 };
const LEAD: Style = Style { size: 12.5, is_bold: false, ink: TextStyle::Text, most: 2 * MOST };
const HEADING: Style = Style { size: 11.0, is_bold: true, ink: TextStyle::Text, most: 2 };
const BODY: Style = Style { size: 9.5, is_bold: false, ink: TextStyle::Text, most: MOST };
const NAME: Style = Style { ink: TextStyle::Faint, ..BODY };
const DAY: Style = Style { is_bold: true, ..BODY };
/// Events quote mail servers.
const EVENT: Style = Style { most: 4 * MOST, ..BODY };
const CODE: Style = Style { is_bold: true, ..BODY };

struct Pen<'f> {
    fonts: &'f Fonts<'f>,
    scale: f32,
    /// Where the next line begins.
    y: f32,
    /// Where lines end: pictures at the right take room away.
    right: f32,
    /// The bottom of the logos.
    letterhead: f32,
    layout: Layout,
}

impl<'f> Pen<'f> {
    fn new(fonts: &'f Fonts<'f>, scale: f32) -> Self {
        Self { fonts, scale, y: MARGIN, right: RIGHT, letterhead: MARGIN, layout: Layout::default() }
    }

    fn set(&mut self, block: &LayoutBlock) {
        let part = match block {
            LayoutBlock::Logo(logo, name) => AccessibilityTag::Figure(self.logo(&logo.image), name.clone()),
            LayoutBlock::Issuer(text) => AccessibilityTag::Paragraph(self.write(text, HEADING, MARGIN, 0.0)),
            LayoutBlock::Title(text) => AccessibilityTag::Title(self.write(text, TITLE, MARGIN, 0.0)),
            LayoutBlock::Verdict(text) => {
                (self.y, self.right) = (self.y.max(self.letterhead), RIGHT);
                self.layout.verdict.0 = self.y + 14.0 * self.scale;
                AccessibilityTag::Heading(self.write(text, VERDICT, MARGIN + 14.0, 10.0))
            }
            LayoutBlock::Lead(text) => {
                let lines = self.write(text, LEAD, MARGIN + 14.0, 2.0);
                self.layout.verdict.1 = self.y;
                AccessibilityTag::Paragraph(lines)
            }
            LayoutBlock::Heading(text) => {
                // A heading is not the last line of a page.
                self.make_room(60.0);
                AccessibilityTag::Heading(self.write(text, HEADING, MARGIN, 12.0))
            }
            LayoutBlock::Text(text) => AccessibilityTag::Paragraph(self.write(text, BODY, MARGIN, 3.0)),
            LayoutBlock::Note(text) => AccessibilityTag::Paragraph(self.write(text, NAME, MARGIN, 7.0)),
            LayoutBlock::Command(text) => AccessibilityTag::Code(self.write(text, CODE, MARGIN + 14.0, 4.0)),
            LayoutBlock::Rows(rows) => self.table(rows, |_| NAME, BODY),
            LayoutBlock::TimeLine(rows) => {
                self.table(rows, |row| if row.value.is_empty() { DAY } else { NAME }, EVENT)
            }
            LayoutBlock::Points(points) => AccessibilityTag::List(
                points.iter().map(|text| self.pair(("–", BODY), (text, BODY), MARGIN + 12.0)).collect(),
            ),
            LayoutBlock::PageBreak => return self.make_room(PAGE.1),
            LayoutBlock::Tinted(blocks) => return self.tinted(blocks),
            LayoutBlock::Together(url, blocks) => return self.together(url.as_deref(), blocks),
        };
        self.layout.parts.push(part);
    }

    /// Begins a new page unless this one has `height` left.
    fn make_room(&mut self, height: f32) {
        if self.y + height > BOTTOM {
            self.layout.last_page += 1;
            self.y = MARGIN;
        }
    }

    fn place(&mut self, x: f32, y: f32, shape: DrawingElement) -> DrawItemRange {
        self.layout.marks.push(DrawItem { page: self.layout.last_page, x, y, shape });
        self.layout.marks.len() - 1..self.layout.marks.len()
    }

    fn logo(&mut self, image: &Image) -> DrawItemRange {
        let (width, height) = (image.size().0 as f32, image.size().1 as f32);
        let factor = (LOGO.0 / width).min(LOGO.1 / height);
        let (width, height) = (width * factor, height * factor);
        let x = self.right - width;
        (self.right, self.letterhead) = (x - 12.0, self.letterhead.max(MARGIN + height));
        self.place(x, MARGIN, DrawingElement::Image { image: image.clone(), width, height })
    }

    fn tinted(&mut self, blocks: &[LayoutBlock]) {
        self.y += 10.0 * self.scale;
        self.make_room(80.0);
        let (first, top) = (self.layout.last_page, self.y);
        self.y +=
            self.scale * if matches!(blocks.first(), Some(LayoutBlock::Heading(_))) { -5.0 } else { 4.0 };
        blocks.iter().for_each(|block| self.set(block));
        self.y += 7.0 * self.scale;
        let last = self.layout.last_page;
        for page in first..=last {
            let top = if page == first { top } else { MARGIN - 4.0 };
            self.layout.tints.push((page, top, if page == last { self.y } else { BOTTOM + 4.0 }));
        }
    }

    fn together(&mut self, url: Option<&str>, blocks: &[LayoutBlock]) {
        // A URL too long for a QR code is still printed.
        let code = url.and_then(|url| Some((qr_code(url)?, url)));
        self.right = if code.is_some() { RIGHT - QR_SIDE - 14.0 } else { RIGHT };
        let mut trial = Self { right: self.right, ..Self::new(self.fonts, self.scale) };
        blocks.iter().for_each(|block| trial.set(block));
        self.make_room((trial.y - MARGIN).max(60.0));
        let top = self.y + 32.0 * self.scale;
        blocks.iter().for_each(|block| self.set(block));
        self.right = RIGHT;
        if let Some((code, url)) = code {
            let marks = self.place(RIGHT - QR_SIDE, top, DrawingElement::QrCode { code, side: QR_SIDE });
            self.layout.parts.push(AccessibilityTag::Figure(
                marks,
                crate::files::escape_control_characters::printable(url),
            ));
            self.y = self.y.max(top + QR_SIDE);
        }
    }

    fn table(&mut self, rows: &[Row], name: fn(&Row) -> Style, values: Style) -> AccessibilityTag {
        AccessibilityTag::Table(
            rows.iter().map(|row| self.pair((&row.name, name(row)), (&row.value, values), VALUES)).collect(),
        )
    }

    /// A text from `x` to the right margin, `above` it some room.
    fn write(&mut self, text: &str, style: Style, x: f32, above: f32) -> DrawItemRange {
        let lines = self.wrap(text, style, self.right - x);
        self.y += above * self.scale;
        self.make_room(self.height(&lines, style));
        self.lines(lines, style, x)
    }

    /// Two texts beside each other, the second from `x` on.
    fn pair(
        &mut self,
        (name, style): (&str, Style),
        (value, body): (&str, Style),
        x: f32,
    ) -> (DrawItemRange, DrawItemRange) {
        let (name, value) =
            (self.wrap(name, style, x - 6.0 - MARGIN), self.wrap(value, body, self.right - x));
        self.y += 3.0 * self.scale;
        self.make_room(self.height(&name, style).max(self.height(&value, BODY)));
        let top = self.y;
        let name = self.lines(name, style, MARGIN);
        let bottom = std::mem::replace(&mut self.y, top);
        let value = self.lines(value, BODY, x);
        self.y = self.y.max(bottom);
        (name, value)
    }

    fn wrap(&self, text: &str, style: Style, width: f32) -> Vec<String> {
        self.fonts.weight(style.is_bold).wrap(text, style.size * self.scale, width, style.most)
    }

    fn height(&self, lines: &[String], style: Style) -> f32 {
        lines.len() as f32 * style.size * self.scale * LEADING
    }

    fn lines(&mut self, lines: Vec<String>, style: Style, x: f32) -> DrawItemRange {
        let (first, size) = (self.layout.marks.len(), style.size * self.scale);
        for text in lines {
            self.place(
                x,
                self.y + size,
                DrawingElement::Line { text, size, is_bold: style.is_bold, ink: style.ink },
            );
            self.y += size * LEADING;
        }
        first..self.layout.marks.len()
    }
}
