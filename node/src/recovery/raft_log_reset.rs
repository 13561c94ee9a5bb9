//! Log reset: stalled members agree to restart the Raft log in a new era.
//!
//! # Specification
//!
//! A Byzantine leader can leave honest members with incompatible logs, even after each has truncated as far as it may
//! ([`super::log_fork`]). So when work is pending and a quorum is reachable but nothing progresses, they begin a new
//! era ([`fairpost_proto::raft_log_reset`]):
//!
//! 1. A member **stalls** while a command is pending or the log has grown, and no quorum signs a longer log. That time
//!    counts only while this member is healthy, and a quorum of healthy members answers promptly. It votes for the next
//!    era after seconds if there is a sign of a fork, otherwise after minutes. A member that sees more than `f` such
//!    votes joins them. A checkpoint withdraws its vote.
//! 2. The era's designated member signs the start, with a quorum's votes. If it does not, the following era has the
//!    next member in rotation.
//! 3. A member that receives a start stores it and restarts ([`super::apply_log_reset`]). One that was down learns of
//!    it from the others, because a member without a leader asks.
//!
//! If the new era makes no progress either, the next begins after twice the time. Of `f + 1` consecutive starters, one
//! is honest.
//!
//! # Relies on
//!
//! A level above 1: a level 1 cluster may still include a version without eras.
//!
//! # Details
//!
//! - A member is healthy if it is not paused, can sign, has a correct clock, and has a disk with free space that syncs
//!   promptly.
//! - Without a sign of a fork, a member waits for two minutes or three progress timeouts, whichever is longer. The
//!   signs are conflicting entries, conflicting votes, and another member's vote for a reset.
//! - The era starts at the latest checkpoint that the votes name. Each member rolls its ledger back to where it
//!   diverges from that entry's history. Members that lack the entry receive a snapshot, and all resubmit their
//!   evidence.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::raft_log_reset::{self, EraId, LANDMARKS, LedgerEntryId, ResetStartingPoint, ResetVote};
use fairpost_witness::keys::IdentityKey;
use futures::future::join_all;
use metrics::{Unit, describe_gauge, gauge};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep_until, timeout};
use tracing::{debug, error, info, warn};

use super::apply_log_reset::{first, history};
use super::stall_detection::{ClusterObservation, StallDetector, StallTimer, VotesToDiscardRaftLog};
use crate::consensus::{self, LogStore};
use crate::host::shutdown::halted;
use crate::host::{clock, ticker};
use crate::members::{LogResetStatus, PeerRpcClient};
use crate::signing;
use crate::store::Ledger;

/// Interval between checks for a stall.
const EVERY: Duration = Duration::from_secs(1);
/// How long a member is leaderless or stalled before it asks whether the others have begun another era.
const ASKS: Duration = Duration::from_secs(2);
/// How long others may vote for a reset before this member joins them.
const FOLLOWS: Duration = Duration::from_secs(2);
/// How long a healthy member takes at most for an answer or a synced write.
const PROMPT: Duration = Duration::from_secs(1);
/// How long a member counts as healthy after its self-check. A check may meanwhile wait for a silent member.
const HEALTHY: Duration = Duration::from_secs(4);
/// Age at which a member signs its reset vote again, with a later timestamp.
const AGAIN: Duration = Duration::from_secs(15);

/// Counts the parties' commands that are waiting to be committed. Clones share the count.
#[derive(Clone, Debug, Default)]
pub struct UncommittedRequestCounter(Arc<AtomicUsize>);

/// Counts one pending command until it is dropped.
pub struct UncommittedRequestGuard(UncommittedRequestCounter);

impl Drop for UncommittedRequestGuard {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl UncommittedRequestCounter {
    pub fn enter(&self) -> UncommittedRequestGuard {
        self.0.fetch_add(1, Ordering::Relaxed);
        UncommittedRequestGuard(self.clone())
    }

