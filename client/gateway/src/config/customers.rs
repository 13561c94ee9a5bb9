//! The customers: their list, their files in `customer_directory`, and what a reload takes over.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Deref;
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_path_to_error::Segment;
use sha2::{Digest as _, Sha256};

use super::sources::ConfigFile;
use super::{BrandingAndMailDefaults, Config, Error, PortalDomain};

/// The customers' domains in their configured order, with an index.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(from = "Vec<String>", into = "Vec<String>")]
pub struct CustomerDomains {
    list: Vec<String>,
    index: HashSet<String>,
}

impl CustomerDomains {
    /// Ignores letter case.
    pub fn has(&self, domain: &str) -> bool {
        self.index.contains(&domain.to_ascii_lowercase())
    }

    pub(crate) fn push(&mut self, domain: String) {
        self.index.insert(domain.to_ascii_lowercase());
        self.list.push(domain);
    }
}

impl From<Vec<String>> for CustomerDomains {
    fn from(list: Vec<String>) -> Self {
        Self { index: list.iter().map(|domain| domain.to_ascii_lowercase()).collect(), list }
    }
}

impl From<CustomerDomains> for Vec<String> {
    fn from(domains: CustomerDomains) -> Self {
        domains.list
    }
}

impl Deref for CustomerDomains {
    type Target = [String];

    fn deref(&self) -> &[String] {
        &self.list
    }
}

/// Lowercases a table's keys, so that it can be looked up by an address's domain. Of keys that differ only in case, the
/// first wins.
fn lowercase_keys<T>(table: &mut BTreeMap<String, T>) {
    *table = std::mem::take(table)
        .into_iter()
        .rev()
        .map(|(name, value)| (name.to_ascii_lowercase(), value))
        .collect();
}

impl Config {
    /// Merges each file in `customer_directory` into `customers`, `domains` and the portal's and connector's tables.
    pub(super) fn read_customers(&mut self) -> Result<(), Error> {
        lowercase_keys(&mut self.domains);
        self.portal.iter_mut().for_each(|portal| lowercase_keys(&mut portal.domains));
        self.connector.iter_mut().for_each(|connector| lowercase_keys(&mut connector.secrets));
        let Some(directory) = self.customer_directory.clone() else { return Ok(()) };
        let paths =
            std::fs::read_dir(&directory).and_then(|files| files.map(|file| Ok(file?.path())).collect());
        let paths: BTreeSet<_> = paths.map_err(|source| Error::Io { path: directory.clone(), source })?;
        for path in paths {
            let name = path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
            // Editors and Kubernetes keep hidden files there.
            if let Some(name) = name.strip_suffix(".toml").filter(|_| !name.starts_with('.')) {
                self.add_customer(name, ConfigFile::read(&path)?, &directory)?;
            }
        }
        Ok(())
    }

    fn add_customer(&mut self, name: &str, source: ConfigFile, directory: &Path) -> Result<(), Error> {
        let file_error = |problem: String| Error::Conflict { path: source.path.clone(), problem };
        let domain = idna::domain_to_ascii_strict(name).ok().filter(|domain| domain.contains('.'));
        let domain = domain
            .ok_or_else(|| file_error("name the file after its domain, as in example.org.toml".to_owned()))?;
        if self.customers.has(&domain)
            || self.domains.contains_key(&domain)
            || self.portal.as_ref().is_some_and(|portal| portal.domains.contains_key(&domain))
            || self.connector.as_ref().is_some_and(|connector| connector.secrets.contains_key(&domain))
        {
            let other_file =
                self.sources.customer_files.get(&domain).unwrap_or(&self.sources.main_file).path.display();
            return Err(file_error(format!(
                "{domain} is also configured in {other_file}: keep a customer in one file"
            )));
        }
        let mut table: toml::Table =
            toml::from_str(&source.text).map_err(|error| file_error(error.to_string()))?;
        if let Some(value) = table.remove("portal") {
            let mut settings: PortalDomain = parse(&source, Some("portal"), value)?;
            if let Some(oidc) = &mut settings.oidc {
                oidc.client_secret_file = directory.join(&oidc.client_secret_file);
            }
            let missing_table_error =
                || source.error(&["portal"], "[portal] needs that table in gateway.toml too");
            self.portal.as_mut().ok_or_else(missing_table_error)?.domains.insert(domain.clone(), settings);
        }
        if let Some(value) = table.remove("connector_secrets") {
            let secret_digests = parse(&source, Some("connector_secrets"), value)?;
            // The connector may run on another machine with the same directory.
            if let Some(connector) = &mut self.connector {
                connector.secrets.insert(domain.clone(), secret_digests);
            }
        }
        let mut profile: BrandingAndMailDefaults = parse(&source, None, table.into())?;
        profile.logo = profile.logo.map(|logo| directory.join(logo));
        self.domains.insert(domain.clone(), profile);
        self.customers.push(domain.clone());
        self.sources.customer_files.insert(domain, source);
        Ok(())
    }

