//! Upgrading a cluster: first a rolling upgrade of the servers, then raising the feature level.
//!
//! # Specification
//!
//! A level may be raised once every server supports it. A server that does not would decide differently from the
//! others, and stop. A permanently lost server is excluded by name.
//!
//! A change fixes the next view's level when it is proposed, so it would undo a raise. Therefore no level is raised, or
//! reported as raised, while a member has begun or signed a change.
//!
//! A level counts as active once `f + 1` members report it. Otherwise a Byzantine member could make the operators rely
//! on a level's protections without having them.

use std::time::Duration;

use ed25519_dalek::SigningKey;
use fairpost_api::v1::{GetNodeStatusRequest, RaiseLevelRequest};
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::upgrade::{self, ApprovedUpgrade, Upgrade};
use serde::Serialize;

use crate::cluster::{Cluster, MemberResponse, OperatorKeyRejected, confirmed_level};
use crate::table;

/// Version of the JSON schema.
const VERSION: u32 = 1;
/// How long the members may take to have an upgrade ordered: as long as an election, and more.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Why the feature level was not raised.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No higher level is supported by all servers.
    #[error(
        "the cluster is at feature level {level}, and no higher level is supported by all of its servers"
    )]
    Nothing {
        /// The cluster's level.
        level: u16,
    },
    /// Some servers did not answer, so it is unknown whether they support the level.
    #[error(
        "{} did not answer: the feature level can be raised only when all servers are known to support it. If a \
         server is permanently lost, exclude it with --without",
        members.join(", ")
    )]
    Silent {
        /// The members that did not answer.
        members: Vec<String>,
    },
    /// A reconfiguration is under way.
    #[error(
        "{} reported a reconfiguration, whose new configuration may not have the new feature level: finish or cancel \
         it, and then run this again",
        members.join(", ")
    )]
    Changing {
        /// The members that have begun or signed it.
        members: Vec<String>,
    },
    /// A name to be excluded is not that of a member.
    #[error("there is no member {name:?}")]
    NoMember { name: String },
    /// A file does not contain a matching approval.
    #[error("{file}: {source}")]
    File {
        /// Which file.
        file: String,
        source: upgrade::Error,
    },
    /// There are too few approvals, or some are not from this cluster's operators.
    #[error(
        "{0}. Ask the other operators to run `fairpostctl upgrade approve` and send you the output; pass those files \
         with --approval"
    )]
    Approvals(upgrade::Error),
    /// Fewer than `f + 1` members confirmed the upgrade.
    #[error(
        "too few servers confirmed the upgrade: {0}. It may have taken effect: check `fairpostctl upgrade status`, and \
         try again if it has not"
    )]
    Refused(String),
    /// The cluster does not know the operator's key.
    #[error(transparent)]
    Stranger(#[from] OperatorKeyRejected),
}

/// Serialised, the JSON form of `fairpostctl upgrade status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Version of the JSON schema: 1.
    pub version: u32,
    /// The cluster's id.
    pub cluster: String,
    /// The cluster's active feature level: the highest that `f + 1` members report, and at least the view's. Null if
    /// no member answered.
    pub level: Option<u16>,
    /// The highest level that all responding servers support.
    pub known: Option<u16>,
    /// Its servers.
    pub members: Vec<MemberVersion>,
}

/// A server's version and levels, as it reports them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MemberVersion {
    pub name: String,
    /// Its software version.
    pub version: Option<String>,
    /// The highest level that its software supports.
    pub known: Option<u16>,
    /// The cluster's level in its ledger.
    pub level: Option<u16>,
    /// Why it did not answer.
    pub error: Option<String>,
    /// Whether it has begun or signed a change, or has left the view's epoch.
    #[serde(skip)]
    is_changing: bool,
}

/// Converts a reported feature level.
fn reported_level(reported: u32) -> u16 {
    u16::try_from(reported).unwrap_or(u16::MAX)
}

