//! Checks a configuration and the services that the gateway depends on.
//!
//! # Specification
//!
//! Every check examines one thing and reports *ok*; a *note*, which need not be a problem; a *warning*, to be fixed
//! soon; or a *failure*, which keeps the gateway from working now. Every finding but *ok* comes with advice. Nothing is
//! changed.
//!
//! | where | what is checked |
//! |---|---|
//! | `files` | the configuration, keys and their modes, the support token, CAs, database and files |
//! | `operator_id` | whether all CAs have the same one, and shared settings name no customer |
//! | `bucket` | who can read the S3 credentials, and whether they have the permissions to read |
//! | `cluster_connectivity` | whether the clusters are reachable and trust the CAs, and this machine's clock agrees |
//! | `confirmation` | whether confirmations by and for other providers can work |
//! | `services` | texts and logos; whether a seal can be made; whether OpenID providers answer |
//! | `start` | the other settings with which the gateway would not start |
//! | `scanner` | whether the malware scanner finds a test file, and reports its limits |
//! | `seal_lifetime` | whether today's seals last as long as the evidence is kept |
//! | `ports` | whether the gateway is listening, or could; whether Postfix accepts what it sends |
//! | `public_urls` | the host names in links, and the reverse proxy's certificates |
//! | `postfix` | whether its configuration routes mail through the gateway, without a loop |
//! | `milters` | whether the DKIM milter answers, and signs no incoming mail |
//! | `dkim` | whether each domain's mail is signed, and its key is published |

mod bucket;
mod cluster_connectivity;
mod confirmation;
mod database;
mod dkim;
mod files;
mod milters;
mod operator_id;
mod ports;
mod postfix;
mod public_urls;
mod scanner;
mod seal_lifetime;
mod services;
mod start;

use std::path::{Path, PathBuf};
use std::time::Duration;

pub use fairpost::internal::diagnostic_report::{Finding, Report, Severity};

use crate::config::Config;

/// The name and subject that a check's findings carry.
#[derive(Clone, Copy)]
struct Check<'c> {
    name: &'static str,
    subject: &'c str,
}

impl Check<'_> {
    fn finding(self, level: Severity, message: impl ToString, advice: &str) -> Finding {
        Finding::new(level, self.name, self.subject, message.to_string(), advice)
    }

    fn ok(self, message: impl ToString) -> Finding {
        self.finding(Severity::Ok, message, "")
    }

    fn failure(self, message: impl ToString, advice: &str) -> Finding {
        self.finding(Severity::Failure, message, advice)
    }
}

/// The report as text, one line per finding. Checks that passed are listed only with `all`.
pub fn render(report: &Report, all: bool) -> String {
    let lines = report.shown(all).map(|finding| {
        let Finding { check, subject, level, found: message, .. } = finding;
        let subject = if subject.is_empty() { String::new() } else { format!(" {subject}") };
        finding.with_advice(&format!("{:<8} {check}{subject}: {message}", level.label()))
    });
    lines.chain([report.summary(all)]).collect()
}

/// The options of a check run.
#[derive(Clone, Debug)]
pub struct CheckOptions {
    pub config: PathBuf,
    /// Postfix's configuration directory, if it is not the default one.
    pub postfix: Option<PathBuf>,
    /// The timeout of each network check.
    pub patience: Duration,
}

/// Runs all checks. `options.patience` is the timeout of each network check.
pub async fn run(options: &CheckOptions) -> Report {
    let name = options.config.display().to_string();
    let check = Check { name: "configuration", subject: &name };
    let config = match Config::read(&options.config) {
        Ok(config) => config,
        Err(error) => {
            let advice = "fix the configuration file; docs/reference/gateway-configuration.md lists all keys";
            return Report::new(vec![check.failure(error, advice)]);
        }
    };
    let mut findings = vec![check.ok("the file is readable, and all its keys are known")];
    findings.extend(files::check_files(&config).await);
    findings.extend(start::check_start(&config, &findings));
    findings.extend(operator_id::check_operator_id(&config));
    findings.extend(bucket::check_bucket(&config, options.patience).await);
    findings.extend(cluster_connectivity::check_clusters(&config, options.patience).await);
    findings.extend(Box::pin(services::check_services(&config, options.patience)).await);
    findings.extend(scanner::check_scanner(&config, options.patience).await);
    findings.extend(ports::check_ports(&config, options.patience).await);
    findings.extend(public_urls::check_public_urls(&config, options.patience).await);
    findings.extend(postfix::check_postfix(&config, options.postfix.as_deref(), options.patience).await);
    Report::new(findings)
}

fn nearest_existing_directory(path: &Path) -> &Path {
    path.ancestors().find(|directory| directory.is_dir()).unwrap_or(Path::new("/"))
}

#[cfg(test)]
mod tests;
