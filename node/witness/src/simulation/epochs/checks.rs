//! The invariants, and the calm in which every mail must end.

use std::collections::BTreeSet;

use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Span, Verdict};
use fairpost_proto::log_entry::Command;

use super::fixture::{Mail, RETENTION};
use super::{Cluster, HONEST, Seat};
use crate::signing::engine::Storage as _;
use crate::simulation::Run;
use crate::testing::LIFETIME;

impl Cluster<'_> {
    /// The verdict whose token somebody can have: a quorum of one epoch has given its shares.
    pub(super) fn verdict(&self, mail: &Mail) -> Option<Verdict> {
        let verdicts: BTreeSet<Verdict> = self.runs.iter().flat_map(|run| run.tokens(&mail.id)).collect();
        assert!(verdicts.len() <= 1, "two verdicts{}", self.describe(mail));
        let verdict = *verdicts.first()?;
        let is_authorized = verdict == Verdict::Expired || self.authorized.contains(&(mail.id, verdict));
        assert!(is_authorized, "a revoked key has decided{}", self.describe(mail));
        Some(verdict)
    }

    /// Whether the server has a proof, or rightly says that the evidence is erased.
    pub(super) fn has_answer(&self, seat: Seat, mail: &Mail) -> bool {
        let Some(record) = self.proof(seat, mail) else { return false };
        assert_eq!(Some(record.leaf.verdict), self.verdict(mail), "a false verdict is served");
        let may_be_erased = mail.created.plus(RETENTION) <= self.now().plus(Span::from_seconds(10));
        assert!(
            record.nro.is_some() || may_be_erased,
            "evidence is denied before its time{}",
            self.describe(mail)
        );
        record.nro.is_none() || record.certificate.is_some() && self.verified(&record).is_some()
    }

    /// A client believes that there is no verdict if two honest members and the Byzantine one say so.
    pub(super) fn check_denials(&self, epoch: usize, mail: &Mail) {
        let denies = |member: &usize| {
            let member = self.member((epoch, *member));
            let (place, nro) = (&member.place, &mail.commands[&Verdict::Expired].nro);
            place.tenure().votes_for(nro, |id, created| place.ownership(id, created))
                && place.standing(&mail.id).unwrap().is_none()
                && place.received_bundle(&mail.id).unwrap().is_none()
                && member.past.doubt(&mail.id, member.engine.state(), None).unwrap().is_none()
        };
        // A mutant is not stopped before its worst effect.
        if self.verdict(mail).is_some() && self.mutant.is_none() && !self.runs[epoch].trouble.fork {
            assert!(
                HONEST.into_iter().filter(denies).count() < 2,
                "a verdict is denied{}",
                self.describe(mail)
            );
        }
    }

    /// The faults stop, and the Byzantine member falls silent. The newest epoch alone must then prove all `mails`.
    pub(super) fn settle(&mut self, mails: &[Mail]) {
        let open = self.finish(mails.iter().collect());
        if let Some(mail) = open.first() {
            let violation =
                if self.verdict(mail).is_some() { "a token has no proof" } else { "a mail never ends" };
            panic!("{violation}{}", self.describe(mail));
        }
        self.runs.iter().for_each(Run::check);
        for member in HONEST {
            self.member((self.newest(), member)).place.disk(|disk| disk.unsynced_tokens.clear());
        }
    }

    fn finish_handovers(&mut self) {
        self.clock += 70_000;
        for old in self.oldest..self.newest() {
            self.catch_up(old);
            HONEST.into_iter().for_each(|member| self.end_epoch((old, member), false));
        }
        for old in self.oldest..self.newest() {
            for member in HONEST {
                self.inherit_revocations((old + 1, member), &HONEST, false);
                self.backfill((old + 1, member), &HONEST);
                // Closings with a verdict of the late member's own epoch, or a later one, are of no use to it.
                if self.completion((old + 1, member)).is_none() {
                    self.replicate_frozen_epochs((old + 1, member));
                    self.backfill((old + 1, member), &HONEST);
                }
            }
            self.retire();
            assert_eq!(self.oldest, old + 1, "a hand-over never ends");
        }
    }

    fn catch_up(&mut self, epoch: usize) {
        let run = self.run(epoch);
        for member in HONEST {
            run.tell(member);
            // After a fork, entries that decide nothing make the log as long as any that the member has signed.
            let place = &run.members[member].place;
            for _ in place.last()..place.last_chosen().unwrap() {
                run.logs.append(place.log(), run.time(), &[Command::Upgrade(vec![0])]);
            }
            run.members[member].work(run.clock, usize::MAX, None, &mut run.post);
        }
    }

    /// Returns the mails that stay without a proof.
    fn finish<'m>(&mut self, mut open: Vec<&'m Mail>) -> Vec<&'m Mail> {
        self.finish_handovers();
        let epoch = self.newest();
        open.iter().for_each(|mail| self.check_denials(epoch, mail));
        let records = HONEST.map(|member| self.history((epoch, member)).all()).concat();
        HONEST.into_iter().for_each(|member| self.offer((epoch, member), &records));
        self.clock += (LIFETIME + 200) * 1000;
        for _ in 0..24 {
            self.catch_up(epoch);
            self.run(epoch).deliver_all();
            open.retain(|mail| {
                self.collect_token(mail);
                !HONEST.into_iter().any(|member| self.has_answer((epoch, member), mail))
            });
            if open.is_empty() {
                break;
            }
            self.clock += 2_000;
            open.iter().for_each(|mail| self.open_round(epoch, mail, 0, &HONEST, 0.0));
            let unlogged = open.iter().filter(|mail| self.runs[epoch].logs.last(0, &mail.id).is_none());
            let expiries: Vec<Command> =
                unlogged.map(|mail| mail.commands[&Verdict::Expired].clone().into()).collect();
            if !expiries.is_empty() {
                self.run(epoch).append(None, &expiries);
            }
        }
        open
    }

    /// The honest members make the token, or copy it from one of them.
    fn collect_token(&mut self, mail: &Mail) {
        let epoch = self.newest();
        let run = self.run(epoch);
        let shares = HONEST.map(|member| {
            run.ask_for_share(member, &mail.id);
            run.members[member].share(run.clock, &mail.id, &mut run.post)
        });
        let Some(verdict) = self.verdict(mail) else { return };
        let has_it = |member| self.member((epoch, member)).place.token(&mail.id, verdict).unwrap().is_some();
        if shares == [Some(verdict); 3] || HONEST.into_iter().any(has_it) {
            HONEST.into_iter().for_each(|member| self.keep_token((epoch, member), mail, verdict));
        }
    }

    fn describe(&self, mail: &Mail) -> String {
        let short = |leaf: &Leaf| format!("{} {}", leaf.round, leaf.verdict);
        let revoked = mail.revocations.each_ref().map(|it| self.revoked.get(&it.revocation().certificate));
        let mut text = format!(": mail of {}, parties revoked in epochs {revoked:?}", mail.created);
        for (epoch, run) in self.runs.iter().enumerate() {
            let certified: Vec<_> = run.certified(&mail.id).iter().map(short).collect();
            text += &format!("\nepoch {epoch}: certified {certified:?}, tokens {:?}", run.tokens(&mail.id));
            for member in HONEST {
                let place = &run.members[member].place;
                let log: Vec<_> = place.rounds(&mail.id).unwrap().iter().map(|it| short(&it.leaf)).collect();
                let inherited = place.known(&mail.id).map(|it| it.certificate.map(|it| short(it.leaf())));
                let record = self
                    .history((epoch, member))
                    .find(&mail.id)
                    .map(|it| (it.epoch, it.certificate.is_some()));
                let voted = place.voted_round(&mail.id).unwrap().map(VotingRound::get);
                text +=
                    &format!("\n  log {log:?}, voted {voted:?}, inherited {inherited:?}, record {record:?}");
            }
        }
        text
    }
}
