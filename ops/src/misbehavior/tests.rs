//! Tests of the reports that given server responses produce.

use fairpost_api::v1::{Blame as BlameMessage, BlameKind, Clearing as ClearingMessage};
use fairpost_fixtures::cluster::trust;
use fairpost_fixtures::people::signing_key;
use fairpost_proto::cert_chain;
use fairpost_proto::cose::Signed;
use fairpost_proto::misconduct::Equivocation;
use fairpost_proto::vote::Vote;

use super::*;

fn equivocation_proof(trust: &Trust, number: u8) -> Vec<u8> {
    let vote = |root: &[u8]| {
        let vote = Vote {
            cluster: trust.cluster(),
            epoch: 0,
            sequence: 7,
            log_size: 9,
            log_root: Digest::of(root),
            ballot: Digest::of(b"ballot"),
            number: 1,
        };
        Signed::sign(vote, cert_chain::key_id(&signing_key(number).verifying_key()), &signing_key(number))
    };
    Misconduct::new(trust.clone(), Equivocation::Roots(Box::new([vote(b"one"), vote(b"two")]))).to_bytes()
}

fn blame(member: &str, kind: BlameKind, evidence: &[u8]) -> BlameMessage {
    BlameMessage {
        member: member.into(),
        identity: vec![3; 32],
        kind: kind.into(),
        first_millis: 1_800_000_000_000,
        last_millis: 1_800_000_001_000,
        count: 2,
        subject: "exchange 07\u{1b}[2J".into(),
        transferable: kind == BlameKind::Roots,
        evidence: evidence.to_vec(),
    }
}

fn responses(blames: Vec<BlameMessage>) -> Vec<MemberResponse<Blames>> {
    let clearing = ClearingMessage {
        member: "n2".into(),
        time_millis: 1_800_000_000_000,
        by: vec![0xab; 32],
        records: 1,
        ..ClearingMessage::default()
    };
    vec![
        ("n1".into(), Ok(Blames { blames, cleared: vec![clearing] })),
        ("n2".into(), Err("connection refused".into())),
    ]
}

#[test]
fn only_a_proof_that_convicts_the_member_is_given_out() {
    let trust = trust("test");
    let (against_n3, against_n2) = (equivocation_proof(&trust, 3), equivocation_proof(&trust, 2));
    let find = |blames| proof_against(&trust, "n3", &responses(blames)).map(|(bytes, _)| bytes);
    let roots = |evidence: &[u8]| blame("n3", BlameKind::Roots, evidence);
    assert_eq!(find(vec![roots(&against_n3)]), Some(against_n3.clone()));
    assert_eq!(
        find(vec![roots(b"nonsense"), roots(&against_n2), roots(&against_n3)]),
        Some(against_n3.clone())
    );
    assert_eq!(find(vec![roots(&against_n2)]), None, "the proof convicts n2");
    assert_eq!(find(vec![blame("n3", BlameKind::Share, &against_n3)]), None);
    let foreign_proof = equivocation_proof(&self::trust("another"), 3);
    assert_eq!(find(vec![roots(&foreign_proof)]), None, "the proof is from another cluster");
}

#[test]
fn a_response_is_trimmed_to_an_honest_nodes_records() {
    let trust = trust("test");
    let valid_proof = equivocation_proof(&trust, 3);
    let forged = |number: u32| blame("n3", BlameKind::Roots, &number.to_be_bytes());
    let stranger = |number: u32| BlameMessage { member: number.to_string(), ..forged(number) };
    let clearing = |number: u32| ClearingMessage { member: number.to_string(), ..ClearingMessage::default() };
    let flood = Blames {
        blames: (0..10_000).map(forged).chain((0..10_000).map(stranger)).collect(),
        cleared: (0..10_000).map(clearing).collect(),
    };
    let trimmed = trim_response(flood);
    assert_eq!(trimmed.blames.iter().filter(|blame| blame.member == "n3").count(), 1);
    assert_eq!((trimmed.blames.len(), trimmed.cleared.len()), (MAX_RECORDS_PER_NODE, MAX_RECORDS_PER_NODE));
    let kinds = [BlameKind::Roots, BlameKind::Share];
    let honest = Blames { blames: kinds.map(|kind| blame("n3", kind, &valid_proof)).into(), cleared: vec![] };
    assert_eq!(trim_response(honest.clone()), honest);
    let responses = [("n1".to_owned(), Ok(trimmed)), ("n2".to_owned(), Ok(honest))];
    assert_eq!(proof_against(&trust, "n3", &responses).map(|(bytes, _)| bytes), Some(valid_proof));
}

#[test]
fn accusations_are_attributed_and_sanitized() {
    let trust = trust("test");
    let report = Report::new(
        trust.view(),
        &responses(vec![blame("n3", BlameKind::Share, b""), blame("", BlameKind::Roots, b"")]),
    );
    let json = serde_json::to_value(&report).unwrap();
    assert_eq!(json["version"], 1);
    assert_eq!(json["blames"][0]["node"], "n1");
    assert_eq!(json["blames"][0]["member"], "n3");
    assert_eq!(json["blames"][0]["kind"], "share");
    assert_eq!(json["blames"][0]["proof"], false);
    assert_eq!(json["blames"][0]["first"], "2027-01-15T08:00:00Z");
    assert_eq!(json["blames"][1]["member"], "03".repeat(32));
    assert_eq!(json["blames"][1]["proof"], true);
    assert_eq!(json["cleared"][0]["by"], "ab".repeat(32));
    assert_eq!(json["unreached"][0]["node"], "n2");
    let text = table(&report);
    assert!(!text.contains('\u{1b}') && text.contains("n2 does not answer: connection refused"), "{text}");
    assert!(table(&Report::new(trust.view(), &responses(vec![]))).starts_with("no member is blamed\n"));
}

#[test]
fn refusals_of_all_nodes_come_the_newest_first() {
    let refusal = |last_millis| RefusalMessage {
        asked: "share".into(),
        exchange: vec![7; 32],
        round: 1,
        reason: "not_certified".into(),
        message: "no certificate".into(),
        first_millis: 1_800_000_000_000,
        last_millis,
        count: 3,
    };
    let responses = vec![
        ("n1".into(), Ok(vec![refusal(1_800_000_002_000), refusal(1_800_000_000_000)])),
        ("n2".into(), Ok(vec![refusal(1_800_000_001_000)])),
    ];
    let report = SigningRefusalReport::new(trust("test").view(), &responses);
    let nodes: Vec<&str> = report.refusals.iter().map(|refusal| refusal.node.as_str()).collect();
    assert_eq!(nodes, ["n1", "n2", "n1"]);
    assert!(refusals_table(&report).lines().nth(1).unwrap().contains("no certificate"));
}

#[test]
fn clearing_reports_each_nodes_result() {
    let responses = vec![("n1".into(), Ok(2)), ("n2".into(), Ok(0)), ("n3".into(), Err("gone".into()))];
    let text = cleared("n4", &responses);
    assert_eq!(text.lines().count(), 3);
    assert!(
        text.contains("n1: cleared 2 kinds of recorded misbehaviour (blame) against n4")
            && text.contains("n3: failed to clear the recorded misbehaviour: gone"),
        "{text}"
    );
}
