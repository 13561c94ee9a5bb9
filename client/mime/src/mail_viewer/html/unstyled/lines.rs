//! Collects the markup and the wording of an unstyled text. It limits blank space, so that no word is pushed out of
//! sight, and collapses white space itself, since the page preserves it.

use maud::{Markup, Render as _, html};

use crate::mail_viewer::plain_text::{MAX_BLANK_CHARS, RIGHT_TO_LEFT_OVERRIDE, is_blank};
use crate::mail_viewer::wording::Wording;

const MAX_EMPTY_LINES: usize = 2;
/// Outside preformatted text. Outlook fakes a tab with no-break spaces.
const MAX_NO_BREAK_SPACES: usize = 32;

pub(in crate::mail_viewer::html) struct LineWriter<'a> {
    out: String,
    wording: &'a mut Wording,
    /// How many visible characters and pictures were written.
    content_count: usize,
    is_line_empty: bool,
    /// Blanks at the start of a line, which are written only before text.
    indentation: String,
    /// These count from the last visible character.
    empty_lines: usize,
    blank_chars: usize,
    is_after_space: bool,
    word_width: usize,
    extent: Extent,
}

/// Estimates how much room a text needs. The unit is the width of a digit.
#[derive(Clone, Copy, Default)]
pub(super) struct Extent {
    /// If lines break only between words.
    pub(super) min_width: usize,
    /// If no line breaks.
    pub(super) max_width: usize,
    /// Of the tables in it.
    pub(super) columns: usize,
}

/// Where a list item's label belongs.
pub(super) struct ItemStart {
    offset: usize,
    content_count: usize,
}

impl<'a> LineWriter<'a> {
    pub(in crate::mail_viewer::html) fn new(wording: &'a mut Wording) -> Self {
        Self {
            out: String::new(),
            wording,
            content_count: 0,
            is_line_empty: true,
            indentation: String::new(),
            empty_lines: MAX_EMPTY_LINES,
            blank_chars: 0,
            is_after_space: false,
            word_width: 0,
            extent: Extent::default(),
        }
    }

    /// `None` if nothing is visible.
    pub(in crate::mail_viewer::html) fn finish(self) -> Option<String> {
        (self.content_count > 0).then_some(self.out)
    }

    pub(super) fn inline_tag(&mut self, tag: &str) {
        self.out.push_str(tag);
    }

    pub(super) fn block_tag(&mut self, tag: &str) {
        if self.indentation.is_empty() {
            self.end_line();
        } else {
            self.break_line();
        }
        self.out.push_str(tag);
    }

    pub(super) fn break_line(&mut self) {
        if !self.is_line_empty || self.empty_lines < MAX_EMPTY_LINES {
            self.empty_lines += usize::from(self.is_line_empty);
            self.out.push_str("<br>");
        }
        self.end_line();
    }

    pub(super) fn rule(&mut self) {
        if self.empty_lines <= MAX_EMPTY_LINES {
            self.empty_lines += 1;
            self.out.push_str("<hr>");
        }
    }

    fn end_line(&mut self) {
        self.wording.push('\n');
        self.indentation.clear();
        (self.is_line_empty, self.is_after_space, self.word_width) = (true, false, 0);
    }

    pub(in crate::mail_viewer::html) fn text(&mut self, text: &str, is_preformatted: bool) {
        for letter in text.chars().filter(|letter| *letter != RIGHT_TO_LEFT_OVERRIDE) {
            if letter == '\n' && is_preformatted {
                self.break_line();
                continue;
            }
            self.wording.push(letter);
            if is_blank(letter) {
                self.blank(letter, is_preformatted);
            } else {
                self.start_content();
                self.write_char(letter);
            }
        }
    }

    fn blank(&mut self, letter: char, is_preformatted: bool) {
        let limit = if is_preformatted { MAX_BLANK_CHARS } else { MAX_NO_BREAK_SPACES };
        let is_collapsible = letter.is_ascii_whitespace() && !is_preformatted;
        if is_collapsible || self.blank_chars >= limit {
            if letter.is_whitespace() && !self.is_line_empty && !self.is_after_space {
                self.write_char(' ');
            }
        } else if self.is_line_empty {
            self.blank_chars += 1;
            self.indentation.push(letter);
        } else {
            self.blank_chars += 1;
            self.write_char(letter);
        }
    }

