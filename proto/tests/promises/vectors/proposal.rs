//! Test vectors for the inputs of a key ceremony: node cards, proposals and the operators' approvals.

use ed25519_dalek::SigningKey;
use fairpost_fixtures::vectors::{signing_key, vector_cluster};
use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cluster_config::Member;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::Digest;
use fairpost_proto::proposal_approval::{Approval, ApprovedProposal};
use fairpost_proto::server_identity_file::{self, NodeCard};
use serde_json::json;

use super::envelope::Envelope;
use super::faults::{self, Fault, fault};
use super::{VectorFile, check_field, error_text, hex_field, signed_by};
use crate::item::{Item, bytes, raw, text};

/// Returns the proposal of the four-node cluster.
pub(crate) fn proposal() -> Proposal {
    Proposal::new("vectors", vector_cluster().constitution().draft()).unwrap()
}

#[test]
fn proposals_are_read_as_in_the_vectors() {
    let mut vectors = VectorFile::default();
    let four = proposal();
    let fields = |bytes: &[u8]| json!({ "proposal": hex::encode(bytes) });
    let with_digest = |proposal: &Proposal| json!({ "proposal": hex::encode(proposal.bytes()), "digest": proposal.digest().to_string() });
    vectors.valid("four", "Four members, of whom one may be compromised.", with_digest(&four));
    let mut draft = vector_cluster().constitution().draft();
    draft.members.truncate(1);
    (draft.faults, draft.operators, draft.agreeing) = (0, vec![], 0);
    vectors.valid("one", "One member and no operators.", with_digest(&Proposal::new("one", draft).unwrap()));

    let item = Item::decode(four.bytes());
    vectors.faults("", faults::tagged(&item), fields);
    let commitment = item.changed(|item| {
        item.entries().insert(4, (Item::Uint(4), Item::Array(vec![bytes([0xc0; 48])])));
    });
    vectors.invalid("commitment", "A key before its time.", "key 5 expected", fields(&commitment.encode()));
    let unsorted = item.changed(|item| item.at(2).items().swap(0, 1));
    let error = "member \"server-1\": members must be sorted by name";
    vectors.invalid("members-unsorted", "Members out of order.", error, fields(&unsorted.encode()));
    let twice = item.changed(|item| {
        let key = item.at(5).items()[0].clone();
        item.at(5).items()[1] = key;
    });
    let error = "is listed twice";
    vectors.invalid(
        "operator-twice",
        "One operator twice, who would count as two.",
        error,
        fields(&twice.encode()),
    );
    let values = vec![
        ("name-empty", "No name.", 1, text(""), "the cluster's name"),
        ("members-none", "No members.", 2, Item::Array(vec![]), "a cluster must have 1 to 64 servers, not 0"),
        (
            "faults-2",
            "Four can't stand two.",
            3,
            Item::Uint(2),
            "4 servers can't tolerate 2 compromised ones",
        ),
        (
            "operators-3",
            "Three of two must agree.",
            6,
            Item::Uint(3),
            "3 of 2 operators is not a valid approval threshold",
        ),
    ];
    vectors.faults("", faults::values(&item, values), fields);
    vectors.invalid(
        "genesis-as-proposal",
        "A genesis is no proposal.",
        "this is \"fairpost/genesis/v1\", expected",
        fields(vector_cluster().genesis.bytes()),
    );
    vectors.check("proposal.json", |vector| {
        let bytes = hex_field(vector, "proposal");
        let proposal = Proposal::parse(&bytes).map_err(error_text)?;
        assert_eq!(Proposal::new(proposal.name(), proposal.draft().clone()).unwrap().bytes(), bytes);
        check_field(vector, "digest", proposal.digest())
    });
}

/// The test cluster's proposal, with the operators that have these key seeds.
fn with_operators(operators: &[u8], agreeing: u64) -> Proposal {
    let mut draft = vector_cluster().constitution().draft();
    draft.operators = operators.iter().map(|seed| signing_key(*seed).verifying_key()).collect();
    draft.agreeing = agreeing;
    Proposal::new("vectors", draft).unwrap()
}

