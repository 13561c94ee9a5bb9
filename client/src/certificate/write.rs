//! From the page's lines and the two files to a PDF.

use std::num::NonZeroU16;

use fairpost_proto::ids::{Timestamp, Verdict};
use krilla::color::rgb;
use krilla::configure::{Configuration, Validator};
use krilla::embed::{AssociationKind, EmbeddedFile, MimeType};
use krilla::geom::{PathBuilder, Point, Rect};
use krilla::metadata::{DateTime, Metadata};
use krilla::page::PageSettings;
use krilla::paint::Fill;
use krilla::surface::Surface;
use krilla::tagging::{
    ArtifactType, ContentTag, ListNumbering, SpanTag, TableHeaderScope, Tag, TagGroup, TagKind, TagTree,
};
use krilla::text::TextDirection;
use krilla::{Document, SerializeSettings};
use time::OffsetDateTime;

use super::facts::Facts;
use super::fonts::Fonts;
use super::layout::{self, Ink, Layout, Line, MARGIN, PAGE, Part};
use super::{Error, PROOF, SEALED, page};
use crate::mail::MEDIA_TYPE;

/// The document with the proof and, if it is given, the sealed part inside.
pub(super) fn document(facts: &Facts, proof: &[u8], sealed: Option<Vec<u8>>) -> Result<Vec<u8>, Error> {
    let configuration = Configuration::new_with_validator(Validator::A3_A);
    let mut document =
        Document::new_with(SerializeSettings { configuration, ..SerializeSettings::default() });
    let texts = facts.language.texts();
    // The present time would make another file of the same proof each time.
    let date = date(facts.recorded);
    document.set_metadata(
        Metadata::new()
            .title(format!(
                "{}: {}",
                texts.title,
                texts.outcome(facts.verdict, facts.is_undeliverable).heading
            ))
            .language(facts.language.code().to_owned())
            .creator("Fairpost".to_owned())
            .creation_date(date),
    );
    let fonts = Fonts::load()?;
    let layout = layout::lay_out(&page::blocks(facts), &fonts);
    let size = PageSettings::from_wh(PAGE.0, PAGE.1).ok_or_else(|| fault("the page has no size"))?;
    let mut page = document.start_page_with(size);
    let tags = Canvas { surface: page.surface(), fonts: &fonts, verdict: facts.verdict }.draw(&layout);
    page.finish();
    document.set_tag_tree(tags);

    let file =
        |name: &str, media_type: &str, description: &str, association_kind, data: Vec<u8>| EmbeddedFile {
            path: name.to_owned(),
            mime_type: MimeType::new(media_type),
            description: Some(description.to_owned()),
            association_kind,
            data: data.into(),
            modification_date: Some(date),
            // Both are encrypted or signed bytes, which do not get shorter.
            compress: Some(false),
            location: None,
        };
    let proof = file(PROOF, "application/cbor", texts.proof_file, AssociationKind::Data, proof.to_vec());
    let sealed =
        sealed.map(|sealed| file(SEALED, MEDIA_TYPE, texts.mail_file, AssociationKind::Supplement, sealed));
    for file in std::iter::once(proof).chain(sealed) {
        document.embed_file(file).ok_or_else(|| fault("two files have one name"))?;
    }
    document.finish().map_err(|error| fault(&format!("{error:?}")))
}

fn fault(what: &str) -> Error {
    Error::Document(what.to_owned())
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

/// Draws, and notes what was drawn for those who hear the page.
struct Canvas<'c> {
    surface: Surface<'c>,
    fonts: &'c Fonts,
    verdict: Verdict,
}

impl Canvas<'_> {
    fn draw(mut self, layout: &Layout) -> TagTree {
        self.bar(layout.verdict);
        let mut tree = TagTree::new();
        for part in &layout.parts {
            let group = match part {
                Part::Title(lines) => self.group(Tag::Hn(NonZeroU16::MIN, Some(joined(lines))), lines),
                Part::Heading(lines) => {
                    self.group(Tag::Hn(NonZeroU16::MIN.saturating_add(1), Some(joined(lines))), lines)
                }
                Part::Paragraph(lines) => self.group(Tag::P, lines),
                Part::Code(lines) => self.group(Tag::Code, lines),
                Part::Table(rows) => {
                    let mut table = TagGroup::new(Tag::Table);
                    for (name, value) in rows {
                        let mut row = TagGroup::new(Tag::TR);
                        row.push(self.group(Tag::TH(TableHeaderScope::Row), name));
                        row.push(self.group(Tag::TD, value));
                        table.push(row);
                    }
                    table
                }
                Part::List(items) => {
                    let mut list = TagGroup::new(Tag::L(ListNumbering::None));
                    for (sign, text) in items {
                        let mut item = TagGroup::new(Tag::LI);
                        item.push(self.group(Tag::Lbl, sign));
                        item.push(self.group(Tag::LBody, text));
                        list.push(item);
                    }
                    list
                }
            };
            tree.push(group);
        }
        self.surface.finish();
        tree
    }

    /// Draws lines that belong together.
    fn group(&mut self, tag: impl Into<TagKind>, lines: &[Line]) -> TagGroup {
        let mut group = TagGroup::new(tag);
        for line in lines {
            let weight = if line.is_bold { &self.fonts.bold } else { &self.fonts.regular };
            self.surface.set_fill(Some(self.fill(line.ink)));
            let tagged = self.surface.start_tagged(ContentTag::Span(SpanTag::empty()));
            let (start, font) = (Point::from_xy(line.x, line.y), weight.font.clone());
            self.surface.draw_text(start, font, line.size, &line.text, false, TextDirection::LeftToRight);
            self.surface.end_tagged();
            group.push(tagged);
        }
        group
    }

    /// The bar beside the verdict.
    fn bar(&mut self, (top, bottom): (f32, f32)) {
        let mut path = PathBuilder::new();
        if let Some(bar) = Rect::from_ltrb(MARGIN, top, MARGIN + 4.0, bottom) {
            path.push_rect(bar);
        }
        if let Some(path) = path.finish() {
            self.surface.set_fill(Some(self.fill(Ink::Verdict)));
            self.surface.start_tagged(ContentTag::Artifact(ArtifactType::Other));
            self.surface.draw_path(&path);
            self.surface.end_tagged();
        }
    }

    fn fill(&self, ink: Ink) -> Fill {
        let color = match (ink, self.verdict) {
            (Ink::Text, _) => rgb::Color::new(0x1a, 0x1a, 0x1a),
            (Ink::Faint, _) => rgb::Color::new(0x59, 0x59, 0x59),
            (Ink::Verdict, Verdict::Released) => rgb::Color::new(0x14, 0x66, 0x3b),
            (Ink::Verdict, _) => rgb::Color::new(0x8a, 0x3d, 0x0a),
        };
        Fill { paint: color.into(), ..Fill::default() }
    }
}

fn joined(lines: &[Line]) -> String {
    lines.iter().map(|line| line.text.as_str()).collect()
}
