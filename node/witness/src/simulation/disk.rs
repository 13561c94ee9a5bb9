//! A simulated member's inputs: its disk, and the log that it receives.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed as Cose;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Span, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command, Entry};
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::QuorumCertificateAck;

use super::epochs::storage::{EpochFiles, EpochState};
use crate::epoch::closing;
use crate::epoch::revocations::{DatedRevocation, RevocationList, RevocationsInForce};
use crate::epoch::tenure::{InheritedMailStatus, Tenure};
use crate::ledger::{AppliedEntryRecord, DecidedMailRecord, RecordedMailOutcome};
use crate::messages::ReceivedVote;
use crate::messages::quorum_certificate::QuorumCertificateBundle;
use crate::records::is_erasable;
use crate::signing::engine::{DurableWrite, SigningDisabledError, Storage};
use crate::signing::persistent_state::{
    PersistedVoteBatch, PreviousEpochMailState, QuorumCertificateLocation, ReceiptArrivalRecord,
    StoredPaxosPromise, name,
};
use crate::signing::safety_rules::{MerkleTreeHead, PriorSignatures, RefusalToSign};
use crate::signing::vote_tally::{self, CountedVote, VoteBitmap};
use crate::testing::{Memory, World};

/// A safety rule that a mutation test disables, to check that the simulation detects the violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DisabledSafetyRule {
    /// A vote is forgotten.
    Votes,
    /// Promises are forgotten.
    Promises,
    /// A statement hides the highest certificate.
    Certificates,
    /// Another statement is given for the same round.
    Statements,
    /// A signature is sent before its choice is on disk.
    Sync,
    /// The log may be as long as one that was signed before.
    Log,
    /// A server that was set back goes on signing.
    SetBack,
    /// What was counted for one ledger counts for the next.
    Edition,
    /// Nobody looks when an entry came.
    Skew,
    /// A receipt that was seen in time counts for nothing.
    Receipts,
    /// A new epoch votes before it has the revocations, as in release a84b2e03.
    RevocationGap,
    /// A record in the history is served whatever it proves, as in release a84b2e03.
    UncertifiedRecord,
    /// A new epoch votes on older mails without their closings.
    Closings,
    /// Certificates in closings are ignored.
    InheritedCertificates,
    /// A member goes on after it has given its closings.
    Freeze,
    /// The choice of the next view is forgotten.
    NextView,
    /// A start need not be later than that of the member's own epoch.
    Boundary,
    /// A start may be anywhere after that.
    StartWindow,
    /// The Byzantine member's word on an old certificate needs no second one.
    Corroboration,
    /// A revocation covers one encoding of its certificate.
    Encodings,
    /// Revocations are confirmed from the ledger alone.
    KeptRevocations,
    /// A member denies a verdict although it has a certificate.
    CertifiedDenial,
}

/// How many entries of each log the liar lies about at a time.
const NEWEST: usize = 8;

/// The two branches of a possibly forked log. Each is applied only once, and every member reads up to its own position.
#[derive(Clone)]
pub(super) struct ForkedLogs(Rc<RefCell<Inner>>);

struct Inner {
    world: Arc<World>,
    logs: [Written; 2],
}

struct Written {
    ledger: Memory,
    entries: Vec<Entry>,
    revocations: Vec<(u64, Digest, DatedRevocation)>,
    /// Each exchange as its rounds had it.
    rounds: HashMap<ExchangeId, Vec<DecidedMailRecord>>,
}

impl ForkedLogs {
    pub(super) fn new(world: Arc<World>) -> Self {
        let log = || Written {
            ledger: Memory::new(),
            entries: Vec::new(),
            revocations: Vec::new(),
            rounds: HashMap::new(),
        };
        Self(Rc::new(RefCell::new(Inner { world, logs: [log(), log()] })))
    }

