//! Tests resharing, in which members redistribute an existing key to the same members or to different ones.

use std::collections::BTreeMap;

use rand::seq::SliceRandom as _;

use super::harness::{FaultRates, draft_of};
use super::rogues::all_rogues;
use super::*;
use crate::cluster::cluster_config::View;
use crate::cluster::config_change::{ApprovedChange, Change};
use crate::cluster::trust::Trust;
use crate::crypto::threshold_signing::{self, KeyShare, combine, deal};
use crate::encoding::ids::{ExchangeId, Timestamp};

/// A cluster and its key before a reconfiguration.
pub(super) struct OldKey {
    pub(super) trust: Trust,
    change: Change,
    /// The old key shares of the members that stay, by their new indices.
    pub(super) shares: BTreeMap<u16, KeyShare>,
    /// All old key shares, by their old indices.
    all: Vec<KeyShare>,
}

/// `n` and `f`.
type Size = (u16, usize);

impl OldKey {
    /// A cluster whose size changes. The first `staying` old members become the last new ones.
    fn new(before: Size, after: Size, staying: u16) -> Self {
        let first = after.0 - staying;
        let members = draft_of(first..first + before.0, before.1);
        let quorum = crate::encoding::quorum::Quorum::new(members.members.len(), before.1).unwrap();
        let mut rng = ChaCha20Rng::seed_from_u64(u64::from(before.0));
        let (commitment, all) = deal(quorum.q(), quorum.n(), &mut rng).unwrap();
        let genesis = View::genesis("test", members.with(commitment)).unwrap();
        let token = token(&all, quorum.q(), &genesis.message());
        let trust = Trust::new(genesis, token).unwrap();
        let change = Change::new(&trust, draft(after.0, after.1), Timestamp::MAX).unwrap();
        let copy = |share: &KeyShare| KeyShare::from_bytes(&share.to_bytes()).unwrap();
        let shares = (first..after.0).zip(all.iter().map(copy)).collect();
        Self { trust, change, shares, all }
    }

    fn start(&self) -> Resharing {
        Resharing::new(&self.change, &self.trust).unwrap()
    }

    /// The trust after the old shares have signed the view of `new_shares`.
    fn trust_after(&self, new_shares: &NewShares) -> Trust {
        let view =
            self.change.view(&self.trust, new_shares.commitment().clone(), 7, Digest::of(b"log")).unwrap();
        let token = token(&self.all, self.trust.view().quorum().q(), &view.message());
        let mut trust = self.trust.clone();
        trust.extend(view, token).unwrap();
        trust
    }

    /// Asserts the invariants that must hold whenever a resharing produces new shares.
    pub(super) fn check_new_shares(&self, harness: &Harness) {
        let new_shares = outcome(harness).unwrap();
        new_shares.check(&self.change, &self.trust).unwrap();
        assert_eq!(NewShares::parse(&new_shares.to_bytes()).unwrap(), new_shares);
        let trust = self.trust_after(&new_shares);
        let mut shares = Vec::new();
        for member in harness.honest() {
            let secrets = harness.secrets(member);
            assert!(
                secrets.as_ref().is_none_or(
                    |secrets| secrets.share().is_none() && secrets.new_share(&self.trust).is_none()
                )
            );
            match secrets.and_then(|secrets| secrets.new_share(&trust)) {
                Some(share) => shares.push((member, share)),
                None => {
                    let is_excluded = harness.attempt().participant_index(member).is_none()
                        || harness.attempt().dealing_without_row(member).is_some();
                    assert!(is_excluded, "member {member} has no share");
                }
            }
        }
        assert!(shares.len() >= harness.q(), "only {} honest members have shares", shares.len());
        let message = message(&trust);
        let mut rng = harness.rng.clone();
        for _ in 0..3 {
            shares.shuffle(&mut rng);
            let signed =
                shares.iter().take(harness.q()).map(|(member, share)| (*member, share.sign(&message)));
            let token = combine(harness.q(), &signed.collect::<Vec<_>>()).unwrap();
            self.trust.public_key().verify(&message, &token).unwrap();
        }
    }
}

