//! The archive of version 0.1.0-2: verdicts of retired epochs, record by record. Only the [migration](crate::migrate)
//! and salvage read it.

use std::path::{Path, PathBuf};

use fairpost_proto::cbor::Reader;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::threshold_signing::Token;
use fairpost_witness::ledger::DecidedMailRecord;

use super::ledger::records::{CERTIFICATES, EXCHANGES, exchange};
use super::{ColumnFamilySpec, Database, Error, MemoryBudget, ScanOrder, damage};

/// By exchange: its epoch, its quorum certificate and its token.
const PROOFS: ColumnFamilySpec = ColumnFamilySpec::new("proofs");
/// By epoch: how many leaves of its log were archived.
const EPOCHS: ColumnFamilySpec = ColumnFamilySpec::unfiltered("epochs");
const COLUMNS: &[ColumnFamilySpec] = &[EXCHANGES, CERTIFICATES, PROOFS, EPOCHS];

/// The archive's database. Clones share it.
#[derive(Clone)]
pub(crate) struct LegacyArchive(Database);

impl LegacyArchive {
    pub(crate) fn path(data: &Path) -> PathBuf {
        data.join("archive")
    }

    /// The archive in this data directory, if there is one.
    pub(crate) fn open(data: &Path, memory: &MemoryBudget) -> Result<Option<Self>, Error> {
        let path = Self::path(data);
        damage::exists(&path)?.then(|| Database::open(&path, COLUMNS, memory).map(Self)).transpose()
    }

    pub(super) fn read_proofs(
        path: &Path,
        memory: &MemoryBudget,
        on_record: &mut dyn FnMut(Result<VerdictRecord, Error>),
    ) -> Result<(), Error> {
        let archive = Self(Database::open_read_only(path, COLUMNS, memory)?);
        for row in archive.0.scan(PROOFS, &[])? {
            let record = ExchangeId::from_slice(&row?.0).and_then(|id| archive.get(&id).transpose());
            record.into_iter().for_each(&mut *on_record);
        }
        Ok(())
    }

    pub(crate) fn get(&self, id: &ExchangeId) -> Result<Option<VerdictRecord>, Error> {
        let Some(proof) = self.0.get(PROOFS, id.as_bytes())? else { return Ok(None) };
        let corrupt = |reason: String| Error::Corrupt { path: self.0.path().to_owned(), reason };
        let DecidedMailRecord { leaf, nro, evidence, dropped, .. } =
            exchange(&self.0, id)?.ok_or_else(|| corrupt(format!("the record of mail {id} is missing")))?;
        let read = || {
            let mut reader = Reader::new(&proof);
            reader.array_of("a proof", 3, "3")?;
            let epoch = reader.uint()?;
            let certificate = reader.bytes()?.to_vec();
            let token = reader.fixed::<{ Token::SIZE }>("the threshold signature", "96 bytes")?;
            reader.finish().map(|()| (epoch, Some(certificate), token))
        };
        let (epoch, certificate, token) = read().map_err(|error| corrupt(error.to_string()))?;
        let epoch = u32::try_from(epoch).map_err(|_| corrupt(format!("epoch {epoch}")))?;
        let nro = dropped.is_none().then_some(nro);
        Ok(Some(VerdictRecord { epoch, leaf, nro, evidence, dropped, certificate, token }))
    }

    /// The epochs in it, each with the size of the log that was archived.
    pub(crate) fn epochs(&self) -> Result<Vec<(u32, u64)>, Error> {
        let mut epochs = Vec::new();
        for row in self.0.range(EPOCHS, &[], None, ScanOrder::Ascending)? {
            let (epoch, size) = row?;
            let numbers = <[u8; 4]>::try_from(&*epoch).ok().zip(<[u8; 8]>::try_from(&*size).ok());
            epochs.extend(numbers.map(|(epoch, size)| (u32::from_be_bytes(epoch), u64::from_be_bytes(size))));
        }
        Ok(epochs)
    }

    /// Up to `max_records` records from the cursor on, and the cursor of the rest if there are more.
    pub(crate) fn records(
        &self,
        cursor: &[u8],
        max_records: usize,
    ) -> Result<(Vec<VerdictRecord>, Option<Vec<u8>>), Error> {
        let (mut records, mut proofs) =
            (Vec::new(), self.0.range(PROOFS, cursor, None, ScanOrder::Ascending)?);
        for proof in proofs.by_ref().take(max_records) {
            let id = ExchangeId::from_slice(&proof?.0);
            records.extend(id.map(|id| self.get(&id)).transpose()?.flatten());
        }
        Ok((records, proofs.next().transpose()?.map(|(key, _)| key.into_vec())))
    }
}
