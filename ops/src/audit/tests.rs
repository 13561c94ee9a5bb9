//! Tests of the audit's result for logs that agree, diverge or cover different ranges.

use std::fs;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use ed25519_dalek::SigningKey;
use fairpost_fixtures::cluster::{dealt, token_of, trust};
use fairpost_fixtures::people::signing_key;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log::{Entry, Header, VerdictEvidence, VerdictRecord, VoteRecord, Writer};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ClusterId, Digest, ExchangeId, Timestamp, Verdict};
use fairpost_proto::merkle::{self, MerkleFrontier};
use fairpost_proto::threshold_signing::{KeyShare, Message, Token};
use fairpost_proto::vote::Vote;

use super::*;

/// A branch of the log, and the log sizes at which its file begins and ends.
type LogSpan = (u8, u8, u8);

/// The expiry of mail `index`, which differs between branches.
fn leaf(branch: u8, index: u8) -> Leaf {
    Leaf {
        exchange: ExchangeId::new([index; 32]),
        round: VotingRound::FIRST,
        verdict: Verdict::Expired,
        time: Timestamp::from_seconds(u64::from(index)).unwrap(),
        nro: Digest::of(&[branch]),
        evidence: None,
    }
}

/// An entry that adds these leaves to the log.
fn entry(log: &mut MerkleFrontier, sequence: u64, leaves: Vec<Leaf>) -> Entry {
    leaves.iter().for_each(|leaf| drop(log.push(leaf.hash())));
    let time = leaves.first().map_or(Timestamp::EPOCH, |leaf| leaf.time);
    Entry { sequence, time, log_size: log.size(), log_root: log.root(), leaves, votes: vec![] }
}

/// Encodes a file that continues `log` with these entries, without tokens.
fn encode_log(trust: &Trust, log: MerkleFrontier, entries: &[Entry]) -> Vec<u8> {
    encode_log_with_tokens(trust, log, entries, |_| None)
}

/// The parties' evidence is erased, at the end of its retention period.
fn encode_log_with_tokens(
    trust: &Trust,
    log: MerkleFrontier,
    entries: &[Entry],
    token: impl Fn(&Leaf) -> Option<Token>,
) -> Vec<u8> {
    let (until, size) =
        entries.last().map_or((log.size(), log.size()), |last| (last.sequence, last.log_size));
    let header = Header {
        cluster: trust.cluster(),
        epoch: 0,
        view: trust.view().digest(),
        node: "n1".into(),
        sequence: log.size(),
        log,
        until,
        size,
    };
    let mut writer = Writer::new(Vec::new());
    writer.put(&header.to_bytes()).unwrap();
    for entry in entries {
        writer.put(&entry.to_bytes()).unwrap();
        for (leaf, index) in entry.leaves.iter().zip(entry.first()..) {
            let dropped = Some(leaf.time.plus(trust.view().parameters().retention));
            let (nro, evidence, token, acknowledgements) = (None, None, token(leaf), vec![]);
            let verdict_evidence = VerdictEvidence { index, nro, evidence, dropped, token, acknowledgements };
            writer.put(&verdict_evidence.to_bytes()).unwrap();
        }
    }
    writer.finish().unwrap()
}

/// Encodes a file with one entry for each leaf.
fn log_file(trust: &Trust, (branch, from, until): LogSpan) -> Vec<u8> {
    let mut log = MerkleFrontier::new();
    (0..from).for_each(|index| drop(log.push(leaf(branch, index).hash())));
    let start_log = log.clone();
    let add = |index: u8| entry(&mut log, u64::from(index) + 1, vec![leaf(branch, index)]);
    let entries: Vec<Entry> = (from..until).map(add).collect();
    encode_log(trust, start_log, &entries)
}

fn audit_spans(trust: &Trust, spans: &[LogSpan]) -> Report {
    audit_files(trust, spans.iter().map(|span| log_file(trust, *span)))
}

fn audit_files(trust: &Trust, files: impl IntoIterator<Item = Vec<u8>>) -> Report {
    let folder = tempfile::tempdir().unwrap();
    let mut sources = Vec::new();
    for file in files {
        let name = sources.len().to_string();
        let path = folder.path().join(&name);
        fs::write(&path, file).unwrap();
        sources.push(AuditInput { name, path, node: None });
    }
    audit(trust, &sources, &|_| {}).unwrap()
}

/// A vote for all of the entry's leaves.
fn vote(trust: &Trust, entry: &Entry) -> Vote {
    let hashes: Vec<Digest> = entry.leaves.iter().map(Leaf::hash).collect();
    Vote {
        cluster: trust.cluster(),
        epoch: 0,
        sequence: entry.sequence,
        log_size: entry.log_size,
        log_root: entry.log_root,
        ballot: merkle::root(&hashes),
        number: entry.sequence,
    }
}

