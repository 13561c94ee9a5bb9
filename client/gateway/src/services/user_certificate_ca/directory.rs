//! A CA's directory: `ca.crt`, and either `ca.key` or `pkcs11.toml`, which names a key in an HSM.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf, absolute};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use fairpost::ca::{self, Ca, Pkcs11Key, Role};
use fairpost::internal::certificates::CertificateBundle;
use fairpost::internal::identification::{OperatorId, TrustedCa};
use fairpost::internal::{address, secret_file};
use fairpost::{Address, Identity, Timestamp};
use fairpost_proto::armor;

use crate::config::Pkcs11;
use crate::model::{domain, random_id};

const HSM_SETTINGS_FILE: &str = "pkcs11.toml";

/// By directory. A key keeps its session, and remembers a rejected PIN, until the process ends.
static HSM_KEYS: Mutex<BTreeMap<PathBuf, Arc<Pkcs11Key>>> = Mutex::new(BTreeMap::new());
/// By directory: when its HSM was last asked to sign, and the error if it failed.
static LAST_HSM_USES: Mutex<BTreeMap<PathBuf, (Instant, Option<String>)>> = Mutex::new(BTreeMap::new());
/// An HSM may charge for each signature.
const HSM_PROBE_INTERVAL: Duration = Duration::from_secs(30);

/// The token on which new keys are generated.
pub struct HsmToken {
    pub module: PathBuf,
    pub label: String,
    pub pin_file: PathBuf,
}

/// Reads an operator ID as people type a domain.
///
/// # Errors
///
/// When it is not a domain.
pub fn read_operator_id(input: &str) -> anyhow::Result<OperatorId> {
    let postmaster = address::read(&format!("postmaster@{}", input.trim().trim_end_matches('.'))).ok();
    let id = postmaster.and_then(|postmaster| OperatorId::parse(domain(&postmaster)));
    id.with_context(|| format!("{input:?} is not a valid operator ID: give your own domain"))
}

/// Creates a CA for these domains, or for any address. Returns a description for the administrator.
///
/// # Errors
///
/// When a domain is invalid, the directory has a CA already, or the HSM fails.
pub fn create(
    operator: Option<&OperatorId>,
    directory: &Path,
    name: &str,
    domains: &[String],
    hsm: Option<&HsmToken>,
) -> anyhow::Result<String> {
    let domains = domains.iter().map(|input| {
        let address = address::read(&format!("postmaster@{input}"));
        Ok(domain(&address.with_context(|| format!("{input:?} is not a valid mail domain"))?).to_owned())
    });
    let domains = domains.collect::<anyhow::Result<Vec<_>>>()?;
    let settings = hsm.map(|hsm| {
        let (module, pin_file) = (absolute(&hsm.module)?, absolute(&hsm.pin_file)?);
        anyhow::Ok(Pkcs11 {
            module,
            token: hsm.label.clone(),
            key: format!("fairpost-ca-{}", random_id()),
            pin_file,
        })
    });
    let settings = settings.transpose()?;
    let key = settings.as_ref().map(open_hsm_key).transpose()?;
    let ca = Ca::new(directory).with_hsm(key.as_ref());
    // Remove the empty directory after a failure, since `fairpost-gateway init` would refuse to overwrite it.
    ca.init_for_operator(operator, name, &domains, fairpost::now())
        .inspect_err(|_| drop(fs::remove_dir(directory)))?;
    settings.iter().try_for_each(|settings| write_hsm_settings(directory, settings))?;
    let new_ca = TrustedCa::new(&ca.anchor()?, &[]);
    Ok(format!(
        "{} {}\n    SHA-256 {}\n    {}\n",
        directory.join(ca::CERTIFICATE).display(),
        new_ca.scope(),
        new_ca.fingerprint,
        new_ca.operator_label()
    ))
}

/// The CA's own certificate, followed by those of its issuers if it is an intermediate CA.
pub(crate) fn certificates(directory: &Path) -> anyhow::Result<CertificateBundle> {
    let path = directory.join(ca::CERTIFICATE);
    let read = || anyhow::Ok(CertificateBundle::read(&fs::read(&path)?)?);
    read().with_context(|| path.display().to_string())
}

/// Copies a CA into a new directory.
pub(crate) fn copy(source: &Path, directory: &Path) -> anyhow::Result<()> {
    fs::create_dir(directory)?;
    fs::copy(source.join(ca::CERTIFICATE), directory.join(ca::CERTIFICATE))?;
    if let Some(settings) = read_hsm_settings(source)? {
        return write_hsm_settings(directory, &settings);
    }
    fs::copy(source.join(ca::KEY), directory.join(ca::KEY))?;
    Ok(fs::set_permissions(directory.join(ca::KEY), fs::Permissions::from_mode(0o600))?)
}

