//! The witness's interface: reads, and the only way to get a signature share ([`SigningHandle::share`],
//! [`SigningHandle::share_for`]).

use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed as Cose;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, Span, Timestamp, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::misconduct::{Equivocation, VerdictVote};
use fairpost_proto::threshold_signing::{Message, SignatureShare};
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};
use fairpost_witness::epoch::next_view::SignedNextConfig;
use fairpost_witness::keys::{GuardedShare, IdentityKey, Permit};
use fairpost_witness::signing::engine::{SignedMessageRebuilder, SigningEngine};
use tokio::sync::{MutexGuard, oneshot, watch};
use tokio::time::timeout;
use tracing::debug;

use super::actor::{NewVotingRoundRequest, SharedEngine};
use super::disk_storage::{DiskStorage, Error};
use super::engine::{DisputedMailSortKey, MemberIdentity, Storage as _};
use super::misbehavior;
use super::own_shares::OwnShares;
use super::persistent_state::{ReceiptArrivalRecord, SigningState, UndecidedMailState};
use super::quorum_certificate::{OWN, QuorumCertificateBundle};
use super::refusals::RefusalRecord;
use super::safety_rules::{self, MerkleTreeHead};
use super::store::MailIndex;
use super::vote_tally::{ReceivedVote, Tally};
use crate::keys::{self, Passphrase};
use crate::ledger::{AppliedEntryRecord, DecidedMailRecord, MailOutcomeLookup as _, RecordedMailOutcome};
use crate::store::{IdPage, Ledger, VerifiedThresholdSignature, damage};

#[derive(Debug, thiserror::Error)]
pub enum UnlockError {
    #[error(transparent)]
    Share(#[from] keys::Error),
    #[error("the key share is unlocked, but this server still cannot sign: {0}")]
    Closed(String),
}

/// This server's state for an exchange, outside the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalMailState {
    /// When it first saw a receipt, if it recorded that.
    pub receipt: Option<Timestamp>,
    /// The highest round for which it has made a statement.
    pub promised: Option<VotingRound>,
}

#[derive(Clone)]
pub struct SigningHandle(pub(super) Arc<SharedEngine>);

impl SigningHandle {
    pub(super) const fn new(shared: Arc<SharedEngine>) -> Self {
        Self(shared)
    }

    pub fn may_sign(&self) -> bool {
        self.0.engine(|engine| engine.may_sign())
    }

    /// Unlocks the key share, with its passphrase if it is encrypted. Takes about a second.
    pub fn open_share(&self, passphrase: Option<&Passphrase>) -> Result<(), UnlockError> {
        match self.signing_state() {
            SigningState::Locked => {}
            SigningState::Open | SigningState::Waits { .. } => return Ok(()),
            // What it is closed for otherwise, no passphrase opens.
            closed => return Err(UnlockError::Closed(closed.problem().unwrap_or_default())),
        }
        self.0.share.unlock(passphrase)?;
        self.follow_damage();
        self.damage().map_or(Ok(()), |damage| Err(UnlockError::Closed(damage)))
    }

    /// Locks the key share, removing it from memory until it is unlocked again.
    pub fn close_share(&self) -> Result<(), UnlockError> {
        let locked = self.0.engine(|engine| engine.lock().map(|()| self.0.share.lock()));
        locked.map_err(|closed| UnlockError::Closed(closed.0))
    }

    /// Suspends signing while the witness database is damaged, and otherwise resumes it with the rollback check.
    pub fn follow_damage(&self) {
        self.0.engine(|engine| match (*engine.state() == SigningState::Locked, self.damage()) {
            (false, Some(_)) => drop(engine.lock()),
            (true, None) if !self.is_share_locked() => {
                engine.unlocked();
                self.0.opened.notify_one();
            }
            _ => {}
        });
    }

    fn damage(&self) -> Option<String> {
        let reason = damage::reason(&self.stored_votes().0.original_path())?;
        let quorum = self.member().view.quorum();
        let can_refresh = quorum.n() > quorum.q();
        let otherwise = if can_refresh { "with a new key share" } else { "after a disaster recovery" };
        Some(format!(
            "it signs again when its witness database reads whole, or {otherwise} \
             (docs/operating/runbooks-storage.md#data-is-damaged): {reason}"
        ))
    }

