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
//! A reset can wipe honest ledgers, because a vote does not prove its checkpoint. So at level 5, where direct rounds
//! decide mails without the log, a member raises an alarm instead of voting. It still begins an era that `f + 1`
//! members have begun, since they may have done so before the upgrade.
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
use fairpost_proto::raft_log_reset::{
    self, EraId, LANDMARKS as MAX_LANDMARKS, LedgerEntryId, ResetStartingPoint, ResetVote,
};
use fairpost_witness::keys::IdentityKey;
use futures::future::join_all;
use metrics::{Unit, describe_gauge, gauge};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::{sleep_until, timeout};
use tracing::{debug, error, info, warn};

use super::apply_log_reset::{first as era_start_entry, history_digest};
use super::stall_detection::{ClusterObservation, ResetVoteTracker, StallDetector, StallTimer};
use crate::consensus::{self, LogStore};
use crate::host::conditions::{ConditionKind, Conditions, ScopedCondition};
use crate::host::shutdown::wait_for_shutdown;
use crate::host::{clock, ticker};
use crate::members::{LogResetStatus, PeerRpcClient};
use crate::signing;
use crate::store::Ledger;

/// Interval between checks for a stall.
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a member is leaderless or stalled before it asks whether the others have begun another era.
const POLL_PEERS_AFTER: Duration = Duration::from_secs(2);
/// How long others may vote for a reset before this member joins them.
const JOIN_VOTE_AFTER: Duration = Duration::from_secs(2);
/// How long a healthy member takes at most for an answer or a synced write.
const MAX_HEALTHY_LATENCY: Duration = Duration::from_secs(1);
/// How long a member counts as healthy after its self-check. A check may meanwhile wait for a silent member.
const HEALTH_CHECK_VALIDITY: Duration = Duration::from_secs(4);
/// Age at which a member signs its reset vote again, with a later timestamp.
const VOTE_RENEWAL_INTERVAL: Duration = Duration::from_secs(15);
/// What a member reports at level 5, where it would otherwise vote for a reset.
const STALL_ALARM: &str = "its log makes no progress although a quorum is healthy, so mails are decided slowly. \
    `fairpostctl key refresh` starts a new log; if that one stalls too, a member may be compromised";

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

    fn has_pending(&self) -> bool {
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
    /// Counts the commands that wait to be committed.
    pub waiting: UncommittedRequestCounter,
    /// Whether the disk has room for new exchanges.
    pub has_room: Box<dyn Fn() -> bool + Send + Sync>,
    /// The current era's starting point; `None` in the first era.
    pub beginning: Option<ResetStartingPoint>,
    /// Set when this node must restart to begin another era.
    pub begins: watch::Sender<bool>,
    pub conditions: Conditions,
}

struct Inner {
    options: Options,
    reset_votes: Mutex<ResetVoteTracker>,
    /// This member's reset vote, and when it was signed.
    own_vote: Mutex<Option<(Signed<ResetVote>, Instant)>>,
    /// When this member last found itself healthy.
    healthy_at: Mutex<Option<Instant>>,
    /// Whether another member has requested this one's status since the last stall check.
    was_polled: AtomicBool,
}

/// Runs the log reset protocol, and answers the other members. Clones share their state.
#[derive(Clone)]
pub struct LogResetHandle(Arc<Inner>);

/// Why a stall check failed, for logging.
type CheckError = Box<dyn std::error::Error + Send + Sync>;

impl LogResetHandle {
    pub fn new(options: Options) -> Self {
        let era = options.beginning.as_ref().map_or(0, |starting_point| starting_point.era);
        gauge!("fairpost_era").set(f64::from(era));
        let reset_votes = Mutex::new(ResetVoteTracker::new(Arc::clone(&options.view), options.index, era));
        let (own_vote, healthy_at, was_polled) = Default::default();
        Self(Arc::new(Inner { options, reset_votes, own_vote, healthy_at, was_polled }))
    }

