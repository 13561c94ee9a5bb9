//! Recognizes the secret files that can't be made again.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use fairpost_common::secret_files::MAX_SECRET_BYTES;
use fairpost_proto::armor;
use zeroize::Zeroizing;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Secret {
    Identity,
    PrivateKey,
    Opening,
}

impl Secret {
    pub(crate) fn of(content: impl Read) -> io::Result<Option<Self>> {
        let mut head = Zeroizing::new(Vec::with_capacity(MAX_SECRET_BYTES as usize + 1));
        content.take(MAX_SECRET_BYTES).read_to_end(&mut head)?;
        Ok(Self::of_head(&head))
    }

    /// Detects a secret from a file's first bytes. A mail does not count, even if it quotes a key.
    pub(crate) fn of_head(head: &[u8]) -> Option<Self> {
        if head.starts_with(super::OPENING_MAGIC) {
            return Some(Self::Opening);
        } else if is_der_key(head) {
            return Some(Self::PrivateKey);
        }
        let text = armor::secret_text(head);
        let secret = if text.contains("-----BEGIN FAIRPOST SEALING KEY-----") {
            Self::Identity
        } else if text.lines().any(begins_key) {
            Self::PrivateKey
        } else {
            return None;
        };
        (!has_mail_header(&text)).then_some(secret)
    }

    const fn description(self) -> &'static str {
        match self {
            Self::Identity => "an identity with its private keys",
            Self::PrivateKey => "a private key",
            Self::Opening => "the opening of a mail",
        }
    }

    pub(crate) fn overwrite_error(self) -> io::Error {
        let message = format!(
            "refusing to overwrite {}, which can't be made again: choose another file name",
            self.description()
        );
        io::Error::new(io::ErrorKind::AlreadyExists, message)
    }
}

/// Opens the regular file at `path`, if there is one. Reading a pipe would block, or take another reader's bytes.
pub(crate) fn existing_file(path: &Path) -> io::Result<Option<File>> {
    let explain = |error: io::Error| {
        let message = format!(
            "{error}: a file is read before it is overwritten, in case it has a key or an opening. Choose another \
             file name, or remove the file"
        );
        io::Error::new(error.kind(), message)
    };
    match fs::metadata(path) {
        Ok(metadata) => {
            (metadata.is_file() && metadata.len() > 0).then(|| File::open(path).map_err(explain)).transpose()
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Fails if the file at `path` is a secret, other than of the kind `except`.
pub(crate) fn check_no_secret(path: &Path, except: Option<Secret>) -> io::Result<()> {
    let found = existing_file(path)?.map(Secret::of).transpose()?.flatten();
    found.filter(|_| found != except).map_or(Ok(()), |secret| Err(secret.overwrite_error()))
}

fn has_mail_header(text: &str) -> bool {
    const FIELDS: [&str; 6] = ["from", "to", "subject", "message-id", "mime-version", "content-type"];
    let header = text.trim_start().lines().take_while(|line| !line.is_empty() && !begins_key(line));
    header
        .filter_map(|line| line.split_once(':'))
        .any(|(name, _)| FIELDS.iter().any(|field| name.eq_ignore_ascii_case(field)))
}

/// Whether a line begins a private key: in PEM, for age, or a server's key share or its backup.
fn begins_key(line: &str) -> bool {
    let line = line.trim_start();
    match line.strip_prefix("-----BEGIN ") {
        Some(label) => ["PRIVATE KEY", "FAIRPOST SHARE COPY", "FAIRPOST KEY PART"]
            .iter()
            .any(|kind| label.contains(kind)),
        None => {
            let share = line.trim_start_matches("encrypted_").strip_prefix("share = \"");
            line.starts_with("AGE-SECRET-KEY-")
                || share.is_some_and(|value| value.bytes().take_while(u8::is_ascii_hexdigit).count() >= 64)
        }
    }
}

/// PKCS #1, #8, #12 and SEC 1 are sequences that begin with a small version number, unlike certificates, requests and
/// CMS. Encrypted PKCS #8 begins with an algorithm of PKCS #5.
fn is_der_key(head: &[u8]) -> bool {
    const PKCS5: &[u8] = b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x05";
    sequence_content(head).is_some_and(|fields| {
        matches!(fields, [0x02, 1, 0 | 1 | 3, 0x02 | 0x04 | 0x30, ..])
            || sequence_content(fields).is_some_and(|algorithm| algorithm.starts_with(PKCS5))
    })
}

/// What follows a sequence's tag and length. PKCS #12 may be BER, with an indefinite length.
fn sequence_content(bytes: &[u8]) -> Option<&[u8]> {
    let [0x30, length, rest @ ..] = bytes else { return None };
    rest.get(usize::from(length.saturating_sub(0x80))..)
}
