//! Raises the cluster's feature level.

use std::time::Duration;

use fairpost_api::v1::command_result::Kind;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::log_entry::Command;
use fairpost_proto::upgrade::ApprovedUpgrade;
use tokio::time::timeout;
use tonic::Status;
use tracing::debug;

use super::coordinator::RequestCoordinator;
use super::error;

/// How long to wait before an upgrade is resubmitted.
const RETRY: Duration = Duration::from_millis(200);

/// Submits the upgrade repeatedly until the ledger has applied it or the caller stops waiting. Returns the cluster's
/// resulting level.
pub(super) async fn raise(contact: &RequestCoordinator, approved: Vec<u8>) -> Result<FeatureLevel, Status> {
    let (view, ledger) = (&contact.view, &contact.ledger);
    let agreed = ApprovedUpgrade::parse(&approved).and_then(|approved| approved.agreed(view));
    let wanted = agreed.map_err(|fault| error::bad_field("upgrade", "invalid", fault.to_string()))?;
    let command = Command::Upgrade(approved);
    while ledger.level(view) < wanted {
        match contact.submit_command(&command).await {
            Ok(result) if result.kind() == Kind::Decided => {
                // It is in the leader's ledger, and comes here next.
                let mut here = ledger.watch();
                let _ = timeout(RETRY, here.wait_for(|last| *last >= result.sequence)).await;
            }
            other => {
                debug!(?other, "failed to commit the cluster upgrade to the Raft log; retrying");
                contact.consensus.leader_changed(RETRY).await;
            }
        }
    }
    Ok(ledger.level(view))
}
