//! How records reach a server's history and are served from it, and what the Byzantine member forges.

use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::request::Method;
use fairpost_proto::vote::QuorumCertificate;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::fixture::{Mail, RETENTION};
use super::storage::History;
use super::{Cluster, HONEST, Seat};
use crate::epoch::closing::Closing;
use crate::records;
use crate::signing::engine::Storage as _;
use crate::simulation::BYZANTINE;
use crate::simulation::disabled_rules::DisabledSafetyRule;
use crate::testing::after;

impl Cluster<'_> {
    pub(super) fn history(&self, seat: Seat) -> &History {
        &self.histories[&self.plan[seat.0].inputs.world.key(seat.1)]
    }

    /// The server's best record in its history and its frozen epochs.
    pub(super) fn find_record(&self, seat: Seat, mail: &Mail) -> Option<VerdictRecord> {
        self.improve_record(seat, mail, self.history(seat).find(&mail.id), true)
    }

    fn improve_record(
        &self,
        seat: Seat,
        mail: &Mail,
        record: Option<VerdictRecord>,
        is_frozen: bool,
    ) -> Option<VerdictRecord> {
        let seats = (self.oldest_epoch..self.runs.len()).filter_map(|epoch| self.seat_in(epoch, seat));
        let engines = seats.filter(|seat| seat.1 != BYZANTINE).map(|seat| self.member(seat));
        engines
            .filter(|it| it.storage.tenure().is_frozen() == is_frozen)
            .fold(record, |record, it| it.rebuilder.best_record(&mail.id, record).unwrap())
    }

    /// The record with which the server answers a request for the proof, without forwarding it.
    pub(super) fn proof(&self, seat: Seat, mail: &Mail) -> Option<VerdictRecord> {
        let record = self.find_record(seat, mail);
        if record.is_some() && self.is_disabled(DisabledSafetyRule::UncertifiedRecord) {
            return record;
        }
        let (trust, now) = (&self.plan[seat.0].trust, self.now());
        self.improve_record(seat, mail, record, false)
            .filter(|it| records::may_answer(it, Method::Proof, trust, mail.created, now))
    }

    pub(super) fn archive(&self, seat: Seat) {
        let (member, history) = (self.member(seat), self.history(seat));
        for mail in self.fixture.mails.iter().filter(|_| member.storage.tenure().is_freeze_synced()) {
            member.rebuilder.verdict_record(&mail.id).unwrap().into_iter().for_each(|it| history.put(it));
        }
    }

    /// The server gets the verdicts of its epoch and of later ones that have ended.
    pub(super) fn replicate_frozen_epochs(&self, seat: Seat) {
        for source in (seat.0..self.newest()).flat_map(|epoch| HONEST.map(|member| (epoch, member))) {
            let records = self.fixture.mails.iter().filter_map(|mail| self.find_record(source, mail));
            records.filter(|it| it.epoch as usize >= seat.0).for_each(|it| self.history(seat).put(it));
        }
    }

    /// Records of past epochs arrive from a peer or from a backup.
    pub(super) fn offer_records(&self, seat: Seat, offered_records: &[VerdictRecord]) {
        let history = self.history(seat);
        for record in offered_records.iter().filter(|it| (it.epoch as usize) < seat.0 && history.wants(it)) {
            self.verify_record(record).into_iter().for_each(|record| history.put(record));
        }
    }

    pub(super) fn verify_record(&self, record: &VerdictRecord) -> Option<VerdictRecord> {
        let view = self.plan[record.epoch as usize].trust.view();
        records::verify(view, &[record.to_bytes()], &self.fixture.verifier, self.now()).ok()?.pop()
    }

    /// A record without a certificate, or with one by former members. Its token is valid if one can exist.
    pub(super) fn false_record(&mut self, mail: &Mail) -> Option<VerdictRecord> {
        let actual_verdict = self.verdict(mail);
        // An invalid token is rare, because rejecting it costs a pairing.
        let verdict = actual_verdict.or(self.random.random_bool(0.02).then_some(Verdict::Withdrawn))?;
        let ClientCommand { nro, evidence, .. } = mail.commands[&verdict].clone();
        let leaf = mail.leaf(verdict, mail.created);
        let mut record = VerdictRecord {
            epoch: self.random.random_range(0..=self.newest() + 1) as u32,
            leaf,
            nro: Some(nro),
            evidence,
            dropped: None,
            certificate: None,
            token: self.fixture.token(mail, actual_verdict.unwrap_or(Verdict::Expired)),
        };
        if self.random.random_bool(0.7) {
            (record.nro, record.evidence, record.dropped) = (None, None, Some(after(0)));
        }
        if self.random.random_bool(0.7) {
            record.leaf.time = Timestamp::from_millis(after(0).millis() - RETENTION.millis()).unwrap();
        } else if self.random.random_bool(0.5) {
            record.leaf.time = self.run(self.newest()).any_time();
        }
        if let Some(former) = self.plan[..self.oldest_epoch].choose(&mut self.random)
            && self.random.random_bool(0.5)
        {
            record.epoch = former.trust.view().epoch();
            record.certificate = Some(former.inputs.world.certificate(record.leaf, &HONEST).to_bytes());
        }
        Some(record)
    }

    /// Any certificate that the Byzantine member has seen for the mail, however outdated.
    pub(super) fn any_certificate(&mut self, mail: &Mail) -> Option<QuorumCertificate> {
        self.certificates.get(&mail.id)?.choose(&mut self.random).cloned()
    }

    /// A certificate for any leaf, with all identity keys of an epoch before the `previous` one.
    pub(super) fn forged_certificate(&mut self, mail: &Mail, previous: usize) -> Option<QuorumCertificate> {
        let world = &self.plan[..previous].choose(&mut self.random)?.inputs.world;
        let (verdict, time) = (*Verdict::ALL.choose(&mut self.random)?, self.run(previous).any_time());
        // Mostly the same leaf again, so that several members hear of it.
        let earlier_forgery =
            self.forged_leaves.get(&mail.id).copied().filter(|_| self.random.random_bool(0.9));
        let genuine =
            self.any_certificate(mail).filter(|_| self.random.random_bool(0.3)).map(|it| *it.leaf());
        let leaf = earlier_forgery.or(genuine).unwrap_or_else(|| mail.leaf(verdict, time));
        self.forged_leaves.insert(mail.id, leaf);
        Some(world.certificate(Leaf { round: self.run(previous).any_round(), ..leaf }, &HONEST))
    }

    /// The Byzantine member's closing for the epoch after `previous`.
    pub(super) fn false_closing(&mut self, mail: &Mail, previous: usize) -> Closing {
        let (mut closing, probabilities) = (Closing::default(), self.lie_probabilities);
        let [record, genuine, forged, blocked, since, round, receipt] =
            probabilities.map(|it| self.random.random_bool(it));
        if record {
            closing.record = self.false_record(mail).map(|it| it.to_bytes()).unwrap_or_default();
        }
        let certificate = forged.then(|| self.forged_certificate(mail, previous)).flatten();
        let certificate = certificate.or_else(|| self.any_certificate(mail).filter(|_| genuine));
        if receipt || certificate.is_some() {
            closing.evidence =
                mail.commands.values().map(|it| Command::Party(it.clone()).to_bytes()).collect();
        }
        // A member that is shown this receipt in time may act on it.
        if receipt {
            self.sign_command(previous + 1, mail, Verdict::Released);
        }
        let run = self.run(previous);
        Closing {
            certificate: certificate.map(|it| it.to_bytes()).unwrap_or_default(),
            stays_with_earlier_epoch: blocked,
            records_complete_after_millis: if since { run.any_time().millis() } else { 0 },
            voted_round: if round { run.any_round().get() } else { 0 },
            receipt_millis: receipt.then(|| run.any_time().millis()),
            ..closing
        }
    }
}
