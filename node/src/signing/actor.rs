//! The witness's task: feeds events to the `engine`, syncs its decisions, and then sends the resulting messages.
//!
//! The engine signs only what is reported to it as synced. One task ([`SigningTask`]) processes new ledger entries,
//! votes and acknowledgements, requests missing ones, gives statements, stores certificate bundles, and takes the
//! steps of direct rounds. Callers of the [`SigningHandle`] use the same engine, but change nothing that must be durable.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};
use fairpost_witness::keys::IdentityKey;
use fairpost_witness::messages::ReceivedVote;
use fairpost_witness::messages::quorum_certificate::QuorumCertificateBundle;
use fairpost_witness::signing::engine::{
    AddVoteResult, ClockReading, DurableWrite, MAX_BATCH_ENTRIES, MIN_ROUND_TIMEOUT, MemberIdentity,
    OutgoingMessage, RateLimitedWarning, SignedMessageRebuilder, SigningEngine, SigningRequestKind,
    TRUNCATION_DELAY,
};
use fairpost_witness::signing::metrics::set_share_usable;
use fairpost_witness::signing::persistent_state::SigningState;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{self, sleep_until, timeout};
use tracing::{debug, error, info, warn};

use super::actor_handle::SigningHandle;
use super::direct_steps::{QUEUED_STEPS_PER_MEMBER, StepRequest, StepState};
use super::disk_storage::{DiskStorage, Error, LocalRaftLog};
use super::inbox::{VoteInbox, VoteInboxSender, inbox};
use super::log_divergence::LogDivergenceNotifier;
use super::misbehavior;
use super::own_shares::OwnShares;
use super::refusals::RecentRefusalsToSign;
use super::store::Store;
use super::wait_for_vote_quorum::QuorumCertificateWaiters;
use crate::host::log_throttle::{LogThrottle, throttled};
use crate::host::shutdown::wait_for_shutdown;
use crate::host::stages::Stage;
use crate::host::ticker;
use crate::keys::KeyShareProvider;
use crate::members::PeerRpcClient;
use crate::store::Ledger;

/// How long votes may be missing before they are requested.
const REPAIR_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between checks for missing votes while the task is idle and none are missing.
const IDLE_REPAIR_INTERVAL: Duration = Duration::from_secs(1);
/// Queue capacity for each member's uncounted votes, and for statement requests.
const QUEUE_CAPACITY: usize = 1024;
/// Maximum number of certificate bundles stored with one sync.
const MAX_BUNDLES_PER_SYNC: usize = 64;
/// Initial delay before retrying a member that did not answer the rollback check. It doubles with each retry.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_millis(500);

pub(crate) struct Options {
    pub view: Arc<View>,
    pub index: u16,
    pub identity: Arc<IdentityKey>,
    pub share: Box<dyn KeyShareProvider + Sync>,
    pub ledger: Ledger,
    pub log: Arc<dyn LocalRaftLog>,
    pub members: Arc<dyn PeerRpcClient>,
    pub blame: misbehavior::MisbehaviorReporter,
    /// Signals entries that do not follow the local log.
    pub signs: LogDivergenceNotifier,
    /// Set to the ledger entry to which this node must truncate its log, if it must.
    pub back: watch::Sender<Option<u64>>,
    pub clock: fn() -> Timestamp,
    /// Maximum number of tallies in memory that lack a certificate. Beyond that, the oldest without waiters are
    /// evicted; their votes are collected again on demand.
    pub incomplete: usize,
}

pub(super) struct NewVotingRoundRequest {
    pub(super) exchange: ExchangeId,
    pub(super) round: VotingRound,
    pub(super) reply_to: oneshot::Sender<Result<Signed<RoundChangeStatement>, Error>>,
}

/// A certificate bundle to store, and the channel that is notified once it is durable.
pub(super) type StoreQuorumCertRequest = (QuorumCertificateBundle, oneshot::Sender<()>);
/// A member, and the latest message signed by this server that it has.
type RollbackReply = (u16, Option<Vec<u8>>);
/// A member, this server's last entry, and whether the member has a next entry that this server cannot get.
type DivergenceReply = (u16, u64, bool);

