//! Test vectors for reconfigurations and the operators' approvals of them.

use ed25519_dalek::SigningKey;
use fairpost_fixtures::vectors::{after, expires, signing_key, world};
use fairpost_proto::bootstrap_proposal::ProposedClusterConfig;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::config_change::{ApprovedChange, Change, ChangeApproval};
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{Digest, Verdict};
use fairpost_proto::reinstatement::{self, Reinstatement};
use serde_json::json;

use super::envelope::Envelope;
use super::faults::{self, Fault, fault};
use super::{Made, bytes as field, same, show};
use crate::item::{Item, bytes};

/// The seeds of the operators' keys.
const OPERATORS: [u8; 2] = [0x41, 0x42];

/// What the cluster of four is to be once its last server is replaced.
fn next() -> ProposedClusterConfig {
    let mut next = world().constitution().draft();
    let new = &mut next.members[3];
    new.name = "server-5".into();
    new.address = "server-5.example.net:7443".into();
    new.identity = signing_key(0x36).verifying_key();
    next
}

/// Returns a reconfiguration that replaces the last server of the four-node cluster.
pub(crate) fn change() -> Change {
    Change::new(&world().trust, next(), expires()).unwrap()
}

/// Returns `change`, approved by the operators with these key seeds.
pub(crate) fn approved_change(change: Change, operators: &[u8]) -> ApprovedChange {
    let mut approved = ApprovedChange::new(change);
    operators.iter().for_each(|seed| approved.approve(&world().trust, &signing_key(*seed)).unwrap());
    approved
}

/// Until when nothing is decided any more, in milliseconds; empty without a loss.
fn frozen(change: &Change) -> String {
    let frozen = change.frozen_until(&world().trust).unwrap();
    frozen.map(|frozen| frozen.millis().to_string()).unwrap_or_default()
}

/// What `key` signs in the name of `signer`, of the change with this digest.
fn approval(change: Digest, signer: &SigningKey, key: &SigningKey) -> Vec<u8> {
    Signed::sign(ChangeApproval { change }, key_id(&signer.verifying_key()), key).bytes().to_vec()
}

