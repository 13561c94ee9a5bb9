//! Proves a certified exchange that a fork has taken out of the ledger, and makes its token.
//!
//! The ledger rejects the resubmitted request if a party's certificate has expired or been revoked since. Shares need
//! only the quorum certificate, however (test `a_truncated_verdict_is_proved_without_the_ledger`).

use std::time::Duration;

use fairpost_proto::ids::ExchangeId;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_witness::ledger::DecidedMailRecord;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::debug;

use super::{Error, MemberReply, SignatureShareCollector, require_verdict};
use crate::signing::combine_signature_shares::SignatureSharesByMember;
use crate::store::VerifiedThresholdSignature;

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a failed attempt keeps the next from starting.
const RETRY_DELAY: Duration = Duration::from_secs(2);

impl SignatureShareCollector {
    /// The proof from a bundle or from a truncated entry, whatever the ledger records for the exchange.
    pub(crate) async fn proof_outside_ledger(
        &self,
        id: &ExchangeId,
    ) -> Result<Option<(DecidedMailRecord, QuorumCertificate, VerifiedThresholdSignature)>, Error> {
        for (record, certificate) in self.witness.stored_state().certified_outside_ledger(id)? {
            if let Some(token) = self.replication.token(id, record.leaf.verdict).await? {
                return Ok(Some((record, certificate, token)));
            }
        }
        Ok(None)
    }

    /// An attempt to make the token of a certified exchange that the ledger lacks, to be run in the background. `None`
    /// while another is running, so that a polling client adds no work.
    pub(crate) fn attempt_outside_ledger(&self, exchange: ExchangeId) -> Option<BoxFuture<'static, ()>> {
        let (permit, collector) = (self.attempts_outside_ledger.take(exchange)?, self.clone());
        Some(Box::pin(async move {
            let result = timeout(ATTEMPT_TIMEOUT, Box::pin(collector.finish_outside_ledger(exchange))).await;
            debug!(%exchange, made = ?result, "tried to sign a certified outcome that is not in the ledger");
            if !matches!(result, Ok(Ok(()))) {
                sleep(RETRY_DELAY).await;
            }
            drop(permit);
        }))
    }

    /// Makes the token of a certified exchange that the ledger lacks, and does nothing for any other. Sends the quorum
    /// certificate to all members once, and stores the token, which [`Self::received_bundle`] then returns.
    pub(crate) async fn finish_outside_ledger(&self, id: ExchangeId) -> Result<(), Error> {
        let (_guard, witness) = (self.collection_locks.lock(id).await, self.witness.clone());
        let bundle = spawn_blocking(move || witness.stored_state().bundle_outside_ledger(&id)).await;
        let Some(bundle) = bundle.map_err(|_| Error::Stopped)?? else { return Ok(()) };
        let (verdict, needed, witness) =
            (bundle.leaf().verdict, self.view.quorum().q(), self.witness.clone());
        self.witness.store_bundle(bundle.clone()).await?;
        if self.replication.token(&id, verdict).await?.is_some() {
            return Ok(());
        }
        let mut shares = SignatureSharesByMember::new();
        if let Ok(Ok((signed_verdict, share))) = spawn_blocking(move || witness.share_for(&id)).await
            && signed_verdict == verdict
        {
            shares.insert(self.index, share);
        }
        let mut replies = FuturesUnordered::<BoxFuture<'static, MemberReply>>::new();
        for member in self.request_order(&id)? {
            let reply = self.peers.hand_over(member, bundle.clone());
            replies.push(Box::pin(async move { (member, reply.await) }));
        }
        while let Some((member, reply)) = replies.next().await {
            let Ok(share_or_token) = require_verdict(reply, verdict) else { continue };
            let mut token =
                self.accept_share_or_token(&id, verdict, &mut shares, member, share_or_token).await;
            if token.is_none() && shares.len() >= needed {
                token = self.combine(id, verdict, &mut shares).await?;
            }
            if let Some(token) = token {
                return Ok(self.replication.keep(&id, verdict, &token).await?);
            }
        }
        Err(Error::TooFew { needed, found: shares.len() })
    }
}
