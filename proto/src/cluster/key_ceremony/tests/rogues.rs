//! Defines the behaviours of Byzantine members ("rogues") in a key ceremony, and tests the limits of what each can do.

use std::collections::BTreeSet;

use rand::SeedableRng as _;
use rand_chacha::ChaCha20Rng;

use super::super::message::HPKE_OVERHEAD;
use super::super::*;
use super::harness::{FAULTY, Harness, NO_FAULTS, identity, operator, parse, sign};
use crate::crypto::cose::Signed;
use crate::crypto::threshold_signing::{KeyShare, Polynomial, PolynomialRow};
use crate::encoding::ids::Digest;

/// Which members receive an invalid row in a dealing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Victims {
    One,
    Some,
    All,
}

/// Which row a Byzantine dealer reveals in response to a complaint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reveal {
    Right,
    Wrong,
    Never,
}

/// How a Byzantine member deviates from the protocol. In all other respects it is honest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Rogue {
    /// Sends no message of this kind.
    Mute(Kind),
    /// Encrypts rows of a polynomial other than the one it committed to.
    Inconsistent(Victims, Reveal),
    /// Sends garbage as encrypted rows.
    Garbage(Victims, Reveal),
    /// Passes an honest member's dealing off as its own.
    Copies,
    /// Deals a secret of its own, with consistent rows, instead of its old key share.
    DealsAnother,
    /// Deals for the wrong threshold, or for too few participants.
    WrongSize,
    /// Complains about every dealing.
    Complains,
    /// Equivocates: sends two different messages of this kind.
    Equivocates(Kind),
    /// Signs a different qualified set, reports on different dealings, or sends a proof for a different genesis.
    Other(Kind),
    /// Sends an invalid signature share.
    BadShare,
    /// Forges messages from all honest members, signed with its own key.
    Forges,
}

impl Rogue {
    /// Returns the messages that this member sends instead of the honest `message`.
    pub(super) fn tamper(&self, harness: &Harness, me: u16, message: &[u8]) -> Vec<Vec<u8>> {
        let (key, parsed) = (identity(me), parse(message));
        let honest = || vec![message.to_vec()];
        let mut rng = ChaCha20Rng::seed_from_u64(u64::from(me));
        match (self, &parsed) {
            (Self::Mute(kind), _) if *kind == parsed.kind() => vec![],
            (Self::Inconsistent(victims, _), Message::Dealing(signed)) => {
                let other = Polynomial::random(harness.q(), &mut rng).unwrap();
                let mut dealing = signed.payload().clone();
                let dealt: Vec<(usize, Vec<u8>)> = victims
                    .select(harness, me)
                    .into_iter()
                    .map(|victim| {
                        let index = harness.attempt().participant_index(victim).unwrap();
                        (index, seal_row(harness, me, victim, &other.row(victim)))
                    })
                    .collect();
                dealt.into_iter().for_each(|(index, row)| dealing.rows[index] = row);
                vec![sign(dealing, &key)]
            }
            (Self::Garbage(victims, _), Message::Dealing(signed)) => {
                let mut dealing = signed.payload().clone();
                for victim in victims.select(harness, me) {
                    dealing.rows[harness.attempt().participant_index(victim).unwrap()][40] ^= 1;
                }
                vec![sign(dealing, &key)]
            }
            (Self::Inconsistent(_, reveal) | Self::Garbage(_, reveal), Message::Opening(signed)) => {
                match reveal {
                    Reveal::Right => honest(),
                    Reveal::Never => vec![],
                    Reveal::Wrong => {
                        let row = Polynomial::random(harness.q(), &mut rng).unwrap().row(0);
                        vec![sign(DisputedShareReveal { row, ..signed.payload().clone() }, &key)]
                    }
                }
            }
            (Self::Copies, Message::Dealing(_)) => {
                let honest = harness.honest();
                let other = harness.attempt().dealings.iter().find(|dealt| honest.contains(&dealt.dealer));
                // Send nothing until there is an honest dealing to copy.
                other.map(|dealt| sign(dealt.signed.payload().clone(), &key)).into_iter().collect()
            }
            (Self::DealsAnother, Message::Dealing(signed)) => {
                let other = Polynomial::random(harness.q(), &mut rng).unwrap();
                let participants = harness.attempt().participants.iter();
                let rows =
                    participants.map(|reader| seal_row(harness, me, *reader, &other.row(*reader))).collect();
                let commitment = other.commitment().unwrap();
                vec![sign(KeyShareDealing { commitment, rows, ..signed.payload().clone() }, &key)]
            }
            (Self::WrongSize, Message::Dealing(signed)) => {
                let rows =
                    |q| vec![vec![0; PolynomialRow::size(q) + HPKE_OVERHEAD]; signed.payload().rows.len()];
                let commitment = |q| Polynomial::random(q, &mut rng.clone()).unwrap().commitment().unwrap();
                let wrong_size = |q| KeyShareDealing {
                    commitment: commitment(q),
                    rows: rows(q),
                    ..signed.payload().clone()
                };
                let mut few = signed.payload().clone();
                few.rows.pop();
                vec![
                    sign(wrong_size(harness.q() - 1), &key),
                    sign(wrong_size(harness.q() + 1), &key),
                    sign(few, &key),
                ]
            }
            (Self::Complains, Message::Report(signed)) => {
                let complaints = (0..harness.attempt().dealings.len() as u16).collect();
                vec![sign(ShareCheckReport { complaints, ..signed.payload().clone() }, &key)]
            }
            (Self::Equivocates(kind), _) if *kind == parsed.kind() => {
                vec![message.to_vec(), conflicting_message(harness, me, &parsed)]
            }
            (Self::Other(kind), _) if *kind == parsed.kind() => {
                let other = Digest::of(b"another");
                vec![match &parsed {
                    Message::Report(signed) => {
                        sign(ShareCheckReport { dealings: other, ..signed.payload().clone() }, &key)
                    }
                    Message::Qualified(signed) => {
                        sign(AcceptedDealersVote { set: other, ..signed.payload().clone() }, &key)
                    }
                    Message::Proof(signed) => {
                        sign(KeyShareProof { genesis: other, ..signed.payload().clone() }, &key)
                    }
                    _ => panic!("{parsed:?}"),
                }]
            }
            (Self::BadShare, Message::Proof(_)) => vec![conflicting_message(harness, me, &parsed)],
            (Self::Forges, _) => {
                let forged = |member| forge(&parsed, member, me, harness);
                harness.honest().into_iter().map(forged).chain([message.to_vec()]).collect()
            }
            _ => honest(),
        }
    }

