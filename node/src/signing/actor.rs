//! The witness's task: feeds events to the `engine`, syncs its decisions, and then sends the resulting messages.
//!
//! The engine signs only what is reported to it as synced. One task ([`SigningTask`]) processes new ledger entries,
//! votes and acknowledgements, requests missing ones, gives statements, and stores certificate bundles. Callers of the
//! [`SigningHandle`] use the same engine, but change nothing that must be durable.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed as Cose;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};
use fairpost_witness::keys::IdentityKey;
use futures::StreamExt as _;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{self, sleep_until, timeout};
use tracing::{debug, error, info, warn};

use super::actor_handle::SigningHandle;
use super::disk_storage::{DiskStorage, Error, LocalRaftLog};
use super::engine::{
    AddVoteResult, ClockReading, DurableWrite, MemberIdentity, OutgoingMessage, PARTED_TIME, ROUND_TIME,
    RateLimitedWarning, SignedMessageRebuilder, SigningEngine, VOTED_TOGETHER,
};
use super::inbox::{VoteInbox, VoteInboxSender, inbox};
use super::log_divergence::LogDivergenceNotifier;
use super::own_shares::OwnShares;
use super::persistent_state::SigningState;
use super::quorum_certificate::QuorumCertificateBundle;
use super::refusals::{RecentRefusalsToSign, SigningRequestKind};
use super::store::Store;
use super::vote_tally::ReceivedVote;
use super::wait_for_vote_quorum::QuorumCertificateWaiters;
use super::{metrics, misbehavior};
use crate::host::log_throttle::{LogThrottle, throttled};
use crate::host::shutdown::halted;
use crate::host::stages::Stage;
use crate::host::ticker;
use crate::keys::KeyShareProvider;
use crate::members::PeerRpcClient;
use crate::store::Ledger;

/// How long votes may be missing before they are requested.
const MISSING: Duration = Duration::from_millis(200);
/// Interval between checks for missing votes while the task is idle and none are missing.
const REST: Duration = Duration::from_secs(1);
/// Queue capacity for each member's uncounted votes, and for statement requests.
const QUEUE: usize = 1024;
/// Maximum number of certificate bundles stored with one sync.
const BATCH: usize = 64;
/// Initial delay before retrying a member that did not answer the rollback check. It doubles with each retry.
const PAUSE: Duration = Duration::from_millis(50);
/// Upper limit of that delay.
const LONGEST: Duration = Duration::from_millis(500);

pub struct Options {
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
    pub(super) answer: oneshot::Sender<Result<Cose<RoundChangeStatement>, Error>>,
}

/// A certificate bundle to store, and the channel that is notified once it is durable.
pub(super) type StoreQuorumCertRequest = (QuorumCertificateBundle, oneshot::Sender<()>);
/// A member, and the latest message signed by this server that it has.
type RollbackReply = (u16, Option<Vec<u8>>);
/// A member, this server's last entry, and whether the member has a next entry that this server cannot get.
type Parted = (u16, u64, bool);

/// State shared by the task and its handles: the engine behind a single lock, and the recipients of its messages.
pub(super) struct SharedEngine {
    engine: Mutex<SigningEngine<DiskStorage>>,
    /// The storage that the engine reads, for callers that do not need the engine itself.
    pub(super) past: SignedMessageRebuilder<DiskStorage>,
    pub(super) share: Box<dyn KeyShareProvider + Sync>,
    pub(super) signed: Arc<OwnShares>,
    pub(super) blame: misbehavior::MisbehaviorReporter,
    pub(super) refusals: RecentRefusalsToSign,
    /// The last entry all of whose leaves are certified.
    pub(super) certified: watch::Sender<u64>,
    pub(super) received: VoteInboxSender<ReceivedVote>,
    pub(super) acknowledged: VoteInboxSender<Cose<QuorumCertificateAck>>,
    pub(super) asked: mpsc::Sender<NewVotingRoundRequest>,
    pub(super) handed: mpsc::Sender<StoreQuorumCertRequest>,
    pub(super) clock: fn() -> Timestamp,
    /// Notified when the key share is unlocked, to start the rollback check.
    pub(super) opened: Notify,
    /// Held from the choice of a ballot until that is on disk.
    pub(super) voting: tokio::sync::Mutex<()>,
    /// Wakes the task when an entry was loaded that may lack votes, or a write is pending.
    called: Notify,
    members: Arc<dyn PeerRpcClient>,
    back: watch::Sender<Option<u64>>,
    /// Throttles log lines about invalid messages and forks, by member and kind.
    reported: LogThrottle<(u16, &'static str)>,
}

impl SharedEngine {
    /// Runs `event` on the engine, and immediately delivers the resulting messages. Writes are left to the task.
    pub(super) fn engine<T>(&self, event: impl FnOnce(&mut SigningEngine<DiskStorage>) -> T) -> T {
        let (outcome, messages, has_writes) = {
            let mut engine = self.engine.lock();
            engine.at(ClockReading { instant: Instant::now(), clock: (self.clock)() });
            let outcome = Stage::Witness.serial(|| event(&mut engine));
            (outcome, engine.take_messages(), engine.has_writes())
        };
        messages.into_iter().for_each(|message| self.deliver(message));
        if has_writes {
            self.called.notify_one();
        }
        outcome
    }

