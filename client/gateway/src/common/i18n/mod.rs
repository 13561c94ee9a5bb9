//! The texts of mails and pages, in [Project Fluent](https://projectfluent.org).
//!
//! The files `CODE.ftl` in and below `texts` are compiled in. A provider's `CODE.ftl` overrides single texts of any of
//! them, or adds a language. Missing texts fall back to English.

mod dates;
#[cfg(test)]
mod fuzzing;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail, ensure};
use fairpost::delivery_certificate;
use fairpost_proto::armor;
use fluent_bundle::concurrent::FluentBundle;
use fluent_bundle::resolver::ResolverError;
use fluent_bundle::resolver::errors::ReferenceKind;
use fluent_bundle::{FluentArgs, FluentError, FluentResource};
use jiff::tz::TimeZone;

macro_rules! built_in {
    ($code:literal) => {
        concat!(
            include_str!(concat!("../../../texts/", $code, ".ftl")),
            "\n",
            include_str!(concat!("../../../texts/portal/", $code, ".ftl")),
            "\n",
            include_str!(concat!("../../../texts/mailing/", $code, ".ftl"))
        )
    };
}

const ENGLISH: &str = built_in!("en");
const BUILT_IN_TEXTS: [(&str, &str); 5] = [
    ("en", ENGLISH),
    ("de", built_in!("de")),
    ("es", built_in!("es")),
    ("fr", built_in!("fr")),
    ("it", built_in!("it")),
];
/// The ids that the SDK reads from a provider's file, for the delivery certificate.
const CERTIFICATE_PREFIX: &str = "certificate-";
const MAX_FILE_BYTES: u64 = 1 << 20;

type Bundle = FluentBundle<FluentResource>;

/// All languages. A clone is cheap.
#[derive(Clone)]
pub struct Catalog {
    languages: Arc<[LocalizedTexts]>,
    default: LocalizedTexts,
}

/// The texts of one language, with the time zone in which they show times. A clone is cheap.
#[derive(Clone)]
pub(crate) struct LocalizedTexts {
    language: Arc<Language>,
    zone: TimeZone,
}

struct Language {
    code: String,
    bundle: Bundle,
    certificate_texts: delivery_certificate::Texts,
    /// The ids that fall back to English.
    missing_ids: Vec<String>,
    /// The provider's ids that are misspelled, or of texts that this version no longer has.
    unknown_ids: Vec<String>,
}

impl Catalog {
    /// The built-in languages, and the files `CODE.ftl` in `directory`. `default` is for readers without a preference,
    /// and falls back to English if it is unknown.
    ///
    /// # Errors
    ///
    /// Names the file, and its syntax error or unknown variable.
    pub(crate) fn open(directory: Option<&Path>, default: &str) -> anyhow::Result<Self> {
        let mut provider_files = directory.map(read_directory).transpose()?.unwrap_or_default();
        let built_in = BUILT_IN_TEXTS
            .map(|(code, text)| (code.to_owned(), text, provider_files.remove(code).unwrap_or_default()));
        let added_languages = provider_files.into_iter().map(|(code, text)| (code, "", text));
        let languages =
            built_in.into_iter().chain(added_languages).map(|(code, built_in, provider_source)| {
                let language = Language::new(&code, built_in, &provider_source)
                    .with_context(|| format!("{code}.ftl"))?;
                Ok(LocalizedTexts { language: Arc::new(language), zone: TimeZone::UTC })
            });
        let languages: Arc<[LocalizedTexts]> = languages.collect::<anyhow::Result<_>>()?;
        let english = languages.first().context("no translation is available in any language")?.clone();
        let catalog = Self { languages, default: english };
        Ok(Self { default: catalog.get(default).clone(), ..catalog })
    }

    /// The language of this code (BCP 47). `de-AT` is German, unless the provider has a file for it.
    pub(crate) fn find(&self, code: &str) -> Option<&LocalizedTexts> {
        let code = code.trim().replace('_', "-");
        let find_exact = |code: &str| self.iter().find(|texts| texts.code().eq_ignore_ascii_case(code));
        find_exact(&code).or_else(|| find_exact(code.split('-').next()?))
    }

    /// The language of this code, else the default.
    pub(crate) fn get(&self, code: &str) -> &LocalizedTexts {
        self.find(code).unwrap_or(&self.default)
    }

