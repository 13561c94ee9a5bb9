//! Test vectors for the start of an epoch: the time at which the new members take over after a reconfiguration.

use fairpost_fixtures::vectors::{after, signing_key, vector_cluster};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::epoch::{self, EpochStart};
use fairpost_proto::ids::Timestamp;
use serde_json::json;

use super::envelope::Envelope;
use super::faults::{self, fault};
use super::trust::second_view;
use super::{VectorFile, check_field, error_text, hex_field, signed_by};
use crate::item::{Item, bytes};

/// Returns `member`'s signed statement that the second epoch begins at `from`.
pub(crate) fn epoch_start(member: usize, from: Timestamp) -> Signed<EpochStart> {
    let key = &vector_cluster().members[member];
    signed_by(EpochStart::new(&second_view(), from), key)
}

fn starts(members: &[usize]) -> Vec<u8> {
    epoch::write_starts(&members.iter().map(|member| epoch_start(*member, after(60))).collect::<Vec<_>>())
}

fn members_by_key_id() -> Vec<usize> {
    let mut members = vec![0, 1, 2, 3];
    members.sort_by_key(|member| key_id(&vector_cluster().members[*member].verifying_key()));
    members
}

#[test]
fn epochs_begin_as_in_the_vectors() {
    let (world, mut vectors, view) = (vector_cluster(), VectorFile::default(), second_view());
    let fields = |bytes: &[u8]| json!({ "starts": hex::encode(bytes), "view": hex::encode(view.bytes()), "from": after(60).millis().to_string() });
    vectors.valid("quorum", "Three members say when the second epoch begins.", fields(&starts(&[0, 1, 2])));
    vectors.valid("all", "All four say so.", fields(&starts(&[0, 1, 2, 3])));
    vectors.invalid("two", "Two are too few.", "2 members have confirmed when", fields(&starts(&[0, 1])));

    let list = |starts: &[Signed<EpochStart>]| {
        Item::Array(starts.iter().map(|start| bytes(start.bytes())).collect()).encode()
    };
    let order = members_by_key_id();
    let starts_of = |members: [usize; 3]| members.map(|member| epoch_start(member, after(60)));
    let valid = list(&starts_of([order[0], order[1], order[2]]));
    let lists = vec![
        fault("nobody", "Nobody says so.", "the members' words has length 0", vec![0x80]),
        fault("trailing", "A byte after the end.", "1 trailing bytes follow", [&valid[..], &[0]].concat()),
        fault("short", "The last byte is missing.", "the bytes end", valid[..valid.len() - 1].to_vec()),
        fault(
            "twice",
            "One member twice.",
            "after the last one's",
            list(&starts_of([order[0], order[1], order[1]])),
        ),
        fault(
            "disorder",
            "Not by ascending key.",
            "after the last one's",
            list(&starts_of([order[1], order[0], order[2]])),
        ),
    ];
    vectors.faults("", lists, fields);

    // Two valid statements, followed by `last`.
    let with_third_start = |last: Vec<u8>| {
        let mut all = starts_of([order[0], order[1], order[2]]).map(|start| start.bytes().to_vec());
        all[2] = last;
        Item::Array(all.iter().map(bytes).collect()).encode()
    };
    let envelope = Envelope::decode(epoch_start(order[2], after(60)).bytes(), &world.members[order[2]]);
    let embedded = |start: &[u8]| fields(&with_third_start(start.to_vec()));
    vectors.faults("payload-", envelope.payload_faults(), embedded);
    let mut values = faults::values(
        &envelope.payload,
        vec![
            ("cluster-other", "Another cluster.", 1, bytes([9; 32]), "expected EpochStart"),
            ("epoch-other", "Another epoch.", 2, Item::Uint(2), "epoch: 2"),
            ("view-other", "Another view.", 3, bytes([9; 32]), "expected EpochStart"),
            ("from-other", "Another time.", 4, Item::Uint(after(61).millis()), "expected EpochStart"),
            ("from-late", "After the year 9999.", 4, Item::Uint(u64::MAX), "the start is"),
        ],
    );
    envelope.resign(&mut values);
    vectors.faults("", values, embedded);
    let stranger = signing_key(0x77);
    let start = EpochStart::new(&view, after(60));
    let sign_as = |key: &ed25519_dalek::SigningKey, by| Signed::sign(start, key_id(&key.verifying_key()), by);
    // `write_starts` sorts by key ID, so the stranger need not come last.
    let mut foreign = starts_of([order[0], order[1], order[2]]).to_vec();
    foreign[2] = sign_as(&stranger, &stranger);
    vectors.invalid(
        "stranger",
        "No member says it.",
        "no member of the previous configuration",
        fields(&epoch::write_starts(&foreign)),
    );
    let forged = sign_as(&world.members[order[2]], &stranger);
    vectors.invalid(
        "forged",
        "Another key signs.",
        "is not by key",
        fields(&with_third_start(forged.bytes().to_vec())),
    );
    vectors.check("epoch.json", |vector| {
        let view =
            fairpost_proto::cluster_config::View::parse_view(&hex_field(vector, "view"), world.cluster())
                .map_err(error_text)?;
        let starts = epoch::read_starts(&hex_field(vector, "starts")).map_err(error_text)?;
        let from = epoch::agreed(&world.genesis, &view, &starts).map_err(error_text)?;
        check_field(vector, "from", from.millis())
    });
}
