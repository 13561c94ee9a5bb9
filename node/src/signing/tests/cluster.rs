//! Test fixture: four members, and a network that can forge or drop messages.

use std::ops::Range;
use std::time::Instant;

use bytes::Bytes;
use fairpost_api::v1::command_result::Kind;
use fairpost_api::v1::{CommandResult, ForwardResponse};
use fairpost_proto::ids::{Span, Verdict};
use fairpost_proto::log_entry::Command;
use fairpost_proto::threshold_signing::{Message, Token};
use fairpost_proto::voting_round::QuorumCertificateAck;
use fairpost_witness::ledger::LedgerState;
use fairpost_witness::messages::advance::AdvanceReply;
use fairpost_witness::messages::quorum_certificate::QuorumCertificateBundle;
use fairpost_witness::messages::{NewVotingRoundReply, ReceivedVote};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message as _;
use tempfile::TempDir;
use tokio::sync::RwLock;

use super::*;
use crate::consensus::state_machine_trait::{CommittedEntry, ReplicatedStateMachine as _};
use crate::direct_rounds::{self, DirectRounds};
use crate::members::{CallFuture, StubPeerRpcClient};
use crate::messages::{
    PartialOrFullSignature, ReplicatedThresholdSignature, SignatureShareReply, SignatureShareRequestError,
};
use crate::signing::collect_signature_shares::{self, SignatureShareCollector};
use crate::signing::combine_signature_shares;
use crate::signing::signature_replication::{ReplicationHandle, ReplicationTask};
use crate::signing::voting_rounds::{self, CommandProposer};
use crate::state_machine::LedgerStateMachine;

pub(super) const MEMBERS: usize = 4;

/// A fault that is injected into a member or its network links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// It neither receives nor sends messages.
    Isolated,
    /// It first sees every entry later than the skew allows.
    SeesEntriesLate,
    /// It gives a signature share for another verdict.
    WrongShare,
    /// Its signature shares are malformed.
    MalformedShare,
    /// It responds with the token of another verdict.
    WrongToken,
    /// It refuses to give its share at once, as a member without a quorum certificate does.
    NoCertificate,
    /// Its statements have an invalid signature.
    ForgedStatement,
    /// It never answers a request for a statement.
    NoStatement,
    /// Its requests for shares are delayed until its requests for statements have ended.
    DelayedShares,
    /// It lists the proof of mail 1 on every page, and always names a next page.
    EndlessProofList,
}

#[derive(Default)]
pub(super) struct TestNetwork {
    handles: Mutex<Vec<SigningHandle>>,
    replication: Mutex<Vec<ReplicationHandle>>,
    direct_rounds: Mutex<Vec<DirectRounds>>,
    faults: Mutex<Vec<(Fault, u16)>>,
    /// The requests for signature shares, as requester, target and time.
    pub(super) share_requests: Mutex<Vec<(u16, u16, Instant)>>,
    /// The same for statements.
    pub(super) statement_requests: Mutex<Vec<(u16, u16, Instant)>>,
    /// Each member's state machine and ledger.
    pub(super) machines: Mutex<Vec<(LedgerStateMachine, Ledger)>>,
    /// When the members first see each entry, in log order.
    pub(super) first_seen_times: Mutex<Vec<Timestamp>>,
    /// The state that the next entry builds on. Its lock serializes commits.
    pub(super) last_state: tokio::sync::Mutex<Option<LedgerState>>,
    /// Read-locked by each pending request for a statement from a member with [`Fault::DelayedShares`].
    statement_calls: Arc<RwLock<()>>,
    pub(super) opened_round_count: Mutex<usize>,
    /// Whether a leader contradicts the members' committed entries.
    pub(super) contradicted: watch::Sender<bool>,
}

impl TestNetwork {
    fn has(&self, fault: Fault, member: u16) -> bool {
        self.faults.lock().contains(&(fault, member))
    }

