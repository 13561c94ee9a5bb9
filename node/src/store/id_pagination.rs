//! Paginated iteration over the exchange IDs of a column.

use fairpost_proto::ids::ExchangeId;
use fairpost_witness::ledger::MailOutcomeLookup as _;

use super::ledger::records::EXCHANGES;
use super::{ColumnFamilySpec, Database, Error, Ledger};

/// Ascending ids.
#[derive(Default)]
pub(crate) struct IdPage {
    pub ids: Vec<ExchangeId>,
    /// Where the next page begins; none after the last.
    pub next: Option<ExchangeId>,
}

impl IdPage {
    /// The most ids on a page.
    pub(crate) const SIZE: usize = 4096;
    /// Where the first page begins.
    pub(crate) const FIRST: ExchangeId = ExchangeId::new([0; 32]);

    /// The first page of these IDs, which must be sorted and may contain duplicates.
    pub(crate) fn of<E>(sorted_ids: impl Iterator<Item = Result<ExchangeId, E>>) -> Result<Self, E> {
        let mut ids = Vec::new();
        for id in sorted_ids {
            let id = id?;
            if ids.last() != Some(&id) {
                if ids.len() == Self::SIZE {
                    return Ok(Self { ids, next: Some(id) });
                }
                ids.push(id);
            }
        }
        Ok(Self { ids, next: None })
    }

    /// The union of two pages that begin at the same ID, up to where both are complete.
    pub(super) fn merge(mut self, other: Self) -> Self {
        let end = self.next.into_iter().chain(other.next).min();
        self.ids.extend(other.ids);
        self.ids.retain(|id| end.is_none_or(|end| *id < end));
        self.ids.sort_unstable();
        let Ok(page) = Self::of(self.ids.into_iter().map(Ok::<_, std::convert::Infallible>));
        Self { next: page.next.or(end), ..page }
    }
}

impl Database {
    /// The exchanges whose ids follow `prefix` in this column's keys, from `from` on.
    pub(crate) fn exchange_ids(
        &self,
        column: ColumnFamilySpec,
        prefix: &[u8],
        from: &ExchangeId,
    ) -> Result<IdPage, Error> {
        let keys = self.scan(column, &[prefix, from.as_bytes()].concat())?;
        let ids = keys.map_while(|entry| match entry {
            Ok((key, _)) => key.strip_prefix(prefix)?.get(..32).and_then(ExchangeId::from_slice).map(Ok),
            Err(error) => Some(Err(error)),
        });
        IdPage::of(ids)
    }
}

impl Ledger {
    pub(crate) fn exchange_ids(&self, from: &ExchangeId) -> Result<IdPage, Error> {
        self.generation().database.exchange_ids(EXCHANGES, &[], from)
    }

    /// Those of these ascending IDs that have no record here. One scan finds most of the others, at a fraction of the
    /// cost of a lookup each.
    pub(crate) fn lacking(&self, ids: Vec<ExchangeId>) -> Result<Vec<ExchangeId>, Error> {
        let Some(first) = ids.first() else { return Ok(ids) };
        let (scanned_ids, mut missing_ids) = (self.exchange_ids(first)?.ids, Vec::new());
        for id in ids.into_iter().filter(|id| scanned_ids.binary_search(id).is_err()) {
            missing_ids.extend(self.standing(&id)?.is_none().then_some(id));
        }
        Ok(missing_ids)
    }
}

#[cfg(test)]
mod tests {
    use fairpost_proto::ids::Verdict;
    use fairpost_witness::ledger::DecidedMailRecord;

    use super::*;
    use crate::store::{Durability, WriteOps, compact_mail_record};
    use crate::testing::{OpenLedger, TestSigners, after};

    fn all_ids(read: impl Fn(&ExchangeId) -> IdPage) -> Vec<ExchangeId> {
        let pages = std::iter::successors(Some(read(&IdPage::FIRST)), |page| page.next.as_ref().map(&read));
        pages.flat_map(|page| page.ids).collect()
    }

    fn id(number: usize) -> ExchangeId {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&(number as u64).to_be_bytes());
        ExchangeId::new(bytes)
    }

    #[tokio::test]
    async fn lacking_ids_are_found_beyond_one_page() {
        let (world, dir) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let (ledger, leaf) = (world.ledger(dir.path()), world.leaf(1, Verdict::Expired, after(1)));
        let dropped = Some(after(2));
        let record =
            DecidedMailRecord { leaf, sequence: 1, leaf_index: 0, nro: Vec::new(), evidence: None, dropped };
        let (record, mut ops) = (compact_mail_record::pack(&record).record, WriteOps::new());
        for even in (0..4 * IdPage::SIZE).step_by(2) {
            ops.put(EXCHANGES, id(even).as_bytes(), record.clone());
        }
        ledger.write(ops, Durability::Buffered).await.unwrap();
        let far = 3 * IdPage::SIZE;
        assert_eq!(ledger.lacking([1, 2, 3, far, far + 1].map(id).into()).unwrap(), [1, 3, far + 1].map(id));
    }

    #[test]
    fn merged_pages_skip_and_repeat_no_id() {
        let multiples = |step: usize, from: &ExchangeId| {
            let ids = (0..8 * IdPage::SIZE).step_by(step).map(id).filter(|id| id >= from);
            IdPage::of(ids.map(Ok::<_, ()>)).unwrap()
        };
        for step in [3, 6, 1001] {
            let merged = all_ids(|from| multiples(2, from).merge(multiples(step, from)));
            let expected = (0..8 * IdPage::SIZE).filter(|number| number % 2 == 0 || number % step == 0);
            assert!(merged.into_iter().eq(expected.map(id)), "{step}");
        }
    }

    #[test]
    fn pages_give_each_id_once() {
        let all: Vec<ExchangeId> = (0..2 * IdPage::SIZE + 1).map(id).collect();
        let doubled_page = |from: &ExchangeId| {
            IdPage::of(all.iter().filter(|id| *id >= from).flat_map(|id| [*id; 2]).map(Ok::<_, ()>)).unwrap()
        };
        assert_eq!(all_ids(doubled_page), all);
    }
}
