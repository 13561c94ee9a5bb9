//! Every difference between a view and the one that a change proposes.

use std::collections::BTreeMap;

use ed25519_dalek::VerifyingKey;
use fairpost_proto::bootstrap_proposal::ProposedClusterConfig;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cluster_config::{Member, Parameters, View};
use fairpost_proto::config_change::Change;
use fairpost_proto::ids::Digest;
use fairpost_proto::quorum::Quorum;
use serde::Serialize;

/// One value that a change sets, adds or removes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct ConfigDifference {
    /// The kind of value, such as `agreeing` or `operator`.
    what: &'static str,
    /// Null if it is added.
    before: Option<String>,
    /// Null if it is removed.
    after: Option<String>,
}

impl ConfigDifference {
    /// Formats the difference as one line.
    pub(super) fn line(&self) -> String {
        let kind = self.what;
        match (&self.before, &self.after) {
            (Some(before), Some(after)) => format!("{kind} {before} -> {after}"),
            (Some(before), None) => format!("{kind} {before} leaves"),
            (None, after) => format!("{kind} {} is new", after.as_deref().unwrap_or_default()),
        }
    }
}

/// The differences between `view` and the configuration that `change` proposes.
pub(super) fn differences(view: &View, change: &Change) -> Vec<ConfigDifference> {
    let mut differences = compare(view, change.next().draft(), change.next().quorum());
    let loss = change.loss().map(|time| ConfigDifference {
        what: "loss",
        before: None,
        after: Some(time.to_string()),
    });
    differences.extend(loss);
    differences
}

fn compare(view: &View, next: &ProposedClusterConfig, quorum: Quorum) -> Vec<ConfigDifference> {
    let before = values(&view.constitution().draft(), view.quorum());
    let after = values(next, quorum);
    let mut differences = Vec::new();
    for ((kind, before), (_, mut after)) in before.into_iter().zip(after) {
        for (key, before) in before {
            differences.push(ConfigDifference {
                what: kind,
                before: Some(before),
                after: after.remove(&key),
            });
        }
        differences.extend(after.into_values().map(|after| ConfigDifference {
            what: kind,
            before: None,
            after: Some(after),
        }));
    }
    differences.retain(|difference| difference.before != difference.after);
    differences
}

/// The display texts of the values of one kind, keyed by what identifies each value across views.
type Values = BTreeMap<String, String>;

