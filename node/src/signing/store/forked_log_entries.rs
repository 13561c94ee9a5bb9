//! Stores the blocks and evidence of truncated forks ([`crate::recovery::log_fork`]). The blocks are needed to prove
//! their certificates.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use fairpost_proto::cbor::{Reader, Writer};
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command, NewRoundJustification};
use fairpost_proto::voting_round::RoundChangeStatement;
use fairpost_witness::ledger::{AppliedEntryRecord, DecidedMailRecord};
use fairpost_witness::signing::persistent_state::ReceiptArrivalRecord;

use super::{
    CHECKPOINT, COMMAND_PREFIX, COUNTERS_AT_TRUNCATION, Error, FORK_EVIDENCE, FORK_OPENINGS, META,
    SAVED_BLOCKS, Store, TRUNCATION_COUNT, UNSUCCESSFUL_TRUNCATIONS, certificate_key, damaged, parse_round,
    put_receipt, round_key,
};
use crate::store::{Durability, Ledger, ScanOrder, WriteOps};

const OPENING_DESCRIPTION: &str = "a voting round from a truncated fork";

/// The last entry whose log root a quorum has signed.
#[derive(Default)]
pub(super) struct LastCheckpoint {
    /// The latest that this server has seen.
    in_memory: AtomicU64,
    /// The latest that is on disk, with its votes.
    on_disk: AtomicU64,
}

/// The data that is saved from one entry of a truncated fork.
pub(crate) struct ForkedLogEntry {
    pub block: AppliedEntryRecord,
    /// When this server first saw it.
    pub seen: Timestamp,
    pub exchanges: Vec<DecidedMailRecord>,
    /// The commands that opened its leaves' later rounds.
    pub openings: Vec<NewRoundJustification>,
    /// The operators' commands in the entry.
    pub commands: Vec<Command>,
}

impl ForkedLogEntry {
    /// Approximate size in memory, in bytes.
    pub(crate) fn size(&self) -> usize {
        let evidence_size = |exchange: &DecidedMailRecord| {
            exchange.nro.len() + exchange.evidence.as_ref().map_or(0, Vec::len)
        };
        let exchanges =
            self.exchanges.iter().map(|exchange| size_of::<DecidedMailRecord>() + evidence_size(exchange));
        let openings = self.openings.iter().map(NewRoundJustification::size);
        let commands = self.commands.iter().map(Command::size);
        size_of::<Self>() + exchanges.chain(openings).chain(commands).sum::<usize>()
    }
}

impl Store {
    pub(super) fn restore_checkpoint(&self) -> Result<(), Error> {
        if let Some(bytes) = self.database.get(META, CHECKPOINT)? {
            let sequence = bytes.try_into().map_err(|_| damaged("the checkpoint"))?;
            self.checkpoint.in_memory.store(u64::from_be_bytes(sequence), Ordering::SeqCst);
            self.checkpoint_stored(u64::from_be_bytes(sequence));
        }
        Ok(())
    }

    /// The last entry whose log root a quorum has signed, and whose votes are on disk; 0 before the first. It bounds
    /// the purging of the Raft log, and its votes are shown to other members.
    pub(crate) fn checkpoint(&self) -> u64 {
        self.checkpoint.on_disk.load(Ordering::SeqCst)
    }

    /// Notes that a quorum has signed the log root after this entry, and returns whether that advances the checkpoint.
    /// It takes effect once the caller has written the entry's votes ([`Store::put_certificates`]).
    pub(crate) fn set_checkpoint(&self, sequence: u64) -> bool {
        self.checkpoint.in_memory.fetch_max(sequence, Ordering::SeqCst) < sequence
    }

    /// Adds a new checkpoint to `ops`. Returns the value to pass to [`Self::checkpoint_stored`] once they are synced.
    pub(super) fn put_checkpoint(&self, ops: &mut WriteOps) -> u64 {
        let sequence = self.checkpoint.in_memory.load(Ordering::SeqCst);
        if sequence > self.checkpoint() {
            ops.put(META, CHECKPOINT, sequence.to_be_bytes().to_vec());
        }
        sequence
    }

