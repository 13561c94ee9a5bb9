//! The CAs that a proof relies on, as dictionaries for `_results.py`.

use fairpost::internal::identification::{Identification, Parties, TrustedCa};
use pyo3::prelude::*;

#[derive(IntoPyObject)]
pub(crate) struct Reliance {
    sender_ca: Ca,
    recipient_ca: Option<Ca>,
    same_ca: bool,
    confirmed_by: Option<Ca>,
}

#[derive(IntoPyObject)]
struct Ca {
    name: String,
    fingerprint: String,
    domains: Option<Vec<String>>,
    bypasses_domain_ca: bool,
}

impl Reliance {
    pub(crate) fn of(parties: &Parties) -> Self {
        let ca = |ca: &TrustedCa, bypasses_domain_ca| Ca {
            name: ca.name.clone(),
            fingerprint: ca.fingerprint.to_string(),
            domains: ca.domains.clone(),
            bypasses_domain_ca,
        };
        let party = |party: &Identification| ca(&party.ca, party.bypasses_domain_ca);
        Self {
            sender_ca: party(&parties.sender),
            recipient_ca: parties.recipient.as_ref().map(party),
            same_ca: parties.have_same_ca(),
            confirmed_by: parties.confirmed().map(|confirmed| ca(&confirmed.ca, false)),
        }
    }
}
