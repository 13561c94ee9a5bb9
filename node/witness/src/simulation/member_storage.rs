//! What a simulated member's engine reads: its disk, and its branch of the log.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command, Entry};
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::QuorumCertificateAck;

use super::disabled_rules::DisabledSafetyRule;
use super::disk::Disk;
use super::epochs::storage::EpochState;
use super::logs::{BRANCHES, Branch, ForkedLogs};
use crate::direct::rules::{first_round, is_direct};
use crate::epoch::closing;
use crate::epoch::revocations::{DatedRevocation, RevocationList, RevocationsInForce};
use crate::epoch::tenure::{InheritedMailStatus, Tenure};
use crate::ledger::{AppliedEntryRecord, DecidedMailRecord, RecordedMailOutcome};
use crate::signing::engine::{SigningDisabledError, Storage};
use crate::signing::persistent_state::{
    PreviousEpochMailState, QuorumCertificateLocation, ReceiptArrivalRecord, StoredBallot,
    StoredPaxosPromise, digest_of_block,
};
use crate::signing::safety_rules::{MerkleTreeHead, PriorSignatures, RefusalToSign};
use crate::signing::vote_tally::CountedVote;

/// A member's disk, the branch of the log that it follows, and its position in that branch.
#[derive(Clone)]
pub(super) struct MemberStorage(Rc<RefCell<StorageState>>, Rc<EpochState>);

struct StorageState {
    logs: ForkedLogs,
    disk: Disk,
    branch: usize,
    applied: u64,
    /// The last entry that came in a snapshot.
    snapshot_end: u64,
    edition: u64,
    disabled_rule: Option<DisabledSafetyRule>,
}

impl MemberStorage {
    pub(super) fn new(logs: &ForkedLogs, branch: usize, disabled_rule: Option<DisabledSafetyRule>) -> Self {
        let (logs, disk) = (logs.clone(), Disk::default());
        let state =
            StorageState { logs, disk, branch, applied: 0, snapshot_end: 0, edition: 0, disabled_rule };
        Self(Rc::new(RefCell::new(state)), Rc::default())
    }

    /// Loses all that is not synced, and the ledger's last `lost_entries`.
    pub(super) fn crash(&mut self, lost_entries: u64) {
        let applied = self.last_applied().saturating_sub(lost_entries).max(self.last_snapshot_sequence());
        self.0.borrow_mut().applied = applied;
        let disabled_rule = self.disabled_rule();
        self.1 = self.disk(|disk| {
            for token in disk.unsynced_tokens.drain(..) {
                disk.tokens.remove(&token);
            }
            Rc::new(EpochState::load(&disk.epoch, disabled_rule))
        });
        let synced_revocations = self.disk(|disk| disk.epoch.synced_revocations.clone());
        for (certificate, revocation) in synced_revocations.iter().chain(&self.logged_revocations()) {
            self.record_revocation(*certificate, revocation, 0);
        }
        synced_revocations
            .into_iter()
            .for_each(|(certificate, it)| self.revocations().mark_synced(certificate, it.approved));
        self.revocations().mark_confirmations_synced();
    }

    fn record_revocation(&self, certificate: Digest, revocation: &DatedRevocation, sequence: u64) {
        let approved =
            if self.is_disabled(DisabledSafetyRule::Encodings) { &[][..] } else { &revocation.approved };
        self.revocations().record(certificate, approved, sequence);
    }

    /// Syncs a revocation of the ledger. Returns whether the member may confirm it.
    pub(super) fn sync_revocation(&self, certificate: Digest) -> bool {
        if let Some(logged) = self.logged_revocations().remove(&certificate) {
            if self.is_disabled(DisabledSafetyRule::SyncedRevocations) {
                return true;
            }
            self.disk(|disk| disk.epoch.synced_revocations.insert(certificate, logged.clone()));
            self.revocations().mark_synced(certificate, logged.approved);
        }
        self.revocations().synced_revocation(&certificate).is_some()
    }

