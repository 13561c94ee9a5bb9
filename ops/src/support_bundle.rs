//! The support bundle: the state of servers and cluster, without secrets or personal data.
//!
//! # Specification
//!
//! A tar archive. Every file in it is text, and passes through [`RedactionRules`] before it is written:
//!
//! | file | content |
//! |---|---|
//! | `about.json` | time, program version, kernel, processors and memory |
//! | `status.json`, `blames.json`, `refusals.json`, `certificates.json`, `doctor.json` | those subcommands' output |
//! | `metrics/`*node*`.prom` | each server's metrics |
//! | `config/`*node*`.json` | each configuration value and its source; the files of later epochs get a number |
//! | `logs/`*file* | the tails of the given log files; duplicate names get a number |
//!
//! # Guarantees
//!
//! No key file is included. Mail addresses, the secrets of the servers whose configurations were given (in every
//! encoding that their files use), and PEM blocks, even truncated or split ones, are redacted wherever they occur
//! (tests `addresses_and_secrets_are_replaced_wherever_they_stand`, `a_key_that_is_cut_off_is_replaced_too`,
//! `doctor_reports_faults_and_a_debug_bundle_has_no_secret_or_address`). If such a secret can't be read, no log
//! is included (`logs_are_refused_if_a_secret_is_unreadable`).

mod redaction;

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::time::Duration;

use fairpost_api::v1::GetMetricsRequest;
use fairpost_common::atomic_file;
use fairpost_node::config::Config;
use fairpost_node::reconfiguration::directory_layout::LaterEpochs;
use fairpost_proto::ids::Timestamp;
use serde::Serialize;
use tempfile::NamedTempFile;

use crate::cluster::OperatorKeyRejected;
use crate::doctor::CheckTargets;
use crate::settings::{self, Settings};
use crate::status::{self, probe};
use crate::{cert, doctor, local_servers, misbehavior};

pub(crate) use redaction::RedactionRules;

/// How many bytes from the end of each log are included.
const MAX_LOG_BYTES: u64 = 4 << 20;

/// Why the bundle was not created.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file can't be read or written.
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    /// The secrets cannot be read, so they cannot be redacted from logs.
    #[error(
        "can't include logs, because the servers' secrets can't be read and so can't be redacted: {problem}; fix \
         that, or omit --log"
    )]
    Unknown {
        /// Which file can't be read, and why.
        problem: String,
    },
    /// The output file already exists.
    #[error("{path} already exists, and was not changed; choose another file")]
    Exists { path: PathBuf },
    /// The members refuse the operator's key.
    #[error(transparent)]
    Stranger(#[from] OperatorKeyRejected),
    /// A report cannot be serialized.
    #[error("can't write {name}: {source}")]
    Json {
        /// The report.
        name: String,
        source: serde_json::Error,
    },
}

/// Settings for a support bundle.
pub struct Options {
    /// The file to create.
    pub out: PathBuf,
    /// The log files to include.
    pub logs: Vec<PathBuf>,
}

#[derive(Serialize)]
struct About {
    version: u32,
    time: String,
    fairpostctl: &'static str,
    kernel: String,
    processors: usize,
    memory: String,
    /// Members whose metrics could not be fetched, and why.
    unreached: Vec<String>,
}

/// Writes the bundle for the targets that `doctor` has checked. Returns the names of the files in it.
///
/// # Errors
///
/// If the file already exists or cannot be written, a log cannot be read or redacted, or the members reject the
/// operator's key. A partial bundle is removed.
pub async fn make(
    options: &Options,
    targets: &CheckTargets,
    doctor_report: &doctor::Report,
    now: Timestamp,
) -> Result<Vec<String>, Error> {
    let mut configs = Vec::new();
    let mut read_errors = Vec::new();
    // Each epoch has a key share of its own. Its stored configuration is read on purpose: the logs come from the last
    // start, whose secrets may be other files than those that the owner's configuration now names.
    for server in targets.configs.iter().flat_map(|path| local_servers::all(path)) {
        match Config::load_from_outside(&server.path) {
            Ok(config) => configs.push((server.path, config)),
            Err(error) => read_errors.push(error.to_string()),
        }
    }
    read_errors.extend(configs.iter().filter_map(|(_, config)| LaterEpochs::read(&config.data).error));
    let redaction = RedactionRules::of(configs.iter().map(|(_, config)| config));
    read_errors.extend_from_slice(&redaction.read_errors);
    if let (Some(problem), false) = (read_errors.into_iter().next(), options.logs.is_empty()) {
        return Err(Error::Unknown { problem });
    }
    let mut archive = Archive::create(&options.out, redaction, now)?;
    archive.add_json("doctor.json", doctor_report)?;
    let mut unreached = Vec::new();
    if let Some(cluster) = &targets.cluster {
        let view = cluster.view();
        let probes = probe(cluster).await?;
        archive.add_json("status.json", &status::Report::of_cluster(&cluster.trust, &probes, now))?;
        archive
            .add_json("certificates.json", &cert::ExpiryReport::new(view, &probes, now, Duration::ZERO))?;
        let blames = misbehavior::ask(cluster, None).await?;
        archive.add_json("blames.json", &misbehavior::Report::new(view, &blames))?;
        let refusals = misbehavior::refusals(cluster).await?;
        archive.add_json("refusals.json", &misbehavior::SigningRefusalReport::new(view, &refusals))?;
        let metrics = cluster.call_all(async |mut client| {
            client.get_metrics(GetMetricsRequest {}).await.map(|response| response.into_inner().prometheus)
        });
        for (name, response) in metrics.await? {
            match response {
                Ok(text) => archive.add_text(&format!("metrics/{name}.prom"), &text)?,
                Err(problem) => unreached.push(format!("{name}: {problem}")),
            }
        }
    }
    let variables = settings::exported();
    for (path, config) in &configs {
        if let Ok(settings) = Settings::read(path, &variables) {
            archive.add_json(&format!("config/{}.json", config.name), &settings)?;
        }
    }
    for path in &options.logs {
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        archive.add_text(&format!("logs/{name}"), &tail(path)?)?;
    }
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let about = About {
        version: 1,
        time: now.to_string(),
        fairpostctl: env!("CARGO_PKG_VERSION"),
        kernel: read("/proc/version").trim().to_owned(),
        processors: std::thread::available_parallelism().map_or(0, usize::from),
        memory: read("/proc/meminfo").lines().next().unwrap_or_default().to_owned(),
        unreached,
    };
    archive.add_json("about.json", &about)?;
    archive.finish()
}

