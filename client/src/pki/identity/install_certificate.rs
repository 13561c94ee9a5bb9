//! Installs the certificate that a CA has issued for an identity.

use std::cmp::Reverse;
use std::mem;

use fairpost_proto::cert_chain::{self, Anchor, Chain};
use fairpost_proto::delivery_terms::Address;
use fairpost_proto::ids::{KeyId, Timestamp};
use fairpost_proto::trust::Trust;

use super::{Identity, untrusted_cert_advice};
use crate::pki::certificates::path::{self, CertificatePath, Failure, ValidationContext};
use crate::pki::certificates::{self, CertificateBundle};

/// Why a certificate is rejected. The identity is unchanged.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CertifyError {
    /// None of the certificates is for the identity's key.
    #[error(
        "no certificate in the file is for this identity's key {expected}{}. Send your CA the request from \
         `fairpost identity request`, and install the certificate that it issues",
        found.as_ref().map(|key| format!(", but one for key {key}")).unwrap_or_default()
    )]
    ForeignKey {
        /// The identity's key.
        expected: KeyId,
        /// The key of the first certificate that has a supported key type.
        found: Option<KeyId>,
    },
    /// The certificate spells the address in a way that no cluster accepts.
    #[error(
        "the certificate is for {found:?}, which is unusable: clusters compare addresses exactly, with the domain \
         in lower case. Ask your CA for a certificate for {address:?}, spelled exactly like that"
    )]
    Spelling {
        /// The address in the certificate.
        found: String,
        /// The correct spelling.
        address: Address,
    },
    /// The certificate spells the address differently, and the identity's current certificate is still valid.
    #[error(
        "the new certificate is for {found:?}, but your current address is {address:?}, and pending mails \
         can be opened only if the capitalization matches. Ask your CA for a certificate for exactly the \
         current address, or install this one after the current certificate expires at {not_after}"
    )]
    OtherSpelling {
        /// The address in the certificate.
        found: Address,
        /// The identity's address.
        address: Address,
        /// When the current certificate expires.
        not_after: Timestamp,
    },
    /// The certificate is not for this address, not valid now, or not for signing mail.
    #[error(
        "the certificate is not valid for {address}: {source}. {}",
        untrusted_cert_advice::for_problem(source)
    )]
    Unsuitable {
        /// The identity's address.
        address: Address,
        /// What is wrong.
        source: cert_chain::Error,
    },
    /// The issuer's certificate is present, and shows that one of the two was altered after it was issued.
    #[error(
        "the certificate is damaged, or {issuer:?} did not issue it: its signature does not verify ({source}). \
         Save the certificates again from their source, or ask your CA for them again"
    )]
    Damaged {
        /// The claimed issuer.
        issuer: String,
        /// What is wrong.
        source: cert_chain::Error,
    },
    /// No cluster can trust this CA.
    #[error(
        "no cluster can trust a certificate that {issuer:?} has issued{}: ask for one from a CA that signs with \
         Ed25519, with ECDSA on P-256 or P-384, or with RSA of 2048 bits or more",
        source.as_ref().map(|problem| format!(" ({problem})")).unwrap_or_default()
    )]
    Issuer {
        /// The issuer.
        issuer: String,
        /// What is wrong with its certificate; `None` if the problem is evident from the signature alone.
        source: Option<cert_chain::Error>,
    },
    /// The cluster does not trust the certificate: it does not chain to any of the cluster's CAs.
    #[error(
        "the cluster does not trust this certificate: {source}. {}",
        untrusted_cert_advice::for_problem(source)
    )]
    NotBelieved {
        /// Why not.
        source: cert_chain::Error,
    },
}

/// The result of installing a certificate.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct InstallResult {
    /// The previous spelling of the address, if the certificate's differs in letter case. Older cards still have it.
    pub address_before: Option<Address>,
    /// The issuer of the last certificate, if the issuer's own certificate was missing and no cluster was given. In
    /// that case the last signature has not been verified.
    pub unproven_issuer: Option<String>,
}

impl Identity {
    /// Installs the certificate for this identity's key, with its chain up to a CA. Order does not matter, and
    /// unrelated certificates are ignored. If `cluster` is given, it must trust the chain.
    ///
    /// If there are only CA certificates, they are added to the identity's current chain.
    ///
    /// # Errors
    ///
    /// [`CertifyError`]: the identity stays as it was.
    #[doc(hidden)]
    pub fn certify(
        &mut self,
        certificates: &CertificateBundle,
        cluster: Option<&Trust>,
        now: Timestamp,
    ) -> Result<InstallResult, CertifyError> {
        let anchors = cluster.map(|cluster| cluster.view().anchors());
        let (address, path) = self.find_path(certificates, anchors, now)?;
        self.chain = Some(path.chain);
        let old_address = mem::replace(&mut self.address, address);
        let address_before = Some(old_address).filter(|old_address| *old_address != self.address);
        Ok(InstallResult { address_before, unproven_issuer: path.unverified_issuer })
    }