/// State shared by the task and its handles: the engine behind a single lock, and the recipients of its messages.
pub(super) struct SharedEngine {
    engine: Mutex<SigningEngine<DiskStorage>>,
    /// The storage that the engine reads, for callers that do not need the engine itself.
    pub(super) stored_state: SignedMessageRebuilder<DiskStorage>,
    pub(super) key_share: Box<dyn KeyShareProvider + Sync>,
    pub(super) own_shares: Arc<OwnShares>,
    pub(super) blame: misbehavior::MisbehaviorReporter,
    pub(super) refusals: RecentRefusalsToSign,
    /// The last entry all of whose leaves are certified.
    pub(super) certified_sequence: watch::Sender<u64>,
    pub(super) vote_inbox: VoteInboxSender<ReceivedVote>,
    pub(super) ack_inbox: VoteInboxSender<Signed<QuorumCertificateAck>>,
    pub(super) statement_requests: mpsc::Sender<NewVotingRoundRequest>,
    pub(super) bundle_requests: mpsc::Sender<StoreQuorumCertRequest>,
    pub(super) direct_steps: StepState,
    pub(super) clock: fn() -> Timestamp,
    /// Notified when the key share is unlocked, to start the rollback check.
    pub(super) share_unlocked: Notify,
    /// Held from the choice of a ballot until that is on disk.
    pub(super) voting_lock: tokio::sync::Mutex<()>,
    /// Wakes the task when an entry was loaded that may lack votes, or a write is pending.
    wake_task: Notify,
    members: Arc<dyn PeerRpcClient>,
    truncate_to: watch::Sender<Option<u64>>,
    /// Throttles log lines about invalid messages and forks, by member and kind.
    log_throttle: LogThrottle<(u16, &'static str)>,
}

impl SharedEngine {
    /// Runs `event` on the engine, and immediately delivers the resulting messages. Writes are left to the task.
    pub(super) fn engine<T>(&self, event: impl FnOnce(&mut SigningEngine<DiskStorage>) -> T) -> T {
        let (outcome, messages, has_writes) = {
            let mut engine = self.engine.lock();
            engine.set_time(ClockReading { instant: Instant::now(), clock: (self.clock)() });
            let outcome = Stage::Witness.run_serial(|| event(&mut engine));
            (outcome, engine.take_messages(), engine.has_writes())
        };
        messages.into_iter().for_each(|message| self.deliver(message));
        if has_writes {
            self.wake_task.notify_one();
        }
        outcome
    }

    pub(super) const fn storage(&self) -> &DiskStorage {
        &self.stored_state.storage
    }

    pub(super) const fn store(&self) -> &Store {
        &self.storage().store
    }

    /// Carries out one of the engine's outputs: a message to other members, or a local notification.
    fn deliver(&self, message: OutgoingMessage) {
        match message {
            OutgoingMessage::Votes(votes) => self.members.cast(votes),
            OutgoingMessage::Acknowledgements(acknowledgements) => self.members.acknowledge(acknowledgements),
            OutgoingMessage::RequestVotes(sequence) => {
                self.members.ask(self.other_members().collect(), sequence)
            }
            // The signer's rollback check may ask for its latest signed message.
            OutgoingMessage::RecordSignature { signer, signature_number: number, bytes } => {
                self.store().note(signer, number, &bytes)
            }
            OutgoingMessage::StateLost => self.storage().log.mark_rolled_back(),
            OutgoingMessage::Wake(exchange) => self.storage().certificate_waiters.wake(&exchange),
            OutgoingMessage::WakeAll => self.storage().certificate_waiters.wake_all(),
            // The engine has loaded an entry that may lack votes.
            OutgoingMessage::TallyLoaded => self.wake_task.notify_one(),
            OutgoingMessage::Certified(sequence) => {
                self.certified_sequence.send_if_modified(|last| {
                    let has_advanced = *last < sequence;
                    *last = sequence.max(*last);
                    has_advanced
                });
            }
            OutgoingMessage::Contradiction(conflicting_votes) => self.blame.votes(*conflicting_votes),
            OutgoingMessage::Forged { from, description, bytes } => {
                self.blame.signature(from, description, &bytes)
            }
            OutgoingMessage::Refused { request_kind, exchange, round, refusal } => {
                self.refusals.add(request_kind, &exchange, round, &refusal, (self.clock)());
            }
            OutgoingMessage::Report(report) => self.report(report),
        }
    }

