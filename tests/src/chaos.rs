//! A seeded chaos test, which combines all of the rogue's attacks with crashes and partitions of the honest nodes,
//! under client load.
//!
//! # Specification
//!
//! One member becomes Byzantine. In each round of the test it carries out one attack ([`Attack`]), at most one honest
//! node suffers a fault ([`NodeFault`]), and parties send conflicting requests for the same exchanges to random nodes,
//! including the rogue. Every few rounds all faults are healed, the rogue falls silent, and the
//! [invariants](crate::invariants) are checked for all exchanges since the last check.
//!
//! An attack on the log may stop it until a reconfiguration. Such an attack ([`LastAttack`]) therefore comes only after
//! a check, and the test then goes on with a new cluster.
//!
//! The seed determines the attacks, faults and requests, but not their timing.

mod last_attack;

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use fairpost::SealedMail;
use fairpost::client::{Client, Options};
use fairpost_api::v1::{Outcome, State};
use fairpost_node::consensus::log_id_encoding;
use fairpost_node::consensus::message::Vote as RaftVote;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Verdict};
use fairpost_proto::log_entry::Command;
use fairpost_proto::vote::Vote;
use futures::future::join_all;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tonic::Status;

use crate::fault_injection::{Link, Network};
use crate::rogue::{ClientReply, LogBranch};
use crate::rogue_cluster::{RogueCluster, RogueRole, wait_for_equal_raft_logs};
use crate::{Cluster, Settings, ctl};
pub use last_attack::LastAttack;

/// The rogue has the index after theirs.
const HONEST_NODES: usize = 3;
const ROUNDS_PER_CHECK: usize = 6;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(12);
/// The skew of clusters whose rogue is replaced, because a reconfiguration waits for two skews.
const SHORT_SKEW_MILLIS: u64 = 5_000;

/// The rogue's attack in one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attack {
    /// Stays silent.
    Silence,
    /// Gives anybody signature shares for arbitrary verdicts, or malformed ones.
    Shares,
    /// Votes for, and acknowledges, leaves that were never committed.
    Votes,
    /// Equivocates: signs different roots of the evidence log.
    Roots,
    /// Answers Raft messages with a far higher term.
    HigherTerm,
    /// Submits commands with forged evidence.
    Forgeries,
    /// Gives parties false responses.
    Denials,
    /// Wins an election, sends each node different entries, votes for some of them, and falls silent.
    ForkedLog,
}

const ATTACKS: [Attack; 7] = [
    Attack::Silence,
    Attack::Shares,
    Attack::Votes,
    Attack::Roots,
    Attack::HigherTerm,
    Attack::Forgeries,
    Attack::Denials,
];

/// The fault that an honest node suffers in one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeFault {
    /// No fault.
    None,
    /// The node is killed.
    Kill,
    /// The node is partitioned from everybody.
    Isolated,
    /// The node is partitioned from the other honest nodes.
    Partitioned,
    /// The node is paused with SIGSTOP, and later resumed.
    Paused,
}

const NODE_FAULTS: [NodeFault; 6] = [
    NodeFault::None,
    NodeFault::None,
    NodeFault::Kill,
    NodeFault::Isolated,
    NodeFault::Partitioned,
    NodeFault::Paused,
];

/// The statistics of a run.
#[derive(Clone, Debug, Default)]
pub struct ChaosStats {
    pub attacks: BTreeMap<Attack, usize>,
    pub faults: BTreeMap<NodeFault, usize>,
    /// How often the rogue became leader.
    pub elections_won: usize,
    /// The attack that each cluster has ended with.
    pub last_attacks: Vec<LastAttack>,
    pub exchanges: usize,
    /// How often the invariants were checked.
    pub checks: usize,
}

impl fmt::Display for ChaosStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { attacks, faults, elections_won, last_attacks, exchanges, checks } = self;
        write!(f, "{exchanges} exchanges, {checks} checks, led {elections_won} times; ")?;
        write!(f, "{attacks:?}; {faults:?}; {last_attacks:?}")
    }
}

