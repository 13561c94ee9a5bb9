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
//! | `files` | the configuration, keys and their modes, CAs, database and files |
//! | `bucket` | who can read the S3 credentials, and whether they have the permissions to read |
//! | `clusters` | whether they are reachable, and whether this machine's clock agrees |
//! | `services` | texts and logos; whether a seal can be made; whether OpenID providers answer |
//! | `ports` | whether the gateway is listening, or could; whether Postfix accepts what it sends |
//! | `public_urls` | the host names in links, and the reverse proxy's certificates |
//! | `postfix` | whether its configuration routes mail through the gateway, without a loop |
//! | `milters` | whether the DKIM milter answers, and signs no incoming mail |

mod bucket;
mod clusters;
mod database;
mod files;
mod milters;
mod ports;
mod postfix;
mod public_urls;
mod services;

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Serialize;

use crate::Config;

/// The version of the JSON form.
const VERSION: u32 = 1;

/// How bad it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// As it should be.
    Ok,
    /// Worth knowing; it need not be wrong.
    Note,
    /// To be fixed in time.
    Warning,
    /// It keeps the gateway from its work.
    Failure,
}

impl Level {
    const fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Failure => "FAILURE",
        }
    }
}

/// What one check found. Serialised, it is what `fairpostctl doctor` has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// What was looked at, in a word or two.
    pub check: &'static str,
    /// Which one: a key of the configuration, a cluster, a name.
    pub subject: String,
    /// How bad it is.
    pub level: Level,
    /// What was found.
    pub found: String,
    /// What to do; empty if nothing.
    pub advice: String,
}

/// One thing that is looked at.
#[derive(Clone, Copy)]
struct Check<'c> {
    name: &'static str,
    subject: &'c str,
}

impl Check<'_> {
    fn is(self, level: Level, found: impl ToString, advice: &str) -> Finding {
        let Self { name, subject } = self;
        let (found, advice) = (found.to_string(), advice.to_owned());
        Finding { check: name, subject: subject.to_owned(), level, found, advice }
    }

    fn ok(self, found: impl ToString) -> Finding {
        self.is(Level::Ok, found, "")
    }

    fn fails(self, found: impl ToString, advice: &str) -> Finding {
        self.is(Level::Failure, found, advice)
    }
}

/// All that was found. Serialised, the JSON form of `fairpost-gateway check`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Version of this form: 1.
    pub version: u32,
    /// The worst of all.
    pub worst: Level,
    /// What was found, in the order in which it was looked at.
    pub checks: Vec<Finding>,
}

impl Report {
    fn new(checks: Vec<Finding>) -> Self {
        let worst = checks.iter().map(|check| check.level).max().unwrap_or(Level::Ok);
        Self { version: VERSION, worst, checks }
    }

    /// For people: what is wrong in full; what is not, where it is wanted.
    pub fn text(&self, all: bool) -> String {
        let mut text = String::new();
        for finding in self.checks.iter().filter(|finding| all || finding.level > Level::Ok) {
            let Finding { check, subject, level, found, advice } = finding;
            let subject = if subject.is_empty() { String::new() } else { format!(" {subject}") };
            text.push_str(&format!("{:<8} {check}{subject}: {found}\n", level.word()));
            if !advice.is_empty() {
                text.push_str(&format!("         -> {advice}\n"));
            }
        }
        let (fine, count) =
            (self.checks.iter().filter(|check| check.level == Level::Ok).count(), self.checks.len());
        match self.worst {
            Level::Ok => format!("{text}all {count} checks are ok\n"),
            _ if all => text,
            _ => format!("{text}\n{fine} of {count} checks are ok; --all shows them\n"),
        }
    }
}

/// What to look at.
#[derive(Clone, Debug)]
pub struct CheckOptions {
    pub config: PathBuf,
    /// The directory of Postfix's configuration, if it is not Postfix's own choice.
    pub postfix: Option<PathBuf>,
    /// How long to wait for anybody.
    pub patience: Duration,
}

/// Looks at all of it.
pub async fn run(subject: &CheckOptions) -> Report {
    let name = subject.config.display().to_string();
    let check = Check { name: "configuration", subject: &name };
    let config = match Config::read(&subject.config) {
        Ok(config) => config,
        Err(error) => {
            let advice = "fix the file; docs/gateway-configuration.md lists all keys";
            return Report::new(vec![check.fails(error, advice)]);
        }
    };
    let mut checks = vec![check.ok("the configuration is valid")];
    checks.extend(files::look(&config).await);
    checks.extend(bucket::look(&config, subject.patience).await);
    checks.extend(clusters::look(&config, subject.patience).await);
    checks.extend(Box::pin(services::look(&config, subject.patience)).await);
    checks.extend(ports::look(&config, subject.patience).await);
    checks.extend(public_urls::look(&config, subject.patience).await);
    checks.extend(postfix::look(&config, subject.postfix.as_deref(), subject.patience).await);
    Report::new(checks)
}

/// The nearest directory that is there.
fn there(path: &Path) -> &Path {
    path.ancestors().find(|folder| folder.is_dir()).unwrap_or(Path::new("/"))
}

#[cfg(test)]
mod tests;