    pub(super) const fn store(&self) -> &Store {
        &self.past.facts.store
    }

    fn deliver(&self, message: OutgoingMessage) {
        match message {
            OutgoingMessage::Cast(votes) => self.members.cast(votes),
            OutgoingMessage::Acknowledge(acknowledgements) => self.members.acknowledge(acknowledgements),
            OutgoingMessage::Ask(sequence) => self.members.ask(self.others().collect(), sequence),
            OutgoingMessage::Note { signer, number, bytes } => self.store().note(signer, number, &bytes),
            OutgoingMessage::SetBack => self.past.facts.log.mark_rolled_back(),
            OutgoingMessage::Wake(exchange) => self.past.facts.waiting.wake(&exchange),
            OutgoingMessage::WakeAll => self.past.facts.waiting.wake_all(),
            OutgoingMessage::TakenUp => self.called.notify_one(),
            OutgoingMessage::Certified(sequence) => {
                self.certified.send_if_modified(|last| {
                    let further = *last < sequence;
                    *last = sequence.max(*last);
                    further
                });
            }
            OutgoingMessage::Contradiction(both) => self.blame.votes(*both),
            OutgoingMessage::Forged { from, what, bytes } => self.blame.signature(from, what, &bytes),
            OutgoingMessage::Refused { asked, exchange, round, refusal } => {
                self.refusals.add(asked, &exchange, round, &refusal, (self.clock)());
            }
            OutgoingMessage::Report(report) => self.report(report),
        }
    }

    /// Logs events that other members can trigger, throttled per member and kind.
    fn report(&self, report: RateLimitedWarning) {
        let own = self.past.member.index;
        match report {
            RateLimitedWarning::EntryRefused { sequence, refusal } => {
                throttled!(self.reported, (own, "entry") => warn, sequence, %refusal, "refusing to vote on a log \
                    entry");
            }
            RateLimitedWarning::LeafRefused { leaf, refusal } => throttled!(
                self.reported, (own, "leaf") => warn,
                exchange = %leaf.exchange, round = %leaf.round, verdict = %leaf.verdict, %refusal, "refusing to vote \
                    on a mail's proposed outcome"
            ),
            RateLimitedWarning::Fork { from, signer, sequence, ours, theirs } => throttled!(
                self.reported, (from, "root") => error,
                sequence, %signer, %ours, %theirs, "fork detected: a member's evidence log has a different Merkle root"
            ),
            RateLimitedWarning::VoteIgnored { from, signer, sequence, problem } => throttled!(
                self.reported, (from, "vote") => warn,
                sequence, from, %signer, problem, "ignoring an invalid vote"
            ),
            RateLimitedWarning::AcknowledgementIgnored { from, signer, exchange, problem } => throttled!(
                self.reported, (from, "acknowledgement") => warn,
                %exchange, from, %signer, problem, "ignoring an invalid acknowledgement of a quorum certificate"
            ),
        }
    }

    fn others(&self) -> impl Iterator<Item = u16> + use<> {
        let own = self.past.member.index;
        (0..self.past.member.view.quorum().n() as u16).filter(move |member| *member != own)
    }

