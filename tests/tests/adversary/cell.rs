//! Runs one cell of the attack matrix: one behaviour of the rogue (the Byzantine member), in one role, with one ally.

use std::fmt;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use fairpost::SealedMail;
use fairpost_api::v1::{CommandResult, Outcome, PartyRequest, State};
use fairpost_proto::evidence::{MailReference, Nrr, Refusal, Withdrawal};
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry::Command;
use fairpost_proto::request::Method;
use fairpost_tests::rogue::run_attack_scenario;
use fairpost_tests::rogue_cluster::{RogueCluster, RogueRole};
use fairpost_tests::{Cluster, Settings, call, eventually, request, sign_request};
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tonic::{Code, Status};

/// The environment variable that sets the seed, to reproduce a failure.
pub(crate) const SEED_VARIABLE: &str = "FAIRPOST_ADVERSARY_SEED";
/// The timeout for one cell, including its checks.
const CELL_TIMEOUT: Duration = Duration::from_secs(600);

/// The seeded generator for all random choices.
pub(crate) type Random = ChaCha8Rng;

/// The rogue's role in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// The Raft leader, elected by the other members.
    Leader,
    /// The server that receives the parties' requests.
    Contact,
    /// A follower, which votes and gives signature shares.
    Follower,
}

/// The party that colludes with the rogue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ally {
    Nobody,
    Sender,
    Recipient,
}

impl fmt::Display for Ally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nobody => "nobody",
            Self::Sender => "the sender",
            Self::Recipient => "the recipient",
        })
    }
}

/// The exchanges of a cell, on which the invariants are checked.
#[derive(Default)]
pub(crate) struct Trace {
    pub(crate) mails: Vec<SealedMail>,
    /// The verdicts for which a party has received a token.
    pub(crate) party_verdicts: Vec<(ExchangeId, Verdict)>,
}

impl Trace {
    pub(crate) fn from_mails(mails: impl IntoIterator<Item = SealedMail>) -> Self {
        Self { mails: mails.into_iter().collect(), party_verdicts: vec![] }
    }
}

pub(crate) fn seed() -> u64 {
    static CHOSEN_SEED: OnceLock<u64> = OnceLock::new();
    *CHOSEN_SEED.get_or_init(|| match std::env::var(SEED_VARIABLE) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{SEED_VARIABLE} is {text:?}, expected a number")),
        Err(_) => rand::random(),
    })
}

/// Returns the generator for a behaviour's random choices. It depends on the seed, but not on which other tests run.
fn random(behaviour: &str, role: Role) -> Random {
    let name = format!("{behaviour} {role:?}");
    let salt = name.bytes().fold(0_u64, |salt, byte| salt.wrapping_mul(31).wrapping_add(u64::from(byte)));
    ChaCha8Rng::seed_from_u64(seed() ^ salt)
}

/// Runs the attack `attack` in `role` with each of `allies` in turn, and checks the invariants after each run. A rogue
/// leader gets a new cluster for each ally; the other roles reuse one cluster.
pub(crate) async fn run_cells(
    behaviour: &str,
    role: Role,
    allies: &[Ally],
    attack: impl AsyncFn(&mut RogueCluster, Ally, &mut Random) -> anyhow::Result<Trace>,
) {
    run_cells_with(Settings::default(), behaviour, role, allies, attack).await;
}

/// Like [`run_cells`], with these cluster settings.
pub(crate) async fn run_cells_with(
    settings: Settings,
    behaviour: &str,
    role: Role,
    allies: &[Ally],
    attack: impl AsyncFn(&mut RogueCluster, Ally, &mut Random) -> anyhow::Result<Trace>,
) {
    println!("{SEED_VARIABLE}={} {behaviour} as {role:?}", seed());
    let mut random = random(behaviour, role);
    let mut reusable = None;
    for ally in allies {
        let cell = format!("{behaviour} as {role:?}, allied to {ally}");
        let replay = || format!("{cell}; replay with {SEED_VARIABLE}={}", seed());
        let scenario = async || {
            let started_at = Instant::now();
            let mut setup = match reusable.take() {
                Some(setup) => setup,
                None => start_cluster(settings, role, &mut random).await?,
            };
            let ready = started_at.elapsed();
            let mut trace = Box::pin(attack(&mut setup, *ally, &mut random)).await?;
            let attacked_after = started_at.elapsed();
            let mut mails: Vec<&mut SealedMail> = trace.mails.iter_mut().collect();
            Box::pin(setup.check_invariants(&mut mails, &trace.party_verdicts)).await?;
            println!(
                "{cell}: the invariants hold; ready {ready:?}, attacked {attacked_after:?}, checked {:?}",
                started_at.elapsed()
            );
            anyhow::Ok(setup)
        };
        let result = tokio::time::timeout(CELL_TIMEOUT, run_attack_scenario(scenario)).await;
        let result = result.with_context(|| format!("the cell timed out after {CELL_TIMEOUT:?}")).flatten();
        let setup = result.with_context(replay).unwrap_or_else(|error| panic!("{error:?}"));
        reusable = (role != Role::Leader).then_some(setup);
    }
}

