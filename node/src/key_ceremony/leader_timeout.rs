//! Detects a leader that makes no progress. The key ceremony and the cluster both use it.

use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::ConcurrencyLimit;

use crate::consensus;
use crate::host::pause_aware_timers;

/// The initial delay before suspicions are forwarded again.
const INITIAL_RESEND_DELAY: Duration = Duration::from_secs(1);
/// The resend delay doubles up to this limit.
const MAX_RESEND_DELAY: Duration = Duration::from_secs(32);

/// A probe ends after this many progress timeouts, whatever its result.
pub(crate) const MAX_PROBE_TIMEOUTS: u32 = 4;
/// How long to wait before a probe's message is resubmitted.
pub(crate) const RESUBMIT_INTERVAL: Duration = Duration::from_millis(200);

/// Limits this node's leader probes: `PER_REQUESTER` for each requester, and one per subject. Clones share the same
/// state.
#[derive(Clone)]
pub(crate) struct ProbeConcurrencyLimiter<Requester, Subject, const PER_REQUESTER: usize> {
    pub(crate) per_requester: Arc<ConcurrencyLimit<Requester>>,
    pub(crate) per_subject: Arc<ConcurrencyLimit<Subject>>,
}

impl<Requester: Copy + Eq + Hash, Subject: Copy + Eq + Hash, const PER_REQUESTER: usize> Default
    for ProbeConcurrencyLimiter<Requester, Subject, PER_REQUESTER>
{
    fn default() -> Self {
        Self {
            per_requester: ConcurrencyLimit::new(PER_REQUESTER, usize::MAX),
            per_subject: ConcurrencyLimit::new(1, usize::MAX),
        }
    }
}

/// Suspects every leader that stays in office for a whole progress timeout while this runs. `waited` counts towards the
/// current leader's timeout. Runs until it is dropped or Raft stops.
pub(crate) async fn suspect_on_timeout(consensus: &consensus::RaftHandle, waited: Duration) {
    let mut leader = consensus.watch_leader();
    let mut waited = waited;
    loop {
        let leader_and_term = consensus.followed_leader();
        let time_left = consensus.progress_timeout().saturating_sub(std::mem::take(&mut waited));
        let timed_out = async {
            pause_aware_timers::sleep(time_left).await;
            // Extend the timeout for this server's own backlog, and the votes on it. Do so only once, because a leader
            // can keep this server busy for ever.
            if consensus.work_off_backlog().await {
                pause_aware_timers::sleep(consensus.progress_timeout() / 2).await;
            }
        };
        tokio::select! {
            // An error means that Raft has stopped.
            changed = leader.changed() => if changed.is_err() { return },
            () = timed_out => {
                if let Some((leader, term)) = leader_and_term {
                    consensus.suspect(leader, term);
                }
            }
        }
    }
}

/// Forwards suspicions to the other members as this node learns of them, and repeats them with exponential backoff,
/// because some members may have missed them.
pub(crate) async fn forward_suspicions<T: Future<Output = ()>>(
    consensus: consensus::RaftHandle,
    broadcast: impl Fn(Vec<Vec<u8>>) -> T,
) {
    let mut suspicion_updates = consensus.watch_suspicions();
    let mut delay = INITIAL_RESEND_DELAY;
    loop {
        let suspicions: Vec<Vec<u8>> = consensus
            .suspicions()
            .iter()
            .map(|bytes| bytes.to_vec())
            .take(consensus::MAX_SUSPICIONS)
            .collect();
        let send_and_wait = async {
            if suspicions.is_empty() {
                return std::future::pending().await;
            }
            broadcast(suspicions.clone()).await;
            tokio::time::sleep(delay).await;
        };
        tokio::select! {
            changed = suspicion_updates.changed() => {
                if changed.is_err() {
                    return;
                }
                delay = INITIAL_RESEND_DELAY;
            }
            () = send_and_wait => delay = (delay * 2).min(MAX_RESEND_DELAY),
        }
    }
}