struct ChaosTest {
    testbed: RogueCluster,
    network: Network,
    random: ChaCha8Rng,
    mails: Vec<SealedMail>,
    /// The verdicts that parties have received since the last check.
    seen: Vec<(ExchangeId, Verdict)>,
    stats: ChaosStats,
}

/// Runs the test for at least `length`, and ends with a check of the invariants. Call it inside a sandbox.
///
/// # Errors
///
/// Lists the violations. The rounds since the last check are logged on standard output.
pub async fn run(seed: u64, length: Duration) -> anyhow::Result<ChaosStats> {
    let network = Network::start(HONEST_NODES, seed).await?;
    let settings =
        Settings { nodes: HONEST_NODES + 1, skew_millis: SHORT_SKEW_MILLIS, ..Settings::default() };
    let testbed = Box::pin(start_cluster(settings)).await?;
    let random = ChaCha8Rng::seed_from_u64(seed);
    let mut test =
        ChaosTest { testbed, network, random, mails: vec![], seen: vec![], stats: ChaosStats::default() };
    let started_at = Instant::now();
    loop {
        for _ in 0..ROUNDS_PER_CHECK {
            let attack = *ATTACKS.choose(&mut test.random).unwrap_or(&Attack::Silence);
            Box::pin(test.run_round(attack)).await?;
        }
        Box::pin(test.heal_and_check()).await.with_context(|| format!("after {:?}", started_at.elapsed()))?;
        Box::pin(test.run_last_attack())
            .await
            .with_context(|| format!("after {:?}", started_at.elapsed()))?;
        println!("{:?}: {}", started_at.elapsed(), test.stats);
        if started_at.elapsed() >= length {
            return Ok(test.stats);
        }
        test.testbed = Box::pin(start_cluster(settings)).await?;
    }
}

async fn start_cluster(settings: Settings) -> anyhow::Result<RogueCluster> {
    // The rogue, and the node that it replaces, run on the clients' host.
    let hosts: Vec<IpAddr> = (0..=HONEST_NODES).map(|host| Network::address(host).into()).collect();
    let mut cluster = Cluster::create_on_hosts(settings, &hosts)?;
    for (index, node) in cluster.nodes.iter_mut().enumerate().take(HONEST_NODES) {
        let namespace = format!("--net=/run/netns/{}", Network::namespace(index));
        node.set_wrapper(["nsenter", &namespace, "--"], vec![]);
    }
    RogueCluster::start_from(cluster, RogueRole::Member(HONEST_NODES)).await
}

impl ChaosTest {
    async fn run_round(&mut self, attack: Attack) -> anyhow::Result<()> {
        let mut fault = *NODE_FAULTS.choose(&mut self.random).unwrap_or(&NodeFault::None);
        let mut node = self.random.random_range(0..HONEST_NODES);
        let mut branch = None;
        if attack == Attack::ForkedLog {
            // With the leader gone, an election needs the rogue, whose log is as long as anybody's.
            let (leader, tip) = self.leader_and_log_tip().await?;
            (branch, node) = (Some(tip), leader);
            fault = if self.random.random() { NodeFault::Kill } else { NodeFault::Paused };
        }
        println!("{attack:?}, {fault:?} of node {node}");
        *self.stats.attacks.entry(attack).or_default() += 1;
        *self.stats.faults.entry(fault).or_default() += 1;
        let mut contested = Vec::new();
        for _ in 0..self.random.random_range(2..5) {
            contested.push(self.testbed.seal()?);
        }
        self.stats.exchanges += contested.len();
        self.inject_fault(fault, node, attack == Attack::ForkedLog)?;
        let fault_duration = if attack == Attack::ForkedLog { 3000..6000 } else { 100..2500 };
        let fault_duration = Duration::from_millis(self.random.random_range(fault_duration));
        let requests = party_requests(&self.testbed, &contested, &mut self.random)?;
        let mut random = ChaCha8Rng::from_rng(&mut self.random);
        let seen = {
            let (testbed, network) = (&self.testbed, &self.network);
            let process = testbed.cluster.process_id(node);
            let rogue = run_attack(testbed, attack, branch, &contested, &mut random);
            let end_fault = async {
                tokio::time::sleep(fault_duration).await;
                match fault {
                    // The kill comes while requests are in flight.
                    NodeFault::Kill => send_signal(process, "KILL"),
                    NodeFault::Paused => send_signal(process, "CONT"),
                    _ => network.set_all(Link::CLEAR),
                }
            };
            let (seen, was_elected, ()) = tokio::join!(join_all(requests), rogue, end_fault);
            self.stats.elections_won += usize::from(was_elected?);
            seen
        };
        self.seen.extend(seen.into_iter().flatten());
        self.mails.extend(contested);
        if fault == NodeFault::Kill {
            self.testbed.cluster.kill(node)?;
            self.testbed.cluster.launch(node)?;
        }
        Ok(())
    }

