//! Scripted tests of what an epoch inherits.

use fairpost_proto::cluster_config::Parameters;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Span, Timestamp, Verdict};
use fairpost_proto::log_entry::Command;
use fairpost_proto::request::Method;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

use super::fixture::Fixture;
use crate::epoch::closing::Closing;
use crate::epoch::import::{CollectedClosings, ImportRules, ImportedMailState};
use crate::epoch::next_view::{Error, NextViewRules, Requester};
use crate::messages::MAX_EVIDENCE_ITEMS;
use crate::records::may_answer;
use crate::signing::engine::Storage as _;
use crate::signing::persistent_state::PreviousEpochMailState;
use crate::simulation::{BYZANTINE, Run};
use crate::testing::{LIFETIME, after, signing_key};

/// Imports the first mail into epoch 2 from these closings.
fn import_first_mail(fixture: &Fixture, closings: [Closing; 3]) -> ImportedMailState {
    let (plan, tokens) = (fixture.plan(0), &fixture.verifier);
    let (trust, before) = (&plan[2].trust, plan[1].trust.view());
    let rules = ImportRules { trust, previous_view: before, was_member: false, now: after(9), tokens };
    let answers = CollectedClosings {
        by_member: closings.into_iter().enumerate().collect(),
        ..CollectedClosings::default()
    };
    rules.merge_closings(fixture.mails[0].id, &answers).unwrap()
}

fn erased_record(fixture: &Fixture, epoch: u32) -> VerdictRecord {
    let (mail, dropped) = (&fixture.mails[0], Some(after(0)));
    let (leaf, token) =
        (mail.leaf(Verdict::Released, Timestamp::EPOCH), fixture.token(mail, Verdict::Released));
    VerdictRecord { epoch, leaf, nro: None, evidence: None, dropped, certificate: None, token }
}

#[test]
fn a_misdated_token_stalls_no_hand_over() {
    let fixture = Fixture::new(0);
    let closing = Closing { record: erased_record(&fixture, 2).to_bytes(), ..Closing::default() };
    let finding = import_first_mail(&fixture, [closing, Closing::default(), Closing::default()]);
    assert!(matches!(finding, ImportedMailState::Decided(_)));
}

#[test]
fn other_evidence_crowds_out_no_certified_evidence() {
    let fixture = Fixture::new(0);
    let (mail, world) = (&fixture.mails[0], &fixture.plan(0)[1].inputs.world);
    let encode = |verdict| Command::Party(mail.commands[&verdict].clone()).to_bytes();
    let mut evidence = vec![encode(Verdict::Released); MAX_EVIDENCE_ITEMS];
    evidence.push(encode(Verdict::Withdrawn));
    let certificate = world.certificate(mail.leaf(Verdict::Withdrawn, after(1)), &[0, 1, 2]).to_bytes();
    let closings = [
        Closing { evidence, ..Closing::default() },
        Closing { certificate, ..Closing::default() },
        Closing::default(),
    ];
    let ImportedMailState::Undecided { evidence, .. } = import_first_mail(&fixture, closings) else {
        panic!("nobody has a token")
    };
    assert_eq!(evidence, [mail.commands[&Verdict::Withdrawn].clone()]);
}

#[test]
fn former_members_alone_certify_nothing() {
    let fixture = Fixture::new(0);
    let (mail, first) = (&fixture.mails[0], &fixture.plan(0)[0]);
    let certify = |leaf| first.inputs.world.certificate(leaf, &[0, 1, 2]).to_bytes();
    let closing = |round| {
        let leaf = Leaf {
            round: VotingRound::new(round).unwrap(),
            ..mail.leaf(Verdict::Expired, after(2 * LIFETIME))
        };
        Closing { certificate: certify(leaf), ..Closing::default() }
    };
    assert!(import_first_mail(&fixture, [closing(1), Closing::default(), Closing::default()]).is_blank());
    assert!(!import_first_mail(&fixture, [closing(1), closing(2), Closing::default()]).is_blank());

    let mut erased = erased_record(&fixture, 0);
    erased.certificate = Some(certify(erased.leaf));
    assert!(!may_answer(&erased, Method::Proof, &first.trust, mail.created, after(9)));
}

/// Versions before 0.4.0 may have inherited such a certificate.
#[test]
fn no_member_votes_for_an_unprovable_leaf() {
    let fixture = Fixture::new(0);
    let (mail, plan) = (&fixture.mails[0], fixture.plan(0));
    for (verdict, time, is_valid) in [
        (Verdict::Released, LIFETIME - 1, true),
        (Verdict::Released, LIFETIME, false),
        (Verdict::Expired, LIFETIME + 29, false),
        (Verdict::Expired, LIFETIME + 30, true),
    ] {
        let mut run = Run::unforked(&plan[2].inputs, None);
        let certificate = Some(plan[0].inputs.world.certificate(mail.leaf(verdict, after(time)), &[0, 1, 2]));
        let inherited =
            PreviousEpochMailState { certificate, ..PreviousEpochMailState::blank(Timestamp::EPOCH) };
        run.append(None, &[mail.commands[&Verdict::Released].clone().into()]);
        for member in &mut run.members[..BYZANTINE] {
            member.storage.disk(|disk| disk.epoch.inherited.insert(mail.id, inherited.clone()));
            member.work(run.clock, usize::MAX, None, &mut run.network);
        }
        run.clock += 2_000;
        run.try_open_round(1, 0, &[0, 1, 2], 0.0);
        assert_eq!(run.logs.last_round(0, &mail.id), VotingRound::new(2));
        run.apply_and_vote(0);
        let has_voted = run.members[0].storage.voted_round(&mail.id).unwrap().is_some();
        assert_eq!(has_voted, is_valid, "{verdict} at {time}");
    }
}

#[test]
fn no_view_makes_a_certified_expiry_unprovable() {
    let fixture = Fixture::new(0);
    let epoch = &fixture.plan(0)[1];
    let run = Run::unforked(&epoch.inputs, None);
    let (files, rebuilder) = (&run.members[0].storage, &run.members[0].rebuilder);
    let choose = |seconds| {
        let rules = Parameters { grace: Span::from_seconds(seconds), ..*epoch.trust.view().parameters() };
        let next = fixture.successor(epoch, rules, signing_key(30), &mut ChaCha8Rng::seed_from_u64(1));
        let rules =
            NextViewRules { trust: &epoch.trust, store: files, stored_state: rebuilder, clock: &|| after(0) };
        rules.choose(&next.proposals[0], after(40), Requester::Operator)
    };
    assert!(matches!(choose(31), Err(Error::LongerGrace)));
    assert!(choose(29).is_ok());
}
