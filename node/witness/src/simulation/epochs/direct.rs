//! Direct rounds among the events of a run, and a last phase in which the log stays dead.

use std::time::Instant;

use fairpost_proto::ids::{Span, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::revocation::ApprovedRevocation;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::fixture::{Fixture, Mail, SEEDS_PER_FIXTURE};
use super::{Cluster, HONEST, Seat, play_script};
use crate::quorums::RevocationConfirmations;
use crate::records::is_proof;
use crate::simulation::direct::{BOUND_MILLIS, Milestone, Report};
use crate::simulation::{BYZANTINE, Run, first_seed, run_duration};
use crate::testing::LIFETIME;

impl<'f> Cluster<'f> {
    /// Runs `action` in an epoch, and advances the cluster's clock by the time that it took.
    fn spend_time(&mut self, epoch: usize, action: impl FnOnce(&mut Run<'f>)) {
        action(self.run(epoch));
        self.clock = self.runs[epoch].clock;
    }

    pub(super) fn apply_direct_event(&mut self, (epoch, member): Seat, mail: &Mail) {
        let verdict = *Verdict::ALL.choose(&mut self.random).unwrap();
        let run = self.run(epoch);
        (run.direct.crash_probability, run.direct.has_own_drivers) = (0.02, run.random.random_bool(0.2));
        match self.random.random_range(0..12) {
            0 => {
                let request = self.sign_command(epoch, mail, verdict);
                self.run(epoch).admit(member, mail.id, request);
            }
            1 | 2 => {
                let evidence = vec![self.sign_command(epoch, mail, verdict)];
                self.run(epoch).choose_tactics(mail.id, evidence);
            }
            3..7 => _ = self.run(epoch).attack(mail.id),
            7 if self.random.random_bool(0.3) => {
                let revocation = mail.revocations.choose(&mut self.random).unwrap();
                let members = self.random_members(0.6);
                self.revoke_directly(revocation, &members);
            }
            _ => {
                let millis = self.random.random_range(0..1_500);
                self.spend_time(epoch, |run| run.play_direct(millis));
            }
        }
        self.collect_hidden_certificates(epoch, mail);
        self.check_denials(epoch, mail);
    }

    /// The Byzantine member may reveal these certificates in its closings, with or without their evidence.
    fn collect_hidden_certificates(&mut self, epoch: usize, mail: &Mail) {
        for certificate in self.runs[epoch].hidden_certificates(mail.id) {
            let known_certificates = self.certificates.entry(mail.id).or_default();
            if known_certificates.iter().all(|known| known.leaf() != certificate.leaf()) {
                known_certificates.push(certificate);
            }
        }
    }

    pub(super) fn force_direct_round(
        &mut self,
        (epoch, member): Seat,
        mail: &Mail,
        command: &ClientCommand,
        milestone: Milestone,
    ) {
        let pair = [member, (member + 1) % BYZANTINE];
        self.spend_time(epoch, |run| run.force_direct_round(&pair, mail.id, command, milestone));
        self.collect_hidden_certificates(epoch, mail);
        self.verdict(mail);
    }

    /// An operator's server sends a revocation to these members.
    pub(super) fn revoke_directly(&mut self, revocation: &ApprovedRevocation, members: &[usize]) {
        let (epoch, certificate) = (self.newest(), revocation.revocation().certificate);
        self.submitted_revocations.insert(certificate);
        let run = self.run(epoch);
        let mut confirmations = RevocationConfirmations::new(&run.inputs.world.view);
        let mut is_acknowledged = confirmations.add(BYZANTINE);
        for &member in members.iter().filter(|member| **member != BYZANTINE) {
            let has_revocation = run.send_revocation(member, revocation);
            let has_ended = run.members[member].storage.disk(|disk| disk.epoch.next.is_some());
            is_acknowledged |= RevocationConfirmations::is_confirmation(has_revocation, has_ended)
                && confirmations.add(member);
        }
        if is_acknowledged {
            self.revocation_epochs.entry(certificate).or_insert(epoch);
        }
    }

    /// The honest members stay up, and the log decides nothing more. Returns the mails that miss the bound.
    pub(super) fn finish_directly<'m>(&mut self, mut open_mails: Vec<&'m Mail>) -> Vec<&'m Mail> {
        let epoch = self.newest();
        self.catch_up(epoch);
        let latency = [2..=50, 1_000..=1_000].choose(&mut self.random).unwrap().clone();
        let run = self.run(epoch);
        (run.direct.crash_probability, run.direct.has_own_drivers, run.direct.latency) =
            (0.0, false, latency);
        // A proof of this epoch must reach all members. Earlier ones are left to history replication.
        open_mails.retain(|mail| {
            let record_at = |member| self.member((epoch, member)).rebuilder.settled_record(&mail.id).unwrap();
            HONEST.into_iter().any(|member| is_proof(record_at(member).as_ref()))
                || !HONEST.into_iter().any(|member| self.has_answer((epoch, member), mail))
        });
        // A party asks for some of the mails that are far from their deadlines, and have no revoked certificate.
        let (mut requests, mut remaining) = (Vec::new(), Vec::new());
        for mail in open_mails {
            let is_live = (mail.created..mail.expires).contains(&self.now())
                && self.now().plus(Span::from_seconds(20)) < mail.expires
                && mail.party_certificates().iter().all(|it| !self.submitted_revocations.contains(it));
            match *Verdict::ALL.choose(&mut self.random).unwrap() {
                verdict if is_live && verdict != Verdict::Expired => requests.push((mail, verdict)),
                _ => remaining.push((mail, Verdict::Expired)),
            }
        }
        let mut late_mails = self.request_directly(&requests);
        self.clock += (LIFETIME + 200) * 1000;
        late_mails.extend(self.request_directly(&remaining));
        late_mails
    }

    /// Sends these requests to the newest epoch, where a random run attacks two. Returns the mails that miss the bound.
    pub(super) fn request_directly<'m>(&mut self, requests: &[(&'m Mail, Verdict)]) -> Vec<&'m Mail> {
        let (epoch, start) = (self.newest(), self.clock);
        self.run(epoch).stop_drivers();
        let victim_count = if self.has_direct_rounds { 2 } else { 0 };
        let victims: Vec<_> = requests.sample(&mut self.random, victim_count).collect();
        for (mail, _) in victims {
            let verdict = *Verdict::ALL.choose(&mut self.random).unwrap();
            let evidence = vec![self.sign_command(epoch, mail, verdict)];
            self.runs[epoch].choose_tactics(mail.id, evidence);
            self.runs[epoch].start_attack(mail.id);
        }
        for (mail, verdict) in requests {
            let (server, request) =
                (self.random.random_range(0..BYZANTINE), self.sign_command(epoch, mail, *verdict));
            self.runs[epoch].admit(server, mail.id, request);
        }
        let is_open = |run: &Run<'_>| requests.iter().any(|(mail, _)| run.settled_at(&mail.id).is_none());
        while self.clock < start + BOUND_MILLIS && is_open(&self.runs[epoch]) {
            self.spend_time(epoch, |run| run.play_direct(1_000));
        }
        let mut late_mails = Vec::new();
        for (mail, _) in requests {
            self.check_denials(epoch, mail);
            let has_proofs = HONEST.into_iter().all(|member| self.has_answer((epoch, member), mail));
            match self.runs[epoch].settled_at(&mail.id).filter(|_| has_proofs) {
                Some(time) => self.runs[epoch].direct.report.times.push(time - start),
                None => late_mails.push(*mail),
            }
        }
        self.run(epoch).stop_drivers();
        late_mails
    }

    fn play_direct_periods(&mut self) {
        self.has_direct_rounds = true;
        self.play_periods();
    }

    fn play_direct_accidents(&mut self) {
        self.has_direct_rounds = true;
        self.play_accidents();
    }
}

fn play_seeds(min_seeds: u64) {
    let (mut fixture, started_at, mut failures) = (Fixture::new(first_seed()), Instant::now(), Vec::new());
    let (mut report, mut seed) = (Report::default(), first_seed());
    while (seed - first_seed() < min_seeds || started_at.elapsed() < run_duration()) && failures.len() < 20 {
        if seed.is_multiple_of(SEEDS_PER_FIXTURE) {
            fixture = Fixture::new(seed);
        }
        let script =
            if seed % 4 == 3 { Cluster::play_direct_accidents } else { Cluster::play_direct_periods };
        match play_script(&fixture, None, seed, script) {
            Ok(cluster) => cluster.runs.iter().for_each(|run| report.add(&run.direct.report)),
            Err(failure) => failures.push(failure),
        }
        seed += 1;
    }
    println!("seeds {}..{seed} in {:?}\n{report}", first_seed(), started_at.elapsed());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

mod also_long {
    use super::*;

    #[test]
    fn with_direct_rounds_fairness_holds() {
        play_seeds(4);
    }
}

#[test]
#[ignore = "system, ci: slow"]
fn direct_rounds_are_fair_for_30_seeds() {
    play_seeds(30);
}
