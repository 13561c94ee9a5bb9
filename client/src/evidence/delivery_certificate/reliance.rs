//! The parts of the page that say who identified the parties, and who confirmed the recipient's answer.

use super::page::{LayoutBlock, PageContentBuilder, Row};
use crate::pki::identification::{Identification, TrustedCa};

impl PageContentBuilder<'_> {
    /// The sentence below the verdict, with any reason for caution.
    pub(super) fn reliance_note(&self) -> LayoutBlock {
        let (parties, texts) = (&self.facts.parties, self.texts);
        let (id, ca) = match (parties.confirmed(), &parties.recipient) {
            (Some(confirmed), _) => ("lead-confirmed", &confirmed.ca),
            (None, Some(recipient)) => ("lead-relies", &recipient.ca),
            (None, None) => ("lead-sender", &parties.sender.ca),
        };
        let mut sentences =
            vec![texts.with(id, &[("authority", &ca.name), ("cluster", &self.facts.cluster_name)])];
        sentences.extend(parties.have_same_ca().then(|| texts.get("ca-same")));
        let bypassed = parties.recipient.iter().filter(|party| party.bypasses_domain_ca);
        sentences.extend(bypassed.map(|party| texts.with("ca-bypassed", &[("domain", party.domain())])));
        LayoutBlock::Note(sentences.join(" "))
    }

    pub(super) fn reliance(&self) -> LayoutBlock {
        let (parties, texts) = (&self.facts.parties, self.texts);
        let mut rows = self.party("sender", &parties.sender);
        match &parties.recipient {
            Some(recipient) => rows.extend(self.party("recipient", recipient)),
            None if self.facts.verdict.is_some() => rows.push(self.row("recipient", texts.get("nobody"))),
            None => {}
        }
        // A login that the provider states is among its own statements.
        if let Some(authentication) = &self.facts.authentication
            && self.options.authentication.is_none()
        {
            let method = texts.get(&format!("method-{}", authentication.method.code()));
            rows.push(self.row("ca-states", texts.with("ca-authenticated", &[("method", &method)])));
            rows.extend(authentication.name.clone().map(|name| self.row("verified-name", name)));
        }
        if parties.have_same_ca() {
            rows.push(self.row("caution", texts.get("ca-same")));
        }
        if let Some(confirmed) = parties.confirmed() {
            let facts = [("authority", confirmed.ca.name.as_str()), ("time", &self.moment(confirmed.time))];
            rows.extend([
                self.row("confirmer", texts.with("confirmer-value", &facts)),
                self.row("ca-powers", self.scope(&confirmed.ca, None)),
                self.row("ca-fingerprint", confirmed.ca.fingerprint.to_string()),
            ]);
        }
        LayoutBlock::Together(None, vec![LayoutBlock::Heading(texts.get("relies")), LayoutBlock::Rows(rows)])
    }

    fn party(&self, id: &str, party: &Identification) -> Vec<Row> {
        let (texts, ca) = (self.texts, &party.ca);
        let mut rows = vec![
            self.row(
                id,
                texts.with("certified", &[("authority", &ca.name), ("address", party.address.as_str())]),
            ),
            self.row(
                "ca-powers",
                format!("{} {}", texts.get(&format!("ca-as-{id}")), self.scope(ca, Some(party))),
            ),
            self.row("ca-fingerprint", ca.fingerprint.to_string()),
        ];
        if party.bypasses_domain_ca {
            rows.push(self.row("caution", texts.with("ca-bypassed", &[("domain", party.domain())])));
        }
        rows
    }

    /// Names only the party's own domain, because the others may be a provider's customers.
    fn scope(&self, ca: &TrustedCa, party: Option<&Identification>) -> String {
        let Some(domains) = &ca.domains else { return self.texts.get("ca-any") };
        let mut narrowed = ca.clone();
        let own = domains.iter().find_map(|domain| {
            narrowed.domains = Some(vec![domain.clone()]);
            narrowed.covers(&party?.address).then(|| narrowed.domain_list())?
        });
        match (own, domains.len()) {
            (Some(own), 1) => self.texts.with("ca-only", &[("domains", &own)]),
            (Some(own), all) => {
                self.texts.with("ca-only-more", &[("domain", &own), ("count", &(all - 1).to_string())])
            }
            (None, all) => self.texts.with("ca-only-some", &[("count", &all.to_string())]),
        }
    }
}
