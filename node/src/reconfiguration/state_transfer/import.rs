//! A new member asks the other members about one exchange, and stores the result.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::tls::Credentials;
use fairpost_api::v1::epochs_client::EpochsClient;
use fairpost_api::v1::{GetClosingRequest, GetClosingResponse};
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{self, Nro};
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::threshold_signing::{Message, Token};
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::QuorumCertificate;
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

use super::Error;
use super::merge_mail_states::{MergedMailState, ReportedMailState, combine, combine_imported};
use crate::host::clock;
use crate::host::keyed_lock::KeyedLock;
use crate::ledger::{InheritedMailStatus, PreviousEpochState};
use crate::members::{self, grpc_clients::connect};
use crate::messages::EVIDENCE;
use crate::signing::persistent_state::{PreviousEpochMailState, ReceiptArrivalRecord};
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

#[derive(Clone, Default)]
pub(super) struct Answers {
    pub(super) all: Vec<GetClosingResponse>,
    /// This member's own closing of the previous epoch.
    pub(super) own: Option<GetClosingResponse>,
    /// Whether `all` are what members of this epoch have imported, and not the closings of a quorum.
    pub(super) are_relayed: bool,
}

pub(super) enum Finding {
    Decided(VerdictRecord),
    Undecided {
        inherited: PreviousEpochMailState,
        evidence: Vec<ClientCommand>,
        receipt: Option<ReceiptArrivalRecord>,
    },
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
        if self.history.has(&exchange)? || self.known(&exchange)?.is_some() {
            return Ok(());
        }
        let from_old = async { self.conclude(exchange, self.ask(exchange).await?).await };
        let finding = select_ok([from_old.boxed(), self.ask_peers(exchange).boxed()]).await?.0;
        let Finding::Undecided { inherited, evidence, receipt } = finding else { return Ok(()) };
        let PreviousEpochMailState { since, is_blocked, voted, certificate } = &inherited;
        if !is_blocked && voted.is_none() && certificate.is_none() && receipt.is_none() {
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
            let finding = own.judge(exchange, &answers)?;
            if let Finding::Decided(record) = &finding
                && let Some(view) = own.trust.view_of(record.epoch)
            {
                own.history.put(view, record.clone())?;
            }
            Ok::<_, Error>(finding)
        });
        judged.await?
    }

    /// The first `q` answers, and this member's own if there will be one: only that tells how it has voted.
    async fn ask(&self, exchange: ExchangeId) -> Result<Answers, Error> {
        let request =
            GetClosingRequest { epoch: self.before.epoch(), exchange: exchange.as_bytes().to_vec() };
        let asked = self.members.iter().map(client).enumerate().map(|(place, mut member)| {
            let request = request.clone();
            async move { (place, answered(member.get_closing(request)).await) }
        });
        let (mut asked, needed) = (asked.collect::<FuturesUnordered<_>>(), self.before.quorum().q());
        let (mut answers, mut is_own_due) = (Answers::default(), self.own.is_some());
        while (answers.all.len() < needed || is_own_due)
            && let Some((place, answer)) = asked.next().await
        {
            let is_own = self.own == Some(place);
            is_own_due &= !is_own;
            match answer {
                Ok(answer) => {
                    answers.own = answers.own.or(is_own.then(|| answer.clone()));
                    answers.all.push(answer);
                }
                Err(status) if is_own && is_transient(&status) => return Err(status.into()),
                Err(status) => {
                    debug!(%exchange, place, %status, "a member of the previous cluster configuration did not report \
                        the state of a mail")
                }
            }
        }
        let found = answers.all.len();
        if found < needed { Err(Error::TooFew { found, needed }) } else { Ok(answers) }
    }

    /// What fails to verify counts as not said: its sender could have kept it back as well.
    fn judge(
        &self,
        exchange: ExchangeId,
        Answers { all, own, are_relayed }: &Answers,
    ) -> Result<Finding, Error> {
        let certificates: Vec<_> = all.iter().map(|answer| self.certificate(exchange, answer)).collect();
        let evidence = all.iter().flat_map(|answer| answer.evidence.iter().take(EVIDENCE));
        let evidence: Vec<ClientCommand> = evidence
            .filter_map(|bytes| {
                if let Ok(Command::Party(demand)) = Command::parse(bytes) { Some(demand) } else { None }
            })
            .collect();
        let named = |leaf: &Leaf| {
            let digests = |demand: &ClientCommand| {
                (Digest::of(&demand.nro), demand.evidence.as_deref().map(Digest::of))
            };
            let found = evidence.iter().find(|demand| digests(demand) == (leaf.nro, leaf.evidence));
            found.map(|demand| ClientCommand { verdict: leaf.verdict, ..demand.clone() })
        };
        let records = self.records_with_token(exchange, all);
        if let Some(shown) = records.first() {
            // A Byzantine member may show the token without what makes it a proof.
            let mut proving =
                certificates.iter().flatten().filter(|it| it.leaf().verdict == shown.leaf.verdict);
            let assembled = proving.find_map(|certificate| {
                let (leaf, demand) = (*certificate.leaf(), named(certificate.leaf())?);
                let (epoch, certificate) = (certificate.epoch()?, Some(certificate.to_bytes()));
                let (nro, evidence, token) = (Some(demand.nro), demand.evidence, shown.token);
                Some(VerdictRecord { epoch, leaf, nro, evidence, dropped: None, certificate, token })
            });
            let mut records: Vec<_> = records.into_iter().chain(assembled).collect();
            records.sort_by_key(|record| (record.certificate.is_none(), record.nro.is_none()));
            let verifies = |record: &VerdictRecord| {
                self.earlier_view(record.epoch)
                    .is_some_and(|view| record.verify_except_token(view, clock::now()).is_ok())
            };
            let best = records.into_iter().find(verifies);
            return best.map(Finding::Decided).ok_or(Error::Invalid(
                "the previous members sent a mail's threshold signature without a \
                    valid record of its outcome",
            ));
        }
        let summaries = all.iter().zip(&certificates).map(|(answer, certificate)| ReportedMailState {
            certified: certificate.as_ref().and_then(|it| Some((it.epoch()?, it.leaf().round))),
            receipt: answer.receipt_millis.and_then(Timestamp::from_millis),
            is_blocked: answer.is_blocked,
            since: Timestamp::from_millis(answer.since_millis).unwrap_or(Timestamp::MAX),
        });
        let summaries: Vec<ReportedMailState> = summaries.collect();
        let (faults, combined) = if *are_relayed {
            (self.trust.view().quorum().f(), self.combine_relayed(exchange, summaries, &evidence)?)
        } else {
            (self.before.quorum().f(), combine(&summaries, self.before.quorum().f()))
        };
        let certificate = combined.highest.and_then(|place| certificates.get(place)?.clone());
        let own_receipt = own.as_ref().and_then(|own| Timestamp::from_millis(own.receipt_millis?));
        let seen = combined.receipt.into_iter().chain(own_receipt).min();
        let receipt = seen.and_then(|seen| Some((seen, self.timely_receipt(exchange, seen, &evidence)?)));
        let certified = certificate.as_ref().and_then(|certificate| named(certificate.leaf()));
        // A member that has forgotten its votes has probably voted where the others have.
        let mut rounds: Vec<u32> = all.iter().map(|answer| answer.voted_round).collect();
        rounds.sort_unstable();
        let presumed = self.own.and(rounds.into_iter().nth_back(faults));
        let voted = own.as_ref().map(|own| own.voted_round).or(presumed).and_then(VotingRound::new);
        let inherited = PreviousEpochMailState {
            since: combined.since,
            is_blocked: combined.is_blocked,
            voted,
            certificate,
        };
        let submitted = certified.into_iter().chain(receipt.map(|(_, demand)| demand.clone()));
        Ok(Finding::Undecided {
            evidence: submitted.filter(|_| !inherited.is_blocked).collect(),
            inherited,
            receipt: receipt.map(|(seen, demand)| ReceiptArrivalRecord {
                seen,
                signed: demand.evidence.clone().map(|nrr| (demand.nro.clone(), nrr)),
            }),
        })
    }

    fn combine_relayed(
        &self,
        exchange: ExchangeId,
        mut states: Vec<ReportedMailState>,
        evidence: &[ClientCommand],
    ) -> Result<MergedMailState, Error> {
        let timely = |seen| self.timely_receipt(exchange, seen, evidence).map(|_| seen);
        // Members may disagree on whether there was a receipt. That is moot if this one is shown it in time.
        let now = states.iter().any(|state| state.receipt.is_some()).then(clock::now).and_then(timely);
        for state in &mut states {
            state.receipt = state.receipt.and_then(timely).or(now);
        }
        combine_imported(&states, self.trust.view().quorum().f())
            .ok_or(Error::Invalid("the other members disagree on the state of a mail"))
    }

    fn earlier_view(&self, epoch: u32) -> Option<&View> {
        self.trust.view_of(epoch).filter(|_| epoch < self.epoch())
    }

    fn certificate(&self, exchange: ExchangeId, answer: &GetClosingResponse) -> Option<QuorumCertificate> {
        let certificate = QuorumCertificate::parse(&answer.certificate).ok()?;
        let view = self.earlier_view(certificate.epoch()?)?;
        (certificate.leaf().exchange == exchange && certificate.check(view).is_ok()).then_some(certificate)
    }

    /// The records whose tokens verify, whatever else is in them.
    fn records_with_token(&self, exchange: ExchangeId, answers: &[GetClosingResponse]) -> Vec<VerdictRecord> {
        let mut records: Vec<_> =
            answers.iter().filter_map(|it| VerdictRecord::parse(&it.record).ok()).collect();
        records.dedup();
        records.retain(|VerdictRecord { leaf, token, .. }| {
            let message = Message::Verdict { cluster: self.trust.cluster(), verdict: leaf.verdict, exchange };
            leaf.exchange == exchange
                && Token::parse(token)
                    .is_ok_and(|token| self.trust.public_key().verify(&message, &token).is_ok())
        });
        records
    }

    /// A receipt for this exchange that was valid and in time when it was `seen`.
    fn timely_receipt<'a>(
        &self,
        exchange: ExchangeId,
        seen: Timestamp,
        all: &'a [ClientCommand],
    ) -> Option<&'a ClientCommand> {
        all.iter().filter(|demand| demand.verdict == Verdict::Released).find(
            |ClientCommand { verdict, nro, evidence }| {
                let is_timely = |nro: Signed<Nro>| {
                    nro.payload().terms.exchange() == exchange && seen < nro.payload().terms.expires
                };
                Signed::parse(nro).is_ok_and(is_timely)
                    && evidence::check(self.trust.view(), *verdict, nro, evidence.as_deref(), seen).is_ok()
            },
        )
    }
}

impl PreviousEpochState for StateImporter {
    fn ownership(&self, exchange: &ExchangeId, created: Timestamp) -> InheritedMailStatus {
        // The history is read last: a token gets there before the completion.
        match (self.known(exchange), self.history.has(exchange)) {
            (_, Ok(true)) => InheritedMailStatus::Earlier,
            (Ok(Some(known)), Ok(false)) if known.is_blocked || created <= known.since => {
                InheritedMailStatus::Earlier
            }
            (Ok(Some(_)), Ok(false)) => InheritedMailStatus::Inherited,
            _ => InheritedMailStatus::Unknown,
        }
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
