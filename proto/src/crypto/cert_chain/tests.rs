use std::sync::LazyLock;

use fairpost_hostile::growth::assert_within;
use proptest::prelude::*;

use super::*;
use crate::encoding::ids::{Digest, KeyId};
use crate::test_vectors::{Vector, byte_strings, load};

static CHAINS: LazyLock<Vec<Vector>> = LazyLock::new(|| load("chain/chains.json"));
static ANCHORS: LazyLock<Vec<Vector>> = LazyLock::new(|| load("chain/anchors.json"));
static MORE_CHAINS: LazyLock<Vec<Vector>> = LazyLock::new(|| load("chain/chains_2.json"));
static MORE_ANCHORS: LazyLock<Vec<Vector>> = LazyLock::new(|| load("chain/anchors_2.json"));

const ALICE: &str = "alice@example.org";

fn time(vector: &Vector, field: &str) -> Timestamp {
    Timestamp::from_millis(vector.value(field).as_u64().unwrap()).unwrap()
}

fn anchors(vector: &Vector) -> Vec<Anchor> {
    byte_strings(vector, "anchors").into_iter().map(|der| Anchor::parse(der).unwrap()).collect()
}

/// Verifies `certificates` with the anchors, address and time of `vector`.
fn verify_as(certificates: Vec<Vec<u8>>, vector: &Vector) -> Result<Chain, Error> {
    let chain = Chain::parse(certificates)?;
    chain.verify(&anchors(vector), vector.text("address"), time(vector, "at"))?;
    Ok(chain)
}

fn vector(name: &str) -> &'static Vector {
    CHAINS.iter().find(|vector| vector.name == name).unwrap()
}

#[test]
fn chains_verify_as_in_the_vectors() {
    for vector in CHAINS.iter().chain(MORE_CHAINS.iter()) {
        let certificates = byte_strings(vector, "chain");
        let Some(chain) = vector.check(verify_as(certificates.clone(), vector)) else { continue };
        assert_eq!(chain.certificates(), certificates, "{}", vector.name);
        assert_eq!(chain.leaf_key().key_id(), KeyId::new(vector.array("key_id")), "{}", vector.name);
        assert_eq!(chain.not_before(), time(vector, "not_before"), "{}", vector.name);
        assert_eq!(chain.not_after(), time(vector, "not_after"), "{}", vector.name);
    }
}

#[test]
fn anchors_parse_as_in_the_vectors() {
    for vector in ANCHORS.iter().chain(MORE_ANCHORS.iter()) {
        let der = vector.bytes("certificate");
        let Some(anchor) = vector.check(Anchor::parse(der.clone())) else { continue };
        assert_eq!(anchor.der(), der, "{}", vector.name);
        assert_eq!(anchor.not_before(), time(vector, "not_before"), "{}", vector.name);
        assert_eq!(anchor.not_after(), time(vector, "not_after"), "{}", vector.name);
    }
}

#[test]
fn a_key_is_named_by_the_digest_of_its_spki() {
    // RFC 8410 §10.1.
    let spki = "302a300506032b657003210019bf44096984cdfe8541bac167dc3b96c85086aa30b6b6cb0c5c38ad703166e1";
    let spki = hex::decode(spki).unwrap();
    let key = Ed25519PublicKey::from_bytes(spki[12..].try_into().unwrap()).unwrap();
    assert_eq!(key.key_id().as_bytes(), Digest::of(&spki).as_bytes());
    assert_eq!(key_id(key.as_dalek()), key.key_id());
}

#[test]
fn every_second_encoding_of_a_key_is_refused() {
    // The coordinates below 2^255 - 19 that have a second encoding are those below 19.
    for low in 0..19u8 {
        let mut bytes = [0xff; 32];
        (bytes[0], bytes[31]) = (0xed + low, 0x7f);
        assert!(
            matches!(Ed25519PublicKey::from_bytes(&bytes), Err(Error::Key { .. } | Error::WeakKey { .. })),
            "{low}"
        );
        bytes[31] = 0xff;
        assert!(
            matches!(Ed25519PublicKey::from_bytes(&bytes), Err(Error::Key { .. } | Error::WeakKey { .. })),
            "{low}"
        );
    }
}