    pub(super) fn append(&self, log: usize, time: Timestamp, commands: &[Command]) {
        let Inner { world, logs } = &mut *self.0.borrow_mut();
        let Written { ledger, entries, revocations, rounds } = &mut logs[log];
        let time = time.max(ledger.state.time);
        let entry = world.entry(0, &ledger.state, time, commands);
        ledger.apply(world, &entry).unwrap();
        entries.push(Entry::parse(&entry).unwrap());
        for approved in &ledger.blocks.last().unwrap().revocations {
            let certificate = ApprovedRevocation::parse(approved).unwrap().revocation().certificate;
            let dated = DatedRevocation { since: time, approved: approved.clone().into() };
            revocations.push((ledger.state.sequence, certificate, dated));
        }
        for leaf in &ledger.blocks.last().unwrap().leaves {
            rounds.entry(leaf.exchange).or_default().push(ledger.exchanges[&leaf.exchange].clone());
        }
    }

    /// Erases the evidence whose retention period has ended.
    pub(super) fn erase(&self, now: Timestamp) {
        let Inner { world, logs } = &mut *self.0.borrow_mut();
        for Written { ledger, rounds, .. } in logs {
            for held in rounds.values_mut().flatten().filter(|held| held.dropped.is_none()) {
                let time = ledger.blocks[held.sequence as usize - 1].time.max(held.leaf.time);
                if is_erasable(time, world.view.parameters().retention, now) {
                    *held = held.clone().drop_bytes(now);
                }
            }
        }
    }

    /// Returns the latest round of `exchange` in branch `log`.
    pub(super) fn last(&self, log: usize, exchange: &ExchangeId) -> Option<VotingRound> {
        self.0.borrow().logs[log].rounds.get(exchange)?.last().map(|last| last.leaf.round)
    }

    /// The number of entries and of leaves in a branch.
    pub(super) fn size(&self, log: usize) -> (u64, u64) {
        let state = &self.0.borrow().logs[log].ledger.state;
        (state.sequence, state.log.size())
    }

    pub(super) fn block(&self, log: usize, sequence: u64) -> Option<AppliedEntryRecord> {
        self.0.borrow().logs[log].ledger.blocks.get(sequence.checked_sub(1)? as usize).cloned()
    }

    pub(super) fn exchanges(&self, log: usize) -> Vec<ExchangeId> {
        let mut all: Vec<ExchangeId> = self.0.borrow().logs[log].rounds.keys().copied().collect();
        all.sort_unstable();
        all
    }

    /// Returns the newest entries of both branches, each with a bitmap that selects all of its leaves.
    pub(super) fn everything(&self) -> Vec<(AppliedEntryRecord, VoteBitmap)> {
        let inner = self.0.borrow();
        let blocks = inner.logs.iter().flat_map(|log| log.ledger.blocks.iter().rev().take(NEWEST));
        let all = |block: &AppliedEntryRecord| VoteBitmap::of(block.leaves.len(), 0..block.leaves.len());
        blocks.map(|block| (block.clone(), all(block))).collect()
    }

    /// Returns the vote's author and the leaves that it votes for.
    pub(super) fn read_vote(&self, received: &ReceivedVote) -> (usize, Vec<Leaf>) {
        let (inner, vote) = (self.0.borrow(), received.vote.payload());
        let (author, _) = inner.world.view.member_by_key(*received.vote.signer()).unwrap();
        let blocks = inner.logs.iter().filter_map(|log| log.ledger.blocks.get(vote.sequence as usize - 1));
        let leaves = blocks.filter_map(|block| {
            let leaves = VoteBitmap::parse(&received.leaves, block.leaves.len())?;
            let is_meant = block.log_root == vote.log_root && vote_tally::root(block, &leaves) == vote.ballot;
            is_meant.then(|| chosen(block, &leaves).copied().collect())
        });
        (usize::from(author), leaves.into_iter().next().unwrap_or_default())
    }

    pub(super) fn later_leaves(&self) -> Vec<Leaf> {
        let leaves = self.everything().into_iter().flat_map(|(block, _)| block.leaves);
        leaves.filter(|leaf| leaf.round > VotingRound::FIRST).collect()
    }
}