    /// The most preferred available language in an `Accept-Language` header (RFC 9110 §12.5.4).
    pub(crate) fn accepted(&self, header: &str) -> Option<&LocalizedTexts> {
        let with_weight = |item: &str| {
            let (code, parameters) = item.split_once(';').unwrap_or((item, ""));
            let weight = parameters.trim().strip_prefix("q=").and_then(|weight| weight.parse().ok());
            Some((self.find(code)?, weight.unwrap_or(1.0_f32)))
        };
        let candidates = header.split(',').filter_map(with_weight).filter(|(_, weight)| *weight > 0.0);
        candidates.reduce(|best, next| if next.1 > best.1 { next } else { best }).map(|(texts, _)| texts)
    }

    /// All languages, English first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &LocalizedTexts> {
        self.languages.iter()
    }
}

impl fairpost_mime::mail_viewer::Texts for LocalizedTexts {
    fn format(&self, id: &str, variables: &[(&str, &str)]) -> String {
        Self::format(self, id, variables)
    }

    fn date(&self, at: fairpost::Timestamp) -> String {
        Self::date(self, at)
    }

    fn day(&self, date: time::Date) -> String {
        Self::day(self, date)
    }
}

impl LocalizedTexts {
    /// The language's code, such as `de`.
    pub(crate) fn code(&self) -> &str {
        &self.language.code
    }

    /// The same texts with times in this zone.
    #[must_use]
    pub(crate) fn in_zone(&self, zone: &TimeZone) -> Self {
        Self { language: Arc::clone(&self.language), zone: zone.clone() }
    }

    /// The ids that this language lacks.
    pub(crate) fn missing(&self) -> &[String] {
        &self.language.missing_ids
    }

    /// The ids in the provider's file that are never shown.
    pub(crate) fn unknown(&self) -> &[String] {
        &self.language.unknown_ids
    }

    pub(crate) fn certificate_texts(&self) -> &delivery_certificate::Texts {
        &self.language.certificate_texts
    }

    /// A text without variables.
    pub(crate) fn get(&self, id: &str) -> String {
        self.format(id, &[])
    }

    /// A text with these variables. The result is plain text: the caller must escape it for HTML.
    pub(crate) fn format(&self, id: &str, variables: &[(&str, &str)]) -> String {
        let display_values = variables.iter().map(|&(name, value)| match name {
            "sender" | "recipient" | "address" => (name, crate::common::idn::display_address(value)),
            _ => (name, value.to_owned()),
        });
        self.render(id, &display_values.collect())
    }

    /// A text whose grammar depends on its variable `count`.
    pub(crate) fn format_count(&self, id: &str, count: usize) -> String {
        self.render(id, &[("count", count)].into_iter().collect())
    }

    fn render(&self, id: &str, variables: &FluentArgs<'_>) -> String {
        let bundle = &self.language.bundle;
        let mut errors = Vec::new();
        let pattern = bundle.get_message(id).and_then(|message| message.value());
        let text = pattern.map(|pattern| bundle.format_pattern(pattern, Some(variables), &mut errors));
        let is_complete = text.is_some() && errors.is_empty();
        #[cfg(test)]
        assert!(is_complete, "the text {id} is missing or incomplete: {errors:?}");
        if !is_complete {
            tracing::error!(
                id,
                language = self.code(),
                ?errors,
                "a translated text is missing or incomplete"
            );
        }
        text.map_or_else(|| id.to_owned(), |text| text.replace('\n', " "))
    }
}

impl Language {
    fn new(code: &str, built_in: &str, provider_source: &str) -> anyhow::Result<Self> {
        let bundle = build_bundle(code, &[ENGLISH, built_in, provider_source])?;
        let unknown_ids =
            if provider_source.is_empty() { Vec::new() } else { check_texts(&bundle, provider_source)? };
        let translated_ids: BTreeSet<&str> =
            message_ids(built_in).chain(message_ids(provider_source)).collect();
        // For a regional variant such as de-AT, the delivery certificate's texts fall back to the built-in language,
        // and so are not missing.
        let untranslated_certificate_source = match delivery_certificate::Language::from_code(code) {
            Some(_) => "",
            None => delivery_certificate::Language::English.source(),
        };
        let missing = message_ids(ENGLISH)
            .chain(message_ids(untranslated_certificate_source))
            .filter(|id| !translated_ids.contains(id))
            .map(str::to_owned)
            .collect();
        Ok(Self {
            code: code.to_owned(),
            bundle,
            certificate_texts: delivery_certificate::Texts::new(code, provider_source)?,
            missing_ids: missing,
            unknown_ids,
        })
    }
}