    /// Commits an entry with `command` on every member. They first see it `delay` after its timestamp.
    pub(super) async fn commit(
        &self,
        world: &TestSigners,
        command: impl Clone + Into<Command>,
        delay: Span,
    ) -> CommandResult {
        let mut last_state = self.last_state.lock().await;
        let machines = self.machines.lock().clone();
        let state = last_state.take().unwrap_or_else(LedgerState::empty);
        let time = after(10).max(state.time);
        let entry = Bytes::from(world.entry(0, &state, time, &[command]));
        let index = self.record_first_seen(time.plus(delay));
        let mut outcome = Bytes::new();
        for (machine, ledger) in machines {
            outcome = apply_entry(&machine, index, entry.clone()).await;
            *last_state = Some(ledger.state());
        }
        ForwardResponse::decode(outcome).unwrap().results.remove(0)
    }

    /// Records `time` as the moment at which the members first see the next entry. Returns that entry's log index.
    pub(super) fn record_first_seen(&self, time: Timestamp) -> u64 {
        let mut first_seen_times = self.first_seen_times.lock();
        first_seen_times.push(time);
        first_seen_times.len() as u64
    }
}

/// Applies a committed entry to one member's state machine.
pub(super) async fn apply_entry(machine: &LedgerStateMachine, index: u64, entry: Bytes) -> Bytes {
    let position = Bytes::copy_from_slice(&index.to_be_bytes());
    let committed = CommittedEntry { index, proposal: Some(entry), position, membership: None };
    machine.apply(vec![committed]).await.unwrap().remove(0)
}

struct TestRaftLog {
    net: Arc<TestNetwork>,
    own_index: u16,
}

impl LocalRaftLog for TestRaftLog {
    fn first_seen(&self, index: u64) -> Option<Timestamp> {
        let seen = self.net.first_seen_times.lock().get(index as usize - 1).copied()?;
        Some(if self.net.has(Fault::SeesEntriesLate, self.own_index) {
            seen.plus(Span::from_seconds(11))
        } else {
            seen
        })
    }

    fn proposal(&self, _: u64) -> Option<Bytes> {
        None
    }

    fn mark_rolled_back(&self) {
        panic!("no member is rolled back in these tests");
    }
}

struct TestPeerClient {
    net: Arc<TestNetwork>,
    world: Arc<TestSigners>,
    own_index: u16,
}

impl TestPeerClient {
    fn reaches(&self, member: u16) -> bool {
        !self.net.has(Fault::Isolated, member) && !self.net.has(Fault::Isolated, self.own_index)
    }

    fn handle(&self, member: u16) -> Option<SigningHandle> {
        self.net.handles.lock().get(usize::from(member)).cloned().filter(|_| self.reaches(member))
    }

    fn replication(&self, member: u16) -> Option<ReplicationHandle> {
        self.net.replication.lock().get(usize::from(member)).cloned().filter(|_| self.reaches(member))
    }

    fn direct_rounds(&self, member: u16) -> Result<DirectRounds, String> {
        let direct_rounds = self.net.direct_rounds.lock().get(usize::from(member)).cloned();
        direct_rounds.filter(|_| self.reaches(member)).ok_or_else(|| "unreachable".into())
    }

    fn others(&self) -> impl Iterator<Item = SigningHandle> {
        (0..MEMBERS as u16)
            .filter(|member| *member != self.own_index)
            .filter_map(|member| self.handle(member))
    }

    /// The forged response that `member` gives instead of its share, if it has such a fault.
    fn forged_share(
        &self,
        member: u16,
        exchange: ExchangeId,
    ) -> Option<Result<PartialOrFullSignature, SignatureShareRequestError>> {
        if self.net.has(Fault::MalformedShare, member) {
            return Some(Err(SignatureShareRequestError::Malformed {
                bytes: vec![7; 96],
                problem: "not a point".into(),
            }));
        }
        if self.net.has(Fault::WrongToken, member) {
            return Some(Ok(PartialOrFullSignature::Token(self.world.token(&exchange, Verdict::Withdrawn))));
        }
        let cluster = self.world.view.cluster();
        let other = Message::Verdict { cluster, verdict: Verdict::Withdrawn, exchange };
        let share = self.world.shares[usize::from(member)].sign(&other);
        self.net.has(Fault::WrongShare, member).then_some(Ok(PartialOrFullSignature::Share(share)))
    }
}

