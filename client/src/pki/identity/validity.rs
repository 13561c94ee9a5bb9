//! Whether an identity is valid at a given time, and trusted by a cluster.

use fairpost_proto::cert_chain::{self, Chain};
use fairpost_proto::ids::Timestamp;
use fairpost_proto::trust::Trust;

use super::{Identity, untrusted_cert_advice};
use crate::pki::certificates::path;

/// Whether an identity is valid and trusted, and if not, how its owner can fix that.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Validity {
    /// Its certificate; `None` if it has none yet.
    pub certificate: Option<CertificateSummary>,
    /// Whether the cluster trusts it; `None` if no cluster was given.
    pub believed: Option<bool>,
    /// The problem, if there is one.
    pub problem: Option<ValidityProblem>,
}

/// The main fields of a person's certificate.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CertificateSummary {
    /// The issuer's name (RFC 4514).
    pub issuer: String,
    /// The start of the period in which the whole chain is valid.
    pub not_before: Timestamp,
    /// The end of that period.
    pub not_after: Timestamp,
}

/// What is wrong, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ValidityProblem {
    /// What is wrong.
    pub found: String,
    /// What the identity's owner can do.
    pub advice: String,
}

impl Identity {
    /// Checks whether this identity is valid at `now`, and whether `cluster` trusts it, if one is given.
    #[doc(hidden)]
    pub fn standing(&self, cluster: Option<&Trust>, now: Timestamp) -> Validity {
        let Some(chain) = &self.chain else {
            let problem = ValidityProblem {
                found: "the identity has no certificate yet".to_owned(),
                advice: "Send a CA the request from `fairpost identity request`, and install the certificate with \
                         `fairpost identity install`"
                    .to_owned(),
            };
            let is_trusted = cluster.map(|_| false);
            return Validity { certificate: None, believed: is_trusted, problem: Some(problem) };
        };
        let address = self.address.as_str();
        let result = match cluster {
            Some(cluster) => chain.verify(cluster.view().anchors(), address, now),
            None => path::check_links(chain, address, now),
        };
        let issuer =
            leaf_only(chain).and_then(|leaf| path::last_issuer_name(&leaf, address, leaf.not_before()));
        let certificate = CertificateSummary {
            issuer: issuer.unwrap_or_default(),
            not_before: chain.not_before(),
            not_after: chain.not_after(),
        };
        let is_trusted = cluster.map(|_| result.is_ok());
        let problem = result.err().map(|problem| ValidityProblem {
            found: problem.to_string(),
            advice: untrusted_cert_advice::for_problem(&problem).to_owned(),
        });
        Validity { certificate: Some(certificate), believed: is_trusted, problem }
    }
}

/// The identity's certificate alone.
fn leaf_only(chain: &Chain) -> Result<Chain, cert_chain::Error> {
    Chain::parse(chain.certificates().iter().take(1).cloned().collect())
}
