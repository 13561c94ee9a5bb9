//! The proofs that a member has from bundles alone, as after a fork. An export of its log lacks them.

use std::collections::BTreeMap;

use super::{Error, SigningHandle};
use crate::ledger::MailOutcomeLookup as _;
use crate::store::Ledger;

/// About `bytes` of verdict records from `cursor` on, and the next cursor, in the order of the history store.
pub(crate) fn page(
    witness: &SigningHandle,
    ledger: &Ledger,
    cursor: &[u8],
    bytes: usize,
) -> Result<(Vec<Vec<u8>>, Vec<u8>), Error> {
    let mut all = BTreeMap::new();
    for id in witness.bundled_exchanges()? {
        if let Some(last) = ledger.standing(&id)?
            && ledger.token(&id, last.verdict)?.is_some()
            && witness.can_show(&last)?
        {
            continue;
        }
        if let Some(record) = witness.verdict_record(&id)? {
            let key = [&record.leaf.time.millis().to_be_bytes()[..], id.as_bytes()].concat();
            all.insert(key, record.to_bytes());
        }
    }
    let (mut records, mut size) = (Vec::new(), 0);
    for (key, record) in all.split_off(cursor) {
        if size >= bytes {
            return Ok((records, key));
        }
        size += record.len();
        records.push(record);
    }
    Ok((records, Vec::new()))
}
