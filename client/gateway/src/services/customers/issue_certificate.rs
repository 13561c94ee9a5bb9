//! Creates identities, and certifies them with the provider's CA.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use fairpost::certificates::CertificateBundle;
use fairpost::{Address, Identity, Span, Timestamp, address, ca};
use fairpost_proto::cert_chain::{Anchor, Chain};

use crate::config::{Config, CustomerDomains};
use crate::services::clusters::ClusterPool;
use crate::services::user_certificate_ca;
use crate::storage::encryption_at_rest::StorageCipher;

const DAY: Span = Span::from_seconds(86_400);
/// A certificate is valid for this many days beyond the longest deadline of a mail.
const YEAR: u32 = 365;
/// A certificate is renewed this long before it would expire within a mail's deadline, which leaves time to fix the CA.
const MARGIN: Span = Span::from_seconds(60 * 86_400);

pub(super) struct IdentityIssuer {
    /// The CA's directory.
    authority: PathBuf,
    vault: StorageCipher,
    /// The longest that a cluster gives a recipient to accept.
    longest: Span,
}

impl IdentityIssuer {
    pub(super) fn new(authority: &Path, vault: StorageCipher, longest: Span) -> Self {
        Self { authority: authority.to_owned(), vault, longest }
    }

    /// Checks that the CA can certify each customer domain that is not `known`, with a throwaway key.
    pub(super) fn check(
        &self,
        config: &Config,
        known: &CustomerDomains,
        now: Timestamp,
    ) -> anyhow::Result<()> {
        // The gateway starts while an HSM is down. Restarting with a wrong PIN would soon lock the token.
        if user_certificate_ca::hsm_key(&self.authority)?.is_some() {
            return Ok(());
        }
        for domain in config.customers.iter().filter(|domain| !known.has(domain)) {
            let certify = || {
                let address = address::read(&format!("nobody@{domain}"));
                let address = address.with_context(|| format!("{domain:?} is not a valid mail domain"))?;
                self.certify(&mut Identity::generate(address), now)
                    .with_context(|| format!("cannot certify {domain:?}"))
            };
            certify().map_err(|error| config.error(&["customers", domain], error))?;
        }
        Ok(())
    }

    /// Whether its certificate need not be renewed yet.
    pub(super) fn is_lasting(&self, identity: &Identity, now: Timestamp) -> bool {
        let needed = now.plus(self.longest).plus(MARGIN);
        identity.chain().is_ok_and(|chain| chain.not_after() >= needed)
    }

    /// Whether the configured CA is on this machine, and outlasts the identity's certificate by more than a rounding.
    pub(super) fn can_prolong(&self, identity: &Identity) -> bool {
        let Ok(own) = (ca::Ca { folder: &self.authority, hsm: None }).anchor() else { return false };
        identity.chain().is_ok_and(|chain| chain.not_after().plus(DAY) < own.not_after())
    }

    /// Whether its certificate is from another CA than the configured one. This machine may have none.
    pub(super) fn has_other_ca(&self, identity: &Identity) -> bool {
        identity
            .chain()
            .is_ok_and(|chain| matches!(user_certificate_ca::has_issued(&self.authority, chain), Ok(false)))
    }

    /// Whether a certificate from the configured CA would work in some cluster, and wherever the current one does.
    pub(super) fn can_take_over(&self, identity: &Identity, clusters: &ClusterPool, now: Timestamp) -> bool {
        let (address, mut is_trusted) = (identity.address(), false);
        for cluster in clusters.iter() {
            let trust = cluster.trust();
            let anchor = user_certificate_ca::trust_anchor(&self.authority, trust.view());
            let works = |chain: &Chain| chain.verify(trust.view().anchors(), address.as_str(), now).is_ok();
            if anchor.ok().flatten().is_some_and(|ca| ca.covers(address)) {
                is_trusted = true;
            } else if identity.chain().is_ok_and(works) {
                return false;
            }
        }
        is_trusted
    }

    /// A new, certified identity.
    pub(super) fn generate(&self, address: Address, now: Timestamp) -> anyhow::Result<Identity> {
        let mut identity = Identity::generate(address);
        self.certify(&mut identity, now)?;
        Ok(identity)
    }

    /// Returns the stored identity with a new certificate; `None` if it has to keep its current one.
    pub(super) fn renewed(&self, encrypted: &[u8], now: Timestamp) -> anyhow::Result<Option<Identity>> {
        let mut identity = self.decrypt(encrypted)?;
        match self.certify(&mut identity, now) {
            // The certificate that it has may do for a while, and this machine may have no CA.
            Err(error) if identity.chain().is_ok_and(|chain| chain.not_after() > now) => {
                tracing::warn!("the certificate of {} can't be renewed: {error:#}", identity.address());
                Ok(None)
            }
            is_changed => Ok(is_changed?.then_some(identity)),
        }
    }

    pub(super) fn encrypt(&self, identity: &Identity) -> anyhow::Result<Vec<u8>> {
        self.vault.encrypt(identity.to_secret_text()?.as_bytes())
    }

    pub(super) fn decrypt(&self, encrypted: &[u8]) -> anyhow::Result<Identity> {
        self.vault.decrypt_identity(encrypted)
    }

    /// Issues a new certificate, unless the identity has a long-lived one from this CA. Returns `false` if it is
    /// unchanged.
    fn certify(&self, identity: &mut Identity, now: Timestamp) -> anyhow::Result<bool> {
        let (path, address) = (self.authority.join(ca::CERTIFICATE), identity.address().clone());
        let authority = user_certificate_ca::certificates(&self.authority)?;
        let own =
            authority.certificates().first().context("the CA's certificate file contains no certificate")?;
        let anchors = [Anchor::parse(own.clone()).with_context(|| path.display().to_string())?];
        let is_own = |chain: &&Chain| chain.verify(&anchors, address.as_str(), now).is_ok();
        let until = identity.chain().ok().filter(is_own).map(Chain::not_after);
        if until.is_some() && self.is_lasting(identity, now) {
            return Ok(false);
        }

        let wanted = days(self.longest) + YEAR;
        let issue = |days| user_certificate_ca::issue(&self.authority, identity, ca::Role::User, days, now);
        let issued = match issue(wanted) {
            // The authority ends earlier, and nothing that it issues can last longer.
            Err(ca::Error::Days { not_after, .. }) => {
                let left = if not_after > now { days(now.distance(not_after)) } else { 0 };
                ensure!(left > 0, "the CA in {} expired at {not_after}: create a new one", path.display());
                if until.is_some_and(|until| {
                    until.plus(DAY) >= now.plus(Span::from_seconds(u64::from(left) * 86_400))
                }) {
                    return Ok(false);
                }
                issue(left)
            }
            issued => issued,
        };
        let mut bundle = CertificateBundle::read(issued?.as_bytes())?;
        bundle.extend(authority);
        identity.certify(&bundle, None, now)?;
        Ok(true)
    }
}

/// The whole days in a span.
fn days(span: Span) -> u32 {
    u32::try_from(span.millis() / DAY.millis()).unwrap_or(u32::MAX / 2)
}