    fn inject_fault(&mut self, fault: NodeFault, node: usize, kills_at_once: bool) -> anyhow::Result<()> {
        match fault {
            NodeFault::Kill if kills_at_once => self.testbed.cluster.signal(node, "KILL")?,
            NodeFault::None | NodeFault::Kill => {}
            NodeFault::Isolated => self.network.isolate(node),
            NodeFault::Partitioned => self.network.partition(&[node]),
            NodeFault::Paused => self.testbed.cluster.signal(node, "STOP")?,
        }
        Ok(())
    }

    /// Clears the rogue's blame as an operator, because nobody elects a convicted member.
    async fn clear_blame(&self) -> anyhow::Result<()> {
        let (dir, rogue) = (self.testbed.cluster.path().display().to_string(), self.testbed.rogue_name());
        let arguments = ["blame", "clear", &rogue, "--yes", "--cluster-name", "test", "--dir", &dir];
        ctl(arguments).output().await?;
        Ok(())
    }

    /// Returns the leader's index and the tip of its log. Reads the tip from a follower, which it restarts.
    async fn leader_and_log_tip(&mut self) -> anyhow::Result<(usize, LogBranch)> {
        self.clear_blame().await?;
        let honest = self.testbed.honest.clone();
        loop {
            wait_for_equal_raft_logs(&self.testbed.cluster, &honest).await?;
            let cluster = &mut self.testbed.cluster;
            let leader = cluster.leader_among(&honest).await?;
            let follower =
                *honest.iter().find(|node| **node != leader).context("no honest node is a follower")?;
            // A killed server would lose the ledger's entries that it has not flushed.
            cluster.stop(follower).await?;
            let branch = LogBranch::from_stopped_node(cluster, follower).await?;
            cluster.launch(follower)?;
            cluster.wait_ready(follower).await?;
            // Contested exchanges of earlier rounds may have extended the log meanwhile.
            let status = cluster.status(leader).await?;
            if status.role == "leader" && status.last_log_index == log_id_encoding::within(branch.last.index)
            {
                return Ok((leader, branch));
            }
        }
    }

    /// Heals the network, and silences the rogue.
    fn heal(&mut self) -> anyhow::Result<()> {
        self.network.set_all(Link::CLEAR);
        self.testbed.rogue.set_share_handler(|_, _| None);
        self.testbed.rogue.set_higher_vote(None);
        self.testbed.rogue.set_following(false);
        self.testbed.rogue.refuse_parties();
        for node in self.testbed.honest.clone() {
            ensure!(self.testbed.cluster.poll_exit(node)?.is_none(), "node {node} has exited unexpectedly");
        }
        Ok(())
    }

    async fn heal_and_check(&mut self) -> anyhow::Result<()> {
        self.heal()?;
        for node in self.testbed.honest.clone() {
            self.testbed.cluster.wait_ready(node).await?;
        }
        let mut mails: Vec<&mut SealedMail> = self.mails.iter_mut().collect();
        Box::pin(self.testbed.check_invariants(&mut mails, &self.seen)).await?;
        self.mails.clear();
        self.seen.clear();
        self.stats.checks += 1;
        Ok(())
    }
}

