//! Builds the chain from a person's certificate up to the CAs that a cluster may trust.
//!
//! # Specification
//!
//! The certificates may be given in any order; those that chain upwards from the person's are selected. Each link is
//! validated as clusters validate it: the certificate above is treated as a trust anchor, and what is below must verify
//! under it. So a damaged certificate is detected whenever its issuer's is available.
//!
//! A self-signed root is omitted: a verifier that trusts it already has it, and above a trust anchor it would
//! invalidate the chain.
//!
//! # Guarantees
//!
//! The search is bounded, however many certificates have the same name ([`MAX_VISITS`], [`MAX_ISSUER_CANDIDATES`]).

use fairpost_proto::cert_chain::{self, Anchor, Chain};
use fairpost_proto::ids::Timestamp;

use super::asn1::Certificate;

/// The maximum number of partial paths that are explored.
const MAX_VISITS: usize = 32;
/// The maximum number of CAs with the same name that are tried for one certificate.
const MAX_ISSUER_CANDIDATES: usize = 16;

/// The address, time and cluster for which a path must be valid.
#[derive(Clone, Copy)]
pub(crate) struct ValidationContext<'p> {
    pub(crate) address: &'p str,
    pub(crate) at: Timestamp,
    /// The trust anchors of the cluster that must accept the path; `None` to validate without a cluster.
    pub(crate) anchors: Option<&'p [Anchor]>,
}

/// A certification path, starting at the person's certificate.
#[derive(Debug)]
pub(crate) struct CertificatePath {
    pub(crate) chain: Chain,
    /// The issuer of the last certificate, if the issuer's own is unavailable, so that the last signature is
    /// unverified.
    pub(crate) unverified_issuer: Option<String>,
}

/// Why there is no path.
#[derive(Debug)]
pub(crate) enum Failure {
    /// A certificate is malformed, or not valid for this purpose.
    Certificate(cert_chain::Error),
    /// The issuer's certificate is available, but the certificate below it does not verify under it.
    RejectedByIssuer { issuer: String, problem: cert_chain::Error },
    /// The certificates are valid, but do not chain to any of the cluster's CAs.
    Untrusted { problem: cert_chain::Error },
}

/// The best path from `leaf` towards a root, through any of `candidates`.
pub(crate) fn find(
    leaf: &[u8],
    candidates: &[&[u8]],
    context: ValidationContext<'_>,
) -> Result<CertificatePath, Failure> {
    let empty_chain_error = || Failure::Certificate(cert_chain::Error::Empty);
    let leaf = Certificate::parse(leaf).ok_or_else(empty_chain_error)?;
    let authorities = candidates.iter().filter_map(|der| Certificate::parse(der)).collect();
    let mut search = PathSearch {
        authorities,
        context,
        unvisited_paths: vec![vec![leaf]],
        best_path: None,
        trusted_path: None,
        failure: None,
    };
    for _ in 0..MAX_VISITS {
        let Some(certificates) = search.unvisited_paths.pop() else { break };
        search.visit(&certificates);
    }
    search.finish().ok_or_else(empty_chain_error)?
}

struct PathSearch<'s> {
    authorities: Vec<Certificate<'s>>,
    context: ValidationContext<'s>,
    unvisited_paths: Vec<Vec<Certificate<'s>>>,
    /// The best path whose links all verify, even if it is incomplete.
    best_path: Option<CertificatePath>,
    /// The longest path that the cluster trusts.
    trusted_path: Option<CertificatePath>,
    failure: Option<Failure>,
}

