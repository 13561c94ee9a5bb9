//! The node's TLS key and certificate, which can be changed while it runs.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use ed25519_dalek::VerifyingKey;
use fairpost_api::tls::Credentials;
use fairpost_proto::ids::Timestamp;
use fairpost_proto::tls_key_binding;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, info};

use crate::config::Config;
use crate::keys;

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error(transparent)]
    File(#[from] keys::Error),
    #[error("the TLS key {path}: {problem}")]
    Key { path: PathBuf, problem: String },
    #[error("the TLS key in {path} is not bound to the identity of {name}: {source}; restore the right file")]
    Binding { path: PathBuf, name: String, source: tls_key_binding::Error },
}

/// The TLS file, and the credentials last loaded from it. Clones share state.
#[derive(Clone)]
pub(crate) struct TlsFile(Arc<Inner>);

struct Inner {
    path: PathBuf,
    name: String,
    identity: VerifyingKey,
    /// The credentials that this node presents as a TLS server and client.
    credentials: Credentials,
    not_after: ArcSwap<Option<Timestamp>>,
}

impl TlsFile {
    /// `credentials` were already loaded from the configured file.
    pub(crate) fn new(config: &Config, identity: VerifyingKey, credentials: Credentials) -> Self {
        let not_after = ArcSwap::from_pointee(credentials.not_after());
        Self(Arc::new(Inner {
            path: config.tls.clone(),
            name: config.name.clone(),
            identity,
            credentials,
            not_after,
        }))
    }

    pub(crate) fn not_after(&self) -> Option<Timestamp> {
        **self.0.not_after.load()
    }

    /// Reloads the file, and returns the certificate's expiry. New connections in both directions use the new
    /// credentials; open ones are unaffected. Nothing changes if the file is unreadable or bound to another identity.
    pub(crate) fn reload(&self) -> Result<Option<Timestamp>, TlsError> {
        let credentials = load_credentials(&self.0.path, &self.0.name, &self.0.identity)?;
        let not_after = credentials.not_after();
        self.0.credentials.replace(&credentials);
        self.0.not_after.store(Arc::new(not_after));
        info!(?not_after, "reloaded the TLS certificate for new connections");
        Ok(not_after)
    }

    pub(crate) async fn reload_on_hangup(self) {
        let Ok(mut hangup) = signal(SignalKind::hangup()) else { return };
        while hangup.recv().await.is_some() {
            if let Err(problem) = self.reload() {
                error!(%problem, "failed to reload the TLS certificate; keeping the current one");
            }
        }
    }
}

/// Loads the TLS key, which must be bound to `identity`. Otherwise the node would run, but no member would talk to it.
pub(crate) fn load_credentials(
    path: &Path,
    name: &str,
    identity: &VerifyingKey,
) -> Result<Credentials, TlsError> {
    let pem = keys::read_private_pem(path)?;
    let credentials = Credentials::from_pem(&pem)
        .map_err(|error| TlsError::Key { path: path.to_owned(), problem: error.to_string() })?;
    let binding_check = credentials.certificate().speaks_for(identity);
    binding_check.map_err(|source| TlsError::Binding {
        path: path.to_owned(),
        name: name.to_owned(),
        source,
    })?;
    Ok(credentials)
}
