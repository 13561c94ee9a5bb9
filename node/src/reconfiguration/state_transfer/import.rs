//! A new member asks the other members about one exchange, and stores the result.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::tls::Credentials;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_api::v1::{GetClosingRequest, GetClosingResponse};
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{ExchangeId, KeyId, Timestamp};
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::closing::{self, Closing};
use fairpost_witness::epoch::import::{CollectedClosings, ImportRules, ImportedMailState};
use fairpost_witness::epoch::tenure::InheritedMailStatus;
use fairpost_witness::records::TokenVerifier;
use fairpost_witness::signing::persistent_state::PreviousEpochMailState;
use futures::future::{BoxFuture, FutureExt as _, select_ok};
use futures::stream::{FuturesUnordered, StreamExt as _};
use hashlink::LruCache;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::{Code, Response, Status};
use tracing::{debug, info};

use super::{Error, from_wire};
use crate::host::clock;
use crate::host::keyed_lock::KeyedLock;
use crate::host::log_throttle::{LogThrottle, throttled};
use crate::ledger::PreviousEpochState;
use crate::members::MemberChannel;
use crate::members::{self, grpc_clients::connect};
use crate::signing::store::Store;
use crate::{history_replication, signing};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How many exchanges are imported at a time on demand, for a party's request or a vote.
const MAX_CONCURRENT_IMPORTS: usize = 64;
/// How many exchanges without any inherited state are cached. An evicted one is requested again.
const BLANK_CACHE_CAPACITY: usize = 16 * 1024;

/// Imports and stores the state of the previous epoch's exchanges.
pub(crate) struct StateImporter {
    /// Ends with this member's own view.
    pub(super) trust: Arc<Trust>,
    pub(super) previous_view: View,
    pub(super) epoch_start: Timestamp,
    /// Connections to the previous view's members, by index.
    pub(super) old_member_channels: Vec<MemberChannel>,
    /// Connections to the other members of this epoch.
    pub(super) peer_channels: Vec<MemberChannel>,
    /// This member's index in the previous view, if it was a member.
    pub(super) own_old_index: Option<usize>,
    pub(super) witness: signing::SigningHandle,
    pub(super) store: Store,
    pub(super) history: history_replication::HistoryReplicator,
    /// Set when the import is complete: the value of [`Self::complete_since`], and how many verdicts the history had.
    pub(super) completion: OnceLock<(Timestamp, u64)>,
    /// The exchanges without any inherited state, each with its [`PreviousEpochMailState::records_complete_after`].
    blank_exchanges: Mutex<LruCache<ExchangeId, Timestamp>>,
    /// The latest of those times, including the evicted ones.
    pub(super) latest_blank_since: Mutex<Timestamp>,
    import_locks: KeyedLock<ExchangeId>,
    import_slots: Arc<Semaphore>,
    log_throttle: LogThrottle<()>,
}

impl StateImporter {
    /// Creates the importer for the member with `key`, whose epoch is the last of `trust` and starts at `epoch_start`.
    /// Returns `None` in the first epoch.
    pub(crate) fn open(
        (trust, epoch_start): (&Arc<Trust>, Timestamp),
        (key, credentials): (KeyId, &Credentials),
        (witness, store): (signing::SigningHandle, Store),
        history: history_replication::HistoryReplicator,
    ) -> Result<Option<Arc<Self>>, members::Error> {
        let Some(previous_view) = trust.view().epoch().checked_sub(1).and_then(|epoch| trust.view_of(epoch))
        else {
            return Ok(None);
        };
        Ok(Some(Arc::new(Self {
            trust: Arc::clone(trust),
            previous_view: previous_view.clone(),
            epoch_start,
            old_member_channels: previous_view
                .members()
                .iter()
                .map(|member| connect(member, credentials))
                .collect::<Result<_, _>>()?,
            peer_channels: (trust.view().members().iter())
                .filter(|member| member.key_id() != key)
                .map(|member| connect(member, credentials))
                .collect::<Result<_, _>>()?,
            own_old_index: previous_view.member_by_key(key).map(|(index, _)| index.into()),
            // If the stored record of a completed import can't be read, the import runs again.
            completion: store.completion().ok().flatten().map(OnceLock::from).unwrap_or_default(),
            witness,
            store,
            history,
            blank_exchanges: Mutex::new(LruCache::new(BLANK_CACHE_CAPACITY)),
            latest_blank_since: Mutex::new(Timestamp::EPOCH),
            import_locks: KeyedLock::default(),
            import_slots: Arc::new(Semaphore::new(MAX_CONCURRENT_IMPORTS)),
            log_throttle: LogThrottle::default(),
        })))
    }