    /// The same disk, for a member that does not know when its epoch began.
    pub(super) fn without_boundary(&self) -> Self {
        Self(Rc::clone(&self.0), Rc::default())
    }

    /// Replaces the ledger by a snapshot of a branch up to this entry.
    pub(super) fn install_snapshot(&self, branch: usize, sequence: u64) {
        {
            let local = &mut *self.0.borrow_mut();
            (local.branch, local.applied, local.snapshot_end, local.edition) =
                (branch, sequence, sequence, local.edition + 1);
        }
        self.revocations().forget_positions();
        for (certificate, revocation) in &self.logged_revocations() {
            self.record_revocation(*certificate, revocation, 0);
        }
    }

    /// The command that opened this round in a branch that the member has left.
    pub(super) fn truncated_opening(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Option<Vec<Command>> {
        let local = self.0.borrow();
        let (logs, other) = (&local.logs.branches(), 1 - local.branch);
        let record = logs[other].rounds.get(exchange)?.iter().find(|record| record.leaf.round == round)?;
        let is_truncated = local.disk.truncated_entries.contains(&(other, record.sequence));
        is_truncated.then(|| logs[other].entries[record.sequence as usize - 1].commands.clone())
    }

    pub(super) fn state(&self) -> &EpochState {
        &self.1
    }

    /// The state that this member has imported for an exchange; `None` before the import.
    pub(super) fn imported_state(&self, exchange: &ExchangeId) -> Option<PreviousEpochMailState> {
        let records_complete_after =
            self.disk(|disk| disk.epoch.completion).or(self.1.blank.borrow().get(exchange).copied());
        let records_complete_after = records_complete_after
            .or(self.is_disabled(DisabledSafetyRule::Closings).then_some(Timestamp::EPOCH));
        self.inherited_state(exchange).unwrap().or(records_complete_after.map(PreviousEpochMailState::blank))
    }

    pub(super) fn level(&self, view: &View) -> FeatureLevel {
        self.read_branch(|branch, _| branch.ledger.state.level(view))
    }

    /// The revocations in the applied log.
    pub(super) fn logged_revocations(&self) -> RevocationList {
        self.read_branch(|branch, applied| {
            let applied = branch.revocations.iter().filter(|(sequence, ..)| *sequence <= applied);
            applied.map(|(_, certificate, dated)| (*certificate, dated.clone())).collect()
        })
    }

    pub(super) fn disk<T>(&self, access: impl FnOnce(&mut Disk) -> T) -> T {
        access(&mut self.0.borrow_mut().disk)
    }

    /// Applies up to `max_entries` further entries, and records `now` as the time at which they were first seen.
    pub(super) fn apply(&self, max_entries: usize, now: Timestamp) {
        self.read_branch(|branch, applied| {
            let new = applied + 1..=applied.saturating_add(max_entries as u64);
            for (sequence, certificate, revocation) in
                branch.revocations.iter().filter(|it| new.contains(&it.0))
            {
                self.record_revocation(*certificate, revocation, *sequence);
            }
        });
        let local = &mut *self.0.borrow_mut();
        let count = local.logs.branches()[local.branch].ledger.blocks.len() as u64;
        let next = local.applied.saturating_add(max_entries as u64).min(count);
        for sequence in local.applied + 1..=next {
            local.disk.arrival_times.entry((local.branch, sequence)).or_insert(now);
        }
        local.applied = next;
    }

    pub(super) fn branch(&self) -> usize {
        self.0.borrow().branch
    }

    /// Discards the ledger and switches to the other branch of the log.
    pub(super) fn switch_branch(&self) {
        for certificate in self.logged_revocations().into_keys() {
            self.sync_revocation(certificate);
        }
        let local = &mut *self.0.borrow_mut();
        // What a crash has taken from the ledger is assumed to come back from the Raft log before a truncation.
        local.disk.truncated_entries.extend(
            local.disk.arrival_times.keys().copied().chain((1..=local.applied).map(|it| (local.branch, it))),
        );
        (local.branch, local.applied, local.snapshot_end) = ((local.branch + 1) % 2, 0, 0);
        if local.disabled_rule != Some(DisabledSafetyRule::Edition) {
            local.edition += 1;
        }
    }

    pub(super) fn disabled_rule(&self) -> Option<DisabledSafetyRule> {
        self.0.borrow().disabled_rule
    }

    /// Calls `read` with this member's branch and its last applied entry.
    fn read_branch<T>(&self, read: impl FnOnce(&Branch, u64) -> T) -> T {
        let local = self.0.borrow();
        read(&local.logs.branches()[local.branch], local.applied)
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

pub(super) type ReadResult<T> = Result<T, SigningError>;

impl Storage for MemberStorage {
    type Error = SigningError;

    fn is_disabled(&self, rule: DisabledSafetyRule) -> bool {
        self.disabled_rule() == Some(rule)
    }

    fn tenure(&self) -> &Tenure {
        &self.1.tenure
    }

    fn revocations(&self) -> &RevocationsInForce {
        &self.1.revocations
    }

    fn inherited_status(&self, exchange: &ExchangeId, created: Timestamp) -> InheritedMailStatus {
        if !self.tenure().has_closings() {
            return InheritedMailStatus::Unknown;
        }
        let mut imported_state = self.imported_state(exchange);
        if let Some(imported_state) =
            imported_state.as_mut().filter(|_| self.is_disabled(DisabledSafetyRule::CertifiedAfterLoss))
        {
            imported_state.certificate = None;
        }
        closing::inherited_status(
            imported_state,
            Some(self.disk(|disk| disk.epoch.history.has(exchange))),
            created,
        )
    }

    fn inherited_state(&self, exchange: &ExchangeId) -> ReadResult<Option<PreviousEpochMailState>> {
        let mut state = self.disk(|disk| disk.epoch.inherited.get(exchange).cloned());
        if let Some(state) = &mut state
            && state.voted_round.is_some_and(is_direct)
            && self.is_disabled(DisabledSafetyRule::InheritedDirectRounds)
        {
            state.voted_round = VotingRound::new(first_round().get() - 1);
        }
        Ok(state)
    }

    fn voted_round(&self, exchange: &ExchangeId) -> ReadResult<Option<VotingRound>> {
        Ok(self
            .disk(|disk| disk.voted.keys().filter(|(id, _)| id == exchange).map(|(_, round)| *round).max()))
    }

    fn exchange(&self, exchange: &ExchangeId) -> ReadResult<Option<DecidedMailRecord>> {
        Ok(self.rounds(exchange)?.pop())
    }

    fn exchanges_with_saved_evidence(&self) -> ReadResult<Vec<ExchangeId>> {
        let logs = &self.0.borrow().logs;
        Ok((0..BRANCHES).flat_map(|branch| logs.exchanges(branch)).collect())
    }

    fn bundle_evidence(&self, exchange: &ExchangeId) -> ReadResult<Vec<ClientCommand>> {
        Ok(self.disk(|disk| {
            let bundles = disk.bundles.get(exchange).into_iter().flatten().map(|(_, it)| it.command());
            bundles.chain(disk.direct_evidence.get(exchange).into_iter().flatten()).cloned().collect()
        }))
    }

    fn signature_counter(&self) -> ReadResult<u64> {
        Ok(self.disk(|disk| disk.number))
    }

    fn longest_signed_log(&self) -> ReadResult<Option<MerkleTreeHead>> {
        Ok(self.disk(|disk| disk.log).filter(|_| !self.is_disabled(DisabledSafetyRule::LongerLog)))
    }

    fn last_voted_sequence(&self) -> ReadResult<u64> {
        Ok(self.disk(|disk| disk.ballots.keys().last().copied().unwrap_or_default()))
    }

    fn latest_ballot_time(&self) -> ReadResult<Timestamp> {
        Ok(self.disk(|disk| disk.latest_ballot).unwrap_or(Timestamp::EPOCH))
    }

    fn latest_direct_creation(&self) -> ReadResult<Timestamp> {
        let latest = self.disk(|disk| disk.direct_votes.values().map(|vote| vote.created).max());
        Ok(latest
            .filter(|_| !self.is_disabled(DisabledSafetyRule::DirectCreation))
            .unwrap_or(Timestamp::EPOCH))
    }

    fn has_nonempty_ballot(&self, sequence: u64) -> ReadResult<Option<bool>> {
        let chose = self.disk(|disk| disk.ballots.get(&sequence).map(|(_, leaves, ..)| !leaves.is_empty()));
        Ok(chose.filter(|_| !self.is_disabled(DisabledSafetyRule::Votes)))
    }

    fn own_ballot(&self, block: &AppliedEntryRecord) -> ReadResult<Option<StoredBallot>> {
        let stored_ballot = self.disk(|disk| disk.ballots.get(&block.sequence).cloned());
        Ok(stored_ballot.and_then(|(number, leaves, ballot, log)| {
            (leaves.as_bytes().len() == block.leaves.len().div_ceil(8)).then_some(())?;
            StoredBallot::if_matches_block(block, number, leaves, ballot, Some(log))
        }))
    }

    fn prior_signatures(&self, exchange: &ExchangeId, round: VotingRound) -> ReadResult<PriorSignatures> {
        let key = (*exchange, round);
        let signed = self.disk(|disk| PriorSignatures {
            voted: disk.voted.get(&key).copied(),
            acknowledged: disk.acknowledged.get(&key).map(|(_, leaf)| *leaf),
            promised: disk.promised.get(exchange).copied(),
        });
        Ok(PriorSignatures {
            voted: signed.voted.filter(|_| !self.is_disabled(DisabledSafetyRule::Votes)),
            acknowledged: signed.acknowledged,
            promised: signed.promised.filter(|_| !self.is_disabled(DisabledSafetyRule::Promises)),
        })
    }

    fn promised_exchanges(&self) -> ReadResult<Vec<ExchangeId>> {
        Ok(self.disk(|disk| disk.promised.keys().copied().collect()))
    }

    fn stored_promise(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> ReadResult<Option<StoredPaxosPromise>> {
        Ok(self.disk(|disk| disk.statements.get(&(*exchange, round)).cloned()))
    }

    fn acknowledged_leaf(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> ReadResult<Option<(u64, Digest)>> {
        Ok(self.disk(|disk| disk.acknowledged.get(&(*exchange, round)).copied()))
    }

    fn votes(&self, block: &AppliedEntryRecord) -> ReadResult<Vec<CountedVote>> {
        Ok(self.disk(|disk| {
            disk.votes.get(&(block.sequence, digest_of_block(block))).cloned().unwrap_or_default()
        }))
    }

    fn checkpoint_votes(&self, _: &AppliedEntryRecord) -> ReadResult<Vec<CountedVote>> {
        Ok(Vec::new())
    }

    fn acknowledgements(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> ReadResult<Vec<Signed<QuorumCertificateAck>>> {
        Ok(self
            .disk(|disk| disk.acknowledgement_quorums.get(&(*exchange, round)).cloned().unwrap_or_default()))
    }

    fn certificate_location(&self, exchange: &ExchangeId) -> ReadResult<Option<QuorumCertificateLocation>> {
        let highest_location = |disk: &mut Disk| {
            let all = disk.certificate_locations.range((*exchange, VotingRound::FIRST)..);
            all.take_while(|((id, _), _)| id == exchange).last().map(|(_, location)| *location)
        };
        Ok(self.disk(highest_location).filter(|_| !self.is_disabled(DisabledSafetyRule::Certificates)))
    }

    fn received_bundle(&self, exchange: &ExchangeId) -> ReadResult<Option<QuorumCertificate>> {
        Ok(self.disk(|disk| {
            let bundles = disk.bundles.get(exchange).into_iter().flatten().map(|(_, it)| it.certificate());
            bundles.chain(disk.direct_certificates.get(exchange)).max_by_key(|it| it.leaf().round).cloned()
        }))
    }

    fn saved_block(&self, sequence: u64, entry: &Digest) -> ReadResult<Option<AppliedEntryRecord>> {
        Ok(self.disk(|disk| disk.blocks.get(&(sequence, *entry)).cloned()))
    }

    fn receipt(&self, exchange: &ExchangeId) -> ReadResult<Option<ReceiptArrivalRecord>> {
        let receipt = self.disk(|disk| disk.receipts.get(exchange).cloned());
        Ok(receipt.filter(|_| !self.is_disabled(DisabledSafetyRule::Receipts)))
    }

    fn saved_evidence(&self, exchange: &ExchangeId) -> ReadResult<Vec<ClientCommand>> {
        // A member has saved the evidence of the branch that it truncated.
        let local = self.0.borrow();
        let (logs, truncated) = (local.logs.branches(), &local.disk.truncated_entries);
        let rounds = logs.iter().enumerate().flat_map(|(index, branch)| {
            let rounds = branch.rounds.get(exchange).into_iter().flatten();
            rounds.filter(move |record| truncated.contains(&(index, record.sequence)))
        });

        let inherited = local.disk.epoch.evidence.get(exchange).into_iter().flatten().cloned();
        Ok(inherited.chain(rounds.map(DecidedMailRecord::command)).collect())
    }

    fn checkpoint(&self) -> u64 {
        self.disk(|disk| disk.checkpoint)
    }

    fn unsuccessful_truncations(&self) -> ReadResult<u64> {
        Ok(0)
    }

    fn counters_at_truncation(&self) -> ReadResult<BTreeMap<KeyId, u64>> {
        Ok(BTreeMap::new())
    }

    fn is_revoked_in_ledger(
        &self,
        verdict: Verdict,
        nro: &Signed<Nro>,
        evidence: Option<&[u8]>,
    ) -> Result<bool, Self::Error> {
        let logged = RevocationsInForce::default();
        logged.set(self.logged_revocations(), true);
        Ok(logged.find_revoked(verdict, nro.bytes(), evidence).is_some())
    }

    fn edition(&self) -> u64 {
        self.0.borrow().edition
    }

    fn last_applied(&self) -> u64 {
        self.0.borrow().applied
    }

    fn last_snapshot_sequence(&self) -> u64 {
        self.0.borrow().snapshot_end
    }

    fn block(&self, sequence: u64) -> ReadResult<Option<AppliedEntryRecord>> {
        let index = sequence.checked_sub(1).map(|index| index as usize);
        Ok(self.read_branch(|branch, applied| {
            let block = branch.ledger.blocks.get(index?)?;
            (block.sequence <= applied).then(|| block.clone())
        }))
    }

    fn standing(&self, exchange: &ExchangeId) -> ReadResult<Option<RecordedMailOutcome>> {
        Ok(self.rounds(exchange)?.last().map(RecordedMailOutcome::from))
    }

    fn rounds(&self, exchange: &ExchangeId) -> ReadResult<Vec<DecidedMailRecord>> {
        Ok(self.read_branch(|branch, applied| {
            let rounds = branch.rounds.get(exchange).into_iter().flatten();
            rounds.take_while(|record| record.sequence <= applied).cloned().collect()
        }))
    }

    fn token(&self, exchange: &ExchangeId, verdict: Verdict) -> ReadResult<Option<[u8; Token::SIZE]>> {
        Ok(self.disk(|disk| disk.tokens.get(&(*exchange, verdict)).copied()))
    }

    fn first_seen(&self, index: u64) -> Option<Timestamp> {
        let local = self.0.borrow();
        if local.disabled_rule == Some(DisabledSafetyRule::ArrivalTimes) {
            return Some(local.logs.branches()[local.branch].ledger.blocks[index as usize - 1].time);
        }
        local.disk.arrival_times.get(&(local.branch, index)).copied()
    }

    fn entry(&self, index: u64) -> Option<Entry> {
        self.read_branch(|branch, _| branch.entries.get(index.checked_sub(1)? as usize).cloned())
    }

    fn last_conflicting_sequence(&self) -> u64 {
        0
    }

    fn is_awaited(&self, _: &ExchangeId) -> bool {
        false
    }
}
