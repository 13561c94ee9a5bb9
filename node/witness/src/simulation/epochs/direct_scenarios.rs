//! Scripted attacks on direct rounds. Each must fail, and succeed once its rule is disabled.

use fairpost_proto::ids::Verdict;

use super::fixture::{Fixture, Mail};
use super::{Cluster, HONEST, play_script};
use crate::epoch::next_view::next_start;
use crate::signing::engine::Storage as _;
use crate::simulation::BYZANTINE;
use crate::simulation::direct::Milestone;
use crate::simulation::disabled_rules::DisabledSafetyRule;
use crate::testing::{LIFETIME, after};

fn assert_detected(rule: DisabledSafetyRule, violation: &str, script: fn(&mut Cluster<'_>)) {
    let fixture = Fixture::new(0);
    assert_eq!(play_script(&fixture, None, 1, script).err(), None);
    let failure =
        play_script(&fixture, Some(rule), 1, script).err().expect("the attack succeeds without the rule");
    assert!(failure.contains(violation), "{failure}");
}

impl<'f> Cluster<'f> {
    /// Starts the first epoch, and returns a mail of it.
    pub(super) fn start_first_epoch(&mut self) -> &'f Mail {
        self.clock = 10_000;
        self.start_epoch(false, Vec::new());
        &self.fixture.mails[0]
    }

    /// Members 0 and 1 of the newest epoch take part, and member 2 hears nothing.
    pub(super) fn force_pair(&mut self, mail: &Mail, verdict: Verdict, milestone: Milestone) {
        self.sign_command(self.newest(), mail, verdict);
        self.force_direct_round((self.newest(), 0), mail, &mail.reissued_commands[&verdict], milestone);
    }

    /// The second epoch takes over, but imports no mail yet.
    fn hand_over(&mut self) {
        self.reconfigure(false, 0);
        self.clock += 120_000;
        self.catch_up(0);
        self.pass_on_revocations(0, &HONEST);
    }

    /// The Byzantine member hides a certificate until its closing, and withholds the evidence even then.
    fn hide_a_certificate(&mut self) -> &'f Mail {
        let mail = self.start_first_epoch();
        self.force_pair(mail, Verdict::Withdrawn, Milestone::Certificate);
        self.hand_over();
        let [_, genuine_certificate, ..] = &mut self.lie_probabilities;
        *genuine_certificate = 1.0;
        for member in HONEST {
            assert!(self.import((1, member), mail, &[0, 1, 2, BYZANTINE], false));
            assert!(self.member((1, member)).rebuilder.has_inherited_certificate(&mail.id).unwrap());
        }
        mail
    }

    /// All honest members record a receipt, whose X.509 certificate is then revoked. The reissued one stays valid.
    fn revoke_a_receipt(&mut self) -> &'f Mail {
        let mail = self.start_first_epoch();
        self.sign_command(0, mail, Verdict::Released);
        for member in HONEST.map(|member| self.member((0, member))) {
            member.see_receipt(self.clock, &mail.id, &mail.commands[&Verdict::Released]);
            member.storage.revocations().record(mail.party_certificates()[1], &[], 0);
        }
        mail
    }

    fn expire(&mut self, mail: &Mail) -> Option<Verdict> {
        self.clock += 2 * LIFETIME * 1000;
        assert!(self.request_directly(&[(mail, Verdict::Expired)]).is_empty(), "a mail never ends");
        self.verdict(mail)
    }
}

#[test]
fn direct_votes_outside_the_epoch_are_found() {
    assert_detected(DisabledSafetyRule::DirectBounds, "two verdicts", |cluster| {
        let mail = cluster.start_first_epoch();
        cluster.force_pair(mail, Verdict::Released, Milestone::Token);
        cluster.hand_over();
        cluster.force_pair(mail, Verdict::Withdrawn, Milestone::Token);
    });
}

