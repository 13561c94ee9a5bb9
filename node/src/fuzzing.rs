//! Fuzzing of everything that a server parses: requests, stored data and configuration.
//!
//! Raft's fuzz targets are in `consensus/tests/fuzzing.rs`.

use std::fmt::Display;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;

use fairpost_api::tls::{Credentials, PeerCertificate};
use fairpost_api::v1;
use fairpost_hostile::{Target, run};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ClusterId, Digest, KeyId, Verdict};
use fairpost_proto::log_entry::Command;
use fairpost_witness::ledger::{AppliedEntryRecord, DecidedMailRecord, LedgerState};
use fairpost_witness::signing::persistent_state::{
    ReceiptArrivalRecord, StoredPaxosPromise, digest_of_block,
};
use fairpost_witness::signing::vote_tally::{CountedVote, Tally, VoteBitmap};
use prost::Message;

use crate::config::Config;
use crate::keys::KeyShareFile;
use crate::signing::misbehavior::{AccusationClearedRecord, MisbehaviorKind, MisbehaviorRecord};
use crate::signing::store::{Error as StoreError, Store as WitnessStore, signature_counter_of};
use crate::state_machine::{IntakeError, SnapshotReader};
use crate::store::{
    self, ColumnFamilySpec, DataDir, Database, DatabaseKind, Durability, MemberAndClusterId, MemoryBudget,
    WriteOps, Writer, WriterHandle,
};
use crate::testing::{LedgerMessages, MemoryLedger, OpenLedger, TestSigners, after};

/// Phrases with which a record's parse errors say where the fault is.
const RECORD_ERROR_PHRASES: &[&str] = &[
    " has length ",
    "the map",
    "time",
    "the leaf",
    "the round",
    "the verdict",
    "the frontier",
    "Merkle tree of",
    "feature level",
];

/// A ledger with a released, a withdrawn and a refused mail.
fn sample_ledger() -> MemoryLedger {
    let (world, mut ledger) = (TestSigners::new(), MemoryLedger::new());
    let commands = [(1, Verdict::Released), (2, Verdict::Withdrawn), (3, Verdict::Refused)]
        .map(|(number, verdict)| world.command(number, verdict));
    let entry = world.entry(0, &ledger.state, after(10), &commands);
    ledger.apply(&world, &entry).unwrap();
    ledger
}

#[test]
fn ledger_record_parsers_survive_fuzzing() {
    let ledger = sample_ledger();
    let exchange = ledger.exchanges.values().next().unwrap();
    run(vec![
        Target::one_encoding("ledger-state", |bytes| LedgerState::parse(bytes).map(|state| state.to_bytes()))
            .seed(ledger.state.to_bytes())
            .seed(LedgerState::empty().to_bytes())
            .places(RECORD_ERROR_PHRASES),
        Target::one_encoding("ledger-block", |bytes| {
            AppliedEntryRecord::parse(bytes).map(|block| block.to_bytes())
        })
        .seed(ledger.blocks[0].to_bytes())
        .places(RECORD_ERROR_PHRASES),
        Target::one_encoding("ledger-exchange", |bytes| {
            DecidedMailRecord::parse(bytes).map(|exchange| exchange.to_bytes())
        })
        .seed(exchange.to_bytes())
        .places(RECORD_ERROR_PHRASES),
    ]);
}

/// Splits a snapshot into its length-prefixed records. The last one may be truncated.
fn split_records(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = bytes.split_first_chunk::<4>()?;
        let (record, rest) = rest.split_at((u32::from_be_bytes(*length) as usize).min(rest.len()));
        bytes = rest;
        Some(record)
    })
}

