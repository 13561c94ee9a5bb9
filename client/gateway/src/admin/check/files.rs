//! The gateway's keys, CAs and data directory, and who else might read them.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use super::{Check, Finding, Severity, nearest_existing_directory};

use crate::common::loopback_and_user;
use crate::config::Config;
use crate::frontends::api::support;
use crate::services::user_certificate_ca;
use crate::storage::encryption_at_rest::StorageCipher;

/// A CA whose certificate expires within this many days should be replaced: adding the next one to a cluster takes
/// time.
const CA_RENEWAL_DAYS: u64 = 180;

pub(super) async fn check_files(config: &Config) -> Vec<Finding> {
    let mut findings = vec![check_keys(config), check_recovery_keys(config)];
    findings.extend(
        user_certificate_ca::all(config)
            .map(|(user_group, directory)| check_ca_expiry(config, user_group, directory)),
    );
    findings.extend(check_support_token(config));
    findings.push(check_data_directory(config));
    if findings.last().is_some_and(|data_directory_finding| data_directory_finding.level <= Severity::Note) {
        findings.extend(super::database::check_database(config).await);
    }
    findings
}

fn check_keys(config: &Config) -> Finding {
    let name = config.keys.display().to_string();
    let check = Check { name: "keys", subject: &name };
    match StorageCipher::open(&config.keys, &config.recovery) {
        Ok(_) => check.ok("the file contains a key, and only its owner may read it"),
        Err(error) => {
            let advice = "for a new gateway, create the key file with `fairpost-gateway key new`; if the \
                          file was lost, replace it with your offline recovery key";
            check.failure(format!("{error:#}"), advice)
        }
    }
}

fn check_recovery_keys(config: &Config) -> Finding {
    let check = Check { name: "recovery", subject: "" };
    if config.recovery.is_empty() {
        let advice = "create a recovery key on a separate machine (`age-keygen`), keep it in a safe, and put its \
                      `age1…` in `recovery`";
        return check.finding(
            Severity::Warning,
            "there is no recovery key: losing the gateway's key loses all stored mails and customers' identities",
            advice,
        );
    }
    check.ok(format!("{} recovery keys can decrypt the secrets in the database", config.recovery.len()))
}

fn check_support_token(config: &Config) -> Option<Finding> {
    let check = Check { name: "support_token", subject: "" };
    Some(match support::read_token_digest(config.api.as_ref()?).transpose()? {
        Ok(_) => check.ok("the token is readable, and long enough"),
        Err(error) => {
            let advice = "put a random token into api.support_token_file, with mode 0600 and the gateway's user \
                          as its owner: the gateway does not start without it";
            check.failure(format!("{error:#}"), advice)
        }
    })
}

fn check_ca_expiry(
    config: &Config,
    user_group: user_certificate_ca::CertifiedUserGroup,
    directory: &Path,
) -> Finding {
    let check = Check { name: "authority", subject: user_group.key() };
    let now = fairpost::now();
    let expires_at = match user_certificate_ca::end(config, directory, now) {
        Ok(expires_at) => expires_at,
        Err(error) => {
            let advice = "the directory must contain ca.crt and ca.key (mode 0600); `fairpostctl ca init` creates \
                          a CA for a new cluster";
            return check.failure(format!("{error:#}"), advice);
        }
    };
    let days_left = expires_at.seconds().saturating_sub(now.seconds()) / 86_400;
    let advice = "when this CA expires, the certificates that it issued stop working: create the next CA, and have \
                  the cluster's operators add it (`fairpostctl authority add`)";
    match days_left {
        0 => check.failure(format!("the CA certificate expires at {expires_at}"), advice),
        1..CA_RENEWAL_DAYS => check.finding(
            Severity::Warning,
            format!("{days_left} days are left until the CA certificate expires"),
            advice,
        ),
        _ => check.ok(format!("{days_left} days are left until the CA certificate expires")),
    }
}

/// Checks that the data directory exists, belongs to the current user, and is private.
fn check_data_directory(config: &Config) -> Finding {
    let name = config.data.display().to_string();
    let check = Check { name: "data", subject: &name };
    let directory = nearest_existing_directory(&config.data);
    let Ok(metadata) = std::fs::metadata(directory) else {
        return check
            .failure("the data directory cannot be inspected", "run this command as the gateway's user");
    };
    if Some(metadata.uid()) != loopback_and_user::current_uid() {
        let advice = "run the check as the gateway's user, who owns the database: `runuser -u fairpost-gateway -- \
                      fairpost-gateway check …`";
        return check.finding(
            Severity::Warning,
            format!("{} is owned by another user", directory.display()),
            advice,
        );
    }
    if directory != config.data {
        return check.finding(
            Severity::Note,
            "the directory does not exist yet",
            "the gateway creates the directory at its first start",
        );
    }
    if !fairpost_common::secret_files::is_private(&metadata) {
        let advice = format!("chmod 700 {name}");
        return check.finding(
            Severity::Warning,
            format!("other users can access the directory (mode {:o})", metadata.mode() & 0o777),
            &advice,
        );
    }
    check.ok("only its owner can access the directory")
}