    /// Destroys the key share permanently. The server still votes on the exchanges that it has claimed, and serves the
    /// tokens that it has.
    pub fn erase_share(&self) -> Result<(), keys::Error> {
        let erased = self.0.share.erase();
        // No passphrase is owed for what is gone, and other reasons stay.
        let _ = self.open_share(None);
        erased
    }

    /// Encrypts the key share to this epoch's operators. `None` if it is locked or missing.
    pub fn escrow_share(
        &self,
        identity: &IdentityKey,
    ) -> Option<Result<keys::EncryptedKeyShareBackup, keys::key_share_backup::Error>> {
        let share = self.0.share.share()?;
        Some(keys::EncryptedKeyShareBackup::for_operators(&self.0.past.member.view, identity, &share))
    }

    pub fn is_share_erased(&self) -> bool {
        self.0.share.is_erased()
    }

    /// Whether signing is known to be disabled until a restart or until the key share is unlocked.
    pub fn is_closed(&self) -> bool {
        !matches!(self.signing_state(), SigningState::Open | SigningState::Waits { .. })
    }

    /// Whether this server is known to have forgotten what it signed.
    pub fn is_rolled_back(&self) -> bool {
        matches!(self.signing_state(), SigningState::RolledBack { .. })
    }

    pub fn has_lost_store(&self) -> bool {
        matches!(self.signing_state(), SigningState::Lost { .. })
    }

    /// Whether this server may have signed more in this epoch than it remembers.
    pub fn has_forgotten(&self) -> bool {
        self.engine(SigningEngine::has_forgotten)
    }

    pub fn is_share_locked(&self) -> bool {
        self.0.share.held() == keys::KeyShareAvailability::Locked
    }

    /// Why this server cannot sign; `None` if it can.
    pub fn closed_because(&self) -> Option<String> {
        self.signing_state().problem().map(|problem| self.damage().unwrap_or(problem))
    }

    pub(super) fn member(&self) -> &MemberIdentity {
        &self.0.past.member
    }

    pub(super) fn ledger(&self) -> &Ledger {
        &self.0.past.facts.ledger
    }

    pub(super) fn signing_state(&self) -> SigningState {
        self.0.engine(|engine| engine.state().clone())
    }
}

/// Shares and statements.
impl SigningHandle {
    /// This server's signature share for a decided exchange, subject to the safety rules.
    pub fn share(&self, last: &RecordedMailOutcome) -> Result<(Verdict, SignatureShare), Error> {
        self.sign(self.0.engine(|engine| engine.release(last))?)
    }

    /// This server's signature share for an exchange, subject to the safety rules. Uses the local log's certificate, or
    /// a bundle's if that is for a later round or the local log has none.
    pub fn share_for(&self, exchange: &ExchangeId) -> Result<(Verdict, SignatureShare), Error> {
        self.sign(self.0.engine(|engine| engine.release_any(exchange))?)
    }

    /// This is slow, so it runs outside the engine's lock.
    fn sign(
        &self,
        (verdict, permit): (Verdict, Permit<Message>),
    ) -> Result<(Verdict, SignatureShare), Error> {
        Ok((verdict, self.0.signed.sign(&*self.key_share()?, permit)))
    }

    pub fn own_shares(&self) -> Arc<OwnShares> {
        Arc::clone(&self.0.signed)
    }

    fn key_share(&self) -> Result<Arc<GuardedShare>, Error> {
        self.0.share.share().ok_or_else(|| Error::Closed("this server has no key share".into()))
    }

    /// This server's signature share for the next view.
    pub fn sign_view(&self, next: &Permit<SignedNextConfig>) -> Result<SignatureShare, Error> {
        let permit = self.0.engine(|engine| engine.release_view(next))?;
        Ok(self.key_share()?.sign(permit))
    }

    /// Asks the engine, under its lock.
    pub(crate) fn engine<T>(&self, ask: impl FnOnce(&SigningEngine<DiskStorage>) -> T) -> T {
        self.0.engine(|engine| ask(engine))
    }

    /// The rules that need only the stored state.
    pub(crate) fn stored(&self) -> &SignedMessageRebuilder<DiskStorage> {
        &self.0.past
    }

    /// Makes these revocations of the ledger durable, which must precede their confirmation.
    pub async fn keep_revocations(&self, all: Vec<(Digest, Vec<u8>)>) -> Result<(), Error> {
        Ok(self.0.past.facts.store.keep_revocations(self.ledger(), all).await?)
    }