/// A copy of the entry with only this vote, for all leaves, in n1's name but signed with `key`.
fn with_vote(entry: &Entry, vote: Vote, key: &SigningKey) -> Entry {
    let mut leaves = vec![0_u8; entry.leaves.len().div_ceil(8)];
    (0..entry.leaves.len()).for_each(|index| leaves[index / 8] |= 1 << (index % 8));
    let vote = Signed::sign(vote, key_id(&signing_key(1).verifying_key()), key);
    Entry { votes: vec![VoteRecord { vote, leaves }], ..entry.clone() }
}

fn verdict_token(trust: &Trust, shares: &[KeyShare], leaf: &Leaf) -> Token {
    let Leaf { verdict, exchange, .. } = *leaf;
    token_of(shares, &Message::Verdict { cluster: trust.cluster(), verdict, exchange })
}

/// Each convicted member's name, with the kind of its misbehaviour.
fn convictions(report: &Report) -> Vec<(&str, &str)> {
    let all = report.convicted.iter();
    let mut found: Vec<_> = all.map(|it| (it.culprit.split(' ').next().unwrap(), it.kind)).collect();
    found.sort_unstable();
    found
}

#[test]
fn a_log_that_starts_later_is_compared_by_its_starting_root() {
    let trust = trust("post");
    let cases: [(&[LogSpan], AuditResult); 8] = [
        (&[(0, 0, 3), (0, 0, 2)], AuditResult::Clean),
        (&[(0, 0, 2), (0, 2, 2)], AuditResult::Clean),
        (&[(0, 0, 2), (0, 2, 4)], AuditResult::Clean),
        (&[(0, 2, 2), (0, 2, 4)], AuditResult::Clean),
        // These two do not overlap, unless a third log connects them.
        (&[(0, 0, 2), (0, 3, 4)], AuditResult::Incomplete),
        (&[(0, 0, 2), (0, 3, 4), (0, 1, 4)], AuditResult::Clean),
        // Only the starting root can be compared, and it differs.
        (&[(0, 0, 2), (1, 2, 2)], AuditResult::Invalid),
        (&[(0, 2, 2), (1, 2, 2)], AuditResult::Invalid),
    ];
    for (spans, expected) in cases {
        let report = audit_spans(&trust, spans);
        assert_eq!(report.state, expected, "{spans:?}: {}", table(&report));
    }
    let report = audit_spans(&trust, &[(0, 0, 2), (0, 3, 4)]);
    assert_eq!(report.newest.logs.iter().map(|log| log.apart).collect::<Vec<_>>(), [false, true]);
}

#[test]
fn unsigned_leaves_are_not_reported_as_valid() {
    let report = audit_spans(&trust("post"), &[(0, 0, 2), (0, 0, 2)]);
    assert_eq!(report.state, AuditResult::Clean);
    let texts = [table(&report), crate::evidence::table(&report.newest.logs[0].verification)];
    for text in texts {
        assert!(text.contains("no signature covers") && text.contains(" 2 log records"), "{text}");
        assert!(!text.contains("the log is valid") && !text.contains("all logs are valid"), "{text}");
    }
}

#[test]
fn a_file_that_cannot_be_read_is_no_finding() {
    let trust = trust("post");
    // A directory can be opened, but not read.
    for path in ["/nowhere/n1.evidence", "/"] {
        let source = AuditInput { name: path.into(), path: path.into(), node: None };
        assert!(audit(&trust, &[source], &|_| {}).is_err(), "{path}");
    }
}

#[test]
fn adding_a_log_never_removes_a_conviction() {
    let (trust, key) = (trust("post"), signing_key(1));
    // n1 has voted for two branches, in two logs.
    let [one, other, third] =
        [0, 1, 2].map(|branch| entry(&mut MerkleFrontier::new(), 1, vec![leaf(branch, 0)]));
    let logs = [&one, &other].map(|entry| with_vote(entry, vote(&trust, entry), &key));
    let genuine_vote = vote(&trust, &one);
    // More votes than the audit remembers, for invented log sizes, all before the first entry.
    let flood = (0..9000).map(|number| {
        let vote = Vote { log_size: u64::MAX - number, sequence: 0, ..genuine_vote };
        with_vote(&entry(&mut MerkleFrontier::new(), 0, vec![]), vote, &key)
    });
    let rival = Vote { log_root: Digest::of(b"elsewhere"), ..genuine_vote };
    let extra_logs: [(&str, Vec<Entry>); 6] = [
        ("nothing", vec![]),
        ("a vote that nobody signed", vec![with_vote(&one, rival, &signing_key(9))]),
        (
            "a vote in another cluster",
            vec![with_vote(&one, Vote { cluster: ClusterId::new([9; 32]), ..rival }, &key)],
        ),
        ("a vote in no epoch", vec![with_vote(&one, Vote { epoch: 9, ..rival }, &key)]),
        ("its vote beside another leaf", vec![with_vote(&third, genuine_vote, &key)]),
        ("a flood of votes", flood.chain([one.clone()]).collect()),
    ];
    for (case, entries) in extra_logs {
        let files = [entries.as_slice(), &logs[..1], &logs[1..]];
        let report =
            audit_files(&trust, files.map(|entries| encode_log(&trust, MerkleFrontier::new(), entries)));
        assert_eq!(convictions(&report), [("n1", "leaves"), ("n1", "roots")], "{case}: {}", table(&report));
    }
}

