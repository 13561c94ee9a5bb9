//! A new member asks the other members about one exchange, and stores the result.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::tls::Credentials;
use fairpost_api::v1::GetClosingRequest;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{ExchangeId, KeyId, Timestamp};
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::closing;
use fairpost_witness::epoch::import::{Answers, Finding, ImportRules};
use fairpost_witness::records::TokenVerifier;
use futures::future::{BoxFuture, FutureExt as _, select_ok};
use futures::stream::{FuturesUnordered, StreamExt as _};
use hashlink::LruCache;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};
use tracing::{debug, info};

use super::{Error, from_wire};
use crate::host::clock;
use crate::host::keyed_lock::KeyedLock;
use crate::ledger::{InheritedMailStatus, PreviousEpochState};
use crate::members::{self, grpc_clients::connect};
use crate::signing::persistent_state::PreviousEpochMailState;
use crate::signing::store::Store;
use crate::{history_replication, signing};

/// How long an old member may take to answer.
const ANSWER: Duration = Duration::from_secs(5);
/// How many exchanges are asked about at a time for parties and votes.
const AT_ONCE: usize = 64;
/// How many exchanges that bring nothing are remembered. Others are asked about again.
const REMEMBERED: usize = 16 * 1024;

/// Imports and stores the state of the previous epoch's exchanges.
pub struct StateImporter {
    /// Ends with this member's own view.
    pub(super) trust: Arc<Trust>,
    pub(super) before: View,
    pub(super) begins: Timestamp,
    /// Connections to the previous view's members, by index.
    pub(super) members: Vec<Channel>,
    /// Connections to the other members of this epoch.
    pub(super) peers: Vec<Channel>,
    /// This member's index in the previous view, if it was a member.
    pub(super) own: Option<usize>,
    pub(super) witness: signing::SigningHandle,
    pub(super) store: Store,
    pub(super) history: history_replication::HistoryReplicator,
    /// As [`Store::completion`].
    pub(super) completion: OnceLock<(Timestamp, u64)>,
    /// With their [`PreviousEpochMailState::since`].
    empty: Mutex<LruCache<ExchangeId, Timestamp>>,
    asking: KeyedLock<ExchangeId>,
    places: Arc<Semaphore>,
}

impl StateImporter {
    /// Creates the importer for the member with `key`, whose epoch is the last of `trust` and starts at `begins`.
    /// Returns `None` in the first epoch.
    pub fn open(
        (trust, begins): (&Arc<Trust>, Timestamp),
        (key, credentials): (KeyId, &Credentials),
        (witness, store): (signing::SigningHandle, Store),
        history: history_replication::HistoryReplicator,
    ) -> Result<Option<Arc<Self>>, members::Error> {
        let Some(before) = trust.view().epoch().checked_sub(1).and_then(|before| trust.view_of(before))
        else {
            return Ok(None);
        };
        Ok(Some(Arc::new(Self {
            trust: Arc::clone(trust),
            before: before.clone(),
            begins,
            members: before
                .members()
                .iter()
                .map(|member| connect(member, credentials))
                .collect::<Result<_, _>>()?,
            peers: (trust.view().members().iter())
                .filter(|member| member.key_id() != key)
                .map(|member| connect(member, credentials))
                .collect::<Result<_, _>>()?,
            own: before.member_by_key(key).map(|(place, _)| place.into()),
            // What can't be read is completed again.
            completion: store.completion().ok().flatten().map(OnceLock::from).unwrap_or_default(),
            witness,
            store,
            history,
            empty: Mutex::new(LruCache::new(REMEMBERED)),
            asking: KeyedLock::default(),
            places: Arc::new(Semaphore::new(AT_ONCE)),
        })))
    }

    pub(super) fn epoch(&self) -> u32 {
        self.trust.view().epoch()
    }

    /// The [`PreviousEpochMailState::since`] of all exchanges, once the import is complete. Completeness relies on the
    /// history, so this is `None` while the history has fewer verdicts than it had at completion.
    pub fn complete_since(&self) -> Option<Timestamp> {
        let (since, verdicts) = *self.completion.get()?;
        (self.history.verdicts_before(self.epoch())? >= verdicts).then_some(since)
    }

    /// The inherited state of an exchange that has no token in the history, or `None` if the old members must be asked.
    pub(super) fn known(&self, exchange: &ExchangeId) -> Result<Option<PreviousEpochMailState>, Error> {
        // In this order: whatever is stored was stored before the completion.
        let since = self.complete_since().or_else(|| self.empty.lock().get(exchange).copied());
        Ok(self.store.inherited(exchange)?.or(since.map(PreviousEpochMailState::nothing)))
    }