/// All values of a configuration, by kind. The patterns are exhaustive, so that a new field can't be left out.
fn values(draft: &ProposedClusterConfig, quorum: Quorum) -> [(&'static str, Values); 13] {
    let ProposedClusterConfig { members, faults, operators, agreeing, anchors, auditors, parameters } = draft;
    let Parameters { skew, grace, shortest_lifetime, longest_lifetime, feature_level, retention } =
        parameters;
    let single_value = |value: &dyn ToString| Values::from([(String::new(), value.to_string())]);
    let keys = |keys: &[VerifyingKey]| {
        keys.iter().map(|key| (key_id(key).to_string(), key_id(key).to_string())).collect()
    };
    let members = members.iter().map(|Member { name, address, identity }| {
        let key = key_id(identity).to_string();
        (key.clone(), format!("{name} at {address} (key {key})"))
    });
    // Two CAs may have the same subject.
    let anchors = anchors.iter().map(|anchor| {
        let digest = Digest::of(anchor.der()).to_string();
        (digest.clone(), format!("{} (SHA-256 {digest})", anchor.subject()))
    });
    [
        ("member", members.collect()),
        ("faults", single_value(faults)),
        ("quorum", single_value(&format!("{} of {}", quorum.q(), quorum.n()))),
        ("operator", keys(operators)),
        ("agreeing", single_value(agreeing)),
        ("authority", anchors.collect()),
        ("auditor", keys(auditors)),
        ("skew", single_value(skew)),
        ("grace", single_value(grace)),
        ("shortest_lifetime", single_value(shortest_lifetime)),
        ("longest_lifetime", single_value(longest_lifetime)),
        ("retention", single_value(retention)),
        ("level", single_value(feature_level)),
    ]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ed25519_dalek::SigningKey;
    use fairpost_fixtures::cluster::dealt;
    use fairpost_proto::cert_chain::Anchor;
    use fairpost_proto::config_change::ApprovedChange;
    use fairpost_proto::ids::{Span, Timestamp};
    use fairpost_proto::trust::Trust;

    use super::*;
    use crate::reconfiguration::ReconfigurationSummary;

    fn key(number: u8) -> VerifyingKey {
        SigningKey::from_bytes(&[number; 32]).verifying_key()
    }

    /// Each call returns a CA with the same name and a new key.
    fn authority() -> Anchor {
        let folder = tempfile::tempdir().unwrap();
        Anchor::parse(
            fairpost::ca::Ca::new(&folder.path().join("ca")).init("CA", &[], fairpost::now()).unwrap(),
        )
        .unwrap()
    }

    fn trust() -> Trust {
        let (trust, _) = dealt("demo", |config| {
            (config.operators, config.agreeing) = (vec![key(101), key(102), key(103)], 2);
            (config.anchors, config.auditors) = (vec![authority(), authority()], vec![key(111)]);
        });
        trust
    }

    fn add_a_second(span: &mut Span) {
        *span = Span::from_millis(span.millis() + 1000);
    }

    #[test]
    fn every_changed_field_is_shown() {
        type Edit = fn(&mut ProposedClusterConfig);
        let edits: [(&str, Edit); 20] = [
            ("no difference", |_| {}),
            ("-> n1 at elsewhere:1", |draft| draft.members[0].address = "elsewhere:1".into()),
            ("-> n9 at", |draft| draft.members[3].name = "n9".into()),
            ("member n4 at", |draft| draft.members[3].identity = key(50)),
            ("quorum 3 of 4 -> 4 of 5", |draft| {
                draft.members.push(Member {
                    name: "n5".into(),
                    address: "there:1".into(),
                    identity: key(51),
                });
            }),
            ("faults 1 -> 0", |draft| draft.faults = 0),
            (" is new", |draft| draft.operators.push(key(104))),
            (" leaves", |draft| _ = draft.operators.pop()),
            ("agreeing 2 -> 1", |draft| draft.agreeing = 1),
            ("authority CN=CA", |draft| draft.anchors.push(authority())),
            (" leaves", |draft| _ = draft.anchors.remove(0)),
            (" leaves", |draft| _ = draft.anchors.remove(1)),
            ("auditor ", |draft| draft.auditors.push(key(112))),
            (" leaves", |draft| draft.auditors.clear()),
            ("skew ", |draft| draft.parameters.skew = Span::from_millis(10_001)),
            ("grace ", |draft| add_a_second(&mut draft.parameters.grace)),
            ("shortest_lifetime ", |draft| add_a_second(&mut draft.parameters.shortest_lifetime)),
            ("longest_lifetime ", |draft| draft.parameters.longest_lifetime = Span::from_seconds(3600)),
            ("retention ", |draft| add_a_second(&mut draft.parameters.retention)),
            ("level 1 -> 2", |draft| draft.parameters.feature_level = 2),
        ];
        let (trust, until) = (trust(), Timestamp::from_seconds(2_000_000_000).unwrap());
        let changes = edits.map(|(words, edit)| {
            let mut draft = trust.view().constitution().draft();
            edit(&mut draft);
            (words, Change::new(&trust, draft, until).unwrap())
        });
        let loss =
            Change::after_loss(&trust, trust.view().constitution().draft(), until, fairpost::now()).unwrap();
        let (mut tables, mut documents) = (BTreeSet::new(), BTreeSet::new());
        for (words, change) in changes.into_iter().chain([("loss ", loss)]) {
            let summary = ReconfigurationSummary::new(&ApprovedChange::new(change), &trust).unwrap();
            let table = summary.table();
            let table: String = table.lines().filter(|line| line.starts_with("differs")).collect();
            assert!(table.contains(words), "{words:?} is not in {table:?}");
            let json = serde_json::to_value(&summary).unwrap()["differences"].to_string();
            assert!(tables.insert(table) && documents.insert(json), "{words:?} looks like another change");
        }
    }
}
