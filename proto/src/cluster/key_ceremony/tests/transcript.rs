//! Tests key ceremony transcripts: which messages of the log they retain, and what a reader can verify from them.

use super::*;
use crate::cluster::proposal_approval::{self, ApprovedProposal};

/// The transcript that a participant records for `log`.
fn transcript(approved: &ApprovedProposal, log: &[Vec<u8>]) -> Transcript {
    let mut ceremony = Ceremony::new(approved.proposal().clone());
    let mut transcript = Transcript::new(approved.clone());
    for message in log.iter().map(|message| parse(message)) {
        if ceremony.apply(&message).is_ok() {
            transcript.push(message);
        }
    }
    transcript
}

fn approved(harness: &Harness) -> ApprovedProposal {
    let mut approved = ApprovedProposal::new(harness.proposal.clone());
    approved.approve(&operator()).unwrap();
    approved
}

fn round_trip(transcript: &Transcript) -> Transcript {
    let bytes = transcript.to_bytes();
    let parsed = Transcript::parse(&bytes).unwrap();
    assert_eq!(parsed.to_bytes(), bytes);
    parsed
}

fn kinds(transcript: &Transcript) -> Vec<Kind> {
    transcript.messages().iter().map(Message::kind).collect()
}

#[test]
fn a_transcript_makes_the_genesis_that_the_log_made() {
    let harness = run_honest(4, 1, 3, FAULTY);
    let transcript = round_trip(&transcript(&approved(&harness), &harness.log));
    assert_eq!(transcript.proposal().proposal().digest(), harness.proposal.digest());
    let (ceremony, trust) = transcript.check().unwrap();
    let [replayed, original] = [&ceremony, &harness.ceremony].map(|ceremony| ceremony.outcome().unwrap());
    assert_eq!(replayed.genesis.bytes(), original.genesis.bytes());
    assert_eq!(replayed.token, original.token);
    assert_eq!(trust.cluster(), original.genesis.cluster());
}

#[test]
fn a_begin_discards_the_previous_attempts_messages() {
    let mut harness = run_until(6, 1, Step::Reporting);
    let first = harness.log.clone();
    harness.begin(vec![0, 1, 2, 3, 4]);
    harness.pending.clear();
    harness.run();
    let begins = [&first[0], &harness.log[first.len()]];

    let short = round_trip(&transcript(&approved(&harness), &harness.log));
    assert_eq!(kinds(&short)[..3], [Kind::Begin, Kind::Begin, Kind::Join]);
    assert_eq!(short.messages().iter().map(Message::kind).filter(|kind| *kind == Kind::Begin).count(), 2);
    assert_eq!(short.messages()[..2].iter().map(Message::bytes).collect::<Vec<_>>(), begins);
    assert!(first[1..].iter().all(|void| short.messages().iter().all(|message| message.bytes() != void)));

    let (ceremony, trust) = short.check().unwrap();
    let [replayed, original] = [&ceremony, &harness.ceremony].map(|ceremony| ceremony.outcome().unwrap());
    assert_eq!(replayed.genesis.bytes(), original.genesis.bytes());
    assert_eq!(replayed.token, original.token);
    assert_eq!(trust.cluster(), original.genesis.cluster());
    assert_eq!(ceremony.progress().attempt, 2);

    // A transcript must not contain messages of an abandoned attempt.
    let mut complete = short.clone();
    complete.messages.insert(1, parse(&first[1]));
    let error = Transcript::parse(&complete.to_bytes()).unwrap_err();
    assert!(matches!(error, TranscriptError::Void { place: 2 }), "{error}");
    // A transcript without the first begin message is valid too.
    let mut second = short;
    second.messages.remove(0);
    assert_eq!(second.check().unwrap().1.cluster(), trust.cluster());
}

