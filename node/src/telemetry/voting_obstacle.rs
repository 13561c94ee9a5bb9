//! Why this member would not vote on a mail that is sealed now, although it may be ready.
//!
//! An obstacle leaves readiness alone: the server still serves proofs, and operators must reach it to repair the
//! cluster. Tested here, and by the e2e tests in `epochs::health`.

use fairpost_proto::ids::{ExchangeId, Span, Timestamp};
use fairpost_witness::epoch::next_view::next_start;
use fairpost_witness::epoch::tenure::{EpochResponsibleForMail, HandoverStage, InheritedMailStatus};

use crate::history_replication::{HistoryReplicator, OpenDatabases};

/// Stands for a mail that no epoch has seen.
const NEW_MAIL: ExchangeId = ExchangeId::new([0; 32]);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error(
        "it has signed the end of its epoch at {0}, but no next epoch runs on it: rerun `fairpostctl change apply FILE`"
    )]
    Ended(Timestamp),
    #[error(
        "its log is dated {0}, ahead of its clock: correct the clocks, and if this remains, run `fairpostctl key \
         refresh`"
    )]
    LogAhead(Timestamp),
    #[error(
        "its epoch starts only at {0}, and it cannot vote in the previous one: check its clock, and wait until then"
    )]
    AwaitsStart(Timestamp),
    #[error(
        "lost servers may have decided mails that are sealed up to {0}: check its clock, and wait until then, or see \
         the runbook \"A server votes on no new mails\""
    )]
    BeforeBoundary(Timestamp),
    #[error("it lacks the certificate revocations of earlier epochs: start all current and previous members")]
    Revocations,
    #[error(
        "it has signed a longer log than it has now, and votes again when its log has grown by {0} verdicts"
    )]
    ShortLog(u64),
    #[error("it cannot read its databases: run `fairpostctl storage scrub`")]
    Unreadable,
}

/// What one epoch would do with a new mail.
#[derive(Clone, Copy)]
enum Responsibility {
    Decides,
    /// The previous epoch decides until this start.
    Starts(Timestamp),
    /// No epoch decides mails up to this boundary.
    Excludes(Timestamp),
    Ended(Timestamp),
}

#[derive(Clone, Copy)]
struct Epoch {
    responsibility: Responsibility,
    skew: Span,
    log_time: Timestamp,
    has_revocations: bool,
    /// By how many leaves the ledger is shorter than the log that this member has signed.
    missing_leaves: u64,
    has_leader_and_share: bool,
}

/// Why this member would not vote on a mail that is sealed at `now`, if there is a reason. Blocks on the disk.
pub(super) fn find(history: &HistoryReplicator, now: Timestamp) -> Option<Obstacle> {
    let engines = history.engines();
    let newest_engine = engines.last()?;
    let (_, own_member) = newest_engine.view.member_by_name(&newest_engine.name)?;
    // A server that has left, or whose successor runs elsewhere, is not expected to vote.
    if !history.trust().view().members().contains(own_member) {
        return None;
    }
    let mut epochs = Vec::new();
    for engine in engines.iter().rev() {
        let Ok(epoch) = Epoch::read(engine, now) else { return Some(Obstacle::Unreadable) };
        epochs.push(epoch);
        if !matches!(epoch.responsibility, Responsibility::Starts(_)) {
            break;
        }
    }
    obstacle_in(&epochs, now)
}

impl Epoch {
    fn read(engine: &OpenDatabases, now: Timestamp) -> anyhow::Result<Self> {
        // Read this first: the ledger grows meanwhile, and must not appear shorter than the signed log.
        let signed_log_size = engine.witness.signed_log_size()?;
        let state = engine.ledger.state();
        let has_leader = engine.raft.leader().is_some();
        // Entries from the future stall the log even if they were never committed, and leaders come and go meanwhile.
        let unapplied_time = engine.raft.latest_unapplied_time()?;
        Ok(Self {
            responsibility: responsibility_of(engine, now),
            skew: engine.view.parameters().skew,
            log_time: unapplied_time.map_or(state.time, |time| time.max(state.time)),
            has_revocations: engine.ledger.tenure().revocations().is_complete(),
            missing_leaves: signed_log_size.saturating_sub(state.log.size()),
            has_leader_and_share: has_leader && engine.witness.may_sign(),
        })
    }
}

