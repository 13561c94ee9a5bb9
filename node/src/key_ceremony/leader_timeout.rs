//! Detects a leader that makes no progress. The key ceremony and the cluster both use it.

use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::ConcurrencyLimit;

use crate::consensus;
use crate::host::pause_aware_timers;

/// How long to wait at first before suspicions are passed on again, and at most.
const REPEAT: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(32));

/// After how many times the patience a trial ends whatever came of it.
pub(crate) const LONGEST: u32 = 4;
/// How long to wait before what is tried is handed in again.
pub(crate) const RETRY: Duration = Duration::from_millis(200);

/// The trials of this node: so many for each that asks, and one about each thing. Clones are the same.
#[derive(Clone)]
pub struct LeaderCheckLimiter<Who, What, const EACH: usize> {
    pub(crate) places: Arc<ConcurrencyLimit<Who>>,
    pub(crate) running: Arc<ConcurrencyLimit<What>>,
}

impl<Who: Copy + Eq + Hash, What: Copy + Eq + Hash, const EACH: usize> Default
    for LeaderCheckLimiter<Who, What, EACH>
{
    fn default() -> Self {
        Self {
            places: ConcurrencyLimit::new(EACH, usize::MAX),
            running: ConcurrencyLimit::new(1, usize::MAX),
        }
    }
}

/// Suspects each leader that is followed for as long as the patience, of which the present one has had some. For ever.
pub(crate) async fn measure(consensus: &consensus::RaftHandle, waited: Duration) {
    let mut leader = consensus.watch_leader();
    let mut waited = waited;
    loop {
        let followed = consensus.followed();
        let left = consensus.progress_timeout().saturating_sub(std::mem::take(&mut waited));
        tokio::select! {
            // An error means that Raft has stopped.
            changed = leader.changed() => if changed.is_err() { return },
            () = pause_aware_timers::sleep(left) => {
                if let Some((leader, term)) = followed {
                    consensus.suspect(leader, term);
                }
            }
        }
    }
}

/// Passes suspicions on to the other members as this node hears of them, and again, ever more seldom: some may have missed them.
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