    /// Whether this server may have voted for an exchange that was created after this time.
    #[deprecated(
        since = "0.5.0",
        note = "guards nothing: the witness checks its votes when it signs a start"
    )]
    pub fn may_have_voted_since(&self, time: Timestamp, skew: Span) -> Result<bool, Error> {
        self.0.past.has_any_since(time, skew)
    }

    /// While the returned guard is held, all of this server's votes are on disk, and it casts no new ones.
    pub async fn pause_voting(&self) -> MutexGuard<'_, ()> {
        self.0.voting.lock().await
    }

    pub fn exchange_ids(&self, index: MailIndex, from: &ExchangeId) -> Result<IdPage, Error> {
        Ok(self.0.store().exchange_ids(index, from)?)
    }

    /// The mails that this server has signed or seen something about, and that its ledger lacks.
    pub async fn unlogged_mails(&self, ledger: &Ledger) -> Result<Vec<ExchangeId>, Error> {
        Ok(self.0.store().unlogged_mails(ledger).await?)
    }

    /// Keeps [`Self::unlogged_mails`] fast. It never returns.
    pub async fn keep_unlogged_mails_pruned(&self, ledger: &Ledger, view: &View) {
        self.0.store().keep_unlogged_mails_pruned(ledger, view).await;
    }

    /// The highest round in which this server has voted on an exchange, in this epoch.
    pub fn voted_round(&self, exchange: &ExchangeId) -> Result<Option<VotingRound>, Error> {
        Ok(self.0.store().voted_round(exchange)?)
    }

    pub fn undecided(&self, exchange: &ExchangeId) -> Result<UndecidedMailState, Error> {
        let rounds = self.0.past.facts.rounds(exchange)?;
        self.0.engine(|engine| engine.undecided(exchange, &rounds))
    }

    /// Whether an earlier epoch has certified a verdict for this exchange, and passed it on without a token.
    pub fn has_inherited_certificate(&self, exchange: &ExchangeId) -> Result<bool, Error> {
        self.0.past.has_inherited_certificate(exchange)
    }

    /// Whether this exchange in the ledger is known to belong permanently to an earlier epoch.
    pub(super) fn is_of_earlier_epoch(&self, exchange: &ExchangeId) -> Result<bool, Error> {
        self.0.past.is_of_earlier_epoch(exchange)
    }

    /// This server's statement for a round of an exchange, subject to the safety rules.
    pub async fn statement(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Cose<RoundChangeStatement>, Error> {
        self.0.past.facts.consult(exchange).await;
        let (answer, stated) = oneshot::channel();
        let ask = NewVotingRoundRequest { exchange: *exchange, round, answer };
        let busy = || {
            Error::Closed(
                "cannot sign a request for a new voting round: too many are queued, or the server is \
                 shutting down"
                    .into(),
            )
        };
        self.0.asked.try_send(ask).map_err(|_| busy())?;
        stated.await.unwrap_or_else(|_| Err(busy()))
    }

    /// This server's recent refusals to sign, newest first.
    pub fn refusals(&self) -> Vec<RefusalRecord> {
        self.0.refusals.newest()
    }
}

/// Messages from other members.
impl SigningHandle {
    /// Queues the votes and acknowledgements that a member pushes, waiting while its queue is full.
    pub async fn ingest(
        &self,
        from: u16,
        votes: Vec<ReceivedVote>,
        acknowledgements: Vec<Cose<QuorumCertificateAck>>,
    ) {
        for vote in votes {
            self.0.received.send(from, vote).await;
        }
        for acknowledgement in acknowledgements {
            self.0.acknowledged.send(from, acknowledgement).await;
        }
    }

    /// Queues votes from member `from`. They are verified before they count, and dropped if the queue is full.
    pub fn receive(&self, from: u16, votes: Vec<ReceivedVote>) {
        for vote in votes {
            if !self.0.received.push(from, vote) {
                debug!(from, "too many votes from this member are queued: dropping one, to be fetched later");
            }
        }
    }

    /// Queues acknowledgements from member `from`. They are verified before they count, and dropped if the queue is
    /// full.
    pub fn receive_acknowledgements(&self, from: u16, acknowledgements: Vec<Cose<QuorumCertificateAck>>) {
        for acknowledgement in acknowledgements {
            if !self.0.acknowledged.push(from, acknowledgement) {
                debug!(
                    from,
                    "too many acknowledgements from this member are queued: dropping one, to be fetched later"
                );
            }
        }
    }