    /// Whether a line of this kind would be written now.
    #[cfg(test)]
    pub(super) fn reports(&self, from: u16, what: &'static str) -> bool {
        self.reported.due((from, what)).is_some()
    }
}

pub struct SigningTask {
    pub(super) shared: Arc<SharedEngine>,
    received: VoteInbox<ReceivedVote>,
    acknowledged: VoteInbox<Cose<QuorumCertificateAck>>,
    asked: mpsc::Receiver<NewVotingRoundRequest>,
    handed: mpsc::Receiver<StoreQuorumCertRequest>,
}

impl SigningTask {
    pub fn new(options: Options, store: Store, state: SigningState) -> (Self, SigningHandle) {
        let Options { view, index, identity, ledger, log, signs, clock, incomplete, .. } = options;
        let n = view.quorum().n();
        let (sender, received) = inbox(n, QUEUE);
        let (acknowledger, acknowledged) = inbox(n, QUEUE);
        let (asker, asked) = mpsc::channel(QUEUE);
        let (hands, handed) = mpsc::channel(BATCH);
        match &state {
            SigningState::Lost { expected, found } => error!(
                expected,
                ?found,
                "the record of what this key share has signed (witness database) is missing: this server still \
                 answers, but does not sign"
            ),
            SigningState::RolledBack { own, found } => {
                error!(
                    own,
                    found,
                    "this server's data was rolled back to an older copy: the server still answers, \
                     but does not sign, to avoid contradicting its earlier signatures"
                );
            }
            _ => {}
        }
        let disk =
            DiskStorage { store, ledger, log, signs, waiting: Arc::<QuorumCertificateWaiters>::default() };
        let signed = OwnShares::new(Arc::clone(&view), index);
        let past = SignedMessageRebuilder { member: MemberIdentity { view, index, identity }, facts: disk };
        let now = ClockReading { instant: Instant::now(), clock: clock() };
        let shared = Arc::new(SharedEngine {
            engine: Mutex::new(SigningEngine::new(past.clone(), state, incomplete, now)),
            past,
            share: options.share,
            signed,
            blame: options.blame,
            refusals: RecentRefusalsToSign::default(),
            certified: watch::Sender::new(0),
            received: sender,
            acknowledged: acknowledger,
            asked: asker,
            handed: hands,
            clock,
            opened: Notify::new(),
            voting: tokio::sync::Mutex::default(),
            called: Notify::new(),
            members: options.members,
            back: options.back,
            reported: LogThrottle::default(),
        });
        metrics::share_usable(shared.engine(|engine| engine.may_sign()));
        let handle = SigningHandle::new(Arc::clone(&shared));
        (Self { shared, received, acknowledged, asked, handed }, handle)
    }

    /// Runs until `stop` is signalled or the store fails.
    pub async fn run(mut self, mut stop: watch::Receiver<bool>) -> Result<(), Error> {
        let mut ledger = self.shared.past.facts.ledger.watch();
        let resumed = self.shared.engine(|engine| engine.resume())?;
        self.sync().await?;
        let mut next = resumed.end;
        self.shared.engine(|engine| engine.acknowledge(resumed))?;
        let (mut inquiry, mut parted) = (self.inquire(), FuturesUnordered::new());
        let mut repair = ticker::next(MISSING);
        let (mut seen, mut over) = (0, Vec::new());
        loop {
            let last = *ledger.borrow_and_update();
            self.sync().await?;
            let is_waiting = self.shared.engine(|engine| engine.is_waiting());
            let grown = std::mem::replace(&mut seen, last) != last;
            if grown && (last < next || is_waiting) {
                // What comes again may have its certificate here already.
                self.shared.past.facts.waiting.wake_all();
            }
            // Entries first: a vote on an entry that is not decided here can't be counted.
            if is_waiting {
                // They stay to be voted on, and what others have voted is counted.
                self.count_early(last, []).await?;
            } else {
                while next <= last {
                    next = self.shared.engine(|engine| engine.skip(next, last));
                    next = self.vote(next, last).await?;
                }
            }
            tokio::select! {
                () = halted(&mut stop) => break,
                changed = ledger.changed() => if changed.is_err() { break },
                Some((member, newest)) = inquiry.next() => {
                    if self.shared.engine(|engine| engine.hear(member, newest.as_deref()))? {
                        let touched = self.shared.engine(|engine| engine.add_own_votes())?;
                        self.certify(touched).await?;
                    }
                }
                all = self.received.turn() => {
                    let touched = self.count(all)?;
                    self.certify(touched).await?;
                }
                all = self.acknowledged.turn() => {
                    for member in self.confirm(all).await? {
                        self.acknowledged.hold(member);
                    }
                }
                Some(ask) = self.asked.recv() => self.answer(ask).await?,
                _ = self.handed.recv_many(&mut over, BATCH) => self.keep(std::mem::take(&mut over)).await?,
                () = self.shared.opened.notified() => inquiry = self.inquire(),
                () = self.shared.called.notified() => {}
                Some((member, last, is_parted)) = parted.next() => {
                    self.shared.engine(|engine| engine.on_divergence_reply(member, last, is_parted));
                }
                () = sleep_until(repair) => {
                    self.shared.engine(|engine| {
                        engine.drop_those_of_earlier_epochs()?;
                        let lacking = engine.unacknowledged();
                        engine.acknowledge(lacking)
                    })?;
                    self.sync().await?;
                    let asked = self.shared.engine(|engine| engine.repair());
                    parted.extend(self.look_for_branch()?);
                    repair = ticker::next(if asked { MISSING } else { REST });
                    continue;
                }
            }
            // What has just happened may be followed by less than it should.
            repair = repair.min(time::Instant::now() + MISSING);
        }
        self.sync().await?;
        Ok(self.shared.store().write_newest().await?)
    }