    /// Returns whether a ceremony in which all `n` members take part produces a key although `f` of them behave this
    /// way. `has_spare` says whether `n > q + f`.
    pub(super) fn is_survived(&self, has_spare: bool) -> bool {
        match self {
            Self::Mute(Kind::Join) => false,
            Self::Mute(Kind::Report | Kind::Qualified | Kind::Proof) => has_spare,
            Self::Other(_) | Self::BadShare => has_spare,
            _ => true,
        }
    }
}

impl Victims {
    fn select(self, harness: &Harness, me: u16) -> Vec<u16> {
        let others: Vec<u16> = harness.honest().into_iter().filter(|member| *member != me).collect();
        let count = match self {
            Self::One => 1,
            Self::Some => harness.f(),
            Self::All => others.len(),
        };
        // Each rogue has different victims.
        let start = usize::from(me) % others.len();
        others.iter().cycle().skip(start).take(count).copied().collect()
    }
}

/// Encrypts a row as `dealer` would for `reader`.
fn seal_row(harness: &Harness, dealer: u16, reader: u16, row: &PolynomialRow) -> Vec<u8> {
    let (attempt, proposal) = (harness.attempt(), &harness.proposal);
    let key = attempt.joins[&reader].payload().one_time;
    let [dealer, reader] = [dealer, reader].map(|member| proposal.member(member).unwrap().1);
    let info = super::super::member::row_info(&attempt.context, dealer, reader);
    key.hpke_seal(&info, &row.to_bytes(), &mut ChaCha20Rng::seed_from_u64(9)).unwrap()
}

fn conflicting_message(harness: &Harness, me: u16, message: &Message) -> Vec<u8> {
    let key = identity(me);
    let mut rng = ChaCha20Rng::seed_from_u64(77);
    match message {
        Message::Join(signed) => {
            let one_time = crate::crypto::mail_sealing::SealingKey::generate(&mut rng).public();
            sign(JoinAttempt { one_time, ..signed.payload().clone() }, &key)
        }
        Message::Dealing(signed) => {
            let commitment = Polynomial::random(harness.q(), &mut rng).unwrap().commitment().unwrap();
            sign(KeyShareDealing { commitment, ..signed.payload().clone() }, &key)
        }
        Message::Report(signed) => {
            sign(ShareCheckReport { complaints: vec![0], ..signed.payload().clone() }, &key)
        }
        Message::Qualified(signed) => {
            sign(AcceptedDealersVote { set: Digest::of(b"another"), ..signed.payload().clone() }, &key)
        }
        Message::Proof(signed) => {
            let Some(Ok(generated_key)) = &harness.attempt().generated_key else { panic!("no key yet") };
            let share = KeyShare::from_bytes(&[7; 32]).unwrap().sign(&generated_key.message());
            sign(KeyShareProof { share, ..signed.payload().clone() }, &key)
        }
        Message::Begin(_) | Message::Opening(_) => panic!("{message:?}"),
    }
}