    /// Durably stores a certificate bundle, unless the certificate is already here or the local log produces it in
    /// time.
    pub async fn take_over(&self, bundle: QuorumCertificateBundle) -> Result<(), Error> {
        let (exchange, round) = (bundle.leaf().exchange, bundle.leaf().round);
        if self.0.store().received_bundle(&exchange)?.is_some_and(|held| held.leaf().round >= round) {
            return Ok(());
        }
        if let Ok(Ok(own)) = timeout(OWN, self.certified(&exchange)).await
            && own.round >= round
        {
            return Ok(());
        }
        let (kept, done) = oneshot::channel();
        let stops = || Error::Closed("the server is shutting down".into());
        self.0.handed.send((bundle, kept)).await.map_err(|_| stops())?;
        done.await.map_err(|_| stops())
    }

    /// Durably stores a receipt, the NRO that it answers, and when it was seen.
    pub async fn saw_receipt(
        &self,
        exchange: &ExchangeId,
        seen: Timestamp,
        nro: Vec<u8>,
        nrr: Vec<u8>,
    ) -> Result<(), Error> {
        Ok(self
            .0
            .store()
            .put_receipt(exchange, &ReceiptArrivalRecord { seen, signed: Some((nro, nrr)) })
            .await?)
    }

    /// Records a statement for rollback detection, if it is its author's latest signed message.
    pub fn note(&self, statement: &Cose<RoundChangeStatement>) -> Result<(), Error> {
        self.0.engine(|engine| engine.note_statement(statement))
    }

    /// Checks whether a voter in this certificate also voted here for a different leaf of the same round.
    pub fn compare(&self, certificate: &QuorumCertificate) -> Result<(), Error> {
        let theirs = certificate.leaf();
        let rounds = self.0.past.facts.rounds(&theirs.exchange)?;
        let Some(ours) = rounds.iter().find(|ours| ours.leaf.round == theirs.round) else { return Ok(()) };
        if ours.leaf == *theirs || certificate.check(&self.member().view).is_err() {
            return Ok(());
        }
        let held = self.0.engine(|engine| engine.voted(&ours.into()))?;
        for (vote, proof) in certificate.proved_votes() {
            let other = VerdictVote { leaf: *theirs, vote: vote.clone(), proof: proof.clone() };
            if let Some(held) = held.iter().find(|held| held.vote.signer() == vote.signer()) {
                self.0.blame.convict(Equivocation::Leaves(Box::new([held.clone(), other])));
            }
        }
        Ok(())
    }

    pub fn blame(&self) -> &misbehavior::MisbehaviorReporter {
        &self.0.blame
    }
}

/// Waiting for certificates, and finding contested exchanges. The engine documents the methods that delegate to it.
impl SigningHandle {
    /// Waits until an exchange's certificate is stored here, and in a later round a quorum's acknowledgements. Returns
    /// the recorded outcome. Has no timeout: the caller sets the deadline.
    pub async fn certified(&self, id: &ExchangeId) -> Result<RecordedMailOutcome, Error> {
        let waiter = self.0.past.facts.waiting.join(*id);
        loop {
            let mut woken = std::pin::pin!(waiter.woken());
            woken.as_mut().enable();
            if let Some(last) = self.0.past.facts.standing(id)?
                && self.0.engine(|engine| engine.is_releasable(&last))?
            {
                return Ok(last);
            }
            woken.await;
        }
    }

    pub fn is_certified(&self, id: &ExchangeId) -> Result<bool, Error> {
        let Some(last) = self.0.past.facts.standing(id)? else { return Ok(false) };
        self.0.engine(|engine| engine.is_releasable(&last))
    }

    /// Watches the last entry whose leaves are all certified here.
    pub fn watch_certified(&self) -> watch::Receiver<u64> {
        self.0.certified.subscribe()
    }

    pub fn uncertified(&self) -> usize {
        self.0.engine(|engine| engine.uncertified())
    }

    pub fn longest_uncertified(&self) -> Option<Duration> {
        self.0.engine(|engine| engine.longest_uncertified())
    }

    pub fn is_any_contested(&self) -> bool {
        self.0.engine(|engine| engine.is_any_contested())
    }

