//! Log lines and filters name a module by its public path, such as `fairpost_gateway::queue`, without its directory.

use std::io::{self, Write};

use fairpost_api::log_filter;

const CRATE_PREFIX: &str = "fairpost_gateway::";
const SOURCE_DIRECTORIES: [&str; 6] =
    ["admin::", "common::", "delivery::", "frontends::", "services::", "storage::"];

/// Normalizes a filter, and adds the real paths of the modules that it names.
pub(super) fn filter_with_full_module_paths(filter: &str) -> String {
    let modules = filter.split(',').filter_map(|directive| directive.trim().strip_prefix(CRATE_PREFIX));
    let extra_directives = modules
        .flat_map(|module| SOURCE_DIRECTORIES.map(|directory| format!(",{CRATE_PREFIX}{directory}{module}")));
    std::iter::once(log_filter::normalize(filter)).chain(extra_directives).collect()
}

/// Takes the directory out of a log line's target. Each write is a whole line.
pub(super) struct ShortTargetWriter<W>(pub(super) W);

impl<W: Write> Write for ShortTargetWriter<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let shortened = std::str::from_utf8(line).ok().and_then(shorten_log_target);
        self.0.write_all(shortened.as_deref().map_or(line, str::as_bytes))?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Removes the source directory, such as `admin::`, from the module path in a log line.
fn shorten_log_target(line: &str) -> Option<String> {
    // The target follows the message in JSON, and precedes it in text.
    let (before, path) =
        if line.starts_with('{') { line.rsplit_once(CRATE_PREFIX) } else { line.split_once(CRATE_PREFIX) }?;
    let rest = SOURCE_DIRECTORIES.iter().find_map(|directory| path.strip_prefix(*directory))?;
    Some([before, CRATE_PREFIX, rest].concat())
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn logs_and_filters_have_no_directory() {
        const STORE: &str = "fairpost_gateway::storage::store";
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = || {
            tracing_subscriber::fmt()
                .with_env_filter(filter_with_full_module_paths("warn,fairpost_gateway::store=debug"))
                .with_writer(Mutex::new(ShortTargetWriter(file.as_file().try_clone().unwrap())))
                .with_ansi(false)
        };
        let events = || {
            tracing::debug!(target: STORE, "{STORE}");
            tracing::debug!(target: "fairpost_gateway::storage::files", "filtered");
        };
        tracing::subscriber::with_default(log().finish(), events);
        tracing::subscriber::with_default(log().json().finish(), events);
        let written = std::fs::read_to_string(file.path()).unwrap();
        let (text, json) = written.split_once('\n').unwrap();
        assert!(text.ends_with(&format!(" fairpost_gateway::store: {STORE}")), "{text}");
        let json: serde_json::Value = serde_json::from_str(json).unwrap();
        assert_eq!(json["target"], "fairpost_gateway::store");
        assert_eq!(json["fields"]["message"], STORE);
    }

    #[test]
    fn only_off_hides_errors() {
        for (filter, expected_lines) in
            [("warning", 2), ("verbose", 1), ("fairpost_gateway::store=debug", 1), ("off", 0)]
        {
            let file = tempfile::NamedTempFile::new().unwrap();
            let log = tracing_subscriber::fmt()
                .with_env_filter(filter_with_full_module_paths(filter))
                .with_writer(Mutex::new(file.as_file().try_clone().unwrap()));
            tracing::subscriber::with_default(log.finish(), || {
                tracing::error!("the database is unreachable");
                tracing::warn!("the relay is slow");
            });
            assert_eq!(
                std::fs::read_to_string(file.path()).unwrap().lines().count(),
                expected_lines,
                "{filter}"
            );
        }
    }

    #[test]
    fn every_directory_is_listed() {
        let private = include_str!("../lib.rs").lines().filter_map(|line| line.strip_prefix("mod "));
        let directories: Vec<_> =
            private.filter(|name| *name != "testing;").map(|name| name.replace(';', "::")).collect();
        assert_eq!(directories, SOURCE_DIRECTORIES);
    }
}
