//! The steps of a reconfiguration, in the server's place: it carries the messages, and the witness decides.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use fairpost_proto::cose::Signed;
use fairpost_proto::epoch::{EpochStart, write_starts};
use fairpost_proto::ids::{Span, Timestamp};
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::trust::Trust;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::fixture::{Mail, RETENTION};
use super::{Cluster, HONEST, Seat};
use crate::epoch::closing::Closing;
use crate::epoch::import::{CollectedClosings, ImportRules, ImportedMailState};
use crate::epoch::next_view::{
    ClusterSignedConfig, NextViewRules, NextViewStore as _, Requester, next_start,
};
use crate::epoch::revocations::{Listing, RevocationDates, RevocationList, RevocationReports, Source};
use crate::quorums::{ImportedLists, ListSource};
use crate::records::{evidence_rank, is_final};
use crate::signing::engine::{SignedMessageRebuilder, Storage as _};
use crate::signing::persistent_state::PreviousEpochMailState;
use crate::simulation::disabled_rules::DisabledSafetyRule;
use crate::simulation::{BYZANTINE, Faults, Run};

impl Cluster<'_> {
    /// Has the next view signed, with this many `events` between two members, and starts its epoch.
    pub(super) fn reconfigure(&mut self, fork: bool, events: usize) {
        let (old, plan) = (self.newest(), self.plan);
        let (world, next) = (&plan[old].inputs.world, &plan[old + 1]);
        let (mut starts, mut agreed_starts) = (BTreeMap::<_, BTreeMap<_, _>>::new(), Vec::new());
        // The Byzantine member or an operator asks for any start. That member signs all, so several can get a quorum.
        let (mut from, mut attempts) = (self.any_start(), 0..100);
        while agreed_starts.is_empty() || self.random.random_bool(0.2) {
            assert!(attempts.next().is_some(), "no start is agreed");
            for member in self.random_members(0.8).into_iter().filter(|member| *member != BYZANTINE) {
                self.play(events);
                if let Some(start) = self.sign_next_view((old, member), from) {
                    starts.entry(start.payload().from).or_default().insert(member, start);
                }
            }
            let quorums = starts.iter().filter(|(_, honest)| honest.len() >= 2);
            agreed_starts = Vec::from_iter(quorums.map(|(from, honest)| {
                let byzantine_start = world.sign(BYZANTINE, EpochStart::new(next.trust.view(), *from));
                let all: Vec<_> = honest.values().cloned().chain([byzantine_start]).collect();
                Rc::new(ClusterSignedConfig::new(Trust::clone(&next.trust), write_starts(&all)).unwrap())
            }));
            from = match self.random.random_range(0..3) {
                0 => self.any_start(),
                // Members retry with the latest start that one of them has signed.
                1 => starts.keys().last().copied().unwrap_or(from),
                _ => next_start(self.now(), world.view.parameters().skew),
            };
        }
        self.start_epoch(fork, agreed_starts);
    }

    /// A start time for the next epoch, often at either end of the window in which all honest members sign.
    pub(super) fn any_start(&mut self) -> Timestamp {
        match self.random.random_range(0..3) {
            0 => self.now().plus(Span::from_seconds(30)),
            1 => self.now().plus(Span::from_seconds(65)),
            _ => self.run(self.newest()).any_time(),
        }
    }

    pub(super) fn sign_next_view(&mut self, seat: Seat, from: Timestamp) -> Option<Signed<EpochStart>> {
        self.run(seat.0).answer_rollback_check(seat.1);
        let (member, next) = (self.member(seat), &self.plan[seat.0 + 1]);
        let (now, boundary) = (member.now(self.clock).clock, member.storage.tenure().boundary());
        let (clock, facts) = match self.disabled_rule {
            Some(DisabledSafetyRule::StartWindow) => (now.max(from), member.storage.clone()),
            Some(DisabledSafetyRule::Boundary) => (now, member.storage.without_boundary()),
            _ => (now, member.storage.clone()),
        };
        let rebuilder = &SignedMessageRebuilder { storage: facts, ..member.rebuilder.clone() };
        let rules = NextViewRules {
            trust: &self.plan[seat.0].trust,
            store: &member.storage,
            stored_state: rebuilder,
            clock: &|| clock,
        };
        if self.rival_signers.contains(&seat) {
            for proposal in next.proposals.iter().rev() {
                let permit = rules.choose(proposal, from, Requester::Operator).ok()?;
                assert_ne!(permit.subject().view.digest(), next.trust.view().digest(), "two next views");
            }
            return None;
        }
        let member_permit = rules.choose(&next.proposals[1], from, Requester::Member { operator_start: &[] });
        let permit = rules.choose(&next.proposals[0], from, Requester::Operator).ok()?;
        let rival_permit = rules.choose(&next.proposals[1], from, Requester::Operator);
        for permit in member_permit.iter().chain(&rival_permit).chain([&permit]) {
            let permit = member.engine.release_view_share(permit).unwrap();
            assert_eq!(*permit.subject(), next.trust.view().message(), "two next views");
        }
        if self.is_disabled(DisabledSafetyRule::Boundary) {
            member
                .storage
                .tenure()
                .set_end_from_next_view(member.storage.successor().unwrap().as_ref(), None);
        }
        // Another member may have stopped voting already, and the next epoch waits for its start.
        let latest = now.max(boundary.unwrap_or(now)).plus(Span::from_seconds(70));
        assert!(permit.subject().starts_at <= latest, "new mails wait for a distant start");
        Some(member.rebuilder.member.identity.sign_permitted(permit.start()))
    }

    pub(super) fn start_epoch(&mut self, fork: bool, starts: Vec<Rc<ClusterSignedConfig>>) {
        let inputs = &self.plan[self.runs.len()].inputs;
        let faults = Faults { byzantine: true, fork, disabled_rule: self.disabled_rule };
        let mut run = Run::new(inputs, faults, self.random.random());
        run.clock = self.clock;
        for member in HONEST {
            run.members[member].clock_offset = self.random.random_range(-4_000..4_000);
            run.members[member].storage.disk(|disk| {
                disk.epoch.signed_config = starts.choose(&mut self.random).cloned();
                disk.epoch.history = self.histories.entry(inputs.world.key(member)).or_default().clone();
            });
            run.restart(member);
        }
        self.runs.push(run);
        self.starts.push(starts);
        self.replay_abandoned_views();
    }

    /// Announces a view to the member. Returns the next view that it has stored afterwards.
    pub(super) fn announce_view(
        &self,
        seat: Seat,
        announced: &Rc<ClusterSignedConfig>,
    ) -> Option<Rc<ClusterSignedConfig>> {
        let is_next = match self.disabled_rule {
            Some(DisabledSafetyRule::Predecessor) => announced.trust.view().epoch() as usize == seat.0 + 1,
            _ => announced.follows(&self.plan[seat.0].trust),
        };
        self.member(seat).storage.disk(|disk| {
            if is_next {
                disk.epoch.next.get_or_insert(Rc::clone(announced));
            }
            disk.epoch.next.clone()
        })
    }

    /// The member learns of the next epoch, and freezes if that has begun.
    pub(super) fn end_epoch(&mut self, seat: Seat, crashes: bool) {
        let Some(next) = self.starts.get(seat.0 + 1).and_then(|all| all.choose(&mut self.random)) else {
            return;
        };
        let member = self.member(seat);
        let next = self.announce_view(seat, next).expect("the next view is refused");
        let planned = self.plan[seat.0 + 1].trust.view();
        assert_eq!(next.trust.view().digest(), planned.digest(), "an abandoned view ends an epoch");
        member
            .storage
            .tenure()
            .set_end_from_next_view(member.storage.successor().unwrap().as_ref(), Some(&next));
        let is_over = member.now(self.clock).clock > next.starts_at;
        if is_over && member.engine.freeze() {
            if crashes {
                // The next epoch may ask for a closing before the crash, while the freeze is unsynced.
                let quorum = [seat.1, (seat.1 + 1) % BYZANTINE, BYZANTINE];
                self.import((seat.0 + 1, seat.1), self.focus_mail, &quorum, false);
                return self.run(seat.0).restart(seat.1);
            }
            member.storage.disk(|disk| disk.epoch.is_frozen = true);
            member.storage.tenure().mark_freeze_synced();
        }
    }

    /// All honest members end `epoch`, and those of the next one inherit the revocations from `queried_members`.
    pub(super) fn pass_on_revocations(&mut self, epoch: usize, queried_members: &[usize]) {
        HONEST.into_iter().for_each(|member| self.end_epoch((epoch, member), false));
        for member in HONEST {
            self.inherit_revocations((epoch + 1, member), queried_members, false);
        }
    }

    /// The member's revocations: inherited, in its ledger, and synced outside it.
    pub(super) fn revoked_at(&self, seat: Seat) -> RevocationList {
        let storage = &self.member(seat).storage;
        storage
            .logged_revocations()
            .into_iter()
            .chain(storage.disk(|disk| disk.epoch.synced_revocations.clone()))
            .chain(RevocationList::clone(&storage.revocations().list()))
            .collect()
    }

    /// Fetches the revocations from these members of the previous epoch, or of the member's own if `is_relayed`.
    pub(super) fn inherit_revocations(&mut self, seat: Seat, queried_members: &[usize], is_relayed: bool) {
        let (storage, oldest_epoch) = (self.member(seat).storage.clone(), self.oldest_epoch);
        let Some(signed_config) = storage.disk(|disk| disk.epoch.signed_config.clone()) else { return };
        let reports =
            RevocationReports::new(Arc::clone(&self.plan[seat.0].trust), None, &storage.revocations().list());
        let epoch = seat.0 - usize::from(!is_relayed);
        for &other in queried_members.iter().filter(|_| epoch >= oldest_epoch) {
            let source = Source { epoch: epoch as u32, member: other as u16 };
            let mut listing = Listing { is_complete: true, has_ended: true, ..Listing::default() };
            if other != BYZANTINE {
                let member = self.member((epoch, other));
                let list = if is_relayed {
                    member.storage.revocations().list()
                } else {
                    self.revoked_at((epoch, other)).into()
                };
                let approved = list.iter().map(|(id, it)| (*id, it.approved.to_vec())).collect();
                assert!(reports.accept(source, approved));
                listing.dates = Arc::new(list.iter().map(|(id, it)| (*id, it.revoked_at)).collect());
                listing.is_complete = member.engine.has_all_revocations(is_relayed);
                listing.has_ended = member.storage.disk(|disk| disk.epoch.next.is_some());
            } else if self.random.random_bool(0.2) {
                listing.dates = Arc::new(self.false_revocation(&reports, source));
            }
            reports.put(source, listing);
        }
        if let Some(list) = reports.inherited_list(&signed_config, storage.revocations(), None, self.now()) {
            assert!(
                list.keys().all(|it| self.submitted_revocations.contains(it)),
                "a revocation that no operator has approved"
            );
            storage.disk(|disk| disk.epoch.revocations = Some(list.clone()));
            storage.revocations().set(list, true);
        }
    }

    /// The Byzantine member lists any certificate with any date, and approves it itself unless an operator has.
    fn false_revocation(&mut self, reports: &RevocationReports, source: Source) -> RevocationDates {
        let (mail, world) = (self.any_mail(), &self.plan[source.epoch as usize].inputs.world);
        let mut revocation = mail.revocations[0].clone();
        let certificate = revocation.revocation().certificate;
        if !self.submitted_revocations.contains(&certificate) {
            let der = mail.nro().signer().certificates()[0].clone();
            revocation = ApprovedRevocation::new(world.view.cluster(), der).unwrap();
            revocation.approve(&world.identities[BYZANTINE]);
        }
        let _ = reports.accept(source, vec![(certificate, revocation.to_bytes())]);
        [(certificate, self.run(source.epoch as usize).any_time())].into()
    }

    fn closing(&mut self, seat: Seat, mail: &Mail, is_relayed: bool) -> Option<Closing> {
        if seat.0 < self.oldest_epoch {
            return None;
        }
        if seat.1 == BYZANTINE {
            return Some(self.false_closing(mail, seat.0 - usize::from(is_relayed)));
        }
        let (member, record) = (self.member(seat), self.find_record(seat, mail));
        let imported_state = member
            .storage
            .imported_state(&mail.id)
            .or((seat.0 == 0).then_some(PreviousEpochMailState::blank(Timestamp::EPOCH)));
        if is_relayed {
            let record = record.filter(|it| (it.epoch as usize) < seat.0);
            let is_unreadable = record.is_none() && self.history(seat).has(&mail.id);
            return member.engine.imported_closing(&mail.id, record, imported_state, is_unreadable).unwrap();
        }
        let imported_state =
            imported_state.or(self.unknown_past_until(seat).map(PreviousEpochMailState::blank));
        let closing = member.engine.closing(&mail.id, record, imported_state).unwrap()?;
        let needs_evidence = member.storage.certificate_location(&mail.id).unwrap().is_some()
            && self.now().plus(Span::from_seconds(10)) < mail.created.plus(RETENTION);
        let has_evidence = !closing.record.is_empty() || !closing.evidence.is_empty();
        assert!(has_evidence || !needs_evidence, "a closing has a certificate without evidence");
        Some(closing)
    }

    /// Returns whether the member has the mail's state afterwards.
    pub(super) fn import(
        &mut self,
        seat: Seat,
        mail: &Mail,
        queried_members: &[usize],
        are_relayed: bool,
    ) -> bool {
        let (storage, (epoch, member)) = (self.member(seat).storage.clone(), seat);
        if !storage.tenure().has_closings() {
            return true;
        }
        let previous = if self.is_disabled(DisabledSafetyRule::FinalRecord) { 0 } else { epoch as u32 - 1 };
        let record = self.history(seat).find(&mail.id);
        if record.is_some_and(|it| is_final(evidence_rank(&it), it.epoch, previous))
            || storage.imported_state(&mail.id).is_some()
        {
            return true;
        }
        let mut answers = CollectedClosings { are_relayed, ..CollectedClosings::default() };
        let previous_seat = self.seat_in(epoch - 1, seat);
        if let Some(previous_seat) = previous_seat.filter(|it| it.1 != BYZANTINE && it.0 >= self.oldest_epoch)
        {
            answers.own = self.closing(previous_seat, mail, false);
            if answers.own.is_none() && self.member(previous_seat).engine.gives_closings() {
                return false;
            }
        }
        for &other in queried_members.iter().filter(|other| !are_relayed || **other != member) {
            let closing = self.closing((epoch - usize::from(!are_relayed), other), mail, are_relayed);
            answers.by_member.extend(closing.map(|closing| (other, closing)));
        }
        if self.is_disabled(DisabledSafetyRule::InheritedCertificates) {
            answers.by_member.values_mut().for_each(|closing| closing.certificate.clear());
        }
        if (self.is_disabled(DisabledSafetyRule::Corroboration)
            || self.is_disabled(DisabledSafetyRule::LeafTime))
            && answers.by_member.len() >= if are_relayed { 2 } else { 3 }
            && let Some(certificate) =
                answers.by_member.get(&BYZANTINE).map(|closing| closing.certificate.clone())
        {
            answers.by_member.insert(BYZANTINE + 1, Closing { certificate, ..Closing::default() });
        }
        let rules = ImportRules {
            trust: &self.plan[epoch].trust,
            previous_view: self.plan[epoch - 1].trust.view(),
            was_member: previous_seat.is_some(),
            now: self.member(seat).now(self.clock).clock,
            tokens: &self.fixture.verifier,
        };
        let Ok(finding) = rules.merge_closings(mail.id, &answers) else { return false };
        match (finding.is_blank(), finding) {
            (_, ImportedMailState::Decided(record)) => self.history(seat).put(record),
            (true, ImportedMailState::Undecided { inherited, .. }) => {
                storage.state().blank.borrow_mut().insert(mail.id, inherited.records_complete_after);
            }
            (false, ImportedMailState::Undecided { inherited, evidence, receipt }) => storage.disk(|disk| {
                self.pending_imports += 1;
                disk.epoch.inherited.insert(mail.id, inherited);
                disk.epoch.evidence.insert(mail.id, evidence);
                let earlier_receipt = receipt
                    .filter(|it| disk.receipts.get(&mail.id).is_none_or(|own| own.seen_at > it.seen_at));
                disk.receipts.extend(earlier_receipt.map(|receipt| (mail.id, receipt)));
            }),
        }
        true
    }

    /// The `records_complete_after` that a member reports in place of an import that it can no longer make.
    fn unknown_past_until(&self, seat: Seat) -> Option<Timestamp> {
        self.member(seat).storage.tenure().boundary().filter(|_| seat.0 == self.oldest_epoch)
    }

    pub(super) fn completion(&self, seat: Seat) -> Option<Timestamp> {
        self.member(seat)
            .storage
            .disk(|disk| disk.epoch.completion)
            .or((seat.0 == 0).then_some(Timestamp::EPOCH))
    }

    /// Imports all mails that these members list: those of the previous epoch, or of the own one if `is_relayed`.
    pub(super) fn backfill(&mut self, seat: Seat, queried_members: &[usize], is_relayed: bool) {
        if self.completion(seat).is_some() {
            return;
        }
        let mut lists =
            ImportedLists::new(self.plan[seat.0 - 1].trust.view(), self.plan[seat.0].trust.view());
        if self.is_disabled(DisabledSafetyRule::ListQuorum) {
            lists.add(ListSource::OldMember(BYZANTINE + 1), Timestamp::EPOCH, Timestamp::EPOCH);
            lists.add(ListSource::Peer(BYZANTINE + 1), Timestamp::EPOCH, Timestamp::EPOCH);
        }
        for &other in queried_members {
            while other == BYZANTINE && self.random.random_bool(0.3) {
                let listed_mail = self.fixture.mails.choose(&mut self.random).unwrap();
                self.import(seat, listed_mail, queried_members, is_relayed);
            }
            let records_complete_after = match other {
                BYZANTINE if self.random.random_bool(0.5) => Some(Timestamp::EPOCH),
                BYZANTINE => Some(self.run(seat.0).any_time()),
                _ => self.import_list(seat, other, queried_members, is_relayed),
            };
            let lister = if is_relayed { ListSource::Peer(other) } else { ListSource::OldMember(other) };
            let blank_since = self.member(seat).storage.state().blank.borrow().values().copied().max();
            let blank_since = blank_since.filter(|_| !self.is_disabled(DisabledSafetyRule::BlankSince));
            if let Some(records_complete_after) = records_complete_after.and_then(|records_complete_after| {
                lists.add(lister, records_complete_after, blank_since.unwrap_or(Timestamp::EPOCH))
            }) {
                return self
                    .member(seat)
                    .storage
                    .disk(|disk| disk.epoch.completion = Some(records_complete_after));
            }
        }
    }

    fn import_list(
        &mut self,
        seat: Seat,
        other: usize,
        queried_members: &[usize],
        is_relayed: bool,
    ) -> Option<Timestamp> {
        let lister = (seat.0 - usize::from(!is_relayed), other);
        let storage = self.member(lister).storage.clone();
        let records_complete_after =
            self.completion(lister).or(self.unknown_past_until(lister).filter(|_| !is_relayed));
        let records_complete_after =
            records_complete_after.filter(|_| is_relayed || storage.tenure().is_freeze_synced())?;
        for mail in &self.fixture.mails {
            let is_own = storage.certificate_location(&mail.id).unwrap().is_some()
                || storage.voted_round(&mail.id).unwrap().is_some()
                || !self.member(lister).evidence(&mail.id).is_empty();
            let is_own = is_own
                && (!self.is_disabled(DisabledSafetyRule::DirectIndex)
                    || storage.standing(&mail.id).unwrap().is_some());
            let is_listed = self.history(lister).has(&mail.id)
                || storage.inherited_state(&mail.id).unwrap().is_some()
                || is_own && !is_relayed;
            if is_listed && !self.import(seat, mail, queried_members, is_relayed) {
                return None;
            }
        }
        Some(records_complete_after)
    }

    /// Switches the oldest epoch off, if the next one has taken over.
    pub(super) fn retire(&mut self) {
        let (old, new) = (self.oldest_epoch, self.oldest_epoch + 1);
        let has_taken_over = |member| {
            self.completion((new, member)).is_some()
                && self.member((new, member)).storage.revocations().is_complete()
        };
        if new > self.newest() || !HONEST.into_iter().all(has_taken_over) {
            return;
        }
        for member in HONEST {
            self.archive((old, member));
            for other in HONEST {
                self.offer_records((new, other), &self.history((old, member)).all());
            }
        }
        self.oldest_epoch = new;
    }
}