impl PeerRpcClient for TestPeerClient {
    fn cast(&self, votes: Vec<ReceivedVote>) {
        self.others().for_each(|handle| handle.receive(self.own_index, votes.clone()));
    }

    fn acknowledge(&self, acknowledgements: Vec<Signed<QuorumCertificateAck>>) {
        self.others()
            .for_each(|handle| handle.receive_acknowledgements(self.own_index, acknowledgements.clone()));
    }

    fn ask(&self, members: Vec<u16>, sequence: u64) {
        let own_index = self.handle(self.own_index);
        for member in members {
            if let (Some(own_index), Some(other)) = (&own_index, self.handle(member)) {
                own_index.receive(member, other.votes(sequence).unwrap());
                own_index.receive_acknowledgements(member, other.acknowledgements(sequence).unwrap());
            }
        }
    }

    fn newest(&self, member: u16) -> CallFuture<Option<Vec<u8>>> {
        let (handle, own_index) = (self.handle(member), self.own_index);
        Box::pin(async move { Ok(handle.ok_or("unreachable")?.newest(own_index)) })
    }

    fn parted(&self, member: u16, sequence: u64, position: Vec<u8>) -> BoxFuture<'static, bool> {
        let (_, ledger) = self.net.machines.lock()[usize::from(member)].clone();
        let reached = self.reaches(member);
        let position = u64::from_be_bytes(position.try_into().unwrap());
        Box::pin(async move {
            let block = ledger.block(sequence).unwrap();
            reached && block.is_some_and(|block| block.index <= position)
        })
    }

    fn statement(
        &self,
        member: u16,
        exchange: ExchangeId,
        round: VotingRound,
    ) -> CallFuture<NewVotingRoundReply> {
        self.net.statement_requests.lock().push((self.own_index, member, Instant::now()));
        let (handle, net, world) = (self.handle(member), Arc::clone(&self.net), Arc::clone(&self.world));
        let delays_shares = net.has(Fault::DelayedShares, self.own_index);
        let (call, own_index) = (
            delays_shares.then(|| Arc::clone(&net.statement_calls).try_read_owned()),
            usize::from(self.own_index),
        );
        Box::pin(async move {
            let _call = call;
            if net.has(Fault::NoStatement, member) {
                std::future::pending::<()>().await;
            }
            let handle = handle.ok_or("unreachable")?;
            let mut statement =
                handle.statement(&exchange, round).await.map_err(|error| error.to_string())?;
            if net.has(Fault::ForgedStatement, member) {
                let (payload, signer) = (statement.payload().clone(), *statement.signer());
                statement = Signed::sign(payload, signer, &world.identities[own_index]);
            }
            Ok(NewVotingRoundReply { statement, evidence: handle.evidence(&exchange).unwrap() })
        })
    }

    fn share(&self, member: u16, exchange: ExchangeId) -> BoxFuture<'static, SignatureShareReply> {
        self.net.share_requests.lock().push((self.own_index, member, Instant::now()));
        let (handle, forged_share) = (self.handle(member), self.forged_share(member, exchange));
        let lacks_certificate = self.net.has(Fault::NoCertificate, member);
        let delays_shares = self.net.has(Fault::DelayedShares, self.own_index);
        let statement_calls = Arc::clone(&self.net.statement_calls);
        Box::pin(async move {
            if delays_shares {
                drop(statement_calls.write().await);
            }
            let handle = handle.ok_or_else(|| request_error(&"unreachable"))?;
            if let Some((verdict, token)) = handle.token(&exchange).map_err(|error| request_error(&error))? {
                return Ok((
                    verdict,
                    PartialOrFullSignature::Token(Token::parse(&token.to_bytes()).unwrap()),
                ));
            }
            if lacks_certificate {
                return Err(SignatureShareRequestError::Nothing);
            }
            let decided = handle.certified(&exchange).await.map_err(|error| request_error(&error))?;
            let (verdict, share) = handle.share(&decided).map_err(|error| request_error(&error))?;
            Ok((verdict, forged_share.unwrap_or(Ok(PartialOrFullSignature::Share(share)))?))
        })
    }

    fn hand_over(
        &self,
        member: u16,
        bundle: QuorumCertificateBundle,
    ) -> BoxFuture<'static, SignatureShareReply> {
        let exchange = bundle.leaf().exchange;
        let (handle, forged_share) = (self.handle(member), self.forged_share(member, exchange));
        Box::pin(async move {
            let handle = handle.ok_or_else(|| request_error(&"unreachable"))?;
            handle.store_bundle(bundle).await.map_err(|error| request_error(&error))?;
            let (verdict, share) = handle.share_for(&exchange).map_err(|error| request_error(&error))?;
            Ok((verdict, forged_share.unwrap_or(Ok(PartialOrFullSignature::Share(share)))?))
        })
    }

    fn send_tokens(&self, member: u16, copies: Vec<ReplicatedThresholdSignature>) -> CallFuture<()> {
        let (handle, own_index) = (self.replication(member), self.own_index);
        Box::pin(async move {
            handle.ok_or("unreachable")?.ingest(own_index, copies).map_err(|error| error.to_string())
        })
    }

    fn tokens(
        &self,
        member: u16,
        exchanges: Vec<ExchangeId>,
    ) -> CallFuture<Vec<ReplicatedThresholdSignature>> {
        let handle = self.replication(member);
        Box::pin(
            async move { handle.ok_or("unreachable")?.held(&exchanges).map_err(|error| error.to_string()) },
        )
    }

    fn advance(&self, member: u16, request: Vec<u8>) -> CallFuture<AdvanceReply> {
        let (handle, own_index) = (self.direct_rounds(member), self.own_index);
        Box::pin(async move { handle?.answer(own_index, request).await.map_err(|error| error.to_string()) })
    }

    fn unlogged_proofs(&self, member: u16, from: ExchangeId) -> CallFuture<store::IdPage> {
        if self.net.has(Fault::EndlessProofList, member) {
            let mut next = *from.as_bytes();
            let page_number = u128::from_be_bytes(next[16..].try_into().unwrap());
            next[16..].copy_from_slice(&(page_number + 1).to_be_bytes());
            let ids = vec![self.world.exchange(1); store::IdPage::SIZE];
            return Box::pin(async move { Ok(store::IdPage { ids, next: Some(ExchangeId::new(next)) }) });
        }
        let (handle, own_index) = (self.direct_rounds(member), self.own_index);
        Box::pin(async move { handle?.list_proofs(own_index, from).await.map_err(|error| error.to_string()) })
    }
}

