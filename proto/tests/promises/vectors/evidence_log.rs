//! Test vectors for evidence logs: a valid one, and the defects that an auditor must detect.

use fairpost_fixtures::vectors::now;
use fairpost_proto::evidence_log::Record;
use fairpost_proto::ids::{Digest, Verdict};
use serde_json::json;

use super::{VectorFile, check_field, error_text, hex_field};
use crate::logbook::{
    LogBuilder, check_log, earliest_expiry, file, file_with_trailer, leaf_spec, sample_log, verify_log,
};

#[test]
fn evidence_logs_verify_as_in_the_vectors() {
    let mut vectors = VectorFile::default();
    let valid_log = file(&sample_log().records).unwrap();
    let result = verify_log(&valid_log).unwrap();
    let fields = |log: &[u8]| json!({ "log": hex::encode(log) });
    let valid_fields = |log: &[u8], size: u64, root: Digest, exchanges: u64| {
        let [size, root, exchanges] = [size.to_string(), root.to_string(), exchanges.to_string()];
        json!({ "log": hex::encode(log), "size": size, "root": root, "exchanges": exchanges })
    };
    let valid = valid_fields(&valid_log, result.log.size(), result.log.root(), result.counts.exchanges);
    vectors.valid(
        "whole",
        "All four verdicts, an entry that decided nothing, and an exchange of two rounds.",
        valid,
    );
    let empty = file(&LogBuilder::new().records).unwrap();
    vectors.valid("empty", "A log without an entry.", valid_fields(&empty, 0, Digest::of(b""), 0));

    let one_leaf_log = |verdict, time| {
        let mut builder = LogBuilder::new();
        builder.add_entry(time, vec![leaf_spec(1, verdict, time)]);
        builder.records
    };
    let small = one_leaf_log(Verdict::Released, now());
    let cut = &file(&small).unwrap();
    vectors.invalid("cut", "The end is missing.", "are missing", fields(&cut[..cut.len() - 1]));
    let other = file_with_trailer(&small, |end| end.digest = Digest::of(b"another"));
    vectors.invalid(
        "digest",
        "The end names another digest.",
        "its final record gives the file's digest as",
        fields(&other),
    );
    let other = file_with_trailer(&small, |end| end.log_size = 2);
    vectors.invalid(
        "end",
        "The end says another size.",
        "end: the log ends at entry 1, size 1",
        fields(&other),
    );
    let mut add_corrupted = |name: &str, meaning: &str, error: &str, change: &dyn Fn(&mut Vec<Record>)| {
        let mut records = small.clone();
        change(&mut records);
        vectors.invalid(name, meaning, error, fields(&file(&records).unwrap()));
    };
    add_corrupted("root", "An entry says another root.", "tree: the log's records give size 1", &|records| {
        if let Record::Entry(entry) = &mut records[1] {
            entry.log_root = Digest::of(b"another");
        }
    });
    add_corrupted("ballot", "A vote is said to be for no leaf.", "votes: ", &|records| {
        if let Record::Entry(entry) = &mut records[1] {
            entry.votes[0].leaves = vec![0];
        }
    });
    add_corrupted(
        "token",
        "The token of another verdict.",
        "token: the cluster's threshold signature on the verdict",
        &|records| {
            if let (Record::Entry(entry), rest) = records[1..].split_first_mut().unwrap()
                && let Record::Kept(evidence) = &mut rest[0]
            {
                let exchange = entry.leaves[0].exchange;
                evidence.token =
                    Some(fairpost_fixtures::vectors::vector_cluster().token(Verdict::Expired, exchange));
            }
        },
    );
    add_corrupted(
        "evidence",
        "The receipt is missing.",
        "statements: a mail's evidence does not match its recorded outcome",
        &|records| {
            if let Record::Kept(evidence) = &mut records[2] {
                evidence.evidence = None;
            }
        },
    );
    add_corrupted("sequence", "An entry is missing.", "order: expected entry 1, found entry 2", &|records| {
        if let Record::Entry(entry) = &mut records[1] {
            entry.sequence = 2;
        }
    });
    let late = "A receipt that all recorded after the deadline.";
    vectors.invalid(
        "late",
        late,
        "not before the deadline",
        fields(&file(&one_leaf_log(Verdict::Released, earliest_expiry())).unwrap()),
    );
    let mut builder = LogBuilder::new();
    let leaves = [Verdict::Released, Verdict::Withdrawn].map(|verdict| leaf_spec(1, verdict, now()));
    builder.add_entry(now(), leaves.into());
    let twice = fields(&file(&builder.records).unwrap());
    vectors.invalid("twice", "An exchange that all decided twice.", "once: expected voting round 2", twice);

    vectors.check("evidence_log.json", |vector| {
        let bytes = hex_field(vector, "log");
        check_log(&bytes).map_err(error_text)?;
        let result = verify_log(&bytes).map_err(error_text)?;
        check_field(vector, "size", result.log.size())?;
        check_field(vector, "root", result.log.root())?;
        check_field(vector, "exchanges", result.counts.exchanges)
    });
}
