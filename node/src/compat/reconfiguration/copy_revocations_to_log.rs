//! The leader copies inherited revocations into its epoch's log, where servers before version 0.3.0 look for them.

use std::time::Duration;

use fairpost_proto::cluster_config::View;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::log_entry::Command;
use tokio::time::{Instant, sleep};
use tracing::debug;

use crate::consensus::sequencer::SequencerHandle;
use crate::ledger::{MailOutcomeLookup as _, RevocationList};
use crate::store::Ledger;

const EVERY: Duration = Duration::from_secs(5);
/// Mails wait while an entry's signatures are verified, so an entry has about this many bytes of revocations.
const BATCH_BYTES: usize = 32 << 10;

/// Copies whenever `is_due`, for as long as it is polled.
pub(crate) async fn copy_to_log(
    view: &View,
    ledger: &Ledger,
    sequencer: &SequencerHandle,
    is_due: impl Fn() -> bool,
) {
    let mut copied = None;
    loop {
        let was_due = is_due();
        sleep(EVERY).await;
        let list = ledger.tenure().revocations().list();
        let state = Some((list.len(), ledger.edition()));
        if was_due
            && copied != state
            && ledger.level(view) > FeatureLevel::FIRST
            && copy(&list, ledger, sequencer).await
        {
            copied = state;
        }
    }
}

/// Returns whether all were ordered. The ledger ignores those that this epoch's operators and CAs have not signed.
async fn copy(list: &RevocationList, ledger: &Ledger, sequencer: &SequencerHandle) -> bool {
    let mut rest = list.iter();
    loop {
        let (mut batch, mut bytes, started) = (Vec::new(), 0, Instant::now());
        while bytes < BATCH_BYTES
            && let Some((_, lacking)) =
                rest.find(|(certificate, _)| !ledger.is_revoked(certificate).unwrap_or(false))
        {
            bytes += lacking.approved.len();
            batch.push(Command::Revoke(lacking.approved.to_vec()));
        }
        if batch.is_empty() {
            return true;
        }
        if let Err(error) = sequencer.order(batch).await {
            debug!(%error, "failed to copy certificate revocations into the log; retrying");
            return false;
        }
        sleep(started.elapsed() * 4).await;
    }
}
