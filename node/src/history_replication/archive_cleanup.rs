//! Background work on the history's linked ledgers: retention, and keeping their number bounded.

use std::time::Duration;

use fairpost_proto::cluster_config::View;
use tokio::task::spawn_blocking;
use tokio::time::sleep_until;
use tracing::{info, warn};

use super::{Error, HistoryReplicator};
use crate::host::{background_work, clock, ticker};
use crate::reconfiguration::{directory_layout, gradual_file_deletion};
use crate::recovery::evidence_retention;
use crate::store;

const RETENTION_EVERY: Duration = Duration::from_secs(1);
const RETENTION_RETRY: Duration = Duration::from_secs(30);

impl HistoryReplicator {
    /// Enforces retention in the linked ledgers. The first pass also opens them, so that neither the server's start nor
    /// most requests wait for that.
    pub(super) async fn retain_in_linked_ledgers(&self) {
        loop {
            let (trust, mut pause) = (self.trust(), RETENTION_EVERY);
            let has_room = self.check_room().is_ok();
            let linked = self.store().map(|store| store.linked_epochs()).unwrap_or_default();
            // Rewriting damaged files would fail.
            for view in linked
                .into_iter()
                .filter(|epoch| !self.store().is_some_and(|it| it.has_damaged_ledger(*epoch)))
                .filter_map(|epoch| trust.view_of(epoch))
            {
                if let Err(error) = self.retain_in_linked_ledger(view, has_room).await {
                    error.downcast_ref::<store::Error>().inspect(|error| self.note_failure(error));
                    warn!(%error, epoch = view.epoch(), "failed to enforce the retention period in an archived ledger");
                    pause = RETENTION_RETRY;
                }
            }
            sleep_until(ticker::next(pause)).await;
        }
    }

    async fn retain_in_linked_ledger(&self, view: &View, has_room: bool) -> anyhow::Result<()> {
        let (epoch, Some(store)) = (view.epoch(), self.store()) else { return Ok(()) };
        let opening = spawn_blocking(move || {
            if has_room {
                store.close_read_only_ledgers();
            }
            store.linked_ledger(epoch)
        });
        let Some(linked) = opening.await?? else { return Ok(()) };
        linked.ledger.set_retention_time(self.retention_time());
        if let Some(current) = self.current_engine() {
            linked.ledger.pace_by(&current.ledger);
        }
        let retention = evidence_retention::RetentionTask::without_witness(
            linked.ledger.clone(),
            view.parameters().retention,
        );
        Box::pin(retention.drop_due(evidence_retention::STEP)).await?;
        // Erasing rewrites the files.
        if has_room {
            Box::pin(retention.erase_due(clock::now())).await?;
        }
        Ok(())
    }

    /// Takes one step to bring the number of linked ledgers within its limit. Returns whether more steps are needed.
    pub(super) async fn shrink_linked_ledgers(&self) -> Result<bool, Error> {
        let Some(store) = self.store() else { return Ok(false) };
        // Pending mails wait for a handover, so it goes first.
        let is_taking_over = self.current_engine().is_some_and(|current| !current.hand_over.has_taken_over());
        if let Some(epoch) = store.surplus_linked_epoch().filter(|_| !is_taking_over) {
            self.check_room()?;
            let size = store.state(epoch).log_size;
            background_work::spawn_for(size, move || store.copy_linked_entries(epoch)).await??;
            return Ok(true);
        }
        let data = self.0.options.data.clone();
        let deleting = spawn_blocking(move || {
            let unused = store.unused_ledgers();
            for path in &unused {
                directory_layout::delete_databases(path, &data)?;
                directory_layout::remove(path)?;
                info!(path = %path.display(), "deleted the unused database of an earlier cluster configuration");
            }
            Ok::<_, Error>(!unused.is_empty())
        });
        if deleting.await.map_err(std::io::Error::from)?? {
            tokio::spawn(gradual_file_deletion::empty(self.0.options.data.clone()));
        }
        Ok(false)
    }
}
