//! The witness's interface: reads, and the only way to get a signature share ([`SigningHandle::share`],
//! [`SigningHandle::share_for`]).

use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::misconduct::{Equivocation, VerdictVote};
use fairpost_proto::threshold_signing::{Message, SignatureShare};
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};
use fairpost_witness::epoch::next_view::SignedNextConfig;
use fairpost_witness::keys::{GuardedShare, IdentityKey, Permit};
use fairpost_witness::ledger::{
    AppliedEntryRecord, DecidedMailRecord, MailOutcomeLookup as _, RecordedMailOutcome,
};
use fairpost_witness::messages::ReceivedVote;
use fairpost_witness::messages::quorum_certificate::{OWN_CERTIFICATE_TIMEOUT, QuorumCertificateBundle};
use fairpost_witness::signing::engine::{
    ContestedSortKey, MemberIdentity, SignedMessageRebuilder, SigningEngine, Storage as _,
};
use fairpost_witness::signing::persistent_state::{ReceiptArrivalRecord, SigningState};
use fairpost_witness::signing::safety_rules::{self, MerkleTreeHead};
use fairpost_witness::signing::vote_tally::Tally;
use tokio::sync::{MutexGuard, oneshot, watch};
use tokio::time::timeout;
use tracing::debug;

use super::actor::{NewVotingRoundRequest, SharedEngine};
use super::direct_steps::StepState;
use super::disk_storage::{DiskStorage, Error};
use super::misbehavior;
use super::own_shares::OwnShares;
use super::refusals::RefusalRecord;
use super::store::{MailIndex, Store};
use crate::keys::{self, Passphrase};
use crate::store::{IdPage, Ledger, VerifiedThresholdSignature, damage};

#[derive(Debug, thiserror::Error)]
pub(crate) enum UnlockError {
    #[error(transparent)]
    Share(#[from] keys::Error),
    #[error("the key share is unlocked, but this server still cannot sign: {0}")]
    Closed(String),
}

/// This server's state for an exchange, outside the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LocalMailState {
    /// When it first saw a receipt, if it recorded that.
    pub receipt: Option<Timestamp>,
    /// The highest round for which it has made a statement.
    pub promised: Option<VotingRound>,
}

#[derive(Clone)]
pub(crate) struct SigningHandle(pub(super) Arc<SharedEngine>);

impl SigningHandle {
    pub(super) const fn new(shared: Arc<SharedEngine>) -> Self {
        Self(shared)
    }

    pub(crate) fn may_sign(&self) -> bool {
        self.0.engine(|engine| engine.may_sign())
    }

    /// Unlocks the key share, with its passphrase if it is encrypted. Takes about a second.
    pub(crate) fn open_share(&self, passphrase: Option<&Passphrase>) -> Result<(), UnlockError> {
        match self.signing_state() {
            SigningState::Locked => {}
            SigningState::Enabled | SigningState::CheckingRollback { .. } => return Ok(()),
            // A passphrase does not help against any other reason for not signing.
            state => return Err(UnlockError::Closed(state.problem().unwrap_or_default())),
        }
        self.0.key_share.unlock(passphrase)?;
        self.follow_damage();
        self.damage_explanation().map_or(Ok(()), |damage| Err(UnlockError::Closed(damage)))
    }

    /// Locks the key share, removing it from memory until it is unlocked again.
    pub(crate) fn close_share(&self) -> Result<(), UnlockError> {
        let result = self.0.engine(|engine| engine.lock().map(|()| self.0.key_share.lock()));
        result.map_err(|error| UnlockError::Closed(error.0))
    }

    /// Suspends signing while the witness database is damaged, and otherwise resumes it with the rollback check.
    pub(crate) fn follow_damage(&self) {
        self.0.engine(|engine| match (*engine.state() == SigningState::Locked, self.damage_explanation()) {
            (false, Some(_)) => drop(engine.lock()),
            (true, None) if !self.is_share_locked() => {
                engine.on_share_unlocked();
                self.0.share_unlocked.notify_one();
            }
            _ => {}
        });
    }

    /// Explains the damage to the witness database and its remedy; `None` if it is intact.
    fn damage_explanation(&self) -> Option<String> {
        let reason = damage::reason(&self.stored_votes().0.original_path())?;
        let quorum = self.member().view.quorum();
        let can_refresh = quorum.n() > quorum.q();
        let remedy = if can_refresh { "with a new key share" } else { "after a disaster recovery" };
        Some(format!(
            "it signs again when its witness database reads whole, or {remedy} \
             (docs/operating/runbooks-storage.md#data-is-damaged): {reason}"
        ))
    }

