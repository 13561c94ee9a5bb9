//! Detects a leader that makes no progress. The key ceremony and the cluster both use it.

use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::ConcurrencyLimit;

use crate::consensus;
use crate::host::pause_aware_timers;

/// How long to wait at first before suspicions are passed on again, and at most.
const REPEAT: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(32));

/// A probe ends after this many progress timeouts, whatever its result.
pub(crate) const LONGEST: u32 = 4;
/// How long to wait before a probe's message is resubmitted.
pub(crate) const RETRY: Duration = Duration::from_millis(200);

/// Limits this node's leader probes: `EACH` per requester, and one per subject. Clones share the same state.
#[derive(Clone)]
pub struct ProbeConcurrencyLimiter<Who, What, const EACH: usize> {
    pub(crate) places: Arc<ConcurrencyLimit<Who>>,
    pub(crate) running: Arc<ConcurrencyLimit<What>>,
}

impl<Who: Copy + Eq + Hash, What: Copy + Eq + Hash, const EACH: usize> Default
    for ProbeConcurrencyLimiter<Who, What, EACH>
{
    fn default() -> Self {
        Self {
            places: ConcurrencyLimit::new(EACH, usize::MAX),
            running: ConcurrencyLimit::new(1, usize::MAX),
        }
    }
}

/// Suspects every leader that stays in office for a whole progress timeout while this runs. `waited` counts towards the
/// current leader's timeout. Runs until it is dropped or Raft stops.
pub(crate) async fn measure(consensus: &consensus::RaftHandle, waited: Duration) {
    let mut leader = consensus.watch_leader();
    let mut waited = waited;
    loop {
        let followed = consensus.followed();
        let left = consensus.progress_timeout().saturating_sub(std::mem::take(&mut waited));
        let timed_out = async {
            pause_aware_timers::sleep(left).await;
            // Only once: a leader can keep this node busy for ever. The votes on the backlog take time too.
            if consensus.work_off_backlog().await {
                pause_aware_timers::sleep(consensus.progress_timeout() / 2).await;
            }
        };
        tokio::select! {
            // An error means that Raft has stopped.
            changed = leader.changed() => if changed.is_err() { return },
            () = timed_out => {
                if let Some((leader, term)) = followed {
                    consensus.suspect(leader, term);
                }
            }
        }
    }
}

/// Forwards suspicions to the other members as this node learns of them, and repeats them with exponential backoff,
/// because some members may have missed them.
pub(crate) async fn pass_on<T: Future<Output = ()>>(
    consensus: consensus::RaftHandle,
    tell: impl Fn(Vec<Vec<u8>>) -> T,
) {
    let mut news = consensus.watch_suspicions();
    let mut pause = REPEAT.0;
    loop {
        let suspicions: Vec<Vec<u8>> = consensus
            .suspicions()
            .iter()
            .map(|bytes| bytes.to_vec())
            .take(consensus::MAX_SUSPICIONS)
            .collect();
        let again = async {
            if suspicions.is_empty() {
                return std::future::pending().await;
            }
            tell(suspicions.clone()).await;
            tokio::time::sleep(pause).await;
        };
        tokio::select! {
            changed = news.changed() => {
                if changed.is_err() {
                    return;
                }
                pause = REPEAT.0;
            }
            () = again => pause = (pause * 2).min(REPEAT.1),
        }
    }
}
