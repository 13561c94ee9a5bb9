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
//! verdict, or do not answer ([`super::quorum_certificate`]). Their own logs may never contain it.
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
//! (`a_wrong_share_is_found_and_done_without`). A member that sent a bad share is not asked again while others answer
//! (`who_sends_wrong_shares_is_asked_last_until_it_is_cleared`).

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
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::{Instrument as _, debug};

use super::safety_rules::RefusalToSign;
use super::{
    Error as WitnessError, SigningHandle as Witness, combine_signature_shares, misbehavior,
    signature_replication,
};
use crate::host::fair_semaphore::off_thread;
use crate::host::keyed_lock::KeyedLock;
use crate::host::trace_spans::step;
use crate::ledger::{DecidedMailRecord, MailOutcomeLookup as _, RecordedMailOutcome};
use crate::members::PeerRpcClient;
use crate::messages::{PartialOrFullSignature, SignatureShareReply, SignatureShareRequestError};
use crate::store::{self, Ledger, VerifiedThresholdSignature};

/// Lower and upper bound on the time that a member gets before the next one is asked as well.
pub(super) const NEXT_MEMBER_AFTER: Duration = Duration::from_millis(100);
const NEXT_MEMBER_AT_LATEST: Duration = Duration::from_secs(1);
/// How long a member is asked last after its share arrived too late to be used.
const SLOW: Duration = Duration::from_secs(2);
/// Number of timeouts, once all members have been asked, before the certificate is sent to the silent ones. Under load
/// some are merely slow.
const SILENCES: usize = 5;
/// How long this node tries to assemble the token before it signs a statement that the exchange has none.
const TRY: Duration = Duration::from_secs(3);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("collected only {found} valid signature shares, but {needed} are required")]
    TooFew { needed: usize, found: usize },
    #[error(transparent)]
    Witness(#[from] WitnessError),
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error("the server is shutting down")]
    Stopped,
}

/// Who said it, and what.
type Answer = (u16, SignatureShareReply);

/// The members in the order in which they are asked for their shares of one token.
#[derive(Default)]
struct PendingShare {
    /// Not asked yet.
    waiting: VecDeque<u16>,
    under_way: FuturesUnordered<BoxFuture<'static, Answer>>,
    /// What they said before the verdict was certified here.
    early: Vec<Answer>,
    /// Members that were asked, and have no share, have not responded, or sent one for a different verdict.
    lacking: BTreeSet<u16>,
    /// Who had given nothing when another was asked in its place.
    late: BTreeSet<u16>,
}

impl PendingShare {
    /// The members that were late, and did not contribute to these shares.
    fn overtaken(
        &self,
        shares: &combine_signature_shares::SignatureSharesByMember,
    ) -> impl Iterator<Item = u16> {
        self.late.iter().copied().filter(|member| !shares.contains_key(member))
    }

    /// Updates `lacking`. A member that answers for a different verdict may have only an earlier round in its log, so
    /// it lacks the certificate too.
    fn hear(&mut self, member: u16, answer: &SignatureShareReply, verdict: Verdict) {
        let lacks = match answer {
            Ok((found, _)) => *found != verdict,
            Err(problem) => matches!(problem, SignatureShareRequestError::Nothing),
        };
        if !lacks {
            self.lacking.remove(&member);
        }
    }
}

fn of_verdict(
    answer: SignatureShareReply,
    verdict: Verdict,
) -> Result<PartialOrFullSignature, SignatureShareRequestError> {
    let (found, gift) = answer?;
    let other = || {
        SignatureShareRequestError::None(format!(
            "the signature share is for the mail outcome {found}, not for {verdict}"
        ))
    };
    if found == verdict { Ok(gift) } else { Err(other()) }
}

#[derive(Clone)]
pub struct SignatureShareCollector {
    view: Arc<View>,
    index: u16,
    ledger: Ledger,
    witness: Witness,
    combiner: combine_signature_shares::CombinerHandle,
    copies: signature_replication::ReplicationHandle,
    others: Arc<dyn PeerRpcClient>,
    blame: misbehavior::MisbehaviorReporter,
    /// Held while an exchange's shares are collected.
    collecting: KeyedLock<ExchangeId>,
    outside_ledger: Arc<ConcurrencyLimit<ExchangeId>>,
    /// Until when a member is asked last.
    slow: Arc<Mutex<BTreeMap<u16, Instant>>>,
    /// Bounds the threads that sign own shares, which would crowd out Raft's.
    signing: Arc<Semaphore>,
}

