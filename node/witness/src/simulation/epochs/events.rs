//! The random events of a run.

use fairpost_proto::ids::Verdict;
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::vote::QuorumCertificate;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::fixture::Mail;
use super::{Cluster, HONEST, Seat};
use crate::messages::quorum_certificate::QuorumCertificateBundle;
use crate::quorums::RevocationConfirmations;
use crate::signing::engine::Storage as _;
use crate::simulation::BYZANTINE;
use crate::simulation::direct::Milestone;
use crate::simulation::disabled_rules::DisabledSafetyRule;
use crate::testing::LIFETIME;

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Submit,
    /// Members vote or confirm a revocation, lose part of their ledgers, and are asked to vote again.
    RevoteAfterLoss,
    AppendMisdated,
    AskForPromise,
    Snapshot,
    /// Two honest members and the Byzantine one vote and give their shares, without the third.
    ForceVote,
    /// The Byzantine leader spoils a round, and opens the next with evidence from a key that was revoked meanwhile.
    UseStolenKey,
    /// The recipient turns to the old epoch and the sender to the new one, and old members restart in between.
    RaceEpochs,
    SeeReceipt,
    Work,
    Deliver,
    Repair,
    ByzantineVote,
    CollectShares,
    SendBundle,
    OpenRound,
    Crash,
    SwitchBranch,
    Pause,
    LongPause,
    Refocus,
    Revoke,
    EndEpoch,
    InheritRevocations,
    Import,
    Backfill,
    Retire,
    SaveBackup,
    Restore,
    Forge,
    Erase,
    Forward,
    Upgrade,
}

/// Each run scales these weights, and leaves some events out, which reaches states that an even mix does not.
pub(super) const WEIGHTS: [(Event, u32); 33] = [
    (Event::Forward, 4),
    (Event::Upgrade, 3),
    (Event::RevoteAfterLoss, 8),
    (Event::AppendMisdated, 8),
    (Event::AskForPromise, 8),
    (Event::Snapshot, 10),
    (Event::RaceEpochs, 6),
    (Event::UseStolenKey, 1),
    (Event::ForceVote, 8),
    (Event::Submit, 30),
    (Event::SeeReceipt, 12),
    (Event::Work, 120),
    (Event::Deliver, 100),
    (Event::Repair, 20),
    (Event::ByzantineVote, 20),
    (Event::CollectShares, 40),
    (Event::SendBundle, 8),
    (Event::OpenRound, 25),
    (Event::Crash, 10),
    (Event::SwitchBranch, 5),
    (Event::Pause, 10),
    (Event::LongPause, 1),
    (Event::Refocus, 10),
    (Event::Revoke, 5),
    (Event::EndEpoch, 60),
    (Event::InheritRevocations, 40),
    (Event::Import, 70),
    (Event::Backfill, 25),
    (Event::Retire, 10),
    (Event::SaveBackup, 5),
    (Event::Restore, 5),
    (Event::Forge, 15),
    (Event::Erase, 5),
];

