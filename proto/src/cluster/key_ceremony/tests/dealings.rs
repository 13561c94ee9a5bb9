//! Tests which DKG dealings are rejected, which are disqualified, and which stay in the qualified set.

use super::super::message::HPKE_OVERHEAD;
use super::*;
use crate::crypto::threshold_signing::PolynomialRow;

#[test]
fn a_second_dealing_disqualifies_the_first() {
    let mut harness = run_until(4, 1, Step::Reporting);
    let dealt = harness.attempt().dealings[0].signed.payload().clone();
    let dealer = harness.attempt().dealings[0].dealer;
    let commitment = Polynomial::random(3, &mut ChaCha20Rng::seed_from_u64(1)).unwrap().commitment().unwrap();
    harness.deliver(sign(KeyShareDealing { commitment, ..dealt }, &identity(dealer))).unwrap();
    let progress = harness.ceremony.progress();
    assert!(matches!(
        progress.misdeeds[0].offence,
        MisbehaviorKind::Equivocation { kind: Kind::Dealing, .. }
    ));
    for member in harness.members() {
        harness.deliver_report(member, vec![]);
    }
    assert_eq!(harness.attempt().qualified_dealings().count(), 2);
    assert!(harness.attempt().qualified_dealings().all(|dealt| dealt.dealer != dealer));
}

#[test]
fn a_dealing_of_the_set_stays_in_it_whatever_comes_afterwards() {
    // Six of eight reports close the set. The other two complain later, but a dealer answers only f = 1 complaint.
    let mut harness = run_until(8, 1, Step::Reporting);
    let dealt = harness.attempt().dealings[0].clone();
    let context = harness.attempt().context;
    let [first, second] = [1, 2].map(|next| (dealt.dealer + next) % 8);
    for member in harness.members().filter(|member| ![first, second].contains(member)) {
        harness.deliver_report(member, vec![]);
    }
    let set = harness.attempt().qualified_set.as_ref().unwrap().digest;
    harness.deliver_report(first, vec![0]);
    harness.deliver_report(second, vec![0]);
    // The dealer deals again and reveals wrong rows. Each offence is recorded once.
    let polynomial = |seed| Polynomial::random(5, &mut ChaCha20Rng::seed_from_u64(seed)).unwrap();
    let second_dealing = |seed| {
        let commitment = polynomial(seed).commitment().unwrap();
        sign(KeyShareDealing { commitment, ..dealt.signed.payload().clone() }, &identity(dealt.dealer))
    };
    harness.deliver(second_dealing(1)).unwrap();
    let rejection = harness.deliver(second_dealing(2)).unwrap_err();
    assert!(matches!(rejection, MessageRejection::Repeated { kind: Kind::Dealing, .. }), "{rejection}");
    let opening = |row| DisputedShareReveal { context, dealing: dealt.digest, reader: first, row };
    let wrong_opening = |seed| sign(opening(polynomial(seed).row(first)), &identity(dealt.dealer));
    harness.deliver(wrong_opening(1)).unwrap();
    let rejection = harness.deliver(wrong_opening(2)).unwrap_err();
    assert!(matches!(rejection, MessageRejection::Repeated { kind: Kind::Opening, .. }), "{rejection}");
    assert_eq!(harness.ceremony.progress().misdeeds.len(), 2);
    // Only the first complainant gets its row.
    let mut readers = Vec::new();
    for message in next_messages(&harness, dealt.dealer, harness.secrets(dealt.dealer).as_ref()) {
        if let Message::Opening(opening) = parse(&message) {
            readers.push(opening.payload().reader);
            harness.deliver(message).unwrap();
        }
    }
    assert_eq!(readers, [first]);
    let vote = |member| sign(AcceptedDealersVote { context, set }, &identity(member));
    harness.deliver(vote(first)).unwrap();
    assert!(matches!(harness.deliver(vote(second)), Err(MessageRejection::Unresolved { .. })));
    assert_eq!(harness.attempt().qualified_set.as_ref().unwrap().digest, set);
}

