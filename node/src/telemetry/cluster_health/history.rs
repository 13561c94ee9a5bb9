//! Past epochs: whether their handover is complete, and how many current members have a copy.
//!
//! # Guarantees
//!
//! The cluster is fine only when no machine outside the newest view is still needed (test
//! `fine_requires_hand_over_and_enough_holders`).

use fairpost_api::v1::{Holding, HoldingState, NodeStatus};
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::epoch::last_deadline;
use fairpost_proto::ids::Timestamp;
use fairpost_proto::trust::Trust;
use serde::Serialize;

use super::alarms::Finding;
use super::{
    AlarmKind, ClusterHealth, HistoryLoss, QuorumStatus, Report, StatusQuery, alarm_acknowledgement,
};
use crate::history_replication::holders;

/// The hand-over of an epoch that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct EpochHandoverStatus {
    pub epoch: u32,
    /// The latest possible deadline of its exchanges.
    pub until: String,
    /// Always null. Version 0.9.0 promises this key (`json.txt` in `tests/released`).
    pub quorum: Option<QuorumStatus>,
    /// Whether a quorum of a later epoch has taken over its open exchanges.
    pub is_handed_over: bool,
    /// The members that are not known to have erased their share.
    pub shares_left: Vec<String>,
}

/// How well a past epoch's verdicts are replicated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ReplicationStatus {
    pub epoch: u32,
    /// The current members that have a complete copy.
    pub holders: Vec<String>,
    /// The most verdicts that a member has archived. Of a lost or disputed epoch, the most that `f + 1` have, so that
    /// no single member sets the extent of a loss.
    pub verdicts: u64,
    /// Whether none of the responding members has a complete copy, or is about to get one.
    pub is_lost: bool,
    /// Whether more than `f` members know of missing records, while others claim a complete copy, or expect one.
    #[serde(skip)]
    pub is_disputed: bool,
    pub fetching: Vec<FetchProgress>,
}

/// A member that is fetching an epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FetchProgress {
    pub member: String,
    pub verdicts: u64,
    pub expected_verdicts: u64,
    pub seconds_left: Option<u64>,
}

/// The status of each member of `view` that has responded.
struct Responses<'a> {
    view: &'a View,
    statuses: Vec<(&'a Member, &'a NodeStatus)>,
}

impl Report {
    /// The full report on the cluster with this trust file.
    pub fn of_cluster(trust: &Trust, queries: &[StatusQuery], now: Timestamp) -> Self {
        let (view, mut report) = (trust.view(), Self::new(trust.view(), queries, now));
        let responses = Responses::new(view, queries);
        if responses.statuses.is_empty() {
            return report;
        }
        let mut history_alarms = Vec::new();
        for past_view in (0..view.epoch()).rev().filter_map(|epoch| trust.view_of(epoch)) {
            let (history, hand_over) =
                (responses.replication_status(past_view), responses.hand_over_status(past_view));
            // A loss beyond the acknowledged one raises the alarm again.
            let mut acks = report.acknowledged.clone();
            acks.retain(|ack| HistoryLoss::parse(&ack.comment).is_none_or(|loss| loss.covers(&history)));
            history_alarms
                .extend(alarm_acknowledgement::alarms(Vec::from_iter(responses.alarm(&history)), &acks));
            report.history.push(history);
            report.earlier_epochs.extend(hand_over);
        }
        if !history_alarms.is_empty() && report.state == ClusterHealth::Fine {
            report.state = ClusterHealth::Degraded;
        }
        report.alarms.extend(history_alarms.iter().map(|alarm| alarm.text.clone()));
        report.alarm_details.extend(history_alarms);
        report
    }
}

fn holding(status: &NodeStatus, epoch: u32) -> Option<&Holding> {
    status.history.as_ref()?.epochs.get(epoch as usize).filter(|holding| holding.epoch == epoch)
}

fn has_taken_over(status: &NodeStatus) -> bool {
    status.history.as_ref().is_some_and(|history| history.has_taken_over)
}

