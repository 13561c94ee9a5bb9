//! A command's output: a table for people, or JSON for programs (stable and versioned).

use std::io::{self, ErrorKind, Write as _};

use clap::ValueEnum;
use serde::Serialize;

/// The value of `-o`, whose long name differs between the programs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    #[default]
    Table,
    Json,
}

impl Format {
    /// Prints `value` as JSON, or as formatted by `table`.
    pub fn print<T: Serialize>(self, value: &T, table: impl FnOnce(&T) -> String) -> io::Result<()> {
        print(&match self {
            Self::Table => table(value),
            Self::Json => json(value)?,
        })
    }
}

/// `value` as indented JSON, with a final line break.
pub fn json<T: Serialize>(value: &T) -> serde_json::Result<String> {
    Ok(serde_json::to_string_pretty(value)? + "\n")
}

/// Writes to standard output. A closed pipe, as with `head`, is not an error.
pub fn print(text: &str) -> io::Result<()> {
    match io::stdout().write_all(text.as_bytes()).and_then(|()| io::stdout().flush()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}
