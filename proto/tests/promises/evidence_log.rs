//! Tests that the evidence log's verifier accepts a correct log, and reports every defect with its location.

use std::io::Cursor;

use fairpost_fixtures::vectors::{after, now, signing_key, vector_cluster};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log::{
    CheckKind, Entry, Error, Header, Problem, Reader, Record, VerdictEvidence, VerificationResult, Writer,
};
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ClusterId, Digest, Span, Timestamp, Verdict};
use fairpost_proto::merkle::MerkleFrontier;

use crate::item::Item;
use crate::logbook::{
    LeafSpec, LogBuilder, acknowledge, check_log, earliest_expiry, file, file_with_trailer, leaf_spec, nro,
    sample_log, verify_log, verify_log_at,
};

use crate::vectors::signed_by;

fn entry(records: &mut [Record], number: usize) -> &mut Entry {
    let mut entries = records.iter_mut().filter_map(|record| match record {
        Record::Entry(entry) => Some(entry),
        _ => None,
    });
    entries.nth(number).unwrap()
}

fn evidence_record(records: &mut [Record], number: usize) -> &mut VerdictEvidence {
    let mut all = records.iter_mut().filter_map(|record| match record {
        Record::Kept(record) => Some(record),
        _ => None,
    });
    all.nth(number).unwrap()
}

