//! What all programs must tolerate in a container: a new volume's own files, and Kubernetes' Service variables.

use std::path::Path;
use std::{env, fs, io};

/// What file systems keep in the root of an otherwise empty volume.
const EMPTY_VOLUME_ENTRIES: [&str; 3] = ["lost+found", ".snapshot", ".zfs"];

/// The name of the first entry in this directory, ignoring those that a new volume has; `None` if there is no other.
///
/// # Errors
///
/// If it can't be read.
pub fn first_entry(directory: &Path) -> io::Result<Option<String>> {
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if !EMPTY_VOLUME_ENTRIES.contains(&name.as_str()) {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// Whether Kubernetes sets a variable of this name for a Service: `X_SERVICE_HOST`, `X_SERVICE_PORT[_NAME]`, `X_PORT`,
/// `X_PORT_80_TCP[_ADDR]`. The part for `X` may be cut off.
pub fn is_service_link(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let words: Vec<&str> = name.split('_').collect();
    let is_port = |words: &[&str]| matches!(words, ["PORT", _, "TCP" | "UDP" | "SCTP"]);
    // `__` separates table and key in Fairpost's own settings, so an unknown name with it is a typo.
    !name.contains("__")
        && (matches!(words.as_slice(), [.., "PORT"] | [.., "SERVICE", "HOST"])
            || words.windows(2).any(|pair| pair == ["SERVICE", "PORT"])
            || words.windows(3).any(is_port))
}

/// The environment variables that begin with `prefix` and that Kubernetes [sets for a Service](is_service_link).
pub fn service_links(prefix: &str) -> Vec<String> {
    let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    names.filter(|name| name.strip_prefix(prefix).is_some_and(is_service_link)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_links_are_distinguished_from_typos() {
        let links = "PORT SERVICE_HOST SERVICE_PORT SERVICE_PORT_GRPC PORT_7401_TCP PORT_7401_TCP_ADDR";
        for link in links.split(' ') {
            assert!(is_service_link(link) && is_service_link(&format!("n1_{link}")), "{link}");
        }
        for other in ["NAME", "LISTEN", "LISTN", "METRICS_LISTEN", "LIMITS__BATCH", "RELAY__PORT", "PORTS"] {
            assert!(!is_service_link(other), "{other}");
        }
    }
}
