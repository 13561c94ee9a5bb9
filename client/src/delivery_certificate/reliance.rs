//! The parts of the page that say who identified the parties, and who confirmed the recipient's answer.

use super::page::{LayoutBlock, PageContentBuilder, Row};
use crate::identification::{Identification, TrustedCa};

impl PageContentBuilder<'_> {
    /// The sentence below the verdict, if that rests on the recipient's signature.
    pub(super) fn reliance_note(&self) -> Option<LayoutBlock> {
        let parties = &self.facts.parties;
        let (id, ca) = match parties.confirmed() {
            Some(confirmed) => ("lead-confirmed", &confirmed.ca),
            None => ("lead-relies", &parties.recipient.as_ref()?.ca),
        };
        Some(LayoutBlock::Note(self.texts.with(id, &[("authority", &ca.name)])))
    }

    pub(super) fn reliance(&self) -> LayoutBlock {
        let (parties, texts) = (&self.facts.parties, self.texts);
        let mut rows = self.party("sender", &parties.sender);
        match &parties.recipient {
            Some(recipient) => rows.extend(self.party("recipient", recipient)),
            None if self.facts.verdict.is_some() => rows.push(self.row("recipient", texts.get("nobody"))),
            None => {}
        }
        if parties.have_same_ca() {
            rows.push(self.row("caution", texts.get("ca-same")));
        }
        if let Some(confirmed) = parties.confirmed() {
            let facts = [("authority", confirmed.ca.name.as_str()), ("time", &self.moment(confirmed.time))];
            rows.extend([
                self.row("confirmer", texts.with("confirmer-value", &facts)),
                self.row("ca-powers", self.scope(&confirmed.ca)),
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
            // The domains come last, because a long list is cut.
            self.row("ca-powers", format!("{} {}", texts.get(&format!("ca-as-{id}")), self.scope(ca))),
            self.row("ca-fingerprint", ca.fingerprint.to_string()),
        ];
        if party.bypasses_domain_ca {
            rows.push(self.row("caution", texts.with("ca-bypassed", &[("domain", party.domain())])));
        }
        rows
    }

    fn scope(&self, ca: &TrustedCa) -> String {
        match ca.domain_list() {
            Some(domains) => self.texts.with("ca-only", &[("domains", &domains)]),
            None => self.texts.get("ca-any"),
        }
    }
}
