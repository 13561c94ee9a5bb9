//! Compares this machine's clock with a cluster's, before the clock is used to date a mail.
//!
//! A mail that is dated in the future can't be opened: the cluster does not decide about it yet, and the recipient is
//! told that one of the two clocks is wrong. This check lets the sender find out when sealing.
//!
//! # Guarantees
//!
//! - A clock counts as wrong only if more servers say so than may be compromised, and the smallest offset that they
//!   report is used (test `one_lying_node_moves_no_clock`).
//! - The check never exceeds the caller's time limit, whether or not servers answer (test
//!   `silent_nodes_delay_the_check_only_until_its_timeout`).

use std::cmp::Reverse;
use std::fmt;
use std::time::Duration;

use fairpost_api::tls::{self, ChannelOptions, ExpectedPeer, Target};
use fairpost_api::v1::GetNodeRequest;
use fairpost_api::v1::cluster_client::ClusterClient;
use fairpost_proto::cluster_config::{Member, View};
use fairpost_proto::ids::{Span, Timestamp};
use fairpost_proto::request::WINDOW;
use fairpost_proto::trust::Trust;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{Instant, timeout_at};

use crate::client::{Client, MAX_VIEW_AGE, Options};

/// The allowance for network latency: a smaller offset is ignored.
const LATENCY_ALLOWANCE: Span = Span::from_seconds(2);

/// How this machine's clock compares with the cluster's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClockSkew {
    /// Too few servers answered in time to tell.
    Unknown,
    /// It agrees, within the cluster's tolerance.
    Right,
    /// It is ahead by this much.
    Fast(Span),
    /// It is behind by this much.
    Slow(Span),
}

impl ClockSkew {
    /// Asks the members of the newest view for their time, and waits at most `timeout`. Call this within a Tokio
    /// runtime.
    pub async fn compare(trust: &Trust, timeout: Duration) -> Self {
        let deadline = Instant::now() + timeout;
        let options = Options { attempt: timeout, deadline: timeout, ..Options::default() };
        let Ok(client) = Client::new(trust.clone(), options) else { return Self::Unknown };
        let measure_view =
            |client: Client| async move { Self::measure(client.trust().view(), timeout, deadline).await };
        client.run_on_latest_view(MAX_VIEW_AGE, deadline, measure_view, |clock| *clock != Self::Unknown).await
    }

    async fn measure(view: &View, timeout: Duration, deadline: Instant) -> Self {
        let tolerance = view.parameters().skew.max(LATENCY_ALLOWANCE);
        let mut in_flight: FuturesUnordered<_> =
            view.members().iter().map(|node| offset_from(node, timeout)).collect();
        let mut offsets = Vec::new();
        // Stop once no more than `f` offsets can be had, which is too few for a result.
        while offsets.len() + in_flight.len() > view.quorum().f()
            && let Ok(Some(offset)) = timeout_at(deadline, in_flight.next()).await
        {
            offsets.extend(offset);
            let skew = classify_offsets(&mut offsets, view.quorum().f(), tolerance);
            if skew != Self::Unknown {
                return skew;
            }
        }
        Self::Unknown
    }

    /// The cluster's current time, or this machine's if no offset is known. Use it for
    /// [`Options::now`](super::Options::now).
    pub fn now(self) -> Timestamp {
        let now = crate::now();
        match self {
            Self::Fast(ahead) => {
                Timestamp::from_millis(now.millis().saturating_sub(ahead.millis())).unwrap_or(now)
            }
            Self::Slow(behind) => now.plus(behind),
            Self::Unknown | Self::Right => now,
        }
    }

    /// Whether the offset exceeds the permitted clock skew (`WINDOW`), so that the cluster rejects this machine's
    /// requests.
    pub fn is_refused(self) -> bool {
        matches!(self, Self::Fast(offset) | Self::Slow(offset) if offset > WINDOW)
    }
}

