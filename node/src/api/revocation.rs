//! Revokes users' certificates.

use std::time::Duration;

use fairpost_api::v1::command_result::Kind;
use fairpost_proto::cert_chain::key_digests;
use fairpost_proto::ids::Digest;
use fairpost_proto::log_entry::Command;
use fairpost_proto::revocation::{self, ApprovedRevocation};
use fairpost_witness::ledger::MailOutcomeLookup as _;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tracing::debug;

use super::coordinator::RequestCoordinator;
use crate::members::error;
use crate::store::Ledger;

/// How long to wait before a revocation is resubmitted.
const RESUBMIT_INTERVAL: Duration = Duration::from_millis(200);
/// How long the log gets before the members take a revocation without it.
const LOG_TIMEOUT: Duration = Duration::from_secs(5);

/// Submits the revocation repeatedly until it is in force here or the caller stops waiting. Returns the certificate's
/// SHA-256.
pub(super) async fn revoke(
    contact: &RequestCoordinator,
    revocation_bytes: Vec<u8>,
) -> Result<Digest, Status> {
    let (view, ledger) = (&contact.view, &contact.ledger);
    let invalid = |fault: revocation::Error| error::bad_field("revocation", "invalid", fault.to_string());
    let approved_revocation = ApprovedRevocation::parse(&revocation_bytes).map_err(invalid)?;
    let revocation = approved_revocation.agreed(view).map_err(invalid)?;
    // Revoking a trust anchor would be recorded but ineffective, because a chain need not contain its anchor.
    if view.anchors().iter().any(|anchor| anchor.is_same_ca(approved_revocation.certificate())) {
        let message = "the certificate is a trust anchor, which cannot be revoked: remove the CA with \
            `fairpostctl authority remove`";
        return Err(error::precondition("not_taken", message.into(), &[]));
    }
    check_scope(ledger, &approved_revocation)?;
    let (command, certificate) = (Command::Revoke(revocation_bytes.clone()), revocation.certificate);
    let without_log = async {
        // An earlier call has waited already, if it has left the revocation here.
        if !contact.direct_rounds.is_log_stalled()
            && ledger.tenure().revocations().synced_revocation(&certificate).is_none()
        {
            sleep(LOG_TIMEOUT).await;
        }
        contact.direct_rounds.spread_revocation(revocation_bytes).await
    };
    tokio::select! {
        biased;
        result = Box::pin(order(contact, &command, &certificate)) => result?,
        true = without_log, if contact.direct_rounds.is_enabled() => {}
    }
    // Check again: the CA's own revocation of this certificate may have been ordered first.
    check_scope(ledger, &approved_revocation)?;
    Ok(certificate)
}

/// Waits for a quorum's `confirmations` of a revocation that is in force here. A leader may have kept it from the
/// others.
pub(super) async fn spread_until_confirmed(
    contact: &RequestCoordinator,
    revocation_bytes: Vec<u8>,
    confirmations: impl Future<Output = ()>,
) {
    let mut confirmations = Box::pin(confirmations);
    while timeout(LOG_TIMEOUT, &mut confirmations).await.is_err() {
        if contact.direct_rounds.is_enabled() {
            Box::pin(contact.direct_rounds.spread_revocation(revocation_bytes.clone())).await;
        }
    }
}

/// Submits a revocation until the ledger has applied it.
async fn order(contact: &RequestCoordinator, command: &Command, certificate: &Digest) -> Result<(), Status> {
    let ledger = &contact.ledger;
    while !ledger.is_revoked(certificate).map_err(error::internal)? {
        match contact.submit_command(command).await {
            Ok(result) if result.kind() == Kind::Decided => {
                // The leader has applied the revocation. Wait until the local ledger has, too.
                let mut applied_sequence = ledger.watch();
                let _ =
                    timeout(RESUBMIT_INTERVAL, applied_sequence.wait_for(|last| *last >= result.sequence))
                        .await;
            }
            other => {
                debug!(?other, "failed to commit the certificate revocation to the Raft log; retrying");
                contact.consensus.leader_changed(RESUBMIT_INTERVAL).await;
            }
        }
    }
    Ok(())
}

/// Fails if the requested revocation should cover the certificate's key, but cannot: the ledger records only one
/// revocation per certificate, and an earlier one by its CA leaves the key valid in other certificates.
fn check_scope(ledger: &Ledger, requested_revocation: &ApprovedRevocation) -> Result<(), Status> {
    let active_revocations = ledger.tenure().revocations();
    let recorded_revocation =
        ledger.widest_revocation(&requested_revocation.revocation().certificate).map_err(error::internal)?;
    if recorded_revocation.is_some()
        && active_revocations.covers_key(&requested_revocation.to_bytes())
        && key_digests(requested_revocation.certificate())
            .iter()
            .any(|key| active_revocations.revoked_as(key).is_none())
    {
        let message = "its CA has already revoked this certificate, but the key still works in any other: revoke \
            another certificate of that key, or a copy from `openssl x509 -badsig -in FILE -out copy.crt`";
        return Err(error::precondition("not_taken", message.into(), &[]));
    }
    Ok(())
}