/// Returns `message` in `member`'s name, signed by `me`.
fn forge(message: &Message, member: u16, me: u16, harness: &Harness) -> Vec<u8> {
    let (signer, key) = (harness.proposal.member(member).unwrap().1, identity(me));
    match message {
        Message::Begin(signed) => Signed::sign(signed.payload().clone(), signer, &key).bytes().to_vec(),
        Message::Join(signed) => Signed::sign(signed.payload().clone(), signer, &key).bytes().to_vec(),
        Message::Dealing(signed) => Signed::sign(signed.payload().clone(), signer, &key).bytes().to_vec(),
        Message::Report(signed) => Signed::sign(signed.payload().clone(), signer, &key).bytes().to_vec(),
        Message::Opening(signed) => Signed::sign(signed.payload().clone(), signer, &key).bytes().to_vec(),
        Message::Qualified(signed) => Signed::sign(signed.payload().clone(), signer, &key).bytes().to_vec(),
        Message::Proof(signed) => Signed::sign(signed.payload().clone(), signer, &key).bytes().to_vec(),
    }
}

/// Runs a ceremony with all members, `f` of them rogues. An odd seed also injects faults.
fn run_ceremony(n: u16, f: usize, rogue: &Rogue, seed: u64) -> Harness {
    let fault_rates = if seed.is_multiple_of(2) { NO_FAULTS } else { FAULTY };
    let mut harness = Harness::new(n, f, seed, fault_rates).with_rogues(rogue);
    harness.run_with_all_members();
    harness
}

/// `n`, `f`, and the number of seeds.
const SIZES: [(u16, usize, u64); 3] = [(4, 1, 2), (6, 1, 2), (7, 2, 1)];

pub(super) fn all_rogues() -> Vec<Rogue> {
    let mut rogues = vec![Rogue::Copies, Rogue::WrongSize, Rogue::Complains, Rogue::BadShare, Rogue::Forges];
    rogues.extend([Kind::Join, Kind::Dealing, Kind::Report, Kind::Qualified, Kind::Proof].map(Rogue::Mute));
    rogues.extend(
        [Kind::Join, Kind::Dealing, Kind::Report, Kind::Qualified, Kind::Proof].map(Rogue::Equivocates),
    );
    rogues.extend([Kind::Report, Kind::Qualified, Kind::Proof].map(Rogue::Other));
    for victims in [Victims::One, Victims::Some, Victims::All] {
        for reveal in [Reveal::Right, Reveal::Wrong, Reveal::Never] {
            rogues.extend([Rogue::Inconsistent(victims, reveal), Rogue::Garbage(victims, reveal)]);
        }
    }
    rogues
}

#[test]
fn a_ceremony_with_rogues_yields_a_key_or_reports_why_not() {
    try_every_rogue(&SIZES[..1]);
}

#[test]
#[ignore = "system, ci: slow"]
fn larger_ceremonies_withstand_every_rogue() {
    try_every_rogue(&SIZES[1..]);
}

fn try_every_rogue(sizes: &[(u16, usize, u64)]) {
    for rogue in all_rogues() {
        for &(n, f, seeds) in sizes {
            for seed in 0..seeds {
                let harness = run_ceremony(n, f, &rogue, seed);
                let has_key = harness.check_outcome();
                let has_spare = usize::from(n) > harness.q() + f;
                let progress = harness.ceremony.progress();
                // With a spare member, the set may close before a victim reports, and then the rogue is awaited. Of two
                // conflicting messages, either may count.
                let may_differ =
                    has_spare && !progress.complaints.is_empty() || matches!(rogue, Rogue::Equivocates(_));
                assert!(
                    has_key == rogue.is_survived(has_spare) || may_differ,
                    "{rogue:?}, n = {n}, seed {seed}: {progress:?}"
                );
            }
        }
    }
}

fn misdeeds(harness: &Harness) -> Vec<(u16, String)> {
    let describe = |misdeed: &Misbehavior| (misdeed.member, misdeed.offence.to_string());
    harness.ceremony.progress().misdeeds.iter().map(describe).collect()
}