/// The end of a log, from the beginning of a line.
fn tail(path: &Path) -> Result<String, Error> {
    let io_error = |source| Error::Io { path: path.to_owned(), source };
    let mut file = File::open(path).map_err(io_error)?;
    let length = file.metadata().map_err(io_error)?.len();
    let from = length.saturating_sub(MAX_LOG_BYTES);
    file.seek(SeekFrom::Start(from)).map_err(io_error)?;
    let mut bytes = Vec::new();
    file.take(MAX_LOG_BYTES).read_to_end(&mut bytes).map_err(io_error)?;
    let text = String::from_utf8_lossy(&bytes);
    let text = match (from, text.split_once('\n')) {
        (1.., Some((_, rest))) => rest,
        _ => &text,
    };
    Ok(text.to_owned())
}

/// A tar file that gets its final name only when it is complete.
struct Archive {
    out: PathBuf,
    builder: tar::Builder<NamedTempFile>,
    time: Timestamp,
    redaction: RedactionRules,
    file_names: Vec<String>,
}

impl Archive {
    fn create(out: &Path, redaction: RedactionRules, time: Timestamp) -> Result<Self, Error> {
        if out.exists() {
            return Err(Error::Exists { path: out.to_owned() });
        }
        let file = atomic_file::create_temporary(out)
            .map_err(|source| Error::Io { path: out.to_owned(), source })?;
        let builder = tar::Builder::new(file);
        Ok(Self { out: out.to_owned(), builder, time, redaction, file_names: vec![] })
    }

    fn io_error(&self, source: io::Error) -> Error {
        Error::Io { path: self.out.clone(), source }
    }

    fn add_json<T: Serialize>(&mut self, name: &str, value: &T) -> Result<(), Error> {
        let text = serde_json::to_string_pretty(value);
        let text = text.map_err(|source| Error::Json { name: name.to_owned(), source })?;
        self.add_text(name, &(text + "\n"))
    }