    fn is_any(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }
}

pub struct Options {
    pub view: Arc<View>,
    pub index: u16,
    pub identity: Arc<IdentityKey>,
    pub ledger: Ledger,
    pub log: LogStore,
    pub witness: signing::SigningHandle,
    pub consensus: consensus::RaftHandle,
    pub members: Arc<dyn PeerRpcClient>,
    pub waiting: UncommittedRequestCounter,
    /// Whether the disk has room for new exchanges.
    pub has_room: Box<dyn Fn() -> bool + Send + Sync>,
    /// The current era's starting point; `None` in the first era.
    pub beginning: Option<ResetStartingPoint>,
    /// Set when this node must restart to begin another era.
    pub begins: watch::Sender<bool>,
}

struct Inner {
    options: Options,
    calls: Mutex<VotesToDiscardRaftLog>,
    /// This member's reset vote, and when it was signed.
    own: Mutex<Option<(Signed<ResetVote>, Instant)>>,
    /// When this member last found itself healthy.
    healthy_at: Mutex<Option<Instant>>,
    /// Whether another member has asked since the last look.
    was_asked: AtomicBool,
}

/// Runs the log reset protocol, and answers the other members. Clones share their state.
#[derive(Clone)]
pub struct LogResetHandle(Arc<Inner>);

/// Why a look failed, for the log.
type Problem = Box<dyn std::error::Error + Send + Sync>;

impl LogResetHandle {
    pub fn new(options: Options) -> Self {
        let running = options.beginning.as_ref().map_or(0, |beginning| beginning.era);
        gauge!("fairpost_era").set(f64::from(running));
        let calls = Mutex::new(VotesToDiscardRaftLog::new(Arc::clone(&options.view), options.index, running));
        let (own, healthy_at, was_asked) = Default::default();
        Self(Arc::new(Inner { options, calls, own, healthy_at, was_asked }))
    }

    /// This node's current era.
    pub fn running(&self) -> u32 {
        self.0.calls.lock().running()
    }

    /// Handles a member's log reset state, and returns this member's. Unless known to be healthy, this member answers
    /// only to report a later era, because an answer counts towards the quorum that should be making progress.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub async fn answer(
        &self,
        from: u16,
        news: LogResetStatus,
    ) -> Result<Option<LogResetStatus>, consensus::LogError> {
        let theirs = news.era;
        self.0.was_asked.store(true, Ordering::Relaxed);
        self.hear(from, news).await;
        let mut own = self.news()?;
        if theirs < own.era {
            return Ok(Some(own));
        }
        own.start.clear();
        Ok(self.0.healthy_at.lock().is_some_and(|at| at.elapsed() < HEALTHY).then_some(own))
    }

    /// What this member has to tell.
    fn news(&self) -> Result<LogResetStatus, consensus::LogError> {
        let call = self.0.own.lock().as_ref().map(|(call, _)| call.bytes().to_vec()).unwrap_or_default();
        let start = self.0.options.log.era_start()?.unwrap_or_default();
        Ok(LogResetStatus { era: self.running(), call, start })
    }

    async fn hear(&self, from: u16, news: LogResetStatus) {
        match Signed::parse(&news.call) {
            Ok(call) => self.0.calls.lock().hear(from, call, clock::now(), Instant::now()),
            Err(_) => self.0.calls.lock().withdraw(from),
        }
        if !news.start.is_empty() {
            self.consider(from, &news.start).await;
        }
    }

    /// Has this node begin an era that a member shows, if it should.
    async fn consider(&self, from: u16, start: &[u8]) {
        let Options { view, log, witness, begins, .. } = &self.0.options;
        let checked = Signed::<raft_log_reset::LogResetAnnouncement>::parse(start)
            .map_err(raft_log_reset::Error::from)
            .and_then(|signed| {
                let number = signed.payload().era.number;
                if number > self.running() {
                    raft_log_reset::check(view, &signed).map(Some)
                } else {
                    Ok(None)
                }
            });
        let beginning = match checked {
            Ok(Some(beginning)) => beginning,
            Ok(None) => return,
            Err(problem) => {
                return debug!(from, %problem, "a member sent an invalid message about resetting the Raft log");
            }
        };
        let accepted = self.0.calls.lock().begins(from, &beginning, witness.checkpoint(), clock::now());
        if !accepted || *begins.borrow() {
            return;
        }
        match log.plan_era(start).await {
            Ok(()) => {
                warn!(
                    era = beginning.era,
                    at = first(&beginning).sequence,
                    "the members are resetting the Raft log"
                );
                begins.send_replace(true);
            }
            Err(error) => error!(%error, "failed to store the members' decision to reset the Raft log"),
        }
    }