fn message(trust: &Trust) -> threshold_signing::Message {
    threshold_signing::Message::released(trust.cluster(), ExchangeId::new([3; 32]))
}

fn token(shares: &[KeyShare], q: usize, message: &threshold_signing::Message) -> threshold_signing::Token {
    let signed: Vec<_> = (0..).zip(shares).map(|(index, share)| (index, share.sign(message))).collect();
    combine(q, &signed).unwrap()
}

fn outcome(harness: &Harness) -> Option<NewShares> {
    Resharing(harness.ceremony.clone()).outcome()
}

/// A resharing before its first message.
fn harness(before: Size, after: Size, staying: u16, seed: u64, fault_rates: FaultRates) -> Harness {
    let old = OldKey::new(before, after, staying);
    let Resharing(start) = old.start();
    Harness::from_state(start, Some(old), seed, fault_rates)
}

/// Runs a resharing with all new members to completion.
fn reshare(before: Size, after: Size, staying: u16, seed: u64, fault_rates: FaultRates) -> Harness {
    let mut harness = harness(before, after, staying, seed, fault_rates);
    harness.run_with_all_members();
    harness
}

/// Returns a resharing that has just reached the step `stop`.
fn reshare_until(before: Size, after: Size, staying: u16, stop: Step) -> Harness {
    harness(before, after, staying, 6, NO_FAULTS)
        .replay_until(reshare(before, after, staying, 6, NO_FAULTS), stop)
}

/// Old size, new size, and the number of members that stay.
const CHANGES: [(Size, Size, u16); 7] = [
    ((4, 1), (4, 1), 4),
    ((4, 1), (4, 1), 3),
    ((4, 1), (7, 2), 4),
    ((7, 2), (5, 1), 5),
    ((6, 1), (6, 1), 5),
    ((1, 0), (3, 0), 1),
    ((4, 1), (3, 0), 3),
];

#[test]
fn changes_give_new_shares_of_the_old_key() {
    for (before, after, staying) in CHANGES {
        for seed in 0..2 {
            let harness = reshare(before, after, staying, seed, NO_FAULTS);
            assert!(harness.check_outcome(), "{before:?} to {after:?}: {:?}", harness.ceremony.progress());
            let progress = harness.ceremony.progress();
            assert!(progress.misdeeds.is_empty() && progress.complaints.is_empty());
            assert_eq!((progress.step, progress.missing, progress.dead), (Step::Done, 0, None));
        }
    }
}

#[test]
fn members_may_crash_while_they_reshare() {
    for (before, after, staying) in CHANGES {
        for seed in 0..3 {
            // The harness asserts that no member equivocates after a crash.
            assert!(
                reshare(before, after, staying, seed, FAULTY).check_outcome(),
                "{before:?} to {after:?}, seed {seed}"
            );
        }
    }
}

#[test]
fn old_and_new_shares_never_combine() {
    let harness = reshare((4, 1), (4, 1), 4, 1, NO_FAULTS);
    let old = harness.old.as_ref().unwrap();
    let trust = old.trust_after(&outcome(&harness).unwrap());
    let message = message(&trust);
    let sign = |member: u16, new: bool| {
        let share = harness.secrets(member).unwrap().new_share(&trust).unwrap();
        let share = if new { share.sign(&message) } else { old.shares[&member].sign(&message) };
        (member, share)
    };
    for new_mask in 0..8_u8 {
        let signed = [0, 1, 2].map(|member| sign(member, new_mask >> member & 1 == 1));
        let token = combine(3, &signed).unwrap();
        let is_unmixed = new_mask == 0 || new_mask == 7;
        assert_eq!(trust.public_key().verify(&message, &token).is_ok(), is_unmixed, "{new_mask:03b}");
    }
}