    pub(super) fn checkpoint_stored(&self, sequence: u64) {
        self.checkpoint.on_disk.fetch_max(sequence, Ordering::SeqCst);
    }

    /// Atomically syncs the blocks, evidence and receipt arrival times of these entries, given newest first, of a fork
    /// that is being truncated. Idempotent.
    pub(crate) async fn save_forked_entries(&self, entries: &[ForkedLogEntry]) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        for ForkedLogEntry { block, seen: seen_at, exchanges, openings, commands } in entries {
            ops.put(SAVED_BLOCKS, certificate_key(block), block.to_bytes());
            put_openings(&mut ops, openings);
            put_commands(&mut ops, commands.iter().cloned());
            // The entry with the commands may be purged.
            put_commands(&mut ops, block.revocations.iter().cloned().map(Command::Revoke));
            for exchange in exchanges.iter().filter(|exchange| exchange.dropped.is_none()) {
                let DecidedMailRecord { leaf, nro, evidence, .. } = exchange;
                let record = write_client_command(leaf.verdict, nro, evidence.as_deref());
                ops.put(FORK_EVIDENCE, fork_evidence_key(&leaf.exchange, leaf.round, &record), record);
                if let (Verdict::Released, Some(nrr)) = (leaf.verdict, evidence) {
                    let stored_receipt = self.receipt(&leaf.exchange)?;
                    let first_seen_at = stored_receipt
                        .as_ref()
                        .map_or(*seen_at, |stored_receipt| stored_receipt.seen_at.min(*seen_at));
                    let nro_and_nrr = stored_receipt
                        .and_then(|stored_receipt| stored_receipt.nro_and_nrr)
                        .or_else(|| Some((nro.clone(), nrr.clone())));
                    put_receipt(
                        &mut ops,
                        &leaf.exchange,
                        &ReceiptArrivalRecord { seen_at: first_seen_at, nro_and_nrr },
                    );
                }
            }
        }
        if ops.is_empty() {
            return Ok(());
        }
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// Durably counts a truncation. What the other members have signed so far no longer counts as evidence of a fork.
    pub(crate) async fn count_left(&self) -> Result<(), Error> {
        let (mut ops, mut writer) = (WriteOps::new(), Writer::new());
        {
            let latest_signatures = self.latest_signatures.lock();
            writer.array(latest_signatures.numbers().len());
            for (member, number) in latest_signatures.numbers() {
                writer.array(2).bytes(member.as_bytes()).uint(number);
            }
        }
        ops.put(META, COUNTERS_AT_TRUNCATION, writer.finish());
        ops.put(META, TRUNCATION_COUNT, self.times_left()?.saturating_add(1).to_be_bytes().to_vec());
        let unsuccessful_count = self.unsuccessful_truncations()?.saturating_add(1);
        ops.put(
            META,
            UNSUCCESSFUL_TRUNCATIONS,
            Writer::new().array(2).uint(unsuccessful_count).uint(self.checkpoint()).finish(),
        );
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// How often this server has truncated a fork.
    pub(crate) fn times_left(&self) -> Result<u64, Error> {
        match self.database.get(META, TRUNCATION_COUNT)? {
            None => Ok(0),
            Some(bytes) => {
                Ok(u64::from_be_bytes(bytes.try_into().map_err(|_| damaged("the count of log truncations"))?))
            }
        }
    }

    /// The number of consecutive truncations since which the checkpoint has not advanced.
    pub(crate) fn unsuccessful_truncations(&self) -> Result<u64, Error> {
        let Some(bytes) = self.database.get(META, UNSUCCESSFUL_TRUNCATIONS)? else { return Ok(0) };
        let mut reader = Reader::new(&bytes);
        reader.array_of("the count of unsuccessful truncations", 2, "2")?;
        let (count, checkpoint_at_truncation) = (reader.uint()?, reader.uint()?);
        reader.finish()?;
        Ok(if self.checkpoint() > checkpoint_at_truncation { 0 } else { count })
    }

    /// Each member's highest known signature number at the time of this server's last truncation.
    pub(crate) fn counters_at_truncation(&self) -> Result<BTreeMap<KeyId, u64>, Error> {
        let Some(bytes) = self.database.get(META, COUNTERS_AT_TRUNCATION)? else {
            return Ok(BTreeMap::new());
        };
        let mut reader = Reader::new(&bytes);
        let count = reader.array("the members' signature counters", 64)?;
        let mut counters = BTreeMap::new();
        for _ in 0..count {
            reader.array_of("a member's signature counter", 2, "2")?;
            let member = KeyId::from_slice(reader.bytes()?).ok_or_else(|| damaged("a member's key"))?;
            counters.insert(member, reader.uint()?);
        }
        reader.finish()?;
        Ok(counters)
    }

    /// A block saved from a truncated fork or with a certificate, by its [`digest_of_block`](super::digest_of_block).
    pub(crate) fn saved_block(
        &self,
        sequence: u64,
        entry: &Digest,
    ) -> Result<Option<AppliedEntryRecord>, Error> {
        let key = [&sequence.to_be_bytes()[..], entry.as_bytes()].concat();
        let block =
            self.database.get(SAVED_BLOCKS, key)?.map(|bytes| AppliedEntryRecord::parse(&bytes)).transpose();
        block.map_err(|error| Error::Damaged(error.to_string()))
    }

    /// Finds out, at a start, whether the entries on which this server has voted beyond its ledger were all truncated.
    /// Then nothing is missing here, whereas a lost ledger has taken evidence and tokens with it.
    pub(crate) fn find_truncated_entries(&self, ledger: &Ledger) -> Result<(), Error> {
        let last_voted = self.last_voted_sequence()?;
        // Begin with the newest entry, which shows a lost ledger at once.
        for sequence in (ledger.last().saturating_add(1)..=last_voted).rev() {
            if !self.was_truncated(sequence, ledger)? {
                return Ok(());
            }
        }
        if last_voted > ledger.last() {
            self.truncated_until.store(last_voted, Ordering::SeqCst);
        }
        Ok(())
    }

    /// The last entry that [`Self::find_truncated_entries`] has found; 0 if none.
    pub(crate) fn truncated_until(&self) -> u64 {
        self.truncated_until.load(Ordering::SeqCst)
    }

    /// Whether a block of this sequence is saved with its revocations and evidence. A token stands for evidence that
    /// was erased.
    fn was_truncated(&self, sequence: u64, ledger: &Ledger) -> Result<bool, Error> {
        let is_saved = |block: AppliedEntryRecord| {
            for leaf in &block.leaves {
                if self.saved_evidence(&leaf.exchange)?.is_empty()
                    && ledger.token(&leaf.exchange, leaf.verdict)?.is_none()
                {
                    return Ok(false);
                }
            }
            for revocation in block.revocations {
                if self.database.get(META, command_key(&Command::Revoke(revocation).to_bytes()))?.is_none() {
                    return Ok(false);
                }
            }
            Ok::<_, Error>(true)
        };
        for row in self.database.prefix(SAVED_BLOCKS, &sequence.to_be_bytes(), ScanOrder::Ascending)? {
            if is_saved(
                AppliedEntryRecord::parse(&row?.1).map_err(|error| Error::Damaged(error.to_string()))?,
            )? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The evidence for an exchange from truncated forks.
    pub(crate) fn saved_evidence(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, Error> {
        let records = self.database.prefix(FORK_EVIDENCE, exchange.as_bytes(), ScanOrder::Ascending)?;
        records.map(|entry| read_client_command(&entry?.1)).collect()
    }

    /// The operators' commands from truncated forks, and the revocations that this server has confirmed.
    pub(crate) fn left_commands(&self) -> Result<Vec<Command>, Error> {
        let records = self.database.prefix(META, COMMAND_PREFIX, ScanOrder::Ascending)?;
        records.map(|entry| Command::parse(&entry?.1).map_err(|_| damaged("an operator's command"))).collect()
    }

    /// The later rounds that were opened in truncated forks. Returns only the keys: the commands may not fit in memory.
    pub(crate) fn left_openings(&self) -> Result<Vec<(ExchangeId, VotingRound)>, Error> {
        let mut rounds = Vec::new();
        for entry in self.database.range(FORK_OPENINGS, &[], None, ScanOrder::Ascending)? {
            let (key, _) = entry?;
            let exchange = key.get(..32).and_then(ExchangeId::from_slice);
            let exchange_and_round = exchange.zip(key.get(32..).and_then(parse_round));
            rounds.push(exchange_and_round.ok_or_else(|| damaged("the key of a saved voting round"))?);
        }
        Ok(rounds)
    }

    /// The command that opened this round in a truncated fork, unless it has been deleted.
    pub(crate) fn left_opening(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<NewRoundJustification>, Error> {
        let bytes = self.database.get(FORK_OPENINGS, round_key(exchange, round))?;
        bytes.map(|bytes| read_opening(&bytes)).transpose()
    }

    /// The IDs of all exchanges in truncated forks. [`Self::saved_evidence`] returns the evidence for each.
    pub(crate) fn exchanges_with_saved_evidence(&self) -> Result<Vec<ExchangeId>, Error> {
        let mut exchanges: Vec<ExchangeId> = Vec::new();
        for entry in self.database.range(FORK_EVIDENCE, &[], None, ScanOrder::Ascending)? {
            let (key, _) = entry?;
            let id = key.get(..32).and_then(ExchangeId::from_slice);
            let id = id.ok_or_else(|| damaged("the key of a truncated entry"))?;
            if exchanges.last() != Some(&id) {
                exchanges.push(id);
            }
        }
        Ok(exchanges)
    }
}

pub(super) fn put_commands(ops: &mut WriteOps, commands: impl Iterator<Item = Command>) {
    for bytes in commands.map(|command| command.to_bytes()) {
        ops.put(META, command_key(&bytes), bytes);
    }
}

fn command_key(command: &[u8]) -> Vec<u8> {
    [COMMAND_PREFIX, Digest::of(command).as_bytes()].concat()
}

pub(super) fn put_openings(ops: &mut WriteOps, openings: &[NewRoundJustification]) {
    for opening in openings {
        if let Some((exchange, round)) = claimed_round(opening) {
            let bytes = Command::Round(opening.clone()).to_bytes();
            ops.put(FORK_OPENINGS, round_key(&exchange, round), bytes);
        }
    }
}

pub(super) fn read_opening(bytes: &[u8]) -> Result<NewRoundJustification, Error> {
    match Command::parse(bytes) {
        Ok(Command::Round(opening)) => Ok(opening),
        _ => Err(damaged(OPENING_DESCRIPTION)),
    }
}

/// The exchange and the round that an opening claims to be for. Verifies nothing.
fn claimed_round(opening: &NewRoundJustification) -> Option<(ExchangeId, VotingRound)> {
    let nro = Signed::<Nro>::parse(&opening.nro).ok()?;
    let statement = Signed::<RoundChangeStatement>::parse(opening.statements.first()?).ok()?;
    Some((nro.payload().terms.exchange(), statement.payload().round))
}

/// The key includes the record's digest: two forks may have had different evidence for one round, and certificates may
/// name either.
pub(super) fn fork_evidence_key(exchange: &ExchangeId, round: VotingRound, record: &[u8]) -> Vec<u8> {
    [&round_key(exchange, round)[..], Digest::of(record).as_bytes()].concat()
}

pub(super) fn write_client_command(verdict: Verdict, nro: &[u8], evidence: Option<&[u8]>) -> Vec<u8> {
    Writer::new().array(3).uint(u64::from(verdict.code())).bytes(nro).bytes_or_null(evidence).finish()
}

pub(crate) fn read_client_command(bytes: &[u8]) -> Result<ClientCommand, Error> {
    let mut reader = Reader::new(bytes);
    reader.array_of("evidence from a truncated fork", 3, "3")?;
    let code = reader.uint()?;
    let verdict = u8::try_from(code).ok().and_then(Verdict::from_code).ok_or_else(|| damaged("a verdict"))?;
    let (nro, evidence) = (reader.bytes()?.to_vec(), reader.bytes_or_null()?.map(<[u8]>::to_vec));
    reader.finish()?;
    Ok(ClientCommand { verdict, nro, evidence })
}