#[test]
fn a_dealing_for_another_threshold_or_other_readers_is_refused() {
    let mut harness = run_until(4, 1, Step::Dealing);
    let (context, mut rng) = (harness.attempt().context, ChaCha20Rng::seed_from_u64(1));
    let mut deal = |q: usize, readers: usize| {
        let commitment = Polynomial::random(q, &mut rng).unwrap().commitment().unwrap();
        let rows = vec![vec![0; PolynomialRow::size(q) + HPKE_OVERHEAD]; readers];
        harness.deliver(sign(KeyShareDealing { context, commitment, rows }, &identity(0)))
    };
    for q in [2, 4] {
        let rejection = deal(q, 4).unwrap_err();
        assert!(
            matches!(rejection, MessageRejection::Threshold { expected: 3, found, .. } if found == q),
            "{rejection}"
        );
    }
    for readers in [3, 5] {
        let rejection = deal(3, readers).unwrap_err();
        assert!(
            matches!(rejection, MessageRejection::Rows { expected: 4, found, .. } if found == readers),
            "{rejection}"
        );
    }
    assert!(harness.attempt().dealings.is_empty());
}

#[test]
fn a_wrong_revealed_row_disqualifies_its_dealing_permanently() {
    let mut harness = run_until(4, 1, Step::Reporting);
    let (dealer, dealing) = (harness.attempt().dealings[0].dealer, harness.attempt().dealings[0].digest);
    let context = harness.attempt().context;
    let reader = (dealer + 1) % 4;
    harness.deliver_report(reader, vec![0]);
    let (secrets, mut rng) = (harness.secrets(dealer), ChaCha20Rng::seed_from_u64(1));
    let actions = harness.ceremony.next(&identity(dealer), secrets.as_ref(), &mut rng).unwrap();
    let valid_opening = actions.into_iter().find_map(|action| match action {
        Action::Send(message) if parse(&message).kind() == Kind::Opening => Some(message),
        _ => None,
    });
    let row = Polynomial::random(3, &mut rng).unwrap().row(reader);
    harness.deliver(sign(DisputedShareReveal { context, dealing, reader, row }, &identity(dealer))).unwrap();
    let rejection = harness.deliver(valid_opening.unwrap()).unwrap_err();
    assert!(matches!(rejection, MessageRejection::NotAsked { .. }), "{rejection}");
    for member in harness.members().filter(|member| *member != reader) {
        harness.deliver_report(member, vec![]);
    }
    assert_eq!(harness.attempt().qualified_dealings().count(), 2);
    assert!(harness.attempt().qualified_dealings().all(|dealt| dealt.dealer != dealer));
}

#[test]
fn a_member_that_cannot_get_its_row_counts_as_unavailable() {
    let mut harness = run_until(7, 1, Step::Reporting);
    let (context, dealer) = (harness.attempt().context, harness.attempt().dealings[0].dealer);
    // The first complainant gets its row. A second one complains after the set is closed, which exceeds the limit.
    let [first, late, liar] = [1, 2, 3].map(|next| (dealer + next) % 7);
    harness.deliver_report(first, vec![0]);
    for message in next_messages(&harness, dealer, harness.secrets(dealer).as_ref()) {
        if parse(&message).kind() == Kind::Opening {
            harness.deliver(message).unwrap();
        }
    }
    for member in harness.members().filter(|member| ![first, late].contains(member)) {
        harness.deliver_report(member, vec![]);
    }
    harness.deliver_report(late, vec![0]);
    let progress = harness.ceremony.progress();
    assert_eq!((progress.step, progress.dead), (Step::Signing, None));
    // A vote for another set leaves five voters, but six are needed.
    let other_vote = AcceptedDealersVote { context, set: Digest::of(b"another") };
    harness.deliver(sign(other_vote, &identity(liar))).unwrap();
    let failure = AttemptFailure::Members { kind: Kind::Qualified, needed: 6, left: 5 };
    assert_eq!(harness.ceremony.progress().dead, Some(failure));
}

