//! The customers' mailboxes, from a file that the provider's mail servers use.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;
use std::{fs, io};

use anyhow::Context as _;
use fairpost::{Address, armor};

/// The addresses in a file. It is read again when it has changed.
pub(super) struct LocalRecipients {
    path: PathBuf,
    read: Mutex<Option<Reading>>,
}

struct Reading {
    changed: SystemTime,
    length: u64,
    /// In small letters.
    addresses: Arc<HashSet<String>>,
}

impl LocalRecipients {
    pub(super) fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), read: Mutex::default() }
    }

    /// Whether there is a mailbox of this address.
    pub(super) fn contain(&self, address: &Address) -> anyhow::Result<bool> {
        let addresses = self.addresses().with_context(|| self.path.display().to_string())?;
        Ok(addresses.contains(&address.as_str().to_ascii_lowercase()))
    }

    fn addresses(&self) -> io::Result<Arc<HashSet<String>>> {
        let mut read = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        let found = fs::metadata(&self.path)?;
        let (changed, length) = (found.modified()?, found.len());
        if let Some(reading) = read.as_ref().filter(|read| read.changed == changed && read.length == length) {
            return Ok(Arc::clone(&reading.addresses));
        }
        let addresses = Arc::new(parse(&armor::text(&fs::read(&self.path)?)));
        *read = Some(Reading { changed, length, addresses: Arc::clone(&addresses) });
        Ok(addresses)
    }
}

/// What stands first in each line: so Postfix's maps have it, Dovecot's `passwd-file`, and plain lists.
fn parse(text: &str) -> HashSet<String> {
    let lines = text.lines().filter(|line| !line.starts_with(['#', ' ', '\t']));
    let first = lines.filter_map(|line| line.split([' ', '\t', ':', ',']).next());
    first.filter(|word| word.contains('@')).map(str::to_ascii_lowercase).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mailboxes_are_read_from_servers_files() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mailboxes = LocalRecipients::new(file.path());
        let has = |address| mailboxes.contain(&Address::parse(address).unwrap()).unwrap();
        for line in [
            "Anna@example.org example.org/anna/",
            "anna@example.org\tOK",
            "anna@example.org:{PLAIN}secret:1000::",
            "anna@example.org",
        ] {
            fs::write(
                file.path(),
                format!("# all@example.org\r\n{line}\r\n  carol@example.org\r\n@example.org x\r\n"),
            )
            .unwrap();
            assert!(has("anna@example.org") && has("ANNA@example.org"), "{line}");
            assert!(
                !has("all@example.org") && !has("carol@example.org") && !has("ben@example.org"),
                "{line}"
            );
        }
        drop(file);
        assert!(mailboxes.contain(&Address::parse("anna@example.org").unwrap()).is_err());
    }
}
