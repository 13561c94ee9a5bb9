//! The extent of a loss of proofs. It begins the text of a condition, an alarm, or an acknowledgement's comment.
//!
//! The sentence is a released format, which other servers and later versions parse. Never reword it.

use std::fmt;

use fairpost_proto::ids::Timestamp;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProofLoss {
    pub count: u64,
    /// None of the verdicts is later than this Unix time, in seconds.
    pub until: u64,
}

impl ProofLoss {
    /// The loss of the proof of a single verdict, which was recorded at `time`.
    pub(crate) fn one(time: Timestamp) -> Self {
        Self { count: 1, until: time.seconds() }
    }

    /// Parses the sentence that `Display` writes. Any other text means no loss.
    pub fn parse(text: &str) -> Self {
        let parsed =
            text.split_once(" verdicts have no proof (up to Unix time ").and_then(|(count, suffix)| {
                Some(Self { count: count.parse().ok()?, until: suffix.split_once(')')?.0.parse().ok()? })
            });
        parsed.unwrap_or_default()
    }

    #[must_use]
    pub(crate) fn plus(self, other: Self) -> Self {
        Self { count: self.count.saturating_add(other.count), until: self.until.max(other.until) }
    }

    /// Whether `other` is neither larger nor more recent than this loss. Comparing only the counts would hide new
    /// losses once the old ones have passed their retention period.
    pub(crate) const fn covers(self, other: Self) -> bool {
        other.count <= self.count && other.until <= self.until
    }
}

impl fmt::Display for ProofLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} verdicts have no proof (up to Unix time {})", self.count, self.until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_released_sentence_is_written_and_read() {
        let text = "1 verdicts have no proof (up to Unix time 1798761600)";
        let loss = ProofLoss { count: 1, until: 1_798_761_600 };
        assert_eq!(loss.to_string(), text);
        assert_eq!(ProofLoss::parse(&format!("{text}: a comment (with brackets)")), loss);
        assert_eq!(ProofLoss::parse("a comment"), ProofLoss::default());
    }
}
