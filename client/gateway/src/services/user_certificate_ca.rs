//! The provider's CAs, which certify that an address belongs to a key.

mod directory;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, bail, ensure};
use fairpost::ca::{self, Ca, Role};
use fairpost::internal::identification::{OperatorId, TrustedCa};
use fairpost::{Address, Identity, Span, Timestamp, Trust};
use fairpost_proto::cert_chain::{Anchor, Chain};
use fairpost_proto::cluster_config::View;

use crate::config::Config;
pub use directory::{HsmToken, create, read_operator_id};
pub(crate) use directory::{certificates, copy, hsm_key, issue, probe};

/// Longer than any certificate is valid. A request for this many days fails with the CA's own expiry date.
const TOO_MANY_DAYS: u32 = 400 * 365;

/// Whom a CA certifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CertifiedUserGroup {
    Customers,
    /// Anybody who picks up a mail here.
    Recipients,
}

impl CertifiedUserGroup {
    /// One word for it, in metrics and messages.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Customers => "customers",
            Self::Recipients => "recipients",
        }
    }

    /// The key of its directory in the configuration.
    pub(crate) const fn key(self) -> &'static str {
        match self {
            Self::Customers => "authority",
            Self::Recipients => "pickup.authority",
        }
    }
}

/// The CAs that the configuration names, with their directories.
pub(crate) fn all(config: &Config) -> impl Iterator<Item = (CertifiedUserGroup, &Path)> {
    let recipients =
        config.pickup.as_ref().map(|pickup| (CertifiedUserGroup::Recipients, pickup.authority.as_path()));
    std::iter::once((CertifiedUserGroup::Customers, config.authority.as_path())).chain(recipients)
}

/// The directories of the CAs that sign confirmations, in order of preference.
pub(crate) fn confirming_directories(config: &Config) -> impl Iterator<Item = &Path> {
    std::iter::once(&config.authority).chain(&config.confirming_authorities).map(PathBuf::as_path)
}

/// The operator IDs of those configured CAs that are on this machine. There should be at most one.
pub fn operator_ids(config: &Config) -> BTreeSet<OperatorId> {
    let directories = all(config).map(|(_, directory)| directory).chain(confirming_directories(config));
    directories.filter_map(|directory| read_ca_details(directory).ok()?.operator().cloned()).collect()
}

/// When the CA's certificate expires. It contacts no HSM.
///
/// # Errors
///
/// When its files can't be read, or do not match.
pub(crate) fn end(config: &Config, directory: &Path, now: Timestamp) -> anyhow::Result<Timestamp> {
    let identity =
        throwaway_identity(config.customers.first().context("`customers` in the configuration is empty")?)?;
    match issue(directory, &identity, Role::User, TOO_MANY_DAYS, now) {
        Err(ca::Error::Days { not_after, .. }) => Ok(not_after),
        Err(error) => Err(error.into()),
        Ok(_) => Ok(now.plus(Span::from_seconds(u64::from(TOO_MANY_DAYS) * 86_400))),
    }
}

/// Checks that the CA can issue certificates now. Returns the time at which its key last signed. This call blocks.
pub(crate) fn expect_usable(directory: &Path) -> anyhow::Result<Instant> {
    ensure!(fairpost::now() < Ca::new(directory).anchor()?.not_after(), "it has expired");
    probe(directory, Instant::now())
}

/// Checks, with a throwaway key, that the cluster trusts this CA's certificates for this domain.
///
/// # Errors
///
/// When the CA can't certify anybody now, or the cluster would not trust it.
pub(crate) fn is_believed(
    domain: &str,
    directory: &Path,
    cluster: &Trust,
    now: Timestamp,
) -> anyhow::Result<()> {
    let mut identity = throwaway_identity(domain)?;
    let certificate = issue(directory, &identity, Role::User, 1, now)?;
    identity.install(&certificate, now)?;
    // `standing` is the status of the identity's certificate, and `found` describes the problem.
    match identity.standing(Some(cluster), now).problem {
        None => Ok(()),
        Some(problem) => bail!("{}", problem.found),
    }
}

/// What verifiers of the view's proofs see of the CA in this directory; `None` if the view has no anchor for it.
pub(crate) fn trust_anchor(directory: &Path, view: &View) -> anyhow::Result<Option<TrustedCa>> {
    let (bundle, anchors) = (certificates(directory)?, view.anchors());
    let find = |predicate: fn(&Anchor, &[u8]) -> bool| {
        anchors.iter().find(|anchor| bundle.certificates().iter().any(|der| predicate(anchor, der)))
    };
    let anchor = find(Anchor::is_same_ca).or_else(|| find(Anchor::has_issued));
    Ok(anchor.map(|anchor| TrustedCa::new(anchor, anchors)))
}

/// The view's [`trust_anchor`] for the CA in this directory, or else the details of the CA itself.
pub(crate) fn trust_anchor_or_self(directory: &Path, view: &View) -> anyhow::Result<TrustedCa> {
    trust_anchor(directory, view)?.map_or_else(|| read_ca_details(directory), Ok)
}

/// Describes the CA from its own certificate, without a cluster's trust anchors.
pub(crate) fn read_ca_details(directory: &Path) -> anyhow::Result<TrustedCa> {
    Ok(TrustedCa::new(&Ca::new(directory).anchor()?, &[]))
}

/// Whether the CA in this directory signed the chain's first certificate.
pub(crate) fn has_issued(directory: &Path, chain: &Chain) -> anyhow::Result<bool> {
    let anchor = Ca::new(directory).anchor()?;
    Ok(chain.certificates().first().is_some_and(|leaf| anchor.has_issued(leaf)))
}

/// Whether the cluster has trusted a CA of this chain, and trusts none of them now.
pub(crate) fn was_removed(chain: &Chain, trust: &Trust) -> bool {
    let has_ca = |view: &View| {
        view.anchors().iter().any(|anchor| chain.certificates().iter().any(|der| anchor.has_issued(der)))
    };
    !has_ca(trust.view())
        && (0..trust.view().epoch()).rev().filter_map(|epoch| trust.view_of(epoch)).any(has_ca)
}

fn throwaway_identity(domain: &str) -> anyhow::Result<Identity> {
    let address = format!("nobody@{domain}");
    Ok(Identity::generate(
        Address::parse(&address)
            .with_context(|| format!("customers: {domain} is not a valid mail domain"))?,
    ))
}
