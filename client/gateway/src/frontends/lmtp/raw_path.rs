//! Reads MAIL and RCPT on the inbound port without judging their addresses. Postfix has queued the mail already, so a
//! refusal here would lose it.

/// What follows `MAIL FROM:` or `RCPT TO:`.
pub(super) struct RawPath<'l> {
    /// The text between the angle brackets, with its quotes.
    pub(super) address: &'l [u8],
    parameters: &'l [u8],
}

impl<'l> RawPath<'l> {
    /// `None` unless the line is this command with a path in angle brackets.
    pub(super) fn parse(line: &'l [u8], command: &str) -> Option<Self> {
        let (name, rest) = line.split_at_checked(command.len())?;
        let rest = name.eq_ignore_ascii_case(command.as_bytes()).then_some(rest)?;
        let rest = rest.trim_ascii_start().strip_prefix(b"<")?;
        let (mut is_quoted, mut is_escaped) = (false, false);
        let end = rest.iter().position(|byte| {
            let is_literal = std::mem::replace(&mut is_escaped, false);
            match byte {
                b'\\' if is_quoted && !is_literal => is_escaped = true,
                b'"' if !is_literal => is_quoted = !is_quoted,
                _ => {}
            }
            *byte == b'>' && !is_quoted
        });
        // Postfix quotes only the local part, so a domain can have a stray quotation mark.
        let (address, rest) = rest.split_at(end.or_else(|| rest.iter().rposition(|byte| *byte == b'>'))?);
        Some(Self { address, parameters: rest.get(1..)? })
    }

    pub(super) fn is_utf8(&self) -> bool {
        self.parameters().any(|parameter| parameter.eq_ignore_ascii_case("SMTPUTF8"))
    }

    /// The announced size, or else 0.
    pub(super) fn size(&self) -> u64 {
        let mut pairs = self.parameters().filter_map(|parameter| parameter.split_once('='));
        pairs
            .find(|(name, _)| name.eq_ignore_ascii_case("SIZE"))
            .and_then(|(_, size)| size.parse().ok())
            .unwrap_or(0)
    }

    fn parameters(&self) -> impl Iterator<Item = &str> {
        str::from_utf8(self.parameters).unwrap_or_default().split_ascii_whitespace()
    }
}