    /// Destroys the key share permanently. The server still votes on the exchanges that it has claimed, and serves the
    /// tokens that it has.
    pub(crate) fn erase_share(&self) -> Result<(), keys::Error> {
        let result = self.0.key_share.erase();
        // Leave the locked state, since an erased share needs no passphrase. Other reasons for not signing remain.
        let _ = self.open_share(None);
        result
    }

    /// Encrypts the key share to this epoch's operators. `None` if it is locked or missing.
    pub(crate) fn escrow_share(
        &self,
        identity: &IdentityKey,
    ) -> Option<Result<keys::EncryptedKeyShareBackup, keys::key_share_backup::Error>> {
        let share = self.0.key_share.share()?;
        Some(keys::EncryptedKeyShareBackup::for_operators(&self.0.stored_state.member.view, identity, &share))
    }

    pub(crate) fn is_share_erased(&self) -> bool {
        self.0.key_share.is_erased()
    }

    /// Whether signing is known to be disabled until a restart or until the key share is unlocked.
    pub(crate) fn is_closed(&self) -> bool {
        !matches!(self.signing_state(), SigningState::Enabled | SigningState::CheckingRollback { .. })
    }

    /// Whether this server is known to have forgotten what it signed.
    pub(crate) fn is_rolled_back(&self) -> bool {
        matches!(self.signing_state(), SigningState::RolledBack { .. })
    }

    /// Whether the witness database to which the key share is bound is missing.
    pub(crate) fn has_lost_store(&self) -> bool {
        matches!(self.signing_state(), SigningState::StoreLost { .. })
    }

    /// Whether this server may have signed more in this epoch than it remembers.
    pub(crate) fn may_have_lost_state(&self) -> bool {
        self.engine(SigningEngine::may_have_lost_state)
    }

    pub(crate) fn is_share_locked(&self) -> bool {
        self.0.key_share.held() == keys::KeyShareAvailability::Locked
    }

    /// Why this server cannot sign; `None` if it can.
    pub(crate) fn cannot_sign_reason(&self) -> Option<String> {
        self.signing_state().problem().map(|problem| self.damage_explanation().unwrap_or(problem))
    }

    pub(crate) fn member(&self) -> &MemberIdentity {
        &self.0.stored_state.member
    }

    pub(crate) fn ledger(&self) -> &Ledger {
        &self.0.storage().ledger
    }

    pub(crate) fn store(&self) -> &Store {
        self.0.store()
    }

    pub(crate) fn direct_steps(&self) -> &StepState {
        &self.0.direct_steps
    }

    pub(super) fn signing_state(&self) -> SigningState {
        self.0.engine(|engine| engine.state().clone())
    }
}

/// Shares and statements.
impl SigningHandle {
    /// This server's signature share for a decided exchange, subject to the safety rules.
    pub(crate) fn share(&self, outcome: &RecordedMailOutcome) -> Result<(Verdict, SignatureShare), Error> {
        self.sign(self.0.engine(|engine| engine.permit_share_for_log_round(outcome))?)
    }

    /// This server's signature share for an exchange, subject to the safety rules. Uses the local log's certificate, or
    /// a bundle's if that is for a later round or the local log has none.
    pub(crate) fn share_for(&self, exchange: &ExchangeId) -> Result<(Verdict, SignatureShare), Error> {
        self.sign(self.0.engine(|engine| engine.release_share(exchange))?)
    }

    /// Signs with the key share. That is slow, so it runs outside the engine's lock.
    pub(crate) fn sign(
        &self,
        (verdict, permit): (Verdict, Permit<Message>),
    ) -> Result<(Verdict, SignatureShare), Error> {
        Ok((verdict, self.0.own_shares.sign(&*self.key_share()?, permit)))
    }

    pub(crate) fn own_shares(&self) -> Arc<OwnShares> {
        Arc::clone(&self.0.own_shares)
    }

    fn key_share(&self) -> Result<Arc<GuardedShare>, Error> {
        self.0.key_share.share().ok_or_else(|| Error::Closed("this server has no key share".into()))
    }

