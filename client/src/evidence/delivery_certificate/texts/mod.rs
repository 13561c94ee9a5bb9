//! The wording of certificates: one Project Fluent file per language, which a provider can override.

use std::fmt;
use std::sync::LazyLock;

use fairpost_proto::ids::Timestamp;
use fluent_bundle::concurrent::FluentBundle;
use fluent_bundle::{FluentArgs, FluentResource};

use super::{SettingError, TimeZone};

/// A language in which certificates are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Language {
    /// English.
    #[default]
    English,
    /// German.
    German,
    /// Italian.
    Italian,
    /// French.
    French,
    /// Spanish.
    Spanish,
}

impl Language {
    /// All languages.
    pub const ALL: &'static [Self] =
        &[Self::English, Self::German, Self::Italian, Self::French, Self::Spanish];

    /// Its code (BCP 47): `en`, `de`, `it`, `fr`, `es`.
    pub const fn code(self) -> &'static str {
        match self {
            Self::English => "en",
            Self::German => "de",
            Self::Italian => "it",
            Self::French => "fr",
            Self::Spanish => "es",
        }
    }

    /// The language of a tag such as `de` or `de-CH`, in any letter case.
    pub fn from_code(code: &str) -> Option<Self> {
        let primary = code.split(['-', '_']).next()?;
        Self::ALL.iter().copied().find(|language| language.code().eq_ignore_ascii_case(primary))
    }

    /// Formats `time` for display, in UTC: "Thursday, 24 December 2026, 06:33:04 UTC".
    #[doc(hidden)]
    pub fn moment(self, time: Timestamp) -> String {
        Texts::builtin(self).moment(time, &TimeZone::default())
    }

    /// Its built-in Fluent file, as a template for overrides.
    #[doc(hidden)]
    pub const fn source(self) -> &'static str {
        match self {
            Self::English => include_str!("en.ftl"),
            Self::German => include_str!("de.ftl"),
            Self::Italian => include_str!("it.ftl"),
            Self::French => include_str!("fr.ftl"),
            Self::Spanish => include_str!("es.ftl"),
        }
    }
}

/// All texts of a certificate in one language.
pub struct Texts {
    code: String,
    bundle: FluentBundle<FluentResource>,
}

impl fmt::Debug for Texts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Texts").field("code", &self.code).finish_non_exhaustive()
    }
}

