//! Whether the clusters are reachable, agree with this machine's clock, and trust the provider's CAs.

use std::path::Path;
use std::time::Duration;

use fairpost::client::{Client, Options};
use fairpost::seal::clock_skew::ClockSkew;
use fairpost::trust::ViewConflict;
use fairpost::{Trust, trust};

use super::{Check, Finding, Severity};
use crate::config::{self, Config};
use crate::services::user_certificate_ca::{self, CertifiedUserGroup};

/// A reserved domain (RFC 2606), which only a CA without name constraints can certify.
const UNRELATED_DOMAIN: &str = "elsewhere.invalid";

pub(super) async fn check_clusters(config: &Config, time_limit: Duration) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut trusts = Vec::new();
    for cluster in &config.clusters {
        let check = Check { name: "cluster", subject: &cluster.name };
        let (trust, conflict) = match trust::load(&cluster.trust) {
            Ok(trust) => fetch_latest_trust(trust::newest(&config.data, trust), time_limit).await,
            Err(error) => {
                let advice =
                    "install the cluster's trust file at this path: get it from the cluster's operators";
                findings.push(check.failure(error, advice));
                continue;
            }
        };
        let advice = "install the operators' file, and restart the gateway";
        findings.extend(conflict.map(|conflict| check.finding(Severity::Warning, conflict, advice)));
        findings.push(check_reachability_and_clock(check, cluster, &trust, time_limit).await);
        findings.extend(user_certificate_ca::all(config).map(|(user_group, directory)| {
            check_ca_trust(config, &cluster.name, &trust, user_group, directory)
        }));
        trusts.push(trust);
    }
    findings.extend(super::confirmation::check_confirmations(config, &trusts, time_limit).await);
    findings
}

/// The cluster's latest trust file if it answers in time, or else `trust`. Also reports a server whose views conflict
/// with it. This awaits slow DNS lookups, so that the later checks can connect to the addresses in a verified view.
async fn fetch_latest_trust(trust: Trust, time_limit: Duration) -> (Trust, Option<ViewConflict>) {
    let options = Options { attempt: time_limit, ..Options::default() };
    let Ok(client) = Client::new(trust.clone(), options) else { return (trust, None) };
    (client.latest_trust().await, client.view_conflict())
}

/// Compares this machine's clock with the servers'. A skew is a failure if they would refuse requests for it.
async fn check_reachability_and_clock(
    check: Check<'_>,
    cluster: &config::Cluster,
    trust: &Trust,
    time_limit: Duration,
) -> Finding {
    match ClockSkew::compare(trust, time_limit).await {
        ClockSkew::Right if cluster.weight == 0 => {
            check.ok("the cluster answers, and gets no new mails (weight 0)")
        }
        ClockSkew::Right => check.ok("the cluster answers, and this machine's clock is right"),
        ClockSkew::Unknown => {
            let servers: Vec<&str> =
                trust.view().members().iter().map(|member| member.address.as_str()).collect();
            let message = format!("too few of the cluster's servers answer: {}", servers.join(", "));
            let advice =
                "check for a firewall in between, and ask the cluster's operators (`fairpostctl status`)";
            check.failure(message, advice)
        }
        skew => {
            let level = if skew.is_refused() { Severity::Failure } else { Severity::Warning };
            check.finding(level, skew, "synchronize the clock with NTP: chrony or systemd-timesyncd")
        }
    }
}

/// Checks that the cluster trusts the CA in `directory` for all addresses of `user_group`, and for no others.
fn check_ca_trust(
    config: &Config,
    cluster_name: &str,
    trust: &Trust,
    user_group: CertifiedUserGroup,
    directory: &Path,
) -> Finding {
    let check = Check { name: "authority in the cluster's view", subject: cluster_name };
    let setting = user_group.key();
    let expect_trusted_for =
        |domain: &str| user_certificate_ca::is_believed(domain, directory, trust, fairpost::now());
    let first_error = config.customers.iter().find_map(|domain| expect_trusted_for(domain).err());
    match (user_group, first_error, expect_trusted_for(UNRELATED_DOMAIN).is_ok()) {
        (_, Some(error), _) if error.is::<fairpost::ca::Error>() => {
            check.failure(
                format!("{setting}: {error}"),
                "this CA can't issue certificates: check its directory, or its HSM",
            )
        }
        (_, Some(error), _) => check.failure(
            format!("{setting}: {error:#}"),
            "the cluster trusts only its own list of CAs, each for its domains: ask its operators to add this CA \
             with `fairpostctl authority add`",
        ),
        (CertifiedUserGroup::Customers, None, true) => check.finding(
            Severity::Note,
            format!(
                "the cluster trusts the CA {setting} for any address, so whoever has its key can send mail in \
                 anybody's name"
            ),
            "a provider with many customers needs such a CA, and should keep its key in an HSM. A single company \
             should restrict its CA: `fairpost-gateway ca --domain`",
        ),
        (CertifiedUserGroup::Recipients, None, false) => check.finding(
            Severity::Warning,
            format!("the CA {setting} is name-constrained: recipients in other domains can't accept mail unless they \
                have a card (their own certified key)"),
            "use a CA without name constraints",
        ),
        _ => check.ok(format!("the cluster trusts the certificates that {setting} issues")),
    }
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::mock_cluster::{Behaviour, MockCluster};

    use super::*;
    use crate::testing::Provider;

    #[tokio::test]
    async fn only_a_conflicting_view_calls_for_the_current_trust_file() {
        let first = MockCluster::new();
        let (world, other_branch) = (first.successor(), first.successor());
        let _nodes = [first.serve([Behaviour::Dead; 4]), world.serve([Behaviour::Honest; 4])];
        let provider = Provider::new();
        let mut config = provider.config("");
        config.clusters[0].trust = provider.folder.path().join("mock.trust");
        trust::save(&config.clusters[0].trust, &world.trust).unwrap();
        for (served, is_conflict) in [(&world, false), (&first, false), (&other_branch, true)] {
            world.serve_trust(&served.trust);
            let findings = Box::pin(check_clusters(&config, Duration::from_secs(60))).await;
            let has_advice =
                findings.iter().any(|finding| finding.found.contains("operators for the current trust file"));
            assert_eq!(has_advice, is_conflict, "{findings:#?}");
        }
    }
}
