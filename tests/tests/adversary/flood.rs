//! Tests that a Byzantine member cannot block exchanges by continuously flooding the other members with authenticated
//! peer requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use fairpost_api::v1::peer_client::PeerClient;
use fairpost_api::v1::{
    BallotVote, CastVotesRequest, CompareEntriesRequest, ForwardRequest, GetSharesRequest,
    GetStatementRequest, GetVotesRequest, SuspectRequest,
};
use fairpost_proto::ids::{Digest, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Command, EntryHeader};
use fairpost_tests::rogue_cluster::RogueCluster;
use fairpost_tests::{eventually, open, prove, test_mail};
use futures::stream;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;
use tonic::Request;
use tonic::transport::Channel;

use crate::cell::{Ally, Random, Role, Trace, forward_to_leader, run_cells};

/// How long the flood lasts with each mix of calls.
const FLOOD_DURATION: Duration = Duration::from_secs(8);
/// How many calls are in flight at each node.
const CALLS_PER_NODE: usize = 8;
/// A node verifies at most 64 forged votes of one member in each tenth of a second.
const MAX_FORGED_VOTES_PER_SECOND: f64 = 640.0;
/// The size of a command that decides nothing, and nearly fills an entry.
const LARGE_COMMAND_BYTES: usize = 4_000_000;
const HEADERS_PER_CALL: u64 = 64;
/// How long the rogue waits before it abandons an expensive call.
const ABANDON_TIMEOUT: Duration = Duration::from_millis(50);

/// A kind of call.
#[derive(Clone, Copy)]
enum Kind {
    /// Many valid commands.
    Forward,
    /// Requests for shares of unknown exchanges.
    Shares,
    /// Votes with invalid signatures.
    ForgedVotes,
    /// All votes of a thousand entries.
    Votes,
    /// A request for a statement on an unknown exchange.
    Statement,
    /// Malformed suspicions.
    Suspicions,
    /// Many headers that conflict with a large entry. The rogue abandons the call before the response.
    Entries,
    /// A comparison of the node's log with one that ends at a large entry. The rogue abandons this call too.
    Position,
}

/// All kinds except forged votes, whose sender is throttled and would send little else, and the abandoned calls.
const MIXED_KINDS: [Kind; 5] = [Kind::Forward, Kind::Shares, Kind::Votes, Kind::Statement, Kind::Suspicions];

/// The calls of one flood, and their payloads.
struct Load {
    kinds: Vec<Kind>,
    /// Valid commands for an exchange that is already decided.
    commands: Vec<Vec<u8>>,
    /// A vote with an invalid signature.
    vote: BallotVote,
    /// The rogue's own headers for the position of a large entry.
    heads: Vec<Vec<u8>>,
    /// A request to compare the node's log with one that has another entry at that position.
    position: GetVotesRequest,
}

/// Makes one call, of a random kind.
async fn call(channel: Channel, load: &Load, mut random: Random) {
    let mut peer = PeerClient::new(channel).max_decoding_message_size(64 << 20);
    let mut id = || {
        let mut id = vec![0; 32];
        random.fill_bytes(&mut id);
        id
    };
    let ids: Vec<Vec<u8>> = (0..1024).map(|_| id()).collect();
    let exchange = id();
    let set_timeout = |request: &mut Request<GetSharesRequest>| request.set_timeout(Duration::from_secs(3));
    // The responses are ignored.
    match load.kinds.choose(&mut random).copied().unwrap_or(Kind::Shares) {
        Kind::Forward => drop(peer.forward(ForwardRequest { commands: load.commands.clone() }).await),
        Kind::Shares => {
            let mut request = Request::new(GetSharesRequest { exchanges: ids });
            set_timeout(&mut request);
            if let Ok(response) = peer.get_shares(request).await {
                let mut responses = response.into_inner();
                while let Ok(Some(_)) = responses.message().await {}
            }
        }
        Kind::ForgedVotes => {
            let votes = vec![load.vote.clone(); 1024];
            let request = CastVotesRequest { votes, acknowledgements: vec![] };
            drop(peer.cast_votes(stream::iter(vec![request; 4])).await);
        }
        Kind::Votes => drop(
            peer.get_votes(GetVotesRequest { sequences: (0..1024).collect(), ..GetVotesRequest::default() })
                .await,
        ),
        Kind::Statement => {
            drop(peer.get_statement(GetStatementRequest { exchange, round: random.random() }).await)
        }
        Kind::Suspicions => {
            drop(peer.suspect(SuspectRequest { suspicions: vec![ids.concat(); 64], command: vec![] }).await)
        }
        Kind::Entries => {
            let mut request = Request::new(CompareEntriesRequest { heads: load.heads.clone() });
            request.set_timeout(ABANDON_TIMEOUT);
            drop(peer.compare_entries(request).await);
        }
        Kind::Position => {
            let mut request = Request::new(load.position.clone());
            request.set_timeout(ABANDON_TIMEOUT);
            drop(peer.get_votes(request).await);
        }
    }
}

