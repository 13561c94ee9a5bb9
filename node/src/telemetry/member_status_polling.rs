//! Polls the other members' status while somebody views this server's status page.
//!
//! # Guarantees
//!
//! However many viewers there are, members are polled at most once per [`FRESH`], and never concurrently. An
//! unresponsive member costs [`ANSWER_TIME`] (tests `many_who_look_cost_one_round`,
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

const FRESH: Duration = Duration::from_secs(2);
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// The members' most recent responses. A caller needs exclusive access to it.
#[derive(Default)]
pub(super) struct MemberStatusCache(Option<(Instant, Vec<StatusQuery>)>);

impl MemberStatusCache {
    /// Returns all members' responses in the view's order, from a new polling round or from one shortly before `now`.
    /// Rounds are never mixed, because their responses could contradict each other.
    pub(super) async fn look<F>(
        &mut self,
        view: &View,
        now: Instant,
        ask: impl Fn(u16, Duration) -> F,
    ) -> Vec<StatusQuery>
    where
        F: Future<Output = Result<StatusResponse, String>>,
    {
        if let Some((when, asked)) = &self.0
            && now.saturating_duration_since(*when) < FRESH
        {
            return asked.clone();
        }
        let answers = view.members().iter().zip(0_u16..).map(|(member, index)| {
            let answer = ask(index, ANSWER_TIME);
            async move {
                StatusQuery {
                    name: member.name.clone(),
                    address: member.address.clone(),
                    outcome: answer.await,
                }
            }
        });
        let asked = join_all(answers).await;
        self.0 = Some((Instant::now(), asked.clone()));
        asked
    }
}

/// Queries a member's status, with `patience` as the timeout.
pub(super) async fn ask(
    channel: Option<crate::members::EpochChannel>,
    patience: Duration,
) -> Result<StatusResponse, String> {
    let channel = channel.ok_or("there is no such member")?;
    let mut admin = AdminClient::new(channel.clone()).max_decoding_message_size(limits::STATUS);
    let mut conditions = ConditionsClient::new(channel).max_decoding_message_size(limits::STATUS);
    let (asked, sent) = (clock::now(), Instant::now());
    let asking = async {
        let status = admin.get_node_status(GetNodeStatusRequest {}).await?.into_inner();
        let response = StatusResponse::new(status, asked, sent.elapsed());
        response.with_conditions(conditions.get_conditions(GetConditionsRequest {}).await)
    };
    match timeout(patience, asking).await {
        Ok(answer) => answer.map_err(|status| explain(&status)),
        Err(_elapsed) => Err(format!("no answer within {patience:?}")),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::sync::Barrier;
    use tokio::time::timeout;

    use super::*;
    use crate::testing::World;

    #[tokio::test]
    async fn many_who_look_cost_one_round() {
        let (world, calls) = (World::new(), Cell::new(0));
        let ask = |_, _| {
            calls.set(calls.get() + 1);
            async { Err("not now".to_owned()) }
        };
        let (mut members, now) = (MemberStatusCache::default(), Instant::now());
        for _ in 0..10 {
            let asked = members.look(&world.view, now, ask).await;
            assert_eq!(asked.len(), 4);
        }
        assert_eq!(calls.get(), 4);
        // The answers have the time of their arrival.
        members.look(&world.view, Instant::now() + FRESH, ask).await;
        assert_eq!(calls.get(), 8);
    }

    #[tokio::test]
    async fn a_silent_member_is_waited_for_once() {
        let (world, calls) = (World::new(), Cell::new(0));
        let silent = Barrier::new(world.view.members().len());
        let ask = |_: u16, patience: Duration| {
            calls.set(calls.get() + 1);
            assert_eq!(patience, ANSWER_TIME);
            // Nobody's time is over before all are waited for.
            async {
                silent.wait().await;
                Err("no answer".to_owned())
            }
        };
        let (mut members, started) = (MemberStatusCache::default(), Instant::now());
        let looked = timeout(Duration::from_secs(20), members.look(&world.view, started, ask));
        assert_eq!(looked.await.expect("all at once").len(), 4);
        members.look(&world.view, started, ask).await;
        assert_eq!(calls.get(), 4, "what they brought is kept");
    }
}
