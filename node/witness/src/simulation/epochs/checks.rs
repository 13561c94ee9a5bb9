//! The invariants, and the fault-free phase in which every mail must end.

use std::collections::BTreeSet;

use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Span, Verdict};
use fairpost_proto::log_entry::Command;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::events::Event;
use super::fixture::{Mail, RETENTION};
use super::{Cluster, HONEST, Seat};
use crate::denial::DenialObstacle;
use crate::signing::engine::Storage as _;
use crate::simulation::disabled_rules::DisabledSafetyRule;
use crate::simulation::{BYZANTINE, Run};
use crate::testing::LIFETIME;

impl Cluster<'_> {
    /// The verdict whose token somebody can have: a quorum of one epoch has given its shares.
    pub(super) fn verdict(&self, mail: &Mail) -> Option<Verdict> {
        let verdicts: BTreeSet<Verdict> = self.runs.iter().flat_map(|run| run.tokens(&mail.id)).collect();
        assert!(verdicts.len() <= 1, "two verdicts{}", self.describe(mail));
        let verdict = *verdicts.first()?;
        let is_early = verdict == Verdict::Expired && self.now().max(self.latest_clock) < mail.expires;
        assert!(!is_early, "a mail expires before its deadline{}", self.describe(mail));
        let is_authorized =
            verdict == Verdict::Expired || self.authorized_commands.contains(&(mail.id, verdict));
        let is_revoked = mail.party_certificates().iter().any(|it| self.revocation_epochs.contains_key(it));
        assert!(is_authorized || is_revoked, "a verdict that no party has asked for{}", self.describe(mail));
        assert!(is_authorized, "a revoked key has decided{}", self.describe(mail));
        Some(verdict)
    }

    /// Whether the server has the mail's proof, or correctly answers that its evidence is erased.
    pub(super) fn has_answer(&self, seat: Seat, mail: &Mail) -> bool {
        let Some(record) = self.proof(seat, mail) else { return false };
        assert_eq!(Some(record.leaf.verdict), self.verdict(mail), "a false verdict is served");
        let may_be_erased = mail.created.plus(RETENTION) <= self.now().plus(Span::from_seconds(10));
        assert!(
            record.nro.is_some() || may_be_erased,
            "evidence is denied before its time{}",
            self.describe(mail)
        );
        record.nro.is_none() || record.certificate.is_some() && self.verify_record(&record).is_some()
    }

    fn check_leaf_times(&self, mail: &Mail) {
        for run in &self.runs {
            let grace_end = mail.expires.plus(run.inputs.world.view.parameters().grace);
            for (_, leaf) in run.network.votes_for(&mail.id).filter(|(voter, _)| *voter != BYZANTINE) {
                let is_late = leaf.verdict == Verdict::Released && leaf.time >= mail.expires;
                let is_early = leaf.verdict == Verdict::Expired && leaf.time < grace_end;
                assert!(!is_late && !is_early, "a vote for what the verifier rejects{}", self.describe(mail));
            }
        }
    }

    /// The honest members of an epoch that answer "undecided".
    pub(super) fn denying_members(&self, epoch: usize, mail: &Mail) -> Vec<usize> {
        let denies = |member: &usize| {
            let member = self.member((epoch, *member));
            let (storage, nro) = (&member.storage, &mail.commands[&Verdict::Expired].nro);
            storage.tenure().votes_for(nro, |id, created| storage.inherited_status(id, created))
                && storage.standing(&mail.id).unwrap().is_none()
                && match member.rebuilder.denial_obstacle(&mail.id, member.engine.state(), None).unwrap() {
                    Some(DenialObstacle::CertifiedWithoutToken) => {
                        self.is_disabled(DisabledSafetyRule::CertifiedDenial)
                    }
                    doubt => doubt.is_none(),
                }
        };
        HONEST.into_iter().filter(denies).collect()
    }

    /// A client believes that there is no verdict if two honest members and the Byzantine one say so.
    pub(super) fn check_denials(&self, epoch: usize, mail: &Mail) {
        // With another rule disabled, the run must go on to the violation that its test expects.
        if self.disabled_rule.is_none_or(|rule| rule == DisabledSafetyRule::CertifiedDenial) {
            let denying = self.denying_members(epoch, mail);
            let shares =
                Verdict::ALL.iter().filter_map(|verdict| self.runs[epoch].shares.get(&(mail.id, *verdict)));
            let has_shared = shares.flatten().any(|member| denying.contains(member));
            assert!(!has_shared, "a member denies what it gave a share for{}", self.describe(mail));
            assert!(
                denying.len() < 2 || self.verdict(mail).is_none(),
                "a verdict is denied{}",
                self.describe(mail)
            );
        }
    }

    /// The faults stop, and an honest member leads. The newest epoch alone must then prove all `mails`, while the
    /// Byzantine member goes on lying, and gives the others no share. A mail from before a recovery need not
    /// end, but every token that was made since needs its proof.
    pub(super) fn check_liveness(&mut self, mails: &[Mail]) {
        let has_token = |runs: &[Run<'_>], mail: &Mail| runs.iter().any(|run| run.token(&mail.id).is_some());
        // `change apply` has told the operators that the starts differ, and that a key refresh repairs that.
        if mails.iter().any(|it| it.created <= self.lost_until && has_token(&self.runs[self.newest()..], it))
        {
            self.reconfigure(false, 0);
        }
        let needs_proof =
            |it: &&Mail| it.created > self.lost_until || has_token(&self.runs[self.recovered_epoch..], it);
        let required_mails = mails.iter().filter(needs_proof).collect();
        let open_mails = self.finish_mails(required_mails);
        self.check_safety();
        if let Some(mail) = open_mails.first() {
            let violation =
                if self.verdict(mail).is_some() { "a token has no proof" } else { "a mail never ends" };
            panic!("{violation}{}", self.describe(mail));
        }
        for member in HONEST {
            self.member((self.newest(), member)).storage.disk(|disk| disk.unsynced_tokens.clear());
        }
    }

    pub(super) fn check_safety(&self) {
        self.runs.iter().for_each(Run::check);
        for mail in &self.fixture.mails {
            self.check_leaf_times(mail);
            self.verdict(mail);
        }
    }

    fn finish_handovers(&mut self) {
        self.clock += 150_000;
        for old in self.oldest_epoch..self.newest() {
            self.catch_up(old);
            HONEST.into_iter().for_each(|member| self.end_epoch((old, member), false));
        }
        for old in self.oldest_epoch..self.newest() {
            for member in HONEST {
                self.inherit_revocations((old + 1, member), &HONEST, false);
                let queried_members = self.random_members(0.9);
                self.backfill((old + 1, member), &queried_members, false);
                self.backfill((old + 1, member), &[BYZANTINE, 0, 1, 2], false);
                // Closings with a verdict of the late member's own epoch, or a later one, are of no use to it.
                if self.completion((old + 1, member)).is_none() {
                    self.replicate_frozen_epochs((old + 1, member));
                    self.backfill((old + 1, member), &[BYZANTINE, 0, 1, 2], false);
                }
            }
            self.retire();
            assert_eq!(self.oldest_epoch, old + 1, "a hand-over never ends");
        }
    }

    pub(super) fn catch_up(&mut self, epoch: usize) {
        let run = self.run(epoch);
        for member in HONEST {
            run.answer_rollback_check(member);
            // After a fork, entries that decide nothing make the log as long as any that the member has signed.
            let storage = &run.members[member].storage;
            for _ in run.logs.size(storage.branch()).0..storage.last_voted_sequence().unwrap() {
                run.logs.append(storage.branch(), run.time(), &[Command::Upgrade(vec![0])]);
            }
            run.apply_and_vote(member);
        }
    }

    /// Moves all members to one branch, as the server does. It outgrows what they have signed, and gets the revocations
    /// that they have synced.
    fn recover_from_fork(&mut self, epoch: usize) {
        let (fillers, run) = (&self.fixture.fillers, self.run(epoch));
        if !run.faults.fork {
            return;
        }
        for member in HONEST {
            if run.members[member].storage.branch() != 0 {
                run.switch_branch(member);
            }
            let revocations = run.members[member].storage.disk(|disk| disk.epoch.synced_revocations.clone());
            let mut commands: Vec<_> =
                revocations.values().map(|it| Command::Revoke(it.approved.to_vec())).collect();
            commands.push(Command::Upgrade(vec![0]));
            run.append(Some(0), &commands);
        }
        let missing = run.logs.size(1).1.saturating_sub(run.logs.size(0).1);
        for filler in &fillers[..missing as usize] {
            run.append(Some(0), &[filler.clone().into()]);
        }
        run.faults.fork = false;
    }

    /// The honest leader opens the mail's next round, after the Byzantine member has had its turn.
    fn retry_round(&mut self, epoch: usize, mail: &Mail) {
        let attacks =
            [Event::ByzantineVote, Event::AskForPromise, Event::Forge, Event::SendBundle, Event::Submit];
        let (attack, victim) =
            (*attacks.choose(&mut self.random).unwrap(), self.random.random_range(0..BYZANTINE));
        self.apply_event(attack, (epoch, victim), mail);
        let last = self.runs[epoch].logs.last_round(0, &mail.id);
        self.prepare_false_statement(epoch, 0, mail);
        let queried_members = &[0, 1, 2, BYZANTINE][..self.random.random_range(3..=4)];
        self.open_round(epoch, mail, 0, queried_members, 0.0);
        let run = self.run(epoch);
        if let Some(next) =
            last.filter(|_| run.logs.last_round(0, &mail.id) == last).and_then(VotingRound::next)
            && let Some(opening) =
                HONEST.iter().find_map(|it| run.members[*it].storage.truncated_opening(&mail.id, next))
        {
            run.append(None, &opening);
        }
    }

    /// Returns the mails that stay without a proof.
    fn finish_mails<'m>(&mut self, mut open_mails: Vec<&'m Mail>) -> Vec<&'m Mail> {
        self.finish_handovers();
        let epoch = self.newest();
        open_mails.iter().for_each(|mail| self.check_denials(epoch, mail));
        let records = HONEST.map(|member| self.history((epoch, member)).all()).concat();
        HONEST.into_iter().for_each(|member| self.offer_records((epoch, member), &records));
        if self.has_direct_rounds {
            return self.finish_directly(open_mails);
        }
        self.clock += (LIFETIME + 200) * 1000;
        self.recover_from_fork(epoch);
        for _ in 0..24 {
            self.catch_up(epoch);
            self.run(epoch).deliver_all();
            open_mails.retain(|mail| {
                self.collect_token(mail);
                self.check_denials(epoch, mail);
                !HONEST.into_iter().any(|member| self.has_answer((epoch, member), mail))
            });
            if open_mails.is_empty() {
                break;
            }
            self.clock += 17_000;
            open_mails.iter().for_each(|mail| self.retry_round(epoch, mail));
            let unlogged =
                open_mails.iter().filter(|mail| self.runs[epoch].logs.last_round(0, &mail.id).is_none());
            let expiries: Vec<Command> =
                unlogged.map(|mail| mail.commands[&Verdict::Expired].clone().into()).collect();
            if !expiries.is_empty() {
                self.run(epoch).append(None, &expiries);
            }
        }
        open_mails
    }

    /// The honest members make the token, or copy it from one of them.
    fn collect_token(&mut self, mail: &Mail) {
        let epoch = self.newest();
        let run = self.run(epoch);
        let shares = HONEST.map(|member| {
            run.ask_for_share(member, &mail.id);
            run.members[member].share(run.clock, &mail.id, &mut run.network)
        });
        let Some(verdict) = self.verdict(mail) else { return };
        let has_token =
            |member| self.member((epoch, member)).storage.token(&mail.id, verdict).unwrap().is_some();
        if shares == [Some(verdict); 3] || HONEST.into_iter().any(has_token) {
            HONEST.into_iter().for_each(|member| self.store_token((epoch, member), mail, verdict));
        }
    }

    pub(super) fn describe(&self, mail: &Mail) -> String {
        let label = |leaf: &Leaf| format!("{} {}", leaf.round, leaf.verdict);
        let revoked = mail.party_certificates().map(|it| self.revocation_epochs.get(&it));
        let mut text = format!(": mail of {}, parties revoked in epochs {revoked:?}", mail.created);
        for (epoch, run) in self.runs.iter().enumerate() {
            let certified: Vec<_> = run.certified(&mail.id).iter().map(label).collect();
            text += &format!("\nepoch {epoch}: certified {certified:?}, tokens {:?}", run.tokens(&mail.id));
            for member in HONEST {
                let storage = &run.members[member].storage;
                let log: Vec<_> =
                    storage.rounds(&mail.id).unwrap().iter().map(|it| label(&it.leaf)).collect();
                let inherited =
                    storage.imported_state(&mail.id).map(|it| it.certificate.map(|it| label(it.leaf())));
                let record = self
                    .history((epoch, member))
                    .find(&mail.id)
                    .map(|it| (it.epoch, it.certificate.is_some()));
                let voted = storage.voted_round(&mail.id).unwrap().map(VotingRound::get);
                text +=
                    &format!("\n  log {log:?}, voted {voted:?}, inherited {inherited:?}, record {record:?}");
            }
            if self.has_direct_rounds {
                text += &run.describe_rounds(&mail.id);
            }
        }
        text
    }
}