    /// Treats these customers, in lower case, as if they were not configured.
    pub(crate) fn deactivate_customers(&mut self, domains: Vec<String>) {
        let inactive = CustomerDomains::from(domains);
        self.customers =
            self.customers.iter().filter(|domain| !inactive.has(domain)).cloned().collect::<Vec<_>>().into();
        self.domains.retain(|domain, _| !inactive.has(domain));
        if let Some(portal) = &mut self.portal {
            let mut domains = std::mem::take(&mut portal.domains);
            domains.retain(|domain, _| !inactive.has(domain));
            portal.replace_domains(domains);
        }
        if let Some(connector) = &mut self.connector {
            connector.secrets.retain(|domain, _| !inactive.has(domain));
        }
        self.inactive_customers = inactive;
    }

    /// A hash that is equal on gateways with the same customers, whatever their file paths and enabled components.
    pub(crate) fn customers_digest(&self) -> u32 {
        let mut hash = Sha256::new();
        for domain in self.customers.index.iter().collect::<BTreeSet<_>>() {
            let file = self
                .sources
                .customer_files
                .get(domain)
                .and_then(|file| file.text.parse::<toml::Table>().ok());
            let profile = self
                .domains
                .get(domain)
                .map(|profile| BrandingAndMailDefaults { logo: None, ..profile.clone() });
            hash.update(serde_json::to_vec(&(domain, file, profile)).unwrap_or_default());
        }
        hash.finalize().first_chunk().copied().map_or(0, u32::from_be_bytes)
    }

    /// This configuration with the customers of `new`, and the other keys that differ, which need a restart.
    pub(crate) fn with_customers_of(&self, new: &Self) -> anyhow::Result<(Self, Vec<String>)> {
        let Self { customers, customer_directory, domains, provider, sources, portal, connector, .. } =
            new.clone();
        let mut merged_config =
            Self { customers, customer_directory, domains, provider, sources, ..self.clone() };
        merged_config.sources.explicit_settings.clone_from(&self.sources.explicit_settings);
        if let Some(next_portal) = &mut merged_config.portal {
            next_portal.replace_domains(portal.map(|portal| portal.domains).unwrap_or_default());
        }
        if let Some(next_connector) = &mut merged_config.connector {
            next_connector.secrets = connector.map(|connector| connector.secrets).unwrap_or_default();
        }
        let keys_needing_restart =
            changed_keys("", &serde_json::to_value(&merged_config)?, &serde_json::to_value(new)?);
        match merged_config.find_conflict() {
            Some(error) => {
                anyhow::bail!("{error}; a change of {} needs a restart", keys_needing_restart.join(", "))
            }
            None => Ok((merged_config, keys_needing_restart)),
        }
    }
}

fn parse<T: DeserializeOwned>(
    source: &ConfigFile,
    key: Option<&str>,
    value: toml::Value,
) -> Result<T, Error> {
    serde_path_to_error::deserialize(value).map_err(|error| {
        let nested_keys = error.path().iter().map_while(|segment| match segment {
            Segment::Map { key } => Some(key.as_str()),
            _ => None,
        });
        let keys: Vec<_> = key.into_iter().chain(nested_keys).collect();
        source.error(&keys, &format!("{}: {}", keys.join("."), error.inner().message()))
    })
}

/// The keys whose values differ. The values are left out, since one such as `database` may contain a password.
fn changed_keys(prefix: &str, old: &Value, new: &Value) -> Vec<String> {
    match (old, new) {
        _ if old == new => Vec::new(),
        (Value::Object(old), Value::Object(new)) => {
            let keys: BTreeSet<_> = old.keys().chain(new.keys()).collect();
            let changes_under = |key: &String| {
                let [old, new] = [old, new].map(|table| table.get(key).unwrap_or(&Value::Null));
                changed_keys(&format!("{prefix}{key}."), old, new)
            };
            keys.into_iter().flat_map(changes_under).collect()
        }
        _ => vec![prefix.trim_end_matches('.').to_owned()],
    }
}
