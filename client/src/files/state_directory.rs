//! The user's state directory (XDG Base Directory Specification), which the command and the Python package share.
//!
//! Its subdirectory `sent` has what a sender can't make again, for each mail whose opening she did not put elsewhere:
//!
//! | file | content |
//! |---|---|
//! | `EXCHANGE.opening` | the opening, which proves the letter whatever the outcome |
//! | `EXCHANGE.header` | the sealed mail's header, which fetches the proof after a pipe or `>` has taken the only copy |
//!
//! They are not beside the sealed mail, because a script that sends a directory would disclose the letter. Nothing
//! deletes them once their mail may have left. The tests are in `client/tests/promises/command/stored_evidence.rs`.

use std::env;
use std::fs::DirBuilder;
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use fairpost_common::directories::sync_directory;
use fairpost_proto::ids::ExchangeId;

use super::secret_file::{Error, OutputPath};

const SENT_DIRECTORY: &str = "sent";

/// `$XDG_STATE_HOME/fairpost`, or else `~/.local/state/fairpost`. It need not exist.
pub fn path() -> Option<PathBuf> {
    let configured = env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let default = || Some(env::home_dir().filter(|home| home.is_absolute())?.join(".local/state"));
    Some(configured.or_else(default)?.join("fairpost"))
}

/// The files of one sent mail.
#[derive(Debug)]
pub struct SentMail {
    /// `EXCHANGE.opening`.
    pub opening: PathBuf,
    /// `EXCHANGE.header`.
    pub header: PathBuf,
}

impl SentMail {
    /// Stores a mail's opening and header durably, in new files of mode 0600.
    ///
    /// # Errors
    ///
    /// If the user has no state directory, or it can't be written.
    pub fn store(exchange: ExchangeId, mut opening: impl Read, mut header: &[u8]) -> Result<Self, Error> {
        let directory = path().map(|path| path.join(SENT_DIRECTORY)).ok_or_else(|| Error::Io {
            path: "~/.local/state".into(),
            source: io::Error::new(io::ErrorKind::NotFound, "this user has no home directory"),
        })?;
        let directory_error = |source| Error::Io { path: directory.clone(), source };
        DirBuilder::new().recursive(true).mode(0o700).create(&directory).map_err(directory_error)?;
        let file = |extension| directory.join(format!("{exchange}.{extension}"));
        let files = Self { opening: file("opening"), header: file("header") };
        OutputPath::find_new(&files.opening)?
            .write(|file| super::spool::copy(&mut opening, file).map(drop))?;
        OutputPath::find_new(&files.header)?.write(|file| io::copy(&mut header, file).map(drop))?;
        // The mail leaves next, so a power cut must not lose the new names.
        sync_directory(&directory).map_err(directory_error)?;
        Ok(files)
    }
}

/// The stored opening of this mail.
pub fn find_opening(exchange: ExchangeId) -> Option<PathBuf> {
    find(exchange, "opening")
}

/// The stored header of this mail.
pub fn find_header(exchange: ExchangeId) -> Option<PathBuf> {
    find(exchange, "header")
}

fn find(exchange: ExchangeId, extension: &str) -> Option<PathBuf> {
    Some(path()?.join(SENT_DIRECTORY).join(format!("{exchange}.{extension}"))).filter(|path| path.is_file())
}
