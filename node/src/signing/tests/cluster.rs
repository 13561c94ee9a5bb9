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
use fairpost_witness::messages::advance::AdvanceReply;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message as _;
use tempfile::TempDir;
use tokio::sync::RwLock;

use super::*;
use crate::consensus::state_machine_trait::{CommittedEntry, ReplicatedStateMachine as _};
use crate::ledger::LedgerState;
use crate::members::{CallFuture, StubPeerRpcClient};
use crate::messages::{
    NewVotingRoundReply, PartialOrFullSignature, QuorumCertificateBundle, ReceivedVote,
    ReplicatedThresholdSignature, SignatureShareReply, SignatureShareRequestError,
};
use crate::signing::collect_signature_shares::{self, SignatureShareCollector};
use crate::signing::combine_signature_shares;
use crate::signing::direct_rounds::{self, DirectRounds};
use crate::signing::signature_replication::{ReplicationHandle as Copies, ReplicationTask as Copying};
use crate::signing::voting_rounds::{self, CommandProposer};
use crate::state_machine::LedgerStateMachine;

pub(super) const MEMBERS: usize = 4;

/// A fault that is injected into a member or its network links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// Nothing comes to it, and nothing from it.
    Lost,
    /// It first sees every entry later than the skew allows.
    Late,
    /// It gives its share of another message.
    WrongShare,
    /// It gives what is no share at all.
    Garbage,
    /// It claims to have the token, and gives another signature.
    WrongToken,
    /// It has no certificate of its own to give its share on, and says so at once.
    Apart,
    /// Its statements have a signature that does not hold.
    Forged,
    /// It gives no answer to who asks it for a statement.
    Silent,
    /// It gets no share while its calls for statements are under way.
    Hasty,
    /// It lists the proof of mail 1 on every page, and always names a next page.
    EndlessProofList,
}

#[derive(Default)]
pub(super) struct Net {
    handles: Mutex<Vec<SigningHandle>>,
    copies: Mutex<Vec<Copies>>,
    direct_rounds: Mutex<Vec<DirectRounds>>,
    faults: Mutex<Vec<(Fault, u16)>>,
    /// The requests for signature shares, as requester, target and time.
    pub(super) asked: Mutex<Vec<(u16, u16, Instant)>>,
    pub(super) asked_to_state: Mutex<Vec<(u16, u16, Instant)>>,
    /// Each member's state machine and ledger.
    pub(super) machines: Mutex<Vec<(LedgerStateMachine, Ledger)>>,
    pub(super) seen: Mutex<Vec<Timestamp>>,
    pub(super) ordering: tokio::sync::Mutex<Option<LedgerState>>,
    /// What calls for statements hold that a hasty member has under way.
    calls: Arc<RwLock<()>>,
    pub(super) rounds: Mutex<usize>,
    /// Whether a leader contradicts the members' committed entries.
    pub(super) contradicted: watch::Sender<bool>,
}

impl Net {
    fn has(&self, fault: Fault, member: u16) -> bool {
        self.faults.lock().contains(&(fault, member))
    }

    /// Commits an entry with `command` on every member. They first see it `late` after its timestamp.
    pub(super) async fn order(
        &self,
        world: &World,
        command: impl Clone + Into<Command>,
        late: Span,
    ) -> CommandResult {
        let mut ordering = self.ordering.lock().await;
        let machines = self.machines.lock().clone();
        let state = ordering.take().unwrap_or_else(LedgerState::empty);
        let time = after(10).max(state.time);
        let entry = Bytes::from(world.entry(0, &state, time, &[command]));
        let index = self.see(time.plus(late));
        let mut outcome = Bytes::new();
        for (machine, ledger) in machines {
            outcome = commit(&machine, index, entry.clone()).await;
            *ordering = Some(ledger.state());
        }
        ForwardResponse::decode(outcome).unwrap().results.remove(0)
    }

    /// Records `time` as the moment at which the members first see the next entry. Returns that entry's log index.
    pub(super) fn see(&self, time: Timestamp) -> u64 {
        let mut seen = self.seen.lock();
        seen.push(time);
        seen.len() as u64
    }
}

