//! Tasks that wait for an exchange's quorum certificate.
//!
//! A certificate wakes only the waiters of its own exchange.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use fairpost_proto::ids::ExchangeId;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The waiting tasks, by exchange.
#[derive(Default)]
pub(crate) struct QuorumCertificateWaiters(Mutex<HashMap<ExchangeId, Waiters>>);

struct Waiters {
    count: usize,
    notify: Arc<Notify>,
}

impl QuorumCertificateWaiters {
    /// Registers a waiter for this exchange, until the returned value is dropped.
    pub(crate) fn register(&self, exchange: ExchangeId) -> Waiter<'_> {
        let mut by_exchange = self.0.lock();
        let waiters =
            by_exchange.entry(exchange).or_insert_with(|| Waiters { count: 0, notify: Arc::default() });
        waiters.count += 1;
        Waiter { registry: self, exchange, notify: Arc::clone(&waiters.notify) }
    }

    pub(super) fn has_waiter(&self, exchange: &ExchangeId) -> bool {
        self.0.lock().contains_key(exchange)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.0.lock().len()
    }

    pub(crate) fn wake(&self, exchange: &ExchangeId) {
        if let Some(waiters) = self.0.lock().get(exchange) {
            waiters.notify.notify_waiters();
        }
    }

    /// Wakes all waiters, so that each rechecks its exchange.
    pub(super) fn wake_all(&self) {
        self.0.lock().values().for_each(|waiters| waiters.notify.notify_waiters());
    }
}

pub(crate) struct Waiter<'w> {
    registry: &'w QuorumCertificateWaiters,
    exchange: ExchangeId,
    notify: Arc<Notify>,
}

impl Waiter<'_> {
    /// The wake-up future. A wake-up between calling `enable` on it and awaiting it is not lost.
    pub(crate) fn notified(&self) -> tokio::sync::futures::Notified<'_> {
        self.notify.notified()
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        if let Entry::Occupied(mut waiters) = self.registry.0.lock().entry(self.exchange) {
            waiters.get_mut().count -= 1;
            if waiters.get().count == 0 {
                waiters.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_waiter_wakes_only_for_its_exchange_and_unregisters_on_drop() {
        let (waiting, one, other) =
            (QuorumCertificateWaiters::default(), ExchangeId::new([1; 32]), ExchangeId::new([2; 32]));
        let (waiter, second) = (waiting.register(one), waiting.register(one));
        let (mut woken, mut second_woken) = (Box::pin(waiter.notified()), Box::pin(second.notified()));
        woken.as_mut().enable();
        second_woken.as_mut().enable();
        waiting.wake(&other);
        assert!(futures::poll!(woken.as_mut()).is_pending());
        waiting.wake(&one);
        woken.await;
        second_woken.await;
        drop(waiter);
        assert!(waiting.has_waiter(&one) && !waiting.has_waiter(&other));
        drop(second);
        assert!(!waiting.has_waiter(&one) && waiting.0.lock().is_empty());
    }
}
