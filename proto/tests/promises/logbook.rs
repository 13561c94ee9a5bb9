//! Builds a small evidence log as an honest node would export it, for tests to corrupt record by record.

use std::io::Cursor;

use fairpost_fixtures::vectors::{after, expires, now, world};
use fairpost_proto::cert_chain::key_id;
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

/// A leaf to record, with its NRO and evidence.
pub(crate) struct Line {
    pub(crate) leaf: Leaf,
    pub(crate) nro: Vec<u8>,
    pub(crate) evidence: Option<Vec<u8>>,
    /// The indices of the members that vote for the leaf.
    pub(crate) voters: Vec<usize>,
}

/// The NRO of exchange `number`.
pub(crate) fn nro(number: u8) -> Signed<Nro> {
    world().nro(|fields| fields.nonce = [number; 16])
}

/// Returns a leaf of exchange `number` for which all members vote.
pub(crate) fn line(number: u8, verdict: Verdict, time: Timestamp) -> Line {
    let nro = nro(number);
    let evidence = world().answer(verdict, &nro);
    let leaf = Leaf {
        exchange: nro.payload().terms.exchange(),
        round: VotingRound::FIRST,
        verdict,
        time,
        nro: nro.digest(),
        evidence: evidence.as_deref().map(Digest::of),
    };
    Line { leaf, nro: nro.bytes().to_vec(), evidence, voters: vec![0, 1, 2, 3] }
}

/// Returns the earliest time at which an exchange may expire: its deadline plus the grace period.
pub(crate) fn due() -> Timestamp {
    expires().plus(world().genesis.parameters().grace)
}

/// A builder that produces an evidence log's records entry by entry.
pub(crate) struct Logbook {
    pub(crate) records: Vec<Record>,
    log: MerkleFrontier,
    sequence: u64,
}

impl Logbook {
    /// Creates a log with a header and no entries.
    pub(crate) fn new() -> Self {
        let genesis = &world().genesis;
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
    pub(crate) fn entry(&mut self, time: Timestamp, lines: Vec<Line>) {
        let world = world();
        self.sequence += 1;
        let hashes: Vec<Digest> = lines.iter().map(|line| line.leaf.hash()).collect();
        let first = self.log.size();
        for hash in &hashes {
            self.log.push(*hash);
        }
        let (log_size, log_root) = (self.log.size(), self.log.root());
        let mut votes: Vec<VoteRecord> = (0..4)
            .map(|member| {
                let mut leaves = vec![0; lines.len().div_ceil(8)];
                let chosen = (0..lines.len()).filter(|place| lines[*place].voters.contains(&member));
                let chosen: Vec<usize> = chosen.collect();
                chosen.iter().for_each(|place| leaves[place / 8] |= 1 << (place % 8));
                let ballot: Vec<Digest> = chosen.iter().map(|place| hashes[*place]).collect();
                let (cluster, ballot) = (world.cluster(), merkle::root(&ballot));
                let sequence = self.sequence;
                let vote = Vote { cluster, epoch: 0, sequence, log_size, log_root, ballot, number: sequence };
                let key = &world.members[member];
                VoteRecord { vote: Signed::sign(vote, key_id(&key.verifying_key()), key), leaves }
            })
            .collect();
        votes.sort_by_key(|ballot| *ballot.vote.signer());
        let leaves = lines.iter().map(|line| line.leaf).collect();
        let sequence = self.sequence;
        self.records.push(Record::Entry(Entry { sequence, time, log_size, log_root, leaves, votes }));
        for (line, index) in lines.into_iter().zip(first..) {
            let token = world.token(line.leaf.verdict, line.leaf.exchange);
            let later = line.leaf.round > VotingRound::FIRST;
            let acknowledgements =
                if later { (0..3).map(|it| acknowledge(it, &line.leaf)).collect() } else { vec![] };
            self.records.push(Record::Kept(VerdictEvidence {
                index,
                nro: Some(line.nro),
                evidence: line.evidence,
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
    let (cluster, leaf) = (world().cluster(), leaf.hash());
    let key = &world().members[member];
    let said = QuorumCertificateAck { cluster, epoch: 0, exchange, round, leaf, number: 9 };
    Signed::sign(said, key_id(&key.verifying_key()), key)
}

/// Returns a log with all four verdicts, an entry that decided nothing, and an exchange that took two rounds.
pub(crate) fn logbook() -> Logbook {
    let mut book = Logbook::new();
    let split = Line { voters: vec![0, 1], ..line(4, Verdict::Refused, now()) };
    let first = [line(1, Verdict::Released, now()), line(2, Verdict::Withdrawn, now())];
    book.entry(now(), first.into_iter().chain([line(3, Verdict::Refused, now()), split]).collect());
    book.entry(after(7200), vec![]);
    let mut second = line(4, Verdict::Refused, after(4000));
    second.leaf.round = VotingRound::new(2).unwrap();
    book.entry(due(), vec![line(5, Verdict::Expired, due()), second]);
    book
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
pub(crate) fn file_ending(records: &[Record], change: impl FnOnce(&mut FileTrailer)) -> Vec<u8> {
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

/// Verifies a file at a time when the retention period of all signed messages in a [`logbook`] has passed. Returns the
/// reader's error if the file can't be read.
pub(crate) fn verified(bytes: &[u8]) -> Result<VerificationResult, String> {
    verified_at(bytes, due().plus(world().genesis.parameters().retention))
}

/// Like [`verified`], at the time `now`.
pub(crate) fn verified_at(bytes: &[u8], now: Timestamp) -> Result<VerificationResult, String> {
    let trust = &world().trust;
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
pub(crate) fn found(bytes: &[u8]) -> Result<(), String> {
    let verified = verified(bytes)?;
    match verified.findings.first.first() {
        None => Ok(()),
        Some(finding) => Err(format!("{}: {}", finding.check.word(), finding.problem)),
    }
}