    fn start_content(&mut self) {
        for letter in std::mem::take(&mut self.indentation).chars() {
            self.write_char(letter);
        }
        self.content_count += 1;
        (self.is_line_empty, self.empty_lines, self.blank_chars) = (false, 0, 0);
    }

    fn write_char(&mut self, letter: char) {
        letter.encode_utf8(&mut [0; 4]).render_to(&mut self.out);
        self.is_after_space = letter == ' ';
        let is_wide = letter.is_ascii_uppercase() || matches!(letter, 'm' | 'w' | '@' | '%');
        let width = letter.len_utf8() + usize::from(is_wide);
        self.word_width = if self.is_after_space { 0 } else { self.word_width + width };
        self.extent.min_width = self.extent.min_width.max(self.word_width);
        self.extent.max_width += width;
    }

    /// Writes a picture or embedded object, and its description. Either may be empty.
    pub(super) fn placeholder(&mut self, picture: &Markup, description: &str) {
        self.wording.push_picture(description);
        let words: Vec<&str> = description.split(is_blank).filter(|word| !word.is_empty()).collect();
        if picture.0.is_empty() && words.is_empty() {
            return;
        }
        self.start_content();
        self.out.push_str(&picture.0);
        if !words.is_empty() {
            self.out.push_str("<small>");
            let caption = format!(" [{}] ", words.join(" "));
            for letter in caption.chars().filter(|letter| *letter != RIGHT_TO_LEFT_OVERRIDE) {
                self.write_char(letter);
            }
            self.out.push_str("</small>");
        }
        self.is_after_space &= !words.is_empty();
    }

    /// Records a link after its text. The page's style sheet adds the label.
    pub(super) fn end_link(&mut self, target: &str, label: &str) {
        self.wording.push_link(target, label);
        self.extent.min_width = self.extent.min_width.max(label.len());
    }

    pub(super) fn start_item(&mut self) -> ItemStart {
        self.block_tag("<div role=\"listitem\">");
        self.wording.push_list_label();
        self.empty_lines = MAX_EMPTY_LINES;
        ItemStart { offset: self.out.len(), content_count: self.content_count }
    }

    /// An empty item gets no label.
    pub(super) fn end_item(&mut self, start: ItemStart, label: &str) {
        if self.content_count > start.content_count {
            self.out.insert_str(start.offset, &html! { span.label { (label) " " } }.0);
        }
        self.block_tag("</div>");
    }

    /// Begins to collect a table cell apart from the text around it, which it returns for [`Self::end_cell`].
    pub(super) fn start_cell(&mut self) -> OuterText {
        self.end_line();
        self.empty_lines = MAX_EMPTY_LINES;
        OuterText {
            out: std::mem::take(&mut self.out),
            extent: std::mem::take(&mut self.extent),
            content_count: self.content_count,
        }
    }

    /// The cell's markup, unless nothing in it is visible.
    pub(super) fn end_cell(&mut self, outer: OuterText) -> Option<(String, Extent)> {
        self.end_line();
        let markup = std::mem::replace(&mut self.out, outer.out);
        let extent = std::mem::replace(&mut self.extent, outer.extent);
        (self.content_count > outer.content_count).then_some((markup, extent))
    }

    /// Writes a table, or a cell's markup in place of one.
    pub(super) fn block(&mut self, markup: &str, extent: Extent) {
        self.out.push_str(markup);
        self.extent.min_width = self.extent.min_width.max(extent.min_width);
        self.extent.max_width += extent.max_width;
        self.extent.columns = self.extent.columns.max(extent.columns);
        self.empty_lines = 0;
    }
}

pub(super) struct OuterText {
    out: String,
    extent: Extent,
    content_count: usize,
}
