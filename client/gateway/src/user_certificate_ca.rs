//! The provider's CAs, which certify that an address belongs to a key.

mod directory;

use std::path::Path;

use anyhow::{Context as _, bail};
use fairpost::ca::{self, Ca, Role};
use fairpost::identification::TrustedCa;
use fairpost::{Address, Identity, Span, Timestamp, Trust};
use fairpost_proto::cluster_config::View;

use crate::Config;
pub use directory::{HsmToken, create};
pub(crate) use directory::{copy, hsm_key, issue};

/// Longer than any certificate is valid. A request for this many days fails with the CA's own expiry date.
const TOO_MANY_DAYS: u32 = 400 * 365;

/// Whom a CA certifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertifiedUserGroup {
    Customers,
    /// Anybody who picks up a mail here.
    Recipients,
}

impl CertifiedUserGroup {
    /// One word for it, in metrics and messages.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Customers => "customers",
            Self::Recipients => "recipients",
        }
    }

    /// The key of its directory in the configuration.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Customers => "authority",
            Self::Recipients => "pickup.authority",
        }
    }
}

/// The CAs that the configuration names, with their directories.
pub fn all(config: &Config) -> impl Iterator<Item = (CertifiedUserGroup, &Path)> {
    let recipients =
        config.pickup.as_ref().map(|pickup| (CertifiedUserGroup::Recipients, pickup.authority.as_path()));
    std::iter::once((CertifiedUserGroup::Customers, config.authority.as_path())).chain(recipients)
}

/// When the CA's certificate expires.
///
/// # Errors
///
/// When its files can't be read, or do not match.
pub fn end(config: &Config, folder: &Path, now: Timestamp) -> anyhow::Result<Timestamp> {
    let somebody = somebody(config.customers.first().context("`customers` in the configuration is empty")?)?;
    match issue(folder, &somebody, Role::User, TOO_MANY_DAYS, now) {
        Err(ca::Error::Days { not_after, .. }) => Ok(not_after),
        Err(error) => Err(error.into()),
        Ok(_) => Ok(now.plus(Span::from_seconds(u64::from(TOO_MANY_DAYS) * 86_400))),
    }
}

/// Checks, with a throwaway key, that the cluster trusts this CA's certificates for this domain.
///
/// # Errors
///
/// When the CA can't certify anybody now, or the cluster would not trust it.
pub fn is_believed(domain: &str, folder: &Path, cluster: &Trust, now: Timestamp) -> anyhow::Result<()> {
    let mut somebody = somebody(domain)?;
    let certificate = issue(folder, &somebody, Role::User, 1, now)?;
    somebody.install(&certificate, now)?;
    match somebody.standing(Some(cluster), now).problem {
        None => Ok(()),
        Some(problem) => bail!("{}", problem.found),
    }
}

/// The CA in this directory, as verifiers of the view's proofs see it if it is a trust anchor.
pub(crate) fn describe(folder: &Path, view: &View) -> anyhow::Result<TrustedCa> {
    Ok(TrustedCa::new(&Ca { folder, hsm: None }.anchor()?, view.anchors()))
}

/// Somebody at this domain who is nobody.
fn somebody(domain: &str) -> anyhow::Result<Identity> {
    let address = format!("nobody@{domain}");
    Ok(Identity::generate(
        Address::parse(&address)
            .with_context(|| format!("customers: {domain} is not a valid mail domain"))?,
    ))
}
