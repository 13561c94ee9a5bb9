//! The random events of a run.

use fairpost_proto::ids::{Span, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::vote::QuorumCertificate;
use rand::Rng as _;
use rand::seq::SliceRandom as _;

use super::fixture::Mail;
use super::{Cluster, HONEST, Seat};
use crate::messages::quorum_certificate::QuorumCertificateBundle;
use crate::signing::engine::Storage as _;
use crate::simulation::LIAR;
use crate::testing::LIFETIME;

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Submit,
    /// Two honest members and the Byzantine one hurry through a vote.
    Rush,
    /// The Byzantine leader spoils a round, and opens the next with evidence from a key that was revoked meanwhile.
    UseStolenKey,
    /// The recipient turns to the old epoch and the sender to the new one, and old members restart in between.
    Straddle,
    SeeReceipt,
    Work,
    Deliver,
    Repair,
    Lie,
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
}

/// Each run scales these weights, and leaves some events out, which reaches states that an even mix does not.
pub(super) const WEIGHTS: [(Event, u32); 27] = [
    (Event::Straddle, 2),
    (Event::UseStolenKey, 1),
    (Event::Rush, 8),
    (Event::Submit, 30),
    (Event::SeeReceipt, 12),
    (Event::Work, 120),
    (Event::Deliver, 100),
    (Event::Repair, 20),
    (Event::Lie, 20),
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
            self.clock += self.random.gen_range(0..200);
            let (event, _) = *self.weights.choose_weighted(&mut self.random, |(_, weight)| *weight).unwrap();
            let epoch = self.random.gen_range(self.oldest..=self.newest() + 1).min(self.newest());
            let seat = (epoch, self.random.gen_range(0..LIAR));
            let mail = if self.random.gen_bool(0.85) { self.focus } else { self.any_mail() };
            self.happen(event, seat, mail);
        }
    }

    fn happen(&mut self, event: Event, seat: Seat, mail: &Mail) {
        let ((epoch, member), asked, coin) = (seat, self.some_members(0.8), self.random.gen_bool(0.3));
        let verdict = *Verdict::ALL.choose(&mut self.random).unwrap();
        let is_forked = self.runs[epoch].trouble.fork;
        let log = self.member(seat).place.log();
        match event {
            Event::Submit => {
                let command = self.sign(epoch, mail, verdict);
                self.run(epoch).append((is_forked && !coin).then_some(log), &[command.into()]);
            }
            Event::Rush => self.rush(seat, mail, verdict, &asked),
            Event::Straddle if self.oldest < self.newest() => self.straddle(member),
            Event::UseStolenKey => self.use_stolen_key(member),
            Event::SeeReceipt => self.show_receipt(seat, mail),
            Event::Work => self.run(epoch).work(member),
            Event::Deliver => (0..4).for_each(|_| self.run(epoch).deliver()),
            Event::Repair => self.run(epoch).look_after(member),
            Event::Lie => self.run(epoch).lie(),
            Event::CollectShares => {
                asked
                    .iter()
                    .chain(&[LIAR])
                    .for_each(|member| self.run(epoch).ask_for_share(*member, &mail.id));
                // Otherwise the Byzantine member and the recipient keep the token to themselves.
                if let Some(verdict) = self.runs[epoch].token(&mail.id).filter(|_| coin) {
                    self.keep_token(seat, mail, verdict);
                }
                self.check_denials(epoch, mail);
            }
            Event::SendBundle => self.send_bundle(seat, mail, &asked),
            Event::OpenRound => {
                if coin {
                    let next = self.runs[epoch].logs.last(log, &mail.id);
                    let fits = |it: &QuorumCertificate| {
                        it.epoch() < Some(epoch as u32)
                            || it.epoch() == Some(epoch as u32) && Some(it.leaf().round) <= next
                    };
                    self.runs[epoch].planted =
                        (self.any_certificate(mail).filter(fits), vec![self.sign(epoch, mail, verdict)]);
                }
                self.open_round(epoch, mail, log, &asked, 0.05);
            }
            Event::Crash => self.run(epoch).restart(member),
            Event::SwitchBranch if is_forked => self.run(epoch).change_log(member),
            Event::Pause => self.clock += self.random.gen_range(0..15_000),
            Event::LongPause if self.now() < mail.created.plus(Span::from_seconds(LIFETIME)) => {
                self.clock += LIFETIME * 1000
            }
            Event::Refocus => self.focus = self.any_mail(),
            Event::Revoke => self.revoke(&mail.revocations[usize::from(!coin)], member),
            Event::EndEpoch => {
                let epoch = self.random.gen_range(self.oldest..self.newest().max(self.oldest + 1));
                self.end_epoch((epoch, member), coin);
            }
            Event::InheritRevocations => self.inherit_revocations(seat, &asked, coin),
            Event::Import => drop(self.import(seat, mail, &asked, coin)),
            Event::Backfill => self.backfill(seat, &asked),
            Event::Retire => self.retire(),
            Event::SaveBackup => {
                self.archive(seat);
                self.backups.push(self.history(seat).all());
            }
            Event::Restore => {
                if let Some(backup) = self.backups.choose(&mut self.random) {
                    self.offer(seat, backup);
                }
            }
            Event::Forge => {
                let forged = self.false_record(mail);
                for member in asked.into_iter().filter(|member| *member != LIAR) {
                    self.offer((epoch, member), forged.as_slice());
                    self.has_answer((epoch, member), mail);
                }
            }
            Event::Erase => {
                self.runs.iter().for_each(|run| run.logs.erase(self.now()));
                self.history(seat).erase(self.now());
            }
            Event::SwitchBranch | Event::LongPause | Event::Straddle => {}
        }
    }

    fn rush(&mut self, (epoch, member): Seat, mail: &Mail, verdict: Verdict, asked: &[usize]) {
        let (command, pair) = (self.sign(epoch, mail, verdict), [member, (member + 1) % LIAR]);
        for member in pair {
            self.import((epoch, member), mail, asked, false);
        }
        let run = self.run(epoch);
        if run.logs.last(run.members[member].place.log(), &mail.id).is_none() {
            run.append(None, &[command.into()]);
        }
        run.rush(pair, &mail.id);
        self.verdict(mail);
    }

    fn straddle(&mut self, member: usize) {
        let (new, mail, is_old_first) = (self.newest(), self.any_mail(), self.random.gen_bool(0.5));
        let quorum = [member, (member + 2) % LIAR, LIAR];
        if is_old_first {
            self.rush((new - 1, member), mail, Verdict::Released, &quorum);
        }
        HONEST.into_iter().for_each(|member| self.end_epoch((new - 1, member), false));
        HONEST.into_iter().for_each(|member| self.inherit_revocations((new, member), &quorum, false));
        self.rush((new, member), mail, Verdict::Withdrawn, &quorum);
        if !is_old_first {
            HONEST.into_iter().for_each(|member| self.run(new - 1).restart(member));
            self.rush((new - 1, member), mail, Verdict::Released, &quorum);
        }
    }

    /// The withdrawal is the first thing that the new epoch sees.
    pub(super) fn withdraw_at_start(&mut self, mail: &Mail) {
        let new = self.newest();
        self.clock += 7_000;
        HONEST.into_iter().for_each(|member| self.end_epoch((new - 1, member), false));
        self.rush((new, 0), mail, Verdict::Withdrawn, &HONEST);
    }

    fn use_stolen_key(&mut self, member: usize) {
        let (epoch, mail, pair) = (self.newest(), self.any_mail(), [member, (member + 1) % LIAR]);
        let refusal = self.sign(epoch, mail, Verdict::Refused);
        self.run(epoch).append(None, &[refusal.into()]);
        self.clock += 15_000;
        self.revoke(&mail.revocations[0], (member + 2) % LIAR);
        self.clock += 2_000;
        self.runs[epoch].planted = (None, vec![self.sign(epoch, mail, Verdict::Withdrawn)]);
        self.open_round(epoch, mail, 0, &[LIAR, pair[0], pair[1]], 0.0);
        self.run(epoch).rush(pair, &mail.id);
    }

    /// A party, or whoever has its key, signs a command for this epoch.
    fn sign(&mut self, epoch: usize, mail: &Mail, verdict: Verdict) -> ClientCommand {
        let signers = if verdict == Verdict::Withdrawn { &mail.revocations[..1] } else { &mail.revocations };
        let is_revoked = |it: &ApprovedRevocation| {
            self.revoked.get(&it.revocation().certificate).is_some_and(|since| *since <= epoch)
        };
        if !signers.iter().any(is_revoked) {
            self.authorized.insert((mail.id, verdict));
        }
        mail.commands[&verdict].clone()
    }

    fn show_receipt(&mut self, seat: Seat, mail: &Mail) {
        let (receipt, revoked) = (self.sign(seat.0, mail, Verdict::Released), self.revoked_at(seat));
        let (member, expires) = (self.member(seat), mail.created.plus(Span::from_seconds(LIFETIME)));
        let is_revoked = mail.revocations.iter().any(|it| revoked.contains_key(&it.revocation().certificate));
        if !is_revoked && (mail.created..expires).contains(&member.now(self.clock).clock) {
            member.see_receipt(self.clock, &mail.id, &receipt);
        }
    }

    /// The revocation is acknowledged, although one honest member is `lagging`.
    pub(super) fn revoke(&mut self, revocation: &ApprovedRevocation, lagging: usize) {
        let (epoch, clock) = (self.newest(), self.clock);
        let run = self.run(epoch);
        // What a truncation loses, the server resubmits, which is not simulated.
        if run.trouble.fork {
            return;
        }
        run.append(None, &[Command::Revoke(revocation.to_bytes())]);
        for member in HONEST.into_iter().filter(|member| *member != lagging) {
            run.members[member].work(clock, usize::MAX, None, &mut run.post);
        }
        self.revoked.entry(revocation.revocation().certificate).or_insert(epoch);
    }

    pub(super) fn keep_token(&self, seat: Seat, mail: &Mail, verdict: Verdict) {
        self.member(seat)
            .place
            .disk(|disk| disk.keep_token(&mail.id, verdict, self.fixture.token(mail, verdict)));
    }

    pub(super) fn open_round(
        &mut self,
        epoch: usize,
        mail: &Mail,
        log: usize,
        asked: &[usize],
        crashes: f64,
    ) {
        let run = self.run(epoch);
        let place = run.stage.exchanges.iter().position(|id| *id == mail.id).unwrap();
        run.open(place as u8 + 1, log, asked, crashes);
        run.planted = Default::default();
    }

    fn send_bundle(&mut self, seat: Seat, mail: &Mail, to: &[usize]) {
        let past = self.member(seat).past.clone();
        let Some(held) = past.facts.exchange(&mail.id).unwrap() else { return };
        let Some(certificate) = past.proving_certificate(&held).unwrap() else { return };
        self.certificates.entry(mail.id).or_default().push(certificate.clone());
        let acknowledgements = past.facts.acknowledgements(&mail.id, certificate.leaf().round).unwrap();
        if let Ok(bundle) = QuorumCertificateBundle::new(
            &past.member.view,
            certificate,
            held.nro,
            held.evidence,
            acknowledgements,
        ) {
            to.iter().for_each(|member| {
                self.member((seat.0, *member)).place.disk(|disk| disk.keep_bundle(&bundle))
            });
        }
    }
}
