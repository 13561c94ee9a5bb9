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
//! From level 5 on, the members never reset their log, so an attack on it may stop it until a reconfiguration. Such an
//! attack ([`LastAttack`]) therefore comes only after a check, and the test then goes on with a new cluster.
//!
//! The seed determines the attacks, faults and requests, but not their timing.

mod last_attack;

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use fairpost::client::{Client, Options};
use fairpost::sealed_mail::SealedMail;
use fairpost_api::v1::{Outcome, State};
use fairpost_node::consensus::log_id_encoding;
use fairpost_node::consensus::message::Vote as RaftVote;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Verdict};
use fairpost_proto::log_entry::Command;
use fairpost_proto::vote::Vote;
use futures::future::join_all;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tonic::Status;

use crate::fault_injection::{Link, Network};
use crate::rogue::{ClientReply, LogBranch};
use crate::rogue_cluster::{RogueCluster, RogueRole, wait_for_equal_raft_logs};
use crate::{Cluster, Settings, run as run_command};
pub use last_attack::LastAttack;

/// How many members are honest; the rogue is the last.
const HONEST: usize = 3;
/// After how many rounds all is checked.
const ROUNDS: usize = 6;
/// How long a party tries.
const TRY: Duration = Duration::from_secs(6);
/// How long the rogue stands for election.
const STAND: Duration = Duration::from_secs(12);
const LAST_LEVEL_WITH_RESETS: u16 = 4;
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
    Boasts,
    /// Submits commands with forged evidence.
    Forgeries,
    /// Gives parties false responses.
    Denials,
    /// Wins an election, sends each node different entries, votes for some of them, and falls silent.
    Reign,
}

const DEEDS: [Attack; 10] = [
    Attack::Silence,
    Attack::Shares,
    Attack::Votes,
    Attack::Roots,
    Attack::Boasts,
    Attack::Forgeries,
    Attack::Denials,
    Attack::Reign,
    Attack::Reign,
    Attack::Reign,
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
    Parted,
    /// The node is paused with SIGSTOP, and later resumed.
    Stopped,
}

const MISHAPS: [NodeFault; 6] = [
    NodeFault::None,
    NodeFault::None,
    NodeFault::Kill,
    NodeFault::Isolated,
    NodeFault::Parted,
    NodeFault::Stopped,
];

/// The statistics of a run.
#[derive(Clone, Debug, Default)]
pub struct ChaosStats {
    /// How often each attack was carried out.
    pub deeds: BTreeMap<Attack, usize>,
    /// How often each fault was injected.
    pub mishaps: BTreeMap<NodeFault, usize>,
    /// How often the rogue became leader.
    pub reigns: usize,
    /// The attack that each cluster has ended with.
    pub last_attacks: Vec<LastAttack>,
    /// The number of exchanges.
    pub exchanges: usize,
    /// How often the invariants were checked.
    pub checks: usize,
}

impl fmt::Display for ChaosStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { deeds, mishaps, reigns, last_attacks, exchanges, checks } = self;
        write!(f, "{exchanges} exchanges, {checks} checks, led {reigns} times; ")?;
        write!(f, "{deeds:?}; {mishaps:?}; {last_attacks:?}")
    }
}

struct Mix {
    stage: RogueCluster,
    network: Network,
    random: ChaCha8Rng,
    mails: Vec<SealedMail>,
    seen: Vec<(ExchangeId, Verdict)>,
    counts: ChaosStats,
}

/// Runs the test for at least `length`, and ends with a check of the invariants. Call it inside a sandbox. `level` is
/// that of [`Settings`].
///
/// # Errors
///
/// Lists the violations. The rounds since the last check are logged on standard output.
pub async fn run(seed: u64, length: Duration, level: Option<u16>) -> anyhow::Result<ChaosStats> {
    let network = Network::start(HONEST, seed).await?;
    let mut settings = Settings { nodes: HONEST + 1, level, ..Settings::default() };
    let mut attacks = DEEDS.to_vec();
    let resets_log = level.is_some_and(|level| level <= LAST_LEVEL_WITH_RESETS);
    if !resets_log {
        attacks.retain(|attack| *attack != Attack::Reign);
        settings.skew_millis = SHORT_SKEW_MILLIS;
    }
    let stage = Box::pin(start_cluster(settings)).await?;
    let random = ChaCha8Rng::seed_from_u64(seed);
    let mut mix = Mix { stage, network, random, mails: vec![], seen: vec![], counts: ChaosStats::default() };
    let began = Instant::now();
    loop {
        for _ in 0..ROUNDS {
            let attack = *attacks.choose(&mut mix.random).unwrap_or(&Attack::Silence);
            Box::pin(mix.run_round(attack)).await?;
        }
        Box::pin(mix.heal_and_check()).await.with_context(|| format!("after {:?}", began.elapsed()))?;
        if !resets_log {
            Box::pin(mix.run_last_attack()).await.with_context(|| format!("after {:?}", began.elapsed()))?;
        }
        println!("{:?}: {}", began.elapsed(), mix.counts);
        if began.elapsed() >= length {
            return Ok(mix.counts);
        }
        if !resets_log {
            mix.stage = Box::pin(start_cluster(settings)).await?;
        }
    }
}

