//! Stores the state [imported](crate::reconfiguration::state_transfer) from the previous epoch, and lists what passes
//! to the next.

use fairpost_proto::cbor::{Reader, Writer};
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_witness::ledger::read_time;
use fairpost_witness::signing::persistent_state::{PreviousEpochMailState, ReceiptArrivalRecord};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::forked_log_entries::{fork_evidence_key, write_client_command};
use super::pending_mail_index::{self, UNLOGGED_PREFIX};
use super::{
    BUNDLE_CERTIFICATES, CERTIFICATE_LOCATIONS, Error, FORK_EVIDENCE, META, RECEIPTS, Store, VOTED_LEAVES,
    put_receipt,
};
use crate::store::{self, Database, Durability, IdPage, WriteOps};

/// Key prefix, followed by an exchange ID. A separate column family would stop released versions from opening the
/// store.
const INHERITED_PREFIX: &[u8] = b"inherited ";
const TRANSFER_COMPLETE: &[u8] = b"closings complete";

/// Inherited exchanges whose evidence is yet to be submitted.
#[derive(Default)]
pub(super) struct MailsAwaitingResubmission {
    exchanges: Mutex<Vec<ExchangeId>>,
    arrived: Notify,
}

/// A set of records in this store whose exchange IDs can be listed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MailIndex {
    Voted,
    Certified,
    /// The exchanges whose quorum certificate came in a bundle.
    Handed,
    Receipts,
    Inherited,
    /// The exchanges in any of the other sets that the ledger may lack.
    Unlogged,
}

fn key(exchange: &ExchangeId) -> Vec<u8> {
    [INHERITED_PREFIX, exchange.as_bytes()].concat()
}

pub(crate) fn put_inherited(ops: &mut WriteOps, exchange: &ExchangeId, inherited: &PreviousEpochMailState) {
    let PreviousEpochMailState { records_complete_after, stays_with_earlier_epoch, voted_round, certificate } =
        inherited;
    let mut writer = Writer::new();
    writer.array(4).uint(records_complete_after.millis()).uint(u64::from(*stays_with_earlier_epoch));
    writer.uint(voted_round.map_or(0, VotingRound::get).into());
    writer.bytes_or_null(certificate.as_ref().map(QuorumCertificate::to_bytes).as_deref());
    ops.put(META, key(exchange), writer.finish());
    pending_mail_index::add(ops, exchange);
}

pub(crate) fn put_completion(ops: &mut WriteOps, (undecidable_until, verdict_count): (Timestamp, u64)) {
    let completion = Writer::new().array(2).uint(undecidable_until.millis()).uint(verdict_count).finish();
    ops.put(META, TRANSFER_COMPLETE, completion);
}

pub(crate) fn has_inherited(database: &Database, exchange: &ExchangeId) -> Result<bool, store::Error> {
    Ok(database.get(META, key(exchange))?.is_some())
}

pub(crate) fn has_completion(database: &Database) -> Result<bool, store::Error> {
    Ok(database.get(META, TRANSFER_COMPLETE)?.is_some())
}

impl Store {
    pub(crate) fn exchange_ids(&self, index: MailIndex, from: &ExchangeId) -> Result<IdPage, Error> {
        let (column, prefix) = match index {
            MailIndex::Voted => (VOTED_LEAVES, &[][..]),
            MailIndex::Certified => (CERTIFICATE_LOCATIONS, &[][..]),
            MailIndex::Handed => (BUNDLE_CERTIFICATES, &[][..]),
            MailIndex::Receipts => (RECEIPTS, &[][..]),
            MailIndex::Inherited => (META, INHERITED_PREFIX),
            MailIndex::Unlogged => (META, UNLOGGED_PREFIX),
        };
        Ok(self.database.exchange_ids(column, prefix, from)?)
    }

    /// The state that an exchange has inherited from earlier epochs, if any.
    pub(crate) fn inherited_state(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<PreviousEpochMailState>, Error> {
        let Some(bytes) = self.database.get(META, key(exchange))? else { return Ok(None) };
        let mut reader = Reader::new(&bytes);
        reader.array_of("a mail imported from the previous cluster configuration", 4, "4")?;
        let (records_complete_after, stays_with_earlier_epoch) =
            (read_time(&mut reader)?, reader.uint()? != 0);
        let voted_round = VotingRound::new(u32::try_from(reader.uint()?).unwrap_or(u32::MAX));
        let certificate = reader.bytes_or_null()?.map(QuorumCertificate::parse).transpose();
        let certificate = certificate.map_err(|error| Error::Damaged(error.to_string()))?;
        reader.finish()?;
        Ok(Some(PreviousEpochMailState {
            records_complete_after,
            stays_with_earlier_epoch,
            voted_round,
            certificate,
        }))
    }

    /// Atomically syncs the state that an exchange inherits from earlier epochs. Its evidence is resubmitted like that
    /// of a truncated fork.
    pub(crate) async fn inherit(
        &self,
        exchange: &ExchangeId,
        inherited: &PreviousEpochMailState,
        evidence: &[ClientCommand],
        receipt: Option<ReceiptArrivalRecord>,
    ) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        put_inherited(&mut ops, exchange, inherited);
        for ClientCommand { verdict, nro, evidence } in evidence {
            let record = write_client_command(*verdict, nro, evidence.as_deref());
            ops.put(FORK_EVIDENCE, fork_evidence_key(exchange, VotingRound::FIRST, &record), record);
        }
        if let Some(receipt) = receipt
            && self.receipt(exchange)?.is_none_or(|stored_receipt| stored_receipt.seen_at > receipt.seen_at)
        {
            put_receipt(&mut ops, exchange, &receipt);
        }
        self.writer.write(ops, Durability::Synced).await?;
        if !evidence.is_empty() {
            self.resubmissions.exchanges.lock().push(*exchange);
            self.resubmissions.arrived.notify_one();
        }
        Ok(())
    }

    /// Waits for exchanges that were inherited with evidence since the last call. Cancel-safe.
    pub(crate) async fn newly_inherited(&self) -> Vec<ExchangeId> {
        self.resubmissions.arrived.notified().await;
        std::mem::take(&mut self.resubmissions.exchanges.lock())
    }

    /// Set once the state transfer is complete: the creation time up to which no epoch may decide an exchange, and the
    /// number of verdicts that the history had then.
    pub(crate) fn completion(&self) -> Result<Option<(Timestamp, u64)>, Error> {
        let Some(bytes) = self.database.get(META, TRANSFER_COMPLETE)? else { return Ok(None) };
        let mut reader = Reader::new(&bytes);
        reader.array_of("the marker of a completed epoch handover", 2, "2")?;
        let completion = (read_time(&mut reader)?, reader.uint()?);
        reader.finish()?;
        Ok(Some(completion))
    }

    /// Durably marks the state transfer as complete; see [`Self::completion`].
    pub(crate) async fn put_completion(&self, completion: (Timestamp, u64)) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        put_completion(&mut ops, completion);
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }
}
