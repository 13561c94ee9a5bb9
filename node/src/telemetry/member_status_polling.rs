//! Polls the other members' status while somebody views this server's status page.
//!
//! # Guarantees
//!
//! However many viewers there are, members are polled at most once per [`CACHE_LIFETIME`], and never concurrently. An
//! unresponsive member costs [`RESPONSE_TIMEOUT`] (tests `many_viewers_share_one_polling_round`,
//! `a_silent_member_is_waited_for_once`).

use std::future::Future;
use std::time::{Duration, Instant};

use fairpost_api::limits;
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::conditions_client::ConditionsClient;
use fairpost_api::v1::{GetConditionsRequest, GetNodeStatusRequest};
use fairpost_proto::cluster_config::View;
use futures::future::join_all;
use tokio::time::timeout;

use super::cluster_health::{StatusQuery, StatusResponse, explain};
use crate::host::clock;

const CACHE_LIFETIME: Duration = Duration::from_secs(2);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The members' most recent responses. A caller needs exclusive access to it.
#[derive(Default)]
pub(super) struct MemberStatusCache(Option<(Instant, Vec<StatusQuery>)>);

impl MemberStatusCache {
    /// Returns all members' responses in the view's order, from a new polling round or from one shortly before `now`.
    /// Rounds are never mixed, because their responses could contradict each other.
    pub(super) async fn get_or_poll<F>(
        &mut self,
        view: &View,
        now: Instant,
        query_member: impl Fn(u16, Duration) -> F,
    ) -> Vec<StatusQuery>
    where
        F: Future<Output = Result<StatusResponse, String>>,
    {
        if let Some((polled_at, queries)) = &self.0
            && now.saturating_duration_since(*polled_at) < CACHE_LIFETIME
        {
            return queries.clone();
        }
        let calls = view.members().iter().zip(0_u16..).map(|(member, index)| {
            let response = query_member(index, RESPONSE_TIMEOUT);
            async move {
                StatusQuery {
                    name: member.name.clone(),
                    address: member.address.clone(),
                    outcome: response.await,
                }
            }
        });
        let queries = join_all(calls).await;
        self.0 = Some((Instant::now(), queries.clone()));
        queries
    }
}

pub(super) async fn query_status(
    channel: Option<crate::members::EpochChannel>,
    time_limit: Duration,
) -> Result<StatusResponse, String> {
    let channel = channel.ok_or("there is no such member")?;
    let mut admin = AdminClient::new(channel.clone()).max_decoding_message_size(limits::STATUS);
    let mut conditions = ConditionsClient::new(channel).max_decoding_message_size(limits::STATUS);
    let (sent_at, stopwatch) = (clock::now(), Instant::now());
    let query = async {
        let status = admin.get_node_status(GetNodeStatusRequest {}).await?.into_inner();
        let response = StatusResponse::new(status, sent_at, stopwatch.elapsed());
        response.with_conditions(conditions.get_conditions(GetConditionsRequest {}).await)
    };
    match timeout(time_limit, query).await {
        Ok(response) => response.map_err(|status| explain(&status)),
        Err(_elapsed) => Err(format!("no answer within {time_limit:?}")),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::sync::Barrier;
    use tokio::time::timeout;

    use super::*;
    use crate::testing::TestSigners;

    #[tokio::test]
    async fn many_viewers_share_one_polling_round() {
        let (world, calls) = (TestSigners::new(), Cell::new(0));
        let query = |_, _| {
            calls.set(calls.get() + 1);
            async { Err("not now".to_owned()) }
        };
        let (mut cache, now) = (MemberStatusCache::default(), Instant::now());
        for _ in 0..10 {
            let statuses = cache.get_or_poll(&world.view, now, query).await;
            assert_eq!(statuses.len(), 4);
        }
        assert_eq!(calls.get(), 4);
        // The answers have the time of their arrival.
        cache.get_or_poll(&world.view, Instant::now() + CACHE_LIFETIME, query).await;
        assert_eq!(calls.get(), 8);
    }

    #[tokio::test]
    async fn a_silent_member_is_waited_for_once() {
        let (world, calls) = (TestSigners::new(), Cell::new(0));
        let barrier = Barrier::new(world.view.members().len());
        let query = |_: u16, query_timeout: Duration| {
            calls.set(calls.get() + 1);
            assert_eq!(query_timeout, RESPONSE_TIMEOUT);
            // No query ends before all have started.
            async {
                barrier.wait().await;
                Err("no answer".to_owned())
            }
        };
        let (mut cache, started) = (MemberStatusCache::default(), Instant::now());
        let poll = timeout(Duration::from_secs(20), cache.get_or_poll(&world.view, started, query));
        assert_eq!(poll.await.expect("all members are queried concurrently").len(), 4);
        cache.get_or_poll(&world.view, started, query).await;
        assert_eq!(calls.get(), 4, "the failures are cached too");
    }
}
