//! Pre-populates the data directories of a never-started cluster with decided exchanges, for tests and benchmarks that
//! need a long history.
//!
//! The data is real: users with certificates from the cluster's CA, signatures, blocks and a quorum's votes, written by
//! the production storage code. Several threads sign it, and it is assembled without the ledger's per-command checks,
//! but a sample of the blocks also goes through [`ledger::apply`], which must produce the same result. Only
//! [`fill_with_tokens`] creates tokens. The Raft log is left empty, as if purged up to the ledger's position.

use std::collections::HashSet;
use std::convert::Infallible;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::thread;

use anyhow::{Context as _, ensure};
use ed25519_dalek::SigningKey;
use fairpost::ca::{Ca, Role};
use fairpost::identity::Identity;
use fairpost_node::config::Config;
use fairpost_node::consensus::LogStore;
use fairpost_node::host::clock;
use fairpost_node::keys::KeyShareFile;
use fairpost_node::signing::store::Store as WitnessStore;
use fairpost_node::store::{
    self, DataDir, Database, DatabaseKind, Ledger, LedgerOpenOptions, MemoryBudget, Writer,
};
use fairpost_ops::operator;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::delivery_terms::{Address, DeliveryTerms, Recipient, Sender, UncheckedTerms};
use fairpost_proto::evidence::{MailReference, Nro, Nrr};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Protocol, Span, Verdict};
use fairpost_proto::log_entry::{self, ClientCommand, Command, Entry, EntryHeader};
use fairpost_proto::os_rng;
use fairpost_proto::threshold_signing::{self, KeyShare, Message, Token};
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::Vote;
use fairpost_witness::ledger::{
    self, AppliedEntry, AppliedEntryRecord, DecidedMailRecord, LedgerState, MailOutcomeLookup,
    RecordedMailOutcome,
};
use fairpost_witness::signing::vote_tally::{self, CountedVote, Tally, VoteBitmap};
use rand::Rng as _;

use crate::dealer;

/// How many blocks are signed and written at once.
const BLOCKS_PER_BATCH: usize = 64;
/// One in this many blocks is compared with the result of [`ledger::apply`].
const BLOCK_CHECK_INTERVAL: usize = 64;
const MAIL_LIFETIME: Span = Span::from_seconds(3600);

/// The amount and shape of the data to generate.
#[derive(Clone, Copy, Debug)]
pub struct FillOptions {
    /// The number of exchanges, all with the verdict Released.
    pub exchanges: usize,
    pub exchanges_per_entry: usize,
    /// The number of users. Each both sends and receives.
    pub users: usize,
    /// The number of signing threads.
    pub threads: usize,
}

/// The size of the generated data.
#[derive(Clone, Copy, Debug)]
pub struct FillReport {
    /// The number of exchanges.
    pub exchanges: usize,
    /// The size of one node's ledger.
    pub ledger_bytes: u64,
    /// The size of one node's witness database.
    pub witness_bytes: u64,
}

/// A node's configuration and identity key.
struct Member {
    config: Config,
    identity: SigningKey,
}

/// Fills all nodes of the cluster that `fairpostctl init` created in this directory. No node may ever have run. Deals a
/// key if the cluster has none yet.
pub async fn fill(cluster: &Path, options: FillOptions) -> anyhow::Result<FillReport> {
    fill_all(cluster, options, false).await
}

/// Like [`fill`], but also creates every exchange's token.
pub async fn fill_with_tokens(cluster: &Path, options: FillOptions) -> anyhow::Result<FillReport> {
    fill_all(cluster, options, true).await
}

