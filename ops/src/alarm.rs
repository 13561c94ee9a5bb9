//! Listing and acknowledging alarms.
//!
//! # Specification
//!
//! An acknowledgement covers one kind of alarm, of one member or of the whole cluster, until it expires. The members
//! store it, so all operators, the status page and the alerts see it. It is in effect when more than `f` members report
//! it ([`Acknowledgement`]).

use fairpost_api::v1::AcknowledgeAlarmRequest;
use fairpost_node::telemetry::cluster_health::{Acknowledgement, Alarm, AlarmKind, Report};
use fairpost_proto::cluster_view::View;
use fairpost_proto::ids::Timestamp;
use serde::Serialize;

use crate::cluster::{Cluster, MemberResponse, OperatorKeyRejected};
use crate::member::{UnknownMember, find};
use crate::table;

/// The version of the JSON form.
const VERSION: u32 = 1;

/// Why nothing can be acknowledged.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// There is no such member.
    #[error(transparent)]
    Unknown(#[from] UnknownMember),
    /// There is no such kind.
    #[error("unknown alarm kind {word:?}; the kinds are {}", AlarmKind::ALL.map(AlarmKind::word).join(", "))]
    Kind { word: String },
    /// It is about a member, and none was named; or the other way round.
    #[error("the alarm {kind} applies to {}", if kind.is_members() { "one member: specify which" } else { "the whole cluster: don't specify a member" })]
    Whose { kind: AlarmKind },
    /// There is nothing to acknowledge.
    #[error("{whose} has no active alarm: to acknowledge one in advance, specify its kind with --alarm")]
    Nothing {
        /// Whose alarms were looked for.
        whose: String,
    },
    /// The operator's key is none of the cluster's.
    #[error(transparent)]
    Stranger(#[from] OperatorKeyRejected),
}

/// Serialised, the JSON form of `fairpostctl alarm list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AlarmList {
    /// Version of this form: 1.
    pub version: u32,
    /// The cluster's id.
    pub cluster: String,
    /// What is wrong now.
    pub alarms: Vec<Alarm>,
    /// What operators have said that they know of, whether or not it is wrong now.
    pub acknowledged: Vec<Acknowledgement>,
}

impl AlarmList {
    /// The alarms of this report.
    pub fn new(report: &Report) -> Self {
        let (cluster, alarms) = (report.cluster.clone(), report.alarm_details.clone());
        Self { version: VERSION, cluster, alarms, acknowledged: report.acknowledged.clone() }
    }

    /// Whether there is one that nobody has acknowledged.
    pub fn is_loud(&self) -> bool {
        self.alarms.iter().any(|alarm| alarm.acknowledged_until.is_none())
    }

    /// For people.
    pub fn table(&self) -> String {
        let head = ["ALARM", "MEMBER", "ACKNOWLEDGED", "WHAT"].map(str::to_owned);
        let rows = self.alarms.iter().map(|alarm| {
            let until = alarm.acknowledged_until.as_deref().map(|until| format!("until {}", day(until)));
            [
                alarm.alarm.unwrap_or("-").to_owned(),
                alarm.member.clone().unwrap_or_else(|| "-".into()),
                until.unwrap_or_else(|| "no".into()),
                alarm.text.clone(),
            ]
        });
        let mut text = match self.alarms.as_slice() {
            [] => "no active alarms\n".to_owned(),
            _ => table::text(std::iter::once(head).chain(rows)),
        };
        for known in &self.acknowledged {
            let Acknowledgement { alarm, member, until, by, comment } = known;
            let is_now = self.alarms.iter().any(|now| now.alarm == Some(*alarm) && now.member == *member);
            let over = if is_now { "" } else { ", no longer active" };
            let whose = member.as_deref().map(|member| format!(" of {member}")).unwrap_or_default();
            let comment = if comment.is_empty() { String::new() } else { format!(": {comment}") };
            let by = by.get(..12).unwrap_or(by);
            text.push_str(&format!(
                "{alarm}{whose}{over}: acknowledged until {until} (by operator {by}…){comment}\n"
            ));
        }
        text
    }
}

/// The day of an RFC 3339 time.
fn day(time: &str) -> &str {
    time.get(..10).unwrap_or(time)
}

/// The alarms to acknowledge, or to stop acknowledging.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcknowledgeRequest {
    /// The member that it is about, if it is about one.
    pub member: Option<String>,
    /// The kinds: never none.
    pub kinds: Vec<AlarmKind>,
}

