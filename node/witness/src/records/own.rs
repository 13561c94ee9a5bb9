//! The records that a member can show from the databases of one epoch.

use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::vote::QuorumCertificate;

use super::{assemble, better, is_proof, named_by};
use crate::ledger::DecidedMailRecord;
use crate::messages::quorum_certificate::QuorumCertificateBundle;
use crate::signing::engine::{LOG, SignedMessageRebuilder, Storage};

impl<F: Storage> SignedMessageRebuilder<F> {
    /// Whether the token for the exchange's current verdict is stored here.
    pub(crate) fn has_token(&self, exchange: &ExchangeId) -> Result<bool, F::Error> {
        let Some(last) = self.facts.standing(exchange)? else { return Ok(false) };
        Ok(self.facts.token(exchange, last.verdict)?.is_some())
    }

    /// The certificate of an exchange's last round, or of an earlier round with the same verdict and evidence.
    pub fn proving_certificate(
        &self,
        exchange: &DecidedMailRecord,
    ) -> Result<Option<QuorumCertificate>, F::Error> {
        let last = self.certificate(&exchange.into())?;
        if last.is_some() || exchange.leaf.round == VotingRound::FIRST {
            return Ok(last);
        }
        for earlier in self.facts.rounds(&exchange.leaf.exchange)?.iter().rev() {
            let (held, last) = (earlier.leaf, exchange.leaf);
            let same = (held.verdict, held.nro, held.evidence) == (last.verdict, last.nro, last.evidence);
            if same && let Some(certificate) = self.certificate(&earlier.into())? {
                return Ok(Some(certificate));
            }
        }
        Ok(None)
    }

    /// The exchange's record and certificate from the latest bundle received, if its evidence is still stored.
    pub fn handed_over(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<(DecidedMailRecord, QuorumCertificate)>, F::Error> {
        let Some(certificate) = self.facts.received_bundle(exchange)? else { return Ok(None) };
        let leaf = *certificate.leaf();
        let named = named_by(&leaf, &self.facts.bundle_evidence(exchange)?);
        // It stands nowhere in the own log.
        let (sequence, place, dropped) = (0, 0, None);
        let shown = |ClientCommand { nro, evidence, .. }| DecidedMailRecord {
            leaf,
            sequence,
            place,
            nro,
            evidence,
            dropped,
        };
        Ok(named.map(|demand| (shown(demand), certificate)))
    }

    /// Whether a quorum certificate of this epoch is stored here. Each of this member's shares rests on one.
    pub fn has_certificate(&self, exchange: &ExchangeId) -> Result<bool, F::Error> {
        Ok(self.facts.held(exchange)?.is_some() || self.facts.received_bundle(exchange)?.is_some())
    }

    /// All that members need to give their shares, for an exchange that is certified here but not in the ledger.
    pub fn bundle_outside_ledger(
        &self,
        id: &ExchangeId,
    ) -> Result<Option<QuorumCertificateBundle>, F::Error> {
        if self.facts.standing(id)?.is_some() || !self.has_certificate(id)? {
            return Ok(None);
        }
        let Some(certificate) = self.highest_certificate(id, &[], false)? else { return Ok(None) };
        let acknowledgements = self.facts.acknowledgements(id, certificate.leaf().round)?;
        Ok(named_by(certificate.leaf(), &self.evidence(id)?).and_then(
            |ClientCommand { nro, evidence, .. }| {
                QuorumCertificateBundle::new(&self.member.view, certificate, nro, evidence, acknowledgements)
                    .ok()
            },
        ))
    }

    /// The verdict on an exchange whose token is here, with its certificate if that is here too.
    pub fn verdict_record(&self, id: &ExchangeId) -> Result<Option<VerdictRecord>, F::Error> {
        let mut found = Vec::new();
        if let Some(own) = self.facts.exchange(id)? {
            found.push((self.proving_certificate(&own)?, own));
        }
        found.extend(self.handed_over(id)?.map(|(exchange, certificate)| (Some(certificate), exchange)));
        found.sort_by_key(|(certificate, _)| certificate.is_none());
        for (certificate, decided) in found {
            if let Some(token) = self.facts.token(id, decided.leaf.verdict)? {
                return Ok(Some(self.record(decided, certificate, token)));
            }
        }
        Ok(None)
    }

    /// The better of `found` and this epoch's record. The token in `found` completes a verdict that is certified here.
    pub fn improve(
        &self,
        id: &ExchangeId,
        found: Option<VerdictRecord>,
    ) -> Result<Option<VerdictRecord>, F::Error> {
        if is_proof(found.as_ref()) {
            return Ok(found);
        }
        let mut own = self.verdict_record(id)?;
        if let (None, Some(known)) = (&own, &found)
            && let Some(decided) = self.facts.exchange(id)?.filter(|it| it.leaf.verdict == known.leaf.verdict)
            && let Some(certificate) = self.proving_certificate(&decided)?
        {
            own = Some(self.record(decided, Some(certificate), known.token));
        }
        let best = better(found, own);
        let Some(bare) = best.as_ref().filter(|best| !is_proof(Some(best))) else { return Ok(best) };
        // A certified erasure yields only to a leaf whose retention period ends later.
        let is_better = |it: &VerdictRecord| bare.certificate.is_none() || it.leaf.time > bare.leaf.time;
        Ok(self.certify_record(bare)?.filter(is_better).or(best))
    }

    /// Completes a record with a certificate from outside the ledger, such as an inherited one. Nobody votes on an
    /// exchange whose token is in the history, so no other certificate would follow.
    fn certify_record(&self, bare: &VerdictRecord) -> Result<Option<VerdictRecord>, F::Error> {
        let id = &bare.leaf.exchange;
        match self.find_highest_certificate(id, &self.facts.rounds(id)?, false) {
            Ok(Ok(Some(certificate))) => Ok(assemble(bare, &certificate, &self.evidence(id)?)),
            Ok(Ok(None) | Err(_)) => Ok(None),
            // The bare record still has the token, so it is served all the same.
            Err(error) => {
                tracing::warn!(target: LOG, exchange = %id, ?error, "cannot read a mail's quorum certificate");
                Ok(None)
            }
        }
    }

    fn record(
        &self,
        DecidedMailRecord { leaf, nro, evidence, dropped, .. }: DecidedMailRecord,
        certificate: Option<QuorumCertificate>,
        token: [u8; Token::SIZE],
    ) -> VerdictRecord {
        VerdictRecord {
            epoch: self.member.view.epoch(),
            leaf: certificate.as_ref().map_or(leaf, |certificate| *certificate.leaf()),
            nro: dropped.is_none().then_some(nro),
            evidence,
            dropped,
            certificate: certificate.as_ref().map(QuorumCertificate::to_bytes),
            token,
        }
    }
}
