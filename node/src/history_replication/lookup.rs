//! Finds the record of an exchange that proves most, wherever this member has it.
//!
//! The witness [ranks them](fairpost_witness::records) (test `false_erasures_cost_no_proof` of the adversary suite).

use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::ids::ExchangeId;

use super::{Error, HistoryReplicator};
use crate::store::{self, damage};

impl HistoryReplicator {
    /// The verdict on this exchange, if a past epoch has one here.
    pub(crate) fn find(&self, exchange: &ExchangeId) -> Result<Option<VerdictRecord>, Error> {
        let lookup_result = self.store().map(|store| store.find(&self.trust(), exchange)).transpose();
        let best_record = lookup_result.inspect_err(|error| self.record_if_corrupt(error))?.flatten();
        self.improve_from_engines(exchange, best_record, true)
    }

    /// Like `find`, but a verdict of a past epoch yields to a better record in an epoch that still decides.
    pub(crate) fn find_best(&self, exchange: &ExchangeId) -> Result<Option<VerdictRecord>, Error> {
        self.find(exchange)?.map_or(Ok(None), |found| self.improve_from_engines(exchange, Some(found), false))
    }

    /// Whether an epoch other than this one has a quorum certificate for the exchange's verdict.
    pub(super) fn is_certified_elsewhere(&self, exchange: &ExchangeId, epoch: u32) -> Result<bool, Error> {
        let best = self.improve_from_engines(exchange, self.find(exchange)?, false)?;
        Ok(best.is_some_and(|best| best.epoch != epoch && best.certificate.is_some()))
    }

    /// Returns the best of `found` and the records in the engines that are frozen, or in those that are not.
    fn improve_from_engines(
        &self,
        exchange: &ExchangeId,
        mut found: Option<VerdictRecord>,
        is_frozen: bool,
    ) -> Result<Option<VerdictRecord>, Error> {
        for engine in self.engines().iter().filter(|engine| engine.ledger.tenure().is_frozen() == is_frozen) {
            found = engine.witness.stored_state().best_record(exchange, found)?;
        }
        Ok(found)
    }

    /// Whether the store has a token of this exchange. It fails if the token may be in a part that was set aside.
    pub(crate) fn has(&self, exchange: &ExchangeId) -> Result<bool, store::Error> {
        let lookup_result = self.store().map(|store| store.has(exchange)).transpose();
        let has_token = lookup_result.inspect_err(|error| self.record_if_corrupt(error))? == Some(true);
        if !has_token && (0..self.trust().view().epoch()).any(|epoch| self.has_lost_verdicts(epoch)) {
            let (path, reason) = (self.store_path(), "the history is being repaired".into());
            return Err(store::Error::Failed { path, reason });
        }
        Ok(has_token)
    }

    /// Like `has`, but a token counts only in a [final](store::PastEpochStore::has_final_record) record.
    pub(crate) fn has_final_record(
        &self,
        exchange: &ExchangeId,
        previous_epoch: u32,
        trusts_logs: bool,
    ) -> Result<bool, store::Error> {
        let lookup_result =
            self.store().map(|store| store.has_final_record(exchange, previous_epoch, trusts_logs));
        if matches!(lookup_result, Some(Ok(true))) { Ok(true) } else { self.has(exchange).map(|_| false) }
    }

    /// Records `error` if it shows corruption in the store. Readers report their errors here, because the database
    /// itself notices only wrong checksums.
    pub(crate) fn record_if_corrupt(&self, error: &store::Error) {
        if matches!(error, store::Error::Corrupt { path, .. } if path.starts_with(self.store_path())) {
            damage::note(error);
        }
    }
}