async fn fill_all(cluster: &Path, options: FillOptions, with_tokens: bool) -> anyhow::Result<FillReport> {
    let trust = cluster.join("cluster.trust");
    let trust = if trust.exists() { fairpost::trust::load(&trust)? } else { dealer::deal(cluster)? };
    let key = with_tokens.then(|| dealer::reconstruct_secret_key(cluster, &trust)).transpose()?;
    let mut members = Vec::new();
    for member in trust.view().members() {
        let config = Config::load(&cluster.join(&member.name).join("fairpostd.toml"))?;
        ensure!(!config.data.exists(), "{} has data already", member.name);
        let identity = operator::read_key(&config.identity)?;
        members.push(Member { config, identity });
    }
    let people = create_users(&cluster.join("ca"), options)?;
    let first = members.first().context("a cluster without members")?;
    let (ledger, folder) = open_ledger(&first.config, &trust)?;
    let mut witnesses = Vec::new();
    for member in &members {
        let folder = if member.config.name == first.config.name {
            Arc::clone(&folder)
        } else {
            Arc::new(DataDir::open(&member.config.data, &data_directory_owner(&member.config, &trust))?)
        };
        create_raft_log(&member.config, &folder).await?;
        witnesses.push(Witness::open(member, &trust, folder).await?);
    }
    let mut state = LedgerState::empty();
    while (state.log.size() as usize) < options.exchanges {
        let missing = options.exchanges - state.log.size() as usize;
        let count = missing.min(BLOCKS_PER_BATCH * options.exchanges_per_entry);
        let signed = parallel_map(options.threads, &vec![(); count], |()| release_command(&trust, &people))?;
        let mut blocks = Vec::new();
        for commands in signed.chunks(options.exchanges_per_entry) {
            let applied = apply_commands(trust.view(), &first.identity, &state, commands)?;
            state = applied.state.clone();
            ledger
                .commit(
                    applied_log_id(&state).into(),
                    Some(encode_membership(trust.view()).into()),
                    Some(&applied),
                )
                .await?;
            blocks.push(applied.block);
        }
        if let Some(key) = &key {
            let leaves: Vec<Leaf> = blocks.iter().flat_map(|block| block.leaves.iter().copied()).collect();
            ledger
                .put_tokens(&parallel_map(options.threads, &leaves, |leaf| release_token(&trust, key, leaf))?)
                .await?;
        }
        for witness in &witnesses {
            witness.vote(trust.view(), &members, &blocks).await?;
            witness.store.prune_unlogged_mails(&ledger).await?;
        }
    }
    // A running server does this continuously.
    if let Some(witness) = witnesses.first().filter(|_| with_tokens) {
        ledger
            .summarize_proofs(&witness.store.stored_votes(), trust.view().quorum().q(), state.sequence)
            .await?;
    }
    ledger.close().await?;
    for witness in witnesses {
        witness.close().await?;
    }
    drop((ledger, folder));
    let (ledger, witness) = (DatabaseKind::Ledger.name(), DatabaseKind::Witness.name());
    for member in members.iter().skip(1) {
        copy_files(&first.config.data.join(ledger), &member.config.data.join(ledger))?;
    }
    Ok(FillReport {
        exchanges: options.exchanges,
        ledger_bytes: directory_size(&first.config.data.join(ledger))?,
        witness_bytes: directory_size(&first.config.data.join(witness))?,
    })
}

fn data_directory_owner(config: &Config, trust: &Trust) -> store::MemberAndClusterId {
    store::MemberAndClusterId { node: config.name.clone(), cluster: trust.cluster() }
}

/// Opens the ledger of a stopped node.
pub fn open_ledger(config: &Config, trust: &Trust) -> anyhow::Result<(Ledger, Arc<DataDir>)> {
    let folder = Arc::new(DataDir::open(&config.data, &data_directory_owner(config, trust))?);
    let report = |error: &store::Error| eprintln!("{error}");
    Ok((Ledger::open(LedgerOpenOptions::new(Arc::clone(&folder), MemoryBudget::default(), report))?, folder))
}

fn create_users(ca: &Path, options: FillOptions) -> anyhow::Result<Vec<Identity>> {
    let now = fairpost::now();
    let person = |number: usize| {
        let address = Address::parse(&format!("person-{number:05}@example.org"))?;
        let mut identity = Identity::generate(address.clone());
        let certificate = Ca::new(ca).issue(&address, &identity.verifying_key(), Role::User, 365, now)?;
        identity.install(&certificate, now)?;
        anyhow::Ok(identity)
    };
    (0..options.users.max(2)).map(person).collect()
}

/// Maps `items` with `make` on several threads, and keeps their order.
fn parallel_map<T: Sync, U: Send>(
    threads: usize,
    items: &[T],
    make: impl Fn(&T) -> anyhow::Result<U> + Sync,
) -> anyhow::Result<Vec<U>> {
    let (make, chunk_size) = (&make, items.len().div_ceil(threads.max(1)).max(1));
    thread::scope(|scope| {
        let start = |items| scope.spawn(move || <[T]>::iter(items).map(make).collect::<Result<Vec<_>, _>>());
        let workers: Vec<_> = items.chunks(chunk_size).map(start).collect();
        let mut results = Vec::with_capacity(items.len());
        for thread in workers {
            results.extend(thread.join().map_err(|_| anyhow::anyhow!("a signing thread panicked"))??);
        }
        Ok(results)
    })
}

fn release_token(trust: &Trust, key: &KeyShare, leaf: &Leaf) -> anyhow::Result<(ExchangeId, Verdict, Token)> {
    let signature = key.sign(&Message::released(trust.cluster(), leaf.exchange));
    Ok((leaf.exchange, leaf.verdict, threshold_signing::combine(1, &[(0, signature)])?))
}

