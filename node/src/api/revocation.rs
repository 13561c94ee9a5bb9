//! Revokes users' certificates.

use std::time::Duration;

use fairpost_api::v1::command_result::Kind;
use fairpost_proto::cert_chain::key_digests;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::Digest;
use fairpost_proto::log_entry::Command;
use fairpost_proto::revocation::{self, ApprovedRevocation};
use tokio::time::timeout;
use tonic::Status;
use tracing::debug;

use super::coordinator::RequestCoordinator;
use super::error;
use crate::ledger::MailOutcomeLookup as _;
use crate::store::Ledger;

/// How long to wait before a revocation is resubmitted.
const RETRY: Duration = Duration::from_millis(200);

/// Submits the revocation repeatedly until the ledger has applied it or the caller stops waiting. Returns the
/// certificate's SHA-256.
pub(super) async fn revoke(contact: &RequestCoordinator, approved: Vec<u8>) -> Result<Digest, Status> {
    let (view, ledger) = (&contact.view, &contact.ledger);
    let invalid = |fault: revocation::Error| error::bad_field("revocation", "invalid", fault.to_string());
    let parsed = ApprovedRevocation::parse(&approved).map_err(invalid)?;
    let revoked = parsed.agreed(view).map_err(invalid)?;
    // The ledger would record it, but a chain need not contain its anchor.
    if view.anchors().iter().any(|anchor| anchor.is_same_ca(parsed.certificate())) {
        let message = "the certificate is a trust anchor, which cannot be revoked: remove the CA with \
            `fairpostctl authority remove`";
        return Err(error::precondition("not_taken", message.into(), &[]));
    }
    if ledger.level(view) == FeatureLevel::FIRST {
        let message = "the cluster is at feature level 1, which does not support revocation: raise it with \
            `fairpostctl upgrade \
             finish`";
        return Err(error::precondition("not_raised", message.into(), &[]));
    }
    check_scope(ledger, &parsed)?;
    let command = Command::Revoke(approved);
    while !ledger.is_revoked(&revoked.certificate).map_err(error::internal)? {
        match contact.submit_command(&command).await {
            Ok(result) if result.kind() == Kind::Decided => {
                // It is in the leader's ledger, and comes here next.
                let mut here = ledger.watch();
                let _ = timeout(RETRY, here.wait_for(|last| *last >= result.sequence)).await;
            }
            other => {
                debug!(?other, "failed to commit the certificate revocation to the Raft log; retrying");
                contact.consensus.leader_changed(RETRY).await;
            }
        }
    }
    // The CA's may have been ordered first.
    check_scope(ledger, &parsed)?;
    Ok(revoked.certificate)
}

/// A certificate has one revocation on record. If that is its CA's, the operators' would leave the key working.
fn check_scope(ledger: &Ledger, asked: &ApprovedRevocation) -> Result<(), Status> {
    let in_force = ledger.tenure().revocations();
    let recorded = ledger.widest_revocation(&asked.revocation().certificate).map_err(error::internal)?;
    if recorded.is_some()
        && in_force.covers_key(&asked.to_bytes())
        && key_digests(asked.certificate()).iter().any(|key| in_force.name(key).is_none())
    {
        let message = "its CA has already revoked this certificate, but the key still works in any other: revoke \
            another certificate of that key, or a copy from `openssl x509 -badsig -in FILE -out copy.crt`";
        return Err(error::precondition("not_taken", message.into(), &[]));
    }
    Ok(())
}
