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

pub(crate) enum Lifecycle {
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
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Ceremony => "ceremony",
            Self::Running(_) => "running",
            Self::Stopping => "stopping",
        }
    }

    pub(super) fn not_ready(&self) -> Option<String> {
        let reason = match self {
            Self::Starting => "the server is opening its databases",
            Self::Ceremony => {
                "it is waiting for the key ceremony, which generates the cluster's key: start it with `fairpostctl \
                 key ceremony`. If the cluster has its key already, this server has lost its data, and must be replaced"
            }
            Self::Running(running) => return running.local_status.health.not_ready(),
            Self::Stopping => "the server is stopping",
        };
        Some(reason.to_owned())
    }

    pub(super) fn checks(&self) -> Vec<ReadinessCheck> {
        let name = match self {
            Self::Running(running) => return running.local_status.health.checks(),
            Self::Ceremony => "ceremony",
            Self::Starting => "start",
            Self::Stopping => "stop",
        };
        vec![ReadinessCheck::new(name, self.not_ready())]
    }
}

pub(crate) struct RunningState {
    pub(super) local_status: LocalStatus,
    pub(super) view: Arc<View>,
    index: u16,
    pub(super) verdicts: mail_outcome_counts::OutcomeCounts,
    status_cache: Mutex<MemberStatusCache>,
}

impl RunningState {
    pub(crate) fn new(
        index: u16,
        local_status: LocalStatus,
        verdicts: mail_outcome_counts::OutcomeCounts,
    ) -> Self {
        let view = Arc::clone(&local_status.contact.view);
        Self { local_status, view, index, verdicts, status_cache: Mutex::default() }
    }

    /// This server's own status. Its clock is the reference, so the offset is 0.
    fn local_response(&self) -> Result<StatusResponse, String> {
        let status = self.local_status.status().map_err(|error| error.to_string())?;
        Ok(StatusResponse {
            clock_offset_millis: 0,
            conditions: Some(self.local_status.node_conditions()),
            overdue_position: self.local_status.overdue_position(),
            ..StatusResponse::new(status, clock::now(), Duration::ZERO)
        })
    }

    /// This node's own status, in the form of a query to a member.
    pub(super) fn local_query(&self) -> StatusQuery {
        let member = self.view.members().get(usize::from(self.index));
        let address = member.map(|member| member.address.clone()).unwrap_or_default();
        StatusQuery { name: self.local_status.name.clone(), address, outcome: self.local_response() }
    }

    /// The cluster's health, derived from all members' responses, which may come from the cache.
    pub(super) async fn report(&self) -> Report {
        let peers = &self.local_status.contact.peers;
        let query_member = |member, timeout| {
            let local_response = (member == self.index).then(|| self.local_response());
            async move {
                match local_response {
                    Some(response) => response,
                    None => member_status_polling::query_status(peers.channel(member), timeout).await,
                }
            }
        };
        // The lock allows one polling round at a time: concurrent callers wait for it, and reuse its result.
        let queries =
            self.status_cache.lock().await.get_or_poll(&self.view, Instant::now(), query_member).await;
        let trust = self.local_status.history.trust();
        Report::of_cluster(
            &trust.at(self.view.epoch()).unwrap_or_else(|| (*trust).clone()),
            &queries,
            clock::now(),
        )
    }
}
