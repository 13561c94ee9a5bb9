use bytes::Bytes;

use super::ColumnFamilySpec;

/// Changes to one database that are applied atomically, in the order in which they were added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WriteOps {
    list: Vec<WriteOp>,
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum WriteOp {
    Put {
        column: ColumnFamilySpec,
        key: Vec<u8>,
        value: Bytes,
    },
    Delete {
        column: ColumnFamilySpec,
        key: Vec<u8>,
    },
    /// Removes all keys from the first, inclusive, to the last, exclusive.
    DeleteRange {
        column: ColumnFamilySpec,
        from: Vec<u8>,
        to: Vec<u8>,
    },
}

/// The approximate memory overhead of one operation, in addition to its key and value.
const OP_OVERHEAD_BYTES: usize = 32;

impl WriteOps {
    pub(crate) fn new() -> Self {
        Self::default()
    }

    pub(crate) fn put(
        &mut self,
        column: ColumnFamilySpec,
        key: impl AsRef<[u8]>,
        value: impl Into<Bytes>,
    ) -> &mut Self {
        let (key, value) = (key.as_ref().to_vec(), value.into());
        let bytes = key.len().saturating_add(value.len());
        self.add(WriteOp::Put { column, key, value }, bytes)
    }

    pub(crate) fn delete(&mut self, column: ColumnFamilySpec, key: impl AsRef<[u8]>) -> &mut Self {
        let key = key.as_ref().to_vec();
        let bytes = key.len();
        self.add(WriteOp::Delete { column, key }, bytes)
    }

    /// Removes all keys from `from`, inclusive, to `to`, exclusive.
    pub(crate) fn delete_range(
        &mut self,
        column: ColumnFamilySpec,
        from: impl AsRef<[u8]>,
        to: impl AsRef<[u8]>,
    ) -> &mut Self {
        let (from, to) = (from.as_ref().to_vec(), to.as_ref().to_vec());
        let bytes = from.len().saturating_add(to.len());
        self.add(WriteOp::DeleteRange { column, from, to }, bytes)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// About how many bytes these changes take in memory.
    pub(crate) fn size(&self) -> usize {
        self.bytes
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &WriteOp> {
        self.list.iter()
    }

    fn add(&mut self, op: WriteOp, bytes: usize) -> &mut Self {
        self.bytes = self.bytes.saturating_add(bytes).saturating_add(OP_OVERHEAD_BYTES);
        self.list.push(op);
        self
    }
}