    /// Logs events that other members can trigger, throttled per member and kind.
    fn report(&self, report: RateLimitedWarning) {
        let own_index = self.stored_state.member.index;
        match report {
            RateLimitedWarning::EntryRefused { sequence, refusal } => {
                throttled!(self.log_throttle, (own_index, "entry") => warn, sequence, %refusal, "refusing to vote on a \
                    log entry");
            }
            RateLimitedWarning::LeafRefused { leaf, refusal } => throttled!(
                self.log_throttle, (own_index, "leaf") => warn,
                exchange = %leaf.exchange, round = %leaf.round, verdict = %leaf.verdict, %refusal, "refusing to vote \
                    on a mail's proposed outcome"
            ),
            RateLimitedWarning::Fork { from, signer, sequence, ours, theirs } => throttled!(
                self.log_throttle, (from, "root") => error,
                sequence, %signer, %ours, %theirs, "fork detected: a member's evidence log has a different Merkle root"
            ),
            RateLimitedWarning::VoteIgnored { from, signer, sequence, problem } => throttled!(
                self.log_throttle, (from, "vote") => warn,
                sequence, from, %signer, problem, "ignoring an invalid vote"
            ),
            RateLimitedWarning::AcknowledgementIgnored { from, signer, exchange, problem } => throttled!(
                self.log_throttle, (from, "acknowledgement") => warn,
                %exchange, from, %signer, problem, "ignoring an invalid acknowledgement of a quorum certificate"
            ),
        }
    }

    fn other_members(&self) -> impl Iterator<Item = u16> + use<> {
        let own_index = self.stored_state.member.index;
        (0..self.stored_state.member.view.quorum().n() as u16).filter(move |member| *member != own_index)
    }

    /// Whether a line of this kind would be written now.
    #[cfg(test)]
    pub(super) fn would_log(&self, from: u16, kind: &'static str) -> bool {
        self.log_throttle.try_log((from, kind)).is_some()
    }
}

pub(crate) struct SigningTask {
    pub(super) shared: Arc<SharedEngine>,
    vote_inbox: VoteInbox<ReceivedVote>,
    ack_inbox: VoteInbox<Signed<QuorumCertificateAck>>,
    statement_requests: mpsc::Receiver<NewVotingRoundRequest>,
    bundle_requests: mpsc::Receiver<StoreQuorumCertRequest>,
    step_inbox: VoteInbox<StepRequest>,
}

impl SigningTask {
    /// Creates the task and its handle. Logs an error if `state` shows that this server has forgotten what it signed.
    pub(crate) fn new(options: Options, store: Store, state: SigningState) -> (Self, SigningHandle) {
        let Options {
            view,
            index,
            identity,
            ledger,
            log,
            signs: divergence_notifier,
            clock,
            incomplete: max_incomplete_tallies,
            ..
        } = options;
        let n = view.quorum().n();
        let (vote_sender, vote_inbox) = inbox(n, QUEUE_CAPACITY);
        let (ack_sender, ack_inbox) = inbox(n, QUEUE_CAPACITY);
        let (statement_sender, statement_requests) = mpsc::channel(QUEUE_CAPACITY);
        let (bundle_sender, bundle_requests) = mpsc::channel(MAX_BUNDLES_PER_SYNC);
        let (step_sender, step_inbox) = inbox(n, QUEUED_STEPS_PER_MEMBER);
        match &state {
            SigningState::StoreLost { expected, found } => error!(
                expected,
                ?found,
                "the record of what this key share has signed (witness database) is missing: this server still \
                 answers, but does not sign"
            ),
            SigningState::RolledBack { own_counter: stored_counter, reported_counter: signed_counter } => {
                error!(
                    own = stored_counter,
                    found = signed_counter,
                    "this server's data was rolled back to an older copy: the server still answers, \
                     but does not sign, to avoid contradicting its earlier signatures"
                );
            }
            _ => {}
        }
        let storage = DiskStorage {
            view: Arc::clone(&view),
            store,
            ledger,
            log,
            divergence_notifier,
            certificate_waiters: Arc::<QuorumCertificateWaiters>::default(),
        };
        let own_shares = OwnShares::new(Arc::clone(&view), index);
        let member = MemberIdentity { view, index, identity };
        let stored_state = SignedMessageRebuilder { member, storage, recent_trees: Default::default() };
        let now = ClockReading { instant: Instant::now(), clock: clock() };
        let shared = Arc::new(SharedEngine {
            engine: Mutex::new(SigningEngine::new(stored_state.clone(), state, max_incomplete_tallies, now)),
            stored_state,
            key_share: options.share,
            own_shares,
            blame: options.blame,
            refusals: RecentRefusalsToSign::default(),
            certified_sequence: watch::Sender::new(0),
            vote_inbox: vote_sender,
            ack_inbox: ack_sender,
            statement_requests: statement_sender,
            bundle_requests: bundle_sender,
            direct_steps: StepState::new(step_sender),
            clock,
            share_unlocked: Notify::new(),
            voting_lock: tokio::sync::Mutex::default(),
            wake_task: Notify::new(),
            members: options.members,
            truncate_to: options.back,
            log_throttle: LogThrottle::default(),
        });
        set_share_usable(shared.engine(|engine| engine.may_sign()));
        let handle = SigningHandle::new(Arc::clone(&shared));
        (Self { shared, vote_inbox, ack_inbox, statement_requests, bundle_requests, step_inbox }, handle)
    }