    /// The tracker, after telling it whether this member has reached level 5 by now.
    fn tracker_at_current_level(&self) -> MutexGuard<'_, ResetVoteTracker> {
        let mut tracker = self.0.reset_votes.lock();
        if self.0.options.ledger.uses_direct_rounds(&self.0.options.view) {
            tracker.abstain();
        }
        tracker
    }

    /// This node's current era.
    pub fn current_era(&self) -> u32 {
        self.0.reset_votes.lock().current_era()
    }

    /// Handles a peer's log reset status, and returns this member's. Returns `None` unless this member is known to be
    /// healthy or is in a later era, because the peer counts each answer towards a healthy quorum.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub async fn exchange_status(
        &self,
        from: u16,
        peer_status: LogResetStatus,
    ) -> Result<Option<LogResetStatus>, consensus::LogError> {
        let peer_era = peer_status.era;
        self.0.was_polled.store(true, Ordering::Relaxed);
        self.handle_peer_status(from, peer_status).await;
        let mut own_status = self.own_status()?;
        if peer_era < own_status.era {
            return Ok(Some(own_status));
        }
        // Only a peer in an earlier era needs the announcement (`start`) of this one.
        own_status.start.clear();
        Ok(self
            .0
            .healthy_at
            .lock()
            .is_some_and(|at| at.elapsed() < HEALTH_CHECK_VALIDITY)
            .then_some(own_status))
    }

    /// This member's era, its signed reset vote (`call`), and the announcement that began the era (`start`).
    fn own_status(&self) -> Result<LogResetStatus, consensus::LogError> {
        let vote = self.0.own_vote.lock().as_ref().map(|(vote, _)| vote.bytes().to_vec()).unwrap_or_default();
        let announcement = self.0.options.log.era_start()?.unwrap_or_default();
        Ok(LogResetStatus { era: self.current_era(), call: vote, start: announcement })
    }

    /// Records or withdraws a member's reset vote (`call`), and handles the announcement of an era (`start`), if any.
    async fn handle_peer_status(&self, from: u16, peer_status: LogResetStatus) {
        match Signed::parse(&peer_status.call) {
            Ok(vote) => self.0.reset_votes.lock().record_vote(from, vote, clock::now(), Instant::now()),
            Err(_) => self.0.reset_votes.lock().withdraw(from),
        }
        if !peer_status.start.is_empty() {
            self.handle_announcement(from, &peer_status.start).await;
        }
    }

    /// Verifies a member's announcement of a later era. If it is acceptable, stores it and requests a restart.
    async fn handle_announcement(&self, from: u16, announcement: &[u8]) {
        let Options { view, log, witness, begins: restart_sender, .. } = &self.0.options;
        let verified = Signed::<raft_log_reset::LogResetAnnouncement>::parse(announcement)
            .map_err(raft_log_reset::Error::from)
            .and_then(|signed| {
                let announced_era = signed.payload().era.number;
                if announced_era > self.current_era() {
                    raft_log_reset::check(view, &signed).map(Some)
                } else {
                    Ok(None)
                }
            });
        let starting_point = match verified {
            Ok(Some(starting_point)) => starting_point,
            Ok(None) => return,
            Err(problem) => {
                return debug!(from, %problem, "a member sent an invalid message about resetting the Raft log");
            }
        };
        let should_begin_era = self.tracker_at_current_level().should_begin_era(
            from,
            &starting_point,
            witness.checkpoint(),
            clock::now(),
        );
        if !should_begin_era || *restart_sender.borrow() {
            return;
        }
        match log.plan_era(announcement).await {
            Ok(()) => {
                warn!(
                    era = starting_point.era,
                    at = era_start_entry(&starting_point).sequence,
                    "the members are resetting the Raft log"
                );
                restart_sender.send_replace(true);
            }
            Err(error) => error!(%error, "failed to store the members' decision to reset the Raft log"),
        }
    }

    /// Checks periodically whether the log is stalled, until `stop` is signalled.
    pub async fn run(self, mut stop: watch::Receiver<bool>) {
        if self.0.options.view.quorum().f() == 0 {
            // Only a Byzantine leader makes a reset necessary, and this cluster tolerates none.
            return;
        }
        let mut timers = StallTimers::default();
        let subject = format!("stalled log {}", self.0.options.view.epoch());
        let alarm = self.0.options.conditions.scoped(ConditionKind::Epoch, subject);
        loop {
            let check_at = ticker::next(STALL_CHECK_INTERVAL);
            let check = async {
                sleep_until(check_at).await;
                self.check_for_stall(&mut timers, &alarm, check_at.elapsed() > MAX_HEALTHY_LATENCY / 2).await
            };
            let result = tokio::select! {
                () = wait_for_shutdown(&mut stop) => return,
                result = check => result,
            };
            if let Err(error) = result {
                warn!(%error, "failed to check whether the log is stalled");
            }
        }
    }

    /// Updates the stall timers, casts or withdraws this member's vote for a log reset, and polls the others if needed.
    /// `was_paused` means that this check began late, as when the process was suspended.
    async fn check_for_stall(
        &self,
        timers: &mut StallTimers,
        alarm: &ScopedCondition,
        was_paused: bool,
    ) -> Result<(), CheckError> {
        let Options {
            view,
            ledger,
            log,
            witness,
            consensus,
            waiting: uncommitted_requests,
            beginning: starting_point,
            ..
        } = &self.0.options;
        let (now, checkpoint) = (Instant::now(), witness.checkpoint());
        let has_pending_work = uncommitted_requests.has_pending() || witness.lacks_votes()?;
        let stalled_for = timers.pending_work.update(checkpoint, has_pending_work, now).unwrap_or_default();
        gauge!("fairpost_standstill_seconds").set(stalled_for.as_secs_f64());
        let (has_honest_vote, has_leader) =
            (self.0.reset_votes.lock().has_honest_vote(now), consensus.leader().is_some());
        let others_voting_for =
            timers.others_voting.update(checkpoint, has_honest_vote, now).unwrap_or_default();
        let leaderless_for = timers.leaderless.update(checkpoint, !has_leader, now).unwrap_or_default();

        // The health check writes to the disk, so it runs only when its result is needed.
        let needs_health_check = self.0.was_polled.swap(false, Ordering::Relaxed)
            || stalled_for >= POLL_PEERS_AFTER
            || has_honest_vote;
        let is_healthy = needs_health_check && !was_paused && self.is_healthy().await;
        *self.0.healthy_at.lock() = is_healthy.then(Instant::now);
        let era_made_no_progress = starting_point
            .as_ref()
            .is_some_and(|starting_point| checkpoint <= era_start_entry(starting_point).sequence);
        let healthy_for = timers.healthy_quorum_at.take().filter(|_| is_healthy).map(|at| now - at);
        let needs_reset = timers.detector.needs_reset(ClusterObservation {
            checkpoint,
            is_stalled: stalled_for >= POLL_PEERS_AFTER,
            healthy_for: healthy_for.unwrap_or_default().min(HEALTH_CHECK_VALIDITY),
            has_sign_of_fork: witness.has_sign_of_fork()? || self.0.reset_votes.lock().has_any_vote(now),
            progress_timeout: consensus.progress_timeout(),
            unsuccessful_resets: if era_made_no_progress { log.unsuccessful_resets()? } else { 0 },
        });
        let had_voted = self.0.own_vote.lock().is_some();
        let should_join_vote = has_honest_vote && others_voting_for >= JOIN_VOTE_AFTER;
        // At level 5 a member raises an alarm instead of voting.
        let abstains = self.tracker_at_current_level().abstains();
        // An epoch that has ended signs nothing, and its log no longer matters.
        alarm.update((abstains && needs_reset && witness.may_sign()).then(|| STALL_ALARM.to_owned()));
        let should_vote = !abstains
            && is_healthy
            && ledger.level(view) > FeatureLevel::FIRST
            && (needs_reset || should_join_vote);
        if should_vote {
            self.vote_for_reset(now, stalled_for)?;
        } else {
            *self.0.own_vote.lock() = None;
        }
        if should_vote || had_voted || stalled_for.max(leaderless_for) >= POLL_PEERS_AFTER {
            let prompt_responses = self.broadcast_status(self.own_status()?).await;
            timers.healthy_quorum_at =
                (is_healthy && prompt_responses + 1 >= view.quorum().q()).then_some(now);
            self.announce_era_if_starter(now).await?;
        }
        Ok(())
    }

    /// Whether nothing on this node keeps a quorum with it from making progress.
    async fn is_healthy(&self) -> bool {
        let Options { ledger, witness, consensus, has_room: has_disk_space, .. } = &self.0.options;
        let is_responsive = async { ledger.probe().await.is_ok() && consensus.is_healthy().await };
        witness.may_sign()
            && consensus.has_all()
            && !consensus.is_clock_wrong()
            && has_disk_space()
            && timeout(MAX_HEALTHY_LATENCY, is_responsive).await.unwrap_or(false)
    }

    /// Signs a vote for a log reset, unless this member has a recent one for the same era.
    fn vote_for_reset(&self, now: Instant, stalled_for: Duration) -> Result<(), CheckError> {
        let Options { view, identity, .. } = &self.0.options;
        let target_era = self.0.reset_votes.lock().update_target_era(now);
        let mut own_vote = self.0.own_vote.lock();
        let is_fresh = |(vote, signed_at): &(Signed<ResetVote>, Instant)| {
            vote.payload().era.number == target_era && now.duration_since(*signed_at) < VOTE_RENEWAL_INTERVAL
        };
        if own_vote.as_ref().is_some_and(is_fresh) {
            return Ok(());
        }
        info!(
            era = target_era,
            still = ?stalled_for,
            "the log is stalled: this server votes to discard the Raft log and restart Raft from the last \
             entry that the members have in common"
        );
        let vote = ResetVote {
            era: EraId::new(view, target_era),
            clock: clock::now(),
            landmarks: self.landmarks()?,
        };
        *own_vote = Some((identity.sign(vote), now));
        Ok(())
    }

    /// The ledger positions that a reset vote lists: the last checkpoint, and earlier entries at doubling distances.
    fn landmarks(&self) -> Result<Vec<LedgerEntryId>, CheckError> {
        let Options { ledger, witness, .. } = &self.0.options;
        let last_sequence = witness.checkpoint().min(ledger.last());
        let distances = std::iter::once(0).chain((0..u64::BITS).map(|power| 1_u64 << power));
        let sequences = distances
            .map_while(|distance| last_sequence.checked_sub(distance))
            .take_while(|sequence| *sequence > 0);
        let mut landmarks = Vec::new();
        for sequence in sequences.take(MAX_LANDMARKS) {
            if let Some(history) = history_digest(ledger, sequence)? {
                landmarks.push(LedgerEntryId { sequence, history });
            }
        }
        Ok(landmarks)
    }

    /// Announces the era that this member votes for, if it is that era's starter (the member whose turn it is) and a
    /// quorum has voted.
    async fn announce_era_if_starter(&self, now: Instant) -> Result<(), CheckError> {
        let Options { index, identity, ledger, .. } = &self.0.options;
        let Some((own_vote, _)) = self.0.own_vote.lock().clone() else { return Ok(()) };
        let has_landmark = |landmark: &LedgerEntryId| {
            history_digest(ledger, landmark.sequence).is_ok_and(|history| history == Some(landmark.history))
        };
        let Some(announcement) = self.0.reset_votes.lock().build_announcement(&own_vote, has_landmark, now)
        else {
            return Ok(());
        };
        let announcement = identity.sign(announcement).bytes().to_vec();
        // A member that misses this announcement gets it when it next polls.
        self.broadcast_status(LogResetStatus { start: announcement.clone(), ..self.own_status()? }).await;
        self.handle_announcement(*index, &announcement).await;
        Ok(())
    }

    /// Sends `status` to each other member (the `heal` call), and handles the status in each response. Returns how many
    /// have responded promptly.
    async fn broadcast_status(&self, status: LogResetStatus) -> usize {
        let Options { view, index, members, .. } = &self.0.options;
        let others = (0_u16..).zip(view.members()).map(|(member, _)| member).filter(|member| member != index);
        let sent_at = Instant::now();
        let calls = others.map(|member| {
            let response = members.heal(member, status.clone());
            async move { (member, response.await, sent_at.elapsed()) }
        });
        let mut prompt_responses = 0;
        for (member, response, latency) in join_all(calls).await {
            match response {
                Ok(peer_status) => {
                    prompt_responses += usize::from(latency < MAX_HEALTHY_LATENCY);
                    self.handle_peer_status(member, peer_status).await;
                }
                Err(problem) => {
                    debug!(member, problem, "failed to ask a member whether the Raft log has been reset")
                }
            }
        }
        prompt_responses
    }
}

/// The state that the stall check keeps between its runs.
#[derive(Default)]
struct StallTimers {
    pending_work: StallTimer,
    others_voting: StallTimer,
    leaderless: StallTimer,
    detector: StallDetector,
    /// When the last check began, if a healthy quorum responded during it.
    healthy_quorum_at: Option<Instant>,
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
