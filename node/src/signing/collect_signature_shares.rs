//! Collects signature shares for a certified exchange, and combines them into its token.
//!
//! # Specification
//!
//! Members are asked before the local quorum certificate is complete; each answers once it has its own. A share is used
//! once the verdict is certified here, and only if it is for that verdict. A member that had no certificate is asked
//! once more.
//!
//! The members asked first rotate with the entry. This spreads the load, and batches all requests of one entry into one
//! call per member. The next member is asked when one fails, or takes as long as the certificate took, which adapts to
//! slow hosts. A member that was overtaken this way is asked last for a while. Requests for one exchange share one
//! collection.
//!
//! `q` shares are combined without verifying each ([`combine_signature_shares`]). If the token is invalid, the bad
//! shares are discarded, their senders blamed, and others asked.
//!
//! If too few members give a share, the certificate is sent once to those that have none, have one for a different
//! verdict, or do not answer ([`fairpost_witness::messages::quorum_certificate`]). Their own logs may never
//! contain it.
//!
//! Every new token is replicated to the other members ([`signature_replication`]).
//!
//! A member that already has the token returns it instead of a share, whatever it has promised. Members that promised a
//! later round give no share for this one, and if too few have promised, there is no later round either. That token is
//! verified like any other.
//!
//! A blamed member ([`super::misbehavior`]) is asked last, and its shares are verified individually before they are
//! combined, so that a bad one costs one verification and spoils no batch.
//!
//! # Guarantees
//!
//! [`SignatureShareCollector::token`] returns a valid token for the certified verdict, whatever the members send
//! (`an_invalid_share_is_detected_and_replaced`). A member that sent a bad share is not asked again while others answer
//! (`a_sender_of_invalid_shares_is_asked_last_until_cleared`).

mod outside_ledger;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use fairpost_api::tls::ConcurrencyLimit;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::threshold_signing::{Message, Token};
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::RoundChangeStatement;
use fairpost_witness::ledger::{DecidedMailRecord, MailOutcomeLookup as _, RecordedMailOutcome};
use fairpost_witness::signing::safety_rules::RefusalToSign;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::{Instrument as _, debug};

use super::{
    Error as WitnessError, SigningHandle as Witness, combine_signature_shares, misbehavior,
    signature_replication,
};
use crate::host::fair_semaphore::spawn_blocking_with;
use crate::host::keyed_lock::KeyedLock;
use crate::host::trace_spans::step;
use crate::members::PeerRpcClient;
use crate::messages::{PartialOrFullSignature, SignatureShareReply, SignatureShareRequestError};
use crate::store::{self, Ledger, VerifiedThresholdSignature};

/// Lower and upper bound on the time that a member gets before the next one is asked as well.
pub(super) const MIN_HEDGE_DELAY: Duration = Duration::from_millis(100);
const MAX_HEDGE_DELAY: Duration = Duration::from_secs(1);
/// How long a member is asked last after its share arrived too late to be used.
const SLOW_MEMBER_PENALTY: Duration = Duration::from_secs(2);
/// Number of timeouts, once all members have been asked, before the certificate is sent to the silent ones. Under load
/// some are merely slow.
const TIMEOUTS_BEFORE_BUNDLE: usize = 5;
/// How long this node tries to assemble the token before it signs a statement that the exchange has none.
const TOKEN_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("collected only {found} valid signature shares, but {needed} are required")]
    TooFew { needed: usize, found: usize },
    #[error(transparent)]
    Witness(#[from] WitnessError),
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error("the server is shutting down")]
    Stopped,
}

/// A member's index, and its reply.
type MemberReply = (u16, SignatureShareReply);

/// The state of the requests for the shares of one token.
#[derive(Default)]
struct ShareRequests {
    /// In the order in which they will be asked.
    members_to_ask: VecDeque<u16>,
    in_flight: FuturesUnordered<BoxFuture<'static, MemberReply>>,
    /// The replies that arrived before the verdict was certified here.
    early_replies: Vec<MemberReply>,
    /// Members that were asked, and have no share, have not responded, or sent one for a different verdict.
    may_lack_certificate: BTreeSet<u16>,
    /// Members that had given no share when a timeout caused a further member to be asked.
    late_members: BTreeSet<u16>,
    timeouts_after_asking_all: usize,
}