impl Texts {
    /// The built-in texts.
    pub fn builtin(language: Language) -> &'static Self {
        static ALL: [LazyLock<Texts>; 5] = [
            LazyLock::new(|| Texts::load(Language::English)),
            LazyLock::new(|| Texts::load(Language::German)),
            LazyLock::new(|| Texts::load(Language::Italian)),
            LazyLock::new(|| Texts::load(Language::French)),
            LazyLock::new(|| Texts::load(Language::Spanish)),
        ];
        match language {
            Language::English => &ALL[0],
            Language::German => &ALL[1],
            Language::Italian => &ALL[2],
            Language::French => &ALL[3],
            Language::Spanish => &ALL[4],
        }
    }

    /// Texts for the language tag `code`, with the messages of the Fluent file `overrides` in place of the built-in
    /// ones. Missing messages fall back to the built-in language of that tag, then to English. Other ids are ignored.
    ///
    /// # Errors
    ///
    /// If the tag or the file is malformed, or a message uses a variable that the built-in one does not have.
    pub fn new(code: &str, overrides: &str) -> Result<Self, SettingError> {
        let locale = code.parse().map_err(|_| SettingError(format!("{code:?} is not a language tag")))?;
        let base = Language::from_code(code).unwrap_or_default();
        let source = overrides.trim_start_matches('\u{FEFF}');
        let resource = FluentResource::try_new(source.to_owned()).map_err(|(_, errors)| {
            let (offset, cause) =
                errors.first().map(|error| (error.pos.start, error.to_string())).unwrap_or_default();
            let line = source.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1;
            SettingError(format!("line {line}: {cause}"))
        })?;
        let mut texts = Self::with_bundle(FluentBundle::new_concurrent(vec![locale]), base);
        texts.bundle.add_resource_overriding(resource);
        for (id, variables) in messages(Language::English.source()) {
            let arguments: Vec<_> = variables.iter().map(|name| (*name, "x")).collect();
            if texts.try_format(id, &arguments).is_none() {
                let variable_list =
                    if variables.is_empty() { "none".to_owned() } else { variables.join(", ") };
                return Err(SettingError(format!(
                    "the translation certificate-{id} has no value, or refers to something unknown. Its variables: \
                     {variable_list}"
                )));
            }
        }
        Ok(texts)
    }

    fn load(language: Language) -> Self {
        Self::with_bundle(
            FluentBundle::new_concurrent(language.code().parse().into_iter().collect()),
            language,
        )
    }

    fn with_bundle(mut bundle: FluentBundle<FluentResource>, base: Language) -> Self {
        // The isolation marks have no glyphs, and all lines are set from left to right.
        bundle.set_use_isolating(false);
        let resource = FluentResource::try_new(base.source().to_owned()).unwrap_or_else(|(valid, _)| valid);
        bundle.add_resource_overriding(resource);
        Self { code: bundle.locales.first().map(ToString::to_string).unwrap_or_default(), bundle }
    }

    /// Formats `time` for display: "Thursday, 24 December 2026, 07:33:04 CET (UTC+01:00)".
    pub fn moment(&self, time: Timestamp, zone: &TimeZone) -> String {
        self.format_time("moment", time, zone, None)
    }

    /// Formats `time` with the message `id`. The zone is left out if it equals `default_offset`, which the page states
    /// once.
    pub(super) fn format_time(
        &self,
        id: &str,
        time: Timestamp,
        zone: &TimeZone,
        default_offset: Option<&str>,
    ) -> String {
        self.format_time_with(id, time, zone, default_offset, "%H:%M:%S")
    }

    /// Formats a deadline. Midnight is written as 24:00, so that a deadline names its last day.
    pub(super) fn format_deadline(
        &self,
        time: Timestamp,
        zone: &TimeZone,
        default_offset: Option<&str>,
    ) -> String {
        let just_before = Timestamp::from_millis(time.millis().saturating_sub(1)).unwrap_or(time);
        let day = |time| zone.local_time(time).map(|(date, _)| date.day());
        if day(just_before) == day(time) {
            self.format_time("moment", time, zone, default_offset)
        } else {
            self.format_time_with("moment", just_before, zone, default_offset, "24:00")
        }
    }

    fn format_time_with(
        &self,
        id: &str,
        time: Timestamp,
        zone: &TimeZone,
        default_offset: Option<&str>,
        clock_format: &str,
    ) -> String {
        let Some((date, zone)) = zone.local_time(time) else { return time.to_string() };
        let nth_word = |id, index: i8| {
            let index = usize::try_from(index).unwrap_or_default();
            self.get(id).split_whitespace().nth(index).unwrap_or_default().to_owned()
        };
        let text = self.format(
            id,
            &[
                ("weekday", &nth_word("weekdays", date.weekday().to_monday_zero_offset())),
                ("day", &date.day().to_string()),
                ("month", &nth_word("months", date.month() - 1)),
                ("year", &date.year().to_string()),
                ("time", &date.strftime(clock_format).to_string()),
                ("zone", if default_offset == Some(zone.as_str()) { "" } else { &zone }),
            ],
        );
        // A provider's own wording may have the zone in brackets.
        text.replace("()", "").trim_end().to_owned()
    }

    pub(super) fn code(&self) -> &str {
        &self.code
    }

    /// The message `certificate-{id}`.
    pub(super) fn get(&self, id: &str) -> String {
        self.format(id, &[])
    }

    /// The message `certificate-{id}`, formatted with these variables.
    pub(super) fn format(&self, id: &str, arguments: &[(&str, &str)]) -> String {
        // An override can still fail in a branch of a selector that loading did not reach.
        let english = || Self::builtin(Language::English).try_format(id, arguments);
        self.try_format(id, arguments).or_else(english).unwrap_or_else(|| format!("certificate-{id}"))
    }

    fn try_format(&self, id: &str, arguments: &[(&str, &str)]) -> Option<String> {
        let pattern = self.bundle.get_message(&format!("certificate-{id}"))?.value()?;
        let (arguments, mut errors) = (arguments.iter().copied().collect::<FluentArgs<'_>>(), Vec::new());
        let text = self.bundle.format_pattern(pattern, Some(&arguments), &mut errors);
        errors.is_empty().then(|| text.into_owned())
    }
}

