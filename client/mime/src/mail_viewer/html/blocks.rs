//! Decides where a divider ends a block of text.
//!
//! Chromium takes quadratic time for a block with many changes of direction or script, or with Thai that has no
//! spaces. A divider goes where a line ends anyway, if there is such a place before the next limit.
//!
//! A divider also clears floats. A second float can drop below the first, and WebKit lets a line above grow into it.

use super::rules::RULES;

/// What the current block has so far.
#[derive(Clone, Copy, Default)]
pub(super) struct Block {
    /// Each element, and each character but spaces and line ends.
    total: usize,
    /// How much of it precedes the current element, which the sender's styles may have made inline.
    inherited: usize,
    follows_line_end: bool,
    float_count: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Placement {
    Inline,
    OwnLine,
    Float,
}

/// The blocks of a plain text.
pub(crate) fn plain_blocks(text: &str) -> Vec<&str> {
    Block::default().split(text, RULES.limits.block_at_line_end)
}

impl Block {
    /// Counts an element or a text that is not blank. Returns whether a divider must precede it.
    pub(super) fn add_node(&mut self, placement: Placement) -> bool {
        let limits = &RULES.limits;
        let is_long =
            self.total - self.inherited >= limits.block_at_line_end || self.total >= limits.block_at_newline;
        let is_full = match placement {
            Placement::Float => false,
            Placement::OwnLine => is_long || self.float_count > 1,
            Placement::Inline => is_long && self.follows_line_end || self.float_count > 1,
        } || self.total >= limits.block;
        if is_full {
            *self = Self::default();
        }
        self.total += 1;
        self.float_count += usize::from(placement == Placement::Float);
        self.follows_line_end = false;
        is_full
    }

    /// The state at the start of an element's content.
    pub(super) fn enter(self, placement: Placement) -> Self {
        let float_count = if placement == Placement::Float { 0 } else { self.float_count };
        Self { inherited: self.total, float_count, ..self }
    }

    /// Counts an element's content. One with a divider is a block, so counting too much of it is safe.
    pub(super) fn add_content(&mut self, content: Self, ends_line: bool) {
        self.total = self.total.max(content.total);
        self.follows_line_end = ends_line;
    }

    /// Counts a text, and returns the pieces between its dividers.
    pub(super) fn split<'a>(&mut self, text: &'a str, limit_at_newline: usize) -> Vec<&'a str> {
        let (mut pieces, mut start, mut previous) = (Vec::new(), 0, '\0');
        for (index, letter) in text.char_indices() {
            let limit = match previous {
                '\n' => limit_at_newline,
                ' ' if !letter.is_ascii_digit() => RULES.limits.block_at_space,
                _ => RULES.limits.block,
            };
            if self.total >= limit {
                pieces.extend(text.get(start..index));
                (*self, start) = (Self::default(), index);
            }
            self.total += usize::from(!matches!(letter, ' ' | '\n'));
            previous = letter;
        }
        pieces.extend(text.get(start..));
        pieces
    }
}
