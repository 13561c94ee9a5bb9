//! The proofs that a member has from bundles alone, as after a fork. An export of its log lacks them.

use std::collections::BTreeMap;

use fairpost_proto::ids::ExchangeId;

use super::{Error, SigningHandle};
use crate::ledger::MailOutcomeLookup as _;
use crate::store::Ledger;

/// Their exchanges by cursor, in the order of the history store.
pub(crate) struct UnloggedProofs(BTreeMap<Vec<u8>, ExchangeId>);

impl UnloggedProofs {
    pub(crate) fn find(witness: &SigningHandle, ledger: &Ledger) -> Result<Self, Error> {
        let mut all = BTreeMap::new();
        for id in witness.bundled_exchanges()? {
            if let Some(last) = ledger.standing(&id)?
                && ledger.token(&id, last.verdict)?.is_some()
                && witness.can_show(&last)?
            {
                continue;
            }
            if let Some(record) = witness.verdict_record(&id)? {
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
