//! Writes the PDF from the laid-out pages and the embedded files.

use std::num::NonZeroU16;

use fairpost_common::text::printable;
use fairpost_proto::ids::{Timestamp, Verdict};
use krilla::color::rgb;
use krilla::configure::{Archival, ConfigurationBuilder};
use krilla::embed::{AssociationKind, EmbeddedFile, MimeType};
use krilla::geom::{PathBuilder, Point, Rect, Size, Transform};
use krilla::image::Image;
use krilla::metadata::{DateTime, Metadata};
use krilla::page::PageSettings;
use krilla::paint::Fill;
use krilla::surface::Surface;
use krilla::tagging::{
    Artifact, ArtifactType, ContentTag, Identifier, ListNumbering, SpanTag, TableHeaderScope, Tag, TagGroup,
    TagKind, TagTree,
};
use krilla::text::{Font, TextDirection};
use krilla::{Data, Document, SerializeSettings};
use time::OffsetDateTime;

use super::fonts::Fonts;
use super::layout::{
    self, AccessibilityTag, DrawItem, DrawItemRange, DrawingElement, Layout, MARGIN, PAGE_SIZE, TextColor,
};
use super::page::PageContentBuilder;
use super::proved_content::{CBOR_MEDIA_TYPE, VerifiedFacts};
use super::{Certificate, Error, Texts};

/// The background of what only the provider states.
const TINT_COLOR: [u8; 3] = [0xf3, 0xf0, 0xe8];

/// Renders the PDF, with the files of `facts` embedded.
pub(super) fn render_document(options: &Certificate<'_>, mut facts: VerifiedFacts) -> Result<Vec<u8>, Error> {
    let files: Vec<Data> =
        facts.embedded_files.iter_mut().map(|file| std::mem::take(&mut file.bytes).into()).collect();
    match render(options, &facts, &files) {
        // A glyph that PDF/A forbids must not prevent the certificate, so retry without the fallback fonts.
        Err(error) if !options.fonts.is_empty() => {
            tracing::warn!("a fallback font failed, so the certificate has code points instead: {error}");
            render(&options.fallback_fonts(&[]), &facts, &files)
        }
        rendered => rendered,
    }
}

fn render(options: &Certificate<'_>, facts: &VerifiedFacts, files: &[Data]) -> Result<Vec<u8>, Error> {
    let texts = options.texts.unwrap_or_else(|| Texts::builtin(options.language));
    let content =
        PageContentBuilder { facts, options, texts, zone: options.time_zone.cloned().unwrap_or_default() };
    // The date comes from the proof, so that the same proof always produces the same file.
    let date = date(facts.verdict.map(|(_, time)| time).or(facts.posted_at).unwrap_or(facts.created_at));
    let mut document = conforming_to(Archival::A3_A)?;
    document.set_metadata(
        Metadata::new()
            .title(printable(&format!("{}: {}", texts.get("title"), content.heading())))
            .language(texts.code().to_owned())
            .creator("Fairpost".to_owned())
            .creation_date(date),
    );
    let fonts = Fonts::load(options.fonts)?;
    let mut layout = Layout::default();
    for max_events in super::history::FIRST_PAGE_EVENT_LIMITS {
        layout = layout::lay_out(content.blocks(max_events), &fonts, texts.get("code-points"));
        if layout.fits_first_page {
            break;
        }
    }
    let header_band_color =
        [options.customer, options.provider].into_iter().flatten().find_map(|brand| brand.color);
    let mut tagged_content_ids = Vec::new();
    for page_index in 0..=layout.last_page {
        let size = PageSettings::from_wh(PAGE_SIZE.0, PAGE_SIZE.1)
            .ok_or_else(|| document_error("internal error: the PDF's page size is invalid"))?;
        let mut page = document.start_page_with(size);
        let mut canvas = Canvas {
            surface: page.surface(),
            fonts: &fonts,
            verdict: facts.verdict.map(|(verdict, _)| verdict),
        };
        canvas.draw_background(&layout, page_index, header_band_color);
        tagged_content_ids
            .extend(layout.items.iter().filter(|item| item.page == page_index).map(|item| canvas.draw(item)));
        let (page_number, page_count) = ((page_index + 1).to_string(), (layout.last_page + 1).to_string());
        let footer_note = if page_index == 0 { texts.get("continued") } else { facts.exchange.clone() };
        canvas.draw_footer(&format!(
            "{} · {footer_note}",
            texts.format("page", &[("page", &page_number), ("pages", &page_count)])
        ));
        drop(canvas);
        page.finish();
    }
    document.set_tag_tree(tag_tree(&layout, &tagged_content_ids));
    for (file, data) in facts.embedded_files.iter().zip(files) {
        let embedded = EmbeddedFile {
            path: file.name.to_owned(),
            mime_type: MimeType::new(file.media_type),
            description: Some(printable(&texts.get(file.text_id))),
            association_kind: if file.media_type == CBOR_MEDIA_TYPE {
                AssociationKind::Data
            } else {
                AssociationKind::Supplement
            },
            data: data.clone(),
            modification_date: Some(date),
            // Encrypted or signed bytes do not get shorter, and the verification page limits what it inflates.
            compress: Some(false),
            location: None,
        };
        document
            .embed_file(embedded)
            .ok_or_else(|| document_error("two embedded files have the same name"))?;
    }
    document.finish().map_err(|error| document_error(&format!("{error:?}")))
}

