//! Builds a small evidence log as an honest node would export it, for tests to corrupt record by record.

use std::io::Cursor;

use fairpost_fixtures::vectors::{after, expires, now, vector_cluster};
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log::{
    Entry, FileTrailer, Header, PendingSignatures, Reader, Record, VerdictEvidence, VerificationResult,
    Verifier, VoteRecord, Writer,
};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, Timestamp, Verdict};
use fairpost_proto::merkle::{self, MerkleFrontier};
use fairpost_proto::vote::Vote;
use fairpost_proto::voting_round::QuorumCertificateAck;
use rand::SeedableRng as _;
use rand_chacha::ChaCha20Rng;

use crate::vectors::signed_by;

/// A leaf to record, with its NRO and evidence.
pub(crate) struct LeafSpec {
    pub(crate) leaf: Leaf,
    pub(crate) nro: Vec<u8>,
    pub(crate) evidence: Option<Vec<u8>>,
    /// The indices of the members that vote for the leaf.
    pub(crate) voters: Vec<usize>,
}

/// The NRO of exchange `number`.
pub(crate) fn nro(number: u8) -> Signed<Nro> {
    vector_cluster().nro(|fields| fields.nonce = [number; 16])
}

/// Returns a leaf of exchange `number` for which all members vote.
pub(crate) fn leaf_spec(number: u8, verdict: Verdict, time: Timestamp) -> LeafSpec {
    let nro = nro(number);
    let evidence = vector_cluster().answer(verdict, &nro);
    let leaf = Leaf {
        exchange: nro.payload().terms.exchange(),
        round: VotingRound::FIRST,
        verdict,
        time,
        nro: nro.digest(),
        evidence: evidence.as_deref().map(Digest::of),
    };
    LeafSpec { leaf, nro: nro.bytes().to_vec(), evidence, voters: vec![0, 1, 2, 3] }
}

/// Returns the earliest time at which an exchange may expire: its deadline plus the grace period.
pub(crate) fn earliest_expiry() -> Timestamp {
    expires().plus(vector_cluster().genesis.parameters().grace)
}

/// A builder that produces an evidence log's records entry by entry.
pub(crate) struct LogBuilder {
    pub(crate) records: Vec<Record>,
    log: MerkleFrontier,
    sequence: u64,
}

impl LogBuilder {
    /// Creates a log with a header and no entries.
    pub(crate) fn new() -> Self {
        let genesis = &vector_cluster().genesis;
        let header = Header {
            cluster: genesis.cluster(),
            epoch: 0,
            view: genesis.digest(),
            node: "server-1".into(),
            sequence: 0,
            log: MerkleFrontier::new(),
            until: 0,
            size: 0,
        };
        Self { records: vec![Record::Header(header)], log: MerkleFrontier::new(), sequence: 0 }
    }

    /// Adds an entry with these leaves.
    pub(crate) fn add_entry(&mut self, time: Timestamp, specs: Vec<LeafSpec>) {
        let world = vector_cluster();
        self.sequence += 1;
        let hashes: Vec<Digest> = specs.iter().map(|spec| spec.leaf.hash()).collect();
        let first = self.log.size();
        for hash in &hashes {
            self.log.push(*hash);
        }
        let (log_size, log_root) = (self.log.size(), self.log.root());
        let mut votes: Vec<VoteRecord> = (0..4)
            .map(|member| {
                let mut leaves = vec![0; specs.len().div_ceil(8)];
                let chosen = (0..specs.len()).filter(|index| specs[*index].voters.contains(&member));
                let chosen: Vec<usize> = chosen.collect();
                chosen.iter().for_each(|index| leaves[index / 8] |= 1 << (index % 8));
                let ballot: Vec<Digest> = chosen.iter().map(|index| hashes[*index]).collect();
                let (cluster, ballot) = (world.cluster(), merkle::root(&ballot));
                let sequence = self.sequence;
                let vote = Vote { cluster, epoch: 0, sequence, log_size, log_root, ballot, number: sequence };
                let key = &world.members[member];
                VoteRecord { vote: signed_by(vote, key), leaves }
            })
            .collect();
        votes.sort_by_key(|ballot| *ballot.vote.signer());
        let leaves = specs.iter().map(|spec| spec.leaf).collect();
        let sequence = self.sequence;
        self.records.push(Record::Entry(Entry { sequence, time, log_size, log_root, leaves, votes }));
        for (spec, index) in specs.into_iter().zip(first..) {
            let token = world.token(spec.leaf.verdict, spec.leaf.exchange);
            let later = spec.leaf.round > VotingRound::FIRST;
            let acknowledgements =
                if later { (0..3).map(|member| acknowledge(member, &spec.leaf)).collect() } else { vec![] };
            self.records.push(Record::Kept(VerdictEvidence {
                index,
                nro: Some(spec.nro),
                evidence: spec.evidence,
                dropped: None,
                token: Some(token),
                acknowledgements,
            }));
        }
        let Some(Record::Header(header)) = self.records.first_mut() else { unreachable!() };
        (header.until, header.size) = (self.sequence, self.log.size());
    }
}