impl<'s> PathSearch<'s> {
    /// Validates a partial path, queues its extensions, and records it if it has none.
    fn visit(&mut self, certificates: &[Certificate<'s>]) {
        let ValidationContext { address, at, anchors } = self.context;
        let chain = certificates.iter().map(|certificate| certificate.der.to_vec()).collect();
        let (chain, issuer) = match Chain::parse(chain).and_then(|chain| {
            let issuer = last_issuer_name(&chain, address, at)?;
            Ok((chain, issuer))
        }) {
            Ok(chain_and_issuer) => chain_and_issuer,
            Err(problem) => return self.record_failure(Failure::Certificate(problem)),
        };
        if anchors.is_some_and(|anchors| chain.verify(anchors, address, at).is_ok()) {
            let trusted_length = self.trusted_path.as_ref().map_or(0, |path| path.chain.certificates().len());
            if certificates.len() > trusted_length {
                self.trusted_path = Some(CertificatePath { chain: chain.clone(), unverified_issuer: None });
            }
        }
        let Some(last) = certificates.last() else { return };
        let mut is_issuer_verified = false;
        let mut is_complete = true;
        let mut problem = None;
        let candidate_issuers = self.authorities.iter().filter(|authority| authority.is_issuer_of(last));
        for authority in candidate_issuers.take(MAX_ISSUER_CANDIDATES) {
            let result = Anchor::parse(authority.der.to_vec())
                .and_then(|anchor| chain.verify(std::slice::from_ref(&anchor), address, at));
            if let Err(error) = result {
                problem.get_or_insert(error);
                continue;
            }
            is_issuer_verified = true;
            let is_in_path = certificates.iter().any(|certificate| certificate.der == authority.der);
            if !authority.is_self_issued() && !is_in_path && certificates.len() < Chain::MAX_CERTIFICATES {
                is_complete = false;
                self.unvisited_paths.push([certificates, std::slice::from_ref(authority)].concat());
            }
        }
        match problem {
            // No candidate issuer verifies the last certificate. That is a failure if it is the leaf, or seems altered.
            // Otherwise the path ends here, since this CA may itself be a trust anchor.
            Some(problem)
                if !is_issuer_verified && (certificates.len() == 1 || indicates_tampering(&problem)) =>
            {
                self.record_failure(Failure::RejectedByIssuer { issuer, problem });
            }
            _ if is_complete => self.keep_if_better(CertificatePath {
                chain,
                unverified_issuer: (!is_issuer_verified).then_some(issuer),
            }),
            _ => {}
        }
    }

    fn record_failure(&mut self, failure: Failure) {
        self.failure.get_or_insert(failure);
    }

    fn keep_if_better(&mut self, path: CertificatePath) {
        let is_better = self.best_path.as_ref().is_none_or(|best| {
            best.unverified_issuer.is_some()
                && (path.unverified_issuer.is_none()
                    || path.chain.certificates().len() > best.chain.certificates().len())
        });
        if is_better {
            self.best_path = Some(path);
        }
    }

    fn finish(self) -> Option<Result<CertificatePath, Failure>> {
        let ValidationContext { address, at, anchors } = self.context;
        let path = match (self.trusted_path, self.best_path) {
            (Some(path), _) => return Some(Ok(path)),
            (None, Some(path)) => path,
            (None, None) => return self.failure.map(Err),
        };
        let Some(Err(problem)) = anchors.map(|anchors| path.chain.verify(anchors, address, at)) else {
            return Some(Ok(path));
        };
        let issuer = claimed_anchor(&path.chain, anchors.unwrap_or_default())
            .filter(|_| indicates_tampering(&problem));
        Some(Err(match issuer {
            Some(issuer) => Failure::RejectedByIssuer { issuer, problem },
            None => Failure::Untrusted { problem },
        }))
    }
}

/// Whether an altered certificate causes this error under its issuer's: a bad signature or a name mismatch.
pub(crate) const fn indicates_tampering(problem: &cert_chain::Error) -> bool {
    matches!(problem, cert_chain::Error::Path { .. } | cert_chain::Error::NoAnchor { .. })
        && !problem.is_forbidden()
}

/// Returns the name of the last certificate's issuer, if each certificate on its own is valid for `address` at `at`.
pub(crate) fn last_issuer_name(
    chain: &Chain,
    address: &str,
    at: Timestamp,
) -> Result<String, cert_chain::Error> {
    // With no anchors given, an otherwise valid chain fails with `NoAnchor`, which names the issuer.
    match chain.verify(&[], address, at) {
        Err(cert_chain::Error::NoAnchor { issuer, .. }) => Ok(issuer),
        other => other.map(|()| String::new()),
    }
}

/// Returns the cluster's CA whose key the last certificate names as its issuer's, although the signature does not
/// verify. A matching name alone proves nothing: development CAs often have the same name.
fn claimed_anchor(chain: &Chain, anchors: &[Anchor]) -> Option<String> {
    let last = Certificate::parse(chain.certificates().last()?)?;
    let issuer = anchors.iter().find(|anchor| {
        Certificate::parse(anchor.der()).is_some_and(|anchor| anchor.matches_authority_key_id(&last))
    })?;
    Some(issuer.subject().to_owned())
}

/// Checks that each certificate is valid for this purpose and signed by the next one.
pub(crate) fn check_links(chain: &Chain, address: &str, at: Timestamp) -> Result<(), cert_chain::Error> {
    match chain.verify(&[], address, at) {
        Ok(()) | Err(cert_chain::Error::NoAnchor { .. }) => {}
        other => return other,
    }
    for (index, authority) in chain.certificates().iter().enumerate().skip(1) {
        let lower_chain = Chain::parse(chain.certificates().iter().take(index).cloned().collect())?;
        lower_chain.verify(&[Anchor::parse(authority.clone())?], address, at)?;
    }
    Ok(())
}
