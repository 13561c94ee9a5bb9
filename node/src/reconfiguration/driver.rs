//! Completes a reconfiguration once this member has signed the next view, even if the operator who started it is gone.
//!
//! # Specification
//!
//! 1. A server that has signed collects the other members' signatures until a quorum agrees on the next epoch
//!    ([`ReconfigurationDriver::finish`]).
//! 2. A server that knows the next epoch announces it to the old and new members until each has acknowledged it, since
//!    one may be down for a long time.
//! 3. After a restart it resumes either step ([`ReconfigurationDriver::resume`]).
//!
//! Normally `fairpostctl` does both steps first. If all members repeated them at once, n² connections and signature
//! checks would delay the parties' requests. So a member waits briefly before step 1, and members take turns in step 2.

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::tls::Credentials;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_api::v1::{BeginEpochRequest, EndEpochRequest, EndEpochResponse};
use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::next_view::{ClusterSignedConfig, SignedNextConfig, is_in_time, next_start};
use futures::future::join_all;
use tokio::sync::watch;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::sleep;
use tonic::{Code, Request};
use tracing::{debug, info};

use super::epoch_files;
use super::handover::EpochHandover;
use super::next_config_signatures::{self, ConfigSignature};
use super::next_epoch::{self, NextEpochPreparer};
use super::sign_next_config::{self, ConfigSignatureShare, NextConfigSigner, SignatureRequester};
use crate::host::shutdown::wait_for_shutdown;
use crate::host::{background_work, clock, staggered_start};
use crate::ledger::EpochTimeRange;
use crate::members;
use crate::members::MemberChannel;
use crate::members::grpc_clients::connect;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// How long the requester of the signature has to finish the reconfiguration. The next epoch starts much later.
const REQUESTER_HEAD_START: Duration = Duration::from_secs(2);