pub(crate) fn acknowledge(member: usize, leaf: &Leaf) -> Signed<QuorumCertificateAck> {
    let Leaf { exchange, round, .. } = *leaf;
    let (cluster, leaf) = (vector_cluster().cluster(), leaf.hash());
    let key = &vector_cluster().members[member];
    let ack = QuorumCertificateAck { cluster, epoch: 0, exchange, round, leaf, number: 9 };
    signed_by(ack, key)
}

/// Returns a log with all four verdicts, an entry that decided nothing, and an exchange that took two rounds.
pub(crate) fn sample_log() -> LogBuilder {
    let mut builder = LogBuilder::new();
    let split = LeafSpec { voters: vec![0, 1], ..leaf_spec(4, Verdict::Refused, now()) };
    let first = [leaf_spec(1, Verdict::Released, now()), leaf_spec(2, Verdict::Withdrawn, now())];
    builder
        .add_entry(now(), first.into_iter().chain([leaf_spec(3, Verdict::Refused, now()), split]).collect());
    builder.add_entry(after(7200), vec![]);
    let mut second = leaf_spec(4, Verdict::Refused, after(4000));
    second.leaf.round = VotingRound::new(2).unwrap();
    builder.add_entry(earliest_expiry(), vec![leaf_spec(5, Verdict::Expired, earliest_expiry()), second]);
    builder
}

/// Serializes `records` to a file with the correct trailer.
pub(crate) fn file(records: &[Record]) -> Result<Vec<u8>, String> {
    let mut writer = Writer::new(Vec::new());
    for record in records {
        writer.put(&record.to_bytes()).map_err(|error| error.to_string())?;
    }
    writer.finish().map_err(|error| error.to_string())
}

/// Like [`file()`], with `change` applied to the trailer.
pub(crate) fn file_with_trailer(records: &[Record], change: impl FnOnce(&mut FileTrailer)) -> Vec<u8> {
    let mut writer = Writer::new(Vec::new());
    for record in records {
        writer.put(&record.to_bytes()).unwrap();
    }
    let mut end = writer.position().end();
    change(&mut end);
    let body = Record::End(end).to_bytes();
    let mut bytes = std::mem::take(writer.output());
    bytes.extend(fairpost_proto::evidence_log::frame(&body));
    bytes
}

/// Verifies a file at a time when the retention period of all signed messages in [`sample_log`] has passed. Returns the
/// reader's error if the file can't be read.
pub(crate) fn verify_log(bytes: &[u8]) -> Result<VerificationResult, String> {
    verify_log_at(bytes, earliest_expiry().plus(vector_cluster().genesis.parameters().retention))
}

/// Like [`verify_log`], at the time `now`.
pub(crate) fn verify_log_at(bytes: &[u8], now: Timestamp) -> Result<VerificationResult, String> {
    let trust = &vector_cluster().trust;
    let mut reader = Reader::new(Cursor::new(bytes));
    let header = reader.header().map_err(|error| error.to_string())?;
    let mut verifier = Verifier::new(header, trust, 0)?;
    let mut tokens = PendingSignatures::new(trust.cluster(), trust.public_key());
    while let Some(record) = reader.next().map_err(|error| error.to_string())? {
        verifier.take(record, &mut tokens);
    }
    for refused in tokens.verify(&mut ChaCha20Rng::seed_from_u64(3)) {
        verifier.refuse(&refused);
    }
    Ok(verifier.finish(now))
}

/// Verifies a file. Fails with the first finding and the name of its check, or with the reader's error.
pub(crate) fn check_log(bytes: &[u8]) -> Result<(), String> {
    let verified = verify_log(bytes)?;
    match verified.findings.first.first() {
        None => Ok(()),
        Some(finding) => Err(format!("{}: {}", finding.check.word(), finding.problem)),
    }
}