fn request_error(error: &dyn std::fmt::Display) -> SignatureShareRequestError {
    SignatureShareRequestError::None(error.to_string())
}

impl CommandProposer for TestPeerClient {
    fn leads(&self) -> bool {
        self.own_index == 0
    }

    fn order(&self, command: Command) -> BoxFuture<'static, Result<(), String>> {
        let (net, world, reaches) =
            (Arc::clone(&self.net), Arc::clone(&self.world), self.reaches(self.own_index));
        let commit = async move {
            if !reaches {
                return Err("unreachable".into());
            }
            let result = net.commit(&world, command, Span::from_millis(0)).await;
            if result.kind() == Kind::Decided {
                *net.opened_round_count.lock() += 1;
                return Ok(());
            }
            Err(result.reason)
        };
        // Spawned, so that a caller's cancellation cannot leave the entry on only some members.
        Box::pin(async move {
            let ordered = tokio::spawn(commit).await;
            ordered.unwrap_or_else(|stopped| Err(stopped.to_string()))
        })
    }
}

pub(super) struct Member {
    pub(super) ledger: Ledger,
    pub(super) collector: SignatureShareCollector,
    pub(super) witness: SigningHandle,
    round_trigger: voting_rounds::NewRoundTrigger,
    round_task: Mutex<Option<voting_rounds::VotingRoundTask>>,
    pub(super) replication: ReplicationHandle,
    pub(super) replication_task: Mutex<Option<ReplicationTask>>,
    pub(super) direct_rounds: DirectRounds,
    pub(super) store: Store,
    pub(super) truncation_target: watch::Receiver<Option<u64>>,
    _folder: TempDir,
}