/// Later sources override earlier ones.
fn build_bundle(code: &str, sources: &[&str]) -> anyhow::Result<Bundle> {
    let locale =
        code.parse().map_err(|_| anyhow!("the file name is not a language code, such as nl or pt-BR"))?;
    let mut bundle = Bundle::new_concurrent(vec![locale]);
    // Unicode's bidi isolation marks would end up in subjects, codes and addresses that people copy.
    bundle.set_use_isolating(false);
    for source in sources {
        let resource = FluentResource::try_new((*source).to_owned()).map_err(|(_, errors)| {
            let error = errors.first();
            let before = error.and_then(|error| source.get(..error.pos.start)).unwrap_or_default();
            anyhow!(
                "line {}: {}",
                before.matches('\n').count() + 1,
                error.map(ToString::to_string).unwrap_or_default()
            )
        })?;
        bundle.add_resource_overriding(resource);
    }
    Ok(bundle)
}

/// The ids of a file's messages.
fn message_ids(source: &str) -> impl Iterator<Item = &str> {
    let lines = source.lines().filter(|line| line.starts_with(|first: char| first.is_ascii_alphabetic()));
    lines.filter_map(|line| Some(line.split_once('=')?.0.trim_end()))
}

/// Refuses a provider's message with an unknown variable. Returns the unknown ids, which must not stop an upgrade.
fn check_texts(provider_bundle: &Bundle, source: &str) -> anyhow::Result<Vec<String>> {
    let english = build_bundle("en", &[ENGLISH])?;
    let ids = message_ids(source).filter(|id| !id.starts_with(CERTIFICATE_PREFIX));
    let (known_ids, unknown_ids): (Vec<_>, Vec<_>) = ids.partition(|id| english.has_message(id));
    for id in known_ids {
        let valid_variables = variables(&english, id)?;
        if let Some(unknown) = variables(provider_bundle, id)?.difference(&valid_variables).next() {
            let valid_variables = valid_variables.iter().map(|name| format!("${name}")).collect::<Vec<_>>();
            bail!(
                "the translated message {id:?} uses the unknown variable ${unknown}; its variables are: {}",
                valid_variables.join(", ")
            );
        }
    }
    Ok(unknown_ids.into_iter().map(str::to_owned).collect())
}

/// The variables that a message uses. Formatting it without arguments reports each as an error.
fn variables(bundle: &Bundle, id: &str) -> anyhow::Result<BTreeSet<String>> {
    let pattern = bundle.get_message(id).and_then(|message| message.value());
    let mut errors = Vec::new();
    bundle.format_pattern(
        pattern.with_context(|| format!("the translated message {id:?} is empty"))?,
        None,
        &mut errors,
    );
    let name = |error| match error {
        FluentError::ResolverError(ResolverError::Reference(ReferenceKind::Variable { id })) => Ok(id),
        other => Err(anyhow!("the text {id:?}: {other}")),
    };
    errors.into_iter().map(name).collect()
}

/// The provider's files, by language code.
fn read_directory(directory: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(directory).with_context(|| directory.display().to_string())? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
        let Some(code) = name.strip_suffix(".ftl").filter(|code| !code.starts_with('.')) else { continue };
        ensure!(path.metadata()?.len() <= MAX_FILE_BYTES, "{name} has more than {MAX_FILE_BYTES} bytes");
        let bytes = std::fs::read(&path).with_context(|| path.display().to_string())?;
        let text = armor::checked_text(&bytes).with_context(|| name.clone())?;
        // Unlike in TOML, a `#` starts a comment only at the start of a line.
        let is_damaged = |line: &str| !line.starts_with('#') && line.contains(char::REPLACEMENT_CHARACTER);
        if let Some(index) = text.lines().position(is_damaged).filter(|_| str::from_utf8(&bytes).is_err()) {
            bail!("{name}: {}", armor::Error::NotUtf8 { line: index + 1 });
        }
        files.insert(code.replace('_', "-"), text);
    }
    Ok(files)
}

/// The built-in file of a language, as a template for a provider's own.
pub fn built_in_file(code: &str) -> Option<&'static str> {
    BUILT_IN_TEXTS
        .iter()
        .find(|(built_in_code, _)| built_in_code.eq_ignore_ascii_case(code))
        .map(|(_, text)| *text)
}
