//! Reads a file of claims: [`TAG`]; a time in milliseconds (8 bytes, big-endian); the exchange IDs in ascending order;
//! and the SHA-256 of all that. It may list many millions of exchanges, so it is streamed.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use fairpost_proto::ids::{ExchangeId, Timestamp};
use sha2::{Digest as _, Sha256};

const TAG: &[u8; 24] = b"fairpost/claims/v1\0\0\0\0\0\0";
/// The size of the header, of each ID and of the digest.
const RECORD_BYTES: u64 = 32;
const IDS_PER_READ: u64 = 2048;

pub(super) struct ClaimsFile {
    file: File,
    /// The claims cover only exchanges that were created after this time.
    pub(super) records_complete_after: Timestamp,
    count: u64,
}

impl ClaimsFile {
    /// Verifies the whole file, because an exchange that is missing from it could be decided twice.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let damaged = || io::Error::new(ErrorKind::InvalidData, "the file is damaged");
        let file = File::open(path)?;
        let size = file.metadata()?.len();
        let count =
            (size / RECORD_BYTES).checked_sub(2).filter(|_| size % RECORD_BYTES == 0).ok_or_else(damaged)?;
        let (header, checksum) = (read_records(&file, 0, 1)?, read_records(&file, count + 1, 1)?);
        let records_complete_after = header.strip_prefix(TAG).and_then(|millis| millis.try_into().ok());
        let records_complete_after = records_complete_after
            .map(u64::from_be_bytes)
            .and_then(Timestamp::from_millis)
            .ok_or_else(damaged)?;
        let claims = Self { file, records_complete_after, count };
        let (mut digest, mut previous_id) = (Sha256::new_with_prefix(header), None);
        for exchange in claims.exchanges() {
            let exchange = exchange?;
            if previous_id.replace(exchange) >= Some(exchange) {
                return Err(damaged());
            }
            digest.update(exchange.as_bytes());
        }
        if digest.finalize().to_vec() == checksum { Ok(claims) } else { Err(damaged()) }
    }

    fn exchanges(&self) -> impl Iterator<Item = io::Result<ExchangeId>> {
        (0..self.count).step_by(IDS_PER_READ as usize).flat_map(|first| {
            match read_records(&self.file, first + 1, (self.count - first).min(IDS_PER_READ)) {
                Ok(chunk) => chunk.as_chunks().0.iter().map(|id| Ok(ExchangeId::new(*id))).collect(),
                Err(error) => vec![Err(error)],
            }
        })
    }
}

fn read_records(file: &File, first: u64, count: u64) -> io::Result<Vec<u8>> {
    let mut records = vec![0; (count * RECORD_BYTES) as usize];
    file.read_exact_at(&mut records, first * RECORD_BYTES)?;
    Ok(records)
}

/// The exchanges that are in at least `min_files` of these files, in constant memory.
pub(super) fn merge(files: &[ClaimsFile], min_files: usize) -> impl Iterator<Item = io::Result<ExchangeId>> {
    let mut lists: Vec<_> = files.iter().map(ClaimsFile::exchanges).collect();
    let (mut heads, mut lists_to_advance) = (BinaryHeap::new(), (0..lists.len()).collect::<Vec<_>>());
    let mut next = move || loop {
        for index in lists_to_advance.drain(..) {
            let head = lists.get_mut(index).and_then(Iterator::next).transpose()?;
            heads.extend(head.map(|head| Reverse((head, index))));
        }
        let Some(&Reverse((lowest, _))) = heads.peek() else { return Ok(None) };
        while heads.peek().is_some_and(|Reverse((head, _))| *head == lowest) {
            lists_to_advance.extend(heads.pop().map(|Reverse((_, index))| index));
        }
        if lists_to_advance.len() >= min_files {
            return Ok(Some(lowest));
        }
    };
    std::iter::from_fn(move || next().transpose())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use fairpost_witness::epoch::claims::KeptMails;

    use super::*;
    use crate::testing::after;

    fn id(number: u16) -> ExchangeId {
        ExchangeId::new(Sha256::digest(number.to_be_bytes()).into())
    }

    fn encode(records_complete_after: Timestamp, exchanges: impl IntoIterator<Item = ExchangeId>) -> Vec<u8> {
        let mut bytes = [&TAG[..], &records_complete_after.millis().to_be_bytes()].concat();
        bytes.extend(exchanges.into_iter().flat_map(|exchange| *exchange.as_bytes()));
        let digest = Sha256::digest(&bytes);
        [bytes, digest.to_vec()].concat()
    }

    fn read(bytes: &[u8]) -> io::Result<ClaimsFile> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        ClaimsFile::open(file.path())
    }

    #[test]
    fn damaged_claims_are_refused() {
        let ascending = BTreeSet::from([1, 2, 3].map(id));
        let bytes = encode(after(1), ascending.clone());
        assert_eq!(read(&bytes).unwrap().records_complete_after, after(1));
        for position in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[position] ^= 1;
            assert!(read(&changed).is_err() && read(&bytes[..position]).is_err(), "{position}");
        }
        assert!(read(&encode(after(1), ascending.into_iter().rev())).is_err());
    }

    #[test]
    fn an_exchange_is_kept_unless_a_quorum_leaves_it_out() {
        // Member `i` claims the exchanges whose number has bit `i` set, which takes several reads.
        let is_claimed = |member: usize, number: u16| number & (1 << member) != 0;
        let combine = |times: &[u64]| {
            let claims_of = |(member, records_complete_after): (usize, &u64)| {
                let ids: BTreeSet<_> =
                    (0..5000).filter(|number| is_claimed(member, *number)).map(id).collect();
                (after(*records_complete_after), read(&encode(after(*records_complete_after), ids)).unwrap())
            };
            KeptMails::from_claims(times.iter().enumerate().map(claims_of).collect(), 3, after(20))
        };
        for (times, records_complete_after) in
            [(&[0, 0, 0, 0][..], 0), (&[0, 0, 0], 0), (&[0, 0, 9, 0], 0), (&[0, 5, 9, 0], 5)]
        {
            let kept = combine(times).unwrap();
            let leaving = |number| {
                (0..times.len())
                    .filter(|member| times[*member] <= records_complete_after && !is_claimed(*member, number))
                    .count()
            };
            let expected: BTreeSet<_> = (0..5000).filter(|number| leaving(*number) < 3).map(id).collect();
            assert!(merge(&kept.claims, kept.min_claimants).map(Result::unwrap).eq(expected), "{times:?}");
            assert_eq!(kept.records_complete_after, after(records_complete_after));
        }
        assert_eq!(
            combine(&[0, 0, 99]).unwrap().records_complete_after,
            after(20),
            "no member blocks mails after the boundary"
        );
        assert!(combine(&[0, 0]).is_none());
    }
}
