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
    /// The quorum status of its own servers, if version 0.1.0-2 still runs them.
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

/// The answers of the newest view's members.
struct Answers<'a> {
    view: &'a View,
    all: Vec<(&'a Member, &'a NodeStatus)>,
}

impl Report {
    /// The full report on the cluster with this trust file. `before` holds the responses of the previous epoch's
    /// servers, which need to be queried only if they run version 0.1.0-2.
    pub fn of_cluster(trust: &Trust, probes: &[StatusQuery], before: &[StatusQuery], now: Timestamp) -> Self {
        let (view, mut report) = (trust.view(), Self::new(trust.view(), probes, now));
        let answers = Answers::new(view, probes);
        if answers.all.is_empty() {
            return report;
        }
        let mut found = Vec::new();
        for past in (0..view.epoch()).rev().filter_map(|epoch| trust.view_of(epoch)) {
            let (history, earlier) = (answers.history(past), answers.hand_over(past, before, now));
            // A further loss alarms again.
            let mut known = report.acknowledged.clone();
            known.retain(|known| HistoryLoss::parse(&known.comment).is_none_or(|loss| loss.covers(&history)));
            found.extend(alarm_acknowledgement::alarms(Vec::from_iter(answers.alarm(&history)), &known));
            report.history.push(history);
            report.earlier_epochs.extend(earlier);
        }
        if !found.is_empty() && report.state == ClusterHealth::Fine {
            report.state = ClusterHealth::Degraded;
        }
        report.alarms.extend(found.iter().map(|alarm| alarm.text.clone()));
        report.alarm_details.extend(found);
        report
    }
}

fn holding(status: &NodeStatus, epoch: u32) -> Option<&Holding> {
    status.history.as_ref()?.epochs.get(epoch as usize).filter(|holding| holding.epoch == epoch)
}

fn has_taken_over(status: &NodeStatus) -> bool {
    let before = || status.has_taken_over || status.epoch_before_until_millis.is_none();
    status.history.as_ref().map_or_else(before, |history| history.has_taken_over)
}

