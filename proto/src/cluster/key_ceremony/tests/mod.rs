//! Tests the key ceremony (DKG) with honest members, reordered messages and crashes, and which messages it rejects.
//! `dealings` tests the handling of dealings, `rogues` Byzantine members, and `resharing` the resharing of an existing
//! key.

mod dealings;
mod harness;
mod resharing;
mod rogues;
mod transcript;

use harness::{FAULTY, Harness, NO_FAULTS, draft, identity, operator, parse, proposal, replay, sign};
use rand::SeedableRng as _;
use rand_chacha::ChaCha20Rng;
use rogues::Rogue;

use super::message::{digest_of_dealings, digest_of_set};
use super::*;
use crate::crypto::threshold_signing::Polynomial;
use crate::encoding::ids::Digest;

/// Runs a ceremony of honest members to completion.
fn run_honest(n: u16, f: usize, seed: u64, fault_rates: harness::FaultRates) -> Harness {
    let mut harness = Harness::new(n, f, seed, fault_rates);
    harness.run_with_all_members();
    harness
}

#[test]
fn honest_members_make_a_key_in_any_order() {
    for (n, f) in [(1, 0), (2, 0), (3, 0), (4, 1), (5, 1), (6, 1), (7, 2), (10, 3)] {
        for seed in 0..2 {
            let harness = run_honest(n, f, seed, NO_FAULTS);
            assert!(harness.check_outcome(), "n = {n}: {:?}", harness.ceremony.progress());
            let progress = harness.ceremony.progress();
            assert!(progress.misdeeds.is_empty() && progress.complaints.is_empty());
            assert_eq!((progress.step, progress.missing, progress.dead), (Step::Done, 0, None));
            assert!(harness.members().all(|member| harness.share(member).is_some()));
        }
    }
}

#[test]
fn members_may_crash_at_every_step() {
    for (n, f) in [(4, 1), (6, 1), (7, 2)] {
        for seed in 0..4 {
            // The harness asserts that no member equivocates after a crash.
            assert!(run_honest(n, f, seed, FAULTY).check_outcome(), "n = {n}, seed {seed}");
        }
    }
}

#[test]
fn even_where_nobody_is_compromised_no_dealer_knows_the_key() {
    for n in [2, 3] {
        let harness = run_honest(n, 0, 1, NO_FAULTS);
        assert!(harness.attempt().qualified_dealings().count() >= 2);
    }
    // One dealing alone makes no key.
    let mut harness = run_until(2, 0, Step::Reporting);
    for (member, complaints) in [(0, vec![0]), (1, vec![])] {
        harness.deliver_report(member, complaints);
    }
    assert!(harness.attempt().qualified_set.is_none());
    assert_eq!(harness.ceremony.progress().dead, Some(AttemptFailure::Dealings { needed: 2, left: 1 }));
}

#[test]
fn replaying_the_log_gives_the_same_state() {
    let harness = run_honest(4, 1, 3, FAULTY);
    let replayed = replay(&harness.proposal, &harness.log);
    let [one, other] = [&harness.ceremony, &replayed].map(|ceremony| ceremony.outcome().unwrap());
    assert_eq!(one.genesis.bytes(), other.genesis.bytes());
    assert_eq!(one.token.unwrap().to_bytes(), other.token.unwrap().to_bytes());
    // Stored secrets round-trip.
    let secrets = harness.secrets(3).unwrap();
    assert_eq!(*secrets.to_bytes(), harness.disks[&3]);
    // The key share is their last 32 bytes, and an invalid one is rejected.
    let mut damaged = harness.disks[&3].clone();
    let end = damaged.len() - 32;
    damaged[end..].fill(0xff);
    assert!(matches!(MemberSecrets::parse(&damaged), Err(Error::Share(_))));
}