async fn start_cluster(settings: Settings) -> anyhow::Result<RogueCluster> {
    // The rogue is outside, where the clients are; so is the node whose place it takes.
    let hosts: Vec<IpAddr> = (0..=HONEST).map(|host| Network::address(host).into()).collect();
    let mut cluster = Cluster::create_on_hosts(settings, &hosts)?;
    for (index, node) in cluster.nodes.iter_mut().enumerate().take(HONEST) {
        let namespace = format!("--net=/run/netns/{}", Network::namespace(index));
        node.set_wrapper(["nsenter", &namespace, "--"], vec![]);
    }
    RogueCluster::start_from(cluster, RogueRole::Member(HONEST)).await
}

impl Mix {
    async fn run_round(&mut self, deed: Attack) -> anyhow::Result<()> {
        let mut mishap = *MISHAPS.choose(&mut self.random).unwrap_or(&NodeFault::None);
        let mut node = self.random.gen_range(0..HONEST);
        let mut branch = None;
        if deed == Attack::Reign {
            // Without the leader the others need the rogue's grant to elect anybody, and it has all that they have.
            let (leads, log) = self.leader_and_log_tip().await?;
            (branch, node) = (Some(log), leads);
            mishap = if self.random.r#gen() { NodeFault::Kill } else { NodeFault::Stopped };
        }
        println!("{deed:?}, {mishap:?} of node {node}");
        *self.counts.deeds.entry(deed).or_default() += 1;
        *self.counts.mishaps.entry(mishap).or_default() += 1;
        let mut contested = Vec::new();
        for _ in 0..self.random.gen_range(2..5) {
            contested.push(self.stage.seal()?);
        }
        self.counts.exchanges += contested.len();
        self.inject_fault(mishap, node, deed == Attack::Reign)?;
        let later = if deed == Attack::Reign { 3000..6000 } else { 100..2500 };
        let later = Duration::from_millis(self.random.gen_range(later));
        let parties = party_requests(&self.stage, &contested, &mut self.random)?;
        let mut random = ChaCha8Rng::from_rng(&mut self.random)?;
        let seen = {
            let (stage, network) = (&self.stage, &self.network);
            let process = stage.cluster.process_id(node);
            let rogue = run_attack(stage, deed, branch, &contested, &mut random);
            let ends = async {
                tokio::time::sleep(later).await;
                match mishap {
                    // In the middle of it all.
                    NodeFault::Kill => send_signal(process, "KILL"),
                    NodeFault::Stopped => send_signal(process, "CONT"),
                    _ => network.set_all(Link::CLEAR),
                }
            };
            let (seen, led, ()) = tokio::join!(join_all(parties), rogue, ends);
            self.counts.reigns += usize::from(led?);
            seen
        };
        self.seen.extend(seen.into_iter().flatten());
        self.mails.extend(contested);
        if mishap == NodeFault::Kill {
            self.stage.cluster.kill(node)?;
            self.stage.cluster.launch(node)?;
        }
        Ok(())
    }

    fn inject_fault(&mut self, mishap: NodeFault, node: usize, at_once: bool) -> anyhow::Result<()> {
        match mishap {
            NodeFault::Kill if at_once => self.stage.cluster.signal(node, "KILL")?,
            NodeFault::None | NodeFault::Kill => {}
            NodeFault::Isolated => self.network.isolate(node),
            NodeFault::Parted => self.network.partition(&[node]),
            NodeFault::Stopped => self.stage.cluster.signal(node, "STOP")?,
        }
        Ok(())
    }

    /// Clears the rogue's blame as an operator, because nobody elects a convicted member.
    async fn clear_blame(&self) -> anyhow::Result<()> {
        let (dir, liar) = (self.stage.cluster.path().display().to_string(), self.stage.rogue_name());
        let words = ["blame", "clear", &liar, "--yes", "--cluster-name", "test", "--dir", &dir];
        run_command("fairpostctl", words, b"").await?;
        Ok(())
    }

