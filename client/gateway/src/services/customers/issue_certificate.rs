//! Creates identities, and certifies them with the provider's CA.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use fairpost::ca::{Ca, Role};
use fairpost::internal::address;
use fairpost::internal::certificates::CertificateBundle;
use fairpost::{Address, Identity, Span, Timestamp, ca};
use fairpost_proto::cert_chain::{Anchor, Chain};

use crate::config::{Config, CustomerDomains};
use crate::services::clusters::ClusterPool;
use crate::services::user_certificate_ca;
use crate::storage::encryption_at_rest::StorageCipher;

const DAY: Span = Span::from_seconds(86_400);
/// A certificate is valid for this many days beyond the longest deadline of a mail.
const EXTRA_VALIDITY_DAYS: u32 = 365;
/// A certificate is renewed this long before it would expire within a mail's deadline, which leaves time to fix the CA.
const RENEWAL_MARGIN: Span = Span::from_seconds(60 * 86_400);

pub(super) struct IdentityIssuer {
    ca_directory: PathBuf,
    cipher: StorageCipher,
    /// The longest that a cluster gives a recipient to accept.
    max_mail_lifetime: Span,
}

impl IdentityIssuer {
    pub(super) fn new(ca_directory: &Path, cipher: StorageCipher, max_mail_lifetime: Span) -> Self {
        Self { ca_directory: ca_directory.to_owned(), cipher, max_mail_lifetime }
    }

    /// Checks with a throwaway key that the CA can certify each customer domain, except `checked_domains`.
    pub(super) fn check_can_certify_domains(
        &self,
        config: &Config,
        checked_domains: &CustomerDomains,
        now: Timestamp,
    ) -> anyhow::Result<()> {
        let takes_mail = config.submission.is_some()
            || config.api.is_some()
            || config.portal.as_ref().is_some_and(|portal| portal.listen.is_some());
        // Skip a CA in an HSM: the gateway must start while that is down, and restarts with a wrong PIN would soon lock
        // it.
        if !takes_mail || user_certificate_ca::hsm_key(&self.ca_directory)?.is_some() {
            return Ok(());
        }
        for domain in config.customers.iter().filter(|domain| !checked_domains.has(domain)) {
            let certify = || {
                let address = address::read(&format!("nobody@{domain}"));
                let address = address.with_context(|| format!("{domain:?} is not a valid mail domain"))?;
                self.certify(&mut Identity::generate(address), now)
                    .with_context(|| format!("cannot certify {domain:?}"))
            };
            certify().map_err(|error| config.setting_error(&["customers", domain], error))?;
        }
        Ok(())
    }

    /// Whether the identity's certificate need not be renewed yet.
    pub(super) fn is_valid_long_enough(&self, identity: &Identity, now: Timestamp) -> bool {
        let required_until = now.plus(self.max_mail_lifetime).plus(RENEWAL_MARGIN);
        identity.chain().is_ok_and(|chain| chain.not_after() >= required_until)
    }

    /// Whether the configured CA is on this machine, and outlasts the identity's certificate by more than a day, the
    /// unit of validity.
    pub(super) fn can_extend_validity(&self, identity: &Identity) -> bool {
        let Ok(anchor) = Ca::new(&self.ca_directory).anchor() else { return false };
        identity.chain().is_ok_and(|chain| chain.not_after().plus(DAY) < anchor.not_after())
    }

    /// Whether the identity's certificate is from another CA than the configured one. False if that CA is not on this
    /// machine.
    pub(super) fn is_from_non_current_ca(&self, identity: &Identity) -> bool {
        identity.chain().is_ok_and(|chain| {
            matches!(user_certificate_ca::has_issued(&self.ca_directory, chain), Ok(false))
        })
    }

    /// Whether a certificate from the configured CA would work in some cluster, and wherever the current one does.
    pub(super) fn can_switch_ca(&self, identity: &Identity, clusters: &ClusterPool, now: Timestamp) -> bool {
        let address = identity.address();
        let mut is_trusted = false;
        for cluster in clusters.iter() {
            let trust = cluster.trust();
            let anchor = user_certificate_ca::trust_anchor(&self.ca_directory, trust.view());
            let is_valid =
                |chain: &Chain| chain.verify(trust.view().anchors(), address.as_str(), now).is_ok();
            if anchor.ok().flatten().is_some_and(|ca| ca.covers(address)) {
                is_trusted = true;
            } else if identity.chain().is_ok_and(is_valid) {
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
    pub(super) fn renew(&self, encrypted: &[u8], now: Timestamp) -> anyhow::Result<Option<Identity>> {
        let mut identity = self.decrypt(encrypted)?;
        match self.certify(&mut identity, now) {
            // Keep the current certificate while it is valid: this machine may have no CA.
            Err(error) if identity.chain().is_ok_and(|chain| chain.not_after() > now) => {
                tracing::warn!("the certificate of {} can't be renewed: {error:#}", identity.address());
                Ok(None)
            }
            is_changed => Ok(is_changed?.then_some(identity)),
        }
    }

    pub(super) fn encrypt(&self, identity: &Identity) -> anyhow::Result<Vec<u8>> {
        self.cipher.encrypt(identity.to_secret_text()?.as_bytes())
    }

    pub(super) fn decrypt(&self, encrypted: &[u8]) -> anyhow::Result<Identity> {
        self.cipher.decrypt_identity(encrypted)
    }

    /// Issues a new certificate, unless the identity has a long-lived one from this CA. Returns `false` if it is
    /// unchanged.
    fn certify(&self, identity: &mut Identity, now: Timestamp) -> anyhow::Result<bool> {
        let (path, address) = (self.ca_directory.join(ca::CERTIFICATE), identity.address().clone());
        let ca_chain = user_certificate_ca::certificates(&self.ca_directory)?;
        let ca_certificate =
            ca_chain.certificates().first().context("the CA's certificate file contains no certificate")?;
        let anchors = [Anchor::parse(ca_certificate.clone()).with_context(|| path.display().to_string())?];
        let is_from_this_ca = |chain: &&Chain| chain.verify(&anchors, address.as_str(), now).is_ok();
        let current_expiry = identity.chain().ok().filter(is_from_this_ca).map(Chain::not_after);
        if current_expiry.is_some() && self.is_valid_long_enough(identity, now) {
            return Ok(false);
        }

        let validity_days = whole_days(self.max_mail_lifetime) + EXTRA_VALIDITY_DAYS;
        let issue = |days| user_certificate_ca::issue(&self.ca_directory, identity, Role::User, days, now);
        let result = match issue(validity_days) {
            // The CA expires earlier, and no certificate can outlast its issuer.
            Err(ca::Error::Days { not_after, .. }) => {
                let days_left = if not_after > now { whole_days(now.distance(not_after)) } else { 0 };
                ensure!(
                    days_left > 0,
                    "the CA in {} expired at {not_after}: create a new one",
                    path.display()
                );
                if current_expiry.is_some_and(|current_expiry| {
                    current_expiry.plus(DAY) >= now.plus(Span::from_seconds(u64::from(days_left) * 86_400))
                }) {
                    return Ok(false);
                }
                issue(days_left)
            }
            result => result,
        };
        let mut bundle = CertificateBundle::read(result?.as_bytes())?;
        bundle.extend(ca_chain);
        identity.certify(&bundle, None, now)?;
        Ok(true)
    }
}

/// The whole days in a span.
fn whole_days(span: Span) -> u32 {
    u32::try_from(span.millis() / DAY.millis()).unwrap_or(u32::MAX / 2)
}