/// A ceremony's progress and outcome, and each member's next actions, as text.
fn observable_state(harness: &Harness, ceremony: &Ceremony) -> String {
    let mut state = format!("{:?} {:?}", ceremony.progress(), ceremony.outcome());
    for member in harness.members() {
        let secrets = harness.secrets(member);
        let mut rng = ChaCha20Rng::seed_from_u64(1);
        for action in ceremony.next(&identity(member), secrets.as_ref(), &mut rng).into_iter().flatten() {
            state += &match action {
                Action::Keep(secrets) => hex::encode(&*secrets.to_bytes()),
                Action::Send(message) => hex::encode(message),
                Action::Erase => "erase".to_owned(),
            };
        }
    }
    state
}

#[test]
fn refused_messages_change_nothing() {
    let mut harness = run_honest(4, 1, 8, NO_FAULTS);
    let log = core::mem::take(&mut harness.log);
    let foreign = run_honest(4, 1, 9, NO_FAULTS).log;
    // Before each message, try all earlier ones and those of another ceremony.
    let mut ceremony = Ceremony::new(harness.proposal.clone());
    let mut refused = 0;
    for (index, message) in log.iter().enumerate() {
        let before = if index % 5 == 0 { Some(observable_state(&harness, &ceremony)) } else { None };
        for wrong in log[..index].iter().chain(&foreign) {
            let mut copy = ceremony.clone();
            if copy.apply(&parse(wrong)).is_err() {
                refused += 1;
                if let Some(before) = before.as_ref().filter(|_| refused % 20 == 0) {
                    assert_eq!(*before, observable_state(&harness, &copy));
                }
            }
        }
        let _ = ceremony.apply(&parse(message));
    }
    assert!(refused > 300, "{refused}");
}

#[test]
fn a_message_with_another_context_is_refused_with_both_values() {
    let mut harness = Harness::new(6, 1, 1, NO_FAULTS);
    harness.run_with_all_members();
    let old = harness.log.clone();

    // Another proposal, of the same members.
    let other = Proposal::new("other", draft(6, 1)).unwrap();
    let mut ceremony = Ceremony::new(other.clone());
    ceremony.apply(&parse(&sign(ceremony.begin((0..6).collect()), &operator()))).unwrap();
    for message in &old {
        let rejection = ceremony.apply(&parse(message)).unwrap_err();
        let values = (other.digest(), harness.proposal.digest());
        assert!(
            matches!(rejection, MessageRejection::Proposal { expected, found } if (expected, found) == values)
        );
    }

    // A later attempt, and one with the same number but other participants.
    for (attempts, participants) in [(2, 0..6), (1, 0..5)] {
        let mut ceremony = Ceremony::new(harness.proposal.clone());
        for _ in 0..attempts {
            let begin = ceremony.begin(participants.clone().collect());
            ceremony.apply(&parse(&sign(begin, &operator()))).unwrap();
        }
        for message in &old[1..] {
            let rejection = ceremony.apply(&parse(message)).unwrap_err();
            match attempts {
                2 => assert!(
                    matches!(rejection, MessageRejection::Attempt { expected: 2, found: 1 }),
                    "{rejection}"
                ),
                _ => assert!(
                    matches!(rejection, MessageRejection::Begun { expected, found } if expected != found)
                ),
            }
        }
    }

    // Before the first begin message, and after the end.
    let mut ceremony = Ceremony::new(harness.proposal.clone());
    let rejection = ceremony.apply(&parse(&old[1])).unwrap_err();
    assert!(matches!(rejection, MessageRejection::Attempt { expected: 0, found: 1 }));
    let begin = sign(harness.ceremony.begin((0..6).collect()), &operator());
    assert!(matches!(harness.deliver(begin), Err(MessageRejection::Finished { attempt: 1 })));
}