impl ShareRequests {
    /// The members that were late, and did not contribute to these shares.
    fn overtaken_members(
        &self,
        shares: &combine_signature_shares::SignatureSharesByMember,
    ) -> impl Iterator<Item = u16> {
        self.late_members.iter().copied().filter(|member| !shares.contains_key(member))
    }

    /// Updates `may_lack_certificate`. A member that answers for a different verdict may have only an earlier round in
    /// its log, so it lacks the certificate too.
    fn record_reply(&mut self, member: u16, reply: &SignatureShareReply, verdict: Verdict) {
        let lacks_certificate = match reply {
            Ok((signed_verdict, _)) => *signed_verdict != verdict,
            Err(problem) => matches!(problem, SignatureShareRequestError::Nothing),
        };
        if !lacks_certificate {
            self.may_lack_certificate.remove(&member);
        }
    }
}

fn require_verdict(
    reply: SignatureShareReply,
    verdict: Verdict,
) -> Result<PartialOrFullSignature, SignatureShareRequestError> {
    let (signed_verdict, share_or_token) = reply?;
    let wrong_verdict = || {
        SignatureShareRequestError::None(format!(
            "the signature share is for the mail outcome {signed_verdict}, not for {verdict}"
        ))
    };
    if signed_verdict == verdict { Ok(share_or_token) } else { Err(wrong_verdict()) }
}

#[derive(Clone)]
pub(crate) struct SignatureShareCollector {
    view: Arc<View>,
    index: u16,
    ledger: Ledger,
    witness: Witness,
    combiner: combine_signature_shares::CombinerHandle,
    replication: signature_replication::ReplicationHandle,
    peers: Arc<dyn PeerRpcClient>,
    blame: misbehavior::MisbehaviorReporter,
    /// Held while an exchange's shares are collected.
    collection_locks: KeyedLock<ExchangeId>,
    attempts_outside_ledger: Arc<ConcurrencyLimit<ExchangeId>>,
    /// Until when a member is asked last.
    slow_until: Arc<Mutex<BTreeMap<u16, Instant>>>,
    /// Bounds the threads that sign own shares, which would crowd out Raft's.
    signing_permits: Arc<Semaphore>,
}

impl SignatureShareCollector {
    pub(crate) fn new(
        witness: Witness,
        combiner: combine_signature_shares::CombinerHandle,
        replication: signature_replication::ReplicationHandle,
        peers: Arc<dyn PeerRpcClient>,
    ) -> Self {
        let (member, ledger, blame) = (witness.member(), witness.ledger().clone(), witness.blame().clone());
        let (view, index) = (Arc::clone(&member.view), member.index);
        let (collection_locks, slow_until) = Default::default();
        let signing_permits = Arc::new(Semaphore::new(crate::host::cores::count()));
        let attempts_outside_ledger = ConcurrencyLimit::new(1, usize::MAX);
        Self {
            view,
            index,
            ledger,
            witness,
            combiner,
            replication,
            peers,
            blame,
            collection_locks,
            attempts_outside_ledger,
            slow_until,
            signing_permits,
        }
    }

    /// Whether the exchange's token is here, though perhaps not verified yet.
    pub(crate) fn has_token(&self, id: &ExchangeId) -> Result<bool, store::Error> {
        self.ledger.standing(id)?.map_or(Ok(false), |outcome| self.replication.has(id, outcome.verdict))
    }