    /// Runs until `stop` is signalled or the store fails.
    pub(crate) async fn run(mut self, mut stop: watch::Receiver<bool>) -> Result<(), Error> {
        let mut applied_sequence = self.shared.storage().ledger.watch();
        let mut next_to_vote = self.resume().await?;
        let mut rollback_replies = self.start_rollback_check();
        let mut divergence_replies = FuturesUnordered::new();
        let mut next_repair_at = ticker::next(REPAIR_INTERVAL);
        let mut previously_applied = 0;
        let mut bundle_batch = Vec::new();
        loop {
            let last_applied = *applied_sequence.borrow_and_update();
            self.sync().await?;
            let is_checking_rollback = self.shared.engine(|engine| engine.is_checking_rollback());
            let ledger_changed = std::mem::replace(&mut previously_applied, last_applied) != last_applied;
            if ledger_changed && (last_applied < next_to_vote || is_checking_rollback) {
                // An entry that is applied again may already have its quorum certificate here.
                self.shared.storage().certificate_waiters.wake_all();
            }
            // Entries come before incoming votes, which cannot be counted until their entry is applied here.
            if is_checking_rollback {
                // This server's votes wait for the rollback check, but the other members' are counted already.
                self.count_early_votes(last_applied, []).await?;
            } else {
                next_to_vote = self.vote_on_applied_entries(next_to_vote, last_applied).await?;
            }
            tokio::select! {
                () = wait_for_shutdown(&mut stop) => break,
                changed = applied_sequence.changed() => if changed.is_err() { break },
                Some((member, latest_signed)) = rollback_replies.next() => {
                    self.on_rollback_reply(member, latest_signed.as_deref()).await?;
                }
                votes = self.vote_inbox.recv_batch() => {
                    let changed_entries = self.count_votes(votes)?;
                    self.certify(changed_entries).await?;
                }
                acknowledgements = self.ack_inbox.recv_batch() => {
                    for member in self.count_acknowledgements(acknowledgements).await? {
                        self.ack_inbox.pause(member);
                    }
                }
                Some(request) = self.statement_requests.recv() => self.answer_statement_request(request).await?,
                _ = self.bundle_requests.recv_many(&mut bundle_batch, MAX_BUNDLES_PER_SYNC) => {
                    self.store_bundles(std::mem::take(&mut bundle_batch)).await?;
                }
                steps = self.step_inbox.recv_batch() => self.take_steps(steps).await?,
                () = self.shared.share_unlocked.notified() => rollback_replies = self.start_rollback_check(),
                () = self.shared.wake_task.notified() => {}
                Some((member, last, has_diverged)) = divergence_replies.next() => {
                    self.shared.engine(|engine| engine.on_divergence_reply(member, last, has_diverged));
                }
                () = sleep_until(next_repair_at) => {
                    let votes_are_missing = self.repair().await?;
                    divergence_replies.extend(self.check_for_fork()?);
                    let interval = if votes_are_missing { REPAIR_INTERVAL } else { IDLE_REPAIR_INTERVAL };
                    next_repair_at = ticker::next(interval);
                    continue;
                }
            }
            // This event may leave votes missing, so check again soon.
            next_repair_at = next_repair_at.min(time::Instant::now() + REPAIR_INTERVAL);
        }
        self.sync().await?;
        Ok(self.shared.store().write_newest().await?)
    }

