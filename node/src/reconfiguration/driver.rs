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
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::trust::Trust;
use futures::future::join_all;
use tokio::sync::watch;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::sleep;
use tonic::transport::Channel;
use tonic::{Code, Request};
use tracing::{debug, info};

use super::epoch_files::{self, ClusterSignedConfig};
use super::handover::EpochHandover;
use super::next_config_signatures::{self, ConfigSignature};
use super::next_epoch::{self, NextEpochPreparer};
use super::sign_next_config::{self, ConfigSignatureShare, NextConfigSigner, SignatureRequester};
use crate::host::shutdown::halted;
use crate::host::{background_work, clock, staggered_start};
use crate::ledger::{EpochHandoverStage, EpochTimeRange, MailIdFile};
use crate::members;
use crate::members::grpc_clients::connect;

/// How long another server may take for its answer.
const ANSWER: Duration = Duration::from_secs(5);
/// How long to wait before servers are asked again, at first and at most.
const RETRY: Duration = Duration::from_secs(1);
const RARELY: Duration = Duration::from_secs(60);
/// How long the requester of the signature has to finish the reconfiguration. The next epoch starts much later.
const HEAD_START: Duration = Duration::from_secs(2);

/// Why a reconfiguration cannot proceed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Files(#[from] epoch_files::Error),
    #[error(transparent)]
    Successor(#[from] next_epoch::Error),
    #[error(transparent)]
    Members(#[from] members::Error),
    #[error(transparent)]
    Ending(#[from] sign_next_config::Error),
    #[error(transparent)]
    Words(#[from] next_config_signatures::Error),
    #[error(transparent)]
    Stopped(#[from] JoinError),
    #[error(transparent)]
    Background(#[from] std::io::Error),
}

/// Drives reconfigurations on behalf of one running epoch's engine.
pub struct ReconfigurationDriver {
    pub index: u16,
    pub ending: NextConfigSigner,
    pub hand_over: EpochHandover,
    pub credentials: Credentials,
    pub successor: NextEpochPreparer,
    /// This epoch's trust file, replaced by the next epoch's once its view is signed.
    pub newest: watch::Sender<Arc<Trust>>,
    pub halted: watch::Receiver<bool>,
}

impl From<ConfigSignatureShare> for EndEpochResponse {
    fn from(given: ConfigSignatureShare) -> Self {
        Self {
            view: given.view.bytes().to_vec(),
            share: given.share.to_bytes().to_vec(),
            start: given.start.bytes().to_vec(),
            asked: Some(given.asked),
        }
    }
}

impl ReconfigurationDriver {
    /// Resumes the reconfiguration that was in progress when this server stopped.
    ///
    /// # Errors
    ///
    /// If the epoch's files can't be read.
    pub fn resume(self: &Arc<Self>) -> Result<(), Error> {
        let files = &self.ending.files;
        if let Some(next) = files.next(&self.ending.trust)? {
            tokio::spawn(Arc::clone(self).tell(next, Duration::ZERO));
        } else if files.successor(&self.ending.trust)?.is_some() {
            tokio::spawn(Arc::clone(self).finish());
        }
        Ok(())
    }

    pub fn level(&self) -> fairpost_proto::feature_level::FeatureLevel {
        self.ending.ledger.level(self.ending.trust.view())
    }

    /// This member's claims at the end of `epoch`, which is either this engine's epoch or the previous one, whose
    /// engine may have retired.
    pub fn claims(&self, epoch: u32) -> Option<Arc<MailIdFile>> {
        let NextConfigSigner { trust, ledger, witness, identity, .. } = &self.ending;
        match (trust.view().epoch().checked_sub(epoch)?, ledger.tenure().stage()) {
            // Whoever was set back does not know all that it has voted for.
            (0, EpochHandoverStage::Closed(claims)) if !witness.is_rolled_back() => Some(claims),
            (1, _) => {
                let (place, _) = trust.view_of(epoch)?.member_by_key(key_id(&identity.verifying_key()))?;
                ledger.tenure().claims_before(place)
            }
            _ => None,
        }
    }

    /// Asks the other members to sign the view that this server has signed, until the next epoch is known here.
    pub async fn finish(self: Arc<Self>) {
        let (mut newest, mut stop) = (self.newest.subscribe(), self.halted.clone());
        let others = match servers(self.ending.trust.view(), Some(self.index), &self.credentials) {
            Ok(others) => others,
            Err(error) => return debug!(%error, "cannot contact the other members"),
        };
        let (epoch, mut may_move, mut pause) = (self.ending.trust.view().epoch(), true, HEAD_START);
        loop {
            tokio::select! {
                biased;
                () = halted(&mut stop) => return,
                _ = newest.wait_for(|newest| newest.view().epoch() != epoch) => return,
                () = sleep(pause) => pause = RETRY,
            }
            // By turns: a start that is past may still suit all who are needed.
            may_move = !may_move;
            match self.gather(&others, may_move).await {
                Ok(Some(begun)) => {
                    if let Err(error) = Arc::clone(&self).adopt(begun, Duration::ZERO).await {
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

    /// The next epoch, if enough have signed the same. If `may_move`, a start that has come too near is put off.
    async fn gather(
        self: &Arc<Self>,
        others: &[(u16, EpochsClient<Channel>)],
        may_move: bool,
    ) -> Result<Option<ClusterSignedConfig>, Error> {
        let own = Arc::clone(self);
        let own = spawn_blocking(move || {
            let (now, skew) = (clock::now(), own.ending.trust.view().parameters().skew);
            let given = own.ending.end(&EndEpochRequest::default(), SignatureRequester::Member)?;
            if !may_move || sign_next_config::is_in_time(given.start.payload().from, now, skew) {
                return Ok(given);
            }
            own.ending.end(
                &EndEpochRequest {
                    from_millis: sign_next_config::next_start(now, skew).millis(),
                    ..given.asked
                },
                SignatureRequester::Member,
            )
        });
        let own = EndEpochResponse::from(own.await??);
        let request = own.asked.clone().unwrap_or_default();
        let asked = others.iter().map(|(index, server)| {
            let (mut server, request) = (server.clone(), timed(request.clone()));
            async move { Some((*index, server.end_epoch(request).await.ok()?.into_inner())) }
        });
        let mut said: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
        said.push((self.index, own));
        let trust = Arc::clone(&self.ending.trust);
        let agreed = background_work::spawn_for(0, move || {
            let words = said
                .iter()
                .filter_map(|(index, said)| ConfigSignature::read(trust.view(), *index, said).ok());
            next_config_signatures::agreed(&trust, &words.collect::<Vec<_>>())
        });
        Ok(agreed.await??)
    }

    /// Adopts an announced next epoch, and repeats the announcement after this member's staggered delay.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub async fn take_next(self: Arc<Self>, begun: ClusterSignedConfig) -> Result<(), Error> {
        // After the members have started their new engines.
        let turn = HEAD_START * 2 + staggered_start::delay(self.index);
        self.adopt(begun, turn).await
    }

    /// Stores which epoch comes next, and announces it after `delay`.
    async fn adopt(self: Arc<Self>, begun: ClusterSignedConfig, delay: Duration) -> Result<(), Error> {
        let own = Arc::clone(&self);
        let (begun, is_new) =
            spawn_blocking(move || own.store_next_view(&begun).map(|is_new| (begun, is_new))).await??;
        if is_new {
            tokio::spawn(self.tell(begun, delay));
        }
        Ok(())
    }

    /// Stores the next epoch's view. Returns false if it is stored already, or does not follow this epoch.
    fn store_next_view(&self, begun: &ClusterSignedConfig) -> Result<bool, Error> {
        let (own, next) = (&self.ending.trust, begun.trust.view());
        if !begun.follows(own) {
            return Ok(false);
        }
        let _writing = self.ending.writing.lock();
        if self.newest.borrow().view().epoch() == next.epoch() {
            return Ok(false);
        }
        let signed = self.ending.files.successor(own)?;
        self.ending.files.put_next(begun)?;
        end_epoch(self.ending.ledger.tenure(), signed.as_ref(), Some(begun));
        self.newest.send_replace(Arc::new(begun.trust.clone()));
        self.successor.succession.changed.notify_one();
        info!(epoch = next.epoch(), from = %begun.from, "the new cluster configuration is signed: its members handle \
            the mails created after it takes effect");
        Ok(true)
    }

    /// Prepares the epoch that a quorum has agreed on. Here its reconfiguration may have been cancelled or replaced by
    /// another, and the server would then join without its new share. Returns whether the epoch is prepared.
    ///
    /// # Errors
    ///
    /// If the epoch's files can't be read or written.
    pub fn prepare_agreed(&self, next: &Trust) -> Result<bool, Error> {
        let signed = self.ending.files.asked()?.and_then(|asked| ApprovedChange::parse(&asked.change).ok());
        let mut known = self.successor.last_prepared(self.level())?.into_iter().chain(signed);
        let Some(change) = known.find(|known| known.change().leads_to(next)) else { return Ok(false) };
        Ok(self.successor.prepare(&change, self.level())?)
    }

    /// Tells the other servers of this epoch and all of the next one, each until it has heard it.
    async fn tell(self: Arc<Self>, begun: ClusterSignedConfig, delay: Duration) {
        let own = Arc::clone(&self);
        let next = begun.trust.clone();
        if let Ok(Err(error)) = spawn_blocking(move || own.prepare_agreed(&next)).await {
            debug!(%error, "failed to prepare this server to run the new cluster configuration");
        }
        let mut stop = self.halted.clone();
        tokio::select! {
            () = halted(&mut stop) => return,
            () = sleep(delay) => {}
        }
        let request = BeginEpochRequest { trust: begun.trust.to_bytes(), starts: begun.starts };
        let others = servers(self.ending.trust.view(), Some(self.index), &self.credentials);
        let next = servers(begun.trust.view(), None, &self.credentials);
        let stays = |place: &u16| {
            let member = self.ending.trust.view().members().get(usize::from(*place));
            member.is_some_and(|member| begun.trust.view().members().contains(member))
        };
        let leaving = others.into_iter().flatten().filter(|(place, _)| !stays(place));
        let told = leaving.chain(next.into_iter().flatten()).map(|(_, mut server)| {
            let (request, mut stop) = (request.clone(), self.halted.clone());
            async move {
                let mut pause = RETRY;
                while let Err(status) = server.begin_epoch(timed(request.clone())).await {
                    if status.code() == Code::PermissionDenied {
                        // This server has left: one that stays tells it.
                        return;
                    }
                    tokio::select! {
                        () = halted(&mut stop) => return,
                        () = sleep(pause) => pause = (pause * 2).min(RARELY),
                    }
                }
            }
        });
        join_all(told).await;
    }
}

/// Sets the epoch's end time in `tenure`, from the view that this server has `signed` and from the agreed `next` view.
pub fn end_epoch(
    tenure: &EpochTimeRange,
    signed: Option<&epoch_files::SignedNextConfig>,
    next: Option<&ClusterSignedConfig>,
) {
    tenure.end_with(signed, next);
}

pub(super) fn timed<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(ANSWER);
    request
}

/// Clients for the members of this view except `without`, with their indexes.
fn servers(
    view: &View,
    without: Option<u16>,
    credentials: &Credentials,
) -> Result<Vec<(u16, EpochsClient<Channel>)>, members::Error> {
    let members = (0..).zip(view.members()).filter(|(index, _)| Some(*index) != without);
    let client = |(index, member)| {
        let client = EpochsClient::new(connect(member, credentials)?);
        let client = client.max_decoding_message_size(limits::CONSENSUS);
        Ok((index, client.max_encoding_message_size(limits::CONSENSUS)))
    };
    members.map(client).collect()
}