fn header(records: &mut [Record]) -> &mut Header {
    match &mut records[0] {
        Record::Header(header) => header,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_correct_log_verifies_and_is_counted() {
    let verified = verify_log(&file(&sample_log().records).unwrap()).unwrap();
    assert_eq!(verified.findings.first, []);
    assert_eq!(verified.notes.count, 0);
    let counts = verified.counts;
    assert_eq!((counts.entries, counts.leaves, counts.exchanges), (3, 6, 5));
    assert_eq!(counts.verdicts, [1, 1, 2, 1]);
    // Exchange 4's first round has only two of the three votes needed.
    assert_eq!((counts.votes, counts.certified, counts.tokens), (12, 5, 6));
    assert_eq!((counts.nros, counts.evidence, counts.later_rounds), (6, 5, 1));
    assert_eq!((counts.acknowledgements, counts.open, counts.dropped), (3, 0, 0));
    let vouched = verified.vouched.unwrap();
    assert_eq!((vouched.sequence, vouched.size, vouched.members), (3, 6, 4));
    assert_eq!(vouched.root, verified.log.root());
}

#[test]
fn an_empty_log_verifies() {
    let verified = verify_log(&file(&LogBuilder::new().records).unwrap()).unwrap();
    assert_eq!((verified.findings.count, verified.counts.leaves), (0, 0));
}

#[test]
fn a_partial_log_verifies_only_with_the_right_frontier() {
    let mut records = sample_log().records;
    let first = entry(&mut records, 0).clone();
    let mut log = MerkleFrontier::new();
    first.leaves.iter().for_each(|leaf| _ = log.push(leaf.hash()));
    records.drain(1..6);
    (header(&mut records).sequence, header(&mut records).log) = (1, log);
    let later = verify_log(&file(&records).unwrap()).unwrap();
    assert_eq!(later.findings.first, [], "exchange 4's first round is before this part");
    assert_eq!((later.counts.leaves, later.log.size()), (2, 6));
    let (size, mut roots) = {
        let (size, roots) = header(&mut records).log.to_parts();
        (size, roots.to_vec())
    };
    roots[0] = Digest::of(b"another");
    header(&mut records).log = MerkleFrontier::from_parts(size, roots).unwrap();
    let error = check_log(&file(&records).unwrap()).unwrap_err();
    assert!(error.starts_with("tree: "), "{error}");
}

#[test]
fn statements_may_be_dropped_when_the_view_says_so_and_no_earlier() {
    let retention = vector_cluster().genesis.parameters().retention;
    for (late, is_allowed) in
        [(Span::from_millis(0), true), (Span::from_seconds(9), true), (retention, false)]
    {
        let mut records = sample_log().records;
        let time = entry(&mut records, 0).leaves[0].time;
        let drop_time =
            if is_allowed { time.plus(retention).plus(late) } else { time.plus(Span::from_seconds(1)) };
        let first = evidence_record(&mut records, 0);
        (first.nro, first.evidence, first.dropped) = (None, None, Some(drop_time));
        let verified = verify_log(&file(&records).unwrap()).unwrap();
        assert_eq!((verified.findings.count == 0, verified.counts.dropped), (is_allowed, 1), "{drop_time}");
    }
}

#[test]
fn a_deletion_time_in_the_future_is_a_finding() {
    let parameters = vector_cluster().genesis.parameters();
    let mut records = sample_log().records;
    let drop_time = entry(&mut records, 0).leaves[0].time.plus(parameters.retention);
    let first = evidence_record(&mut records, 0);
    (first.nro, first.evidence, first.dropped) = (None, None, Some(drop_time));
    let bytes = file(&records).unwrap();
    // The verifier's clock may lag by at most the skew.
    let slow_clock = drop_time.millis() - parameters.skew.millis();
    for (now, expected) in [(slow_clock, 0), (slow_clock - 1, 1), (earliest_expiry().millis(), 1)] {
        let findings = verify_log_at(&bytes, Timestamp::from_millis(now).unwrap()).unwrap().findings;
        assert_eq!(findings.count, expected, "{now}: {findings:?}");
        assert!(
            findings.first.iter().all(|it| it.check == CheckKind::Statements && it.mark.index == Some(0))
        );
    }
}

#[test]
fn leaves_without_any_signature_are_counted_as_unproven() {
    // A leaf of the last entry is unproven, but an earlier one is covered by the later entries' votes.
    for (number, index, token, expected) in [(2, 4, false, 1), (2, 4, true, 1), (0, 0, false, 0)] {
        let mut records = sample_log().records;
        let drop_time =
            entry(&mut records, number).time.plus(vector_cluster().genesis.parameters().retention);
        entry(&mut records, number).votes.clear();
        let record = evidence_record(&mut records, index);
        (record.nro, record.evidence, record.dropped) = (None, None, Some(drop_time));
        record.token = record.token.filter(|_| token);
        let verified = verify_log(&file(&records).unwrap()).unwrap();
        assert_eq!(verified.findings.first, []);
        assert_eq!((verified.counts.dropped, verified.counts.unproven), (1, expected), "leaf {index}");
    }
}

#[test]
fn missing_votes_and_tokens_are_counted_but_are_no_findings() {
    let mut records = sample_log().records;
    entry(&mut records, 0).votes.clear();
    evidence_record(&mut records, 1).token = None;
    let verified = verify_log(&file(&records).unwrap()).unwrap();
    assert_eq!(verified.findings.first, []);
    assert_eq!(verified.counts.open, 1, "neither votes nor a token, for one exchange");
}

#[test]
fn a_member_with_another_log_is_noted() {
    let mut records = sample_log().records;
    let ballot = &mut entry(&mut records, 2).votes[0];
    let signer = *ballot.vote.signer();
    let key = vector_cluster().members.iter().find(|key| key_id(&key.verifying_key()) == signer).unwrap();
    let other = fairpost_proto::vote::Vote { log_root: Digest::of(b"fork"), ..*ballot.vote.payload() };
    ballot.vote = Signed::sign(other, signer, key);
    let verified = verify_log(&file(&records).unwrap()).unwrap();
    assert_eq!((verified.findings.count, verified.notes.count), (0, 1));
    let note = &verified.notes.first[0];
    assert!(note.problem.contains("signed another log"), "{note:?}");
    assert_eq!(verified.vouched.unwrap().members, 3);
}

type Change = Box<dyn Fn(&mut Vec<Record>)>;

/// A name, a corruption, the check that must find it, and a part of the finding's text.
type Case = (&'static str, Change, CheckKind, &'static str);

#[test]
fn each_check_reports_its_violation_with_the_position() {
    let changed_records = |change: Change| {
        let mut records = sample_log().records;
        change(&mut records);
        records
    };
    let changes: Vec<Case> = vec![
        (
            "a gap",
            Box::new(|log| entry(log, 1).sequence = 3),
            CheckKind::Order,
            "expected entry 2, found entry 3",
        ),
        ("time", Box::new(|log| entry(log, 1).time = after(10)), CheckKind::Order, "the previous entry's"),
        (
            "leaf's time",
            Box::new(|log| entry(log, 0).time = after(10)),
            CheckKind::Order,
            "its log entry's time",
        ),
        (
            "index",
            Box::new(|log| evidence_record(log, 1).index = 7),
            CheckKind::Order,
            "record 1, found that for record 7",
        ),
        ("size", Box::new(|log| entry(log, 0).log_size = 5), CheckKind::Tree, "size 4"),
        ("root", Box::new(|log| entry(log, 0).log_root = Digest::of(b"x")), CheckKind::Tree, "root"),
        (
            "ballot",
            Box::new(|log| entry(log, 0).votes[0].leaves[0] ^= 1),
            CheckKind::Votes,
            "is signed for the Merkle root",
        ),
        (
            "votes of another entry",
            Box::new(|log| {
                let votes = entry(log, 2).votes.clone();
                entry(log, 1).votes = votes
                    .into_iter()
                    .map(|mut it| {
                        it.leaves.clear();
                        it
                    })
                    .collect();
            }),
            CheckKind::Votes,
            "but is for entry 3",
        ),
        (
            "stranger",
            Box::new(|log| {
                let vote = *entry(log, 1).votes[3].vote.payload();
                let key = signing_key(0x77);
                let mut votes = vec![signed_by(vote, &key)];
                votes.sort_by_key(|vote| *vote.signer());
                entry(log, 1).votes[3].vote = votes.remove(0);
                entry(log, 1).votes.sort_by_key(|it| *it.vote.signer());
            }),
            CheckKind::Votes,
            "the signer is not a member",
        ),
        (
            "NRO of another",
            Box::new(|log| evidence_record(log, 0).nro = Some(nro(9).bytes().to_vec())),
            CheckKind::Statements,
            "its recorded outcome, which has the digests of NRO",
        ),
        (
            "evidence gone",
            Box::new(|log| evidence_record(log, 0).evidence = None),
            CheckKind::Statements,
            "evidence none",
        ),
        (
            "dropped early",
            Box::new(|log| {
                let record = evidence_record(log, 0);
                (record.nro, record.evidence, record.dropped) = (None, None, Some(after(4000)));
            }),
            CheckKind::Statements,
            "must be kept until",
        ),
        (
            "token of another",
            Box::new(|log| evidence_record(log, 0).token = evidence_record(log, 1).token),
            CheckKind::Token,
            "on the verdict Released does not verify",
        ),
        (
            "token for another verdict",
            Box::new(|log| {
                let exchange = entry(log, 0).leaves[0].exchange;
                evidence_record(log, 0).token = Some(vector_cluster().token(Verdict::Expired, exchange));
            }),
            CheckKind::Token,
            "on the verdict Released does not verify",
        ),
        (
            "acknowledgement of another leaf",
            Box::new(|log| {
                let leaf = entry(log, 2).leaves[1];
                let other = fairpost_proto::evidence_log_leaf::Leaf { time: after(1), ..leaf };
                evidence_record(log, 5).acknowledgements[0] = acknowledge(0, &other);
            }),
            CheckKind::Acknowledgements,
            "a member acknowledged the wrong mail",
        ),
        ("until", Box::new(|log| header(log).until = 4), CheckKind::End, "the log extends to entry 4"),
        ("size in the header", Box::new(|log| header(log).size = 7), CheckKind::End, "size 7"),
        (
            "an entry left out",
            Box::new(|log| {
                log.remove(6);
                header(log).until = 3;
            }),
            CheckKind::Order,
            "expected entry 2, found entry 3",
        ),
    ];
    for (name, change, check, part) in changes {
        let bytes = file(&changed_records(change)).unwrap();
        let verified = verify_log(&bytes).unwrap();
        let findings = &verified.findings.first;
        let expected = findings.iter().find(|it| it.check == check && it.problem.contains(part));
        assert!(expected.is_some(), "{name}: {findings:#?}");
        if !matches!(check, CheckKind::End) {
            let mark = expected.unwrap().mark;
            assert!(mark.sequence.is_some() || mark.index.is_some(), "{name}: {mark:?}");
        }
    }
}

/// Verifies a log with one entry of these leaves.
fn verify_entry(time: Timestamp, leaves: Vec<LeafSpec>) -> VerificationResult {
    let mut builder = LogBuilder::new();
    builder.add_entry(time, leaves);
    verify_log(&file(&builder.records).unwrap()).unwrap()
}

#[test]
fn violations_that_a_quorum_signed_are_found() {
    let late = verify_entry(earliest_expiry(), vec![leaf_spec(1, Verdict::Released, earliest_expiry())]);
    assert!(late.findings.first[0].problem.contains("not before the deadline"), "{:?}", late.findings);
    let early = verify_entry(now(), vec![leaf_spec(1, Verdict::Expired, now())]);
    assert!(
        early.findings.first[0].problem.contains("the mail cannot expire before"),
        "{:?}",
        early.findings
    );

    let twice = verify_entry(
        now(),
        vec![leaf_spec(1, Verdict::Released, now()), leaf_spec(1, Verdict::Withdrawn, now())],
    );
    let problems: Vec<&str> = twice.findings.first.iter().map(|it| it.problem.as_str()).collect();
    assert!(
        problems.iter().any(|it| it.contains("found round 1: the exchange would be decided twice")),
        "{problems:?}"
    );
    assert!(problems.iter().any(|it| it.contains("two verdicts, Released and Withdrawn")), "{problems:?}");
    assert!(twice.findings.first.iter().all(|it| it.check == CheckKind::Once && it.mark.index == Some(1)));

    let mut third = leaf_spec(1, Verdict::Refused, now());
    third.leaf.round = VotingRound::new(3).unwrap();
    let gap = verify_entry(now(), vec![leaf_spec(1, Verdict::Refused, now()), third]);
    assert!(gap.findings.first[0].problem.contains("expected voting round 2"), "{:?}", gap.findings);

    let mut forged = leaf_spec(1, Verdict::Released, now());
    forged.evidence = Some(
        vector_cluster()
            .impostor
            .sign(fairpost_proto::evidence::Nrr(fairpost_proto::evidence::MailReference::to(&nro(1))))
            .bytes()
            .to_vec(),
    );
    forged.leaf.evidence = forged.evidence.as_deref().map(Digest::of);
    let forged = verify_entry(now(), vec![forged]);
    assert!(forged.findings.first[0].problem.contains("receipt: "), "{:?}", forged.findings);
}

#[test]
fn a_log_of_another_cluster_view_or_node_is_refused() {
    let header_error = |change: fn(&mut Header)| {
        let mut records = sample_log().records;
        change(header(&mut records));
        verify_log(&file(&records).unwrap()).unwrap_err()
    };
    let other = header_error(|it| it.cluster = ClusterId::new([9; 32]));
    assert!(other.contains("but the trust file is for"), "{other}");
    assert!(header_error(|it| it.epoch = 1).contains("epochs up to 0"));
    assert!(
        header_error(|it| it.view = Digest::of(b"another view"))
            .contains("the log is from cluster configuration")
    );
    assert!(header_error(|it| it.node = "server-9".into()).contains("which is not a member"));
}

/// Calls `visit` with copies of `item` in which one number or byte string is slightly changed.
fn for_each_mutation(item: &Item, visit: &mut dyn FnMut(Item)) {
    match item {
        Item::Uint(value) => {
            visit(Item::Uint(value ^ 1));
            visit(Item::Uint(value.wrapping_add(1 << 20)));
        }
        Item::Bytes(bytes) => {
            for index in [0, bytes.len() / 2, bytes.len().saturating_sub(1)] {
                let mut other = bytes.clone();
                if let Some(byte) = other.get_mut(index) {
                    *byte ^= 1;
                    visit(Item::Bytes(other));
                }
            }
        }
        Item::Array(items) => {
            for (index, one) in items.iter().enumerate() {
                for_each_mutation(one, &mut |other| {
                    let mut items = items.clone();
                    items[index] = other;
                    visit(Item::Array(items));
                });
            }
        }
        Item::Map(entries) => {
            for (index, (key, value)) in entries.iter().enumerate() {
                for_each_mutation(value, &mut |other| {
                    let mut entries = entries.clone();
                    entries[index] = (key.clone(), other);
                    visit(Item::Map(entries));
                });
            }
        }
        _ => {}
    }
}

#[test]
fn no_changed_field_passes() {
    let records = sample_log().records;
    let (mut tried, mut parsed) = (0, 0);
    for (index, record) in records.iter().enumerate() {
        for_each_mutation(&Item::decode(&record.to_bytes()), &mut |other| {
            tried += 1;
            let Ok(other) = Record::parse(&other.encode()) else { return };
            parsed += 1;
            if let (Record::Entry(one), Record::Entry(other)) = (record, &other)
                && other.leaves.is_empty()
                && (one.sequence, one.log_size, one.log_root)
                    == (other.sequence, other.log_size, other.log_root)
                && one
                    .votes
                    .iter()
                    .zip(&other.votes)
                    .all(|(one, other)| one.vote.bytes() == other.vote.bytes())
            {
                // Nobody has signed the time of an entry that decided nothing.
                return;
            }
            let mut records = records.clone();
            records[index] = other.clone();
            let outcome = file(&records).and_then(|bytes| check_log(&bytes));
            assert!(outcome.is_err(), "record {index} passes as {other:?}");
        });
    }
    assert!(tried > 200 && parsed > 100, "{tried} changes were tried, and {parsed} were records");
}

#[test]
fn a_damaged_file_yields_no_end_record() {
    let mut builder = LogBuilder::new();
    builder.add_entry(now(), vec![leaf_spec(1, Verdict::Released, now())]);
    let complete = file(&builder.records).unwrap();

    check_log(&complete).unwrap();
    for index in (0..complete.len()).step_by(7) {
        assert!(check_log(&complete[..index]).is_err(), "cut at {index}");
        let mut bytes = complete.clone();
        bytes[index] ^= 1;
        assert!(check_log(&bytes).is_err(), "byte {index} was changed");
    }
    let trailing = check_log(&[&complete[..], b"x"].concat()).unwrap_err();
    assert!(trailing.contains("trailing data follows the final record"), "{trailing}");
    let cut = check_log(&complete[..complete.len() - 1]).unwrap_err();
    assert!(cut.contains("1 bytes are missing") && cut.contains("in record 4"), "{cut}");
    let count = check_log(&file_with_trailer(&builder.records, |end| end.records = 9)).unwrap_err();
    assert!(count.contains("its final record counts 9 records before it, but there are 3"), "{count}");
}

#[test]
fn writing_resumes_after_the_last_complete_entry() {
    let records = sample_log().records;
    let complete = file(&records).unwrap();
    for cut in (0..complete.len()).step_by(101).chain([complete.len() - 1]) {
        let mut reader = Reader::new(Cursor::new(&complete[..cut]));
        while let Ok(Some(_)) = reader.next() {}
        let position = reader.whole().clone();
        let mut bytes = complete[..position.bytes as usize].to_vec();
        let rest = records.iter().skip(position.records as usize);
        let mut writer = Writer::resume(&mut bytes, position);
        rest.for_each(|record| _ = writer.put(&record.to_bytes()).unwrap());
        writer.finish().unwrap();
        assert_eq!(bytes, complete, "cut at {cut}");
    }
}

#[test]
fn records_out_of_order_are_refused() {
    let records = sample_log().records;
    let write_error = |order: &[usize]| {
        let picked: Vec<Record> = order.iter().map(|index| records[*index].clone()).collect();
        file(&picked).unwrap_err()
    };
    assert!(write_error(&[1]).contains("found an entry where the header was expected"));
    assert!(write_error(&[0, 0]).contains("found a header where an entry or the end was expected"));
    assert!(write_error(&[0, 1, 6]).contains("found an entry where a mail's evidence record was expected"));
    assert!(write_error(&[0, 6, 2]).contains("found a mail's evidence record where"));
    assert!(write_error(&[0, 1, 2]).contains("found the end where a mail's evidence record was expected"));
}

#[test]
fn an_oversized_record_is_refused_before_it_is_read() {
    let head = [0x5a, 0xff, 0xff, 0xff, 0xff];
    let error = Reader::new(Cursor::new(head)).next().unwrap_err();
    assert!(matches!(&error, Error::At { problem: Problem::TooLarge { .. }, .. }), "{error}");
    for head in
        [&[0x58, 23][..], &[0x59, 0, 255], &[0x5a, 0, 0, 255, 255], &[0x5b, 0, 0, 0, 0, 0, 1, 0, 0], &[0x5f]]
    {
        let error = Reader::new(Cursor::new(head)).next().unwrap_err().to_string();
        assert!(
            error.contains("does not use the shortest")
                || error.contains("missing")
                || error.contains("end at"),
            "{error}"
        );
    }
    let peak = fairpost_hostile::peak(|| {
        let _ = Reader::new(Cursor::new([0x5a, 0, 0x0f, 0xff, 0xff])).next();
    });
    assert!(peak < 64 * 1024, "{peak} bytes were allocated for a missing record");
}

#[test]
fn a_misplaced_record_is_refused_with_the_expected_kind() {
    let records = sample_log().records;
    let header_twice = [&records[..1], &records[..1]].concat();
    for (records, expected) in [
        (&records[1..], "found an entry where the header was expected"),
        (&header_twice[..], "found a header where an entry or the end was expected"),
        (&records[..2], "found the end where a mail's evidence record was expected"),
    ] {
        let error = file(records).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
