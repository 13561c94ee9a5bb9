//! The files of a configuration, which are kept so that a wrong setting can be named with its line.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use fairpost_proto::armor;
use toml_edit::{Document, Item};

use super::{Config, Error};
use crate::model::retention::Setting;

const MAX_FILE_BYTES: u64 = 64 * 1024;

#[derive(Clone, Debug, Default)]
pub struct Sources {
    pub(super) main_file: ConfigFile,
    /// By domain.
    pub(super) customer_files: BTreeMap<String, ConfigFile>,
    /// The retention settings that the file or the environment has.
    pub(super) explicit_settings: Vec<Setting>,
}

#[derive(Clone, Default)]
pub(super) struct ConfigFile {
    pub(super) path: PathBuf,
    pub(super) text: String,
}

impl fmt::Debug for ConfigFile {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.fmt(formatter)
    }
}

impl ConfigFile {
    pub(super) fn read(path: &Path) -> Result<Self, Error> {
        let mut bytes = Vec::new();
        let path = path.to_owned();
        match std::fs::File::open(&path)
            .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes))
        {
            Err(source) => Err(Error::Io { path, source }),
            Ok(size) if size as u64 > MAX_FILE_BYTES => {
                let problem = format!(
                    "the file is too large, the limit is {MAX_FILE_BYTES} bytes; with `customer_directory`, each \
                     customer has a file of its own"
                );
                Err(Error::Conflict { path, problem })
            }
            Ok(_) => match armor::checked_text(&bytes) {
                Ok(text) => Ok(Self { path, text }),
                Err(error) => Err(Error::Conflict { path, problem: error.to_string() }),
            },
        }
    }

    /// The error for a problem at or below these keys.
    pub(super) fn error(&self, keys: &[&str], problem: &str) -> Error {
        let line = self.line_number(keys, problem).map_or(String::new(), |line| format!("line {line}: "));
        Error::Conflict { path: self.path.clone(), problem: format!("{line}{problem}") }
    }

    /// The line of the first key or value below `keys` that the message `problem` mentions, or else the line of `keys`.
    fn line_number(&self, keys: &[&str], problem: &str) -> Option<usize> {
        let document = Document::parse(self.text.as_str()).ok()?;
        let (mut item, mut span) = (document.as_item(), None);
        for key in keys {
            let find_by_name =
                || item.as_table_like()?.iter().find(|(name, _)| name.eq_ignore_ascii_case(key));
            item = find_by_name().map(|(_, item)| item).or_else(|| item.get(key.parse::<usize>().ok()?))?;
            span = item.span().or(span);
        }
        let offset = first_mention(item, problem).map(|(_, offset)| offset).or(span.map(|span| span.start))?;
        Some(self.text.get(..offset)?.matches('\n').count() + 1)
    }
}

/// Finds the value below `item` that the message `problem` mentions first, by its key or in quotes. Returns the offsets
/// in the message and in the file.
fn first_mention(item: &Item, problem: &str) -> Option<(usize, usize)> {
    let is_word_char = |char: char| char.is_alphanumeric() || char == '_';
    let find_word = |name: &str| {
        problem.match_indices(name).map(|(offset, _)| offset).find(|offset| {
            !problem.split_at(*offset).0.ends_with(is_word_char)
                && !problem.split_at(offset + name.len()).1.starts_with(is_word_char)
        })
    };
    if let Some(values) = item.as_array() {
        let find_quoted =
            |value: &toml_edit::Value| problem.find(&format!("{:?}", value.as_str()?)).zip(value.span());
        return values.iter().filter_map(find_quoted).map(|(offset, span)| (offset, span.start)).min();
    }
    let children = item.as_table_like()?.iter().filter_map(|(name, child)| {
        first_mention(child, problem).or_else(|| Some((find_word(name)?, child.span()?.start)))
    });
    children.min()
}

impl Config {
    /// The error for a problem in the table with these keys of `gateway.toml`, or in the customer's file that stands
    /// for that table.
    pub(crate) fn setting_error(&self, keys: &[&str], problem: impl fmt::Display) -> Error {
        let problem = format!("{problem:#}");
        let (domain, customer_file_keys): (&str, &[&str]) = match keys {
            ["domains" | "customers", domain] => (domain, &[]),
            ["portal", "domains", domain] => (domain, &["portal"]),
            _ => ("", &[]),
        };
        match (self.sources.customer_files.get(domain), keys) {
            (Some(source), _) => source.error(customer_file_keys, &problem),
            (None, ["customers", _]) => self.sources.main_file.error(&["customers"], &problem),
            (None, ["provider"] | ["domains", _]) => {
                self.sources.main_file.error(keys, &format!("{problem} (in [{}])", keys.join(".")))
            }
            (None, _) => self.sources.main_file.error(keys, &problem),
        }
    }

    /// The path of the main configuration file.
    pub(crate) fn path(&self) -> &Path {
        &self.sources.main_file.path
    }
}
