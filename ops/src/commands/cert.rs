//! `fairpostctl cert`: certificate expiry, renewal, pinning and revocation.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use fairpost_common::output::print;
use fairpost_ops::cert::{self, ShowError};
use fairpost_ops::cluster::{Cluster, newest_trust};
use fairpost_ops::operator::OperatorCredentials;
use fairpost_ops::revocation::RevocationReport;
use fairpost_ops::{operator, revocation, settings, status};
use fairpost_proto::cluster_config::View;
use fairpost_witness::epoch::revocations::CaKeys;

use crate::RunCommand;
use crate::cli::{
    ClusterArgs, ClusterFileArgs, DEFAULT_TIMEOUT, DEGRADED, ERROR, ExitError, OutputArgs, TEMPORARY_FAILURE,
    USAGE, block_on, print_stderr,
};

/// Check certificate expiry, renew or print TLS certificates, and revoke user certificates.
#[derive(Debug, Parser)]
pub(crate) enum Cert {
    /// Show when the certificates of servers and CAs expire.
    #[command(after_help = "Example:\n  fairpostctl cert expiry --dir demo --within 60\n\n\
        Exit codes: 0 none expires soon, 1 error, 2 one expires soon or has expired, or a server did not answer, 64 \
        wrong usage.")]
    Expiry {
        #[command(flatten)]
        cluster: ClusterArgs,
        /// Warn about certificates that expire within this many days.
        #[arg(long, value_name = "DAYS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(0..=36_500))]
        within: u64,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Create a new TLS key and certificate for a server on this machine; a running server loads them immediately.
    #[command(after_help = "Example:\n  fairpostctl cert renew --config /etc/fairpost/n1/fairpostd.toml\n\n\
        Open connections and the server's identity key are not affected. The old certificate need not exist. It is \
        not revoked: anyone with a copy of the old file can impersonate this server.\n\n\
        Exit codes: 0 the server uses the new certificate, 1 error, 64 wrong usage, 75 the server is not running, \
        and will use it when it starts.")]
    Renew {
        /// The configuration file.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Print a server's TLS certificate (PEM), verified against the trust file, for clients that pin it.
    #[command(after_help = "Examples:\n  fairpostctl cert show --cluster cluster.trust n1 > n1.pem\n  \
        fairpostctl cert show --config /etc/fairpost/n1/fairpostd.toml > n1.pem\n\n\
        No operator key is required. Configure the certificate as your client's only trusted root, and one of its \
        names as the server name. It changes with each `fairpostctl cert renew`.\n\n\
        Exit codes: 0 printed, 1 error, including a different server answering at that address, 64 wrong usage, 75 \
        the member does not answer.")]
    Show {
        /// The member's name.
        #[arg(value_name = "NODE", required_unless_present = "config")]
        node: Option<String>,
        /// The cluster's trust file, from a source that you trust.
        #[arg(long, value_name = "FILE", env = "FAIRPOSTCTL_CLUSTER", required_unless_present = "config")]
        cluster: Option<PathBuf>,
        /// How long to wait for the member's answer, in seconds.
        #[arg(long, value_name = "SECONDS", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=300))]
        timeout: u64,
        /// Read the certificate from disk instead, for the local server with this configuration file.
        #[arg(long, value_name = "FILE", conflicts_with = "node")]
        config: Option<PathBuf>,
    },
    /// Revoke a user's key or certificate: the cluster accepts no new statements signed with it. Existing records
    /// remain valid.
    #[command(
        after_help = "Examples:\n  fairpostctl cert revoke --cluster cluster.trust --operator ada.key anna.crt\n  \
            fairpostctl cert revoke --cluster cluster.trust --operator ben.key --only-approve anna.crt > \
            ben.revocation\n  fairpostctl cert revoke --cluster cluster.trust --operator ada.key anna.crt \
            ben.revocation\n  fairpostctl cert revoke --cluster cluster.trust --operator ada.key anna.crt \
            authority.crl\n\n\
            A revocation needs as many operator approvals as a reconfiguration, or the approval of the issuing CA: a \
            CRL that lists the certificate, or the output of `fairpostctl ca revoke`. The operators revoke the key \
            for its address, in all certificates; a CA revokes only the one that it names. A trust anchor cannot be \
            revoked: use `fairpostctl authority remove`.\n\n\
            Exit codes: 0 revoked, 1 error, 2 too few approvals, or the CRL does not list the certificate, 64 wrong \
            usage, 75 no server answers."
    )]
    Revoke {
        #[command(flatten)]
        files: ClusterFileArgs,
        /// Only print this operator's approval, for the operator who submits the revocation.
        #[arg(long)]
        only_approve: bool,
        /// The certificate, followed by other operators' approvals or the issuing CA's CRL.
        #[arg(required = true)]
        parts: Vec<PathBuf>,
    },
    /// List the revoked user certificates.
    #[command(
        after_help = "Example:\n  fairpostctl cert revocations --cluster cluster.trust --operator ada.key\n\n\
        Exit codes: 0 listed, 1 error, 2 the list may be incomplete because too few members answer, 64 wrong usage, \
        75 no server answers."
    )]
    Revocations {
        #[command(flatten)]
        cluster: ClusterArgs,
        #[command(flatten)]
        output: OutputArgs,
    },
}