/// Applies a committed entry to one member's state machine.
pub(super) async fn commit(machine: &LedgerStateMachine, index: u64, entry: Bytes) -> Bytes {
    let position = Bytes::copy_from_slice(&index.to_be_bytes());
    let committed = CommittedEntry { index, proposal: Some(entry), position, membership: None };
    machine.apply(vec![committed]).await.unwrap().remove(0)
}

struct Sight {
    net: Arc<Net>,
    own: u16,
}

impl LocalRaftLog for Sight {
    fn first_seen(&self, index: u64) -> Option<Timestamp> {
        let seen = self.net.seen.lock().get(index as usize - 1).copied()?;
        Some(if self.net.has(Fault::Late, self.own) { seen.plus(Span::from_seconds(11)) } else { seen })
    }

    fn proposal(&self, _: u64) -> Option<Bytes> {
        None
    }

    fn mark_rolled_back(&self) {
        panic!("nobody is rolled back here");
    }
}

struct Link {
    net: Arc<Net>,
    world: Arc<World>,
    own: u16,
}

impl Link {
    fn reaches(&self, member: u16) -> bool {
        !self.net.has(Fault::Lost, member) && !self.net.has(Fault::Lost, self.own)
    }

    fn handle(&self, member: u16) -> Option<SigningHandle> {
        self.net.handles.lock().get(usize::from(member)).cloned().filter(|_| self.reaches(member))
    }

    fn copies(&self, member: u16) -> Option<Copies> {
        self.net.copies.lock().get(usize::from(member)).cloned().filter(|_| self.reaches(member))
    }

    fn direct_rounds(&self, member: u16) -> Result<DirectRounds, String> {
        let direct_rounds = self.net.direct_rounds.lock().get(usize::from(member)).cloned();
        direct_rounds.filter(|_| self.reaches(member)).ok_or_else(|| "not reached".into())
    }

    fn others(&self) -> impl Iterator<Item = SigningHandle> {
        (0..MEMBERS as u16).filter(|member| *member != self.own).filter_map(|member| self.handle(member))
    }

