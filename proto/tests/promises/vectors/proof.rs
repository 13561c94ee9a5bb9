//! Test vectors for proof files and the verifier's results, with and without the sealed mail.

use fairpost_fixtures::vectors::{
    Exchange, MAIL, VectorCluster, after, expires, genesis_with_an_anchor_until, judge, now, token_of,
    vector_cluster,
};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{Digest, Verdict};
use fairpost_proto::mail_sealing;
use fairpost_proto::proof::{Claim, Proof};
use fairpost_proto::threshold_signing::Message;
use fairpost_proto::trust::Trust;
use fairpost_proto::verify::ContentCheck;
use fairpost_proto::vote::QuorumCertificate;
use serde_json::{Value, json};

use super::trust::off_subgroup_g2;
use super::{VectorFile, bytes_or_null, check_field, hex_field, hex_or_null};
use super::{direct_round, faults};
use crate::item::{Item, bytes, text};

const RELEASED: Verdict = Verdict::Released;

fn fields(proof: &[u8], container: Option<&[u8]>) -> Value {
    json!({ "trust": "genesis", "proof": hex::encode(proof), "mail": hex_or_null(container) })
}

fn describe(opening: &ContentCheck) -> String {
    match opening {
        ContentCheck::Shown { bytes } => format!("shown, {bytes} bytes"),
        ContentCheck::NotShown => "not shown".to_owned(),
        ContentCheck::Fraud(_) => "fraud".to_owned(),
    }
}

/// A proof of delivery whose claim is fraud.
fn fraud(world: &VectorCluster, exchange: &Exchange) -> Vec<u8> {
    Proof { claim: Claim::Fraud, ..world.proof(exchange, Verdict::Released) }.to_bytes()
}

#[test]
fn the_vectors_contain_the_sealed_mails() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    for (name, meaning, exchange) in [
        ("cmp1", "A mail in CMP1.", &world.cmp1),
        ("cmp2", "A mail in CMP2.", &world.cmp2),
        ("cmp1-other-content", "CMP1, other content than the terms commit to.", &world.garbage1),
        ("cmp2-other-content", "CMP2, other content than the terms commit to.", &world.garbage2),
        ("cmp1-other-lock", "CMP1, a lock that the release token does not open.", &world.unopenable),
    ] {
        let lock = exchange.disclosure.as_ref().map(|lock| lock.to_bytes());
        let lock = hex_or_null(lock.as_ref().map(|lock| &lock[..]));
        let fields = json!({
            "terms": hex::encode(exchange.nro.payload().terms.bytes()),
            "digest": exchange.nro.payload().sealed.to_string(),
            "body": hex::encode(exchange.body()),
            "disclosed_lock": lock,
        });
        vectors.valid(name, meaning, fields);
    }
    vectors.check("mails.json", |vector| {
        let terms =
            fairpost_proto::delivery_terms::DeliveryTerms::parse(&hex_field(vector, "terms")).unwrap();
        let body = hex_field(vector, "body");
        let stanza = mail_sealing::inspect(&body[..], terms.protocol, terms.exchange()).unwrap();
        for person in [&world.sender, &world.recipient] {
            let lock = stanza.lock_for(&person.sealing).unwrap();
            if let Some(disclosed) = bytes_or_null(vector, "disclosed_lock") {
                assert_eq!(lock.to_bytes()[..], disclosed);
            }
        }
        check_field(vector, "digest", Digest::of(&body))
    });
}

#[test]
fn proofs_verify_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    add_valid(world, &mut vectors);
    add_malformed(world, &mut vectors);
    add_failing_steps(world, &mut vectors);
    add_failing_content_checks(world, &mut vectors);
    let mixed_rounds = [7, 7, 8].map(|skipped_rounds| direct_round::leaf(Verdict::Released, skipped_rounds));
    vectors.invalid(
        "direct-two-rounds",
        "Votes of two direct rounds do not add up.",
        "is not a vote for this outcome of the mail",
        fields(&direct_round::proof(world, mixed_rounds), None),
    );
    vectors.check("proof.json", |vector| {
        let bytes = hex_field(vector, "proof");
        let report = judge(&bytes, &world.trust, bytes_or_null(vector, "mail").as_deref())?;
        assert_eq!(Proof::parse(&bytes).unwrap().to_bytes(), bytes);
        check_field(vector, "verdict", report.verdict)?;
        check_field(vector, "opening", describe(&report.opening))
    });
}