impl RunCommand for Cert {
    fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Expiry { cluster, within, output } => {
                let cluster = cluster.open()?;
                let probes = block_on(status::probe(&cluster))??;
                let warning_period = Duration::from_secs(within.saturating_mul(86_400));
                let report =
                    cert::ExpiryReport::new(cluster.view(), &probes, fairpost::now(), warning_period);
                output.show(&report, cert::ExpiryReport::table)?;
                let is_healthy = !report.is_urgent() && report.unreached.is_empty();
                Ok(if is_healthy { ExitCode::SUCCESS } else { DEGRADED.into() })
            }
            Self::Renew { config } => {
                let renewing = cert::renew(&config, fairpost::now(), Duration::from_secs(10));
                let renewed = block_on(renewing)??;
                let expiry_suffix = renewed
                    .not_after
                    .map(|expires_at| format!(", which expires at {expires_at}"))
                    .unwrap_or_default();
                print(&format!("created a new certificate{expiry_suffix}\n"))?;
                if let Some(problem) = renewed.not_shown {
                    let problem = format!(
                        "the server has not loaded the new certificate, and will when it starts: {problem}"
                    );
                    return Err(ExitError::new(TEMPORARY_FAILURE, problem).into());
                }
                Ok(ExitCode::SUCCESS)
            }
            Self::Revoke { files, only_approve, parts: paths } => revoke(&files, only_approve, &paths),
            Self::Revocations { cluster, output } => {
                let cluster = cluster.open()?;
                block_on(cluster.check_evidence_access())??;
                let revocations = block_on(revocation::fetch(&cluster, Default::default()))?
                    .map_err(|error| ExitError::new(TEMPORARY_FAILURE, error))?;
                output.show(&RevocationReport::new(&cluster, &revocations), RevocationReport::table)?;
                Ok(if revocations.is_complete { ExitCode::SUCCESS } else { DEGRADED.into() })
            }
            Self::Show { node, cluster, timeout, config } => {
                let pem = match (config, cluster, node) {
                    (Some(config), ..) => cert::of_node(&config),
                    (None, Some(cluster), Some(node)) => {
                        let trust = block_on(newest_trust(settings::read_trust(&cluster)?, DEFAULT_TIMEOUT))?;
                        block_on(cert::ask(trust.view(), &node, Duration::from_secs(timeout)))?
                    }
                    _ => return Err(ExitError::usage("specify --cluster and a member, or --config").into()),
                };
                print(&pem.map_err(|error| {
                    let code = match error {
                        ShowError::Silent { .. } => TEMPORARY_FAILURE,
                        ShowError::NoMember { .. } => USAGE,
                        _ => ERROR,
                    };
                    ExitError::new(code, error)
                })?)?;
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}

/// Revokes a certificate in the newest epoch, and in the one before it, which decides until it has transferred its
/// pending mails.
fn revoke(files: &ClusterFileArgs, only_approve: bool, paths: &[PathBuf]) -> anyhow::Result<ExitCode> {
    let files = files.with_env_defaults();
    let trust =
        if only_approve { settings::read_trust(&files.trust_path()?)? } else { files.newest_trust()? };
    let key_path = files.operator_key_path()?;
    let (key, operator) = (operator::read_key(&key_path)?, OperatorCredentials::open(&key_path)?);
    let combined = revocation::read_for(trust.view(), paths)?;
    let mut approved = combined.ok_or_else(|| ExitError::usage("specify a certificate"))?;
    // An operator who only forwards a CA's revocation of one certificate must not thereby approve revoking the key.
    let covers_key = CaKeys::of(&trust).covers_key(&approved.to_bytes());
    if covers_key {
        approved.approve(&key);
    }
    if only_approve {
        print(&revocation::text(&approved))?;
        return Ok(ExitCode::SUCCESS);
    }
    let view = trust.view();
    block_on(revocation::revoke(view, &operator, &approved))?.map_err(|error| {
        let code = match &error {
            revocation::Error::Revocation(_) => DEGRADED,
            revocation::Error::Silent { .. } => TEMPORARY_FAILURE,
            _ => ERROR,
        };
        ExitError::new(code, error)
    })?;
    print(&format!(
        "certificate {} is revoked in epoch {}\n",
        approved.revocation().certificate,
        view.epoch()
    ))?;
    let cluster =
        Cluster { trust: trust.clone(), operator: operator.clone(), request_timeout: DEFAULT_TIMEOUT };
    let report = block_on(status::survey(&cluster))?
        .ok()
        .filter(|report| report.state != status::ClusterHealth::Unreached);
    print_stderr(if covers_key {
        "the servers also refuse its key in every other certificate of that address or CA"
    } else {
        "this is the CA's revocation, so other certificates with the same key stay valid"
    });
    // The report leaves out an epoch that a disaster recovery has replaced.
    let still_decides = |previous_view: &&View| {
        report.as_ref().is_none_or(|report| {
            report
                .earlier_epochs
                .iter()
                .any(|epoch| epoch.epoch == previous_view.epoch() && !epoch.is_handed_over)
        })
    };
    if let Some(previous_view) = view
        .epoch()
        .checked_sub(1)
        .and_then(|previous_epoch| trust.view_of(previous_epoch))
        .filter(still_decides)
    {
        let epoch = previous_view.epoch();
        print(&match block_on(revocation::revoke(previous_view, &operator, &approved))? {
            Ok(()) => format!("and in epoch {epoch}\n"),
            Err(problem) => {
                format!(
                    "failed to revoke the certificate in epoch {epoch} (the previous cluster configuration), which \
                     may still accept it for older mails: {problem}\n"
                )
            }
        })?;
    }
    Ok(ExitCode::SUCCESS)
}
