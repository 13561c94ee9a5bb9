//! Test vectors for reconfigurations and the operators' approvals of them.

use ed25519_dalek::SigningKey;
use fairpost_fixtures::vectors::{after, expires, signing_key, vector_cluster};
use fairpost_proto::bootstrap_proposal::ProposedClusterConfig;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::config_change::{ApprovedChange, Change, ChangeApproval};
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::Digest;
use fairpost_proto::reinstatement::{self, Reinstatement};
use serde_json::json;

use super::envelope::Envelope;
use super::faults::{self, Fault, fault};
use super::{VectorFile, check_field, error_text, hex_field};
use crate::item::{Item, bytes};

/// The seeds of the operators' keys.
const OPERATORS: [u8; 2] = [0x41, 0x42];

/// The test cluster's configuration with its last server replaced.
fn next_config() -> ProposedClusterConfig {
    let mut next_config = vector_cluster().constitution().draft();
    let new = &mut next_config.members[3];
    new.name = "server-5".into();
    new.address = "server-5.example.net:7443".into();
    new.identity = signing_key(0x36).verifying_key();
    next_config
}

/// Returns a reconfiguration that replaces the last server of the four-node cluster.
pub(crate) fn change() -> Change {
    Change::new(&vector_cluster().trust, next_config(), expires()).unwrap()
}

/// Returns `change`, approved by the operators with these key seeds.
pub(crate) fn approved_change(change: Change, operators: &[u8]) -> ApprovedChange {
    let mut approved = ApprovedChange::new(change);
    operators.iter().for_each(|seed| approved.approve(&vector_cluster().trust, &signing_key(*seed)).unwrap());
    approved
}

/// [`Change::frozen_until`] in milliseconds, or empty unless the change is a disaster recovery.
fn frozen_until(change: &Change) -> String {
    let until = change.frozen_until(&vector_cluster().trust).unwrap();
    until.map(|time| time.millis().to_string()).unwrap_or_default()
}

/// An approval of `change` in the name of `signer`, signed with `key`.
fn approval(change: Digest, signer: &SigningKey, key: &SigningKey) -> Vec<u8> {
    Signed::sign(ChangeApproval { change }, key_id(&signer.verifying_key()), key).bytes().to_vec()
}