fn add_valid(world: &VectorCluster, vectors: &mut VectorFile) {
    let mut valid =
        |name: &str, meaning: &str, proof: &[u8], mail: Option<&Exchange>, expected: (Verdict, &str)| {
            let mut fields = fields(proof, mail.map(|exchange| &exchange.container[..]));
            fields["verdict"] = expected.0.to_string().into();
            fields["opening"] = expected.1.into();
            vectors.valid(name, meaning, fields);
        };
    let (cmp1, cmp2) = (&world.cmp1, &world.cmp2);
    let shown = format!("shown, {} bytes", MAIL.len());
    let released = |exchange| world.proof(exchange, Verdict::Released).to_bytes();

    valid("cmp1-shown", "Delivered, and this was in it.", &released(cmp1), Some(cmp1), (RELEASED, &shown));
    valid("cmp2-shown", "Delivered, and this was in it.", &released(cmp2), Some(cmp2), (RELEASED, &shown));
    valid("cmp1-not-shown", "Accepted, content not shown.", &released(cmp1), None, (RELEASED, "not shown"));
    let undisclosed = Proof { disclosure: None, ..world.proof(cmp2, RELEASED) }.to_bytes();
    valid(
        "cmp2-not-shown",
        "Accepted, content not shown, nor to be opened with this.",
        &undisclosed,
        None,
        (RELEASED, "not shown"),
    );
    let meaning = "Accepted, and this is the mail. Without the lock its content is not shown.";
    valid("lock-missing", meaning, &undisclosed, Some(cmp2), (RELEASED, "not shown"));
    for (verdict, name) in
        [(Verdict::Withdrawn, "withdrawn"), (Verdict::Refused, "refused"), (Verdict::Expired, "expired")]
    {
        let proof = world.proof(cmp2, verdict).to_bytes();
        valid(name, "Such a verdict.", &proof, None, (verdict, "not shown"));
    }
    let refused = world.proof(cmp2, Verdict::Refused).to_bytes();
    let meaning = "Refused, and this is the mail. There is nothing to open.";
    valid("not-released", meaning, &refused, Some(cmp2), (Verdict::Refused, "not shown"));
    let timely =
        Proof::to_bytes(&world.proof_of(cmp1, RELEASED, world.answer(RELEASED, &cmp1.nro), last_moment()));
    valid(
        "released-last-moment",
        "A millisecond before the deadline.",
        &timely,
        None,
        (RELEASED, "not shown"),
    );
    let late = world.proof_of(cmp1, Verdict::Refused, world.answer(Verdict::Refused, &cmp1.nro), expires());
    valid(
        "refused-late",
        "A refusal counts at any time.",
        &late.to_bytes(),
        None,
        (Verdict::Refused, "not shown"),
    );
    for (name, meaning, exchange) in [
        ("fraud-cmp1", "The sender sealed other content than it signed.", &world.garbage1),
        ("fraud-cmp2", "The sender sealed other content than it signed.", &world.garbage2),
        ("fraud-lock", "The sender's lock does not open.", &world.unopenable),
    ] {
        valid(name, meaning, &fraud(world, exchange), Some(exchange), (RELEASED, "fraud"));
    }
    let direct = |verdict, skipped_rounds| {
        direct_round::proof(world, [direct_round::leaf(verdict, skipped_rounds); 3])
    };
    let meaning = "Delivered in direct round 1,000,000,007, by votes that name no log entry.";
    valid("direct-released", meaning, &direct(RELEASED, 7), Some(cmp2), (RELEASED, &shown));
    let (expired, meaning) = (Verdict::Expired, "Expired in the first direct round.");
    valid("direct-expired", meaning, &direct(expired, 0), None, (expired, "not shown"));
}

fn last_moment() -> fairpost_proto::ids::Timestamp {
    fairpost_proto::ids::Timestamp::from_millis(expires().millis() - 1).unwrap()
}