fn send_signal(process: Option<u32>, signal: &str) {
    let Some(process) = process else { return };
    // The process may have exited.
    let _ = crate::kill_command().args([&format!("-{signal}"), &process.to_string()]).status();
}

/// Builds two random requests for each mail, each to a random node. A future returns the verdict that it got.
fn party_requests<'s>(
    testbed: &'s RogueCluster,
    contested: &'s [SealedMail],
    random: &mut ChaCha8Rng,
) -> anyhow::Result<Vec<impl Future<Output = Option<(ExchangeId, Verdict)>> + use<'s>>> {
    let mut requests = Vec::new();
    for sealed in contested {
        for _ in 0..2 {
            let first = Some(random.random_range(0..=HONEST_NODES));
            let options = Options { first, deadline: REQUEST_TIMEOUT, ..Options::default() };
            let client = Client::new(testbed.cluster.trust.clone(), options)?;
            let (operation, delay) =
                (random.random_range(0..5), Duration::from_millis(random.random_range(0..300)));
            requests.push(async move {
                tokio::time::sleep(delay).await;
                let (sender, recipient) = (&testbed.people.sender, &testbed.people.recipient);
                let outcome = match operation {
                    0 => client.withdraw(sender, sealed).await,
                    1 => client.refuse(recipient, sealed).await,
                    2 => client
                        .status(sender, sealed)
                        .await
                        .ok()
                        .flatten()
                        .ok_or(fairpost::client::Error::NotReached { failures: vec![] }),
                    _ => client.redeem(recipient, sealed).await,
                };
                // A request may fail during a fault.
                outcome.ok().map(|outcome| (sealed.exchange(), outcome.verdict))
            });
        }
    }
    Ok(requests)
}

/// Makes the rogue carry out an attack. Returns whether the rogue became leader.
async fn run_attack(
    testbed: &RogueCluster,
    attack: Attack,
    branch: Option<LogBranch>,
    contested: &[SealedMail],
    random: &mut ChaCha8Rng,
) -> anyhow::Result<bool> {
    let (rogue, cluster) = (&testbed.rogue, &testbed.cluster);
    rogue.set_higher_vote(None);
    rogue.refuse_parties();
    let (key_share, salt) = (rogue.key_share().clone(), random.random_range(0..=usize::MAX));
    match attack {
        Attack::Silence => rogue.set_share_handler(|_, _| None),
        // During the other attacks, the verdict of its share depends on the requester.
        Attack::Shares => rogue.set_share_handler(move |requester, exchange| {
            let kind = salt.wrapping_add(usize::from(requester)) % 5;
            let verdict = Verdict::ALL.get(kind).copied().unwrap_or(Verdict::Released);
            let mut share = key_share.share(verdict, exchange).to_bytes().to_vec();
            if kind == 4 {
                share.truncate(100);
            }
            Some((verdict, share))
        }),
        _ => rogue.set_share_handler(move |requester, exchange| {
            let verdict =
                if (salt >> (requester % 32)) & 1 == 0 { Verdict::Released } else { Verdict::Withdrawn };
            Some((verdict, key_share.share(verdict, exchange).to_bytes().to_vec()))
        }),
    }
    match attack {
        Attack::Silence | Attack::Shares => {}
        Attack::Votes => cast_false_votes(testbed, contested, random).await,
        Attack::Roots => sign_conflicting_roots(testbed).await,
        Attack::HigherTerm => {
            let term = [u64::MAX, 1 << 40, 50].choose(random).copied().unwrap_or(u64::MAX);
            rogue.set_higher_vote(Some(RaftVote::new_committed(term, rogue.id())));
        }
        Attack::Forgeries => {
            for sealed in contested {
                let evidence = testbed.earlier_mail.nro().bytes();
                let forged = Verdict::ALL
                    .map(|verdict| crate::rogue_cluster::party_command(verdict, sealed, Some(evidence)));
                for node in &testbed.honest {
                    // Only the leader accepts them.
                    let _ = rogue.forward(cluster, *node, &forged).await;
                }
            }
        }
        Attack::Denials => {
            let kind = random.random_range(0..3);
            rogue.set_party_handler(move |_, _| async move {
                match kind {
                    0 => Ok(ClientReply::Outcome(Outcome {
                        state: State::Undecided.into(),
                        ..Outcome::default()
                    })),
                    1 => {
                        let state = State::Released.into();
                        Ok(ClientReply::Outcome(Outcome { state, token: vec![7; 96], ..Outcome::default() }))
                    }
                    _ => Err(Status::permission_denied("it is none of your business")),
                }
            });
        }
        Attack::ForkedLog => {
            if let Some(branch) = branch {
                return Box::pin(fork_log_as_leader(testbed, branch, contested, random)).await;
            }
        }
    }
    Ok(false)
}