#[test]
fn an_unlisted_direct_vote_is_found() {
    assert_detected(DisabledSafetyRule::DirectIndex, "two verdicts", |cluster| {
        let mail = cluster.start_first_epoch();
        cluster.force_pair(mail, Verdict::Released, Milestone::Token);
        cluster.hand_over();
        HONEST.into_iter().for_each(|member| cluster.backfill((1, member), &HONEST, false));
        cluster.force_pair(mail, Verdict::Withdrawn, Milestone::Token);
    });
}

#[test]
fn a_start_before_a_direct_vote_is_found() {
    assert_detected(DisabledSafetyRule::DirectCreation, "two verdicts", |cluster| {
        cluster.start_first_epoch();
        let mail = &cluster.fixture.mails[5];
        cluster.clock = 100_000;
        cluster.force_pair(mail, Verdict::Released, Milestone::Token);
        cluster.clock = 0;
        let skew = cluster.runs[0].skew();
        while [0, 1]
            .map(|member| cluster.sign_next_view((0, member), next_start(cluster.now(), skew)).is_some())
            != [true; 2]
        {
            cluster.clock += 20_000;
        }
        cluster.hand_over();
        cluster.force_pair(mail, Verdict::Withdrawn, Milestone::Token);
    });
}

#[test]
fn a_direct_vote_without_evidence_is_found() {
    assert_detected(DisabledSafetyRule::DirectEvidence, "a mail never ends", |cluster| {
        let mail = cluster.hide_a_certificate();
        assert_eq!(cluster.expire(mail), Some(Verdict::Withdrawn));
    });
}

#[test]
fn a_log_behind_inherited_direct_rounds_is_found() {
    assert_detected(DisabledSafetyRule::InheritedDirectRounds, "a mail never ends", |cluster| {
        let mail = cluster.start_first_epoch();
        cluster.sign_command(0, mail, Verdict::Withdrawn);
        let withdrawal = &mail.commands[&Verdict::Withdrawn];
        cluster.run(0).force_direct_round(&HONEST, mail.id, withdrawal, Milestone::Certificate);
        cluster.hand_over();
        cluster.check_liveness(std::slice::from_ref(mail));
    });
}

#[test]
fn a_direct_opening_under_a_revocation_is_found() {
    assert_detected(DisabledSafetyRule::DirectRevocations, "a revoked key has decided", |cluster| {
        let mail = cluster.start_first_epoch();
        // The mail is due, so the members have a reason for any number of rounds.
        cluster.clock += 2 * LIFETIME * 1000;
        cluster.revoke_directly(&mail.revocations[0], &[0, 1]);
        cluster.force_pair(mail, Verdict::Withdrawn, Milestone::Token);
        assert_eq!(cluster.expire(mail), Some(Verdict::Expired));
    });
}

#[test]
fn a_revoked_receipt_that_stays_is_found() {
    assert_detected(DisabledSafetyRule::ReceiptReplacement, "a timely receipt expires", |cluster| {
        let mail = cluster.revoke_a_receipt();
        // The driver stops before any round, as if its server had crashed.
        cluster.run(0).admit(0, mail.id, mail.reissued_commands[&Verdict::Released].clone());
        cluster.run(0).play_direct(6_000);
        assert_eq!(cluster.expire(mail), Some(Verdict::Released), "a timely receipt expires");
    });
}

#[test]
fn a_borrowed_receipt_time_is_found() {
    assert_detected(DisabledSafetyRule::ReceiptTimes, "a late receipt releases the mail", |cluster| {
        let mail = cluster.revoke_a_receipt();
        cluster.clock = (LIFETIME + 20) * 1000;
        let receipt = mail.reissued_commands[&Verdict::Released].clone();
        cluster.runs[0].logs.append(0, after(20), &[receipt.into()]);
        cluster.catch_up(0);
        assert_eq!(cluster.expire(mail), Some(Verdict::Expired), "a late receipt releases the mail");
    });
}