fn chosen<'b>(block: &'b AppliedEntryRecord, leaves: &VoteBitmap) -> impl Iterator<Item = &'b Leaf> {
    (0..).zip(&block.leaves).filter(|(place, _)| leaves.contains(*place)).map(|(_, leaf)| leaf)
}

/// A member's durable state, which survives a crash.
#[derive(Clone, Default)]
pub(super) struct Disk {
    number: u64,
    log: Option<MerkleTreeHead>,
    voted: HashMap<(ExchangeId, VotingRound), Digest>,
    /// By sequence: number, leaves, ballot and log.
    ballots: BTreeMap<u64, (u64, VoteBitmap, Digest, Digest)>,
    votes: HashMap<(u64, Digest), Vec<CountedVote>>,
    held: BTreeMap<(ExchangeId, VotingRound), QuorumCertificateLocation>,
    blocks: HashMap<(u64, Digest), AppliedEntryRecord>,
    promised: BTreeMap<ExchangeId, VotingRound>,
    stated: HashMap<(ExchangeId, VotingRound), StoredPaxosPromise>,
    acknowledged: HashMap<(ExchangeId, VotingRound), (u64, Digest)>,
    quorums: HashMap<(ExchangeId, VotingRound), Vec<Cose<QuorumCertificateAck>>>,
    pub(super) receipts: HashMap<ExchangeId, ReceiptArrivalRecord>,
    newest: HashMap<KeyId, (u64, Vec<u8>)>,
    vouched: u64,
    tokens: BTreeMap<(ExchangeId, Verdict), [u8; Token::SIZE]>,
    /// Tokens are not synced, so a crash loses these.
    pub(super) unsynced_tokens: Vec<(ExchangeId, Verdict)>,
    bundles: HashMap<ExchangeId, BTreeMap<VotingRound, QuorumCertificateBundle>>,
    pub(super) epoch: EpochFiles,
    /// When each entry of each log was first seen.
    seen: HashMap<(usize, u64), Timestamp>,
    /// The entries that were saved when their branch was truncated.
    left: HashSet<(usize, u64)>,
    rolled_back: Option<(u64, u64)>,
}

impl Disk {
    /// Applies `write` in the same way as the witness store.
    pub(super) fn write(&mut self, write: &DurableWrite) {
        match write {
            DurableWrite::Ballots { choices, receipts, .. } => {
                for (exchange, seen) in receipts {
                    let receipt = ReceiptArrivalRecord { seen: *seen, signed: None };
                    self.receipts.entry(*exchange).or_insert(receipt);
                }
                for (block, leaves) in choices {
                    self.number += 1;
                    let ballot = vote_tally::root(block, leaves);
                    self.ballots
                        .insert(block.sequence, (self.number, leaves.clone(), ballot, block.log_root));
                    let signed = MerkleTreeHead::after(block);
                    self.log = self.log.filter(|log| log.size > signed.size).or(Some(signed));
                    for leaf in chosen(block, leaves) {
                        self.voted.insert((leaf.exchange, leaf.round), leaf.hash());
                    }
                }
            }
            DurableWrite::Certificates { tallies, vouched } => {
                for (tally, certified) in tallies {
                    let block = tally.block();
                    let (sequence, entry) = (block.sequence, name(block));
                    for (place, leaf) in tally.fresh(certified) {
                        let held = QuorumCertificateLocation {
                            round: leaf.round,
                            sequence,
                            entry,
                            place: place as u32,
                        };
                        self.held.insert((leaf.exchange, leaf.round), held);
                    }
                    self.votes.insert((sequence, entry), tally.shown().cloned().collect());
                    self.blocks.insert((sequence, entry), block.clone());
                }
                self.vouched = self.vouched.max(vouched.unwrap_or_default());
            }
            DurableWrite::Acknowledged { fresh, .. } => {
                for leaf in fresh {
                    self.number += 1;
                    self.acknowledged.insert((leaf.exchange, leaf.round), (self.number, leaf.hash()));
                }
            }
            DurableWrite::Quorums(quorums) => {
                for (last, held) in quorums {
                    self.quorums.insert((last.exchange, last.round), held.clone());
                }
            }
            DurableWrite::Statement { exchange, round, stated, .. } => {
                self.number += 1;
                self.promised.insert(*exchange, *round);
                self.stated.insert(
                    (*exchange, *round),
                    StoredPaxosPromise { number: self.number, ..stated.clone() },
                );
            }
            DurableWrite::RolledBack { own, found } => self.rolled_back = Some((*own, *found)),
        }
    }