/// Asserts that exactly the rogues are blamed, each once, for an offence whose text contains `part`.
fn assert_rogues_blamed(harness: &Harness, part: &str) {
    let found = misdeeds(harness);
    assert!(found.iter().all(|(_, offence)| offence.contains(part)), "{found:?}");
    let blamed: BTreeSet<u16> = found.iter().map(|(member, _)| *member).collect();
    assert_eq!((blamed.len(), found.len()), (harness.rogues.len(), harness.rogues.len()), "{found:?}");
    assert!(blamed.iter().all(|member| harness.rogues.contains_key(member)), "{found:?}");
}

#[test]
fn conflicting_messages_prove_equivocation() {
    for kind in [Kind::Join, Kind::Report, Kind::Qualified, Kind::Proof] {
        for seed in [2, 4, 6] {
            let harness = run_ceremony(4, 1, &Rogue::Equivocates(kind), seed);
            harness.check_outcome();
            let progress = harness.ceremony.progress();
            let contradiction = progress.misdeeds.iter().find_map(|misdeed| match &misdeed.offence {
                MisbehaviorKind::Equivocation { kind: found, first, second } if *found == kind => {
                    Some((misdeed, first, second))
                }
                _ => None,
            });
            let (misdeed, first, second) = contradiction.unwrap_or_else(|| panic!("{kind}: {progress:?}"));
            // Both signed messages are recorded, so anybody with the proposal can verify them.
            let key = harness.proposal.member(misdeed.member).unwrap().1;
            assert!(first != second && misdeed.offence.convicts());
            assert!([first, second].iter().all(|message| parse(message).author() == key));
        }
    }
}

#[test]
fn a_second_dealing_proves_equivocation() {
    let mut convicted = 0;
    for seed in [0, 2, 4, 6] {
        let harness = run_ceremony(4, 1, &Rogue::Equivocates(Kind::Dealing), seed);
        assert!(harness.check_outcome());
        let progress = harness.ceremony.progress();
        // If three other dealings came first, both of the rogue's are late, and nobody is blamed.
        let in_time =
            harness.attempt().dealings.iter().any(|dealt| harness.rogues.contains_key(&dealt.dealer));
        assert_eq!(progress.misdeeds.len(), usize::from(in_time), "{progress:?}");
        convicted += progress.misdeeds.len();
    }
    assert!(convicted > 0, "no seed led to a misdeed");
}

#[test]
fn a_row_that_does_not_fit_names_its_dealer() {
    let mut blamed = 0;
    // Only about one schedule in eight reaches the wrong reveal.
    for seed in 0..40 {
        let harness = run_ceremony(4, 1, &Rogue::Inconsistent(Victims::One, Reveal::Wrong), seed);
        assert!(harness.check_outcome());
        for misdeed in harness.ceremony.progress().misdeeds {
            blamed += 1;
            let MisbehaviorKind::WrongRow { dealing, opening } = &misdeed.offence else {
                panic!("{misdeed:?}")
            };
            let (Message::Dealing(dealing), Message::Opening(opening)) = (parse(dealing), parse(opening))
            else {
                panic!("expected a dealing and an opening");
            };
            assert_eq!(opening.payload().dealing, dealing.digest());
            let DisputedShareReveal { reader, row, .. } = opening.payload();
            assert!(!dealing.payload().commitment.holds(*reader, row));
            assert!(harness.attempt().qualified_dealings().all(|dealt| dealt.dealer != misdeed.member));
        }
    }
    assert!(blamed > 0, "no seed led to a misdeed");
}

#[test]
fn a_complaint_answered_with_the_right_row_names_nobody_and_is_counted() {
    for (n, f, _) in SIZES {
        let harness = run_ceremony(n, f, &Rogue::Complains, 2);
        assert!(harness.check_outcome());
        let progress = harness.ceremony.progress();
        assert_eq!(misdeeds(&harness), []);
        let by_rogues =
            progress.complaints.iter().filter(|complaint| harness.rogues.contains_key(&complaint.by));
        assert_eq!(by_rogues.count(), progress.complaints.len());
        assert!(progress.complaints.iter().any(|complaint| complaint.opened), "{progress:?}");
    }
}