    pub fn contested(
        &self,
        waited: Duration,
        time: impl Fn(VotingRound) -> Duration,
        before: Option<DisputedMailSortKey>,
        most: usize,
        is_due: impl Fn(&ExchangeId) -> bool,
    ) -> Vec<DisputedMailSortKey> {
        self.0.engine(|engine| engine.contested(waited, time, before, most, is_due))
    }

    pub fn round_timed_out(&self, exchange: &ExchangeId, time: impl Fn(VotingRound) -> Duration) -> bool {
        self.0.engine(|engine| engine.round_timed_out(exchange, time))
    }

    /// The number of exchanges whose certificates are being waited for.
    #[cfg(test)]
    pub(crate) fn waiting(&self) -> usize {
        self.0.past.facts.waiting.len()
    }
}

/// Reads of stored state.
impl SigningHandle {
    pub fn now(&self) -> Timestamp {
        (self.0.clock)()
    }

    /// The feature level that applies to the ledger's next entry.
    pub fn level(&self) -> FeatureLevel {
        self.0.past.facts.level(&self.0.past.member.view)
    }

    /// A member's highest-numbered signed message that this server has seen.
    pub fn newest(&self, member: u16) -> Option<Vec<u8>> {
        let member = self.0.past.member.view.members().get(usize::from(member))?;
        self.0.store().newest(&member.key_id())
    }

    /// Whether the log has grown since the last checkpoint, and this server may sign it in its current state.
    pub(crate) fn lacks_votes(&self) -> Result<bool, Error> {
        let (facts, ledger) = (&self.0.past.facts, &self.0.past.facts.ledger);
        let (log, vouched) = (ledger.state().log, ledger.block(self.checkpoint())?);
        let grown = log.size() > vouched.map_or(0, |block| block.log_size);
        let last = MerkleTreeHead { size: log.size(), root: log.root() };
        Ok(grown && safety_rules::may_sign_log(facts.log()?, last).is_ok())
    }

    /// Whether this server has seen, since its last checkpoint, what honest leaders never cause.
    pub(crate) fn has_sign_of_fork(&self) -> Result<bool, Error> {
        self.0.engine(|engine| engine.has_sign_of_fork())
    }

    pub(crate) fn checkpoint(&self) -> u64 {
        self.0.engine(|engine| engine.checkpoint())
    }

    /// The last entry that this server no longer needs in the Raft log: it has voted on it, if it signs at all, and
    /// will not truncate past it.
    pub fn done_with(&self) -> Result<u64, Error> {
        let vouched = self.checkpoint();
        Ok(if self.is_closed() { vouched } else { self.voted()?.min(vouched) })
    }

    pub fn voted(&self) -> Result<u64, Error> {
        self.0.past.facts.last_chosen()
    }

    /// The size of the longest evidence log that this server has signed.
    pub(crate) fn signed_log_size(&self) -> Result<u64, Error> {
        Ok(self.0.store().log()?.map_or(0, |log| log.size))
    }

