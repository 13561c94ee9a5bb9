//! The servers of a cluster, and in which order to ask them.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fairpost_api::tls::{self, ChannelOptions, ExpectedPeer, Target};
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::request::Method;

use super::connection::Connection;
use super::throttle::Throttle;
use super::{Error, Options};

/// How many latencies are kept for each method.
const MAX_LATENCY_SAMPLES: usize = 16;
/// The hedge delay before any latency has been measured.
const INITIAL_HEDGE_DELAY: Duration = Duration::from_millis(500);

/// A server, with channels that are pinned to its identity key.
pub(super) struct Node {
    pub(super) name: String,
    pub(super) target: Target,
    pub(super) channel: Connection,
    /// A separate connection for watches: each occupies a stream for minutes, and a connection's streams are limited.
    pub(super) watch_channel: Connection,
}

/// The servers, in the order of the view.
pub(super) struct NodeList {
    pub(super) nodes: Vec<Node>,
    stats: Mutex<ServerStats>,
    throttle: Mutex<Throttle>,
}

/// The servers' health and recent latencies.
#[derive(Clone, Debug)]
struct ServerStats {
    preferred_index: usize,
    health: Vec<Health>,
    latencies: Vec<(Method, VecDeque<Duration>)>,
}

/// The result of a server's last request. Servers are asked in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Healthy,
    Failed,
    Byzantine,
}

impl Node {
    /// Connects when it is first used.
    pub(super) fn new(member: &Member, options: Options) -> Result<Self, Error> {
        let channel_options = ChannelOptions {
            // Longer than an attempt, so that the next attempt continues the handshake. Otherwise a slow network would
            // restart it forever.
            connect_timeout: 2 * options.attempt,
            request_timeout: None,
            ..ChannelOptions::default()
        };
        let name = || member.name.clone();
        let target: Target =
            member.address.parse().map_err(|source| Error::Address { node: name(), source })?;
        let config = tls::client_config(ExpectedPeer::Identity(member.identity), None)
            .map_err(|problem| Error::Tls { node: name(), problem: problem.to_string() })?;
        let channel = || {
            let (target, config) = (target.clone(), config.clone());
            Connection::new(options.attempt, move || tls::channel(&target, config.clone(), channel_options))
        };
        Ok(Self { name: name(), channel: channel(), watch_channel: channel(), target })
    }
}

impl NodeList {
    pub(super) fn new(view: &View, options: Options) -> Result<Self, Error> {
        let nodes: Vec<Node> =
            view.members().iter().map(|member| Node::new(member, options)).collect::<Result<_, _>>()?;
        let preferred_index = options.first.unwrap_or_else(|| rand::random_range(0..nodes.len().max(1)));
        let health = vec![Health::Healthy; nodes.len()];
        let throttle = Mutex::new(Throttle::new(nodes.len(), view.quorum().f()));
        Ok(Self {
            nodes,
            stats: Mutex::new(ServerStats { preferred_index, health, latencies: Vec::new() }),
            throttle,
        })
    }

    pub(super) fn throttle(&self) -> MutexGuard<'_, Throttle> {
        self.throttle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// All server indexes in the order in which to ask them: round robin from the preferred server, with healthy
    /// servers before failed ones.
    pub(super) fn preference_order(&self) -> Vec<usize> {
        self.stats().preference_order()
    }

    /// Records a verified response from the server at `index`, which becomes the preferred server.
    pub(super) fn record_success(&self, index: usize) {
        let mut stats = self.stats();
        stats.set_health(index, Health::Healthy);
        stats.preferred_index = index;
    }

    /// Records the latency of a response to `method`.
    pub(super) fn record_latency(&self, method: Method, latency: Duration) {
        self.stats().record_latency(method, latency);
    }

    /// Three times the median latency of recent responses to `method`. A server that takes longer counts as slow.
    pub(super) fn slow_threshold(&self, method: Method) -> Duration {
        self.stats().median_latency(method).map_or(INITIAL_HEDGE_DELAY, |median| median * 3)
    }

    /// Records that the server at `index` did not answer, or answered with an error.
    pub(super) fn record_failure(&self, index: usize) {
        self.stats().set_health(index, Health::Failed);
    }

    /// Permanently marks the server at `index` as Byzantine, because its response failed verification.
    pub(super) fn mark_byzantine(&self, index: usize) {
        self.stats().set_health(index, Health::Byzantine);
    }

    /// Whether a response from the server at `index` has ever failed verification.
    pub(super) fn is_byzantine(&self, index: usize) -> bool {
        self.stats().health.get(index) == Some(&Health::Byzantine)
    }

    fn stats(&self) -> MutexGuard<'_, ServerStats> {
        self.stats.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ServerStats {
    fn record_latency(&mut self, method: Method, latency: Duration) {
        let existing = self.latencies.iter().position(|(other, _)| *other == method);
        let index = existing.unwrap_or_else(|| {
            self.latencies.push((method, VecDeque::with_capacity(MAX_LATENCY_SAMPLES)));
            self.latencies.len() - 1
        });
        if let Some((_, samples)) = self.latencies.get_mut(index) {
            if samples.len() == MAX_LATENCY_SAMPLES {
                samples.pop_front();
            }
            samples.push_back(latency);
        }
    }

    fn median_latency(&self, method: Method) -> Option<Duration> {
        let (_, samples) = self.latencies.iter().find(|(other, _)| *other == method)?;
        let mut sorted: Vec<Duration> = samples.iter().copied().collect();
        sorted.sort_unstable();
        sorted.get(sorted.len() / 2).copied()
    }

    fn preference_order(&self) -> Vec<usize> {
        let count = self.health.len();
        let mut indexes: Vec<usize> = (0..count).map(|step| (self.preferred_index + step) % count).collect();
        indexes.sort_by_key(|index| self.health.get(*index).copied());
        indexes
    }

    fn set_health(&mut self, index: usize, health: Health) {
        if let Some(current) = self.health.get_mut(index)
            // A server stays marked as Byzantine, whatever it answers later.
            && *current != Health::Byzantine
        {
            *current = health;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_responder_is_asked_first_and_a_byzantine_server_last() {
        let mut stats =
            ServerStats { preferred_index: 2, health: vec![Health::Healthy; 4], latencies: Vec::new() };
        assert_eq!(stats.preference_order(), [2, 3, 0, 1]);
        stats.set_health(2, Health::Byzantine);
        stats.set_health(3, Health::Failed);
        assert_eq!(stats.preference_order(), [0, 1, 3, 2]);
        stats.set_health(2, Health::Healthy);
        stats.set_health(3, Health::Healthy);
        assert_eq!(stats.preference_order(), [3, 0, 1, 2], "a Byzantine server stays last");
    }

    #[test]
    fn the_median_latency_is_per_method_and_drops_old_samples() {
        let mut stats = ServerStats { preferred_index: 0, health: Vec::new(), latencies: Vec::new() };
        assert_eq!(stats.median_latency(Method::Redeem), None);
        let millis = Duration::from_millis;
        for latency in [7, 90, 8] {
            stats.record_latency(Method::Redeem, millis(latency));
        }
        stats.record_latency(Method::Status, millis(1));
        assert_eq!(
            stats.median_latency(Method::Redeem),
            Some(millis(8)),
            "an outlier does not move the median"
        );
        for _ in 0..MAX_LATENCY_SAMPLES {
            stats.record_latency(Method::Redeem, millis(200));
        }
        assert_eq!(stats.median_latency(Method::Redeem), Some(millis(200)));
        assert_eq!(stats.latencies[0].1.len(), MAX_LATENCY_SAMPLES);
    }
}