pub(super) struct Cluster {
    pub(super) world: Arc<TestSigners>,
    pub(super) net: Arc<TestNetwork>,
    pub(super) members: Vec<Member>,
    pub(super) stop: watch::Sender<bool>,
}

/// The members and the network refer to each other, which would keep their databases' files open.
impl Drop for Cluster {
    fn drop(&mut self) {
        self.net.handles.lock().clear();
        self.net.replication.lock().clear();
        self.net.direct_rounds.lock().clear();
        self.net.machines.lock().clear();
    }
}

impl Cluster {
    pub(super) async fn start() -> Self {
        Self::start_with(TestSigners::new(), |_| {}).await
    }

    /// Starts the members of `world`, with signing options modified by `configure`.
    pub(super) async fn start_with(world: TestSigners, configure: impl Fn(&mut Options)) -> Self {
        let (world, net) = (Arc::new(world), Arc::new(TestNetwork::default()));
        let (stop, stopped) = watch::channel(false);
        let mut members = Vec::new();
        for index in 0..MEMBERS {
            members.push(start_member(&world, &net, index, &configure, stopped.clone()).await);
        }
        net.handles.lock().extend(members.iter().map(|member| member.witness.clone()));
        until("the end of every member's rollback check", || {
            members.iter().all(|member| member.witness.may_sign())
        })
        .await;
        Self { world, net, members, stop }
    }

    /// Injects `fault` into `members`, and removes it from all others.
    pub(super) fn set_fault(&self, fault: Fault, members: &[u16]) {
        let mut faults = self.net.faults.lock();
        faults.retain(|(other, _)| *other != fault);
        faults.extend(members.iter().map(|member| (fault, *member)));
    }

    /// Lets members open later rounds for exchanges that get no quorum certificate, or no shares, for a while. Until
    /// this is called, every exchange stays in its first round, however slow the machine is.
    pub(super) fn enable_later_rounds(&self) {
        for member in &self.members {
            let round_task = member.round_task.lock().take().unwrap();
            tokio::spawn(round_task.run(self.stop.subscribe()));
        }
    }

    /// Commits the command for `verdict` on exchange `number` on every member.
    pub(super) async fn commit(&self, number: u8, verdict: Verdict) -> ExchangeId {
        self.commit_seen_late(number, verdict, Span::from_millis(0)).await
    }

    /// Like [`Self::commit`], but the members first see the entry `delay` after its timestamp.
    pub(super) async fn commit_seen_late(&self, number: u8, verdict: Verdict, delay: Span) -> ExchangeId {
        self.net.commit(&self.world, self.world.command(number, verdict), delay).await;
        self.world.exchange(number)
    }

    /// Waits until `member` has voted on every committed entry.
    pub(super) async fn wait_for_votes(&self, member: usize) {
        let last = self.members[0].ledger.state().sequence;
        until("the member's vote on the last entry", || {
            self.members[member].witness.voted().unwrap() >= last
        })
        .await;
    }

    /// Waits until `members` have a checkpoint at entry `sequence`.
    pub(super) async fn wait_for_checkpoint(&self, members: Range<usize>, sequence: u64) {
        let members = &self.members[members];
        until("the checkpoint on each member", || {
            members.iter().all(|member| member.witness.checkpoint() == sequence)
        })
        .await;
    }

    pub(super) async fn wait_for_certificate(&self, members: &[usize], exchange: &ExchangeId) {
        for member in members {
            until("the member's quorum certificate", || {
                self.members[*member].witness.is_certified(exchange).unwrap()
            })
            .await;
        }
    }

    /// Collects the exchange's token on `member`, verifies it, and returns its verdict.
    pub(super) async fn collect_token(
        &self,
        member: usize,
        exchange: &ExchangeId,
    ) -> Result<Verdict, collect_signature_shares::Error> {
        let token = tokio::time::timeout(EVENT_TIMEOUT, self.members[member].collector.token(exchange));
        let (exchange, token) = token.await.expect("the collection of shares ends")?;
        let token = Token::parse(&token.to_bytes()).unwrap();
        let (cluster, verdict) = (self.world.view.cluster(), exchange.leaf.verdict);
        let message = Message::Verdict { cluster, verdict, exchange: exchange.leaf.exchange };
        self.world.view.public_key().verify(&message, &token).unwrap();
        Ok(verdict)
    }

