//! What honest operators do by accident: all clocks jump ahead and come back, and a change is cancelled at some members
//! while others sign it. The operators then do only what the refusals advise.

use fairpost_proto::ids::Verdict;
use rand::RngExt as _;

use super::events::Event;
use super::fixture::{CREATION_TIMES, Fixture, SEEDS_PER_FIXTURE};
use super::{Cluster, HONEST, Seat, play_script};
use crate::epoch::next_view::{
    Error, NextViewRules, NextViewStore as _, Requester, SignedNextConfig, next_start,
};
use crate::signing::engine::Storage as _;
use crate::simulation::disabled_rules::DisabledSafetyRule;
use crate::simulation::{BYZANTINE, Run, first_seed, seeds};
use crate::testing::after;

impl Cluster<'_> {
    pub(super) fn play_accidents(&mut self) {
        let fork = self.random.random_bool(0.3);
        self.start_epoch(fork, Vec::new());
        if self.has_claims() {
            return self.play_migration();
        }
        for _ in 0..2 {
            self.play_phase(10);
            if self.random.random_bool(0.7) {
                self.jump_clocks();
            }
            self.change_with_cancellations();
        }
        self.clock += 120_000;
        let mails = &self.fixture.mails[..CREATION_TIMES.len()];
        for epoch in self.oldest_epoch..self.newest() {
            self.pass_on_revocations(epoch, &HONEST);
            mails.iter().for_each(|mail| self.apply_event(Event::ForceVote, (epoch + 1, 0), mail));
        }
        self.play_phase(60);
        // An epoch that was started in the future takes over only then.
        self.clock += self.latest_clock.millis().saturating_sub(self.now().millis());
        self.check_liveness(mails);
    }

    /// Mails are decided, and perhaps a change is applied, while all clocks are ahead.
    fn jump_clocks(&mut self) {
        let real_clock = self.clock;
        self.clock += self.random.random_range(30_000..300_000);
        self.force_some_votes();
        self.disturb_ledgers(self.newest(), self.focus_mail);
        if self.random.random_bool(0.2) {
            self.change_with_cancellations();
        }
        self.latest_clock = self.latest_clock.max(self.now());
        self.clock = real_clock;
    }

    fn change_with_cancellations(&mut self) {
        let epoch = self.newest();
        if self.random.random_bool(0.2) && self.disabled_rule.is_none() {
            self.rival_signers.insert((epoch, self.random.random_range(0..BYZANTINE)));
        }
        for _ in 0..self.random.random_range(0..10) {
            let seat = (epoch, self.random.random_range(0..BYZANTINE));
            match self.random.random_range(0..6) {
                0 | 1 => self.member(seat).storage.disk(|disk| disk.epoch.is_cancelled = true),
                2 => self.member(seat).storage.disk(|disk| disk.epoch.is_reinstated = true),
                3 => self.run(epoch).restart(seat.1),
                _ => _ = self.ask_to_sign(seat),
            }
        }
        while HONEST.into_iter().filter(|member| self.ask_to_sign((epoch, *member))).count() < 2 {
            let mut was_reinstated = true;
            for member in HONEST {
                let storage = &self.member((epoch, member)).storage;
                was_reinstated &= storage.disk(|disk| std::mem::replace(&mut disk.epoch.is_reinstated, true));
            }
            assert!(!was_reinstated || self.now() < self.latest_clock, "a change never ends");
            self.clock += 5_000;
        }
        let fork = self.random.random_bool(0.3);
        self.reconfigure(fork, 0);
    }

    /// Returns whether the member has signed the planned view.
    fn ask_to_sign(&mut self, seat: Seat) -> bool {
        let view = self.plan[seat.0 + 1].trust.view();
        let from = next_start(self.now(), view.parameters().skew);
        let storage = self.member(seat).storage.clone();
        let had_not_signed = storage.successor().unwrap().is_none();
        let is_vetoed = storage.disk(|disk| disk.epoch.is_cancelled && !disk.epoch.is_reinstated);
        if self.is_disabled(DisabledSafetyRule::StoredVotes) && had_not_signed && !is_vetoed && seat.0 == 0 {
            let signed = SignedNextConfig { view: view.clone(), starts_at: from };
            storage.put_successor(&signed).unwrap();
            storage.tenure().set_end_from_next_view(Some(&signed), None);
        }
        let has_signed = self.sign_next_view(seat, from).is_some();
        assert!(!(had_not_signed && is_vetoed && has_signed), "a cancelled change is signed");
        has_signed
    }
}

