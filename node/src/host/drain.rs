//! Draining: before a shutdown the server rejects new requests from parties, and finishes those in flight.

use tokio::sync::watch;

const DRAINED_REASON: &str = "an operator drained this server: it accepts no requests until `fairpostctl member \
    drain --undo NAME`, or a restart";
const STOPPING_REASON: &str = "the server is stopping";

/// Whether this node is drained, and why. Clones share state.
#[derive(Clone, Debug, Default)]
pub(crate) struct DrainState(watch::Sender<Option<&'static str>>);

impl DrainState {
    /// Applies an operator's request, unless the server is stopping.
    pub(crate) fn set(&self, drained: bool) {
        self.0.send_if_modified(|reason| {
            let is_running = *reason != Some(STOPPING_REASON);
            if is_running {
                *reason = drained.then_some(DRAINED_REASON);
            }
            is_running
        });
    }

    pub(crate) fn set_stopping(&self) {
        self.0.send_replace(Some(STOPPING_REASON));
    }

    pub(crate) fn is_drained(&self) -> bool {
        self.0.borrow().is_some()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Option<&'static str>> {
        self.0.subscribe()
    }

    pub(crate) fn reason(&self) -> Option<String> {
        let reason = *self.0.borrow();
        reason.map(str::to_owned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operator_can_undo_a_drain_but_not_a_shutdown() {
        let drain = DrainState::default();
        for drained in [true, false] {
            drain.set(drained);
            assert_eq!(drain.is_drained(), drained);
        }
        drain.set_stopping();
        drain.set(false);
        assert_eq!(drain.reason().as_deref(), Some(STOPPING_REASON));
    }
}
