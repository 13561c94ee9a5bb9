//! A member's claims: all exchanges that it has voted for, or still may, when its epoch closes.
//!
//! # Specification
//!
//! The member and the next epoch's servers store the same file: [`TAG`]; a time in milliseconds (8 bytes, big-endian);
//! the exchange IDs in ascending order; and the SHA-256 of all that. The claims do not cover exchanges created up to
//! that time.
//!
//! The file is searched on disk, because an epoch may have decided many millions of exchanges.
//!
//! The time in the file is the end of the last epoch that did not hand over.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_witness::compat::{Claims, KeptClaims};
use sha2::{Digest as _, Sha256};

/// The file's magic bytes.
pub const TAG: &[u8; 24] = b"fairpost/claims/v1\0\0\0\0\0\0";
/// The size of the header, of each ID and of the digest.
const RECORD_BYTES: u64 = 32;
/// How many IDs are read at a time during a full scan.
const IDS_PER_READ: u64 = 2048;

#[derive(Debug)]
pub struct MailIdFile {
    file: File,
    since: Timestamp,
    count: u64,
}

fn invalid_file_error(problem: &str) -> io::Error {
    io::Error::new(
        ErrorKind::InvalidData,
        format!(
            "invalid list of claimed exchanges (mails that a member has voted on, or still may): {problem}"
        ),
    )
}

impl MailIdFile {
    /// Writes the file. `exchanges` must be in ascending order, and list every claimed one created after `since`.
    ///
    /// # Errors
    ///
    /// If reading them or writing fails.
    pub fn write(
        mut writer: impl Write,
        since: Timestamp,
        exchanges: impl Iterator<Item = io::Result<ExchangeId>>,
    ) -> io::Result<()> {
        let header = [&TAG[..], &since.millis().to_be_bytes()].concat();
        writer.write_all(&header)?;
        let mut digest = Sha256::new_with_prefix(header);
        for exchange in exchanges {
            let exchange = exchange?;
            digest.update(exchange.as_bytes());
            writer.write_all(exchange.as_bytes())?;
        }
        writer.write_all(&digest.finalize())
    }

    #[cfg(test)]
    pub(crate) fn encode(since: Timestamp, exchanges: Vec<ExchangeId>) -> Vec<u8> {
        let (ascending, mut bytes) = (std::collections::BTreeSet::from_iter(exchanges), Vec::new());
        Self::write(&mut bytes, since, ascending.into_iter().map(Ok)).unwrap();
        bytes
    }

    /// Opens the file and verifies all of it, because an exchange that is missing from it could be decided twice.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidData`] if the file is malformed or truncated.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let size = file.metadata()?.len();
        let count = (size / RECORD_BYTES).checked_sub(2).filter(|_| size % RECORD_BYTES == 0);
        let count = count.ok_or_else(|| invalid_file_error("the end of the file is cut off"))?;
        let header = read_record(&file, 0)?;
        let since = header.strip_prefix(TAG).and_then(|millis| millis.try_into().ok());
        let since = since.map(u64::from_be_bytes).and_then(Timestamp::from_millis);
        let claims = Self {
            file,
            since: since.ok_or_else(|| invalid_file_error("the header of the file is invalid"))?,
            count,
        };
        let (mut digest, mut previous_id) = (Sha256::new_with_prefix(header), None);
        for exchange in claims.exchanges() {
            let exchange = exchange?;
            if previous_id.replace(exchange) >= Some(exchange) {
                return Err(invalid_file_error("the IDs do not ascend"));
            }
            digest.update(exchange.as_bytes());
        }
        let digest_matches = <[u8; 32]>::from(digest.finalize()) == read_record(&claims.file, count + 1)?;
        if digest_matches {
            Ok(claims)
        } else {
            Err(invalid_file_error("the digest at the end of the file does not match its content"))
        }
    }

    /// The file's size in bytes.
    pub const fn size(&self) -> u64 {
        (self.count + 2) * RECORD_BYTES
    }

    /// Reads up to `max_bytes` bytes of the file, starting at `offset`.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn piece(&self, offset: u64, max_bytes: u64) -> io::Result<Vec<u8>> {
        let mut chunk = vec![0; self.size().saturating_sub(offset).min(max_bytes) as usize];
        self.file.read_exact_at(&mut chunk, offset.min(self.size()))?;
        Ok(chunk)
    }

    /// All exchanges, ascending.
    pub fn exchanges(&self) -> impl Iterator<Item = io::Result<ExchangeId>> {
        self.exchanges_from(0)
    }

    fn exchanges_from(&self, index: u64) -> impl Iterator<Item = io::Result<ExchangeId>> {
        (index..self.count).step_by(IDS_PER_READ as usize).flat_map(|first| {
            match self
                .piece((first + 1) * RECORD_BYTES, (self.count - first).min(IDS_PER_READ) * RECORD_BYTES)
            {
                Ok(chunk) => chunk.as_chunks().0.iter().map(|id| Ok(ExchangeId::new(*id))).collect(),
                Err(error) => vec![Err(error)],
            }
        })
    }

    /// Whether the exchange is claimed.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn has(&self, exchange: &ExchangeId) -> io::Result<bool> {
        Ok(self.search(exchange)?.is_ok())
    }

    /// As [`slice::binary_search`].
    fn search(&self, exchange: &ExchangeId) -> io::Result<Result<u64, u64>> {
        let (mut low, mut high) = (0, self.count);
        while low < high {
            let middle = low.midpoint(high);
            match read_record(&self.file, middle + 1)?.cmp(exchange.as_bytes()) {
                Ordering::Equal => return Ok(Ok(middle)),
                Ordering::Less => low = middle + 1,
                Ordering::Greater => high = middle,
            }
        }
        Ok(Err(low))
    }

    /// Whether the member has never voted for this exchange, and never will. Returns `false` on a read error.
    pub fn leaves(&self, exchange: &ExchangeId, created: Timestamp) -> bool {
        fairpost_witness::compat::leaves(self, exchange, created)
    }
}