impl Report {
    /// Asks all members.
    ///
    /// # Errors
    ///
    /// If they refuse the operator's key.
    pub async fn ask(cluster: &Cluster) -> Result<Self, OperatorKeyRejected> {
        let responses = cluster
            .call_all(async |mut client| {
                let status = client.get_node_status(GetNodeStatusRequest {}).await?.into_inner();
                let is_changing = status.pending_change.is_some()
                    || status.next_epoch.is_some()
                    || status.epoch > cluster.view().epoch();
                Ok((
                    status.version,
                    reported_level(status.newest_level),
                    reported_level(status.level),
                    is_changing,
                ))
            })
            .await?;
        Ok(Self::new(cluster.view(), responses))
    }

    /// Builds the report from each server's version, highest supported level (`known`), active level, and
    /// `is_changing`.
    fn new(view: &View, responses: Vec<MemberResponse<(String, u16, u16, bool)>>) -> Self {
        let members = responses.into_iter().map(|(name, response)| match response {
            Ok((version, max_supported, level, is_changing)) => MemberVersion {
                name,
                version: Some(version),
                known: Some(max_supported),
                level: Some(level),
                error: None,
                is_changing,
            },
            Err(error) => MemberVersion {
                name,
                version: None,
                known: None,
                level: None,
                error: Some(error),
                is_changing: false,
            },
        });
        let members: Vec<MemberVersion> = members.collect();
        let levels: Vec<u16> = members.iter().filter_map(|member| member.level).collect();
        let level = (!levels.is_empty()).then(|| confirmed_level(view, levels));
        let max_supported = members.iter().filter_map(|member| member.known).min();
        Self { version: VERSION, cluster: view.cluster().to_string(), level, known: max_supported, members }
    }

    /// The level to which the cluster can be raised now, ignoring the permanently lost members in `without`.
    ///
    /// # Errors
    ///
    /// If there is no higher level, or another member did not answer or is in a reconfiguration.
    pub fn next(&self, without: &[String]) -> Result<FeatureLevel, Error> {
        let is_member = |name: &String| self.members.iter().any(|member| member.name == *name);
        if let Some(name) = without.iter().find(|name| !is_member(name)) {
            return Err(Error::NoMember { name: name.clone() });
        }
        let unreachable = self.members.iter().filter(|member| member.error.is_some());
        let unreachable: Vec<String> =
            unreachable.map(|member| member.name.clone()).filter(|name| !without.contains(name)).collect();
        if !unreachable.is_empty() {
            return Err(Error::Silent { members: unreachable });
        }
        let level = self.level.unwrap_or_default();
        let next = self
            .known
            .map(|max_supported| max_supported.min(FeatureLevel::NEWEST.get()))
            .filter(|max_supported| *max_supported > level);
        let next = next.and_then(FeatureLevel::new).ok_or(Error::Nothing { level })?;
        self.check_no_change(without).map(|()| next)
    }

    /// # Errors
    ///
    /// If a member other than those in `without` is in a reconfiguration.
    pub fn check_no_change(&self, without: &[String]) -> Result<(), Error> {
        let changing =
            self.members.iter().filter(|member| member.is_changing && !without.contains(&member.name));
        let members: Vec<String> = changing.map(|member| member.name.clone()).collect();
        if members.is_empty() { Ok(()) } else { Err(Error::Changing { members }) }
    }

