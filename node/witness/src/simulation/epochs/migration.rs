//! A hand-over by claims, as earlier releases made it, which a migration interrupts at any point.
//!
//! An old member's votes after its claims are only on claimed mails, so here they come before the claims. Each new
//! member converts a quorum's claims or imports closings, whatever the others do.

use std::collections::BTreeSet;

use fairpost_proto::ids::{ExchangeId, Timestamp, Verdict};
use rand::RngExt as _;

use super::fixture::{CREATION_TIMES, Fixture};
use super::{Cluster, HONEST, play_script};
use crate::epoch::claims::KeptMails;
use crate::signing::engine::Storage as _;
use crate::signing::persistent_state::PreviousEpochMailState;
use crate::simulation::BYZANTINE;
use crate::simulation::direct::Milestone;
use crate::simulation::disabled_rules::DisabledSafetyRule;
use crate::testing::after;

type Claims = BTreeSet<ExchangeId>;

impl Cluster<'_> {
    pub(super) fn play_migration(&mut self) {
        self.play_phase(60);
        let fork = self.random.random_bool(0.4);
        self.reconfigure(fork, 0);
        let latest_start = self.starts[1].iter().map(|start| start.starts_at).max().unwrap();
        self.clock = self.clock.max(latest_start.millis() - after(0).millis()) + 5_000;
        let claims = HONEST.map(|member| self.write_claims(member));
        for member in HONEST {
            self.inherit_revocations((1, member), &HONEST, false);
            self.convert_claims(member, &claims);
        }
        // The earlier release votes in the new epoch by the same rule as the conversion.
        self.force_some_votes();

        let is_finished = HONEST.map(|_| self.random.random_bool(0.6));
        for member in HONEST {
            let freezes = claims[member].is_some() && !self.is_disabled(DisabledSafetyRule::MigrationFreeze);
            self.member((0, member)).storage.disk(|disk| disk.epoch.is_frozen = freezes);
            if !is_finished[member] {
                self.member((1, member)).storage.disk(|disk| {
                    disk.epoch.inherited.retain(|_, state| !state.stays_with_earlier_epoch);
                    disk.epoch.completion = None;
                });
            }
            (0..2).for_each(|epoch| self.run(epoch).restart(member));
        }
        self.race_after_migration();
        self.play_phase(100);
        // The next change has to merge blocked mails with inherited ones.
        self.reconfigure(false, 4);
        self.clock += 80_000;
        self.play_phase(100);
        self.force_some_votes();
        self.check_safety();
        // A mail that claims have blocked stays undecided.
        if is_finished == [false; 3] {
            self.check_liveness(&self.fixture.mails[..CREATION_TIMES.len()]);
        }
    }

    /// The old member learns of the next epoch. It may be stopped before it has written its claims.
    fn write_claims(&mut self, member: usize) -> Option<Claims> {
        self.announce_view((0, member), &self.starts[1][0]);
        self.run(0).restart(member);
        let has_time = self.random.random_bool(0.85);
        let storage = &self.member((0, member)).storage;
        let is_claimed = |id: &ExchangeId| {
            storage.voted_round(id).unwrap().is_some() || storage.standing(id).unwrap().is_some()
        };
        let claims = self.fixture.mails.iter().map(|mail| mail.id).filter(is_claimed).collect();
        storage.disk(|disk| disk.epoch.is_frozen = has_time);
        self.run(0).restart(member);
        has_time.then_some(claims)
    }

    fn convert_claims(&mut self, member: usize, honest_claims: &[Option<Claims>; 3]) {
        let mut fetched = Vec::new();
        for other in self.random_members(0.85) {
            if other == BYZANTINE {
                let records_complete_after =
                    if self.random.random_bool(0.8) { Timestamp::EPOCH } else { self.run(0).any_time() };
                let ids = self.fixture.mails.iter().map(|mail| mail.id);
                fetched
                    .push((records_complete_after, ids.filter(|_| self.random.random_bool(0.1)).collect()));
            } else {
                fetched.extend(honest_claims[other].clone().map(|claims| (Timestamp::EPOCH, claims)));
            }
        }
        let missing = usize::from(self.is_disabled(DisabledSafetyRule::ClaimQuorum));
        let quorum = self.plan[0].trust.view().quorum().q() - missing;
        let storage = &self.member((1, member)).storage;
        let Some(kept) = KeptMails::from_claims(fetched, quorum, storage.tenure().boundary().unwrap()) else {
            return;
        };
        let is_kept =
            |id: &ExchangeId| kept.claims.iter().filter(|it| it.contains(id)).count() >= kept.min_claimants;
        let blocked = PreviousEpochMailState {
            stays_with_earlier_epoch: true,
            ..PreviousEpochMailState::blank(kept.records_complete_after)
        };
        let kept_ids = self.fixture.mails.iter().map(|mail| mail.id).filter(is_kept);
        storage.disk(|disk| {
            disk.epoch.inherited.extend(kept_ids.map(|id| (id, blocked.clone())));
            disk.epoch.completion = Some(kept.records_complete_after);
        });
    }

    /// The senders turn to the new epoch and the recipients to the old one, before its members notice its end.
    fn race_after_migration(&mut self) {
        for _ in 0..3 {
            let (mail, sources) = (self.any_mail(), self.random_members(0.9));
            for (epoch, verdict) in [(1, Verdict::Withdrawn), (0, Verdict::Released)] {
                let member = self.random.random_range(0..BYZANTINE);
                self.force_vote((epoch, member), mail, verdict, &sources);
            }
        }
    }
}

