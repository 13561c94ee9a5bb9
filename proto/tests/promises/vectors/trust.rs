//! Test vectors for views and trust files.

use fairpost_fixtures::vectors::{foreign_deal, signing_key, token_of, vector_cluster};
use fairpost_proto::cluster_config::{ClusterConfig, View};
use fairpost_proto::ids::Digest;
use fairpost_proto::threshold_signing::{Message, Token};
use fairpost_proto::trust::Trust;
use serde_json::json;

use super::faults::{self, Fault, fault};
use super::genesis::{IDENTITY, constitution_faults, unhex};
use super::{VectorFile, check_field, error_text, hex_field};
use crate::item::{Item, bytes};

/// Returns the view that follows `view`, with `change` applied to the configuration.
pub(crate) fn successor(view: &View, change: impl FnOnce(&mut ClusterConfig)) -> View {
    let mut constitution = vector_cluster().constitution();
    change(&mut constitution);
    view.successor(constitution, 9, Digest::of(b"log")).unwrap()
}

/// Returns `view` with the test cluster's token for it.
pub(crate) fn with_token(view: View) -> (View, Token) {
    let token = token_of(&vector_cluster().shares, &view.message());
    (view, token)
}

/// Assembles a trust file with `views` after the genesis, without validating it.
pub(crate) fn file(views: &[(Vec<u8>, Vec<u8>)]) -> Item {
    let trust = Item::decode(&vector_cluster().trust.to_bytes());
    let pair = |(view, token): &(Vec<u8>, Vec<u8>)| Item::Array(vec![bytes(view), bytes(token)]);
    trust.with(3, Item::Array(views.iter().map(pair).collect()))
}

fn pair((view, token): (View, Token)) -> (Vec<u8>, Vec<u8>) {
    (view.bytes().to_vec(), token.to_bytes().to_vec())
}

/// Returns the test cluster's second view, in which one member has a different key.
pub(crate) fn second_view() -> View {
    successor(&vector_cluster().genesis, |body| body.members[0].identity = signing_key(0x35).verifying_key())
}

#[test]
fn trust_files_verify_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let second = second_view();
    let third = successor(&second, |_| {});
    let fields = |bytes: &[u8]| json!({ "trust": hex::encode(bytes) });
    let mut valid = |name: &str, meaning: &str, views: &[View]| {
        let views: Vec<_> = views.iter().map(|view| pair(with_token(view.clone()))).collect();
        let fields = json!({
            "trust": hex::encode(file(&views).encode()),
            "cluster": world.cluster().to_string(),
            "epoch": views.len().to_string(),
        });
        vectors.valid(name, meaning, fields);
    };
    valid("genesis", "A cluster that has only its genesis.", &[]);
    valid("two-views", "A second view, under a token of the same key.", std::slice::from_ref(&second));
    valid("three-views", "And a third.", &[second.clone(), third.clone()]);

    let genesis_only = file(&[]);
    vectors.faults("", faults::tagged(&genesis_only), fields);
    vectors.faults("genesis-", genesis_faults(&genesis_only), fields);
    let (_, foreign) = foreign_deal();
    let forged = token_of(&foreign, &world.genesis.message());
    let other = token_of(&world.shares, &second.message());
    let values = vec![
        (
            "token-identity",
            "The identity for a token.",
            2,
            unhex(&(IDENTITY.to_owned() + &"0".repeat(96))),
            "signature on the configuration of epoch 0 is invalid: the identity point of the curve (infinity) is not \
             a valid token",
        ),
        (
            "token-off-subgroup",
            "A point outside the subgroup.",
            2,
            bytes(off_subgroup_g2()),
            "outside the curve's prime-order subgroup",
        ),
        (
            "token-short",
            "95 bytes.",
            2,
            bytes([0x80; 95]),
            "signature on the configuration of epoch 0 is invalid: a token has 96 bytes, not 95",
        ),
        (
            "token-foreign",
            "Another cluster's token.",
            2,
            bytes(forged.to_bytes()),
            "signature on the configuration of epoch 0 is invalid: the token (threshold signature) on (genesis",
        ),
        (
            "token-other",
            "A token over another view.",
            2,
            bytes(other.to_bytes()),
            "signature on the configuration of epoch 0 is invalid: the token (threshold signature) on",
        ),
        ("views-null", "Null for no views.", 3, Item::Null, "an array expected"),
        ("views-4097", "Too many views.", 3, Item::Raw(vec![0x99, 0x10, 0x01]), "the views has length 4097"),
    ];
    vectors.faults("", faults::values(&genesis_only, values), fields);

    let mut add_invalid_views = |name: &str, meaning: &str, views: &[(Vec<u8>, Vec<u8>)], error: &str| {
        vectors.invalid(name, meaning, error, fields(&file(views).encode()));
    };
    let good = pair(with_token(second.clone()));
    let swapped = (good.0.clone(), token_of(&world.shares, &third.message()).to_bytes().to_vec());
    add_invalid_views(
        "view-swapped-token",
        "A token over another view.",
        &[swapped],
        "signature on the configuration of epoch 1 is invalid: the token (threshold signature) on (view",
    );
    let foreign_token = (good.0.clone(), token_of(&foreign, &second.message()).to_bytes().to_vec());
    add_invalid_views(
        "view-foreign-token",
        "Another cluster's token.",
        &[foreign_token],
        "signature on the configuration of epoch 1 is invalid: the token (threshold signature) on",
    );
    let as_genesis = Message::Genesis { digest: second.digest() };
    let kind = (good.0.clone(), token_of(&world.shares, &as_genesis).to_bytes().to_vec());
    add_invalid_views(
        "view-genesis-token",
        "A token over its digest, but as a genesis.",
        &[kind],
        "signature on the configuration of epoch 1 is invalid: the token (threshold signature) on",
    );
    add_invalid_views(
        "view-twice",
        "One view twice.",
        &[good.clone(), good.clone()],
        "not consecutive: found epoch 1, expected epoch 2",
    );
    let gap = pair(with_token(third.clone()));
    add_invalid_views(
        "view-left-out",
        "The second view is missing.",
        &[gap],
        "not consecutive: found epoch 2, expected epoch 1",
    );
    let other_second = successor(&world.genesis, |body| body.auditors.clear());
    let elsewhere = pair(with_token(successor(&other_second, |_| {})));
    add_invalid_views(
        "view-other-predecessor",
        "It follows another second view.",
        &[good.clone(), elsewhere],
        "the cluster configuration of epoch 2 names Some(Digest(",
    );
    let (commitment, shares) = foreign_deal();
    let rekeyed = successor(&world.genesis, |body| body.commitment = commitment);
    let own = (rekeyed.bytes().to_vec(), token_of(&shares, &rekeyed.message()).to_bytes().to_vec());
    add_invalid_views(
        "view-other-key",
        "It brings a key of its own.",
        &[own],
        "the configuration of epoch 1 has PublicKey(",
    );
    add_invalid_views(
        "view-other-key-old-token",
        "A new key, and a token of the old one.",
        &[pair(with_token(rekeyed))],
        "the configuration of epoch 1 has PublicKey(",
    );
    let item = Item::decode(second.bytes());
    for mut fault in faults::tagged(&item).into_iter().chain(view_values(&item)) {
        fault.bytes = file(&[(fault.bytes, good.1.clone())]).encode();
        vectors.faults("view-", vec![fault], fields);
    }
    vectors.check("trust.json", |vector| {
        let bytes = hex_field(vector, "trust");
        let trust = Trust::parse(&bytes).map_err(error_text)?;
        assert_eq!(trust.to_bytes(), bytes);
        check_field(vector, "cluster", trust.cluster())?;
        check_field(vector, "epoch", trust.view().epoch())
    });
}

