//! Brings a member into the cluster's newest epoch if it has missed its start, or was started from an old disk image.
//!
//! # Specification
//!
//! If the member still has the secrets of that epoch's resharing, it begins the epoch as if it had been told in time,
//! even if the change was cancelled here (e2e test `a_reinstatement_completes_a_half_cancelled_change`).
//! Otherwise it cannot know what it has signed there. It then follows the epoch without a key share: it casts no vote
//! on a mail or in an election, gives no closing, and denies no verdict. The next resharing gives it a share.
//!
//! Its older engines erase their shares and retire like those of any member that has missed a hand-over (e2e test
//! `a_refresh_heals_an_old_disk_image`).

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::GetEpochStartRequest;
use fairpost_api::v1::handover_client::HandoverClient;
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::next_view::ClusterSignedConfig;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::api::epoch_routing::{EpochRoutingTable, PendingEpoch};
use crate::history_replication::HistoryReplicator;
use crate::host::conditions::{ConditionKind, Conditions};
use crate::members::grpc_clients::response_within;
use crate::reconfiguration::next_epoch::StateKeptAcrossEpochs;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const CONDITION_SUBJECT: &str = "rejoining";

pub(super) struct Rejoiner {
    pub(super) member_state: Arc<StateKeptAcrossEpochs>,
    pub(super) engines: EpochRoutingTable,
    pub(super) history: HistoryReplicator,
    pub(super) conditions: Conditions,
}

impl Rejoiner {
    pub(super) async fn run(self) {
        let mut was_behind = false;
        loop {
            self.mark_stale_engines();
            sleep(CHECK_INTERVAL).await;
            let Some(newest_engine) = self.engines.newest() else { continue };
            let local_epoch = newest_engine.epoch();
            let is_rejoined = newest_engine.contact.ledger.tenure().may_have_lost_state();
            let has_no_leader = newest_engine.contact.consensus.leader().is_none();
            drop(newest_engine);
            // Only epoch 0 has to ask for newer views. In later epochs, history replication polls for them.
            if local_epoch == 0 && has_no_leader {
                self.history.refresh_trust().await;
            }
            let trust = self.history.trust();
            let epoch = trust.view().epoch();
            let is_behind = local_epoch < epoch
                && !self.member_state.has_begun(epoch)
                && self.member_state.is_named_in(&trust);
            // Rejoin only at the second check in a row: in an ordinary reconfiguration every member is behind for a
            // moment.
            let problem = if std::mem::replace(&mut was_behind, is_behind) && is_behind {
                let problem = Box::pin(self.rejoin(&trust)).await.err();
                problem.map(|problem| {
                    format!("it runs epoch {local_epoch}, and cannot join epoch {epoch}: {problem}")
                })
            } else {
                is_rejoined.then(|| {
                    format!(
                        "its data was from before epoch {local_epoch}, which it now follows without a key share: give \
                         it one with `fairpostctl key refresh`"
                    )
                })
            };
            match problem {
                Some(problem) => self.conditions.set(ConditionKind::Epoch, CONDITION_SUBJECT, problem),
                None => self.conditions.clear(ConditionKind::Epoch, CONDITION_SUBJECT),
            }
        }
    }

    /// Marks the state of old engines that have missed the end of their epoch as incomplete (`forget`). They would
    /// otherwise keep answering as if their epoch were the newest.
    fn mark_stale_engines(&self) {
        let newest_epoch = self.history.trust().view().epoch();
        for engine in self.engines.all().iter().filter(|engine| engine.epoch() + 1 < newest_epoch) {
            let tenure = engine.contact.ledger.tenure();
            if !tenure.end_time().is_some_and(|end| end.is_agreed) {
                tenure.mark_state_lost();
            }
        }
    }

    /// Takes the next step into the newest epoch of `trust`.
    async fn rejoin(&self, trust: &Trust) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let epoch = trust.view().epoch();
        let member_state = Arc::clone(&self.member_state);
        let signed_config =
            self.fetch_epoch_start(trust).await.ok_or("no member tells it when that began")?;
        if signed_config.is_after_loss() {
            return Err("a disaster recovery has replaced this server, so stop it and wipe its disk".into());
        }
        let was_prepared = member_state.is_prepared(epoch);
        let mut has_agreed_change = false;
        if let Some(previous_engine) = self.engines.get(epoch - 1) {
            let (driver, next_trust) = (Arc::clone(&previous_engine.member), trust.clone());
            Arc::clone(&driver).take_next(signed_config.clone()).await?;
            // Prepare the epoch now. The driver does so only in the background, possibly after the resharing's secrets
            // are destroyed below.
            has_agreed_change = match spawn_blocking(move || driver.prepare_agreed(&next_trust)).await? {
                Ok(is_prepared) => is_prepared,
                Err(error) if is_transient(&error) => return Err(error.into()),
                Err(error) => {
                    tracing::warn!(%error, "cannot prepare the agreed epoch: joining it without a key share");
                    false
                }
            };
        }
        match self.engines.pending() {
            Some(PendingEpoch { joining: Some(joining), done, .. })
                if joining.change().change().leads_to(trust) =>
            {
                spawn_blocking(move || joining.begin(&signed_config)).await??;
                done.send_replace(true);
            }
            None if was_prepared => return Err("that fails to start, and its log says why".into()),
            // The supervisor is about to open the new epoch's directory.
            _ if has_agreed_change => {}
            Some(_) => spawn_blocking(move || member_state.abandon_prepared(epoch)).await??,
            None => {
                spawn_blocking(move || {
                    member_state
                        .abandon_prepared(epoch - 1)
                        .and_then(|()| member_state.rejoin(&signed_config))
                })
                .await??;
            }
        }
        Ok(())
    }

    /// Fetches the start time of the newest epoch. A quorum has signed it, so any member may supply it.
    async fn fetch_epoch_start(&self, trust: &Trust) -> Option<ClusterSignedConfig> {
        let request = GetEpochStartRequest { epoch: trust.view().epoch() };
        let mut pending_calls = FuturesUnordered::new();
        for peer in self.history.peers().into_iter().filter(|peer| peer.is_current) {
            let mut peer = HandoverClient::new(peer.channel);
            pending_calls
                .push(async move { response_within(REQUEST_TIMEOUT, peer.get_epoch_start(request)).await });
        }
        loop {
            if let Ok(response) = pending_calls.next().await?
                && let Ok(signed_config) = ClusterSignedConfig::new(trust.clone(), response.starts)
            {
                return Some(signed_config);
            }
        }
    }
}

/// Whether the disk has failed, as opposed to a file being damaged or lost. Giving up then would destroy a key share.
fn is_transient(error: &(dyn std::error::Error + 'static)) -> bool {
    use std::io::ErrorKind::{InvalidData, NotFound};
    let mut causes = std::iter::successors(Some(error), |error| error.source());
    causes.any(|cause| {
        cause
            .downcast_ref::<std::io::Error>()
            .is_some_and(|io_error| ![InvalidData, NotFound].contains(&io_error.kind()))
    })
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::{InvalidData, NotFound, StorageFull};

    use crate::reconfiguration::{driver, epoch_files};

    #[test]
    fn only_a_disk_failure_counts_as_transient() {
        let io =
            |kind: std::io::ErrorKind| epoch_files::Error::Io { path: "asked".into(), source: kind.into() };
        let damaged = epoch_files::Error::Damaged { path: "asked".into(), problem: "too short".to_owned() };
        let errors = [io(StorageFull), io(InvalidData), io(NotFound), damaged].map(driver::Error::from);
        assert_eq!(errors.map(|error| super::is_transient(&error)), [true, false, false, false]);
    }
}
