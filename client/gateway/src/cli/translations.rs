//! `fairpost-gateway texts`.

use anyhow::Context as _;
use clap::Args;
use fairpost::delivery_certificate::Language;
use fairpost_gateway::common::i18n::built_in_file;

use super::Exit;
use super::output::print;

/// Print the built-in texts of mails, pages and certificates, to override or translate them.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway texts en > texts/nl.ftl")]
pub(super) struct PrintTranslations {
    /// The language: en, de, es, fr or it.
    #[arg(default_value = "en")]
    language: String,
}

impl PrintTranslations {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let translation = built_in_file(&self.language).zip(Language::from_code(&self.language));
        let (gateway_texts, certificate_language) = translation.with_context(|| {
            format!(
                "there is no built-in translation for the language {:?}: start a new one from English (en)",
                self.language
            )
        })?;
        print(&format!("{gateway_texts}\n{}", certificate_language.source()))?;
        Ok(Exit::Done)
    }
}