impl<'a> Responses<'a> {
    fn new(view: &'a View, queries: &'a [StatusQuery]) -> Self {
        let member_and_status = |query: &'a StatusQuery| {
            Some((view.member_by_name(&query.name)?.1, &query.outcome.as_ref().ok()?.status))
        };
        Self { view, statuses: queries.iter().filter_map(member_and_status).collect() }
    }

    fn any_holding_in(&self, epoch: u32, state: HoldingState) -> bool {
        self.statuses
            .iter()
            .any(|(_, status)| holding(status, epoch).is_some_and(|holding| holding.state() == state))
    }

    fn replication_status(&self, past_view: &View) -> ReplicationStatus {
        let (epoch, quorum) = (past_view.epoch(), self.view.quorum());
        let reported_holdings =
            self.statuses.iter().filter_map(|(member, status)| Some((&member.name, holding(status, epoch)?)));
        let (names, holdings): (Vec<&String>, Vec<&Holding>) = reported_holdings.unzip();
        let holds = names.iter().zip(holders(&holdings, quorum.f())).filter(|(_, holds)| *holds);
        let mut holders: Vec<String> = holds.map(|(name, _)| (*name).clone()).collect();
        holders.sort();
        let fetching = names.iter().zip(&holdings).filter(|(_, holding)| holding.expected_verdicts > 0);
        let fetching = fetching.map(|(name, holding)| FetchProgress {
            member: (*name).clone(),
            verdicts: holding.verdicts,
            expected_verdicts: holding.expected_verdicts,
            seconds_left: holding.seconds_left,
        });
        let copy_in_progress = [HoldingState::Fetching, HoldingState::HandingOver]
            .map(|state| self.any_holding_in(epoch, state));
        let has_no_copy = holders.is_empty() && copy_in_progress == [false; 2];
        let is_lost = has_no_copy && self.statuses.len() >= quorum.q();
        let partial_copies =
            holdings.iter().filter(|holding| holding.state() == HoldingState::Partial).count();
        let is_disputed = !has_no_copy && partial_copies > quorum.f() && holders.len() < quorum.q();
        let mut counts = Vec::from_iter(holdings.iter().map(|holding| holding.verdicts));
        counts.sort_unstable();
        let ignored_counts = if is_lost || is_disputed { quorum.f() } else { 0 };
        ReplicationStatus {
            epoch,
            verdicts: counts.into_iter().nth_back(ignored_counts).unwrap_or_default(),
            is_lost,
            is_disputed,
            holders,
            fetching: fetching.collect(),
        }
    }

    /// The members that can't decide the open exchanges of the epoch before yet.
    fn not_taken_over(&self) -> Vec<&str> {
        let awaiting_hand_over = self
            .statuses
            .iter()
            .filter(|(_, status)| status.epoch != self.view.epoch() || !has_taken_over(status));
        awaiting_hand_over.map(|(member, _)| member.name.as_str()).collect()
    }

    /// The status of a past epoch's hand-over. `None` if the epoch was lost, or nothing was recorded of its end.
    fn hand_over_status(&self, past_view: &View) -> Option<EpochHandoverStatus> {
        let (epoch, quorum) = (past_view.epoch(), self.view.quorum());
        let is_previous = epoch + 1 == self.view.epoch();
        let is_erased = |(index, member): &(u32, &Member)| {
            let reports_erasure = |status: &NodeStatus| {
                holding(status, epoch).is_some_and(|holding| holding.erased.contains(index))
            };
            self.statuses.iter().filter(|(_, status)| reports_erasure(status)).count() > quorum.f()
                || self
                    .statuses
                    .iter()
                    .any(|(reporter, status)| reporter.identity == member.identity && reports_erasure(status))
        };
        let unerased = (0..).zip(past_view.members()).filter(|member| !is_erased(member));
        let shares_left: Vec<String> = unerased.map(|(_, member)| member.name.clone()).collect();
        let is_copy_awaited =
            is_previous && self.statuses.iter().any(|(_, status)| status.epoch_before_until_millis.is_some());
        let is_running = self.any_holding_in(epoch, HoldingState::HandingOver);
        if shares_left.len() == past_view.members().len() && !is_copy_awaited && !is_running {
            return None;
        }
        let mut deadlines: Vec<Timestamp> = self
            .statuses
            .iter()
            .filter_map(|(_, status)| {
                let epoch_start = status.epoch_from_millis.and_then(Timestamp::from_millis);
                let reported_deadline = || status.epoch_before_until_millis.and_then(Timestamp::from_millis);
                epoch_start
                    .map(|epoch_start| last_deadline(past_view, epoch_start))
                    .or_else(reported_deadline)
            })
            .collect();
        deadlines.sort_unstable();
        let taken_over = self.statuses.len() - self.not_taken_over().len();
        Some(EpochHandoverStatus {
            epoch,
            until: deadlines.get(deadlines.len() / 2)?.to_string(),
            quorum: None,
            // Shares are erased only after a hand-over, and that stays true whoever answers now.
            is_handed_over: taken_over >= quorum.q()
                || shares_left.len() < past_view.members().len()
                    && (!is_previous || self.not_taken_over().is_empty()),
            shares_left,
        })
    }

    /// The names of the members that report missing records of the epoch, and those of the others.
    fn names_by_gap(&self, epoch: u32) -> [String; 2] {
        let has_gap = |status: &NodeStatus| {
            holding(status, epoch).is_some_and(|holding| {
                matches!(holding.state(), HoldingState::Missing | HoldingState::Partial)
            })
        };
        [true, false].map(|expected| {
            let members = self.statuses.iter().filter(|(_, status)| has_gap(status) == expected);
            Vec::from_iter(members.map(|(member, _)| member.name.as_str())).join(", ")
        })
    }

    fn alarm(&self, history: &ReplicationStatus) -> Option<Finding> {
        let (epoch, holder_count, needed) = (history.epoch, history.holders.len(), self.view.quorum().q());
        let awaiting_hand_over =
            if epoch + 1 == self.view.epoch() { self.not_taken_over() } else { Vec::new() };
        let [with_gap, without_gap] = self.names_by_gap(epoch);
        let text = if history.is_lost {
            let loss = if self.any_holding_in(epoch, HoldingState::Partial) {
                format!(
                    "no member has all records of epoch {epoch}: at least {} verdicts are left, and only the other \
                     mails can't be opened or proved",
                    history.verdicts
                )
            } else {
                format!("no member has a copy of epoch {epoch}, so its mails can't be opened or proved")
            };
            let text = format!(
                "{loss}: start a machine that has them, run `fairpostctl backup restore` on one member, or else \
                 acknowledge the loss"
            );
            return Some((AlarmKind::HistoryLost, None, text));
        } else if history.is_disputed {
            format!(
                "the copies of epoch {epoch} disagree: records are missing according to {with_gap}, but not according \
                 to {without_gap}. If that lasts, restore the same backup, the newest, on {without_gap} and then on \
                 the others: `fairpostctl backup restore`"
            )
        } else if !awaiting_hand_over.is_empty() {
            format!(
                "the servers of epoch {epoch} have not handed their pending mails over to {} yet: keep them running. \
                 If that lasts, see the runbook \"An epoch cannot hand over\"",
                awaiting_hand_over.join(", ")
            )
        } else if holder_count < needed {
            let repair = if with_gap.is_empty() || without_gap.is_empty() {
                String::new()
            } else {
                format!(
                    ". If {with_gap} cannot fetch it from {without_gap}, restore the same backup on all of them"
                )
            };
            format!(
                "{holder_count} members have a copy of the log of epoch {epoch}, but {needed} are required: keep \
                 the machines of former members running{repair}"
            )
        } else {
            return None;
        };
        Some((AlarmKind::History, None, text))
    }
}

