//! The records that a member can show from the databases of one epoch.

use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::vote::QuorumCertificate;

use super::{assemble_proof, better, find_leaf_evidence, is_proof};
use crate::direct::rules::is_direct;
use crate::ledger::DecidedMailRecord;
use crate::messages::quorum_certificate::QuorumCertificateBundle;
use crate::signing::engine::{SignedMessageRebuilder, Storage};

/// A record, with the quorum certificate for its leaf.
type CertifiedRecord = (DecidedMailRecord, QuorumCertificate);

/// Makes a record of the certificate's leaf, if its evidence is among `commands`. The leaf has no position in this
/// member's log, so its sequence and index are 0.
fn with_unlogged_record(
    certificate: QuorumCertificate,
    commands: &[ClientCommand],
) -> Option<CertifiedRecord> {
    let leaf = *certificate.leaf();
    let ClientCommand { nro, evidence, .. } = find_leaf_evidence(&leaf, commands)?;
    Some((DecidedMailRecord { leaf, sequence: 0, leaf_index: 0, nro, evidence, dropped: None }, certificate))
}

impl<F: Storage> SignedMessageRebuilder<F> {
    /// Whether the token for the exchange's current verdict is stored here.
    pub(crate) fn has_token(&self, exchange: &ExchangeId) -> Result<bool, F::Error> {
        let Some(outcome) = self.storage().standing(exchange)? else { return Ok(false) };
        Ok(self.storage().token(exchange, outcome.verdict)?.is_some())
    }

    /// The certificate of an exchange's last round, or of an earlier round with the same verdict and evidence.
    pub fn proving_certificate(
        &self,
        record: &DecidedMailRecord,
    ) -> Result<Option<QuorumCertificate>, F::Error> {
        let last_certificate = self.certificate(&record.into())?;
        if last_certificate.is_some() || record.leaf.round == VotingRound::FIRST {
            return Ok(last_certificate);
        }
        for earlier_record in self.storage().rounds(&record.leaf.exchange)?.iter().rev() {
            let (earlier_leaf, last_leaf) = (earlier_record.leaf, record.leaf);
            let is_same_outcome = (earlier_leaf.verdict, earlier_leaf.nro, earlier_leaf.evidence)
                == (last_leaf.verdict, last_leaf.nro, last_leaf.evidence);
            if is_same_outcome && let Some(certificate) = self.certificate(&earlier_record.into())? {
                return Ok(Some(certificate));
            }
        }
        Ok(None)
    }

