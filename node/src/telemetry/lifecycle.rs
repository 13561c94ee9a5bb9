//! The server's lifecycle stage: starting, waiting for its key, running or stopping.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::cluster_config::View;
use tokio::sync::Mutex;

use super::cluster_health::{Report, StatusQuery, StatusResponse};
use super::local_status::LocalStatus;
use super::mail_outcome_counts;
use super::member_status_polling::{self, MemberStatusCache};
use crate::host::clock;
use crate::telemetry::health::ReadinessCheck;

pub enum Lifecycle {
    /// The server is opening its databases, or truncating its log.
    Starting,
    /// The server is waiting for the key ceremony, or taking part in it.
    Ceremony,
    /// The server is taking part in its cluster, though it may not be ready.
    Running(Box<RunningState>),
    /// The server is stopping, on request or because a component failed.
    Stopping,
}

impl Lifecycle {
    pub(super) const fn word(&self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Ceremony => "ceremony",
            Self::Running(_) => "running",
            Self::Stopping => "stopping",
        }
    }

    pub(super) fn not_ready(&self) -> Option<String> {
        let because = match self {
            Self::Starting => "the server is opening its databases",
            Self::Ceremony => {
                "it is waiting for the key ceremony, which generates the cluster's key: start it with `fairpostctl \
                 key ceremony`. If the cluster has its key already, this server has lost its data, and must be replaced"
            }
            Self::Running(running) => return running.own.health.not_ready(),
            Self::Stopping => "the server is stopping",
        };
        Some(because.to_owned())
    }

    pub(super) fn checks(&self) -> Vec<ReadinessCheck> {
        let name = match self {
            Self::Running(running) => return running.own.health.checks(),
            Self::Ceremony => "ceremony",
            Self::Starting => "start",
            Self::Stopping => "stop",
        };
        vec![ReadinessCheck::new(name, self.not_ready())]
    }
}

pub struct RunningState {
    pub(super) own: LocalStatus,
    pub(super) view: Arc<View>,
    index: u16,
    pub(super) verdicts: mail_outcome_counts::OutcomeCounts,
    members: Mutex<MemberStatusCache>,
}

impl RunningState {
    pub fn new(index: u16, own: LocalStatus, verdicts: mail_outcome_counts::OutcomeCounts) -> Self {
        let view = Arc::clone(&own.contact.view);
        Self { own, view, index, verdicts, members: Mutex::default() }
    }

    /// What this node says of itself. Its clock is the measure, so there is no offset.
    fn answer(&self) -> Result<StatusResponse, String> {
        let status = self.own.status().map_err(|error| error.to_string())?;
        Ok(StatusResponse {
            clock_offset_millis: 0,
            conditions: Some(self.own.node_conditions()),
            overdue_position: self.own.overdue_position(),
            ..StatusResponse::new(status, clock::now(), Duration::ZERO)
        })
    }

    /// This node's own status, in the form of a query to a member.
    pub(super) fn probe(&self) -> StatusQuery {
        let member = self.view.members().get(usize::from(self.index));
        let address = member.map(|member| member.address.clone()).unwrap_or_default();
        StatusQuery { name: self.own.name.clone(), address, outcome: self.answer() }
    }

    /// The cluster's health, derived from all members' responses, which may come from the cache.
    pub(super) async fn report(&self) -> Report {
        let peers = &self.own.contact.peers;
        let ask = |member, patience| {
            let own = (member == self.index).then(|| self.answer());
            async move {
                match own {
                    Some(own) => own,
                    None => member_status_polling::ask(peers.channel(member), patience).await,
                }
            }
        };
        // One round at a time: whoever comes meanwhile waits for its end, and takes what it brought.
        let probes = self.members.lock().await.look(&self.view, Instant::now(), ask).await;
        let trust = self.own.history.trust();
        Report::of_cluster(
            &trust.at(self.view.epoch()).unwrap_or_else(|| (*trust).clone()),
            &probes,
            &[],
            clock::now(),
        )
    }
}
