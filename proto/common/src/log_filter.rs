//! Reads log filters so that none hides errors by accident.
//!
//! # Specification
//!
//! `tracing` takes a word that is no level for a module, and logs nothing of the modules that a filter does not name.
//! Here those modules log their errors, unless the filter has a level of its own, such as `off`. Syslog's names of
//! levels are understood too. No filter is refused that `tracing` accepts.

use tracing::level_filters::LevelFilter;

/// The filter in the form that `tracing` needs.
pub fn normalize(filter: &str) -> String {
    // Of two levels for all modules, the later one applies.
    std::iter::once("error").chain(directives(filter)).collect::<Vec<_>>().join(",")
}

/// A message for the operator if the filter has no level, but a word that may have been meant as one.
pub fn unknown_level(filter: &str) -> Option<String> {
    if directives(filter).any(|directive| directive.parse::<LevelFilter>().is_ok()) {
        return None;
    }
    let word =
        directives(filter).find(|word| !word.contains(['=', ':', '[']) && !word.starts_with("fairpost"))?;
    Some(format!(
        "{word:?} in the log filter is not a level, and is taken for a module, so all other modules log only errors; \
         the levels are off, error, warn, info, debug and trace"
    ))
}

fn directives(filter: &str) -> impl Iterator<Item = &str> {
    let directives = filter.split(',').map(str::trim).filter(|directive| !directive.is_empty());
    directives.map(|directive| match directive.to_ascii_lowercase().as_str() {
        "emerg" | "alert" | "crit" | "err" => "error",
        "warning" => "warn",
        "notice" => "info",
        _ => directive,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_off_hides_errors() {
        for (filter, expected) in [
            ("warning", "error,warn"),
            ("verbose", "error,verbose"),
            ("fairpost_gateway::storage=debug", "error,fairpost_gateway::storage=debug"),
            ("off", "error,off"),
        ] {
            assert_eq!(normalize(filter), expected);
        }
    }

    #[test]
    fn only_a_doubtful_word_is_reported() {
        for filter in ["verbose", "inof,h2=off", "none"] {
            assert!(unknown_level(filter).is_some(), "{filter}");
        }
        for filter in
            ["", "WARN", "Warning", " info ", "off,h2", "3", "fairpost_node", "h2=debug", "h2::codec"]
        {
            assert_eq!(unknown_level(filter), None, "{filter}");
        }
    }
}