    /// Waits until the exchange is certified here, and returns it with its token. Has no timeout: the caller sets the
    /// deadline.
    pub(crate) async fn token(
        &self,
        id: &ExchangeId,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Error> {
        self.token_since(id, Instant::now()).await
    }

    /// Like `token`, for a request whose processing began at `started_at`.
    pub(crate) async fn token_since(
        &self,
        id: &ExchangeId,
        started_at: Instant,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Error> {
        let _guard = self.collection_locks.lock(*id).await;
        // A token makes the verdict final, so there is no need to wait for any later round's certificate.
        if let Some(outcome) = self.ledger.standing(id)?
            && let Some(token) = self.replication.token(id, outcome.verdict).await?
        {
            return Ok((self.ledger.with_evidence(&outcome)?, token));
        }
        let (outcome, requests) = self.request_until_certified(id).instrument(step!("votes")).await?;
        let token = match self.replication.token(id, outcome.verdict).await? {
            Some(token) => token,
            None => {
                let hedge_delay = started_at.elapsed().clamp(MIN_HEDGE_DELAY, MAX_HEDGE_DELAY);
                let token = self.collect(&outcome, requests, hedge_delay).instrument(step!("shares")).await?;
                self.ledger.put_token(id, outcome.verdict, &token).await?
            }
        };
        Ok((self.ledger.with_evidence(&outcome)?, token))
    }

    /// Returns the evidence and certificate of a bundle or of a truncated entry, and the token. They prove the verdict
    /// when the local log has none, or has a different one without a token.
    pub(crate) async fn received_bundle(
        &self,
        id: &ExchangeId,
    ) -> Result<Option<(DecidedMailRecord, QuorumCertificate, VerifiedThresholdSignature)>, Error> {
        if let Some(outcome) = self.ledger.standing(id)?
            && self.ledger.token(id, outcome.verdict)?.is_some()
        {
            return Ok(None);
        }
        self.proof_outside_ledger(id).await
    }

    /// Waits until the exchange is certified here, and meanwhile requests shares from enough members for a quorum.
    async fn request_until_certified(
        &self,
        id: &ExchangeId,
    ) -> Result<(RecordedMailOutcome, ShareRequests), Error> {
        let mut certification = pin!(self.witness.certified(id));
        let mut requests =
            ShareRequests { members_to_ask: self.request_order(id)?.into(), ..ShareRequests::default() };
        if let Poll::Ready(outcome) = futures::poll!(certification.as_mut()) {
            return Ok((outcome?, requests));
        }
        for _ in usize::from(self.witness.may_sign())..self.view.quorum().q() {
            self.ask_next(&mut requests, id);
        }
        loop {
            tokio::select! {
                biased;
                outcome = &mut certification => return Ok((outcome?, requests)),
                Some(reply) = requests.in_flight.next() => requests.early_replies.push(reply),
            }
        }
    }

    /// This server's statement for a round of an exchange, subject to the safety rules. If the exchange is certified
    /// here, it first tries to assemble the token: the requester may not know that the round has succeeded, and the
    /// statement's promise would obstruct it.
    pub(crate) async fn statement(
        &self,
        id: &ExchangeId,
        round: VotingRound,
    ) -> Result<Signed<RoundChangeStatement>, WitnessError> {
        if self.witness.is_certified(id)?
            && matches!(timeout(TOKEN_ATTEMPT_TIMEOUT, self.token(id)).await, Ok(Ok(_)))
        {
            return Err(RefusalToSign::Decided.into());
        }
        self.witness.statement(id, round).await
    }

    /// Collects shares until they combine into a valid token. Asks a further member after each `hedge_delay` without a
    /// reply.
    async fn collect(
        &self,
        outcome: &RecordedMailOutcome,
        mut requests: ShareRequests,
        hedge_delay: Duration,
    ) -> Result<Token, Error> {
        let RecordedMailOutcome { exchange: id, verdict, .. } = *outcome;
        let needed = self.view.quorum().q();
        let mut shares = combine_signature_shares::SignatureSharesByMember::new();
        let mut collection_guard = Some(self.combiner.expect());
        if let Some(token) = self.accept_early_replies(&id, verdict, &mut shares, &mut requests).await {
            return Ok(token);
        }
        if self.witness.may_sign() {
            requests.in_flight.push(self.sign_own_share(*outcome));
        }
        loop {
            // Keep just enough requests in flight for a quorum. Each timeout below adds one more.
            while shares.len() + requests.in_flight.len() < needed && self.ask_next(&mut requests, &id) {}
            if shares.len() >= needed {
                drop(collection_guard.take());
                if let Some(token) = self.combine(id, verdict, &mut shares).await? {
                    self.mark_slow(requests.overtaken_members(&shares));
                    self.replication.queue_broadcast(&id, verdict, &token);
                    return Ok(token);
                }
                collection_guard = Some(self.combiner.expect());
                continue;
            }
            match timeout(hedge_delay, requests.in_flight.next()).await {
                Ok(Some((member, reply))) => {
                    requests.record_reply(member, &reply, verdict);
                    match require_verdict(reply, verdict) {
                        Ok(share_or_token) => {
                            if let Some(token) = self
                                .accept_share_or_token(&id, verdict, &mut shares, member, share_or_token)
                                .await
                            {
                                return Ok(token);
                            }
                        }
                        Err(problem) => self.report_failed_request(&id, member, problem),
                    }
                }
                Ok(None) => {
                    let found = shares.len();
                    if !self.send_certificate(&mut requests, found, outcome)? {
                        return Err(Error::TooFew { needed, found });
                    }
                }
                Err(_) => self.on_hedge_timeout(&mut requests, shares.len(), outcome)?,
            }
        }
    }

    /// Accepts the replies that arrived before the verdict was certified here. Returns a valid token if one has it.
    async fn accept_early_replies(
        &self,
        id: &ExchangeId,
        verdict: Verdict,
        shares: &mut combine_signature_shares::SignatureSharesByMember,
        requests: &mut ShareRequests,
    ) -> Option<Token> {
        for (member, reply) in std::mem::take(&mut requests.early_replies) {
            requests.record_reply(member, &reply, verdict);
            match require_verdict(reply, verdict) {
                Ok(share_or_token) => {
                    if let Some(token) =
                        self.accept_share_or_token(id, verdict, shares, member, share_or_token).await
                    {
                        return Some(token);
                    }
                }
                Err(malformed @ SignatureShareRequestError::Malformed { .. }) => {
                    self.report_failed_request(id, member, malformed)
                }
                // Ask the member again: by now it may have the certificate that it lacked.
                Err(SignatureShareRequestError::None(_) | SignatureShareRequestError::Nothing) => {
                    requests.members_to_ask.push_back(member)
                }
            }
        }
        None
    }

    /// Asks a further member. If none is left, eventually sends the quorum certificate to those that may lack it.
    fn on_hedge_timeout(
        &self,
        requests: &mut ShareRequests,
        share_count: usize,
        outcome: &RecordedMailOutcome,
    ) -> Result<(), Error> {
        if requests.timeouts_after_asking_all == 0 && !requests.members_to_ask.is_empty() {
            requests.late_members.clone_from(&requests.may_lack_certificate);
        }
        if !self.ask_next(requests, &outcome.exchange) {
            requests.timeouts_after_asking_all += 1;
            // Try at each further timeout too: a quorum may have been out of reach only because this
            // server's own share was still to come.
            if requests.timeouts_after_asking_all >= TIMEOUTS_BEFORE_BUNDLE {
                self.send_certificate(requests, share_count, outcome)?;
            }
        }
        Ok(())
    }

    fn mark_slow(&self, members: impl Iterator<Item = u16>) {
        let until = Instant::now() + SLOW_MEMBER_PENALTY;
        self.slow_until.lock().extend(members.map(|member| (member, until)));
    }

    /// Requests a share from the next member. Returns `false` if none is left to ask.
    fn ask_next(&self, requests: &mut ShareRequests, id: &ExchangeId) -> bool {
        let Some(member) = requests.members_to_ask.pop_front() else { return false };
        requests.may_lack_certificate.insert(member);
        let reply = self.peers.share(member, *id);
        requests.in_flight.push(Box::pin(async move { (member, reply.await) }));
        true
    }

    /// Sends the quorum certificate to the members that may lack it, if it is available here and their shares would
    /// complete a quorum with those collected so far. Returns whether it was sent.
    fn send_certificate(
        &self,
        requests: &mut ShareRequests,
        share_count: usize,
        outcome: &RecordedMailOutcome,
    ) -> Result<bool, Error> {
        if requests.may_lack_certificate.is_empty()
            || share_count + requests.may_lack_certificate.len() < self.view.quorum().q()
        {
            return Ok(false);
        }
        let Some(bundle) = self.witness.certificate_bundle(outcome)? else { return Ok(false) };
        for member in std::mem::take(&mut requests.may_lack_certificate) {
            let reply = self.peers.hand_over(member, bundle.clone());
            requests.in_flight.push(Box::pin(async move { (member, reply.await) }));
        }
        Ok(true)
    }

    /// Adds a share to the set to be combined; a blamed member's share only if it verifies. If the member sent a valid
    /// token instead, returns that.
    async fn accept_share_or_token(
        &self,
        exchange: &ExchangeId,
        verdict: Verdict,
        shares: &mut combine_signature_shares::SignatureSharesByMember,
        member: u16,
        share_or_token: PartialOrFullSignature,
    ) -> Option<Token> {
        let message = Message::Verdict { cluster: self.view.cluster(), verdict, exchange: *exchange };
        let share = match share_or_token {
            PartialOrFullSignature::Share(share) => share,
            PartialOrFullSignature::Token(token) => {
                let view = Arc::clone(&self.view);
                let verification =
                    tokio::task::spawn_blocking(move || view.public_key().verify(&message, &token));
                if matches!(verification.await, Ok(Ok(()))) {
                    return Some(token);
                }
                self.blame.share(member, exchange, verdict, &token.to_bytes());
                return None;
            }
        };
        if member != self.index && self.blame.is_blamed(member) {
            let view = Arc::clone(&self.view);
            let verification = tokio::task::spawn_blocking(move || {
                let key = view.share_keys().get(usize::from(member));
                key.is_some_and(|key| key.verify(&message, &share).is_ok())
            });
            if !verification.await.unwrap_or(false) {
                self.blame.share(member, exchange, verdict, &share.to_bytes());
                return None;
            }
        }
        shares.insert(member, share);
        None
    }

    fn report_failed_request(&self, exchange: &ExchangeId, member: u16, problem: SignatureShareRequestError) {
        debug!(%exchange, member = self.member_name(member), %problem, "a member gave no valid share of the \
            threshold signature");
        if let SignatureShareRequestError::Malformed { bytes, problem } = problem {
            self.blame.malformed_share(member, exchange, &problem, &bytes);
        }
    }

    /// The other members in the order to ask them, rotated by entry and by contact. Slow and blamed ones come last.
    fn request_order(&self, id: &ExchangeId) -> Result<Vec<u16>, Error> {
        // An exchange that is not in this ledger yet is expected in the next entry.
        let next_sequence = || self.ledger.watch().borrow().saturating_add(1);
        let sequence = self.ledger.standing(id)?.map_or_else(next_sequence, |outcome| outcome.sequence);
        let n = self.view.quorum().n() as u16;
        let start = (sequence % u64::from(n)) as u16 + self.index;
        let others = (0..n).map(|step| (start + step) % n).filter(|member| *member != self.index);
        let mut order: Vec<u16> = others.collect();
        let is_slow =
            |member: &u16| self.slow_until.lock().get(member).is_some_and(|until| *until > Instant::now());
        order.sort_by_cached_key(|member| (self.blame.is_blamed(*member), is_slow(member)));
        Ok(order)
    }

    fn sign_own_share(&self, outcome: RecordedMailOutcome) -> BoxFuture<'static, MemberReply> {
        let (witness, index, signing_permits) =
            (self.witness.clone(), self.index, Arc::clone(&self.signing_permits));
        Box::pin(async move {
            let task_result =
                spawn_blocking_with(signing_permits.acquire_owned().await, move || witness.share(&outcome))
                    .await;
            let share = match task_result {
                Ok(result) => result
                    .map(|(verdict, share)| (verdict, PartialOrFullSignature::Share(share)))
                    .map_err(|error| SignatureShareRequestError::None(error.to_string())),
                Err(task_error) => Err(SignatureShareRequestError::None(task_error.to_string())),
            };
            (index, share)
        })
    }

    /// Combines the shares into a token. If some are invalid, removes them and returns `None`.
    async fn combine(
        &self,
        exchange: ExchangeId,
        verdict: Verdict,
        shares: &mut combine_signature_shares::SignatureSharesByMember,
    ) -> Result<Option<Token>, Error> {
        let combined = self.combiner.combine(exchange, verdict, shares.clone());
        let combined = combined.instrument(step!("token", shares = shares.len())).await;
        match combined.ok_or(Error::Stopped)? {
            Ok(token) => Ok(Some(token)),
            Err(faulty_members) => {
                for member in faulty_members {
                    if let Some(share) = shares.remove(&member) {
                        self.blame.share(member, &exchange, verdict, &share.to_bytes());
                    }
                }
                Ok(None)
            }
        }
    }

    fn member_name(&self, member: u16) -> &str {
        self.view.members().get(usize::from(member)).map_or("?", |member| &member.name)
    }
}
