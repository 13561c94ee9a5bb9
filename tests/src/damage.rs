//! Damages a server's databases, forges records, and tells which proofs a damaged backup still has.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use fairpost_api::v1::ProofParts;
use fairpost_proto::cbor::Writer;
use fairpost_proto::evidence_log::{Record, VerdictRecord, frame, split};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{ClusterId, Digest, ExchangeId, Timestamp};
use fairpost_proto::vote::QuorumCertificate;

/// The largest table file of a database. A database has tables once its server has been restarted.
pub fn largest_table(database: &Path) -> anyhow::Result<PathBuf> {
    let files = fs::read_dir(database).with_context(|| database.display().to_string())?.flatten();
    let tables = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "sst"));
    let largest = tables.max_by_key(|file| file.metadata().map_or(0, |metadata| metadata.len()));
    Ok(largest.with_context(|| format!("{} has no table", database.display()))?.path())
}

/// The files whose names contain `kind`, of all databases below `directory`.
pub fn database_files(directory: &Path, kind: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.path().is_dir() {
            found.extend(database_files(&entry.path(), kind));
        } else if directory.join("CURRENT").exists() && entry.file_name().to_string_lossy().contains(kind) {
            found.push(entry.path());
        }
    }
    found
}

/// Flips one bit of a database's largest table, at `per_mille` thousandths of the file's length.
pub fn flip_bit(database: &Path, per_mille: u64) -> anyhow::Result<()> {
    let file = File::options().read(true).write(true).open(largest_table(database)?)?;
    let (offset, mut byte) = (file.metadata()?.len() * per_mille / 1000, [0]);
    file.read_exact_at(&mut byte, offset)?;
    Ok(file.write_all_at(&byte.map(|byte| byte ^ 1), offset)?)
}

/// Forges a record from a proof, without any key. The record is of epoch 0, 1000 days old, and was erased yesterday.
pub fn false_erasure(proof: &ProofParts) -> anyhow::Result<VerdictRecord> {
    let days_ago = |days: u64| Timestamp::from_millis(fairpost::now().millis() - days * 86_400_000);
    let leaf = Leaf {
        time: days_ago(1000).context("a time")?,
        ..*QuorumCertificate::parse(&proof.certificate)?.leaf()
    };
    let token = proof.token.as_slice().try_into()?;
    Ok(VerdictRecord {
        epoch: 0,
        leaf,
        nro: None,
        evidence: None,
        dropped: days_ago(1),
        certificate: None,
        token,
    })
}

/// A backup's file with these sorted records of epoch 0.
pub fn verdict_file(cluster: ClusterId, replaces_log: bool, records: &[VerdictRecord]) -> Vec<u8> {
    let mut header = Writer::new();
    header.map(4).uint(0).text("fairpost/verdict-file/v1").uint(1).bytes(cluster.as_bytes());
    let mut file = frame(&header.uint(2).uint(0).uint(3).uint(replaces_log.into()).finish());
    file.extend(records.iter().flat_map(|record| frame(&record.to_bytes())));
    let end = Writer::new().array(2).uint(records.len() as u64).bytes(Digest::of(&file).as_bytes()).finish();
    [file, frame(&end)].concat()
}

/// The mails with a proof in a backup's `intact` log or file of records, all of whose bytes are also in `damaged`.
pub fn surviving_proofs(
    intact: &[u8],
    damaged: &[u8],
    quorum: usize,
) -> anyhow::Result<BTreeSet<ExchangeId>> {
    let is_undamaged = |range: Range<usize>| intact.get(range.clone()) == damaged.get(range);
    let (mut mails, mut rest, mut certified) = (BTreeSet::new(), intact, Vec::new().into_iter());
    while !rest.is_empty() {
        let (body, after) = split(rest)?;
        let (start, end) = (intact.len() - rest.len(), intact.len() - after.len());
        let survives = |part: Vec<u8>| {
            let index = rest.windows(part.len()).position(|bytes| bytes == part);
            index.is_some_and(|index| is_undamaged(start + index..start + index + part.len()))
        };
        let proved = match Record::parse_encoded(body) {
            Ok(Record::Entry(mut entry)) => {
                let has_leaves = entry.leaves.iter().all(|leaf| survives(frame(&leaf.to_bytes())));
                entry.votes.retain(|it| {
                    has_leaves && survives([frame(it.vote.bytes()), frame(&it.leaves)].concat())
                });
                let mail = |index| Some(entry.certificate(index, quorum)?.leaf().exchange);
                certified = Vec::from_iter((0..entry.leaves.len()).map(mail)).into_iter();
                None
            }
            Ok(Record::Kept(kept)) => certified.next().flatten().filter(|_| kept.token.is_some()),
            _ => VerdictRecord::parse(body)
                .ok()
                .filter(|it| it.certificate.is_some())
                .map(|it| it.leaf.exchange),
        };
        mails.extend(proved.filter(|_| is_undamaged(start..end)));
        rest = after;
    }
    Ok(mails)
}