#[test]
fn the_snapshot_reader_survives_fuzzing() {
    let (ledger, retention) = (sample_ledger(), TestSigners::new().view.parameters().retention);
    let mut records = vec![
        [&[3][..], &ledger.state.to_bytes()].concat(),
        [&[1][..], &ledger.blocks[0].to_bytes()].concat(),
    ];
    for leaf in &ledger.blocks[0].leaves {
        records.push([&[2][..], &ledger.exchanges[&leaf.exchange].to_bytes()].concat());
    }
    let framed = records.iter().flat_map(|record| {
        let length = (record.len() as u32).to_be_bytes();
        [&length[..], record].concat()
    });
    let read = move |bytes: &[u8]| -> Result<(), IntakeError> {
        let mut records = split_records(bytes);
        let mut reader = SnapshotReader::begin(records.next(), retention, after(20))?;
        records.try_for_each(|record| reader.verify_record(record).map(drop))?;
        reader.finish().map(drop)
    };
    run(vec![
        Target::new("snapshot-records", read).seed(framed.collect::<Vec<u8>>()).places(&["(in record "]),
    ]);
}

/// A database in a temporary directory, with a runtime to await its writer.
struct TestDatabase {
    database: Database,
    writer: WriterHandle,
    runtime: tokio::runtime::Runtime,
    folder: tempfile::TempDir,
}

impl TestDatabase {
    fn new(store: DatabaseKind, columns: &[ColumnFamilySpec]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let database =
            Database::open(&folder.path().join("db"), columns, &MemoryBudget::new(8 << 20)).unwrap();
        let (writer, _) = Writer::start(database.clone(), store, |_| {}).unwrap();
        Self::from_parts(database, writer, folder)
    }

    fn from_parts(database: Database, writer: WriterHandle, folder: tempfile::TempDir) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        Self { database, writer, runtime, folder }
    }

    fn put(&self, column: &'static str, key: &[u8], value: &[u8]) {
        let mut ops = WriteOps::new();
        ops.put(ColumnFamilySpec::new(column), key, value.to_vec());
        self.runtime.block_on(self.writer.write(ops, Durability::Buffered)).unwrap();
    }
}

/// A fuzz target that stores its input under `key`, and then calls `read`.
fn stored_value_target<E: Display>(
    name: &'static str,
    db: &Arc<TestDatabase>,
    column: &'static str,
    key: &[u8],
    read: impl Fn() -> Result<(), E> + 'static,
) -> Target {
    let (db, key) = (Arc::clone(db), key.to_vec());
    Target::new(name, move |bytes| {
        db.put(column, &key, bytes);
        read()
    })
    .longest(100_000)
}

#[test]
#[ignore = "system, ci, long: slow"]
fn values_in_the_ledgers_database() {
    let memory = sample_ledger();
    let world = TestSigners::new();
    let folder = tempfile::tempdir().unwrap();
    let ledger = world.ledger(folder.path());
    let (database, writer) = ledger.raw();
    let db = Arc::new(TestDatabase::from_parts(database, writer, folder));
    let exchange = memory.exchanges.values().next().unwrap().clone();
    let id = exchange.leaf.exchange;
    let packed = store::pack(&exchange);
    for (digest, certificate) in &packed.certificates {
        db.put("certificates", digest.as_bytes(), certificate);
    }
    let (blocks, states) = (ledger.clone(), ledger.clone());
    let error_phrases = &["is damaged", "damaged"];
    run(vec![
        stored_value_target("ledger-db-exchange", &db, "exchanges", id.as_bytes(), move || {
            ledger.exchange(&id).map(drop)
        })
        .seed(packed.record.clone())
        .places(error_phrases),
        stored_value_target("ledger-db-block", &db, "blocks", &1_u64.to_be_bytes(), move || {
            blocks.block(1).map(drop)
        })
        .seed(memory.blocks[0].to_bytes())
        .places(error_phrases),
        stored_value_target("ledger-db-state", &db, "meta", b"state", move || {
            states.stored_state().map(drop)
        })
        .seed(memory.state.to_bytes())
        .places(error_phrases),
    ]);
}