/// Issues a certificate in PEM. This call blocks.
pub(crate) fn issue(
    directory: &Path,
    owner: &Identity,
    role: Role<'_>,
    days: u32,
    now: Timestamp,
) -> Result<String, ca::Error> {
    let to_io_error = |error| ca::Error::Io {
        path: directory.to_owned(),
        source: std::io::Error::other(format!("{error:#}")),
    };
    let hsm = hsm_key(directory).map_err(to_io_error)?;
    let result = Ca::new(directory).with_hsm(hsm.as_deref()).issue(
        owner.address(),
        &owner.verifying_key(),
        role,
        days,
        now,
    );
    // Other errors are about the request, and come before the HSM is asked.
    if hsm.is_some() && matches!(result, Ok(_) | Err(ca::Error::Io { .. })) {
        let last_use = (Instant::now(), result.as_ref().err().map(ToString::to_string));
        LAST_HSM_USES.lock().unwrap_or_else(PoisonError::into_inner).insert(directory.to_owned(), last_use);
    }
    result
}

/// Has the CA's key sign, unless it is in an HSM that was used just now. Returns the time of the signature. This call
/// blocks.
pub(crate) fn probe(directory: &Path, now: Instant) -> anyhow::Result<Instant> {
    let last_use = || LAST_HSM_USES.lock().unwrap_or_else(PoisonError::into_inner).get(directory).cloned();
    match last_use().filter(|(at, _)| now < *at + HSM_PROBE_INTERVAL) {
        Some((_, Some(error))) => bail!(error),
        Some((at, None)) => return Ok(at),
        None => {}
    }
    // Nobody can use this certificate: it expired in 1970, and its key is dropped.
    let throwaway_identity = Identity::generate(Address::parse("nobody@probe.invalid")?);
    issue(directory, &throwaway_identity, Role::User, 0, Timestamp::EPOCH)?;
    Ok(last_use().map_or(now, |(at, _)| at))
}

/// `None` if the key is in a file. It does not contact the HSM.
pub(crate) fn hsm_key(directory: &Path) -> anyhow::Result<Option<Arc<Pkcs11Key>>> {
    let mut keys = HSM_KEYS.lock().unwrap_or_else(PoisonError::into_inner);
    if !keys.contains_key(directory)
        && let Some(settings) = read_hsm_settings(directory)?
    {
        keys.insert(directory.to_owned(), Arc::new(open_hsm_key(&settings)?));
    }
    Ok(keys.get(directory).cloned())
}

fn open_hsm_key(settings: &Pkcs11) -> anyhow::Result<Pkcs11Key> {
    let pin = secret_file::read(&settings.pin_file).context("cannot read the HSM's PIN")?;
    Ok(Pkcs11Key::new(&settings.module, &settings.token, &settings.key, pin.trim()))
}

fn read_hsm_settings(directory: &Path) -> anyhow::Result<Option<Pkcs11>> {
    let path = directory.join(HSM_SETTINGS_FILE);
    if !path.exists() {
        return Ok(None);
    }
    let key = directory.join(ca::KEY);
    ensure!(
        !key.exists(),
        "{HSM_SETTINGS_FILE} names a key in an HSM, but {} is still on this disk",
        key.display()
    );
    let read = || anyhow::Ok(toml::from_str::<Pkcs11>(&armor::checked_text(&fs::read(&path)?)?)?);
    let (settings, base) = (read().with_context(|| path.display().to_string())?, absolute(directory)?);
    Ok(Some(Pkcs11 {
        module: base.join(&settings.module),
        pin_file: base.join(&settings.pin_file),
        ..settings
    }))
}

fn write_hsm_settings(directory: &Path, settings: &Pkcs11) -> anyhow::Result<()> {
    Ok(fs::write(directory.join(HSM_SETTINGS_FILE), toml::to_string(settings)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Provider;

    #[test]
    fn an_hsm_is_probed_only_when_unused() {
        let provider = Provider::new();
        let (config, folder) = (provider.config(""), provider.folder.path().join("ca"));
        probe(&folder, Instant::now()).unwrap();
        fs::rename(folder.join(ca::KEY), folder.join("pin")).unwrap();
        let settings = "module = 'missing.so'\ntoken = 'post'\nkey = 'ca'\npin_file = 'pin'";
        fs::write(folder.join(HSM_SETTINGS_FILE), settings).unwrap();
        let last_use = || LAST_HSM_USES.lock().unwrap().get(&folder).map(|(at, _)| *at);
        super::super::end(&config, &folder, fairpost::now()).unwrap();
        assert_eq!(last_use(), None, "the expiry needs no HSM");

        let identity = Identity::generate(Address::parse("anna@example.org").unwrap());
        issue(&folder, &identity, Role::User, 1, fairpost::now()).unwrap_err();
        let used = last_use().unwrap();
        for (now, is_probed) in [(used, false), (used + HSM_PROBE_INTERVAL, true)] {
            assert!(probe(&folder, now).unwrap_err().to_string().contains("missing.so"));
            assert_eq!(last_use() != Some(used), is_probed);
        }
    }
}