    /// Imports an exchange: afterwards either the history has its token, or its state is [known](Self::known).
    pub(super) async fn inherit(self: &Arc<Self>, exchange: ExchangeId) -> Result<(), Error> {
        let _asking = self.asking.lock(exchange).await;
        // One member may have supplied a token without the certificate or the evidence that the old members have.
        if self.history.has_final_record(&exchange, self.before.epoch(), false)?
            || self.known(&exchange)?.is_some()
        {
            return Ok(());
        }
        let finding = select_ok([self.ask(exchange).boxed(), self.ask_peers(exchange).boxed()]).await?.0;
        let is_blank = finding.is_blank();
        let Finding::Undecided { inherited, evidence, receipt } = finding else { return Ok(()) };
        let PreviousEpochMailState { since, is_blocked, certificate, .. } = &inherited;
        if is_blank {
            self.empty.lock().insert(exchange, *since);
            return Ok(());
        }
        let verdict = certificate.as_ref().map(|certificate| certificate.leaf().verdict);
        info!(%exchange, ?verdict, is_blocked, "importing a pending mail from the previous cluster configuration");
        Ok(self.store.inherit(&exchange, &inherited, &evidence, receipt).await?)
    }

    /// Judges the answers, and stores the verdict if they have its token.
    pub(super) async fn conclude(
        self: &Arc<Self>,
        exchange: ExchangeId,
        answers: Answers,
    ) -> Result<Finding, Error> {
        let own = Arc::clone(self);
        let judged = spawn_blocking(move || {
            let rules = ImportRules {
                trust: &own.trust,
                before: &own.before,
                was_member: own.own.is_some(),
                now: clock::now(),
                tokens: &TokenVerifier::default(),
            };
            let finding = rules.judge(exchange, &answers).map_err(|problem| Error::Invalid(problem.0))?;
            if let Finding::Decided(record) = &finding
                && let Some(view) = own.trust.view_of(record.epoch)
            {
                own.history.put(view, record.clone())?;
            }
            Ok::<_, Error>(finding)
        });
        judged.await?
    }

    /// Asks the old members until `q` or more answers are conclusive. Waits for this member's own if there will be one:
    /// only that tells how it has voted.
    async fn ask(self: &Arc<Self>, exchange: ExchangeId) -> Result<Finding, Error> {
        let request =
            GetClosingRequest { epoch: self.before.epoch(), exchange: exchange.as_bytes().to_vec() };
        let asked = self.members.iter().map(client).enumerate().map(|(place, mut member)| {
            let request = request.clone();
            async move { (place, answered(member.get_closing(request)).await) }
        });
        let (mut asked, needed) = (asked.collect::<FuturesUnordered<_>>(), self.before.quorum().q());
        let (mut answers, mut is_own_due) = (Answers::default(), self.own.is_some());
        let mut finding = Err(Error::TooFew { found: 0, needed });
        while finding.is_err()
            && let Some((place, answer)) = asked.next().await
        {
            let is_own = self.own == Some(place);
            is_own_due &= !is_own;
            match answer.map(from_wire) {
                Ok(answer) => {
                    answers.own = answers.own.or(is_own.then(|| answer.clone()));
                    answers.all.insert(place, answer);
                }
                Err(status) if is_own && is_transient(&status) => return Err(status.into()),
                Err(status) => {
                    debug!(%exchange, place, %status, "a member of the previous cluster configuration did not report \
                        the state of a mail")
                }
            }
            let found = answers.all.len();
            finding = if found < needed || is_own_due {
                Err(Error::TooFew { found, needed })
            } else {
                self.conclude(exchange, answers.clone()).await
            };
        }
        finding
    }
}

impl PreviousEpochState for StateImporter {
    fn ownership(&self, exchange: &ExchangeId, created: Timestamp) -> InheritedMailStatus {
        // The history is read last: a token gets there before the completion.
        closing::status(self.known(exchange).ok().flatten(), self.history.has(exchange).ok(), created)
    }

    fn are_complete(&self) -> bool {
        self.completion.get().is_some()
    }

    fn consult(self: Arc<Self>, exchange: ExchangeId) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if clock::now() <= self.begins {
                return;
            }
            let place = Arc::clone(&self.places).acquire_owned().await;
            // It goes on if the caller gives up, or a slow host would never learn anything.
            let inheriting = tokio::spawn(async move {
                if let Err(error) = self.inherit(exchange).await {
                    debug!(%exchange, %error, "failed to get the state of a mail from the members of the previous \
                        cluster configuration");
                }
                drop(place);
            });
            let _ = inheriting.await;
        })
    }
}

pub(super) fn client(member: &Channel) -> EpochsClient<Channel> {
    EpochsClient::new(member.clone()).max_decoding_message_size(limits::CONSENSUS)
}

pub(super) async fn answered<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    let answer = timeout(ANSWER, call)
        .await
        .map_err(|_| Status::deadline_exceeded("the other server did not answer in time"))?;
    answer.map(Response::into_inner)
}

/// Whether the error indicates that the member is running and will answer later.
pub(super) fn is_transient(status: &Status) -> bool {
    matches!(status.code(), Code::Aborted | Code::DeadlineExceeded | Code::ResourceExhausted)
}