/// Votes for, and acknowledges, leaves that were never committed.
async fn cast_false_votes(testbed: &RogueCluster, contested: &[SealedMail], random: &mut ChaCha8Rng) {
    let Ok(status) = testbed.cluster.status(0).await else { return };
    for sealed in contested {
        let leaf = Leaf {
            exchange: sealed.exchange(),
            round: VotingRound::new(random.random_range(1..4)).unwrap_or(VotingRound::FIRST),
            verdict: Verdict::ALL.choose(random).copied().unwrap_or(Verdict::Released),
            time: fairpost::now(),
            nro: sealed.nro().digest(),
            evidence: Some(Digest::of(b"evidence")),
        };
        let sequence = status.sequence + random.random_range(0..4);
        let vote = testbed.rogue.vote_for_leaves(sequence, (sequence, Digest::of(b"a log")), &[leaf]);
        for node in &testbed.honest {
            // The node may be down.
            let _ = testbed.rogue.cast_votes(&testbed.cluster, *node, std::slice::from_ref(&vote)).await;
            let _ = testbed.rogue.acknowledge(&testbed.cluster, *node, &leaf).await;
        }
    }
}

/// Sends each honest node a vote with a different root of the evidence log.
async fn sign_conflicting_roots(testbed: &RogueCluster) {
    for node in &testbed.honest {
        let Ok((vote, leaves)) = testbed.rogue.fetch_vote(&testbed.cluster, *node, 1).await else { continue };
        let number = 2_000_000 + *node as u64;
        let conflicting = Vote { log_root: Digest::of(&[*node as u8]), number, ..*vote.payload() };
        let votes = [(testbed.rogue.sign_vote(conflicting), leaves)];
        let _ = testbed.rogue.cast_votes(&testbed.cluster, *node, &votes).await;
    }
}

/// Wins an election, sends each node random entries for these mails, votes for some, and falls silent. Returns whether
/// the rogue was elected.
async fn fork_log_as_leader(
    testbed: &RogueCluster,
    branch: LogBranch,
    contested: &[SealedMail],
    random: &mut ChaCha8Rng,
) -> anyhow::Result<bool> {
    let rogue = &testbed.rogue;
    let Ok(Ok(leadership)) = tokio::time::timeout(ELECTION_TIMEOUT, rogue.become_leader(branch.last)).await
    else {
        return Ok(false);
    };
    for node in &testbed.honest {
        let mut fork = branch.clone();
        for sealed in contested {
            let command: Command = match random.random_range(0..4) {
                0 => testbed.withdrawal(sealed)?,
                1 => testbed.refusal(sealed)?,
                _ => testbed.receipt(sealed)?,
            };
            let entry = fork.append(&rogue.identity, leadership.leader(), fairpost::now(), &[command])?;
            // The node may be down, or have a longer log.
            let sent =
                tokio::time::timeout(Duration::from_secs(2), leadership.send_committed(*node, &entry)).await;
            if !sent.is_ok_and(|sent| sent.is_ok()) {
                break;
            }
            if random.random_bool(0.6) {
                let _ = testbed.send_rogue_vote(&entry, &[*node]).await;
            }
        }
    }
    tokio::time::sleep(Duration::from_millis(random.random_range(0..1500))).await;
    Ok(true)
}
