//! The shutdown signal that every task of the server waits for.

use tokio::sync::watch;

/// Returns once the node is told to stop.
pub(crate) async fn halted(stop: &mut watch::Receiver<bool>) {
    // A sender that is gone is a node that stops.
    let _ = stop.wait_for(|stop| *stop).await;
}