    /// This server's signature share for the next view.
    pub(crate) fn sign_view(&self, next_view: &Permit<SignedNextConfig>) -> Result<SignatureShare, Error> {
        let permit = self.0.engine(|engine| engine.release_view_share(next_view))?;
        Ok(self.key_share()?.sign(permit))
    }

    /// Runs `query` on the engine, under its lock.
    pub(crate) fn engine<T>(&self, query: impl FnOnce(&SigningEngine<DiskStorage>) -> T) -> T {
        self.0.engine(|engine| query(engine))
    }

    /// The witness's queries that read only stored state, and so need no lock on the engine.
    pub(crate) fn stored_state(&self) -> &SignedMessageRebuilder<DiskStorage> {
        &self.0.stored_state
    }

    /// Makes these revocations of the ledger durable, which must precede their confirmation.
    pub(crate) async fn keep_revocations(&self, revocations: Vec<(Digest, Vec<u8>)>) -> Result<(), Error> {
        Ok(self.0.storage().store.keep_revocations(self.ledger(), revocations).await?)
    }

    /// While the returned guard is held, all of this server's votes are on disk, and it casts no new ones.
    pub(crate) async fn pause_voting(&self) -> MutexGuard<'_, ()> {
        self.0.voting_lock.lock().await
    }

    /// One page of the exchange IDs in a set of the witness database's records, starting at `from`.
    pub(crate) fn exchange_ids(&self, index: MailIndex, from: &ExchangeId) -> Result<IdPage, Error> {
        Ok(self.0.store().exchange_ids(index, from)?)
    }

    /// The mails that this server has signed or seen something about, and that its ledger lacks.
    pub(crate) async fn unlogged_mails(&self, ledger: &Ledger) -> Result<Vec<ExchangeId>, Error> {
        Ok(self.0.store().unlogged_mails(ledger).await?)
    }

    /// Keeps [`Self::unlogged_mails`] fast. It never returns.
    pub(crate) async fn keep_unlogged_mails_pruned(&self, ledger: &Ledger) {
        self.0.store().keep_unlogged_mails_pruned(ledger).await;
    }

    /// The highest round in which this server has voted on an exchange, in this epoch.
    #[cfg(test)]
    pub(crate) fn voted_round(&self, exchange: &ExchangeId) -> Result<Option<VotingRound>, Error> {
        Ok(self.0.store().voted_round(exchange)?)
    }

    /// This server's highest quorum certificate, first receipt time and evidence for an exchange.
    #[cfg(test)]
    pub(crate) fn undecided_state(
        &self,
        exchange: &ExchangeId,
    ) -> Result<fairpost_witness::signing::persistent_state::UndecidedMailState, Error> {
        let rounds = self.0.storage().rounds(exchange)?;
        self.0.engine(|engine| engine.undecided_state(exchange, &rounds))
    }

    /// Whether an earlier epoch has certified a verdict for this exchange, and passed it on without a token.
    pub(crate) fn has_inherited_certificate(&self, exchange: &ExchangeId) -> Result<bool, Error> {
        self.0.stored_state.has_inherited_certificate(exchange)
    }

    /// Whether this exchange in the ledger is known to belong permanently to an earlier epoch.
    pub(super) fn is_of_earlier_epoch(&self, exchange: &ExchangeId) -> Result<bool, Error> {
        self.0.stored_state.is_of_earlier_epoch(exchange)
    }

    /// This server's statement for a round of an exchange, subject to the safety rules.
    pub(crate) async fn statement(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Signed<RoundChangeStatement>, Error> {
        self.0.storage().query_previous_epoch(exchange).await;
        let (reply_to, response) = oneshot::channel();
        let request = NewVotingRoundRequest { exchange: *exchange, round, reply_to };
        let busy_error = || {
            Error::Closed(
                "cannot sign a request for a new voting round: too many are queued, or the server is \
                 shutting down"
                    .into(),
            )
        };
        self.0.statement_requests.try_send(request).map_err(|_| busy_error())?;
        response.await.unwrap_or_else(|_| Err(busy_error()))
    }

    /// This server's recent refusals to sign, newest first.
    pub(crate) fn refusals(&self) -> Vec<RefusalRecord> {
        self.0.refusals.newest()
    }
}

