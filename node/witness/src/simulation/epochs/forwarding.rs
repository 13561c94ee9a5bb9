//! What a server passes on of the answers to a request that it has forwarded.

use std::sync::Arc;

use fairpost_proto::ids::{Span, Verdict};
use rand::RngExt as _;

use super::Cluster;
use super::fixture::{Mail, RETENTION};
use crate::denial::{ResponseTally, UnprovenAnswer};
use crate::records::forwarded::ForwardedVerdict;
use crate::simulation::BYZANTINE;

#[derive(Clone, PartialEq, Eq)]
enum Answer {
    Undecided,
    Rejected,
}

impl UnprovenAnswer for Answer {
    fn is_denial(&self) -> bool {
        *self == Self::Undecided
    }
}

impl Cluster<'_> {
    pub(super) fn forward(&mut self, epoch: usize, mail: &Mail, verdict: Verdict) {
        // With a rule disabled, the run must go on to the violation that its test expects.
        if self.disabled_rule.is_none() {
            self.forward_denials(epoch, mail);
        }
        self.forward_verdict(mail, verdict);
    }

    /// The Byzantine member answers at several addresses.
    fn forward_denials(&self, epoch: usize, mail: &Mail) {
        let (world, trust) = (&self.plan[epoch].inputs.world, Arc::clone(&self.plan[self.newest()].trust));
        let mut tally = ResponseTally::new(trust, self.oldest_epoch as u32..epoch as u32 + 1);
        for _ in 0..2 {
            assert!(!tally.add(world.key(BYZANTINE), &Answer::Rejected), "a false rejection is passed on");
        }
        for member in [BYZANTINE; 3].into_iter().chain(self.denying_members(epoch, mail)) {
            let is_passed_on = tally.add(world.key(member), &Answer::Undecided);
            assert!(
                !is_passed_on || self.verdict(mail).is_none(),
                "a false denial is passed on{}",
                self.describe(mail)
            );
        }
    }

    /// The Byzantine member combines any verdict, evidence and certificate with any token that exists.
    fn forward_verdict(&mut self, mail: &Mail, verdict: Verdict) {
        let [token_mail, evidence_mail] =
            [(); 2].map(|()| if self.random.random_bool(0.7) { mail } else { self.any_mail() });
        let Some(actual_verdict) = self.verdict(token_mail) else { return };
        let [verdict, evidence_verdict] =
            [(); 2].map(|()| if self.random.random_bool(0.7) { actual_verdict } else { verdict });
        let evidence = evidence_mail.commands[&evidence_verdict]
            .evidence
            .as_deref()
            .filter(|_| self.random.random_bool(0.6));
        let token = &self.fixture.token(token_mail, actual_verdict);
        let answer = ForwardedVerdict { verdict, evidence: evidence.unwrap_or_default(), token };
        let (trust, nro) = (&self.plan[self.newest()].trust, mail.nro());
        let (terms, certificate) = (&nro.payload().terms, self.any_certificate(evidence_mail));
        if answer.is_valid(trust, terms, self.random.random(), self.now())
            || certificate.is_some_and(|it| answer.is_proved(trust, terms, nro.bytes(), &it.to_bytes()))
        {
            assert_eq!(self.verdict(mail), Some(verdict), "a false verdict is passed on");
            let is_erased =
                evidence.is_none() && mail.created.plus(RETENTION) <= self.now().plus(Span::from_seconds(10));
            assert!(
                is_erased || evidence == mail.commands[&verdict].evidence.as_deref(),
                "false evidence is passed on"
            );
        }
    }
}
