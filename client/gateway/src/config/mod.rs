//! The gateway's configuration: one TOML file, and optionally one more for each customer.
//!
//! May use: `model`.
//!
//! Relative paths are relative to the file's own directory. An unknown key is an error, so that a typo can't silently
//! select a default. Environment variables (`FAIRPOST_GATEWAY_…`, with a double underscore between table and key)
//! override the file.

mod branding_and_defaults;
mod customer_rules;
mod customers;
mod portal;
mod retention;
mod services;
mod sources;
mod toml_sections;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use fairpost_common::container_environment;
use figment::Figment;
use figment::providers::{Env, Format as _, Toml};
use serde::{Deserialize, Serialize};

use crate::model::retention::Setting;
use crate::model::{MAX_REMINDERS, domain};
pub use branding_and_defaults::BrandingAndMailDefaults;
pub use customer_rules::AddressSet;
pub use customers::CustomerDomains;
pub use portal::{PortalConfig, PortalDomain};
pub use retention::RecordedRetention;
pub use services::{
    ConfirmerConfig, DeliveryEvidenceConfig, Oidc, PdfSigningConfig, Pkcs11, ScannerConfig, SealLevel,
    ServedProvider, Sms, Unscanned,
};
use sources::ConfigFile;
pub use sources::Sources;
pub use toml_sections::{
    Api, Cluster, Connector, KeyDirectoryConfig, NotificationMailLimits, PickupPagesConfig,
    RecipientKeySources, Submission,
};
pub(crate) use toml_sections::{MAX_ATTACHED_BYTES, MAX_BYTES, PostfixLogin, Relay, RelayTls};

/// The prefix of environment variables that override the configuration.
pub(crate) const ENVIRONMENT: &str = "FAIRPOST_GATEWAY_";
/// Variables with that prefix that stand for flags.
const FLAG_VARIABLES: &[&str] = &["config", "log", "log_format"];
/// The default file of the login secret, in the directory of `keys`.
pub(crate) const SECRET_FILE_NAME: &str = "submission.secret";
/// The file that `restrict-dkim.sh` writes there.
const POSTFIX_CERTIFICATE_FILE_NAME: &str = "postfix.crt";

/// Why a configuration was rejected.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file can't be read.
    #[error("the configuration {path} can't be read: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    /// The syntax is wrong, a key is missing, or a variable of the environment is wrong.
    #[error("the configuration {path}: {source}")]
    Invalid { path: PathBuf, source: Box<figment::Error> },
    /// A setting is wrong, or conflicts with another.
    #[error("the configuration {path}: {problem}")]
    Conflict {
        path: PathBuf,
        /// What is wrong, and what to do.
        problem: String,
    },
}