/// Id (without the prefix) and sorted variables of each message in a built-in file.
fn messages(source: &str) -> Vec<(&str, Vec<&str>)> {
    let entries = source.split("\ncertificate-").skip(1).filter_map(|entry| entry.split_once(" ="));
    entries
        .map(|(id, value)| {
            let mut variables: Vec<_> =
                value.split("{ $").skip(1).filter_map(|rest| rest.split(' ').next()).collect();
            variables.sort_unstable();
            variables.dedup();
            (id, variables)
        })
        .collect()
}

/// Whether `line` occurs verbatim in the built-in texts, and so contains no private data.
pub(super) fn is_built_in(line: &str) -> bool {
    static WORDS: LazyLock<Vec<&str>> = LazyLock::new(|| {
        Language::ALL.iter().flat_map(|language| language.source().split_whitespace()).collect()
    });
    // A suffix array, because a scan would take longer than shaping the line.
    static SUFFIXES: LazyLock<Vec<&[&str]>> = LazyLock::new(|| {
        let mut suffixes: Vec<&[&str]> = (0..WORDS.len()).filter_map(|start| WORDS.get(start..)).collect();
        suffixes.sort_unstable();
        suffixes
    });
    let words: Vec<&str> = line.split_whitespace().collect();
    let suffixes: &[&[&str]] = SUFFIXES.as_slice();
    let first = suffixes.partition_point(|suffix| *suffix < words.as_slice());
    suffixes.get(first).is_some_and(|suffix| suffix.starts_with(&words))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_formatted_with_day_and_month_names() {
        let time = Timestamp::from_millis(1_798_093_984_512).unwrap();
        assert_eq!(time.to_string(), "2026-12-24T06:33:04.512Z");
        assert_eq!(Language::English.moment(time), "Thursday, 24 December 2026, 06:33:04 UTC");
        assert_eq!(Language::German.moment(time), "Donnerstag, 24. Dezember 2026, 06:33:04 Uhr UTC");
        assert_eq!(Language::Italian.moment(time), "giovedì 24 dicembre 2026, ore 06:33:04 UTC");
        let local = |zone| Texts::builtin(Language::English).moment(time, &TimeZone::new(zone).unwrap());
        assert_eq!(local("Europe/Rome"), "Thursday, 24 December 2026, 07:33:04 CET (UTC+01:00)");
        assert_eq!(local("America/Sao_Paulo"), "Thursday, 24 December 2026, 03:33:04 UTC-03:00");
        assert_eq!(local("pacific/honolulu"), "Wednesday, 23 December 2026, 20:33:04 HST (UTC-10:00)");
    }

    #[test]
    fn a_deadline_at_midnight_names_its_day() {
        let (time, texts) =
            (Timestamp::from_seconds(1_799_017_200).unwrap(), Texts::builtin(Language::English));
        let deadline = |zone| texts.format_deadline(time, &TimeZone::new(zone).unwrap(), None);
        assert_eq!(deadline("Europe/Berlin"), "Sunday, 3 January 2027, 24:00 CET (UTC+01:00)");
        assert_eq!(deadline("UTC"), "Sunday, 3 January 2027, 23:00:00 UTC");
    }

    #[test]
    fn every_language_has_every_text() {
        let english = messages(Language::English.source());
        for language in Language::ALL {
            assert_eq!(messages(language.source()), english, "{language:?}");
            Texts::new(language.code(), language.source()).unwrap();
            let texts = Texts::builtin(*language);
            let count = |id| texts.get(id).split_whitespace().count();
            assert_eq!((texts.code(), count("weekdays"), count("months")), (language.code(), 7, 12));
        }
    }

    #[test]
    fn overrides_replace_texts_and_are_checked() {
        let dutch = Texts::new("nl", "\u{FEFF}certificate-from = Van\r\nother = { $x }\r\n").unwrap();
        assert_eq!((dutch.get("from"), dutch.get("to")), ("Van".to_owned(), "To".to_owned()));
        assert_eq!(Texts::new("de-CH", "").unwrap().get("to"), "An");
        for (code, overrides, cause) in [
            ("en", "certificate-to = To\ncertificate-from = {\n", "line "),
            ("en", "certificate-released = { $sender }", "certificate-released has"),
            ("not a tag", "", "not a language tag"),
        ] {
            let error = Texts::new(code, overrides).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