impl SignatureShareCollector {
    pub fn new(
        witness: Witness,
        combiner: combine_signature_shares::CombinerHandle,
        copies: signature_replication::ReplicationHandle,
        others: Arc<dyn PeerRpcClient>,
    ) -> Self {
        let (member, ledger, blame) = (witness.member(), witness.ledger().clone(), witness.blame().clone());
        let (view, index) = (Arc::clone(&member.view), member.index);
        let (collecting, slow) = Default::default();
        let signing = Arc::new(Semaphore::new(crate::host::cores::count()));
        let outside_ledger = ConcurrencyLimit::new(1, usize::MAX);
        Self {
            view,
            index,
            ledger,
            witness,
            combiner,
            copies,
            others,
            blame,
            collecting,
            outside_ledger,
            slow,
            signing,
        }
    }

    /// Whether the exchange's token is here, though perhaps not verified yet.
    pub fn has_token(&self, id: &ExchangeId) -> Result<bool, store::Error> {
        self.ledger.standing(id)?.map_or(Ok(false), |last| self.copies.has(id, last.verdict))
    }

    /// Waits until the exchange is certified here, and returns it with its token. Has no timeout: the caller sets the
    /// deadline.
    pub async fn token(
        &self,
        id: &ExchangeId,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Error> {
        self.token_since(id, Instant::now()).await
    }

    /// Like `token`, for a request whose processing began at `since`.
    pub async fn token_since(
        &self,
        id: &ExchangeId,
        since: Instant,
    ) -> Result<(DecidedMailRecord, VerifiedThresholdSignature), Error> {
        let _collecting = self.collecting.lock(*id).await;
        // Once it has a token an exchange has its verdict, whatever rounds come after.
        if let Some(last) = self.ledger.standing(id)?
            && let Some(token) = self.copies.token(id, last.verdict).await?
        {
            return Ok((self.ledger.with_evidence(&last)?, token));
        }
        let (certified, asked) = self.certified(id).instrument(step!("votes")).await?;
        let token = match self.copies.token(id, certified.verdict).await? {
            Some(token) => token,
            None => {
                let patience = since.elapsed().clamp(NEXT_MEMBER_AFTER, NEXT_MEMBER_AT_LATEST);
                let token = self.collect(&certified, asked, patience).instrument(step!("shares")).await?;
                self.ledger.put_token(id, certified.verdict, &token).await?
            }
        };
        Ok((self.ledger.with_evidence(&certified)?, token))
    }

    /// Returns the evidence and certificate of a bundle from another member, and the token. They prove the verdict when
    /// the local log has none, or has a different one without a token.
    pub async fn received_bundle(
        &self,
        id: &ExchangeId,
    ) -> Result<Option<(DecidedMailRecord, QuorumCertificate, VerifiedThresholdSignature)>, Error> {
        if let Some(last) = self.ledger.standing(id)?
            && self.ledger.token(id, last.verdict)?.is_some()
        {
            return Ok(None);
        }
        let Some((exchange, certificate)) = self.witness.handed_over(id)? else { return Ok(None) };
        let token = self.copies.token(id, exchange.leaf.verdict).await?;
        Ok(token.map(|token| (exchange, certificate, token)))
    }

    /// How the exchange stands once it is certified here, and the members that were asked meanwhile.
    async fn certified(&self, id: &ExchangeId) -> Result<(RecordedMailOutcome, PendingShare), Error> {
        let mut certified = pin!(self.witness.certified(id));
        let mut asked = PendingShare { waiting: self.order(id)?.into(), ..PendingShare::default() };
        if let Poll::Ready(certified) = futures::poll!(certified.as_mut()) {
            return Ok((certified?, asked));
        }
        for _ in usize::from(self.witness.may_sign())..self.view.quorum().q() {
            self.ask_next(&mut asked, id);
        }
        loop {
            tokio::select! {
                biased;
                certified = &mut certified => return Ok((certified?, asked)),
                Some(answer) = asked.under_way.next() => asked.early.push(answer),
            }
        }
    }

    /// This server's statement for a round of an exchange, subject to the safety rules. If the exchange is certified
    /// here, it first tries to assemble the token: the requester may not know that the round has succeeded, and the
    /// statement's promise would obstruct it.
    pub async fn statement(
        &self,
        id: &ExchangeId,
        round: VotingRound,
    ) -> Result<Signed<RoundChangeStatement>, WitnessError> {
        if self.witness.is_certified(id)? && matches!(timeout(TRY, self.token(id)).await, Ok(Ok(_))) {
            return Err(RefusalToSign::Decided.into());
        }
        self.witness.statement(id, round).await
    }

    async fn collect(
        &self,
        certified: &RecordedMailOutcome,
        mut asked: PendingShare,
        patience: Duration,
    ) -> Result<Token, Error> {
        let RecordedMailOutcome { exchange: id, verdict, .. } = *certified;
        let needed = self.view.quorum().q();
        let mut shares = combine_signature_shares::SignatureSharesByMember::new();
        let mut expected = Some(self.combiner.expect());
        for (member, answer) in std::mem::take(&mut asked.early) {
            asked.hear(member, &answer, verdict);
            match of_verdict(answer, verdict) {
                Ok(gift) => {
                    if let Some(token) = self.take(&id, verdict, &mut shares, member, gift).await {
                        return Ok(token);
                    }
                }
                Err(malformed @ SignatureShareRequestError::Malformed { .. }) => {
                    self.none(&id, member, malformed)
                }
                // By now it may hold the certificate that it lacked.
                Err(SignatureShareRequestError::None(_) | SignatureShareRequestError::Nothing) => {
                    asked.waiting.push_back(member)
                }
            }
        }
        if self.witness.may_sign() {
            asked.under_way.push(self.own(*certified));
        }
        let mut silences = 0;
        loop {
            // As many as are needed are under way; one more after each silence.
            while shares.len() + asked.under_way.len() < needed && self.ask_next(&mut asked, &id) {}
            if shares.len() >= needed {
                drop(expected.take());
                if let Some(token) = self.combine(id, verdict, &mut shares).await? {
                    let until = Instant::now() + SLOW;
                    self.slow.lock().extend(asked.overtaken(&shares).map(|member| (member, until)));
                    self.copies.made(&id, verdict, &token);
                    return Ok(token);
                }
                expected = Some(self.combiner.expect());
                continue;
            }
            match timeout(patience, asked.under_way.next()).await {
                Ok(Some((member, answer))) => {
                    asked.hear(member, &answer, verdict);
                    match of_verdict(answer, verdict) {
                        Ok(gift) => {
                            if let Some(token) = self.take(&id, verdict, &mut shares, member, gift).await {
                                return Ok(token);
                            }
                        }
                        Err(problem) => self.none(&id, member, problem),
                    }
                }
                Ok(None) => {
                    let found = shares.len();
                    if !self.hand_over(&mut asked, found, certified)? {
                        return Err(Error::TooFew { needed, found });
                    }
                }
                Err(_) => {
                    if silences == 0 && !asked.waiting.is_empty() {
                        asked.late.clone_from(&asked.lacking);
                    }
                    if !self.ask_next(&mut asked, &id) {
                        silences += 1;
                        // Too few may have been left only because the own share was still to come.
                        if silences >= SILENCES {
                            self.hand_over(&mut asked, shares.len(), certified)?;
                        }
                    }
                }
            }
        }
    }

    fn ask_next(&self, asked: &mut PendingShare, id: &ExchangeId) -> bool {
        let Some(member) = asked.waiting.pop_front() else { return false };
        asked.lacking.insert(member);
        let answer = self.others.share(member, *id);
        asked.under_way.push(Box::pin(async move { (member, answer.await) }));
        true
    }

    /// Sends the certificate to the members that may lack it, if it is available here and their shares would complete a
    /// quorum with the `found` ones. Returns whether it was sent.
    fn hand_over(
        &self,
        asked: &mut PendingShare,
        found: usize,
        certified: &RecordedMailOutcome,
    ) -> Result<bool, Error> {
        if asked.lacking.is_empty() || found + asked.lacking.len() < self.view.quorum().q() {
            return Ok(false);
        }
        let Some(handed) = self.witness.to_hand_over(certified)? else { return Ok(false) };
        for member in std::mem::take(&mut asked.lacking) {
            let answer = self.others.hand_over(member, handed.clone());
            asked.under_way.push(Box::pin(async move { (member, answer.await) }));
        }
        Ok(true)
    }

    /// Adds a share to the set to be combined; a blamed member's share only if it verifies. If the member sent a valid
    /// token instead, returns that.
    async fn take(
        &self,
        exchange: &ExchangeId,
        verdict: Verdict,
        shares: &mut combine_signature_shares::SignatureSharesByMember,
        member: u16,
        gift: PartialOrFullSignature,
    ) -> Option<Token> {
        let message = Message::Verdict { cluster: self.view.cluster(), verdict, exchange: *exchange };
        let share = match gift {
            PartialOrFullSignature::Share(share) => share,
            PartialOrFullSignature::Token(token) => {
                let view = Arc::clone(&self.view);
                let checked = tokio::task::spawn_blocking(move || view.public_key().verify(&message, &token));
                if matches!(checked.await, Ok(Ok(()))) {
                    return Some(token);
                }
                self.blame.share(member, exchange, verdict, &token.to_bytes());
                return None;
            }
        };
        if member != self.index && self.blame.is_blamed(member) {
            let view = Arc::clone(&self.view);
            let checked = tokio::task::spawn_blocking(move || {
                let key = view.share_keys().get(usize::from(member));
                key.is_some_and(|key| key.verify(&message, &share).is_ok())
            });
            if !checked.await.unwrap_or(false) {
                self.blame.share(member, exchange, verdict, &share.to_bytes());
                return None;
            }
        }
        shares.insert(member, share);
        None
    }

    fn none(&self, exchange: &ExchangeId, member: u16, problem: SignatureShareRequestError) {
        debug!(%exchange, member = self.name(member), %problem, "a member gave no valid share of the \
            threshold signature");
        if let SignatureShareRequestError::Malformed { bytes, problem } = problem {
            self.blame.malformed_share(member, exchange, &problem, &bytes);
        }
    }

    /// The other members in the order to ask them, rotated by entry and by contact. Slow and blamed ones come last.
    fn order(&self, id: &ExchangeId) -> Result<Vec<u16>, Error> {
        // What is not decided here yet will be by the next entry.
        let next = || self.ledger.watch().borrow().saturating_add(1);
        let entry = self.ledger.standing(id)?.map_or_else(next, |last| last.sequence);
        let n = self.view.quorum().n() as u16;
        let start = (entry % u64::from(n)) as u16 + self.index;
        let others = (0..n).map(|step| (start + step) % n).filter(|member| *member != self.index);
        let mut order: Vec<u16> = others.collect();
        let is_slow =
            |member: &u16| self.slow.lock().get(member).is_some_and(|until| *until > Instant::now());
        order.sort_by_cached_key(|member| (self.blame.is_blamed(*member), is_slow(member)));
        Ok(order)
    }

    fn own(&self, certified: RecordedMailOutcome) -> BoxFuture<'static, Answer> {
        let (witness, index, signing) = (self.witness.clone(), self.index, Arc::clone(&self.signing));
        Box::pin(async move {
            let signed = off_thread(signing.acquire_owned().await, move || witness.share(&certified)).await;
            let share = match signed {
                Ok(given) => given
                    .map(|(verdict, share)| (verdict, PartialOrFullSignature::Share(share)))
                    .map_err(|error| SignatureShareRequestError::None(error.to_string())),
                Err(stopped) => Err(SignatureShareRequestError::None(stopped.to_string())),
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
            Err(liars) => {
                for member in liars {
                    if let Some(share) = shares.remove(&member) {
                        self.blame.share(member, &exchange, verdict, &share.to_bytes());
                    }
                }
                Ok(None)
            }
        }
    }

    fn name(&self, member: u16) -> &str {
        self.view.members().get(usize::from(member)).map_or("?", |member| &member.name)
    }
}
