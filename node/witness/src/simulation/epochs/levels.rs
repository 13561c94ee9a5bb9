//! Upgrades, and a reconfiguration below level 4. There a mail may stay pending for ever, so no run checks liveness.

use std::rc::Rc;
use std::sync::Arc;

use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::epoch::{EpochStart, write_starts};
use fairpost_proto::ids::Timestamp;
use fairpost_proto::log_entry::Command;
use fairpost_proto::trust::Trust;
use fairpost_proto::upgrade::{ApprovedUpgrade, Upgrade};
use rand::Rng as _;

use super::events::Event;
use super::fixture::OPERATOR;
use super::storage::ClaimedMails;
use super::{Cluster, HONEST, Seat};
use crate::epoch::next_view::{ClusterSignedConfig, NextViewRules, Requester, next_start};
use crate::epoch::tenure::HandoverStage;
use crate::signing::engine::Storage as _;
use crate::simulation::BYZANTINE;
use crate::simulation::disabled_rules::DisabledSafetyRule;
use crate::testing::signing_key;

impl Cluster<'_> {
    /// The operator asks for a level up to the next view's, or the Byzantine member for any. Both name any epoch.
    pub(super) fn upgrade(&mut self, seat: Seat) {
        let (world, storage) = (&self.plan[seat.0].inputs.world, self.member(seat).storage.clone());
        let level = if self.random.gen_bool(0.9) { self.random.gen_range(0..6) } else { self.random.r#gen() };
        let is_operator = level <= self.plan[1].trust.view().level().get() && self.random.gen_bool(0.5);
        let key = if is_operator { signing_key(OPERATOR) } else { world.identities[BYZANTINE].clone() };
        let epoch = self.random.gen_range(0..=world.view.epoch() + 1);
        let upgrade = ApprovedUpgrade::new(Upgrade { cluster: world.view.cluster(), epoch, level }, &key);
        let old_level = storage.level(&world.view).get();
        self.run(seat.0).append(Some(storage.branch()), &[Command::Upgrade(upgrade.to_bytes())]);
        let expected =
            if is_operator && epoch == world.view.epoch() { old_level.max(level) } else { old_level };
        assert_eq!(
            storage.level(&world.view).get(),
            expected,
            "not the level that the operator has approved"
        );
    }

    pub(super) fn play_claims(&mut self) {
        self.play_phase(80);
        let (world, next) = (&self.plan[0].inputs.world, &self.plan[1].trust);
        let honest_start = next_start(self.now(), world.view.parameters().skew);
        let from = if self.random.gen_bool(0.5) { honest_start } else { self.any_start() };
        let start = EpochStart::new(next.view(), from);
        let mut starts: Vec<_> =
            HONEST.into_iter().filter_map(|member| self.sign_start(member, start)).collect();
        starts.retain(|it| *it.payload() == start);
        assert!(from != honest_start || starts.len() == HONEST.len(), "one member blocks a change");
        starts.push(world.sign(BYZANTINE, start));
        if let Ok(agreed) = ClusterSignedConfig::new(Trust::clone(next), write_starts(&starts)) {
            let fork = self.random.gen_bool(0.4);
            self.start_epoch(fork, vec![Rc::new(agreed)]);
            self.play_phase(40);
            self.clock +=
                from.millis().saturating_sub(self.now().millis()) + self.random.gen_range(0..20_000);
            let member = self.random.gen_range(0..BYZANTINE);
            self.apply_event(Event::RaceEpochs, (1, member), self.focus_mail);
            (0..3).for_each(|_| self.play_phase(100));
        }
        self.check_safety();
    }

    /// The Byzantine member has seen the operator's request, and comes first with any view and start.
    fn sign_start(&mut self, member: usize, start: EpochStart) -> Option<Signed<EpochStart>> {
        let (key, false_start, proposal_index) =
            (signing_key(OPERATOR), self.any_start(), self.random.gen_range(0..2));
        let request = Signed::sign(start, key_id(&key.verifying_key()), &key);
        let requester = match self.disabled_rule {
            Some(DisabledSafetyRule::OperatorStart) => Requester::Operator,
            _ => Requester::Member { operator_start: request.bytes() },
        };
        let (member, proposals) = (self.member((0, member)), &self.plan[1].proposals);
        let clock = &|| member.now(self.clock).clock;
        let rules = NextViewRules {
            trust: &self.plan[0].trust,
            files: &member.storage,
            past: &member.rebuilder,
            clock,
        };
        let _ = rules.choose(&proposals[proposal_index], false_start, requester);
        let relayed = Requester::Member { operator_start: request.bytes() };
        let permit = rules.choose(&proposals[0], start.from, relayed).ok()?;
        Some(member.rebuilder.member.identity.sign_permitted(permit.start()))
    }

    pub(super) fn store_claims(&self, seat: Seat) {
        let storage = &self.member(seat).storage;
        let ids = self.fixture.mails.iter().map(|mail| mail.id);
        let mails = ids.filter(|id| {
            storage.voted_round(id).unwrap().is_some() || storage.standing(id).unwrap().is_some()
        });
        let claims = Arc::new(ClaimedMails { since: Timestamp::EPOCH, mails: mails.collect() });
        let claims = storage.disk(|disk| Arc::clone(disk.epoch.claims.get_or_insert(claims)));
        storage.tenure().reach(HandoverStage::Closed(claims));
    }

    pub(super) fn fetch_claims(&mut self, seat: Seat, queried_members: &[usize]) {
        let Some(old) = seat.0.checked_sub(1).filter(|old| *old >= self.oldest_epoch) else { return };
        for &other in queried_members {
            let claims = if other == BYZANTINE {
                let since =
                    if self.random.gen_bool(0.8) { Timestamp::EPOCH } else { self.run(old).any_time() };
                let mails =
                    self.fixture.mails.iter().map(|mail| mail.id).filter(|_| self.random.gen_bool(0.1));
                Some(Arc::new(ClaimedMails { since, mails: mails.collect() }))
            } else {
                self.member((old, other)).storage.disk(|disk| disk.epoch.claims.clone())
            };
            self.member(seat)
                .storage
                .disk(|disk| disk.epoch.claims_before.extend(claims.map(|it| (other as u16, it))));
        }
    }
}