#[test]
fn only_operators_let_attempts_begin_and_with_enough_members() {
    let mut ceremony = Ceremony::new(proposal(6, 1));
    let mut begin = |begin: BeginAttempt, key| ceremony.apply(&parse(&sign(begin, &key)));
    let good = Ceremony::new(proposal(6, 1)).begin(vec![4, 3, 2, 1, 0, 4]);
    assert_eq!(good.participants, [0, 1, 2, 3, 4]);
    let with_members = |participants: Vec<u16>| BeginAttempt { participants, ..good.clone() };
    let rejection = begin(good.clone(), identity(0)).unwrap_err();
    assert!(matches!(rejection, MessageRejection::NoOperator { operators: 1, .. }), "{rejection}");
    let rejection = begin(with_members(vec![0, 1, 2, 3]), operator()).unwrap_err();
    assert!(matches!(rejection, MessageRejection::TooFew { needed: 5, found: 4 }), "{rejection}");
    let rejection = begin(with_members(vec![0, 1, 2, 3, 6]), operator()).unwrap_err();
    assert!(matches!(rejection, MessageRejection::NoMember { members: 6, found: 6 }), "{rejection}");
    let rejection =
        begin(BeginAttempt { attempt: MAX_ATTEMPT_GAP + 1, ..good.clone() }, operator()).unwrap_err();
    assert!(matches!(rejection, MessageRejection::Number { expected: 1, found: 101 }), "{rejection}");
    begin(good.clone(), operator()).unwrap();
    let rejection = begin(good.clone(), operator()).unwrap_err();
    assert!(matches!(rejection, MessageRejection::Number { expected: 2, found: 1 }), "{rejection}");
    // A forged signature.
    let forged = Signed::sign(
        BeginAttempt { attempt: 2, ..good },
        crate::crypto::cert_chain::key_id(&operator().verifying_key()),
        &identity(1),
    );
    assert!(matches!(ceremony.apply(&Message::Begin(forged)), Err(MessageRejection::Signature(_))));
    assert_eq!(ceremony.progress().attempt, 1);

    // Without operators, a member begins the attempt.
    let mut draft = draft(4, 1);
    (draft.operators, draft.agreeing) = (vec![], 0);
    let mut ceremony = Ceremony::new(Proposal::new("test", draft).unwrap());
    let begin = ceremony.begin(vec![0, 1, 2, 3]);
    let rejection = ceremony.apply(&parse(&sign(begin.clone(), &operator()))).unwrap_err();
    assert!(matches!(rejection, MessageRejection::NoOperator { operators: 0, .. }), "{rejection}");
    ceremony.apply(&parse(&sign(begin, &identity(2)))).unwrap();
}

#[test]
fn a_member_that_missed_a_begin_joins_the_next_attempt() {
    // A Byzantine leader withheld the first begin message from one member.
    let mut harness = Harness::new(4, 1, 2, NO_FAULTS);
    let mut missed = harness.ceremony.clone();
    harness.begin(harness.members().collect());
    harness.begin(harness.members().collect());
    missed.apply(&parse(&harness.log[1])).unwrap();
    assert_eq!(missed.progress().attempt, 2);
    let mut rng = ChaCha20Rng::seed_from_u64(1);
    let Some(Action::Send(join)) = missed.next(&identity(1), None, &mut rng).unwrap().pop() else {
        panic!("no join");
    };
    harness.deliver(join).unwrap();
    // The first begin message is rejected when it arrives late.
    let rejection = missed.apply(&parse(&harness.log[0])).unwrap_err();
    assert!(matches!(rejection, MessageRejection::Number { expected: 3, found: 1 }), "{rejection}");
}

#[test]
fn a_non_participant_sends_nothing_and_is_rejected() {
    let mut harness = Harness::new(6, 1, 2, NO_FAULTS);
    harness.begin(vec![0, 1, 2, 3, 4]);
    let secrets = harness.secrets(5);
    let mut rng = ChaCha20Rng::seed_from_u64(1);
    assert!(harness.ceremony.next(&identity(5), secrets.as_ref(), &mut rng).unwrap().is_empty());
    assert!(harness.ceremony.next(&operator(), None, &mut rng).unwrap().is_empty());
    let actions = harness.ceremony.next(&identity(0), None, &mut rng).unwrap();
    let Some(Action::Send(join)) = actions.last() else { panic!("no join") };
    let Message::Join(join) = parse(join) else { panic!("no join") };
    for stranger in [identity(5), operator()] {
        let rejection = harness.deliver(sign(join.payload().clone(), &stranger)).unwrap_err();
        assert!(matches!(rejection, MessageRejection::Stranger { attempt: 1, .. }), "{rejection}");
    }
    harness.run();
    assert!(harness.check_outcome());
    assert!(harness.secrets(5).is_none());
}

