//! The output format: text for people, or JSON for programs (stable and versioned).

use clap::Args;
use fairpost_common::output::{self, Format};
use serde::Serialize;

/// The output format.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct OutputFormat {
    /// The output format. The JSON form is stable and versioned.
    #[arg(short = 'o', long = "output", value_enum, default_value_t)]
    format: Format,
}

impl OutputFormat {
    pub(super) const fn is_json(self) -> bool {
        matches!(self.format, Format::Json)
    }

    /// Prints `value` as JSON, or as formatted by `render_text`.
    pub(super) fn print<T: Serialize>(
        self,
        value: &T,
        render_text: impl FnOnce(&T) -> String,
    ) -> anyhow::Result<()> {
        Ok(self.format.print(value, render_text)?)
    }
}

/// Writes to standard output. A closed pipe, as with `head`, is not an error.
pub(super) fn print(text: &str) -> anyhow::Result<()> {
    Ok(output::print(text)?)
}