fn conforming_to(standard: Archival) -> Result<Document, Error> {
    let configuration = ConfigurationBuilder::new().with_archival_validator(standard).finish();
    let configuration = configuration.map_err(|error| document_error(&format!("{error:?}")))?;
    Ok(Document::new_with(SerializeSettings { configuration, ..SerializeSettings::default() }))
}

/// Whether an image decodes, and PDF/A-3 allows it.
pub(super) fn can_embed(image: &Image) -> bool {
    let Some(size) = Size::from_wh(10.0, 10.0) else { return false };
    conforms_to_pdf_a(|surface| surface.draw_image(image.clone(), size))
}

pub(super) fn can_embed_font(font: &Font, sample: &str) -> bool {
    let start = Point::from_xy(MARGIN, MARGIN);
    conforms_to_pdf_a(|surface| {
        surface.draw_text(start, font.clone(), 10.0, sample, false, TextDirection::Auto)
    })
}

fn conforms_to_pdf_a(draw: impl FnOnce(&mut Surface<'_>)) -> bool {
    let Ok(mut document) = conforming_to(Archival::A3_B) else { return false };
    document.set_metadata(Metadata::new().creation_date(date(Timestamp::EPOCH)));
    draw(&mut document.start_page().surface());
    document.finish().is_ok()
}

fn document_error(message: &str) -> Error {
    Error::Document(message.to_owned())
}

fn date(time: Timestamp) -> DateTime {
    let seconds = i64::try_from(time.seconds()).unwrap_or_default();
    let date = OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    DateTime::new(u16::try_from(date.year()).unwrap_or_default())
        .month(date.month().into())
        .day(date.day())
        .hour(date.hour())
        .minute(date.minute())
        .second(date.second())
        .utc_offset_hour(0)
}

/// The document's structure for screen readers. `identifiers` has one entry for each drawn item.
fn tag_tree(layout: &Layout, identifiers: &[Identifier]) -> TagTree {
    let group = |tag: TagKind, items: &DrawItemRange| {
        let mut group = TagGroup::new(tag);
        identifiers
            .get(items.clone())
            .unwrap_or_default()
            .iter()
            .for_each(|identifier| group.push(*identifier));
        group
    };
    let heading = |level: NonZeroU16, items: &DrawItemRange| {
        let lines =
            layout.items.get(items.clone()).unwrap_or_default().iter().map(|item| match &item.shape {
                DrawingElement::Line { text, .. } => text.as_str(),
                _ => "",
            });
        group(Tag::Hn(level, Some(lines.collect())).into(), items)
    };
    let pairs =
        |outer: TagKind, [row, first, second]: [TagKind; 3], pairs: &[(DrawItemRange, DrawItemRange)]| {
            let mut outer = TagGroup::new(outer);
            for pair in pairs {
                let mut row = TagGroup::new(row.clone());
                row.push(group(first.clone(), &pair.0));
                row.push(group(second.clone(), &pair.1));
                outer.push(row);
            }
            outer
        };
    let mut tree = TagTree::new();
    for tag in &layout.tags {
        tree.push(match tag {
            AccessibilityTag::Title(items) => heading(NonZeroU16::MIN, items),
            AccessibilityTag::Heading(items) => heading(NonZeroU16::MIN.saturating_add(1), items),
            AccessibilityTag::Paragraph(items) => group(Tag::P.into(), items),
            AccessibilityTag::Code(items) => group(Tag::Code.into(), items),
            AccessibilityTag::Figure(items, text) => {
                group(Tag::Figure(Some(format!("[{}]", printable(text)))).into(), items)
            }
            AccessibilityTag::Table(rows) => pairs(
                Tag::Table.into(),
                [Tag::TR.into(), Tag::TH(TableHeaderScope::Row).into(), Tag::TD.into()],
                rows,
            ),
            AccessibilityTag::List(items) => pairs(
                Tag::L(ListNumbering::None).into(),
                [Tag::LI.into(), Tag::Lbl.into(), Tag::LBody.into()],
                items,
            ),
        });
    }
    tree
}

/// One page being drawn.
struct Canvas<'c> {
    surface: Surface<'c>,
    fonts: &'c Fonts<'c>,
    verdict: Option<Verdict>,
}