    /// Returns the leader's index and the tip of its log. Reads the tip from a follower, which it restarts.
    async fn leader_and_log_tip(&mut self) -> anyhow::Result<(usize, LogBranch)> {
        self.clear_blame().await?;
        let honest = self.stage.honest.clone();
        loop {
            wait_for_equal_raft_logs(&self.stage.cluster, &honest).await?;
            let cluster = &mut self.stage.cluster;
            let leads = cluster.leader_among(&honest).await?;
            let follower = *honest.iter().find(|node| **node != leads).context("nobody follows")?;
            // A killed server would lose the ledger's entries that it has not flushed.
            cluster.stop(follower).await?;
            let branch = LogBranch::from_stopped_node(cluster, follower).await?;
            cluster.launch(follower)?;
            cluster.wait_ready(follower).await?;
            // Exchanges that are contested from before may have gone on.
            let status = cluster.status(leads).await?;
            if status.role == "leader" && status.last_log_index == log_id_encoding::within(branch.last.index)
            {
                return Ok((leads, branch));
            }
        }
    }

    /// Heals the network, and silences the rogue.
    fn heal(&mut self) -> anyhow::Result<()> {
        self.network.set_all(Link::CLEAR);
        self.stage.rogue.set_share_handler(|_, _| None);
        self.stage.rogue.set_higher_vote(None);
        self.stage.rogue.set_following(false);
        self.stage.rogue.refuse_parties();
        for node in self.stage.honest.clone() {
            ensure!(self.stage.cluster.poll_exit(node)?.is_none(), "node {node} has ended by itself");
        }
        Ok(())
    }

    async fn heal_and_check(&mut self) -> anyhow::Result<()> {
        self.heal()?;
        for node in self.stage.honest.clone() {
            self.stage.cluster.wait_ready(node).await?;
        }
        let mut mails: Vec<&mut SealedMail> = self.mails.iter_mut().collect();
        Box::pin(self.stage.check_invariants(&mut mails, &self.seen)).await?;
        self.mails.clear();
        self.seen.clear();
        self.counts.checks += 1;
        Ok(())
    }
}

fn send_signal(process: Option<u32>, signal: &str) {
    let Some(process) = process else { return };
    // It may have ended.
    let _ = crate::kill_command().args([&format!("-{signal}"), &process.to_string()]).status();
}

/// Builds two random requests for each mail, each to a random node. A future returns the verdict that it got.
fn party_requests<'s>(
    stage: &'s RogueCluster,
    contested: &'s [SealedMail],
    random: &mut ChaCha8Rng,
) -> anyhow::Result<Vec<impl Future<Output = Option<(ExchangeId, Verdict)>> + use<'s>>> {
    let mut asked = Vec::new();
    for sealed in contested {
        for _ in 0..2 {
            let first = Some(random.gen_range(0..=HONEST));
            let options = Options { first, deadline: TRY, ..Options::default() };
            let client = Client::new(stage.cluster.trust.clone(), options)?;
            let (what, later) = (random.gen_range(0..5), Duration::from_millis(random.gen_range(0..300)));
            asked.push(async move {
                tokio::time::sleep(later).await;
                let (sender, recipient) = (&stage.people.sender, &stage.people.recipient);
                let outcome = match what {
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
                // In a storm some are not served.
                outcome.ok().map(|outcome| (sealed.exchange(), outcome.verdict))
            });
        }
    }
    Ok(asked)
}