#[test]
fn a_transcript_that_ends_too_early_shows_nothing() {
    let harness = run_honest(4, 1, 6, NO_FAULTS);
    let complete = transcript(&approved(&harness), &harness.log);
    for length in 0..complete.messages().len() {
        let mut truncated = complete.clone();
        truncated.messages.truncate(length);
        let truncated = round_trip(&truncated);
        assert!(matches!(truncated.check(), Err(TranscriptError::Unfinished)), "{length} messages");
        assert!(truncated.replay().is_ok());
    }
    // A fixed key without proofs is unfinished.
    let mut unproved = complete.clone();
    unproved.messages.retain(|message| message.kind() != Kind::Proof);
    assert!(unproved.replay().unwrap().outcome().is_some());
    assert!(matches!(unproved.check(), Err(TranscriptError::Unfinished)));
    complete.check().unwrap();
}

#[test]
fn a_transcript_of_a_proposal_that_was_not_approved_shows_nothing() {
    let harness = run_honest(4, 1, 6, NO_FAULTS);
    let unapproved = round_trip(&transcript(&ApprovedProposal::new(harness.proposal.clone()), &harness.log));
    for error in [unapproved.check().err(), unapproved.replay().err()] {
        let error = error.unwrap();
        let is_too_few = matches!(
            error,
            TranscriptError::Approval(proposal_approval::Error::TooFew { expected: 1, found: 0 })
        );
        assert!(is_too_few, "{error}");
    }
}

#[test]
fn a_reordered_transcript_is_refused_with_the_messages_index() {
    let harness = run_honest(4, 1, 6, NO_FAULTS);
    let complete = transcript(&approved(&harness), &harness.log);
    let kinds = kinds(&complete);
    let first = |kind| kinds.iter().position(|found| *found == kind).unwrap();
    // Swap the first message of each kind with the last one of the previous step.
    for (kind, step) in [
        (Kind::Dealing, Step::Joining),
        (Kind::Report, Step::Dealing),
        (Kind::Qualified, Step::Reporting),
        (Kind::Proof, Step::Signing),
    ] {
        let index = first(kind);
        let mut other = complete.clone();
        other.messages.swap(index - 1, index);
        match other.check().err().unwrap() {
            TranscriptError::Refused {
                place: found,
                source: MessageRejection::Early { step: found_step, .. },
            } => {
                assert_eq!((found, found_step), (index - 1, step));
            }
            error => panic!("{kind}: {error}"),
        }
    }
    // Reordered dealings have another digest, so the reports are for another log and do not count.
    let index = first(Kind::Dealing);
    let mut other = complete.clone();
    other.messages.swap(index, index + 1);
    let error = other.check().err().unwrap();
    let is_early = matches!(
        error,
        TranscriptError::Refused { place: index, source: MessageRejection::Early { step: Step::Reporting, .. } }
            if index == first(Kind::Qualified)
    );
    assert!(is_early, "{error}");
    // A message that is there twice, and one of another ceremony.
    let mut twice = complete.clone();
    twice.messages.insert(2, twice.messages[1].clone());
    let error = twice.check().err().unwrap();
    assert!(
        matches!(error, TranscriptError::Refused { place: 2, source: MessageRejection::Repeated { .. } }),
        "{error}"
    );
    let mut foreign = complete;
    foreign.messages[1] = parse(&run_honest(6, 1, 6, NO_FAULTS).log[1]);
    let error = foreign.check().err().unwrap();
    assert!(
        matches!(error, TranscriptError::Refused { place: 1, source: MessageRejection::Proposal { .. } }),
        "{error}"
    );
}

#[test]
fn a_transcript_that_is_too_large_is_not_read() {
    let max_bytes = Transcript::MAX_BYTES;
    let error = Transcript::parse(&vec![0xa3; max_bytes + 1]).unwrap_err();
    assert!(matches!(error, TranscriptError::TooLarge { found } if found == max_bytes + 1));
    assert!(matches!(Transcript::parse(&vec![0xa3; max_bytes]), Err(TranscriptError::Cbor(_))));
}
