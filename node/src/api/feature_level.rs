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
use crate::members::error;

/// How long to wait before an upgrade is resubmitted.
const RESUBMIT_INTERVAL: Duration = Duration::from_millis(200);

/// Submits the upgrade repeatedly until the ledger has applied it or the caller stops waiting. Returns the cluster's
/// resulting level.
pub(super) async fn raise(
    contact: &RequestCoordinator,
    approved_upgrade: Vec<u8>,
) -> Result<FeatureLevel, Status> {
    let (view, ledger) = (&contact.view, &contact.ledger);
    let agreed_level =
        ApprovedUpgrade::parse(&approved_upgrade).and_then(|approved_upgrade| approved_upgrade.agreed(view));
    let target_level =
        agreed_level.map_err(|fault| error::bad_field("upgrade", "invalid", fault.to_string()))?;
    let command = Command::Upgrade(approved_upgrade);
    while ledger.level(view) < target_level {
        match contact.submit_command(&command).await {
            Ok(result) if result.kind() == Kind::Decided => {
                // The leader has applied the upgrade. Wait until the local ledger has, too.
                let mut applied_sequence = ledger.watch();
                let _ =
                    timeout(RESUBMIT_INTERVAL, applied_sequence.wait_for(|last| *last >= result.sequence))
                        .await;
            }
            other => {
                debug!(?other, "failed to commit the cluster upgrade to the Raft log; retrying");
                contact.consensus.leader_changed(RESUBMIT_INTERVAL).await;
            }
        }
    }
    Ok(ledger.level(view))
}
