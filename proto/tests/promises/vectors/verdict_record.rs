//! Test vectors for verdict records, and for the file that stores them in a backup.

use fairpost_fixtures::vectors::{now, vector_cluster};
use fairpost_proto::cbor::Writer;
use fairpost_proto::evidence_log::{Record, VerdictRecord, frame};
use fairpost_proto::ids::{Digest, Verdict};
use serde_json::json;

use super::{VectorFile, error_text, hex_field};
use crate::logbook::{LogBuilder, earliest_expiry, leaf_spec};

fn record(number: u8, verdict: Verdict) -> VerdictRecord {
    let mut builder = LogBuilder::new();
    builder.add_entry(now(), vec![leaf_spec(number, verdict, now())]);
    let [_, Record::Entry(entry), Record::Kept(evidence)] = &builder.records[..] else { unreachable!() };
    VerdictRecord {
        epoch: 0,
        leaf: entry.leaves[0],
        nro: evidence.nro.clone(),
        evidence: evidence.evidence.clone(),
        dropped: None,
        certificate: Some(entry.certificate(0, 3).unwrap().to_bytes()),
        token: evidence.token.unwrap().to_bytes(),
    }
}

#[test]
fn verdict_records_verify_as_in_the_vectors() {
    let (mut vectors, view) = (VectorFile::default(), &vector_cluster().genesis);
    let (valid, other) = (record(1, Verdict::Released), record(2, Verdict::Refused));
    let retention_end = earliest_expiry().plus(view.parameters().retention);
    let fields = |record: &VerdictRecord| json!({ "record": hex::encode(record.to_bytes()), "now": retention_end.millis() });
    let with = |change: &dyn Fn(&mut VerdictRecord)| {
        let mut record = valid.clone();
        change(&mut record);
        fields(&record)
    };
    let dropped = |time| with(&|it| (it.nro, it.evidence, it.dropped) = (None, None, time));
    vectors.valid("whole", "A released mail with its proof.", fields(&valid));
    vectors.valid("token-only", "A verdict without a quorum certificate.", with(&|it| it.certificate = None));
    vectors.valid("dropped", "After the retention period.", dropped(Some(retention_end)));
    vectors.invalid(
        "early",
        "Dropped within the retention period.",
        "must be kept until",
        dropped(Some(now())),
    );
    vectors.invalid(
        "statements",
        "Neither statements nor a time.",
        "statements of sender and recipient are missing",
        dropped(None),
    );
    vectors.invalid("epoch", "Of another epoch.", "was recorded in epoch 1", with(&|it| it.epoch = 1));
    vectors.invalid(
        "evidence",
        "The receipt is missing.",
        "do not match the digests recorded",
        with(&|it| it.evidence = None),
    );
    let certificate = with(&|it| it.certificate.clone_from(&other.certificate));
    vectors.invalid(
        "certificate",
        "The quorum certificate of another leaf.",
        "votes for another record",
        certificate,
    );
    vectors.invalid("token", "The token of another exchange.", "token", with(&|it| it.token = other.token));
    vectors.check("verdict_record.json", |vector| {
        let record = VerdictRecord::parse(&hex_field(vector, "record")).map_err(error_text)?;
        let (message, token) = record.verify_except_token(view, super::time(vector, "now"))?;
        view.public_key().verify(&message, &token).map_err(error_text)
    });
}

/// The reader of these files is in `fairpost-ops`, whose tests judge the vectors.
#[test]
fn verdict_files_are_read_as_in_the_vectors() {
    let file = |flag: u64, records: &[VerdictRecord], count: u64| {
        let mut header = Writer::new();
        header
            .map(4)
            .uint(0)
            .text("fairpost/verdict-file/v1")
            .uint(1)
            .bytes(vector_cluster().cluster().as_bytes());
        let mut bytes = frame(&header.uint(2).uint(0).uint(3).uint(flag).finish());
        bytes.extend(records.iter().flat_map(|record| frame(&record.to_bytes())));
        let end = Writer::new().array(2).uint(count).bytes(Digest::of(&bytes).as_bytes()).finish();
        [bytes, frame(&end)].concat()
    };
    let mut records = [record(1, Verdict::Released), record(2, Verdict::Refused)];
    records.sort_by_key(|record| (record.leaf.time, record.leaf.exchange));
    let (mut vectors, valid) = (VectorFile::default(), file(1, &records, 2));
    let fields = |file: &[u8]| json!({ "file": hex::encode(file) });
    vectors.valid("whole", "Two records that stand in for the epoch's log.", fields(&valid));
    vectors.valid("empty", "No record, beside a log.", fields(&file(0, &[], 0)));
    vectors.invalid("flag", "Key 3 is neither 0 nor 1.", "0 or 1", fields(&file(2, &[], 0)));
    vectors.invalid(
        "count",
        "The end has another count.",
        "its end does not match",
        fields(&file(1, &[], 1)),
    );
    let mut changed = file(1, &[], 0);
    *changed.last_mut().unwrap() ^= 1;
    vectors.invalid("digest", "The end has another digest.", "its end does not match", fields(&changed));
    changed.pop();
    vectors.invalid("cut", "The last byte is missing.", "truncated", fields(&changed));
    let trailing = [file(1, &[], 0), vec![0]].concat();
    vectors.invalid("trailing", "A byte follows the end.", "follows the final record", fields(&trailing));
    let [first, second] = records;
    let swapped = file(1, &[second.clone(), first.clone()], 2);
    vectors.invalid("order", "The records are not ascending.", "out of order", fields(&swapped));
    let forged = file(1, &[VerdictRecord { token: second.token, ..first }], 1);
    vectors.invalid("token", "The token of another exchange.", "not the cluster's", fields(&forged));
    vectors.check("verdict_file.json", |vector| {
        vector["error"].as_str().map_or(Ok(()), |error| Err(error.into()))
    });
}