    /// Checks periodically whether the log is stalled, until `stop` is signalled.
    pub async fn run(self, mut stop: watch::Receiver<bool>) {
        if self.0.options.view.quorum().f() == 0 {
            // Nobody is expected to lie.
            return;
        }
        let mut looks = Looks::default();
        loop {
            let due = ticker::next(EVERY);
            let look = async {
                sleep_until(due).await;
                self.look(&mut looks, due.elapsed() > PROMPT / 2).await
            };
            let looked = tokio::select! {
                () = halted(&mut stop) => return,
                looked = look => looked,
            };
            if let Err(error) = looked {
                warn!(%error, "failed to check whether the log is stalled");
            }
        }
    }

    async fn look(&self, looks: &mut Looks, was_paused: bool) -> Result<(), Problem> {
        let Options { view, ledger, log, witness, consensus, waiting, beginning, .. } = &self.0.options;
        let (now, vouched) = (Instant::now(), witness.checkpoint());
        let waits = waiting.is_any() || witness.lacks_votes()?;
        let still = looks.own.look(vouched, waits, now).unwrap_or_default();
        gauge!("fairpost_standstill_seconds").set(still.as_secs_f64());
        let (is_called, is_led) = (self.0.calls.lock().is_called(now), consensus.leader().is_some());
        let called = looks.called.look(vouched, is_called, now).unwrap_or_default();
        let leaderless = looks.leaderless.look(vouched, !is_led, now).unwrap_or_default();

        // The check writes to the disk, so it is made only when somebody needs it.
        let is_needed = self.0.was_asked.swap(false, Ordering::Relaxed) || still >= ASKS || is_called;
        let is_healthy = is_needed && !was_paused && self.is_healthy().await;
        *self.0.healthy_at.lock() = is_healthy.then(Instant::now);
        let in_vain = beginning.as_ref().is_some_and(|beginning| vouched <= first(beginning).sequence);
        let healthy_for = looks.quorum_at.take().filter(|_| is_healthy).map(|at| now - at);
        let needs_era = looks.stall.needs_era(ClusterObservation {
            vouched,
            is_stalled: still >= ASKS,
            healthy_for: healthy_for.unwrap_or_default().min(HEALTHY),
            has_sign: witness.has_sign_of_fork()? || self.0.calls.lock().is_any(now),
            progress_timeout: consensus.progress_timeout(),
            eras_in_vain: if in_vain { log.unsuccessful_resets()? } else { 0 },
        });
        let had_called = self.0.own.lock().is_some();
        let follows = is_called && called >= FOLLOWS;
        let calls = is_healthy && ledger.level(view) > FeatureLevel::FIRST && (needs_era || follows);
        if calls {
            self.call(now, still)?;
        } else {
            *self.0.own.lock() = None;
        }
        if calls || had_called || still.max(leaderless) >= ASKS {
            let prompt = self.tell(self.news()?).await;
            looks.quorum_at = (is_healthy && prompt + 1 >= view.quorum().q()).then_some(now);
            self.start(now).await?;
        }
        Ok(())
    }

    /// Whether nothing on this node keeps a quorum with it from making progress.
    async fn is_healthy(&self) -> bool {
        let Options { ledger, witness, consensus, has_room, .. } = &self.0.options;
        let is_responsive = async { ledger.probe().await.is_ok() && consensus.is_healthy().await };
        witness.may_sign()
            && consensus.has_all()
            && !consensus.is_clock_wrong()
            && has_room()
            && timeout(PROMPT, is_responsive).await.unwrap_or(false)
    }

