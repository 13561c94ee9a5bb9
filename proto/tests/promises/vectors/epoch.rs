//! Test vectors for the start of an epoch: the time at which the new members take over after a reconfiguration.

use fairpost_fixtures::vectors::{after, signing_key, world};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::epoch::{self, EpochStart};
use fairpost_proto::ids::Timestamp;
use serde_json::json;

use super::envelope::Envelope;
use super::faults::{self, Fault, fault};
use super::trust::second_view;
use super::{Made, bytes as field, same, show};
use crate::item::{Item, bytes};

/// Returns `member`'s signed statement that the second epoch begins at `from`.
pub(crate) fn epoch_start(member: usize, from: Timestamp) -> Signed<EpochStart> {
    let key = &world().members[member];
    Signed::sign(EpochStart::new(&second_view(), from), key_id(&key.verifying_key()), key)
}

fn words(members: &[usize]) -> Vec<u8> {
    epoch::write_starts(&members.iter().map(|member| epoch_start(*member, after(60))).collect::<Vec<_>>())
}

/// Members whose keys are in this order.
fn ordered() -> Vec<usize> {
    let mut members = vec![0, 1, 2, 3];
    members.sort_by_key(|member| key_id(&world().members[*member].verifying_key()));
    members
}

#[test]
fn epochs_begin_as_in_the_vectors() {
    let (world, mut made, view) = (world(), Made::default(), second_view());
    let fields = |bytes: &[u8]| json!({ "starts": hex::encode(bytes), "view": hex::encode(view.bytes()), "from": after(60).millis().to_string() });
    made.valid("quorum", "Three members say when the second epoch begins.", fields(&words(&[0, 1, 2])));
    made.valid("all", "All four say so.", fields(&words(&[0, 1, 2, 3])));
    made.invalid("two", "Two are too few.", "2 members have confirmed when", fields(&words(&[0, 1])));

    let list = |starts: &[Signed<EpochStart>]| {
        Item::Array(starts.iter().map(|start| bytes(start.bytes())).collect()).encode()
    };
    let order = ordered();
    let said = |members: [usize; 3]| members.map(|member| epoch_start(member, after(60)));
    let whole = list(&said([order[0], order[1], order[2]]));
    let lists = vec![
        fault("nobody", "Nobody says so.", "the members' words has length 0", vec![0x80]),
        fault("trailing", "A byte after the end.", "1 trailing bytes follow", [&whole[..], &[0]].concat()),
        fault("short", "The last byte is missing.", "the bytes end", whole[..whole.len() - 1].to_vec()),
        fault(
            "twice",
            "One member twice.",
            "after the last one's",
            list(&said([order[0], order[1], order[1]])),
        ),
        fault(
            "disorder",
            "Not by ascending key.",
            "after the last one's",
            list(&said([order[1], order[0], order[2]])),
        ),
    ];
    made.faults("", lists, fields);

    // Two others say it rightly; this is the last one's.
    let among = |last: Vec<u8>| {
        let mut all = said([order[0], order[1], order[2]]).map(|start| start.bytes().to_vec());
        all[2] = last;
        Item::Array(all.iter().map(bytes).collect()).encode()
    };
    let opened = Envelope::open(epoch_start(order[2], after(60)).bytes(), &world.members[order[2]]);
    let placed = |faults: Vec<Fault>| {
        let place = |fault: Fault| Fault { bytes: among(fault.bytes.clone()), ..fault };
        faults.into_iter().map(place).collect::<Vec<_>>()
    };
    made.faults("payload-", placed(opened.payload_faults()), fields);
    let mut values = faults::values(
        &opened.payload,
        vec![
            ("cluster-other", "Another cluster.", 1, bytes([9; 32]), "expected EpochStart"),
            ("epoch-other", "Another epoch.", 2, Item::Uint(2), "epoch: 2"),
            ("view-other", "Another view.", 3, bytes([9; 32]), "expected EpochStart"),
            ("from-other", "Another time.", 4, Item::Uint(after(61).millis()), "expected EpochStart"),
            ("from-late", "After the year 9999.", 4, Item::Uint(u64::MAX), "the start is"),
        ],
    );
    opened.resign(&mut values);
    made.faults("", placed(values), fields);
    let stranger = signing_key(0x77);
    let start = EpochStart::new(&view, after(60));
    let of = |key: &ed25519_dalek::SigningKey, by| Signed::sign(start, key_id(&key.verifying_key()), by);
    // By the order of keys the stranger may come before one of the others.
    let mut foreign = said([order[0], order[1], order[2]]).to_vec();
    foreign[2] = of(&stranger, &stranger);
    made.invalid(
        "stranger",
        "No member says it.",
        "no member of the previous configuration",
        fields(&epoch::write_starts(&foreign)),
    );
    let forged = of(&world.members[order[2]], &stranger);
    made.invalid("forged", "Another key signs.", "is not by key", fields(&among(forged.bytes().to_vec())));
    made.keep("epoch.json", |vector| {
        let view = fairpost_proto::cluster_config::View::parse_view(&field(vector, "view"), world.cluster())
            .map_err(show)?;
        let starts = epoch::read_starts(&field(vector, "starts")).map_err(show)?;
        let from = epoch::agreed(&world.genesis, &view, &starts).map_err(show)?;
        same(vector, "from", from.millis())
    });
}