    pub(super) fn epoch(&self) -> u32 {
        self.trust.view().epoch()
    }

    /// The creation time after which this member knows every mail's past, once the import is complete. Completeness
    /// relies on the history, so this is `None` while the history has fewer verdicts than it had at completion.
    pub(crate) fn complete_since(&self) -> Option<Timestamp> {
        let (records_complete_after, verdict_count) = *self.completion.get()?;
        (self.history.verdicts_before(self.epoch())? >= verdict_count).then_some(records_complete_after)
    }

    /// The inherited state of an exchange that has no token in the history, or `None` if the old members must be asked.
    pub(super) fn inherited_state(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<PreviousEpochMailState>, Error> {
        // Read the completion first: every state is stored before it, so none can be missed in between.
        let complete_since =
            self.complete_since().or_else(|| self.blank_exchanges.lock().get(exchange).copied());
        Ok(self.store.inherited_state(exchange)?.or(complete_since.map(PreviousEpochMailState::blank)))
    }

    /// Imports an exchange: afterwards either the history has its token, or [`Self::inherited_state`] has its state.
    pub(super) async fn import_exchange(self: &Arc<Self>, exchange: ExchangeId) -> Result<(), Error> {
        let _guard = self.import_locks.lock(exchange).await;
        // A token alone is not enough: a Byzantine member may have sent it without its quorum certificate or evidence.
        if self.history.has_final_record(&exchange, self.previous_view.epoch(), false)?
            || self.inherited_state(&exchange)?.is_some()
        {
            return Ok(());
        }
        let merged_closings =
            select_ok([self.ask_old_members(exchange).boxed(), self.ask_peers(exchange).boxed()]).await?.0;
        let has_nothing_to_store = merged_closings.is_blank();
        let ImportedMailState::Undecided { inherited: state, evidence, receipt } = merged_closings else {
            return Ok(());
        };
        let PreviousEpochMailState {
            records_complete_after: complete_since,
            stays_with_earlier_epoch,
            certificate,
            ..
        } = &state;
        if has_nothing_to_store {
            let mut latest_blank_since = self.latest_blank_since.lock();
            *latest_blank_since = *complete_since.max(&latest_blank_since);
            self.blank_exchanges.lock().insert(exchange, *complete_since);
            return Ok(());
        }
        let verdict = certificate.as_ref().map(|certificate| certificate.leaf().verdict);
        info!(%exchange, ?verdict, is_blocked = stays_with_earlier_epoch, "importing a pending mail from the previous \
                cluster configuration");
        Ok(self.store.inherit(&exchange, &state, &evidence, receipt).await?)
    }

    /// Has the witness merge the members' closings. If they include the mail's token, stores its record in the history.
    pub(super) async fn evaluate_closings(
        self: &Arc<Self>,
        exchange: ExchangeId,
        closings: CollectedClosings,
    ) -> Result<ImportedMailState, Error> {
        let importer = Arc::clone(self);
        let task = spawn_blocking(move || {
            let rules = ImportRules {
                trust: &importer.trust,
                previous_view: &importer.previous_view,
                was_member: importer.own_old_index.is_some(),
                now: clock::now(),
                tokens: &TokenVerifier::default(),
            };
            let merged_closings =
                rules.merge_closings(exchange, &closings).map_err(|problem| Error::Invalid(problem.0))?;
            if let ImportedMailState::Decided(record) = &merged_closings
                && let Some(view) = importer.trust.view_of(record.epoch)
            {
                importer.history.put(view, record.clone())?;
            }
            Ok::<_, Error>(merged_closings)
        });
        task.await?
    }

    /// Collects the old members' closings until `q` or more of them determine the exchange's state. If this server was
    /// an old member, also waits for its own closing, the only record of how it has voted.
    async fn ask_old_members(self: &Arc<Self>, exchange: ExchangeId) -> Result<ImportedMailState, Error> {
        let request =
            GetClosingRequest { epoch: self.previous_view.epoch(), exchange: exchange.as_bytes().to_vec() };
        let calls =
            self.old_member_channels.iter().map(old_member_client).enumerate().map(|(index, mut member)| {
                let request = request.clone();
                async move { (index, call_for_closing(member.get_closing(request)).await) }
            });
        let mut responses = calls.collect::<FuturesUnordered<_>>();
        let quorum = self.previous_view.quorum().q();
        let (mut closings, mut reply_charges) = (CollectedClosings::default(), Vec::new());
        let mut awaits_own_closing = self.own_old_index.is_some();
        let mut merged_closings = Err(Error::TooFew { found: 0, needed: quorum });
        while merged_closings.is_err()
            && let Some((index, response)) = responses.next().await
        {
            let is_own = self.own_old_index == Some(index);
            awaits_own_closing &= !is_own;
            match response {
                Ok((closing, charge)) => {
                    reply_charges.push(charge);
                    closings.own = closings.own.or(is_own.then(|| closing.clone()));
                    closings.by_member.insert(index, closing);
                }
                Err(status) if is_own && is_transient(&status) => return Err(status.into()),
                Err(status) => {
                    debug!(%exchange, place = index, %status, "a member of the previous cluster configuration did not \
                        report the state of a mail")
                }
            }
            let closing_count = closings.by_member.len();
            merged_closings = if closing_count < quorum || awaits_own_closing {
                Err(Error::TooFew { found: closing_count, needed: quorum })
            } else {
                self.evaluate_closings(exchange, closings.clone()).await
            };
        }
        // A quorum has answered, and nobody is left to ask.
        if let Err(Error::Invalid(problem)) = &merged_closings {
            let members = self.previous_view.members().iter().enumerate();
            let silent_members = members.filter(|(index, _)| !closings.by_member.contains_key(index));
            let silent = Vec::from_iter(silent_members.map(|(_, member)| member.name.as_str())).join(", ");
            throttled!(self.log_throttle, () => warn, %exchange, silent, problem, "the old members' reports on a mail \
                are inconclusive, which holds up the hand-over: start the silent members, or see the runbook \
                \"An epoch cannot hand over\"");
        }
        merged_closings
    }
}

impl PreviousEpochState for StateImporter {
    fn inherited_status(&self, exchange: &ExchangeId, created: Timestamp) -> InheritedMailStatus {
        // Read the history last: a token is stored there before the import completes, so none can be missed in between.
        closing::inherited_status(
            self.inherited_state(exchange).ok().flatten(),
            self.history.has(exchange).ok(),
            created,
        )
    }