impl Claims for MailIdFile {
    fn since(&self) -> Timestamp {
        self.since
    }

    fn has(&self, exchange: &ExchangeId) -> io::Result<bool> {
        Self::has(self, exchange)
    }
}

fn read_record(file: &File, index: u64) -> io::Result<[u8; 32]> {
    let mut record = [0; 32];
    file.read_exact_at(&mut record, index * RECORD_BYTES)?;
    Ok(record)
}

/// Exchanges in ascending order, without repetition.
pub type SortedIds<'a> = Box<dyn Iterator<Item = io::Result<ExchangeId>> + 'a>;

/// The exchanges that are in at least `min_lists` of these lists, in constant memory.
pub fn merge(mut lists: Vec<SortedIds<'_>>, min_lists: usize) -> SortedIds<'_> {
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
        if lists_to_advance.len() >= min_lists {
            return Ok(Some(lowest));
        }
    };
    Box::new(std::iter::from_fn(move || next().transpose()))
}

/// The exchanges that earlier epochs have kept: all created up to `since`, and later ones that no quorum passes on.
pub struct KeptMails {
    pub since: Timestamp,
    claims: Vec<Arc<MailIdFile>>,
    /// How many members must claim an exchange for it to be kept.
    min_claimants: usize,
}

impl From<KeptClaims<MailIdFile>> for KeptMails {
    fn from(KeptClaims { since, claims, least: min_claimants }: KeptClaims<MailIdFile>) -> Self {
        Self { since, claims, min_claimants }
    }
}

impl KeptMails {
    /// Exactly the exchanges that were created up to `since`.
    pub const fn until(since: Timestamp) -> Self {
        Self { since, claims: Vec::new(), min_claimants: 1 }
    }

    /// Combines the members' claims; `None` if there are fewer than `quorum`.
    pub fn by(claims: Vec<Arc<MailIdFile>>, quorum: usize) -> Option<Self> {
        KeptClaims::by(claims, quorum).map(Self::from)
    }

    /// # Errors
    ///
    /// If the disk fails.
    pub fn has(&self, exchange: &ExchangeId) -> io::Result<bool> {
        let claim_counts = self.claims.iter().map(|claims| claims.has(exchange).map(usize::from));
        Ok(claim_counts.sum::<io::Result<usize>>()? >= self.min_claimants)
    }