    /// Syncs the engine's pending writes in order, and reports each back to it. The signatures that depend on a write
    /// are sent only then.
    pub(super) async fn sync(&self) -> Result<(), Error> {
        while let Some(write) = self.shared.engine(|engine| engine.take_write()) {
            self.write(write.content()).await?;
            self.shared.engine(|engine| engine.synced(write))?;
        }
        Ok(())
    }

    async fn write(&self, write: &DurableWrite) -> Result<(), Error> {
        let store = self.shared.store();
        match write {
            DurableWrite::Ballots { choices, receipts, .. } => store.choose(choices, receipts).await?,
            DurableWrite::Certificates { tallies, vouched } => {
                if let Some(sequence) = vouched {
                    store.set_checkpoint(*sequence);
                }
                store.put_certificates(tallies).await?;
            }
            DurableWrite::Acknowledged { fresh, .. } => store.acknowledge(fresh).await?,
            DurableWrite::Quorums(quorums) => {
                let quorums = quorums.iter().map(|(last, held)| (last.exchange, last.round, held.clone()));
                store.put_acknowledgements(&quorums.collect::<Vec<_>>()).await?;
            }
            DurableWrite::Statement { exchange, round, stated, openings } => {
                store.state(exchange, *round, stated.clone(), openings).await?;
            }
            DurableWrite::RolledBack { own, found } => store.roll_back(*own, *found).await?,
        }
        Ok(())
    }

    /// Votes on the entries from `next` to at most `last`, with one sync. Returns the next sequence.
    pub(super) async fn vote(&mut self, next: u64, last: u64) -> Result<u64, Error> {
        self.consult(next, last).await?;
        let voting = self.shared.voting.lock().await;
        let behind = self.shared.engine(|engine| engine.vote(next, last))?;
        self.sync().await?;
        drop(voting);
        self.count_early(behind - 1, next..behind).await?;
        // Also where nothing was certified: that is what has to be bounded.
        self.shared.engine(|engine| engine.forget());
        Ok(behind)
    }

    /// Queries the previous epoch about its exchanges in the entries to be voted on next. Exchanges for which the
    /// response is too late need a later round.
    async fn consult(&self, next: u64, last: u64) -> Result<(), Error> {
        let disk = &self.shared.past.facts;
        let revocations = disk.ledger.tenure().revocations();
        if !revocations.is_complete() {
            let _ = time::timeout(ROUND_TIME, revocations.completed()).await;
        }
        if disk.ledger.tenure().lacks_closings() {
            let mut leaves = Vec::new();
            for sequence in (next..=last).take(VOTED_TOGETHER) {
                leaves.extend(disk.ledger.block(sequence)?.into_iter().flat_map(|block| block.leaves));
            }
            let all = join_all(leaves.iter().map(|leaf| disk.consult(&leaf.exchange)));
            let _ = time::timeout(ROUND_TIME, all).await;
        }
        Ok(())
    }

    /// Counts votes that came before their entries, and certifies those and `more`.
    async fn count_early(&mut self, last: u64, more: impl IntoIterator<Item = u64>) -> Result<(), Error> {
        let early = self.shared.engine(|engine| engine.take_early(last));
        let mut touched = self.count(early)?;
        touched.extend(more);
        self.certify(touched).await
    }

    /// Counts votes, each paired with its sender. Returns the entries that gained votes.
    pub(super) fn count(&mut self, received: Vec<(u16, ReceivedVote)>) -> Result<BTreeSet<u64>, Error> {
        let mut touched = BTreeSet::new();
        for (from, vote) in received {
            let sequence = vote.vote.payload().sequence;
            // One at a time: who asks the engine meanwhile waits for one signature, and not for all.
            match self.shared.engine(|engine| engine.count(from, vote))? {
                AddVoteResult::New => drop(touched.insert(sequence)),
                AddVoteResult::Forged => self.received.hold(from),
                AddVoteResult::Nothing => {}
            }
        }
        Ok(touched)
    }