    /// What this member gives instead of its share, if it lies.
    fn lie(
        &self,
        member: u16,
        exchange: ExchangeId,
    ) -> Option<Result<PartialOrFullSignature, SignatureShareRequestError>> {
        if self.net.has(Fault::Garbage, member) {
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

impl PeerRpcClient for Link {
    fn cast(&self, votes: Vec<ReceivedVote>) {
        self.others().for_each(|handle| handle.receive(self.own, votes.clone()));
    }

    fn acknowledge(&self, acknowledgements: Vec<Signed<QuorumCertificateAck>>) {
        self.others().for_each(|handle| handle.receive_acknowledgements(self.own, acknowledgements.clone()));
    }

    fn ask(&self, members: Vec<u16>, sequence: u64) {
        let own = self.handle(self.own);
        for member in members {
            if let (Some(own), Some(other)) = (&own, self.handle(member)) {
                own.receive(member, other.votes(sequence).unwrap());
                own.receive_acknowledgements(member, other.acknowledgements(sequence).unwrap());
            }
        }
    }

    fn newest(&self, member: u16) -> CallFuture<Option<Vec<u8>>> {
        let (handle, own) = (self.handle(member), self.own);
        Box::pin(async move { Ok(handle.ok_or("not reached")?.newest(own)) })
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
        self.net.asked_to_state.lock().push((self.own, member, Instant::now()));
        let (handle, net, world) = (self.handle(member), Arc::clone(&self.net), Arc::clone(&self.world));
        let hasty = net.has(Fault::Hasty, self.own);
        let (call, own) = (hasty.then(|| Arc::clone(&net.calls).try_read_owned()), usize::from(self.own));
        Box::pin(async move {
            let _call = call;
            if net.has(Fault::Silent, member) {
                std::future::pending::<()>().await;
            }
            let handle = handle.ok_or("not reached")?;
            let mut statement =
                handle.statement(&exchange, round).await.map_err(|error| error.to_string())?;
            if net.has(Fault::Forged, member) {
                let (said, signer) = (statement.payload().clone(), *statement.signer());
                statement = Signed::sign(said, signer, &world.identities[own]);
            }
            Ok(NewVotingRoundReply { statement, evidence: handle.evidence(&exchange).unwrap() })
        })
    }

    fn share(&self, member: u16, exchange: ExchangeId) -> BoxFuture<'static, SignatureShareReply> {
        self.net.asked.lock().push((self.own, member, Instant::now()));
        let (handle, lie) = (self.handle(member), self.lie(member, exchange));
        let apart = self.net.has(Fault::Apart, member);
        let hasty = self.net.has(Fault::Hasty, self.own);
        let calls = Arc::clone(&self.net.calls);
        Box::pin(async move {
            if hasty {
                drop(calls.write().await);
            }
            let handle = handle.ok_or_else(|| none(&"not reached"))?;
            if let Some((verdict, token)) = handle.token(&exchange).map_err(|error| none(&error))? {
                return Ok((
                    verdict,
                    PartialOrFullSignature::Token(Token::parse(&token.to_bytes()).unwrap()),
                ));
            }
            if apart {
                return Err(SignatureShareRequestError::Nothing);
            }
            let decided = handle.certified(&exchange).await.map_err(|error| none(&error))?;
            let (verdict, share) = handle.share(&decided).map_err(|error| none(&error))?;
            Ok((verdict, lie.unwrap_or(Ok(PartialOrFullSignature::Share(share)))?))
        })
    }

    fn hand_over(
        &self,
        member: u16,
        handed: QuorumCertificateBundle,
    ) -> BoxFuture<'static, SignatureShareReply> {
        let exchange = handed.leaf().exchange;
        let (handle, lie) = (self.handle(member), self.lie(member, exchange));
        Box::pin(async move {
            let handle = handle.ok_or_else(|| none(&"not reached"))?;
            handle.store_bundle(handed).await.map_err(|error| none(&error))?;
            let (verdict, share) = handle.share_for(&exchange).map_err(|error| none(&error))?;
            Ok((verdict, lie.unwrap_or(Ok(PartialOrFullSignature::Share(share)))?))
        })
    }

    fn send_tokens(&self, member: u16, copies: Vec<ReplicatedThresholdSignature>) -> CallFuture<()> {
        let (handle, own) = (self.copies(member), self.own);
        Box::pin(async move {
            handle.ok_or("not reached")?.ingest(own, copies).map_err(|error| error.to_string())
        })
    }

    fn tokens(
        &self,
        member: u16,
        exchanges: Vec<ExchangeId>,
    ) -> CallFuture<Vec<ReplicatedThresholdSignature>> {
        let handle = self.copies(member);
        Box::pin(
            async move { handle.ok_or("not reached")?.held(&exchanges).map_err(|error| error.to_string()) },
        )
    }

    fn advance(&self, member: u16, request: Vec<u8>) -> CallFuture<AdvanceReply> {
        let (handle, own) = (self.direct_rounds(member), self.own);
        Box::pin(async move { handle?.answer(own, request).await.map_err(|error| error.to_string()) })
    }

    fn unlogged_proofs(&self, member: u16, from: ExchangeId) -> CallFuture<store::IdPage> {
        if self.net.has(Fault::EndlessProofList, member) {
            let mut next = *from.as_bytes();
            let page_number = u128::from_be_bytes(next[16..].try_into().unwrap());
            next[16..].copy_from_slice(&(page_number + 1).to_be_bytes());
            let ids = vec![self.world.exchange(1); store::IdPage::SIZE];
            return Box::pin(async move { Ok(store::IdPage { ids, next: Some(ExchangeId::new(next)) }) });
        }
        let (handle, own) = (self.direct_rounds(member), self.own);
        Box::pin(async move { handle?.list_proofs(own, from).await.map_err(|error| error.to_string()) })
    }
}

fn none(error: &dyn std::fmt::Display) -> SignatureShareRequestError {
    SignatureShareRequestError::None(error.to_string())
}

impl CommandProposer for Link {
    fn leads(&self) -> bool {
        self.own == 0
    }

    fn order(&self, command: Command) -> BoxFuture<'static, Result<(), String>> {
        let (net, world, reaches) = (Arc::clone(&self.net), Arc::clone(&self.world), self.reaches(self.own));
        let ordering = async move {
            if !reaches {
                return Err("not reached".into());
            }
            let result = net.order(&world, command, Span::from_millis(0)).await;
            if result.kind() == Kind::Decided {
                *net.rounds.lock() += 1;
                return Ok(());
            }
            Err(result.reason)
        };
        // Whoever gives up waiting for it does not keep it from some of the logs.
        Box::pin(async move {
            let ordered = tokio::spawn(ordering).await;
            ordered.unwrap_or_else(|stopped| Err(stopped.to_string()))
        })
    }
}

