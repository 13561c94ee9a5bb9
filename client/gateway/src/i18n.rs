//! The languages in which the gateway writes. Each part keeps its own texts, as a struct with a value for each [`Language`], so that none can
//! be forgotten.

/// A language that the gateway writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Language {
    /// English.
    #[default]
    English,
    /// German.
    German,
    /// Italian.
    Italian,
}

impl Language {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::English, Self::German, Self::Italian];

    /// Its code (BCP 47): `en`, `de`, `it`.
    pub const fn code(self) -> &'static str {
        match self {
            Self::English => "en",
            Self::German => "de",
            Self::Italian => "it",
        }
    }

    /// The language of this code, whatever region it names: `de-AT` is German.
    pub fn from_code(code: &str) -> Option<Self> {
        let code = code.trim().split(['-', '_']).next().unwrap_or_default();
        Self::ALL.into_iter().find(|language| language.code().eq_ignore_ascii_case(code))
    }

    /// The first language in an `Accept-Language` header (RFC 9110 §12.5.4) that the gateway writes, the most wanted first.
    pub fn accepted(header: &str) -> Option<Self> {
        let weighed = |wanted: &str| {
            let (code, parameters) = wanted.split_once(';').unwrap_or((wanted, ""));
            let weight = parameters.trim().strip_prefix("q=").and_then(|weight| weight.parse().ok());
            Some((Self::from_code(code)?, weight.unwrap_or(1.0_f32)))
        };
        let wanted = header.split(',').filter_map(weighed).filter(|(_, weight)| *weight > 0.0);
        wanted.reduce(|best, next| if next.1 > best.1 { next } else { best }).map(|(language, _)| language)
    }
}

impl From<Language> for fairpost::certificate::Language {
    fn from(language: Language) -> Self {
        match language {
            Language::English => Self::English,
            Language::German => Self::German,
            Language::Italian => Self::Italian,
        }
    }
}

/// Puts facts in their places. What a fact says is not looked into again.
pub(crate) fn fill(text: &str, facts: &[(&str, &str)]) -> String {
    let mut filled = String::with_capacity(text.len() + 64);
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('{') {
        filled.push_str(before);
        let (name, behind) = after.split_once('}').unwrap_or((after, ""));
        filled.push_str(facts.iter().find(|(fact, _)| *fact == name).map_or("", |(_, value)| value));
        rest = behind;
    }
    filled + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn browsers_languages_are_taken_by_weight() {
        assert_eq!(
            Language::accepted("fr-CH, fr;q=0.9, it;q=0.5, de-AT;q=0.7, *;q=0.1"),
            Some(Language::German)
        );
        assert_eq!(Language::accepted("it, de"), Some(Language::Italian));
        assert_eq!(Language::accepted("de;q=0, fr"), None);
        assert_eq!(Language::accepted(""), None);
    }
}
