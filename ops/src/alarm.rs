//! Listing and acknowledging alarms.
//!
//! # Specification
//!
//! An acknowledgement covers one kind of alarm, of one member or of the whole cluster, until it expires. The members
//! store it, so all operators, the status page and the alerts see it. It is in effect when more than `f` members report
//! it ([`Acknowledgement`]).

use fairpost_api::v1::AcknowledgeAlarmRequest;
use fairpost_node::telemetry::cluster_health::{Acknowledgement, Alarm, AlarmKind, Report};
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::Timestamp;
use serde::Serialize;

use crate::cluster::{Cluster, MemberResponse, OperatorKeyRejected};
use crate::member::{UnknownMember, find};
use crate::table;

/// Version of the JSON schema.
const VERSION: u32 = 1;

/// Why an alarm cannot be acknowledged.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// There is no such member.
    #[error(transparent)]
    Unknown(#[from] UnknownMember),
    /// There is no such alarm kind.
    #[error("unknown alarm kind {word:?}; the kinds are {}", AlarmKind::ALL.map(AlarmKind::name).join(", "))]
    Kind { word: String },
    /// The alarm applies to one member and none was named, or to the whole cluster and one was named.
    #[error(
        "wrong arguments for the alarm {kind}, which applies to {}",
        if kind.is_members() {
            "one member: specify which"
        } else {
            "the whole cluster: don't specify a member"
        }
    )]
    Whose { kind: AlarmKind },
    /// There is nothing to acknowledge.
    #[error("{whose} has no active alarm: to acknowledge one in advance, specify its kind with --alarm")]
    Nothing {
        /// The member whose alarms were searched, or the cluster as a whole.
        whose: String,
    },
    /// The cluster does not know the operator's key.
    #[error(transparent)]
    Stranger(#[from] OperatorKeyRejected),
}

/// Serialised, the JSON form of `fairpostctl alarm list`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct AlarmList {
    /// Version of the JSON schema: 1.
    pub version: u32,
    /// The cluster's id.
    pub cluster: String,
    /// The active alarms.
    pub alarms: Vec<Alarm>,
    /// The acknowledgements in effect, whether or not their alarms are still active.
    pub acknowledged: Vec<Acknowledgement>,
}

impl AlarmList {
    /// Extracts the alarms and acknowledgements from a status report.
    pub fn new(report: &Report) -> Self {
        let (cluster, alarms) = (report.cluster.clone(), report.alarm_details.clone());
        Self { version: VERSION, cluster, alarms, acknowledged: report.acknowledged.clone() }
    }

    /// Whether any active alarm is unacknowledged.
    pub fn is_loud(&self) -> bool {
        self.alarms.iter().any(|alarm| alarm.acknowledged_until.is_none())
    }

