//! Page layout. A part that slightly exceeds its page is set smaller; more flows onto further pages.

use std::ops::Range;
use std::sync::LazyLock;

use krilla::image::Image;
use qrcodegen::{QrCode, QrCodeEcc};

use super::fonts::Fonts;
use super::page::{LayoutBlock, Row};
use crate::evidence::memo::Memo;

/// A4, in points.
pub(super) const PAGE_SIZE: (f32, f32) = (595.28, 841.89);
/// The margin on all sides.
pub(super) const MARGIN: f32 = 54.0;
const RIGHT_EDGE: f32 = PAGE_SIZE.0 - MARGIN;
const BOTTOM_EDGE: f32 = PAGE_SIZE.1 - MARGIN;
/// Where values begin, beside their names.
const VALUE_COLUMN_X: f32 = MARGIN + 138.0;
/// The line spacing, as a multiple of the font size.
const LINE_SPACING: f32 = 1.36;
/// The most lines of one value, and of one sentence.
const MAX_LINES: usize = 6;
/// The font scales that are tried in turn, to fit one page.
const FONT_SCALES: [f32; 4] = [1.0, 0.96, 0.92, 0.88];
const MAX_LOGO_SIZE: (f32, f32) = (110.0, 34.0);
const QR_SIDE: f32 = 78.0;

/// The color of a text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TextColor {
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
    Line { text: String, size: f32, is_bold: bool, color: TextColor },
    Image { image: Image, width: f32, height: f32 },
    QrCode { code: QrCode, side: f32 },
}

/// Consecutive entries of [`Layout::items`].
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
    pub(super) items: Vec<DrawItem>,
    pub(super) tags: Vec<AccessibilityTag>,
    /// The top and bottom of the verdict on the first page.
    pub(super) verdict_y_range: (f32, f32),
    /// Page, top and bottom of each tinted area.
    pub(super) tinted_areas: Vec<(usize, f32, f32)>,
    pub(super) last_page: usize,
    /// Whether everything before the page break is on page 1.
    pub(super) fits_first_page: bool,
}

/// Lays out the pages. If characters that no font has are printed as code points, `missing_glyph_note` follows the
/// first such block, but never precedes the verdict's sentence.
pub(super) fn lay_out(mut blocks: Vec<LayoutBlock>, fonts: &Fonts<'_>, missing_glyph_note: String) -> Layout {
    let layout = fit_to_pages(&blocks, fonts);
    if !fonts.take_has_missing_glyphs() {
        return layout;
    }
    let first_with_code_points = blocks.iter().position(|block| {
        Typesetter::new(fonts, 1.0).add_block(block);
        fonts.take_has_missing_glyphs()
    });
    let verdict_sentence_index =
        blocks.iter().position(|block| matches!(block, LayoutBlock::VerdictSentence(_)));
    blocks.insert(
        first_with_code_points.max(verdict_sentence_index).map_or(0, |index| index + 1),
        LayoutBlock::Note(missing_glyph_note),
    );
    fit_to_pages(&blocks, fonts)
}

fn fit_to_pages(blocks: &[LayoutBlock], fonts: &Fonts<'_>) -> Layout {
    let mut sections = blocks.split(|block| matches!(block, LayoutBlock::PageBreak));
    let mut typesetter = shrink_to_fit(sections.next().unwrap_or_default(), fonts);
    typesetter.layout.fits_first_page = typesetter.layout.last_page == 0;
    for section in sections {
        typesetter.add_block(&LayoutBlock::PageBreak);
        typesetter.scale = shrink_to_fit(section, fonts).scale;
        section.iter().for_each(|block| typesetter.add_block(block));
    }
    typesetter.layout
}

/// Typesets the blocks at the largest font scale that fits one page, or else unscaled.
fn shrink_to_fit<'f>(blocks: &[LayoutBlock], fonts: &'f Fonts<'f>) -> Typesetter<'f> {
    let typeset_at = |scale| {
        let mut typesetter = Typesetter::new(fonts, scale);
        blocks.iter().for_each(|block| typesetter.add_block(block));
        typesetter
    };
    let unscaled = typeset_at(1.0);
    if unscaled.layout.last_page != 1 || unscaled.y > PAGE_SIZE.1 / 3.0 {
        return unscaled;
    }
    FONT_SCALES
        .into_iter()
        .skip(1)
        .map(typeset_at)
        .find(|typesetter| typesetter.layout.last_page == 0)
        .unwrap_or(unscaled)
}

/// Cached, because encoding tries eight masks, and all of a provider's certificates have the same URL.
fn qr_code(url: &str) -> Option<QrCode> {
    static CODES: LazyLock<Memo<String, Option<QrCode>>> = LazyLock::new(|| Memo::new(16));
    CODES.get(url, || QrCode::encode_text(url, QrCodeEcc::Medium).ok())
}

/// How a text is set.
#[derive(Clone, Copy)]
struct Style {
    size: f32,
    is_bold: bool,
    color: TextColor,
    max_lines: usize,
}

