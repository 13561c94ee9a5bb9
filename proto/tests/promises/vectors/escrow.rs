//! Test vectors for the escrow of a member's secret, which the operators decrypt together.

use fairpost_fixtures::vectors::{signing_key, vector_cluster};
use fairpost_proto::key_share_escrow::{Escrow, OperatorKeyShare};
use rand::SeedableRng as _;
use rand_chacha::ChaCha20Rng;
use serde_json::json;

use super::{VectorFile, check_field, error_text, hex_field};

const SECRET: &[u8] = b"what a member keeps elsewhere";

/// Returns an escrow of the second member's secret, and both operators' parts of its key.
pub(crate) fn escrow(seed: u64) -> (Vec<u8>, [Vec<u8>; 2]) {
    let view = &vector_cluster().genesis;
    let escrow = Escrow::seal(view, 1, SECRET, &mut ChaCha20Rng::seed_from_u64(seed)).unwrap();
    let part = |seed| escrow.part(view, &signing_key(seed)).unwrap().to_bytes().to_vec();
    (escrow.to_bytes(), [0x41, 0x42].map(part))
}

#[test]
fn escrows_open_as_in_the_vectors() {
    let (mut vectors, (valid, [one, two]), (_, [_, foreign])) = (VectorFile::default(), escrow(1), escrow(2));
    let fields = |escrow: &[u8], parts: &[&[u8]]| {
        let parts: Vec<String> = parts.iter().map(hex::encode).collect();
        json!({ "escrow": hex::encode(escrow), "parts": parts, "secret": hex::encode(SECRET) })
    };
    vectors.valid("two-of-two", "Both operators open it.", fields(&valid, &[&two, &one]));
    vectors.invalid("one-of-two", "One operator alone.", "only 1 were given", fields(&valid, &[&one]));
    vectors.invalid("twice", "One operator twice.", "only 1 were given", fields(&valid, &[&one, &one]));
    vectors.invalid(
        "foreign",
        "A part of another escrow.",
        "part 2 of the backup key is damaged, or belongs to another",
        fields(&valid, &[&one, &foreign]),
    );
    let changed = |offset: usize| {
        let mut bytes = valid.clone();
        bytes[offset] ^= 2;
        fields(&bytes, &[&one, &two])
    };
    vectors.invalid("member", "It names another member.", "cannot be decrypted", changed(22));
    vectors.invalid(
        "secret",
        "A bit of the secret is another.",
        "cannot be decrypted",
        changed(valid.len() - 1),
    );
    vectors.invalid(
        "short",
        "The last byte is missing.",
        "the bytes end",
        fields(&valid[..valid.len() - 1], &[]),
    );
    vectors.check("escrow.json", |vector| {
        let escrow = Escrow::parse(&hex_field(vector, "escrow")).map_err(error_text)?;
        let parts = vector["parts"].as_array().unwrap().iter();
        let parts =
            parts.map(|part| OperatorKeyShare::parse(&hex::decode(part.as_str().unwrap()).unwrap()).unwrap());
        let secret =
            escrow.open(&vector_cluster().genesis, &parts.collect::<Vec<_>>()).map_err(error_text)?;
        check_field(vector, "secret", hex::encode(&*secret))
    });
}

#[test]
fn only_operators_get_a_key_part() {
    let (world, (mut bytes, _)) = (vector_cluster(), escrow(1));
    let part_error = |bytes: &[u8], key| {
        Escrow::parse(bytes).unwrap().part(&world.genesis, key).err().unwrap().to_string()
    };
    assert!(part_error(&bytes, &world.members[1]).contains("does not belong to an operator"));
    let operator = signing_key(0x41);
    bytes[22] ^= 2;
    assert!(part_error(&bytes, &operator).contains("cannot be decrypted"), "the member is changed");
}