fn add_malformed(world: &VectorCluster, vectors: &mut VectorFile) {
    let fields = |bytes: &[u8]| fields(bytes, None);
    let good = Item::decode(&world.proof(&world.cmp2, Verdict::Released).to_bytes());
    vectors.faults("", faults::encoding(&good), fields);
    let mut identity = [0; 96];
    identity[0] = 0xc0;
    let mut lock = [0; 80];
    lock[0] = 0xc0;
    let values = vec![
        (
            "tag-other",
            "Another kind.",
            0,
            text("fairpost/trust/v1"),
            "this is \"fairpost/trust/v1\", expected \"fairpost/proof/v1 or fairpost/fraud/v1\"",
        ),
        ("trust-null", "No trust.", 1, Item::Null, "a byte string expected"),
        (
            "trust-cut",
            "A trust file cut short.",
            1,
            bytes(&world.trust.to_bytes()[..400]),
            "proof: trust: the bytes end at",
        ),
        ("nro-null", "No NRO.", 2, Item::Null, "a byte string expected"),
        ("certificate-empty", "No certificate.", 4, bytes([]), "proof: certificate: the bytes end at 0"),
        ("token-null", "Votes without a token.", 5, Item::Null, "a byte string expected"),
        (
            "token-empty",
            "Votes without a token.",
            5,
            bytes([]),
            "proof: its threshold signature is malformed: a token has 96 bytes, not 0",
        ),
        (
            "token-identity",
            "The identity for a token.",
            5,
            bytes(identity),
            "proof: its threshold signature is malformed: the identity point of the curve (infinity) is not \
             a valid token",
        ),
        (
            "token-off-subgroup",
            "A point outside the subgroup.",
            5,
            bytes(off_subgroup_g2()),
            "outside the curve's prime-order subgroup",
        ),
        (
            "token-share",
            "95 bytes.",
            5,
            bytes([0x80; 95]),
            "proof: its threshold signature is malformed: a token has 96 bytes, not 95",
        ),
        (
            "lock-short",
            "79 bytes.",
            6,
            bytes([0x80; 79]),
            "the encrypted mail key in the proof is malformed: the encrypted mail key must have 80 bytes, \
             not 79",
        ),
        (
            "lock-identity",
            "The identity for U.",
            6,
            bytes(lock),
            "the encrypted mail key in the proof is malformed: the encrypted mail key has an invalid \
             curve point: the identity",
        ),
    ];
    vectors.faults("", faults::values(&good, values), fields);
}

/// Adds proofs that each fail one of the verifier's steps 1 to 5.
fn add_failing_steps(world: &VectorCluster, vectors: &mut VectorFile) {
    let mut reject = |name: &str, meaning: &str, error: &str, proof: &Proof| {
        vectors.invalid(name, meaning, error, fields(&proof.to_bytes(), None));
    };
    let (cmp1, cmp2) = (&world.cmp1, &world.cmp2);
    let good = || world.proof(cmp2, Verdict::Released);
    let released = Verdict::Released;
    let foreign = foreign_trust(world);
    let error = format!(
        "trust check failed: the proof is from cluster {}, but the trust file is for {}",
        foreign.cluster(),
        world.cluster()
    );
    reject(
        "other-cluster",
        "A cluster that the judge does not trust.",
        &error,
        &Proof { trust: foreign, ..good() },
    );
    let forked = proof_with_other_genesis(world);
    let error = format!("trust check failed: the proof is from cluster {}", forked.trust.cluster());
    reject("other-genesis", "A cluster with the trusted one's key, and another genesis.", &error, &forked);
    reject(
        "nro-swapped",
        "Another exchange's NRO.",
        "evidence: the receipt was signed for the mail with exchange ID",
        &Proof { nro: cmp1.nro.bytes().to_vec(), ..good() },
    );
    reject(
        "nro-cut",
        "An NRO cut short.",
        "NRO: NRO: malformed: the bytes end at",
        &Proof { nro: cmp2.nro.bytes()[..99].to_vec(), ..good() },
    );
    reject(
        "receipt-missing",
        "No receipt.",
        "evidence: a request to record the receipt of a mail is invalid without signed evidence",
        &Proof { evidence: None, ..good() },
    );
    let refusal = world.answer(Verdict::Refused, &cmp2.nro);
    reject(
        "refusal-as-receipt",
        "A refusal for a receipt.",
        "evidence: receipt: the signed object is of type \"application/vnd.fairpost.refusal+cose\"",
        &Proof { evidence: refusal, ..good() },
    );
    let elsewhere = world.answer(released, &cmp1.nro);
    reject(
        "receipt-swapped",
        "Another exchange's receipt.",
        "evidence: the receipt was signed for the mail with exchange ID",
        &Proof { evidence: elsewhere, ..good() },
    );
    let other = world.proof(cmp1, released).certificate;
    reject(
        "certificate-swapped",
        "Another exchange's certificate.",
        "certificate: the quorum voted on the mail with exchange ID",
        &Proof { certificate: other, ..good() },
    );
    let leaf = *good().certificate.leaf();
    let voted_for = |leaf| world.certificate(leaf, &[0, 1, 2]);
    let other = Leaf { exchange: cmp1.id(), ..leaf };
    reject(
        "leaf-other-exchange",
        "The votes are for the same, in another exchange.",
        "certificate: the quorum voted on the mail with exchange ID",
        &Proof { certificate: voted_for(other), token: world.token(released, cmp1.id()), ..good() },
    );
    let other = Leaf { nro: cmp1.nro.digest(), ..leaf };
    reject(
        "leaf-other-nro",
        "The votes are for another NRO.",
        "certificate: the quorum voted on the sender's statement with digest",
        &Proof { certificate: voted_for(other), ..good() },
    );
    let other = Leaf { evidence: Some(cmp1.nro.digest()), ..leaf };
    reject(
        "leaf-other-evidence",
        "The votes are for another receipt.",
        "certificate: the quorum voted on the evidence",
        &Proof { certificate: voted_for(other), ..good() },
    );
    let late = world.proof_of(cmp2, released, world.answer(released, &cmp2.nro), expires());
    reject(
        "late",
        "Released at the deadline.",
        "Released (delivered) at 2026-06-08T12:00:00Z, which is not before the deadline 2026-06-08T12:00:00Z",
        &late,
    );
    let due = expires().plus(world.genesis.parameters().grace).millis();
    let early = fairpost_proto::ids::Timestamp::from_millis(due - 1).unwrap();
    let early = world.proof_of(cmp2, Verdict::Expired, None, early);
    reject(
        "early",
        "Expired a millisecond early.",
        "Expired at 2026-06-08T12:00:29.999Z, but the mail cannot expire before 2026-06-08T12:00:30Z",
        &early,
    );
    let few = world.certificate(*good().certificate.leaf(), &[0, 1]);
    reject(
        "two-votes",
        "One vote too few.",
        "certificate: there are only 2 votes, but a quorum certificate requires 3",
        &Proof { certificate: few, ..good() },
    );
    for (name, meaning, token) in [
        ("token-refused", "A token for another verdict.", world.token(Verdict::Refused, cmp2.id())),
        ("token-other", "A token for another exchange.", world.token(released, cmp1.id())),
    ] {
        reject(
            name,
            meaning,
            "the cluster's threshold signature (token) on the outcome Released of mail",
            &Proof { token, ..good() },
        );
    }
    let unseen = "mail content check failed: the proof accuses the sender of fraud, which cannot be verified \
         without the sealed mail";
    reject(
        "fraud-unseen",
        "Fraud is claimed, and no mail is shown.",
        unseen,
        &Proof { claim: Claim::Fraud, ..good() },
    );
    let before = world.proof_of(cmp2, released, world.answer(released, &cmp2.nro), before_creation());
    reject("before-creation", "Recorded before the terms were made.", "NRO: the mail is dated", &before);
}

