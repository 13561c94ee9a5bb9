//! Builds branches of the Raft log, so that a Byzantine leader can send different entries to different followers.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;

use anyhow::Context as _;
use ed25519_dalek::SigningKey;
use fairpost_node::consensus::message::{CommittedLeaderId, Entry, EntryPayload, LogId, TypeConfig};
use fairpost_node::consensus::{LogRetention, LogStore, Proposal};
use fairpost_node::store::{DatabaseKind, MemoryBudget, Writer};
use fairpost_proto::cert_chain;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp};
use fairpost_proto::log_entry::{self, Command, EntryHeader};
use fairpost_witness::ledger::{
    self, AppliedEntryRecord, LedgerState, MailOutcomeLookup, RecordedMailOutcome,
};

use crate::{Cluster, open_ledger};

/// The tip of one branch of the log, to which entries can be appended.
#[derive(Clone)]
pub struct LogBranch {
    view: Arc<View>,
    /// The ID of the last entry.
    pub last: LogId,
    /// The ledger's state after the last entry.
    pub state: LedgerState,
    /// What was decided since this branch began.
    decided: HashMap<ExchangeId, RecordedMailOutcome>,
}

/// An entry of a branch.
#[derive(Clone, Debug)]
pub struct BranchEntry {
    pub prev_log_id: LogId,
    pub entry: Entry,
    /// The result of applying the entry to the ledger.
    pub block: AppliedEntryRecord,
}

impl BranchEntry {
    /// Returns the entry's Raft log ID.
    pub const fn id(&self) -> LogId {
        self.entry.log_id
    }
}

/// Builds a Raft log ID.
pub fn raft_log_id(term: u64, leader: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term, leader), index)
}

impl LogBranch {
    /// Reads the tip of a stopped node's log and ledger.
    pub async fn from_stopped_node(cluster: &Cluster, index: usize) -> anyhow::Result<Self> {
        let config = cluster.epoch_config(index)?;
        let (ledger, folder) = open_ledger(&config, &cluster.trust)?;
        let state = ledger.state();
        ledger.close().await?;
        let database = folder.database(DatabaseKind::Log, LogStore::COLUMNS, &MemoryBudget::default())?;
        let (writer, thread) =
            Writer::start(database.clone(), DatabaseKind::Log, |error| eprintln!("{error}"))?;
        let log = LogStore::open(database, writer.clone(), Arc::new(fairpost::now), LogRetention::default())?;
        let last = log.last()?.context("the node's log is empty")?;
        drop(log);
        writer.close().await;
        // The writer was closed above, so its thread exits.
        let _ = thread.join();
        let view = Arc::new(cluster.trust.view().clone());
        Ok(Self { view, last, state, decided: HashMap::new() })
    }

    /// Appends an entry with these commands, timestamped and signed by a leader.
    pub fn append(
        &mut self,
        identity: &SigningKey,
        leader: CommittedLeaderId<u64>,
        time: Timestamp,
        commands: &[Command],
    ) -> anyhow::Result<BranchEntry> {
        let batch = log_entry::write_batch(commands);
        let head = EntryHeader {
            cluster: self.view.cluster(),
            epoch: self.view.epoch(),
            term: leader.term,
            sequence: self.state.sequence + 1,
            previous: self.state.header_digest,
            time,
            batch: Digest::of(&batch),
        };
        self.append_with_header(identity, leader, head, &batch)
    }

    /// Appends an entry with this header.
    pub fn append_with_header(
        &mut self,
        identity: &SigningKey,
        leader: CommittedLeaderId<u64>,
        head: EntryHeader,
        batch: &[u8],
    ) -> anyhow::Result<BranchEntry> {
        let signed = Signed::sign(head, cert_chain::key_id(&identity.verifying_key()), identity);
        let bytes = log_entry::write(&signed, batch);
        let log_id = LogId::new(leader, self.last.index + 1);
        let parsed = log_entry::Entry::parse(&bytes)?;
        let Ok(applied) = ledger::apply(&self.view, &self.state, &parsed, log_id.index, &*self);
        let applied = applied?;
        for exchange in &applied.exchanges {
            self.decided.insert(exchange.leaf.exchange, RecordedMailOutcome::from(exchange));
        }
        let prev_log_id = std::mem::replace(&mut self.last, log_id);
        self.state = applied.state;
        let entry = Entry { log_id, payload: EntryPayload::Normal(Proposal(bytes.into())) };
        Ok(BranchEntry { prev_log_id, entry, block: applied.block })
    }
}

impl LogBranch {
    /// Appends a payload that is not applied to the ledger. Returns the previous entry's ID and the new entry.
    pub fn append_unapplied(
        &mut self,
        leader: CommittedLeaderId<u64>,
        payload: EntryPayload<TypeConfig>,
    ) -> (LogId, Entry) {
        let log_id = LogId::new(leader, self.last.index + 1);
        (std::mem::replace(&mut self.last, log_id), Entry { log_id, payload })
    }
}

impl MailOutcomeLookup for LogBranch {
    type Error = Infallible;

    fn standing(&self, exchange: &ExchangeId) -> Result<Option<RecordedMailOutcome>, Infallible> {
        Ok(self.decided.get(exchange).copied())
    }
}