#[test]
fn a_new_share_stays_locked_until_its_view_begins() {
    let harness = reshare((4, 1), (4, 1), 4, 1, NO_FAULTS);
    let old = harness.old.as_ref().unwrap();
    let (secrets, new_shares) = (harness.secrets(2).unwrap(), outcome(&harness).unwrap());
    assert!(secrets.share().is_none() && secrets.new_share(&old.trust).is_none());
    assert!(secrets.new_share(&old.trust_after(&new_shares)).is_some());
    // If the view of another resharing for the same change begins, this share stays locked.
    let other = outcome(&reshare((4, 1), (4, 1), 4, 2, NO_FAULTS)).unwrap();
    assert_ne!(other.commitment(), new_shares.commitment());
    assert!(secrets.new_share(&old.trust_after(&other)).is_none());
    // A share from a key ceremony is no reshared share.
    let fresh = run_honest(4, 1, 1, NO_FAULTS).secrets(2).unwrap();
    assert!(fresh.share().is_some() && fresh.new_share(&old.trust_after(&new_shares)).is_none());
}

#[test]
fn a_member_that_lost_its_share_gets_a_new_one() {
    for (n, f) in [(4, 1), (7, 2)] {
        for seed in 0..3 {
            let mut harness = harness((n, f), (n, f), n, seed, FAULTY);
            let lost: Vec<u16> = (1..).take(f).collect();
            let old = harness.old.as_mut().unwrap();
            // One member has lost its share, and a second one (if f = 2) has a wrong share.
            old.shares.remove(&lost[0]);
            if let Some(other) = lost.get(1) {
                old.shares.insert(*other, KeyShare::from_bytes(&[7; 32]).unwrap());
            }
            harness.run_with_all_members();
            assert!(harness.check_outcome());
            assert_eq!(harness.ceremony.progress().misdeeds, []);
            let without = Resharing(harness.ceremony.clone()).without_share();
            assert!(!without.is_empty() && without.iter().all(|member| lost.contains(member)));
            assert!(harness.attempt().qualified_dealings().all(|dealt| !lost.contains(&dealt.dealer)));
            let trust = harness.old.as_ref().unwrap().trust_after(&outcome(&harness).unwrap());
            assert!(lost.iter().all(|member| harness.secrets(*member).unwrap().new_share(&trust).is_some()));
        }
    }
}

#[test]
#[ignore = "system, ci: slow"]
fn a_resharing_with_rogues_yields_working_shares_or_none() {
    reshare_with_every_rogue(0..1);
}

#[test]
#[ignore = "system, ci: slow"]
fn larger_resharings_withstand_every_rogue() {
    reshare_with_every_rogue(1..3);
}

fn reshare_with_every_rogue(size_range: std::ops::Range<usize>) {
    for rogue in all_rogues().into_iter().chain([Rogue::DealsAnother]) {
        let sizes = [((4, 1), (4, 1), 4, 2), ((6, 1), (6, 1), 6, 1), ((4, 1), (7, 2), 4, 1)];
        for &(before, after, staying, seeds) in &sizes[size_range.clone()] {
            for seed in 0..seeds {
                let fault_rates = if seed == 0 { NO_FAULTS } else { FAULTY };
                let mut harness = harness(before, after, staying, seed, fault_rates);
                let (dealers, f) = (after.0 - staying..after.0, before.1);
                let mut members: Vec<u16> = harness.members().collect();
                members.shuffle(&mut harness.rng);
                // At most the old `f` of the rogues are old members.
                let (old, new): (Vec<u16>, Vec<u16>) =
                    members.into_iter().partition(|member| dealers.contains(member));
                let chosen = old.into_iter().take(f).chain(new).take(after.1);
                harness.rogues = chosen.map(|member| (member, rogue.clone())).collect();
                harness.run_with_all_members();
                let has_shares = harness.check_outcome();
                let has_spare = usize::from(after.0) > harness.q() + after.1;
                let progress = harness.ceremony.progress();
                let may_differ =
                    has_spare && !progress.complaints.is_empty() || matches!(rogue, Rogue::Equivocates(_));
                // Without a spare member, a rogue that does not deal blocks the resharing.
                let deals = !matches!(rogue, Rogue::Mute(Kind::Dealing) | Rogue::WrongSize);
                let expected = rogue.is_survived(has_spare) && (has_spare || deals);
                assert!(
                    has_shares == expected || may_differ,
                    "{rogue:?}, {before:?} to {after:?}, seed {seed}: {progress:?}"
                );
            }
        }
    }
}