/// Messages from other members.
impl SigningHandle {
    /// Queues the votes and acknowledgements that a member pushes, waiting while its queue is full.
    pub(crate) async fn ingest(
        &self,
        from: u16,
        votes: Vec<ReceivedVote>,
        acknowledgements: Vec<Signed<QuorumCertificateAck>>,
    ) {
        for vote in votes {
            self.0.vote_inbox.send(from, vote).await;
        }
        for acknowledgement in acknowledgements {
            self.0.ack_inbox.send(from, acknowledgement).await;
        }
    }

    /// Queues votes from member `from`. They are verified before they count, and dropped if the queue is full.
    pub(crate) fn receive(&self, from: u16, votes: Vec<ReceivedVote>) {
        for vote in votes {
            if !self.0.vote_inbox.try_send(from, vote) {
                debug!(from, "too many votes from this member are queued: dropping one, to be fetched later");
            }
        }
    }

    /// Queues acknowledgements from member `from`. They are verified before they count, and dropped if the queue is
    /// full.
    pub(crate) fn receive_acknowledgements(
        &self,
        from: u16,
        acknowledgements: Vec<Signed<QuorumCertificateAck>>,
    ) {
        for acknowledgement in acknowledgements {
            if !self.0.ack_inbox.try_send(from, acknowledgement) {
                debug!(
                    from,
                    "too many acknowledgements from this member are queued: dropping one, to be fetched later"
                );
            }
        }
    }

    /// Durably stores a certificate bundle, unless the certificate is already here or the local log produces it in
    /// time.
    pub(crate) async fn store_bundle(&self, bundle: QuorumCertificateBundle) -> Result<(), Error> {
        let (exchange, round) = (bundle.leaf().exchange, bundle.leaf().round);
        let stored_round = self.0.store().received_bundle(&exchange)?.map(|stored| stored.leaf().round);
        // A direct round stores a certificate before its acknowledgements.
        if stored_round > Some(round)
            || stored_round == Some(round)
                && (round == VotingRound::FIRST
                    || !self.0.store().acknowledgements(&exchange, round)?.is_empty())
        {
            return Ok(());
        }
        // Wait briefly for the local log to produce the certificate, to avoid storing it twice.
        if let Ok(Ok(local_outcome)) = timeout(OWN_CERTIFICATE_TIMEOUT, self.certified(&exchange)).await
            && local_outcome.round >= round
        {
            return Ok(());
        }
        let (reply_to, stored_signal) = oneshot::channel();
        let shutdown_error = || Error::Closed("the server is shutting down".into());
        self.0.bundle_requests.send((bundle, reply_to)).await.map_err(|_| shutdown_error())?;
        stored_signal.await.map_err(|_| shutdown_error())
    }

    /// Durably stores a receipt, the NRO that it answers, and when it was seen. An earlier receipt stays, unless it
    /// relies on a revoked certificate.
    pub(crate) async fn saw_receipt(
        &self,
        exchange: &ExchangeId,
        seen_at: Timestamp,
        nro: Vec<u8>,
        nrr: Vec<u8>,
    ) -> Result<(), Error> {
        let (store, receipt) =
            (self.0.store(), ReceiptArrivalRecord { seen_at, nro_and_nrr: Some((nro, nrr)) });
        if let Some((nro, nrr)) =
            store.receipt(exchange)?.and_then(|stored_receipt| stored_receipt.nro_and_nrr)
        {
            let stored_command = ClientCommand { verdict: Verdict::Released, nro, evidence: Some(nrr) };
            if self.0.stored_state.relies_on_revoked(&stored_command)? {
                return Ok(store.replace_receipt(exchange, &receipt).await?);
            }
        }
        Ok(store.put_receipt(exchange, &receipt).await?)
    }

    /// Records a statement for rollback detection, if it is its author's latest signed message.
    pub(crate) fn note(&self, statement: &Signed<RoundChangeStatement>) -> Result<(), Error> {
        self.0.engine(|engine| engine.record_statement(statement))
    }

