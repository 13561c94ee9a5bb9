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

use super::{
    COMMAND, Error, HEARD, LEFT, LEFT_BLOCKS, LEFT_OPENINGS, META, ReceiptArrivalRecord, Store, TIMES, VAIN,
    VOUCHED, certificate_key, damaged, parse_round, put_receipt, round_key,
};
use crate::ledger::{AppliedEntryRecord, DecidedMailRecord};
use crate::store::{Durability, ScanOrder, WriteOps};

const OPENING: &str = "a voting round from a truncated fork";

/// The last entry whose log root a quorum has signed.
#[derive(Default)]
pub(super) struct LastCheckpoint {
    /// The latest that this server has seen.
    seen: AtomicU64,
    /// The latest that is on disk, with its votes.
    kept: AtomicU64,
}

/// The data that is saved from one entry of a truncated fork.
pub struct ForkedLogEntry {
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
    pub fn size(&self) -> usize {
        let signed = |exchange: &DecidedMailRecord| {
            exchange.nro.len() + exchange.evidence.as_ref().map_or(0, Vec::len)
        };
        let exchanges =
            self.exchanges.iter().map(|exchange| size_of::<DecidedMailRecord>() + signed(exchange));
        let openings = self.openings.iter().map(NewRoundJustification::size);
        let commands = self.commands.iter().map(Command::size);
        size_of::<Self>() + exchanges.chain(openings).chain(commands).sum::<usize>()
    }
}

impl Store {
    pub(super) fn restore_checkpoint(&self) -> Result<(), Error> {
        if let Some(bytes) = self.database.get(META, VOUCHED)? {
            let sequence = bytes.try_into().map_err(|_| damaged("the checkpoint"))?;
            self.vouched.seen.store(u64::from_be_bytes(sequence), Ordering::SeqCst);
            self.checkpoint_stored(u64::from_be_bytes(sequence));
        }
        Ok(())
    }

    /// The last entry whose log root a quorum has signed, and whose votes are on disk; 0 before the first. It bounds
    /// the purging of the Raft log, and its votes are shown to other members.
    pub fn checkpoint(&self) -> u64 {
        self.vouched.kept.load(Ordering::SeqCst)
    }

    /// Notes that a quorum has signed the log root after this entry, and returns whether that advances the checkpoint.
    /// It takes effect once the caller has written the entry's votes ([`Store::put_certificates`]).
    pub fn set_checkpoint(&self, sequence: u64) -> bool {
        self.vouched.seen.fetch_max(sequence, Ordering::SeqCst) < sequence
    }