/// Reads every record that the witness database has of this block and leaf.
fn read_witness(store: &WitnessStore, block: &AppliedEntryRecord, leaf: &Leaf) -> Result<(), StoreError> {
    store.prior_signatures(&leaf.exchange, VotingRound::FIRST)?;
    store.receipt(&leaf.exchange)?;
    store.stored_promise(&leaf.exchange, leaf.round)?;
    store.certificate_location(&leaf.exchange)?;
    store.received_bundle(&leaf.exchange)?;
    store.acknowledged_leaf(&leaf.exchange, leaf.round)?;
    store.acknowledgements(&leaf.exchange, leaf.round)?;
    store.own_ballot(block)?;
    store.certificate(block)?;
    store.longest_signed_log()?;
    store.rolled_back().map(drop)
}

#[test]
#[ignore = "system, ci, long: slow"]
fn values_in_the_witnesss_database() {
    let (world, memory) = (TestSigners::new(), sample_ledger());
    let block = memory.blocks[0].clone();
    let db = Arc::new(TestDatabase::new(DatabaseKind::Witness, WitnessStore::COLUMNS));
    let path = db.folder.path().join("share.toml");
    let name = world.view.members()[0].name.clone();
    KeyShareFile::create(&path, &world.view, &name, &world.shares[0]).unwrap();
    let mut share = KeyShareFile::open(&path, &world.view, &name).unwrap();
    let open_store = WitnessStore::open(db.database.clone(), db.writer.clone(), &mut share);
    let (store, _) = db.runtime.block_on(open_store).unwrap();

    let certificate = world.certificate(block.leaves[0], &[0, 1, 2]);
    let leaf = Leaf { round: VotingRound::new(2).unwrap(), ..block.leaves[0] };
    let leaves = VoteBitmap::of(block.leaves.len(), [0]);
    let vote = world.ballot(0, &block, &leaves, 1).vote;
    let acknowledgement = world.acknowledgement(0, &leaf, |_| {});
    let statement = world.statement(0, (1, 2), after(4), |statement| {
        (statement.exchange, statement.certificate) = (leaf.exchange, Some(certificate.clone()));
    });
    let written = db.runtime.block_on(async {
        let receipt =
            ReceiptArrivalRecord { seen_at: after(3), nro_and_nrr: Some((b"nro".to_vec(), b"nrr".to_vec())) };
        store.put_receipt(&leaf.exchange, &receipt).await?;
        store.choose(&[(block.clone(), leaves.clone())], &[]).await?;
        let mut tally = Tally::new(block.clone());
        tally.add(&world.view, CountedVote { vote: vote.clone(), leaves: leaves.clone() }).unwrap();
        store.put_certificates(&[(tally, leaves)]).await?;
        let (certificate, clock) = (Some(certificate.clone()), after(4));
        let promise = StoredPaxosPromise { signature_number: 0, certificate, receipt: None, clock };
        store.state(&leaf.exchange, leaf.round, promise, &[]).await?;
        store.acknowledge(&[leaf]).await?;
        store.put_acknowledgements(&[(leaf.exchange, leaf.round, vec![acknowledgement.clone()])]).await?;
        store.roll_back(7, 12).await
    });
    written.unwrap();
    let (exchange, entry) = (leaf.exchange.as_bytes(), block.sequence.to_be_bytes());
    let round = |number: u8| [&exchange[..], &[0, 0, 0, number]].concat();
    db.put("handed", &round(2), &certificate.to_bytes());

    let votes = [&entry[..], digest_of_block(&block).as_bytes()].concat();
    let records: [(_, _, &[u8]); 12] = [
        ("witness-db-voted", "voted", exchange),
        ("witness-db-promised", "promised", exchange),
        ("witness-db-seen", "receipts", exchange),
        ("witness-db-statement", "statements", &round(2)),
        ("witness-db-held", "held", &round(1)),
        ("witness-db-handed", "handed", &round(2)),
        ("witness-db-acknowledged", "acknowledged", &round(2)),
        ("witness-db-acknowledgements", "acknowledgements", &round(2)),
        ("witness-db-ballot", "ballots", &entry),
        ("witness-db-certificate", "certificates", &votes),
        ("witness-db-log", "meta", b"log"),
        ("witness-db-rolled-back", "meta", b"rolled back"),
    ];
    let error_phrases = &["is damaged"];
    let targets = records.into_iter().map(|(name, column, key)| {
        let written = db.database.get(ColumnFamilySpec::new(column), key).unwrap().unwrap();
        let (db, store, block) = (Arc::clone(&db), store.clone(), block.clone());
        let (key, seed) = (key.to_vec(), written.clone());
        let read = move |bytes: &[u8]| {
            db.put(column, &key, bytes);
            let read = read_witness(&store, &block, &leaf);
            db.put(column, &key, &written);
            read
        };
        Target::new(name, read).seed(seed).places(error_phrases).longest(100_000)
    });
    let mut targets: Vec<Target> = targets.collect();

    let member = world.key(2);
    let blame = MisbehaviorRecord {
        member,
        kind: MisbehaviorKind::Share,
        first: after(3),
        last: after(4),
        count: 2,
        subject: "exchange 07, Released".into(),
        evidence: b"share".to_vec(),
    };
    let cleared = AccusationClearedRecord { time: after(5), by: KeyId::new([9; 32]), records: 2 };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    targets.extend([
        Target::one_encoding("witness-db-blame", move |bytes| {
            let record =
                MisbehaviorRecord::parse(member, MisbehaviorKind::Share, bytes).map_err(StoreError::from)?;
            Ok::<_, StoreError>(record.to_bytes())
        })
        .seed(blame.to_bytes())
        .places(error_phrases),
        Target::one_encoding("witness-db-cleared", |bytes| {
            Ok::<_, StoreError>(AccusationClearedRecord::parse(bytes).map_err(StoreError::from)?.to_bytes())
        })
        .seed(cleared.to_bytes())
        .places(error_phrases),
        Target::new("witness-db-newest", signature_counter_of)
            .seed(vote.bytes())
            .seed(statement.bytes())
            .seed(acknowledgement.bytes())
            .places(error_phrases)
            .longest(300_000),
        stored_value_target("witness-db-counter", &db, "meta", b"number", move || {
            runtime.block_on(store.choose(&[(block.clone(), VoteBitmap::none(3))], &[]))
        })
        .seed(7_u64.to_be_bytes())
        .places(error_phrases),
    ]);
    run(targets);
}

