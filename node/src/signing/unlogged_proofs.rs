//! The proofs that a member has only in bundles or truncated entries, as after a fork. An export of its log lacks them.

use std::collections::BTreeMap;

use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_witness::ledger::MailOutcomeLookup as _;
use fairpost_witness::records::is_erasable;

use super::{Error, SigningHandle};
use crate::store::Ledger;

/// The exchanges of these proofs by cursor, in the order of the history store.
pub(crate) struct UnloggedProofs(BTreeMap<Vec<u8>, ExchangeId>);

impl UnloggedProofs {
    /// Finds those whose retention period has not ended by `now`.
    pub(crate) fn find(witness: &SigningHandle, ledger: &Ledger, now: Timestamp) -> Result<Self, Error> {
        let (mut by_cursor, retention) = (BTreeMap::new(), witness.member().view.parameters().retention);
        for id in
            witness.bundled_exchanges()?.into_iter().chain(witness.0.store().exchanges_with_saved_evidence()?)
        {
            if let Some(outcome) = ledger.standing(&id)?
                && ledger.token(&id, outcome.verdict)?.is_some()
                && witness.can_show(&outcome)?
            {
                continue;
            }
            if let Some(record) = witness.verdict_record(&id)?
                && !is_erasable(record.leaf.time, retention, now)
            {
                by_cursor.insert([&record.leaf.time.millis().to_be_bytes()[..], id.as_bytes()].concat(), id);
            }
        }
        Ok(Self(by_cursor))
    }

    pub(crate) fn exchanges(&self) -> impl Iterator<Item = &ExchangeId> {
        self.0.values()
    }

    /// About `target_bytes` of verdict records from `cursor` on, and the next cursor, which is empty at the end.
    pub(crate) fn page(
        &self,
        witness: &SigningHandle,
        cursor: &[u8],
        target_bytes: usize,
    ) -> Result<(Vec<Vec<u8>>, Vec<u8>), Error> {
        let (mut records, mut size) = (Vec::new(), 0);
        for (key, id) in self.0.range(cursor.to_vec()..) {
            if size >= target_bytes {
                return Ok((records, key.clone()));
            }
            if let Some(record) = witness.verdict_record(id)?.map(|record| record.to_bytes()) {
                size += record.len();
                records.push(record);
            }
        }
        Ok((records, Vec::new()))
    }
}
