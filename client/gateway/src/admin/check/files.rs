//! The gateway's keys, CAs and data directory, and who else might read them.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use super::{Check, Finding, Severity, there};

use crate::common::loopback_and_user;
use crate::config::Config;
use crate::frontends::api::support;
use crate::services::user_certificate_ca;
use crate::storage::encryption_at_rest::StorageCipher;

/// A CA whose certificate expires within this many days should be replaced: adding the next one to a cluster takes
/// time.
const SOON: u64 = 180;

pub(super) async fn look(config: &Config) -> Vec<Finding> {
    let mut checks = vec![keys(config), recovery(config)];
    checks
        .extend(user_certificate_ca::all(config).map(|(certified, folder)| ends(config, certified, folder)));
    checks.extend(support_token(config));
    checks.push(data(config));
    if checks.last().is_some_and(|data| data.level <= Severity::Note) {
        checks.extend(super::database::look(config).await);
    }
    checks
}

fn keys(config: &Config) -> Finding {
    let name = config.keys.display().to_string();
    let check = Check { name: "keys", subject: &name };
    match StorageCipher::open(&config.keys, &config.recovery) {
        Ok(_) => check.ok("the file contains a key, and only its owner may read it"),
        Err(error) => {
            let advice = "for a new gateway, create the key file with `fairpost-gateway key new`; if the \
                          file was lost, replace it with your offline recovery key";
            check.fails(format!("{error:#}"), advice)
        }
    }
}

fn recovery(config: &Config) -> Finding {
    let check = Check { name: "recovery", subject: "" };
    if config.recovery.is_empty() {
        let advice = "create a recovery key on a separate machine (`age-keygen`), keep it in a safe, and put its \
                      `age1…` in `recovery`";
        return check.is(
            Severity::Warning,
            "there is no recovery key: losing the gateway's key loses all stored mails and customers' identities",
            advice,
        );
    }
    check.ok(format!("{} recovery keys can decrypt the secrets in the database", config.recovery.len()))
}

fn support_token(config: &Config) -> Option<Finding> {
    let check = Check { name: "support_token", subject: "" };
    Some(match support::read_token(config.api.as_ref()?).transpose()? {
        Ok(_) => check.ok("the token is readable, and long enough"),
        Err(error) => {
            let advice = "put a random token into api.support_token_file, with mode 0600 and the gateway's user \
                          as its owner: the gateway does not start without it";
            check.fails(format!("{error:#}"), advice)
        }
    })
}

fn ends(config: &Config, certified: user_certificate_ca::CertifiedUserGroup, folder: &Path) -> Finding {
    let check = Check { name: "authority", subject: certified.key() };
    let now = fairpost::now();
    let end = match user_certificate_ca::end(config, folder, now) {
        Ok(end) => end,
        Err(error) => {
            let advice = "the directory must contain ca.crt and ca.key (mode 0600); `fairpostctl ca init` creates \
                          a CA for a new cluster";
            return check.fails(format!("{error:#}"), advice);
        }
    };
    let days = end.seconds().saturating_sub(now.seconds()) / 86_400;
    let advice = "when this CA expires, the certificates that it issued stop working: create the next CA, and have \
                  the cluster's operators add it (`fairpostctl authority add`)";
    match days {
        0 => check.fails(format!("the CA certificate expires at {end}"), advice),
        1..SOON => check.is(
            Severity::Warning,
            format!("{days} days are left until the CA certificate expires"),
            advice,
        ),
        _ => check.ok(format!("{days} days are left until the CA certificate expires")),
    }
}

/// Whether the directory is there, and is the own one of whoever looks.
fn data(config: &Config) -> Finding {
    let name = config.data.display().to_string();
    let check = Check { name: "data", subject: &name };
    let folder = there(&config.data);
    let Ok(found) = std::fs::metadata(folder) else {
        return check
            .fails("the data directory cannot be inspected", "run this command as the gateway's user");
    };
    if Some(found.uid()) != loopback_and_user::user() {
        let advice = "run the check as the gateway's user, who owns the database: `runuser -u fairpost-gateway -- \
                      fairpost-gateway check …`";
        return check.is(Severity::Warning, format!("{} is owned by another user", folder.display()), advice);
    }
    if folder != config.data {
        return check.is(
            Severity::Note,
            "the directory does not exist yet",
            "the gateway creates the directory at its first start",
        );
    }
    if !fairpost_api::secret_files::is_private(&found) {
        let advice = format!("chmod 700 {name}");
        return check.is(
            Severity::Warning,
            format!("other users can access the directory (mode {:o})", found.mode() & 0o777),
            &advice,
        );
    }
    check.ok("only its owner can access the directory")
}