impl Canvas<'_> {
    fn draw_background(&mut self, layout: &Layout, page: usize, header_band_color: Option<[u8; 3]>) {
        self.surface.start_tagged(ContentTag::Artifact(Artifact::with_kind(ArtifactType::Other)));
        if let Some(color) = header_band_color {
            self.fill([[0.0, 0.0, PAGE_SIZE.0, 12.0]], color);
        }
        if page == 0 {
            self.fill(
                [[MARGIN, layout.verdict_y_range.0, MARGIN + 4.0, layout.verdict_y_range.1]],
                self.rgb(TextColor::Verdict),
            );
        }
        let tints = layout.tinted_areas.iter().filter(|tint| tint.0 == page);
        self.fill(
            tints.map(|&(_, top, bottom)| [MARGIN - 8.0, top, PAGE_SIZE.0 - MARGIN + 8.0, bottom]),
            TINT_COLOR,
        );
        self.surface.end_tagged();
    }

    fn draw_footer(&mut self, text: &str) {
        self.surface.start_tagged(ContentTag::Artifact(Artifact::with_kind(ArtifactType::Footer)));
        for line in self.fonts.regular.wrap(text, 8.0, PAGE_SIZE.0 - 2.0 * MARGIN, 1).into_iter().take(1) {
            self.draw_text(Point::from_xy(MARGIN, PAGE_SIZE.1 - 30.0), &line, 8.0, false, TextColor::Faint);
        }
        self.surface.end_tagged();
    }

    fn draw(&mut self, item: &DrawItem) -> Identifier {
        let is_text = matches!(item.shape, DrawingElement::Line { .. });
        let tag = if is_text { ContentTag::Span(SpanTag::empty()) } else { ContentTag::Other };
        let identifier = self.surface.start_tagged(tag);
        match &item.shape {
            DrawingElement::Line { text, size, is_bold, color } => {
                self.draw_text(Point::from_xy(item.x, item.y), text, *size, *is_bold, *color)
            }
            DrawingElement::Image { image, width, height } => {
                self.surface.push_transform(&Transform::from_translate(item.x, item.y));
                if let Some(size) = Size::from_wh(*width, *height) {
                    self.surface.draw_image(image.clone(), size);
                }
                self.surface.pop();
            }
            DrawingElement::QrCode { code, side } => {
                let module_size = side / code.size() as f32;
                // Integer coordinates, and one rectangle for each run of modules, leave far less to write and compress.
                let starts = (0..code.size()).flat_map(|y| (0..code.size()).map(move |x| (x, y)));
                let dark_runs = starts
                    .filter(|&(x, y)| code.get_module(x, y) && !code.get_module(x - 1, y))
                    .map(|(x, y)| {
                        let end = (x..code.size()).find(|x| !code.get_module(*x, y)).unwrap_or(code.size());
                        [x, y, end, y + 1].map(|modules| modules as f32)
                    });
                self.surface.push_transform(&Transform::from_row(
                    module_size,
                    0.0,
                    0.0,
                    module_size,
                    item.x,
                    item.y,
                ));
                self.fill(dark_runs, [0; 3]);
                self.surface.pop();
            }
        }
        self.surface.end_tagged();
        identifier
    }

    fn draw_text(&mut self, mut start: Point, text: &str, size: f32, is_bold: bool, color: TextColor) {
        self.set_color(self.rgb(color));
        for run in self.fonts.weight(is_bold).runs(text) {
            let glyphs = run.glyphs();
            self.surface.draw_glyphs(start, &glyphs, run.font(), &run.text, size, false);
            start.x += glyphs.iter().map(|glyph| glyph.x_advance).sum::<f32>() * size;
        }
    }

    /// Fills rectangles, each given as left, top, right and bottom.
    fn fill(&mut self, rectangles: impl IntoIterator<Item = [f32; 4]>, color: [u8; 3]) {
        let mut path = PathBuilder::new();
        for rectangle in rectangles
            .into_iter()
            .filter_map(|[left, top, right, bottom]| Rect::from_ltrb(left, top, right, bottom))
        {
            path.push_rect(rectangle);
        }
        if let Some(path) = path.finish() {
            self.set_color(color);
            self.surface.draw_path(&path);
        }
    }

    fn set_color(&mut self, [red, green, blue]: [u8; 3]) {
        self.surface
            .set_fill(Some(Fill { paint: rgb::Color::new(red, green, blue).into(), ..Fill::default() }));
    }

    const fn rgb(&self, color: TextColor) -> [u8; 3] {
        match (color, self.verdict) {
            (TextColor::Text, _) => [0x1a; 3],
            (TextColor::Faint, _) => [0x59; 3],
            (TextColor::Verdict, Some(Verdict::Released)) => [0x14, 0x66, 0x3b],
            (TextColor::Verdict, Some(_)) => [0x8a, 0x3d, 0x0a],
            (TextColor::Verdict, None) => [0x1d, 0x4f, 0x91],
        }
    }
}