#[test]
fn a_member_reveals_no_row_of_a_dealing_that_it_did_not_make() {
    // Somebody with a copy of member 0's identity key deals in its name.
    let mut harness = run_until(4, 1, Step::Dealing);
    let (context, mut rng) = (harness.attempt().context, ChaCha20Rng::seed_from_u64(1));
    let commitment = Polynomial::random(3, &mut rng).unwrap().commitment().unwrap();
    let rows = vec![vec![0; PolynomialRow::size(3) + HPKE_OVERHEAD]; 4];
    harness.deliver(sign(KeyShareDealing { context, commitment, rows }, &identity(0))).unwrap();
    for member in [1, 2] {
        let secrets = harness.secrets(member);
        for action in harness.ceremony.next(&identity(member), secrets.as_ref(), &mut rng).unwrap() {
            if let Action::Send(message) = action {
                harness.deliver(message).unwrap();
            }
        }
    }
    harness.deliver_report(1, vec![0]);
    let secrets = harness.secrets(0);
    let error = harness.ceremony.next(&identity(0), secrets.as_ref(), &mut rng).err();
    assert!(matches!(error, Some(MemberError::Other { kind: Kind::Dealing })), "{error:?}");
}

#[test]
fn a_dealing_with_an_open_complaint_waits() {
    // Two of three dealings await a revealed row, and the third alone is too few.
    let mut harness = run_until(4, 1, Step::Reporting);
    for member in harness.members() {
        let complaints = if member == 2 { vec![0, 1] } else { vec![] };
        harness.deliver_report(member, complaints);
    }
    assert!(harness.attempt().qualified_set.is_none());
    let dealers: Vec<u16> = harness.attempt().dealings[..2].iter().map(|dealt| dealt.dealer).collect();
    let awaited: Vec<AwaitedMessage> = harness.ceremony.progress().awaited;
    assert_eq!(awaited.len(), 2);
    assert!(awaited.iter().all(|each| each.kind == Kind::Opening && dealers.contains(&each.member)));
}

#[test]
fn a_late_member_does_not_deal() {
    let harness = run_until(4, 1, Step::Reporting);
    let dealers: Vec<u16> = harness.attempt().dealings.iter().map(|dealt| dealt.dealer).collect();
    let late = harness.members().find(|member| !dealers.contains(member)).unwrap();
    let secrets = harness.secrets(late).unwrap().rolled_back_to(Step::Dealing);
    assert_eq!(next_message_kinds(&harness, late, &secrets), [Kind::Report]);
}

#[test]
fn a_member_without_a_row_does_not_vote_despite_a_report_in_its_name() {
    let mut harness = run_until(4, 1, Step::Dealing);
    let mut rng = ChaCha20Rng::seed_from_u64(1);
    for dealer in [0, 2, 3] {
        let secrets = harness.secrets(dealer).unwrap().rolled_back_to(Step::Dealing);
        for action in harness.ceremony.next(&identity(dealer), Some(&secrets), &mut rng).unwrap() {
            let Action::Send(message) = action else { continue };
            let Message::Dealing(signed) = parse(&message) else { panic!("{dealer} does not deal") };
            let mut dealing = signed.payload().clone();
            // Dealer 0's row for member 1 does not decrypt.
            dealing.rows[1][40] ^= u8::from(dealer == 0);
            harness.deliver(sign(dealing, &identity(dealer))).unwrap();
        }
    }
    for member in harness.members() {
        harness.deliver_report(member, vec![]);
    }
    assert_eq!(harness.ceremony.progress().step, Step::Signing);
    for (member, expected_kinds) in [(1, vec![]), (2, vec![Kind::Qualified])] {
        let secrets = harness.secrets(member).unwrap().rolled_back_to(Step::Dealing);
        assert_eq!(next_message_kinds(&harness, member, &secrets), expected_kinds);
    }
}

fn next_message_kinds(harness: &Harness, member: u16, secrets: &MemberSecrets) -> Vec<Kind> {
    next_messages(harness, member, Some(secrets)).iter().map(|message| parse(message).kind()).collect()
}