fn before_creation() -> fairpost_proto::ids::Timestamp {
    fairpost_proto::ids::Timestamp::from_seconds(after(0).seconds() - 3600).unwrap()
}

/// Returns the trust file of a cluster with the same servers but a different key.
pub(crate) fn foreign_trust(world: &VectorCluster) -> Trust {
    let (commitment, shares) = fairpost_fixtures::vectors::foreign_deal();
    let body = fairpost_fixtures::vectors::constitution(&world.members, &commitment, &world.ca);
    let genesis = fairpost_proto::cluster_config::View::genesis("vectors", body).unwrap();
    let token = fairpost_fixtures::vectors::token_of(&shares, &genesis.message());
    Trust::new(genesis, token).unwrap()
}

/// A valid proof from a cluster with the same servers and key, but another genesis.
fn proof_with_other_genesis(world: &VectorCluster) -> Proof {
    let genesis = genesis_with_an_anchor_until((2026, 6, 9));
    let cluster = genesis.cluster();
    let nro = world.nro(|terms| terms.cluster = cluster);
    let evidence = world.answer(Verdict::Released, &nro);
    let exchange = nro.payload().terms.exchange();
    let leaf = Leaf {
        exchange,
        nro: nro.digest(),
        evidence: evidence.as_deref().map(Digest::of),
        ..world.leaf(Verdict::Released)
    };
    let votes = (0..3).map(|member| world.vote(member, &leaf, |vote| vote.cluster = cluster));
    let message = Message::Verdict { cluster, verdict: Verdict::Released, exchange };
    let token = token_of(&world.shares, &genesis.message());
    let proof = Proof {
        claim: Claim::Verdict,
        trust: Trust::new(genesis, token).unwrap(),
        nro: nro.bytes().to_vec(),
        evidence,
        certificate: QuorumCertificate::new(leaf, votes.collect()),
        token: token_of(&world.shares, &message),
        disclosure: None,
    };
    assert!(fairpost_proto::verify::verify(&proof, &proof.trust).is_ok());
    proof
}