const TITLE_STYLE: Style = Style { size: 10.5, is_bold: false, color: TextColor::Faint, max_lines: 2 };
const VERDICT_STYLE: Style = Style { size: 25.0, is_bold: true, color: TextColor::Verdict, max_lines: 2 };
const VERDICT_SENTENCE_STYLE: Style =
    Style { size: 12.5, is_bold: false, color: TextColor::Text, max_lines: 2 * MAX_LINES };
const HEADING_STYLE: Style = Style { size: 11.0, is_bold: true, color: TextColor::Text, max_lines: 2 };
const BODY_STYLE: Style = Style { size: 9.5, is_bold: false, color: TextColor::Text, max_lines: MAX_LINES };
const LABEL_STYLE: Style = Style { color: TextColor::Faint, ..BODY_STYLE };
const DAY_STYLE: Style = Style { is_bold: true, ..BODY_STYLE };
/// Events may have more lines, since they quote SMTP replies.
const EVENT_STYLE: Style = Style { max_lines: 4 * MAX_LINES, ..BODY_STYLE };
const CODE_STYLE: Style = Style { is_bold: true, ..BODY_STYLE };

struct Typesetter<'f> {
    fonts: &'f Fonts<'f>,
    scale: f32,
    /// Where the next line begins.
    y: f32,
    /// Where lines end, which is further left beside an image.
    right_edge: f32,
    logo_bottom: f32,
    layout: Layout,
}

impl<'f> Typesetter<'f> {
    fn new(fonts: &'f Fonts<'f>, scale: f32) -> Self {
        Self {
            fonts,
            scale,
            y: MARGIN,
            right_edge: RIGHT_EDGE,
            logo_bottom: MARGIN,
            layout: Layout::default(),
        }
    }

    fn add_block(&mut self, block: &LayoutBlock) {
        let tag = match block {
            LayoutBlock::Logo(logo, name) => {
                AccessibilityTag::Figure(self.add_logo(&logo.image), name.clone())
            }
            LayoutBlock::Issuer(text) => {
                AccessibilityTag::Paragraph(self.add_text(text, HEADING_STYLE, MARGIN, 0.0))
            }
            LayoutBlock::Title(text) => {
                AccessibilityTag::Title(self.add_text(text, TITLE_STYLE, MARGIN, 0.0))
            }
            LayoutBlock::Verdict(text) => {
                (self.y, self.right_edge) = (self.y.max(self.logo_bottom), RIGHT_EDGE);
                self.layout.verdict_y_range.0 = self.y + 14.0 * self.scale;
                AccessibilityTag::Heading(self.add_text(text, VERDICT_STYLE, MARGIN + 14.0, 10.0))
            }
            LayoutBlock::VerdictSentence(text) => {
                let lines = self.add_text(text, VERDICT_SENTENCE_STYLE, MARGIN + 14.0, 2.0);
                self.layout.verdict_y_range.1 = self.y;
                AccessibilityTag::Paragraph(lines)
            }
            LayoutBlock::Heading(text) => {
                // A heading is not the last line of a page.
                self.ensure_space(60.0);
                AccessibilityTag::Heading(self.add_text(text, HEADING_STYLE, MARGIN, 12.0))
            }
            LayoutBlock::Text(text) => {
                AccessibilityTag::Paragraph(self.add_text(text, BODY_STYLE, MARGIN, 3.0))
            }
            LayoutBlock::Note(text) => {
                AccessibilityTag::Paragraph(self.add_text(text, LABEL_STYLE, MARGIN, 7.0))
            }
            LayoutBlock::Command(text) => {
                AccessibilityTag::Code(self.add_text(text, CODE_STYLE, MARGIN + 14.0, 4.0))
            }
            LayoutBlock::Rows(rows) => self.add_table(rows, |_| LABEL_STYLE, BODY_STYLE),
            LayoutBlock::Timeline(rows) => self.add_table(
                rows,
                |row| if row.value.is_empty() { DAY_STYLE } else { LABEL_STYLE },
                EVENT_STYLE,
            ),
            LayoutBlock::BulletList(points) => AccessibilityTag::List(
                points
                    .iter()
                    .map(|text| self.add_pair(("–", BODY_STYLE), (text, BODY_STYLE), MARGIN + 12.0))
                    .collect(),
            ),
            LayoutBlock::PageBreak => return self.ensure_space(PAGE_SIZE.1),
            LayoutBlock::Tinted(blocks) => return self.add_tinted(blocks),
            LayoutBlock::KeepTogether(url, blocks) => return self.add_together(url.as_deref(), blocks),
        };
        self.layout.tags.push(tag);
    }

    /// Begins a new page unless this one has `height` left.
    fn ensure_space(&mut self, height: f32) {
        if self.y + height > BOTTOM_EDGE {
            self.layout.last_page += 1;
            self.y = MARGIN;
        }
    }

    fn add_item(&mut self, x: f32, y: f32, shape: DrawingElement) -> DrawItemRange {
        self.layout.items.push(DrawItem { page: self.layout.last_page, x, y, shape });
        self.layout.items.len() - 1..self.layout.items.len()
    }