/// A few faults of the genesis, inside a trust file.
fn genesis_faults(trust: &Item) -> Vec<Fault> {
    let genesis = Item::decode(vector_cluster().genesis.bytes());
    let mut faults = constitution_faults(&genesis);
    faults.retain(|fault| fault.name == "members-unsorted" || fault.name == "commitment-identity-0");
    for fault in &mut faults {
        fault.bytes = trust.with(1, bytes(&fault.bytes)).encode();
        fault.error =
            format!("epoch 0: {}", if fault.name.starts_with('m') { "member" } else { "view: the identity" });
    }
    faults
}

fn view_values(view: &Item) -> Vec<Fault> {
    let mut defects = faults::values(
        view,
        vec![
            (
                "epoch-0",
                "Epoch 0 is the genesis.",
                1,
                Item::Uint(0),
                "the epoch of a cluster configuration is 0, expected 1 or more",
            ),
            ("epoch-large", "It does not fit 32 bits.", 1, Item::Uint(1 << 32), "the epoch is 4294967296"),
            (
                "previous-short",
                "Two of three.",
                10,
                Item::Array(vec![bytes([1; 32]), Item::Uint(9)]),
                "the previous view has length 2, expected 3",
            ),
            ("previous-null", "It comes from nowhere.", 10, Item::Null, "an array expected"),
            (
                "previous-digest-short",
                "31 bytes.",
                10,
                Item::Array(vec![bytes([1; 31]), Item::Uint(9), bytes([1; 32])]),
                "the previous view's digest has length 31",
            ),
        ],
    );
    let members = view.changed(|view| view.at(2).items().swap(2, 3)).encode();
    defects.push(fault("members-unsorted", "Members out of order.", "epoch 1: member \"server-3\"", members));
    defects
}

/// A point of G2's curve outside the prime-order subgroup.
pub(crate) fn off_subgroup_g2() -> Vec<u8> {
    let points =
        std::fs::read_to_string(fairpost_fixtures::vectors::vector_file("threshold/points.json")).unwrap();
    let points: Vec<serde_json::Value> = serde_json::from_str(&points).unwrap();
    let point = points.iter().find(|point| point["name"] == "g2-off-subgroup").unwrap();
    hex_field(point, "bytes")
}
