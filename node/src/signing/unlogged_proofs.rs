//! The proofs that a member has from bundles alone, as after a fork. An export of its log lacks them.

use std::collections::BTreeMap;

use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_witness::records::is_erasable;

use super::{Error, SigningHandle};
use crate::ledger::MailOutcomeLookup as _;
use crate::store::Ledger;

/// Their exchanges by cursor, in the order of the history store.
pub(crate) struct UnloggedProofs(BTreeMap<Vec<u8>, ExchangeId>);

impl UnloggedProofs {
    /// Leaves out those whose retention period has ended by `now`.
    pub(crate) fn find(witness: &SigningHandle, ledger: &Ledger, now: Timestamp) -> Result<Self, Error> {
        let (mut all, retention) = (BTreeMap::new(), witness.member().view.parameters().retention);
        for id in witness.bundled_exchanges()? {
            if let Some(last) = ledger.standing(&id)?
                && ledger.token(&id, last.verdict)?.is_some()
                && witness.can_show(&last)?
            {
                continue;
            }
            if let Some(record) = witness.verdict_record(&id)?
                && !is_erasable(record.leaf.time, retention, now)
            {
                all.insert([&record.leaf.time.millis().to_be_bytes()[..], id.as_bytes()].concat(), id);
            }
        }
        Ok(Self(all))
    }

    /// About `bytes` of verdict records from `cursor` on, and the next cursor.
    pub(crate) fn page(
        &self,
        witness: &SigningHandle,
        cursor: &[u8],
        bytes: usize,
    ) -> Result<(Vec<Vec<u8>>, Vec<u8>), Error> {
        let (mut records, mut size) = (Vec::new(), 0);
        for (key, id) in self.0.range(cursor.to_vec()..) {
            if size >= bytes {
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