/// Returns `proposal`, approved by the operators with these key seeds.
pub(crate) fn approved(proposal: Proposal, operators: &[u8]) -> ApprovedProposal {
    let mut approved = ApprovedProposal::new(proposal);
    operators.iter().for_each(|seed| approved.approve(&signing_key(*seed)).unwrap());
    approved
}

/// An approval of `proposal` in the name of `signer`, signed with `key`.
fn approval(proposal: Digest, signer: &SigningKey, key: &SigningKey) -> Vec<u8> {
    Signed::sign(Approval { proposal }, key_id(&signer.verifying_key()), key).bytes().to_vec()
}

/// The digest of a proposal's bytes, which may be malformed.
fn digest_of(proposal: &[u8]) -> Digest {
    Digest::of_parts(&[b"fairpost/proposal/v1", proposal])
}

/// Cuts the offset from the expected error, because it changes when the map is nested in another.
fn without_offset(mut fault: Fault) -> Fault {
    if let Some((before, _)) = fault.error.split_once(" at ") {
        fault.error = before.to_owned();
    }
    fault
}

#[test]
fn approved_proposals_begin_a_ceremony_as_in_the_vectors() {
    let mut vectors = VectorFile::default();
    let fields = |bytes: &[u8]| json!({ "approved_proposal": hex::encode(bytes) });
    let valid_fields = |approved: &ApprovedProposal| {
        let approvers: Vec<_> = approved.approvers().map(|approver| approver.to_string()).collect();
        json!({
            "approved_proposal": hex::encode(approved.to_bytes()),
            "digest": approved.proposal().digest().to_string(),
            "approvers": approvers.join(" "),
        })
    };
    let three = || with_operators(&[0x41, 0x42, 0x44], 2);
    let four = approved(proposal(), &[0x41, 0x42]);
    vectors.valid("both", "Two of two operators.", valid_fields(&four));
    vectors.valid(
        "two-of-three",
        "Two of three, where two are enough.",
        valid_fields(&approved(three(), &[0x41, 0x44])),
    );
    vectors.valid(
        "three-of-three",
        "One more than has to.",
        valid_fields(&approved(three(), &[0x41, 0x42, 0x44])),
    );
    vectors.valid(
        "no-operators",
        "Where there are none, none has to agree.",
        valid_fields(&approved(with_operators(&[], 0), &[])),
    );
    let few = approved(proposal(), &[0x41]).to_bytes();
    let error = "1 of the proposal's operators approved it, but 2";
    vectors.invalid("one-of-two", "Too few agreed.", error, fields(&few));
    let error = "0 of the proposal's operators approved it, but 2";
    vectors.invalid("nobody", "Nobody agreed yet.", error, fields(&approved(proposal(), &[]).to_bytes()));

    let item = Item::decode(&four.to_bytes());
    vectors.faults("", faults::tagged(&item), fields);
    // Approvals are sorted by key ID.
    let mut keys = [0x41, 0x42].map(signing_key);
    keys.sort_by_key(|key| key_id(&key.verifying_key()));
    let (digest, [first, second]) = (four.proposal().digest(), &keys);
    let approval_by = |key: &SigningKey| approval(digest, key, key);
    let list = |approvals: &[Vec<u8>]| Item::Array(approvals.iter().map(bytes).collect());
    let with_approvals = |approvals: &[Vec<u8>]| item.with(2, list(approvals)).encode();
    assert_eq!(with_approvals(&[approval_by(first), approval_by(second)]), four.to_bytes());
    let [auditor, member] = [signing_key(0x43), vector_cluster().members[0].clone()];
    let other = Proposal::new("other", vector_cluster().constitution().draft()).unwrap();
    let error = format!("the approval is for another proposed cluster configuration: {}", other.digest());
    let order_error = format!("but key {}", key_id(&first.verifying_key()));
    let not_operator_error = |key: &SigningKey| {
        format!(
            "{} may not approve the new cluster: it belongs to none of the 2 operators",
            key_id(&key.verifying_key())
        )
    };
    vectors.faults(
        "",
        vec![
            fault(
                "twice",
                "One operator twice.",
                &format!("{order_error} follows key"),
                with_approvals(&[approval_by(first), approval_by(first)]),
            ),
            fault(
                "unsorted",
                "Both operators, in the wrong order.",
                &format!("{order_error} follows key"),
                with_approvals(&[approval_by(second), approval_by(first)]),
            ),
            fault("auditor", "An auditor approves.", &not_operator_error(&auditor), {
                let mut approvals =
                    [first, second, &auditor].map(|key| (key_id(&key.verifying_key()), approval_by(key)));
                approvals.sort_by_key(|(id, _)| *id);
                with_approvals(&approvals.map(|(_, approval)| approval))
            }),
            fault("member", "A member approves in an operator's stead.", &not_operator_error(&member), {
                let mut approvals =
                    [first, &member].map(|key| (key_id(&key.verifying_key()), approval_by(key)));
                approvals.sort_by_key(|(id, _)| *id);
                with_approvals(&approvals.map(|(_, approval)| approval))
            }),
            fault(
                "approval-of-other",
                "One of the approvals is for another proposal.",
                &error,
                with_approvals(&[approval_by(first), approval(other.digest(), second, second)]),
            ),
            fault(
                "proposal-swapped",
                "The approvals of another proposal.",
                &format!(", not {}", other.digest()),
                item.with(1, bytes(other.bytes())).encode(),
            ),
            fault(
                "forged",
                "One operator signs for the other, too.",
                "is not by key",
                with_approvals(&[approval_by(first), approval(digest, second, first)]),
            ),
            fault("65", "More approvals than a proposal has operators.", "the approvals has length 65", {
                with_approvals(&vec![approval_by(first); 65])
            }),
            fault(
                "approvals-null",
                "Null for the approvals.",
                "an array expected",
                item.with(2, Item::Null).encode(),
            ),
            fault(
                "approval-null",
                "Null for an approval.",
                "a byte string expected",
                item.with(2, Item::Array(vec![Item::Null])).encode(),
            ),
            fault(
                "approval-bare",
                "Approvals as they are, not as bytes.",
                "a byte string expected",
                item.with(2, Item::Array(vec![raw(&approval_by(first)), raw(&approval_by(second))])).encode(),
            ),
            fault(
                "proposal-null",
                "Null for the proposal.",
                "a byte string expected",
                item.with(1, Item::Null).encode(),
            ),
        ],
        fields,
    );

    // Approvals do not make an invalid proposal valid.
    let inner = Item::decode(four.proposal().bytes());
    let approve = |fault: Fault| {
        let digest = digest_of(&fault.bytes);
        let approvals = keys.each_ref().map(|key| approval(digest, key, key));
        Fault { bytes: item.with(1, bytes(&fault.bytes)).with(2, list(&approvals)).encode(), ..fault }
    };
    let operators = faults::values(
        &inner,
        vec![(
            "operators-3",
            "Three of two must agree.",
            6,
            Item::Uint(3),
            "3 of 2 operators is not a valid approval threshold",
        )],
    );
    let proposals = faults::tagged(&inner).into_iter().chain(operators).map(approve).collect();
    vectors.faults("proposal-", proposals, fields);

    let envelope = Envelope::decode(&approval_by(second), second);
    let embedded = |approval: &[u8]| fields(&with_approvals(&[approval_by(first), approval.to_vec()]));
    let values = vec![
        ("digest-short", "31 bytes.", 1, bytes([9; 31]), "the proposal's digest has length 31"),
        (
            "digest-plain",
            "SHA-256 of the proposal alone.",
            1,
            bytes(Digest::of(four.proposal().bytes()).as_bytes()),
            "the approval is for another proposed cluster configuration",
        ),
    ];
    vectors.envelope_faults("approval-", &envelope, values, embedded);
    vectors.misplaced_vote("vote-as-approval", "A vote approves nothing.", |vote| {
        fields(&with_approvals(&[vote.to_vec()]))
    });
    vectors.invalid(
        "bare-proposal",
        "A proposal, with nothing around it.",
        "this is \"fairpost/proposal/v1\", expected",
        fields(four.proposal().bytes()),
    );

    vectors.check("approved_proposal.json", |vector| {
        let bytes = hex_field(vector, "approved_proposal");
        let approved = ApprovedProposal::parse(&bytes).map_err(error_text)?;
        let proposal = approved.agreed().map_err(error_text)?;
        assert_eq!(approved.to_bytes(), bytes);
        check_field(vector, "digest", proposal.digest())?;
        let approvers: Vec<_> = approved.approvers().map(|approver| approver.to_string()).collect();
        check_field(vector, "approvers", approvers.join(" "))
    });
}

