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
    /// The certificate does not chain to any of the cluster's CAs.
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
    pub fn certify(
        &mut self,
        certificates: &CertificateBundle,
        cluster: Option<&Trust>,
        now: Timestamp,
    ) -> Result<InstallResult, CertifyError> {
        let anchors = cluster.map(|cluster| cluster.view().anchors());
        let (address, path) = self.find_path(certificates, anchors, now)?;
        self.chain = Some(path.chain);
        let before = mem::replace(&mut self.address, address);
        let address_before = Some(before).filter(|before| *before != self.address);
        Ok(InstallResult { address_before, unproven_issuer: path.unproven })
    }

    /// Finds the certificate path to install, and the address as the certificate spells it.
    pub(super) fn find_path(
        &self,
        bundle: &CertificateBundle,
        anchors: Option<&[Anchor]>,
        now: Timestamp,
    ) -> Result<(Address, CertificatePath), CertifyError> {
        let held = self.chain.as_ref().map(Chain::certificates).unwrap_or_default();
        let all: Vec<&[u8]> = bundle.certificates().iter().chain(held).map(Vec::as_slice).collect();
        let mut own = self.own_certificates(bundle)?;
        if own.is_empty() {
            let completed = self.complete(bundle, &all, anchors, now);
            return completed.unwrap_or_else(|| Err(self.foreign_key(bundle)));
        }
        // The one before may have come along.
        own.sort_by_key(|chain| Reverse(chain.not_after()));
        let mut failure = None;
        for der in own.iter().flat_map(Chain::certificates) {
            match self.lead_up(der, &all, anchors, now) {
                Err(error) => failure = failure.or(Some(error)),
                found => return found,
            }
        }
        Err(failure.unwrap_or_else(|| self.foreign_key(bundle)))
    }

    /// The certificates for this identity's key, each by itself.
    fn own_certificates(&self, bundle: &CertificateBundle) -> Result<Vec<Chain>, CertifyError> {
        let (key, expected) = (self.verifying_key().to_bytes(), self.key_id());
        let mut problem = None;
        let mut own = Vec::new();
        for der in bundle.certificates().iter().filter(|der| der.windows(key.len()).any(|part| part == key)) {
            match Chain::parse(vec![der.clone()]) {
                Ok(chain) if chain.leaf_key().key_id() == expected => own.push(chain),
                Ok(_) => {}
                Err(error) => problem = problem.or(Some(error)),
            }
        }
        match problem {
            Some(source) if own.is_empty() => {
                Err(CertifyError::Unsuitable { address: self.address.clone(), source })
            }
            _ => Ok(own),
        }
    }

    /// The certificate that the identity has, with CAs' that have come later; none if they add nothing to it.
    fn complete(
        &self,
        bundle: &CertificateBundle,
        all: &[&[u8]],
        anchors: Option<&[Anchor]>,
        now: Timestamp,
    ) -> Option<Result<(Address, CertificatePath), CertifyError>> {
        let held = self.chain.as_ref()?.certificates();
        let is_person = |der: &Vec<u8>| {
            matches!(
                Anchor::parse(der.clone()),
                Err(cert_chain::Error::NotAuthority { .. } | cert_chain::Error::Der { .. })
            )
        };
        if bundle.certificates().iter().any(is_person) {
            return None;
        }
        let (own, purpose) =
            (held.first()?, ValidationContext { address: self.address.as_str(), at: now, anchors: None });
        let known: Vec<&[u8]> = held.iter().map(Vec::as_slice).collect();
        let (before, after) = (path::find(own, &known, purpose).ok()?, path::find(own, all, purpose).ok()?);
        let is_more = before.chain.certificates() != after.chain.certificates()
            || (before.unproven.is_some() && after.unproven.is_none());
        is_more.then(|| self.lead_up(own, all, anchors, now))
    }

    fn lead_up(
        &self,
        own: &[u8],
        all: &[&[u8]],
        anchors: Option<&[Anchor]>,
        now: Timestamp,
    ) -> Result<(Address, CertificatePath), CertifyError> {
        let address = self.spelling(own, now)?;
        let found = path::find(own, all, ValidationContext { address: address.as_str(), at: now, anchors });
        let path = found.map_err(|failure| match failure {
            Failure::Certificate(source) => CertifyError::Unsuitable { address: address.clone(), source },
            Failure::Link { problem: source, .. } if source.is_forbidden() => {
                CertifyError::Unsuitable { address: address.clone(), source }
            }
            Failure::Link { issuer, problem: source } if path::is_damage(&source) => {
                CertifyError::Damaged { issuer, source }
            }
            Failure::Link { issuer, problem } => CertifyError::Issuer { issuer, source: Some(problem) },
            Failure::NotBelieved { problem: source } => CertifyError::NotBelieved { source },
        })?;
        Ok((address, path))
    }

    /// The identity's address as the certificate writes it, if capitals are all that differs.
    fn spelling(&self, own: &[u8], now: Timestamp) -> Result<Address, CertifyError> {
        let address = self.address.clone();
        let mut names = certificates::addresses(own);
        if names.iter().any(|name| name == address.as_str()) {
            return Ok(address);
        }
        names.retain(|name| name.eq_ignore_ascii_case(address.as_str()));
        let usable = names.iter().find_map(|name| Address::parse(name).ok());
        let not_after = self.chain.as_ref().map(Chain::not_after).filter(|end| now <= *end);
        match (usable, not_after) {
            (Some(found), Some(not_after)) => Err(CertifyError::OtherSpelling { found, address, not_after }),
            (Some(found), None) => Ok(found),
            // Capitals in the domain. Today's rules take them, and no identity can have them.
            (None, _) => Ok(address),
        }
    }

    fn foreign_key(&self, bundle: &CertificateBundle) -> CertifyError {
        let mut chains = bundle.certificates().iter().filter_map(|der| Chain::parse(vec![der.clone()]).ok());
        let found = chains.next().map(|chain| chain.leaf_key().key_id());
        CertifyError::ForeignKey { expected: self.key_id(), found }
    }
}