#[cfg(test)]
mod tests {
    use fairpost_api::v1::Holdings;

    use super::super::tests::{NOW, healthy_probes, response, take_down};
    use super::*;
    use crate::testing::TestSigners;
    use HoldingState::{Archived, Fetching, HandingOver, InLedger, Missing, Partial};

    /// The report in epoch 1, whose members hold epoch 0 in these states, after `change`.
    fn report(states: [HoldingState; 4], change: impl FnOnce(&mut Vec<StatusQuery>)) -> Report {
        let mut probes = healthy_probes();
        for (index, state) in states.into_iter().enumerate() {
            let holding = Holding { state: state.into(), erased: vec![0, 1, 2], ..Holding::default() };
            let status = &mut response(&mut probes, index).status;
            (status.epoch, status.epoch_from_millis) = (1, Some(NOW.millis()));
            status.history = Some(Holdings { epochs: vec![holding], newest_epoch: 1, has_taken_over: true });
        }
        change(&mut probes);
        let mut report = Report::of_cluster(&TestSigners::new().trust_after_a_change(), &probes, NOW);
        // Ignore the alarm about the fixture's CA.
        report.alarm_details.retain(|alarm| alarm.alarm.is_some_and(|kind| kind.starts_with("history")));
        report
    }

    fn alarms(report: &Report) -> Vec<&str> {
        report.alarm_details.iter().filter_map(|alarm| alarm.alarm).collect()
    }