    /// Calls for the next era.
    fn call(&self, now: Instant, still: Duration) -> Result<(), Problem> {
        let Options { view, identity, .. } = &self.0.options;
        let number = self.0.calls.lock().want(now);
        let mut own = self.0.own.lock();
        let is_fresh = |(call, signed): &(Signed<ResetVote>, Instant)| {
            call.payload().era.number == number && now.duration_since(*signed) < AGAIN
        };
        if own.as_ref().is_some_and(is_fresh) {
            return Ok(());
        }
        info!(
            era = number,
            ?still,
            "the log is stalled: this server votes to discard the Raft log and restart Raft from the last \
             entry that the members have in common"
        );
        let call =
            ResetVote { era: EraId::new(view, number), clock: clock::now(), landmarks: self.landmarks()? };
        *own = Some((identity.sign(call), now));
        Ok(())
    }

    /// The last checkpoint, and some earlier entries at exponentially growing distances.
    fn landmarks(&self) -> Result<Vec<LedgerEntryId>, Problem> {
        let Options { ledger, witness, .. } = &self.0.options;
        let last = witness.checkpoint().min(ledger.last());
        let places = std::iter::once(0).chain((0..u64::BITS).map(|power| 1_u64 << power));
        let places = places.map_while(|back| last.checked_sub(back)).take_while(|sequence| *sequence > 0);
        let mut landmarks = Vec::new();
        for sequence in places.take(LANDMARKS) {
            if let Some(history) = history(ledger, sequence)? {
                landmarks.push(LedgerEntryId { sequence, history });
            }
        }
        Ok(landmarks)
    }

    /// Begins the era that is called for, if it is this member's turn and enough call.
    async fn start(&self, now: Instant) -> Result<(), Problem> {
        let Options { index, identity, ledger, .. } = &self.0.options;
        let Some((own, _)) = self.0.own.lock().clone() else { return Ok(()) };
        let has = |landmark: &LedgerEntryId| {
            history(ledger, landmark.sequence).is_ok_and(|history| history == Some(landmark.history))
        };
        let Some(start) = self.0.calls.lock().start(&own, has, now) else { return Ok(()) };
        let start = identity.sign(start).bytes().to_vec();
        // Those who don't hear of it now are shown it when they ask.
        self.tell(LogResetStatus { start: start.clone(), ..self.news()? }).await;
        self.consider(*index, &start).await;
        Ok(())
    }

    /// Tells all others, and hears what they have to tell. Returns how many have answered promptly.
    async fn tell(&self, news: LogResetStatus) -> usize {
        let Options { view, index, members, .. } = &self.0.options;
        let others = (0_u16..).zip(view.members()).map(|(member, _)| member).filter(|member| member != index);
        let asked = Instant::now();
        let told = others.map(|member| {
            let answer = members.heal(member, news.clone());
            async move { (member, answer.await, asked.elapsed()) }
        });
        let mut prompt = 0;
        for (member, answer, took) in join_all(told).await {
            match answer {
                Ok(news) => {
                    prompt += usize::from(took < PROMPT);
                    self.hear(member, news).await;
                }
                Err(problem) => {
                    debug!(member, problem, "failed to ask a member whether the Raft log has been reset")
                }
            }
        }
        prompt
    }
}

/// What this node has seen since it started.
#[derive(Default)]
struct Looks {
    own: StallTimer,
    called: StallTimer,
    leaderless: StallTimer,
    stall: StallDetector,
    /// When the last look began, if a healthy quorum answered in it.
    quorum_at: Option<Instant>,
}

pub fn describe() {
    describe_gauge!("fairpost_era", "Times that the members have reset the Raft log.");
    gauge!("fairpost_era").set(0.0);
    describe_gauge!(
        "fairpost_standstill_seconds",
        Unit::Seconds,
        "How long work has been pending on this server without a new checkpoint signed by a quorum."
    );
    gauge!("fairpost_standstill_seconds").set(0.0);
}
