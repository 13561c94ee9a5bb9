//! Whom a proof relies on: the CAs that certified the keys of its sender and its recipient.
//!
//! The cluster proves that a key signed. That the key belongs to an address is the statement of a CA, whose operator
//! can just as well certify a key of its own.
//!
//! # Guarantees
//!
//! Everything here is taken from the trust anchors of the view that decided. Nothing is taken from an intermediate CA,
//! whose name, constraints and operator ID the anchor's holder can choose (tests in `tests/promises/reliance`).

mod operator_id;

use std::collections::BTreeSet;

use fairpost_common::text::printable;
use fairpost_proto::cert_chain::{Anchor, Chain};
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{Nro, Nrr, Refusal};
use fairpost_proto::ids::Digest;

use crate::files::proof_head::ProofHead;
use crate::pki::certificates::{CertificateSummary, fields};
use crate::pki::confirmation::{self, Confirmation, Confirmed};
use crate::pki::trust::Trust;
use crate::{Address, PostingProof, Proof, Timestamp, Verdict};

pub use operator_id::OperatorId;

/// A CA that a cluster trusts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrustedCa {
    /// The values of its subject, without control characters. Two CAs can have the same name.
    pub name: String,
    /// The SHA-256 of its certificate.
    pub fingerprint: Digest,
    /// The domains and mailboxes to which it is restricted, where a leading dot stands for all subdomains. `None` if it
    /// may certify any address.
    pub domains: Option<Vec<String>>,
    key: Vec<u8>,
    /// The operator ID of each anchor with this key.
    operator_ids: BTreeSet<Option<OperatorId>>,
}

impl TrustedCa {
    /// Describes `anchor`. Its holder can also use every other one of `anchors` that has the same key, so their
    /// domains and operator IDs count too.
    pub fn new(anchor: &Anchor, anchors: &[Anchor]) -> Self {
        let key = fields::public_key(anchor.der());
        let same_key_anchors =
            anchors.iter().filter(|other| fields::public_key(other.der()) == key).chain([anchor]);
        let domain_lists: Option<Vec<_>> = same_key_anchors.clone().map(permitted_domains).collect();
        let domains = domain_lists.map(|lists| {
            let mut domains = lists.concat();
            domains.sort();
            domains.dedup();
            domains
        });
        Self {
            name: printable(&plain_name(anchor.subject())),
            fingerprint: Digest::of(anchor.der()),
            domains,
            key: key.unwrap_or_default().to_vec(),
            operator_ids: same_key_anchors.map(|alias| OperatorId::of_certificate(alias.der())).collect(),
        }
    }

    /// The CA among `anchors` that certifies `chain` for `address` at this time.
    pub fn of_chain(chain: &Chain, anchors: &[Anchor], address: &str, at: Timestamp) -> Option<Self> {
        let certifies = |anchor: &&Anchor| chain.verify(std::slice::from_ref(*anchor), address, at).is_ok();
        anchors.iter().find(certifies).map(|anchor| Self::new(anchor, anchors))
    }

    /// The CA that certifies the sender of a verified NRO.
    pub fn of_sender(nro: &Signed<Nro>, anchors: &[Anchor]) -> Option<Self> {
        let terms = &nro.payload().terms;
        Self::of_chain(nro.signer(), anchors, terms.sender.address.as_str(), terms.expires)
    }

    /// Whether both have the same key, whatever their names.
    pub fn is_same(&self, other: &Self) -> bool {
        self.key == other.key
    }

    /// Its operator's ID; `None` unless all anchors with its key state the same one.
    pub fn operator(&self) -> Option<&OperatorId> {
        self.operator_ids.first().filter(|_| self.operator_ids.len() == 1)?.as_ref()
    }

    /// Whether any anchors of the two keys state the same operator ID. A further anchor can't undo that.
    pub fn shares_operator(&self, other: &Self) -> bool {
        self.operator_ids.intersection(&other.operator_ids).any(Option::is_some)
    }

    /// Its operator's ID in English: "operator ID post.example", or "no operator ID".
    pub fn operator_label(&self) -> String {
        self.operator().map_or_else(|| "no operator ID".to_owned(), |id| format!("operator ID {id}"))
    }