    /// Reloads and acknowledges the entries that were voted on before this start. Returns the first entry to vote on.
    async fn resume(&self) -> Result<u64, Error> {
        let reloaded_entries = self.shared.engine(|engine| engine.resume())?;
        self.sync().await?;
        let next_to_vote = reloaded_entries.end;
        self.shared.engine(|engine| engine.acknowledge(reloaded_entries))?;
        Ok(next_to_vote)
    }

    /// Votes on the entries from `next` to `last`, in batches. Returns the next sequence.
    async fn vote_on_applied_entries(&mut self, mut next: u64, last: u64) -> Result<u64, Error> {
        while next <= last {
            // Skip the entries that came in a snapshot, except its last.
            next = self.shared.engine(|engine| engine.skip_entries(next, last));
            next = self.vote(next, last).await?;
            // A flood of entries must not starve the direct rounds.
            if let Some(steps) = self.step_inbox.recv_batch().now_or_never() {
                self.take_steps(steps).await?;
            }
        }
        Ok(next)
    }

    /// Counts a member's reply to the rollback check, and this server's own votes once it may sign.
    async fn on_rollback_reply(&self, member: u16, latest_signed: Option<&[u8]>) -> Result<(), Error> {
        if self.shared.engine(|engine| engine.on_rollback_reply(member, latest_signed))? {
            let changed_entries = self.shared.engine(|engine| engine.add_own_votes())?;
            self.certify(changed_entries).await?;
        }
        Ok(())
    }

    /// Gives outstanding acknowledgements, and requests missing votes. Returns whether any votes are missing.
    async fn repair(&self) -> Result<bool, Error> {
        self.shared.engine(|engine| {
            engine.drop_leaves_decided_elsewhere()?;
            let unacknowledged = engine.unacknowledged_entries();
            engine.acknowledge(unacknowledged)
        })?;
        self.sync().await?;
        Ok(self.shared.engine(|engine| engine.request_missing_votes()))
    }

    /// Syncs the engine's pending writes in order, and reports each back to it. The signatures that depend on a write
    /// are sent only then.
    pub(super) async fn sync(&self) -> Result<(), Error> {
        while let Some(write) = self.shared.engine(|engine| engine.take_write()) {
            self.write(write.content()).await?;
            self.shared.engine(|engine| engine.on_synced(write))?;
        }
        Ok(())
    }

    /// Syncs one of the engine's writes. In the store, `choose` writes ballots, and `state` a statement with its
    /// promise.
    async fn write(&self, write: &DurableWrite) -> Result<(), Error> {
        let store = self.shared.store();
        match write {
            DurableWrite::Ballots { ballots: choices, receipts, .. } => {
                store.choose(choices, receipts).await?
            }
            DurableWrite::Certificates { tallies, checkpoint } => {
                if let Some(sequence) = checkpoint {
                    store.set_checkpoint(*sequence);
                }
                store.put_certificates(tallies).await?;
            }
            DurableWrite::Acknowledged { newly_acknowledged: new_leaves, .. } => {
                store.acknowledge(new_leaves).await?
            }
            DurableWrite::AcknowledgementQuorums(quorums) => {
                let quorums = quorums.iter().map(|(outcome, acknowledgements)| {
                    (outcome.exchange, outcome.round, acknowledgements.clone())
                });
                store.put_acknowledgements(&quorums.collect::<Vec<_>>()).await?;
            }
            DurableWrite::Statement { exchange, round, promise: statement, openings } => {
                store.state(exchange, *round, statement.clone(), openings).await?;
            }
            DurableWrite::RolledBack { own_counter: stored_counter, reported_counter: signed_counter } => {
                store.roll_back(*stored_counter, *signed_counter).await?
            }
        }
        Ok(())
    }

