//! Tests that nodes reject invalid snapshots from a Byzantine member.

use fairpost_api::v1::peer_client::PeerClient;
use fairpost_api::v1::{GetVotesRequest, RaftMessage};
use fairpost_node::config::Config;
use fairpost_node::store::{self, SnapshotRecord};
use fairpost_proto::merkle::MerkleFrontier;
use fairpost_tests::{
    Cluster, Parties, Settings, eventually, open_ledger, raft_group_request, rogue_cluster,
};
use fairpost_witness::ledger::{AppliedEntryRecord, DecidedMailRecord, LedgerState};
use sha2::{Digest as _, Sha256};
use tonic::{Code, Status};

use super::{
    assert_has_proof, delete_ledger, order_empty_entry, seal_and_open, start_with_eager_purge,
    wait_for_catch_up, wait_for_purge,
};
use crate::helpers::{connect, consensus_client_as, signed_vote_grants};

const BLOCK_RECORD: u8 = 1;
const EXCHANGE_RECORD: u8 = 2;
const STATE_RECORD: u8 = 3;

/// A snapshot's records, which a Byzantine member may alter.
#[derive(Clone)]
struct Snapshot {
    state: LedgerState,
    records: Vec<(u8, Vec<u8>)>,
    /// The snapshot's Raft log position and membership, in the consensus layer's encoding.
    position: Vec<u8>,
    voters: Vec<u8>,
}

/// A block, and its exchanges.
type BlockWithExchanges = (AppliedEntryRecord, Vec<DecidedMailRecord>);

impl Snapshot {
    /// Reads the snapshot of an honest node, which must be stopped.
    fn from_stopped_node(cluster: &Cluster, node: usize) -> Self {
        let config = Config::load(&cluster.nodes[node].config).unwrap();
        let (ledger, _folder) = open_ledger(&config, &cluster.trust).unwrap();
        let (mut records, stored) = (Vec::new(), ledger.records().unwrap());
        let read = stored.read(None, &mut |record| {
            match record {
                SnapshotRecord::State(_) | SnapshotRecord::Held(_) => {}
                SnapshotRecord::Block(bytes) => records.push((BLOCK_RECORD, bytes.to_vec())),
                SnapshotRecord::Exchange(bytes) => records.push((EXCHANGE_RECORD, bytes.to_vec())),
            }
            Ok::<_, store::Error>(())
        });
        read.unwrap();
        let (position, voters) = (stored.position.clone().unwrap(), stored.membership.clone().unwrap());
        Self { state: ledger.state(), records, position, voters }
    }

    /// Applies `change` to the blocks, and recomputes the state and all positions to match.
    fn rearrange(&mut self, change: impl Fn(&mut [BlockWithExchanges])) {
        let mut blocks: Vec<BlockWithExchanges> = Vec::new();
        for (kind, record) in self.records.drain(..) {
            if kind == BLOCK_RECORD {
                blocks.push((AppliedEntryRecord::parse(&record).unwrap(), Vec::new()));
            } else {
                blocks.last_mut().unwrap().1.push(DecidedMailRecord::parse(&record).unwrap());
            }
        }
        change(&mut blocks);
        self.state = LedgerState::empty();
        for (block, exchanges) in blocks {
            for leaf in &block.leaves {
                self.state.log.push(leaf.hash());
            }
            (self.state.sequence, self.state.header_digest, self.state.time) =
                (block.sequence, block.header_digest, block.time);
            let block = self.state.finish_block(block.index, block.leaves);
            self.records.push((BLOCK_RECORD, block.to_bytes()));
            for (mut exchange, index) in exchanges.into_iter().zip(0..) {
                (exchange.sequence, exchange.leaf_index) = (block.sequence, index);
                self.records.push((EXCHANGE_RECORD, exchange.to_bytes()));
            }
        }
    }