#[test]
fn more_than_f_complaints_disqualify_a_dealing_without_a_reveal() {
    for reveal in [Reveal::Right, Reveal::Wrong] {
        for seed in 0..4 {
            let harness = run_ceremony(4, 1, &Rogue::Garbage(Victims::All, reveal), seed);
            assert!(harness.check_outcome());
            let attempt = harness.attempt();
            assert!(attempt.qualified_dealings().all(|dealt| !harness.rogues.contains_key(&dealt.dealer)));
        }
    }
}

#[test]
fn a_copied_dealing_does_not_qualify() {
    for seed in 0..4 {
        let harness = run_ceremony(4, 1, &Rogue::Copies, seed);
        assert!(harness.check_outcome());
        assert!(
            harness.attempt().qualified_dealings().all(|dealt| !harness.rogues.contains_key(&dealt.dealer))
        );
    }
}

#[test]
fn a_wrong_share_names_its_author() {
    for (n, f, seed) in [(4, 1, 2), (6, 1, 2), (7, 2, 2)] {
        let harness = run_ceremony(n, f, &Rogue::BadShare, seed);
        assert_eq!(harness.check_outcome(), n == 6);
        assert_rogues_blamed(&harness, "a share of the genesis token that is none");
        if n != 6 {
            let needed = harness.q() + f;
            let dead = Some(AttemptFailure::Members { kind: Kind::Proof, needed, left: usize::from(n) - f });
            assert_eq!(harness.ceremony.progress().dead, dead);
        }
    }
}

#[test]
fn a_vote_for_another_set_is_reported_but_proves_no_fault() {
    let harness = run_ceremony(4, 1, &Rogue::Other(Kind::Qualified), 2);
    assert!(!harness.check_outcome());
    assert_rogues_blamed(&harness, "where this log has");
    let progress = harness.ceremony.progress();
    assert!(progress.misdeeds.iter().all(|misdeed| !misdeed.offence.convicts()));
    assert_eq!(progress.dead, Some(AttemptFailure::Members { kind: Kind::Qualified, needed: 4, left: 3 }));
}

#[test]
fn absent_members_are_listed_as_awaited() {
    for kind in [Kind::Join, Kind::Report, Kind::Qualified, Kind::Proof] {
        let harness = run_ceremony(4, 1, &Rogue::Mute(kind), 3);
        assert!(!harness.check_outcome());
        let progress = harness.ceremony.progress();
        let awaited: Vec<AwaitedMessage> =
            harness.rogues.keys().map(|member| AwaitedMessage { member: *member, kind }).collect();
        assert_eq!((progress.awaited, progress.missing, progress.dead), (awaited, 1, None));
        assert_eq!(misdeeds(&harness), []);
    }
}

#[test]
fn another_attempt_without_the_rogues_makes_the_key() {
    // Six members need five: one can be left out.
    for rogue in [
        Rogue::Mute(Kind::Join),
        Rogue::BadShare,
        Rogue::Other(Kind::Report),
        Rogue::Garbage(Victims::One, Reveal::Never),
    ] {
        for seed in 0..2 {
            let mut harness = run_ceremony(6, 1, &rogue, seed);
            if harness.check_outcome() {
                continue;
            }
            harness.begin(harness.honest());
            harness.run();
            assert!(harness.check_outcome(), "{rogue:?}, seed {seed}");
            let progress = harness.ceremony.progress();
            assert_eq!(progress.attempt, 2);
            // Misdeeds of the first attempt stay recorded.
            let blamed = matches!(rogue, Rogue::BadShare | Rogue::Other(_));
            assert_eq!(progress.misdeeds.iter().any(|misdeed| misdeed.attempt == 1), blamed, "{rogue:?}");
        }
    }
}

#[test]
fn a_mute_rogue_may_come_back_in_the_next_attempt() {
    let mut harness = run_ceremony(4, 1, &Rogue::Mute(Kind::Qualified), 4);
    assert!(!harness.check_outcome());
    harness.rogues.clear();
    harness.run_with_all_members();
    assert!(harness.check_outcome());
}

#[test]
fn once_the_key_is_fixed_no_other_attempt_begins() {
    // Otherwise a rogue could complete this attempt for a member that missed the next one, which would yield two keys.
    let mut harness = run_ceremony(4, 1, &Rogue::Mute(Kind::Proof), 4);
    assert!(!harness.check_outcome());
    let begin = sign(harness.ceremony.begin(harness.members().collect()), &operator());
    let rejection = harness.deliver(begin).unwrap_err();
    assert!(matches!(rejection, MessageRejection::Fixed { attempt: 1 }), "{rejection}");
    harness.rogues.clear();
    harness.run();
    assert!(harness.check_outcome());
}