impl Cluster<'_> {
    pub(super) fn play(&mut self, events: usize) {
        for _ in 0..events {
            self.clock += self.random.random_range(0..200);
            let (event, _) = *self.weights.choose_weighted(&mut self.random, |(_, weight)| *weight).unwrap();
            let epoch = self.random.random_range(self.oldest_epoch..=self.newest() + 1).min(self.newest());
            let seat = (epoch, self.random.random_range(0..BYZANTINE));
            let mail = if self.random.random_bool(0.85) { self.focus_mail } else { self.any_mail() };
            self.apply_event(event, seat, mail);
            if self.has_direct_rounds && self.random.random_bool(0.3) {
                self.apply_direct_event(seat, mail);
            }
        }
    }

    pub(super) fn apply_event(&mut self, event: Event, seat: Seat, mail: &Mail) {
        let ((epoch, member), queried_members, coin_flip) =
            (seat, self.random_members(0.8), self.random.random_bool(0.3));
        let verdict = *Verdict::ALL.choose(&mut self.random).unwrap();
        let is_forked = self.runs[epoch].faults.fork;
        let branch = self.member(seat).storage.branch();
        match event {
            Event::Submit => {
                let command = self.sign_command(epoch, mail, verdict);
                self.run(epoch).append((is_forked && !coin_flip).then_some(branch), &[command.into()]);
            }
            Event::RevoteAfterLoss => self.revote_after_loss(seat),
            Event::AppendMisdated => {
                let command = self.sign_command(epoch, mail, verdict);
                self.run(epoch).append_misdated(branch, &[command.into()]);
            }
            Event::AskForPromise => self.run(epoch).ask_for_promise(member, &mail.id),
            Event::Snapshot => self.run(epoch).offer_snapshot(member),
            Event::ForceVote => self.force_vote(seat, mail, verdict, &queried_members),
            Event::RaceEpochs if self.oldest_epoch < self.newest() => self.race_epochs(member),
            Event::UseStolenKey => self.use_stolen_key(member),
            Event::SeeReceipt => self.show_receipt(seat, mail),
            Event::Work => self.run(epoch).work(member),
            Event::Deliver => (0..4).for_each(|_| self.run(epoch).deliver()),
            Event::Repair => self.run(epoch).run_maintenance(member),
            Event::ByzantineVote => self.run(epoch).send_byzantine_votes(),
            Event::CollectShares => {
                for member in queried_members.iter().chain(&[BYZANTINE]) {
                    self.run(epoch).ask_for_share(*member, &mail.id);
                }
                // Otherwise the Byzantine member and the recipient keep the token to themselves.
                if let Some(verdict) = self.runs[epoch].token(&mail.id).filter(|_| coin_flip) {
                    self.store_token(seat, mail, verdict);
                }
                self.check_denials(epoch, mail);
            }
            Event::SendBundle => self.send_bundle(seat, mail, &queried_members),
            Event::OpenRound => {
                if coin_flip {
                    self.prepare_false_statement(epoch, branch, mail);
                }
                self.open_round(epoch, mail, branch, &queried_members, 0.05);
            }
            Event::Crash => self.run(epoch).restart(member),
            Event::SwitchBranch if is_forked => self.run(epoch).switch_branch(member),
            Event::Pause => self.clock += self.random.random_range(0..15_000),
            Event::LongPause if self.now() < mail.expires => self.clock += LIFETIME * 1000,
            Event::Refocus => self.focus_mail = self.any_mail(),
            Event::Revoke => self.revoke(&mail.revocations[usize::from(!coin_flip)], member),
            Event::EndEpoch => {
                let epoch =
                    self.random.random_range(self.oldest_epoch..self.newest().max(self.oldest_epoch + 1));
                self.end_epoch((epoch, member), coin_flip);
            }
            Event::InheritRevocations => self.inherit_revocations(seat, &queried_members, coin_flip),
            Event::Import => drop(self.import(seat, mail, &queried_members, coin_flip)),
            Event::Backfill => self.backfill(seat, &queried_members, coin_flip),
            Event::Retire => self.retire(),
            Event::SaveBackup => {
                self.archive(seat);
                self.backups.push(self.history(seat).all());
            }
            Event::Restore => {
                if let Some(backup) = self.backups.choose(&mut self.random) {
                    self.offer_records(seat, backup);
                }
            }
            Event::Forge => {
                let forged_record = self.false_record(mail);
                for member in queried_members.into_iter().filter(|member| *member != BYZANTINE) {
                    self.offer_records((epoch, member), forged_record.as_slice());
                    self.has_answer((epoch, member), mail);
                }
            }
            Event::Erase => {
                self.runs.iter().for_each(|run| run.logs.erase(self.now()));
                self.history(seat).erase(self.now());
                self.run(epoch).erase_direct_evidence(member);
            }
            Event::Forward => self.forward(epoch, mail, verdict),
            Event::Upgrade => self.upgrade(seat),
            Event::SwitchBranch | Event::LongPause | Event::RaceEpochs => {}
        }
    }

    /// Chooses the certificate and the evidence for the Byzantine member's next statement.
    pub(super) fn prepare_false_statement(&mut self, epoch: usize, branch: usize, mail: &Mail) {
        let last_round = self.runs[epoch].logs.last_round(branch, &mail.id);
        let verdict = *Verdict::ALL.choose(&mut self.random).unwrap();
        let is_parsable = |it: &QuorumCertificate| {
            it.epoch() < Some(epoch as u32)
                || it.epoch() == Some(epoch as u32) && Some(it.leaf().round) <= last_round
        };
        let is_forged = self.random.random_bool(0.5);
        let certificate =
            if is_forged { self.forged_certificate(mail, epoch) } else { self.any_certificate(mail) };
        self.runs[epoch].false_claims =
            (certificate.filter(is_parsable), vec![self.sign_command(epoch, mail, verdict)]);
    }

    pub(super) fn force_vote(
        &mut self,
        (epoch, member): Seat,
        mail: &Mail,
        verdict: Verdict,
        sources: &[usize],
    ) {
        let (command, pair) = (self.sign_command(epoch, mail, verdict), [member, (member + 1) % BYZANTINE]);
        for member in pair {
            self.import((epoch, member), mail, sources, false);
        }
        if self.has_direct_rounds && self.random.random_bool(0.6) {
            let milestone =
                if self.random.random_bool(0.7) { Milestone::Token } else { Milestone::Certificate };
            return self.force_direct_round((epoch, member), mail, &command, milestone);
        }
        let run = self.run(epoch);
        if run.logs.last_round(run.members[member].storage.branch(), &mail.id).is_none() {
            let only_branch = run.random.random_bool(0.5).then(|| run.members[member].storage.branch());
            run.append(only_branch, &[command.into()]);
        }
        run.force_vote(pair, &mail.id);
        self.verdict(mail);
    }

    /// Forces random verdicts on a few mails in the newest epoch.
    pub(super) fn force_some_votes(&mut self) {
        for _ in 0..4 {
            let (mail, member) = (self.any_mail(), self.random.random_range(0..BYZANTINE));
            self.apply_event(Event::ForceVote, (self.newest(), member), mail);
        }
    }

    fn revote_after_loss(&mut self, (epoch, member): Seat) {
        let candidates = [(); 3].map(|()| self.any_mail());
        let is_fresh = |mail: &&Mail| !self.authorized_commands.iter().any(|(id, _)| *id == mail.id);
        let mail = candidates.into_iter().find(is_fresh).unwrap_or(candidates[0]);
        if self.random.random_bool(0.5) {
            let branch = |member: usize| self.member((epoch, member % BYZANTINE)).storage.branch();
            let isolated = (member..).find(|it| branch(it + 1) == branch(it + 2)).unwrap();
            // Sometimes only the member on the other branch gets the revocation.
            let isolated = isolated + if self.random.random_bool(0.4) { 2 } else { 0 };
            self.apply_event(Event::Revoke, (epoch, isolated % BYZANTINE), mail);
        } else {
            self.apply_event(Event::ForceVote, (epoch, member), mail);
        }
        self.disturb_ledgers(epoch, mail);
        self.catch_up(epoch);
        self.check_denials(epoch, mail);
        for other in self.random_members(0.6).into_iter().filter(|other| *other != BYZANTINE) {
            self.apply_event(Event::ForceVote, (epoch, other), mail);
        }
    }

    pub(super) fn disturb_ledgers(&mut self, epoch: usize, mail: &Mail) {
        for member in HONEST {
            let fault =
                *[Event::SwitchBranch, Event::Crash, Event::Snapshot].choose(&mut self.random).unwrap();
            self.apply_event(fault, (epoch, member), mail);
            self.run(epoch).answer_rollback_check(member);
        }
    }

    fn race_epochs(&mut self, member: usize) {
        let (new, mail, is_old_first) = (self.newest(), self.any_mail(), self.random.random_bool(0.5));
        let (old, quorum) =
            (self.random.random_range(self.oldest_epoch..new), [member, (member + 2) % BYZANTINE, BYZANTINE]);
        // If both epochs consider a mail their own, wait for its creation.
        let (new_start, old_end) = (self.starts[new][0].starts_at, self.starts[old + 1][0].starts_at);
        let contested_mail =
            self.fixture.mails.iter().find(|it| new_start < it.created && it.created <= old_end);
        self.clock += contested_mail.map_or(0, |it| it.created.millis().saturating_sub(self.now().millis()));
        let mail = contested_mail.unwrap_or(mail);
        if is_old_first {
            self.force_vote((old, member), mail, Verdict::Released, &quorum);
            self.disturb_ledgers(old, mail);
        }
        for epoch in old..new {
            self.pass_on_revocations(epoch, &quorum);
        }
        if self.random.random_bool(0.4) {
            let forged_record = self.false_record(mail).filter(|_| self.random.random_bool(0.5));
            for other in HONEST {
                self.offer_records((new, other), forged_record.as_slice());
                let queried_members = self.random_members(0.9);
                self.backfill((new, other), &queried_members, false);
            }
        }
        self.force_vote((new, member), mail, Verdict::Withdrawn, &quorum);
        if !is_old_first {
            HONEST.into_iter().for_each(|member| self.run(old).restart(member));
            self.force_vote((old, member), mail, Verdict::Released, &quorum);
        }
    }

    /// Submits the mail's withdrawal as the new epoch's first command.
    pub(super) fn withdraw_at_start(&mut self, mail: &Mail) {
        let new = self.newest();
        self.clock += 7_000;
        HONEST.into_iter().for_each(|member| self.end_epoch((new - 1, member), false));
        self.force_vote((new, 0), mail, Verdict::Withdrawn, &HONEST);
    }

    fn use_stolen_key(&mut self, member: usize) {
        let (epoch, mail, pair) = (self.newest(), self.any_mail(), [member, (member + 1) % BYZANTINE]);
        let refusal = self.sign_command(epoch, mail, Verdict::Refused);
        self.run(epoch).append(None, &[refusal.into()]);
        self.clock += 15_000;
        self.revoke(&mail.revocations[0], (member + 2) % BYZANTINE);
        self.clock += 2_000;
        self.runs[epoch].false_claims = (None, vec![self.sign_command(epoch, mail, Verdict::Withdrawn)]);
        self.open_round(epoch, mail, 0, &[BYZANTINE, pair[0], pair[1]], 0.0);
        self.run(epoch).force_vote(pair, &mail.id);
    }

    /// A party, or whoever has its key, signs a command for this epoch.
    pub(super) fn sign_command(&mut self, epoch: usize, mail: &Mail, verdict: Verdict) -> ClientCommand {
        let signers = if verdict == Verdict::Withdrawn { &mail.revocations[..1] } else { &mail.revocations };
        let is_revoked = |it: &ApprovedRevocation| {
            self.revocation_epochs.get(&it.revocation().certificate).is_some_and(|since| *since <= epoch)
        };
        if !signers.iter().any(is_revoked) {
            self.authorized_commands.insert((mail.id, verdict));
        }
        let commands = if self.random.random_bool(0.3) { &mail.reissued_commands } else { &mail.commands };
        commands[&verdict].clone()
    }

    fn show_receipt(&mut self, seat: Seat, mail: &Mail) {
        let (receipt, revoked) = (self.sign_command(seat.0, mail, Verdict::Released), self.revoked_at(seat));
        let (member, expires) = (self.member(seat), mail.expires);
        let is_revoked = mail.party_certificates().iter().any(|it| revoked.contains_key(it));
        if !is_revoked && (mail.created..expires).contains(&member.now(self.clock).clock) {
            member.see_receipt(self.clock, &mail.id, &receipt);
        }
    }

    /// An operator submits a revocation while one honest member is `lagging`. The leader may order it in one branch.
    pub(super) fn revoke(&mut self, revocation: &ApprovedRevocation, lagging: usize) {
        let (epoch, certificate) = (self.newest(), revocation.revocation().certificate);
        self.submitted_revocations.insert(certificate);
        let run = self.run(epoch);
        let only_branch =
            run.random.random_bool(0.7).then(|| run.members[(lagging + 1) % BYZANTINE].storage.branch());
        run.append(only_branch, &[Command::Revoke(revocation.to_bytes())]);
        let mut confirmations = RevocationConfirmations::new(&run.inputs.world.view);
        if run.faults.disabled_rule == Some(DisabledSafetyRule::RevocationQuorum) {
            confirmations.add(BYZANTINE + 1);
        }
        let mut is_acknowledged = confirmations.add(BYZANTINE);
        for index in HONEST.into_iter().filter(|member| *member != lagging) {
            let member = &mut run.members[index];
            member.work(run.clock, usize::MAX, None, &mut run.network);
            let has_ended = member.storage.disk(|disk| disk.epoch.next.is_some());
            is_acknowledged |= RevocationConfirmations::is_confirmation(
                member.storage.sync_revocation(certificate),
                has_ended,
            ) && confirmations.add(index);
        }
        if is_acknowledged {
            self.revocation_epochs.entry(certificate).or_insert(epoch);
        }
    }

    pub(super) fn store_token(&self, seat: Seat, mail: &Mail, verdict: Verdict) {
        self.member(seat)
            .storage
            .disk(|disk| disk.store_token(&mail.id, verdict, self.fixture.token(mail, verdict)));
    }

    pub(super) fn open_round(
        &mut self,
        epoch: usize,
        mail: &Mail,
        branch: usize,
        queried_members: &[usize],
        crash_probability: f64,
    ) {
        let run = self.run(epoch);
        let index = run.inputs.exchanges.iter().position(|id| *id == mail.id).unwrap();
        run.try_open_round(index as u8 + 1, branch, queried_members, crash_probability);
        run.false_claims = Default::default();
    }

    fn send_bundle(&mut self, seat: Seat, mail: &Mail, to: &[usize]) {
        let rebuilder = self.member(seat).rebuilder.clone();
        let store_bundle = |cluster: &Self, bundle: QuorumCertificateBundle| {
            for member in to {
                cluster.member((seat.0, *member)).storage.disk(|disk| disk.store_bundle(&bundle));
            }
        };
        if let Some(bundle) = rebuilder.bundle_outside_ledger(&mail.id).unwrap() {
            return store_bundle(self, bundle);
        }
        let Some(record) = rebuilder.storage.exchange(&mail.id).unwrap() else { return };
        let Some(certificate) = rebuilder.proving_certificate(&record).unwrap() else { return };
        self.certificates.entry(mail.id).or_default().push(certificate.clone());
        let acknowledgements =
            rebuilder.storage.acknowledgements(&mail.id, certificate.leaf().round).unwrap();
        let (view, nro) = (&rebuilder.member.view, record.nro);
        if let Ok(bundle) =
            QuorumCertificateBundle::new(view, certificate, nro, record.evidence, acknowledgements)
        {
            store_bundle(self, bundle);
        }
    }
}
