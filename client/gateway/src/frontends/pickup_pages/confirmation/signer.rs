//! Whether this provider may confirm a mail, and under which of its CAs.

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use fairpost::ca::Role;
use fairpost::internal::address;
use fairpost::internal::certificates::CertificateBundle;
use fairpost::internal::confirmation::{Confirmation, check_sender};
use fairpost::internal::identification::{OperatorId, TrustedCa};
use fairpost::{Address, Identity};
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::{Signed, unverified_payload};
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::Digest;
use tokio::task::spawn_blocking;

use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::services::clusters::Cluster;
use crate::services::confirmers::ConfirmerRejection;
use crate::services::user_certificate_ca;

/// How many days the signer's certificate outlasts the mail's deadline: more than any grace period.
const CERTIFICATE_MARGIN_DAYS: u32 = 30;

/// A CA under which the confirmation of one mail can count.
pub(super) struct Signer {
    ca_directory: PathBuf,
    address: Address,
    nro: Signed<Nro>,
}

impl Signer {
    /// The first suitable CA, among those with the `requested_cas` fingerprints if any are given. Fails with a
    /// [`ConfirmerRejection`] if there is none, or if a party is a customer here, which verifiers can't see from a
    /// provider's CA.
    pub(super) fn choose(
        gateway: &Gateway,
        nro: &Signed<Nro>,
        requested_cas: &[Digest],
    ) -> anyhow::Result<Self> {
        let (config, terms) = (&gateway.config, &nro.payload().terms);
        let (sender, recipient) = (&terms.sender.address, &terms.recipient.address);
        ensure!(
            !config.is_customer(sender) && !config.is_customer(recipient),
            ConfirmerRejection::PARTY_IS_ITS_CUSTOMER
        );
        let trust = cluster_of(gateway, nro.payload())?.trust();
        let sender_ca =
            TrustedCa::of_sender(nro, trust.view().anchors()).ok_or(ConfirmerRejection::NO_SUITABLE_CA)?;
        let (ca_directory, ca) = confirming_cas(config, trust.view(), requested_cas)
            .into_iter()
            .find(|(_, ca)| check_sender((sender, &sender_ca), recipient, ca).is_ok())
            .ok_or(ConfirmerRejection::NO_SUITABLE_CA)?;
        let issuing_ca = user_certificate_ca::read_ca_details(&ca_directory)?;
        let constraints = [&issuing_ca, &ca].into_iter().flat_map(|ca| ca.domains.iter().flatten());
        let domains = config.customers.first().into_iter().chain(constraints).map(String::as_str);
        let address = (ca.operator().map(OperatorId::as_str).into_iter().chain(domains))
            .filter_map(|domain| address::read(&format!("postmaster@{domain}")).ok())
            .find(|address| issuing_ca.covers(address) && ca.covers(address))
            .with_context(|| format!("the CA in {} may certify no postmaster", ca_directory.display()))?;
        Ok(Self { ca_directory, address, nro: nro.clone() })
    }

    /// Signs with a key that is then discarded, so that the CA's key is the only one to protect.
    pub(super) async fn sign(self, confirmation: Confirmation) -> anyhow::Result<Vec<u8>> {
        let now = fairpost::now();
        let days = u32::try_from(now.distance(self.nro.payload().terms.expires).millis() / 86_400_000)?;
        spawn_blocking(move || {
            let mut signer = Identity::generate(self.address);
            let certificate = user_certificate_ca::issue(
                &self.ca_directory,
                &signer,
                Role::Confirmer,
                days + CERTIFICATE_MARGIN_DAYS,
                now,
            )?;
            let mut chain = CertificateBundle::read(certificate.as_bytes())?;
            chain.extend(user_certificate_ca::certificates(&self.ca_directory)?);
            signer.certify(&chain, None, now)?;
            let signed = signer.sign(confirmation)?;
            unverified_payload::<Confirmation>(signed.bytes())
                .context("the CA's chain is too long for a confirmation")?;
            Ok(signed.bytes().to_vec())
        })
        .await?
    }

    /// Signs a stored confirmation again, with the same answer and time, unless this CA has certified its signer. The
    /// confirmation page signs without knowing which CAs the sender's provider accepts, and either provider may have
    /// replaced a CA since.
    pub(super) async fn re_sign_if_needed(self, stored: Vec<u8>) -> anyhow::Result<Vec<u8>> {
        let signed = Signed::<Confirmation>::parse(&stored)?;
        if user_certificate_ca::has_issued(&self.ca_directory, signed.signer())? {
            return Ok(stored);
        }
        let confirmation = Confirmation::new(&self.nro, signed.payload().choice, signed.payload().time);
        self.sign(confirmation).await
    }
}

/// This provider's CAs for confirmations; only those with the `requested_cas` fingerprints, if any are given.
pub(super) fn confirming_cas(
    config: &Config,
    view: &View,
    requested_cas: &[Digest],
) -> Vec<(PathBuf, TrustedCa)> {
    let readable_cas = user_certificate_ca::confirming_directories(config).filter_map(|ca_directory| {
        let ca = user_certificate_ca::trust_anchor_or_self(ca_directory, view);
        Some((
            ca_directory.to_owned(),
            ca.inspect_err(|error| tracing::warn!("cannot read a CA: {error:#}")).ok()?,
        ))
    });
    readable_cas
        .filter(|(_, ca)| requested_cas.is_empty() || requested_cas.contains(&ca.fingerprint))
        .collect()
}

pub(super) fn cluster_of<'g>(gateway: &'g Gateway, nro: &Nro) -> anyhow::Result<&'g Cluster> {
    let cluster = gateway.clusters.iter().find(|cluster| cluster.trust().cluster() == nro.terms.cluster);
    cluster.context("this gateway does not use the mail's cluster")
}
