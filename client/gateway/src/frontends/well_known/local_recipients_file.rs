//! The customers' mailboxes, from a file that the provider's mail servers use.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;
use std::{fs, io};

use anyhow::Context as _;
use fairpost::Address;
use fairpost_proto::armor;

/// The addresses in a file. It is read again when it has changed.
pub(super) struct LocalRecipients {
    path: PathBuf,
    cache: Mutex<Option<CachedFile>>,
}

struct CachedFile {
    modified_at: SystemTime,
    length: u64,
    /// In lower case.
    addresses: Arc<HashSet<String>>,
}

impl LocalRecipients {
    pub(super) fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), cache: Mutex::default() }
    }

    /// Whether there is a mailbox of this address.
    pub(super) fn contains(&self, address: &Address) -> anyhow::Result<bool> {
        let addresses = self.addresses().with_context(|| self.path.display().to_string())?;
        Ok(addresses.contains(&address.as_str().to_ascii_lowercase()))
    }

    fn addresses(&self) -> io::Result<Arc<HashSet<String>>> {
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let metadata = fs::metadata(&self.path)?;
        let (modified_at, length) = (metadata.modified()?, metadata.len());
        if let Some(cached) =
            cache.as_ref().filter(|cached| cached.modified_at == modified_at && cached.length == length)
        {
            return Ok(Arc::clone(&cached.addresses));
        }
        // The file may have passwords.
        let addresses = Arc::new(parse(&armor::secret_text(&fs::read(&self.path)?)));
        *cache = Some(CachedFile { modified_at, length, addresses: Arc::clone(&addresses) });
        Ok(addresses)
    }
}

/// The first field of each line, which is the address in Postfix's maps, Dovecot's `passwd-file` and plain lists.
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
        let has = |address| mailboxes.contains(&Address::parse(address).unwrap()).unwrap();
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
        assert!(mailboxes.contains(&Address::parse("anna@example.org").unwrap()).is_err());
    }
}