#[test]
fn keys_of_an_older_attempt_are_erased_or_replaced() {
    let mut harness = run_until(6, 1, Step::Reporting);
    let old: Vec<Vec<u8>> = harness.disks.values().cloned().collect();
    harness.begin(vec![0, 1, 2, 3, 4]);
    harness.pending.clear();
    harness.run();
    assert!(harness.check_outcome());
    assert!(harness.disks.values().all(|disk| !old.contains(disk)));
    assert!(harness.secrets(5).is_none(), "a non-participant erases its secrets");
    assert!((0..5).all(|member| harness.secrets(member).unwrap().attempt == 2));
}

#[test]
fn a_member_that_sent_its_proof_joins_no_other_attempt() {
    // After a power cut, a member's log may end before the genesis that it signed, and a Byzantine leader may append
    // another begin message there.
    let proved_secrets = run_honest(6, 1, 6, NO_FAULTS).secrets(1).unwrap();
    let harness = run_until(6, 1, Step::Signing);
    let before = harness.secrets(1).unwrap();
    let another = Ceremony::new(Proposal::new("another", draft(6, 1)).unwrap());
    for participants in [vec![0, 1, 2, 3, 4, 5], vec![0, 2, 3, 4, 5]] {
        let has_actions = |ceremony: &Ceremony, secrets: &MemberSecrets| {
            let mut ceremony = ceremony.clone();
            while ceremony.progress().attempt < 2 {
                let begin = sign(ceremony.begin(participants.clone()), &operator());
                ceremony.apply(&parse(&begin)).unwrap();
            }
            let mut rng = ChaCha20Rng::seed_from_u64(3);
            !ceremony.next(&identity(1), Some(secrets), &mut rng).unwrap().is_empty()
        };
        assert!(!has_actions(&harness.ceremony, &proved_secrets));
        assert!(has_actions(&harness.ceremony, &before));
        // Another proposal makes another cluster.
        assert!(has_actions(&another, &proved_secrets));
    }
}

/// Returns a ceremony of honest members that has just reached the step `stop`.
fn run_until(n: u16, f: usize, stop: Step) -> Harness {
    Harness::new(n, f, 6, NO_FAULTS).replay_until(run_honest(n, f, 6, NO_FAULTS), stop)
}

#[test]
fn a_late_member_still_gets_its_share() {
    for (n, f) in [(3, 0), (6, 1)] {
        let mut harness = Harness::new(n, f, 4, NO_FAULTS);
        // The others can finish without member 1's report.
        harness.rogues.insert(1, Rogue::Mute(Kind::Report));
        harness.run_with_all_members();
        assert_eq!(harness.ceremony.progress().step, Step::Done);
        assert!(!harness.attempt().share_check_reports.contains_key(&1));
        let secrets = harness.secrets(1).unwrap().rolled_back_to(Step::Reporting);
        let secrets = next_secrets(&harness.ceremony, 1, &secrets).unwrap();
        assert!(has_valid_share(&harness, 1, &secrets), "n = {n}");
    }
}

/// Returns the secrets that `member` is instructed to persist next, if any.
fn next_secrets(ceremony: &Ceremony, member: u16, secrets: &MemberSecrets) -> Option<MemberSecrets> {
    let mut rng = ChaCha20Rng::seed_from_u64(3);
    let actions = ceremony.next(&identity(member), Some(secrets), &mut rng).unwrap();
    actions.into_iter().find_map(|action| match action {
        Action::Keep(secrets) => Some(secrets),
        _ => None,
    })
}

/// Returns the messages that `member` would send next.
fn next_messages(harness: &Harness, member: u16, secrets: Option<&MemberSecrets>) -> Vec<Vec<u8>> {
    let mut rng = ChaCha20Rng::seed_from_u64(3);
    let actions = harness.ceremony.next(&identity(member), secrets, &mut rng).unwrap();
    let messages = actions.into_iter().filter_map(|action| match action {
        Action::Send(message) => Some(message),
        _ => None,
    });
    messages.collect()
}

