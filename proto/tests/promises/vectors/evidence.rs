//! Test vectors for the parties' signed messages: NRO, NRR, withdrawal and refusal.

use fairpost_fixtures::vectors::{
    CREATED, SENDER, VectorCluster, after, genesis_with_an_anchor_until, now, vector_cluster,
};
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{self, MailReference, Nro, Nrr, Refusal, Withdrawal};
use fairpost_proto::ids::{ClusterId, Digest, Protocol, Timestamp, Verdict};
use serde_json::{Value, json};

use super::envelope::Envelope;
use super::terms::terms_values;
use super::{VectorFile, bytes_or_null, error_text, faults, hex_field, hex_or_null, time};
use crate::item::{Item, bytes, text};

/// The genesis with this name in `genesis.json`.
fn view(name: &str) -> View {
    match name {
        "four" => vector_cluster().genesis.clone(),
        "brief-anchor" => genesis_with_an_anchor_until((2026, 6, 5)),
        other => panic!("no view {other}"),
    }
}

/// The vector's fields for a command.
fn command(verdict: Verdict, nro: &[u8], evidence: Option<&[u8]>, at: Timestamp) -> Value {
    json!({
        "view": "four",
        "verdict": verdict.code(),
        "nro": hex::encode(nro),
        "evidence": hex_or_null(evidence),
        "at": at.millis(),
    })
}

fn verify_vector(vector: &Value) -> Result<(), String> {
    let verdict = Verdict::from_code(vector["verdict"].as_u64().unwrap() as u8).unwrap();
    let evidence = bytes_or_null(vector, "evidence");
    let (nro, at) = (hex_field(vector, "nro"), time(vector, "at"));
    let view = view(vector["view"].as_str().unwrap());
    let checked = evidence::check(&view, verdict, &nro, evidence.as_deref(), at).map_err(error_text)?;
    assert_eq!((checked.verdict, checked.nro.digest()), (verdict, Digest::of(&nro)));
    assert_eq!(checked.evidence, evidence.as_deref().map(Digest::of));
    Ok(())
}

#[test]
fn evidence_is_accepted_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    add_valid(world, &mut vectors);
    let nro = world.nro(|_| {});
    let receipt = world.answer(Verdict::Released, &nro).unwrap();

    let envelope = Envelope::decode(nro.bytes(), &world.sender.key);
    assert_eq!(envelope.sign(), nro.bytes(), "the envelope round-trips");
    let expiry = |bytes: &[u8]| command(Verdict::Expired, bytes, None, now());
    vectors.envelope_faults("nro-", &envelope, vec![], expiry);
    let mut values = faults::values(
        &envelope.payload,
        vec![
            ("sealed-short", "31 bytes.", 2, bytes([1; 31]), "the sealed mail's digest has length 31"),
            (
                "terms-map",
                "Terms as a map, not as bytes.",
                1,
                Item::decode(nro.payload().terms.bytes()),
                "a byte string",
            ),
            ("terms-empty", "Empty terms.", 1, bytes([]), "the bytes end at 0"),
        ],
    );
    for mut fault in terms_values(&Item::decode(nro.payload().terms.bytes())) {
        fault.bytes = envelope.payload.with(1, bytes(&fault.bytes)).encode();
        fault.name = format!("terms-{}", fault.name);
        values.push(fault);
    }
    envelope.resign(&mut values);
    vectors.faults("nro-", values, expiry);

    let envelope = Envelope::decode(&receipt, &world.recipient.key);
    let released = |bytes: &[u8]| command(Verdict::Released, nro.bytes(), Some(bytes), now());
    let values = vec![
        ("exchange-short", "31 bytes.", 1, bytes([1; 31]), "the exchange id has length 31"),
        (
            "exchange-other",
            "Another exchange.",
            1,
            bytes([1; 32]),
            "the receipt was signed for the mail with exchange ID 0101",
        ),
        ("nro-short", "31 bytes.", 2, bytes([1; 31]), "the NRO's digest has length 31"),
        (
            "nro-other",
            "Another NRO.",
            2,
            bytes([1; 32]),
            "the receipt is for another mail: it refers to a sender's statement with digest 0101",
        ),
    ];
    vectors.envelope_faults("receipt-", &envelope, values, released);

    add_wrong_kinds(world, &mut vectors, &nro);
    add_rule_violations(world, &mut vectors, &nro);
    vectors.check("evidence.json", verify_vector);
}