    /// Checks whether a voter in this certificate also voted here for a different leaf of the same round.
    pub(crate) fn compare(&self, certificate: &QuorumCertificate) -> Result<(), Error> {
        let certified_leaf = certificate.leaf();
        let rounds = self.0.storage().rounds(&certified_leaf.exchange)?;
        let Some(local_record) =
            rounds.iter().find(|local_record| local_record.leaf.round == certified_leaf.round)
        else {
            return Ok(());
        };
        if local_record.leaf == *certified_leaf || certificate.check(&self.member().view).is_err() {
            return Ok(());
        }
        let local_votes = self.0.engine(|engine| engine.verdict_votes(&local_record.into()))?;
        for (vote, proof) in certificate.proved_votes() {
            let conflicting_vote =
                VerdictVote { leaf: *certified_leaf, vote: vote.clone(), proof: proof.clone() };
            if let Some(local_vote) =
                local_votes.iter().find(|local_vote| local_vote.vote.signer() == vote.signer())
            {
                self.0.blame.convict(Equivocation::Leaves(Box::new([local_vote.clone(), conflicting_vote])));
            }
        }
        Ok(())
    }

    pub(crate) fn blame(&self) -> &misbehavior::MisbehaviorReporter {
        &self.0.blame
    }
}

/// Waiting for certificates, and finding contested exchanges.
impl SigningHandle {
    /// Waits until an exchange's certificate is stored here, and in a later round a quorum's acknowledgements. Returns
    /// the recorded outcome. Has no timeout: the caller sets the deadline.
    pub(crate) async fn certified(&self, id: &ExchangeId) -> Result<RecordedMailOutcome, Error> {
        let waiter = self.0.storage().certificate_waiters.register(*id);
        loop {
            let mut notified = std::pin::pin!(waiter.notified());
            notified.as_mut().enable();
            if let Some(outcome) = self.0.storage().standing(id)?
                && self.0.engine(|engine| engine.is_releasable(&outcome))?
            {
                return Ok(outcome);
            }
            notified.await;
        }
    }

    pub(crate) fn is_certified(&self, id: &ExchangeId) -> Result<bool, Error> {
        let Some(outcome) = self.0.storage().standing(id)? else { return Ok(false) };
        self.0.engine(|engine| engine.is_releasable(&outcome))
    }

    /// Watches the last entry whose leaves are all certified here.
    pub(crate) fn watch_certified(&self) -> watch::Receiver<u64> {
        self.0.certified_sequence.subscribe()
    }

    /// How many leaves in memory lack the quorum certificate or acknowledgements that a signature share requires.
    pub(crate) fn uncertified_leaf_count(&self) -> usize {
        self.0.engine(|engine| engine.uncertified_leaf_count())
    }

    /// The age of the oldest leaf that [`Self::uncertified_leaf_count`] counts.
    pub(crate) fn oldest_uncertified_age(&self) -> Option<Duration> {
        self.0.engine(|engine| engine.oldest_uncertified_age())
    }

    /// Whether any exchange lacks votes or acknowledgements, or may be awaiting a promised round.
    pub(crate) fn is_any_contested(&self) -> bool {
        self.0.engine(|engine| engine.is_any_contested())
    }

    /// The newest exchanges that may need another round: they have lacked a quorum, or awaited a promised round, for
    /// `min_age`, and their last round has timed out. Includes only those that sort before `cursor`, and pass `filter`.
    pub(crate) fn contested(
        &self,
        min_age: Duration,
        round_timeout: impl Fn(VotingRound) -> Duration,
        cursor: Option<ContestedSortKey>,
        max_count: usize,
        filter: impl Fn(&ExchangeId) -> bool,
    ) -> Vec<ContestedSortKey> {
        self.0.engine(|engine| engine.contested(min_age, round_timeout, cursor, max_count, filter))
    }

    pub(crate) fn round_timed_out(
        &self,
        exchange: &ExchangeId,
        round_timeout: impl Fn(VotingRound) -> Duration,
    ) -> bool {
        self.0.engine(|engine| engine.round_timed_out(exchange, round_timeout))
    }

    /// The number of exchanges whose certificates are being waited for.
    #[cfg(test)]
    pub(crate) fn awaited_exchange_count(&self) -> usize {
        self.0.storage().certificate_waiters.len()
    }
}

/// Reads of stored state.
impl SigningHandle {
    pub(crate) fn now(&self) -> Timestamp {
        (self.0.clock)()
    }

    /// A member's highest-numbered signed message that this server has seen.
    pub(crate) fn newest(&self, member: u16) -> Option<Vec<u8>> {
        let member = self.0.stored_state.member.view.members().get(usize::from(member))?;
        self.0.store().newest(&member.key_id())
    }

