//! Test vectors for upgrades, which raise a cluster's feature level.

use fairpost_fixtures::vectors::{VectorCluster, signing_key, vector_cluster};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::upgrade::{ApprovedUpgrade, Upgrade};
use serde_json::json;

use super::envelope::Envelope;
use super::faults::fault;
use super::{VectorFile, check_field, error_text, hex_field};
use crate::item::{Item, bytes};

/// The seeds of the operators' keys.
const OPERATORS: [u8; 2] = [0x41, 0x42];

/// Returns the test cluster's upgrade to level 2, approved by its operators.
pub(super) fn upgrade(world: &VectorCluster) -> ApprovedUpgrade {
    approved(Upgrade::new(&world.genesis, FeatureLevel::new(2).unwrap()))
}

fn approved(upgrade: Upgrade) -> ApprovedUpgrade {
    let mut approvals = OPERATORS.iter().map(|seed| ApprovedUpgrade::new(upgrade, &signing_key(*seed)));
    let first = approvals.next().unwrap();
    approvals.fold(first, |mut all, one| {
        all.merge(one).unwrap();
        all
    })
}

#[test]
fn upgrades_verify_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let valid = upgrade(world);
    let fields = |bytes: &[u8]| json!({ "upgrade": hex::encode(bytes), "level": "2" });
    vectors.valid("approved", "The operators have the cluster go to level 2.", fields(&valid.to_bytes()));

    let encoded = valid.to_bytes();
    let lists = vec![
        fault("nobody", "Nobody approves it.", "the approvals has length 0", vec![0x80]),
        fault("trailing", "A byte after the end.", "1 trailing bytes follow", [&encoded[..], &[0]].concat()),
        fault("short", "The last byte is missing.", "the bytes end", encoded[..encoded.len() - 1].to_vec()),
        fault(
            "long-head",
            "A longer form than needed.",
            "does not use the shortest definite-length encoding",
            [&[0x98, 2][..], &encoded[1..]].concat(),
        ),
    ];
    vectors.faults("", lists, fields);
    let operator = &signing_key(OPERATORS[0]);
    let (level, id) = (*valid.upgrade(), key_id(&operator.verifying_key()));
    let list = |approvals: &[Vec<u8>]| Item::Array(approvals.iter().map(bytes).collect()).encode();
    let envelope = Envelope::decode(Signed::sign(level, id, operator).bytes(), operator);
    let embedded = |approval: &[u8]| fields(&list(&[approval.to_vec()]));
    let values = vec![
        ("cluster-other", "Another cluster.", 1, bytes([9; 32]), "expected Upgrade"),
        ("epoch-other", "Another view.", 2, Item::Uint(1), "epoch: 1, level: 2"),
        ("level-large", "More than 16 bits.", 3, Item::Uint(1 << 16), "the level is 65536"),
    ];
    vectors.envelope_faults("approval-", &envelope, values, embedded);
    let unknown = approved(Upgrade { level: 99, ..level });
    vectors.invalid(
        "level-99",
        "A level that nobody knows yet.",
        "is to feature level 99",
        fields(&unknown.to_bytes()),
    );
    let member = &world.members[0];
    let stranger = ApprovedUpgrade::new(level, member).to_bytes();
    vectors.invalid(
        "member",
        "Where there are operators, members are not asked.",
        "is not one of the",
        fields(&stranger),
    );
    let twice = Signed::sign(level, id, operator).bytes().to_vec();
    let twice = list(&[twice.clone(), twice]);
    vectors.invalid("twice", "One operator twice.", "must be sorted by signing key", fields(&twice));
    let forged = Signed::sign(level, id, member).bytes().to_vec();
    vectors.invalid("forged", "Signed by somebody else.", "is not by key", fields(&list(&[forged])));
    vectors.check("upgrade.json", |vector| {
        let encoded = hex_field(vector, "upgrade");
        let upgrade = ApprovedUpgrade::parse(&encoded).map_err(error_text)?;
        assert_eq!(upgrade.to_bytes(), encoded);
        check_field(vector, "level", upgrade.agreed(&world.genesis).map_err(error_text)?)
    });
}

#[test]
fn an_upgrade_lists_its_approvers() {
    let mut expected = OPERATORS.map(|seed| key_id(&signing_key(seed).verifying_key()));
    expected.sort_unstable();
    assert_eq!(upgrade(vector_cluster()).approvers().collect::<Vec<_>>(), expected);
}
