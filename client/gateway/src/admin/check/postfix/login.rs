//! Whether Postfix can log in to the gateway, and whether the gateway can and must log in to Postfix.

use std::io::ErrorKind;
use std::time::Duration;

use super::Postfix;
use crate::admin::check::{Check, Finding, Severity};
use crate::config::{Config, Relay as RelaySettings};
use crate::frontends::lmtp::login::{LoginSecret, is_sasl_plugin_installed, repair_advice};
use crate::services::smtp::Relay;

pub(super) const RESTRICT_ADVICE: &str = "run restrict-dkim.sh on Postfix's machine, and give each gateway its \
    postfix.crt and secret: see docs/gateway/postfix.md#the-gateways-login";

pub(super) fn check_secret(config: &Config) -> Finding {
    let check = Check { name: "login", subject: "submission.secret_file" };
    let path = config.login_secret_file();
    match LoginSecret::read(&path) {
        Ok(_) => check.ok(format!("{} has a secret, and only its owner may read it", path.display())),
        Err(error) => {
            check.failure(format!("all submissions are deferred: {error:#}"), &repair_advice(config))
        }
    }
}

/// Checks each transport that carries customers' mail to the gateway.
pub(super) fn check_transports(postfix: &Postfix, config: &Config) -> Vec<Finding> {
    let submission = config.submission.iter().map(|submission| submission.listen);
    let listeners = submission.chain(config.connector.iter().map(|connector| connector.listen));
    let ports = listeners.flat_map(|listener| postfix.services_filtered_by(listener));
    let mut transports: Vec<String> = ports.map(|port| postfix.filter_transport(port)).collect();
    transports.dedup();
    transports.iter().map(|transport| check_transport(postfix, config, transport)).collect()
}

fn check_transport(postfix: &Postfix, config: &Config, transport: &str) -> Finding {
    let check = Check { name: "login", subject: transport };
    let failure =
        |cause: &str| check.failure(format!("all submissions are deferred: {cause}"), &repair_advice(config));
    let table = postfix.value(transport, "lmtp_sasl_password_maps");
    if !postfix.value(transport, "lmtp_sasl_auth_enable").eq_ignore_ascii_case("yes") || table.is_empty() {
        return failure("Postfix does not log in to the gateway");
    }
    if !is_sasl_plugin_installed() {
        return check
            .failure("Postfix lacks SASL's CRAM-MD5", "install libsasl2-modules, and reload Postfix");
    }
    match (
        table.strip_prefix("regexp:").map(std::fs::read_to_string),
        LoginSecret::read(&config.login_secret_file()),
    ) {
        (Some(Ok(content)), Ok(secret)) if content == *secret.postfix_table() => {
            check.ok("Postfix logs in with the gateway's secret")
        }
        (Some(Ok(_)), _) => failure("Postfix's secret is not the gateway's"),
        (Some(Err(error)), _) if error.kind() == ErrorKind::NotFound => {
            failure(&format!("{table} is missing"))
        }
        _ => check.finding(
            Severity::Note,
            "Postfix's secret can't be read, and was not compared with the gateway's",
            &repair_advice(config),
        ),
    }
}

/// Checks that Postfix accepts the gateway's login at `relay.address`.
pub(super) async fn check_relay_login(config: &Config, time_limit: Duration) -> Option<Finding> {
    config.relay.postfix_login.as_ref()?;
    let check = Check { name: "login", subject: "relay.address" };
    // `check_ports` reports a certificate that can't be read.
    let relay = Relay::open(&config.relay).ok()?.with_ehlo_name(&config.domain);
    Some(match relay.check(time_limit).await {
        Ok(()) => check.ok(format!("{} accepts the gateway's login and sender", config.relay.address)),
        Err(error) => check.failure(
            error,
            &format!("restart Postfix and its milters. If that does not help, {RESTRICT_ADVICE}"),
        ),
    })
}

/// Checks that the port which signs with DKIM takes no mail without a login, since an address does not tell the gateway
/// from another pod, or from another user of its machine.
pub(super) async fn check_relay_needs_login(
    config: &Config,
    is_in_pod: bool,
    time_limit: Duration,
) -> Option<Finding> {
    let settings = &config.relay;
    let is_own_postfix = match is_in_pod {
        true => settings.host.is_some() || !settings.address.ip().is_loopback(),
        false => settings.host.is_none(),
    };
    if !is_own_postfix {
        return None;
    }
    let check = Check { name: "login", subject: if is_in_pod { "relay.username" } else { "relay.address" } };
    let anonymous_settings =
        RelaySettings { username: None, password_file: None, postfix_login: None, ..settings.clone() };
    // `check_ports` reports a relay that is misconfigured or down.
    let relay = Relay::open(&anonymous_settings).ok()?.with_ehlo_name(&config.domain);
    Some(if !relay.accepts_envelope(time_limit).await? {
        check.ok("the relay takes no mail from here without a login")
    } else if is_in_pod {
        check.failure(
            "the relay takes mail without a login, so any pod that reaches it can get a customer's DKIM signature",
            "run add-relay-login.sh, set relay.username, and remove the pod network from the port's mynetworks: see \
             docs/operating/kubernetes.md",
        )
    } else {
        check.finding(
            Severity::Note,
            "Postfix takes mail without a login, so any user of this machine can get a customer's DKIM signature",
            RESTRICT_ADVICE,
        )
    })
}