    /// The exchange's record and quorum certificate from the latest bundle that another member has sent, if its
    /// evidence is still stored.
    pub(crate) fn bundle_record(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<(DecidedMailRecord, QuorumCertificate)>, F::Error> {
        let Some(certificate) = self.storage().received_bundle(exchange)? else { return Ok(None) };
        Ok(with_unlogged_record(certificate, &self.storage().bundle_evidence(exchange)?))
    }

    /// The exchange's record and highest quorum certificate, if a truncation or reset has taken it out of the ledger.
    fn truncated_record(&self, id: &ExchangeId) -> Result<Option<CertifiedRecord>, F::Error> {
        if self.storage().saved_evidence(id)?.is_empty() || self.storage().certificate_location(id)?.is_none()
        {
            return Ok(None);
        }
        match self.find_highest_certificate(id, &self.storage().rounds(id)?, false)? {
            Ok(Some(certificate)) => Ok(with_unlogged_record(certificate, &self.evidence(id)?)),
            Ok(None) | Err(_) => Ok(None),
        }
    }

    /// The exchange's certified records that do not depend on the ledger: a bundle's, and a truncated entry's.
    pub fn certified_outside_ledger(&self, id: &ExchangeId) -> Result<Vec<CertifiedRecord>, F::Error> {
        let bundle = match self.bundle_record(id)? {
            Some(bundle) => Some(bundle),
            None => self.erased_direct_verdict(id)?,
        };
        Ok(bundle.into_iter().chain(self.truncated_record(id)?).collect())
    }

    /// The record of a direct round's certificate whose evidence is gone. No ledger remembers such a verdict, and only
    /// the end of the retention period removes that evidence.
    fn erased_direct_verdict(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<(DecidedMailRecord, QuorumCertificate)>, F::Error> {
        let certificate = self.storage().received_bundle(exchange)?;
        Ok(certificate.filter(|certificate| is_direct(certificate.leaf().round)).map(|certificate| {
            let leaf = *certificate.leaf();
            let dropped = Some(leaf.time.plus(self.member.view.parameters().retention));
            (
                DecidedMailRecord {
                    leaf,
                    sequence: 0,
                    leaf_index: 0,
                    nro: Vec::new(),
                    evidence: None,
                    dropped,
                },
                certificate,
            )
        }))
    }

    /// Whether a quorum certificate of this epoch is stored here. Each of this member's shares rests on one.
    pub fn has_certificate(&self, exchange: &ExchangeId) -> Result<bool, F::Error> {
        Ok(self.storage().certificate_location(exchange)?.is_some()
            || self.storage().received_bundle(exchange)?.is_some())
    }

    /// The bundle that lets other members give their shares, for an exchange that has a quorum certificate here but no
    /// outcome in the ledger.
    pub fn bundle_outside_ledger(
        &self,
        id: &ExchangeId,
    ) -> Result<Option<QuorumCertificateBundle>, F::Error> {
        if self.storage().standing(id)?.is_some() || !self.has_certificate(id)? {
            return Ok(None);
        }
        let Some(certificate) = self.highest_certificate(id, &[], false)? else { return Ok(None) };
        let acknowledgements = self.storage().acknowledgements(id, certificate.leaf().round)?;
        Ok(find_leaf_evidence(certificate.leaf(), &self.evidence(id)?).and_then(
            |ClientCommand { nro, evidence, .. }| {
                QuorumCertificateBundle::new(&self.member.view, certificate, nro, evidence, acknowledgements)
                    .ok()
            },
        ))
    }

    /// The verdict on an exchange whose token is here, with its certificate if that is here too.
    pub fn verdict_record(&self, id: &ExchangeId) -> Result<Option<VerdictRecord>, F::Error> {
        let mut candidates = Vec::new();
        if let Some(ledger_record) = self.storage().exchange(id)? {
            candidates.push((self.proving_certificate(&ledger_record)?, ledger_record));
        }
        let outside_ledger = self.certified_outside_ledger(id)?.into_iter();
        candidates.extend(outside_ledger.map(|(record, certificate)| (Some(certificate), record)));
        candidates.sort_by_key(|(certificate, _)| certificate.is_none());
        for (certificate, record) in candidates {
            if let Some(token) = self.storage().token(id, record.leaf.verdict)? {
                return Ok(Some(self.build_verdict_record(record, certificate, token)));
            }
        }
        Ok(None)
    }

    /// Whichever proves more of `candidate` and this epoch's record. The candidate's token completes a verdict that is
    /// certified here.
    pub fn best_record(
        &self,
        id: &ExchangeId,
        candidate: Option<VerdictRecord>,
    ) -> Result<Option<VerdictRecord>, F::Error> {
        if is_proof(candidate.as_ref()) {
            return Ok(candidate);
        }
        let mut local_record = self.verdict_record(id)?;
        if let (None, Some(token_record)) = (&local_record, &candidate)
            && let Some(ledger_record) =
                self.storage().exchange(id)?.filter(|record| record.leaf.verdict == token_record.leaf.verdict)
            && let Some(certificate) = self.proving_certificate(&ledger_record)?
        {
            local_record =
                Some(self.build_verdict_record(ledger_record, Some(certificate), token_record.token));
        }
        let best = better(candidate, local_record);
        let Some(token_record) = best.as_ref().filter(|best| !is_proof(Some(best))) else { return Ok(best) };
        // A certified record whose evidence was erased is replaced only by one whose retention period ends later.
        let is_better = |record: &VerdictRecord| {
            token_record.certificate.is_none() || record.leaf.time > token_record.leaf.time
        };
        Ok(self.certify_record(token_record)?.filter(is_better).or(best))
    }

    /// Completes a record with a certificate from outside the ledger, such as an inherited one. Nobody votes on an
    /// exchange whose token is in the history, so no other certificate would follow.
    fn certify_record(&self, token_record: &VerdictRecord) -> Result<Option<VerdictRecord>, F::Error> {
        let id = &token_record.leaf.exchange;
        match self.find_highest_certificate(id, &self.storage().rounds(id)?, false) {
            Ok(Ok(Some(certificate))) => Ok(assemble_proof(token_record, &certificate, &self.evidence(id)?)),
            Ok(Ok(None) | Err(_)) => Ok(None),
            // The record still has its token, so a read error must not keep it from being served.
            Err(error) => {
                tracing::warn!(exchange = %id, ?error, "cannot read a mail's quorum certificate");
                Ok(None)
            }
        }
    }

    fn build_verdict_record(
        &self,
        DecidedMailRecord { leaf, nro, evidence, dropped: erased_at, .. }: DecidedMailRecord,
        certificate: Option<QuorumCertificate>,
        token: [u8; Token::SIZE],
    ) -> VerdictRecord {
        VerdictRecord {
            epoch: self.member.view.epoch(),
            leaf: certificate.as_ref().map_or(leaf, |certificate| *certificate.leaf()),
            nro: erased_at.is_none().then_some(nro),
            evidence,
            dropped: erased_at,
            certificate: certificate.as_ref().map(QuorumCertificate::to_bytes),
            token,
        }
    }
}