    pub(super) fn note(&mut self, signer: KeyId, number: u64, bytes: Vec<u8>) {
        if self.newest.get(&signer).is_none_or(|(held, _)| *held < number) {
            self.newest.insert(signer, (number, bytes));
        }
    }

    pub(super) fn newest(&self, member: &KeyId) -> Option<Vec<u8>> {
        self.newest.get(member).map(|(_, bytes)| bytes.clone())
    }

    pub(super) const fn number(&self) -> u64 {
        self.number
    }

    pub(super) fn newest_number(&self, member: &KeyId) -> u64 {
        self.newest.get(member).map_or(0, |(number, _)| *number)
    }

    pub(super) fn see_receipt(&mut self, exchange: &ExchangeId, receipt: ReceiptArrivalRecord) {
        self.receipts.entry(*exchange).or_insert(receipt);
    }

    /// Erases the statement for this exchange and round, and the exchange's promise. Returns the promised round.
    pub(super) fn forget_statement(
        &mut self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Option<VotingRound> {
        self.stated.remove(&(*exchange, round))?;
        self.promised.remove(exchange)
    }

    /// Asserts that `write` has no new first-round vote for an entry that this member saw outside the permitted skew,
    /// or for the expiry of a mail whose receipt it has seen.
    pub(super) fn check_sight(&self, log: usize, write: &DurableWrite, skew: Span) {
        let DurableWrite::Ballots { choices, .. } = write else { return };
        for (block, leaves) in choices {
            for leaf in chosen(block, leaves).filter(|leaf| leaf.round == VotingRound::FIRST) {
                if self.voted.get(&(leaf.exchange, leaf.round)) == Some(&leaf.hash()) {
                    continue;
                }
                let seen = self.seen[&(log, block.sequence)];
                assert!(seen.distance(leaf.time) <= skew, "a vote for what was seen late");
                let receipt = self.receipts.contains_key(&leaf.exchange);
                assert!(!receipt || leaf.verdict != Verdict::Expired, "a vote against a receipt in hand");
            }
        }
    }

    pub(super) const fn rolled_back(&self) -> Option<(u64, u64)> {
        self.rolled_back
    }

    pub(super) fn keep_token(&mut self, exchange: &ExchangeId, verdict: Verdict, token: [u8; Token::SIZE]) {
        if self.tokens.insert((*exchange, verdict), token).is_none() {
            self.unsynced_tokens.push((*exchange, verdict));
        }
    }

    pub(super) fn keep_bundle(&mut self, bundle: &QuorumCertificateBundle) {
        let Leaf { exchange, round, .. } = *bundle.leaf();
        self.quorums.insert((exchange, round), bundle.acknowledgements().to_vec());
        self.bundles.entry(exchange).or_default().insert(round, bundle.clone());
    }
}

/// A member's disk, the branch of the log that it follows, and its position in that branch.
#[derive(Clone)]
pub(super) struct MemberStorage(Rc<RefCell<Local>>, Rc<EpochState>);

struct Local {
    logs: ForkedLogs,
    disk: Disk,
    log: usize,
    applied: u64,
    /// The last entry that came in a snapshot.
    taken: u64,
    edition: u64,
    mutant: Option<DisabledSafetyRule>,
}

impl MemberStorage {
    pub(super) fn new(logs: &ForkedLogs, log: usize, mutant: Option<DisabledSafetyRule>) -> Self {
        let (logs, disk) = (logs.clone(), Disk::default());
        Self(
            Rc::new(RefCell::new(Local { logs, disk, log, applied: 0, taken: 0, edition: 0, mutant })),
            Rc::default(),
        )
    }