#[test]
fn no_chain_with_a_changed_bit_verifies() {
    for vector in ["one-between", "with-anchor"].map(vector) {
        let certificates = byte_strings(vector, "chain");
        let anchors = anchors(vector);
        for index in 0..certificates.len() {
            for bit in 0..certificates[index].len() * 8 {
                let mut changed = certificates.clone();
                changed[index][bit / 8] ^= 1 << (bit % 8);
                let outcome =
                    Chain::parse(changed).and_then(|chain| chain.verify(&anchors, ALICE, time(vector, "at")));
                assert!(outcome.is_err(), "{}: bit {bit} of certificate {index}", vector.name);
            }
        }
    }
}

#[test]
fn no_chain_verifies_outside_its_validity_period() {
    for vector in CHAINS.iter() {
        let (Ok(chain), anchors) = (Chain::parse(byte_strings(vector, "chain")), anchors(vector)) else {
            continue;
        };
        for at in [Timestamp::EPOCH, Timestamp::MAX] {
            assert!(chain.verify(&anchors, vector.text("address"), at).is_err(), "{} at {at}", vector.name);
        }
    }
}

/// Encodes a DER value.
fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let [high, low] = u16::try_from(content.len()).unwrap().to_be_bytes();
    let head = match (high, low) {
        (0, 0..0x80) => vec![tag, low],
        (0, _) => vec![tag, 0x81, low],
        _ => vec![tag, 0x82, high, low],
    };
    [head.as_slice(), content].concat()
}

/// An unsigned certificate with this subject, and `other` as a directoryName among its alternative names.
fn certificate(subject: &[u8], other: &[u8]) -> Vec<u8> {
    let algorithm = der(0x30, &[0x06, 3, 0x2b, 0x65, 0x70]);
    let validity = der(0x30, b"\x17\x0d250101000000Z\x17\x0d350101000000Z");
    let key = der(0x30, &[&algorithm[..], &[0x03, 33, 0], &[7; 32]].concat());
    let names = der(0x04, &der(0x30, &der(0xa4, other)));
    let extensions = der(0xa3, &der(0x30, &der(0x30, &[&[0x06, 3, 0x55, 29, 17][..], &names].concat())));
    let start = [&[0xa0, 3, 2, 1, 2, 2, 1, 1][..], &algorithm, &der(0x30, &[]), &validity].concat();
    let signed = der(0x30, &[&start[..], subject, &key, &extensions].concat());
    der(0x30, &[signed, algorithm, der(0x03, &[0; 65])].concat())
}

mod also_long {
    use super::*;

    #[test]
    fn attributes_in_reverse_are_read_as_fast_as_in_order() {
        let attribute = |[high, low]: [u8; 2]| der(0x30, &[0x06, 3, 0x2a, 3, 4, 0x0c, 2, high, low]);
        let mut attributes: Vec<_> = (0..300_u16).map(|number| attribute(number.to_be_bytes())).collect();
        let name = |attributes: &[Vec<u8>]| der(0x30, &der(0x31, &attributes.concat()));
        let (empty_name, in_order) = (der(0x30, &[]), name(&attributes));
        attributes.reverse();
        let in_reverse = name(&attributes);
        let parse = |subject: &[u8], other: &[u8]| {
            let certificate = certificate(subject, other);
            move || drop(Certificate::parse(&certificate, 0).unwrap().subject_text())
        };
        assert_within(4, parse(&in_reverse, &empty_name), parse(&in_order, &empty_name));
        assert_within(4, parse(&empty_name, &in_reverse), parse(&empty_name, &in_order));
    }

    #[test]
    fn an_anchors_namesakes_cost_little() {
        let vector = vector("forged-with-namesakes");
        let (certificates, anchors) = (byte_strings(vector, "chain"), anchors(vector));
        let verify = |count: usize| {
            let (chain, anchors) = (Chain::parse(certificates[..count].to_vec()).unwrap(), &anchors);
            move || drop(chain.verify(anchors, ALICE, time(vector, "at")).unwrap_err())
        };
        assert_within(3, verify(4), verify(1));
    }
}