/// Returns whether `secrets` contains `member`'s share of the generated key.
fn has_valid_share(harness: &Harness, member: u16, secrets: &MemberSecrets) -> bool {
    let key = harness.ceremony.outcome().unwrap().genesis.share_keys()[usize::from(member)];
    secrets.share().is_some_and(|share| share.public_share() == key)
}

#[test]
fn a_member_that_lost_its_secrets_fails_and_sends_nothing() {
    let harness = run_until(4, 1, Step::Dealing);
    let mut rng = ChaCha20Rng::seed_from_u64(3);
    let mut next = |secrets: Option<&MemberSecrets>| harness.ceremony.next(&identity(1), secrets, &mut rng);
    assert!(matches!(next(None), Err(MemberError::Nothing { attempt: 1 })));
    let other = Harness::secrets(&harness, 2).unwrap();
    assert!(matches!(next(Some(&other)), Err(MemberError::Other { kind: Kind::Join })));
    let foreign = run_honest(6, 1, 1, NO_FAULTS).secrets(1).unwrap();
    assert!(matches!(next(Some(&foreign)), Err(MemberError::Begin { expected, found }) if expected != found));
    // Secrets of a later attempt are no error: the member's log is only behind.
    let mut later = harness.ceremony.clone();
    later.apply(&parse(&sign(later.begin(vec![0, 1, 2, 3]), &operator()))).unwrap();
    let Some(Action::Keep(secrets)) =
        later.next(&identity(1), None, &mut rng.clone()).unwrap().into_iter().next()
    else {
        panic!("expected secrets to store");
    };
    assert_eq!(secrets.attempt, 2);
    assert!(secrets.is_about(harness.proposal.digest()) && !secrets.is_about(Digest::of(b"another")));
    assert!(harness.ceremony.next(&identity(1), Some(&secrets), &mut rng).unwrap().is_empty());
}

#[test]
fn a_row_is_published_for_those_only_who_complained() {
    let mut harness = run_until(4, 1, Step::Reporting);
    let dealt = harness.attempt().dealings[0].clone();
    let (context, dealing) = (harness.attempt().context, dealt.digest);
    let polynomial = Polynomial::random(3, &mut ChaCha20Rng::seed_from_u64(1)).unwrap();
    let opening = |reader| DisputedShareReveal { context, dealing, reader, row: polynomial.row(reader) };
    let rejection = harness.deliver(sign(opening(1), &identity(dealt.dealer))).unwrap_err();
    assert!(matches!(rejection, MessageRejection::NotAsked { answered: 1, reader: 1, .. }), "{rejection}");
    let other = (dealt.dealer + 1) % 4;
    let rejection = harness.deliver(sign(opening(1), &identity(other))).unwrap_err();
    assert!(
        matches!(rejection, MessageRejection::NotItsDealing { found, .. } if found == dealing),
        "{rejection}"
    );
}

#[test]
fn a_dealer_reveals_at_most_f_rows() {
    // Two of four members complain about all dealings. One of them is honest, so every dealing is invalid.
    let mut harness = run_until(4, 1, Step::Reporting);
    for member in [0, 1] {
        let complaints = (0..harness.attempt().dealings.len() as u16).collect();
        harness.deliver_report(member, complaints);
    }
    let progress = harness.ceremony.progress();
    assert_eq!(progress.dead, Some(AttemptFailure::Dealings { needed: 2, left: 0 }));
    let mut rng = ChaCha20Rng::seed_from_u64(3);
    for member in harness.members() {
        let secrets = harness.secrets(member);
        for action in harness.ceremony.next(&identity(member), secrets.as_ref(), &mut rng).unwrap() {
            if let Action::Send(message) = action {
                assert_ne!(parse(&message).kind(), Kind::Opening);
            }
        }
    }
}

