use std::collections::BTreeSet;
use std::ops::Range;

use fairpost_fixtures::vectors::{bytes, vectors};
use fairpost_proto::evidence_log::{MAX_RECORD, Reader, Record, frame};

use super::*;

/// The mails whose proofs are found. Each record must be one of the `genuine` ones.
fn proved(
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

/// Where the parts of one proof are in a log.
struct Places {
    exchange: ExchangeId,
    evidence: Range<usize>,
    /// Its own, and those of later rounds, whose times nothing else tells.
    irreplaceable: Vec<Range<usize>>,
    /// All of its entry's.
    leaves: Range<usize>,
    votes: Vec<Range<usize>>,
}

fn places(log: &[u8]) -> Vec<Places> {
    let find = |piece: &[u8], after: usize| {
        let start = after + log[after..].windows(piece.len()).position(|it| it == piece).unwrap();
        start..start + piece.len()
    };
    let (mut reader, mut entry, mut all) = (Reader::new(log), None, Vec::new());
    loop {
        let start = reader.position().bytes as usize;
        match (reader.next().unwrap(), &entry) {
            (None, _) => return all,
            (Some(Record::Entry(next)), _) => entry = Some((next, start)),
            (Some(Record::Kept(kept)), Some((entry, after))) if kept.token.is_some() => {
                let place = (kept.index - entry.first()) as usize;
                let leaf = |place: usize| find(&frame(&entry.leaves[place].to_bytes()), *after);
                let votes = entry.votes.iter().filter(|it| it.has(place));
                all.push(Places {
                    exchange: entry.leaves[place].exchange,
                    evidence: start..reader.position().bytes as usize,
                    irreplaceable: (0..entry.leaves.len())
                        .filter(|it| *it == place || entry.leaves[*it].round.get() > 1)
                        .map(leaf)
                        .collect(),
                    leaves: leaf(0).start..leaf(entry.leaves.len() - 1).end,
                    votes: votes
                        .map(|it| find(&[frame(it.vote.bytes()), frame(&it.leaves)].concat(), *after))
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
    let (places, (all, genuine)) = (places(&log), proved(&log, &trust, None));
    assert!(all.len() >= 4, "{all:?}");
    let check = |harmed: &[u8], is_one_bit: bool, what: String| {
        let is_intact = |range: &Range<usize>| harmed.get(range.clone()) == log.get(range.clone());
        let (found, _) = proved(harmed, &trust, Some(&genuine));
        for Places { exchange, evidence, irreplaceable, leaves, votes } in &places {
            let survives = is_intact(evidence)
                && (is_intact(leaves) || is_one_bit && irreplaceable.iter().all(is_intact))
                && votes.iter().filter(|vote| is_intact(vote)).count() >= 3;
            assert!(!survives || found.contains(exchange), "{what} costs {exchange}");
        }
    };
    // The first entry has several leaves, whose every part is hit.
    for place in (0..log.len()).step_by(101).chain(places[1].irreplaceable[0].clone().step_by(7)) {
        let mut harmed = log.clone();
        harmed[place] ^= 1 << (place % 8);
        check(&harmed, true, format!("a bit of byte {place}"));
    }
    for place in (0..log.len()).step_by(512) {
        let mut harmed = log.clone();
        harmed[place..log.len().min(place + 512)].fill(0);
        check(&harmed, false, format!("the sector at {place}"));
        check(&log[..place], false, format!("a cut at {place}"));
    }
}

#[test]
fn a_file_of_records_is_read_on_both_sides_of_its_damage() {
    let (files, trust) = vectors("verdict_file.json");
    let file = bytes(&files[0]["file"]);
    let (_, genuine) = proved(&file, &trust, None);
    assert_eq!(genuine.len(), 2);
    for place in (0..file.len()).step_by(101) {
        let mut harmed = file.clone();
        harmed[place] ^= 1 << (place % 8);
        let (_, found) = proved(&harmed, &trust, Some(&genuine));
        assert!(genuine.iter().any(|record| found.contains(record)), "byte {place}");
    }
    // The records lie across the end of what is read at once.
    let padded = [vec![0; 2 * MAX_RECORD - file.len() / 3], file].concat();
    assert_eq!(proved(&padded, &trust, None).1, genuine);
}

#[test]
fn another_clusters_file_yields_nothing() {
    let log = bytes(&vectors("evidence_log.json").0[0]["log"]);
    assert_eq!(proved(&log, &fairpost_fixtures::cluster::trust("other"), None).1, []);
}