    /// Loses all that is not synced, including the ledger's last `entries`.
    pub(super) fn crash(&mut self, entries: u64) {
        let applied = self.last().saturating_sub(entries).max(self.taken());
        self.0.borrow_mut().applied = applied;
        let mutant = self.mutant();
        self.1 = self.disk(|disk| {
            for token in disk.unsynced_tokens.drain(..) {
                disk.tokens.remove(&token);
            }
            Rc::new(EpochState::load(&disk.epoch, mutant))
        });
        let kept = self.disk(|disk| disk.epoch.kept.clone());
        for (certificate, revocation) in kept.iter().chain(&self.logged_revocations()) {
            self.record(*certificate, revocation, 0);
        }
        kept.into_iter().for_each(|(certificate, it)| self.revocations().keep(certificate, it.approved));
    }

    fn record(&self, certificate: Digest, revocation: &DatedRevocation, sequence: u64) {
        let approved = if self.is(DisabledSafetyRule::Encodings) { &[][..] } else { &revocation.approved };
        self.revocations().record(certificate, approved, sequence);
    }

    /// Syncs a revocation of the ledger. Returns whether the member may confirm it.
    pub(super) fn keep_revocation(&self, certificate: Digest) -> bool {
        if let Some(logged) = self.logged_revocations().remove(&certificate) {
            if self.is(DisabledSafetyRule::KeptRevocations) {
                return true;
            }
            self.disk(|disk| disk.epoch.kept.insert(certificate, logged.clone()));
            self.revocations().keep(certificate, logged.approved);
        }
        self.revocations().durable(&certificate).is_some()
    }

    /// The same disk, for a member that does not know when its epoch began.
    pub(super) fn without_boundary(&self) -> Self {
        Self(Rc::clone(&self.0), Rc::default())
    }

    /// Replaces the ledger by a snapshot of a branch up to this entry.
    pub(super) fn install(&self, log: usize, sequence: u64) {
        {
            let local = &mut *self.0.borrow_mut();
            (local.log, local.applied, local.taken, local.edition) =
                (log, sequence, sequence, local.edition + 1);
        }
        self.revocations().forget_positions();
        self.logged_revocations().iter().for_each(|(certificate, it)| self.record(*certificate, it, 0));
    }

    /// The command that opened this round in a branch that the member has left.
    pub(super) fn left_opening(&self, exchange: &ExchangeId, round: VotingRound) -> Option<Vec<Command>> {
        let local = self.0.borrow();
        let (logs, other) = (&local.logs.0.borrow().logs, 1 - local.log);
        let held = logs[other].rounds.get(exchange)?.iter().find(|held| held.leaf.round == round)?;
        let is_left = local.disk.left.contains(&(other, held.sequence));
        is_left.then(|| logs[other].entries[held.sequence as usize - 1].commands.clone())
    }

    pub(super) fn state(&self) -> &EpochState {
        &self.1
    }

    /// What this member has imported of an exchange; `None` if it has to ask.
    pub(super) fn known(&self, exchange: &ExchangeId) -> Option<PreviousEpochMailState> {
        let since = self.disk(|disk| disk.epoch.completion).or(self.1.blank.borrow().get(exchange).copied());
        let since = since.or(self.is(DisabledSafetyRule::Closings).then_some(Timestamp::EPOCH));
        self.inherited(exchange).unwrap().or(since.map(PreviousEpochMailState::nothing))
    }

    /// The revocations in the applied log.
    pub(super) fn logged_revocations(&self) -> RevocationList {
        self.read(|log, applied| {
            let applied = log.revocations.iter().filter(|(sequence, ..)| *sequence <= applied);
            applied.map(|(_, certificate, dated)| (*certificate, dated.clone())).collect()
        })
    }