/// Makes the rogue carry out an attack. Returns whether the rogue became leader.
async fn run_attack(
    stage: &RogueCluster,
    deed: Attack,
    branch: Option<LogBranch>,
    contested: &[SealedMail],
    random: &mut ChaCha8Rng,
) -> anyhow::Result<bool> {
    let (rogue, cluster) = (&stage.rogue, &stage.cluster);
    rogue.set_higher_vote(None);
    rogue.refuse_parties();
    let (secret, salt) = (rogue.key_share().clone(), random.r#gen::<usize>());
    match deed {
        Attack::Silence => rogue.set_share_handler(|_, _| None),
        // In all others it gives its share of what suits the asker.
        Attack::Shares => rogue.set_share_handler(move |asker, exchange| {
            let kind = salt.wrapping_add(usize::from(asker)) % 5;
            let verdict = Verdict::ALL.get(kind).copied().unwrap_or(Verdict::Released);
            let mut share = secret.share(verdict, exchange).to_bytes().to_vec();
            if kind == 4 {
                share.truncate(100);
            }
            Some((verdict, share))
        }),
        _ => rogue.set_share_handler(move |asker, exchange| {
            let verdict =
                if (salt >> (asker % 32)) & 1 == 0 { Verdict::Released } else { Verdict::Withdrawn };
            Some((verdict, secret.share(verdict, exchange).to_bytes().to_vec()))
        }),
    }
    match deed {
        Attack::Silence | Attack::Shares => {}
        Attack::Votes => cast_false_votes(stage, contested, random).await,
        Attack::Roots => sign_conflicting_roots(stage).await,
        Attack::Boasts => {
            let term = [u64::MAX, 1 << 40, 50].choose(random).copied().unwrap_or(u64::MAX);
            rogue.set_higher_vote(Some(RaftVote::new_committed(term, rogue.id())));
        }
        Attack::Forgeries => {
            for sealed in contested {
                let evidence = stage.before.nro().bytes();
                let forged = Verdict::ALL
                    .map(|verdict| crate::rogue_cluster::party_command(verdict, sealed, Some(evidence)));
                for node in &stage.honest {
                    // Whoever leads answers.
                    let _ = rogue.forward(cluster, *node, &forged).await;
                }
            }
        }
        Attack::Denials => {
            let kind = random.gen_range(0..3);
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
        Attack::Reign => {
            if let Some(branch) = branch {
                return Box::pin(fork_log_as_leader(stage, branch, contested, random)).await;
            }
        }
    }
    Ok(false)
}

/// Votes for, and acknowledges, leaves that were never committed.
async fn cast_false_votes(stage: &RogueCluster, contested: &[SealedMail], random: &mut ChaCha8Rng) {
    let Ok(status) = stage.cluster.status(0).await else { return };
    for sealed in contested {
        let leaf = Leaf {
            exchange: sealed.exchange(),
            round: VotingRound::new(random.gen_range(1..4)).unwrap_or(VotingRound::FIRST),
            verdict: Verdict::ALL.choose(random).copied().unwrap_or(Verdict::Released),
            time: fairpost::now(),
            nro: sealed.nro().digest(),
            evidence: Some(Digest::of(b"evidence")),
        };
        let sequence = status.sequence + random.gen_range(0..4);
        let vote = stage.rogue.vote_for_leaves(sequence, (sequence, Digest::of(b"a log")), &[leaf]);
        for node in &stage.honest {
            // Some are away.
            let _ = stage.rogue.cast_votes(&stage.cluster, *node, std::slice::from_ref(&vote)).await;
            let _ = stage.rogue.acknowledge(&stage.cluster, *node, &leaf).await;
        }
    }
}

/// Sends each honest node a vote with a different root of the evidence log.
async fn sign_conflicting_roots(stage: &RogueCluster) {
    for node in &stage.honest {
        let Ok((vote, leaves)) = stage.rogue.fetch_vote(&stage.cluster, *node, 1).await else { continue };
        let number = 2_000_000 + *node as u64;
        let other = Vote { log_root: Digest::of(&[*node as u8]), number, ..*vote.payload() };
        let _ =
            stage.rogue.cast_votes(&stage.cluster, *node, &[(stage.rogue.sign_vote(other), leaves)]).await;
    }
}

/// Wins an election, sends each node random entries for these mails, votes for some, and falls silent. Returns whether
/// the rogue was elected.
async fn fork_log_as_leader(
    stage: &RogueCluster,
    branch: LogBranch,
    contested: &[SealedMail],
    random: &mut ChaCha8Rng,
) -> anyhow::Result<bool> {
    let rogue = &stage.rogue;
    let Ok(Ok(reign)) = tokio::time::timeout(STAND, rogue.become_leader(branch.last)).await else {
        return Ok(false);
    };
    for node in &stage.honest {
        let mut own = branch.clone();
        for sealed in contested {
            let command: Command = match random.gen_range(0..4) {
                0 => stage.withdrawal(sealed)?,
                1 => stage.refusal(sealed)?,
                _ => stage.receipt(sealed)?,
            };
            let page = own.append(&rogue.identity, reign.leader(), fairpost::now(), &[command])?;
            // One that is away, or further than this log, does not take it.
            let shown =
                tokio::time::timeout(Duration::from_secs(2), reign.send_committed(*node, &page)).await;
            if !shown.is_ok_and(|shown| shown.is_ok()) {
                break;
            }
            if random.gen_bool(0.6) {
                let _ = stage.send_rogue_vote(&page, &[*node]).await;
            }
        }
    }
    tokio::time::sleep(Duration::from_millis(random.gen_range(0..1500))).await;
    Ok(true)
}
