//! The CAs of a proposed view, and what operators must check about the operator ID of a new one.

use fairpost::internal::identification::TrustedCa;
use fairpost_proto::cert_chain::Anchor;
use serde::Serialize;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Authority {
    subject: String,
    fingerprint: String,
    /// Null if it may certify any address.
    domains: Option<Vec<String>>,
    operator_id: Option<String>,
    is_new: bool,
    #[serde(skip)]
    ca: TrustedCa,
}

pub(super) fn authorities(old_anchors: &[Anchor], new_anchors: &[Anchor]) -> Vec<Authority> {
    let describe = |anchor: &Anchor| {
        let ca = TrustedCa::new(anchor, new_anchors);
        Authority {
            subject: anchor.subject().to_string(),
            fingerprint: ca.fingerprint.to_string(),
            domains: ca.domains.clone(),
            operator_id: ca.operator().map(ToString::to_string),
            is_new: !old_anchors.iter().any(|old| old.der() == anchor.der()),
            ca,
        }
    };
    new_anchors.iter().map(describe).collect()
}

/// A warning for each CA that the change removes. One that stays with a renewed certificate does not count.
pub(super) fn removal_warnings(old_anchors: &[Anchor], new_anchors: &[Anchor]) -> Vec<String> {
    let removed = old_anchors.iter().filter(|old| !new_anchors.iter().any(|new| new.is_same_ca(old.der())));
    let warning = |old: &Anchor| {
        format!(
            "removing the CA {} strands its users' open mails: they can no longer be accepted, may never get a \
             verdict, and must be sent again. A sender can also lose a proof that is not fetched yet. Unless the CA's \
             key has leaked, wait until those mails have ended and their proofs are fetched",
            old.subject()
        )
    };
    removed.map(warning).collect()
}

impl Authority {
    /// Its labelled lines in the summary that lists `authorities`.
    pub(super) fn lines(&self, authorities: &[Self]) -> Vec<(&'static str, String)> {
        let (Self { subject, ca, .. }, new_marker) = (self, if self.is_new { "  new" } else { "" });
        let mut lines =
            vec![("anchor", format!("{subject}, which {}; {}{new_marker}", ca.scope(), ca.operator_label()))];
        if !self.is_new {
            return lines;
        }
        for other in authorities.iter().filter(|other| other.fingerprint != self.fingerprint) {
            let other_label = format!("{} (SHA-256 {})", other.subject, other.fingerprint);
            if other.ca.is_same(ca) {
                lines.push((
                    "",
                    format!("same key as {other_label}: an operator ID counts only if both state it"),
                ));
            } else if other.ca.shares_operator(ca) {
                lines.push(("", format!("same operator ID as {other_label}")));
            }
        }
        if let Some(id) = ca.operator() {
            let advice = "and has no CA with another ID: with two IDs, it can confirm its own mails";
            lines.push(("", format!("check that its owner holds {id}, {advice}")));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use fairpost::ca::Ca;
    use fairpost::internal::identification::OperatorId;

    use super::*;

    #[test]
    fn new_ca_is_shown_with_its_siblings() {
        let cas = [
            ("Old", ""),
            ("Other", "b.example"),
            ("Pickup", "a.example"),
            ("New", "a.example"),
            ("Bare", ""),
        ];
        let anchors = cas.map(|(name, id)| {
            let folder = tempfile::tempdir().unwrap();
            let ca = Ca::new(folder.path());
            ca.init_for_operator(OperatorId::parse(id).as_ref(), name, &[], fairpost::now()).unwrap();
            ca.anchor().unwrap()
        });
        let all = authorities(&anchors[..3], &anchors);
        let lines =
            |index: usize| all[index].lines(&all).into_iter().map(|(_, line)| line).collect::<Vec<_>>();
        let [new, sibling, advice]: [String; 3] = lines(3).try_into().unwrap();
        assert_eq!(new, "CN=New, which may certify any address; operator ID a.example  new");
        assert_eq!(sibling, format!("same operator ID as CN=Pickup (SHA-256 {})", all[2].fingerprint));
        assert!(advice.contains("holds a.example"));
        assert_eq!(lines(4), ["CN=Bare, which may certify any address; no operator ID  new"]);
        assert_eq!(serde_json::to_value(&all).unwrap()[1]["operator_id"], "b.example");
    }
}