    /// A placeholder for another CA of the same operator.
    pub(crate) fn other_ca_of_same_operator(&self) -> Self {
        Self { key: Vec::new(), ..self.clone() }
    }

    /// Whether `address` is within its [domains](Self::domains).
    pub fn covers(&self, address: &Address) -> bool {
        self.domains.as_ref().is_none_or(|domains| is_within(address, domains))
    }

    /// Its domains in English: "may certify any address", or "may certify only example.org".
    pub fn scope(&self) -> String {
        match self.domain_list() {
            Some(list) => format!("may certify only {list}"),
            None => "may certify any address".to_owned(),
        }
    }

    pub(crate) fn domain_list(&self) -> Option<String> {
        let with_wildcard =
            |domain: &String| if domain.starts_with('.') { format!("*{domain}") } else { domain.clone() };
        Some(self.domains.as_ref()?.iter().map(with_wildcard).collect::<Vec<_>>().join(", "))
    }
}

/// Who identified the sender or the recipient.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Identification {
    /// The party's address.
    pub address: Address,
    /// The trust anchor of the party's certificate. Its operator could have signed in the party's name.
    pub ca: TrustedCa,
    /// Whether that CA may certify any address, although the cluster has another one that is restricted to domains
    /// which include the party's.
    pub bypasses_domain_ca: bool,
}

impl Identification {
    /// `bypasses_domain_ca` is set if `ca` is unconstrained, although another anchor is restricted to the address's
    /// domain.
    fn new(address: &Address, ca: TrustedCa, anchors: &[Anchor]) -> Self {
        let is_for_domain = |anchor: &Anchor| {
            permitted_domains(anchor).is_some_and(|domains| is_within(address, &domains))
                && !is_within(address, &fields::address_constraints(anchor.der(), fields::EXCLUDED_SUBTREES))
                && fields::public_key(anchor.der()) != Some(ca.key.as_slice())
        };
        let bypasses_domain_ca = ca.domains.is_none() && anchors.iter().any(is_for_domain);
        Self { address: address.clone(), ca, bypasses_domain_ca }
    }

    /// The domain of the party's address.
    pub fn domain(&self) -> &str {
        domain(&self.address)
    }
}

/// Who identified the parties of a mail.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Parties {
    /// The sender.
    pub sender: Identification,
    /// The recipient; `None` without a receipt or a refusal.
    pub recipient: Option<Identification>,
    /// A second provider's [confirmation], or why it does not count; `None` if the proof has none.
    pub confirmation: Option<Result<Confirmed, confirmation::Error>>,
    /// The certificate with which the sender signed.
    pub sender_certificate: Option<CertificateSummary>,
    /// The certificate with which the recipient answered.
    pub recipient_certificate: Option<CertificateSummary>,
    /// The confirming provider's certificate, if its confirmation counts.
    pub confirmer_certificate: Option<CertificateSummary>,
}

impl Parties {
    /// Reads them from a proof. **Verify the proof first**: the result is `None` only for some invalid ones.
    pub fn of_proof(proof: &Proof) -> Option<Self> {
        let (view, leaf) = (proof.trust.view_of(proof.certificate.epoch()?)?, proof.certificate.leaf());
        let nro = Signed::<Nro>::parse(&proof.nro).ok()?;
        let parties = Self::of_nro(&nro, view)?;
        let chain = match leaf.verdict {
            Verdict::Released => Signed::<Nrr>::parse(proof.evidence.as_ref()?).ok()?.signer().clone(),
            Verdict::Refused => Signed::<Refusal>::parse(proof.evidence.as_ref()?).ok()?.signer().clone(),
            Verdict::Expired | Verdict::Withdrawn => return Some(parties),
        };
        let address = &nro.payload().terms.recipient.address;
        let ca = TrustedCa::of_chain(&chain, view.anchors(), address.as_str(), leaf.time)?;
        let confirmation = confirmation::embedded_in(&chain).map(|bytes| {
            let confirmed = confirmation::verify(bytes, &nro, &ca, view.anchors(), leaf.time)?;
            if confirmed.choice == leaf.verdict {
                Ok(confirmed)
            } else {
                Err(confirmation::Error::OtherChoice)
            }
        });
        let valid_confirmation =
            confirmation::embedded_in(&chain).filter(|_| matches!(confirmation, Some(Ok(_))));
        Some(Self {
            recipient_certificate: leaf_certificate_summary(&chain),
            confirmer_certificate: valid_confirmation.and_then(|bytes| {
                leaf_certificate_summary(Signed::<Confirmation>::parse(bytes).ok()?.signer())
            }),
            recipient: Some(Identification::new(address, ca, view.anchors())),
            confirmation,
            ..parties
        })
    }