#[test]
fn a_message_before_its_step_is_rejected() {
    let harness = run_honest(4, 1, 6, NO_FAULTS);
    let steps = [
        (Kind::Dealing, Step::Joining),
        (Kind::Report, Step::Dealing),
        (Kind::Qualified, Step::Reporting),
        (Kind::Proof, Step::Signing),
    ];
    for (kind, stop) in steps {
        let early = harness.log.iter().find(|message| parse(message).kind() == kind).unwrap();
        let mut stopped = run_until(4, 1, stop);
        let rejection = stopped.deliver(early.clone()).unwrap_err();
        assert!(
            matches!(&rejection, MessageRejection::Early { kind: found, step, .. } if (*found, *step) == (kind, stop)),
            "{rejection}"
        );
    }
}

#[test]
fn a_member_signs_only_with_all_its_rows() {
    // Member 3 complains about the first dealing, never gets its row, and yet votes for a set that includes it.
    let mut harness = run_until(4, 1, Step::Reporting);
    let attempt = harness.attempt();
    let context = attempt.context;
    let (dealer, digests) =
        (attempt.dealings[0].dealer, attempt.dealings.iter().map(|dealt| dealt.digest).collect::<Vec<_>>());
    for member in 0..4 {
        let complaints = if member == 3 { vec![0] } else { vec![] };
        harness.deliver_report(member, complaints);
    }
    // A dealing with an unanswered complaint is left out of the qualified set.
    let set = digest_of_set(&digests[1..]);
    assert_eq!(harness.attempt().qualified_set.as_ref().map(|set| set.digest), Some(set));
    assert!(harness.attempt().qualified_dealings().all(|dealt| dealt.dealer != dealer));
    // The ceremony no longer awaits that row.
    let awaited = harness.ceremony.progress().awaited;
    assert!(awaited.iter().all(|each| each.kind == Kind::Qualified), "{awaited:?}");
    let full_set = digest_of_set(&digests);
    harness.deliver(sign(AcceptedDealersVote { context, set: full_set }, &identity(3))).unwrap();
    let offence = &harness.ceremony.progress().misdeeds[0].offence;
    assert!(
        matches!(offence, MisbehaviorKind::OtherLog { expected, found, .. } if (*expected, *found) == (set, full_set))
    );
}

#[test]
fn a_late_complainant_can_vote_once_its_row_is_revealed() {
    let mut harness = run_until(6, 1, Step::Reporting);
    let attempt = harness.attempt();
    let (context, dealer) = (attempt.context, attempt.dealings[0].dealer);
    let late = (dealer + 1) % 6;
    for member in harness.members().filter(|member| *member != late) {
        harness.deliver_report(member, vec![]);
    }
    let set = harness.attempt().qualified_set.as_ref().unwrap().digest;
    let signature = sign(AcceptedDealersVote { context, set }, &identity(late));
    let rejection = harness.deliver(signature.clone()).unwrap_err();
    assert!(matches!(rejection, MessageRejection::Unresolved { .. }), "no report yet: {rejection}");
    harness.deliver_report(late, vec![0]);
    let rejection = harness.deliver(signature.clone()).unwrap_err();
    assert!(matches!(rejection, MessageRejection::Unresolved { .. }), "{rejection}");
    let awaited = harness.ceremony.progress().awaited;
    assert!(awaited.contains(&AwaitedMessage { member: dealer, kind: Kind::Opening }), "{awaited:?}");
    for message in next_messages(&harness, dealer, harness.secrets(dealer).as_ref()) {
        if parse(&message).kind() == Kind::Opening {
            harness.deliver(message.clone()).unwrap();
            assert!(matches!(
                harness.deliver(message),
                Err(MessageRejection::Repeated { kind: Kind::Opening, .. })
            ));
        }
    }
    harness.deliver(signature).unwrap();
}

