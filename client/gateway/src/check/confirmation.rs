//! Whether confirmations by and for other providers can work.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use fairpost::Trust;
use tokio::time::timeout;

use super::{Check, Finding};
use crate::confirmers::{Confirmer, served_providers};
use crate::{Config, user_certificate_ca};

pub(super) async fn look(config: &Config, clusters: &[Trust], patience: Duration) -> Vec<Finding> {
    let advice = "recipients of mails that need a confirmation can't answer until this is fixed";
    let mut findings = Vec::new();
    for (name, settings) in &config.confirmers {
        let ask = async {
            let confirmer = Confirmer::open(settings)?;
            let cas: Vec<_> = clusters.iter().flat_map(|trust| confirmer.cas(trust.view())).collect();
            ensure!(!cas.is_empty(), "no cluster has a CA with one of its `fingerprints`");
            ensure!(cas.iter().all(|ca| ca.domains.is_some()), "its CA has no name constraints");
            check_own_ca(config, clusters)?;
            timeout(patience, confirmer.check()).await.context("it did not answer in time")?
        };
        let check = Check { name: "confirmer", subject: name };
        findings.push(match ask.await {
            Ok(()) => check.ok("the provider accepts the token, and its CA is trusted and name-constrained"),
            Err(error) => check.fails(format!("{error:#}"), advice),
        });
    }
    if !config.confirm_for.is_empty() {
        let check = Check { name: "confirm_for", subject: "" };
        findings.push(match served_providers(config).and_then(|_| check_own_ca(config, clusters)) {
            Ok(()) => check.ok("the tokens are readable, and the CA for customers is name-constrained"),
            Err(error) => check.fails(format!("{error:#}"), advice),
        });
    }
    findings
}

fn check_own_ca(config: &Config, clusters: &[Trust]) -> anyhow::Result<()> {
    for trust in clusters {
        let ca = user_certificate_ca::describe(&config.authority, trust.view())?;
        ensure!(
            ca.domains.is_some(),
            "the CA in `authority` needs name constraints: see `fairpost-gateway ca`"
        );
    }
    Ok(())
}