/// A command that releases a new exchange.
fn release_command(trust: &Trust, people: &[Identity]) -> anyhow::Result<ClientCommand> {
    let pick = || people.get(os_rng().next_u32() as usize % people.len()).context("there are no users");
    let (sender, recipient) = (pick()?, pick()?);
    let (mut nonce, mut content) = ([0; 16], [0; 32]);
    os_rng().fill_bytes(&mut nonce);
    os_rng().fill_bytes(&mut content);
    let created = fairpost::now();
    let terms = DeliveryTerms::new(UncheckedTerms {
        protocol: Protocol::Cmp2,
        cluster: trust.cluster(),
        nonce,
        sender: Sender { address: sender.address().clone(), key: sender.key_id() },
        recipient: Recipient { address: recipient.address().clone(), key: Some(recipient.key_id()) },
        content: Digest::new(content),
        created,
        expires: created.plus(MAIL_LIFETIME.min(trust.view().parameters().longest_lifetime)),
    })?;
    let nro = sender.sign(Nro { terms, sealed: Digest::of(&content) })?;
    let nrr = recipient.sign(Nrr(MailReference::to(&nro)))?;
    let (nro, evidence) = (nro.bytes().to_vec(), Some(nrr.bytes().to_vec()));
    Ok(ClientCommand { verdict: Verdict::Released, nro, evidence })
}

/// Returns the result of applying an entry with these commands to `state`.
fn apply_commands(
    view: &View,
    leader: &SigningKey,
    state: &LedgerState,
    commands: &[ClientCommand],
) -> anyhow::Result<AppliedEntry> {
    let batch: Vec<Command> = commands.iter().cloned().map(Command::Party).collect();
    let batch = log_entry::write_batch(&batch);
    let time = fairpost::now().max(state.time);
    let head = EntryHeader {
        cluster: view.cluster(),
        epoch: view.epoch(),
        term: 1,
        sequence: state.sequence + 1,
        previous: state.header_digest,
        time,
        batch: Digest::of(&batch),
    };
    let head = Signed::sign(head, fairpost_proto::cert_chain::key_id(&leader.verifying_key()), leader);
    let mut next =
        LedgerState { sequence: state.sequence + 1, header_digest: head.digest(), time, ..state.clone() };
    let (mut exchanges, mut nodes) = (Vec::new(), Vec::new());
    for (command, index) in commands.iter().zip(0..) {
        let nro = Signed::<Nro>::parse(&command.nro)?;
        let leaf = Leaf {
            exchange: nro.payload().terms.exchange(),
            round: VotingRound::FIRST,
            verdict: command.verdict,
            time,
            nro: nro.digest(),
            evidence: command.evidence.as_deref().map(Digest::of),
        };
        nodes.extend(next.log.push(leaf.hash()));
        let (nro, evidence) = (command.nro.clone(), command.evidence.clone());
        exchanges.push(DecidedMailRecord {
            leaf,
            sequence: next.sequence,
            leaf_index: index,
            nro,
            evidence,
            dropped: None,
        });
    }
    let block = next.finish_block(next.sequence, exchanges.iter().map(|exchange| exchange.leaf).collect());
    if state.sequence.is_multiple_of(BLOCK_CHECK_INTERVAL as u64) {
        let entry = Entry::parse(&log_entry::write(&head, &batch))?;
        let Ok(applied) = ledger::apply(view, state, &entry, next.sequence, &NoEarlierOutcomes);
        let applied = applied?;
        ensure!(applied.block == block && applied.exchanges == exchanges && applied.nodes == nodes);
        ensure!(applied.state.to_bytes() == next.to_bytes());
    }
    Ok(AppliedEntry { state: next, outcomes: Vec::new(), block, exchanges, nodes })
}

struct NoEarlierOutcomes;

impl MailOutcomeLookup for NoEarlierOutcomes {
    type Error = Infallible;

    fn standing(&self, _: &ExchangeId) -> Result<Option<RecordedMailOutcome>, Infallible> {
        Ok(None)
    }
}

/// Encodes a log ID as the consensus layer stores it: term, node, index. Term 0 precedes every elected leader's.
fn encode_log_id(index: u64) -> Vec<u8> {
    [0, 0, index].iter().flat_map(|number: &u64| number.to_be_bytes()).collect()
}

fn applied_log_id(state: &LedgerState) -> Vec<u8> {
    encode_log_id(state.sequence)
}

/// Encodes a membership as the consensus layer stores it. All members are voters since entry 0.
fn encode_membership(view: &View) -> Vec<u8> {
    let members = view.members();
    let mut bytes = [&[1][..], &encode_log_id(0), &1_u16.to_be_bytes()].concat();
    let count = (members.len() as u16).to_be_bytes();
    bytes.extend(count);
    (0..members.len() as u64).for_each(|id| bytes.extend(id.to_be_bytes()));
    bytes.extend(count);
    for (member, id) in members.iter().zip(0_u64..) {
        bytes.extend(id.to_be_bytes());
        for text in [&member.name, &member.address] {
            bytes.extend((text.len() as u16).to_be_bytes());
            bytes.extend(text.as_bytes());
        }
    }
    bytes
}

