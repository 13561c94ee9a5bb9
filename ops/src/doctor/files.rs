//! A node's files.

use std::path::Path;

use fairpost_node::ceremony::Paths;
use fairpost_node::config::{Config, credential};
use fairpost_node::epochs::joining;
use fairpost_node::keys::ShareFile;
use fairpost_node::store::Store;
use fairpost_proto::ids::Timestamp;

use super::{Check, Level};
use crate::{node, settings, startup};

/// A certificate that ends within so many seconds should be renewed: 30 days.
pub(super) const SOON: u64 = 30 * 86_400;

/// Looks at the files of a node.
pub(super) fn look(path: &Path, config: &Config, now: Timestamp) -> Vec<Check> {
    let name = &config.name;
    let mut secrets = [&config.identity, &config.tls, &config.share].into_iter();
    if secrets.any(|file| credential::is(file) && !file.exists()) {
        let found = "its secrets are credentials, which only root finds, and only while it runs";
        let advice = "start it, and look again as root";
        return vec![Check::bad(Level::Note, "configuration", name, found, advice)];
    }
    let mut checks = vec![match startup::validate(path) {
        Ok(_) => Check::ok("configuration", name, format!("{} and its files go together", path.display())),
        Err(error) => {
            let advice = match &error {
                startup::Error::Data(_) => "mount its disk before the node is started",
                startup::Error::Passphrase { .. } => "until then the node serves, and signs nothing",
                startup::Error::Settings(settings::Error::File(problem)) if problem.is_damage() => {
                    "put the node's own share file back; without it the node serves, and signs nothing"
                }
                _ => {
                    "put the right file there (`fairpostctl cert renew` makes a new tls.pem); the node does not start like this"
                }
            };
            Check::bad(Level::Failure, "configuration", name, error.to_string(), advice)
        }
    }];
    checks.push(share(config));
    if let Some(end) = settings::read_credentials(&config.tls).ok().and_then(|tls| tls.not_after()) {
        checks.push(certificate("TLS certificate", name, end, now, "`fairpostctl cert renew`"));
    }
    checks
}

/// The address that others have of a node: from the view, or from its card as long as it is in none.
pub(super) fn advertised(path: &Path, config: &Config) -> Option<String> {
    let trust = settings::read_trust(&config.trust).ok();
    let member = trust.as_ref().and_then(|trust| trust.view().member_by_name(&config.name));
    let card = || node::read_card(&path.with_file_name(node::CARD)).ok();
    member.map(|(_, member)| member.clone()).or_else(card).map(|member| member.address)
}

/// The share, and the stores of a node that has used it.
fn share(config: &Config) -> Check {
    let (what, name) = ("share", config.name.as_str());
    let ceremony = Paths::new(config);
    if ceremony.is_due(config) {
        let advice = "start the nodes, and let the ceremony begin: `fairpostctl key ceremony`. If this node was ever part of the \
                      cluster, do not start it: treat it as lost";
        return Check::bad(Level::Note, what, name, "the key ceremony is yet to come", advice);
    }
    if joining::due(config).is_ok_and(|due| !due.is_nothing()) {
        let advice = "start the node, and apply the change: `fairpostctl change apply`";
        return Check::bad(Level::Note, what, name, "it waits for the change by which it joins", advice);
    }
    if ceremony.is_without_share(config) {
        let found = "there is none: the key was made without this node, or the file is lost";
        let advice = "the node serves without it, and signs nothing; if there was one, put its file back";
        return Check::bad(Level::Warning, what, name, found, advice);
    }
    let Ok(trust) = settings::own_trust(config) else {
        return Check::bad(
            Level::Failure,
            what,
            name,
            "without a trust file it can't be looked at",
            "put the trust file there",
        );
    };
    let share = match ShareFile::open(&config.share, trust.view(), name) {
        Ok(share) => share,
        Err(error) => {
            let advice =
                "put the node's own share file back; no other node's fits, and no old one may be used";
            return Check::bad(Level::Failure, what, name, error.to_string(), advice);
        }
    };
    use fairpost_node::keys::{Held, KeySource as _};
    if share.is_erased() {
        return Check::ok(what, name, "it is erased: its epoch is over");
    }
    // The log first: with it the node has lost more.
    let lost = [
        (
            Store::Log,
            "do not start it: it has forgotten votes that it gave in elections. If the newest folder is still anywhere, put it back as \
             a whole; if not, treat the node as lost",
        ),
        (
            Store::Witness,
            "if the newest folder is still anywhere, put it back before the node is started; if not, the share is used up: the node \
             serves, and signs nothing any more",
        ),
    ];
    for (store, advice) in lost {
        let folder = config.data.join(store.name());
        if share.witness().is_some() && !folder.is_dir() {
            let found = format!("it has been in use, and {} is gone", folder.display());
            return Check::bad(Level::Failure, what, name, found, advice);
        }
    }
    match (share.held(), &config.passphrase) {
        (Held::Open, _) => Check::bad(
            Level::Note,
            what,
            name,
            "it is not encrypted in its file",
            "`fairpostctl share close` encrypts it with a passphrase",
        ),
        // As above: it may be there when the node starts.
        (_, Some(file)) if file.exists() || credential::is(file) => {
            Check::ok(what, name, "encrypted; the passphrase file opens it at the start")
        }
        (_, Some(file)) => Check::bad(
            Level::Warning,
            what,
            name,
            format!("encrypted, and the passphrase file {} is not there", file.display()),
            "put it there, or open the share after each start: `fairpostctl share open`",
        ),
        (_, None) => Check::ok(what, name, "encrypted; somebody opens it after each start"),
    }
}

/// Until when a certificate lasts.
pub(super) fn certificate(
    what: &'static str,
    of: &str,
    end: Timestamp,
    now: Timestamp,
    renew: &str,
) -> Check {
    if end <= now {
        return Check::bad(
            Level::Failure,
            what,
            of,
            format!("it ended at {end}"),
            format!("renew it: {renew}"),
        );
    }
    let days = (end.seconds() - now.seconds()) / 86_400;
    if end.seconds() - now.seconds() < SOON {
        return Check::bad(
            Level::Warning,
            what,
            of,
            format!("{days} days are left"),
            format!("renew it: {renew}"),
        );
    }
    Check::ok(what, of, format!("{days} days are left"))
}
