//! Finds the records that still parse in a damaged file, by trying every offset. It verifies nothing.
//!
//! A log entry that does not parse yields its leaves and votes one by one.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log::{
    EncodedToken, Entry, MAX_RECORD, Record, VerdictEvidence, VerdictRecord, VoteRecord, split,
};
use fairpost_proto::evidence_log_leaf::Leaf;

/// So much is read at once.
const CHUNK: usize = 2 * MAX_RECORD;
/// The unit in which a disk fails.
const SECTOR: usize = 4096;

pub(super) enum Piece {
    Entry(Entry),
    Leaf(Leaf),
    Vote(VoteRecord),
    Evidence(VerdictEvidence<EncodedToken>),
    Record(VerdictRecord),
}

pub(super) struct Pieces {
    file: File,
    length: u64,
    /// The offset in the file at which `window` ends.
    offset: u64,
    window: Vec<u8>,
    /// The next place to try in `window`.
    place: usize,
    /// The first read error. An unreadable sector counts as zeroed.
    pub(super) failure: Option<io::Error>,
}

impl Pieces {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let length = file.metadata()?.len();
        Ok(Self { file, length, offset: 0, window: Vec::new(), place: 0, failure: None })
    }

    fn refill(&mut self) {
        let mut chunk = vec![0; (self.length - self.offset).min(CHUNK as u64) as usize];
        if self.file.read_exact_at(&mut chunk, self.offset).is_err() {
            for (sector, offset) in chunk.chunks_mut(SECTOR).zip((self.offset..).step_by(SECTOR)) {
                if let Err(error) = self.file.read_exact_at(sector, offset) {
                    self.failure.get_or_insert(error);
                }
            }
        }
        self.offset += chunk.len() as u64;
        self.window.drain(..std::mem::take(&mut self.place));
        self.window.extend(chunk);
    }
}

impl Iterator for Pieces {
    type Item = Piece;

    fn next(&mut self) -> Option<Piece> {
        loop {
            if self.window.len() - self.place < MAX_RECORD + SECTOR && self.offset < self.length {
                self.refill();
            }
            let bytes = self.window.get(self.place..).filter(|bytes| !bytes.is_empty())?;
            if let Some((piece, rest)) = parse(bytes) {
                self.place = self.window.len() - rest.len();
                return Some(piece);
            }
            self.place += 1;
        }
    }
}

/// The piece with which `bytes` begin, and the bytes after it.
fn parse(bytes: &[u8]) -> Option<(Piece, &[u8])> {
    // Each piece is a byte string with a length of one, two or four bytes.
    if !matches!(bytes.first(), Some(0x58..=0x5a)) {
        return None;
    }
    let (body, rest) = split(bytes).ok()?;
    let piece = match Record::parse_encoded(body) {
        Ok(Record::Entry(entry)) => Some(Piece::Entry(entry)),
        Ok(Record::Kept(evidence)) => Some(Piece::Evidence(evidence)),
        _ => VerdictRecord::parse(body).map(Piece::Record).ok(),
    };
    if let Some(piece) = piece.or_else(|| Leaf::parse(body).map(Piece::Leaf).ok()) {
        return Some((piece, rest));
    }
    let vote = Signed::parse(body).ok()?;
    // The bitmap is not skipped, because a damaged length would swallow what follows.
    let (bitmap, _) = split(rest).ok()?;
    Some((Piece::Vote(VoteRecord { vote, leaves: bitmap.to_vec() }), rest))
}
