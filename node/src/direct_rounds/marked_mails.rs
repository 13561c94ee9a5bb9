//! Drives mails for which no client waits.
//!
//! A mail is **marked** on disk with each signature that this member gives in a direct round, and stays so until a driver
//! of this server has delivered its proof. A Byzantine member could otherwise collect signatures now, and use them
//! after a revocation (`a_member_finishes_what_another_has_begun`).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::ids::ExchangeId;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::sleep_until;
use tracing::warn;

use super::{CHECK_INTERVAL, DirectRounds};
use crate::host::{cores, ticker};
use crate::signing::Error;
use crate::signing::signature_replication::RepairFallback;
use crate::store::IdPage;

/// How many marked mails without a verdict are driven at a time, and how many for a repair.
pub(super) const MAX_UNDECIDED_MAILS: usize = 16;
/// The same, with the marked mails whose proof is being delivered.
const MAX_DRIVERS: usize = 96;
const INITIAL_BACKOFF: Duration = Duration::from_secs(5);
const MAX_BACKOFF: Duration = Duration::from_secs(900);

/// When a mail is driven again, and its backoff. Only drivers that have failed are here, which takes them minutes.
type Retries = Arc<Mutex<HashMap<ExchangeId, (Instant, Duration)>>>;

impl DirectRounds {
    /// Drives the marked mails in turn. Never returns.
    pub(super) async fn drive_marked_mails(&self) {
        let slots = [MAX_UNDECIDED_MAILS, MAX_DRIVERS].map(|count| Arc::new(Semaphore::new(count)));
        let retries = Retries::default();
        loop {
            sleep_until(ticker::next(CHECK_INTERVAL)).await;
            retries.lock().retain(|_, (retry_at, _)| Instant::now() < *retry_at + MAX_BACKOFF);
            if let Err(error) = self.start_marked_drivers(&slots, &retries).await {
                warn!(%error, "cannot read which mails are pending in direct rounds; will retry");
            }
        }
    }

    async fn start_marked_drivers(
        &self,
        [undecided_slots, driver_slots]: &[Arc<Semaphore>; 2],
        retries: &Retries,
    ) -> Result<(), Error> {
        let (store, mut next) = (self.witness().store(), Some(IdPage::FIRST));
        while let Some(from) = next {
            let page = cores::blocking(|| store.marked_mails(&from))?;
            for exchange in page.ids {
                let retry = retries.lock().get(&exchange).copied();
                if retry.is_some_and(|(retry_at, _)| Instant::now() < retry_at) || self.has_driver(&exchange)
                {
                    continue;
                }
                let driver_slot = Arc::clone(driver_slots).acquire_owned().await;
                let undecided_slot = Arc::clone(undecided_slots).acquire_owned().await.ok();
                if store.is_marked(&exchange)?
                    && let (_, Some(task)) = self.register_driver(exchange)
                {
                    let backoff = retry.map_or(INITIAL_BACKOFF, |(_, backoff)| MAX_BACKOFF.min(backoff * 2));
                    let retries = Arc::clone(retries);
                    self.spawn(async move {
                        if !task.run(undecided_slot).await {
                            retries.lock().insert(exchange, (Instant::now() + backoff, backoff));
                        }
                        drop(driver_slot);
                    });
                }
            }
            next = page.next;
        }
        Ok(())
    }

    /// Drives each mail in the ledger whose proof the log does not complete, if a slot is free.
    pub(crate) fn repair_fallback(&self) -> RepairFallback {
        let direct_rounds = self.clone();
        Box::new(move |exchange| direct_rounds.try_repair(exchange))
    }

    fn try_repair(&self, exchange: ExchangeId) {
        if self.is_enabled()
            && let Ok(slot) = Arc::clone(&self.0.repair_slots).try_acquire_owned()
        {
            self.repair(exchange, Some(slot));
        }
    }

    pub(super) fn repair(&self, exchange: ExchangeId, slot: Option<OwnedSemaphorePermit>) {
        if let (_, Some(task)) = self.register_driver(exchange) {
            self.spawn(async move {
                task.run(None).await;
                drop(slot);
            });
        }
    }
}
