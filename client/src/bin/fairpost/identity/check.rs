//! `fairpost identity check`

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use fairpost::client::{Client, Options};
use fairpost::identity::{Identity, Validity};
use fairpost::trust::Trust;
use fairpost_proto::ids::Timestamp;
use serde::Serialize;

use crate::exit::Exit;
use crate::files::{block_on, named};
use crate::output::{JSON_VERSION, OutputFormat, table};
use crate::trust_cache;

/// Show an identity's owner and expiry, whether a cluster trusts it, and what to do if it does not.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost identity check --cluster cluster.trust anna.id\n\n\
                        Exit codes: 0 valid, 1 error, 4 the identity is not trusted, 64 wrong usage.")]
pub(crate) struct CheckArgs {
    /// The cluster's trust file, to check whether the cluster trusts the identity.
    #[arg(long, value_name = "FILE", env = "FAIRPOST_CLUSTER", value_parser = named())]
    cluster: Option<PathBuf>,
    #[command(flatten)]
    form: OutputFormat,
    /// Your identity file.
    #[arg(env = "FAIRPOST_IDENTITY", value_parser = named())]
    identity: PathBuf,
}

impl CheckArgs {
    /// Prints the identity's validity. Revocation is checked only if the cluster's CAs trust it (`believed`).
    pub(crate) fn run(self, now: Timestamp) -> anyhow::Result<Exit> {
        let identity = Identity::load(&self.identity).with_context(|| self.identity.display().to_string())?;
        let trust = self.cluster.as_deref().map(trust_cache::load).transpose()?;
        let mut report = Report::new(&identity, trust.as_ref(), identity.standing(trust.as_ref(), now));
        if let Some(trust) = trust.filter(|_| report.believed == Some(true) && !trust_cache::is_offline()) {
            block_on(report.check_revocation(&identity, trust))?;
        }
        self.form.print(&report, Report::table)?;
        Ok(if report.problem.is_none() { Exit::Success } else { Exit::Invalid })
    }
}

/// Checks that the cluster trusts an identity. The error has the problem's description (`found`) and advice.
pub(super) fn check_trusted(identity: &Identity, cluster: &Path, now: Timestamp) -> Result<(), String> {
    let Ok(trust) = trust_cache::load(cluster) else { return Ok(()) };
    match identity.standing(Some(&trust), now).problem {
        None => Ok(()),
        Some(problem) => Err(format!(
            "The cluster in the trust file {} will not trust this certificate: {}. {}.",
            cluster.display(),
            problem.found,
            problem.advice
        )),
    }
}

#[derive(Debug, Serialize)]
struct Report {
    version: u32,
    address: String,
    key: String,
    issuer: Option<String>,
    not_before: Option<String>,
    not_after: Option<String>,
    cluster: Option<String>,
    /// Whether the cluster trusts the identity; null without a trust file.
    believed: Option<bool>,
    problem: Option<String>,
    advice: Option<String>,
    /// Null if the cluster was not asked, or did not answer.
    revoked: Option<bool>,
    revoked_since: Option<String>,
}

impl Report {
    /// The report before the revocation check. `believed` is whether the cluster trusts the identity, and `found`
    /// describes the problem.
    fn new(identity: &Identity, trust: Option<&Trust>, validity: Validity) -> Self {
        let certificate = validity.certificate.as_ref();
        let (problem, advice) = validity.problem.map(|problem| (problem.found, problem.advice)).unzip();
        Self {
            version: JSON_VERSION,
            address: identity.address().to_string(),
            key: identity.key_id().to_string(),
            issuer: certificate.map(|certificate| certificate.issuer.clone()),
            not_before: certificate.map(|certificate| certificate.not_before.to_string()),
            not_after: certificate.map(|certificate| certificate.not_after.to_string()),
            cluster: trust.map(|trust| trust.cluster().to_string()),
            believed: validity.believed,
            problem,
            advice,
            revoked: None,
            revoked_since: None,
        }
    }

    /// Asks the cluster whether the certificate is revoked, and if so marks the identity as untrusted.
    async fn check_revocation(&mut self, identity: &Identity, trust: Trust) -> anyhow::Result<()> {
        let options = Options { deadline: trust_cache::OPTIONAL_REQUEST_TIMEOUT, ..Options::default() };
        let Ok(revocation) = Client::new(trust, options)?.revocation(identity).await else { return Ok(()) };
        self.revoked = Some(revocation.is_some());
        if let Some(revoked) = revocation {
            self.believed = Some(false);
            self.revoked_since = revoked.recorded.map(|time| time.to_string());
            self.problem = Some(format!("the identity's certificate {revoked}"));
            self.advice = Some(
                "Ask your CA for a new certificate; if the key was stolen, make a new identity first"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// The report as text. `believed` is whether the cluster trusts the identity.
    fn table(&self) -> String {
        let cluster = match (self.believed, &self.cluster) {
            (Some(true), Some(cluster)) => format!("{cluster} trusts it"),
            (_, Some(cluster)) => format!("{cluster} does NOT trust it"),
            (_, None) => "not checked: give --cluster to check it".to_owned(),
        };
        let missing = || "no certificate yet".to_owned();
        let mut rows = vec![
            ("Address", self.address.clone()),
            ("Key", self.key.clone()),
            ("Issued by", self.issuer.clone().unwrap_or_else(missing)),
        ];
        if let (Some(begin), Some(end)) = (&self.not_before, &self.not_after) {
            rows.push(("Valid", format!("from {begin} until {end}")));
        }
        rows.push(("Cluster", cluster));
        if self.believed == Some(true) && self.revoked.is_none() {
            rows.push((
                "Revocation",
                "not checked: this requires an answer from the cluster's servers".to_owned(),
            ));
        }
        rows.extend(self.problem.iter().map(|problem| ("Wrong", problem.clone())));
        rows.extend(self.advice.iter().map(|advice| ("What to do", format!("{advice}."))));
        table(&rows)
    }
}
