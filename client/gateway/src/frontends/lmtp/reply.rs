//! LMTP replies: a code, an enhanced status code, and a text that Postfix quotes in its bounce.

/// The longest line of words: with code and line end, a reply's line has at most 512 bytes (RFC 5321 §4.5.3.1.5).
const MAX_LINE_BYTES: usize = 480;
const MAX_LINES: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reply {
    pub(super) code: u16,
    /// The enhanced status code (RFC 3463); empty for replies that have none.
    pub(super) status: String,
    pub(super) text: String,
}

impl Reply {
    pub(super) fn new(code: u16, status: impl Into<String>, text: impl Into<String>) -> Self {
        Self { code, status: status.into(), text: text.into() }
    }

    /// The reply in wire format. Nothing in the text can end a line or inject another reply.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let Self { code, status, .. } = self;
        let lines = self.lines();
        let last = lines.len().saturating_sub(1);
        let mut bytes = String::new();
        for (index, line) in lines.iter().enumerate() {
            let separator = if index == last { ' ' } else { '-' };
            let gap = if status.is_empty() { "" } else { " " };
            bytes.push_str(&format!("{code}{separator}{status}{gap}{line}\r\n"));
        }
        bytes.into_bytes()
    }

    /// The text, wrapped and limited to ASCII as the protocol requires.
    fn lines(&self) -> Vec<String> {
        let to_ascii = |char: char| if char.is_ascii_graphic() { char } else { '?' };
        let mut lines = vec![String::new()];
        for word in self.text.split(|char: char| char.is_whitespace() || char.is_control()) {
            let word: String = word.chars().map(to_ascii).take(MAX_LINE_BYTES).collect();
            match lines.last_mut() {
                _ if word.is_empty() => {}
                Some(line) if line.is_empty() => *line = word,
                Some(line) if line.len() + 1 + word.len() <= MAX_LINE_BYTES => {
                    line.push(' ');
                    line.push_str(&word);
                }
                _ => lines.push(word),
            }
        }
        lines.truncate(MAX_LINES);
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_cannot_inject_another_reply() {
        let reply = Reply::new(550, "5.7.1", "no\r\n250 2.0.0 ok für \u{1b}[1mall");
        assert_eq!(reply.to_bytes(), b"550 5.7.1 no 250 2.0.0 ok f?r [1mall\r\n");
    }

    #[test]
    fn long_texts_come_in_short_lines() {
        let reply = Reply::new(451, "4.3.0", "word ".repeat(300));
        let text = String::from_utf8(reply.to_bytes()).unwrap();
        let lines: Vec<&str> = text.split_terminator("\r\n").collect();
        assert_eq!(lines.len(), 4);
        assert!(lines.iter().all(|line| line.len() <= 510));
        assert!(lines[0].starts_with("451-4.3.0 word") && lines[3].starts_with("451 4.3.0 word"));
    }
}