impl<'a> Answers<'a> {
    fn new(view: &'a View, probes: &'a [StatusQuery]) -> Self {
        let answer = |probe: &'a StatusQuery| {
            Some((view.member_by_name(&probe.name)?.1, &probe.outcome.as_ref().ok()?.status))
        };
        Self { view, all: probes.iter().filter_map(answer).collect() }
    }

    fn is_any(&self, epoch: u32, state: HoldingState) -> bool {
        self.all
            .iter()
            .any(|(_, status)| holding(status, epoch).is_some_and(|holding| holding.state() == state))
    }

    fn history(&self, past: &View) -> ReplicationStatus {
        let (epoch, quorum) = (past.epoch(), self.view.quorum());
        let said =
            self.all.iter().filter_map(|(member, status)| Some((&member.name, holding(status, epoch)?)));
        let (names, holdings): (Vec<&String>, Vec<&Holding>) = said.unzip();
        let holds = names.iter().zip(holders(&holdings, quorum.f())).filter(|(_, holds)| *holds);
        // Version 0.1.0-2 does not tell. It keeps what it has decided, in its ledger or in its archive.
        let older = self.all.iter().filter(|(member, status)| {
            status.history.is_none() && past.member_by_key(member.key_id()).is_some()
        });
        let mut holders: Vec<String> =
            holds.map(|(name, _)| *name).chain(older.map(|(member, _)| &member.name)).cloned().collect();
        holders.sort();
        let fetching = names.iter().zip(&holdings).filter(|(_, holding)| holding.expected_verdicts > 0);
        let fetching = fetching.map(|(name, holding)| FetchProgress {
            member: (*name).clone(),
            verdicts: holding.verdicts,
            expected_verdicts: holding.expected_verdicts,
            seconds_left: holding.seconds_left,
        });
        let is_coming =
            [HoldingState::Fetching, HoldingState::HandingOver].map(|state| self.is_any(epoch, state));
        let is_unclaimed = holders.is_empty() && is_coming == [false; 2];
        let is_lost = is_unclaimed && self.all.len() >= quorum.q();
        let partial_copies =
            holdings.iter().filter(|holding| holding.state() == HoldingState::Partial).count();
        let is_disputed = !is_unclaimed && partial_copies > quorum.f() && holders.len() < quorum.q();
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
        let late = self
            .all
            .iter()
            .filter(|(_, status)| status.epoch != self.view.epoch() || !has_taken_over(status));
        late.map(|(member, _)| member.name.as_str()).collect()
    }

    /// None for an epoch that was lost, or of whose end nothing was recorded.
    fn hand_over(&self, past: &View, before: &[StatusQuery], now: Timestamp) -> Option<EpochHandoverStatus> {
        let (epoch, quorum) = (past.epoch(), self.view.quorum());
        let is_last = epoch + 1 == self.view.epoch();
        let old = if is_last { Answers::new(past, before).all } else { Vec::new() };
        let is_erased = |(index, member): &(u32, &Member)| {
            let says =
                |status: &NodeStatus| holding(status, epoch).is_some_and(|it| it.erased.contains(index));
            let told = |status: &NodeStatus| {
                status.epoch == epoch && status.next_epoch.is_some_and(|it| it.is_share_erased)
            };
            self.all.iter().filter(|(_, status)| says(status)).count() > quorum.f()
                || self.all.iter().any(|(own, status)| own.identity == member.identity && says(status))
                || old.iter().any(|(own, status)| own.identity == member.identity && told(status))
        };
        let left = (0..).zip(past.members()).filter(|member| !is_erased(member));
        let shares_left: Vec<String> = left.map(|(_, member)| member.name.clone()).collect();
        let is_awaited =
            is_last && self.all.iter().any(|(_, status)| status.epoch_before_until_millis.is_some());
        let is_running = self.is_any(epoch, HoldingState::HandingOver);
        if shares_left.len() == past.members().len() && !is_awaited && !is_running {
            return None;
        }
        let mut until: Vec<Timestamp> = self
            .all
            .iter()
            .filter_map(|(_, status)| {
                let from = status.epoch_from_millis.and_then(Timestamp::from_millis);
                let told = || status.epoch_before_until_millis.and_then(Timestamp::from_millis);
                from.map(|from| last_deadline(past, from)).or_else(told)
            })
            .collect();
        until.sort_unstable();
        let taken_over = self.all.len() - self.not_taken_over().len();
        Some(EpochHandoverStatus {
            epoch,
            until: until.get(until.len() / 2)?.to_string(),
            quorum: (!old.is_empty()).then(|| Report::new(past, before, now).quorum),
            // Shares are erased only after a hand-over, and that stays true whoever answers now.
            is_handed_over: taken_over >= quorum.q()
                || shares_left.len() < past.members().len() && (!is_last || self.not_taken_over().is_empty()),
            shares_left,
        })
    }

    /// The names of the members that report missing records of the epoch, and those of the others.
    fn names_by_gap(&self, epoch: u32) -> [String; 2] {
        let has_gap = |status: &NodeStatus| {
            holding(status, epoch)
                .is_some_and(|it| matches!(it.state(), HoldingState::Missing | HoldingState::Partial))
        };
        [true, false].map(|expected| {
            let members = self.all.iter().filter(|(_, status)| has_gap(status) == expected);
            Vec::from_iter(members.map(|(member, _)| member.name.as_str())).join(", ")
        })
    }

    fn alarm(&self, history: &ReplicationStatus) -> Option<Finding> {
        let (epoch, held, needed) = (history.epoch, history.holders.len(), self.view.quorum().q());
        let late = if epoch + 1 == self.view.epoch() { self.not_taken_over() } else { Vec::new() };
        let [with_gap, without_gap] = self.names_by_gap(epoch);
        let text = if history.is_lost {
            let loss = if self.is_any(epoch, HoldingState::Partial) {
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
        } else if !late.is_empty() {
            format!(
                "the servers of epoch {epoch} have not handed their pending mails over to {} yet: keep them running",
                late.join(", ")
            )
        } else if held < needed {
            let repair = if with_gap.is_empty() || without_gap.is_empty() {
                String::new()
            } else {
                format!(
                    ". If {with_gap} cannot fetch it from {without_gap}, restore the same backup on all of them"
                )
            };
            format!(
                "{held} members have a copy of the log of epoch {epoch}, but {needed} are required: keep \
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

    use super::super::tests::{NOW, answer, down, well};
    use super::*;
    use crate::testing::World;
    use HoldingState::{Archived, Fetching, HandingOver, InLedger, Missing, Partial};

    /// The report of epoch 1, whose members say this of epoch 0; `change` comes last.
    fn report(states: [HoldingState; 4], change: impl FnOnce(&mut Vec<StatusQuery>)) -> Report {
        let mut probes = well();
        for (place, state) in states.into_iter().enumerate() {
            let holding = Holding { state: state.into(), erased: vec![0, 1, 2], ..Holding::default() };
            let status = &mut answer(&mut probes, place).status;
            (status.epoch, status.epoch_from_millis) = (1, Some(NOW.millis()));
            status.history = Some(Holdings { epochs: vec![holding], newest_epoch: 1, has_taken_over: true });
        }
        change(&mut probes);
        let mut report = Report::of_cluster(&World::new().trust_after_a_change(), &probes, &[], NOW);
        // The world's CA is not what is looked at here.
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
            answer(probes, 2).status.history.as_mut().unwrap().has_taken_over = false;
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
        let outage = report([Archived; 4], |probes| (1..3).for_each(|place| down(probes, place)));
        let earlier = &outage.earlier_epochs[0];
        assert_eq!((earlier.is_handed_over, &earlier.shares_left[..]), (true, &["n4".to_owned()][..]));
    }

    fn report_with_counts(states: [HoldingState; 4], counts: [u64; 4]) -> Report {
        report(states, |probes| {
            for (index, count) in counts.into_iter().enumerate() {
                answer(probes, index).status.history.as_mut().unwrap().epochs[0].verdicts = count;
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