#[test]
fn forged_tokens_do_not_hide_two_valid_conflicting_ones() {
    let (trust, shares) = dealt("post", |_| {});
    let leaf_with = |index: u8, verdict: Verdict| {
        let evidence = (verdict != Verdict::Expired).then(|| Digest::of(b"evidence"));
        Leaf { verdict, evidence, ..leaf(0, index) }
    };
    let log = |leaves: Vec<Leaf>, token: &dyn Fn(&Leaf) -> Token| {
        let entry = entry(&mut MerkleFrontier::new(), 1, leaves);
        encode_log_with_tokens(&trust, MerkleFrontier::new(), &[entry], |leaf| Some(token(leaf)))
    };
    let verdicts = [Verdict::Expired, Verdict::Refused];
    // A log with both verdicts for 30 mails, whose tokens sign another message. Only the last mail has two valid
    // tokens.
    let wrong_token = token_of(&shares, &trust.view().message());
    let both = (0..30).flat_map(|index| verdicts.map(|verdict| leaf_with(index, verdict)));
    let forged_log = log(both.collect(), &|_| wrong_token);
    let token_for = |leaf: &Leaf| verdict_token(&trust, &shares, leaf);
    let [one, two] = verdicts.map(|verdict| log(vec![leaf_with(29, verdict)], &token_for));
    let report = audit_files(&trust, [forged_log, one, two]);
    let kinds: Vec<&str> = report.convicted.iter().map(|it| it.kind).collect();
    assert_eq!(kinds, ["tokens"], "{}", table(&report));
}

#[test]
fn two_tokens_are_found_across_kinds_of_files() {
    let ((trust, shares), folder) = (dealt("post", |_| {}), tempfile::tempdir().unwrap());
    let token_for = |leaf: &Leaf| verdict_token(&trust, &shares, leaf);
    let entries = [entry(&mut MerkleFrontier::new(), 1, vec![leaf(0, 7)])];
    let log = encode_log_with_tokens(&trust, MerkleFrontier::new(), &entries, |leaf| Some(token_for(leaf)));
    let leaf = Leaf { verdict: Verdict::Refused, evidence: Some(Digest::of(b"refusal")), ..leaf(0, 7) };
    let (dropped, token) =
        (Some(leaf.time.plus(trust.view().parameters().retention)), token_for(&leaf).to_bytes());
    let header =
        mail_outcomes_file::FileHeader { cluster: trust.cluster(), epoch: 0, records_replace_log: false };
    let mut writer = mail_outcomes_file::Writer::new(Vec::new(), header).unwrap();
    let record =
        VerdictRecord { epoch: 0, leaf, nro: None, evidence: None, dropped, certificate: None, token };
    writer.write_record(&record).unwrap();
    let sources = [("n1.evidence", log), ("n2.verdicts", writer.finish().unwrap())].map(|(name, bytes)| {
        let path = folder.path().join(name);
        fs::write(&path, bytes).unwrap();
        AuditInput { name: name.into(), path, node: None }
    });
    let report = audit(&trust, &sources, &|_| {}).unwrap();
    let kinds: Vec<&str> = report.convicted.iter().map(|it| it.kind).collect();
    assert_eq!((report.state, kinds), (AuditResult::Invalid, vec!["tokens"]), "{}", table(&report));
}

#[test]
fn many_leaves_for_one_exchange_do_not_stall_the_audit() {
    let trust = trust("post");
    let mut log = MerkleFrontier::new();
    let entries = (1..=10_u64).map(|sequence| {
        let time = |index: u64| Timestamp::from_millis(sequence * 1000 + index).unwrap();
        let leaves = (0..1000).map(|index| Leaf { time: time(index), ..leaf(0, 7) }).collect();
        let entry = entry(&mut log, sequence, leaves);
        with_vote(&entry, vote(&trust, &entry), &signing_key(1))
    });
    let entries: Vec<Entry> = entries.collect();
    let files = [encode_log(&trust, MerkleFrontier::new(), &entries), log_file(&trust, (0, 0, 10))];
    // The audit takes about a second; comparing all pairs of leaves would take hours.
    let (sender, report) = mpsc::channel();
    thread::spawn(move || sender.send(audit_files(&trust, files)));
    let report = report.recv_timeout(Duration::from_secs(120)).expect("the audit ends within 120 s");
    assert_eq!(convictions(&report), [("n1", "leaves")]);
}
