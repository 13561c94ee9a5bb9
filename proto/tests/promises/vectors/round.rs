//! Test vectors for the statements and acknowledgements that servers sign in rounds after the first.

use fairpost_fixtures::vectors::{VectorCluster, after, now, vector_cluster};
use fairpost_proto::cose::{Payload, Signed};
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ExchangeId, KeyId, Verdict};
use fairpost_proto::log_entry::NewRoundJustification;
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};
use serde_json::{Value, json};

use super::envelope::Envelope;
use super::{VectorFile, error_text, hex_field, signed_by};
use crate::item::{Item, bytes};

fn round_2() -> VotingRound {
    VotingRound::new(2).unwrap()
}

/// Returns `member`'s statement for the second round, which reports a quorum certificate of the first round and a
/// receipt.
pub(crate) fn statement(
    world: &VectorCluster,
    member: usize,
    change: impl FnOnce(&mut RoundChangeStatement),
) -> Signed<RoundChangeStatement> {
    let leaf = world.leaf(Verdict::Released);
    let mut statement = RoundChangeStatement {
        cluster: world.cluster(),
        epoch: 0,
        exchange: leaf.exchange,
        round: round_2(),
        certificate: Some(world.certificate(leaf, &[0, 1, 2])),
        receipt: Some(now()),
        clock: after(3602),
        number: 8,
    };
    change(&mut statement);
    signed_by(statement, &world.members[member])
}

/// A member's acknowledgement in the second round.
pub(crate) fn acknowledgement(world: &VectorCluster, member: usize) -> Signed<QuorumCertificateAck> {
    let leaf = Leaf { round: round_2(), ..world.leaf(Verdict::Released) };
    let (cluster, exchange, round) = (world.cluster(), leaf.exchange, leaf.round);
    let ack = QuorumCertificateAck { cluster, epoch: 0, exchange, round, leaf: leaf.hash(), number: 9 };
    signed_by(ack, &world.members[member])
}

/// Returns the justification of a second round for `nro`, with a receipt and a withdrawal. Its statements are about
/// another exchange.
pub(crate) fn round_justification(world: &VectorCluster, nro: &Signed<Nro>) -> NewRoundJustification {
    let bare = |member| statement(world, member, |statement| statement.certificate = None).bytes().to_vec();
    NewRoundJustification {
        nro: nro.bytes().to_vec(),
        statements: [0, 1, 2].map(bare).to_vec(),
        receipt: world.answer(Verdict::Released, nro),
        withdrawal: world.answer(Verdict::Withdrawn, nro),
        refusal: None,
    }
}

fn verify_vector<P: Payload<Signer = KeyId> + Clone>(vector: &Value, name: &str) -> Result<(), String> {
    let bytes = hex_field(vector, name);
    let signed = Signed::<P>::parse(&bytes).map_err(error_text)?;
    let member = hex_field(vector, "member").try_into().unwrap();
    signed.verify(&ed25519_dalek::VerifyingKey::from_bytes(&member).unwrap()).map_err(error_text)
}