pub(super) struct Member {
    pub(super) ledger: Ledger,
    pub(super) collector: SignatureShareCollector,
    pub(super) witness: SigningHandle,
    stuck: voting_rounds::NewRoundTrigger,
    rounds: Mutex<Option<voting_rounds::VotingRoundTask>>,
    pub(super) copies: Copies,
    pub(super) copying: Mutex<Option<Copying>>,
    pub(super) direct_rounds: DirectRounds,
    pub(super) store: Store,
    pub(super) back: watch::Receiver<Option<u64>>,
    _folder: TempDir,
}

pub(super) struct Cluster {
    pub(super) world: Arc<World>,
    pub(super) net: Arc<Net>,
    pub(super) members: Vec<Member>,
    pub(super) stop: watch::Sender<bool>,
}

/// The members and the network refer to each other, which would keep their databases' files open.
impl Drop for Cluster {
    fn drop(&mut self) {
        self.net.handles.lock().clear();
        self.net.copies.lock().clear();
        self.net.direct_rounds.lock().clear();
        self.net.machines.lock().clear();
    }
}

impl Cluster {
    pub(super) async fn start() -> Self {
        Self::of(World::new(), |_| {}).await
    }

    /// Starts the members of `world`, with signing options modified by `change`.
    pub(super) async fn of(world: World, change: impl Fn(&mut Options)) -> Self {
        let (world, net) = (Arc::new(world), Arc::new(Net::default()));
        let (stop, stopped) = watch::channel(false);
        let mut members = Vec::new();
        for index in 0..MEMBERS {
            members.push(member(&world, &net, index, &change, stopped.clone()).await);
        }
        net.handles.lock().extend(members.iter().map(|member| member.witness.clone()));
        until("members that sign", || members.iter().all(|member| member.witness.may_sign())).await;
        Self { world, net, members, stop }
    }

    /// Injects `fault` into `members`, and removes it from all others.
    pub(super) fn set(&self, fault: Fault, members: &[u16]) {
        let mut faults = self.net.faults.lock();
        faults.retain(|(other, _)| *other != fault);
        faults.extend(members.iter().map(|member| (fault, *member)));
    }

    /// Lets members open later rounds for exchanges that get no quorum certificate, or no shares, for a while. Until
    /// this is called, every exchange stays in its first round, however slow the machine is.
    pub(super) fn open_rounds(&self) {
        for member in &self.members {
            let rounds = member.rounds.lock().take().unwrap();
            tokio::spawn(rounds.run(self.stop.subscribe()));
        }
    }

    /// Commits the command for `verdict` on exchange `number` on every member.
    pub(super) async fn order(&self, number: u8, verdict: Verdict) -> ExchangeId {
        self.order_seen(number, verdict, Span::from_millis(0)).await
    }

    /// Like [`Self::order`], but the members first see the entry `late` after its timestamp.
    pub(super) async fn order_seen(&self, number: u8, verdict: Verdict, late: Span) -> ExchangeId {
        self.net.order(&self.world, self.world.command(number, verdict), late).await;
        self.world.exchange(number)
    }

    /// Waits until `member` has voted on every committed entry.
    pub(super) async fn voted(&self, member: usize) {
        let last = self.members[0].ledger.state().sequence;
        until("votes", || self.members[member].witness.voted().unwrap() >= last).await;
    }

    /// Waits until `members` have a checkpoint at entry `sequence`.
    pub(super) async fn checkpoint(&self, members: Range<usize>, sequence: u64) {
        let members = &self.members[members];
        until("a quorum that vouches", || members.iter().all(|held| held.witness.checkpoint() == sequence))
            .await;
    }

    pub(super) async fn certified(&self, members: &[usize], exchange: &ExchangeId) {
        for member in members {
            until("a certificate", || self.members[*member].witness.is_certified(exchange).unwrap()).await;
        }
    }