/// The owners give the first epoch up, although it has a token that no history has. Member 0 has converted a quorum's
/// claims, and the others have too few. After the next change, the mail's sender withdraws it.
fn withdraw_after_giving_up(cluster: &mut Cluster<'_>) {
    let mail = cluster.start_first_epoch();
    cluster.force_pair(mail, Verdict::Released, Milestone::Token);
    for epoch in [0, 1] {
        cluster.reconfigure(false, 0);
        cluster.clock += 120_000;
        HONEST.into_iter().for_each(|member| cluster.run(epoch).answer_rollback_check(member));
        cluster.pass_on_revocations(epoch, &HONEST);
        cluster.oldest_epoch = 1;
    }
    let blocked = PreviousEpochMailState {
        stays_with_earlier_epoch: true,
        ..PreviousEpochMailState::blank(Timestamp::EPOCH)
    };
    cluster.member((1, 0)).storage.disk(|disk| {
        disk.epoch.inherited.insert(mail.id, blocked);
        disk.epoch.completion = Some(Timestamp::EPOCH);
    });
    for member in HONEST {
        cluster.run(2).answer_rollback_check(member);
        cluster.backfill((2, member), &[0, 1, BYZANTINE], false);
        // The mail's closings may come from other members than the lists.
        cluster.import((2, member), mail, &[1, 2, BYZANTINE], false);
        cluster.backfill((2, member), &[0, 1, BYZANTINE], false);
        cluster.backfill((2, member), &HONEST, false);
        assert!(cluster.completion((2, member)).is_some(), "the import completes");
    }
    cluster.force_pair(mail, Verdict::Withdrawn, Milestone::Token);
    cluster.verdict(mail);
}

#[test]
fn a_given_up_hand_over_brings_no_second_verdict() {
    let fixture = Fixture::new(0);
    let failures = |rule| {
        Vec::from_iter(
            (1..20).filter_map(|seed| play_script(&fixture, rule, seed, withdraw_after_giving_up).err()),
        )
    };
    assert_eq!(failures(None), [""; 0]);
    let without_rule = failures(Some(DisabledSafetyRule::BlankSince));
    assert!(without_rule.iter().any(|failure| failure.contains("two verdicts")), "{without_rule:?}");
}
