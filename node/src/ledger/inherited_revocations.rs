//! Lets tasks wait for the revocations that this epoch [inherits](crate::reconfiguration::revocations).

use std::ops::Deref;

use fairpost_witness::epoch::revocations::{RevocationList, RevocationsInForce};
use tokio::sync::watch;

#[derive(Debug, Default)]
pub(crate) struct InheritedRevocations {
    in_force: RevocationsInForce,
    changed: watch::Sender<()>,
}

impl Deref for InheritedRevocations {
    type Target = RevocationsInForce;

    fn deref(&self) -> &Self::Target {
        &self.in_force
    }
}

impl InheritedRevocations {
    pub(crate) fn set(&self, list: RevocationList, is_complete: bool) {
        self.in_force.set(list, is_complete);
        self.changed.send_replace(());
    }

    /// Waits until this server has all the revocations that the epoch inherits.
    pub(crate) async fn completed(&self) {
        let _ = self.changed.subscribe().wait_for(|()| self.is_complete()).await;
    }
}
