//! Certificate expiry, and renewing and fetching a server's TLS certificate.
//!
//! Fairpost's servers, clients and tools check the identity that a TLS certificate is bound to, not its dates;
//! third-party clients check the dates. A CA for user certificates is no longer trusted once its certificate expires.

mod show;

use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;
use std::time::Duration;

use fairpost_api::tls::{Credentials, CredentialsError, Target, TargetError};
use fairpost_api::v1::ReloadTlsRequest;
use fairpost_node::config::Config;
use fairpost_node::keys::{self, write_private};
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::Timestamp;
use serde::Serialize;

use crate::cluster::admin_client;
use crate::key_share::with_local_address;
use crate::operator::{self, OperatorCredentials};
use crate::settings;
use crate::status::{StatusQuery, explain};

pub use show::{ShowError, ask, of_node};

/// Version of the JSON schema.
const VERSION: u32 = 1;

/// Why a certificate was not renewed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration, or a file that it names, cannot be used.
    #[error(transparent)]
    Settings(#[from] settings::Error),
    /// The identity key cannot be loaded.
    #[error(transparent)]
    Key(#[from] operator::Error),
    /// The node's address is invalid.
    #[error("the address of {name} is invalid: {source}")]
    Address { name: String, source: TargetError },
    /// The certificate cannot be generated.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// The certificate cannot be written.
    #[error(transparent)]
    File(#[from] keys::Error),
}

/// Serialised, the JSON form of `fairpostctl cert expiry`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ExpiryReport {
    /// Version of the JSON schema: 1.
    pub version: u32,
    /// The cluster's id.
    pub cluster: String,
    /// The certificates, sorted by the days left until they expire.
    pub certificates: Vec<Certificate>,
    /// Nodes that did not answer.
    pub unreached: Vec<String>,
}

/// The expiry of one certificate.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Certificate {
    /// "tls" for a node's certificate, "anchor" for that of a CA that issues user certificates.
    pub kind: &'static str,
    /// The node's name, or the CA's subject.
    pub of: String,
    /// When it expires.
    pub not_after: String,
    /// Seconds until it expires; negative if it has expired.
    pub left_seconds: i64,
    /// Whether it expires within the warning period.
    pub soon: bool,
}

impl Certificate {
    /// How many whole days are left.
    const fn days_left(&self) -> i64 {
        self.left_seconds / 86_400
    }
}

impl ExpiryReport {
    /// Collects the expiry times of the CAs' and nodes' certificates.
    pub fn new(view: &View, probes: &[StatusQuery], now: Timestamp, warning_period: Duration) -> Self {
        let certificate = |kind, subject: String, expires_at: Timestamp| {
            let distance = i64::try_from(expires_at.seconds().abs_diff(now.seconds())).unwrap_or(i64::MAX);
            let left_seconds = if expires_at >= now { distance } else { -distance };
            let expires_soon = left_seconds < i64::try_from(warning_period.as_secs()).unwrap_or(i64::MAX);
            Certificate {
                kind,
                of: subject,
                not_after: expires_at.to_string(),
                left_seconds,
                soon: expires_soon,
            }
        };
        let anchors = view.anchors().iter();
        let mut certificates: Vec<Certificate> = anchors
            .map(|anchor| certificate("anchor", anchor.subject().to_owned(), anchor.not_after()))
            .collect();
        let mut unreached = Vec::new();
        for probe in probes {
            match &probe.outcome {
                Ok(response) => {
                    let expires_at =
                        response.status.certificate_not_after_millis.and_then(Timestamp::from_millis);
                    certificates.extend(
                        expires_at.map(|expires_at| certificate("tls", probe.name.clone(), expires_at)),
                    );
                }
                Err(_) => unreached.push(probe.name.clone()),
            }
        }
        // The sort is stable, so within one day the CAs stay before the nodes.
        certificates.sort_by_key(|certificate| certificate.days_left());
        Self { version: VERSION, cluster: view.cluster().to_string(), certificates, unreached }
    }

    /// Whether any certificate expires soon or has expired.
    pub fn is_urgent(&self) -> bool {
        self.certificates.iter().any(|certificate| certificate.soon)
    }