#[test]
fn changes_are_approved_as_in_the_vectors() {
    let mut vectors = VectorFile::default();
    let fields = |bytes: &[u8]| json!({ "change": hex::encode(bytes) });
    let valid_fields = |approved: &ApprovedChange| {
        let approvers: Vec<_> = approved.approvers().map(|approver| approver.to_string()).collect();
        json!({
            "change": hex::encode(approved.to_bytes()),
            "digest": approved.change().digest().to_string(),
            "epoch": approved.change().epoch().to_string(),
            "frozen_until": frozen_until(approved.change()),
            "approvers": approvers.join(" "),
        })
    };
    let valid = approved_change(change(), &OPERATORS);
    vectors.valid("replaced", "One of four servers is replaced.", valid_fields(&valid));
    let same_members =
        Change::new(&vector_cluster().trust, vector_cluster().constitution().draft(), expires()).unwrap();
    vectors.valid(
        "refreshed",
        "The members stay, and get new shares.",
        valid_fields(&approved_change(same_members, &OPERATORS)),
    );
    let recovery = Change::after_loss(&vector_cluster().trust, next_config(), expires(), after(60)).unwrap();
    vectors.valid("lost", "Too few servers are left.", valid_fields(&approved_change(recovery, &OPERATORS)));
    for (name, operators, found) in [("one-of-two", &OPERATORS[..1], 1), ("nobody", &[], 0)] {
        let error = format!("has only {found} approvals, but 2");
        let few = approved_change(change(), operators).to_bytes();
        vectors.invalid(name, "Too few agreed.", &error, fields(&few));
    }

    let item = Item::decode(&valid.to_bytes());
    vectors.faults("", faults::tagged(&item), fields);
    // Approvals are sorted by key ID.
    let mut keys = OPERATORS.map(signing_key);
    keys.sort_by_key(|key| key_id(&key.verifying_key()));
    let (digest, [first, second]) = (valid.change().digest(), &keys);
    let approval_by = |key: &SigningKey| approval(digest, key, key);
    let list = |approvals: &[Vec<u8>]| Item::Array(approvals.iter().map(bytes).collect());
    let with_approvals = |approvals: &[Vec<u8>]| item.with(2, list(approvals)).encode();
    assert_eq!(with_approvals(&[approval_by(first), approval_by(second)]), valid.to_bytes());
    let member = &vector_cluster().members[0];
    let mut three = [first, second, member].map(|key| (key_id(&key.verifying_key()), approval_by(key)));
    three.sort_by_key(|(id, _)| *id);
    let other = Digest::of(b"another");
    vectors.faults(
        "",
        vec![
            fault(
                "twice",
                "One operator twice.",
                "must be sorted by signing key",
                with_approvals(&[approval_by(first), approval_by(first)]),
            ),
            fault(
                "unsorted",
                "Both operators, in the wrong order.",
                "must be sorted by signing key",
                with_approvals(&[approval_by(second), approval_by(first)]),
            ),
            fault(
                "member",
                "Where there are operators, members are not asked.",
                &format!(
                    "{} is not one of the 2 keys that may approve a configuration change",
                    key_id(&member.verifying_key())
                ),
                with_approvals(&three.map(|(_, approval)| approval)),
            ),
            fault(
                "approval-of-other",
                "One of the approvals is for another change.",
                &format!("the approval is for change {other}"),
                with_approvals(&[approval_by(first), approval(other, second, second)]),
            ),
            fault(
                "forged",
                "One operator signs for the other, too.",
                "is not by key",
                with_approvals(&[approval_by(first), approval(digest, second, first)]),
            ),
            fault(
                "65",
                "More approvals than a view has operators.",
                "the approvals has length 65",
                with_approvals(&vec![approval_by(first); 65]),
            ),
            fault(
                "change-null",
                "Null for the change.",
                "a byte string expected",
                item.with(1, Item::Null).encode(),
            ),
        ],
        fields,
    );

    // Approvals do not make an invalid change valid.
    let approve = |fault: Fault| {
        let digest = Digest::of_parts(&[b"fairpost/change/v1", &fault.bytes]);
        let approvals = keys.each_ref().map(|key| approval(digest, key, key));
        Fault { bytes: item.with(1, bytes(&fault.bytes)).with(2, list(&approvals)).encode(), ..fault }
    };
    let inner = Item::decode(valid.change().bytes());
    let proposal = Item::decode(valid.change().next().bytes());
    let two_members = proposal.changed(|proposal| proposal.at(2).items().truncate(2)).with(3, Item::Uint(0));
    let renamed = proposal.with(1, crate::item::text("other"));
    let values = faults::values(
        &inner,
        vec![
            (
                "cluster-other",
                "Another cluster.",
                1,
                bytes([9; 32]),
                "the configuration change is for cluster 0909",
            ),
            ("view-other", "Another view.", 2, bytes([9; 32]), "is based on configuration 0909"),
            ("epoch-0", "The genesis follows nothing.", 3, Item::Uint(0), "the next epoch is 0"),
            (
                "epoch-2",
                "Not the next epoch.",
                3,
                Item::Uint(2),
                "this cluster has a different one in epoch 1",
            ),
            (
                "loss-large",
                "A loss after the year 9999.",
                6,
                Item::Uint(253_402_300_800),
                "the time of the loss is",
            ),
            (
                "until-large",
                "After the year 9999.",
                4,
                Item::Uint(253_402_300_800),
                "the end of the change is",
            ),
            (
                "two-stay",
                "Two of four members stay.",
                5,
                bytes(two_members.encode()),
                "2 of the old members stay after the change, but 3",
            ),
            (
                "renamed",
                "Another name.",
                5,
                bytes(renamed.encode()),
                "the configuration change renames the cluster to \"other\"",
            ),
            (
                "faults-2",
                "Four can't stand two.",
                5,
                bytes(proposal.with(3, Item::Uint(2)).encode()),
                "4 servers can't tolerate 2 compromised ones",
            ),
        ],
    );
    let changes = faults::tagged(&inner).into_iter().chain(values).map(approve).collect();
    vectors.faults("change-", changes, fields);

    let envelope = Envelope::decode(&approval_by(second), second);
    let embedded = |approval: &[u8]| fields(&with_approvals(&[approval_by(first), approval.to_vec()]));
    vectors.envelope_faults("approval-", &envelope, vec![], embedded);
    vectors.misplaced_vote("vote-as-approval", "A vote approves nothing.", |vote| {
        fields(&with_approvals(&[vote.to_vec()]))
    });

    vectors.check("change.json", |vector| {
        let bytes = hex_field(vector, "change");
        let approved = ApprovedChange::parse(&bytes).map_err(error_text)?;
        let change = approved.agreed(&vector_cluster().trust).map_err(error_text)?;
        assert_eq!(approved.to_bytes(), bytes);
        check_field(vector, "digest", change.digest())?;
        check_field(vector, "epoch", change.epoch())?;
        check_field(vector, "frozen_until", frozen_until(change))?;
        let approvers: Vec<_> = approved.approvers().map(|approver| approver.to_string()).collect();
        check_field(vector, "approvers", approvers.join(" "))
    });
}

#[test]
fn changes_are_reinstated_as_in_the_vectors() {
    let mut vectors = VectorFile::default();
    let digest = change().digest();
    let [first, second] = &OPERATORS.map(signing_key);
    let member = &vector_cluster().members[0];
    let sign = |change, signer: &SigningKey, key: &SigningKey| {
        Signed::sign(Reinstatement { change }, key_id(&signer.verifying_key()), key).bytes().to_vec()
    };
    let genuine = hex::encode(sign(digest, first, first));
    let fields = |bytes: &[u8]| json!({ "first": genuine, "second": hex::encode(bytes) });
    vectors.valid("both", "Both operators have signed.", fields(&sign(digest, second, second)));
    let faults = vec![
        fault("twice", "One operator twice.", "has only 1 approvals, but 2", sign(digest, first, first)),
        fault("member", "A member is no operator.", "is not one of the 2 keys", sign(digest, member, member)),
        fault("forged", "One operator signs for the other.", "is not by key", sign(digest, second, first)),
        fault("other", "For another change.", "is for change", sign(Digest::of(b"another"), second, second)),
        fault("approval", "An approval reinstates nothing.", "is of type", approval(digest, second, second)),
    ];
    vectors.faults("", faults, fields);
    let envelope = Envelope::decode(&sign(digest, second, second), second);
    vectors.faults("payload-", envelope.payload_faults(), fields);
    vectors.check("reinstatement.json", |vector| {
        let parse = |name: &str| Signed::<Reinstatement>::parse(&hex_field(vector, name)).map_err(error_text);
        reinstatement::verify(&[parse("first")?, parse("second")?], &change(), &vector_cluster().trust)
            .map_err(error_text)
    });
}