    /// Stores, with one sync, the certificates of these entries' leaves that a quorum has voted for by now.
    pub(super) async fn certify(&self, sequences: impl IntoIterator<Item = u64>) -> Result<(), Error> {
        self.shared.engine(|engine| engine.certify(sequences));
        self.sync().await
    }

    /// Counts acknowledgements, each paired with its sender. Returns the senders of any that no honest member sends.
    pub(super) async fn confirm(
        &self,
        received: Vec<(u16, Cose<QuorumCertificateAck>)>,
    ) -> Result<BTreeSet<u16>, Error> {
        let (mut quorums, mut forgers) = (Vec::new(), BTreeSet::new());
        for (from, signed) in received {
            match self.shared.engine(|engine| engine.confirm(from, signed))? {
                Ok(quorum) => quorums.extend(quorum),
                Err(_) => drop(forgers.insert(from)),
            }
        }
        self.shared.engine(|engine| engine.keep_quorums(quorums));
        self.sync().await?;
        Ok(forgers)
    }

    /// Answers a statement request. Fails only if the disk cannot be written.
    async fn answer(&self, ask: NewVotingRoundRequest) -> Result<(), Error> {
        let NewVotingRoundRequest { exchange, round, answer } = ask;
        self.sync().await?;
        let decided = self.shared.engine(|engine| engine.state_round(&exchange, round));
        self.sync().await?;
        let stated = decided.and_then(|()| {
            let stated = self.shared.engine(|engine| engine.statement(&exchange, round))?;
            stated.ok_or_else(|| {
                Error::Closed("failed to store this server's request for a new voting round".into())
            })
        });
        if let Err(Error::Refused(refusal)) = &stated {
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
        // Whoever asked may have given up.
        let _ = answer.send(stated);
        Ok(())
    }

    /// Stores certificate bundles with one sync, and notifies the waiters.
    async fn keep(&self, waiting: Vec<StoreQuorumCertRequest>) -> Result<(), Error> {
        let (handed, kept): (Vec<QuorumCertificateBundle>, Vec<oneshot::Sender<()>>) =
            waiting.into_iter().unzip();
        self.shared.store().take_over(&handed).await?;
        for kept in kept {
            // Whoever handed it over may have given up.
            let _ = kept.send(());
        }
        Ok(())
    }

    /// Asks every other member for this server's latest signature, retrying until it answers. Even a member beyond the
    /// required number may know of a later one.
    fn inquire(&self) -> FuturesUnordered<BoxFuture<'static, RollbackReply>> {
        let answers = FuturesUnordered::new();
        if !self.shared.engine(|engine| engine.is_waiting()) {
            return answers;
        }
        for member in self.shared.others() {
            let members = Arc::clone(&self.shared.members);
            let asking = async move {
                let mut pause = PAUSE;
                loop {
                    match members.newest(member).await {
                        Ok(newest) => return (member, newest),
                        Err(problem) => debug!(
                            member,
                            problem,
                            "a member did not answer the check for whether this server's data was rolled back; retrying"
                        ),
                    }
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(LONGEST);
                }
            };
            answers.push(Box::pin(asking) as BoxFuture<'static, RollbackReply>);
        }
        answers
    }

    /// Checks whether this server must truncate a fork, and if so publishes the entry to truncate to. Returns the
    /// pending replies of members that were asked whether their next entry is one that this server cannot get.
    fn look_for_branch(&self) -> Result<Vec<BoxFuture<'static, Parted>>, Error> {
        if self.shared.back.borrow().is_some() {
            return Ok(Vec::new());
        }
        // Before the engine looks at the entries: the others must not take one that has just come for one that can't
        // come any more.
        let position = self.shared.past.facts.ledger.position()?;
        let direction = self.shared.engine(|engine| engine.look_for_branch())?;
        let last = direction.last;
        let ask = |member| {
            let asked =
                position.clone().map(|position| self.shared.members.parted(member, last + 1, position));
            Box::pin(async move {
                let parted = match asked {
                    Some(answer) => timeout(PARTED_TIME, answer).await.unwrap_or(false),
                    None => false,
                };
                (member, last, parted)
            }) as BoxFuture<'static, Parted>
        };
        if direction.back.is_some() {
            self.shared.back.send_replace(direction.back);
        }
        Ok(direction.ask.into_iter().map(ask).collect())
    }
}

/// Logs at start-up whether this server can sign.
pub fn announce(handle: &SigningHandle) {
    match handle.closed_because() {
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
