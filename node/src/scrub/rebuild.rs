//! Decides when a damaged database of a running epoch is set aside, and when that copy is deleted.
//!
//! A damaged ledger still answers for most mails, and a cluster stalls if half of its members lose theirs at once. So a
//! ledger is rebuilt only if a quorum of other members reports intact databases. A member stops reporting
//! that before it asks, so of two that are damaged at once, at least one learns of the other.

use std::collections::BTreeSet;
use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::v1::history_client::HistoryClient;
use fairpost_api::v1::storage_client::StorageClient;
use fairpost_api::v1::{GetHoldingsRequest, GetStorageStatusRequest, HoldingState};
use fairpost_proto::cluster_config::{Member, View};
use futures::future::join_all;
use tracing::info;

use super::Scrubber;
use crate::history_replication::{Error, OpenDatabases};
use crate::members::grpc_clients::{connect, response_within};
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::reconfiguration::gradual_file_deletion;
use crate::store::{DatabaseKind, EpochImportStatus, damage};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

impl Scrubber {
    /// Whether the other members of this view can do without this one's ledger.
    pub(crate) async fn may_rebuild(&self, view: &View) -> bool {
        self.0.status.lock().intact_epochs.retain(|epoch| *epoch != view.epoch());
        let others = view.members().iter().filter(|member| member.name != self.0.options.name);
        let requests: Vec<_> = others.map(|member| self.is_intact(member, view.epoch())).collect();
        let intact_members = join_all(requests).await.into_iter().filter(|is_intact| *is_intact).count();
        // Without fault tolerance, the next start sets nothing aside.
        view.quorum().f() > 0
            && intact_members >= view.quorum().q()
            && self.0.options.history.check_disk_space().is_ok()
    }

    /// Whether a ledger that does not open may be set aside. A frozen epoch needs no quorum, but an honest copy.
    pub(crate) async fn may_give_up(&self, view: &View, is_running: bool) -> bool {
        if is_running {
            return self.may_rebuild(view).await;
        }
        let (history, epoch) = (&self.0.options.history, view.epoch());
        if history.state(epoch).completeness == EpochImportStatus::Complete {
            return true;
        }
        let newest_trust = history.trust();
        let mut others: Vec<&Member> = view.members().iter().chain(newest_trust.view().members()).collect();
        others.retain(|member| member.name != self.0.options.name);
        let requests: Vec<_> = others.iter().map(|member| self.has_copy(member, epoch)).collect();
        let responses = join_all(requests).await;
        let holders = others.iter().zip(responses).filter(|(_, has_copy)| *has_copy);
        holders.map(|(member, _)| member.name.as_str()).collect::<BTreeSet<_>>().len() > view.quorum().f()
    }

    async fn has_copy(&self, member: &Member, epoch: u32) -> bool {
        let Ok(channel) = connect(member, &self.0.options.credentials) else { return false };
        let mut client = HistoryClient::new(channel).max_decoding_message_size(limits::STATUS);
        let holdings = response_within(REQUEST_TIMEOUT, client.get_holdings(GetHoldingsRequest {}))
            .await
            .unwrap_or_default();
        let is_archived = holdings
            .epochs
            .iter()
            .any(|holding| holding.epoch == epoch && holding.state() == HoldingState::Archived);
        is_archived || self.is_intact(member, epoch).await
    }

    async fn is_intact(&self, member: &Member, epoch: u32) -> bool {
        let Ok(channel) = connect(member, &self.0.options.credentials) else { return false };
        let mut client = StorageClient::new(channel).max_decoding_message_size(limits::STATUS);
        let status =
            response_within(REQUEST_TIMEOUT, client.get_storage_status(GetStorageStatusRequest {})).await;
        status.is_ok_and(|status| status.intact_epochs.contains(&epoch))
    }

    /// Whether the next start will set a database aside.
    pub(super) async fn needs_new_database(&self) -> bool {
        for engine in self.0.options.history.engines() {
            // An epoch that has ended is fetched into the history instead.
            if damage::persist(&engine.ledger.path())
                && !engine.ledger.tenure().is_frozen()
                && self.may_rebuild(&engine.view).await
            {
                return true;
            }
        }
        false
    }

    /// Deletes the set-aside databases that have been replaced. Nothing replaces a witness database or a Raft log
    /// before its epoch retires.
    pub(super) async fn delete_replaced_copies(&self) -> Result<(), Error> {
        let (data_dir, mut replaced) = (&self.0.options.data, Vec::new());
        if self.0.status.lock().problems.is_empty() {
            return Ok(());
        }
        for engine in self.0.options.history.engines() {
            let mut copies = damage::copies_in(engine.directory())?;
            copies.retain(|(name, _)| name == DatabaseKind::Ledger.name());
            if !copies.is_empty() && has_caught_up(&engine)? {
                replaced.extend(copies);
            }
        }
        // Only the first epoch needs this: a later epoch's directory is deleted with all that is in it.
        if EpochFilePaths::new(data_dir).is_archived() {
            let copies = damage::copies_in(data_dir)?.into_iter();
            replaced
                .extend(copies.filter(|(name, _)| DatabaseKind::ALL.iter().any(|kind| kind.name() == name)));
        }
        for (_, path) in replaced {
            gradual_file_deletion::discard(path.clone(), data_dir.clone()).await?;
            info!(path = %path.display(), "deleted a damaged database that has been replaced");
        }
        Ok(())
    }
}

/// Whether the member is back in its Raft group, and can prove every verdict that it had voted on when it started.
fn has_caught_up(engine: &OpenDatabases) -> Result<bool, Error> {
    Ok(engine.has_complete_ledger()
        && engine.raft.recovering().is_none()
        && engine.raft.leader().is_some()
        && engine.ledger.proved_from()?.1 > engine.voted_at_start)
}