    /// Whether the log has grown since the last checkpoint, and this server may sign it in its current state.
    pub(crate) fn lacks_votes(&self) -> Result<bool, Error> {
        let (storage, ledger) = (self.0.storage(), &self.0.storage().ledger);
        let (log, checkpoint_block) = (ledger.state().log, ledger.block(self.checkpoint())?);
        let has_grown = log.size() > checkpoint_block.map_or(0, |block| block.log_size);
        let tree_head = MerkleTreeHead { size: log.size(), root: log.root() };
        Ok(has_grown && safety_rules::may_sign_log(storage.longest_signed_log()?, tree_head).is_ok())
    }

    /// Whether this server has seen evidence of a fork since its last checkpoint. Honest leaders never cause any.
    pub(crate) fn has_sign_of_fork(&self) -> Result<bool, Error> {
        self.0.engine(|engine| engine.has_sign_of_fork())
    }

    pub(crate) fn checkpoint(&self) -> u64 {
        self.0.engine(|engine| engine.checkpoint())
    }

    /// The last entry that this server no longer needs in the Raft log: it has voted on it, if it signs at all, and
    /// will not truncate past it.
    pub(crate) fn done_with(&self) -> Result<u64, Error> {
        let checkpoint = self.checkpoint();
        Ok(if self.is_closed() { checkpoint } else { self.voted()?.min(checkpoint) })
    }

    /// The sequence of the last entry for which this server has stored a ballot; 0 before the first.
    pub(crate) fn voted(&self) -> Result<u64, Error> {
        self.0.storage().last_voted_sequence()
    }

    /// See [`Store::find_truncated_entries`].
    pub(crate) fn truncated_until(&self) -> u64 {
        self.0.store().truncated_until()
    }

    /// The size of the longest evidence log that this server has signed.
    pub(crate) fn signed_log_size(&self) -> Result<u64, Error> {
        Ok(self.0.store().longest_signed_log()?.map_or(0, |log| log.size))
    }