    /// Formats the report as text.
    pub fn table(&self) -> String {
        let cell = |value: Option<u16>| value.map_or_else(|| "-".to_owned(), |value| value.to_string());
        let header = ["MEMBER", "VERSION", "SUPPORTS LEVEL", "ACTIVE LEVEL"].map(str::to_owned);
        let rows = self.members.iter().map(|member| {
            let version = member.version.clone().unwrap_or_else(|| "does not answer".into());
            [member.name.clone(), version, cell(member.known), cell(member.level)]
        });
        let next_step = match self.next(&[]) {
            Ok(next) => format!(
                "All servers support feature level {next}: activate it with `fairpostctl upgrade finish`. This can't \
                 be undone.\n"
            ),
            Err(Error::Nothing { level }) if level < FeatureLevel::NEWEST.get() => {
                let outdated = self.members.iter().filter(|member| member.known <= Some(level));
                let outdated: Vec<&str> = outdated.map(|member| member.name.as_str()).collect();
                format!(
                    "The cluster is at feature level {level}. To raise it, first upgrade and restart {}.\n",
                    outdated.join(", ")
                )
            }
            Err(Error::Nothing { level }) => {
                format!(
                    "The cluster is at feature level {level}: there is nothing to finish, because no upgrade is \
                     pending.\n"
                )
            }
            Err(error) => format!("{error}.\n"),
        };
        table::text(std::iter::once(header).chain(rows)) + &next_step
    }
}

/// Signs an approval of the upgrade to `level` with this operator's key.
pub fn approve(view: &View, level: FeatureLevel, key: &SigningKey) -> ApprovedUpgrade {
    ApprovedUpgrade::new(Upgrade::new(view, level), key)
}

/// Raises the cluster to `level`, with this operator's approval and those in the files `other_approvals`. Returns the
/// resulting level.
///
/// # Errors
///
/// If there are too few approvals, or too few members confirm the upgrade.
pub async fn finish(
    cluster: &Cluster,
    level: FeatureLevel,
    key: &SigningKey,
    other_approvals: Vec<(String, Vec<u8>)>,
) -> Result<u16, Error> {
    let mut approved = approve(cluster.view(), level, key);
    for (file, bytes) in other_approvals {
        let other = ApprovedUpgrade::parse(&bytes).and_then(|other| approved.merge(other));
        other.map_err(|source| Error::File { file, source })?;
    }
    approved.agreed(cluster.view()).map_err(Error::Approvals)?;
    submit_until_confirmed(cluster.view(), level, async |member| {
        let request = RaiseLevelRequest { upgrade: approved.to_bytes() };
        let response = cluster.admin_with_timeout(member, COMMIT_TIMEOUT)?.raise_level(request).await;
        Ok(reported_level(response.map_err(|status| crate::status::explain(&status))?.into_inner().level))
    })
    .await
}