fn add_valid(world: &VectorCluster, vectors: &mut VectorFile) {
    let nro = world.nro(|_| {});
    for (verdict, name, meaning) in [
        (Verdict::Released, "receipt", "The recipient's receipt, NRR."),
        (Verdict::Withdrawn, "withdrawal", "The sender's withdrawal."),
        (Verdict::Refused, "refusal", "The recipient's refusal."),
        (Verdict::Expired, "expiry", "Nothing but the NRO."),
    ] {
        let evidence = world.answer(verdict, &nro);
        vectors.valid(name, meaning, command(verdict, nro.bytes(), evidence.as_deref(), now()));
    }
    let years_later = after(40 * 365 * 86_400);
    let meaning = "An expiry years later, when the sender's certificate is long over.";
    vectors.valid("expiry-years-later", meaning, command(Verdict::Expired, nro.bytes(), None, years_later));

    let late = world.late.sign(nro.payload().clone());
    let meaning =
        "The sender's certificate begins within the exchange, and the expiry is recorded after that.";
    vectors.valid(
        "expiry-late-certificate",
        meaning,
        command(Verdict::Expired, late.bytes(), None, after(3 * 86_400)),
    );

    let keyless_nro = world.nro(|terms| (terms.protocol, terms.recipient.key) = (Protocol::Cmp1, None));
    let receipt = world.renewed.sign(Nrr(MailReference::to(&keyless_nro)));
    let meaning = "CMP1 without a key id: any valid certificate for the address will do.";
    vectors.valid(
        "receipt-any-key",
        meaning,
        command(Verdict::Released, keyless_nro.bytes(), Some(receipt.bytes()), now()),
    );
}

/// Adds vectors in which one kind of message is passed off as another.
fn add_wrong_kinds(world: &VectorCluster, vectors: &mut VectorFile, nro: &Signed<Nro>) {
    let answer = MailReference::to(nro);
    let receipt = world.recipient.sign(Nrr(answer));
    let refusal = world.recipient.sign(Refusal(answer));
    let withdrawal = world.sender.sign(Withdrawal(answer));
    let mut reject = |name: &str, meaning: &str, verdict: Verdict, evidence: &[u8], error: &str| {
        vectors.invalid(name, meaning, error, command(verdict, nro.bytes(), Some(evidence), now()));
    };
    let typ = |kind: &str| {
        format!("the signed object is of type \"application/vnd.fairpost.{kind}+cose\", expected")
    };
    let released = Verdict::Released;
    reject("refusal-as-receipt", "A refusal never releases.", released, refusal.bytes(), &typ("refusal"));
    reject(
        "withdrawal-as-receipt",
        "Nor does a withdrawal.",
        released,
        withdrawal.bytes(),
        &typ("withdrawal"),
    );
    reject("nro-as-receipt", "Nor does the NRO itself.", released, nro.bytes(), &typ("nro"));
    reject(
        "receipt-as-refusal",
        "A receipt refuses nothing.",
        Verdict::Refused,
        receipt.bytes(),
        &typ("nrr"),
    );
    reject("receipt-as-withdrawal", "Nor withdraws.", Verdict::Withdrawn, receipt.bytes(), &typ("nrr"));
    reject(
        "refusal-as-withdrawal",
        "A refusal is the recipient's.",
        Verdict::Withdrawn,
        refusal.bytes(),
        &typ("refusal"),
    );

    let mut mixed = Envelope::decode(refusal.bytes(), &world.recipient.key);
    *mixed.protected.at(16) = text("application/vnd.fairpost.nrr+cose");
    let error = "this is \"fairpost/refusal/v1\", expected \"fairpost/nrr/v1\"";
    reject("refusal-with-receipts-typ", "The tag counts as well as the typ.", released, &mixed.sign(), error);
    let mut mixed = Envelope::decode(refusal.bytes(), &world.recipient.key);
    *mixed.payload.at(0) = text("fairpost/nrr/v1");
    reject(
        "refusal-with-receipts-tag",
        "The typ counts as well as the tag.",
        released,
        &mixed.sign(),
        &typ("refusal"),
    );

    let error = "NRO: the signed object is of type \"application/vnd.fairpost.nrr+cose\"";
    vectors.invalid(
        "receipt-as-nro",
        "A receipt is no NRO.",
        error,
        command(Verdict::Expired, receipt.bytes(), None, now()),
    );
    let error = "a request to record the expiry of a mail is invalid with signed evidence";
    let fields = command(Verdict::Expired, nro.bytes(), Some(receipt.bytes()), now());
    vectors.invalid("expiry-with-evidence", "An expiry needs none.", error, fields);
    for (verdict, kind) in
        [(Verdict::Released, "receipt"), (Verdict::Withdrawn, "withdrawal"), (Verdict::Refused, "refusal")]
    {
        let error = format!("a request to record the {kind} of a mail is invalid without signed evidence");
        let fields = command(verdict, nro.bytes(), None, now());
        vectors.invalid(&format!("{kind}-missing"), "It takes the evidence.", &error, fields);
    }
}

