//! Test vectors for proofs of posting.

use fairpost_fixtures::vectors::{VectorCluster, after, vector_cluster};
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::proof_of_posting::{self, Error, PostingConfirmation, PostingProof};
use serde_json::json;

use super::envelope::Envelope;
use super::faults;
use super::{VectorFile, check_field, error_text, hex_field, signed_by};
use crate::item::{Item, bytes};

/// `member`'s confirmation, dated `seconds` after the mail's creation, with `change` applied.
fn posting(
    world: &VectorCluster,
    member: usize,
    seconds: u64,
    change: impl FnOnce(&mut PostingConfirmation),
) -> Signed<PostingConfirmation> {
    let nro = world.nro(|_| {}).digest();
    let mut posting = PostingConfirmation { cluster: world.cluster(), epoch: 0, nro, time: after(seconds) };
    change(&mut posting);
    let key = &world.members[member];
    signed_by(posting, key)
}

#[test]
fn postings_are_proved_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let nro = world.nro(|_| {});
    let proof = |postings: Vec<Signed<PostingConfirmation>>| {
        PostingProof::new(world.trust.clone(), nro.bytes().to_vec(), postings).to_bytes()
    };
    let three_postings =
        || vec![posting(world, 0, 5, |_| {}), posting(world, 1, 7, |_| {}), posting(world, 2, 6, |_| {})];
    let fields = |bytes: &[u8]| json!({ "posting_proof": hex::encode(bytes), "time": after(6).to_string() });
    let valid = proof(three_postings());
    vectors.valid(
        "posted",
        "Three of four servers confirm it: the second earliest time counts.",
        fields(&valid),
    );
    let mut early = three_postings();
    early[0] = posting(world, 0, 5, |posting| posting.time = Timestamp::EPOCH);
    vectors.valid("one-lies", "One server says that it was long ago.", fields(&proof(early)));

    let item = Item::decode(&valid);
    vectors.faults("", faults::encoding(&item), fields);
    let signed = posting(world, 0, 5, |_| {});
    let envelope = Envelope::decode(signed.bytes(), &world.members[0]);
    let others =
        || [posting(world, 1, 7, |_| {}), posting(world, 2, 6, |_| {})].map(|one| one.bytes().to_vec());
    let embedded = |first: &[u8]| {
        let [second, third] = others();
        let mut all = [first.to_vec(), second, third];
        all.sort_by_key(|posting| {
            Signed::<PostingConfirmation>::parse(posting).map(|posting| *posting.signer()).ok()
        });
        fields(&item.with(3, Item::Array(all.iter().map(bytes).collect())).encode())
    };
    vectors.envelope_faults("posting-", &envelope, vec![], embedded);
    let with_first_changed = |change: &dyn Fn(&mut PostingConfirmation)| {
        let mut all = three_postings();
        all[0] = posting(world, 0, 5, change);
        proof(all)
    };
    let other = with_first_changed(&|posting| posting.nro = Digest::of(b"another mail"));
    vectors.invalid(
        "other-mail",
        "One server was shown another mail.",
        "a server's confirmation of another mail",
        fields(&other),
    );
    let epoch = with_first_changed(&|posting| posting.epoch = 1);
    vectors.invalid(
        "other-epoch",
        "One server signed in another view.",
        "from cluster configuration number",
        fields(&epoch),
    );
    let cluster =
        with_first_changed(&|posting| posting.cluster = fairpost_proto::ids::ClusterId::new([9; 32]));
    vectors.invalid(
        "other-cluster",
        "One server signed for another cluster.",
        "it is from cluster 0909",
        fields(&cluster),
    );
    let mut two = three_postings();
    two.pop();
    vectors.invalid(
        "two",
        "Two servers are no quorum.",
        "2 servers signed, but the quorum is 3",
        fields(&proof(two)),
    );
    let mut twice = three_postings();
    twice[1] = posting(world, 0, 7, |_| {});
    vectors.invalid("twice", "One server twice.", "must be sorted by key", fields(&proof(twice)));
    let stranger = PostingProof::new(
        world.trust.clone(),
        world.nro(|fields| fields.nonce = [8; 16]).bytes().to_vec(),
        three_postings(),
    );
    vectors.invalid(
        "other-nro",
        "The proof has another mail's NRO.",
        "a server's confirmation of another mail",
        fields(&stranger.to_bytes()),
    );
    vectors.check("posting.json", |vector| {
        let encoded = hex_field(vector, "posting_proof");
        let proof = PostingProof::parse_for(&encoded, world.cluster()).map_err(error_text);
        assert_eq!(
            PostingProof::parse_with(&encoded, &world.trust).ok().map(|it| it.to_bytes()),
            proof.is_ok().then(|| encoded.clone())
        );
        let proof = proof?;
        assert_eq!(proof.to_bytes(), encoded);
        assert!(PostingProof::is(&encoded));
        check_field(vector, "time", proof.verify(&world.trust).map_err(error_text)?.time)
    });
}

#[test]
fn a_cached_posting_vouches_for_nothing_else() {
    let world = vector_cluster();
    let check = |nro, posting| proof_of_posting::check(world.trust.view(), nro, posting);
    let genuine = posting(world, 0, 5, |_| {});
    let forged = Signed::sign(*genuine.payload(), *genuine.signer(), &world.members[1]);
    let nro = genuine.payload().nro;
    // The second iteration runs against the cache that the first one filled.
    for _ in 0..2 {
        check(nro, &genuine).unwrap();
        assert!(matches!(check(nro, &forged), Err(Error::Cose(_))));
        assert!(matches!(check(Digest::of(b"another mail"), &genuine), Err(Error::Other { .. })));
    }
}

#[test]
fn a_constructed_proof_of_posting_needs_distinct_signers() {
    let world = vector_cluster();
    let verify = |members: [usize; 3]| {
        let postings = members.map(|member| posting(world, member, 5, |_| {})).to_vec();
        PostingProof::new(world.trust.clone(), world.nro(|_| {}).bytes().to_vec(), postings)
            .verify(&world.trust)
    };
    verify([2, 0, 1]).unwrap();
    assert!(matches!(verify([0, 1, 0]), Err(Error::Order { .. })));
}