#[test]
fn changes_are_approved_as_in_the_vectors() {
    let mut made = Made::default();
    let fields = |bytes: &[u8]| json!({ "change": hex::encode(bytes) });
    let read = |approved: &ApprovedChange| {
        let approvers: Vec<_> = approved.approvers().map(|approver| approver.to_string()).collect();
        json!({
            "change": hex::encode(approved.to_bytes()),
            "digest": approved.change().digest().to_string(),
            "epoch": approved.change().epoch().to_string(),
            "frozen_until": frozen(approved.change()),
            "approvers": approvers.join(" "),
        })
    };
    let whole = approved_change(change(), &OPERATORS);
    made.valid("replaced", "One of four servers is replaced.", read(&whole));
    let same_members = Change::new(&world().trust, world().constitution().draft(), expires()).unwrap();
    made.valid(
        "refreshed",
        "The members stay, and get new shares.",
        read(&approved_change(same_members, &OPERATORS)),
    );
    let lost = Change::after_loss(&world().trust, next(), expires(), after(60)).unwrap();
    made.valid("lost", "Too few servers are left.", read(&approved_change(lost, &OPERATORS)));
    for (name, operators, found) in [("one-of-two", &OPERATORS[..1], 1), ("nobody", &[], 0)] {
        let error = format!("has only {found} approvals, but 2");
        let few = approved_change(change(), operators).to_bytes();
        made.invalid(name, "Too few agreed.", &error, fields(&few));
    }

    let item = Item::decode(&whole.to_bytes());
    made.faults("", faults::tagged(&item), fields);
    // The approvals stand by ascending key id.
    let mut keys = OPERATORS.map(signing_key);
    keys.sort_by_key(|key| key_id(&key.verifying_key()));
    let (digest, [first, second]) = (whole.change().digest(), &keys);
    let of = |key: &SigningKey| approval(digest, key, key);
    let list = |approvals: &[Vec<u8>]| Item::Array(approvals.iter().map(bytes).collect());
    let with = |approvals: &[Vec<u8>]| item.with(2, list(approvals)).encode();
    assert_eq!(with(&[of(first), of(second)]), whole.to_bytes());
    let member = &world().members[0];
    let mut three = [first, second, member].map(|key| (key_id(&key.verifying_key()), of(key)));
    three.sort_by_key(|(id, _)| *id);
    let other = Digest::of(b"another");
    made.faults(
        "",
        vec![
            fault(
                "twice",
                "One operator twice.",
                "must be sorted by signing key",
                with(&[of(first), of(first)]),
            ),
            fault(
                "unsorted",
                "Both operators, in the wrong order.",
                "must be sorted by signing key",
                with(&[of(second), of(first)]),
            ),
            fault(
                "member",
                "Where there are operators, members are not asked.",
                &format!(
                    "{} is not one of the 2 keys that may approve a configuration change",
                    key_id(&member.verifying_key())
                ),
                with(&three.map(|(_, approval)| approval)),
            ),
            fault(
                "approval-of-other",
                "One of the approvals is for another change.",
                &format!("the approval is for change {other}"),
                with(&[of(first), approval(other, second, second)]),
            ),
            fault(
                "forged",
                "One operator signs for the other, too.",
                "is not by key",
                with(&[of(first), approval(digest, second, first)]),
            ),
            fault(
                "65",
                "More approvals than a view has operators.",
                "the approvals has length 65",
                with(&vec![of(first); 65]),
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

    // What is no change of this cluster stays none when it is approved.
    let approve = |fault: Fault| {
        let digest = Digest::of_parts(&[b"fairpost/change/v1", &fault.bytes]);
        let approvals = keys.each_ref().map(|key| approval(digest, key, key));
        Fault { bytes: item.with(1, bytes(&fault.bytes)).with(2, list(&approvals)).encode(), ..fault }
    };
    let inner = Item::decode(whole.change().bytes());
    let proposal = Item::decode(whole.change().next().bytes());
    let alone = proposal.changed(|proposal| proposal.at(2).items().truncate(2)).with(3, Item::Uint(0));
    let named = proposal.with(1, crate::item::text("other"));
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
                bytes(alone.encode()),
                "2 of the old members stay after the change, but 3",
            ),
            (
                "renamed",
                "Another name.",
                5,
                bytes(named.encode()),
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
    made.faults("change-", changes, fields);

    let opened = Envelope::open(&of(second), second);
    let put = |faults: Vec<Fault>| -> Vec<Fault> {
        let put = |fault: Fault| Fault { bytes: with(&[of(first), fault.bytes]), ..fault };
        faults.into_iter().map(put).collect()
    };
    made.faults("approval-", put(opened.faults()), fields);
    made.faults("approval-payload-", put(opened.payload_faults()), fields);
    let vote = world().vote(0, &world().leaf(Verdict::Released), |_| {}).0;
    let error = "the signed object is of type \"application/vnd.fairpost.vote+cose\"";
    made.invalid(
        "vote-as-approval",
        "A vote approves nothing.",
        error,
        fields(&with(&[vote.bytes().to_vec()])),
    );

    made.keep("change.json", |vector| {
        let bytes = field(vector, "change");
        let approved = ApprovedChange::parse(&bytes).map_err(show)?;
        let change = approved.agreed(&world().trust).map_err(show)?;
        assert_eq!(approved.to_bytes(), bytes);
        same(vector, "digest", change.digest())?;
        same(vector, "epoch", change.epoch())?;
        same(vector, "frozen_until", frozen(change))?;
        let approvers: Vec<_> = approved.approvers().map(|approver| approver.to_string()).collect();
        same(vector, "approvers", approvers.join(" "))
    });
}

#[test]
fn changes_are_reinstated_as_in_the_vectors() {
    let mut made = Made::default();
    let digest = change().digest();
    let [first, second] = &OPERATORS.map(signing_key);
    let member = &world().members[0];
    let sign = |change, signer: &SigningKey, key: &SigningKey| {
        Signed::sign(Reinstatement { change }, key_id(&signer.verifying_key()), key).bytes().to_vec()
    };
    let genuine = hex::encode(sign(digest, first, first));
    let fields = |bytes: &[u8]| json!({ "first": genuine, "second": hex::encode(bytes) });
    made.valid("both", "Both operators have signed.", fields(&sign(digest, second, second)));
    let faults = vec![
        fault("twice", "One operator twice.", "has only 1 approvals, but 2", sign(digest, first, first)),
        fault("member", "A member is no operator.", "is not one of the 2 keys", sign(digest, member, member)),
        fault("forged", "One operator signs for the other.", "is not by key", sign(digest, second, first)),
        fault("other", "For another change.", "is for change", sign(Digest::of(b"another"), second, second)),
        fault("approval", "An approval reinstates nothing.", "is of type", approval(digest, second, second)),
    ];
    made.faults("", faults, fields);
    made.faults("payload-", Envelope::open(&sign(digest, second, second), second).payload_faults(), fields);
    made.keep("reinstatement.json", |vector| {
        let read = |name: &str| Signed::<Reinstatement>::parse(&field(vector, name)).map_err(show);
        reinstatement::verify(&[read("first")?, read("second")?], &change(), &world().trust).map_err(show)
    });
}
