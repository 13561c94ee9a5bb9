//! What a new member concludes from the closings of `q` old members, or from what `f + 1` new ones have imported.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::threshold_signing::{Message, Token};
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::QuorumCertificate;

use super::merge_mail_states::{combine, combine_imported, corroborate};
use crate::epoch::closing::Closing;
use crate::epoch::merge_mail_states::{MergedMailState, ReportedMailState};
use crate::messages::EVIDENCE;
use crate::records::{TokenVerifier, assemble, evidence_rank, named_by};
use crate::signing::persistent_state::{PreviousEpochMailState, ReceiptArrivalRecord};

#[derive(Clone, Default)]
pub struct Answers {
    /// By member.
    pub all: BTreeMap<usize, Closing>,
    /// This member's own closing of the previous epoch.
    pub own: Option<Closing>,
    /// Whether `all` are what members of this epoch have imported, and not the closings of a quorum.
    pub are_relayed: bool,
}

pub enum Finding {
    Decided(VerdictRecord),
    Undecided {
        inherited: PreviousEpochMailState,
        evidence: Vec<ClientCommand>,
        receipt: Option<ReceiptArrivalRecord>,
    },
}

impl Finding {
    /// Whether there is nothing to store, so that the exchange is treated like any that nobody has listed.
    pub const fn is_blank(&self) -> bool {
        let Self::Undecided { inherited, receipt: None, .. } = self else { return false };
        !inherited.is_blocked && inherited.voted.is_none() && inherited.certificate.is_none()
    }
}

/// Why the members must be asked again.
#[derive(Debug)]
pub struct Inconclusive(pub &'static str);

pub struct ImportRules<'a> {
    /// Ends with this member's own view.
    pub trust: &'a Trust,
    pub before: &'a View,
    /// Whether this member belonged to the previous epoch too.
    pub was_member: bool,
    pub now: Timestamp,
    pub tokens: &'a TokenVerifier,
}