impl fmt::Display for ClockSkew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (offset, direction) = match self {
            Self::Unknown => return f.write_str("it is not known whether this machine's clock is right"),
            Self::Right => return f.write_str("this machine's clock is right"),
            Self::Fast(offset) => (offset, "fast"),
            Self::Slow(offset) => (offset, "slow"),
        };
        let seconds = offset.millis() / 1000;
        // Round to the nearest unit, so that network latency does not turn two hours into 119 minutes.
        let (length, unit) = match seconds {
            0..120 => (seconds, "seconds"),
            120..7170 => ((seconds + 30) / 60, "minutes"),
            7170..171_000 => ((seconds + 1800) / 3600, "hours"),
            _ => ((seconds + 43_200) / 86_400, "days"),
        };
        write!(f, "this machine's clock is {length} {unit} {direction}")
    }
}

/// How many milliseconds this machine's clock is ahead of a server's; `None` if the server does not report its time.
async fn offset_from(node: &Member, timeout: Duration) -> Option<i64> {
    let target: Target = node.address.parse().ok()?;
    let config = tls::client_config(ExpectedPeer::Identity(node.identity), None).ok()?;
    let channel_options = ChannelOptions {
        connect_timeout: timeout,
        request_timeout: Some(timeout),
        ..ChannelOptions::default()
    };
    let mut cluster = ClusterClient::new(tls::channel(&target, config, channel_options));
    let server_time = cluster.get_node(GetNodeRequest {}).await.ok()?.into_inner().server_time_millis;
    let (server_time, now) = (i64::try_from(server_time).ok()?, i64::try_from(crate::now().millis()).ok()?);
    // Zero means that the field is not set.
    (server_time > 0).then(|| now.saturating_sub(server_time))
}

/// Classifies the offsets by which this machine's clock is ahead, in milliseconds. Up to `max_faulty` of them may be
/// from Byzantine servers.
fn classify_offsets(offsets: &mut [i64], max_faulty: usize, tolerance: Span) -> ClockSkew {
    let magnitude = |millis: i64| Span::from_millis(millis.unsigned_abs());
    let is_within_tolerance = |millis: &&i64| magnitude(**millis) <= tolerance;
    offsets.sort_unstable_by_key(|millis| Reverse(*millis));
    if let Some(confirmed_offset) =
        offsets.get(max_faulty).filter(|millis| **millis > 0 && magnitude(**millis) > tolerance)
    {
        return ClockSkew::Fast(magnitude(*confirmed_offset));
    }
    offsets.sort_unstable();
    if let Some(confirmed_offset) =
        offsets.get(max_faulty).filter(|millis| **millis < 0 && magnitude(**millis) > tolerance)
    {
        return ClockSkew::Slow(magnitude(*confirmed_offset));
    }
    if offsets.iter().filter(is_within_tolerance).count() > max_faulty {
        ClockSkew::Right
    } else {
        ClockSkew::Unknown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOLERANCE: Span = Span::from_seconds(10);

    #[test]
    fn one_lying_node_moves_no_clock() {
        let hour = 3_600_000;
        for (mut offsets, expected) in [
            (vec![], ClockSkew::Unknown),
            (vec![0], ClockSkew::Unknown),
            (vec![hour], ClockSkew::Unknown),
            (vec![hour, 0], ClockSkew::Unknown),
            (vec![0, hour, 5], ClockSkew::Right),
            (vec![-hour, 7, 0], ClockSkew::Right),
            (vec![hour, 9 * hour], ClockSkew::Fast(Span::from_seconds(3600))),
            (vec![-hour, -9 * hour], ClockSkew::Slow(Span::from_seconds(3600))),
            (vec![i64::MIN, i64::MAX], ClockSkew::Unknown),
        ] {
            assert_eq!(classify_offsets(&mut offsets, 1, TOLERANCE), expected, "{offsets:?}");
        }
    }

    #[test]
    fn offsets_are_displayed_in_suitable_units() {
        let message = |seconds| ClockSkew::Fast(Span::from_seconds(seconds)).to_string();
        assert_eq!(message(60), "this machine's clock is 60 seconds fast");
        assert_eq!(message(3600), "this machine's clock is 60 minutes fast");
        assert_eq!(message(7200), "this machine's clock is 2 hours fast");
        assert_eq!(message(400 * 86_400), "this machine's clock is 400 days fast");
    }
}