/// The configuration. A part whose table is missing does not run, so that parts can run on different machines.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The gateway's own mail domain: notifications come from it, and bounces go to it.
    pub domain: String,
    /// The domains whose users send through this gateway. It creates identities for nobody else.
    #[serde(default)]
    pub customers: CustomerDomains,
    /// Configured domains that a running gateway has left out of `customers`, since they may have a new owner.
    #[serde(skip)]
    pub inactive_customers: CustomerDomains,
    /// A directory with a file `DOMAIN.toml` for each further customer.
    pub customer_directory: Option<PathBuf>,
    /// The default language of mails and pages.
    #[serde(default = "default_language")]
    pub language: String,
    /// The data directory, and the default location of the database and the sealed mails.
    #[serde(default = "default_data")]
    pub data: PathBuf,
    /// `postgres://…`; by default SQLite in `data`. Gateways that share a database share the work.
    pub database: Option<String>,
    /// `s3://BUCKET?endpoint=URL&region=REGION`; by default a directory in `data`.
    pub files: Option<String>,
    /// How many days after their deadline mails are removed, with their delivery certificates. Both parties have
    /// already received them by mail.
    #[serde(default = "default_keep_days")]
    pub keep_days: u32,
    /// The age identity (`age-keygen`) that decrypts the secrets in the database; mode 0600.
    #[serde(default = "default_keys")]
    pub keys: PathBuf,
    /// Further age recipients (`age1…`) for whom secrets are encrypted, so that the provider can recover them without
    /// `keys`.
    #[serde(default)]
    pub recovery: Vec<String>,
    /// The directory with `ca.crt` and `ca.key` of the CA that certifies customers.
    #[serde(default = "default_authority")]
    pub authority: PathBuf,
    /// The directories of further CAs that only sign confirmations, while `authority` is being replaced.
    #[serde(default)]
    pub confirming_authorities: Vec<PathBuf>,
    /// New mails are distributed among these by weight.
    pub clusters: Vec<Cluster>,
    /// The LMTP server that receives mails from Postfix.
    pub submission: Option<Submission>,
    /// The port for customers' hosted mail services.
    pub connector: Option<Connector>,
    /// The SMTP client that submits mails to Postfix.
    #[serde(default)]
    pub relay: Relay,
    /// Notifications to senders.
    #[serde(default)]
    pub receipts: NotificationMailLimits,
    /// The pickup pages for recipients.
    pub pickup: Option<PickupPagesConfig>,
    /// The key directory that serves customers' cards to other providers.
    pub directory: Option<KeyDirectoryConfig>,
    /// Where recipients' cards are looked up.
    #[serde(default)]
    pub cards: RecipientKeySources,
    /// The HTTP API.
    pub api: Option<Api>,
    /// The senders' portal.
    pub portal: Option<PortalConfig>,
    /// Where metrics and `/healthz` are served over plain HTTP.
    pub metrics_listen: Option<SocketAddr>,
    /// Allows a `metrics_listen` other than loopback.
    #[serde(default)]
    pub metrics_remote: bool,
    /// A directory with files `CODE.ftl` that override texts or add languages.
    pub texts: Option<PathBuf>,
    /// The provider's identity, and the defaults for all mails.
    #[serde(default)]
    pub provider: BrandingAndMailDefaults,
    /// Overrides of `provider` for individual customer domains.
    #[serde(default)]
    pub domains: BTreeMap<String, BrandingAndMailDefaults>,
    /// Proofs of posting, and how long evidence is kept.
    #[serde(default)]
    pub evidence: DeliveryEvidenceConfig,
    /// The seal on delivery certificates; without it they are not sealed.
    pub seal: Option<PdfSigningConfig>,
    /// The malware scanner; without it no mail is scanned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scanner: Option<ScannerConfig>,
    /// The service that sends codes by SMS.
    pub sms: Option<Sms>,
    /// OpenID providers, by the name that senders use.
    #[serde(default)]
    pub oidc: BTreeMap<String, Oidc>,
    /// Other providers that confirm recipients' answers, by the name that senders use.
    #[serde(default)]
    pub confirmers: BTreeMap<String, ConfirmerConfig>,
    /// Other providers for which this one confirms.
    #[serde(default)]
    pub confirm_for: BTreeMap<String, ServedProvider>,
    #[serde(skip)]
    pub sources: Sources,
    #[serde(skip)]
    pub recorded_retention: RecordedRetention,
    /// Set by the demo, and by no file or variable. Mails can expire within seconds, and no public webhook is called.
    #[serde(skip)]
    pub is_demo: bool,
}

fn default_language() -> String {
    "en".to_owned()
}

fn default_data() -> PathBuf {
    "data".into()
}

const fn default_keep_days() -> u32 {
    90
}

fn default_keys() -> PathBuf {
    "gateway.key".into()
}

fn default_authority() -> PathBuf {
    "ca".into()
}