    /// Returns the index of the last record of this kind.
    fn last(&self, kind: u8) -> usize {
        self.records.iter().rposition(|(found, _)| *found == kind).unwrap()
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let state = (STATE_RECORD, self.state.to_bytes());
        for (kind, record) in [&state].into_iter().chain(&self.records) {
            bytes.push(1);
            bytes.extend((record.len() as u32 + 1).to_be_bytes());
            bytes.push(*kind);
            bytes.extend(record);
        }
        bytes.push(0);
        bytes.extend((self.records.len() as u64 + 1).to_be_bytes());
        let digest = Sha256::digest(&bytes);
        bytes.extend(digest);
        bytes
    }
}

const ROGUE: usize = 3;
const TERM: u64 = 1000;

/// Encodes the header that precedes the records: version, a leader's vote in a high term, the snapshot's position, the
/// members, a name, and these members' vote grants.
fn encode_header(cluster: &Cluster, voter_indexes: &[usize]) -> Vec<u8> {
    let numbers =
        |numbers: &[u64]| numbers.iter().flat_map(|number| number.to_be_bytes()).collect::<Vec<u8>>();
    let text = |text: &str| [&(text.len() as u16).to_be_bytes()[..], text.as_bytes()].concat();
    let last = numbers(&[TERM - 1, ROGUE as u64, 1_000_000]);
    let view = cluster.trust.view();
    let member = |(id, member): (u64, &fairpost_proto::cluster_config::Member)| {
        [numbers(&[id]), text(&member.name), text(&member.address)].concat()
    };
    let members: Vec<Vec<u8>> = (0..).zip(view.members()).map(member).collect();
    let voters = [&[0, 0, 1, 0, 4][..], &numbers(&[0, 1, 2, 3]), &[0, 4], &members.concat()].concat();
    encode_header_with(cluster, voter_indexes, TERM, &last, &voters)
}

/// Like [`encode_header`], with this term, position and membership.
fn encode_header_with(
    cluster: &Cluster,
    voter_indexes: &[usize],
    term: u64,
    last: &[u8],
    voters: &[u8],
) -> Vec<u8> {
    let leader = [term, ROGUE as u64].map(u64::to_be_bytes).concat();
    let grants = signed_vote_grants(cluster, voter_indexes, ROGUE, term);
    [&[1][..], &leader, &[1, 1], last, voters, &[0, 3], b"lie", &grants].concat()
}

/// Sends a snapshot as a leader with three genuine vote grants, and returns the refusal. `repeated` follows the bytes
/// without end.
async fn send(cluster: &Cluster, to: usize, bytes: Vec<u8>, repeated: Option<Vec<u8>>) -> Status {
    send_with_header(encode_header(cluster, &[0, 1, ROGUE]), cluster, to, bytes, repeated).await
}

async fn send_with_header(
    header: Vec<u8>,
    cluster: &Cluster,
    to: usize,
    bytes: Vec<u8>,
    repeated: Option<Vec<u8>>,
) -> Status {
    install(header, cluster, to, bytes, repeated).await.unwrap_err()
}

async fn install(
    header: Vec<u8>,
    cluster: &Cluster,
    to: usize,
    bytes: Vec<u8>,
    repeated: Option<Vec<u8>>,
) -> Result<(), Status> {
    let chunk = |body: &[u8]| RaftMessage { body: body.to_vec() };
    let mut chunks = vec![chunk(&header)];
    chunks.extend(bytes.chunks(1 << 20).map(chunk));
    let endless =
        repeated.into_iter().flat_map(move |repeated| std::iter::repeat_with(move || chunk(&repeated)));
    let mut client = consensus_client_as(cluster, ROGUE, to);
    let chunks = tokio_stream::iter(chunks.into_iter().chain(endless));
    client.install_snapshot(raft_group_request(cluster.trust.cluster(), chunks)).await.map(drop)
}