    /// Formats the list as text.
    pub fn table(&self) -> String {
        let header = ["ALARM", "MEMBER", "ACKNOWLEDGED", "WHAT"].map(str::to_owned);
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
            _ => table::text(std::iter::once(header).chain(rows)),
        };
        for acknowledgement in &self.acknowledged {
            let Acknowledgement { alarm, member, until, by, comment, .. } = acknowledgement;
            let is_active =
                self.alarms.iter().any(|active| active.alarm == Some(*alarm) && active.member == *member);
            let inactive_suffix = if is_active { "" } else { ", no longer active" };
            let member_suffix = member.as_deref().map(|member| format!(" of {member}")).unwrap_or_default();
            let comment = if comment.is_empty() { String::new() } else { format!(": {comment}") };
            let by = by.get(..12).unwrap_or(by);
            text.push_str(&format!(
                "{alarm}{member_suffix}{inactive_suffix}: acknowledged until {until} (by operator {by}…){comment}\n"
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
    /// The member that the alarms apply to; `None` for cluster-wide alarms.
    pub member: Option<String>,
    /// Never empty.
    pub kinds: Vec<AlarmKind>,
}

impl AcknowledgeRequest {
    /// Selects the alarm kinds in `kind_names`, for `member` or for the whole cluster. If none is named, selects the
    /// active alarms or, with `removes_acknowledgement`, the acknowledged ones.
    ///
    /// # Errors
    ///
    /// If nothing is selected, the member is unknown, or a kind is unknown or has the wrong scope.
    pub fn new(
        view: &View,
        report: &Report,
        member: Option<&str>,
        kind_names: &[String],
        removes_acknowledgement: bool,
    ) -> Result<Self, Error> {
        member.map(|name| find(view, name)).transpose()?;
        let parse = |kind_name: &String| {
            AlarmKind::parse(kind_name).ok_or_else(|| Error::Kind { word: kind_name.clone() })
        };
        let mut kinds = kind_names.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        if kinds.is_empty() {
            let alarms = report.alarm_details.iter().map(|alarm| (alarm.alarm, &alarm.member));
            let acknowledged = report.acknowledged.iter().map(|ack| (Some(ack.alarm), &ack.member));
            let candidates: Vec<_> =
                if removes_acknowledgement { acknowledged.collect() } else { alarms.collect() };
            let matching =
                candidates.into_iter().filter(|(_, alarm_member)| alarm_member.as_deref() == member);
            kinds = matching.filter_map(|(kind_name, _)| AlarmKind::parse(kind_name?)).collect();
        }
        kinds.sort_unstable();
        kinds.dedup();
        // A per-member kind (`is_members`) needs a member, and a cluster-wide kind must have none.
        if let Some(kind) = kinds.iter().find(|kind| kind.is_members() != member.is_some()) {
            return Err(Error::Whose { kind: *kind });
        }
        if kinds.is_empty() {
            return Err(Error::Nothing { whose: member.unwrap_or("the cluster as a whole").to_owned() });
        }
        Ok(Self { member: member.map(str::to_owned), kinds })
    }

    /// Stores the acknowledgement on every member, valid until `until`. A time in the past removes it.
    ///
    /// # Errors
    ///
    /// If the members reject the operator's key.
    pub(crate) async fn acknowledge(
        &self,
        cluster: &Cluster,
        until: Timestamp,
        comment: &str,
    ) -> Result<Vec<MemberResponse<()>>, OperatorKeyRejected> {
        self.acknowledge_each(cluster, until, |_| comment.to_owned()).await
    }

    /// Like [`Self::acknowledge`], with a comment for each kind.
    ///
    /// # Errors
    ///
    /// If the members reject the operator's key.
    pub async fn acknowledge_each(
        &self,
        cluster: &Cluster,
        until: Timestamp,
        comment: impl Fn(AlarmKind) -> String,
    ) -> Result<Vec<MemberResponse<()>>, OperatorKeyRejected> {
        cluster
            .call_all(async |mut client| {
                for kind in &self.kinds {
                    let (member, alarm) = (self.member.clone().unwrap_or_default(), kind.name().to_owned());
                    let request = AcknowledgeAlarmRequest {
                        member,
                        alarm,
                        until_millis: until.millis(),
                        comment: comment(*kind),
                    };
                    client.acknowledge_alarm(request).await?;
                }
                Ok(())
            })
            .await
    }
}

/// Whether more than `f` members accepted the acknowledgement, which puts it into effect.
pub fn counts<T>(view: &View, responses: &[MemberResponse<T>]) -> bool {
    responses.iter().filter(|(_, response)| response.is_ok()).count() > view.quorum().f()
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::cluster::trust;
    use fairpost_node::telemetry::cluster_health::StatusQuery;

    use super::*;

    #[test]
    fn a_member_name_alone_selects_all_of_its_alarms() {
        let trust = trust("demo");
        let view = trust.view();
        let down = |number| {
            let outcome = Err("refused".to_owned());
            StatusQuery { name: format!("n{number}"), address: "there".into(), outcome }
        };
        let probes: Vec<StatusQuery> = (1..=4).map(down).collect();
        let report = Report::new(view, &probes, Timestamp::from_seconds(1).unwrap());
        let request = |member: Option<&str>, words: &[&str]| {
            let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
            AcknowledgeRequest::new(view, &report, member, &words, false)
        };
        assert_eq!(request(Some("n4"), &[]).unwrap().kinds, [AlarmKind::NoAnswer]);
        assert_eq!(request(Some("n4"), &["disk", "disk"]).unwrap().kinds, [AlarmKind::Disk]);
        for (member, words, expected) in [
            (Some("n9"), &[][..], "the members are n1"),
            (Some("n4"), &["gone"], "the kinds are no-answer, not-ready"),
            (Some("n4"), &["fork"], "the whole cluster"),
            (None, &["disk"], "one member"),
            (None, &[], "the cluster as a whole has no active alarm"),
        ] {
            let error = request(member, words).unwrap_err().to_string();
            assert!(error.contains(expected), "{expected:?}: {error}");
        }
        let list = AlarmList::new(&report);
        assert!(list.is_loud() && list.table().contains("no-answer  n4      no"), "{}", list.table());
    }
}