#[test]
fn a_member_resends_the_same_messages_in_a_forked_log() {
    // A Byzantine leader reorders the log. If members did not store what they sent, they would sign a second set.
    let one = run_until(4, 1, Step::Reporting);
    let mut other = Harness::new(4, 1, 6, NO_FAULTS);
    let mut log = one.log.clone();
    let last = log.len() - 1;
    log.swap(last, last - 1);
    log.into_iter().for_each(|message| other.deliver(message).unwrap());
    assert_ne!(one.attempt().dealings_digest, other.attempt().dealings_digest);
    // Member 1 has joined and dealt, but not yet reported.
    let secrets = one.secrets(1).unwrap();
    let report = |harness: &Harness, secrets: &MemberSecrets| {
        let mut rng = ChaCha20Rng::seed_from_u64(3);
        let actions = harness.ceremony.next(&identity(1), Some(secrets), &mut rng).unwrap();
        let mut found = (None, Vec::new());
        for action in actions {
            match action {
                Action::Keep(secrets) => found.0 = Some(secrets),
                Action::Send(message) if parse(&message).kind() == Kind::Report => found.1.push(message),
                _ => {}
            }
        }
        found
    };
    let (later_secrets, first) = report(&one, &secrets);
    let (_, second) = report(&other, &later_secrets.unwrap());
    assert!(!first.is_empty() && first == second);
    // With its secrets from before the first report, it would equivocate.
    assert_ne!(report(&other, &secrets).1, first);
}

#[test]
fn a_share_of_another_logs_set_is_replaced_by_that_of_the_key() {
    let mut harness = run_until(6, 1, Step::Reporting);
    let (context, dealings) = (harness.attempt().context, harness.attempt().dealings_digest.unwrap());
    let dealer = harness.attempt().dealings[0].dealer;
    let [victim, liar, late] = [1, 2, 3].map(|next| (dealer + next) % 6);
    // A Byzantine leader shows only the victim a complaint, so the victim's qualified set lacks that dealing.
    let mut forked = harness.ceremony.clone();
    for member in harness.members().filter(|member| *member != late) {
        let complaints = if member == liar { vec![0] } else { vec![] };
        let report = sign(ShareCheckReport { context, dealings, complaints }, &identity(member));
        forked.apply(&parse(&report)).unwrap();
    }
    let secrets = harness.secrets(victim).unwrap().rolled_back_to(Step::Reporting);
    let secrets = next_secrets(&forked, victim, &secrets).unwrap();
    assert!(secrets.share().is_some());
    // The others finish without the victim.
    harness.rogues.insert(victim, Rogue::Mute(Kind::Report));
    harness.run();
    assert_eq!(harness.ceremony.progress().step, Step::Done);
    assert!(!has_valid_share(&harness, victim, &secrets));
    assert!(has_valid_share(&harness, victim, &next_secrets(&harness.ceremony, victim, &secrets).unwrap()));
}

#[test]
fn digests_of_lists_are_bound_to_their_meaning_and_order() {
    let [a, b] = [Digest::of(b"a"), Digest::of(b"b")];
    assert_ne!(digest_of_dealings(&[a, b]), digest_of_set(&[a, b]));
    assert_ne!(digest_of_set(&[a, b]), digest_of_set(&[b, a]));
}

#[test]
fn a_proposal_debugs_as_its_name_and_digest() {
    let proposal = proposal(4, 1);
    let expected = format!("Proposal {{ name: \"test\", digest: {} }}", proposal.digest());
    assert_eq!(format!("{proposal:?}"), expected);
}

#[test]
fn a_failed_attempt_states_its_cause() {
    for (failure, expected) in [
        (
            AttemptFailure::Dealings { needed: 2, left: 1 },
            "only 1 key generation contributions (dealings) can still qualify, and 2 are required",
        ),
        (
            AttemptFailure::Members { kind: Kind::Join, needed: 4, left: 3 },
            "at most 3 members can send their key generation message (join), and 4 are required",
        ),
        (
            AttemptFailure::Key("it is zero".into()),
            "the key generation contributions (dealings) do not yield a key: it is zero",
        ),
    ] {
        assert_eq!(failure.to_string(), expected);
    }
}

#[test]
fn an_arithmetic_error_keeps_its_message() {
    let cause = crate::crypto::threshold_signing::Error::Identity { what: "share" };
    let expected = cause.to_string();
    assert!(matches!(MemberError::from(cause), MemberError::Arithmetic(found) if found == expected));
}
