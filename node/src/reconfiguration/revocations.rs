//! A continuing member forwards its epoch's revocations to the next epoch, because the operator who ran the
//! reconfiguration may be gone, or may revoke later.

use std::collections::HashSet;
use std::time::Duration;

use fairpost_api::tls::Credentials;
use fairpost_api::v1::RevokeCertificateRequest;
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{Digest, KeyId};
use fairpost_proto::revocation::ApprovedRevocation;
use tokio::time::sleep;
use tracing::{debug, warn};

use super::backoff::{Backoff, persist};
use super::driver::timed;
use crate::ledger::MailOutcomeLookup as _;
use crate::members::grpc_clients::{connect, for_epoch};
use crate::store::{self, Ledger};

/// How often the ledger is looked at for new ones, at most.
const EVERY: Duration = Duration::from_secs(1);

/// Forwards each current and future revocation in the ledger, for as long as it is polled.
pub(super) async fn forward_revocations(ledger: &Ledger, next: &View, own: KeyId, credentials: &Credentials) {
    let server = next.member_by_key(own).and_then(|(_, member)| connect(member, credentials).ok());
    let Some(mut server) = server.map(|server| AdminClient::new(for_epoch(server, next.epoch()))) else {
        return;
    };
    let (mut entries, mut done) = (ledger.watch(), HashSet::new());
    loop {
        let read = ledger.clone();
        let all = persist("reading certificate revocations", move || read.revocations()).await;
        for revocation in all.into_iter().filter(|revocation| done.insert(Digest::of(revocation))) {
            if let Err(problem) =
                ApprovedRevocation::parse(&revocation).and_then(|approved| approved.agreed(next))
            {
                warn!(%problem, "a certificate revocation does not carry over to the new cluster configuration, \
                    whose operators or CAs differ: revoke the certificate again");
                continue;
            }
            let (request, pauses) = (RevokeCertificateRequest { revocation }, Backoff::new());
            while let Err(status) = server.revoke_certificate(timed(request.clone())).await {
                debug!(%status, "failed to forward a certificate revocation to the new cluster configuration; \
                    retrying");
                pauses.pause().await;
            }
        }
        sleep(EVERY).await;
        if entries.changed().await.is_err() {
            return;
        }
    }
}

/// Whether the next epoch's ledger has every revocation of this epoch that is valid under the next view.
pub(crate) fn are_forwarded(
    ledger: &Ledger,
    next: &View,
    next_ledger: &Ledger,
) -> Result<bool, store::Error> {
    for revocation in ledger.revocations()? {
        if let Ok(approved) = ApprovedRevocation::parse(&revocation)
            && !next_ledger.is_revoked(&approved.revocation().certificate)?
            && approved.agreed(next).is_ok()
        {
            return Ok(false);
        }
    }
    Ok(true)
}
