//! Text, numbers and times as HTML.

use std::fmt::{self, Display, Formatter, Write as _};
use std::time::Duration;

/// Untrusted text, escaped for use in HTML content and in quoted attributes.
pub(super) struct EscapedText<'a>(pub(super) &'a str);

impl Display for EscapedText<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for char in self.0.chars() {
            match char {
                '&' => f.write_str("&amp;")?,
                '<' => f.write_str("&lt;")?,
                '>' => f.write_str("&gt;")?,
                '"' => f.write_str("&quot;")?,
                '\'' => f.write_str("&#39;")?,
                other => f.write_char(other)?,
            }
        }
        Ok(())
    }
}

/// A number with thin spaces between thousands.
pub(super) struct FormattedNumber(pub(super) u64);

impl Display for FormattedNumber {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let digits = self.0.to_string();
        for (index, digit) in digits.chars().enumerate() {
            if index > 0 && (digits.len() - index).is_multiple_of(3) {
                f.write_char('\u{202f}')?;
            }
            f.write_char(digit)?;
        }
        Ok(())
    }
}

/// How long something lasts, in its two largest units.
pub(super) struct HumanDuration(pub(super) Duration);

impl Display for HumanDuration {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_secs();
        match (seconds / 86_400, seconds / 3600 % 24, seconds / 60 % 60, seconds % 60) {
            (0, 0, 0, seconds) => write!(f, "{seconds} s"),
            (0, 0, minutes, seconds) => write!(f, "{minutes} min {seconds} s"),
            (0, hours, minutes, _) => write!(f, "{hours} h {minutes} min"),
            (days, hours, _, _) => write!(f, "{} d {hours} h", FormattedNumber(days)),
        }
    }
}

/// The day of an RFC 3339 time, as an element that has the whole time.
pub(super) struct DateElement<'a>(pub(super) &'a str);

impl Display for DateElement<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let day = self.0.get(..10).unwrap_or(self.0);
        write!(f, "<time datetime=\"{}\">{}</time>", EscapedText(self.0), EscapedText(day))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_in_text_is_escaped() {
        let text = EscapedText("<b onclick='x'>\"&\"</b>").to_string();
        assert_eq!(text, "&lt;b onclick=&#39;x&#39;&gt;&quot;&amp;&quot;&lt;/b&gt;");
    }

    #[test]
    fn numbers_and_times_are_easy_to_read() {
        assert_eq!(FormattedNumber(0).to_string(), "0");
        assert_eq!(FormattedNumber(999).to_string(), "999");
        assert_eq!(FormattedNumber(1_234_567).to_string(), "1\u{202f}234\u{202f}567");
        assert_eq!(FormattedNumber(u64::MAX).to_string().chars().count(), 26);
        let duration = |seconds| HumanDuration(Duration::from_secs(seconds)).to_string();
        assert_eq!(
            [duration(59), duration(61), duration(7_260), duration(90_061)],
            ["59 s", "1 min 1 s", "2 h 1 min", "1 d 1 h"]
        );
        assert_eq!(
            DateElement("2036-11-25T09:00:00Z").to_string(),
            "<time datetime=\"2036-11-25T09:00:00Z\">2036-11-25</time>"
        );
    }
}