#[derive(Clone, Debug)]
enum Mutation {
    Set(prop::sample::Index, u8),
    Remove(prop::sample::Index),
    Insert(prop::sample::Index, u8),
    Cut(prop::sample::Index),
    Copy(prop::sample::Index, prop::sample::Index, u8),
}

impl Mutation {
    fn apply(&self, bytes: &mut Vec<u8>) {
        if bytes.is_empty() {
            return;
        }
        let length = bytes.len();
        match self {
            Self::Set(offset, value) => bytes[offset.index(length)] = *value,
            Self::Remove(offset) => drop(bytes.remove(offset.index(length))),
            Self::Insert(offset, value) => bytes.insert(offset.index(length), *value),
            Self::Cut(offset) => bytes.truncate(offset.index(length)),
            Self::Copy(from, to, count) => {
                let (from, to) = (from.index(length), to.index(length));
                let part = bytes[from..length.min(from + usize::from(*count))].to_vec();
                bytes.splice(to..to, part);
            }
        }
    }
}

fn change() -> impl Strategy<Value = Mutation> {
    let offset = any::<prop::sample::Index>;
    prop_oneof![
        8 => (offset(), any::<u8>()).prop_map(|(offset, value)| Mutation::Set(offset, value)),
        2 => offset().prop_map(Mutation::Remove),
        2 => (offset(), any::<u8>()).prop_map(|(offset, value)| Mutation::Insert(offset, value)),
        1 => offset().prop_map(Mutation::Cut),
        1 => (offset(), offset(), any::<u8>()).prop_map(|(from, to, count)| Mutation::Copy(from, to, count)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4096))]

    #[test]
    fn mutated_certificates_never_panic(
        choice in any::<prop::sample::Index>(), target in any::<prop::sample::Index>(), changes in prop::collection::vec(change(), 1..6),
    ) {
        let vectors: Vec<_> = CHAINS.iter().chain(MORE_CHAINS.iter()).collect();
        let vector = *choice.get(&vectors);
        let certificates = byte_strings(vector, "chain");
        prop_assume!(!certificates.is_empty());
        let (mut changed, index) = (certificates.clone(), target.index(certificates.len()));
        for change in &changes {
            change.apply(&mut changed[index]);
        }
        let outcome = verify_as(changed.clone(), vector);
        let was_valid = verify_as(certificates.clone(), vector).is_ok();
        prop_assert!(outcome.is_err() || !was_valid || changed == certificates);
        // Formatting the errors must not panic either.
        let _ = outcome.map_err(|error| error.to_string());
        let _ = Anchor::parse(changed.swap_remove(index)).map_err(|error| error.to_string());
    }

    #[test]
    fn mutated_anchors_never_panic(
        choice in any::<prop::sample::Index>(), changes in prop::collection::vec(change(), 1..6),
    ) {
        let mut der = choice.get(&ANCHORS).bytes("certificate");
        for change in &changes {
            change.apply(&mut der);
        }
        if let Ok(anchor) = Anchor::parse(der) {
            let vector = vector("direct");
            let _ = Chain::parse(byte_strings(vector, "chain")).unwrap().verify(&[anchor], ALICE, time(vector, "at"));
        }
    }

    #[test]
    fn random_bytes_never_panic(certificates in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..5000), 0..6)) {
        prop_assert!(Chain::parse(certificates.clone()).is_err());
        for der in certificates {
            prop_assert!(Anchor::parse(der).is_err());
        }
    }
}

#[test]
fn chains_and_anchors_debug_as_their_key_and_subject() {
    let vector = vector("one-between");
    let chain = Chain::parse(byte_strings(vector, "chain")).unwrap();
    let key = hex::encode(chain.leaf_key().as_dalek().as_bytes());
    assert_eq!(format!("{chain:?}"), format!("Chain {{ key: Key({key}), certificates: 2, .. }}"));
    let anchor = anchors(vector).remove(0);
    assert_eq!(format!("{anchor:?}"), format!("Anchor {{ subject: {:?}, .. }}", anchor.subject()));
}
