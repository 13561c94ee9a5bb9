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
pub(super) const SOON: u64 = 30 * 86_400;

/// Checks a node's files.
pub(super) fn look(path: &Path, config: &Config, now: Timestamp) -> Vec<Finding> {
    let name = &config.name;
    let mut secrets = [&config.identity, &config.tls, &config.share].into_iter();
    if secrets.any(|file| credential::is(file) && !file.exists()) {
        let found = "the server's secrets are systemd credentials, which only root can read, and only while the \
            server is running";
        let advice = "start the server, and rerun this command as root";
        return vec![Finding::new(Severity::Note, "configuration", name, found, advice)];
    }
    let mut checks = vec![match preflight::validate(path) {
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
            Finding::new(Severity::Failure, "configuration", name, error.to_string(), advice)
        }
    }];
    checks.push(share(config));
    if let Some(end) = settings::read_credentials(&config.tls).ok().and_then(|tls| tls.not_after()) {
        checks.push(certificate("TLS certificate", name, end, now, "`fairpostctl cert renew`"));
    }
    checks
}

/// A node's advertised address: from the view, or from its card while it is not yet a member.
pub(super) fn advertised(path: &Path, config: &Config) -> Option<String> {
    let trust = settings::read_trust(&config.trust).ok();
    let member = trust.as_ref().and_then(|trust| trust.view().member_by_name(&config.name));
    let card = || node::read_card(&path.with_file_name(node::CARD)).ok();
    member.map(|(_, member)| member.clone()).or_else(card).map(|member| member.address)
}

/// The share, and the stores of a node that has used it.
fn share(config: &Config) -> Finding {
    let (what, name) = ("share", config.name.as_str());
    let ceremony = CeremonyFilePaths::new(config);
    if ceremony.is_due(config) {
        let advice = "start the servers, and run `fairpostctl key ceremony`. If this server was ever part of the \
            cluster, it has lost its data: replace the member";
        return Finding::new(
            Severity::Note,
            what,
            name,
            "this server has no data, and waits for a first key ceremony",
            advice,
        );
    }
    if joining::due(config).is_ok_and(|due| !due.is_nothing()) {
        let advice = "start the server, and apply the reconfiguration: `fairpostctl change apply`. If this server \
            has already taken part in the cluster, it has lost its data: replace the member";
        return Finding::new(
            Severity::Note,
            what,
            name,
            "the server is waiting for the reconfiguration that adds it",
            advice,
        );
    }
    if ceremony.is_without_share(config) {
        let found = "no key share: the key was generated without this server, or the file is lost";
        let advice = "the server answers requests but does not sign; if it had a share file, restore it";
        return Finding::new(Severity::Warning, what, name, found, advice);
    }
    let Ok(trust) = settings::own_trust(config) else {
        return Finding::new(
            Severity::Failure,
            what,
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
            return Finding::new(Severity::Failure, what, name, error.to_string(), advice);
        }
    };
    use fairpost_node::keys::{KeyShareAvailability, KeyShareProvider as _};
    if share.is_erased() {
        return Finding::ok(
            what,
            name,
            "the key share was erased, because its epoch has ended in a reconfiguration",
        );
    }
    // The log first: with it the node has lost more.
    let lost = [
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
    for (store, advice) in lost {
        let folder = config.data.join(store.name());
        if share.witness().is_some() && !folder.is_dir() {
            let found = format!("the server has run before, but {} is missing", folder.display());
            return Finding::new(Severity::Failure, what, name, found, advice);
        }
    }
    match (share.held(), &config.passphrase) {
        (KeyShareAvailability::Open, _) => Finding::new(
            Severity::Note,
            what,
            name,
            "the key share file is not encrypted",
            "`fairpostctl share close` encrypts it with a passphrase",
        ),
        // As above: it may be there when the node starts.
        (_, Some(file)) if file.exists() || credential::is(file) => {
            Finding::ok(what, name, "encrypted; unlocked at startup with the passphrase file")
        }
        (_, Some(file)) => Finding::new(
            Severity::Warning,
            what,
            name,
            format!("the key share is encrypted, but the passphrase file {} is missing", file.display()),
            "create the passphrase file, or unlock the key share after each start: `fairpostctl share open`",
        ),
        (_, None) => Finding::ok(what, name, "encrypted; must be unlocked manually after each start"),
    }
}

/// Checks a certificate's expiry. `renew` is the advice on how to renew it.
pub(super) fn certificate(
    what: &'static str,
    of: &str,
    end: Timestamp,
    now: Timestamp,
    renew: &str,
) -> Finding {
    if end <= now {
        return Finding::new(
            Severity::Failure,
            what,
            of,
            format!("expired at {end}"),
            format!("renew it: {renew}"),
        );
    }
    let days = (end.seconds() - now.seconds()) / 86_400;
    if end.seconds() - now.seconds() < SOON {
        return Finding::new(
            Severity::Warning,
            what,
            of,
            format!("expires in {days} days"),
            format!("renew it: {renew}"),
        );
    }
    Finding::ok(what, of, format!("expires in {days} days"))
}