    /// The verdict of an exchange's last round in the log, and its token, if that is here. A token for a different
    /// verdict, from a truncated fork, is ignored because it decides nothing that others could see here.
    pub(crate) fn token(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<(Verdict, VerifiedThresholdSignature)>, Error> {
        let ledger = &self.0.storage().ledger;
        let Some(outcome) = ledger.standing(exchange)? else { return Ok(None) };
        Ok(ledger.token(exchange, outcome.verdict)?.map(|token| (outcome.verdict, token)))
    }

    pub(crate) fn evidence(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, Error> {
        self.0.stored_state.evidence(exchange)
    }

    /// Whether an entry's votes and acknowledgements are in memory. Otherwise they must be read from disk, and this
    /// server's vote signed again.
    pub(crate) fn is_tally_loaded(&self, sequence: u64) -> bool {
        self.0.engine(|engine| engine.is_tally_loaded(sequence))
    }

    /// The acknowledgements of an entry's leaves, from memory or else from disk.
    pub(crate) fn acknowledgements(&self, sequence: u64) -> Result<Vec<Signed<QuorumCertificateAck>>, Error> {
        if let Some(cached_acknowledgements) =
            self.0.engine(|engine| engine.loaded_acknowledgements(sequence))
        {
            return Ok(cached_acknowledgements);
        }
        let Some(block) = self.0.storage().block(sequence)? else { return Ok(Vec::new()) };
        let tally = self.0.stored_state.tally(block, self.may_sign())?;
        Ok(tally.all_acknowledgements().cloned().collect())
    }

    /// The votes on an entry, from memory or else from disk. This server's own is signed again if necessary.
    pub(crate) fn votes(&self, sequence: u64) -> Result<Vec<ReceivedVote>, Error> {
        if let Some(cached_votes) = self.0.engine(|engine| engine.loaded_votes(sequence)) {
            return Ok(cached_votes);
        }
        let stored_state = &self.0.stored_state;
        let Some(block) = self.0.storage().block(sequence)? else { return Ok(Vec::new()) };
        let stored_votes = [self.0.storage().votes(&block)?, self.0.storage().checkpoint_votes(&block)?];
        let mut votes: Vec<ReceivedVote> = stored_votes.iter().flatten().map(ReceivedVote::from).collect();
        if self.may_sign()
            && let Some(own_vote) = stored_state.own_vote(&block)?
            && !votes.iter().any(|vote| vote.vote.bytes() == own_vote.vote.bytes())
        {
            votes.push(ReceivedVote::from(&own_vote));
        }
        Ok(votes)
    }

    /// The tally of the votes on an entry, from memory or else from disk.
    pub(crate) fn tally(&self, block: &AppliedEntryRecord) -> Result<Tally, Error> {
        match self.0.engine(|engine| engine.loaded_tally(block)) {
            Some(tally) => Ok(tally),
            None => self.0.stored_state.tally(block.clone(), self.may_sign()),
        }
    }

    /// The stored quorum certificate of a decided exchange, if any: that of its last round, or of an earlier round with
    /// the same verdict and evidence.
    pub(crate) fn certificate(
        &self,
        exchange: &DecidedMailRecord,
    ) -> Result<Option<QuorumCertificate>, Error> {
        let cached_certificate = self.engine(|engine| engine.loaded_certificate(&exchange.into())).flatten();
        cached_certificate.map_or_else(
            || self.0.stored_state.proving_certificate(exchange),
            |certificate| Ok(Some(certificate)),
        )
    }

    /// Builds the bundle for a member that lacks the certificate of this locally certified outcome. Returns `None` if
    /// the evidence has been deleted.
    pub(crate) fn certificate_bundle(
        &self,
        outcome: &RecordedMailOutcome,
    ) -> Result<Option<QuorumCertificateBundle>, Error> {
        let record = self.0.storage().ledger.with_evidence(outcome)?;
        if record.dropped.is_some() {
            return Ok(None);
        }
        let Some(certificate) = self.certificate(&record)? else { return Ok(None) };
        let Leaf { exchange: id, round, .. } = *certificate.leaf();
        let acknowledgements = self.0.store().acknowledgements(&id, round)?;
        let DecidedMailRecord { nro, evidence, .. } = record;
        let bundle =
            QuorumCertificateBundle::new(&self.member().view, certificate, nro, evidence, acknowledgements);
        Ok(bundle.inspect_err(|error| debug!(%id, %error, "cannot pass on a quorum certificate")).ok())
    }

    /// The verdict on an exchange whose token is here, with its certificate if that is here too.
    pub(crate) fn verdict_record(&self, id: &ExchangeId) -> Result<Option<VerdictRecord>, Error> {
        self.0.stored_state.verdict_record(id)
    }

    pub(crate) fn stored_votes(&self) -> crate::store::StoredVotes {
        self.0.store().stored_votes()
    }

    /// All exchanges for which a quorum certificate bundle is stored.
    pub(crate) fn bundled_exchanges(&self) -> Result<Vec<ExchangeId>, Error> {
        Ok(self.0.store().bundled_exchanges()?)
    }

    pub(crate) fn has_bundle(&self, exchange: &ExchangeId) -> Result<bool, Error> {
        Ok(self.0.store().received_bundle(exchange)?.is_some())
    }

    /// Whether a bundle's quorum certificate proves the exchange, so that its leaves in the ledger need none.
    pub(crate) fn is_settled_by_bundle(&self, exchange: &ExchangeId) -> Result<bool, Error> {
        Ok(self.member().view.quorum().has_direct_rounds()
            && self.has_bundle(exchange)?
            && self.0.stored_state.settled_record(exchange)?.is_some())
    }

    /// This server's state for an exchange, outside the ledger.
    pub(crate) fn inspect(&self, exchange: &ExchangeId) -> Result<LocalMailState, Error> {
        let receipt = self.0.store().receipt(exchange)?.map(|receipt| receipt.seen_at);
        let promised = self.0.store().prior_signatures(exchange, VotingRound::FIRST)?.promised;
        Ok(LocalMailState { receipt, promised })
    }

    /// The indexes of the leaves in `block` that have no stored certificate.
    pub(crate) fn uncertified_in(&self, block: &AppliedEntryRecord) -> Result<Vec<usize>, Error> {
        let tally = self.tally(block)?;
        Ok((0..block.leaves.len()).filter(|leaf_index| tally.certified_leaf(*leaf_index).is_none()).collect())
    }

    /// Whether this server can justify an exchange's verdict: it has a certificate, or needs none because the evidence
    /// has been deleted.
    pub(crate) fn can_show(&self, outcome: &RecordedMailOutcome) -> Result<bool, Error> {
        let record = self.0.storage().ledger.with_evidence(outcome)?;
        Ok(record.dropped.is_some() || self.certificate(&record)?.is_some())
    }
}