impl AcknowledgeRequest {
    /// These kinds of alarms of a member, or of the whole cluster; without any, those that it has now, or, `to_forget`, that are
    /// acknowledged.
    ///
    /// # Errors
    ///
    /// If there is none, or no such member.
    pub fn new(
        view: &View,
        report: &Report,
        member: Option<&str>,
        words: &[String],
        to_forget: bool,
    ) -> Result<Self, Error> {
        member.map(|name| find(view, name)).transpose()?;
        let parse = |word: &String| AlarmKind::parse(word).ok_or_else(|| Error::Kind { word: word.clone() });
        let mut kinds = words.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        if kinds.is_empty() {
            let alarms = report.alarm_details.iter().map(|alarm| (alarm.alarm, &alarm.member));
            let known = report.acknowledged.iter().map(|known| (Some(known.alarm), &known.member));
            let all: Vec<_> = if to_forget { known.collect() } else { alarms.collect() };
            let of_it = all.into_iter().filter(|(_, whose)| whose.as_deref() == member);
            kinds = of_it.filter_map(|(word, _)| AlarmKind::parse(word?)).collect();
        }
        kinds.sort_unstable();
        kinds.dedup();
        if let Some(kind) = kinds.iter().find(|kind| kind.is_members() != member.is_some()) {
            return Err(Error::Whose { kind: *kind });
        }
        if kinds.is_empty() {
            return Err(Error::Nothing { whose: member.unwrap_or("the cluster as a whole").to_owned() });
        }
        Ok(Self { member: member.map(str::to_owned), kinds })
    }

    /// Has all members keep that operators know of it until this time; if that is over, has them forget it.
    ///
    /// # Errors
    ///
    /// If they refuse the operator's key.
    pub async fn acknowledge(
        &self,
        cluster: &Cluster,
        until: Timestamp,
        comment: &str,
    ) -> Result<Vec<MemberResponse<()>>, OperatorKeyRejected> {
        cluster
            .each(async |mut client| {
                for kind in &self.kinds {
                    let (member, alarm) = (self.member.clone().unwrap_or_default(), kind.word().to_owned());
                    let request = AcknowledgeAlarmRequest {
                        member,
                        alarm,
                        until_millis: until.millis(),
                        comment: comment.to_owned(),
                    };
                    client.acknowledge_alarm(request).await?;
                }
                Ok(())
            })
            .await
    }
}

/// Whether what these members have taken counts.
pub fn counts<T>(view: &View, said: &[MemberResponse<T>]) -> bool {
    said.iter().filter(|(_, answer)| answer.is_ok()).count() > view.quorum().f()
}

#[cfg(test)]
mod tests {
    use fairpost_node::telemetry::cluster_health::StatusQuery;

    use super::*;
    use crate::misbehavior::tests::trust;

    #[test]
    fn a_name_stands_for_a_whole_member() {
        let trust = trust("demo");
        let view = trust.view();
        let down = |number| {
            let outcome = Err("refused".to_owned());
            StatusQuery { name: format!("n{number}"), address: "there".into(), outcome }
        };
        let probes: Vec<StatusQuery> = (1..=4).map(down).collect();
        let report = Report::new(view, &probes, Timestamp::from_seconds(1).unwrap());
        let wanted = |member: Option<&str>, words: &[&str]| {
            let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
            AcknowledgeRequest::new(view, &report, member, &words, false)
        };
        assert_eq!(wanted(Some("n4"), &[]).unwrap().kinds, [AlarmKind::NoAnswer]);
        assert_eq!(wanted(Some("n4"), &["disk", "disk"]).unwrap().kinds, [AlarmKind::Disk]);
        for (member, words, says) in [
            (Some("n9"), &[][..], "the members are n1"),
            (Some("n4"), &["gone"], "the kinds are no-answer, not-ready"),
            (Some("n4"), &["fork"], "the whole cluster"),
            (None, &["disk"], "one member"),
            (None, &[], "the cluster as a whole has no active alarm"),
        ] {
            let error = wanted(member, words).unwrap_err().to_string();
            assert!(error.contains(says), "{says:?}: {error}");
        }
        let list = AlarmList::new(&report);
        assert!(list.is_loud() && list.table().contains("no-answer  n4      no"), "{}", list.table());
    }
}