    /// The verdict of an exchange's last round in the log, and its token, if that is here. A token for a different
    /// verdict, from a truncated fork, is ignored because it decides nothing that others could see here.
    pub fn token(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<(Verdict, VerifiedThresholdSignature)>, Error> {
        let ledger = &self.0.past.facts.ledger;
        let Some(last) = ledger.standing(exchange)? else { return Ok(None) };
        Ok(ledger.token(exchange, last.verdict)?.map(|token| (last.verdict, token)))
    }

    pub fn evidence(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, Error> {
        self.0.past.evidence(exchange)
    }

    /// Whether an entry's votes and acknowledgements are in memory. Otherwise they must be read from disk, and this
    /// server's vote signed again.
    pub fn is_held(&self, sequence: u64) -> bool {
        self.0.engine(|engine| engine.is_held(sequence))
    }

    pub fn acknowledgements(&self, sequence: u64) -> Result<Vec<Cose<QuorumCertificateAck>>, Error> {
        if let Some(held) = self.0.engine(|engine| engine.held_acknowledgements(sequence)) {
            return Ok(held);
        }
        let Some(block) = self.0.past.facts.block(sequence)? else { return Ok(Vec::new()) };
        let tally = self.0.past.tally(block, self.may_sign())?;
        Ok(tally.all_acknowledgements().cloned().collect())
    }

    pub fn votes(&self, sequence: u64) -> Result<Vec<ReceivedVote>, Error> {
        if let Some(held) = self.0.engine(|engine| engine.held_votes(sequence)) {
            return Ok(held);
        }
        let past = &self.0.past;
        let Some(block) = past.facts.block(sequence)? else { return Ok(Vec::new()) };
        let stored = [past.facts.votes(&block)?, past.facts.checkpoint_votes(&block)?];
        let mut votes: Vec<ReceivedVote> = stored.iter().flatten().map(ReceivedVote::from).collect();
        if self.may_sign()
            && let Some(own) = past.own_vote(&block)?
            && !votes.iter().any(|vote| vote.vote.bytes() == own.vote.bytes())
        {
            votes.push(ReceivedVote::from(&own));
        }
        Ok(votes)
    }

    pub fn tally(&self, block: &AppliedEntryRecord) -> Result<Tally, Error> {
        match self.0.engine(|engine| engine.held_tally(block)) {
            Some(tally) => Ok(tally),
            None => self.0.past.tally(block.clone(), self.may_sign()),
        }
    }

    /// The stored quorum certificate of a decided exchange, if any: that of its last round, or of an earlier round with
    /// the same verdict and evidence.
    pub fn certificate(&self, exchange: &DecidedMailRecord) -> Result<Option<QuorumCertificate>, Error> {
        let held = self.engine(|engine| engine.held_certificate(&exchange.into())).flatten();
        held.map_or_else(|| self.0.past.proving_certificate(exchange), |held| Ok(Some(held)))
    }

    /// Builds the bundle for a member that lacks the certificate of this locally certified outcome. Returns `None` if
    /// the evidence has been deleted.
    pub fn to_hand_over(
        &self,
        certified: &RecordedMailOutcome,
    ) -> Result<Option<QuorumCertificateBundle>, Error> {
        let exchange = self.0.past.facts.ledger.with_evidence(certified)?;
        if exchange.dropped.is_some() {
            return Ok(None);
        }
        let Some(certificate) = self.certificate(&exchange)? else { return Ok(None) };
        let Leaf { exchange: id, round, .. } = *certificate.leaf();
        let acknowledgements = self.0.store().acknowledgements(&id, round)?;
        let DecidedMailRecord { nro, evidence, .. } = exchange;
        let bundle =
            QuorumCertificateBundle::new(&self.member().view, certificate, nro, evidence, acknowledgements);
        Ok(bundle.inspect_err(|error| debug!(%id, %error, "cannot pass on a quorum certificate")).ok())
    }

    /// The exchange's record and certificate from the latest bundle received, if its evidence is still stored.
    pub fn handed_over(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<(DecidedMailRecord, QuorumCertificate)>, Error> {
        self.0.past.handed_over(exchange)
    }

    /// The verdict on an exchange whose token is here, with its certificate if that is here too.
    pub fn verdict_record(&self, id: &ExchangeId) -> Result<Option<VerdictRecord>, Error> {
        self.0.past.verdict_record(id)
    }

    pub fn stored_votes(&self) -> crate::store::StoredVotes {
        self.0.store().stored_votes()
    }

    pub fn bundled_exchanges(&self) -> Result<Vec<ExchangeId>, Error> {
        Ok(self.0.store().bundled_exchanges()?)
    }

    pub fn has_bundle(&self, exchange: &ExchangeId) -> Result<bool, Error> {
        Ok(self.0.store().received_bundle(exchange)?.is_some())
    }

    /// This server's state for an exchange, outside the ledger.
    pub fn inspect(&self, exchange: &ExchangeId) -> Result<LocalMailState, Error> {
        let receipt = self.0.store().receipt(exchange)?.map(|receipt| receipt.seen);
        let promised = self.0.store().signed(exchange, VotingRound::FIRST)?.promised;
        Ok(LocalMailState { receipt, promised })
    }

    /// The indexes of the leaves in `block` that have no stored certificate.
    pub fn uncertified_in(&self, block: &AppliedEntryRecord) -> Result<Vec<usize>, Error> {
        let tally = self.tally(block)?;
        Ok((0..block.leaves.len()).filter(|place| tally.stored(*place).is_none()).collect())
    }

    /// Whether this server can justify an exchange's verdict: it has a certificate, or needs none because the evidence
    /// has been deleted.
    pub fn can_show(&self, last: &RecordedMailOutcome) -> Result<bool, Error> {
        let exchange = self.0.past.facts.ledger.with_evidence(last)?;
        Ok(exchange.dropped.is_some() || self.certificate(&exchange)?.is_some())
    }
}