#[test]
fn a_dealer_of_another_secret_is_proven_faulty() {
    for rogue in [Rogue::DealsAnother, Rogue::Copies] {
        let mut harness = harness((4, 1), (4, 1), 4, 2, NO_FAULTS).with_rogues(&rogue);
        harness.run_with_all_members();
        assert!(harness.check_outcome());
        let [misdeed] = &harness.ceremony.progress().misdeeds[..] else { panic!("{rogue:?}") };
        assert!(harness.rogues.contains_key(&misdeed.member) && misdeed.offence.convicts());
        let MisbehaviorKind::WrongConstant { dealing } = &misdeed.offence else { panic!("{misdeed:?}") };
        let Message::Dealing(dealing) = parse(dealing) else { panic!("no dealing") };
        let old = harness.old.as_ref().unwrap();
        let key = old.trust.view().share_keys()[usize::from(misdeed.member)];
        assert_ne!(dealing.payload().commitment.constant(), key);
        assert!(harness.attempt().qualified_dealings().all(|dealt| dealt.dealer != misdeed.member));
    }
}

#[test]
fn second_and_late_dealings_do_not_count() {
    // Six members can deal, but only the first five dealings count.
    let mut harness = reshare_until((6, 1), (6, 1), 6, Step::Reporting);
    let dealt = harness.attempt().dealings[0].clone();
    let late = harness
        .members()
        .find(|member| harness.attempt().dealings.iter().all(|dealt| dealt.dealer != *member));
    let rejection =
        harness.deliver(sign(dealt.signed.payload().clone(), &identity(late.unwrap()))).unwrap_err();
    assert!(matches!(rejection, MessageRejection::Late { dealings: 5, .. }), "{rejection}");
    let commitment = Polynomial::random(4, &mut ChaCha20Rng::seed_from_u64(1)).unwrap().commitment().unwrap();
    let second = KeyShareDealing { commitment, ..dealt.signed.payload().clone() };
    harness.deliver(sign(second, &identity(dealt.dealer))).unwrap();
    let misdeeds = harness.ceremony.progress().misdeeds;
    assert!(
        matches!(misdeeds[0].offence, MisbehaviorKind::Equivocation { kind: Kind::Dealing, .. }),
        "{misdeeds:?}"
    );
    harness.rogues.insert(dealt.dealer, Rogue::Equivocates(Kind::Dealing));
    harness.run();
    assert!(harness.check_outcome());
    assert!(harness.attempt().qualified_dealings().all(|other| other.dealer != dealt.dealer));
}

#[test]
fn only_old_members_deal() {
    // Members 0 to 2 are new, 3 to 6 are old.
    let mut harness = reshare_until((4, 1), (7, 2), 4, Step::Dealing);
    let (context, mut rng) = (harness.attempt().context, ChaCha20Rng::seed_from_u64(1));
    let awaited = harness.ceremony.progress().awaited;
    assert_eq!(awaited.iter().map(|each| each.member).collect::<Vec<_>>(), [3, 4, 5, 6]);
    let q = harness.q();
    let commitment = Polynomial::random(q, &mut rng).unwrap().commitment().unwrap();
    let rows =
        vec![vec![0; threshold_signing::PolynomialRow::size(q) + super::super::message::HPKE_OVERHEAD]; 7];
    let dealing = KeyShareDealing { context, commitment, rows };
    let rejection = harness.deliver(sign(dealing, &identity(1))).unwrap_err();
    assert!(
        matches!(&rejection, MessageRejection::NothingToDeal { member } if member == "server-01"),
        "{rejection}"
    );
}