    /// Reads the sender from a proof of posting; `None` if that is not valid.
    pub fn of_posting(posting: &PostingProof, trusted: &Trust) -> Option<Self> {
        let (epoch, bytes) = (posting.verify(trusted).ok()?.epoch, posting.to_bytes());
        let head = ProofHead::of(&bytes)?;
        let trust = Trust::parse_update(head.trust, trusted).ok()?;
        Self::of_nro(&Signed::parse(head.nro).ok()?, trust.view_of(epoch)?)
    }

    pub(crate) fn of_nro(nro: &Signed<Nro>, view: &View) -> Option<Self> {
        let ca = TrustedCa::of_sender(nro, view.anchors())?;
        let sender = Identification::new(&nro.payload().terms.sender.address, ca, view.anchors());
        Some(Self {
            sender,
            recipient: None,
            confirmation: None,
            sender_certificate: leaf_certificate_summary(nro.signer()),
            recipient_certificate: None,
            confirmer_certificate: None,
        })
    }

    /// Whether one CA identified both parties, so that its operator could have made the proof without either.
    pub fn have_same_ca(&self) -> bool {
        self.recipient.as_ref().is_some_and(|recipient| recipient.ca.is_same(&self.sender.ca))
    }

    /// A second provider's confirmation, if the proof has a valid one.
    pub fn confirmed(&self) -> Option<&Confirmed> {
        self.confirmation.as_ref()?.as_ref().ok()
    }
}

fn leaf_certificate_summary(chain: &Chain) -> Option<CertificateSummary> {
    CertificateSummary::of(chain.certificates().first()?)
}

/// `None` if the anchor does not restrict mail addresses. An empty name matches them all.
fn permitted_domains(anchor: &Anchor) -> Option<Vec<String>> {
    let names = fields::address_constraints(anchor.der(), fields::PERMITTED_SUBTREES);
    (!names.is_empty() && !names.iter().any(String::is_empty)).then_some(names)
}

fn domain(address: &Address) -> &str {
    address.as_str().rsplit('@').next().unwrap_or_default()
}

fn is_within(address: &Address, constraints: &[String]) -> bool {
    let host = domain(address).to_ascii_lowercase();
    constraints.iter().any(|name| {
        name.eq_ignore_ascii_case(address.as_str())
            || name.strip_prefix('@').unwrap_or(name) == host
            || name.starts_with('.') && host.ends_with(name)
    })
}

/// Formats an X.509 name for display, keeping only the attribute values of `CN=Trust Center,O=Example\, Inc.,C=IT`.
fn plain_name(name: &str) -> String {
    let (mut values, mut value, mut is_value, mut is_escaped) = (Vec::new(), String::new(), false, false);
    for character in name.chars() {
        match character {
            _ if is_escaped => {
                value.push(character);
                is_escaped = false;
            }
            '\\' => is_escaped = true,
            ',' | '+' => {
                values.push(std::mem::take(&mut value));
                is_value = false;
            }
            '=' if !is_value => {
                value.clear();
                is_value = true;
            }
            _ => value.push(character),
        }
    }
    values.push(value);
    values.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ca_name_is_shown_without_attribute_types() {
        assert_eq!(
            plain_name("CN=Trust Center,O=Example\\, Inc.+L=a=b,C=IT"),
            "Trust Center, Example, Inc., a=b, IT"
        );
        assert_eq!(plain_name("Trust Center"), "Trust Center");
        assert_eq!(plain_name(""), "");
    }
}