impl Config {
    /// Reads the file at `path`, and applies overrides from the environment.
    ///
    /// # Errors
    ///
    /// Any [`Error`]; each names the file and what is wrong.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let mut config = Self::read_storage(path)?;
        config.read_customers()?;
        config.find_conflict().map_or(Ok(config), Err)
    }

    /// Like `read`, for commands that only need the database, files and keys. It skips the customers' files, so no mail
    /// may be sent with the result.
    ///
    /// # Errors
    ///
    /// When the main file can't be read or parsed.
    pub fn read_storage(path: &Path) -> Result<Self, Error> {
        let main = ConfigFile::read(path)?;
        let ignored_variables = container_environment::service_links(ENVIRONMENT).join(", ");
        if !ignored_variables.is_empty() {
            tracing::warn!(
                ignored = ignored_variables,
                "ignoring variables that Kubernetes sets for a Service"
            );
        }
        let environment = Env::prefixed(ENVIRONMENT).ignore(FLAG_VARIABLES);
        let environment =
            environment.filter(|key| !container_environment::is_service_link(key.as_str())).split("__");
        let merged = Figment::new().merge(Toml::string(&main.text)).merge(environment);
        let mut config: Self = merged.extract().map_err(|error: figment::Error| {
            if error.path.is_empty()
                || error.origins().iter().any(|from| from.metadata.name.contains(ENVIRONMENT))
            {
                return Error::Invalid { path: path.to_owned(), source: Box::new(error) };
            }
            let keys: Vec<_> = error.path.iter().map(String::as_str).collect();
            main.error(&keys, &format!("{}: {}", keys.join("."), error.kind))
        })?;
        config.sources.main_file = main;
        config.sources.explicit_settings =
            Setting::ALL.into_iter().filter(|setting| merged.contains(setting.key())).collect();
        config.resolve_paths(path.parent().unwrap_or(Path::new(".")));
        Ok(config)
    }

    /// The short lifetime of the demo's mails to `expire@` or `expire+TAG@`. It is set at submission, because a signed
    /// deadline can't be moved later.
    pub(crate) fn demo_lifetime(&self, recipient: &fairpost::Address) -> Option<fairpost::Span> {
        let is_expire_address = recipient.as_str().split(['+', '@']).next() == Some("expire");
        (self.is_demo && is_expire_address).then_some(fairpost::Span::from_seconds(10))
    }

    /// The database URL.
    pub fn database(&self) -> String {
        let default_url = || format!("sqlite://{}?mode=rwc", self.data.join("gateway.db").display());
        self.database.clone().unwrap_or_else(default_url)
    }

    /// The directory or S3 URL where sealed mails and proofs are stored.
    pub fn files(&self) -> String {
        self.files.clone().unwrap_or_else(|| self.data.join("files").display().to_string())
    }

    /// Whether this address is in a customer domain.
    pub fn is_customer(&self, address: &fairpost::Address) -> bool {
        self.customers.has(domain(address))
    }

    /// A setting for this sender's mails: that of the sender's domain, or else the provider's.
    pub(crate) fn setting<'c, T>(
        &'c self,
        sender: &fairpost::Address,
        get: impl Fn(&'c BrandingAndMailDefaults) -> Option<T>,
    ) -> Option<T> {
        self.domains.get(domain(sender)).and_then(&get).or_else(|| get(&self.provider))
    }

    /// The first problem that `check` finds in the provider's or a domain's settings.
    pub(crate) fn profile_error(
        &self,
        check: impl Fn(&BrandingAndMailDefaults) -> Option<String>,
    ) -> Option<Error> {
        let provider_error = check(&self.provider).map(|problem| self.setting_error(&["provider"], problem));
        provider_error.or_else(|| {
            self.domains
                .iter()
                .find_map(|(name, profile)| Some(self.setting_error(&["domains", name], check(profile)?)))
        })
    }

    /// The public URL of the pickup pages, without a trailing slash.
    pub(crate) fn pickup_url(&self) -> Option<&str> {
        let url = self.relay.pickup_url.as_ref().or(self.pickup.as_ref().map(|pickup| &pickup.url))?;
        Some(url.trim_end_matches('/'))
    }

    /// The name under which recipients see a confirming provider.
    pub(crate) fn confirmer_label<'c>(&'c self, name: &'c str) -> &'c str {
        self.confirmers.get(name).map_or(name, |confirmer| &confirmer.label)
    }

    /// The largest mail that the provider expects mail servers to carry.
    pub(crate) fn max_smtp_bytes(&self) -> u64 {
        self.submission.as_ref().map_or(0, |settings| settings.max_bytes).max(MAX_BYTES)
    }

    /// The public URL of the verification page.
    pub(crate) fn verification_page(&self) -> Option<String> {
        self.pickup_url().map(|url| format!("{url}/verify"))
    }

    /// Whether Postfix has a re-injection port that does not sign mail. It is optional without incoming mail.
    pub(crate) fn has_unsigned_relay(&self) -> bool {
        self.submission.as_ref().is_some_and(|submission| submission.inbound_listen.is_some())
            || self.relay.inbound_address != Relay::default().inbound_address
    }

    /// The file with the secret by which Postfix and the gateway log in to each other.
    pub(crate) fn login_secret_file(&self) -> PathBuf {
        let configured_path = self.submission.as_ref().and_then(|settings| settings.secret_file.clone());
        configured_path.unwrap_or_else(|| self.keys.with_file_name(SECRET_FILE_NAME))
    }

    fn resolve_paths(&mut self, base: &Path) {
        for path in [&mut self.data, &mut self.keys, &mut self.authority, &mut self.cards.folder] {
            *path = base.join(&path);
        }
        for cluster in &mut self.clusters {
            cluster.trust = base.join(&cluster.trust);
        }
        if let Some(mailboxes) = self.directory.as_mut().and_then(|directory| directory.mailboxes.as_mut()) {
            *mailboxes = base.join(&mailboxes);
        }
        if let Some(pickup) = &mut self.pickup {
            pickup.authority = base.join(&pickup.authority);
        }
        let mut paths: Vec<&mut PathBuf> = self.texts.iter_mut().chain(&mut self.provider.logo).collect();
        paths.extend(self.domains.values_mut().flat_map(|profile| &mut profile.logo));
        paths.extend(&mut self.customer_directory);
        paths.extend(self.relay.ca_file.iter_mut().chain(&mut self.relay.password_file));
        paths.extend(self.submission.iter_mut().flat_map(|submission| &mut submission.secret_file));
        paths.extend(self.sms.iter_mut().flat_map(|sms| &mut sms.token_file));
        paths.extend(self.api.iter_mut().flat_map(|api| &mut api.support_token_file));
        paths.extend(self.oidc.values_mut().map(|oidc| &mut oidc.client_secret_file));
        let portal_domains = self.portal.iter_mut().flat_map(|portal| portal.domains.values_mut());
        paths.extend(
            portal_domains.flat_map(|domain| &mut domain.oidc).map(|oidc| &mut oidc.client_secret_file),
        );
        paths.extend(self.confirmers.values_mut().map(|confirmer| &mut confirmer.token_file));
        paths.extend(self.confirm_for.values_mut().map(|provider| &mut provider.token_file));
        paths.extend(&mut self.confirming_authorities);
        paths.extend(&mut self.evidence.fonts);
        if let Some(seal) = &mut self.seal {
            paths.extend(
                [&mut seal.key, &mut seal.certificate, &mut seal.password_file].into_iter().flatten(),
            );
            paths.extend(seal.pkcs11.iter_mut().flat_map(|hsm| [&mut hsm.module, &mut hsm.pin_file]));
        }
        for path in paths {
            *path = base.join(&path);
        }
        let certificate = self.keys.with_file_name(POSTFIX_CERTIFICATE_FILE_NAME);
        self.relay.postfix_login = (self.relay.host.is_none() && certificate.exists())
            .then(|| PostfixLogin { certificate, secret_file: self.login_secret_file() });
    }

    fn find_conflict(&self) -> Option<Error> {
        if let Some(name) = self.domains.keys().find(|name| !self.customers.has(name)) {
            return Some(self.setting_error(
                &["domains", name],
                format!("[domains.{name:?}] is for a domain that is not in `customers`"),
            ));
        }
        let mut secrets = self.connector.iter().flat_map(|connector| connector.secrets.keys());
        if let Some(name) = secrets.find(|name| !self.customers.has(name)) {
            let problem = format!("connector.secrets names {name:?}, which is not in `customers`");
            return Some(self.setting_error(&["connector", "secrets", name], problem));
        }
        let general = self.general_conflict().map(|problem| self.setting_error(&[], problem));
        general
            .or_else(|| self.profile_error(|profile| self.profile_conflict(profile)))
            .or_else(|| self.customer_rules_conflict())
            .or_else(|| self.portal_conflict())
    }

    fn general_conflict(&self) -> Option<String> {
        if self.clusters.iter().all(|cluster| cluster.weight == 0) {
            return Some("no cluster has a weight above 0: add one to [[clusters]]".to_owned());
        }
        if self.customers.is_empty() {
            return Some(
                "`customers` in the configuration is empty: list the domains whose users may send".to_owned(),
            );
        }
        if !self.confirm_for.is_empty() && self.pickup_url().is_none() {
            return Some("[confirm_for] needs the table [pickup], whose pages take the answers".to_owned());
        }
        if self.connector.is_some() && self.submission.is_none() {
            return Some("[connector] needs the table [submission], whose limits it shares".to_owned());
        }
        if self.evidence.keep_days.is_some_and(|days| days < self.keep_days) {
            return Some(format!("evidence.keep_days is less than keep_days ({})", self.keep_days));
        }
        let exposed_address =
            self.metrics_listen.filter(|address| !address.ip().is_loopback() && !self.metrics_remote);
        exposed_address.map(|address| {
            format!(
                "metrics_listen is {address}, but metrics have no TLS and no authentication; use a loopback \
                 address, or set metrics_remote = true on a trusted network"
            )
        })
    }

    /// What is wrong with the provider's or a domain's defaults for reminders, confirming provider or second factor.
    fn profile_conflict(&self, profile: &BrandingAndMailDefaults) -> Option<String> {
        if profile.reminders.as_ref().is_some_and(|reminders| reminders.len() > MAX_REMINDERS) {
            return Some(format!("the setting `reminders` has more than {MAX_REMINDERS} entries"));
        }
        if let Some(name) =
            profile.confirmer.as_ref().filter(|name| *name != "none" && !self.confirmers.contains_key(*name))
        {
            return Some(format!("confirmer needs the table [confirmers.{name}]"));
        }
        let factor = profile.factor.as_deref()?;
        match (factor, factor.strip_prefix("oidc:")) {
            ("sms", _) if self.sms.is_none() => {
                Some("the value sms for the setting factor needs the table [sms]".to_owned())
            }
            (_, Some(name)) if !self.oidc.contains_key(name) => {
                Some(format!("the setting `factor` needs the table [oidc.{name}]"))
            }
            ("none" | "passphrase" | "sms", _) | (_, Some(_)) => None,
            _ => Some(format!(
                "the setting factor is {factor:?}, and must be passphrase, sms, oidc:NAME or none"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use fairpost::Address;

    use super::*;

    const MINIMAL: &str = "domain = 'certified.example.org'\ncustomers = ['Example.org']\n\
        clusters = [{ name = 'one', trust = 'one.trust' }]\n";

    fn read(text: &[u8]) -> Result<Config, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("gateway.toml");
        std::fs::write(&path, text).unwrap();
        let config = Config::read(&path).map_err(|error| error.to_string());
        // Make the paths relative, since each call has another temporary directory.
        config.map(|mut config| {
            let own = |path: &Path| path.strip_prefix(folder.path()).map_or(path.to_owned(), Path::to_owned);
            for path in [&mut config.data, &mut config.keys, &mut config.authority, &mut config.cards.folder]
            {
                *path = own(path);
            }
            config
        })
    }

    #[test]
    fn a_minimal_configuration_is_valid() {
        let config = read(MINIMAL.as_bytes()).unwrap();
        let paths = [&config.data, &config.keys, &config.authority, &config.cards.folder];
        assert_eq!(paths, ["data", "gateway.key", "ca", "cards"].map(Path::new));
        assert_eq!(config.database(), "sqlite://data/gateway.db?mode=rwc");
        assert_eq!((config.files().as_str(), config.clusters[0].weight), ("data/files", 1));
        assert!(config.submission.is_none() && config.pickup.is_none() && config.api.is_none());
        let is_customer = |address| config.is_customer(&Address::parse(address).unwrap());
        assert!(is_customer("anna@example.org"));
        assert!(!is_customer("anna@mail.example.org") && !is_customer("anna@example.org.example.net"));
        let elsewhere = read(format!("data = '/var/lib/x'\n{MINIMAL}").as_bytes()).unwrap();
        assert_eq!(elsewhere.data, Path::new("/var/lib/x"));
    }

    #[test]
    fn a_file_from_any_editor_is_read() {
        let lines = MINIMAL.replace('\n', "\r\n");
        let utf16: Vec<u8> = format!("\u{feff}{lines}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [lines.as_bytes(), format!("\u{feff}{lines}").as_bytes(), &utf16] {
            assert_eq!(read(saved).unwrap().domain, "certified.example.org");
        }
    }

    #[test]
    fn errors_name_the_invalid_setting() {
        for (line, words) in [
            ("custommers = []", "custommers"),
            ("[pickup]\nlisten = '127.0.0.1:1'", "url"),
            ("[api]\nlisten = 'here'", "api"),
            ("[domains.'example.net']\ndays = 7", "not in `customers`"),
            ("[provider]\nreminders = ['soon']", "not a duration such as 3d"),
            ("[domains.'example.org']\nfactor = 'sms'", "needs the table [sms]"),
            ("[provider]\nfactor = 'password'", "must be passphrase"),
            ("[evidence]\nkeep_days = 10", "less than keep_days"),
            ("metrics_listen = '0.0.0.0:9000'", "metrics_listen is 0.0.0.0:9000"),
        ] {
            let error = read(format!("{MINIMAL}{line}").as_bytes()).unwrap_err();
            assert!(error.contains(words) && error.contains("gateway.toml"), "{error}");
        }
        for (text, words) in [
            (MINIMAL.replace("'Example.org'", ""), "`customers` in the configuration is empty"),
            (MINIMAL.replace(" }]", ", weight = 0 }]"), "no cluster has a weight above 0"),
            (format!("{MINIMAL}# {}", "x".repeat(100_000)), "the limit is 65536"),
        ] {
            let error = read(text.as_bytes()).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
        let missing = Config::read(Path::new("nowhere/gateway.toml")).unwrap_err().to_string();
        assert!(missing.contains("nowhere/gateway.toml can't be read"), "{missing}");
    }

    /// Runs itself in a child process, since environment variables would affect other tests.
    #[test]
    fn the_environment_overrides_the_file() {
        if std::env::var_os("FAIRPOST_GATEWAY_DOMAIN").is_some() {
            let config = read(MINIMAL.as_bytes()).unwrap();
            assert_eq!((config.domain.as_str(), config.relay.timeout_seconds), ("other.example.org", 7));
            return;
        }
        let output = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "config::tests::the_environment_overrides_the_file"])
            .env("FAIRPOST_GATEWAY_DOMAIN", "other.example.org")
            .env("FAIRPOST_GATEWAY_RELAY__TIMEOUT_SECONDS", "7")
            .env("FAIRPOST_GATEWAY_LOG", "debug")
            .output()
            .unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && stdout.contains("1 passed"), "{stdout}");
    }
}
