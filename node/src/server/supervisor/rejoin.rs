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
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::api::epoch_routing::{EpochRoutingTable, PendingEpoch};
use crate::history_replication::HistoryReplicator;
use crate::host::conditions::{ConditionKind, Conditions};
use crate::members::grpc_clients::answered;
use crate::reconfiguration::epoch_files::ClusterSignedConfig;
use crate::reconfiguration::next_epoch::StateKeptAcrossEpochs;

const EVERY: Duration = Duration::from_secs(2);
const ANSWER: Duration = Duration::from_secs(5);
const SUBJECT: &str = "rejoining";

pub(super) struct Rejoiner {
    pub(super) succession: Arc<StateKeptAcrossEpochs>,
    pub(super) engines: EpochRoutingTable,
    pub(super) history: HistoryReplicator,
    pub(super) conditions: Conditions,
}

impl Rejoiner {
    pub(super) async fn run(self) {
        let mut was_behind = false;
        loop {
            self.silence_skipped_engines();
            sleep(EVERY).await;
            let Some(newest) = self.engines.newest() else { continue };
            let (own, is_rejoined) = (newest.epoch(), newest.contact.ledger.tenure().is_forgotten());
            let is_alone = newest.contact.consensus.leader().is_none();
            drop(newest);
            // In later epochs the history's polling brings the news.
            if own == 0 && is_alone {
                self.history.refresh_trust().await;
            }
            let trust = self.history.trust();
            let epoch = trust.view().epoch();
            let is_behind =
                own < epoch && !self.succession.has_begun(epoch) && self.succession.is_named_in(&trust);
            // In an ordinary reconfiguration every member is behind for a moment.
            let problem = if std::mem::replace(&mut was_behind, is_behind) && is_behind {
                let problem = Box::pin(self.rejoin(&trust)).await.err();
                problem
                    .map(|problem| format!("it runs epoch {own}, and cannot join epoch {epoch}: {problem}"))
            } else {
                is_rejoined.then(|| {
                    format!(
                        "its data was from before epoch {own}, which it now follows without a key share: give it one \
                         with `fairpostctl key refresh`"
                    )
                })
            };
            match problem {
                Some(problem) => self.conditions.set(ConditionKind::Epoch, SUBJECT, problem),
                None => self.conditions.clear(ConditionKind::Epoch, SUBJECT),
            }
        }
    }

    /// An engine that was never told of its end would go on answering as if it were the newest.
    fn silence_skipped_engines(&self) {
        let newest = self.history.trust().view().epoch();
        for engine in self.engines.all().iter().filter(|engine| engine.epoch() + 1 < newest) {
            let tenure = engine.contact.ledger.tenure();
            if !tenure.ends().is_some_and(|end| end.is_agreed) {
                tenure.forget();
            }
        }
    }

    /// Takes the next step into the newest epoch of `trust`.
    async fn rejoin(&self, trust: &Trust) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let (epoch, succession) = (trust.view().epoch(), Arc::clone(&self.succession));
        let begun = self.fetch_start(trust).await.ok_or("no member tells it when that began")?;
        if begun.is_after_loss() {
            return Err("a disaster recovery has replaced this server, so stop it and wipe its disk".into());
        }
        let (was_prepared, mut has_agreed_change) = (succession.is_prepared(epoch), false);
        if let Some(before) = self.engines.get(epoch - 1) {
            let (member, next) = (Arc::clone(&before.member), trust.clone());
            Arc::clone(&member).take_next(begun.clone()).await?;
            // The driver does this only in the background, which may be after the secrets are destroyed below.
            has_agreed_change = match spawn_blocking(move || member.prepare_agreed(&next)).await? {
                Ok(is_prepared) => is_prepared,
                Err(error) if may_pass(&error) => return Err(error.into()),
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
                spawn_blocking(move || joining.begin(&begun)).await??;
                done.send_replace(true);
            }
            None if was_prepared => return Err("that fails to start, and its log says why".into()),
            // The supervisor is about to open its directory.
            _ if has_agreed_change => {}
            Some(_) => spawn_blocking(move || succession.abandon_prepared(epoch)).await??,
            None => {
                spawn_blocking(move || {
                    succession.abandon_prepared(epoch - 1).and_then(|()| succession.rejoin(&begun))
                })
                .await??;
            }
        }
        Ok(())
    }

    /// The proof is signed by a quorum, so any member may supply it.
    async fn fetch_start(&self, trust: &Trust) -> Option<ClusterSignedConfig> {
        let (request, mut asked) =
            (GetEpochStartRequest { epoch: trust.view().epoch() }, FuturesUnordered::new());
        for peer in self.history.peers().into_iter().filter(|peer| peer.is_current) {
            let mut peer = HandoverClient::new(peer.channel);
            asked.push(async move { answered(ANSWER, peer.get_epoch_start(request)).await });
        }
        loop {
            if let Ok(said) = asked.next().await?
                && let Ok(begun) = ClusterSignedConfig::new(trust.clone(), said.starts)
            {
                return Some(begun);
            }
        }
    }
}

/// Whether the disk has failed, as opposed to a file being damaged or lost. Giving up then would destroy a key share.
fn may_pass(error: &(dyn std::error::Error + 'static)) -> bool {
    use std::io::ErrorKind::{InvalidData, NotFound};
    let mut causes = std::iter::successors(Some(error), |error| error.source());
    causes.any(|it| {
        it.downcast_ref::<std::io::Error>().is_some_and(|it| ![InvalidData, NotFound].contains(&it.kind()))
    })
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::{InvalidData, NotFound, StorageFull};

    use crate::reconfiguration::{driver, epoch_files};

    #[test]
    fn only_a_failing_disk_is_waited_for() {
        let io =
            |kind: std::io::ErrorKind| epoch_files::Error::Io { path: "asked".into(), source: kind.into() };
        let damaged = epoch_files::Error::Damaged { path: "asked".into(), problem: "too short".to_owned() };
        let errors = [io(StorageFull), io(InvalidData), io(NotFound), damaged].map(driver::Error::from);
        assert_eq!(errors.map(|error| super::may_pass(&error)), [true, false, false, false]);
    }
}
