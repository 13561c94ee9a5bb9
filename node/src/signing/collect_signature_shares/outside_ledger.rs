//! Makes the token of a certified exchange that a fork has taken out of the ledger.
//!
//! The ledger rejects the resubmitted request if a party's certificate has expired or been revoked since. Shares need
//! only the quorum certificate, however (test `a_truncated_verdict_is_proved_without_the_ledger`).

use std::time::Duration;

use fairpost_proto::ids::ExchangeId;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::debug;

use super::{Answer, Error, SignatureShareCollector, of_verdict};
use crate::signing::combine_signature_shares::SignatureSharesByMember;

const TIMEOUT: Duration = Duration::from_secs(10);
/// How long a failed attempt keeps the next from starting.
const PAUSE: Duration = Duration::from_secs(2);

impl SignatureShareCollector {
    /// An attempt to run in the background. `None` while there is one, so that a polling client adds no work.
    pub(crate) fn attempt_outside_ledger(&self, exchange: ExchangeId) -> Option<BoxFuture<'static, ()>> {
        let (place, collector) = (self.outside_ledger.take(exchange)?, self.clone());
        Some(Box::pin(async move {
            let made = timeout(TIMEOUT, Box::pin(collector.finish_outside_ledger(exchange))).await;
            debug!(%exchange, ?made, "tried to sign a certified outcome that is not in the ledger");
            if !matches!(made, Ok(Ok(()))) {
                sleep(PAUSE).await;
            }
            drop(place);
        }))
    }

    /// Hands the certificate to all members once, and stores the token, which [`Self::received_bundle`] then returns.
    /// Does nothing for any other exchange.
    pub async fn finish_outside_ledger(&self, id: ExchangeId) -> Result<(), Error> {
        let (_collecting, witness) = (self.collecting.lock(id).await, self.witness.clone());
        let bundle = spawn_blocking(move || witness.stored().bundle_outside_ledger(&id)).await;
        let Some(bundle) = bundle.map_err(|_| Error::Stopped)?? else { return Ok(()) };
        let (verdict, needed, witness) =
            (bundle.leaf().verdict, self.view.quorum().q(), self.witness.clone());
        self.witness.take_over(bundle.clone()).await?;
        if self.copies.token(&id, verdict).await?.is_some() {
            return Ok(());
        }
        let mut shares = SignatureSharesByMember::new();
        if let Ok(Ok((own, share))) = spawn_blocking(move || witness.share_for(&id)).await
            && own == verdict
        {
            shares.insert(self.index, share);
        }
        let mut answers = FuturesUnordered::<BoxFuture<'static, Answer>>::new();
        for member in self.order(&id)? {
            let answer = self.others.hand_over(member, bundle.clone());
            answers.push(Box::pin(async move { (member, answer.await) }));
        }
        while let Some((member, answer)) = answers.next().await {
            let Ok(gift) = of_verdict(answer, verdict) else { continue };
            let mut token = self.take(&id, verdict, &mut shares, member, gift).await;
            if token.is_none() && shares.len() >= needed {
                token = self.combine(id, verdict, &mut shares).await?;
            }
            if let Some(token) = token {
                return Ok(self.copies.keep(&id, verdict, &token).await?);
            }
        }
        Err(Error::TooFew { needed, found: shares.len() })
    }
}