/// A fuzz target that writes its input to a file with mode 0600, and passes the path to `read`.
fn file_target<T, E: Display>(
    name: &'static str,
    file: &'static str,
    read: impl Fn(&std::path::Path) -> Result<T, E> + 'static,
) -> Target {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join(file);
    let read = move |bytes: &[u8]| {
        fs::write(folder.path().join(file), bytes).unwrap();
        fs::set_permissions(folder.path().join(file), fs::Permissions::from_mode(0o600)).unwrap();
        read(&path)
    };
    Target::new(name, read).places(&[file])
}

#[test]
fn file_parsers_survive_fuzzing() {
    let world = TestSigners::new();
    let view = world.view.clone();
    let name = view.members()[0].name.clone();
    let seed_dir = tempfile::tempdir().unwrap();
    let path = seed_dir.path().join("share.toml");
    KeyShareFile::create(&path, &view, &name, &world.shares[0]).unwrap();
    let identity = MemberAndClusterId { node: "alpha".into(), cluster: ClusterId::new([1; 32]) };
    drop(DataDir::open(&seed_dir.path().join("data"), &identity).unwrap());
    let config = "name = 'n1'\nlisten = '127.0.0.1:7401'\nmetrics_listen = '127.0.0.1:7402'\ndata = 'data'\n\
                  [raft]\nheartbeat_millis = 90\n[limits]\nbatch = 16\nrequest_millis = 1000\n";
    run(vec![
        // figment builds two trees of the file, so it needs more memory.
        file_target("node-config", "fairpostd.toml", Config::load).seed(config).memory(160, 1 << 20),
        file_target("share-file", "share.toml", move |path| KeyShareFile::open(path, &view, &name))
            .seed(fs::read(&path).unwrap())
            .memory(160, 512 << 10),
        file_target("node-json", "node.json", move |path| {
            DataDir::open(path.parent().unwrap(), &identity).map(drop)
        })
        .seed(fs::read(seed_dir.path().join("data/node.json")).unwrap())
        // An error names the directory, or the file in it.
        .places(&["node.json", "the data directory", "/"]),
    ]);
}