/// Returns the first member's node card.
pub(crate) fn sample_node_card() -> Vec<u8> {
    let member = proposal().members()[0].clone();
    node_card_by(member, &vector_cluster().members[0])
}

/// A node card for `member`, signed with `key`.
fn node_card_by(member: Member, key: &SigningKey) -> Vec<u8> {
    signed_by(NodeCard(member), key).bytes().to_vec()
}

#[test]
fn node_cards_verify_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let key = &world.members[0];
    let member = proposal().members()[0].clone();
    let fields = |bytes: &[u8]| json!({ "card": hex::encode(bytes) });
    let valid_fields = |member: &Member| {
        json!({
            "card": hex::encode(node_card_by(member.clone(), key)),
            "name": member.name,
            "address": member.address,
            "identity": hex::encode(member.identity.as_bytes()),
        })
    };
    vectors.valid("card", "A server's card.", valid_fields(&member));
    let longest = Member { name: "n".repeat(63), address: "a".repeat(255), ..member.clone() };
    vectors.valid("longest", "Name and address as long as may be.", valid_fields(&longest));

    let card = sample_node_card();
    let envelope = Envelope::decode(&card, key);
    vectors.envelope_faults("", &envelope, vec![], fields);
    let inner = envelope.payload.clone().at(1).clone();
    let mut members: Vec<Fault> = faults::encoding(&inner).into_iter().map(without_offset).collect();
    let weak = {
        let mut identity = [0; 32];
        identity[0] = 1;
        identity
    };
    members.extend(faults::values(
        &inner,
        vec![
            ("name-empty", "No name.", 0, text(""), "a member's name is \"\""),
            ("name-64", "A byte too many.", 0, text(&"n".repeat(64)), "a member's name has length 64"),
            ("name-control", "A name with a line feed.", 0, text("a\nb"), "a member's name is"),
            ("name-bytes", "Bytes for a name.", 0, bytes(b"server-1"), "a text string expected"),
            ("address-empty", "No address.", 1, text(""), "a member's address is \"\""),
            (
                "address-256",
                "A byte too many.",
                1,
                text(&"a".repeat(256)),
                "a member's address has length 256",
            ),
            ("address-control", "An address with an escape.", 1, text("\u{1b}[2J"), "a member's address is"),
            ("identity-short", "31 bytes.", 2, bytes([1; 31]), "an Ed25519 key has length 31"),
            (
                "identity-weak",
                "A key under which anything seems signed.",
                2,
                bytes(weak),
                "the identity of member \"server-1\"",
            ),
            (
                "identity-no-point",
                "No point of the curve.",
                2,
                bytes([2; 32]),
                "the identity of member \"server-1\"",
            ),
        ],
    ));
    for fault in &mut members {
        fault.bytes = envelope.payload.with(1, raw(&fault.bytes)).encode();
    }
    envelope.resign(&mut members);
    vectors.faults("member-", members, fields);

    let (other, id) = (&world.members[1], |key: &SigningKey| key_id(&key.verifying_key()));
    let error =
        format!("must be signed by the key that it contains, {}, but is signed by {}", id(key), id(other));
    vectors.invalid(
        "anothers-key",
        "A server brings another's key under its own signature.",
        &error,
        fields(&node_card_by(member.clone(), other)),
    );
    let claimed = Signed::sign(NodeCard(member), id(other), key);
    vectors.invalid(
        "anothers-kid",
        "The key that it names signed it, in another's name.",
        &error,
        fields(claimed.bytes()),
    );
    vectors.misplaced_vote("vote-as-card", "A vote is no card.", fields);

    vectors.check("node_card.json", |vector| {
        let bytes = hex_field(vector, "card");
        let member = server_identity_file::check(&bytes).map_err(error_text)?;
        let signed = Signed::<NodeCard>::parse(&bytes).unwrap();
        let resigned = Signed::sign(signed.payload().clone(), member.key_id(), key);
        assert_eq!(resigned.bytes(), bytes);
        check_field(vector, "name", &member.name)?;
        check_field(vector, "address", &member.address)?;
        check_field(vector, "identity", hex::encode(member.identity.as_bytes()))
    });
}