    fn add_logo(&mut self, image: &Image) -> DrawItemRange {
        let (width, height) = (image.size().0 as f32, image.size().1 as f32);
        let factor = (MAX_LOGO_SIZE.0 / width).min(MAX_LOGO_SIZE.1 / height);
        let (width, height) = (width * factor, height * factor);
        let x = self.right_edge - width;
        (self.right_edge, self.logo_bottom) = (x - 12.0, self.logo_bottom.max(MARGIN + height));
        self.add_item(x, MARGIN, DrawingElement::Image { image: image.clone(), width, height })
    }

    fn add_tinted(&mut self, blocks: &[LayoutBlock]) {
        self.y += 10.0 * self.scale;
        self.ensure_space(80.0);
        let (first_page, top) = (self.layout.last_page, self.y);
        self.y +=
            self.scale * if matches!(blocks.first(), Some(LayoutBlock::Heading(_))) { -5.0 } else { 4.0 };
        blocks.iter().for_each(|block| self.add_block(block));
        self.y += 7.0 * self.scale;
        let last_page = self.layout.last_page;
        for page in first_page..=last_page {
            let top = if page == first_page { top } else { MARGIN - 4.0 };
            self.layout.tinted_areas.push((
                page,
                top,
                if page == last_page { self.y } else { BOTTOM_EDGE + 4.0 },
            ));
        }
    }

    /// Adds blocks that must stay on one page, with the QR code of `url` beside them.
    fn add_together(&mut self, url: Option<&str>, blocks: &[LayoutBlock]) {
        // A URL too long for a QR code is still printed.
        let code = url.and_then(|url| Some((qr_code(url)?, url)));
        self.right_edge = if code.is_some() { RIGHT_EDGE - QR_SIDE - 14.0 } else { RIGHT_EDGE };
        let mut dry_run = Self { right_edge: self.right_edge, ..Self::new(self.fonts, self.scale) };
        blocks.iter().for_each(|block| dry_run.add_block(block));
        self.ensure_space((dry_run.y - MARGIN).max(60.0));
        let top = self.y + 32.0 * self.scale;
        blocks.iter().for_each(|block| self.add_block(block));
        self.right_edge = RIGHT_EDGE;
        if let Some((code, url)) = code {
            let items =
                self.add_item(RIGHT_EDGE - QR_SIDE, top, DrawingElement::QrCode { code, side: QR_SIDE });
            self.layout.tags.push(AccessibilityTag::Figure(items, fairpost_common::text::printable(url)));
            self.y = self.y.max(top + QR_SIDE);
        }
    }

    fn add_table(
        &mut self,
        rows: &[Row],
        name_style: fn(&Row) -> Style,
        value_style: Style,
    ) -> AccessibilityTag {
        AccessibilityTag::Table(
            rows.iter()
                .map(|row| {
                    self.add_pair((&row.name, name_style(row)), (&row.value, value_style), VALUE_COLUMN_X)
                })
                .collect(),
        )
    }

    /// Adds a text that runs from `x` to the right edge.
    fn add_text(&mut self, text: &str, style: Style, x: f32, space_above: f32) -> DrawItemRange {
        let lines = self.wrap(text, style, self.right_edge - x);
        self.y += space_above * self.scale;
        self.ensure_space(self.height(&lines, style));
        self.add_lines(lines, style, x)
    }

    /// Adds a name and its value side by side. The value begins at `x`.
    fn add_pair(
        &mut self,
        (name, name_style): (&str, Style),
        (value, value_style): (&str, Style),
        x: f32,
    ) -> (DrawItemRange, DrawItemRange) {
        let (name, value) = (
            self.wrap(name, name_style, x - 6.0 - MARGIN),
            self.wrap(value, value_style, self.right_edge - x),
        );
        self.y += 3.0 * self.scale;
        self.ensure_space(self.height(&name, name_style).max(self.height(&value, BODY_STYLE)));
        let top = self.y;
        let name = self.add_lines(name, name_style, MARGIN);
        let bottom = std::mem::replace(&mut self.y, top);
        let value = self.add_lines(value, BODY_STYLE, x);
        self.y = self.y.max(bottom);
        (name, value)
    }

    fn wrap(&self, text: &str, style: Style, width: f32) -> Vec<String> {
        self.fonts.weight(style.is_bold).wrap(text, style.size * self.scale, width, style.max_lines)
    }

    fn height(&self, lines: &[String], style: Style) -> f32 {
        lines.len() as f32 * style.size * self.scale * LINE_SPACING
    }

    fn add_lines(&mut self, lines: Vec<String>, style: Style, x: f32) -> DrawItemRange {
        let (first_item, size) = (self.layout.items.len(), style.size * self.scale);
        for text in lines {
            self.add_item(
                x,
                self.y + size,
                DrawingElement::Line { text, size, is_bold: style.is_bold, color: style.color },
            );
            self.y += size * LINE_SPACING;
        }
        first_item..self.layout.items.len()
    }
}
