//! Decides where a very long block of text is divided.
//!
//! Chromium takes quadratic time for a block with many changes of direction or script, or with Thai that has no
//! spaces. A block ends where a line does anyway, if there is such a place before the next limit. No divider stands
//! between two elements, since it would take a cell of their grid: the second element becomes a block instead.

use super::rules::RULES;

/// Measures the current block: each element, and each character but spaces and line ends.
#[derive(Default)]
pub(super) struct BlockCounter {
    length: usize,
    /// How much of the mail is still to pass uncounted, so that an ordinary letter is never divided.
    allowance: usize,
}

/// The blocks of a plain text.
pub(crate) fn plain_blocks(text: &str) -> Vec<&str> {
    BlockCounter::default().split(text, RULES.limits.block_at_line_end)
}

impl BlockCounter {
    pub(super) fn for_html() -> Self {
        Self { length: 0, allowance: RULES.limits.undivided_characters }
    }

    /// Starts an element, and returns whether it must be a block of its own. The sender may hide the element, so the
    /// block around it resumes afterwards.
    pub(super) fn enter(&mut self, tag: &str) -> bool {
        let limits = &RULES.limits;
        let limit = if RULES.elements.blocks.has(tag) {
            limits.block_at_element
        } else {
            limits.block_at_inline_element
        };
        let is_full = self.length >= limit && tag != "br";
        if is_full {
            self.length = 0;
        }
        self.count();
        is_full
    }

    pub(super) const fn length(&self) -> usize {
        self.length
    }

    pub(super) const fn resume(&mut self, length: usize) {
        self.length = length;
    }

    /// Whether a divider takes the place of the next `<br>`.
    pub(super) fn divides_at_break(&mut self) -> bool {
        let is_full = self.length >= RULES.limits.block_at_break;
        if is_full {
            self.length = 0;
        }
        is_full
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
            if self.length >= limit {
                pieces.extend(text.get(start..index));
                (self.length, start) = (0, index);
            }
            if !matches!(letter, ' ' | '\n') {
                self.count();
            }
            previous = letter;
        }
        pieces.extend(text.get(start..));
        pieces
    }

    const fn count(&mut self) {
        if self.allowance > 0 {
            self.allowance -= 1;
        } else {
            self.length += 1;
        }
    }
}