/// Delivers mails until all logs end with an entry that has a leaf. The forgeries need one to alter. Also, members
/// don't broadcast their votes on an empty entry, so the two other honest ones could not show a quorum's.
async fn end_log_with_a_leaf(cluster: &Cluster, people: &Parties) {
    let last_sequence = async || {
        rogue_cluster::wait_for_equal_raft_logs(cluster, &[0, 1, 2, 3]).await.unwrap();
        cluster.status(ROGUE).await.unwrap().sequence
    };
    let takes_one_entry = async || {
        let before = last_sequence().await;
        seal_and_open(cluster, people, 0).await;
        (last_sequence().await == before + 1).then_some(())
    };
    Box::pin(eventually("a mail that takes one entry", takes_one_entry)).await.unwrap();
}

type Forgery<'a> = &'a dyn Fn(&mut Snapshot);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_node_rejects_an_invalid_snapshot_and_keeps_running() {
    let (mut cluster, people) = start_with_eager_purge(Settings::default()).await;
    for node in [0, 1, 2, 3] {
        seal_and_open(&cluster, &people, node).await;
    }
    // A client's retry on a slow machine causes such an entry.
    order_empty_entry(&cluster).await;
    end_log_with_a_leaf(&cluster, &people).await;
    // The last member becomes Byzantine.
    cluster.stop(3).await.unwrap();
    let intact = Snapshot::from_stopped_node(&cluster, 3);
    let (block, exchange) = (intact.last(BLOCK_RECORD), intact.last(EXCHANGE_RECORD));
    let edit_exchange = |snapshot: &mut Snapshot, edit: &dyn Fn(&mut DecidedMailRecord)| {
        let mut parsed = DecidedMailRecord::parse(&snapshot.records[exchange].1).unwrap();
        edit(&mut parsed);
        snapshot.records[exchange].1 = parsed.to_bytes();
    };
    let forgeries: [(&str, &str, Forgery<'_>); 9] = [
        ("another NRO", "evidence", &|snapshot| edit_exchange(snapshot, &|exchange| exchange.nro.push(0))),
        ("no evidence", "deletion is allowed only", &|snapshot| {
            let now = snapshot.state.time;
            edit_exchange(snapshot, &|exchange| *exchange = exchange.clone().without_evidence(now));
        }),
        ("a backdated erasure", "has the Merkle leaf", &|snapshot| {
            let now = snapshot.state.time;
            edit_exchange(snapshot, &|exchange| {
                exchange.leaf.time = fairpost_proto::ids::Timestamp::EPOCH;
                *exchange = exchange.clone().without_evidence(now);
            });
        }),
        ("a missing exchange", "but has no record", &|snapshot| _ = snapshot.records.remove(exchange)),
        ("a missing block", "expected", &|snapshot| _ = snapshot.records.remove(block)),
        ("another leaf", "its leaves give", &|snapshot| {
            let mut parsed = AppliedEntryRecord::parse(&snapshot.records[block].1).unwrap();
            let leaf = parsed.leaves.first_mut().unwrap();
            leaf.nro = fairpost_proto::ids::Digest::of(b"another");
            snapshot.records[block].1 = parsed.to_bytes();
        }),
        ("a time to come", "skew ahead", &|snapshot| {
            snapshot.state.time = fairpost::now().plus(fairpost_proto::ids::Span::from_seconds(3600));
        }),
        ("less than is here", "fork detected", &|snapshot| {
            snapshot.state.sequence -= 1;
        }),
        ("a record of no kind", "kind Some(9)", &|snapshot| snapshot.records[block].0 = 9),
    ];
    // The sender has too few vote grants, or none.
    for voter_indexes in [&[0, ROGUE][..], &[]] {
        let refused =
            send_with_header(encode_header(&cluster, voter_indexes), &cluster, 0, intact.encode(), None)
                .await;
        let expected = format!(
            "presents {} signed vote grants for term {TERM}, but a leader needs 3",
            voter_indexes.len()
        );
        assert!(refused.message().contains(&expected), "{refused:?}");
    }

    for (what, expected, forge) in forgeries {
        let mut snapshot = intact.clone();
        forge(&mut snapshot);
        let refused = send(&cluster, 0, snapshot.encode(), None).await;
        assert_eq!(refused.code(), Code::InvalidArgument, "{what}: {refused:?}");
        assert!(refused.message().contains(expected), "{what}: {refused:?}");
    }

    // The records are genuine, but the Raft position is far beyond the log's end, which would block every election.
    let refused = send(&cluster, 0, intact.encode(), None).await;
    assert!(refused.message().contains("0 other members have committed entry 1000000"), "{refused:?}");
    let mut far_ahead = intact.clone();
    let mut last = AppliedEntryRecord::parse(&far_ahead.records[block].1).unwrap();
    last.index = 1_000_001;
    far_ahead.records[block].1 = last.to_bytes();
    let refused = send(&cluster, 0, far_ahead.encode(), None).await;
    assert!(refused.message().contains("end at entry 1000000"), "{refused:?}");

    // The snapshot is truncated, corrupted in transit, or endless.
    let packed = intact.encode();
    let cut = send(&cluster, 0, packed[..packed.len() - 1].to_vec(), None).await;
    assert!(cut.message().contains("more bytes expected"), "{cut:?}");
    let mut changed = packed.clone();
    *changed.last_mut().unwrap() ^= 1;
    let changed = send(&cluster, 0, changed, None).await;
    assert!(changed.message().contains("SHA-256"), "{changed:?}");
    let without_end = packed[..packed.len() - 41].to_vec();
    let repeated =
        [&[1][..], &(intact.records[block].1.len() as u32 + 1).to_be_bytes(), &[BLOCK_RECORD]].concat();
    let repeated = [repeated, intact.records[block].1.clone()].concat();
    let endless = send(&cluster, 0, without_end, Some(repeated)).await;
    assert!(endless.message().contains("follows block"), "{endless:?}");

    // The snapshot has a longer log that nobody has signed. A node that waited for signatures would time out, and give
    // another error.
    let mut unsigned = intact.clone();
    unsigned.state.sequence += 1;
    let mut log = MerkleFrontier::new();
    log.push(fairpost_proto::ids::Digest::of(b"a leaf of my own"));
    unsigned.state.log = log;
    let refused = send(&cluster, 1, unsigned.encode(), None).await;
    assert!(refused.message().contains("0 members confirmed"), "{refused:?}");

    // The honest nodes still decide mails, and follow the leader that they elected.
    for node in 0..3 {
        cluster.wait_ready(node).await.unwrap();
        let status = cluster.status(node).await.unwrap();
        assert!(status.term < 1000, "{status:?}");
        seal_and_open(&cluster, &people, node).await;
    }
    let data = Config::load(&cluster.nodes[0].config).unwrap().data;
    assert!(
        data.join("ledger").is_dir() && !data.join("ledger-2").exists(),
        "the refused snapshots leave no ledger behind"
    );
    let text = cluster.metrics(0).await.unwrap();
    let refused = text.lines().find(|line| line.starts_with("fairpost_snapshots_refused_total")).unwrap();
    assert!(refused.ends_with(" 14"), "{refused}");
}

/// Forces elections until the term exceeds `term`, as it would if the members had really granted their votes in it.
async fn elect_beyond_term(cluster: &mut Cluster, term: u64) {
    loop {
        let leader = cluster.leader().await.unwrap();
        if cluster.status(leader).await.unwrap().term > term {
            break;
        }
        cluster.stop(leader).await.unwrap();
        cluster.launch(leader).unwrap();
        cluster.wait_each_ready(0..4).await.unwrap();
    }
}

type Rearrangement<'a> = &'a dyn Fn(&mut [BlockWithExchanges]);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn snapshots_with_moved_exchanges_or_a_wrong_head_are_rejected_even_without_a_ledger() {
    let (mut cluster, people) = start_with_eager_purge(Settings::default()).await;
    let early = seal_and_open(&cluster, &people, 0).await;

    order_empty_entry(&cluster).await;
    let mut peer = PeerClient::new(connect(&cluster, 1, 0));
    let short = GetVotesRequest { history: vec![7; 31], ..GetVotesRequest::default() };
    let refused = peer.get_votes(short).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::InvalidArgument, "a history digest must be 32 bytes long")
    );
    let mut last = seal_and_open(&cluster, &people, 1).await;
    for node in [2, 3, 0] {
        last = seal_and_open(&cluster, &people, node).await;
    }
    wait_for_purge(&cluster, &[0, 1, 2, 3]).await;
    rogue_cluster::wait_for_equal_raft_logs(&cluster, &[0, 1, 2, 3]).await.unwrap();
    cluster.stop(ROGUE).await.unwrap();
    let intact = Snapshot::from_stopped_node(&cluster, ROGUE);
    let index = u64::from_be_bytes(intact.position[16..].try_into().unwrap());
    for node in 0..3 {
        // Each honest node has a quorum certificate for the last mail.
        assert_has_proof(&cluster, node, &people, &last).await;
        let applied = async || (cluster.status(node).await.ok()?.applied_index >= index).then_some(());
        eventually("the honest node to apply the rogue's last entry", applied).await.unwrap();
    }

    // The rogue's snapshot is now older than the victim's log, and an idle cluster has to supply the rest.
    order_empty_entry(&cluster).await;

    // The leader loses its ledger, and the remaining two cannot elect a leader that would send it a snapshot.
    let victim = cluster.leader().await.unwrap();
    // The rogue uses a term that the victim cannot have reached before it is killed.
    let term = cluster.status(victim).await.unwrap().term + 10;
    cluster.kill(victim).unwrap();
    delete_ledger(&cluster, victim);
    let before = cluster.log(victim).len();
    cluster.launch(victim).unwrap();
    let serves = async || cluster.log(victim).get(before..)?.contains("serving").then_some(());
    eventually("the node to start without its ledger", serves).await.unwrap();

    let forgeries: [(&str, Rearrangement<'_>); 2] = [
        ("an exchange under the next entry", &|blocks| {
            let decides = |position: usize| !blocks[position].0.leaves.is_empty();
            let position =
                (1..blocks.len()).find(|position| decides(position - 1) && !decides(*position)).unwrap();
            let (before, rest) = blocks.split_at_mut(position);
            let (from, to) = (before.last_mut().unwrap(), rest.first_mut().unwrap());
            std::mem::swap(&mut from.0.leaves, &mut to.0.leaves);
            std::mem::swap(&mut from.1, &mut to.1);
            to.0.time = from.0.time;
        }),
        ("a wrong last head", &|blocks| {
            blocks.last_mut().unwrap().0.header_digest = fairpost_proto::ids::Digest::of(b"another head");
        }),
    ];
    let header = || encode_header_with(&cluster, &[0, 1, ROGUE], term, &intact.position, &intact.voters);
    for (what, forge) in forgeries {
        let mut snapshot = intact.clone();
        snapshot.rearrange(forge);
        assert_eq!(
            snapshot.state.log.root(),
            intact.state.log.root(),
            "{what}: the evidence log is still the one that a quorum has signed"
        );
        let refused = send_with_header(header(), &cluster, victim, snapshot.encode(), None).await;
        let expected = format!("0 other members have committed entry {index} with");
        assert!(refused.message().contains(&expected), "{what}: {refused:?}");
    }
    // A genuine snapshot is accepted even from the rogue.
    install(header(), &cluster, victim, intact.encode(), None).await.unwrap();

    cluster.launch(ROGUE).unwrap();
    cluster.wait_each_ready(0..4).await.unwrap();
    elect_beyond_term(&mut cluster, term).await;
    let late = seal_and_open(&cluster, &people, victim).await;
    wait_for_catch_up(&cluster, victim, (victim + 1) % 4).await;
    for sealed in [&early, &last, &late] {
        assert_has_proof(&cluster, victim, &people, sealed).await;
    }
}