    pub(super) fn disk<T>(&self, act: impl FnOnce(&mut Disk) -> T) -> T {
        act(&mut self.0.borrow_mut().disk)
    }

    /// Applies up to `most` further entries, and records `now` as the time at which they were first seen.
    pub(super) fn apply(&self, most: usize, now: Timestamp) {
        self.read(|log, applied| {
            let new = applied + 1..=applied.saturating_add(most as u64);
            for (sequence, certificate, revocation) in log.revocations.iter().filter(|it| new.contains(&it.0))
            {
                self.record(*certificate, revocation, *sequence);
            }
        });
        let local = &mut *self.0.borrow_mut();
        let count = local.logs.0.borrow().logs[local.log].ledger.blocks.len() as u64;
        let next = local.applied.saturating_add(most as u64).min(count);
        for sequence in local.applied + 1..=next {
            local.disk.seen.entry((local.log, sequence)).or_insert(now);
        }
        local.applied = next;
    }

    pub(super) fn log(&self) -> usize {
        self.0.borrow().log
    }

    /// Discards the ledger and switches to the other branch of the log.
    pub(super) fn change_log(&self) {
        for certificate in self.logged_revocations().into_keys() {
            self.keep_revocation(certificate);
        }
        let local = &mut *self.0.borrow_mut();
        // What a crash has taken from the ledger is assumed to come back from the Raft log before a truncation.
        local
            .disk
            .left
            .extend(local.disk.seen.keys().copied().chain((1..=local.applied).map(|it| (local.log, it))));
        (local.log, local.applied, local.taken) = (1 - local.log, 0, 0);
        if local.mutant != Some(DisabledSafetyRule::Edition) {
            local.edition += 1;
        }
    }

    pub(super) fn mutant(&self) -> Option<DisabledSafetyRule> {
        self.0.borrow().mutant
    }

    fn is(&self, mutant: DisabledSafetyRule) -> bool {
        self.mutant() == Some(mutant)
    }