#[test]
#[ignore = "system, ci, long: slow"]
fn with_accidents_fairness_holds() {
    play_accident_seeds(20);
}

#[test]
#[ignore = "system, ci: slow"]
fn fairness_holds_for_100_seeds() {
    play_accident_seeds(100);
}

fn play_accident_seeds(min_seeds: u64) {
    let (seeds, mut fixture) = (seeds(min_seeds), Fixture::new(first_seed()));
    for seed in seeds {
        if seed.is_multiple_of(SEEDS_PER_FIXTURE) {
            fixture = Fixture::new(seed);
        }
        assert_eq!(play_script(&fixture, None, seed, Cluster::play_accidents).err(), None);
    }
}

#[test]
#[ignore = "system, ci: slow"]
fn trust_in_a_corrected_clock_is_found() {
    let fixture = Fixture::new(0);
    let failure = |rule, seed| play_script(&fixture, rule, seed, Cluster::play_accidents).err();
    let shows_violation = |seed: &u64| {
        failure(Some(DisabledSafetyRule::StoredVotes), *seed).is_some_and(|it| it.contains("two verdicts"))
    };
    let seed = (0..SEEDS_PER_FIXTURE).find(shows_violation).expect("no seed shows the violation");
    assert_eq!(failure(None, seed), None);
}

#[test]
fn only_a_mail_dated_ahead_delays_changes() {
    let fixture = Fixture::new(0);
    let plan = fixture.plan(0);
    let (old, postdated) = (&fixture.mails[0], &fixture.mails[5]);
    // Without the entry, the member knows only when it has voted.
    for (mail, lost_entries, expected) in
        [(old, 0, None), (postdated, 0, Some(postdated.created)), (postdated, 1, Some(after(210)))]
    {
        let mut run = Run::unforked(&plan[0].inputs, None);
        run.clock = 200_000;
        run.members[0].clock_offset = 0;
        run.append(None, &[mail.commands[&Verdict::Released].clone().into()]);
        run.force_vote([0, 1], &mail.id);
        run.members[0].storage.crash(lost_entries);
        let (files, rebuilder) = (&run.members[0].storage, &run.members[0].rebuilder);
        let rules = NextViewRules {
            trust: &plan[0].trust,
            store: files,
            stored_state: rebuilder,
            clock: &|| after(1),
        };
        assert_eq!(rules.blocking_future_date().unwrap(), expected);
        match rules.choose(&plan[1].proposals[0], after(41), Requester::Operator) {
            Err(Error::LaterMail(created)) => assert_eq!(Some(created), expected),
            other => assert!(other.is_ok() && expected.is_none()),
        }
    }
}

#[test]
fn a_reinstated_change_does_not_expire() {
    let fixture = Fixture::new(0);
    let plan = fixture.plan(0);
    let run = Run::unforked(&plan[0].inputs, None);
    let (files, rebuilder) = (&run.members[0].storage, &run.members[0].rebuilder);
    let rules = NextViewRules {
        trust: &plan[0].trust,
        store: files,
        stored_state: rebuilder,
        clock: &|| after(200_000),
    };
    let choose = || rules.choose(&plan[1].proposals[0], after(200_040), Requester::Operator);
    assert!(matches!(choose(), Err(Error::Change(_))));
    files.disk(|disk| disk.epoch.is_reinstated = true);
    assert!(choose().is_ok());
}