    /// Votes on the entries from `next` to at most `last`, with one sync. Returns the next sequence.
    pub(super) async fn vote(&mut self, next: u64, last: u64) -> Result<u64, Error> {
        self.query_previous_epoch(next, last).await?;
        let voting = self.shared.voting_lock.lock().await;
        let next_to_vote = self.shared.engine(|engine| engine.vote(next, last))?;
        self.sync().await?;
        drop(voting);
        self.count_early_votes(next_to_vote - 1, next..next_to_vote).await?;
        // Evict old tallies even if nothing was certified: the uncertified ones would otherwise pile up.
        self.shared.engine(|engine| engine.evict_tallies());
        Ok(next_to_vote)
    }

    /// Queries the previous epoch about its exchanges in the entries to be voted on next. Exchanges for which the
    /// response is too late need a later round.
    async fn query_previous_epoch(&self, next: u64, last: u64) -> Result<(), Error> {
        let storage = self.shared.storage();
        let revocations = storage.ledger.tenure().revocations();
        if !revocations.is_complete() {
            let _ = time::timeout(MIN_ROUND_TIMEOUT, revocations.completed()).await;
        }
        if storage.ledger.tenure().lacks_closings() {
            let mut leaves = Vec::new();
            // Cover the entries of the next batch of votes.
            for sequence in (next..=last).take(MAX_BATCH_ENTRIES) {
                leaves.extend(storage.ledger.block(sequence)?.into_iter().flat_map(|block| block.leaves));
            }
            let queries = join_all(leaves.iter().map(|leaf| storage.query_previous_epoch(&leaf.exchange)));
            let _ = time::timeout(MIN_ROUND_TIMEOUT, queries).await;
        }
        Ok(())
    }

    /// Counts the votes that arrived before their entries, up to entry `last`. Then stores any new quorum certificates
    /// of those entries, and of `voted_entries`.
    async fn count_early_votes(
        &mut self,
        last: u64,
        voted_entries: impl IntoIterator<Item = u64>,
    ) -> Result<(), Error> {
        let early_votes = self.shared.engine(|engine| engine.take_early_votes(last));
        let mut changed_entries = self.count_votes(early_votes)?;
        changed_entries.extend(voted_entries);
        self.certify(changed_entries).await
    }

    /// Counts votes, each paired with its sender. Returns the entries that gained votes.
    pub(super) fn count_votes(&mut self, votes: Vec<(u16, ReceivedVote)>) -> Result<BTreeSet<u64>, Error> {
        let mut changed_entries = BTreeSet::new();
        for (from, vote) in votes {
            let sequence = vote.vote.payload().sequence;
            // The engine is locked per vote, so other callers wait for one signature check, not the whole batch.
            match self.shared.engine(|engine| engine.count_vote(from, vote))? {
                AddVoteResult::New => drop(changed_entries.insert(sequence)),
                AddVoteResult::Forged => self.vote_inbox.pause(from),
                AddVoteResult::Ignored => {}
            }
        }
        Ok(changed_entries)
    }

    /// Stores, with one sync, the certificates of these entries' leaves that a quorum has voted for by now.
    pub(super) async fn certify(&self, sequences: impl IntoIterator<Item = u64>) -> Result<(), Error> {
        self.shared.engine(|engine| engine.certify(sequences));
        self.sync().await
    }

    /// Counts acknowledgements, each paired with its sender. Returns the senders of any that no honest member sends.
    pub(super) async fn count_acknowledgements(
        &self,
        acknowledgements: Vec<(u16, Signed<QuorumCertificateAck>)>,
    ) -> Result<BTreeSet<u16>, Error> {
        let (mut quorums, mut forgers) = (Vec::new(), BTreeSet::new());
        for (from, acknowledgement) in acknowledgements {
            match self.shared.engine(|engine| engine.count_acknowledgement(from, acknowledgement))? {
                Ok(quorum) => quorums.extend(quorum),
                Err(_) => drop(forgers.insert(from)),
            }
        }
        self.shared.engine(|engine| engine.store_acknowledgement_quorums(quorums));
        self.sync().await?;
        Ok(forgers)
    }