/// Adds well-formed, validly signed messages that break a rule.
fn add_rule_violations(world: &VectorCluster, vectors: &mut VectorFile, nro: &Signed<Nro>) {
    let mut reject_nro = |name: &str, meaning: &str, nro: &[u8], at: Timestamp, error: &str| {
        vectors.invalid(name, meaning, error, command(Verdict::Expired, nro, None, at));
    };
    let foreign = world.nro(|terms| terms.cluster = ClusterId::new([9; 32]));
    reject_nro(
        "nro-other-cluster",
        "Of another cluster.",
        foreign.bytes(),
        now(),
        "the mail is for cluster 0909",
    );
    let brief = world.nro(|terms| terms.expires = after(299));
    reject_nro("nro-too-brief", "Shorter than the view allows.", brief.bytes(), now(), "deadline is 299 s");
    let long = world.nro(|terms| terms.expires = after(90 * 86_400 + 1));
    reject_nro("nro-too-long", "Longer than the view allows.", long.bytes(), now(), "deadline is 7776001 s");
    let early = Timestamp::from_millis(CREATED * 1000 - 10_001).unwrap();
    reject_nro(
        "nro-created-later",
        "Made later than now.",
        nro.bytes(),
        early,
        "the mail is dated 2026-06-01T12:00:00Z, which is in the future: the time is \
         2026-06-01T11:59:49.999Z",
    );
    let payload = nro.payload().clone();
    let stranger = world.impostor.sign(payload.clone());
    reject_nro("nro-by-other-key", "Signed by another.", stranger.bytes(), now(), "NRO: signed by key");
    let renewed = world.ca.person(SENDER, 0x15, |_| {}).sign(payload.clone());
    reject_nro(
        "nro-by-other-key-of-sender",
        "Signed with another key that has a certificate as good.",
        renewed.bytes(),
        now(),
        "NRO: signed by key",
    );
    let short = world.short.sign(payload.clone());
    reject_nro(
        "nro-certificate-too-short",
        "It must outlive the exchange.",
        short.bytes(),
        now(),
        "the sender's certificate expires at 2026-06-05T00:00:00Z, before the mail's deadline",
    );
    reject_nro(
        "nro-certificate-not-yet",
        "Recorded before the sender's certificate begins, which is valid at the deadline.",
        world.late.sign(payload.clone()).bytes(),
        now(),
        "is not valid before 2026-06-04T00:00:00Z, and the time is 2026-06-01T13:00:00Z",
    );
    reject_nro(
        "nro-certificate-after-deadline",
        "Recorded when the sender's certificate is valid, which it was not at the deadline.",
        world.later.sign(payload).bytes(),
        after(60 * 86_400),
        "is not valid before 2026-07-01T00:00:00Z, and the time is 2026-06-08T12:00:00Z",
    );
    let other = world.nro(|terms| terms.sender.address = world.impostor.address.clone());
    reject_nro(
        "nro-other-address",
        "A certificate for another address.",
        other.bytes(),
        now(),
        "the certificate is for [\"sender@example.org\"], not for \"impostor@example.org\"",
    );

    let brief = world.nro(|terms| terms.cluster = view("brief-anchor").cluster());
    let mut fields = command(Verdict::Expired, brief.bytes(), None, now());
    fields["view"] = "brief-anchor".into();
    vectors.invalid(
        "nro-anchor-ends-first",
        "The anchor is valid when it is recorded, and over at the deadline.",
        "expired at 2026-06-05T00:00:00Z, and the time is 2026-06-08T12:00:00Z",
        fields,
    );

    let receipt = Nrr(MailReference::to(nro));
    let mut reject = |name: &str, meaning: &str, receipt: &[u8], at: Timestamp, error: &str| {
        vectors.invalid(name, meaning, error, command(Verdict::Released, nro.bytes(), Some(receipt), at));
    };
    let error = "receipt: signed by key";
    reject(
        "receipt-by-other-key",
        "Another key with a certificate as good.",
        world.renewed.sign(receipt).bytes(),
        now(),
        error,
    );
    reject("receipt-by-sender", "Signed by the sender.", world.sender.sign(receipt).bytes(), now(), error);
    let error = "expired at 2026-05-01T00:00:00Z, and the time is 2026-06-01T13:00:00Z";
    reject("receipt-expired", "An expired certificate.", world.expired.sign(receipt).bytes(), now(), error);
    let error = "is not valid before 2026-07-01T00:00:00Z";
    reject(
        "receipt-not-yet",
        "A certificate of the future.",
        world.early.sign(receipt).bytes(),
        now(),
        error,
    );
    let error = "do not chain to trust anchor \"CN=CA\"";
    reject(
        "receipt-foreign-authority",
        "Issued by one whom the view does not name.",
        world.foreign.sign(receipt).bytes(),
        now(),
        error,
    );
    let mut swapped = Envelope::decode(world.recipient.sign(receipt).bytes(), &world.recipient.key);
    *swapped.protected.at(33) = bytes(world.impostor.certificate());
    reject(
        "receipt-other-certificate",
        "Somebody else's certificate.",
        &swapped.sign(),
        now(),
        "receipt: signed by key",
    );

    let withdrawal = Withdrawal(MailReference::to(nro));
    let by_recipient = world.recipient.sign(withdrawal);
    let fields = command(Verdict::Withdrawn, nro.bytes(), Some(by_recipient.bytes()), now());
    vectors.invalid(
        "withdrawal-by-recipient",
        "Only the sender withdraws.",
        "withdrawal: signed by key",
        fields,
    );
    let refusal = world.sender.sign(Refusal(MailReference::to(nro)));
    let fields = command(Verdict::Refused, nro.bytes(), Some(refusal.bytes()), now());
    vectors.invalid("refusal-by-sender", "Only the recipient refuses.", "refusal: signed by key", fields);

    let keyless_nro = world.nro(|terms| (terms.protocol, terms.recipient.key) = (Protocol::Cmp1, None));
    let other = world.impostor.sign(Nrr(MailReference::to(&keyless_nro)));
    let fields = command(Verdict::Released, keyless_nro.bytes(), Some(other.bytes()), now());
    let error = "the certificate is for [\"impostor@example.org\"], not for \"recipient@example.org\"";
    vectors.invalid("receipt-any-key-other-address", "Any key, but not any address.", error, fields);
}
