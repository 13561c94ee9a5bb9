use std::collections::BTreeSet;
use std::ops::Range;

use fairpost_fixtures::vectors::{bytes, vectors};
use fairpost_proto::evidence_log::{MAX_RECORD, Reader, Record, frame};

use super::*;

/// Returns the mails whose proofs were salvaged, and all salvaged records, each of which must be in `genuine`.
fn salvage_proofs(
    file: &[u8],
    trust: &Trust,
    genuine: Option<&[VerdictRecord]>,
) -> (BTreeSet<ExchangeId>, Vec<VerdictRecord>) {
    let directory = tempfile::tempdir().unwrap();
    let (path, mut found) = (directory.path().join("0000-000000000000.evidence"), Vec::new());
    std::fs::write(&path, file).unwrap();
    let failure = salvage(&path, trust, Selection::default(), |records| {
        found.extend(records);
        Ok(())
    });
    assert!(failure.unwrap().is_none());
    for (record, genuine) in found.iter().zip(genuine.into_iter().cycle()) {
        let is_same = |it: &VerdictRecord| {
            (it.token, &it.nro, &it.evidence) == (record.token, &record.nro, &record.evidence)
                && (record.certificate.is_none() || it.leaf == record.leaf)
        };
        assert!(genuine.iter().any(is_same), "{record:?}");
    }
    (found.iter().filter(|it| it.certificate.is_some()).map(|it| it.leaf.exchange).collect(), found)
}

/// The byte ranges of one proof's parts in a log.
struct ProofRanges {
    exchange: ExchangeId,
    evidence: Range<usize>,
    /// The proof's leaf, and its entry's leaves of later rounds, whose times are stored nowhere else.
    irreplaceable: Vec<Range<usize>>,
    /// All leaves of the proof's entry.
    leaves: Range<usize>,
    votes: Vec<Range<usize>>,
}

fn locate_proofs(log: &[u8]) -> Vec<ProofRanges> {
    let find = |needle: &[u8], from: usize| {
        let start = from + log[from..].windows(needle.len()).position(|it| it == needle).unwrap();
        start..start + needle.len()
    };
    let (mut reader, mut entry, mut all) = (Reader::new(log), None, Vec::new());
    loop {
        let start = reader.position().bytes as usize;
        match (reader.next().unwrap(), &entry) {
            (None, _) => return all,
            (Some(Record::Entry(next)), _) => entry = Some((next, start)),
            (Some(Record::Kept(evidence)), Some((entry, from))) if evidence.token.is_some() => {
                let index = (evidence.index - entry.first()) as usize;
                let leaf = |index: usize| find(&frame(&entry.leaves[index].to_bytes()), *from);
                let votes = entry.votes.iter().filter(|it| it.has(index));
                all.push(ProofRanges {
                    exchange: entry.leaves[index].exchange,
                    evidence: start..reader.position().bytes as usize,
                    irreplaceable: (0..entry.leaves.len())
                        .filter(|it| *it == index || entry.leaves[*it].round.get() > 1)
                        .map(leaf)
                        .collect(),
                    leaves: leaf(0).start..leaf(entry.leaves.len() - 1).end,
                    votes: votes
                        .map(|it| find(&[frame(it.vote.bytes()), frame(&it.leaves)].concat(), *from))
                        .collect(),
                });
            }
            _ => {}
        }
    }
}

#[test]
fn damage_costs_only_the_records_that_it_hits() {
    let (logs, trust) = vectors("evidence_log.json");
    let log = bytes(&logs[0]["log"]);
    let (proof_ranges, (all, genuine)) = (locate_proofs(&log), salvage_proofs(&log, &trust, None));
    assert!(all.len() >= 4, "{all:?}");
    let check = |damaged: &[u8], is_one_bit: bool, damage: String| {
        let is_intact = |range: &Range<usize>| damaged.get(range.clone()) == log.get(range.clone());
        let (found, _) = salvage_proofs(damaged, &trust, Some(&genuine));
        for ProofRanges { exchange, evidence, irreplaceable, leaves, votes } in &proof_ranges {
            let survives = is_intact(evidence)
                && (is_intact(leaves) || is_one_bit && irreplaceable.iter().all(is_intact))
                && votes.iter().filter(|vote| is_intact(vote)).count() >= 3;
            assert!(!survives || found.contains(exchange), "{damage} costs {exchange}");
        }
    };
    // The first entry has several leaves, whose every part is hit.
    for offset in (0..log.len()).step_by(101).chain(proof_ranges[1].irreplaceable[0].clone().step_by(7)) {
        let mut damaged = log.clone();
        damaged[offset] ^= 1 << (offset % 8);
        check(&damaged, true, format!("a bit of byte {offset}"));
    }
    for offset in (0..log.len()).step_by(512) {
        let mut damaged = log.clone();
        damaged[offset..log.len().min(offset + 512)].fill(0);
        check(&damaged, false, format!("the sector at {offset}"));
        check(&log[..offset], false, format!("a cut at {offset}"));
    }
}

#[test]
fn a_file_of_records_is_read_on_both_sides_of_its_damage() {
    let (files, trust) = vectors("verdict_file.json");
    let file = bytes(&files[0]["file"]);
    let (_, genuine) = salvage_proofs(&file, &trust, None);
    assert_eq!(genuine.len(), 2);
    for offset in (0..file.len()).step_by(101) {
        let mut damaged = file.clone();
        damaged[offset] ^= 1 << (offset % 8);
        let (_, found) = salvage_proofs(&damaged, &trust, Some(&genuine));
        assert!(genuine.iter().any(|record| found.contains(record)), "byte {offset}");
    }
    // The records cross the end of the first read buffer.
    let padded = [vec![0; 2 * MAX_RECORD - file.len() / 3], file].concat();
    assert_eq!(salvage_proofs(&padded, &trust, None).1, genuine);
}

#[test]
fn another_clusters_file_yields_nothing() {
    let log = bytes(&vectors("evidence_log.json").0[0]["log"]);
    assert_eq!(salvage_proofs(&log, &fairpost_fixtures::cluster::trust("other"), None).1, []);
}