    /// What stands in the log as far as this member has come.
    fn read<T>(&self, read: impl FnOnce(&Written, u64) -> T) -> T {
        let local = self.0.borrow();
        read(&local.logs.0.borrow().logs[local.log], local.applied)
    }
}

/// The reason why a member does not sign.
#[derive(Debug, thiserror::Error)]
pub(super) enum SigningError {
    #[error(transparent)]
    Refused(#[from] RefusalToSign),
    #[error(transparent)]
    Closed(#[from] SigningDisabledError),
}

impl Storage for MemberStorage {
    type Error = SigningError;
    type Claims = Infallible;

    fn tenure(&self) -> &Tenure<Infallible> {
        &self.1.tenure
    }

    fn revocations(&self) -> &RevocationsInForce {
        &self.1.revocations
    }

    fn ownership(&self, exchange: &ExchangeId, created: Timestamp) -> InheritedMailStatus {
        closing::status(
            self.known(exchange),
            Some(self.disk(|disk| disk.epoch.history.has(exchange))),
            created,
        )
    }

    fn inherited(&self, exchange: &ExchangeId) -> Result<Option<PreviousEpochMailState>, SigningError> {
        Ok(self.disk(|disk| disk.epoch.inherited.get(exchange).cloned()))
    }

    fn voted_round(&self, exchange: &ExchangeId) -> Result<Option<VotingRound>, SigningError> {
        Ok(self
            .disk(|disk| disk.voted.keys().filter(|(id, _)| id == exchange).map(|(_, round)| *round).max()))
    }

    fn exchange(&self, exchange: &ExchangeId) -> Result<Option<DecidedMailRecord>, SigningError> {
        Ok(self.rounds(exchange)?.pop())
    }

    fn all_left(&self) -> Result<Vec<ExchangeId>, SigningError> {
        let logs = &self.0.borrow().logs;
        Ok([logs.exchanges(0), logs.exchanges(1)].concat())
    }

    fn bundle_evidence(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, SigningError> {
        Ok(self.disk(|disk| {
            disk.bundles.get(exchange).into_iter().flatten().map(|(_, it)| it.demand().clone()).collect()
        }))
    }

    fn number(&self) -> Result<u64, SigningError> {
        Ok(self.disk(|disk| disk.number))
    }

    fn log(&self) -> Result<Option<MerkleTreeHead>, SigningError> {
        Ok(self.disk(|disk| disk.log).filter(|_| !self.is(DisabledSafetyRule::Log)))
    }

    fn level(&self, view: &View) -> FeatureLevel {
        view.level()
    }

    fn last_chosen(&self) -> Result<u64, SigningError> {
        Ok(self.disk(|disk| disk.ballots.keys().last().copied().unwrap_or_default()))
    }

    fn chose(&self, sequence: u64) -> Result<Option<bool>, SigningError> {
        let chose = self.disk(|disk| disk.ballots.get(&sequence).map(|(_, leaves, ..)| !leaves.is_empty()));
        Ok(chose.filter(|_| !self.is(DisabledSafetyRule::Votes)))
    }

    fn chosen(&self, block: &AppliedEntryRecord) -> Result<Option<PersistedVoteBatch>, SigningError> {
        let held = self.disk(|disk| disk.ballots.get(&block.sequence).cloned());
        Ok(held.and_then(|(number, leaves, ballot, log)| {
            (leaves.as_bytes().len() == block.leaves.len().div_ceil(8)).then_some(())?;
            PersistedVoteBatch::of(block, number, leaves, ballot, Some(log))
        }))
    }

    fn signed(&self, exchange: &ExchangeId, round: VotingRound) -> Result<PriorSignatures, SigningError> {
        let key = (*exchange, round);
        let signed = self.disk(|disk| PriorSignatures {
            voted: disk.voted.get(&key).copied(),
            acknowledged: disk.acknowledged.get(&key).map(|(_, leaf)| *leaf),
            promised: disk.promised.get(exchange).copied(),
        });
        Ok(PriorSignatures {
            voted: signed.voted.filter(|_| !self.is(DisabledSafetyRule::Votes)),
            acknowledged: signed.acknowledged,
            promised: signed.promised.filter(|_| !self.is(DisabledSafetyRule::Promises)),
        })
    }

    fn all_promised(&self) -> Result<Vec<ExchangeId>, SigningError> {
        Ok(self.disk(|disk| disk.promised.keys().copied().collect()))
    }

    fn stated(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<StoredPaxosPromise>, SigningError> {
        Ok(self.disk(|disk| disk.stated.get(&(*exchange, round)).cloned()))
    }

    fn acknowledged(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<(u64, Digest)>, SigningError> {
        Ok(self.disk(|disk| disk.acknowledged.get(&(*exchange, round)).copied()))
    }

    fn votes(&self, block: &AppliedEntryRecord) -> Result<Vec<CountedVote>, SigningError> {
        Ok(self.disk(|disk| disk.votes.get(&(block.sequence, name(block))).cloned().unwrap_or_default()))
    }

    fn checkpoint_votes(&self, _: &AppliedEntryRecord) -> Result<Vec<CountedVote>, SigningError> {
        Ok(Vec::new())
    }

    fn acknowledgements(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Vec<Cose<QuorumCertificateAck>>, SigningError> {
        Ok(self.disk(|disk| disk.quorums.get(&(*exchange, round)).cloned().unwrap_or_default()))
    }

    fn held(&self, exchange: &ExchangeId) -> Result<Option<QuorumCertificateLocation>, SigningError> {
        let of = |disk: &mut Disk| {
            let all = disk.held.range((*exchange, VotingRound::FIRST)..);
            all.take_while(|((held, _), _)| held == exchange).last().map(|(_, held)| *held)
        };
        Ok(self.disk(of).filter(|_| !self.is(DisabledSafetyRule::Certificates)))
    }

    fn received_bundle(&self, exchange: &ExchangeId) -> Result<Option<QuorumCertificate>, SigningError> {
        Ok(self.disk(|disk| Some(disk.bundles.get(exchange)?.values().last()?.certificate().clone())))
    }

    fn left_block(&self, sequence: u64, entry: &Digest) -> Result<Option<AppliedEntryRecord>, SigningError> {
        Ok(self.disk(|disk| disk.blocks.get(&(sequence, *entry)).cloned()))
    }

    fn receipt(&self, exchange: &ExchangeId) -> Result<Option<ReceiptArrivalRecord>, SigningError> {
        let receipt = self.disk(|disk| disk.receipts.get(exchange).cloned());
        Ok(receipt.filter(|_| !self.is(DisabledSafetyRule::Receipts)))
    }

    fn left(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, SigningError> {
        // What it had in the other log it has kept.
        let local = self.0.borrow();
        let (logs, left) = (local.logs.0.borrow(), &local.disk.left);
        let rounds = logs.logs.iter().enumerate().flat_map(|(log, written)| {
            let rounds = written.rounds.get(exchange).into_iter().flatten();
            rounds.filter(move |held| left.contains(&(log, held.sequence)))
        });

        let inherited = local.disk.epoch.evidence.get(exchange).into_iter().flatten().cloned();
        Ok(inherited.chain(rounds.map(DecidedMailRecord::command)).collect())
    }

    fn checkpoint(&self) -> u64 {
        self.disk(|disk| disk.vouched)
    }

    fn unsuccessful_truncations(&self) -> Result<u64, SigningError> {
        Ok(0)
    }

    fn heard(&self) -> Result<BTreeMap<KeyId, u64>, SigningError> {
        Ok(BTreeMap::new())
    }

    fn is_revoked_in_ledger(
        &self,
        verdict: Verdict,
        nro: &Cose<Nro>,
        evidence: Option<&[u8]>,
    ) -> Result<bool, Self::Error> {
        let logged = RevocationsInForce::default();
        logged.set(self.logged_revocations(), true);
        Ok(logged.forbid(verdict, nro.bytes(), evidence).is_some())
    }

    fn edition(&self) -> u64 {
        self.0.borrow().edition
    }

    fn last(&self) -> u64 {
        self.0.borrow().applied
    }

    fn taken(&self) -> u64 {
        self.0.borrow().taken
    }

    fn block(&self, sequence: u64) -> Result<Option<AppliedEntryRecord>, SigningError> {
        let place = sequence.checked_sub(1).map(|place| place as usize);
        Ok(self.read(|log, applied| {
            let block = log.ledger.blocks.get(place?)?;
            (block.sequence <= applied).then(|| block.clone())
        }))
    }

    fn standing(&self, exchange: &ExchangeId) -> Result<Option<RecordedMailOutcome>, SigningError> {
        Ok(self.rounds(exchange)?.last().map(RecordedMailOutcome::from))
    }

    fn rounds(&self, exchange: &ExchangeId) -> Result<Vec<DecidedMailRecord>, SigningError> {
        Ok(self.read(|log, applied| {
            let rounds = log.rounds.get(exchange).into_iter().flatten();
            rounds.take_while(|held| held.sequence <= applied).cloned().collect()
        }))
    }

    fn token(
        &self,
        exchange: &ExchangeId,
        verdict: Verdict,
    ) -> Result<Option<[u8; Token::SIZE]>, SigningError> {
        Ok(self.disk(|disk| disk.tokens.get(&(*exchange, verdict)).copied()))
    }

    fn first_seen(&self, index: u64) -> Option<Timestamp> {
        let local = self.0.borrow();
        if local.mutant == Some(DisabledSafetyRule::Skew) {
            return Some(local.logs.0.borrow().logs[local.log].ledger.blocks[index as usize - 1].time);
        }
        local.disk.seen.get(&(local.log, index)).copied()
    }

    fn entry(&self, index: u64) -> Option<Entry> {
        self.read(|log, _| log.entries.get(index.checked_sub(1)? as usize).cloned())
    }

    fn beyond(&self) -> u64 {
        0
    }

    fn is_awaited(&self, _: &ExchangeId) -> bool {
        false
    }
}