    pub(super) async fn token(
        &self,
        member: usize,
        exchange: &ExchangeId,
    ) -> Result<Verdict, collect_signature_shares::Error> {
        let token = tokio::time::timeout(EVENT_TIMEOUT, self.members[member].collector.token(exchange));
        let (exchange, token) = token.await.expect("a token in time")?;
        let token = Token::parse(&token.to_bytes()).unwrap();
        let (cluster, verdict) = (self.world.view.cluster(), exchange.leaf.verdict);
        let message = Message::Verdict { cluster, verdict, exchange: exchange.leaf.exchange };
        self.world.view.public_key().verify(&message, &token).unwrap();
        Ok(verdict)
    }

    /// Waits until `member` has a token, and returns its verdict. Like a contact, it reports the exchange as stuck when
    /// too few members release their shares.
    pub(super) async fn settled(&self, member: usize, exchange: &ExchangeId) -> Verdict {
        let settled = async {
            loop {
                match self.token(member, exchange).await {
                    Err(collect_signature_shares::Error::TooFew { .. }) => {
                        self.members[0].stuck.stuck(*exchange)
                    }
                    token => return token.unwrap(),
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(EVENT_TIMEOUT, settled).await.expect("a contested exchange is decided")
    }

    /// Asserts that every member decides the exchange with `verdict` and a quorum certificate from a later round.
    pub(super) async fn is_decided(&self, exchange: &ExchangeId, verdict: Verdict) {
        for member in 0..MEMBERS {
            assert_eq!(self.settled(member, exchange).await, verdict);
            let decided = self.members[member].ledger.exchange(exchange).unwrap().unwrap();
            let certificate = self.members[member].witness.certificate(&decided).unwrap().unwrap();
            certificate.check(&self.world.view).unwrap();
            assert!(decided.leaf.round > VotingRound::FIRST && certificate.leaf().verdict == verdict);
        }
    }
}

async fn member(
    world: &Arc<World>,
    net: &Arc<Net>,
    index: usize,
    change: impl Fn(&mut Options),
    stop: watch::Receiver<bool>,
) -> Member {
    let (folder, own, view) = (tempfile::tempdir().unwrap(), index as u16, Arc::new(world.view.clone()));
    let ledger = world.ledger(folder.path());
    let Opened { store, share, state, .. } = open(folder.path(), world, index).await;
    let link = || Arc::new(Link { net: Arc::clone(net), world: Arc::clone(world), own });
    let machine = LedgerStateMachine::new(Arc::clone(&view), ledger.clone(), Arc::new(StubPeerRpcClient));
    let (leave, back) = watch::channel(None);
    let around = (
        Arc::new(Sight { net: Arc::clone(net), own }) as Arc<dyn LocalRaftLog>,
        link() as Arc<dyn PeerRpcClient>,
    );
    let (actor, witness, blaming) =
        witness(world, index, (store.clone(), share, state), &ledger, around, |options| {
            options.signs =
                LogDivergenceNotifier::new(net.contradicted.subscribe(), machine.highest_conflict());
            options.back = leave;
            change(options);
        });
    tokio::spawn(blaming.run(stop.clone()));
    tokio::spawn(actor.run(stop.clone()));
    let (combining, combiner) = combine_signature_shares::CombinerTask::new(witness.own_shares());
    tokio::spawn(combining.run());
    let (copying, copies) = Copying::new(&witness, link());
    let collector = SignatureShareCollector::new(witness.clone(), combiner, copies.clone(), link());
    let rounds = voting_rounds::Options {
        witness: witness.clone(),
        collector: collector.clone(),
        members: link(),
        lead: link(),
    };
    let (stuck, reports) = voting_rounds::reports();
    let rounds = Mutex::new(Some(voting_rounds::VotingRoundTask::new(rounds, reports)));
    let direct_rounds = DirectRounds::new(direct_rounds::Options {
        witness: witness.clone(),
        token_replication: copies.clone(),
        members: link(),
        round_trigger: stuck.clone(),
        is_clock_wrong: Box::new(|| false),
        stop,
    });
    net.direct_rounds.lock().push(direct_rounds.clone());
    net.machines.lock().push((machine, ledger.clone()));
    net.copies.lock().push(copies.clone());
    let copying = Mutex::new(Some(copying));
    Member {
        ledger,
        collector,
        witness,
        stuck,
        rounds,
        copies,
        copying,
        direct_rounds,
        store,
        back,
        _folder: folder,
    }
}
