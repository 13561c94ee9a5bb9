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
//! The search is bounded, however many certificates have the same name ([`MAX_VISITS`], [`MAX_NAMESAKES`]).

use fairpost_proto::cert_chain::{self, Anchor, Chain};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::Timestamp;

use super::asn1::Certificate;

/// The maximum number of partial paths that are explored.
const MAX_VISITS: usize = 32;
/// The maximum number of CAs with the same name that are tried for one certificate.
const MAX_NAMESAKES: usize = 16;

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
    pub(crate) unproven: Option<String>,
}

/// Why there is no path.
#[derive(Debug)]
pub(crate) enum Failure {
    /// A certificate is malformed, or not valid for this purpose.
    Certificate(cert_chain::Error),
    /// The issuer's certificate is available, but the certificate below it does not verify under it.
    Link { issuer: String, problem: cert_chain::Error },
    /// The certificates are valid, but do not chain to any of the cluster's CAs.
    NotBelieved { problem: cert_chain::Error },
}

/// The best path from `person` upwards through `others`.
pub(crate) fn find(
    person: &[u8],
    others: &[&[u8]],
    purpose: ValidationContext<'_>,
) -> Result<CertificatePath, Failure> {
    let empty = || Failure::Certificate(cert_chain::Error::Empty);
    let person = Certificate::parse(person).ok_or_else(empty)?;
    let authorities = others.iter().filter_map(|der| Certificate::parse(der)).collect();
    let mut search = Search {
        authorities,
        purpose,
        unvisited: vec![vec![person]],
        longest: None,
        believed: None,
        failure: None,
    };
    for _ in 0..MAX_VISITS {
        let Some(certificates) = search.unvisited.pop() else { break };
        search.visit(&certificates);
    }
    search.finish().ok_or_else(empty)?
}

struct Search<'s> {
    authorities: Vec<Certificate<'s>>,
    purpose: ValidationContext<'s>,
    unvisited: Vec<Vec<Certificate<'s>>>,
    /// The best path whose links all verify, even if it is incomplete.
    longest: Option<CertificatePath>,
    /// The longest one that the cluster trusts.
    believed: Option<CertificatePath>,
    failure: Option<Failure>,
}

impl<'s> Search<'s> {
    fn visit(&mut self, certificates: &[Certificate<'s>]) {
        let ValidationContext { address, at, anchors } = self.purpose;
        let chain = certificates.iter().map(|certificate| certificate.der.to_vec()).collect();
        let (chain, issuer) = match Chain::parse(chain).and_then(|chain| {
            let issuer = issuer(&chain, address, at)?;
            Ok((chain, issuer))
        }) {
            Ok(found) => found,
            Err(problem) => return self.fail(Failure::Certificate(problem)),
        };
        if anchors.is_some_and(|anchors| chain.verify(anchors, address, at).is_ok()) {
            let length = self.believed.as_ref().map_or(0, |path| path.chain.certificates().len());
            if certificates.len() > length {
                self.believed = Some(CertificatePath { chain: chain.clone(), unproven: None });
            }
        }
        let Some(last) = certificates.last() else { return };
        let (mut is_proven, mut is_whole, mut problem) = (false, true, None);
        let above = self.authorities.iter().filter(|authority| authority.is_issuer_of(last));
        for authority in above.take(MAX_NAMESAKES) {
            let judged = Anchor::parse(authority.der.to_vec())
                .and_then(|anchor| chain.verify(std::slice::from_ref(&anchor), address, at));
            if let Err(error) = judged {
                problem.get_or_insert(error);
                continue;
            }
            is_proven = true;
            let is_there = certificates.iter().any(|below| below.der == authority.der);
            if !authority.is_self_issued() && !is_there && certificates.len() < Chain::MAX_CERTIFICATES {
                is_whole = false;
                self.unvisited.push([certificates, std::slice::from_ref(authority)].concat());
            }
        }
        match problem {
            // An authority whose own issuer can't be used may be an anchor itself; a person can't.
            Some(problem) if !is_proven && (certificates.len() == 1 || is_damage(&problem)) => {
                self.fail(Failure::Link { issuer, problem });
            }
            _ if is_whole => {
                self.keep(CertificatePath { chain, unproven: Some(issuer).filter(|_| !is_proven) })
            }
            _ => {}
        }
    }

    fn fail(&mut self, failure: Failure) {
        self.failure.get_or_insert(failure);
    }

    fn keep(&mut self, path: CertificatePath) {
        let is_better = self.longest.as_ref().is_none_or(|longest| {
            longest.unproven.is_some()
                && (path.unproven.is_none()
                    || path.chain.certificates().len() > longest.chain.certificates().len())
        });
        if is_better {
            self.longest = Some(path);
        }
    }

    fn finish(self) -> Option<Result<CertificatePath, Failure>> {
        let ValidationContext { address, at, anchors } = self.purpose;
        let path = match (self.believed, self.longest) {
            (Some(path), _) => return Some(Ok(path)),
            (None, Some(path)) => path,
            (None, None) => return self.failure.map(Err),
        };
        let Some(Err(problem)) = anchors.map(|anchors| path.chain.verify(anchors, address, at)) else {
            return Some(Ok(path));
        };
        let issuer = damaged_below(&path.chain, anchors.unwrap_or_default()).filter(|_| is_damage(&problem));
        Some(Err(match issuer {
            Some(issuer) => Failure::Link { issuer, problem },
            None => Failure::NotBelieved { problem },
        }))
    }
}

/// Whether an altered certificate causes this error under its issuer's: a bad signature or a name mismatch.
pub(crate) const fn is_damage(problem: &cert_chain::Error) -> bool {
    matches!(problem, cert_chain::Error::Path { .. } | cert_chain::Error::NoAnchor { .. })
        && !problem.is_forbidden()
}

/// Returns the name of the last certificate's issuer, if each certificate on its own is valid for `address` at `at`.
pub(crate) fn issuer(chain: &Chain, address: &str, at: Timestamp) -> Result<String, cert_chain::Error> {
    // Without any anchor, this is the one error that may be left.
    match chain.verify(&[], address, at) {
        Err(cert_chain::Error::NoAnchor { issuer, .. }) => Ok(issuer),
        other => other.map(|()| String::new()),
    }
}

/// Returns the cluster's CA whose key the last certificate names as its issuer's, although the signature does not
/// verify. A matching name alone proves nothing: development CAs often have the same name.
fn damaged_below(chain: &Chain, anchors: &[Anchor]) -> Option<String> {
    let last = Certificate::parse(chain.certificates().last()?)?;
    let issuer = anchors.iter().find(|anchor| {
        Certificate::parse(anchor.der()).is_some_and(|anchor| anchor.has_key_that_signed(&last))
    })?;
    Some(issuer.subject().to_owned())
}

/// Checks, by the rules of feature level `level`, that each certificate is valid for this purpose and signed by the
/// next one.
pub(crate) fn check_links(
    level: FeatureLevel,
    chain: &Chain,
    address: &str,
    at: Timestamp,
) -> Result<(), cert_chain::Error> {
    match chain.verify_at(level, &[], address, at) {
        Ok(()) | Err(cert_chain::Error::NoAnchor { .. }) => {}
        other => return other,
    }
    for (place, authority) in chain.certificates().iter().enumerate().skip(1) {
        let below = Chain::parse(chain.certificates().iter().take(place).cloned().collect())?;
        below.verify_at(level, &[Anchor::parse(authority.clone())?], address, at)?;
    }
    Ok(())
}