    /// The exchanges in ascending order, starting at `from`.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn exchanges(&self, from: &ExchangeId) -> io::Result<SortedIds<'_>> {
        let lists = self.claims.iter().map(|claims| {
            let (Ok(index) | Err(index)) = claims.search(from)?;
            Ok(Box::new(claims.exchanges_from(index)) as SortedIds<'_>)
        });
        Ok(merge(lists.collect::<io::Result<_>>()?, self.min_claimants))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::testing::after;

    pub(crate) fn read(bytes: &[u8]) -> io::Result<MailIdFile> {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(bytes).unwrap();
        MailIdFile::open(file.path())
    }

    pub(crate) fn claims(since: Timestamp, exchanges: &[ExchangeId]) -> MailIdFile {
        read(&MailIdFile::encode(since, exchanges.to_vec())).unwrap()
    }

    fn id(number: u16) -> ExchangeId {
        ExchangeId::new(Sha256::digest(number.to_be_bytes()).into())
    }

    #[test]
    fn claims_have_the_bytes_of_the_vector() {
        let vector: serde_json::Value =
            serde_json::from_str(include_str!("../../../../proto/vectors/claims.json")).unwrap();
        for vector in vector.as_array().unwrap() {
            let bytes = hex::decode(vector["claims"].as_str().unwrap()).unwrap();
            match read(&bytes) {
                Ok(claims) => {
                    let found: Vec<ExchangeId> = claims.exchanges().map(Result::unwrap).collect();
                    let hex_ids: Vec<String> = found.iter().map(|id| hex::encode(id.as_bytes())).collect();
                    assert_eq!(vector["exchanges"], serde_json::json!(hex_ids));
                    assert_eq!(vector["since"], claims.since.millis());
                    assert_eq!(MailIdFile::encode(claims.since, found), bytes);
                }
                Err(error) => {
                    assert!(error.to_string().contains(vector["error"].as_str().unwrap()), "{error}")
                }
            }
        }
    }

    #[test]
    fn claims_pass_on_only_unlisted_exchanges() {
        let even: Vec<ExchangeId> = (0..5000).map(|number| id(2 * number)).collect();
        let even_claims = claims(after(10), &even);
        for number in 0..10_000 {
            assert_eq!(even_claims.leaves(&id(number), after(11)), number % 2 == 1, "{number}");
        }
        assert!(!even_claims.leaves(&id(1), after(10)), "the claims cover only later mails");
        assert_eq!(even_claims.exchanges().count(), even.len());
        assert!(even_claims.piece(u64::MAX, 10).unwrap().is_empty());
    }

    #[test]
    fn an_exchange_is_kept_unless_a_quorum_passes_it_on() {
        // Member `i` claims the exchanges whose number has bit `i` set.
        let claims_of = |member: u16, since| {
            let own: Vec<_> = (0..16).filter(|number| number & (1 << member) != 0).map(id).collect();
            Arc::new(claims(after(since), &own))
        };
        for times in [&[0, 0, 0, 0][..], &[0, 0, 0], &[0, 0, 9, 0], &[0, 5, 9, 0]] {
            let all: Vec<_> = (0..).zip(times).map(|(member, since)| claims_of(member, *since)).collect();
            let mails = KeptMails::by(all.clone(), 3).unwrap();
            let ids_from = |first| mails.exchanges(&first).unwrap().map(Result::unwrap).collect::<Vec<_>>();
            let listed = ids_from(ExchangeId::new([0; 32]));
            let first = mails.since.plus(fairpost_proto::ids::Span::from_seconds(1));
            for exchange in (0..16).map(id) {
                let passing_on = all.iter().filter(|claims| claims.leaves(&exchange, first)).count();
                assert_eq!(listed.contains(&exchange), passing_on < 3, "{times:?}");
                assert_eq!(mails.has(&exchange).unwrap(), passing_on < 3, "{times:?}");
            }
            assert_eq!(ids_from(listed[2]), listed[2..]);
        }
        assert!(KeptMails::by(vec![claims_of(0, 0), claims_of(1, 0)], 3).is_none());
    }

    #[test]
    fn merging_reads_its_lists_lazily() {
        let numbered =
            |number: u64| ExchangeId::from_slice(&[[0; 8], [0; 8], [0; 8], number.to_be_bytes()].concat());
        let multiples =
            |step| Box::new((1..).filter_map(move |it: u64| numbered(it * step)).map(Ok)) as SortedIds<'_>;
        let first = |min_lists| {
            merge(vec![multiples(2), multiples(3)], min_lists).take(4).map(|id| id.unwrap().as_bytes()[31])
        };
        assert_eq!(first(1).collect::<Vec<_>>(), [2, 3, 4, 6]);
        assert_eq!(first(2).collect::<Vec<_>>(), [6, 12, 18, 24]);
    }
}
