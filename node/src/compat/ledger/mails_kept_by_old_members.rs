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
/// The bytes of the head, of an id and of the digest.
const RECORD: u64 = 32;
/// How many IDs are read at a time during a full scan.
const TOGETHER: u64 = 2048;

#[derive(Debug)]
pub struct MailIdFile {
    file: File,
    since: Timestamp,
    count: u64,
}

fn damaged(problem: &str) -> io::Error {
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
        mut to: impl Write,
        since: Timestamp,
        exchanges: impl Iterator<Item = io::Result<ExchangeId>>,
    ) -> io::Result<()> {
        let head = [&TAG[..], &since.millis().to_be_bytes()].concat();
        to.write_all(&head)?;
        let mut digest = Sha256::new_with_prefix(head);
        for exchange in exchanges {
            let exchange = exchange?;
            digest.update(exchange.as_bytes());
            to.write_all(exchange.as_bytes())?;
        }
        to.write_all(&digest.finalize())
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
        let count = (size / RECORD).checked_sub(2).filter(|_| size % RECORD == 0);
        let count = count.ok_or_else(|| damaged("the end of the file is cut off"))?;
        let head = record(&file, 0)?;
        let since = head.strip_prefix(TAG).and_then(|millis| millis.try_into().ok());
        let since = since.map(u64::from_be_bytes).and_then(Timestamp::from_millis);
        let claims =
            Self { file, since: since.ok_or_else(|| damaged("the header of the file is invalid"))?, count };
        let (mut digest, mut before) = (Sha256::new_with_prefix(head), None);
        for exchange in claims.exchanges() {
            let exchange = exchange?;
            if before.replace(exchange) >= Some(exchange) {
                return Err(damaged("the IDs do not ascend"));
            }
            digest.update(exchange.as_bytes());
        }
        let is_whole = <[u8; 32]>::from(digest.finalize()) == record(&claims.file, count + 1)?;
        if is_whole {
            Ok(claims)
        } else {
            Err(damaged("the digest at the end of the file does not match its content"))
        }
    }

    /// The file's size in bytes.
    pub const fn size(&self) -> u64 {
        (self.count + 2) * RECORD
    }

    /// Reads up to `most` bytes of the file, starting at `offset`.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn piece(&self, offset: u64, most: u64) -> io::Result<Vec<u8>> {
        let mut piece = vec![0; self.size().saturating_sub(offset).min(most) as usize];
        self.file.read_exact_at(&mut piece, offset.min(self.size()))?;
        Ok(piece)
    }

    /// All exchanges, ascending.
    pub fn exchanges(&self) -> impl Iterator<Item = io::Result<ExchangeId>> {
        self.exchanges_from(0)
    }

    fn exchanges_from(&self, place: u64) -> impl Iterator<Item = io::Result<ExchangeId>> {
        (place..self.count).step_by(TOGETHER as usize).flat_map(|first| {
            match self.piece((first + 1) * RECORD, (self.count - first).min(TOGETHER) * RECORD) {
                Ok(piece) => piece.as_chunks().0.iter().map(|id| Ok(ExchangeId::new(*id))).collect(),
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
            match record(&self.file, middle + 1)?.cmp(exchange.as_bytes()) {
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

fn record(file: &File, place: u64) -> io::Result<[u8; 32]> {
    let mut record = [0; 32];
    file.read_exact_at(&mut record, place * RECORD)?;
    Ok(record)
}

/// Exchanges in ascending order, without repetition.
pub type SortedIds<'a> = Box<dyn Iterator<Item = io::Result<ExchangeId>> + 'a>;

/// The exchanges that are in at least `least` of these lists, in constant memory.
pub fn merge(mut lists: Vec<SortedIds<'_>>, least: usize) -> SortedIds<'_> {
    let (mut heads, mut spent) = (BinaryHeap::new(), (0..lists.len()).collect::<Vec<_>>());
    let mut next = move || loop {
        for place in spent.drain(..) {
            let head = lists.get_mut(place).and_then(Iterator::next).transpose()?;
            heads.extend(head.map(|head| Reverse((head, place))));
        }
        let Some(&Reverse((lowest, _))) = heads.peek() else { return Ok(None) };
        while heads.peek().is_some_and(|Reverse((head, _))| *head == lowest) {
            spent.extend(heads.pop().map(|Reverse((_, place))| place));
        }
        if spent.len() >= least {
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
    least: usize,
}

impl From<KeptClaims<MailIdFile>> for KeptMails {
    fn from(KeptClaims { since, claims, least }: KeptClaims<MailIdFile>) -> Self {
        Self { since, claims, least }
    }
}

impl KeptMails {
    /// Exactly the exchanges that were created up to `since`.
    pub const fn until(since: Timestamp) -> Self {
        Self { since, claims: Vec::new(), least: 1 }
    }

    /// Combines the members' claims; `None` if there are fewer than `quorum`.
    pub fn by(claims: Vec<Arc<MailIdFile>>, quorum: usize) -> Option<Self> {
        KeptClaims::by(claims, quorum).map(Self::from)
    }

    /// # Errors
    ///
    /// If the disk fails.
    pub fn has(&self, exchange: &ExchangeId) -> io::Result<bool> {
        let found = self.claims.iter().map(|claims| claims.has(exchange).map(usize::from));
        Ok(found.sum::<io::Result<usize>>()? >= self.least)
    }

    /// The exchanges in ascending order, starting at `from`.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn exchanges(&self, from: &ExchangeId) -> io::Result<SortedIds<'_>> {
        let lists = self.claims.iter().map(|claims| {
            let (Ok(place) | Err(place)) = claims.search(from)?;
            Ok(Box::new(claims.exchanges_from(place)) as SortedIds<'_>)
        });
        Ok(merge(lists.collect::<io::Result<_>>()?, self.least))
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
                    let shown: Vec<String> = found.iter().map(|id| hex::encode(id.as_bytes())).collect();
                    assert_eq!(vector["exchanges"], serde_json::json!(shown));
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
    fn claims_leave_only_what_they_lack() {
        let even: Vec<ExchangeId> = (0..5000).map(|number| id(2 * number)).collect();
        let held = claims(after(10), &even);
        for number in 0..10_000 {
            assert_eq!(held.leaves(&id(number), after(11)), number % 2 == 1, "{number}");
        }
        assert!(!held.leaves(&id(1), after(10)), "they say nothing of that time");
        assert_eq!(held.exchanges().count(), even.len());
        assert!(held.piece(u64::MAX, 10).unwrap().is_empty());
    }

    #[test]
    fn together_they_claim_what_no_quorum_leaves() {
        // Each exchange is claimed by the members whose bits its number has.
        let of = |member: u16, since| {
            let own: Vec<_> = (0..16).filter(|number| number & (1 << member) != 0).map(id).collect();
            Arc::new(claims(after(since), &own))
        };
        for times in [&[0, 0, 0, 0][..], &[0, 0, 0], &[0, 0, 9, 0], &[0, 5, 9, 0]] {
            let all: Vec<_> = (0..).zip(times).map(|(member, since)| of(member, *since)).collect();
            let kept = KeptMails::by(all.clone(), 3).unwrap();
            let from = |first| kept.exchanges(&first).unwrap().map(Result::unwrap).collect::<Vec<_>>();
            let listed = from(ExchangeId::new([0; 32]));
            let first = kept.since.plus(fairpost_proto::ids::Span::from_seconds(1));
            for exchange in (0..16).map(id) {
                let leave = all.iter().filter(|claims| claims.leaves(&exchange, first)).count();
                assert_eq!(listed.contains(&exchange), leave < 3, "{times:?}");
                assert_eq!(kept.has(&exchange).unwrap(), leave < 3, "{times:?}");
            }
            assert_eq!(from(listed[2]), listed[2..]);
        }
        assert!(KeptMails::by(vec![of(0, 0), of(1, 0)], 3).is_none());
    }

    #[test]
    fn merging_reads_no_further_than_it_gives() {
        let numbered =
            |number: u64| ExchangeId::from_slice(&[[0; 8], [0; 8], [0; 8], number.to_be_bytes()].concat());
        let multiples =
            |step| Box::new((1..).filter_map(move |it: u64| numbered(it * step)).map(Ok)) as SortedIds<'_>;
        let first = |least| {
            merge(vec![multiples(2), multiples(3)], least).take(4).map(|id| id.unwrap().as_bytes()[31])
        };
        assert_eq!(first(1).collect::<Vec<_>>(), [2, 3, 4, 6]);
        assert_eq!(first(2).collect::<Vec<_>>(), [6, 12, 18, 24]);
    }
}