    /// Formats the report as text.
    pub fn table(&self) -> String {
        let header = ["KIND", "OF", "UNTIL", "LEFT", ""].map(str::to_owned);
        let rows = self.certificates.iter().map(|certificate| {
            let days = certificate.days_left();
            let note = match (certificate.left_seconds < 0, certificate.soon) {
                (true, _) => "ended",
                (false, true) => "soon",
                (false, false) => "",
            };
            [
                certificate.kind.into(),
                certificate.of.clone(),
                certificate.not_after.clone(),
                format!("{days} days"),
                note.into(),
            ]
        });
        let mut text = crate::table::text(std::iter::once(header).chain(rows));
        for node in &self.unreached {
            text.push_str(&format!("{node} does not answer: its certificate was not checked\n"));
        }
        text
    }
}

/// The result of a renewal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenewedCertificate {
    /// When the new certificate expires, if known.
    pub not_after: Option<Timestamp>,
    /// Why the node has not loaded the new certificate yet, if it has not.
    pub not_shown: Option<String>,
}

/// Creates a new TLS key and certificate for the node with this configuration, and makes the node reload them if it is
/// running. The old ones need not exist.
///
/// # Errors
///
/// If the node's files are inconsistent or cannot be written.
pub async fn renew(config: &Path, now: Timestamp, timeout: Duration) -> Result<RenewedCertificate, Error> {
    // All of the server's epochs present the certificate in the same file.
    let servers = crate::local_servers::serving(config)?
        .iter()
        .map(|server| crate::local_servers::load(config, server))
        .collect::<Result<Vec<_>, _>>()?;
    let config = Config::load_from_outside(config).map_err(settings::Error::from)?;
    let trust = settings::own_trust(&config)?;
    let (member, identity) = settings::find_member_and_key(&config, trust.view().members(), &config.trust)?;
    let target: Target =
        member.address.parse().map_err(|source| Error::Address { name: config.name.clone(), source })?;
    let credentials = Credentials::generate(&identity, &[target.host().to_owned()], now)?;
    let was_missing = !config.tls.exists();
    write_private(&config.tls, &credentials.to_pem()?)?;
    if let Some((user, group)) = owner(&config).filter(|_| was_missing) {
        // If root has recreated the file, the server's user must still be able to read it.
        chown(&config.tls, Some(user), Some(group))
            .map_err(|source| keys::Error::Io { path: config.tls.clone(), source })?;
    }
    let operator = OperatorCredentials::open(&config.identity)?;
    let reload = async {
        for server in &servers {
            let mut client = admin_client(&operator, &with_local_address(server, member), timeout)?;
            client.reload_tls(ReloadTlsRequest {}).await.map_err(|status| explain(&status))?;
        }
        Ok(())
    };
    let reloaded = tokio::time::timeout(timeout, reload).await;
    let reloaded = reloaded.unwrap_or_else(|_| Err(format!("no answer within {timeout:?}")));
    Ok(RenewedCertificate { not_after: credentials.not_after(), not_shown: reloaded.err() })
}

/// The user and group that a node runs as, taken from its data directory or the nearest existing ancestor. The identity
/// key is no guide, because it may be a systemd credential owned by root.
fn owner(config: &Config) -> Option<(u32, u32)> {
    let metadata = config.data.ancestors().find_map(|folder| fs::metadata(folder).ok())?;
    Some((metadata.uid(), metadata.gid()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recreated_file_belongs_to_the_data_directorys_owner() {
        let folder = tempfile::tempdir().unwrap();
        let metadata = fs::metadata(folder.path()).unwrap();
        let mut expected = (metadata.uid(), metadata.gid());
        if expected.0 == 0 {
            expected = (1, 1);
            chown(folder.path(), Some(1), Some(1)).unwrap();
        }
        let config: Config = toml::from_str("name = 'n1'\nlisten = '127.0.0.1:1'").unwrap();
        // The identity file belongs to root, like a systemd credential.
        let config = Config { data: folder.path().to_owned(), identity: "/proc/version".into(), ..config };
        assert_eq!(owner(&config), Some(expected));
        // Before the first start there is no data.
        assert_eq!(owner(&Config { data: folder.path().join("data"), ..config }), Some(expected));
    }
}