/// Adds proofs that fail step 6, the check of the mail's content.
fn add_failing_content_checks(world: &VectorCluster, vectors: &mut VectorFile) {
    let (cmp1, cmp2) = (&world.cmp1, &world.cmp2);
    let mut reject = |name: &str, meaning: &str, error: &str, proof: &[u8], mail: &[u8]| {
        vectors.invalid(name, meaning, error, fields(proof, Some(mail)));
    };
    let released = |exchange| world.proof(exchange, Verdict::Released);
    let good = released(cmp2).to_bytes();
    reject(
        "mail-other",
        "Another mail.",
        "mail content check failed: the sealed mail has digest",
        &good,
        &cmp1.container,
    );
    let mut flipped = cmp2.container.clone();
    *flipped.last_mut().unwrap() ^= 1;
    reject(
        "mail-flipped",
        "A bit of the mail.",
        "mail content check failed: the sealed mail has digest",
        &good,
        &flipped,
    );
    let cut = &cmp2.container[..cmp2.container.len() - 1];
    reject(
        "mail-cut",
        "A byte of the mail is missing.",
        "mail content check failed: the sealed mail has digest",
        &good,
        cut,
    );
    reject(
        "mail-empty",
        "No mail at all.",
        "mail content check failed: a sealed mail begins with",
        &good,
        &[],
    );
    let other = Proof { disclosure: world.garbage2.disclosure.clone(), ..released(cmp2) }.to_bytes();
    reject(
        "lock-other",
        "CMP2 with another lock.",
        "mail content check failed: the encrypted key in the proof is not this mail's: its digest is \
         Some(Digest(",
        &other,
        &cmp2.container,
    );
    reject(
        "not-released-mail-other",
        "Another mail than the one that was refused.",
        "mail content check failed: the sealed mail has digest",
        &world.proof(cmp2, Verdict::Refused).to_bytes(),
        &cmp1.container,
    );
    let error = "mail content check failed: the mail's terms state the content hash";
    for (name, exchange) in [("garbage-cmp1", &world.garbage1), ("garbage-cmp2", &world.garbage2)] {
        reject(
            name,
            "Delivery of a mail that is not what was signed.",
            error,
            &released(exchange).to_bytes(),
            &exchange.container,
        );
    }
    let error = "mail content check failed: the encrypted mail key does not decrypt";
    reject(
        "garbage-lock",
        "Delivery of a mail that does not open.",
        error,
        &released(&world.unopenable).to_bytes(),
        &world.unopenable.container,
    );
    for (name, exchange) in [("no-fraud-cmp1", cmp1), ("no-fraud-cmp2", cmp2)] {
        let error =
            "mail content check failed: the proof wrongly accuses the sender of fraud: the mail decrypts";
        reject(
            name,
            "Fraud is claimed of an honest mail.",
            error,
            &fraud(world, exchange),
            &exchange.container,
        );
    }
    let unproved = Proof { claim: Claim::Fraud, disclosure: None, ..released(&world.garbage2) }.to_bytes();
    let error =
        "mail content check failed: the encrypted key in the proof is not this mail's: its digest is None";
    reject(
        "fraud-without-lock",
        "Fraud is claimed without the lock.",
        error,
        &unproved,
        &world.garbage2.container,
    );
    let other = fraud(world, &world.garbage2);
    reject(
        "fraud-other-mail",
        "Fraud is claimed with another mail.",
        "mail content check failed: the sealed mail has digest",
        &other,
        &cmp2.container,
    );
    reject(
        "fraud-mail-flipped",
        "Fraud is claimed with a mail that the accuser has spoiled.",
        "mail content check failed: the sealed mail has digest",
        &fraud(world, cmp2),
        &flipped,
    );
    let other = world.garbage2.disclosure.clone();
    let other = Proof { claim: Claim::Fraud, disclosure: other, ..released(cmp2) }.to_bytes();
    reject(
        "fraud-lock-other",
        "Fraud is claimed with a lock that the accuser has made up.",
        "mail content check failed: the encrypted key in the proof is not this mail's: its digest is \
         Some(Digest(",
        &other,
        &cmp2.container,
    );
    let undisclosed = Proof { claim: Claim::Fraud, ..world.proof(cmp1, Verdict::Refused) }.to_bytes();
    reject(
        "fraud-not-released",
        "Fraud is claimed of a mail that nobody could open.",
        "mail content check failed: the mail's outcome is Refused, and only a Released (delivered) mail can be \
         decrypted",
        &undisclosed,
        &cmp1.container,
    );
    assert!(now() < expires());
}