    /// Waits until `member` has a token, and returns its verdict. Like a contact, it reports the exchange as stuck when
    /// too few members release their shares.
    pub(super) async fn wait_for_token(&self, member: usize, exchange: &ExchangeId) -> Verdict {
        let retries = async {
            loop {
                match self.collect_token(member, exchange).await {
                    Err(collect_signature_shares::Error::TooFew { .. }) => {
                        self.members[0].round_trigger.report_stuck(*exchange)
                    }
                    token => return token.unwrap(),
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(EVENT_TIMEOUT, retries).await.expect("a contested exchange is decided")
    }

    /// Asserts that every member decides the exchange with `verdict` and a quorum certificate from a later round.
    pub(super) async fn assert_decided_in_later_round(&self, exchange: &ExchangeId, verdict: Verdict) {
        for member in 0..MEMBERS {
            assert_eq!(self.wait_for_token(member, exchange).await, verdict);
            let decided = self.members[member].ledger.exchange(exchange).unwrap().unwrap();
            let certificate = self.members[member].witness.certificate(&decided).unwrap().unwrap();
            certificate.check(&self.world.view).unwrap();
            assert!(decided.leaf.round > VotingRound::FIRST && certificate.leaf().verdict == verdict);
        }
    }
}

async fn start_member(
    world: &Arc<TestSigners>,
    net: &Arc<TestNetwork>,
    index: usize,
    configure: impl Fn(&mut Options),
    stop: watch::Receiver<bool>,
) -> Member {
    let (folder, own_index, view) =
        (tempfile::tempdir().unwrap(), index as u16, Arc::new(world.view.clone()));
    let ledger = world.ledger(folder.path());
    let Opened { store, share, state, .. } = open(folder.path(), world, index).await;
    let link = || Arc::new(TestPeerClient { net: Arc::clone(net), world: Arc::clone(world), own_index });
    let machine = LedgerStateMachine::new(Arc::clone(&view), ledger.clone(), Arc::new(StubPeerRpcClient));
    let (truncation_sender, truncation_target) = watch::channel(None);
    let log_and_peers = (
        Arc::new(TestRaftLog { net: Arc::clone(net), own_index }) as Arc<dyn LocalRaftLog>,
        link() as Arc<dyn PeerRpcClient>,
    );
    let (actor, witness, recorder) =
        build_witness(world, index, (store.clone(), share, state), &ledger, log_and_peers, |options| {
            options.signs =
                LogDivergenceNotifier::new(net.contradicted.subscribe(), machine.highest_conflict());
            options.back = truncation_sender;
            configure(options);
        });
    tokio::spawn(recorder.run(stop.clone()));
    tokio::spawn(actor.run(stop.clone()));
    let (combiner_task, combiner) = combine_signature_shares::CombinerTask::new(witness.own_shares());
    tokio::spawn(combiner_task.run());
    let (replication_task, replication) = ReplicationTask::new(&witness, link());
    let collector = SignatureShareCollector::new(witness.clone(), combiner, replication.clone(), link());
    let round_options = voting_rounds::Options {
        witness: witness.clone(),
        collector: collector.clone(),
        members: link(),
        lead: link(),
    };
    let (round_trigger, reports) = voting_rounds::reports();
    let round_task = Mutex::new(Some(voting_rounds::VotingRoundTask::new(round_options, reports)));
    let direct_rounds = DirectRounds::new(direct_rounds::Options {
        witness: witness.clone(),
        token_replication: replication.clone(),
        members: link(),
        round_trigger: round_trigger.clone(),
        is_clock_wrong: Box::new(|| false),
        stop,
    });
    net.direct_rounds.lock().push(direct_rounds.clone());
    net.machines.lock().push((machine, ledger.clone()));
    net.replication.lock().push(replication.clone());
    let replication_task = Mutex::new(Some(replication_task));
    Member {
        ledger,
        collector,
        witness,
        round_trigger,
        round_task,
        replication,
        replication_task,
        direct_rounds,
        store,
        truncation_target,
        _folder: folder,
    }
}