/// Has the leader order a large command that decides nothing. Returns the rogue's conflicting headers for that entry,
/// and a request to compare the node's log with one that differs there and lacks the next entry.
async fn order_large_entry(setup: &RogueCluster) -> anyhow::Result<(Vec<Vec<u8>>, GetVotesRequest)> {
    let command =
        ClientCommand { verdict: Verdict::Expired, nro: vec![0; LARGE_COMMAND_BYTES], evidence: None };
    forward_to_leader(setup, &[Command::Party(command)]).await?;
    let leader = setup.cluster.leader_among(&setup.honest).await?;
    let (view, status) = (setup.cluster.trust.view(), setup.cluster.status(leader).await?);
    let sequence = status.sequence;
    let head = |term| EntryHeader {
        cluster: view.cluster(),
        epoch: view.epoch(),
        term,
        sequence,
        previous: Digest::of(b"another entry"),
        time: fairpost::now(),
        batch: Digest::of(b"another batch"),
    };
    let heads = (1..=HEADERS_PER_CALL).map(|term| setup.rogue.sign_header(head(term)).bytes().to_vec());
    // A log position is encoded as term, leader and index.
    let position = [0, 0, status.applied_index].map(u64::to_be_bytes).concat();
    let request = GetVotesRequest { sequences: vec![sequence + 1], position, ..GetVotesRequest::default() };
    Ok((heads.collect(), request))
}

/// Floods all honest nodes until the returned tasks are dropped.
fn flood(setup: &RogueCluster, load: &Arc<Load>, calls: &Arc<AtomicU64>, random: &mut Random) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for node in &setup.honest {
        for _ in 0..CALLS_PER_NODE {
            let channel = setup.rogue.channel(&setup.cluster, *node).unwrap();
            let (load, calls) = (Arc::clone(load), Arc::clone(calls));
            let mut random = Random::from_rng(&mut *random);
            tasks.spawn(async move {
                loop {
                    let next = Random::from_rng(&mut random);
                    call(channel.clone(), &load, next).await;
                    calls.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
    }
    tasks
}

/// Returns how many forged votes a node has verified.
async fn forged_vote_count(setup: &RogueCluster, node: usize) -> Option<f64> {
    let metrics = setup.cluster.metrics(node).await.ok()?;
    let forged = metrics.lines().filter(|line| line.starts_with("fairpost_invalid_votes_total"));
    Some(forged.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, long: slow"]
async fn a_flooding_member_blocks_no_exchange() {
    run_cells("flood", Role::Follower, &[Ally::Nobody], async |setup, _, random| {
        let sequence = setup.cluster.status(setup.honest[0]).await?.sequence;
        let (vote, leaves) = setup.rogue.fetch_vote(&setup.cluster, setup.honest[0], sequence).await?;
        let other = setup.cluster.trust.view().members()[setup.honest[1]].key_id();
        let forged = setup.rogue.forge_vote(*vote.payload(), other).bytes().to_vec();
        let command = setup.receipt(&setup.earlier_mail)?.to_bytes();
        let vote = BallotVote { vote: forged, leaves };
        let (heads, position) = order_large_entry(setup).await?;
        let (mut trace, first_flood_at) = (Trace::default(), Instant::now());
        // In the second mix, forged votes must not fill the queue of honest ones. In the third, abandoned calls must
        // not go on reading entries until they have taken all threads.
        for (kinds, min_calls) in [
            (MIXED_KINDS.to_vec(), 100),
            (vec![Kind::ForgedVotes], 0),
            (vec![Kind::Entries, Kind::Position], 100),
        ] {
            let (commands, vote) = (vec![command.clone(); 500], vote.clone());
            let load = Load { kinds, commands, vote, heads: heads.clone(), position: position.clone() };
            let (load, calls) = (Arc::new(load), Arc::new(AtomicU64::new(0)));
            let flooding = flood(setup, &load, &calls, random);
            let (started_at, before) = (Instant::now(), trace.party_verdicts.len());
            while started_at.elapsed() < FLOOD_DURATION || calls.load(Ordering::Relaxed) < min_calls {
                for node in &setup.honest {
                    let mut sealed = setup.seal()?;
                    let client = setup.client(*node)?;
                    anyhow::ensure!(
                        open(&client, &setup.people, &mut sealed).await? == test_mail(),
                        "the opened mail differs from the original"
                    );
                    prove(&client, &setup.people, &mut sealed).await?;
                    trace.party_verdicts.push((sealed.exchange(), Verdict::Released));
                    trace.mails.push(sealed);
                }
            }
            if min_calls == 0 {
                for node in &setup.honest {
                    let verified_count =
                        async || forged_vote_count(setup, *node).await.filter(|forged| *forged >= 64.0);
                    let forged = eventually("the node to verify 64 forged votes", verified_count).await?;
                    println!("node {node} has verified {forged} forged votes");
                    // On a slow machine there are fewer.
                    let limit = MAX_FORGED_VOTES_PER_SECOND * first_flood_at.elapsed().as_secs_f64();
                    anyhow::ensure!(forged < limit, "{forged} forged votes, {limit} at most");
                }
            }
            drop(flooding);
            println!(
                "{} calls, and {} exchanges",
                calls.load(Ordering::Relaxed),
                trace.party_verdicts.len() - before
            );
        }
        // Checking the last three mails is enough.
        trace.mails.drain(..trace.mails.len().saturating_sub(3));
        Ok(trace)
    })
    .await;
}