/// Why a reconfiguration cannot proceed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Files(#[from] epoch_files::Error),
    #[error(transparent)]
    Successor(#[from] next_epoch::Error),
    #[error(transparent)]
    Members(#[from] members::Error),
    /// This server cannot sign the next view.
    #[error(transparent)]
    Ending(#[from] sign_next_config::Error),
    /// The members' signatures on the next view are invalid, or cannot be combined.
    #[error(transparent)]
    Words(#[from] next_config_signatures::Error),
    #[error(transparent)]
    Stopped(#[from] JoinError),
    #[error(transparent)]
    Background(#[from] std::io::Error),
}

/// Drives reconfigurations on behalf of one running epoch's engine.
pub(crate) struct ReconfigurationDriver {
    pub index: u16,
    /// Signs the next view, which ends this epoch.
    pub ending: NextConfigSigner,
    pub hand_over: EpochHandover,
    pub credentials: Credentials,
    /// Prepares the next epoch's directory.
    pub successor: NextEpochPreparer,
    /// This epoch's trust file, replaced by the next epoch's once its view is signed.
    pub newest: watch::Sender<Arc<Trust>>,
    /// Becomes true when this epoch's engine stops.
    pub halted: watch::Receiver<bool>,
}

impl From<ConfigSignatureShare> for EndEpochResponse {
    /// `asked` is the request that this server has signed. Other members sign the same view for it.
    fn from(signatures: ConfigSignatureShare) -> Self {
        Self {
            view: signatures.view.bytes().to_vec(),
            share: signatures.share.to_bytes().to_vec(),
            start: signatures.start.bytes().to_vec(),
            asked: Some(signatures.asked),
        }
    }
}

impl ReconfigurationDriver {
    /// Resumes the reconfiguration that was in progress when this server stopped: announces the next view if a quorum
    /// has signed it, or collects signatures if only this server is known to have.
    ///
    /// # Errors
    ///
    /// If the epoch's files can't be read.
    pub(crate) fn resume(self: &Arc<Self>) -> Result<(), Error> {
        let NextConfigSigner { files, trust, .. } = &self.ending;
        if let Some(agreed_config) = files.next(trust)? {
            tokio::spawn(Arc::clone(self).announce_view(agreed_config, Duration::ZERO));
        } else if files.successor(trust)?.is_some() {
            tokio::spawn(Arc::clone(self).finish());
        }
        Ok(())
    }

    /// The level of the epoch that is ending.
    pub(crate) fn level(&self) -> fairpost_proto::feature_level::FeatureLevel {
        self.ending.ledger.level(self.ending.trust.view())
    }

    /// Asks the other members to sign the view that this server's signer (`ending`) has signed, until a quorum has
    /// signed it, or this server learns of the next epoch from another.
    pub(crate) async fn finish(self: Arc<Self>) {
        let mut newest_trust = self.newest.subscribe();
        let mut stop = self.halted.clone();
        let peers = match member_clients(self.ending.trust.view(), Some(self.index), &self.credentials) {
            Ok(peers) => peers,
            Err(error) => return debug!(%error, "cannot contact the other members"),
        };
        let epoch = self.ending.trust.view().epoch();
        let mut may_postpone_start = true;
        let mut delay = REQUESTER_HEAD_START;
        loop {
            tokio::select! {
                biased;
                () = wait_for_shutdown(&mut stop) => return,
                _ = newest_trust.wait_for(|newest_trust| newest_trust.view().epoch() != epoch) => return,
                () = sleep(delay) => delay = RETRY_INTERVAL,
            }
            // Propose a later start time only on every other attempt, because a quorum may still agree on the original
            // one, even if that has passed.
            may_postpone_start = !may_postpone_start;
            match self.collect_signatures(&peers, may_postpone_start).await {
                Ok(Some(signed_config)) => {
                    if let Err(error) = Arc::clone(&self).adopt_next_view(signed_config, Duration::ZERO).await
                    {
                        debug!(%error, "failed to adopt the new cluster configuration");
                    }
                }
                Ok(None) => debug!("too few servers have signed the same new configuration"),
                Err(error) => {
                    debug!(%error, "failed to combine the servers' signatures on the new cluster configuration; \
                        retrying")
                }
            }
        }
    }

    /// Sends `peers` the request that this server has signed (`asked`), and returns the next epoch's view and start
    /// time if a quorum signs the same. With `may_postpone_start`, a start time that is no longer safely ahead of the
    /// clock is first replaced by a later one.
    async fn collect_signatures(
        self: &Arc<Self>,
        peers: &[(u16, EpochsClient<MemberChannel>)],
        may_postpone_start: bool,
    ) -> Result<Option<ClusterSignedConfig>, Error> {
        let driver = Arc::clone(self);
        let signing_task = spawn_blocking(move || {
            let (now, skew) = (clock::now(), driver.ending.trust.view().parameters().skew);
            // An empty request returns what this server has signed already.
            let own_signatures =
                driver.ending.sign_next_view(&EndEpochRequest::default(), SignatureRequester::Member)?;
            if !may_postpone_start || is_in_time(own_signatures.start.payload().from, now, skew) {
                return Ok(own_signatures);
            }
            driver.ending.sign_next_view(
                &EndEpochRequest { from_millis: next_start(now, skew).millis(), ..own_signatures.asked },
                SignatureRequester::Member,
            )
        });
        let own_response = EndEpochResponse::from(signing_task.await??);
        let request = own_response.asked.clone().unwrap_or_default();
        let calls = peers.iter().map(|(index, server)| {
            let (mut server, request) = (server.clone(), request_with_timeout(request.clone()));
            async move { Some((*index, server.end_epoch(request).await.ok()?.into_inner())) }
        });
        let mut responses: Vec<_> = join_all(calls).await.into_iter().flatten().collect();
        responses.push((self.index, own_response));
        let trust = Arc::clone(&self.ending.trust);
        let combine_task = background_work::spawn_for(0, move || {
            let signatures = responses
                .iter()
                .filter_map(|(index, response)| ConfigSignature::read(trust.view(), *index, response).ok());
            next_config_signatures::agreed(&trust, &signatures.collect::<Vec<_>>())
        });
        Ok(combine_task.await??)
    }

    /// Adopts an announced next epoch, and repeats the announcement after this member's staggered delay.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub(crate) async fn take_next(self: Arc<Self>, signed_config: ClusterSignedConfig) -> Result<(), Error> {
        // Announce only after the members have had time to start their new engines.
        let delay = REQUESTER_HEAD_START * 2 + staggered_start::delay(self.index);
        self.adopt_next_view(signed_config, delay).await
    }

    /// Stores the next epoch's view and, if it is new to this server, announces it to the others after `delay`.
    async fn adopt_next_view(
        self: Arc<Self>,
        signed_config: ClusterSignedConfig,
        delay: Duration,
    ) -> Result<(), Error> {
        let driver = Arc::clone(&self);
        let (signed_config, is_new) = spawn_blocking(move || {
            driver.store_next_view(&signed_config).map(|is_new| (signed_config, is_new))
        })
        .await??;
        if is_new {
            tokio::spawn(self.announce_view(signed_config, delay));
        }
        Ok(())
    }

    /// Stores the next epoch's view, ends this epoch's tenure at its start, and wakes the task that starts engines
    /// (`changed`). Returns false if it is stored already, or does not follow this epoch.
    fn store_next_view(&self, signed_config: &ClusterSignedConfig) -> Result<bool, Error> {
        let (trust, next_view) = (&self.ending.trust, signed_config.trust.view());
        if !signed_config.follows(trust) {
            return Ok(false);
        }
        let _write_guard = self.ending.writing.lock();
        if self.newest.borrow().view().epoch() == next_view.epoch() {
            return Ok(false);
        }
        let locally_signed_view = self.ending.files.successor(trust)?;
        self.ending.files.put_next(signed_config)?;
        end_epoch(self.ending.ledger.tenure(), locally_signed_view.as_ref(), Some(signed_config));
        self.newest.send_replace(Arc::new(signed_config.trust.clone()));
        self.successor.succession.changed.notify_one();
        info!(epoch = next_view.epoch(), from = %signed_config.starts_at, "the new cluster configuration is signed: \
            its members handle the mails created after it takes effect");
        Ok(true)
    }

    /// Prepares the directory for the next epoch, whose view a quorum has signed. This server may have cancelled that
    /// epoch's reconfiguration, or prepared a rival one, and would then join without its new key share. Returns whether
    /// the directory is prepared.
    ///
    /// # Errors
    ///
    /// If the epoch's files can't be read or written.
    pub(crate) fn prepare_agreed(&self, next_trust: &Trust) -> Result<bool, Error> {
        // The change is either the last one prepared here, or the one in the request that this server has signed.
        let signed_change =
            self.ending.files.asked()?.and_then(|request| ApprovedChange::parse(&request.change).ok());
        let mut candidates = self.successor.last_prepared()?.into_iter().chain(signed_change);
        let Some(change) = candidates.find(|candidate| candidate.change().leads_to(next_trust)) else {
            return Ok(false);
        };
        Ok(self.successor.prepare(&change)?)
    }

    /// Announces the next view and the proof of its start to the other members that leave, and to all members of the
    /// next epoch. Retries each until it acknowledges.
    async fn announce_view(self: Arc<Self>, signed_config: ClusterSignedConfig, delay: Duration) {
        let driver = Arc::clone(&self);
        let next_trust = signed_config.trust.clone();
        if let Ok(Err(error)) = spawn_blocking(move || driver.prepare_agreed(&next_trust)).await {
            debug!(%error, "failed to prepare this server to run the new cluster configuration");
        }
        let mut stop = self.halted.clone();
        tokio::select! {
            () = wait_for_shutdown(&mut stop) => return,
            () = sleep(delay) => {}
        }
        let request =
            BeginEpochRequest { trust: signed_config.trust.to_bytes(), starts: signed_config.start_proof };
        let peers = member_clients(self.ending.trust.view(), Some(self.index), &self.credentials);
        let next_members = member_clients(signed_config.trust.view(), None, &self.credentials);
        let is_staying = |index: &u16| {
            let member = self.ending.trust.view().members().get(usize::from(*index));
            member.is_some_and(|member| signed_config.trust.view().members().contains(member))
        };
        let leaving_members = peers.into_iter().flatten().filter(|(index, _)| !is_staying(index));
        let announcements = leaving_members.chain(next_members.into_iter().flatten()).map(|(_, mut server)| {
            let (request, mut stop) = (request.clone(), self.halted.clone());
            async move {
                let mut retry_delay = RETRY_INTERVAL;
                while let Err(status) = server.begin_epoch(request_with_timeout(request.clone())).await {
                    if status.code() == Code::PermissionDenied {
                        // This server has left the cluster, so the receiver rejects its calls. A continuing member will
                        // announce the view instead.
                        return;
                    }
                    tokio::select! {
                        () = wait_for_shutdown(&mut stop) => return,
                        () = sleep(retry_delay) => retry_delay = (retry_delay * 2).min(MAX_RETRY_INTERVAL),
                    }
                }
            }
        });
        join_all(announcements).await;
    }
}

/// Sets the epoch's end time in `tenure`, from the next view that this server has signed and from the one that a quorum
/// has.
pub(crate) fn end_epoch(
    tenure: &EpochTimeRange,
    locally_signed_view: Option<&SignedNextConfig>,
    agreed_config: Option<&ClusterSignedConfig>,
) {
    tenure.set_end_from_next_view(locally_signed_view, agreed_config);
}

pub(super) fn request_with_timeout<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(REQUEST_TIMEOUT);
    request
}

/// Clients for the members of this view except `excluded_index`, with their indexes.
fn member_clients(
    view: &View,
    excluded_index: Option<u16>,
    credentials: &Credentials,
) -> Result<Vec<(u16, EpochsClient<MemberChannel>)>, members::Error> {
    let members = (0..).zip(view.members()).filter(|(index, _)| Some(*index) != excluded_index);
    let client = |(index, member)| {
        let client = EpochsClient::new(connect(member, credentials)?);
        let client = client.max_decoding_message_size(limits::CONSENSUS);
        Ok((index, client.max_encoding_message_size(limits::CONSENSUS)))
    };
    members.map(client).collect()
}