    /// Answers a statement request. Fails only if the disk cannot be written.
    async fn answer_statement_request(&self, request: NewVotingRoundRequest) -> Result<(), Error> {
        let NewVotingRoundRequest { exchange, round, reply_to } = request;
        self.sync().await?;
        let promise_result = self.shared.engine(|engine| engine.promise_round(&exchange, round));
        self.sync().await?;
        let statement = promise_result.and_then(|()| {
            let statement = self.shared.engine(|engine| engine.statement(&exchange, round))?;
            statement.ok_or_else(|| {
                Error::Closed("failed to store this server's request for a new voting round".into())
            })
        });
        if let Err(Error::Refused(refusal)) = &statement {
            debug!(%exchange, %round, %refusal, "refusing to sign a request for a new voting round on a mail's \
                outcome: a safety rule forbids it");
            self.shared.refusals.add(
                SigningRequestKind::Statement,
                &exchange,
                round,
                refusal,
                (self.shared.clock)(),
            );
        }
        // The requester may have stopped waiting.
        let _ = reply_to.send(statement);
        Ok(())
    }

    /// Stores certificate bundles with one sync, and notifies the waiters.
    async fn store_bundles(&self, requests: Vec<StoreQuorumCertRequest>) -> Result<(), Error> {
        let (bundles, waiters): (Vec<QuorumCertificateBundle>, Vec<oneshot::Sender<()>>) =
            requests.into_iter().unzip();
        self.shared.store().take_over(&bundles).await?;
        for waiter in waiters {
            // The requester may have stopped waiting.
            let _ = waiter.send(());
        }
        Ok(())
    }

    /// Asks every other member for this server's latest signature, retrying until it answers. Even a member beyond the
    /// required number may know of a later one.
    fn start_rollback_check(&self) -> FuturesUnordered<BoxFuture<'static, RollbackReply>> {
        let replies = FuturesUnordered::new();
        if !self.shared.engine(|engine| engine.is_checking_rollback()) {
            return replies;
        }
        for member in self.shared.other_members() {
            let members = Arc::clone(&self.shared.members);
            let query = async move {
                let mut backoff = INITIAL_BACKOFF;
                loop {
                    match members.newest(member).await {
                        Ok(latest_signed) => return (member, latest_signed),
                        Err(problem) => debug!(
                            member,
                            problem,
                            "a member did not answer the check for whether this server's data was rolled back; retrying"
                        ),
                    }
                    tokio::time::sleep(backoff).await;
                    backoff = (backoff * 2).min(MAX_BACKOFF);
                }
            };
            replies.push(Box::pin(query) as BoxFuture<'static, RollbackReply>);
        }
        replies
    }

    /// Checks whether this server must truncate a fork, and if so publishes the entry to truncate to. Returns the
    /// pending replies of members that were asked whether their next entry is one that this server cannot get.
    fn check_for_fork(&self) -> Result<Vec<BoxFuture<'static, DivergenceReply>>, Error> {
        if self.shared.truncate_to.borrow().is_some() {
            return Ok(Vec::new());
        }
        // Read the Raft position before the engine reads its last entry. Otherwise the other members could mistake an
        // entry that has just been applied here for one that this server can no longer get.
        let position = self.shared.storage().ledger.position()?;
        let fork_check = self.shared.engine(|engine| engine.check_for_fork())?;
        let last = fork_check.last_applied;
        let query_member = |member| {
            let query =
                position.clone().map(|position| self.shared.members.parted(member, last + 1, position));
            Box::pin(async move {
                let has_diverged = match query {
                    Some(response) => timeout(TRUNCATION_DELAY, response).await.unwrap_or(false),
                    None => false,
                };
                (member, last, has_diverged)
            }) as BoxFuture<'static, DivergenceReply>
        };
        if fork_check.truncate_to.is_some() {
            self.shared.truncate_to.send_replace(fork_check.truncate_to);
        }
        Ok(fork_check.members_to_query.into_iter().map(query_member).collect())
    }
}

/// Logs at start-up whether this server can sign.
pub(crate) fn announce(handle: &SigningHandle) {
    match handle.cannot_sign_reason() {
        None => info!("the key share is unlocked: this server votes and signs"),
        Some(reason) if !handle.is_closed() => {
            info!(
                reason,
                "the key share is unlocked: this server will vote and sign once enough members have confirmed that its \
                 data was not rolled back"
            );
        }
        Some(reason) => {
            warn!(reason, "the key share is unavailable: this server still answers, but does not sign")
        }
    }
}