#[test]
fn a_resharing_begins_with_enough_old_members() {
    let mut harness = harness((6, 1), (9, 1), 4, 1, NO_FAULTS);
    let mut begin = |participants: &[u16], key| {
        let begin = harness.ceremony.begin(participants.to_vec());
        harness.deliver(sign(begin, &key))
    };
    // Members 5 to 8 are the old ones, and all four must deal.
    let rejection = begin(&[0, 1, 2, 3, 4, 5, 6, 7], operator()).unwrap_err();
    assert!(matches!(rejection, MessageRejection::TooFewDealers { needed: 4, found: 3 }), "{rejection}");
    let rejection = begin(&[4, 5, 6, 7, 8], operator()).unwrap_err();
    assert!(matches!(rejection, MessageRejection::TooFew { needed: 7, found: 5 }), "{rejection}");
    let all: Vec<u16> = (2..9).collect();
    let rejection = begin(&all, identity(6)).unwrap_err();
    assert!(matches!(rejection, MessageRejection::UnauthorizedStarter { .. }), "{rejection}");
    begin(&all, operator()).unwrap();
}

#[test]
fn the_old_operators_let_a_resharing_begin() {
    let old = OldKey::new((4, 1), (4, 1), 4);
    let mut next = draft(4, 1);
    next.operators = vec![identity(90).verifying_key()];
    let change = Change::new(&old.trust, next, Timestamp::MAX).unwrap();
    let mut state = Resharing::new(&change, &old.trust).unwrap();
    let begin = state.begin(vec![0, 1, 2, 3]);
    let rejection = state.apply(&parse(&sign(begin.clone(), &identity(90)))).unwrap_err();
    assert!(matches!(rejection, MessageRejection::UnauthorizedStarter { .. }), "{rejection}");
    state.apply(&parse(&sign(begin, &operator()))).unwrap();
}

#[test]
fn once_new_shares_are_fixed_they_stay() {
    let mut harness = harness((4, 1), (4, 1), 4, 4, NO_FAULTS).with_rogues(&Rogue::Mute(Kind::Proof));
    harness.run_with_all_members();
    assert!(!harness.check_outcome());
    let rogue = *harness.rogues.keys().next().unwrap();
    assert_eq!(harness.ceremony.progress().awaited, [AwaitedMessage { member: rogue, kind: Kind::Ready }]);
    let begin = |harness: &mut Harness| {
        let begin = sign(harness.ceremony.begin(harness.members().collect()), &operator());
        harness.deliver(begin).unwrap_err()
    };
    let rejection = begin(&mut harness);
    assert!(matches!(rejection, MessageRejection::SharesFixed { attempt: 1 }), "{rejection}");
    assert!(outcome(&harness).is_none());
    harness.rogues.clear();
    harness.run();
    assert!(harness.check_outcome());
    let rejection = begin(&mut harness);
    assert!(matches!(rejection, MessageRejection::SharesMade { attempt: 1 }), "{rejection}");
}

#[test]
fn a_message_for_another_change_is_refused() {
    let log = reshare((4, 1), (4, 1), 4, 1, NO_FAULTS).log;
    let other = harness((4, 1), (4, 1), 3, 1, NO_FAULTS);
    let fresh = Harness::new(4, 1, 1, NO_FAULTS);
    for message in &log {
        let rejection = other.ceremony.clone().apply(&parse(message)).unwrap_err();
        assert!(
            matches!(rejection, MessageRejection::Change { expected, found } if expected != found),
            "{rejection}"
        );
        let rejection = fresh.ceremony.clone().apply(&parse(message)).unwrap_err();
        assert!(matches!(rejection, MessageRejection::Proposal { .. }), "{rejection}");
    }
}