impl ImportRules<'_> {
    /// What fails to verify counts as not said: its sender could have kept it back as well.
    pub fn judge(
        &self,
        exchange: ExchangeId,
        Answers { all, own, are_relayed }: &Answers,
    ) -> Result<Finding, Inconclusive> {
        let needed = if *are_relayed { self.trust.view().quorum().f() + 1 } else { self.before.quorum().q() };
        if all.len() < needed {
            return Err(Inconclusive("too few members have reported the state of a mail"));
        }
        let (by_member, all) = (all, all.values().collect::<Vec<&Closing>>());
        let certificates: Vec<_> = all.iter().map(|answer| self.certificate(exchange, answer)).collect();
        let evidence = all.iter().flat_map(|answer| answer.evidence.iter().take(EVIDENCE));
        let evidence: Vec<ClientCommand> = evidence
            .filter_map(|bytes| {
                if let Ok(Command::Party(demand)) = Command::parse(bytes) { Some(demand) } else { None }
            })
            .collect();
        let records = self.records_with_token(exchange, &all);
        if let Some(shown) = records.first() {
            // A Byzantine member may show the token without what makes it a proof.
            let assembled: Vec<_> =
                certificates.iter().flatten().filter_map(|it| assemble(shown, it, &evidence)).collect();
            let mut records: Vec<_> = records.into_iter().chain(assembled).collect();
            records.sort_by_key(|record| Reverse(evidence_rank(record)));
            let verifies = |record: &VerdictRecord| {
                self.earlier_view(record.epoch)
                    .is_some_and(|view| record.verify_except_token(view, self.now).is_ok())
            };
            if let Some(best) = records.into_iter().find(verifies) {
                return Ok(Finding::Decided(best));
            }
            // After a disaster only a Byzantine member may have the token. The other answers count, if they are enough.
            let mut rest = by_member.clone();
            rest.retain(|_, answer| answer.record.is_empty());
            return self.judge(exchange, &Answers { all: rest, own: own.clone(), are_relayed: *are_relayed });
        }
        let summaries = all.iter().zip(&certificates).map(|(answer, certificate)| ReportedMailState {
            certified: certificate.as_ref().and_then(|it| Some((it.epoch()?, it.leaf().round))),
            receipt: answer.receipt_millis.and_then(Timestamp::from_millis),
            is_blocked: answer.is_blocked,
            since: Timestamp::from_millis(answer.since_millis).unwrap_or(Timestamp::MAX),
        });
        let summaries: Vec<ReportedMailState> = summaries.collect();
        let faults = if *are_relayed { self.trust.view() } else { self.before }.quorum().f();
        let leaves: Vec<_> = certificates.iter().map(|it| it.as_ref().map(without_round)).collect();
        let summaries = corroborate(&summaries, &leaves, self.before.epoch(), faults)
            .ok_or(Inconclusive("the members disagree on a quorum certificate of an earlier epoch"))?;
        let combined = if *are_relayed {
            self.combine_relayed(exchange, summaries, &evidence)?
        } else {
            combine(&summaries, faults)
        };
        let highest = combined.highest.and_then(|place| certificates.get(place)?.as_ref());
        let certificate = highest.map(|highest| self.provable(highest, &certificates, &evidence).clone());
        let own_receipt = own.as_ref().and_then(|own| Timestamp::from_millis(own.receipt_millis?));
        let seen = combined.receipt.into_iter().chain(own_receipt).min();
        let receipt = seen.and_then(|seen| Some((seen, self.timely_receipt(exchange, seen, &evidence)?)));
        let certified = certificate.as_ref().and_then(|certificate| named_by(certificate.leaf(), &evidence));
        // A member that has forgotten its votes has probably voted where the others have.
        let mut rounds: Vec<u32> = all.iter().map(|answer| answer.voted_round).collect();
        rounds.sort_unstable();
        let presumed = rounds.into_iter().nth_back(faults).filter(|_| self.was_member);
        let voted = own.as_ref().map(|own| own.voted_round).or(presumed).and_then(VotingRound::new);
        let inherited = PreviousEpochMailState {
            since: combined.since,
            is_blocked: combined.is_blocked,
            voted,
            certificate,
        };
        let submitted = certified.into_iter().chain(receipt.map(|(_, demand)| demand.clone()));
        Ok(Finding::Undecided {
            evidence: submitted.filter(|_| !inherited.is_blocked).collect(),
            inherited,
            receipt: receipt.map(|(seen, demand)| ReceiptArrivalRecord {
                seen,
                signed: demand.evidence.clone().map(|nrr| (demand.nro.clone(), nrr)),
            }),
        })
    }

    fn combine_relayed(
        &self,
        exchange: ExchangeId,
        mut states: Vec<ReportedMailState>,
        evidence: &[ClientCommand],
    ) -> Result<MergedMailState, Inconclusive> {
        let timely = |seen| self.timely_receipt(exchange, seen, evidence).map(|_| seen);
        // Members may disagree on whether there was a receipt. That is moot if this one is shown it in time.
        let now = states.iter().any(|state| state.receipt.is_some()).then_some(self.now).and_then(timely);
        for state in &mut states {
            state.receipt = state.receipt.and_then(timely).or(now);
        }
        combine_imported(&states, self.trust.view().quorum().f())
            .ok_or(Inconclusive("the other members disagree on the state of a mail"))
    }

    /// Former members may have signed a genuine leaf again, in an epoch whose CAs do not make it a proof.
    fn provable<'c>(
        &self,
        highest: &'c QuorumCertificate,
        all: &'c [Option<QuorumCertificate>],
        evidence: &[ClientCommand],
    ) -> &'c QuorumCertificate {
        let is_old = highest.epoch() < Some(self.before.epoch());
        let Some(named) = named_by(highest.leaf(), evidence).filter(|_| is_old) else { return highest };
        let holds = |view: &View| {
            evidence::check(view, named.verdict, &named.nro, named.evidence.as_deref(), highest.leaf().time)
                .is_ok()
        };
        let mut alike = all.iter().flatten().filter(|it| without_round(it) == without_round(highest));
        alike
            .find(|it| it.epoch().and_then(|epoch| self.earlier_view(epoch)).is_some_and(holds))
            .unwrap_or(highest)
    }

    fn earlier_view(&self, epoch: u32) -> Option<&View> {
        self.trust.view_of(epoch).filter(|_| epoch < self.trust.view().epoch())
    }

    fn certificate(&self, exchange: ExchangeId, answer: &Closing) -> Option<QuorumCertificate> {
        let certificate = QuorumCertificate::parse(&answer.certificate).ok()?;
        let view = self.earlier_view(certificate.epoch()?)?;
        (certificate.leaf().exchange == exchange && certificate.check(view).is_ok()).then_some(certificate)
    }

    /// The records whose tokens verify, whatever else is in them.
    fn records_with_token(&self, exchange: ExchangeId, answers: &[&Closing]) -> Vec<VerdictRecord> {
        let mut records: Vec<_> =
            answers.iter().filter_map(|it| VerdictRecord::parse(&it.record).ok()).collect();
        // Only a certificate proves a record's epoch. A later one, which an honest member may have been told, would
        // make the token useless here, and the hand-over would never end.
        for record in records.iter_mut().filter(|record| record.certificate.is_none()) {
            record.epoch = record.epoch.min(self.before.epoch());
        }
        records.dedup();
        records.retain(|VerdictRecord { leaf, token, .. }| {
            let message = Message::Verdict { cluster: self.trust.cluster(), verdict: leaf.verdict, exchange };
            leaf.exchange == exchange
                && Token::parse(token)
                    .is_ok_and(|token| self.tokens.verify(self.trust.view(), vec![(message, token)]))
        });
        records
    }

    /// A receipt for this exchange that was valid and in time when it was `seen`.
    fn timely_receipt<'a>(
        &self,
        exchange: ExchangeId,
        seen: Timestamp,
        all: &'a [ClientCommand],
    ) -> Option<&'a ClientCommand> {
        all.iter().filter(|demand| demand.verdict == Verdict::Released).find(
            |ClientCommand { verdict, nro, evidence }| {
                let is_timely = |nro: Signed<Nro>| {
                    nro.payload().terms.exchange() == exchange && seen < nro.payload().terms.expires
                };
                Signed::parse(nro).is_ok_and(is_timely)
                    && evidence::check(self.trust.view(), *verdict, nro, evidence.as_deref(), seen).is_ok()
            },
        )
    }
}

fn without_round(certificate: &QuorumCertificate) -> Leaf {
    Leaf { round: VotingRound::FIRST, ..*certificate.leaf() }
}