fn responsibility_of(engine: &OpenDatabases, now: Timestamp) -> Responsibility {
    let tenure = engine.ledger.tenure();
    let created = Timestamp::from_seconds(now.seconds()).unwrap_or(now);
    let owner = tenure.epoch_at(created);
    if owner == EpochResponsibleForMail::Next || !matches!(tenure.stage(), HandoverStage::Deciding) {
        return Responsibility::Ended(tenure.end_time().map_or(now, |end| end.last_creation_time));
    }
    if owner == EpochResponsibleForMail::This
        || tenure.inherited_status(&NEW_MAIL, created) == InheritedMailStatus::Inherited
    {
        return Responsibility::Decides;
    }
    if engine.hand_over.can_never_take_over(&NEW_MAIL, created) {
        return Responsibility::Excludes(tenure.boundary().unwrap_or(now));
    }
    // After its start, an epoch asks the previous one for each older mail.
    engine
        .hand_over
        .begins()
        .filter(|start| now < *start)
        .map_or(Responsibility::Decides, Responsibility::Starts)
}

/// `epochs` are those that run here, the newest first.
fn obstacle_in(epochs: &[Epoch], now: Timestamp) -> Option<Obstacle> {
    let (epoch, earlier) = epochs.split_first()?;
    match epoch.responsibility {
        Responsibility::Ended(end) => Some(Obstacle::Ended(end)),
        Responsibility::Excludes(boundary) => Some(Obstacle::BeforeBoundary(boundary)),
        Responsibility::Starts(start) => {
            // In every reconfiguration, a new member has no part in the previous epoch for about a minute.
            let is_distant = start > next_start(next_start(now, epoch.skew), epoch.skew);
            let is_idle = !earlier.first().is_some_and(|previous| previous.has_leader_and_share);
            (is_distant && is_idle || obstacle_in(earlier, now).is_some())
                .then_some(Obstacle::AwaitsStart(start))
        }
        Responsibility::Decides if epoch.log_time > now.plus(epoch.skew) => {
            Some(Obstacle::LogAhead(epoch.log_time))
        }
        Responsibility::Decides if !epoch.has_revocations => Some(Obstacle::Revocations),
        Responsibility::Decides => {
            (epoch.missing_leaves > 0).then_some(Obstacle::ShortLog(epoch.missing_leaves))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::after;

    fn epoch(responsibility: Responsibility) -> Epoch {
        Epoch {
            responsibility,
            skew: Span::from_seconds(10),
            log_time: after(110),
            has_revocations: true,
            missing_leaves: 0,
            has_leader_and_share: true,
        }
    }

    #[test]
    fn each_obstacle_is_named() {
        let healthy = epoch(Responsibility::Decides);
        for (epoch, obstacle) in [
            (Epoch { log_time: after(111), ..healthy }, Obstacle::LogAhead(after(111))),
            (Epoch { has_revocations: false, ..healthy }, Obstacle::Revocations),
            (Epoch { missing_leaves: 1, ..healthy }, Obstacle::ShortLog(1)),
            (epoch(Responsibility::Ended(after(90))), Obstacle::Ended(after(90))),
            (epoch(Responsibility::Excludes(after(900))), Obstacle::BeforeBoundary(after(900))),
            (epoch(Responsibility::Starts(after(181))), Obstacle::AwaitsStart(after(181))),
        ] {
            assert_eq!(obstacle_in(&[epoch], after(100)), Some(obstacle));
        }
    }

    #[test]
    fn elections_and_ordinary_changes_are_no_obstacle() {
        let electing = Epoch { has_leader_and_share: false, ..epoch(Responsibility::Decides) };
        let next = Epoch { has_revocations: false, ..epoch(Responsibility::Starts(after(180))) };
        for epochs in [&[electing][..], &[next], &[next, electing]] {
            assert_eq!(obstacle_in(epochs, after(100)), None);
        }
    }

    #[test]
    fn the_previous_epoch_counts_until_the_start() {
        let healthy = epoch(Responsibility::Decides);
        let obstacle_before = |start, previous| {
            obstacle_in(&[epoch(Responsibility::Starts(after(start))), previous], after(100))
        };
        assert_eq!(obstacle_before(900, healthy), None);
        for (start, previous) in [
            (140, Epoch { log_time: after(900), ..healthy }),
            (140, epoch(Responsibility::Ended(after(90)))),
            (900, Epoch { has_leader_and_share: false, ..healthy }),
        ] {
            assert_eq!(obstacle_before(start, previous), Some(Obstacle::AwaitsStart(after(start))));
        }
    }
}