#[test]
fn new_shares_count_for_their_change_only() {
    let harness = reshare((4, 1), (4, 1), 4, 1, NO_FAULTS);
    let (old, new_shares) = (harness.old.as_ref().unwrap(), outcome(&harness).unwrap());
    let until = Timestamp::from_seconds(9).unwrap();
    let later = Change::new(&old.trust, draft(4, 1), until).unwrap();
    let error = new_shares.check(&later, &old.trust).unwrap_err();
    assert!(
        matches!(error, NewSharesError::Threshold(threshold_signing::Error::WrongShare { .. })),
        "{error}"
    );
    let larger = Change::new(&old.trust, draft(7, 2), until).unwrap();
    let error = new_shares.check(&larger, &old.trust).unwrap_err();
    assert!(matches!(error, NewSharesError::Quorum { expected: 5, found: 3 }), "{error}");
    let foreign = OldKey::new((5, 1), (4, 1), 4);
    let error = new_shares.check(&foreign.change, &foreign.trust).unwrap_err();
    assert!(matches!(error, NewSharesError::Key { .. }), "{error}");
}

#[test]
fn a_resharings_transcript_gives_a_late_member_its_share() {
    let harness = reshare((4, 1), (4, 1), 3, 3, FAULTY);
    let old = harness.old.as_ref().unwrap();
    let mut approved = ApprovedChange::new(old.change.clone());
    let transcript = |approved: &ApprovedChange| {
        let (mut state, mut transcript) = (old.start(), ResharingTranscript::new(approved.clone()));
        for message in harness.log.iter().map(|message| parse(message)) {
            if state.apply(&message).is_ok() {
                transcript.push(message);
            }
        }
        let bytes = transcript.to_bytes();
        let parsed = ResharingTranscript::parse(&bytes).unwrap();
        assert_eq!(parsed.to_bytes(), bytes);
        parsed
    };
    let error = transcript(&approved).check(&old.trust).err().unwrap();
    assert!(
        matches!(error, TranscriptError::Change(crate::cluster::config_change::Error::TooFew { .. })),
        "{error}"
    );
    approved.approve(&old.trust, &operator()).unwrap();
    let (state, new_shares) = transcript(&approved).check(&old.trust).unwrap();
    assert_eq!(new_shares, outcome(&harness).unwrap());
    // A member that has not yet reported gets its share from the transcript.
    let secrets = harness.secrets(2).unwrap().rolled_back_to(Step::Reporting);
    let mut rng = ChaCha20Rng::seed_from_u64(1);
    let actions = state.next(&identity(2), None, Some(&secrets), &mut rng).unwrap();
    let Some(Action::Keep(secrets)) = actions.into_iter().next() else { panic!("expected secrets to store") };
    assert!(secrets.new_share(&old.trust_after(&new_shares)).is_some());
    // A truncated transcript.
    let (complete, mut cut) = (transcript(&approved), ResharingTranscript::new(approved.clone()));
    complete.messages.split_last().unwrap().1.iter().for_each(|message| cut.push(message.clone()));
    assert!(matches!(cut.check(&old.trust), Err(TranscriptError::Unshared)));
    let replay_after =
        |later: &ResharingTranscript, earlier: &ResharingTranscript, replayed: &ResharingTranscript| {
            later.replay_after(&old.trust, earlier, replayed.replay(&old.trust).unwrap()).unwrap().outcome()
        };
    assert_eq!(replay_after(&complete, &cut, &cut), Some(new_shares));
    assert_eq!(
        replay_after(&cut, &complete, &complete),
        None,
        "a shorter transcript is replayed from its start"
    );
    assert_eq!(replay_after(&complete, &complete, &cut), None, "known messages are not applied again");
}

#[test]
fn a_resharing_has_participants_once_it_has_begun() {
    assert!(OldKey::new((1, 0), (3, 0), 1).start().0.participants().is_empty());
    let harness = reshare((1, 0), (3, 0), 1, 0, NO_FAULTS);
    assert_eq!(harness.ceremony.participants(), [0, 1, 2]);
}
