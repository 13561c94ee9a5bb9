//! Checks of a server's files.

use std::path::Path;

use fairpost_node::config::{Config, credential};
use fairpost_node::key_ceremony::CeremonyFilePaths;
use fairpost_node::keys::KeyShareFile;
use fairpost_node::reconfiguration::joining;
use fairpost_node::store::DatabaseKind;
use fairpost_proto::ids::Timestamp;

use super::{Finding, Severity};
use crate::{node, preflight, settings};

/// A certificate that expires within this many seconds (30 days) should be renewed.
pub(super) const EXPIRY_WARNING_SECONDS: u64 = 30 * 86_400;

/// Checks the files of one epoch's settings. `path` is the configuration that the owner edits.
pub(super) fn check_all(path: &Path, config: &Config, now: Timestamp) -> Vec<Finding> {
    let name = &config.name;
    let mut secrets = [&config.identity, &config.tls, &config.share].into_iter();
    if secrets.any(|file| credential::is(file) && !file.exists()) {
        let message = "the server's secrets are systemd credentials, which only root can read, and only while the \
            server is running";
        let advice = "start the server, and rerun this command as root";
        return vec![Finding::new(Severity::Note, "configuration", name, message, advice)];
    }
    let mut findings = vec![match preflight::check(config.clone()) {
        Ok(_) => Finding::ok(
            "configuration",
            name,
            format!("{} is consistent with the files it refers to", path.display()),
        ),
        Err(error) => {
            let advice = match &error {
                preflight::Error::Data(_) => "mount the data disk before starting the server",
                preflight::Error::Passphrase { .. } => {
                    "until its key share is unlocked, the server answers requests but does not sign"
                }
                preflight::Error::Settings(settings::Error::File(problem)) if problem.is_damage() => {
                    "restore this server's own share file; without it the server answers requests but does not sign"
                }
                _ => {
                    "restore the correct file (`fairpostctl cert renew` creates a new tls.pem); the server can't \
                     start until then"
                }
            };
            Finding::new(Severity::Failure, "configuration", name, error.with_path(path), advice)
        }
    }];
    findings.push(check_share(config));
    if let Some(expires_at) = settings::read_credentials(&config.tls).ok().and_then(|tls| tls.not_after()) {
        findings.push(check_certificate(
            "TLS certificate",
            name,
            expires_at,
            now,
            "`fairpostctl cert renew`",
        ));
    }
    findings
}

/// A node's advertised address: from the view, or from its card while it is not yet a member.
pub(super) fn advertised_address(path: &Path, config: &Config) -> Option<String> {
    let trust = settings::read_trust(&config.trust).ok();
    let member = trust.as_ref().and_then(|trust| trust.view().member_by_name(&config.name));
    let card = || node::read_card(&path.with_file_name(node::CARD)).ok();
    member.map(|(_, member)| member.clone()).or_else(card).map(|member| member.address)
}

/// Checks the key share, and that a server which has used it still has its databases.
fn check_share(config: &Config) -> Finding {
    let check_name = "share";
    let name = config.name.as_str();
    let ceremony = CeremonyFilePaths::new(config);
    // A server has no share yet while its key ceremony is due, or it still waits to join the cluster.
    if ceremony.is_due(config) {
        let advice = "start the servers, and run `fairpostctl key ceremony`. If this server was ever part of the \
            cluster, it has lost its data: replace the member";
        return Finding::new(
            Severity::Note,
            check_name,
            name,
            "this server has no data, and waits for a first key ceremony",
            advice,
        );
    }
    if joining::due(config).is_ok_and(|stage| !stage.is_nothing()) {
        let advice = "start the server, and apply the reconfiguration: `fairpostctl change apply`. If this server \
            has already taken part in the cluster, it has lost its data: replace the member";
        return Finding::new(
            Severity::Note,
            check_name,
            name,
            "the server is waiting for the reconfiguration that adds it",
            advice,
        );
    }
    if ceremony.is_without_share(config) {
        let message = "no key share: the key was generated without this server, or the file is lost";
        let advice = "the server answers requests but does not sign; if it had a share file, restore it";
        return Finding::new(Severity::Warning, check_name, name, message, advice);
    }
    let Ok(trust) = settings::own_trust(config) else {
        return Finding::new(
            Severity::Failure,
            check_name,
            name,
            "the key share can't be checked without a trust file",
            "install the trust file at the configured path",
        );
    };
    let share = match KeyShareFile::open(&config.share, trust.view(), name) {
        Ok(share) => share,
        Err(error) => {
            let advice =
                "restore this server's own current share file; never use another server's, or an old one";
            return Finding::new(Severity::Failure, check_name, name, error.to_string(), advice);
        }
    };
    use fairpost_node::keys::{KeyShareAvailability, KeyShareProvider as _};
    if share.is_erased() {
        return Finding::ok(
            check_name,
            name,
            "the key share was erased, because its epoch has ended in a reconfiguration",
        );
    }
    // The Raft log comes first, because its loss is more serious.
    let required_databases = [
        (
            DatabaseKind::Log,
            "do not start the server: it has lost its record of Raft election votes. If the latest copy of the \
             directory still exists, restore all of it; otherwise treat the server as lost",
        ),
        (
            DatabaseKind::Witness,
            "if the latest copy of the directory still exists, restore it before starting the server; otherwise the \
             key share is permanently disabled: the server answers requests but never signs again",
        ),
    ];
    for (store, advice) in required_databases {
        let folder = config.data.join(store.name());
        if share.witness().is_some() && !folder.is_dir() {
            let message = format!("the server has run before, but {} is missing", folder.display());
            return Finding::new(Severity::Failure, check_name, name, message, advice);
        }
    }
    match (share.held(), &config.passphrase) {
        (KeyShareAvailability::Open, _) => Finding::new(
            Severity::Note,
            check_name,
            name,
            "the key share file is not encrypted",
            "`fairpostctl share close` encrypts it with a passphrase",
        ),
        // A systemd credential exists only while the server runs, so it does not count as missing.
        (_, Some(file)) if file.exists() || credential::is(file) => {
            Finding::ok(check_name, name, "encrypted; unlocked at startup with the passphrase file")
        }
        (_, Some(file)) => Finding::new(
            Severity::Warning,
            check_name,
            name,
            format!("the key share is encrypted, but the passphrase file {} is missing", file.display()),
            "create the passphrase file, or unlock the key share after each start: `fairpostctl share open`",
        ),
        (_, None) => Finding::ok(check_name, name, "encrypted; must be unlocked manually after each start"),
    }
}

/// Checks a certificate's expiry.
pub(super) fn check_certificate(
    check_name: &'static str,
    subject: &str,
    expires_at: Timestamp,
    now: Timestamp,
    renewal_advice: &str,
) -> Finding {
    if expires_at <= now {
        return Finding::new(
            Severity::Failure,
            check_name,
            subject,
            format!("expired at {expires_at}"),
            format!("renew it: {renewal_advice}"),
        );
    }
    let days = (expires_at.seconds() - now.seconds()) / 86_400;
    if expires_at.seconds() - now.seconds() < EXPIRY_WARNING_SECONDS {
        return Finding::new(
            Severity::Warning,
            check_name,
            subject,
            format!("expires in {days} days"),
            format!("renew it: {renewal_advice}"),
        );
    }
    Finding::ok(check_name, subject, format!("expires in {days} days"))
}