/// Creates an empty Raft log. Without one, a node that has signed votes assumes that it has lost its log.
async fn create_raft_log(config: &Config, folder: &Arc<DataDir>) -> anyhow::Result<()> {
    let database = folder.database(DatabaseKind::Log, LogStore::COLUMNS, &MemoryBudget::default())?;
    let (writer, thread) = Writer::start(database.clone(), DatabaseKind::Log, |error| eprintln!("{error}"))?;
    LogStore::open(database, writer.clone(), Arc::new(clock::now), config.log.retention())?.begin().await?;
    writer.close().await;
    thread.join().map_err(|_| anyhow::anyhow!("the writer panicked"))??;
    Ok(())
}

/// A node's witness database, while it is being filled.
struct Witness {
    store: WitnessStore,
    writer: store::WriterHandle,
    thread: thread::JoinHandle<Result<(), store::Error>>,
    _folder: Arc<DataDir>,
}

impl Witness {
    async fn open(member: &Member, trust: &Trust, folder: Arc<DataDir>) -> anyhow::Result<Self> {
        let database: Database =
            folder.database(DatabaseKind::Witness, WitnessStore::COLUMNS, &MemoryBudget::default())?;
        let (writer, thread) =
            Writer::start(database.clone(), DatabaseKind::Witness, |error| eprintln!("{error}"))?;
        let mut share = KeyShareFile::open(&member.config.share, trust.view(), &member.config.name)?;
        let (store, _) = WitnessStore::open(database, writer.clone(), &mut share).await?;
        Ok(Self { store, writer, thread, _folder: folder })
    }

    /// Votes for all leaves of these blocks, and keeps the votes of a quorum.
    async fn vote(
        &self,
        view: &View,
        members: &[Member],
        blocks: &[AppliedEntryRecord],
    ) -> anyhow::Result<()> {
        let all_leaves = |block: &AppliedEntryRecord| {
            let mut leaves = VoteBitmap::none(block.leaves.len());
            (0..block.leaves.len()).for_each(|index| leaves.insert(index));
            leaves
        };
        let choices: Vec<(AppliedEntryRecord, VoteBitmap)> =
            blocks.iter().map(|block| (block.clone(), all_leaves(block))).collect();
        self.store.choose(&choices, &[]).await?;
        let voters = members.get(..view.quorum().q()).context("fewer members than a quorum")?;
        let mut tallies = Vec::new();
        for (block, leaves) in &choices {
            // Every member votes once for each block, so its signature number equals the block's sequence.
            let vote = Vote {
                cluster: view.cluster(),
                epoch: view.epoch(),
                sequence: block.sequence,
                log_size: block.log_size,
                log_root: block.log_root,
                ballot: vote_tally::root(block, leaves),
                number: block.sequence,
            };
            let sign = |member: &Member| {
                let signer = fairpost_proto::cert_chain::key_id(&member.identity.verifying_key());
                let vote = Signed::sign(vote, signer, &member.identity);
                CountedVote { vote, leaves: leaves.clone() }
            };
            let mut tally = Tally::new(block.clone());
            for member in voters {
                tally.add(view, sign(member))?;
            }
            let certified = tally.certified(view);
            tallies.push((tally, certified));
        }
        self.store.put_certificates(&tallies).await?;
        Ok(())
    }

    async fn close(self) -> anyhow::Result<()> {
        self.writer.close().await;
        let result = self.thread.join().map_err(|_| anyhow::anyhow!("the writer panicked"))?;
        Ok(result?)
    }
}

fn copy_files(from: &Path, to: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        fs::copy(entry.path(), to.join(entry.file_name()))?;
    }
    Ok(())
}

/// The size of the files below a directory that may be in use. It skips the inodes in `seen` and adds the others, so
/// that hard links count once.
pub fn disk_usage(directory: &Path, seen: &mut HashSet<u64>) -> u64 {
    let sizes = fs::read_dir(directory).into_iter().flatten().flatten().filter_map(|entry| {
        let metadata = entry.metadata().ok()?;
        let is_new = seen.insert(metadata.ino());
        is_new.then(|| if metadata.is_dir() { disk_usage(&entry.path(), seen) } else { metadata.len() })
    });
    sizes.sum()
}

/// Returns the total size of the files in a directory, recursively.
pub fn directory_size(folder: &Path) -> anyhow::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        bytes += if metadata.is_dir() { directory_size(&entry.path())? } else { metadata.len() };
    }
    Ok(bytes)
}