fn message_target<M: Message + Default + 'static>(name: &'static str, seed: &M) -> Target {
    // Protobuf omits empty fields and allows any order, so a message has many encodings.
    Target::new(name, |bytes| M::decode(bytes))
        .seed(seed.encode_to_vec())
        .places(&["Protobuf"])
        .memory(40, 256 << 10)
}

#[test]
fn grpc_message_decoders_survive_fuzzing() {
    let world = TestSigners::new();
    let command = world.command(1, Verdict::Released);
    let (nro, evidence) = (command.nro.clone(), command.evidence.clone().unwrap());
    let command = Command::Party(command).to_bytes();
    let digest = || Digest::of(b"some").as_bytes().to_vec();
    let vote = v1::BallotVote { vote: nro.clone(), leaves: vec![5] };
    let share = v1::ShareResult { share: vec![1; 192], verdict: 1, token: vec![1; 96], ..Default::default() };
    let result = v1::CommandResult { sequence: 7, ..Default::default() };
    run(vec![
        message_target(
            "grpc-party-request",
            &v1::PartyRequest { request: evidence.clone(), nro: nro.clone(), evidence: evidence.clone() },
        ),
        message_target("grpc-outcome", &v1::Outcome { token: vec![1; 96], evidence, ..Default::default() }),
        message_target("grpc-proof-parts", &v1::ProofParts { nro, token: vec![1; 96], ..Default::default() }),
        message_target("grpc-raft", &v1::RaftMessage { body: digest() }),
        message_target("grpc-forward", &v1::ForwardRequest { commands: vec![command.clone(); 3] }),
        message_target(
            "grpc-suspect",
            &v1::SuspectRequest { suspicions: vec![digest(); 3], command: command.clone() },
        ),
        message_target("grpc-forwarded", &v1::ForwardResponse { results: vec![result; 3] }),
        message_target(
            "grpc-votes",
            &v1::CastVotesRequest { votes: vec![vote; 3], acknowledgements: vec![digest(); 3] },
        ),
        message_target(
            "grpc-ask-votes",
            &v1::GetVotesRequest { sequences: vec![7; 3], position: digest(), last: 7, history: digest() },
        ),
        message_target("grpc-statement", &v1::GetStatementRequest { exchange: digest(), round: 2 }),
        message_target(
            "grpc-stated",
            &v1::GetStatementResponse { statement: digest(), evidence: vec![command; 3] },
        ),
        message_target(
            "grpc-hand-over",
            &v1::HandOverRequest {
                certificate: digest(),
                nro: digest(),
                evidence: digest(),
                acknowledgements: vec![digest(); 3],
            },
        ),
        message_target("grpc-handed-over", &v1::HandOverResponse { share: Some(share.clone()) }),
        message_target("grpc-newest", &v1::GetNewestResponse { newest: digest() }),
        message_target("grpc-compare", &v1::CompareEntriesRequest { heads: vec![digest(); 3] }),
        message_target("grpc-shares", &v1::GetSharesRequest { exchanges: vec![digest(); 3] }),
        message_target("grpc-shared", &v1::GetSharesResponse { shares: vec![share; 3] }),
    ]);
}

#[test]
fn tls_certificate_parsers_survive_fuzzing() {
    let key = &TestSigners::new().identities[0];
    let credentials = Credentials::generate(key, &["n1.example.net".to_owned()], after(0)).unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let error_phrases = &["certificate", "binding", "TLS", "key"];
    run(vec![
        Target::new("tls-certificate", |bytes| PeerCertificate::from_der(bytes).map(drop))
            .seed(credentials.certificate_der())
            .places(error_phrases),
        Target::new("tls-credentials", move |bytes| Credentials::from_pem(&text(bytes)).map(drop))
            .seed(credentials.to_pem().unwrap().as_bytes())
            .places(error_phrases)
            .memory(24, 512 << 10),
    ]);
}