#[test]
fn statements_are_accepted_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let key = &world.members[0];
    let identity = hex::encode(key.verifying_key().as_bytes());
    let fields = |bytes: &[u8]| json!({ "member": identity, "statement": hex::encode(bytes) });
    let full = statement(world, 0, |_| {});
    vectors.valid("whole", "With a certificate and a receipt.", fields(full.bytes()));
    let bare = statement(world, 0, |statement| (statement.certificate, statement.receipt) = (None, None));
    vectors.valid("bare", "Without either.", fields(bare.bytes()));
    let last = statement(world, 0, |statement| {
        let leaf = Leaf { round: VotingRound::new(u32::MAX - 1).unwrap(), ..world.leaf(Verdict::Expired) };
        (statement.round, statement.certificate) =
            (VotingRound::new(u32::MAX).unwrap(), Some(world.certificate(leaf, &[1, 2, 3])));
    });
    vectors.valid("last-round", "For the last round that there is.", fields(last.bytes()));

    let inherited = statement(world, 0, |statement| {
        let leaf = Leaf { round: round_2(), ..world.leaf(Verdict::Released) };
        (statement.epoch, statement.certificate) = (1, Some(world.certificate(leaf, &[0, 1, 2])));
    });
    vectors.valid(
        "inherited",
        "A certificate of an earlier epoch may be of any round.",
        fields(inherited.bytes()),
    );

    let envelope = Envelope::decode(full.bytes(), key);
    let certificate = |change: &dyn Fn(&mut Leaf)| {
        let mut leaf = world.leaf(Verdict::Released);
        change(&mut leaf);
        bytes(world.certificate(leaf, &[0, 1, 2]).to_bytes())
    };
    let mut broken = Item::decode(&world.certificate(world.leaf(Verdict::Released), &[0, 1, 2]).to_bytes());
    broken.at(1).items().swap(0, 1);
    let year_10000 = Item::Uint(253_402_300_800_000);
    let values = vec![
        ("cluster-short", "31 bytes.", 1, bytes([1; 31]), "the cluster id has length 31"),
        ("epoch-large", "More than 32 bits.", 2, Item::Uint(1 << 32), "the epoch is 4294967296"),
        ("exchange-short", "31 bytes.", 3, bytes([1; 31]), "the exchange id has length 31"),
        ("round-0", "Rounds count from 1.", 4, Item::Uint(0), "the round is 0"),
        ("round-1", "The first round needs no statement.", 4, Item::Uint(1), "the round is 1, expected 2 to"),
        ("round-large", "More than 32 bits.", 4, Item::Uint(1 << 32), "the round is 4294967296"),
        ("certificate-empty", "No bytes.", 5, bytes([]), "the bytes end at 0"),
        ("certificate-votes", "Votes out of order.", 5, bytes(broken.encode()), "vote 1 is by"),
        (
            "certificate-exchange",
            "A certificate of another exchange.",
            5,
            certificate(&|leaf| leaf.exchange = ExchangeId::new([9; 32])),
            "contains a quorum certificate for mail 0909",
        ),
        (
            "certificate-round",
            "A certificate of the round that is to be opened.",
            5,
            certificate(&|leaf| leaf.round = round_2()),
            "for voting round 2 must be from an earlier round, but is from round 2",
        ),
        (
            "receipt-year-10000",
            "One millisecond too late.",
            6,
            year_10000.clone(),
            "the time of the first receipt is",
        ),
        ("clock-year-10000", "One millisecond too late.", 7, year_10000, "the time of the statement is"),
        ("clock-null", "No clock.", 7, Item::Null, "an unsigned integer expected"),
        ("number-null", "No number.", 8, Item::Null, "an unsigned integer expected"),
    ];
    vectors.envelope_faults("", &envelope, values, fields);
    let error = "the signed object is of type \"application/vnd.fairpost.acknowledgement+cose\"";
    vectors.invalid(
        "acknowledgement",
        "It states nothing.",
        error,
        fields(acknowledgement(world, 0).bytes()),
    );
    vectors.check("statement.json", |vector| verify_vector::<RoundChangeStatement>(vector, "statement"));
}

#[test]
fn acknowledgements_are_accepted_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let key = &world.members[0];
    let identity = hex::encode(key.verifying_key().as_bytes());
    let fields = |bytes: &[u8]| json!({ "member": identity, "acknowledgement": hex::encode(bytes) });
    let good = acknowledgement(world, 0);
    vectors.valid("acknowledgement", "Of a certificate of the second round.", fields(good.bytes()));
    let envelope = Envelope::decode(good.bytes(), key);
    let values = vec![
        ("cluster-short", "31 bytes.", 1, bytes([1; 31]), "the cluster id has length 31"),
        ("epoch-large", "More than 32 bits.", 2, Item::Uint(1 << 32), "the epoch is 4294967296"),
        ("exchange-short", "31 bytes.", 3, bytes([1; 31]), "the exchange id has length 31"),
        ("round-1", "The first round needs none.", 4, Item::Uint(1), "the round is 1, expected 2 to"),
        ("leaf-short", "31 bytes.", 5, bytes([1; 31]), "the leaf's digest has length 31"),
        ("number-null", "No number.", 6, Item::Null, "an unsigned integer expected"),
    ];
    vectors.envelope_faults("", &envelope, values, fields);
    vectors.misplaced_vote("vote", "It acknowledges nothing.", fields);
    vectors.check("acknowledgement.json", |vector| {
        verify_vector::<QuorumCertificateAck>(vector, "acknowledgement")
    });
}