    /// Durably sets the checkpoint to exactly this entry, at the start of an era. Only members that already had its
    /// votes can present them.
    pub async fn reset_checkpoint(&self, sequence: u64) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.put(META, VOUCHED, sequence.to_be_bytes().to_vec());
        self.writer.write(ops, Durability::Synced).await?;
        self.vouched.seen.store(sequence, Ordering::SeqCst);
        self.vouched.kept.store(sequence, Ordering::SeqCst);
        Ok(())
    }

    /// Adds a new checkpoint to `ops`. Returns the value to pass to [`Self::checkpoint_stored`] once they are synced.
    pub(super) fn put_checkpoint(&self, ops: &mut WriteOps) -> u64 {
        let seen = self.vouched.seen.load(Ordering::SeqCst);
        if seen > self.checkpoint() {
            ops.put(META, VOUCHED, seen.to_be_bytes().to_vec());
        }
        seen
    }

    pub(super) fn checkpoint_stored(&self, sequence: u64) {
        self.vouched.kept.fetch_max(sequence, Ordering::SeqCst);
    }

    /// Atomically syncs the blocks, evidence and receipt arrival times of these entries, given newest first, of a fork
    /// that is being truncated. Idempotent.
    pub async fn leave(&self, branch: &[ForkedLogEntry]) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        for ForkedLogEntry { block, seen, exchanges, openings, commands } in branch {
            ops.put(LEFT_BLOCKS, certificate_key(block), block.to_bytes());
            put_openings(&mut ops, openings);
            put_commands(&mut ops, commands.iter().cloned());
            // The entry with the commands may be purged.
            put_commands(&mut ops, block.revocations.iter().cloned().map(Command::Revoke));
            for exchange in exchanges.iter().filter(|exchange| exchange.dropped.is_none()) {
                let DecidedMailRecord { leaf, nro, evidence, .. } = exchange;
                let record = write_demand(leaf.verdict, nro, evidence.as_deref());
                ops.put(LEFT, left_key(&leaf.exchange, leaf.round, &record), record);
                if let (Verdict::Released, Some(nrr)) = (leaf.verdict, evidence) {
                    let held = self.receipt(&leaf.exchange)?;
                    let first = held.as_ref().map_or(*seen, |held| held.seen.min(*seen));
                    let signed =
                        held.and_then(|held| held.signed).or_else(|| Some((nro.clone(), nrr.clone())));
                    put_receipt(&mut ops, &leaf.exchange, &ReceiptArrivalRecord { seen: first, signed });
                }
            }
        }
        if ops.is_empty() {
            return Ok(());
        }
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// Durably counts a truncation. What the other members have signed so far no longer counts as evidence of a fork.
    pub async fn count_left(&self) -> Result<(), Error> {
        let (mut ops, mut writer) = (WriteOps::new(), Writer::new());
        {
            let newest = self.newest.lock();
            writer.array(newest.numbers().len());
            for (member, number) in newest.numbers() {
                writer.array(2).bytes(member.as_bytes()).uint(number);
            }
        }
        ops.put(META, HEARD, writer.finish());
        ops.put(META, TIMES, self.times_left()?.saturating_add(1).to_be_bytes().to_vec());
        let vain = self.unsuccessful_truncations()?.saturating_add(1);
        ops.put(META, VAIN, Writer::new().array(2).uint(vain).uint(self.checkpoint()).finish());
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// How often this server has truncated a fork.
    pub fn times_left(&self) -> Result<u64, Error> {
        match self.database.get(META, TIMES)? {
            None => Ok(0),
            Some(bytes) => {
                Ok(u64::from_be_bytes(bytes.try_into().map_err(|_| damaged("the count of log truncations"))?))
            }
        }
    }

    /// The number of consecutive truncations since which the checkpoint has not advanced.
    pub fn unsuccessful_truncations(&self) -> Result<u64, Error> {
        let Some(bytes) = self.database.get(META, VAIN)? else { return Ok(0) };
        let mut reader = Reader::new(&bytes);
        reader.array_of("the count of unsuccessful truncations", 2, "2")?;
        let (times, vouched) = (reader.uint()?, reader.uint()?);
        reader.finish()?;
        Ok(if self.checkpoint() > vouched { 0 } else { times })
    }

    /// Each member's highest known signature number at the time of this server's last truncation.
    pub fn heard(&self) -> Result<BTreeMap<KeyId, u64>, Error> {
        let Some(bytes) = self.database.get(META, HEARD)? else { return Ok(BTreeMap::new()) };
        let mut reader = Reader::new(&bytes);
        let count = reader.array("the members' signature counters", 64)?;
        let mut heard = BTreeMap::new();
        for _ in 0..count {
            reader.array_of("a member's signature counter", 2, "2")?;
            let member = KeyId::from_slice(reader.bytes()?).ok_or_else(|| damaged("a member's key"))?;
            heard.insert(member, reader.uint()?);
        }
        reader.finish()?;
        Ok(heard)
    }

    /// A block saved from a truncated fork or with a certificate, by its [`name`](super::name).
    pub fn left_block(&self, sequence: u64, entry: &Digest) -> Result<Option<AppliedEntryRecord>, Error> {
        let key = [&sequence.to_be_bytes()[..], entry.as_bytes()].concat();
        let block =
            self.database.get(LEFT_BLOCKS, key)?.map(|bytes| AppliedEntryRecord::parse(&bytes)).transpose();
        block.map_err(|error| Error::Damaged(error.to_string()))
    }

    /// The evidence for an exchange from truncated forks.
    pub fn left(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, Error> {
        let left = self.database.prefix(LEFT, exchange.as_bytes(), ScanOrder::Ascending)?;
        left.map(|entry| read_demand(&entry?.1)).collect()
    }

    /// The operators' commands from truncated forks, and the revocations that this server has confirmed.
    pub fn left_commands(&self) -> Result<Vec<Command>, Error> {
        let all = self.database.prefix(META, COMMAND, ScanOrder::Ascending)?;
        all.map(|entry| Command::parse(&entry?.1).map_err(|_| damaged("an operator's command"))).collect()
    }

    /// The later rounds that were opened in truncated forks. Returns only the keys: the commands may not fit in memory.
    pub fn left_openings(&self) -> Result<Vec<(ExchangeId, VotingRound)>, Error> {
        let mut all = Vec::new();
        for entry in self.database.range(LEFT_OPENINGS, &[], None, ScanOrder::Ascending)? {
            let (key, _) = entry?;
            let exchange = key.get(..32).and_then(ExchangeId::from_slice);
            let place = exchange.zip(key.get(32..).and_then(parse_round));
            all.push(place.ok_or_else(|| damaged("the key of a saved voting round"))?);
        }
        Ok(all)
    }

    /// The command that opened this round in a truncated fork, unless it has been deleted.
    pub fn left_opening(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<NewRoundJustification>, Error> {
        let bytes = self.database.get(LEFT_OPENINGS, round_key(exchange, round))?;
        bytes.map(|bytes| read_opening(&bytes)).transpose()
    }

    /// The IDs of all exchanges in truncated forks. [`Self::left`] returns the evidence for each.
    pub fn all_left(&self) -> Result<Vec<ExchangeId>, Error> {
        let mut all: Vec<ExchangeId> = Vec::new();
        for entry in self.database.range(LEFT, &[], None, ScanOrder::Ascending)? {
            let (key, _) = entry?;
            let id = key.get(..32).and_then(ExchangeId::from_slice);
            let id = id.ok_or_else(|| damaged("the key of a truncated entry"))?;
            if all.last() != Some(&id) {
                all.push(id);
            }
        }
        Ok(all)
    }
}

pub(super) fn put_commands(ops: &mut WriteOps, commands: impl Iterator<Item = Command>) {
    for bytes in commands.map(|command| command.to_bytes()) {
        ops.put(META, [COMMAND, Digest::of(&bytes).as_bytes()].concat(), bytes);
    }
}

pub(super) fn put_openings(ops: &mut WriteOps, openings: &[NewRoundJustification]) {
    for opening in openings {
        if let Some((exchange, round)) = place(opening) {
            let bytes = Command::Round(opening.clone()).to_bytes();
            ops.put(LEFT_OPENINGS, round_key(&exchange, round), bytes);
        }
    }
}

pub(super) fn read_opening(bytes: &[u8]) -> Result<NewRoundJustification, Error> {
    match Command::parse(bytes) {
        Ok(Command::Round(opening)) => Ok(opening),
        _ => Err(damaged(OPENING)),
    }
}

/// The exchange and the round that an opening is for, as it says.
fn place(opening: &NewRoundJustification) -> Option<(ExchangeId, VotingRound)> {
    let nro = Signed::<Nro>::parse(&opening.nro).ok()?;
    let first = Signed::<RoundChangeStatement>::parse(opening.statements.first()?).ok()?;
    Some((nro.payload().terms.exchange(), first.payload().round))
}

/// The key includes the record's digest: two forks may have had different evidence for one round, and certificates may
/// name either.
pub(super) fn left_key(exchange: &ExchangeId, round: VotingRound, record: &[u8]) -> Vec<u8> {
    [&round_key(exchange, round)[..], Digest::of(record).as_bytes()].concat()
}

pub(super) fn write_demand(verdict: Verdict, nro: &[u8], evidence: Option<&[u8]>) -> Vec<u8> {
    Writer::new().array(3).uint(u64::from(verdict.code())).bytes(nro).bytes_or_null(evidence).finish()
}

pub(crate) fn read_demand(bytes: &[u8]) -> Result<ClientCommand, Error> {
    let mut reader = Reader::new(bytes);
    reader.array_of("evidence from a truncated fork", 3, "3")?;
    let code = reader.uint()?;
    let verdict = u8::try_from(code).ok().and_then(Verdict::from_code).ok_or_else(|| damaged("a verdict"))?;
    let (nro, evidence) = (reader.bytes()?.to_vec(), reader.bytes_or_null()?.map(<[u8]>::to_vec));
    reader.finish()?;
    Ok(ClientCommand { verdict, nro, evidence })
}
