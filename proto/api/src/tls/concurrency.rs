//! Concurrency limits, per key and in total. This module only counts: it has no clock and no sockets.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use fairpost_proto::ids::KeyId;

/// The unit for per-client limits: an IPv4 address, or the /64 network of an IPv6 address, which is what one customer
/// gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ClientIpPrefix(IpAddr);

impl From<IpAddr> for ClientIpPrefix {
    fn from(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(address) => Self(address.into()),
            IpAddr::V6(address) => {
                Self(Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)).into())
            }
        }
    }
}

impl std::fmt::Display for ClientIpPrefix {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            IpAddr::V4(address) => write!(f, "{address}"),
            IpAddr::V6(network) => write!(f, "{network}/64"),
        }
    }
}

/// Limits the number of permits for each key and in total.
#[derive(Debug)]
pub struct ConcurrencyLimit<K> {
    /// The permits in use: for each key, and in total.
    in_use: Mutex<(HashMap<K, usize>, usize)>,
    max_per_key: usize,
    max_total: usize,
}

impl<K: Copy + Eq + Hash> ConcurrencyLimit<K> {
    /// Allows at most `max_per_key` permits for one key, and `max_total` for all keys together.
    pub fn new(max_per_key: usize, max_total: usize) -> Arc<Self> {
        Arc::new(Self { in_use: Mutex::new((HashMap::new(), 0)), max_per_key, max_total })
    }

    /// Takes a permit for `key`, which is released when dropped; `None` if a limit is reached.
    pub fn take(self: &Arc<Self>, key: K) -> Option<ConcurrencyPermit<K>> {
        let mut in_use = self.in_use.lock().unwrap_or_else(PoisonError::into_inner);
        let (per_key, total) = &mut *in_use;
        if *total >= self.max_total || per_key.get(&key).is_some_and(|count| *count >= self.max_per_key) {
            return None;
        }
        *per_key.entry(key).or_default() += 1;
        *total += 1;
        Some(ConcurrencyPermit { limit: Arc::clone(self), key })
    }

    /// The key with the most permits, if the total limit is reached and that key would still have at least as many as
    /// `key` after giving one up to it.
    pub fn busiest(&self, key: K) -> Option<K> {
        let (per_key, total) = &*self.in_use.lock().unwrap_or_else(PoisonError::into_inner);
        let key_count = per_key.get(&key).copied().unwrap_or_default();
        let (busiest, busiest_count) = per_key.iter().max_by_key(|(_, count)| **count)?;
        (*total >= self.max_total && *busiest_count > key_count + 1).then_some(*busiest)
    }

    /// Whether the total limit is reached.
    pub fn is_full(&self) -> bool {
        self.taken() >= self.max_total
    }

    /// The number of permits in use.
    pub fn taken(&self) -> usize {
        self.in_use.lock().unwrap_or_else(PoisonError::into_inner).1
    }
}

/// A permit from a [`ConcurrencyLimit`], released when dropped.
#[derive(Debug)]
pub struct ConcurrencyPermit<K: Copy + Eq + Hash> {
    limit: Arc<ConcurrencyLimit<K>>,
    key: K,
}

impl<K: Copy + Eq + Hash> ConcurrencyPermit<K> {
    /// The key that holds the permit.
    pub const fn key(&self) -> K {
        self.key
    }
}

impl<K: Copy + Eq + Hash> Drop for ConcurrencyPermit<K> {
    fn drop(&mut self) {
        let mut in_use = self.limit.in_use.lock().unwrap_or_else(PoisonError::into_inner);
        let (per_key, total) = &mut *in_use;
        *total = total.saturating_sub(1);
        if let Some(count) = per_key.get_mut(&self.key) {
            *count -= 1;
            if *count == 0 {
                per_key.remove(&self.key);
            }
        }
    }
}

/// A connection's permit under the connection limits.
#[derive(Debug)]
pub(super) enum ConnectionSlot {
    /// For an unknown client, counted by its network.
    Unknown(
        #[expect(dead_code, reason = "kept until the connection ends")] ConcurrencyPermit<ClientIpPrefix>,
    ),
    /// For a member or an operator, counted by its identity key.
    Known(#[expect(dead_code, reason = "kept until the connection ends")] ConcurrencyPermit<KeyId>),
}

/// Live counters of a server's connections.
#[derive(Clone, Debug)]
pub struct ConnectionCounts {
    pub(super) unknown_clients: Arc<ConcurrencyLimit<ClientIpPrefix>>,
    pub(super) known_peers: Arc<ConcurrencyLimit<KeyId>>,
    pub(super) handshakes_in_progress: Arc<AtomicU64>,
    pub(super) refused_connections: Arc<AtomicU64>,
}

impl ConnectionCounts {
    /// Open connections of unknown clients.
    pub fn strangers(&self) -> usize {
        self.unknown_clients.taken()
    }

    /// Open connections of members and operators.
    pub fn known(&self) -> usize {
        self.known_peers.taken()
    }

    /// Handshakes that are in progress.
    pub fn handshakes(&self) -> u64 {
        self.handshakes_in_progress.load(Ordering::Relaxed)
    }

    /// How many connections were closed at a limit, since the start.
    pub fn refused(&self) -> u64 {
        self.refused_connections.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv6_network_is_one_source_and_a_mapped_address_is_ipv4() {
        let source = |text: &str| ClientIpPrefix::from(text.parse::<IpAddr>().unwrap());
        assert_eq!(source("2001:db8:1:2::1"), source("2001:db8:1:2:ffff::9"));
        assert_ne!(source("2001:db8:1:2::1"), source("2001:db8:1:3::1"));
        assert_eq!(source("::ffff:192.0.2.1"), source("192.0.2.1"));
        assert_ne!(source("192.0.2.1"), source("192.0.2.2"));
        assert_eq!(source("2001:db8:1:2::1").to_string(), "2001:db8:1:2::/64");
    }

    #[test]
    fn permits_are_limited_per_key_and_in_total_and_released_on_drop() {
        let limit = ConcurrencyLimit::new(2, 3);
        let permits = [limit.take(1), limit.take(1)];
        assert!(permits.iter().all(Option::is_some) && limit.take(1).is_none());
        let other = limit.take(2).unwrap();
        assert!(limit.take(3).is_none(), "the total limit is reached");
        drop(other);
        assert!(limit.take(3).is_some());
        drop(permits);
        assert_eq!(limit.taken(), 0);
        assert!(limit.in_use.lock().unwrap().0.is_empty(), "keys without permits are removed");
    }

    #[test]
    fn the_busiest_key_yields_to_one_with_fewer_permits() {
        let limit = ConcurrencyLimit::new(3, 4);
        let _first = [1, 1, 1].map(|key| limit.take(key).unwrap());
        assert_eq!(limit.busiest(2), None, "the total limit is not reached");
        let _second = limit.take(2).unwrap();
        assert_eq!([1, 2, 3].map(|key| limit.busiest(key)), [None, Some(1), Some(1)]);
    }
}
