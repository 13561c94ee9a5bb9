//! Tests of the outcome, differences and explanation that given server responses produce.

use fairpost_api::v1::{ExchangeDetails, ExchangeRound, ExchangeStage};
use fairpost_fixtures::cluster::trust;
use fairpost_proto::ids::ExchangeId;

use super::super::show_table;
use super::*;

fn names(numbers: &[u8]) -> Vec<String> {
    numbers.iter().map(|number| format!("n{number}")).collect()
}

/// A server's details of a mail that is released as leaf 7, with the votes of n1 to n3.
fn certified() -> ExchangeDetails {
    let round = ExchangeRound {
        round: 1,
        verdict: 1,
        index: 7,
        leaf: vec![1; 32],
        sequence: 3,
        voters: names(&[1, 2, 3]),
        missing: names(&[4]),
        certified: true,
        ..ExchangeRound::default()
    };
    let stage = ExchangeStage::Certified.into();
    ExchangeDetails { stage, rounds: vec![round], ..ExchangeDetails::default() }
}

fn unknown() -> ExchangeDetails {
    ExchangeDetails { stage: ExchangeStage::Unknown.into(), ..ExchangeDetails::default() }
}

/// `None` stands for an unreachable server.
fn report_for(answers: [Option<ExchangeDetails>; 4]) -> MailStatusReport {
    let responses = answers.into_iter().zip(1..).map(|(answer, number)| {
        (format!("n{number}"), answer.ok_or_else(|| "connection refused".to_owned()))
    });
    MailStatusReport::new(trust("test").view(), &ExchangeId::new([7; 32]), &responses.collect::<Vec<_>>())
}

#[test]
fn nodes_that_agree_are_fine_though_one_alone_has_the_token() {
    let token = ExchangeDetails { stage: ExchangeStage::Decided.into(), token_verdict: 1, ..certified() };
    let report = report_for([Some(token), Some(certified()), Some(certified()), Some(certified())]);
    assert_eq!((report.outcome(), report.outcome().exit_code()), (LookupResult::Found, 0));
    assert_eq!((report.verdict, report.decided, report.why_undecided), (Some("released"), true, None));
}

#[test]
fn a_silent_node_and_one_that_differs_are_pointed_out() {
    let report = report_for([Some(certified()), Some(certified()), Some(certified()), None]);
    assert_eq!((report.outcome().exit_code(), report.differences.len()), (2, 0));
    assert!(show_table(&report).contains("n4 does not answer: connection refused"));

    let mut other = certified();
    (other.rounds[0].verdict, other.rounds[0].leaf) = (3, vec![2; 32]);
    let report = report_for([Some(certified()), Some(other), Some(certified()), Some(certified())]);
    assert_eq!((report.outcome().exit_code(), report.verdict), (2, None));
    assert_eq!(
        report.differences,
        ["n1 has the verdict released as log record 7, but n2 has refused as record 7"]
    );

    let report = report_for([Some(certified()), Some(unknown()), Some(certified()), Some(certified())]);
    assert_eq!(report.differences, ["n1, n3, n4 have a verdict for this mail, but there is none on n2"]);
    assert!(show_table(&report).contains("DIFFERS"));
}

#[test]
fn an_unknown_exchange_and_unreachable_nodes_are_told_apart() {
    let report = report_for([Some(unknown()), None, Some(unknown()), Some(unknown())]);
    assert_eq!((report.outcome(), report.outcome().exit_code()), (LookupResult::NotFound, 1));
    let text = show_table(&report);
    assert!(text.contains("3 of 4 servers answered, and none has this exchange"), "{text}");
    assert_eq!(report_for([None, None, None, None]).outcome().exit_code(), 75);
}

#[test]
fn the_undecided_reason_names_voters_and_missing_votes() {
    let mut split = certified();
    let round = &mut split.rounds[0];
    (round.voters, round.abstained, round.missing, round.certified) =
        (names(&[1]), names(&[3]), names(&[2, 4]), false);
    let mut second = split.clone();
    second.rounds[0].voters = names(&[1, 2]);
    second.rounds[0].missing = names(&[4]);
    second.promised_round = 2;
    let reason = report_for([Some(split), Some(second), None, None]).why_undecided.unwrap();
    assert_eq!(
        reason,
        "round 1 has 2 of 3 votes: n1, n2 voted for it, n3 for something else, the votes of n4 are missing; \
         n2 has promised not to vote on this mail in rounds before 2"
    );
    let reason = report_for([Some(certified()), None, None, None]).why_undecided.unwrap();
    assert!(reason.starts_with("a quorum has voted for the verdict"), "{reason}");
    let seen = ExchangeDetails { stage: ExchangeStage::Seen.into(), ..unknown() };
    let reason = report_for([Some(seen), Some(unknown()), None, None]).why_undecided.unwrap();
    assert_eq!(
        reason,
        "n1 saw the recipient's signed receipt, but no entry of the replicated log records it"
    );
}

#[test]
fn control_characters_from_a_node_are_replaced() {
    let mut malicious = certified();
    malicious.rounds[0].voters = vec!["\x1b[2J".into()];
    malicious.sender = "\x07".into();
    malicious.protocol = "\x1b]0;x".into();
    let text = show_table(&report_for([Some(malicious), None, None, None]));
    assert!(!text.contains(|char: char| char.is_control() && char != '\n'), "{text:?}");
}

#[test]
fn epochs_that_nobody_could_search_are_named() {
    let report_of = |answers: [ExchangeDetails; 2]| {
        let responses: Vec<_> = names(&[1, 2]).into_iter().zip(answers.map(Ok)).collect();
        MailStatusReport::new(trust("test").view(), &ExchangeId::new([7; 32]), &responses)
    };
    let lacking =
        |epochs: &[u32]| ExchangeDetails { missing_epochs: epochs.to_vec(), ..ExchangeDetails::default() };
    let report = report_of([lacking(&[0, 1]), lacking(&[1])]);
    assert_eq!((report.outcome(), &report.missing_epochs[..]), (LookupResult::NotSearched, &[1][..]));
    let text = show_table(&report);
    assert!(
        text.contains("epoch 1 could not be searched") && !text.contains("none has this exchange"),
        "{text}"
    );
    assert_eq!(report_of([lacking(&[0]), lacking(&[1])]).outcome(), LookupResult::NotFound);

    // A server that lacks the mail's epoch contradicts nobody, unlike one that has the epoch but not the mail.
    let found = ExchangeDetails { epoch: Some(0), ..certified() };
    assert_eq!(report_of([found.clone(), lacking(&[0])]).outcome(), LookupResult::Found);
    assert_eq!(report_of([found, lacking(&[1])]).outcome(), LookupResult::Partly);
}