    fn are_complete(&self) -> bool {
        self.completion.get().is_some()
    }

    /// Imports one exchange's state from the previous epoch, on demand. Does nothing before this epoch's start, because
    /// no old member has frozen yet.
    fn consult(self: Arc<Self>, exchange: ExchangeId) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if clock::now() <= self.epoch_start {
                return;
            }
            let import_slot = Arc::clone(&self.import_slots).acquire_owned().await;
            // Spawn the import so that it outlives the caller's timeout, or a slow host would never finish one.
            let task = tokio::spawn(async move {
                if let Err(error) = self.import_exchange(exchange).await {
                    debug!(%exchange, %error, "failed to get the state of a mail from the members of the previous \
                        cluster configuration");
                }
                drop(import_slot);
            });
            let _ = task.await;
        })
    }
}

pub(super) fn old_member_client(member: &MemberChannel) -> EpochsClient<MemberChannel> {
    EpochsClient::new(member.clone()).max_decoding_message_size(limits::PEER)
}

pub(super) async fn call_with_timeout<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    let response = timeout(REQUEST_TIMEOUT, call)
        .await
        .map_err(|_| Status::deadline_exceeded("the other server did not answer in time"))?;
    response.map(Response::into_inner)
}

/// Returns a member's closing, and what keeps it charged to that member's reply budget while others are awaited.
pub(super) async fn call_for_closing(
    call: impl Future<Output = Result<Response<GetClosingResponse>, Status>>,
) -> Result<(Closing, tonic::Extensions), Status> {
    let (_, closing, charge) = call_with_timeout(async { call.await.map(Response::new) }).await?.into_parts();
    Ok((from_wire(closing), charge))
}

/// Whether the error indicates that the member is running and will answer later.
pub(super) fn is_transient(status: &Status) -> bool {
    matches!(status.code(), Code::Aborted | Code::DeadlineExceeded | Code::ResourceExhausted)
}
