//! Checks whether a server would start and sign with its current files.

use std::path::{Path, PathBuf};

use fairpost_node::config::{Config, credential};
use fairpost_node::key_ceremony::CeremonyFilePaths;
use fairpost_node::keys::{self, KeyShareAvailability, KeyShareFile, KeyShareProvider as _, read_passphrase};
use fairpost_node::reconfiguration::joining;

use crate::{local_servers, settings};

/// Why the server would not start or sign.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The server's files are unusable or inconsistent.
    #[error(transparent)]
    Settings(#[from] settings::Error),
    /// Its databases are missing.
    #[error(transparent)]
    Data(keys::Error),
    /// The server would start, but could not unlock its key share.
    #[error(
        "the passphrase in {path} does not unlock the key share, so the server could not sign: {problem}; correct the \
         file, or remove `passphrase` from the configuration and unlock the share after each start: `fairpostctl \
         share open`"
    )]
    Passphrase {
        /// The passphrase's file.
        path: PathBuf,
        problem: keys::Error,
    },
}

impl Error {
    /// The message, with the path of the configuration that the owner edits.
    pub fn with_path(&self, path: &Path) -> String {
        match self {
            Self::Settings(settings::Error::Config(_) | settings::Error::Retired { .. }) => self.to_string(),
            _ => format!("{}: {self}", path.display()),
        }
    }
}

/// Reads the configuration at `path` and every file that it names, for each epoch that the next start would run, oldest
/// first.
///
/// # Errors
///
/// If one would not start or sign.
pub fn validate_all(path: &Path) -> Result<Vec<Config>, Error> {
    local_servers::running(path)?.iter().map(|server| check(local_servers::load(path, server)?)).collect()
}

/// Checks that a node would start and sign with these settings.
pub(crate) fn check(config: Config) -> Result<Config, Error> {
    let config = settings::check(config)?;
    let ceremony = CeremonyFilePaths::new(&config);
    // There is no share to check if the server still waits to join or for its key ceremony, or was left without one.
    if !joining::due(&config).map_err(settings::Error::from)?.is_nothing()
        || ceremony.is_due(&config)
        || ceremony.is_without_share(&config)
    {
        return Ok(config);
    }
    let trust = settings::own_trust(&config)?;
    let share =
        KeyShareFile::open(&config.share, trust.view(), &config.name).map_err(settings::Error::from)?;
    keys::expect_data(&config, &share).map_err(Error::Data)?;
    if let (KeyShareAvailability::Locked, Some(file)) = (share.held(), &config.passphrase)
        // A systemd credential is visible only to root while the node runs, so its absence is no error.
        && (file.exists() || !credential::is(file))
    {
        let opened = read_passphrase(file).and_then(|passphrase| share.unlock(Some(&passphrase)));
        opened.map_err(|problem| Error::Passphrase { path: file.clone(), problem })?;
    }
    Ok(config)
}