    #[test]
    fn fine_requires_hand_over_and_enough_holders() {
        let catching_up = report([Archived, InLedger, Archived, Fetching], |_| ());
        assert_eq!((alarms(&catching_up), catching_up.history[0].holders.len()), (vec![], 3));
        for states in
            [[Archived, Archived, Fetching, Fetching], [HandingOver, HandingOver, HandingOver, Missing]]
        {
            let early = report(states, |_| ());
            assert_eq!((alarms(&early), early.state), (vec!["history"], ClusterHealth::Degraded));
        }
        let late = report([Archived; 4], |probes| {
            response(probes, 2).status.history.as_mut().unwrap().has_taken_over = false;
        });
        assert!(late.alarm_details[0].text.contains("over to n3 yet"), "{late:?}");
    }

    #[test]
    fn an_epoch_without_holders_is_lost() {
        for state in [Missing, Partial] {
            let lost = report([state; 4], |_| ());
            assert_eq!((alarms(&lost), lost.history[0].is_lost), (vec!["history-lost"], true));
        }
        assert_eq!(alarms(&report([Missing, Missing, Missing, Archived], |_| ())), ["history"]);
    }

    #[test]
    fn a_hand_over_stays_recorded_during_outages() {
        let outage = report([Archived; 4], |probes| (1..3).for_each(|index| take_down(probes, index)));
        let earlier = &outage.earlier_epochs[0];
        assert_eq!((earlier.is_handed_over, &earlier.shares_left[..]), (true, &["n4".to_owned()][..]));
    }

    fn report_with_counts(states: [HoldingState; 4], counts: [u64; 4]) -> Report {
        report(states, |probes| {
            for (index, count) in counts.into_iter().enumerate() {
                response(probes, index).status.history.as_mut().unwrap().epochs[0].verdicts = count;
            }
        })
    }

    #[test]
    fn the_alarm_names_disagreeing_copies() {
        for claim in [Archived, InLedger, Fetching, HandingOver] {
            for gap in [Partial, Missing] {
                let disputed = report([gap, gap, gap, claim], |_| ());
                let text = &disputed.alarm_details[0].text;
                assert!(
                    ["n1, n2, n3", " n4", "restore the same backup"].iter().all(|it| text.contains(it)),
                    "{text}"
                );
            }
        }
        assert!(alarms(&report([Archived, Archived, Archived, Partial], |_| ())).is_empty());
    }

    #[test]
    fn no_single_count_sets_a_loss() {
        for (state, lie) in [(Partial, 0), (Partial, u64::MAX), (Archived, u64::MAX)] {
            let states = [Partial, Partial, Partial, state];
            let loss = HistoryLoss::of(&report_with_counts(states, [477, 477, 477, lie]).history).unwrap();
            assert!(loss.covers_copy(0, 477) && !loss.covers_copy(0, 476), "{loss}");
            assert!(!loss.covers(&report_with_counts(states, [9, 9, 9, lie]).history[0]), "a further loss");
        }
        let lost = report_with_counts([Partial; 4], [477; 4]);
        assert!(lost.alarm_details[0].text.contains("477 verdicts are left"), "{lost:?}");
    }
}