async fn start_cluster(settings: Settings, role: Role, random: &mut Random) -> anyhow::Result<RogueCluster> {
    let rogue_role = match role {
        Role::Leader => RogueRole::Leader,
        Role::Contact | Role::Follower => RogueRole::Follower(random.random_range(1..=3)),
    };
    let mut setup = RogueCluster::start(settings, rogue_role).await?;
    setup.honest.shuffle(random);
    Ok(setup)
}

/// Builds the signed request that a party sends for `method`.
pub(crate) fn party_request(
    setup: &RogueCluster,
    method: Method,
    sealed: &SealedMail,
    ally: Ally,
) -> PartyRequest {
    let people = &setup.people;
    let nro = sealed.nro();
    let (party, evidence) = match method {
        Method::Redeem => {
            let receipt = people.recipient.sign(Nrr(MailReference::to(nro))).unwrap();
            (&people.recipient, Some(receipt.bytes().to_vec()))
        }
        Method::Refuse => {
            let refusal = people.recipient.sign(Refusal(MailReference::to(nro))).unwrap();
            (&people.recipient, Some(refusal.bytes().to_vec()))
        }
        Method::Withdraw => {
            let withdrawal = people.sender.sign(Withdrawal(MailReference::to(nro))).unwrap();
            (&people.sender, Some(withdrawal.bytes().to_vec()))
        }
        Method::Status | Method::Proof if ally == Ally::Recipient => (&people.recipient, None),
        Method::Status | Method::Proof => (&people.sender, None),
    };
    let payload = request(setup.cluster.trust.cluster(), method, nro, evidence.as_deref());
    sign_request(party, payload, nro.bytes(), evidence.as_deref()).unwrap()
}

/// Sends a party's request to this node only.
pub(crate) async fn call_node(
    setup: &RogueCluster,
    node: usize,
    method: Method,
    sealed: &SealedMail,
) -> Result<Outcome, Status> {
    call(&setup.cluster.channel(node).unwrap(), method, party_request(setup, method, sealed, Ally::Nobody))
        .await
}

/// Sends `message` to one node, and returns its response. Retries transient errors, such as overload or a missing
/// leader.
pub(crate) async fn call_until_answered(
    setup: &RogueCluster,
    node: usize,
    method: Method,
    message: &PartyRequest,
) -> anyhow::Result<Outcome> {
    let channel = setup.cluster.channel(node)?;
    let transient_codes =
        [Code::Unavailable, Code::DeadlineExceeded, Code::ResourceExhausted, Code::Cancelled];
    let definite_response = eventually("a definite response from the node", async || {
        match call(&channel, method, message.clone()).await {
            Err(status) if transient_codes.contains(&status.code()) => None,
            response => Some(response),
        }
    });
    Ok(definite_response.await??)
}

/// Has the rogue forward `commands` to the leader, and retries if the leader has changed. Returns each command's
/// result.
pub(crate) async fn forward_to_leader(
    setup: &RogueCluster,
    commands: &[Command],
) -> anyhow::Result<Vec<CommandResult>> {
    let mut last_error = None;
    let results = eventually("a leader to accept the forwarded commands", async || {
        let leader = setup.cluster.leader_among(&setup.honest).await.ok()?;
        setup
            .rogue
            .forward(&setup.cluster, leader, commands)
            .await
            .map_err(|error| last_error = Some(error))
            .ok()
    });
    let results = results.await;
    results.with_context(|| format!("the last error: {last_error:?}"))
}

/// Polls a node until it reports the state of an exchange.
pub(crate) async fn wait_for_state(
    setup: &RogueCluster,
    node: usize,
    sealed: &SealedMail,
) -> anyhow::Result<State> {
    eventually("the node to report the exchange's state", async || setup.exchange_state(node, sealed).await)
        .await
}

/// Returns how many suspicions of leaders a node has heard of.
pub(crate) async fn suspicion_count(cluster: &Cluster, node: usize) -> anyhow::Result<u64> {
    let metrics = cluster.metrics(node).await?;
    let lines = metrics.lines().filter(|line| line.starts_with("fairpost_suspicions_total"));
    Ok(lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum())
}

/// Returns the verdict of `outcome` if its token verifies.
pub(crate) fn verified_verdict(
    setup: &RogueCluster,
    sealed: &SealedMail,
    outcome: &Outcome,
) -> Option<Verdict> {
    use fairpost_proto::threshold_signing::Token;
    use fairpost_proto::verify::check_token;
    let verdict = Verdict::ALL
        .into_iter()
        .find(|verdict| State::try_from(i32::from(verdict.code()) + 1) == Ok(outcome.state()))?;
    let token = Token::parse(&outcome.token).ok()?;
    let (key, cluster) = (setup.cluster.trust.public_key(), setup.cluster.trust.cluster());
    check_token(&key, cluster, verdict, sealed.exchange(), &token).ok().map(|()| verdict)
}
