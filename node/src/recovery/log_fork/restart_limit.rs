//! Decides when the server restarts to truncate a fork.
//!
//! Without direct rounds it restarts at once. Otherwise a forked member still decides mails in direct rounds, which a
//! restart interrupts, and a Byzantine leader can fork the log again and again. So the member stores the plan for its
//! next start and raises an alarm instead, for as long as there is a [`RestartBlocker`]. It drops the plan if a later
//! checkpoint arrives meanwhile. Tests: `consensus/tests/postponed_truncation.rs`.

use std::sync::Arc;
use std::time::Duration;

use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::Span;
use tokio::sync::watch;
use tokio::time::sleep;

use super::{Error, checkpoint, first_index_after, plan};
use crate::consensus::LogStore;
use crate::host::conditions::{ConditionKind, Conditions};
use crate::signing::store::Store;
use crate::store::Ledger;

const MIN_RESTART_INTERVAL: Span = Span::from_seconds(3600);
/// The largest branch for which the server restarts by itself, since it answers nobody while it truncates.
const MAX_BRANCH_BYTES: u64 = 64 << 20;
/// Interval between checks whether a postponed truncation is still needed, and allowed by now.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Why a member does not restart now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RestartBlocker {
    ManualUnlock,
    LargeBranch,
    RecentRestart,
}

impl RestartBlocker {
    fn find(was_unlocked_by_hand: bool, branch_bytes: u64, since_last_restart: Option<Span>) -> Option<Self> {
        if was_unlocked_by_hand {
            Some(Self::ManualUnlock)
        } else if branch_bytes > MAX_BRANCH_BYTES {
            Some(Self::LargeBranch)
        } else {
            since_last_restart.filter(|span| *span < MIN_RESTART_INTERVAL).map(|_| Self::RecentRestart)
        }
    }

    fn alarm_text(self) -> String {
        let reason = match self {
            Self::ManualUnlock => "its key share must then be unlocked by hand",
            Self::LargeBranch => "the branch is so large that the start may take minutes",
            Self::RecentRestart => "it has done so within the last hour",
        };
        format!(
            "its log has forked, and it does not restart by itself to truncate it, because {reason}. Restart it while \
             the other members are up, or start a new log with `fairpostctl key refresh`"
        )
    }
}

pub(crate) struct RestartLimiter {
    pub(crate) view: Arc<View>,
    pub(crate) ledger: Ledger,
    pub(crate) log: LogStore,
    pub(crate) witness: Store,
    pub(crate) conditions: Conditions,
    /// Whether a restart would lock a key share.
    pub(crate) was_unlocked_by_hand: Box<dyn Fn() -> bool + Send + Sync>,
    /// The entry to which the signing task wants to truncate. That task looks for no fork while this is set.
    pub(crate) fork_point: watch::Sender<Option<u64>>,
    /// Receives that entry once the server must restart.
    pub(crate) restart: watch::Sender<Option<u64>>,
}

impl RestartLimiter {
    /// Waits for the signing task to report a fork, and requests the restart that truncates it, as soon as that is
    /// allowed. Returns after the request.
    pub(crate) async fn run(self) -> Result<(), Error> {
        let mut fork_point = self.fork_point.subscribe();
        while let Ok(Some(truncate_to)) = fork_point.wait_for(Option::is_some).await.map(|to| *to) {
            if !self.view.quorum().has_direct_rounds() || self.wait_until_allowed(truncate_to).await? {
                self.restart.send_replace(Some(truncate_to));
                break;
            }
            self.fork_point.send_replace(None);
        }
        Ok(())
    }

    /// Schedules the truncation for the next start, and waits until the server may restart, with an alarm meanwhile.
    /// Returns false, and drops the plan, if a checkpoint after `truncate_to` comes first.
    async fn wait_until_allowed(&self, truncate_to: u64) -> Result<bool, Error> {
        let alarm = self.conditions.scoped(ConditionKind::Epoch, format!("forked log {}", self.view.epoch()));
        plan(truncate_to, &self.ledger, &self.log).await?;
        while checkpoint(&self.ledger, &self.witness) <= truncate_to {
            let branch_bytes = self.log.bytes_in(first_index_after(truncate_to, &self.ledger)?..=u64::MAX);
            let since_last_restart = self.log.since_truncation_restart()?;
            let Some(blocker) =
                RestartBlocker::find((self.was_unlocked_by_hand)(), branch_bytes, since_last_restart)
            else {
                self.log.record_truncation_restart().await?;
                return Ok(true);
            };
            alarm.update(Some(blocker.alarm_text()));
            sleep(RECHECK_INTERVAL).await;
        }
        self.log.drop_plan().await?;
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_restart_limit_holds_at_its_boundary() {
        let seconds = |seconds| Some(Span::from_seconds(seconds));
        assert_eq!(RestartBlocker::find(false, 64 << 20, None), None);
        assert_eq!(RestartBlocker::find(false, 64 << 20, seconds(3600)), None);
        assert_eq!(RestartBlocker::find(false, 0, seconds(3599)), Some(RestartBlocker::RecentRestart));
        assert_eq!(RestartBlocker::find(false, (64 << 20) + 1, None), Some(RestartBlocker::LargeBranch));
        assert_eq!(RestartBlocker::find(true, 0, None), Some(RestartBlocker::ManualUnlock));
    }
}