    /// Finds the certificate path to install, and the address as the certificate spells it.
    pub(super) fn find_path(
        &self,
        bundle: &CertificateBundle,
        anchors: Option<&[Anchor]>,
        now: Timestamp,
    ) -> Result<(Address, CertificatePath), CertifyError> {
        let installed = self.chain.as_ref().map(Chain::certificates).unwrap_or_default();
        let candidates: Vec<&[u8]> =
            bundle.certificates().iter().chain(installed).map(Vec::as_slice).collect();
        let mut leaves = self.own_certificates(bundle)?;
        if leaves.is_empty() {
            let extended_path = self.extend_installed_chain(bundle, &candidates, anchors, now);
            return extended_path.unwrap_or_else(|| Err(self.key_mismatch_error(bundle)));
        }
        // Try the one that expires last first, since the bundle may also contain its predecessor.
        leaves.sort_by_key(|chain| Reverse(chain.not_after()));
        let mut failure = None;
        for der in leaves.iter().flat_map(Chain::certificates) {
            match self.build_path(der, &candidates, anchors, now) {
                Err(error) => failure = failure.or(Some(error)),
                result => return result,
            }
        }
        Err(failure.unwrap_or_else(|| self.key_mismatch_error(bundle)))
    }

    /// The bundle's certificates for this identity's key, each as a chain of one.
    fn own_certificates(&self, bundle: &CertificateBundle) -> Result<Vec<Chain>, CertifyError> {
        let (key, expected) = (self.verifying_key().to_bytes(), self.key_id());
        let mut problem = None;
        let mut leaves = Vec::new();
        for der in bundle.certificates().iter().filter(|der| der.windows(key.len()).any(|part| part == key)) {
            match Chain::parse(vec![der.clone()]) {
                Ok(chain) if chain.leaf_key().key_id() == expected => leaves.push(chain),
                Ok(_) => {}
                Err(error) => problem = problem.or(Some(error)),
            }
        }
        match problem {
            Some(source) if leaves.is_empty() => {
                Err(CertifyError::Unsuitable { address: self.address.clone(), source })
            }
            _ => Ok(leaves),
        }
    }

    /// Extends the installed chain with the bundle's CA certificates. `None` if they add nothing to it, or the bundle
    /// has other certificates too.
    fn extend_installed_chain(
        &self,
        bundle: &CertificateBundle,
        candidates: &[&[u8]],
        anchors: Option<&[Anchor]>,
        now: Timestamp,
    ) -> Option<Result<(Address, CertificatePath), CertifyError>> {
        let installed = self.chain.as_ref()?.certificates();
        let is_not_ca = |der: &Vec<u8>| {
            matches!(
                Anchor::parse(der.clone()),
                Err(cert_chain::Error::NotAuthority { .. } | cert_chain::Error::Der { .. })
            )
        };
        if bundle.certificates().iter().any(is_not_ca) {
            return None;
        }
        let (leaf, context) = (
            installed.first()?,
            ValidationContext { address: self.address.as_str(), at: now, anchors: None },
        );
        let installed_candidates: Vec<&[u8]> = installed.iter().map(Vec::as_slice).collect();
        let (old_path, new_path) = (
            path::find(leaf, &installed_candidates, context).ok()?,
            path::find(leaf, candidates, context).ok()?,
        );
        let is_extended = old_path.chain.certificates() != new_path.chain.certificates()
            || (old_path.unverified_issuer.is_some() && new_path.unverified_issuer.is_none());
        is_extended.then(|| self.build_path(leaf, candidates, anchors, now))
    }

    /// Builds the certification path from `leaf`. One that leads to none of `anchors` is untrusted (`NotBelieved`).
    fn build_path(
        &self,
        leaf: &[u8],
        candidates: &[&[u8]],
        anchors: Option<&[Anchor]>,
        now: Timestamp,
    ) -> Result<(Address, CertificatePath), CertifyError> {
        let address = self.certified_address(leaf, now)?;
        let result =
            path::find(leaf, candidates, ValidationContext { address: address.as_str(), at: now, anchors });
        let path = result.map_err(|failure| match failure {
            Failure::Certificate(source) => CertifyError::Unsuitable { address: address.clone(), source },
            Failure::RejectedByIssuer { problem: source, .. } if source.is_forbidden() => {
                CertifyError::Unsuitable { address: address.clone(), source }
            }
            Failure::RejectedByIssuer { issuer, problem: source } if path::indicates_tampering(&source) => {
                CertifyError::Damaged { issuer, source }
            }
            Failure::RejectedByIssuer { issuer, problem } => {
                CertifyError::Issuer { issuer, source: Some(problem) }
            }
            Failure::Untrusted { problem: source } => CertifyError::NotBelieved { source },
        })?;
        Ok((address, path))
    }

    /// The identity's address as the certificate spells it, if the two differ only in letter case. The spelling can't
    /// change while the current certificate is valid.
    fn certified_address(&self, leaf: &[u8], now: Timestamp) -> Result<Address, CertifyError> {
        let address = self.address.clone();
        let mut names = certificates::addresses(leaf);
        if names.iter().any(|name| name == address.as_str()) {
            return Ok(address);
        }
        names.retain(|name| name.eq_ignore_ascii_case(address.as_str()));
        let usable = names.iter().find_map(|name| Address::parse(name).ok());
        let not_after = self.chain.as_ref().map(Chain::not_after).filter(|end| now <= *end);
        match (usable, not_after) {
            (Some(found), Some(not_after)) => Err(CertifyError::OtherSpelling { found, address, not_after }),
            (Some(found), None) => Ok(found),
            // Either no name matches, which path validation reports, or its domain has capitals, which current clusters
            // accept but an `Address` can't have.
            (None, _) => Ok(address),
        }
    }

    /// The error for a bundle that has no certificate for this identity's key.
    fn key_mismatch_error(&self, bundle: &CertificateBundle) -> CertifyError {
        let mut chains = bundle.certificates().iter().filter_map(|der| Chain::parse(vec![der.clone()]).ok());
        let found = chains.next().map(|chain| chain.leaf_key().key_id());
        CertifyError::ForeignKey { expected: self.key_id(), found }
    }
}