/// Submits the upgrade to one member after another, until `f + 1` have answered with at least `level`. Returns the
/// lowest of those answers.
async fn submit_until_confirmed(
    view: &View,
    level: FeatureLevel,
    submit: impl AsyncFn(&Member) -> Result<u16, String>,
) -> Result<u16, Error> {
    let (mut confirmations, mut lowest) = (0, u16::MAX);
    let mut problem = "no server answered".to_owned();
    for member in view.members() {
        match submit(member).await {
            Ok(active) if active >= level.get() => {
                confirmations += 1;
                lowest = lowest.min(active);
            }
            Ok(active) => problem = format!("{} is still at feature level {active}", member.name),
            Err(error) => problem = format!("{}: {error}", member.name),
        }
        if confirmations > view.quorum().f() {
            return Ok(lowest);
        }
    }
    Err(Error::Refused(problem))
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::cluster::{dealt, trust};

    use super::*;

    /// Each member reports its highest supported level and the active one. `None` stands for an unreachable member.
    fn report(levels: [Option<(u16, u16)>; 4]) -> Report {
        let trust = trust("demo");
        let responses = (1..).zip(levels).map(|(number, levels)| {
            let answer =
                levels.map(|(max_supported, level)| ("0.2.0".to_owned(), max_supported, level, false));
            (format!("n{number}"), answer.ok_or_else(|| "it is away".to_owned()))
        });
        Report::new(trust.view(), responses.collect())
    }

    #[test]
    fn a_level_that_all_know_can_be_raised() {
        let (old, new) = (Some((1, 1)), Some((5, 1)));
        assert_eq!(report([new; 4]).next(&[]).unwrap(), FeatureLevel::NEWEST);
        assert!(report([new; 4]).table().contains("All servers support feature level 5"));
        let with_0_7 = report([new, Some((4, 1)), new, new]);
        assert_eq!(with_0_7.next(&[]).unwrap().get(), 4);
        assert!(matches!(report([new, new, old, new]).next(&[]), Err(Error::Nothing { level: 1 })));
        assert!(matches!(report([Some((2, 2)); 4]).next(&[]), Err(Error::Nothing { level: 2 })));

        let one_down = report([new, new, None, new]);
        assert!(matches!(one_down.next(&[]), Err(Error::Silent { members }) if members == ["n3"]));
        assert_eq!(one_down.next(&["n3".into()]).unwrap(), FeatureLevel::NEWEST);
        assert!(matches!(one_down.next(&["n9".into()]), Err(Error::NoMember { .. })));
        // A newer program may know levels that this one does not.
        assert_eq!(report([Some((7, 1)); 4]).next(&[]).unwrap(), FeatureLevel::NEWEST);
    }

    #[test]
    fn no_level_is_raised_during_a_change() {
        let mut changing = report([Some((5, 4)); 4]);
        changing.members[1].is_changing = true;
        assert!(matches!(changing.next(&[]), Err(Error::Changing { members }) if members == ["n2"]));
        assert!(changing.table().contains("n2 reported a reconfiguration"));
        // One Byzantine member cannot block the upgrade for ever.
        assert_eq!(changing.next(&["n2".into()]).unwrap(), FeatureLevel::NEWEST);
    }

    #[test]
    fn an_unfinished_rolling_upgrade_names_the_outdated_servers() {
        let (old, new) = (Some((4, 4)), Some((5, 4)));
        let halfway = report([new, old, new, old]).table();
        assert!(halfway.ends_with("first upgrade and restart n2, n4.\n"), "{halfway}");
        assert!(report([Some((5, 5)); 4]).table().contains("no upgrade is pending"));
    }

    #[test]
    fn one_member_cannot_fake_the_active_level() {
        let (pending, raised) = (Some((5, 4)), Some((5, 5)));
        let inflated = report([raised, pending, pending, pending]);
        assert_eq!(inflated.level, Some(4));
        assert_eq!(inflated.next(&[]).unwrap(), FeatureLevel::NEWEST);
        assert_eq!(report([pending, raised, raised, None]).level, Some(5));
        let level_of_view = trust("demo").view().parameters().feature_level;
        assert_eq!(report([None, None, raised, None]).level, Some(level_of_view));
        assert_eq!(report([None; 4]).level, None);
    }

    #[test]
    fn the_level_is_never_below_the_signed_view() {
        let (trust, _) = dealt("demo", |config| config.parameters.feature_level = 5);
        let lone_answer = ("n1".to_owned(), Ok(("0.8.0".to_owned(), 5, 1, false)));
        assert_eq!(Report::new(trust.view(), vec![lone_answer]).level, Some(5));
    }

    /// Each member answers the upgrade to level 5 with its active level. `None` stands for a timeout.
    async fn finish_with(answers: [Option<u16>; 4]) -> Result<u16, Error> {
        let trust = trust("demo");
        submit_until_confirmed(trust.view(), FeatureLevel::NEWEST, async |member| {
            let index = trust.view().members().iter().position(|other| other.name == member.name).unwrap();
            answers[index].ok_or_else(|| "timed out".to_owned())
        })
        .await
    }

    #[tokio::test]
    async fn one_member_cannot_fake_a_finished_upgrade() {
        assert!(matches!(finish_with([Some(5), None, None, None]).await, Err(Error::Refused(_))));
        assert!(matches!(finish_with([Some(4), Some(5), None, None]).await, Err(Error::Refused(_))));
        assert_eq!(finish_with([Some(9), None, Some(5), None]).await.unwrap(), 5);
        assert_eq!(finish_with([Some(4), Some(5), Some(5), Some(5)]).await.unwrap(), 5);
    }
}