    fn add_text(&mut self, name: &str, text: &str) -> Result<(), Error> {
        let redacted = self.redaction.redact(text);
        let mut header = tar::Header::new_gnu();
        header.set_size(redacted.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(self.time.seconds());
        header.set_cksum();
        // Number duplicate names, which would overwrite each other when unpacked.
        let numbered = (2_u32..).map(|number| format!("{name}.{number}"));
        let mut names = std::iter::once(name.to_owned()).chain(numbered);
        let name = names.find(|name| !self.file_names.contains(name)).unwrap_or_default();
        let appended = self.builder.append_data(&mut header, &name, redacted.as_bytes());
        appended.map_err(|source| self.io_error(source))?;
        self.file_names.push(name);
        Ok(())
    }

    fn finish(self) -> Result<Vec<String>, Error> {
        let Self { out, builder, file_names, .. } = self;
        let persisted = builder.into_inner().and_then(|file| atomic_file::persist(file, &out));
        persisted.map_err(|source| Error::Io { path: out, source })?;
        Ok(file_names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes a support bundle of these files in `folder`, without a cluster. Returns the names of its entries.
    async fn bundle(folder: &Path, configs: &[&str], logs: &[&str]) -> Result<Vec<String>, Error> {
        let paths = |names: &[&str]| names.iter().map(|name| folder.join(name)).collect();
        let options = Options { out: folder.join("bundle.tar"), logs: paths(logs) };
        let targets =
            CheckTargets { configs: paths(configs), cluster: None, request_timeout: Duration::ZERO };
        let report = doctor::Report { version: 1, worst: doctor::Severity::Ok, checks: vec![] };
        make(&options, &targets, &report, Timestamp::EPOCH).await
    }

    #[tokio::test]
    async fn logs_are_refused_if_a_secret_is_unreadable() {
        let folder = tempfile::tempdir().unwrap();
        let config = "name = 'n1'\nlisten = '127.0.0.1:1'\n";
        fs::write(folder.path().join("log"), "said\n").unwrap();
        // A typo, a folder where the share should be, and a credential of a node that does not run.
        for bad_line in ["nmae = 'n1'\n", "share = '.'\n", "passphrase = 'credential:passphrase'\n"] {
            fs::write(folder.path().join("n1.toml"), format!("{config}{bad_line}")).unwrap();
            let result = bundle(folder.path(), &["n1.toml"], &["log"]).await;
            assert!(matches!(result, Err(Error::Unknown { .. })), "{bad_line}: {result:?}");
            assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2, "{bad_line}");
        }
        bundle(folder.path(), &["n1.toml"], &[]).await.unwrap();
    }

    #[tokio::test]
    async fn each_configuration_and_each_log_has_a_name_of_its_own() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        write("n1.toml", "nmae = 'n1'\n");
        for name in ["n2", "n3"] {
            write(&format!("{name}.toml"), &format!("name = '{name}'\nlisten = '127.0.0.1:1'\n"));
        }
        bundle(folder.path(), &["n1.toml", "n2.toml", "n3.toml"], &[]).await.unwrap();
        let mut config_names = Vec::new();
        let mut archive = tar::Archive::new(File::open(folder.path().join("bundle.tar")).unwrap());
        for entry in archive.entries().unwrap() {
            let (mut entry, mut text) = (entry.unwrap(), String::new());
            entry.read_to_string(&mut text).unwrap();
            let name = entry.path().unwrap().display().to_string();
            if let Some(name) = name.strip_prefix("config/") {
                assert!(text.contains(&name.replace(".json", ".toml")), "{name}: {text}");
                config_names.push(name.to_owned());
            }
        }
        assert_eq!(config_names, ["n2.json", "n3.json"]);

        fs::remove_file(folder.path().join("bundle.tar")).unwrap();
        fs::create_dir(folder.path().join("other")).unwrap();
        write("log", "one\n");
        write("other/log", "two\n");
        let names = bundle(folder.path(), &[], &["log", "other/log"]).await.unwrap();
        assert_eq!(names, ["doctor.json", "logs/log", "logs/log.2", "about.json"]);
    }

    #[test]
    fn an_existing_file_is_kept_and_a_partial_bundle_is_removed() {
        let folder = tempfile::tempdir().unwrap();
        let out = folder.path().join("bundle.tar");
        let create = || Archive::create(&out, RedactionRules::default(), Timestamp::EPOCH);
        drop(create().unwrap());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
        fs::write(&out, "mine").unwrap();
        assert!(matches!(create(), Err(Error::Exists { .. })));
        assert_eq!(fs::read(&out).unwrap(), b"mine");
    }

    #[test]
    fn a_long_log_is_cut_to_its_tail_at_a_line_start() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let line = "x".repeat(1023) + "\n";
        fs::write(&path, line.repeat(5000)).unwrap();
        let tail = tail(&path).unwrap();
        assert!(
            tail.len() as u64 <= MAX_LOG_BYTES && tail.starts_with('x') && tail.len().is_multiple_of(1024),
            "{}",
            tail.len()
        );
    }

    #[tokio::test]
    async fn a_later_epochs_share_is_redacted_and_its_configuration_included() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        let config = "name = 'n1'\nlisten = '127.0.0.1:1'\nshare = 'share'\n";
        let share = "5a".repeat(32);
        fs::create_dir_all(folder.path().join("data/epochs/1")).unwrap();
        write("n1.toml", config);
        write("data/epochs/1/fairpostd.toml", config);
        write("data/epochs/1/share", &format!("share = '{share}'\n"));
        write("log", &format!("pasted {share}\n"));
        let names = bundle(folder.path(), &["n1.toml"], &["log"]).await.unwrap();
        assert_eq!(names, ["doctor.json", "config/n1.json", "config/n1.json.2", "logs/log", "about.json"]);
        let archive = fs::read(folder.path().join("bundle.tar")).unwrap();
        assert!(String::from_utf8_lossy(&archive).contains("pasted [secret]"));
    }

    #[tokio::test]
    async fn logs_are_refused_if_later_epochs_cannot_be_listed() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
        write("n1.toml", "name = 'n1'\nlisten = '127.0.0.1:1'\n");
        write("log", "a line\n");
        fs::create_dir(folder.path().join("data")).unwrap();
        // Root ignores permissions, but can't list a regular file either.
        write("data/epochs", "");
        let error = bundle(folder.path(), &["n1.toml"], &["log"]).await.unwrap_err();
        assert!(matches!(&error, Error::Unknown { problem } if problem.contains("data/epochs")), "{error}");
        bundle(folder.path(), &["n1.toml"], &[]).await.unwrap();
    }
}
