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
//!   `silent_nodes_cost_the_limit`).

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

use crate::client::{Client, FRESH, Options};

// The released name, which programs may use.
#[doc(hidden)]
pub use self::ClockSkew as Clock;

/// The allowance for network latency: a smaller offset is ignored.
const UNCERTAIN: Span = Span::from_seconds(2);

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
    /// Asks the members of the newest view for their time, and waits at most `limit`. Call this within a Tokio runtime.
    pub async fn compare(trust: &Trust, limit: Duration) -> Self {
        let end = Instant::now() + limit;
        let options = Options { attempt: limit, deadline: limit, ..Options::default() };
        let Ok(client) = Client::new(trust.clone(), options) else { return Self::Unknown };
        let ask = |client: Client| async move { Self::ask(client.trust().view(), limit, end).await };
        client.following(FRESH, end, ask, |clock| *clock != Self::Unknown).await
    }

    async fn ask(view: &View, limit: Duration, end: Instant) -> Self {
        let most = view.parameters().skew.max(UNCERTAIN);
        let mut asked: FuturesUnordered<_> =
            view.members().iter().map(|node| ahead_of(node, limit)).collect();
        let mut ahead = Vec::new();
        // When too few are left, nobody need wait for them.
        while ahead.len() + asked.len() > view.quorum().f()
            && let Ok(Some(answer)) = timeout_at(end, asked.next()).await
        {
            ahead.extend(answer);
            let found = judge(&mut ahead, view.quorum().f(), most);
            if found != Self::Unknown {
                return found;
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

    /// Whether the offset is so large that the cluster rejects this machine's requests.
    pub fn is_refused(self) -> bool {
        matches!(self, Self::Fast(by) | Self::Slow(by) if by > WINDOW)
    }
}

impl fmt::Display for ClockSkew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (by, way) = match self {
            Self::Unknown => return f.write_str("it is not known whether this machine's clock is right"),
            Self::Right => return f.write_str("this machine's clock is right"),
            Self::Fast(by) => (by, "fast"),
            Self::Slow(by) => (by, "slow"),
        };
        let seconds = by.millis() / 1000;
        // Two hours that took a moment to be told are two hours.
        let (length, unit) = match seconds {
            0..120 => (seconds, "seconds"),
            120..7170 => ((seconds + 30) / 60, "minutes"),
            7170..171_000 => ((seconds + 1800) / 3600, "hours"),
            _ => ((seconds + 43_200) / 86_400, "days"),
        };
        write!(f, "this machine's clock is {length} {unit} {way}")
    }
}

/// How many milliseconds this machine's clock is ahead of a server's; none if the server does not tell.
async fn ahead_of(node: &Member, limit: Duration) -> Option<i64> {
    let target: Target = node.address.parse().ok()?;
    let config = tls::client_config(ExpectedPeer::Identity(node.identity), None).ok()?;
    let patience =
        ChannelOptions { connect_timeout: limit, request_timeout: Some(limit), ..ChannelOptions::default() };
    let mut cluster = ClusterClient::new(tls::channel(&target, config, patience));
    let told = cluster.get_node(GetNodeRequest {}).await.ok()?.into_inner().server_time_millis;
    let (told, now) = (i64::try_from(told).ok()?, i64::try_from(crate::now().millis()).ok()?);
    // A node that tells no time has zero here.
    (told > 0).then(|| now.saturating_sub(told))
}

/// Classifies the measured offsets, of which `faults` may be Byzantine. `ahead` is in milliseconds.
fn judge(ahead: &mut [i64], faults: usize, most: Span) -> ClockSkew {
    let by = |millis: i64| Span::from_millis(millis.unsigned_abs());
    let is_right = |millis: &&i64| by(**millis) <= most;
    ahead.sort_unstable_by_key(|millis| Reverse(*millis));
    if let Some(least) = ahead.get(faults).filter(|millis| **millis > 0 && by(**millis) > most) {
        return ClockSkew::Fast(by(*least));
    }
    ahead.sort_unstable();
    if let Some(least) = ahead.get(faults).filter(|millis| **millis < 0 && by(**millis) > most) {
        return ClockSkew::Slow(by(*least));
    }
    if ahead.iter().filter(is_right).count() > faults { ClockSkew::Right } else { ClockSkew::Unknown }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOST: Span = Span::from_seconds(10);

    #[test]
    fn one_lying_node_moves_no_clock() {
        let hour = 3_600_000;
        for (mut answers, expected) in [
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
            assert_eq!(judge(&mut answers, 1, MOST), expected, "{answers:?}");
        }
    }

    #[test]
    fn differences_are_said_in_useful_units() {
        let said = |seconds| ClockSkew::Fast(Span::from_seconds(seconds)).to_string();
        assert_eq!(said(60), "this machine's clock is 60 seconds fast");
        assert_eq!(said(3600), "this machine's clock is 60 minutes fast");
        assert_eq!(said(7200), "this machine's clock is 2 hours fast");
        assert_eq!(said(400 * 86_400), "this machine's clock is 400 days fast");
    }
}
